//! Finds the functions that a name can refer to, and matches the arguments of a call to the parameters of each.

use std::sync::Arc;

use quire_types::{ArgumentDef, ArgumentMode, FunctionDef, FunctionId, SchemaId};

use super::{Arguments, QualifiedName};
use crate::builtins::{self, Signature, VECTOR};
use crate::names::schemas;
use crate::tree::{Constant, DefinitionRef, Expr, Function};
use crate::{Binder, Type};

/// A candidate in overload resolution: a function with a parameter for each argument of the call, and a default for each other parameter.
pub(super) struct Candidate {
    pub(super) function: Function,
    /// The types of all the function's parameters.
    pub(super) parameters: Vec<Type>,
    /// For each argument of the call, the index of its parameter.
    pub(super) places: Vec<usize>,
    /// For each argument of the call, the type that the function expects.
    pub(super) taken: Vec<Type>,
    /// Whether the trailing arguments are the separate elements of a VARIADIC parameter.
    pub(super) is_spread: bool,
    /// Whether another function in the same schema takes the same argument types.
    pub(super) is_ambiguous: bool,
    /// The position of the function's schema in the search path.
    rank: usize,
}

/// The set of functions in which a call is looked up.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum FunctionSet {
    /// The functions that PostgreSQL would have in this database. They are tried first, so that a call means what it means in PostgreSQL.
    Defined,
    /// The defined functions, and in `pg_catalog` also Quire's own and those of PostgreSQL 16 and later. An extension's function hides a
    /// user's in the same schema.
    Contested,
    /// All functions, including Quire's own, those of PostgreSQL 16 and later, and those of extensions that the database has not created.
    All,
    /// All functions but the users'.
    Builtin,
}

/// The parameter list of a built-in or user-defined function, in one form for both.
struct Declaration<'d> {
    types: Vec<Type>,
    names: Vec<&'d str>,
    /// The number of trailing parameters that have defaults.
    defaults: usize,
    /// The element type of a VARIADIC parameter.
    variadic: Option<Type>,
}

/// Returns the parameters of a function that a call passes arguments for. CALL also passes one for each OUT parameter.
pub(super) fn parameters_of(def: &FunctionDef, is_call: bool) -> impl Iterator<Item = &ArgumentDef> {
    def.arguments.iter().filter(move |parameter| parameter.mode.is_given() || is_call && def.is_procedure())
}

impl Declaration<'_> {
    fn candidate(self, function: Function, rank: usize, args: &Arguments) -> Option<Candidate> {
        let (count, positional) = (self.types.len(), args.values.len() - args.names.len());
        let variadic = self.variadic.filter(|_| !args.is_variadic);
        let spread = variadic.filter(|_| positional >= count);
        if variadic.is_some() && !args.names.is_empty() || spread.is_none() && args.values.len() > count {
            return None;
        }
        let mut places: Vec<usize> = (0..positional).map(|place| place.min(count - 1)).collect();
        for name in &args.names {
            places.push(self.names.iter().position(|known| known == name).filter(|place| *place >= positional)?);
        }
        if (positional..count - self.defaults).any(|place| !places.contains(&place)) {
            return None;
        }
        let taken = places.iter().map(|place| spread.filter(|_| place + 1 == count).unwrap_or(self.types[*place])).collect();
        Some(Candidate { function, parameters: self.types, places, taken, is_spread: spread.is_some(), is_ambiguous: false, rank })
    }
}

