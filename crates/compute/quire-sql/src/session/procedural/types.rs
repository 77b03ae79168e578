//! Resolves the type names and collations that PL/pgSQL functions use.

use std::sync::Arc;

use quire_binder::Type as BoundType;
use quire_binder::text_objects::TextNames;
use quire_error::sqlstate;
use quire_plpgsql::{CollationSource, Conflict, Error, Mention, ParseContext, RowType, Scalar, Sql, Type};
use quire_syntax::identifiers::{fold, object_name, object_name_in};
use quire_syntax::parse;
use quire_syntax::tokens::own_database::OwnDatabase;
use quire_types::{Catalog, Collation, SqlType, TypeId};
use sqlparser::ast::{DataType, Expr, SelectItem, SetExpr, Statement};

use crate::SqlError;
use crate::names::functions::{type_of_column, type_of_rows};
use crate::names::resolver::Resolver;
use crate::pg_catalog::definitions::view_collations;
use crate::planner::statement_context::StatementContext;
use crate::session::procedural::errors::inner;
use crate::session::procedural::sql_text::Text;

/// Returns the collation of a PL/pgSQL variable; `None` for the database's default.
pub(super) fn collation_of(cx: &StatementContext, mention: &Mention) -> Result<Option<Collation>, SqlError> {
    let catalog = cx.cell.catalog();
    Ok(match &mention.collation {
        CollationSource::Type => mention.declared.and_then(|(oid, _)| BoundType::new(oid).domain_collation(&catalog).cloned()),
        CollationSource::Written(name) => {
            let names = TextNames { catalog: &catalog, path: &cx.search_path() };
            Some(names.collation(&object_name_in(name, &catalog)?).map_err(SqlError::without_place)?)
        }
        CollationSource::Field(row, name) => collation_of_field(cx, *row, name, &catalog),
        CollationSource::Resolved(collation) => Some(collation.clone()),
    })
}

/// The collation of a column of a table or a view, or of an attribute of a composite type.
fn collation_of_field(cx: &StatementContext, row: TypeId, name: &str, catalog: &Catalog) -> Option<Collation> {
    let fields = BoundType::new(row.0).attributes(catalog)?;
    let place = fields.iter().position(|(own, _)| own == name).filter(|place| fields[*place].1.is_collatable(catalog))?;
    match row.relation() {
        Some(id) if let Some(table) = catalog.tables.get(&id) => table.columns[place].collation.clone(),
        Some(id) => view_collations(&cx.cell, catalog, catalog.views.get(&id)?)?.get(place)?.clone(),
        None => fields[place].1.domain_collation(catalog).cloned(),
    }
}

/// Resolves a PL/pgSQL type name such as `integer`, `t.a%TYPE`, `t%ROWTYPE`, `record` or `void`. Fails with 42704 for an unknown type.
pub(crate) fn type_named(cx: &StatementContext, text: &str) -> Result<Type, SqlError> {
    let (path, catalog) = (cx.search_path(), cx.cell.catalog());
    let resolver = Resolver { catalog: &catalog, search_path: &path };
    let text = OwnDatabase::current(&catalog).leave_out_of(text);
    let Some((name, kind)) = text.rsplit_once('%') else {
        return Ok(described(BoundType::named(&data_type(&text)?, &catalog, &path).map_err(SqlError::without_place)?, &catalog, &path));
    };
    let name = object_name(name.trim())?;
    match kind.trim().to_lowercase().as_str() {
        "type" if name.0.len() < 2 => Err(SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("type \"{name}%TYPE\" does not exist"))),
        "type" => {
            let (ty, mut relation) = (described(type_of_column(&name, &resolver)?, &catalog, &path), name);
            let column = relation.0.pop().and_then(|part| part.as_ident().map(fold)).unwrap_or_default();
            Ok(with_collation(ty, CollationSource::Field(TypeId(type_of_rows(&relation, &resolver)?.oid), column.into())))
        }
        "rowtype" => {
            let row = row_type(TypeId(type_of_rows(&name, &resolver)?.oid), &catalog, &path);
            row.map(Type::Row).ok_or_else(|| SqlError::new(sqlstate::WRONG_OBJECT_TYPE, format!("type {name} is not composite")))
        }
        _ => Err(SqlError::syntax("syntax error at or near \"%\"")),
    }
}

/// Returns the fields of a composite type or of a relation's row type.
pub(crate) fn row_type(id: TypeId, catalog: &Catalog, path: &[String]) -> Option<Arc<RowType>> {
    let ty = BoundType::new(id.0);
    let fields = ty.attributes(catalog)?.into_iter().map(|(name, ty)| {
        let name = Arc::<str>::from(name);
        (name.clone(), Scalar { collation: CollationSource::Field(id, name), ..scalar(ty.base(catalog), catalog, path) })
    });
    Some(Arc::new(RowType { name: ty.visible_name(catalog, path).into(), id, fields: fields.collect() }))
}

