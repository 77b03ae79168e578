//! Definitions of enums, domains, composite types and ranges.

use std::borrow::Cow;

use std::sync::Arc;

use crate::range::{MULTIRANGE, RANGE};
use crate::sql_type::{COMPOSITE, ENUM};
use crate::system_domains::{INFORMATION_SCHEMA, is_system_domain, system_domains};
use crate::{Catalog, Element, GroupedMap, RangeOver, SchemaId, SqlType, TableDef, TableId, TypeId};

/// The definition of a user-defined type.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TypeDef {
    pub id: TypeId,
    pub schema: SchemaId,
    /// The type's name, unique among the types of the schema.
    pub name: String,
    pub kind: TypeKind,
}

/// The kind of a user-defined type, with its definition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TypeKind {
    /// An enum type, with its labels in sort order.
    Enum(Vec<String>),
    /// A domain: a base type with additional constraints.
    Domain(DomainDef),
    /// A composite type, with its attributes in order. A dropped attribute keeps its position.
    Composite(Vec<AttributeDef>),
    /// A user-defined range type.
    Range(RangeDef),
    /// The multirange type that is created with a range type, under [a derived id](TypeId::multirange). Holds the range's subtype.
    Multirange(SqlType),
}

/// The definition of a user-defined range type.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RangeDef {
    /// The type of the range's bounds.
    pub element: SqlType,
    /// The domain of the range's bounds, if any. `element` is then the domain's base type.
    pub domain: Option<TypeId>,
    /// The oid of the range's SUBTYPE_DIFF function, stored only for tools that read the catalogs.
    pub difference: Option<u32>,
}

/// An attribute of a composite type.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AttributeDef {
    /// The attribute's name, unique among the attributes that are not dropped.
    pub name: String,
    pub ty: SqlType,
    /// The attribute's domain, if any. `ty` is then the domain's base type.
    pub domain: Option<TypeId>,
    /// Whether the attribute was dropped. Values stored earlier may still contain it.
    pub is_dropped: bool,
}

/// The definition of a domain.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DomainDef {
    /// The domain's base type.
    pub ty: SqlType,
    /// The parent domain, whose constraints also apply.
    pub over: Option<TypeId>,
    /// The collation of the domain or of its parent domain; `None` for the database's default.
    pub collation: Option<crate::Collation>,
    pub not_null: bool,
    /// The DEFAULT expression as SQL text.
    pub default: Option<String>,
    /// The domain's CHECK constraints, as names and SQL expressions over VALUE.
    pub checks: Vec<(String, String)>,
}

/// The prefix of a domain's internal name in syntax trees and stored SQL. The id follows.
const DOMAIN: &str = "domain:";

/// The bit that is set in the oids of relations' row types, and in no allocated id.
const OF_ROWS: u32 = 1 << 31;
/// The XOR mask that, with the marker bit, turns a relation's oid into the oid of its row type.
const RELATION_TO_ROWS: u32 = 0x17AF_29AC;
/// The XOR mask that turns the oid of a relation's row type into the oid of its array type.
const ROWS_TO_ARRAYS: u32 = 0x2C9A_C182;

/// The creation, alteration or drop of a type, as its old and new definitions. The old definition must still be current at commit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TypeChange {
    /// The old definition; `None` if the type is being created.
    pub was: Option<Arc<TypeDef>>,
    /// The new definition; `None` if the type is being dropped.
    pub now: Option<Arc<TypeDef>>,
}

/// User-defined types by id.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UserTypes(pub GroupedMap<TypeId, Arc<TypeDef>>);

impl TypeId {
    /// `record`: rows of no declared type.
    pub const RECORD: TypeId = TypeId(2249);

    /// Returns the id of a relation's row type, as in `pg_class.reltype`.
    pub fn of_rows(relation: TableId) -> TypeId {
        TypeId((relation.0 ^ RELATION_TO_ROWS) | OF_ROWS)
    }

    /// Returns the id of the multirange type that was created with this range type.
    pub fn multirange(self) -> TypeId {
        TypeId(self.0 + 2)
    }

