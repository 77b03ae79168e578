//! Comments: `pg_description`, `pg_shdescription`, and the functions that look them up. The system objects' are fixed rows; users' come
//! from the catalog.

use std::collections::{BTreeSet, HashMap};
use std::sync::{Arc, LazyLock};

use arrow::array::{ArrayRef, AsArray, BooleanArray, Int64Array, StringArray};
use arrow::compute::{cast, filter_record_batch};
use arrow::datatypes::{DataType, Int32Type, Int64Type};
use arrow::error::ArrowError;
use arrow::record_batch::RecordBatch;
use quire_types::{Catalog, CommentTarget, DEFAULT_SCHEMA, RightsTarget, TypeKind};

use crate::SqlError;
use crate::pg_catalog::functions::udf;
use crate::pg_catalog::functions::udf::{argument, text_of, wrong_argument};
use crate::pg_catalog::objects::{event_triggers, extensions, foreign, publications, text_objects};
use crate::pg_catalog::row_cache::RelationRef;
use crate::pg_catalog::rows::{Row, count, oid, text};
use crate::pg_catalog::visible_catalog::VisibleCatalog;
use crate::postgres::oids::{composite_class_oid, constraint_oid, database_oid, domain_check_oid, index_oid, not_null_oid};
use crate::postgres::{fixed_rows, relations};
use crate::transaction::scope::ScopeCell;

/// The oid of `pg_class`. With the constants below, it identifies the catalog of a commented object.
const PG_CLASS: i64 = 1259;
const PG_TYPE: i64 = 1247;
const PG_DATABASE: i64 = 1262;
const PG_CONSTRAINT: i64 = 2606;
const PG_POLICY: i64 = 3256;
const PG_AUTHID: i64 = 1260;
const PG_PROC: i64 = 1255;
const PG_TRIGGER: i64 = 2620;
const PG_NAMESPACE: i64 = 2615;

/// The address of a commented object: the oid of its catalog, its own oid, and a column number or 0.
type CommentAddress = (i64, i64, i64);

fn place(catalog: &Catalog, target: &CommentTarget) -> Option<CommentAddress> {
    Some(match target {
        CommentTarget::Database(id) => (PG_DATABASE, database_oid(*id), 0),
        CommentTarget::Schema(id) => (PG_NAMESPACE, id.0.into(), 0),
        CommentTarget::Type(id) => (PG_TYPE, id.0.into(), 0),
        CommentTarget::Policy(_, id) => (PG_POLICY, (*id).into(), 0),
        CommentTarget::Function(id) => (PG_PROC, id.0.into(), 0),
        CommentTarget::Trigger(_, id) => (PG_TRIGGER, (*id).into(), 0),
        CommentTarget::Server(database, id) if *database == catalog.database => (foreign::SERVERS, id.0.into(), 0),
        CommentTarget::Server(..) => return None,
        CommentTarget::Role(id) => (PG_AUTHID, id.0.into(), 0),
        CommentTarget::Attribute(id, number) => (PG_CLASS, composite_class_oid(*id), (*number).into()),
        CommentTarget::DomainCheck(id, name) => {
            let ordinal = catalog.types.get(*id)?.domain()?.checks.iter().position(|(check, _)| check == name)?;
            (PG_CONSTRAINT, domain_check_oid(*id, ordinal), 0)
        }
        CommentTarget::Relation(id) => (PG_CLASS, id.0.into(), 0),
        CommentTarget::Column(id, column) => {
            let number = match catalog.tables.get(id) {
                Some(table) => table.columns.iter().position(|c| c.id == *column)? as i64 + 1,
                None => column.0.into(),
            };
            (PG_CLASS, id.0.into(), number)
        }
        CommentTarget::Constraint(id, name) => {
            let table = catalog.tables.get(id)?;
            let ordinal = table.constraints.iter().position(|c| c.is_constraint() && c.name == *name);
            let column = || table.columns.iter().position(|column| column.not_null.name.as_ref() == Some(name));
            let constraint = ordinal.map(|ordinal| constraint_oid(table, ordinal)).or_else(|| Some(not_null_oid(table, column()?)));
            (PG_CONSTRAINT, constraint?, 0)
        }
        CommentTarget::Index(id, name) => {
            let table = catalog.tables.get(id)?;
            let (ordinal, ..) = table.indexes().find(|(_, index, _)| *index == name.as_str())?;
            (PG_CLASS, index_oid(table, ordinal as usize), 0)
        }
    })
}

/// Whether the objects of the system catalog `class` are shared by all databases.
fn is_shared(class: i64) -> bool {
    matches!(class, PG_DATABASE | PG_AUTHID)
}

