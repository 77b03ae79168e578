//! Requests for objects that others have written. Their keys are sent as they are, and they may be replaced at any time.

use std::fmt::Debug;
use std::ops::Range;

use bytes::Bytes;
use futures::{FutureExt, TryStreamExt};
use object_store::list::{PaginatedListOptions, PaginatedListResult, PaginatedListStore};
use object_store::{GetOptions, ObjectMeta, ObjectStoreExt};

use super::Remote;
use crate::credentials::Environment;
use crate::error::ObjectError;
use crate::timeouts::{BytesReceived, ConnectionKind, Failure, first_answer};

/// A client that lists by any start of a key, and not only by whole components.
pub(super) trait Lister: PaginatedListStore + Debug {}

impl<T: PaginatedListStore + Debug> Lister for T {}

impl Remote {
    /// Opens a whole bucket of others' objects. Each key that is passed to it must be a path of plain components.
    pub(crate) fn open_foreign(url: &str, environment: &Environment) -> Result<Remote, ObjectError> {
        let remote = Remote::open(url, url, environment)?;
        remote.leave_uncounted();
        Ok(Remote { escapes_keys: false, ..remote })
    }

    pub(crate) async fn foreign_head(&self, key: &str) -> Result<ObjectMeta, Failure> {
        let head = |way: ConnectionKind, _: BytesReceived| {
            let store = self.store(way);
            let path = self.path(key);
            async move { store.head(&path).await }.boxed()
        };
        first_answer(0, head).await
    }

    /// Lists one page of the objects whose keys begin with `start`.
    pub(crate) async fn foreign_page(&self, start: &str, page_token: Option<String>) -> Result<PaginatedListResult, Failure> {
        let [pooled, over_new_connections] = self.listers.as_ref().expect("a bucket that was opened by its URL has listers");
        let list = |way: ConnectionKind, _: BytesReceived| {
            let lister = if way == ConnectionKind::Usual { pooled.clone() } else { over_new_connections.clone() };
            let start = (!start.is_empty()).then(|| start.to_string());
            let options = PaginatedListOptions { page_token: page_token.clone(), ..PaginatedListOptions::default() };
            async move { lister.list_paginated(start.as_deref(), options).await }.boxed()
        };
        first_answer(0, list).await
    }

    /// Reads a range in one request. Returns `None` if the object ends before it, or has another ETag than an `etag` that is not empty.
    pub(crate) async fn foreign_range(&self, key: &str, etag: &str, range: Range<u64>) -> Result<Option<Bytes>, Failure> {
        let length = (range.end - range.start) as usize;
        let read = |way: ConnectionKind, brought: BytesReceived| {
            let store = self.store(way);
            let path = self.path(key);
            let range = range.clone();
            let read = async move {
                let ask = || store.get_opts(&path, GetOptions { range: Some(range.clone().into()), ..GetOptions::default() });
                let answer = match way {
                    ConnectionKind::Usual => self.stragglers.repeat_while_late(ask).await?,
                    ConnectionKind::New => ask().await?,
                };
                // The answer's ETag is compared here, since stores differ in how they want it quoted in a condition.
                if answer.range != range || !etag.is_empty() && etag_of(&answer.meta) != etag {
                    return Ok(None);
                }
                let mut bytes = Vec::with_capacity(length);
                let mut chunks = answer.into_stream();
                while bytes.len() <= length
                    && let Some(chunk) = chunks.try_next().await?
                {
                    brought.add(chunk.len());
                    bytes.extend_from_slice(&chunk);
                }
                Ok::<_, object_store::Error>((bytes.len() == length).then(|| Bytes::from(bytes)))
            };
            read.boxed()
        };
        first_answer(length as u64, read).await
    }
}

/// Returns an object's ETag without quotes. If the store has none, the time and the size stand in.
pub(crate) fn etag_of(object: &ObjectMeta) -> String {
    match object.e_tag.as_deref().map(|etag| etag.trim_matches('"')) {
        Some("") | None => format!("{}-{}", object.last_modified.timestamp(), object.size),
        Some(etag) => etag.to_string(),
    }
}
