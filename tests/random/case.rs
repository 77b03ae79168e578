//! One case: what is put to both servers, and what they say to it.

use anyhow::Result;

use crate::compare::{Difference, Kind, Reading, difference};
use crate::sending::Way;
use crate::servers::{Outcome, Servers};
use crate::statements::Statement;
use crate::text::joined;
use crate::unevaluated;

/// A test case: statements that run in order on both Quire and PostgreSQL, and the protocol by which they are sent.
#[derive(Clone, Debug)]
pub(crate) struct Case {
    pub(crate) statements: Vec<Statement>,
    pub(crate) way: Way,
    /// Whether PostgreSQL's errors count: see [`Reading`].
    pub(crate) errors: bool,
}

/// A difference between Quire and PostgreSQL, with the statement's index and both outcomes.
pub(crate) struct Judgement {
    pub(crate) difference: Difference,
    pub(crate) statement: usize,
    pub(crate) theirs: Outcome,
    pub(crate) ours: Outcome,
}

/// Runs a case's statements on both servers, starting from the original tables, and returns the first difference.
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
            found = Some(Judgement { difference, statement: number, theirs, ours });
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
    let certain = found.difference.kind != Kind::WrongRows || is_certain(servers, case, &found).await?;
    Ok(certain.then_some(found))
}

/// Whether PostgreSQL returns the same rows with another row order and other plans. If not, the statement has no single right result.
async fn is_certain(servers: &mut Servers, case: &Case, found: &Judgement) -> Result<bool> {
    servers.load_otherwise().await?;
    let mut last = None;
    for statement in &case.statements[..=found.statement] {
        last = Some(servers.otherwise(&case.way.of(statement)).await);
    }
    let reading = case.reading(&case.statements[found.statement]);
    let own = last.and_then(|otherwise| difference(&found.theirs, &otherwise, reading));
    Ok(own.is_none_or(|own| own.kind != Kind::WrongRows))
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
