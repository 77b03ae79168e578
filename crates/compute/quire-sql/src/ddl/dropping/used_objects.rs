//! Tells whether a definition uses an object that is about to be dropped.

use std::sync::Arc;

use quire_binder::builtins;
use quire_types::{
    Collation, ColumnDef, ConstraintKind, FunctionBody, FunctionDef, FunctionId, FunctionType, Generated, IndexKey, IndexMethod, KeyPart,
    SqlType, TEXT_CONFIG, TableDef, TypeDef, TypeId, TypeKind,
};
use sqlparser::tokenizer::Token;

use crate::base::builtin::{BLOOM, BTREE_GIN, BTREE_GIST, PG_TEXTSEARCH, VECTOR};
use crate::ddl::indexes::index_forms::type_of;
use crate::names::function_calls::calls;
use crate::names::functions::makes_ranges;
use crate::postgres::operator_classes::{class_named, default_class, method_oid};

/// An object that is about to be dropped and that other definitions may depend on.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum UsedObject<'a> {
    Function(FunctionId),
    /// A collation, a text search configuration or a dictionary.
    TextObject(u32),
    Type(TypeId),
    /// The object being dropped is a relation's row type. Matches a use of the row type of any relation.
    RowTypes,
    /// The object being dropped is the named extension, with its functions, operator classes and access method.
    Extension(&'a str),
}

impl UsedObject<'_> {
    /// Whether the stored SQL text of a definition references this object, which is about to be dropped.
    pub(crate) fn is_in(self, sql: &str) -> bool {
        match self {
            UsedObject::Function(id) => calls(sql, id),
            UsedObject::TextObject(oid) => quire_binder::text_objects::is_named_in(sql, oid),
            UsedObject::Type(id) => match quire_values::sql_type_of_oid(id.0) {
                Some(ty) => casts_to(sql, &ty.name()),
                None => user_types_in(sql).any(|named| named == id),
            },
            UsedObject::RowTypes => user_types_in(sql).any(|named| named.relation().is_some()),
            UsedObject::Extension(name) => calls_extension(sql, name),
        }
    }

    /// Whether the object is a relation's row type. The relation is dropped first, so a definition that reads a field may no longer bind.
    pub(super) fn is_row_type(self) -> bool {
        matches!(self, UsedObject::Type(id) if id.relation().is_some())
    }

    fn is_collation(self, collation: Option<&Collation>) -> bool {
        collation.is_some_and(|collation| self == UsedObject::TextObject(collation.oid))
    }

    fn is_type(self, ty: SqlType, domain: Option<TypeId>) -> bool {
        matches!(self, UsedObject::Type(id) if domain == Some(id) || quire_values::oid_of(ty.element().unwrap_or(ty)) == id.0)
    }

    /// Whether a column cannot exist without this object, which is about to be dropped.
    pub(super) fn is_needed_by_column(self, column: &ColumnDef) -> bool {
        self.is_type(column.ty, column.domain)
            || self.is_collation(column.collation.as_ref())
            || matches!(&column.generated, Some(Generated::Stored(sql)) if self.is_in(sql))
    }

    pub(super) fn is_in_default(self, column: &ColumnDef) -> bool {
        column.default.as_deref().is_some_and(|sql| self.is_in(sql))
    }

    /// Whether a CHECK, an index or an exclusion constraint of a table uses the object being dropped, other than through a column.
    pub(super) fn is_in_constraint(self, table: &TableDef, kind: &ConstraintKind) -> bool {
        if let ConstraintKind::Check(sql) = kind {
            return self.is_in(sql);
        }
        kind.index_form().is_some_and(|form| {
            form.predicate.as_deref().is_some_and(|sql| self.is_in(sql))
                || form.option(TEXT_CONFIG).is_some_and(|config| self.is_in(config))
                || form.keys.iter().any(|key| self.is_in_key(key) || self.has_class_of(key, type_of(table, key), form.method))
        })
    }

    /// Whether a key of an index or of a partitioned table uses the object being dropped, other than through a column.
    pub(super) fn is_in_key(self, key: &IndexKey) -> bool {
        self.is_collation(key.collation.as_ref())
            || matches!(&key.part, KeyPart::Expression { sql, ty } if self.is_in(sql) || self.is_type(*ty, None))
    }

    fn has_class_of(self, key: &IndexKey, ty: SqlType, method: IndexMethod) -> bool {
        let UsedObject::Extension(name) = self else { return false };
        match (&key.class, method) {
            (_, IndexMethod::Bloom) => name == BLOOM,
            (_, IndexMethod::Hnsw | IndexMethod::Ivfflat) => name == VECTOR,
            (_, IndexMethod::Bm25) => name == PG_TEXTSEARCH,
            (Some(class), _) => class_named(method_oid(method), class, ty).is_some_and(|(class, _)| class.extension() == Some(name)),
            (None, IndexMethod::Gin) => name == BTREE_GIN && default_class(method_oid(method), ty).is_none(),
            (None, IndexMethod::Gist) => name == BTREE_GIST && default_class(method_oid(method), ty).is_none(),
            (None, _) => false,
        }
    }

    /// Whether a domain or a range cannot exist without the object being dropped. As in PostgreSQL, a domain needs what its default uses.
    pub(super) fn is_needed_by_type(self, ty: &TypeDef) -> bool {
        match &ty.kind {
            _ if self == UsedObject::Type(ty.id) => false,
            TypeKind::Domain(domain) => {
                self.is_type(domain.ty, domain.over)
                    || self.is_collation(domain.collation.as_ref())
                    || domain.default.as_deref().is_some_and(|sql| self.is_in(sql))
            }
            TypeKind::Range(range) => {
                self.is_type(range.element, range.domain)
                    || range.difference.is_some_and(|function| self == UsedObject::Function(FunctionId(function)))
            }
            TypeKind::Enum(_) | TypeKind::Composite(_) | TypeKind::Multirange(_) => false,
        }
    }

    /// Returns the names of a composite type's attributes, or of a domain's CHECKs, that use the object being dropped.
    pub(super) fn parts_of(self, ty: &TypeDef) -> Vec<String> {
        if let Some(domain) = ty.domain().filter(|_| self != UsedObject::Type(ty.id)) {
            return domain.checks.iter().filter(|(_, sql)| self.is_in(sql)).map(|(name, _)| name.clone()).collect();
        }
        let using = ty.attributes().iter().filter(|attribute| !attribute.is_dropped && self.is_type(attribute.ty, attribute.domain));
        using.map(|attribute| attribute.name.clone()).collect()
    }

    /// Whether a function cannot exist without the object being dropped. A body given as a string has no dependencies.
    pub(super) fn is_needed_by_function(self, function: &FunctionDef) -> bool {
        let is_it = |declared: FunctionType| match declared {
            FunctionType::Value(_, Some(domain)) => self == UsedObject::Type(domain),
            FunctionType::Value(ty, None) => self.is_type(ty, None),
            FunctionType::System(_) => false,
        };
        // A range's constructors are dropped with their type.
        self != UsedObject::Function(function.id)
            && !makes_ranges(function)
            && (function.types().any(is_it)
                || matches!(&function.body, FunctionBody::Parsed { sql, .. } if self.is_in(sql))
                || function.given().filter_map(|argument| argument.default.as_deref()).any(|sql| self.is_in(sql))
                || function.calls().any(|called| self == UsedObject::Function(called)))
    }
}

