//! Admission control: a few large queries run at once, and the others wait.
//!
//! Databases take turns. The queue is sorted by rounds, and a database has one query in each round, in the order of their arrival.
//!
//! A query holds its slot only while it computes. One that waits for a lock, sleeps, or waits for its client to fetch rows yields the slot
//! to the next in the queue, and later continues beside that query. So the queue never closes a cycle of waits, with locks or through a
//! client.
//!
//! A query that has stalled, because the object store sends it no pages, yields its slot too. Stalled queries all resume when the store
//! answers, so only a few of them yield, and none while memory is short.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use datafusion::execution::memory_pool::{MemoryLimit, MemoryPool};
use parking_lot::Mutex;
use quire_kit::clock::{self, Instant};
use tokio::sync::Notify;

use crate::open_sessions::{OpenSession, Wait};

/// A large query yields its admission slot when its client has fetched no rows for this long.
const REST_MAX: Duration = Duration::from_secs(1);
/// How long an idle large query keeps its admission slot if the next query needs its memory: a slow client gets more time to finish.
const REST_WITH_MEMORY_MAX: Duration = Duration::from_secs(10);
/// A large query has stalled when it waits for the object store and has received no page for this long. A cold scan of a healthy store
/// receives pages several times as often.
const STALL_MIN: Duration = Duration::from_millis(300);
/// The most stalled queries that yield, for each admission slot. At most three times as many queries as there are slots resume together.
const STALLED_PER_PLACE_MAX: usize = 2;
/// How often queued queries check whether a running query has become idle or has begun to wait.
const LOOK_EVERY: Duration = Duration::from_millis(100);

/// A node's admission queue, which limits how many large queries run at once.
pub struct Admission {
    places: usize,
    memory: Arc<dyn MemoryPool>,
    queue: Mutex<Queue>,
    changed: Notify,
    /// The number of queries of any size that have begun.
    begun: AtomicU64,
    ended: AtomicU64,
}

#[derive(Default)]
struct Queue {
    waiting: VecDeque<Arc<AdmissionEntry>>,
    running: Vec<Arc<AdmissionEntry>>,
    /// The round of the last query that has entered from the front.
    round: u64,
}

/// A large query that is queued or running.
struct AdmissionEntry {
    session: Option<Arc<OpenSession>>,
    /// Whether the query must run without any other large query computing.
    is_alone: bool,
    /// The round in which the query has its turn.
    round: u64,
    /// Since when the query has been waiting for its client to fetch rows.
    rests_since: Mutex<Option<Instant>>,
}

impl AdmissionEntry {
    fn computes(&self, rest_max: Duration) -> bool {
        let rests_since = *self.rests_since.lock();
        match (self.session.as_ref().and_then(|session| session.wait()), rests_since) {
            (Some(Wait::AdvisoryLock | Wait::Row | Wait::Table | Wait::Sleep | Wait::Admission), _) => false,
            (_, Some(since)) => clock::since(since) < rest_max,
            (wait, None) => wait != Some(Wait::Client),
        }
    }

    fn has_stalled(&self) -> bool {
        self.session.as_ref().and_then(|session| session.stalled_for()).is_some_and(|waited| waited >= STALL_MIN)
    }

    fn shares_session(&self, other: &AdmissionEntry) -> bool {
        self.session.as_ref().zip(other.session.as_ref()).is_some_and(|(own, other)| Arc::ptr_eq(own, other))
    }
}

/// A query's place in the admission queue, and then among the running queries, until it is dropped.
pub struct Ticket {
    admission: Arc<Admission>,
    applicant: Arc<AdmissionEntry>,
}

/// A guard that counts a query of any size as running, until it is dropped.
pub struct RunningQuery {
    admission: Arc<Admission>,
    number: u64,
    began_alone: bool,
}

