//! Opening a session on a compute node, or in the proxy's own engine.

use std::pin::pin;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use pgwire::messages::PgWireBackendMessage as Out;
use quire_client::Peer;
use quire_error::sqlstate;
use quire_kit::clock;
use quire_sql::SqlError;

use crate::fields;
use crate::frame::HEADER_BYTES;
use crate::proxy::Proxy;
use crate::proxy::balancer::NodeAssignment;
use crate::proxy::pipe::Pipe;
use crate::relayed::{ACCEPTED, CONTROL, HELLO, Hello, put_control, put_state};
use crate::serve::ServerState;
use crate::session_state::State;

/// The timeout for connecting to a compute node. A live node on the same network answers in microseconds.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a session waits for the node that it has left. That node waits at most a second for storage.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(2);
/// How often a statement that waits for a compute node retries the nodes that refused it, and checks whether starting the group has failed.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);
/// The size limit of a node's first message. An error may quote the startup packet, which has up to 10,000 bytes.
const FIRST_MESSAGE_BYTES_MAX: usize = 64 << 10;

/// The proxy's connection to a session on a compute node or in its own engine.
pub(crate) struct Upstream {
    pub(crate) pipe: Pipe,
    /// The session's assignment to a compute node, or `None` for a session in this process.
    pub(crate) seat: Option<NodeAssignment>,
    /// Whether the node can hand over what pins the session.
    pub(crate) hands_over: bool,
}

/// The error with which opening an upstream session failed.
pub(crate) struct OpenError {
    /// The encoded ErrorResponse for the client.
    pub(crate) message: Bytes,
    /// Whether the failure is specific to the node, so that another node may accept the session.
    is_of_node: bool,
}

/// Encodes an error as an ErrorResponse message.
pub(crate) fn error_message(error: &SqlError, severity: &str) -> Bytes {
    let mut message = BytesMut::new();
    Out::ErrorResponse(fields::error(error, severity)).encode(&mut message).expect("an error of the proxy's own is short");
    message.freeze()
}

/// Extracts the field of type `kind` from an ErrorResponse or NoticeResponse.
pub(crate) fn field(message: &[u8], kind: u8) -> Option<String> {
    let mut fields = message.get(HEADER_BYTES..)?.split(|byte| *byte == 0);
    fields.find_map(|field| Some(String::from_utf8_lossy(field.strip_prefix(&[kind])?).into_owned()))
}

impl From<SqlError> for OpenError {
    fn from(error: SqlError) -> OpenError {
        OpenError { message: error_message(&error, "FATAL"), is_of_node: true }
    }
}

impl Upstream {
    /// Opens a session in this process's own engine.
    pub(crate) async fn here(shared: &ServerState, hello: &Hello, state: &State) -> Result<Upstream, OpenError> {
        let own = Peer { address: shared.options.own_address.to_string(), ..shared.node.clone() };
        open(shared, &own, hello, state).await
    }

    pub(super) async fn on(shared: &ServerState, seat: NodeAssignment, hello: &Hello, state: &State) -> Result<Upstream, OpenError> {
        let opened = tokio::select! {
            opened = open(shared, &seat.peer, hello, state) => opened,
            () = seat.gone.triggered() => Err(unreachable_node(&seat.peer, "it has left the cluster").into()),
        };
        if let Err(refusal) = &opened {
            tracing::info!(node = seat.peer.name, reason = field(&refusal.message, b'M'), "a compute node has not taken a session");
            if refusal.is_of_node {
                seat.avoid_node();
            }
        }
        Ok(Upstream { seat: Some(seat), ..opened? })
    }

    /// Ends the session on a node that it has left, and waits until the node has released its locks and its place.
    pub(super) async fn leave(mut self) {
        self.pipe.output.extend_from_slice(&[b'X', 0, 0, 0, 4]);
        let closed = async {
            if self.pipe.drain().await.is_ok() {
                while self.pipe.message(0).await.is_ok() {}
            }
        };
        if clock::timeout(LEAVE_TIMEOUT, closed).await.is_err() {
            tracing::debug!("a node has not confirmed that a session has left");
        }
    }
}

fn unreachable_node(node: &Peer, reason: impl ToString) -> SqlError {
    SqlError::new(sqlstate::CANNOT_CONNECT_NOW, format!("compute node \"{}\" cannot be reached: {}", node.name, reason.to_string()))
}

