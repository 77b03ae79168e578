//! Functions and operators of `tsvector` and `tsquery`.

use std::collections::HashSet;
use std::collections::btree_map::{BTreeMap, Entry};
use std::sync::Arc;

use arrow::array::{Array as _, ArrayRef, AsArray, Float32Array};
use arrow::compute::cast;
use arrow::datatypes::{DataType, Int32Type};
use datafusion::common::Result;
use datafusion::logical_expr::ScalarUDF;
use quire_error::{SqlError, sqlstate};
use quire_types::SqlType;
use quire_values::json;
use quire_values::text_search::bm25::Weights;
use quire_values::text_search::{
    Config, DEFAULT_WEIGHTS, DISTANCE_MAX, Lexeme, Node, Options, Query, Vector, headline, joined, rank, rank_by_covers, weight,
};

use crate::functions::base::array_arguments::{Paths, each_path};
use crate::functions::base::column_builders::{Row, bools, float8s, int4s, wanted};
use crate::functions::base::native::{Call, plain, sql_error};
use crate::functions::base::overloads::{Form, Function, Kind, ResultType, costly, each1, each2, each3, form};

use Kind::{Any, Array, Bytea, Float8, Int4, Json, Jsonb, Text, Tsquery, Tsvector};

type SqlResult<T> = std::result::Result<T, SqlError>;

pub(crate) fn udfs() -> Vec<ScalarUDF> {
    [makers(), operators(), of_vectors(), of_queries()].into_iter().flatten().collect()
}

/// A cache of the value parsed from the most recent text, so that consecutive equal rows are parsed once.
struct ParseCache<T> {
    text: String,
    value: Option<T>,
}

impl<T> ParseCache<T> {
    fn new() -> ParseCache<T> {
        ParseCache { text: String::new(), value: None }
    }

    fn read<E>(&mut self, text: &str, read: impl FnOnce(&str) -> std::result::Result<T, E>) -> std::result::Result<&T, E> {
        let value = match self.value.take().filter(|_| self.text == text) {
            Some(value) => value,
            None => {
                let value = read(text)?;
                text.clone_into(&mut self.text);
                value
            }
        };
        Ok(self.value.insert(value))
    }
}

/// The text search configurations that the rows of a call name in its first argument: by an oid, or by a built-in name.
struct Configs {
    loaded: BTreeMap<i64, Arc<Config>>,
    named: ParseCache<i64>,
}

impl Configs {
    fn new() -> Configs {
        Configs { loaded: BTreeMap::new(), named: ParseCache::new() }
    }

    fn of_row(&mut self, call: &Call, row: usize) -> SqlResult<&Config> {
        let oid = match call.arrays[0].as_string_view_opt() {
            Some(names) => *self.named.read(names.value(row), |name| {
                Config::builtin_oid(name).ok_or_else(|| SqlError::internal("a configuration is not built in"))
            })?,
            None => call.int8(0).value(row),
        };
        let config: &Arc<Config> = match self.loaded.entry(oid) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => new.insert(Config::of(oid, call.time_context.catalog())?),
        };
        Ok(config.as_ref())
    }
}

/// Builds a text from each row's second argument with `make`, under the text search configuration in the first argument.
pub(crate) fn configured(call: &Call, mut make: impl FnMut(&Config, &str, usize) -> SqlResult<String>) -> Result<ArrayRef> {
    let mut configs = Configs::new();
    call.texts(call.strict(|row| make(configs.of_row(call, row)?, call.text(1).value(row), row).map(Some)))
}

/// Computes `<@>` from a configuration, a text and the encoded weights of a query. Consecutive equal weights are decoded once.
fn bm25_scores(call: &Call) -> Result<ArrayRef> {
    let mut configs = Configs::new();
    let mut last: Option<(&[u8], Weights)> = None;
    float8s(call.strict(|row| {
        let bytes = call.bytes(2).value(row);
        let weights = match last.take() {
            Some((known, weights)) if known == bytes => weights,
            _ => Weights::from_bytes(bytes)?,
        };
        let score = weights.score(configs.of_row(call, row)?, call.text(1).value(row));
        last = Some((bytes, weights));
        Ok(Some(f64::from(score)))
    }))
}

