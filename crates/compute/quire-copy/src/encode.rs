//! Encodes Arrow columns as CopyData messages.

use arrow::array::{Array, ArrayRef};
use arrow::datatypes::{DataType, Field, Schema};
use arrow::record_batch::RecordBatch;
use quire_error::{SqlError, sqlstate};
use quire_functions::functions::as_json;
use quire_kit::cancel;
use quire_operators::errors::datafusion_error;
use quire_types::json::quoted;
use quire_types::{ColumnDef, ColumnId, SqlType};
use quire_values::encodings::Encoding;
use quire_values::{Output, Printer, Style, TimeContext};

use crate::decode_binary::SIGNATURE;
use crate::encode_arrow::ArrowEncoder;
use crate::encode_parquet::ParquetEncoder;
use crate::options::{CopyFormat, CopyOptions, Dialect, Header, positions};
use crate::part::{COPY_DATA, CopyPart, part};
use crate::source::UTF8_MARK;

/// The end-of-data marker: a reader of COPY data stops at a line that has only this.
const END_OF_DATA: &[u8] = b"\\.";

/// Encodes batches of one schema in a format of COPY TO.
pub struct CopyEncoder {
    format: CopyFormat,
    dialect: Dialect,
    numerals_are_plain: bool,
    header: bool,
    names: Vec<String>,
    types: Vec<SqlType>,
    force_quote: Vec<bool>,
    time_context: TimeContext<'static>,
    parquet: Option<Box<ParquetEncoder>>,
    arrow: Option<Box<ArrowEncoder>>,
    style: Style,
    /// The encoding that the client wants, or `None` for UTF-8.
    encoding: Option<Encoding>,
    /// Whether no COPY output has been written yet.
    begins: bool,
}

impl CopyEncoder {
    pub fn new(options: CopyOptions, schema: &Schema, style: Style, time_context: TimeContext<'static>) -> Result<CopyEncoder, SqlError> {
        let names: Vec<String> = schema.fields().iter().map(|f| f.name().clone()).collect();
        let types: Vec<SqlType> = schema.fields().iter().map(|f| SqlType::of_field(f).unwrap_or(SqlType::Text)).collect();
        let columns: Vec<ColumnDef> = names.iter().zip(&types).map(|(name, ty)| ColumnDef::new(ColumnId(0), name, *ty)).collect();
        let has_names = matches!(options.format, CopyFormat::Json | CopyFormat::Parquet | CopyFormat::Arrow);
        if let Some(at) = (0..names.len()).find(|at| has_names && names[..*at].contains(&names[*at])) {
            return Err(SqlError::new(sqlstate::DUPLICATE_COLUMN, format!("column \"{}\" specified more than once", names[at])));
        }
        let new_parquet = || ParquetEncoder::new(&names, &types, options.compression).map(Box::new);
        let parquet = (options.format == CopyFormat::Parquet).then(new_parquet).transpose()?;
        let arrow = (options.format == CopyFormat::Arrow).then(|| ArrowEncoder::new(&names, &types).map(Box::new)).transpose()?;
        let dialect = Dialect::new(&options)?;
        Ok(CopyEncoder {
            time_context,
            parquet,
            arrow,
            format: options.format,
            numerals_are_plain: numerals_are_plain(&dialect),
            dialect,
            header: options.header != Header::Absent,
            force_quote: positions(&options.force_quote, &columns)?,
            names,
            types,
            style,
            encoding: options.encoding()?.filter(|encoding| !encoding.is_utf8()),
            begins: true,
        })
    }

    /// Encodes what precedes the rows: the schema of an Arrow stream, or the line that the HEADER option asks for. It may be empty.
    pub fn header(&mut self) -> Result<CopyPart, SqlError> {
        if let Some(arrow) = &mut self.arrow {
            return arrow.header();
        }
        let mut out = Output::default();
        if self.header {
            let body = out.begin_message(COPY_DATA);
            for (i, name) in self.names.iter().enumerate() {
                if i > 0 {
                    out.put([self.dialect.delimiter]);
                }
                out.append(|out| self.field(name.as_bytes(), i, false, out));
            }
            self.end_line(body, &mut out)?;
        }
        Ok(part(out, usize::from(self.header), 0))
    }

