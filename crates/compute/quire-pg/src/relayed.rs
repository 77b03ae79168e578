//! The compute node's side of sessions that a proxy relays, and the control messages that proxy and node add to PostgreSQL's protocol.
//!
//! The proxy has already authenticated the client. It sends a [`Hello`] and the session's state, and the node answers [`ACCEPTED`] or an
//! error. From then on the connection carries the client's messages. The node adds what the proxy needs to move the session at any time.

use std::net::SocketAddr;
use std::sync::Arc;

use bytes::{BufMut, Bytes};
use quire_client::is_same_secret;
use quire_error::sqlstate;
use quire_kit::clock;
use quire_sql::{Encryption, Login, Session, SessionOptions, SqlError, StateEntry, TransactionStatus, is_handed_over};
use serde::{Deserialize, Serialize};

use crate::connection::Connection;
use crate::place::RunOn;
use crate::serve::{ServerState, SessionPermit};
use crate::session_state::{LARGE_STATE, State, StateAccount};
use crate::startup::{ClientInfo, open_session, refuse, send_login_success, shutting_down};
use crate::stream::Stream;
use crate::wire::{Wire, WireError, protocol_violation};

/// The type byte of control messages between proxy and node, which PostgreSQL does not use. The first byte of the body is the subtype.
pub(crate) const CONTROL: u8 = b'x';
/// The control message from proxy to node that opens a session: a [`Hello`] as JSON.
pub(crate) const HELLO: u8 = b'H';
/// The control message, sent in both directions, with one entry of the session's state: its key, a zero byte and its value.
pub(crate) const STATE: u8 = b'S';
/// The control message by which a node confirms that the session is open. A further byte says that the node knows [`HAND_OVER`].
pub(crate) const ACCEPTED: u8 = b'A';
/// The control message from node to proxy with the reason why the session cannot move to another node. An empty reason means that it can
/// move again.
pub(crate) const PIN: u8 = b'P';
/// The control message from node to proxy before each ReadyForQuery. Its eight bytes hold the number of client messages that the node has
/// read, without [Flush and COPY messages](is_counted).
pub(crate) const ANSWERED: u8 = b'R';
/// The control message by which a node announces that it ends the session deliberately, before it sends the client the reason.
pub(crate) const ENDED: u8 = b'E';
/// The control message by which a proxy asks for what pins an idle session. The node answers with [`PINNED_STATE`] messages and [`HANDED`].
/// It then sends nothing until the proxy sends [`RESUME`] or Terminate.
pub(crate) const HAND_OVER: u8 = b'M';
/// The control message from node to proxy with a state entry that the next node needs, and that the proxy does not keep.
pub(crate) const PINNED_STATE: u8 = b'C';
/// The control message that ends a node's answer to [`HAND_OVER`]. Its byte is 1 if the session can move, and 0 if not.
pub(crate) const HANDED: u8 = b'D';
/// The control message by which a proxy says that the session stays after a [`HAND_OVER`].
pub(crate) const RESUME: u8 = b'G';

/// The size limit of the proxy's first message to a node ([`Hello`]). A startup packet has at most 10,000 bytes, and JSON takes up to six
/// bytes for each.
const HELLO_BYTES_MAX: usize = 128 << 10;
/// The size limit of one session state entry. It is this large because a proxy of an earlier version does not limit the state.
const ENTRY_BYTES_MAX: usize = i32::MAX as usize;

/// Whether a client message of this type is answered by the next ReadyForQuery. Leftover COPY messages and Flush are not, since they may
/// arrive after it.
pub(crate) fn is_counted(kind: u8) -> bool {
    !matches!(kind, b'd' | b'c' | b'f' | b'H')
}

pub(crate) fn put_control(output: &mut impl BufMut, kind: u8, parts: &[&[u8]]) {
    output.put_u8(CONTROL);
    output.put_u32(5 + parts.iter().map(|part| part.len() as u32).sum::<u32>());
    output.put_u8(kind);
    parts.iter().for_each(|part| output.put_slice(part));
}

