//! Uploads of segments to the object store, through a page server or a storage node.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quire_kit::{Backoff, clock};
use quire_proto::v1;
use quire_types::{SegmentId, TRANSFER_BYTES_PER_SECOND_MIN, TableId, Term, UPLOAD_BYTES_MAX};
use tonic::{Code, Status};
use xxhash_rust::xxh3::Xxh3Default;

use crate::client::StorageClient;
use crate::error::{ClientError, RetryVerdict, reason, store_error};
use crate::group::node::Node;

/// The size of one upload message: large enough to amortize framing, small enough to interleave with other calls.
const PART_BYTES: usize = 1 << 20;
/// The timeout of an upload attempt on one node, in addition to the transfer time to the object store.
const ATTEMPT_MAX: Duration = Duration::from_secs(45);
const BACKOFF_FIRST: Duration = Duration::from_millis(50);
const BACKOFF_MAX: Duration = Duration::from_secs(1);

impl StorageClient {
    /// Uploads a segment's object, given as consecutive parts, and returns once it is durable. The returned term is part of the object's
    /// name and belongs in the manifest.
    ///
    /// The upload is idempotent: a retry stores the same bytes under the same id, at worst under another term, and the last answer's name
    /// counts. An object that no commit names is an orphan, which garbage collection removes.
    ///
    /// During an outage of the object store the upload is repeated until its deadline.
    pub async fn upload(&self, table: TableId, segment: SegmentId, file: Vec<Bytes>) -> Result<Term, ClientError> {
        let length = file.iter().map(|part| part.len() as u64).sum();
        if length > UPLOAD_BYTES_MAX {
            return Err(ClientError::TooLarge { what: "a file of new rows", bytes: length, bytes_max: UPLOAD_BYTES_MAX });
        }
        let transfer = Duration::from_secs(length / TRANSFER_BYTES_PER_SECOND_MIN);
        let end = clock::now() + self.inner.deadlines.upload + transfer;
        let header = v1::UploadHeader {
            table: table.0,
            segment: segment.0,
            length,
            checksum: checksum(&file),
            log_id: self.log_id().unwrap_or_default(),
        };
        let [page_servers, _] = self.inner.nodes.serving_pages();
        let nodes = self.inner.nodes.in_order(segment, 0).into_iter().map(|member| member.node).cycle();
        let mut backoff = Backoff::new(BACKOFF_FIRST, BACKOFF_MAX);
        let mut last = String::from("no storage address is configured");
        // The deadline usually cuts the last attempt short, so the reason of that attempt would hide a failure of the object store.
        let mut of_store = None;
        for node in nodes {
            let left = end.saturating_duration_since(clock::now());
            if left.is_zero() {
                break;
            }
            let status = match clock::timeout(left.min(ATTEMPT_MAX + transfer), send(&node, header.clone(), &file)).await {
                Ok(Ok(term)) => return Ok(term),
                Ok(Err(status)) => status,
                Err(_) => Status::deadline_exceeded("the upload was not acknowledged in time"),
            };
            last = reason(node.address(), &status);
            let is_page_server = page_servers.iter().any(|server| Arc::ptr_eq(&server.node, &node));
            match store_error(&status) {
                Some(error) => of_store = Some(error),
                None if is_page_server || status.code() == Code::DeadlineExceeded => {}
                None => of_store = None,
            }
            match RetryVerdict::of(&status) {
                // A page server's address may belong to another process by now, so only a storage node's refusal is final.
                _ if is_page_server => {}
                RetryVerdict::Full => return Err(ClientError::Full { reason: last }),
                RetryVerdict::Refused => return Err(ClientError::Refused { reason: last }),
                RetryVerdict::NotLeader(_) | RetryVerdict::Elsewhere => {}
            }
            tracing::debug!(node = node.address(), reason = last, "upload failed, trying another node");
            metrics::counter!("quire_client_upload_retries_total").increment(1);
            clock::sleep(backoff.next_delay().min(end.saturating_duration_since(clock::now()))).await;
        }
        Err(of_store.unwrap_or(ClientError::Unavailable { reason: last }))
    }
}

/// Computes the [`quire_types::page_checksum`] of a whole file that is given in parts.
fn checksum(file: &[Bytes]) -> u64 {
    let mut hasher = Xxh3Default::new();
    file.iter().for_each(|part| hasher.update(part));
    hasher.digest()
}

async fn send(node: &Node, header: v1::UploadHeader, file: &[Bytes]) -> Result<Term, Status> {
    let header = std::iter::once(v1::upload_request::Part::Header(header));
    let parts: Vec<_> =
        file.iter().flat_map(|bytes| bytes.chunks(PART_BYTES).map(|part| v1::upload_request::Part::Data(bytes.slice_ref(part)))).collect();
    let requests = header.chain(parts).map(|part| v1::UploadRequest { part: Some(part) });
    let reply = node.pages()?.upload(futures::stream::iter(requests)).await?.into_inner();
    Ok(Term(reply.term))
}
