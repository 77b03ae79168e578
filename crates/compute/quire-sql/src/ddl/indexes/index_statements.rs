//! CREATE INDEX, DROP INDEX, ALTER INDEX.
//!
//! An index is stored among the constraints of its table. A unique index is a key like UNIQUE, or a computed key (`KeyForm`). Any other
//! index declares that its keys will be looked up, and lets compute nodes prepare for that. Neither kind writes rows.

use quire_binder::Clause;
use quire_binder::text_objects::TextNames;
use quire_error::sqlstate;
use quire_node::progress::{Progress, Work};
use quire_syntax::identifiers::{fold, not_a, relation_exists, split};
use quire_syntax::marks::{self, collation_and_class};
use quire_syntax::statements::exclusions::Exclusion;
use quire_syntax::statements::{DropIndexes, IndexAction};
use quire_syntax::storage_parameters;
use quire_syntax::storage_parameters::Owner;
use quire_types::{
    Collation, ColumnDef, ColumnId, ConstraintKind, IndexForm, IndexKey, IndexMethod, KeyPart, SqlType, TEXT_CONFIG, TableDef, TableId,
};
use quire_values::terms::Scheme;
use sqlparser::ast::{CastKind, CreateIndex, Expr, Ident, IndexColumn, IndexType, ObjectName, OrderBySort};

use crate::SqlError;
use crate::ddl::dropping::dependent_foreign_keys::{ForeignKeyOf, drop_foreign_keys, foreign_keys_onto, remove_constraint};
use crate::ddl::dropping::dependents::{dependent_objects_error, notice_cascade};
use crate::ddl::indexes::concurrent_index::catch_up_with_writers;
use crate::ddl::indexes::index_forms::{check_dimensions, has_class, no_class, type_of};
use crate::ddl::indexes::index_options::{index_options, missing_text_config, named_values, with_text_config};
use crate::ddl::relation_checks::check_relation_name_free;
use crate::ddl::tables::altered_definition::Alteration;
use crate::ddl::tables::apply_alteration::finish_alteration;
use crate::ddl::tables::expressions::{condition_text, key_part};
use crate::ddl::tables::inheritance::check_not_inherited;
use crate::ddl::tables::inherited_constraints::pass_on_constraints;
use crate::ddl::tables::table_builder::{TableBuilder, constraint_exists};
use crate::dml::constraints::exclusions::check_operators;
use crate::dml::response::Response;
use crate::lower::definitions::collation_of;
use crate::names::dependencies;
use crate::names::inherited::{constraint_above, constraint_below};
use crate::names::resolver::{Relation, Resolver};
use crate::planner::statement_context::StatementContext;
use crate::postgres::operator_classes::{METHODS_OF_EXTENSIONS, OperatorClass, class_named, default_class, method_name, method_oid};
use crate::transaction::state::Transaction;

/// The most columns that an index may have, as in PostgreSQL.
const INDEX_COLUMNS_MAX: usize = 32;

