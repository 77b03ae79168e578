//! Types by the names that functions have for them.

use std::sync::Arc;

use datafusion::sql::sqlparser::ast::{DataType, Expr, ObjectName, SelectItem, SetExpr, Statement};
use quire_plpgsql::{Error, Known, RowType, Scalar, Sql, Type};
use quire_types::{Catalog, SqlType, TypeId};

use crate::SqlError;
use crate::names::resolver::Resolver;
use crate::names::user_types;
use crate::planner::statement_context::StatementContext;
use crate::session::procedural::errors::inner;
use crate::session::procedural::sql_text::Text;
use crate::syntax::ast::object_name;
use crate::syntax::identifiers::{fold, missing_relation};
use crate::syntax::parse;
use crate::syntax::type_names::{domain_of, name_with_digits, second_digits, sql_type};

/// Types of PostgreSQL's that are another by their values.
const KEPT_AS: [(&str, SqlType); 3] = [("refcursor", SqlType::Text), ("name", SqlType::Text), ("oid", SqlType::Int8)];

impl StatementContext {
    /// The type of that name: `integer`, `t.a%TYPE`, `t%ROWTYPE`, `record`, `void`. 42704 and so on.
    pub(crate) fn type_named(&self, text: &str) -> Result<Type, SqlError> {
        let (path, catalog) = (self.search_path(), self.cell.get().catalog);
        let resolver = Resolver { catalog: &catalog, search_path: &path };
        if let Some((name, kind)) = text.rsplit_once('%') {
            return match kind.trim().to_lowercase().as_str() {
                "type" => self.column_type(&object_name(name.trim())?, &resolver),
                "rowtype" => rows_of(&object_name(name.trim())?, &resolver),
                _ => Err(SqlError::syntax("syntax error at or near \"%\"")),
            };
        }
        let bare = text.trim().to_lowercase();
        let bare = bare.strip_prefix("pg_catalog.").unwrap_or(&bare);
        match bare {
            "record" => return Ok(Type::Record),
            "void" => return Ok(Type::Void),
            _ => {}
        }
        if let Some((name, ty)) = KEPT_AS.iter().find(|(name, _)| *name == bare) {
            return Ok(Type::Scalar(Scalar { ty: *ty, name: (*name).into(), has_own_cast: false }));
        }
        let data_type = self.types_named(vec![data_type(text)?])?.pop().ok_or_else(|| SqlError::internal("a type has got lost"))?;
        let ty = sql_type(&data_type)?;
        Ok(with_second_digits(described(ty, domain_of(&data_type), &catalog, &path), second_digits(&data_type)))
    }

    /// `t.a%TYPE`
    fn column_type(&self, name: &ObjectName, resolver: &Resolver<'_>) -> Result<Type, SqlError> {
        let mut relation = name.clone();
        let column = relation.0.pop().and_then(|part| part.as_ident().map(fold)).filter(|_| !relation.0.is_empty());
        let column = column.ok_or_else(|| SqlError::new("42704", format!("type \"{name}%TYPE\" does not exist")))?;
        let missing = || SqlError::new("42703", format!("column \"{column}\" of relation \"{relation}\" does not exist"));
        if let Some(table) = resolver.find_table(&relation)? {
            let column = table.column_index(&column).map(|at| &table.columns[at]).ok_or_else(missing)?;
            return Ok(with_second_digits(described(column.ty, column.domain, resolver.catalog, resolver.search_path), column.digits));
        }
        if let Some(view) = resolver.find_view(&relation)? {
            let (_, ty) = view.columns.iter().find(|(name, _)| *name == column).ok_or_else(missing)?;
            return Ok(described(*ty, None, resolver.catalog, resolver.search_path));
        }
        if let Some(ty) = resolver.find_type(&relation)? {
            let part = ty.attributes().iter().find(|part| part.name == column && !part.is_dropped).ok_or_else(missing)?;
            return Ok(described(part.ty, None, resolver.catalog, resolver.search_path));
        }
        Err(missing_relation(&relation))
    }
}

