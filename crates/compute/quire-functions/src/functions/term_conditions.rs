//! GIN indexes: extracts the [terms](quire_values::terms) of values, and derives from a condition the terms that matching rows must have.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray};
use arrow::compute::{CastOptions, cast, cast_with_options};
use arrow::datatypes::{DataType, Decimal128Type, Int64Type};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::Operator;
use datafusion::physical_expr::expressions::{BinaryExpr, LikeExpr, Literal};
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use quire_types::{SqlType, list_items, page_checksum};
use quire_values::hstore::{Pair, pairs};
use quire_values::json::{Path, terms};
use quire_values::terms::{RequiredTerms, Scheme};
use quire_values::text_search::{Query, Vector};

use crate::functions::base::array_arguments::{Paths, arrays_of};
use crate::functions::base::native::sql_error;
use crate::functions::json::jsonb::CONTAINS;
use crate::functions::text::trigram_terms;

/// The GIN index term of an empty array, which every other array contains.
const NO_ITEMS: &[u8] = &[];

/// Calls `take` with the row number and each index term of every value. A term may be reported more than once.
pub fn each_term(scheme: Scheme, values: &ArrayRef, take: &mut dyn FnMut(usize, &[u8])) -> Result<()> {
    let (mut hashes, mut bytes) = (vec![], vec![]);
    match scheme {
        Scheme::Items(item) => each_item_term(values, item, take),
        Scheme::Document => each_text(values, &mut |row, document| {
            terms::add_terms(document, &mut hashes, &mut bytes);
            hashes.drain(..).for_each(|term| take(row, &term.0));
            Ok(())
        }),
        Scheme::Pairs => each_text(values, &mut |row, value| {
            for pair in pairs(value) {
                take(row, pair.0.as_bytes());
                take(row, &pair_term(&pair));
            }
            Ok(())
        }),
        Scheme::Lexemes => each_text(values, &mut |row, vector| {
            Vector::each_word(vector, |word| take(row, word.as_bytes())).map_err(|error| sql_error(quire_error::SqlError::from(error)))
        }),
        Scheme::Trigrams => each_text(values, &mut |row, text| {
            trigram_terms::each_term(text, &mut |term| take(row, term));
            Ok(())
        }),
        Scheme::Words => Err(sql_error(quire_error::SqlError::internal("the terms of a BM25 index need its configuration"))),
    }
}

/// Returns the terms that an indexed value must have for `operator` to be true of that value and the first row of `operand`. `threshold` is
/// the similarity threshold of a pg_trgm operator.
pub fn wanted_terms(scheme: Scheme, operator: &str, indexed_is_left: bool, operand: &ArrayRef, threshold: Option<f64>) -> RequiredTerms {
    match () {
        () if !scheme.answers(operator, indexed_is_left) => RequiredTerms::ANYTHING,
        () if operand.logical_nulls().is_some_and(|nulls| nulls.is_null(0)) => RequiredTerms::NOTHING,
        // The condition itself reports an operand that cannot be read.
        () => try_wanted(scheme, operator, indexed_is_left, &operand.slice(0, 1), threshold).unwrap_or(RequiredTerms::ANYTHING),
    }
}

fn try_wanted(scheme: Scheme, operator: &str, indexed_is_left: bool, operand: &ArrayRef, threshold: Option<f64>) -> Option<RequiredTerms> {
    let texts = Some(operand).filter(|operand| operand.data_type().is_string()).and_then(|text| cast(text, &DataType::Utf8View).ok());
    let text = texts.as_ref().map(|texts| texts.as_string_view().value(0));
    let having = |key: &str| if scheme == Scheme::Document { terms::having(key) } else { RequiredTerms::Term(key.into()) };
    let keys = || {
        let mut keys = Paths::of(operand).ok()?;
        Some(keys.at(0).ok()??.iter().flatten().map(|key| having(key)).collect())
    };
    Some(match (scheme, operator) {
        (Scheme::Words, _) => return None,
        (Scheme::Items(item), _) => wanted_items(&item.arrow(), operator, indexed_is_left, operand)?,
        (Scheme::Lexemes, _) => Query::read(text?).ok()?.wanted(),
        (Scheme::Trigrams, _) => trigram_terms::wanted(operator, text?, threshold),
        (_, "?") => having(text?),
        (_, "?|") => RequiredTerms::Any(keys()?),
        (_, "?&") => RequiredTerms::All(keys()?),
        (Scheme::Pairs, _) => RequiredTerms::All(pairs(text?).iter().map(|pair| RequiredTerms::Term(pair_term(pair).into())).collect()),
        (Scheme::Document, "@?") => terms::finding(&Path::parse(text?).ok()?.root),
        (Scheme::Document, "@@") => terms::matching(&Path::parse(text?).ok()?.root),
        (Scheme::Document, _) => terms::containing(text?),
    })
}

