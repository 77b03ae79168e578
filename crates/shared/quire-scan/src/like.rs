//! Fast `LIKE` for patterns that consist of literal fragments between `%`.
//!
//! Arrow's kernel compiles such a pattern to a regular expression for each batch, and rebuilds its states each time. Here the fragments are
//! searched for in turn, each at its first occurrence after the previous one: if that fails, no other occurrence can succeed. The long
//! strings of a page are adjacent in memory, so the first fragment is searched for in all of them at once.

use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use arrow::array::{Array, AsArray, BooleanArray, BooleanBufferBuilder, ByteView, StringViewArray};
use arrow::buffer::BooleanBuffer;
use arrow::datatypes::{DataType, Schema};
use arrow::record_batch::RecordBatch;
use datafusion_common::tree_node::{Transformed, TreeNode};
use datafusion_common::{Result, ScalarValue};
use datafusion_expr_common::columnar_value::ColumnarValue;
use datafusion_physical_expr::PhysicalExpr;
use datafusion_physical_expr::expressions::{LikeExpr, Literal};
use memchr::memmem::Finder;

/// The longest string that an Arrow string view stores inline.
const INLINE_BYTES_MAX: u32 = 12;
/// LIKE searches consecutive strings of one buffer in a single pass if at most this many bytes lie between them.
const GAP_MAX: u32 = 64;

/// Replaces each LIKE with a suitable constant pattern in an expression by the fast implementation.
pub(crate) fn with_patterns(expr: Arc<dyn PhysicalExpr>) -> Result<Arc<dyn PhysicalExpr>> {
    let replaced = expr.transform_up(|expr| {
        let pattern = expr.downcast_ref::<LikeExpr>().and_then(Pattern::of);
        Ok(match pattern {
            Some(pattern) => Transformed::yes(Arc::new(Matches { like: expr, pattern }) as Arc<dyn PhysicalExpr>),
            None => Transformed::no(expr),
        })
    });
    Ok(replaced?.data)
}

/// Returns the LIKE expression that `expr` is, or that its fast implementation replaces.
pub(crate) fn like_of(expr: &Arc<dyn PhysicalExpr>) -> Option<&LikeExpr> {
    expr.downcast_ref::<Matches>().map_or(expr, |matches| &matches.like).downcast_ref()
}

/// A compiled LIKE pattern: a prefix, fragments that must follow in order, and a suffix.
#[derive(Clone, Debug)]
struct Pattern {
    beginning: Vec<u8>,
    first: Finder<'static>,
    others: Vec<Finder<'static>>,
    end: Vec<u8>,
    negated: bool,
}

impl Pattern {
    /// Compiles a constant LIKE pattern that has text between two `%`; simpler patterns are fast already. Returns `None` for patterns with
    /// `_` or escapes.
    fn of(like: &LikeExpr) -> Option<Pattern> {
        let pattern = like.pattern().downcast_ref::<Literal>()?;
        let (ScalarValue::Utf8View(Some(text)) | ScalarValue::Utf8(Some(text))) = pattern.value() else { return None };
        if like.case_insensitive() || text.contains(['_', '\\']) {
            return None;
        }
        let mut parts: Vec<&str> = text.split('%').collect();
        let (beginning, end) = (parts.remove(0).into(), parts.pop()?.into());
        let mut texts = parts.into_iter().filter(|part| !part.is_empty()).map(|part| Finder::new(part).into_owned());
        Some(Pattern { beginning, first: texts.next()?, others: texts.collect(), end, negated: like.negated() })
    }

    fn matches(&self, text: &[u8]) -> bool {
        let within = text.strip_prefix(self.beginning.as_slice()).and_then(|text| text.strip_suffix(self.end.as_slice()));
        within.is_some_and(|text| behind(&self.first, text).is_some_and(|rest| self.has_others(rest)))
    }

    fn has_others(&self, text: &[u8]) -> bool {
        self.others.iter().try_fold(text, |text, other| behind(other, text)).is_some()
    }

