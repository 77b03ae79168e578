//! Columns to bytes of CopyData.

use arrow::array::{Array, ArrayRef};
use arrow::datatypes::{DataType, Field, Schema};
use arrow::record_batch::RecordBatch;
use quire_functions::encodings::Encoding;
use quire_functions::functions::as_json;
use quire_types::json::quoted;
use quire_types::{ColumnDef, ColumnId, SqlType};

use crate::SqlError;
use crate::base::errors::datafusion_error;
use crate::base::result::CopyPart;
use crate::dml::copy_format::decode_binary::SIGNATURE;
use crate::dml::copy_format::encode_parquet::ParquetEncoder;
use crate::dml::copy_format::options::{CopyFormat, CopyOptions, Dialect, Header, positions};
use crate::dml::copy_format::source::UTF8_MARK;
use crate::values::{Home, Style, write_binary, write_styled};

/// Encodes batches of one schema.
pub(crate) struct CopyEncoder {
    format: CopyFormat,
    dialect: Dialect,
    header: bool,
    names: Vec<String>,
    types: Vec<SqlType>,
    force_quote: Vec<bool>,
    home: Home<'static>,
    parquet: Option<Box<ParquetEncoder>>,
    style: Style,
    /// What the client wants, unless it is UTF-8.
    encoding: Option<Encoding>,
    /// Nothing has been written yet.
    begins: bool,
}

impl CopyEncoder {
    pub(crate) fn new(options: CopyOptions, schema: &Schema, style: Style, home: Home<'static>) -> Result<CopyEncoder, SqlError> {
        let names: Vec<String> = schema.fields().iter().map(|f| f.name().clone()).collect();
        let types: Vec<SqlType> = schema.fields().iter().map(|f| SqlType::of_field(f).unwrap_or(SqlType::Text)).collect();
        let columns: Vec<ColumnDef> = names.iter().zip(&types).map(|(name, ty)| ColumnDef::new(ColumnId(0), name, *ty)).collect();
        let has_names = matches!(options.format, CopyFormat::Json | CopyFormat::Parquet);
        if let Some(at) = (0..names.len()).find(|at| has_names && names[..*at].contains(&names[*at])) {
            return Err(SqlError::new("42701", format!("column \"{}\" specified more than once", names[at])));
        }
        Ok(CopyEncoder {
            home,
            parquet: (options.format == CopyFormat::Parquet).then(|| ParquetEncoder::new(&names, &types).map(Box::new)).transpose()?,
            format: options.format,
            dialect: Dialect::new(&options)?,
            header: options.header != Header::Absent,
            force_quote: positions(&options.force_quote, &columns)?,
            names,
            types,
            style,
            encoding: options.encoding()?.filter(|encoding| !encoding.is_utf8()),
            begins: true,
        })
    }

    /// The line of the columns' names, if it is asked for.
    pub(crate) fn header(&mut self) -> Result<CopyPart, SqlError> {
        let mut part = Messages::default();
        if self.header {
            for (i, name) in self.names.iter().enumerate() {
                if i > 0 {
                    part.bytes.push(self.dialect.delimiter);
                }
                self.field(name.as_bytes(), false, &mut part.bytes);
            }
            self.end_line(&mut part)?;
        }
        Ok(part.into())
    }

    /// A batch's rows.
    pub(crate) fn encode(&mut self, batch: &RecordBatch) -> Result<CopyPart, SqlError> {
        if let Some(parquet) = &mut self.parquet {
            return parquet.encode(batch).map(pieces);
        }
        if self.format == CopyFormat::Json {
            return self.objects(batch);
        }
        let mut part = Messages::default();
        part.bytes.reserve(batch.num_rows() * batch.num_columns() * 10);
        part.ends.reserve(batch.num_rows());
        let mut value = Vec::new();
        for row in 0..batch.num_rows() {
            if self.format == CopyFormat::Binary {
                self.begin_binary(&mut part.bytes);
                part.bytes.extend_from_slice(&(batch.num_columns() as i16).to_be_bytes());
                for (array, ty) in batch.columns().iter().zip(&self.types) {
                    binary_field(array, row, *ty, &mut part.bytes);
                }
                part.end();
                continue;
            }
            for (i, array) in batch.columns().iter().enumerate() {
                if i > 0 {
                    part.bytes.push(self.dialect.delimiter);
                }
                if array.is_null(row) {
                    part.bytes.extend_from_slice(&self.dialect.null);
                    continue;
                }
                value.clear();
                write_styled(array, row, self.types[i], self.style, &mut value);
                self.field(&value, self.force_quote[i], &mut part.bytes);
            }
            self.end_line(&mut part)?;
        }
        Ok(part.into())
    }

