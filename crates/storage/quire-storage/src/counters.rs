//! The sums of the cluster's cumulative statistics, in the leader's memory.
//!
//! Each batch of a compute node is added once. A new leader begins with nothing and merges the copies that the nodes have kept. It takes no
//! batch until they have had time to arrive, because merging keeps the greater of two values and would lose what was added to the smaller.

use std::collections::BTreeMap;
use std::time::Duration;

use quire_kit::clock::Instant;
use quire_types::counters::{CountAnswer, CountReport, Counts, Latest, Mark, Sheet, Subject, Sum};
use quire_types::{Catalog, TableId, Term};

/// How long a new leader waits for further copies after the first. Nodes find the leader within a second, and report twice a second.
const SETTLING: Duration = Duration::from_secs(2);
/// The most subjects with counters; further ones are not counted. A subject takes some 400 bytes here and on each compute node.
const SUBJECTS_MAX: usize = 500_000;
/// How many subjects are added before the leader looks for those of dropped objects. After that search, every node fetches all sums.
const SUBJECTS_BETWEEN_PRUNINGS: usize = 20_000;
/// How long a node's last batch is remembered: far longer than a node may be cut off before it repeats the batch.
const BATCH_MEMORY: Duration = Duration::from_secs(24 * 3600);
/// The most resets in one report. The reset of a database reads all subjects, and a node sends at most twenty at once.
pub(crate) const RESETS_MAX: usize = 64;

/// The sums that this node has kept in the last term in which it has led.
#[derive(Default)]
pub(crate) struct Counters {
    term: Option<Term>,
    mark: Mark,
    /// The counters of each subject, and the revision of their last change.
    subjects: BTreeMap<Subject, (Counts, u64)>,
    by_revision: BTreeMap<u64, Subject>,
    /// The revision at which subjects were last removed. An earlier copy is replaced as a whole.
    pruned_at: u64,
    added_since_pruning: usize,
    first_copy_at: Option<Instant>,
}

impl Counters {
    /// Begins a new epoch, without sums, unless these are of `term`.
    pub(crate) fn enter_term(&mut self, term: Term, wall: Duration) {
        if self.term != Some(term) {
            let mark = Mark { epoch: (wall.as_nanos() as u64).wrapping_add(term.0).max(1), revision: 0, since_us: wall.as_micros() as u64 };
            *self = Counters { term: Some(term), mark, ..Counters::default() };
        }
    }

    pub(crate) fn mark(&self) -> Mark {
        self.mark
    }

    /// Counts work that storage has done for a table by itself.
    pub(crate) fn count_upkeep(&mut self, catalog: &Catalog, table: TableId, sum: Sum, latest: Latest, wall: Duration) {
        let Some(schema) = catalog.tables.get(&table).and_then(|table| catalog.schemas.get(&table.schema)) else { return };
        self.change(Subject::Table(schema.database, table), &|counts| {
            counts.count(sum, 1);
            counts.raise(latest, wall.as_micros() as u64);
        });
    }

    /// Takes a node's copy, batch and resets, in this order, and returns what has changed since the node's copy.
    pub(crate) fn answer(&mut self, report: CountReport, catalog: &Catalog, now: Instant, wall: Duration) -> CountAnswer {
        let is_of_this_epoch = report.known.epoch == self.mark.epoch;
        match report.copy {
            Some(copy) => self.inherit(copy, report.known.since_us, now),
            None if is_of_this_epoch || report.known.epoch == 0 => {}
            None => return CountAnswer { wants_copy: true, ..CountAnswer::default() },
        }
        let is_settling = self.first_copy_at.is_some_and(|first| now - first < SETTLING);
        if !is_settling {
            let now_us = wall.as_micros() as u64;
            self.add_batch(report.node, report.batch, report.added, now_us);
            report.resets.into_iter().for_each(|subject| self.reset(subject, now_us));
            if self.added_since_pruning >= SUBJECTS_BETWEEN_PRUNINGS {
                self.prune(catalog, now_us);
            }
        }
        let is_whole = !is_of_this_epoch || report.known.revision < self.pruned_at;
        let first = if is_whole { 0 } else { report.known.revision.saturating_add(1) };
        let changed = self.by_revision.range(first..).map(|(_, subject)| (subject.clone(), self.subjects[subject].0.clone())).collect();
        CountAnswer { mark: self.mark, changed, is_whole, wants_copy: false, is_settling }
    }

