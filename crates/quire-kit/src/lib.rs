//! The world, behind a seam: clock, random numbers, named tasks, shutdown, backoff, telemetry.
//!
//! Nothing else in Quire reads a clock, rolls a die or starts a task, so that a seed can replay a cluster: in a
//! [`simulation`] all three follow from it.
#![forbid(unsafe_code)]
// Here is the one place that may.
#![allow(clippy::disallowed_methods)]

pub mod cancel;
pub mod clock;
pub mod output;
pub mod random;
pub mod simulation;
pub mod task;
pub mod threads;

mod thread_value;

mod batching;
pub use batching::Gathering;

mod shutdown;
pub use shutdown::Shutdown;

mod backoff;
pub use backoff::Backoff;

pub mod telemetry;