fn makers() -> Vec<ScalarUDF> {
    let vector = ResultType::Is(Tsvector);
    let of_text = |call: &Call| configured(call, |config, text, _| Ok(config.vector([text])?.write()));
    let of_document = |call: &Call| {
        configured(call, |config, document, _| {
            let mut strings = vec![];
            strings_of(document.trim_start(), &mut strings);
            Ok(config.vector(strings.iter().map(AsRef::as_ref))?.write())
        })
    };
    let query = |name, run| Function::udf(name, vec![form(&[Any, Text], ResultType::Is(Tsquery), run)]);
    vec![
        Function::udf(
            "to_tsvector",
            vec![costly(&[Any, Text], vector, of_text), form(&[Any, Json], vector, of_document), form(&[Any, Jsonb], vector, of_document)],
        ),
        query("to_tsquery", |call| configured(call, |config, text, _| Ok(config.query(text)?.write()))),
        query("plainto_tsquery", |call| configured(call, |config, text, _| Ok(config.plain_query(text).write()))),
        query("phraseto_tsquery", |call| configured(call, |config, text, _| Ok(config.phrase_query(text).write()))),
        query("websearch_to_tsquery", |call| configured(call, |config, text, _| Ok(config.web_query(text).write()))),
    ]
}

/// Appends the string values of a JSON document to `found`, without object keys.
fn strings_of<'a>(value: &'a str, found: &mut Vec<std::borrow::Cow<'a, str>>) {
    quire_kit::cancel::checkpoint();
    match json::kind(value) {
        json::Kind::String => found.push(json::plain(value)),
        json::Kind::Array => json::items(value).for_each(|item| strings_of(item, found)),
        json::Kind::Object => json::members(value).for_each(|(_, item)| strings_of(item, found)),
        json::Kind::Null | json::Kind::Number | json::Kind::Bool => {}
    }
}

/// Returns the kernels of the text search operators, under PostgreSQL's function names.
fn operators() -> Vec<ScalarUDF> {
    let (vector, query) = (ResultType::Is(Tsvector), ResultType::Is(Tsquery));
    vec![
        Function::udf("ts_match_vq", vec![form(&[Tsvector, Tsquery], ResultType::Is(Kind::Bool), matched)]),
        Function::udf(
            "tsvector_concat",
            vec![form(&[Tsvector, Tsvector], vector, |call| {
                call.texts(each2(call.text(0), call.text(1), |one, other| {
                    Ok(Some(joined(&Vector::read(one)?, &Vector::read(other)?)?.write()))
                }))
            })],
        ),
        Function::udf("tsquery_and", vec![form(&[Tsquery, Tsquery], query, |call| both(call, Node::and))]),
        Function::udf("tsquery_or", vec![form(&[Tsquery, Tsquery], query, |call| both(call, Node::or))]),
        Function::udf(
            "tsquery_phrase",
            vec![
                form(&[Tsquery, Tsquery], query, |call| both(call, |one, other| one.followed_by(1, other))),
                form(&[Tsquery, Tsquery, Int4], query, at_distance),
            ],
        ),
        Function::udf(
            "tsquery_not",
            vec![form(&[Tsquery], query, |call| {
                let not = |query: &str| Ok(Some(Query(Query::read(query)?.0.map(|node| Node::Not(Box::new(node)))).write()));
                call.texts(each1(call.text(0), not))
            })],
        ),
    ]
}

fn matched(call: &Call) -> Result<ArrayRef> {
    let mut last = ParseCache::new();
    bools(call.text(0).iter().zip(call.text(1)).map(|(vector, query)| {
        let Some((vector, query)) = vector.zip(query) else { return Ok(None) };
        Ok(Some(last.read(query, Query::read)?.matches_stored(vector)?))
    }))
}

/// Combines two `tsquery` values with `join`. If one is empty, returns the other.
fn together(one: &str, other: &str, join: impl FnOnce(Node, Node) -> Node) -> SqlResult<Query> {
    Ok(match (Query::read(one)?.0, Query::read(other)?.0) {
        (Some(one), Some(other)) => Query(Some(join(one, other))),
        (one, other) => Query(one.or(other)),
    })
}

