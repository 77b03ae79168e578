//! Scans of stored relations, with system columns, row handles, policies and samples.
//!
//! A table with partitions or children is a union of scans, so conditions, statistics and cached plans apply to each of them.

use std::sync::Arc;

use arrow::datatypes::DataType;
use datafusion::catalog::TableProvider;
use datafusion::common::{Column, TableReference};
use datafusion::logical_expr::{self as df, Case, LogicalPlan, ScalarUDF, cast, lit};
use quire_binder::Type;
use quire_binder::tree::{Expr, HiddenColumn, Id, Relation, Sample, Source, Table};
use quire_error::sqlstate;
use quire_functions::functions::IN_SAMPLE;
use quire_optimizer::guarded;
use quire_scan::OWN_SEGMENT_ROWS;
use quire_table::provider::QuireTable;
use quire_table::row_places;
use quire_types::TableDef;

use super::lock_rows::LockTarget;
use super::nodes::{self, List};
use super::{OpenRelation, Rows};
use crate::SqlError;
use crate::lower::{Lowering, Result, Value};
use crate::transaction::locks::row_handles::{HANDLE_COLUMN, MakeHandles, RowLocker, locking_key};

/// When a relation consists of several tables, such as partitions, the bits of a row id from this position up hold the table's index in
/// `Catalog::with_rows`.
pub(crate) const PLACE_BITS: u32 = 44;

/// The range of the number that TABLESAMPLE gives each row. The rows with the lowest numbers are in the sample.
const SAMPLE_NUMBERS: i64 = 1 << 32;

/// The columns, hidden columns and row locks that a query needs from each table of a relation.
struct NeededColumns<'t> {
    relation: &'t Relation,
    def: &'t TableDef,
    /// The indexes of the needed columns in the table definition `def`.
    columns: Vec<usize>,
    hidden: Vec<HiddenColumn>,
    locker: Option<RowLocker>,
}

/// Whether a column name could clash with a name that lowering, an optimizer pass or DataFusion generates.
fn may_be_invented(name: &str) -> bool {
    name.contains('#') || name.starts_with("quire:") || name.starts_with("__")
}

