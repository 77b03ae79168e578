//! Compiles the expressions and predicates of indexes. The results are cached beside the tables' pages, and all sessions share them.

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};

use datafusion::common::Result;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::datasource::DefaultTableSource;
use datafusion::execution::SessionState;
use datafusion::logical_expr::LogicalPlan;
use quire_binder::collations::ordered_form;
use quire_binder::tree::Expr;
use quire_binder::tree::walk::Node;
use quire_binder::{Clause, Type};
use quire_types::{Catalog, FunctionBody, FunctionDef, IndexForm, KeyPart, SqlType, TableDef};
use quire_walk::PlanWalk;

use crate::SqlError;
use crate::lower::definitions::{bind_over, if_meaningful};
use crate::planner::statement_context::StatementContext;
use crate::table::key_form::{FormParts, KeyForm};
use crate::table::page_reader::PageColumns;
use crate::table::partitions::part_type;
use crate::table::provider::QuireTable;
use crate::table::run_form::{IndexExpressions, RunForm, declared_indexes};
use crate::table::run_forms::Forms;
use crate::transaction::scope::ScopeCell;

/// Gives the scope in which an index calls these functions of users. A form outlives the session that made it, so it cannot use that one's.
#[derive(Default)]
pub(crate) struct IndexScopes(pub(crate) OnceLock<Box<OpenScope>>);

type OpenScope = dyn Fn(Arc<Catalog>, &TableDef, &[Arc<FunctionDef>]) -> Result<ScopeCell, SqlError> + Send + Sync;

impl StatementContext {
    /// The forms of all runs of a table.
    pub(crate) fn run_forms(&self, table: &TableDef) -> Result<Forms, SqlError> {
        run_forms(&self.context.state_ref().read(), &self.cell, &self.engine.source, table)
    }
}

/// The forms of all runs of a table. An index whose SQL no longer binds has none, so that the table can still be read.
pub(crate) fn run_forms(state: &SessionState, cell: &ScopeCell, source: &PageColumns, table: &TableDef) -> Result<Forms, SqlError> {
    let catalog = cell.catalog();
    source.runs.get(table, &catalog, &|| {
        let mut forms = vec![];
        for (ordinal, index) in all_indexes(&catalog, table) {
            if index.texts().next().is_none() {
                forms.extend(RunForm::of_index(table, ordinal, &index, None));
            } else if let Some(sql) = if_meaningful(expressions(state, cell, table, &index))? {
                forms.extend(RunForm::of_index(table, ordinal, &index, Some(&sql)));
            }
        }
        Ok(forms.into_iter().map(Arc::new).collect())
    })
}

/// A table's indexes with their ordinals, and then once more those that a collation orders, over its sort keys.
pub(crate) fn all_indexes(catalog: &Catalog, table: &TableDef) -> Vec<(u32, IndexForm)> {
    let collated =
        (0..).zip(&table.constraints).filter_map(|(ordinal, constraint)| Some((ordinal, ordered_form(catalog, table, &constraint.kind)?)));
    declared_indexes(table).chain(collated).collect()
}

/// How the keys of a table's unique index are computed.
pub(crate) fn key_form(
    state: &SessionState,
    cell: &ScopeCell,
    source: &PageColumns,
    table: &TableDef,
    index: &IndexForm,
) -> Result<Arc<KeyForm>, SqlError> {
    source.forms.get(table, index, &run_forms(state, cell, source, table)?, || {
        let IndexExpressions { reads, keys, predicate, definitions } = expressions(state, cell, table, index)?;
        Ok(FormParts {
            reads,
            predicate,
            definitions,
            keys: keys.into_iter().zip(index.keys.iter().map(|key| part_type(table, &key.part))).collect(),
        })
    })
}

