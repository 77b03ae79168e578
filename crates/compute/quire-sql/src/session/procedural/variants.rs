//! Prepares the SQL of a PL/pgSQL function once for each shape of its arguments, because a record may have different fields in each
//! execution.

use std::borrow::Cow;
use std::sync::{Arc, OnceLock};

use arrow::array::{Array, ArrayRef, new_null_array};
use arrow::datatypes::DataType;
use parking_lot::Mutex;
use quire_binder::Type;
use quire_error::sqlstate;
use quire_plpgsql::{Columns, Datum, Query, Sqlstate};
use quire_syntax::parse::ParsedStatement;
use quire_types::SqlType;

use crate::SqlError;
use crate::base::result::OutputColumn;
use crate::base::row_value::RowValue;
use crate::planner::parameters::{Parameters, is_anonymous};
use crate::planner::row_parameters::RowParameter;
use crate::session::prepared::ReusableStatement;
use crate::session::procedural::errors::outer;
use crate::session::procedural::expressions::Compilation;
use crate::session::procedural::results::columns_of;
use crate::session::procedural::values::RECORD;

/// The maximum number of prepared variants of one piece of PL/pgSQL's SQL. Beyond it, the oldest variant except the first is evicted. A
/// trigger's SQL needs three, since NEW or OLD may be null.
const VARIANTS_MAX: usize = 8;
/// The maximum nesting depth of a record argument. A loop can nest a record in itself repeatedly, and shapes are compared recursively.
const NESTING_MAX: usize = 64;

/// The type structure of an argument of PL/pgSQL's SQL: everything about it that affects binding.
enum Shape {
    Single(SqlType),
    /// An anonymous record, or an array of them, with the Arrow type that describes the fields.
    Anonymous(SqlType, DataType),
    Row(SqlType, Vec<(Arc<str>, Shape)>),
    /// A reference to a field that the record lacks, with the SQLSTATE of that error.
    Missing(Sqlstate),
}

/// The prepared variants of one piece of SQL in a PL/pgSQL function, one for each shape of its arguments.
#[derive(Default)]
pub(super) struct Variants {
    /// The part of a PL/pgSQL statement's parameter description that does not depend on the arguments' types, such as their collations.
    /// Each prepared form starts from a copy.
    common: Parameters,
    /// The declared types of the variables whose type cannot be told from their value, such as `refcursor`.
    declared: Vec<Option<Type>>,
    /// The form of a PL/pgSQL statement that was prepared for the first argument types seen. Most SQL has no other, and finds this one
    /// without taking a lock.
    first: OnceLock<Arc<Variant>>,
    others: Mutex<Vec<Arc<Variant>>>,
}

pub(super) struct Variant {
    shapes: Vec<Shape>,
    pub(super) parameters: Parameters,
    pub(super) compilation: Mutex<Option<Compilation>>,
    statement: OnceLock<ReusableStatement>,
    /// The columns of the last result, and their cached conversion for the PL/pgSQL interpreter.
    columns: Mutex<Option<(Arc<Vec<OutputColumn>>, Columns)>>,
}

impl Variants {
    pub(super) fn new(common: Parameters, declared: Vec<Option<Type>>) -> Variants {
        Variants { common, declared, ..Variants::default() }
    }

