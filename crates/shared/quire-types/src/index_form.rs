//! Definitions of indexes: keys, predicate, method.

use crate::text_search::builtin_configurations;
use crate::{ColumnDef, ColumnId, ConstraintKind, Metric, SqlType, TableDef, VectorIndex, VectorKind};

/// The fewest dimensions for which an index stores codes. With one bit for each dimension, shorter codes estimate distances badly.
const CODE_DIMENSIONS_MIN: u32 = 64;

/// The storage parameter with the text search configuration of a `bm25` index. [`TextIndex::stored_config`] makes its stored value.
pub const TEXT_CONFIG: &str = "text_config";
/// What follows the oid of a user's configuration. Stored expressions name it in this way too, so one search finds all its users.
const CONFIG_CAST: &str = "::regconfig";
/// pg_textsearch's defaults of the parameters `k1` and `b`.
const K1_DEFAULT: f32 = 1.2;
const B_DEFAULT: f32 = 0.75;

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
    /// The index's storage parameters (WITH). Only those of `bm25` have an effect; the others are stored for the system catalogs.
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
    /// The method of the extension `pg_textsearch`, which ranks texts by their words.
    Bm25,
}

/// The parameters of a `bm25` index.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct TextIndex {
    /// The oid of the text search configuration that makes words of a text.
    pub config: u32,
    /// How long further occurrences of a word keep raising the score.
    pub k1: f32,
    /// How much a text's length lowers its score, from 0 to 1.
    pub b: f32,
}

impl TextIndex {
    /// Returns the stored value of [`TEXT_CONFIG`]: the name of a built-in configuration, or the oid of a user's, which survives a rename.
    pub fn stored_config(config: u32) -> String {
        match builtin_configurations().find(|(oid, _)| *oid == config) {
            Some((_, name)) => name.to_string(),
            None => format!("{config}{CONFIG_CAST}"),
        }
    }
}

impl IndexMethod {
    /// Whether the index method finds rows by equality on whole keys.
    pub fn is_ordered(self) -> bool {
        match self {
            IndexMethod::Btree | IndexMethod::Hash | IndexMethod::Brin => true,
            IndexMethod::Gin | IndexMethod::Gist | IndexMethod::Spgist | IndexMethod::Bloom => false,
            IndexMethod::Hnsw | IndexMethod::Ivfflat | IndexMethod::Bm25 => false,
        }
    }

    /// Whether the index method belongs to the extension `vector`.
    pub fn is_for_vectors(self) -> bool {
        matches!(self, IndexMethod::Hnsw | IndexMethod::Ivfflat)
    }
}

impl IndexForm {
    /// Returns what the index stores codes of, or `None` if it has no codes. The codes cover all rows, whatever the predicate.
    pub fn vector_index(&self, table: &TableDef) -> Option<VectorIndex> {
        self.vector_key(table).filter(|index| index.dimensions >= CODE_DIMENSIONS_MIN)
    }

    /// Returns the key of an index over a column of dense vectors, or over a cast of one, if codes can estimate the index's distance.
    pub fn vector_key(&self, table: &TableDef) -> Option<VectorIndex> {
        let key = self.keys.first().filter(|_| self.method.is_for_vectors())?;
        let metric = match key.class.as_deref() {
            // The only default class is `vector_l2_ops` of `ivfflat`.
            None | Some("vector_l2_ops" | "halfvec_l2_ops") => Metric::L2,
            Some("vector_ip_ops" | "halfvec_ip_ops") => Metric::InnerProduct,
            Some("vector_cosine_ops" | "halfvec_cosine_ops") => Metric::Cosine,
            Some(_) => return None,
        };
        let (column, ty) = match &key.part {
            KeyPart::Column(id) => table.column(*id).map(|column| (column, column.ty))?,
            KeyPart::Expression { sql, ty } => (column_under_cast(table, sql)?, *ty),
        };
        let (SqlType::Vector(kind, declared), SqlType::Vector(_, Some(dimensions))) = (column.ty, ty) else { return None };
        let has_codes = kind != VectorKind::Sparse && !column.is_virtual && declared.is_none_or(|declared| declared == dimensions);
        has_codes.then_some(VectorIndex { column: column.id, kind, dimensions, metric })
    }

    /// Returns the parameters of a `bm25` index, or `None` for another method and if `text_config` cannot be read.
    pub fn text_index(&self) -> Option<TextIndex> {
        if self.method != IndexMethod::Bm25 {
            return None;
        }
        let stored = self.option(TEXT_CONFIG)?;
        let config: u32 = match stored.strip_suffix(CONFIG_CAST) {
            Some(oid) => oid.parse().ok()?,
            None => builtin_configurations().find(|(_, name)| *name == stored)?.0,
        };
        let number = |name: &str| self.option(name).and_then(|value| value.trim().parse::<f32>().ok());
        Some(TextIndex { config, k1: number("k1").unwrap_or(K1_DEFAULT), b: number("b").unwrap_or(B_DEFAULT) })
    }

    /// Returns the stored value of a storage parameter.
    pub fn option(&self, name: &str) -> Option<&str> {
        self.options.iter().find(|(known, _)| known == name).map(|(_, value)| value.as_str())
    }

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

/// Returns the column of which a stored expression is a single cast.
fn column_under_cast<'t>(table: &'t TableDef, sql: &str) -> Option<&'t ColumnDef> {
    let name = name_under_cast(sql)?;
    table.columns.iter().find(|column| column.name == name)
}

/// Returns the name in a stored expression of the form `"name"::type(n)`. The binder prints stored expressions, always with quotes around
/// a name, and prints them again when a column is renamed.
fn name_under_cast(sql: &str) -> Option<String> {
    let (name, ty) = sql.strip_prefix('"')?.rsplit_once("\"::")?;
    let is_type = ty.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"()".contains(&byte));
    (is_type && !name.replace("\"\"", "").contains('"')).then(|| name.replace("\"\"", "\""))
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

#[cfg(test)]
mod tests {
    use super::{IndexForm, IndexMethod, TEXT_CONFIG, TextIndex, builtin_configurations, name_under_cast};

    #[test]
    fn the_parameters_of_a_bm25_index_read_back() {
        for config in builtin_configurations().map(|(oid, _)| oid).chain([20_000]) {
            let mut form = IndexForm { method: IndexMethod::Bm25, ..IndexForm::over(&[]) };
            assert_eq!(form.text_index(), None);
            form.options.push((TEXT_CONFIG.into(), TextIndex::stored_config(config)));
            assert_eq!(form.text_index(), Some(TextIndex { config, k1: 1.2, b: 0.75 }));
            form.options.push(("k1".into(), " 2".into()));
            form.options.push(("b".into(), "0".into()));
            assert_eq!(form.text_index(), Some(TextIndex { config, k1: 2.0, b: 0.0 }));
            form.method = IndexMethod::Gin;
            assert_eq!(form.text_index(), None);
        }
    }

    #[test]
    fn only_a_single_cast_of_a_column_has_a_name() {
        assert_eq!(name_under_cast(r#""v"::halfvec(1536)"#).as_deref(), Some("v"));
        assert_eq!(name_under_cast(r#""a""::b"::vector(3)"#).as_deref(), Some(r#"a"::b"#));
        assert_eq!(name_under_cast(r#""v"::vector(3)::halfvec(3)"#), None);
        assert_eq!(name_under_cast(r#""v" + "w"::vector(3)"#), None);
        assert_eq!(name_under_cast(r#""v"::vector(3) + "w""#), None);
        assert_eq!(name_under_cast(r#"l2_normalize("v")::vector(3)"#), None);
    }
}
