//! Builds the index run of a single column of integers or short texts. Sorts the values in place, and encodes keys one leaf at a time.

use arrow::array::{Array, StringViewArray};
use arrow::buffer::Buffer;

use super::key::{KEY_BYTES_MAX, KeyOrder};
use super::sort::{number_bits, sort_by_bytes, sorted};
use super::writer::{LEAF_ENTRIES_MAX, RunWriter, prefetch};
use crate::plain::Values;

/// The maximum length of a text whose key is never truncated, even if every byte is escaped.
const TEXT_BYTES_MAX: u32 = KEY_BYTES_MAX as u32 / 2 - 1;
/// The approximate size of an index entry, excluding the bytes of its text.
const ENTRY_BYTES: usize = 8;

/// Encodes a segment's index on one column as [`super::RunBuilder`] would; `None` if the column's values are not supported here.
pub(super) fn encode(column: &dyn Array, order: KeyOrder) -> Option<Buffer> {
    let (values, all) = (Values::try_of(column)?, 0..column.len() as u64);
    let validity = column.nulls();
    let rows = all.clone().filter(move |row| validity.is_none_or(|validity| validity.is_valid(*row as usize)));
    let nulls: Vec<u64> = validity.map(|validity| all.filter(|row| validity.is_null(*row as usize)).collect()).unwrap_or_default();
    let (before, after) = nulls.split_at(if order.nulls_first { nulls.len() } else { 0 });
    let text_bytes = if let Values::Text(texts) = &values {
        texts.lengths().map(|length| length.min(TEXT_BYTES_MAX) as usize).sum::<usize>()
    } else {
        0
    };
    let mut writer = RunWriter::new(0, ENTRY_BYTES * column.len() + text_bytes);
    write_nulls(&mut writer, before, order);
    match values {
        Values::Int16(values) => write_integers(&mut writer, values, rows, order),
        Values::Int32(values) => write_integers(&mut writer, values, rows, order),
        Values::Int64(values) => write_integers(&mut writer, values, rows, order),
        Values::Text(texts) if !order.descending && texts.lengths().all(|length| length <= TEXT_BYTES_MAX) => {
            write_texts(&mut writer, texts, rows, order)
        }
        Values::Text(_) | Values::Decimal(_) => return None,
    }
    write_nulls(&mut writer, after, order);
    Some(writer.finish())
}

fn write_nulls(writer: &mut RunWriter, rows: &[u64], order: KeyOrder) {
    let mut key = vec![];
    order.null(&mut key);
    for rows in rows.chunks(LEAF_ENTRIES_MAX) {
        writer.rows(&vec![key.as_slice(); rows.len()], rows.iter().map(|row| *row as u32));
    }
}

/// Sorts integers and writes them as index entries. Each sort item packs a value's distance from the minimum above its row position; low
/// bits that do not fit only break ties.
fn write_integers<T: Copy + Into<i64>>(writer: &mut RunWriter, values: &[T], rows: impl Iterator<Item = u64> + Clone, order: KeyOrder) {
    let (bits, flip) = (number_bits(values.len()), -i64::from(order.descending));
    let row = |item: u64| (item & ((1 << bits) - 1)) as usize;
    let value = |item: u64| Into::<i64>::into(values[row(item)]) ^ flip;
    let widen = |(count, least, greatest): (usize, i64, i64), value: i64| (count + 1, least.min(value), greatest.max(value));
    let (count @ 1.., least, greatest) = rows.clone().map(value).fold((0, i64::MAX, i64::MIN), widen) else { return };
    let dropped = bits.saturating_sub(greatest.abs_diff(least).leading_zeros());
    let item = |value: i64, row: u64| (value.abs_diff(least) >> dropped) << bits | row;
    let mut items = sorted(rows.map(|row| item(value(row), row)), count, 0..=item(greatest, (1 << bits) - 1));
    if dropped > 0 {
        items.chunk_by_mut(|one, next| one >> bits == next >> bits).for_each(|tied| tied.sort_by_key(|item| value(*item)));
    }
    for items in items.chunks(LEAF_ENTRIES_MAX) {
        let key = |item: &u64| order.int_key(flip ^ if dropped > 0 { value(*item) } else { least.wrapping_add_unsigned(item >> bits) });
        let keys: Vec<[u8; 9]> = items.iter().map(key).collect();
        writer.rows(&keys.iter().map(|key| &key[..]).collect::<Vec<_>>(), items.iter().map(|item| row(*item) as u32));
    }
}

fn write_texts(writer: &mut RunWriter, texts: &StringViewArray, present: impl Iterator<Item = u64>, order: KeyOrder) {
    let mut rows = Vec::with_capacity(texts.len());
    rows.extend(present);
    sort_by_bytes(&mut rows, |row| texts.value(row).as_bytes());
    let (mut bytes, mut bounds) = (Vec::<u8>::new(), vec![0_usize]);
    for rows in rows.chunks(LEAF_ENTRIES_MAX) {
        let values: Vec<&[u8]> = rows.iter().map(|row| texts.value(*row as usize).as_bytes()).collect();
        prefetch(&values);
        bytes.clear();
        bounds.truncate(1);
        for value in values {
            order.bytes(value, &mut bytes);
            bounds.push(bytes.len());
        }
        let keys: Vec<&[u8]> = bounds.windows(2).map(|bounds| &bytes[bounds[0]..bounds[1]]).collect();
        writer.rows(&keys, rows.iter().map(|row| *row as u32));
    }
}
