//! An [`Environment`] that has only definitions.

use std::sync::Arc;

use quire_binder::tree::{Constant, Expr};
use quire_binder::{Environment, ExternalRelation, ForeignSignature, Result, SqlError, Type};
use quire_types::{
    ArgumentDef, ArgumentMode, Catalog, ColumnDef, ColumnId, DEFAULT_SCHEMA, DomainDef, FIRST_ROLE, FunctionBody, FunctionDef, FunctionId,
    FunctionType, PolicyDef, RoleId, SqlType, TableDef, TableId, TypeDef, TypeId, TypeKind,
};
use sqlparser::ast;
use sqlparser::dialect::PostgreSqlDialect;
use sqlparser::parser::Parser;

pub(crate) fn parse_statements(sql: &str) -> Result<Vec<ast::Statement>> {
    Parser::parse_sql(&PostgreSqlDialect {}, sql).map_err(|error| SqlError::syntax(error.to_string()))
}

pub(crate) struct Database {
    catalog: Catalog,
    path: Vec<String>,
    /// The id of the table, type or function that was last defined in the test's catalog.
    id: u32,
}

impl Database {
    pub(crate) fn new() -> Database {
        Database { catalog: Catalog::initial(), path: vec![DEFAULT_SCHEMA.1.into()], id: FunctionId::FIRST.0 }
    }

    /// Adds the names and types from the SQL definition of a table, an enum, a domain or a function to the test's catalog.
    pub(crate) fn define(&mut self, sql: &str) {
        // A type's arrays have the next id.
        self.id += 2;
        match parse_statements(sql).expect(sql).remove(0) {
            ast::Statement::CreateTable(table) => self.define_table(&table),
            ast::Statement::CreateFunction(function) => self.define_function(&function),
            ast::Statement::CreateType { name, .. } => self.define_type(&name, TypeKind::Enum(vec![])),
            ast::Statement::CreateDomain(domain) => {
                let (ty, over) = self.held(&domain.data_type);
                self.define_type(
                    &domain.name,
                    TypeKind::Domain(DomainDef { ty, over, collation: None, not_null: false, default: None, checks: vec![] }),
                );
            }
            _ => panic!("the test cannot define this: {sql}"),
        }
    }

    fn define_type(&mut self, name: &ast::ObjectName, kind: TypeKind) {
        let def = TypeDef { id: TypeId(self.id), schema: DEFAULT_SCHEMA.0, name: name.to_string(), kind };
        Arc::make_mut(&mut self.catalog.types).0.insert(def.id, Arc::new(def));
    }

    fn define_table(&mut self, table: &ast::CreateTable) {
        let columns = table.columns.iter().zip(1..).map(|(column, id)| {
            let (ty, domain) = self.held(&column.data_type);
            ColumnDef { domain, ..ColumnDef::new(ColumnId(id), &column.name.value, ty) }
        });
        let def = TableDef {
            id: TableId(self.id),
            schema: DEFAULT_SCHEMA.0,
            name: table.name.to_string(),
            version: 1,
            earlier: Default::default(),
            columns: columns.collect(),
            next_column_id: ColumnId(table.columns.len() as u32 + 1),
            constraints: vec![],
            clustering: vec![],
            row_security: Default::default(),
            inheritance: Default::default(),
            replica_identity: Default::default(),
            foreign: None,
            arrow: Default::default(),
        };
        self.catalog.tables.insert(def.id, Arc::new(def));
    }

    fn define_function(&mut self, function: &ast::CreateFunction) {
        let declared = |written: &ast::DataType| FunctionType::System(self.ty(written).oid);
        let arguments = function.args.iter().flatten().map(|argument| ArgumentDef {
            name: argument.name.as_ref().map(|name| name.value.clone()),
            mode: match argument.mode {
                Some(ast::ArgMode::Out) => ArgumentMode::Out,
                Some(ast::ArgMode::Variadic) => ArgumentMode::Variadic,
                _ => ArgumentMode::In,
            },
            ty: declared(&argument.data_type),
            default: argument.default_expr.as_ref().map(ToString::to_string),
        });
        let returns = match &function.return_type {
            Some(ast::FunctionReturnType::DataType(ty)) => declared(ty),
            _ => FunctionType::RECORD,
        };
        let def =
            FunctionDef::new(FunctionId(self.id), DEFAULT_SCHEMA.0, function.name.to_string(), returns, FunctionBody::Text(String::new()));
        let def = FunctionDef { arguments: arguments.collect(), ..def };
        Arc::make_mut(&mut self.catalog.functions).0.insert(def.id, Arc::new(def));
    }

    fn ty(&self, written: &ast::DataType) -> Type {
        Type::named(written, &self.catalog, &self.path).expect("definitions name types that exist")
    }

    fn held(&self, written: &ast::DataType) -> (SqlType, Option<TypeId>) {
        let ty = self.ty(written);
        (ty.sql_type(&self.catalog).expect("the type has values"), ty.is_domain(&self.catalog).then_some(TypeId(ty.oid)))
    }
}

impl Environment for Database {
    fn catalog(&self) -> &Catalog {
        &self.catalog
    }

    fn search_path(&self) -> &[String] {
        &self.path
    }

    fn is_strict(&self) -> bool {
        true
    }

    fn is_version_18(&self) -> bool {
        false
    }

    fn trusts(&self, _: &FunctionDef) -> bool {
        true
    }

    fn role(&self) -> Result<RoleId> {
        Ok(FIRST_ROLE.0)
    }

    /// Converts a quoted literal to a constant for tests. Only integers are validated.
    fn read_literal(&self, text: &str, ty: Type) -> Result<Constant> {
        let invalid = |_| SqlError::new("22P02", format!("invalid input syntax for type {}: \"{text}\"", ty.name(&self.catalog)));
        if ty.is_integer() { text.parse().map(Constant::Integer).map_err(invalid) } else { Ok(Constant::Text(text.into())) }
    }

    fn show_constant(&self, _: &Constant, _: Type) -> Result<String> {
        Err(SqlError::unsupported("printing in this test"))
    }

    fn external_relation(&self, _: Option<&str>, _: &str) -> Option<ExternalRelation> {
        None
    }

    fn file_columns(&self, _: &quire_binder::tree::Files) -> Result<Vec<(String, Type)>> {
        Err(SqlError::unsupported("reading files in this test"))
    }

    fn policies(&self, _: &TableDef, _: RoleId) -> Result<Option<Vec<PolicyDef>>> {
        Ok(None)
    }

    fn foreign_function(&self, _: &str, _: &[Expr]) -> Option<ForeignSignature> {
        None
    }

    fn may_inline(&self, _: &Arc<FunctionDef>) -> bool {
        false
    }
}
