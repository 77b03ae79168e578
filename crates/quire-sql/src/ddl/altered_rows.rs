//! What ALTER TABLE does with rows: looks at all of them for a new constraint, or writes them again.

use std::sync::Arc;

use datafusion::sql::sqlparser::ast::{Expr, Ident, SelectItem, Statement, TableWithJoins};
use futures::StreamExt;
use quire_types::{ColumnDef, ColumnId, ConstraintDef, ConstraintKind, IndexForm, TableDef, ViewDef};

use crate::SqlError;
use crate::base::builtin::TEMP_SCHEMA;
use crate::base::errors::datafusion_error;
use crate::ddl::altered_definition::{Alteration, assignable};
use crate::dml::foreign_keys::key_text;
use crate::dml::key_effects::{MIXED, foreign_key_violated};
use crate::dml::table_writer::{TableWriter, WriteTarget};
use crate::names::dependencies;
use crate::names::planner_schema::{PlannerSchema, Within};
use crate::planner::query;
use crate::planner::statement_context::StatementContext;
use crate::syntax::ast::number;
use crate::syntax::expressions::{self, all, any, both, column_of, equal, is_not_null, is_null, not, parse_sql_expression, quoted};
use crate::syntax::queries;
use crate::transaction::locks::Locks;
use crate::transaction::pending_write::PendingWrite;
use crate::transaction::scope::Scope;
use crate::transaction::state::Transaction;

/// A definition and what is to be done for it.
pub(crate) struct NewDefinition {
    pub(crate) old: Arc<TableDef>,
    pub(crate) def: TableDef,
    /// For each constraint, which one of the old definition it was.
    pub(crate) origins: Vec<Option<u32>>,
    /// Columns in which no row may have NULL.
    pub(crate) not_null: Vec<ColumnId>,
    /// Columns whose values become others.
    pub(crate) conversions: Vec<(ColumnId, Option<Expr>)>,
    /// What was equal is so afterwards, in other tables, too.
    pub(crate) keeps_equal: bool,
}

impl NewDefinition {
    /// Constraints that ask something of the rows.
    fn new_constraints(&self) -> impl Iterator<Item = &ConstraintDef> {
        let asks = |c: &ConstraintDef| !c.not_valid && (c.is_constraint() || c.kind.is_unique());
        self.def.constraints.iter().zip(&self.origins).filter(move |(c, origin)| origin.is_none() && asks(c)).map(|(c, _)| c)
    }
}

impl StatementContext {
    /// A new column's value in rows that are there: its default, computed once; or the rows are written again.
    pub(crate) async fn fill_added(&mut self, alteration: &mut Alteration<'_>, id: ColumnId) -> Result<(), SqlError> {
        let Some(column) = alteration.def().column(id).cloned() else { return Ok(()) };
        // What a domain asks for is checked where rows are written.
        if column.generated.is_some() || column.domain.is_some() || crate::ddl::altered_definition::takes_from_sequence(&column) {
            alteration.rewrite = true;
            return Ok(());
        }
        let one_value = match &column.default {
            None => true,
            Some(default) => !self.is_volatile(default)?,
        };
        let mut missing = None;
        if one_value && column.default.is_some() {
            let value = self.default_values(alteration.def(), &column, 1).await?;
            missing = quire_segment::missing_datum(&value);
            alteration.rewrite |= missing.is_none() && value.null_count() == 0;
        }
        alteration.rewrite |= !one_value;
        let has_value = missing.is_some();
        alteration.builder.column_mut(id)?.missing = missing;
        if !column.nullable && !has_value && !alteration.rewrite {
            alteration.forbid_null(id)?;
        }
        Ok(())
    }

    /// Views that do not mean anything without the column.
    pub(crate) async fn views_using(
        &self,
        alteration: &Alteration<'_>,
        column: ColumnId,
        transaction: &Transaction,
    ) -> Result<Vec<Arc<ViewDef>>, SqlError> {
        let table = &alteration.old;
        let views = dependencies::direct_views(transaction.catalog(), table.id);
        if views.is_empty() || table.column(column).is_none() {
            return Ok(vec![]);
        }
        let mut without = table.as_ref().clone();
        without.columns.retain(|c| c.id != column);
        let known = |ids: &[ColumnId]| !ids.contains(&column);
        without.constraints.retain(|constraint| constraint.kind.unique_columns().is_some_and(known));
        let before = self.cell.get();
        self.cell.set(transaction.scope_with(&without)?);
        let mut using = vec![];
        for view in views {
            if self.cell.plan_view(&view, &Within::default()).await.is_err() {
                using.push(view);
            }
        }
        self.cell.set(before);
        Ok(using)
    }

