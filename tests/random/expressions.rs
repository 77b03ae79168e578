//! Random expressions of a wanted type, over the columns that are in reach.

use quire_tests::Random;

use crate::edges;
use crate::forms::{self, Piece, pieces};
use crate::tables::{Table, plain};
use crate::tree::{Body, Call, Expr, From, Over, Query, Select, Type};

/// An item of a FROM clause, with the columns that generated expressions can reference.
#[derive(Clone, Debug)]
pub(crate) struct Source {
    /// The FROM item's alias; empty for the columns that a join has merged.
    pub(crate) alias: String,
    pub(crate) columns: Vec<(String, Type)>,
    /// The columns of a unique key of the FROM item, if one is known.
    pub(crate) unique: Vec<String>,
    /// Whether the unique columns are a primary key, so that a query that groups by them may reference every column.
    pub(crate) primary: bool,
    /// The estimated number of rows of the FROM item.
    pub(crate) rows: u64,
}

impl Source {
    /// Whether the GROUP BY `keys` include this FROM item's primary key.
    pub(crate) fn is_grouped_by(&self, keys: &[Expr]) -> bool {
        let among =
            |column: &String| keys.iter().any(|key| matches!(key, Expr::Column { of, name, .. } if *of == self.alias && name == column));
        self.primary && self.unique.iter().all(among)
    }
}

/// The scope of one query that is being generated: its FROM items and grouping.
#[derive(Default)]
pub(crate) struct Level {
    pub(crate) sources: Vec<Source>,
    /// The column names merged by USING, each with the number of columns that it combines.
    pub(crate) merged: Vec<(String, usize)>,
    /// The GROUP BY keys of a grouped query, which are the only expressions allowed outside aggregates.
    pub(crate) keys: Option<Vec<Expr>>,
    /// Whether no two groups have the same keys. False with grouping sets.
    pub(crate) keys_unique: bool,
}

/// A generator of random statements. All choices come from `random`, so the same seed produces the same statement.
pub(crate) struct Maker<'a> {
    pub(crate) random: Random,
    pub(crate) tables: &'a [Table],
    /// The WITH queries that are in scope.
    pub(crate) with: Vec<Source>,
    /// The scopes of the nested queries, from the outermost to the one being generated.
    pub(crate) levels: Vec<Level>,
    /// How many more subqueries the generated statement may have.
    pub(crate) queries: u64,
    /// Whether the expression being generated may contain a window function.
    pub(crate) windows: bool,
    /// Whether the expression being generated may reference columns of enclosing queries.
    pub(crate) correlated: bool,
    /// Whether to generate boundary values and expressions that may fail; see `edges.rs`.
    pub(crate) edges: bool,
    /// A counter for generating unique names.
    pub(crate) names: u64,
}

