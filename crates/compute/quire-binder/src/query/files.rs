//! `read_parquet`, `read_csv` and `read_json` in FROM: their columns come from a column definition list, or else from the files.

use quire_error::sqlstate;
use quire_syntax::identifiers::{fold, syntax_error};
use sqlparser::ast::TableAlias;

use super::rename_columns;
use super::select::check_width;
use crate::calls::ALL_COLUMNS;
use crate::scope::Item;
use crate::tree::{Constant, ExprKind, FileFormat, Files, Relation, Source};
use crate::{Binder, Result, SqlError, Type};

impl Binder<'_> {
    pub(super) fn file_relation(
        &mut self,
        mut files: Box<Files>,
        alias: Option<&TableAlias>,
        with_ordinality: bool,
    ) -> Result<(Relation, Item)> {
        let function = files.format.function_name();
        if with_ordinality {
            return Err(SqlError::unsupported(format!("WITH ORDINALITY for {function}")));
        }
        files.columns = match alias.filter(|alias| alias.columns.iter().any(|column| column.data_type.is_some())) {
            Some(alias) => self.listed_file_columns(alias)?,
            None => self.inferred_file_columns(&mut files)?,
        };
        check_width(files.columns.len())?;
        let mut columns = files.columns.clone();
        rename_columns(columns.iter_mut().map(|(name, _)| name).collect(), alias)?;
        let name = alias.map_or_else(|| function.to_string(), |alias| fold(&alias.name));
        let relation = self.new_relation(&name, columns, Source::Files(files));
        let item = Item::of(&relation);
        Ok((relation, item))
    }

    fn listed_file_columns(&mut self, alias: &TableAlias) -> Result<Vec<(String, Type)>> {
        check_width(alias.columns.len())?;
        let mut columns: Vec<(String, Type)> = vec![];
        for column in &alias.columns {
            let name = fold(&column.name);
            let ty = self.type_name(column.data_type.as_ref().ok_or_else(|| syntax_error(&column.name))?)?;
            if columns.iter().any(|(earlier, _)| *earlier == name) {
                return Err(SqlError::new(sqlstate::DUPLICATE_COLUMN, format!("column name \"{name}\" specified more than once")));
            }
            // The readers of files check no constraints, which a domain has and a row type may have.
            let scalar = if ty.is_domain(self.catalog) { ty } else { ty.element(self.catalog).unwrap_or(ty) };
            if scalar.is_domain(self.catalog) || scalar.is_row(self.catalog) || ty.sql_type(self.catalog).is_none() {
                let error = SqlError::unsupported(format!("reading type {} from files", ty.name(self.catalog)));
                return Err(error.with_hint(format!("Read column \"{name}\" as another type, and cast it.")));
            }
            columns.push((name, ty));
        }
        Ok(columns)
    }

    fn inferred_file_columns(&mut self, files: &mut Files) -> Result<Vec<(String, Type)>> {
        let at = files.address.at;
        if files.address.any(&mut |part| matches!(part.kind, ExprKind::Parameter(_))) {
            let message = format!("{} needs a column definition list if its address has a parameter", files.format.function_name());
            return Err(at.error(sqlstate::FEATURE_NOT_SUPPORTED, message).with_hint("Give the columns, as in AS t(a integer, b text)."));
        }
        // A column that the sample has missed must not vanish silently, also not from a definition that is printed with its columns.
        if files.format != FileFormat::Parquet && files.options.iter().all(|(name, _)| *name != ALL_COLUMNS) {
            files.options.push((ALL_COLUMNS, Constant::Boolean(true)));
        }
        self.env.file_columns(files).map_err(|error| at.locate(error))
    }
}
