//! The values and types of PL/pgSQL variables.

use std::sync::Arc;

use quire_types::{Collation, SqlType, TypeId};
use quire_values::RowValue;

use crate::host::Columns;

/// The declared type of a variable, an argument or a function result.
#[derive(Clone, Debug, PartialEq)]
pub enum Type {
    /// A PL/pgSQL type whose values are not split into fields. This includes arrays, and composite values in columns.
    Scalar(Scalar),
    /// A composite type or a table's row type, whose fields can be used as variables.
    Row(Arc<RowType>),
    /// The type `record`, whose fields are those of the row that was last assigned.
    Record,
    /// The type `void`, of a function that returns no value.
    Void,
}

impl Type {
    /// Whether the type is a row type or `record`.
    pub fn is_row(&self) -> bool {
        matches!(self, Type::Row(_) | Type::Record)
    }
}

/// The declared type of a scalar variable or field.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Scalar {
    /// The type in which values are stored.
    pub ty: SqlType,
    /// The type's SQL name, for casts and messages. For a domain this is the domain's name.
    pub name: Arc<str>,
    /// Whether a cast to the declared type does more than a cast to `ty`. For example, a domain checks its constraints, and `timestamp(0)`
    /// rounds.
    pub has_own_cast: bool,
    /// The OID and type modifier of the declared type, if `ty` does not determine them.
    pub declared: Option<(u32, i32)>,
    /// The source of the declared variable's collation.
    pub collation: CollationSource,
}

/// The source of a PL/pgSQL variable's collation. The SQL engine resolves it to a collation.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum CollationSource {
    /// The collation comes from the variable's declared type.
    #[default]
    Type,
    /// The collation comes from a COLLATE clause with this name, as written.
    Written(Arc<str>),
    /// The collation comes from the named field of a row type, as with %TYPE and %ROWTYPE.
    Field(TypeId, Arc<str>),
    /// An already resolved collation, from the function call or from the query that filled a record.
    Resolved(Collation),
}

impl Scalar {
    /// Creates the scalar type for an `SqlType` that is not a domain.
    pub fn of(ty: SqlType) -> Scalar {
        Scalar { ty, name: ty.name().into(), has_own_cast: false, declared: None, collation: CollationSource::Type }
    }

    pub(crate) fn cursor() -> Scalar {
        const REFCURSOR: u32 = 1790;
        Scalar { name: "refcursor".into(), declared: Some((REFCURSOR, -1)), ..Scalar::of(SqlType::Text) }
    }

    /// Whether the type is `refcursor`, whose values are stored as text.
    pub fn is_cursor(&self) -> bool {
        matches!(&*self.name, "refcursor" | "pg_catalog.refcursor")
    }
}

/// The name and fields of a composite type or of a table's row type.
#[derive(Debug, PartialEq, Eq)]
pub struct RowType {
    /// The SQL name of the row type.
    pub name: Arc<str>,
    /// The catalog id of the row type.
    pub id: TypeId,
    /// The names and types of the row's fields, in order.
    pub fields: Vec<(Arc<str>, Scalar)>,
}

/// A PL/pgSQL value with its type.
#[derive(Clone, Debug)]
pub struct Value {
    /// The value's type. A row without a declared type has the type `record`.
    pub ty: SqlType,
    /// The value's contents: NULL, a single value or a row.
    pub datum: Datum,
}

/// A PL/pgSQL value without its type.
#[derive(Clone, Debug)]
pub enum Datum {
    /// The SQL NULL.
    Null,
    /// A non-NULL value in the form that tables store.
    Single(RowValue),
    /// A row that has been split into its fields.
    Row(Arc<Row>),
}

impl Datum {
    /// Returns the datum as a `RowValue`, or `None` for a row that has been split into fields.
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

/// A row value with named fields.
#[derive(Clone, Debug)]
pub struct Row {
    /// The row's declared type. `None` for an anonymous record.
    pub ty: Option<Arc<RowType>>,
    /// The names and values of the row's fields, in order.
    pub fields: Vec<(Arc<str>, Value)>,
    /// The columns of the query that produced the row, if the row has no declared type.
    pub(crate) columns: Option<Columns>,
}

impl Value {
    /// Creates a value of a type. `value` may be NULL.
    #[inline]
    pub fn of(ty: SqlType, value: RowValue) -> Value {
        Value { ty, datum: if value.is_null() { Datum::Null } else { Datum::Single(value) } }
    }

    #[inline]
    pub fn null(ty: SqlType) -> Value {
        Value { ty, datum: Datum::Null }
    }

    /// Creates a `text` value.
    pub fn text(text: &str) -> Value {
        Value::of(SqlType::Text, RowValue::text(text))
    }

    /// Creates an `integer` value.
    #[inline]
    pub fn int4(number: i32) -> Value {
        Value::of(SqlType::Int4, RowValue::Int(number.into()))
    }

    /// Creates a `bigint` value.
    pub fn int8(number: i64) -> Value {
        Value::of(SqlType::Int8, RowValue::Int(number))
    }

    #[inline]
    pub fn bool(value: bool) -> Value {
        Value::of(SqlType::Bool, RowValue::Bool(value))
    }

    /// Creates an anonymous record from named fields.
    pub fn record(fields: Vec<(Arc<str>, Value)>) -> Value {
        Value { ty: SqlType::Composite(TypeId::RECORD), datum: Datum::Row(Arc::new(Row { ty: None, fields, columns: None })) }
    }

    /// Creates an anonymous record from a query's columns and one of its rows.
    pub(crate) fn record_of(columns: &Columns, values: Vec<Value>) -> Value {
        let fields = columns.iter().map(|column| column.name.clone()).zip(values).collect();
        Value {
            ty: SqlType::Composite(TypeId::RECORD),
            datum: Datum::Row(Arc::new(Row { ty: None, fields, columns: Some(columns.clone()) })),
        }
    }

    /// Creates a row of a declared type from its field values.
    pub fn row(ty: &Arc<RowType>, values: impl IntoIterator<Item = Value>) -> Value {
        let fields = ty.fields.iter().map(|(name, _)| name.clone()).zip(values).collect();
        Value { ty: SqlType::Composite(ty.id), datum: Datum::Row(Arc::new(Row { ty: Some(ty.clone()), fields, columns: None })) }
    }

    /// Whether the value is NULL.
    #[inline]
    pub fn is_null(&self) -> bool {
        matches!(self.datum, Datum::Null)
    }

    /// Returns the number if the value is a non-NULL integer of any width.
    #[inline]
    pub(crate) fn as_integer(&self) -> Option<i64> {
        self.datum.as_single()?.as_int().filter(|_| matches!(self.ty, SqlType::Int2 | SqlType::Int4 | SqlType::Int8))
    }

    /// Returns the bytes of heap memory that the value uses.
    #[inline]
    pub fn bytes(&self) -> usize {
        match &self.datum {
            Datum::Null => 0,
            Datum::Single(value) => value.heap_bytes(),
            Datum::Row(row) => row.fields.iter().map(|(_, value)| size_of::<Value>() + value.bytes()).sum(),
        }
    }
}
