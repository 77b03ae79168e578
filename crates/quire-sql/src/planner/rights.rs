//! Checks whether the session's role may do what a statement needs, before any part of it runs. What the check finds becomes the
//! statement's [permits](crate::table::permits), without which no table is opened.

use datafusion::sql::sqlparser::ast::{Expr, Statement};
use quire_types::{
    Catalog, ColumnId, FIRST_ROLE, FunctionDef, Isolation, Need, PolicyCommand, Rights, RightsTarget, RoleId, TableId, ViewRead,
};

use crate::SqlError;
use crate::base::builtin::TEMP_SCHEMA;
use crate::base::errors::client_error;
use crate::names::materialized_views::query_of;
use crate::names::required_rights::{self, Columns, Want, secrets_refusal, selected};
use crate::names::resolver::Resolver;
use crate::names::updatable_views::{PlainView, has_instead, role_within};
use crate::planner::statement_context::StatementContext;
use crate::syntax::ast::has_subquery;
use crate::syntax::user_calls::calls_function;
use crate::table::permits::{Checked, CheckedRight};
use crate::transaction::earlier_rights;
use crate::transaction::scope::ScopeCell;
use crate::transaction::state::Transaction;

/// Rights to change something. A commit needs them still; what was read is read.
const TO_CHANGE: Rights = Rights(
    Rights::INSERT.0
        | Rights::UPDATE.0
        | Rights::DELETE.0
        | Rights::TRUNCATE.0
        | Rights::CREATE.0
        | Rights::REFERENCES.0
        | Rights::ALL_ROWS.0
        | Rights::OWNERSHIP.0,
);

/// A role that wants something, at a version of the catalog.
#[derive(Clone, Copy)]
struct Asker<'a> {
    role: RoleId,
    /// The session's role: within a view it is the owner who wants something, but for views that say otherwise.
    user: RoleId,
    catalog: &'a Catalog,
    /// What others have changed since the transaction's snapshot: rights are those of now.
    latest: Option<&'a Catalog>,
    /// The catalog is that of an earlier point, of which the session may use only what `latest` still has.
    is_earlier: bool,
    named_by: NamedBy,
}

/// The text that names a relation.
#[derive(Clone, Copy, PartialEq, Eq)]
enum NamedBy {
    Statement,
    View,
    Policy,
}

/// The rights that a check has found.
#[derive(Default)]
struct Found {
    /// For the commit.
    needs: Vec<Need>,
    /// For the statement.
    checked: Checked,
}

impl ScopeCell {
    fn asker<'a>(&self, role: RoleId, catalog: &'a Catalog, latest: Option<&'a Catalog>) -> Result<Asker<'a>, SqlError> {
        let is_earlier = self.restricted_point()?.is_some();
        Ok(Asker { role, user: role, catalog, latest, is_earlier, named_by: NamedBy::Statement })
    }

    /// 42501 unless `role`, to which a policy of the table applies, may read what the policy's condition reads.
    pub(crate) fn allow_policy(&self, table: &str, condition: &Expr, reads: &[ViewRead], role: RoleId) -> Result<(), SqlError> {
        // No policy applies to the first role: CREATE POLICY only tries the condition as that role.
        if role == FIRST_ROLE.0 || !has_subquery(condition) && !calls_function(condition) {
            return Ok(());
        }
        if self.restricted_point()?.is_some_and(|point| !self.is_imported(point)) {
            // The condition would see other tables as they were, and so admit a role that has been shut out since.
            return Err(denied(format!("permission denied for table {table}"))
                .with_detail("A policy with a subquery or a user-defined function cannot be applied at an earlier point."));
        }
        let (catalog, latest) = (self.catalog(), self.newest_catalog());
        let user = self.identity()?.current;
        let asker = Asker { user, named_by: NamedBy::Policy, ..self.asker(role, &catalog, latest.as_deref())? };
        self.permits.add(asker.check_all(&required_rights::of_stored(condition, reads, &catalog))?.checked);
        Ok(())
    }
}

impl StatementContext {
    /// Whether nothing is to be checked, as for the first role. Within its SECURITY DEFINER function the caller may have chosen an earlier
    /// point, or put a view of its own in a table's place: those are checked.
    fn is_unchecked(&self, role: RoleId, transaction: &Transaction) -> Result<bool, SqlError> {
        if role != FIRST_ROLE.0 || self.cell.acting.lock().is_none() {
            return Ok(role == FIRST_ROLE.0);
        }
        let catalog = transaction.catalog();
        let owns_all_views = catalog.views.keys().all(|id| catalog.owner_of(RightsTarget::Relation(*id)) == role);
        Ok(owns_all_views && self.cell.restricted_point()?.is_none())
    }

