//! A run-time parameter: what values it takes, when it may be set, and how its values are shown.

use quire_error::{SqlError, sqlstate};
use quire_syntax::option_values::parse_boolean;
use quire_types::text_search::builtin_configurations;
use quire_values::encodings::Encoding;

pub(crate) const INT_MAX: i64 = i32::MAX as i64;

/// The definition of a run-time parameter: its name, default, allowed values and who may set it.
pub struct Parameter {
    /// The parameter's name in lower case.
    pub name: &'static str,
    pub default: &'static str,
    /// Whether the client is told of changes, by a ParameterStatus message.
    pub(crate) reported: bool,
    pub kind: Kind,
    pub context: Context,
    /// Whether Quire implements the parameter, ignores it, or accepts only its default.
    pub support: Support,
    /// The parameter's description, as a sentence. For an ignored parameter, the end of a sentence on what it does in PostgreSQL. Empty for
    /// the parameters from PostgreSQL's table.
    pub about: &'static str,
}

/// How far Quire supports a run-time parameter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Support {
    /// Setting the run-time parameter gives no notice: either its value takes effect, or it concerns something that Quire lacks and that
    /// needs no mention.
    Implemented,
    /// The parameter tunes something that Quire does not have. A client that sets it gets a notice.
    Ignored,
    /// Only the parameter's default is accepted, since other values ask for a behaviour that Quire does not have.
    DefaultOnly,
}

/// When and by whom a parameter may be set, as in `pg_settings.context`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Context {
    Internal,
    Postmaster,
    Sighup,
    SuperuserBackend,
    Backend,
    Superuser,
    User,
}

impl Context {
    pub fn name(self) -> &'static str {
        match self {
            Context::Internal => "internal",
            Context::Postmaster => "postmaster",
            Context::Sighup => "sighup",
            Context::SuperuserBackend => "superuser-backend",
            Context::Backend => "backend",
            Context::Superuser => "superuser",
            Context::User => "user",
        }
    }

    pub(crate) fn named(name: &str) -> Option<Context> {
        use Context::{Backend, Internal, Postmaster, Sighup, Superuser, SuperuserBackend, User};
        [Internal, Postmaster, Sighup, SuperuserBackend, Backend, Superuser, User].into_iter().find(|context| context.name() == name)
    }
}

/// The type of a run-time parameter's values.
pub enum Kind {
    /// A parameter value that is a short text of printable characters, since it appears in logs and views.
    Name,
    /// A parameter value that may be any text.
    Text,
    /// The parameter's value is a role name, which each statement looks up again.
    Role,
    /// A boolean: `on`, `off` or one of their other spellings.
    Bool,
    /// An integer between a minimum and a maximum, in a unit.
    Int(i64, i64, Unit),
    /// A floating-point number between a minimum and a maximum, in a unit.
    Real(f64, f64, Unit),
    /// The parameter's value is one of these words.
    OneOf(&'static [&'static str]),
    /// A date output format, an order of day, month and year, or both.
    DateStyle,
    /// The name of a client encoding.
    Encoding,
    TimeZone,
    /// A parameter value that names a past state of the database, by a time or an LSN.
    Point,
    /// A comma-separated list of schema names.
    Schemas,
    /// A boolean that must stay off. Holds the error message for an attempt to turn it on.
    Off(&'static str),
    /// A parameter that cannot be set.
    ReadOnly,
}

/// The unit of a numeric run-time parameter.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Unit {
    None,
    Bytes,
    Kilobytes,
    Megabytes,
    /// A run-time parameter's unit: pages of eight kilobytes.
    Pages,
    Milliseconds,
    Seconds,
    Minutes,
    /// A unit of a run-time parameter that is accepted on input, but that SHOW does not print.
    Bare(&'static Unit),
}

