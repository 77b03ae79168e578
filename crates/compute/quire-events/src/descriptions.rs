//! The address and the identity of an object, as `pg_identify_object` and `pg_identify_object_as_address` give them.
//!
//! Those functions read the system catalogs, which no longer have an object that was dropped.

use quire_binder::Type;
use quire_binder::names::{TEMP_ALIAS, TEMP_SCHEMA};
use quire_error::quoted;
use quire_types::{Catalog, ColumnId, FunctionType, SchemaId, TableDef, TableId, TextObjectKind, TypeId};

use crate::context::SystemCatalogs;
use crate::objects::{Object, columns_of, has_default, is_materialized};

const PG_TYPE: u32 = 1247;
const PG_PROC: u32 = 1255;
const PG_CLASS: u32 = 1259;
const PG_FOREIGN_SERVER: u32 = 1417;
const PG_ATTRDEF: u32 = 2604;
const PG_CONSTRAINT: u32 = 2606;
const PG_NAMESPACE: u32 = 2615;
const PG_REWRITE: u32 = 2618;
const PG_TRIGGER: u32 = 2620;
const PG_EXTENSION: u32 = 3079;
const PG_POLICY: u32 = 3256;
const PG_COLLATION: u32 = 3456;
const PG_TS_DICT: u32 = 3600;
const PG_TS_CONFIG: u32 = 3602;
const PG_PUBLICATION: u32 = 6104;
const PG_PUBLICATION_REL: u32 = 6106;
const PG_PUBLICATION_NAMESPACE: u32 = 6237;

/// The first words of the types that SQL names by keywords, and so without `pg_catalog`.
const TYPE_KEYWORDS: [&str; 12] =
    ["bigint", "bit", "boolean", "character", "double", "integer", "interval", "numeric", "real", "smallint", "time", "timestamp"];

#[derive(Default)]
pub(crate) struct Description {
    /// The oid of the system catalog that lists the object.
    pub(crate) class: u32,
    pub(crate) oid: i64,
    /// The number of a column, or else 0.
    pub(crate) column: usize,
    pub(crate) kind: &'static str,
    pub(crate) schema: Option<String>,
    /// The object's name, if that and the schema identify it.
    pub(crate) name: Option<String>,
    pub(crate) identity: String,
    pub(crate) address_names: Vec<String>,
    pub(crate) address_args: Vec<String>,
}

/// Describes the objects of one catalog.
pub(crate) struct Describer<'a> {
    pub(crate) catalog: &'a Catalog,
    pub(crate) system: SystemCatalogs,
}

