//! Binds the statements of `statements.txt` without a server, and compares with the answers that `record.py` got from PostgreSQL.

mod database;

use database::Database;
use quire_binder::deparse::Printer;
use quire_binder::{Binder, Clause, Environment, Options, Result, Type};

#[test]
fn statements_get_the_types_and_errors_of_postgresql() {
    let (mut database, mut differences) = (Database::new(), vec![]);
    let mut lines = include_str!("statements.txt").lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
    while let Some(sql) = lines.next() {
        if sql.starts_with("CREATE") {
            database.define(sql);
            continue;
        }
        let expected = lines.next().expect("each statement has an answer").trim();
        let answer = described(&database, sql).unwrap_or_else(|error| {
            let error = error.located_in(sql);
            format!("{} at {}: {}", error.code, error.position.unwrap_or(0), error.message)
        });
        if answer != expected {
            differences.push(format!("{sql}\n    PostgreSQL: {expected}\n    the binder: {answer}"));
        }
    }
    assert!(differences.is_empty(), "\n{}", differences.join("\n"));
}

#[test]
fn a_stored_call_takes_an_oid_or_a_transaction_id_as_a_bigint() {
    let database = Database::new();
    for id in ["oid", "xid", "xid8", "cid"] {
        for (sql, expected) in [(format!("mod(NULL::{id}, 10)"), Type::INT8), (format!("sqrt(NULL::{id})"), Type::FLOAT8)] {
            let bound = Binder::new(&database, Options::default(), vec![]).stored_expression(&sql, Clause::Select);
            assert_eq!(bound.map(|value| value.ty).map_err(|error| error.to_string()), Ok(expected), "{sql}");
            assert!(described(&database, &format!("SELECT {sql}")).is_err(), "{sql} is accepted in a statement");
        }
    }
}

#[test]
fn a_bm25_score_prints_and_reads_back_without_an_index() {
    let database = Database::new();
    let mut binder = Binder::new(&database, Options::default(), vec![]);
    let rows = binder.add_columns("doc", vec![("body".into(), Type::TEXT), ("words".into(), Type::TEXT)]);
    for sql in ["(body <@> words)", "(body <@> to_bm25query(words))"] {
        let bound = binder.stored_expression(sql, Clause::Select).expect(sql);
        assert_eq!(bound.ty, Type::FLOAT8, "{sql}");
        assert_eq!(Printer::shown(&database).columns(&rows.columns).expression(&bound).expect(sql), sql);
    }
}

#[test]
fn a_bm25_score_is_refused_without_an_index_and_in_definitions() {
    let database = Database::new();
    for (sql, clause, expected) in [
        ("body <@> 'wing'", Clause::Select, "42704"),
        ("body <@> to_bm25query('wing', 'missing')", Clause::Select, "42704"),
        ("body <@> to_bm25query('wing', body)", Clause::Select, "0A000"),
        ("body <@> 'wing'", Clause::IndexExpression, "42P17"),
        ("(SELECT body <@> 'wing')", Clause::Policy, "0A000"),
        ("quire_bm25_weights(1, 0, 'wing')", Clause::Select, "42883"),
    ] {
        let mut binder = Binder::new(&database, Options { expands: true, ..Options::default() }, vec![]);
        binder.add_columns("doc", vec![("body".into(), Type::TEXT)]);
        let error = binder.stored_expression(sql, clause).expect_err(sql);
        assert_eq!(error.code, expected, "{sql}");
    }
}

/// Binds a statement, and describes its result columns and then its parameters. As in the protocol, a column of a domain has the base type.
fn described(database: &Database, sql: &str) -> Result<String> {
    let (catalog, path) = (database.catalog(), database.search_path());
    let mut binder = Binder::new(database, Options { infers_parameters: true, ..Options::default() }, vec![]);
    let statement = binder.statement(&database::parse_statements(sql)?[0])?;
    let columns = statement.columns().into_iter().flatten().map(|column| (column.name.clone(), column.ty.base(catalog)));
    let parameters = binder.finish().parameters.into_iter().enumerate().map(|(place, ty)| (format!("${}", place + 1), ty));
    Ok(columns.chain(parameters).map(|(name, ty)| format!("{name} {}", ty.full_name(catalog, path))).collect::<Vec<_>>().join("; "))
}