impl Binder<'_> {
    /// Returns the visible functions that could take a call's arguments. Among those with the same argument types, the first in the search
    /// path hides the others, and a non-variadic function hides a variadic one.
    pub(super) fn candidates(&self, name: &QualifiedName, args: &Arguments, among: FunctionSet) -> Vec<Candidate> {
        let overloads = builtins::functions_named(&name.name);
        // The search path of a reader must not change what a stored definition calls. Functions that always yield are stored qualified.
        let is_stored_builtin =
            self.options.is_stored && name.schema.is_none() && overloads.iter().any(|signature| !signature.always_yields);
        let is_builtin = among == FunctionSet::Builtin || is_stored_builtin && among == FunctionSet::Defined;
        let of_users = self.user_functions(name).into_iter().filter(|_| !is_builtin);
        let mut all: Vec<Candidate> = of_users
            .filter_map(|(rank, def)| self.declaration(def, args.is_call).candidate(Function::User(DefinitionRef(def.clone())), rank, args))
            .collect();
        let (is_shared, given) = (overloads.iter().any(|signature| signature.extension.is_none()), args.types());
        for signature in overloads.iter().filter(|signature| self.is_in_schema(signature, name)) {
            let home = signature.extension.and_then(|name| self.catalog.extension(name));
            let is_extra = signature.oid == 0 && home.is_none();
            let is_left_out = match among {
                FunctionSet::Defined => is_extra,
                FunctionSet::Contested => is_extra && signature.extension.is_some(),
                FunctionSet::All | FunctionSet::Builtin => false,
            };
            let needs_types = is_shared || signature.extension == Some(VECTOR);
            if is_left_out || needs_types && self.lacks_types(signature, &given) {
                continue;
            }
            if signature.is_later && self.is_datafusion_form(name, args) {
                continue;
            }
            // Quire's own `min` and `max` of `record` take only anonymous rows.
            if is_extra
                && signature.extension.is_none()
                && signature.arguments == [Type::RECORD]
                && !given.iter().all(|ty| ty.is(Type::RECORD))
            {
                continue;
            }
            let Signature { arguments, names, defaults, variadic, .. } = signature;
            let declaration = Declaration { types: arguments.clone(), names: names.clone(), defaults: defaults.len(), variadic: *variadic };
            let rank = match home {
                Some(schema) if signature.oid == 0 => self.rank_of(schema),
                None if is_extra && among != FunctionSet::Contested => usize::MAX,
                _ => self.rank("pg_catalog"),
            };
            all.extend(declaration.candidate(Function::Builtin(signature), rank, args));
        }
        let order = |candidate: &Candidate| {
            let loses_in_schema = matches!(candidate.function, Function::User(_)) == (among == FunctionSet::Contested);
            (candidate.rank, candidate.is_spread, loses_in_schema)
        };
        all.sort_by_key(order);
        let mut visible: Vec<Candidate> = Vec::with_capacity(all.len());
        for candidate in all {
            match visible.iter_mut().find(|earlier| earlier.taken == candidate.taken) {
                Some(earlier) => earlier.is_ambiguous |= order(earlier) == order(&candidate),
                None => visible.push(candidate),
            }
        }
        visible
    }

    /// Whether a call keeps the meaning that it had in the releases in which only DataFusion had a function of this name. That is so in the
    /// definitions that they stored, which lack the schema, and for arguments that PostgreSQL's function refuses.
    fn is_datafusion_form(&self, name: &QualifiedName, args: &Arguments) -> bool {
        let is_direction = |value: &Expr| match value.as_constant() {
            Some(Constant::Text(word)) if value.ty == Type::UNKNOWN => {
                word.eq_ignore_ascii_case("asc") || word.eq_ignore_ascii_case("desc")
            }
            _ => value.ty.category(self.catalog) == b'S',
        };
        name.is_shared_with_datafusion()
            && (self.options.is_stored && name.schema.is_none()
                || args.values.first().is_some_and(|value| value.ty == Type::UNKNOWN)
                || args.values.get(1).is_some_and(is_direction))
    }

    /// Whether a name refers only to user-defined functions that return sets of non-array values.
    pub(crate) fn names_set_of_scalars(&self, name: &QualifiedName) -> bool {
        let functions = self.user_functions(name);
        let returns_scalars = |def: &FunctionDef| def.returns_set && Type::of_function(def.returns).element(self.catalog).is_none();
        !functions.is_empty() && functions.iter().all(|(_, def)| returns_scalars(def))
    }

    /// Returns a schema's position in the search path, from 1, or 0 if the path does not name it. An unnamed `pg_catalog` thus comes first.
    fn rank(&self, schema: &str) -> usize {
        self.env.search_path().iter().position(|name| name == schema).map_or(0, |place| place + 1)
    }

    /// Returns the rank of a user's schema. One that the search path does not name comes after all that it names.
    fn rank_of(&self, schema: SchemaId) -> usize {
        let rank = self.catalog.schemas.get(&schema).map(|schema| self.rank(&schema.name));
        rank.filter(|rank| *rank > 0).unwrap_or(usize::MAX - 1)
    }

    fn user_functions(&self, name: &QualifiedName) -> Vec<(usize, &Arc<FunctionDef>)> {
        let functions = &self.catalog.functions;
        if functions.0.is_empty() {
            return vec![];
        }
        // Earlier releases stored the id of any of the overloads, and chose among them by the types of the arguments.
        if let Some(stored) = name.function_id().and_then(|id| functions.get(id)) {
            return functions.named(stored.schema, &stored.name).map(|def| (usize::from(def.id != stored.id), def)).collect();
        }
        let found = schemas(self.catalog, self.env.search_path(), name.schema.as_deref())
            .into_iter()
            .flat_map(|id| functions.named(id, &name.name));
        found.map(|def| (self.rank_of(def.schema), def)).collect()
    }

    fn declaration<'d>(&self, def: &'d FunctionDef, is_call: bool) -> Declaration<'d> {
        let parameters = || parameters_of(def, is_call);
        let variadic = parameters().last().filter(|last| last.mode == ArgumentMode::Variadic);
        Declaration {
            types: parameters().map(|parameter| Type::of_function(parameter.ty)).collect(),
            names: parameters().map(|parameter| parameter.name.as_deref().unwrap_or_default()).collect(),
            defaults: parameters().fold(0, |count, parameter| if parameter.default.is_some() { count + 1 } else { 0 }),
            variadic: variadic.map(|last| match Type::of_function(last.ty) {
                Type::ANYARRAY => Type::ANYELEMENT,
                Type::ANYCOMPATIBLEARRAY => Type::ANYCOMPATIBLE,
                ty => ty.element(self.catalog).unwrap_or(ty),
            }),
        }
    }

    /// Whether a built-in function is found under the schema of `name`. An extension's functions need no schema, and may be qualified by
    /// the extension's.
    fn is_in_schema(&self, signature: &Signature, name: &QualifiedName) -> bool {
        match name.schema.as_deref() {
            None | Some("pg_catalog") => true,
            Some("information_schema") => signature.name.starts_with("_pg_"),
            Some(schema) => (signature.extension.and_then(|extension| self.catalog.extension(extension)))
                .is_some_and(|place| self.catalog.schema_by_name(schema).is_some_and(|schema| schema.id == place)),
        }
    }

    /// Whether a function takes a type of an extension that is not installed, and that no given argument has. The functions of
    /// `vector` that take none of its types need the extension too, except in a stored definition.
    pub(super) fn lacks_types(&self, signature: &Signature, given: &[Type]) -> bool {
        let is_absent = |ty: &Type| {
            !given.iter().any(|given| given.is(*ty)) && ty.extension().is_some_and(|name| self.catalog.extension(name).is_none())
        };
        if signature.extension == Some(VECTOR) && signature.arguments.iter().all(|ty| ty.vector_kind().is_none()) {
            return !self.options.is_stored && self.catalog.extension(VECTOR).is_none();
        }
        signature.extension.is_some() && signature.arguments.iter().any(is_absent)
    }
}

impl QualifiedName {
    /// Whether both DataFusion and a PostgreSQL after 15 have a function of this name.
    pub(super) fn is_shared_with_datafusion(&self) -> bool {
        matches!(self.name.as_str(), "any_value" | "array_reverse" | "array_sort")
    }

    /// Returns the id in the name `"function:id"."name"`, by which a stored definition calls a user-defined function.
    pub(super) fn function_id(&self) -> Option<FunctionId> {
        let id = self.schema.as_ref().unwrap_or(&self.name).strip_prefix("function:")?;
        id.trim_end_matches(":aggregate").parse().ok().map(FunctionId)
    }
}
