//! Creates, copies, acquires and drops replication slots.
//!
//! A change of a slot is a commit of its own, which no ROLLBACK undoes. The callers check the role, with [`check_may_replicate`]. A session
//! that loses the lock on a slot is terminated like one that loses an advisory lock: see `Session::is_to_end`.

use std::sync::Arc;
use std::time::Duration;

use quire_changes::Progress;
use quire_client::{ClientError, StorageClient, View};
use quire_error::sqlstate;
use quire_kit::{clock, random};
use quire_types::{Access, Incarnation, LogTime, Plugin, RoleId, SLOTS_MAX, Slot, SlotChange, SlotLoss, StreamPosition};

use crate::SqlError;
use crate::base::errors::{client_error, outcome_error};
use crate::planner::statement_context::StatementContext;
use crate::transaction::slots::{SlotLock, active_slots, change_slot, commit_slot_change};

/// The feature level from which the log has slots.
const SLOTS_LEVEL: u32 = 10;
/// The feature level from which a slot may have another plugin than `pgoutput`.
const PLUGINS_LEVEL: u32 = 11;
/// The longest name of a slot, as in PostgreSQL.
const NAME_BYTES_MAX: usize = 63;
/// The pause before a slot is tried again that was locked, but whose holder is not listed. A new leader takes moments to learn all locks.
const RETRY_DELAY: Duration = Duration::from_millis(20);

/// Fails with 42501 unless the role has REPLICATION or is a superuser.
pub(crate) fn check_may_replicate(access: &Access, role: RoleId) -> Result<(), SqlError> {
    match access.is_superuser(role) || access.roles.get(&role).is_some_and(|role| role.replicates) {
        true => Ok(()),
        false => Err(SqlError::new(sqlstate::INSUFFICIENT_PRIVILEGE, "must be superuser or replication role to use replication slots")),
    }
}

/// Returns the error 55000 for a slot that has been invalidated.
pub(super) fn lost_slot(name: &str, loss: &SlotLoss) -> SqlError {
    SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, format!("can no longer get changes from replication slot \"{name}\""))
        .with_detail(loss.detail.clone())
}

/// The options of a slot that is to be created.
#[derive(Clone, Copy)]
pub(crate) struct NewSlot<'a> {
    pub(crate) name: &'a str,
    pub(crate) plugin: &'a str,
    pub(crate) is_temporary: bool,
    pub(crate) has_two_phase: bool,
    pub(crate) has_failover: bool,
}

/// A slot that is active for this session until the value is dropped. A temporary slot stays active until its session ends.
pub(crate) struct HeldSlot {
    /// The slot's state when it was acquired.
    pub(crate) slot: Arc<Slot>,
    client: StorageClient,
    /// The incarnation of the node that the changes of the slot name.
    incarnation: Option<Incarnation>,
    lock: SlotLock,
}

impl HeldSlot {
    /// Records that the consumer has everything up to `position`. `restart` is a point at or before that position; with `None` the slot
    /// restarts where it did before.
    pub(crate) async fn confirm(&self, position: StreamPosition, restart: Option<Progress>) -> Result<(), SqlError> {
        let Slot { name, id, .. } = &*self.slot;
        let (restart, restart_at) = restart.map_or((self.slot.restart, self.slot.restart_at), |restart| (restart.lsn, restart.at));
        change_slot(
            &self.client,
            self.incarnation,
            SlotChange::Confirm { name: name.clone(), id: *id, confirmed: position, restart, restart_at },
        )
        .await
    }

    /// Returns the slot's state in a view of the log. Fails with 42704 if the slot has been dropped, and with 55000 if it is invalidated.
    pub(crate) fn state_in(&self, view: &View) -> Result<Arc<Slot>, SqlError> {
        let slot = view.stream.slots.get(&self.slot.name).filter(|slot| slot.id == self.slot.id);
        let slot = slot.ok_or_else(|| missing_slot(&self.slot.name))?;
        slot.loss.as_ref().map_or_else(|| Ok(slot.clone()), |loss| Err(lost_slot(&slot.name, loss)))
    }

    /// Makes the slot inactive, and waits until sessions of all nodes can acquire it. Dropping the value does the same without waiting.
    pub(crate) async fn release(self) {
        self.lock.release().await;
    }
}

/// Returns the point at which a current snapshot is. A view has no time, so this node's clock stands in for the log's.
pub(super) fn progress_at(view: &View) -> Progress {
    Progress { position: view.stream.position, lsn: view.lsn, at: LogTime(clock::wall().as_micros() as u64) }
}

