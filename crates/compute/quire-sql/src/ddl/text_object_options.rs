//! Builds the definitions of collations, text search configurations and text search dictionaries from their options.

use quire_binder::text_objects::TextNames;
use quire_error::sqlstate;
use quire_settings::locale;
use quire_syntax::identifiers::{fold, split};
use quire_syntax::option_values::parse_boolean;
use quire_syntax::statements::text_objects::{MappingChange, Options};
use quire_types::text_search::{DictionaryDef, Mappings, Template, TokenType};
use quire_types::{BuiltinLocale, Collation, TextObjectDef, TextObjectKind};
use quire_values::{check_dictionary, collation};
use sqlparser::ast::ObjectName;

use crate::SqlError;

/// The most dictionaries that a text search configuration may map one token type to, as in PostgreSQL.
const DICTIONARIES_MAX: usize = 100;

/// Builds the definition of a new collation, text search configuration or dictionary from its options.
pub(super) fn definition(kind: TextObjectKind, oid: u32, options: &Options, names: TextNames<'_>) -> Result<TextObjectDef, SqlError> {
    match (kind, &options[..]) {
        (TextObjectKind::Collation, [(option, Some(source))]) if option == "from" => copied_collation(oid, names.collation(source)?, names),
        (TextObjectKind::Collation, _) => new_collation(oid, options),
        (TextObjectKind::Configuration, _) => configuration(options, names).map(TextObjectDef::Configuration),
        (TextObjectKind::Dictionary, _) => dictionary(options).map(TextObjectDef::Dictionary),
    }
}

fn text(value: &ObjectName) -> String {
    value.0.iter().filter_map(|part| part.as_ident()).map(fold).collect::<Vec<_>>().join(".")
}

fn value<'o>(options: &'o Options, name: &str) -> Result<Option<&'o ObjectName>, SqlError> {
    let given = options.iter().find(|(known, _)| known == name);
    given.map(|(_, value)| value.as_ref().ok_or_else(|| SqlError::syntax(format!("{name} requires a parameter")))).transpose()
}

fn check_known(options: &Options, known: &[&str], what: &str) -> Result<(), SqlError> {
    let unknown = options.iter().find(|(name, _)| !known.contains(&name.as_str()));
    unknown.map_or(Ok(()), |(name, _)| Err(SqlError::syntax(format!("{what} \"{name}\" not recognized"))))
}

fn copied_collation(oid: u32, source: Collation, names: TextNames<'_>) -> Result<TextObjectDef, SqlError> {
    let (collate, ctype) = match names.catalog.text_object(source.oid).map(|object| &object.def) {
        _ if source.oid == Collation::DEFAULT_OID => {
            return Err(SqlError::new(sqlstate::INVALID_OBJECT_DEFINITION, "collation \"default\" cannot be copied"));
        }
        Some(TextObjectDef::Collation { collate, ctype, .. }) => (collate.clone(), ctype.clone()),
        _ if let Some(locale) = BuiltinLocale::of_predefined(&source) => (locale.name().to_string(), String::new()),
        _ => (locale::of_builtin(&source), locale::of_builtin(&source)),
    };
    Ok(TextObjectDef::Collation { rules: Collation { oid, ..source }, collate, ctype })
}

fn new_collation(oid: u32, options: &Options) -> Result<TextObjectDef, SqlError> {
    if let Some((name, _)) = options.iter().find(|(name, _)| name == "rules" || name == "version") {
        return Err(SqlError::unsupported(format!("the collation attribute \"{name}\"")));
    }
    check_known(options, &["locale", "lc_collate", "lc_ctype", "provider", "deterministic"], "collation attribute")?;
    let given = |name: &str| value(options, name).map(|value| value.map(text));
    let (is_icu, is_builtin) = match given("provider")?.map(|provider| provider.to_lowercase()).as_deref() {
        None | Some("libc") => (false, false),
        Some("icu") => (true, false),
        Some("builtin") => (false, true),
        Some(other) => return Err(SqlError::new(sqlstate::INVALID_OBJECT_DEFINITION, format!("unrecognized collation provider: {other}"))),
    };
    let deterministic = options.iter().find(|(name, _)| name == "deterministic").and_then(|(_, value)| value.as_ref());
    let is_deterministic = deterministic
        .map_or(Some(true), |value| parse_boolean(&text(value)))
        .ok_or_else(|| SqlError::syntax("deterministic requires a Boolean value"))?;
    let missing = |name: &str| SqlError::new(sqlstate::INVALID_OBJECT_DEFINITION, format!("parameter \"{name}\" must be specified"));
    let (collate, ctype) = match (given("locale")?, given("lc_collate")?, given("lc_ctype")?) {
        (Some(locale), None, None) => (locale.clone(), locale),
        (Some(_), ..) => {
            return Err(SqlError::syntax("conflicting or redundant options")
                .with_detail("LOCALE cannot be specified together with LC_COLLATE or LC_CTYPE."));
        }
        _ if is_icu || is_builtin => return Err(missing("locale")),
        (None, collate, ctype) => (collate.ok_or_else(|| missing("lc_collate"))?, ctype.ok_or_else(|| missing("lc_ctype"))?),
    };
    if !is_deterministic && !is_icu {
        return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, "nondeterministic collations not supported with this provider"));
    }
    if is_builtin {
        let collate = locale::of_builtin_provider(&collate)?.name().to_string();
        let rules = Collation { oid, locale: "".into(), is_deterministic, is_icu };
        return Ok(TextObjectDef::Collation { rules, collate, ctype: String::new() });
    }
    let of_libc = |name: &str| {
        locale::language_tag(name)
            .ok_or_else(|| SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, format!("could not create locale \"{name}\": no such locale")))
    };
    let tag = if is_icu { collation::language_tag(&collate)? } else { of_libc(&ctype).and(of_libc(&collate))? };
    Ok(TextObjectDef::Collation { rules: Collation { oid, locale: tag.into(), is_deterministic, is_icu }, collate, ctype })
}

