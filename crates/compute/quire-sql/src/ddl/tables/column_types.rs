//! The types of columns, attributes and domains, as the catalog stores them.

use quire_binder::Type;
use quire_error::sqlstate;
use quire_types::{Catalog, ColumnDef, SqlType, TypeId};
use sqlparser::ast::DataType;

use crate::SqlError;
use crate::base::errors::client_error;
use crate::names::resolver::Resolver;
use crate::transaction::scope::ScopeCell;

/// The first feature level of the log that stores the type `bpchar`. Below it, definitions have `text` in its place.
const BPCHAR_LEVEL: u32 = 11;

/// Asks the leader for the log's level, unless it is known to store every type. A statement calls this before it makes a [`ColumnType`].
pub(crate) async fn learn_level(cell: &ScopeCell) -> Result<(), SqlError> {
    let client = &cell.source().client;
    if client.known_level() < BPCHAR_LEVEL {
        Box::pin(client.level()).await.map_err(client_error)?;
    }
    Ok(())
}

/// Returns the type that a new definition stores for `ty` at the log's level.
pub(crate) fn at_level(ty: SqlType, cell: &ScopeCell) -> SqlType {
    if cell.source().client.known_level() < BPCHAR_LEVEL { ty.bpchar_as_text() } else { ty }
}

/// A column's type, in the form in which a [`ColumnDef`] stores it.
#[derive(Clone)]
pub(crate) struct ColumnType {
    pub(crate) ty: SqlType,
    pub(crate) domain: Option<TypeId>,
    pub(crate) digits: Option<u8>,
    /// The collation that a column gets from its domain, if any.
    pub(crate) collation: Option<quire_types::Collation>,
    /// The domain of an array's elements. Only a table's column can store it.
    element_domain: Option<TypeId>,
    /// Whether the array's elements are of a domain over arrays, which the catalog cannot record.
    pub(crate) loses_domain: bool,
}

impl ColumnType {
    /// Converts a bound type to the type of a column that stores its values.
    pub(crate) fn of(bound: Type, catalog: &Catalog, cell: &ScopeCell) -> Result<ColumnType, SqlError> {
        let ty = bound.sql_type(catalog).ok_or_else(|| unsupported(bound, catalog))?;
        let domain = bound.is_domain(catalog).then_some(TypeId(bound.oid));
        let of_elements = bound.element(catalog).filter(|element| element.is_domain(catalog));
        let loses_domain = of_elements.is_some_and(|element| element.element(catalog).is_some());
        let element_domain = of_elements.filter(|_| !loses_domain).map(|element| TypeId(element.oid));
        Ok(ColumnType {
            ty: at_level(ty, cell),
            domain,
            collation: bound.domain_collation(catalog).cloned(),
            digits: bound.element(catalog).unwrap_or(bound).column_digits(),
            element_domain,
            loses_domain,
        })
    }

    /// Resolves a type name to a column type. Fails with 0A000 for a type that would read back as another, such as `xid`.
    pub(crate) fn named(written: &DataType, resolver: &Resolver<'_>, cell: &ScopeCell) -> Result<ColumnType, SqlError> {
        let catalog = resolver.catalog;
        let bound = Type::named(written, catalog, resolver.search_path)?;
        let (column, base) = (ColumnType::of(bound, catalog, cell)?, bound.base(catalog));
        let is_kept = Type::of(column.ty).is(base)
            || column.element_domain.is_some()
            || column.loses_domain
            || matches!(base, Type::BPCHAR | Type::BPCHAR_ARRAY);
        if is_kept { Ok(column) } else { Err(unsupported(bound, catalog)) }
    }

    pub(crate) fn give_to(self, column: &mut ColumnDef) {
        (column.ty, column.domain, column.digits) = (self.ty, self.domain.or(self.element_domain), self.digits);
        column.collation = self.collation;
    }
}

fn unsupported(ty: Type, catalog: &Catalog) -> SqlError {
    SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, format!("type {} is not supported", ty.name(catalog)))
}
