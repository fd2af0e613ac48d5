//! No job is lost or given to two workers, whatever happens to the nodes.

use synod::sim::Simulation;
use synod_queue::{Command, Queue};

#[synod_slow::slow]
#[test]
fn every_job_is_done_once() {
    Simulation::of(Queue::default).run(
        4,
        |client, me| async move {
            let mut done = Vec::new();
            for number in 0..10 {
                client.call(&Command::Push(format!("{me}/{number}"))).await.expect("pushed");
                done.extend(client.call(&Command::Pop).await.expect("popped"));
            }
            done
        },
        |done, _| {
            let mut jobs = done.concat();
            jobs.sort();
            let expected = (0..4).flat_map(|client| (0..10).map(move |number| format!("{client}/{number}")));
            assert_eq!(jobs, expected.collect::<Vec<_>>());
        },
    );
}
