//! Definitions of functions, procedures, aggregates and triggers.

use std::sync::Arc;

use crate::{Catalog, Collation, FunctionId, GroupedMap, RightsTarget, SchemaId, SqlType, TableId, TypeId, ViewRead};

/// A function, procedure or aggregate that users define.
#[derive(Clone, Debug, PartialEq)]
pub struct FunctionDef {
    /// Its id.
    pub id: FunctionId,
    /// The schema it is in.
    pub schema: SchemaId,
    /// Its name. Others in the schema may have it that take arguments of other types.
    pub name: String,
    /// What it is.
    pub kind: FunctionKind,
    /// What it takes, and what it gives by name, in their order.
    pub arguments: Vec<ArgumentDef>,
    /// What it gives.
    pub returns: FunctionType,
    /// SETOF: rows.
    pub returns_set: bool,
    /// The language of its body, as `pg_language` names it.
    pub language: String,
    /// What it does.
    pub body: FunctionBody,
    /// What its value depends on.
    pub volatility: FunctionVolatility,
    /// With a NULL among its arguments it gives NULL, and is not called.
    pub is_strict: bool,
    /// It has the rights of its owner.
    pub security_definer: bool,
    /// LEAKPROOF
    pub is_leakproof: bool,
    /// PARALLEL: `u`, `r` or `s`.
    pub parallel: char,
    /// COST, if it was said.
    pub cost: Option<f32>,
    /// ROWS, if it was said.
    pub rows: Option<f32>,
    /// SET: what parameters are while it runs.
    pub settings: Vec<(String, String)>,
    /// In the copy for one call: the collation of the arguments, unless that is the database's. The catalog stores none.
    pub call_collation: Option<Collation>,
}

/// What something is that users call.
#[derive(Clone, Debug, PartialEq)]
pub enum FunctionKind {
    /// CREATE FUNCTION
    Function,
    /// CREATE PROCEDURE
    Procedure,
    /// CREATE AGGREGATE
    Aggregate(AggregateDef),
}

/// How an aggregate comes to its value.
#[derive(Clone, Debug, PartialEq)]
pub struct AggregateDef {
    /// SFUNC: from the state and a row's arguments to the next state.
    pub transition: FunctionId,
    /// STYPE
    pub state: FunctionType,
    /// FINALFUNC: from the last state to the value.
    pub finish: Option<FunctionId>,
    /// INITCOND, as text.
    pub initial: Option<String>,
}

/// Something that a function takes, or gives by name.
#[derive(Clone, Debug, PartialEq)]
pub struct ArgumentDef {
    /// Its name, if it has one.
    pub name: Option<String>,
    /// Which way it goes.
    pub mode: ArgumentMode,
    /// Its type.
    pub ty: FunctionType,
    /// The DEFAULT expression as SQL text.
    pub default: Option<String>,
}

/// Which way an argument goes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ArgumentMode {
    /// IN
    In,
    /// OUT
    Out,
    /// INOUT
    InOut,
    /// VARIADIC: all that are left, as an array.
    Variadic,
    /// A column of RETURNS TABLE.
    Table,
}

/// The type of what a function takes or gives.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum FunctionType {
    /// One that columns have; with the domain that it is of, if it is.
    Value(SqlType, Option<TypeId>),
    /// One that no column has, by its oid in `pg_type`: `void`, `trigger`, `anyelement`, `name`.
    System(u32),
}

/// What a function does.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FunctionBody {
    /// AS 'text': it is read when it is called.
    Text(String),
    /// RETURN, BEGIN ATOMIC: its names mean what they meant when it was made.
    Parsed {
        /// The statements, as text.
        sql: String,
        /// The relations that the text names.
        reads: Vec<ViewRead>,
    },
}

/// What a function's value depends on.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum FunctionVolatility {
    /// On its arguments alone.
    Immutable,
    /// On what the database holds, too.
    Stable,
    /// On anything.
    #[default]
    Volatile,
}

/// A trigger.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TriggerDef {
    /// Its oid.
    pub id: u32,
    /// The table or view that it is on.
    pub table: TableId,
    /// Its name, unique among those of the table.
    pub name: String,
    /// What it calls.
    pub function: FunctionId,
    /// When.
    pub timing: TriggerTiming,
    /// FOR EACH ROW
    pub for_each_row: bool,
    /// After what: INSERT, UPDATE, DELETE, TRUNCATE.
    pub events: TriggerEvents,
    /// UPDATE OF: the columns' numbers in their order; none for all.
    pub columns: Vec<crate::ColumnId>,
    /// WHEN, as SQL text.
    pub condition: Option<String>,
    /// What the function is told.
    pub arguments: Vec<String>,
    /// REFERENCING OLD TABLE AS
    pub old_table: Option<String>,
    /// REFERENCING NEW TABLE AS
    pub new_table: Option<String>,
    /// CREATE CONSTRAINT TRIGGER: when it fires, and the table that FROM names.
    pub constraint: Option<(crate::Deferrable, Option<TableId>)>,
    /// ALTER TABLE … ENABLE and DISABLE TRIGGER.
    pub enabled: TriggerEnabled,
}

