//! Lookups at storage: searches in the indexes of segments, and the values of single rows. Each node is asked for its own segments, and
//! all nodes at once.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::join_all;
use prost::Message;
use quire_proto::v1;
use quire_types::{ColumnId, SegmentMeta, SqlType, TableId, page_checksum};
use tonic::Status;

use crate::client::StorageClient;
use crate::group::node::Node;
use crate::group::nodes::Member;
use crate::group::pauses::Shortcut;

/// Searches in one index of a table, for [`StorageClient::seek`].
pub struct Seek<'a> {
    pub table: TableId,
    /// The fingerprint of the index's runs.
    pub run: u64,
    /// The index's key columns, if a search is in rows that are sorted by them.
    pub keys: &'a [(ColumnId, SqlType)],
    /// At most [`crate::PICKED_ROWS_MAX`] searches. Those of one segment should be adjacent.
    pub searches: &'a [KeySearch],
    /// The columns to send of the rows that are found.
    pub columns: &'a [(ColumnId, SqlType)],
}

/// A search for the index keys of one segment that begin with some bytes.
pub struct KeySearch {
    pub segment: Arc<SegmentMeta>,
    /// The row group to search, whose rows are sorted by the keys; `None` for the segment's run.
    pub row_group: Option<u32>,
    pub prefix: Bytes,
    /// The fingerprint of a Bloom filter that storage should ask first, and the hash to ask it for.
    pub filter: Option<(u64, u64)>,
    pub wants_values: bool,
}

/// One node's answer to some of a [`Seek`]'s searches.
pub struct SeekAnswer {
    pub found: Vec<FoundKeys>,
    /// The rows of the results with `has_values`, encoded like delta rows. Those of one result are in the order of their positions.
    pub rows: Bytes,
    /// The size of the answer on the network.
    pub moved_bytes: u64,
}

/// The index entries that a search has found.
pub struct FoundKeys {
    /// The position of the search in the request.
    pub search: usize,
    /// The ranks of the entries in the run or the row group.
    pub ranks: Range<u32>,
    /// The entries of a run as one leaf, if they are few.
    pub leaf: Bytes,
    pub has_values: bool,
}

impl StorageClient {
    /// Fetches columns of the rows at ascending positions of segments. A column that a segment lacks is NULL. Returns, for each node, the
    /// places in `rows` of its segments and their rows, encoded like delta rows. Returns `None` if a node does not send its rows.
    pub async fn pick(
        &self,
        table: TableId,
        rows: &[(Arc<SegmentMeta>, Vec<u32>)],
        columns: &[(ColumnId, SqlType)],
    ) -> Option<Vec<(Vec<usize>, Bytes)>> {
        let of_node = |(taker, places): (Member, Vec<usize>)| async move {
            let own = || places.iter().map(|at| &rows[*at]);
            let ask = |descriptions| {
                let segments =
                    own().map(|(segment, positions)| v1::SegmentRows { segment: segment.id.0, positions: positions.clone() }).collect();
                ask_for_rows(&taker.node, v1::PickRequest { table: table.0, segments, columns: typed(columns), descriptions }).boxed()
            };
            let segments: Vec<_> = own().map(|(segment, _)| segment.as_ref()).collect();
            let picked = taker.try_shortcut(Shortcut::Pick, &segments, &ask).await.filter(|picked| !picked.is_empty())?;
            Some((places.clone(), picked))
        };
        let takers = self.inner.nodes.by_taker(Shortcut::Pick, &rows.iter().map(|(segment, _)| segment).collect::<Vec<_>>())?;
        join_all(takers.into_iter().map(of_node).collect::<Vec<_>>()).await.into_iter().collect()
    }

    /// Has storage search an index. A search that is in no answer was declined, and the caller must read the index itself.
    pub async fn seek(&self, seek: &Seek<'_>) -> Vec<SeekAnswer> {
        let takers = self.inner.nodes.by_taker(Shortcut::Seek, &seek.searches.iter().map(|search| &search.segment).collect::<Vec<_>>());
        let answers: Vec<_> = takers.into_iter().flatten().map(|(taker, places)| seek_at(taker, seek, places)).collect();
        join_all(answers).await.into_iter().flatten().collect()
    }
}

async fn seek_at(taker: Member, seek: &Seek<'_>, places: Vec<usize>) -> Option<SeekAnswer> {
    let own = || places.iter().map(|at| &seek.searches[*at]);
    let search = |search: &KeySearch| v1::KeySearch {
        segment: search.segment.id.0,
        row_group: search.row_group,
        prefix: search.prefix.clone(),
        filter: search.filter.map(|(id, _)| id),
        hash: search.filter.map_or(0, |(_, hash)| hash),
        wants_values: search.wants_values,
    };
    let ask = |descriptions| {
        let (keys, searches, columns) = (typed(seek.keys), own().map(search).collect(), typed(seek.columns));
        ask_for_keys(&taker.node, v1::SeekRequest { table: seek.table.0, run: seek.run, keys, searches, columns, descriptions }).boxed()
    };
    let segments: Vec<_> = own().map(|search| search.segment.as_ref()).collect();
    let answer = taker.try_shortcut(Shortcut::Seek, &segments, &ask).await.filter(|answer| answer.found.len() == places.len())?;
    let moved_bytes = answer.encoded_len() as u64;
    let found = |(search, found): (&usize, v1::FoundKeys)| FoundKeys {
        search: *search,
        ranks: found.start..found.start.saturating_add(found.count),
        leaf: found.leaf,
        has_values: found.has_values,
    };
    Some(SeekAnswer { found: places.iter().zip(answer.found).map(found).collect(), rows: answer.rows, moved_bytes })
}

fn typed(columns: &[(ColumnId, SqlType)]) -> Vec<v1::ScanColumn> {
    columns.iter().map(|(id, ty)| v1::ScanColumn { id: id.0, r#type: Some((*ty).into()) }).collect()
}

async fn ask_for_rows(node: &Node, request: v1::PickRequest) -> Result<(Bytes, Vec<u64>), Status> {
    let reply = node.indexes()?.pick(request).await?.into_inner();
    Ok((verified(node, reply.rows, reply.checksum)?, reply.undescribed))
}

async fn ask_for_keys(node: &Node, request: v1::SeekRequest) -> Result<(v1::SeekAnswer, Vec<u64>), Status> {
    let reply = node.indexes()?.seek(request).await?.into_inner();
    let answer = v1::SeekAnswer::decode(verified(node, reply.answer, reply.checksum)?);
    Ok((answer.map_err(|error| Status::data_loss(format!("malformed answer: {error}")))?, reply.undescribed))
}

fn verified(node: &Node, bytes: Bytes, checksum: u64) -> Result<Bytes, Status> {
    if page_checksum(&bytes) != checksum {
        tracing::warn!(node = node.address(), "checksum mismatch in picked rows, reading their pages");
        metrics::counter!("quire_client_page_checksum_failures_total").increment(1);
        return Err(Status::data_loss("the rows were damaged on the way"));
    }
    Ok(bytes)
}
