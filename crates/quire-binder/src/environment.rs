//! What the binder asks of the session that it works for.

use std::sync::Arc;

use quire_types::{Catalog, FunctionDef, PolicyDef, RoleId, TableDef};

use crate::builtins::FunctionKind;
use crate::tree::{Constant, Expr, Position, Source, Volatility};
use crate::{Binder, Result, Type};

/// The definitions, settings and services of a session.
pub trait Environment {
    fn catalog(&self) -> &Catalog;

    fn search_path(&self) -> &[String];

    /// `quire.strict_sql`: whether the binder refuses what only released versions of Quire, and not PostgreSQL, would answer.
    fn is_strict(&self) -> bool;

    /// The current role.
    fn role(&self) -> Result<RoleId>;

    /// Reads a quoted literal by the input function of a type that is no domain. Only an interval's modifier counts.
    fn read_literal(&self, text: &str, ty: Type) -> Result<Constant>;

    /// A constant's text in the session's style, time zone and search path.
    fn show_constant(&self, constant: &Constant, ty: Type) -> Result<String>;

    /// A relation that is not in the [`Catalog`]: with a schema, a system catalog or a relation of Quire's own queries; without one, a
    /// trigger's transition table.
    fn external_relation(&self, schema: Option<&str>, name: &str) -> Option<ExternalRelation>;

    /// The policies of a table that name a role or one of its groups; `None` if row security does not apply to the role.
    fn policies(&self, table: &TableDef, role: RoleId) -> Result<Option<Vec<PolicyDef>>>;

    /// How the query engine would call a function for which the binder has no signature.
    fn foreign_function(&self, name: &str, args: &[Expr]) -> Option<ForeignSignature>;

    /// Whether a function's body may replace its call: the current role may execute it, and it is still defined so.
    fn may_inline(&self, function: &Arc<FunctionDef>) -> bool;
}

/// See [`Environment::external_relation`]. No privilege or policy applies to such a relation.
pub struct ExternalRelation {
    pub source: Source,
    /// 0 if the relation has none.
    pub oid: u32,
    pub columns: Vec<(String, Type)>,
}

/// See [`Environment::foreign_function`].
pub struct ForeignSignature {
    pub kind: FunctionKind,
    pub result: Type,
    pub volatility: Volatility,
}

/// The arguments of a SQL function, or the variables of PL/pgSQL.
pub trait Variables {
    /// The value that a whole dotted name means, such as `x`, `f.x`, `NEW.id` or `$1`; `None` if the name means no variable.
    fn find(&self, binder: &mut Binder<'_>, name: &[String], at: Position) -> Result<Option<Expr>>;

    fn conflict(&self) -> VariableConflict;
}

/// What a name means that is both a variable and a column.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum VariableConflict {
    Error,
    UseVariable,
    UseColumn,
}
