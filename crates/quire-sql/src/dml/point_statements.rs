//! Statements that name rows by a key of an index run without a plan: `SELECT columns FROM t WHERE key = 1`, and UPDATE and DELETE with
//! such a WHERE. Applications send little else, and planning one costs many times what running it does.
//!
//! Any other shape is planned, and so is a value that the column's type cannot hold.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, Int64Array, StringViewArray, UInt32Array};
use arrow::compute::{filter_record_batch, take_record_batch};
use arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use arrow::record_batch::RecordBatch;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::sql::sqlparser::ast;
use futures::stream;
use quire_binder::tree::{
    Body, CastContext, Constant, Expr, ExprKind, FromItem, Query, Relation, RowLock, Select, Source, Statement, Table,
};
use quire_binder::{Options, Type};
use quire_scan::{OwnRows, row_id_field};
use quire_types::{Catalog, ColumnId, SqlType, TableDef};

use crate::SqlError;
use crate::base::constants;
use crate::base::errors::{datafusion_error, scan_error};
use crate::base::result::{OutputColumn, ParamValue, output_columns};
use crate::dml::response::Response;
use crate::execution::guarded_operators::are_small;
use crate::planner::parameters::Parameters;
use crate::planner::statement_context::StatementContext;
use crate::table::lookup::{Found, Lookup, equal_rows};
use crate::table::permits::Purpose;
use crate::table::unique_key::{UniqueKey, arrow_error};
use crate::transaction::row_handles::locking_key;
use crate::transaction::row_locks::FoundRows;
use crate::values::{TimeContext, write_text};

/// `INSERT … VALUES` of more rows is looked at only to insert them.
const ROWS_MAX: usize = 64;

/// Rows of a table, by a key of one of its indexes.
pub(crate) struct RowsByKey {
    pub(crate) key: Arc<UniqueKey>,
    pub(crate) unique: bool,
    /// One row: the key's columns.
    pub(crate) wanted: RecordBatch,
    /// What else the rows' columns equal: positions, and one row of them.
    pub(crate) rest: Option<(Vec<usize>, RecordBatch)>,
}

impl RowsByKey {
    /// The rows that a WHERE names by constants.
    pub(crate) fn named_by(filter: &Expr, relation: &Relation, table: &TableDef) -> Option<RowsByKey> {
        KeyCondition::of(filter, relation, table)?.rows(&[])
    }
}

/// A WHERE that says what each column of a key equals, and at most what other columns equal.
pub(crate) struct KeyCondition {
    pub(crate) key: Arc<UniqueKey>,
    pub(crate) unique: bool,
    of_key: Comparands,
    rest: Option<(Vec<usize>, Comparands)>,
}

/// What some columns are compared with.
struct Comparands(SchemaRef, Vec<Comparand>);

enum Comparand {
    Constant(ArrayRef),
    /// The parameter's place, and the column's type.
    Parameter(usize, SqlType),
}

impl KeyCondition {
    pub(crate) fn of(filter: &Expr, relation: &Relation, table: &TableDef) -> Option<KeyCondition> {
        let equals = equalities(filter, relation, table)?;
        let given = |columns: &[ColumnId]| columns.iter().all(|id| equals.iter().any(|(position, _)| table.columns[*position].id == *id));
        let unique = table.certain_keys().find(|(_, _, columns)| given(columns)).map(|key| (key, true));
        // An index that begins with an expression has no columns to look by.
        let other =
            || table.indexes().filter(|(_, _, columns)| !columns.is_empty() && given(columns)).max_by_key(|(_, _, columns)| columns.len());
        let ((ordinal, name, columns), unique) = unique.or_else(|| other().map(|key| (key, false)))?;
        let (key, schema) = (UniqueKey::over(table, ordinal, name, columns).ok()?, table.arrow_schema());
        let comparand = |position: &usize| {
            let ((_, value), ty) = (equals.iter().find(|(known, _)| known == position)?, table.columns[*position].ty);
            // An index has keys of its own for some other types.
            let is_searchable = can_be_looked_up(ty) || ty.has_keys() && key.positions.contains(position);
            match comparand(value, ty).filter(|_| is_searchable)?.kind {
                ExprKind::Parameter(place) => Some(Comparand::Parameter(place, ty)),
                _ => compared(value, ty).map(Comparand::Constant),
            }
        };
        let comparands = |positions: &[usize]| {
            Some(Comparands(Arc::new(schema.project(positions).ok()?), positions.iter().map(comparand).collect::<Option<_>>()?))
        };
        let others: Vec<usize> =
            equals.iter().map(|(position, _)| *position).filter(|position| !key.positions.contains(position)).collect();
        let (of_key, rest) = (comparands(&key.positions)?, if others.is_empty() { None } else { Some(comparands(&others)?) });
        Some(KeyCondition { key: Arc::new(key), unique, of_key, rest: rest.map(|rest| (others, rest)) })
    }

