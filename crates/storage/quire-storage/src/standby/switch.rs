//! Demotes a primary, and promotes a standby.
//!
//! A standby cannot fence its primary. It only refuses a promotion that is evidently wrong. A demoted primary says so in its object store,
//! by the empty object `quire/<log>/demoted/<last LSN>`.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use quire_kit::clock::{self, Instant};
use quire_objects::{ObjectError, Objects};
use quire_proto::v1;
use quire_types::{LogTime, Lsn};

use super::cursor::Cursor;
use super::follower::Follower;
use super::{FollowError, Primary};
use crate::archive::heartbeats::{self, Heartbeat, SILENCE_MAX};
use crate::archive::replay::{RestoreTarget, shown};
use crate::archive::upload::ArchiveStatus;
use crate::raft::{Duty, Proposal};
use crate::replica::ProposeError;

/// How long a demotion waits for the archive, which usually lags by a second.
const ARCHIVED_WITHIN: Duration = Duration::from_secs(30);
/// How long a promotion asks the primary's object store before it takes the store for lost, and the interval between its requests.
const LOST_AFTER: Duration = Duration::from_secs(3);
const ASK_AGAIN_AFTER: Duration = Duration::from_millis(250);
const LOOK_INTERVAL: Duration = Duration::from_millis(50);

/// The reason that a demotion or a promotion has failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SwitchError {
    /// The message says what to do.
    #[error("{0}")]
    Refused(String),
    /// An object store has failed. The caller may try again.
    #[error("{0}")]
    Store(String),
    #[error(transparent)]
    Propose(#[from] ProposeError),
}

impl From<ObjectError> for SwitchError {
    fn from(error: ObjectError) -> SwitchError {
        SwitchError::Store(error.to_string())
    }
}

/// Changes whether this node's log takes commits.
pub(crate) struct Switch {
    pub(crate) follower: Arc<Follower>,
    pub(crate) objects: Objects,
    pub(crate) archived: Arc<ArchiveStatus>,
}

/// What a standby can tell of its primary.
enum Verdict {
    /// The primary takes no commits after this LSN.
    Demoted(Lsn),
    /// The primary writes no heartbeats, or the operator has said that they do not matter.
    Silent,
    /// The primary's object store does not answer, for this reason.
    Lost(String),
}

fn folder(log: &str) -> String {
    format!("quire/{log}/demoted")
}

impl Switch {
    /// Makes the log refuse commits, and returns its last LSN once a standby can have that.
    pub(crate) async fn demote(&self) -> Result<Lsn, SwitchError> {
        let replica = &self.follower.replica;
        let _turn = self.follower.take_turn().await;
        replica.linearize().await?;
        let log = replica.published().log_name().ok_or_else(|| SwitchError::Store("the log is being set up".into()))?;
        if replica.duty() == Duty::Standby {
            return Err(SwitchError::Refused("the database is a standby, and takes no commits as it is".into()));
        }
        replica.propose_for_standby(Proposal::Demote).await?;
        let lsn = replica.view().lsn;
        tracing::info!(lsn = lsn.0, "the database is demoted: it takes no commits");
        let began = clock::now();
        while self.archived.progress().through < lsn {
            replica.check_leads()?;
            if clock::since(began) > ARCHIVED_WITHIN {
                return Err(SwitchError::Refused(format!(
                    "the database takes no commits now, but its archive lacks some up to LSN {lsn}. Mend the object store and demote again, \
                     or undo this with `quire admin promote --force`"
                )));
            }
            clock::sleep(LOOK_INTERVAL).await;
        }
        replica.linearize().await?;
        self.objects.put_if_absent(&format!("{}/{:016x}", folder(&log), lsn.0), Bytes::new()).await?;
        Ok(lsn)
    }

    /// Makes the log take commits.
    pub(crate) async fn promote(&self, force: bool, to_lsn: Option<Lsn>) -> Result<v1::PromoteReply, SwitchError> {
        let replica = &self.follower.replica;
        let _turn = self.follower.take_turn().await;
        replica.linearize().await?;
        let log = replica.published().log_name().ok_or_else(|| SwitchError::Store("the log is being set up".into()))?;
        let warning = match replica.duty() {
            Duty::Primary => return Ok(v1::PromoteReply { lsn: replica.view().lsn.0, was_primary: true, warning: String::new() }),
            Duty::Demoted if !force || to_lsn.is_some() => {
                let reason = "the database was demoted. If its standby has not been promoted, --force without --to-lsn undoes that";
                return Err(SwitchError::Refused(reason.into()));
            }
            Duty::Demoted => {
                for mark in self.objects.list(&folder(&log)).await? {
                    self.objects.delete(&mark.key).await?;
                }
                "if a standby has been promoted meanwhile, two databases now take commits".to_string()
            }
            Duty::Standby => Box::pin(self.catch_up(force, to_lsn)).await?,
        };
        let lsn = replica.view().lsn;
        replica.propose_for_standby(Proposal::Promote).await?;
        tracing::info!(lsn = lsn.0, warning, "the database is promoted: it takes commits");
        Ok(v1::PromoteReply { lsn: lsn.0, was_primary: false, warning })
    }

