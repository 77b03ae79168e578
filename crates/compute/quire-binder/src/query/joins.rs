//! Binds joins. A join becomes an item of the scope only if it has an alias or merges columns; otherwise its two sides stay visible.

use std::ops::Range;

use quire_error::sqlstate;
use quire_syntax::identifiers::{fold, syntax_error};
use quire_syntax::marks;
use sqlparser::ast::{self, JoinConstraint, JoinOperator};

use super::from::rename_columns_of;
use crate::scope::{Item, Visibility, VisibleItems};
use crate::tree::{CastContext, Choice, Expr, ExprKind, FromItem, Join, JoinKind, Position};
use crate::{Binder, Clause, Result, SqlError};

/// The maximum number of columns of a join, as in PostgreSQL.
const JOIN_COLUMNS_MAX: usize = 32_767;

/// The index ranges of the scope items on the left and on the right of a join.
pub(super) type Sides = [Range<usize>; 2];

impl Binder<'_> {
    pub(super) fn joined_tables(&mut self, tables: &ast::TableWithJoins) -> Result<FromItem> {
        let first = self.scope.level().items.len();
        let left = self.source(&tables.relation)?;
        tables.joins.iter().try_fold(left, |left, join| self.join_with(left, first, join))
    }

    pub(super) fn nested_join(&mut self, tables: &ast::TableWithJoins, alias: Option<&ast::TableAlias>) -> Result<FromItem> {
        let first = self.scope.level().items.len();
        let join = self.joined_tables(tables)?;
        if let Some(alias) = alias {
            let mut columns = self.take_over_columns(first..self.scope.level().items.len())?;
            rename_columns_of("join expression", columns.iter_mut().map(|(name, _)| name).collect(), alias)?;
            let items = &mut self.scope.level_mut().items;
            items[first..].iter_mut().for_each(|item| item.visibility = Visibility::Hidden);
            items.push(Item { name: Some(fold(&alias.name)), columns, ..Item::default() });
        }
        Ok(join)
    }

    /// Binds one join onto the already bound left side, whose scope items begin at index `first`.
    fn join_with(&mut self, left: FromItem, first: usize, written: &ast::Join) -> Result<FromItem> {
        use JoinOperator as Op;
        quire_kit::cancel::check()?;
        let (kind, constraint) = match &written.join_operator {
            Op::Join(constraint) | Op::Inner(constraint) | Op::CrossJoin(constraint) => (JoinKind::Inner, constraint),
            Op::Left(constraint) | Op::LeftOuter(constraint) | Op::LeftSemi(constraint) | Op::LeftAnti(constraint) => {
                (JoinKind::Left, constraint)
            }
            Op::Right(constraint) | Op::RightOuter(constraint) | Op::RightSemi(constraint) | Op::RightAnti(constraint) => {
                (JoinKind::Right, constraint)
            }
            Op::FullOuter(constraint) => (JoinKind::Full, constraint),
            Op::AsOf { constraint, .. } => (JoinKind::AsOf, constraint),
            _ => return Err(syntax_error(written)),
        };
        let middle = self.scope.level().items.len();
        let refuse_lateral = |binder: &mut Self, refuses: bool| {
            binder.scope.level_mut().items[first..middle].iter_mut().for_each(|item| item.refuses_lateral = refuses)
        };
        refuse_lateral(self, matches!(kind, JoinKind::Right | JoinKind::Full | JoinKind::AsOf));
        let right = self.source(&written.relation)?;
        refuse_lateral(self, false);
        self.check_item_names(first, middle)?;
        let sides = [first..middle, middle..self.scope.level().items.len()];
        let mut join = Join { kind, left, right, condition: None, using: vec![] };
        match &written.join_operator {
            Op::CrossJoin(_) => {}
            Op::AsOf { match_condition, .. } => self.constrain_as_of_join(&mut join, match_condition, constraint, sides)?,
            Op::LeftSemi(_) | Op::RightSemi(_) | Op::LeftAnti(_) | Op::RightAnti(_) => {
                join = self.semi_join(join, written, constraint, sides)?
            }
            _ => self.constrain_join(&mut join, constraint, sides)?,
        }
        // No name reaches an earlier join that this one has taken over, and a long chain would hold its columns many times.
        let is_unreachable = |item: &&mut Item| item.name.is_none() && item.relation.is_none() && item.visibility != Visibility::Full;
        self.scope.level_mut().items[first..].iter_mut().filter(is_unreachable).for_each(|item| item.columns = vec![]);
        Ok(FromItem::Join(Box::new(join)))
    }

    pub(super) fn constrain_join(&mut self, join: &mut Join, constraint: &JoinConstraint, sides: Sides) -> Result<()> {
        let first = sides[0].start;
        match constraint {
            JoinConstraint::None if self.options.is_stored => {}
            JoinConstraint::None => return Err(SqlError::syntax("syntax error: a JOIN needs ON or USING")),
            JoinConstraint::On(condition) => {
                self.scope.level_mut().visible_items = VisibleItems::From(first);
                join.condition = Some(self.condition(condition, Clause::JoinOn, "JOIN/ON")?);
                self.scope.level_mut().visible_items = VisibleItems::All;
            }
            JoinConstraint::UsingAlias(..) => return Err(syntax_error(&"AS")),
            JoinConstraint::Natural => self.merge_columns(join, None, sides)?,
            JoinConstraint::Using(list) => {
                let (names, alias) = marks::using_columns(list);
                self.merge_columns(join, Some(names), sides)?;
                if alias.is_some() {
                    let merged = Item { name: alias, columns: join.using.clone(), visibility: Visibility::Qualified, ..Item::default() };
                    self.scope.level_mut().items.push(merged);
                    self.check_item_names(first, self.scope.level().items.len() - 1)?;
                }
            }
        }
        Ok(())
    }

    /// Collects the columns of the scope items in a range for a join. Afterwards those items' columns are reachable only by qualified
    /// names.
    fn take_over_columns(&mut self, items: Range<usize>) -> Result<Vec<(String, Expr)>> {
        let mut columns = vec![];
        for item in self.scope.level_mut().items[items].iter_mut().filter(|item| item.visibility == Visibility::Full) {
            item.visibility = Visibility::Qualified;
            columns.extend_from_slice(item.expanded());
        }
        if columns.len() > JOIN_COLUMNS_MAX {
            return Err(SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, format!("joins can have at most {JOIN_COLUMNS_MAX} columns")));
        }
        Ok(columns)
    }

    /// Builds the condition and the merged columns of a join with USING `names`, or of a NATURAL join if `names` is `None`.
    fn merge_columns(&mut self, join: &mut Join, names: Option<Vec<String>>, [left, right]: Sides) -> Result<()> {
        let (mut left, mut right) = (self.take_over_columns(left)?, self.take_over_columns(right)?);
        let common = || left.iter().map(|(name, _)| name).filter(|name| right.iter().any(|(other, _)| other == *name)).cloned().collect();
        let mut conditions = vec![];
        for name in names.unwrap_or_else(common) {
            if join.using.iter().any(|(earlier, _)| *earlier == name) {
                return Err(SqlError::new(
                    sqlstate::DUPLICATE_COLUMN,
                    format!("column name \"{name}\" appears more than once in USING clause"),
                ));
            }
            let pair = [take_column(&mut left, &name, "left")?, take_column(&mut right, &name, "right")?];
            pair.iter().for_each(|column| self.note_reads(column));
            join.using.push((name, self.merged_column(&pair, join.kind)?));
            conditions.push(self.operator("=", pair.into(), Position::default())?);
        }
        join.condition = Some(Expr::and(conditions));
        let columns = join.using.iter().cloned().chain(left).chain(right).collect();
        self.scope.level_mut().items.push(Item { columns, ..Item::default() });
        Ok(())
    }

    fn merged_column(&mut self, [left, right]: &[Expr; 2], kind: JoinKind) -> Result<Expr> {
        let ty = self.common_type(&[left, right], "JOIN/USING")?;
        let mut converted = |column: &Expr| match self.coerce(column.clone(), ty, CastContext::Implicit)? {
            Some(value) => Ok(value),
            None => self.coerce_to_common(column.clone(), ty, "JOIN/USING"),
        };
        match kind {
            JoinKind::Inner if left.ty != ty && right.ty == ty => converted(right),
            JoinKind::Inner | JoinKind::Left | JoinKind::AsOf => converted(left),
            JoinKind::Right => converted(right),
            JoinKind::Full => Ok(Expr::new(ExprKind::Choice(Choice::Coalesce, vec![converted(left)?, converted(right)?]), ty)),
        }
    }
}

fn take_column(columns: &mut Vec<(String, Expr)>, name: &str, side: &str) -> Result<Expr> {
    let mut places = (0..columns.len()).filter(|place| columns[*place].0 == name);
    match (places.next(), places.next()) {
        (Some(place), None) => Ok(columns.remove(place).1),
        (Some(_), Some(_)) => {
            Err(SqlError::new(sqlstate::AMBIGUOUS_COLUMN, format!("common column name \"{name}\" appears more than once in {side} table")))
        }
        (None, _) => Err(SqlError::new(
            sqlstate::UNDEFINED_COLUMN,
            format!("column \"{name}\" specified in USING clause does not exist in {side} table"),
        )),
    }
}
