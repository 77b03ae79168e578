//! EXCLUDE: no two rows have keys for which all of the constraint's operators are true.
//!
//! A query looks for rows beside which a statement's new ones may not be. What others write meanwhile, the log finds: a new row claims the keys that
//! are compared by `=`, as UNIQUE has it, or the whole constraint where there are none. So of two transactions that may exclude each other the
//! second gets 40001, on whatever nodes they were planned.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, Int64Array, make_comparator};
use arrow::compute::{SortOptions, concat_batches, filter_record_batch, is_not_null};
use arrow::datatypes::{DataType, Field, Int64Type, Schema};
use arrow::record_batch::RecordBatch;
use datafusion::catalog::MemTable;
use datafusion::common::DFSchema;
use datafusion::sql::sqlparser::ast::{BinaryOperator, Expr, Ident, ObjectName, SelectItem, Statement, TableWithJoins};
use futures::StreamExt;
use quire_client::WantedLock;
use quire_types::{ConstraintDef, IndexForm, IndexKey, KeyAssert, KeyPart, LockMode, LockName, SqlType, TableDef};
use roaring::RoaringTreemap;

use crate::SqlError;
use crate::base::builtin::TEMP_SCHEMA;
use crate::base::errors::datafusion_error;
use crate::dml::index_keys::key_expression;
use crate::dml::key_effects::{Excluding, distinct};
use crate::names::planner_schema::PlannerSchema;
use crate::pg_catalog::indexes::shown_keys;
use crate::planner::query;
use crate::planner::statement_context::StatementContext;
use crate::syntax::ast::call;
use crate::syntax::casts::cast_to;
use crate::syntax::expressions::{all, binary, both, column, column_of, nested, operator, parse_sql_expression, quoted};
use crate::syntax::queries;
use crate::table::key_form::KeyForm;
use crate::table::unique_key::{UniqueKey, arrow_error};
use crate::transaction::deferred_checks::Waiting;
use crate::transaction::key_locks::KEY_LOCKS_MAX;
use crate::transaction::state::Transaction;

/// What new rows are told apart by.
const ROW: &str = "quire:row";
/// The relations of the queries here: new rows, and those that they may not be beside; what was written, and what is there.
const NEW: &str = "new";
const OLD: &str = "old";
const WRITTEN: &str = "written";
const STORED: &str = "stored";

