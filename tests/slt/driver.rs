//! Between sqllogictest and the wire: statements out, rows in the form that the files have them in.

use quire_tests::pg::{Answer, Column, PgError, Protocol, Session};
use sqllogictest::{AsyncDB, ColumnType, DBOutput};

/// A column's class: I integers, R other numbers, B boolean, T everything else.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Class(char);

impl ColumnType for Class {
    fn from_char(value: char) -> Option<Class> {
        "IRBT".contains(value).then_some(Class(value))
    }

    fn to_char(&self) -> char {
        self.0
    }
}

impl Class {
    fn of(column: &Column) -> Class {
        Class(match column.oid {
            20 | 21 | 23 | 26 => 'I',
            700 | 701 | 1700 => 'R',
            16 => 'B',
            _ => 'T',
        })
    }
}

/// A session for sqllogictest.
pub(crate) struct Driver {
    pub(crate) session: Session,
    pub(crate) protocol: Protocol,
}

#[async_trait::async_trait]
impl AsyncDB for Driver {
    type Error = PgError;
    type ColumnType = Class;

    async fn run(&mut self, sql: &str) -> Result<DBOutput<Class>, PgError> {
        if let Some((command, sql)) = sql.strip_prefix('\\').and_then(|s| s.split_once(char::is_whitespace)) {
            return self.command(command, sql.trim()).await;
        }
        let answer = self.session.run(self.protocol, sql).await?;
        Ok(match &answer.columns {
            Some(columns) => {
                DBOutput::Rows { types: classes(columns), rows: answer.rows.iter().map(|r| line(r.iter().map(shown))).collect() }
            }
            None => DBOutput::StatementComplete(affected(&answer)),
        })
    }

    async fn shutdown(&mut self) {}

    fn engine_name(&self) -> &str {
        "quire"
    }

    fn error_sql_state(error: &PgError) -> Option<String> {
        match error {
            PgError::Server(report) => Some(report.code.clone()),
            PgError::Connection(_) => None,
        }
    }
}

impl Driver {
    /// Runs a backslash command of an .slt file; main.rs lists the commands.
    async fn command(&mut self, command: &str, sql: &str) -> Result<DBOutput<Class>, PgError> {
        let table = |rows: Vec<Vec<String>>, width: usize| DBOutput::Rows {
            types: vec![Class('T'); width],
            rows: rows.into_iter().map(|row| line(row.into_iter())).collect(),
        };
        Ok(match command {
            "gdesc" => {
                let columns = self.session.describe(sql).await?;
                let mut rows = vec![];
                for column in &columns {
                    let is_listed = column.oid < FIRST_USER_OID && !VECTOR_OIDS.contains(&column.oid);
                    let ty = if is_listed { type_name(column) } else { self.user_type(column).await? };
                    rows.push(vec![column.name.clone(), ty]);
                }
                table(rows, 2)
            }
            "notices" => {
                let notices = self.session.run(self.protocol, sql).await?.notices;
                table(notices.into_iter().map(|n| vec![n.severity, n.code, n.message]).collect(), 3)
            }
            "tag" => table(vec![vec![self.session.run(self.protocol, sql).await?.tag]], 1),
            other => panic!("there is no \\{other}"),
        })
    }

    /// Asks the server for the name of a column's user-defined type.
    async fn user_type(&mut self, column: &Column) -> Result<String, PgError> {
        let answer = self.session.run(self.protocol, &format!("SELECT format_type({}, {})", column.oid, column.modifier)).await?;
        Ok(answer.rows.into_iter().flatten().next().flatten().unwrap_or_default())
    }
}

fn classes(columns: &[Column]) -> Vec<Class> {
    // A SELECT without columns still has rows; the files have no way to say "no type".
    if columns.is_empty() { vec![Class('T')] } else { columns.iter().map(Class::of).collect() }
}

fn affected(answer: &Answer) -> u64 {
    answer.tag.rsplit(' ').next().and_then(|n| n.parse().ok()).unwrap_or(0)
}

/// Joins a row's values into one string, so that sqllogictest compares the row exactly.
fn line(values: impl Iterator<Item = String>) -> Vec<String> {
    vec![values.collect::<Vec<_>>().join(" | ")]
}

