//! Computes the volatility of expressions.

use quire_types::Catalog;
use quire_types::function_properties::Property;
use quire_types::json::sql_json::JsonFunction;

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

    fn own_volatility(&self, catalog: &Catalog) -> Volatility {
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
    let is_sql_json = JsonFunction::computed_by(signature.name).is_some();
    if !signature.properties.has(Property::CastsToText) && !is_sql_json {
        return signature.volatility;
    }
    if is_sql_json && args.iter().any(may_read_time_zone) {
        return Volatility::Stable;
    }
    // PostgreSQL inlines these functions, which only add a cast to `text`. So `id || 'x'` may be indexed. The constructs of SQL/JSON also
    // convert their arguments through text, and have a NULL of their result's type among them.
    args.iter().map(|arg| of_cast(arg.ty, Type::TEXT, catalog)).fold(Volatility::Immutable, Ord::max)
}

/// Whether an argument is a JSON path that may convert a date or time by the session's time zone.
fn may_read_time_zone(argument: &Expr) -> bool {
    let is_plain = |path: &str| [".datetime(", ".date(", ".time(", ".time_tz(", ".timestamp"].iter().all(|method| !path.contains(method));
    argument.ty.is(Type::JSONPATH) && !matches!(argument.as_constant(), Some(Constant::Text(path)) if is_plain(path))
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
