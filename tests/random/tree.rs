//! The syntax tree of the statements that are made here. It knows the type of each expression, prints itself as SQL and can be
//! walked from top to bottom, which is how a statement is made smaller.
//!
//! What cannot be compared cannot be written: an ORDER BY ends with every column of the result, so it is total, and LIMIT is a part
//! of it.

/// The type of a generated expression. Columns of `varchar` count as text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Type {
    SmallInt,
    Int,
    BigInt,
    Numeric,
    Float,
    Text,
    Bool,
    Date,
    Timestamp,
    Instant,
    Interval,
}

impl Type {
    pub(crate) const ALL: [Type; 11] = [
        Type::Int,
        Type::Text,
        Type::BigInt,
        Type::Bool,
        Type::Numeric,
        Type::Date,
        Type::SmallInt,
        Type::Float,
        Type::Timestamp,
        Type::Interval,
        Type::Instant,
    ];
    pub(crate) const NUMBERS: [Type; 5] = [Type::SmallInt, Type::Int, Type::BigInt, Type::Numeric, Type::Float];

    /// Returns the type's SQL name.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Type::SmallInt => "smallint",
            Type::Int => "int",
            Type::BigInt => "bigint",
            Type::Numeric => "numeric",
            Type::Float => "float8",
            Type::Text => "text",
            Type::Bool => "bool",
            Type::Date => "date",
            Type::Timestamp => "timestamp",
            Type::Instant => "timestamptz",
            Type::Interval => "interval",
        }
    }

    pub(crate) fn named(name: &str) -> Option<Type> {
        Type::ALL.into_iter().find(|ty| ty.name() == name)
    }

    /// Whether a value of this type may stand where the other is asked for, without a cast.
    pub(crate) fn widens_to(self, other: Type) -> bool {
        let rank = |ty| Type::NUMBERS.iter().position(|n| *n == ty);
        self == other || rank(self).zip(rank(other)).is_some_and(|(from, to)| from < to)
    }
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Expr {
    /// A reference to a column of the table `of`, which is empty for a column that a join has merged.
    Column {
        of: String,
        name: String,
        ty: Type,
    },
    /// A literal, as SQL text that includes any cast.
    Literal {
        text: String,
        ty: Type,
    },
    Call(Box<Call>),
}

/// An operator, function call, CASE, aggregate or subquery. `form` is its SQL template from `forms.rs`, whose placeholders in braces take
/// the arguments.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Call {
    pub(crate) form: &'static str,
    pub(crate) ty: Type,
    pub(crate) args: Vec<Expr>,
    pub(crate) query: Option<Query>,
    pub(crate) filter: Option<Expr>,
    pub(crate) over: Option<Over>,
}

/// The window of a window function.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Over {
    pub(crate) partition: Vec<Expr>,
    pub(crate) order: Vec<(Expr, Direction)>,
    /// Additional sort keys that make the window's order total, for functions that distinguish peer rows.
    pub(crate) ties: Vec<Expr>,
    /// The window's frame clause; empty if there is none.
    pub(crate) frame: &'static str,
}