    fn inherit(&mut self, copy: Sheet, since_us: u64, now: Instant) {
        self.first_copy_at.get_or_insert(now);
        self.mark.since_us = self.mark.since_us.min(since_us);
        for (subject, counts) in copy {
            if self.subjects.get(&subject).is_none_or(|(known, _)| *known != counts) {
                self.change(subject, &|known| known.merge_copy(&counts));
            }
        }
    }

    fn add_batch(&mut self, node: u64, batch: u64, added: Sheet, now_us: u64) {
        if batch <= self.subjects.get(&Subject::Node(node)).map_or(0, |(counts, _)| counts.latest(Latest::Batch)) {
            return;
        }
        self.change(Subject::Node(node), &|counts| {
            counts.raise(Latest::Batch, batch);
            counts.raise(Latest::BatchTaken, now_us);
        });
        for (subject, more) in added {
            self.change(subject, &|counts| counts.add(&more));
        }
    }

    fn reset(&mut self, subject: Subject, now_us: u64) {
        // A reset must win over every earlier copy, also if the last leader's clock was ahead.
        let stamp = |counts: &Counts| now_us.max(counts.reset_us.saturating_add(1));
        let mut covered = vec![subject.clone()];
        match subject {
            Subject::Database(_) => {
                covered.extend(self.subjects.keys().filter(|other| **other != subject && subject.covers(other)).cloned());
            }
            // As in PostgreSQL, the database shows the time of a reset of one of its objects.
            Subject::Table(database, _) | Subject::Index(database, ..) => {
                self.change(Subject::Database(database), &|counts| counts.reset_us = stamp(counts));
            }
            Subject::Node(_) | Subject::Server(_) => {}
        }
        for subject in covered {
            self.change(subject, &|counts| *counts = Counts { reset_us: stamp(counts), ..Counts::default() });
        }
    }

    fn change(&mut self, subject: Subject, change: &dyn Fn(&mut Counts)) {
        if !self.subjects.contains_key(&subject) {
            self.added_since_pruning += 1;
            // Nodes have room of their own, because a batch whose number is not kept could be added twice.
            let room = if matches!(subject, Subject::Node(_)) { SUBJECTS_BETWEEN_PRUNINGS } else { 0 };
            if self.subjects.len() >= SUBJECTS_MAX + room {
                return;
            }
        }
        self.mark.revision += 1;
        let (counts, revision) = self.subjects.entry(subject.clone()).or_default();
        change(counts);
        self.by_revision.remove(&*revision);
        *revision = self.mark.revision;
        self.by_revision.insert(*revision, subject);
    }

    /// Removes the counters of dropped objects, and the batch numbers of nodes that have long been silent.
    fn prune(&mut self, catalog: &Catalog, now_us: u64) {
        self.added_since_pruning = 0;
        let before = self.subjects.len();
        self.subjects.retain(|subject, (counts, _)| match subject {
            Subject::Node(_) => now_us.saturating_sub(counts.latest(Latest::BatchTaken)) < BATCH_MEMORY.as_micros() as u64,
            Subject::Server(_) => true,
            Subject::Database(database) => catalog.databases.contains_key(database),
            Subject::Table(_, table) => catalog.tables.contains_key(table),
            Subject::Index(_, table, name) => {
                catalog.tables.get(table).is_some_and(|table| table.indexes().any(|(_, index, _)| index == name.as_str()))
            }
        });
        if self.subjects.len() < before {
            self.by_revision.retain(|_, subject| self.subjects.contains_key(&*subject));
            self.mark.revision += 1;
            self.pruned_at = self.mark.revision;
        }
    }
}

#[cfg(test)]
mod tests {
    use quire_kit::clock;
    use quire_types::FIRST_DATABASE;