/// `t%ROWTYPE`
fn rows_of(name: &ObjectName, resolver: &Resolver<'_>) -> Result<Type, SqlError> {
    let relation = match resolver.find_table(name)? {
        Some(table) => Some(TypeId::of_rows(table.id)),
        None => resolver.find_view(name)?.map(|view| TypeId::of_rows(view.id)),
    };
    let id = match relation {
        Some(id) => Some(id),
        None => resolver.find_type(name)?.map(|ty| ty.id),
    };
    let id = id.ok_or_else(|| missing_relation(name))?;
    row_type(id, resolver.catalog, resolver.search_path)
        .map(Type::Row)
        .ok_or_else(|| SqlError::new("42809", format!("type {name} is not composite")))
}

/// The fields of a composite type or of a relation's rows.
pub(crate) fn row_type(id: TypeId, catalog: &Catalog, path: &[String]) -> Option<Arc<RowType>> {
    let parts = catalog.attributes(id)?;
    let fields =
        parts.iter().filter(|part| !part.is_dropped).map(|part| (Arc::from(part.name.as_str()), scalar(part.ty, None, catalog, path)));
    let name = user_types::named(catalog, path, SqlType::Composite(id).name());
    Some(Arc::new(RowType { name: name.into(), id, fields: fields.collect() }))
}

/// What a variable of a type is.
pub(crate) fn described(ty: SqlType, domain: Option<TypeId>, catalog: &Catalog, path: &[String]) -> Type {
    if let (SqlType::Composite(id), None) = (ty, domain) {
        return row_type(id, catalog, path).map_or(Type::Record, Type::Row);
    }
    Type::Scalar(scalar(ty, domain, catalog, path))
}

/// `timestamp(0)` and its kind, where there are such digits.
fn with_second_digits(ty: Type, digits: Option<u8>) -> Type {
    match (ty, digits) {
        (Type::Scalar(Scalar { ty, has_own_cast: false, .. }), Some(digits)) => {
            Type::Scalar(Scalar { ty, name: name_with_digits(ty, digits).into(), has_own_cast: true })
        }
        (ty, _) => ty,
    }
}

fn scalar(ty: SqlType, domain: Option<TypeId>, catalog: &Catalog, path: &[String]) -> Scalar {
    let of_domain = domain.and_then(|id| catalog.types.get(id)).map(|domain| user_types::shown(catalog, path, domain));
    let has_own_cast = of_domain.is_some();
    let name = of_domain.unwrap_or_else(|| user_types::named(catalog, path, ty.name()));
    Scalar { ty, name: name.into(), has_own_cast }
}

/// A type as SQL writes it.
pub(crate) fn data_type(text: &str) -> Result<DataType, SqlError> {
    let refused = || SqlError::syntax(format!("syntax error at or near \"{text}\""));
    let mut statements = parse::parse(&format!("SELECT CAST(NULL AS {text})"))?;
    let (Some(Statement::Query(query)), true) = (statements.pop(), statements.is_empty()) else { return Err(refused()) };
    let SetExpr::Select(mut select) = *query.body else { return Err(refused()) };
    match (select.projection.pop(), select.projection.is_empty()) {
        (Some(SelectItem::UnnamedExpr(Expr::Cast { data_type, .. })), true) => Ok(data_type),
        _ => Err(refused()),
    }
}

/// What a function's text may name.
pub(crate) struct KnownTo<'a> {
    pub(crate) statement: &'a StatementContext,
    /// `check_function_bodies`
    pub(crate) checks: bool,
}

impl Known for KnownTo<'_> {
    fn type_named(&self, name: &str) -> Result<Type, Error> {
        self.statement.type_named(name).map_err(|error| {
            let error = inner(error);
            Error { inner: None, ..error }
        })
    }

    fn check(&self, sql: &str, kind: Sql) -> Result<(), Error> {
        if !self.checks {
            return Ok(());
        }
        let Err(mut error) = Text::read(sql, kind, parse::TextSource::User) else { return Ok(()) };
        // As a byte of the text.
        let place = error.inner.take().map(|(_, position)| position - 1);
        error.at = place.map(|place| sql.char_indices().nth(place).map_or(sql.len(), |(at, _)| at));
        Err(error)
    }
}
