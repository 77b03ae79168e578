//! Text search dictionaries, which map one token to a lexeme.

use std::sync::LazyLock;

use foldhash::HashSet;
use quire_error::{SqlError, sqlstate};
use quire_types::Catalog;
use quire_types::text_search::{DictionaryDef, STOP_LISTS, Template};
use rust_stemmers::Algorithm;

use crate::without_accents;

type StopWords = &'static HashSet<String>;

/// The English stop words, separated by blanks.
const ENGLISH_STOP_WORDS: &str = "i me my myself we our ours ourselves you your yours yourself yourselves he him his himself she her hers herself it its itself they them \
    their theirs themselves what which who whom this that these those am is are was were be been being have has had having do does did doing a \
    an the and but if or because as until while of at by for with about against between into through during before after above below to from up \
    down in out on off over under again further then once here there when where why how all any both each few more most other some such no nor \
    not only own same so than too very s t can will just don should now";

/// A loaded text search dictionary.
#[derive(Clone, Copy)]
pub enum Dictionary {
    /// The template `simple`, which returns a word in lower case. Without `accepts` it only drops stop words.
    Simple {
        stop_words: Option<StopWords>,
        accepts: bool,
    },
    Snowball {
        stop_words: Option<StopWords>,
        stemmer: Stemmer,
    },
    Unaccent,
}

/// A Snowball stemmer of version 2 or 3. Version 3 changed the stems of many languages, and PostgreSQL 15 uses version 2.
#[derive(Clone, Copy)]
pub enum Stemmer {
    Snowball2(Algorithm),
    Snowball3(frostem::Algorithm),
}

/// The result of looking up a token in a text search dictionary.
pub enum LookupResult {
    /// The dictionary does not know the token, so the next dictionary is tried.
    Unknown,
    StopWord,
    Lexeme(String),
    /// A filtering dictionary replaced the token with this text, which goes to the next dictionary.
    Filtered(String),
}

impl Dictionary {
    /// Loads the text search dictionary with an OID.
    pub fn of(oid: u32, catalog: &Catalog) -> Result<Dictionary, SqlError> {
        let missing = || SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("text search dictionary with OID {oid} does not exist"));
        Dictionary::new(&catalog.dictionary(oid).ok_or_else(missing)?)
    }

    /// Creates a text search dictionary from its definition, and validates the options.
    pub fn new(def: &DictionaryDef) -> Result<Dictionary, SqlError> {
        let (what, known): (&str, &[&str]) = match def.template {
            Template::Simple => ("simple dictionary", &["stopwords", "accept"]),
            Template::Snowball => ("Snowball", &["stopwords", "language"]),
            Template::Unaccent => ("Unaccent", &["rules"]),
        };
        if let Some((name, _)) = def.options.iter().find(|(name, _)| !known.contains(&name.as_str())) {
            return Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, format!("unrecognized {what} parameter: \"{name}\"")));
        }
        let option =
            |wanted: &str| def.options.iter().find(|(name, _)| name.eq_ignore_ascii_case(wanted)).map(|(_, value)| value.to_lowercase());
        let required =
            |name: &str| option(name).ok_or_else(|| SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, format!("missing {name} parameter")));
        let stop_words = option("stopwords").map(|name| stop_words(&name)).transpose()?;
        match def.template {
            Template::Simple => match option("accept").as_deref() {
                None | Some("true" | "on" | "1") => Ok(Dictionary::Simple { stop_words, accepts: true }),
                Some("false" | "off" | "0") => Ok(Dictionary::Simple { stop_words, accepts: false }),
                Some(_) => Err(SqlError::syntax("accept requires a Boolean value")),
            },
            Template::Snowball => Ok(Dictionary::Snowball { stop_words, stemmer: Stemmer::of(&required("Language")?)? }),
            Template::Unaccent => match required("Rules")?.as_str() {
                "unaccent" => Ok(Dictionary::Unaccent),
                other => Err(SqlError::new(sqlstate::CONFIG_FILE_ERROR, format!("could not open unaccent file \"{other}.rules\""))
                    .with_hint("Only \"unaccent\" is built in.")),
            },
        }
    }

    pub fn look_up(self, token: &str) -> LookupResult {
        let (Dictionary::Simple { stop_words, .. } | Dictionary::Snowball { stop_words, .. }) = self else {
            return Some(without_accents(token)).filter(|plain| plain != token).map_or(LookupResult::Unknown, LookupResult::Filtered);
        };
        let word = if token.is_ascii() { token.to_ascii_lowercase() } else { token.chars().flat_map(char::to_lowercase).collect() };
        let word = if let Dictionary::Snowball { stemmer, .. } = self { stemmer.respelled(word) } else { word };
        match self {
            _ if word.is_empty() || stop_words.is_some_and(|words| words.contains(&word)) => LookupResult::StopWord,
            Dictionary::Snowball { stemmer, .. } => LookupResult::Lexeme(stemmer.stem(word)),
            Dictionary::Simple { accepts: true, .. } => LookupResult::Lexeme(word),
            _ => LookupResult::Unknown,
        }
    }
}