fn each_text(values: &ArrayRef, take: &mut dyn FnMut(usize, &str) -> Result<()>) -> Result<()> {
    let texts = cast(values, &DataType::Utf8View)?;
    texts.as_string_view().iter().enumerate().try_for_each(|(row, text)| text.map_or(Ok(()), |text| take(row, text)))
}

fn pair_term((key, value): &Pair) -> [u8; 8] {
    page_checksum([key.as_str(), value.as_deref().unwrap_or_default()].join("\0").as_bytes()).to_be_bytes()
}

fn each_item_term(values: &ArrayRef, item: SqlType, take: &mut dyn FnMut(usize, &[u8])) -> Result<()> {
    let lists = arrays_of(values)?.lists;
    let (terms, offsets) = (item_terms(&cast(&list_items(&lists), &item.arrow())?)?, lists.value_offsets());
    for row in (0..lists.len()).filter(|row| lists.is_valid(*row)) {
        match &terms[(offsets[row] - offsets[0]) as usize..(offsets[row + 1] - offsets[0]) as usize] {
            [] => take(row, NO_ITEMS),
            terms => terms.iter().flatten().for_each(|term| take(row, &term.to_be_bytes())),
        }
    }
    Ok(())
}

/// Returns the index term of each array element: a number is its own term, and a string's term is its hash. NULL equals nothing and has no
/// term.
fn item_terms(items: &ArrayRef) -> Result<Vec<Option<u64>>> {
    Ok(match items.data_type() {
        DataType::Utf8View => items.as_string_view().iter().map(|item| item.map(str::as_bytes).map(page_checksum)).collect(),
        DataType::BinaryView => items.as_binary_view().iter().map(|item| item.map(page_checksum)).collect(),
        DataType::Decimal128(..) => items.as_primitive::<Decimal128Type>().iter().map(|item| item.map(|item| item as u64)).collect(),
        _ => cast(items, &DataType::Int64)?.as_primitive::<Int64Type>().iter().map(|item| item.map(i64::cast_unsigned)).collect(),
    })
}

fn wanted_items(item: &DataType, operator: &str, indexed_is_left: bool, operand: &ArrayRef) -> Option<RequiredTerms> {
    let items = || asked_for(&arrays_of(Some(operand).filter(|array| array.data_type().is_nested())?).ok()?.lists.value(0), item);
    Some(match (operator, indexed_is_left) {
        ("= ANY", _) => RequiredTerms::Any(asked_for(operand, item)?),
        ("&&", _) => RequiredTerms::Any(items()?),
        ("<@", true) | ("@>", false) => RequiredTerms::Any(vec![RequiredTerms::Any(items()?), RequiredTerms::Term(NO_ITEMS.into())]),
        _ => RequiredTerms::All(items()?),
    })
}

/// Returns the index terms of constants as elements of the type `item`; `None` if the comparison would be made in another type.
fn asked_for(constants: &ArrayRef, item: &DataType) -> Option<Vec<RequiredTerms>> {
    let given = constants.data_type();
    let is_alike = given == item || given.is_integer() && item.is_integer() || given.is_string() && item.is_string();
    let exactly = CastOptions { safe: false, ..CastOptions::default() };
    let constants = if is_alike { cast_with_options(constants, item, &exactly).ok()? } else { return None };
    Some(item_terms(&constants).ok()?.into_iter().flatten().map(|term| RequiredTerms::Term(term.to_be_bytes().into())).collect())
}

type Operand = Arc<dyn PhysicalExpr>;

/// An expression that has a GIN index, with the scheme that turns its values into terms.
pub struct IndexedExpression<'a> {
    /// Tests whether an operand is the indexed expression.
    pub is_indexed: &'a dyn Fn(&Operand) -> bool,
    /// How the GIN index extracts terms from the indexed values.
    pub scheme: Scheme,
}

