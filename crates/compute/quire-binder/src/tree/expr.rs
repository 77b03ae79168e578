//! Bound expressions. Every conversion is a [`ExprKind::Cast`], so an argument has the type that its function or operator takes.

use std::sync::Arc;

use quire_types::function_properties::{Properties, Property};
use quire_types::{ArgumentMode, FunctionDef, FunctionVolatility};

use super::{DefinitionRef, Id, Position, Query};
use crate::Type;
use crate::builtins::{Operator, Signature};

/// A bound expression with its type and position. Only an argument of type `"any"`, a field of a row constructor and a NULL for a foreign
/// function can still be of type `unknown`.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Expr {
    pub kind: ExprKind,
    pub ty: Type,
    pub at: Position,
}

/// The operation of a bound expression. The alternatives of CASE and similar choices have the result's type oid, but each keeps its own
/// modifier.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum ExprKind {
    Constant(Constant),
    /// A parameter by its index: `$1` is `Parameter(0)`. The variables of functions are parameters too. Constants replace parameters before
    /// a statement runs.
    Parameter(usize),
    /// A reference to a column of this or an enclosing query, or to a grouping key, an aggregate or a window function.
    Column(Id),
    Call(Box<Call>),
    Operator(&'static Operator, Vec<Expr>),
    /// A cast to the expression's type, which also applies the type modifier and checks a domain.
    Cast(Box<Expr>, CastContext),
    And(Vec<Expr>),
    Or(Vec<Expr>),
    Not(Box<Expr>),
    Is(Box<Expr>, Test),
    /// IS DISTINCT FROM, with the `=` operator that compares the operands.
    Distinct(&'static Operator, Box<[Expr; 2]>),
    /// NULLIF, with the `=` operator that compares the operands.
    NullIf(&'static Operator, Box<[Expr; 2]>),
    /// The comparison `x op ANY (array)` or `x op ALL (array)`. An IN list is the former with an [`ExprKind::Array`].
    Quantified(&'static Operator, Quantifier, Box<[Expr; 2]>),
    /// An ordering comparison of rows, such as `(a, b) < (c, d)`, with an operator for each pair of fields. `=` and `<>` of rows become AND
    /// and OR instead.
    RowComparison(Vec<(&'static Operator, [Expr; 2])>),
    Case(Box<Case>),
    Choice(Choice, Vec<Expr>),
    /// An `ARRAY[…]` constructor. Elements of the expression's own type add a dimension.
    Array(Vec<Expr>),
    /// A constructor of a `record` or composite value from named fields. Dropped attributes are omitted.
    Row(Vec<(String, Expr)>),
    /// A field of a row, or the element or slice that subscripts select.
    Part(Box<Expr>, Step),
    /// The first value, with the field, element or slice at the given path replaced by the second value, as in `SET a[1].x = 5`.
    WithPart(Box<[Expr; 2]>, Vec<Step>),
    Subquery(Box<Query>, SubqueryKind),
    /// A call of `grouping(…)` on these grouping keys.
    Grouping(Vec<Id>),
    /// A COLLATE clause. It does not change the value: [`crate::collations`] has rewritten the operations above it.
    Collate(Box<Expr>, quire_types::Collation),
}

/// A constant of a type that is not a domain. It already fits the type's modifier.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Constant {
    Null,
    Boolean(bool),
    /// A value of an integer type, of `oid`, or of an oid alias such as `regclass`.
    Integer(i64),
    /// A constant of any other type, as valid input text that means the same in every session and at any time.
    Text(Arc<str>),
}

/// The context in which a cast is applied: implicit, assignment or explicit. Only an explicit cast truncates a string.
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

/// The test of an IS expression, such as NULL or NOT TRUE. For a row, `Null` and `NotNull` test every field.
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
    /// The operand `x` of `CASE x WHEN …`, with the column id through which each branch's `=` condition reads it.
    pub operand: Option<(Id, Expr)>,
    /// The condition and the result of each WHEN branch.
    pub branches: Vec<[Expr; 2]>,
    pub otherwise: Expr,
}

/// One step that selects a part of a value: a field, subscripts or slices.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Step {
    /// A field selection: the field's index among the attributes that are not dropped, and its name.
    Field(usize, String),
    /// Subscripts such as `[i][j]` of an array, a `jsonb`, an `hstore` or a geometric value.
    Subscripts(Vec<Expr>),
    /// Slices such as `[a:b][:d]` of an array, each with optional bounds.
    Slices(Vec<[Option<Expr>; 2]>),
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum SubqueryKind {
    Exists,
    Scalar,
    Array,
    /// A subquery whose single row is returned as a `record`, or NULL, as in `SET (a, b) = (SELECT …)`.
    Row,
    /// A comparison whose right side reads the subquery's result columns. With a quantifier it is IN, ANY or ALL; without one the subquery
    /// has at most one row, as in `(a, b) < (SELECT …)`.
    Compared(Option<Quantifier>, Box<Expr>),
}

/// A bound function call, with its arguments in declared order and defaults filled in.
///
/// The arguments of a VARIADIC array parameter are one [`ExprKind::Array`]. Those of VARIADIC `"any"` stay separate, unless the call says
/// VARIADIC.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Call {
    pub function: Function,
    pub args: Vec<Expr>,
    /// The fields of the `record` that the call returns, from OUT arguments or from a column definition list.
    pub columns: Vec<(String, Type)>,
    pub form: CallForm,
    /// The collation that a user-defined function gives its arguments and variables, unless that is the database's default.
    pub collation: Option<quire_types::Collation>,
    /// The body of a SQL function over strings, held until [`crate::collations`] inlines it. Tree traversals do not enter it.
    pub body: Option<Box<Expr>>,
}

/// How a function call was written, so that it can be printed the same way.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct CallForm {
    /// Whether the call uses SQL's keyword syntax, such as `EXTRACT(… FROM …)`, `AT TIME ZONE` or `CURRENT_DATE`.
    pub has_keywords: bool,
    /// Whether the call passes its variadic arguments as one array, with the keyword VARIADIC.
    pub is_variadic: bool,
    /// The indexes of the arguments that were passed by name.
    pub named: Vec<usize>,
    /// The indexes of the arguments that were filled in from defaults.
    pub defaulted: Vec<usize>,
    /// Whether the call is the `nextval` that an identity column stands for. Nobody wrote it, and it needs no privilege on the sequence.
    pub is_identity: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Function {
    Builtin(&'static Signature),
    User(DefinitionRef<FunctionDef>),
    /// A DataFusion function that PostgreSQL does not have, with its name and volatility.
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

    /// Returns the name of the function's only OUT parameter, which names its column in FROM.
    pub fn result_name(&self) -> Option<&str> {
        match self {
            Function::Builtin(signature) if signature.columns.len() == 1 => Some(signature.columns[0].0),
            Function::User(def) if def.results().count() == 1 => def.results().next()?.name.as_deref(),
            _ => None,
        }
    }

    /// Returns the facts about a built-in or DataFusion function that its SQL declaration does not state. A user-defined function has none,
    /// whatever its name.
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

    /// Creates an expression without a position.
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

    /// Combines any number of conditions with AND. No conditions give TRUE.
    pub fn and(conditions: Vec<Expr>) -> Expr {
        Expr::connected(conditions, ExprKind::And, true)
    }

    /// Combines any number of conditions with OR. No conditions give FALSE.
    pub fn or(conditions: Vec<Expr>) -> Expr {
        Expr::connected(conditions, ExprKind::Or, false)
    }

    fn connected(mut conditions: Vec<Expr>, kind: fn(Vec<Expr>) -> ExprKind, of_none: bool) -> Expr {
        match conditions.as_slice() {
            [first, _, ..] => Expr { at: first.at, ty: Type::BOOL, kind: kind(conditions) },
            _ => conditions.pop().unwrap_or_else(|| Expr::boolean(of_none)),
        }
    }

    /// Moves the expression out, and leaves a NULL of the same type in its place.
    pub fn take(&mut self) -> Expr {
        std::mem::replace(self, Expr::null(self.ty))
    }

    pub fn as_constant(&self) -> Option<&Constant> {
        if let ExprKind::Constant(constant) = &self.kind { Some(constant) } else { None }
    }

    /// Returns the operands of an AND, or else this expression alone.
    pub fn conjuncts(&self) -> &[Expr] {
        if let ExprKind::And(all) = &self.kind { all } else { std::slice::from_ref(self) }
    }

    pub fn as_column(&self) -> Option<Id> {
        if let ExprKind::Column(id) = self.kind { Some(id) } else { None }
    }

    /// Returns the expression below its outermost implicit and assignment casts.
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
