//! Tests which bodies the parser accepts, and where it reports errors.

use quire_types::SqlType;

use super::{ParseContext, Sql, parse};
use crate::error::Error;
use crate::tree::{Argument, Kind, Mode, Signature};
use crate::value::{Scalar, Type};

struct Simple;

impl ParseContext for Simple {
    fn type_named(&self, name: &str) -> Result<Type, Error> {
        match name {
            "int" => Ok(Type::Scalar(Scalar::of(SqlType::Int4))),
            "text" => Ok(Type::Scalar(Scalar::of(SqlType::Text))),
            "record" => Ok(Type::Record),
            "refcursor" => Ok(Type::Scalar(Scalar { name: "refcursor".into(), ..Scalar::of(SqlType::Text) })),
            name => Err(Error::new("42704", format!("type \"{name}\" does not exist"))),
        }
    }

    fn check(&self, sql: &str, _: Sql) -> Result<(), Error> {
        if sql.contains("wrong") { Err(Error::syntax("no SQL")) } else { Ok(()) }
    }
}

fn signature(kind: Kind, returns: Type) -> Signature {
    let argument = Argument { name: Some("a".into()), mode: Mode::In, ty: Type::Scalar(Scalar::of(SqlType::Int4)) };
    Signature { name: "f(integer)".into(), arguments: vec![argument], returns, kind, is_polymorphic: false }
}

/// Parses a body, and compares the outcome with `expected`: `ok`, or the error message and the word at the error's position.
fn check(body: &str, expected: &str) {
    let signature = signature(Kind::Function, Type::Scalar(Scalar::of(SqlType::Int4)));
    let found = match parse(body, &signature, &Simple) {
        Ok(_) => "ok".to_string(),
        Err(error) => {
            let place = error.at.map(|at| body[at..].split_whitespace().next().unwrap_or("end").to_string());
            format!("{} | {}", error.message, place.unwrap_or_default())
        }
    };
    assert_eq!(found, expected, "{body}");
}

#[test]
fn bodies_are_read() {
    for body in [
        "begin return a + $1; end",
        "<<b>> declare x int; y text := 'a;b'; begin x := b.x; end b;",
        "declare r record; begin for r in select 1 loop null; end loop; for i in reverse a..f.a by 2 loop exit when i = 1; end loop; end",
        "begin select case when a = 1 then 2 end into a from t where x in (select 1); insert into t values (1) returning a into a; end",
        "declare c cursor (x int, y int) for select x; r refcursor; begin open c(y := 1, x := 2); open r no scroll for execute 'x' using a; end",
        "begin if a = 1 then return 1; elsif a = 2 then return 2; else return 3; end if; end",
        "begin a := 1; exception when division_by_zero or sqlstate '22012' then a := 2; when others then raise; end",
        "declare \"if\" int; begin \"if\" := 1; end",
        "#variable_conflict use_column\nbegin null; end",
        "begin execute 'x' into a using a, a; execute 'x' using a into strict a; end",
        "begin raise notice using message = 'a', detail = 'b'; raise sqlstate '12345'; raise exception '%%%', a; end",
        "begin create function g() returns int language sql begin atomic select 1; end; return 1; end",
    ] {
        check(body, "ok");
    }
}

#[test]
fn mistakes_are_found_where_they_are() {
    check("begin x := 1; end", "\"x\" is not a known variable | x");
    check("begin a := ; end", "missing expression at or near \";\" | ;");
    check("begin a := (1; end", "mismatched parentheses at or near \";\" | ;");
    check("begin if a then null; end", "syntax error at end of input | end");
    check("begin wrong; end", "no SQL | wrong;");
    check("begin return 1 end", "missing \";\" at end of SQL expression | end");
    check("begin return next 1; end", "cannot use RETURN NEXT in a non-SETOF function | return");
    check("declare x nothere; begin end", "type \"nothere\" does not exist | nothere;");
    check("declare x int; x int; begin end", "duplicate declaration at or near \"x\" | x");
    check("declare x constant int := 1; begin x := 2; end", "variable \"x\" is declared CONSTANT | x");
    check("begin exit b; end", "there is no label \"b\" attached to any block or loop enclosing this statement | b;");
    check("<<b>> begin loop continue b; end loop; end", "block label \"b\" cannot be used in CONTINUE | b;");
    check("begin raise 'a %'; end", "too few parameters specified for RAISE | ");
    check("begin raise 'a' using x = 1; end", "unrecognized RAISE statement option at or near \"x\" | x");
    check(
        "begin for r in select 1 loop null; end loop; end",
        "loop variable of loop over rows must be a record variable or list of scalar variables | r",
    );
    check("begin a := 'b; end", "unterminated quoted string at or near \"'b; end\" | 'b;");
    check("begin end end", "syntax error at or near \"end\" | end");
}

#[test]
fn too_many_within_each_other_are_refused() {
    let body = format!("{}null;{}", "begin ".repeat(500), "end;".repeat(500));
    check(&body, "stack depth limit exceeded | begin");
}
