//! A function as it was read: statements whose names are settled.

use std::any::Any;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};

use crate::error::Sqlstate;
use crate::host::{Direction, Severity};
use crate::parser::Sql;
use crate::scope::{Reference, Scope, VariableId};
use crate::value::Type;

/// What CREATE FUNCTION says beside the body.
#[derive(Clone, Debug)]
pub struct Signature {
    /// As errors name it: `f(integer,text)`.
    pub name: String,
    /// All of them, in order.
    pub arguments: Vec<Argument>,
    /// What it returns, of a set the type of its members. With OUT arguments that is theirs.
    pub returns: Type,
    /// What kind of function it is.
    pub kind: Kind,
    /// The declared result is polymorphic, so the body has a variable `$0` of the actual type.
    pub is_polymorphic: bool,
}

impl Signature {
    /// That of DO.
    pub fn inline() -> Signature {
        Signature { name: "inline_code_block".into(), arguments: vec![], returns: Type::Void, kind: Kind::Inline, is_polymorphic: false }
    }
}

/// What a function is called for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// One value.
    Function,
    /// Any number of them.
    SetOf,
    /// CALL.
    Procedure,
    /// A trigger's.
    Trigger,
    /// An event trigger's.
    EventTrigger,
    /// DO.
    Inline,
}

/// An argument of a function.
#[derive(Clone, Debug)]
pub struct Argument {
    /// `None` for one that only has a number.
    pub name: Option<String>,
    /// Which way it goes.
    pub mode: Mode,
    /// Its type.
    pub ty: Type,
}

/// Which way an argument goes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// IN.
    In,
    /// OUT.
    Out,
    /// INOUT.
    InOut,
    /// VARIADIC: an array.
    Variadic,
    /// A column of RETURNS TABLE.
    Table,
}

impl Mode {
    /// Whether a caller gives it.
    pub fn is_given(self) -> bool {
        matches!(self, Mode::In | Mode::InOut | Mode::Variadic)
    }

    /// Whether it is a part of the result.
    pub fn is_returned(self) -> bool {
        matches!(self, Mode::Out | Mode::InOut | Mode::Table)
    }
}

/// Which one SQL means by a name that a variable and a column have.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Conflict {
    /// Neither: it is an error.
    #[default]
    Error,
    /// The variable.
    Variable,
    /// The column.
    Column,
}

/// A function that has been read. What hosts make of its SQL is kept in it, for all calls.
#[derive(Debug)]
pub struct Function {
    pub(crate) name: String,
    pub(crate) kind: Kind,
    pub(crate) returns: Type,
    pub(crate) variables: Vec<Variable>,
    /// What callers give, in order.
    pub(crate) given: Vec<VariableId>,
    /// OUT arguments and columns of RETURNS TABLE.
    pub(crate) returned: Vec<VariableId>,
    pub(crate) found: VariableId,
    /// The variables of a trigger that the body names.
    pub(crate) special: Vec<(Special, VariableId)>,
    pub(crate) conflict: Conflict,
    pub(crate) prints_strict_parameters: bool,
    pub(crate) body: Block,
}

impl Function {
    /// Whether the body names TG_ARGV.
    pub fn reads_trigger_arguments(&self) -> bool {
        self.special.iter().any(|(what, _)| *what == Special::Arguments)
    }
}

/// Variables that are there without being declared.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Special {
    New,
    Old,
    Name,
    When,
    Level,
    Operation,
    RelationId,
    RelationName,
    TableName,
    SchemaName,
    ArgumentCount,
    Arguments,
    Event,
    Tag,
}

#[derive(Debug)]
pub(crate) struct Variable {
    pub(crate) name: Arc<str>,
    pub(crate) ty: Type,
    pub(crate) is_constant: bool,
    pub(crate) is_not_null: bool,
    pub(crate) default: Option<Expression>,
    /// Of a bound cursor.
    pub(crate) cursor: Option<Cursor>,
    pub(crate) line: usize,
}

#[derive(Clone, Debug)]
pub(crate) struct Cursor {
    pub(crate) query: Arc<Expression>,
    /// Variables that its query names.
    pub(crate) arguments: Vec<VariableId>,
    pub(crate) scroll: Option<bool>,
}

/// SQL within a function: a value or a statement.
#[derive(Debug)]
pub struct Expression {
    /// As it stands in the body.
    pub text: String,
    /// The assignment of whose right side it is, and the bytes of that before it: errors show it whole.
    pub(crate) assignment: Option<(String, usize)>,
    pub(crate) kind: Sql,
    pub(crate) scope: Scope,
    pub(crate) prepared: OnceLock<Prepared>,
}

