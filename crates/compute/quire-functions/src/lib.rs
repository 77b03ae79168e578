//! The kernels of PostgreSQL's functions, operators and aggregates, for DataFusion and for single values.
//!
//! A kernel depends only on its arguments and on the session's clock and settings. The values themselves are in quire-values.
#![forbid(unsafe_code)]

pub mod functions;
pub mod scalar;
