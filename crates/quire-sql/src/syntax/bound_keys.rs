//! `ORDER BY $1`: a parameter is a value, but the digits that take the place of an integer would be a position. So it gets a cast.

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{Distinct, Expr, GroupByExpr, OrderByKind, Query, Select, Statement, VisitorMut};
use quire_types::SqlType;
use quire_walk::VisitMut;

use crate::base::result::WireType;
use crate::syntax::bound_parameters::parameter_number;
use crate::syntax::casts::cast_to;
use crate::syntax::expressions::taken;
use crate::syntax::grouping::by_position;

/// Integers of other types have casts anyway.
const INTEGER: WireType = WireType::Scalar(SqlType::Int4);

/// Does so in ORDER BY, GROUP BY and DISTINCT ON, for parameters of these types.
pub(super) fn keep_values(statement: &mut Statement, types: &[WireType]) {
    if types.contains(&INTEGER) {
        let _: ControlFlow<()> = statement.visit(&mut Keys(types));
    }
}

struct Keys<'a>(&'a [WireType]);

impl Keys<'_> {
    fn is_integer(&self, key: &Expr) -> bool {
        parameter_number(key).and_then(|number| self.0.get(number.checked_sub(1)?)) == Some(&INTEGER)
    }

    fn keep(&self, key: &mut Expr) {
        if self.is_integer(key) {
            *key = cast_to(taken(key), SqlType::Int4);
        }
    }

    fn keep_grouped(&self, key: &mut Expr) {
        match key {
            Expr::GroupingSets(sets) | Expr::Rollup(sets) | Expr::Cube(sets) => {
                sets.iter_mut().flatten().for_each(|key| self.keep_grouped(key))
            }
            Expr::Tuple(keys) => keys.iter_mut().for_each(|key| self.keep_grouped(key)),
            key => self.keep(key),
        }
    }
}

impl VisitorMut for Keys<'_> {
    type Break = ();

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<()> {
        let Some(OrderByKind::Expressions(keys)) = query.order_by.as_mut().map(|order| &mut order.kind) else {
            return ControlFlow::Continue(());
        };
        // Behind DISTINCT a key has to be a result, which has no cast.
        let distinct = query.body.as_select().filter(|select| select.distinct == Some(Distinct::Distinct));
        for key in keys.iter_mut().map(|key| &mut key.expr).filter(|key| self.is_integer(key)) {
            if !distinct.is_some_and(|select| by_position(key, &select.projection)) {
                self.keep(key);
            }
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<()> {
        if let Some(Distinct::On(keys)) = &mut select.distinct {
            keys.iter_mut().for_each(|key| self.keep(key));
        }
        if let GroupByExpr::Expressions(keys, _) = &mut select.group_by {
            keys.iter_mut().for_each(|key| self.keep_grouped(key));
        }
        ControlFlow::Continue(())
    }
}
