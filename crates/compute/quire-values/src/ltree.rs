//! The types of the extension `ltree`: paths of labels, patterns of paths (`lquery`) and conditions on labels (`ltxtquery`).

mod condition;
mod labels;
mod pattern;

pub use condition::Condition;
pub(crate) use labels::check_path;
pub use labels::{LABELS_MAX, labels};
pub use pattern::Pattern;
