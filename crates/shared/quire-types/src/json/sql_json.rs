//! The constructs of SQL/JSON and their clauses, in the form in which the parser, the binder and the kernels pass them on.
//!
//! A bound construct is a call of an internal function. A constructor's arguments are its [`JsonOptions`], a NULL of the type after
//! RETURNING, and its values. The arguments of a construct with a path are the document and a list of entries, of [`ENTRY_WIDTH`] each.

/// The number of arguments in an entry: its options, its name, the name of the result's storage type, a variable's value or a NULL of
/// the result's type, its path, and its defaults for ON EMPTY and ON ERROR.
pub const ENTRY_WIDTH: usize = 7;
/// The internal function that stands for FORMAT JSON after a value.
pub const FORMATTED: &str = "quire_sql_json_formatted";
/// The internal function that converts the result of an SQL/JSON construct to the type after RETURNING.
pub const RETURNED: &str = "quire_sql_json_returned";

/// A construct of SQL/JSON.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JsonFunction {
    Json,
    Scalar,
    Serialize,
    Object,
    Array,
    ObjectAgg,
    ArrayAgg,
    Exists,
    Value,
    Query,
    Table,
    /// The predicate IS JSON.
    Is,
}

const PREFIX: &str = "quire_sql_";
/// The SQL/JSON constructs with their internal functions, in the order of their declaration.
const FUNCTIONS: [(JsonFunction, &str); 12] = [
    (JsonFunction::Json, "quire_sql_json"),
    (JsonFunction::Scalar, "quire_sql_json_scalar"),
    (JsonFunction::Serialize, "quire_sql_json_serialize"),
    (JsonFunction::Object, "quire_sql_json_object"),
    (JsonFunction::Array, "quire_sql_json_array"),
    (JsonFunction::ObjectAgg, "quire_sql_json_objectagg"),
    (JsonFunction::ArrayAgg, "quire_sql_json_arrayagg"),
    (JsonFunction::Exists, "quire_sql_json_exists"),
    (JsonFunction::Value, "quire_sql_json_value"),
    (JsonFunction::Query, "quire_sql_json_query"),
    (JsonFunction::Table, "quire_sql_json_table"),
    (JsonFunction::Is, "quire_sql_is_json"),
];

impl JsonFunction {
    /// Returns the name of the internal function that computes the construct.
    pub fn internal_name(self) -> &'static str {
        FUNCTIONS[self as usize].1
    }

    /// Returns the construct's keyword in lower case.
    pub fn name(self) -> &'static str {
        &self.internal_name()[PREFIX.len()..]
    }

    /// Finds a construct by its keyword, ignoring case.
    pub fn named(word: &str) -> Option<JsonFunction> {
        FUNCTIONS.iter().map(|(function, _)| *function).find(|function| function.name().eq_ignore_ascii_case(word))
    }

    /// Finds the construct that an internal function computes.
    pub fn computed_by(name: &str) -> Option<JsonFunction> {
        JsonFunction::named(name.strip_prefix(PREFIX)?)
    }
}

/// A keyword of an SQL/JSON construct, or the kind of one of its entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JsonOption {
    /// The entry selects a scalar, as JSON_VALUE does.
    Value,
    /// The entry selects JSON, as JSON_QUERY does. For JSON_ARRAY, the elements come from a query.
    Query,
    Exists,
    Ordinality,
    /// The entry is a path of JSON_TABLE that selects rows. Its columns follow, up to an entry with `End`.
    Rows,
    End,
    Passing,
    Format,
    Utf8,
    /// The encoding is UTF16 or UTF32.
    WideEncoding,
    AbsentOnNull,
    NullOnNull,
    UniqueKeys,
    ConditionalWrapper,
    UnconditionalWrapper,
    KeepQuotes,
    OmitQuotes,
    Scalar,
    Array,
    Object,
}

/// The case for which an SQL/JSON construct names a behavior: ON EMPTY or ON ERROR.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JsonEvent {
    Empty,
    Error,
}

impl JsonEvent {
    pub const ALL: [JsonEvent; 2] = [JsonEvent::Empty, JsonEvent::Error];

    pub fn words(self) -> &'static str {
        if self == JsonEvent::Empty { "ON EMPTY" } else { "ON ERROR" }
    }

    /// Returns the lowest of the four bits that hold the event's behavior in [`JsonOptions`].
    fn shift(self) -> u32 {
        32 + 4 * self as u32
    }
}

/// What an SQL/JSON construct does ON EMPTY or ON ERROR.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JsonBehavior {
    Error,
    Null,
    True,
    False,
    Unknown,
    EmptyArray,
    EmptyObject,
    Default,
}

impl JsonBehavior {
    /// The behaviors with their keywords, in the order of their declaration.
    pub const ALL: [(JsonBehavior, &str); 8] = [
        (JsonBehavior::Error, "ERROR"),
        (JsonBehavior::Null, "NULL"),
        (JsonBehavior::True, "TRUE"),
        (JsonBehavior::False, "FALSE"),
        (JsonBehavior::Unknown, "UNKNOWN"),
        (JsonBehavior::EmptyArray, "EMPTY ARRAY"),
        (JsonBehavior::EmptyObject, "EMPTY OBJECT"),
        (JsonBehavior::Default, "DEFAULT"),
    ];

    pub fn words(self) -> &'static str {
        JsonBehavior::ALL[self as usize].1
    }
}

/// The keywords and behaviors of an SQL/JSON construct or of one of its entries, as the bits of a `bigint`. They are never stored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct JsonOptions(pub i64);

impl JsonOptions {
    pub fn has(self, option: JsonOption) -> bool {
        self.0 & (1 << option as u32) != 0
    }

    pub fn set(&mut self, option: JsonOption) {
        self.0 |= 1 << option as u32;
    }

    pub fn has_wrapper(self) -> bool {
        self.has(JsonOption::ConditionalWrapper) || self.has(JsonOption::UnconditionalWrapper)
    }

    /// Returns the behavior that is written for an event.
    pub fn behavior(self, event: JsonEvent) -> Option<JsonBehavior> {
        let place = ((self.0 >> event.shift()) & 15) as usize;
        JsonBehavior::ALL.get(place.checked_sub(1)?).map(|(behavior, _)| *behavior)
    }

    /// Sets the behavior for an event that has none yet.
    pub fn set_behavior(&mut self, event: JsonEvent, behavior: JsonBehavior) {
        self.0 |= (behavior as i64 + 1) << event.shift();
    }
}
