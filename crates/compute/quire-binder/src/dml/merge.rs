//! MERGE. A clause for unmatched rows sees only the side of the join that has the row.

use quire_error::sqlstate;
use quire_syntax::identifiers::syntax_error;
use quire_syntax::marks;
use sqlparser::ast;

use super::updatable::is_materialized;
use crate::scope::ValueKind;
use crate::tree::{Action, Change, FromItem, Insert, MatchKind, MergeAction, MergeClause, Relation, Returning, Source};
use crate::{Binder, Clause, Result, SqlError, Visibility};

impl Binder<'_> {
    pub(super) fn merge_statement(&mut self, merge: &ast::Merge) -> Result<Change> {
        check_clauses(merge)?;
        let target = self.merge_target(&merge.table)?;
        let from = vec![self.source(&merge.source)?];
        if matches!(&from[0], FromItem::Relation(source) if source.name == target.name) {
            return Err(SqlError::new(sqlstate::DUPLICATE_ALIAS, format!("name \"{}\" specified more than once", target.name))
                .with_detail("The name is used both as MERGE target table and data source."));
        }
        let filter = Some(self.condition(&merge.on, Clause::JoinOn, "JOIN/ON")?);
        let visibilities: Vec<Visibility> = self.scope.level().items.iter().map(|item| item.visibility).collect();
        let mut clauses = vec![];
        for clause in &merge.clauses {
            let kind = kind_of(clause);
            self.show_sides(kind, &target, &visibilities);
            let condition = clause.predicate.as_ref().map(|condition| self.condition(condition, Clause::MergeWhen, "WHEN")).transpose()?;
            clauses.push(MergeClause { kind, condition, action: self.merge_action(&clause.action, &target)? });
        }
        self.show_sides(MatchKind::Matched, &target, &visibilities);
        let returning = self.merge_returning(merge, &target)?;
        Ok(Change { from, filter, returning, ..Change::new(target, Action::Merge(clauses)) })
    }

    fn merge_target(&mut self, factor: &ast::TableFactor) -> Result<Relation> {
        let target = self.target_factor(factor)?;
        let (name, kinds) = match &target.source {
            Source::Table(table) if is_materialized(&table.def, self.catalog) => (&table.def.name, "materialized views"),
            Source::Sequence(sequence) => (&sequence.name, "sequences"),
            _ => return self.changeable(target),
        };
        Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, format!("cannot execute MERGE on relation \"{name}\""))
            .with_detail(format!("This operation is not supported for {kinds}.")))
    }

    /// Hides the side of the join that a kind of clause has no row of. The other items of the scope get their `visibilities` back.
    fn show_sides(&mut self, kind: MatchKind, target: &Relation, visibilities: &[Visibility]) {
        for (item, visibility) in self.scope.level_mut().items.iter_mut().zip(visibilities) {
            let hidden_in = if item.id() == Some(target.id) { MatchKind::OnlySource } else { MatchKind::OnlyTarget };
            item.visibility = if kind == hidden_in { Visibility::Hidden } else { *visibility };
        }
    }

    fn merge_returning(&mut self, merge: &ast::Merge, target: &Relation) -> Result<Option<Returning>> {
        let Some(ast::OutputClause::Returning { select_items, .. }) = &merge.output else { return Ok(None) };
        let depth = self.scope.depth();
        let action = self.scope.add_value(ValueKind::Column, depth);
        let level = self.scope.level_mut();
        level.merge_action = Some(action);
        // `*` lists the source's columns before the target's.
        level.items.rotate_left(1);
        self.returning(Some(select_items.as_slice()), target)
    }

    fn merge_action(&mut self, action: &ast::MergeAction, target: &Relation) -> Result<MergeAction> {
        let insert = match action {
            _ if marks::is_do_nothing(action) => return Ok(MergeAction::Nothing),
            ast::MergeAction::Insert(insert) => insert,
            ast::MergeAction::Delete { .. } => return Ok(MergeAction::Delete),
            ast::MergeAction::DoNothing { .. } => return Ok(MergeAction::Nothing),
            ast::MergeAction::Update(update) => {
                let ast::MergeUpdateKind::Set(assignments) = &update.kind else { return Err(syntax_error(&"*")) };
                return self.assignments(target, assignments).map(MergeAction::Update);
            }
        };
        let (names, overriding) = marks::merge_columns(&insert.columns);
        let new = match &insert.kind {
            _ if marks::is_default_values(action) => self.inserted_columns(target, &[])?.insert(vec![vec![]]),
            ast::MergeInsertKind::Values(values) if values.rows.len() == 1 => {
                let list = self.inserted_columns(target, names)?;
                self.inserted_values(&list, values)?
            }
            _ => return Err(SqlError::syntax("syntax error at or near \",\"")),
        };
        if let Some(call) = new.rows.iter().flatten().find_map(|value| value.set_call()) {
            return Err(call.at.error(sqlstate::FEATURE_NOT_SUPPORTED, "set-valued function called in context that cannot accept a set"));
        }
        Ok(MergeAction::Insert(Insert { overriding, ..new }))
    }
}

fn kind_of(clause: &ast::MergeClause) -> MatchKind {
    match clause.clause_kind {
        ast::MergeClauseKind::Matched => MatchKind::Matched,
        ast::MergeClauseKind::NotMatched | ast::MergeClauseKind::NotMatchedByTarget => MatchKind::OnlySource,
        ast::MergeClauseKind::NotMatchedBySource => MatchKind::OnlyTarget,
    }
}

fn check_clauses(merge: &ast::Merge) -> Result<()> {
    if merge.clauses.is_empty() {
        return Err(SqlError::syntax("syntax error at end of input"));
    }
    let mut ended = vec![];
    for clause in &merge.clauses {
        if ended.contains(&kind_of(clause)) {
            return Err(SqlError::syntax("unreachable WHEN clause specified after unconditional WHEN clause"));
        }
        ended.extend(clause.predicate.is_none().then_some(kind_of(clause)));
    }
    Ok(())
}
