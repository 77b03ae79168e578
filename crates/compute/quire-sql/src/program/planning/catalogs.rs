//! Plans reads of system catalogs: lookups by an oid or a name where the conditions give one, and otherwise listings.

use quire_binder::Type;
use quire_binder::tree::{Expr, ExprKind, Id, Quantifier, Relation, Source};

use super::{DEFAULT_SELECTIVITY, Planner, ids_of};
use crate::lower::query::sought_relations::{is_oid, is_text, without_casts};
use crate::names::required_rights::secrets_refusal;
use crate::postgres::relations::{self, Relation as SystemRelation};
use crate::program::conditions::has_column;
use crate::program::plan::{CATALOG_COST, COLUMNS_PER_COST, CatalogRead, Operator, Plan};

/// The columns that find the few rows about one object, each with its catalog and the usual number of rows for one value. The first column
/// of a catalog that a query compares is used.
const KEYS: &[(&str, &str, f64)] = &[
    ("pg_class", "oid", 1.0),
    ("pg_class", "relname", 1.0),
    ("pg_class", "reltype", 1.0),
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
    ("pg_range", "rngmultitypid", 1.0),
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
/// The catalogs that usually have many rows, each with about how many it has: built in, for each of the users' tables and views, and for
/// each of their functions.
const SIZES: &[(&str, [f64; 3])] = &[
    ("pg_class", [220.0, 3.0, 0.0]),
    ("pg_attribute", [2_200.0, 16.0, 0.0]),
    ("pg_attrdef", [0.0, 3.0, 0.0]),
    ("pg_constraint", [0.0, 3.0, 0.0]),
    ("pg_index", [0.0, 2.0, 0.0]),
    ("pg_indexes", [0.0, 2.0, 0.0]),
    ("pg_type", [310.0, 2.0, 0.0]),
    ("pg_depend", [0.0, 10.0, 2.0]),
    ("pg_description", [4_300.0, 1.0, 0.0]),
    ("pg_proc", [3_300.0, 0.0, 1.0]),
    ("pg_aggregate", [150.0, 0.0, 0.0]),
    ("pg_operator", [800.0, 0.0, 0.0]),
    ("pg_amop", [950.0, 0.0, 0.0]),
    ("pg_amproc", [700.0, 0.0, 0.0]),
    ("pg_opclass", [180.0, 0.0, 0.0]),
    ("pg_opfamily", [150.0, 0.0, 0.0]),
    ("pg_cast", [230.0, 0.0, 0.0]),
    ("pg_conversion", [130.0, 0.0, 0.0]),
    ("pg_collation", [1_800.0, 0.0, 0.0]),
    ("pg_ts_config_map", [550.0, 0.0, 0.0]),
    ("pg_settings", [400.0, 0.0, 0.0]),
    ("pg_namespace", [8.0, 0.0, 0.0]),
    ("collations", [1_800.0, 0.0, 0.0]),
    ("columns", [0.0, 10.0, 0.0]),
    ("column_privileges", [0.0, 40.0, 0.0]),
    ("table_privileges", [0.0, 7.0, 0.0]),
    ("role_table_grants", [0.0, 7.0, 0.0]),
    ("table_constraints", [0.0, 4.0, 0.0]),
    ("key_column_usage", [0.0, 3.0, 0.0]),
    ("constraint_column_usage", [0.0, 3.0, 0.0]),
    ("routines", [0.0, 0.0, 1.0]),
    ("parameters", [0.0, 0.0, 3.0]),
];
/// The estimated size of any other catalog.
const OTHER_SIZE: [f64; 3] = [4.0, 0.5, 0.0];
/// The views of `pg_catalog` that a program may read. Others ask other nodes, which a program cannot wait for.
const VIEWS: [&str; 11] = [
    "pg_roles",
    "pg_user",
    "pg_group",
    "pg_tables",
    "pg_views",
    "pg_matviews",
    "pg_indexes",
    "pg_sequences",
    "pg_policies",
    "pg_settings",
    "pg_available_extensions",
];
/// The cost of one of a run's many lookups in a catalog. Only the first ones build rows, and the others search an index.
const LOOKUP_COST: f64 = 16.0;
/// The cost of building a row about a user's object. The first listing after each DDL statement builds all.
const BUILT_ROW_COST: f64 = 4.0;
/// The assumed number of different values in a column of oids that is not among the `KEYS`, such as that of a schema or an owner.
const OTHER_KEY_VALUES: f64 = 8.0;
/// The assumed number of keys that an OR, or an array of unknown length, gives. Tools ask about a few objects at a time.
const UNKNOWN_KEYS: f64 = 3.0;

/// What a condition demands of a catalog's key column.
#[derive(Clone, Copy)]
enum Wanted<'c> {
    Equal(&'c Expr),
    /// The column must equal an element of this array.
    Among(&'c Expr),
}

/// A way to find a catalog's rows by one column.
struct Lookup<'c> {
    column: &'static str,
    ty: Type,
    /// The usual number of rows for one value.
    rows: f64,
    /// The position of the condition that gives the values.
    condition: usize,
    /// A row that meets the condition meets at least one of these.
    alternatives: Vec<Wanted<'c>>,
}

impl Planner<'_> {
    /// Plans a read of the rows of a system catalog that meet the conditions.
    pub(super) fn catalog_rows(&mut self, relation: &Relation, conditions: Vec<Expr>) -> Option<Plan> {
        let system = self.readable_catalog(relation)?;
        let [built_in, of_table, of_function] = SIZES.iter().find(|(name, _)| *name == system.name).map_or(OTHER_SIZE, |(_, size)| *size);
        let tables = self.catalog.tables.len() + self.catalog.views.len();
        let of_users = of_table * tables as f64 + of_function * self.catalog.functions.0.len() as f64;
        let by_key = self.lookup_by_key(relation, system, &conditions);
        let once = if by_key.is_some() { 0.0 } else { CATALOG_COST as f64 + of_users * BUILT_ROW_COST };
        let lookup = by_key.or_else(|| self.lookup_by_other_oid(relation, system, &conditions, (built_in + of_users) / OTHER_KEY_VALUES));
        let (keys, key) = match &lookup {
            Some(lookup) => self.catalog_keys(lookup).map(|(keys, value)| (keys, Some((lookup.column, value))))?,
            None => (Plan::one_row(), None),
        };
        let rows = lookup.as_ref().map_or(built_in + of_users, |lookup| lookup.rows);
        let width = relation.columns.iter().filter(|column| self.survey.reads(column.id)).count();
        let columns = relation.columns.iter().map(|column| (column.id, column.ty)).enumerate().collect();
        let read = CatalogRead { name: [system.schema, system.name], key, columns };
        let read = Plan::leaf(Operator::Catalog(Box::new(read)), rows).estimated(|estimate| {
            estimate.cost = LOOKUP_COST + rows * (1.0 + width as f64 / COLUMNS_PER_COST as f64);
            estimate.startup = estimate.cost - rows;
            estimate.once = once;
        });
        let plan = self.compute(keys.join(read, false), self.whole_row(relation).into_iter().collect());
        // The estimate of a lookup counts its condition already.
        let counted = lookup.map(|lookup| lookup.condition);
        Some(self.filter_with(plan, conditions, &|place| if Some(place) == counted { 1.0 } else { DEFAULT_SELECTIVITY }))
    }

    /// Whether a relation is a system catalog, and the conditions give one of its `KEYS`.
    pub(super) fn has_catalog_key(&self, relation: &Relation, conditions: &[Expr]) -> bool {
        self.readable_catalog(relation).is_some_and(|system| self.lookup_by_key(relation, system, conditions).is_some())
    }

    /// Returns the system catalog that a relation is, if a program may read it. Only a plan of DataFusion checks the right to secrets.
    fn readable_catalog(&self, relation: &Relation) -> Option<&'static SystemRelation> {
        let Source::System(schema, name) = &relation.source else { return None };
        let system = relations::find_in(self.context.in_force().planning.postgres_version, schema, name)?;
        let is_local = match system.schema {
            "pg_catalog" => system.kind == "r" || VIEWS.contains(&system.name),
            other => other == "information_schema",
        };
        (is_local && secrets_refusal(system.name).is_none()).then_some(system)
    }

    fn lookup_by_key<'c>(&self, relation: &Relation, system: &SystemRelation, conditions: &'c [Expr]) -> Option<Lookup<'c>> {
        KEYS.iter().filter(|(catalog, ..)| *catalog == system.name).find_map(|(_, key, rows)| {
            let place = system.columns.iter().position(|column| column.name == *key)?;
            self.lookup_by(relation, system, place, conditions, *rows)
        })
    }

    /// Returns a lookup by any column of oids. One that follows a join is preferred, since it gives other rows for each outer row.
    fn lookup_by_other_oid<'c>(
        &self,
        relation: &Relation,
        system: &SystemRelation,
        conditions: &'c [Expr],
        rows: f64,
    ) -> Option<Lookup<'c>> {
        let places = (0..relation.columns.len()).filter(|place| is_oid(relation.columns[*place].ty));
        let lookups = places.filter_map(|place| self.lookup_by(relation, system, place, conditions, rows));
        lookups.min_by_key(|lookup| !has_column(lookup.alternatives[0].value()))
    }

    /// Returns a lookup by the column at `place`. A condition without alternatives is preferred.
    fn lookup_by<'c>(
        &self,
        relation: &Relation,
        system: &SystemRelation,
        place: usize,
        conditions: &'c [Expr],
        rows: f64,
    ) -> Option<Lookup<'c>> {
        let column = relation.columns.get(place)?;
        let found = conditions.iter().enumerate().filter_map(|(at, condition)| Some((at, self.wanted(relation, column.id, condition)?)));
        let (condition, alternatives) = found.min_by_key(|(_, alternatives)| alternatives.len())?;
        Some(Lookup { column: system.columns.get(place)?.name, ty: column.ty, rows, condition, alternatives })
    }

    /// Plans the keys of a lookup. Returns a plan with one row for each different key, and the expression that is the key of such a row.
    fn catalog_keys(&mut self, lookup: &Lookup<'_>) -> Option<(Plan, Expr)> {
        let id = self.new_id();
        let keys_of = |wanted: &Wanted<'_>| match *wanted {
            Wanted::Equal(value) => self.compute(Plan::one_row(), vec![(id, value.clone())]),
            Wanted::Among(array) => {
                let count = if let ExprKind::Array(keys) = &array.without_implicit_casts().kind { keys.len() as f64 } else { UNKNOWN_KEYS };
                Plan::leaf(Operator::Keys { id, array: array.clone(), descending: false }, count)
            }
        };
        Some(match &lookup.alternatives[..] {
            [Wanted::Equal(value)] => (Plan::one_row(), Expr::clone(value)),
            [only] => (keys_of(only), Expr::column(id, only.value().ty.element(self.catalog)?)),
            several => {
                let key = Expr::column(id, lookup.ty);
                let keys = Plan::append(several.iter().map(keys_of).collect()).then(Operator::Distinct(vec![key.clone()]));
                (keys.estimated(|estimate| estimate.rows = UNKNOWN_KEYS), key)
            }
        })
    }

    /// Returns the values to which a condition limits the column `id` of a catalog, if these do not depend on the catalog's rows.
    #[recursive::recursive]
    fn wanted<'c>(&self, relation: &Relation, id: Id, condition: &'c Expr) -> Option<Vec<Wanted<'c>>> {
        let is_own = |read: Id| ids_of(relation).any(|own| own == read);
        let compares = |key: &Expr, value: &Expr, ty: Type| {
            let is_exact = is_oid(key.ty) && is_oid(ty) || is_text(key.ty) && is_text(ty.plain());
            let has_collation = || value.any(&mut |part| matches!(part.kind, ExprKind::Collate(..)));
            without_casts(key).as_column() == Some(id) && is_exact && !has_collation() && !self.reads_any(value, &is_own)
        };
        match &condition.kind {
            ExprKind::Operator(operator, operands) if let ("=", [left, right]) = (operator.name, &operands[..]) => {
                let sides = [(left, right), (right, left)];
                sides.into_iter().find(|(key, value)| compares(key, value, value.ty)).map(|(_, value)| vec![Wanted::Equal(value)])
            }
            ExprKind::Quantified(operator, Quantifier::Any, pair) if operator.name == "=" => {
                compares(&pair[0], &pair[1], pair[1].ty.element(self.catalog)?).then(|| vec![Wanted::Among(&pair[1])])
            }
            ExprKind::And(parts) => parts.iter().find_map(|part| self.wanted(relation, id, part)),
            ExprKind::Or(parts) => {
                let mut all = vec![];
                for part in parts {
                    all.extend(self.wanted(relation, id, part)?);
                }
                // The values are computed without the conditions that guard them.
                let is_safe = !all.is_empty() && all.iter().all(|wanted| self.cannot_fail(without_casts(wanted.value())));
                is_safe.then_some(all)
            }
            _ => None,
        }
    }
}

impl<'c> Wanted<'c> {
    fn value(self) -> &'c Expr {
        let (Wanted::Equal(value) | Wanted::Among(value)) = self;
        value
    }
}
