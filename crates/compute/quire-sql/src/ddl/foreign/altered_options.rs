//! The OPTIONS actions of ALTER FOREIGN TABLE.

use std::sync::Arc;

use quire_error::sqlstate;
use quire_lake::options;
use quire_syntax::statements::generic_options::{OptionChange, apply_changes};
use quire_types::{Rights, RightsTarget};
use sqlparser::ast::Ident;

use crate::SqlError;
use crate::ddl::tables::altered_definition::Alteration;
use crate::planner::statement_context::StatementContext;
use crate::transaction::state::Transaction;

/// Changes the options of a foreign table, or those of one column. Other options read other data, so this needs USAGE on the server.
pub(crate) fn alter_options(
    cx: &StatementContext,
    alteration: &mut Alteration<'_>,
    column: Option<&Ident>,
    changes: &[OptionChange],
    transaction: &mut Transaction,
) -> Result<(), SqlError> {
    let Some(mut foreign) = alteration.def().foreign.as_deref().cloned() else {
        let message = format!("ALTER action OPTIONS cannot be performed on relation \"{}\"", alteration.old.name);
        return Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, message).with_detail("This operation is not supported for tables."));
    };
    let server = RightsTarget::Server(transaction.catalog().database, foreign.server);
    cx.require(server, Rights::USAGE, transaction)?;
    match column {
        Some(column) => {
            let own = foreign.columns.entry(alteration.column(column)?.id).or_default();
            *own = options::parse_column(&apply_changes(options::of_column(own), changes)?)?;
        }
        None => foreign.source = options::parse_source(&apply_changes(options::of_source(&foreign.source), changes)?)?,
    }
    alteration.builder.def.foreign = Some(Arc::new(foreign));
    Ok(())
}
