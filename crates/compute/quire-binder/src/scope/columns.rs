//! Resolves a name in an expression to a column, a whole row or a variable.

use quire_error::sqlstate;
use quire_syntax::identifiers::{self, fold, refuse_reserved};
use quire_types::WHOLE_ROW;
use sqlparser::ast::{Ident, ObjectName};

use super::{Item, Level, Visibility, VisibleItems};
use crate::names::schema_named;
use crate::tree::{Expr, HiddenColumn, Position};
use crate::{Binder, Result, SqlError, Type, VariableConflict};

/// The maximum edit distance at which an error suggests a column for a misspelled name, as in PostgreSQL.
const TYPO_DISTANCE_MAX: usize = 3;

/// The location of a FROM item in the scope: the index of its query level, and its index in that level.
type ItemPlace = (usize, usize);

impl Level {
    fn items_in_scope(&self) -> impl Iterator<Item = (usize, &Item)> {
        self.items.iter().enumerate().skip(if let VisibleItems::From(first) = self.visible_items { first } else { 0 })
    }

    /// Returns the indexes of the FROM items that have a column which this unqualified name can refer to.
    pub(crate) fn items_with(&self, column: &str) -> impl Iterator<Item = usize> {
        let has = move |item: &Item| item.columns.iter().any(|(name, _)| name == column) || item.system_column(column).is_some();
        self.items_in_scope().filter(move |(_, item)| item.visibility == Visibility::Full && has(item)).map(|(place, _)| place)
    }
}

impl Item {
    fn system_column(&self, name: &str) -> Option<HiddenColumn> {
        let column = HiddenColumn::ALL.into_iter().find(|column| column.name() == Some(name))?;
        let is_of_catalog = self.catalog_oid.is_some() && matches!(column, HiddenColumn::TableOid | HiddenColumn::Xmin);
        (self.table.is_some() || is_of_catalog).then_some(column)
    }
}

