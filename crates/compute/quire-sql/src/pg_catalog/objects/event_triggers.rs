//! `pg_event_trigger`.

use quire_types::{Catalog, EventTrigger};

use crate::pg_catalog::rows::{Row, oid, text, texts};

/// The oid of `pg_event_trigger`.
pub(super) const PG_EVENT_TRIGGER: i64 = 3466;

/// Returns the rows of `pg_event_trigger`.
pub(crate) fn rows(catalog: &Catalog) -> Vec<Row> {
    let row = |trigger: &EventTrigger| {
        let mut row = Row::from([
            ("oid", oid(trigger.id)),
            ("evtname", text(&trigger.name)),
            ("evtevent", text(trigger.event.name())),
            ("evtowner", oid(trigger.owner.0)),
            ("evtfoid", oid(trigger.function.0)),
            ("evtenabled", text(trigger.enabled.letter())),
        ]);
        if !trigger.tags.is_empty() {
            row.insert("evttags", texts(trigger.tags.clone()));
        }
        row
    };
    catalog.event_triggers_of(catalog.database).map(row).collect()
}
