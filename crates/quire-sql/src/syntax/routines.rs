//! Statements about functions, procedures and aggregates: what they say.

use quire_types::{ArgumentMode, FunctionVolatility};
use sqlparser::ast::{DataType, Expr, Ident, ObjectName};

use crate::syntax::access::{RoleName, RoleSetting};

/// One of them.
#[derive(Clone, Debug)]
pub(crate) enum RoutineStatement {
    Create(Box<CreateRoutine>),
    CreateAggregate(Box<CreateAggregate>),
    Alter { routine: RoutineName, action: RoutineAction },
    Drop { routines: Vec<RoutineName>, if_exists: bool, cascade: bool },
    Call { call: Expr },
}

/// What a statement looks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RoutineKind {
    Function,
    Procedure,
    Aggregate,
    /// Whichever it is.
    Routine,
}

impl RoutineKind {
    pub(crate) fn name(self) -> &'static str {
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
pub(crate) struct RoutineName {
    pub(crate) kind: RoutineKind,
    pub(crate) name: ObjectName,
    /// `None` where there can be only one of the name.
    pub(crate) arguments: Option<Vec<ArgumentSyntax>>,
}

/// CREATE FUNCTION and CREATE PROCEDURE.
#[derive(Clone, Debug)]
pub(crate) struct CreateRoutine {
    pub(crate) or_replace: bool,
    pub(crate) is_procedure: bool,
    pub(crate) name: ObjectName,
    /// With the columns of RETURNS TABLE.
    pub(crate) arguments: Vec<ArgumentSyntax>,
    pub(crate) returns: Option<TypeSyntax>,
    pub(crate) language: Option<String>,
    pub(crate) body: Option<BodySyntax>,
    pub(crate) options: Vec<RoutineOption>,
}

/// CREATE AGGREGATE, with its options by their names.
#[derive(Clone, Debug)]
pub(crate) struct CreateAggregate {
    pub(crate) or_replace: bool,
    pub(crate) name: ObjectName,
    pub(crate) arguments: Vec<ArgumentSyntax>,
    pub(crate) transition: ObjectName,
    pub(crate) state: TypeSyntax,
    pub(crate) finish: Option<ObjectName>,
    pub(crate) initial: Option<String>,
}

#[derive(Clone, Debug)]
pub(crate) enum BodySyntax {
    Text(String),
    /// AS 'file', 'symbol'
    Linked,
    /// RETURN, or BEGIN ATOMIC … END: the statements within.
    Parsed(String),
}

#[derive(Clone, Debug)]
pub(crate) struct ArgumentSyntax {
    pub(crate) mode: ArgumentMode,
    pub(crate) name: Option<Ident>,
    pub(crate) ty: TypeSyntax,
    pub(crate) default: Option<String>,
}

#[derive(Clone, Debug)]
pub(crate) struct TypeSyntax {
    pub(crate) is_set: bool,
    pub(crate) ty: NamedType,
}

#[derive(Clone, Debug)]
pub(crate) enum NamedType {
    Type(DataType),
    /// `t.c%TYPE`
    OfColumn(ObjectName),
}

/// What CREATE and ALTER say of a routine beside its types and its body.
#[derive(Clone, Debug)]
pub(crate) enum RoutineOption {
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
pub(crate) enum RoutineAction {
    RenameTo(Ident),
    OwnerTo(RoleName),
    SetSchema(Ident),
    Options(Vec<RoutineOption>),
}
