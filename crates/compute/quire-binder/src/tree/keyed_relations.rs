//! Finds what a statement's conditions say about the columns of its partitioned tables, so that partitions can be chosen before planning.
//!
//! The statement keeps its conditions. They reject each row that is left out, and each row of NULLs that an outer join puts in its place.

use std::sync::Arc;

use quire_types::TableDef;

use super::walk::Node;
use super::{Action, Body, Change, Expr, ExprKind, FromItem, Id, Quantifier, Query, Relation, Source, Statement};
use crate::Type;

/// A relation that is a partitioned table, with conditions that all its rows in the statement meet.
pub struct KeyedRelation {
    pub relation: Id,
    pub table: Arc<TableDef>,
    pub conditions: Vec<KeyCondition>,
}

/// A condition on one column, whose values read no column and have no subquery.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct KeyCondition {
    /// The column's name, which is the same in all partitions.
    pub column: String,
    pub values: KeyValues,
}

/// The values that a column may have. A bound always counts as inclusive.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum KeyValues {
    Among(Vec<Expr>),
    AtLeast(Expr),
    AtMost(Expr),
}

impl Statement {
    /// Returns the partitioned tables that a WHERE restricts, and the target of an INSERT of one row with that row's values.
    pub fn keyed_relations(&self) -> Vec<KeyedRelation> {
        let mut found = vec![];
        if let Statement::Change(change) = self {
            add_of_change(change, &mut found);
        }
        self.walk(&mut |node| add_of_select(node, &mut found));
        found
    }
}

impl Query {
    /// Returns the partitioned tables that a WHERE restricts.
    pub fn keyed_relations(&self) -> Vec<KeyedRelation> {
        let mut found = vec![];
        self.walk(&mut |node| add_of_select(node, &mut found));
        found
    }
}

fn add_of_change(change: &Change, found: &mut Vec<KeyedRelation>) {
    match (&change.action, &change.filter) {
        (Action::Update(_) | Action::Delete, Some(filter)) => {
            found.extend(KeyedRelation::filtered(&change.target, filter));
            change.from.iter().for_each(|item| add_of_item(item, filter, found));
        }
        (Action::Insert(insert, _), _) if insert.query.is_none() && insert.rows.len() == 1 => {
            // The target of an INSERT is marked ONLY, although its rows go to partitions.
            let Source::Table(target) = &change.target.source else { return };
            let Some(table) = Some(&target.def.0).filter(|table| table.is_partitioned()) else { return };
            let given = insert.columns.iter().zip(&insert.rows[0]).filter(|(_, value)| is_fixed(value));
            let conditions = given.map(|(position, value)| KeyCondition {
                column: table.columns[*position].name.clone(),
                values: KeyValues::Among(vec![value.clone()]),
            });
            found.push(KeyedRelation { relation: change.target.id, table: table.clone(), conditions: conditions.collect() });
        }
        _ => {}
    }
}

/// Visits a node of a tree. Returns true, since any node may have queries below it.
fn add_of_select(node: Node<'_>, found: &mut Vec<KeyedRelation>) -> bool {
    if let Node::Query(Query { body: Body::Select(select), .. }) = node
        && let Some(filter) = &select.filter
    {
        select.from.iter().for_each(|item| add_of_item(item, filter, found));
    }
    true
}

#[recursive::recursive]
fn add_of_item(item: &FromItem, filter: &Expr, found: &mut Vec<KeyedRelation>) {
    match item {
        FromItem::Relation(relation) => found.extend(KeyedRelation::filtered(relation, filter)),
        FromItem::Join(join) => {
            add_of_item(&join.left, filter, found);
            add_of_item(&join.right, filter, found);
        }
    }
}

fn partitioned_table(relation: &Relation) -> Option<&Arc<TableDef>> {
    let Source::Table(table) = &relation.source else { return None };
    (table.def.is_partitioned() && !table.only && table.sample.is_none()).then_some(&table.def.0)
}

impl KeyedRelation {
    fn filtered(relation: &Relation, filter: &Expr) -> Option<KeyedRelation> {
        let table = partitioned_table(relation)?;
        let mut conditions = vec![];
        let mut left = vec![filter];
        while let Some(condition) = left.pop() {
            match &condition.kind {
                ExprKind::And(parts) => left.extend(parts),
                _ => conditions.extend(key_condition(condition, relation, table)),
            }
        }
        (!conditions.is_empty()).then(|| KeyedRelation { relation: relation.id, table: table.clone(), conditions })
    }
}

fn key_condition(condition: &Expr, relation: &Relation, table: &TableDef) -> Option<KeyCondition> {
    let column_of = |operand: &Expr| {
        let id = match &operand.kind {
            ExprKind::Cast(inner, _) if is_text(inner.ty) && operand.ty == Type::TEXT => inner.as_column(),
            _ => operand.as_column(),
        };
        let position = relation.columns.iter().position(|column| Some(column.id) == id)?;
        Some(table.columns.get(position)?.name.clone())
    };
    match &condition.kind {
        ExprKind::Operator(operator, operands) if operands.len() == 2 => {
            let is_key_left = column_of(&operands[0]).is_some();
            let key = &operands[usize::from(!is_key_left)];
            let value = &operands[usize::from(is_key_left)];
            let column = column_of(key).filter(|_| is_value_of(key, value))?;
            let values = match (operator.name, is_key_left) {
                ("=", _) => KeyValues::Among(vec![value.clone()]),
                (">" | ">=", true) | ("<" | "<=", false) => KeyValues::AtLeast(value.clone()),
                ("<" | "<=", true) | (">" | ">=", false) => KeyValues::AtMost(value.clone()),
                _ => return None,
            };
            Some(KeyCondition { column, values })
        }
        ExprKind::Quantified(operator, Quantifier::Any, pair) if operator.name == "=" => {
            let column = column_of(&pair[0])?;
            let ExprKind::Array(values) = &pair[1].kind else { return None };
            let are_values = values.iter().all(|value| is_value_of(&pair[0], value));
            are_values.then(|| KeyCondition { column, values: KeyValues::Among(values.clone()) })
        }
        _ => None,
    }
}

/// Whether a value is the same for all rows, and is compared with `key` by the rules of the key's type.
fn is_value_of(key: &Expr, value: &Expr) -> bool {
    let are_integers = key.ty.is_integer() && value.ty.is_integer();
    (key.ty.is(value.ty) || are_integers || is_text(key.ty) && is_text(value.ty)) && is_fixed(value)
}

fn is_fixed(value: &Expr) -> bool {
    !value.any(&mut |part| matches!(part.kind, ExprKind::Column(_) | ExprKind::Subquery(..)))
}

fn is_text(ty: Type) -> bool {
    matches!(ty.plain(), Type::TEXT | Type::VARCHAR)
}
