//! Prints INSERT, UPDATE, DELETE and MERGE, which appear in the bodies of functions.

use super::{Printer, Referent, STEP, when};
use crate::tree::{
    Action, Assignments, Change, ConflictTarget, Expr, ExprKind, Insert, MatchKind, MergeAction, OnConflict, Overriding, Relation,
    Returning, Step,
};

impl<'a> Printer<'a> {
    pub(super) fn change(&mut self, change: &'a Change, has_names: bool) -> String {
        let target = &change.target;
        self.declare_relation(target, &[]);
        change.from.iter().for_each(|item| self.declare(item, &[], false));
        let mut text = self.with(&change.with) + &self.opening(change.command());
        let (mut name, own_name, _) = self.named_source(&target.source);
        let alias = &self.relations[&target.id].0;
        if own_name != Some(alias.as_str()) {
            name += &format!(" {}{}", when(matches!(change.action, Action::Insert(..)), "AS "), self.name(alias));
        }
        text += &match &change.action {
            Action::Insert(insert, conflict) => {
                let rows = self.insert(insert, target, 2);
                format!(" INTO {name} {rows}{}", self.list(conflict, "", |printer, conflict| printer.on_conflict(conflict, target)))
            }
            Action::Update(set) => {
                let set = self.assignments(set, target);
                format!(" {name} {set}{}{}", self.sources("FROM", &change.from), self.clause("WHERE", 1, &change.filter))
            }
            Action::Delete => format!(" FROM {name}{}{}", self.sources("USING", &change.from), self.clause("WHERE", 1, &change.filter)),
            Action::Merge(clauses) => {
                let has_by_source = clauses.iter().any(|clause| clause.kind == MatchKind::OnlyTarget);
                let clauses = self.list(clauses, "", |printer, clause| {
                    let action = match &clause.action {
                        MergeAction::Insert(insert) => format!("INSERT {}", printer.insert(insert, target, 5)),
                        MergeAction::Update(set) => format!("UPDATE {}", printer.assignments(set, target)),
                        MergeAction::Delete => "DELETE".into(),
                        MergeAction::Nothing => "DO NOTHING".into(),
                    };
                    let kind = match clause.kind {
                        MatchKind::Matched => "MATCHED",
                        MatchKind::OnlySource if has_by_source => "NOT MATCHED BY TARGET",
                        MatchKind::OnlySource => "NOT MATCHED",
                        MatchKind::OnlyTarget => "NOT MATCHED BY SOURCE",
                    };
                    let matched = printer.keyword("WHEN", 2) + kind;
                    matched + &printer.clause("AND", 3, &clause.condition) + &printer.keyword("THEN", 3) + &action
                });
                format!(" INTO {name}{}{}{clauses}", self.sources("USING", &change.from), self.clause("ON", 2, &change.filter))
            }
        };
        let Some(returning) = &change.returning else { return text };
        let names: Vec<&str> = returning.columns.iter().map(|column| column.name.as_str()).collect();
        let options = self.returning_options(returning);
        self.targets(text + &self.line(-STEP, 2) + "RETURNING" + &options, &returning.values, &names, has_names)
    }

    /// Declares `old`, `new` and `merge_action()` for a RETURNING list, and prints its WITH if it needs one. Stored text always declares
    /// the names, so that no parameter can take their place.
    fn returning_options(&mut self, returning: &'a Returning) -> String {
        self.referents.extend(returning.merge_action.map(|id| (id, Referent::Text("MERGE_ACTION()".into()))));
        let mut options = vec![];
        for version in &returning.versions {
            self.declare_relation(&version.relation, &[]);
            let (name, usual) = (&self.relations[&version.relation.id].0, if version.is_new { "new" } else { "old" });
            if name != usual || self.is_stored() {
                options.push(format!("{} AS {}", usual.to_uppercase(), self.name(name)));
            }
        }
        if options.is_empty() { String::new() } else { format!(" WITH ({})", options.join(", ")) }
    }