impl Parameter {
    /// Returns the parameter's name in the capitalization that clients expect, such as `DateStyle`.
    pub fn shown_name(&self) -> &'static str {
        match self.name {
            "datestyle" => "DateStyle",
            "timezone" => "TimeZone",
            "intervalstyle" => "IntervalStyle",
            other => other,
        }
    }

    /// Builds the error 22023 for an invalid value of this parameter.
    pub(crate) fn invalid(&self, value: &str) -> SqlError {
        SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, format!("invalid value for parameter \"{}\": \"{value}\"", self.shown_name()))
    }

    /// Whether the parameter is a list, which SET accepts with commas.
    pub fn is_list(&self) -> bool {
        matches!(self.kind, Kind::Schemas | Kind::DateStyle)
    }

    /// Fails with 55P02 if the parameter's context lets no session change it.
    pub fn check_changeable(&self) -> Result<(), SqlError> {
        let why = match self.context {
            Context::Superuser | Context::User => return Ok(()),
            Context::Internal => "cannot be changed",
            Context::Postmaster => "cannot be changed without restarting the server",
            Context::Sighup => "cannot be changed now",
            Context::SuperuserBackend | Context::Backend => "cannot be set after connection start",
        };
        Err(SqlError::new(sqlstate::CANT_CHANGE_RUNTIME_PARAM, format!("parameter \"{}\" {why}", self.name)))
    }

    /// Validates and normalizes a parameter's value: numbers in its unit, words in their canonical spelling. Fails with 22023 for an
    /// invalid value. Values that depend on the session (`datestyle`) are validated there.
    pub fn check(&self, value: &str) -> Result<String, SqlError> {
        let value = self.normalized(value)?;
        if self.support == Support::DefaultOnly && !value.eq_ignore_ascii_case(self.default) {
            let error = SqlError::new(
                sqlstate::FEATURE_NOT_SUPPORTED,
                format!("value \"{value}\" of parameter \"{}\" is not supported", self.name),
            );
            return Err(error.with_hint("Quire supports only the default of this parameter."));
        }
        Ok(value)
    }

    fn normalized(&self, value: &str) -> Result<String, SqlError> {
        match &self.kind {
            Kind::DateStyle | Kind::Point => Ok(value.trim().to_string()),
            Kind::Name => Ok(printable(value)),
            Kind::Text if self.name == TEXT_SEARCH_CONFIG && builtin_configurations().any(|(_, name)| name == value) => {
                Ok(format!("pg_catalog.{value}"))
            }
            Kind::Role | Kind::Text | Kind::ReadOnly => Ok(value.to_string()),
            Kind::Bool => self.switch(value).map(str::to_string),
            Kind::Off(why) => match self.switch(value)? {
                "off" => Ok("off".into()),
                _ => Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, *why)),
            },
            Kind::Int(min, max, unit) => self.whole(value, *min, *max, *unit).map(|number| number.to_string()),
            Kind::Real(min, max, unit) => {
                let number = value.trim().parse::<f64>().or_else(|_| self.in_unit(value, *unit))?;
                self.within(Real(number), Real(*min), Real(*max), unit.name())?;
                Ok(number.to_string())
            }
            Kind::OneOf(allowed) => {
                let lower = value.trim().to_lowercase();
                let lower = if lower == "debug" && allowed.contains(&"debug2") { "debug2".to_string() } else { lower };
                if let Some(word) = allowed.iter().copied().find(|word| word.eq_ignore_ascii_case(&lower)) {
                    return Ok(word.into());
                }
                // `on` and `off` among them have the spellings of a switch.
                if let Some(word) = self.switch(&lower).ok().filter(|word| allowed.contains(word)) {
                    return Ok(word.into());
                }
                Err(self.invalid(value).with_hint(format!("Available values: {}.", allowed.join(", "))))
            }
            Kind::Encoding => self.encoding(value),
            Kind::TimeZone => crate::time_zone::named(value.trim()).ok_or_else(|| self.invalid(value)),
            Kind::Schemas => match names_in(value) {
                Some(_) => Ok(value.to_string()),
                None => Err(self.invalid(value).with_detail("List syntax is invalid.")),
            },
        }
    }

    /// Normalizes any spelling of a boolean to `on` or `off`.
    fn switch(&self, value: &str) -> Result<&'static str, SqlError> {
        match parse_boolean(value.trim()) {
            Some(true) => Ok("on"),
            Some(false) => Ok("off"),
            None => Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, format!("parameter \"{}\" requires a Boolean value", self.name))),
        }
    }

    fn within<T: PartialOrd + std::fmt::Display>(&self, number: T, min: T, max: T, unit: &str) -> Result<(), SqlError> {
        if number >= min && number <= max {
            return Ok(());
        }
        let number = if unit.is_empty() { number.to_string() } else { format!("{number} {unit}") };
        Err(SqlError::new(
            sqlstate::INVALID_PARAMETER_VALUE,
            format!("{number} is outside the valid range for parameter \"{}\" ({min} .. {max})", self.name),
        ))
    }

    /// Parses a number with an optional unit, and converts it to the parameter's unit.
    fn in_unit(&self, value: &str, unit: Unit) -> Result<f64, SqlError> {
        let text = value.trim();
        let digits = text.find(|c: char| !(c.is_ascii_digit() || matches!(c, '.' | '-' | '+'))).unwrap_or(text.len());
        let (number, suffix) = (text[..digits].parse::<f64>(), text[digits..].trim());
        let size = if suffix.is_empty() { Some(1.0) } else { unit.sizes().iter().find(|(name, _)| *name == suffix).map(|(_, size)| *size) };
        let (Ok(number), Some(size)) = (number, size) else {
            let error = self.invalid(value);
            return Err(match unit.valid() {
                Some(valid) if number_is_fine(&text[..digits]) => error.with_hint(format!("Valid units for this parameter are {valid}.")),
                _ => error,
            });
        };
        Ok(number * size)
    }

    fn whole(&self, value: &str, min: i64, max: i64, unit: Unit) -> Result<i64, SqlError> {
        let number = self.in_unit(value, unit)?.round_ties_even();
        if number.abs() > 1e15 {
            return Err(self.invalid(value).with_hint("Value exceeds integer range."));
        }
        self.within(number as i64, min, max, unit.name()).map(|()| number as i64)
    }

    fn encoding(&self, value: &str) -> Result<String, SqlError> {
        let encoding = Encoding::named(value).ok_or_else(|| self.invalid(value))?;
        encoding.decoder()?;
        Ok(encoding.name().to_string())
    }

    /// Formats a normalized value as SHOW prints it: numbers in their largest whole unit.
    pub fn shown(&self, value: String) -> String {
        let (Kind::Int(.., unit) | Kind::Real(.., unit)) = &self.kind else { return value };
        let Some(number) = value.parse::<f64>().ok().filter(|number| *number > 0.0 && !matches!(unit, Unit::Bare(_))) else { return value };
        let mut counts = unit.sizes().iter().map(|(name, size)| (name, number / size));
        counts.find(|(_, count)| count.fract() == 0.0).map_or(value, |(name, count)| format!("{count}{name}"))
    }

    /// Returns the parameter's description for `pg_settings`.
    pub fn description(&self) -> String {
        match self.support {
            Support::Implemented => self.about.to_string(),
            Support::Ignored if self.about.is_empty() => "Has no effect in Quire.".to_string(),
            Support::Ignored => format!("Has no effect; in PostgreSQL it {}.", self.about),
            Support::DefaultOnly => "Quire supports only the default.".to_string(),
        }
    }

    /// Returns the parameter's default as SHOW prints it.
    pub fn shown_default(&self) -> String {
        self.shown(self.default.to_string())
    }

    /// Describes the parameter's allowed values in words.
    pub fn values(&self) -> String {
        match &self.kind {
            _ if self.context == Context::Postmaster => "cannot be set".into(),
            Kind::Text => "text".into(),
            Kind::Name => "text of up to 63 bytes".into(),
            Kind::Role => "name of a role".into(),
            Kind::Bool => "on, off".into(),
            Kind::Off(_) => "off".into(),
            Kind::Int(min, max, unit) => {
                let range = if *max >= INT_MAX { format!("{min} or more") } else { format!("{min} to {max}") };
                let unit = unit.name();
                if unit.is_empty() { range } else { format!("{range}, in {unit}") }
            }
            Kind::Real(min, max, _) => format!("{} to {}", Real(*min), Real(*max)),
            Kind::OneOf(words) => {
                let shown = |word: &&str| if word.is_empty() { "''".to_string() } else { word.to_string() };
                words.iter().map(shown).collect::<Vec<_>>().join(", ")
            }
            Kind::DateStyle => "ISO, SQL, Postgres or German; MDY, DMY or YMD; or one of each".into(),
            Kind::Encoding => "a name of PostgreSQL, such as UTF8, LATIN1 or WIN1252".into(),
            Kind::TimeZone => "a time zone's name, or hours east of UTC".into(),
            Kind::Point => "a time, or lsn and a number".into(),
            Kind::Schemas => "names of schemas with commas between them".into(),
            Kind::ReadOnly => "cannot be set".into(),
        }
    }

    /// Returns the parameter's type for `pg_settings.vartype`.
    pub fn vartype(&self) -> &'static str {
        match self.kind {
            Kind::Bool | Kind::Off(_) => "bool",
            Kind::Int(..) => "integer",
            Kind::Real(..) => "real",
            Kind::OneOf(_) => "enum",
            _ => "string",
        }
    }

    pub fn bounds(&self) -> Option<(String, String)> {
        match &self.kind {
            Kind::Int(min, max, _) => Some((min.to_string(), max.to_string())),
            Kind::Real(min, max, _) => Some((Real(*min).to_string(), Real(*max).to_string())),
            _ => None,
        }
    }

    /// Returns the parameter's unit for `pg_settings.unit`, if it has one.
    pub fn unit(&self) -> Option<&'static str> {
        match &self.kind {
            Kind::Int(.., unit) | Kind::Real(.., unit) => Some(unit.name()).filter(|name| !name.is_empty()),
            _ => None,
        }
    }
}

