//! The positions of a rewound database's sequences: no value that was given out after the point is given out again.
//!
//! Within one epoch a sequence only advances, so its present position is enough. A sequence that has been set, altered or dropped since
//! may have been further, which only the log's entries show. A later sequence with the same name counts too, since a rewind and UNDROP
//! create sequences under new ids.

use std::collections::HashMap;
use std::sync::Arc;

use quire_client::{FollowError, View};
use quire_error::sqlstate;
use quire_types::{Catalog, CatalogChange, Change, SequenceDef, SequencePosition, TableId};

use crate::SqlError;
use crate::base::errors::client_error;
use crate::planner::statement_context::StatementContext;
use crate::transaction::sequences::Sequences;

/// Moves the sequences in `source`, one database's part of the view `then`, to the furthest positions that they have had until `now`.
pub(super) async fn advance_sequences(cx: &mut StatementContext, source: &mut View, then: &View, now: &View) -> Result<(), SqlError> {
    let mut successors = Successors::of(&source.catalog, &then.catalog, cx.engine.sequences.clone());
    let has_its_epoch = |old: &Arc<SequenceDef>| now.catalog.sequences.get(&old.id).is_some_and(|sequence| sequence.epoch == old.epoch);
    if !source.catalog.sequences.values().all(has_its_epoch) {
        match Box::pin(read_log(cx, &mut successors, then, now)).await {
            Ok(()) => {}
            Err(FollowError::Failed(error)) => return Err(client_error(error)),
            Err(FollowError::Gone(reason)) => {
                let message = "sequences that were restarted or dropped since the point may give out values again";
                cx.notice_with_detail("WARNING", sqlstate::WARNING, message.into(), format!("The log is incomplete: {reason}."));
            }
        }
    }
    for sequence in now.catalog.sequences.values() {
        successors.note_end(sequence, &now.catalog);
    }
    for (old, later) in successors.sequences.into_values() {
        let position = later.map_or(old.position, |later| further(&old, later));
        Arc::make_mut(&mut source.catalog).sequences.insert(old.id, Arc::new(SequenceDef { position, ..old }));
    }
    Ok(())
}

/// Shows `successors` the end of every epoch between two views.
async fn read_log(cx: &StatementContext, successors: &mut Successors, then: &View, now: &View) -> Result<(), FollowError> {
    let mut log = cx.engine.client.follow(then.lsn);
    let mut catalog = Catalog::clone(&then.catalog);
    let mut reached = then.lsn;
    while reached < now.lsn {
        for entry in log.next().await?.into_iter().take_while(|entry| entry.lsn <= now.lsn) {
            for change in entry.changes.iter().filter_map(Change::as_catalog) {
                if let CatalogChange::ReplaceSequence { sequence: SequenceDef { id, .. }, .. } | CatalogChange::DropSequence(id) = change
                    && let Some(ended) = catalog.sequences.get(id)
                {
                    successors.note_end(ended, &catalog);
                }
                catalog.apply(change);
            }
            reached = entry.lsn;
        }
    }
    Ok(())
}

/// The names of a sequence's database, its schema and itself.
type FullName = [String; 3];

fn full_name(sequence: &SequenceDef, catalog: &Catalog) -> Option<FullName> {
    let schema = catalog.schemas.get(&sequence.schema)?;
    Some([catalog.databases.get(&schema.database)?.name.clone(), schema.name.clone(), sequence.name.clone()])
}

/// What has become of the sequences of an earlier point.
struct Successors {
    /// Each sequence at the end of the epoch that it had at the point, with the furthest value of later epochs and sequences.
    sequences: HashMap<TableId, (SequenceDef, Option<i64>)>,
    /// The sequence of the point that each later one continues, by id and by name.
    by_id: HashMap<TableId, TableId>,
    by_name: HashMap<FullName, TableId>,
    allocator: Arc<Sequences>,
}

impl Successors {
    fn of(source: &Catalog, then: &Catalog, allocator: Arc<Sequences>) -> Successors {
        let all = || source.sequences.values();
        Successors {
            sequences: all().map(|old| (old.id, (SequenceDef::clone(old), None))).collect(),
            by_id: all().map(|old| (old.id, old.id)).collect(),
            by_name: all().filter_map(|old| Some((full_name(old, then)?, old.id))).collect(),
            allocator,
        }
    }

    /// Records how far any sequence has come at the end of one of its epochs.
    fn note_end(&mut self, sequence: &SequenceDef, catalog: &Catalog) {
        let name = full_name(sequence, catalog);
        let Some(origin) = self.by_id.get(&sequence.id).or_else(|| self.by_name.get(name.as_ref()?)).copied() else { return };
        self.by_id.insert(sequence.id, origin);
        if let Some(name) = name {
            self.by_name.entry(name).or_insert(origin);
        }
        let (old, later) = self.sequences.get_mut(&origin).expect("each origin is a sequence of the point");
        let position = self.allocator.give_up_block(sequence);
        if sequence.id == old.id && sequence.epoch == old.epoch {
            old.position = position;
        } else if position.called && later.is_none_or(|later| is_after(old, position.last, later)) {
            *later = Some(position.last);
        }
    }
}

/// Whether a sequence gives out `value` no earlier than `other`. In a cycle, the value that was seen last counts as the later one.
fn is_after(sequence: &SequenceDef, value: i64, other: i64) -> bool {
    sequence.cycle || if sequence.increment > 0 { value >= other } else { value <= other }
}

/// Returns a sequence's position once the value `later` is used too. The value may lie beyond the bounds that the sequence had.
fn further(sequence: &SequenceDef, later: i64) -> SequencePosition {
    if is_after(sequence, later, sequence.position.last) {
        SequencePosition { last: later.clamp(sequence.min, sequence.max), called: true }
    } else {
        sequence.position
    }
}
