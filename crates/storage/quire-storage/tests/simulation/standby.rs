//! A standby follows its primary through faults on both sides, and is promoted in the end.
//!
//! At each LSN it has the primary's rows, in its own bucket. Its LSN never goes back, and it refuses commits. After a demotion it has every
//! commit, after the loss of the primary a prefix of them, and once promoted it is an ordinary database.

use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use quire_client::{ClientError, Promotion, StorageClient};
use quire_kit::{clock, random, task};
use quire_objects::simulation::{Bucket, Hang};
use quire_storage::StandbyOptions;
use quire_storage::simulation::{Archive, State};
use quire_types::{Commit, Lsn, Outcome, SegmentId, SegmentMeta};

use super::compute;
use super::group::Group;
use super::ledger::{self, Ledger};
use super::network::{Name, Network};
use super::story::{any, check, happen, restore};
use crate::two_columns::{Rows, T};

const BYTES_PER_SECOND: u64 = 120 << 20;
const ADMIN: Name = 99;
const CLIENTS: [Name; 2] = [100, 101];
const STEPS: u32 = 16;
/// The longest pause between two faults.
const PAUSE: Duration = Duration::from_secs(3);
const LOOK: Duration = Duration::from_millis(100);
const SECOND: Duration = Duration::from_secs(1);
/// The delay of a delayed standby: longer than the usual lag, and well within the primary's history.
const APPLY_DELAY: Duration = Duration::from_secs(8);
/// The least delay of the messages between racing candidates.
const RACING: Duration = Duration::from_millis(100);
/// The time limit for a standby to reach its primary once all faults have ended.
const CAUGHT_UP_WITHIN: Duration = Duration::from_secs(120);
/// The time limit for a promoted standby to seal and merge.
const MERGED_WITHIN: Duration = Duration::from_secs(60);
/// The time limit for a whole story. The primary needs about ten minutes of commits to delete changes from its archive.
const STORY_MAX: Duration = Duration::from_secs(1800);

/// The main choices of a story.
#[derive(Clone, Copy, Debug)]
pub(super) struct Plan {
    pub(super) is_delayed: bool,
    /// Whether the standby is cut off until the primary has deleted the changes that it needs.
    pub(super) is_left_behind: bool,
    /// Whether the primary is lost with its bucket. Otherwise it is demoted.
    pub(super) is_primary_lost: bool,
}

/// A standby group, and what it has shown so far.
pub(super) struct Standby {
    pub(super) group: Group,
    /// The primary's bucket, as the standby reaches it.
    link: Bucket,
    /// The highest LSN that any node has shown. A node behind it may still name segments that were collected.
    newest: Lsn,
    samples: Vec<(Lsn, Rows)>,
}

/// The switches of the clients' tasks.
#[derive(Default)]
struct Pace {
    /// Whether writers commit only a small row a second, which makes a long wait cheap.
    is_light: AtomicBool,
    is_over: AtomicBool,
}

struct World {
    primary: Group,
    /// A client of the primary.
    admin: StorageClient,
    ledger: Ledger,
    standby: Standby,
    pace: Arc<Pace>,
}

/// Runs a story, and fails if it waits without end.
pub(super) async fn in_time(story: impl Future<Output = Vec<String>>) -> Vec<String> {
    clock::timeout(STORY_MAX, Box::pin(story)).await.expect("the story does not end")
}

