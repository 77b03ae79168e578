//! Functions in FROM: one call, `unnest` of several arrays, or ROWS FROM.

use quire_error::sqlstate;
use quire_syntax::calls::{arguments_of, plain_arguments};
use quire_syntax::errors::AtSpan;
use quire_syntax::identifiers::{fold, is_named, split, syntax_error};
use quire_syntax::marks;
use sqlparser::ast::{self, FunctionArg, TableAlias};

use super::rename_columns;
use super::select::check_width;
use crate::calls::{FileCall, file_format};
use crate::expr::start;
use crate::scope::Item;
use crate::tree::{Expr, ExprKind, Relation, Source, TableFunction};
use crate::{Binder, Result, SqlError, Type};

pub(super) struct TableCall {
    name: String,
    expr: Expr,
    /// The column definition list of a function in FROM, or empty if it has none.
    defined: Vec<(String, Type)>,
}

impl Binder<'_> {
    /// Binds a FROM item that is written as one call.
    pub(super) fn called_relation(
        &mut self,
        name: &ast::ObjectName,
        args: &[FunctionArg],
        alias: Option<&TableAlias>,
        with_ordinality: bool,
    ) -> Result<(Relation, Item)> {
        let calls = match file_format(name).map(|format| self.file_call(format, name, args)).transpose()? {
            Some(FileCall::Builtin(files)) => return self.file_relation(files, alias, with_ordinality),
            Some(FileCall::User(call)) => vec![TableCall { expr: *call, name: split(name)?.1, defined: vec![] }],
            None => self.table_calls(name, args)?,
        };
        self.function_relation(calls, alias, with_ordinality)
    }

    fn table_calls(&mut self, name: &ast::ObjectName, args: &[FunctionArg]) -> Result<Vec<TableCall>> {
        if is_named(name, "unnest") && args.len() > 1 {
            return self.unnest_calls(plain_arguments(args)?);
        }
        if marks::is_json_table(name)
            && let [call] = plain_arguments(args)?[..]
        {
            let (expr, defined) = self.json_table(call)?;
            return Ok(vec![TableCall { name: "json_table".into(), expr, defined }]);
        }
        if !marks::is_rows_from(name) {
            return Ok(vec![TableCall { expr: self.function_call(name, args)?, name: split(name)?.1, defined: vec![] }]);
        }
        let mut calls = vec![];
        for item in plain_arguments(args)? {
            let (call, list) = marks::rows_from_function(item);
            match arguments_of(call, "unnest") {
                Some(arrays @ [_, _, ..]) if list.is_empty() => calls.extend(self.unnest_calls(plain_arguments(arrays)?)?),
                _ => {
                    let expr = self.expr(call).and_then(|value| self.resolve_unknown(value))?;
                    let defined = list.into_iter().map(|column| column.and_then(|(name, ty)| Ok((name, self.type_name(ty)?))));
                    let defined = defined.collect::<Result<_>>()?;
                    calls.push(TableCall { name: self.column_name(call), expr, defined });
                }
            }
        }
        Ok(calls)
    }

    /// Binds a value keyword that is used as a FROM item, as in `FROM current_date`. Returns `None` for any other name.
    pub(super) fn keyword_table_call(&mut self, name: &ast::ObjectName) -> Result<Option<TableCall>> {
        const KEYWORDS: [&str; 6] =
            ["current_date", "current_timestamp", "current_user", "session_user", "current_schema", "current_catalog"];
        let [ast::ObjectNamePart::Identifier(word @ ast::Ident { quote_style: None, .. })] = name.0.as_slice() else { return Ok(None) };
        if !KEYWORDS.iter().any(|keyword| word.value.eq_ignore_ascii_case(keyword)) {
            return Ok(None);
        }
        Ok(Some(TableCall { name: fold(word), expr: self.expr(&ast::Expr::Identifier(word.clone()))?, defined: vec![] }))
    }

    pub(super) fn unnest_calls(&mut self, arrays: Vec<&ast::Expr>) -> Result<Vec<TableCall>> {
        let unnest = |written: &ast::Expr| {
            let array = self.expr(written)?;
            Ok(TableCall { name: "unnest".into(), expr: self.call("unnest", vec![array], start(written))?, defined: vec![] })
        };
        arrays.into_iter().map(unnest).collect()
    }

    pub(super) fn function_relation(
        &mut self,
        mut calls: Vec<TableCall>,
        alias: Option<&TableAlias>,
        with_ordinality: bool,
    ) -> Result<(Relation, Item)> {
        let first = calls.first().ok_or_else(|| syntax_error(&")"))?;
        let name = alias.map_or_else(|| first.name.clone(), |alias| fold(&alias.name));
        if let Some(alias) = alias.filter(|alias| alias.columns.iter().any(|column| column.data_type.is_some())) {
            self.define_by_alias(&mut calls, alias, with_ordinality)?;
        }
        if let [only] = calls.as_mut_slice() {
            only.name.clone_from(&name);
        }
        let mut columns = vec![];
        let functions = calls.into_iter().map(|call| self.table_function(call, &mut columns)).collect::<Result<Vec<_>>>()?;
        columns.extend(with_ordinality.then(|| ("ordinality".to_string(), Type::INT8)));
        check_width(columns.len())?;
        rename_columns(columns.iter_mut().map(|(name, _)| name).collect(), alias)?;
        // The whole row of a single function is the function's value.
        let single = if let ([only], false) = (functions.as_slice(), with_ordinality) { Some((only.fields, only.expr.ty)) } else { None };
        let mut relation = self.new_relation(&name, columns, Source::Functions { functions, with_ordinality });
        if let Some((Some(_), ty)) = single.filter(|(_, ty)| !ty.is(Type::RECORD)) {
            relation.row_type = ty;
        }
        let mut item = Item::of(&relation);
        if let Some((None, _)) = single {
            item.relation = Some((relation.id, relation.columns[0].expr()));
        }
        Ok((relation, item))
    }

    /// Moves the column definition list from a FROM item's alias to the item's only function call.
    fn define_by_alias(&mut self, calls: &mut [TableCall], alias: &TableAlias, with_ordinality: bool) -> Result<()> {
        let [call] = calls else {
            return Err(SqlError::syntax("ROWS FROM() with multiple functions cannot have a column definition list")
                .with_hint("Put a separate column definition list for each function inside ROWS FROM()."));
        };
        if !call.defined.is_empty() {
            return Err(SqlError::syntax("multiple column definition lists are not allowed for the same function"));
        }
        if with_ordinality && !self.options.is_stored {
            return Err(SqlError::syntax("WITH ORDINALITY cannot be used with a column definition list")
                .with_hint("Put the column definition list inside ROWS FROM()."));
        }
        for column in &alias.columns {
            let ty = column.data_type.as_ref().ok_or_else(|| syntax_error(&column.name).at_span(column.name.span))?;
            call.defined.push((fold(&column.name), self.type_name(ty)?));
        }
        Ok(())
    }

    /// Builds the bound form of a function in FROM, and appends its result columns to `columns`.
    fn table_function(
        &mut self,
        TableCall { name, mut expr, defined }: TableCall,
        columns: &mut Vec<(String, Type)>,
    ) -> Result<TableFunction> {
        let result_name = if let ExprKind::Call(call) = &expr.kind { call.function.result_name().map(String::from) } else { None };
        let has_definition_list = !defined.is_empty();
        let fields = if has_definition_list { Some(self.define_columns(&mut expr, defined)?) } else { self.fields(expr.ty) };
        if fields.is_none() && expr.ty.is(Type::RECORD) {
            return Err(expr.at.error(sqlstate::SYNTAX_ERROR, "a column definition list is required for functions returning \"record\""));
        }
        let function = TableFunction { fields: fields.as_ref().map(Vec::len), has_definition_list, expr };
        columns.extend(fields.unwrap_or_else(|| vec![(result_name.unwrap_or(name), function.expr.ty)]));
        Ok(function)
    }

    /// Applies a column definition list to a call that returns `record`, and returns the resulting columns.
    fn define_columns(&mut self, expr: &mut Expr, defined: Vec<(String, Type)>) -> Result<Vec<(String, Type)>> {
        check_width(defined.len())?;
        if let Some(place) = (0..defined.len()).find(|place| defined[..*place].iter().any(|(name, _)| *name == defined[*place].0)) {
            return Err(SqlError::new(
                sqlstate::DUPLICATE_COLUMN,
                format!("column name \"{}\" specified more than once", defined[place].0),
            ));
        }
        let oids = |fields: &[(String, Type)]| fields.iter().map(|(_, ty)| ty.oid).collect::<Vec<_>>();
        let fault = match (self.fields(expr.ty), expr.ty.is(Type::RECORD), &mut expr.kind) {
            (None, true, ExprKind::Call(call)) => {
                call.columns.clone_from(&defined);
                expr.ty = self.record_type(defined.clone());
                return Ok(defined);
            }
            (None, ..) => "is only allowed for functions returning \"record\"",
            (Some(_), false, _) => "is redundant for a function returning a named composite type",
            (Some(_), true, ExprKind::Call(call)) if !call.columns.is_empty() => "is redundant for a function with OUT parameters",
            (Some(fields), true, _) if oids(&fields) == oids(&defined) => {
                return Ok(defined.into_iter().zip(fields).map(|((name, _), (_, ty))| (name, ty)).collect());
            }
            (Some(_), true, _) => {
                return Err(SqlError::new(sqlstate::DATATYPE_MISMATCH, "function return row and query-specified return row do not match"));
            }
        };
        Err(expr.at.error(sqlstate::SYNTAX_ERROR, format!("a column definition list {fault}")))
    }
}
