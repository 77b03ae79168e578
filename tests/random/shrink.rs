//! Makes a statement smaller, one step at a time. Which steps there are is a matter of the tree; whether a step was right is decided by
//! those who ask the servers again.

use crate::mend::mend;
use crate::statements::{Statement, Then};
use crate::tree::{Body, Distinct, Expr, From, Item, On, Order, Query, Select, Sets, Type, Visitor};

/// Applies the shrinking step with this number to the statements. Returns `None` if there is no such step. Large steps come first.
pub(crate) fn step(statements: &[Statement], number: usize) -> Option<Vec<Statement>> {
    let mut statements = statements.to_vec();
    let mut edit = Edit { left: number, taken: false };
    edit.leave_out(&mut statements, 1);
    for statement in &mut statements {
        if edit.taken {
            break;
        }
        if let Statement::Query(query) = statement {
            let mut inner = Inner(vec![]);
            query.walk(&mut inner);
            // The first is the statement itself.
            for inner in inner.0.into_iter().skip(1) {
                if edit.here() {
                    *query = inner;
                }
            }
        }
        edit.statement(statement);
        statement.walk(&mut edit);
        mend(statement);
    }
    edit.taken.then_some(statements)
}

/// A counter of the places where a statement could be simplified, which applies the simplification at one chosen place.
pub(crate) struct Edit {
    left: usize,
    taken: bool,
}

impl Edit {
    /// Counts one possible simplification, and returns true only for the chosen one.
    fn here(&mut self) -> bool {
        let here = !self.taken && self.left == 0;
        self.taken |= here;
        self.left = self.left.saturating_sub(1);
        here
    }

    /// Removes an element from a list if that is the chosen simplification. At least `keep` elements remain.
    fn leave_out<T>(&mut self, from: &mut Vec<T>, keep: usize) {
        let mut at = from.len();
        while from.len() > keep && at > 0 {
            at -= 1;
            if self.here() {
                from.remove(at);
                return;
            }
        }
    }

    fn set<T: PartialEq>(&mut self, what: &mut T, to: T) {
        if *what != to && self.here() {
            *what = to;
        }
    }

    fn order(&mut self, order: &mut Option<Order>) {
        self.set(order, None);
        if let Some(order) = order {
            self.set(&mut order.limit, None);
            self.set(&mut order.offset, None);
            self.leave_out(&mut order.keys, 0);
            order.keys.iter_mut().for_each(|(_, direction)| self.set(direction, ""));
        }
    }

    fn select(&mut self, select: &mut Select) {
        // A condition that is read wrongly says so best as a value, and so does an operand.
        for number in 0..select.filter.len() {
            if self.here() {
                select.items = vec![Item { expr: select.filter.remove(number), name: None }];
                return;
            }
        }
        for number in 0..select.items.len() {
            let Expr::Call(call) = &select.items[number].expr else { continue };
            if let Some(arg) = call.args.iter().find(|_| self.here()) {
                select.items[number].expr = arg.clone();
                return;
            }
        }
        self.leave_out(&mut select.from, 0);
        self.leave_out(&mut select.filter, 0);
        self.leave_out(&mut select.having, 0);
        self.set(&mut select.distinct, Distinct::No);
        self.set(&mut select.sets, Sets::Plain);
        if select.sets == Sets::Plain {
            self.leave_out(&mut select.group, 0);
        }
        for key in select.group.clone() {
            let Some(column) = first_column(&key) else { continue };
            if column != key && self.here() {
                replace(select, &key, &column);
            }
        }
    }
}

impl Edit {
    fn statement(&mut self, statement: &mut Statement) {
        match statement {
            Statement::Query(_) | Statement::Control(_) => {}
            Statement::Insert(insert) => {
                self.leave_out(&mut insert.returning, 0);
                self.set(&mut insert.conflict, None);
                if let Some(conflict) = &mut insert.conflict {
                    self.leave_out(&mut conflict.set, 0);
                    self.leave_out(&mut conflict.filter, 0);
                }
                for column in 0..insert.columns.len() {
                    if insert.columns.len() > 1 && self.here() {
                        insert.columns.remove(column);
                        insert.rows.drop_column(column);
                    }
                }
            }
            Statement::Update(update) => {
                self.leave_out(&mut update.returning, 0);
                self.leave_out(&mut update.from, 0);
                self.leave_out(&mut update.filter, 0);
                self.leave_out(&mut update.set, 1);
            }
            Statement::Delete(delete) => {
                self.leave_out(&mut delete.returning, 0);
                self.leave_out(&mut delete.using, 0);
                self.leave_out(&mut delete.filter, 0);
            }
            Statement::Merge(merge) => {
                self.leave_out(&mut merge.whens, 1);
                for when in &mut merge.whens {
                    self.leave_out(&mut when.filter, 0);
                    if let Then::Update(set) | Then::Insert(set) = &mut when.then {
                        self.leave_out(set, 1);
                    }
                }
            }
        }
    }
}

impl Visitor for Edit {
    fn query(&mut self, query: &mut Query) {
        self.leave_out(&mut query.with, 0);
        for number in 0..query.with.len() {
            // One that names itself has no end.
            if !query.with[number].recursive && self.here() {
                inline(query, number);
                return;
            }
            let with = &mut query.with[number];
            for column in 0..with.columns.len() {
                if with.columns.len() > 1 && self.here() {
                    with.columns.remove(column);
                    with.query.drop_column(column);
                    return;
                }
            }
        }
        for right in [false, true] {
            if let Body::Set { sides, .. } = &query.body
                && self.here()
            {
                let side = if right { sides.1.clone() } else { sides.0.clone() };
                query.body = side.body;
                query.with.extend(side.with);
                query.order = query.order.take().or(side.order);
            }
        }
        self.order(&mut query.order);
        for column in (0..query.width()).rev() {
            if query.width() > 1 && self.here() {
                query.drop_column(column);
            }
        }
        match &mut query.body {
            Body::Select(select) => self.select(select),
            Body::Values(rows) => self.leave_out(rows, 1),
            Body::Set { operator, .. } => self.set(operator, "UNION ALL"),
        }
    }

