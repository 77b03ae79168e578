//! Binds the items of FROM, with their aliases and the names that each may see.

use quire_error::sqlstate;
use quire_syntax::identifiers::{fold, syntax_error};
use quire_syntax::marks;
use sqlparser::ast::{self, TableAlias, TableFactor, TableSampleKind, TableSampleMethod};

use super::UNNAMED;
use crate::names::position;
use crate::scope::{Item, Visibility, VisibleItems};
use crate::tree::{Column, FromItem, HiddenColumn, Position, Relation, Sample, Source};
use crate::{Binder, Clause, Result, SqlError, Type};

impl Binder<'_> {
    /// Binds a FROM list, and adds its items to the scope.
    pub fn sources(&mut self, from: &[ast::TableWithJoins]) -> Result<Vec<FromItem>> {
        let mut items = Vec::with_capacity(from.len());
        for tables in from {
            let first = self.scope.level().items.len();
            items.push(self.joined_tables(tables)?);
            self.check_item_names(0, first)?;
        }
        Ok(items)
    }

    /// Binds one item of FROM, and adds it to the scope.
    #[recursive::recursive]
    pub fn source(&mut self, factor: &TableFactor) -> Result<FromItem> {
        if let TableFactor::NestedJoin { table_with_joins, alias } = factor {
            return self.nested_join(table_with_joins, alias.as_ref());
        }
        let (clause, visible_items) = match factor {
            TableFactor::Derived { lateral: true, .. } => (Clause::FromSubquery, VisibleItems::Lateral),
            TableFactor::Derived { .. } => (Clause::FromSubquery, VisibleItems::From(usize::MAX)),
            TableFactor::Table { args: None, .. } => (Clause::FromFunction, VisibleItems::From(usize::MAX)),
            _ => (Clause::FromFunction, VisibleItems::Lateral),
        };
        let outer = self.set_clause(clause);
        self.scope.level_mut().visible_items = visible_items;
        let (mut relation, item) = self.relation_item(factor)?;
        let level = self.scope.level_mut();
        (level.clause, level.visible_items) = (outer, VisibleItems::All);
        relation.is_lateral = std::mem::take(&mut level.has_lateral_reference);
        level.items.push(item);
        Ok(FromItem::Relation(Box::new(relation)))
    }

    fn relation_item(&mut self, factor: &TableFactor) -> Result<(Relation, Item)> {
        match factor {
            TableFactor::Table { name, alias, args: None, .. } if let Some(call) = self.keyword_table_call(name)? => {
                self.function_relation(vec![call], alias.as_ref(), false)
            }
            TableFactor::Table { name, alias, args: None, sample, .. } => {
                let (mut relation, item) = self.named_relation(name, alias.as_ref(), marks::is_only(factor))?;
                if let Some(TableSampleKind::BeforeTableAlias(sample) | TableSampleKind::AfterTableAlias(sample)) = sample {
                    self.sample_table(&mut relation, sample, position(name))?;
                }
                Ok((relation, item))
            }
            TableFactor::Table { name, alias, args: Some(ast::TableFunctionArgs { args, .. }), with_ordinality, .. }
            | TableFactor::Function { name, alias, args, with_ordinality, .. } => {
                self.called_relation(name, args, alias.as_ref(), *with_ordinality)
            }
            TableFactor::UNNEST { alias, array_exprs, with_ordinality, .. } => {
                let calls = self.unnest_calls(array_exprs.iter().collect())?;
                self.function_relation(calls, alias.as_ref(), *with_ordinality)
            }
            TableFactor::Derived { subquery, alias, .. } => {
                let query = self.query(subquery)?;
                let (relation, item) =
                    self.aliased_result(UNNAMED, alias.as_ref(), query.columns.clone(), Source::Subquery(Box::new(query)))?;
                Ok((relation, if alias.is_some() { item } else { Item { name: None, ..item } }))
            }
            other => Err(syntax_error(other)),
        }
    }

    /// Builds the relation and the scope item for a subquery or WITH query, applying its alias.
    pub(super) fn aliased_result(
        &mut self,
        name: &str,
        alias: Option<&TableAlias>,
        mut columns: Vec<Column>,
        source: Source,
    ) -> Result<(Relation, Item)> {
        rename_columns(columns.iter_mut().map(|column| &mut column.name).collect(), alias)?;
        let relation = self.relation_of_result(alias.map(|alias| fold(&alias.name)).as_deref().unwrap_or(name), columns, source);
        let item = Item { hidden_name: alias.map(|_| name.to_string()), ..Item::of(&relation) };
        Ok((relation, item))
    }

    fn sample_table(&mut self, relation: &mut Relation, written: &ast::TableSample, at: Position) -> Result<()> {
        let (method, percent) = match (&written.name, &written.quantity) {
            (Some(TableSampleMethod::Bernoulli), Some(quantity)) => ("bernoulli", &quantity.value),
            (Some(TableSampleMethod::System), Some(quantity)) => ("system", &quantity.value),
            _ => return Err(SqlError::syntax("TABLESAMPLE is followed by BERNOULLI or SYSTEM, and a percentage in parentheses")),
        };
        let table = match &mut relation.source {
            Source::Table(table) if !table.def.is_foreign() => table,
            _ => {
                let message = "TABLESAMPLE clause can only be applied to tables and materialized views";
                return Err(at.error(sqlstate::FEATURE_NOT_SUPPORTED, message));
            }
        };
        let mut argument = |value: &ast::Expr, ty: Type, what: &str| self.expr(value).and_then(|value| self.argument_of(value, ty, what));
        let (percent, seed) = marks::percentage_and_seed(percent);
        let number = written.seed.as_ref().map(|seed| ast::Expr::Value(seed.value.clone()));
        let percent = argument(percent, Type::FLOAT4, "TABLESAMPLE")?;
        let seed = seed.or(number.as_ref()).map(|seed| argument(seed, Type::FLOAT8, "REPEATABLE")).transpose()?;
        let is_repeatable = seed.is_some();
        table.sample = Some(Box::new(Sample { method, percent, seed }));
        if is_repeatable {
            // A repeatable sample chooses rows by all their values, so it reveals something about each column.
            self.note_reads(&relation.hidden(HiddenColumn::WholeRow));
        }
        Ok(())
    }

    /// Fails with 42712 if a FROM item from index `right` on has the name of an item between `left` and `right`. Tables of different
    /// schemas may share a name. A definition stored in the catalog is not checked.
    pub(super) fn check_item_names(&self, left: usize, right: usize) -> Result<()> {
        let (earlier, later) = self.scope.level().items[left..].split_at(right - left);
        for item in later.iter().filter(|item| item.visibility != Visibility::Hidden) {
            let Some(name) = &item.name else { continue };
            let is_of_other_schema = |other: &Item| matches!((&item.schema, &other.schema), (Some(own), Some(other)) if own != other);
            if !self.options.is_stored && earlier.iter().any(|other| other.is_named(name) && !is_of_other_schema(other)) {
                return Err(SqlError::new(sqlstate::DUPLICATE_ALIAS, format!("table name \"{name}\" specified more than once")));
            }
        }
        Ok(())
    }
}

/// Renames a relation's first columns to the names that its alias lists.
pub(crate) fn rename_columns(names: Vec<&mut String>, alias: Option<&TableAlias>) -> Result<()> {
    alias.map_or(Ok(()), |alias| rename_columns_of("table", names, alias))
}

/// Renames a relation's first columns to the names that its alias lists. `kind` names the sort of relation in the error for too many names.
pub(super) fn rename_columns_of(kind: &str, names: Vec<&mut String>, alias: &TableAlias) -> Result<()> {
    let (available, specified) = (names.len(), alias.columns.len());
    if specified > available {
        let message = format!("{kind} \"{}\" has {available} columns available but {specified} columns specified", fold(&alias.name));
        return Err(SqlError::new(sqlstate::INVALID_COLUMN_REFERENCE, message));
    }
    names.into_iter().zip(&alias.columns).for_each(|(name, column)| *name = fold(&column.name));
    Ok(())
}