impl Expression {
    /// Whether the SQL has been prepared, and names no variable.
    pub(crate) fn is_constant(&self) -> bool {
        self.prepared.get().is_some_and(|prepared| prepared.references.is_empty())
    }
}

/// What a host has made of SQL.
pub struct Prepared {
    /// The variables that it names, in the order in which their values are to come.
    pub references: Vec<Reference>,
    /// The host's own.
    pub plan: Box<dyn Any + Send + Sync>,
    /// The expression is its only reference, and nothing else.
    pub(crate) is_variable: bool,
    /// The host could not compute the expression at once, and is not asked again.
    pub(crate) needs_query: AtomicBool,
}

impl std::fmt::Debug for Prepared {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:?}", self.references)
    }
}

/// Something that can be assigned to: a variable, or a field of one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Place {
    pub(crate) variable: VariableId,
    pub(crate) field: Option<Arc<str>>,
}

/// Where rows go.
#[derive(Clone, Debug)]
pub(crate) enum Target {
    /// A variable with fields.
    Row(VariableId),
    /// A list, an item for each column.
    List(Vec<Place>),
}

#[derive(Debug)]
pub(crate) struct Block {
    pub(crate) label: Option<Arc<str>>,
    /// Set when the block begins.
    pub(crate) variables: Vec<VariableId>,
    pub(crate) body: Vec<Statement>,
    pub(crate) handlers: Option<Handlers>,
}

#[derive(Debug)]
pub(crate) struct Handlers {
    pub(crate) sqlstate: VariableId,
    pub(crate) sqlerrm: VariableId,
    pub(crate) handlers: Vec<Handler>,
}

#[derive(Debug)]
pub(crate) struct Handler {
    pub(crate) conditions: Vec<Condition>,
    pub(crate) body: Vec<Statement>,
}

#[derive(Debug)]
pub(crate) enum Condition {
    Others,
    Code(Sqlstate),
}

#[derive(Debug)]
pub(crate) struct Statement {
    pub(crate) line: usize,
    pub(crate) step: Step,
}

#[derive(Debug)]
pub(crate) enum Step {
    Block(Block),
    Assign {
        place: Place,
        parts: Vec<Subscript>,
        value: Expression,
    },
    If {
        branches: Vec<(Expression, Vec<Statement>)>,
        otherwise: Vec<Statement>,
    },
    Case(Case),
    Loop {
        label: Option<Arc<str>>,
        body: Vec<Statement>,
    },
    While {
        label: Option<Arc<str>>,
        condition: Expression,
        body: Vec<Statement>,
    },
    ForInteger(ForInteger),
    ForRows {
        label: Option<Arc<str>>,
        target: Target,
        source: Source,
        body: Vec<Statement>,
    },
    ForEach {
        label: Option<Arc<str>>,
        target: Target,
        slice: usize,
        array: Expression,
        body: Vec<Statement>,
    },
    Exit {
        is_exit: bool,
        label: Option<Arc<str>>,
        when: Option<Expression>,
    },
    Return(Option<Expression>),
    /// Of a variable as it is, rows without a type among them.
    ReturnVariable(VariableId),
    ReturnNext(Option<Expression>),
    ReturnNextVariable(VariableId),
    ReturnQuery(Source),
    Raise(Raise),
    Assert {
        condition: Expression,
        message: Option<Expression>,
    },
    Sql {
        statement: Expression,
        into: Option<Into>,
        changes_rows: bool,
        /// Also when it returns no columns.
        sets_found: bool,
    },
    Execute {
        text: Expression,
        into: Option<Into>,
        using: Vec<Expression>,
    },
    Perform(Expression),
    Call {
        statement: Expression,
        is_call: bool,
    },
    Diagnostics {
        is_stacked: bool,
        items: Vec<(Place, Item)>,
    },
    Open {
        cursor: VariableId,
        scroll: Option<bool>,
        source: Source,
    },
    Fetch {
        cursor: VariableId,
        direction: Direction,
        count: Option<Expression>,
        into: Option<Target>,
    },
    Close(VariableId),
    EndTransaction {
        commits: bool,
        chains: bool,
    },
}

