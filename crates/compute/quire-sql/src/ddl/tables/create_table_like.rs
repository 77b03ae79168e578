//! `LIKE source INCLUDING …` among the columns of CREATE TABLE.

use quire_error::sqlstate;
use quire_syntax::identifiers::{missing_relation, split};
use quire_syntax::statements::sequence_options::SequenceOptions;
use quire_types::{ColumnId, CommentTarget, ConstraintKind, Generated, IndexForm, TableDef};
use sqlparser::ast::ObjectName;

use crate::SqlError;
use crate::ddl::tables::expressions::check_copyable;
use crate::ddl::tables::table_builder::TableBuilder;
use crate::names::resolver::Relation;

impl TableBuilder<'_> {
    /// Copies the columns of the relation in a LIKE clause, and the other properties that INCLUDING lists.
    pub(crate) fn like(&mut self, source: &ObjectName, included: &[&str]) -> Result<(), SqlError> {
        match self.resolver.find_relation(source)? {
            Some(Relation::Table(table) | Relation::ForeignTable(table) | Relation::MaterializedView(table)) => {
                self.like_table(&table, |part| included.contains(&part))
            }
            Some(Relation::View(view)) => {
                for (place, (name, ty)) in view.columns.iter().enumerate() {
                    let id = self.new_column(name.clone(), *ty)?;
                    self.column_mut(id)?.default = view.defaults.get(&place).filter(|_| included.contains(&"DEFAULTS")).cloned();
                }
                Ok(())
            }
            Some(_) => {
                Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, format!("relation \"{}\" is invalid in LIKE clause", split(source)?.1)))
            }
            None => Err(missing_relation(source)),
        }
    }

    fn like_table(&mut self, source: &TableDef, includes: impl Fn(&str) -> bool) -> Result<(), SqlError> {
        let mut ids: Vec<(ColumnId, ColumnId)> = vec![];
        for column in &source.columns {
            let id = self.new_column(column.name.clone(), column.ty)?;
            ids.push((column.id, id));
            if column.refuses_null() {
                self.column_not_null(id, column.not_null.name.clone(), column.not_null.no_inherit)?;
            }
            let new = self.column_mut(id)?;
            new.collation.clone_from(&column.collation);
            (new.domain, new.digits) = (column.domain, column.digits);
            match &column.generated {
                None if includes("DEFAULTS") => new.default = column.default.clone(),
                Some(Generated::Stored(_)) if includes("GENERATED") => {
                    (new.generated, new.is_virtual) = (column.generated.clone(), column.is_virtual)
                }
                Some(Generated::Identity { sequence, always }) if includes("IDENTITY") => {
                    let options = self.resolver.catalog.sequences.get(sequence).map(|s| SequenceOptions::like(s)).unwrap_or_default();
                    self.identity(id, *always, options)?;
                }
                _ => {}
            }
        }
        let mapped = |columns: &[ColumnId]| -> Vec<ColumnId> {
            columns.iter().filter_map(|old| ids.iter().find(|(id, _)| id == old)).map(|(_, new)| *new).collect()
        };
        let mut renamed = vec![];
        for constraint in &source.constraints {
            let included = match &constraint.kind {
                ConstraintKind::Check(_) => includes("CONSTRAINTS"),
                ConstraintKind::ForeignKey { .. } => false,
                _ => includes("INDEXES"),
            };
            if !included {
                continue;
            }
            check_copyable(constraint, source)?;
            match &constraint.kind {
                ConstraintKind::Check(_) => self.def.constraints.push(constraint.clone()),
                ConstraintKind::PrimaryKey(columns) => self.primary_key(None, mapped(columns), constraint.deferrable)?,
                ConstraintKind::Unique(columns) => self.unique(None, mapped(columns), constraint.deferrable),
                ConstraintKind::Index { columns, unique, form } => {
                    let mut form = form.as_deref().cloned().unwrap_or_else(|| IndexForm::over(columns));
                    form.columns_mut().for_each(|id| *id = mapped(&[*id]).first().copied().unwrap_or(*id));
                    match form.constraint {
                        true => self.constraint_index(None, *unique, constraint.deferrable, form),
                        false => self.index(None, *unique, form),
                    }
                }
                ConstraintKind::ForeignKey { .. } => {}
            }
            if let Some(new) = self.def.constraints.last() {
                renamed.push((constraint.name.clone(), new.name.clone()));
            }
        }
        if includes("COMMENTS") {
            self.like_comments(source, &ids, &renamed);
        }
        Ok(())
    }

    /// Copies the comments on the copied columns, constraints and indexes, but not the comment on the table.
    fn like_comments(&mut self, source: &TableDef, ids: &[(ColumnId, ColumnId)], renamed: &[(String, String)]) {
        let (from, to) = (source.id, self.def.id);
        let columns = ids.iter().map(|(old, new)| (CommentTarget::Column(from, *old), CommentTarget::Column(to, *new)));
        let constraints = renamed.iter().flat_map(|(old, new)| {
            let constraint = (CommentTarget::Constraint(from, old.clone()), CommentTarget::Constraint(to, new.clone()));
            [constraint, (CommentTarget::Index(from, old.clone()), CommentTarget::Index(to, new.clone()))]
        });
        for (old, new) in columns.chain(constraints) {
            if let Some(text) = self.resolver.catalog.comments.get(&old) {
                self.comments.push((new, text.clone()));
            }
        }
    }
}
