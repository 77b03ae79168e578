//! The bounded queue of the sampled statements that wait to be sent to a collector of traces.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::time::Duration;

use metrics::Counter;
use parking_lot::Mutex;
use quire_kit::clock::Instant;
use quire_operators::phases::{Phase, PhaseTimes};

use crate::traceparent::TraceParent;
use crate::work::Work;

/// The most failed and slow statements that wait.
const URGENT_MAX: usize = 32_768;
/// The most other statements that wait.
const OTHERS_MAX: usize = 8192;

/// Why a statement is in the sample.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SampleReason {
    Error,
    Slow,
    Retried,
    /// The caller records the trace that the statement belongs to.
    Parent,
    OneInN,
}

impl SampleReason {
    pub fn name(self) -> &'static str {
        match self {
            SampleReason::Error => "error",
            SampleReason::Slow => "slow",
            SampleReason::Retried => "retried",
            SampleReason::Parent => "parent",
            SampleReason::OneInN => "one_in_n",
        }
    }
}

/// All that the spans of one statement say.
pub struct TracedStatement {
    pub reason: SampleReason,
    pub parent: Option<TraceParent>,
    pub began: Instant,
    /// When the statement began, as the time since 1970.
    pub began_wall: Duration,
    pub duration: Duration,
    pub times: PhaseTimes,
    pub work: Work,
    pub user: String,
    pub database: String,
    pub peer: Option<SocketAddr>,
    /// The `application_name` of a session without a client.
    pub background: Option<String>,
    pub pid: i32,
    /// The statement's text without constants.
    pub sql: String,
    pub tag: Option<String>,
    pub rows: u64,
    pub sqlstate: &'static str,
    /// The error's message, if it quotes no value.
    pub error: Option<String>,
}

/// Returns the number of spans of a statement with these times: its own, and one for each phase that it entered.
pub fn span_count(times: &PhaseTimes) -> u64 {
    1 + Phase::ALL.into_iter().filter_map(|phase| times.of(phase)).count() as u64
}

/// A node's statements that wait to be sent. Failed and slow ones have a part of the queue to themselves, and leave first.
pub struct TraceQueue {
    urgent: Mutex<VecDeque<TracedStatement>>,
    others: Mutex<VecDeque<TracedStatement>>,
    dropped_urgent: Counter,
    dropped_others: Counter,
}

impl Default for TraceQueue {
    fn default() -> TraceQueue {
        let dropped = |cause: &'static str| metrics::counter!("quire_trace_spans_dropped_total", "cause" => cause);
        let (urgent, others) = (Mutex::default(), Mutex::default());
        TraceQueue { urgent, others, dropped_urgent: dropped("errors_full"), dropped_others: dropped("samples_full") }
    }
}

impl TraceQueue {
    /// Adds a statement, or counts its spans as dropped if its part of the queue is full. `describe` is called only if there is room.
    pub(crate) fn push(&self, reason: SampleReason, times: &PhaseTimes, describe: impl FnOnce() -> TracedStatement) {
        let (part, most, dropped) = match reason {
            SampleReason::Error | SampleReason::Slow => (&self.urgent, URGENT_MAX, &self.dropped_urgent),
            SampleReason::Retried | SampleReason::Parent | SampleReason::OneInN => (&self.others, OTHERS_MAX, &self.dropped_others),
        };
        let mut part = part.lock();
        if part.len() < most {
            part.push_back(describe());
        } else {
            dropped.increment(span_count(times));
        }
    }

    /// Removes and returns up to `most` statements.
    pub fn take(&self, most: usize) -> Vec<TracedStatement> {
        let mut batch = vec![];
        for part in [&self.urgent, &self.others] {
            let mut part = part.lock();
            let count = part.len().min(most - batch.len());
            batch.extend(part.drain(..count));
        }
        batch
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn samples_neither_push_out_nor_delay_errors() {
        let (queue, times) = (TraceQueue::default(), PhaseTimes::default());
        for reason in std::iter::repeat_n(SampleReason::OneInN, OTHERS_MAX + 10).chain([SampleReason::Error, SampleReason::Slow]) {
            queue.push(reason, &times, || TracedStatement {
                reason,
                parent: None,
                began: quire_kit::clock::now(),
                began_wall: Duration::ZERO,
                duration: Duration::ZERO,
                times,
                work: Work::default(),
                user: String::new(),
                database: String::new(),
                peer: None,
                background: None,
                pid: 1,
                sql: String::new(),
                tag: None,
                rows: 0,
                sqlstate: "",
                error: None,
            });
        }
        let first: Vec<SampleReason> = queue.take(3).iter().map(|statement| statement.reason).collect();
        assert_eq!(first, [SampleReason::Error, SampleReason::Slow, SampleReason::OneInN]);
        assert_eq!(queue.take(usize::MAX).len(), OTHERS_MAX - 1);
    }
}