pub(crate) async fn create_index(
    cx: &mut StatementContext,
    create: CreateIndex,
    transaction: &mut Transaction,
) -> Result<Response, SqlError> {
    let done = Response::Complete("CREATE INDEX".into());
    if create.concurrently {
        cx.check_not_in_block("CREATE INDEX CONCURRENTLY")?;
    }
    transaction.check_writable("CREATE INDEX")?;
    let path = cx.search_path();
    let catalog = transaction.catalog().clone();
    let resolver = Resolver { catalog: &catalog, search_path: &path };
    let table = match resolver.find_relation(&create.table_name)? {
        Some(Relation::Table(table) | Relation::MaterializedView(table)) => table,
        Some(other) => {
            let name = split(&create.table_name)?.1;
            return Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, format!("cannot create index on relation \"{name}\""))
                .with_detail(format!("This operation is not supported for {}.", other.kind().1)));
        }
        None => return Err(resolver.missing(&create.table_name)),
    };
    if create.concurrently && table.is_partitioned() {
        return Err(SqlError::new(
            sqlstate::FEATURE_NOT_SUPPORTED,
            format!("cannot create index on partitioned table \"{}\" concurrently", table.name),
        ));
    }
    let mut alteration = Alteration::new(table.clone(), &resolver, &cx.cell);
    let mut form = declared_index_form(&create, &alteration.builder)?;
    form.options = with_text_config(form.method, form.options, resolver.text_names())?;
    let (name, is_only) = match marks::only_index_name(&create) {
        Some(name) => (Some(name), true),
        None => (create.name.as_ref().map(bare).transpose()?, false),
    };
    if let Some(name) = &name
        && catalog.name_taken(table.schema, name)
    {
        if create.if_not_exists {
            cx.notice("NOTICE", sqlstate::DUPLICATE_TABLE, format!("relation \"{name}\" already exists, skipping"));
            return Ok(done);
        }
        return Err(relation_exists(name));
    }
    if !is_served(&form, &table) {
        let method = method_name(form.method);
        let message = format!("access method \"{method}\" makes no search of this kind faster yet: the index is only a definition");
        cx.notice("NOTICE", sqlstate::FEATURE_NOT_SUPPORTED, message);
    }
    let rows_min = if form.method.is_for_vectors() { quire_segment::CODE_ROWS_MIN } else { quire_segment::RUN_ROWS_MIN };
    alteration.builder.index(name, create.unique, form);
    let work = if create.concurrently { Work::CreateIndexConcurrently } else { Work::CreateIndex };
    let rows = cx.cell.get().view.tables.get(&table.id).map_or(0, |rows| rows.row_count());
    let _shown = cx.cell.show_progress(Progress::new(work, Some(table.id), rows));
    finish_alteration(cx, alteration, transaction).await?;
    if rows >= rows_min {
        cx.engine.source.runs.missed(table.id);
    }
    if create.concurrently && create.unique {
        Box::pin(catch_up_with_writers(cx, table.id, transaction)).await?;
    }
    if !table.inheritance.children.is_empty() && !is_only {
        pass_on_constraints(cx, &table, transaction).await?;
    }
    Ok(done)
}

