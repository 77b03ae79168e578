//! Random tables: small, with NULLs, values that come again and names that other tables have too.

use std::collections::HashSet;

use quire_tests::Random;

use crate::edges;
use crate::text::joined;
use crate::tree::Type;

/// The column names for random tables. Each has a fixed type, so that tables that share a name can be joined by it.
const COLUMNS: &[(&str, Type, &str)] = &[
    ("i", Type::Int, "int"),
    ("j", Type::Int, "int"),
    ("k", Type::Int, "int"),
    ("t", Type::Text, "text"),
    ("u", Type::Text, "text"),
    ("v", Type::Text, "varchar(6)"),
    ("g", Type::BigInt, "bigint"),
    ("s", Type::SmallInt, "smallint"),
    ("n", Type::Numeric, "numeric(8,2)"),
    ("m", Type::Numeric, "numeric(14,4)"),
    ("f", Type::Float, "float8"),
    ("b", Type::Bool, "bool"),
    ("d", Type::Date, "date"),
    ("p", Type::Timestamp, "timestamp"),
    ("q", Type::Interval, "interval"),
    ("z", Type::Instant, "timestamptz"),
];
/// The size limits from which a random table's is picked. Most are small: bugs show with few rows, and joins multiply rows.
const ROWS_MAX: &[u64] = &[0, 1, 3, 6, 8, 10, 12, 15, 20, 20, 30, 30, 60, 60, 300];

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Table {
    pub(crate) name: String,
    pub(crate) columns: Vec<Column>,
    /// The table's unique keys, as column positions. The first is the primary key if `primary` is set.
    pub(crate) keys: Vec<Vec<usize>>,
    pub(crate) primary: bool,
    /// The table's rows, as SQL literals.
    pub(crate) rows: Vec<Vec<String>>,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Column {
    pub(crate) name: String,
    pub(crate) ty: Type,
    pub(crate) declared: &'static str,
    pub(crate) not_null: bool,
}

/// Generates `count` random tables, named t1, t2 and so on.
pub(crate) fn tables(random: &mut Random, count: u64) -> Vec<Table> {
    (1..=count).map(|number| table(random, format!("t{number}"))).collect()
}

/// Generates tables of one row with boundary values of their types.
pub(crate) fn edges(random: &mut Random) -> Vec<Table> {
    let row = |random: &mut Random, number| {
        let columns = COLUMNS.iter().filter(|(name, ..)| *name != "v");
        let columns: Vec<Column> = columns
            .map(|(name, ty, declared)| Column {
                name: name.to_string(),
                ty: *ty,
                declared: declared.split('(').next().unwrap_or(declared),
                not_null: false,
            })
            .collect();
        let rows = vec![columns.iter().map(|column| random.pick(edges::values(column.ty)).to_string()).collect()];
        Table { name: format!("t{number}"), columns, keys: vec![], primary: false, rows }
    };
    (1..=3).map(|number| row(random, number)).collect()
}

fn table(random: &mut Random, name: String) -> Table {
    let count = random.between(1, 4) + random.between(0, 3);
    let mut columns: Vec<Column> = vec![];
    for _ in 0..count {
        // The first ones more often, so that tables meet in them.
        let last = COLUMNS.len() as u64 - 1;
        let (name, ty, declared) = COLUMNS[random.between(0, last).min(random.between(0, last)) as usize];
        if !columns.iter().any(|column| column.name == name) {
            columns.push(Column { name: name.to_string(), ty, declared, not_null: random.chance(20) });
        }
    }
    let mut keys = vec![];
    for chance in [60, 20] {
        if random.chance(chance) {
            let mut key = vec![random.between(0, columns.len() as u64 - 1) as usize];
            let second = random.between(0, columns.len() as u64 - 1) as usize;
            if random.chance(30) && second != key[0] {
                key.push(second);
            }
            if !keys.contains(&key) {
                keys.push(key);
            }
        }
    }
    let mut table = Table { name, columns, primary: !keys.is_empty() && random.chance(65), keys, rows: vec![] };
    if table.primary {
        table.keys[0].iter().for_each(|column| table.columns[*column].not_null = true);
    }
    let rows = *random.pick(ROWS_MAX);
    // Keys want more values than there are of the usual ones.
    table.rows = (0..rows).map(|_| table.columns.iter().map(|column| value(random, column, rows)).collect()).collect();
    table.keep_keys_unique();
    table
}

/// Generates a random literal for a column of a table with `rows` rows.
fn value(random: &mut Random, column: &Column, rows: u64) -> String {
    if !column.not_null && random.chance(15) {
        return "NULL".into();
    }
    if random.chance(15) && matches!(column.ty, Type::Int | Type::BigInt | Type::SmallInt | Type::Numeric) {
        return random.between(0, rows * 2).to_string();
    }
    plain(random, column.ty)
}

/// Generates a random literal of a type, from a small set so that values often match.
pub(crate) fn plain(random: &mut Random, ty: Type) -> String {
    let small = |random: &mut Random| random.between(0, 12) as i64 - 3;
    match ty {
        Type::SmallInt | Type::Int | Type::BigInt => small(random).to_string(),
        // Fractions that are exact in binary too, so that sums do not depend on their order.
        Type::Numeric | Type::Float => {
            let quarters = small(random) * 4 + *random.pick(&[0, 0, 1, 2, 3]);
            let sign = if quarters < 0 { "-" } else { "" };
            format!("{sign}{}.{}", quarters.abs() / 4, ["0", "25", "5", "75"][quarters.unsigned_abs() as usize % 4])
        }
        Type::Text => format!("'{}'", random.pick(&["", "a", "b", "ab", "B", "abc", "ba", " a", "é", "x_y", "10", "c%"])),
        Type::Bool => random.pick(&["true", "false"]).to_string(),
        Type::Date => format!("'{}'", random.pick(&["2024-02-28", "2024-02-29", "2024-03-01", "2023-12-31", "1999-01-01"])),
        Type::Timestamp => {
            let (day, time) = (random.between(27, 29), random.pick(&["00:00:00", "12:30:00", "23:59:59.5"]));
            format!("'2024-02-{day} {time}'")
        }
        // On the day on which Chicago's clocks go forward, and on that on which they go back.
        Type::Instant => {
            let moments = ["2024-02-29 06:00:00+00", "2024-03-10 07:30:00+00", "2024-03-10 08:30:00+00", "2024-11-03 06:30:00+00"];
            format!("'{}'", random.pick(&moments))
        }
        Type::Interval => format!("'{}'", random.pick(&["1 day", "24 hours", "1 month", "-2 days", "00:30:00", "1 year 2 days"])),
    }
}

impl Table {
    /// Removes the generated rows that would violate a unique key.
    fn keep_keys_unique(&mut self) {
        for key in &self.keys {
            let mut seen = HashSet::new();
            self.rows.retain(|row| {
                let values: Vec<&String> = key.iter().map(|column| &row[*column]).collect();
                // Equal values may be written differently: 24 hours are a day.
                let text = joined(&values, ", ").replace("24 hours", "1 day").replace(".0", "");
                values.iter().any(|value| *value == "NULL") || seen.insert(text)
            });
        }
    }

    /// Returns the columns of a unique key that are all NOT NULL, if there is such a key.
    pub(crate) fn unique(&self) -> Option<&Vec<usize>> {
        self.keys.iter().find(|key| key.iter().all(|column| self.columns[*column].not_null))
    }

    pub(crate) fn create(&self) -> String {
        let names = |key: &Vec<usize>| joined(key.iter().map(|column| &self.columns[*column].name), ", ");
        let columns = self
            .columns
            .iter()
            .map(|column| format!("{} {}{}", column.name, column.declared, if column.not_null { " NOT NULL" } else { "" }));
        let keys = self
            .keys
            .iter()
            .enumerate()
            .map(|(number, key)| format!("{} ({})", if number == 0 && self.primary { "PRIMARY KEY" } else { "UNIQUE" }, names(key)));
        format!("CREATE TABLE {} ({})", self.name, joined(columns.chain(keys), ", "))
    }

    /// Returns the INSERT statement for the table's rows; `None` for an empty table.
    pub(crate) fn insert(&self) -> Option<String> {
        let rows = joined(self.rows.iter().map(|row| format!("({})", row.join(", "))), ", ");
        (!self.rows.is_empty()).then(|| format!("INSERT INTO {} VALUES {rows}", self.name))
    }
}

/// Applies the shrinking step with this number to the tables. Returns `None` if there is no such step. Steps that remove half of the rows
/// come first.
pub(crate) fn step(tables: &[Table], number: usize) -> Option<Vec<Table>> {
    let mut left = number;
    for (at, table) in tables.iter().enumerate() {
        let count = steps(table);
        if left < count {
            let mut tables = tables.to_vec();
            tables[at] = table.step(left);
            return Some(tables);
        }
        left -= count;
    }
    None
}

/// Returns the ranges of rows that shrinking tries to remove, as (start, length), the longest first.
fn chunks(rows: usize) -> impl Iterator<Item = (usize, usize)> {
    let sizes = std::iter::successors(Some(rows.div_ceil(2)), |size| (*size > 1).then(|| size.div_ceil(2))).filter(move |_| rows > 0);
    sizes.flat_map(move |size| (0..rows).step_by(size).map(move |from| (from, size)))
}

/// Returns the number of shrinking steps for a table: those that remove rows, columns, keys and NOT NULL.
fn steps(table: &Table) -> usize {
    chunks(table.rows.len()).count() + table.columns.len() * 2 + table.keys.len()
}

impl Table {
    /// Returns the table after one shrinking step. The table is unchanged if the step's part cannot be removed.
    fn step(&self, number: usize) -> Table {
        let mut table = self.clone();
        let chunks: Vec<_> = chunks(self.rows.len()).collect();
        if let Some((from, size)) = chunks.get(number) {
            table.rows.drain(*from..(from + size).min(self.rows.len()));
            return table;
        }
        let number = number - chunks.len();
        let (columns, keys) = (self.columns.len(), self.keys.len());
        if number < keys {
            table.keys.remove(number);
            table.primary &= number > 0;
        } else if number < keys + columns {
            table.columns[number - keys].not_null = false;
        } else {
            table.drop_column(number - keys - columns);
        }
        table
    }

    fn drop_column(&mut self, number: usize) {
        if self.columns.len() == 1 || self.keys.iter().flatten().any(|column| *column == number) {
            return;
        }
        self.columns.remove(number);
        self.rows.iter_mut().for_each(|row| drop(row.remove(number)));
        self.keys.iter_mut().flatten().filter(|column| **column > number).for_each(|column| *column -= 1);
    }
}
