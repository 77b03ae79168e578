//! The definition of a foreign table: the columns that its files suggest, and what it may and may not have.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use quire_error::{SqlError, sqlstate};
use quire_types::{ColumnDef, ColumnId, ConstraintKind, ForeignColumn, ForeignSource, ForeignTable, Generated, TableDef};

use crate::columns::{InferredColumn, position_by_name};

/// The longest name of a table or a column, as in PostgreSQL.
const NAME_BYTES_MAX: usize = 63;

/// The columns of a foreign table that declares none.
pub struct ColumnsOfFiles {
    /// The columns, whose ids count from 1.
    pub columns: Vec<ColumnDef>,
    /// The options of the columns that have some.
    pub options: BTreeMap<ColumnId, ForeignColumn>,
}

/// Makes a column for each column of the files. Names that differ only in case keep it.
pub fn columns_of_files(inferred: &[InferredColumn]) -> ColumnsOfFiles {
    let mut uses: HashMap<String, usize> = HashMap::new();
    for column in inferred {
        *uses.entry(column.sql_name()).or_default() += 1;
    }
    let mut made = ColumnsOfFiles { columns: vec![], options: BTreeMap::new() };
    for (number, column) in (1..).zip(inferred) {
        let is_ambiguous = uses.get(&column.sql_name()).is_some_and(|uses| *uses > 1);
        let name = if is_ambiguous { shortened(&column.name) } else { column.sql_name() };
        let needs_name = !column.name.is_empty() && (is_ambiguous || !name.eq_ignore_ascii_case(&column.name));
        let options = ForeignColumn { name: needs_name.then(|| column.name.clone()), field_id: column.field_id };
        if options != ForeignColumn::default() {
            made.options.insert(ColumnId(number), options);
        }
        made.columns.push(ColumnDef::new(ColumnId(number), name, column.ty));
    }
    made
}

/// Returns the name that IMPORT FOREIGN SCHEMA gives a table of a catalog: in lower case, like those of inferred columns.
pub fn imported_name(name: &str) -> String {
    shortened(&name.to_ascii_lowercase())
}

fn shortened(name: &str) -> String {
    name[..name.floor_char_boundary(NAME_BYTES_MAX)].to_string()
}

/// Fails with 42703 if the files lack one of the columns that a foreign table declares.
pub fn check_declared(columns: &[ColumnDef], foreign: &ForeignTable, inferred: &[InferredColumn]) -> Result<(), SqlError> {
    let names: Vec<&str> = inferred.iter().map(|known| known.name.as_str()).collect();
    for column in columns {
        let options = foreign.columns.get(&column.id).cloned().unwrap_or_default();
        let name = options.name.as_ref().unwrap_or(&column.name);
        let missing = match options.field_id {
            Some(id) if inferred.iter().any(|known| known.field_id == Some(id)) => continue,
            None if position_by_name(names.iter().copied(), name).is_some() => continue,
            Some(id) => format!("field {id}, which column \"{}\" reads,", column.name),
            None => format!("column \"{name}\""),
        };
        return Err(SqlError::new(sqlstate::UNDEFINED_COLUMN, format!("{missing} does not exist in the files"))
            .with_detail(format!("The files have the columns: {}.", names.join(", ")))
            .with_hint("A column's option column_name gives its name in the files."));
    }
    Ok(())
}

/// Makes the options of an altered foreign table follow its columns: a renamed column reads the same column of the files as before, and
/// a dropped one leaves no options behind.
pub fn follow_columns(old: &TableDef, new: &mut TableDef) {
    let Some(foreign) = new.foreign.as_mut().map(Arc::make_mut) else { return };
    let mut options = BTreeMap::new();
    for column in &new.columns {
        let mut own = foreign.columns.remove(&column.id).unwrap_or_default();
        if own == ForeignColumn::default() {
            own.name = old.column(column.id).map(|before| before.name.clone()).filter(|before| *before != column.name);
        }
        if own != ForeignColumn::default() {
            options.insert(column.id, own);
        }
    }
    foreign.columns = options;
}