/// A number that is shown as PostgreSQL shows the bounds of a parameter: with an exponent from a million on.
#[derive(PartialEq, PartialOrd)]
struct Real(f64);

impl std::fmt::Display for Real {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match format!("{:e}", self.0).split_once('e') {
            Some((digits, exponent)) if self.0.abs() >= 1e6 => write!(f, "{digits}e+{exponent:0>2}"),
            _ => write!(f, "{}", self.0),
        }
    }
}

fn number_is_fine(digits: &str) -> bool {
    digits.parse::<f64>().is_ok()
}

impl Unit {
    pub(crate) fn named(name: &str) -> Option<Unit> {
        use Unit::{Bytes, Kilobytes, Megabytes, Milliseconds, Minutes, Pages, Seconds};
        [Unit::None, Bytes, Kilobytes, Megabytes, Pages, Milliseconds, Seconds, Minutes].into_iter().find(|unit| unit.name() == name)
    }

    fn name(self) -> &'static str {
        match self {
            Unit::None => "",
            Unit::Bytes => "B",
            Unit::Kilobytes => "kB",
            Unit::Megabytes => "MB",
            Unit::Pages => "8kB",
            Unit::Milliseconds => "ms",
            Unit::Seconds => "s",
            Unit::Minutes => "min",
            Unit::Bare(unit) => unit.name(),
        }
    }

    /// Returns the units in which a value may be written, largest first, each with its size in this unit.
    fn sizes(self) -> &'static [(&'static str, f64)] {
        match self {
            Unit::None => &[],
            Unit::Kilobytes => &[("TB", 1_073_741_824.0), ("GB", 1_048_576.0), ("MB", 1024.0), ("kB", 1.0), ("B", 1.0 / 1024.0)],
            Unit::Bytes => &[("TB", 1_099_511_627_776.0), ("GB", 1_073_741_824.0), ("MB", 1_048_576.0), ("kB", 1024.0), ("B", 1.0)],
            Unit::Megabytes => &[("TB", 1_048_576.0), ("GB", 1024.0), ("MB", 1.0), ("kB", 1.0 / 1024.0), ("B", 1.0 / 1_048_576.0)],
            Unit::Pages => &[("TB", 134_217_728.0), ("GB", 131_072.0), ("MB", 128.0), ("kB", 0.125), ("B", 0.125 / 1024.0)],
            Unit::Milliseconds => &[("d", 86_400_000.0), ("h", 3_600_000.0), ("min", 60_000.0), ("s", 1000.0), ("ms", 1.0), ("us", 0.001)],
            Unit::Seconds => &[("d", 86_400.0), ("h", 3600.0), ("min", 60.0), ("s", 1.0), ("ms", 0.001), ("us", 0.000_001)],
            Unit::Minutes => &[("d", 1440.0), ("h", 60.0), ("min", 1.0), ("s", 1.0 / 60.0), ("ms", 1.0 / 60e3), ("us", 1.0 / 60e6)],
            Unit::Bare(unit) => unit.sizes(),
        }
    }

    fn valid(self) -> Option<&'static str> {
        match self {
            Unit::None => None,
            Unit::Bytes | Unit::Kilobytes | Unit::Megabytes | Unit::Pages => Some("\"B\", \"kB\", \"MB\", \"GB\", and \"TB\""),
            Unit::Milliseconds | Unit::Seconds | Unit::Minutes => Some("\"us\", \"ms\", \"s\", \"min\", \"h\", and \"d\""),
            Unit::Bare(unit) => unit.valid(),
        }
    }
}

