//! Statements that are over so soon that they run on the threads that serve clients. They are most of what applications send, and are
//! spared the way to other threads and back.
//!
//! Each reads or changes one row that it names by a key, or inserts a few, and computes only arithmetic. If such a statement needs a plan
//! after all, that is made and run elsewhere. The decision rests on the previous statement's definitions: if these have changed since,
//! a statement takes longer, and nothing worse happens.

use std::ops::ControlFlow;

use arrow::array::Array;
use datafusion::sql::sqlparser::ast;
use quire_binder::tree::{Action, Change, Expr, ExprKind, Relation, Source, Statement};
use quire_types::{ConstraintKind, Generated, TableDef};
use quire_walk::{visit_expressions, visit_relations};

use crate::base::result::ParamValue;
use crate::ddl::lock_waits::is_of_rows;
use crate::dml::point_statements::{equalities, filtered_relation};
use crate::dml::prepared_point::{Ready, is_now, says_now};
use crate::execution::guarded_operators::VALUES_BYTES_MAX;
use crate::names::resolver::Resolver;
use crate::names::sequence_defaults::default_sequence;
use crate::planner::parameters::Parameters;
use crate::session::connection::Session;
use crate::session::prepared::Prepared;
use crate::session::transaction_block::Block;
use crate::session::transaction_control::Control;
use crate::syntax::parse::Parsed;
use crate::syntax::short_texts::is_short;

/// Rows that such an INSERT has.
const ROWS_MAX: usize = 16;

impl Session {
    /// Whether a statement of the simple protocol is short.
    pub fn is_brief(&self, parsed: &Parsed) -> bool {
        self.is_brief_with(parsed, &Parameters::default())
    }

    /// Whether a prepared statement is short, with such parameters.
    pub fn runs_briefly(&self, prepared: &Prepared, parameters: &[ParamValue]) -> bool {
        match self.plain_control(&prepared.statement) {
            Some(Control::Begin) => return true,
            Some(Control::Commit) => return self.ends_briefly(),
            None => {}
        }
        let bytes: usize = parameters.iter().map(|value| value.get_buffer_memory_size()).sum();
        let ready = prepared.ready.as_ref();
        let reads_row = ready.is_some_and(Ready::reads_one_row);
        bytes <= VALUES_BYTES_MAX
            && match ready.is_some_and(|ready| reads_row || self.statement.still_meant(ready).is_some()) {
                true => prepared.is_brief && (reads_row || self.ends_briefly()),
                false => self.is_brief_with(&prepared.statement, &prepared.with_values(vec![])),
            }
    }

    /// Whether [`Session::prepare`] is short. Drivers prepare a statement for each execution.
    pub fn prepares_briefly(&self, parsed: &Parsed) -> bool {
        is_short(&parsed.source) && parsed.command.sql().is_some_and(|statement| self.binds_briefly(statement))
    }

    /// Whether the transaction can be ended in no time, and a row be changed in it.
    pub fn ends_briefly(&self) -> bool {
        match &self.block {
            Block::Open(transaction) => transaction.is_small(),
            Block::None | Block::Failed => true,
        }
    }

    fn is_brief_with(&self, parsed: &Parsed, parameters: &Parameters) -> bool {
        let Some(statement) = parsed.command.sql().filter(|_| is_short(&parsed.source)) else { return false };
        match statement {
            ast::Statement::StartTransaction { .. } => true,
            ast::Statement::Commit { .. } | ast::Statement::Rollback { savepoint: None, .. } => self.ends_briefly(),
            ast::Statement::Prepare { statement, .. } => self.binds_briefly(statement),
            _ => self.statement.preview(statement, parameters, self.statement.cell.catalog()).is_some_and(|bound| {
                self.is_brief_as_bound(parsed, &bound) && (matches!(bound, Statement::Query(_)) || self.ends_briefly())
            }),
        }
    }