    /// Returns the relation row type whose array type has the oid `arrays`.
    pub fn of_rows_in(arrays: u32) -> TypeId {
        TypeId(arrays ^ ROWS_TO_ARRAYS)
    }

    /// Returns the relation whose row type this is, if any.
    pub fn relation(self) -> Option<TableId> {
        let relation = TableId((self.0 ^ RELATION_TO_ROWS) & !OF_ROWS);
        (TypeId::of_rows(relation) == self).then_some(relation)
    }

    /// Whether the type comes from CREATE TYPE or CREATE DOMAIN, as opposed to `record` or a relation's row type.
    pub fn is_defined(self) -> bool {
        self != TypeId::RECORD && self.0 & OF_ROWS == 0
    }

    /// Returns the oid of this type's array type.
    pub fn of_arrays(self) -> u32 {
        match self {
            TypeId::RECORD => 2287,
            TypeId(rows) if rows & OF_ROWS != 0 => rows ^ ROWS_TO_ARRAYS,
            TypeId(id) => id + 1,
        }
    }
}

impl TypeDef {
    /// Returns the labels of an enum; empty for other types.
    pub fn labels(&self) -> &[String] {
        match &self.kind {
            TypeKind::Enum(labels) => labels,
            TypeKind::Domain(_) | TypeKind::Composite(_) | TypeKind::Range(_) | TypeKind::Multirange(_) => &[],
        }
    }

    /// Returns the attributes of a composite type, including dropped ones; empty for other types.
    pub fn attributes(&self) -> &[AttributeDef] {
        if let TypeKind::Composite(attributes) = &self.kind { attributes } else { &[] }
    }

    /// Returns the SQL type of this type's values. For a domain that is the base type.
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

    /// Returns the domain definition, if the type is a domain.
    pub fn domain(&self) -> Option<&DomainDef> {
        if let TypeKind::Domain(domain) = &self.kind { Some(domain) } else { None }
    }

    /// Returns the type's internal name for syntax trees and stored SQL, which survives renames. The name contains the id and, for a
    /// domain, the base type.
    pub fn stable_name(&self) -> String {
        match &self.kind {
            TypeKind::Enum(_) | TypeKind::Composite(_) | TypeKind::Range(_) | TypeKind::Multirange(_) => self.sql_type().name(),
            TypeKind::Domain(domain) => format!("{DOMAIN}{}:{}", self.id, domain.ty.name()),
        }
    }
}

impl UserTypes {
    /// Returns the domains of `information_schema`, followed by the user-defined types.
    pub fn with_system_domains(&self) -> impl Iterator<Item = &Arc<TypeDef>> {
        let system: &[Arc<TypeDef>] = system_domains();
        system.iter().chain(self.0.values())
    }

    /// The user-defined type or the domain of `information_schema` with this id.
    pub fn get(&self, id: TypeId) -> Option<&Arc<TypeDef>> {
        if is_system_domain(id.0) { system_domains().iter().find(|ty| ty.id == id) } else { self.0.get(&id) }
    }

    /// The type with this name in this schema.
    pub fn named(&self, schema: SchemaId, name: &str) -> Option<&Arc<TypeDef>> {
        if schema == INFORMATION_SCHEMA.0 {
            return system_domains().iter().find(|ty| ty.name == name);
        }
        self.0.values_of(schema).find(|ty| ty.name == name)
    }

    /// Returns the domain that a range or multirange type, or the element type of such an array, has as its subtype.
    pub fn domain_of_bounds(&self, ty: SqlType) -> Option<TypeId> {
        let RangeOver::User { range, .. } = ty.element().unwrap_or(ty).range_over()? else { return None };
        if let TypeKind::Range(range) = &self.get(range)?.kind { range.domain } else { None }
    }

    /// Returns a domain and its parent domains, the innermost first.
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

