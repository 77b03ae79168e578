//! Prints queries and their clauses.

use quire_syntax::marks;

use super::calls::direction;
use super::{BREAK, Printer, Referent, STEP, Style, when};
use crate::tree::{
    Body, Column, Constant, Cte, Distinct, Expr, FromItem, Grouping, GroupingSet, Id, LockWait, Query, Select, SetOperation, SetOperator,
    Statement,
};

impl<'a> Printer<'a> {
    /// Prints a query or a data-modifying statement. `has_names` says whether the names of the result columns matter.
    pub(super) fn statement(&mut self, statement: &'a Statement, has_names: bool) -> String {
        match statement {
            Statement::Query(query) => self.query(query, &[], has_names),
            Statement::Change(change) => self.nested(|printer| printer.change(change, has_names)),
        }
    }

    /// Prints a query. `names` replace the names of its first result columns.
    #[recursive::recursive]
    pub(super) fn query(&mut self, query: &'a Query, names: &[String], has_names: bool) -> String {
        self.nested(|printer| {
            let select = if let Body::Select(select) = &query.body { Some(select.as_ref()) } else { None };
            if std::mem::take(&mut printer.omits_sole_relation) {
                printer.qualifies = !select.is_some_and(|select| matches!(select.from.as_slice(), [FromItem::Relation(_)]));
            }
            select.iter().flat_map(|select| &select.from).for_each(|item| printer.declare(item, &[], false));
            let with = printer.with(&query.with);
            let body = match &query.body {
                Body::Select(select) => printer.select(select, &query.columns, names, has_names),
                Body::Values(rows) => printer.named_values(rows, &query.columns, names),
                Body::SetOperation(operation) => printer.set_operation(operation, names, has_names),
            };
            with + &body + &printer.tail(query, select)
        })
    }

    /// Runs `print` in a nested scope, so that the names that it declares are not visible afterwards.
    fn nested(&mut self, print: impl FnOnce(&mut Self) -> String) -> String {
        let outer = (self.indent, std::mem::replace(&mut self.qualifies, true), self.taken.clone(), std::mem::take(&mut self.merged));
        let ctes = self.ctes.len();
        let text = print(self);
        self.ctes.truncate(ctes);
        (self.indent, self.qualifies, self.taken, self.merged) = outer;
        text
    }

    /// Prints the first keywords of a statement, and indents what follows them.
    pub(super) fn opening(&mut self, words: &str) -> String {
        self.indent += STEP;
        format!("{}{words}", when(!self.is_flat, " "))
    }

    pub(super) fn with(&mut self, ctes: &'a [Cte]) -> String {
        if ctes.is_empty() {
            return String::new();
        }
        let opening = self.opening(if ctes.iter().any(|cte| cte.is_recursive) { "WITH RECURSIVE " } else { "WITH " });
        for cte in ctes {
            let own = cte.statement.columns().unwrap_or_default().iter().skip(cte.column_aliases.len()).map(|column| &column.name);
            self.ctes.push((cte.id, &cte.name, cte.column_aliases.iter().chain(own).cloned().collect()));
        }
        let list = self.list(ctes, ", ", |printer, cte| {
            let aliases = format!("({})", printer.names(&cte.column_aliases));
            let name = printer.name(&cte.name) + when(!cte.column_aliases.is_empty(), &aliases);
            let materialized = cte.materialized.map_or("", |is_so| if is_so { "MATERIALIZED " } else { "NOT MATERIALIZED " });
            format!("{name} AS {materialized}({line}{}{line})", printer.statement(&cte.statement, true), line = printer.line(0, 0))
        });
        self.indent -= STEP;
        opening + &list + &self.line(0, 0)
    }

    /// Registers the grouping keys, aggregates and window calls of a SELECT, so that references to them print as their expressions.
    pub(super) fn declare_computed(&mut self, select: &'a Select) {
        if let Some(grouping) = &select.grouping {
            self.referents.extend(grouping.keys.iter().chain(&grouping.determined).map(|(id, key)| (*id, Referent::Value(key))));
            self.referents.extend(grouping.aggregates.iter().map(|(id, call)| (*id, Referent::Aggregate(call, None))));
        }
        for window in &select.windows {
            self.referents.extend(window.calls.iter().map(|(id, call)| (*id, Referent::Aggregate(call, Some(window)))));
        }
    }

