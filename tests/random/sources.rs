//! Random FROM clauses: tables, sub-queries and what joins them.

use crate::expressions::{Level, Maker, Source, columns};
use crate::forms;
use crate::queries::ROWS_MAX;
use crate::tree::{Body, Expr, From, On, Query, Type};

const JOINS: &[&str] = &["JOIN", "JOIN", "JOIN", "LEFT JOIN", "LEFT JOIN", "LEFT JOIN", "RIGHT JOIN", "FULL JOIN", "CROSS JOIN"];
/// The most items in one generated FROM clause. More would only make the tests slower.
const SOURCES_MAX: usize = 5;

impl Maker<'_> {
    /// Returns the scope of the innermost query that is being generated.
    pub(crate) fn own(&mut self) -> &mut Level {
        self.levels.last_mut().expect("a query is being made")
    }

    /// Generates a FROM clause, and brings its columns into scope.
    pub(crate) fn from(&mut self) -> Vec<From> {
        let count = 1 + if self.random.chance(20) { 1 + self.skewed(1) } else { 0 };
        let from = (0..count).map(|_| self.joined(true)).collect();
        // A merged column has no table's name, so it can only be named where no other has its name.
        let level = self.own();
        let mut merged = vec![];
        for (name, parts) in &level.merged {
            let mut named = level.sources.iter().flat_map(|source| &source.columns).filter(|(other, _)| other == name);
            if let Some(column) = named.next()
                && named.count() + 1 == *parts
            {
                merged.push(column.clone());
            }
        }
        if !merged.is_empty() {
            level.sources.push(Source { alias: String::new(), columns: merged, unique: vec![], primary: false, rows: 1 });
        }
        from
    }

    /// Generates a table or a tree of joins. With `lateral`, a subquery may reference the FROM items before it.
    fn joined(&mut self, lateral: bool) -> From {
        let first = self.own().sources.len();
        let mut tree = self.source(lateral);
        while self.own().sources.len() < SOURCES_MAX && self.random.chance(38) {
            let kind = *self.random.pick(JOINS);
            let middle = self.own().sources.len();
            let lateral = lateral && !matches!(kind, "RIGHT JOIN" | "FULL JOIN");
            let right = if self.random.chance(12) { self.joined(false) } else { self.source(lateral) };
            let (kind, on) = self.on(kind, first, middle);
            tree = From::Join { kind, sides: Box::new((tree, right)), on };
        }
        tree
    }

    /// Generates one FROM item, such as a table or a subquery.
    pub(crate) fn source(&mut self, lateral: bool) -> From {
        if self.queries > 0 && self.random.chance(22) {
            return self.sub_query(lateral);
        }
        if !self.with.is_empty() && self.random.chance(60) {
            let with = self.random.pick(&self.with).clone();
            return self.named(with.alias.clone(), with);
        }
        if self.random.chance(3) {
            // Its only column has the name that the function gets here.
            let alias = self.name("x");
            let name = format!("generate_series(1, {})", self.random.between(0, 5));
            let columns = vec![(alias.clone(), Type::Int)];
            self.own().sources.push(Source { alias: alias.clone(), columns, unique: vec![alias.clone()], primary: false, rows: 5 });
            return From::Table { name, alias };
        }
        // What all queries around look at together stays below the limit.
        let around: u64 = self.levels.iter().flat_map(|level| &level.sources).map(|source| source.rows.max(1)).product();
        let small: Vec<_> = self.tables.iter().filter(|table| table.rows.len() as u64 * around <= ROWS_MAX).collect();
        let smallest = self.tables.iter().min_by_key(|table| table.rows.len()).expect("there are tables");
        let table = if small.is_empty() { smallest } else { *self.random.pick(&small) };
        let source = Source {
            alias: String::new(),
            columns: table.columns.iter().map(|column| (column.name.clone(), column.ty)).collect(),
            unique: table.unique().iter().flat_map(|key| key.iter()).map(|column| table.columns[*column].name.clone()).collect(),
            primary: table.primary,
            rows: table.rows.len() as u64,
        };
        self.named(table.name.clone(), source)
    }

    fn named(&mut self, name: String, source: Source) -> From {
        let taken = self.levels.iter().flat_map(|level| &level.sources).any(|source| source.alias == name);
        let alias = if !taken && self.random.chance(40) { name.clone() } else { self.name("x") };
        self.own().sources.push(Source { alias: alias.clone(), ..source });
        From::Table { name, alias }
    }

    fn sub_query(&mut self, lateral: bool) -> From {
        let lateral = lateral && !self.own().sources.is_empty() && self.random.chance(35);
        // Without LATERAL it does not see its neighbours.
        let neighbours = if lateral { vec![] } else { std::mem::take(&mut self.own().sources) };
        let mut query = self.query(None);
        if !lateral {
            self.own().sources = neighbours;
        }
        let alias = self.name("q");
        let (names, columns) = if matches!(query.body, Body::Values(_)) || self.random.chance(20) {
            let names: Vec<String> = (0..query.width()).map(|number| format!("c{number}")).collect();
            (names.clone(), names)
        } else {
            (name_columns(&mut query), vec![])
        };
        let types: Vec<(String, Type)> = names.into_iter().zip(query.types()).collect();
        self.own().sources.push(Source { alias: alias.clone(), columns: types, unique: vec![], primary: false, rows: 30 });
        From::Query { query: Box::new(query), alias, columns, lateral }
    }

    /// Generates the join condition between the FROM items from `first` on and those from `middle` on.
    fn on(&mut self, kind: &'static str, first: usize, middle: usize) -> (&'static str, On) {
        if kind == "CROSS JOIN" {
            return (kind, On::Nothing);
        }
        let common = self.common_names(first, middle);
        if let Some(common) = common.filter(|names| !names.is_empty() && self.random.chance(30)) {
            let natural = self.random.chance(30);
            let names = if natural { common } else { vec![self.random.pick(&common).clone()] };
            for name in &names {
                match self.own().merged.iter_mut().find(|(merged, _)| merged == name) {
                    Some((_, parts)) => *parts += 1,
                    None => self.own().merged.push((name.clone(), 2)),
                }
            }
            return (kind, if natural { On::Natural } else { On::Using(names) });
        }
        // Only what is joined here can be named here.
        let before: Vec<Source> = self.own().sources.drain(..first).collect();
        let full = kind == "FULL JOIN";
        let meets = if !full && self.random.chance(15) { self.search(middle - first) } else { self.equality(middle - first) };
        let mut conditions = meets.into_iter().collect::<Vec<_>>();
        let kind = if full && conditions.is_empty() { "LEFT JOIN" } else { kind };
        if !full && (conditions.is_empty() || self.random.chance(20)) {
            conditions.push(self.expr(Type::Bool, 1));
        }
        self.own().sources.splice(..0, before);
        (kind, On::Condition(conditions))
    }

    /// Returns the column names common to both sides of a join. `None` unless each side has them once and with the same type, as merging
    /// requires.
    fn common_names(&mut self, first: usize, middle: usize) -> Option<Vec<String>> {
        let level = self.own();
        let mut names = vec![];
        for (name, ty) in level.sources[middle..].iter().flat_map(|source| &source.columns) {
            let count = |sources: &[Source]| sources.iter().flat_map(|source| &source.columns).filter(|(other, _)| other == name).count();
            let left = level.sources[first..middle].iter().flat_map(|source| &source.columns).find(|(other, _)| other == name);
            let Some((_, other)) = left else { continue };
            let merged = level.merged.iter().find(|(merged, _)| merged == name).map_or(1, |(_, parts)| *parts);
            if other != ty || count(&level.sources[middle..]) != 1 || count(&level.sources[first..middle]) != merged {
                return None;
            }
            names.push(name.clone());
        }
        Some(names)
    }

    /// Generates a join condition that a column of one side lies between two columns of the other side, or equals one of them.
    fn search(&mut self, middle: usize) -> Option<Expr> {
        let is_turned = self.random.chance(50);
        let (left, right) = self.own().sources.split_at(middle);
        let [keys, bounds] =
            if is_turned { [right, left] } else { [left, right] }.map(|side| side.iter().flat_map(columns).collect::<Vec<_>>());
        let key = (!keys.is_empty()).then(|| self.random.pick(&keys).clone())?;
        let bounds: Vec<Expr> = bounds.into_iter().filter(|bound| bound.ty() == key.ty()).collect();
        let bounds = (!bounds.is_empty()).then(|| [self.random.pick(&bounds).clone(), self.random.pick(&bounds).clone()])?;
        let form = *self.random.pick(forms::SEARCHING);
        Some(Expr::call(form, Type::Bool, std::iter::once(key).chain(bounds).collect()))
    }

    /// Generates a join condition that a column of the left side equals a column of the right side.
    pub(crate) fn equality(&mut self, middle: usize) -> Option<Expr> {
        let (left, right) = self.own().sources.split_at(middle);
        let mut pairs = vec![];
        for one in left.iter().flat_map(columns) {
            for other in right.iter().flat_map(columns).filter(|other| other.ty().widens_to(one.ty())) {
                pairs.push(vec![one.clone(), other]);
            }
        }
        (!pairs.is_empty()).then(|| Expr::call("({any} = {any})", Type::Bool, self.random.pick(&pairs).clone()))
    }
}

/// Gives each result column of a query a unique name, where possible that of the column it selects. Returns the names.
fn name_columns(query: &mut Query) -> Vec<String> {
    let select = match &mut query.body {
        Body::Select(select) => select,
        Body::Set { sides, .. } => return name_columns(&mut sides.0),
        Body::Values(rows) => return (1..=rows[0].len()).map(|number| format!("column{number}")).collect(),
    };
    let mut names: Vec<String> = vec![];
    for (number, item) in select.items.iter_mut().enumerate() {
        let name = match &item.expr {
            Expr::Column { name, .. } if !names.contains(name) => name.clone(),
            _ => format!("c{number}"),
        };
        item.name = Some(name.clone()).filter(|name| !matches!(&item.expr, Expr::Column { name: own, .. } if own == name));
        names.push(name);
    }
    names
}
