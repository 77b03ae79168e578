//! The ways of a refresh, as users see them.

use std::time::Duration;

use crate::shape::{Method, Shape};

/// The longest interval for which the last refresh's snapshot is kept. Storage retains replaced segments for as long.
pub const KEPT_INTERVAL_MAX: Duration = Duration::from_secs(3600);
/// Why a view with an interval above [`KEPT_INTERVAL_MAX`] is computed in full.
pub const INTERVAL_TOO_LONG: &str = "the interval is too long to keep the last snapshot";

/// How a refresh computes the view's rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Way {
    /// The changed rows are applied to the view's rows, counts and sums.
    Changes,
    /// The groups that changed rows touch are recomputed, for this reason.
    Groups(&'static str),
    /// The whole query is run, for this reason.
    Full(&'static str),
}

impl Way {
    /// Returns the way that a view takes after few changes, and the reason.
    pub fn expected(shape: Result<&Shape, &'static str>, every: Duration) -> (Way, &'static str) {
        match shape.map(|shape| &shape.method) {
            Err(reason) => (Way::Full(reason), reason),
            Ok(_) if every > KEPT_INTERVAL_MAX => (Way::Full(INTERVAL_TOO_LONG), INTERVAL_TOO_LONG),
            Ok(Method::Rows) => (Way::Changes, "the query only filters and joins tables"),
            Ok(Method::ShownSums(_) | Method::KeptSums(_)) => (Way::Changes, "the query's aggregates follow from counts and exact sums"),
            Ok(&Method::Groups(reason)) => (Way::Groups(reason), reason),
        }
    }

    pub fn name(self) -> &'static str {
        match self {
            Way::Changes => "changes",
            Way::Groups(_) => "groups",
            Way::Full(_) => "full",
        }
    }

    /// Returns why the way is not `changes`.
    pub fn reason(self) -> Option<&'static str> {
        match self {
            Way::Changes => None,
            Way::Groups(reason) | Way::Full(reason) => Some(reason),
        }
    }
}