    fn select(&mut self, select: &'a Select, columns: &[Column], names: &[String], has_names: bool) -> String {
        self.declare_computed(select);
        let mut text = self.opening("SELECT");
        let from = self.sources("FROM", &select.from);
        let names: Vec<&str> = columns.iter().enumerate().map(|(at, column)| names.get(at).unwrap_or(&column.name).as_str()).collect();
        self.merged = self.merged_columns(select, &names);
        if !self.qualifies {
            let aliases = select.targets.iter().zip(&names).map(|(value, name)| (self.column_name(value), self.name(name)));
            self.shadowing = aliases.filter(|(own, alias)| own.as_ref() != Some(alias)).map(|(_, alias)| alias).collect();
        }
        match &select.distinct {
            Some(Distinct::On(places)) => {
                text +=
                    &format!(" DISTINCT ON ({})", self.list(places, ", ", |printer, at| printer.target_key(select, *at, columns.len())));
            }
            other => text += when(other.is_some(), " DISTINCT"),
        }
        text = self.targets(text, &select.targets, &names, has_names) + &from + &self.clause("WHERE", 1, &select.filter);
        if let Some(grouping) = &select.grouping {
            text += &self.group_by(grouping, select, columns.len());
        }
        text += &self.clause("HAVING", 0, &select.having);
        let named = select.windows.iter().filter_map(|window| Some((window.name.as_ref()?, window)));
        let windows = self.list(named, ", ", |printer, (name, window)| format!("{} AS {}", printer.name(name), printer.window(window)));
        text + when(!windows.is_empty(), &self.keyword("WINDOW", 1)) + &windows
    }

    /// Appends a printed select list to `text`, which begins the list's first line.
    pub(super) fn targets(&mut self, mut text: String, values: &'a [Expr], names: &[&str], has_names: bool) -> String {
        let mut follows_lines = false;
        for (at, (value, name)) in values.iter().zip(names).enumerate() {
            let (mut item, alias) = (self.item(value, true), self.name(name));
            let is_implied = self.column_name(value).map_or(!has_names && !self.is_stored() && *name == "?column?", |own| own == alias);
            if !is_implied {
                item += &format!(" AS {alias}");
            }
            text += if at == 0 { " " } else { ", " };
            if at > 0 {
                text += &self.wrapped(&text, &item, follows_lines);
            }
            follows_lines = item.trim_start_matches(BREAK).contains([BREAK, '\n']);
            text += &item;
        }
        text
    }

    /// Returns a line break if a list item would not fit on the last line of `text`, and otherwise the empty string.
    pub(super) fn wrapped(&self, text: &str, item: &str, is_forced: bool) -> String {
        let width = text.rsplit([BREAK, '\n']).next().unwrap_or_default().len() + item.len();
        let breaks = self.wrap >= 0 && !item.starts_with(BREAK) && (is_forced || width as i64 > self.wrap);
        if breaks { self.line(-STEP, 4) } else { String::new() }
    }

    pub(super) fn clause(&mut self, word: &str, extra: i32, value: &'a Option<Expr>) -> String {
        self.list(value, "", |printer, value| printer.keyword(word, extra) + &printer.without_implicit_casts(value))
    }

    /// Prints the select-list target at index `at` as a sort or grouping key. Stored text uses the position of a computed result column, so
    /// that binding it again needs no comparison.
    fn target_key(&mut self, select: &'a Select, at: usize, results: usize) -> String {
        let key = &select.targets[at];
        if self.is_stored() && at < results && self.column_name(key).is_none() { (at + 1).to_string() } else { self.key(key) }
    }

    fn group_by(&mut self, grouping: &'a Grouping, select: &'a Select, results: usize) -> String {
        let determined = grouping.determined.iter().filter(|_| self.style == Style::Legacy).collect::<Vec<_>>();
        let keys = match grouping.written_sets.as_slice() {
            [] if grouping.keys.is_empty() => when(grouping.aggregates.is_empty() && select.having.is_none(), "()").to_string(),
            [] => self.list(grouping.keys.iter().chain(determined), ", ", |printer, (id, key)| {
                match select.targets.iter().position(|target| target.as_column() == Some(*id)) {
                    Some(at) => printer.target_key(select, at, results),
                    None => printer.key(key),
                }
            }),
            sets => self.list(sets, ", ", |printer, set| printer.grouping_set(set, grouping, true)),
        };
        if keys.is_empty() { keys } else { self.keyword("GROUP BY", 1) + when(grouping.is_distinct, "DISTINCT ") + &keys }
    }

    /// Prints one grouping set, ROLLUP or CUBE. `is_bare` says whether a single key may omit its parentheses.
    fn grouping_set(&mut self, set: &GroupingSet, grouping: &'a Grouping, is_bare: bool) -> String {
        let keys = |printer: &mut Self, ids: &[Id], is_bare: bool| {
            let keys = ids.iter().filter_map(|id| grouping.keys.iter().find(|(own, _)| own == id));
            let text = printer.list(keys, ", ", |printer, (_, key)| printer.key(key));
            if is_bare && ids.len() == 1 { text } else { format!("({text})") }
        };
        match set {
            GroupingSet::Keys(ids) => keys(self, ids, is_bare),
            GroupingSet::Rollup(items) => format!("ROLLUP({})", self.list(items, ", ", |printer, ids| keys(printer, ids, true))),
            GroupingSet::Cube(items) => format!("CUBE({})", self.list(items, ", ", |printer, ids| keys(printer, ids, true))),
            GroupingSet::Sets(sets) => {
                format!("GROUPING SETS ({})", self.list(sets, ", ", |printer, set| printer.grouping_set(set, grouping, false)))
            }
        }
    }