    /// The rows for these parameters; `None` if one is NULL or no value of its column's type.
    pub(crate) fn rows(&self, parameters: &[ParamValue]) -> Option<RowsByKey> {
        let batch = |Comparands(schema, comparands): &Comparands| {
            let columns = comparands.iter().map(|comparand| match comparand {
                Comparand::Constant(value) => Some(value.clone()),
                Comparand::Parameter(place, ty) => compared_parameter(parameters.get(*place)?, *ty),
            });
            RecordBatch::try_new(schema.clone(), columns.collect::<Option<_>>()?).ok()
        };
        let rest = match &self.rest {
            Some((positions, comparands)) => Some((positions.clone(), batch(comparands)?)),
            None => None,
        };
        Some(RowsByKey { key: self.key.clone(), unique: self.unique, wanted: batch(&self.of_key)?, rest })
    }
}

/// A SELECT of plain columns of rows by a key: the table, the condition, and the positions of the columns.
pub(crate) fn select_by_key(query: &Query) -> Option<(&Table, KeyCondition, Vec<usize>)> {
    let (select, relation, filter) = filtered_relation(query)?;
    let (Source::Table(table), Select { grouping: None, having: None, distinct: None, .. }) = (&relation.source, select) else {
        return None;
    };
    let has_more = !query.order.is_empty() || query.limit.is_some() || query.offset.is_some() || select.targets.is_empty();
    if has_more || table.policy.is_some() || table.sample.is_some() || !table.def.stands_alone() {
        return None;
    }
    let condition = KeyCondition::of(filter, relation, &table.def)?;
    Some((table, condition, select.targets.iter().map(|target| position_of(target, relation)).collect::<Option<_>>()?))
}

/// The only relation of a SELECT, and its WHERE.
pub(crate) fn filtered_relation(query: &Query) -> Option<(&Select, &Relation, &Expr)> {
    let Body::Select(select) = &query.body else { return None };
    let ([FromItem::Relation(relation)], Some(filter), []) = (&select.from[..], &select.filter, &query.with[..]) else { return None };
    Some((select, relation, filter))
}

/// Whether a statement is worth binding before it runs: it has a few rows of VALUES, or only equalities in its WHERE.
fn may_name_rows(statement: &ast::Statement) -> bool {
    let filter = match statement {
        ast::Statement::Query(query) => query
            .body
            .as_select()
            .filter(|select| select.from.len() == 1 && select.from[0].joins.is_empty())
            .and_then(|select| select.selection.as_ref()),
        ast::Statement::Update(ast::Update { from: None, selection, .. })
        | ast::Statement::Delete(ast::Delete { using: None, selection, .. }) => selection.as_ref(),
        ast::Statement::Insert(ast::Insert { source: Some(source), .. }) => {
            return matches!(&*source.body, ast::SetExpr::Values(values) if values.rows.len() <= ROWS_MAX);
        }
        _ => None,
    };
    filter.is_some_and(has_only_equalities)
}

#[recursive::recursive]
fn has_only_equalities(filter: &ast::Expr) -> bool {
    match filter {
        ast::Expr::Nested(inner) => has_only_equalities(inner),
        ast::Expr::BinaryOp { left, op: ast::BinaryOperator::And, right } => has_only_equalities(right) && has_only_equalities(left),
        _ => matches!(filter, ast::Expr::BinaryOp { op: ast::BinaryOperator::Eq, .. }),
    }
}

