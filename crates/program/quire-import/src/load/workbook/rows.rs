//! Collects a sheet's cells into rows, repeats the cells that are merged over several rows, and writes the rows as CSV.

use std::collections::BTreeSet;
use std::io::Write;
use std::ops::RangeInclusive;

use anyhow::{Result, ensure};
use calamine::Dimensions;

use super::{Position, ROWS_MAX, reference};
use crate::load::archive::RATIO_MAX;
use crate::load::lines::ROW_BYTES_MAX;

pub(super) struct Rows<'a> {
    out: &'a mut dyn Write,
    /// The bytes that may still be written. Many cells can refer to one long text.
    room: u64,
    columns: RangeInclusive<u32>,
    /// The ranges that are merged over several rows, in the order of their first cells.
    merges: Vec<Dimensions>,
    /// Whether merged cells are repeated by default, and not because the user has said so.
    is_guessed: bool,
    first_repeated: Option<Position>,
    /// The cell that was added last. Its row is not written yet.
    previous: Option<Position>,
    fields: Vec<Option<Field>>,
    row_bytes: usize,
    /// The line on which the next row begins. It is counted only while a row of totals is still to come.
    line: u64,
    rows_of_totals: BTreeSet<u32>,
    lines_of_totals: Vec<u64>,
}

#[derive(Clone)]
struct Field {
    /// The value as CSV has it.
    text: String,
    position: Position,
    last_row: u32,
    is_number: bool,
}

impl<'a> Rows<'a> {
    pub(super) fn new(out: &'a mut dyn Write, columns: RangeInclusive<u32>, rows_of_totals: BTreeSet<u32>, bytes_max: u64) -> Rows<'a> {
        Rows {
            out,
            room: bytes_max,
            fields: vec![None; columns.clone().count()],
            columns,
            merges: vec![],
            is_guessed: false,
            first_repeated: None,
            previous: None,
            row_bytes: 0,
            line: 1,
            rows_of_totals,
            lines_of_totals: vec![],
        }
    }

    /// Repeats the first cell of each range below it. A row without a value of its own stays empty, as below a title of two rows' height.
    pub(super) fn repeat_merged(&mut self, mut merges: Vec<Dimensions>, is_guessed: bool) {
        merges.retain(|merge| merge.start.0 < merge.end.0);
        merges.sort_unstable();
        self.merges = merges;
        self.is_guessed = is_guessed;
    }

    /// Adds the sheet's next cell that has a value.
    pub(super) fn add(&mut self, position: Position, text: String, is_number: bool) -> Result<()> {
        let (row, column) = position;
        let is_in_place = row < ROWS_MAX && self.columns.contains(&column) && self.previous < Some(position);
        ensure!(is_in_place, "the workbook is damaged: cell {} is out of order", reference(position));
        let previous_row = self.previous.map_or(0, |previous| previous.0);
        if row > previous_row {
            self.write_row(row - previous_row)?;
            for field in &mut self.fields {
                field.take_if(|field| field.last_row < row);
            }
            self.row_bytes = self.fields.iter().flatten().map(|field| field.text.len()).sum();
        }
        self.row_bytes += text.len();
        ensure!(self.row_bytes <= ROW_BYTES_MAX, "row {} is longer than {} MiB", row + 1, ROW_BYTES_MAX >> 20);
        let last_row = self.merges.binary_search_by_key(&position, |merge| merge.start).map_or(row, |at| self.merges[at].end.0);
        let at = (column - self.columns.start()) as usize;
        self.fields[at] = Some(Field { text, position, last_row, is_number });
        self.previous = Some(position);
        Ok(())
    }

    /// Writes the last row, and returns the lines on which the rows of totals begin.
    pub(super) fn finish(mut self, notes: &mut Vec<String>) -> Result<Vec<u64>> {
        self.write_row(1)?;
        if let Some(first) = self.first_repeated.map(reference) {
            notes.push(format!("cells that are merged over several rows are repeated in each, first {first} (--merged-cells)"));
        }
        Ok(self.lines_of_totals)
    }

    /// Writes the collected row, if there is one, and then this many line ends.
    fn write_row(&mut self, line_ends: u32) -> Result<()> {
        let mut text = String::new();
        if let Some((row, _)) = self.previous {
            if self.is_guessed {
                self.check_repeated(row)?;
            }
            if self.rows_of_totals.remove(&row) {
                self.lines_of_totals.push(self.line);
            }
            text = self.fields.iter().map(|field| field.as_ref().map_or("", |field| field.text.as_str())).collect::<Vec<_>>().join(",");
        }
        text.extend(std::iter::repeat_n('\n', line_ends as usize));
        if !self.rows_of_totals.is_empty() {
            self.line += (text.matches(['\r', '\n']).count() - text.matches("\r\n").count()) as u64;
        }
        let bytes = text.len() as u64;
        ensure!(bytes <= self.room, "it unpacks to more than {RATIO_MAX} times the workbook's size: save it as CSV");
        self.room -= bytes;
        Ok(self.out.write_all(text.as_bytes())?)
    }

    /// Fails at a repeated number that could be an amount, whose sum would grow. A number in the first column is a label, such as a year.
    fn check_repeated(&mut self, row: u32) -> Result<()> {
        for field in self.fields.iter().flatten().filter(|field| field.position.0 < row) {
            let is_label = !field.is_number || field.position.1 == *self.columns.start();
            ensure!(
                is_label,
                "the number in {} is merged over several rows, and could hold for each or be their total: give --merged-cells repeat or \
                 --merged-cells once",
                reference(field.position)
            );
            self.first_repeated.get_or_insert(field.position);
        }
        Ok(())
    }
}
