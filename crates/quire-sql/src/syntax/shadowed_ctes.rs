//! A WITH query that is called like one further out hides that one. DataFusion 55.2 refuses it, so it gets another name.

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{Ident, ObjectNamePart, Query, TableAlias, TableFactor, VisitorMut};
use quire_walk::VisitMut;

use crate::syntax::column_names::marked;
use crate::syntax::identifiers::fold;

/// The names of a query's own WITH queries, of which none is among those `around` it afterwards.
pub(crate) fn name_apart(query: &mut Query, around: &[Vec<String>]) -> Vec<String> {
    let Some(mut with) = query.with.take() else { return vec![] };
    for at in 0..with.cte_tables.len() {
        let name = fold(&with.cte_tables[at].alias.name);
        if !around.iter().flatten().any(|other| *other == name) {
            continue;
        }
        let mut renaming = Renaming { to: marked(&name, around.len()), from: name };
        with.cte_tables[at].alias.name = renaming.to.clone();
        let seeing = if with.recursive { 0 } else { at + 1 };
        for cte in &mut with.cte_tables[seeing..] {
            let _: ControlFlow<()> = cte.query.visit(&mut renaming);
        }
        let _: ControlFlow<()> = query.visit(&mut renaming);
    }
    query.with.insert(with).cte_tables.iter().map(|cte| fold(&cte.alias.name)).collect()
}

/// Those further in that have the name get the new one, too, and then a third in their turn.
struct Renaming {
    from: String,
    to: Ident,
}

impl VisitorMut for Renaming {
    type Break = ();

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<()> {
        let ctes = query.with.iter_mut().flat_map(|with| &mut with.cte_tables);
        ctes.filter(|cte| fold(&cte.alias.name) == self.from).for_each(|cte| cte.alias.name = self.to.clone());
        ControlFlow::Continue(())
    }

    fn pre_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<()> {
        if let TableFactor::Table { name, alias, args: None, .. } = factor
            && let [ObjectNamePart::Identifier(name)] = name.0.as_mut_slice()
            && fold(name) == self.from
        {
            let name = std::mem::replace(name, self.to.clone());
            alias.get_or_insert(TableAlias { explicit: true, name, columns: vec![], at: None });
        }
        ControlFlow::Continue(())
    }
}
