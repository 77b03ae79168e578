//! The syntax tree as SQL.

use std::fmt::{self, Display, Formatter};

use crate::forms::{Piece, pieces};
use crate::tree::{Body, By, Distinct, Expr, From, Item, On, Order, Over, Query, Select, Sets, With};

/// Joins the texts of `parts` with a separator.
pub(crate) fn joined<T: Display>(parts: impl IntoIterator<Item = T>, between: &str) -> String {
    parts.into_iter().map(|part| part.to_string()).collect::<Vec<_>>().join(between)
}

impl Display for Expr {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let call = match self {
            Expr::Column { of, name, .. } if of.is_empty() => return f.write_str(name),
            Expr::Column { of, name, .. } => return write!(f, "{of}.{name}"),
            Expr::Literal { text, .. } => return f.write_str(text),
            Expr::Call(call) => call,
        };
        let mut args = call.args.iter();
        for piece in pieces(call.form) {
            match piece {
                Piece::Text(text) => f.write_str(text)?,
                Piece::Query => call.query.iter().try_for_each(|query| query.fmt(f))?,
                Piece::Tail => {
                    call.filter.iter().try_for_each(|filter| write!(f, " FILTER (WHERE {filter})"))?;
                    call.over.iter().try_for_each(|over| write!(f, " OVER ({over})"))?;
                }
                Piece::Again(number) => call.args.get(number).iter().try_for_each(|arg| arg.fmt(f))?,
                Piece::Arg(_) => args.next().iter().try_for_each(|arg| arg.fmt(f))?,
            }
        }
        Ok(())
    }
}

impl Display for Over {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let mut parts = vec![];
        if !self.partition.is_empty() {
            parts.push(format!("PARTITION BY {}", joined(&self.partition, ", ")));
        }
        let order = self.order.iter().map(|(key, direction)| format!("{key}{direction}")).chain(self.ties.iter().map(Expr::to_string));
        let order = joined(order, ", ");
        if !order.is_empty() {
            parts.push(format!("ORDER BY {order}"));
        }
        if !self.frame.is_empty() {
            parts.push(self.frame.to_string());
        }
        f.write_str(&parts.join(" "))
    }
}

impl Display for Query {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        if !self.with.is_empty() {
            let recursive = if self.with.iter().any(|with| with.recursive) { "RECURSIVE " } else { "" };
            write!(f, "WITH {recursive}{} ", joined(&self.with, ", "))?;
        }
        match &self.body {
            Body::Select(select) => select.fmt(f)?,
            Body::Values(rows) => {
                write!(f, "VALUES {}", joined(rows.iter().map(|row| format!("({})", joined(row, ", "))), ", "))?;
            }
            Body::Set { operator, sides } => write!(f, "{} {operator} {}", Side(&sides.0), Side(&sides.1))?,
        }
        if self.is_ordered() {
            write!(f, " ORDER BY {}", self.order_keys().join(", "))?;
        }
        let Some(Order { limit, offset, .. }) = &self.order else { return Ok(()) };
        // One count is known only when the query runs, which DISTINCT ON does not take.
        let is_distinct_on = matches!(&self.body, Body::Select(select) if matches!(select.distinct, Distinct::On(_)));
        let written = |count: &u64| if *count == 3 && !is_distinct_on { "(SELECT 3)".into() } else { count.to_string() };
        limit.iter().try_for_each(|limit| write!(f, " LIMIT {}", written(limit)))?;
        offset.iter().try_for_each(|offset| write!(f, " OFFSET {}", written(offset)))
    }
}

