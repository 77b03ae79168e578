//! LISTEN and NOTIFY on a compute node: the channels of each session, and the notifications waiting for it.
//!
//! NOTIFY goes into the log with its transaction. After the commit, storage sends it to each compute node that has listeners
//! (`quire_client::Listening`): one stream for all its sessions, in commit order. A session's client receives it when the session is idle.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use quire_client::{NotificationSubscription, NotificationsMissed, StorageClient};
use quire_error::{SqlError, sqlstate};
use quire_kit::{clock, threads};
use quire_types::{DatabaseId, Lsn, Notification};
use tokio::sync::{Notify, watch};

/// The most bytes of notifications that are queued for one client. Beyond that its session ends, so that the node does not run out of
/// memory.
const WAITING_BYTES_MAX: usize = 64 << 20;
/// How long a COMMIT waits so that a listening session gets its own notifications with the reply. Slower ones arrive afterwards.
const OWN_MAX: Duration = Duration::from_secs(1);

/// A LISTEN or UNLISTEN command, which takes effect when its transaction commits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ListenCommand {
    /// LISTEN on a channel.
    Listen(String),
    /// UNLISTEN of a channel.
    Unlisten(String),
    /// UNLISTEN of all channels.
    UnlistenAll,
}

/// The channels of a session that moves to another node, each with the LSN up to which its client has received the notifications.
#[derive(serde::Serialize, serde::Deserialize)]
pub struct ListenPosition(BTreeMap<String, u64>);

/// The sessions of a compute node that listen for notifications.
#[derive(Default)]
pub struct Listeners {
    state: Mutex<ListenerState>,
    /// The LSN up to which notifications have been queued for the listening sessions.
    heard: watch::Sender<Lsn>,
}

#[derive(Default)]
struct ListenerState {
    inboxes: Vec<Weak<Inbox>>,
    /// Whether a task receives notifications from storage. It runs as long as any session listens.
    is_open: bool,
}

impl Listeners {
    /// Registers a session's inbox for the notifications from the storage client's last snapshot on.
    pub fn enter(self: &Arc<Self>, client: &StorageClient, inbox: &Arc<Inbox>) -> Result<(), NotificationsMissed> {
        self.register(&mut self.state.lock(), client, inbox)
    }

    fn register(
        self: &Arc<Self>,
        state: &mut ListenerState,
        client: &StorageClient,
        inbox: &Arc<Inbox>,
    ) -> Result<(), NotificationsMissed> {
        if !state.is_open {
            let listening = client.listening()?;
            state.is_open = true;
            self.heard.send_modify(|heard| *heard = listening.heard().max(*heard));
            threads::serve("notifications", hear(self.clone(), listening));
        }
        let is_new = !state.inboxes.iter().any(|entered| std::ptr::eq(entered.as_ptr(), Arc::as_ptr(inbox)));
        if is_new {
            state.inboxes.push(Arc::downgrade(inbox));
        }
        Ok(())
    }

    /// Takes a session's queued notifications, and returns them with the position from which another node continues.
    pub fn hand_over(&self, inbox: &Inbox) -> Result<(Vec<Notification>, ListenPosition), SqlError> {
        let _undisturbed = self.state.lock();
        let (queued, heard) = (inbox.take()?, *self.heard.borrow());
        Ok((queued, ListenPosition(inbox.state.lock().channels.iter().map(|(name, since)| (name.clone(), heard.max(*since).0)).collect())))
    }

    /// Lets a session from another node listen on from its position there, without a gap or a repetition.
    pub async fn take_over(
        self: &Arc<Self>,
        client: &StorageClient,
        (inbox, database): (&Arc<Inbox>, DatabaseId),
        ListenPosition(channels): ListenPosition,
    ) -> Result<(), NotificationsMissed> {
        // The node's stream brings what comes after `joined`, and a stream of the session's own brings what came before.
        let joined = {
            let mut state = self.state.lock();
            self.register(&mut state, client, inbox)?;
            let (joined, mut own) = (*self.heard.borrow(), inbox.state.lock());
            own.database = database;
            own.channels = channels.iter().map(|(name, since)| (name.clone(), joined.max(Lsn(*since)))).collect();
            joined
        };
        let mut earlier = client.listening()?.after(channels.values().min().map_or(joined, |since| Lsn(*since)));
        let mut missed = vec![];
        while earlier.heard() < joined {
            let (lsn, told) = earlier.next().await?;
            let is_missed =
                |told: &Notification| told.database == database && channels.get(&told.channel).is_some_and(|since| lsn.0 > *since);
            missed.extend(told.into_iter().filter(|told| lsn <= joined && is_missed(told)));
        }
        let mut own = inbox.state.lock();
        own.notifications.splice(..0, missed);
        own.tidy();
        Ok(())
    }

