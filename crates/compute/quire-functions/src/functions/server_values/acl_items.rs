//! Whether a list of `aclitem` grants what one item says.

use arrow::array::ArrayRef;
use datafusion::common::Result;
use datafusion::logical_expr::ScalarUDF;
use quire_error::{SqlError, sqlstate};

use crate::functions::base::array_arguments::each_path;
use crate::functions::base::column_builders::bools;
use crate::functions::base::native::Call;
use crate::functions::base::overloads::Kind::{Array, Bool, Text};
use crate::functions::base::overloads::{Function, ResultType, form};

pub(super) fn udf() -> ScalarUDF {
    Function::udf("quire_is_in_acl", vec![form(&[Text, Array], ResultType::Is(Bool), are_granted)])
}

/// An item of the form `grantee=privileges/grantor`, in which a star follows each grantable privilege.
struct Item<'a> {
    roles: [&'a str; 2],
    privileges: &'a str,
}

impl Item<'_> {
    fn parse(text: &str) -> Result<Item<'_>, SqlError> {
        // A quoted name may have an equals sign.
        let mut is_quoted = false;
        let equals = text.bytes().position(|byte| {
            is_quoted ^= byte == b'"';
            byte == b'=' && !is_quoted
        });
        let Some((at, (privileges, grantor))) = equals.and_then(|at| Some((at, text[at + 1..].split_once('/')?))) else {
            return Err(SqlError::new(sqlstate::INVALID_TEXT_REPRESENTATION, format!("invalid input syntax for type aclitem: \"{text}\"")));
        };
        Ok(Item { roles: [&text[..at], grantor].map(|name| name.trim().trim_matches('"')), privileges })
    }

    fn includes(&self, other: &Item<'_>) -> bool {
        let with_stars = other.privileges.split_inclusive('*').filter(|part| part.ends_with('*'));
        self.roles == other.roles
            && other.privileges.chars().all(|letter| self.privileges.contains(letter))
            && with_stars.filter_map(|part| part.get(part.len().checked_sub(2)?..)).all(|grantable| self.privileges.contains(grantable))
    }
}

fn are_granted(call: &Call) -> Result<ArrayRef> {
    bools(each_path(call, 1, |_, wanted, list| {
        let (wanted, mut is_granted) = (Item::parse(wanted)?, false);
        for item in list {
            let item = item
                .as_deref()
                .ok_or_else(|| SqlError::new(sqlstate::NULL_VALUE_NOT_ALLOWED, "ACL arrays must not contain null values"))?;
            is_granted |= Item::parse(item)?.includes(&wanted);
        }
        Ok(Some(is_granted))
    })?)
}
