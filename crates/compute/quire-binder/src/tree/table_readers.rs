//! Finds the volatile functions that may read a table, and so must see the rows that a statement has written to the table so far.
//!
//! The answer comes from the words of function bodies, and errs on the safe side: a table's name in a comment counts, and so does any
//! EXECUTE. A wrong yes costs only time.

use std::collections::HashSet;

use quire_types::{Catalog, ConstraintKind, FunctionBody, FunctionId, FunctionVolatility, TableDef, TableId};

use super::walk::{Node, Visit};
use super::{Action, Change, Expr, ExprKind, Function, MergeAction, Source};
use crate::stored::FUNCTION;

/// The volatile functions of a statement that may read the statement's table.
#[derive(Default)]
pub struct TableReaders {
    /// The reading functions that the statement itself calls.
    called: HashSet<FunctionId>,
    /// Whether a default or a CHECK constraint of the table calls a reading function for the statement's rows.
    pub are_in_definition: bool,
}

impl TableReaders {
    /// Finds the readers of the table that an INSERT, UPDATE, DELETE or MERGE changes.
    pub fn of_change(change: &Change, catalog: &Catalog) -> TableReaders {
        let Source::Table(table) = &change.target.source else { return TableReaders::default() };
        if catalog.functions.0.is_empty() {
            return TableReaders::default();
        }
        let table = &table.def.0;
        let are_in_definition = match &change.action {
            Action::Insert(insert, _) => TableReaders::see_new_rows(table, &insert.columns, catalog),
            Action::Update(_) => checks_read(table, catalog),
            Action::Delete => false,
            Action::Merge(clauses) => clauses.iter().any(|clause| match &clause.action {
                MergeAction::Insert(insert) => TableReaders::see_new_rows(table, &insert.columns, catalog),
                MergeAction::Update(_) => checks_read(table, catalog),
                MergeAction::Delete | MergeAction::Nothing => false,
            }),
        };
        let mut called = called_functions(&|visit| change.walk(visit));
        called.retain(|id| is_reader(*id, table, catalog));
        TableReaders { called, are_in_definition }
    }

    /// Whether a CHECK constraint of a table, or the default of a column that is not `given`, calls a reader of the table.
    pub fn see_new_rows(table: &TableDef, given: &[usize], catalog: &Catalog) -> bool {
        let omitted = table.columns.iter().enumerate().filter(|(position, _)| !given.contains(position));
        let mut called = omitted.filter_map(|(_, column)| column.default.as_deref()).flat_map(stored_calls);
        called.any(|id| is_reader(id, table, catalog)) || checks_read(table, catalog)
    }

    pub fn is_empty(&self) -> bool {
        self.called.is_empty() && !self.are_in_definition
    }

    /// Whether the part of the statement that `walk` visits calls a reader.
    pub fn are_called(&self, walk: &dyn Fn(&mut Visit<'_>)) -> bool {
        !self.called.is_disjoint(&called_functions(walk))
    }

    pub(crate) fn are_called_by(&self, expr: &Expr) -> bool {
        self.are_called(&|visit| expr.walk(visit))
    }
}

fn called_functions(walk: &dyn Fn(&mut Visit<'_>)) -> HashSet<FunctionId> {
    let mut called = HashSet::new();
    walk(&mut |node| {
        if let Node::Expr(Expr { kind: ExprKind::Call(call), .. }) = node
            && let Function::User(def) = &call.function
        {
            called.insert(def.id);
        }
        true
    });
    called
}

fn checks_read(table: &TableDef, catalog: &Catalog) -> bool {
    table.constraints.iter().any(|constraint| match &constraint.kind {
        ConstraintKind::Check(sql) => stored_calls(sql).any(|id| is_reader(id, table, catalog)),
        _ => false,
    })
}

/// Returns the user-defined functions that the stored text of a definition calls.
fn stored_calls(sql: &str) -> impl Iterator<Item = FunctionId> {
    let ids = sql.split(FUNCTION).skip(1).filter_map(|rest| rest.split(|c: char| !c.is_ascii_digit()).next()?.parse().ok());
    ids.map(FunctionId)
}

/// Whether a function is volatile and may read a table: directly, through a parent or a child, or through views and other functions.
fn is_reader(function: FunctionId, table: &TableDef, catalog: &Catalog) -> bool {
    if catalog.functions.get(function).is_none_or(|def| def.volatility != FunctionVolatility::Volatile) {
        return false;
    }
    let mut relatives = catalog.ancestors(table);
    relatives.extend(catalog.tables.get(&table.id).into_iter().flat_map(|table| catalog.descendants(table)));
    let mut functions = vec![function];
    let mut relations: Vec<TableId> = vec![];
    let mut seen_functions = HashSet::new();
    let mut seen_relations = HashSet::new();
    loop {
        if let Some(id) = relations.pop() {
            if relatives.iter().any(|relative| relative.id == id) {
                return true;
            }
            if let Some(view) = catalog.views.get(&id)
                && seen_relations.insert(id)
            {
                relations.extend(view.reads.iter().map(|read| read.id));
                functions.extend(stored_calls(&view.sql));
            }
            continue;
        }
        let Some(id) = functions.pop() else { return false };
        if !seen_functions.insert(id) {
            continue;
        }
        match catalog.functions.get(id).map(|def| &def.body) {
            Some(FunctionBody::Parsed { sql, reads }) => {
                relations.extend(reads.iter().map(|read| read.id));
                functions.extend(stored_calls(sql));
            }
            Some(FunctionBody::Text(text)) => {
                let text = text.to_lowercase();
                let words: HashSet<&str> = text.split(|c| !is_in_word(c)).collect();
                let is_named =
                    |name: &str| name.to_lowercase().split(|c| !is_in_word(c)).all(|word| word.is_empty() || words.contains(word));
                if words.contains("execute") || relatives.iter().any(|relative| is_named(&relative.name)) {
                    return true;
                }
                relations.extend(catalog.views.values().filter(|view| is_named(&view.name)).map(|view| view.id));
                functions.extend(catalog.functions.0.values().filter(|def| is_named(&def.name)).map(|def| def.id));
            }
            None => {}
        }
    }
}

fn is_in_word(c: char) -> bool {
    c.is_alphanumeric() || c == '_'
}
