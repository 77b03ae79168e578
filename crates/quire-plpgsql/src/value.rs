//! Values that variables have, and their types.

use std::sync::Arc;

use arrow::array::ArrayRef;
use quire_types::{SqlType, TypeId, bytes_of};

/// What a variable, an argument or a function's result is declared as.
#[derive(Clone, Debug, PartialEq)]
pub enum Type {
    /// One value, arrays and values of composite types in columns among them.
    Scalar(Scalar),
    /// A composite type's value, or a row of a relation: its fields are variables.
    Row(Arc<RowType>),
    /// A row whose fields are those of what was last assigned.
    Record,
    /// Nothing.
    Void,
}

impl Type {
    /// Whether it has fields.
    pub fn is_row(&self) -> bool {
        matches!(self, Type::Row(_) | Type::Record)
    }
}

/// A type of single values.
#[derive(Clone, Debug, PartialEq)]
pub struct Scalar {
    /// What values are kept as.
    pub ty: SqlType,
    /// As SQL writes it, for casts and messages. A domain keeps its name.
    pub name: Arc<str>,
    /// Whether a cast to that name does more than one to `ty`: a domain checks, `timestamp(0)` rounds.
    pub has_own_cast: bool,
    /// The oid and the modifier of the declared type, if `ty` does not tell them.
    pub declared: Option<(u32, i32)>,
}

impl Scalar {
    /// A type that is no domain.
    pub fn of(ty: SqlType) -> Scalar {
        Scalar { ty, name: ty.name().into(), has_own_cast: false, declared: None }
    }

    /// `refcursor`
    pub(crate) fn cursor() -> Scalar {
        const REFCURSOR: u32 = 1790;
        Scalar { name: "refcursor".into(), declared: Some((REFCURSOR, -1)), ..Scalar::of(SqlType::Text) }
    }

    /// Whether it is `refcursor`, which is a text by another name.
    pub fn is_cursor(&self) -> bool {
        matches!(&*self.name, "refcursor" | "pg_catalog.refcursor")
    }
}

/// The fields of a composite type or of a relation's rows.
#[derive(Debug, PartialEq)]
pub struct RowType {
    /// As SQL writes it.
    pub name: Arc<str>,
    /// The type's id.
    pub id: TypeId,
    /// Names and types, in order.
    pub fields: Vec<(Arc<str>, Scalar)>,
}

/// A value with its type.
#[derive(Clone, Debug)]
pub struct Value {
    /// Of a row that has no declared type: `record`.
    pub ty: SqlType,
    /// What it is.
    pub datum: Datum,
}

/// A value. Those that loops count and compare with are at hand; all others are kept as the host has them.
#[derive(Clone, Debug)]
pub enum Datum {
    /// NULL.
    Null,
    /// boolean
    Bool(bool),
    /// smallint, integer, bigint
    Int(i64),
    /// double precision
    Float(f64),
    /// All that is kept as text.
    Text(Arc<str>),
    /// A row.
    Row(Arc<Row>),
    /// Anything else: an array of one item, of the type's Arrow type.
    Other(ArrayRef),
}

/// A row's fields.
#[derive(Clone, Debug)]
pub struct Row {
    /// The declared type, if it has one.
    pub ty: Option<Arc<RowType>>,
    /// Names and values, in order.
    pub fields: Vec<(Arc<str>, Value)>,
}

impl Value {
    /// NULL of a type.
    pub fn null(ty: SqlType) -> Value {
        Value { ty, datum: Datum::Null }
    }

    /// A text.
    pub fn text(text: impl Into<Arc<str>>) -> Value {
        Value { ty: SqlType::Text, datum: Datum::Text(text.into()) }
    }

    /// An integer.
    pub fn int4(number: i32) -> Value {
        Value { ty: SqlType::Int4, datum: Datum::Int(number.into()) }
    }

    /// A bigint.
    pub fn int8(number: i64) -> Value {
        Value { ty: SqlType::Int8, datum: Datum::Int(number) }
    }

    /// A boolean.
    pub fn bool(value: bool) -> Value {
        Value { ty: SqlType::Bool, datum: Datum::Bool(value) }
    }

    /// A row without a declared type.
    pub fn record(fields: Vec<(Arc<str>, Value)>) -> Value {
        Value { ty: SqlType::Composite(TypeId::RECORD), datum: Datum::Row(Arc::new(Row { ty: None, fields })) }
    }

    /// A row of a declared type.
    pub fn row(ty: &Arc<RowType>, values: Vec<Value>) -> Value {
        let fields = ty.fields.iter().map(|(name, _)| name.clone()).zip(values).collect();
        Value { ty: SqlType::Composite(ty.id), datum: Datum::Row(Arc::new(Row { ty: Some(ty.clone()), fields })) }
    }

    /// Whether it is NULL.
    pub fn is_null(&self) -> bool {
        matches!(self.datum, Datum::Null)
    }

    /// Bytes that it holds beside itself.
    pub fn bytes(&self) -> usize {
        match &self.datum {
            Datum::Null | Datum::Bool(_) | Datum::Int(_) | Datum::Float(_) => 0,
            Datum::Text(text) => text.len(),
            Datum::Row(row) => row.fields.iter().map(|(_, value)| size_of::<Value>() + value.bytes()).sum(),
            Datum::Other(array) => size_of_val(array.as_ref()) + bytes_of(array),
        }
    }
}
