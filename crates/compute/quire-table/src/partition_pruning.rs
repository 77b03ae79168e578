//! Prunes the partitions in which no row can satisfy a query's conditions.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use arrow::array::{Array, ArrayRef};
use arrow::compute::cast;
use arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::expr::InList;
use datafusion::logical_expr::{BinaryExpr, Expr, Operator};
use quire_binder::collations::KEY_FUNCTION;
use quire_binder::tree::{self, Constant, KeyCondition, KeyValues};
use quire_error::SqlError;
use quire_functions::functions::REPRESENT;
use quire_types::{Catalog, SqlType, TableDef, TableId};

use crate::partitions::{Comparison, Partitions, PartitionsCache};

/// A partition together with its parent's partition bounds, for pruning.
#[derive(Clone)]
pub struct PrunablePartition {
    pub partitions: Arc<Partitions>,
    pub child: TableId,
    /// The names that the partition key's columns have in the partition.
    pub key: Vec<String>,
}

/// A part of the partition key, as a condition refers to it.
#[derive(Clone, Copy)]
struct Part {
    place: usize,
    /// Whether a condition compares the sort keys of a partition key column's collation, and not its texts.
    is_sort_key: bool,
}

impl PrunablePartition {
    /// Whether the partition can have no row for which all the conditions are true.
    pub(crate) fn is_excluded(&self, conditions: &[Expr]) -> Result<bool, SqlError> {
        let mut equal = HashMap::new();
        for condition in conditions {
            if !self.may_fit(condition)? {
                return Ok(true);
            }
            self.note_equal(condition, &mut equal);
        }
        // With the whole key there is one partition.
        let key: Option<Vec<ArrayRef>> = (0..self.key.len()).map(|part| equal.get(&part).cloned()).collect();
        Ok(match key {
            Some(key) => self.partitions.find(&key)?.first().is_some_and(|found| *found != Some(self.child)),
            None => false,
        })
    }

    fn may_fit(&self, condition: &Expr) -> Result<bool, SqlError> {
        Ok(match condition {
            Expr::BinaryExpr(BinaryExpr { left, op: Operator::And, right }) => self.may_fit(left)? && self.may_fit(right)?,
            Expr::BinaryExpr(BinaryExpr { left, op: Operator::Or, right }) => {
                !self.is_excluded(std::slice::from_ref(left.as_ref()))? || !self.is_excluded(std::slice::from_ref(right.as_ref()))?
            }
            Expr::InList(InList { expr, list, negated: false }) => match self.part(expr) {
                Some(part @ Part { place: 0, .. }) => {
                    for item in list {
                        let Some(value) = self.constant(part, item) else { return Ok(true) };
                        if self.may_equal(&value)? {
                            return Ok(true);
                        }
                    }
                    false
                }
                _ => true,
            },
            Expr::BinaryExpr(BinaryExpr { left, op, right }) => {
                let (part, comparison, constant) = match (self.part(left), self.part(right)) {
                    (Some(part @ Part { place: 0, .. }), None) => (part, comparison(*op), right),
                    (None, Some(part @ Part { place: 0, .. })) => (part, op.swap().and_then(comparison), left),
                    _ => return Ok(true),
                };
                // The order of bytes tells nothing about bounds that a collation orders.
                let has_same_order = part.is_sort_key == self.partitions.rules(0).is_some();
                match (comparison, self.constant(part, constant)) {
                    (Some(Comparison::Equal), Some(value)) => self.may_equal(&value)?,
                    (Some(comparison), Some(value)) if has_same_order => self.partitions.may_have(self.child, comparison, &value)?,
                    _ => true,
                }
            }
            _ => true,
        })
    }

    fn may_equal(&self, value: &ArrayRef) -> Result<bool, SqlError> {
        match self.key.len() {
            1 => Ok(self.partitions.find(std::slice::from_ref(value))?.first() == Some(&Some(self.child))),
            _ => self.partitions.may_have(self.child, Comparison::Equal, value),
        }
    }

    /// Returns the part of the partition key that an expression is, if any.
    fn part(&self, expr: &Expr) -> Option<Part> {
        match expr {
            Expr::Column(_) => self.column_part(expr, false),
            Expr::ScalarFunction(call) if call.name() == REPRESENT => self.column_part(call.args.first()?, true),
            Expr::Alias(alias) => self.part(&alias.expr),
            Expr::ScalarFunction(call) if call.name() == KEY_FUNCTION => {
                let [text, Expr::Literal(locale, _), Expr::Literal(is_deterministic, _)] = &call.args[..] else { return None };
                let place = self.part(text)?.place;
                let rules = self.partitions.rules(place)?;
                let is_same =
                    locale.try_as_str()? == Some(&*rules.locale) && *is_deterministic == ScalarValue::from(rules.is_deterministic);
                is_same.then_some(Part { place, is_sort_key: true })
            }
            _ => None,
        }
    }

