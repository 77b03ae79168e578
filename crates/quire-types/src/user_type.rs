//! Definitions of enums, domains, composite types and ranges.

use std::borrow::Cow;

use std::sync::Arc;

use crate::range::{MULTIRANGE, RANGE};
use crate::sql_type::{COMPOSITE, ENUM};
use crate::{Catalog, Element, GroupedMap, RangeOver, SchemaId, SqlType, TableId, TypeId};

/// A type that users define.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TypeDef {
    /// Its id.
    pub id: TypeId,
    /// The schema it is in.
    pub schema: SchemaId,
    /// Its name, unique among the types of the schema.
    pub name: String,
    /// What it is.
    pub kind: TypeKind,
}

/// What a type that users define is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TypeKind {
    /// CREATE TYPE … AS ENUM: its labels, in the order of its values.
    Enum(Vec<String>),
    /// CREATE DOMAIN: values of another type of which more is asked.
    Domain(DomainDef),
    /// CREATE TYPE … AS (…): the parts of its values, in their order. One that was dropped keeps its place.
    Composite(Vec<AttributeDef>),
    /// CREATE TYPE … AS RANGE
    Range(RangeDef),
    /// Sets of these ranges: made with the range, under [its id](TypeId::multirange), and over the same type.
    Multirange(SqlType),
}

/// What CREATE TYPE … AS RANGE says.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RangeDef {
    /// The type of the bounds.
    pub element: SqlType,
    /// SUBTYPE_DIFF: the oid of the function, which only tools ask for.
    pub difference: Option<u32>,
}

/// A part of a composite type.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AttributeDef {
    /// Its name, unique among those that were not dropped.
    pub name: String,
    /// The type of its values.
    pub ty: SqlType,
    /// The domain that it is of, whose type `ty` is then.
    pub domain: Option<TypeId>,
    /// DROP ATTRIBUTE: values from before may still have it.
    pub is_dropped: bool,
}

/// What CREATE DOMAIN says.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DomainDef {
    /// The type that its values are of.
    pub ty: SqlType,
    /// The domain that it is over, which asks for more itself.
    pub over: Option<TypeId>,
    /// Its own collation or that of the domain below it; `None` for the database's.
    pub collation: Option<crate::Collation>,
    /// NOT NULL
    pub not_null: bool,
    /// The DEFAULT expression as SQL text.
    pub default: Option<String>,
    /// CHECKs: their names, and expressions over VALUE as SQL text.
    pub checks: Vec<(String, String)>,
}

/// Before the id, in a domain's name in syntax trees and in what is kept of them.
const DOMAIN: &str = "domain:";

/// Set in the oids of relations' row types, and in no id that is handed out.
const OF_ROWS: u32 = 1 << 31;
/// The other bits in which the oid of a relation's row type differs from the relation's own.
const RELATION_TO_ROWS: u32 = 0x17AF_29AC;
/// The bits in which the oid of a relation's row type and that of its arrays differ.
const ROWS_TO_ARRAYS: u32 = 0x2C9A_C182;

/// A type that is new, changed or gone: as it was, which it must still be, and as it is then.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TypeChange {
    /// As it was; `None` for a new one.
    pub was: Option<Arc<TypeDef>>,
    /// As it is; `None` when it goes.
    pub now: Option<Arc<TypeDef>>,
}

/// The types that users define, by id.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UserTypes(pub GroupedMap<TypeId, Arc<TypeDef>>);

impl TypeId {
    /// `record`: rows of no declared type.
    pub const RECORD: TypeId = TypeId(2249);

    /// That of a relation's rows: `pg_class.reltype`.
    pub fn of_rows(relation: TableId) -> TypeId {
        TypeId((relation.0 ^ RELATION_TO_ROWS) | OF_ROWS)
    }

    /// The multirange that was made with a range.
    pub fn multirange(self) -> TypeId {
        TypeId(self.0 + 2)
    }

    /// The type of relations' rows whose arrays have this oid.
    pub fn of_rows_in(arrays: u32) -> TypeId {
        TypeId(arrays ^ ROWS_TO_ARRAYS)
    }

    /// The relation whose rows are of this type, if one's are.
    pub fn relation(self) -> Option<TableId> {
        let relation = TableId((self.0 ^ RELATION_TO_ROWS) & !OF_ROWS);
        (TypeId::of_rows(relation) == self).then_some(relation)
    }

    /// Whether CREATE TYPE or CREATE DOMAIN made it: it is no `record`, and not the type of a relation's rows.
    pub fn is_defined(self) -> bool {
        self != TypeId::RECORD && self.0 & OF_ROWS == 0
    }

    /// The oid of arrays of it.
    pub fn of_arrays(self) -> u32 {
        match self {
            TypeId::RECORD => 2287,
            TypeId(rows) if rows & OF_ROWS != 0 => rows ^ ROWS_TO_ARRAYS,
            TypeId(id) => id + 1,
        }
    }
}

