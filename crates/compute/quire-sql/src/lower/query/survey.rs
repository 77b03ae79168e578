//! Finds the relations and columns that a query reads, before its tables are opened.

use std::collections::{HashMap, HashSet};

use quire_binder::tree::walk::NodeMut;
use quire_binder::tree::{Body, ExprKind, HiddenColumn, Id, KeyCondition, Query, Source, SubqueryKind, Table};

use crate::lower::query::sought_relations::{self, Sought};

#[derive(Default)]
pub(crate) struct Survey {
    /// The ids of the columns and WITH queries that the query reads.
    pub(crate) read: HashSet<Id>,
    /// The tables (without their expressions), sequences, catalogs, files and ephemeral rows that the query reads, by relation id.
    pub(crate) stored: Vec<(Id, Source)>,
    /// The one relation that the query asks a system catalog about, by the catalog's relation id.
    pub(crate) sought: HashMap<Id, Option<Sought>>,
    /// The conditions that may exclude partitions, by the relation id of a partitioned table.
    pub(crate) keyed: HashMap<Id, Vec<KeyCondition>>,
    /// The id of each relation's whole row, with the ids of its columns.
    rows: Vec<(Id, Vec<Id>)>,
}

impl Survey {
    /// Finds the relations and columns that a query reads. Also removes the needless targets of EXISTS subqueries.
    pub(crate) fn of(query: &mut Query) -> Survey {
        let mut survey = Survey::default();
        query.walk_mut(&mut |node| {
            match node {
                NodeMut::Expr(expr) => survey.note_expr(&mut expr.kind),
                NodeMut::Relation(relation) => {
                    survey.rows.push((HiddenColumn::WholeRow.id(relation.id), relation.columns.iter().map(|column| column.id).collect()));
                    survey.note_source(relation.id, &relation.source);
                }
                NodeMut::Aggregate(_) | NodeMut::Query(_) => {}
            }
            true
        });
        for (row, columns) in &survey.rows {
            if survey.read.contains(row) {
                survey.read.extend(columns);
            }
        }
        if survey.stored.iter().any(|(_, source)| matches!(source, Source::System(..))) {
            survey.sought = sought_relations::of(query);
        }
        if survey.stored.iter().any(|(_, source)| matches!(source, Source::Table(table) if table.def.is_partitioned())) {
            survey.keyed = query.keyed_relations().into_iter().map(|keyed| (keyed.relation, keyed.conditions)).collect();
            // Copies of a subquery have the same ids, and may have other conditions.
            survey.keyed.retain(|id, _| survey.stored.iter().filter(|(other, _)| other == id).count() == 1);
        }
        survey
    }

    /// Returns the positions of the columns that the query reads of a relation.
    pub(crate) fn places_read(&self, relation: Id) -> Vec<usize> {
        let row = self.rows.iter().find(|(row, _)| *row == HiddenColumn::WholeRow.id(relation));
        let columns = row.into_iter().flat_map(|(_, columns)| columns.iter().enumerate());
        columns.filter_map(|(place, column)| self.read.contains(column).then_some(place)).collect()
    }

    fn note_expr(&mut self, expr: &mut ExprKind) {
        match expr {
            ExprKind::Column(id) => self.read.extend([*id]),

            ExprKind::Subquery(query, SubqueryKind::Exists) => drop_targets(query),
            _ => {}
        }
    }

    fn note_source(&mut self, relation: Id, source: &Source) {
        match source {
            Source::Table(table) => {
                if table.sample.as_ref().is_some_and(|sample| sample.seed.is_some()) {
                    self.read.insert(HiddenColumn::WholeRow.id(relation));
                }
                self.stored.push((relation, Source::Table(Table { def: table.def.clone(), policy: None, sample: None, ..*table })));
            }
            Source::Sequence(_) | Source::System(..) | Source::Ephemeral(_) | Source::Files(_) => {
                self.stored.push((relation, source.clone()))
            }
            Source::Cte(id) => self.read.extend([*id]),
            Source::View(..) | Source::Subquery(_) | Source::Functions { .. } => {}
        }
    }
}

/// Drops the targets, DISTINCT and ORDER BY where they do not decide whether the query has a row. PostgreSQL does the same.
pub(crate) fn drop_targets(query: &mut Query) {
    let Body::Select(select) = &mut query.body else { return };
    if query.offset.is_none()
        && query.locks.is_empty()
        && !query.with_ties
        && select.targets.iter().all(|target| target.set_call().is_none())
    {
        (select.targets, select.distinct, query.columns, query.order) = Default::default();
    }
}
