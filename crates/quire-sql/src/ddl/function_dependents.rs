//! What calls a function that users define: views, defaults, generated columns, CHECKs, indexes, policies, triggers and aggregates. And
//! the functions that depend on a relation.

use std::collections::BTreeSet;
use std::sync::Arc;

use datafusion::sql::sqlparser::ast::Ident;
use quire_types::{
    Catalog, CatalogChange, ColumnDef, ConstraintKind, FunctionBody, FunctionDef, FunctionId, FunctionType, Generated, KeyPart, TableDef,
    TableId, TriggerChange, TypeKind,
};

use crate::SqlError;
use crate::ddl::alter_table::depended_on;
use crate::ddl::altered_definition::Alteration;
use crate::ddl::policies::{self, PolicyOf};
use crate::names::dependencies::{described, read_by_body};
use crate::names::function_calls::calls;
use crate::names::functions::signature;
use crate::names::materialized_views::relation_of;
use crate::names::resolver::Resolver;
use crate::planner::statement_context::StatementContext;
use crate::transaction::state::Transaction;

fn column_calls(column: &ColumnDef, id: FunctionId) -> bool {
    let generated = match &column.generated {
        Some(Generated::Stored(sql)) => Some(sql.as_str()),
        _ => None,
    };
    column.default.as_deref().into_iter().chain(generated).any(|sql| calls(sql, id))
}

fn domain_calls(kind: &TypeKind, id: FunctionId) -> bool {
    let TypeKind::Domain(domain) = kind else { return false };
    domain.default.iter().chain(domain.checks.iter().map(|(_, sql)| sql)).any(|sql| calls(sql, id))
}

fn constraint_calls(kind: &ConstraintKind, id: FunctionId) -> bool {
    match kind {
        ConstraintKind::Check(sql) => calls(sql, id),
        kind => kind.index_form().is_some_and(|form| {
            let of_key = form.keys.iter().any(|key| matches!(&key.part, KeyPart::Expression { sql, .. } if calls(sql, id)));
            of_key || form.predicate.as_deref().is_some_and(|sql| calls(sql, id))
        }),
    }
}

impl StatementContext {
    /// Drops what calls a function; 2BP01 without CASCADE. `going` are functions that go as well. Gives what went, described.
    pub(super) async fn drop_users_of_function(
        &mut self,
        function: &Arc<FunctionDef>,
        going: &BTreeSet<FunctionId>,
        cascade: bool,
        transaction: &mut Transaction,
    ) -> Result<Vec<String>, SqlError> {
        let (path, id) = (self.search_path(), function.id);
        let catalog = transaction.catalog().clone();
        let what = format!("function {}", signature(&catalog, &path, function));
        let mut users = vec![];
        let mut tables: Vec<Arc<TableDef>> = vec![];
        for table in catalog.tables.values() {
            let of_table = described(&catalog, &path, table.id);
            let columns = table.columns.iter().filter(|column| column_calls(column, id));
            let of_columns = columns.map(|column| match column.generated {
                Some(Generated::Stored(_)) => format!("column {} of {of_table}", column.name),
                _ => format!("default value for column {} of {of_table}", column.name),
            });
            let constraints = table.constraints.iter().filter(|constraint| constraint_calls(&constraint.kind, id));
            let of_constraints = constraints.map(|constraint| match constraint.is_constraint() {
                true => format!("constraint {} on {of_table}", constraint.name),
                false => format!("index {}", constraint.name),
            });
            let found: Vec<String> = of_columns.chain(of_constraints).collect();
            if !found.is_empty() {
                tables.push(table.clone());
                users.extend(found);
            }
        }
        let views: Vec<_> = catalog.views.values().filter(|view| calls(&view.sql, id)).cloned().collect();
        users.extend(views.iter().map(|view| described(&catalog, &path, view.id)));
        let triggers: Vec<_> = catalog
            .triggers
            .values()
            .filter(|trigger| trigger.function == id || trigger.condition.as_ref().is_some_and(|sql| calls(sql, id)))
            .cloned()
            .collect();
        let of_trigger =
            |trigger: &Arc<quire_types::TriggerDef>| format!("trigger {} on {}", trigger.name, described(&catalog, &path, trigger.table));
        users.extend(triggers.iter().map(of_trigger));
        let of_table = |table: &Arc<TableDef>| {
            let calling = table.row_security.policies.iter().filter(|policy| policy.exprs().any(|expr| calls(&expr.sql, id)));
            calling.map(|policy| (table.id, policy.name.clone())).collect::<Vec<PolicyOf>>()
        };
        let policies: Vec<PolicyOf> = catalog.tables.values().flat_map(of_table).collect();
        users.extend(policies.iter().map(|policy| policies::described(&catalog, &path, policy)));
        let domains: Vec<_> = catalog.types.0.values().filter(|ty| domain_calls(&ty.kind, id)).collect();
        users.extend(domains.iter().map(|domain| format!("type {}", domain.name)));
        let needs_it = |other: &&Arc<FunctionDef>| {
            let in_body = matches!(&other.body, FunctionBody::Parsed { sql, .. } if calls(sql, id))
                || other.given().filter_map(|argument| argument.default.as_deref()).any(|sql| calls(sql, id));
            other.id != id && !going.contains(&other.id) && (in_body || other.calls().any(|called| called == id))
        };
        let functions: Vec<Arc<FunctionDef>> = catalog.functions.0.values().filter(needs_it).cloned().collect();
        users.extend(functions.iter().map(|other| format!("function {}", signature(&catalog, &path, other))));
        if !cascade && !users.is_empty() {
            let lines: Vec<String> = users.iter().map(|user| format!("{user} depends on {what}")).collect();
            return Err(depended_on(&what, &lines));
        }
        if let Some(domain) = domains.first() {
            return Err(
                SqlError::unsupported("CASCADE to a domain's CHECK or DEFAULT").with_hint(format!("Alter domain {} first.", domain.name))
            );
        }
        transaction.drop_policies("DROP FUNCTION", &path, &policies)?;
        for trigger in triggers {
            transaction.change("DROP FUNCTION", CatalogChange::Trigger(TriggerChange { was: Some(trigger), now: None }))?;
        }
        let others: BTreeSet<FunctionId> = functions.iter().map(|other| other.id).collect();
        Box::pin(self.drop_functions(&others, true, transaction)).await?;
        let ids: BTreeSet<TableId> = views.iter().flat_map(|view| [view.id, relation_of(view)]).collect();
        users.extend(self.drop_dependent_views(&ids, &what, true, transaction)?);
        for id in ids {
            let change = match transaction.catalog().tables.get(&id) {
                Some(rows) => CatalogChange::DropTable { id, version: rows.version },
                None => CatalogChange::DropView(id),
            };
            transaction.change("DROP FUNCTION", change)?;
        }
        for table in tables {
            if let Some(table) = transaction.catalog().tables.get(&table.id).cloned() {
                self.without_function(&table, id, transaction).await?;
            }
        }
        Ok(users)
    }