pub(crate) fn put_state(output: &mut impl BufMut, key: &str, value: &[u8]) {
    put_control(output, STATE, &[key.as_bytes(), &[0], value]);
}

pub(crate) fn state_entry(payload: &[u8]) -> Option<StateEntry> {
    let end = payload.iter().position(|byte| *byte == 0)?;
    Some((String::from_utf8(payload[..end].to_vec()).ok()?, payload[end + 1..].to_vec()))
}

/// The proxy's first message to a node, which identifies the client and its session. Other versions of Quire read it, so a new field needs
/// a default.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Hello {
    /// The node's secret token, from the node list.
    pub(crate) token: String,
    pub(crate) proxy: String,
    /// Whether the proxy authenticates clients with an admin password file, and whether with a file of HBA rules.
    pub(crate) checks: (bool, bool),
    pub(crate) user: String,
    /// The id of the role that the proxy authenticated. A proxy of an earlier version omits it.
    pub(crate) role: Option<u32>,
    pub(crate) database: String,
    pub(crate) parameters: Vec<(String, String)>,
    pub(crate) group: String,
    pub(crate) client: Option<SocketAddr>,
    pub(crate) local: Option<SocketAddr>,
    pub(crate) encryption: Option<Encryption>,
    pub(crate) offers_tls: bool,
    pub(crate) pid: i32,
    pub(crate) secret: Vec<u8>,
    pub(crate) is_monitor: bool,
    /// The number of session state entries that the proxy sends after this message. If there are any, the session is resumed from another
    /// node and the client is not greeted again.
    pub(crate) entries: usize,
    /// Set if the session lost a transaction block with its previous node. The value is whether the client has yet to be told.
    pub(crate) lost_block: Option<bool>,
    /// Whether the proxy may send [`HAND_OVER`], and keeps its clients from sending control messages.
    pub(crate) hands_over: bool,
    /// Whether the role was a superuser at login, so that the session may take a reserved place also after a move.
    pub(crate) is_superuser: bool,
    /// The incarnation of the node that the proxy expels if it loses the session.
    pub(crate) incarnation: Option<quire_types::Incarnation>,
    /// Whether the session says when it is as new, so that it can serve another request over HTTP.
    pub(crate) is_reusable: bool,
}

impl Hello {
    /// Builds the message with which a proxy opens a session on a node, for a client that this process has authenticated.
    pub(crate) fn of(shared: &ServerState, options: SessionOptions) -> Hello {
        let (role, is_superuser) = (options.login.as_ref().and_then(Login::role_id), options.is_superuser());
        let SessionOptions { user, database, parameters, group, local, encryption, offers_tls, is_monitor, .. } = options;
        let (client, pid, secret) = (options.peer.parse().ok(), options.backend_pid, options.cancel_secret);
        let (proxy, checks) = (shared.node.name.clone(), shared.access.checks());
        Hello {
            proxy,
            checks,
            user,
            role,
            database,
            parameters,
            group,
            client,
            local,
            encryption,
            offers_tls,
            pid,
            secret,
            is_monitor,
            hands_over: true,
            is_superuser,
            ..Hello::default()
        }
    }
}

/// Serves a peer-port connection that carries a relayed session.
pub(crate) async fn serve_connection(shared: &Arc<ServerState>, connection: quire_link::Connection) {
    let mut wire = Wire::over(match connection {
        quire_link::Connection::Plain(stream) => Stream::Clear(stream),
        quire_link::Connection::Encrypted(stream, _) => Stream::Encrypted(stream),
    });
    let opened = clock::timeout(shared.options.startup_timeout, Box::pin(open(shared, &mut wire))).await;
    match opened.unwrap_or_else(|_| Err(protocol_violation("no startup packet in time"))) {
        Ok((session, place, client_info, relayed)) => {
            let mut connection = Connection::new(shared.clone(), wire, session, client_info);
            if relayed.is_reusable {
                connection.allow_reuse();
            }
            connection.relayed = Some(relayed);
            let ended = connection.run().await;
            // The proxy sends the next session as soon as this connection is closed.
            drop(place);
            connection.end(ended).await;
        }
        Err(error) => refuse(wire, error).await,
    }
}

