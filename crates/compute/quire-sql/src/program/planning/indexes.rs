//! The tables of a relation, with their indexes written over the relation's columns.

use std::sync::Arc;

use quire_binder::tree::walk::replacing;
use quire_binder::tree::{Column, Expr, ExprKind, HiddenColumn, Id, Purpose, Quantifier, Relation, RowLock, Source};
use quire_binder::{Binder, Options, Type};
use quire_table::access::{AccessPath, TableAccess};
use quire_types::{ColumnId, IndexKey, KeyPart, TableDef};
use quire_values::terms::Scheme;

use super::{COST_MAX, Planner, ids_of, table_rows};
use crate::lower::environment::SessionEnvironment;
use crate::lower::query::PLACE_BITS;
use crate::program::conditions::{bare, conjuncts};
use crate::program::plan::{LockTarget, LockedTable};
use crate::transaction::locks::row_locks::row_key;
use crate::transaction::row_keys::RowKey;
use crate::transaction::scope::Scope;

/// The most partitions or child tables of one relation in a query that is interpreted without DataFusion, since each is planned and
/// compiled separately. With more, DataFusion runs the query.
const TABLES_MAX: usize = 256;
/// The cost for DataFusion to plan and start the scan of one partition or child table, in units of one row read by a cursor.
const PART_COST: f64 = 1_000.0;
/// The longest IN list that is expanded into an OR of comparisons, to prove that a query implies the predicate of a partial index. A longer
/// list is not expanded.
const PROVEN_ELEMENTS_MAX: usize = 16;

/// A relation whose source is a table.
pub(super) struct StoredRelation {
    pub(super) relation: Relation,
    pub(super) def: Arc<TableDef>,
    pub(super) purpose: Purpose,
    pub(super) lock: Option<RowLock>,
    pub(super) policy: Vec<Expr>,
    /// The table and its descendants, except for those that store no rows themselves.
    pub(super) tables: Vec<StoredTable>,
}

pub(super) struct StoredTable {
    pub(super) access: Arc<TableAccess>,
    /// For each column of a scanned relation, its position in one of the tables that store the relation's rows, and its id.
    pub(super) columns: Vec<(usize, Id)>,
    /// The table's usable indexes. The index of the key that row locks use comes first.
    pub(super) indexes: Vec<Index>,
    pub(super) rows: f64,
    pub(super) id_offset: u64,
}

pub(super) struct Index {
    pub(super) path: Arc<AccessPath>,
    /// The expression for each key of the index, over the relation's columns.
    pub(super) keys: Vec<Expr>,
    pub(super) predicate: Option<Expr>,
    pub(super) scheme: Option<Scheme>,
}

