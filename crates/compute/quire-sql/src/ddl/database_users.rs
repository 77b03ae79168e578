//! The check that nobody uses a database which is dropped, renamed or rewound.
//!
//! A client of the proxy cannot choose its node, so its statement looks at all nodes, as the drop of an expired database does. On a
//! node's own port, only that node decides.

use std::time::Duration;

use quire_error::sqlstate;
use quire_kit::clock;
use quire_node::cluster::ClusterRequest;

use crate::SqlError;
use crate::planner::statement_context::StatementContext;

/// How long a statement waits for the sessions to end, as in PostgreSQL. A client's goodbye may still be on its way.
const PATIENCE: Duration = Duration::from_secs(5);
/// How often a waiting statement asks the nodes again.
const ASK_INTERVAL: Duration = Duration::from_millis(100);

/// Fails with 55006 if sessions are connected to a database, or ends them with `force`.
pub(super) async fn check_no_users(cx: &mut StatementContext, database: &str, force: bool) -> Result<(), SqlError> {
    let asks_all = cx.options.is_bookkeeping() || cx.cell.own_session().is_some_and(|session| session.proxy.is_some());
    let count = if asks_all { users_of_all_nodes(cx, database, force).await } else { users_of_this_node(cx, database, force).await };
    if count == 0 {
        return Ok(());
    }
    let message = format!("database \"{database}\" is being accessed by other users");
    Err(SqlError::new(sqlstate::OBJECT_IN_USE, message).with_detail(described(count)))
}

/// Returns the number of sessions that keep the statement from running, once they have had time to end.
async fn users_of_all_nodes(cx: &StatementContext, database: &str, force: bool) -> usize {
    let began = clock::now();
    let question = ClusterRequest::Users(database.into());
    if force {
        cx.cell.ask_all(ClusterRequest::TerminateUsers(database.into())).await;
    }
    loop {
        // Only the last round warns of the nodes that do not answer.
        let warnings = parking_lot::Mutex::new(vec![]);
        let count = Box::pin(cx.engine.open_sessions.ask_all(&question, |warning| warnings.lock().push(warning))).await.users.len();
        if count == 0 || clock::since(began) >= PATIENCE {
            if force {
                return 0;
            }
            warnings.into_inner().into_iter().for_each(|warning| cx.settings.lock().warn(warning));
            return count;
        }
        clock::sleep(ASK_INTERVAL).await;
    }
}

/// Returns the number of this node's sessions that keep the statement from running, once they have had time to end. If there are none,
/// warns of those of other nodes.
async fn users_of_this_node(cx: &mut StatementContext, database: &str, force: bool) -> usize {
    let question = ClusterRequest::Users(database.into());
    let began = clock::now();
    let mut here = cx.engine.open_sessions.answer(&question).users;
    while !force && !here.is_empty() {
        if clock::since(began) >= PATIENCE {
            return here.len();
        }
        clock::sleep(ASK_INTERVAL).await;
        here = cx.engine.open_sessions.answer(&question).users;
    }
    if force {
        cx.engine.open_sessions.answer(&ClusterRequest::TerminateUsers(database.into()));
    }
    let elsewhere = cx.cell.ask_all(question).await.users.difference(&here).count();
    if elsewhere > 0 {
        let message = format!("database \"{database}\" is being accessed on other nodes");
        cx.notice_with_detail("WARNING", sqlstate::WARNING, message, described(elsewhere));
    }
    0
}

fn described(count: usize) -> String {
    match count {
        1 => "There is 1 other session using the database.".to_string(),
        count => format!("There are {count} other sessions using the database."),
    }
}
