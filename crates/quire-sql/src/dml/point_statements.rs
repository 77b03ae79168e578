//! Statements that name rows by a key of an index, or by their values, run without a plan: `SELECT columns FROM t WHERE key = 1`,
//! UPDATE and DELETE with such a WHERE, `INSERT … VALUES`. Applications send little else, and planning one costs many times what running it does.
//!
//! Whatever is not exactly of these shapes is planned; so is a value that its column's type cannot read, for the planner's word on it.

use std::sync::{Arc, LazyLock};

use arrow::array::{ArrayRef, BooleanArray, Int64Array, UInt32Array};
use arrow::compute::{filter_record_batch, take_record_batch};
use arrow::datatypes::{Field, Schema, SchemaRef};
use arrow::record_batch::RecordBatch;
use datafusion::common::DFSchema;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::sql::sqlparser::ast::{
    BinaryOperator, Expr, Ident, ObjectName, Query, SelectItem, SelectItemQualifiedWildcardKind, SetExpr, Statement, TableFactor,
    UnaryOperator, Value, Values,
};
use futures::stream;
use quire_scan::{OwnRows, row_id_field};
use quire_types::{ColumnId, SqlType, TableDef};

use crate::SqlError;
use crate::base::errors::{datafusion_error, scan_error};
use crate::base::result::OutputColumn;
use crate::dml::response::Response;
use crate::execution::guarded_operators::are_small;
use crate::names::resolver::Resolver;
use crate::planner::statement_context::StatementContext;
use crate::planner::{query, row_expressions};
use crate::syntax::ast::negated;
use crate::syntax::column_names::name_columns;
use crate::syntax::identifiers::fold;
use crate::syntax::queries;
use crate::syntax::tokens_locking::{Clause, RowLock};
use crate::syntax::type_names::sql_type;
use crate::syntax::user_calls::calls_function;
use crate::table::lookup::{Found, Lookup, equal_rows};
use crate::table::permits::Purpose;
use crate::table::unique_key::{UniqueKey, arrow_error};
use crate::transaction::row_handles::locking_key;
use crate::transaction::row_locks::FoundRows;
use crate::values::{ColumnBuilder, Home, is_relative};

/// `INSERT … VALUES` of more rows is looked at only to insert them.
const ROWS_MAX: usize = 64;
/// Rows of VALUES that are written at once.
const BATCH_ROWS: usize = 8192;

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
    pub(crate) fn named_by(selection: &Expr, table: &TableDef, alias: &Ident) -> Option<RowsByKey> {
        let named = NamedKey::of(selection, table, alias)?;
        let values = |positions: &[usize], values: &[&Expr]| -> Option<RecordBatch> {
            let columns = positions.iter().zip(values).map(|(position, value)| compared(value, table.columns[*position].ty));
            let columns: Vec<ArrayRef> = columns.collect::<Option<_>>()?;
            RecordBatch::try_new(Arc::new(table.arrow_schema().project(positions).ok()?), columns).ok()
        };
        let wanted = values(&named.key.positions, &named.values)?;
        let (positions, others): (Vec<usize>, Vec<&Expr>) = named.rest.iter().copied().unzip();
        let rest = match positions.is_empty() {
            true => None,
            false => {
                let others = values(&positions, &others)?;
                Some((positions, others))
            }
        };
        Some(RowsByKey { key: Arc::new(named.key), unique: named.unique, wanted, rest })
    }
}

/// A key of an index, and what a WHERE says that its columns equal.
pub(crate) struct NamedKey<'a> {
    pub(crate) key: UniqueKey,
    pub(crate) unique: bool,
    /// In the order of the key's columns.
    pub(crate) values: Vec<&'a Expr>,
    /// Other columns of which the WHERE says so.
    pub(crate) rest: Vec<(usize, &'a Expr)>,
}