impl Binder<'_> {
    /// Binds a column reference: `a`, `t.a` or `s.t.a`.
    pub fn column(&mut self, idents: &[Ident]) -> Result<Expr> {
        if self.options.is_stored
            && matches!(idents, [name] if name.value == WHOLE_ROW)
            && self.scope.level().items.first().is_some_and(|item| item.columns.iter().all(|(name, _)| name != WHOLE_ROW))
        {
            // The only relation in the scope of a CHECK is its table.
            let place = (self.scope.depth(), 0);
            let row = self.row_of_item(place);
            self.note_reads(&row);
            return Ok(row);
        }
        let (name, at) = folded(idents)?;
        if let ([word], true) = (name.as_slice(), self.scope.level().prefers_results)
            && let Some(result) = self.result_named(word, at)?
        {
            return Ok(result.at(at));
        }
        let found = match (self.or_variable(&name, at, &mut |binder| binder.find_column(&name, at))?, name.as_slice()) {
            (None, [word]) => self.result_named(word, at)?,
            (found, _) => found,
        };
        found.map(|value| value.at(at)).ok_or_else(|| self.missing_column(&name, at))
    }

    /// Binds `t.*` as one whole-row value.
    pub fn whole_row(&mut self, idents: &[Ident]) -> Result<Expr> {
        let (name, at) = folded(idents)?;
        let row = self.or_variable(&name, at, &mut |binder| binder.find_row(&name, at))?;
        row.map(|row| row.at(at)).ok_or_else(|| self.missing_item(&name, at))
    }

    /// Expands `t.*` in a list into the names and values of its columns.
    pub fn relation_columns(&mut self, idents: &[Ident]) -> Result<Vec<(String, Expr)>> {
        self.relation_columns_except(idents, &[])
    }

    /// Expands `t.* EXCLUDE (…)` in a select list into the names and values of the remaining columns.
    pub(crate) fn relation_columns_except(&mut self, idents: &[Ident], excluded: &[ObjectName]) -> Result<Vec<(String, Expr)>> {
        let (name, at) = folded(idents)?;
        if let Some(place) = self.find_item(&name, at)?
            && !(self.item_at(place).is_implicit && self.is_variable(&name, at)?)
        {
            let columns = self.expand_item(place, at)?;
            return self.read_except(columns, excluded);
        }
        let variable = self.whole_row(idents)?;
        let fields = self.expand_row(variable)?;
        self.read_except(fields, excluded)
    }

    /// Expands `*` in a select list into the names and values of all visible columns that are not `excluded`.
    pub(crate) fn all_columns(&mut self, at: Position, excluded: &[ObjectName]) -> Result<Vec<(String, Expr)>> {
        let (level, mut columns) = (self.scope.depth(), vec![]);
        if self.scope.level().items.is_empty() {
            return Err(at.error(sqlstate::SYNTAX_ERROR, "SELECT * with no tables specified is not valid"));
        }
        for place in 0..self.scope.level().items.len() {
            if self.item_at((level, place)).visibility == Visibility::Full {
                columns.extend(self.expand_item((level, place), at)?);
            }
        }
        self.read_except(columns, excluded)
    }

    /// Removes the `excluded` columns from those of a star, and records that the others are read.
    fn read_except(&mut self, columns: Vec<(String, Expr)>, excluded: &[ObjectName]) -> Result<Vec<(String, Expr)>> {
        let mut is_kept = vec![true; columns.len()];
        for written in excluded {
            quire_kit::cancel::check()?;
            let parts: Vec<Ident> = identifiers::idents(written).cloned().collect();
            let (name, at) = folded(&parts)?;
            let places = self.places_named(&columns, &name, at)?;
            let name = name.join(".");
            if places.is_empty() {
                return Err(at.error(sqlstate::UNDEFINED_COLUMN, format!("column \"{name}\" in EXCLUDE list does not exist")));
            }
            for place in places {
                if !std::mem::replace(&mut is_kept[place], false) {
                    return Err(at.error(sqlstate::DUPLICATE_COLUMN, format!("column \"{name}\" appears more than once in EXCLUDE list")));
                }
            }
        }
        let kept: Vec<(String, Expr)> =
            columns.into_iter().zip(is_kept).filter_map(|(column, is_kept)| is_kept.then_some(column)).collect();
        kept.iter().for_each(|(_, value)| self.note_reads(value));
        Ok(kept)
    }

    /// Returns the indexes of the columns of a star that `a` or `t.a` names. An unqualified name may match a column of each FROM item.
    fn places_named(&self, columns: &[(String, Expr)], name: &[String], at: Position) -> Result<Vec<usize>> {
        let Some((column, qualifier)) = name.split_last() else { return Ok(vec![]) };
        let places = (0..columns.len()).filter(|place| columns[*place].0 == *column);
        if qualifier.is_empty() {
            return Ok(places.collect());
        }
        let Some(item) = self.find_item(qualifier, at)? else { return Err(self.missing_item(qualifier, at)) };
        let own = &self.item_at(item).columns;
        Ok(places.filter(|place| own.iter().any(|(name, value)| name == column && value.is_same(&columns[*place].1))).collect())
    }

    /// Resolves a name with `find` in the query or as a variable, following the rule for conflicts between the two.
    fn or_variable(
        &mut self,
        name: &[String],
        at: Position,
        find: &mut dyn FnMut(&mut Self) -> Result<Option<Expr>>,
    ) -> Result<Option<Expr>> {
        let Some(variables) = self.options.variables else { return find(self) };
        // A record variable that lacks the field does not compete with a column.
        let rival = |binder: &mut Self| {
            variables.find(binder, name, at).or_else(|error| if error.code == sqlstate::UNDEFINED_COLUMN { Ok(None) } else { Err(error) })
        };
        if (variables.conflict() == VariableConflict::UseVariable || self.begins_with_implicit_item(name, at))
            && let Some(variable) = rival(self)?
        {
            return Ok(Some(variable));
        }
        let Some(column) = find(self)? else { return variables.find(self, name, at) };
        if variables.conflict() == VariableConflict::Error && rival(self)?.is_some() {
            return Err(ambiguous(&name.join("."), at).with_detail("It could refer to either a PL/pgSQL variable or a table column."));
        }
        Ok(Some(column))
    }

    fn is_variable(&mut self, name: &[String], at: Position) -> Result<bool> {
        let Some(variables) = self.options.variables else { return Ok(false) };
        Ok(variables.find(self, name, at)?.is_some())
    }

    /// Whether the first part of a name refers to the `old` or `new` that a RETURNING list has without declaring it.
    fn begins_with_implicit_item(&self, name: &[String], at: Position) -> bool {
        matches!(name[0].as_str(), "old" | "new")
            && matches!(self.find_item(&name[..1], at), Ok(Some(place)) if self.item_at(place).is_implicit)
            && (name.len() > 1 || matches!(self.item_with(&name[0], at), Ok(None)))
    }

    fn find_column(&mut self, name: &[String], at: Position) -> Result<Option<Expr>> {
        let Some((column, qualifier)) = name.split_last() else { return Ok(None) };
        if qualifier.is_empty() {
            if let Some(place) = self.item_with(column, at)? {
                return self.column_of_item(place, column, at);
            }
            let result = self.scope.level().results.iter().find(|(own, _)| own == column).map(|(_, value)| value.clone());
            return Ok(self.find_row(name, at)?.or(result));
        }
        let Some(place) = self.find_item(qualifier, at)? else { return Ok(None) };
        if let Some(value) = self.column_of_item(place, column, at)? {
            return Ok(Some(value));
        }
        // `t.f` may be `f(t)`.
        let row = self.row_of_item(place);
        if self.has_field(row.ty, column) {
            // An alias has renamed the field.
            return Ok(None);
        }
        Ok(self.field_or_call(&row, column, at)?.inspect(|_| self.note_reads(&row)))
    }

    fn find_row(&mut self, name: &[String], at: Position) -> Result<Option<Expr>> {
        let Some(place) = self.find_item(name, at)? else { return Ok(None) };
        self.use_item(place, at)?;
        let row = self.row_of_item(place);
        self.note_reads(&row);
        Ok(Some(row))
    }

    /// Finds the FROM item that has a column with this name, in the innermost query level that has one. Fails if several items there do.
    fn item_with(&self, column: &str, at: Position) -> Result<Option<ItemPlace>> {
        for (depth, level) in self.scope.visible_levels() {
            let mut places: Vec<usize> = level.items_with(column).collect();
            // Unlike in PostgreSQL, a table's own column may have the name of a system column. It comes first.
            let is_own = |place: &usize| level.items[*place].columns.iter().any(|(name, _)| name == column);
            if places.len() > 1 && places.iter().any(is_own) {
                places.retain(is_own);
            }
            match places[..] {
                [] => {}
                [_, _, ..] if !self.options.is_stored => return Err(ambiguous(column, at)),
                [first, ..] => return Ok(Some((depth, first))),
            }
        }
        Ok(None)
    }

    /// Finds the FROM item that the name `t` or `s.t` refers to.
    fn find_item(&self, name: &[String], at: Position) -> Result<Option<ItemPlace>> {
        let (schema, name) = match name {
            [name] => (None, name),
            [schema, name] => (Some(schema), name),
            _ => return Ok(None),
        };
        let is_in_schema = |item: &Item| match (schema, &item.schema) {
            (None, _) => true,
            (Some(_), None) => self.options.is_stored,
            (Some(wanted), Some(own)) => {
                wanted == own || schema_named(self.catalog, wanted).is_some_and(|id| Some(id) == schema_named(self.catalog, own))
            }
        };
        for (depth, level) in self.scope.visible_levels() {
            let mut found = level.items_in_scope().filter(|(_, item)| item.is_named(name) && is_in_schema(item));
            let Some((place, _)) = found.next() else { continue };
            if found.next().is_some() {
                return Err(at.error(sqlstate::AMBIGUOUS_ALIAS, format!("table reference \"{name}\" is ambiguous")));
            }
            return Ok(Some((depth, place)));
        }
        Ok(None)
    }

    fn item_at(&self, (level, place): ItemPlace) -> &Item {
        &self.scope.levels[level].items[place]
    }

    /// Records that a reference to a FROM item is lateral, or fails if the item forbids lateral references.
    fn use_item(&mut self, (level, place): ItemPlace, at: Position) -> Result<()> {
        let level = &mut self.scope.levels[level];
        if level.visible_items != VisibleItems::Lateral {
            return Ok(());
        }
        level.has_lateral_reference = true;
        let Item { refuses_lateral: true, name, .. } = &level.items[place] else { return Ok(()) };
        let message = format!("invalid reference to FROM-clause entry for table \"{}\"", name.as_deref().unwrap_or("unnamed_join"));
        Err(at
            .error(sqlstate::INVALID_COLUMN_REFERENCE, message)
            .with_detail("The combining JOIN type must be INNER or LEFT for a LATERAL reference."))
    }

    fn column_of_item(&mut self, place: ItemPlace, name: &str, at: Position) -> Result<Option<Expr>> {
        self.use_item(place, at)?;
        let item = self.item_at(place);
        let mut found = item.columns.iter().filter(|(own, _)| own == name);
        let value = match (found.next(), found.next()) {
            (Some(_), Some(_)) if !self.options.is_stored => return Err(ambiguous(name, at)),
            (Some((_, value)), _) => value.clone(),
            (None, _) => match (item.system_column(name), item.catalog_oid, item.id()) {
                (Some(HiddenColumn::TableOid), Some(oid), _) => Expr::integer(oid.into(), Type::OID),
                (Some(_), Some(_), _) => self.call("quire_catalog_xmin", vec![], at)?,
                (Some(column), None, Some(relation)) => Expr::column(column.id(relation), column.ty(Type::RECORD)),
                _ => return Ok(None),
            },
        };
        self.note_reads(&value);
        Ok(Some(value))
    }

    fn row_of_item(&mut self, place: ItemPlace) -> Expr {
        let item = self.item_at(place);
        if let Some((_, row)) = &item.relation {
            return row.clone();
        }
        let columns = item.columns.clone();
        self.row(columns)
    }

    fn expand_item(&mut self, place: ItemPlace, at: Position) -> Result<Vec<(String, Expr)>> {
        self.use_item(place, at)?;
        let mut columns = self.item_at(place).expanded().to_vec();
        columns.iter_mut().for_each(|(_, value)| value.at = at);
        Ok(columns)
    }

    /// Returns the named FROM items of all enclosing query levels, including those that cannot be referenced here, for error hints.
    fn known_items(&self) -> impl Iterator<Item = (&str, &Item)> {
        let items = self.scope.visible_levels().flat_map(|(_, level)| &level.items).filter(|item| !item.is_implicit);
        items.filter_map(|item| Some((item.name.as_deref()?, item)))
    }

    fn missing_item(&self, name: &[String], at: Position) -> SqlError {
        let ([table] | [_, table]) = name else {
            return match name.len() {
                3 => {
                    at.error(sqlstate::FEATURE_NOT_SUPPORTED, format!("cross-database references are not implemented: {}", name.join(".")))
                }
                _ => at.error(sqlstate::SYNTAX_ERROR, format!("improper qualified name (too many dotted names): {}", name.join("."))),
            };
        };
        let hint = match self.known_items().find(|(own, item)| own == table || item.hidden_name.as_ref() == Some(table)) {
            None => return at.error(sqlstate::UNDEFINED_TABLE, format!("missing FROM-clause entry for table \"{table}\"")),
            Some((alias, _)) if alias != table => format!("Perhaps you meant to reference the table alias \"{alias}\"."),
            Some(_) => format!("There is an entry for table \"{table}\", but it cannot be referenced from this part of the query."),
        };
        at.error(sqlstate::UNDEFINED_TABLE, format!("invalid reference to FROM-clause entry for table \"{table}\"")).with_hint(hint)
    }

    fn missing_column(&self, name: &[String], at: Position) -> SqlError {
        let (qualifier, column) = (&name[..name.len() - 1], &name[name.len() - 1]);
        let error = match qualifier.last() {
            None => at.error(sqlstate::UNDEFINED_COLUMN, format!("column \"{column}\" does not exist")),
            Some(_) if !matches!(self.find_item(qualifier, at), Ok(Some(_))) => return self.missing_item(qualifier, at),
            Some(table) => at.error(sqlstate::UNDEFINED_COLUMN, format!("column {table}.{column} does not exist")),
        };
        let mut similar = vec![];
        for (table, item) in self.known_items() {
            let penalty = qualifier.last().map_or(0, |written| edit_distance(written, table));
            let distances = item.columns.iter().map(|(own, _)| (edit_distance(own, column), own));
            similar.extend(
                distances.filter(|(distance, _)| *distance <= column.len() / 2).map(|(distance, own)| (distance + penalty, table, own)),
            );
        }
        let least = similar.iter().map(|(distance, ..)| *distance).fold(TYPO_DISTANCE_MAX, usize::min);
        similar.retain(|(distance, ..)| *distance == least);
        let hint = match similar[..] {
            [(0, table, _), ..] => {
                format!(
                    "There is a column named \"{column}\" in table \"{table}\", but it cannot be referenced from this part of the query."
                )
            }
            [(_, table, own)] => format!("Perhaps you meant to reference the column \"{table}.{own}\"."),
            [(_, table, own), (_, other_table, other)] => {
                format!("Perhaps you meant to reference the column \"{table}.{own}\" or the column \"{other_table}.{other}\".")
            }
            _ => return error,
        };
        error.with_hint(hint)
    }
}

/// Returns the case-folded parts of a dotted name, of which there is at least one, and its position.
fn folded(idents: &[Ident]) -> Result<(Vec<String>, Position)> {
    let first = idents.first().ok_or_else(|| SqlError::syntax("a name is missing"))?;
    let name: Vec<String> = idents.iter().map(fold).collect();
    if let [only] = name.as_slice() {
        refuse_reserved(first, only)?;
    }
    Ok((name, first.span.into()))
}

fn ambiguous(name: &str, at: Position) -> SqlError {
    at.error(sqlstate::AMBIGUOUS_COLUMN, format!("column reference \"{name}\" is ambiguous"))
}

/// Returns the Levenshtein distance between two strings.
fn edit_distance(left: &str, right: &str) -> usize {
    let mut row: Vec<usize> = (0..=right.chars().count()).collect();
    for (i, letter) in left.chars().enumerate() {
        let mut diagonal = std::mem::replace(&mut row[0], i + 1);
        for (j, other) in right.chars().enumerate() {
            let distance = (diagonal + usize::from(letter != other)).min(row[j] + 1).min(row[j + 1] + 1);
            diagonal = std::mem::replace(&mut row[j + 1], distance);
        }
    }
    row[row.len() - 1]
}
