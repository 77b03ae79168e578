//! A standby: an ordinary group whose leader proposes the archive of another database, its primary.
//!
//! The `follower` reads that archive through a `cursor`, makes `copies` of its segments in the standby's own object store, and proposes its
//! commits, which the state machine applies at the same LSNs. `switch` demotes a primary and promotes a standby. The primary knows nothing
//! of its standbys, and holds nothing for them.

use std::time::Duration;

use quire_kit::clock;
use quire_objects::{ObjectError, Objects};

use crate::archive::ArchiveError;
use crate::archive::restore::RestoreError;
use crate::archive::timelines::{self, Timelines};
use crate::replica::{ProposeError, PublishedState};

pub(crate) mod follower;
pub(crate) mod switch;

mod copies;
mod cursor;
mod whole_state;

const PAGE: &str = "docs/operating/standby.md";
/// How long a start waits for an object store that may be gone with its region.
const ANSWER_MAX: Duration = Duration::from_secs(2);

/// The options of a standby.
#[derive(Clone, Debug)]
pub struct StandbyOptions {
    /// URL of the primary's object store.
    pub primary_store: String,
    /// The name of the primary's log; optional if its store has only one.
    pub log: Option<String>,
    /// The age from which a commit is applied.
    pub apply_delay: Duration,
}

/// The reason that a standby does not go on.
#[derive(Debug, thiserror::Error)]
pub(crate) enum FollowError {
    /// The primary's object store does not answer, or denies access.
    #[error("{0}")]
    Unreachable(String),
    /// The primary's object store lacks something, or has something that the standby cannot use. A person may have to act.
    #[error("{0}")]
    Unusable(String),
    /// A segment of the primary does not exist. The primary may have removed it after its history.
    #[error("segment {0} is not in the primary's object store")]
    Missing(String),
    /// The standby's own object store fails.
    #[error("cannot store a segment: {0}")]
    OwnStore(String),
    #[error(transparent)]
    Propose(#[from] ProposeError),
}

impl From<RestoreError> for FollowError {
    fn from(error: RestoreError) -> FollowError {
        match error {
            RestoreError::Unanswered(reason) => FollowError::Unreachable(reason),
            other => FollowError::Unusable(other.to_string()),
        }
    }
}

impl From<ObjectError> for FollowError {
    fn from(error: ObjectError) -> FollowError {
        RestoreError::from(error).into()
    }
}

impl From<ArchiveError> for FollowError {
    fn from(error: ArchiveError) -> FollowError {
        RestoreError::from(error).into()
    }
}

/// The object store of a standby's primary.
#[derive(Clone)]
pub(crate) struct Primary {
    pub(crate) objects: Objects,
    pub(crate) options: StandbyOptions,
}

impl Primary {
    /// Checks that a node may start as this primary's standby. Only a new standby needs the primary's store for that.
    pub(crate) async fn check_at_start(&self, own: &Objects, published: &PublishedState) -> Result<(), String> {
        if published.log_name().is_some() {
            return self.check_log(published);
        }
        // Without an answer, the first leader checks before it names the log.
        let Ok(Ok(claim)) = clock::timeout(ANSWER_MAX, timelines::first(own)).await else { return Ok(()) };
        if claim.is_some() {
            // URLs cannot be compared, since endpoints differ.
            let is_same = clock::timeout(ANSWER_MAX, timelines::first(&self.objects))
                .await
                .is_ok_and(|theirs| theirs.is_ok_and(|theirs| theirs == claim));
            let same =
                || format!("--standby-of and --object-store name the same store, {}, or a copy of it: a standby needs its own", own.url());
            return if is_same { Err(same()) } else { Ok(()) };
        }
        match clock::timeout(ANSWER_MAX, self.choose_log()).await {
            Ok(Err(FollowError::Unusable(reason))) => Err(reason),
            Ok(Err(error)) if self.objects.is_local() => Err(format!("{} holds no database: {error}", self.objects.url())),
            Ok(_) | Err(_) => Ok(()),
        }
    }

    /// Checks that a named log is, or was, the standby of this primary.
    fn check_log(&self, published: &PublishedState) -> Result<(), String> {
        let primary_log = published.primary_log();
        match &self.options.log {
            _ if primary_log.is_empty() => Err(format!(
                "this node's database is not a standby. A standby begins with empty data directories and a new prefix (see {PAGE})"
            )),
            Some(named) if *named != primary_log => {
                Err(format!("this is the standby of the log {primary_log}, not of {named} (--log-name)"))
            }
            _ => Ok(()),
        }
    }

    /// Returns the name of the log that a new standby follows.
    async fn choose_log(&self) -> Result<String, FollowError> {
        let mut timelines = Timelines::default();
        timelines.read(&self.objects).await?;
        let logs = timelines.live_logs();
        let url = self.objects.url();
        let refused = |reason| Err(FollowError::Unusable(reason));
        match (&self.options.log, logs.as_slice()) {
            (_, []) => refused(format!("{url} holds no database: give the --object-store of the primary")),
            (Some(named), _) if logs.contains(&named.as_str()) => Ok(named.clone()),
            (Some(named), _) => refused(format!("{url} has no log {named}, only {}", logs.join(", "))),
            (None, [only]) => Ok((*only).to_string()),
            (None, _) => refused(format!("{url} has several databases. Say with --log-name which one: {}", logs.join(", "))),
        }
    }
}
