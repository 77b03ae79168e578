//! Sends the replies of `ReadPages` without copying the pages. tonic would copy each page into a buffer of its own to encode the message.
//!
//! Protobuf's fields may come in any order, so a reply is sent as two frames: gRPC's prefix with all other fields, and then the page itself.

use std::convert::Infallible;
use std::task::{Context, Poll};

use bytes::{BufMut, Bytes};
use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt, stream};
use http_body::Frame;
use http_body_util::StreamBody;
use prost::Message;
use prost::encoding::{WireType, encode_key, encode_varint};
use quire_proto::v1;
use quire_proto::v1::pages_server::{Pages, PagesServer};
use quire_proto::v1::read_pages_reply::Result as Reply;
use tonic::body::Body;
use tonic::codec::Codec;
use tonic::server::NamedService;
use tonic::{Request, Status, Streaming};
use tonic_prost::ProstCodec;

use super::{MESSAGE_BYTES_MAX, PageService};

const READ_PAGES: &str = "/quire.v1.Pages/ReadPages";
/// The number of the field `data` of `ReadPagesReply`.
const DATA_FIELD: u32 = 2;
/// The length of gRPC's prefix: a byte that says whether the message is compressed, and the message's length.
const PREFIX_BYTES: usize = 5;

/// The page service as a gRPC server. All calls but `ReadPages` go to the generated server.
#[derive(Clone)]
pub(crate) struct FramedServer {
    service: PageService,
    generated: PagesServer<PageService>,
}

impl FramedServer {
    pub(super) fn new(service: PageService) -> FramedServer {
        let generated = PagesServer::new(service.clone());
        FramedServer {
            service,
            generated: generated.max_decoding_message_size(MESSAGE_BYTES_MAX).max_encoding_message_size(MESSAGE_BYTES_MAX),
        }
    }
}

impl NamedService for FramedServer {
    const NAME: &'static str = PagesServer::<PageService>::NAME;
}

impl tower::Service<http::Request<Body>> for FramedServer {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<http::Response<Body>, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        if request.uri().path() != READ_PAGES {
            return self.generated.call(request);
        }
        read_pages(self.service.clone(), request.into_body()).map(|response| Ok(response.unwrap_or_else(Status::into_http))).boxed()
    }
}

async fn read_pages(service: PageService, body: Body) -> Result<http::Response<Body>, Status> {
    let decoder = ProstCodec::<v1::ReadPagesReply, v1::ReadPagesRequest>::default().decoder();
    let request = Streaming::new_request(decoder, body, None, Some(MESSAGE_BYTES_MAX)).message().await?;
    let request = request.ok_or_else(|| Status::invalid_argument("the call has no request"))?;
    let replies = service.read_pages(Request::new(request)).await?.into_inner();
    let mut trailers = http::HeaderMap::new();
    Status::ok("").add_header(&mut trailers)?;
    let frames = replies.flat_map(|reply| stream::iter(reply.map_or_else(|status| vec![Err(status)], frames_of)));
    let frames = frames.chain(stream::iter([Ok(Frame::trailers(trailers))]));
    let mut response = http::Response::new(Body::new(StreamBody::new(frames)));
    response.headers_mut().insert(http::header::CONTENT_TYPE, http::HeaderValue::from_static("application/grpc"));
    Ok(response)
}

fn frames_of(mut reply: v1::ReadPagesReply) -> Vec<Result<Frame<Bytes>, Status>> {
    let page = match reply.result.take_if(|result| matches!(result, Reply::Data(_))) {
        Some(Reply::Data(page)) => Some(page),
        _ => None,
    };
    let mut head = vec![0; PREFIX_BYTES];
    reply.encode(&mut head).expect("a vector has room for any message");
    if let Some(page) = &page {
        encode_key(DATA_FIELD, WireType::LengthDelimited, &mut head);
        encode_varint(page.len() as u64, &mut head);
    }
    let length = head.len() - PREFIX_BYTES + page.as_ref().map_or(0, Bytes::len);
    (&mut head[1..PREFIX_BYTES]).put_u32(length as u32);
    std::iter::once(Bytes::from(head)).chain(page).map(|bytes| Ok(Frame::data(bytes))).collect()
}
