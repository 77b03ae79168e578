//! Fast evaluation of `column = 'text'`, `column <> 'text'` and short lists of texts.
//!
//! Arrow's kernel decides for each row how to compare. A string view starts with its length and first four bytes, and holds a short string
//! inline. So one comparison per row suffices here, and only long strings with the same prefix are read.

use std::sync::Arc;

use arrow::array::builder::make_view;
use arrow::array::{Array, AsArray, BooleanBufferBuilder, MAX_INLINE_VIEW_LEN, StringViewArray};
use arrow::buffer::BooleanBuffer;
use arrow::record_batch::RecordBatch;
use datafusion_common::ScalarValue;
use datafusion_expr_common::operator::Operator;
use datafusion_physical_expr::PhysicalExpr;
use datafusion_physical_expr::expressions::{BinaryExpr, Column, InListExpr, Literal};

/// The longest list of texts that is searched here. DataFusion's hash set is better for a longer one, if many rows resemble its texts.
const LISTED_MAX: usize = 32;
/// The number of marks by which a list rules rows out. With the longest list, one in 128 other rows has to be compared.
const MARKS: usize = 1 << 12;

/// Evaluates a comparison of a column with texts on a batch: `=`, `<>`, IN, NOT IN, or an OR of equalities. Returns `None` for any other
/// predicate.
pub(crate) fn rows(condition: &Arc<dyn PhysicalExpr>, batch: &RecordBatch) -> Option<BooleanBuffer> {
    let mut wanted = vec![];
    let (column, is_negated) = listed_texts(condition, &mut wanted, LISTED_MAX)?;
    let texts = batch.columns().get(column)?.as_string_view_opt()?;
    let rows = if let [text] = wanted[..] { equal(texts, text) } else { among(texts, wanted) };
    let rows = if is_negated { !&rows } else { rows };
    Some(match texts.nulls() {
        Some(nulls) => &rows & nulls.inner(),
        None => rows,
    })
}

/// Adds the texts with which a condition compares a column to `wanted`. Returns the column, and whether it must differ from them.
fn listed_texts<'a>(condition: &'a Arc<dyn PhysicalExpr>, wanted: &mut Vec<&'a str>, depth: usize) -> Option<(usize, bool)> {
    let (value, items, is_negated) = match condition.downcast_ref::<BinaryExpr>() {
        Some(either) if *either.op() == Operator::Or => {
            let left = listed_texts(either.left(), wanted, depth.checked_sub(1)?)?;
            return (!left.1 && listed_texts(either.right(), wanted, depth - 1)? == left).then_some(left);
        }
        Some(compared) if matches!(compared.op(), Operator::Eq | Operator::NotEq) => {
            (compared.left(), std::slice::from_ref(compared.right()), *compared.op() == Operator::NotEq)
        }
        _ => condition.downcast_ref::<InListExpr>().map(|list| (list.expr(), list.list(), list.negated()))?,
    };
    if items.is_empty() || wanted.len() + items.len() > LISTED_MAX {
        return None;
    }
    for item in items {
        let ScalarValue::Utf8View(Some(text)) = item.downcast_ref::<Literal>()?.value() else { return None };
        wanted.push(text);
    }
    Some((value.downcast_ref::<Column>()?.index(), is_negated))
}

/// Returns the rows that equal one of `wanted`. The result for a NULL row is unspecified.
fn among(texts: &StringViewArray, mut wanted: Vec<&str>) -> BooleanBuffer {
    // The rest of a long string's view says where the string is.
    let mark_of = |view: u128| {
        let rest = if view as u32 <= MAX_INLINE_VIEW_LEN { (view >> 64) as u64 } else { 0 };
        ((view as u64 ^ rest.rotate_left(13)).wrapping_mul(0x9E37_79B9_7F4A_7C15) >> (u64::BITS - MARKS.ilog2())) as usize
    };
    let mut marks = [false; MARKS];
    wanted.iter().for_each(|text| marks[mark_of(make_view(text.as_bytes(), 0, 0))] = true);
    wanted.sort_unstable();
    let views = &texts.views()[..];
    let alike = BooleanBuffer::collect_bool(views.len(), |row| marks[mark_of(views[row])]);
    confirmed(texts, &alike, |text| wanted.binary_search(&text).is_ok())
}

/// Returns those of the rows in `alike` whose text passes a test.
fn confirmed(texts: &StringViewArray, alike: &BooleanBuffer, test: impl Fn(&str) -> bool) -> BooleanBuffer {
    let mut rows = BooleanBufferBuilder::new(texts.len());
    rows.append_n(texts.len(), false);
    alike.set_indices().filter(|row| texts.is_valid(*row) && test(texts.value(*row))).for_each(|row| rows.set_bit(row, true));
    rows.finish()
}

/// Returns the rows that equal `text`. The result for a NULL row is unspecified.
fn equal(texts: &StringViewArray, text: &str) -> BooleanBuffer {
    let (views, wanted) = (&texts.views()[..], make_view(text.as_bytes(), 0, 0));
    if text.len() <= MAX_INLINE_VIEW_LEN as usize {
        return quire_simd::equal_views(views, wanted);
    }
    let alike = BooleanBuffer::collect_bool(views.len(), |row| views[row] as u64 == wanted as u64);
    confirmed(texts, &alike, |found| found == text)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use arrow::array::ArrayRef;
    use datafusion_physical_expr::expressions::{in_list, lit};
    use proptest::prelude::*;

    use super::*;
    use crate::mask::truth;

    /// A pattern for inline and long strings that share prefixes and lengths.
    const TEXT: &str = "(|a|abcd|abcdefghij|abcdefghijkl)[aé\\x00]{0,2}";

    proptest! {
        #[test]
        fn it_says_what_arrow_does(
            texts in prop::collection::vec(prop::option::weighted(0.9, TEXT), 0..150),
            listed in prop::collection::vec(TEXT, 1..12),
            form in 0..5,
            from in 0..9usize,
        ) {
            let texts: ArrayRef = Arc::new(StringViewArray::from_iter(texts));
            let from = from.min(texts.len());
            let batch = RecordBatch::try_from_iter([("t", texts.slice(from, texts.len() - from))]).unwrap();
            let column: Arc<dyn PhysicalExpr> = Arc::new(Column::new("t", 0));
            let listed: Vec<_> = listed.into_iter().map(|text| lit(ScalarValue::Utf8View(Some(text)))).collect();
            let binary = |left, op, right| Arc::new(BinaryExpr::new(left, op, right)) as Arc<dyn PhysicalExpr>;
            let equalities = listed.iter().map(|text| binary(column.clone(), Operator::Eq, text.clone()));
            let condition = match form {
                0 | 1 => binary(column.clone(), if form == 0 { Operator::Eq } else { Operator::NotEq }, listed[0].clone()),
                2 => equalities.reduce(|left, right| binary(left, Operator::Or, right)).unwrap(),
                _ => in_list(column.clone(), listed.clone(), &(form == 3), &batch.schema()).unwrap(),
            };
            let expected = truth(condition.evaluate(&batch).unwrap().into_array(batch.num_rows()).unwrap()).unwrap();
            prop_assert_eq!(rows(&condition, &batch), Some(expected));
        }
    }
}