/// The rows of which none may have another beside it.
#[derive(Clone, Copy)]
enum Looked<'a> {
    /// All of the table.
    All,
    /// Just written: what they have in the columns that the constraint reads.
    New(&'a RecordBatch),
    /// Written some time ago, likewise: what is in the table now counts.
    Written(&'a RecordBatch),
}

impl StatementContext {
    /// Of a statement's new rows, which the transaction has already; 23P01.
    pub(crate) async fn exclude(
        &mut self,
        table: &Arc<TableDef>,
        excluding: Excluding,
        what: &str,
        transaction: &mut Transaction,
    ) -> Result<(), SqlError> {
        let constraint = &table.constraints[excluding.constraint];
        let (Some(form), Some(first)) = (constraint.kind.exclusion(), excluding.added.first()) else { return Ok(()) };
        let rows = concat_batches(&first.schema(), &excluding.added).map_err(arrow_error)?;
        let keys = self.lock_excluded(table, excluding.constraint, &rows).await?;
        let scope = transaction.scope().at_newest([table.id])?;
        if table.schema != TEMP_SCHEMA {
            transaction.write(what, table.id, table.version)?.claim_hashes(keys, scope.view.lsn)?;
        }
        transaction.note_checked(table.id, &constraint.name, Waiting { added: vec![rows.clone()], ..Waiting::default() });
        if transaction.deferred.is_deferred(table.id, constraint) {
            transaction.deferred.added(table.id, &constraint.name, vec![rows]);
            return Ok(());
        }
        if excluding.may_be_outdated {
            return self.exclude_waiting(table, constraint, &[rows], transaction).await;
        }
        self.cell.set(scope);
        self.check_excluded(table, &constraint.name, form, Looked::New(&rows), transaction).await
    }

    /// Of rows that a constraint has waited for until now.
    pub(crate) async fn exclude_waiting(
        &mut self,
        table: &Arc<TableDef>,
        constraint: &ConstraintDef,
        added: &[RecordBatch],
        transaction: &Transaction,
    ) -> Result<(), SqlError> {
        let (Some(form), Some(first)) = (constraint.kind.exclusion(), added.first()) else { return Ok(()) };
        let rows = distinct(&concat_batches(&first.schema(), added).map_err(arrow_error)?)?;
        self.cell.set(transaction.scope().at_newest([table.id])?);
        self.check_excluded(table, &constraint.name, form, Looked::Written(&rows), transaction).await
    }

    /// Of all rows, for a new constraint.
    pub(crate) async fn exclude_stored(
        &mut self,
        table: &TableDef,
        constraint: &ConstraintDef,
        transaction: &Transaction,
    ) -> Result<(), SqlError> {
        let Some(form) = constraint.kind.exclusion() else { return Ok(()) };
        self.check_excluded(table, &constraint.name, form, Looked::All, transaction).await
    }

    /// Locks what others could exclude new rows by, and gives it as the keys that the commit has to claim.
    pub(super) async fn lock_excluded(
        &self,
        table: &Arc<TableDef>,
        constraint: usize,
        rows: &RecordBatch,
    ) -> Result<Vec<KeyAssert>, SqlError> {
        let keys = self.excluding_keys(table, (constraint as u32, &table.constraints[constraint]), rows)?;
        let wanted: Vec<_> = keys.iter().map(|key| WantedLock::new(LockName::of_key(table.id, *key), LockMode::Insert)).collect();
        self.cell.get().lock_keys(table.id, &wanted, KEY_LOCKS_MAX).await?;
        Ok(keys)
    }

    /// The values that the constraint compares for equality. Without such a part any row may exclude any other, so all have the same key.
    fn excluding_keys(
        &self,
        table: &Arc<TableDef>,
        (ordinal, constraint): (u32, &ConstraintDef),
        rows: &RecordBatch,
    ) -> Result<Vec<KeyAssert>, SqlError> {
        let Some(form) = constraint.kind.exclusion().filter(|_| table.schema != TEMP_SCHEMA) else { return Ok(vec![]) };
        let equal = form.keys.iter().zip(&form.excluded).filter(|(_, operator)| *operator == "=");
        let keys: Vec<_> = equal.map(|(key, _)| key.clone()).collect();
        if keys.is_empty() {
            return Ok(vec![KeyAssert { constraint: ordinal, hash: 0 }]);
        }
        let form = self.key_form(table, &IndexForm { keys, predicate: form.predicate.clone(), ..IndexForm::over(&[]) })?;
        let column = |id| table.column(id).and_then(|column| rows.column_by_name(&column.name)).cloned();
        let read: Vec<ArrayRef> = form.reads.iter().filter_map(|id| column(*id)).collect();
        let keys = form.of_rows(read, rows.num_rows())?;
        let complete = is_not_null(&keys).map_err(arrow_error)?;
        let keys = RecordBatch::try_new(Arc::new(Schema::new(vec![KeyForm::field()])), vec![keys]).map_err(arrow_error)?;
        let keys = filter_record_batch(&keys, &complete).map_err(arrow_error)?;
        let key = UniqueKey::computed(table, (ordinal, &constraint.name), form)?;
        key.asserts(&keys)
    }

    /// What new rows of a table meet by a constraint: each with the number of an earlier one, or `None` for a row that is there already.
    pub(crate) async fn excluded_rows(
        &mut self,
        table: &TableDef,
        constraint: usize,
        rows: &RecordBatch,
        transaction: &Transaction,
    ) -> Result<Vec<(u64, Option<u64>)>, SqlError> {
        let Some(form) = table.constraints[constraint].kind.exclusion() else { return Ok(vec![]) };
        let comparison = Comparison::new(table, form)?;
        let added = self.cell.ephemeral.add(Arc::new(with_numbers(rows)?));
        let added = |name: &str| comparison.keys_of(added.named(quoted("added")), Some(column(ROW)), name);
        let stored = comparison.keys_of(queries::table(stored_rows(table, transaction), None), None, OLD);
        let number = |of: &str| column_of(&quoted(of), ROW);
        let meets = comparison.excludes(NEW, OLD);
        let mut met = vec![];
        let there = queries::joined(added(NEW), stored, meets.clone());
        for batch in self.all_rows(queries::distinct(vec![SelectItem::UnnamedExpr(number(NEW))], vec![there])).await? {
            met.extend(batch.column(0).as_primitive::<Int64Type>().values().iter().map(|new| (*new as u64, None)));
        }
        let earlier = binary(number(OLD), BinaryOperator::Lt, number(NEW));
        let pairs = queries::joined(added(NEW), added(OLD), both(earlier, meets));
        let items = [NEW, OLD].map(|of| queries::item(number(of), of)).to_vec();
        for batch in self.all_rows(queries::select(items, vec![pairs], None)).await? {
            let [new, old] = [0, 1].map(|at| batch.column(at).as_primitive::<Int64Type>().values());
            met.extend(new.iter().zip(old).map(|(new, old)| (*new as u64, Some(*old as u64))));
        }
        Ok(met)
    }

    /// 23P01 where a row is beside one of those that are looked at.
    async fn check_excluded(
        &mut self,
        table: &TableDef,
        name: &str,
        form: &IndexForm,
        looked: Looked<'_>,
        transaction: &Transaction,
    ) -> Result<(), SqlError> {
        let comparison = Comparison::new(table, form)?;
        let stored = queries::table(stored_rows(table, transaction), None);
        let written = match looked {
            Looked::All => None,
            Looked::New(rows) | Looked::Written(rows) => Some(self.cell.ephemeral.add(Arc::new(with_numbers(rows)?))),
        };
        let written = written.as_ref().map(|rows| rows.named(quoted(WRITTEN)));
        let new = match (looked, written) {
            (Looked::New(_), Some(written)) => comparison.keys_of(written, Some(column(ROW)), NEW),
            (Looked::Written(rows), Some(written)) => {
                let there = queries::table(stored_rows(table, transaction), Some(quoted(STORED)));
                let schema = rows.schema();
                let same = schema.fields().iter().map(|field| {
                    let [written, stored] = [WRITTEN, STORED].map(|of| Box::new(column_of(&quoted(of), field.name())));
                    Expr::IsNotDistinctFrom(written, stored)
                });
                let found = Expr::Exists { subquery: queries::any(written, all(same)), negated: false };
                let there = queries::select(vec![queries::all_columns()], vec![there], Some(found));
                comparison.keys_of(queries::derived(there, quoted(STORED), vec![]), Some(queries::row_number()), NEW)
            }
            _ => comparison.keys_of(stored.clone(), Some(queries::row_number()), NEW),
        };
        let pairs = queries::joined(new, comparison.keys_of(stored, None, OLD), comparison.excludes(NEW, OLD));
        let items = [column_of(&quoted(NEW), ROW), comparison.excludes(NEW, NEW)];
        let keys = [NEW, OLD].into_iter().flat_map(|of| (0..form.keys.len()).map(move |i| column_of(&quoted(of), key_name(i))));
        let items = items.into_iter().chain(keys).enumerate().map(|(i, item)| queries::item(item, format!("quire:item:{i}")));
        let planned = query::plan(&self.context, Statement::Query(queries::select(items.collect(), vec![pairs], None))).await?;
        let (_, mut pairs) = query::start(&self.context, &planned).await?;
        let mut seen = RoaringTreemap::new();
        while let Some(pairs) = pairs.next().await {
            let pairs = pairs.map_err(datafusion_error)?;
            let Some(pair) = excluding_pair(&pairs, &mut seen)? else { continue };
            let names = shown_keys(table, form, true).join(", ");
            let texts = self.texts(&pairs.slice(pair, 1))?;
            let (new, old) = texts[2..].split_at(form.keys.len());
            let (new, old) = (new.join(", "), old.join(", "));
            let (message, detail) = match looked {
                Looked::All => (
                    format!("could not create exclusion constraint \"{name}\""),
                    format!("Key ({names})=({new}) conflicts with key ({names})=({old})."),
                ),
                _ => (
                    format!("conflicting key value violates exclusion constraint \"{name}\""),
                    format!("Key ({names})=({new}) conflicts with existing key ({names})=({old})."),
                ),
            };
            return Err(SqlError::new("23P01", message).with_detail(detail).on_table(table).on_constraint(name));
        }
        Ok(())
    }

    /// A row's values as text.
    fn texts(&self, row: &RecordBatch) -> Result<Vec<String>, SqlError> {
        let schema = DFSchema::try_from(row.schema().as_ref().clone()).map_err(datafusion_error)?;
        let text = |field: &Arc<Field>| {
            let text = self.physical(cast_to(column(field.name()), SqlType::Text), &schema)?;
            let text = text.evaluate(row).and_then(|text| text.into_array(1)).map_err(datafusion_error)?;
            let text = arrow::compute::cast(&text, &DataType::Utf8).map_err(arrow_error)?;
            let text = text.as_string::<i32>();
            Ok(if text.is_null(0) { "null".to_string() } else { text.value(0).to_string() })
        };
        row.schema().fields().iter().map(text).collect()
    }
}

/// The first pair of rows that may not be beside each other. A pair is a new row's number, whether the row would exclude itself, and both rows'
/// keys. Most new rows do, and are among the old ones: `seen` are those that have met one with their own keys, which was they themselves.
fn excluding_pair(pairs: &RecordBatch, seen: &mut RoaringTreemap) -> Result<Option<usize>, SqlError> {
    let (numbers, excludes_itself) = (pairs.column(0).as_primitive::<Int64Type>(), pairs.column(1).as_boolean());
    let (new, old) = pairs.columns()[2..].split_at((pairs.num_columns() - 2) / 2);
    let compared = new.iter().zip(old).map(|(new, old)| make_comparator(new, old, SortOptions::default()));
    let compared = compared.collect::<Result<Vec<_>, _>>().map_err(arrow_error)?;
    let may_be_itself = |pair: usize| {
        excludes_itself.is_valid(pair) && excludes_itself.value(pair) && compared.iter().all(|compare| compare(pair, pair).is_eq())
    };
    Ok((0..pairs.num_rows()).find(|pair| !may_be_itself(*pair) || !seen.insert(numbers.value(*pair) as u64)))
}

/// The relation that has all rows of a table, whatever policies say.
fn stored_rows(table: &TableDef, transaction: &Transaction) -> ObjectName {
    let schema = transaction.catalog().schemas.get(&table.schema).map(|s| s.name.clone()).unwrap_or_default();
    PlannerSchema::AllRows { schema }.relation(&table.name)
}

/// How a constraint compares rows.
struct Comparison<'a> {
    table: &'a TableDef,
    form: &'a IndexForm,
    keys: Vec<Expr>,
    operators: Vec<BinaryOperator>,
    /// Which rows it is about.
    predicate: Option<Expr>,
}