fn both(call: &Call, join: fn(Node, Node) -> Node) -> Result<ArrayRef> {
    call.texts(each2(call.text(0), call.text(1), |one, other| Ok(Some(together(one, other, join)?.write()))))
}

fn at_distance(call: &Call) -> Result<ArrayRef> {
    call.texts(each3(call.text(0), call.text(1), call.int4(2), |one, other, distance| {
        let distance = u16::try_from(distance).ok().filter(|distance| *distance <= DISTANCE_MAX).ok_or_else(|| {
            let message = format!("distance in phrase operator must be an integer value between zero and {DISTANCE_MAX} inclusive");
            SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, message)
        })?;
        Ok(Some(together(one, other, |one, other| one.followed_by(distance, other))?.write()))
    }))
}

/// Returns the overload of `length` for `tsvector`: the number of lexemes.
pub(crate) fn length() -> Form {
    form(&[Tsvector], ResultType::Is(Int4), |call| int4s(each1(call.text(0), |vector| Ok(Some(Vector::read(vector)?.0.len() as i32)))))
}

fn of_vectors() -> Vec<ScalarUDF> {
    let vector = ResultType::Is(Tsvector);
    let words = |call: &Call| {
        call.text_lists(each1(call.text(0), |vector| {
            Ok(Some(Vector::read(vector)?.0.into_iter().map(|lexeme| Some(lexeme.word)).collect()))
        }))
    };
    let without_places = |call: &Call| {
        call.texts(each1(call.text(0), |vector| changed(vector, |lexemes| lexemes.iter_mut().for_each(|lexeme| lexeme.places.clear()))))
    };
    vec![
        Function::udf("strip", vec![form(&[Tsvector], vector, without_places)]),
        Function::udf("tsvector_to_array", vec![form(&[Tsvector], ResultType::List(Text), words)]),
        Function::udf("array_to_tsvector", vec![form(&[Array], vector, of_words), form(&[Text], vector, of_words)]),
        Function::udf(
            "setweight",
            vec![
                form(&[Tsvector, Text], vector, weigh),
                form(&[Tsvector, Text, Array], vector, weigh_some),
                form(&[Tsvector, Text, Text], vector, weigh_some),
            ],
        ),
        Function::udf("ts_delete", vec![form(&[Tsvector, Text], vector, without_one), form(&[Tsvector, Array], vector, without)]),
        Function::udf("ts_filter", vec![form(&[Tsvector, Array], vector, filtered), form(&[Tsvector, Text], vector, filtered)]),
    ]
}

fn changed(vector: &str, change: impl FnOnce(&mut Vec<Lexeme>)) -> Row<String> {
    let mut vector = Vector::read(vector)?;
    change(&mut vector.0);
    Ok(Some(vector.write()))
}

fn of_words(call: &Call) -> Result<ArrayRef> {
    let mut words = Paths::of(&call.arrays[0])?;
    call.texts((0..call.rows).map(|row| {
        let Some(words) = words.at(row)? else { return Ok(None) };
        let lexeme = |word: &Option<String>| match word.as_deref() {
            None => Err(SqlError::new(sqlstate::NULL_VALUE_NOT_ALLOWED, "lexeme array may not contain nulls")),
            Some("") => Err(SqlError::new(sqlstate::ZERO_LENGTH_CHARACTER_STRING, "lexeme array may not contain empty strings")),
            Some(word) => Ok(Lexeme { word: word.to_string(), places: vec![] }),
        };
        Ok(Some(Vector::of(words.iter().map(lexeme).collect::<SqlResult<_>>()?)?.write()))
    }))
}

/// Sets the weight `letter` on all positions of the lexemes of a `tsvector` that `is_wanted` accepts.
fn weighted(vector: &str, letter: &str, is_wanted: impl Fn(&str) -> bool) -> Row<String> {
    let first = letter.chars().next();
    let weight = first
        .and_then(weight)
        .ok_or_else(|| SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, format!("unrecognized weight: {}", first.map_or(0, u32::from))))?;
    changed(vector, |lexemes| {
        let wanted = lexemes.iter_mut().filter(|lexeme| is_wanted(&lexeme.word));
        wanted.flat_map(|lexeme| &mut lexeme.places).for_each(|place| place.weight = weight);
    })
}

