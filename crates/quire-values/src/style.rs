//! How a session writes values and in what order it reads a date's numbers: `datestyle`, `intervalstyle`, `extra_float_digits` and
//! `bytea_output`.

/// The form of dates and timestamps.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, serde::Serialize, serde::Deserialize)]
pub enum DateForm {
    #[default]
    Iso,
    Sql,
    Postgres,
    German,
}

/// Which number of a date comes first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, serde::Serialize, serde::Deserialize)]
pub enum DateOrder {
    #[default]
    Mdy,
    Dmy,
    Ymd,
}

/// The form of intervals.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, serde::Serialize, serde::Deserialize)]
pub enum IntervalForm {
    #[default]
    Postgres,
    PostgresVerbose,
    SqlStandard,
    Iso8601,
}

/// The form of bytea.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, serde::Serialize, serde::Deserialize)]
pub enum BytesForm {
    #[default]
    Hex,
    Escape,
}

/// What a session's settings say of the text forms of values. The default is what Postgres' parameters are without SET.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, serde::Serialize, serde::Deserialize)]
pub struct Style {
    /// `datestyle`, both halves.
    pub dates: DateForm,
    /// In what order a date's numbers are read, and written where the form leaves that open.
    pub order: DateOrder,
    /// `intervalstyle`
    pub intervals: IntervalForm,
    /// Above 0 floats have the digits that tell them apart, else so many more than the 6 or 15 that are sure.
    pub extra_float_digits: i32,
    /// `bytea_output`
    pub bytes: BytesForm,
    /// `quire.strict_sql`: only PostgreSQL's syntax of regular expressions is read, and `json` within other values is not compared.
    pub strict_sql: bool,
}

impl Default for Style {
    fn default() -> Style {
        Style {
            dates: DateForm::Iso,
            order: DateOrder::Mdy,
            intervals: IntervalForm::Postgres,
            extra_float_digits: 1,
            bytes: BytesForm::Hex,
            strict_sql: false,
        }
    }
}

impl Style {
    /// The style after `SET datestyle = value`: a value may say one half of it only. `None` for no value of it.
    pub fn with_dates(self, value: &str) -> Option<Style> {
        let (dates, order) = date_parts((self.dates, self.order), value)?;
        Some(Style { dates, order, ..self })
    }

    /// `datestyle`, as SHOW gives it.
    pub fn shown_dates(self) -> String {
        let form = match self.dates {
            DateForm::Iso => "ISO",
            DateForm::Sql => "SQL",
            DateForm::Postgres => "Postgres",
            DateForm::German => "German",
        };
        let order = match self.order {
            DateOrder::Mdy => "MDY",
            DateOrder::Dmy => "DMY",
            DateOrder::Ymd => "YMD",
        };
        format!("{form}, {order}")
    }
}

fn date_parts(mut before: (DateForm, DateOrder), value: &str) -> Option<(DateForm, DateOrder)> {
    let (mut form, mut order) = (None, None);
    for word in value.split(',').filter(|_| !value.trim().is_empty()) {
        let word = word.trim().trim_matches('"').to_ascii_lowercase();
        let begins = |start: &str| word.starts_with(start);
        let (new_form, new_order) = match word.as_str() {
            "iso" => (Some(DateForm::Iso), None),
            "sql" => (Some(DateForm::Sql), None),
            "german" => (Some(DateForm::German), None),
            "ymd" => (None, Some(DateOrder::Ymd)),
            "dmy" => (None, Some(DateOrder::Dmy)),
            "mdy" | "us" => (None, Some(DateOrder::Mdy)),
            // For the half that nothing beside it says.
            "default" => {
                before = (DateForm::Iso, DateOrder::Mdy);
                continue;
            }
            _ if begins("postgres") => (Some(DateForm::Postgres), None),
            _ if begins("euro") => (None, Some(DateOrder::Dmy)),
            _ if begins("noneuro") => (None, Some(DateOrder::Mdy)),
            _ => return None,
        };
        // Two that say different things are no value.
        if new_form.is_some_and(|new| form.is_some_and(|old| old != new))
            || new_order.is_some_and(|new| order.is_some_and(|old| old != new))
        {
            return None;
        }
        form = new_form.or(form);
        order = new_order.or(order);
    }
    // Germans write the day first.
    let order = order.or((form == Some(DateForm::German)).then_some(DateOrder::Dmy));
    Some((form.unwrap_or(before.0), order.unwrap_or(before.1)))
}

#[cfg(test)]
mod tests {
    use super::Style;

    #[test]
    fn a_date_style_may_say_one_half() {
        let before = |text: &str| Style::default().with_dates(text).unwrap_or_default();
        let after = |text: &str, value: &str| before(text).with_dates(value).map(Style::shown_dates).unwrap_or_default();
        assert_eq!(after("ISO, MDY", "dmy"), "ISO, DMY");
        assert_eq!(after("ISO, DMY", "SQL"), "SQL, DMY");
        assert_eq!(after("ISO, MDY", "German"), "German, DMY");
        assert_eq!(after("ISO, MDY", "German, YMD"), "German, YMD");
        assert_eq!(after("SQL, DMY", "iso, European"), "ISO, DMY");
        assert_eq!(after("SQL, DMY", "default"), "ISO, MDY");
        assert_eq!(after("SQL, YMD", "default, dmy"), "ISO, DMY");
        assert_eq!(after("SQL, DMY", ""), "SQL, DMY");
        assert_eq!(after("SQL, DMY", "PostgreSQL,US"), "Postgres, MDY");
        for wrong in [",", "iso, sql", "dmy, ymd", "french"] {
            assert_eq!(Style::default().with_dates(wrong), None, "{wrong}");
        }
    }
}
