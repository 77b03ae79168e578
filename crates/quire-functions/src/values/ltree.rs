//! The types of the extension `ltree`: paths of labels, patterns of paths (`lquery`) and conditions on labels (`ltxtquery`).

mod condition;
mod labels;
mod pattern;

pub(crate) use condition::Condition;
pub(crate) use labels::{LABELS_MAX, check_path, labels};
pub(crate) use pattern::Pattern;
