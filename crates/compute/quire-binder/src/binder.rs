//! The binder's state for one statement, and the metadata that binding collects beside the tree.

use quire_types::{Catalog, ColumnId, FunctionId, Rights, RightsTarget, RoleId, TableId, TypeId};

use crate::scope::Scope;
use crate::tree::{Id, RowLock};
use crate::{Environment, Type, Variables};

/// Resolves the names and types in one statement, or in the expressions of one definition.
pub struct Binder<'a> {
    pub(crate) env: &'a dyn Environment,
    pub(crate) catalog: &'a Catalog,
    pub(crate) options: Options<'a>,
    pub(crate) scope: Scope,
    /// The field lists of anonymous row types. The type modifier of a `record` is an index into this list.
    pub(crate) records: Vec<Vec<(String, Type)>>,
    pub(crate) findings: Findings,
    pub(crate) exprs: crate::expr::State,
    pub(crate) collations: crate::collations::State,
    /// Whether the statement is the query of a CREATE … WITH NO DATA. A dump runs that before it creates the indexes of BM25 scores.
    pub(crate) wants_no_rows: bool,
}

/// Options that control how the binder treats a statement or definition.
#[derive(Clone, Copy, Default)]
pub struct Options<'a> {
    /// Whether the tree is bound for execution: views, policies and simple functions are expanded. A tree that is bound for printing is not
    /// expanded.
    pub expands: bool,
    /// Whether the statement may use more parameters than the caller gave types for.
    pub infers_parameters: bool,
    /// Whether the SQL being bound is a definition from the catalog, such as a view or a default, in the format that [`crate::stored`]
    /// describes.
    pub is_stored: bool,
    pub variables: Option<&'a dyn Variables>,
}

/// The metadata that binding collects beside the tree: parameter types, required privileges, dependencies and locked relations.
#[derive(Clone, Debug, Default)]
pub struct Findings {
    /// The types of the parameters `$1`, `$2` and so on. A type is `unknown` until something decides it.
    pub parameters: Vec<Type>,
    /// The privileges that the statement requires, including those for views and policies if the binder expands them.
    pub privileges: Vec<Privilege>,
    /// The catalog objects that the bound SQL text itself names, without duplicates.
    pub dependencies: Vec<Dependency>,
    pub locked: Vec<LockedRelation>,
    /// The system catalogs that the statement reads, each with the role of the view or policy that reads it.
    pub system_catalogs: Vec<(Option<RoleId>, &'static str)>,
    /// The names of the tables with an applied policy that has a subquery or calls a user-defined function.
    pub querying_policies: Vec<String>,
    /// Whether a policy or a security barrier view hides rows from the role.
    pub hides_rows: bool,
}

/// A table or a view that a locking clause applies to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LockedRelation {
    pub id: TableId,
    pub lock: RowLock,
    /// The role that needs the UPDATE privilege on some column of the relation, or `None` for the current role.
    pub role: Option<RoleId>,
}

/// A privilege that a statement needs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Privilege {
    /// The role that needs the privilege, for an access within a view or policy. `None` means the current role.
    pub role: Option<RoleId>,
    pub on: RightsTarget,
    pub any_of: Rights,
    pub columns: Columns,
}

impl Privilege {
    /// Builds the requirement that the current role has one of the given privileges on a whole object.
    pub fn whole(on: RightsTarget, any_of: Rights) -> Privilege {
        Privilege { role: None, on, any_of, columns: Columns::Whole }
    }
}

/// The columns of a relation that a required privilege must cover: the whole relation, each listed column, or any column.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Columns {
    Whole,
    Each(Vec<ColumnId>),
    Any,
}

/// A catalog object that a definition depends on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Dependency {
    Relation(TableId),
    Column(TableId, ColumnId),
    Type(TypeId),
    Function(FunctionId),
    Extension(&'static str),
}

/// The clause in which an expression appears. It decides whether aggregates, window functions, set-returning functions, subqueries and
/// columns are allowed.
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
    /// The only row of an INSERT's VALUES, which may call a set-returning function.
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
    /// The USING expression of ALTER COLUMN … TYPE.
    Transform,
    ExecuteParameter,
    CallArgument,
    CopyWhere,
}

impl<'a> Binder<'a> {
    /// Creates a binder. `parameters` are the types of `$1`, `$2` and so on; the binder infers those that are `unknown`.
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
            wants_no_rows: false,
        }
    }

    pub fn catalog(&self) -> &'a Catalog {
        self.catalog
    }

    pub fn new_id(&mut self) -> Id {
        self.scope.add_id(Default::default())
    }

    /// Reserves all column and relation ids up to `id`, which another binder has already used in the same bound tree.
    pub fn continue_after(&mut self, id: Id) {
        self.scope.ids.resize(self.scope.ids.len().max(id.0 as usize + 1), Default::default());
    }

    pub fn finish(self) -> Findings {
        self.findings
    }
}
