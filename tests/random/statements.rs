//! Statements that change rows, and those around them: as a tree, like `tree.rs`, and as SQL.

use std::fmt::{self, Display, Formatter};

use crate::text::joined;
use crate::tree::{Expr, From, Item, Query, Visitor};

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Statement {
    Query(Query),
    Insert(Insert),
    Update(Update),
    Delete(Delete),
    Merge(Merge),
    /// A transaction command, such as BEGIN.
    Control(String),
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Insert {
    pub(crate) target: From,
    pub(crate) columns: Vec<String>,
    pub(crate) rows: Query,
    pub(crate) conflict: Option<Conflict>,
    pub(crate) returning: Vec<Item>,
}

/// ON CONFLICT (key) DO UPDATE SET …; DO NOTHING where nothing is set.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Conflict {
    pub(crate) key: Vec<String>,
    pub(crate) set: Vec<(String, Expr)>,
    pub(crate) filter: Vec<Expr>,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Update {
    pub(crate) target: From,
    pub(crate) set: Vec<(String, Expr)>,
    pub(crate) from: Vec<From>,
    pub(crate) filter: Vec<Expr>,
    pub(crate) returning: Vec<Item>,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Delete {
    pub(crate) target: From,
    pub(crate) using: Vec<From>,
    pub(crate) filter: Vec<Expr>,
    pub(crate) returning: Vec<Item>,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Merge {
    pub(crate) target: From,
    pub(crate) source: From,
    pub(crate) on: Vec<Expr>,
    pub(crate) whens: Vec<When>,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct When {
    pub(crate) matched: bool,
    pub(crate) filter: Vec<Expr>,
    pub(crate) then: Then,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Then {
    Nothing,
    Delete,
    Update(Vec<(String, Expr)>),
    Insert(Vec<(String, Expr)>),
}

impl Statement {
    /// Whether the statement may change the contents of tables.
    pub(crate) fn changes(&self) -> bool {
        !matches!(self, Statement::Query(_))
    }

    pub(crate) fn walk(&mut self, visitor: &mut dyn Visitor) {
        match self {
            Statement::Query(query) => query.walk(visitor),
            Statement::Insert(insert) => {
                insert.target.walk(visitor);
                insert.rows.walk(visitor);
                if let Some(conflict) = &mut insert.conflict {
                    conflict.set.iter_mut().for_each(|(_, value)| value.walk(visitor));
                    conflict.filter.iter_mut().for_each(|condition| condition.walk(visitor));
                }
                insert.returning.iter_mut().for_each(|item| item.expr.walk(visitor));
            }
            Statement::Update(update) => {
                update.target.walk(visitor);
                update.from.iter_mut().for_each(|from| from.walk(visitor));
                update.set.iter_mut().for_each(|(_, value)| value.walk(visitor));
                update.filter.iter_mut().for_each(|condition| condition.walk(visitor));
                update.returning.iter_mut().for_each(|item| item.expr.walk(visitor));
            }
            Statement::Delete(delete) => {
                delete.target.walk(visitor);
                delete.using.iter_mut().for_each(|from| from.walk(visitor));
                delete.filter.iter_mut().for_each(|condition| condition.walk(visitor));
                delete.returning.iter_mut().for_each(|item| item.expr.walk(visitor));
            }
            Statement::Merge(merge) => {
                merge.target.walk(visitor);
                merge.source.walk(visitor);
                merge.on.iter_mut().for_each(|condition| condition.walk(visitor));
                for when in &mut merge.whens {
                    when.filter.iter_mut().for_each(|condition| condition.walk(visitor));
                    if let Then::Update(values) | Then::Insert(values) = &mut when.then {
                        values.iter_mut().for_each(|(_, value)| value.walk(visitor));
                    }
                }
            }
            Statement::Control(_) => {}
        }
    }
}

/// Formats an SQL clause from a keyword and a list. Returns an empty string for an empty list.
fn clause<T: Display>(word: &str, parts: &[T], between: &str) -> String {
    if parts.is_empty() { String::new() } else { format!(" {word} {}", joined(parts, between)) }
}

fn assignments(set: &[(String, Expr)]) -> String {
    joined(set.iter().map(|(column, value)| format!("{column} = {value}")), ", ")
}

impl Display for Statement {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Statement::Query(query) => query.fmt(f),
            Statement::Insert(insert) => {
                write!(f, "INSERT INTO {} ({}) {}", insert.target, insert.columns.join(", "), insert.rows)?;
                insert.conflict.iter().try_for_each(|conflict| conflict.fmt(f))?;
                f.write_str(&clause("RETURNING", &insert.returning, ", "))
            }
            Statement::Update(update) => {
                write!(f, "UPDATE {} SET {}", update.target, assignments(&update.set))?;
                f.write_str(&clause("FROM", &update.from, ", "))?;
                f.write_str(&clause("WHERE", &update.filter, " AND "))?;
                f.write_str(&clause("RETURNING", &update.returning, ", "))
            }
            Statement::Delete(delete) => {
                write!(f, "DELETE FROM {}", delete.target)?;
                f.write_str(&clause("USING", &delete.using, ", "))?;
                f.write_str(&clause("WHERE", &delete.filter, " AND "))?;
                f.write_str(&clause("RETURNING", &delete.returning, ", "))
            }
            Statement::Merge(merge) => {
                write!(f, "MERGE INTO {} USING {} ON {}", merge.target, merge.source, joined(&merge.on, " AND "))?;
                merge.whens.iter().try_for_each(|when| when.fmt(f))
            }
            Statement::Control(text) => f.write_str(text),
        }
    }
}

impl Display for Conflict {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(" ON CONFLICT")?;
        if !self.key.is_empty() {
            write!(f, " ({})", self.key.join(", "))?;
        }
        if self.set.is_empty() {
            return f.write_str(" DO NOTHING");
        }
        write!(f, " DO UPDATE SET {}{}", assignments(&self.set), clause("WHERE", &self.filter, " AND "))
    }
}

impl Display for When {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, " WHEN {}MATCHED{} THEN ", if self.matched { "" } else { "NOT " }, clause("AND", &self.filter, " AND "))?;
        match &self.then {
            Then::Nothing => f.write_str("DO NOTHING"),
            Then::Delete => f.write_str("DELETE"),
            Then::Update(set) => write!(f, "UPDATE SET {}", assignments(set)),
            Then::Insert(values) => {
                let names = joined(values.iter().map(|(name, _)| name), ", ");
                write!(f, "INSERT ({names}) VALUES ({})", joined(values.iter().map(|(_, value)| value), ", "))
            }
        }
    }
}
