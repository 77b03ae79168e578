//! `pg_rewrite`, which has a rule for each view.

use quire_types::ViewDef;

use crate::names::materialized_views::relation_of;
use crate::pg_catalog::definitions;
use crate::pg_catalog::rows::{Row, oid, text, truth};
use crate::pg_catalog::visible_catalog::VisibleCatalog;
use crate::postgres::oids::rule_oid;

/// Returns the rows of `pg_rewrite`: the `_RETURN` rule of each view.
pub(crate) fn rows(seen: &VisibleCatalog<'_>) -> Vec<Row> {
    let mut rows = vec![];
    for view in seen.listed_queries() {
        let id = relation_of(view).0;
        rows.push(Row::from([
            ("oid", oid(rule_oid(id))),
            ("rulename", text("_RETURN")),
            ("ev_class", oid(id)),
            ("ev_type", text("1")),
            ("ev_enabled", text("O")),
            ("is_instead", truth(true)),
            ("ev_qual", text("<>")),
            ("ev_action", text(action(seen, view))),
        ]));
    }
    rows
}

/// Formats a view's query as a `pg_node_tree` with only its target list, from which tools learn the relation and column behind each
/// column of the view. Both are 0 for a computed column. The list is empty if the query no longer binds.
fn action(seen: &VisibleCatalog<'_>, view: &ViewDef) -> String {
    let columns = definitions::view_query(seen.cell, view).map(|query| query.columns).unwrap_or_default();
    let mut entries: Vec<String> = vec![];
    for (place, column) in columns.iter().enumerate() {
        let (relation, number) = column.origin.unwrap_or_default();
        entries.push(format!("{{TARGETENTRY :resno {} :resorigtbl {relation} :resorigcol {number} :resjunk false}}", place + 1));
    }
    let list = if entries.is_empty() { "<>".to_string() } else { format!("({})", entries.join(" ")) };
    format!("({{QUERY :commandType 1 :targetList {list} :override 0}})")
}
