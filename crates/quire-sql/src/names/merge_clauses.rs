//! What a clause of MERGE sees. Where no row of the target has met the source's, there is none to name: `WHEN NOT MATCHED THEN INSERT (id)
//! VALUES (id)` means the source's column, whatever the target has.
//!
//! One join gives the rows of all clauses, so there such names are written with their relation. Where the source's columns are not known from the
//! text and the catalog, they are left to the planner.

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{
    Expr, Ident, Merge, MergeAction, MergeClause, MergeClauseKind, MergeInsertKind, Query, Select, Statement, VisitorMut,
};
use quire_walk::VisitMut;

use crate::SqlError;
use crate::names::join_using::Written;
use crate::names::resolver::Resolver;
use crate::names::whole_rows::{name_of, relation_names};
use crate::syntax::identifiers::fold;

/// Stands before the name of a column that only the target has.
const UNSEEN: &str = "quire:unseen";

pub(crate) fn is_matched(clause: &MergeClause) -> bool {
    clause.clause_kind == MergeClauseKind::Matched
}

/// Writes such names out in a statement whose relations have their schemas.
pub(crate) fn write_out(statement: &mut Statement, resolver: &Resolver<'_>) -> Result<(), SqlError> {
    match statement.visit(&mut Merges { written: Written::new(resolver) }) {
        ControlFlow::Break(error) => Err(*error),
        ControlFlow::Continue(()) => Ok(()),
    }
}

struct Merges<'a> {
    written: Written<'a>,
}

impl VisitorMut for Merges<'_> {
    type Break = Box<SqlError>;

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<Self::Break> {
        self.written.enter(query);
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _: &mut Query) -> ControlFlow<Self::Break> {
        self.written.leave();
        ControlFlow::Continue(())
    }

    fn post_visit_statement(&mut self, statement: &mut Statement) -> ControlFlow<Self::Break> {
        match statement {
            Statement::Merge(merge) => self.merge(merge),
            _ => ControlFlow::Continue(()),
        }
    }
}

impl Merges<'_> {
    fn merge(&mut self, merge: &mut Merge) -> ControlFlow<Box<SqlError>> {
        let (Some(source), Some(target)) = (self.written.columns_of(&merge.source), name_of(&merge.table)) else {
            return ControlFlow::Continue(());
        };
        let of_target = self.written.columns_of(&merge.table).unwrap_or_default();
        let is_hidden = |name: &str| !source.iter().any(|(own, _)| own == name);
        let unseen = of_target.into_iter().filter(|(name, _)| is_hidden(name)).map(|(name, _)| {
            let expr = Expr::CompoundIdentifier(vec![Ident::with_quote('"', UNSEEN), Ident::with_quote('"', name.clone())]);
            (name, expr)
        });
        let columns: Vec<(String, Expr)> = source.iter().cloned().chain(unseen).collect();
        let called = name_of(&merge.source);
        for clause in merge.clauses.iter_mut().filter(|clause| !is_matched(clause)) {
            let mut parts: Vec<&mut Expr> = clause.predicate.iter_mut().collect();
            if let MergeAction::Insert(insert) = &mut clause.action
                && let MergeInsertKind::Values(values) = &mut insert.kind
            {
                for row in &mut values.rows {
                    row.content = std::mem::take(&mut row.content).into_iter().flat_map(|value| spread(value, &called, &source)).collect();
                    parts.extend(row.content.iter_mut());
                }
            }
            for part in parts {
                self.written.name_columns(part, &columns);
                part.visit(&mut Unseen { target: &target, inner: vec![] })?;
            }
        }
        ControlFlow::Continue(())
    }
}

/// `s.*` among values is all of the source's columns.
fn spread(value: Expr, called: &Option<String>, source: &[(String, Expr)]) -> Vec<Expr> {
    match &value {
        Expr::QualifiedWildcard(name, _) if name.0.len() == 1 && name.0[0].as_ident().map(fold) == *called => {
            source.iter().map(|(_, column)| column.clone()).collect()
        }
        _ => vec![value],
    }
}

/// Finds what names the target.
struct Unseen<'a> {
    target: &'a str,
    /// What the relations of the subqueries under way are called.
    inner: Vec<Vec<String>>,
}

impl VisitorMut for Unseen<'_> {
    type Break = Box<SqlError>;

    /// ORDER BY sees the relations of its select.
    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<Self::Break> {
        self.inner.push(query.body.as_select().map(relation_names).unwrap_or_default());
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _: &mut Query) -> ControlFlow<Self::Break> {
        self.inner.pop();
        ControlFlow::Continue(())
    }

    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<Self::Break> {
        self.inner.push(relation_names(select));
        ControlFlow::Continue(())
    }

    fn post_visit_select(&mut self, _: &mut Select) -> ControlFlow<Self::Break> {
        self.inner.pop();
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Self::Break> {
        let Expr::CompoundIdentifier(parts) = expr else { return ControlFlow::Continue(()) };
        let [relation, column] = parts.as_slice() else { return ControlFlow::Continue(()) };
        let (target, elsewhere) = (self.target, "but it cannot be referenced from this part of the query.");
        let error = if relation.value == UNSEEN {
            let column = &column.value;
            SqlError::new("42703", format!("column \"{column}\" does not exist"))
                .with_hint(format!("There is a column named \"{column}\" in table \"{target}\", {elsewhere}"))
        } else if fold(relation) == target && !self.inner.iter().flatten().any(|name| name == target) {
            SqlError::new("42P01", format!("invalid reference to FROM-clause entry for table \"{target}\""))
                .with_hint(format!("There is an entry for table \"{target}\", {elsewhere}"))
        } else {
            return ControlFlow::Continue(());
        };
        ControlFlow::Break(Box::new(error.at_span(relation.span)))
    }
}
