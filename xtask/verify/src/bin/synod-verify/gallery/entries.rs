//! The runs in the gallery.

use synod_picture::{Frame, Run};

/// Where a run comes from.
#[derive(Clone, Copy, Debug)]
pub(super) enum Source {
    /// A recorded script of `raft/tests/scripts`.
    Script(&'static str),
    /// A simulation: its seed, the number of nodes, and a planted fault.
    Simulation(u64, u64, Option<&'static str>),
    /// A stage of the uploader, and the property that it violates.
    Uploader(u8, &'static str),
}

/// An interesting run.
#[derive(Clone, Copy, Debug)]
pub(super) struct Entry {
    pub(super) name: &'static str,
    pub(super) title: &'static str,
    pub(super) source: Source,
    /// What happens, what could go wrong, and why it does not.
    pub(super) story: [&'static str; 3],
    /// The first and last step of the picture. The page contains all steps, but opens here unless there is a violation.
    pub(super) part: (usize, Option<usize>),
    /// Messages that the picture omits.
    pub(super) without: &'static [&'static str],
}

impl Entry {
    /// Where the page opens.
    pub(super) fn open_at(&self, run: &Run) -> String {
        // A liveness violation has no single step that causes it.
        if run.violation.is_some() && self.name != "uploader-crashes" {
            return "axis=order&open=violation".to_owned();
        }
        let number = |step: usize| run.steps.get(step).or(run.steps.last()).map_or(0, |step| step.number);
        let (from, to) = self.part;
        format!("axis=order&from={}&to={}", number(from), number(to.unwrap_or(run.steps.len())))
    }

    pub(super) fn frame(&self) -> Frame {
        let without = self.without.iter().map(|kind| (*kind).to_owned()).collect();
        Frame {
            by_time: false,
            from: self.part.0,
            to: self.part.1,
            without,
            lit: self.name == "planted-fault",
            ..Frame::default()
        }
    }
}

/// All runs, in the order of the index.
pub(super) const ENTRIES: &[Entry] = &[
    Entry {
        name: "split-vote",
        title: "A split vote",
        source: Source::Script("split_vote"),
        story: [
            "Node 4 is down. Nodes 1 and 2 start an election for term 1 at the same time, so each gets at most two of the four votes.",
            "A leader needs three votes. With two leaders in a term, clients could get contradictory answers.",
            "Each node waits for a random time before the next election. One of them is first and wins a later term.",
        ],
        part: (8, Some(47)),
        without: &[],
    },
    Entry {
        name: "figure-8",
        title: "Figure 8 of the Raft paper",
        source: Source::Script("figure_8"),
        story: [
            "Node 1 leads term 4 and replicates an entry of term 2 to nodes 3 and 4. Then it loses power. The entry is on three of five disks.",
            "Still, node 5 is elected in term 5, because its log ends with the later term 3. Its entry replaces the other one on every node.",
            "If node 1 had counted the copies and committed the entry, a committed entry would be lost. So a leader only counts entries of its own term (section 5.4.2).",
        ],
        part: (13, Some(84)),
        without: &[],
    },
    Entry {
        name: "deposed-leaders-read",
        title: "A deposed leader's read is rejected",
        source: Source::Script("deposed_leaders_read"),
        story: [
            "Node 1 is the leader and loses its connection. The others elect a new leader and commit a write that node 1 doesn't know.",
            "If node 1 answered a linearizable read from its own data, it would miss that write.",
            "So it first asks a majority whether it is still the leader. Nobody answers. The first message of the new leader deposes it, and it rejects both reads.",
        ],
        part: (30, Some(97)),
        without: &[],
    },
    Entry {
        name: "torn-write",
        title: "Recovery from a torn write",
        source: Source::Script("torn_write"),
        story: [
            "Node 2 is writing two entries when its power fails. The first is complete, but the second is torn.",
            "Acknowledged entries must not be lost, and half an entry must not count as a complete one.",
            "Recovery finds the torn end and removes it. Neither entry was acknowledged, so the leader sends both again.",
        ],
        part: (34, None),
        without: &["Heartbeat", "HeartbeatReply"],
    },
    Entry {
        name: "one-way-partition",
        title: "A one-way partition",
        source: Source::Script("one_way_partition"),
        story: [
            "Node 1 is the leader. Its messages are lost, but it still hears the others. They elect node 3, whose first message deposes node 1.",
            "Further to the right, it is the other way round. The others get the heartbeats of node 3 and stay quiet, but it hears nobody and cannot commit anything.",
            "A leader that doesn't hear from a majority for an election timeout steps down (check quorum, thesis section 6.2). Another one takes over.",
        ],
        part: (26, Some(76)),
        without: &[],
    },
    Entry {
        name: "paused-leader",
        title: "A paused leader",
        source: Source::Script("paused_leader"),
        story: [
            "The leader is paused, as if its computer were suspended. The others elect a new leader and continue.",
            "When the old leader wakes up, it still believes that it leads. It accepts a write and a read, and sends outdated messages to its followers.",
            "They answer with a later term, so it steps down. The write isn't acknowledged, and the read is rejected.",
        ],
        part: (26, Some(78)),
        without: &[],
    },
    Entry {
        name: "uploader-not-found",
        title: "The uploader: a worker cannot find the upload",
        source: Source::Uploader(1, "Found"),
        story: [
            "A user announces an upload in a queue and stores it afterwards. A worker takes the message in between.",
            "The worker looks for an upload that doesn't exist yet. Tests rarely find this order, because the user is usually fast enough.",
            "Storing the upload first and announcing it afterwards solves the problem completely.",
        ],
        part: (0, None),
        without: &[],
    },
    Entry {
        name: "uploader-crashes",
        title: "The uploader: a worker crashes again and again",
        source: Source::Uploader(2, "Served"),
        story: [
            "A worker takes the message and crashes. The message returns to the queue, and the state is the same as before.",
            "This can repeat for ever, so the upload is never published. No single step is wrong.",
            "We have to assume that a worker that keeps trying succeeds at some point (strong fairness). Then the property holds.",
        ],
        part: (0, None),
        without: &[],
    },
    Entry {
        name: "uploader-old-edit",
        title: "The uploader: an old edit overwrites a new one",
        source: Source::Uploader(3, "NewerStays"),
        story: [
            "Two workers process two edits of the same content. The worker with the older edit is slower.",
            "It links its file last, so readers see the old edit for ever, and nobody uses the new file.",
            "The solution: only replace a link with a newer one, and remove unused files.",
        ],
        part: (0, None),
        without: &[],
    },
    Entry {
        name: "planted-fault",
        title: "A planted fault is found",
        source: Source::Simulation(20, 5, Some("read-without-quorum")),
        story: [
            "Five nodes run in a simulation with a planted fault: leaders answer reads without asking a quorum.",
            "A linearizable read must see every write that was acknowledged before the read began.",
            "The red line marks a read that misses such a write. The step that caused it is selected, and everything that led to it is blue.",
        ],
        part: (330, None),
        without: &[],
    },
];
