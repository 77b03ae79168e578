//! A storage group in a world that one seed decides: its code is the real one, its network, clock and disks are not.
//!
//! Clients write while nodes are killed, stopped and cut off and disks are damaged. Then everything is as it should be again, and the group must
//! be, too: what was acknowledged is there, once, and all replicas are the same, byte for byte.
//!
//!     QUIRE_SIM_SEEDS=…      seeds to run, as 7 or 1..500
//!     QUIRE_SIM_SECONDS=…    otherwise: new ones for so long. With neither set, those that are always run
//!     QUIRE_LOG=…            what the nodes log, as in production; debug has every message between them, too
#![allow(clippy::unwrap_used)]

mod archive_pace;
mod bucket_log;
mod clones;
mod compute;
mod cures;
mod disk;
mod failovers;
mod feed;
mod group;
mod late_retries;
mod leases;
mod ledger;
mod network;
mod pauses;
mod restarted_voter;
mod single_writer;
mod standby;
mod story;
mod successors;
mod supervisor;
#[path = "../../src/tests/two_columns.rs"]
mod two_columns;
mod workers;

use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::process::Command;
use std::time::Duration;

use parking_lot::Mutex;
use quire_kit::{clock, random, simulation, telemetry};
use quire_storage::simulation::Safeguard;

use cures::Cure;

/// Seeds that have found a bug. They are run each time.
const FOUND: &[u64] = &[6, 61_011, 200_073, 200_250, 201_248, 201_535];
/// Fixed simulation seeds beside those that found bugs, so that a failure comes from the change under test and not from chance. The lower
/// seeds run in [`the_same_seed_is_the_same_story`].
const ALWAYS: Range<u64> = 4..6;
const ALWAYS_MAX: Duration = Duration::from_secs(60);
/// The upper bound of new seeds, which keeps them easy to type.
const SEED_MAX: u64 = 1 << 32;
/// The first seed whose simulation has clients that take locks or read ranges. Lower seeds have none; they serve to show that disabling a safeguard causes
/// a failure.
const LOCKS_FROM: u64 = 100_000;
/// The seed from which every fourth simulation has tables that are cloned and dropped, and every fourth has
/// holders of locks during failovers.
const CLONES_FROM: u64 = 200_000;
/// The seed from which every fourth simulation has page servers that run the merges.
const WORKERS_FROM: u64 = 300_000;
/// The seed from which every eighth simulation has replication slots, and followers of the log.
const FEED_FROM: u64 = 400_000;
/// The seed from which every sixteenth simulation pauses compute nodes.
const PAUSES_FROM: u64 = 500_000;
/// The seed from which every eighth simulation has its log in the bucket, in place of half of those with clones.
const BUCKET_LOG_FROM: u64 = 600_000;
/// The seed from which every eighth simulation has a standby, in place of half of those with holders of locks.
const STANDBY_FROM: u64 = 700_000;

/// The time that a healthy group needs to commit again after losing its leader.
const GOES_ON_WITHIN: Duration = Duration::from_secs(1);
/// The message delay of a slow link or a busy machine, multiplied by up to ten: answers come after 0.2 to 2 s.
const SLOW: Duration = Duration::from_millis(100);
/// The time limit for a simulated storage group with high latency to resume committing. No client gives up earlier.
const SLOW_GOES_ON_WITHIN: Duration = Duration::from_secs(30);
/// The failure that each disabled safeguard causes, and the seed to try first. A change of the nodes' messages may change what a seed does.
const FAULTS: &[(Cure, &str, u64)] =
    &[(Cure::TimeForLargeEntries, "the group does not heal", 35), (Cure::NoteBesideTheLog, "lacks what was acknowledged before", 4)];
/// The number of seeds within which the simulation must find the failure that a disabled safeguard causes.
const FOUND_WITHIN: u64 = 40;

/// A guard that reports the seed of a failing run.
struct Running(u64);

impl Drop for Running {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("to run it again: make sim SEEDS={}", self.0);
        }
    }
}

