//! A checksum of a table's rows that does not depend on their order. The client computes it, so neither server has to sort.

use std::pin::pin;

use anyhow::{Context, Result};
use futures::TryStreamExt;
use xxhash_rust::xxh3::xxh3_128;

use super::catalog::Table;
use super::session::{Session, list};
use crate::connect::{explained, quoted};

#[derive(Debug, Default, PartialEq)]
pub(super) struct Checksum {
    pub(super) rows: u64,
    /// The sum of the rows' hashes. With XOR, two equal rows would cancel each other.
    sum: u128,
    /// The buffered start of a line whose end has not arrived yet.
    line: Vec<u8>,
}

impl Checksum {
    /// Computes a table's checksum over the text of all columns, including generated ones.
    pub(super) async fn of(session: &Session, table: &Table) -> Result<Checksum> {
        // A constant comes first, because Quire escapes a U+FEFF at the start of its output.
        let columns = list(["0".to_string()].into_iter().chain(table.columns.iter().map(|column| quoted(&column.name))));
        let query = format!("COPY (SELECT {columns} FROM ONLY {}) TO STDOUT", table.sql_name());
        let failed = || format!("cannot compare {}", table.label);
        let mut data = pin!(session.client.copy_out(&query).await.map_err(explained).with_context(failed)?);
        let mut checksum = Checksum::default();
        while let Some(bytes) = data.try_next().await.map_err(explained).with_context(failed)? {
            checksum.add(&bytes);
        }
        Ok(checksum)
    }

    fn add(&mut self, bytes: &[u8]) {
        for part in bytes.split_inclusive(|byte| *byte == b'\n') {
            self.line.extend_from_slice(part);
            if part.ends_with(b"\n") {
                self.rows += 1;
                self.sum = self.sum.wrapping_add(xxh3_128(&self.line));
                self.line.clear();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Checksum;

    fn of(messages: &[&str]) -> Checksum {
        let mut checksum = Checksum::default();
        messages.iter().for_each(|message| checksum.add(message.as_bytes()));
        checksum
    }

    #[test]
    fn only_the_rows_count() {
        assert_eq!(of(&["1\ta\n", "2\tb\n"]), of(&["2\t", "b\n1\ta", "\n"]));
        assert_ne!(of(&["1\ta\n2\tb\n"]), of(&["1\tb\n2\ta\n"]));
        assert_ne!(of(&["a\na\n"]), of(&["b\nb\n"]));
    }
}
