//! A streaming call that stays open for one request after another. To begin and end a call costs both sides more than a small answer does.

use std::time::Duration;

use futures::FutureExt;
use parking_lot::Mutex;
use quire_kit::clock::{self, Instant};
use tokio::sync::mpsc;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::{Code, Response, Status, Streaming};

/// A node that does not know the call is not asked again for so long. Then it may have been upgraded.
const EARLIER_VERSION_FOR: Duration = Duration::from_secs(60);

/// The call to one node, between two requests.
///
/// The node must answer the first request of a call, and may end the call without an error only between two requests.
#[derive(Debug)]
pub struct KeptCall<Q, A>(Mutex<Kept<Q, A>>);

#[derive(Debug)]
enum Kept<Q, A> {
    Nothing,
    /// Every request on it has been answered. It is taken while it is in use, and is not put back when its answer is given up.
    Open(Box<OpenCall<Q, A>>),
    EarlierVersion {
        until: Instant,
    },
}

/// A call that is in use. It ends unless it is given to [`KeptCall::keep`].
#[derive(Debug)]
pub struct OpenCall<Q, A> {
    /// Holds one request at most.
    requests: mpsc::UnboundedSender<Q>,
    replies: Streaming<A>,
}

impl<Q, A> Default for KeptCall<Q, A> {
    fn default() -> Self {
        KeptCall(Mutex::new(Kept::Nothing))
    }
}

impl<Q: Clone, A> KeptCall<Q, A> {
    /// The answer to a request. `None` when the node is of a version without this call, and so has not handled the request.
    pub async fn ask<F>(&self, request: &Q, open: impl FnOnce(UnboundedReceiverStream<Q>) -> F) -> Result<Option<A>, Status>
    where
        F: Future<Output = Result<Response<Streaming<A>>, Status>>,
    {
        let Some((answer, call)) = self.ask_in_parts(request, open).await? else { return Ok(None) };
        self.keep(call);
        Ok(Some(answer))
    }

    /// Like [`KeptCall::ask`], for an answer of several messages: the first one, and the call on which the others follow.
    pub async fn ask_in_parts<F>(
        &self,
        request: &Q,
        open: impl FnOnce(UnboundedReceiverStream<Q>) -> F,
    ) -> Result<Option<(A, Box<OpenCall<Q, A>>)>, Status>
    where
        F: Future<Output = Result<Response<Streaming<A>>, Status>>,
    {
        let kept = std::mem::replace(&mut *self.0.lock(), Kept::Nothing);
        match kept {
            Kept::Open(mut call) => {
                // A call that broke while it was idle gets no request, so that the caller need not fear an effect of it.
                let is_sent = call.replies.message().now_or_never().is_none() && call.requests.send(request.clone()).is_ok();
                if is_sent && let Some(answer) = call.replies.message().await? {
                    return Ok(Some((answer, call)));
                }
            }
            Kept::EarlierVersion { until } if clock::now() < until => {
                *self.0.lock() = Kept::EarlierVersion { until };
                return Ok(None);
            }
            Kept::EarlierVersion { .. } | Kept::Nothing => {}
        }
        let (requests, sent) = mpsc::unbounded_channel();
        requests.send(request.clone()).map_err(|_| ended())?;
        let mut call = match Box::pin(open(UnboundedReceiverStream::new(sent))).await {
            Ok(replies) => Box::new(OpenCall { requests, replies: replies.into_inner() }),
            // Where nodes have certificates, a call that is not known is not allowed.
            Err(status) if matches!(status.code(), Code::Unimplemented | Code::PermissionDenied) => {
                *self.0.lock() = Kept::EarlierVersion { until: clock::now() + EARLIER_VERSION_FOR };
                return Ok(None);
            }
            Err(status) => return Err(status),
        };
        Ok(Some((call.next_part().await?, call)))
    }

    /// Keeps a call whose last answer has been read to its end.
    pub fn keep(&self, call: Box<OpenCall<Q, A>>) {
        *self.0.lock() = Kept::Open(call);
    }
}

impl<Q, A> OpenCall<Q, A> {
    /// The next message of the answer.
    pub async fn next_part(&mut self) -> Result<A, Status> {
        self.replies.message().await?.ok_or_else(ended)
    }
}

fn ended() -> Status {
    Status::unavailable("the call has ended without an answer")
}
