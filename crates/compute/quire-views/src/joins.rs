//! Analyses the FROM clause of a view: its tables, and the conditions of its outer joins.

use std::collections::HashSet;
use std::sync::Arc;

use arrow::array::ArrayRef;
use arrow::compute::concat;
use arrow::datatypes::{Field, Fields, Schema};
use arrow::error::ArrowError;
use arrow::record_batch::RecordBatch;
use quire_binder::Type;
use quire_binder::tree::{Column, Expr, ExprKind, FromItem, Id, Join, JoinKind, Relation, Source, Table, column_ids};
use quire_types::{Catalog, SqlType, TableDef};

/// A table in the FROM clause of a view.
pub struct JoinedTable {
    pub(crate) relation: Relation,
    pub table: Table,
    /// The condition of the outer join that may fill this table's columns with NULL.
    pub(crate) outer: Option<OuterCondition>,
    /// The columns that the query reads, by their indexes.
    pub(crate) read: Vec<usize>,
}

/// The parts of an outer join's condition. A row of the nullable side is a partner if it passes `own`, and rows of the other side find
/// their partners by `equalities` if they pass `other`.
#[derive(Default)]
pub(crate) struct OuterCondition {
    pub(crate) own: Vec<Expr>,
    pub(crate) other: Vec<Expr>,
    pub(crate) equalities: Vec<Equality>,
}

/// An equality between the sides of an outer join.
pub(crate) struct Equality {
    /// The operand that reads the nullable side.
    pub(crate) key: Expr,
    pub(crate) other: Expr,
}

impl JoinedTable {
    /// Whether the table is the nullable side of an outer join.
    pub fn is_nullable(&self) -> bool {
        self.outer.is_some()
    }

    /// Returns the number of the table's columns that the query reads.
    pub fn read_count(&self) -> usize {
        self.read.len()
    }

    /// Returns the tables that store the rows: the table itself, or its partitions and children.
    pub fn parts(&self, catalog: &Catalog) -> Vec<Arc<TableDef>> {
        if self.table.only { vec![self.table.def.0.clone()] } else { catalog.with_rows(&self.table.def.0) }
    }

    /// Returns the positions in one of the [`parts`](JoinedTable::parts) of the columns that the query reads, or `None` if it lacks one.
    pub fn positions_in(&self, part: &TableDef) -> Option<Vec<usize>> {
        self.read.iter().map(|at| part.column_index(&self.table.def.columns[*at].name)).collect()
    }

    pub(crate) fn read_columns(&self) -> Vec<Column> {
        self.read.iter().map(|at| self.relation.columns[*at].clone()).collect()
    }

    /// Returns the values by which an outer join finds this table's rows.
    pub(crate) fn partner_keys(&self) -> Vec<Expr> {
        self.outer.iter().flat_map(|outer| &outer.equalities).map(|equality| equality.key.clone()).collect()
    }

    /// Returns the changes among this table's partners, as [`Step::ChangedPartners`](crate::Step::ChangedPartners) does, if no query is
    /// needed for them: every row is a partner, and the keys are columns.
    pub fn copied_partners(&self, changes: &[RecordBatch]) -> Option<Result<RecordBatch, ArrowError>> {
        if !self.partner_conditions().is_empty() {
            return None;
        }
        let read = self.read_columns();
        let place_of = |key: &Expr| read.iter().position(|column| key.as_column() == Some(column.id));
        let keys: Vec<usize> = self.partner_keys().iter().map(place_of).collect::<Option<_>>()?;
        let places: Vec<usize> = (0..read.len()).chain(keys).chain([read.len()]).collect();
        let fields = changes.first()?.schema_ref().fields();
        let nullable: Fields = places.iter().map(|at| Field::clone(&fields[*at]).with_nullable(true)).collect();
        let whole = |at: &usize| concat(&changes.iter().map(|rows| rows.column(*at).as_ref()).collect::<Vec<_>>());
        let columns: Result<Vec<ArrayRef>, ArrowError> = places.iter().map(whole).collect();
        Some(columns.and_then(|columns| RecordBatch::try_new(Arc::new(Schema::new(nullable)), columns)))
    }

    /// Returns the conditions that a row of this table must pass to be a partner in an outer join.
    pub(crate) fn partner_conditions(&self) -> Vec<Expr> {
        self.outer.iter().flat_map(|outer| &outer.own).cloned().collect()
    }
}

/// Returns the side of a LEFT or RIGHT JOIN that may be filled with NULL.
pub(crate) fn nullable_side(join: &Join) -> Option<&FromItem> {
    match join.kind {
        JoinKind::Left => Some(&join.right),
        JoinKind::Right => Some(&join.left),
        JoinKind::Inner | JoinKind::Full | JoinKind::AsOf => None,
    }
}

