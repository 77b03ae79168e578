//! Reads the marks in INSERT, UPDATE, DELETE and MERGE.

use quire_error::SqlError;
use sqlparser::ast::{
    AccessExpr, AssignmentTarget, Expr, Function, FunctionArguments, Ident, Insert, MergeAction, MergeUpdateExpr, MergeUpdateKind,
    ObjectName, ObjectNamePart, SelectItem, Subscript, Value, ValueWithSpan,
};
use sqlparser::tokenizer::Span;

use super::{
    CONFLICT_KEY, CONFLICT_WHERE, CURRENT_OF, DEFAULT_VALUES, DO_NOTHING, INSERTED_PART, OVERRIDING_SYSTEM, OVERRIDING_USER, PART,
    RETURNING_OPTION, SLICE,
};
use crate::calls::plain_argument;
use crate::expressions::parse_sql_expression;
use crate::identifiers::idents;

/// Splits the right side of an assignment into the subscripts that were written on its left side, and the assigned value.
pub fn assigned_subscripts(value: &Expr) -> (Vec<AccessExpr>, &Expr) {
    if let Some([indexes @ .., value]) = marked_arguments(value, PART).as_deref() {
        return (indexes.iter().map(|index| AccessExpr::Subscript(Subscript::Index { index: (*index).clone() })).collect(), *value);
    }
    let arguments = marked_arguments(value, SLICE);
    let Some([letters, bounds @ .., value]) = arguments.as_deref() else { return (vec![], value) };
    let mut bounds = bounds.iter().copied().cloned();
    let mut bound = |letter: u8| if letter == b'-' { None } else { bounds.next() };
    let slice =
        |pair: &[u8; 2]| AccessExpr::Subscript(Subscript::Slice { lower_bound: bound(pair[0]), upper_bound: bound(pair[1]), stride: None });
    (quoted_text(letters).unwrap_or_default().as_bytes().as_chunks::<2>().0.iter().map(slice).collect(), *value)
}

/// Returns the subscripts that a part of a target column's name stands for, or `None` if the part is the name of a field.
pub fn inserted_subscripts(part: &Ident) -> Result<Option<Vec<AccessExpr>>, SqlError> {
    let Some(call) = part.value.strip_prefix(INSERTED_PART) else { return Ok(None) };
    let call = marked_expression(&format!("{call}, NULL)"))?;
    Ok(Some(assigned_subscripts(&call).0))
}

/// The OVERRIDING … VALUE clause of an INSERT, which says how values for identity columns are treated.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Overriding {
    System,
    User,
}

/// Returns the OVERRIDING clause of an INSERT, if it has one.
pub fn overriding(insert: &Insert) -> Option<Overriding> {
    let alias = insert.table_alias.as_ref().map(|alias| alias.alias.value.as_str());
    insert.partitioned.iter().flatten().find_map(quoted_text).or(alias).and_then(overriding_of)
}

/// Splits the column list of MERGE's INSERT action into the columns that the user wrote, and the action's OVERRIDING clause.
pub fn merge_columns(columns: &[ObjectName]) -> (&[ObjectName], Option<Overriding>) {
    let overriding = columns.last().and_then(|name| idents(name).next()).and_then(|name| overriding_of(&name.value));
    (&columns[..columns.len() - usize::from(overriding.is_some())], overriding)
}

/// Returns the word and the alias of an option such as `OLD AS o`, if an item of a RETURNING list stands for an option of RETURNING WITH.
pub fn returning_option(item: &SelectItem) -> Option<(&Ident, &Ident)> {
    let SelectItem::ExprWithAlias { expr: Expr::CompoundIdentifier(parts), alias } = item else { return None };
    let [mark, word] = parts.as_slice() else { return None };
    (mark.value == RETURNING_OPTION).then_some((word, alias))
}

/// Returns the alias that the user gave the target of an INSERT.
pub fn insert_alias(insert: &Insert) -> Option<&Ident> {
    insert.table_alias.as_ref().map(|alias| &alias.alias).filter(|alias| overriding_of(&alias.value).is_none())
}