    /// Looks at the rows for what the new definition asks of them, and records it.
    pub(crate) async fn check_rows(&mut self, mut new: NewDefinition, transaction: &mut Transaction) -> Result<(), SqlError> {
        let checked = !new.not_null.is_empty() || new.new_constraints().next().is_some();
        let needs_unwritten = !new.not_null.is_empty() || new.new_constraints().any(|one| !is_enforced(&new.def, one, transaction));
        let mut parents = vec![];
        if checked {
            // What is to be found out must not be taken for granted by the planner.
            let mut relaxed = new.def.clone();
            relaxed.columns.iter_mut().for_each(|c| c.nullable = true);
            let unique: Vec<bool> =
                new.def.constraints.iter().zip(&new.origins).map(|(c, origin)| origin.is_none() && c.kind.is_unique()).collect();
            let mut added = unique.iter();
            relaxed.constraints.retain(|_| !added.next().copied().unwrap_or(false));
            self.cell.set(transaction.scope_with(&relaxed)?);
            for id in &new.not_null {
                self.check_no_nulls(&new.def, *id, transaction).await?;
            }
            for constraint in new.new_constraints() {
                let parent = self.check_constraint(&new.def, constraint, transaction).await?;
                parents.extend(parent.filter(|_| !is_enforced(&new.def, constraint, transaction)));
            }
        }
        for id in std::mem::take(&mut new.not_null) {
            if let Some(column) = new.def.columns.iter_mut().find(|c| c.id == id) {
                column.had_nulls = true;
            }
        }
        let (id, version) = (new.def.id, new.def.version);
        let widens_temporary = new.def.schema == TEMP_SCHEMA && new.def.columns.iter().any(|column| new.old.column(column.id).is_none());
        transaction.redefine("ALTER TABLE", new.def, &new.origins)?;
        if widens_temporary && let Some(write) = transaction.written_to(id) {
            write.count_again(&self.engine.held_rows)?;
        }
        if needs_unwritten {
            transaction.write("ALTER TABLE", id, version)?.unwritten = true;
        }
        for parent in parents {
            transaction.keep_other_end(id, parent.id)?;
        }
        self.cell.set(transaction.scope());
        Ok(())
    }

    async fn check_no_nulls(&mut self, def: &TableDef, id: ColumnId, transaction: &Transaction) -> Result<(), SqlError> {
        let Some(column) = def.column(id) else { return Ok(()) };
        match self.first_row(queries::any(rows_of(transaction, def, None), is_null(expressions::column(&column.name)))).await? {
            Some(_) => Err(contains_nulls(def, column)),
            None => Ok(()),
        }
    }

