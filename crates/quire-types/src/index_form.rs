//! Definitions of indexes: keys, predicate, method.

use crate::{ColumnId, ConstraintKind, SqlType};

/// The full definition of an index: keys, predicate, access method and options.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IndexForm {
    /// The index's keys in order; at least one.
    pub keys: Vec<IndexKey>,
    /// The index's INCLUDE columns.
    pub included: Vec<ColumnId>,
    /// The WHERE predicate of a partial index, as SQL text over the table's column names.
    pub predicate: Option<String>,
    /// NULLS NOT DISTINCT: in a unique index NULL equals NULL.
    pub nulls_not_distinct: bool,
    /// The index's access method (USING).
    pub method: IndexMethod,
    /// Whether the index implements an EXCLUDE or UNIQUE NULLS NOT DISTINCT constraint of the same name.
    pub constraint: bool,
    /// The operators of an EXCLUDE constraint, one per key. No two rows may satisfy all of the operators.
    pub excluded: Vec<String>,
    /// The index's storage parameters (WITH), stored for the system catalogs.
    pub options: Vec<(String, String)>,
}

/// One key of an index.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IndexKey {
    /// The key's column or expression.
    pub part: KeyPart,
    pub descending: bool,
    /// Whether nulls sort first, which is the default for DESC.
    pub nulls_first: bool,
    /// The operator class, if it is not the default for the key's type.
    pub class: Option<String>,
    /// The key's collation, if it differs from the column's. An expression key stores its derived collation here too.
    pub collation: Option<crate::Collation>,
}

/// The column or expression of an index key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KeyPart {
    Column(ColumnId),
    Expression {
        /// The key expression as SQL text over the table's column names.
        sql: String,
        /// The result type of the key expression.
        ty: SqlType,
    },
}

/// The access method that an index was declared with.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum IndexMethod {
    /// A B-tree index, for equality and range lookups.
    #[default]
    Btree,
    /// A hash index, for equality lookups.
    Hash,
    /// A BRIN index, for coarse range lookups.
    Brin,
    /// A GIN index, for lookups by the elements of a value.
    Gin,
    /// A GiST index. Works like GIN over words, trigrams and `hstore`; otherwise only the definition is stored.
    Gist,
    /// An SP-GiST index. Only the definition is stored.
    Spgist,
    /// A Bloom filter index. Only the definition is stored.
    Bloom,
    /// The methods of the extension `vector`. Both store the same codes.
    Hnsw,
    Ivfflat,
}

impl IndexMethod {
    /// Whether the index method finds rows by equality on whole keys.
    pub fn is_ordered(self) -> bool {
        match self {
            IndexMethod::Btree | IndexMethod::Hash | IndexMethod::Brin => true,
            IndexMethod::Gin | IndexMethod::Gist | IndexMethod::Spgist | IndexMethod::Bloom => false,
        }
    }
}

impl IndexForm {
    /// Returns the index's key columns up to the first expression key.
    pub fn leading_columns(&self) -> Vec<ColumnId> {
        let column = |key: &IndexKey| match &key.part {
            KeyPart::Column(id) => Some(*id),
            KeyPart::Expression { .. } => None,
        };
        self.keys.iter().map_while(column).collect()
    }

    /// Whether the index has no predicate and no expression keys.
    pub fn has_columns_only(&self) -> bool {
        self.predicate.is_none() && self.keys.iter().all(|key| matches!(key.part, KeyPart::Column(_)))
    }

    /// Whether a unique index with this definition is equivalent to a plain UNIQUE constraint over its columns.
    pub fn is_over_columns(&self) -> bool {
        self.has_columns_only()
            && !self.nulls_not_distinct
            && self.keys.iter().flat_map(|key| &key.collation).all(|own| own.is_deterministic)
    }

    /// Returns mutable references to the index's SQL texts: the key expressions, then the predicate.
    pub fn texts_mut(&mut self) -> impl Iterator<Item = &mut String> {
        let expressions = self.keys.iter_mut().filter_map(|key| match &mut key.part {
            KeyPart::Column(_) => None,
            KeyPart::Expression { sql, .. } => Some(sql),
        });
        expressions.chain(&mut self.predicate)
    }

    /// Returns the index's SQL texts: the key expressions, then the predicate.
    pub fn texts(&self) -> impl Iterator<Item = &str> {
        let expressions = self.keys.iter().filter_map(|key| match &key.part {
            KeyPart::Column(_) => None,
            KeyPart::Expression { sql, .. } => Some(sql.as_str()),
        });
        expressions.chain(self.predicate.as_deref())
    }

    /// Creates the definition of a B-tree index over plain columns, with default options.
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

    /// Returns mutable references to the index's plain key columns and INCLUDE columns.
    pub fn columns_mut(&mut self) -> impl Iterator<Item = &mut ColumnId> {
        let keys = self.keys.iter_mut().filter_map(|key| match &mut key.part {
            KeyPart::Column(id) => Some(id),
            KeyPart::Expression { .. } => None,
        });
        keys.chain(&mut self.included)
    }

    /// Returns the index's plain key columns and INCLUDE columns.
    pub fn columns(&self) -> impl Iterator<Item = ColumnId> {
        let keys = self.keys.iter().filter_map(|key| match &key.part {
            KeyPart::Column(id) => Some(*id),
            KeyPart::Expression { .. } => None,
        });
        keys.chain(self.included.iter().copied())
    }
}

impl IndexKey {
    /// Creates an ascending index key with default options.
    pub fn new(part: KeyPart) -> IndexKey {
        IndexKey { part, descending: false, nulls_first: false, class: None, collation: None }
    }
}

impl ConstraintKind {
    /// Creates an index from its full definition. The definition is stored only if it has more than plain key columns.
    pub fn index(unique: bool, form: IndexForm) -> ConstraintKind {
        let says_no_more = form == IndexForm::over(&form.leading_columns());
        ConstraintKind::Index { columns: form.leading_columns(), unique, form: (!says_no_more).then(|| Box::new(form)) }
    }
}
