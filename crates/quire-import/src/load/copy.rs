//! The second pass: sends the files in one transaction, and finds the line of a row that the server rejects.

use std::io::Read;
use std::ops::Range;
use std::pin::pin;

use anyhow::{Context, Result, anyhow};
use bytes::Bytes;
use futures::SinkExt;
use parquet::arrow::ProjectionMask;
use quire_kit::task::wait;
use tokio_postgres::Client;
use tokio_postgres::error::{DbError, Severity, SqlState};

use super::parquet_file::{self, ParquetFile};
use super::plan::{Input, Plan};
use super::progress::Progress;
use super::text_file::TextFile;
use crate::connect::explained;

/// The size of one COPY message: large enough that the overhead per message is negligible, small enough that the server works while the
/// file is read.
const CHUNK_BYTES: usize = 1 << 20;

/// Loads all input files into the target table in one transaction and returns the number of rows. After an error the transaction ends when
/// the connection closes.
pub(super) fn load(client: &Client, plan: &Plan, progress: &Progress) -> Result<u64> {
    let loader = Loader { client, plan, progress };
    loader.begin("loading")?;
    let mut rows = 0;
    for input in &plan.inputs {
        rows += loader.send(input).map_err(|error| loader.located(error, Some(input)).context("nothing was loaded"))?;
    }
    match wait(client.batch_execute("COMMIT")) {
        Ok(()) => Ok(rows),
        Err(error) if error.as_db_error().is_some_and(proves_rollback) => {
            Err(loader.located(error.into(), None).context("nothing was loaded"))
        }
        Err(error) => Err(explained(error).context("either all rows were loaded or none: look at the table before you try again")),
    }
}

fn proves_rollback(error: &DbError) -> bool {
    error.parsed_severity() == Some(Severity::Error) && (is_about_a_row(error) || *error.code() == SqlState::T_R_SERIALIZATION_FAILURE)
}

/// Whether a server error is caused by a row's data: a data exception, a constraint violation, or an exception raised by a trigger.
fn is_about_a_row(error: &DbError) -> bool {
    let classes = [SqlState::DATA_EXCEPTION, SqlState::INTEGRITY_CONSTRAINT_VIOLATION, SqlState::PLPGSQL_ERROR];
    classes.iter().any(|class| error.code().code().starts_with(&class.code()[..2])) && *error.code() != SqlState::BAD_COPY_FILE_FORMAT
}

fn refusal(error: &anyhow::Error) -> Option<&DbError> {
    error.downcast_ref::<tokio_postgres::Error>()?.as_db_error()
}

/// Extracts the row number and the column part from an error context such as `COPY t, line 3, column c: "x"`.
fn row_in_context(error: &DbError) -> Option<(u64, &str)> {
    let (_, rest) = error.where_()?.lines().find(|line| line.starts_with("COPY "))?.split_once(", line ")?;
    let (row, rest) = rest.split_at(rest.bytes().take_while(u8::is_ascii_digit).count());
    Some((row.parse().ok()?, rest.split(": ").next()?))
}

/// Formats a server error's message and detail. Omits the context, whose line number does not refer to the file.
fn described(error: &DbError) -> String {
    [Some(error.message()), error.detail()].into_iter().flatten().collect::<Vec<_>>().join(": ")
}

/// The error that describes the row that the server rejected. It ends the pass that searches the files for the row.
#[derive(Debug)]
struct RejectedRow(String);

impl std::fmt::Display for RejectedRow {
    fn fmt(&self, formatter: &mut std::fmt::Formatter) -> std::fmt::Result {
        formatter.write_str(&self.0)
    }
}

fn found(input: &Input, line: u64, error: &DbError) -> anyhow::Error {
    let unit = if input.text.is_some() { "line" } else { "row" };
    let column = row_in_context(error).map_or("", |(_, column)| column);
    anyhow!(RejectedRow(format!("{}: {unit} {line}{column}: {}", input.source.name, described(error))))
}

struct Loader<'a> {
    client: &'a Client,
    plan: &'a Plan<'a>,
    progress: &'a Progress,
}