async fn read(wire: &mut Wire, kind: u8, bytes_max: usize) -> Result<Bytes, WireError> {
    let body = wire.read_control(bytes_max).await?;
    if body.first() == Some(&kind) { Ok(body.slice(1..)) } else { Err(protocol_violation("this port is for Quire's own nodes")) }
}

async fn open(shared: &Arc<ServerState>, wire: &mut Wire) -> Result<(Session, Option<SessionPermit>, ClientInfo, RelayedState), WireError> {
    let hello = read(wire, HELLO, HELLO_BYTES_MAX).await?;
    let hello: Hello = serde_json::from_slice(&hello).map_err(|error| protocol_violation(format!("invalid startup packet: {error}")))?;
    check(shared, &hello).map_err(WireError::Protocol)?;
    let mut state = vec![];
    for _ in 0..hello.entries {
        state
            .push(state_entry(&read(wire, STATE, ENTRY_BYTES_MAX).await?).ok_or_else(|| protocol_violation("invalid state of a session"))?);
    }
    // A proxy has counted its parked sessions as its clients.
    let take_place = |is_superuser| shared.proxy.is_none().then(|| shared.place(is_superuser)).transpose();
    wire.takes_controls = hello.hands_over;
    let Hello { user, database, parameters, group, client, local, encryption, offers_tls, pid, secret, is_monitor, .. } = hello;
    let peer = client.ok_or_else(|| protocol_violation("the session has no client"))?;
    let client_info = ClientInfo { user: user.clone(), database: database.clone(), peer, pid };
    let mut options = SessionOptions {
        user,
        database,
        parameters,
        peer: peer.to_string(),
        local,
        encryption,
        offers_tls,
        connections_max: shared.options.connections_max,
        postgres_version: shared.options.postgres_version,
        keepalive: wire.keepalive,
        backend_pid: pid,
        cancel_secret: secret.clone(),
        group,
        proxy: Some(hello.proxy),
        incarnation: hello.incarnation,
        is_monitor,
        ..SessionOptions::default()
    };
    let (place, mut session) = if state.is_empty() {
        // The console's own sessions report on an outage.
        let login = if is_monitor { shared.engine.login(&options.user) } else { shared.engine.login_if_available(&options.user) };
        let login = login.await.map_err(WireError::Protocol)?;
        if hello.role.is_some_and(|role| Some(role) != login.role_id()) {
            return Err(WireError::Protocol(SqlError::new(
                sqlstate::INVALID_AUTHORIZATION_SPECIFICATION,
                "the role has changed since the login",
            )));
        }
        options.login = Some(login);
        (take_place(options.is_superuser())?, open_session(shared, options).await?)
    } else {
        (take_place(hello.is_superuser)?, quire_sql::resume_session(&shared.engine, options, &state).await.map_err(WireError::Protocol)?)
    };
    state.retain(|entry| !is_handed_over(entry));
    put_control(&mut wire.output, ACCEPTED, &[&[1]]);
    if state.is_empty() {
        send_login_success(wire, &session, pid, secret);
    }
    hello.lost_block.into_iter().for_each(|is_untold| session.lose_block(is_untold));
    let relayed =
        RelayedState { pin: None, state: StateAccount::new(&state), was_ready: !state.is_empty(), is_reusable: hello.is_reusable };
    Ok((session, place, client_info, relayed))
}