fn configuration(options: &Options, names: TextNames<'_>) -> Result<Mappings, SqlError> {
    check_known(options, &["parser", "copy"], "text search configuration parameter")?;
    match (value(options, "parser")?.map(text), value(options, "copy")?) {
        (None, Some(source)) => Ok(names.catalog.configuration(names.oid(TextObjectKind::Configuration, source)?).unwrap_or_default()),
        (Some(parser), None) if parser.trim_start_matches("pg_catalog.") == "default" => Ok(Mappings::new()),
        (Some(parser), None) => Err(SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("text search parser \"{parser}\" does not exist"))),
        _ => Err(SqlError::syntax("cannot specify both PARSER and COPY options")),
    }
}

fn dictionary(options: &Options) -> Result<DictionaryDef, SqlError> {
    let (_, name) = split(
        value(options, "template")?
            .ok_or_else(|| SqlError::new(sqlstate::INVALID_OBJECT_DEFINITION, "text search template is required"))?,
    )?;
    let (template, _) = Template::ALL.into_iter().find(|(_, known)| *known == name).ok_or_else(|| match name.as_str() {
        "ispell" | "synonym" | "thesaurus" => SqlError::unsupported(format!("the text search template \"{name}\""))
            .with_hint("It reads files on the server. Use simple, snowball or unaccent."),
        _ => SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("text search template \"{name}\" does not exist")),
    })?;
    options.iter().try_for_each(|(name, _)| value(options, name).map(drop))?;
    let mut dictionary = DictionaryDef { template, options: vec![] };
    change_options(&mut dictionary, &options.iter().filter(|(name, _)| name != "template").cloned().collect())?;
    Ok(dictionary)
}

/// Sets the dictionary options that have a value, and removes those listed without one.
pub(super) fn change_options(dictionary: &mut DictionaryDef, options: &Options) -> Result<(), SqlError> {
    dictionary.options.retain(|(name, _)| options.iter().all(|(changed, _)| changed != name));
    dictionary.options.extend(options.iter().filter_map(|(name, value)| Some((name.clone(), text(value.as_ref()?)))));
    check_dictionary(dictionary)
}

/// Changes a text search configuration's mappings for the token types named by `aliases`. Returns the notices for the client.
pub(super) fn change_mappings(
    mappings: &mut Mappings,
    aliases: &[String],
    change: &MappingChange,
    names: TextNames<'_>,
) -> Result<Vec<String>, SqlError> {
    if let Some(unknown) = aliases.iter().find(|alias| TokenType::ALL.iter().all(|(_, known, _)| *known != alias.as_str())) {
        return Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, format!("token type \"{unknown}\" does not exist")));
    }
    let (oid, mut notices) = (|name: &ObjectName| names.oid(TextObjectKind::Dictionary, name), vec![]);
    for (token, alias, _) in
        TokenType::ALL.into_iter().filter(|(_, alias, _)| aliases.is_empty() || aliases.iter().any(|given| given == alias))
    {
        let mapping = format!("mapping for token type \"{alias}\"");
        match change {
            MappingChange::Add(_) if mappings.contains_key(&token) => {
                return Err(SqlError::new(sqlstate::UNIQUE_VIOLATION, format!("{mapping} already exists")));
            }
            MappingChange::Add(_) | MappingChange::Set(_) if token.is_skipped() => {
                return Err(SqlError::unsupported(format!("a {mapping}")));
            }
            MappingChange::Add(listed) | MappingChange::Set(listed) if listed.len() > DICTIONARIES_MAX => {
                return Err(SqlError::new(
                    sqlstate::PROGRAM_LIMIT_EXCEEDED,
                    format!("a mapping can have at most {DICTIONARIES_MAX} dictionaries"),
                ));
            }
            MappingChange::Add(listed) | MappingChange::Set(listed) => {
                drop(mappings.insert(token, listed.iter().map(oid).collect::<Result<_, _>>()?))
            }
            MappingChange::Replace { old, new } => {
                let (old, new) = (oid(old)?, oid(new)?);
                mappings.get_mut(&token).into_iter().flatten().filter(|known| **known == old).for_each(|known| *known = new);
            }
            MappingChange::Drop { if_exists } => match mappings.remove(&token) {
                Some(_) => {}
                None if *if_exists => notices.push(format!("{mapping} does not exist, skipping")),
                None => return Err(SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("{mapping} does not exist"))),
            },
        }
    }
    Ok(notices)
}