impl Admission {
    pub fn new(places: usize, memory: Arc<dyn MemoryPool>) -> Admission {
        let queue = Queue::default();
        queue.show();
        Admission { places, memory, queue: Mutex::new(queue), changed: Notify::new(), begun: 0.into(), ended: 0.into() }
    }

    /// Returns the numbers of admitted and of queued large queries.
    pub fn counts(&self) -> (usize, usize) {
        let queue = self.queue.lock();
        (queue.running.len(), queue.waiting.len())
    }

    pub fn presence(self: &Arc<Self>) -> RunningQuery {
        let number = self.begun.fetch_add(1, Ordering::Relaxed);
        RunningQuery { admission: self.clone(), number, began_alone: self.ended.load(Ordering::Relaxed) >= number }
    }

    /// Admits a large query at once if a slot is free and no other query has its turn first.
    pub fn try_admit(self: &Arc<Self>, session: Option<Arc<OpenSession>>) -> Option<Ticket> {
        Some(self.enqueue(session, false)).filter(Ticket::enter)
    }

    /// Waits until a large query is admitted. A query that must run alone has been admitted before, so it goes to the front.
    pub async fn admit(self: &Arc<Self>, session: Option<Arc<OpenSession>>, is_alone: bool) -> Ticket {
        let (ticket, began) = (self.enqueue(session.clone(), is_alone), clock::now());
        let mut shown = None;
        loop {
            let changed = self.changed.notified();
            if ticket.enter() {
                break;
            }
            shown = shown.or_else(|| session.clone().map(|session| session.waits_for(Wait::Admission)));
            let _unchanged = clock::timeout(LOOK_EVERY, changed).await;
        }
        let waited = clock::since(began);
        metrics::histogram!("quire_sql_queue_seconds").record(waited.as_secs_f64());
        session.iter().for_each(|session| session.costs.lock().queued += waited);
        ticket
    }

    fn enqueue(self: &Arc<Self>, session: Option<Arc<OpenSession>>, is_alone: bool) -> Ticket {
        let mut queue = self.queue.lock();
        // A query that must run alone has had its turn.
        let round = if is_alone { 0 } else { queue.next_round(session.as_ref().map(|session| session.database.as_str())) };
        let applicant = Arc::new(AdmissionEntry { session, is_alone, round, rests_since: Mutex::default() });
        let place = queue.waiting.partition_point(|other| other.round <= round);
        queue.waiting.insert(place, applicant.clone());
        Ticket { admission: self.clone(), applicant }
    }

    /// Returns half of the memory limit for queries.
    pub fn half_memory(&self) -> usize {
        match self.memory.memory_limit() {
            MemoryLimit::Finite(limit) => limit / 2,
            MemoryLimit::Infinite | MemoryLimit::Unknown => usize::MAX,
        }
    }
}

impl Queue {
    /// Returns the first round after the current one and after a database's queued queries. If a query could join the current round,
    /// databases with one client each would starve the others.
    fn next_round(&self, database: Option<&str>) -> u64 {
        let last = self.waiting.iter().rfind(|other| other.session.as_ref().map(|session| session.database.as_str()) == database);
        last.map_or(0, |last| last.round).max(self.round) + 1
    }

    fn show(&self) {
        metrics::gauge!("quire_sql_queries_running").set(self.running.len() as f64);
        metrics::gauge!("quire_sql_queries_queued").set(self.waiting.len() as f64);
    }
}

