//! What uses a function or a text object that users define: views, columns, defaults, CHECKs, indexes, policies, triggers and aggregates.
//! And the functions that depend on a relation.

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

/// An object that expressions and columns can use.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Used {
    Function(FunctionId),
    TextObject(u32),
}

impl Used {
    /// Whether a stored text names the object.
    pub(super) fn is_in(self, sql: &str) -> bool {
        match self {
            Used::Function(id) => calls(sql, id),
            Used::TextObject(oid) => quire_binder::text_objects::is_named_in(sql, oid),
        }
    }

    /// Whether the object is this collation.
    pub(super) fn is(self, collation: Option<&quire_types::Collation>) -> bool {
        collation.is_some_and(|collation| self == Used::TextObject(collation.oid))
    }
}

/// Whether a column that uses an object goes with it. Otherwise only its default does.
fn goes_with(column: &ColumnDef, used: Used) -> bool {
    matches!(column.generated, Some(Generated::Stored(_))) || used.is(column.collation.as_ref())
}

fn column_uses(column: &ColumnDef, used: Used) -> bool {
    let generated = match &column.generated {
        Some(Generated::Stored(sql)) => Some(sql.as_str()),
        _ => None,
    };
    used.is(column.collation.as_ref()) || column.default.as_deref().into_iter().chain(generated).any(|sql| used.is_in(sql))
}

fn domain_uses(kind: &TypeKind, used: Used) -> bool {
    let TypeKind::Domain(domain) = kind else { return false };
    used.is(domain.collation.as_ref()) || domain.default.iter().chain(domain.checks.iter().map(|(_, sql)| sql)).any(|sql| used.is_in(sql))
}

fn constraint_uses(kind: &ConstraintKind, used: Used) -> bool {
    match kind {
        ConstraintKind::Check(sql) => used.is_in(sql),
        kind => kind.index_form().is_some_and(|form| {
            let of_key = form.keys.iter().any(|key| matches!(&key.part, KeyPart::Expression { sql, .. } if used.is_in(sql)));
            of_key
                || form.keys.iter().any(|key| used.is(key.collation.as_ref()))
                || form.predicate.as_deref().is_some_and(|sql| used.is_in(sql))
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
        let what = format!("function {}", signature(transaction.catalog(), &self.search_path(), function));
        self.drop_users_of(Used::Function(function.id), what, going, cascade, transaction).await
    }

    /// Likewise for any object, which messages call `what`.
    pub(super) async fn drop_users_of(
        &mut self,
        used: Used,
        what: String,
        going: &BTreeSet<FunctionId>,
        cascade: bool,
        transaction: &mut Transaction,
    ) -> Result<Vec<String>, SqlError> {
        let (path, catalog) = (self.search_path(), transaction.catalog().clone());
        let mut users = vec![];
        let mut tables: Vec<Arc<TableDef>> = vec![];
        for table in catalog.tables.values() {
            let of_table = described(&catalog, &path, table.id);
            let columns = table.columns.iter().filter(|column| column_uses(column, used));
            let of_columns = columns.map(|column| match goes_with(column, used) {
                true => format!("column {} of {of_table}", column.name),
                false => format!("default value for column {} of {of_table}", column.name),
            });
            let constraints = table.constraints.iter().filter(|constraint| constraint_uses(&constraint.kind, used));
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
        let views: Vec<_> = catalog.views.values().filter(|view| used.is_in(&view.sql)).cloned().collect();
        users.extend(views.iter().map(|view| described(&catalog, &path, view.id)));
        let triggers: Vec<_> = catalog
            .triggers
            .values()
            .filter(|trigger| used == Used::Function(trigger.function) || trigger.condition.as_ref().is_some_and(|sql| used.is_in(sql)))
            .cloned()
            .collect();
        let of_trigger =
            |trigger: &Arc<quire_types::TriggerDef>| format!("trigger {} on {}", trigger.name, described(&catalog, &path, trigger.table));
        users.extend(triggers.iter().map(of_trigger));
        let of_table = |table: &Arc<TableDef>| {
            let calling = table.row_security.policies.iter().filter(|policy| policy.exprs().any(|expr| used.is_in(&expr.sql)));
            calling.map(|policy| (table.id, policy.name.clone())).collect::<Vec<PolicyOf>>()
        };
        let policies: Vec<PolicyOf> = catalog.tables.values().flat_map(of_table).collect();
        users.extend(policies.iter().map(|policy| policies::described(&catalog, &path, policy)));
        let domains: Vec<_> = catalog.types.0.values().filter(|ty| domain_uses(&ty.kind, used)).collect();
        users.extend(domains.iter().map(|domain| format!("type {}", domain.name)));
        let needs_it = |other: &&Arc<FunctionDef>| {
            let in_body = matches!(&other.body, FunctionBody::Parsed { sql, .. } if used.is_in(sql))
                || other.given().filter_map(|argument| argument.default.as_deref()).any(|sql| used.is_in(sql));
            used != Used::Function(other.id)
                && !going.contains(&other.id)
                && (in_body || other.calls().any(|called| used == Used::Function(called)))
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
                self.without_users(&table, used, transaction).await?;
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

    /// A table without what uses an object.
    async fn without_users(&mut self, table: &Arc<TableDef>, used: Used, transaction: &mut Transaction) -> Result<(), SqlError> {
        let path = self.search_path();
        let catalog = transaction.catalog().clone();
        let resolver = Resolver { catalog: &catalog, search_path: &path };
        let mut alteration = Alteration::new(table.clone(), &resolver, &self.cell);
        let marked: Vec<bool> = table.constraints.iter().map(|constraint| constraint_uses(&constraint.kind, used)).collect();
        alteration.drop_constraints(&marked);
        for column in table.columns.iter().filter(|column| column_uses(column, used)) {
            let name = Ident::with_quote('"', &column.name);
            match goes_with(column, used) {
                true => self.drop_column(&mut alteration, &name, false, true, transaction).await?,
                false => alteration.set_default(&name, None)?,
            }
        }
        self.carry_out(alteration, transaction).await
    }
}
