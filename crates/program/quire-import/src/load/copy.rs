//! The second pass: sends the files in one transaction, and finds the rows that the server rejects.

use std::cell::RefCell;
use std::io::Read;
use std::ops::Range;
use std::pin::pin;

use anyhow::{Context, Result, anyhow, ensure};
use bytes::Bytes;
use futures::SinkExt;
use parquet::arrow::ProjectionMask;
use quire_kit::task::wait;
use tokio_postgres::Client;
use tokio_postgres::error::{DbError, Severity, SqlState};

use super::modes::Mode;
use super::parquet_file::{self, ParquetFile};
use super::plan::{Input, Plan};
use super::progress::Progress;
use super::rejects::{self, BadRow, Refusal, Rejects};
use super::text_file::TextFile;
use super::value::Row;
use super::{merge, sequences};
use crate::connect::explained;
use crate::output::note;

/// The size of one COPY message: large enough that the overhead per message is negligible, small enough that the server works while the
/// file is read.
const CHUNK_BYTES: usize = 1 << 20;
/// The size of the rows that are held in memory with `--rejects`, to be sent again in parts if the server refuses one.
const SIFTED_BYTES: usize = 16 << 20;

/// Loads all input files into the target table in one transaction and returns the number of rows. After an error the transaction ends when
/// the connection closes.
pub(super) fn load(client: &Client, plan: &Plan, mode: &Mode, progress: &Progress) -> Result<u64> {
    let loader = Loader { client, plan, mode, progress };
    loader.begin("loading")?;
    let mut notes = vec![];
    let sent = match plan.rejects {
        Some(path) => loader.send_good_rows(Rejects::create(path)?, &mut notes),
        None => loader.send_all_rows(),
    };
    let rows = sent.context("nothing was loaded")?;
    if let Some(merge) = mode.merge() {
        loader.execute(&merge.drop_statement()).context("nothing was loaded")?;
    }
    match wait(client.batch_execute("COMMIT")) {
        Ok(()) => {
            if rows > 0 {
                notes.extend(sequences::advance(client, plan));
            }
            progress.clear();
            for note in notes {
                note!("note: {note}");
            }
            Ok(rows)
        }
        Err(error) if error.as_db_error().is_some_and(proves_rollback) => {
            Err(loader.located(error.into(), None, "COMMIT").context("nothing was loaded"))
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
    merge::key_error(error).unwrap_or_else(|| [Some(error.message()), error.detail()].into_iter().flatten().collect::<Vec<_>>().join(": "))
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

/// Consecutive rows of a text file, in a load that sets bad rows aside.
#[derive(Default)]
struct Chunk {
    /// Each row's line, its text in the file, and its text for COPY.
    rows: Vec<(u64, String, String)>,
    bad: Vec<BadRow>,
    bytes: usize,
}

struct Loader<'a> {
    client: &'a Client,
    plan: &'a Plan<'a>,
    mode: &'a Mode,
    progress: &'a Progress,
}

impl Loader<'_> {
    fn execute(&self, sql: &str) -> Result<()> {
        wait(self.client.batch_execute(sql)).map_err(explained)
    }

    fn begin(&self, phase: &'static str) -> Result<()> {
        self.progress.begin(phase, self.plan.inputs.iter().map(|input| input.source.bytes).sum());
        self.execute("BEGIN")?;
        self.plan.create.iter().try_for_each(|create| self.execute(create))?;
        self.mode.begin(self.client, self.plan)
    }

    /// Runs one COPY with the chunks that `produce` sends, and returns the number of rows.
    fn copy(&self, input: &Input, produce: impl FnOnce(&mut dyn FnMut(Bytes) -> Result<()>) -> Result<()>) -> Result<u64> {
        let table = self.mode.merge().map_or(&self.plan.table, |merge| &merge.staging);
        let mut sink = pin!(wait(self.client.copy_in(&self.plan.copy_statement(table, input))).map_err(explained)?);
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

    /// In a merge, moves the rows that were sent into the target table. They have the columns of `input`.
    fn move_staged_rows(&self, input: &Input) -> Result<()> {
        let Some(merge) = self.mode.merge() else { return Ok(()) };
        Ok(wait(self.client.batch_execute(&merge.move_statements(self.plan, input)))?)
    }

    /// Sends all files, and fails at a bad row. Returns the number of rows.
    fn send_all_rows(&self) -> Result<u64> {
        let mut rows = 0;
        // A MERGE may read the whole table, so files with the same columns share one.
        for inputs in self.plan.inputs.chunk_by(|a, b| a.column_set() == b.column_set()) {
            for input in inputs {
                rows += self.send(input).map_err(|error| self.located(error, Some(input), &input.source.name))?;
            }
            self.move_staged_rows(&inputs[0]).map_err(|error| self.located(error, None, "MERGE"))?;
        }
        Ok(rows)
    }

    /// Sends all files, and sets their bad rows aside. Returns the number of rows that were loaded.
    fn send_good_rows(&self, mut rejects: Rejects, notes: &mut Vec<String>) -> Result<u64> {
        // A constraint that is checked only at the commit would refuse all rows.
        self.execute("SET CONSTRAINTS ALL IMMEDIATE; SAVEPOINT attempt")?;
        let mut rows = 0;
        for input in &self.plan.inputs {
            let sent = match &input.text {
                Some(text) => self.sift_text(input, text, &mut rejects),
                None => self.sift_parquet(input, &mut rejects),
            };
            rows += sent.with_context(|| input.source.name.clone())?;
        }
        let sql = "SELECT 1 FROM pg_catalog.pg_constraint WHERE conrelid = to_regclass($1::text) AND confrelid = conrelid LIMIT 1";
        if rejects.count > 0 && wait(self.client.query_opt(sql, &[&self.plan.table])).map_err(explained)?.is_some() {
            notes.push("the table refers to itself, so a row may be set aside only because it refers to a later row: load it again".into());
        }
        let has_rejects = rejects.count > 0;
        let summary = rejects.finish()?;
        ensure!(rows > 0 || !has_rejects, "every row is bad: {summary}, where the column error says why");
        notes.push(summary);
        Ok(rows)
    }

    /// Ends an attempt to send rows: keeps them and adds their number to `loaded`, or takes them back if the server has refused one.
    fn settle(&self, input: &Input, sent: Result<u64>, loaded: &mut u64) -> Result<Option<Refusal>> {
        let failure = match sent.and_then(|rows| self.move_staged_rows(input).map(|()| rows)) {
            Ok(rows) => {
                *loaded += rows;
                return self.execute("RELEASE attempt; SAVEPOINT attempt").map(|()| None);
            }
            Err(failure) => failure,
        };
        let Some(error) = refusal(&failure).filter(|error| is_about_a_row(error)) else {
            return Err(failure.downcast().map_or_else(|other| other, explained));
        };
        self.execute("ROLLBACK TO attempt")?;
        let context = row_in_context(error);
        let column = context.and_then(|(_, column)| column.strip_prefix(", ")).map(|column| format!("{column}: ")).unwrap_or_default();
        let position = context.and_then(|(row, _)| (row as usize).checked_sub(1));
        Ok(Some(Refusal { error: format!("{column}{}", described(error)), position }))
    }

    fn sift_text(&self, input: &Input, text: &TextFile, rejects: &mut Rejects) -> Result<u64> {
        let mut loaded = 0;
        let mut flush = |Chunk { rows, mut bad, .. }: Chunk| -> Result<()> {
            let refused = rejects::sift(rows.len(), &mut |range| {
                let data: String = rows[range].iter().map(|(_, _, data)| data.as_str()).collect();
                self.settle(input, self.copy(input, |send| send(data.into())), &mut loaded)
            })?;
            bad.extend(refused.into_iter().map(|(at, error)| BadRow { line: rows[at].0, error, text: rows[at].1.clone() }));
            rejects.add(&input.source.name, bad)
        };
        let mut chunk = Chunk::default();
        // Both of the reader's callbacks add to the chunk.
        let add = RefCell::new(|line: u64, text: &str, data: Result<String>| -> Result<()> {
            chunk.bytes += text.len() + data.as_ref().map_or(0, String::len) + size_of::<BadRow>();
            match data {
                Ok(data) => chunk.rows.push((line, text.to_string(), data)),
                Err(error) => chunk.bad.push(BadRow { line, error: format!("{error:#}"), text: text.to_string() }),
            }
            if chunk.bytes >= SIFTED_BYTES { flush(std::mem::take(&mut chunk)) } else { Ok(()) }
        });
        let mut each = |row: Row, text: &str| {
            let mut data = String::new();
            let written = self.plan.write_row(input, &row, &mut data);
            (*add.borrow_mut())(row.line, text, written.map(|()| data))
        };
        text.read(&input.source, self.progress, &mut each, &mut |line, text, error| (*add.borrow_mut())(line, text, Err(error)))?;
        flush(chunk)?;
        Ok(loaded)
    }

    /// Sends a Parquet file as it is, and in parts only if the server refuses one of its rows.
    fn sift_parquet(&self, input: &Input, rejects: &mut Rejects) -> Result<u64> {
        let (mut loaded, mut first) = (0, 1);
        let Some(whole) = self.settle(input, self.send(input), &mut loaded)? else { return Ok(loaded) };
        let batches = rejects::exact_batches(ParquetFile::open(self.plan.parquet(input)?)?).context(whole.error)?;
        for batch in batches {
            let (batch, mut bad) = (batch?, vec![]);
            let refused = rejects::sift(batch.num_rows(), &mut |range| {
                let data = parquet_file::encode(&batch.slice(range.start, range.len()))?;
                self.settle(input, self.copy(input, |send| send(data)), &mut loaded)
            })?;
            for (at, error) in refused {
                bad.push(BadRow { line: first + at as u64, error, text: rejects::batch_text(&batch, at)? });
            }
            rejects.add(&input.source.name, bad)?;
            first += batch.num_rows() as u64;
        }
        Ok(loaded)
    }

    /// Reads a text file and calls `each` with chunks of rows in COPY's text format, and with the rows' line numbers in the file.
    fn chunks(&self, input: &Input, text: &TextFile, each: &mut dyn FnMut(String, Vec<u64>) -> Result<()>) -> Result<()> {
        let (mut chunk, mut lines) = (String::new(), vec![]);
        let mut add = |row: Row, _: &str| -> Result<()> {
            if chunk.len() >= CHUNK_BYTES {
                each(std::mem::take(&mut chunk), std::mem::take(&mut lines))?;
            }
            lines.push(row.line);
            self.plan.write_row(input, &row, &mut chunk)
        };
        text.read(&input.source, self.progress, &mut add, &mut |_, _, error| Err(error))?;
        each(chunk, lines)
    }

    /// Adds to an error the file and the line of the row that caused it, or else `place`. `input` is the file if its COPY has failed.
    fn located(&self, error: anyhow::Error, input: Option<&Input>, place: &str) -> anyhow::Error {
        let searched = refusal(&error).map_or(Ok(()), |refusal| match (input, row_in_context(refusal)) {
            (Some(input), Some((row, _))) => self.count_to(input, row, refusal),
            _ if is_about_a_row(refusal) && self.plan.rejects.is_none() => self.replay(refusal),
            _ => Ok(()),
        });
        self.progress.clear();
        match searched {
            Err(found) if found.is::<RejectedRow>() => return found,
            Err(failure) => note!("note: the search for the row failed: {failure:#}"),
            Ok(()) => {}
        }
        let error = error.downcast().map_or_else(|other| other, explained);
        error.context(place.to_string())
    }

    /// Finds the file's line for the row number `wanted` that the server reported, and fails with it as [`RejectedRow`].
    fn count_to(&self, input: &Input, wanted: u64, error: &DbError) -> Result<()> {
        let Some(text) = &input.text else { return Err(found(input, wanted, error)) };
        self.progress.begin("searching", input.source.bytes);
        let mut count = 0;
        let mut each = |row: Row, _: &str| {
            count += 1;
            if count == wanted { Err(found(input, row.line, error)) } else { Ok(()) }
        };
        text.read(&input.source, self.progress, &mut each, &mut |_, _, error| Err(error))?;
        Ok(())
    }

    /// Searches for the row behind an error without a line number, as when the server checks constraints for many rows at once. Resends the
    /// rows chunk by chunk in a transaction that never commits, and fails with [`RejectedRow`] at the first rejected row.
    fn replay(&self, error: &DbError) -> Result<()> {
        self.progress.clear();
        note!("note: searching for the row behind this error: {}", described(error));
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
            if let Err(failure) = self.copy(input, |send| send(encode(start..end)?)).and_then(|_| self.move_staged_rows(input)) {
                let Some(error) = refusal(&failure).filter(|error| is_about_a_row(error) && start < end) else { return Err(failure) };
                if end - start == 1 {
                    // A row that references a later row fails only here, where it is sent without that row.
                    let is_reference = *error.code() == SqlState::FOREIGN_KEY_VIOLATION;
                    let is_same_class = error.code().code().get(..2) == original.code().code().get(..2);
                    let is_same = if is_reference { error.detail() == original.detail() } else { is_same_class };
                    let error = is_same.then_some(error);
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
