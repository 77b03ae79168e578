//! What expressions are made of: operators and functions as texts, with the type of what goes into their braces.
//!
//! `{int}`, `{text}`, … take an expression of that type, `{any}` and `{other}` one of a type that is the same within the form,
//! `{number}` any number, `{few}` a small one, `{0}` repeats the first argument, `{query}` is a sub-query, and `{tail}` where FILTER and OVER go.
//!
//! The forms of this file do not fail with the values that the tables have, or seldom: a query that fails says nothing. `edges.rs` has
//! those that may.

use crate::tree::Type;

pub(crate) enum Piece {
    Text(&'static str),
    /// A placeholder for an argument in an expression template, with the word in its braces.
    Arg(&'static str),
    Again(usize),
    Query,
    Tail,
}

/// Splits an expression template into its text and placeholders.
pub(crate) fn pieces(form: &'static str) -> impl Iterator<Item = Piece> {
    form.split_inclusive(['{', '}']).map(|part| match part.strip_suffix('}') {
        None => Piece::Text(part.trim_end_matches('{')),
        Some("query") => Piece::Query,
        Some("tail") => Piece::Tail,
        Some(word) => word.parse().map_or(Piece::Arg(word), Piece::Again),
    })
}

type Forms = &'static [&'static str];

/// Expression templates that work for every type, for which `{any}` stands.
pub(crate) const ANY: Forms = &[
    "coalesce({any}, {any})",
    "nullif({any}, {any})",
    "CASE WHEN {bool} THEN {any} ELSE {any} END",
    "CASE WHEN {bool} THEN {any} WHEN {bool} THEN {any} END",
    "CASE {other} WHEN {other} THEN {any} ELSE {any} END",
    "greatest({any}, {any})",
    "least({any}, {any}, {any})",
    "same({any})",
];

/// Returns the SQL that defines the identity function `same` for each type. It is volatile, as user-defined functions are by default, yet
/// has comparable results.
pub(crate) fn functions() -> String {
    let of = |ty: Type| format!("CREATE FUNCTION same(x {0}) RETURNS {0} LANGUAGE plpgsql AS 'BEGIN RETURN x; END';", ty.name());
    Type::ALL.map(of).concat()
}

/// Templates of join conditions that can be answered by an ordered search. They compare a column of one side with two of the other.
pub(crate) const SEARCHING: Forms = &[
    "({any} BETWEEN {any} AND {any})",
    "({any} > least({any}, {any}) AND {0} <= greatest({1}, {2}))",
    "({any} IN ({any}, {any}))",
    "({any} = ANY (array_append(ARRAY[{any}], {any})))",
    "({any} IS NOT DISTINCT FROM {any} OR {0} = {any})",
];

/// Returns the expression templates whose result has this type.
pub(crate) fn of(ty: Type) -> Forms {
    match ty {
        Type::SmallInt => {
            &["({smallint} + {smallint})", "{int}::smallint", "(-{smallint})", "abs({smallint})", "({smallint} % 3::smallint)"]
        }
        Type::Int => INT,
        Type::BigInt => &[
            "({bigint} + {int})",
            "({int} * {bigint})",
            "({bigint} - {smallint})",
            "{int}::bigint",
            "abs({bigint})",
            "({bigint} / nullif({int}, 0))",
            "mod({bigint}, 7)",
        ],
        Type::Numeric => NUMERIC,
        Type::Float => &[
            "({float8} + {float8})",
            "({float8} - {int})",
            "({float8} * {smallint})",
            "({float8} / 2)",
            "{number}::float8",
            "abs({float8})",
            "floor({float8})",
            "round({float8})",
            "(-{float8})",
            "sqrt(abs({float8}))",
        ],
        Type::Text => TEXT,
        Type::Bool => BOOL,
        Type::Date => &[
            "({date} + {int})",
            "({date} - {few})",
            "{timestamp}::date",
            "{timestamptz}::date",
            "make_date(2024, {few} + 1, 28)",
            "date_trunc('month', {timestamp})::date",
        ],
        Type::Timestamp => &[
            "({date} + interval '90 minutes')",
            "{date}::timestamp",
            "date_trunc('day', {timestamp})",
            "({timestamp} + {interval})",
            "({timestamp} - {interval})",
            "{timestamptz}::timestamp",
            "({timestamptz} AT TIME ZONE 'Asia/Tokyo')",
            "date_trunc('hour', {timestamp})",
        ],
        Type::Instant => &[
            "{timestamp}::timestamptz",
            "{date}::timestamptz",
            "({timestamptz} + {interval})",
            "({timestamptz} - interval '1 month')",
            "date_trunc('day', {timestamptz})",
            "({timestamp} AT TIME ZONE 'Europe/Berlin')",
            "coalesce({timestamptz}, {timestamp})",
            "CASE WHEN {bool} THEN {date} ELSE {timestamptz} END",
        ],
        Type::Interval => &[
            "({timestamp} - {timestamp})",
            "({timestamptz} - {timestamptz})",
            "({timestamptz} - {timestamp})",
            "({few} * interval '1 day')",
            "({interval} + interval '1 month')",
            "(-{interval})",
            "make_interval(days => {few}, hours => {few})",
        ],
    }
}

const INT: Forms = &[
    "({int} + {int})",
    "({int} + {int})",
    "({int} - {int})",
    "({int} * {int})",
    "({int} + {smallint})",
    "({int} / nullif({int}, 0))",
    "({int} % nullif({int}, 0))",
    "(-{int})",
    "abs({int})",
    "mod({int}, 5)",
    "length({text})",
    "strpos({text}, {text})",
    "position({text} IN {text})",
    "octet_length({text})",
    "ascii({text})",
    "({date} - {date})",
    "extract(day FROM {date})::int",
    "extract(month FROM {timestamp})::int",
    "({int} & {int})",
    "({int} | {int})",
    "{bool}::int",
    "{smallint}::int",
    "sign({int})::int",
    "round({numeric})::int",
];

const NUMERIC: Forms = &[
    "({numeric} + {numeric})",
    "({numeric} - {int})",
    "({numeric} * {int})",
    "round({numeric}, 1)",
    "round({numeric} / nullif({numeric}, 0), 3)",
    "abs({numeric})",
    "(-{numeric})",
    "floor({numeric})",
    "ceil({numeric})",
    "trunc({numeric}, 1)",
    "{int}::numeric(10,2)",
    "{numeric}::numeric(14,3)",
];

const TEXT: Forms = &[
    "({text} || {text})",
    "({text} || {text})",
    "({text} || {int})",
    "upper({text})",
    "lower({text})",
    "substr({text}, {int})",
    "substring({text} FROM {int} FOR {few})",
    "left({text}, {int})",
    "right({text}, nullif({int}, -2147483648))",
    "trim({text})",
    "ltrim({text}, 'a')",
    "replace({text}, {text}, {text})",
    "lpad({text}, {few}, 'x')",
    "rpad({text}, {few})",
    "repeat({text}, {few})",
    "reverse({text})",
    "initcap({text})",
    "translate({text}, 'ab', 'x')",
    "split_part({text}, 'a', 1)",
    "concat({text}, {int})",
    "concat_ws('-', {text}, {text}, {date})",
    "overlay({text} PLACING 'z' FROM 1 FOR {few})",
    "{int}::text",
    "{bool}::text",
    "{date}::text",
    "{text}::varchar(2)",
    "to_char({date}, 'YYYY-MM')",
    "md5({text})",
];

const BOOL: Forms = &[
    "({any} = {any})",
    "({any} = {any})",
    "({any} <> {any})",
    "({any} <> {any})",
    "({any} < {any})",
    "({any} <= {any})",
    "({any} > {any})",
    "({any} >= {any})",
    "({number} = {number})",
    "({number} < {number})",
    "({number} <= {number})",
    "({any} IS NULL)",
    "({any} IS NOT NULL)",
    "({any} IS NOT NULL)",
    "({bool} AND {bool})",
    "({bool} OR {bool})",
    "({bool} OR {bool})",
    "({bool} OR {bool})",
    "(NOT {bool})",
    "({timestamptz} = {timestamp})",
    "({timestamptz} < {date})",
    "({date} <= {timestamptz})",
    "({timestamptz} BETWEEN {date} AND {timestamp})",
    "({timestamptz} IN ({timestamp}, {timestamptz}))",
    "(NOT ({any} IN ({any}, {any}) AND {0} IN ({any})))",
    "({any} BETWEEN {any} AND {any})",
    "({any} NOT BETWEEN {any} AND {any})",
    "({any} IN ({any}, {any}))",
    "({any} IN ({any}, {any}, {any}))",
    "({any} NOT IN ({any}, {any}))",
    "({any} IS DISTINCT FROM {any})",
    "({any} IS NOT DISTINCT FROM {any})",
    "({text} LIKE 'a%')",
    "({text} LIKE '%b')",
    "({text} NOT LIKE '_')",
    "({text} LIKE {text} || '%')",
    "({text} ILIKE '%B%')",
    "({text} ~ '^a')",
    "({text} !~ 'b')",
    "({bool} IS TRUE)",
    "({bool} IS NOT TRUE)",
    "({bool} IS FALSE)",
    "({bool} IS UNKNOWN)",
    "(({any}, {other}) = ({any}, {other}))",
    "(({any}, {other}) < ({any}, {other}))",
    "(({any}, {other}) IN (({any}, {other}), ({any}, {other})))",
    "starts_with({text}, {text})",
    "({any} = ANY (ARRAY[{any}, {any}]))",
    "({int} IN (-9, -7, -3, -1, 2, 4, 6, 8, 11, 13, 17, 19, 23, 29, 31, 37, 41, 43, 47, 53, 59, {few}))",
];

/// Templates of boolean subquery expressions. The subquery has one column for each argument.
pub(crate) const ASKING: Forms = &[
    "EXISTS ({query})",
    "EXISTS ({query})",
    "(NOT EXISTS ({query}))",
    "({any} IN ({query}))",
    "({any} IN ({query}))",
    "({any} NOT IN ({query}))",
    "({any} = ANY ({query}))",
    "({any} = ANY (ARRAY({query})))",
    "({any} <> ALL ({query}))",
    "({any} < ANY ({query}))",
    "({any} >= ALL ({query}))",
    "(({any}, {other}) IN ({query}))",
    "(({any}, {other}) NOT IN ({query}))",
];

/// Templates that read one random value twice, and are true whenever there are rows: all readers must see the same value.
pub(crate) const READ_TWICE: Forms = &[
    "(SELECT bool_and(one = other) FROM (SELECT r AS one, r AS other FROM (SELECT random() AS r FROM ({query}) AS q) AS drawn) AS named)",
    "(WITH drawn AS (SELECT gen_random_uuid() AS r FROM ({query}) AS q) SELECT count(*) = 0 FROM (SELECT r FROM drawn EXCEPT SELECT r FROM drawn) AS rest)",
    "(SELECT bool_and(r BETWEEN 0 AND 1 AND r + 1 > r) FROM (SELECT random() AS r FROM ({query}) AS q GROUP BY 1) AS drawn)",
];

/// Returns the templates of aggregates whose result has this type, for which `{any}` stands. Booleans have no min and max.
pub(crate) fn aggregates(ty: Type) -> Forms {
    match ty {
        Type::BigInt => &[
            "count(*){tail}",
            "count(*){tail}",
            "count({other}){tail}",
            "count(DISTINCT {other}){tail}",
            "sum({int}){tail}",
            "sum(DISTINCT {int}){tail}",
            "sum({smallint}){tail}",
            "max({bigint}){tail}",
            "regr_count(DISTINCT {int}, {numeric}){tail}",
        ],
        Type::Numeric => &[
            "sum({bigint}){tail}",
            "sum({numeric}){tail}",
            "round(avg({int}){tail}, 4)",
            "round(avg({numeric}){tail}, 4)",
            "min({numeric}){tail}",
            "round(stddev_samp({int}){tail}, 3)",
            "round(var_pop({numeric}){tail}, 3)",
            "round(var_pop(DISTINCT {int}){tail}, 3)",
        ],
        // The last digit of a deviation depends on the order of the rows, and would decide ties where they are sorted by it.
        Type::Float => &[
            "sum({float8}){tail}",
            "avg({float8}){tail}",
            "max({float8}){tail}",
            "(round((stddev_pop({float8}){tail}) * 1e6::float8) / 1e6::float8)",
        ],
        Type::Text => &[
            "min({text}){tail}",
            "max({text}){tail}",
            "string_agg({text}, ',' ORDER BY {0}){tail}",
            "array_to_string(array_agg({int} ORDER BY {0} DESC){tail}, ',', '*')",
            "array_to_string(array_agg(DISTINCT {text} ORDER BY {0}){tail}, ',')",
        ],
        Type::Bool => &["bool_and({bool}){tail}", "bool_or({bool}){tail}", "every({bool}){tail}"],
        Type::Int => &[
            "min({int}){tail}",
            "max({int}){tail}",
            "bit_or({int}){tail}",
            "bit_xor(DISTINCT {int}){tail}",
            "percentile_disc(0.5) WITHIN GROUP (ORDER BY {int}){tail}",
        ],
        _ => &["min({any}){tail}", "max({any}){tail}"],
    }
}

/// Returns the templates of window functions that give peer rows equal results. `{any}` stands for the result type.
pub(crate) fn windows(ty: Type) -> Forms {
    match ty {
        Type::BigInt => {
            &["rank(){tail}", "dense_rank(){tail}", "count(*){tail}", "count({other}){tail}", "sum({int}){tail}", "sum({smallint}){tail}"]
        }
        Type::Numeric => &["sum({numeric}){tail}", "sum({bigint}){tail}", "round(avg({int}){tail}, 4)", "min({numeric}){tail}"],
        Type::Float => &["percent_rank(){tail}", "cume_dist(){tail}", "sum({float8}){tail}", "avg({float8}){tail}"],
        Type::Bool => &["bool_or({bool}){tail}", "bool_and({bool}){tail}"],
        _ => &["min({any}){tail}", "max({any}){tail}"],
    }
}

/// Returns the templates of window functions that distinguish peer rows, and so need a total order.
pub(crate) fn counting_windows(ty: Type) -> Forms {
    match ty {
        Type::BigInt => &["row_number(){tail}", "lag({any}){tail}", "sum({int}){tail}"],
        Type::Int => &[
            "ntile(3){tail}",
            "lag({any}){tail}",
            "lead({any}, 2){tail}",
            "lag({any}, 1, 0){tail}",
            "lag({any}, {int}){tail}",
            "max({any}){tail}",
        ],
        _ => &[
            "lag({any}){tail}",
            "lead({any}){tail}",
            "first_value({any}){tail}",
            "last_value({any}){tail}",
            "nth_value({any}, 2){tail}",
            "lead({any}, {int}){tail}",
        ],
    }
}

/// Window frames that treat peer rows alike.
pub(crate) const FRAMES: Forms = &[
    "",
    "",
    "",
    "RANGE BETWEEN UNBOUNDED PRECEDING AND CURRENT ROW",
    "RANGE BETWEEN UNBOUNDED PRECEDING AND UNBOUNDED FOLLOWING",
    "RANGE BETWEEN CURRENT ROW AND UNBOUNDED FOLLOWING",
    "GROUPS BETWEEN 1 PRECEDING AND CURRENT ROW",
    "GROUPS BETWEEN CURRENT ROW AND 1 FOLLOWING",
];

/// Window frames with RANGE offsets, for a single numeric sort key.
pub(crate) const DISTANCE_FRAMES: Forms = &[
    "RANGE BETWEEN 2 PRECEDING AND 1 FOLLOWING",
    "RANGE 3 PRECEDING",
    "RANGE BETWEEN CURRENT ROW AND 2147483647 FOLLOWING",
    "RANGE BETWEEN 1 FOLLOWING AND 5 FOLLOWING",
    "RANGE BETWEEN UNBOUNDED PRECEDING AND 1 PRECEDING",
];

/// Window frames with interval offsets, for a single date or time sort key. Months and days are compared by their lengths.
pub(crate) const MOMENT_FRAMES: Forms = &[
    "RANGE '36:00:00' PRECEDING",
    "RANGE BETWEEN '1 month' PRECEDING AND '30 days' PRECEDING",
    "RANGE BETWEEN INTERVAL '1-6' YEAR TO MONTH PRECEDING AND '1 day' FOLLOWING",
    "RANGE BETWEEN '400 days' PRECEDING AND '1 month' PRECEDING",
    "RANGE BETWEEN '1 day' FOLLOWING AND '10000 hours' FOLLOWING",
];

/// Window frames that count rows.
pub(crate) const COUNTING_FRAMES: Forms = &[
    "",
    "",
    "ROWS UNBOUNDED PRECEDING",
    "ROWS BETWEEN 1 PRECEDING AND 1 FOLLOWING",
    "ROWS BETWEEN CURRENT ROW AND UNBOUNDED FOLLOWING",
    "ROWS BETWEEN 3 PRECEDING AND 1 PRECEDING",
    "ROWS BETWEEN 2 FOLLOWING AND 4 FOLLOWING",
    "ROWS BETWEEN 2 FOLLOWING AND 1 FOLLOWING",
    "ROWS BETWEEN UNBOUNDED PRECEDING AND UNBOUNDED FOLLOWING",
];

pub(crate) const DIRECTIONS: Forms = &["", "", "", " DESC", " DESC", " NULLS FIRST", " DESC NULLS LAST"];