    /// Returns the part of the partition key that a column is, if the condition reads the column as the bounds compare it: a `bpchar`
    /// trimmed of its trailing blanks, and any other type unchanged.
    fn column_part(&self, column: &Expr, is_trimmed: bool) -> Option<Part> {
        let Expr::Column(column) = column else { return None };
        let place = self.key.iter().position(|name| *name == column.name)?;
        (is_trimmed == (self.partitions.types()[place] == SqlType::Bpchar)).then_some(Part { place, is_sort_key: false })
    }

    /// Converts a non-null literal to a value of a partition key's part, if the conversion is exact.
    fn constant(&self, part: Part, expr: &Expr) -> Option<ArrayRef> {
        let Expr::Literal(value, _) = expr else { return None };
        // The bounds would compare such a text without its blanks.
        if self.partitions.types()[part.place] == SqlType::Bpchar && value.try_as_str().flatten().is_some_and(|text| text.ends_with(' ')) {
            return None;
        }
        let wanted = if part.is_sort_key { DataType::BinaryView } else { self.partitions.types()[part.place].arrow() };
        let array = value.to_array().ok().filter(|_| !value.is_null())?;
        let made = if *array.data_type() == wanted { array } else { cast(&array, &wanted).ok()? };
        // A value that the type has not as it is could lie anywhere.
        let back = ScalarValue::try_from_array(&cast(&made, &value.data_type()).ok()?, 0).ok()?;
        (made.is_valid(0) && back == *value).then_some(made)
    }

    fn note_equal(&self, condition: &Expr, equal: &mut HashMap<usize, ArrayRef>) {
        let Expr::BinaryExpr(BinaryExpr { left, op, right }) = condition else { return };
        match op {
            Operator::And => {
                self.note_equal(left, equal);
                self.note_equal(right, equal);
            }
            Operator::Eq => {
                for (column, constant) in [(left, right), (right, left)] {
                    if let Some(part) = self.part(column)
                        && let Some(value) = self.constant(part, constant)
                    {
                        equal.insert(part.place, value);
                    }
                }
            }
            _ => {}
        }
    }
}

/// Adds the descendants of a table that a search of its bounds excludes, by constants for the first column of each partition key. The
/// optimizer excludes more, but only after a scan has been built and optimized for each partition.
pub fn add_excluded(
    table: &Arc<TableDef>,
    conditions: &[KeyCondition],
    to_array: &dyn Fn(&Constant, SqlType) -> Option<ArrayRef>,
    catalog: &Catalog,
    cache: &PartitionsCache,
    excluded: &mut HashSet<TableId>,
) -> Result<(), SqlError> {
    let partitions = cache.of(table, catalog)?;
    let first = partitions.columns().and_then(|columns| table.column(*columns.first()?));
    // A constant may have other trailing blanks than the values that equal it.
    if let Some(column) = first.filter(|column| !matches!(column.ty, SqlType::Char(_) | SqlType::Bpchar)) {
        let array = |value: &tree::Expr| to_array(value.as_constant()?, column.ty);
        for condition in conditions.iter().filter(|condition| condition.column == column.name) {
            let found: Option<Vec<Vec<TableId>>> = match &condition.values {
                KeyValues::Among(values) => values.iter().map(|value| partitions.with_value(&array(value)?).ok()?).collect(),
                KeyValues::AtLeast(low) => array(low).and_then(|low| Some(vec![partitions.between(Some(&low), None).ok()??])),
                KeyValues::AtMost(high) => array(high).and_then(|high| Some(vec![partitions.between(None, Some(&high)).ok()??])),
            };
            let Some(found) = found else { continue };
            let found: HashSet<TableId> = found.into_iter().flatten().collect();
            excluded.extend(table.inheritance.children.iter().filter(|child| !found.contains(*child)));
        }
    }
    for child in catalog.children(table).filter(|child| child.is_partitioned()) {
        match excluded.contains(&child.id) {
            true => excluded.extend(catalog.descendants(child).iter().map(|below| below.id)),
            false => add_excluded(child, conditions, to_array, catalog, cache, excluded)?,
        }
    }
    Ok(())
}

fn comparison(op: Operator) -> Option<Comparison> {
    Some(match op {
        Operator::Lt => Comparison::Less,
        Operator::LtEq => Comparison::AtMost,
        Operator::Eq => Comparison::Equal,
        Operator::GtEq => Comparison::AtLeast,
        Operator::Gt => Comparison::Greater,
        _ => return None,
    })
}