    /// Delivers a commit's notifications to the listening sessions. Returns false when none listens any more, which ends the task that
    /// receives notifications.
    fn deliver(&self, lsn: Lsn, notifications: &[Notification]) -> bool {
        let mut state = self.state.lock();
        state.inboxes.retain(|inbox| inbox.upgrade().is_some_and(|inbox| inbox.put(lsn, notifications)));
        self.heard.send_modify(|heard| *heard = lsn.max(*heard));
        state.is_open = !state.inboxes.is_empty();
        state.is_open
    }

    /// Ends all listening sessions, because they may have missed notifications.
    fn end(&self, missed: &NotificationsMissed) {
        let mut state = self.state.lock();
        let inboxes: Vec<Arc<Inbox>> = std::mem::take(&mut state.inboxes).iter().filter_map(Weak::upgrade).collect();
        state.is_open = false;
        tracing::warn!(sessions = inboxes.len(), reason = %missed, "sessions that listen end, since they may have missed notifications");
        inboxes.iter().for_each(|inbox| inbox.end("terminating connection because notifications may have been missed"));
    }

    /// Waits until the notifications of the commit at `lsn` are queued for the listening sessions, for at most [`OWN_MAX`].
    pub async fn heard(&self, lsn: Lsn) {
        let mut heard = self.heard.subscribe();
        let _late = clock::timeout(OWN_MAX, heard.wait_for(|heard| *heard >= lsn)).await;
    }
}

async fn hear(listeners: Arc<Listeners>, mut listening: NotificationSubscription) {
    loop {
        match listening.next().await {
            Ok((lsn, notifications)) if listeners.deliver(lsn, &notifications) => {}
            Ok(_) => return,
            Err(missed) => return listeners.end(&missed),
        }
    }
}

/// A session's notification channels, and the notifications that wait for its client.
#[derive(Default)]
pub struct Inbox {
    state: Mutex<InboxState>,
    arrived: Notify,
}

#[derive(Default)]
struct InboxState {
    /// The channels that the session listens on, each with the LSN after which its notifications count.
    channels: BTreeMap<String, Lsn>,
    /// Whether a transaction with LISTEN or UNLISTEN is about to commit.
    is_changing: bool,
    notifications: Vec<Notification>,
    bytes: usize,
    end: Option<SqlError>,
    database: DatabaseId,
}

impl InboxState {
    /// Drops the queued notifications of channels that the session no longer listens on.
    fn tidy(&mut self) {
        self.notifications.retain(|told| self.channels.contains_key(&told.channel));
        self.bytes = self.notifications.iter().map(Notification::bytes).sum();
    }
}

/// A session's channels as they were before a transaction with LISTEN or UNLISTEN.
pub struct PreviousChannels(BTreeMap<String, Lsn>);

impl Inbox {
    /// Completes when a notification or an error is waiting for the client.
    pub async fn arrived(&self) {
        loop {
            let arrived = self.arrived.notified();
            if self.has_mail() {
                return;
            }
            arrived.await;
        }
    }

    fn has_mail(&self) -> bool {
        let state = self.state.lock();
        !state.notifications.is_empty() || state.end.is_some()
    }

    /// Takes the queued notifications in order. Fails if the session must end.
    pub fn take(&self) -> Result<Vec<Notification>, SqlError> {
        let mut state = self.state.lock();
        state.bytes = 0;
        match state.end.take() {
            Some(error) => Err(error),
            None => Ok(std::mem::take(&mut state.notifications)),
        }
    }

    pub fn listens(&self) -> bool {
        !self.state.lock().channels.is_empty()
    }

    /// Returns the names of the channels that the session listens on.
    pub fn channels(&self) -> Vec<String> {
        self.state.lock().channels.keys().cloned().collect()
    }

    pub fn listens_to_any(&self, told: &[Notification]) -> bool {
        let state = self.state.lock();
        told.iter().any(|told| state.channels.contains_key(&told.channel))
    }

    /// Provisionally applies a transaction's LISTEN commands before its commit, so that its own notifications and all after `since` are
    /// received. Returns the previous channels.
    pub fn begin(&self, database: DatabaseId, said: &[ListenCommand], since: Lsn) -> PreviousChannels {
        let mut state = self.state.lock();
        state.database = database;
        let before = PreviousChannels(state.channels.clone());
        state.is_changing = true;
        for said in said {
            if let ListenCommand::Listen(channel) = said {
                state.channels.entry(channel.clone()).or_insert(since);
            }
        }
        before
    }

