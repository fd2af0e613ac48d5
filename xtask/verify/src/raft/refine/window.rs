//! Cuts the logs of a step down to the part that matters. Logs of real runs are long, and evaluating long sequences is
//! slow.

use super::message::Message;
use super::state::{Image, Memory, Server, State, Step};

/// Lowers all indexes of a step, so that little is left of what all its logs have in common at their front.
///
/// This is correct because the specification only compares indexes, and reads entries only from the lowest index that
/// the step names. An index below the window becomes zero, which means "nothing", both before and after the step.
pub(super) fn narrowed(step: &Step) -> Step {
    let by = lowest(step).saturating_sub(2);
    if by == 0 {
        return step.clone();
    }
    Step {
        hint: step.hint.lowered(by),
        before: lower_state(&step.before, by),
        after: lower_state(&step.after, by),
    }
}

/// Returns the lowest index that matters.
fn lowest(step: &Step) -> u64 {
    let servers = || step.before.servers.values().chain(step.after.servers.values());
    let Some(first) = servers().next().map(|server| &server.memory.log) else { return 0 };
    let logs =
        servers().flat_map(|server| server.images.iter().map(|image| &image.log).chain([&server.memory.log]));
    let shared = logs.map(|log| log.shared(first));
    let commits = servers().map(|server| server.memory.commit).filter(|commit| *commit > 0);
    let named = step.before.net.iter().chain(&step.after.net).filter_map(Message::lowest);
    let snapshot = step.hint.at.map(|(_, index)| index);
    shared.chain(commits).chain(named).chain(snapshot).min().unwrap_or(0)
}

fn lower_state(state: &State, by: u64) -> State {
    State {
        servers: state.servers.iter().map(|(id, server)| (*id, lower_server(server, by))).collect(),
        net: state.net.iter().map(|message| message.lowered(by)).collect(),
        spent: state.spent,
        decided: state.decided.behind(by),
        led: state.led.clone(),
    }
}

fn lower_server(server: &Server, by: u64) -> Server {
    let memory = &server.memory;
    let matched = memory.matched.iter().map(|(id, index)| (*id, index.saturating_sub(by)));
    Server {
        memory: Memory {
            log: memory.log.behind(by),
            commit: memory.commit.saturating_sub(by),
            matched: matched.collect(),
            ..memory.clone()
        },
        images: server
            .images
            .iter()
            .map(|image| Image { log: image.log.behind(by), ..image.clone() })
            .collect(),
        seals: server.seals.iter().map(|(after, message)| (*after, message.lowered(by))).collect(),
    }
}
