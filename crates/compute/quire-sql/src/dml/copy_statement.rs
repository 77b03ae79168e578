//! COPY: its options, and both directions.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use arrow::datatypes::{Field, Schema};
use arrow::record_batch::RecordBatch;
use datafusion::physical_expr::PhysicalExpr;
use futures::stream::{self, StreamExt};
use quire_binder::tree::{TableReaders, as_table};
use quire_binder::updatable::has_instead;
use quire_binder::{Binder, Clause, Options};
use quire_copy::{CopyDecoder, CopyEncoder, CopyFormat, CopyOptions};
use quire_error::sqlstate;
use quire_node::progress::{Progress, ProgressCounts, Work};
use quire_syntax::identifiers::{fold, split};
use quire_syntax::parse::parse;
use quire_syntax::statements::copy::{CopyChannel, CopyStatement, CopySubject};
use quire_types::{PolicyCommand, TableDef};
use quire_values::TimeContext;
use sqlparser::ast::{Expr, Ident, Statement};

use crate::SqlError;
use crate::base::result::{CopyOut, Rows};
use crate::dml::batches::row_sink::row_sink;
use crate::dml::copy_in::{CopyIn, CopyWriter, TakenRows};
use crate::dml::generated_columns::stored_expression;
use crate::dml::own_queries::{compile, whole_row_expansion};
use crate::dml::response::Response;
use crate::dml::triggers::firing::has_triggers;
use crate::lower::environment::SessionEnvironment;
use crate::planner::statement_context::StatementContext;
use crate::transaction::state::Transaction;

/// Builds the error for a COPY that names a program, or a file while the cluster has no lake.
pub(crate) fn server_file_error() -> SqlError {
    SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, "COPY from or to a file or program of the server is not supported")
        .with_hint("Use COPY FROM STDIN or TO STDOUT; psql's \\copy command does so for a file of the client.")
}

/// Returns the name of the client's encoding, which is the default of the option ENCODING, or `None` for UTF-8.
pub(crate) fn client_encoding(cx: &StatementContext) -> Option<String> {
    cx.in_force().encoding.as_ref().map(|client| client.name().to_string())
}

/// Parses and validates the options of a COPY statement. Fails for PROGRAM.
pub(crate) fn copy_options(cx: &StatementContext, copy: &CopyStatement) -> Result<CopyOptions, SqlError> {
    if copy.channel == CopyChannel::Program {
        return Err(server_file_error());
    }
    CopyOptions::of_statement(copy, copy.address().unwrap_or_default(), client_encoding(cx).as_deref())
}

/// Begins a COPY FROM STDIN.
pub(crate) async fn copy_from(
    cx: &mut StatementContext,
    copy: &CopyStatement,
    transaction: &mut Transaction,
) -> Result<Response, SqlError> {
    let options = copy_options(cx, copy)?;
    let (table, targets) = copy_target(cx, copy, transaction)?;
    let binary = options.format.is_binary();
    let defs = targets.iter().map(|&t| table.columns[t].clone()).collect();
    let decoder = CopyDecoder::new(options, table.name.clone(), defs, cx.statement_time_context())?;
    let writer = copy_writer(cx, copy, table, &targets, transaction).await?;
    Ok(Response::CopyIn(Box::new(CopyIn::new(targets, binary, decoder, writer))))
}

/// Returns the table of a COPY FROM, and the positions of the copied columns.
pub(crate) fn copy_target(
    cx: &StatementContext,
    copy: &CopyStatement,
    transaction: &Transaction,
) -> Result<(Arc<TableDef>, Vec<usize>), SqlError> {
    let CopySubject::Table { name, columns } = &copy.what else { return Err(SqlError::syntax("COPY FROM needs a table")) };
    let path = cx.search_path();
    let resolver = cx.resolver(transaction, &path);
    let table = match resolver.find_view(name)? {
        Some(view) if has_instead(view.id, PolicyCommand::Insert, transaction.catalog()) => Arc::new(as_table(&view)),
        Some(view) => {
            let hint = "To enable copying to a view, provide an INSTEAD OF INSERT trigger.";
            return Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, format!("cannot copy to view \"{}\"", view.name)).with_hint(hint));
        }
        None => resolver.table_or(name, |name| {
            SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, format!("cannot insert into foreign table \"{name}\""))
        })?,
    };
    if cx.cell.is_restricted(&table) {
        return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, "COPY FROM not supported with row-level security")
            .with_hint("Use INSERT statements instead."));
    }
    let targets = copy_columns(&table, columns)?;
    Ok((table, targets))
}

