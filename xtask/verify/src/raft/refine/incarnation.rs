//! One incarnation of a server, from its start to its crash, followed through the lines of a trace.

use std::collections::{BTreeMap, VecDeque};

use synod_transport::trace::{Line, Value as Seen};

use super::message::Message;
use super::state::{Image, Memory, Server};
use crate::refine::RunError;
use crate::refine::lines::{number, pair, unfit};

/// The state of a server as its lines describe it.
#[derive(Debug, Default)]
pub(super) struct Incarnation {
    pub(super) memory: Memory,
    /// Images with the number of the write that made them. The first is durable as far as the server knows.
    pub(super) images: VecDeque<(u64, Image)>,
    /// Messages that wait for the disk: the number of the seal, the write it waits for, and the message.
    seals: VecDeque<(u64, u64, Message)>,
    /// After a crash: how many unsynced writes survived at least.
    pub(super) survived: u64,
    /// Whether the last lines are missing.
    pub(super) tail_lost: bool,
    /// A server can purge committed entries before they are durable here. For each write whose log ends before the purged entries do: how much
    /// of it matched the server's log until then.
    shared_before_purge: BTreeMap<u64, u64>,
}

/// The messages that a step sends.
#[derive(Debug, Default)]
pub(super) struct Sent {
    /// Messages that waited for the disk.
    pub(super) opened: Vec<Message>,
    /// Messages that didn't have to wait.
    pub(super) at_once: Vec<Message>,
}

impl Incarnation {
    /// A server starts from this image.
    pub(super) fn start(image: Image) -> Self {
        Self { memory: Memory::fresh(&image), images: VecDeque::from([(0, image)]), ..Self::default() }
    }

    /// The server as the specification has it.
    pub(super) fn server(&self) -> Server {
        let durable = self.images.front().map_or(0, |(id, _)| *id);
        // A host opens seals in order, so a seal whose write is durable may still wait for earlier ones. Sending late
        // is safe. We count it as waiting for one more write.
        let after = |write: u64| write.saturating_sub(durable).max(1);
        Server {
            memory: self.memory.clone(),
            images: self.images.iter().map(|(_, image)| image.clone()).collect(),
            seals: (self.seals.iter().filter(|(_, _, message)| message.is_specified()))
                .map(|(_, write, message)| (after(*write), message.clone()))
                .collect(),
        }
    }

    /// From now on, the terms of these entries are unknown. Does nothing to logs without the last of them.
    pub(super) fn forget_through(&mut self, base: (u64, u64)) {
        if self.memory.log.contains(base) {
            for (id, image) in self.images.iter().filter(|(_, image)| !image.log.contains(base)) {
                self.shared_before_purge.entry(*id).or_insert_with(|| image.log.shared(&self.memory.log));
            }
        } else {
            // A snapshot replaces the log.
            self.shared_before_purge.clear();
        }
        let images = self.images.iter_mut().map(|(_, image)| &mut image.log);
        for log in images.chain([&mut self.memory.log]).filter(|log| log.contains(base)) {
            *log = log.purge(base);
        }
    }

    /// A receipt says that everything through this write is durable. Returns how many more writes that are.
    pub(super) fn receipt(&mut self, through: u64) -> u64 {
        let mut count = 0;
        while self.images.get(1).is_some_and(|(id, _)| *id <= through) {
            self.images.pop_front();
            count += 1;
        }
        count
    }

    /// Whether the server may restart from this image if the last lines are missing: a durable term and vote are never
    /// undone. Nothing is known about the log, which may have been truncated since.
    pub(super) fn may_leave(&self, image: &Image) -> bool {
        let Some((_, durable)) = self.images.front() else { return true };
        let kept = durable.vote == 0 || durable.vote == image.vote;
        image.term > durable.term || (image.term == durable.term && kept)
    }

    /// Whether the server's own view of its disk agrees with its writes and receipts.
    pub(super) fn agrees_with(&self, state: &Seen) -> bool {
        let says = |name: &str| state.get(name).and_then(Seen::as_number);
        let log = &self.memory.log;
        let persisted = self
            .images
            .iter()
            .map(|(id, image)| {
                self.shared_before_purge.get(id).copied().unwrap_or_else(|| image.log.shared(log))
            })
            .min();
        let unsaved = self.images.len().checked_sub(1).map(|count| count as u64);
        says("persisted") == persisted && says("unsaved") == unsaved
    }

