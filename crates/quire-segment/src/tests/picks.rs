use arrow::array::UInt32Array;
use arrow::compute::take;
use quire_types::concatenated;

use super::runs::with_indexes;
use super::strips::{bytes_of, scattered};
use super::*;
use crate::{Directory, Pick};

const ROWS: usize = ROW_GROUP_ROWS + 3000;

#[test]
fn picked_values_are_those_of_their_rows_and_need_few_bytes_beside_an_index() {
    let numbers = || (0..ROWS).map(scattered);
    let cents = Decimal128Array::from_iter_values(numbers().map(|n| (n % 1_000_000).into())).with_precision_and_scale(9, 2).unwrap();
    let all: [(SqlType, ArrayRef); 9] = [
        (SqlType::Int8, Arc::new(numbers().map(|n| (n % 700 != 0).then_some(n)).collect::<Int64Array>())),
        (SqlType::Int2, Arc::new(Int16Array::from_iter_values(numbers().map(|n| n as i16)))),
        (SqlType::Int4, Arc::new(Int32Array::from_iter_values(numbers().map(|n| n as i32 % 50)))),
        (SqlType::Numeric { precision: 9, scale: 2 }, Arc::new(cents)),
        (SqlType::Float4, Arc::new(Float32Array::from_iter_values(numbers().map(|n| n as f32)))),
        (SqlType::Float8, Arc::new(Float64Array::from_iter_values(numbers().map(|n| (n % 9) as f64)))),
        (SqlType::Text, Arc::new(StringViewArray::from_iter_values(numbers().map(|n| format!("{n:x}"))))),
        (SqlType::Text, Arc::new(numbers().map(|n| (n > 0).then(|| format!("one of few, {}", n % 9))).collect::<StringViewArray>())),
        (SqlType::Bool, Arc::new(numbers().map(|n| Some(n > 0)).collect::<BooleanArray>())),
    ];
    let (types, columns): (Vec<_>, Vec<_>) = all.into_iter().unzip();
    let positions = [0, 1, 1, 255, 256, 2047, 2048, 77_777, ROW_GROUP_ROWS - 1, ROW_GROUP_ROWS, ROWS - 1].map(|row| row as u32);
    for (table, bytes_max) in [(with_indexes(&types, &[&[2]]), 8 << 10), (table(&types), u32::MAX)] {
        let segment = encode(&table, &rows(&table, columns.clone()), SegmentId(7), EncodeOptions::default()).unwrap();
        let (footer, bytes) = (Footer::parse(&segment.meta).unwrap(), |read| bytes_of(&segment, read));
        let directory = Directory::new(bytes(footer.directory(&segment.meta).unwrap())).unwrap();
        for (column, all) in table.columns.iter().zip(&columns) {
            let picks = Pick::plan(&segment.meta, Some(&directory), column.id, &positions).unwrap();
            assert!(picks.iter().all(|pick| pick.read.length <= bytes_max), "{}", column.name);
            let values =
                |pick: &Pick| pick.values(&footer, &segment.meta, column.ty, bytes(pick.read), pick.dictionary.map(bytes)).unwrap();
            let picked = concatenated(&picks.iter().map(values).collect::<Vec<_>>()).unwrap();
            assert_eq!(&picked, &take(all, &UInt32Array::from(positions.to_vec()), None).unwrap(), "{}", column.name);
            assert_eq!(&decoded(&segment, 1, column.id, column.ty), &all.slice(ROW_GROUP_ROWS, 3000));
            assert!(Pick::plan(&segment.meta, Some(&directory), column.id, &[ROWS as u32]).is_err());
        }
    }
}
