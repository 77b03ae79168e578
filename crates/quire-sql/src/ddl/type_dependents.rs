//! What is made with a type that users define: columns, defaults, CHECKs and views. They go with it.

use std::collections::BTreeSet;
use std::sync::Arc;

use datafusion::sql::sqlparser::ast::Ident;
use quire_types::{
    CatalogChange, ColumnDef, ColumnId, ConstraintKind, FunctionDef, SqlType, TableDef, TableId, TypeChange, TypeDef, TypeId, TypeKind,
    ViewDef,
};

use crate::ddl::alter_table::{depended_on, drop_foreign_keys, foreign_keys_over};
use crate::ddl::altered_definition::Alteration;
use crate::ddl::composite_types::{attributes_of, is_attribute_of};
use crate::ddl::expressions::columns_in_texts;
use crate::lower::definitions::if_meaningful;
use crate::names::dependencies::described;
use crate::names::functions::{makes_ranges, signature};
use crate::names::materialized_views::relation_of;
use crate::names::resolver::Resolver;
use crate::names::user_types::shown;
use crate::planner::statement_context::StatementContext;
use crate::transaction::state::Transaction;
use crate::{SqlError, values};

/// Whether a stored text names the type.
fn names_type(sql: &str, id: TypeId) -> bool {
    if let Some(ty) = values::sql_type_of_oid(id.0) {
        return sql.contains(&format!(" AS {}", ty.name())) || sql.contains(&format!("::{}", ty.name()));
    }
    let is_named = |ty: SqlType| sql.contains(&format!("\"{}\"", ty.name()));
    let of_range = [format!("\"range:{id}<"), format!("\"ranges:{}<", id.0.wrapping_sub(2))];
    is_named(SqlType::Enum(id))
        || is_named(SqlType::Composite(id))
        || sql.contains(&format!("\"domain:{id}:"))
        || of_range.iter().any(|name| sql.contains(name))
}

/// Whether a column is of the type.
fn is_of(column: &ColumnDef, id: TypeId) -> bool {
    column.domain == Some(id) || values::oid_of(column.ty.element().unwrap_or(column.ty)) == id.0
}

fn uses_type(table: &TableDef, id: TypeId) -> bool {
    let of_column = |column: &ColumnDef| is_of(column, id) || column.default.as_deref().is_some_and(|sql| names_type(sql, id));
    table.columns.iter().any(of_column)
        || table.constraints.iter().any(|constraint| matches!(&constraint.kind, ConstraintKind::Check(sql) if names_type(sql, id)))
}

fn is_domain_over(ty: &TypeDef, id: TypeId) -> bool {
    ty.domain().is_some_and(|domain| domain.over == Some(id) || values::oid_of(domain.ty) == id.0)
}

/// Types in the order in which they can be dropped: each before those that it is made with, and multiranges, which go with their ranges, last.
pub(super) fn users_first(mut types: Vec<Arc<TypeDef>>) -> Vec<TypeId> {
    let multiranges: Vec<_> = types.extract_if(.., |ty| matches!(ty.kind, TypeKind::Multirange(_))).collect();
    let mut ordered = vec![];
    loop {
        let left = types.clone();
        let is_used = |id| left.iter().any(|ty| is_domain_over(ty, id) || ty.attributes().iter().any(|part| is_attribute_of(part, id)));
        let before = ordered.len();
        ordered.extend(types.extract_if(.., |ty| !is_used(ty.id)));
        if ordered.len() == before {
            return ordered.into_iter().chain(types).chain(multiranges).map(|ty| ty.id).collect();
        }
    }
}

/// Drops an attribute of a composite type.
fn without_attribute(id: TypeId, name: &str, transaction: &mut Transaction) -> Result<(), SqlError> {
    let Some(was) = transaction.catalog().types.get(id).cloned() else { return Ok(()) };
    let mut now = was.as_ref().clone();
    if let TypeKind::Composite(attributes) = &mut now.kind {
        attributes.iter_mut().filter(|attribute| attribute.name == name).for_each(|attribute| attribute.is_dropped = true);
    }
    transaction.change("DROP TYPE", CatalogChange::Type(TypeChange { was: Some(was), now: Some(Arc::new(now)) }))
}

