//! Statements that are prepared where clients are served. Drivers prepare one for each execution, and its description is mostly known: the way
//! to other threads and back would take as long as all the rest.
//!
//! Each is short and names only tables. When it needs a plan after all, it says so, and goes on where statements run.

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{Expr, Statement};
use quire_walk::{visit_expressions, visit_relations};
use tokio::sync::oneshot;

use crate::session::connection::Session;
use crate::syntax::parse::Parsed;
use crate::syntax::short_texts::is_short;

/// Gets a value when what a session does is to go on where statements run.
pub type TakesLong = oneshot::Receiver<()>;

impl Session {
    /// Before [`Session::prepare`]. `None` when that is not to begin where clients are served.
    pub fn prepares_briefly(&mut self, parsed: &Parsed) -> Option<TakesLong> {
        self.begin_briefly(parsed.command.sql()?, parsed)
    }

    /// Likewise before [`Session::run`]: of PREPARE.
    pub fn begins_briefly(&mut self, parsed: &Parsed) -> Option<TakesLong> {
        let Statement::Prepare { statement, .. } = parsed.command.sql()? else { return None };
        self.begin_briefly(statement, parsed)
    }

    fn begin_briefly(&mut self, statement: &Statement, parsed: &Parsed) -> Option<TakesLong> {
        let has_description = matches!(statement, Statement::Query(_) | Statement::Insert(_) | Statement::Update(_) | Statement::Delete(_));
        let is_brief = has_description && is_short(&parsed.source) && self.names_tables_only(statement) && self.ends_briefly();
        let (takes_long, told) = is_brief.then(oneshot::channel).unzip();
        self.takes_long = takes_long;
        told
    }

    /// No view, policy or function of a user's is written out in it. As of the statement before, like [`Session::is_brief`].
    fn names_tables_only(&self, statement: &Statement) -> bool {
        let goes_on = |is_plain| if is_plain { ControlFlow::Continue(()) } else { ControlFlow::Break(()) };
        let is_table = |name: &_| goes_on(self.statement.table_named(name).is_some_and(|table| !table.row_security.enabled));
        let calls_nothing = || visit_expressions(statement, |expr| goes_on(!matches!(expr, Expr::Function(_)))).is_continue();
        visit_relations(statement, is_table).is_continue() && (self.statement.cell.catalog().functions.0.is_empty() || calls_nothing())
    }

    /// Returns where statements run.
    pub(super) async fn go_where_statements_run(&mut self) {
        if self.takes_long.take().is_some_and(|takes_long| takes_long.send(()).is_ok()) {
            tokio::task::yield_now().await;
        }
    }
}
