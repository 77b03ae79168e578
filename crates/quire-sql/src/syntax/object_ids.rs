//! Casts to `regclass` and its kind, once their names are oids: calls that note in a number's field what it is the oid of.

use datafusion::sql::sqlparser::ast::{DataType, Expr};

use crate::syntax::ast::call;
use crate::syntax::expressions::taken;
use crate::syntax::identifiers::fold;

/// Each of the types, and the function that notes it.
pub(crate) const NOTED: [(&str, &str); 4] =
    [("regclass", "quire_regclass"), ("regtype", "quire_regtype"), ("regnamespace", "quire_regnamespace"), ("regrole", "quire_regrole")];

/// Whether it is a cast to the type in which oids are kept.
pub(crate) fn is_oid(expr: &Expr) -> bool {
    matches!(expr, Expr::Cast { data_type: DataType::BigInt(None), .. })
}

/// `CAST(CAST(x AS bigint) AS regclass)` as such a call.
pub(crate) fn note(expr: &mut Expr) {
    let Expr::Cast { expr: oid, data_type, .. } = expr else { return };
    let name = match data_type {
        DataType::Regclass => Some("regclass".to_string()),
        DataType::Custom(name, _) => name.0.last().and_then(|part| part.as_ident()).map(fold),
        _ => None,
    };
    if let Some((_, function)) = NOTED.iter().find(|(ty, _)| Some(*ty) == name.as_deref()).filter(|_| is_oid(oid)) {
        *expr = call(function, vec![taken(oid)]);
    }
}