impl StatementContext {
    /// Drops what is made with a type; 2BP01 without CASCADE. Gives what went, described.
    pub(super) async fn drop_users_of_type(
        &mut self,
        id: TypeId,
        what: &str,
        cascade: bool,
        transaction: &mut Transaction,
    ) -> Result<Vec<String>, SqlError> {
        let path = self.search_path();
        let catalog = transaction.catalog().clone();
        let mut users = vec![];
        for table in catalog.tables.values() {
            let of_table = described(&catalog, &path, table.id);
            for column in &table.columns {
                if is_of(column, id) {
                    users.push(format!("column {} of {of_table}", column.name));
                } else if column.default.as_deref().is_some_and(|sql| names_type(sql, id)) {
                    users.push(format!("default value for column {} of {of_table}", column.name));
                }
            }
            for check in table.constraints.iter().filter(|c| matches!(&c.kind, ConstraintKind::Check(sql) if names_type(sql, id))) {
                // A CHECK of a column of the type goes with that column.
                let read = if_meaningful(columns_in_texts(&self.cell, table, &check.kind))?.unwrap_or_default();
                if !read.iter().filter_map(|column| table.column(*column)).any(|column| is_of(column, id)) {
                    users.push(format!("constraint {} on {of_table}", check.name));
                }
            }
        }
        let views: Vec<Arc<ViewDef>> = catalog.views.values().filter(|view| names_type(&view.sql, id)).cloned().collect();
        users.extend(views.iter().map(|view| described(&catalog, &path, view.id)));
        // Domains over it.
        let domains: Vec<Arc<TypeDef>> = catalog.types.0.values().filter(|ty| is_domain_over(ty, id)).cloned().collect();
        users.extend(domains.iter().map(|ty| format!("type {}", shown(&catalog, &path, ty))));
        let attributes = attributes_of(&catalog, id);
        users.extend(attributes.iter().map(|(ty, name)| format!("column {name} of composite type {}", shown(&catalog, &path, ty))));
        let names_it = |function: &&Arc<FunctionDef>| function.types().any(|ty| ty.of_user() == Some(id)) && !makes_ranges(function);
        let functions: Vec<Arc<FunctionDef>> = catalog.functions.0.values().filter(names_it).cloned().collect();
        users.extend(functions.iter().map(|function| format!("{} {}", function.kind_name(), signature(&catalog, &path, function))));
        if !cascade && !users.is_empty() {
            let lines: Vec<String> = users.iter().map(|user| format!("{user} depends on {what}")).collect();
            return Err(depended_on(what, &lines));
        }
        Box::pin(self.drop_together(domains, true, transaction)).await?;
        self.drop_functions(&functions.iter().map(|function| function.id).collect(), true, transaction).await?;
        for (ty, name) in &attributes {
            without_attribute(ty.id, name, transaction)?;
        }
        let ids: BTreeSet<TableId> = views.iter().flat_map(|view| [view.id, relation_of(view)]).collect();
        users.extend(self.drop_dependent_views(&ids, what, cascade, transaction)?);
        for id in ids {
            let change = match transaction.catalog().tables.get(&id) {
                Some(rows) => CatalogChange::DropTable { id, version: rows.version },
                None => CatalogChange::DropView(id),
            };
            transaction.change("DROP TYPE", change)?;
        }
        // The columns of these keys go, too, in whatever order the tables come.
        for table in catalog.tables.values().filter(|table| uses_type(table, id)) {
            let columns: Vec<ColumnId> = table.columns.iter().filter(|column| is_of(column, id)).map(|column| column.id).collect();
            drop_foreign_keys(&foreign_keys_over(transaction, table, &columns), transaction)?;
        }
        for table in catalog.tables.values().filter(|table| uses_type(table, id)) {
            // A view's rows may have gone with it.
            if let Some(table) = transaction.catalog().tables.get(&table.id).cloned() {
                self.without_type(&table, id, transaction).await?;
            }
        }
        Ok(users)
    }

    /// A table without what is made with a type.
    async fn without_type(&mut self, table: &Arc<TableDef>, id: TypeId, transaction: &mut Transaction) -> Result<(), SqlError> {
        let path = self.search_path();
        let catalog = transaction.catalog().clone();
        let resolver = Resolver { catalog: &catalog, search_path: &path };
        let mut alteration = Alteration::new(table.clone(), &resolver, &self.cell);
        let marked: Vec<bool> =
            table.constraints.iter().map(|c| matches!(&c.kind, ConstraintKind::Check(sql) if names_type(sql, id))).collect();
        alteration.drop_constraints(&marked);
        for column in &table.columns {
            let name = Ident::with_quote('"', &column.name);
            if is_of(column, id) {
                self.drop_column(&mut alteration, &name, false, true, transaction).await?;
            } else if column.default.as_deref().is_some_and(|sql| names_type(sql, id)) {
                alteration.set_default(&name, None)?;
            }
        }
        self.carry_out(alteration, transaction).await
    }
}