    fn rows(&self, texts: &StringViewArray) -> BooleanBuffer {
        let mut rows = BooleanBufferBuilder::new(texts.len());
        rows.append_n(texts.len(), false);
        let at_once = self.beginning.is_empty() && self.end.is_empty();
        let mut row = 0;
        while row < texts.len() {
            let together = if at_once { together(texts, row) } else { row + 1 };
            if together > row + 1 {
                self.look_through(texts, row, together, &mut rows);
            } else if texts.is_valid(row) && self.matches(texts.value(row).as_bytes()) {
                rows.set_bit(row, true);
            }
            row = together;
        }
        rows.finish()
    }

    /// Sets the bits of the matching rows in `from..below`, whose strings are adjacent in one buffer.
    fn look_through(&self, texts: &StringViewArray, from: usize, below: usize, rows: &mut BooleanBufferBuilder) {
        let place = |row: usize| {
            let view = ByteView::from(texts.views()[row]);
            view.offset as usize..(view.offset + view.length) as usize
        };
        let bytes = texts.data_buffers()[ByteView::from(texts.views()[from]).buffer_index as usize].as_slice();
        let end = place(below - 1).end;
        let (mut row, mut of_row) = (from, place(from));
        let mut at = of_row.start;
        while let Some(found) = self.first.find(&bytes[at..end]) {
            let found = at + found..at + found + self.first.needle().len();
            while of_row.end <= found.start {
                row += 1;
                of_row = place(row);
            }
            if found.start < of_row.start || found.end > of_row.end {
                // The match lies partly in a gap, or spans two strings.
                at = found.start + 1;
                continue;
            }
            if self.has_others(&bytes[found.end..of_row.end]) {
                rows.set_bit(row, true);
            }
            at = of_row.end;
        }
    }
}

/// Returns the rest of `text` after the first occurrence of the finder's needle.
fn behind<'a>(finder: &Finder<'_>, text: &'a [u8]) -> Option<&'a [u8]> {
    finder.find(text).map(|place| &text[place + finder.needle().len()..])
}

/// Returns the end of the run of rows from `row` on whose strings follow each other in one buffer.
fn together(texts: &StringViewArray, row: usize) -> usize {
    let view = |row: usize| Some(ByteView::from(*texts.views().get(row)?)).filter(|view| view.length > INLINE_BYTES_MAX);
    let Some(first) = view(row) else { return row + 1 };
    let (mut next, mut end) = (row + 1, first.offset + first.length);
    while let Some(view) = view(next) {
        if view.buffer_index != first.buffer_index || view.offset < end || view.offset - end > GAP_MAX {
            break;
        }
        end = view.offset + view.length;
        next += 1;
    }
    next
}

/// A physical expression that evaluates a LIKE with a compiled pattern.
#[derive(Debug)]
struct Matches {
    like: Arc<dyn PhysicalExpr>,
    pattern: Pattern,
}

impl Matches {
    fn texts(&self) -> &Arc<dyn PhysicalExpr> {
        self.like.children()[0]
    }
}

impl PartialEq for Matches {
    fn eq(&self, other: &Self) -> bool {
        self.like.eq(&other.like)
    }
}

impl Eq for Matches {}

impl Hash for Matches {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.like.hash(state);
    }
}

impl fmt::Display for Matches {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.like.fmt(f)
    }
}

impl PhysicalExpr for Matches {
    fn data_type(&self, _: &Schema) -> Result<DataType> {
        Ok(DataType::Boolean)
    }

    fn nullable(&self, schema: &Schema) -> Result<bool> {
        self.like.nullable(schema)
    }

    fn evaluate(&self, batch: &RecordBatch) -> Result<ColumnarValue> {
        let ColumnarValue::Array(texts) = self.texts().evaluate(batch)? else { return self.like.evaluate(batch) };
        let Some(texts) = texts.as_string_view_opt() else { return self.like.evaluate(batch) };
        let rows = self.pattern.rows(texts);
        let rows = if self.pattern.negated { !&rows } else { rows };
        Ok(ColumnarValue::Array(Arc::new(BooleanArray::new(rows, texts.nulls().cloned()))))
    }

    fn children(&self) -> Vec<&Arc<dyn PhysicalExpr>> {
        self.like.children()
    }