    /// Replaces quoted internal domain names in `text` with the names that `shown` returns. `None` if the text has no such name.
    fn with_domains(&self, text: &str, shown: &impl Fn(&TypeDef) -> String) -> Option<String> {
        let (before, rest) = text.split_once(&format!("\"{DOMAIN}"))?;
        let (name, after) = rest.split_once('"')?;
        let id = name.split(':').next().and_then(|id| id.parse().ok()).map(TypeId);
        let shown_name = id.and_then(|id| self.get(id)).map_or_else(|| format!("\"{DOMAIN}{name}\""), |ty| shown(ty));
        Some(format!("{before}{shown_name}{}", self.with_domains(after, shown).unwrap_or_else(|| after.to_string())))
    }

    /// Replaces the internal names of user-defined types in `text`, quoted or not, with the names that `shown` returns. `None` if nothing
    /// is replaced.
    pub fn named_in(&self, text: &str, shown: impl Fn(&TypeDef) -> String) -> Option<String> {
        let with_domains = self.with_domains(text, &shown);
        let name = |id| self.get(id).map(|ty| shown(ty));
        [ENUM, COMPOSITE, RANGE, MULTIRANGE].into_iter().fold(with_domains, |so_far, kind| {
            let name = |id| name(if kind == MULTIRANGE { TypeId::multirange(id) } else { id });
            with_names(so_far.as_deref().unwrap_or(text), kind, name).or(so_far)
        })
    }
}

/// Replaces the internal names of relations' row types in `text` with the names that `name` returns. `None` if nothing is replaced.
pub fn row_types_named_in(text: &str, name: impl Fn(TypeId) -> Option<String>) -> Option<String> {
    with_names(text, COMPOSITE, name)
}

/// Replaces each `kind` prefix and its following type id in `text` with the type's name. `None` if nothing is replaced.
fn with_names(text: &str, kind: &str, name: impl Fn(TypeId) -> Option<String>) -> Option<String> {
    let (mut out, mut rest, mut found) = (String::new(), text, false);
    while let Some(at) = rest.find(kind) {
        let (before, after) = (&rest[..at], &rest[at + kind.len()..]);
        let digits = after.len() - after.trim_start_matches(|c: char| c.is_ascii_digit()).len();
        let (number, after) = after.split_at(digits);
        // A range's internal name ends with its subtype in angle brackets.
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

/// Parses a domain's internal name, from [`TypeDef::stable_name`], into its id and base type.
pub fn domain_named(name: &str) -> Option<(TypeId, SqlType)> {
    let (id, ty) = name.strip_prefix(DOMAIN)?.split_once(':')?;
    Some((TypeId(id.parse().ok()?), SqlType::parse_name(ty)?))
}

impl TypeChange {
    /// Returns the id of the changed type.
    pub fn id(&self) -> Option<TypeId> {
        self.now.as_ref().or(self.was.as_ref()).map(|ty| ty.id)
    }
}

impl Catalog {
    /// Returns the attributes of a composite type or of a relation's row type.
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

    /// Finds a column of `tables`, a view or a composite type whose type no longer exists, and returns the relation's and the column's
    /// names. Concurrent DDL statements that are each valid can cause this.
    pub fn column_without_type<'a>(&'a self, tables: &[&'a Arc<TableDef>]) -> Option<(&'a str, &'a str)> {
        let is_gone = |ty: SqlType| ty.of_user().is_some_and(|id| self.types.get(id).is_none());
        let without_domain = |domain: Option<TypeId>| domain.is_some_and(|id| self.types.get(id).is_none());
        let of_type = self.types.0.values().find_map(|ty| {
            if matches!(&ty.kind, TypeKind::Range(range) if without_domain(range.domain)) {
                return Some((ty.name.as_str(), "subtype"));
            }
            let is_without = |attribute: &&AttributeDef| is_gone(attribute.ty) || without_domain(attribute.domain);
            let attribute = ty.attributes().iter().filter(|attribute| !attribute.is_dropped).find(is_without)?;
            Some((ty.name.as_str(), attribute.name.as_str()))
        });
        let of_table = tables.iter().copied().find_map(|table| {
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

    /// Applies a type change that has already been validated.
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
    /// Returns this type with the ids of user-defined types mapped through `new`.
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
