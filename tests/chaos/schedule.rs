//! What happens, by the seed.

use quire_tests::Random;

/// A fault that the chaos test injects into the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    KillLeader,
    KillFollower,
    KillMajority,
    /// A storage node is stopped with SIGTERM and started again.
    RestartNode,
    KillCompute,
    KillEverything,
    /// The Raft leader's process is suspended for a while.
    PauseLeader,
    PauseCompute,
    /// The Raft leader is partitioned from the other storage nodes. Clients still reach all nodes.
    IsolateLeader,
    IsolateFollower,
    /// A storage node is killed, and restarted with an empty disk.
    LoseDisk,
    /// A storage node is killed, and restarted with corrupted bytes in its log.
    DamageDisk,
    /// A storage node is replaced by a new one.
    ReplaceNode,
    /// A storage node is replaced by a new one, and the leader is killed during the change.
    ReplaceWithoutLeader,
    /// All requests to the object store fail for a while, and a storage node restarts meanwhile.
    FailObjects,
}

/// What a client does in one transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Action {
    /// An INSERT of this many rows into the table with a key.
    Keyed(u64),
    /// An INSERT of this many rows into the table without a key, where a transaction that was applied twice would show.
    Plain(u64),
    /// A transaction block with an INSERT into each of the two tables.
    Block(u64),
    /// A transaction block with an INSERT into each of the two tables, ended by ROLLBACK.
    Undone(u64),
    /// A COPY of this many rows into the table with a key.
    Copy(u64),
    /// An INSERT whose last row has a duplicate key, so that it must fail.
    Doubled(u64),
}

impl Fault {
    /// Chooses a random fault to inject.
    pub(crate) fn any(random: &mut Random) -> Fault {
        match random.between(0, 23) {
            0..=2 => Fault::KillLeader,
            3..=4 => Fault::KillFollower,
            5 => Fault::KillMajority,
            6 => Fault::RestartNode,
            7..=8 => Fault::KillCompute,
            9 => Fault::KillEverything,
            10..=11 => Fault::PauseLeader,
            12 => Fault::PauseCompute,
            13..=14 => Fault::IsolateLeader,
            15 => Fault::IsolateFollower,
            16..=17 => Fault::LoseDisk,
            18..=19 => Fault::DamageDisk,
            20 => Fault::ReplaceNode,
            21 => Fault::ReplaceWithoutLeader,
            _ => Fault::FailObjects,
        }
    }
}

impl Action {
    /// Chooses a random transaction for a client.
    pub(crate) fn any(random: &mut Random) -> Action {
        match random.between(0, 99) {
            0..=29 => Action::Keyed(random.between(1, 3)),
            30..=39 => Action::Keyed(random.between(10, 60)),
            40..=69 => Action::Plain(random.between(1, 5)),
            70..=79 => Action::Block(random.between(1, 10)),
            80..=84 => Action::Undone(random.between(1, 10)),
            85..=89 => Action::Copy(random.between(1, 500)),
            90 => Action::Copy(random.between(70_000, 72_000)),
            _ => Action::Doubled(random.between(1, 5)),
        }
    }
}