impl Stemmer {
    fn of(language: &str) -> Result<Stemmer, SqlError> {
        Ok(Stemmer::Snowball2(match language {
            "danish" => Algorithm::Danish,
            "dutch" => Algorithm::Dutch,
            "english" => Algorithm::English,
            "finnish" => Algorithm::Finnish,
            "french" => Algorithm::French,
            "german" => Algorithm::German,
            "hungarian" => Algorithm::Hungarian,
            "italian" => Algorithm::Italian,
            "norwegian" => Algorithm::Norwegian,
            "portuguese" => Algorithm::Portuguese,
            "romanian" => Algorithm::Romanian,
            "russian" => Algorithm::Russian,
            "spanish" => Algorithm::Spanish,
            "swedish" => Algorithm::Swedish,
            "turkish" => Algorithm::Turkish,
            _ => {
                let missing = || {
                    SqlError::new(
                        sqlstate::UNDEFINED_OBJECT,
                        format!("no Snowball stemmer available for language \"{language}\" and encoding \"UTF8\""),
                    )
                };
                return frostem::Algorithm::all()
                    .iter()
                    .find(|known| known.name() == language)
                    .map(|known| Stemmer::Snowball3(*known))
                    .ok_or_else(missing);
            }
        }))
    }

    /// Removes the combining dot from the lower case of `İ`, as PostgreSQL does. The English stemmer keeps the dot, since stored `tsvector`
    /// values have it.
    fn respelled(self, word: String) -> String {
        if !word.is_ascii() && !matches!(self, Stemmer::Snowball2(Algorithm::English)) { word.replace("i\u{307}", "i") } else { word }
    }

    fn stem(self, word: String) -> String {
        let word = if matches!(self, Stemmer::Snowball2(Algorithm::Russian)) { word.replace('ё', "е") } else { word };
        let stem = match self {
            // rust-stemmers is older than the rules for the diaeresis.
            Stemmer::Snowball2(Algorithm::French) if word.contains(['ë', 'ï']) => {
                frostem::Stemmer::new(frostem::Algorithm::French).stem(&word)
            }
            Stemmer::Snowball2(algorithm) => rust_stemmers::Stemmer::create(algorithm).stem(&word),
            Stemmer::Snowball3(algorithm) => frostem::Stemmer::new(algorithm).stem(&word),
        };
        if stem.is_empty() || stem == word { word } else { stem.into_owned() }
    }
}

fn stop_words(name: &str) -> Result<StopWords, SqlError> {
    static LISTS: LazyLock<[HashSet<String>; STOP_LISTS.len()]> = LazyLock::new(|| STOP_LISTS.map(|(_, code)| stop_list(code)));
    STOP_LISTS.iter().position(|(known, _)| *known == name).map(|place| &LISTS[place]).ok_or_else(|| {
        let hint = format!("Built in are {}.", STOP_LISTS.map(|(known, _)| known).join(", "));
        SqlError::new(sqlstate::CONFIG_FILE_ERROR, format!("could not open stop-word file \"{name}.stop\"")).with_hint(hint)
    })
}

/// Returns a language's stop words: NLTK's list, with NLTK's changes to Snowball's list undone. Vectors that come from PostgreSQL rely on
/// that.
fn stop_list(code: &str) -> HashSet<String> {
    let (added, removed) = match code {
        "en" => return ENGLISH_STOP_WORDS.split_whitespace().map(String::from).collect(),
        "hu" => return stop_words::get(code).iter().map(|word| word.trim().replace('õ', "ő")).collect(),
        "de" => ("dass unsere unserem unseren unseres", "unse unsem unsen unses"),
        "es" => ("vosotras vosotros", "vosostras vosostros"),
        "fr" => ("ils les", ""),
        "pt" => ("estar haver ser é", ""),
        _ => ("", ""),
    };
    let kept = stop_words::get(code).iter().map(|word| word.trim()).filter(|word| !added.split(' ').any(|other| other == *word));
    kept.chain(removed.split_whitespace()).map(String::from).collect()
}