    /// Whether the binder has no view, policy or user's function to expand.
    fn binds_briefly(&self, statement: &ast::Statement) -> bool {
        let (catalog, path) = (self.statement.cell.catalog(), self.statement.search_path());
        let resolver = Resolver { catalog: &catalog, search_path: &path };
        let goes_on = |is_plain| if is_plain { ControlFlow::Continue(()) } else { ControlFlow::Break(()) };
        let is_table = |name: &_| goes_on(matches!(resolver.find_table(name), Ok(Some(table)) if !table.row_security.enabled));
        let calls_nothing = || visit_expressions(statement, |expr| goes_on(!matches!(expr, ast::Expr::Function(_)))).is_continue();
        is_of_rows(statement)
            && visit_relations(statement, is_table).is_continue()
            && (catalog.functions.0.is_empty() || calls_nothing())
            && self.ends_briefly()
    }

    /// Whether a statement is short in a transaction that has changed little.
    pub(super) fn is_brief_as_bound(&self, parsed: &Parsed, bound: &Statement) -> bool {
        is_short(&parsed.source)
            && match bound {
                Statement::Query(query) => filtered_relation(query).is_some_and(|(_, relation, filter)| names_row(filter, relation)),
                Statement::Change(change) => self.changes_little(change),
            }
    }

    fn changes_little(&self, change: &Change) -> bool {
        let Source::Table(table) = &change.target.source else { return false };
        let changes_row = || {
            change.filter.as_ref().is_some_and(|filter| names_row(filter, &change.target))
                && !table.def.constraints.iter().any(|constraint| matches!(constraint.kind, ConstraintKind::ForeignKey { .. }))
                && self.statement.engine.references.to(table.def.id, &self.statement.cell.catalog()).is_empty()
        };
        let is_little = match &change.action {
            Action::Insert(insert, None) => {
                insert.query.is_none() && insert.rows.len() <= ROWS_MAX && insert.rows.iter().flatten().all(is_arithmetic)
            }
            Action::Update(set) => set.subqueries.is_empty() && set.values.iter().all(is_arithmetic) && changes_row(),
            Action::Delete => changes_row(),
            Action::Insert(..) | Action::Merge(_) => false,
        };
        is_little && change.with.is_empty() && change.from.is_empty() && change.returning.is_none() && has_columns_only(&table.def)
    }
}

/// Whether a WHERE names at most one row, by a key.
fn names_row(filter: &Expr, relation: &Relation) -> bool {
    let Source::Table(table) = &relation.source else { return false };
    let Some(equals) = equalities(filter, relation, &table.def) else { return false };
    let is_given = |id| equals.iter().any(|(position, _)| table.def.columns[*position].id == id);
    equals.iter().all(|(_, value)| is_arithmetic(value))
        && table.def.certain_keys().any(|(_, _, columns)| columns.iter().all(|id| is_given(*id)))
}

/// Constants, parameters, columns and `now()`, and arithmetic over them.
fn is_arithmetic(expr: &Expr) -> bool {
    !expr.any(&mut |expr| match &expr.kind {
        ExprKind::Constant(_) | ExprKind::Parameter(_) | ExprKind::Column(_) | ExprKind::Cast(..) => false,
        ExprKind::Operator(operator, _) => !matches!(operator.name, "+" | "-" | "*" | "/"),
        _ => !is_now(expr) && quire_binder::stored::sequence_of(expr).is_none(),
    })
}

/// Whether a new row is what the statement gives, and numbers of sequences.
fn has_columns_only(table: &TableDef) -> bool {
    let is_plain = |kind: &ConstraintKind| !matches!(kind, ConstraintKind::Check(_));
    let is_cheap = |default: &String| default_sequence(default).is_some() || says_now(default);
    table.constraints.iter().all(|constraint| is_plain(&constraint.kind))
        && table
            .columns
            .iter()
            .all(|column| column.default.as_ref().is_none_or(is_cheap) && !matches!(column.generated, Some(Generated::Stored(_))))
}
