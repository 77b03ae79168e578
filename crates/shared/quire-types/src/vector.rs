//! The types of the extension `vector`, and the distances by which an index orders their values.

use crate::ColumnId;

/// One of the types of the extension `vector`. docs/internals/formats.md has their stored bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, serde::Serialize, serde::Deserialize)]
pub enum VectorKind {
    /// `vector`: each element as a little-endian 32-bit float.
    Single,
    /// `halfvec`: each element as a little-endian 16-bit float.
    Half,
    /// `sparsevec`: the number of dimensions, the ascending 0-based indices of the elements that are not zero, and then these elements. Each
    /// number has 32 bits and is little-endian.
    Sparse,
}

impl VectorKind {
    pub const ALL: [VectorKind; 3] = [VectorKind::Single, VectorKind::Half, VectorKind::Sparse];

    pub fn name(self) -> &'static str {
        match self {
            VectorKind::Single => "vector",
            VectorKind::Half => "halfvec",
            VectorKind::Sparse => "sparsevec",
        }
    }

    pub fn named(name: &str) -> Option<VectorKind> {
        VectorKind::ALL.into_iter().find(|kind| kind.name() == name)
    }

    /// Returns the most dimensions that a value may have, which is pgvector's limit.
    pub fn dimensions_max(self) -> u32 {
        if self == VectorKind::Sparse { 1_000_000_000 } else { 16_000 }
    }
}

/// A distance that an index can estimate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Metric {
    /// The Euclidean distance, `<->`.
    L2,
    /// The negative inner product, `<#>`.
    InnerProduct,
    /// One minus the cosine of the angle, `<=>`.
    Cosine,
}

/// What an `hnsw` or `ivfflat` index has codes of.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct VectorIndex {
    pub column: ColumnId,
    /// The column's type, which is not [`VectorKind::Sparse`].
    pub kind: VectorKind,
    /// The dimensions of the index's key. A column without declared dimensions may also have other values.
    pub dimensions: u32,
    pub metric: Metric,
}