impl Planner<'_> {
    pub(super) fn stored_relation(&mut self, mut relation: Relation) -> Option<StoredRelation> {
        let Source::Table(table) = &mut relation.source else { return None };
        let (def, purpose, lock, mut policy) = (table.def.0.clone(), table.purpose, table.lock, conjuncts(table.policy.take()));
        let parts = if table.only || def.has_only_own_rows() {
            vec![self.catalog.tables.get(&def.id)?.clone()]
        } else {
            self.catalog.with_rows(&def)
        };
        let reads_places = [HiddenColumn::Ctid, HiddenColumn::Xmin].iter().any(|column| self.survey.reads_hidden(relation.id, *column));
        if reads_places || parts.len() > TABLES_MAX {
            return None;
        }
        self.cost_max = self.cost_max.max((PART_COST * parts.len() as f64).min(COST_MAX));
        self.finds_rows |= purpose == Purpose::Find && self.survey.reads_hidden(relation.id, HiddenColumn::RowId);
        for condition in &mut policy {
            self.plan_subqueries(condition)?;
            self.plan_stable_calls(condition);
        }
        let tables = parts.iter().zip(0u64..).map(|(part, place)| self.stored_table(part, place << PLACE_BITS, &def, &relation));
        Some(StoredRelation { tables: tables.collect::<Option<_>>()?, relation, def, purpose, lock, policy })
    }

    fn stored_table(&mut self, def: &Arc<TableDef>, id_offset: u64, named: &TableDef, relation: &Relation) -> Option<StoredTable> {
        let position =
            |place: usize| if std::ptr::eq(&**def, named) { Some(place) } else { def.column_index(&named.columns.get(place)?.name) };
        let columns =
            relation.columns.iter().enumerate().map(|(place, column)| Some((position(place)?, column.id))).collect::<Option<_>>()?;
        let (access, rows) = (self.context.engine.source.access(def), table_rows(self.scope, def).max(1) as f64);
        let mut table = StoredTable { access, columns, indexes: vec![], rows, id_offset };
        let paths = table.access.paths(&self.context.searched_forms(def).ok()?);
        table.indexes = paths.iter().filter_map(|path| self.index(path.clone(), &table, relation)).collect();
        let locking = row_key(def);
        table.indexes.sort_by_key(|index| Some(index.path.ordinal) != locking);
        Some(table)
    }

    fn index(&mut self, path: Arc<AccessPath>, table: &StoredTable, relation: &Relation) -> Option<Index> {
        let (def, scheme) = (&table.access.def, path.form.scheme);
        let column_at = |position: usize| Some(&relation.columns[table.columns.iter().position(|(own, _)| *own == position)?]);
        if !path.is_partial && path.keys.iter().all(|key| key.column.is_some()) {
            let keys = path.keys.iter().map(|key| column_at(key.column?).map(Column::expr)).collect::<Option<_>>()?;
            return Some(Index { path, keys, predicate: None, scheme });
        }
        // A child table may have columns that the relation lacks.
        let mut unseen = |position: usize| Column {
            id: self.new_id(),
            name: String::new(),
            ty: Type::of_column(&def.columns[position], self.catalog),
            origin: None,
            collation: None,
        };
        let columns = (0..def.columns.len()).map(|position| column_at(position).cloned().unwrap_or_else(|| unseen(position))).collect();
        let rows = Relation { columns, name: String::new(), source: relation.source.clone(), ..*relation };
        let environment = SessionEnvironment::new(&self.context.cell);
        // As in the statement, the bodies of SQL functions replace their calls.
        let mut binder = Binder::new(&environment, Options { is_stored: true, expands: true, ..Options::default() }, vec![]);
        binder.continue_after(ids_of(relation).max()?);
        let bound = binder.index_over(def, &path.form.index, &rows).ok()?;
        // An index from below level 11 of the log has a computed `bpchar` as a text, in which trailing blanks count.
        let counts_blanks = |(key, expr): (&IndexKey, &Expr)| matches!(key.part, KeyPart::Expression { ty, .. } if !ty.has_blanks() && matches!(expr.ty, Type::BPCHAR | Type::BPCHAR_ARRAY));
        if path.form.index.keys.iter().zip(&bound.keys).any(counts_blanks) {
            return None;
        }
        let keys = path.keys.iter().map(|key| bare(&bound.keys[key.number], self.catalog).clone()).collect();
        Some(Index { path, keys, predicate: bound.predicate.map(with_lists_as_or), scheme })
    }
}

impl StoredTable {
    /// Returns the number of distinct values of a key, if it is known.
    pub(super) fn distinct(&self, key: &Expr, scope: &Scope) -> Option<f64> {
        if self.indexes.iter().any(|index| index.path.is_unique && index.predicate.is_none() && index.keys == std::slice::from_ref(key)) {
            return Some(self.rows);
        }
        let (position, _) = self.columns.iter().find(|(_, id)| Some(*id) == key.as_column())?;
        self.access.distinct(&scope.view, *position).map(|count| count.max(1.0))
    }
}

impl StoredRelation {
    /// Returns the id under which the relation has a column of its table or of one of the table's partitions.
    pub(super) fn column_for(&self, table: &TableDef, column: ColumnId) -> Option<Id> {
        Some(self.relation.columns.get(self.def.column_index(&table.column(column)?.name)?)?.id)
    }

    pub(super) fn lock_target(&self, lock: RowLock) -> Option<LockTarget> {
        let locked = |table: &StoredTable| {
            let key = RowKey::locking(&table.access.def).ok()?;
            let id_at = |position: &usize| table.columns.iter().find(|(own, _)| own == position).map(|(_, id)| *id);
            let key_columns = key.iter().flat_map(|key| &key.key.positions).map(id_at).collect::<Option<_>>()?;
            Some(LockedTable { def: table.access.def.clone(), id_offset: table.id_offset, key, key_columns })
        };
        let [row_id, table_oid] = [HiddenColumn::RowId, HiddenColumn::TableOid].map(|column| column.id(self.relation.id));
        let tables: Vec<LockedTable> = self.tables.iter().map(locked).collect::<Option<_>>()?;
        (!tables.is_empty()).then_some(LockTarget { lock, row_id, table_oid: (tables.len() > 1).then_some(table_oid), tables })
    }
}

/// Rewrites the short IN lists of a condition as ORs, for proofs of implication.
pub(super) fn with_lists_as_or(mut condition: Expr) -> Expr {
    condition.walk_mut(&mut replacing(|expr| {
        let ExprKind::Quantified(operator, Quantifier::Any, pair) = &expr.kind else { return None };
        let ExprKind::Array(elements) = &pair[1].kind else { return None };
        let compared = |element: &Expr| Expr::new(ExprKind::Operator(operator, vec![pair[0].clone(), element.clone()]), Type::BOOL);
        (elements.len() <= PROVEN_ELEMENTS_MAX).then(|| Expr::or(elements.iter().map(compared).collect()))
    }));
    condition
}
