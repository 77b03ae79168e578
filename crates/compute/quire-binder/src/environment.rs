//! The interface through which the binder gets the catalog, settings and services of a session.

use std::sync::Arc;

use quire_types::{Catalog, FunctionDef, PolicyDef, RoleId, TableDef};

use crate::builtins::FunctionKind;
use crate::tree::{Constant, Expr, Files, Position, Source, Volatility};
use crate::{Binder, Result, Type};

/// The catalog, settings and services of the session that a statement is bound for.
pub trait Environment {
    fn catalog(&self) -> &Catalog;

    fn search_path(&self) -> &[String];

    /// Whether `quire.strict_sql` is on, so that the binder rejects SQL that Quire accepts and PostgreSQL does not.
    fn is_strict(&self) -> bool;

    /// Whether `quire.postgres_version` is 18, so that the names of PostgreSQL 16 to 18 rank as they do there.
    fn is_version_18(&self) -> bool;

    /// Whether the current role trusts a function's owner enough to call the function in place of a built-in one.
    fn trusts(&self, function: &FunctionDef) -> bool;

    /// Returns the session's current role.
    fn role(&self) -> Result<RoleId>;

    /// Parses a quoted literal with the input function of a type that is not a domain. The type modifier matters only for intervals.
    fn read_literal(&self, text: &str, ty: Type) -> Result<Constant>;

    /// Formats a constant as text, using the session's date style, time zone and search path.
    fn show_constant(&self, constant: &Constant, ty: Type) -> Result<String>;

    /// Looks up a relation that is not in the [`Catalog`]. With a schema, that is a system catalog or a relation of Quire's own queries;
    /// without one, a trigger's transition table.
    fn external_relation(&self, schema: Option<&str>, name: &str) -> Option<ExternalRelation>;

    /// Infers the columns of files in the lake, after checking that the role may read them. Blocks until the lake has answered.
    fn file_columns(&self, files: &Files) -> Result<Vec<(String, Type)>>;

    /// Returns the policies of a table that apply to a role or its groups, or `None` if row security does not apply to the role.
    fn policies(&self, table: &TableDef, role: RoleId) -> Result<Option<Vec<PolicyDef>>>;

    /// Asks DataFusion for the signature of a call to a function that the binder does not know.
    fn foreign_function(&self, name: &str, args: &[Expr]) -> Option<ForeignSignature>;

    /// Whether a call may be replaced by the function's body: the current role may execute the function, and its definition is unchanged.
    fn may_inline(&self, function: &Arc<FunctionDef>) -> bool;
}

/// A relation that the session provides outside the catalog, such as a system catalog or a transition table. No privilege or policy applies
/// to it.
pub struct ExternalRelation {
    pub source: Source,
    /// The relation's oid, or 0 if it has none.
    pub oid: u32,
    pub columns: Vec<(String, Type)>,
}

/// The kind, result type and volatility of a call to a DataFusion function that the binder does not know.
pub struct ForeignSignature {
    pub kind: FunctionKind,
    pub result: Type,
    pub volatility: Volatility,
}

/// Resolves names to the arguments of a SQL function or to the variables of PL/pgSQL.
pub trait Variables {
    /// Binds a dotted name such as `x`, `f.x`, `NEW.id` or `$1` as a variable. Returns `None` if the name is not a variable.
    fn find(&self, binder: &mut Binder<'_>, name: &[String], at: Position) -> Result<Option<Expr>>;

    fn conflict(&self) -> VariableConflict;
}

/// The rule for a name that is both a variable and a column.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum VariableConflict {
    Error,
    UseVariable,
    UseColumn,
}