impl Loader<'_> {
    fn execute(&self, sql: &str) -> Result<()> {
        wait(self.client.batch_execute(sql)).map_err(explained)
    }

    fn begin(&self, phase: &'static str) -> Result<()> {
        self.progress.begin(phase, self.plan.inputs.iter().map(|input| input.source.bytes).sum());
        self.execute("BEGIN")?;
        self.plan.create.iter().try_for_each(|create| self.execute(create))
    }

    /// Runs one COPY with the chunks that `produce` sends, and returns the number of rows.
    fn copy(&self, input: &Input, produce: impl FnOnce(&mut dyn FnMut(Bytes) -> Result<()>) -> Result<()>) -> Result<u64> {
        let mut sink = pin!(wait(self.client.copy_in(&self.plan.copy_statement(input))).map_err(explained)?);
        produce(&mut |chunk| Ok(wait(sink.send(chunk))?))?;
        Ok(wait(sink.finish())?)
    }

    fn send(&self, input: &Input) -> Result<u64> {
        self.copy(input, |send| {
            if let Some(text) = &input.text {
                return self.chunks(input, text, &mut |chunk, _| send(chunk.into()));
            }
            let mut file = self.progress.counting(self.plan.parquet(input)?);
            loop {
                let mut chunk = Vec::with_capacity(CHUNK_BYTES);
                if file.by_ref().take(CHUNK_BYTES as u64).read_to_end(&mut chunk)? == 0 {
                    return Ok(());
                }
                send(chunk.into())?;
            }
        })
    }

    /// Reads a text file and calls `each` with chunks of rows in COPY's text format, and with the rows' line numbers in the file.
    fn chunks(&self, input: &Input, text: &TextFile, each: &mut dyn FnMut(String, Vec<u64>) -> Result<()>) -> Result<()> {
        let (mut chunk, mut lines) = (String::new(), vec![]);
        text.read(&input.source, self.progress, &mut |row| {
            if chunk.len() >= CHUNK_BYTES {
                each(std::mem::take(&mut chunk), std::mem::take(&mut lines))?;
            }
            lines.push(row.line);
            self.plan.write_row(input, &row, &mut chunk)
        })?;
        each(chunk, lines)
    }

    /// Adds the file name to an error, and the line number if a row caused the error. `input` is `None` for an error of the COMMIT.
    fn located(&self, error: anyhow::Error, input: Option<&Input>) -> anyhow::Error {
        let searched = refusal(&error).map_or(Ok(()), |refusal| match (input, row_in_context(refusal)) {
            (Some(input), Some((row, _))) => self.count_to(input, row, refusal),
            _ if is_about_a_row(refusal) => self.replay(refusal),
            _ => Ok(()),
        });
        self.progress.clear();
        match searched {
            Err(found) if found.is::<RejectedRow>() => return found,
            Err(failure) => eprintln!("note: the search for the row failed: {failure:#}"),
            Ok(()) => {}
        }
        let error = error.downcast().map_or_else(|other| other, explained);
        error.context(input.map_or("COMMIT", |input| &input.source.name).to_string())
    }

    /// Finds the file's line for the row number `wanted` that the server reported, and fails with it as [`RejectedRow`].
    fn count_to(&self, input: &Input, wanted: u64, error: &DbError) -> Result<()> {
        let Some(text) = &input.text else { return Err(found(input, wanted, error)) };
        self.progress.begin("searching", input.source.bytes);
        let mut count = 0;
        text.read(&input.source, self.progress, &mut |row| {
            count += 1;
            if count == wanted { Err(found(input, row.line, error)) } else { Ok(()) }
        })?;
        Ok(())
    }

    /// Searches for the row behind an error without a line number, as when the server checks constraints for many rows at once. Resends the
    /// rows chunk by chunk in a transaction that never commits, and fails with [`RejectedRow`] at the first rejected row.
    fn replay(&self, error: &DbError) -> Result<()> {
        self.progress.clear();
        eprintln!("note: searching for the row behind this error: {}", described(error));
        self.execute("ROLLBACK")?;
        self.begin("searching")?;
        self.execute("SET CONSTRAINTS ALL IMMEDIATE")?;
        for input in &self.plan.inputs {
            if let Some(text) = &input.text {
                self.chunks(input, text, &mut |chunk, lines| {
                    let rows: Vec<&str> = chunk.split_inclusive('\n').collect();
                    self.bisect(input, error, &lines, &|range| Ok(rows[range].concat().into()))
                })?;
                continue;
            }
            let mut numbers = 1..;
            for batch in ParquetFile::open(self.plan.parquet(input)?)?.batches(ProjectionMask::all())? {
                let batch = batch?;
                let numbers: Vec<u64> = numbers.by_ref().take(batch.num_rows()).collect();
                self.bisect(input, error, &numbers, &|range| parquet_file::encode(&batch.slice(range.start, range.len())))?;
            }
        }
        Ok(())
    }

    /// Finds a chunk's first rejected row by sending its rows and halving each range that fails. Accepted rows are not rolled back, because
    /// a later row may duplicate their keys.
    fn bisect(&self, input: &Input, original: &DbError, lines: &[u64], encode: &dyn Fn(Range<usize>) -> Result<Bytes>) -> Result<()> {
        let mut ranges = vec![(0, lines.len())];
        while let Some((start, end)) = ranges.pop() {
            self.execute("SAVEPOINT chunk")?;
            if let Err(failure) = self.copy(input, |send| send(encode(start..end)?)) {
                let Some(error) = refusal(&failure).filter(|error| is_about_a_row(error) && start < end) else { return Err(failure) };
                if end - start == 1 {
                    // A row that references a later row fails only here, where it is sent without that row.
                    let is_reference = *error.code() == SqlState::FOREIGN_KEY_VIOLATION;
                    let is_same_class = error.code().code().get(..2) == original.code().code().get(..2);
                    let error = Some(error).filter(|_| if is_reference { error.detail() == original.detail() } else { is_same_class });
                    return Err(found(input, lines[start], error.context("the rows fail differently when they are sent apart")?));
                }
                self.execute("ROLLBACK TO chunk")?;
                ranges.extend([(start.midpoint(end), end), (start, start.midpoint(end))]);
            }
            self.execute("RELEASE chunk")?;
        }
        Ok(())
    }
}
