//! Initializes the tables of built-in types, operators, functions and relations when a node starts, so that no client's statement pays for
//! it.

use std::sync::Arc;

use quire_binder::Findings;
use quire_settings::options::SessionOptions;
use quire_syntax::parse;
use quire_types::FIRST_DATABASE;

use crate::SqlError;
use crate::dml::write_context::WriteContext;
use crate::planner::engine::Engine;
use crate::session::engine::contexts::session_context;
use crate::session::executable::Executable;

/// The statements that are prepared at startup to initialize the built-in tables. They never run, so storage need not be reachable yet.
const STATEMENTS: &str = "
    SELECT sum(n + 1.5), max(initcap(t)) FROM (VALUES (1, 'a')) AS v (n, t) WHERE n BETWEEN 1 AND 2::bigint AND now() > '2000-01-01';
    SELECT relname FROM pg_class WHERE oid = 1 ORDER BY 1 LIMIT 1";

pub(crate) fn warm_up(engine: &Arc<Engine>) -> Result<(), SqlError> {
    let options = SessionOptions { database: FIRST_DATABASE.1.to_string(), ..SessionOptions::default() };
    let mut context = WriteContext::new(session_context(engine.clone(), options, Arc::default())?);
    context.applied = Some(context.in_force());
    for statement in parse::parse(STATEMENTS)? {
        Executable::bind(&context, &statement, &context.parameters, &mut Findings::default())?;
    }
    Ok(())
}
