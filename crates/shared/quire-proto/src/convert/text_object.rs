//! Conversions of collations, text search configurations and dictionaries.

use std::sync::Arc;

use quire_types as t;
use quire_types::text_search::{DictionaryDef, Template, TokenType};

use super::{Malformed, Result, required};
use crate::v1 as p;
use crate::v1::formed_index::StorageOption;
use crate::v1::text_object::{Configuration, Def, Dictionary, Locales, Mapping};

impl From<&t::Collation> for p::Collation {
    fn from(collation: &t::Collation) -> Self {
        p::Collation {
            oid: collation.oid,
            locale: collation.locale.to_string(),
            deterministic: collation.is_deterministic,
            icu: collation.is_icu,
        }
    }
}

impl From<p::Collation> for t::Collation {
    fn from(collation: p::Collation) -> Self {
        t::Collation {
            oid: collation.oid,
            locale: collation.locale.into(),
            is_deterministic: collation.deterministic,
            is_icu: collation.icu,
        }
    }
}

fn to_wire(object: &t::TextObject) -> p::TextObject {
    let t::TextObject { oid, database, schema, name, owner, comment, def } = object.clone();
    let def = match def {
        t::TextObjectDef::Collation { rules, collate, ctype } => Def::Collation(Locales { rules: Some((&rules).into()), collate, ctype }),
        t::TextObjectDef::Configuration(mappings) => {
            let mappings = mappings.into_iter().map(|(token, dictionaries)| Mapping { token: token as u32, dictionaries }).collect();
            Def::Configuration(Configuration { mappings })
        }
        t::TextObjectDef::Dictionary(DictionaryDef { template, options }) => {
            let options = options.into_iter().map(|(name, value)| StorageOption { name, value }).collect();
            Def::Dictionary(Dictionary { template: template as u32, options })
        }
    };
    p::TextObject { oid, database: database.0, schema: schema.0, name, owner: owner.0, comment, def: Some(def) }
}

fn from_wire(object: p::TextObject) -> Result<Arc<t::TextObject>> {
    let p::TextObject { oid, database, schema, name, owner, comment, def } = object;
    let def = match required(def, "text_object.def")? {
        Def::Collation(Locales { rules, collate, ctype }) => {
            t::TextObjectDef::Collation { rules: required(rules, "collation.rules")?.into(), collate, ctype }
        }
        Def::Configuration(Configuration { mappings }) => {
            let mapping = |mapping: Mapping| {
                let known = TokenType::ALL.into_iter().find(|(token, ..)| *token as u32 == mapping.token);
                Ok((required(known, "mapping.token")?.0, mapping.dictionaries))
            };
            t::TextObjectDef::Configuration(mappings.into_iter().map(mapping).collect::<Result<_>>()?)
        }
        Def::Dictionary(Dictionary { template, options }) => {
            let (template, _) = required(Template::ALL.into_iter().find(|(known, _)| *known as u32 == template), "dictionary.template")?;
            let options = options.into_iter().map(|option| (option.name, option.value)).collect();
            t::TextObjectDef::Dictionary(DictionaryDef { template, options })
        }
    };
    let (database, schema, owner) = (t::DatabaseId(database), t::SchemaId(schema), t::RoleId(owner));
    Ok(Arc::new(t::TextObject { oid, database, schema, name, owner, comment, def }))
}

impl From<&t::TextObjectChange> for p::TextObjectChange {
    fn from(change: &t::TextObjectChange) -> Self {
        p::TextObjectChange { was: change.was.as_deref().map(to_wire), now: change.now.as_deref().map(to_wire) }
    }
}

impl TryFrom<p::TextObjectChange> for t::TextObjectChange {
    type Error = Malformed;

    fn try_from(change: p::TextObjectChange) -> Result<Self> {
        let change = t::TextObjectChange { was: change.was.map(from_wire).transpose()?, now: change.now.map(from_wire).transpose()? };
        required(change.key(), "text_object_change").map(|_| change)
    }
}