/// When a trigger fires.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TriggerTiming {
    /// BEFORE
    Before,
    /// AFTER
    After,
    /// INSTEAD OF
    InsteadOf,
}

/// After what a trigger fires.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TriggerEvents {
    /// INSERT
    pub insert: bool,
    /// UPDATE
    pub update: bool,
    /// DELETE
    pub delete: bool,
    /// TRUNCATE
    pub truncate: bool,
}

/// In which sessions a trigger fires, by their `session_replication_role`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum TriggerEnabled {
    /// `origin` and `local`
    #[default]
    Origin,
    /// None
    Disabled,
    /// `replica`
    Replica,
    /// All
    Always,
}

/// A function that is new, changed or gone: as it was, which it must still be, and as it is then.
#[derive(Clone, Debug, PartialEq)]
pub struct FunctionChange {
    /// As it was; `None` for a new one.
    pub was: Option<Arc<FunctionDef>>,
    /// As it is; `None` when it goes.
    pub now: Option<Arc<FunctionDef>>,
}

/// Likewise a trigger.
#[derive(Clone, Debug, PartialEq)]
pub struct TriggerChange {
    /// As it was; `None` for a new one.
    pub was: Option<Arc<TriggerDef>>,
    /// As it is; `None` when it goes.
    pub now: Option<Arc<TriggerDef>>,
}

/// The functions that users define, by id.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct UserFunctions(pub GroupedMap<FunctionId, Arc<FunctionDef>>);

impl FunctionType {
    /// `void`
    pub const VOID: FunctionType = FunctionType::System(2278);
    /// `trigger`
    pub const TRIGGER: FunctionType = FunctionType::System(2279);
    /// `record`
    pub const RECORD: FunctionType = FunctionType::Value(SqlType::Composite(TypeId::RECORD), None);

    /// The type that a user defined and that this is, or whose arrays it is.
    pub fn of_user(self) -> Option<TypeId> {
        match self {
            FunctionType::Value(ty, domain) => domain.or(ty.of_user()),
            FunctionType::System(_) => None,
        }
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
    /// Whether who calls the function gives it.
    pub fn is_given(self) -> bool {
        matches!(self, ArgumentMode::In | ArgumentMode::InOut | ArgumentMode::Variadic)
    }

    /// Whether the function gives it.
    pub fn is_result(self) -> bool {
        matches!(self, ArgumentMode::Out | ArgumentMode::InOut | ArgumentMode::Table)
    }
}

impl FunctionDef {
    /// A function without arguments, of which nothing else is said.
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

    /// What who calls it gives.
    pub fn given(&self) -> impl Iterator<Item = &ArgumentDef> {
        self.arguments.iter().filter(|argument| argument.mode.is_given())
    }

    /// What it gives by name.
    pub fn results(&self) -> impl Iterator<Item = &ArgumentDef> {
        self.arguments.iter().filter(|argument| argument.mode.is_result())
    }

    /// The types that tell it apart from others of its name.
    pub fn signature(&self) -> Vec<FunctionType> {
        self.given().map(|argument| argument.ty).collect()
    }

    /// Whether CALL runs it.
    pub fn is_procedure(&self) -> bool {
        self.kind == FunctionKind::Procedure
    }

    /// `function`, `procedure` or `aggregate`.
    pub fn kind_name(&self) -> &'static str {
        match self.kind {
            FunctionKind::Function => "function",
            FunctionKind::Procedure => "procedure",
            FunctionKind::Aggregate(_) => "aggregate",
        }
    }

    /// All types that it names.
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

    /// Those with this name in this schema.
    pub fn named<'a>(&'a self, schema: SchemaId, name: &'a str) -> impl Iterator<Item = &'a Arc<FunctionDef>> {
        self.0.values_of(schema).filter(move |function| function.name == name)
    }

    /// The one with this name in this schema that takes these types.
    pub fn with_signature(&self, schema: SchemaId, name: &str, signature: &[FunctionType]) -> Option<&Arc<FunctionDef>> {
        self.0.values_of(schema).find(|function| function.name == name && function.signature() == signature)
    }
}

impl FunctionChange {
    /// The function's id.
    pub fn id(&self) -> Option<FunctionId> {
        self.now.as_ref().or(self.was.as_ref()).map(|function| function.id)
    }
}

impl TriggerChange {
    /// The trigger, as it is or was.
    pub fn trigger(&self) -> Option<&Arc<TriggerDef>> {
        self.now.as_ref().or(self.was.as_ref())
    }
}

impl Catalog {
    /// The triggers on a table or view, in the order of their names, in which they fire.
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

    /// Drops the triggers of a table or view if that is gone.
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

    /// A function or trigger that names what is gone: what is wrong with it. Concurrent definitions can lead there, each valid alone.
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
        broken.or_else(|| trigger().map(|trigger| format!("what trigger {} needs is gone", trigger.name)))
    }
}
