//! Compiles the expressions and predicates of indexes. The results are cached beside the tables' pages, and all sessions share them.

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock, Weak};

use datafusion::execution::SessionState;
use datafusion::physical_expr::PhysicalExpr;
use quire_binder::collations::collated_index_form;
use quire_binder::tree::walk::Node;
use quire_binder::tree::{Expr, ExprKind, Function};
use quire_binder::{Clause, Type};
use quire_functions::functions::SessionStyle;
use quire_settings::definer::Definer;
use quire_settings::settings::Settings;
use quire_table::indexes::computed_indexes::{FormSource, SearchedForms};
use quire_table::indexes::index_settings::IndexSettings;
use quire_table::indexes::key_form::KeyForm;
use quire_table::indexes::run_form::{IndexExpressions, RunForm, declared_indexes};
use quire_table::indexes::run_forms::Forms;
use quire_table::page_reader::PageColumns;
use quire_types::function_properties::Property;
use quire_types::text_search::builtin_configurations;
use quire_types::{Catalog, FunctionDef, IndexForm, IndexMethod, KeyPart, SqlType, TableDef};
use quire_values::text_search::Config;

use crate::SqlError;
use crate::lower::definitions::{BoundRow, bind_over, if_still_valid};
use crate::lower::environment::SessionEnvironment;
use crate::planner::indexes::index_values::{Purpose, SettingSource, own_search_path};
use crate::planner::indexes::settings_read::{function_texts, settings_read};
use crate::planner::statement_context::StatementContext;
use crate::transaction::scope::ScopeCell;

/// A version number in the fingerprint of the runs of BM25 indexes. Raise it when their keys change: the runs are then rebuilt.
const BM25_VERSION: u32 = 1;

/// Opens the scopes in which indexes call user-defined functions. A compiled index outlives the session that compiled it, so it cannot use
/// that session's scope. The engine implements this trait.
pub(crate) trait OpenIndexScope: Send + Sync {
    /// Opens a scope with the privileges and the settings of a definer.
    fn open_index_scope(&self, catalog: Arc<Catalog>, definer: &Definer) -> Result<ScopeCell, SqlError>;
}

/// The session configuration extension through which the compiler of indexes reaches the engine, once the engine has started.
#[derive(Default)]
pub(crate) struct IndexScopes(pub(crate) OnceLock<Box<dyn OpenIndexScope>>);

impl StatementContext {
    /// Returns the compiled definition of each index whose sorted entries (runs) a table's segments store.
    pub(crate) fn run_forms(&self, table: &TableDef) -> Result<Forms, SqlError> {
        run_forms(&self.context.state_ref().read(), &self.cell, &self.engine.source, table)
    }

    /// Returns the compiled definitions of a table's indexes that this session's statements may search.
    pub(crate) fn searched_forms(&self, table: &TableDef) -> Result<Vec<Arc<RunForm>>, SqlError> {
        searched_forms(&self.context.state_ref().read(), &self.cell, table)
    }
}

/// Returns the compiled definition of each index whose sorted entries (runs) a table's segments store.
pub(crate) fn run_forms(state: &SessionState, cell: &ScopeCell, source: &PageColumns, table: &TableDef) -> Result<Forms, SqlError> {
    forms_for(state, source, &SettingSource::new(cell, table, Purpose::Storage))
}

/// Creates the callback through which a session's scans get the compiled definitions of the indexes that they may search.
pub(crate) fn forms_for_scans(cell: Weak<ScopeCell>) -> SearchedForms {
    SearchedForms(Box::new(SessionForms(cell)))
}

struct SessionForms(Weak<ScopeCell>);

impl FormSource for SessionForms {
    fn searchable_forms(&self, table: &TableDef) -> Result<Vec<Arc<RunForm>>, SqlError> {
        let gone = || SqlError::internal("the session is gone");
        let cell = self.0.upgrade().ok_or_else(gone)?;
        let state = cell.state().ok_or_else(gone)?;
        searched_forms(&state.read_recursive(), &cell, table)
    }
}

/// Returns the compiled definitions of a table's indexes whose keys match what this session would compute under its own settings.
fn searched_forms(state: &SessionState, cell: &ScopeCell, table: &TableDef) -> Result<Vec<Arc<RunForm>>, SqlError> {
    let given = SettingSource::new(cell, table, Purpose::Search);
    let (forms, path) = (forms_for(state, cell.source(), &given)?, cell.settings().lock().search_path());
    let is_searchable = |form: &&Arc<RunForm>| form.settings.as_ref().is_none_or(|read| read.is_searchable(&given.catalog, &path));
    Ok(forms.iter().filter(is_searchable).cloned().collect())
}

