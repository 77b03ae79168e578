//! The maps of the catalog. All databases share one catalog, so a change or a lookup in one database must not visit the entries of the others.

use std::borrow::Borrow;
use std::collections::BTreeSet;
use std::ops::Deref;
use std::sync::Arc;

use imbl::OrdMap;

use crate::sql_type::COMPOSITE;
use crate::{
    CommentTarget, DatabaseDef, DatabaseId, FunctionDef, FunctionId, RightsTarget, SchemaDef, SchemaId, SequenceDef, TableDef, TableId,
    TriggerDef, TypeDef, TypeId, ViewDef,
};

/// The key of an entry that belongs to a group: a table to its schema, a comment to its object.
pub trait GroupedKey<V>: Ord + Clone {
    /// The key by which map entries are grouped.
    type Group: Ord + Copy + std::fmt::Debug;

    /// The group of the entry with this key and value.
    fn group(&self, value: &V) -> Self::Group;

    /// The secondary keys by which the entry with this value is found.
    fn lookups(_: &V) -> Vec<Lookup> {
        vec![]
    }
}

/// A secondary key of a definition.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Lookup {
    /// A name that the object, or one of its indexes, takes in a schema.
    Name(SchemaId, Arc<str>),
    /// A relation that a table's definition uses, or the table that owns a sequence.
    Uses(TableId),
    /// An expression of a table names a composite type, which may be the row type of a relation.
    NamesComposite,
    /// The name of a database.
    DatabaseName(Arc<str>),
    /// The name of a setting that a database stores.
    Setting(Arc<str>),
    /// A materialized view has the option `refresh_every`.
    Refreshes,
}

/// An ordered map with indexes by group and by secondary key. A clone shares all entries.
#[derive(Clone, Debug)]
pub struct GroupedMap<K: GroupedKey<V>, V> {
    by_key: OrdMap<K, V>,
    /// The entries ordered by group and key. No entry has the key `None`, which serves as the lower bound of a group's range.
    by_group: OrdMap<(K::Group, Option<K>), V>,
    /// The keys by secondary key, with `None` as in `by_group`. A part of a map shares this index with the whole, so it may list too much.
    by_lookup: OrdMap<(Lookup, Option<K>), ()>,
}

impl<K: GroupedKey<V>, V: Clone> GroupedMap<K, V> {
    /// Adds or replaces an entry, and returns the replaced value.
    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        let old = self.by_key.insert(key.clone(), value.clone());
        if let Some(old) = &old {
            self.by_group.remove(&(key.group(old), Some(key.clone())));
        }
        let (before, after) = (old.as_ref().map(K::lookups).unwrap_or_default(), K::lookups(&value));
        if before != after {
            for lookup in before {
                self.by_lookup.remove(&(lookup, Some(key.clone())));
            }
            for lookup in after {
                self.by_lookup.insert((lookup, Some(key.clone())), ());
            }
        }
        self.by_group.insert((key.group(&value), Some(key)), value);
        old
    }

    /// Removes an entry, and returns its value.
    pub fn remove(&mut self, key: &K) -> Option<V> {
        let old = self.by_key.remove(key)?;
        self.by_group.remove(&(key.group(&old), Some(key.clone())));
        for lookup in K::lookups(&old) {
            self.by_lookup.remove(&(lookup, Some(key.clone())));
        }
        Some(old)
    }

    /// Removes the entries of a group.
    pub(crate) fn remove_group(&mut self, group: K::Group) {
        let keys: Vec<K> = self.of(group).map(|(key, _)| key.clone()).collect();
        for key in &keys {
            self.remove(key);
        }
    }

    /// Inserts the value, or removes the entry if there is none.
    pub fn set(&mut self, key: K, value: Option<V>) {
        match value {
            Some(value) => self.insert(key, value),
            None => self.remove(&key),
        };
    }

    /// Keeps the entries that meet the condition.
    pub fn retain(&mut self, mut keeps: impl FnMut(&K, &V) -> bool) {
        for (key, _) in self.by_key.clone().iter().filter(|(key, value)| !keeps(key, value)) {
            self.remove(key);
        }
    }

    /// The entries of a group, in the order of their keys.
    pub fn of(&self, group: K::Group) -> impl Iterator<Item = (&K, &V)> {
        let entries = self.by_group.range((group, None)..).take_while(move |((other, _), _)| *other == group);
        entries.filter_map(|((_, key), value)| Some((key.as_ref()?, value)))
    }

    /// The values of a group, in the order of their keys.
    pub fn values_of(&self, group: K::Group) -> impl Iterator<Item = &V> {
        self.of(group).map(|(_, value)| value)
    }

    /// Returns the values that have any of the secondary keys, in the order of their keys. The caller checks each value, because there may
    /// be others among them.
    pub fn candidates(&self, lookups: impl IntoIterator<Item = Lookup>) -> Vec<&V> {
        let mut keys: BTreeSet<&K> = BTreeSet::new();
        for lookup in lookups {
            let entries = self.by_lookup.range((lookup.clone(), None)..).take_while(|((other, _), _)| *other == lookup);
            keys.extend(entries.filter_map(|((_, key), _)| key.as_ref()));
        }
        keys.into_iter().filter_map(|key| self.by_key.get(key)).collect()
    }

    /// Returns a copy of the map with only the given groups. Each group must be given only once.
    pub fn only(&self, groups: impl Iterator<Item = K::Group>) -> Self {
        let kept: Vec<(&K, &V)> = if self.is_empty() { vec![] } else { groups.flat_map(|group| self.of(group)).collect() };
        if kept.len() == self.len() {
            return self.clone();
        }
        let mut part = Self { by_key: OrdMap::new(), by_group: OrdMap::new(), by_lookup: self.by_lookup.clone() };
        for (key, value) in kept {
            part.by_key.insert(key.clone(), value.clone());
            part.by_group.insert((key.group(value), Some(key.clone())), value.clone());
        }
        part
    }
}

