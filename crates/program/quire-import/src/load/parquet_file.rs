//! Reads a Parquet file: its columns, from the footer, and its rows.

use std::io::{BufReader, Read};
use std::sync::Arc;

use anyhow::{Context, Result};
use arrow::array::RecordBatch;
use arrow::datatypes::DataType;
use bytes::Bytes;
use parquet::arrow::arrow_reader::{ArrowReaderMetadata, ParquetRecordBatchReader, ParquetRecordBatchReaderBuilder};
use parquet::arrow::{ArrowWriter, ProjectionMask};
use parquet::errors::ParquetError;
use parquet::file::metadata::ParquetMetaDataReader;
use parquet::file::reader::{ChunkReader, Length};
use parquet::schema::types::Type;
use quire_files::footers::{counted_rows, with_row_count};
use quire_files::types::sql_type;

use super::spool::Extent;

/// The number of rows in a batch read from Parquet, and so in one COPY of the search for a rejected row.
const BATCH_ROWS: usize = 32 << 10;

pub(super) struct ParquetFile {
    pub(super) bytes: Extent,
    pub(super) footer: ArrowReaderMetadata,
}

impl ParquetFile {
    pub(super) fn open(bytes: Extent) -> Result<ParquetFile> {
        let written = ParquetMetaDataReader::new().parse_and_finish(&bytes);
        let footer = written.and_then(|written| {
            let rows = counted_rows(&written);
            ArrowReaderMetadata::try_new(Arc::new(with_row_count(written, rows)), Default::default())
        });
        let footer = footer.context("the file is not Parquet, or is damaged or cut short")?;
        Ok(ParquetFile { bytes, footer })
    }

    /// Returns each column's name and SQL type. The type is `None` for Parquet's null type.
    pub(super) fn columns(&self) -> impl Iterator<Item = (String, Option<String>)> {
        let fields = self.footer.schema().fields().iter().zip(self.footer.parquet_schema().root_schema().get_fields());
        fields.map(|(field, stored)| (field.name().clone(), (!field.data_type().is_null()).then(|| type_name(field.data_type(), stored))))
    }

    /// Returns the names of the columns that were durations in pandas. fastparquet stores them as times of day, whatever their length.
    pub(super) fn pandas_durations(&self) -> Vec<String> {
        let pairs = self.footer.metadata().file_metadata().key_value_metadata();
        let text = pairs.into_iter().flatten().find(|pair| pair.key == "pandas").and_then(|pair| pair.value.as_deref());
        let pandas: serde_json::Value = text.and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default();
        let columns = pandas["columns"].as_array().into_iter().flatten();
        let durations = columns.filter(|column| column["numpy_type"].as_str().is_some_and(|name| name.starts_with("timedelta64")));
        durations.filter_map(|column| column["name"].as_str().map(String::from)).collect()
    }

    pub(super) fn batches(&self, columns: ProjectionMask) -> Result<ParquetRecordBatchReader> {
        Ok(ParquetRecordBatchReaderBuilder::new_with_metadata(self.bytes.clone(), self.footer.clone())
            .with_projection(columns)
            .with_batch_size(BATCH_ROWS)
            .build()?)
    }
}

/// Encodes a record batch as a Parquet file in memory.
pub(super) fn encode(batch: &RecordBatch) -> Result<Bytes> {
    let mut writer = ArrowWriter::try_new(vec![], batch.schema(), None)?;
    writer.write(batch)?;
    Ok(writer.into_inner()?.into())
}

/// Returns the name of a Parquet column's SQL type, in the short spelling that the loader prints and compares.
fn type_name(data_type: &DataType, stored: &Type) -> String {
    sql_type(data_type, stored).name().replace(" without time zone", "").replace("timestamp with time zone", "timestamptz")
}

/// Returns whichever of two SQL types holds all values of both exactly, or `None` if neither does.
pub(super) fn wider<'a>(a: &'a str, b: &'a str) -> Option<&'a str> {
    let chains: [&[&str]; 5] = [
        &[a],
        &["smallint", "integer", "bigint", "numeric(20,0)"],
        &["smallint", "real", "double precision"],
        &["integer", "double precision"],
        &["time", "interval"],
    ];
    let chain = chains.into_iter().find(|chain| chain.contains(&a) && chain.contains(&b))?;
    chain.iter().copied().rfind(|name| [a, b].contains(name))
}

impl Length for Extent {
    fn len(&self) -> u64 {
        self.end - self.start
    }
}

impl ChunkReader for Extent {
    type T = BufReader<Extent>;

    fn get_read(&self, start: u64) -> Result<Self::T, ParquetError> {
        let mut rest = self.clone();
        rest.start += start.min(self.len());
        Ok(BufReader::new(rest))
    }

    fn get_bytes(&self, start: u64, length: usize) -> Result<Bytes, ParquetError> {
        if start.saturating_add(length as u64) > self.len() {
            return Err(ParquetError::EOF(format!("the file has no {length} bytes at offset {start}")));
        }
        let mut bytes = vec![0; length];
        self.get_read(start)?.read_exact(&mut bytes)?;
        Ok(bytes.into())
    }
}