fn check(shared: &ServerState, hello: &Hello) -> Result<(), SqlError> {
    if !is_same_secret(hello.token.as_bytes(), shared.node.token.as_bytes()) {
        // A node that has taken over another node's address may briefly receive that node's sessions.
        return Err(SqlError::new(sqlstate::CANNOT_CONNECT_NOW, "the token is not this node's"));
    }
    let ((has_password, has_rules), (asks_password, asks_rules)) = (hello.checks, shared.access.checks());
    if asks_password && !has_password || asks_rules && !has_rules {
        return Err(SqlError::new(sqlstate::INVALID_AUTHORIZATION_SPECIFICATION, "the proxy checks less than the compute node asks for")
            .with_hint("Give the proxy the --admin-password-file and --hba-file that compute nodes have."));
    }
    if shared.proxy.is_none() && shared.stop.drain.is_triggered() {
        return Err(SqlError::new(sqlstate::CANNOT_CONNECT_NOW, shutting_down().into_fields().message));
    }
    Ok(())
}

/// The session state that a connection has reported to its proxy, and the reported reason why the session cannot move.
pub(crate) struct RelayedState {
    pin: Option<&'static str>,
    state: StateAccount,
    /// Whether the client has already received its ReadyForQuery from the session's previous node.
    pub(crate) was_ready: bool,
    is_reusable: bool,
}

impl Connection {
    /// Answers [`HAND_OVER`], and waits for the proxy's decision. Returns whether the session has left.
    pub(crate) async fn hand_over(&mut self) -> Result<bool, WireError> {
        let mut entries = None;
        if self.has_sent_whole_state() && self.session.transaction_status() == TransactionStatus::Idle {
            let handover = self.guarded(RunOn::StatementThreads, |session| session.hand_over()).await?;
            // An error means that the session has lost its locks or notifications.
            if let Some(handover) = handover.map_err(WireError::Protocol)? {
                self.send_these_notifications(handover.notifications);
                // The queries of held cursors have run to their ends, and may have changed the state, such as a sequence's current value.
                self.send_state_to_proxy();
                entries = Some(handover.entries).filter(|entries| self.has_sent_whole_state() && State::can_hold(entries));
            }
        }
        for (key, value) in entries.iter().flatten() {
            put_control(&mut self.wire.output, PINNED_STATE, &[key.as_bytes(), &[0], value]);
        }
        put_control(&mut self.wire.output, HANDED, &[&[u8::from(entries.is_some())]]);
        self.wire.flush().await?;
        let decision = tokio::select! {
            biased;
            incoming = self.wire.read() => incoming?,
            error = self.session.is_to_end() => return Err(WireError::Protocol(error)),
        };
        let has_left = decision.is_none_or(|incoming| incoming.control != Some(RESUME));
        if has_left {
            self.session.complete_handover().await;
        }
        Ok(has_left)
    }

    fn has_sent_whole_state(&self) -> bool {
        self.relayed.as_ref().is_some_and(|relayed| !relayed.state.withholds())
    }

    /// If a proxy relays the session, sends that proxy any changes to the session's state and to the reason why the session cannot move to
    /// another node.
    pub(crate) fn send_state_to_proxy(&mut self) {
        let Some(relayed) = &mut self.relayed else { return };
        let entries = relayed.state.entries_to_send(self.session.take_state_changes());
        let pin = self.session.pin(relayed.state.withholds().then_some(LARGE_STATE));
        let has_changed = std::mem::replace(&mut relayed.pin, pin) != pin;
        // The node may be lost between two messages, and the proxy must not move a state that lacks an entry.
        if let Some(pin) = pin.filter(|_| has_changed) {
            put_control(&mut self.wire.output, PIN, &[pin.as_bytes()]);
        }
        for (key, value) in entries {
            put_state(&mut self.wire.output, &key, &value);
        }
        if has_changed && pin.is_none() {
            put_control(&mut self.wire.output, PIN, &[]);
        }
    }
}