    /// 23514, 23505, 23503. Gives the table that a foreign key references.
    pub(crate) async fn check_constraint(
        &mut self,
        def: &TableDef,
        constraint: &ConstraintDef,
        transaction: &Transaction,
    ) -> Result<Option<Arc<TableDef>>, SqlError> {
        match &constraint.kind {
            ConstraintKind::Check(sql) => {
                let violating = queries::any(rows_of(transaction, def, None), not(parse_sql_expression(sql)?));
                if self.first_row(violating).await?.is_some() {
                    return Err(check_violated(def, &constraint.name));
                }
            }
            ConstraintKind::Index { unique: true, form: Some(form), .. } if !form.is_over_columns() => {
                if let Some(key) = self.repeated_key(def, form, rows_of(transaction, def, None)).await? {
                    return Err(not_unique(def, &constraint.name, format!("{key} is duplicated.")));
                }
            }
            ConstraintKind::PrimaryKey(columns) | ConstraintKind::Unique(columns) | ConstraintKind::Index { columns, unique: true, .. } => {
                let form = IndexForm::over(columns);
                if let Some(key) = self.repeated_key(def, &form, rows_of(transaction, def, None)).await? {
                    return Err(not_unique(def, &constraint.name, format!("{key} is duplicated.")));
                }
            }
            ConstraintKind::ForeignKey { columns, references, referenced, full, .. } => {
                let own = || Arc::new(def.clone());
                let found = if *references == def.id { Some(own()) } else { transaction.catalog().tables.get(references).cloned() };
                let parent = found.ok_or_else(|| SqlError::internal("the referenced table is gone"))?;
                let (own, other) = (quoted("referencing"), quoted("referenced"));
                let keys = columns_of(def, columns, &own);
                let same = keys.iter().cloned().zip(columns_of(&parent, referenced, &other)).map(|(own, other)| equal(other, own));
                let there = queries::any(rows_of(transaction, &parent, Some(other.clone())), all(same));
                let missing = Expr::Exists { subquery: there, negated: true };
                let pointing = keys.iter().cloned().map(is_not_null).chain([missing]);
                let list = keys.iter().cloned().map(SelectItem::UnnamedExpr).collect();
                let rows = || rows_of(transaction, def, Some(own.clone()));
                if let Some(row) = self.first_row(queries::select(list, vec![rows()], Some(all(pointing)))).await? {
                    let detail =
                        format!("{} is not present in table \"{}\".", key_text(def, columns, &row, &self.statement_home())?, parent.name);
                    return Err(foreign_key_violated(def, &constraint.name).with_detail(detail));
                }
                if *full {
                    let (null, some) = (any(keys.iter().cloned().map(is_null)), any(keys.iter().cloned().map(is_not_null)));
                    if self.first_row(queries::any(rows(), both(null, some))).await?.is_some() {
                        return Err(foreign_key_violated(def, &constraint.name).with_detail(MIXED));
                    }
                }
                return Ok(Some(parent));
            }
            ConstraintKind::Index { unique: false, .. } => self.exclude_stored(def, constraint, transaction).await?,
        }
        Ok(None)
    }

    /// Writes every row again, under the new definition.
    pub(crate) async fn rewrite_rows(&mut self, new: NewDefinition, transaction: &mut Transaction) -> Result<(), SqlError> {
        let NewDefinition { old, mut def, origins, conversions, keeps_equal, .. } = new;
        // Nothing that was stored before stays.
        def.columns.iter_mut().for_each(|c| {
            c.missing = None;
            c.had_nulls = false;
        });
        self.cell.set(transaction.scope());
        let kept: Vec<&ColumnDef> = def.columns.iter().filter(|c| old.column(c.id).is_some() && !is_stored(c)).collect();
        let mut items = vec![];
        let mut targets = vec![];
        for column in &kept {
            let using = conversions.iter().find(|(id, _)| *id == column.id).and_then(|(_, using)| using.clone());
            let own = || expressions::column(old.column(column.id).map_or(&column.name, |column| &column.name));
            items.push(queries::item(using.unwrap_or_else(own), format!("quire:{}", items.len())));
            targets.extend(def.columns.iter().position(|c| c.id == column.id));
        }
        if items.is_empty() {
            items.push(queries::item(number(1), "quire:0"));
        }
        let select = queries::select(items, vec![rows_of(transaction, &old, None)], None);
        let planned = query::plan(&self.context, Statement::Query(select)).await?;
        for ((column, output), _) in kept.iter().zip(planned.columns.iter()).zip(&targets) {
            let given = conversions.iter().any(|(id, using)| *id == column.id && using.is_some());
            if given && !assignable(output.ty.stored(), column.ty) {
                let message = format!(
                    "result of USING clause for column \"{}\" cannot be cast automatically to type {}",
                    column.name,
                    column.ty.name()
                );
                return Err(SqlError::new("42804", message).with_hint("You might need to add an explicit cast."));
            }
        }
        let (_, mut rows) = query::start(&self.context, &planned).await?;
        transaction.redefine("ALTER TABLE", def.clone(), &origins)?;
        self.cell.set(transaction.scope());
        let def = Arc::new(def);
        let fresh = PendingWrite { version: def.version, truncate: true, ..PendingWrite::default() };
        let mut checked = def.as_ref().clone();
        checked.constraints.retain(|constraint| !constraint.not_valid);
        let target = WriteTarget {
            table: def.clone(),
            checks: self.compile_checks(&checked)?,
            keys: Arc::new(self.unique_keys(&def)?),
            committed: Arc::default(),
            scope: Scope { locks: Locks::default(), ..transaction.scope().without_own_rows() },
            client: self.engine.client.clone(),
            source: self.engine.source.clone(),
            held_rows: self.engine.held_rows.clone(),
            reads: None,
            home: self.statement_home(),
        };
        let mut writer = TableWriter::new(Arc::new(target), fresh);
        while let Some(batch) = rows.next().await {
            let batch = batch.map_err(datafusion_error)?;
            if batch.num_rows() > 0 {
                let rows = self.complete(&def, &targets, &batch).await?;
                writer.push(rows).await.map_err(|e| as_alteration(e, &def))?;
            }
        }
        let finished = writer.finish().await.map_err(|e| as_alteration(e, &def))?;
        *transaction.write("ALTER TABLE", def.id, def.version)? = finished.write;
        self.cell.set(transaction.scope());
        let converted: Vec<ColumnId> = conversions.iter().filter(|_| !keeps_equal).map(|(id, _)| *id).collect();
        for constraint in def.constraints.iter().filter(|constraint| constraint.kind.exclusion().is_some()) {
            self.exclude_stored(&def, constraint, transaction).await?;
        }
        self.check_foreign_keys(&def, &origins, &converted, transaction).await
    }
}

