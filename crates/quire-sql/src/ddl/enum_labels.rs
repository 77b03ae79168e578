//! ALTER TYPE … RENAME VALUE. Rows hold labels: those that have the old one are written again, and so are the definitions that say it.
//!
//! Definitions are kept as text, where a constant has no type. One is a label if it is cast to the enum, or stands beside a column of it.

use std::ops::ControlFlow;
use std::sync::Arc;

use datafusion::sql::sqlparser::ast::{BinaryOperator, Expr, FunctionArg, FunctionArgExpr, FunctionArguments, Value};
use quire_types::{
    Catalog, CatalogChange, ColumnDef, ConstraintKind, Generated, SqlType, TableDef, TriggerChange, TriggerDef, TypeId, ViewDef, ViewRead,
};
use quire_walk::{VisitMut, visit_expressions_mut};

use crate::SqlError;
use crate::ddl::altered_definition::Alteration;
use crate::names::resolver::Resolver;
use crate::planner::statement_context::StatementContext;
use crate::syntax::ast::call;
use crate::syntax::casts::{ast_type, cast_to};
use crate::syntax::column_names::parts;
use crate::syntax::expressions::{self, case, equal, parse_sql_expression, text_literal};
use crate::syntax::parse;
use crate::transaction::state::Transaction;

impl StatementContext {
    pub(super) async fn rename_label(&mut self, id: TypeId, from: &str, to: &str, transaction: &mut Transaction) -> Result<(), SqlError> {
        let catalog = transaction.catalog().clone();
        let label = Label { ty: SqlType::Enum(id), from, to, columns: vec![] };
        for view in catalog.views.values() {
            let sql = label.among(read_columns(&view.reads, &catalog)).in_query(&view.sql)?;
            if sql != view.sql {
                let view = ViewDef { sql, ..view.as_ref().clone() };
                transaction.change("ALTER TYPE", CatalogChange::CreateView { view, replace: true })?;
            }
        }
        for table in catalog.tables.values() {
            let label = label.among(table.columns.iter().map(|column| (column.name.clone(), column.ty)).collect());
            for was in catalog.triggers_on(table.id).cloned() {
                let condition = was.condition.as_ref().map(|sql| label.in_expression(sql)).transpose()?;
                if condition != was.condition {
                    let now = Some(Arc::new(TriggerDef { condition, ..was.as_ref().clone() }));
                    transaction.change("ALTER TYPE", CatalogChange::Trigger(TriggerChange { was: Some(was), now }))?;
                }
            }
            let path = self.search_path();
            let resolver = Resolver { catalog: &catalog, search_path: &path };
            let mut alteration = Alteration::new(table.clone(), &resolver);
            label.in_definition(&mut alteration.builder.def, &catalog)?;
            // The labels of every table of the type become others alike.
            alteration.keeps_equal = true;
            for column in table.columns.iter().filter(|column| column.ty.of_user() == Some(id)) {
                alteration.conversions.push((column.id, Some(label.renamed_value(column))));
                alteration.rewrite = true;
            }
            if alteration.rewrite || alteration.def() != table.as_ref() {
                self.carry_out(alteration, transaction).await?;
            }
        }
        Ok(())
    }
}

/// The columns that a text can name, as it knows them.
fn read_columns(reads: &[ViewRead], catalog: &Catalog) -> Vec<(String, SqlType)> {
    let of_read = |read: &ViewRead| match catalog.tables.get(&read.id) {
        Some(table) => read.columns.iter().filter_map(|(id, then)| Some((then.clone(), table.column(*id)?.ty))).collect(),
        None => catalog.views.get(&read.id).map(|view| view.columns.clone()).unwrap_or_default(),
    };
    reads.iter().flat_map(of_read).collect()
}

/// A label that is another from now on.
struct Label<'a> {
    ty: SqlType,
    from: &'a str,
    to: &'a str,
    /// Those that a text can name, of whatever type.
    columns: Vec<(String, SqlType)>,
}

