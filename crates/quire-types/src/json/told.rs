//! How much a shredded column tells of the documents that it is taken from.

/// How much a column that a segment has beside its documents tells of what they have under some keys. Each tells what those before it do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Told {
    /// Some document has a value of another kind.
    Nothing,
    /// What `->>` gives. Some document has null, which is not told apart from no value.
    Texts,
    /// What `->` gives.
    Values,
    /// What `?` says: each document is an object.
    Keys,
}