impl TypeDef {
    /// The labels of an enum; none of anything else.
    pub fn labels(&self) -> &[String] {
        match &self.kind {
            TypeKind::Enum(labels) => labels,
            TypeKind::Domain(_) | TypeKind::Composite(_) | TypeKind::Range(_) | TypeKind::Multirange(_) => &[],
        }
    }

    /// The parts of a composite type's values, those that were dropped among them; none of anything else.
    pub fn attributes(&self) -> &[AttributeDef] {
        if let TypeKind::Composite(attributes) = &self.kind { attributes } else { &[] }
    }

    /// The type of its values.
    pub fn sql_type(&self) -> SqlType {
        match &self.kind {
            TypeKind::Enum(_) => SqlType::Enum(self.id),
            TypeKind::Composite(_) => SqlType::Composite(self.id),
            TypeKind::Domain(domain) => domain.ty,
            TypeKind::Range(range) => SqlType::Range(RangeOver::User { range: self.id, element: Element::kept(range.element) }),
            TypeKind::Multirange(element) => {
                SqlType::Multirange(RangeOver::User { range: TypeId(self.id.0 - 2), element: Element::kept(*element) })
            }
        }
    }

    /// What CREATE DOMAIN said, if it made it.
    pub fn domain(&self) -> Option<&DomainDef> {
        if let TypeKind::Domain(domain) = &self.kind { Some(domain) } else { None }
    }

    /// By what syntax trees name it, and what is kept of them: its id, and of a domain the type of its values.
    pub fn lasting_name(&self) -> String {
        match &self.kind {
            TypeKind::Enum(_) | TypeKind::Composite(_) | TypeKind::Range(_) | TypeKind::Multirange(_) => self.sql_type().name(),
            TypeKind::Domain(domain) => format!("{DOMAIN}{}:{}", self.id, domain.ty.name()),
        }
    }
}

impl UserTypes {
    /// The type with this id.
    pub fn get(&self, id: TypeId) -> Option<&Arc<TypeDef>> {
        self.0.get(&id)
    }

    /// The type with this name in this schema.
    pub fn named(&self, schema: SchemaId, name: &str) -> Option<&Arc<TypeDef>> {
        self.0.values_of(schema).find(|ty| ty.name == name)
    }

    /// A domain and those that it is over, the innermost first.
    pub fn domains(&self, id: TypeId) -> Vec<&Arc<TypeDef>> {
        let mut found = vec![];
        let mut next = Some(id);
        while let Some(ty) = next.and_then(|id| self.get(id)) {
            found.push(ty);
            next = ty.domain().and_then(|domain| domain.over);
        }
        found.reverse();
        found
    }

    /// Likewise for domains, which stand in quotes.
    fn with_domains(&self, text: &str, shown: &impl Fn(&TypeDef) -> String) -> Option<String> {
        let (before, rest) = text.split_once(&format!("\"{DOMAIN}"))?;
        let (name, after) = rest.split_once('"')?;
        let id = name.split(':').next().and_then(|id| id.parse().ok()).map(TypeId);
        let shown_name = id.and_then(|id| self.get(id)).map_or_else(|| format!("\"{DOMAIN}{name}\""), |ty| shown(ty));
        Some(format!("{before}{shown_name}{}", self.with_domains(after, shown).unwrap_or_else(|| after.to_string())))
    }

    /// A text with the types' names, as `shown` writes them, in the places where [`SqlType::name`] left their ids, with or without quotes around.
    pub fn named_in(&self, text: &str, shown: impl Fn(&TypeDef) -> String) -> Option<String> {
        let with_domains = self.with_domains(text, &shown);
        let name = |id| self.get(id).map(|ty| shown(ty));
        [ENUM, COMPOSITE, RANGE, MULTIRANGE].into_iter().fold(with_domains, |so_far, kind| {
            let name = |id| name(if kind == MULTIRANGE { TypeId::multirange(id) } else { id });
            with_names(so_far.as_deref().unwrap_or(text), kind, name).or(so_far)
        })
    }
}

/// Likewise for the types of relations' rows, whose names `name` knows.
pub fn row_types_named_in(text: &str, name: impl Fn(TypeId) -> Option<String>) -> Option<String> {
    with_names(text, COMPOSITE, name)
}

/// A text with names in the places of ids that stand behind `kind`.
fn with_names(text: &str, kind: &str, name: impl Fn(TypeId) -> Option<String>) -> Option<String> {
    let (mut out, mut rest, mut found) = (String::new(), text, false);
    while let Some(at) = rest.find(kind) {
        let (before, after) = (&rest[..at], &rest[at + kind.len()..]);
        let digits = after.len() - after.trim_start_matches(|c: char| c.is_ascii_digit()).len();
        let (number, after) = after.split_at(digits);
        // A range's name says what it is over.
        let is_over = matches!(kind, RANGE | MULTIRANGE) && after.starts_with('<');
        let after = after.split_once('>').filter(|_| is_over).map_or(after, |(_, after)| after);
        match number.parse().ok().and_then(|id| name(TypeId(id))) {
            Some(name) => {
                let quoted = before.strip_suffix('"').zip(after.strip_prefix('"'));
                let (before, after) = quoted.unwrap_or((before, after));
                out.push_str(before);
                out.push_str(&name);
                (rest, found) = (after, true);
            }
            None => {
                out.push_str(&rest[..rest.len() - after.len()]);
                rest = after;
            }
        }
    }
    out.push_str(rest);
    found.then_some(out)
}