    /// 42501 unless the session's role may run a statement whose names are resolved. Gives what the statement needs.
    pub(crate) async fn authorize(&mut self, statement: &Statement, transaction: &mut Transaction) -> Result<Vec<Want>, SqlError> {
        let wants = match self.wants(statement) {
            // What is wrong with the statement, the first role is told when it runs.
            Err(_) if self.is_unchecked(self.cell.identity()?.current, transaction)? => vec![],
            wants => wants?,
        };
        self.allow(&wants, transaction).await?;
        self.selected = selected(&wants);
        Ok(wants)
    }

    /// What a statement needs whose names are resolved, at the current scope.
    pub(crate) fn wants(&self, statement: &Statement) -> Result<Vec<Want>, SqlError> {
        let (path, catalog) = (self.search_path(), self.cell.catalog());
        required_rights::wants(statement, &Resolver { catalog: &catalog, search_path: &path })
    }

    /// 42501 unless the session's role may do all that a statement wants. The statement gets its permits, and the transaction takes note of
    /// who it is.
    pub(crate) async fn allow(&self, wants: &[Want], transaction: &mut Transaction) -> Result<(), SqlError> {
        let role = self.cell.identity()?.current;
        self.cell.set_newest_catalog(None);
        if self.is_unchecked(role, transaction)? {
            self.cell.permits.replace(Checked { everything: true, ..Checked::default() });
            transaction.acts_as(role, []);
            return Ok(());
        }
        let latest = match transaction.isolation {
            Isolation::ReadCommitted if transaction.as_of.is_none() => None,
            // Its snapshot may be old.
            _ => Some(self.of_database(self.engine.client.snapshot().await.map_err(client_error)?.as_ref())?.catalog.clone()),
        };
        self.cell.set_newest_catalog(latest.clone());
        if let (Some(point), Some(latest)) = (transaction.as_of, &latest) {
            self.cell.check_point(point, &latest.access)?;
        }
        let asker = self.cell.asker(role, transaction.catalog(), latest.as_deref())?;
        let Found { needs, checked } = asker.check_all(wants)?;
        self.cell.permits.replace(Checked { everything: asker.is_superuser() && !asker.is_earlier, ..checked });
        transaction.acts_as(role, needs.into_iter().filter(|need| !(need.any_of & TO_CHANGE).is_empty()));
        Ok(())
    }

    /// Whether the session's role may change rows of a table, as far as is known.
    pub(crate) fn may_change(&self, id: TableId) -> bool {
        let Ok(identity) = self.cell.identity() else { return false };
        let (role, catalog) = (identity.current, self.cell.catalog());
        let any_of = Rights::UPDATE | Rights::DELETE;
        let of_column = |on: &RightsTarget| matches!(on, RightsTarget::Column(of, _) if *of == id);
        role == FIRST_ROLE.0
            || catalog.allows(&Need { role, on: RightsTarget::Relation(id), any_of })
            || catalog.access.grants.keys().filter(|on| of_column(on)).any(|on| catalog.allows(&Need { role, on: *on, any_of }))
    }

    /// 42501 unless the session's role may do what a statement wants that is only described. The statement gets no permit.
    pub(crate) fn allows(&self, wants: &[Want]) -> Result<(), SqlError> {
        let role = self.cell.identity()?.current;
        if role != FIRST_ROLE.0 {
            self.cell.asker(role, &self.cell.catalog(), None)?.check_all(wants)?;
        }
        Ok(())
    }

    /// 42501 unless the session's role has one of these rights, or is the owner.
    pub(crate) fn require(&self, on: RightsTarget, any_of: Rights, transaction: &mut Transaction) -> Result<(), SqlError> {
        self.require_also(Want::whole(on, any_of), transaction)
    }

    /// 42501 unless a role may lock rows of a table or a view: a locking clause needs UPDATE on a column.
    pub(crate) fn require_to_lock(&self, relation: TableId, role: RoleId, transaction: &mut Transaction) -> Result<(), SqlError> {
        let (mut needs, latest) = (vec![], self.cell.newest_catalog());
        if role != FIRST_ROLE.0 {
            let need = Need { role, on: RightsTarget::Relation(relation), any_of: Rights::UPDATE };
            self.cell.asker(role, transaction.catalog(), latest.as_deref())?.check_right(need, &Columns::Any, &mut needs)?;
        }
        // The log knows no temporary relation.
        let is_stored = transaction.catalog().schema_of(relation) != Some(TEMP_SCHEMA);
        transaction.acts_as(self.cell.identity()?.current, needs.into_iter().filter(|_| is_stored));
        Ok(())
    }