/// Runs the simulation of a standby and returns its events. Without a plan the seed chooses one.
pub(super) async fn tell(plan: Option<Plan>) -> Vec<String> {
    let one_in = |count: u64| random::below(count) == 0;
    let plan = plan.unwrap_or_else(|| Plan { is_delayed: one_in(3), is_left_behind: one_in(3), is_primary_lost: one_in(2) });
    let apply_delay = if plan.is_delayed { APPLY_DELAY } else { Duration::ZERO };
    let mut primary = Group::new(Network::new(BYTES_PER_SECOND, None));
    primary.network.note(format_args!("{plan:?}"));
    primary.seal.rows_max = any(&[20, 200]);
    primary.heal().await;
    let admin = compute::start(&primary.network, ADMIN);
    let ledger = Ledger::begin(&admin).await;
    let pace = Arc::new(Pace::default());
    let writers = CLIENTS.map(|name| start_writer(&primary, name, ledger.clone(), pace.clone()));
    let standby = Standby::begin(&primary, apply_delay).await;
    let reader = start_reader(&standby.group.network, pace.clone());
    let mut world = World { primary, admin, ledger, standby, pace };

    Box::pin(world.meet_faults()).await;
    if plan.is_left_behind {
        Box::pin(world.leave_behind()).await;
    }
    Box::pin(world.heal(apply_delay)).await;
    let demoted = if plan.is_primary_lost {
        world.lose_primary();
        None
    } else {
        Some(Box::pin(world.demote()).await)
    };
    world.pace.is_over.store(true, Ordering::Relaxed);
    reader.await.expect("a client of the standby has seen something wrong");
    let client = compute::start(&world.standby.group.network, ADMIN);
    let promotion = Box::pin(promote(&client)).await;
    assert!(promotion.lsn >= world.standby.newest, "{promotion:?} lacks what the standby has shown, at {}", world.standby.newest);
    assert!(demoted.is_none_or(|last| promotion.lsn == last && last >= world.ledger.known()), "{promotion:?} follows {demoted:?}");
    assert_eq!(promotion.warning.is_empty(), demoted.is_some(), "{promotion:?}");

    // A lost primary returns only to say what it had committed. The standby does not reach its bucket again.
    world.primary.heal().await;
    world.primary.gather().await;
    for writer in writers {
        writer.await.expect("a client of the primary has seen something wrong");
    }
    Box::pin(world.check_promoted(&client, promotion.lsn)).await;
    [world.primary.network.trace(), world.standby.group.network.trace()].concat()
}

/// Starts a client of the primary that commits and loads rows.
fn start_writer(primary: &Group, name: Name, ledger: Ledger, pace: Arc<Pace>) -> task::JoinHandle<()> {
    let client = compute::start(&primary.network, name);
    let objects = primary.bucket.objects();
    task::spawn("writer", async move {
        while !pace.is_over.load(Ordering::Relaxed) {
            if pace.is_light.load(Ordering::Relaxed) {
                Box::pin(ledger.transact_small(&client)).await;
                clock::sleep(SECOND).await;
                continue;
            }
            match random::below(12) {
                0 => Box::pin(ledger.load(&client, &objects)).await,
                _ => Box::pin(ledger.transact(&client)).await,
            }
            clock::sleep(Duration::from_millis(random::below(600))).await;
        }
    })
}

/// Starts clients of the standby that take snapshots in turn, and try to commit.
fn start_reader(network: &Network, pace: Arc<Pace>) -> task::JoinHandle<()> {
    let clients = CLIENTS.map(|name| compute::start(network, name));
    task::spawn("reader", async move {
        let mut known = Lsn(0);
        while !pace.is_over.load(Ordering::Relaxed) {
            clock::sleep(Duration::from_millis(random::below(1000))).await;
            let client = &clients[random::below(2) as usize];
            let Ok(lsn) = client.snapshot().await.map(|view| view.lsn) else { continue };
            assert!(lsn >= known, "the standby goes back from {known} to {lsn}");
            known = lsn;
            if random::below(4) == 0 {
                let outcome = Box::pin(compute::commit(client, Commit { snapshot: lsn, ..ledger::one_row() }, None)).await;
                assert!(matches!(outcome, None | Some(Outcome::ReadOnly)), "a commit on the standby ends with {outcome:?}");
            }
        }
    })
}

/// Repeats the promotion until it is answered.
async fn promote(client: &StorageClient) -> Promotion {
    loop {
        match Box::pin(client.promote(false, None)).await {
            Ok(promotion) => return promotion,
            Err(ClientError::Unavailable { .. }) => clock::sleep(LOOK).await,
            Err(error) => panic!("{error}"),
        }
    }
}

/// Injects a fault into a group. A paused leader is deposed, and goes on with what it was about to propose.
async fn disturb_group(group: &mut Group) {
    match (random::below(6), group.leader()) {
        (0, Some(leader)) => {
            group.network.note(format_args!("pause {leader}"));
            let process = group.process(leader);
            process.pause();
            clock::sleep(SECOND + Duration::from_millis(random::below(6000))).await;
            process.resume();
        }
        (1, Some(leader)) => {
            group.network.delay(RACING);
            group.kill(leader, None);
            group.start(leader).await;
            clock::sleep(PAUSE).await;
            group.network.delay(Duration::ZERO);
        }
        _ => happen(group).await,
    }
}