impl<K: GroupedKey<V>, V> Default for GroupedMap<K, V> {
    fn default() -> Self {
        GroupedMap { by_key: OrdMap::new(), by_group: OrdMap::new(), by_lookup: OrdMap::new() }
    }
}

impl<K: GroupedKey<V>, V> Deref for GroupedMap<K, V> {
    type Target = OrdMap<K, V>;

    fn deref(&self) -> &OrdMap<K, V> {
        &self.by_key
    }
}

impl<K: GroupedKey<V>, V: PartialEq> PartialEq for GroupedMap<K, V> {
    fn eq(&self, other: &Self) -> bool {
        self.by_key == other.by_key
    }
}

impl<K: GroupedKey<V>, V: Eq> Eq for GroupedMap<K, V> {}

impl<K: GroupedKey<V>, V: Clone, A: Borrow<K>, B: Borrow<V>> Extend<(A, B)> for GroupedMap<K, V> {
    fn extend<I: IntoIterator<Item = (A, B)>>(&mut self, entries: I) {
        for (key, value) in entries {
            self.insert(key.borrow().clone(), value.borrow().clone());
        }
    }
}

impl<K: GroupedKey<V>, V: Clone, A: Borrow<K>, B: Borrow<V>> FromIterator<(A, B)> for GroupedMap<K, V> {
    fn from_iter<I: IntoIterator<Item = (A, B)>>(entries: I) -> Self {
        let mut map = GroupedMap::default();
        map.extend(entries);
        map
    }
}

macro_rules! grouped_by_field {
    ($($key:ty => $definition:ty, $field:ident: $group:ty;)*) => {$(
        impl GroupedKey<Arc<$definition>> for $key {
            type Group = $group;

            fn group(&self, definition: &Arc<$definition>) -> $group {
                definition.$field
            }
        }
    )*};
}

grouped_by_field! {
    SchemaId => SchemaDef, database: DatabaseId;
    TypeId => TypeDef, schema: SchemaId;
    (TableId, String) => TriggerDef, table: TableId;
}

/// All databases are one group.
impl GroupedKey<Arc<DatabaseDef>> for DatabaseId {
    type Group = ();

    fn group(&self, _: &Arc<DatabaseDef>) {}

    fn lookups(database: &Arc<DatabaseDef>) -> Vec<Lookup> {
        let settings = database.settings.iter().map(|(name, _)| Lookup::Setting(name.as_str().into()));
        settings.chain([Lookup::DatabaseName(database.name.as_str().into())]).collect()
    }
}

impl GroupedKey<Arc<TableDef>> for TableId {
    type Group = SchemaId;