/// Creates a slot. Returns it with a view, of all databases, that has exactly the commits that the slot will not send. The slot's
/// `confirmed` is the position of that view.
pub(crate) async fn create_slot(cx: &StatementContext, new: NewSlot<'_>) -> Result<(HeldSlot, Arc<View>), SqlError> {
    let (mut held, view) = Box::pin(add_slot(cx, new, None)).await?;
    // The consumer copies the tables at this view, and then streams from it.
    cx.engine.client.expect_as_past(&view);
    // The slot moves up to the snapshot, which is cheaper than building the view of the slot's own LSN.
    if view.stream.is_behind(&held.slot) {
        let now = progress_at(&view);
        held.confirm(now.position, Some(now)).await?;
        held.slot = Arc::new(Slot { confirmed: now.position, restart: now.lsn, restart_at: now.at, ..Slot::clone(&held.slot) });
    }
    Ok((held, view))
}

/// Creates a slot at the position of the slot `source`. Without `is_temporary` or `plugin`, the copy has those of the source.
pub(super) async fn copy_slot(
    cx: &StatementContext,
    source: &str,
    name: &str,
    is_temporary: Option<bool>,
    plugin: Option<&str>,
) -> Result<HeldSlot, SqlError> {
    let source = find_slot(cx, source).await?;
    if let Some(loss) = &source.loss {
        let message = format!("cannot copy invalidated replication slot \"{}\"", source.name);
        return Err(SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message).with_detail(loss.detail.clone()));
    }
    check_database(cx, &source)?;
    let plugin = plugin.unwrap_or(source.plugin.name());
    let new =
        NewSlot { name, plugin, is_temporary: is_temporary.unwrap_or(source.is_temporary), has_two_phase: false, has_failover: false };
    Ok(Box::pin(add_slot(cx, new, Some(source.name.clone()))).await?.0)
}

async fn add_slot(cx: &StatementContext, new: NewSlot<'_>, copy_of: Option<String>) -> Result<(HeldSlot, Arc<View>), SqlError> {
    let (client, NewSlot { name, is_temporary, has_failover, .. }) = (&cx.engine.client, new);
    check_name(name)?;
    let before = client.snapshot().await.map_err(client_error)?;
    check_primary(&before)?;
    check_room(&before, name)?;
    let plugin = check_options(new)?;
    let level = if plugin == Plugin::Pgoutput { SLOTS_LEVEL } else { PLUGINS_LEVEL };
    if client.level().await.map_err(client_error)? < level {
        let reason = format!("replication slots need feature level {level} of the log for {}", plugin.name());
        return Err(client_error(ClientError::NotYet { reason }));
    }
    let id = random::u64();
    let incarnation = incarnation_of(cx);
    let lock = SlotLock::take(client, id, cx.cell.backend_pid(), None).await?;
    let lock = lock.ok_or_else(|| SqlError::internal("the id of a new replication slot is locked"))?;
    let create =
        SlotChange::Create { name: name.to_string(), id, database: cx.cell.database(), plugin, is_temporary, has_failover, copy_of };
    let outcome = commit_slot_change(client, incarnation, create).await?;
    let view = client.snapshot().await.map_err(client_error)?;
    if outcome.committed().is_none() {
        check_room(&view, name)?;
        return Err(outcome_error(&outcome, |_| None));
    }
    let slot = view.stream.slots.get(name).filter(|slot| slot.id == id).ok_or_else(|| missing_slot(name))?.clone();
    if is_temporary {
        cx.cell.advisory_locks.temporary_slots().insert(&slot, lock.clone());
    }
    Ok((HeldSlot { slot, client: client.clone(), incarnation, lock }, view))
}

/// Makes a slot active in order to read from it. Fails with 42704 if it does not exist, with 55006 if it is active, and with 55000 if it
/// belongs to another database or is invalidated.
pub(crate) async fn acquire_slot(cx: &StatementContext, name: &str) -> Result<HeldSlot, SqlError> {
    let before = Box::pin(cx.engine.client.snapshot()).await.map_err(client_error)?;
    check_primary(&before)?;
    let slot = before.stream.slots.get(name).cloned().ok_or_else(|| missing_slot(name))?;
    check_database(cx, &slot)?;
    let mut held = Box::pin(lock_slot(cx, slot, false)).await?;
    // The last holder may have moved the slot until it let go.
    let view = held.client.snapshot().await.map_err(client_error)?;
    held.slot = held.state_in(&view)?;
    Ok(held)
}

/// Drops a slot of any database. An active slot is waited for if `waits`, and otherwise gives 55006.
pub(crate) async fn drop_slot(cx: &StatementContext, name: &str, waits: bool) -> Result<(), SqlError> {
    let held = Box::pin(lock_slot(cx, find_slot(cx, name).await?, waits)).await?;
    let id = held.slot.id;
    if find_slot(cx, name).await?.id != id {
        return Err(missing_slot(name));
    }
    change_slot(&held.client, held.incarnation, SlotChange::Drop { name: name.to_string(), id }).await?;
    cx.cell.advisory_locks.temporary_slots().remove(id);
    Ok(())
}

