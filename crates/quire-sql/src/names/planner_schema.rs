//! Relations that are more, or less, than the tables of a schema: with row ids, with rows that policies hide, as they were when a view was made.
//!
//! DataFusion asks for a relation by its name alone, so what is wanted of it is written into the name of its schema: here, and nowhere else. No
//! user can name such a schema ([`crate::syntax::identifiers::split`]).

use datafusion::sql::sqlparser::ast::{Ident, ObjectName};
use quire_types::{LockMode, PolicyCommand, RoleId, TableId};

use crate::base::builtin::DATABASE;
use crate::syntax::tokens_locking::{LockWait, RowLock};

/// Before all of them.
const PREFIX: &str = "quire:";

/// A schema as the planner asks for it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum PlannerSchema {
    /// Its tables with all of their rows: foreign keys, for one, are no policy's business.
    AllRows { schema: String },
    /// Its tables with their own rows alone, with the system columns, or both.
    Shown { schema: String, only: bool, system: bool },
    /// Its tables with their row ids, and with the rows that policies leave for these commands; perhaps their own alone, or with the system
    /// columns, too.
    RowIds { schema: String, only: bool, system: bool, commands: Vec<PolicyCommand> },
    /// The tables and views of a user's schema, or of another of these, for a query that locks their rows.
    Locked { schema: String, lock: RowLock },
    /// Rows of the statement itself, by number ([`crate::transaction::ephemeral_relations`]).
    Ephemeral,
    /// A view through which a statement changes rows of `base`: see [`crate::planner::changed_views`].
    Changed { view: TableId, base: TableId, rows: ViewRows },
    /// What a view reads, by position.
    View { view: TableId, within: Within },
    /// What a condition of a policy reads, by position, as a role.
    Policy { table: TableId, policy: u32, is_using: bool, role: RoleId, within: Within },
}

/// Which rows a view shows that takes changes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ViewRows {
    /// Those that are there, as far as policies leave them for these commands.
    Found(Vec<PolicyCommand>),
    /// What a statement has written, whatever the view's condition says: an ephemeral relation.
    Written(u64),
    /// Of that, what meets the condition.
    Shown(u64),
}

/// The tables whose policies lead to where a relation is named, from the outside.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Within(Vec<TableId>);

impl Within {
    /// With one more; `None` when it is among them.
    pub(crate) fn and(&self, table: TableId) -> Option<Within> {
        (!self.0.contains(&table)).then(|| Within(self.0.iter().copied().chain([table]).collect()))
    }
}

impl PlannerSchema {
    /// A relation there, as a statement names it.
    pub(crate) fn relation(&self, name: &str) -> ObjectName {
        ObjectName::from([DATABASE, &self.name(), name].map(|part| Ident::with_quote('"', part)).to_vec())
    }

    /// The same with the system columns, where it has tables that have them.
    pub(crate) fn with_system_columns(self) -> Option<PlannerSchema> {
        Some(match self {
            PlannerSchema::Shown { schema, only, .. } => PlannerSchema::Shown { schema, only, system: true },
            PlannerSchema::RowIds { schema, only, commands, .. } => PlannerSchema::RowIds { schema, only, system: true, commands },
            _ => return None,
        })
    }

    pub(crate) fn name(&self) -> String {
        let flag = |is_set: &bool| u8::from(*is_set);
        match self {
            PlannerSchema::AllRows { schema } => format!("{PREFIX}all_rows:{schema}"),
            PlannerSchema::Shown { schema, only, system } => format!("{PREFIX}shown:{}{}:{schema}", flag(only), flag(system)),
            PlannerSchema::RowIds { schema, only, system, commands } => {
                format!("{PREFIX}row_ids:{}{}{}:{schema}", flag(only), flag(system), letters(commands))
            }
            PlannerSchema::Locked { schema, lock } => format!("{PREFIX}locked:{}:{}:{schema}", lock.mode as u8, lock.wait as u8),
            PlannerSchema::Ephemeral => format!("{PREFIX}ephemeral:"),
            PlannerSchema::Changed { view, base, rows } => {
                let rows = match rows {
                    ViewRows::Found(commands) => letters(commands),
                    ViewRows::Written(relation) => format!("written:{relation}"),
                    ViewRows::Shown(relation) => format!("shown:{relation}"),
                };
                format!("{PREFIX}changed:{view}:{base}:{rows}")
            }
            PlannerSchema::View { view, within } => format!("{PREFIX}view:{view}:{}", text(within)),
            PlannerSchema::Policy { table, policy, is_using, role, within } => {
                format!("{PREFIX}policy:{table}:{policy}:{}:{}:{}", u8::from(*is_using), role.0, text(within))
            }
        }
    }