fn weigh(call: &Call) -> Result<ArrayRef> {
    call.texts(each2(call.text(0), call.text(1), |vector, letter| weighted(vector, letter, |_| true)))
}

fn weigh_some(call: &Call) -> Result<ArrayRef> {
    let letters = call.text(1);
    call.texts(each_path(call, 2, |row, vector, words| {
        let words: HashSet<&str> = words.iter().flatten().map(String::as_str).collect();
        weighted(vector, letters.value(row), |known| words.contains(known))
    })?)
}

fn without_one(call: &Call) -> Result<ArrayRef> {
    call.texts(each2(call.text(0), call.text(1), |vector, word| changed(vector, |lexemes| lexemes.retain(|lexeme| lexeme.word != word))))
}

fn without(call: &Call) -> Result<ArrayRef> {
    call.texts(each_path(call, 1, |_, vector, words| {
        let words: HashSet<&str> = words.iter().flatten().map(String::as_str).collect();
        changed(vector, |lexemes| lexemes.retain(|lexeme| !words.contains(lexeme.word.as_str())))
    })?)
}

/// Computes `ts_filter`: keeps only the positions with the given weights, and the lexemes that have such positions.
fn filtered(call: &Call) -> Result<ArrayRef> {
    call.texts(each_path(call, 1, |_, vector, letters| {
        let number = |letter: &Option<String>| {
            let letter =
                letter.as_deref().ok_or_else(|| SqlError::new(sqlstate::NULL_VALUE_NOT_ALLOWED, "weight array may not contain nulls"))?;
            let number = letter.chars().next().and_then(weight);
            number.ok_or_else(|| SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, format!("unrecognized weight: \"{letter}\"")))
        };
        let weights = letters.iter().map(number).collect::<SqlResult<Vec<_>>>()?;
        changed(vector, |lexemes| {
            lexemes.iter_mut().for_each(|lexeme| lexeme.places.retain(|place| weights.contains(&place.weight)));
            lexemes.retain(|lexeme| !lexeme.places.is_empty());
        })
    })?)
}

fn of_queries() -> Vec<ScalarUDF> {
    let real = ResultType::By(|_| plain(DataType::Float32));
    let nodes = |call: &Call| int4s(each1(call.text(0), |query| Ok(Some(Query::read(query)?.0.map_or(0, |node| node.count()) as i32))));
    vec![
        Function::udf("quire_bm25_score", vec![form(&[Any, Text, Bytea], ResultType::Is(Float8), bm25_scores)]),
        Function::udf("numnode", vec![form(&[Tsquery], ResultType::Is(Int4), nodes)]),
        Function::udf(
            "ts_rank",
            vec![
                form(&[Tsvector, Tsquery], real, |call| ranked(call, 0, rank)),
                form(&[Tsvector, Tsquery, Int4], real, |call| ranked(call, 0, rank)),
                form(&[Array, Tsvector, Tsquery], real, |call| ranked(call, 1, rank)),
                form(&[Array, Tsvector, Tsquery, Int4], real, |call| ranked(call, 1, rank)),
            ],
        ),
        Function::udf(
            "ts_rank_cd",
            vec![
                form(&[Tsvector, Tsquery], real, |call| ranked(call, 0, rank_by_covers)),
                form(&[Tsvector, Tsquery, Int4], real, |call| ranked(call, 0, rank_by_covers)),
                form(&[Array, Tsvector, Tsquery], real, |call| ranked(call, 1, rank_by_covers)),
                form(&[Array, Tsvector, Tsquery, Int4], real, |call| ranked(call, 1, rank_by_covers)),
            ],
        ),
        Function::udf(
            "ts_headline",
            vec![
                form(&[Any, Text, Tsquery], ResultType::Is(Text), headlines),
                form(&[Any, Text, Tsquery, Text], ResultType::Is(Text), headlines),
                form(&[Any, Json, Tsquery], ResultType::Is(Json), headlines),
                form(&[Any, Json, Tsquery, Text], ResultType::Is(Json), headlines),
                form(&[Any, Jsonb, Tsquery], ResultType::Is(Jsonb), headlines),
                form(&[Any, Jsonb, Tsquery, Text], ResultType::Is(Jsonb), headlines),
            ],
        ),
    ]
}

