//! Expands DEFAULT and OVERRIDING, and refuses values for generated columns (428C9).

use quire_error::sqlstate;
use quire_types::function_properties::Property;
use quire_types::{ColumnDef, Generated, Rights, RightsTarget, TableDef, TableId, ViewDef};

use crate::tree::{Action, Assignments, Change, DEFAULT, Expr, Insert, MergeAction, Overriding, as_table};
use crate::{Binder, Privilege, Result, SqlError, Type};

impl Binder<'_> {
    pub(super) fn expand_defaults(&mut self, change: &mut Change) -> Result<()> {
        let table = change.table();
        match &mut change.action {
            Action::Insert(insert, _) => self.insert_defaults(insert, &table)?,
            Action::Update(set) => self.update_defaults(set, &table)?,
            Action::Delete => {}
            Action::Merge(clauses) => clauses.iter_mut().try_for_each(|clause| match &mut clause.action {
                MergeAction::Insert(insert) => self.insert_defaults(insert, &table),
                MergeAction::Update(set) => self.update_defaults(set, &table),
                MergeAction::Delete | MergeAction::Nothing => Ok(()),
            })?,
        }
        change.conflict_update().map_or(Ok(()), |update| self.update_defaults(&mut update.set, &table))
    }

    /// Applies the defaults of a view's columns, before the view is replaced by its base relation and that relation's defaults apply.
    pub(super) fn view_defaults(&mut self, action: &mut Action, view: &ViewDef) -> Result<()> {
        if view.defaults.is_empty() {
            return Ok(());
        }
        let (mut inserts, mut sets) = (Vec::<&mut Insert>::new(), Vec::<&mut Assignments>::new());
        match action {
            Action::Insert(insert, conflict) => {
                inserts.push(insert);
                sets.extend(conflict.as_mut().and_then(|conflict| conflict.update.as_mut()).map(|update| &mut update.set));
            }
            Action::Update(set) => sets.push(set),
            Action::Delete => {}
            Action::Merge(clauses) => {
                for clause in clauses {
                    match &mut clause.action {
                        MergeAction::Insert(insert) => inserts.push(insert),
                        MergeAction::Update(set) => sets.push(set),
                        MergeAction::Delete | MergeAction::Nothing => {}
                    }
                }
            }
        }
        let table = as_table(view);
        for position in view.defaults.keys().copied() {
            let column = &table.columns[position];
            for insert in &mut inserts {
                let place = insert.columns.iter().position(|listed| *listed == position).unwrap_or(insert.columns.len());
                if place == insert.columns.len() {
                    insert.columns.push(position);
                    insert.rows.iter_mut().for_each(|row| row.push(Expr::column(DEFAULT, Type::UNKNOWN)));
                }
                self.fill_defaults(&mut insert.rows.iter_mut().map(|row| &mut row[place]).filter(|value| is_default(value)), column)?;
            }
            for set in &mut sets {
                let place = set.columns.iter().position(|listed| *listed == position);
                if let Some(place) = place.filter(|place| is_default(&set.values[*place])) {
                    set.values[place] = self.default_or_null(column)?;
                }
            }
        }
        Ok(())
    }

    fn update_defaults(&mut self, set: &mut Assignments, table: &TableDef) -> Result<()> {
        for (position, value) in set.columns.iter().zip(&mut set.values) {
            let column = &table.columns[*position];
            if let Some(detail) = generated_always(column).filter(|_| !is_default(value)) {
                return Err(SqlError::new(
                    sqlstate::GENERATED_ALWAYS,
                    format!("column \"{}\" can only be updated to DEFAULT", column.name),
                )
                .with_detail(detail));
            }
            self.fill_defaults(&mut std::iter::once(value), column)?;
        }
        Ok(())
    }

    /// Expands DEFAULT and checks generated columns in an INSERT. A column that gets its default in every row is dropped from the list,
    /// unless another value reads a sequence's current value.
    fn insert_defaults(&mut self, insert: &mut Insert, table: &TableDef) -> Result<()> {
        let mut is_reading = |expr: &Expr| expr.calls(Property::ReadsSequence);
        let reads_numbers = insert.rows.iter().flatten().any(|value| value.as_constant().is_none() && value.any(&mut is_reading));
        let mut stays = vec![];
        for (place, position) in insert.columns.iter().enumerate() {
            let column = &table.columns[*position];
            let is_identity = matches!(column.generated, Some(Generated::Identity { .. }));
            let overriding = insert.overriding.filter(|_| is_identity);
            let is_given = !insert.rows.iter().all(|row| is_default(&row[place]));
            stays.push(overriding != Some(Overriding::User) && (is_given || reads_numbers));
            if !stays[place] {
                continue;
            }
            if let Some(detail) = generated_always(column).filter(|_| is_given && overriding.is_none()) {
                let error =
                    SqlError::new(sqlstate::GENERATED_ALWAYS, format!("cannot insert a non-DEFAULT value into column \"{}\"", column.name))
                        .with_detail(detail);
                return Err(if is_identity { error.with_hint("Use OVERRIDING SYSTEM VALUE to override.") } else { error });
            }
            self.fill_defaults(&mut insert.rows.iter_mut().map(|row| &mut row[place]), column)?;
        }
        if stays.contains(&false) {
            rearrange(insert, (0..stays.len()).filter(|place| stays[*place]).collect());
        }
        let is_one_row = insert.rows.len() == 1;
        self.omitted_sequences(insert, table, reads_numbers && is_one_row)
    }

    /// Requires the privileges on the sequences of columns that an INSERT omits. Omitted columns are computed after the given ones, so if a
    /// single row calls `currval`, they are added to the row in the table's column order, as PostgreSQL evaluates them.
    fn omitted_sequences(&mut self, insert: &mut Insert, table: &TableDef, reads_numbers: bool) -> Result<()> {
        for (position, column) in table.columns.iter().enumerate() {
            let draws = matches!(column.generated, Some(Generated::Identity { .. })) || sequences(column).next().is_some();
            if !draws || insert.columns.contains(&position) {
                continue;
            }
            sequences(column).for_each(|id| self.require(Privilege::whole(RightsTarget::Relation(id), Rights::USAGE | Rights::UPDATE)));
            if reads_numbers {
                let default = self.default_or_null(column)?;
                insert.rows.iter_mut().for_each(|row| row.push(default.clone()));
                insert.columns.push(position);
            }
        }
        if reads_numbers {
            let mut places: Vec<usize> = (0..insert.columns.len()).collect();
            places.sort_by_key(|place| insert.columns[*place]);
            rearrange(insert, places);
        }
        Ok(())
    }

    /// Replaces DEFAULT among the values for a column with the column's default, and coerces values that were bound for a view's column to
    /// the table's type.
    fn fill_defaults(&mut self, values: &mut dyn Iterator<Item = &mut Expr>, column: &ColumnDef) -> Result<()> {
        let (ty, mut default) = (Type::of_column(column, self.catalog), None::<Expr>);
        for value in values {
            *value = match (is_default(value), &default) {
                (true, Some(default)) => default.clone(),
                (true, None) => default.insert(self.default_or_null(column)?).clone(),
                (false, _) if value.ty == ty => continue,
                (false, _) => self.assign(value.take(), ty, &column.name)?,
            };
        }
        Ok(())
    }

    /// Binds the value that DEFAULT gives a column: its default expression, or NULL. A generated column is NULL until it is computed.
    pub fn default_or_null(&mut self, column: &ColumnDef) -> Result<Expr> {
        let null = Expr::null(Type::of(column.ty));
        match self.column_default(column)? {
            Some(default) => Ok(default),
            None if column.generated.is_some() => Ok(null),
            None => self.assign(null, Type::of_column(column, self.catalog), &column.name),
        }
    }
}

fn is_default(value: &Expr) -> bool {
    value.as_column() == Some(DEFAULT)
}

/// Keeps only the INSERT columns at these indexes, in this order.
fn rearrange(insert: &mut Insert, places: Vec<usize>) {
    for row in &mut insert.rows {
        *row = places.iter().map(|place| row[*place].take()).collect();
    }
    insert.columns = places.into_iter().map(|place| insert.columns[place]).collect();
}

/// Returns the sequences that a column's default calls `nextval` on. The stored text names them by oid.
fn sequences(column: &ColumnDef) -> impl Iterator<Item = TableId> {
    let calls = column.default.iter().flat_map(|sql| sql.split("nextval(").skip(1));
    calls.filter_map(|rest| rest.split_once(')')?.0.parse().ok().map(TableId))
}

/// Returns the error detail that explains why a generated column accepts no value, or `None` if it accepts one.
fn generated_always(column: &ColumnDef) -> Option<String> {
    match column.generated.as_ref()? {
        Generated::Identity { always: false, .. } => None,
        Generated::Identity { .. } => Some(format!("Column \"{}\" is an identity column defined as GENERATED ALWAYS.", column.name)),
        Generated::Stored(_) => Some(format!("Column \"{}\" is a generated column.", column.name)),
    }
}