impl StatementContext {
    /// Binds a statement that may name its rows before it has a snapshot, to decide where it runs and what it locks first. If the
    /// statement is wrong, it says so when it runs.
    pub(crate) fn preview(&self, statement: &ast::Statement, parameters: &Parameters, catalog: Arc<Catalog>) -> Option<Statement> {
        let env = may_name_rows(statement).then(|| parameters.environment(&self.cell).with_catalog(catalog))?;
        let mut bound = parameters.bind_statement(&mut parameters.binder(&env, Options::default()), statement).ok()?;
        parameters.substitute(&mut bound, &env).ok().map(|()| bound)
    }

    /// Runs a SELECT by a key, which may lock its rows; `None` if the query is anything else.
    pub(crate) async fn select_row(&mut self, query: &Query) -> Result<Option<Response>, SqlError> {
        // Only a plan says what it has read, which SERIALIZABLE has to know.
        let found = select_by_key(query).filter(|_| self.cell.with(|scope| scope.reads.is_none()));
        let Some((table, condition, columns)) = found else { return Ok(None) };
        let Some(wanted) = condition.rows(&[]) else { return Ok(None) };
        let found = match table.lock {
            Some(lock) => Box::pin(self.find_and_lock(&table.def.0, &wanted, &columns, lock)).await?,
            None => self.find_rows(&table.def.0, &wanted, &columns).await?,
        };
        Ok(Some(self.found_response(found, output_columns(&query.columns, &self.cell.catalog()))))
    }

    /// The rows by a key that a locking clause gets.
    async fn find_and_lock(
        &self,
        table: &Arc<TableDef>,
        wanted: &RowsByKey,
        columns: &[usize],
        lock: RowLock,
    ) -> Result<Vec<Found>, SqlError> {
        let (scope, key) = (self.cell.get(), locking_key(table)?);
        let all: Vec<usize> = columns.iter().chain(key.iter().flat_map(|key| &key.positions)).copied().collect();
        let (shown, of_key): (Vec<usize>, Vec<usize>) = (0..all.len()).partition(|at| *at < columns.len());
        let mut locked = vec![];
        for Found { ids, rows } in self.find_rows(table, wanted, &all).await? {
            let keys = match &key {
                Some(key) => Some((key, rows.project(&of_key).map_err(arrow_error)?)),
                None => None,
            };
            let has = scope.lock_as_asked(&FoundRows { table, ids: &ids, keys }, lock, ids.len(), &self.engine.source).await?;
            let ids = ids.iter().zip(&has).filter(|(_, has)| **has).map(|(id, _)| *id).collect();
            let rows = filter_record_batch(&rows.project(&shown).map_err(arrow_error)?, &BooleanArray::from(has)).map_err(arrow_error)?;
            locked.push(Found { ids, rows });
        }
        Ok(locked)
    }

    /// Rows that were found, as the result of a SELECT.
    pub(crate) fn found_response(&self, found: Vec<Found>, output: Arc<Vec<OutputColumn>>) -> Response {
        let is_small = are_small(found.iter().map(|found| &found.rows));
        let schema = found.first().map_or_else(|| Arc::new(Schema::empty()), |found| found.rows.schema());
        let batches: Vec<_> = found.into_iter().map(|found| Ok(found.rows)).collect();
        let stream = Box::pin(RecordBatchStreamAdapter::new(schema, stream::iter(batches)));
        Response::Rows(self.rows(output, stream, "SELECT", true).at_hand(is_small))
    }

