//! Computes the volatility of expressions.

use quire_types::function_properties::Property;
use quire_types::json::sql_json::{ENTRY_WIDTH, JsonFunction, JsonOption, JsonOptions};
use quire_types::{Catalog, SqlType};

use crate::Type;
use crate::builtins::{self, Signature, type_info};
use crate::tree::walk::Node;
use crate::tree::{Constant, Expr, ExprKind, Function, Volatility};

impl Expr {
    /// Returns the greatest volatility among the functions, operators and casts in the expression.
    pub fn volatility(&self, catalog: &Catalog) -> Volatility {
        let mut greatest = Volatility::Immutable;
        self.walk(&mut |node| {
            greatest = greatest.max(match node {
                Node::Expr(expr) => expr.own_volatility(catalog),
                Node::Aggregate(aggregate) => aggregate.call.function.volatility(),
                Node::Query(_) | Node::Relation(_) => Volatility::Stable,
            });
            greatest < Volatility::Volatile
        });
        greatest
    }

    /// Returns the volatility of the expression's top node, without its operands.
    pub fn own_volatility(&self, catalog: &Catalog) -> Volatility {
        match &self.kind {
            ExprKind::Call(call) if let Function::Builtin(signature) = call.function => of_builtin(signature, &call.args, catalog),
            ExprKind::Call(call) => call.function.volatility(),
            ExprKind::Operator(operator, operands) => of_builtin(operator.function, operands, catalog),
            ExprKind::Distinct(operator, _) | ExprKind::NullIf(operator, _) | ExprKind::Quantified(operator, ..) => {
                operator.function.volatility
            }
            ExprKind::RowComparison(pairs) => pairs.iter().map(|(op, _)| op.function.volatility).fold(Volatility::Immutable, Ord::max),
            ExprKind::Cast(value, _) => of_cast(value.ty, self.ty, catalog),
            _ => Volatility::Immutable,
        }
    }
}

fn of_builtin(signature: &Signature, args: &[Expr], catalog: &Catalog) -> Volatility {
    match JsonFunction::computed_by(signature.name) {
        Some(function @ (JsonFunction::Exists | JsonFunction::Value | JsonFunction::Query | JsonFunction::Table)) => {
            of_json_paths(function, args, catalog)
        }
        None if !signature.properties.has(Property::CastsToText) => signature.volatility,
        // PostgreSQL inlines these functions, which only add a cast to `text`. So `id || 'x'` may be indexed. The constructors of SQL/JSON
        // also convert their arguments through text, and have a NULL of their result's type among them.
        _ => args.iter().map(|arg| of_cast(arg.ty, Type::TEXT, catalog)).fold(Volatility::Immutable, Ord::max),
    }
}

/// Returns the volatility of an SQL/JSON construct with a path. It is stable if it may compare a date or time that has a time zone with one
/// that has none, or if it may show one in the session's style.
fn of_json_paths(function: JsonFunction, args: &[Expr], catalog: &Catalog) -> Volatility {
    let (mut greatest, mut moments) = (Volatility::Immutable, vec![]);
    for entry in args.get(1..).unwrap_or_default().chunks(ENTRY_WIDTH) {
        let [options, _, _, value, path, ..] = entry else { return Volatility::Stable };
        let is_variable = matches!(options.as_constant(), Some(Constant::Integer(bits)) if JsonOptions(*bits).has(JsonOption::Passing));
        match value.ty.sql_type(catalog) {
            Some(SqlType::Date | SqlType::Time | SqlType::Timestamp) if is_variable => moments.push(Some(false)),
            Some(SqlType::Timetz | SqlType::Timestamptz) if is_variable => moments.push(Some(true)),
            _ => greatest = greatest.max(of_cast(value.ty, Type::TEXT, catalog)),
        }
        if path.ty.is(Type::JSONPATH) {
            let Some(Constant::Text(path)) = path.as_constant() else { return Volatility::Stable };
            if [".date(", ".time(", ".time_tz(", ".timestamp(", ".timestamp_tz("].iter().any(|method| path.contains(method)) {
                return Volatility::Stable;
            }
            moments.extend(path.split(".datetime(").skip(1).map(has_time_zone));
        }
    }
    let are_alike = moments.windows(2).all(|pair| pair[0].is_some() && pair[0] == pair[1]);
    let shows_moments = matches!(function, JsonFunction::Value | JsonFunction::Table) && !moments.is_empty();
    if are_alike && !shows_moments { greatest } else { Volatility::Stable }
}

/// Whether the values of the method `.datetime()` have a time zone, by the text of a path after the method's opening parenthesis. Returns
/// `None` if the method's pattern does not tell.
fn has_time_zone(rest: &str) -> Option<bool> {
    let pattern = rest.strip_prefix('"')?.split_once('"')?.0.to_uppercase();
    let has_zone = pattern.contains("TZ") || pattern.contains("OF");
    // A backslash may escape the quote that seems to end the pattern.
    (!pattern.contains('\\') && (!has_zone || pattern.contains("HH"))).then_some(has_zone)
}

fn of_cast(from: Type, to: Type, catalog: &Catalog) -> Volatility {
    let (from, to) = (from.base(catalog), to.base(catalog));
    match (builtins::cast(from, to), from.element(catalog).zip(to.element(catalog))) {
        _ if from.is(to) => Volatility::Immutable,
        (Some(cast), _) => cast.volatility,
        (_, Some((from, to))) => of_cast(from, to, catalog),
        _ if from.category(catalog) != b'S' && to.category(catalog) != b'S' => Volatility::Immutable,
        _ => of_text_function(from, "out").max(of_text_function(to, "in")),
    }
}

/// Returns the volatility of a type's input or output function. Those not named after their type, as for arrays, enums, ranges, rows and
/// `money`, count as stable.
fn of_text_function(ty: Type, direction: &str) -> Volatility {
    let name = if ty == Type::POLYGON { "poly" } else { type_info(ty.oid).map_or("record", |info| info.name) };
    let function = ["", "_"].into_iter().find_map(|joint| builtins::functions_named(&format!("{name}{joint}{direction}")).first());
    function.map_or(Volatility::Stable, |function| function.volatility)
}
