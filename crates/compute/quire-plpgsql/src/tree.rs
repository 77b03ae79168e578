//! The syntax tree of a PL/pgSQL function, with resolved variable names.

use std::any::Any;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};

use crate::error::Sqlstate;
use crate::host::{Direction, Severity};
use crate::parser::Sql;
use crate::scope::{Reference, Scope, VariableId};
use crate::value::Type;

/// The declaration of a function apart from its body: name, arguments and return type.
#[derive(Clone, Debug)]
pub struct Signature {
    /// The function's name as error messages show it, such as `f(integer,text)`.
    pub name: String,
    /// All arguments of the function, both IN and OUT, in order.
    pub arguments: Vec<Argument>,
    /// The function's return type: the type of one row for a set-returning function, or the type that the OUT arguments form.
    pub returns: Type,
    /// Whether the routine is a function, a procedure, a trigger function or a DO block.
    pub kind: Kind,
    /// The declared result is polymorphic, so the body has a variable `$0` of the actual type.
    pub is_polymorphic: bool,
}

impl Signature {
    /// Returns the signature of an anonymous DO block.
    pub fn inline() -> Signature {
        Signature { name: "inline_code_block".into(), arguments: vec![], returns: Type::Void, kind: Kind::Inline, is_polymorphic: false }
    }
}

/// The kind of a PL/pgSQL routine, which determines how it is called and what it returns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A function that returns one value.
    Function,
    /// A set-returning function.
    SetOf,
    /// A procedure, which CALL invokes.
    Procedure,
    /// A trigger function.
    Trigger,
    /// An event trigger function.
    EventTrigger,
    /// An anonymous DO block.
    Inline,
}

/// A declared argument of a function.
#[derive(Clone, Debug)]
pub struct Argument {
    /// The argument's name. `None` if the body can refer to the argument only by number.
    pub name: Option<String>,
    /// The argument's mode, such as IN or OUT.
    pub mode: Mode,
    /// The argument's declared type.
    pub ty: Type,
}

/// The mode of a function argument, such as IN or OUT.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// An input argument.
    In,
    /// An output argument.
    Out,
    /// An argument that is both input and output.
    InOut,
    /// A VARIADIC input argument, which is an array.
    Variadic,
    /// An output column of RETURNS TABLE.
    Table,
}

impl Mode {
    /// Whether the caller passes a value for an argument of this mode.
    pub fn is_input(self) -> bool {
        matches!(self, Mode::In | Mode::InOut | Mode::Variadic)
    }

    /// Whether an argument of this mode is part of the function's result.
    pub fn is_output(self) -> bool {
        matches!(self, Mode::Out | Mode::InOut | Mode::Table)
    }
}

/// The setting `variable_conflict`: how embedded SQL resolves a name that matches both a variable and a column.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Conflict {
    /// A name that matches both a variable and a column is an error.
    #[default]
    Error,
    /// A name that matches both a variable and a column means the variable.
    Variable,
    /// A name that matches both a variable and a column means the column.
    Column,
}

/// A parsed PL/pgSQL function. It caches the prepared forms of its SQL across calls.
#[derive(Debug)]
pub struct Function {
    pub(crate) name: String,
    pub(crate) kind: Kind,
    pub(crate) returns: Type,
    pub(crate) variables: Vec<Variable>,
    /// The variables of the input arguments, in order.
    pub(crate) given: Vec<VariableId>,
    /// The variables of the OUT arguments and of the columns of RETURNS TABLE.
    pub(crate) returned: Vec<VariableId>,
    pub(crate) found: VariableId,
    /// The trigger variables that the function body uses.
    pub(crate) special: Vec<(TriggerVariable, VariableId)>,
    pub(crate) conflict: Conflict,
    pub(crate) prints_strict_parameters: bool,
    pub(crate) body: Block,
}

impl Function {
    /// Whether the function body uses TG_ARGV.
    pub fn reads_trigger_arguments(&self) -> bool {
        self.special.iter().any(|(what, _)| *what == TriggerVariable::Arguments)
    }
}

