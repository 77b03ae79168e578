//! Describes a table for the text formats, from the catalog of the commit that is being decoded.

use std::sync::Arc;

use quire_binder::Type;
use quire_types::{Catalog, ColumnDef, Generated, SqlType, TableDef};

use crate::setup::{SqlHost, TextSetup};
use crate::text_formats::{NamedType, TextColumn, TextFormat, TextTable};

/// Returns the type of a column as the system catalogs show it. They have no modifier for some decimals, and consumers compare the two.
pub(crate) fn listed_type(column: &ColumnDef, catalog: &Catalog) -> Type {
    let ty = Type::of_column(column, catalog);
    let is_decimal = column.domain.is_none() && matches!(column.ty.element().unwrap_or(column.ty), SqlType::Numeric { .. });
    if is_decimal { ty.with_modifier(quire_values::typmod(column.ty)) } else { ty }
}

/// Returns the schema and the name that the changes of a table carry.
pub(crate) fn sent_name(format: &TextFormat, catalog: &Catalog, table: &TableDef) -> (String, String) {
    let root = if format.names_roots() && table.is_partition() { catalog.ancestors(table).pop() } else { None };
    let named = root.as_deref().unwrap_or(table);
    (catalog.schemas.get(&named.schema).map(|schema| schema.name.clone()).unwrap_or_default(), named.name.clone())
}

/// Describes a table with the columns that are sent.
pub(crate) fn describe_table(
    setup: &TextSetup,
    host: &dyn SqlHost,
    catalog: &Arc<Catalog>,
    table: &TableDef,
    sent: &[&ColumnDef],
) -> TextTable {
    let named = |ty: Type| NamedType {
        ty: ty.plain(),
        full_name: if ty.is_builtin() { ty } else { ty.plain() }.full_name(catalog, &setup.search_path),
        plain_name: ty.visible_name(catalog, &setup.search_path),
        catalog_name: ty.catalog_name(catalog).1,
    };
    let mut columns = vec![];
    for (number, column) in (1..).zip(&table.columns).filter(|(_, column)| sent.iter().any(|sent| sent.id == column.id)) {
        let ty = listed_type(column, catalog);
        let shows_default = setup.format.shows_defaults() && !matches!(column.generated, Some(Generated::Stored(_)));
        columns.push(TextColumn {
            name: column.name.clone(),
            number,
            declared: named(ty),
            base: named(ty.base(catalog)),
            is_nullable: column.nullable,
            default: if shows_default { host.column_default(catalog, table, column) } else { None },
            is_in_primary_key: table.primary_key().is_some_and(|key| key.contains(&column.id)),
            is_in_identity: table.is_in_identity(column.id),
        });
    }
    let (schema, name) = sent_name(&setup.format, catalog, table);
    TextTable { schema, name, columns }
}
