//! DROP of kinds of objects that Quire does not have, such as rules and operators.

use arrow::array::AsArray;
use arrow::compute::cast;
use arrow::datatypes::DataType;
use quire_error::sqlstate;
use quire_syntax::statements::absent_objects::{DropAbsent, Kind};

use crate::SqlError;
use crate::dml::response::Response;
use crate::planner::statement_context::StatementContext;
use crate::postgres::{fixed_rows, relations};
use crate::transaction::state::Transaction;

pub(crate) fn drop_absent(cx: &mut StatementContext, drop: &DropAbsent, transaction: &Transaction) -> Result<Response, SqlError> {
    let mut of = String::new();
    if let Some(relation) = &drop.relation {
        let path = cx.search_path();
        let resolver = cx.resolver(transaction, &path);
        match resolver.find_relation(relation)? {
            Some(_) => of = format!(" for relation \"{relation}\""),
            None if drop.if_exists => of = " for a relation that does not exist either".into(),
            None => return Err(resolver.missing(relation)),
        }
    }
    for name in &drop.names {
        let named = format!("{} \"{name}\"{of}", drop.kind.name);
        if is_built_in(drop.kind, name) {
            return Err(SqlError::new(
                sqlstate::DEPENDENT_OBJECTS_STILL_EXIST,
                format!("cannot drop {named} because it is required by the database system"),
            ));
        }
        if !drop.if_exists {
            return Err(SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("{named} does not exist")));
        }
        cx.notice("NOTICE", sqlstate::SUCCESSFUL_COMPLETION, format!("{named} does not exist, skipping"));
    }
    Ok(Response::Complete(drop.tag()))
}

fn is_built_in(kind: &Kind, name: &str) -> bool {
    let names = || {
        let (catalog, column) = kind.catalog?;
        let rows = fixed_rows::batch(relations::find("pg_catalog", catalog)?).ok()??;
        cast(rows.column_by_name(column)?, &DataType::Utf8).ok()
    };
    let is_wrapper = kind.name == "foreign-data wrapper" && name == quire_lake::options::WRAPPER;
    is_wrapper || names().is_some_and(|names| names.as_string::<i32>().iter().flatten().any(|known| known == name))
}