impl<'a> NamedKey<'a> {
    /// `None` when the WHERE does not say of each column of a key what it equals, or says anything but what columns equal.
    pub(crate) fn of(selection: &'a Expr, table: &TableDef, alias: &Ident) -> Option<NamedKey<'a>> {
        let mut equals = vec![];
        conjuncts(selection, table, alias, &mut equals)?;
        // Some are looked for by keys of their own, if they are in an index.
        let is_known = |position: usize, in_key: bool| {
            let ty = table.columns[position].ty;
            can_be_looked_up(ty) || in_key && ty.has_keys()
        };
        if !equals.iter().all(|(position, _)| is_known(*position, true)) {
            return None;
        }
        let position = |id: &ColumnId| table.columns.iter().position(|c| c.id == *id);
        let given = |columns: &[ColumnId]| columns.iter().all(|id| position(id).is_some_and(|p| equals.iter().any(|(e, _)| *e == p)));
        let unique = table.certain_keys().find(|(_, _, columns)| given(columns)).map(|key| (key, true));
        // One that begins with an expression has no columns to look by.
        let other =
            || table.indexes().filter(|(_, _, columns)| !columns.is_empty() && given(columns)).max_by_key(|(_, _, columns)| columns.len());
        let ((ordinal, name, columns), unique) = unique.or_else(|| other().map(|key| (key, false)))?;
        let key = UniqueKey::over(table, ordinal, name, columns).ok()?;
        let value = |position: &usize| equals.iter().find(|(p, _)| p == position).map(|(_, value)| *value);
        let values = key.positions.iter().map(value).collect::<Option<_>>()?;
        let rest: Vec<(usize, &Expr)> = equals.iter().filter(|(p, _)| !key.positions.contains(p)).copied().collect();
        rest.iter().all(|(position, _)| is_known(*position, false)).then_some(NamedKey { key, unique, values, rest })
    }
}

impl StatementContext {
    /// A SELECT of plain columns of rows by a key, which may lock them; `None` when the statement is anything else.
    pub(crate) async fn select_row(&mut self, statement: &Statement) -> Result<Option<Response>, SqlError> {
        let Statement::Query(query) = statement else { return Ok(None) };
        let Some(parts) = plain_or_locking_select(query) else { return Ok(None) };
        let path = self.search_path();
        let scope = self.cell.get();
        if scope.reads.is_some() {
            // What a plan reads is certified.
            return Ok(None);
        }
        let Ok(Some(table)) = (Resolver { catalog: &scope.catalog, search_path: &path }).find_table(&parts.table) else { return Ok(None) };
        if !table.stands_alone() || self.cell.is_restricted(&table) {
            return Ok(None);
        }
        let alias = parts.alias.unwrap_or_else(|| Ident::with_quote('"', &table.name));
        let Some(columns) = plain_columns(&parts.items, &table, &alias) else { return Ok(None) };
        let Some(wanted) = RowsByKey::named_by(&parts.selection, &table, &alias) else { return Ok(None) };
        let clauses: Vec<Clause> = query.locks.iter().map(Clause::read).collect();
        if !clauses.iter().all(|clause| clause.applies_to(Some(fold(&alias).as_str()))) {
            return Ok(None);
        }
        let found = match clauses.iter().map(|clause| clause.lock).reduce(RowLock::and) {
            Some(lock) => Box::pin(self.find_and_lock(&table, &wanted, &columns, lock)).await?,
            None => self.find_rows(&table, &wanted, &columns).await?,
        };
        let schema = Arc::new(table.arrow_schema().project(&columns).map_err(arrow_error)?);
        let names = name_columns(&mut statement.clone());
        let output = Arc::new(query::output_columns(&schema, &names));
        Ok(Some(self.found_response(found, schema, output)))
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
    pub(crate) fn found_response(&self, found: Vec<Found>, schema: SchemaRef, output: Arc<Vec<OutputColumn>>) -> Response {
        let is_small = are_small(found.iter().map(|found| &found.rows));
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

    /// Expressions over a table's columns, ready to evaluate.
    pub(crate) fn over_table(&self, table: &TableDef, values: &[Expr]) -> Result<Vec<Arc<dyn PhysicalExpr>>, SqlError> {
        row_expressions::over_table(&self.context.state_ref().read(), table, values)
    }

    /// The rows of VALUES, each value in the type of its column (or, where it is no constant, in its own); `None` when it takes a plan.
    pub(crate) fn constant_rows(&self, source: &Query, table: &TableDef, targets: &[usize]) -> Result<Option<RecordBatch>, SqlError> {
        let Some(values) = values_alone(source) else { return Ok(None) };
        let width = values.rows.first().map_or(0, |row| row.len());
        if width == 0 || width > targets.len() || values.rows.iter().any(|row| row.len() != width) {
            return Ok(None);
        }
        let home = self.statement_home();
        let (mut fields, mut columns, mut calls) = (vec![], vec![], vec![]);
        for (i, &target) in targets.iter().take(width).enumerate() {
            let column = &table.columns[target];
            let literals: Option<Vec<Literal>> = values.rows.iter().map(|row| Literal::at_home(&row[i], column.ty)).collect();
            if let Some(array) = literals.and_then(|literals| read(&literals, column.ty, &home)) {
                fields.push(column.ty.field(&column.name, true));
                columns.push(Some(array));
                continue;
            }
            // A call, say; one that looks into a table does not get here.
            let [row] = values.rows.as_slice() else { return Ok(None) };
            if !matches!(row[i], Expr::Function(_)) || calls_function(&row[i]) {
                return Ok(None);
            }
            let Ok(expr) = self.physical(row[i].clone(), &DFSchema::empty()) else { return Ok(None) };
            let Ok(field) = expr.return_field(&Schema::empty()) else { return Ok(None) };
            fields.push(field.as_ref().clone().with_name(&column.name).with_nullable(true));
            columns.push(None);
            calls.push((i, expr));
        }
        // Only now is it certain that they need not be called again: one may take a value from a sequence.
        let one = RecordBatch::try_from_iter([("", Arc::new(Int64Array::from(vec![0])) as ArrayRef)]).map_err(arrow_error)?;
        for (i, expr) in calls {
            columns[i] = Some(expr.evaluate(&one).and_then(|v| v.into_array(1)).map_err(datafusion_error)?);
        }
        RecordBatch::try_new(Arc::new(Schema::new(fields)), columns.into_iter().flatten().collect()).map(Some).map_err(arrow_error)
    }

    /// An expression over some columns, ready to evaluate.
    pub(crate) fn physical(&self, expr: Expr, schema: &DFSchema) -> Result<Arc<dyn PhysicalExpr>, SqlError> {
        row_expressions::physical(&self.context.state_ref().read(), expr, schema)
    }
}

/// The types of which two values are equal exactly when the same row encoding is: not floats, whose zero has two signs, and not intervals.
pub(crate) fn can_be_looked_up(ty: SqlType) -> bool {
    !matches!(ty, SqlType::Float4 | SqlType::Float8 | SqlType::Interval | SqlType::Array(_) | SqlType::Composite(_)) && !ty.has_own_order()
}

/// A constant, as text that its column's type reads.
enum Literal {
    Null,
    Text(String),
}

impl Literal {
    fn of(expr: &Expr, ty: SqlType) -> Option<Literal> {
        match expr {
            _ if ty.element().is_some_and(is_of_session) => None,
            Expr::Nested(inner) => Literal::of(inner, ty),
            Expr::Cast { expr, data_type, .. } if sql_type(data_type).is_ok_and(|cast| cast == ty) => Literal::of(expr, ty),
            Expr::UnaryOp { op: UnaryOperator::Minus, expr } => match Literal::of(expr, ty)? {
                Literal::Text(digits) if is_number(ty) && matches!(**expr, Expr::Value(_)) && !digits.starts_with('-') => {
                    Some(Literal::Text(negated(&digits)))
                }
                Literal::Text(digits) if is_number(ty) && !digits.starts_with('-') => Some(Literal::Text(format!("-{digits}"))),
                _ => None,
            },
            Expr::Value(value) => match &value.value {
                Value::Null => Some(Literal::Null),
                Value::Number(digits, _) if is_number(ty) => Some(Literal::Text(digits.clone())),
                Value::SingleQuotedString(text) => match ty {
                    // Too long is an error, or in a comparison no match: not for here.
                    SqlType::Varchar(Some(n)) | SqlType::Char(n) if text.chars().count() > n as usize => None,
                    // Read in the session's time zone, at its time, or by its settings.
                    SqlType::Timestamptz | SqlType::Timetz => None,
                    _ if ty.range_over().is_some() && is_of_session(ty) => None,
                    SqlType::Timestamp | SqlType::Date | SqlType::Time if is_relative(text) => None,
                    SqlType::Interval if text.contains('-') => None,
                    _ => Some(Literal::Text(text.clone())),
                },
                Value::Boolean(value) if ty == SqlType::Bool => Some(Literal::Text(value.to_string())),
                _ => None,
            },
            _ => None,
        }
    }
}

impl Literal {
    /// Likewise where it is read in the session's time zone, at its time and by its settings.
    fn at_home(expr: &Expr, ty: SqlType) -> Option<Literal> {
        match expr {
            Expr::Value(value) if is_of_session(ty.element().unwrap_or(ty)) => match &value.value {
                Value::SingleQuotedString(text) => Some(Literal::Text(text.clone())),
                _ => Literal::of(expr, ty),
            },
            _ => Literal::of(expr, ty),
        }
    }
}

/// Whether a session has a say in what text is as a value of the type.
fn is_of_session(ty: SqlType) -> bool {
    let ty = ty.range_over().map_or(ty, |over| over.element());
    matches!(ty, SqlType::Timestamptz | SqlType::Timestamp | SqlType::Date | SqlType::Time | SqlType::Timetz | SqlType::Interval)
}

fn is_number(ty: SqlType) -> bool {
    matches!(
        ty,
        SqlType::Int2 | SqlType::Int4 | SqlType::Int8 | SqlType::Numeric { .. } | SqlType::Float4 | SqlType::Float8 | SqlType::Exact(_)
    )
}

fn array_of(literals: &[Literal], ty: SqlType) -> Option<ArrayRef> {
    read(literals, ty, &Home::unknown())
}

fn read(literals: &[Literal], ty: SqlType, home: &Home<'_>) -> Option<ArrayRef> {
    let mut builder = ColumnBuilder::for_rows(ty, literals.len());
    for literal in literals {
        match literal {
            Literal::Null => builder.append_null(),
            Literal::Text(text) => builder.append_text(text, home).ok()?,
        }
    }
    Some(builder.finish())
}

/// Rows in pieces of a size that is written at once.
pub(crate) fn in_batches(rows: &RecordBatch) -> Vec<RecordBatch> {
    let pieces = (0..rows.num_rows().max(1)).step_by(BATCH_ROWS);
    pieces.map(|from| rows.slice(from, BATCH_ROWS.min(rows.num_rows() - from))).collect()
}

/// A constant that is not NULL, as one row of the column's type.
pub(crate) fn literal(expr: &Expr, ty: SqlType) -> Option<ArrayRef> {
    match Literal::of(expr, ty)? {
        Literal::Null => None,
        text => array_of(&[text], ty),
    }
}

/// A constant as a parameter's value; `None` when it takes a plan to know it in that type.
pub(crate) fn parameter(expr: &Expr, ty: SqlType) -> Option<ArrayRef> {
    match (Literal::of(expr, ty)?, ty) {
        (Literal::Text(digits), SqlType::Numeric { scale, .. }) if !has_scale(&digits, scale) => None,
        (Literal::Text(_), SqlType::Exact(Some(_))) => None,
        (literal, _) => array_of(&[literal], ty),
    }
}

/// A constant that is not NULL, as one row of the type of a column that it is compared with; `None` when it may be no value of the type.
pub(crate) fn compared(expr: &Expr, ty: SqlType) -> Option<ArrayRef> {
    match (Literal::of(expr, ty)?, ty) {
        // A column is not equal to what would be rounded for it.
        (Literal::Text(digits), SqlType::Numeric { scale, .. }) if !has_scale(&digits, scale) => None,
        (Literal::Text(_), SqlType::Exact(Some(_))) => None,
        (Literal::Null, _) => None,
        (text, _) => array_of(&[text], ty),
    }
}

/// Whether a number has no more digits after its point than these, trailing zeros aside.
fn has_scale(number: &str, scale: i8) -> bool {
    let fraction = number.trim().split_once('.').map_or("", |(_, fraction)| fraction);
    !number.contains(['e', 'E']) && fraction.trim_end_matches('0').len() <= scale.max(0) as usize
}

/// The columns that a conjunction sets equal to something without columns; `None` when it says anything else.
pub(crate) fn conjuncts<'a>(expr: &'a Expr, table: &TableDef, alias: &Ident, out: &mut Vec<(usize, &'a Expr)>) -> Option<()> {
    match expr {
        Expr::Nested(inner) => conjuncts(inner, table, alias, out),
        Expr::BinaryOp { left, op: BinaryOperator::And, right } => {
            conjuncts(left, table, alias, out)?;
            conjuncts(right, table, alias, out)
        }
        Expr::BinaryOp { left, op: BinaryOperator::Eq, right } => {
            let (position, value) = match (column(left, table, alias), column(right, table, alias)) {
                (Some(position), None) => (position, right.as_ref()),
                (None, Some(position)) => (position, left.as_ref()),
                _ => return None,
            };
            if out.iter().any(|(p, _)| *p == position) {
                return None;
            }
            out.push((position, value));
            Some(())
        }
        _ => None,
    }
}

/// The position of a plain column of the table.
fn column(expr: &Expr, table: &TableDef, alias: &Ident) -> Option<usize> {
    match expr {
        Expr::Identifier(name) => table.column_index(&fold(name)),
        Expr::CompoundIdentifier(parts) => match parts.as_slice() {
            [relation, name] if fold(relation) == fold(alias) => table.column_index(&fold(name)),
            _ => None,
        },
        _ => None,
    }
}

pub(crate) fn plain_columns(items: &[SelectItem], table: &TableDef, alias: &Ident) -> Option<Vec<usize>> {
    let mut columns = vec![];
    for item in items {
        match item {
            SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } => columns.push(column(expr, table, alias)?),
            SelectItem::Wildcard(options) if *options == Default::default() => columns.extend(0..table.columns.len()),
            SelectItem::QualifiedWildcard(SelectItemQualifiedWildcardKind::ObjectName(name), options) if *options == Default::default() => {
                let relation = name.0.last()?.as_ident()?;
                if name.0.len() != 1 || fold(relation) != fold(alias) {
                    return None;
                }
                columns.extend(0..table.columns.len());
            }
            _ => return None,
        }
    }
    Some(columns)
}

/// The parts of a SELECT of one table that are not the same in all of them.
pub(crate) struct PlainSelect {
    pub(crate) items: Vec<SelectItem>,
    pub(crate) table: ObjectName,
    pub(crate) alias: Option<Ident>,
    pub(crate) selection: Expr,
}

/// A query of which these parts were taken out, and which has no others.
static PLAIN_SELECT: LazyLock<Box<Query>> = LazyLock::new(|| queries::select(vec![], vec![queries::table(ObjectName(vec![]), None)], None));

pub(crate) fn plain_select(query: &Query) -> Option<PlainSelect> {
    plain_or_locking_select(query).filter(|_| query.locks.is_empty())
}

fn plain_or_locking_select(query: &Query) -> Option<PlainSelect> {
    let mut rest = query.clone();
    rest.locks.clear();
    let SetExpr::Select(select) = rest.body.as_mut() else { return None };
    let items = std::mem::take(&mut select.projection);
    let selection = select.selection.take()?;
    let [from] = select.from.as_mut_slice() else { return None };
    let TableFactor::Table { name, alias, .. } = &mut from.relation else { return None };
    let (table, alias) = (std::mem::replace(name, ObjectName(vec![])), alias.take());
    let has_columns = alias.as_ref().is_some_and(|alias| !alias.columns.is_empty());
    (rest == **PLAIN_SELECT && !has_columns).then(|| PlainSelect { items, table, alias: alias.map(|alias| alias.name), selection })
}

/// The rows of a short list of VALUES and nothing else.
pub(crate) fn plain_values(query: &Query) -> Option<&Values> {
    values_alone(query).filter(|values| values.rows.len() <= ROWS_MAX)
}

fn values_alone(query: &Query) -> Option<&Values> {
    let Query {
        with: None,
        body,
        order_by: None,
        limit_clause: None,
        fetch: None,
        locks,
        for_clause: None,
        settings: None,
        format_clause: None,
        pipe_operators,
    } = query
    else {
        return None;
    };
    let SetExpr::Values(values @ Values { explicit_row: false, value_keyword: false, .. }) = body.as_ref() else { return None };
    (locks.is_empty() && pipe_operators.is_empty()).then_some(values)
}
