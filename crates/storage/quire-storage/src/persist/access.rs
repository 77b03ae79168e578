//! Persists roles, owners and privileges as keys and values. The keys of a relation or schema are adjacent and are deleted with it.

use quire_proto::v1::state_record::Record;
use quire_types::{
    Access, AccessChange, CatalogChange, Change, DatabaseChange, DefaultsFor, FIRST_DATABASE, FIRST_ROLE, ObjectKind, RightsTarget, RoleId,
    TableId, View,
};

use super::{clear, key, put};
use crate::store::{Family, SmallBytes, Write};

/// The part of a storage key that marks the record of a catalog object's owner.
const OWNER: u64 = 0;
const GRANTS: u64 = 1;
/// The part of a storage key that marks the record of a column's grants. The column id follows.
const COLUMN_GRANTS: u64 = 2;
/// The part of a storage key that marks the records of a database's built-in functions. The function's id follows.
const BUILTIN_FUNCTION: u64 = 3;

/// Appends the store writes for a catalog change's effect on roles, owners and grants. `view` is the view after the whole entry.
pub(super) fn writes(change: &CatalogChange, view: &View, out: &mut Vec<Write>) {
    match change {
        CatalogChange::Access(change) => out.push(write(change)),
        CatalogChange::ReplaceTable(table) => {
            // The change does not say which columns are gone: what is left is written anew.
            out.push(clear(b'o', &[table.id.0.into(), COLUMN_GRANTS]));
            out.extend(column_grants(view, table.id).map(|change| write(&change)));
        }
        CatalogChange::DropTable { id, .. } | CatalogChange::DropView(id) | CatalogChange::DropSequence(id) => {
            out.push(clear(b'o', &[id.0.into()]));
        }
        CatalogChange::DropSchema(id) => out.extend(b"vw".map(|prefix| clear(prefix, &[id.0.into()]))),
        CatalogChange::Database(DatabaseChange { was: Some(database), now: None }) => {
            out.extend(b"vw".map(|prefix| clear(prefix, &[database.id.0.into()])));
// The defaults of all databases, from below level 6, lie under the id of the first.
let general = view.catalog.access.defaults.iter().filter(|(of, _)| database.id == FIRST_DATABASE.0 && of.schema.is_none() && of.database.is_none());
out.extend(general.map(|(of, now)| write(&AccessChange::Defaults { of: *of, was: None, now: Some(now.clone()) })));
        }
        CatalogChange::CreateSchema(_)
        | CatalogChange::RenameSchema { .. }
        | CatalogChange::CreateTable(_)
        | CatalogChange::CreateView { .. }
        | CatalogChange::CreateSequence(_)
        | CatalogChange::ReplaceSequence { .. }
        | CatalogChange::MoveSequence { .. }
        | CatalogChange::SetComment { .. }
        // See `catalog_writes`.
        | CatalogChange::Extension { .. } | CatalogChange::TextObject(_)
        | CatalogChange::Publication(_)
        | CatalogChange::Server(_)
        | CatalogChange::EventTrigger(_)
        | CatalogChange::Database(_)
        | CatalogChange::Type(_)
        | CatalogChange::Function(_)
        | CatalogChange::Trigger(_) => {}
    }
}

fn column_grants(view: &View, table: TableId) -> impl Iterator<Item = AccessChange> {
    let of_table = move |on: &RightsTarget| matches!(on, RightsTarget::Column(id, _) if *id == table);
    let grants = view.catalog.access.grants.of(RightsTarget::Relation(table)).filter(move |(on, _)| of_table(on));
    grants.map(|(on, grants)| AccessChange::Grants { on: *on, was: None, now: Some(grants.clone()) })
}

fn write(change: &AccessChange) -> Write {
    // Dropping an initial role or membership must leave a tombstone.
    let is_initial = |role: &RoleId| Access::initial().roles.contains_key(role);
    let (key, is_kept) = match change {
        AccessChange::Role { was, now } => {
            let id = now.as_ref().or(was.as_ref()).map_or(RoleId(0), |role| role.id);
            (key(b'm', &[id.0.into()]), now.is_some() || is_initial(&id))
        }
        AccessChange::Member { group, member, now, .. } => {
            (key(b'n', &[group.0.into(), member.0.into()]), now.is_some() || is_initial(group) && is_initial(member))
        }
        AccessChange::Owner { of, now, .. } => (target_key(*of, OWNER), *now != FIRST_ROLE.0),
        AccessChange::Grants { on, now, .. } => (target_key(*on, GRANTS), now.is_some()),
        AccessChange::Defaults { of, now, .. } => (defaults_key(*of), now.is_some()),
    };
    match is_kept {
        true => put(key, Record::Change((&Change::catalog(CatalogChange::Access(change.clone()))).into())),
        false => Write::Delete(Family::State, key),
    }
}

fn target_key(target: RightsTarget, what: u64) -> SmallBytes {
    match target {
        RightsTarget::Database(id) => key(b'v', &[id.0.into(), what]),
        RightsTarget::Schema(id) => key(b'v', &[id.0.into(), what]),
        RightsTarget::Relation(id) => key(b'o', &[id.0.into(), what]),
        RightsTarget::Type(id) => key(b'z', &[id.0.into(), what]),
        RightsTarget::Function(id) => key(b'C', &[id.0.into(), what]),
        RightsTarget::BuiltinFunction(database, id) => key(b'v', &[database.0.into(), BUILTIN_FUNCTION, id.0.into(), what]),
        RightsTarget::Server(database, id) => key(b'V', &[database.0.into(), id.0.into(), what]),
        RightsTarget::Column(id, column) => key(b'o', &[id.0.into(), COLUMN_GRANTS, column.0.into()]),
    }
}

fn defaults_key(of: DefaultsFor) -> SmallBytes {
    let kind = match of.kind {
        ObjectKind::Table | ObjectKind::Database | ObjectKind::Column | ObjectKind::Server => 0,
        ObjectKind::Sequence => 1,
        ObjectKind::Schema => 2,
        ObjectKind::Function => 3,
        ObjectKind::Type => 4,
    };
    let place = of.schema.map(|schema| schema.0).or(of.database.map(|database| database.0));
    key(b'w', &[place.map_or(0, u64::from), of.owner.0.into(), kind])
}
