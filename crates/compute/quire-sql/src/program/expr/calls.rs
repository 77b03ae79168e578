//! Compiles operators and calls of functions.

use quire_binder::builtins::Operator;
use quire_binder::tree::{Call, CastContext, Constant, Expr, ExprKind, Function, Volatility};
use quire_binder::{Result, Type};
use quire_functions::scalar::{FormCall, JsonTemplate, MakeForm, ScalarForm};
use quire_operators::errors::datafusion_error;
use quire_types::function_properties::Property;
use quire_types::{SqlType, TypeId};
use smallvec::SmallVec;

use crate::base::row_value::RowValue;
use crate::lower::kernels::{Builtin, RowForm};
use crate::lower::row_kernels::input;
use crate::lower::user_functions::UserCall;
use crate::names::functions::value_type;
use crate::program::expr::compiler::{Compiler, not_compiled};
use crate::program::expr::kernel::Extent;
use crate::program::expr::node::{Node, Operation, Traits};
use crate::program::expr::session_values;

impl Compiler<'_> {
    pub(super) fn operator(&mut self, operator: &'static Operator, operands: &[Expr], expr: &Expr) -> Result<Node> {
        if let [left, right] = operands
            && let Some(comparison) = self.comparison(operator, left.ty, right.ty)
        {
            return Ok(Node::apply(Operation::Compare(comparison), self.keys(operands, comparison)?, Traits::NONE));
        }
        let types = self.plain_types(operands, expr.ty);
        match types.and_then(|(types, result)| ScalarForm::of_operator(operator.name, &types, result, &|| self.time_context())) {
            Some(form) => self.form(form, operands, &|inputs| Expr::new(ExprKind::Operator(operator, inputs), expr.ty), Traits::NONE),
            None => self.kernel(expr, Extent::Node),
        }
    }

    pub(super) fn call(&mut self, call: &Call, expr: &Expr) -> Result<Node> {
        match &call.function {
            function if function.returns_set() => Err(not_compiled("a function that returns a set")),
            function
                if !call.form.is_variadic
                    && let Some(form) = Builtin::row_form(function) =>
            {
                self.builtin(form, call, expr)
            }
            Function::User(_) if let Some(user) = UserCall::of(call, expr.ty, &self.catalog) => {
                let (gives, held) = (user.gives.clone(), self.held(expr.ty)?);
                let (node, catalog) = (self.user_call(user, &call.args)?, self.catalog.clone());
                Ok(match held {
                    // A function may return the list of a row's fields.
                    SqlType::Composite(_) => Node::direct(vec![node], move |values, _| {
                        Ok(RowValue::from_array(&RowValue::array_for([values[0]], &gives, &catalog)?, 0, held))
                    }),
                    _ => node,
                })
            }
            // Such functions pass each other values that have no SQL type.
            Function::Foreign(..) => self.kernel(expr, Extent::Subtree),
            _ => self.kernel(expr, Extent::Node),
        }
    }

    /// Compiles a call of a user-defined function, and leaves the result in the form that the function returns.
    pub(super) fn user_call(&mut self, call: UserCall, args: &[Expr]) -> Result<Node> {
        let mut arguments = vec![];
        for (arg, declared) in args.iter().zip(call.function.given()) {
            // Within a function a `char(n)` has no length, and the numerics in an array have no scale.
            let loses_modifier = arg.ty.modifier >= 0 && value_type(declared.ty) != SqlType::Composite(TypeId::RECORD);
            arguments.push(self.node_as(arg, if loses_modifier { arg.ty.plain() } else { arg.ty })?);
        }
        Ok(Node::apply(Operation::Call(call), arguments, Traits::AWAITS | Traits::VARIES | Traits::COSTLY))
    }

    fn builtin(&mut self, form: RowForm, call: &Call, expr: &Expr) -> Result<Node> {
        let document = if expr.ty == Type::JSONB { SqlType::Jsonb } else { SqlType::Json };
        match (form, call.args.as_slice()) {
            (RowForm::TransactionTime, []) => {
                let now = Node::direct(vec![], |_, cell| Ok(RowValue::Int(cell.moments.transaction())));
                self.converted(now, Type::TIMESTAMPTZ, expr.ty.plain(), CastContext::Explicit)
            }
            (RowForm::SessionValue(value), []) => Ok(Node::direct(vec![], move |_, cell| value(cell))),
            (RowForm::Description(describe), arguments) => {
                let node = Node::direct(self.nodes(arguments)?, move |values, cell| {
                    Ok(describe(values, cell).map_or(RowValue::Null, |text| RowValue::text(&text)))
                });
                Ok(Node { traits: node.traits | Traits::COSTLY, ..node })
            }
            (RowForm::CurrentSetting, [setting]) => Ok(session_values::current_setting(self.node(setting)?, false)),
            (RowForm::CurrentSetting, [setting, flag]) if let Some(Constant::Boolean(may_be_missing)) = flag.as_constant() => {
                Ok(session_values::current_setting(self.node(setting)?, *may_be_missing))
            }
            (RowForm::Random, []) => {
                let node = Node::direct(vec![], |_, cell| Ok(RowValue::Float(cell.random.fraction())));
                Ok(Node { traits: node.traits | Traits::VARIES, ..node })
            }
            (RowForm::SetConfig, [_, _, _]) => Ok(session_values::set_config(self.nodes(&call.args)?)),
            (RowForm::TypeOf, [value]) if matches!(value.kind, ExprKind::Column(_) | ExprKind::Parameter(_)) => {
                Ok(Node::constant(RowValue::Int(value.ty.oid.into())))
            }
            (RowForm::NextValue, [sequence]) if sequence.ty == Type::REGCLASS => {
                let operation = Operation::NextValue { is_identity: call.form.is_identity };
                Ok(Node::apply(operation, vec![self.node(sequence)?], Traits::AWAITS | Traits::VARIES))
            }
            (RowForm::TextWeights, [_, _, _]) => {
                Ok(Node::apply(Operation::TextWeights, self.nodes(&call.args)?, Traits::AWAITS | Traits::VARIES | Traits::COSTLY))
            }
            (RowForm::AdvisoryLock(function), keys) => {
                Ok(Node::apply(Operation::AdvisoryLock(function), self.nodes(keys)?, Traits::AWAITS | Traits::VARIES | Traits::COSTLY))
            }
            (RowForm::ToJson, [value]) => self.json(value, document),
            (RowForm::JsonArray, values) => self.document(values.iter().collect(), None, document),
            (RowForm::JsonObject, args) if let Some(keys) = constant_keys(args) => {
                self.document(args.iter().skip(1).step_by(2).collect(), Some((keys, false)), document)
            }
            (RowForm::Scalar(make), _) => self.scalar_function(make, call, expr),
            _ => self.kernel(expr, Extent::Node),
        }
    }

    fn scalar_function(&mut self, make: MakeForm, call: &Call, expr: &Expr) -> Result<Node> {
        let types = self.plain_types(&call.args, expr.ty);
        let Some(form) =
            types.and_then(|(types, result)| make(&FormCall { arguments: &types, result, time_context: &|| self.time_context() }))
        else {
            return self.kernel(expr, Extent::Node);
        };
        let traits =
            Traits::VARIES.when(call.function.volatility() == Volatility::Volatile) | Traits::COSTLY.when(expr.calls(Property::Grows));
        self.form(
            form,
            &call.args,
            &|inputs| Expr::new(ExprKind::Call(Box::new(Call::new(call.function.clone(), inputs))), expr.ty),
            traits,
        )
    }

    fn plain_types(&self, operands: &[Expr], result: Type) -> Option<(SmallVec<SqlType, 4>, SqlType)> {
        // Operators and functions read a `name` as they read a text.
        let held = |operand: &Expr| if operand.ty == Type::NAME { Some(SqlType::Text) } else { self.plain(operand.ty) };
        Some((operands.iter().map(held).collect::<Option<_>>()?, self.plain(result)?))
    }

    /// Compiles an operation that has an implementation for single values, `form`. `shell` builds the expression for the Arrow kernel that
    /// is the fallback, in which constant operands stay constants.
    pub(super) fn form(&mut self, form: ScalarForm, operands: &[Expr], shell: &dyn Fn(Vec<Expr>) -> Expr, own: Traits) -> Result<Node> {
        let seen =
            |(place, operand): (usize, &Expr)| if operand.as_constant().is_some() { operand.clone() } else { input(place, operand.ty) };
        let (types, arguments) = (operands.iter().map(|operand| operand.ty).collect::<SmallVec<Type, 4>>(), self.nodes(operands)?);
        self.form_over(form, shell(operands.iter().enumerate().map(seen).collect()), &types, arguments, own)
    }

    /// Compiles `to_json` or `to_jsonb`. The fields of a row constructor go straight into the document.
    #[recursive::recursive]
    pub(crate) fn json(&mut self, value: &Expr, result: SqlType) -> Result<Node> {
        let ExprKind::Row(fields) = &value.kind else {
            return Ok(filled(JsonTemplate::value(self.held(value.ty)?, result, self.time_context()), vec![self.node(value)?]));
        };
        let (keys, values) = fields.iter().map(|(name, value)| (name.as_str(), value)).unzip();
        self.document(values, Some((keys, true)), result)
    }

    /// Compiles a JSON array of `values`, or with `keys` a JSON object: see [`JsonTemplate::with_keys`].
    fn document(&mut self, values: Vec<&Expr>, keys: Option<(Vec<&str>, bool)>, result: SqlType) -> Result<Node> {
        let (mut types, mut arguments) = (vec![], vec![]);
        for value in values {
            let is_row = matches!(value.kind, ExprKind::Row(_));
            types.push(if is_row { result } else { self.held(value.ty)? });
            arguments.push(if is_row { self.json(value, result)? } else { self.node(value)? });
        }
        let array = JsonTemplate::array(types, result, self.time_context());
        Ok(filled(if let Some((keys, is_row)) = keys { array.with_keys(&keys, is_row) } else { array }, arguments))
    }
}

fn filled(template: JsonTemplate, arguments: Vec<Node>) -> Node {
    Node::direct(arguments, move |values, _| template.fill(values).map_err(datafusion_error))
}

/// Returns the keys of an argument list of alternating keys and values, if all keys are text constants.
fn constant_keys(args: &[Expr]) -> Option<Vec<&str>> {
    let keys = args.chunks(2).map(|pair| match pair {
        [Expr { kind: ExprKind::Constant(Constant::Text(key)), ty: Type::TEXT | Type::UNKNOWN, .. }, _] => Some(&**key),
        _ => None,
    });
    keys.collect()
}