/// Whether the PARTITION list of a parsed INSERT is the placeholder that carries an OVERRIDING clause through sqlparser.
pub(crate) fn is_overriding(partitions: &[Expr]) -> bool {
    matches!(partitions, [only] if quoted_text(only).and_then(overriding_of).is_some())
}

fn overriding_of(mark: &str) -> Option<Overriding> {
    match mark {
        OVERRIDING_SYSTEM => Some(Overriding::System),
        OVERRIDING_USER => Some(Overriding::User),
        _ => None,
    }
}

/// One element of the target of ON CONFLICT. Positions within the expressions do not refer to the statement's text.
pub enum ConflictElement {
    Column,
    /// An index key that is not a plain column.
    Expression(Expr),
    /// The WHERE condition that selects a partial index.
    Predicate(Expr),
}

/// Reads one entry of the column list of ON CONFLICT.
pub fn conflict_element(name: &Ident) -> Result<ConflictElement, SqlError> {
    if let Some(sql) = name.value.strip_prefix(CONFLICT_WHERE) {
        marked_expression(sql).map(ConflictElement::Predicate)
    } else if let Some(sql) = name.value.strip_prefix(CONFLICT_KEY) {
        marked_expression(sql).map(ConflictElement::Expression)
    } else {
        Ok(ConflictElement::Column)
    }
}

/// Whether an action of MERGE was written as DO NOTHING.
pub fn is_do_nothing(action: &MergeAction) -> bool {
    match action {
        MergeAction::DoNothing { .. } => true,
        MergeAction::Update(MergeUpdateExpr { kind: MergeUpdateKind::Set(assignments), .. }) => {
            let target = assignments.first().map(|assignment| &assignment.target);
            matches!(target, Some(AssignmentTarget::ColumnName(name)) if is_mark(name, DO_NOTHING))
        }
        other => inserts_mark(other, DO_NOTHING),
    }
}

/// Whether an action of MERGE was written as INSERT DEFAULT VALUES.
pub fn is_default_values(action: &MergeAction) -> bool {
    inserts_mark(action, DEFAULT_VALUES)
}

fn inserts_mark(action: &MergeAction, mark: &str) -> bool {
    matches!(action, MergeAction::Insert(insert) if matches!(insert.columns.as_slice(), [name] if is_mark(name, mark)))
}

/// Returns the cursor's case-folded name and its position in the statement if a WHERE clause was written as CURRENT OF.
pub fn current_of(filter: &Expr) -> Option<(&str, Span)> {
    let Expr::Function(call) = filter else { return None };
    let cursor = marked_arguments(filter, CURRENT_OF)?.first().copied().and_then(quoted_text).unwrap_or_default();
    Some((cursor, idents(&call.name).next()?.span))
}

/// Parses the text of an expression that the token rewrite has embedded in a name, to get it past sqlparser. An error has no position,
/// since the text is not the statement's.
fn marked_expression(sql: &str) -> Result<Expr, SqlError> {
    parse_sql_expression(sql).map_err(SqlError::without_place)
}

/// Returns the arguments of an expression if it calls the placeholder function `mark`, which stands for syntax that sqlparser lacks.
fn marked_arguments<'e>(expr: &'e Expr, mark: &str) -> Option<Vec<&'e Expr>> {
    let Expr::Function(Function { name, args: FunctionArguments::List(list), .. }) = expr else { return None };
    is_mark(name, mark).then(|| list.args.iter().map(plain_argument).collect())?
}

fn is_mark(name: &ObjectName, mark: &str) -> bool {
    matches!(name.0.as_slice(), [ObjectNamePart::Identifier(name)] if name.value == mark)
}

fn quoted_text(expr: &Expr) -> Option<&str> {
    match expr {
        Expr::Value(ValueWithSpan { value: Value::SingleQuotedString(text), .. }) => Some(text),
        _ => None,
    }
}
