//! Finds the few objects that a query asks a system catalog about, so that the catalog need not build the rows of all others.
//!
//! The query keeps its conditions. They reject each row that is left out, and each row of NULLs that an outer join puts in its place.

use std::collections::HashMap;
use std::sync::Arc;

use quire_binder::Type;
use quire_binder::tree::walk::Node;
use quire_binder::tree::{Body, Constant, Expr, ExprKind, FromItem, Function, Id, JoinKind, Query, Relation, Source};
use quire_settings::postgres_version::PostgresVersion;

use crate::postgres::relations;

/// The columns that have the oid or the name of the object that a row describes. Their catalogs build rows for the listed objects.
const KEYS: [(&str, &str); 15] = [
    ("pg_class", "oid"),
    ("pg_attribute", "attrelid"),
    ("pg_attrdef", "adrelid"),
    ("pg_constraint", "conrelid"),
    ("pg_index", "indrelid"),
    ("pg_index", "indexrelid"),
    ("pg_rewrite", "ev_class"),
    ("pg_type", "oid"),
    ("pg_description", "objoid"),
    ("pg_depend", "objid"),
    ("tables", "table_name"),
    ("views", "table_name"),
    ("columns", "table_name"),
    ("table_constraints", "table_name"),
    ("key_column_usage", "table_name"),
];
/// Pairs of columns in one system catalog, each with the way in which the first column's value limits that of the second.
const LINKS: [(&str, &str, &str, Step); 7] = [
    ("pg_class", "relname", "oid", Step::Same),
    ("pg_class", "oid", "reltype", Step::RowType),
    ("pg_attribute", "attrelid", "atttypid", Step::ColumnType),
    ("pg_type", "typname", "oid", Step::TypeName),
    ("pg_type", "oid", "typbasetype", Step::InnerType),
    ("pg_type", "oid", "typelem", Step::InnerType),
    ("pg_depend", "refobjid", "objid", Step::Dependent),
];
/// A longer text may be cut when it becomes a `name`.
const NAME_BYTES_MAX: usize = 63;

/// The way in which a query names the objects that it asks about.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Sought {
    Oid(i64),
    /// A value of `pg_class.relname`, which each schema may have.
    Name(Arc<str>),
    /// A text that the query converts to `regclass`.
    Regclass(Arc<str>),
    /// A value of `pg_type.typname`, which each schema may have.
    TypeName(Arc<str>),
    /// The row type of a sought relation.
    RowType(Arc<Sought>),
    /// The type of any column of a sought relation.
    ColumnType(Arc<Sought>),
    /// The base type or the element type of a sought type.
    InnerType(Arc<Sought>),
    /// Any object that depends on a sought one.
    Dependent(Arc<Sought>),
}

impl Sought {
    /// Returns the objects for which a catalog must build rows if one of its columns has this oid or name. `None` means all.
    pub(crate) fn in_column(self, catalog: &str, column: &str) -> Option<Sought> {
        if KEYS.contains(&(catalog, column)) {
            return Some(self);
        }
        let mut links = LINKS.into_iter().filter(|(own, from, to, _)| (*own, *from) == (catalog, column) && KEYS.contains(&(catalog, to)));
        links.next()?.3.after(self)
    }
}

/// The way from what one column names to what another column of the same row names.
#[derive(Clone, Copy)]
enum Step {
    Same,
    TypeName,
    RowType,
    ColumnType,
    InnerType,
    Dependent,
}

impl Step {
    fn after(self, sought: Sought) -> Option<Sought> {
        Some(match (self, sought) {
            (Step::Same, sought) => sought,
            (Step::TypeName, Sought::Name(name)) => Sought::TypeName(name),
            (Step::TypeName, _) => return None,
            (Step::RowType, sought) => Sought::RowType(Arc::new(sought)),
            (Step::ColumnType, sought) => Sought::ColumnType(Arc::new(sought)),
            (Step::InnerType, sought) => Sought::InnerType(Arc::new(sought)),
            (Step::Dependent, sought) => Sought::Dependent(Arc::new(sought)),
        })
    }
}

