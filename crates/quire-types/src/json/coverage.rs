//! Which JSON operators a shredded column can answer without its source documents.

/// Which JSON operators a shredded column can answer without its source documents. Each level includes the levels before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum OperatorCoverage {
    /// The shredded column answers no operator, because some document has a value of another type.
    Nothing,
    /// The shredded column answers `->>`. Some document has a JSON null, which the column cannot distinguish from a missing key.
    Texts,
    /// The shredded column answers `->` and `->>`.
    Values,
    /// The shredded column also answers `?`, because every document is an object.
    Keys,
}