    use super::*;

    const DATABASE: Subject = Subject::Database(FIRST_DATABASE.0);

    fn leader(term: u64) -> Counters {
        let mut counters = Counters::default();
        counters.enter_term(Term(term), Duration::from_secs(term));
        counters
    }

    fn batch(node: u64, batch: u64, commits: u64) -> CountReport {
        let mut counts = Counts::default();
        counts.count(Sum::Commits, commits);
        CountReport { node, batch, added: Sheet::from([(DATABASE, counts)]), ..CountReport::default() }
    }

    fn ask(leader: &mut Counters, report: CountReport, now: Instant) -> CountAnswer {
        leader.answer(report, &Catalog::initial(), now, Duration::from_secs(100))
    }

    fn commits(answer: &CountAnswer) -> u64 {
        answer.changed[&DATABASE].sum(Sum::Commits)
    }

    fn with_copy(report: CountReport, earlier: &CountAnswer) -> CountReport {
        CountReport { known: earlier.mark, copy: Some(earlier.changed.clone()), ..report }
    }

    #[test]
    fn a_repeated_batch_counts_once_and_a_current_copy_gets_nothing() {
        let mut leader = leader(1);
        let now = clock::now();
        ask(&mut leader, batch(1, 1, 10), now);
        ask(&mut leader, batch(2, 1, 5), now);
        let answer = ask(&mut leader, batch(1, 1, 10), now);
        assert_eq!(commits(&answer), 15);
        let again = ask(&mut leader, CountReport { known: answer.mark, ..CountReport::default() }, now);
        assert_eq!(again, CountAnswer { mark: answer.mark, ..CountAnswer::default() });
    }

    #[test]
    fn a_new_leader_goes_on_from_the_newest_copy() {
        let mut old = leader(1);
        let now = clock::now();
        let first_copy = ask(&mut old, batch(1, 1, 10), now);
        // The answer to this batch is lost.
        ask(&mut old, batch(1, 2, 3), now);
        let second_copy = ask(&mut old, batch(2, 1, 5), now);

        let mut new = leader(2);
        assert!(ask(&mut new, CountReport { known: first_copy.mark, ..batch(1, 2, 3) }, now).wants_copy);
        let early = ask(&mut new, with_copy(batch(1, 2, 3), &first_copy), now);
        assert_eq!((commits(&early), early.is_settling), (10, true));
        assert_eq!(commits(&ask(&mut new, with_copy(batch(2, 2, 1), &second_copy), now)), 18);
        ask(&mut new, batch(1, 2, 3), now + SETTLING);
        let settled = ask(&mut new, batch(2, 2, 1), now + SETTLING);
        assert_eq!((commits(&settled), settled.mark.since_us, settled.is_settling), (19, 1_000_000, false));
    }

    #[test]
    fn a_late_copy_does_not_undo_a_reset() {
        let mut leader = leader(1);
        let now = clock::now();
        let copy = ask(&mut leader, batch(1, 1, 10), now);
        ask(&mut leader, CountReport { resets: vec![DATABASE], ..CountReport::default() }, now);
        ask(&mut leader, batch(2, 1, 2), now);
        let answer = ask(&mut leader, with_copy(CountReport::default(), &copy), now);
        assert_eq!((commits(&answer), answer.changed[&DATABASE].reset_us), (2, 100_000_000));
    }

    #[test]
    fn the_counters_of_dropped_tables_are_removed_also_from_copies() {
        let mut leader = leader(1);
        let now = clock::now();
        let known = ask(&mut leader, batch(1, 1, 10), now).mark;
        let dropped = |table: usize| (Subject::Table(FIRST_DATABASE.0, TableId(table as u32)), Counts::default());
        let added = (0..SUBJECTS_BETWEEN_PRUNINGS).map(dropped).collect();
        let answer = ask(&mut leader, CountReport { known, added, ..batch(1, 2, 0) }, now);
        assert!(answer.is_whole);
        assert_eq!(answer.changed.into_keys().collect::<Vec<_>>(), [Subject::Node(1), DATABASE]);
    }
}
