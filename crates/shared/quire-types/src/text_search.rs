//! Definitions of text search: types of tokens, dictionaries and configurations, with the built-in ones under PostgreSQL's oids.

use std::collections::BTreeMap;

use crate::{Catalog, TextObjectDef};

/// The oid of the only text search parser, `default`.
pub const PARSER: u32 = 3722;
/// The oid of the dictionary that the extension `unaccent` brings.
pub const UNACCENT: u32 = 14_758;
const SIMPLE_CONFIGURATION: u32 = 3748;
const SIMPLE_DICTIONARY: u32 = 3765;
/// The first oid of the Snowball languages. Each language has one oid for its dictionary and the next for its configuration.
const FIRST_STEMMER: u32 = 13_151;
const ENGLISH_STEMMER: u32 = 13_163;

const LANGUAGES: &str = "arabic armenian basque catalan danish dutch english finnish french german greek hindi hungarian indonesian irish \
    italian lithuanian nepali norwegian portuguese romanian russian serbian spanish swedish tamil turkish yiddish";

/// The lists of stop words, with the codes of their languages.
pub const STOP_LISTS: [(&str, &str); 15] = [
    ("danish", "da"),
    ("dutch", "nl"),
    ("english", "en"),
    ("finnish", "fi"),
    ("french", "fr"),
    ("german", "de"),
    ("hungarian", "hu"),
    ("italian", "it"),
    ("nepali", "ne"),
    ("norwegian", "no"),
    ("portuguese", "pt"),
    ("russian", "ru"),
    ("spanish", "es"),
    ("swedish", "sv"),
    ("turkish", "tr"),
];

/// The type of a token from the text search parser. The numbers are those of `ts_token_type`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TokenType {
    AsciiWord = 1,
    Word,
    NumWord,
    Email,
    Url,
    Host,
    Scientific,
    Version,
    NumPart,
    Part,
    AsciiPart,
    Blank,
    Tag,
    Protocol,
    NumHyphenated,
    AsciiHyphenated,
    Hyphenated,
    UrlPath,
    File,
    Float,
    Int,
    Uint,
    Entity,
}

impl TokenType {
    /// All token types, with their aliases and descriptions.
    pub const ALL: [(TokenType, &str, &str); 23] = [
        (TokenType::AsciiWord, "asciiword", "Word, all ASCII"),
        (TokenType::Word, "word", "Word, all letters"),
        (TokenType::NumWord, "numword", "Word, letters and digits"),
        (TokenType::Email, "email", "Email address"),
        (TokenType::Url, "url", "URL"),
        (TokenType::Host, "host", "Host"),
        (TokenType::Scientific, "sfloat", "Scientific notation"),
        (TokenType::Version, "version", "Version number"),
        (TokenType::NumPart, "hword_numpart", "Hyphenated word part, letters and digits"),
        (TokenType::Part, "hword_part", "Hyphenated word part, all letters"),
        (TokenType::AsciiPart, "hword_asciipart", "Hyphenated word part, all ASCII"),
        (TokenType::Blank, "blank", "Space symbols"),
        (TokenType::Tag, "tag", "XML tag"),
        (TokenType::Protocol, "protocol", "Protocol head"),
        (TokenType::NumHyphenated, "numhword", "Hyphenated word, letters and digits"),
        (TokenType::AsciiHyphenated, "asciihword", "Hyphenated word, all ASCII"),
        (TokenType::Hyphenated, "hword", "Hyphenated word, all letters"),
        (TokenType::UrlPath, "url_path", "URL path"),
        (TokenType::File, "file", "File or path name"),
        (TokenType::Float, "float", "Decimal notation"),
        (TokenType::Int, "int", "Signed integer"),
        (TokenType::Uint, "uint", "Unsigned integer"),
        (TokenType::Entity, "entity", "XML entity"),
    ];

    /// Whether built-in text search configurations ignore tokens of this type.
    pub fn is_skipped(self) -> bool {
        matches!(self, TokenType::Blank | TokenType::Tag | TokenType::Protocol | TokenType::Entity)
    }
}

/// A text search configuration's mappings: for each token type, the oids of the dictionaries to consult in order.
pub type Mappings = BTreeMap<TokenType, Vec<u32>>;

