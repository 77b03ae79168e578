//! Binds the operator `<@>`: finds the BM25 index whose statistics it uses, and expands it to calls that name the index by number.
//!
//! Stored text keeps the operator as it was written, and finds its index each time that it runs.

use std::sync::Arc;

use quire_error::sqlstate;
use quire_syntax::identifiers::{object_name_in, split};
use quire_types::{ColumnId, IndexForm, Rights, RightsTarget, TableDef, TableId};

use crate::builtins::Operator;
use crate::tree::implication::is_same;
use crate::tree::text_scores::arguments_of;
use crate::tree::walk::replacing;
use crate::tree::{CastContext, Constant, Expr, ExprKind, Position, Relation};
use crate::{Binder, BoundIndex, Columns, Dependency, Privilege, Result, SqlError, Type};

/// The right operand of `<@>`, taken apart.
struct TextQuery {
    /// The text that has the words to search for.
    words: Expr,
    index_name: Option<String>,
}

/// The BM25 index whose statistics a score uses.
struct ScoringIndex<'c> {
    table: &'c Arc<TableDef>,
    ordinal: u32,
    form: &'c IndexForm,
    /// The oid of the index's text search configuration.
    config: u32,
}

impl<'c> ScoringIndex<'c> {
    /// Returns `None` unless the table's constraint at this position is a BM25 index.
    fn of(table: &'c Arc<TableDef>, ordinal: u32) -> Option<ScoringIndex<'c>> {
        let form = table.constraints.get(ordinal as usize)?.kind.index_form()?;
        Some(ScoringIndex { table, ordinal, form, config: form.text_index()?.config })
    }
}

impl<'a> Binder<'a> {
    /// Builds a BM25 score from the resolved operator `<@>` and its coerced operands. `at` is the position of the symbol.
    pub(super) fn text_score(&mut self, operator: &'static Operator, operands: Vec<Expr>, at: Position) -> Result<Expr> {
        self.scope.visible_levels().try_for_each(|(_, level)| level.clause.check_score(at))?;
        let [mut text, query] = <[Expr; 2]>::try_from(operands).map_err(|_| SqlError::internal("a score lacks an operand"))?;
        if !self.options.expands {
            // The index need not exist yet: a dump has its views before its indexes.
            return Ok(Expr { at: text.at, ty: operator.result, kind: ExprKind::Operator(operator, vec![text, query]) });
        }
        let null = Expr::null(Type::FLOAT8).at(text.at);
        let Some(query) = text_query(query)? else { return Ok(null) };
        let found = match &query.index_name {
            Some(name) => self.named_index(name, &text),
            None => self.index_of_text(&text),
        };
        let index = match found {
            Err(error) if self.wants_no_rows && error.code == sqlstate::UNDEFINED_OBJECT => return Ok(null),
            found => found.map_err(|error| at.locate(error))?,
        };
        let rows = self.rows_of_index(index.table)?;
        let bound = self.bind_index(&index, &rows)?;
        self.require_indexed_columns(index.table, &rows, &bound);
        if let Some(key) = bound.keys.first() {
            cast_like_key(&mut text, key);
        }
        Ok(Expr::text_score(text, query.words, index.table.id, index.ordinal, index.config))
    }

