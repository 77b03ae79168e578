//! Fast evaluation of `column = 'text'` and `column <> 'text'`.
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
use datafusion_physical_expr::expressions::{BinaryExpr, Column, Literal};

/// Evaluates `column = 'text'` or `column <> 'text'` on a batch. Returns `None` for any other predicate.
pub(crate) fn rows(condition: &Arc<dyn PhysicalExpr>, batch: &RecordBatch) -> Option<BooleanBuffer> {
    let compared = condition.downcast_ref::<BinaryExpr>().filter(|compared| matches!(compared.op(), Operator::Eq | Operator::NotEq))?;
    let ScalarValue::Utf8View(Some(text)) = compared.right().downcast_ref::<Literal>()?.value() else { return None };
    let texts = batch.columns().get(compared.left().downcast_ref::<Column>()?.index())?.as_string_view_opt()?;
    let rows = equal(texts, text);
    let rows = if *compared.op() == Operator::Eq { rows } else { !&rows };
    Some(match texts.nulls() {
        Some(nulls) => &rows & nulls.inner(),
        None => rows,
    })
}

/// Returns the rows that equal `text`. The result for a NULL row is unspecified.
fn equal(texts: &StringViewArray, text: &str) -> BooleanBuffer {
    let (views, wanted) = (&texts.views()[..], make_view(text.as_bytes(), 0, 0));
    if text.len() <= MAX_INLINE_VIEW_LEN as usize {
        return quire_simd::equal_views(views, wanted);
    }
    let alike = BooleanBuffer::collect_bool(views.len(), |row| views[row] as u64 == wanted as u64);
    let mut rows = BooleanBufferBuilder::new(views.len());
    rows.append_n(views.len(), false);
    alike.set_indices().filter(|row| texts.is_valid(*row) && texts.value(*row) == text).for_each(|row| rows.set_bit(row, true));
    rows.finish()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use arrow::array::ArrayRef;
    use datafusion_physical_expr::expressions::lit;
    use proptest::prelude::*;

    use super::*;
    use crate::mask::truth;

    /// A pattern for inline and long strings that share prefixes and lengths.
    const TEXT: &str = "(|a|abcd|abcdefghij|abcdefghijkl)[aé\\x00]{0,2}";

    proptest! {
        #[test]
        fn it_says_what_arrow_does(
            texts in prop::collection::vec(prop::option::weighted(0.9, TEXT), 0..150),
            text in TEXT,
            op in prop::sample::select(vec![Operator::Eq, Operator::NotEq]),
            from in 0..9usize,
        ) {
            let texts: ArrayRef = Arc::new(StringViewArray::from_iter(texts));
            let from = from.min(texts.len());
            let batch = RecordBatch::try_from_iter([("t", texts.slice(from, texts.len() - from))]).unwrap();
            let text = lit(ScalarValue::Utf8View(Some(text)));
            let condition: Arc<dyn PhysicalExpr> = Arc::new(BinaryExpr::new(Arc::new(Column::new("t", 0)), op, text));
            let expected = truth(condition.evaluate(&batch).unwrap().into_array(batch.num_rows()).unwrap()).unwrap();
            prop_assert_eq!(rows(&condition, &batch), Some(expected));
        }
    }
}
