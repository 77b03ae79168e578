//! `crosstab` and `connectby` of the extension `tablefunc`. As in PostgreSQL, they run queries given as text, convert each value to text,
//! and parse that text as the type of its result column.

use std::collections::HashMap;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, ListArray, RecordBatch, StructArray};
use arrow::buffer::OffsetBuffer;
use arrow::datatypes::{DataType, FieldRef, Fields};
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};
use futures::TryStreamExt;
use quire_error::sqlstate;
use quire_kit::cancel;
use quire_operators::errors::datafusion_error;
use quire_syntax::parse;
use quire_table::indexes::unique_key::arrow_error;
use quire_types::SqlType;
use quire_values::{ColumnBuilder, TimeContext};
use sqlparser::ast::Statement;

use crate::SqlError;
use crate::base::row_value::RowValue;
use crate::dml::response::Response;
use crate::planner::parameters::Parameters;
use crate::session::connection::Session;
use crate::session::prepared::{Job, ReusableStatement};

type TextRow = Vec<Option<String>>;

/// Rows of text values, counted against the node's memory limit.
struct TextTable {
    types: Vec<SqlType>,
    rows: Vec<TextRow>,
    memory: MemoryReservation,
}

impl TextTable {
    fn push(&mut self, row: TextRow) -> Result<(), SqlError> {
        cancel::check()?;
        let bytes = size_of_val(row.as_slice()) + row.iter().flatten().map(String::len).sum::<usize>();
        self.memory.try_grow(bytes).map_err(datafusion_error)?;
        self.rows.push(row);
        Ok(())
    }

    fn extend(&mut self, batch: &RecordBatch, time_context: &TimeContext<'_>) -> Result<(), SqlError> {
        for row in 0..batch.num_rows() {
            let text = |(column, ty): (&ArrayRef, &SqlType)| {
                column.is_valid(row).then(|| quire_values::shown_text(column, row, *ty, time_context))
            };
            self.push(batch.columns().iter().zip(&self.types).map(text).collect())?;
        }
        Ok(())
    }

    /// Parses the text rows into one list of records, the form in which a function returns a set. Short rows are padded with nulls.
    fn into_set(self, item: &FieldRef, fields: &Fields, time_context: &TimeContext<'_>) -> Result<ArrayRef, SqlError> {
        let mut columns = Vec::with_capacity(self.types.len());
        for (place, ty) in self.types.iter().enumerate() {
            cancel::check()?;
            let mut column = ColumnBuilder::for_rows(*ty, self.rows.len());
            for row in &self.rows {
                match row.get(place) {
                    Some(Some(text)) => column.append_text(text, time_context)?,
                    _ => column.append_null(),
                }
            }
            columns.push(column.finish());
        }
        let rows = StructArray::try_new(fields.clone(), columns, None).map_err(arrow_error)?;
        let set = ListArray::try_new(item.clone(), OffsetBuffer::from_lengths([rows.len()]), Arc::new(rows), None);
        Ok(Arc::new(set.map_err(arrow_error)?))
    }
}

/// The arguments of `connectby`. The first four are fragments of SQL.
struct Tree<'a> {
    relation: &'a str,
    key: &'a str,
    parent: &'a str,
    order: Option<&'a str>,
    start: &'a str,
    /// The maximum depth that `connectby` descends to. Zero or less means no limit.
    depth_max: i64,
    delimiter: Option<&'a str>,
}

