//! Definitions of indexes: keys, predicate, method.

use crate::{ColumnId, ConstraintKind, SqlType};

/// What CREATE INDEX says of an index beyond its columns.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IndexForm {
    /// Its keys, in order: at least one.
    pub keys: Vec<IndexKey>,
    /// INCLUDE.
    pub included: Vec<ColumnId>,
    /// WHERE, as SQL text over the table's column names: other rows are not in the index.
    pub predicate: Option<String>,
    /// NULLS NOT DISTINCT: in a unique index NULL equals NULL.
    pub nulls_not_distinct: bool,
    /// USING.
    pub method: IndexMethod,
    /// It is that of a constraint, whose name it has: EXCLUDE, or UNIQUE NULLS NOT DISTINCT.
    pub constraint: bool,
    /// EXCLUDE: an operator for each key. No two rows have keys for which all of them are true.
    pub excluded: Vec<String>,
    /// WITH: parameters of storage and their values, kept for the catalogs.
    pub options: Vec<(String, String)>,
}

/// One key of an index.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IndexKey {
    /// What it is.
    pub part: KeyPart,
    /// DESC.
    pub descending: bool,
    /// NULLS FIRST, which DESC means by itself.
    pub nulls_first: bool,
    /// The operator class, when it is not its type's own.
    pub class: Option<String>,
    /// The collation, when it is not its column's. That of an expression is here also if it is derived.
    pub collation: Option<crate::Collation>,
}

/// What a key of an index is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KeyPart {
    /// A column.
    Column(ColumnId),
    /// An expression.
    Expression {
        /// As SQL text over the table's column names.
        sql: String,
        /// The type of its values.
        ty: SqlType,
    },
}

/// How an index says that it looks rows up.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum IndexMethod {
    /// By `=` and ranges.
    #[default]
    Btree,
    /// By `=`.
    Hash,
    /// By ranges, coarsely.
    Brin,
    /// By what is in a value.
    Gin,
    /// By where a value lies. Over words, trigrams and `hstore` it works as GIN does; otherwise it is only a definition, like the next ones.
    Gist,
    /// Likewise, in parts that do not overlap.
    Spgist,
    /// By hashes of what may be in a value.
    Bloom,
}

impl IndexMethod {
    /// Whether rows are found by their whole keys, with `=`.
    pub fn is_ordered(self) -> bool {
        match self {
            IndexMethod::Btree | IndexMethod::Hash | IndexMethod::Brin => true,
            IndexMethod::Gin | IndexMethod::Gist | IndexMethod::Spgist | IndexMethod::Bloom => false,
        }
    }
}

impl IndexForm {
    /// The columns that the keys begin with, before any expression.
    pub fn leading_columns(&self) -> Vec<ColumnId> {
        let column = |key: &IndexKey| match &key.part {
            KeyPart::Column(id) => Some(*id),
            KeyPart::Expression { .. } => None,
        };
        self.keys.iter().map_while(column).collect()
    }

    /// Whether it has all rows, by columns.
    pub fn has_columns_only(&self) -> bool {
        self.predicate.is_none() && self.keys.iter().all(|key| matches!(key.part, KeyPart::Column(_)))
    }

    /// Whether a unique one forbids just what UNIQUE over its columns does.
    pub fn is_over_columns(&self) -> bool {
        self.has_columns_only()
            && !self.nulls_not_distinct
            && self.keys.iter().flat_map(|key| &key.collation).all(|own| own.is_deterministic)
    }

    /// The SQL texts that it has: expressions, then the predicate.
    pub fn texts_mut(&mut self) -> impl Iterator<Item = &mut String> {
        let expressions = self.keys.iter_mut().filter_map(|key| match &mut key.part {
            KeyPart::Column(_) => None,
            KeyPart::Expression { sql, .. } => Some(sql),
        });
        expressions.chain(&mut self.predicate)
    }

    /// The same, to read.
    pub fn texts(&self) -> impl Iterator<Item = &str> {
        let expressions = self.keys.iter().filter_map(|key| match &key.part {
            KeyPart::Column(_) => None,
            KeyPart::Expression { sql, .. } => Some(sql.as_str()),
        });
        expressions.chain(self.predicate.as_deref())
    }

    /// An index over columns of which nothing else is said.
    pub fn over(columns: &[ColumnId]) -> IndexForm {
        IndexForm {
            keys: columns.iter().map(|id| IndexKey::new(KeyPart::Column(*id))).collect(),
            included: vec![],
            predicate: None,
            nulls_not_distinct: false,
            method: IndexMethod::Btree,
            constraint: false,
            excluded: vec![],
            options: vec![],
        }
    }

    /// The columns that it names as such, to change.
    pub fn columns_mut(&mut self) -> impl Iterator<Item = &mut ColumnId> {
        let keys = self.keys.iter_mut().filter_map(|key| match &mut key.part {
            KeyPart::Column(id) => Some(id),
            KeyPart::Expression { .. } => None,
        });
        keys.chain(&mut self.included)
    }

    /// The columns that it names as such, in keys and in INCLUDE.
    pub fn columns(&self) -> impl Iterator<Item = ColumnId> {
        let keys = self.keys.iter().filter_map(|key| match &key.part {
            KeyPart::Column(id) => Some(*id),
            KeyPart::Expression { .. } => None,
        });
        keys.chain(self.included.iter().copied())
    }
}

impl IndexKey {
    /// A key of which nothing else is said.
    pub fn new(part: KeyPart) -> IndexKey {
        IndexKey { part, descending: false, nulls_first: false, class: None, collation: None }
    }
}

impl ConstraintKind {
    /// An index of which more is said than its columns; one like any other when that is no more.
    pub fn index(unique: bool, form: IndexForm) -> ConstraintKind {
        let says_no_more = form == IndexForm::over(&form.leading_columns());
        ConstraintKind::Index { columns: form.leading_columns(), unique, form: (!says_no_more).then(|| Box::new(form)) }
    }
}
