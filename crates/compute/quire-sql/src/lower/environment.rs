//! The binder's view of a session: its catalog, settings and role.

use std::cell::{Cell, OnceCell};
use std::sync::Arc;

use quire_binder::tree::{Constant, Expr, Files, Source};
use quire_binder::{Environment, ExternalRelation, ForeignSignature, Type};
use quire_settings::postgres_version::PostgresVersion;
use quire_settings::settings::PlanSettings;
use quire_types::{Catalog, FunctionBody, FunctionDef, PolicyDef, RequiredPrivilege, Rights, RightsTarget, RoleId, SqlType, TableDef};
use quire_values::TimeContext;

use crate::SqlError;
use crate::base::constants;
use crate::lower::files;
use crate::lower::kernels::foreign_signature;
use crate::postgres::relations;
use crate::transaction::scope::ScopeCell;

/// The total bytes of function bodies after which no more are inlined into one statement: about 10,000 more expressions to plan.
const INLINED_BYTES_MAX: usize = 100_000;

/// The settings and the current time with which literals are parsed.
#[derive(Clone)]
pub(crate) struct LiteralContext {
    pub(crate) planning: Arc<PlanSettings>,
    /// The time that the literal `now` stands for, in microseconds since 1970.
    pub(crate) now: i64,
}

/// The catalog and settings of a session, as the binder uses them for one statement.
pub(crate) struct SessionEnvironment<'a> {
    cell: &'a ScopeCell,
    pub(crate) catalog: Arc<Catalog>,
    search_path: Arc<[String]>,
    is_strict: bool,
    literals: LiteralContext,
    time_context: OnceCell<TimeContext<'static>>,

    has_transient_literal: Cell<bool>,
    has_timed_literal: Cell<bool>,
    has_inferred_columns: Cell<bool>,
    inlined_bytes: Cell<usize>,
}

impl<'a> SessionEnvironment<'a> {
    /// Creates the binder's environment from the session's current catalog and settings.
    pub(crate) fn new(cell: &'a ScopeCell) -> SessionEnvironment<'a> {
        let planning = cell.settings().lock().in_force().planning.clone();
        SessionEnvironment {
            cell,
            catalog: cell.catalog(),
            search_path: planning.search_path.clone(),
            is_strict: planning.style.strict_sql,
            literals: LiteralContext { planning, now: cell.moments.transaction() },
            time_context: OnceCell::new(),

            has_transient_literal: Cell::new(false),
            has_timed_literal: Cell::new(false),
            has_inferred_columns: Cell::new(false),
            inlined_bytes: Cell::new(0),
        }
    }

    /// Replaces the session's catalog with `catalog`.
    pub(crate) fn with_catalog(self, catalog: Arc<Catalog>) -> Self {
        SessionEnvironment { catalog, ..self }
    }

    /// Replaces the settings and the time with which literals are parsed.
    pub(crate) fn with_literals(self, literals: LiteralContext) -> Self {
        SessionEnvironment { literals, ..self }
    }

    /// Whether the binder parsed a literal whose value may change later, such as `'today'` or the name of a `regclass`.
    pub(crate) fn has_transient_literal(&self) -> bool {
        self.has_transient_literal.get()
    }

    /// Whether the binder parsed a literal, such as `'today'`, whose value may change later even if the catalog does not.
    pub(crate) fn has_timed_literal(&self) -> bool {
        self.has_timed_literal.get()
    }

    /// Whether the binder inferred columns from files, which may have others the next time.
    pub(crate) fn has_inferred_columns(&self) -> bool {
        self.has_inferred_columns.get()
    }

    pub(super) fn time_context(&self) -> &TimeContext<'static> {
        let LiteralContext { planning, now } = &self.literals;
        let time_context = || TimeContext::new(planning.time_zone.to_string(), *now).styled(planning.style);
        self.time_context.get_or_init(|| self.cell.types.add_to_context(time_context()).with_types_of(self.catalog.clone()))
    }
}

impl Environment for SessionEnvironment<'_> {
    fn catalog(&self) -> &Catalog {
        &self.catalog
    }

    fn search_path(&self) -> &[String] {
        &self.search_path
    }

    fn is_strict(&self) -> bool {
        self.is_strict
    }

    fn is_version_18(&self) -> bool {
        self.literals.planning.postgres_version == PostgresVersion::V18
    }

    fn trusts(&self, function: &FunctionDef) -> bool {
        self.cell.trusts(function, &self.catalog)
    }

    fn role(&self) -> Result<RoleId, SqlError> {
        Ok(self.cell.identity()?.current)
    }

    fn read_literal(&self, text: &str, ty: Type) -> Result<Constant, SqlError> {
        if let Some(constant) = constants::read_plain(text, ty) {
            return Ok(constant);
        }
        if let Some(held) = ty.sql_type(&self.catalog).filter(|held| constants::is_transient(text, *held)) {
            self.has_timed_literal.set(self.has_timed_literal() || !matches!(held.element().unwrap_or(held), SqlType::Reg(_)));
            self.has_transient_literal.set(true);
        }
        constants::read(text, ty, &self.catalog, self.time_context())
    }

    fn show_constant(&self, constant: &Constant, ty: Type) -> Result<String, SqlError> {
        constants::show(constant, ty, &self.catalog, self.time_context())
    }

    fn external_relation(&self, schema: Option<&str>, name: &str) -> Option<ExternalRelation> {
        let relation = relations::find_in(self.literals.planning.postgres_version, schema?, name)?;
        let columns = relation.columns.iter().map(|column| (column.name.to_string(), column.sql_type())).collect();
        Some(ExternalRelation { source: Source::System(relation.schema, relation.name), oid: relation.oid as u32, columns })
    }

    fn file_columns(&self, read: &Files) -> Result<Vec<(String, Type)>, SqlError> {
        self.has_inferred_columns.set(true);
        files::infer_columns(self.cell, read)
    }

    fn policies(&self, table: &TableDef, role: RoleId) -> Result<Option<Vec<PolicyDef>>, SqlError> {
        self.cell.policies(table, role)
    }

    fn foreign_function(&self, name: &str, args: &[Expr]) -> Option<ForeignSignature> {
        foreign_signature(&self.cell.state()?.read_recursive(), name, args)
    }

    fn may_inline(&self, function: &Arc<FunctionDef>) -> bool {
        let (FunctionBody::Text(sql) | FunctionBody::Parsed { sql, .. }) = &function.body;
        self.inlined_bytes.set(self.inlined_bytes.get() + sql.len());
        let may_execute =
            |role| self.catalog.allows(&RequiredPrivilege { role, on: RightsTarget::Function(function.id), any_of: Rights::EXECUTE });
        // In a query of an earlier point in history, the call itself checks that the function's definition is unchanged.
        self.inlined_bytes.get() <= INLINED_BYTES_MAX
            && self.role().is_ok_and(may_execute)
            && matches!(self.cell.restricted_point(), Ok(None))
    }
}
