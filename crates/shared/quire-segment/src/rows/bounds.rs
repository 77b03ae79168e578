//! Checks the lengths in an Arrow IPC message that Arrow's reader uses without a check, and panics on.

use arrow::array::layout;
use arrow::datatypes::Schema;
use arrow::ipc::RecordBatch;

/// Whether each buffer of a message lies within its body, and each column with NULLs has a bit for every row.
pub(super) fn hold(batch: &RecordBatch<'_>, schema: &Schema, body_bytes: usize) -> bool {
    let buffers = || batch.buffers().into_iter().flatten();
    let is_within = |offset: i64, length: i64| offset >= 0 && length >= 0 && offset.saturating_add(length) as u64 <= body_bytes as u64;
    if !buffers().all(|buffer| is_within(buffer.offset(), buffer.length())) {
        return false;
    }
    let (mut buffers, mut counts) = (buffers(), batch.variadicBufferCounts().into_iter().flatten());
    schema.flattened_fields().into_iter().zip(batch.nodes().into_iter().flatten()).all(|(field, node)| {
        let layout = layout(field.data_type());
        let bits = layout.can_contain_null_mask.then(|| buffers.next()).flatten().map_or(0, |validity| validity.length() * 8);
        let Ok(more) = u32::try_from(if layout.variadic { counts.next().unwrap_or(0) } else { 0 }) else { return false };
        buffers.by_ref().take(layout.buffers.len() + more as usize).for_each(drop);
        node.length() >= 0 && (node.null_count() <= 0 || !layout.can_contain_null_mask || node.length() <= bits)
    })
}