/// The implicit variables of trigger functions: NEW, OLD and the TG_ variables.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TriggerVariable {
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
    /// The cursor's declaration, if the variable is a bound cursor.
    pub(crate) cursor: Option<Cursor>,
    pub(crate) line: usize,
}

#[derive(Clone, Debug)]
pub(crate) struct Cursor {
    pub(crate) query: Arc<Expression>,
    /// The variables that hold the cursor's arguments.
    pub(crate) arguments: Vec<VariableId>,
    pub(crate) scroll: Option<bool>,
}

/// A piece of SQL that is embedded in a function: an expression or a statement.
#[derive(Debug)]
pub struct Expression {
    /// The SQL text, as written in the function body.
    pub text: String,
    /// If the SQL is the right side of an assignment: the text of the whole assignment, which errors show, and the SQL's byte offset in it.
    pub(crate) assignment: Option<(String, usize)>,
    pub(crate) kind: Sql,
    pub(crate) scope: Scope,
    pub(crate) prepared: OnceLock<PreparedSql>,
}

impl Expression {
    pub(crate) fn into_condition(self) -> Expression {
        Expression { kind: Sql::Condition, ..self }
    }

    /// Makes the expression a condition if its value is assigned to a `boolean`.
    pub(crate) fn assigned_to(self, target: &Type) -> Expression {
        if matches!(target, Type::Scalar(scalar) if scalar.ty == quire_types::SqlType::Bool) { self.into_condition() } else { self }
    }

    /// Whether the SQL has been prepared and references no variable.
    pub(crate) fn is_constant(&self) -> bool {
        self.prepared.get().is_some_and(|prepared| prepared.references.is_empty())
    }
}

/// SQL from a PL/pgSQL function that the SQL engine has prepared for execution.
pub struct PreparedSql {
    /// The variables that the SQL references, in parameter order.
    pub references: Vec<Reference>,
    /// The SQL engine's prepared statement, which is opaque to the PL/pgSQL interpreter.
    pub plan: Box<dyn Any + Send + Sync>,
    /// Whether the whole expression is a single variable reference.
    pub(crate) is_variable: bool,
    /// Set once the SQL engine could not evaluate the expression without running a query, so that this is not tried again.
    pub(crate) needs_query: AtomicBool,
}

impl std::fmt::Debug for PreparedSql {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:?}", self.references)
    }
}

/// The target of an assignment: a variable, or a field of a row variable.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Place {
    pub(crate) variable: VariableId,
    pub(crate) field: Option<Arc<str>>,
}

/// The variables that receive a query's row in INTO or FOR.
#[derive(Clone, Debug)]
pub(crate) enum Target {
    /// A row or record variable that receives all columns.
    Row(VariableId),
    /// A list of scalar targets, one for each column.
    List(Vec<Place>),
}

#[derive(Debug)]
pub(crate) struct Block {
    pub(crate) label: Option<Arc<str>>,
    /// The variables that are initialized when the block is entered.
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
    /// RETURN of a single variable, which is not evaluated as SQL. The variable may be an untyped record.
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
        /// Whether the statement sets FOUND even if it returns no columns.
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
    /// Returns the statement's name for the CONTEXT line of errors.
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

/// The source of the rows of a FOR loop, a cursor or RETURN QUERY.
#[derive(Debug)]
pub(crate) enum Source {
    Query(Expression),
    /// Dynamic SQL: `EXECUTE text USING …`.
    Text {
        text: Expression,
        using: Vec<Expression>,
    },
    /// A bound cursor, with its arguments in declaration order.
    Cursor {
        variable: VariableId,
        arguments: Vec<Expression>,
    },
}

#[derive(Debug)]
pub(crate) struct Case {
    /// The operand of a simple CASE, and the hidden variable that holds it. `None` for a searched CASE.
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

/// A subscript, slice or field name in the target of an assignment.
#[derive(Debug)]
pub(crate) enum Subscript {
    Index(Expression),
    Slice(Option<Expression>, Option<Expression>),
    Field(Arc<str>),
}

#[derive(Debug)]
pub(crate) struct Raise {
    pub(crate) severity: Severity,
    /// The raised condition: its name or code as written, and its SQLSTATE.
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

/// An item that GET DIAGNOSTICS can read.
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