/// Opens the table of a COPY FROM for its rows, and shows the statement's progress.
pub(crate) async fn copy_writer(
    cx: &mut StatementContext,
    copy: &CopyStatement,
    table: Arc<TableDef>,
    targets: &[usize],
    transaction: &mut Transaction,
) -> Result<CopyWriter, SqlError> {
    // With the option DEFAULT, any field may ask for its column's default.
    let always_given = if copy.options.iter().any(|option| option.name == "default") { &[] } else { targets };
    let wanted = copy.condition.as_ref().map(|condition| condition_on(cx, &table, condition)).transpose()?;
    let taken = match has_triggers(&table, transaction.catalog()) {
        _ if TableReaders::see_new_rows(&table, always_given, transaction.catalog()) => TakenRows::Staged(VecDeque::new()),
        true => TakenRows::Held(vec![]),
        false => TakenRows::Written(Box::new(row_sink(cx, &table, "COPY FROM", transaction).await?)),
    };
    let progress = cx.cell.show_progress(Progress::new(Work::CopyFrom, Some(table.id), 0));
    Ok(CopyWriter { table, taken, wanted, progress })
}

/// Compiles the WHERE condition of a COPY FROM over the table's rows.
fn condition_on(cx: &StatementContext, table: &Arc<TableDef>, condition: &Expr) -> Result<Arc<dyn PhysicalExpr>, SqlError> {
    let environment = SessionEnvironment::new(&cx.cell);
    let mut binder = Binder::new(&environment, Options::default(), vec![]);
    let row = binder.add_table(table, None);
    let mut condition = binder.condition(condition, Clause::CopyWhere, "WHERE")?;
    binder.apply_collations(&mut condition)?;
    let condition = condition.with_columns(&whole_row_expansion(&row));
    let mut read = table.columns.iter().zip(&row.columns).filter(|(_, own)| condition.any(&mut |part| part.as_column() == Some(own.id)));
    if let Some((column, _)) = read.find(|(column, _)| column.is_virtual) {
        let message = "generated columns are not supported in COPY FROM WHERE conditions";
        return Err(SqlError::new(sqlstate::INVALID_COLUMN_REFERENCE, message)
            .with_detail(format!("Column \"{}\" is a generated column.", column.name)));
    }
    compile(cx, &condition, &row.columns)
}

/// Registers the progress counters of a COPY TO, so that other sessions can see them.
pub(crate) fn copy_progress(cx: &StatementContext, what: &CopySubject, transaction: &Transaction) -> Result<Arc<Progress>, SqlError> {
    let table = match what {
        CopySubject::Query(_) => None,
        CopySubject::Table { name, .. } => Some(cx.resolver(transaction, &cx.search_path()).table(name)?.id),
    };
    Ok(cx.cell.show_progress(Progress::new(Work::CopyTo, table, 0)))
}

/// Returns the statement whose rows a COPY TO sends: the given query, or a SELECT from the table.
pub(crate) fn copy_to_statement(cx: &StatementContext, what: &CopySubject, transaction: &Transaction) -> Result<Statement, SqlError> {
    let (name, columns) = match what {
        CopySubject::Query(statement) => {
            return match statement.as_ref() {
                Statement::Query(_) | Statement::Insert(_) | Statement::Update(_) | Statement::Delete(_) | Statement::Merge(_) => {
                    Ok(statement.as_ref().clone())
                }
                Statement::CreateTable(_) => Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, "COPY (SELECT INTO) is not supported")),
                _ => Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, "COPY query must not be a utility command")),
            };
        }
        CopySubject::Table { name, columns } => (name, columns),
    };
    let path = cx.search_path();
    let resolver = cx.resolver(transaction, &path);
    if resolver.find_view(name)?.is_some() {
        let error = SqlError::new(sqlstate::WRONG_OBJECT_TYPE, format!("cannot copy from view \"{}\"", split(name)?.1));
        return Err(error.with_hint("Try the COPY (SELECT ...) TO variant."));
    }
    let foreign = resolver.find_table(name)?.filter(|table| table.is_foreign());
    let table = foreign.map_or_else(|| resolver.table(name), Ok)?;
    if table.is_partitioned() || table.is_foreign() {
        let kind = if table.is_foreign() { "foreign" } else { "partitioned" };
        return Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, format!("cannot copy from {kind} table \"{}\"", table.name))
            .with_hint("Try the COPY (SELECT ...) TO variant."));
    }
    let quoted = |name: &String| format!("\"{}\"", name.replace('"', "\"\""));
    let columns: Vec<String> = copy_columns(&table, columns)?.into_iter().map(|position| quoted(&table.columns[position].name)).collect();
    let name: Vec<String> = split(name)?.0.iter().chain([&table.name]).map(quoted).collect();
    // ONLY, because COPY of a table excludes the rows of its children.
    Ok(parse(&format!("SELECT {} FROM ONLY {}", columns.join(", "), name.join(".")))?.remove(0))
}