    /// Encodes the first rows of a batch, as many as fill one chunk of COPY output.
    pub fn encode(&mut self, batch: &RecordBatch) -> Result<CopyPart, SqlError> {
        cancel::check()?;
        let rows = batch.num_rows();
        if let Some(parquet) = &mut self.parquet {
            return pieces(&parquet.encode(batch)?, rows);
        }
        if let Some(arrow) = &mut self.arrow {
            return arrow.encode(batch);
        }
        if self.format == CopyFormat::Json {
            return self.objects(batch);
        }
        let printers: Vec<Printer<'_>> =
            batch.columns().iter().zip(&self.types).map(|(array, ty)| Printer::new(array, *ty, self.style)).collect();
        let (mut out, mut row) = (Output::for_values(rows * printers.len()), 0);
        while row < rows && !out.is_full() {
            match self.format {
                CopyFormat::Binary => self.tuple(&printers, row, &mut out)?,
                _ => self.line(&printers, row, &mut out)?,
            }
            row += 1;
        }
        Ok(part(out, row, row))
    }

    /// Writes one row in the binary format.
    fn tuple(&mut self, printers: &[Printer<'_>], row: usize, out: &mut Output) -> Result<(), SqlError> {
        let body = self.begin_binary(out);
        out.put((printers.len() as i16).to_be_bytes());
        for printer in printers {
            let start = out.begin_value();
            if !printer.is_null(row) {
                printer.write_binary(row, out);
                out.end_value(start);
            }
        }
        Ok(out.end_message(body)?)
    }

    /// Writes one row in the text or CSV format. Each value is written in place, and rewritten if it may need quotes or escapes.
    fn line(&mut self, printers: &[Printer<'_>], row: usize, out: &mut Output) -> Result<(), SqlError> {
        let body = out.begin_message(COPY_DATA);
        for (i, printer) in printers.iter().enumerate() {
            if i > 0 {
                out.put([self.dialect.delimiter]);
            }
            if printer.is_null(row) {
                out.put_slice(&self.dialect.null);
                continue;
            }
            let start = out.end();
            let is_numeral = printer.write_text(row, out);
            let is_plain = (is_numeral && self.numerals_are_plain) || !self.may_be_special(start, out);
            if !is_plain || self.force_quote[i] {
                out.append(|out| {
                    let value = out.split_off(start);
                    self.field(&value, i, self.force_quote[i], out);
                });
            }
        }
        self.end_line(body, out)
    }

    /// Whether the value written from `start` on may need quotes or escapes, FORCE_QUOTE aside.
    fn may_be_special(&self, start: usize, out: &mut Output) -> bool {
        let (dialect, length) = (&self.dialect, out.end() - start);
        let may_be_reserved = dialect.csv && (length == dialect.null.len() || (self.names.len() == 1 && length == END_OF_DATA.len()));
        self.begins || may_be_reserved || out.has_control_or(start, [dialect.delimiter, if dialect.csv { dialect.quote } else { b'\\' }])
    }

    /// Encodes a batch as JSON Lines: each row as `row_to_json` writes it.
    fn objects(&mut self, batch: &RecordBatch) -> Result<CopyPart, SqlError> {
        let column = |(values, ty): (&ArrayRef, &SqlType)| {
            // Composite values arrive as their fields, and object identifiers as their names.
            let is_converted = matches!(ty.element().unwrap_or(*ty), SqlType::Composite(_) | SqlType::Reg(_));
            let field = if is_converted { Field::new("", DataType::Null, true) } else { ty.field("", true) };
            as_json(values, &field.with_data_type(values.data_type().clone()), &self.time_context).map_err(datafusion_error)
        };
        let columns = batch.columns().iter().zip(&self.types).map(column).collect::<Result<Vec<_>, _>>()?;
        let (keys, mut out) = (self.names.iter().map(|name| quoted(name)).collect::<Vec<_>>(), Output::default());
        for row in 0..batch.num_rows() {
            let members: Vec<String> =
                keys.iter().zip(&columns).map(|(key, values)| format!("{key}:{}", values[row].as_deref().unwrap_or("null"))).collect();
            let body = out.begin_message(COPY_DATA);
            // A value of `json` keeps the line ends between its parts.
            out.put_slice(format!("{{{}}}", members.join(",")).replace(['\n', '\r'], " ").as_bytes());
            self.end_line(body, &mut out)?;
        }
        Ok(part(out, batch.num_rows(), batch.num_rows()))
    }

    /// Encodes the end of the data: the binary trailer, or the rest of a Parquet file or an Arrow stream.
    pub fn finish(&mut self) -> Result<CopyPart, SqlError> {
        if let Some(parquet) = self.parquet.take() {
            return pieces(&parquet.finish()?, 0);
        }
        if let Some(arrow) = self.arrow.take() {
            return arrow.finish();
        }
        let (mut out, has_trailer) = (Output::default(), self.format == CopyFormat::Binary);
        if has_trailer {
            let body = self.begin_binary(&mut out);
            out.put([0xff, 0xff]);
            out.end_message(body)?;
        }
        Ok(part(out, usize::from(has_trailer), 0))
    }

    /// Begins a message of binary COPY, and returns the position of its body. As in PostgreSQL, the signature goes with the first row, or
    /// with the trailer if there is none: clients rely on one row in each message.
    fn begin_binary(&mut self, out: &mut Output) -> usize {
        let body = out.begin_message(COPY_DATA);
        if std::mem::take(&mut self.begins) {
            out.put_slice(SIGNATURE);
            out.put([0; 8]);
        }
        body
    }

    /// Ends the line that begins at `body`, and converts it to the client's encoding.
    fn end_line(&mut self, body: usize, out: &mut Output) -> Result<(), SqlError> {
        self.begins = false;
        out.put(*b"\n");
        if let Some(encoding) = &self.encoding {
            out.append(|out| {
                if out[body..].is_ascii() {
                    return Ok(());
                }
                let line = out.split_off(body);
                encoding.encode(&String::from_utf8_lossy(&line), out)
            })?;
        }
        Ok(out.end_message(body)?)
    }

    /// Appends a value with the quotes or escapes that it needs.
    fn field(&self, value: &[u8], column: usize, force_quote: bool, out: &mut Vec<u8>) {
        let dialect = &self.dialect;
        // At the very beginning it would be taken for a byte order mark, and not for a part of the value.
        let is_mark = self.begins && column == 0 && value.starts_with(UTF8_MARK);
        if dialect.csv {
            let special = |b: &u8| *b == dialect.delimiter || *b == dialect.quote || *b == b'\n' || *b == b'\r';
            let alone = self.names.len() == 1 && value == END_OF_DATA;
            if !force_quote && !alone && !is_mark && value != dialect.null && !value.iter().any(special) {
                out.extend_from_slice(value);
                return;
            }
            out.push(dialect.quote);
            for byte in value {
                if *byte == dialect.quote || *byte == dialect.escape {
                    out.push(dialect.escape);
                }
                out.push(*byte);
            }
            out.push(dialect.quote);
            return;
        }
        let value = if is_mark { &value[UTF8_MARK.len()..] } else { value };
        if is_mark {
            out.extend_from_slice(b"\\357\\273\\277");
        }
        for byte in value {
            match byte {
                b'\\' => out.extend_from_slice(b"\\\\"),
                8 => out.extend_from_slice(b"\\b"),
                12 => out.extend_from_slice(b"\\f"),
                b'\n' => out.extend_from_slice(b"\\n"),
                b'\r' => out.extend_from_slice(b"\\r"),
                b'\t' => out.extend_from_slice(b"\\t"),
                11 => out.extend_from_slice(b"\\v"),
                byte if *byte == dialect.delimiter => out.extend_from_slice(&[b'\\', *byte]),
                byte => out.push(*byte),
            }
        }
    }
}

/// Whether numbers and other values made of [`Printer::NUMERAL_CHARACTERS`] never need quotes or escapes in this COPY format.
fn numerals_are_plain(dialect: &Dialect) -> bool {
    let in_numerals = |byte: &u8| Printer::NUMERAL_CHARACTERS.contains(byte);
    ![dialect.delimiter, dialect.quote].iter().chain(dialect.null.first()).any(in_numerals)
}

/// Splits the bytes of a file into CopyData messages that are small enough for any client.
fn pieces(bytes: &[u8], rows: usize) -> Result<CopyPart, SqlError> {
    const PIECE_BYTES: usize = 256 << 10;
    let count = bytes.len().div_ceil(PIECE_BYTES);
    let mut out = Output::with_capacity(bytes.len() + count * Output::HEADER_BYTES);
    for piece in bytes.chunks(PIECE_BYTES) {
        let body = out.begin_message(COPY_DATA);
        out.put_slice(piece);
        out.end_message(body)?;
    }
    Ok(part(out, count, rows))
}

#[cfg(test)]
pub(crate) mod tests;
