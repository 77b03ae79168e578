//! Statements about functions, procedures and aggregates: what they say.

use quire_types::{ArgumentMode, FunctionVolatility};
use sqlparser::ast::{DataType, Expr, Ident, ObjectName};

use crate::statements::access::{RoleName, RoleSetting};

/// One of them.
#[derive(Clone, Debug)]
pub enum RoutineStatement {
    Create(Box<CreateRoutine>),
    CreateAggregate(Box<CreateAggregate>),
    Alter { routine: RoutineName, action: RoutineAction },
    Drop { routines: Vec<RoutineName>, if_exists: bool, cascade: bool },
    Call { call: Expr },
}

/// What a statement looks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RoutineKind {
    Function,
    Procedure,
    Aggregate,
    /// Whichever it is.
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

/// A routine that is there, as a statement names it.
#[derive(Clone, Debug)]
pub struct RoutineName {
    pub kind: RoutineKind,
    pub name: ObjectName,
    /// `None` where there can be only one of the name.
    pub arguments: Option<Vec<ArgumentSyntax>>,
}

/// CREATE FUNCTION and CREATE PROCEDURE.
#[derive(Clone, Debug)]
pub struct CreateRoutine {
    pub or_replace: bool,
    pub is_procedure: bool,
    pub name: ObjectName,
    /// With the columns of RETURNS TABLE.
    pub arguments: Vec<ArgumentSyntax>,
    pub returns: Option<TypeSyntax>,
    pub language: Option<String>,
    pub body: Option<BodySyntax>,
    pub options: Vec<RoutineOption>,
}

/// CREATE AGGREGATE, with its options by their names.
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
    /// AS 'file', 'symbol'
    Linked,
    /// RETURN, or BEGIN ATOMIC … END: the statements within.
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
    /// `t.c%TYPE`
    OfColumn(ObjectName),
}

/// What CREATE and ALTER say of a routine beside its types and its body.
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
    /// SET … FROM CURRENT
    SettingOfNow(String),
    Window,
}

#[derive(Clone, Debug)]
pub enum RoutineAction {
    RenameTo(Ident),
    OwnerTo(RoleName),
    SetSchema(Ident),
    Options(Vec<RoutineOption>),
}
