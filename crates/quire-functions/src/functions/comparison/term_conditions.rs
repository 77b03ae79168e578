//! What a GIN index is for: the [terms](crate::terms) of arrays and documents, and the conditions that ask for some.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray};
use arrow::compute::{CastOptions, cast, cast_with_options};
use arrow::datatypes::DataType;
use arrow::row::{RowConverter, SortField};
use datafusion::common::Result;
use datafusion::logical_expr::Operator;
use datafusion::physical_expr::expressions::{BinaryExpr, Literal};
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use quire_kit::cancel;
use quire_types::{SqlType, page_checksum};

use crate::SqlError;
use crate::functions::arrays::items::arrays_of;
use crate::functions::base::native::sql_error;
use crate::functions::json::json_parts::Paths;
use crate::functions::json::jsonb::CONTAINS;
use crate::json::{Path, terms};
use crate::terms::{Postings, Term, Wanted};

/// The term of an array without items, which every other array contains.
const NO_ITEMS: Term = Term(0);

/// Whether values of a type have terms: documents, and arrays of items that are equal only where their bytes are.
pub fn has_terms(ty: SqlType) -> bool {
    use SqlType::{Bytea, Date, Enum, Int2, Int4, Int8, Numeric, Text, Timestamp, Timestamptz, Uuid, Varchar};
    match ty.element() {
        Some(item) => {
            matches!(
                item,
                Int2 | Int4 | Int8 | Numeric { .. } | Text | Varchar(_) | Bytea | Date | Timestamp | Timestamptz | Uuid | Enum(_)
            )
        }
        None => ty == SqlType::Jsonb,
    }
}

/// The index of a page of such values.
pub fn postings(values: &ArrayRef, ty: SqlType) -> Result<Postings> {
    let goes_on = || cancel::check().map_err(|_| sql_error(SqlError::cancelled()));
    if let Some(item) = ty.element() {
        let lists = arrays_of(values)?.lists;
        let items = item_terms(&cast(lists.values(), &item.arrow())?)?;
        return Postings::new(lists.len(), |row, terms| {
            match &items[lists.value_offsets()[row] as usize..lists.value_offsets()[row + 1] as usize] {
                _ if lists.is_null(row) => {}
                [] => terms.push(NO_ITEMS),
                items => terms.extend(items.iter().flatten()),
            }
            goes_on()
        });
    }
    let documents = cast(values, &DataType::Utf8View)?;
    let (documents, mut bytes) = (documents.as_string_view(), vec![]);
    Postings::new(documents.len(), |row, terms| {
        if documents.is_valid(row) {
            terms::add_terms(documents.value(row), terms, &mut bytes);
        }
        goes_on()
    })
}

/// NULL has none: it equals nothing.
fn item_terms(items: &ArrayRef) -> Result<Vec<Option<Term>>> {
    let rows = RowConverter::new(vec![SortField::new(items.data_type().clone())])?.convert_columns(std::slice::from_ref(items))?;
    Ok(rows.iter().enumerate().map(|(at, row)| items.is_valid(at).then(|| Term::of(page_checksum(row.as_ref())))).collect())
}

/// An expression whose values have terms.
pub struct Indexed<'a> {
    /// Whether an operand is this expression.
    pub is_it: &'a dyn Fn(&Arc<dyn PhysicalExpr>) -> bool,
    /// The type of its values.
    pub ty: SqlType,
}

impl Indexed<'_> {
    /// The terms that its value has in every row of which a condition is true.
    pub fn wanted(&self, condition: &Arc<dyn PhysicalExpr>) -> Wanted {
        if let Some(binary) = condition.downcast_ref::<BinaryExpr>() {
            let sides = || vec![self.wanted(binary.left()), self.wanted(binary.right())];
            return match binary.op() {
                Operator::And => Wanted::All(sides()),
                Operator::Or => Wanted::Any(sides()),
                _ => Wanted::ANYTHING,
            };
        }
        let wanted = condition.downcast_ref::<ScalarFunctionExpr>().and_then(|call| match self.ty.element() {
            Some(item) => self.of_array(call, &item.arrow()),
            None => self.of_document(call),
        });
        wanted.unwrap_or(Wanted::ANYTHING)
    }

    fn of_document(&self, call: &ScalarFunctionExpr) -> Option<Wanted> {
        let [document, operand] = call.args() else { return None };
        let operand = operand.downcast_ref::<Literal>().filter(|_| (self.is_it)(document))?.value();
        let text = || operand.try_as_str().flatten();
        let keys = || {
            let mut keys = Paths::of(&operand.to_array().ok()?).ok()?;
            Some(keys.at(0).ok()??.iter().flatten().map(|key| terms::having(key)).collect())
        };
        Some(match call.fun().name() {
            CONTAINS => terms::containing(text()?),
            "quire_jsonb_has" => terms::having(text()?),
            "quire_jsonb_has_any" => Wanted::Any(keys()?),
            "quire_jsonb_has_all" => Wanted::All(keys()?),
            "quire_jsonb_path_exists" => terms::finding(&Path::parse(text()?).ok()?.root),
            "quire_jsonb_path_match" => terms::matching(&Path::parse(text()?).ok()?.root),
            _ => return None,
        })
    }

    fn of_array(&self, call: &ScalarFunctionExpr, item: &DataType) -> Option<Wanted> {
        let constant = |operand: &Arc<dyn PhysicalExpr>| operand.downcast_ref::<Literal>()?.value().to_array().ok();
        let items = |operand| {
            let lists = arrays_of(&constant(operand).filter(|array| array.data_type().is_nested() && array.is_valid(0))?).ok()?.lists;
            asked_for(&lists.value(0), item)
        };
        match (call.fun().name(), call.args()) {
            ("quire_array_contains", [array, part]) if (self.is_it)(array) => Some(Wanted::All(items(part)?)),
            ("quire_array_contains", [whole, array]) if (self.is_it)(array) => {
                Some(Wanted::Any(vec![Wanted::Any(items(whole)?), Wanted::Term(NO_ITEMS)]))
            }
            ("quire_array_overlaps", [array, other] | [other, array]) if (self.is_it)(array) => Some(Wanted::Any(items(other)?)),
            ("quire_any", [operator, value, array]) if (self.is_it)(array) => {
                let is_equal = operator.downcast_ref::<Literal>()?.value().try_as_str()?? == "=";
                Some(Wanted::Any(asked_for(&constant(value).filter(|_| is_equal)?, item)?))
            }
            _ => None,
        }
    }
}

/// The terms of constants as items of a type; `None` where they are compared as values of another.
fn asked_for(constants: &ArrayRef, item: &DataType) -> Option<Vec<Wanted>> {
    let given = constants.data_type();
    let is_alike = given == item || given.is_integer() && item.is_integer() || given.is_string() && item.is_string();
    let exactly = CastOptions { safe: false, ..CastOptions::default() };
    let constants = if is_alike { cast_with_options(constants, item, &exactly).ok()? } else { return None };
    Some(item_terms(&constants).ok()?.into_iter().flatten().map(Wanted::Term).collect())
}