    /// Applies a transaction's LISTEN and UNLISTEN commands if it has committed, and otherwise restores the previous channels.
    pub fn settle(&self, before: PreviousChannels, said: &[ListenCommand], committed: bool) {
        let mut state = self.state.lock();
        let PreviousChannels(mut channels) = before;
        for said in said.iter().filter(|_| committed) {
            match said {
                ListenCommand::Listen(channel) => {
                    let since = state.channels.get(channel).copied().unwrap_or_default();
                    channels.insert(channel.clone(), since);
                }
                ListenCommand::Unlisten(channel) => {
                    channels.remove(channel);
                }
                ListenCommand::UnlistenAll => channels.clear(),
            }
        }
        state.channels = channels;
        state.is_changing = false;
        state.tidy();
    }

    /// Stops listening on all channels, for a session that is in no transaction.
    pub fn unlisten_all(&self) {
        let mut state = self.state.lock();
        state.channels.clear();
        state.tidy();
    }

    /// Queues the notifications on the session's channels. Returns false if the session no longer listens.
    fn put(&self, lsn: Lsn, notifications: &[Notification]) -> bool {
        let mut state = self.state.lock();
        for told in notifications {
            if told.database == state.database && state.channels.get(&told.channel).is_some_and(|since| lsn > *since) {
                state.bytes += told.bytes();
                state.notifications.push(told.clone());
            }
        }
        let (has_mail, is_full) = (!state.notifications.is_empty(), state.bytes > WAITING_BYTES_MAX);
        let listens = !state.channels.is_empty() || state.is_changing;
        drop(state);
        if is_full {
            self.end("terminating connection because its client does not take its notifications");
            return false;
        }
        if has_mail {
            self.arrived.notify_one();
        }
        listens
    }

    fn end(&self, why: &'static str) {
        let mut state = self.state.lock();
        *state = InboxState { end: Some(SqlError::new(sqlstate::ADMIN_SHUTDOWN, why)), ..InboxState::default() };
        drop(state);
        self.arrived.notify_one();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn told(channel: &str, payload: &str) -> Notification {
        Notification { database: DatabaseId(0), channel: channel.into(), payload: payload.into(), pid: 1 }
    }

    fn taken(inbox: &Inbox) -> Vec<String> {
        inbox.take().expect("it goes on").into_iter().map(|told| told.payload).collect()
    }

    fn commit(inbox: &Inbox, said: &[ListenCommand], since: u64, committed: bool) {
        let before = inbox.begin(DatabaseId(0), said, Lsn(since));
        inbox.settle(before, said, committed);
    }

    #[test]
    fn a_session_hears_what_comes_after_its_listen() {
        let inbox = Inbox::default();
        commit(
            &inbox,
            &[ListenCommand::Listen("a".into()), ListenCommand::Listen("b".into()), ListenCommand::Unlisten("b".into())],
            5,
            true,
        );
        assert!(inbox.put(Lsn(5), &[told("a", "early")]));
        let elsewhere = Notification { database: DatabaseId(9), ..told("a", "of others") };
        assert!(inbox.put(Lsn(6), &[told("a", "1"), told("b", "2"), elsewhere, told("a", "3")]));
        assert_eq!(taken(&inbox), ["1", "3"]);
        commit(&inbox, &[ListenCommand::UnlistenAll], 7, true);
        assert!(!inbox.put(Lsn(8), &[told("a", "4")]));
        assert!(taken(&inbox).is_empty());
    }

    #[test]
    fn what_came_while_a_transaction_was_committing_goes_with_it() {
        let inbox = Inbox::default();
        for (committed, heard) in [(false, vec![]), (true, vec!["own".to_string()])] {
            let said = [ListenCommand::Listen("a".into())];
            let before = inbox.begin(DatabaseId(0), &said, Lsn(1));
            assert!(inbox.put(Lsn(2), &[told("a", "own")]));
            inbox.settle(before, &said, committed);
            assert_eq!(taken(&inbox), heard);
        }
    }

    #[test]
    fn a_client_that_takes_nothing_is_let_go() {
        let inbox = Inbox::default();
        commit(&inbox, &[ListenCommand::Listen("a".into())], 0, true);
        let large = told("a", &"x".repeat(WAITING_BYTES_MAX / 2));
        assert!(inbox.put(Lsn(1), std::slice::from_ref(&large)));
        assert!(!inbox.put(Lsn(2), &[large]));
        assert_eq!(inbox.take().expect_err("it ends").code, "57P01");
    }
}
