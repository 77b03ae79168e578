//! The column names that can only mean a `timestamptz` in a statement: all its relations that have the name give it that type, and no alias
//! has the name.

use std::collections::HashMap;
use std::convert::Infallible;
use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{
    AlterTableOperation, ColumnDef, Expr, ObjectName, Query, Select, SelectItem, Statement, TableFactor, Visitor,
};
use quire_types::SqlType;
use quire_walk::Visit;

use crate::names::resolver::Resolver;
use crate::syntax::identifiers::fold;
use crate::syntax::type_names::sql_type;

pub(super) struct ZonedColumns<'r> {
    resolver: &'r Resolver<'r>,
    is_zoned: HashMap<String, bool>,
    /// Whether a list of aliases, or a function in FROM, may give any name to any type.
    has_unknown_names: bool,
}

impl<'r> ZonedColumns<'r> {
    pub(super) fn of(statement: &Statement, resolver: &'r Resolver<'r>) -> ZonedColumns<'r> {
        let mut columns = ZonedColumns { resolver, is_zoned: HashMap::new(), has_unknown_names: false };
        let declared: Vec<&ColumnDef> = match statement {
            Statement::CreateTable(create) => create.columns.iter().collect(),
            Statement::AlterTable(alter) => {
                let operations = alter.operations.iter();
                operations
                    .filter_map(
                        |operation| if let AlterTableOperation::AddColumn { column_def, .. } = operation { Some(column_def) } else { None },
                    )
                    .collect()
            }
            _ => vec![],
        };
        declared.into_iter().for_each(|column| columns.add(fold(&column.name), sql_type(&column.data_type).ok()));
        let ControlFlow::Continue(()) = Visit::visit(statement, &mut columns);
        columns
    }

    fn add(&mut self, name: String, ty: Option<SqlType>) {
        *self.is_zoned.entry(name).or_insert(true) &= ty == Some(SqlType::Timestamptz);
    }

    pub(super) fn has(&self, name: &str) -> bool {
        !self.has_unknown_names && self.is_zoned.get(name) == Some(&true)
    }
}

impl Visitor for ZonedColumns<'_> {
    type Break = Infallible;

    fn pre_visit_relation(&mut self, name: &ObjectName) -> ControlFlow<Infallible> {
        // Other names are those of WITH queries, or of the relation that the statement creates.
        if let Ok(Some(table)) = self.resolver.find_table(name) {
            table.columns.iter().for_each(|column| self.add(column.name.clone(), Some(column.ty)));
        } else if let Ok(Some(view)) = self.resolver.find_view(name) {
            view.columns.iter().for_each(|(name, ty)| self.add(name.clone(), Some(*ty)));
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_query(&mut self, query: &Query) -> ControlFlow<Infallible> {
        self.has_unknown_names |= query.with.iter().flat_map(|with| &with.cte_tables).any(|cte| !cte.alias.columns.is_empty());
        ControlFlow::Continue(())
    }

    fn pre_visit_table_factor(&mut self, factor: &TableFactor) -> ControlFlow<Infallible> {
        self.has_unknown_names |= match factor {
            TableFactor::Table { alias, args: None, .. } | TableFactor::Derived { alias, .. } | TableFactor::NestedJoin { alias, .. } => {
                alias.as_ref().is_some_and(|alias| !alias.columns.is_empty())
            }
            _ => true,
        };
        ControlFlow::Continue(())
    }

    fn pre_visit_select(&mut self, select: &Select) -> ControlFlow<Infallible> {
        for item in &select.projection {
            match item {
                SelectItem::ExprWithAlias { expr: Expr::Identifier(name), alias } if name == alias => {}
                SelectItem::ExprWithAlias { alias, .. } => self.add(fold(alias), None),
                // A cast has the name of its column.
                SelectItem::UnnamedExpr(Expr::Cast { expr, .. }) => match expr.as_ref() {
                    Expr::Identifier(name) => self.add(fold(name), None),
                    Expr::CompoundIdentifier(parts) => parts.last().into_iter().for_each(|name| self.add(fold(name), None)),
                    _ => {}
                },
                _ => {}
            }
        }
        ControlFlow::Continue(())
    }
}