/// Converts a binder type to the type of a PL/pgSQL variable.
pub(crate) fn described(ty: BoundType, catalog: &Catalog, path: &[String]) -> Type {
    match ty {
        BoundType::VOID => Type::Void,
        BoundType::RECORD | BoundType::TRIGGER => Type::Record,
        _ if ty.is_row(catalog) && !ty.is_domain(catalog) => row_type(TypeId(ty.oid), catalog, path).map_or(Type::Record, Type::Row),
        _ => Type::Scalar(scalar(ty, catalog, path)),
    }
}

fn scalar(ty: BoundType, catalog: &Catalog, path: &[String]) -> Scalar {
    let held = ty.sql_type(catalog).unwrap_or(SqlType::Text);
    let plain = BoundType::of(held);
    let has_own_cast = ty.modifier != plain.modifier || !ty.is_builtin() && !ty.is(plain);
    let declared = (ty != plain).then_some((ty.oid, ty.modifier));
    Scalar { ty: held, name: ty.full_name(catalog, path).into(), has_own_cast, declared, collation: CollationSource::Type }
}

/// Sets the source of a type's collation, unless the type already has one or is not collatable.
fn with_collation(ty: Type, collation: CollationSource) -> Type {
    match ty {
        Type::Scalar(own) if own.collation == CollationSource::Type && own.ty.is_collatable() => Type::Scalar(Scalar { collation, ..own }),
        other => other,
    }
}

/// Applies the collation of a function call to the type of an argument or variable.
pub(super) fn in_call(ty: Type, collation: Option<&Collation>) -> Type {
    with_collation(ty, collation.cloned().map_or(CollationSource::Type, CollationSource::Resolved))
}

/// Parses the text of a SQL type name.
fn data_type(text: &str) -> Result<DataType, SqlError> {
    // A single word needs none of the rewrites that a statement gets.
    if text.trim().bytes().all(|byte| byte.is_ascii_alphanumeric())
        && let Some(ty) = quire_syntax::expressions::parse_type(text)
    {
        return Ok(ty);
    }
    let refused = || SqlError::syntax(format!("syntax error at or near \"{text}\""));
    let mut statements = parse::parse(&format!("SELECT CAST(NULL AS {text})"))?;
    let (Some(Statement::Query(query)), true) = (statements.pop(), statements.is_empty()) else { return Err(refused()) };
    let SetExpr::Select(mut select) = *query.body else { return Err(refused()) };
    match (select.projection.pop(), select.projection.is_empty()) {
        (Some(SelectItem::UnnamedExpr(Expr::Cast { data_type, .. })), true) => Ok(data_type),
        _ => Err(refused()),
    }
}

/// Resolves types and checks SQL for the PL/pgSQL parser, in a session's scope.
pub(crate) struct SessionParseContext<'a> {
    pub(crate) statement: &'a StatementContext,
    /// Whether the SQL in a function body is checked for syntax errors: `check_function_bodies`.
    pub(crate) checks: bool,
    /// The collation of the function call; `None` for the database's default.
    pub(crate) collation: Option<&'a Collation>,
}

impl ParseContext for SessionParseContext<'_> {
    fn options(&self) -> (Conflict, bool) {
        let settings = self.statement.settings.lock();
        let conflict = match settings.get("plpgsql.variable_conflict").as_deref() {
            Ok("use_variable") => Conflict::Variable,
            Ok("use_column") => Conflict::Column,
            _ => Conflict::Error,
        };
        (conflict, settings.get("plpgsql.print_strict_params").is_ok_and(|value| value == "on"))
    }

    fn type_named(&self, name: &str) -> Result<Type, Error> {
        type_named(self.statement, name).map(|ty| in_call(ty, self.collation)).map_err(|error| {
            let error = inner(error);
            Error { inner: None, ..error }
        })
    }

    fn call_collation(&self) -> CollationSource {
        self.collation.cloned().map_or(CollationSource::Type, CollationSource::Resolved)
    }

    fn check(&self, sql: &str, kind: Sql) -> Result<(), Error> {
        if !self.checks {
            return Ok(());
        }
        let Err(mut error) = Text::read(sql, kind, &self.statement.cell.catalog(), parse::TextSource::User) else { return Ok(()) };
        // Convert the character position to a byte offset.
        let place = error.inner.take().map(|(_, position)| position - 1);
        error.at = place.map(|place| sql.char_indices().nth(place).map_or(sql.len(), |(at, _)| at));
        Err(error)
    }
}
