//! What the text formats are told about a transaction, a table and a changed row.

use std::ops::Range;

use quire_binder::Type;
use quire_types::{Actions, StreamPosition};

/// The transaction that is being written.
#[derive(Default)]
pub(crate) struct Transaction {
    pub(crate) xid: u32,
    /// The time of the commit, in ISO style and the session's zone.
    pub(crate) time: String,
    /// The position of the commit's record.
    pub(crate) commit: StreamPosition,
    pub(crate) end: StreamPosition,
    /// Whether a row or a logical message of the transaction has been written.
    pub(crate) has_changes: bool,
}

/// A table under the name that its changes carry.
pub(crate) struct TextTable {
    pub(crate) schema: String,
    pub(crate) name: String,
    pub(crate) columns: Vec<TextColumn>,
}

pub(crate) struct TextColumn {
    pub(crate) name: String,
    /// The column's `attnum`.
    pub(crate) number: u32,
    pub(crate) declared: NamedType,
    /// The base type of a domain, and otherwise the declared type.
    pub(crate) base: NamedType,
    pub(crate) is_nullable: bool,
    /// The DEFAULT expression, if the format shows defaults.
    pub(crate) default: Option<String>,
    pub(crate) is_in_primary_key: bool,
    pub(crate) is_in_identity: bool,
}

/// A type with its spellings under the session's search path.
pub(crate) struct NamedType {
    /// The type without a modifier.
    pub(crate) ty: Type,
    /// The name with the modifier: `character varying(5)`.
    pub(crate) full_name: String,
    /// The name without the modifier: `character varying`.
    pub(crate) plain_name: String,
    /// The name in `pg_type`: `varchar`.
    pub(crate) catalog_name: String,
}

/// The texts of a row's values.
pub(crate) struct Tuple {
    pub(crate) bytes: Vec<u8>,
    /// For each column of the table, where `bytes` has its text. `None` for NULL, and for a column that the row does not carry.
    pub(crate) places: Vec<Option<Range<usize>>>,
}

/// A column with its value in a row, or `None` for NULL.
pub(super) type Field<'a> = (&'a TextColumn, Option<&'a [u8]>);

/// An inserted, updated or deleted row.
pub(crate) struct RowChange<'a> {
    pub(crate) table: &'a TextTable,
    /// One of INSERT, UPDATE and DELETE.
    pub(crate) action: Actions,
    /// The replica identity of the old row. An UPDATE has it only if it has changed or is FULL.
    pub(crate) old: Option<Tuple>,
    pub(crate) new: Option<Tuple>,
}

impl RowChange<'_> {
    /// Returns the columns with their values in `tuple`, which is the old or the new row.
    pub(super) fn fields<'a>(&'a self, tuple: &'a Tuple) -> impl Iterator<Item = Field<'a>> {
        self.table.columns.iter().zip(&tuple.places).map(move |(column, place)| (column, place.clone().map(|place| &tuple.bytes[place])))
    }

    /// Returns the replica identity of an updated or deleted row, which the new row has too unless it has changed.
    pub(super) fn identity(&self) -> Option<impl Iterator<Item = Field<'_>>> {
        let tuple = self.old.as_ref().or(self.new.as_ref())?;
        (self.action != Actions::INSERT).then(|| self.fields(tuple).filter(|(column, _)| column.is_in_identity))
    }
}