pub(crate) fn drop_indexes(cx: &mut StatementContext, drop: &DropIndexes, transaction: &mut Transaction) -> Result<Response, SqlError> {
    let DropIndexes { names, is_concurrent, if_exists, cascade } = drop;
    if *is_concurrent {
        cx.check_not_in_block("DROP INDEX CONCURRENTLY")?;
        if names.len() > 1 {
            return Err(SqlError::new(
                sqlstate::FEATURE_NOT_SUPPORTED,
                "DROP INDEX CONCURRENTLY does not support dropping multiple objects",
            ));
        }
        if *cascade {
            return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, "DROP INDEX CONCURRENTLY does not support CASCADE"));
        }
    }
    let path = cx.search_path();
    let mut indexes: Vec<(TableId, u32, String)> = vec![];
    for name in names {
        let shown = split(name)?.1;
        let resolver = cx.resolver(transaction, &path);
        match resolver.find_relation(name)? {
            Some(Relation::Index(table, ordinal)) => {
                if table.constraints[ordinal as usize].is_constraint() {
                    let constraint = format!("constraint {shown} on {}", dependencies::described(resolver.catalog, &path, table.id));
                    return Err(SqlError::new(
                        sqlstate::DEPENDENT_OBJECTS_STILL_EXIST,
                        format!("cannot drop index {shown} because {constraint} requires it"),
                    )
                    .with_hint(format!("You can drop {constraint} instead.")));
                }
                check_not_inherited(transaction, &table, ordinal as usize)?;
                for part in transaction.catalog().descendants(&table).into_iter().filter(|_| table.is_partitioned()).chain([table.clone()])
                {
                    let Some(own) = constraint_below(transaction.catalog(), &table, ordinal as usize, &part) else { continue };
                    let index = part.constraints[own].name.clone();
                    if !indexes.iter().any(|(id, _, known)| (*id, known) == (part.id, &index)) {
                        indexes.push((part.id, own as u32, index));
                    }
                }
            }
            Some(other) => return Err(other.not_dropped_as("an index", name)),
            None => {
                let (code, missing) = match resolver.missing_schema(name) {
                    Some(schema) => (sqlstate::INVALID_SCHEMA_NAME, format!("schema \"{schema}\" does not exist")),
                    None => (sqlstate::UNDEFINED_OBJECT, format!("index \"{shown}\" does not exist")),
                };
                if !*if_exists {
                    return Err(SqlError::new(code, missing));
                }
                cx.notice("NOTICE", sqlstate::SUCCESSFUL_COMPLETION, format!("{missing}, skipping"));
            }
        }
    }
    let mut keys: Vec<ForeignKeyOf> = vec![];
    let mut lines = vec![];
    for (id, ordinal, index) in &indexes {
        let Some(table) = transaction.catalog().tables.get(id).cloned() else { continue };
        let Some(columns) = table.constraints[*ordinal as usize].kind.unique_columns() else { continue };
        let dropped = |other: u32| indexes.iter().any(|(of, n, _)| (of, *n) == (id, other));
        let same = |key: &[ColumnId]| key.len() == columns.len() && key.iter().all(|id| columns.contains(id));
        if table.certain_keys().any(|(other, _, key)| !dropped(other) && same(key)) {
            continue;
        }
        for (other, key) in foreign_keys_onto(transaction, &table, columns) {
            if !keys.iter().any(|(of, name)| of.id == other.id && *name == key) {
                lines.push(format!("constraint {key} on table {} depends on index {index}", other.name));
                keys.push((other, key));
            }
        }
    }
    if !*cascade && !keys.is_empty() {
        let what = match indexes.as_slice() {
            [(_, _, index)] => format!("index {index}"),
            _ => "desired object(s)".to_string(),
        };
        return Err(dependent_objects_error(&what, &lines));
    }
    transaction.check_writable("DROP INDEX")?;
    let dropped = drop_foreign_keys(&keys, transaction)?;
    for (table, _, index) in &indexes {
        remove_constraint(*table, index, transaction)?;
    }
    notice_cascade(cx, &dropped);
    Ok(Response::Complete("DROP INDEX".into()))
}

pub(crate) fn alter_index(
    cx: &mut StatementContext,
    name: &ObjectName,
    if_exists: bool,
    action: &IndexAction,
    transaction: &mut Transaction,
) -> Result<Response, SqlError> {
    let path = cx.search_path();
    let resolver = cx.resolver(transaction, &path);
    let (found, missing) = (resolver.find_relation(name)?, resolver.missing(name));
    match found {
        Some(Relation::Index(table, ordinal)) => match action {
            IndexAction::RenameTo(to) => rename_index(&table, ordinal, fold(to), transaction)?,
            IndexAction::Set(given) => change_options(&table, ordinal, given, &[], &path, transaction)?,
            IndexAction::Reset(names) => change_options(&table, ordinal, &[], names, &path, transaction)?,
            IndexAction::Storage => {}
        },
        Some(_) => return Err(not_a("an index", name)),
        None if if_exists => {
            let shown = split(name)?.1;
            cx.notice("NOTICE", sqlstate::SUCCESSFUL_COMPLETION, format!("relation \"{shown}\" does not exist, skipping"));
        }
        None => return Err(missing),
    }
    Ok(Response::Complete("ALTER INDEX".into()))
}

/// Renames an index, and with it the constraint that it backs, if any.
pub(crate) fn rename_index(table: &TableDef, ordinal: u32, name: String, transaction: &mut Transaction) -> Result<(), SqlError> {
    check_relation_name_free(transaction, table.schema, &name)?;
    if table.constraints.iter().any(|c| c.name == name) {
        return Err(constraint_exists(&name, &table.name));
    }
    let mut def = table.clone();
    let old = std::mem::replace(&mut def.constraints[ordinal as usize].name, name.clone());
    transaction.deferred.renamed(table.id, &old, &name);
    redefine(def, transaction)
}

