//! Finds what the result of a query depends on, if its role and its settings stay the same.

use std::collections::BTreeSet;

use quire_binder::Type;
use quire_binder::builtins::{Signature, type_info};
use quire_binder::tree::walk::Node;
use quire_binder::tree::{Constant, Expr, ExprKind, Function, Query, SCORE_OPERATOR, Source, Table, Volatility};
use quire_types::function_properties::Property;
use quire_types::{Catalog, TableId};

/// The built-in functions whose stable forms depend only on their arguments and on settings, separated by blanks.
const SETTINGS_FUNCTIONS: &str = "array_to_json array_to_string concat concat_ws convert convert_from convert_to date date_add date_part \
    date_subtract date_trunc extract format generate_series json_agg json_agg_strict json_build_array json_build_object json_object_agg \
    json_object_agg_strict json_object_agg_unique json_object_agg_unique_strict jsonb_agg jsonb_agg_strict jsonb_build_array \
    jsonb_build_object jsonb_object_agg_strict jsonb_object_agg_unique jsonb_object_agg_unique_strict jsonb_path_exists_tz \
    jsonb_path_match_tz jsonb_path_query_array_tz jsonb_path_query_first_tz jsonb_path_query_tz length make_timestamptz money numeric \
    overlaps row_to_json time timestamp timestamptz timezone to_char to_date to_json to_jsonb to_number to_timestamp version xml \
    xml_is_well_formed";
/// The built-in functions whose stable forms also read definitions, or the names of the role and the database.
const CATALOG_FUNCTIONS: &str = "col_description current_database current_schema current_schemas current_user enum_first enum_last \
    enum_range format_type get_current_ts_config json_to_tsvector jsonb_to_tsvector obj_description pg_has_role pg_typeof \
    phraseto_tsquery plainto_tsquery regclass session_user to_regclass to_regnamespace to_regrole to_regtype to_tsquery to_tsvector \
    ts_headline ts_match_tq ts_match_tt unaccent websearch_to_tsquery";

const READS_CLOCK: &str = "the query reads the clock";
const MAY_READ_ANYTHING: &str = "the query calls a function that is not immutable";

/// What decides the result of a query.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Sources {
    /// The tables that the query reads, with their partitions and children.
    pub tables: BTreeSet<TableId>,
    /// Whether a change of any definition may change the result, as for a cast to `regclass`.
    pub reads_catalog: bool,
}

impl Sources {
    /// Analyses a query. The error says why its result can change while tables, definitions and settings stay the same.
    pub fn of(query: &Query, catalog: &Catalog) -> Result<Sources, &'static str> {
        let mut sources = Sources::default();
        let mut outcome = Ok(());
        query.walk(&mut |node| {
            if outcome.is_ok() {
                outcome = sources.add_node(node, catalog);
            }
            outcome.is_ok()
        });
        outcome.map(|()| sources)
    }

    fn add_node(&mut self, node: Node<'_>, catalog: &Catalog) -> Result<(), &'static str> {
        match node {
            Node::Expr(expr) => match expr.own_volatility(catalog) {
                Volatility::Immutable => Ok(()),
                Volatility::Stable => self.add_stable(expr, catalog),
                Volatility::Volatile if expr.calls(Property::ReadsClock) => Err(READS_CLOCK),
                Volatility::Volatile => Err("the query calls a volatile function"),
            },
            Node::Aggregate(aggregate) if aggregate.call.function.volatility() != Volatility::Immutable => {
                self.add_call(&aggregate.call.function, &aggregate.call.args, catalog)
            }
            Node::Relation(relation) => match &relation.source {
                Source::Table(table) => self.add_table(table, catalog),
                Source::Sequence(_) | Source::System(..) | Source::Ephemeral(_) | Source::Files(_) | Source::View(_, None) => {
                    Err("the query reads files, a sequence or a system catalog")
                }
                Source::View(..) | Source::Subquery(_) | Source::Cte(_) | Source::Functions { .. } => Ok(()),
            },
            Node::Aggregate(_) | Node::Query(_) => Ok(()),
        }
    }

    fn add_table(&mut self, table: &Table, catalog: &Catalog) -> Result<(), &'static str> {
        let parts = catalog.descendants(&table.def.0);
        if parts.iter().any(|part| part.is_foreign()) {
            return Err("the query reads a foreign table");
        }
        self.tables.extend(parts.iter().map(|part| part.id));
        if table.sample.is_some() { Err("the query has TABLESAMPLE") } else { Ok(()) }
    }

    /// Adds an expression whose top node is stable.
    fn add_stable(&mut self, expr: &Expr, catalog: &Catalog) -> Result<(), &'static str> {
        match &expr.kind {
            ExprKind::Call(call) => return self.add_call(&call.function, &call.args, catalog),
            ExprKind::Cast(value, _) => {
                let to = scalar_of(expr.ty, catalog);
                // Only text for a boolean, an enum, a number, a string or an interval cannot mean the present.
                if scalar_of(value.ty, catalog).category(catalog) == b'S' && !b"BENST".contains(&to.category(catalog)) {
                    return Err("the query casts a text, which may be 'now' or 'today'");
                }
                // The offset of a `timetz` depends on the current date.
                if to.is(Type::TIMETZ) {
                    return Err(READS_CLOCK);
                }
                self.reads_catalog |= shows_definitions(value.ty, catalog) || shows_definitions(expr.ty, catalog);
            }
            // A BM25 score depends on all rows of its index's table.
            ExprKind::Operator(operator, _) if operator.name == SCORE_OPERATOR => return Err(MAY_READ_ANYTHING),
            // No operator reads the clock.
            ExprKind::Operator(operator, operands) => self.note_definitions(operator.function, operands, catalog),
            ExprKind::Quantified(operator, ..) => self.note_definitions(operator.function, &[], catalog),
            _ => {}
        }
        Ok(())
    }

    /// Adds the call of a function that is not immutable.
    fn add_call(&mut self, function: &Function, args: &[Expr], catalog: &Catalog) -> Result<(), &'static str> {
        let Function::Builtin(signature) = function else { return Err(MAY_READ_ANYTHING) };
        let name = signature.name;
        if name == "current_setting" && args.first().is_some_and(is_custom_parameter) {
            return Ok(());
        }
        if name == "timezone" && args.iter().any(|arg| arg.ty.is(Type::TIMETZ)) {
            return Err(READS_CLOCK);
        }
        if is_listed(SETTINGS_FUNCTIONS, name) || reads_definitions(name) || signature.properties.has(Property::CastsToText) {
            self.note_definitions(signature, args, catalog);
            return Ok(());
        }
        Err(if name == "age" || signature.properties.has(Property::ReadsRoleOrTime) { READS_CLOCK } else { MAY_READ_ANYTHING })
    }

    fn note_definitions(&mut self, function: &Signature, args: &[Expr], catalog: &Catalog) {
        self.reads_catalog |= reads_definitions(function.name) || args.iter().any(|arg| shows_definitions(arg.ty, catalog));
    }
}