    fn with_new_children(self: Arc<Self>, children: Vec<Arc<dyn PhysicalExpr>>) -> Result<Arc<dyn PhysicalExpr>> {
        with_patterns(self.like.clone().with_new_children(children)?)
    }

    fn fmt_sql(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.like.fmt_sql(f)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use std::sync::Arc;

    use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, StringViewArray, StringViewBuilder, UInt32Array};
    use arrow::compute::{concat, take};
    use arrow::datatypes::{DataType, Field, Schema};
    use arrow::record_batch::RecordBatch;
    use datafusion_common::ScalarValue;
    use datafusion_physical_expr::PhysicalExpr;
    use datafusion_physical_expr::expressions::{Column, LikeExpr, lit};
    use proptest::prelude::*;

    use super::{Matches, with_patterns};

    fn like(pattern: &str, negated: bool) -> Arc<dyn PhysicalExpr> {
        let pattern = lit(ScalarValue::Utf8View(Some(pattern.into())));
        Arc::new(LikeExpr::new(negated, false, Arc::new(Column::new("a", 0)), pattern))
    }

    fn evaluated(expr: &Arc<dyn PhysicalExpr>, texts: &ArrayRef) -> BooleanArray {
        let schema = Arc::new(Schema::new(vec![Field::new("a", DataType::Utf8View, true)]));
        let batch = RecordBatch::try_new(schema, vec![texts.clone()]).unwrap();
        let rows = expr.evaluate(&batch).unwrap().into_array(texts.len()).unwrap();
        rows.as_boolean().clone()
    }

    /// Checks the result against Arrow's kernel, for the rows as stored and for subsets in another order.
    fn check(pattern: &str, texts: &ArrayRef) {
        let backwards = UInt32Array::from_iter_values((0..texts.len() as u32).rev().step_by(2));
        let inner = texts.slice(texts.len() / 3, texts.len() - texts.len() / 3);
        for texts in [texts.clone(), take(texts, &backwards, None).unwrap(), inner] {
            for negated in [false, true] {
                let like = like(pattern, negated);
                assert_eq!(
                    evaluated(&with_patterns(like.clone()).unwrap(), &texts),
                    evaluated(&like, &texts),
                    "{pattern} {negated} {texts:?}"
                );
            }
        }
    }

    fn texts<'a>(texts: impl IntoIterator<Item = Option<&'a str>>) -> ArrayRef {
        Arc::new(texts.into_iter().collect::<StringViewArray>())
    }

    #[test]
    fn only_plain_texts_between_percents_are_taken() {
        let taken = |pattern: &str| with_patterns(like(pattern, false)).unwrap().is::<Matches>();
        for pattern in ["%a%", "%special%requests%", "a%b%c", "%a%b", "a%%b%"] {
            assert!(taken(pattern), "{pattern}");
        }
        for pattern in ["", "a", "%", "a%", "%a", "a%b", "%%", "%a_b%c%", r"%a\%b%c%"] {
            assert!(!taken(pattern), "{pattern}");
        }
    }

    #[test]
    fn a_text_is_not_found_across_two_strings() {
        let rows =
            [Some("spe specia lspecial"), Some("requests are not special"), None, Some("cialspecialrequestsrequ"), Some("ests special")];
        for pattern in
            ["%special%requests%", "%special%", "%al%sp%", "%l%r%e%q%", "%specialrequ%", "%requests%special%", "s%e%l", "re%not%cial"]
        {
            check(pattern, &texts(rows));
            check(pattern, &concat(&[&texts(rows), &texts([Some("special"), None]), &texts(rows)]).unwrap());
        }
    }

    proptest! {
        #[test]
        fn rows_are_those_that_arrow_finds(
            rows in prop::collection::vec(prop::option::weighted(0.9, "[ab\u{e4} ]{0,20}"), 1..60),
            pattern in "[ab\u{e4}%]{0,3}%[ab\u{e4}]{1,3}%[ab\u{e4}%]{0,4}",
            block in 13u32..80,
        ) {
            let mut builder = StringViewBuilder::new().with_fixed_block_size(block);
            rows.iter().for_each(|row| builder.append_option(row.as_deref()));
            check(&pattern, &(Arc::new(builder.finish()) as ArrayRef));
        }
    }
}
