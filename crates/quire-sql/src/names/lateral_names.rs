//! `(SELECT … FROM b, LATERAL (SELECT id …) l) FROM a`: within another query the planner looks for a name in LATERAL among the relations before
//! it and those of the query around at once, and finds it in neither where both have it. So there it is written with its relation.

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{Query, Select, Statement, TableFactor, VisitorMut};
use quire_walk::VisitMut;

use crate::names::free_names::may_be_lateral;
use crate::names::join_using::Written;
use crate::names::resolver::Resolver;
use crate::names::row_types::factors;
use crate::syntax::lateral_joins::has_bare_name;

/// Does so in a statement whose relations have their schemas.
pub(super) fn write_out(statement: &mut Statement, resolver: &Resolver<'_>) {
    // The table that is changed is around all queries.
    let depth = usize::from(!matches!(statement, Statement::Query(_)));
    if statement.visit(&mut Laterals { written: None, depth }).is_break() {
        let _: ControlFlow<()> = statement.visit(&mut Laterals { written: Some(Written::new(resolver)), depth });
    }
}

struct Laterals<'a> {
    /// Without it, the visit stops at the first select that has such a name.
    written: Option<Written<'a>>,
    /// Queries under way.
    depth: usize,
}

impl VisitorMut for Laterals<'_> {
    type Break = ();

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<()> {
        self.depth += 1;
        self.written.iter_mut().for_each(|written| written.enter(query));
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _: &mut Query) -> ControlFlow<()> {
        self.depth -= 1;
        self.written.iter_mut().for_each(Written::leave);
        ControlFlow::Continue(())
    }

    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<()> {
        let has_one = |factor: &TableFactor| may_be_lateral(factor) && has_bare_name(factor);
        if self.depth > 1 && factors(&select.from).into_iter().skip(1).any(has_one) {
            let Some(written) = &mut self.written else { return ControlFlow::Break(()) };
            written.name_in_laterals(select);
        }
        ControlFlow::Continue(())
    }
}
