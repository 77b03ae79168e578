//! The settings that control how a session formats values and orders a date's fields: `datestyle`, `intervalstyle`, `extra_float_digits`
//! and `bytea_output`.

/// The output format of dates and timestamps: the first part of `datestyle`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, serde::Serialize, serde::Deserialize)]
pub enum DateForm {
    #[default]
    Iso,
    Sql,
    Postgres,
    German,
}

/// The order of day, month and year in dates: the second part of `datestyle`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, serde::Serialize, serde::Deserialize)]
pub enum DateOrder {
    #[default]
    Mdy,
    Dmy,
    Ymd,
}

/// The output format of intervals: the setting `intervalstyle`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, serde::Serialize, serde::Deserialize)]
pub enum IntervalForm {
    #[default]
    Postgres,
    PostgresVerbose,
    SqlStandard,
    Iso8601,
}

/// The output format of `bytea`: the setting `bytea_output`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, serde::Serialize, serde::Deserialize)]
pub enum BytesForm {
    #[default]
    Hex,
    Escape,
}

/// A session's settings for the text formats of values. The default equals PostgreSQL's default settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, serde::Serialize, serde::Deserialize)]
pub struct Style {
    /// The output format of dates, from the setting `datestyle`.
    pub dates: DateForm,
    /// The order in which a date's numbers are parsed, and written if the format does not fix it.
    pub order: DateOrder,
    /// The output format of intervals, from the setting `intervalstyle`.
    pub intervals: IntervalForm,
    /// The setting `extra_float_digits`. Above 0, floats have the shortest digits that round-trip. Otherwise it is added to the 6 or 15
    /// significant digits.
    pub extra_float_digits: i32,
    /// The output format of `bytea`, from the setting `bytea_output`.
    pub bytes: BytesForm,
    /// The setting `quire.strict_sql`: only PostgreSQL's syntax of regular expressions is accepted, and `json` inside other values cannot
    /// be compared.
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
    /// Returns the style after `SET datestyle = value`, or `None` if the value is invalid. A value may set only the format or only the
    /// order.
    pub fn with_dates(self, value: &str) -> Option<Style> {
        let (dates, order) = date_parts((self.dates, self.order), value)?;
        Some(Style { dates, order, ..self })
    }

    /// Returns the setting `datestyle` as SHOW prints it.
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
            // `default` applies to the part that no other word sets.
            "default" => {
                before = (DateForm::Iso, DateOrder::Mdy);
                continue;
            }
            _ if begins("postgres") => (Some(DateForm::Postgres), None),
            _ if begins("euro") => (None, Some(DateOrder::Dmy)),
            _ if begins("noneuro") => (None, Some(DateOrder::Mdy)),
            _ => return None,
        };
        // Conflicting words are invalid.
        if new_form.is_some_and(|new| form.is_some_and(|old| old != new))
            || new_order.is_some_and(|new| order.is_some_and(|old| old != new))
        {
            return None;
        }
        form = new_form.or(form);
        order = new_order.or(order);
    }
    // The German format implies day-first order.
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
