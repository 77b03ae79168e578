//! Removes from a Parquet footer two faults of old writers that other readers overlook, but the library does not.
//!
//! The footer is copied field by field in Thrift's compact encoding, because the library cannot parse it.

/// The field ids that lead to a column chunk's metadata: `row_groups`, `columns`, `meta_data`.
const CHUNK: [u64; 3] = [4, 1, 3];
/// The field that some writers set to zero for a chunk without a dictionary.
const DICTIONARY_PAGE_OFFSET: u64 = 11;
/// The field in which Dremio kept a list of its own before Parquet gave the id to a number.
const BLOOM_FILTER_LENGTH: u64 = 15;
/// A depth that Parquet's structures do not reach.
const DEPTH_MAX: usize = 16;
const I32: u8 = 5;
const STRUCT: u8 = 12;

/// Returns a mended copy of a footer. Returns `None` if the footer has neither fault, or is damaged otherwise, which the library then
/// reports.
pub fn without_faults(footer: &[u8]) -> Option<Vec<u8>> {
    let mut copier = Copier { rest: footer, out: vec![], path: vec![], has_dropped: false };
    copier.value(STRUCT, 0)?;
    copier.has_dropped.then_some(copier.out)
}

/// Copies Thrift values. Its methods return `None` for bytes that are not valid.
struct Copier<'a> {
    rest: &'a [u8],
    out: Vec<u8>,
    /// The ids of the fields that enclose the current value.
    path: Vec<u64>,
    has_dropped: bool,
}

impl Copier<'_> {
    fn bytes(&mut self, count: u64) -> Option<()> {
        let (bytes, rest) = self.rest.split_at_checked(usize::try_from(count).ok()?)?;
        self.out.extend_from_slice(bytes);
        self.rest = rest;
        Some(())
    }

    fn byte(&mut self) -> Option<u8> {
        self.bytes(1)?;
        self.out.last().copied()
    }

    fn varint(&mut self) -> Option<u64> {
        let mut number = 0;
        for shift in (0..64).step_by(7) {
            let byte = self.byte()?;
            number |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Some(number);
            }
        }
        None
    }

    /// Copies a value of one of Thrift's types: booleans and a byte, integers, a double, a string, a list or set, a struct.
    fn value(&mut self, kind: u8, depth: usize) -> Option<()> {
        match kind {
            _ if depth > DEPTH_MAX => None,
            1..=3 => self.bytes(1),
            4..=6 => self.varint().map(|_| ()),
            7 => self.bytes(8),
            8 => self.varint().and_then(|length| self.bytes(length)),
            9 | 10 => {
                let head = self.byte()?;
                let count = if head >> 4 == 15 { self.varint()? } else { u64::from(head >> 4) };
                (0..count).try_for_each(|_| self.value(head & 15, depth + 1))
            }
            STRUCT => self.fields(depth),
            _ => None,
        }
    }

    fn fields(&mut self, depth: usize) -> Option<()> {
        let mut id = 0;
        loop {
            let (start, head) = (self.out.len(), self.byte()?);
            if head == 0 {
                return Some(());
            }
            let kind = head & 15;
            id = if head >> 4 == 0 { self.varint()? / 2 } else { id + u64::from(head >> 4) };
            // The id is written in full, not as the distance from a field that may be dropped. Parquet's ids fit one byte.
            self.out.truncate(start);
            self.out.extend([kind, u8::try_from(id).ok().filter(|id| *id < 64)? * 2]);
            let is_zero = self.rest.first() == Some(&0);
            // A boolean field has its value in its type.
            if !matches!(kind, 1 | 2) {
                self.path.push(id);
                self.value(kind, depth + 1)?;
                self.path.pop();
            }
            if self.path == CHUNK && (id == DICTIONARY_PAGE_OFFSET && is_zero || id == BLOOM_FILTER_LENGTH && kind != I32) {
                self.out.truncate(start);
                self.has_dropped = true;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a footer with one row group and one chunk, whose metadata has these fields.
    fn footer(fields: &[u8]) -> Vec<u8> {
        let (start, end): (&[u8], &[u8]) = (&[9, 8, 0x1c, 9, 2, 0x1c, 12, 6], &[0; 4]);
        [start, fields, end].concat()
    }

    #[test]
    fn only_faulty_fields_are_dropped() {
        // Field 9 is 4, field 11 is 0, field 14 is 1, and field 15 is a list.
        assert_eq!(without_faults(&footer(&[0x96, 8, 0x26, 0, 0x36, 2, 0x19, 0x15, 2])), Some(footer(&[6, 18, 8, 6, 28, 2])));
        assert_eq!(without_faults(&footer(&[0x96, 8, 0x26, 8, 0x45, 2])), None);
        assert_eq!(without_faults(&[0x1c; 100]), None);
    }
}
