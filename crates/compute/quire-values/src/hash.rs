//! PostgreSQL's hash of a byte string, which `hashtext` and hash partitions use.

mod values;
pub use values::hash_value;

/// Computes PostgreSQL's `hash_bytes_extended`, which is Bob Jenkins' lookup3. With seed 0, the lower half is PostgreSQL's `hash_bytes`.
pub fn hash_bytes(bytes: &[u8], seed: u64) -> u64 {
    let start = 0x9e37_79b9u32.wrapping_add(bytes.len() as u32).wrapping_add(3_923_095);
    let mut state = [start; 3];
    if seed != 0 {
        add(&mut state, [(seed >> 32) as u32, seed as u32, 0]);
        mix(&mut state);
    }
    let (whole, remainder) = bytes.as_chunks::<12>();
    for chunk in whole {
        add(&mut state, words(chunk));
        mix(&mut state);
    }
    // The lowest byte of the last word is reserved for the length.
    let mut rest = [0; 13];
    rest[..remainder.len()].copy_from_slice(remainder);
    rest.copy_within(8..12, 9);
    rest[8] = 0;
    add(&mut state, words(&rest[..12]));
    for (x, y, turns) in [(2, 1, 14), (0, 2, 11), (1, 0, 25), (2, 1, 16), (0, 2, 4), (1, 0, 14), (2, 1, 24)] {
        state[x] = (state[x] ^ state[y]).wrapping_sub(state[y].rotate_left(turns));
    }
    u64::from(state[1]) << 32 | u64::from(state[2])
}

fn words(bytes: &[u8]) -> [u32; 3] {
    let word = |at: usize| u32::from_le_bytes([bytes[at], bytes[at + 1], bytes[at + 2], bytes[at + 3]]);
    [word(0), word(4), word(8)]
}

fn add(state: &mut [u32; 3], words: [u32; 3]) {
    state.iter_mut().zip(words).for_each(|(state, word)| *state = state.wrapping_add(word));
}

fn mix(state: &mut [u32; 3]) {
    for (x, y, z, turns) in [(0, 2, 1, 4), (1, 0, 2, 6), (2, 1, 0, 8), (0, 2, 1, 16), (1, 0, 2, 19), (2, 1, 0, 4)] {
        state[x] = state[x].wrapping_sub(state[y]) ^ state[y].rotate_left(turns);
        state[y] = state[y].wrapping_add(state[z]);
    }
}

#[cfg(test)]
mod tests {
    use super::hash_bytes;

    #[test]
    fn the_numbers_are_postgres() {
        for (text, plain, extended, seeded) in [
            ("", -1_477_818_771, -6_939_563_903_564_495_251, -6_518_087_625_850_715_737),
            ("x", 1_074_944_137, -474_845_166_489_675_639, -1_043_412_729_631_516_848),
            ("hello world, this is long", -1_137_652_777, 6_427_983_143_662_308_311, 730_633_758_810_788_056),
            ("migrations é", 1_478_161_061, -8_105_384_669_474_000_219, -5_963_452_031_437_562_627),
        ] {
            let found = (
                hash_bytes(text.as_bytes(), 0) as i32,
                hash_bytes(text.as_bytes(), 0) as i64,
                hash_bytes(text.as_bytes(), 0x1_0000_0005) as i64,
            );
            assert_eq!(found, (plain, extended, seeded), "{text}");
        }
    }
}
