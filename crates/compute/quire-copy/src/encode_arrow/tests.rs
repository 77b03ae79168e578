#![allow(clippy::unwrap_used)]

use std::sync::Arc;

use arrow::array::{
    ArrayRef, AsArray, BinaryViewArray, BooleanArray, Date32Array, Int64Array, IntervalMonthDayNanoArray, ListArray, RecordBatch,
    StringViewArray,
};
use arrow::buffer::NullBuffer;
use arrow::compute::nullif;
use arrow::datatypes::{DataType, DurationMicrosecondType, Int64Type, IntervalMonthDayNano};
use arrow::ipc::reader::StreamReader;
use quire_error::{SqlError, sqlstate};
use quire_types::SqlType;
use quire_values::DAY_MICROS;

use super::{ArrowEncoder, BATCH_BYTES_MAX, GATHERED_BATCHES_MAX};
use crate::encode::tests::bodies;

/// Encodes the batches of one column, and returns the bodies of the CopyData messages.
fn encode(ty: SqlType, batches: &[ArrayRef]) -> Result<Vec<Vec<u8>>, SqlError> {
    let mut encoder = ArrowEncoder::new(&["c".to_string()], &[ty])?;
    let mut parts = vec![encoder.header()?];
    for values in batches {
        let mut done = 0;
        while done < values.len() {
            let part = encoder.encode(&RecordBatch::try_from_iter([("c", values.slice(done, values.len() - done))]).unwrap())?;
            done += part.rows;
            parts.push(part);
        }
    }
    parts.push(encoder.finish()?);
    Ok(parts.iter().flat_map(bodies).map(<[u8]>::to_vec).collect())
}

/// Reads each message between the first and the last as a stream of its own, which has exactly one batch.
fn decode(messages: &[Vec<u8>]) -> Vec<ArrayRef> {
    let [schema, batches @ .., end] = messages else { panic!("a stream has a schema and an end") };
    assert_eq!(end[..], [0xff, 0xff, 0xff, 0xff, 0, 0, 0, 0]);
    let column = |batch: &Vec<u8>| {
        let stream = [&schema[..], &batch[..], &end[..]].concat();
        let found: Vec<RecordBatch> = StreamReader::try_new(&stream[..], None).unwrap().map(Result::unwrap).collect();
        assert_eq!(found.len(), 1);
        found[0].column(0).clone()
    };
    batches.iter().map(column).collect()
}

#[test]
fn an_empty_result_has_its_schema() {
    let stream = encode(SqlType::Uuid, &[]).unwrap().concat();
    let mut reader = StreamReader::try_new(&stream[..], None).unwrap();
    assert_eq!(reader.schema().field(0).data_type(), &DataType::Utf8);
    assert!(reader.next().is_none());
}

#[test]
fn small_batches_are_gathered() {
    let count = GATHERED_BATCHES_MAX + 3;
    let numbers: ArrayRef = Arc::new(Int64Array::from_iter_values(0..count as i64));
    let batches: Vec<ArrayRef> = (0..count).map(|row| numbers.slice(row, 1)).collect();
    let found = decode(&encode(SqlType::Int8, &batches).unwrap());
    assert_eq!(found, [numbers.slice(0, GATHERED_BATCHES_MAX), numbers.slice(GATHERED_BATCHES_MAX, 3)]);
}

#[test]
fn large_batches_are_split() {
    let long = "x".repeat(100_000);
    for (ty, text) in [(SqlType::Text, long.as_str()), (SqlType::Char(100_000), "x")] {
        let texts: ArrayRef = Arc::new(StringViewArray::from(vec![text; 100]));
        let messages = encode(ty, &[texts]).unwrap();
        assert!(messages.iter().all(|message| message.len() <= BATCH_BYTES_MAX));
        let found = decode(&messages);
        let lengths: Vec<usize> = found.iter().flat_map(|texts| texts.as_string::<i32>().offsets().lengths()).collect();
        assert_eq!(lengths, [100_000; 100]);
    }
}

#[test]
fn the_stream_has_nothing_of_hidden_values() {
    let types = [SqlType::Int8, SqlType::Bool, SqlType::Bytea, SqlType::Text, SqlType::Int8.array()];
    let columns = |secret: i64| -> [ArrayRef; 5] {
        let text = format!("a text that is not inline: {secret}");
        let texts = vec!["shown", text.as_str(), text.as_str()];
        [
            Arc::new(Int64Array::from(vec![7, secret, secret])),
            Arc::new(BooleanArray::from(vec![true, secret == 1, secret == 1])),
            Arc::new(BinaryViewArray::from_iter_values(texts.iter().map(|text| text.as_bytes()))),
            Arc::new(StringViewArray::from(texts.clone())),
            Arc::new(ListArray::from_iter_primitive::<Int64Type, _, _>([7, secret, secret].map(|item| Some([Some(item)])))),
        ]
    };
    let is_hidden = BooleanArray::from(vec![false, true, false]);
    for (ty, (one, other)) in types.into_iter().zip(columns(1).into_iter().zip(columns(2))) {
        for shown in [1, 2] {
            let stream = |values: &ArrayRef| encode(ty, &[nullif(values, &is_hidden).unwrap().slice(0, shown)]).unwrap();
            assert_eq!(stream(&one), stream(&other), "{ty:?}");
        }
    }
}

#[test]
fn an_interval_of_a_fixed_length_is_a_duration() {
    let micros = |months: i32, days: i32, nanos: i64| {
        let values: ArrayRef = Arc::new(IntervalMonthDayNanoArray::from(vec![IntervalMonthDayNano::new(months, days, nanos)]));
        let messages = encode(SqlType::Interval, &[values]).map_err(|error| error.code);
        messages.map(|messages| decode(&messages)[0].as_primitive::<DurationMicrosecondType>().value(0))
    };
    assert_eq!(micros(0, 2, -1000), Ok(2 * DAY_MICROS - 1));
    assert_eq!(micros(1, 0, 0), Err(sqlstate::DATETIME_FIELD_OVERFLOW));
    assert_eq!(micros(0, i32::MAX, 0), Err(sqlstate::DATETIME_FIELD_OVERFLOW));
}

#[test]
fn infinity_below_a_null_is_no_error() {
    let dates = |is_valid: bool| -> ArrayRef { Arc::new(Date32Array::new(vec![i32::MAX].into(), Some(NullBuffer::from(vec![is_valid])))) };
    assert_eq!(decode(&encode(SqlType::Date, &[dates(false)]).unwrap()), [dates(false)]);
    assert_eq!(encode(SqlType::Date, &[dates(true)]).unwrap_err().code, sqlstate::DATETIME_FIELD_OVERFLOW);
}