/// The domain that [`TypeDef::lasting_name`] names, and the type of its values.
pub fn domain_named(name: &str) -> Option<(TypeId, SqlType)> {
    let (id, ty) = name.strip_prefix(DOMAIN)?.split_once(':')?;
    Some((TypeId(id.parse().ok()?), SqlType::parse_name(ty)?))
}

impl TypeChange {
    /// The type.
    pub fn id(&self) -> Option<TypeId> {
        self.now.as_ref().or(self.was.as_ref()).map(|ty| ty.id)
    }
}

impl Catalog {
    /// The parts of a composite type's values, or of a relation's rows.
    pub fn attributes(&self, id: TypeId) -> Option<Cow<'_, [AttributeDef]>> {
        if let Some(ty) = self.types.get(id) {
            return matches!(ty.kind, TypeKind::Composite(_)).then(|| ty.attributes().into());
        }
        let relation = id.relation()?;
        let attribute = |name: &String, ty: SqlType, domain| AttributeDef { name: name.clone(), ty, domain, is_dropped: false };
        if let Some(table) = self.tables.get(&relation) {
            return Some(table.columns.iter().map(|column| attribute(&column.name, column.ty, column.domain)).collect());
        }
        Some(self.views.get(&relation)?.columns.iter().map(|(name, ty)| attribute(name, *ty, None)).collect())
    }

    /// A column whose type is gone, and its relation: concurrent definitions can lead there, each valid alone.
    pub fn column_without_type(&self) -> Option<(&str, &str)> {
        let is_gone = |ty: SqlType| ty.of_user().is_some_and(|id| self.types.get(id).is_none());
        let without_domain = |domain: Option<TypeId>| domain.is_some_and(|id| self.types.get(id).is_none());
        let of_type = self.types.0.values().find_map(|ty| {
            let is_without = |attribute: &&AttributeDef| is_gone(attribute.ty) || without_domain(attribute.domain);
            let attribute = ty.attributes().iter().filter(|attribute| !attribute.is_dropped).find(is_without)?;
            Some((ty.name.as_str(), attribute.name.as_str()))
        });
        let of_table = self.tables.values().find_map(|table| {
            let column = table.columns.iter().find(|column| is_gone(column.ty) || without_domain(column.domain))?;
            Some((table.name.as_str(), column.name.as_str()))
        });
        of_type.or(of_table).or_else(|| {
            self.views.values().find_map(|view| {
                let (column, _) = view.columns.iter().find(|(_, ty)| is_gone(*ty))?;
                Some((view.name.as_str(), column.as_str()))
            })
        })
    }

    /// Applies a change that was found valid.
    pub(crate) fn change_type(&mut self, change: &TypeChange) {
        let types = &mut Arc::make_mut(&mut self.types).0;
        match (&change.now, &change.was) {
            (Some(now), _) => drop(types.insert(now.id, now.clone())),
            (None, Some(was)) => drop(types.remove(&was.id)),
            (None, None) => {}
        }
    }
}

impl SqlType {
    /// The same type with other ids for the types that users define.
    pub fn with_ids(self, new: &impl Fn(TypeId) -> TypeId) -> SqlType {
        let over = |over| match over {
            RangeOver::User { range, element } => RangeOver::User { range: new(range), element: Element::kept(element.ty().with_ids(new)) },
            built_in => built_in,
        };
        match self {
            SqlType::Enum(id) => SqlType::Enum(new(id)),
            SqlType::Composite(id) => SqlType::Composite(new(id)),
            SqlType::Array(element) => element.ty().with_ids(new).array(),
            SqlType::Range(range) => SqlType::Range(over(range)),
            SqlType::Multirange(range) => SqlType::Multirange(over(range)),
            other => other,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn types_are_named_where_their_ids_stand() {
        let ty = TypeDef { id: TypeId(20_000), schema: SchemaId(1), name: "mood".into(), kind: TypeKind::Enum(vec![]) };
        let types = UserTypes([(ty.id, Arc::new(ty))].into_iter().collect());
        let check = |text: &str, expected: Option<&str>| {
            assert_eq!(types.named_in(text, |ty| ty.name.clone()).as_deref(), expected, "{text}");
        };
        check("column is of type enum:20000 and not enum:20002", Some("column is of type mood and not enum:20002"));
        check("CAST('a' AS \"enum:20000\")[1]", Some("CAST('a' AS mood)[1]"));
        check("an enum: nothing", None);
        check("a \"domain:20000:character varying(3)\" and \"domain:7:text\"", Some("a mood and \"domain:7:text\""));
        check("enum:20000", Some("mood"));
        check("composite:20000[] and composite:1", Some("mood[] and composite:1"));
        check("\"range:20000<text>\" and ranges:1<text>", Some("mood and ranges:1<text>"));
    }
}
