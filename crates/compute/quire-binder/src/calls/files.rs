//! Binds the arguments of `read_parquet`, `read_csv` and `read_json`.

use quire_error::sqlstate;
use quire_syntax::identifiers::fold;
use sqlparser::ast;

use super::candidates::FunctionSet;
use super::{Arguments, QualifiedName};
use crate::tree::{Constant, Expr, ExprKind, FileFormat, Files};
use crate::{Binder, Result, Type};

/// The named argument which says that the columns are all that the files have: a file may lack some, and may have no others.
pub(crate) const ALL_COLUMNS: &str = "all_columns";

/// What a call with the name of one of these functions means.
pub(crate) enum FileCall {
    /// The built-in function. The columns are still to be decided.
    Builtin(Box<Files>),
    /// A user's function of that name, which always wins.
    User(Box<Expr>),
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum OptionKind {
    Boolean,
    Character,
    Text,
}

fn options_of(format: FileFormat) -> &'static [(&'static str, OptionKind)] {
    match format {
        FileFormat::Parquet => &[],
        FileFormat::Csv => &[
            ("header", OptionKind::Boolean),
            ("delimiter", OptionKind::Character),
            ("quote", OptionKind::Character),
            ("escape", OptionKind::Character),
            ("null", OptionKind::Text),
            ("encoding", OptionKind::Text),
            (ALL_COLUMNS, OptionKind::Boolean),
        ],
        FileFormat::Json => &[("encoding", OptionKind::Text), (ALL_COLUMNS, OptionKind::Boolean)],
    }
}

/// Returns the format that a built-in function of this name reads, if there is one.
pub(crate) fn file_format(name: &ast::ObjectName) -> Option<FileFormat> {
    let own = fold(name.0.last()?.as_ident()?);
    let format = FileFormat::ALL.into_iter().find(|format| format.function_name() == own)?;
    QualifiedName::of(name).ok()?.may_be_builtin().then_some(format)
}

impl Binder<'_> {
    pub(crate) fn file_call(&mut self, format: FileFormat, name: &ast::ObjectName, written: &[ast::FunctionArg]) -> Result<FileCall> {
        let name = QualifiedName::of(name)?;
        let args = self.call_arguments(written)?;
        if !self.candidates(&name, &args, FunctionSet::All).is_empty() {
            return self.plain_call(&name, args).map(|call| FileCall::User(Box::new(call)));
        }
        let Arguments { mut values, names, is_variadic, .. } = args;
        if is_variadic || values.len() != names.len() + 1 {
            let message = format!("{} takes one address, and its other arguments by name", name.name);
            return Err(name.at.error(sqlstate::UNDEFINED_FUNCTION, message));
        }
        let address = self.file_address(format, values.remove(0))?;
        let options = names.iter().zip(values).map(|(name, value)| self.file_option(format, name, value)).collect::<Result<_>>()?;
        Ok(FileCall::Builtin(Box::new(Files { format, address, options, columns: vec![], role: self.scope.text.role })))
    }

    fn file_address(&mut self, format: FileFormat, value: Expr) -> Result<Expr> {
        let at = value.at;
        let address = self.argument_of(value, Type::TEXT, format.function_name())?;
        let reads_column = address.any(&mut |part| matches!(part.kind, ExprKind::Column(_)));
        if reads_column || address.has_subquery() || address.is_volatile() || address.calls_user_function() {
            let error = at.error(sqlstate::FEATURE_NOT_SUPPORTED, format!("the address of {} must be constant", format.function_name()));
            return Err(error.with_hint("It may have parameters, but no columns, subqueries, volatile or user-defined functions."));
        }
        Ok(address)
    }

    fn file_option(&mut self, format: FileFormat, name: &str, value: Expr) -> Result<(&'static str, Constant)> {
        let at = value.at;
        let known = options_of(format);
        let Some(&(name, kind)) = known.iter().find(|(own, _)| *own == name) else {
            let error = at.error(sqlstate::UNDEFINED_FUNCTION, format!("{} has no argument \"{name}\"", format.function_name()));
            let names: Vec<&str> = known.iter().map(|(own, _)| *own).collect();
            return Err(if names.is_empty() { error } else { error.with_hint(format!("Its named arguments are {}.", names.join(", "))) });
        };
        let value = self.argument_of(value, if kind == OptionKind::Boolean { Type::BOOL } else { Type::TEXT }, name)?;
        let invalid = |what: &str| at.error(sqlstate::INVALID_PARAMETER_VALUE, format!("argument \"{name}\" must be {what}"));
        let constant = match (kind, value.without_implicit_casts().as_constant()) {
            (OptionKind::Boolean, Some(Constant::Boolean(truth))) => Constant::Boolean(*truth),
            (OptionKind::Boolean, _) => return Err(invalid("true or false")),
            (OptionKind::Character, Some(Constant::Text(text))) if &**text == "\\t" => Constant::Text("\t".into()),
            (OptionKind::Character, Some(Constant::Text(text))) if text.len() != 1 || text.contains(['\n', '\r']) => {
                return Err(invalid("a single one-byte character"));
            }
            (_, Some(Constant::Text(text))) => Constant::Text(text.clone()),
            _ => return Err(invalid("a string constant")),
        };
        Ok((name, constant))
    }
}
