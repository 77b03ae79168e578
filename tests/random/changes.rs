//! Random changes of rows, in and out of transactions.

use crate::expressions::{Level, Maker, Source, columns};
use crate::statements::{Conflict, Delete, Insert, Merge, Statement, Then, Update, When};
use crate::tables::{Column, Table, plain};
use crate::tree::{Body, Expr, From, Item, Order, Query, Select, Type};

impl Maker<'_> {
    /// Generates a random sequence of changes, queries and transaction commands, which ends by reading all tables.
    pub(crate) fn sequence(&mut self) -> Vec<Statement> {
        let (mut statements, mut savepoints) = (vec![], None);
        for _ in 0..2 + self.skewed(3) * 3 + self.random.between(0, 3) {
            statements.push(match self.random.between(0, 99) {
                0..=24 => Statement::Control(self.control(&mut savepoints)),
                25..=39 => Statement::Query(self.statement()),
                _ => self.change(),
            });
        }
        if savepoints.is_some() {
            statements.push(Statement::Control(if self.random.chance(80) { "COMMIT" } else { "ROLLBACK" }.into()));
        }
        statements.extend(self.tables.iter().map(|table| Statement::Query(all_of(table))));
        statements
    }

    /// Generates a random transaction command. `savepoints` is the number of open savepoints, or `None` outside a transaction.
    fn control(&mut self, savepoints: &mut Option<u64>) -> String {
        let Some(count) = *savepoints else {
            *savepoints = Some(0);
            return self.random.pick(&["BEGIN", "BEGIN", "BEGIN ISOLATION LEVEL REPEATABLE READ"]).to_string();
        };
        let name = if count == 0 { 0 } else { self.random.between(1, count) };
        match self.random.between(0, 5) {
            0 => {
                *savepoints = None;
                "COMMIT".into()
            }
            1 => {
                *savepoints = None;
                "ROLLBACK".into()
            }
            2 | 3 if count > 0 => {
                *savepoints = Some(name);
                format!("ROLLBACK TO s{name}")
            }
            4 if count > 0 => {
                *savepoints = Some(name - 1);
                format!("RELEASE s{name}")
            }
            _ => {
                *savepoints = Some(count + 1);
                format!("SAVEPOINT s{}", count + 1)
            }
        }
    }

    fn change(&mut self) -> Statement {
        self.queries = self.skewed(2);
        let table = self.random.pick(self.tables).clone();
        let unique = table.unique().iter().flat_map(|key| key.iter()).map(|column| table.columns[*column].name.clone()).collect();
        let columns = table.columns.iter().map(|column| (column.name.clone(), column.ty)).collect();
        let source = Source { alias: table.name.clone(), columns, unique, primary: false, rows: table.rows.len() as u64 };
        self.levels.push(Level { sources: vec![source], ..Level::default() });
        let target = From::Table { name: table.name.clone(), alias: table.name.clone() };
        let statement = match self.random.between(0, 9) {
            0..=3 => self.insert(&table, target),
            4..=6 => {
                let (from, filter) = (self.others(), self.filters());
                Statement::Update(Update { target, set: self.assignments(&table), from, filter, returning: self.returning() })
            }
            7 | 8 => {
                let (using, filter) = (self.others(), self.filters());
                Statement::Delete(Delete { target, using, filter, returning: self.returning() })
            }
            _ => self.merge(&table, target),
        };
        self.levels.pop();
        statement
    }

    /// Generates the optional additional FROM item of a statement that changes a table.
    fn others(&mut self) -> Vec<From> {
        if self.random.chance(70) {
            return vec![];
        }
        vec![self.source(false)]
    }

    /// Generates the WHERE conditions of a statement that changes a table. Later expressions may reference the joined table only where its
    /// row is uniquely determined.
    fn filters(&mut self) -> Vec<Expr> {
        let joined = self.own().sources.len() > 1;
        let by_key = self.by_key();
        let certain = !by_key.is_empty();
        let mut filters = if certain || !joined { by_key } else { self.equality(1).into_iter().collect() };
        if self.random.chance(80) {
            let depth = 1 + self.skewed(1);
            filters.push(self.expr(Type::Bool, depth));
        }
        if !certain {
            self.own().sources.truncate(1);
        }
        filters
    }

    /// Generates an equality for each key column of the joined table, so that at most one of its rows matches each changed row.
    fn by_key(&mut self) -> Vec<Expr> {
        let Some(other) = self.own().sources.get(1).cloned() else { return vec![] };
        let target = self.own().sources[0].clone();
        let keys = columns(&other).filter(|column| matches!(column, Expr::Column { name, .. } if other.unique.contains(name)));
        let mut conditions = vec![];
        for key in keys {
            let fitting: Vec<Expr> = columns(&target).filter(|column| column.ty().widens_to(key.ty())).collect();
            let value = if fitting.is_empty() { self.literal(key.ty()) } else { self.random.pick(&fitting).clone() };
            conditions.push(Expr::call("({any} = {any})", Type::Bool, vec![key, value]));
        }
        conditions
    }

    fn returning(&mut self) -> Vec<Item> {
        let count = if self.random.chance(60) { 0 } else { 1 + self.skewed(2) };
        (0..count).map(|_| Item { expr: self.some_expr(1), name: None }).collect()
    }

    /// Generates random SET assignments. The values are mostly simple, so that keys and length limits are seldom violated.
    fn assignments(&mut self, table: &Table) -> Vec<(String, Expr)> {
        let mut set: Vec<(String, Expr)> = vec![];
        for _ in 0..=self.skewed(2) {
            let column = self.random.pick(&table.columns);
            let value = if self.random.chance(35) { self.literal(column.ty) } else { self.expr(column.ty, 1) };
            if !set.iter().any(|(name, _)| *name == column.name) {
                set.push((column.name.clone(), value));
            }
        }
        set
    }

    fn insert(&mut self, table: &Table, target: From) -> Statement {
        let columns: Vec<_> = table.columns.iter().filter(|column| column.not_null || self.random.chance(85)).collect();
        let columns: Vec<_> = if columns.is_empty() { vec![&table.columns[0]] } else { columns };
        let types: Vec<Type> = columns.iter().map(|column| column.ty).collect();
        let rows = if self.random.chance(70) {
            let row = |maker: &mut Self| columns.iter().map(|column| maker.inserted(column)).collect();
            let rows = (0..=self.skewed(4)).map(|_| row(self)).collect();
            Query::new(Body::Values(rows))
        } else {
            // The query does not see the table's row; and which of two equal keys comes first matters.
            let level = self.levels.pop().expect("it was pushed");
            let mut query = self.query(Some(&types));
            self.levels.push(level);
            query.order.get_or_insert(Order { keys: vec![], limit: None, offset: None });
            query
        };
        let names = columns.iter().map(|column| column.name.clone()).collect();
        let conflict = if self.random.chance(50) { self.conflict(table) } else { None };
        Statement::Insert(Insert { target, columns: names, rows, conflict, returning: self.returning() })
    }

    fn inserted(&mut self, column: &Column) -> Expr {
        let ty = column.ty;
        let number = matches!(ty, Type::Int | Type::BigInt | Type::SmallInt | Type::Numeric) && self.random.chance(50);
        let text = if self.random.chance(if column.not_null { 1 } else { 10 }) {
            "NULL".to_string()
        } else if number {
            self.random.between(0, 400).to_string()
        } else {
            plain(&mut self.random, ty)
        };
        Expr::Literal { text, ty }
    }

    fn conflict(&mut self, table: &Table) -> Option<Conflict> {
        let names = |key: &Vec<usize>| key.iter().map(|column| table.columns[*column].name.clone()).collect();
        let key: Vec<String> = if table.keys.is_empty() { return None } else { names(self.random.pick(&table.keys)) };
        if self.random.chance(40) {
            return Some(Conflict { key: if self.random.chance(50) { key } else { vec![] }, set: vec![], filter: vec![] });
        }
        let excluded = Source {
            alias: "excluded".into(),
            columns: table.columns.iter().map(|column| (column.name.clone(), column.ty)).collect(),
            unique: vec![],
            primary: false,
            rows: 1,
        };
        self.own().sources.push(excluded);
        let set = self.assignments(table).into_iter().filter(|(name, _)| !key.contains(name)).collect();
        let filter = if self.random.chance(25) { vec![self.expr(Type::Bool, 1)] } else { vec![] };
        self.own().sources.pop();
        Some(Conflict { key, set, filter })
    }

    fn merge(&mut self, table: &Table, target: From) -> Statement {
        let source = self.source(false);
        let on = self.equality(1).unwrap_or_else(|| Expr::Literal { text: "false".into(), ty: Type::Bool });
        let mut whens = vec![];
        for _ in 0..=self.skewed(2) {
            let matched = self.random.chance(60);
            let both = self.own().sources.clone();
            if !matched {
                // There is no row of the target then.
                self.own().sources.remove(0);
            }
            let filter = if self.random.chance(40) { vec![self.expr(Type::Bool, 1)] } else { vec![] };
            let then = match self.random.between(0, 5) {
                0 => Then::Nothing,
                1 | 2 if matched => Then::Delete,
                _ if matched => Then::Update(self.assignments(table)),
                _ => Then::Insert(table.columns.iter().map(|column| (column.name.clone(), self.expr(column.ty, 0))).collect()),
            };
            self.own().sources = both;
            whens.push(When { matched, filter, then });
        }
        Statement::Merge(Merge { target, source, on: vec![on], whens })
    }
}

/// `SELECT every column FROM table`.
fn all_of(table: &Table) -> Query {
    let columns = table.columns.iter().map(|column| Expr::Column { of: table.name.clone(), name: column.name.clone(), ty: column.ty });
    let from = From::Table { name: table.name.clone(), alias: table.name.clone() };
    Query::new(Body::Select(Box::new(Select::new(columns, [from]))))
}
