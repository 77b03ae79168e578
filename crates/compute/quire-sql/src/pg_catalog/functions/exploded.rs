//! `aclexplode` and `pg_options_to_table`, which expand catalog arrays into rows. Each result column is computed by a function that returns
//! a list.

use std::sync::Arc;

use arrow::array::{ArrayBuilder, ArrayRef, AsArray, BooleanBuilder, Int64Builder, ListBuilder, StringBuilder};
use arrow::compute::cast;
use arrow::datatypes::DataType;
use datafusion::prelude::SessionContext;
use quire_error::sqlstate;
use quire_types::{PUBLIC, Rights};

use crate::SqlError;
use crate::pg_catalog::functions::udf::{argument, register_all, wrong_argument};
use crate::transaction::scope::ScopeCell;

pub(crate) fn register(context: &SessionContext, cell: &Arc<ScopeCell>) {
    let list = |item| DataType::new_list(item, true);
    register_all(
        context,
        cell,
        vec![
            ("quire_acl_grantor", list(DataType::Int64), |cell, args, _| {
                lists(args, Int64Builder::new(), |item| Ok(rights(cell, item)?.into_iter().map(|right| Some(right.by)).collect()))
            }),
            ("quire_acl_grantee", list(DataType::Int64), |cell, args, _| {
                lists(args, Int64Builder::new(), |item| Ok(rights(cell, item)?.into_iter().map(|right| Some(right.to)).collect()))
            }),
            ("quire_acl_privilege_type", list(DataType::Utf8), |cell, args, _| {
                lists(args, StringBuilder::new(), |item| Ok(rights(cell, item)?.into_iter().map(|right| Some(right.name)).collect()))
            }),
            ("quire_acl_is_grantable", list(DataType::Boolean), |cell, args, _| {
                lists(args, BooleanBuilder::new(), |item| {
                    Ok(rights(cell, item)?.into_iter().map(|right| Some(right.is_grantable)).collect())
                })
            }),
            ("quire_option_name", list(DataType::Utf8), |_, args, _| {
                lists(args, StringBuilder::new(), |option| Ok(vec![option.split('=').next().map(String::from)]))
            }),
            ("quire_option_value", list(DataType::Utf8), |_, args, _| {
                lists(args, StringBuilder::new(), |option| Ok(vec![option.split_once('=').map(|(_, value)| value.to_string())]))
            }),
        ],
    );
}

/// Applies `of` to each item of each text array in the first argument, and returns one list of the concatenated results for each array.
fn lists<B: ArrayBuilder + Extend<Option<T>>, T>(
    args: &[ArrayRef],
    items: B,
    of: impl Fn(&str) -> Result<Vec<Option<T>>, SqlError>,
) -> Result<ArrayRef, SqlError> {
    let arrays = cast(argument(args, 0)?, &DataType::new_list(DataType::Utf8, true)).map_err(wrong_argument)?;
    let mut lists = ListBuilder::new(items);
    for array in arrays.as_list::<i32>().iter() {
        for item in array.iter().flat_map(|array| array.as_string::<i32>()).flatten() {
            lists.values().extend(of(item)?);
        }
        lists.append(true);
    }
    Ok(Arc::new(lists.finish()))
}

/// One privilege of an `aclitem`, with the oids of its grantee and grantor.
struct Right {
    to: i64,
    by: i64,
    name: &'static str,
    is_grantable: bool,
}

/// Parses an `aclitem` of the form `role=privileges/grantor`, in which a star follows each grantable privilege.
fn rights(cell: &ScopeCell, item: &str) -> Result<Vec<Right>, SqlError> {
    let malformed = || SqlError::new(sqlstate::INVALID_TEXT_REPRESENTATION, format!("malformed ACL item: \"{item}\""));
    let (to, rest) = before(item, '=').ok_or_else(malformed)?;
    let (letters, by) = before(rest, '/').ok_or_else(malformed)?;
    let catalog = cell.catalog();
    let role = |name: &str| {
        let name =
            name.strip_prefix('"').and_then(|name| name.strip_suffix('"')).map_or(name.to_string(), |name| name.replace("\"\"", "\""));
        let id = if name.is_empty() { Some(PUBLIC) } else { crate::pg_catalog::access::role_of_name(&catalog.access, &name) };
        id.map(|id| i64::from(id.0)).ok_or_else(|| SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("role \"{name}\" does not exist")))
    };
    let (to, by) = (role(to)?, role(by)?);
    let right = |(_, letter, name): (Rights, char, &'static str)| {
        let place = letters.find(letter)?;
        Some(Right { to, by, name, is_grantable: letters[place + 1..].starts_with('*') })
    };
    Ok(Rights::ALL.into_iter().filter_map(right).collect())
}

/// Splits a text at the first `separator` that is outside of double quotes.
fn before(text: &str, separator: char) -> Option<(&str, &str)> {
    let mut is_quoted = false;
    text.split_once(|c| {
        is_quoted ^= c == '"';
        c == separator && !is_quoted
    })
}
