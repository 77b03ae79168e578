//! Random queries.

use crate::expressions::{Level, Maker, Source, columns};
use crate::forms;
use crate::statements::Statement;
use crate::tree::{ALL_ROWS, Body, By, Call, Distinct, Expr, From, Item, Order, Query, Select, Sets, Type, Visitor, With};

/// The most rows that a generated query may read, multiplied by those of its enclosing queries. More would take seconds.
pub(crate) const ROWS_MAX: u64 = 100_000;

/// A visitor that replaces the literals in conditions with new random ones.
struct Compared<'a, 'b>(&'a mut Maker<'b>);

impl Visitor for Compared<'_, '_> {
    fn query(&mut self, query: &mut Query) {
        if let Body::Select(select) = &mut query.body {
            select.filter.iter_mut().chain(&mut select.having).for_each(|condition| condition.walk(&mut Literals(self.0)));
        }
    }
}

struct Literals<'a, 'b>(&'a mut Maker<'b>);

impl Visitor for Literals<'_, '_> {
    fn expr(&mut self, expr: &mut Expr) {
        if let Expr::Literal { ty, .. } = expr {
            *expr = self.0.literal(*ty);
        }
    }
}

impl Maker<'_> {
    /// Generates a query, and sometimes repeats it with other literals, for which a node reuses one plan.
    pub(crate) fn statements(&mut self) -> Vec<Statement> {
        let mut query = self.statement();
        let again = if self.random.chance(25) { 3 } else { 0 };
        let mut statements = vec![Statement::Query(query.clone())];
        for _ in 0..again {
            query.walk(&mut Compared(self));
            statements.push(Statement::Query(query.clone()));
        }
        statements
    }

    /// Generates a random top-level query.
    pub(crate) fn statement(&mut self) -> Query {
        self.queries = 1 + self.skewed(6);
        let mut query = self.query(None);
        if query.order.is_none() && self.random.chance(30) {
            query.order = Some(self.order(query.width(), vec![]));
        }
        if query.order.is_none() && self.random.chance(10) { self.sorted_again(query) } else { query }
    }

    /// Wraps a query so that it is sorted by one column, and then by that column and all others. The first sort does not satisfy the
    /// second.
    fn sorted_again(&mut self, mut query: Query) -> Query {
        let column = self.random.between(0, query.width() as u64 - 1) as usize;
        let keys = vec![(By::Position(column), *self.random.pick(forms::DIRECTIONS))];
        query.order = Some(Order { keys: keys.clone(), limit: Some(ALL_ROWS), offset: None });
        let types = query.types();
        let select = self.all_of(query, &types);
        Query { order: Some(Order { keys, limit: None, offset: None }), ..Query::new(Body::Select(Box::new(select))) }
    }

    /// Builds a SELECT of all columns of a subquery, which have these types.
    fn all_of(&mut self, query: Query, types: &[Type]) -> Select {
        let (alias, names) = (self.name("q"), (0..types.len()).map(|number| format!("c{number}")).collect::<Vec<_>>());
        let items = names.iter().zip(types).map(|(name, ty)| Expr::Column { of: alias.clone(), name: name.clone(), ty: *ty });
        let items: Vec<Expr> = items.collect();
        Select::new(items, [From::Query { query: Box::new(query), alias, columns: names, lateral: false }])
    }

    /// Generates a random query with columns of these types, or of any types for `None`.
    pub(crate) fn query(&mut self, types: Option<&[Type]>) -> Query {
        self.queries = self.queries.saturating_sub(1);
        if self.queries > 0 && self.random.chance(3) {
            return self.distinct_of_union(types);
        }
        let in_reach = self.with.len();
        let mut with = vec![];
        while self.queries > 0 && self.random.chance(8) {
            with.push(self.with_query());
        }
        let mut sort = vec![];
        let body = match self.random.between(0, 99) {
            0..=11 if self.queries > 1 => self.set_operation(types),
            12..=14 => self.values(types),
            _ => {
                let select;
                (select, sort) = self.select(types, false);
                Body::Select(Box::new(select))
            }
        };
        let mut query = Query { with, body, order: None };
        if self.random.chance(20) {
            query.order = Some(self.order(query.width(), sort));
        }
        self.with.truncate(in_reach);
        query
    }

    fn order(&mut self, width: usize, sort: Vec<Expr>) -> Order {
        let mut keys: Vec<_> = sort.into_iter().map(|expr| (By::Expression(expr), *self.random.pick(forms::DIRECTIONS))).collect();
        for _ in 0..self.random.between(0, 2) {
            keys.push((By::Position(self.random.between(0, width as u64 - 1) as usize), *self.random.pick(forms::DIRECTIONS)));
        }
        let limit = self.random.chance(50).then(|| *self.random.pick(&[0, 1, 1, 2, 3, 10, 50]));
        let offset = self.random.chance(15).then(|| self.random.between(0, 5));
        Order { keys, limit, offset }
    }

    fn some_types(&mut self) -> Vec<Type> {
        (0..=self.skewed(4)).map(|_| self.some_type()).collect()
    }

    fn set_operation(&mut self, types: Option<&[Type]>) -> Body {
        let types = types.map_or_else(|| self.some_types(), <[Type]>::to_vec);
        let operators = ["UNION", "UNION ALL", "UNION ALL", "EXCEPT", "INTERSECT", "INTERSECT", "EXCEPT ALL"];
        let operator = *self.random.pick(&operators);
        Body::Set { operator, sides: Box::new((self.query(Some(&types)), self.query(Some(&types)))) }
    }

    /// Generates a sorted and limited SELECT DISTINCT over a UNION ALL of two or three copies of a query. The limit must not be applied
    /// before duplicates are removed.
    fn distinct_of_union(&mut self, types: Option<&[Type]>) -> Query {
        let types = types.map_or_else(|| self.some_types(), <[Type]>::to_vec);
        let part = self.query(Some(&types));
        let union = |one, other| Query::new(Body::Set { operator: "UNION ALL", sides: Box::new((one, other)) });
        let twice = union(part.clone(), part.clone());
        let all = if self.random.chance(50) { union(twice, part) } else { twice };
        let mut select = self.all_of(all, &types);
        select.distinct = Distinct::Yes;
        let order = self.order(types.len(), vec![]);
        Query { order: Some(order), ..Query::new(Body::Select(Box::new(select))) }
    }

    fn values(&mut self, types: Option<&[Type]>) -> Body {
        let types = types.map_or_else(|| self.some_types(), <[Type]>::to_vec);
        let rows = 1 + self.skewed(4);
        Body::Values((0..rows).map(|_| types.iter().map(|ty| self.literal(*ty)).collect()).collect())
    }

    /// Generates a SELECT, and additional expressions that it may be sorted by. With `single` it returns exactly one row.
    pub(crate) fn select(&mut self, types: Option<&[Type]>, single: bool) -> (Select, Vec<Expr>) {
        let windows = std::mem::take(&mut self.windows);
        self.levels.push(Level::default());
        let from = if self.random.chance(3) { vec![] } else { self.from() };
        let filter = self.conditions();
        let grouped = single || self.random.chance(28);
        let (group, sets) = if single || !grouped { (vec![], Sets::Plain) } else { self.grouping() };
        if grouped {
            self.may_name_keys_only(&group, &sets);
        }
        let types = types.map_or_else(|| self.some_types(), <[Type]>::to_vec);
        self.windows = !single;
        let items = types.iter().map(|ty| Item { expr: self.item(*ty, single, &group, &sets), name: None }).collect();
        self.windows = false;
        let having = if grouped && !single && self.random.chance(25) { vec![self.expr(Type::Bool, 2)] } else { vec![] };
        let distinct = match self.random.between(0, 99) {
            0..=8 if !single => Distinct::Yes,
            9..=12 if !single => Distinct::On(self.random.between(1, types.len() as u64) as usize),
            _ => Distinct::No,
        };
        let sort = if distinct == Distinct::No && self.random.chance(25) { self.some_column() } else { None };
        self.levels.pop();
        self.windows = windows;
        let sort = sort.into_iter().collect();
        (Select { distinct, items, from, filter, group, sets, having }, sort)
    }

    /// Restricts the current query's scope to its GROUP BY keys. All columns of a table stay in scope if its primary key is among the keys.
    fn may_name_keys_only(&mut self, group: &[Expr], sets: &Sets) {
        let level = self.own();
        let mut keys = group.to_vec();
        level.keys_unique = *sets == Sets::Plain;
        if level.keys_unique {
            keys.extend(level.sources.iter().filter(|source| source.is_grouped_by(group)).flat_map(columns));
        }
        level.keys = Some(keys);
    }

    fn item(&mut self, ty: Type, single: bool, group: &[Expr], sets: &Sets) -> Expr {
        if single {
            return self.aggregate(ty, 1);
        }
        if *sets != Sets::Plain && ty == Type::Int && self.random.chance(40) {
            return Expr::call("grouping({any})", ty, vec![self.random.pick(group).clone()]);
        }
        let depth = self.skewed(3);
        self.expr(ty, depth)
    }

    /// Generates the WHERE conditions of the current query.
    fn conditions(&mut self) -> Vec<Expr> {
        let mut conditions = vec![];
        // Without one, few sub-queries would depend on the row around them.
        if self.levels.len() > 1 && self.correlated && self.random.chance(40) {
            conditions.extend(self.correlation());
        }
        // Several rarely leave a row.
        for _ in 0..if self.random.chance(50) { 0 } else { 1 + self.skewed(2) } {
            let depth = 1 + self.skewed(2);
            conditions.push(self.expr(Type::Bool, depth));
        }
        conditions
    }

    /// Generates a comparison between a column of the current query and a column of an enclosing query.
    fn correlation(&mut self) -> Option<Expr> {
        let own = self.levels.pop().expect("a query is being made");
        let outer = self.some_column();
        self.levels.push(own);
        let outer = outer.filter(|outer| matches!(outer, Expr::Column { .. }))?;
        let inner = self.levels.last()?.sources.iter().flat_map(columns);
        let inner: Vec<Expr> = inner.filter(|inner| inner.ty() == outer.ty()).collect();
        let others =
            ["({any} < {any})", "({any} <> {any})", "({any} >= {any} AND {0} <= {1})", "({any} = ANY (array_append(ARRAY[{any}], {1})))"];
        let form = if self.random.chance(55) { "({any} = {any})" } else { *self.random.pick(&others) };
        (!inner.is_empty()).then(|| Expr::call(form, Type::Bool, vec![self.random.pick(&inner).clone(), outer]))
    }

    /// Picks a random column or grouping key of the innermost query.
    fn some_column(&mut self) -> Option<Expr> {
        let level = self.levels.last()?;
        let all: Vec<Expr> = match &level.keys {
            Some(keys) => keys.clone(),
            None => level.sources.iter().flat_map(columns).collect(),
        };
        (!all.is_empty()).then(|| self.random.pick(&all).clone())
    }

    fn grouping(&mut self) -> (Vec<Expr>, Sets) {
        let mut keys: Vec<Expr> = vec![];
        for _ in 0..=self.skewed(2) {
            let plain = self.some_column();
            let key = if self.random.chance(25) { Some(self.some_expr(1)) } else { plain };
            // A number alone would be the number of a column.
            keys.extend(key.filter(|key| !matches!(key, Expr::Literal { .. }) && !keys.contains(key)));
        }
        let columns = !keys.is_empty() && keys.iter().all(|key| matches!(key, Expr::Column { .. }));
        if !columns || self.random.chance(80) {
            return (keys, Sets::Plain);
        }
        let all: Vec<usize> = (0..keys.len()).collect();
        let sets = match self.random.between(0, 3) {
            0 => Sets::Rollup,
            1 => Sets::Cube,
            2 => Sets::Partial,
            _ => Sets::Listed(vec![all, vec![0], vec![]]),
        };
        (keys, sets)
    }

    /// Generates a scalar subquery of a type.
    pub(crate) fn value_of_query(&mut self, ty: Type) -> Expr {
        let query = if self.random.chance(70) {
            self.queries -= 1;
            let (select, _) = self.select(Some(&[ty]), true);
            Query::new(Body::Select(Box::new(select)))
        } else {
            let mut query = self.query(Some(&[ty]));
            let order = query.order.take().unwrap_or(Order { keys: vec![], limit: None, offset: None });
            query.order = Some(Order { limit: Some(1), ..order });
            query
        };
        Expr::Call(Box::new(Call { query: Some(query), ..self.call("({query})", ty, ty, 0) }))
    }

    /// Generates a boolean subquery expression, such as EXISTS or IN.
    pub(crate) fn asking(&mut self, depth: u64) -> Expr {
        let asked = if self.random.chance(8) { forms::READ_TWICE } else { forms::ASKING };
        let (form, any) = (*self.random.pick(asked), self.some_type());
        let call = self.call(form, Type::Bool, any, depth.min(1));
        let types: Vec<Type> = call.args.iter().map(Expr::ty).collect();
        let query = self.query(if types.is_empty() { None } else { Some(&types) });
        Expr::Call(Box::new(Call { query: Some(query), ..call }))
    }

    fn with_query(&mut self) -> With {
        let name = self.name("w");
        let recursive = self.random.chance(25);
        let query = if recursive { self.recursive(&name) } else { self.query(None) };
        let columns: Vec<String> = (0..query.width()).map(|number| format!("c{number}")).collect();
        let types = columns.iter().cloned().zip(query.types()).collect();
        self.with.push(Source { alias: name.clone(), columns: types, unique: vec![], primary: false, rows: 50 });
        let materialized = *self.random.pick(&["", "", "", " MATERIALIZED", " NOT MATERIALIZED"]);
        With { name, columns, recursive, materialized, query }
    }

    /// Generates a recursive WITH query that counts up to a small number and carries a value along.
    fn recursive(&mut self, name: &str) -> Query {
        let (ty, form) = *self.random.pick(&[(Type::Int, "{int}::int"), (Type::Text, "{text}::text")]);
        let plain = |select| Query::new(Body::Select(Box::new(select)));
        let (mut first, _) = self.select(Some(&[Type::Int, ty]), false);
        first.items[0].expr = Expr::Literal { text: "0".into(), ty: Type::Int };
        first.items[1].expr = Expr::call(form, ty, vec![first.items[1].expr.clone()]);

        let columns = vec![("c0".to_string(), Type::Int), ("c1".to_string(), ty)];
        let counter = Expr::Column { of: name.to_string(), name: "c0".into(), ty: Type::Int };
        let source = Source { alias: name.to_string(), columns, unique: vec![], primary: false, rows: 10 };
        self.levels.push(Level { sources: vec![source], ..Level::default() });
        // The query may name itself in its FROM only.
        let queries = std::mem::take(&mut self.queries);
        let carried = Expr::call(form, ty, vec![self.expr(ty, 2)]);
        self.queries = queries;
        self.levels.pop();
        let limit = Expr::Literal { text: self.random.between(1, 4).to_string(), ty: Type::Int };
        let next = Expr::call("({int} + 1)", Type::Int, vec![counter.clone()]);
        let from = From::Table { name: name.to_string(), alias: name.to_string() };
        let mut next = Select::new([next, carried], [from]);
        next.filter = vec![Expr::call("({int} < {int})", Type::Bool, vec![counter, limit])];
        let operator = *self.random.pick(&["UNION", "UNION ALL"]);
        Query::new(Body::Set { operator, sides: Box::new((plain(first), plain(next))) })
    }
}