/// Returns what each relation in a FROM clause of the query is asked about, by the relation's id. `None` means that all rows are needed.
pub(super) fn of(query: &Query) -> HashMap<Id, Option<Sought>> {
    let mut found = HashMap::new();
    query.walk(&mut |node| {
        if let Node::Query(Query { body: Body::Select(select), .. }) = node {
            InnerJoin::of(&select.from, select.filter.as_ref()).narrow(HashMap::new(), &mut found);
        }
        true
    });
    found
}

/// The relations that each row of a FROM clause, or of the nullable side of an outer join, has, with the equalities that hold for the row.
#[derive(Default)]
struct InnerJoin<'a> {
    relations: Vec<&'a Relation>,
    constants: Vec<(Id, Sought)>,
    /// Pairs of columns, each with the step from what the first names to what the second names.
    follows: Vec<(Id, Id, Step)>,
    /// The nullable sides of outer joins, each with the condition that its rows must meet.
    nullable: Vec<(&'a FromItem, Option<&'a Expr>)>,
}

impl<'a> InnerJoin<'a> {
    fn of(items: &'a [FromItem], condition: Option<&'a Expr>) -> InnerJoin<'a> {
        let mut join = InnerJoin::default();
        for item in items {
            join.add_item(item);
        }
        if let Some(condition) = condition {
            join.add_condition(condition);
        }
        join
    }

    #[recursive::recursive]
    fn add_item(&mut self, item: &'a FromItem) {
        match item {
            FromItem::Relation(relation) => {
                for (catalog, from, to, step) in LINKS {
                    let columns = column(relation, catalog, from).zip(column(relation, catalog, to));
                    self.follows.extend(columns.map(|(from, to)| (from, to, step)));
                }
                self.relations.push(relation);
            }
            FromItem::Join(join) => match join.kind {
                JoinKind::Inner => {
                    self.add_item(&join.left);
                    self.add_item(&join.right);
                    if let Some(condition) = &join.condition {
                        self.add_condition(condition);
                    }
                }
                JoinKind::Left => {
                    self.add_item(&join.left);
                    self.nullable.push((&join.right, join.condition.as_ref()));
                }
                JoinKind::Right => {
                    self.add_item(&join.right);
                    self.nullable.push((&join.left, join.condition.as_ref()));
                }
                // Leaving out a right row would give its left rows other partners.
                JoinKind::AsOf => self.add_item(&join.left),
                JoinKind::Full => self.nullable.extend([(&join.left, None), (&join.right, None)]),
            },
        }
    }

    #[recursive::recursive]
    fn add_condition(&mut self, condition: &Expr) {
        match &condition.kind {
            ExprKind::And(parts) => parts.iter().for_each(|part| self.add_condition(part)),
            ExprKind::Operator(operator, operands) if operator.name == "=" && operands.len() == 2 => {
                self.add_equality(&operands[0], &operands[1]);
                self.add_equality(&operands[1], &operands[0]);
            }
            _ => {}
        }
    }

    fn add_equality(&mut self, left: &Expr, right: &Expr) {
        let is_exact = is_oid(left.ty) && is_oid(right.ty) || is_text(left.ty) && is_text(right.ty);
        let Some(id) = without_casts(left).as_column().filter(|_| is_exact) else { return };
        let right = without_casts(right);
        self.follows.extend(right.as_column().map(|other| (other, id, Step::Same)));
        self.constants.extend(constant(right).map(|sought| (id, sought)));
    }

    /// Returns a column that is not yet known, with what it names according to a known one.
    fn next_known(&self, known: &HashMap<Id, Sought>) -> Option<(Id, Sought)> {
        let mut open = self.follows.iter().filter(|(_, to, _)| !known.contains_key(to));
        open.find_map(|(from, to, step)| Some((*to, step.after(known.get(from)?.clone())?)))
    }

    /// Records what each relation is asked about. `known` has the values that the enclosing joins demand of columns.
    #[recursive::recursive]
    fn narrow(&self, mut known: HashMap<Id, Sought>, found: &mut HashMap<Id, Option<Sought>>) {
        known.extend(self.constants.iter().cloned());
        while let Some((id, sought)) = self.next_known(&known) {
            known.insert(id, sought);
        }
        for relation in &self.relations {
            let sought = KEYS.iter().find_map(|(catalog, key)| known.get(&column(relation, catalog, key)?)).cloned();
            // Copies of a subquery have the same ids, and share their rows.
            let is_agreed = found.get(&relation.id).is_none_or(|other| *other == sought);
            found.insert(relation.id, sought.filter(|_| is_agreed));
        }
        for (item, condition) in &self.nullable {
            InnerJoin::of(std::slice::from_ref(*item), *condition).narrow(known.clone(), found);
        }
    }
}

