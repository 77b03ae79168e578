//! The functions that the binder inserts where a collation affects the result. A call over texts names the collation by its language tag.

use std::cmp::Ordering;

use arrow::array::{Array, ArrayRef, new_null_array};
use datafusion::common::Result;
use datafusion::logical_expr::ScalarUDF;
use icu_casemap::CaseMapper;
use icu_locale_core::LanguageIdentifier;
use quire_types::concatenated;
use quire_values::collation::{Collator, parsed};

use super::nested_collations::{self, extreme};
use crate::functions::base::array_arguments::Paths;
use crate::functions::base::native::{Call, sql_error};
use crate::functions::base::overloads::Kind::{self, Bool, Bytea, Text};
use crate::functions::base::overloads::{Function, ResultType, costly, form, variadic};
use crate::functions::casts::representations::PINNED;

pub(super) fn udfs() -> [ScalarUDF; 9] {
    let lower = |call: &Call| recased(call, |text, language| CaseMapper::new().lowercase_to_string(text, language).into_owned());
    let upper = |call: &Call| recased(call, |text, language| CaseMapper::new().uppercase_to_string(text, language).into_owned());
    [
        Function::udf(
            "quire_collation_key",
            vec![
                costly(&[Text, Text, Bool], ResultType::Is(Bytea), keys),
                form(&[Kind::Array, Text, Bool], ResultType::List(Bytea), element_keys),
                form(&[Kind::Any, Text], ResultType::Is(Bytea), nested_collations::value_keys),
            ],
        ),
        Function::udf("quire_collated_lower", vec![form(&[Text, Text], ResultType::Is(Text), lower)]),
        Function::udf("quire_collated_upper", vec![form(&[Text, Text], ResultType::Is(Text), upper)]),
        Function::udf("quire_collated_casefold", vec![form(&[Text, Text], ResultType::Is(Text), |call| recased(call, folded))]),
        Function::udf("quire_simple_casefold", vec![form(&[Text], ResultType::Is(Text), simply_folded)]),
        Function::udf("quire_collated_choice", vec![form(&[Kind::Array, Text, Bool, Bool], ResultType::Is(Text), chosen)]),
        Function::udf("quire_collation_keys", vec![form(&[Kind::Array, Text], ResultType::List(Bytea), nested_collations::element_keys)]),
        Function::udf("quire_collated_greatest", vec![variadic(&[Text, Kind::Any], PINNED, |call| extreme(call, Ordering::is_ge))]),
        Function::udf("quire_collated_least", vec![variadic(&[Text, Kind::Any], PINNED, |call| extreme(call, Ordering::is_le))]),
    ]
}

fn collator(call: &Call, row: usize) -> Result<Collator, quire_error::SqlError> {
    Collator::new(call.text(1).value(row), call.truth(2).value(row))
}

fn keys(call: &Call) -> Result<ArrayRef> {
    call.blobs(call.strict(|row| Ok(Some(collator(call, row)?.key(call.text(0).value(row))))))
}

fn element_keys(call: &Call) -> Result<ArrayRef> {
    let nulls = |rows| new_null_array(call.returns.data_type(), rows);
    let rows = call.strict(|row| collator(call, row)?.keys(&call.arrays[0].slice(row, 1)).map(Some));
    let rows = rows.map(|keys| Ok(keys.map_err(sql_error)?.unwrap_or_else(|| nulls(1)))).collect::<Result<Vec<_>>>()?;
    if rows.is_empty() { Ok(nulls(0)) } else { Ok(concatenated(&rows)?) }
}

fn folded(text: &str, language: &LanguageIdentifier) -> String {
    let is_turkic = matches!(language.language.as_str(), "tr" | "az");
    let folded = if is_turkic { CaseMapper::new().fold_turkic_string(text) } else { CaseMapper::new().fold_string(text) };
    folded.into_owned()
}

/// Folds the case of texts letter by letter, as the locale `C.UTF-8` of the provider `builtin` does.
fn simply_folded(call: &Call) -> Result<ArrayRef> {
    let fold = |letter| CaseMapper::new().simple_fold(letter);
    call.texts(call.strict(|row| Ok(Some(call.text(0).value(row).chars().map(fold).collect::<String>()))))
}

fn recased(call: &Call, change: fn(&str, &LanguageIdentifier) -> String) -> Result<ArrayRef> {
    let mut last = ("und", LanguageIdentifier::UNKNOWN);
    call.texts(call.strict(|row| {
        let tag = call.text(1).value(row);
        if tag != last.0 {
            last = (tag, parsed(tag)?.id);
        }
        Ok(Some(change(call.text(0).value(row), &last.1)))
    }))
}

/// Returns the greatest element of each text array under a collation, or the least if the last argument is false. Among equal elements the
/// first wins.
fn chosen(call: &Call) -> Result<ArrayRef> {
    let mut arrays = Paths::of(&call.arrays[0])?;
    call.texts(call.strict(|row| {
        let (collator, texts) = (collator(call, row)?, arrays.at(row)?.unwrap_or_default().iter().flatten());
        let key = |text: &&String| collator.key(text);
        Ok(if call.truth(3).value(row) { texts.rev().max_by_key(key) } else { texts.min_by_key(key) }.cloned())
    }))
}