/// Runs the simulation that a seed determines, and returns its events.
fn run(seed: u64) -> Vec<String> {
    if seed >= STANDBY_FROM && seed % 32 == 5 {
        run_story(seed, standby::in_time(clones::tell_with_standby()))
    } else if seed >= STANDBY_FROM && seed % 8 == 5 {
        run_story(seed, standby::in_time(standby::tell(None)))
    } else if seed >= BUCKET_LOG_FROM && seed.is_multiple_of(8) {
        run_story(seed, bucket_log::tell())
    } else if seed >= CLONES_FROM && seed.is_multiple_of(4) {
        run_story(seed, clones::tell())
    } else if seed >= CLONES_FROM && seed % 4 == 1 {
        run_story(seed, failovers::tell(failovers::ALL, None))
    } else if seed >= WORKERS_FROM && seed % 4 == 2 {
        run_story(seed, workers::tell())
    } else if seed >= FEED_FROM && seed % 8 == 3 {
        run_story(seed, feed::tell())
    } else if seed >= PAUSES_FROM && seed % 16 == 7 {
        run_story(seed, pauses::tell(None))
    } else {
        run_story(seed, story::tell(None, seed >= LOCKS_FROM))
    }
}

fn run_story<T>(seed: u64, story: impl Future<Output = T>) -> T {
    let _running = Running(seed);
    if setting("QUIRE_LOG").is_some() {
        telemetry::init_logging();
    }
    simulation::run(seed, Box::pin(story)).unwrap()
}

#[test]
fn the_same_seed_is_the_same_story() {
    for seed in setting("QUIRE_SIM_SEEDS").map_or(1..ALWAYS.start, |seeds| range(&seeds)) {
        let (first, second) = (run(seed), run(seed));
        let other = first.iter().zip(&second).position(|(first, second)| first != second);
        if let Some(at) = other {
            let around = |trace: &[String]| trace[at.saturating_sub(3)..trace.len().min(at + 3)].join("\n");
            panic!("seed {seed} goes on in another way:\n{}\n\n{}", around(&first), around(&second));
        }
        assert_eq!(first.len(), second.len(), "seed {seed}");
    }
}

#[test]
fn seeds_that_found_something_find_nothing() {
    for seed in FOUND {
        run(*seed);
    }
}

#[test]
fn lost_locks_lose_no_update() {
    for seed in LOCKS_FROM..LOCKS_FROM + 2 {
        run(seed);
    }
}

#[test]
fn clones_and_drops_lose_no_object_and_leave_none() {
    for seed in [CLONES_FROM, CLONES_FROM + 4] {
        run(seed);
    }
}

#[test]
fn workers_that_die_stall_and_report_twice_lose_no_object() {
    let events: Vec<String> =
        setting("QUIRE_SIM_SEEDS").map_or(1..3, |seeds| range(&seeds)).flat_map(|seed| run_story(seed, workers::tell())).collect();
    for fault in 0..=2 {
        assert!(events.iter().any(|event| event.ends_with(&format!("job fault {fault}"))), "no job has met fault {fault}");
    }
}

#[test]
fn faults_are_found_again_without_their_cures() {
    for (cure, fault, likely) in FAULTS {
        let is_found = |seed: &u64| {
            let found = catch_unwind(|| simulation::run(*seed, Box::pin(story::tell(Some(*cure), false)))).err();
            found.is_some_and(|panic| panic.downcast_ref::<String>().is_some_and(|said| said.contains(fault)))
        };
        let mut seeds = std::iter::once(*likely).chain((1..=FOUND_WITHIN).filter(|seed| seed != likely));
        let found = seeds.find(is_found).unwrap_or_else(|| panic!("without {cure:?} nobody finds: {fault}"));
        println!("without {cure:?}, seed {found} finds: {fault}");
        // With it, the same story has a good end.
        run(found);
    }
}