impl Label<'_> {
    fn among(&self, columns: Vec<(String, SqlType)>) -> Self {
        Label { columns, ..*self }
    }

    fn in_definition(&self, table: &mut TableDef, catalog: &Catalog) -> Result<(), SqlError> {
        for column in &mut table.columns {
            if let Some(sql) = &mut column.default {
                let mut expr = parse_sql_expression(sql)?;
                if self.is_it(column.ty) && self.rename_constant(&mut expr, column.ty != self.ty) || self.rename_in(&mut expr)? {
                    *sql = expr.to_string();
                }
            }
            if let Some(Generated::Stored(sql)) = &mut column.generated {
                *sql = self.in_expression(sql)?;
            }
        }
        for constraint in &mut table.constraints {
            match &mut constraint.kind {
                ConstraintKind::Check(sql) => *sql = self.in_expression(sql)?,
                ConstraintKind::Index { form: Some(form), .. } => {
                    for sql in form.texts_mut() {
                        *sql = self.in_expression(sql)?;
                    }
                }
                _ => {}
            }
        }
        for expr in table.row_security.policies.iter_mut().flat_map(|policy| policy.using.iter_mut().chain(&mut policy.check)) {
            expr.sql = self.among(read_columns(&expr.reads, catalog)).in_expression(&expr.sql)?;
        }
        Ok(())
    }

    fn in_expression(&self, sql: &str) -> Result<String, SqlError> {
        let mut expr = parse_sql_expression(sql)?;
        Ok(if self.rename_in(&mut expr)? { expr.to_string() } else { sql.to_string() })
    }

    fn in_query(&self, sql: &str) -> Result<String, SqlError> {
        let mut statements = parse::parse(sql)?;
        let is_changed = self.rename_in(&mut statements)?;
        Ok(if is_changed { statements.iter().map(ToString::to_string).collect::<Vec<_>>().join("; ") } else { sql.to_string() })
    }

    /// Whether anything was renamed. 0A000 where it cannot be told of a constant whether it is a label.
    fn rename_in(&self, part: &mut impl VisitMut) -> Result<bool, SqlError> {
        let mut is_changed = false;
        let unclear = visit_expressions_mut(part, |expr| {
            if let Expr::Cast { expr: constant, data_type, .. } = expr
                && let Some(ty) = [self.ty, self.ty.array()].into_iter().find(|ty| *data_type == ast_type(*ty))
            {
                is_changed |= self.rename_constant(constant, ty != self.ty);
            }
            for group in of_one_type(expr) {
                let Some(known) = group.iter().find(|(value, _)| self.is_of_type(value)).map(|(value, _)| parts(value).pop()) else {
                    continue;
                };
                let renamed = group.into_iter().map(|(value, is_array)| usize::from(self.rename_constant(value, is_array))).sum::<usize>();
                is_changed |= renamed > 0;
                let is_other = |name: &String| self.columns.iter().any(|(other, ty)| other == name && *ty != self.ty);
                if let Some(name) = known.filter(|name| renamed > 0 && is_other(name)) {
                    return ControlFlow::Break(name);
                }
            }
            ControlFlow::Continue(())
        });
        match unclear {
            ControlFlow::Continue(()) => Ok(is_changed),
            ControlFlow::Break(name) => {
                Err(SqlError::unsupported(format!("renaming a label that a view or policy compares with \"{name}\""))
                    .with_detail("It reads several columns of that name, and not all are of the enum.")
                    .with_hint("Drop it, and create it again afterwards."))
            }
        }
    }

    fn is_it(&self, ty: SqlType) -> bool {
        ty.element().unwrap_or(ty) == self.ty
    }

    fn is_of_type(&self, expr: &Expr) -> bool {
        match expr {
            Expr::Nested(inner) => self.is_of_type(inner),
            Expr::Cast { data_type, .. } => *data_type == ast_type(self.ty),
            other => parts(other).pop().is_some_and(|name| self.columns.contains(&(name, self.ty))),
        }
    }

    /// Whether it was the label, or an array with it.
    fn rename_constant(&self, expr: &mut Expr, is_array: bool) -> bool {
        match expr {
            Expr::Nested(inner) => self.rename_constant(inner, is_array),
            Expr::Array(array) => array.elem.iter_mut().map(|item| usize::from(self.rename_constant(item, false))).sum::<usize>() > 0,
            Expr::Value(value) => {
                let Value::SingleQuotedString(text) = &mut value.value else { return false };
                let renamed = if is_array { self.in_array(text) } else { (text == self.from).then(|| self.to.to_string()) };
                renamed.map(|renamed| *text = renamed).is_some()
            }
            _ => false,
        }
    }

    /// The text of an array with the new label, if it has the old one.
    fn in_array(&self, text: &str) -> Option<String> {
        let quoted = |label: &str| format!("\"{}\"", label.replace('\\', "\\\\").replace('"', "\\\""));
        let items: Vec<&str> = text.trim().strip_prefix('{')?.strip_suffix('}')?.split(',').collect();
        let is_old = |item: &str| item.trim() == self.from || item.trim() == quoted(self.from);
        let renamed = items.iter().map(|item| if is_old(item) { quoted(self.to) } else { item.to_string() });
        items.iter().any(|item| is_old(item)).then(|| format!("{{{}}}", renamed.collect::<Vec<_>>().join(",")))
    }

    /// What a column's value is then.
    fn renamed_value(&self, column: &ColumnDef) -> Expr {
        let (from, to) = (text_literal(self.from), text_literal(self.to));
        let as_text = |ty| cast_to(expressions::column(&column.name), ty);
        let value = match column.ty.element() {
            Some(_) => call("array_replace", vec![as_text(SqlType::Text.array()), from, to]),
            None => case([(equal(as_text(SqlType::Text), from), to)], Some(as_text(SqlType::Text))),
        };
        cast_to(value, column.ty)
    }
}