impl Ticket {
    /// Moves the query from the queue to the running queries if it may run now, and returns whether it did.
    fn enter(&self) -> bool {
        let (admission, own) = (&self.admission, &self.applicant);
        let needs_all = own.is_alone || admission.memory.reserved() > admission.half_memory();
        let mut queue = admission.queue.lock();
        let rest_max = if needs_all { REST_WITH_MEMORY_MAX } else { REST_MAX };
        let computing: Vec<_> = queue.running.iter().filter(|other| other.computes(rest_max)).collect();
        let stalled = || computing.iter().filter(|other| other.has_stalled()).count().min(STALLED_PER_PLACE_MAX * admission.places);
        let has_place = if needs_all { computing.is_empty() } else { computing.len() < admission.places + stalled() };
        let has_room = has_place && !computing.iter().any(|other| other.is_alone);
        let is_first = queue.waiting.front().is_some_and(|first| Arc::ptr_eq(first, own));
        // A query nested in an admitted query of the same session shares its slot.
        let enters = has_room && is_first || computing.iter().any(|other| other.shares_session(own));
        if enters {
            // A nested query that passes the queue does not end the round.
            if is_first {
                queue.round = queue.round.max(own.round);
            }
            queue.waiting.retain(|other| !Arc::ptr_eq(other, own));
            queue.running.push(own.clone());
            self.set_idle(true);
            admission.changed.notify_waiters();
        }
        queue.show();
        enters
    }

    /// Records whether the query is waiting for its client to fetch the next rows.
    pub fn set_idle(&self, rests: bool) {
        *self.applicant.rests_since.lock() = rests.then(clock::now);
    }

    /// Whether a large query of another session computes now.
    pub fn has_concurrent_query(&self) -> bool {
        let is_other = |other: &Arc<AdmissionEntry>| !Arc::ptr_eq(other, &self.applicant) && !other.shares_session(&self.applicant);
        self.admission.queue.lock().running.iter().any(|other| is_other(other) && other.computes(REST_MAX))
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        let mut queue = self.admission.queue.lock();
        queue.waiting.retain(|other| !Arc::ptr_eq(other, &self.applicant));
        queue.running.retain(|other| !Arc::ptr_eq(other, &self.applicant));
        queue.show();
        self.admission.changed.notify_waiters();
    }
}

impl RunningQuery {
    /// Whether another query has run at any time while this one was running.
    pub fn had_concurrent_query(&self) -> bool {
        !self.began_alone || self.admission.begun.load(Ordering::Relaxed) != self.number + 1
    }
}

