//! Definitions of functions, procedures, aggregates and triggers.

use std::sync::Arc;

use crate::{Catalog, Collation, FunctionId, GroupedMap, Lookup, RightsTarget, SchemaId, SqlType, TableId, TypeId, ViewRead};

/// The definition of a user-defined function, procedure or aggregate.
#[derive(Clone, Debug, PartialEq)]
pub struct FunctionDef {
    pub id: FunctionId,
    pub schema: SchemaId,
    /// The function's name. Overloads in the same schema share the name and differ in argument types.
    pub name: String,
    pub kind: FunctionKind,
    /// The function's input and output parameters, in declaration order.
    pub arguments: Vec<ArgumentDef>,
    /// The function's return type.
    pub returns: FunctionType,
    /// Whether the function returns a set of rows (SETOF).
    pub returns_set: bool,
    /// The language of the function's body, as named in `pg_language`.
    pub language: String,
    pub body: FunctionBody,
    pub volatility: FunctionVolatility,
    /// STRICT: if any argument is NULL, the result is NULL and the function is not called.
    pub is_strict: bool,
    /// Whether the function runs with its owner's privileges.
    pub security_definer: bool,
    pub is_leakproof: bool,
    /// The function's PARALLEL marking: `u` (unsafe), `r` (restricted) or `s` (safe).
    pub parallel: char,
    /// The function's COST estimate, if declared.
    pub cost: Option<f32>,
    /// The function's ROWS estimate, if declared.
    pub rows: Option<f32>,
    /// The function's SET clauses: parameter values in effect while it runs.
    pub settings: Vec<(String, String)>,
    /// The collation of one call's arguments, unless that is the database's default. Set only in a per-call copy of the definition, never
    /// in the catalog.
    pub call_collation: Option<Collation>,
}

/// Whether a routine is a function, a procedure or an aggregate.
#[derive(Clone, Debug, PartialEq)]
pub enum FunctionKind {
    Function,
    Procedure,
    Aggregate(AggregateDef),
}

/// The state type and support functions of a user-defined aggregate.
#[derive(Clone, Debug, PartialEq)]
pub struct AggregateDef {
    /// SFUNC: the function that computes the aggregate's next state from the current state and a row's arguments.
    pub transition: FunctionId,
    /// STYPE: the type of the aggregate's state.
    pub state: FunctionType,
    /// FINALFUNC: the function that computes the aggregate's result from the final state.
    pub finish: Option<FunctionId>,
    /// INITCOND: the aggregate's initial state, as text.
    pub initial: Option<String>,
}

/// An input or output parameter of a function.
#[derive(Clone, Debug, PartialEq)]
pub struct ArgumentDef {
    pub name: Option<String>,
    pub mode: ArgumentMode,
    pub ty: FunctionType,
    /// The DEFAULT expression as SQL text.
    pub default: Option<String>,
}

/// The mode of a function parameter, such as IN or OUT.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ArgumentMode {
    In,
    Out,
    InOut,
    /// VARIADIC: the parameter collects the remaining arguments into an array.
    Variadic,
    /// A column of RETURNS TABLE.
    Table,
}

/// The type of a function's parameter or result.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum FunctionType {
    /// A type that columns can have, with its domain if any.
    Value(SqlType, Option<TypeId>),
    /// A type that no column can have, by its oid in `pg_type`: `void`, `trigger`, `anyelement`, `name`.
    System(u32),
}

/// The body of a user-defined function.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FunctionBody {
    /// A function body given as a string (AS 'text'), which is parsed when the function is called.
    Text(String),
    /// A SQL-standard function body (RETURN or BEGIN ATOMIC), whose names were resolved at CREATE FUNCTION.
    Parsed {
        /// The body's statements as SQL text.
        sql: String,
        /// The relations that the function body references.
        reads: Vec<ViewRead>,
    },
}

/// A function's volatility category.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum FunctionVolatility {
    /// The function's result depends only on its arguments.
    Immutable,
    /// The function's result depends on its arguments and on the database's contents.
    Stable,
    /// The function's result may change with every call.
    #[default]
    Volatile,
}

