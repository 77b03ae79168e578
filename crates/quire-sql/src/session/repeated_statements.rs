//! Statements of functions, which run again and again: those that need no plan are taken apart the second time.

use std::sync::Arc;

use crate::ddl::lock_waits::is_of_rows;
use crate::planner::parameters::Parameters;
use crate::session::connection::Session;
use crate::session::prepared::{Job, Known, Prepared, Repeated};
use crate::syntax::parse::Parsed;

impl Session {
    /// One more execution of a function's statement, in the open transaction.
    pub(crate) fn repeated(&mut self, repeated: &Repeated, statement: &Arc<Parsed>, parameters: Parameters) -> Job {
        let may_be_ready = statement.command.sql().is_some_and(is_of_rows) && parameters.missing.is_empty();
        match may_be_ready.then(|| self.ready_again(repeated, statement, &parameters)).flatten() {
            Some(prepared) => Job::Ready { prepared, parameters: parameters.values },
            None => Job::Statement(statement.clone(), Arc::new(parameters)),
        }
    }

    /// The statement, ready for parameters of these types. `None` if it has not run yet, or needs a plan.
    fn ready_again(&mut self, repeated: &Repeated, statement: &Arc<Parsed>, parameters: &Parameters) -> Option<Arc<Prepared>> {
        self.enter_open_transaction();
        let known = std::mem::replace(&mut *repeated.0.lock(), Known::Ran);
        let (types, ready) = match known {
            Known::Nothing => return None,
            Known::Prepared { types, ready } if types == parameters.types && ready.as_ref().is_none_or(|ready| self.is_ready(ready)) => {
                (types, ready)
            }
            Known::Ran | Known::Prepared { .. } => {
                // If the statement is wrong, it says so when it runs.
                let prepared =
                    self.described(statement.clone(), Parameters::new(parameters.types.clone(), vec![], parameters.sender.clone())).ok();
                let is_usable = |prepared: &Prepared| prepared.ready.is_some() && prepared.parameters.len() == parameters.types.len();
                (parameters.types.clone(), prepared.filter(is_usable).map(Arc::new))
            }
        };
        *repeated.0.lock() = Known::Prepared { types, ready: ready.clone() };
        ready
    }

    fn is_ready(&self, prepared: &Prepared) -> bool {
        prepared.ready.as_ref().is_some_and(|ready| self.statement.still_meant(ready).is_some())
    }
}
