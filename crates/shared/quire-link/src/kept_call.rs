//! A streaming call that stays open for one request after another. To begin and end a call costs both sides more than a small answer does.

use std::time::Duration;

use futures::FutureExt;
use parking_lot::Mutex;
use quire_kit::clock::{self, Instant};
use tokio::sync::mpsc;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::{Code, Response, Status, Streaming};

/// How long a node of an earlier version, which has rejected a persistent streaming gRPC call as unknown, is not offered that call again.
/// After that the node may have been upgraded.
const EARLIER_VERSION_FOR: Duration = Duration::from_secs(60);

/// A persistent streaming call to one node, reused for one request after another.
///
/// The node must answer the first request of a call, and may end the call without an error only between two requests.
#[derive(Debug)]
pub struct ReusableCall<Q, A>(Mutex<CallState<Q, A>>);

#[derive(Debug)]
enum CallState<Q, A> {
    Nothing,
    /// An idle open streaming gRPC call with no unanswered request. It is taken while in use, and not put back if its answer is abandoned.
    Open(Box<OpenCall<Q, A>>),
    EarlierVersion {
        until: Instant,
    },
}

/// A streaming call that is in use. It ends unless it is returned with [`ReusableCall::keep`].
#[derive(Debug)]
pub struct OpenCall<Q, A> {
    /// The call's request channel, which holds at most one request.
    requests: mpsc::UnboundedSender<Q>,
    replies: Streaming<A>,
}

impl<Q, A> Default for ReusableCall<Q, A> {
    fn default() -> Self {
        ReusableCall(Mutex::new(CallState::Nothing))
    }
}

impl<Q: Clone, A> ReusableCall<Q, A> {
    /// Sends a request over the persistent call and returns the answer. `None` if the node's version lacks this call, and so has not
    /// handled the request.
    pub async fn ask<F>(&self, request: &Q, open: impl FnOnce(UnboundedReceiverStream<Q>) -> F) -> Result<Option<A>, Status>
    where
        F: Future<Output = Result<Response<Streaming<A>>, Status>>,
    {
        let Some((answer, call)) = self.ask_in_parts(request, open).await? else { return Ok(None) };
        self.keep(call);
        Ok(Some(answer))
    }

    /// Sends a request whose answer has several messages. Returns the first message and the call on which the others follow.
    pub async fn ask_in_parts<F>(
        &self,
        request: &Q,
        open: impl FnOnce(UnboundedReceiverStream<Q>) -> F,
    ) -> Result<Option<(A, Box<OpenCall<Q, A>>)>, Status>
    where
        F: Future<Output = Result<Response<Streaming<A>>, Status>>,
    {
        let kept = std::mem::replace(&mut *self.0.lock(), CallState::Nothing);
        match kept {
            CallState::Open(mut call) => {
                // Do not send on a call that broke while idle, so that the caller need not fear that the request took effect.
                let is_sent = call.replies.message().now_or_never().is_none() && call.requests.send(request.clone()).is_ok();
                if is_sent && let Some(answer) = call.replies.message().await? {
                    return Ok(Some((answer, call)));
                }
            }
            CallState::EarlierVersion { until } if clock::now() < until => {
                *self.0.lock() = CallState::EarlierVersion { until };
                return Ok(None);
            }
            CallState::EarlierVersion { .. } | CallState::Nothing => {}
        }
        let (requests, sent) = mpsc::unbounded_channel();
        requests.send(request.clone()).map_err(|_| ended())?;
        let mut call = match Box::pin(open(UnboundedReceiverStream::new(sent))).await {
            Ok(replies) => Box::new(OpenCall { requests, replies: replies.into_inner() }),
            // With certificates, a node rejects an unknown call as not permitted.
            Err(status) if matches!(status.code(), Code::Unimplemented | Code::PermissionDenied) => {
                *self.0.lock() = CallState::EarlierVersion { until: clock::now() + EARLIER_VERSION_FOR };
                return Ok(None);
            }
            Err(status) => return Err(status),
        };
        Ok(Some((call.next_part().await?, call)))
    }

    /// Puts a streaming gRPC call back for reuse, after its last answer has been read completely.
    pub fn keep(&self, call: Box<OpenCall<Q, A>>) {
        *self.0.lock() = CallState::Open(call);
    }
}

impl<Q, A> OpenCall<Q, A> {
    /// Receives the next message of a multi-part answer on a streaming gRPC call.
    pub async fn next_part(&mut self) -> Result<A, Status> {
        self.replies.message().await?.ok_or_else(ended)
    }
}

fn ended() -> Status {
    Status::unavailable("the call has ended without an answer")
}