/// Sets and resets the storage parameters of an index. The index of a constraint stores none.
fn change_options(
    table: &TableDef,
    ordinal: u32,
    set: &[(Ident, Option<String>)],
    reset: &[Ident],
    path: &[String],
    transaction: &mut Transaction,
) -> Result<(), SqlError> {
    let mut def = table.clone();
    let constraint = &mut def.constraints[ordinal as usize];
    let method = constraint.kind.index_form().map_or(IndexMethod::Btree, |form| form.method);
    let mut set = named_values(set);
    storage_parameters::check(Owner::Index(method), &set)?;
    let catalog = transaction.catalog();
    // The indexes of partitions are matched to their parent's by equal parameters, and a score needs all of them.
    if method == IndexMethod::Bm25 && (table.is_partitioned() || constraint_above(catalog, table, ordinal as usize).is_some()) {
        let message = "cannot change the parameters of a bm25 index of a partitioned table";
        return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message).with_hint("Drop the index and create it again."));
    }
    if set.iter().any(|(name, _)| name == TEXT_CONFIG) {
        set = with_text_config(method, set, TextNames { catalog, path })?;
    }
    let (false, ConstraintKind::Index { columns, unique, form }) = (constraint.is_constraint(), &constraint.kind) else { return Ok(()) };
    let mut form = form.as_deref().cloned().unwrap_or_else(|| IndexForm::over(columns));
    form.options.retain(|(name, _)| !set.iter().any(|(new, _)| new == name) && !reset.iter().any(|gone| fold(gone) == *name));
    form.options.extend(set);
    if method == IndexMethod::Bm25 && form.text_index().is_none() {
        return Err(missing_text_config());
    }
    constraint.kind = ConstraintKind::index(*unique, form);
    redefine(def, transaction)
}

/// Records a new version of a table's definition whose constraints keep their ordinals.
fn redefine(mut def: TableDef, transaction: &mut Transaction) -> Result<(), SqlError> {
    def.version += 1;
    let ordinals: Vec<Option<u32>> = (0..def.constraints.len() as u32).map(Some).collect();
    transaction.redefine("ALTER INDEX", def, &ordinals)
}

/// Returns an unqualified name. Fails with a syntax error if the name has a schema.
fn bare(name: &ObjectName) -> Result<String, SqlError> {
    match split(name)? {
        (None, name) => Ok(name),
        (Some(_), _) => Err(SqlError::syntax("syntax error at or near \".\"")),
    }
}

/// Adds an EXCLUDE constraint to a table's definition.
pub(crate) fn add_exclusion(builder: &mut TableBuilder<'_>, exclusion: &Exclusion) -> Result<(), SqlError> {
    let form = declared_index_form(&exclusion.index, builder)?;
    if form.method == IndexMethod::Bm25 {
        return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, "access method \"bm25\" does not support exclusion constraints"));
    }
    let form = IndexForm { constraint: true, excluded: exclusion.operators.clone(), ..form };
    if let (true, [key], [operator]) = (form.method.is_for_vectors(), form.keys.as_slice(), form.excluded.as_slice()) {
        let (ty, family) = (type_of(&builder.def, key).name(), key.class.as_deref().unwrap_or("vector_l2_ops"));
        let message = format!("operator {operator}({ty},{ty}) is not a member of operator family \"{family}\"");
        return Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, message)
            .with_detail("The exclusion operator must be related to the index operator class for the constraint."));
    }
    check_operators(&builder.def, &form)?;
    builder.constraint_index(exclusion.name.as_ref().map(fold), false, exclusion.deferrable, form);
    Ok(())
}

