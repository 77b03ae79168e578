//! Equality, order and hash of single values. They agree with the keys that Arrow compares.

use std::cmp::Ordering;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use arrow::array::{Array, AsArray, BinaryViewArray, make_comparator};
use arrow::compute::SortOptions;
use quire_error::{SqlError, sqlstate};
use quire_types::{Catalog, KeyKind, KeyRule, SqlType, range_bytes};

use super::RowValue;
use super::rows::type_of;
use crate::exact::{self, ShortNumeric};
use crate::interval::comparison_key;
use crate::invalid_enum_label;
use crate::keys::{canonical_array, compared_keys};

impl RowValue {
    /// Whether values of a type can be compared directly, without [`RowValue::key`]. The order of `RowValue` compares numbers and intervals
    /// by magnitude, and NULL equals NULL and sorts last.
    #[inline]
    pub fn is_own_key(ty: SqlType, kind: KeyKind) -> bool {
        matches!(ty.key_rule(kind), KeyRule::Value | KeyRule::Number | KeyRule::Interval)
    }

    /// Returns the value's sort key, which compares with other keys as PostgreSQL compares values of the type.
    pub fn key(&self, ty: SqlType, catalog: &Arc<Catalog>) -> Result<RowValue, SqlError> {
        Ok(match ty.key_rule(KeyKind::Order) {
            _ if self.is_null() => RowValue::Null,
            KeyRule::Elements(element) => self.array_key(element, catalog)?,
            KeyRule::Fields(_) => self.row_key(ty, catalog)?,
            KeyRule::Derived if ty == SqlType::Bpchar => self.without_blanks(),
            KeyRule::Value | KeyRule::Number | KeyRule::Interval => self.clone(),
            // The binder decides whether `json` may be compared.
            KeyRule::Incomparable if ty == SqlType::Json => self.clone(),
            KeyRule::Label(id) => {
                let label = self.as_str().unwrap_or_default();
                let place = catalog.types.get(id).and_then(|def| def.labels().iter().position(|known| known == label));
                RowValue::Int(place.ok_or_else(|| invalid_enum_label(label))? as i64)
            }
            KeyRule::Bounds => {
                let bytes = range_bytes(&canonical_array(&self.to_array(ty)?)).ok_or_else(|| SqlError::internal("a range has no bytes"))?;
                RowValue::Other(Arc::new(BinaryViewArray::from(&bytes)), 0)
            }
            KeyRule::Derived => RowValue::from_array(&compared_keys(&self.to_array(ty)?, ty), 0, SqlType::Bytea),
            KeyRule::Incomparable => {
                return Err(SqlError::new(
                    sqlstate::UNDEFINED_FUNCTION,
                    format!("could not identify a comparison function for type {}", ty.name()),
                ));
            }
        })
    }

    /// Removes trailing blanks from a text value. Returns other values unchanged.
    pub fn without_blanks(&self) -> RowValue {
        match self {
            RowValue::Text(text) if text.as_bytes().ends_with(b" ") => RowValue::text(text.as_str().trim_end_matches(' ')),
            _ => self.clone(),
        }
    }

    /// Returns the sort key of an array: its elements, then the number of dimensions, their lengths, and their lower bounds.
    fn array_key(&self, element: SqlType, catalog: &Arc<Catalog>) -> Result<RowValue, SqlError> {
        let (shape, mut elements) = (self.shape(), self.elements(element));
        if !RowValue::is_own_key(element, KeyKind::Order) {
            elements = Arc::new(elements.iter().map(|value| value.key(element, catalog)).collect::<Result<_, _>>()?);
        }
        let dimensions = shape.dimensions();
        let mut key = vec![RowValue::List(elements), RowValue::Int(dimensions.len() as i64)];
        key.extend(dimensions.iter().map(|dimension| RowValue::Int(dimension.length.into())));
        key.extend(dimensions.iter().map(|dimension| RowValue::Int(dimension.first.into())));
        Ok(RowValue::list(key))
    }

    fn row_key(&self, ty: SqlType, catalog: &Arc<Catalog>) -> Result<RowValue, SqlError> {
        let types: Vec<SqlType> = match (self, ty) {
            (RowValue::Other(rows, _), _) => rows.as_struct().fields().iter().map(|field| type_of(field)).collect(),
            (_, SqlType::Composite(id)) if let Some(attributes) = catalog.attributes(id) => {
                attributes.iter().filter(|attribute| !attribute.is_dropped).map(|attribute| attribute.ty).collect()
            }
            _ => vec![],
        };
        let keys = self.fields(ty, catalog)?.into_iter().zip(types).map(|(field, ty)| field.key(ty, catalog));
        keys.collect::<Result<_, _>>().map(RowValue::list)
    }