/// Returns the compiled definitions of all indexes of a table, and compiles them if they are not cached. An index whose SQL no longer binds
/// is skipped, so that the table can still be read.
fn forms_for(state: &SessionState, source: &PageColumns, given: &SettingSource<'_>) -> Result<Forms, SqlError> {
    let table = given.table;
    source.runs.get(table, &given.catalog, &|read| given.agrees(read), &|| {
        let mut forms = vec![];
        for (ordinal, index) in all_indexes(&given.catalog, table) {
            if index.texts().next().is_none() && index.method != IndexMethod::Bm25 {
                forms.extend(RunForm::of_index(table, ordinal, &index, None));
            } else if let Some(sql) = if_still_valid(expressions(state, given, &index))? {
                forms.extend(RunForm::of_index(table, ordinal, &index, Some(&sql)));
            }
        }
        Ok(forms.into_iter().map(Arc::new).collect())
    })
}

/// Lists a table's indexes with their ordinals. An index that is ordered by a collation is listed a second time, over the collation's sort
/// keys.
pub(crate) fn all_indexes(catalog: &Catalog, table: &TableDef) -> Vec<(u32, IndexForm)> {
    let collated = (0..)
        .zip(&table.constraints)
        .filter_map(|(ordinal, constraint)| Some((ordinal, collated_index_form(catalog, table, &constraint.kind)?)));
    declared_indexes(table).chain(collated).collect()
}

/// Returns the compiled index definition with which this session computes the keys of a unique index.
pub(crate) fn key_form(
    state: &SessionState,
    cell: &ScopeCell,
    source: &PageColumns,
    table: &TableDef,
    index: &IndexForm,
) -> Result<Arc<KeyForm>, SqlError> {
    let (runs, given) = (run_forms(state, cell, source, table)?, SettingSource::new(cell, table, Purpose::Uniqueness));
    source.forms.get(table, index, &runs, &|read| given.agrees(read), || expressions(state, &given, index))
}

fn expressions(state: &SessionState, given: &SettingSource<'_>, index: &IndexForm) -> Result<IndexExpressions, SqlError> {
    let (cell, table, catalog) = (given.cell, given.table, &given.catalog);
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
    let checks = domain_checks(catalog, &row.exprs);
    let texts: Vec<&str> = index.texts().chain(checks.iter().map(String::as_str)).collect();
    let functions = named_functions(catalog, &texts);
    let read = settings_read(&SessionEnvironment::new(cell), &row.exprs, &functions, &checks);
    let read = read.map(|read| IndexSettings { search_path: own_search_path(catalog, table, &texts, &functions), ..read });
    let settings = read.map(|read| given.with_values(read).map(Arc::new)).transpose()?;
    let mut keys = match &settings {
        Some(settings) => compile_as_owner(state, given, &row, settings)?,
        None => row.compile(state, cell)?,
    };
    let predicate = if index.predicate.is_some() { keys.pop() } else { None };
    let config = index.text_index().map(|text| text.config);
    // A function may use a text search configuration that the index does not name.
    let searches = !functions.is_empty()
        || config.is_some_and(|config| builtin_configurations().all(|(oid, _)| oid != config))
        || row.exprs.iter().any(|expr| expr.any(&mut |part| part.ty.is(Type::REGCONFIG) || part.ty.is(Type::REGDICTIONARY)));
    let rules = if searches { catalog.text_search_rules() } else { String::new() };
    // Without this text, the run would have the id of a trigram index over the same key. k1 and b change no run.
    let method = config.map(|config| format!("\0bm25 {BM25_VERSION} {config}")).unwrap_or_default();
    Ok(IndexExpressions {
        reads: reads.into_iter().map(|place| table.columns[place].id).collect(),
        keys,
        predicate,
        definitions: definitions(&functions) + &rules + &attributes(catalog, &row.exprs) + &checks.join("\0") + &method,
        may_fail: row.exprs.iter().any(|expr| expr.any(&mut may_fail)),
        settings,
        words: config.map(|config| Config::of(i64::from(config), Some(catalog.as_ref()))).transpose()?,
    })
}