/// Returns the id of a column of a system catalog, if the relation is that catalog. The query may have renamed the column.
fn column(relation: &Relation, catalog: &str, name: &str) -> Option<Id> {
    let Source::System(schema, own) = &relation.source else { return None };
    if *own != catalog {
        return None;
    }
    // Versions that give a catalog the same number of columns also agree on the places of those that are asked for here.
    let mut versions = PostgresVersion::ALL.into_iter().filter_map(|version| relations::find_in(version, schema, own));
    let bound = versions.find(|version| version.columns.len() == relation.columns.len())?;
    let place = bound.columns.iter().position(|column| column.name == name)?;
    Some(relation.columns.get(place)?.id)
}

/// Returns the relation that an expression names in every row, if it names one.
fn constant(expr: &Expr) -> Option<Sought> {
    match &expr.kind {
        ExprKind::Constant(Constant::Integer(oid @ 0..)) => Some(Sought::Oid(*oid)),
        ExprKind::Cast(value, _) if is_oid(expr.ty) && matches!(value.ty, Type::INT4 | Type::INT8) => constant(value),
        ExprKind::Cast(value, _) if expr.ty == Type::REGCLASS => text(value).map(Sought::Regclass),
        ExprKind::Call(call) if matches!(call.function, Function::Builtin(_)) && call.function.name() == "to_regclass" => {
            text(call.args.first()?).map(Sought::Regclass)
        }
        _ => text(expr).filter(|name| name.len() <= NAME_BYTES_MAX).map(Sought::Name),
    }
}

fn text(expr: &Expr) -> Option<Arc<str>> {
    let expr = without_casts(expr);
    match expr.as_constant() {
        Some(Constant::Text(text)) if is_text(expr.ty) => Some(text.clone()),
        _ => None,
    }
}

/// Returns the expression below the casts that keep its value.
pub(crate) fn without_casts(mut expr: &Expr) -> &Expr {
    while let ExprKind::Cast(value, _) = &expr.kind
        && (is_oid(expr.ty) && is_oid(value.ty) || expr.ty == Type::TEXT && is_text(value.ty))
    {
        expr = value.as_ref();
    }
    expr
}

pub(crate) fn is_oid(ty: Type) -> bool {
    matches!(ty, Type::OID | Type::REGCLASS)
}

pub(crate) fn is_text(ty: Type) -> bool {
    matches!(ty, Type::NAME | Type::TEXT | Type::VARCHAR)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_number_of_columns_decides_the_places_of_keys() {
        let linked = LINKS.into_iter().flat_map(|(catalog, from, to, _)| [(catalog, from), (catalog, to)]);
        for (catalog, name) in KEYS.into_iter().chain(linked) {
            let [old, new] = PostgresVersion::ALL.map(|version| {
                let columns = &relations::all(version).iter().find(|relation| relation.name == catalog).expect("it is a catalog").columns;
                (columns.len(), columns.iter().position(|column| column.name == name).expect("it is a column"))
            });
            assert!(old.0 != new.0 || old.1 == new.1, "{catalog}.{name}");
        }
    }
}