    fn group(&self, table: &Arc<TableDef>) -> SchemaId {
        table.schema
    }

    fn lookups(table: &Arc<TableDef>) -> Vec<Lookup> {
        let names = table.indexes().map(|(_, name, _)| name).chain([table.name.as_str()]);
        let mut lookups: Vec<Lookup> = names.map(|name| Lookup::Name(table.schema, name.into())).collect();
        lookups.extend(table.used_relations().into_iter().map(Lookup::Uses));
        lookups.extend(table.expressions().iter().any(|sql| sql.contains(COMPOSITE)).then_some(Lookup::NamesComposite));
        lookups
    }
}

impl GroupedKey<Arc<ViewDef>> for TableId {
    type Group = SchemaId;

    fn group(&self, view: &Arc<ViewDef>) -> SchemaId {
        view.schema
    }

    fn lookups(view: &Arc<ViewDef>) -> Vec<Lookup> {
        let refreshes = view.options.refresh_every_ms.map(|_| Lookup::Refreshes);
        refreshes.into_iter().chain([Lookup::Name(view.schema, view.name.as_str().into())]).collect()
    }
}

impl GroupedKey<Arc<SequenceDef>> for TableId {
    type Group = SchemaId;

    fn group(&self, sequence: &Arc<SequenceDef>) -> SchemaId {
        sequence.schema
    }

    fn lookups(sequence: &Arc<SequenceDef>) -> Vec<Lookup> {
        let owner = sequence.owner.map(|(table, _)| Lookup::Uses(table));
        owner.into_iter().chain([Lookup::Name(sequence.schema, sequence.name.as_str().into())]).collect()
    }
}

impl GroupedKey<Arc<FunctionDef>> for FunctionId {
    type Group = SchemaId;

    fn group(&self, function: &Arc<FunctionDef>) -> SchemaId {
        function.schema
    }

    fn lookups(function: &Arc<FunctionDef>) -> Vec<Lookup> {
        vec![Lookup::Name(function.schema, function.name.as_str().into())]
    }
}

/// Groups privilege targets: a column is in its relation's group, a built-in function in its database's, and any other object in its own.
impl<V> GroupedKey<V> for RightsTarget {
    type Group = RightsTarget;

    fn group(&self, _: &V) -> RightsTarget {
        match *self {
            RightsTarget::Column(id, _) => RightsTarget::Relation(id),
            RightsTarget::BuiltinFunction(database, _) => RightsTarget::Database(database),
            other => other,
        }
    }
}

/// Comments on databases and roles, which all databases see, are in the group `None`.
impl<V> GroupedKey<V> for CommentTarget {
    type Group = Option<RightsTarget>;

    fn group(&self, _: &V) -> Option<RightsTarget> {
        match self {
            CommentTarget::Schema(id) => Some(RightsTarget::Schema(*id)),
            CommentTarget::Function(id) => Some(RightsTarget::Function(*id)),
            CommentTarget::Type(id) | CommentTarget::Attribute(id, _) | CommentTarget::DomainCheck(id, _) => Some(RightsTarget::Type(*id)),
            CommentTarget::Server(database, id) => Some(RightsTarget::Server(*database, *id)),
            other => other.relation().map(RightsTarget::Relation),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_index_follows_entries_that_move_and_go() {
        let schema =
            |id, database| (SchemaId(id), Arc::new(SchemaDef { id: SchemaId(id), name: String::new(), database: DatabaseId(database) }));
        let mut map: GroupedMap<SchemaId, Arc<SchemaDef>> = [schema(1, 7), schema(2, 8), schema(3, 7), schema(4, 8)].into_iter().collect();
        let before = map.clone();
        map.extend([schema(1, 8)]);
        map.retain(|id, _| id.0 != 2);
        let ids =
            |map: &GroupedMap<SchemaId, Arc<SchemaDef>>, database| map.of(DatabaseId(database)).map(|(id, _)| id.0).collect::<Vec<_>>();
        assert_eq!([ids(&map, 7), ids(&map, 8), ids(&before, 7)], [vec![3], vec![1, 4], vec![1, 3]]);
        assert_eq!(map.only([DatabaseId(8)].into_iter()).keys().collect::<Vec<_>>(), [&SchemaId(1), &SchemaId(4)]);
    }
}