/// Checks that a story finds `fault` without a safeguard, and nothing with it.
fn is_needed<S: Copy + std::fmt::Debug, F: Future>(safeguard: S, fault: &str, story: impl Fn(Option<S>) -> F) {
    let is_found = |seed: &u64| {
        let found = catch_unwind(AssertUnwindSafe(|| simulation::run(*seed, Box::pin(story(Some(safeguard)))))).err();
        found.is_some_and(|panic| panic.downcast_ref::<String>().is_some_and(|said| said.contains(fault)))
    };
    let found = (1..=FOUND_WITHIN).find(is_found).unwrap_or_else(|| panic!("without {safeguard:?} nobody finds: {fault}"));
    println!("without {safeguard:?}, seed {found} finds: {fault}");
    run_story(found, story(None));
}

#[test]
fn a_leader_that_stops_or_is_full_hands_over() {
    for stops in [true, false] {
        is_needed(Cure::Succession, "nobody commits", |without| successors::hand_over(stops, without));
    }
}

#[test]
fn a_follower_that_restarts_keeps_its_promise() {
    is_needed(Safeguard::PromiseAfterStart, "lacks what was acknowledged before", restarted_voter::tell);
}

#[test]
fn a_retry_that_outlives_its_outcome_runs_once() {
    run_story(1, late_retries::tell());
}

#[test]
fn an_expelled_node_reclaims_nothing() {
    is_needed(Safeguard::LoggedExpel, "two hold", |without| failovers::tell(&[failovers::Faults::Resets], without));
}

#[test]
fn a_paused_node_commits_nothing_that_was_given_up() {
    is_needed(pauses::Fence::Incarnation, "an expelled node commits", pauses::tell);
    is_needed(pauses::Fence::FinalAnswer, "a transaction commits after its status", pauses::tell);
}

#[test]
fn a_paused_node_commits_nothing_under_a_lock_that_it_has_lost() {
    is_needed(pauses::Fence::Lock, "two commits under one lock", pauses::tell);
    is_needed(pauses::Fence::Claim, "a failed run commits", pauses::tell);
}

#[test]
fn locks_survive_the_leader() {
    for seed in setting("QUIRE_SIM_SEEDS").map_or(1..3, |seeds| range(&seeds)) {
        run_story(seed, failovers::tell(failovers::ALL, None));
    }
}

#[test]
fn a_leader_has_a_successor_soon() {
    for seed in setting("QUIRE_SIM_SEEDS").map_or(1..4, |seeds| range(&seeds)) {
        run_story(seed, successors::tell(Duration::ZERO, GOES_ON_WITHIN));
        run_story(seed, successors::tell(SLOW, SLOW_GOES_ON_WITHIN));
    }
}

#[test]
fn nothing_is_committed_while_a_read_lease_holds() {
    for seed in setting("QUIRE_SIM_SEEDS").map_or(1..3, |seeds| range(&seeds)) {
        run_story(seed, leases::tell());
    }
}

#[test]
fn a_single_writer_misses_no_commit_and_shares_no_lock() {
    for seed in setting("QUIRE_SIM_SEEDS").map_or(1..3, |seeds| range(&seeds)) {
        run_story(seed, single_writer::tell());
    }
}

#[test]
fn the_feed_of_a_slot_gives_the_table_at_each_lsn() {
    for seed in setting("QUIRE_SIM_SEEDS").map_or(1..3, |seeds| range(&seeds)) {
        run_story(seed, feed::tell());
    }
}

#[test]
fn the_archive_of_steady_commits_is_few_objects_and_quick_to_read() {
    run_story(1, archive_pace::tell());
}

#[test]
fn a_log_in_the_bucket_outlives_its_owners() {
    for seed in [BUCKET_LOG_FROM, BUCKET_LOG_FROM + 8] {
        run(seed);
    }
}

#[test]
fn a_log_moves_to_the_bucket_and_back() {
    for seed in setting("QUIRE_SIM_SEEDS").map_or(1..2, |seeds| range(&seeds)) {
        run_story(seed, bucket_log::move_and_return());
    }
}

#[test]
fn a_lock_passes_from_an_owner_without_its_bucket_only_after_its_holder_is_told() {
    for seed in setting("QUIRE_SIM_SEEDS").map_or(1..6, |seeds| range(&seeds)) {
        run_story(seed, bucket_log::pass_lock());
    }
}

