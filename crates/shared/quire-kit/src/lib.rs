//! Process infrastructure: clock, random numbers, named tasks, shutdown, backoff and telemetry.
//!
//! No other crate reads a clock, draws random numbers or starts a task. In a [`simulation`] all three follow from one seed, so the seed can
//! replay a cluster.
#![forbid(unsafe_code)]
// Only this crate may call the methods that clippy.toml disallows.
#![allow(clippy::disallowed_methods)]

pub mod cancel;
pub mod clock;
pub mod output;
pub mod processors;
pub mod random;
pub mod simulation;
pub mod task;
pub mod threads;

mod thread_value;

mod batching;
pub use batching::BatchQueue;

mod byte_queue;
pub use byte_queue::{AdmittedBytes, ByteQueue};

mod shutdown;
pub use shutdown::Shutdown;

mod backoff;
pub use backoff::Backoff;

pub mod telemetry;