/// Whether queries can use an index to find rows. Any other index is only a definition.
fn is_served(form: &IndexForm, table: &TableDef) -> bool {
    let is_searched = |key: &IndexKey| Scheme::of(quire_table::partitions::part_type(table, &key.part), key.class.as_deref()).is_some();
    form.method.is_ordered()
        || form.method == IndexMethod::Bm25
        || form.vector_key(table).is_some()
        || matches!(form.method, IndexMethod::Gin | IndexMethod::Gist) && form.keys.iter().any(is_searched)
}

/// Validates a CREATE INDEX statement and builds the definition of its index.
fn declared_index_form(create: &CreateIndex, builder: &TableBuilder<'_>) -> Result<IndexForm, SqlError> {
    let method = match &create.using {
        None => "btree".to_string(),
        Some(IndexType::Custom(name)) => fold(name),
        Some(other) => other.to_string().to_lowercase(),
    };
    let known = match method.as_str() {
        "btree" => IndexMethod::Btree,
        "hash" => IndexMethod::Hash,
        "brin" => IndexMethod::Brin,
        "gin" => IndexMethod::Gin,
        "gist" => IndexMethod::Gist,
        "spgist" => IndexMethod::Spgist,
        other => match METHODS_OF_EXTENSIONS.into_iter().find(|(known, _)| method_name(*known) == other) {
            Some((known, extension)) if builder.resolver.catalog.extension(extension).is_some() => known,
            _ => return Err(SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("access method \"{method}\" does not exist"))),
        },
    };
    let lacks = |what: &str| SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, format!("access method \"{method}\" does not support {what}"));
    if known != IndexMethod::Btree {
        if create.unique {
            return Err(lacks("unique indexes"));
        }
        if !create.include.is_empty() && !matches!(known, IndexMethod::Gist | IndexMethod::Spgist) {
            return Err(lacks("included columns"));
        }
    }
    let has_one_key = matches!(known, IndexMethod::Hash | IndexMethod::Spgist | IndexMethod::Bm25) || known.is_for_vectors();
    if has_one_key && create.columns.len() > 1 {
        return Err(lacks("multicolumn indexes"));
    }
    if create.columns.len() + create.include.len() > INDEX_COLUMNS_MAX {
        return Err(SqlError::new(sqlstate::TOO_MANY_COLUMNS, format!("cannot use more than {INDEX_COLUMNS_MAX} columns in an index")));
    }
    let mut keys: Vec<IndexKey> = vec![];
    for column in &create.columns {
        let key = key(column, builder, (known, &method))?;
        if let KeyPart::Column(id) = &key.part
            && keys.contains(&key)
        {
            let name = builder.def.column(*id).map_or("", |c| c.name.as_str());
            return Err(SqlError::unsupported(format!("an index with column \"{name}\" twice")));
        }
        let options = &column.column.options;
        if known != IndexMethod::Btree && options.sort.is_some() {
            return Err(lacks("ASC/DESC options"));
        }
        if known != IndexMethod::Btree && options.nulls_first.is_some() {
            return Err(lacks("NULLS FIRST/LAST options"));
        }
        check_dimensions(known, type_of(&builder.def, &key))?;
        keys.push(key);
    }
    let included = create.include.iter().map(|ident| column_named(ident, &builder.def).map(|c| c.id)).collect::<Result<Vec<_>, _>>()?;
    Ok(IndexForm {
        keys,
        included,
        predicate: create
            .predicate
            .as_ref()
            .map(|predicate| condition_text(&builder.cell, &builder.def, Clause::IndexPredicate, predicate))
            .transpose()?,
        nulls_not_distinct: create.unique && create.nulls_distinct == Some(false),
        method: known,
        constraint: false,
        excluded: vec![],
        options: index_options(known, &create.with)?,
    })
}

fn column_named<'a>(ident: &Ident, table: &'a TableDef) -> Result<&'a ColumnDef, SqlError> {
    let name = fold(ident);
    let found = table.columns.iter().find(|c| c.name == name);
    found.ok_or_else(|| SqlError::new(sqlstate::UNDEFINED_COLUMN, format!("column \"{name}\" does not exist")))
}