    /// Functions that take, give or read the rows of relations which a DROP has taken from `before`: 2BP01, or with CASCADE they go too.
    pub(crate) async fn drop_functions_of_rows(
        &mut self,
        before: &Catalog,
        cascade: bool,
        transaction: &mut Transaction,
    ) -> Result<(), SqlError> {
        let (path, now) = (self.search_path(), transaction.catalog().clone());
        let is_gone = |id: &TableId| before.schema_of(*id).is_some() && !now.tables.contains_key(id) && !now.views.contains_key(id);
        let without_rows = |function: &Arc<FunctionDef>| {
            let relation =
                described(before, &path, function.types().filter_map(FunctionType::relation).chain(read_by_body(function)).find(is_gone)?);
            Some((function.id, format!("{} {}", function.kind_name(), signature(before, &path, function)), relation))
        };
        let left: Vec<(FunctionId, String, String)> = now.functions.0.values().filter_map(without_rows).collect();
        if let (false, Some((_, _, first))) = (cascade, left.first()) {
            let lines: Vec<String> = left.iter().map(|(_, function, relation)| format!("{function} depends on {relation}")).collect();
            return Err(depended_on(first, &lines));
        }
        self.drop_functions(&left.iter().map(|(id, ..)| *id).collect(), true, transaction).await?;
        self.notice_cascade(&left.into_iter().map(|(_, function, _)| function).collect::<Vec<_>>());
        Ok(())
    }

    /// A table without what calls a function.
    async fn without_function(&mut self, table: &Arc<TableDef>, id: FunctionId, transaction: &mut Transaction) -> Result<(), SqlError> {
        let path = self.search_path();
        let catalog = transaction.catalog().clone();
        let resolver = Resolver { catalog: &catalog, search_path: &path };
        let mut alteration = Alteration::new(table.clone(), &resolver, &self.cell);
        let marked: Vec<bool> = table.constraints.iter().map(|constraint| constraint_calls(&constraint.kind, id)).collect();
        alteration.drop_constraints(&marked);
        for column in table.columns.iter().filter(|column| column_calls(column, id)) {
            let name = Ident::with_quote('"', &column.name);
            match column.generated {
                Some(Generated::Stored(_)) => self.drop_column(&mut alteration, &name, false, true, transaction).await?,
                _ => alteration.set_default(&name, None)?,
            }
        }
        self.carry_out(alteration, transaction).await
    }
}