    /// Each row on a line, as `row_to_json` writes it.
    fn objects(&mut self, batch: &RecordBatch) -> Result<CopyPart, SqlError> {
        let column = |(values, ty): (&ArrayRef, &SqlType)| {
            // Rows come as their parts, and objects as their names.
            let is_converted = matches!(ty.element().unwrap_or(*ty), SqlType::Composite(_) | SqlType::Reg(_));
            let field = if is_converted { Field::new("", DataType::Null, true) } else { ty.field("", true) };
            as_json(values, &field.with_data_type(values.data_type().clone()), &self.home).map_err(datafusion_error)
        };
        let columns = batch.columns().iter().zip(&self.types).map(column).collect::<Result<Vec<_>, _>>()?;
        let (keys, mut part) = (self.names.iter().map(|name| quoted(name)).collect::<Vec<_>>(), Messages::default());
        for row in 0..batch.num_rows() {
            let members: Vec<String> =
                keys.iter().zip(&columns).map(|(key, values)| format!("{key}:{}", values[row].as_deref().unwrap_or("null"))).collect();
            // A value of `json` keeps the line ends between its parts.
            part.bytes.extend(format!("{{{}}}", members.join(",")).replace(['\n', '\r'], " ").as_bytes());
            self.end_line(&mut part)?;
        }
        Ok(part.into())
    }

    /// What comes last.
    pub(crate) fn finish(&mut self) -> Result<CopyPart, SqlError> {
        if let Some(parquet) = self.parquet.take() {
            return parquet.finish().map(pieces);
        }
        let mut part = Messages::default();
        if self.format == CopyFormat::Binary {
            self.begin_binary(&mut part.bytes);
            part.bytes.extend_from_slice(&[0xff, 0xff]);
            part.end();
        }
        Ok(part.into())
    }

    /// The signature goes with the first row, or with the end when there is none, as PostgreSQL sends it: clients rely on a row a message.
    fn begin_binary(&mut self, out: &mut Vec<u8>) {
        if std::mem::take(&mut self.begins) {
            out.extend_from_slice(SIGNATURE);
            out.extend_from_slice(&[0; 8]);
        }
    }

    /// Ends a line, and brings it to the client's encoding.
    fn end_line(&mut self, part: &mut Messages) -> Result<(), SqlError> {
        self.begins = false;
        part.bytes.push(b'\n');
        if let Some(encoding) = &self.encoding {
            let line = part.bytes.split_off(part.ends.last().copied().unwrap_or(0));
            encoding.encode(&String::from_utf8_lossy(&line), &mut part.bytes)?;
        }
        part.end();
        Ok(())
    }

    fn field(&self, value: &[u8], force_quote: bool, out: &mut Vec<u8>) {
        let dialect = &self.dialect;
        // At the very beginning it would be taken for a mark, and not for a part of the value.
        let is_mark = self.begins && out.is_empty() && value.starts_with(UTF8_MARK);
        if dialect.csv {
            let special = |b: &u8| *b == dialect.delimiter || *b == dialect.quote || *b == b'\n' || *b == b'\r';
            let alone = self.names.len() == 1 && value == b"\\.";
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

/// Bytes of a file as messages that are small enough for any client.
fn pieces(bytes: Vec<u8>) -> CopyPart {
    const PIECE_BYTES: usize = 256 << 10;
    CopyPart {
        ends: (0..bytes.len()).step_by(PIECE_BYTES).map(|start| bytes.len().min(start + PIECE_BYTES)).collect(),
        bytes: bytes.into(),
    }
}

/// Payloads under construction.
#[derive(Default)]
struct Messages {
    bytes: Vec<u8>,
    ends: Vec<usize>,
}

impl Messages {
    fn end(&mut self) {
        self.ends.push(self.bytes.len());
    }
}

impl From<Messages> for CopyPart {
    fn from(messages: Messages) -> CopyPart {
        CopyPart { bytes: messages.bytes.into(), ends: messages.ends }
    }
}

fn binary_field(array: &ArrayRef, row: usize, ty: SqlType, out: &mut Vec<u8>) {
    if array.is_null(row) {
        out.extend_from_slice(&(-1i32).to_be_bytes());
        return;
    }
    let at = out.len();
    out.extend_from_slice(&[0; 4]);
    write_binary(array, row, ty, out);
    let length = (out.len() - at - 4) as i32;
    out[at..at + 4].copy_from_slice(&length.to_be_bytes());
}
