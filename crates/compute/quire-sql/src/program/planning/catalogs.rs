//! Plans reads of system catalogs. A program looks objects up by their oids or names, and leaves long listings to DataFusion.

use quire_binder::Type;
use quire_binder::tree::{Expr, ExprKind, Id, Quantifier, Relation};

use super::index_search::length_of;
use super::{Planner, ids_of};
use crate::lower::query::sought_relations::{is_oid, is_text, without_casts};
use crate::postgres::relations;
use crate::program::plan::{CATALOG_COST, CatalogRead, Operator, Plan};

/// The columns by which a program looks rows up, each with its catalog and the usual number of rows for one value. The first column of a
/// catalog that a query compares is used. A catalog with secrets must have none, because only a plan of DataFusion checks the right to them.
const KEYS: &[(&str, &str, f64)] = &[
    ("pg_class", "oid", 1.0),
    ("pg_class", "relname", 1.0),
    ("pg_attribute", "attrelid", 16.0),
    ("pg_attrdef", "adrelid", 3.0),
    ("pg_attrdef", "oid", 1.0),
    ("pg_constraint", "conrelid", 3.0),
    ("pg_constraint", "oid", 1.0),
    ("pg_constraint", "conname", 1.0),
    ("pg_constraint", "confrelid", 2.0),
    ("pg_index", "indexrelid", 1.0),
    ("pg_index", "indrelid", 3.0),
    ("pg_rewrite", "ev_class", 1.0),
    ("pg_rewrite", "oid", 1.0),
    ("pg_type", "oid", 1.0),
    ("pg_type", "typname", 1.0),
    ("pg_description", "objoid", 2.0),
    ("pg_depend", "objid", 3.0),
    ("pg_depend", "refobjid", 8.0),
    ("pg_trigger", "tgrelid", 2.0),
    ("pg_trigger", "oid", 1.0),
    ("pg_policy", "polrelid", 1.0),
    ("pg_policy", "oid", 1.0),
    ("pg_inherits", "inhrelid", 1.0),
    ("pg_inherits", "inhparent", 2.0),
    ("pg_partitioned_table", "partrelid", 1.0),
    ("pg_sequence", "seqrelid", 1.0),
    ("pg_enum", "enumtypid", 4.0),
    ("pg_range", "rngtypid", 1.0),
    ("pg_proc", "oid", 1.0),
    ("pg_proc", "proname", 2.0),
    ("pg_collation", "oid", 1.0),
    ("pg_collation", "collname", 1.0),
    ("pg_opclass", "oid", 1.0),
    ("pg_opclass", "opcname", 2.0),
    ("pg_opfamily", "oid", 1.0),
    ("pg_opfamily", "opfname", 2.0),
    ("pg_operator", "oid", 1.0),
    ("pg_operator", "oprname", 16.0),
    ("pg_cast", "oid", 1.0),
    ("pg_cast", "castsource", 4.0),
    ("pg_conversion", "oid", 1.0),
    ("pg_conversion", "conname", 1.0),
    ("pg_language", "oid", 1.0),
    ("pg_language", "lanname", 1.0),
    ("pg_roles", "oid", 1.0),
    ("pg_roles", "rolname", 1.0),
    ("pg_database", "oid", 1.0),
    ("pg_database", "datname", 1.0),
    ("pg_ts_config", "oid", 1.0),
    ("pg_ts_config", "cfgname", 1.0),
    ("pg_ts_dict", "oid", 1.0),
    ("pg_ts_dict", "dictname", 1.0),
    ("pg_ts_parser", "oid", 1.0),
    ("pg_ts_parser", "prsname", 1.0),
    ("pg_ts_template", "oid", 1.0),
    ("pg_ts_template", "tmplname", 1.0),
    ("pg_default_acl", "oid", 1.0),
    ("pg_namespace", "oid", 1.0),
    ("pg_namespace", "nspname", 1.0),
    ("pg_am", "oid", 1.0),
    ("tables", "table_name", 1.0),
    ("views", "table_name", 1.0),
    ("columns", "table_name", 10.0),
    ("table_constraints", "table_name", 4.0),
    ("key_column_usage", "table_name", 3.0),
];
/// The catalogs that a program may read whole, because they usually have few rows.
const SHORT: [&str; 4] = ["pg_namespace", "pg_am", "pg_tablespace", "pg_extension"];
const SHORT_ROWS: f64 = 8.0;

/// What a condition demands of a catalog's key column.
enum Wanted<'c> {
    Equal(&'c Expr),
    /// The column must equal an element of this array.
    Among(&'c Expr),
}

impl Planner<'_> {
    /// Plans a read of the system catalog `name` that yields at least the rows which meet the conditions.
    pub(super) fn catalog_rows(&mut self, relation: &Relation, name: [&'static str; 2], conditions: &[Expr]) -> Option<Plan> {
        let read = |key, rows: f64| {
            let columns = relation.columns.iter().map(|column| (column.id, column.ty)).enumerate().collect();
            let plan = Plan::leaf(Operator::Catalog(Box::new(CatalogRead { name, key, columns })), rows);
            plan.estimated(|estimate| (estimate.startup, estimate.cost) = (CATALOG_COST as f64, estimate.cost + CATALOG_COST as f64))
        };
        let system = relations::find_in(self.context.in_force().planning.postgres_version, name[0], name[1])?;
        let found = KEYS.iter().filter(|(catalog, ..)| *catalog == name[1]).find_map(|(_, key, rows)| {
            let id = relation.columns.get(system.columns.iter().position(|column| column.name == *key)?)?.id;
            Some((*key, *rows, conditions.iter().find_map(|condition| self.wanted(relation, id, condition))?))
        });
        match found {
            Some((key, rows, Wanted::Equal(value))) => Some(read(Some((key, value.clone())), rows)),
            Some((key, rows, Wanted::Among(array))) => {
                let (id, ty) = (self.new_id(), array.ty.element(self.catalog)?);
                let values = Plan::leaf(Operator::Keys { id, array: array.clone(), descending: false }, length_of(array));
                Some(values.join(read(Some((key, Expr::column(id, ty))), rows), false))
            }
            None => SHORT.contains(&name[1]).then(|| read(None, SHORT_ROWS)),
        }
    }

    /// Returns the values to which a condition limits the column `id` of a catalog, if these do not depend on the catalog's rows.
    fn wanted<'c>(&self, relation: &Relation, id: Id, condition: &'c Expr) -> Option<Wanted<'c>> {
        let is_own = |read: Id| ids_of(relation).any(|own| own == read);
        let compares = |key: &Expr, value: &Expr, ty: Type| {
            let is_exact = is_oid(key.ty) && is_oid(ty) || is_text(key.ty) && is_text(ty.plain());
            let has_collation = value.any(&mut |part| matches!(part.kind, ExprKind::Collate(..)));
            without_casts(key).as_column() == Some(id) && is_exact && !has_collation && !self.reads_any(value, &is_own)
        };
        match &condition.kind {
            ExprKind::Operator(operator, operands) if let ("=", [left, right]) = (operator.name, &operands[..]) => {
                let sides = [(left, right), (right, left)];
                sides.into_iter().find(|(key, value)| compares(key, value, value.ty)).map(|(_, value)| Wanted::Equal(value))
            }
            ExprKind::Quantified(operator, Quantifier::Any, pair) if operator.name == "=" => {
                compares(&pair[0], &pair[1], pair[1].ty.element(self.catalog)?).then_some(Wanted::Among(&pair[1]))
            }
            _ => None,
        }
    }
}
