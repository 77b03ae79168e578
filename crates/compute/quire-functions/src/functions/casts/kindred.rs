//! Common types for implicit casts between types with different Arrow representations: `cidr` and `inet`, `time` and `timetz`, arrays of
//! integers and of numerics. DataFusion finds no common type for them, or one with another scale.

use arrow::datatypes::DataType;
use quire_types::SqlType;
use quire_values::exact::is_exact;

use crate::functions::base::array_arguments::item_of;

/// Returns the common type of values of related types that need an implicit cast, such as `cidr` with `inet`. NULL and quoted literals are
/// ignored.
pub(crate) fn kindred(types: &[DataType]) -> Option<SqlType> {
    let known = || types.iter().filter(|ty| !matches!(ty, DataType::Utf8 | DataType::Null));
    let first = known().next().filter(|first| known().any(|ty| ty != *first))?;
    if item_of(first).is_some() {
        return of_items(&known().map(item_of).collect::<Option<Vec<_>>>()?).map(SqlType::array);
    }
    let are_all = |pair: &[SqlType; 2]| known().all(|ty| pair.iter().any(|one| one.arrow() == *ty));
    [[SqlType::Cidr, SqlType::Inet], [SqlType::Time, SqlType::Timetz]].into_iter().find(are_all).map(|[_, wider]| wider)
}

/// Returns the common type of differing array element types; `None` for integers, which DataFusion widens by itself.
fn of_items(items: &[&DataType]) -> Option<SqlType> {
    let has = |ty: SqlType| items.contains(&&ty.arrow());
    if items.iter().all(|ty| *ty == items[0]) || items.iter().all(|ty| ty.is_integer()) {
        None
    } else if items.iter().all(|ty| ty.is_numeric() || is_exact(ty)) {
        Some([SqlType::Float8, SqlType::Float4].into_iter().find(|float| has(*float)).unwrap_or(SqlType::NUMERIC))
    } else if items.iter().all(|ty| matches!(ty, DataType::Date32 | DataType::Timestamp(..))) {
        Some(if has(SqlType::Timestamptz) { SqlType::Timestamptz } else { SqlType::Timestamp })
    } else {
        None
    }
}