    /// Checks what a statement finds out that it needs while it runs.
    fn require_also(&self, want: Want, transaction: &mut Transaction) -> Result<(), SqlError> {
        let role = self.cell.identity()?.current;
        let mut found = Found::default();
        if role != FIRST_ROLE.0 {
            found = self.cell.asker(role, transaction.catalog(), None)?.check_all(&[want])?;
        }
        self.cell.permits.add(found.checked);
        transaction.acts_as(role, found.needs);
        Ok(())
    }

    /// 42501 unless the session's role may fill a materialized view anew, and its owner may read what it shows.
    pub(crate) fn require_refresh(&self, table: TableId, transaction: &mut Transaction) -> Result<(), SqlError> {
        self.require(RightsTarget::Relation(table), Rights::OWNERSHIP, transaction)?;
        let Some(query) = query_of(transaction.catalog(), table) else { return Ok(()) };
        let mut found = Found::default();
        self.cell.asker(self.cell.identity()?.current, transaction.catalog(), None)?.check_view(query.id, None, &mut found)?;
        self.cell.permits.add(found.checked);
        Ok(())
    }

    /// 42501 for a function of an earlier point that has been dropped or redefined since, unless the session's role is a superuser.
    pub(crate) fn check_still_defined(&self, function: &FunctionDef) -> Result<(), SqlError> {
        if self.cell.restricted_point()?.is_none() {
            return Ok(());
        }
        // The transaction took a snapshot of the present together with the earlier point.
        let now = self.engine.client.known_view().unwrap_or_default();
        earlier_rights::check_function(function, &self.cell.catalog(), &now.catalog)
    }
}

fn denied(message: String) -> SqlError {
    SqlError::new("42501", message)
}

