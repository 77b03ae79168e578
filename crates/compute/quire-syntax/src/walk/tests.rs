use sqlparser::ast::{Ident, Value};
use sqlparser::dialect::PostgreSqlDialect;
use sqlparser::parser::Parser;

use super::*;

const SQL: &str = "WITH w AS (SELECT a FROM t WHERE b = 1) SELECT a + 2 FROM w JOIN u ON u.x = (SELECT max(c) FROM v) ORDER BY 3";

fn parsed() -> Statement {
    Parser::parse_sql(&PostgreSqlDialect {}, SQL).expect("it is SQL").remove(0)
}

/// A syntax tree visitor for tests, which records each call of its hooks.
#[derive(Default)]
struct Calls(Vec<String>);

macro_rules! node {
    (reading $node:ident) => {
        &$node
    };
    (changing $node:ident) => {
        &mut $node
    };
}

macro_rules! write_down {
    ($access:ident, $($hook:ident: $node:ident),+) => {$(
        fn $hook(&mut self, node: node!($access $node)) -> ControlFlow<String> {
            self.0.push(format!("{} {node}", stringify!($hook)));
            ControlFlow::Continue(())
        }
    )+};
}

macro_rules! all_hooks {
    ($access:ident) => {
        type Break = String;
        write_down! { $access, pre_visit_query: Query, post_visit_query: Query, pre_visit_select: Select, post_visit_select: Select,
        pre_visit_relation: ObjectName, post_visit_relation: ObjectName, pre_visit_table_factor: TableFactor,
        post_visit_table_factor: TableFactor, pre_visit_expr: Expr, post_visit_expr: Expr, pre_visit_statement: Statement,
        post_visit_statement: Statement, pre_visit_value: ValueWithSpan, post_visit_value: ValueWithSpan }
    };
}

impl Visitor for Calls {
    all_hooks!(reading);
}

impl VisitorMut for Calls {
    all_hooks!(changing);
}

#[test]
fn a_visitor_gets_the_calls_that_sqlparser_would_make() {
    let (mut statement, mut theirs, mut ours) = (parsed(), Calls::default(), Calls::default());
    assert!(ast::Visit::visit(&statement, &mut theirs).is_continue() && Visit::visit(&statement, &mut ours).is_continue());
    assert!(theirs.0.len() > 40, "{:?}", theirs.0);
    assert_eq!(theirs.0, ours.0);

    let mut changing = Calls::default();
    assert!(VisitMut::visit(&mut statement, &mut changing).is_continue());
    assert_eq!(theirs.0, changing.0);
}

#[test]
fn a_walk_ends_with_what_the_visitor_broke_with() {
    let mut seen = 0;
    let broke = visit_expressions(&parsed(), |expr| {
        seen += 1;
        if matches!(expr, Expr::Subquery(_)) { ControlFlow::Break(expr.to_string()) } else { ControlFlow::Continue(()) }
    });
    assert_eq!(broke, ControlFlow::Break("(SELECT max(c) FROM v)".to_string()));
    assert!(seen > 3);
    let broke = visit_relations(&parsed(), |name| if name.to_string() == "u" { ControlFlow::Break(()) } else { ControlFlow::Continue(()) });
    assert!(broke.is_break());
}

#[test]
fn what_a_visitor_changes_stays() {
    let mut statement = parsed();
    let flow: ControlFlow<()> = visit_expressions_mut(&mut statement, |expr| {
        if matches!(expr, Expr::Value(ValueWithSpan { value: Value::Number(..), .. })) {
            *expr = Expr::Identifier(Ident::new("n"));
        }
        ControlFlow::Continue(())
    });
    assert!(flow.is_continue());
    let changed = "WITH w AS (SELECT a FROM t WHERE b = n) SELECT a + n FROM w JOIN u ON u.x = (SELECT max(c) FROM v) ORDER BY n";
    assert_eq!(statement.to_string(), changed);
}

fn visit_expressions_mut(statement: &mut Statement, change: impl FnMut(&mut Expr) -> ControlFlow<()>) -> ControlFlow<()> {
    VisitMut::visit(statement, &mut Expressions(change))
}

impl<E, F: FnMut(&mut Expr) -> ControlFlow<E>> VisitorMut for Expressions<F> {
    type Break = E;

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<E> {
        self.0(expr)
    }
}
