//! What the name of a file says about its format and its compression.

use crate::options::{Compression, CopyFormat, CopyOptions};

/// The extension of CSV whose delimiter is a tab.
const TSV: &str = "tsv";
/// The extensions of each format. Quire gives its own files the first.
const FORMATS: [(&str, CopyFormat); 9] = [
    ("txt", CopyFormat::Text),
    ("csv", CopyFormat::Csv),
    (TSV, CopyFormat::Csv),
    ("jsonl", CopyFormat::Json),
    ("json", CopyFormat::Json),
    ("ndjson", CopyFormat::Json),
    ("parquet", CopyFormat::Parquet),
    ("pgcopy", CopyFormat::Binary),
    ("arrows", CopyFormat::Arrow),
];
const COMPRESSIONS: [(&str, Compression); 2] = [("gz", Compression::Gzip), ("zst", Compression::Zstd)];

/// Returns a path without this extension, if it has it in any case.
fn without<'a>(path: &'a str, extension: &str) -> Option<&'a str> {
    path.rsplit_once('.').filter(|(_, found)| found.eq_ignore_ascii_case(extension)).map(|(rest, _)| rest)
}

impl Compression {
    /// Returns the compression that a path's last extension names.
    pub fn of_path(path: &str) -> Option<Compression> {
        COMPRESSIONS.iter().find(|(extension, _)| without(path, extension).is_some()).map(|(_, compression)| *compression)
    }
}

impl CopyOptions {
    /// Returns the format that a path's extension names, with its delimiter. Other files are in the text format.
    pub(crate) fn of_path(path: &str) -> CopyOptions {
        let path = COMPRESSIONS.iter().find_map(|(extension, _)| without(path, extension)).unwrap_or(path);
        match FORMATS.iter().find(|(extension, _)| without(path, extension).is_some()) {
            Some((extension, format)) => CopyOptions { delimiter: (*extension == TSV).then_some('\t'), ..CopyOptions::new(*format) },
            None => CopyOptions::new(CopyFormat::Text),
        }
    }

    /// Returns the compression of a whole file. Parquet compresses its pages instead.
    pub fn file_compression(&self) -> Compression {
        if self.format == CopyFormat::Parquet { Compression::None } else { self.compression.unwrap_or(Compression::None) }
    }

    /// Returns the extension for a file that is written with these options, such as `csv.gz`.
    pub fn extension(&self) -> String {
        let format = match FORMATS.iter().find(|(_, format)| *format == self.format).expect("each format has an extension") {
            (_, CopyFormat::Csv) if self.delimiter == Some('\t') => TSV,
            (extension, _) => *extension,
        };
        match COMPRESSIONS.iter().find(|(_, compression)| *compression == self.file_compression()) {
            Some((extension, _)) => format!("{format}.{extension}"),
            None => format.to_string(),
        }
    }
}