/// The definition of a trigger.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TriggerDef {
    /// The trigger's oid.
    pub id: u32,
    /// The table or view that the trigger is on.
    pub table: TableId,
    /// The trigger's name, unique among the triggers of its table.
    pub name: String,
    /// The function that the trigger calls.
    pub function: FunctionId,
    pub timing: TriggerTiming,
    /// Whether the trigger fires for each row instead of once per statement.
    pub for_each_row: bool,
    /// The events that fire the trigger.
    pub events: TriggerEvents,
    /// The columns listed in the trigger's UPDATE OF; empty for all columns.
    pub columns: Vec<crate::ColumnId>,
    /// The trigger's WHEN condition, as SQL text.
    pub condition: Option<String>,
    /// The arguments passed to the trigger function.
    pub arguments: Vec<String>,
    /// The transition table's name in REFERENCING OLD TABLE AS.
    pub old_table: Option<String>,
    /// The transition table's name in REFERENCING NEW TABLE AS.
    pub new_table: Option<String>,
    /// The deferrability and the FROM table of a constraint trigger.
    pub constraint: Option<(crate::Deferrable, Option<TableId>)>,
    /// The state set by ALTER TABLE … ENABLE or DISABLE TRIGGER.
    pub enabled: TriggerEnabled,
}

/// When a trigger fires.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TriggerTiming {
    Before,
    After,
    InsteadOf,
}

/// The kinds of statement that fire a trigger.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TriggerEvents {
    pub insert: bool,
    pub update: bool,
    pub delete: bool,
    pub truncate: bool,
}

/// In which sessions a trigger fires, by their `session_replication_role`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum TriggerEnabled {
    /// The trigger fires if `session_replication_role` is `origin` or `local`.
    #[default]
    Origin,
    /// The trigger never fires.
    Disabled,
    /// The trigger fires if `session_replication_role` is `replica`.
    Replica,
    /// The trigger fires regardless of `session_replication_role`.
    Always,
}

/// The creation, alteration or drop of a function, as its old and new definitions. The old definition must still be current at commit.
#[derive(Clone, Debug, PartialEq)]
pub struct FunctionChange {
    /// The old definition; `None` if the function is being created.
    pub was: Option<Arc<FunctionDef>>,
    /// The new definition; `None` if the function is being dropped.
    pub now: Option<Arc<FunctionDef>>,
}

/// The creation, alteration or drop of a trigger, as its old and new definitions. The old definition must still be current at commit.
#[derive(Clone, Debug, PartialEq)]
pub struct TriggerChange {
    /// The old definition; `None` if the trigger is being created.
    pub was: Option<Arc<TriggerDef>>,
    /// The new definition; `None` if the trigger is being dropped.
    pub now: Option<Arc<TriggerDef>>,
}

/// User-defined functions by id.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct UserFunctions(pub GroupedMap<FunctionId, Arc<FunctionDef>>);

impl FunctionType {
    /// The pseudo-type `void`.
    pub const VOID: FunctionType = FunctionType::System(2278);
    /// The pseudo-type `trigger`.
    pub const TRIGGER: FunctionType = FunctionType::System(2279);
    /// The pseudo-type `event_trigger`.
    pub const EVENT_TRIGGER: FunctionType = FunctionType::System(3838);
    /// The type `bpchar[]`.
    pub const BPCHAR_ARRAY: FunctionType = FunctionType::System(1014);
    /// The pseudo-type `record`.
    pub const RECORD: FunctionType = FunctionType::Value(SqlType::Composite(TypeId::RECORD), None);

    /// Returns the id of the user-defined type, if this is such a type or an array of one.
    pub fn of_user(self) -> Option<TypeId> {
        match self {
            FunctionType::Value(ty, domain) => domain.or(ty.of_user()),
            FunctionType::System(_) => None,
        }
    }

    /// Returns the type with `text[]` in place of `bpchar[]`, as releases before 0.5 stored it.
    pub fn bpchar_as_text(self) -> FunctionType {
        if self == FunctionType::BPCHAR_ARRAY { FunctionType::Value(SqlType::Text.array(), None) } else { self }
    }