fn placed(catalog: &Catalog) -> impl Iterator<Item = (CommentAddress, &str)> {
    let of_text = catalog
        .own_text_objects()
        .filter_map(|object| Some(((text_objects::class_of(object.kind()), object.oid.into(), 0), object.comment.as_deref()?)));
    let of_publications = catalog
        .publications_in(catalog.database)
        .filter_map(|publication| Some(((publications::PG_PUBLICATION, publication.oid.into(), 0), publication.comment.as_deref()?)));
    let of_event_triggers = catalog
        .event_triggers_of(catalog.database)
        .filter_map(|trigger| Some(((event_triggers::PG_EVENT_TRIGGER, trigger.id.into(), 0), trigger.comment.as_deref()?)));
    let of_others = catalog.comments.iter().filter_map(move |(target, text)| Some((place(catalog, target)?, &**text)));
    of_others.chain(of_text).chain(of_publications).chain(of_event_triggers)
}

/// Returns the comments on some objects and on their parts, such as columns and indexes.
fn placed_on(catalog: &Catalog, objects: BTreeSet<RightsTarget>) -> Vec<(CommentAddress, &str)> {
    let comments = objects.into_iter().flat_map(|object| catalog.comments.of(Some(object)));
    comments.filter_map(|(target, text)| Some((place(catalog, target)?, &**text))).collect()
}

/// Returns the comments on the listed relations and on all composite types, or all comments if every relation is listed.
fn of_listed<'a>(seen: &VisibleCatalog<'a>) -> Vec<(CommentAddress, &'a str)> {
    let (catalog, listed) = (seen.catalog, seen.listed);
    if std::ptr::eq(catalog, listed) {
        return placed(catalog).collect();
    }
    let relations = listed.tables.keys().chain(listed.views.keys()).chain(listed.sequences.keys()).map(|id| RightsTarget::Relation(*id));
    let composites = catalog.types.0.values().filter(|ty| matches!(ty.kind, TypeKind::Composite(_))).map(|ty| RightsTarget::Type(ty.id));
    placed_on(catalog, relations.chain(composites).collect())
}

/// Returns the `pg_description` rows for users' comments and installed extensions.
pub(crate) fn descriptions(seen: &VisibleCatalog<'_>) -> Vec<Row> {
    let catalog = seen.catalog;
    let said = of_listed(seen).into_iter().filter(|((class, ..), comment)| !is_shared(*class) && !comment.is_empty());
    let rows = said.map(|((class, object, column), comment)| {
        Row::from([
            ("objoid", oid(object)),
            ("classoid", oid(class)),
            ("objsubid", count(column as usize)),
            ("description", text(comment.to_string())),
        ])
    });
    rows.chain(extensions::descriptions(catalog)).collect()
}

/// Filters the fixed rows of `pg_description`: drops the comment on the schema `public` if a user has replaced it.
pub(crate) fn fixed_descriptions(catalog: &Catalog, rows: RecordBatch) -> Result<RecordBatch, ArrowError> {
    let number = |name: &str| rows.column_by_name(name).and_then(|c| c.as_primitive_opt::<Int64Type>());
    let said = catalog.comments.contains_key(&CommentTarget::Schema(DEFAULT_SCHEMA.0));
    let (true, Some(objects), Some(classes)) = (said, number("objoid"), number("classoid")) else { return Ok(rows.clone()) };
    let public = (PG_NAMESPACE, i64::from(DEFAULT_SCHEMA.0.0));
    let kept: BooleanArray = (0..rows.num_rows()).map(|row| Some((classes.value(row), objects.value(row)) != public)).collect();
    filter_record_batch(&rows, &kept)
}

/// Returns the rows of `pg_shdescription`: the comments on databases and roles.
pub(crate) fn shared(catalog: &Catalog) -> Vec<Row> {
    let rows = placed(catalog).filter(|((class, ..), _)| is_shared(*class)).map(|((class, object, _), comment)| {
        Row::from([("objoid", oid(object)), ("classoid", oid(class)), ("description", text(comment.to_string()))])
    });
    rows.collect()
}

/// Comment texts by object oid and column number, each with the oid of the object's catalog.
type Texts = HashMap<(i64, i64), Vec<(i64, Arc<str>)>>;

fn find(texts: &Texts, class: Option<i64>, object: i64, column: i64) -> Option<Arc<str>> {
    let found = texts.get(&(object, column))?;
    found.iter().find(|(of, _)| class.is_none_or(|class| class == *of)).map(|(_, text)| text.clone())
}

