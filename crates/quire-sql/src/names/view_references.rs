//! What a view's text names, as it was when the view was made: a table that was renamed, moved or given other columns since means the
//! same to the view.

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{
    Expr, Ident, ObjectName, Query, Select, SelectItem, SelectItemQualifiedWildcardKind, SetExpr, Statement, TableAlias, TableFactor,
    VisitorMut,
};
use quire_types::{Catalog, ConstraintKind, TableDef, ViewDef, ViewRead};
use quire_walk::{VisitMut, visit_relations, visit_relations_mut};

use crate::names::planner_schema::PlannerSchema;
use crate::syntax::identifiers::split;
use crate::syntax::parse;

/// The query that the user wrote: a view is kept within one that names its columns.
pub(crate) fn written(view: &ViewDef) -> Option<Query> {
    let Statement::Query(outer) = parse::stored(&view.sql).ok()? else { return None };
    let SetExpr::Select(select) = *outer.body else { return None };
    match select.from.into_iter().next()?.relation {
        TableFactor::Derived { subquery, .. } => Some(*subquery),
        _ => None,
    }
}

/// The relations that a view's query, whose names are resolved, reads.
pub(crate) fn reads(query: &Statement, catalog: &Catalog) -> Vec<ViewRead> {
    let mut reads: Vec<ViewRead> = vec![];
    let _: ControlFlow<()> = visit_relations(query, |name| {
        if let Ok((Some(schema), name)) = split(name)
            && let Some(in_schema) = catalog.schema_by_name(&schema)
            && !reads.iter().any(|r| r.schema == schema && r.name == name)
        {
            if let Some(table) = catalog.table_by_name(in_schema.id, &name) {
                let columns = table.columns.iter().map(|c| (c.id, c.name.clone())).collect();
                reads.push(ViewRead { id: table.id, schema, name, columns });
            } else if let Some(view) = catalog.view_by_name(in_schema.id, &name) {
                reads.push(ViewRead { id: view.id, schema, name, columns: vec![] });
            }
        }
        ControlFlow::Continue(())
    });
    reads
}

/// Calls what a text names as it is called now.
pub(crate) fn name_anew(statement: &mut Statement, reads: &[ViewRead], catalog: &Catalog) {
    let _: ControlFlow<()> = visit_relations_mut(statement, |name| {
        if let Ok((Some(schema), bare)) = split(name)
            && let Some(read) = reads.iter().find(|read| read.schema == schema && read.name == bare)
        {
            let table = catalog.tables.get(&read.id).map(|table| (table.schema, &table.name));
            let now = table.or_else(|| catalog.views.get(&read.id).map(|view| (view.schema, &view.name)));
            if let Some((schema, bare)) = now.and_then(|(schema, bare)| Some((catalog.schemas.get(&schema)?, bare))) {
                *name = ObjectName::from(vec![Ident::with_quote('"', &schema.name), Ident::with_quote('"', bare)]);
            }
        }
        ControlFlow::Continue(())
    });
}

/// Lets a text read what it names, whatever that is called now: by its position, in a schema that no statement of a user can name.
pub(crate) fn pin(statement: &mut Statement, reads: &[ViewRead], schema: &PlannerSchema) {
    let _: ControlFlow<()> = statement.visit(&mut Pin { reads, schema });
}

struct Pin<'a> {
    reads: &'a [ViewRead],
    schema: &'a PlannerSchema,
}

impl Pin<'_> {
    fn read(&self, name: &ObjectName) -> Option<(usize, &ViewRead)> {
        let (Some(schema), name) = split(name).ok()? else { return None };
        self.reads.iter().enumerate().find(|(_, r)| r.schema == schema && r.name == name)
    }
}

impl VisitorMut for Pin<'_> {
    type Break = ();

    fn pre_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<()> {
        if let TableFactor::Table { name, alias, args: None, .. } = factor
            && let Some((position, read)) = self.read(name)
        {
            let bare = Ident::with_quote('"', &read.name);
            alias.get_or_insert_with(|| TableAlias { explicit: true, name: bare, columns: vec![], at: None });
            *name = self.schema.relation(&position.to_string());
        }
        ControlFlow::Continue(())
    }

    fn post_visit_select(&mut self, select: &mut Select) -> ControlFlow<()> {
        for item in &mut select.projection {
            if let SelectItem::QualifiedWildcard(SelectItemQualifiedWildcardKind::ObjectName(name), _) = item
                && name.0.len() == 2
                && self.read(name).is_some()
            {
                name.0.remove(0);
            }
        }
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        // schema.table.column: the table is known by its alias now.
        if let Expr::CompoundIdentifier(parts) = expr
            && let [schema, table, _] = parts.as_slice()
            && self.read(&ObjectName::from(vec![schema.clone(), table.clone()])).is_some()
        {
            parts.remove(0);
        }
        ControlFlow::Continue(())
    }
}

/// The table with just the columns that were there when the view was made, under the names they had.
pub(crate) fn as_read(table: &TableDef, read: &ViewRead) -> TableDef {
    let mut def = table.clone();
    def.columns = read
        .columns
        .iter()
        .filter_map(|(id, name)| table.column(*id).map(|c| quire_types::ColumnDef { name: name.clone(), ..c.clone() }))
        .collect();
    let columns = std::mem::take(&mut def.columns);
    let known = |ids: &[quire_types::ColumnId]| ids.iter().all(|id| columns.iter().any(|c| c.id == *id));
    for constraint in &mut def.constraints {
        let stays = constraint.kind.index_columns().is_some_and(known);
        // Keys are certified by the ordinals of their constraints, which stay as they are.
        if !stays {
            constraint.kind = ConstraintKind::Check("true".into());
        }
    }
    def.columns = columns;
    def
}