async fn find_slot(cx: &StatementContext, name: &str) -> Result<Arc<Slot>, SqlError> {
    let view = Box::pin(cx.engine.client.snapshot()).await.map_err(client_error)?;
    view.stream.slots.get(name).cloned().ok_or_else(|| missing_slot(name))
}

async fn lock_slot(cx: &StatementContext, slot: Arc<Slot>, waits: bool) -> Result<HeldSlot, SqlError> {
    let (client, deadlock_timeout) = (cx.engine.client.clone(), waits.then(|| cx.in_force().deadlock_timeout));
    let incarnation = incarnation_of(cx);
    if let Some(lock) = cx.cell.advisory_locks.temporary_slots().lock_of(slot.id) {
        return Ok(HeldSlot { slot, client, incarnation, lock });
    }
    loop {
        if let Some(lock) = SlotLock::take(&client, slot.id, cx.cell.backend_pid(), deadlock_timeout).await? {
            return Ok(HeldSlot { slot, client, incarnation, lock });
        }
        // If the holder has let go meanwhile, the lock is tried again.
        if let Some((_, pid)) = active_slots(&client).await?.into_iter().find(|(id, _)| *id == slot.id) {
            return Err(SqlError::new(sqlstate::OBJECT_IN_USE, format!("replication slot \"{}\" is active for PID {pid}", slot.name)));
        }
        clock::sleep(RETRY_DELAY).await;
    }
}

/// Returns the incarnation of the node that the session's transaction names. A replication command may have no transaction.
fn incarnation_of(cx: &StatementContext) -> Option<Incarnation> {
    let locks = cx.cell.get().locks;
    if locks.is_open() { locks.incarnation() } else { cx.cell.advisory_locks.incarnation() }
}

fn missing_slot(name: &str) -> SqlError {
    SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("replication slot \"{name}\" does not exist"))
}

/// Fails with 0A000 on a standby or a demoted database, where no slot can move.
fn check_primary(view: &View) -> Result<(), SqlError> {
    if view.standby_at.is_some() {
        return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, "logical decoding cannot be used while in recovery"));
    }
    Ok(())
}

fn check_database(cx: &StatementContext, slot: &Slot) -> Result<(), SqlError> {
    if slot.database == cx.cell.database() {
        return Ok(());
    }
    let message = format!("replication slot \"{}\" was not created in this database", slot.name);
    Err(SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message))
}

fn check_name(name: &str) -> Result<(), SqlError> {
    let refusal = |code, problem: &str| SqlError::new(code, format!("replication slot name \"{name}\" {problem}"));
    if name.is_empty() {
        Err(refusal(sqlstate::INVALID_NAME, "is too short"))
    } else if name.len() > NAME_BYTES_MAX {
        Err(refusal(sqlstate::NAME_TOO_LONG, "is too long"))
    } else if !name.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'_')) {
        Err(refusal(sqlstate::INVALID_NAME, "contains invalid character")
            .with_hint("Replication slot names may only contain lower case letters, numbers, and the underscore character."))
    } else {
        Ok(())
    }
}

/// Fails if the name is taken or the cluster has as many slots as it may.
fn check_room(view: &View, name: &str) -> Result<(), SqlError> {
    if view.stream.slots.contains_key(name) {
        Err(SqlError::new(sqlstate::DUPLICATE_OBJECT, format!("replication slot \"{name}\" already exists")))
    } else if view.stream.slots.len() >= SLOTS_MAX {
        Err(SqlError::new(sqlstate::CONFIGURATION_LIMIT_EXCEEDED, "all replication slots are in use")
            .with_hint(format!("Free one. A cluster has at most {SLOTS_MAX}.")))
    } else {
        Ok(())
    }
}

/// Checks the options of a new slot, and returns its plugin.
fn check_options(new: NewSlot<'_>) -> Result<Plugin, SqlError> {
    let Some(plugin) = Plugin::named(new.plugin) else {
        return Err(SqlError::new(
            sqlstate::UNDEFINED_FILE,
            format!("could not access file \"{}\": No such file or directory", new.plugin),
        )
        .with_hint(format!("The output plugins are {}.", Plugin::ALL.map(Plugin::name).join(", "))));
    };
    if new.has_two_phase {
        Err(SqlError::unsupported("decoding of prepared transactions"))
    } else if new.has_failover && new.is_temporary {
        Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, "cannot enable failover for a temporary replication slot"))
    } else {
        Ok(plugin)
    }
}