/// A text search dictionary template. The numbers are the oids in `pg_ts_template`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Template {
    Simple = 3727,
    Snowball = 13_150,
    Unaccent = 14_759,
}

impl Template {
    /// All text search dictionary templates, with their names.
    pub const ALL: [(Template, &str); 3] =
        [(Template::Simple, "simple"), (Template::Snowball, "snowball"), (Template::Unaccent, "unaccent")];
}

/// The definition of a text search dictionary.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DictionaryDef {
    pub template: Template,
    /// The options that the text search dictionary passes to its template, as names and values.
    pub options: Vec<(String, String)>,
}

fn stemmers() -> impl Iterator<Item = (u32, &'static str)> {
    (FIRST_STEMMER..).step_by(2).zip(LANGUAGES.split(' '))
}

/// Returns the oids and names of the text search configurations in `pg_catalog`.
pub fn builtin_configurations() -> impl Iterator<Item = (u32, &'static str)> {
    std::iter::once((SIMPLE_CONFIGURATION, "simple")).chain(stemmers().map(|(oid, language)| (oid + 1, language)))
}

/// Returns the oids and names of the text search dictionaries in `pg_catalog`.
pub fn builtin_dictionaries() -> impl Iterator<Item = (u32, String)> {
    std::iter::once((SIMPLE_DICTIONARY, "simple".to_string())).chain(stemmers().map(|(oid, language)| (oid, format!("{language}_stem"))))
}

impl Catalog {
    /// Looks up a built-in or user-defined text search configuration by oid.
    pub fn configuration(&self, oid: u32) -> Option<Mappings> {
        if let Some(TextObjectDef::Configuration(mappings)) = self.text_object(oid).map(|object| &object.def) {
            return Some(mappings.clone());
        }
        let (_, name) = builtin_configurations().find(|(known, _)| *known == oid)?;
        let of_words = if oid == SIMPLE_CONFIGURATION { SIMPLE_DICTIONARY } else { oid - 1 };
        let of_ascii = if matches!(name, "hindi" | "russian") { ENGLISH_STEMMER } else { of_words };
        let dictionary = |token| match token {
            TokenType::AsciiWord | TokenType::AsciiHyphenated | TokenType::AsciiPart => of_ascii,
            TokenType::Word | TokenType::Hyphenated | TokenType::Part => of_words,
            _ => SIMPLE_DICTIONARY,
        };
        Some(
            TokenType::ALL
                .into_iter()
                .filter(|(token, ..)| !token.is_skipped())
                .map(|(token, ..)| (token, vec![dictionary(token)]))
                .collect(),
        )
    }

    /// Looks up a built-in or user-defined text search dictionary by oid.
    pub fn dictionary(&self, oid: u32) -> Option<DictionaryDef> {
        if let Some(TextObjectDef::Dictionary(dictionary)) = self.text_object(oid).map(|object| &object.def) {
            return Some(dictionary.clone());
        }
        let (template, options) = match oid {
            SIMPLE_DICTIONARY => (Template::Simple, vec![]),
            UNACCENT => (Template::Unaccent, vec![("rules", "unaccent")]),
            _ => {
                let (_, language) = stemmers().find(|(known, _)| *known == oid)?;
                let stop_words = STOP_LISTS.iter().any(|(known, _)| *known == language).then_some(("stopwords", language));
                (Template::Snowball, std::iter::once(("language", language)).chain(stop_words).collect())
            }
        };
        Some(DictionaryDef { template, options: options.into_iter().map(|(name, value)| (name.into(), value.into())).collect() })
    }

    /// Returns a fingerprint of the user-defined text search configurations and dictionaries, which changes whenever their results do.
    /// Empty if the database has none.
    pub fn text_search_rules(&self) -> String {
        let rules = |object: &std::sync::Arc<crate::TextObject>| {
            let parts: Vec<String> = match &object.def {
                TextObjectDef::Collation { .. } => return None,
                TextObjectDef::Configuration(mappings) => {
                    mappings.iter().flat_map(|(token, oids)| oids.iter().map(move |oid| format!("{}={oid}", *token as u8))).collect()
                }
                TextObjectDef::Dictionary(dictionary) => dictionary.options.iter().map(|(name, value)| format!("{name}={value}")).collect(),
            };
            Some(format!("{}({})", object.oid, parts.join(",")))
        };
        self.own_text_objects().filter_map(rules).collect()
    }
}