/// Compiles index expressions to run as the table's owner and under the settings in `read`, whichever session evaluates them.
fn compile_as_owner(
    state: &SessionState,
    given: &SettingSource<'_>,
    row: &BoundRow,
    read: &IndexSettings,
) -> Result<Vec<Arc<dyn PhysicalExpr>>, SqlError> {
    let scopes = state.config().get_extension::<IndexScopes>();
    let engine =
        scopes.as_ref().and_then(|scopes| scopes.0.get()).ok_or_else(|| SqlError::internal("indexes cannot call functions yet"))?;
    let planning = Settings::new("", &read.values)?.in_force().planning.clone();
    let mut state = state.clone();
    let options = state.config_mut().options_mut();
    options.execution.time_zone = Some(planning.time_zone.to_string());
    options.extensions.insert(SessionStyle(planning.style));
    row.compile(&state, &engine.open_index_scope(given.catalog.clone(), &Definer::of_index(given.table, &given.catalog, read))?)
}

/// Whether the topmost operation of an expression may raise an error. Only common operations are known not to.
fn may_fail(expr: &Expr) -> bool {
    let is_text = |ty: Type| matches!(ty.plain(), Type::TEXT | Type::VARCHAR | Type::BPCHAR | Type::CITEXT);
    let is_comparison = |name: &str| matches!(name, "=" | "<>" | "<" | "<=" | ">" | ">=");
    match &expr.kind {
        ExprKind::Constant(_) | ExprKind::Column(_) | ExprKind::Collate(..) | ExprKind::Case(_) | ExprKind::Choice(..) => false,
        ExprKind::And(_) | ExprKind::Or(_) | ExprKind::Not(_) | ExprKind::Is(..) => false,
        ExprKind::Distinct(operator, _) | ExprKind::NullIf(operator, _) | ExprKind::Quantified(operator, ..) => {
            !is_comparison(operator.name)
        }
        ExprKind::Array(elements) => !elements.iter().all(|element| is_text(element.ty) || element.ty.is_integer()),
        ExprKind::Operator(operator, operands) => match operator.name {
            "->" | "->>" | "#>" | "#>>" | "?" | "@>" => !operands[0].ty.is(Type::JSONB),
            "||" => !operands.iter().all(|operand| is_text(operand.ty)),
            name => !is_comparison(name),
        },
        ExprKind::Cast(value, _) => match (value.ty.plain(), expr.ty) {
            (Type::INT2, Type::INT4) | (Type::INT2 | Type::INT4, Type::INT8) => false,
            (from, Type::TEXT) => !is_text(from) && !from.is_integer(),
            _ => true,
        },
        ExprKind::Call(call) => !matches!(call.function, Function::Builtin(signature) if signature.properties.has(Property::NeverFails)),
        _ => true,
    }
}

/// Returns the SQL text of the CHECK constraints of all domains that the expressions cast to.
fn domain_checks(catalog: &Catalog, exprs: &[Expr]) -> Vec<String> {
    let mut checks = vec![];
    for expr in exprs {
        expr.walk(&mut |node| {
            if let Node::Expr(Expr { kind: ExprKind::Cast(..), ty, .. }) = node {
                let mut next = ty.definition(catalog).or_else(|| ty.element(catalog)?.definition(catalog));
                while let Some(domain) = next.and_then(|ty| ty.domain()) {
                    checks.extend(domain.checks.iter().map(|(_, sql)| sql.clone()));
                    next = domain.over.and_then(|over| catalog.types.get(over));
                }
            }
            true
        });
    }
    checks
}

/// Builds a fingerprint of the attributes of the composite types in the expressions. After ALTER TYPE, the same name may mean another
/// attribute.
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

/// Finds the user-defined functions that an index may call, directly or indirectly. A quoted body is not bound before it runs, so functions
/// are matched by name.
fn named_functions(catalog: &Catalog, texts: &[&str]) -> Vec<Arc<FunctionDef>> {
    let (mut found, mut others): (Vec<Arc<FunctionDef>>, Vec<_>) = (vec![], catalog.functions.0.values().collect());
    let mut texts: Vec<&str> = texts.to_vec();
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

/// Builds a fingerprint of the functions' definitions and of the collation data. It contains no ids, so that a database branch goes on
/// using the index data of the segments that it shares.
fn definitions(functions: &[Arc<FunctionDef>]) -> String {
    let mut all = BTreeSet::from([quire_values::collation::fingerprint().to_string()]);
    for function in functions {
        let settings = function.settings.iter().flat_map(|(name, value)| [name.as_str(), value.as_str()]);
        let texts: Vec<&str> = function_texts(function).chain(settings).collect();
        all.insert(format!("{} {} {}", function.name, function.is_strict, texts.join("\0")));
    }
    Vec::from_iter(all).join("\0")
}
