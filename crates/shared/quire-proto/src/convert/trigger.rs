//! Conversions of triggers.

use std::sync::Arc;

use quire_types as t;

use super::{Malformed, Result, column_ids, deferrable_from_wire, deferrable_to_wire, ids};
use crate::v1 as p;
use crate::v1::trigger_def::{Constraint, Enabled, Timing};

/// The bit for INSERT in a trigger's event mask. The bits of the other events follow.
const INSERT: u32 = 1;
const UPDATE: u32 = 2;
const DELETE: u32 = 4;
const TRUNCATE: u32 = 8;

fn events_to_wire(events: t::TriggerEvents) -> u32 {
    let bits = [(events.insert, INSERT), (events.update, UPDATE), (events.delete, DELETE), (events.truncate, TRUNCATE)];
    bits.into_iter().filter(|(fires, _)| *fires).map(|(_, bit)| bit).sum()
}

fn events_from_wire(bits: u32) -> t::TriggerEvents {
    let fires = |bit| bits & bit != 0;
    t::TriggerEvents { insert: fires(INSERT), update: fires(UPDATE), delete: fires(DELETE), truncate: fires(TRUNCATE) }
}

pub(super) fn enabled_to_wire(enabled: t::TriggerEnabled) -> i32 {
    i32::from(match enabled {
        t::TriggerEnabled::Origin => Enabled::Origin,
        t::TriggerEnabled::Disabled => Enabled::Not,
        t::TriggerEnabled::Replica => Enabled::Replica,
        t::TriggerEnabled::Always => Enabled::Always,
    })
}

pub(super) fn enabled_from_wire(enabled: i32) -> Result<t::TriggerEnabled> {
    Ok(match Enabled::try_from(enabled).map_err(|_| Malformed("trigger.enabled"))? {
        Enabled::Origin => t::TriggerEnabled::Origin,
        Enabled::Not => t::TriggerEnabled::Disabled,
        Enabled::Replica => t::TriggerEnabled::Replica,
        Enabled::Always => t::TriggerEnabled::Always,
    })
}

impl From<&t::TriggerDef> for p::TriggerDef {
    fn from(trigger: &t::TriggerDef) -> Self {
        let timing = match trigger.timing {
            t::TriggerTiming::Before => Timing::Before,
            t::TriggerTiming::After => Timing::After,
            t::TriggerTiming::InsteadOf => Timing::InsteadOf,
        };
        let constraint = |(deferrable, from): (t::Deferrable, Option<t::TableId>)| Constraint {
            deferrable: deferrable_to_wire(deferrable),
            from: from.map_or(0, |table| table.0),
        };
        p::TriggerDef {
            id: trigger.id,
            table: trigger.table.0,
            name: trigger.name.clone(),
            function: trigger.function.0,
            timing: timing.into(),
            for_each_row: trigger.for_each_row,
            events: events_to_wire(trigger.events),
            columns: ids(&trigger.columns),
            condition: trigger.condition.clone(),
            arguments: trigger.arguments.clone(),
            old_table: trigger.old_table.clone(),
            new_table: trigger.new_table.clone(),
            constraint: trigger.constraint.map(constraint),
            enabled: enabled_to_wire(trigger.enabled),
        }
    }
}

impl TryFrom<p::TriggerDef> for t::TriggerDef {
    type Error = Malformed;

    fn try_from(trigger: p::TriggerDef) -> Result<Self> {
        let timing = match Timing::try_from(trigger.timing).map_err(|_| Malformed("trigger.timing"))? {
            Timing::Before => t::TriggerTiming::Before,
            Timing::After => t::TriggerTiming::After,
            Timing::InsteadOf => t::TriggerTiming::InsteadOf,
        };
        let enabled = enabled_from_wire(trigger.enabled)?;
        let constraint = |constraint: Constraint| {
            let from = (constraint.from != 0).then_some(t::TableId(constraint.from));
            Ok((deferrable_from_wire(constraint.deferrable)?, from))
        };
        Ok(t::TriggerDef {
            id: trigger.id,
            table: t::TableId(trigger.table),
            name: trigger.name,
            function: t::FunctionId(trigger.function),
            timing,
            for_each_row: trigger.for_each_row,
            events: events_from_wire(trigger.events),
            columns: column_ids(trigger.columns),
            condition: trigger.condition,
            arguments: trigger.arguments,
            old_table: trigger.old_table,
            new_table: trigger.new_table,
            constraint: trigger.constraint.map(constraint).transpose()?,
            enabled,
        })
    }
}

impl From<&t::TriggerChange> for p::TriggerChange {
    fn from(change: &t::TriggerChange) -> Self {
        p::TriggerChange { was: change.was.as_deref().map(Into::into), now: change.now.as_deref().map(Into::into) }
    }
}

impl TryFrom<p::TriggerChange> for t::TriggerChange {
    type Error = Malformed;

    fn try_from(change: p::TriggerChange) -> Result<Self> {
        let definition = |trigger: Option<p::TriggerDef>| trigger.map(|trigger| trigger.try_into().map(Arc::new)).transpose();
        let change = t::TriggerChange { was: definition(change.was)?, now: definition(change.now)? };
        let is_one = match (&change.was, &change.now) {
            (None, None) => false,
            (Some(was), Some(now)) => (was.id, was.table) == (now.id, now.table),
            _ => true,
        };
        if is_one { Ok(change) } else { Err(Malformed("trigger_change")) }
    }
}