    /// Applies what the primary's archive still has. Returns what may be lost.
    async fn catch_up(&self, force: bool, to_lsn: Option<Lsn>) -> Result<String, SwitchError> {
        let replica = &self.follower.replica;
        let applied = replica.view().lsn;
        if to_lsn.is_some_and(|last| last < applied) {
            return Err(SwitchError::Refused(format!("the standby already has LSN {applied}")));
        }
        let verdict = match &self.follower.primary {
            Some(primary) => self.judge(primary, force).await?,
            None if force => Verdict::Lost("this node has no --standby-of".into()),
            None => return Err(SwitchError::Refused("this node has no --standby-of, so it cannot see the primary: say --force".into())),
        };
        let unread = match (&verdict, &self.follower.primary) {
            (Verdict::Lost(reason), _) => Some(reason.clone()),
            (_, Some(primary)) => match self.apply_rest(primary, to_lsn).await {
                Ok(()) => None,
                Err(FollowError::Propose(error)) => return Err(error.into()),
                Err(error) if force => Some(error.to_string()),
                Err(error @ (FollowError::Unreachable(_) | FollowError::OwnStore(_))) => return Err(SwitchError::Store(error.to_string())),
                Err(error) => return Err(SwitchError::Refused(format!("{error}. --force promotes the standby without the later commits"))),
            },
            (_, None) => None,
        };
        let lsn = replica.view().lsn;
        let wanted = to_lsn.or(if let Verdict::Demoted(last) = verdict { Some(last) } else { None });
        if lsn == Lsn(0) {
            return Err(SwitchError::Refused("the standby has nothing of its primary yet".into()));
        }
        if let Some(wanted) = wanted.filter(|wanted| lsn < *wanted && !force) {
            return Err(SwitchError::Refused(format!("the standby has LSN {lsn}, and cannot get {wanted}. --force promotes it as it is")));
        }
        if matches!(verdict, Verdict::Demoted(last) if last == lsn) {
            return Ok(String::new());
        }
        let why = unread.map_or_else(String::new, |reason| format!("the primary's archive cannot be read ({reason}); "));
        let at = shown(replica.published().agreed().terms().at);
        Ok(format!("{why}the primary's commits after LSN {lsn} ({at}) are not here. Keep clients away from the old primary"))
    }

    /// Applies the primary's archive to its end, or up to `to_lsn`.
    async fn apply_rest(&self, primary: &Primary, to_lsn: Option<Lsn>) -> Result<(), FollowError> {
        let mut cursor = Cursor::default();
        let target = to_lsn.map_or(RestoreTarget::Newest, RestoreTarget::Lsn);
        // The primary may run on, so the commits that it makes from now on do not count.
        let began = LogTime(clock::wall().as_micros() as u64);
        let mut has_more = true;
        while has_more {
            let has_applied = self.follower.apply_next(primary, &mut cursor, target, true).await?;
            let replica = &self.follower.replica;
            let has_listed = cursor.last_listed() <= replica.view().lsn;
            has_more = has_applied && !(has_listed && to_lsn.is_none() && replica.published().agreed().terms().at > began);
        }
        Ok(())
    }

    /// Looks at the primary's object store. Fails if the primary evidently takes commits, unless `force` is set.
    async fn judge(&self, primary: &Primary, force: bool) -> Result<Verdict, SwitchError> {
        let (demoted, heartbeat) = match self.look(primary).await {
            Ok(found) => found,
            Err(reason) => return Ok(Verdict::Lost(reason)),
        };
        // A deposed leader of the primary may have left its mark after the demotion was undone.
        let known = heartbeat.map_or(Lsn(0), |(heartbeat, _)| heartbeat.lsn).max(self.follower.replica.view().lsn);
        if let Some(last) = demoted.filter(|last| *last >= known) {
            return Ok(Verdict::Demoted(last));
        }
        let Some((first, since)) = heartbeat.filter(|_| !force) else { return Ok(Verdict::Silent) };
        while clock::since(since) < SILENCE_MAX {
            clock::sleep(heartbeats::POLL).await;
            match self.look(primary).await {
                Ok((_, Some((later, _)))) if later != first => {
                    let reason = "the primary still runs. Switch without loss by `quire admin demote` there, stop it, or say --force";
                    return Err(SwitchError::Refused(reason.into()));
                }
                Ok(_) => {}
                Err(reason) => return Ok(Verdict::Lost(reason)),
            }
        }
        Ok(Verdict::Silent)
    }

    /// Reads the primary's mark of a demotion and its heartbeat. The error says why its store has not answered in time.
    async fn look(&self, primary: &Primary) -> Result<(Option<Lsn>, Option<(Heartbeat, Instant)>), String> {
        let marks = folder(&self.follower.replica.published().primary_log());
        let read = || async {
            let (marks, heartbeat) = futures::future::join(primary.objects.list(&marks), self.follower.read_heartbeat(primary)).await;
            let lsn_of = |key: &str| u64::from_str_radix(key.rsplit_once('/')?.1, 16).ok().map(Lsn);
            Ok::<_, FollowError>((marks?.iter().filter_map(|mark| lsn_of(&mark.key)).max(), heartbeat?))
        };
        let mut reason = "no answer".to_string();
        let mut reads = FuturesUnordered::new();
        let began = clock::now();
        // One slow or failed request must not pass for a lost store, so further ones go out meanwhile.
        while clock::since(began) < LOST_AFTER {
            reads.push(read().boxed());
            let mut next_due = std::pin::pin!(clock::sleep(ASK_AGAIN_AFTER));
            loop {
                tokio::select! {
                    biased;
                    Some(found) = reads.next() => match found {
                        Ok(found) => return Ok(found),
                        Err(error) => reason = error.to_string(),
                    },
                    () = &mut next_due => break,
                }
            }
        }
        Err(reason)
    }
}
