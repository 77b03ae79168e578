//! Names the binary formats that `quire load` does not read, so that they are not taken for text in an unknown encoding.

use anyhow::{Result, bail};

/// The position and the bytes by which a format is known, and what to tell the user.
const FORMATS: &[(usize, &[u8], &str)] = &[
    (0, b"ORC", "an ORC file: convert it to Parquet, as with pandas.read_orc(FILE).to_parquet(NEW)"),
    (0, b"Obj\x01", "an Avro file: convert it to Parquet, as with polars.read_avro(FILE).write_parquet(NEW)"),
    (0, b"\x89HDF\r\n", "an HDF5 file: convert it to Parquet, as with pandas.read_hdf(FILE).to_parquet(NEW)"),
    (0, b"$FL2", "an SPSS file: convert it to Parquet, as with pandas.read_spss(FILE).to_parquet(NEW)"),
    (0, b"<stata_dta>", "a Stata file: convert it to Parquet, as with pandas.read_stata(FILE).to_parquet(NEW)"),
    (12, b"\xc2\xea\x81\x60", "a SAS file: convert it to Parquet, as with pandas.read_sas(FILE, encoding='infer').to_parquet(NEW)"),
    (0, b"SQLite format 3", "an SQLite database: export each table, as with sqlite3 -csv -header FILE 'SELECT * FROM t' > t.csv"),
    (8, b"DUCK", "a DuckDB database: export each table, as with duckdb FILE \"COPY t TO 't.parquet'\""),
    (0, b"PGDMP", "an archive of pg_dump: turn it into SQL for psql, with pg_restore --file NEW FILE"),
    (0, b"7z\xbc\xaf\x27\x1c", "a 7-Zip archive: unpack it"),
    (0, b"Rar!\x1a\x07", "a RAR archive: unpack it"),
    (0, b"\x04\x22\x4d\x18", "compressed with LZ4: unpack it, as with lz4 -d FILE"),
];

/// Fails if a file's first bytes are those of a known format. A text may begin with the same letters, but has no zero byte.
pub(super) fn refuse(head: &[u8]) -> Result<()> {
    for (at, magic, advice) in FORMATS {
        let is_binary = head.contains(&0) || magic.iter().any(u8::is_ascii_control);
        if is_binary && head.get(*at..).is_some_and(|rest| rest.starts_with(magic)) {
            bail!("this is {advice}");
        }
    }
    Ok(())
}