/// The direction of a sort key as SQL text, such as ` DESC NULLS LAST`; empty for the default.
pub(crate) type Direction = &'static str;

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Query {
    pub(crate) with: Vec<With>,
    pub(crate) body: Body,
    pub(crate) order: Option<Order>,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct With {
    pub(crate) name: String,
    pub(crate) columns: Vec<String>,
    pub(crate) recursive: bool,
    /// The WITH query's option as SQL text: ` MATERIALIZED`, ` NOT MATERIALIZED` or empty.
    pub(crate) materialized: &'static str,
    pub(crate) query: Query,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Body {
    Select(Box<Select>),
    Values(Vec<Vec<Expr>>),
    /// A set operation, such as UNION.
    Set {
        operator: &'static str,
        sides: Box<(Query, Query)>,
    },
}

/// A LIMIT that no query reaches. It keeps a subquery's sort in the plan without removing any row.
pub(crate) const ALL_ROWS: u64 = i64::MAX as u64;

/// A query's ORDER BY, LIMIT and OFFSET. The columns missing from `keys` are appended, so the order is total up to equal rows; but see
/// [`Query::leaves_ties`].
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Order {
    pub(crate) keys: Vec<(By, Direction)>,
    pub(crate) limit: Option<u64>,
    pub(crate) offset: Option<u64>,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum By {
    /// A sort by the result column at this zero-based position.
    Position(usize),
    Expression(Expr),
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Select {
    pub(crate) distinct: Distinct,
    pub(crate) items: Vec<Item>,
    pub(crate) from: Vec<From>,
    /// The WHERE conditions, joined by AND.
    pub(crate) filter: Vec<Expr>,
    pub(crate) group: Vec<Expr>,
    pub(crate) sets: Sets,
    pub(crate) having: Vec<Expr>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Distinct {
    No,
    Yes,
    /// DISTINCT ON this many leading result columns.
    On(usize),
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Item {
    pub(crate) expr: Expr,
    pub(crate) name: Option<String>,
}

/// How the keys of GROUP BY form grouping sets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Sets {
    Plain,
    Rollup,
    Cube,
    /// GROUP BY the first key and a ROLLUP of the others.
    Partial,
    /// Explicit GROUPING SETS, as zero-based positions of keys.
    Listed(Vec<Vec<usize>>),
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum From {
    /// A FROM item that names a table or a WITH query.
    Table {
        name: String,
        alias: String,
    },
    /// A subquery in FROM. `columns` has its column aliases, and is empty if it keeps its own names.
    Query {
        query: Box<Query>,
        alias: String,
        columns: Vec<String>,
        lateral: bool,
    },
    Join {
        kind: &'static str,
        sides: Box<(From, From)>,
        on: On,
    },
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum On {
    Nothing,
    Natural,
    Using(Vec<String>),
    /// The conditions of a join's ON clause, joined by AND.
    Condition(Vec<Expr>),
}

impl Item {
    fn name(&self) -> Option<String> {
        match &self.expr {
            Expr::Column { name, .. } => self.name.clone().or_else(|| Some(name.clone())),
            _ => self.name.clone(),
        }
    }
}

impl Expr {
    pub(crate) fn ty(&self) -> Type {
        match self {
            Expr::Column { ty, .. } | Expr::Literal { ty, .. } => *ty,
            Expr::Call(call) => call.ty,
        }
    }

    pub(crate) fn call(form: &'static str, ty: Type, args: Vec<Expr>) -> Expr {
        Expr::Call(Box::new(Call { form, ty, args, query: None, filter: None, over: None }))
    }
}

impl Select {
    pub(crate) fn new(items: impl IntoIterator<Item = Expr>, from: impl IntoIterator<Item = From>) -> Select {
        Select {
            distinct: Distinct::No,
            items: items.into_iter().map(|expr| self::Item { expr, name: None }).collect(),
            from: from.into_iter().collect(),
            filter: vec![],
            group: vec![],
            sets: Sets::Plain,
            having: vec![],
        }
    }
}

impl Query {
    pub(crate) fn new(body: Body) -> Query {
        Query { with: vec![], body, order: None }
    }

    /// Returns the number of the query's result columns.
    pub(crate) fn width(&self) -> usize {
        match &self.body {
            Body::Select(select) => select.items.len(),
            Body::Values(rows) => rows.first().map_or(0, Vec::len),
            Body::Set { sides, .. } => sides.0.width(),
        }
    }

    pub(crate) fn types(&self) -> Vec<Type> {
        match &self.body {
            Body::Select(select) => select.items.iter().map(|item| item.expr.ty()).collect(),
            Body::Values(rows) => rows.iter().take(1).flatten().map(Expr::ty).collect(),
            Body::Set { sides, .. } => {
                let wider = |(one, other): (Type, Type)| if one.widens_to(other) { other } else { one };
                sides.0.types().into_iter().zip(sides.1.types()).map(wider).collect()
            }
        }
    }

    /// Returns the names of the query's result columns, if all have a name.
    pub(crate) fn names(&self) -> Option<Vec<String>> {
        match &self.body {
            Body::Select(select) => select.items.iter().map(Item::name).collect(),
            Body::Values(_) => None,
            Body::Set { sides, .. } => sides.0.names(),
        }
    }

    /// Whether the query is sorted by its listed keys alone. It then returns all its rows, so they do not depend on the order of ties.
    pub(crate) fn leaves_ties(&self) -> bool {
        matches!(self.order, Some(Order { limit: Some(ALL_ROWS), offset: None, .. }))
            && !matches!(&self.body, Body::Select(select) if matches!(select.distinct, Distinct::On(_)))
    }

    /// Whether the query's SQL has an ORDER BY.
    pub(crate) fn is_ordered(&self) -> bool {
        self.order.is_some() || matches!(&self.body, Body::Select(select) if matches!(select.distinct, Distinct::On(_)))
    }

    /// Takes a column out of the result, on all sides of a UNION.
    pub(crate) fn drop_column(&mut self, number: usize) {
        match &mut self.body {
            Body::Select(select) => {
                select.items.remove(number);
                if let Distinct::On(count) = &mut select.distinct {
                    *count = (*count - usize::from(number < *count)).max(1);
                }
            }
            Body::Values(rows) => rows.iter_mut().for_each(|row| drop(row.remove(number))),
            Body::Set { sides, .. } => {
                sides.0.drop_column(number);
                sides.1.drop_column(number);
            }
        }
        let Some(order) = &mut self.order else { return };
        order.keys.retain(|(by, _)| *by != By::Position(number));
        for (by, _) in &mut order.keys {
            if let By::Position(at) = by
                && *at > number
            {
                *at -= 1;
            }
        }
    }
}

/// A visitor that sees every part of a statement, the outer before the inner, and may change it.
pub(crate) trait Visitor {
    fn query(&mut self, _query: &mut Query) {}
    fn from(&mut self, _from: &mut From) {}
    fn expr(&mut self, _expr: &mut Expr) {}
}

impl Query {
    pub(crate) fn walk(&mut self, visitor: &mut dyn Visitor) {
        visitor.query(self);
        self.with.iter_mut().for_each(|with| with.query.walk(visitor));
        match &mut self.body {
            Body::Select(select) => select.walk(visitor),
            Body::Values(rows) => rows.iter_mut().flatten().for_each(|value| value.walk(visitor)),
            Body::Set { sides, .. } => {
                sides.0.walk(visitor);
                sides.1.walk(visitor);
            }
        }
        for (by, _) in self.order.iter_mut().flat_map(|order| &mut order.keys) {
            if let By::Expression(expr) = by {
                expr.walk(visitor);
            }
        }
    }
}

impl Select {
    fn walk(&mut self, visitor: &mut dyn Visitor) {
        self.from.iter_mut().for_each(|from| from.walk(visitor));
        self.items.iter_mut().for_each(|item| item.expr.walk(visitor));
        let conditions = self.filter.iter_mut().chain(&mut self.group).chain(&mut self.having);
        conditions.for_each(|expr| expr.walk(visitor));
    }
}

impl From {
    pub(crate) fn walk(&mut self, visitor: &mut dyn Visitor) {
        visitor.from(self);
        match self {
            From::Table { .. } => {}
            From::Query { query, .. } => query.walk(visitor),
            From::Join { sides, on, .. } => {
                sides.0.walk(visitor);
                sides.1.walk(visitor);
                if let On::Condition(conditions) = on {
                    conditions.iter_mut().for_each(|expr| expr.walk(visitor));
                }
            }
        }
    }
}

impl Expr {
    pub(crate) fn walk(&mut self, visitor: &mut dyn Visitor) {
        visitor.expr(self);
        let Expr::Call(call) = self else { return };
        call.args.iter_mut().for_each(|arg| arg.walk(visitor));
        call.query.iter_mut().for_each(|query| query.walk(visitor));
        call.filter.iter_mut().for_each(|filter| filter.walk(visitor));
        let Some(over) = &mut call.over else { return };
        over.partition.iter_mut().for_each(|key| key.walk(visitor));
        over.order.iter_mut().for_each(|(key, _)| key.walk(visitor));
        // Not the ties: they stay as they are for as long as the function needs them.
    }
}
