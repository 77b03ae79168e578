//! Definitions of partitioning and inheritance.

use std::sync::Arc;

use crate::{Catalog, ColumnId, Datum, IndexKey, TableDef, TableId};

/// How a table stands to others. Who reads a parent reads its children's rows, too; a partitioned one has none of its own.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Inheritance {
    /// The tables whose columns it has, in the order in which it was given them.
    pub parents: Vec<TableId>,
    /// The tables that have it among their parents: partitions by their bounds, others as they came.
    pub children: Vec<TableId>,
    /// PARTITION BY: each row is in the partition whose bound its key fits.
    pub key: Option<PartitionKey>,
    /// FOR VALUES or DEFAULT, of a partition. It has one parent.
    pub bound: Option<PartitionBound>,
    /// Columns that it has also of its own, so that they stay when a parent's go.
    pub own_columns: Vec<ColumnId>,
    /// Likewise CHECK constraints, by their names.
    pub own_checks: Vec<String>,
}

/// By what the rows of a table are spread over its partitions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionKey {
    /// How bounds are compared with it.
    pub strategy: PartitionStrategy,
    /// Columns and expressions: at least one, and one for a list. A part's own collation compares the bounds. A part that has none compares
    /// bytes, whatever the collation of its column is.
    pub parts: Vec<IndexKey>,
}

/// What the bound of a partition says.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PartitionStrategy {
    /// From where to where.
    Range,
    /// Which values.
    List,
    /// Which remainders of a hash.
    Hash,
}

/// Which rows are in a partition.
#[derive(Clone, Debug, PartialEq)]
pub enum PartitionBound {
    /// Those that fit no other.
    Default,
    /// Those with one of these values; `None` is NULL.
    In(Vec<Option<Datum>>),
    /// Those from one key, and before another.
    Range {
        /// The first that fits, one end for each part of the key.
        from: Vec<RangeEnd>,
        /// The first that does not any more.
        to: Vec<RangeEnd>,
    },
    /// Those whose hash leaves this remainder.
    Hash {
        /// What it is divided by.
        modulus: u32,
        /// What is left.
        remainder: u32,
    },
}

/// Where a range begins or ends.
#[derive(Clone, Debug, PartialEq)]
pub enum RangeEnd {
    /// MINVALUE
    Min,
    /// A value.
    Value(Datum),
    /// MAXVALUE
    Max,
}

impl TableDef {
    /// Whether its rows are in partitions.
    pub fn is_partitioned(&self) -> bool {
        self.inheritance.key.is_some()
    }

    /// Whether it is a partition of another.
    pub fn is_partition(&self) -> bool {
        self.inheritance.bound.is_some()
    }

    /// Whether who reads it reads its own rows and no others.
    pub fn stands_alone(&self) -> bool {
        self.inheritance.children.is_empty() && !self.is_partitioned()
    }
}

impl Catalog {
    /// The tables that have a table among their parents.
    pub fn children<'a>(&'a self, table: &'a TableDef) -> impl Iterator<Item = &'a Arc<TableDef>> {
        table.inheritance.children.iter().filter_map(|id| self.tables.get(id))
    }

    /// The tables whose columns a table has.
    pub fn parents<'a>(&'a self, table: &'a TableDef) -> impl Iterator<Item = &'a Arc<TableDef>> {
        table.inheritance.parents.iter().filter_map(|id| self.tables.get(id))
    }

    /// A table and all below it, each once: every parent is before its children.
    pub fn descendants(&self, of: &Arc<TableDef>) -> Vec<Arc<TableDef>> {
        let mut found: Vec<Arc<TableDef>> = vec![];
        self.descend(of, &mut found);
        found
    }

    fn descend(&self, table: &Arc<TableDef>, found: &mut Vec<Arc<TableDef>>) {
        if found.iter().any(|other| other.id == table.id) {
            return;
        }
        found.push(table.clone());
        self.children(table).for_each(|child| self.descend(child, found));
    }

    /// The tables above a table, each once, the nearest first.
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

    /// The tables that hold the rows which a table shows: its own, if it has any, and those of all below it.
    pub fn with_rows(&self, of: &Arc<TableDef>) -> Vec<Arc<TableDef>> {
        self.descendants(of).into_iter().filter(|table| !table.is_partitioned()).collect()
    }
}