    /// Prints the column list and the rows of an INSERT. The line of a single row is indented by `extra`.
    fn insert(&mut self, insert: &'a Insert, target: &Relation, extra: i32) -> String {
        let mut rows: Vec<_> = insert.rows.iter().map(|row| self.assigned(&insert.columns, row, target)).collect();
        if let Some(query) = &insert.query {
            rows[0].sort_by_key(|(_, value)| {
                query.columns.iter().position(|column| value.any(&mut |part| part.as_column() == Some(column.id)))
            });
        }
        let columns = format!("({}) ", self.list(&rows[0], ", ", |_, (name, _)| name.clone()));
        let overriding = match insert.overriding {
            Some(Overriding::System) => "OVERRIDING SYSTEM VALUE ",
            Some(Overriding::User) => "OVERRIDING USER VALUE ",
            None => "",
        };
        let values = |printer: &mut Self, row: &[(String, &'a Expr)], separator| {
            printer.list(row, separator, |printer, (_, value)| printer.item(value, false))
        };
        let source = match (&insert.query, rows.as_slice()) {
            (Some(query), _) => self.query(query, &[], false),
            (None, [row]) if row.is_empty() => "DEFAULT VALUES".into(),
            (None, [row]) => format!("{}VALUES ({})", self.line(-STEP, extra), values(self, row, ", ")),
            (None, rows) => format!("VALUES ({})", self.list(rows, "), (", |printer, row| values(printer, row, ","))),
        };
        format!("{}{overriding}{source}", when(!insert.columns.is_empty(), &columns))
    }

    /// Returns the printed name of each assigned column, or part of a column, with its new value.
    fn assigned(&mut self, columns: &[usize], values: &'a [Expr], target: &Relation) -> Vec<(String, &'a Expr)> {
        let mut all = vec![];
        for (column, mut value) in columns.iter().zip(values) {
            let (name, first) = (self.name(&target.columns[*column].name), all.len());
            while let ExprKind::WithPart(pair, steps) = &value.without_implicit_casts().kind {
                all.insert(first, (name.clone() + &self.list(steps, "", Self::step), &pair[1]));
                value = &pair[0];
            }
            if all.len() == first {
                all.push((name, value));
            }
        }
        all
    }

    fn assignments(&mut self, set: &'a Assignments, target: &Relation) -> String {
        let field_of = |value: &Expr| match &value.without_implicit_casts().kind {
            ExprKind::Part(row, Step::Field(place, _)) => {
                Some((set.subqueries.iter().position(|(id, _)| row.as_column() == Some(*id))?, *place))
            }
            _ => None,
        };
        let all = self.assigned(&set.columns, &set.values, target);
        let leading = all.iter().filter(|(_, value)| field_of(value).is_none_or(|(_, place)| place == 0));
        let list = self.list(leading, ", ", |printer, (name, value)| {
            let Some((subquery, _)) = field_of(value) else { return format!("{name} = {}", printer.without_implicit_casts(value)) };
            let names = (0..).map_while(|place| all.iter().find(|(_, value)| field_of(value) == Some((subquery, place))));
            format!(
                "({}) = {}",
                printer.list(names, ", ", |_, (name, _)| name.clone()),
                printer.without_implicit_casts(&set.subqueries[subquery].1)
            )
        });
        format!("SET {list}")
    }

    fn on_conflict(&mut self, conflict: &'a OnConflict, target: &Relation) -> String {
        self.qualifies = false;
        let arbiter = match &conflict.target {
            ConflictTarget::Any => String::new(),
            ConflictTarget::Constraint(name) => format!(" ON CONSTRAINT {}", self.name(name)),
            ConflictTarget::Index { keys, predicate } => {
                let keys = self.list(keys, ", ", |printer, key| match key.kind {
                    ExprKind::Column(_) | ExprKind::Call(_) => printer.without_implicit_casts(key),
                    _ => format!("({})", printer.without_implicit_casts(key)),
                });
                format!("({keys}){}", self.clause("WHERE", 1, predicate))
            }
        };
        self.qualifies = true;
        let Some(update) = &conflict.update else { return format!(" ON CONFLICT{arbiter} DO NOTHING") };
        self.declare_relation(&update.excluded, &[]);
        format!(" ON CONFLICT{arbiter} DO UPDATE {}{}", self.assignments(&update.set, target), self.clause("WHERE", 1, &update.filter))
    }
}
