//! Which JSON operators a shredded column can answer without its source documents.

/// Which JSON operators can be answered from a shredded column (one key's values, extracted from JSON documents) without reading the
/// documents. Each variant includes those before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum OperatorCoverage {
    /// A JSON member's separate (shredded) column can answer no operator, because some document has a value of another type.
    Nothing,
    /// The shredded column answers `->>`. Some document has a JSON null, which the column cannot distinguish from a missing key.
    Texts,
    /// The column extracted from JSON documents can answer `->` and `->>` without the documents, but not `?`.
    Values,
    /// A JSON member's separate (shredded) column can answer `?` as well as `->` and `->>`, because every document is an object.
    Keys,
}
