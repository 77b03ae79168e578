//! Tests of the parser's work on nested and repeated constructs. Where the work doubles with each level, these tests never end.

use std::sync::Arc;

use sqlparser::keywords::ALL_KEYWORDS;

use crate::expressions::{parse_sql_expression, parse_stored_expression, parse_type};
use crate::parse::{TextSource, parse, parse_from, split};

/// Constructs that nest in an expression: the text before and the text after the inner one.
const EXPRESSIONS: [(&str, &str); 34] = [
    ("array[", "]"),
    ("array[1, ", "]"),
    ("(", ")"),
    ("ROW(1, ", ")"),
    ("CAST(", " AS int)"),
    ("TRY_CAST(", " AS int)"),
    ("CASE WHEN ", " THEN 1 END"),
    ("NOT ", ""),
    ("- ", ""),
    ("f(", ")"),
    ("s.f(", ")"),
    ("f(a => ", ")"),
    ("f(a := ", ")"),
    ("sum(1) OVER (ORDER BY ", ")"),
    ("t.a[", "]"),
    ("t.a[", "] COLLATE \"C\""),
    ("interval(", ")"),
    ("position(1 IN ", ")"),
    ("position(", ", 1)"),
    ("substring(", " FROM 1)"),
    ("substr(", ", 1)"),
    ("overlay(", ", 1, 2)"),
    ("overlay(", " PLACING 1 FROM 2)"),
    ("convert(", ", 'a', 'b')"),
    ("trim(", ")"),
    ("ceil(", ")"),
    ("floor(", ", 1)"),
    ("extract(day FROM ", ")"),
    ("current_time(", ")"),
    ("json_object('a': ", ")"),
    ("1 IN (", ")"),
    ("1 IN (VALUES (", "))"),
    ("1 = ANY ((", "))"),
    ("(", " IS DISTINCT FROM 1)"),
];

/// Constructs that nest in FROM.
const RELATIONS: [(&str, &str); 8] = [
    ("(SELECT * FROM ", ") t"),
    ("((SELECT * FROM ", ")) t"),
    ("((SELECT * FROM ", ") t CROSS JOIN u)"),
    ("(((SELECT * FROM ", ") t JOIN u ON true) JOIN v ON true)"),
    ("(((SELECT 1) UNION SELECT * FROM ", ")) t"),
    ("((VALUES (1) UNION SELECT * FROM ", ") t CROSS JOIN u)"),
    ("(", " CROSS JOIN u)"),
    ("(u JOIN ", " ON true)"),
];

const LEVELS: usize = 60;

fn nested((before, after): (&str, &str), inner: &str, levels: usize) -> String {
    format!("{}{inner}{}", before.repeat(levels), after.repeat(levels))
}

fn code(sql: &str) -> Option<String> {
    split(&Arc::<str>::from(sql).into()).err().map(|error| error.code.to_string())
}

#[test]
fn deep_expressions_parse_or_have_a_syntax_error() {
    for construct in EXPRESSIONS {
        for statement in ["SELECT @", "CALL p(@)", "CREATE DOMAIN d int CHECK (@)", "COPY (SELECT @) TO STDOUT"] {
            let with = |expression: String| statement.replace('@', &expression);
            assert_eq!(code(&with(nested(construct, "1", LEVELS))), None, "{construct:?} in {statement}");
            for broken in [nested(construct, "1 + ,", LEVELS), nested(construct, "1 1", LEVELS), nested((construct.0, ""), "1 + ,", LEVELS)]
            {
                assert_eq!(code(&with(broken)).as_deref(), Some("42601"), "{construct:?} in {statement}");
            }
        }
        assert!(parse_sql_expression(&format!("({})", nested(construct, "1 + ,", LEVELS))).is_err(), "{construct:?}");
    }
    assert_eq!(code(&format!("SELECT {}+", "a.".repeat(LEVELS))).as_deref(), Some("42601"));
}

#[test]
fn deep_relations_parse_or_have_a_syntax_error() {
    for construct in RELATIONS {
        let valid = format!("SELECT * FROM {}", nested(construct, "t", LEVELS));
        assert_eq!(parse(&valid).expect(construct.0)[0].to_string(), valid);
        for broken in [nested(construct, "t t t", LEVELS), nested((construct.0, ""), "t", LEVELS)] {
            assert_eq!(code(&format!("SELECT * FROM {broken}")).as_deref(), Some("42601"), "{construct:?}");
        }
    }
    assert_eq!(code(&format!("SELECT * FROM {}", nested(("((DELETE FROM ", "))"), "t t t", LEVELS))).as_deref(), Some("42601"));
}

/// No hook sees the parser within a type's modifiers, and it reads them again for each combination of the readings around them.
#[test]
fn a_long_list_counts_each_time_that_it_is_read() {
    let broken = format!("1::t({} +)", "x,".repeat(100_000));
    assert_eq!(code(&format!("SELECT {}", nested(("1 IN (((SELECT 1) ORDER BY ", "))"), &broken, LEVELS))).as_deref(), Some("42601"));
}

#[test]
fn the_error_is_where_the_text_is_broken() {
    for sql in
        [format!("SELECT {}", nested(("array[", "]"), "1 + ,", 40)), format!("SELECT * FROM {}", nested(RELATIONS[2], "t WHERE 1 + ,", 40))]
    {
        let error = parse(&sql).expect_err("it is broken");
        assert_eq!(error.message, "syntax error at or near \",\"");
        assert_eq!(error.position, sql.rfind(',').map(|at| at + 1));
    }
}