/// Returns the user-defined types that a stored SQL text names, including the element types of arrays.
fn user_types_in(sql: &str) -> impl Iterator<Item = TypeId> {
    sql.split('"').skip(1).filter_map(|name| {
        let (kind, rest) = name.split_once(':')?;
        let id = TypeId(rest.split(|letter: char| !letter.is_ascii_digit()).next()?.parse().ok()?);
        match kind {
            "enum" | "composite" | "domain" | "range" => Some(id),
            "ranges" => Some(id.multirange()),
            _ => None,
        }
    })
}

/// Tokenizes a stored SQL text, skipping whitespace and comments.
fn tokens(sql: &str) -> Vec<Token> {
    let all = quire_syntax::tokens::tokenize(sql).unwrap_or_default();
    all.into_iter().map(|token| token.token).filter(|token| !matches!(token, Token::Whitespace(_))).collect()
}

/// Whether a definition's stored SQL text has a cast to the extension type `name`.
fn casts_to(sql: &str, name: &str) -> bool {
    let is_word = |token: &Token, wanted: &str| matches!(token, Token::Word(word) if word.value.eq_ignore_ascii_case(wanted));
    let is_cast = |tokens: &[Token]| match tokens {
        [Token::DoubleColon, ty, _] | [_, Token::DoubleColon, ty] if is_word(ty, name) => true,
        [keyword, ty, Token::RParen | Token::LBracket] => is_word(keyword, "as") && is_word(ty, name),
        _ => false,
    };
    let has_dimensions =
        |tokens: &[Token]| matches!(tokens, [keyword, ty, Token::LParen, Token::Number(..)] if is_word(keyword, "as") && is_word(ty, name));
    let tokens = if sql.contains(name) { tokens(sql) } else { vec![] };
    tokens.windows(3).any(is_cast) || tokens.windows(4).any(has_dimensions)
}

/// Whether a stored text calls a function that only an extension has, has one of the operators that `vector` adds to `bit`, or
/// has the operator or the type of `pg_textsearch`.
fn calls_extension(sql: &str, extension: &str) -> bool {
    let is_its = |name: &str| {
        let overloads = builtins::functions_named(name);
        !overloads.is_empty()
            && overloads.iter().all(|function| function.extension == Some(extension))
            && !builtins::VECTOR_NAMES_FOR_ARRAYS.contains(&name)
    };
    let tokens = tokens(sql);
    // The name of a user's function follows the function's id and a period.
    let is_call = |at: usize| {
        matches!(&tokens[at..], [Token::Word(name), Token::LParen, ..] if is_its(&name.value))
            && tokens[..at].last() != Some(&Token::Period)
    };
    let is_distance = |token: &Token| matches!(token, Token::CustomBinaryOperator(symbol) if symbol == "<~>" || symbol == "<%>");
    let is_score = |token: &Token| matches!(token, Token::CustomBinaryOperator(symbol) if symbol == "<@>");
    (0..tokens.len()).any(is_call)
        || extension == builtins::VECTOR && tokens.iter().any(is_distance)
        || extension == PG_TEXTSEARCH && (tokens.iter().any(is_score) || casts_to(sql, "bm25query"))
}

/// Orders types for dropping: each type before the types that it uses, and multiranges, which are dropped with their ranges, last.
pub(crate) fn users_first(mut types: Vec<Arc<TypeDef>>) -> Vec<TypeId> {
    let multiranges: Vec<_> = types.extract_if(.., |ty| matches!(ty.kind, TypeKind::Multirange(_))).collect();
    let mut ordered = vec![];
    loop {
        let left = types.clone();
        let is_used = |used: UsedObject<'_>| left.iter().any(|ty| used.is_needed_by_type(ty) || !used.parts_of(ty).is_empty());
        let before = ordered.len();
        ordered.extend(types.extract_if(.., |ty| !is_used(UsedObject::Type(ty.id))));
        if ordered.len() == before {
            return ordered.into_iter().chain(types).chain(multiranges).map(|ty| ty.id).collect();
        }
    }
}
