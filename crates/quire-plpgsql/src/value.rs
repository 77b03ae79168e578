//! Values that variables have, and their types.

use std::sync::Arc;

use quire_types::{Collation, SqlType, TypeId};
use quire_values::RowValue;

use crate::host::Columns;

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
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Scalar {
    /// What values are kept as.
    pub ty: SqlType,
    /// As SQL writes it, for casts and messages. A domain keeps its name.
    pub name: Arc<str>,
    /// Whether a cast to that name does more than one to `ty`: a domain checks, `timestamp(0)` rounds.
    pub has_own_cast: bool,
    /// The oid and the modifier of the declared type, if `ty` does not tell them.
    pub declared: Option<(u32, i32)>,
    /// What the declaration says of the collation.
    pub collation: CollationSource,
}

/// Where a variable gets its collation from. The host finds the collation.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum CollationSource {
    /// The declared type.
    #[default]
    Type,
    /// COLLATE with this name, as it is written.
    Written(Arc<str>),
    /// The field with this name in the rows of a type: %TYPE and %ROWTYPE.
    Field(TypeId, Arc<str>),
    /// The call of the function, or the query that has filled a record.
    Known(Collation),
}

impl Scalar {
    /// A type that is no domain.
    pub fn of(ty: SqlType) -> Scalar {
        Scalar { ty, name: ty.name().into(), has_own_cast: false, declared: None, collation: CollationSource::Type }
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
#[derive(Debug, PartialEq, Eq)]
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

/// A value without its type.
#[derive(Clone, Debug)]
pub enum Datum {
    /// NULL.
    Null,
    /// A value as tables store it, and never NULL.
    Single(RowValue),
    /// A row whose fields are at hand.
    Row(Arc<Row>),
}

impl Datum {
    /// The value, unless it is a row with its fields.
    #[inline]
    pub fn as_single(&self) -> Option<&RowValue> {
        match self {
            Datum::Null => Some(&RowValue::Null),
            Datum::Single(value) => Some(value),
            Datum::Row(_) => None,
        }
    }
}

impl From<(&SqlType, &Datum)> for Value {
    #[inline]
    fn from((ty, datum): (&SqlType, &Datum)) -> Value {
        Value { ty: *ty, datum: datum.clone() }
    }
}

/// A row's fields.
#[derive(Clone, Debug)]
pub struct Row {
    /// The declared type, if it has one.
    pub ty: Option<Arc<RowType>>,
    /// Names and values, in order.
    pub fields: Vec<(Arc<str>, Value)>,
    /// The columns of the query that the row comes from, if it has no declared type.
    pub(crate) columns: Option<Columns>,
}

impl Value {
    /// A value of a type, which may be NULL.
    #[inline]
    pub fn of(ty: SqlType, value: RowValue) -> Value {
        Value { ty, datum: if value.is_null() { Datum::Null } else { Datum::Single(value) } }
    }

    /// NULL of a type.
    #[inline]
    pub fn null(ty: SqlType) -> Value {
        Value { ty, datum: Datum::Null }
    }

    /// A text.
    pub fn text(text: &str) -> Value {
        Value::of(SqlType::Text, RowValue::text(text))
    }

    /// An integer.
    #[inline]
    pub fn int4(number: i32) -> Value {
        Value::of(SqlType::Int4, RowValue::Int(number.into()))
    }

    /// A bigint.
    pub fn int8(number: i64) -> Value {
        Value::of(SqlType::Int8, RowValue::Int(number))
    }

    /// A boolean.
    #[inline]
    pub fn bool(value: bool) -> Value {
        Value::of(SqlType::Bool, RowValue::Bool(value))
    }

    /// A row without a declared type.
    pub fn record(fields: Vec<(Arc<str>, Value)>) -> Value {
        Value { ty: SqlType::Composite(TypeId::RECORD), datum: Datum::Row(Arc::new(Row { ty: None, fields, columns: None })) }
    }

    /// A row of a query, without a declared type.
    pub(crate) fn record_of(columns: &Columns, values: Vec<Value>) -> Value {
        let fields = columns.iter().map(|column| column.name.clone()).zip(values).collect();
        Value {
            ty: SqlType::Composite(TypeId::RECORD),
            datum: Datum::Row(Arc::new(Row { ty: None, fields, columns: Some(columns.clone()) })),
        }
    }

    /// A row of a declared type.
    pub fn row(ty: &Arc<RowType>, values: impl IntoIterator<Item = Value>) -> Value {
        let fields = ty.fields.iter().map(|(name, _)| name.clone()).zip(values).collect();
        Value { ty: SqlType::Composite(ty.id), datum: Datum::Row(Arc::new(Row { ty: Some(ty.clone()), fields, columns: None })) }
    }

    /// Whether it is NULL.
    #[inline]
    pub fn is_null(&self) -> bool {
        matches!(self.datum, Datum::Null)
    }

    /// The number, if the value is of an integer type.
    #[inline]
    pub(crate) fn as_integer(&self) -> Option<i64> {
        self.datum.as_single()?.as_int().filter(|_| matches!(self.ty, SqlType::Int2 | SqlType::Int4 | SqlType::Int8))
    }

    /// Bytes that it holds beside itself.
    #[inline]
    pub fn bytes(&self) -> usize {
        match &self.datum {
            Datum::Null => 0,
            Datum::Single(value) => value.heap_bytes(),
            Datum::Row(row) => row.fields.iter().map(|(_, value)| size_of::<Value>() + value.bytes()).sum(),
        }
    }
}
