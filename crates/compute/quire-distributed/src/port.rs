//! The service on the peer port that takes tasks from other nodes, and sends their rows.

use std::convert::Infallible;
use std::task::{Context, Poll};

use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt, stream};
use http::{Request, Response};
use http_body_util::{BodyStream, StreamBody};
use quire_client::is_same_secret;
use quire_kit::threads;
use tonic::Status;
use tonic::body::Body;
use tonic::server::NamedService;
use tower::{Service, ServiceExt};

use crate::calls::{MESSAGE_BYTES_MAX, checked};
use crate::channels::{QUERY_HEADER, TOKEN_HEADER, VERSION_HEADER};
use crate::work::Work;
use crate::{Arc, Node, waiting_tasks};

/// The gRPC path of the call that delivers a task and stays open while the query runs.
const COORDINATOR_CALL: &str = "/worker.WorkerService/CoordinatorChannel";

/// The gRPC service on the peer port that accepts tasks from other nodes and streams their rows.
#[derive(Clone)]
pub struct TaskPort(pub Arc<Node>);

impl NamedService for TaskPort {
    const NAME: &'static str = "worker.WorkerService";
}

impl Service<Request<Body>> for TaskPort {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Response<Body>, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        match self.query_of(&request) {
            Ok(query) => answer(Work::of_query(&self.0, query), request).boxed(),
            Err(status) => futures::future::ok(status.into_http()).boxed(),
        }
    }
}

impl TaskPort {
    fn query_of(&self, request: &Request<Body>) -> Result<u128, Status> {
        let (own, header) = (&self.0.own, |name| request.headers().get(name).and_then(|value| value.to_str().ok()).unwrap_or_default());
        if !is_same_secret(header(TOKEN_HEADER).as_bytes(), own.token.as_bytes()) {
            return Err(Status::permission_denied("the token is not this node's"));
        }
        if header(VERSION_HEADER) != self.0.version {
            return Err(Status::failed_precondition(format!("this node takes tasks only from nodes of version {}", self.0.version)));
        }
        u128::from_str_radix(header(QUERY_HEADER), 16).map_err(|_| Status::invalid_argument("the call names no query"))
    }
}

/// Passes another node's validated request to `datafusion-distributed`, on the threads that run statements. Once the query is over or the
/// node stops, the response fails instead of just ending.
async fn answer(work: Arc<Work>, request: Request<Body>) -> Result<Response<Body>, Infallible> {
    let lease = (request.uri().path() == COORDINATOR_CALL).then(|| work.lease(true));
    let (request, task) = match checked(request, lease.is_some()).await {
        Ok(checked) => checked,
        Err(status) => return Ok(status.into_http()),
    };
    let server = work.worker.clone().into_worker_server().max_decoding_message_size(MESSAGE_BYTES_MAX);
    let response = work.cancel.within(|| threads::spawn_on_workers("task", server.oneshot(request))).await?;
    if let Some(task) = task {
        waiting_tasks::keep(&work, task);
    }
    let (over, stopped) = (work.over.clone(), work.node.stopped.clone());
    let mut ended = Box::pin(async move {
        tokio::select! {
            () = over.triggered() => {}
            () = stopped.triggered() => {}
        }
    });
    Ok(response.map(|body| {
        let (mut frames, mut has_ended) = (BodyStream::new(body), false);
        Body::new(StreamBody::new(stream::poll_fn(move |context| {
            let _held = (&work, &lease);
            let frame = frames.poll_next_unpin(context);
            has_ended = has_ended || ended.poll_unpin(context).is_ready();
            if has_ended { Poll::Ready(Some(Err(Status::unavailable("the task was ended")))) } else { frame }
        })))
    }))
}