impl Drop for RunningQuery {
    fn drop(&mut self) {
        self.admission.ended.fetch_add(1, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use datafusion::execution::memory_pool::{GreedyMemoryPool, MemoryConsumer};
    use quire_operators::phases::{self, InPhase, Phase, Phases};
    use quire_settings::options::SessionOptions;

    use super::*;
    use crate::cancel::CancelHandle;

    /// A large query that waits for pages.
    struct ColdQuery {
        ticket: Ticket,
        reading: Option<InPhase>,
    }

    impl ColdQuery {
        fn enqueue(admission: &Arc<Admission>, is_store_slow: bool) -> ColdQuery {
            let session = OpenSession::new(&SessionOptions::default(), Arc::default(), CancelHandle::default());
            let timers = Phases::default();
            session.watch_io(timers.clone(), move || is_store_slow);
            session.runs(&Arc::<str>::from("SELECT").into(), 1, false);
            let reading = timers.within(|| phases::enter(Phase::PageReads));
            ColdQuery { ticket: admission.enqueue(Some(Arc::new(session)), false), reading }
        }
    }

    fn queue_of(places: usize) -> Arc<Admission> {
        Arc::new(Admission::new(places, Arc::new(GreedyMemoryPool::new(1000))))
    }

    #[test]
    fn queries_enter_in_order_and_one_that_is_to_run_alone_comes_first() {
        let admission = queue_of(2);
        let [first, second, third] = [(); 3].map(|()| admission.enqueue(None, false));
        assert_eq!([second.enter(), first.enter(), second.enter(), third.enter()], [false, true, true, false]);
        let alone = admission.enqueue(None, true);
        drop(first);
        assert_eq!([third.enter(), alone.enter()], [false, false]);
        drop(second);
        assert_eq!([alone.enter(), third.enter()], [true, false]);
        drop(alone);
        assert!(third.enter());
        assert_eq!(admission.counts(), (1, 0));
    }

    fn enqueue_in(admission: &Arc<Admission>, database: &str) -> Ticket {
        let options = SessionOptions { database: database.into(), ..SessionOptions::default() };
        let session = OpenSession::new(&options, Arc::default(), CancelHandle::default());
        session.runs(&Arc::<str>::from("SELECT").into(), 1, false);
        admission.enqueue(Some(Arc::new(session)), false)
    }

    /// Runs the next query to its end, and returns its database.
    fn run_next(tickets: &mut Vec<Ticket>) -> String {
        let next = tickets.iter().position(Ticket::enter).expect("the place is free");
        tickets.remove(next).applicant.session.as_ref().expect("each query has a session").database.clone()
    }

    #[test]
    fn a_query_waits_for_two_of_another_databases_fifty() {
        let admission = queue_of(1);
        let running = enqueue_in(&admission, "a");
        assert!(running.enter());
        running.set_idle(false);
        let mut tickets: Vec<Ticket> = (0..50).map(|_| enqueue_in(&admission, "a")).collect();
        tickets.push(enqueue_in(&admission, "b"));
        assert!(!tickets.iter().any(Ticket::enter));
        drop(running);
        assert_eq!([(); 3].map(|()| run_next(&mut tickets)), ["a", "b", "a"]);
    }

    #[test]
    fn databases_with_one_client_each_do_not_starve_another() {
        let admission = queue_of(1);
        let mut tickets = Vec::from(["a", "a", "a", "b", "c"].map(|database| enqueue_in(&admission, database)));
        let mut order = String::new();
        for _ in 0..9 {
            let database = run_next(&mut tickets);
            if database != "a" {
                tickets.push(enqueue_in(&admission, &database));
            }
            order.push_str(&database);
        }
        assert_eq!(order, "abcabcabc");
    }

    #[test]
    fn a_query_at_rest_leaves_its_place_unless_memory_is_short() {
        let admission = queue_of(1);
        let resting = admission.try_admit(None).expect("the place is free");
        assert!(admission.try_admit(None).is_none());
        *resting.applicant.rests_since.lock() = clock::now().checked_sub(2 * REST_MAX);
        assert!(admission.try_admit(None).is_some());
        let held = MemoryConsumer::new("sort").register(&admission.memory);
        held.grow(600);
        assert!(admission.try_admit(None).is_none());
    }

    #[test]
    fn a_stalled_query_leaves_its_place_unless_memory_is_short() {
        let admission = queue_of(1);
        let mut cold = ColdQuery::enqueue(&admission, true);
        assert!(cold.ticket.enter());
        cold.ticket.set_idle(false);
        std::thread::sleep(STALL_MIN);
        assert!(admission.try_admit(None).is_some());
        assert!(!admission.enqueue(None, true).enter(), "a query that must run alone needs the memory of the stalled query");
        let held = MemoryConsumer::new("sort").register(&admission.memory);
        held.grow(600);
        assert!(admission.try_admit(None).is_none());
        drop(held);
        drop(cold.reading.take());
        assert!(admission.try_admit(None).is_none(), "the query has resumed");
    }

    #[test]
    fn only_a_few_stalled_queries_leave_their_places() {
        let admission = queue_of(1);
        let queries = [(); 4].map(|()| ColdQuery::enqueue(&admission, true));
        std::thread::sleep(STALL_MIN);
        assert_eq!(queries.each_ref().map(|query| query.ticket.enter()), [true, true, true, false]);
    }

    #[test]
    fn a_query_that_reads_pages_from_a_cache_keeps_its_place() {
        let admission = queue_of(1);
        let cold = ColdQuery::enqueue(&admission, false);
        assert!(cold.ticket.enter());
        cold.ticket.set_idle(false);
        std::thread::sleep(STALL_MIN);
        assert!(admission.try_admit(None).is_none());
    }
}
