//! Encodes one column of a segment by itself. Where values repeat, the sketch and the bounds look only at the pages' dictionaries.

use arrow::array::{Array, ArrayRef, AsArray};
use arrow::datatypes::Schema;
use bytes::Bytes;
use parquet::arrow::ArrowSchemaConverter;
use quire_types::{ROW_ID_COLUMN, list_items};

use crate::SegmentError;
use crate::bounds::{Bounds, bounds};
use crate::chunk::{Chunk, ChunkWriter};
use crate::dictionary::Dictionary;
use crate::encode::FileColumn;
use crate::plain::Values;
use crate::sketch::{distinct_estimate, sketch, sketch_of_parts};
use crate::strips::StripSize;

/// The share of distinct values below which a column gets a dictionary, which makes pages smaller and lets predicates test few values.
const DICTIONARY_SHARE_MAX: f64 = 0.05;

pub(crate) struct EncodedColumn {
    pub(crate) sketch: Bytes,
    /// Whether the column's values repeat enough for dictionary encoding.
    pub(crate) repeats: bool,
    /// The column's encoded pages, one per row group.
    pub(crate) pages: std::vec::IntoIter<EncodedPage>,
}

impl EncodedColumn {
    /// Whether the Parquet library has yet to write the column's pages from its values.
    pub(crate) fn is_unwritten(&self) -> bool {
        self.pages.as_slice().iter().any(|page| page.chunk.is_none())
    }
}

pub(crate) struct EncodedPage {
    pub(crate) nulls: usize,
    pub(crate) bounds: Bounds,
    /// The encoded column chunk; `None` if the Parquet library has yet to write the page.
    pub(crate) chunk: Option<Chunk>,
}

pub(crate) fn encode_column(
    column: &FileColumn,
    array: &ArrayRef,
    group_rows: usize,
    size: StripSize,
) -> Result<EncodedColumn, SegmentError> {
    let pages: Vec<ArrayRef> =
        (0..array.len()).step_by(group_rows).map(|row| array.slice(row, group_rows.min(array.len() - row))).collect();
    let (mut writer, mut dictionaries) = (None, vec![]);
    if Values::of(array).is_ok() {
        column.check(array)?;
        writer = Some(ChunkWriter::new(ArrowSchemaConverter::new().convert(&Schema::new(vec![column.field()]))?.column(0), size));
        let entries_max = ((array.len() as f64 * DICTIONARY_SHARE_MAX) as usize).min(size.dictionary_entries_max(column.ty));
        for page in &pages {
            let Some(dictionary) = Dictionary::of(page, entries_max)? else { break };
            dictionaries.push(dictionary);
        }
    }
    let entries = dictionaries.iter().map(|dictionary| &dictionary.entries);
    let distinct: Vec<&ArrayRef> = entries.chain(&pages[dictionaries.len()..]).collect();
    let sketch = if column.id == ROW_ID_COLUMN { Bytes::new() } else { sketch_of_parts(&distinct) };
    let repeats = repeats(array, &sketch);
    let mut encoded = Vec::with_capacity(pages.len());
    for (number, page) in pages.iter().enumerate() {
        let bounds = bounds(distinct[number], column.ty);
        let dictionary = dictionaries.get(number).filter(|_| repeats);
        let chunk = writer.as_mut().map(|writer| writer.write(page, dictionary, &bounds)).transpose()?;
        encoded.push(EncodedPage { nulls: page.null_count(), bounds, chunk });
    }
    Ok(EncodedColumn { sketch, repeats, pages: encoded.into_iter() })
}

/// Whether a column, or an array column's items, has few enough distinct values for dictionary encoding.
fn repeats(array: &ArrayRef, sketch_of_column: &Bytes) -> bool {
    let (sketch, values) = match array.as_list_opt::<i32>().map(list_items) {
        Some(items) => (sketch(&items), items.len()),
        None => (sketch_of_column.clone(), array.len()),
    };
    let distinct = distinct_estimate(std::iter::once(sketch.as_ref()).filter(|s| !s.is_empty()));
    distinct.is_some_and(|distinct| distinct < values as f64 * DICTIONARY_SHARE_MAX)
}