/// Truncates a value to 63 bytes, and replaces each byte that is not printable ASCII with a question mark.
fn printable(value: &str) -> String {
    let bytes = value.bytes().take(63);
    bytes.map(|byte| if (b' '..=b'~').contains(&byte) { char::from(byte) } else { '?' }).collect()
}

/// Parses a comma-separated list of identifiers, folding unquoted ones to lower case. Returns `None` for invalid syntax.
pub fn names_in(list: &str) -> Option<Vec<String>> {
    let mut names = vec![];
    let mut rest = list.trim();
    if rest.is_empty() {
        return Some(names);
    }
    loop {
        if let Some(quoted) = rest.strip_prefix('"') {
            let mut name = String::new();
            let mut chars = quoted.char_indices().peekable();
            let end = loop {
                match chars.next()? {
                    (_, '"') if chars.next_if(|(_, c)| *c == '"').is_some() => name.push('"'),
                    (at, '"') => break at + 1,
                    (_, c) => name.push(c),
                }
            };
            names.push(name);
            rest = quoted[end..].trim_start();
        } else {
            let end = rest.find(|c: char| c == ',' || c.is_whitespace()).unwrap_or(rest.len());
            if end == 0 {
                return None;
            }
            names.push(rest[..end].to_lowercase());
            rest = rest[end..].trim_start();
        }
        match rest.strip_prefix(',') {
            Some(more) => rest = more.trim_start(),
            None if rest.is_empty() => return Some(names),
            None => return None,
        }
    }
}

/// The name of the parameter for the default text search configuration.
pub const TEXT_SEARCH_CONFIG: &str = "default_text_search_config";
