//! The record that says how each signature of a built-in function is computed.

use std::collections::HashMap;
use std::sync::{LazyLock, OnceLock};

use quire_binder::builtins::{self, Signature};
use quire_binder::tree::Function;

use super::row_forms::{RowForm, row_form_named};
use super::table::{Kernel, find_kernel};

/// One overload of a built-in function, with the ways to compute it.
pub(crate) struct Builtin {
    /// The types of the overload, and the function's properties.
    pub(super) signature: &'static Signature,
    /// The kernel by which a DataFusion plan computes this overload of a built-in function.
    pub(super) kernel: Kernel,
    row_form: Option<RowForm>,
}

impl Builtin {
    /// Returns the description of how a built-in function's overload is computed. It is assembled when a statement first uses the overload.
    pub(super) fn of(signature: &'static Signature) -> &'static Builtin {
        static RECORDS: LazyLock<HashMap<&Signature, OnceLock<Builtin>>> =
            LazyLock::new(|| builtins::functions().iter().map(|signature| (signature, OnceLock::new())).collect());
        RECORDS[signature].get_or_init(|| Builtin { signature, kernel: find_kernel(signature), row_form: row_form_named(signature.name) })
    }

    /// Returns the implementation of a function over single values, which small queries use instead of its Arrow kernel. Only built-in
    /// functions can have one.
    pub(crate) fn row_form(function: &Function) -> Option<RowForm> {
        if let Function::Builtin(signature) = function { Builtin::of(signature).row_form } else { None }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;
    use std::sync::Arc;

    use arrow::datatypes::FieldRef;
    use datafusion::execution::SessionState;
    use datafusion::logical_expr::ReturnFieldArgs;
    use datafusion::logical_expr::type_coercion::functions::fields_with_udf;
    use datafusion::prelude::SessionContext;
    use quire_binder::Type;
    use quire_binder::builtins::FunctionKind;
    use quire_functions::functions::{Functions, matching_forms};
    use quire_types::function_properties::{Property, listed_functions};
    use quire_types::{Catalog, RangeOver, SqlType};

    use super::*;
    use crate::lower::kernels::aggregates::Aggregation;
    use crate::lower::kernels::row_forms::listed_forms;
    use crate::lower::kernels::table::spelled;

    /// The names of the functions that each session registers for itself, so that the shared registry lacks them, and that the table of
    /// kernels does not mark as [`Kernel::Session`].
    const SESSION_KERNELS: &str = "current_user pg_sleep txid_current txid_current_if_assigned txid_current_snapshot txid_status quire_xid_age \
        quire_row_xmin quire_ordinals quire_option_name quire_option_value \
        quire_acl_grantor quire_acl_grantee quire_acl_privilege_type quire_acl_is_grantable quire_partition_ancestors \
        quire_partition_tables quire_partition_parents quire_partition_leaves quire_partition_levels";

    /// Functions whose [`Kernel::Rust`] passes the arguments on to the kernel of the same name.
    const FORWARDING: &str = "abs ceil ceiling floor round sign trunc extract array_append array_prepend array_cat array_remove \
        array_replace array_fill";

    fn is_session_kernel(name: &str) -> bool {
        SESSION_KERNELS.split(' ').any(|known| known == name)
    }

    /// Returns a session state with the functions that need no Quire session.
    fn registry() -> SessionState {
        let context = SessionContext::new();
        Functions::default().register(&context);
        context.state()
    }

    /// The fields of a signature's arguments; `None` if one is polymorphic or has no representation.
    fn argument_fields(signature: &Signature) -> Option<Vec<FieldRef>> {
        let catalog = Catalog::default();
        let field = |ty: &Type| {
            builtins::type_info(ty.oid).filter(|info| info.kind != b'p')?;
            Some(Arc::new(ty.sql_type(&catalog)?.computed_field("")))
        };
        signature.arguments.iter().map(field).collect()
    }

    /// Like [`argument_fields`], but with an example for each polymorphic type.
    fn example_fields(signature: &Signature) -> Option<Vec<FieldRef>> {
        let catalog = Catalog::default();
        let example = |ty: &Type| match *ty {
            Type::ANY | Type::ANYELEMENT | Type::ANYNONARRAY | Type::ANYENUM | Type::ANYCOMPATIBLE | Type::RECORD => Some(SqlType::Int4),
            Type::ANYARRAY | Type::ANYCOMPATIBLEARRAY => Some(SqlType::Int4.array()),
            Type::ANYRANGE => Some(SqlType::Range(RangeOver::Int4)),
            Type::ANYMULTIRANGE => Some(SqlType::Multirange(RangeOver::Int4)),
            ty => ty.sql_type(&catalog),
        };
        signature.arguments.iter().map(|ty| Some(Arc::new(example(ty)?.computed_field("")))).collect()
    }

    #[test]
    fn the_record_of_every_signature_is_complete() {
        let state = registry();
        for signature in builtins::functions() {
            let Builtin { kernel, row_form, .. } = Builtin::of(signature);
            let (name, kind) = (signature.name, signature.kind);
            let scalar_kernels = match *kernel {
                Kernel::Same => vec![name],
                Kernel::Named(kernel) | Kernel::Swapped(kernel) | Kernel::OfTexts(kernel) | Kernel::Searching(kernel) => vec![kernel],
                Kernel::Columns(kernels) => kernels.to_vec(),
                Kernel::Aggregate(Aggregation::Gathered { each, all }) => each.map(|(kernel, _)| kernel).into_iter().chain(all).collect(),
                _ => vec![],
            };
            for kernel in scalar_kernels {
                assert!(state.scalar_functions().contains_key(kernel) || is_session_kernel(kernel), "{name} lacks the kernel {kernel}");
            }
            let fits_kind = match kernel {
                Kernel::Missing => true,
                Kernel::Window => state.window_functions().contains_key(name),
                Kernel::Aggregate(Aggregation::Registered | Aggregation::Variance) => state.aggregate_functions().contains_key(name),
                Kernel::Aggregate(_) => !matches!(kind, FunctionKind::Scalar | FunctionKind::Window),
                _ => kind == FunctionKind::Scalar,
            };
            assert!(fits_kind, "{name}");
            let takes_lock = matches!(row_form, Some(RowForm::AdvisoryLock(_)));
            assert_eq!(takes_lock, signature.properties.has(Property::TakesAdvisoryLock), "{name}");
        }
    }

    #[test]
    fn a_kernel_accepts_the_types_of_its_signature() {
        let (state, mut checked) = (registry(), 0);
        for signature in builtins::functions() {
            let Some(mut fields) = argument_fields(signature) else { continue };
            let kernel = match Builtin::of(signature).kernel {
                Kernel::Same => signature.name,
                Kernel::Named(kernel) if !is_session_kernel(kernel) => kernel,
                Kernel::Swapped(kernel) => {
                    fields.reverse();
                    kernel
                }
                _ => continue,
            };
            let function = &state.scalar_functions()[kernel];
            let constants = vec![None; fields.len()];
            let result = function.return_field_from_args(ReturnFieldArgs { arg_fields: &fields, scalar_arguments: &constants });
            assert!(result.is_ok(), "{signature:?}: {result:?}");
            checked += 1;
        }
        assert!(checked > 200, "only {checked} signatures were checked");
    }

    #[test]
    fn exactly_one_form_matches_each_signature() {
        let (state, mut checked, mut wrong) = (registry(), 0, vec![]);
        for signature in builtins::functions() {
            let Some(mut fields) = example_fields(signature) else { continue };
            let kernels = match Builtin::of(signature).kernel {
                Kernel::Same => vec![signature.name],
                Kernel::Rust(_) if FORWARDING.split(' ').any(|name| name == signature.name) => vec![signature.name],
                Kernel::Named(kernel) | Kernel::Searching(kernel) => vec![kernel],
                Kernel::Columns(kernels) => kernels.to_vec(),
                Kernel::Swapped(kernel) => {
                    fields.reverse();
                    vec![kernel]
                }
                Kernel::OfTexts(kernel) => {
                    fields.fill(Arc::new(SqlType::Text.computed_field("")));
                    vec![kernel]
                }
                _ => continue,
            };
            for kernel in kernels.into_iter().filter(|kernel| !is_session_kernel(kernel)) {
                let function = state.scalar_functions()[kernel].as_ref();
                // Lowering casts nothing for a kernel without forms either, so its own signature must ask for no cast.
                let needs_no_cast = || fields_with_udf(&fields, function).is_ok_and(|wanted| wanted == fields);
                let matches = matching_forms(function, &fields).unwrap_or_else(|| usize::from(needs_no_cast()));
                if matches != 1 {
                    wrong.push(format!("{} matches {matches} forms of {kernel}", spelled(signature)));
                }
                checked += 1;
            }
        }
        assert!(wrong.is_empty(), "{wrong:#?}");
        assert!(checked > 500, "only {checked} signatures were checked");
    }

    #[test]
    fn registered_aggregates_and_window_functions_need_no_cast() {
        let (state, mut checked) = (registry(), 0);
        for signature in builtins::functions() {
            let Some(fields) = example_fields(signature) else { continue };
            let wanted = match Builtin::of(signature).kernel {
                Kernel::Aggregate(Aggregation::Registered) => {
                    fields_with_udf(&fields, state.aggregate_functions()[signature.name].as_ref())
                }
                Kernel::Window => fields_with_udf(&fields, state.window_functions()[signature.name].as_ref()),
                _ => continue,
            };
            assert_eq!(wanted.ok(), Some(fields), "{}", spelled(signature));
            checked += 1;
        }
        assert!(checked > 35, "only {checked} signatures were checked");
    }

    #[test]
    fn a_function_with_a_row_form_has_only_one_and_also_a_kernel() {
        let mut seen = HashSet::new();
        for (name, _) in listed_forms() {
            assert!(seen.insert(name), "{name} has two row forms");
            let has_kernel = |signature: &'static Signature| !matches!(Builtin::of(signature).kernel, Kernel::Missing);
            assert!(builtins::functions_named(name).iter().any(has_kernel), "{name}");
        }
    }

    #[test]
    fn properties_belong_to_functions_or_kernels() {
        let state = registry();
        // Lowering makes a kernel for each domain, so no registry has that one.
        for (name, _) in listed_functions().filter(|(name, _)| *name != "quire_domain") {
            let is_kernel = state.scalar_functions().contains_key(name) || is_session_kernel(name);
            assert!(is_kernel || !builtins::functions_named(name).is_empty(), "{name}");
        }
    }
}