fn headlines(call: &Call) -> Result<ArrayRef> {
    let (mut queries, mut options, result) = (ParseCache::new(), ParseCache::new(), SqlType::of_field(call.returns));
    configured(call, |config, document, row| {
        let options = options.read(if call.arrays.len() > 3 { call.text(3).value(row) } else { "" }, Options::read)?;
        let query = queries.read(call.text(2).value(row), Query::read)?;
        let of_text = |text: &str| headline(config, text, query, options);
        match result {
            Some(SqlType::Json) => Ok(with_strings_changed(document.trim(), &of_text)),
            Some(SqlType::Jsonb) => json::canonical(&with_strings_changed(document, &of_text)),
            _ => Ok(of_text(document)),
        }
    })
}

/// Writes a JSON document without white space, and with each string value replaced by what `change` makes of it.
fn with_strings_changed(value: &str, change: &dyn Fn(&str) -> String) -> String {
    quire_kit::cancel::checkpoint();
    match json::kind(value) {
        json::Kind::String => json::quoted(&change(&json::plain(value))),
        json::Kind::Array => {
            format!("[{}]", json::items(value).map(|item| with_strings_changed(item, change)).collect::<Vec<_>>().join(","))
        }
        json::Kind::Object => {
            let members = json::members(value)
                .map(|(key, item)| format!("{}:{}", json::quoted(&json::plain(key)), with_strings_changed(item, change)));
            format!("{{{}}}", members.collect::<Vec<_>>().join(","))
        }
        json::Kind::Null | json::Kind::Number | json::Kind::Bool => value.to_string(),
    }
}

/// A text search ranking function: it scores a document for a query, given the four weights and the normalization flags.
type Rank = fn(&[f32; 4], &Vector, &Query, i32) -> f32;

/// Computes `ts_rank` or `ts_rank_cd`. `vector` is the index of the `tsvector` argument: 1 if an array of weights precedes it, otherwise 0.
fn ranked(call: &Call, vector: usize, rank: Rank) -> Result<ArrayRef> {
    let mut worths = (vector > 0).then(|| Paths::of(&call.arrays[0])).transpose()?;
    let method = call.arrays.get(vector + 2).map(|method| cast(method, &DataType::Int32)).transpose()?;
    let (vectors, queries) = (call.text(vector), call.text(vector + 1));
    let mut last = ParseCache::new();
    let mut row = |row: usize| {
        if call.arrays.iter().any(|array| array.is_null(row)) {
            return Ok(None);
        }
        let worth = match &mut worths {
            Some(worths) => worth(worths.at(row)?.unwrap_or_default())?,
            None => DEFAULT_WEIGHTS,
        };
        let method = method.as_ref().map_or(0, |method| method.as_primitive::<Int32Type>().value(row));
        Ok(Some(rank(&worth, &Vector::read(vectors.value(row))?, last.read(queries.value(row), Query::read)?, method)))
    };
    let ranks = wanted((0..call.rows).map(&mut row)).collect::<SqlResult<Float32Array>>();
    Ok(Arc::new(ranks.map_err(sql_error)?))
}

/// Parses the ranking weights for D, C, B and A. A negative number selects the default weight.
fn worth(given: &[Option<String>]) -> SqlResult<[f32; 4]> {
    if given.len() < DEFAULT_WEIGHTS.len() {
        return Err(SqlError::new(sqlstate::ARRAY_SUBSCRIPT_ERROR, "array of weight is too short"));
    }
    let mut worth = DEFAULT_WEIGHTS;
    for (worth, given) in worth.iter_mut().zip(given) {
        let given =
            given.as_deref().ok_or_else(|| SqlError::new(sqlstate::NULL_VALUE_NOT_ALLOWED, "array of weight must not contain nulls"))?;
        let given: f32 = given.parse().map_err(|_| {
            SqlError::new(sqlstate::INVALID_TEXT_REPRESENTATION, format!("invalid input syntax for type real: \"{given}\""))
        })?;
        if given > 1.0 {
            return Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, "weight out of range"));
        }
        *worth = if given < 0.0 { *worth } else { given };
    }
    Ok(worth)
}