/// Comments on system objects.
fn fixed_texts() -> &'static Texts {
    static TEXTS: LazyLock<Texts> = LazyLock::new(|| {
        let batch = relations::find("pg_catalog", "pg_description").and_then(|r| fixed_rows::batch(r).ok().flatten());
        let read = batch.as_ref().and_then(|batch| {
            let number = |name: &str| batch.column_by_name(name).and_then(|c| c.as_primitive_opt::<Int64Type>());
            let (objects, classes) = (number("objoid")?, number("classoid")?);
            let columns = batch.column_by_name("objsubid")?.as_primitive_opt::<Int32Type>()?;
            let texts = batch.column_by_name("description")?.as_string_view_opt()?;
            let mut read = Texts::new();
            for row in 0..batch.num_rows() {
                let key = (objects.value(row), i64::from(columns.value(row)));
                read.entry(key).or_default().push((classes.value(row), texts.value(row).into()));
            }
            Some(read)
        });
        read.unwrap_or_default()
    });
    &TEXTS
}

/// Returns users' comments on the objects with these oids, except databases and roles. There may be others among them.
fn own_texts(seen: &VisibleCatalog<'_>, objects: &Int64Array) -> Texts {
    let catalog = seen.catalog;
    let owner = |object: i64| {
        seen.known.relation(catalog, object).map(|relation| match relation {
            RelationRef::Table(id) | RelationRef::View(id) | RelationRef::Sequence(id) | RelationRef::Index(id, _) => {
                RightsTarget::Relation(id)
            }
            RelationRef::Composite(id) => RightsTarget::Type(id),
        })
    };
    let comments = match objects.iter().flatten().map(owner).collect::<Option<BTreeSet<RightsTarget>>>() {
        Some(owners) => placed_on(catalog, owners),
        None => placed(catalog).collect(),
    };
    let mut texts = Texts::new();
    for ((class, object, column), comment) in comments.into_iter().filter(|((class, ..), _)| !is_shared(*class)) {
        texts.entry((object, column)).or_default().push((class, comment.into()));
    }
    texts
}

/// Resolves the system catalog name in each row of an argument to its oid, or to 0 if there is no such catalog.
fn classes(args: &[ArrayRef], position: usize, rows: usize) -> Result<Vec<Option<i64>>, SqlError> {
    let Some(names) = args.get(position).map(text_of).transpose()? else { return Ok(vec![None; rows]) };
    let class = |name: Option<&str>| name.map(|name| relations::find("pg_catalog", name).map_or(0, |r| r.oid));
    Ok(names.as_string::<i32>().iter().map(class).collect())
}

/// Implements `obj_description(oid, catalog)` and `obj_description(oid)`.
pub(crate) fn of_object(cell: &ScopeCell, args: &[ArrayRef], rows: usize) -> Result<ArrayRef, SqlError> {
    let scope = cell.get();
    let path = cell.settings().lock().search_path();
    let seen = VisibleCatalog::of(cell, &scope, &path);
    let objects = udf::oids(&seen, argument(args, 0)?)?;
    let (classes, own) = (classes(args, 1, rows)?, own_texts(&seen, &objects));
    let texts = objects.iter().zip(classes).map(|(object, class)| {
        let object = object?;
        let found = find(&own, class, object, 0).or_else(|| find(fixed_texts(), class, object, 0));
        found.filter(|text| !text.is_empty())
    });
    Ok(Arc::new(texts.collect::<StringArray>()))
}

/// Implements `shobj_description(oid, catalog)`.
pub(crate) fn of_shared_object(cell: &ScopeCell, args: &[ArrayRef], rows: usize) -> Result<ArrayRef, SqlError> {
    let scope = cell.get();
    let objects = cast(argument(args, 0)?, &DataType::Int64).map_err(wrong_argument)?;
    let classes = classes(args, 1, rows)?;
    let own: HashMap<(Option<i64>, i64), &str> =
        placed(&scope.catalog).map(|((class, object, _), comment)| ((Some(class), object), comment)).collect();
    let texts = objects.as_primitive::<Int64Type>().iter().zip(classes).map(|(object, class)| {
        let found = own.get(&(class, object?)).filter(|_| class.is_some_and(is_shared))?;
        Some(found.to_string())
    });
    Ok(Arc::new(texts.collect::<StringArray>()))
}

/// Implements `col_description(relation, number)`.
pub(crate) fn of_column(cell: &ScopeCell, args: &[ArrayRef], _: usize) -> Result<ArrayRef, SqlError> {
    let scope = cell.get();
    let path = cell.settings().lock().search_path();
    let seen = VisibleCatalog::of(cell, &scope, &path);
    let relations = udf::oids(&seen, argument(args, 0)?)?;
    let numbers = cast(argument(args, 1)?, &DataType::Int64).map_err(wrong_argument)?;
    let own = own_texts(&seen, &relations);
    let texts = relations.iter().zip(numbers.as_primitive::<Int64Type>()).map(|(relation, number)| {
        let (relation, number) = (relation?, number?);
        find(&own, Some(PG_CLASS), relation, number).or_else(|| find(fixed_texts(), Some(PG_CLASS), relation, number))
    });
    Ok(Arc::new(texts.collect::<StringArray>()))
}
