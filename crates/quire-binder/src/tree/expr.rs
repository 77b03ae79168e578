//! Bound expressions. Every conversion is a [`ExprKind::Cast`], so an argument has the type that its function or operator takes.

use std::sync::Arc;

use quire_types::function_properties::{Properties, Property};
use quire_types::{ArgumentMode, FunctionDef, FunctionVolatility};

use super::{Defined, Id, Position, Query};
use crate::Type;
use crate::builtins::{Operator, Signature};

/// An expression with its type. Only an argument of type `"any"`, a field of a row constructor and a NULL for a foreign function can
/// still be of type `unknown`.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Expr {
    pub kind: ExprKind,
    pub ty: Type,
    pub at: Position,
}

/// Values among which one is chosen have the oid of the result, but each has its own modifier.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum ExprKind {
    Constant(Constant),
    /// `$1` is `Parameter(0)`. Variables of functions are parameters too. Constants replace parameters before a statement runs.
    Parameter(usize),
    /// A column of this query or of one around it; also a group key, an aggregate or a window function.
    Column(Id),
    Call(Box<Call>),
    Operator(&'static Operator, Vec<Expr>),
    /// Converts to the expression's type, applies its modifier and checks its domain.
    Cast(Box<Expr>, CastContext),
    And(Vec<Expr>),
    Or(Vec<Expr>),
    Not(Box<Expr>),
    Is(Box<Expr>, Test),
    /// IS DISTINCT FROM, by this `=`.
    Distinct(&'static Operator, Box<[Expr; 2]>),
    /// `nullif`, by this `=`.
    NullIf(&'static Operator, Box<[Expr; 2]>),
    /// `x op ANY (array)` and `x op ALL (array)`. An IN list is the former with an [`ExprKind::Array`].
    Quantified(&'static Operator, Quantifier, Box<[Expr; 2]>),
    /// `(a, b) < (c, d)`: `<`, `<=`, `>` or `>=` for each pair. Rows under `=` and `<>` are AND and OR of their pairs.
    RowComparison(Vec<(&'static Operator, [Expr; 2])>),
    Case(Box<Case>),
    Choice(Choice, Vec<Expr>),
    /// `ARRAY[…]`. Elements of the expression's own type add a dimension.
    Array(Vec<Expr>),
    /// A `record` or a composite value of these fields. Dropped attributes are left out.
    Row(Vec<(String, Expr)>),
    /// A field, or what subscripts select.
    Part(Box<Expr>, Step),
    /// The first value, with the part that the steps lead to replaced by the second: `SET a[1].x = 5`.
    WithPart(Box<[Expr; 2]>, Vec<Step>),
    Subquery(Box<Query>, SubqueryKind),
    /// `grouping(…)` of these group keys.
    Grouping(Vec<Id>),
    /// COLLATE. It leaves the value as it is: [`crate::collations`] has changed the operations above it.
    Collate(Box<Expr>, quire_types::Collation),
}

/// A value of a type that is no domain. It already fits the type's modifier.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Constant {
    Null,
    Boolean(bool),
    /// A value of an integer type, an `oid`, or a `regclass` and its kind.
    Integer(i64),
    /// A value of any other type, as a valid text that means the same in every session and at any time.
    Text(Arc<str>),
}

/// Where a cast is applied. Only an explicit cast truncates a string.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum CastContext {
    Implicit,
    Assignment,
    Explicit,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Volatility {
    Immutable,
    Stable,
    Volatile,
}

/// What follows IS. Of a row, `Null` and `NotNull` test every field.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Test {
    Null,
    NotNull,
    True,
    NotTrue,
    False,
    NotFalse,
    Unknown,
    NotUnknown,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Quantifier {
    Any,
    All,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Choice {
    Coalesce,
    Greatest,
    Least,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Case {
    /// The `x` of `CASE x WHEN …`. Each condition is then an `=` that reads `x` as the column with this id.
    pub operand: Option<(Id, Expr)>,
    /// Conditions and results.
    pub branches: Vec<[Expr; 2]>,
    pub otherwise: Expr,
}

/// One step into a value.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Step {
    /// A field's place among those that are not dropped, and its name.
    Field(usize, String),
    /// `[i][j]` of an array, a `jsonb`, an `hstore` or a geometric value.
    Subscripts(Vec<Expr>),
    /// `[a:b][:d]` of an array.
    Slices(Vec<[Option<Expr>; 2]>),
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum SubqueryKind {
    Exists,
    Scalar,
    Array,
    /// The one row as a `record`, or NULL: `SET (a, b) = (SELECT …)`.
    Row,
    /// A comparison whose right side reads the subquery's result columns. With a quantifier it is IN, ANY or ALL; without one
    /// the subquery has at most one row: `(a, b) < (SELECT …)`.
    Compared(Option<Quantifier>, Box<Expr>),
}

/// A call with its arguments in the declared order, defaults included.
///
/// The arguments of a VARIADIC array are one [`ExprKind::Array`]. Those of VARIADIC `"any"` stay apart, unless the call says VARIADIC.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Call {
    pub function: Function,
    pub args: Vec<Expr>,
    /// The fields of the `record` that the call returns, by OUT arguments or by a column definition list.
    pub columns: Vec<(String, Type)>,
    pub form: CallForm,
    /// The collation that a user's function gives its arguments and variables, unless that is the database's.
    pub collation: Option<quire_types::Collation>,
    /// The body of a SQL function over texts, until [`crate::collations`] inlines it. Walks do not enter it.
    pub body: Option<Box<Expr>>,
}

/// How a call was written.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct CallForm {
    /// The call uses SQL's own syntax: `EXTRACT(… FROM …)`, `AT TIME ZONE`, `CURRENT_DATE`.
    pub has_keywords: bool,
    /// The last argument is an array that holds the variadic arguments.
    pub is_variadic: bool,
    /// The places of the arguments that were given by name.
    pub named: Vec<usize>,
    /// The places of the arguments that are defaults.
    pub defaulted: Vec<usize>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Function {
    Builtin(&'static Signature),
    User(Defined<FunctionDef>),
    /// A function of the query engine that PostgreSQL does not have.
    Foreign(String, Volatility),
}

impl Function {
    pub fn name(&self) -> &str {
        match self {
            Function::Builtin(signature) => signature.name,
            Function::User(def) => &def.name,
            Function::Foreign(name, _) => name,
        }
    }

    pub fn returns_set(&self) -> bool {
        match self {
            Function::Builtin(signature) => signature.returns_set,
            Function::User(def) => def.returns_set,
            Function::Foreign(..) => false,
        }
    }

    pub fn is_procedure(&self) -> bool {
        matches!(self, Function::User(def) if def.is_procedure())
    }

    pub fn is_variadic(&self) -> bool {
        match self {
            Function::Builtin(signature) => signature.variadic.is_some(),
            Function::User(def) => def.given().any(|parameter| parameter.mode == ArgumentMode::Variadic),
            Function::Foreign(..) => false,
        }
    }

    /// The name of the only OUT parameter, which names the function's column in FROM.
    pub fn result_name(&self) -> Option<&str> {
        match self {
            Function::Builtin(signature) if signature.columns.len() == 1 => Some(signature.columns[0].0),
            Function::User(def) if def.results().count() == 1 => def.results().next()?.name.as_deref(),
            _ => None,
        }
    }

    /// The properties of a built-in or foreign function. A user's function has none, whatever its name.
    pub fn properties(&self) -> Properties {
        match self {
            Function::Builtin(signature) => signature.properties,
            Function::User(_) => Properties::default(),
            Function::Foreign(name, _) => Properties::of(name),
        }
    }

    pub fn volatility(&self) -> Volatility {
        match self {
            Function::Builtin(signature) => signature.volatility,
            Function::User(def) => match def.volatility {
                FunctionVolatility::Immutable => Volatility::Immutable,
                FunctionVolatility::Stable => Volatility::Stable,
                FunctionVolatility::Volatile => Volatility::Volatile,
            },
            Function::Foreign(_, volatility) => *volatility,
        }
    }
}

impl Call {
    pub fn new(function: Function, args: Vec<Expr>) -> Call {
        Call { function, args, columns: vec![], form: CallForm::default(), collation: None, body: None }
    }
}

impl Expr {
    /// Whether the expression's top node calls a function with this property.
    pub fn calls(&self, property: Property) -> bool {
        matches!(&self.kind, ExprKind::Call(call) if call.function.properties().has(property))
    }

    /// An expression without a position.
    pub fn new(kind: ExprKind, ty: Type) -> Expr {
        Expr { kind, ty, at: Position::default() }
    }

    pub fn at(self, at: Position) -> Expr {
        Expr { at, ..self }
    }

    pub fn column(id: Id, ty: Type) -> Expr {
        Expr::new(ExprKind::Column(id), ty)
    }

    pub fn null(ty: Type) -> Expr {
        Expr::new(ExprKind::Constant(Constant::Null), ty)
    }

    pub fn boolean(value: bool) -> Expr {
        Expr::new(ExprKind::Constant(Constant::Boolean(value)), Type::BOOL)
    }

    pub fn integer(value: i64, ty: Type) -> Expr {
        Expr::new(ExprKind::Constant(Constant::Integer(value)), ty)
    }

    pub fn text(value: &str, ty: Type) -> Expr {
        Expr::new(ExprKind::Constant(Constant::Text(value.into())), ty)
    }

    /// The conjunction of any number of conditions.
    pub fn and(conditions: Vec<Expr>) -> Expr {
        Expr::connected(conditions, ExprKind::And, true)
    }

    /// The disjunction of any number of conditions.
    pub fn or(conditions: Vec<Expr>) -> Expr {
        Expr::connected(conditions, ExprKind::Or, false)
    }

    fn connected(mut conditions: Vec<Expr>, kind: fn(Vec<Expr>) -> ExprKind, of_none: bool) -> Expr {
        match conditions.as_slice() {
            [first, _, ..] => Expr { at: first.at, ty: Type::BOOL, kind: kind(conditions) },
            _ => conditions.pop().unwrap_or_else(|| Expr::boolean(of_none)),
        }
    }

    /// Moves the expression out, and leaves a NULL.
    pub fn take(&mut self) -> Expr {
        std::mem::replace(self, Expr::null(self.ty))
    }

    pub fn as_constant(&self) -> Option<&Constant> {
        if let ExprKind::Constant(constant) = &self.kind { Some(constant) } else { None }
    }

    pub fn as_column(&self) -> Option<Id> {
        if let ExprKind::Column(id) = self.kind { Some(id) } else { None }
    }

    /// The expression below the casts that the binder has added.
    pub fn without_implicit_casts(&self) -> &Expr {
        match &self.kind {
            ExprKind::Cast(value, CastContext::Implicit | CastContext::Assignment) => value.without_implicit_casts(),
            _ => self,
        }
    }

    /// Whether the expression or a subquery in it calls a volatile function.
    pub fn is_volatile(&self) -> bool {
        self.any(&mut |expr| matches!(&expr.kind, ExprKind::Call(call) if call.function.volatility() == Volatility::Volatile))
    }

    pub fn has_subquery(&self) -> bool {
        self.any(&mut |expr| matches!(expr.kind, ExprKind::Subquery(..)))
    }
}
