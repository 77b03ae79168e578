//! Walks through expressions and plans, each compiled once.
//!
//! The walks of DataFusion are generic over the visitor or the closure: for each of those the compiler writes the whole walk
//! anew, in the crate that has it. Ours reach them through a trait object, so that a crate which walks in two hundred ways compiles two hundred
//! calls. Nothing here knows what a tree means.
#![forbid(unsafe_code)]

mod plans;

pub use plans::{PlanWalk, Walk};