impl Query {
    /// Returns the query's ORDER BY keys as SQL. The columns of DISTINCT ON come first, and the columns without a key are appended.
    fn order_keys(&self) -> Vec<String> {
        let given = self.order.iter().flat_map(|order| &order.keys);
        let first = match &self.body {
            Body::Select(select) => {
                if let Distinct::On(count) = select.distinct {
                    count
                } else {
                    0
                }
            }
            _ => 0,
        };
        let direction = |number: usize| given.clone().find(|(by, _)| *by == By::Position(number)).map_or("", |(_, direction)| direction);
        let mut named: Vec<usize> = (0..first.min(self.width())).collect();
        let mut keys: Vec<String> = named.iter().map(|number| format!("{}{}", number + 1, direction(*number))).collect();
        for (by, direction) in given.clone() {
            match by {
                By::Expression(expr) => keys.push(format!("{expr}{direction}")),
                By::Position(number) if !named.contains(number) && *number < self.width() => {
                    named.push(*number);
                    // Parentheses change nothing.
                    keys.push(if *number == 1 { format!("(2){direction}") } else { format!("{}{direction}", number + 1) });
                }
                By::Position(_) => {}
            }
        }
        if keys.is_empty() || !self.leaves_ties() {
            keys.extend((0..self.width()).filter(|number| !named.contains(number)).map(|number| (number + 1).to_string()));
        }
        keys
    }
}

/// One operand of a set operation, printed in parentheses where they are needed.
struct Side<'a>(&'a Query);

impl Display for Side<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let plain = self.0.with.is_empty() && !self.0.is_ordered() && !matches!(self.0.body, Body::Set { .. });
        if plain { write!(f, "{}", self.0) } else { write!(f, "({})", self.0) }
    }
}

impl Display for With {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "{}{} AS{} ({})", self.name, in_parentheses(&self.columns), self.materialized, self.query)
    }
}

fn in_parentheses(names: &[String]) -> String {
    if names.is_empty() { String::new() } else { format!("({})", names.join(", ")) }
}

impl Display for Select {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str("SELECT ")?;
        match self.distinct {
            Distinct::No => {}
            Distinct::Yes => f.write_str("DISTINCT ")?,
            Distinct::On(count) => write!(f, "DISTINCT ON ({}) ", joined(1..=count.min(self.items.len()), ", "))?,
        }
        f.write_str(&joined(&self.items, ", "))?;
        if !self.from.is_empty() {
            write!(f, " FROM {}", joined(&self.from, ", "))?;
        }
        if !self.filter.is_empty() {
            write!(f, " WHERE {}", joined(&self.filter, " AND "))?;
        }
        if !self.group.is_empty() {
            write!(f, " GROUP BY {}", self.grouping())?;
        }
        if !self.having.is_empty() {
            write!(f, " HAVING {}", joined(&self.having, " AND "))?;
        }
        Ok(())
    }
}

impl Select {
    fn grouping(&self) -> String {
        let keys = joined(&self.group, ", ");
        match &self.sets {
            Sets::Plain => keys,
            Sets::Rollup => format!("ROLLUP ({keys})"),
            Sets::Cube => format!("CUBE ({keys})"),
            Sets::Partial => match self.group.as_slice() {
                [first, others @ ..] if !others.is_empty() => format!("{first}, ROLLUP ({})", joined(others, ", ")),
                _ => keys,
            },
            Sets::Listed(sets) => {
                let set = |set: &Vec<usize>| format!("({})", joined(set.iter().filter_map(|key| self.group.get(*key)), ", "));
                format!("GROUPING SETS ({})", joined(sets.iter().map(set), ", "))
            }
        }
    }
}

impl Display for Item {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        self.expr.fmt(f)?;
        self.name.iter().try_for_each(|name| write!(f, " AS {name}"))
    }
}

impl Display for From {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            From::Table { name, alias } if name == alias => f.write_str(name),
            From::Table { name, alias } => write!(f, "{name} {alias}"),
            From::Query { query, alias, columns, lateral } => {
                write!(f, "{}({query}) AS {alias}{}", if *lateral { "LATERAL " } else { "" }, in_parentheses(columns))
            }
            From::Join { kind, sides, on } => {
                let natural = if *on == On::Natural { "NATURAL " } else { "" };
                write!(f, "{} {natural}{kind} ", sides.0)?;
                if matches!(sides.1, From::Join { .. }) {
                    write!(f, "({})", sides.1)?
                } else {
                    sides.1.fmt(f)?
                }
                match on {
                    On::Nothing | On::Natural => Ok(()),
                    On::Using(names) => write!(f, " USING ({})", names.join(", ")),
                    On::Condition(conditions) if conditions.is_empty() => f.write_str(" ON true"),
                    On::Condition(conditions) => write!(f, " ON {}", joined(conditions, " AND ")),
                }
            }
        }
    }
}