async fn open(shared: &ServerState, node: &Peer, hello: &Hello, state: &State) -> Result<Upstream, OpenError> {
    let connected = clock::timeout(CONNECT_TIMEOUT, shared.engine.peers().connect_session(&node.address)).await;
    let io = connected.map_err(|error| unreachable_node(node, error))?.map_err(|error| unreachable_node(node, error))?;
    let mut pipe = Pipe::new(io, BytesMut::new(), BytesMut::new());
    let entries = state.entries().len() + state.pinned.len();
    let hello = Hello { token: node.token.clone(), incarnation: node.incarnation, entries, ..hello.clone() };
    put_control(&mut pipe.output, HELLO, &[&serde_json::to_vec(&hello).expect("a hello is plain data")]);
    state.entries().iter().chain(&state.pinned).for_each(|(key, value)| put_state(&mut pipe.output, key, value));
    let answer = clock::timeout(shared.options.startup_timeout, async {
        pipe.drain().await?;
        // The buffer has grown to the size of the state.
        pipe.output = BytesMut::new();
        match pipe.next_header().await? {
            (_, length) if length <= FIRST_MESSAGE_BYTES_MAX => pipe.message(length).await,
            _ => Err(std::io::Error::other("its first message is too long")),
        }
    });
    let message = answer.await.map_err(|error| unreachable_node(node, error))?.map_err(|error| unreachable_node(node, error))?;
    match (message[0], message.get(HEADER_BYTES)) {
        (CONTROL, Some(&ACCEPTED)) => Ok(Upstream { pipe, seat: None, hands_over: message.len() > HEADER_BYTES + 1 }),
        (b'E', _) => {
            let is_of_node = match field(&message, b'C').as_deref() {
                Some(sqlstate::CANNOT_CONNECT_NOW | sqlstate::TOO_MANY_CONNECTIONS) => true,
                // The node lacks the memory for the session's rows, or cannot reach storage for its locks. Another node may take both.
                Some(sqlstate::OUT_OF_MEMORY | sqlstate::IO_ERROR) => !state.pinned.is_empty(),
                _ => false,
            };
            Err(OpenError { is_of_node, message })
        }
        _ => Err(unreachable_node(node, "it speaks another protocol").into()),
    }
}

impl Proxy {
    /// Fails with 08004 if the compute group has never had a node and cannot be woken.
    pub(crate) fn check_group(&self, group: &str) -> Result<(), SqlError> {
        match self.balancer.knows(group) {
            true => Ok(()),
            false => Err(SqlError::new(
                sqlstate::SQLSERVER_REJECTED_ESTABLISHMENT_OF_SQLCONNECTION,
                format!("there is no group of compute nodes named \"{group}\""),
            )),
        }
    }

    /// Opens a session on a node of its group, or returns `None` if no node accepts it now.
    pub(super) async fn open(&self, shared: &ServerState, hello: &Hello, state: &State) -> Result<Option<Upstream>, OpenError> {
        let mut tried = vec![];
        while let Some(seat) = self.balancer.seat(&hello.group, &tried, hello.is_superuser) {
            tried.push(seat.peer.id);
            match Upstream::on(shared, seat, hello, state).await {
                Ok(upstream) => return Ok(Some(upstream)),
                Err(refusal) if !refusal.is_of_node => return Err(refusal),
                Err(_) => {}
            }
        }
        Ok(None)
    }

    /// Opens a session like [`Proxy::open`], but starts the nodes that its group lacks, and waits for a place. The inner error explains why
    /// none became available.
    pub(crate) async fn wake(&self, shared: &ServerState, hello: &Hello, state: &State) -> Result<Result<Upstream, SqlError>, OpenError> {
        let (began, group, waiting) = (clock::now(), &hello.group, self.balancer.wait(&hello.group));
        // The session queues behind the others. A busy one would otherwise take back the place that it has just given up.
        let mut is_its_turn = waiting.has_room();
        let mut room = pin!(self.balancer.room.notified());
        loop {
            if std::mem::replace(&mut is_its_turn, true)
                && let Some(upstream) = self.open(shared, hello, state).await?
            {
                return Ok(Ok(upstream));
            }
            let demand = waiting.ask_for_room();
            // Idle sessions make room on the nodes that run, even if no further node can be started.
            if let Some(Err(reason)) = self.scaler.as_ref().map(|scaler| scaler.wake(group, demand.wanted)).filter(|_| demand.running == 0)
            {
                return Ok(Err(
                    SqlError::new(sqlstate::CANNOT_CONNECT_NOW, format!("group \"{group}\" could not be woken")).with_detail(reason)
                ));
            }
            if clock::since(began) >= self.wake_timeout {
                let message = format!("no compute node of group \"{group}\" has taken the session within {:?}", self.wake_timeout);
                return Ok(Err(SqlError::new(sqlstate::CANNOT_CONNECT_NOW, message)
                    .with_hint("The proxy's log says why nodes have refused it, if there are any.")));
            }
            // A timeout keeps the session's position in the queue.
            if clock::timeout(RETRY_INTERVAL, room.as_mut()).await.is_ok() {
                room.set(self.balancer.room.notified());
            }
        }
    }
}