impl<'a> Tree<'a> {
    fn of(arguments: &'a [RowValue]) -> Option<Tree<'a>> {
        let text = |place: usize| arguments.get(place).and_then(RowValue::as_str);
        let (depth_at, depth_max) = arguments.iter().enumerate().find_map(|(place, value)| Some((place, value.as_int()?)))?;
        let (order, start, delimiter) = (text(3).filter(|_| depth_at == 5), text(depth_at - 1)?, text(depth_at + 1));
        Some(Tree { relation: text(0)?, key: text(1)?, parent: text(2)?, order, start, depth_max, delimiter })
    }

    /// Checks the result columns of `connectby`: key, parent key and level, then the branch if there is a delimiter, and a position if
    /// there is an order.
    fn check_result(&self, types: &[SqlType]) -> Result<(), SqlError> {
        let others = [Some(SqlType::Int4), self.delimiter.map(|_| SqlType::Text), self.order.map(|_| SqlType::Int4)];
        if types.len() != 2 + others.iter().flatten().count() {
            return Err(invalid_result("Query-specified return tuple has wrong number of columns."));
        }
        if !is_same(types[0], types[1]) {
            return Err(invalid_result("First two columns must be the same type."));
        }
        match others.iter().flatten().zip(&types[2..]).zip(["Third", "Fourth", "Fifth"]).find(|((wanted, given), _)| wanted != given) {
            Some(((wanted, _), which)) => Err(invalid_result(&format!("{which} column must be type {}.", wanted.name()))),
            None => Ok(()),
        }
    }

    fn children_query(&self, of: &str) -> String {
        let Tree { relation, key, parent, .. } = self;
        let (of, order) = (of.replace('\'', "''"), self.order.map(|order| format!(" ORDER BY {order}")).unwrap_or_default());
        format!("SELECT {key}, {parent} FROM {relation} WHERE {parent} = '{of}' AND {key} IS NOT NULL AND {key} <> {parent}{order}")
    }
}

impl Session {
    /// Runs `crosstab` or `connectby`, chosen by the arguments. `gives` is the result's field: a list of records with the columns that the
    /// call defines.
    pub(super) async fn run_tablefunc(&mut self, arguments: &[RowValue], gives: &FieldRef) -> Result<RowValue, SqlError> {
        let no_columns =
            || SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, "function returning record called in context that cannot accept type record");
        let DataType::List(item) = gives.data_type() else { return Err(no_columns()) };
        let DataType::Struct(fields) = item.data_type() else { return Err(no_columns()) };
        let mut result = self.text_table(fields.iter().map(|field| SqlType::of_field(field).unwrap_or(SqlType::Text)).collect());
        let text = |place: usize| arguments.get(place).and_then(RowValue::as_str);
        match (Tree::of(arguments), text(0), text(1)) {
            (Some(tree), ..) => self.connect(&tree, &mut result).await?,
            (None, Some(source), Some(categories)) => {
                let categories = self.query_texts(categories).await?;
                by_category(&self.query_texts(source).await?, &categories, &mut result)?;
            }
            (None, Some(source), None) => in_order(&self.query_texts(source).await?, &mut result)?,
            (None, None, _) => return Err(SqlError::internal("a strict function is called with NULL")),
        }
        let set = result.into_set(item, fields, &self.statement.statement_time_context())?;
        Ok(RowValue::Other(set, 0))
    }

    fn text_table(&self, types: Vec<SqlType>) -> TextTable {
        TextTable { types, rows: vec![], memory: MemoryConsumer::new("function").register(&self.statement.memory()) }
    }

    /// Runs the queries in a string, and returns the rows of the last query as text.
    async fn query_texts(&mut self, sql: &str) -> Result<TextTable, SqlError> {
        let mut table = self.text_table(vec![]);
        let statements = parse::split_body(&Arc::<str>::from(sql).into(), &self.statement.cell.catalog(), parse::TextSource::User);
        for parsed in statements.map_err(SqlError::without_place)? {
            if !matches!(parsed.command.sql(), Some(Statement::Query(_))) {
                return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, "only a query is allowed in a non-volatile function"));
            }
            let statement = ReusableStatement::new(Arc::new(parsed), Parameters::default());
            let mut rows = match self.run_nested(Job::new(&statement, &[])).await.map_err(SqlError::without_place)? {
                Response::Values(values) => self.statement.streamed(values)?,
                Response::Rows(rows) => rows,
                _ => return Err(invalid_source()),
            };
            table = self.text_table(rows.columns.iter().map(|column| column.ty.stored()).collect());
            while let Some(batch) = rows.stream.try_next().await? {
                table.extend(&batch, &self.statement.statement_time_context())?;
            }
        }
        Ok(table)
    }

    /// Runs `connectby`: walks the tree depth first, with one query for the children of each row.
    async fn connect(&mut self, tree: &Tree<'_>, result: &mut TextTable) -> Result<(), SqlError> {
        tree.check_result(&result.types)?;
        let (mut pending, mut branch) = (vec![(0, vec![Some(tree.start.to_string()), None])], Vec::<String>::new());
        while let Some((level, mut row)) = pending.pop() {
            let key = row[0].clone().unwrap_or_default();
            branch.truncate(level);
            if branch.contains(&key) {
                return Err(SqlError::new(sqlstate::INVALID_RECURSION, "infinite recursion detected"));
            }
            if tree.depth_max <= 0 || (level as i64) < tree.depth_max {
                let children = self.query_texts(&tree.children_query(&key)).await?;
                if !children.rows.is_empty() && !matches!(children.types[..], [a, b] if is_same(a, b) && is_same(a, result.types[0])) {
                    return Err(invalid_result("The types of the key and parent key fields do not match the first two columns."));
                }
                pending.extend(children.rows.into_iter().rev().map(|child| (level + 1, child)));
            }
            branch.push(key);
            row.push(Some(level.to_string()));
            row.extend(tree.delimiter.map(|delimiter| Some(branch.join(delimiter))));
            row.extend(tree.order.map(|_| Some((result.rows.len() + 1).to_string())));
            result.push(row)?;
        }
        Ok(())
    }
}