    /// Returns a number as a stored numeric with the smallest scale, or `None` if the value is not a number.
    fn canonical_number(&self) -> Option<Vec<u8>> {
        let (mut bytes, mut canonical) = (vec![], vec![]);
        self.write_exact(&mut bytes)?;
        exact::canonical(&bytes, &mut canonical);
        Some(canonical)
    }

    fn rank(&self) -> u8 {
        match self {
            RowValue::Bool(_) => 0,
            RowValue::Text(_) => 1,
            RowValue::Float(_) => 2,
            RowValue::List(_) => 3,
            RowValue::Int(_) | RowValue::Decimal(..) => 4,
            RowValue::Other(..) => 5,
            RowValue::Null => 6,
        }
    }

    fn cmp_rare(&self, other: &RowValue) -> Ordering {
        use RowValue::{Bool, Float, List, Null, Other};
        match (self, other) {
            (Null, _) | (_, Null) => self.is_null().cmp(&other.is_null()),
            (Bool(left), Bool(right)) => left.cmp(right),
            (Float(left), Float(right)) => left.partial_cmp(right).unwrap_or_else(|| left.is_nan().cmp(&right.is_nan())),
            (List(left), List(right)) => left.cmp(right),
            _ if let Some(difference) = self.as_short().and_then(|left| left.subtract(other.as_short()?)) => difference.unscaled.cmp(&0),
            _ if let Some((left, right)) = self.canonical_number().zip(other.canonical_number()) => left.cmp(&right),
            _ if let Some((left, right)) = self.as_bytes().zip(other.as_bytes()) => left.cmp(right),
            _ if let Some((left, right)) = self.as_interval().zip(other.as_interval()) => comparison_key(left).cmp(&comparison_key(right)),
            (Other(left, at), Other(right, row)) => match make_comparator(left, right, SortOptions::default()) {
                Ok(compare) => compare(*at, *row),
                Err(_) => left.data_type().cmp(right.data_type()),
            },
            _ => self.rank().cmp(&other.rank()),
        }
    }

    fn hash_rare(&self, mut state: &mut dyn Hasher) {
        match self {
            RowValue::Bool(truth) => state.write_u8((*truth).into()),
            RowValue::Float(number) => state.write_u64(if number.is_nan() { u64::MAX } else { (number + 0.0).to_bits() }),
            RowValue::List(elements) => elements.iter().for_each(|element| element.hash(&mut state)),
            _ if let Some(digits) = self.as_short().and_then(fewest_digits) => state.write_i64(digits),
            _ if let Some(bytes) = self.canonical_number() => match ShortNumeric::read(&bytes).and_then(fewest_digits) {
                Some(digits) => state.write_i64(digits),
                None => state.write(&bytes),
            },
            _ if let Some(span) = self.as_interval() => state.write_i128(comparison_key(span)),
            _ => state.write(self.as_bytes().unwrap_or_default()),
        }
    }
}

/// Returns a decimal's unscaled digits without trailing fractional zeros, if they fit into 64 bits.
fn fewest_digits(number: ShortNumeric) -> Option<i64> {
    let (mut digits, mut scale) = (i64::try_from(number.unscaled).ok()?, number.scale);
    while scale > 0 && digits != 0 && digits % 10 == 0 {
        (digits, scale) = (digits / 10, scale - 1);
    }
    Some(digits)
}

impl Ord for RowValue {
    #[inline]
    fn cmp(&self, other: &RowValue) -> Ordering {
        match (self, other) {
            (RowValue::Int(left), RowValue::Int(right)) => left.cmp(right),
            (RowValue::Text(left), RowValue::Text(right)) => left.as_bytes().cmp(right.as_bytes()),
            (RowValue::Decimal(left, scale), RowValue::Decimal(right, other_scale)) if scale == other_scale => left.cmp(right),
            _ => self.cmp_rare(other),
        }
    }
}

impl PartialOrd for RowValue {
    #[inline]
    fn partial_cmp(&self, other: &RowValue) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for RowValue {
    #[inline]
    fn eq(&self, other: &RowValue) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for RowValue {}

impl Hash for RowValue {
    #[inline]
    fn hash<H: Hasher>(&self, state: &mut H) {
        match self {
            RowValue::Int(number) => state.write_i64(*number),
            RowValue::Text(text) => state.write(text.as_bytes()),
            _ => self.hash_rare(state),
        }
    }
}