    pub(crate) async fn find_rows(&self, table: &Arc<TableDef>, wanted: &RowsByKey, columns: &[usize]) -> Result<Vec<Found>, SqlError> {
        let scope = self.cell.get();
        let permit = self.cell.permits.table(table, Purpose::Find, &scope.catalog)?;
        let view = self.engine.source.rows(&scope.view, permit).await.map_err(scan_error)?;
        let none = OwnRows::default();
        let own = scope.own.get(&table.id).unwrap_or(&none);
        // What else the columns equal is looked at behind those that are asked for.
        let all: Vec<usize> = columns.iter().chain(wanted.rest.iter().flat_map(|(positions, _)| positions)).copied().collect();
        let lookup = Lookup { source: &self.engine.source, table, view: &view, lsn: scope.view.lsn, own, columns: &all };
        let found = lookup.find(&wanted.key, wanted.unique, &wanted.wanted).await?;
        self.engine.source.usage.looked_up(table.id, &wanted.key.name, found.iter().map(|found| found.ids.len()).sum());
        let Some((_, values)) = &wanted.rest else { return Ok(found) };
        let shown: Vec<usize> = (0..columns.len()).collect();
        let others: Vec<usize> = (columns.len()..all.len()).collect();
        let mut kept = vec![];
        for Found { ids, rows } in found {
            let equal = equal_rows(&rows.project(&others).map_err(arrow_error)?, values)?;
            let positions = UInt32Array::from_iter_values(equal.iter().map(|&position| position as u32));
            let rows = take_record_batch(&rows.project(&shown).map_err(arrow_error)?, &positions).map_err(arrow_error)?;
            if !equal.is_empty() {
                kept.push(Found { ids: equal.into_iter().map(|position| ids[position]).collect(), rows });
            }
        }
        Ok(kept)
    }

    /// What the query of an UPDATE or DELETE would find: row ids, the table's columns, then the value of each expression.
    pub(crate) async fn found_rows(
        &self,
        table: &Arc<TableDef>,
        wanted: &RowsByKey,
        values: &[Arc<dyn PhysicalExpr>],
    ) -> Result<Vec<RecordBatch>, SqlError> {
        let all: Vec<usize> = (0..table.columns.len()).collect();
        let schema = table.arrow_schema_nullable();
        let mut batches = vec![];
        for Found { ids, rows } in self.find_rows(table, wanted, &all).await? {
            let rows = RecordBatch::try_new(schema.clone(), rows.columns().to_vec()).map_err(arrow_error)?;
            let mut fields: Vec<Field> = [row_id_field()].into_iter().chain(schema.fields().iter().map(|f| f.as_ref().clone())).collect();
            let mut columns: Vec<ArrayRef> = vec![Arc::new(Int64Array::from_iter_values(ids.into_iter().map(|id| id as i64)))];
            columns.extend(rows.columns().iter().cloned());
            for (i, expr) in values.iter().enumerate() {
                let field = expr.return_field(&schema).map_err(datafusion_error)?;
                fields.push(field.as_ref().clone().with_name(format!("quire:set:{i}")).with_nullable(true));
                columns.push(expr.evaluate(&rows).and_then(|v| v.into_array(rows.num_rows())).map_err(datafusion_error)?);
            }
            batches.push(RecordBatch::try_new(Arc::new(Schema::new(fields)), columns).map_err(arrow_error)?);
        }
        Ok(batches)
    }
}

/// The types of which two values are equal exactly when the same row encoding is: not floats, whose zero has two signs, and not intervals.
pub(crate) fn can_be_looked_up(ty: SqlType) -> bool {
    !matches!(ty, SqlType::Float4 | SqlType::Float8 | SqlType::Interval | SqlType::Array(_) | SqlType::Composite(_)) && !ty.has_own_order()
}

/// The columns that a conjunction sets equal to something, each once; `None` if it says anything else.
pub(crate) fn equalities<'a>(filter: &'a Expr, relation: &Relation, table: &TableDef) -> Option<Vec<(usize, &'a Expr)>> {
    let column = |operand: &Expr| {
        let position = position_of(operand.without_implicit_casts(), relation)?;
        are_alike(operand.ty, Type::of(table.columns[position].ty)).then_some(position)
    };
    let (mut equals, mut conditions): (Vec<(usize, &Expr)>, _) = (vec![], vec![filter]);
    while let Some(condition) = conditions.pop() {
        match &condition.kind {
            ExprKind::And(all) => conditions.extend(all.iter().rev()),
            ExprKind::Operator(operator, operands) if let ("=", [left, right]) = (operator.name, &operands[..]) => {
                let found = column(left).map(|position| (position, right)).xor(column(right).map(|position| (position, left)));
                equals.push(found.filter(|(position, _)| equals.iter().all(|(known, _)| known != position))?);
            }
            _ => return None,
        }
    }
    Some(equals)
}

