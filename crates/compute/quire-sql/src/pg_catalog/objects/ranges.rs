//! User-defined range types: the `pg_type` columns of ranges and multiranges, and `pg_range`.

use quire_types::{Catalog, IndexMethod, RangeDef, SqlType, TypeDef, TypeKind};

use crate::pg_catalog::rows::{Row, int, oid, text};
use crate::postgres::{builtin_types, operator_classes};

/// Returns the `pg_type` columns that are specific to a range type. `kind` is `range` or `multirange`.
pub(super) fn type_row(kind: &str, element: SqlType) -> Row {
    let function = |what: &str| text(format!("{kind}_{what}"));
    let is_wide = builtin_types::by_oid(quire_values::oid_of(element).into()).is_some_and(|info| info.align == "d");
    Row::from([
        ("typlen", int(-1)),
        ("typtype", text(&kind[..1])),
        ("typcategory", text("R")),
        ("typinput", function("in")),
        ("typoutput", function("out")),
        ("typreceive", function("recv")),
        ("typsend", function("send")),
        ("typanalyze", function("typanalyze")),
        ("typalign", text(if is_wide { "d" } else { "i" })),
        ("typstorage", text("x")),
    ])
}

/// Returns the `pg_range` rows of user-defined range types.
pub(crate) fn rows(catalog: &Catalog) -> Vec<Row> {
    let row = |ty: &TypeDef, range: &RangeDef| {
        let element = quire_values::oid_of(range.element);
        let class = operator_classes::default_class(operator_classes::method_oid(IndexMethod::Btree), range.element);

        Row::from([
            ("rngtypid", oid(ty.id.0)),
            ("rngsubtype", oid(range.domain.map_or(element, |domain| domain.0))),
            ("rngmultitypid", oid(ty.id.multirange().0)),
            ("rngcollation", oid(builtin_types::by_oid(element.into()).map_or(0, |info| info.collation))),
            ("rngsubopc", oid(class.map_or(0, |class| class.oid))),
            ("rngcanonical", text("-")),
            ("rngsubdiff", oid(range.difference.unwrap_or(0))),
        ])
    };
    let rows = catalog.types.0.values().filter_map(|ty| match &ty.kind {
        TypeKind::Range(range) => Some(row(ty, range)),
        _ => None,
    });
    rows.collect()
}