fn key(column: &IndexColumn, builder: &TableBuilder<'_>, (method, method_name): (IndexMethod, &str)) -> Result<IndexKey, SqlError> {
    let expr = &column.column.expr;
    let (collation, class) = collation_and_class(column.operator_class.as_ref())?;
    let (part, ty) = match bare_column(expr) {
        Some(ident) => {
            let found = column_named(ident, &builder.def)?;
            (KeyPart::Column(found.id), found.ty)
        }
        None if !is_valid_key_syntax(expr) => return Err(SqlError::syntax(format!("syntax error at or near \"{expr}\""))),
        None => {
            let key = IndexKey::new(key_part(&builder.cell, &builder.def, Clause::IndexExpression, expr)?);
            let ty = type_of(&builder.def, &key);
            (key.part, ty)
        }
    };
    let collation = key_collation(&part, ty, collation.as_ref(), builder)?;
    let options = &column.column.options;
    let descending = options.sort == Some(OrderBySort::Desc);
    let mut key = IndexKey { part, descending, nulls_first: options.nulls_first.unwrap_or(descending), class: None, collation };
    if let Some(class) = class.as_ref().filter(|class| class.ends_with("pattern_ops") && key.equality_collation(&builder.def).is_some()) {
        return Err(SqlError::new(
            sqlstate::FEATURE_NOT_SUPPORTED,
            format!("nondeterministic collations are not supported for operator class \"{class}\""),
        ));
    }
    let oid = method_oid(method);
    match class {
        Some(given) => {
            let is_there = |class: &OperatorClass| class.extension().is_none_or(|name| builder.resolver.catalog.extension(name).is_some());
            let named = class_named(oid, &given, ty).filter(|(class, _)| is_there(class));
            let Some((_, accepts)) = named else {
                return Err(SqlError::new(
                    sqlstate::UNDEFINED_OBJECT,
                    format!("operator class \"{given}\" does not exist for access method \"{method_name}\""),
                ));
            };
            if !accepts {
                return Err(SqlError::new(
                    sqlstate::DATATYPE_MISMATCH,
                    format!("operator class \"{given}\" does not accept data type {}", ty.name()),
                ));
            }
            let own = default_class(oid, ty).map(|class| class.name.as_str());
            key.class = Some(given).filter(|given| own != Some(given));
        }
        None if !has_class(method, ty, builder.resolver.catalog) => return Err(no_class(&ty.unbounded_name(), method_name)),
        None => {}
    }
    Ok(key)
}

/// Determines the collation to store for an index key; see [`IndexKey::collation`].
fn key_collation(
    part: &KeyPart,
    ty: SqlType,
    written: Option<&ObjectName>,
    builder: &TableBuilder<'_>,
) -> Result<Option<Collation>, SqlError> {
    let derived = collation_of(&builder.cell, &builder.def, part)?;
    let own = written.map_or_else(|| Ok(derived.clone()), |name| builder.resolver.collation(name, ty))?;
    Ok(if own == derived {
        own.filter(|_| matches!(part, KeyPart::Expression { .. }))
    } else {
        own.or_else(|| Collation::builtin("default").cloned())
    })
}

/// Returns the column name if an expression is a bare column, possibly in parentheses.
fn bare_column(expr: &Expr) -> Option<&Ident> {
    match expr {
        Expr::Identifier(ident) => Some(ident),
        Expr::Nested(inner) => bare_column(inner),
        _ => None,
    }
}

/// Whether an expression is valid as an index key as written: it is parenthesized or has the form of a function call.
fn is_valid_key_syntax(expr: &Expr) -> bool {
    matches!(
        expr,
        Expr::Nested(_) | Expr::Cast { kind: CastKind::Cast, .. } | Expr::Function(_) | Expr::Extract { .. } | Expr::Substring { .. }
    ) || matches!(expr, Expr::Trim { .. } | Expr::Position { .. } | Expr::Overlay { .. } | Expr::Ceil { .. } | Expr::Floor { .. })
}
