//! Arrays and rows: their constructors, fields and subscripts, and assignments to these.

use std::sync::Arc;

use arrow::array::{ListArray, new_empty_array};
use arrow::buffer::OffsetBuffer;
use arrow::datatypes::{DataType, Field};
use datafusion::common::ScalarValue;
use datafusion::logical_expr::lit;
use quire_binder::tree::{self, Step};
use quire_binder::{Result, SqlError, Type};
use quire_error::sqlstate;
use quire_functions::functions::{ARRAY, ATTRIBUTE, RECORD, SET_ATTRIBUTE, STACKED, element_field};
use quire_operators::errors::datafusion_error;
use quire_types::{FIELD_CATALOG_TYPE, FIELD_SQL_TYPE, SqlType, is_catalog_vector};
use quire_values::Arrays;

use super::choices::coalesce_of;
use super::representations::{UNTYPED_NULL, list_field};
use crate::lower::Lowering;
use crate::lower::value::{Value, arguments_of, is_repeatable, pinned};

impl Lowering<'_> {
    /// Lowers `ARRAY[…]`. Elements that are arrays add a dimension.
    pub(crate) fn array(&self, elements: Vec<Value>, ty: Type) -> Result<Value> {
        let is_stacked = elements.iter().any(|element| matches!(element.data_type(), DataType::List(_)));
        let element_type = ty.element(&self.catalog).filter(|_| !is_stacked).unwrap_or(ty);
        let elements = self.unify(elements, element_type)?.into_iter().map(|element| self.widest(element)).collect::<Result<Vec<_>>>()?;
        let element = elements.first().map_or_else(|| self.field_of(element_type), |first| Ok(first.field.clone()))?;
        if is_stacked {
            return Ok(pinned(STACKED, elements, ty, element));
        }
        let literals = match elements.iter().map(|element| element.as_literal().cloned()).collect::<Option<Vec<_>>>() {
            None => return Ok(pinned(ARRAY, elements, ty, list_field(&element))),
            Some(literals) if literals.is_empty() => new_empty_array(element.data_type()),
            Some(literals) => quire_scan::scalars_to_array(literals).map_err(datafusion_error)?,
        };
        let item = Arc::new(Field::new_list_field(element.data_type().clone(), true));
        let list = ListArray::new(item, OffsetBuffer::from_lengths([elements.len()]), literals, None);
        Ok(Value::new(lit(ScalarValue::List(Arc::new(Arrays::new(list, None).into_stored()))), ty, list_field(&element)))
    }

    /// Lowers a row constructor to a struct of these fields.
    pub(crate) fn row(&self, mut fields: Vec<(String, Value)>, ty: Type) -> Result<Value> {
        // Records meet in arrays and recursions, where the scale of one must not round the numerics of another.

        for (_, value) in fields.iter_mut().filter(|(_, value)| ty.is(Type::RECORD) && value.ty.is(Type::NUMERIC)) {
            *value = self.represent(value.clone(), &self.field_of(Type::NUMERIC)?)?;
        }
        let field = |(name, value): &(String, Value)| {
            let mut field = Field::new(name, value.data_type().clone(), true).with_metadata(value.field.metadata().clone());
            // Metadata is part of a struct's type, so a column and a constant must leave the same.
            let is_implied = SqlType::of_arrow(value.data_type()) == Some(value.sql_type());
            field.metadata_mut().retain(|key, _| key == FIELD_SQL_TYPE && !is_implied || key == FIELD_CATALOG_TYPE);
            if value.ty == Type::UNKNOWN && value.is_null() {
                field.metadata_mut().insert(UNTYPED_NULL.into(), String::new());
            }
            field
        };
        let row = Arc::unwrap_or_clone(self.field_of(ty)?).with_data_type(DataType::Struct(fields.iter().map(field).collect()));
        Ok(pinned(RECORD, fields.into_iter().map(|(_, value)| value).collect(), ty, Arc::new(row)))
    }

    /// Lowers the selection of a row's field at the index `place`.
    pub(crate) fn field(&self, row: Value, place: usize, ty: Type) -> Result<Value> {
        let field = match row.data_type() {
            _ if row.is_null() => return Value::null(ty, self.field_of(ty)?),
            DataType::Struct(fields) => {
                fields.get(place).cloned().ok_or_else(|| SqlError::new(sqlstate::DATATYPE_MISMATCH, "a row has too few fields"))?
            }
            _ => self.field_of(ty)?,
        };
        Ok(match arguments_of(RECORD, &row) {
            Some((values, _)) if is_repeatable(&row.expr) => Value::new(values[place].clone(), ty, field),
            _ => pinned(ATTRIBUTE, vec![row, Value::int4(place as i32)], ty, field),
        })
    }

    pub(super) fn part(&mut self, whole: Value, step: &Step, ty: Type) -> Result<Value> {
        let subscripts = self.subscripts(&whole, step)?;
        self.part_at(whole, step, subscripts, ty)
    }

    /// Lowers one subscript or slice access of `whole` to its argument values. The bounds of slices are preceded by a text that has `-` for
    /// each omitted bound.
    fn subscripts(&mut self, whole: &Value, step: &Step) -> Result<Vec<Value>> {
        let (mut values, given): (Vec<Value>, Vec<&tree::Expr>) = match step {
            Step::Field(..) => (vec![], vec![]),
            Step::Subscripts(subscripts) => (vec![], subscripts.iter().collect()),
            Step::Slices(slices) => {
                let marks: String = slices.iter().flatten().map(|bound| if bound.is_some() { '+' } else { '-' }).collect();
                (vec![Value::text(marks)], slices.iter().flatten().flatten().collect())
            }
        };
        for subscript in given {
            let value = self.expr(subscript)?;
            // A catalog's vector begins at 0, and is held as a plain list.
            values.push(if is_catalog_vector(&whole.field) { value.with_expr(value.expr.clone() + lit(1)) } else { value });
        }
        Ok(values)
    }

    fn part_at(&self, whole: Value, step: &Step, subscripts: Vec<Value>, ty: Type) -> Result<Value> {
        let (name, field) = match (step, element_field(&whole.field), whole.sql_type()) {
            (Step::Field(place, _), ..) => return self.field(whole, *place, ty),
            (Step::Slices(_), Some(element), _) => ("quire_slice", list_field(&element)),
            (_, Some(element), _) => ("quire_item", Arc::new(element)),
            (_, _, SqlType::Hstore) => ("fetchval", self.field_of(ty)?),
            (_, _, SqlType::Jsonb) => {
                let field = self.field_of(ty)?;
                let member = |document: Value, key: Value| pinned("quire_jsonb_item", vec![document, key], ty, field.clone());
                return Ok(self.as_keys(subscripts)?.into_iter().fold(whole, member));
            }
            (_, _, SqlType::Name) => {
                let start = subscripts[0].with_expr(subscripts[0].expr.clone() + lit(1));
                return self.kernel("substr", vec![self.convert(whole, Type::TEXT)?, start, Value::int4(1)], ty);
            }
            (_, _, other) => return Err(SqlError::unsupported(format!("a subscript of type {}", other.name()))),
        };
        Ok(pinned(name, [whole].into_iter().chain(subscripts).collect(), ty, field))
    }

    fn as_keys(&self, subscripts: Vec<Value>) -> Result<Vec<Value>> {
        subscripts.into_iter().map(|subscript| self.convert(subscript, Type::TEXT)).collect()
    }

    /// Lowers an assignment to a field or subscript: returns `whole` with `new` at the position that the steps lead to.
    pub(super) fn with_part(&mut self, whole: Value, steps: &[Step], mut new: Value) -> Result<Value> {
        let [step, rest @ ..] = steps else { return Ok(new) };
        let (ty, mut whole) = (whole.ty, self.widest(whole)?);
        let mut subscripts = self.subscripts(&whole, step)?;
        let part_type = match step {
            Step::Field(place, _) => ty.attributes(&self.catalog).and_then(|attributes| Some(attributes.get(*place)?.1)),
            Step::Subscripts(_) => ty.element(&self.catalog),
            Step::Slices(_) => Some(ty.base(&self.catalog)),
        };
        let part_type = part_type.unwrap_or(new.ty);
        if !rest.is_empty() {
            whole = self.once(whole)?;
            subscripts = subscripts.into_iter().map(|subscript| self.once(subscript)).collect::<Result<_>>()?;
            let part = self.part_at(whole.clone(), step, subscripts.clone(), part_type)?;
            new = self.with_part(part, rest, new)?;
            new = self.within_domains(new)?;
        }
        let (new, field) = (self.widest(self.convert(new, part_type)?)?, whole.field.clone());
        let or_else = |whole: Value, empty: &str| Value::new(coalesce_of(vec![whole.expr, Value::text(empty).expr]), ty, whole.field);
        let (name, first, last) = match (step, whole.sql_type()) {
            (Step::Field(place, _), _) => (SET_ATTRIBUTE, [whole, new], vec![Value::int4(*place as i32)]),
            (Step::Slices(_), SqlType::Array(_)) => ("quire_set_slice", [whole, new], subscripts),
            (_, SqlType::Array(_)) => ("quire_set_item", [whole, new], subscripts),
            (_, SqlType::Jsonb) => {
                let empty = if subscripts[0].ty.is_integer() { "[]" } else { "{}" };
                ("quire_jsonb_assign", [or_else(whole, empty), new], self.as_keys(subscripts)?)
            }
            (_, SqlType::Hstore) => {
                ("hs_concat", [or_else(whole, ""), pinned("tconvert", vec![subscripts.remove(0), new], ty, field.clone())], vec![])
            }
            (_, other) => return Err(SqlError::unsupported(format!("an assignment to a subscript of type {}", other.name()))),
        };
        Ok(pinned(name, first.into_iter().chain(last).collect(), ty, field))
    }
}