impl Step {
    /// As errors name it.
    pub(crate) fn name(&self) -> &'static str {
        match self {
            Step::Block(_) => "statement block",
            Step::Assign { .. } => "assignment",
            Step::If { .. } => "IF",
            Step::Case(_) => "CASE",
            Step::Loop { .. } => "LOOP",
            Step::While { .. } => "WHILE",
            Step::ForInteger(_) => "FOR with integer loop variable",
            Step::ForRows { source: Source::Query(_), .. } => "FOR over SELECT rows",
            Step::ForRows { source: Source::Text { .. }, .. } => "FOR over EXECUTE statement",
            Step::ForRows { source: Source::Cursor { .. }, .. } => "FOR over cursor",
            Step::ForEach { .. } => "FOREACH over array",
            Step::Exit { is_exit: true, .. } => "EXIT",
            Step::Exit { is_exit: false, .. } => "CONTINUE",
            Step::Return(_) | Step::ReturnVariable(_) => "RETURN",
            Step::ReturnNext(_) | Step::ReturnNextVariable(_) => "RETURN NEXT",
            Step::ReturnQuery(_) => "RETURN QUERY",
            Step::Raise(_) => "RAISE",
            Step::Assert { .. } => "ASSERT",
            Step::Sql { .. } => "SQL statement",
            Step::Execute { .. } => "EXECUTE",
            Step::Perform(_) => "PERFORM",
            Step::Call { is_call: true, .. } => "CALL",
            Step::Call { is_call: false, .. } => "DO",
            Step::Diagnostics { is_stacked: false, .. } => "GET DIAGNOSTICS",
            Step::Diagnostics { is_stacked: true, .. } => "GET STACKED DIAGNOSTICS",
            Step::Open { .. } => "OPEN",
            Step::Fetch { into: Some(_), .. } => "FETCH",
            Step::Fetch { into: None, .. } => "MOVE",
            Step::Close(_) => "CLOSE",
            Step::EndTransaction { commits: true, .. } => "COMMIT",
            Step::EndTransaction { commits: false, .. } => "ROLLBACK",
        }
    }
}

/// Where a loop's or a cursor's rows come from.
#[derive(Debug)]
pub(crate) enum Source {
    Query(Expression),
    /// EXECUTE.
    Text {
        text: Expression,
        using: Vec<Expression>,
    },
    /// A bound cursor, with its arguments in their order.
    Cursor {
        variable: VariableId,
        arguments: Vec<Expression>,
    },
}

#[derive(Debug)]
pub(crate) struct Case {
    /// Compared with the items of the branches; without it they are conditions.
    pub(crate) value: Option<(VariableId, Expression)>,
    pub(crate) branches: Vec<(Expression, Vec<Statement>)>,
    pub(crate) otherwise: Option<Vec<Statement>>,
}

#[derive(Debug)]
pub(crate) struct ForInteger {
    pub(crate) label: Option<Arc<str>>,
    pub(crate) variable: VariableId,
    pub(crate) is_reverse: bool,
    pub(crate) from: Expression,
    pub(crate) to: Expression,
    pub(crate) by: Option<Expression>,
    pub(crate) body: Vec<Statement>,
}

#[derive(Debug)]
pub(crate) struct Into {
    pub(crate) is_strict: bool,
    pub(crate) target: Target,
}

/// What of a variable's value is assigned to.
#[derive(Debug)]
pub(crate) enum Subscript {
    Index(Expression),
    Slice(Option<Expression>, Option<Expression>),
    Field(Arc<str>),
}

#[derive(Debug)]
pub(crate) struct Raise {
    pub(crate) severity: Severity,
    /// A condition's name or its SQLSTATE.
    pub(crate) condition: Option<(String, Sqlstate)>,
    pub(crate) message: Option<String>,
    pub(crate) parameters: Vec<Expression>,
    pub(crate) options: Vec<(RaiseOption, Expression)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RaiseOption {
    Errcode,
    Message,
    Detail,
    Hint,
    Column,
    Constraint,
    Datatype,
    Table,
    Schema,
}

impl RaiseOption {
    pub(crate) const ALL: [(&'static str, RaiseOption); 9] = [
        ("errcode", RaiseOption::Errcode),
        ("message", RaiseOption::Message),
        ("detail", RaiseOption::Detail),
        ("hint", RaiseOption::Hint),
        ("column", RaiseOption::Column),
        ("constraint", RaiseOption::Constraint),
        ("datatype", RaiseOption::Datatype),
        ("table", RaiseOption::Table),
        ("schema", RaiseOption::Schema),
    ];
}

/// What GET DIAGNOSTICS tells.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Item {
    RowCount,
    Context,
    ErrorContext,
    Detail,
    Hint,
    Sqlstate,
    Column,
    Constraint,
    Datatype,
    Message,
    Table,
    Schema,
}

impl Item {
    pub(crate) const ALL: [(&'static str, Item); 12] = [
        ("row_count", Item::RowCount),
        ("pg_context", Item::Context),
        ("pg_exception_context", Item::ErrorContext),
        ("pg_exception_detail", Item::Detail),
        ("pg_exception_hint", Item::Hint),
        ("returned_sqlstate", Item::Sqlstate),
        ("column_name", Item::Column),
        ("constraint_name", Item::Constraint),
        ("pg_datatype_name", Item::Datatype),
        ("message_text", Item::Message),
        ("table_name", Item::Table),
        ("schema_name", Item::Schema),
    ];
}