/// The position of a plain column in its relation.
pub(crate) fn position_of(expr: &Expr, relation: &Relation) -> Option<usize> {
    let id = expr.as_column()?;
    relation.columns.iter().position(|column| column.id == id)
}

/// Whether two types differ at most in the range or the length of their values.
fn are_alike(one: Type, other: Type) -> bool {
    let is_text = |ty: Type| matches!(ty.plain(), Type::TEXT | Type::VARCHAR);
    one.is(other) || one.is_integer() && other.is_integer() || is_text(one) && is_text(other)
}

/// Whether a cast can neither fail nor change a value.
fn is_lossless(from: Type, to: Type) -> bool {
    matches!(
        (from.plain(), to),
        (Type::INT2, Type::INT4)
            | (Type::INT2 | Type::INT4, Type::INT8)
            | (Type::INT2 | Type::INT4 | Type::INT8, Type::NUMERIC)
            | (Type::TEXT | Type::VARCHAR, Type::TEXT | Type::VARCHAR | Type::BPCHAR)
    ) || from.plain() == to
}

/// What a column of this type is compared with, without lossless casts; `None` if the two are compared by another type's rules.
fn comparand(mut value: &Expr, ty: SqlType) -> Option<&Expr> {
    let is_alike = are_alike(value.ty, Type::of(ty));
    while let ExprKind::Cast(inner, _) = &value.kind
        && is_lossless(inner.ty, value.ty)
    {
        value = inner;
    }
    is_alike.then_some(value)
}

/// A value without a cast to its column's range, length or domain. The table's writer applies these anyway.
pub(crate) fn below_assignment(value: &Expr, ty: SqlType) -> &Expr {
    match &value.kind {
        ExprKind::Cast(inner, CastContext::Implicit | CastContext::Assignment) if are_alike(inner.ty, Type::of(ty)) => {
            below_assignment(inner, ty)
        }
        _ => value,
    }
}

/// A constant in the type of the column that it is compared with; `None` if it is NULL, or may be no value of that type.
pub(crate) fn compared(value: &Expr, ty: SqlType) -> Option<ArrayRef> {
    compared_constant(comparand(value, ty)?.as_constant()?, ty)
}

fn compared_constant(constant: &Constant, ty: SqlType) -> Option<ArrayRef> {
    match (constant, ty) {
        // A column does not equal a value that would be rounded for it.
        (Constant::Null, _) | (_, SqlType::Exact(Some(_))) => None,
        (Constant::Text(digits), SqlType::Numeric { scale, .. }) if !has_scale(digits, scale) => None,
        (_, SqlType::Varchar(_)) => compared_constant(constant, SqlType::Text),
        _ => constants::to_value(constant, ty, &TimeContext::unknown()).ok(),
    }
}

/// Like [`compared`], for a parameter's value.
fn compared_parameter(value: &ParamValue, ty: SqlType) -> Option<ArrayRef> {
    match (value.data_type(), ty) {
        _ if value.is_null(0) => None,
        (DataType::Utf8View, SqlType::Char(_)) => {
            Some(Arc::new(StringViewArray::from(vec![value.as_string_view().value(0).trim_end_matches(' ')])))
        }
        (given, _) if *given == ty.arrow() => Some(value.clone()),
        (given, _) => {
            let mut text = vec![];
            write_text(value, 0, SqlType::of_arrow(given)?, &mut text);
            compared_constant(&Constant::Text(String::from_utf8_lossy(&text).into()), ty)
        }
    }
}

/// Whether a number has no more digits after its point than these, trailing zeros aside.
fn has_scale(number: &str, scale: i8) -> bool {
    let fraction = number.split_once('.').map_or("", |(_, fraction)| fraction);
    !number.contains(['e', 'E']) && fraction.trim_end_matches('0').len() <= scale.max(0) as usize
}