impl Comparison<'_> {
    fn new<'a>(table: &'a TableDef, form: &'a IndexForm) -> Result<Comparison<'a>, SqlError> {
        let keys = form.keys.iter().map(|key| key_expression(table, key)).collect::<Result<_, _>>()?;
        let unknown = |symbol: &String| SqlError::internal(format!("an exclusion constraint is by {symbol}, which is no operator"));
        let operators = form.excluded.iter().map(|symbol| operator(symbol).ok_or_else(|| unknown(symbol))).collect::<Result<_, _>>()?;
        let predicate = form.predicate.as_deref().map(parse_sql_expression).transpose()?;
        Ok(Comparison { table, form, keys, operators, predicate })
    }

    /// That the bounds of ranges allow them to meet is found out much sooner than that they do.
    fn has_bounds(&self, key: usize) -> bool {
        self.form.excluded[key] == "&&" && matches!(type_of(self.table, &self.form.keys[key]), Some(SqlType::Range(_)))
    }

    /// What is compared of the rows of a relation, with a number for each if one is given, as a relation of this name.
    fn keys_of(&self, rows: TableWithJoins, number: Option<Expr>, name: &str) -> TableWithJoins {
        let mut items: Vec<SelectItem> = number.into_iter().map(|number| queries::item(number, ROW)).collect();
        for (i, key) in self.keys.iter().enumerate() {
            items.push(queries::item(key.clone(), key_name(i)));
            if self.has_bounds(i) {
                items.push(queries::item(call("lower", vec![key.clone()]), low_name(i)));
                items.push(queries::item(call("upper", vec![key.clone()]), high_name(i)));
            }
        }
        queries::derived(queries::select(items, vec![rows], self.predicate.clone()), quoted(name), vec![])
    }

    /// Whether two rows with such keys cannot be beside each other.
    fn excludes(&self, one: &str, other: &str) -> Expr {
        let (one, other) = (quoted(one), quoted(other));
        let meets = |one: &Ident, other: &Ident, i: usize| {
            let meets = binary(column_of(one, low_name(i)), BinaryOperator::LtEq, column_of(other, high_name(i)));
            Expr::IsNotFalse(Box::new(nested(meets)))
        };
        let with_bounds = (0..self.keys.len()).filter(|i| self.has_bounds(*i));
        let bounds = with_bounds.flat_map(|i| [meets(&one, &other, i), meets(&other, &one, i)]);
        let operators = self.operators.iter().enumerate();
        let operators = operators.map(|(i, op)| binary(column_of(&one, key_name(i)), op.clone(), column_of(&other, key_name(i))));
        all(bounds.chain(operators))
    }
}