/// Lists the tables of a FROM clause, of which the query reads the columns `read`. The error says why changes cannot be followed.
pub(crate) fn joined_tables(from: &[FromItem], read: &HashSet<Id>, catalog: &Catalog) -> Result<Vec<JoinedTable>, &'static str> {
    let mut tables = vec![];
    let mut items: Vec<&FromItem> = from.iter().collect();
    while let Some(item) = items.pop() {
        let join = match item {
            FromItem::Relation(relation) => {
                tables.push(plain_table(relation, read)?);
                continue;
            }
            FromItem::Join(join) => join,
        };
        match nullable_side(join) {
            None if join.kind == JoinKind::Inner => items.extend([&join.left, &join.right]),
            None => return Err("the query has a FULL or ASOF JOIN"),
            Some(FromItem::Join(_)) => return Err("the nullable side of an outer join is a join"),
            Some(nullable @ FromItem::Relation(relation)) => {
                let other = if join.kind == JoinKind::Left { &join.left } else { &join.right };
                let outer = Some(split_condition(join.condition.as_ref(), nullable, other, catalog)?);
                tables.push(JoinedTable { outer, ..plain_table(relation, read)? });
                items.push(other);
            }
        }
    }
    Ok(tables)
}

fn plain_table(relation: &Relation, read: &HashSet<Id>) -> Result<JoinedTable, &'static str> {
    match &relation.source {
        Source::Table(table) if table.policy.is_some() => Err("row security applies to a table"),
        Source::Table(table) if table.lock.is_none() => {
            let read = (0..relation.columns.len()).filter(|at| read.contains(&relation.columns[*at].id)).collect();
            Ok(JoinedTable { relation: relation.clone(), table: table.clone(), outer: None, read })
        }
        _ => Err("FROM has a view, a subquery, a function or a locked table"),
    }
}

fn split_condition(
    condition: Option<&Expr>,
    nullable: &FromItem,
    other: &FromItem,
    catalog: &Catalog,
) -> Result<OuterCondition, &'static str> {
    let own_ids = column_ids(std::slice::from_ref(nullable));
    let other_ids = column_ids(std::slice::from_ref(other));
    let mut split = OuterCondition::default();
    let mut parts: Vec<&Expr> = condition.into_iter().collect();
    while let Some(part) = parts.pop() {
        match &part.kind {
            ExprKind::And(all) => parts.extend(all.iter().rev()),
            _ if !reads_any(part, &other_ids) => split.own.push(part.clone()),
            _ if !reads_any(part, &own_ids) => split.other.push(part.clone()),
            ExprKind::Operator(operator, operands) if operator.name == "=" && operands.len() == 2 => {
                let side = usize::from(reads_any(&operands[0], &other_ids));
                let equality = Equality { key: operands[side].clone(), other: operands[1 - side].clone() };
                if reads_any(&equality.key, &other_ids) || reads_any(&equality.other, &own_ids) {
                    return Err(NO_EQUALITIES);
                }
                if !finds_one_key(&equality, catalog) {
                    return Err("an outer join compares values of a type whose equal values may differ");
                }
                split.equalities.push(equality);
            }
            _ => return Err(NO_EQUALITIES),
        }
    }
    if split.equalities.is_empty() { Err(NO_EQUALITIES) } else { Ok(split) }
}

const NO_EQUALITIES: &str = "an outer join does not connect its sides by equalities alone";

fn reads_any(expr: &Expr, ids: &HashSet<Id>) -> bool {
    expr.any(&mut |part| part.as_column().is_some_and(|id| ids.contains(&id)))
}

/// Whether all partners of a row have identical keys, so that they can be counted by the key's bytes.
fn finds_one_key(Equality { key, other }: &Equality, catalog: &Catalog) -> bool {
    has_one_form(key.ty, catalog) && (key.ty.is(other.ty) || key.ty.is_integer() && other.ty.is_integer())
}

/// Whether equal values of a type are identical, unlike `1.0` and `1.00`. Then it does not matter which row of a group gives it its key.
pub(crate) fn has_one_form(ty: Type, catalog: &Catalog) -> bool {
    use SqlType::{Bool, Bytea, Date, Enum, Int2, Int4, Int8, Text, Time, Timestamp, Timestamptz, Uuid, Varchar};
    match ty.base(catalog).is(Type::NUMERIC) || ty.base(catalog).is(Type::BPCHAR) {
        true => ty.modifier >= 0,
        false => matches!(
            ty.sql_type(catalog),
            Some(Bool | Int2 | Int4 | Int8 | Text | Varchar(_) | Bytea | Date | Time | Timestamp | Timestamptz | Uuid | Enum(_))
        ),
    }
}