/// Formats a value on one line. A value with leading or trailing blanks, which an editor might strip, is quoted.
fn shown(value: &Option<String>) -> String {
    match value.as_deref() {
        None => "NULL".into(),
        Some("") => "(empty)".into(),
        Some(text) => {
            let text = text.replace('\n', "\\n");
            if text.trim_matches([' ', '\t']).len() == text.len() { text } else { format!("\"{text}\"") }
        }
    }
}

/// The lowest oid of user-defined objects.
const FIRST_USER_OID: u32 = 16_384;

/// The oids of the vector types and their arrays, whose names are asked of the server as those of user-defined types are.
const VECTOR_OIDS: std::ops::RangeInclusive<u32> = 14_010..=14_015;
/// The oids of array types, each with the oid of its element type.
const ARRAYS: [(u32, u32); 36] = [
    (199, 114),
    (651, 650),
    (775, 774),
    (791, 790),
    (1000, 16),
    (1001, 17),
    (1003, 19),
    (1005, 21),
    (1007, 23),
    (1009, 25),
    (1014, 1042),
    (1015, 1043),
    (1016, 20),
    (1021, 700),
    (1022, 701),
    (1040, 829),
    (1041, 869),
    (1115, 1114),
    (1182, 1082),
    (1183, 1083),
    (1185, 1184),
    (1187, 1186),
    (1231, 1700),
    (1270, 1266),
    (1561, 1560),
    (1563, 1562),
    (2287, 2249),
    (2951, 2950),
    (3643, 3614),
    (3645, 3615),
    (3807, 3802),
    (1028, 26),
    (3905, 3904),
    (4073, 4072),
    (13_981, 13_980),
    (13_983, 13_982),
];

/// A type as `format_type` names it.
fn type_name(column: &Column) -> String {
    let Column { oid, modifier, .. } = *column;
    if let Some((_, item)) = ARRAYS.iter().find(|(array, _)| *array == oid) {
        return format!("{}[]", type_name(&Column { oid: *item, ..column.clone() }));
    }
    let length = |name: &str| if modifier < 0 { name.to_string() } else { format!("{name}({})", modifier - 4) };
    // `timestamp(3) without time zone`; an interval's modifier says which fields it has, too.
    let digits = if oid == 1186 { modifier & 0xffff } else { modifier };
    let of_seconds = |first: &str, rest: &str| if modifier < 0 { format!("{first}{rest}") } else { format!("{first}({digits}){rest}") };
    let name = match oid {
        16 => "boolean",
        17 => "bytea",
        18 => "\"char\"",
        19 => "name",
        20 => "bigint",
        21 => "smallint",
        23 => "integer",
        25 => "text",
        26 => "oid",
        114 => "json",
        700 => "real",
        701 => "double precision",
        705 => "unknown",
        1042 if modifier < 0 => "bpchar",
        1042 => return length("character"),
        1043 => return length("character varying"),
        1082 => "date",
        1083 => return of_seconds("time", " without time zone"),
        1114 => return of_seconds("timestamp", " without time zone"),
        1184 => return of_seconds("timestamp", " with time zone"),
        1186 => return of_seconds("interval", ""),
        1700 if modifier >= 0 => return format!("numeric({},{})", (modifier - 4) >> 16, (modifier - 4) & 0xffff),
        1700 => "numeric",
        2249 => "record",
        2278 => "void",
        2205 => "regclass",
        2206 => "regtype",
        650 => "cidr",
        774 => "macaddr8",
        790 => "money",
        1266 => return of_seconds("time", " with time zone"),
        1560 if modifier >= 0 => return format!("bit({modifier})"),
        1560 => "\"bit\"",
        1562 if modifier >= 0 => return format!("bit varying({modifier})"),
        1562 => "bit varying",
        3614 => "tsvector",
        3615 => "tsquery",
        13_980 => "citext",
        13_982 => "hstore",
        14_000 => "ltree",
        14_002 => "lquery",
        14_004 => "ltxtquery",
        829 => "macaddr",
        869 => "inet",
        2950 => "uuid",
        3802 => "jsonb",
        3904 => "int4range",
        3906 => "numrange",
        3908 => "tsrange",
        3910 => "tstzrange",
        3912 => "daterange",
        3926 => "int8range",
        4451 => "int4multirange",
        4535 => "datemultirange",
        4072 => "jsonpath",
        other => return format!("type {other}"),
    };
    name.to_string()
}