/// Implements `crosstab(source)`: consecutive rows with the same row name become one row, whose columns their values fill from the left.
fn in_order(source: &TextTable, result: &mut TextTable) -> Result<(), SqlError> {
    if source.rows.is_empty() {
        return Ok(());
    }
    let ([name, _, value], width) = (<[SqlType; 3]>::try_from(source.types.as_slice()).map_err(|_| invalid_source())?, result.types.len());
    if width > 1 && !is_same(name, result.types[0]) {
        return Err(invalid_result("SQL rowid datatype does not match return rowid datatype."));
    }
    if width < 2 || !result.types[1..].iter().all(|ty| is_same(*ty, value)) {
        return Err(SqlError::syntax("return and sql tuple descriptions are incompatible"));
    }
    for group in source.rows.chunk_by(|a, b| a[0] == b[0]) {
        result.push([&group[0][0]].into_iter().chain(group.iter().map(|row| &row[2])).take(width).cloned().collect())?;
    }
    Ok(())
}

/// Implements `crosstab(source, categories)`: each value goes into its category's column. The other columns come from the first row with
/// that row name.
fn by_category(source: &TextTable, categories: &TextTable, result: &mut TextTable) -> Result<(), SqlError> {
    if result.types.len() < 2 {
        return Err(SqlError::syntax("query-specified return tuple and crosstab function are not compatible"));
    }
    let places = places_of(categories)?;
    if source.rows.is_empty() {
        return Ok(());
    }
    if places.is_empty() {
        return Err(invalid_categories());
    }
    let leading = source.types.len().checked_sub(2).filter(|leading| *leading > 0).ok_or_else(invalid_source)?;
    let width = leading + places.len();
    if result.types.len() != width {
        let detail = format!("Query-specified return tuple has {} columns but crosstab returns {width}.", result.types.len());
        return Err(SqlError::syntax("invalid return type").with_detail(detail));
    }
    for group in source.rows.chunk_by(|a, b| a[0] == b[0]) {
        let mut made = group[0][..leading].to_vec();
        made.resize(width, None);
        for row in group {
            if let Some(place) = row[leading].as_deref().and_then(|category| places.get(category)) {
                made[leading + place].clone_from(&row[leading + 1]);
            }
        }
        result.push(made)?;
    }
    Ok(())
}

fn places_of(categories: &TextTable) -> Result<HashMap<&str, usize>, SqlError> {
    let mut places = HashMap::new();
    for (place, row) in categories.rows.iter().enumerate() {
        let [category] = row.as_slice() else { return Err(invalid_categories()) };
        let category = category.as_deref().ok_or_else(|| SqlError::syntax("provided \"categories\" SQL must not return NULL values"))?;
        if places.insert(category, place).is_some() {
            return Err(SqlError::new(sqlstate::DUPLICATE_OBJECT, "duplicate category name"));
        }
    }
    Ok(places)
}

/// Whether two types are the same, ignoring length and precision.
fn is_same(one: SqlType, other: SqlType) -> bool {
    quire_values::oid_of(one) == quire_values::oid_of(other)
}

fn invalid_result(detail: &str) -> SqlError {
    SqlError::new(sqlstate::DATATYPE_MISMATCH, "invalid return type").with_detail(detail)
}

fn invalid_source() -> SqlError {
    SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, "invalid source data SQL statement")
        .with_detail("The provided SQL must return 3 columns: rowid, category, and values.")
}

fn invalid_categories() -> SqlError {
    SqlError::syntax("provided \"categories\" SQL must return 1 column of at least one row")
}