/// Checks a new or altered foreign table. Fails with 0A000 for anything that only a write would use or enforce.
pub fn check_definition(table: &TableDef) -> Result<(), SqlError> {
    let Some(foreign) = &table.foreign else { return Ok(()) };
    let of_constraint = table.constraints.first().map(|constraint| match &constraint.kind {
        ConstraintKind::PrimaryKey(_) => "primary key constraints",
        ConstraintKind::Index { .. } if constraint.kind.exclusion().is_some() => "exclusion constraints",
        ConstraintKind::Unique(_) | ConstraintKind::Index { .. } => "unique constraints",
        ConstraintKind::ForeignKey { .. } => "foreign key constraints",
        ConstraintKind::Check(_) => "check constraints",
    });
    if let Some(what) = of_constraint.or_else(|| table.columns.iter().find_map(refused_in_column)) {
        return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, format!("{what} are not supported on foreign tables")));
    }
    if matches!(foreign.source, ForeignSource::Parquet { .. }) && foreign.columns.values().any(|column| column.field_id.is_some()) {
        return Err(SqlError::new(sqlstate::FDW_INVALID_OPTION_NAME, "invalid option \"field_id\"")
            .with_hint("Only the columns of an Iceberg table have field ids."));
    }
    Ok(())
}

fn refused_in_column(column: &ColumnDef) -> Option<&'static str> {
    match &column.generated {
        Some(Generated::Identity { .. }) => Some("identity columns"),
        Some(Generated::Stored(_)) => Some("generated columns"),
        None if column.domain.is_some() => Some("columns of domains"),
        None => column.default.as_ref().map(|_| "default values"),
    }
}

#[cfg(test)]
mod tests {
    use quire_types::{ServerId, SqlType};

    use super::*;

    fn inferred(names: &[&str]) -> Vec<InferredColumn> {
        names.iter().map(|name| InferredColumn { name: name.to_string(), ty: SqlType::Int4, field_id: None }).collect()
    }

    #[test]
    fn a_column_has_the_option_only_if_its_name_would_not_find_it() {
        let long = "x".repeat(70);
        let made = columns_of_files(&inferred(&["VendorID", "a", "A", long.as_str()]));
        let names: Vec<&str> = made.columns.iter().map(|column| column.name.as_str()).collect();
        assert_eq!(names, ["vendorid", "a", "A", &long[..63]]);
        let options: Vec<_> = made.columns.iter().map(|column| made.options.get(&column.id).and_then(|own| own.name.as_deref())).collect();
        assert_eq!(options, [None, Some("a"), Some("A"), Some(long.as_str())]);
    }

    #[test]
    fn a_declared_column_is_found_by_its_name_or_its_options() {
        let check = |name: &str, options: ForeignColumn| {
            let source = ForeignSource::Iceberg { path: "t".into() };
            let foreign = ForeignTable { server: ServerId(1), source, columns: BTreeMap::from([(ColumnId(1), options)]) };
            let files = [InferredColumn { name: "VendorID".into(), ty: SqlType::Int4, field_id: Some(4) }];
            check_declared(&[ColumnDef::new(ColumnId(1), name.to_string(), SqlType::Int4)], &foreign, &files).map_err(|error| error.code)
        };
        assert_eq!(check("vendorid", ForeignColumn::default()), Ok(()));
        assert_eq!(check("vendor", ForeignColumn::default()), Err("42703"));
        assert_eq!(check("vendor", ForeignColumn { name: Some("VendorID".into()), field_id: None }), Ok(()));
        assert_eq!(check("vendor", ForeignColumn { name: None, field_id: Some(4) }), Ok(()));
        assert_eq!(check("vendorid", ForeignColumn { name: None, field_id: Some(5) }), Err("42703"));
    }
}