    /// What such a name says; `None` for those of users.
    pub(crate) fn parse(name: &str) -> Option<PlannerSchema> {
        let (kind, rest) = name.strip_prefix(PREFIX)?.split_once(':')?;
        let own = |schema: &str| schema.to_string();
        Some(match kind {
            "all_rows" => PlannerSchema::AllRows { schema: own(rest) },
            "shown" => {
                let (said, schema) = rest.split_once(':')?;
                PlannerSchema::Shown { schema: own(schema), only: said.starts_with('1'), system: said.ends_with('1') }
            }
            "row_ids" => {
                let (letters, schema) = rest.split_once(':')?;
                let (flags, letters) = letters.split_at_checked(2)?;
                let commands = letters.chars().map(command).collect::<Option<_>>()?;
                PlannerSchema::RowIds { schema: own(schema), only: flags.starts_with('1'), system: flags.ends_with('1'), commands }
            }
            "locked" => {
                let (mode, rest) = rest.split_once(':')?;
                let (wait, schema) = rest.split_once(':')?;
                let mode = LockMode::ALL.into_iter().find(|known| mode.parse::<u8>() == Ok(*known as u8))?;
                let wait = [LockWait::Wait, LockWait::SkipLocked, LockWait::NoWait]
                    .into_iter()
                    .find(|known| wait.parse::<u8>() == Ok(*known as u8))?;
                PlannerSchema::Locked { schema: own(schema), lock: RowLock { mode, wait } }
            }
            "ephemeral" => PlannerSchema::Ephemeral,
            "changed" => {
                let mut parts = rest.split(':');
                let (view, base) = (parts.next()?.parse().ok()?, parts.next()?.parse().ok()?);
                let rows = match parts.next()? {
                    "written" => ViewRows::Written(parts.next()?.parse().ok()?),
                    "shown" => ViewRows::Shown(parts.next()?.parse().ok()?),
                    letters => ViewRows::Found(letters.chars().map(command).collect::<Option<_>>()?),
                };
                PlannerSchema::Changed { view: TableId(view), base: TableId(base), rows }
            }
            "view" => {
                let (view, within) = rest.split_once(':')?;
                PlannerSchema::View { view: TableId(view.parse().ok()?), within: parsed(within)? }
            }
            "policy" => {
                let mut parts = rest.split(':');
                let mut number = || parts.next()?.parse::<u32>().ok();
                let (table, policy, is_using, role) = (TableId(number()?), number()?, number()? == 1, RoleId(number()?));
                PlannerSchema::Policy { table, policy, is_using, role, within: parsed(parts.next()?)? }
            }
            _ => return None,
        })
    }
}

fn text(within: &Within) -> String {
    within.0.iter().map(|table| table.0.to_string()).collect::<Vec<_>>().join(".")
}

fn parsed(within: &str) -> Option<Within> {
    let tables = within.split('.').filter(|id| !id.is_empty()).map(|id| id.parse().ok().map(TableId));
    tables.collect::<Option<_>>().map(Within)
}

fn letters(commands: &[PolicyCommand]) -> String {
    commands.iter().copied().map(letter).collect()
}

/// The letter that `pg_policy` has for what a policy is for.
pub(crate) fn letter(command: PolicyCommand) -> char {
    match command {
        PolicyCommand::All => '*',
        PolicyCommand::Select => 'r',
        PolicyCommand::Insert => 'a',
        PolicyCommand::Update => 'w',
        PolicyCommand::Delete => 'd',
    }
}

fn command(wanted: char) -> Option<PolicyCommand> {
    use PolicyCommand::{All, Delete, Insert, Select, Update};
    [All, Select, Insert, Update, Delete].into_iter().find(|command| letter(*command) == wanted)
}

#[cfg(test)]
mod tests {
    use quire_types::{LockMode, PolicyCommand, RoleId, TableId};

    use super::{LockWait, PlannerSchema, RowLock, ViewRows, Within};

    #[test]
    fn a_name_says_what_it_was_made_of() {
        let schema = "a:b.c".to_string();
        let within = Within::default().and(TableId(7)).and_then(|within| within.and(TableId(8))).expect("they differ");
        for wanted in [
            PlannerSchema::AllRows { schema: schema.clone() },
            PlannerSchema::Shown { schema: schema.clone(), only: true, system: false },
            PlannerSchema::Shown { schema: schema.clone(), only: false, system: true },
            PlannerSchema::RowIds {
                schema: schema.clone(),
                only: true,
                system: false,
                commands: vec![PolicyCommand::Select, PolicyCommand::Update],
            },
            PlannerSchema::RowIds { schema: schema.clone(), only: false, system: true, commands: vec![] },
            PlannerSchema::Locked { schema, lock: RowLock { mode: LockMode::ForKeyShare, wait: LockWait::SkipLocked } },
            PlannerSchema::Ephemeral,
            PlannerSchema::Changed { view: TableId(1), base: TableId(2), rows: ViewRows::Written(5) },
            PlannerSchema::Changed { view: TableId(1), base: TableId(2), rows: ViewRows::Found(vec![PolicyCommand::Select]) },
            PlannerSchema::View { view: TableId(1), within: Within::default() },
            PlannerSchema::Policy { table: TableId(1), policy: 2, is_using: true, role: RoleId(3), within },
        ] {
            assert_eq!(PlannerSchema::parse(&wanted.name()), Some(wanted));
        }
        assert_eq!(PlannerSchema::parse("public"), None);
    }
}