/// Whether the constraint is committed as NOT VALID. All who write to the table check their rows against it then, so VALIDATE CONSTRAINT
/// has only the rows of its snapshot to check.
pub(super) fn is_enforced(table: &TableDef, constraint: &ConstraintDef, transaction: &Transaction) -> bool {
    let Some(committed) = transaction.view().catalog.tables.get(&table.id) else { return false };
    committed.constraints.iter().any(|old| old.not_valid && old.name == constraint.name && old.kind == constraint.kind)
}

fn is_stored(column: &ColumnDef) -> bool {
    matches!(column.generated, Some(quire_types::Generated::Stored(_)))
}

/// What a statement that writes rows finds, in the words of one that alters their table.
pub(super) fn as_alteration(error: SqlError, def: &TableDef) -> SqlError {
    let constraint = error.object.constraint.clone().unwrap_or_default();
    let column = error.object.column.as_ref().and_then(|name| def.columns.iter().find(|c| c.name == *name));
    match (error.code, column) {
        ("23502", Some(column)) => contains_nulls(def, column),
        ("23514", _) => check_violated(def, &constraint),
        ("23505", _) => {
            let detail = error.detail.unwrap_or_default().replace(" already exists.", " is duplicated.");
            not_unique(def, &constraint, detail)
        }
        _ => error,
    }
}

fn contains_nulls(def: &TableDef, column: &ColumnDef) -> SqlError {
    SqlError::new("23502", format!("column \"{}\" of relation \"{}\" contains null values", column.name, def.name))
        .on_table(def)
        .on_column(&column.name)
}

fn check_violated(def: &TableDef, constraint: &str) -> SqlError {
    SqlError::new("23514", format!("check constraint \"{constraint}\" of relation \"{}\" is violated by some row", def.name))
        .on_table(def)
        .on_constraint(constraint)
}

fn not_unique(def: &TableDef, constraint: &str, detail: String) -> SqlError {
    SqlError::new("23505", format!("could not create unique index \"{constraint}\""))
        .with_detail(detail)
        .on_table(def)
        .on_constraint(constraint)
}

/// Columns of a table that a query calls so.
fn columns_of(def: &TableDef, columns: &[ColumnId], alias: &Ident) -> Vec<Expr> {
    columns.iter().filter_map(|id| def.column(*id)).map(|column| column_of(alias, &column.name)).collect()
}

/// The table in FROM, with all of its rows.
pub(crate) fn rows_of(transaction: &Transaction, def: &TableDef, alias: Option<Ident>) -> TableWithJoins {
    let schema = transaction.catalog().schemas.get(&def.schema).map(|s| s.name.clone()).unwrap_or_default();
    queries::table(PlannerSchema::AllRows { schema }.relation(&def.name), alias)
}