    /// Applies the effects of a step.
    pub(super) fn take(&mut self, input: &Line, effects: &[Line], after: Memory) -> Result<Sent, RunError> {
        let mut out = Sent::default();
        let through = input.get("through").and_then(Seen::as_number).unwrap_or(0);
        if self.images.back().is_none_or(|(id, _)| *id < through) {
            return Err(unfit(input, "the receipt is for a write that was never made"));
        }
        for line in effects {
            match line.event.as_str() {
                "Write" => self.images.push_back((number(line, "id")?, self.written(line)?)),
                "Seal" => self.seals.push_back((
                    number(line, "seal")?,
                    number(line, "after")?,
                    Message::of_line(line)?,
                )),
                event if event.starts_with("Send") => self.send(line, &mut out)?,
                _ => {}
            }
        }
        self.memory = after;
        if self.images.back().map(|(_, image)| image) != Some(&self.memory.image()) {
            return Err(unfit(input, "the server's memory differs from what it has written"));
        }
        Ok(out)
    }

    fn send(&mut self, line: &Line, out: &mut Sent) -> Result<(), RunError> {
        let message = Message::of_line(line)?;
        let Some(seal) = line.get("seal").and_then(Seen::as_number) else {
            out.at_once.push(message);
            return Ok(());
        };
        let front = self.seals.pop_front();
        if front.is_none_or(|(number, _, sealed)| number != seal || sealed != message) {
            return Err(unfit(line, "the oldest seal must open first"));
        }
        out.opened.push(message);
        Ok(())
    }

    /// Returns the image after a write.
    fn written(&self, line: &Line) -> Result<Image, RunError> {
        let mut image = self.images.back().map_or_default(|(_, image)| image.clone());
        if let Some(from) = line.get("truncate_from").and_then(Seen::as_number) {
            image.log = image.log.front(from.saturating_sub(1));
        }
        if let Some(append) = line.get("append") {
            let fits = |(term, index)| {
                index == image.log.len() && if index == 0 { term == 0 } else { image.log.ends_in(term) }
            };
            if !append.get("after").and_then(pair).is_some_and(fits) {
                return Err(unfit(line, "the write doesn't continue the log"));
            }
            let runs = append.get("runs").and_then(Seen::as_list).unwrap_or_default();
            for (term, count) in runs.iter().filter_map(pair) {
                image.log.push(term, count);
            }
        }
        if let Some(through) = line.get("purge_through").and_then(pair) {
            image.log = image.log.purge(through);
        }
        if let Some(state) = line.get("hard_state") {
            let field = |name| state.get(name).and_then(Seen::as_number);
            let (Some(term), Some(vote)) = (field("term"), field("vote")) else {
                return Err(unfit(line, "the hard state lacks a term or vote"));
            };
            (image.term, image.vote) = (term, vote);
        }
        Ok(image)
    }
}

#[cfg(test)]
mod tests {
    use synod_transport::trace::read;

    use super::*;
    use crate::raft::refine::log::Log;

    /// Whether a step is accepted. The server holds one entry of term 1.
    fn is_accepted(input: &str, effects: &str, entries: u64) -> bool {
        let lines = |text: &str| read(text.as_bytes()).collect::<Result<Vec<_>, _>>().expect("lines");
        let image = |count| Image { term: 1, vote: 0, log: Log::new([(1, count)]) };
        let inputs = lines(input);
        let input = inputs.first().expect("a line");
        Incarnation::start(image(1)).take(input, &lines(effects), Memory::fresh(&image(entries))).is_ok()
    }

    #[test]
    fn a_receipt_must_be_for_a_write_that_was_made() {
        let receipt =
            |through| format!("{{\"at\":1,\"node\":1,\"event\":\"Persisted\",\"through\":{through}}}");
        assert!(is_accepted(&receipt(0), "", 1));
        assert!(!is_accepted(&receipt(1), "", 1));
    }

    #[test]
    fn a_write_must_continue_the_log() {
        let wake = "{\"at\":1,\"node\":1,\"event\":\"Wake\"}";
        let write = |after: &str| {
            let append = format!("{{\"after\":{after},\"runs\":[[1,1]]}}");
            format!("{{\"at\":1,\"node\":1,\"event\":\"Write\",\"id\":1,\"append\":{append}}}")
        };
        assert!(is_accepted(wake, &write("[1,1]"), 2));
        assert!(!is_accepted(wake, &write("[1,2]"), 2), "an entry is missing");
        assert!(!is_accepted(wake, &write("[2,1]"), 2), "the terms differ");
    }
}
