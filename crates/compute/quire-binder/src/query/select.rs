//! SELECT and VALUES: target lists, ORDER BY and DISTINCT.

use quire_error::sqlstate;
use quire_syntax::identifiers::{fold, idents, syntax_error, without_parentheses};
use sqlparser::ast::{self, SelectItem, SelectItemQualifiedWildcardKind as Qualifier};

use super::extensions::traceable_copy;
use super::results::{named_results, unselected_key};
use crate::expr::start;
use crate::leniency::Leniency;
use crate::tree::{Body, Column, Distinct, Expr, ExprKind, Position, Query, Select, SortKey};
use crate::{Binder, Clause, Result, SqlError};

/// The maximum number of columns in a query's result, as in PostgreSQL.
const TARGETS_MAX: usize = 1664;

pub(super) struct TargetList {
    /// The target expressions: one for each result column, followed by those that only ORDER BY or DISTINCT ON needs.
    pub(super) values: Vec<Expr>,
    pub(super) columns: Vec<Column>,
}

impl Binder<'_> {
    /// Binds a SELECT with its ORDER BY. The clauses are bound in PostgreSQL's order, which decides the first error and the types of
    /// parameters.
    pub(super) fn select_body(&mut self, written: &ast::Select, order: &[ast::OrderByExpr]) -> Result<Query> {
        let from = self.sources(&written.from)?;
        self.window_clause(&written.named_window)?;
        let mut targets = self.select_list(&written.projection, Clause::Select)?;
        let mut filter = written.selection.as_ref().map(|filter| self.condition(filter, Clause::Where, "WHERE")).transpose()?;
        if written.qualify.is_some() || self.options.is_stored {
            let results = targets.columns.iter().zip(&targets.values).filter(|(_, value)| !value.has_subquery());
            let copy = if written.qualify.is_some() { traceable_copy } else { Expr::clone };
            self.scope.level_mut().results = results.map(|(column, value)| (column.name.clone(), copy(value))).collect();
        }
        self.name_results(written, order, &targets);
        let having = written.having.as_ref().map(|having| self.condition(having, Clause::Having, "HAVING")).transpose()?;
        let sort_keys = self.order_by(order, &mut targets)?;
        let (grouping, grouped_targets) = self.group_by(&written.group_by, &mut targets)?;
        let having =
            written.having.as_ref().zip(having).map(|(text, bound)| self.grouped_having(text, bound, grouping.as_ref())).transpose()?;
        let (width, mut later_keys) = (targets.columns.len(), vec![]);
        let distinct = match &written.distinct {
            None | Some(ast::Distinct::All) => None,
            Some(ast::Distinct::Distinct) => {
                if !self.options.is_stored && self.allows(Leniency::SortedResult) {
                    later_keys = targets.values.split_off(width);
                }
                Some(self.distinct_rows(&mut targets)?)
            }
            Some(ast::Distinct::On(keys)) => Some(self.distinct_on(keys, &sort_keys, &mut targets)?),
        };
        if grouping.is_none()
            && having.is_none()
            && let Some(first) = sort_keys.first().filter(|first| !first.descending)
            && let Some(key) = targets.values.iter().chain(&later_keys).nth(first.key)
        {
            filter = self.with_text_match(filter, key, written, order)?;
        }
        self.scope.level_mut().named_results = if written.qualify.is_some() { named_results(written, &targets) } else { vec![] };
        let TargetList { mut values, columns } = targets;
        let (results, kept) = (if later_keys.is_empty() { vec![] } else { values.clone() }, values.len());
        for (place, key) in grouped_targets.into_iter().filter(|(place, _)| *place < kept) {
            values[place] = Expr::column(key, values[place].ty).at(values[place].at);
        }
        let select = Select { from, filter, grouping, having, windows: vec![], targets: values, distinct };
        let body = match &written.qualify {
            Some(condition) => self.qualified_select(select, condition)?,
            None => self.finish_select(select)?,
        };
        self.scope.level_mut().named_results.clear();
        let query = Query::new(body, columns);
        let query = if later_keys.is_empty() { query } else { self.with_sort_keys(query, &results, later_keys)? };
        Ok(Query { order: sort_keys, ..query })
    }

    pub(super) fn finish_select(&mut self, mut select: Select) -> Result<Body> {
        self.complete_select(&mut select)?;
        Ok(Body::Select(Box::new(select)))
    }

    /// Completes a SELECT with the windows and aggregates that its expressions registered in the query level, and checks its grouping.
    pub(super) fn complete_select(&mut self, select: &mut Select) -> Result<()> {
        select.windows = std::mem::take(&mut self.scope.level_mut().windows);
        self.check_grouping(select)
    }

    /// Binds a target list such as RETURNING, and returns its values and result columns.
    pub fn targets(&mut self, items: &[SelectItem], clause: Clause) -> Result<(Vec<Expr>, Vec<Column>)> {
        let mut targets = self.select_list(items, clause)?;
        (0..targets.values.len()).try_for_each(|place| self.resolve_target(&mut targets, place))?;
        Ok((targets.values, targets.columns))
    }

    fn select_list(&mut self, items: &[SelectItem], clause: Clause) -> Result<TargetList> {
        let (outer, mut values) = (self.set_clause(clause), Vec::with_capacity(items.len()));
        for item in items {
            let expanded = match item {
                SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } => match (self.expand(expr)?, item) {
                    (Some(fields), _) => fields,
                    (None, SelectItem::ExprWithAlias { alias, .. }) => vec![(fold(alias), self.expr(expr)?)],
                    (None, _) => self.expr(expr).map(|value| vec![(self.target_name(expr, &value), value)])?,
                },
                SelectItem::Wildcard(options) => self.all_columns(options.wildcard_token.0.span.into(), excluded_names(item))?,
                SelectItem::QualifiedWildcard(Qualifier::ObjectName(name), _) => {
                    self.relation_columns_except(&idents(name).cloned().collect::<Vec<_>>(), excluded_names(item))?
                }
                SelectItem::QualifiedWildcard(Qualifier::Expr(row), _) => self.expr(row).and_then(|row| self.expand_row(row))?,
                SelectItem::ExprWithAliases { .. } => return Err(syntax_error(&"(")),
            };
            values.extend(expanded);
            check_width(values.len())?;
        }
        if values.is_empty() && items.iter().any(|item| !excluded_names(item).is_empty()) {
            return Err(SqlError::syntax("EXCLUDE leaves no column in the result"));
        }
        self.set_clause(outer);
        Ok(self.target_list(values))
    }

    fn target_name(&self, written: &ast::Expr, value: &Expr) -> String {
        let (mut bare, mut value) = (written, value);
        while let ast::Expr::Nested(inner) | ast::Expr::Cast { expr: inner, .. } = bare {
            bare = inner;
        }
        while let ExprKind::Cast(inner, _) = &value.kind {
            value = inner;
        }
        match (bare, &value.kind) {
            // The subquery may select `*`.
            (ast::Expr::Subquery(_), ExprKind::Subquery(query, _)) => query.columns[0].name.clone(),
            _ => self.column_name(written),
        }
    }

    pub(super) fn target_list(&mut self, values: Vec<(String, Expr)>) -> TargetList {
        let (columns, values) = values.into_iter().map(|(name, value)| (self.result_column(name, &value), value)).unzip();
        TargetList { values, columns }
    }

    /// Gives the type `text` to a select-list target whose type is still `unknown`.
    pub(super) fn resolve_target(&mut self, targets: &mut TargetList, place: usize) -> Result<()> {
        targets.values[place] = self.resolve_unknown(targets.values[place].take())?;
        if let Some(column) = targets.columns.get_mut(place) {
            column.ty = targets.values[place].ty;
        }
        Ok(())
    }

    /// Returns the index of the result column that a sort or grouping key refers to by name or position. `what` names the clause in errors.
    pub(super) fn named_target(&self, key: &ast::Expr, targets: &TargetList, what: &str) -> Result<Option<usize>> {
        let (mut signs, mut bare) = (0, without_parentheses(key));
        while let ast::Expr::UnaryOp { op: ast::UnaryOperator::Minus, expr } = bare {
            (signs, bare) = (signs + 1, without_parentheses(expr));
        }
        let constant = match bare {
            ast::Expr::Identifier(ident) if signs == 0 => return self.target_called(ident, targets, what),
            ast::Expr::Value(constant) if matches!(constant.value, ast::Value::Number(..)) => constant,
            ast::Expr::Value(constant) if signs == 0 && !matches!(constant.value, ast::Value::Placeholder(_)) => constant,
            _ => return Ok(None),
        };
        let number = if let ast::Value::Number(digits, _) = &constant.value { digits.parse::<i32>().ok() } else { None };
        match number.map(|number| if signs % 2 == 0 { number } else { -number }) {
            Some(number @ 1..) if number as usize <= targets.columns.len() => Ok(Some(number as usize - 1)),
            _ if self.options.is_stored => Ok(None),
            Some(number) => {
                Err(start(key).error(sqlstate::INVALID_COLUMN_REFERENCE, format!("{what} position {number} is not in select list")))
            }
            None => Err(start(key).error(sqlstate::SYNTAX_ERROR, format!("non-integer constant in {what}"))),
        }
    }

    fn target_called(&self, ident: &ast::Ident, targets: &TargetList, what: &str) -> Result<Option<usize>> {
        let name = fold(ident);
        let mut places = (0..targets.columns.len()).filter(|place| targets.columns[*place].name == name);
        let Some(first) = places.next() else { return Ok(None) };
        if !self.options.is_stored && places.any(|other| !targets.values[other].is_same(&targets.values[first])) {
            return Err(Position::from(ident.span).error(sqlstate::AMBIGUOUS_COLUMN, format!("{what} \"{name}\" is ambiguous")));
        }
        Ok(Some(first))
    }

    /// Returns the index of a sort key in the target list, adding it if needed, and a placeholder with the key's type and position for
    /// errors.
    fn sorted_target(&mut self, key: &ast::Expr, targets: &mut TargetList, what: &str) -> Result<(usize, Expr)> {
        let place = match self.named_target(key, targets, what)? {
            Some(place) => place,
            None => {
                let value = self.expr_in(key, Clause::OrderBy)?;
                targets.values.iter().position(|target| value.is_same(target)).unwrap_or_else(|| {
                    targets.values.push(value);
                    targets.values.len() - 1
                })
            }
        };
        check_width(targets.values.len())?;
        self.resolve_target(targets, place)?;
        Ok((place, Expr::null(targets.values[place].ty).at(start(key))))
    }

    pub(super) fn order_by(&mut self, written: &[ast::OrderByExpr], targets: &mut TargetList) -> Result<Vec<SortKey<usize>>> {
        let mut keys: Vec<SortKey<usize>> = vec![];
        for key in written {
            let (place, value) = self.sorted_target(&key.expr, targets, "ORDER BY")?;
            self.require_order(&value)?;
            if keys.iter().all(|earlier| earlier.key != place) {
                keys.push(directed(place, key));
            }
        }
        Ok(keys)
    }

    /// Binds an ORDER BY key of an aggregate or window, in the current clause.
    pub fn sort_key(&mut self, written: &ast::OrderByExpr) -> Result<SortKey<Expr>> {
        let key = self.expr(&written.expr).and_then(|key| self.resolve_unknown(key))?;
        self.require_order(&key)?;
        Ok(directed(key, written))
    }

    fn distinct_rows(&mut self, targets: &mut TargetList) -> Result<Distinct> {
        if let Some(unselected) = targets.values.get(targets.columns.len()).filter(|_| !self.options.is_stored) {
            return Err(unselected_key(unselected.at));
        }
        if targets.columns.is_empty() {
            return Err(SqlError::syntax("SELECT DISTINCT must have at least one column"));
        }
        for place in 0..targets.values.len() {
            self.resolve_target(targets, place)?;
            self.require_equality(&targets.values[place])?;
        }
        Ok(Distinct::Rows)
    }

    fn distinct_on(&mut self, written: &[ast::Expr], order: &[SortKey<usize>], targets: &mut TargetList) -> Result<Distinct> {
        let keys = written.iter().map(|key| self.sorted_target(key, targets, "DISTINCT ON")).collect::<Result<Vec<_>>>()?;
        let is_distinct = |place: &usize| keys.iter().any(|(own, _)| own == place);
        let mut places: Vec<usize> = order.iter().map(|key| key.key).take_while(is_distinct).collect();
        let sorts_by_others = places.len() < order.len();
        for (place, value) in &keys {
            self.require_equality(value)?;
            if places.contains(place) {
                continue;
            }
            if sorts_by_others {
                return Err(value
                    .at
                    .error(sqlstate::INVALID_COLUMN_REFERENCE, "SELECT DISTINCT ON expressions must match initial ORDER BY expressions"));
            }
            places.push(*place);
        }
        Ok(Distinct::On(places))
    }

    pub(super) fn values_body(&mut self, values: &ast::Values) -> Result<Query> {
        self.set_clause(Clause::Values);
        let mut rows: Vec<Vec<Expr>> = Vec::with_capacity(values.rows.len());
        for written in &values.rows {
            quire_kit::cancel::check()?;
            let row = self.expr_list(&written.content)?;
            if rows.first().is_some_and(|first| first.len() != row.len()) {
                return Err(row
                    .first()
                    .map(|value| value.at)
                    .unwrap_or_default()
                    .error(sqlstate::SYNTAX_ERROR, "VALUES lists must all be the same length"));
            }
            rows.push(row);
        }
        let (width, mut columns) = (rows.first().map_or(0, Vec::len), vec![]);
        check_width(width)?;
        for place in 0..width {
            let (values, ty) = self.unify(rows.iter_mut().map(|row| row[place].take()).collect(), "VALUES")?;
            rows.iter_mut().zip(values).for_each(|(row, value)| row[place] = value);
            columns.push(Column { id: self.new_id(), name: format!("column{}", place + 1), ty, origin: None, collation: None });
        }
        Ok(Query::new(Body::Values(rows), columns))
    }
}

/// Returns the names after the EXCLUDE of `*` or `t.*`.
fn excluded_names(item: &SelectItem) -> &[ast::ObjectName] {
    let (SelectItem::Wildcard(options) | SelectItem::QualifiedWildcard(_, options)) = item else { return &[] };
    match &options.opt_exclude {
        Some(ast::ExcludeSelectItem::Single(name)) => std::slice::from_ref(name),
        Some(ast::ExcludeSelectItem::Multiple(names)) => names.as_slice(),
        None => &[],
    }
}

pub(super) fn check_width(targets: usize) -> Result<()> {
    if targets > TARGETS_MAX {
        Err(SqlError::new(sqlstate::TOO_MANY_COLUMNS, format!("target lists can have at most {TARGETS_MAX} entries")))
    } else {
        Ok(())
    }
}

fn directed<T>(key: T, written: &ast::OrderByExpr) -> SortKey<T> {
    let descending = written.options.sort == Some(ast::OrderBySort::Desc);
    SortKey { key, descending, nulls_first: written.options.nulls_first.unwrap_or(descending) }
}
