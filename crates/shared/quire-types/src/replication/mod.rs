//! Logical replication: the publications that choose changes, the slots that remember a consumer's progress, and what a commit tells them.

mod actions;
mod identity;
mod publications;
mod slots;
mod stream;
mod xids;

pub use actions::Actions;
pub use identity::ReplicaIdentity;
pub use publications::{Coverage, PublicationChange, PublicationDef, PublishedSchema, PublishedTable, RowCondition};
pub use slots::{Plugin, SLOTS_MAX, Slot, SlotChange, SlotLoss};
pub use stream::{LogicalMessage, Stream, StreamPosition, StreamRequest, StreamedCommit, WriteHints};
pub use xids::{Xid, XidChange, XidRequest, XidStatus, Xids};