    /// Finds the index that a query names. A bare name is first looked up beside the relation that the text comes from, so that a view does
    /// not depend on its reader's search path.
    fn named_index(&self, written: &str, text: &Expr) -> Result<ScoringIndex<'a>> {
        let catalog = self.catalog;
        let (schema, name) = split(&object_name_in(written, catalog)?)?;
        let mut schemas = self.schemas(schema.as_deref());
        if schema.is_some() {
            schemas.iter().try_for_each(|id| self.check_usage(*id))?;
        } else if let Some(own) = self.origin_of(text).and_then(|relation| catalog.schema_of(relation)) {
            schemas.insert(0, own);
        }
        let Some((table, ordinal)) = schemas.into_iter().find_map(|id| catalog.index_by_name(id, &name)) else {
            return Err(SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("index \"{written}\" does not exist")));
        };
        self.check_usage(table.schema)?;
        ScoringIndex::of(table, ordinal)
            .ok_or_else(|| SqlError::new(sqlstate::WRONG_OBJECT_TYPE, format!("\"{written}\" is not a bm25 index")))
    }

    /// Finds the BM25 index without a predicate whose key is this text. Among several, it takes the one with the least name.
    fn index_of_text(&mut self, text: &Expr) -> Result<ScoringIndex<'a>> {
        let catalog = self.catalog;
        let Some(table) = self.origin_of(text).and_then(|id| catalog.tables.get(&id)) else { return Err(no_index()) };
        let rows = self.rows_of_index(table)?;
        let mut wanted = text.clone();
        wanted.walk_mut(&mut replacing(|part| {
            let (_, number) = self.scope.info(part.as_column()?).origin.filter(|origin| origin.0 == table.id.0)?;
            Some(rows.columns.get(usize::try_from(number - 1).ok()?)?.expr())
        }));
        // The keys of indexes are compared with their collations applied.
        self.apply_collations(&mut wanted)?;
        let mut indexes: Vec<(&str, u32)> = table.indexes().map(|(ordinal, name, _)| (name, ordinal)).collect();
        indexes.sort_unstable();
        for (_, ordinal) in indexes {
            let Some(index) = ScoringIndex::of(table, ordinal).filter(|index| index.form.predicate.is_none()) else { continue };
            let bound = self.bind_index(&index, &rows)?;
            let Some(key) = bound.keys.first() else { continue };
            cast_like_key(&mut wanted, key);
            if is_same(&wanted, key) {
                return Ok(index);
            }
        }
        Err(no_index())
    }

    /// Returns the table or view that the first stored column in an expression comes from, also through subqueries in FROM and WITH.
    fn origin_of(&self, text: &Expr) -> Option<TableId> {
        let mut origin = None;
        text.any(&mut |part| {
            origin = part.as_column().and_then(|id| self.scope.info(id).origin);
            origin.is_some()
        });
        origin.map(|(relation, _)| TableId(relation))
    }

    /// Creates a relation with a table's columns, outside the statement's scope.
    fn rows_of_index(&mut self, table: &Arc<TableDef>) -> Result<Relation> {
        self.within_definition(&[], None, |binder| Ok(binder.add_table(table, None)))
    }

    /// Binds an index's key and predicate only to look at them, so the functions that they call require no privilege.
    fn bind_index(&mut self, index: &ScoringIndex<'_>, rows: &Relation) -> Result<BoundIndex> {
        let required = self.findings.privileges.len();
        let bound = self.index_over(index.table, index.form, rows);
        self.findings.privileges.truncate(required);
        bound
    }

    /// Requires SELECT on the columns that an index's key and predicate read, since its statistics tell of their values.
    fn require_indexed_columns(&mut self, table: &TableDef, rows: &Relation, index: &BoundIndex) {
        let mut read: Vec<ColumnId> = vec![];
        for (column, def) in rows.columns.iter().zip(&table.columns) {
            if index.keys.iter().chain(&index.predicate).any(|expr| expr.any(&mut |part| part.as_column() == Some(column.id))) {
                read.push(def.id);
            }
        }
        let columns = if read.is_empty() { Columns::Any } else { Columns::Each(read) };
        self.require(Privilege { role: None, on: RightsTarget::Relation(table.id), any_of: Rights::SELECT, columns });
        self.depend(Dependency::Relation(table.id));
    }
}

/// Takes the right operand of `<@>` apart. Returns `None` if it is a `bm25query` that is known to be NULL.
fn text_query(operand: Expr) -> Result<Option<TextQuery>> {
    if operand.ty != Type::BM25QUERY {
        return Ok(Some(TextQuery { words: operand, index_name: None }));
    }
    match arguments_of(&operand, "to_bm25query") {
        Some([words]) => Ok(Some(TextQuery { words: words.clone(), index_name: None })),
        Some([words, name]) => {
            let name = constant_text(name, "the index name of a BM25 query")?;
            Ok(name.map(|name| TextQuery { words: words.clone(), index_name: Some(name.to_string()) }))
        }
        _ => {
            let Some(text) = constant_text(&operand, "a bm25query that is no call of to_bm25query")? else { return Ok(None) };
            Ok(Some(match text.split_once(':') {
                Some((name, words)) if !name.is_empty() => {
                    TextQuery { words: Expr::text(words, Type::TEXT), index_name: Some(name.to_string()) }
                }
                _ => TextQuery { words: Expr::text(text, Type::TEXT), index_name: None },
            }))
        }
    }
}

/// Returns the text of a constant below casts that keep it, or `None` for NULL. Fails with 0A000, naming `what`, for other expressions.
fn constant_text<'e>(mut value: &'e Expr, what: &str) -> Result<Option<&'e str>> {
    let at = value.at;
    while matches!(value.ty, Type::TEXT | Type::VARCHAR | Type::BM25QUERY) {
        match &value.kind {
            ExprKind::Cast(inner, _) => value = inner,
            ExprKind::Constant(Constant::Null) => return Ok(None),
            ExprKind::Constant(Constant::Text(text)) => return Ok(Some(text.as_ref())),
            _ => break,
        }
    }
    let error = at.error(sqlstate::FEATURE_NOT_SUPPORTED, format!("{what} must be a constant"));
    Err(error.with_hint("Write to_bm25query(query, 'index name'). The query can be any expression."))
}

/// Marks the cast of an operand to `text` as implicit unless the index's key has the cast too, so that the two compare as the same. Stored
/// text spells out the cast of a `varchar`. The context of a cast to `text` does not change its value.
fn cast_like_key(text: &mut Expr, key: &Expr) {
    let ExprKind::Cast(_, context) = &mut text.kind else { return };
    *context = match &key.kind {
        ExprKind::Cast(_, of_key) if key.ty == Type::TEXT => *of_key,
        _ => CastContext::Implicit,
    };
}

fn no_index() -> SqlError {
    SqlError::new(sqlstate::UNDEFINED_OBJECT, "no BM25 index found for this expression")
        .with_hint("Create an index on it with USING bm25, or name one with to_bm25query(query, 'index name').")
}