impl IndexedExpression<'_> {
    /// Returns the GIN index terms that the indexed value must have in every row that satisfies `condition`.
    pub fn wanted(&self, condition: &Operand) -> RequiredTerms {
        if let Some(binary) = condition.downcast_ref::<BinaryExpr>().filter(|binary| binary.op().is_logic_operator()) {
            let sides = vec![self.wanted(binary.left()), self.wanted(binary.right())];
            return if *binary.op() == Operator::And { RequiredTerms::All(sides) } else { RequiredTerms::Any(sides) };
        }
        let Some((operator, left, right)) = self.operation(condition) else { return RequiredTerms::ANYTHING };
        let wanted = [(left, right, true), (right, left, false)].into_iter().find_map(|(indexed, other, is_left)| {
            let operand = other.downcast_ref::<Literal>().filter(|_| self.has_terms_of(indexed))?.value().to_array().ok()?;
            Some(wanted_terms(self.scheme, operator, is_left, &operand, threshold_of(condition)))
        });
        wanted.unwrap_or(RequiredTerms::ANYTHING)
    }

    /// Whether the GIN index has the terms of an operand. Trigrams have no case, and ILIKE arrives as LIKE over `lower()`.
    fn has_terms_of(&self, operand: &Operand) -> bool {
        let lowered = operand.downcast_ref::<ScalarFunctionExpr>().filter(|call| self.scheme == Scheme::Trigrams && call.name() == "lower");
        (self.is_indexed)(operand) || lowered.is_some_and(|call| self.has_terms_of(&call.args()[0]))
    }

    /// Decomposes a condition into its SQL operator and two operands; `None` for conditions that no GIN index supports.
    fn operation<'e>(&self, condition: &'e Operand) -> Option<(&'static str, &'e Operand, &'e Operand)> {
        if let Some(binary) = condition.downcast_ref::<BinaryExpr>() {
            return (*binary.op() == Operator::Eq).then(|| ("=", binary.left(), binary.right()));
        }
        if let Some(like) = condition.downcast_ref::<LikeExpr>() {
            return (!like.negated()).then(|| ("~~*", like.expr(), like.pattern()));
        }
        let call = condition.downcast_ref::<ScalarFunctionExpr>()?;
        match (call.fun().name(), call.args()) {
            ("quire_any", [operator, value, array]) => {
                (operator.downcast_ref::<Literal>()?.value().try_as_str()?? == "=").then_some(("= ANY", value, array))
            }
            (kernel, [left, right]) => Some((operator_of(self.scheme, kernel)?, left, right)),
            (kernel, [left, right, _]) if threshold_of(condition).is_some() => Some((operator_of(self.scheme, kernel)?, left, right)),
            _ => None,
        }
    }
}

/// Returns the similarity threshold of a pg_trgm operator, which its kernel takes as a constant third argument.
fn threshold_of(condition: &Operand) -> Option<f64> {
    match condition.downcast_ref::<ScalarFunctionExpr>()?.args().get(2)?.downcast_ref::<Literal>()?.value() {
        ScalarValue::Float64(threshold) => *threshold,
        _ => None,
    }
}

fn operator_of(scheme: Scheme, kernel: &str) -> Option<&'static str> {
    use Scheme::{Document, Items, Lexemes, Pairs, Trigrams};
    Some(match (scheme, kernel) {
        (Items(_), "quire_array_contains") | (Document, CONTAINS) | (Pairs, "hs_contains") => "@>",
        (Items(_), "quire_array_overlaps") => "&&",
        (Pairs, "hs_contained") => "<@",
        (Document, "quire_jsonb_has") | (Pairs, "exist") => "?",
        (Document, "quire_jsonb_has_any") | (Pairs, "exists_any") => "?|",
        (Document, "quire_jsonb_has_all") | (Pairs, "exists_all") => "?&",
        (Document, "quire_jsonb_path_exists") => "@?",
        (Document, "quire_jsonb_path_match") | (Lexemes, "ts_match_vq") => "@@",
        (Trigrams, "quire_similar") => "%",
        (Trigrams, "quire_word_similar") => "<%",
        (Trigrams, "quire_strict_word_similar") => "<<%",
        (Trigrams, "quire_regex_match" | "quire_regex_imatch") => "~*",
        _ => return None,
    })
}