impl<'a> Maker<'a> {
    pub(crate) fn new(random: Random, tables: &'a [Table]) -> Maker<'a> {
        Maker { random, tables, with: vec![], levels: vec![], queries: 0, windows: false, correlated: true, edges: false, names: 0 }
    }

    /// Returns a random number up to `max`: 0 half of the time, 1 a quarter of the time, and so on. Many small statements are worth more
    /// than a few large ones.
    pub(crate) fn skewed(&mut self, max: u64) -> u64 {
        u64::from(self.random.number().trailing_ones()).min(max)
    }

    pub(crate) fn name(&mut self, prefix: &str) -> String {
        self.names += 1;
        format!("{prefix}{}", self.names)
    }

    /// Generates a random expression of a type, at most `depth` operators deep.
    pub(crate) fn expr(&mut self, ty: Type, depth: u64) -> Expr {
        if depth == 0 {
            return self.leaf(ty);
        }
        let grouped = self.levels.last().is_some_and(|level| level.keys.is_some());
        match self.random.between(0, 99) {
            0..=29 => self.leaf(ty),
            30..=49 if grouped => self.aggregate(ty, depth - 1),
            50..=59 if self.windows => self.window(ty, depth - 1),
            60..=65 if self.queries > 0 => self.value_of_query(ty),
            66..=79 if self.queries > 0 && ty == Type::Bool => self.asking(depth - 1),
            80..=99 if ty != Type::Bool => {
                let form = *self.random.pick(forms::ANY);
                Expr::Call(Box::new(self.call(form, ty, ty, depth - 1)))
            }
            _ => {
                let forms = if self.edges && self.random.chance(75) { edges::of(ty) } else { forms::of(ty) };
                let (form, any) = (*self.random.pick(forms), self.some_type());
                Expr::Call(Box::new(self.call(form, ty, any, depth - 1)))
            }
        }
    }

    /// Generates the arguments for an expression template. `any` is the type for the placeholder `{any}`.
    pub(crate) fn call(&mut self, form: &'static str, ty: Type, any: Type, depth: u64) -> Call {
        let (other, mut args) = (self.some_type(), vec![]);
        for piece in pieces(form) {
            let Piece::Arg(word) = piece else { continue };
            let arg = match word {
                "any" => any,
                "other" => other,
                "number" => *self.random.pick(&Type::NUMBERS),
                "few" => {
                    args.push(Expr::Literal { text: self.random.between(0, 4).to_string(), ty: Type::Int });
                    continue;
                }
                name => Type::named(name).unwrap_or_else(|| panic!("{form}: there is no {name}")),
            };
            let value = self.expr(arg, depth);
            // A column beside itself says less than beside a value.
            let again = args.contains(&value) && self.random.chance(80);
            args.push(if again { self.literal(arg) } else { value });
        }
        Call { form, ty, args, query: None, filter: None, over: None }
    }

    /// Generates an expression without operators, usually a column if one of the type is in scope.
    fn leaf(&mut self, ty: Type) -> Expr {
        if self.random.chance(90)
            && let Some(column) = self.column(ty)
        {
            return column;
        }
        let grouped = self.levels.last().is_some_and(|level| level.keys.is_some());
        if grouped && self.random.chance(60) {
            return self.aggregate(ty, 0);
        }
        if ty == Type::Bool && self.random.chance(85) {
            // Few tables have such a column, and a condition without one decides nothing.
            let form =
                *self.random.pick(&["({any} = {any})", "({any} < {any})", "({any} <= {any})", "({any} IS NOT NULL)", "({any} <> {any})"]);
            let any = Some(self.some_type()).filter(|any| *any != Type::Bool).unwrap_or(Type::Int);
            return Expr::Call(Box::new(self.call(form, ty, any, 0)));
        }
        self.literal(ty)
    }

    /// Picks a column or grouping key of a type, usually from the current query and sometimes from an enclosing one.
    fn column(&mut self, ty: Type) -> Option<Expr> {
        let own = self.levels.len().checked_sub(1)?;
        let around = own > 0 && self.correlated && self.random.chance(12);
        let at = if around { self.random.between(0, own as u64 - 1) as usize } else { own };
        let level = &self.levels[at];
        let all: Vec<Expr> = match &level.keys {
            // From the inside, PostgreSQL knows only those keys again that are plain columns.
            Some(keys) => keys.iter().filter(|key| at == own || matches!(key, Expr::Column { .. })).cloned().collect(),
            None => level.sources.iter().flat_map(columns).collect(),
        };
        let mut fitting: Vec<&Expr> = all.iter().filter(|column| column.ty() == ty).collect();
        if fitting.is_empty() || self.random.chance(5) {
            fitting = all.iter().filter(|column| column.ty().widens_to(ty)).collect();
        }
        (!fitting.is_empty()).then(|| (*self.random.pick(&fitting)).clone())
    }

    pub(crate) fn literal(&mut self, ty: Type) -> Expr {
        let text = if self.random.chance(6) {
            format!("NULL::{}", ty.name())
        } else if self.edges {
            let value = self.random.pick(edges::values(ty));
            edge(value, ty)
        } else {
            written(&plain(&mut self.random, ty), ty)
        };
        Expr::Literal { text, ty }
    }

    /// Generates a query of a single expression, over one row or without FROM.
    pub(crate) fn expression(&mut self) -> Query {
        self.edges = true;
        let table = if self.random.chance(60) { Some(self.random.pick(self.tables)) } else { None };
        let sources = table.map(|table| Source {
            alias: table.name.clone(),
            columns: table.columns.iter().map(|column| (column.name.clone(), column.ty)).collect(),
            unique: vec![],
            primary: false,
            rows: 1,
        });
        self.levels.push(Level { sources: sources.into_iter().collect(), ..Level::default() });
        let (ty, depth) = (*self.random.pick(&Type::ALL), 1 + self.skewed(2));
        let expr = self.expr(ty, depth);
        self.levels.pop();
        let from = table.map(|table| From::Table { name: table.name.clone(), alias: table.name.clone() });
        Query::new(Body::Select(Box::new(Select::new([expr], from))))
    }

    /// Picks a random type, usually that of a column in scope.
    pub(crate) fn some_type(&mut self) -> Type {
        let types: Vec<Type> =
            self.levels.last().iter().flat_map(|level| &level.sources).flat_map(|source| &source.columns).map(|(_, ty)| *ty).collect();
        if types.is_empty() || self.random.chance(15) { *self.random.pick(&Type::ALL[..8]) } else { *self.random.pick(&types) }
    }

    pub(crate) fn aggregate(&mut self, ty: Type, depth: u64) -> Expr {
        // Inside, all columns can be named again, but none from around: it would be an aggregate of that query then.
        let keys = self.levels.last_mut().and_then(|level| level.keys.take());
        let (windows, correlated) = (std::mem::take(&mut self.windows), std::mem::take(&mut self.correlated));
        let form = *self.random.pick(forms::aggregates(ty));
        let mut call = self.call(form, ty, ty, depth);
        if self.random.chance(12) {
            call.filter = Some(self.expr(Type::Bool, 1));
        }
        (self.windows, self.correlated) = (windows, correlated);
        if let Some(level) = self.levels.last_mut() {
            level.keys = keys;
        }
        Expr::Call(Box::new(call))
    }

    fn window(&mut self, ty: Type, depth: u64) -> Expr {
        self.windows = false;
        let ties = self.ties().filter(|_| self.random.chance(50));
        let counting = ties.is_some();
        let form = *self.random.pick(if counting { forms::counting_windows(ty) } else { forms::windows(ty) });
        let mut call = self.call(form, ty, ty, depth.min(1));
        let partition = (0..self.skewed(2)).map(|_| self.some_expr(depth.min(1))).collect();
        let mut order: Vec<_> =
            (0..self.random.between(0, 2)).map(|_| (self.some_expr(depth.min(1)), *self.random.pick(forms::DIRECTIONS))).collect();
        let mut frame = *self.random.pick(if counting { forms::COUNTING_FRAMES } else { forms::FRAMES });
        if !counting && self.random.chance(12) {
            // A distance goes by one key.
            let key = *self.random.pick(&[Type::Int, Type::Int, Type::Date, Type::Timestamp, Type::Instant]);
            order = vec![(self.expr(key, 0), *self.random.pick(forms::DIRECTIONS))];
            frame = *self.random.pick(if key == Type::Int { forms::DISTANCE_FRAMES } else { forms::MOMENT_FRAMES });
        }
        if order.is_empty() && frame.starts_with("GROUPS") {
            frame = "";
        }
        call.over = Some(Over { partition, order, ties: ties.unwrap_or_default(), frame });
        self.windows = true;
        Expr::Call(Box::new(call))
    }

    /// Returns expressions that are unique among the current query's rows, if any, for use as tie-breakers.
    fn ties(&self) -> Option<Vec<Expr>> {
        let level = self.levels.last()?;
        if let Some(keys) = &level.keys {
            return level.keys_unique.then(|| keys.clone());
        }
        let mut ties = vec![];
        for source in level.sources.iter().filter(|source| !source.alias.is_empty()) {
            if source.unique.is_empty() {
                return None;
            }
            ties.extend(columns(source).filter(|column| matches!(column, Expr::Column { name, .. } if source.unique.contains(name))));
        }
        Some(ties)
    }

    pub(crate) fn some_expr(&mut self, depth: u64) -> Expr {
        let ty = self.some_type();
        self.expr(ty, depth)
    }
}

pub(crate) fn columns(source: &Source) -> impl Iterator<Item = Expr> {
    source.columns.iter().map(|(name, ty)| Expr::Column { of: source.alias.clone(), name: name.clone(), ty: *ty })
}

/// Formats a boundary value as an expression of its type. Numbers are always cast, because 2147483648 with a minus before it is no int.
fn edge(value: &str, ty: Type) -> String {
    let number = if value.starts_with('-') { format!("({value})") } else { value.to_string() };
    if matches!(ty, Type::Text | Type::Bool) { number } else { format!("{number}::{}", ty.name()) }
}

/// Formats a table's value as an SQL expression of its type.
pub(crate) fn written(value: &str, ty: Type) -> String {
    let number = if value.starts_with('-') { format!("({value})") } else { value.to_string() };
    match ty {
        Type::Int | Type::Numeric => number,
        Type::SmallInt | Type::BigInt | Type::Float => format!("{number}::{}", ty.name()),
        Type::Text | Type::Bool => value.to_string(),
        Type::Date | Type::Timestamp | Type::Instant | Type::Interval => format!("{} {value}", ty.name()),
    }
}
