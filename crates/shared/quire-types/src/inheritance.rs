//! Definitions of partitioning and inheritance.

use std::sync::Arc;

use crate::{Catalog, ColumnId, Datum, IndexKey, TableDef, TableId};

/// A table's place in an inheritance or partitioning hierarchy. A scan of a parent includes its children's rows; a partitioned table has no
/// rows of its own.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Inheritance {
    /// The tables that this table inherits from, in declaration order.
    pub parents: Vec<TableId>,
    /// The table's direct children: partitions ordered by bound, inheritance children in the order they were added.
    pub children: Vec<TableId>,
    /// The PARTITION BY key of a partitioned table.
    pub key: Option<PartitionKey>,
    /// The FOR VALUES or DEFAULT bound, if the table is a partition. A partition has exactly one parent.
    pub bound: Option<PartitionBound>,
    /// Columns that are also defined locally, and so remain when a parent drops them.
    pub own_columns: Vec<ColumnId>,
    /// The names of CHECK constraints that are also defined locally, and so remain when a parent drops them.
    pub own_checks: Vec<String>,
}

/// The key that routes the rows of a partitioned table to its partitions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionKey {
    pub strategy: PartitionStrategy,
    /// The partition key's columns and expressions: at least one, and exactly one for LIST. Bounds are compared under a part's own
    /// collation. A part without a collation compares bytes, regardless of its column's collation.
    pub parts: Vec<IndexKey>,
}

/// The partitioning method: RANGE, LIST or HASH.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PartitionStrategy {
    Range,
    List,
    Hash,
}

/// The key values that belong to a partition.
#[derive(Clone, Debug, PartialEq)]
pub enum PartitionBound {
    /// The default partition, for rows that fit no other partition.
    Default,
    /// The values of a list partition; `None` is NULL.
    In(Vec<Option<Datum>>),
    /// The half-open key range of a range partition.
    Range {
        /// The inclusive lower bound, with one value for each part of the partition key.
        from: Vec<RangeEnd>,
        /// The exclusive upper bound, with one value for each part of the partition key.
        to: Vec<RangeEnd>,
    },
    /// A hash partition, for rows whose key hash modulo `modulus` equals `remainder`.
    Hash { modulus: u32, remainder: u32 },
}

/// One value in the bound of a range partition.
#[derive(Clone, Debug, PartialEq)]
pub enum RangeEnd {
    /// MINVALUE: a partition bound below every value.
    Min,
    Value(Datum),
    /// MAXVALUE: a partition bound above every value.
    Max,
}

impl TableDef {
    /// Whether the table is partitioned.
    pub fn is_partitioned(&self) -> bool {
        self.inheritance.key.is_some()
    }

    /// Whether the table is a partition of another table.
    pub fn is_partition(&self) -> bool {
        self.inheritance.bound.is_some()
    }

    /// Whether the table is not partitioned and has no children, so that a scan reads only its own rows.
    pub fn has_only_own_rows(&self) -> bool {
        self.inheritance.children.is_empty() && !self.is_partitioned()
    }
}

impl Catalog {
    /// Returns a table's direct partitions or inheritance children.
    pub fn children<'a>(&'a self, table: &'a TableDef) -> impl Iterator<Item = &'a Arc<TableDef>> {
        table.inheritance.children.iter().filter_map(|id| self.tables.get(id))
    }

    /// Returns a table's direct parents.
    pub fn parents<'a>(&'a self, table: &'a TableDef) -> impl Iterator<Item = &'a Arc<TableDef>> {
        table.inheritance.parents.iter().filter_map(|id| self.tables.get(id))
    }

    /// Returns a table and all its descendants, each once, with parents before their children.
    pub fn descendants(&self, of: &Arc<TableDef>) -> Vec<Arc<TableDef>> {
        let mut found: Vec<Arc<TableDef>> = vec![];
        self.descend(of, &mut found);
        found
    }

    fn descend(&self, table: &Arc<TableDef>, found: &mut Vec<Arc<TableDef>>) {
        // A partition has one parent, so only the table at which the search began can be met again.
        let compared = if table.is_partition() { 1 } else { found.len() };
        if found.iter().take(compared).any(|other| other.id == table.id) {
            return;
        }
        found.push(table.clone());
        self.children(table).for_each(|child| self.descend(child, found));
    }

    /// Returns a table's ancestors, each once, the nearest first.
    pub fn ancestors(&self, of: &TableDef) -> Vec<Arc<TableDef>> {
        let mut found: Vec<Arc<TableDef>> = self.parents(of).cloned().collect();
        let mut at = 0;
        while let Some(table) = found.get(at).cloned() {
            for parent in self.parents(&table) {
                if !found.iter().any(|other| other.id == parent.id) {
                    found.push(parent.clone());
                }
            }
            at += 1;
        }
        found
    }

    /// Returns the tables that store the rows of a hierarchy: the table and its descendants, except partitioned tables.
    pub fn with_rows(&self, of: &Arc<TableDef>) -> Vec<Arc<TableDef>> {
        self.descendants(of).into_iter().filter(|table| !table.is_partitioned()).collect()
    }
}