fn expressions(state: &SessionState, cell: &ScopeCell, table: &TableDef, index: &IndexForm) -> Result<IndexExpressions, SqlError> {
    let clauses = index.keys.iter().filter(|key| matches!(key.part, KeyPart::Expression { .. })).map(|_| Clause::IndexExpression);
    let mut row = bind_over(cell, table, &index.texts().zip(clauses.chain([Clause::IndexPredicate])).collect::<Vec<_>>())?;
    for (at, key) in index.keys.iter().enumerate() {
        if let KeyPart::Column(id) = &key.part {
            let place = table.columns.iter().position(|column| column.id == *id);
            let place = place.ok_or_else(|| SqlError::internal("an index has a column that its table lacks"))?;
            row.exprs.insert(at, row.columns[place].expr());
        }
    }
    let reads = row.reads();
    row.columns = reads.iter().map(|place| row.columns[*place].clone()).collect();
    let functions = named_functions(&cell.catalog(), index);
    let scopes = state.config().get_extension::<IndexScopes>().filter(|_| !functions.is_empty());
    let own_cell = scopes.as_ref().and_then(|scopes| scopes.0.get()).map(|open| open(cell.catalog(), table, &functions)).transpose()?;
    let mut keys = row.compile(state, own_cell.as_ref().unwrap_or(cell))?;
    let predicate = if index.predicate.is_some() { keys.pop() } else { None };
    let reads = reads.into_iter().map(|place| table.columns[place].id).collect();
    // A function may use a text search configuration that the index does not name.
    let searches = !functions.is_empty()
        || row.exprs.iter().any(|expr| expr.any(&mut |part| part.ty.is(Type::REGCONFIG) || part.ty.is(Type::REGDICTIONARY)));
    let rules = if searches { cell.catalog().text_search_rules() } else { String::new() };
    Ok(IndexExpressions {
        reads,
        keys,
        predicate,
        definitions: definitions(&functions) + &rules + &attributes(&cell.catalog(), &row.exprs),
    })
}

/// The attributes of the composite values in expressions. After ALTER TYPE, the same name may mean another attribute.
fn attributes(catalog: &Catalog, exprs: &[Expr]) -> String {
    let mut names: Vec<String> = vec![];
    for expr in exprs {
        expr.walk(&mut |node| {
            if let Node::Expr(part) = node
                && let Some(SqlType::Composite(id)) = part.ty.sql_type(catalog)
                && let Some(all) = catalog.attributes(id)
            {
                names.extend(all.iter().map(|attribute| format!("\0{} {}", attribute.name, attribute.is_dropped)));
            }
            true
        });
    }
    names.concat()
}

/// The users' functions that an index may call, also through each other. A body in quotes is not bound before it runs, so this goes by names.
fn named_functions(catalog: &Catalog, index: &IndexForm) -> Vec<Arc<FunctionDef>> {
    let (mut found, mut others): (Vec<Arc<FunctionDef>>, Vec<_>) = (vec![], catalog.functions.0.values().collect());
    let mut texts: Vec<&str> = index.texts().collect();
    while let Some(text) = texts.pop().map(str::to_lowercase) {
        for function in others.extract_if(.., |function| calls(&text, &function.name.to_lowercase().replace('"', "\"\""))) {
            texts.extend(function_texts(function));
            found.push(function.clone());
        }
    }
    found
}

fn calls(text: &str, name: &str) -> bool {
    text.match_indices(name).any(|(at, _)| {
        let is_whole = !text[..at].ends_with(|before: char| before.is_alphanumeric() || before == '_');
        is_whole && text[at + name.len()..].trim_start_matches('"').trim_start().starts_with('(')
    })
}

fn function_texts(function: &FunctionDef) -> impl Iterator<Item = &str> {
    let (FunctionBody::Text(sql) | FunctionBody::Parsed { sql, .. }) = &function.body;
    function.arguments.iter().filter_map(|argument| argument.default.as_deref()).chain([sql.as_str()])
}

/// The text has no ids, so that a branch goes on using the runs of the segments that it shares.
fn definitions(functions: &[Arc<FunctionDef>]) -> String {
    let mut all = BTreeSet::from([quire_functions::collation::VERSION.to_string()]);
    for function in functions {
        let settings = function.settings.iter().flat_map(|(name, value)| [name.as_str(), value.as_str()]);
        let texts: Vec<&str> = function_texts(function).chain(settings).collect();
        all.insert(format!("{} {} {}", function.name, function.is_strict, texts.join("\0")));
    }
    Vec::from_iter(all).join("\0")
}

/// Makes the forms by which the scans of a plan look for rows.
pub(crate) fn make_searched(state: &SessionState, cell: &ScopeCell, plan: &LogicalPlan) -> Result<()> {
    plan.apply_throughout(|node| {
        if let LogicalPlan::TableScan(scan) = node
            && let Some(source) = scan.source.downcast_ref::<DefaultTableSource>()
            && let Some(table) = source.table_provider.downcast_ref::<QuireTable>()
            && let Err(error) = run_forms(state, cell, &table.source, &table.def)
        {
            tracing::debug!(table = table.def.name, %error, "the scan does without computed indexes");
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(())
}
