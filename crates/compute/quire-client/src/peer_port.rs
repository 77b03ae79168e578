//! The peer port of a compute node or proxy. It carries the questions and tasks of other nodes, over gRPC, and the sessions that proxies relay.

use std::convert::Infallible;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use quire_kit::{clock, task};
use quire_link::{Connection, Guard, Trust};
use quire_proto::v1;
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::body::Body;
use tonic::server::NamedService;
use tonic::transport::Server;
use tonic::{Request, Response, Status};
use tower::Service;

/// The timeout for the first bytes on a peer connection. A node sends them right after connecting.
const FIRST_BYTES: Duration = Duration::from_secs(10);
/// The most accepted peer connections that wait to be served.
const WAITING_MAX: usize = 64;
/// The size limit of a request from another compute node or proxy, which is only a few numbers.
const QUESTION_BYTES_MAX: usize = 64 << 10;
/// The pause after a failed accept, for instance for lack of file descriptors.
const PAUSE: Duration = Duration::from_millis(100);

/// A non-blocking handler that answers a peer's encoded question, or returns an error message.
pub type Answer = Box<dyn Fn(&[u8]) -> Result<Vec<u8>, String> + Send + Sync>;

struct Questions {
    token: String,
    answer: Answer,
}

/// Serves the peer port until the process ends, and returns a receiver of the connections that carry relayed sessions. The token is not
/// checked here for those connections or for `tasks`.
pub fn serve_peers<S>(
    listener: TcpListener,
    trust: Option<Arc<Trust>>,
    token: String,
    answer: Answer,
    tasks: S,
) -> mpsc::Receiver<Connection>
where
    S: Service<http::Request<Body>, Response = http::Response<Body>, Error = Infallible> + NamedService + Clone + Send + Sync + 'static,
    S::Future: Send + 'static,
{
    let ((calls, called), (sessions, relayed)) = (mpsc::channel(WAITING_MAX), mpsc::channel(WAITING_MAX));
    let service = v1::peers_server::PeersServer::new(Questions { token, answer }).max_decoding_message_size(QUESTION_BYTES_MAX);
    task::spawn("peer calls", async move {
        // A query has a call for each pair of a task's partition and a node, and none of them may wait for another to end.
        let mut server = Server::builder().http2_keepalive_interval(Some(FIRST_BYTES)).max_concurrent_streams(u32::MAX).layer(Guard);
        if let Err(error) =
            server.add_service(service).add_service(tasks).serve_with_incoming(ReceiverStream::new(called).map(Ok::<_, io::Error>)).await
        {
            tracing::warn!(%error, "the peer port answers no more questions");
        }
    });
    task::spawn("peer port", async move {
        let mut incoming = quire_link::incoming(listener, trust);
        while let Some(accepted) = incoming.next().await {
            match accepted {
                Ok(connection) => drop(task::spawn("peer connection", sort(connection, calls.clone(), sessions.clone()))),
                Err(error) => {
                    tracing::warn!(%error, "cannot accept a connection on the peer port");
                    clock::sleep(PAUSE).await;
                }
            }
        }
    });
    relayed
}

async fn sort(connection: Connection, calls: mpsc::Sender<Connection>, sessions: mpsc::Sender<Connection>) {
    match clock::timeout(FIRST_BYTES, connection.carries_session()).await {
        // The receiver is gone once the node has stopped.
        Ok(Ok(is_session)) => drop(if is_session { sessions } else { calls }.send(connection).await),
        Ok(Err(error)) => tracing::info!(%error, "a connection to the peer port was refused"),
        Err(_) => tracing::debug!("a connection to the peer port has sent nothing"),
    }
}

#[tonic::async_trait]
impl v1::peers_server::Peers for Questions {
    async fn ask(&self, request: Request<v1::AskRequest>) -> Result<Response<v1::AskReply>, Status> {
        let v1::AskRequest { token, question } = request.into_inner();
        if !is_same_secret(token.as_bytes(), self.token.as_bytes()) {
            return Err(Status::permission_denied("the token is not this node's"));
        }
        let answer = (self.answer)(&question).map_err(Status::invalid_argument)?;
        Ok(Response::new(v1::AskReply { answer: Bytes::from(answer) }))
    }
}

/// Compares two secrets in constant time.
pub fn is_same_secret(a: &[u8], b: &[u8]) -> bool {
    a.len() == b.len() && a.iter().zip(b).fold(0, |difference, (x, y)| difference | (x ^ y)) == 0
}