    fn from(&mut self, from: &mut From) {
        match from {
            From::Table { .. } => {}
            From::Query { query, alias, columns, lateral } => {
                for column in 0..columns.len() {
                    if columns.len() > 1 && self.here() {
                        columns.remove(column);
                        query.drop_column(column);
                        return;
                    }
                }
                let mut tables = Tables(vec![]);
                query.walk(&mut tables);
                for name in tables.0 {
                    if self.here() {
                        *from = From::Table { name, alias: alias.clone() };
                        return;
                    }
                }
                self.set(lateral, false);
            }
            From::Join { kind, sides, on } => {
                for right in [false, true] {
                    if self.here() {
                        *from = if right { sides.1.clone() } else { sides.0.clone() };
                        return;
                    }
                }
                if *on != On::Nothing {
                    self.set(kind, "JOIN");
                }
                if let On::Condition(conditions) = on {
                    self.leave_out(conditions, 0);
                }
            }
        }
    }

    fn expr(&mut self, expr: &mut Expr) {
        let plain = plain(expr.ty());
        self.set(expr, plain);
        let (ty, column) = (expr.ty(), first_column(expr));
        let Expr::Call(call) = expr else { return };
        let fitting = call.args.iter().filter(|arg| arg.ty().widens_to(ty)).cloned();
        for simpler in fitting.chain(column.filter(|column| column.ty().widens_to(ty))).collect::<Vec<_>>() {
            if self.here() {
                *expr = simpler;
                return;
            }
        }
        let Expr::Call(call) = expr else { return };
        self.set(&mut call.filter, None);
        let Some(over) = &mut call.over else { return };
        self.leave_out(&mut over.partition, 0);
        self.leave_out(&mut over.order, 0);
        self.set(&mut over.frame, "");
    }
}

/// The simplest literal of a type.
pub(crate) fn plain(ty: Type) -> Expr {
    let text = match ty {
        Type::SmallInt => "1::smallint",
        Type::Int => "1",
        Type::BigInt => "1::bigint",
        Type::Numeric => "1.5",
        Type::Float => "1.5::float8",
        Type::Text => "'a'",
        Type::Bool => "true",
        Type::Date => "date '2024-02-29'",
        Type::Timestamp => "timestamp '2024-02-29 12:30:00'",
        Type::Instant => "timestamptz '2024-02-29 12:30:00+00'",
        Type::Interval => "interval '1 day'",
    };
    Expr::Literal { text: text.into(), ty }
}

/// Collects the queries of a statement, the outer before the inner.
struct Inner(Vec<Query>);

impl Visitor for Inner {
    fn query(&mut self, query: &mut Query) {
        self.0.push(query.clone());
    }
}

/// Collects the names of tables.
struct Tables(Vec<String>);

impl Visitor for Tables {
    fn from(&mut self, from: &mut From) {
        if let From::Table { name, .. } = from {
            self.0.push(name.clone());
        }
    }
}

struct FirstColumn(Option<Expr>);

impl Visitor for FirstColumn {
    fn expr(&mut self, expr: &mut Expr) {
        if matches!(expr, Expr::Column { .. }) {
            self.0.get_or_insert_with(|| expr.clone());
        }
    }
}

fn first_column(expr: &Expr) -> Option<Expr> {
    let mut first = FirstColumn(None);
    expr.clone().walk(&mut first);
    first.0
}

/// Puts one expression in the place of another, wherever it is.
struct Replace<'a>(&'a Expr, &'a Expr);

impl Visitor for Replace<'_> {
    fn expr(&mut self, expr: &mut Expr) {
        if expr == self.0 {
            *expr = self.1.clone();
        }
    }
}

fn replace(select: &mut Select, old: &Expr, new: &Expr) {
    let exprs = select.items.iter_mut().map(|item| &mut item.expr).chain(&mut select.group).chain(&mut select.having);
    exprs.for_each(|expr| expr.walk(&mut Replace(old, new)));
}

/// Replaces the references to one WITH query by its definition.
fn inline(query: &mut Query, number: usize) {
    struct Inline(crate::tree::With);
    impl Visitor for Inline {
        fn from(&mut self, from: &mut From) {
            let with = &self.0;
            if let From::Table { name, alias } = from
                && *name == with.name
            {
                *from = From::Query {
                    query: Box::new(with.query.clone()),
                    alias: alias.clone(),
                    columns: with.columns.clone(),
                    lateral: false,
                };
            }
        }
    }
    let with = query.with.remove(number);
    query.walk(&mut Inline(with));
}

#[test]
fn steps_end_and_make_a_statement_smaller() {
    use crate::expressions::Maker;
    use quire_tests::Random;

    for seed in 1..50 {
        let tables = crate::tables::tables(&mut Random::new(seed, 0), 6);
        let mut statements = vec![Statement::Query(Maker::new(Random::new(seed, 1), &tables).statement())];
        // Whoever takes every step that there is comes to an end.
        let mut taken = 0;
        while let Some(smaller) = step(&statements, 0) {
            assert_ne!(smaller, statements, "{}", statements[0]);
            (statements, taken) = (smaller, taken + 1);
            assert!(taken < 10_000, "{}", statements[0]);
        }
    }
}
