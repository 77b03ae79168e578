//! Tells from the first row of a file whether the file has the columns for which its folders have values too.

use quire_error::SqlError;
use quire_types::json::{Kind, kind, members, plain};
use quire_types::{ColumnDef, SqlType};
use quire_values::normalize_text;

use crate::causes::names;
use crate::decode_binary::SIGNATURE;
use crate::lines::LineReader;
use crate::options::{CopyFormat, CopyOptions, Dialect, Header};
use crate::source::{MARK_BYTES_MAX, Source};
use crate::split::fields;

/// What the beginning of a file says about its columns.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct FirstRow {
    /// The names in a header line, the keys of a JSON object, or the columns of a Parquet file.
    pub names: Vec<String>,
    /// The number of fields, in a format that matches columns by position.
    pub field_count: Option<usize>,
}

impl FirstRow {
    /// Reads the first row from the first bytes of a file that is not Parquet. A row that cannot be read says nothing: the decoder will
    /// report it.
    pub fn read(options: &CopyOptions, beginning: &[u8]) -> Result<FirstRow, SqlError> {
        let mut source = Source::new(options.encoding()?);
        let is_complete = beginning.len() < MARK_BYTES_MAX;
        let row = match options.format {
            CopyFormat::Text | CopyFormat::Csv => {
                let dialect = Dialect::new(options)?;
                source.read(beginning, is_complete).ok().and_then(|text| first_line(text, &dialect, options.header))
            }
            CopyFormat::Json => source.read(beginning, is_complete).ok().and_then(first_object),
            CopyFormat::Binary => first_tuple(beginning),
            CopyFormat::Parquet | CopyFormat::Arrow => None,
        };
        Ok(row.unwrap_or_default())
    }

    /// Whether the file has `column`, which is one of `copied_count` columns.
    pub fn has_column(&self, column: &ColumnDef, copied_count: usize) -> bool {
        let lower = column.name.to_lowercase();
        self.field_count == Some(copied_count) || self.names.iter().any(|name| name.to_lowercase() == lower)
    }
}

fn first_line(text: &[u8], dialect: &Dialect, header: Header) -> Option<FirstRow> {
    let line = &text[..LineReader::new(dialect).next(text, true).ok()??.length];
    let mut found = vec![];
    let mut scratch = vec![];
    fields(line, dialect, &mut found, &mut scratch).ok()?;
    let names = if header == Header::Absent { vec![] } else { names(line, &found, &scratch) };
    Some(FirstRow { names, field_count: Some(found.len()) })
}

fn first_object(text: &[u8]) -> Option<FirstRow> {
    let line = text.split(|byte| *byte == b'\n').map(<[u8]>::trim_ascii).find(|line| !line.is_empty())?;
    let line = std::str::from_utf8(line).ok()?;
    normalize_text(SqlType::Json, line).ok()?;
    let names = || members(line).map(|(key, _)| plain(key).to_string()).collect();
    (kind(line) == Kind::Object).then(|| FirstRow { names: names(), field_count: None })
}

fn first_tuple(data: &[u8]) -> Option<FirstRow> {
    let (_flags, rest) = data.strip_prefix(SIGNATURE)?.split_first_chunk::<4>()?;
    let (extension_bytes, rest) = rest.split_first_chunk::<4>()?;
    let count = rest.get(u32::from_be_bytes(*extension_bytes) as usize..)?.first_chunk::<2>()?;
    Some(FirstRow { names: vec![], field_count: Some(usize::from(u16::from_be_bytes(*count))) })
}

#[cfg(test)]
mod tests {
    use super::{CopyFormat, CopyOptions, FirstRow, Header};

    fn check(options: &CopyOptions, data: &[u8], names: &[&str], field_count: Option<usize>) {
        let names = names.iter().map(ToString::to_string).collect();
        assert_eq!(FirstRow::read(options, data).expect("the options are valid"), FirstRow { names, field_count });
    }

    #[test]
    fn the_first_row_has_names_or_a_number_of_fields() {
        let csv = CopyOptions::new(CopyFormat::Csv);
        check(&csv, b"1,\"a,\nb\",3\n4,5\n", &[], Some(3));
        check(&csv, b"1,2\n", &[], Some(2));
        check(&CopyOptions { header: Header::Present, ..csv }, b"\xef\xbb\xbfid,Day\r\n1,2\r\n", &["id", "Day"], Some(2));
        check(&CopyOptions::new(CopyFormat::Text), b"1\ta\\\tb", &[], Some(2));
        check(&CopyOptions::new(CopyFormat::Json), b"\n{\"a\": {\"b\": 1}, \"c\": 2}\n{\"d\": 1}", &["a", "c"], None);
        check(&CopyOptions::new(CopyFormat::Json), b"{\"a\": ", &[], None);
        check(&CopyOptions::new(CopyFormat::Binary), b"PGCOPY\n\xff\r\n\0\0\0\0\0\0\0\0\x01x\0\x03", &[], Some(3));
    }
}
