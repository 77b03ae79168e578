//! Adds runs to a finished segment. They go before the footer, so all pages keep their bytes and their offsets.

use bytes::Bytes;
use parquet::file::metadata::{
    FileMetaData, KeyValue, ParquetMetaData, ParquetMetaDataOptions, ParquetMetaDataReader, ParquetMetaDataWriter,
};
use quire_types::SegmentMeta;

use crate::assemble::footer;
use crate::run::{EncodedRun, RUNS_KEY};
use crate::{EncodedSegment, Footer, SegmentError};

/// The length of the footer and the magic, with which a Parquet file ends.
const TAIL_BYTES: usize = 8;
/// More than the footer's entry for a run takes.
const PLACE_BYTES_MAX: usize = 256;

/// Returns a copy of a segment that also has `runs`, which need no Bloom filter. The caller gives the copy its own id.
pub fn with_runs(segment: &SegmentMeta, file: &[u8], runs: &[EncodedRun]) -> Result<EncodedSegment, SegmentError> {
    let body = file.len().checked_sub(segment.footer.len() + TAIL_BYTES).map(|end| file.split_at(end));
    let (body, _) = body
        .filter(|(_, tail)| tail.starts_with(&segment.footer))
        .ok_or_else(|| SegmentError::Inconsistent(format!("segment {} does not end with its footer", segment.id)))?;
    let mut places: Vec<String> = Footer::parse(segment)?.runs.iter().map(ToString::to_string).collect();
    let mut out = Vec::with_capacity(file.len() + runs.iter().map(|run| run.bytes.len() + PLACE_BYTES_MAX).sum::<usize>());
    out.extend_from_slice(body);
    for run in runs {
        places.push(run.place(out.len() as u64)?.to_string());
        out.extend_from_slice(&run.bytes);
    }
    // The library writes the pages' encodings, by which readers keep dictionaries, only if it has read them in full.
    let options = ParquetMetaDataOptions::new().with_encoding_stats_as_mask(false);
    let old = ParquetMetaDataReader::decode_metadata_with_options(&segment.footer, Some(&options))?;
    let described = old.file_metadata();
    let kept = described.key_value_metadata().into_iter().flatten().filter(|pair| pair.key != RUNS_KEY).cloned();
    let described = FileMetaData::new(
        described.version(),
        described.num_rows(),
        described.created_by().map(String::from),
        Some(kept.chain([KeyValue::new(RUNS_KEY.to_string(), places.join(";"))]).collect()),
        described.schema_descr_ptr(),
        described.column_orders().cloned(),
    );
    ParquetMetaDataWriter::new(&mut out, &ParquetMetaData::new(described, old.row_groups().to_vec())).finish()?;
    let bytes = Bytes::from(out);
    Ok(EncodedSegment { meta: SegmentMeta { bytes: bytes.len() as u64, footer: footer(&bytes)?, ..segment.clone() }, bytes })
}