    /// The relation whose rows are of this type.
    pub fn relation(self) -> Option<TableId> {
        match self {
            FunctionType::Value(ty, _) => match ty.element().unwrap_or(ty) {
                SqlType::Composite(id) => id.relation(),
                _ => None,
            },
            FunctionType::System(_) => None,
        }
    }
}

impl ArgumentMode {
    /// Whether the caller supplies a parameter of this mode (IN, INOUT or VARIADIC).
    pub fn is_given(self) -> bool {
        matches!(self, ArgumentMode::In | ArgumentMode::InOut | ArgumentMode::Variadic)
    }

    /// Whether a parameter of this mode is part of the function's result (OUT, INOUT or TABLE).
    pub fn is_result(self) -> bool {
        matches!(self, ArgumentMode::Out | ArgumentMode::InOut | ArgumentMode::Table)
    }
}

impl FunctionDef {
    /// Creates a function definition with no arguments and default options.
    pub fn new(id: FunctionId, schema: SchemaId, name: impl Into<String>, returns: FunctionType, body: FunctionBody) -> FunctionDef {
        FunctionDef {
            id,
            schema,
            name: name.into(),
            kind: FunctionKind::Function,
            arguments: vec![],
            returns,
            returns_set: false,
            language: "sql".into(),
            body,
            volatility: FunctionVolatility::Volatile,
            is_strict: false,
            security_definer: false,
            is_leakproof: false,
            parallel: 'u',
            cost: None,
            rows: None,
            settings: vec![],
            call_collation: None,
        }
    }

    /// Returns the function's input parameters.
    pub fn given(&self) -> impl Iterator<Item = &ArgumentDef> {
        self.arguments.iter().filter(|argument| argument.mode.is_given())
    }

    /// Returns the function's output parameters.
    pub fn results(&self) -> impl Iterator<Item = &ArgumentDef> {
        self.arguments.iter().filter(|argument| argument.mode.is_result())
    }

    /// Returns the input parameter types, which distinguish the function from its overloads.
    pub fn signature(&self) -> Vec<FunctionType> {
        self.given().map(|argument| argument.ty).collect()
    }

    /// Returns the function with `text[]` in place of each `bpchar[]`, as releases before 0.5 stored it.
    pub fn bpchar_as_text(&self) -> FunctionDef {
        let mut function = self.clone();
        function.returns = function.returns.bpchar_as_text();
        function.arguments.iter_mut().for_each(|argument| argument.ty = argument.ty.bpchar_as_text());
        function
    }

    pub fn is_procedure(&self) -> bool {
        self.kind == FunctionKind::Procedure
    }

    /// Returns the kind of routine as a word for messages: `function`, `procedure` or `aggregate`.
    pub fn kind_name(&self) -> &'static str {
        match self.kind {
            FunctionKind::Function => "function",
            FunctionKind::Procedure => "procedure",
            FunctionKind::Aggregate(_) => "aggregate",
        }
    }

    /// Returns all types in the function's definition: parameters, result and aggregate state.
    pub fn types(&self) -> impl Iterator<Item = FunctionType> {
        let state = match &self.kind {
            FunctionKind::Aggregate(aggregate) => Some(aggregate.state),
            FunctionKind::Function | FunctionKind::Procedure => None,
        };
        self.arguments.iter().map(|argument| argument.ty).chain([self.returns]).chain(state)
    }

    /// The functions that an aggregate calls.
    pub fn calls(&self) -> impl Iterator<Item = FunctionId> {
        let (transition, finish) = match &self.kind {
            FunctionKind::Aggregate(aggregate) => (Some(aggregate.transition), aggregate.finish),
            FunctionKind::Function | FunctionKind::Procedure => (None, None),
        };
        transition.into_iter().chain(finish)
    }
}

impl UserFunctions {
    /// The function with this id.
    pub fn get(&self, id: FunctionId) -> Option<&Arc<FunctionDef>> {
        self.0.get(&id)
    }

