//! The state of one statement's binding, and what the binder finds beside the tree.

use quire_types::{Catalog, ColumnId, FunctionId, Rights, RightsTarget, RoleId, TableId, TypeId};

use crate::scope::Scope;
use crate::tree::{Id, RowLock};
use crate::{Environment, Type, Variables};

/// Binds one statement, or the expressions of one definition.
pub struct Binder<'a> {
    pub(crate) env: &'a dyn Environment,
    pub(crate) catalog: &'a Catalog,
    pub(crate) options: Options<'a>,
    pub(crate) scope: Scope,
    /// The fields of anonymous rows. The modifier of a `record` is a place here.
    pub(crate) records: Vec<Vec<(String, Type)>>,
    pub(crate) findings: Findings,
    pub(crate) exprs: crate::expr::State,
    pub(crate) collations: crate::collations::State,
}

/// How a text is bound.
#[derive(Clone, Copy, Default)]
pub struct Options<'a> {
    /// The tree is to run: it gets the queries of views, the conditions of policies and the bodies of simple functions. A tree that is
    /// to be printed does not.
    pub expands: bool,
    /// The statement may have more parameters than were given.
    pub infers_parameters: bool,
    /// The text is a stored definition: see [`crate::stored`].
    pub is_stored: bool,
    pub variables: Option<&'a dyn Variables>,
}

/// What binding yields beside the tree.
#[derive(Clone, Debug, Default)]
pub struct Findings {
    /// The types of `$1`, `$2` and so on; `unknown` where nothing has decided one yet.
    pub parameters: Vec<Type>,
    /// Also those that views and policies need, if the binder expands them.
    pub privileges: Vec<Privilege>,
    /// What the text itself names, each once.
    pub dependencies: Vec<Dependency>,
    pub locked: Vec<LockedRelation>,
    /// The system catalogs that are read, each with the role of the view or the policy that reads it.
    pub system_catalogs: Vec<(Option<RoleId>, &'static str)>,
    /// The tables with an applied policy that has a subquery or calls a user's function.
    pub querying_policies: Vec<String>,
    /// A policy or a barrier view hides rows from the role.
    pub hides_rows: bool,
}

/// A table or a view that a locking clause applies to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LockedRelation {
    pub id: TableId,
    pub lock: RowLock,
    /// The role that needs UPDATE on some column; see [`Privilege::role`].
    pub role: Option<RoleId>,
}

/// A privilege that a statement needs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Privilege {
    /// The role that needs the privilege for a view or a policy; `None` for what the statement itself names.
    pub role: Option<RoleId>,
    pub on: RightsTarget,
    pub any_of: Rights,
    pub columns: Columns,
}

impl Privilege {
    /// A privilege of the current role on a whole object.
    pub fn whole(on: RightsTarget, any_of: Rights) -> Privilege {
        Privilege { role: None, on, any_of, columns: Columns::Whole }
    }
}

/// The part of a relation on which a privilege suffices.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Columns {
    Whole,
    Each(Vec<ColumnId>),
    Any,
}

/// An object that a definition needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Dependency {
    Relation(TableId),
    Column(TableId, ColumnId),
    Type(TypeId),
    Function(FunctionId),
    Extension(&'static str),
}

/// Where an expression stands. The clause decides whether aggregates, window functions, sets, subqueries and columns are allowed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Clause {
    #[default]
    Select,
    JoinOn,
    FromSubquery,
    FromFunction,
    Where,
    Filter,
    GroupBy,
    Having,
    WindowDefinition,
    WindowFrame,
    OrderBy,
    Limit,
    Offset,
    Values,
    /// The only row of an INSERT's VALUES, which may return a set.
    SingleValues,
    Update,
    MergeWhen,
    Returning,
    Check,
    Default,
    Generated,
    IndexExpression,
    IndexPredicate,
    PartitionKey,
    PartitionBound,
    Policy,
    TriggerWhen,
    /// USING of ALTER COLUMN … TYPE.
    Transform,
    ExecuteParameter,
    CallArgument,
    CopyWhere,
}

impl<'a> Binder<'a> {
    /// `parameters` are the types of `$1`, `$2` and so on; `unknown` leaves a type to the binder.
    pub fn new(env: &'a dyn Environment, options: Options<'a>, parameters: Vec<Type>) -> Binder<'a> {
        let findings = Findings { parameters, ..Findings::default() };
        Binder {
            env,
            catalog: env.catalog(),
            options,
            scope: Scope::default(),
            records: vec![],
            findings,
            exprs: Default::default(),
            collations: Default::default(),
        }
    }

    pub fn catalog(&self) -> &'a Catalog {
        self.catalog
    }

    pub fn new_id(&mut self) -> Id {
        self.scope.add_id(Default::default())
    }

    /// Leaves out the ids that another binder has given to parts of the same tree.
    pub fn continue_after(&mut self, id: Id) {
        self.scope.ids.resize(self.scope.ids.len().max(id.0 as usize + 1), Default::default());
    }

    pub fn finish(self) -> Findings {
        self.findings
    }
}
