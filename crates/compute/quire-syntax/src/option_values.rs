//! Parses the values of options and parameters.

/// Parses a Boolean option value such as `true`, `no`, `on` or `0`, or an unambiguous prefix of such a word.
pub fn parse_boolean(word: &str) -> Option<bool> {
    let word = word.to_lowercase();
    let begins = |whole: &str, least: usize| word.len() >= least && whole.starts_with(&word);
    if begins("true", 1) || begins("yes", 1) || word == "on" || word == "1" {
        Some(true)
    } else if begins("false", 1) || begins("no", 1) || begins("off", 2) || word == "0" {
        Some(false)
    } else {
        None
    }
}