/// The groups of an expression's operands that have one type, each operand with whether it is an array of that.
fn of_one_type(expr: &mut Expr) -> Vec<Vec<(&mut Expr, bool)>> {
    use BinaryOperator as Op;
    let groups: Vec<Vec<&mut Expr>> = match expr {
        Expr::AnyOp { left, right, .. } | Expr::AllOp { left, right, .. } => return vec![vec![(left, false), (right, true)]],
        Expr::BinaryOp { left, op: Op::Eq | Op::NotEq | Op::Lt | Op::LtEq | Op::Gt | Op::GtEq, right }
        | Expr::IsDistinctFrom(left, right)
        | Expr::IsNotDistinctFrom(left, right) => vec![vec![left, right]],
        Expr::InList { expr, list, .. } => vec![std::iter::once(expr.as_mut()).chain(list).collect()],
        Expr::Between { expr, low, high, .. } => vec![vec![expr, low, high]],
        Expr::Case { operand, conditions, else_result, .. } => {
            let (mut compared, mut results): (Vec<_>, Vec<_>) =
                conditions.iter_mut().map(|when| (&mut when.condition, &mut when.result)).unzip();
            compared.extend(operand.as_deref_mut());
            results.extend(else_result.as_deref_mut());
            vec![compared, results]
        }
        Expr::Function(call) if ["coalesce", "nullif", "greatest", "least"].contains(&call.name.to_string().to_lowercase().as_str()) => {
            let FunctionArguments::List(list) = &mut call.args else { return vec![] };
            let values = list.args.iter_mut().filter_map(|argument| match argument {
                FunctionArg::Unnamed(FunctionArgExpr::Expr(value)) => Some(value),
                _ => None,
            });
            vec![values.collect()]
        }
        _ => vec![],
    };
    groups.into_iter().map(|group| group.into_iter().map(|value| (value, false)).collect()).collect()
}