#[test]
fn a_deposed_owner_of_the_log_serves_nothing() {
    for safeguard in [Safeguard::LogLease, Safeguard::KeptFences] {
        is_needed(safeguard, "lacks what was acknowledged before", bucket_log::depose);
    }
}

#[test]
fn a_late_fence_wins_no_log() {
    is_needed(Safeguard::CheckAfterFence, "lacks what was acknowledged before", bucket_log::fence_late);
}

fn run_standby(plan: standby::Plan) {
    for seed in setting("QUIRE_SIM_SEEDS").map_or(1..2, |seeds| range(&seeds)) {
        run_story(seed, standby::in_time(standby::tell(Some(plan))));
    }
}

#[test]
fn a_standby_has_a_prefix_of_a_lost_primary() {
    run_standby(standby::Plan { is_delayed: false, is_left_behind: false, is_primary_lost: true });
}

#[test]
fn a_delayed_standby_has_all_of_a_demoted_primary() {
    run_standby(standby::Plan { is_delayed: true, is_left_behind: false, is_primary_lost: false });
}

#[test]
fn a_standby_that_is_left_behind_begins_again_from_a_checkpoint() {
    run_standby(standby::Plan { is_delayed: false, is_left_behind: true, is_primary_lost: false });
}

#[test]
fn a_standby_follows_clones_and_drops() {
    run(STANDBY_FROM + 5);
}

#[test]
fn no_seed_finds_anything() {
    let seeds = setting("QUIRE_SIM_SEEDS").map(|seeds| range(&seeds));
    match (seeds, setting("QUIRE_SIM_SECONDS")) {
        (Some(seeds), _) if seeds.end == seeds.start + 1 => {
            let began = clock::now();
            let events = run(seeds.start).len();
            println!("seed {}: {events} events in {:?}", seeds.start, clock::since(began));
        }
        (Some(seeds), _) => run_all(seeds),
        (None, Some(seconds)) => {
            let (began, longest) = (clock::now(), Duration::from_secs(seconds.parse().unwrap()));
            run_all(std::iter::repeat_with(|| random::below(SEED_MAX)).take_while(|_| clock::since(began) < longest));
        }
        (None, None) => run_for(ALWAYS_MAX, ALWAYS),
    }
}

fn run_for(longest: Duration, seeds: impl Iterator<Item = u64>) {
    let (began, mut ran) = (clock::now(), 0);
    for seed in seeds.take_while(|_| clock::since(began) < longest) {
        run(seed);
        ran += 1;
    }
    println!("{ran} seeds");
}

/// Runs seeds on all processors, each in its own process, since killed nodes leave memory, files and threads behind.
fn run_all(seeds: impl Iterator<Item = u64> + Send) {
    let seeds = Mutex::new(seeds);
    let program = std::env::current_exe().unwrap();
    std::thread::scope(|scope| {
        for _ in 0..std::thread::available_parallelism().map_or(1, usize::from) {
            scope.spawn(|| {
                while let Some(seed) = next(&seeds) {
                    let arguments = ["--exact", "--nocapture", "no_seed_finds_anything"];
                    let ran = Command::new(&program).args(arguments).env("QUIRE_SIM_SEEDS", seed.to_string()).output().unwrap();
                    let said = String::from_utf8_lossy(&ran.stdout);
                    assert!(ran.status.success(), "seed {seed}: {said}{}", String::from_utf8_lossy(&ran.stderr));
                    let told = said.find("seed ").and_then(|at| said[at..].lines().next());
                    println!("{}", told.expect("it ran"));
                }
            });
        }
    });
}

fn next(seeds: &Mutex<impl Iterator<Item = u64>>) -> Option<u64> {
    seeds.lock().next()
}

fn setting(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

fn range(seeds: &str) -> Range<u64> {
    let number = |text: &str| text.parse::<u64>().expect("QUIRE_SIM_SEEDS is a number or a range, as 1..500");
    match seeds.split_once("..") {
        Some((first, end)) => number(first)..number(end),
        None => number(seeds)..number(seeds) + 1,
    }
}