impl World {
    async fn meet_faults(&mut self) {
        for _ in 0..STEPS {
            match random::below(10) {
                0..3 => disturb_group(&mut self.primary).await,
                3..8 => self.standby.disturb().await,
                8 => self.primary.heal().await,
                _ => self.standby.heal().await,
            }
            self.standby.watch_up_to(PAUSE).await;
            self.standby.sample();
        }
    }

    /// Cuts the standby off until only a checkpoint can bring it on, and kills its leaders while they begin from that.
    async fn leave_behind(&mut self) {
        self.primary.heal().await;
        self.standby.catch_up(self.ledger.known()).await;
        self.standby.link.hang(Some(Hang::Everything));
        self.pace.is_light.store(true, Ordering::Relaxed);
        self.standby.watch(3 * PAUSE).await;
        let unseen = self.ledger.known();
        let objects = self.primary.bucket.objects();
        while Archive::list(objects.clone(), self.ledger.log()).await.unwrap().changes().first().is_none_or(|last| *last <= unseen) {
            self.standby.watch(3 * PAUSE).await;
        }
        assert!(self.standby.newest < unseen, "the standby was not cut off");
        self.pace.is_light.store(false, Ordering::Relaxed);
        self.standby.link.hang(None);
        for _ in 0..=random::below(4) {
            self.standby.group.gather().await;
            self.standby.watch_up_to(SECOND).await;
            self.standby.sample();
            if let Some(leader) = self.standby.group.leader() {
                self.standby.group.kill(leader, None);
                self.standby.group.start(leader).await;
            }
        }
    }

    /// Ends all faults, and checks that a new commit reaches the standby, but not before the delay has passed.
    async fn heal(&mut self, apply_delay: Duration) {
        self.primary.heal().await;
        self.primary.gather().await;
        self.standby.catch_up(self.ledger.known()).await;
        let began = clock::now();
        self.ledger.transact_small(&self.admin).await;
        self.standby.catch_up(self.ledger.known()).await;
        assert!(clock::since(began) >= apply_delay, "the standby applies a commit after {:?}", clock::since(began));
        self.standby.group.compare().await;
        self.standby.watch_up_to(PAUSE).await;
        self.standby.sample();
    }

    fn lose_primary(&mut self) {
        for name in self.primary.names() {
            self.primary.kill(name, None);
        }
        self.standby.link.hang(Some(Hang::Everything));
    }

    /// Demotes the primary while its clients write, and returns its last LSN.
    async fn demote(&self) -> Lsn {
        let last = loop {
            match Box::pin(self.admin.demote()).await {
                Ok(last) => break last,
                Err(ClientError::Unavailable { .. }) => clock::sleep(LOOK).await,
                Err(error) => panic!("{error}"),
            }
        };
        let outcome = compute::commit(&self.admin, Commit { snapshot: last, ..ledger::one_row() }, None).await;
        assert_eq!(outcome, Some(Outcome::ReadOnly), "a demoted primary refuses commits");
        last
    }

    /// Checks that a standby that was promoted after `last` is an ordinary database, and that all its samples had the right rows.
    async fn check_promoted(&mut self, client: &StorageClient, last: Lsn) {
        self.standby.sample();
        let ledger = Ledger::resume(client, &self.standby.samples.last().expect("the standby has rows").1).await;
        assert!(ledger.known() > last, "the promotion takes an LSN");
        let mut early = Commit { snapshot: last, ..ledger::one_row() };
        early.writes[0].keys = vec![quire_types::KeyAssert { constraint: 0, hash: 1 }];
        let outcome = compute::commit(client, early, None).await;
        assert!(outcome.as_ref().is_some_and(Outcome::retryable), "a key from before the promotion ends with {outcome:?}");
        let merged = clock::timeout(MERGED_WITHIN, Box::pin(self.standby.write_until_merged(&ledger, client))).await;
        merged.expect("the promoted standby does not seal and merge");
        assert!(ledger.committed() > 0, "the promoted standby commits nothing");
        self.standby.group.compare().await;
        self.standby.sample();
        let earlier = self.ledger.history(&self.admin).await;
        let history = earlier.branch(last, ledger.history(client).await);
        for (lsn, rows) in &self.standby.samples {
            check(&format!("the standby at {lsn}"), &history.rows(*lsn), rows);
        }
        // The points before a standby's first checkpoint are only in the archive of its primary.
        let checkpoints = Archive::list(self.standby.group.bucket.objects(), ledger.log()).await.unwrap().checkpoints();
        let first = checkpoints.first().map_or(Lsn(1), |first| Lsn(1).max(*first));
        Box::pin(restore(&self.standby.group, ledger.log(), &history, first)).await;
    }
}

