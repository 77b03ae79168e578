//! `~` and `~*` as functions. DataFusion's own operators hand a pattern to the regex crate untranslated, so no plan has them.

use arrow::array::ArrayRef;
use arrow::datatypes::DataType;
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::simplify::{ExprSimplifyResult, SimplifyContext};
use datafusion::logical_expr::{ColumnarValue, Expr, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility, lit};
use quire_values::regexp::{Expression, Options};

use super::for_call;
use crate::functions::base::call_name::call_name;
use crate::functions::base::column_builders::bools;
use crate::functions::base::native::{Call, invoke};
use crate::functions::base::prepared::PreparedTexts;

/// Name of the kernel for `text ~ pattern`.
const REGEX_MATCH: &str = "quire_regex_match";
/// Name of the kernel for `text ~* pattern`.
const REGEX_IMATCH: &str = "quire_regex_imatch";

pub(crate) fn operators() -> [ScalarUDF; 2] {
    let signature = || Signature::exact(vec![DataType::Utf8View; 2], Volatility::Immutable);
    [false, true].map(|is_insensitive| ScalarUDF::from(Matches { is_insensitive, signature: signature() }))
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Matches {
    is_insensitive: bool,
    signature: Signature,
}

impl ScalarUDFImpl for Matches {
    fn name(&self) -> &str {
        if self.is_insensitive { REGEX_IMATCH } else { REGEX_MATCH }
    }

    fn schema_name(&self, args: &[Expr]) -> Result<String> {
        call_name(self.name(), args)
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(DataType::Boolean)
    }

    fn simplify(&self, args: Vec<Expr>, _: &SimplifyContext) -> Result<ExprSimplifyResult> {
        let simplified = match args.as_slice() {
            [text, Expr::Literal(ScalarValue::Utf8View(Some(pattern)), _)] if !self.is_insensitive => without_regex(text, pattern),
            _ => None,
        };
        Ok(simplified.map_or(ExprSimplifyResult::Original(args), ExprSimplifyResult::Simplified))
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        invoke(&args, Volatility::Immutable, |call| self.matches(&call))
    }
}

impl Matches {
    fn matches(&self, call: &Call) -> Result<ArrayRef> {
        let options = Options { insensitive: self.is_insensitive, ..Options::default() };
        let (texts, mut patterns) = (call.text(0), PreparedTexts::<Expression>::new(call.text(1)));
        bools(call.strict(|row| patterns.at(row, |pattern| for_call(call, pattern, options))?.is_match(texts.value(row)).map(Some)))
    }
}

/// Rewrites a match against literal characters (`^abc`, or `^(abc)$` as psql writes it) as an equality or a LIKE, by which scans skip
/// pages.
fn without_regex(text: &Expr, pattern: &str) -> Option<Expr> {
    let (is_prefix, rest) = pattern.strip_prefix('^').map_or((false, pattern), |rest| (true, rest));
    let (is_suffix, rest) = rest.strip_suffix('$').map_or((false, rest), |rest| (true, rest));
    let plain = rest.strip_prefix('(').and_then(|inner| inner.strip_suffix(')')).unwrap_or(rest);
    if plain.is_empty() || plain.contains(|c| r"\^$.|?*+()[]{}".contains(c)) {
        return None;
    }
    let constant = |value: String| lit(ScalarValue::Utf8View(Some(value)));
    if is_prefix && is_suffix {
        return Some(text.clone().eq(constant(plain.to_string())));
    }
    let wildcard = |is_anchored: bool| if is_anchored { "" } else { "%" };
    let is_like = !plain.contains(['%', '_']);
    is_like.then(|| text.clone().like(constant(format!("{}{plain}{}", wildcard(is_prefix), wildcard(is_suffix)))))
}