fn key_name(i: usize) -> String {
    format!("quire:{i}")
}

fn low_name(i: usize) -> String {
    format!("quire:low:{i}")
}

fn high_name(i: usize) -> String {
    format!("quire:high:{i}")
}

/// Rows as a relation, with a number for each.
fn with_numbers(rows: &RecordBatch) -> Result<MemTable, SqlError> {
    let numbers: ArrayRef = Arc::new(Int64Array::from_iter_values(0..rows.num_rows() as i64));
    let mut fields: Vec<_> = rows.schema().fields().iter().cloned().collect();
    fields.push(Arc::new(Field::new(ROW, DataType::Int64, false)));
    let schema = Arc::new(Schema::new(fields));
    let columns = rows.columns().iter().cloned().chain([numbers]).collect();
    let rows = RecordBatch::try_new(schema.clone(), columns).map_err(arrow_error)?;
    MemTable::try_new(schema, vec![vec![rows]]).map_err(datafusion_error)
}

/// Operators by which it makes no difference which row is the first.
const COMMUTATIVE: [&str; 6] = ["=", "<>", "!=", "&&", "-|-", "~="];

fn type_of(table: &TableDef, key: &IndexKey) -> Option<SqlType> {
    match &key.part {
        KeyPart::Column(id) => table.column(*id).map(|column| column.ty),
        KeyPart::Expression { ty, .. } => Some(*ty),
    }
}

/// Refuses operators that an exclusion constraint cannot be by.
pub(crate) fn check_operators(table: &TableDef, form: &IndexForm) -> Result<(), SqlError> {
    for (key, operator) in form.keys.iter().zip(&form.excluded) {
        let name = type_of(table, key).map(|ty| ty.name()).unwrap_or_default();
        if !COMMUTATIVE.contains(&operator.as_str()) {
            return Err(SqlError::new("42809", format!("operator {operator}({name},{name}) is not commutative"))
                .with_detail("Only commutative operators can be used in exclusion constraints."));
        }
        if operator != "=" && form.method.is_ordered() {
            return Err(SqlError::new(
                "42809",
                format!("operator {operator}({name},{name}) is not a member of operator family \"{name}_ops\""),
            )
            .with_detail("The exclusion operator must be related to the index operator class for the constraint."));
        }
    }
    Ok(())
}