/// Returns the schema of the rows of a COPY TO, and the rows with the values that its format writes.
pub(crate) fn rows_for_format(rows: Rows, format: CopyFormat) -> (Schema, Rows) {
    let fields: Vec<Field> = rows.columns.iter().map(|c| c.ty.stored().field(&c.name, true)).collect();
    let rows = rows.in_formats(&vec![format == CopyFormat::Binary; fields.len()]);
    (Schema::new(fields), rows)
}

/// Encodes a statement's rows as the data stream of a COPY TO.
pub(crate) fn copy_out_stream(
    rows: Rows,
    options: CopyOptions,
    progress: Arc<Progress>,
    time_context: TimeContext<'static>,
) -> Result<CopyOut, SqlError> {
    let binary = options.format.is_binary();
    let (schema, rows) = rows_for_format(rows, options.format);
    let encoder = CopyEncoder::new(options, &schema, rows.style, time_context)?;
    let count = Arc::new(AtomicU64::new(0));
    let counted = count.clone();
    // Header, then the rows of each batch in parts, then the trailer.
    let stream = stream::unfold((encoder, rows.stream, Stage::Header), move |(mut encoder, mut batches, stage)| {
        let (counted, progress) = (counted.clone(), progress.clone());
        async move {
            let batch = match stage {
                Stage::Header => return Some((encoder.header(), (encoder, batches, Stage::Rows))),
                Stage::Rows => match batches.next().await {
                    Some(Ok(batch)) => batch,
                    Some(Err(error)) => return Some((Err(error), (encoder, batches, Stage::Done))),
                    None => return Some((encoder.finish(), (encoder, batches, Stage::Done))),
                },
                Stage::Rest(batch) => batch,
                Stage::Done => return None,
            };
            let part = match encoder.encode(&batch) {
                Ok(part) => part,
                Err(error) => return Some((Err(error), (encoder, batches, Stage::Done))),
            };
            counted.fetch_add(part.rows as u64, Ordering::Relaxed);
            progress.add(ProgressCounts { bytes: part.data_bytes as u64, rows: part.rows as u64, rows_excluded: 0 });
            let next = match batch.num_rows() - part.rows {
                0 => Stage::Rows,
                left => Stage::Rest(batch.slice(part.rows, left)),
            };
            Some((Ok(part), (encoder, batches, next)))
        }
    });
    let stream = stream.filter(|part| std::future::ready(part.as_ref().map_or(true, |part| !part.messages.is_empty()))).boxed();
    Ok(CopyOut { binary, columns: rows.columns.len(), stream, rows: count })
}

enum Stage {
    Header,
    Rows,
    /// The rows of a batch that did not fit in the last chunk of COPY TO output.
    Rest(RecordBatch),
    Done,
}

/// Returns the positions of the columns that a COPY lists. Without a list, returns all columns except stored generated ones.
fn copy_columns(table: &TableDef, columns: &[Ident]) -> Result<Vec<usize>, SqlError> {
    if columns.is_empty() {
        return Ok((0..table.columns.len()).filter(|&position| stored_expression(&table.columns[position]).is_none()).collect());
    }
    let mut positions = vec![];
    for name in columns.iter().map(fold) {
        let missing =
            || SqlError::new(sqlstate::UNDEFINED_COLUMN, format!("column \"{name}\" of relation \"{}\" does not exist", table.name));
        let position = table.column_index(&name).ok_or_else(missing)?;
        if positions.contains(&position) {
            return Err(SqlError::new(sqlstate::DUPLICATE_COLUMN, format!("column \"{name}\" specified more than once")));
        }
        positions.push(position);
    }
    match positions.iter().map(|&position| &table.columns[position]).find(|column| stored_expression(column).is_some()) {
        Some(column) => Err(SqlError::new(sqlstate::INVALID_COLUMN_REFERENCE, format!("column \"{}\" is a generated column", column.name))
            .with_detail("Generated columns cannot be used in COPY.")),
        None => Ok(positions),
    }
}