#[test]
fn operands_are_not_copied_without_end() {
    for operand in ["1".to_string(), format!("'{}'", "x".repeat(60_000)), format!("a::t({}1)", "1,".repeat(30_000))] {
        // Twelve levels make 4,096 copies, which only the shortest operand may have.
        let with_levels = |levels| code(&format!("SELECT {}", nested(("(", " BETWEEN SYMMETRIC 1 AND 2)"), &operand, levels)));
        assert_eq!(with_levels(12).as_deref(), (operand != "1").then_some("54001"));
        assert_eq!(with_levels(LEVELS).as_deref(), Some("54001"));
    }
    let subquery = format!("(((SELECT f({}1))))", "1,".repeat(30_000));
    assert_eq!(code(&format!("SELECT {}", nested(("(", " BETWEEN SYMMETRIC 1 AND 2)"), &subquery, 9))).as_deref(), Some("54001"));
    let repeated = parse("SELECT (((((SELECT 7))))) BETWEEN SYMMETRIC 1 AND 2").expect("it is valid");
    assert_eq!(repeated[0].to_string().matches("SELECT 7").count(), 2);
}

#[test]
fn a_type_has_a_limited_depth() {
    assert!(parse_type(&nested(("array<", " >"), "int", 100_000)).is_none());
    assert!(parse_type(&nested(("", "[]"), "int", 100_000)).is_none());
    assert_eq!(parse_type("numeric(5, 2) ARRAY").map(|ty| ty.to_string()).as_deref(), Some("NUMERIC(5,2)[]"));
}

#[test]
fn definitions_keep_their_grouping() {
    let outermost = |expr: sqlparser::ast::Expr| match expr {
        sqlparser::ast::Expr::BinaryOp { op, .. } => op.to_string(),
        other => other.to_string(),
    };
    assert_eq!(parse_sql_expression("a ~ b || c").map(outermost).ok().as_deref(), Some("||"));
    assert_eq!(parse_stored_expression("a ~ b || c").map(outermost).ok().as_deref(), Some("~"));
    let is_chain = |from| crate::precedence::with_boolean_result(&parse_from("SELECT a ~ b || c", from).expect("it is valid")[0]).is_some();
    assert!(is_chain(TextSource::Stored) && !is_chain(TextSource::Definition));
}

#[test]
fn keywords_of_other_syntax_are_names() {
    for sql in [
        "SELECT 1 glob FROM t indexed",
        "CREATE INDEX async ON t (a)",
        "SELECT mapping 'a', object() \"b\"",
        "SELECT xmlparse(a, b), s.xmlparse(a)",
        "INSERT INTO t (a) VALUE (1)",
    ] {
        assert_eq!(code(sql), None, "{sql}");
    }
    assert_eq!(parse("CREATE INDEX async ON t (a)").expect("it is valid")[0].to_string(), "CREATE INDEX async ON t(a)");
}

#[test]
fn the_text_after_a_copy_is_no_data() {
    assert_eq!(split(&Arc::<str>::from("COPY t FROM STDIN;\nSELECT 1").into()).expect("it is valid").len(), 2);
}

#[test]
fn what_only_the_parser_knows_is_refused() {
    for sql in [
        "CREATE VOLATILE VIEW v AS SELECT 1",
        "CREATE MULTISET INDEX ON t (a)",
        "CREATE OR REPLACE SCHEMA s",
        "CREATE TABLE t (a int) STRICT",
        "CREATE TABLE t AS SELECT 1 WITH DATA AND STATISTICS",
        "CREATE TABLE t (a int, CHECK (a > 0) NO INHERIT NO INHERIT)",
        "ALTER DOMAIN d ADD CHECK (VALUE > 0) NO INHERIT",
        "DROP WAREHOUSE w",
        "INSERT INTO t BY NAME SELECT 1 AS a",
        "UPDATE t ON CLUSTER c SET a = 1",
        "DELETE FROM t ON CLUSTER c",
        "MERGE INTO t USING s ON true WHEN MATCHED THEN UPDATE SET *",
        "MERGE INTO t USING s ON true WHEN NOT MATCHED THEN INSERT *",
        "SELECT sum(a WHERE b) FROM t",
    ] {
        assert_eq!(code(sql).as_deref(), Some("42601"), "{sql}");
    }
    for sql in ["CREATE USER MAPPING FOR a SERVER s", "CREATE FOREIGN DATA WRAPPER w", "EXPLAIN CREATE TABLE t AS SELECT 1 WITH NO DATA"] {
        assert_eq!(code(sql).as_deref(), Some("0A000"), "{sql}");
    }
}

#[test]
fn a_stored_text_has_only_the_ignored_clauses_that_a_release_accepted() {
    for sql in [
        "INSERT INTO t BY NAME SELECT 1 AS a",
        "UPDATE t ON CLUSTER c SET a = 1",
        "WITH d AS (DELETE FROM t ON CLUSTER c RETURNING a) SELECT a FROM d",
        "MERGE INTO t USING s ON true WHEN NOT MATCHED THEN INSERT *",
        "SELECT (SELECT sum(a WHERE b) FROM t)",
    ] {
        assert_eq!(parse(sql).expect_err(sql).code.to_string(), "42601", "{sql}");
    }
    assert!(parse("SELECT a FROM t WITH (nolock)").is_ok());
}

#[test]
fn the_comparison_with_postgres_has_all_of_sqlparsers_keywords() {
    let listed: Vec<String> =
        include_str!("../../../../../tests/random/sqlparser_keywords.txt").split_whitespace().map(str::to_uppercase).collect();
    let words: Vec<&str> = ALL_KEYWORDS.iter().copied().filter(|keyword| !keyword.contains('-')).collect();
    assert_eq!(listed, words);
}