impl Lowering<'_> {
    fn opened(&self, relation: &Relation) -> Result<OpenRelation> {
        let open = self.context.relations.get(&relation.id).cloned();
        open.ok_or_else(|| SqlError::internal(format!("relation \"{}\" is not open", relation.name)))
    }

    fn places_read(&self, relation: &Relation) -> Vec<usize> {
        (0..relation.columns.len()).filter(|at| self.context.read.contains(&relation.columns[*at].id)).collect()
    }

    /// Scans the columns at these indexes, which may repeat, and returns their values in the same order.
    pub(super) fn scanned(&mut self, name: TableReference, provider: Arc<dyn TableProvider>, columns: &[(usize, Type)]) -> Result<Rows> {
        let (schema, mut places) = (provider.schema(), columns.iter().map(|(at, _)| *at).collect::<Vec<_>>());
        places.sort_unstable();
        places.dedup();
        let mut values = vec![];
        for (at, ty) in columns {
            let field = schema.fields().get(*at).ok_or_else(|| SqlError::internal(format!("{name} has no column {at}")))?;
            values
                .push(self.reference(Column::new(Some(name.clone()), field.name()), &Value::new(df::Expr::default(), *ty, field.clone())));
        }
        let plan = nodes::scan(name, provider, Some(places))?;
        if !plan.schema().fields().iter().any(|field| may_be_invented(field.name())) {
            return Ok(Rows { plan, values });
        }
        let mut list = List::new(plan);
        let values = values.into_iter().map(|value| self.append_renamed(&mut list, value, "column")).collect();
        Ok(Rows { plan: LogicalPlan::Projection(list.build()?), values })
    }

    /// Lowers the scan of a system catalog, a sequence, files or ephemeral rows. Only a catalog's qualifier has a schema.
    pub(super) fn provided_rows(&mut self, relation: &Relation) -> Result<LogicalPlan> {
        let name = match &relation.source {
            Source::System(schema, _) => TableReference::partial(*schema, self.unique_name(&relation.name)),
            _ => TableReference::bare(self.unique_name(&relation.name)),
        };
        let columns: Vec<(usize, Type)> = self.places_read(relation).into_iter().map(|at| (at, relation.columns[at].ty)).collect();
        let provider = self.opened(relation)?.providers.remove(0);
        let rows = self.scanned(name, provider, &columns)?;
        columns.into_iter().zip(rows.values).for_each(|((at, _), value)| self.define(relation.columns[at].id, value));
        self.define_whole_row(relation)?;
        Ok(rows.plan)
    }

    pub(super) fn table(&mut self, relation: &Relation, table: &Table) -> Result<LogicalPlan> {
        let OpenRelation { providers, locker } = self.opened(relation)?;
        let hidden = HiddenColumn::ALL[1..].iter().copied().filter(|column| self.context.read.contains(&column.id(relation.id))).collect();
        let wanted = NeededColumns { relation, def: &table.def, columns: self.places_read(relation), hidden, locker };
        let mut columns: Vec<(Id, Type, &str)> = vec![];
        columns.extend(wanted.columns.iter().map(|at| &relation.columns[*at]).map(|column| (column.id, column.ty, column.name.as_str())));
        columns.extend(wanted.hidden.iter().map(|own| (own.id(relation.id), own.ty(relation.row_type), own.name().unwrap_or("row"))));
        let parts = providers.into_iter().map(|provider| self.rows_of_one(provider, &wanted));
        let mut parts = parts.collect::<Result<Vec<Rows>>>()?;
        if parts.is_empty() {
            let values = columns.iter().map(|(_, ty, _)| Value::null(*ty, self.field_of(*ty)?)).collect::<Result<_>>()?;
            parts.push(Rows { plan: nodes::filter(nodes::one_row(), lit(false)), values });
        }
        let labels: Vec<&str> = columns.iter().map(|(.., label)| *label).chain(["handle"]).collect();
        let Rows { mut plan, values } = if parts.len() == 1 { parts.remove(0) } else { self.concatenated(parts, &labels)? };
        let mut values = values.into_iter();
        columns.iter().zip(&mut values).for_each(|((id, ..), value)| self.define(*id, value));
        if let Some((locker, handles)) = wanted.locker.zip(values.next()) {
            let (mut list, column) = (List::keeping(plan), self.unique_name(HANDLE_COLUMN));
            list.push(handles, &column);
            plan = self.project(list)?;
            self.context.handles.push(LockTarget { column, locker });
        }
        self.define_whole_row(relation)?;
        if table.policy.is_some() {
            plan = guarded(self.filtered(plan, table.policy.as_ref())?);
        }
        let sample = table.sample.as_ref().map(|sample| self.sample_condition(sample, relation)).transpose()?;
        self.filtered(plan, sample.as_ref())
    }

    /// Scans one table of a relation. The values are the needed columns, then the hidden columns, then the column that identifies each row
    /// for locking.
    fn rows_of_one(&mut self, provider: Arc<dyn TableProvider>, wanted: &NeededColumns<'_>) -> Result<Rows> {
        let table = provider.downcast_ref::<QuireTable>().ok_or_else(|| SqlError::internal("a table has another provider"))?;
        let (def, mut columns) = (table.def.clone(), vec![]);
        let place = table.place;
        for at in &wanted.columns {
            let name = &wanted.def.columns[*at].name;
            let own = def.columns.get(*at).filter(|own| own.name == *name).map(|_| *at).or_else(|| def.column_index(name));
            let own = own.ok_or_else(|| SqlError::internal(format!("table \"{}\" has no column \"{name}\"", def.name)))?;
            columns.push((own, wanted.relation.columns[*at].ty));
        }
        columns.extend((!table.has_columns_only()).then_some((def.columns.len(), Type::INT8)));
        if wanted.locker.is_some() {
            let key = locking_key(&def)?.map(|key| key.positions).unwrap_or_default();
            columns.extend(key.into_iter().map(|at| (at, Type::of_column(&def.columns[at], &self.catalog))));
        }
        let name = TableReference::bare(self.unique_name(&wanted.relation.name));
        let Rows { plan, mut values } = self.scanned(name, provider, &columns)?;
        let id_and_key: Vec<df::Expr> = values.drain(wanted.columns.len()..).map(|value| value.expr).collect();
        for column in &wanted.hidden {
            let value = match column {
                HiddenColumn::Xmin => {
                    let arguments = [lit(i64::from(def.id.0)), id_and_key[0].clone()];
                    self.kernel("quire_row_xmin", arguments.map(|id| Value::plain(id, Type::INT8, DataType::Int64)).into(), Type::INT8)?
                        .expr
                }
                _ => hidden_value(*column, &def, place, || id_and_key[0].clone()),
            };
            values.push(self.value(value, column.ty(wanted.relation.row_type))?);
        }
        if wanted.locker.is_some() {
            values.push(Value::plain(ScalarUDF::from(MakeHandles::new(def.id)).call(id_and_key), Type::BYTEA, DataType::BinaryView));
        }
        Ok(Rows { plan, values })
    }

    /// Builds the condition of TABLESAMPLE. Rows are chosen at random, or with REPEATABLE by a hash of their values.
    fn sample_condition(&mut self, sample: &Sample, relation: &Relation) -> Result<Expr> {
        let number = match &sample.seed {
            Some(seed) => {
                if self.evaluate(seed)?.is_some_and(|seed| seed.is_null()) {
                    return Err(SqlError::new(sqlstate::INVALID_TABLESAMPLE_REPEAT, "TABLESAMPLE REPEATABLE parameter cannot be null"));
                }
                let mut hash = Value::scalar(0i64.into(), Type::INT8);
                for part in [seed, &relation.hidden(HiddenColumn::WholeRow)] {
                    let text = self.converted(part, Type::TEXT)?;
                    hash = self.kernel("hashtextextended", vec![text, hash], Type::INT8)?;
                }
                hash.expr & lit(SAMPLE_NUMBERS - 1)
            }
            None => cast(self.kernel("random", vec![], Type::FLOAT8)?.expr * lit(SAMPLE_NUMBERS as f64), DataType::Int64),
        };
        let arguments = vec![self.converted(&sample.percent, Type::FLOAT8)?, Value::plain(number, Type::INT8, DataType::Int64)];
        let is_in_sample = self.kernel(IN_SAMPLE, arguments, Type::BOOL)?;
        Ok(self.temporary(is_in_sample))
    }

    fn converted(&mut self, expr: &Expr, ty: Type) -> Result<Value> {
        let value = self.expr(expr)?;
        self.convert(value, ty)
    }
}

/// Builds the expression for a system column from the row id.
fn hidden_value(column: HiddenColumn, table: &TableDef, place: usize, id: impl Fn() -> df::Expr) -> df::Expr {
    match column {
        HiddenColumn::RowId if place == 0 => id(),
        // The transaction's own rows keep their ids.
        HiddenColumn::RowId => {
            let committed = (Box::new(id().lt(lit(OWN_SEGMENT_ROWS as i64))), Box::new(id() + lit((place as i64) << PLACE_BITS)));
            df::Expr::Case(Case::new(None, vec![committed], Some(Box::new(id()))))
        }
        HiddenColumn::TableOid => lit(i64::from(table.id.0)),
        HiddenColumn::Ctid => row_places::udf().call(vec![id()]),
        HiddenColumn::Xmax | HiddenColumn::Cmin | HiddenColumn::Cmax => lit(0i64),
        HiddenColumn::WholeRow | HiddenColumn::Xmin => unreachable!("the caller builds a whole row and xmin"),
    }
}