impl Describer<'_> {
    pub(crate) fn has(&self, object: &Object) -> bool {
        self.describe(object).is_some()
    }

    /// Returns `None` if the catalog does not have the object.
    pub(crate) fn describe(&self, object: &Object) -> Option<Description> {
        let catalog = self.catalog;
        match object {
            Object::Schema(id) => Some(global(PG_NAMESPACE, id.0.into(), "schema", &self.schema_name(*id)?)),
            Object::Relation(id) => self.relation(*id),
            Object::Column(table, column) | Object::Default(table, column) | Object::NotNull(table, column) => {
                self.of_column(object, *table, *column)
            }
            Object::Constraint(table, name) | Object::Index(table, name) => self.of_constraint(object, catalog.tables.get(table)?, name),
            Object::Rule(view) => {
                let rule = self.on_relation(PG_REWRITE, (self.system.rule)(view.0), "rule", "_RETURN", *view)?;
                Some(Description { schema: None, ..rule })
            }
            Object::Trigger(table, id) => {
                let trigger = catalog.triggers_on(*table).find(|trigger| trigger.id == *id)?;
                self.on_relation(PG_TRIGGER, (*id).into(), "trigger", &trigger.name, *table)
            }
            Object::Policy(table, id) => {
                let policy = catalog.tables.get(table)?.row_security.policies.iter().find(|policy| policy.id == *id)?;
                self.on_relation(PG_POLICY, (*id).into(), "policy", &policy.name, *table)
            }
            Object::Type(id) | Object::Array(id) | Object::CompositeClass(id) | Object::Attribute(id, _) | Object::DomainCheck(id, _) => {
                self.of_type(object, *id)
            }
            Object::Function(id) => {
                let function = catalog.functions.get(*id)?;
                let named = self.in_schema(PG_PROC, id.0.into(), function.kind_name(), function.schema, &function.name)?;
                let address_args: Vec<String> = function.given().map(|argument| self.type_name(argument.ty)).collect();
                let identity = format!("{}({})", named.identity, address_args.join(","));
                Some(Description { name: None, identity, address_args, ..named })
            }
            Object::Extension(name) => {
                catalog.extension_def(name).map(|_| global(PG_EXTENSION, (self.system.extension)(name), "extension", name))
            }
            Object::Text(oid) => {
                let object = catalog.text_object(*oid)?;
                let class = match object.kind() {
                    TextObjectKind::Collation => PG_COLLATION,
                    TextObjectKind::Configuration => PG_TS_CONFIG,
                    TextObjectKind::Dictionary => PG_TS_DICT,
                };
                self.in_schema(class, (*oid).into(), object.kind().name(), object.schema, &object.name)
            }
            Object::Server(id) => Some(global(PG_FOREIGN_SERVER, id.0.into(), "server", &catalog.server(*id)?.name)),
            Object::Publication(oid) | Object::PublishedTable(oid, _) | Object::PublishedSchema(oid, _) => {
                self.of_publication(object, *oid)
            }
        }
    }

    fn relation(&self, id: TableId) -> Option<Description> {
        let oid = i64::from(id.0);
        if let Some(table) = self.catalog.tables.get(&id) {
            let kind = if table.is_foreign() { "foreign table" } else { "table" };
            let kind = if is_materialized(self.catalog, table) { "materialized view" } else { kind };
            return self.in_schema(PG_CLASS, oid, kind, table.schema, &table.name);
        }
        if let Some(view) = self.catalog.views.get(&id) {
            return self.in_schema(PG_CLASS, oid, "view", view.schema, &view.name);
        }
        let sequence = self.catalog.sequences.get(&id)?;
        self.in_schema(PG_CLASS, oid, "sequence", sequence.schema, &sequence.name)
    }

    /// Describes a column, its default or its NOT NULL constraint.
    fn of_column(&self, object: &Object, id: TableId, column: ColumnId) -> Option<Description> {
        let table = columns_of(self.catalog, id)?;
        let place = table.columns.iter().position(|known| known.id == column)?;
        let column = part_of(self.relation(id)?, place, &table.columns[place].name);
        match object {
            Object::Default(..) if !has_default(&table.columns[place]) => None,
            Object::Default(..) => {
                let oid = (self.system.default)(&table, place);
                let identity = format!("for {}", column.identity);
                Some(Description { class: PG_ATTRDEF, oid, column: 0, kind: "default value", identity, ..column })
            }
            Object::NotNull(..) => {
                let name = (self.system.not_null_name)(self.catalog, &table, place)?;
                self.on_relation(PG_CONSTRAINT, (self.system.not_null)(&table, place), "table constraint", &name, id)
            }
            _ => Some(column),
        }
    }

    /// Describes a constraint or an index.
    fn of_constraint(&self, object: &Object, table: &TableDef, name: &str) -> Option<Description> {
        let ordinal = table.constraints.iter().position(|constraint| constraint.name == name)?;
        match object {
            Object::Index(..) => self.in_schema(PG_CLASS, (self.system.index)(table, ordinal), "index", table.schema, name),
            _ => self.on_relation(PG_CONSTRAINT, (self.system.constraint)(table, ordinal), "table constraint", name, table.id),
        }
    }

    /// Describes a type or one of its parts.
    fn of_type(&self, object: &Object, id: TypeId) -> Option<Description> {
        let def = self.catalog.types.get(id);
        let named = match def {
            Some(def) => self.in_schema(PG_CLASS, (self.system.composite_class)(id), "composite type", def.schema, &def.name)?,
            None => self.relation(id.relation()?)?,
        };
        let as_type = |oid: u32, identity: String, name: Option<String>| Description {
            class: PG_TYPE,
            oid: oid.into(),
            kind: "type",
            schema: named.schema.clone(),
            name,
            address_names: vec![identity.clone()],
            identity,
            ..Description::default()
        };
        match object {
            Object::Array(_) => {
                Some(as_type(id.of_arrays(), format!("{}[]", named.identity), named.name.as_ref().map(|name| format!("_{name}"))))
            }
            Object::CompositeClass(_) => Some(named),
            Object::Attribute(_, place) => {
                let attribute = def?.attributes().get(*place).filter(|attribute| !attribute.is_dropped)?;
                Some(part_of(named, *place, &attribute.name))
            }
            Object::DomainCheck(_, name) => Some(Description {
                class: PG_CONSTRAINT,
                oid: (self.system.domain_check)(id, def?.domain()?.checks.iter().position(|(own, _)| own == name)?),
                kind: "domain constraint",
                identity: format!("{} on {}", quoted(name), named.identity),
                address_args: vec![name.clone()],
                ..as_type(id.0, named.identity.clone(), None)
            }),
            _ => Some(as_type(id.0, named.identity.clone(), named.name.clone())),
        }
    }

    /// Describes a publication or one of its members.
    fn of_publication(&self, object: &Object, oid: u32) -> Option<Description> {
        let publication = self.catalog.publications.get(&(self.catalog.database, oid))?;
        let member = |class: u32, oid: u32, kind: &'static str, member: Description| Description {
            class,
            oid: oid.into(),
            kind,
            identity: format!("{} in publication {}", member.identity, publication.name),
            address_names: member.address_names,
            address_args: vec![publication.name.clone()],
            ..Description::default()
        };
        Some(match object {
            Object::PublishedTable(_, table) => {
                member(PG_PUBLICATION_REL, publication.listed(*table)?.oid, "publication relation", self.relation(*table)?)
            }
            Object::PublishedSchema(_, schema) => {
                let listed = publication.schemas.iter().find(|listed| listed.schema == *schema)?;
                member(PG_PUBLICATION_NAMESPACE, listed.oid, "publication namespace", self.describe(&Object::Schema(*schema))?)
            }
            _ => global(PG_PUBLICATION, oid.into(), "publication", &publication.name),
        })
    }

    fn in_schema(&self, class: u32, oid: i64, kind: &'static str, schema: SchemaId, name: &str) -> Option<Description> {
        let schema = self.schema_name(schema)?;
        Some(Description {
            identity: format!("{}.{}", quoted(&schema), quoted(name)),
            address_names: vec![schema.clone(), name.to_string()],
            schema: Some(schema),
            ..global(class, oid, kind, name)
        })
    }

    /// Describes an object whose name is unique only among those on one relation.
    fn on_relation(&self, class: u32, oid: i64, kind: &'static str, name: &str, relation: TableId) -> Option<Description> {
        let mut relation = self.relation(relation)?;
        relation.address_names.push(name.to_string());
        let identity = format!("{} on {}", quoted(name), relation.identity);
        Some(Description { class, oid, kind, name: None, identity, ..relation })
    }

    fn schema_name(&self, id: SchemaId) -> Option<String> {
        if id == TEMP_SCHEMA { Some(TEMP_ALIAS.to_string()) } else { self.catalog.schemas.get(&id).map(|schema| schema.name.clone()) }
    }

    /// Returns the name of an argument's type with its schema.
    fn type_name(&self, ty: FunctionType) -> String {
        let ty = Type::of_function(ty);
        let name = ty.visible_name(self.catalog, &[]);
        let has_keyword = name.split([' ', '[']).next().is_some_and(|word| TYPE_KEYWORDS.contains(&word));
        if has_keyword || ty.catalog_name(self.catalog).0.is_some() { name } else { format!("pg_catalog.{name}") }
    }
}

impl Description {
    /// Returns the schema, if the object's own row in the system catalogs has one.
    pub(crate) fn own_schema(&self) -> Option<&str> {
        self.schema.as_deref().filter(|_| ![PG_ATTRDEF, PG_POLICY, PG_TRIGGER].contains(&self.class))
    }
}

/// Describes an object that is in no schema.
fn global(class: u32, oid: i64, kind: &'static str, name: &str) -> Description {
    let address_names = vec![name.to_string()];
    Description { class, oid, kind, name: Some(name.to_string()), identity: quoted(name), address_names, ..Description::default() }
}

/// Describes the column at a place in a relation or a composite type.
fn part_of(mut whole: Description, place: usize, name: &str) -> Description {
    let kind = match whole.kind {
        "foreign table" => "foreign table column",
        "materialized view" => "materialized view column",
        "view" => "view column",
        "composite type" => "composite type column",
        _ => "table column",
    };
    whole.address_names.push(name.to_string());
    let identity = format!("{}.{}", whole.identity, quoted(name));
    Description { column: place + 1, kind, name: None, identity, ..whole }
}
