//! One case: what is put to both servers, and what they say to it.

use anyhow::Result;

use crate::compare::{Difference, Kind, Reading, difference};
use crate::known;
use crate::sending::Way;
use crate::servers::{Outcome, Servers};
use crate::statements::Statement;
use crate::text::joined;
use crate::unevaluated;

/// Statements that are put to both servers one after the other, and how they are sent.
#[derive(Clone, Debug)]
pub(crate) struct Case {
    pub(crate) statements: Vec<Statement>,
    pub(crate) way: Way,
    /// Whether PostgreSQL's errors count: see [`Reading`].
    pub(crate) errors: bool,
}

/// A difference, with both answers to the statement of that number.
pub(crate) struct Judgement {
    pub(crate) difference: Difference,
    pub(crate) statement: usize,
    pub(crate) theirs: Outcome,
    pub(crate) ours: Outcome,
}

/// Puts statements to both servers up to the first that differs. Those that change tables find them as they were made.
pub(crate) async fn judge(servers: &mut Servers, case: &Case) -> Result<Option<Judgement>> {
    servers.undo_changes().await?;
    let mut found = None;
    for (number, statement) in case.statements.iter().enumerate() {
        let sent = case.way.of(statement);
        servers.changed |= statement.changes();
        let theirs = servers.theirs(&sent).await;
        if matches!(theirs, Outcome::Late) {
            break;
        }
        let ours = servers.ours(&sent).await?;
        let reading = case.reading(statement);
        if let Some(difference) = difference(&theirs, &ours, reading) {
            let news = known::reason(&difference, &sent.sql).is_none();
            found = news.then_some(Judgement { difference, statement: number, theirs, ours });
            break;
        }
        // One of them has gone on and the other has not: what follows would say nothing.
        if matches!(theirs, Outcome::Answer(_)) != matches!(ours, Outcome::Answer(_)) {
            break;
        }
    }
    let Some(found) = found else { return Ok(None) };
    if unevaluated::explains(servers, case, &found).await? {
        return Ok(None);
    }
    let certain = found.difference.kind != Kind::WrongRows || is_certain(servers, case, &found).await;
    Ok(certain.then_some(found))
}

/// Whether PostgreSQL always gives this answer. If it does not, there is no right one.
async fn is_certain(servers: &mut Servers, case: &Case, found: &Judgement) -> bool {
    let mut last = None;
    for statement in &case.statements[..=found.statement] {
        last = Some(servers.otherwise(&case.way.of(statement)).await);
    }
    let reading = case.reading(&case.statements[found.statement]);
    let own = last.and_then(|otherwise| difference(&found.theirs, &otherwise, reading));
    own.is_none_or(|own| own.kind != Kind::WrongRows)
}

impl Case {
    fn reading(&self, statement: &Statement) -> Reading {
        match statement {
            Statement::Query(query) => Reading { ordered: query.is_ordered() && !query.leaves_ties(), errors: self.errors },
            _ => Reading { ordered: false, errors: true },
        }
    }

    pub(crate) fn sql(&self) -> String {
        joined(&self.statements, ";\n")
    }
}
