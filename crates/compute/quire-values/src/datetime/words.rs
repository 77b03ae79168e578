//! The keywords of date and time literals.

/// A keyword in a date or time literal.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Word {
    Month(i64),
    Weekday,
    Morning,
    Afternoon,
    AfterChrist,
    BeforeChrist,
    Now,
    /// `yesterday`, `today` or `tomorrow`, as a number of days from today.
    Day(i64),
    /// `allballs`: midnight in UTC.
    Zulu,
    Epoch,
    Infinity,
    MinusInfinity,
    /// The keyword `dst` in a time literal, which adds an hour to the offset of the accompanying zone.
    Summer,
    /// A letter in a date or time literal that names the field of the following number.
    Label(Label),
    /// A noise word that is ignored in a date or time literal: `at` or `on`.
    Filler,
}

/// The field that a letter assigns to the number after it, as in `y2001m02d04`.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Label {
    Year,
    Month,
    Day,
    Hour,
    Minute,
    Second,
    Julian,
    Time,
    /// A unit such as `dow` or `doy`, which is invalid in a date literal.
    Other,
}

/// Looks up a lower-case keyword of date and time literals. The caller checks zone abbreviations first.
pub(super) fn word(text: &str) -> Option<Word> {
    Some(match text {
        "jan" | "january" => Word::Month(1),
        "feb" | "february" => Word::Month(2),
        "mar" | "march" => Word::Month(3),
        "apr" | "april" => Word::Month(4),
        "may" => Word::Month(5),
        "jun" | "june" => Word::Month(6),
        "jul" | "july" => Word::Month(7),
        "aug" | "august" => Word::Month(8),
        "sep" | "sept" | "september" => Word::Month(9),
        "oct" | "october" => Word::Month(10),
        "nov" | "november" => Word::Month(11),
        "dec" | "december" => Word::Month(12),
        "sun" | "sunday" | "mon" | "monday" | "tue" | "tues" | "tuesday" | "wed" | "weds" | "wednesday" | "thu" | "thur" | "thurs"
        | "thursday" | "fri" | "friday" | "sat" | "saturday" => Word::Weekday,
        "am" => Word::Morning,
        "pm" => Word::Afternoon,
        "ad" => Word::AfterChrist,
        "bc" => Word::BeforeChrist,
        "now" => Word::Now,
        "yesterday" => Word::Day(-1),
        "today" => Word::Day(0),
        "tomorrow" => Word::Day(1),
        "allballs" => Word::Zulu,
        "epoch" => Word::Epoch,
        "infinity" => Word::Infinity,
        "-infinity" => Word::MinusInfinity,
        "dst" => Word::Summer,
        "y" => Word::Label(Label::Year),
        "m" => Word::Label(Label::Month),
        "d" => Word::Label(Label::Day),
        "h" => Word::Label(Label::Hour),
        "mm" => Word::Label(Label::Minute),
        "s" => Word::Label(Label::Second),
        "j" | "jd" | "julian" => Word::Label(Label::Julian),
        "t" => Word::Label(Label::Time),
        "dow" | "doy" | "isodow" | "isoyear" => Word::Label(Label::Other),
        "at" | "on" => Word::Filler,
        _ => return None,
    })
}
