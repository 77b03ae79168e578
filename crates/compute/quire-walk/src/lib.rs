//! Traversals of DataFusion's expressions and plans, each compiled once.
//!
//! DataFusion's traversals are generic over the closure, so the compiler generates the whole traversal again for each closure, in the
//! calling crate. These pass the closure as a trait object, so a crate with two hundred traversals compiles only two hundred calls. Nothing
//! here knows what a tree means.
#![forbid(unsafe_code)]

mod plans;

pub use plans::{PlanWalk, Walk};