    /// Returns the user-defined functions with this name in this schema.
    pub fn named(&self, schema: SchemaId, name: &str) -> std::vec::IntoIter<&Arc<FunctionDef>> {
        let mut found = self.0.candidates([Lookup::Name(schema, name.into())]);
        found.retain(|function| function.schema == schema && function.name == name);
        found.into_iter()
    }

    /// Looks up a user-defined function by schema, name and input parameter types.
    pub fn with_signature(&self, schema: SchemaId, name: &str, signature: &[FunctionType]) -> Option<&Arc<FunctionDef>> {
        self.named(schema, name).find(|function| function.signature() == signature)
    }
}

impl TriggerEnabled {
    /// Returns the letter by which the system catalogs show the state.
    pub fn letter(self) -> &'static str {
        match self {
            TriggerEnabled::Origin => "O",
            TriggerEnabled::Disabled => "D",
            TriggerEnabled::Replica => "R",
            TriggerEnabled::Always => "A",
        }
    }
}

impl FunctionChange {
    /// Returns the id of the function that is created, changed or dropped.
    pub fn id(&self) -> Option<FunctionId> {
        self.now.as_ref().or(self.was.as_ref()).map(|function| function.id)
    }
}

impl TriggerChange {
    /// Returns the changed trigger's new definition, or the old definition if the trigger is dropped.
    pub fn trigger(&self) -> Option<&Arc<TriggerDef>> {
        self.now.as_ref().or(self.was.as_ref())
    }
}

impl Catalog {
    /// Returns the triggers on a table or view in name order, which is their firing order.
    pub fn triggers_on(&self, table: TableId) -> impl Iterator<Item = &Arc<TriggerDef>> {
        self.triggers.values_of(table)
    }

    pub(crate) fn change_function(&mut self, change: &FunctionChange) {
        let Some(id) = change.id() else { return };
        let functions = Arc::make_mut(&mut self.functions);
        match &change.now {
            Some(now) => functions.0.insert(id, now.clone()),
            None => functions.0.remove(&id),
        };
    }

    /// Removes the triggers of a table or view that has been dropped.
    pub(crate) fn forget_triggers(&mut self, object: RightsTarget) {
        if let RightsTarget::Relation(id) = object
            && !self.id_taken(id)
        {
            self.triggers.clone().of(id).for_each(|(key, _)| self.triggers.set(key.clone(), None));
        }
    }

    pub(crate) fn change_trigger(&mut self, change: &TriggerChange) {
        if let Some(was) = &change.was {
            self.triggers.remove(&(was.table, was.name.clone()));
        }
        if let Some(now) = &change.now {
            self.triggers.insert((now.table, now.name.clone()), now.clone());
        }
    }

    /// Returns an error message if a function or trigger references an object that no longer exists. Concurrent DDL statements that are
    /// each valid can cause this.
    pub fn broken_function(&self) -> Option<String> {
        let is_there = |ty: FunctionType| {
            let of_user = ty.of_user().filter(|id| id.relation().is_none()).is_none_or(|id| self.types.get(id).is_some());
            of_user && ty.relation().is_none_or(|id| self.id_taken(id))
        };
        // Built-in functions have lower numbers.
        let is_known = |id: FunctionId| id.0 < FunctionId::FIRST.0 || self.functions.get(id).is_some();
        let broken = self.functions.0.values().find(|function| !function.types().all(is_there) || !function.calls().all(is_known));
        let broken = broken.map(|function| format!("what {} {} needs is gone", function.kind_name(), function.name));
        let trigger = || self.triggers.values().find(|trigger| !is_known(trigger.function) || !self.id_taken(trigger.table));
        let broken = broken.or_else(|| trigger().map(|trigger| format!("what trigger {} needs is gone", trigger.name)));
        let on_event = || self.event_triggers_of(self.database).find(|trigger| self.functions.get(trigger.function).is_none());
        broken.or_else(|| on_event().map(|trigger| format!("the function of event trigger \"{}\" is gone", trigger.name)))
    }
}