impl Standby {
    /// Starts a standby of a group whose nodes all run.
    pub(super) async fn begin(primary: &Group, apply_delay: Duration) -> Standby {
        primary.archived().await;
        let link = primary.bucket.over_new_link();
        let mut group = Group::new(Network::new(BYTES_PER_SECOND, None));
        group.standby = Some(StandbyOptions { primary_store: "s3://primary".to_string(), log: None, apply_delay });
        group.primary_bucket = Some(link.clone());
        // A seal before the promotion would come at once, and after it there is much to merge.
        group.seal.rows_max = 1;
        group.heal().await;
        Standby { group, link, newest: Lsn(0), samples: vec![] }
    }

    /// Injects a fault into the standby, or into its link to the primary's bucket.
    pub(super) async fn disturb(&mut self) {
        if random::below(8) > 0 {
            return Box::pin(disturb_group(&mut self.group)).await;
        }
        let hang = any(&[None, Some(Hang::Everything)]);
        self.group.network.note(format_args!("the primary's bucket: {hang:?}"));
        self.link.hang(hang);
    }

    async fn heal(&mut self) {
        self.link.hang(None);
        self.group.heal().await;
    }

    /// Ends the standby's faults, and waits until it has reached an LSN and all its nodes are ready.
    pub(super) async fn catch_up(&mut self, lsn: Lsn) {
        self.heal().await;
        let began = clock::now();
        while self.newest_state().is_none_or(|state| state.view.lsn < lsn) {
            assert!(clock::since(began) < CAUGHT_UP_WITHIN, "the standby stays at {}, and its primary has {lsn}", self.newest);
            self.watch(LOOK).await;
        }
        self.group.gather().await;
    }

    /// Like [`Standby::watch`], for a random time.
    pub(super) async fn watch_up_to(&mut self, longest: Duration) {
        self.watch(Duration::from_micros(random::below(longest.as_micros() as u64))).await;
    }

    /// Lets time pass, and checks all the while that the standby's bucket has the segments of its newest manifest.
    async fn watch(&mut self, time: Duration) {
        let began = clock::now();
        while clock::since(began) < time {
            if let Some(state) = self.newest_state() {
                for segment in state.view.segments() {
                    let key = SegmentMeta::object_key(segment.table, segment.id, segment.term);
                    assert!(self.group.bucket.has(&key), "the standby's manifest of {} names {key}, which it lacks", state.view.lsn);
                }
            }
            clock::sleep(LOOK.min(time.saturating_sub(clock::since(began)))).await;
        }
    }

    /// Returns the state of the most advanced running node, unless a node has shown a later one.
    fn newest_state(&mut self) -> Option<State> {
        let running = self.group.names().into_iter().filter(|name| self.group.runs(*name));
        let state = running.map(|name| self.group.node(name).state()).max_by_key(|state| state.view.lsn)?;
        self.newest = self.newest.max(state.view.lsn);
        (state.view.lsn == self.newest).then_some(state)
    }

    /// Notes the standby's rows. They are checked in the end, when the outcomes of all commits are known.
    fn sample(&mut self) {
        if let Some(state) = self.newest_state().filter(|state| state.view.lsn > Lsn(0)) {
            self.samples.push((state.view.lsn, ledger::peek_rows(&state, T, &self.group.bucket)));
        }
    }

    /// Commits rows until a segment that was written meanwhile has been merged, and then waits until all rows are sealed.
    async fn write_until_merged(&mut self, ledger: &Ledger, client: &StorageClient) {
        let copied = self.segment_ids();
        let mut written = HashSet::new();
        loop {
            ledger.transact(client).await;
            self.watch(2 * LOOK).await;
            let current = self.segment_ids();
            if !written.is_subset(&current) {
                break;
            }
            written.extend(current.difference(&copied).copied());
        }
        while self.newest_state().is_none_or(|state| state.view.tables[&T].delta.iter().next().is_some()) {
            self.watch(LOOK).await;
        }
    }

    fn segment_ids(&mut self) -> HashSet<SegmentId> {
        let view = self.newest_state().expect("all nodes run").view;
        view.segments().map(|segment| segment.id).collect()
    }
}
