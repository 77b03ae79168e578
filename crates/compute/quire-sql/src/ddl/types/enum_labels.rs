//! ALTER TYPE … RENAME VALUE. Rows store labels as text, so the tables that use the type are rewritten, and so are the definitions that
//! mention the label.

use std::sync::Arc;

use quire_binder::Type;
use quire_binder::tree::{Constant, Expr, ExprKind};
use quire_syntax::expressions::parse_sql_expression;
use quire_types::{Catalog, ColumnDef, SqlType, TypeId};
use sqlparser::ast;

use crate::SqlError;
use crate::ddl::rewritten_definitions::ExpressionRewrite;
use crate::ddl::tables::altered_definition::Alteration;
use crate::ddl::tables::apply_alteration::finish_alteration;
use crate::lower::environment::SessionEnvironment;
use crate::names::resolver::Resolver;
use crate::planner::statement_context::StatementContext;
use crate::transaction::state::Transaction;

/// Rewrites the rows and definitions that contain a renamed enum label. `before` is the catalog with the old label.
pub(super) async fn rename_label(
    cx: &mut StatementContext,
    id: TypeId,
    [from, to]: [&str; 2],
    before: Arc<Catalog>,
    transaction: &mut Transaction,
) -> Result<(), SqlError> {
    let edit = |expr: &mut Expr| {
        let ExprKind::Constant(Constant::Text(text)) = &mut expr.kind else { return false };
        let renamed = match expr.ty {
            ty if ty == Type::new(id.0) => (**text == *from).then(|| to.to_string()),
            ty if ty.sql_type(&before) == Some(SqlType::Enum(id).array()) => in_array(text, from, to),
            _ => None,
        };
        renamed.map(|renamed| *text = renamed.into()).is_some()
    };
    let (changes, tables) =
        ExpressionRewrite { env: &SessionEnvironment::new(&cx.cell).with_catalog(before.clone()), edit: &edit }.all()?;
    changes.into_iter().try_for_each(|change| transaction.change("ALTER TYPE", change))?;
    let (catalog, path) = (transaction.catalog().clone(), cx.search_path());
    let resolver = Resolver { catalog: &catalog, search_path: &path };
    for table in catalog.tables.values() {
        let mut alteration = Alteration::new(table.clone(), &resolver, &cx.cell);
        if let Some(def) = tables.iter().find(|def| def.id == table.id) {
            alteration.builder.def = def.clone();
        }
        // The label changes the same way in every table, so equal values stay equal.
        alteration.keeps_equal = true;
        for column in table.columns.iter().filter(|column| column.ty.of_user() == Some(id)) {
            alteration.conversions.push((column.id, Some(renamed_value(column, from, to)?)));
            alteration.rewrite = true;
        }
        if alteration.rewrite || alteration.def() != table.as_ref() {
            cx.cell.set(transaction.scope());
            finish_alteration(cx, alteration, transaction).await?;
        }
    }
    Ok(())
}

/// Replaces a label in the text of an enum array. Returns `None` if the array does not contain it.
fn in_array(text: &str, from: &str, to: &str) -> Option<String> {
    let quoted = |label: &str| format!("\"{}\"", label.replace('\\', "\\\\").replace('"', "\\\""));
    let (mut is_quoted, mut is_escaped) = (false, false);
    let ends_item = |c: char| {
        is_quoted ^= c == '"' && !is_escaped;
        is_escaped = c == '\\' && !is_escaped;
        !is_quoted && "{},".contains(c)
    };
    let rename = |part: &str| {
        let (item, end) = part.split_at(part.trim_end_matches(['{', '}', ',']).len());
        let is_old = item.trim() == quoted(from) || item.trim() == from && !["", "NULL"].contains(&from);
        if is_old { quoted(to) + end } else { part.to_string() }
    };
    Some(text.split_inclusive(ends_item).map(rename).collect()).filter(|renamed: &String| renamed != text)
}

/// Builds the expression that returns a column's value as text, with an enum label replaced.
fn renamed_value(column: &ColumnDef, from: &str, to: &str) -> Result<ast::Expr, SqlError> {
    let (name, [from, to]) = (column.name.replace('"', "\"\""), [from, to].map(|label| label.replace('\'', "''")));
    parse_sql_expression(&match column.ty.element() {
        Some(_) => format!("array_replace(\"{name}\"::text[], '{from}', '{to}')"),
        None => format!("CASE WHEN \"{name}\"::text = '{from}' THEN '{to}' ELSE \"{name}\"::text END"),
    })
}