    /// Prints a VALUES list, wrapped in a SELECT if its columns need other names.
    fn named_values(&mut self, rows: &'a [Vec<Expr>], columns: &[Column], names: &[String]) -> String {
        let is_plain = self.is_stored() || columns.iter().zip(names).all(|(column, name)| column.name == *name);
        let opening = self.opening(when(!is_plain, "SELECT "));
        let values = self.list(rows, "), (", |printer, row| printer.list(row, ",", |printer, value| printer.item(value, false)));
        if is_plain {
            return format!("{opening}VALUES ({values})");
        }
        let named = self.list(columns.iter().zip(names), &format!(",{}", self.line(-STEP, 4)), |printer, (column, name)| {
            format!("\"*VALUES*\".{}{}", column.name, when(column.name != *name, &format!(" AS {}", printer.name(name))))
        });
        format!("{opening}{named}{}(VALUES ({values})) \"*VALUES*\"", self.keyword("FROM", 2))
    }

    fn set_operation(&mut self, operation: &'a SetOperation, names: &[String], has_names: bool) -> String {
        let word = match operation.operator {
            SetOperator::Union => "UNION ",
            SetOperator::Intersect => "INTERSECT ",
            SetOperator::Except => "EXCEPT ",
        };
        let (line, word) = (self.line(0, 0), word.to_string() + when(operation.all, "ALL "));
        let mut text = String::new();
        for (at, query) in operation.queries.iter().enumerate() {
            let has_clauses = !(query.with.is_empty() && query.order.is_empty() && query.locks.is_empty())
                || query.limit.is_some()
                || query.offset.is_some();
            let is_nested = !has_clauses
                && matches!(&query.body, Body::SetOperation(inner) if at > 0 || (inner.operator, inner.all) != (operation.operator, operation.all));
            let step = if is_nested { STEP } else { 0 };
            self.indent += step;
            let (inner_line, inner) = (self.line(0, 0), self.query(query, names, has_names && at == 0));
            self.indent -= step;
            let inner = if has_clauses { format!("({inner})") } else { inner };
            text += when(at > 1, &line);
            text += &match (at, is_nested) {
                (0, true) => format!("({inner_line}{inner}{line}) "),
                (0, false) => format!("{inner}{line}"),
                (_, true) => format!("{word}({inner_line}{inner}{line})"),
                (_, false) => format!("{word}{line}{inner}"),
            };
        }
        text
    }

    /// Prints a query's ORDER BY, OFFSET, LIMIT and locking clauses.
    fn tail(&mut self, query: &'a Query, select: Option<&'a Select>) -> String {
        let keys = self.list(&query.order, ", ", |printer, key| {
            select.map_or_else(|| (key.key + 1).to_string(), |select| printer.target_key(select, key.key, query.columns.len()))
                + direction(key)
        });
        let mut text = format!("{}{keys}{}", when(!keys.is_empty(), &self.keyword("ORDER BY", 1)), self.clause("OFFSET", 0, &query.offset));
        text += &match &query.limit {
            Some(count) if query.with_ties && self.is_stored() => {
                format!(" {}", marks::print_limit_with_ties(&self.without_implicit_casts(count)))
            }
            Some(count) if query.with_ties => {
                format!("{}({}) ROWS WITH TIES", self.keyword("FETCH FIRST", 0), self.without_implicit_casts(count))
            }
            Some(count) if count.as_constant() == Some(&Constant::Null) && !self.is_stored() => self.keyword("LIMIT", 0) + "ALL",
            limit => self.clause("LIMIT", 0, limit),
        };
        for (lock, named) in &query.locks {
            let locked =
                if named.is_empty() { select.map(|select| super::from::lockable(&select.from)).unwrap_or_default() } else { named.clone() };
            let wait = [(LockWait::SkipLocked, " SKIP LOCKED"), (LockWait::NoWait, " NOWAIT")]
                .map(|(own, words)| when(lock.wait == own, words))
                .concat();
            for (name, _) in locked.iter().filter_map(|id| self.relations.get(id)) {
                text += &format!("{}{}{}{wait}", self.keyword("FOR", 0), self.lock_of(*lock), self.name(name));
            }
        }
        text
    }
}
