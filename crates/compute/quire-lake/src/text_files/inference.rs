//! Infers the columns of files from their beginnings.

use std::collections::HashMap;

use quire_error::SqlError;
use quire_types::SqlType;
use quire_types::json::{members, plain};
use quire_values::{TimeContext, parse_text};

use crate::errors::damaged;
use crate::text_files::csv::{COLUMNS_MAX, too_many_columns};
use crate::text_files::guess::Guess;
use crate::text_files::records::{Format, Records};
use crate::text_files::{TextOptions, column_names};

/// How much of a file's content is examined, unless that has no row yet. It is some thousand rows, and takes milliseconds.
const SAMPLE_BYTES: usize = 1 << 20;

/// The columns that some records have, in the order of their appearance.
#[derive(Default)]
pub(super) struct Sample {
    columns: Vec<(String, Guess)>,
    positions: HashMap<String, usize>,
}

impl Sample {
    /// Returns the names and types of the columns that any of the samples has. `path` names a file for errors.
    pub(super) fn columns_of(samples: Vec<Sample>, path: &str) -> Result<Vec<(String, SqlType)>, SqlError> {
        let mut all = Sample::default();
        for (name, guess) in samples.into_iter().flat_map(|sample| sample.columns) {
            let known = all.guess_of(&name, path)?;
            *known = known.and(guess);
        }
        if all.columns.is_empty() {
            return Err(damaged(path, "it shows no columns").with_hint("Give the columns, as in AS t(a integer, b text)."));
        }
        let names = column_names(&all.columns.iter().map(|(name, _)| name.as_str()).collect::<Vec<_>>());
        Ok(names.into_iter().zip(all.columns.iter().map(|(_, guess)| guess.ty())).collect())
    }

    /// Returns the guess for a column, which is added if it is new.
    fn guess_of(&mut self, name: &str, path: &str) -> Result<&mut Guess, SqlError> {
        let position = match self.positions.get(name) {
            Some(position) => *position,
            None if self.columns.len() == COLUMNS_MAX => return Err(too_many_columns(path)),
            None => {
                self.positions.insert(name.into(), self.columns.len());
                self.columns.push((name.into(), Guess::Nothing));
                self.columns.len() - 1
            }
        };
        Ok(&mut self.columns[position].1)
    }
}

/// Takes the pieces of one file until it has enough for a sample.
pub(super) struct Sampler {
    records: Records,
    sample: Sample,
    /// Whether the first line of a CSV file is taken for a header only by default.
    assumes_header: bool,
    time_context: TimeContext<'static>,
    bytes: usize,
    rows: usize,
}

impl Sampler {
    pub(super) fn new(path: &str, options: &TextOptions) -> Result<Sampler, SqlError> {
        Ok(Sampler {
            records: Records::new(path, options)?,
            sample: Sample::default(),
            assumes_header: options.header.is_none(),
            time_context: TimeContext::new("UTC", 0),
            bytes: 0,
            rows: 0,
        })
    }

    pub(super) fn has_enough(&self) -> bool {
        self.records.is_complete || self.bytes >= SAMPLE_BYTES && self.rows > 0
    }

    /// Takes the file's next piece, or `None` at its end.
    pub(super) fn push(&mut self, piece: Option<&[u8]>) -> Result<(), SqlError> {
        self.bytes += piece.map_or(0, <[u8]>::len);
        let fields = self.records.push(piece)?;
        match &mut self.records.format {
            Format::Csv(file) => {
                let Some(fields) = fields else { return Ok(()) };
                self.rows += fields.row_count();
                for (position, name) in file.names().iter().enumerate() {
                    let known = self.sample.guess_of(name, &self.records.path)?;
                    // Some programs quote every field, also one without a value.
                    for field in fields.column(position).iter().flatten().filter(|field| !field.is_empty()) {
                        *known = known.and(confirmed(Guess::of_field(field), field, &self.time_context));
                    }
                }
            }
            Format::Json(file) => {
                while let Some(object) = file.next_object()? {
                    self.rows += 1;
                    for (key, value) in members(object.text) {
                        let known = self.sample.guess_of(&plain(key), &self.records.path)?;
                        *known = known.and(confirmed(Guess::of_json(value), value.trim_matches('"'), &self.time_context));
                    }
                }
            }
        }
        Ok(())
    }

    pub(super) fn finish(self) -> Result<Sample, SqlError> {
        let looks_like_value =
            |name: &str, guess: Guess| Guess::leading_to(guess.ty()).is_some() && guess.and(Guess::of_field(name)) == guess;
        if matches!(self.records.format, Format::Csv(_))
            && self.assumes_header
            && let Some((name, _)) = self.sample.columns.iter().find(|(name, guess)| looks_like_value(name, *guess))
        {
            let error =
                damaged(&self.records.path, format!("line 1 may be a header or a row, since \"{name}\" looks like the values below it"));
            return Err(error.with_hint("Give header => true or header => false."));
        }
        Ok(self.sample)
    }
}

/// Returns the guess if its type accepts the text, which it does not for a date such as 0000-00-00.
fn confirmed(guess: Guess, text: &str, time_context: &TimeContext<'_>) -> Guess {
    let may_be_refused = matches!(guess, Guess::Decimal | Guess::Date | Guess::Timestamp | Guess::Timestamptz);
    if may_be_refused && parse_text(guess.ty(), text, time_context).is_err() { Guess::Text } else { guess }
}
