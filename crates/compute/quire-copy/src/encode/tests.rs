//! The encoder frames each row, bounds its parts, and skips no quote or escape.

use std::sync::Arc;

use arrow::array::{ArrayRef, Int32Array, StringViewArray};
use arrow::record_batch::RecordBatch;
use quire_values::{Style, TimeContext, write_text};

use super::{COPY_DATA, CopyEncoder};
use crate::CopyPart;
use crate::options::{CopyFormat, CopyOptions};

/// Returns the bodies of the CopyData messages in a chunk of COPY output.
pub(crate) fn bodies(part: &CopyPart) -> Vec<&[u8]> {
    let (mut rest, mut bodies) = (&part.messages[..], vec![]);
    while let [COPY_DATA, a, b, c, d, behind @ ..] = rest {
        let (body, next) = behind.split_at(u32::from_be_bytes([*a, *b, *c, *d]) as usize - 4);
        bodies.push(body);
        rest = next;
    }
    assert!(rest.is_empty());
    assert_eq!(bodies.concat().len(), part.data_bytes);
    bodies
}

fn encoded(options: CopyOptions, array: ArrayRef) -> (CopyEncoder, CopyPart) {
    let batch = RecordBatch::try_from_iter([("c", array)]).expect("one column is a batch");
    let mut encoder = CopyEncoder::new(options, &batch.schema(), Style::default(), TimeContext::unknown()).expect("the options are valid");
    let part = encoder.encode(&batch).expect("UTF-8 has every character");
    (encoder, part)
}

#[test]
fn values_are_written_as_if_each_were_escaped() {
    let (text, csv) = (CopyOptions::new(CopyFormat::Text), CopyOptions::new(CopyFormat::Csv));
    let texts = vec!["a", "", "\\.", "12", "é,é", "a long text with a\ttab", "eight by\"", "back\\slash", "a-b", "\u{8}", "\r"];
    let arrays: [ArrayRef; 2] = [Arc::new(Int32Array::from(vec![0, -5, 12, 312])), Arc::new(StringViewArray::from(texts))];
    for options in [
        CopyOptions { delimiter: Some('-'), ..text.clone() },
        CopyOptions { delimiter: Some('1'), ..csv.clone() },
        CopyOptions { quote: Some('3'), ..csv.clone() },
        CopyOptions { null: Some("12".into()), ..csv.clone() },
        CopyOptions { force_quote: vec!["*".into()], ..csv.clone() },
        text,
        csv,
    ] {
        for array in &arrays {
            let (encoder, part) = encoded(options.clone(), array.clone());
            let line = |row: usize| {
                let (mut value, mut line) = (vec![], vec![]);
                write_text(array, row, encoder.types[0], &mut value);
                encoder.field(&value, 0, encoder.force_quote[0], &mut line);
                line.push(b'\n');
                line
            };
            assert_eq!(bodies(&part), (0..array.len()).map(line).collect::<Vec<_>>(), "{options:?}");
        }
    }
}

#[test]
fn a_part_ends_with_the_row_that_fills_it() {
    let array: ArrayRef = Arc::new(StringViewArray::from(vec!["x".repeat(100_000); 5]));
    for format in [CopyFormat::Text, CopyFormat::Binary] {
        let (_, part) = encoded(CopyOptions::new(format), array.clone());
        assert_eq!((part.rows, bodies(&part).len()), (3, 3));
    }
}