    /// Returns the form of a PL/pgSQL query that is prepared for its argument types, creating it if needed, and fills `values` with the
    /// parameter values.
    #[inline]
    pub(super) fn load(&self, query: &Query<'_>, values: &mut Vec<RowValue>) -> Result<Cow<'_, Arc<Variant>>, SqlError> {
        match self.first.get() {
            Some(first) if first.takes(query, values) => Ok(Cow::Borrowed(first)),
            _ => self.load_other(query, values).map(Cow::Owned),
        }
    }

    fn load_other(&self, query: &Query<'_>, values: &mut Vec<RowValue>) -> Result<Arc<Variant>, SqlError> {
        let mut others = self.others.lock();
        if let Some(known) = others.iter().find(|variant| variant.takes(query, values)) {
            return Ok(known.clone());
        }
        let variant = Arc::new(self.variant_for(query, values)?);
        if self.first.set(variant.clone()).is_err() {
            others.truncate(VARIANTS_MAX - 2);
            others.insert(0, variant.clone());
        }
        Ok(variant)
    }

    fn variant_for(&self, query: &Query<'_>, values: &mut Vec<RowValue>) -> Result<Variant, SqlError> {
        let (mut parameters, mut shapes) = (Parameters { types: vec![Type::TEXT; query.argument_count()], ..self.common.clone() }, vec![]);
        for place in 0..query.argument_count() {
            match query.argument(place) {
                Ok((ty, datum)) => shapes.push(Shape::of(*ty, datum, (place, 0), &mut parameters)?),
                Err(error) => {
                    shapes.push(Shape::Missing(error.code));
                    parameters.missing.push((place, outer(*error)));
                }
            }
        }
        parameters.types.iter_mut().zip(&self.declared).for_each(|(ty, declared)| *ty = declared.unwrap_or(*ty));
        let mut variant =
            Variant { shapes, parameters, compilation: Mutex::default(), statement: OnceLock::new(), columns: Mutex::default() };
        assert!(variant.takes(query, values), "arguments have their own shapes");
        variant.parameters.values = samples(&variant.parameters.types, values)?;
        Ok(variant)
    }
}

/// Returns null arrays whose types show the binder the fields of anonymous records. Returns an empty list if no value is such a record.
fn samples(types: &[Type], values: &[RowValue]) -> Result<Vec<ArrayRef>, SqlError> {
    let is_sampled = |(ty, value): &(&Type, &RowValue)| is_anonymous(**ty) && !value.is_null();
    let sample = |pair: (&Type, &RowValue)| {
        let held = if pair.0.is(Type::RECORD) { RECORD } else { RECORD.array() };
        let arrow = if is_sampled(&pair) { pair.1.to_array(held)?.data_type().clone() } else { DataType::Utf8View };
        Ok(new_null_array(&arrow, 1))
    };
    if types.iter().zip(values).any(|pair| is_sampled(&pair)) { types.iter().zip(values).map(sample).collect() } else { Ok(vec![]) }
}

impl Variant {
    /// Whether a PL/pgSQL query's arguments have the types that `self` was prepared for. If so, `values` now holds the parameter values.
    fn takes(&self, query: &Query<'_>, values: &mut Vec<RowValue>) -> bool {
        values.clear();
        values.resize_with(self.parameters.types.len(), RowValue::default);
        let mut next = self.shapes.len();
        let takes = |(place, shape): (usize, &Shape)| match query.argument(place) {
            Ok((ty, datum)) => shape.takes(ty, datum, (place, &mut next), values),
            Err(error) => matches!(shape, Shape::Missing(code) if *code == error.code),
        };
        self.shapes.len() == query.argument_count() && self.shapes.iter().enumerate().all(takes)
    }

    #[inline]
    pub(super) fn statement(&self, parsed: &Arc<ParsedStatement>) -> &ReusableStatement {
        self.statement.get_or_init(|| ReusableStatement::new(parsed.clone(), self.parameters.clone()))
    }

    pub(super) fn columns(&self, columns: &Arc<Vec<OutputColumn>>) -> Columns {
        let mut last = self.columns.lock();
        last.take_if(|(then, _)| then != columns);
        last.get_or_insert_with(|| (columns.clone(), columns_of(columns))).1.clone()
    }
}

impl Shape {
    /// Returns the type structure of a PL/pgSQL query's argument at `place`, and records its type in `parameters`. The fields of a row are
    /// appended as further parameters.
    fn of(ty: SqlType, datum: &Datum, (place, depth): (usize, usize), parameters: &mut Parameters) -> Result<Shape, SqlError> {
        parameters.types[place] = Type::of(ty);
        let row = match datum {
            Datum::Row(_) if depth >= NESTING_MAX => {
                return Err(SqlError::new(sqlstate::STATEMENT_TOO_COMPLEX, "stack depth limit exceeded"));
            }
            Datum::Row(row) => row,
            _ if ty.element().unwrap_or(ty) != RECORD => return Ok(Shape::Single(ty)),
            Datum::Single(value) => return Ok(Shape::Anonymous(ty, value.to_array(ty)?.data_type().clone())),
            Datum::Null => return Ok(Shape::Anonymous(ty, ty.arrow())),
        };
        let (first, mut fields) = (parameters.types.len(), vec![]);
        parameters.types.resize(first + row.fields.len(), Type::TEXT);
        parameters.rows.push(RowParameter { place, first, names: row.fields.iter().map(|(name, _)| name.to_string()).collect() });
        for ((name, field), place) in row.fields.iter().zip(first..) {
            fields.push((name.clone(), Shape::of(field.ty, &field.datum, (place, depth + 1), parameters)?));
        }
        Ok(Shape::Row(ty, fields))
    }

    /// Returns whether an argument of a PL/pgSQL query has this type structure. Stores the value in `values` at `place`, and the fields of
    /// a row from `next` on.
    fn takes(&self, ty: &SqlType, datum: &Datum, (place, next): (usize, &mut usize), values: &mut [RowValue]) -> bool {
        if let Datum::Single(value) = datum {
            values[place] = value.clone();
        }
        match (self, datum) {
            (Shape::Single(own), Datum::Null | Datum::Single(_)) => own == ty,
            (Shape::Anonymous(own, arrow), Datum::Null | Datum::Single(_)) => {
                own == ty && values[place].to_array(*ty).is_ok_and(|array| array.data_type() == arrow)
            }
            (Shape::Row(own, shapes), Datum::Row(row)) if own == ty && shapes.len() == row.fields.len() => {
                let first = *next;
                *next += shapes.len();
                let mut fields = shapes.iter().zip(&row.fields).zip(first..);
                fields.all(|(((own, shape), (name, field)), place)| {
                    own == name && shape.takes(&field.ty, &field.datum, (place, &mut *next), values)
                })
            }
            _ => false,
        }
    }
}
