//! The object store: immutable objects under keys, in a local directory or a bucket.
//!
//! Objects are put only if absent and never changed, so a key always yields the same bytes or no object. A put that has returned is durable
//! (in a local directory, the file and the directory entries are fsynced). This crate knows nothing of what objects mean.
//!
//! Data flow: [`Objects`] checks the key, waits for one of a bounded number of request slots, and calls either `local` (our own code, since
//! the `object_store` crate does not fsync) or the `object_store` crate, which signs and retries.
//!
//! [`Locations`] are apart from all that: the folders and buckets of the lake, with files that others write and replace.
#![forbid(unsafe_code)]

mod error;
pub use error::ObjectError;

mod objects;
mod open_object;
pub use objects::{ObjectInfo, Objects, PutOutcome};

mod health;
pub use health::Outage;

mod write_lock;
pub use write_lock::WriteLock;

mod lake;
pub use lake::{Location, LocationError, LocationSettings, Locations, NewFile, OwnPlace};

mod remote;

mod credentials;

mod s3_delete;

mod timeouts;

mod stragglers;

mod local;
pub use open_object::OpenObject;

pub mod simulation;

#[cfg(test)]
mod tests;
