use arrow::array::{BinaryViewArray, UInt32Array};
use arrow::compute::take;
use quire_types::concatenated;

use super::runs::with_indexes;
use super::strips::{bytes_of, scattered};
use super::*;
use crate::{Directory, Pick, PickedColumn};

const ROWS: usize = ROW_GROUP_ROWS + 3000;

#[test]
fn picked_values_are_those_of_their_rows_and_need_few_bytes_beside_an_index() {
    let numbers = || (0..ROWS).map(scattered);
    let cents = Decimal128Array::from_iter_values(numbers().map(|n| (n % 1_000_000).into())).with_precision_and_scale(9, 2).unwrap();
    let all: [(SqlType, ArrayRef); 15] = [
        (SqlType::Bool, Arc::new(numbers().map(|n| (n % 3 != 0).then_some(n > 0)).collect::<BooleanArray>())),
        (SqlType::Float8, Arc::new(numbers().map(|n| (n > 0).then_some(1.5)).collect::<Float64Array>())),
        (SqlType::Int4, Arc::new((0..ROWS).map(|row| (row / 5000 % 2 == 1).then_some(row as i32 / 900)).collect::<Int32Array>())),
        (SqlType::Text, Arc::new(StringViewArray::new_null(ROWS))),
        (SqlType::Text, Arc::new(numbers().map(|n| (n > 0).then(|| format!("{n:x}"))).collect::<StringViewArray>())),
        (SqlType::Bytea, Arc::new(BinaryViewArray::from_iter_values(numbers().map(i64::to_le_bytes)))),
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
    let edges = [0, 1, 1, 255, 256, 2047, 2048, ROW_GROUP_ROWS - 1, ROW_GROUP_ROWS, ROWS - 1];
    let mut positions: Vec<u32> = edges.into_iter().chain(4950..5050).chain((0..ROWS).step_by(997)).map(|row| row as u32).collect();
    positions.sort_unstable();
    for (table, bytes_max) in [(with_indexes(&types, &[&[2]]), 8 << 10), (table(&types), u32::MAX)] {
        let segment = encode(&table, &rows(&table, columns.clone()), SegmentId(7), EncodeOptions::default()).unwrap();
        let (footer, bytes) = (Footer::parse(&segment.meta).unwrap(), |read| bytes_of(&segment, read));
        let directory = Directory::new(bytes(footer.directory(&segment.meta).unwrap())).unwrap();
        for (column, all) in table.columns.iter().zip(&columns) {
            let picks = Pick::plan(&segment.meta, Some(&directory), column.id, &positions).unwrap();
            assert!(picks.iter().all(|pick| pick.read.length <= bytes_max), "{}", column.name);
            let mut picked = PickedColumn::new(&footer, &segment.meta, column.ty);
            for pick in &picks {
                let dictionary = pick.dictionary.map(|read| pick.open_dictionary(&footer, bytes(read)).unwrap());
                for has_room in [false, true] {
                    assert_eq!(picked.append(pick, bytes(pick.read), dictionary.as_ref(), &|_| has_room).unwrap(), has_room);
                }
            }
            let picked = concatenated(&picked.finish().unwrap()).unwrap();
            assert_eq!(&picked, &take(all, &UInt32Array::from(positions.clone()), None).unwrap(), "{}", column.name);
            assert_eq!(&decoded(&segment, 1, column.id, column.ty), &all.slice(ROW_GROUP_ROWS, 3000));
            assert!(Pick::plan(&segment.meta, Some(&directory), column.id, &[ROWS as u32]).is_err());
        }
    }
}