impl Asker<'_> {
    fn allows(&self, need: &Need) -> bool {
        // What the transaction itself has made or granted is in its own catalog only.
        let of_others = self.latest.filter(|latest| latest.has_target(need.on) && latest.access.roles.contains_key(&need.role));
        self.catalog.allows(need) && of_others.is_none_or(|latest| latest.allows(need))
    }

    fn is_superuser(&self) -> bool {
        self.catalog.access.is_superuser(self.role) && self.latest.is_none_or(|latest| latest.access.is_superuser(self.role))
    }

    fn check_all(&self, wants: &[Want]) -> Result<Found, SqlError> {
        let mut found = Found::default();
        wants.iter().try_for_each(|want| self.check(want, &mut found))?;
        Ok(found)
    }

    fn check(&self, want: &Want, found: &mut Found) -> Result<(), SqlError> {
        match want {
            Want::Secrets(name) => {
                if let Some(refusal) = secrets_refusal(name).filter(|_| !self.is_superuser()) {
                    return Err(refusal);
                }
                found.checked.secrets = true;
                Ok(())
            }
            Want::Right { on: RightsTarget::Relation(id), any_of, columns } => self.check_relation(*id, *any_of, columns, found),
            Want::Right { on, any_of, columns } => {
                self.check_right(Need { role: self.role, on: *on, any_of: *any_of }, columns, &mut found.needs)
            }
        }
    }

    fn check_relation(&self, id: TableId, any_of: Rights, columns: &Columns, found: &mut Found) -> Result<(), SqlError> {
        // A statement is told of a relation that is gone when it runs.
        let Some(schema) = self.catalog.schema_of(id) else { return Ok(()) };
        let whole = Need { role: self.role, on: RightsTarget::Relation(id), any_of };
        let listed = if let Columns::Each(listed) = columns { Some(listed) } else { None };
        if schema == TEMP_SCHEMA {
            // The log knows no temporary relation, so the commit has no need of it.
            self.check_right(whole, columns, &mut vec![])?;
        } else {
            let usage = Need { role: self.role, on: RightsTarget::Schema(schema), any_of: Rights::USAGE | Rights::CREATE };
            if self.named_by != NamedBy::Policy && !self.allows(&usage) {
                return Err(denied(self.catalog.denial(&usage)));
            }
            if let Some(now) = self.latest.filter(|_| self.is_earlier) {
                earlier_rights::check_relation(id, listed.map_or(&[], Vec::as_slice), self.catalog, now)?;
            }
            self.check_right(whole, columns, &mut found.needs)?;
            if !(any_of & (Rights::INSERT | Rights::UPDATE | Rights::DELETE)).is_empty()
                && self.catalog.tables.get(&id).is_some_and(|table| table.row_security.enabled)
            {
                // Who writes without being asked by policies must be allowed to still when it commits.
                let all_rows = Need { any_of: Rights::ALL_ROWS, ..whole };
                found.needs.extend(self.allows(&all_rows).then_some(all_rows));
            }
        }
        let assigned = listed.filter(|_| matches!(any_of, Rights::INSERT | Rights::UPDATE)).cloned();
        found.checked.relations.push(CheckedRight {
            relation: id,
            rights: any_of,
            is_direct: self.named_by == NamedBy::Statement,
            assigned,
        });
        match any_of {
            Rights::SELECT => self.check_view(id, None, found),
            _ => self.check_changed_view(id, any_of, columns, found),
        }
    }

    /// A right on the whole, or on enough of its columns.
    fn check_right(&self, whole: Need, columns: &Columns, needs: &mut Vec<Need>) -> Result<(), SqlError> {
        if !self.allows(&whole) {
            return self.check_columns(&whole, columns, needs);
        }
        needs.push(whole);
        Ok(())
    }

    /// Rights on columns, where there is none on the whole.
    fn check_columns(&self, whole: &Need, columns: &Columns, needs: &mut Vec<Need>) -> Result<(), SqlError> {
        let refused = || {
            let database = self.catalog.called(RightsTarget::Database(self.catalog.database)).1;
            Err(denied(match whole.any_of {
                Rights::TEMPORARY => format!("permission denied to create temporary tables in database \"{database}\""),
                _ => self.catalog.denial(whole),
            }))
        };
        let RightsTarget::Relation(id) = whole.on else { return refused() };
        let of = |column| Need { on: RightsTarget::Column(id, column), ..*whole };
        match columns {
            Columns::Each(columns) if !columns.is_empty() => {
                let each: Vec<Need> = columns.iter().copied().map(of).collect();
                if !each.iter().all(|need| self.allows(need)) {
                    return refused();
                }
                needs.extend(each);
            }
            Columns::Any => {
                let granted = self.catalog.access.grants.keys().filter_map(|on| match on {
                    RightsTarget::Column(of_table, column) if *of_table == id => Some(of(*column)),
                    _ => None,
                });
                match granted.into_iter().find(|need| self.allows(need)) {
                    Some(need) => needs.push(need),
                    None => return refused(),
                }
            }
            Columns::Whole | Columns::Each(_) => return refused(),
        }
        Ok(())
    }

    /// What is changed through a view, its owner must be allowed to change, or whoever asks.
    fn check_changed_view(&self, id: TableId, any_of: Rights, columns: &Columns, found: &mut Found) -> Result<(), SqlError> {
        let command = match any_of {
            Rights::INSERT => PolicyCommand::Insert,
            Rights::UPDATE => PolicyCommand::Update,
            Rights::DELETE => PolicyCommand::Delete,
            _ => return Ok(()),
        };
        let Some(view) = self.catalog.views.get(&id) else { return Ok(()) };
        if has_instead(id, command, self.catalog) {
            // The triggers of UPDATE and DELETE get the rows that the view shows.
            return if command == PolicyCommand::Insert { Ok(()) } else { self.check_view(id, None, found) };
        }
        // One that takes no changes says so when it is to be changed.
        let Ok(plain) = PlainView::of(view, self.catalog) else { return Ok(()) };
        let below = |column: &ColumnId| {
            let place = plain.places(self.catalog).get(column.0 as usize - 1).copied().flatten()?;
            Some(plain.from.columns.get(place).map_or(ColumnId(place as u32 + 1), |(id, _)| *id))
        };
        let columns = match columns {
            Columns::Each(columns) => Columns::Each(columns.iter().filter_map(below).collect()),
            other => other.clone(),
        };
        let changer = Asker { role: role_within(view, self.user, self.catalog), named_by: NamedBy::View, ..*self };
        changer.check_relation(plain.from.id, any_of, &columns, found)?;
        self.check_view(id, Some(plain.from.id), found)
    }

    /// What a view reads, its owner must be allowed to, or whoever asks. The relation that is `changed` through the view needs no SELECT,
    /// unless a subquery names it again.
    fn check_view(&self, id: TableId, changed: Option<TableId>, found: &mut Found) -> Result<(), SqlError> {
        let Some(view) = self.catalog.views.get(&id) else { return Ok(()) };
        let reader = Asker { role: role_within(view, self.user, self.catalog), named_by: NamedBy::View, ..*self };
        let mut wants = required_rights::of_view(view, self.catalog)?;
        let is_changed = |want: &Want| matches!(want, Want::Right { on: RightsTarget::Relation(read), .. } if Some(*read) == changed);
        if wants.iter().filter(|want| is_changed(want)).count() == 1 {
            wants.retain(|want| !is_changed(want));
        }
        wants.iter().try_for_each(|want| reader.check(want, found))
    }
}
