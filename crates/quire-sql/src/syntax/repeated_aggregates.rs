//! `SELECT sum(random()), avg(random())`: each aggregate of volatile values, of groups or of a window, has values of its own.
//!
//! The planner takes those that read alike for one, also the sum that an average is made of. So all but a select's first get a FILTER that holds
//! for every row, and reads otherwise in each. One in ORDER BY that the select has, too, is the same one.

use std::collections::HashMap;
use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{Distinct, Expr, Function, FunctionArguments, Query, Select, VisitorMut};
use quire_walk::VisitMut;

use crate::postgres::builtin_functions;
use crate::syntax::ast::number;
use crate::syntax::expressions::{both, equal, nested};
use crate::syntax::identifiers::fold;
use crate::syntax::outer_values::is_aggregate;
use crate::syntax::user_calls::may_vary;

/// Before other rewrites, whose copies of an aggregate are to be one.
pub(super) fn tell_apart(tree: &mut impl VisitMut) {
    let _: ControlFlow<()> = tree.visit(&mut Queries(vec![]));
}

/// Those under way, innermost last.
struct Queries(Vec<Mentions>);

/// The aggregates of a query so far.
#[derive(Default)]
struct Mentions {
    count: i64,
    /// The number of each, as it is written.
    first: HashMap<Function, i64>,
    /// Whether one that has been there is meant again, as in ORDER BY.
    are_keys: bool,
    /// With DISTINCT they stay as they are: the planner has to find the keys among the results, however they are spelled.
    is_distinct: bool,
}

impl Mentions {
    fn number(&mut self, call: &Function) -> i64 {
        self.count += 1;
        let first = *self.first.entry(call.clone()).or_insert(self.count);
        if self.are_keys { first } else { self.count }
    }
}

impl VisitorMut for Queries {
    type Break = ();

    fn pre_visit_query(&mut self, _: &mut Query) -> ControlFlow<()> {
        self.0.push(Mentions::default());
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _: &mut Query) -> ControlFlow<()> {
        self.0.pop();
        ControlFlow::Continue(())
    }

    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<()> {
        if let Some(mentions) = self.0.last_mut() {
            *mentions =
                Mentions { is_distinct: matches!(select.distinct, Some(Distinct::Distinct | Distinct::On(_))), ..Mentions::default() };
        }
        ControlFlow::Continue(())
    }

    fn post_visit_select(&mut self, _: &mut Select) -> ControlFlow<()> {
        if let Some(mentions) = self.0.last_mut() {
            mentions.are_keys = true;
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        let is_volatile = matches!(&*expr, Expr::Function(call) if takes_filter(call) && may_vary(expr));
        if let (true, Expr::Function(call), Some(mentions)) = (is_volatile, expr, self.0.last_mut())
            && !mentions.is_distinct
            && let own @ 2.. = mentions.number(call)
        {
            let holds = equal(number(own), number(own));
            call.filter = Some(Box::new(match call.filter.take() {
                Some(filter) => both(nested(*filter), holds),
                None => holds,
            }));
        }
        ControlFlow::Continue(())
    }
}

fn takes_filter(call: &Function) -> bool {
    let Some(name) = call.name.0.last().and_then(|part| part.as_ident()).map(fold) else { return false };
    match call.over {
        None => is_aggregate(call) && name != "grouping",
        // `rank()` has the name of an aggregate.
        Some(_) => builtin_functions::kind(&name).0 && matches!(&call.args, FunctionArguments::List(list) if !list.args.is_empty()),
    }
}
