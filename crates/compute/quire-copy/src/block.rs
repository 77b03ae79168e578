//! Splits many lines into their fields in one pass, so that they can be parsed a column at a time.
//!
//! A block has only regular lines: each has a field for each column, and each field's value stands in the data as it is. The block
//! ends before any other line, which is left to `lines` and `split`.

use quire_values::FieldRange;

use crate::options::Dialect;

/// The most fields in a block of COPY lines that are split together, so that they and their text stay in the processor's cache while the
/// columns are parsed.
const FIELDS_MAX: usize = 4096;
/// The most bytes in a block of COPY lines that are split together. A longer line gains nothing from a block.
const BYTES_MAX: usize = 256 << 10;
/// The number of bytes that are searched for delimiters at once: one for each bit of a word.
const WINDOW: usize = 64;

pub(crate) struct Block {
    columns: usize,
    rows_max: usize,
    /// The byte ranges of the fields in a block of COPY lines, column after column. Each column has room for `rows_max`.
    fields: Vec<FieldRange>,
    /// The byte offset at which each line of a block of COPY data begins, and at which the last one ends.
    starts: Vec<usize>,
}

impl Block {
    /// Creates an empty block for splitting many COPY lines at once. Each line has `columns` fields, which must be at least one.
    pub(crate) fn new(columns: usize) -> Block {
        // With a power of two, the fields of a row would compete for one set of the cache.
        Block { columns, rows_max: (FIELDS_MAX / columns) | 7, fields: vec![], starts: vec![0] }
    }

    pub(crate) fn rows(&self) -> usize {
        self.starts.len() - 1
    }

    /// Returns the byte offset at which a line of the block begins.
    pub(crate) fn start(&self, row: usize) -> usize {
        self.starts[row]
    }

    pub(crate) fn column(&self, column: usize) -> &[FieldRange] {
        &self.fields[column * self.rows_max..][..self.rows()]
    }

    /// Splits the regular lines at the front of `data` into fields. Such lines end with `line_end`, and have no zero byte.
    pub(crate) fn split(&mut self, data: &[u8], dialect: &Dialect, line_end: &[u8]) {
        let data = &data[..data.len().min(BYTES_MAX)];
        self.fields.resize(self.columns * self.rows_max, FieldRange::NULL);
        self.starts.truncate(1);
        let mut marks = Marks::new(data, dialect.delimiter, if dialect.csv { dialect.quote } else { b'\\' });
        let mut start = 0;
        for row in 0..self.rows_max {
            // This may be the marker that ends the data.
            if matches!(data[start..], [b'\\', b'.', ..]) {
                return;
            }
            for column in 0..self.columns {
                let Some((field, end)) = marks.field(start, dialect) else { return };
                if data[end] != if column + 1 == self.columns { line_end[0] } else { dialect.delimiter } {
                    return;
                }
                self.fields[column * self.rows_max + row] = field;
                start = end + 1;
            }
            if let [_, second] = line_end {
                if marks.take() != Some(start) || data[start] != *second {
                    return;
                }
                start += 1;
            }
            self.starts.push(start);
        }
    }
}

/// An iterator over the positions of delimiters, line ends, zero bytes and quotes or backslashes in COPY data.
struct Marks<'a> {
    data: &'a [u8],
    delimiter: u8,
    /// The quote of CSV, or the backslash of the text format.
    special: u8,
    /// The offset of the 64 bytes of COPY data being searched. `bits` has a bit for each of their delimiters and other special bytes that
    /// is not yet consumed.
    window: usize,
    bits: u64,
}

impl<'a> Marks<'a> {
    fn new(data: &'a [u8], delimiter: u8, special: u8) -> Marks<'a> {
        Marks { data, delimiter, special, window: 0, bits: search(data, delimiter, special) }
    }

    #[inline(always)]
    fn take(&mut self) -> Option<usize> {
        while self.bits == 0 {
            self.window += WINDOW;
            self.bits = search(self.data.get(self.window..)?, self.delimiter, self.special);
        }
        let at = self.window + self.bits.trailing_zeros() as usize;
        self.bits &= self.bits - 1;
        Some(at)
    }

    /// Returns the field of COPY data that begins at `start`, and the position of the delimiter or other special byte after it. The caller
    /// checks that this byte ends a field.
    #[inline(always)]
    fn field(&mut self, start: usize, dialect: &Dialect) -> Option<(FieldRange, usize)> {
        let data = self.data;
        let mut end = self.take()?;
        if data[end] != self.special {
            let is_null = end - start == dialect.null.len() && (start == end || data[start..end] == dialect.null[..]);
            return Some((if is_null { FieldRange::NULL } else { FieldRange { start: start as u32, end: end as u32 } }, end));
        }
        if !dialect.csv {
            end = self.take()?;
            return (matches!(data[start..end], [b'\\', b'N']) && matches!(dialect.null[..], [b'\\', b'N']))
                .then_some((FieldRange::NULL, end));
        }
        if end != start || dialect.escape != dialect.quote {
            return None;
        }
        end = self.take()?;
        while data[end] == self.delimiter {
            end = self.take()?;
        }
        (data[end] == self.special && self.take()? == end + 1).then_some((FieldRange { start: start as u32 + 1, end: end as u32 }, end + 1))
    }
}

/// Returns a bit mask of the delimiters, line ends, zero bytes and `special` bytes in the first 64 bytes of `data`.
fn search(data: &[u8], delimiter: u8, special: u8) -> u64 {
    let Some(window) = data.first_chunk::<WINDOW>() else {
        // Marks are ASCII.
        let mut padded = [0xff; WINDOW];
        padded[..data.len()].copy_from_slice(data);
        return search(&padded, delimiter, special);
    };
    // The compiler makes vector instructions of this loop.
    let mut flags = *window;
    for flag in &mut flags {
        let byte = *flag;
        *flag = u8::from((byte ^ delimiter).min(byte ^ special).min(byte ^ b'\n').min(byte ^ b'\r').min(byte) == 0);
    }
    let mut bits = 0;
    for word in flags.as_chunks::<8>().0 {
        // The product gathers the lowest bit of each byte in the highest byte.
        bits = (bits >> 8) | (u64::from_le_bytes(*word).wrapping_mul(0x0102_0408_1020_4080) & (0xff << 56));
    }
    bits
}