fn is_listed(list: &str, name: &str) -> bool {
    list.split(' ').any(|listed| listed == name)
}

fn reads_definitions(function: &str) -> bool {
    is_listed(CATALOG_FUNCTIONS, function) || function.starts_with("has_")
}

/// Whether an expression names a parameter such as `app.tenant`, which a view keeps.
fn is_custom_parameter(name: &Expr) -> bool {
    matches!(name.as_constant(), Some(Constant::Text(name)) if name.contains('.') && !name.to_lowercase().starts_with("quire."))
}

/// Returns the base type of an array's elements, or of a type that is no array.
fn scalar_of(ty: Type, catalog: &Catalog) -> Type {
    ty.element(catalog).unwrap_or(ty).base(catalog)
}

/// Whether the text of a type's values may have names from the catalog.
fn shows_definitions(ty: Type, catalog: &Catalog) -> bool {
    let ty = scalar_of(ty, catalog);
    ty.is(Type::RECORD) || ty.is(Type::ACLITEM) || type_info(ty.oid).is_none_or(|info| info.name.starts_with("reg"))
}

#[cfg(test)]
mod tests {
    use quire_binder::builtins;
    use quire_binder::tree::{Body, Call, CastContext, Select};

    use super::*;

    fn reads_catalog(target: Expr) -> Result<bool, &'static str> {
        let query = Query::new(Body::Select(Box::new(Select { targets: vec![target], ..Select::default() })), vec![]);
        Sources::of(&query, &Catalog::initial()).map(|sources| sources.reads_catalog)
    }

    fn call(name: &str, args: Vec<Expr>) -> Expr {
        let types: Vec<Type> = args.iter().map(|arg| arg.ty).collect();
        let signature = builtins::function(name, &types).expect("the function exists");
        Expr::new(ExprKind::Call(Box::new(Call::new(Function::Builtin(signature), args))), signature.result)
    }

    fn cast(from: Type, to: Type) -> Expr {
        Expr::new(ExprKind::Cast(Box::new(Expr::null(from)), CastContext::Explicit), to)
    }

    #[test]
    fn every_listed_function_exists() {
        for name in SETTINGS_FUNCTIONS.split(' ').chain(CATALOG_FUNCTIONS.split(' ')) {
            assert!(!builtins::functions_named(name).is_empty(), "{name}");
        }
    }

    #[test]
    fn stable_calls_differ_in_what_they_read() {
        let text = |value: &str| Expr::text(value, Type::TEXT);
        assert_eq!(reads_catalog(call("date_trunc", vec![text("day"), Expr::null(Type::TIMESTAMPTZ), text("UTC")])), Ok(false));
        assert_eq!(reads_catalog(call("current_setting", vec![text("app.tenant")])), Ok(false));
        assert_eq!(reads_catalog(call("to_tsvector", vec![text("word")])), Ok(true));
        assert_eq!(reads_catalog(call("current_setting", vec![text("work_mem")])), Err(MAY_READ_ANYTHING));
        assert_eq!(reads_catalog(call("age", vec![Expr::null(Type::TIMESTAMP)])), Err(READS_CLOCK));
        assert_eq!(reads_catalog(call("date", vec![call("now", vec![])])), Err(READS_CLOCK));
        assert_eq!(reads_catalog(call("random", vec![])), Err("the query calls a volatile function"));
    }

    #[test]
    fn a_cast_may_read_the_clock_or_the_catalog() {
        assert_eq!(reads_catalog(cast(Type::TIMESTAMPTZ, Type::DATE)), Ok(false));
        assert_eq!(reads_catalog(cast(Type::TEXT, Type::REGCLASS)), Ok(true));
        assert_eq!(reads_catalog(cast(Type::TIME, Type::TIMETZ)), Err(READS_CLOCK));
        assert!(reads_catalog(cast(Type::TEXT, Type::DATE)).is_err());
    }
}
