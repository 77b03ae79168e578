//! Finds the ends of JSON values. Scans eight bytes at a time, since most of a document is skipped.

const ONES: u64 = 0x0101_0101_0101_0101;

/// Sets the high bit of each byte of `word` that equals `byte`. Bytes above a match may be false positives.
fn equal(word: u64, byte: u8) -> u64 {
    let differs = word ^ (ONES * u64::from(byte));
    differs.wrapping_sub(ONES) & !differs & (ONES << 7)
}

/// Returns the first offset from `at` whose byte `marks` flags, scanning eight bytes at a time. Returns the length if there is no match.
fn find(bytes: &[u8], mut at: usize, marks: impl Fn(u64) -> u64) -> usize {
    while let Some(word) = bytes.get(at..).and_then(<[u8]>::first_chunk::<8>) {
        let found = marks(u64::from_le_bytes(*word));
        if found != 0 {
            return at + found.trailing_zeros() as usize / 8;
        }
        at += 8;
    }
    let mut rest = [0; 8];
    let Some(tail) = bytes.get(at..) else { return bytes.len() };
    rest[..tail.len()].copy_from_slice(tail);
    match marks(u64::from_le_bytes(rest)) {
        0 => bytes.len(),
        found => at + found.trailing_zeros() as usize / 8,
    }
}

/// Returns the offset after the JSON string that begins at `at`.
pub(super) fn after_string(bytes: &[u8], at: usize) -> usize {
    let mut at = at + 1;
    loop {
        at = find(bytes, at, |word| equal(word, b'"') | equal(word, b'\\'));
        match bytes.get(at) {
            Some(b'"') => return at + 1,
            // Skip the escaped character.
            Some(_) => at += 2,
            None => return bytes.len(),
        }
    }
}

/// Returns the offset after the JSON value that begins at `at`.
pub fn after_value(bytes: &[u8], at: usize) -> usize {
    match bytes.get(at) {
        Some(b'"') => after_string(bytes, at),
        Some(b'{' | b'[') => after_nested(bytes, at),
        _ => {
            let ends = |b: &u8| matches!(b, b',' | b'}' | b']' | b' ' | b'\n' | b'\t' | b'\r');
            bytes.get(at..).and_then(|rest| rest.iter().position(ends)).map_or(bytes.len(), |length| at + length)
        }
    }
}

fn after_nested(bytes: &[u8], mut at: usize) -> usize {
    // Brackets and braces differ in one bit.
    let marks = |word: u64| equal(word, b'"') | equal(word & !(ONES << 5), b'[') | equal(word & !(ONES << 5), b']');
    let mut depth = 0usize;
    loop {
        match bytes.get(at) {
            Some(b'"') => at = after_string(bytes, at),
            Some(b'{' | b'[') => {
                depth += 1;
                at += 1;
            }
            Some(b'}' | b']') => {
                depth = depth.saturating_sub(1);
                at += 1;
                if depth == 0 {
                    return at;
                }
            }
            Some(_) => at += 1,
            None => return bytes.len(),
        }
        at = find(bytes, at, marks);
    }
}

/// Returns the offset of the first byte from `at` that is not JSON whitespace.
pub(super) fn after_blanks(bytes: &[u8], mut at: usize) -> usize {
    while matches!(bytes.get(at), Some(b' ' | b'\n' | b'\t' | b'\r')) {
        at += 1;
    }
    at
}
