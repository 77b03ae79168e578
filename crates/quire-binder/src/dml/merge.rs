//! MERGE. A clause for unmatched rows sees only the source.

use quire_error::sqlstate;
use quire_syntax::marks;
use sqlparser::ast;

use crate::tree::{Action, Change, FromItem, MergeAction, MergeClause, Relation, Source};
use crate::{Binder, Clause, Result, SqlError, Visibility};

impl Binder<'_> {
    pub(super) fn merge_statement(&mut self, merge: &ast::Merge) -> Result<Change> {
        check_clauses(merge)?;
        let target = self.changed_factor(&merge.table)?;
        if let Source::View(view, _) = &target.source {
            return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, format!("cannot execute MERGE on relation \"{}\"", view.name))
                .with_detail("This operation is not supported for views."));
        }
        let from = vec![self.source(&merge.source)?];
        if matches!(&from[0], FromItem::Relation(source) if source.name == target.name) {
            return Err(SqlError::new(sqlstate::DUPLICATE_ALIAS, format!("name \"{}\" specified more than once", target.name))
                .with_detail("The name is used both as MERGE target table and data source."));
        }
        let filter = Some(self.condition(&merge.on, Clause::JoinOn, "JOIN/ON")?);
        let mut clauses = vec![];
        for clause in &merge.clauses {
            let is_matched = clause.clause_kind == ast::MergeClauseKind::Matched;
            self.set_visibility(target.id, if is_matched { Visibility::Full } else { Visibility::Hidden });
            let condition = clause.predicate.as_ref().map(|condition| self.condition(condition, Clause::MergeWhen, "WHEN")).transpose()?;
            clauses.push(MergeClause { is_matched, condition, action: self.merge_action(&clause.action, &target)? });
        }
        Ok(Change { from, filter, ..Change::new(target, Action::Merge(clauses)) })
    }

    fn merge_action(&mut self, action: &ast::MergeAction, target: &Relation) -> Result<MergeAction> {
        let insert = match action {
            _ if marks::is_do_nothing(action) => return Ok(MergeAction::Nothing),
            ast::MergeAction::Insert(insert) => insert,
            ast::MergeAction::Delete { .. } => return Ok(MergeAction::Delete),
            ast::MergeAction::Update(update) => return self.assignments(target, &update.assignments).map(MergeAction::Update),
        };
        let new = match (insert.columns.as_slice(), &insert.kind) {
            _ if marks::is_default_values(action) => self.inserted_columns(target, &[])?.insert(vec![vec![]]),
            (names, ast::MergeInsertKind::Values(values)) if values.rows.len() == 1 => {
                let list = self.inserted_columns(target, names)?;
                self.inserted_values(&list, values)?
            }
            _ => return Err(SqlError::syntax("syntax error at or near \",\"")),
        };
        if let Some(call) = new.rows.iter().flatten().find_map(|value| value.set_call()) {
            return Err(call.at.error(sqlstate::FEATURE_NOT_SUPPORTED, "set-valued function called in context that cannot accept a set"));
        }
        Ok(MergeAction::Insert(new))
    }
}

fn check_clauses(merge: &ast::Merge) -> Result<()> {
    if merge.output.is_some() {
        return Err(SqlError::unsupported("MERGE … RETURNING"));
    }
    if merge.clauses.is_empty() {
        return Err(SqlError::syntax("syntax error at end of input"));
    }
    let mut ended = vec![];
    for clause in &merge.clauses {
        if !matches!(clause.clause_kind, ast::MergeClauseKind::Matched | ast::MergeClauseKind::NotMatched) {
            return Err(SqlError::unsupported("WHEN NOT MATCHED BY"));
        }
        if ended.contains(&&clause.clause_kind) {
            return Err(SqlError::syntax("unreachable WHEN clause specified after unconditional WHEN clause"));
        }
        ended.extend(clause.predicate.is_none().then_some(&clause.clause_kind));
    }
    Ok(())
}
