//! Syntax trees of the statements about functions, procedures and aggregates.

use quire_types::{ArgumentMode, FunctionVolatility};
use sqlparser::ast::{DataType, Expr, Ident, ObjectName};

use crate::statements::access::{RoleName, RoleSetting};

/// A parsed statement about a function, procedure or aggregate.
#[derive(Clone, Debug)]
pub enum RoutineStatement {
    Create(Box<CreateRoutine>),
    CreateAggregate(Box<CreateAggregate>),
    Alter { routine: RoutineName, action: RoutineAction },
    Drop { routines: Vec<RoutineName>, if_exists: bool, cascade: bool },
    Call { call: Expr },
}

/// The kind of routine that a statement names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RoutineKind {
    Function,
    Procedure,
    Aggregate,
    /// The keyword ROUTINE, which matches a function, procedure or aggregate.
    Routine,
}

impl RoutineKind {
    pub fn name(self) -> &'static str {
        match self {
            RoutineKind::Function => "function",
            RoutineKind::Procedure => "procedure",
            RoutineKind::Aggregate => "aggregate",
            RoutineKind::Routine => "routine",
        }
    }
}

/// A statement's reference to an existing routine: its kind, name and optional argument types.
#[derive(Clone, Debug)]
pub struct RoutineName {
    pub kind: RoutineKind,
    pub name: ObjectName,
    /// The argument list, or `None` if it was omitted and the name must be unique.
    pub arguments: Option<Vec<ArgumentSyntax>>,
}

/// A parsed CREATE FUNCTION or CREATE PROCEDURE statement.
#[derive(Clone, Debug)]
pub struct CreateRoutine {
    pub or_replace: bool,
    pub is_procedure: bool,
    pub name: ObjectName,
    /// The declared arguments, followed by the columns of RETURNS TABLE.
    pub arguments: Vec<ArgumentSyntax>,
    pub returns: Option<TypeSyntax>,
    pub language: Option<String>,
    pub body: Option<BodySyntax>,
    pub options: Vec<RoutineOption>,
}

/// A parsed CREATE AGGREGATE statement.
#[derive(Clone, Debug)]
pub struct CreateAggregate {
    pub or_replace: bool,
    pub name: ObjectName,
    pub arguments: Vec<ArgumentSyntax>,
    pub transition: ObjectName,
    pub state: TypeSyntax,
    pub finish: Option<ObjectName>,
    pub initial: Option<String>,
}

#[derive(Clone, Debug)]
pub enum BodySyntax {
    Text(String),
    /// A function body of the form `AS 'file', 'symbol'`, which names a function in a shared library.
    Linked,
    /// The text of the statements in a SQL-standard body: RETURN, or BEGIN ATOMIC … END.
    Parsed(String),
}

#[derive(Clone, Debug)]
pub struct ArgumentSyntax {
    pub mode: ArgumentMode,
    pub name: Option<Ident>,
    pub ty: TypeSyntax,
    pub default: Option<String>,
}

#[derive(Clone, Debug)]
pub struct TypeSyntax {
    pub is_set: bool,
    pub ty: NamedType,
}

#[derive(Clone, Debug)]
pub enum NamedType {
    Type(DataType),
    /// The type of a column, written as `t.c%TYPE`.
    OfColumn(ObjectName),
}

/// An option of CREATE or ALTER FUNCTION, such as its volatility, strictness or cost.
#[derive(Clone, Debug)]
pub enum RoutineOption {
    Volatility(FunctionVolatility),
    Strict(bool),
    SecurityDefiner(bool),
    Leakproof(bool),
    Parallel(Ident),
    Cost(f32),
    Rows(f32),
    Setting(RoleSetting),
    /// SET … FROM CURRENT, which stores the session's current value of the named parameter.
    SetFromCurrent(String),
    Window,
}

#[derive(Clone, Debug)]
pub enum RoutineAction {
    RenameTo(Ident),
    OwnerTo(RoleName),
    SetSchema(Ident),
    Options(Vec<RoutineOption>),
}
