//! A table's partition bounds: finds the partition of a key, and checks new bounds for overlaps.

use std::cmp::Ordering;
use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, BinaryViewArray, new_null_array};
use arrow::datatypes::{DataType, Date32Type, Int16Type, Int32Type, Int64Type, TimestampMicrosecondType};
use arrow::row::{OwnedRow, Row, RowConverter, Rows, SortField};
use parking_lot::Mutex;
use quire_error::SqlError;
use quire_types::{
    Catalog, Collation, ColumnDef, ColumnId, Datum, IndexKey, KeyPart, PartitionBound, PartitionKey, PartitionStrategy, RangeEnd, SqlType,
    TableDef, TableId,
};
use quire_values::collation::Collator;
use quire_values::hash_bytes;
use quire_values::keys::{canonical_array, canonical_values};

/// The seed of PostgreSQL's hash of a partition key.
const HASH_SEED: u64 = 0x7A5B_2236_7996_DCFD;

/// The most tables whose parsed partition bounds are cached. A full cache is cleared, so it must hold thousands of partitions that are
/// partitioned themselves.
const KNOWN_MAX: usize = 16_384;

/// A cache of parsed partition bounds, by table definition. A table gets a new definition whenever a partition is added or removed.
#[derive(Default)]
pub struct PartitionsCache(Mutex<HashMap<TableId, (Arc<TableDef>, Arc<Partitions>)>>);

impl PartitionsCache {
    pub fn of(&self, table: &Arc<TableDef>, catalog: &Catalog) -> Result<Arc<Partitions>, SqlError> {
        if let Some((_, known)) = self.0.lock().get(&table.id).filter(|(of, _)| Arc::ptr_eq(of, table)) {
            return Ok(known.clone());
        }
        let made = Arc::new(Partitions::of(table, catalog)?);
        let mut known = self.0.lock();
        if known.len() >= KNOWN_MAX {
            known.clear();
        }
        known.insert(table.id, (table.clone(), made.clone()));
        Ok(made)
    }
}

/// The partitions of one table.
pub struct Partitions {
    key: PartitionKey,
    types: Vec<SqlType>,
    /// The converter to comparable bytes for each part of the partition key.
    converters: Vec<RowConverter>,
    bounds: Bounds,
    default: Option<TableId>,
    /// The position of each range partition in `bounds`.
    range_places: HashMap<TableId, usize>,
    /// The values of each list partition, without NULL.
    listed: HashMap<TableId, Vec<OwnedRow>>,
}

enum Bounds {
    /// Range bounds, sorted by their lower ends.
    Ranges(Vec<Range>),
    Values(HashMap<OwnedRow, TableId>),
    /// Hash bounds: the modulus and remainder of each partition, ascending.
    Hashes(Vec<(u32, u32, TableId)>),
}

struct Range {
    from: Vec<End>,
    to: Vec<End>,
    child: TableId,
}

/// One end of a range bound in one part of the partition key. The variants are in ascending order.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum End {
    Min,
    Value(OwnedRow),
    Max,
}

/// How a condition compares a column with a constant.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Comparison {
    Less,
    AtMost,
    Equal,
    AtLeast,
    Greater,
}

impl Partitions {
    pub fn of(table: &TableDef, catalog: &Catalog) -> Result<Partitions, SqlError> {
        let Some(key) = table.inheritance.key.clone() else {
            return Err(SqlError::internal(format!("table \"{}\" has no partitions", table.name)));
        };
        let types: Vec<SqlType> = key.parts.iter().map(|part| part_type(table, &part.part)).collect();
        let compared = |(part, ty): (&IndexKey, &SqlType)| if rules_of(part).is_some() { DataType::BinaryView } else { ty.arrow() };
        let converters = key.parts.iter().zip(&types).map(|pair| RowConverter::new(vec![SortField::new(compared(pair))]));
        let converters = converters.collect::<Result<_, _>>();
        let bounds = match key.strategy {
            PartitionStrategy::Range => Bounds::Ranges(vec![]),
            PartitionStrategy::List => Bounds::Values(HashMap::new()),
            PartitionStrategy::Hash => Bounds::Hashes(vec![]),
        };
        let mut partitions = Partitions {
            key,
            types,
            converters: converters.map_err(arrow_error)?,
            bounds,
            default: None,
            range_places: HashMap::new(),
            listed: HashMap::new(),
        };
        for child in catalog.children(table) {
            if let Some(bound) = &child.inheritance.bound {
                partitions.add(bound, child.id)?;
            }
        }
        if let Bounds::Ranges(ranges) = &partitions.bounds {
            partitions.range_places = ranges.iter().enumerate().map(|(place, range)| (range.child, place)).collect();
        }
        Ok(partitions)
    }

    #[inline]
    pub fn strategy(&self) -> PartitionStrategy {
        self.key.strategy
    }

    /// Returns the types of the partition key's parts.
    #[inline]
    pub fn types(&self) -> &[SqlType] {
        &self.types
    }

    /// Returns the columns of the partition key, or `None` if it contains an expression.
    #[inline]
    pub fn columns(&self) -> Option<Vec<ColumnId>> {
        let column = |part: &KeyPart| if let KeyPart::Column(id) = part { Some(*id) } else { None };
        self.key.parts.iter().map(|part| column(&part.part)).collect()
    }

    /// Returns the linguistic collation by which a part of the partition key is compared, or `None` if bytes are compared.
    pub(crate) fn rules(&self, part: usize) -> Option<&Collation> {
        rules_of(&self.key.parts[part]).filter(|_| self.key.strategy != PartitionStrategy::Hash)
    }

    /// Converts values of a partition key's part to comparable bytes. For a collated part, the values are texts or their sort keys.
    fn compared(&self, part: usize, values: &ArrayRef) -> Result<Rows, SqlError> {
        let values: ArrayRef = match self.rules(part).zip(values.as_string_view_opt()) {
            Some((rules, texts)) => {
                let (collator, has_blanks) = (Collator::of(rules)?, matches!(self.types[part], SqlType::Char(_) | SqlType::Bpchar));
                let key = |text: &str| collator.key(if has_blanks { text.trim_end_matches(' ') } else { text });
                Arc::new(texts.iter().map(|text| text.map(key)).collect::<BinaryViewArray>())
            }
            None if self.types[part] == SqlType::Bpchar && self.rules(part).is_none() => canonical_values(values, SqlType::Bpchar),
            None => canonical_array(values),
        };
        self.converters[part].convert_columns(&[values]).map_err(arrow_error)
    }

    fn add(&mut self, bound: &PartitionBound, child: TableId) -> Result<(), SqlError> {
        match (bound, &mut self.bounds) {
            (PartitionBound::Default, _) => self.default = Some(child),
            (PartitionBound::Range { from, to }, _) => {
                let range = Range { from: self.ends(from)?, to: self.ends(to)?, child };
                let Bounds::Ranges(ranges) = &mut self.bounds else { return Err(inconsistent()) };
                let place = ranges.partition_point(|other| other.from < range.from);
                ranges.insert(place, range);
            }
            (PartitionBound::In(values), _) => {
                for datum in values {
                    let value = self.value(0, datum.as_ref())?;
                    if datum.is_some() {
                        self.listed.entry(child).or_default().push(value.clone());
                    }
                    let Bounds::Values(all) = &mut self.bounds else { return Err(inconsistent()) };
                    all.insert(value, child);
                }
            }
            (PartitionBound::Hash { modulus, remainder }, Bounds::Hashes(all)) => {
                let bound = (*modulus, *remainder, child);
                all.insert(all.partition_point(|other| *other < bound), bound);
            }
            (PartitionBound::Hash { .. }, _) => return Err(inconsistent()),
        }
        Ok(())
    }

    fn value(&self, part: usize, datum: Option<&Datum>) -> Result<OwnedRow, SqlError> {
        Ok(self.compared(part, &array_of(self.types[part], datum)?)?.row(0).owned())
    }

    fn ends(&self, ends: &[RangeEnd]) -> Result<Vec<End>, SqlError> {
        let mut made = vec![];
        for (part, end) in ends.iter().enumerate() {
            made.push(match end {
                RangeEnd::Min => End::Min,
                RangeEnd::Value(datum) => End::Value(self.value(part, Some(datum))?),
                RangeEnd::Max => End::Max,
            });
            // What comes behind says nothing more.
            if !matches!(end, RangeEnd::Value(_)) {
                break;
            }
        }
        Ok(made)
    }

    /// Returns the partition to which each key belongs, if any. `keys` has an array for each part of the key.
    pub fn find(&self, keys: &[ArrayRef]) -> Result<Vec<Option<TableId>>, SqlError> {
        let rows = keys.first().map_or(0, |part| part.len());
        if let Bounds::Hashes(all) = &self.bounds {
            return (0..rows).map(|row| Ok(by_hash(all, hash_of(keys, &self.types, row)?).or(self.default))).collect();
        }
        let parts: Vec<Rows> = keys.iter().enumerate().map(|(part, values)| self.compared(part, values)).collect::<Result<_, _>>()?;
        let find = |row: usize| match &self.bounds {
            Bounds::Ranges(_) if keys.iter().any(|part| part.is_null(row)) => None,
            Bounds::Ranges(ranges) => {
                let key: Vec<Row<'_>> = parts.iter().map(|part| part.row(row)).collect();
                let after = ranges.partition_point(|range| compare(&range.from, &key) != Ordering::Greater);
                let range = ranges.get(after.checked_sub(1)?)?;
                (compare(&range.to, &key) == Ordering::Greater).then_some(range.child)
            }
            Bounds::Values(all) => all.get(&parts[0].row(row).owned()).copied(),
            Bounds::Hashes(_) => None,
        };
        Ok((0..rows).map(|row| find(row).or(self.default)).collect())
    }

    /// Returns the partitions that may have rows whose first key part equals the one value in `value`. `None` means all.
    pub fn with_value(&self, value: &ArrayRef) -> Result<Option<Vec<TableId>>, SqlError> {
        if self.types.len() > 1 {
            return self.between(Some(value), Some(value));
        }
        Ok(Some(self.find(std::slice::from_ref(value))?.into_iter().flatten().collect()))
    }

    /// Returns the partitions that may have rows whose first key part lies between two values, both included. `None` means all. Texts are
    /// compared by their bytes.
    pub fn between(&self, low: Option<&ArrayRef>, high: Option<&ArrayRef>) -> Result<Option<Vec<TableId>>, SqlError> {
        let Bounds::Ranges(ranges) = &self.bounds else { return Ok(None) };
        if self.rules(0).is_some() {
            return Ok(None);
        }
        let end = |value: Option<&ArrayRef>, open: End| match value {
            Some(value) => self.compared(0, value).map(|rows| End::Value(rows.row(0).owned())),
            None => Ok(open),
        };
        let low = end(low, End::Min)?;
        let high = end(high, End::Max)?;
        let from = ranges.partition_point(|range| range.to[0] < low);
        let within = ranges[from..].iter().take_while(|range| range.from[0] <= high);
        Ok(Some(within.map(|range| range.child).chain(self.default).collect()))
    }

    /// Returns an existing partition whose bound overlaps a new bound.
    pub fn overlapping_partition(&self, bound: &PartitionBound) -> Result<Option<TableId>, SqlError> {
        Ok(match (bound, &self.bounds) {
            (PartitionBound::Default, _) => self.default,
            (PartitionBound::Range { from, to }, Bounds::Ranges(ranges)) => {
                let (from, to) = (self.ends(from)?, self.ends(to)?);
                ranges.iter().find(|range| range.from < to && from < range.to).map(|range| range.child)
            }
            (PartitionBound::In(values), Bounds::Values(all)) => {
                for value in values {
                    if let Some(child) = all.get(&self.value(0, value.as_ref())?) {
                        return Ok(Some(*child));
                    }
                }
                None
            }
            (PartitionBound::Hash { modulus, remainder }, Bounds::Hashes(all)) => {
                let meets = |(other, rest, _): &&(u32, u32, TableId)| remainder % modulus.min(other) == rest % modulus.min(other);
                all.iter().find(meets).map(|(.., child)| *child)
            }
            _ => return Err(inconsistent()),
        })
    }

    /// Whether a range bound is empty: its upper end is not above its lower end.
    pub fn is_empty(&self, bound: &PartitionBound) -> Result<bool, SqlError> {
        match bound {
            PartitionBound::Range { from, to } => Ok(self.ends(from)? >= self.ends(to)?),
            _ => Ok(false),
        }
    }

    /// Returns the modulus of each hash partition.
    pub fn moduli(&self) -> Vec<(u32, TableId)> {
        match &self.bounds {
            Bounds::Hashes(all) => all.iter().map(|(modulus, _, child)| (*modulus, *child)).collect(),
            _ => vec![],
        }
    }

    /// The partitions in the order of their bounds, the default one last.
    pub fn in_order(&self) -> Vec<TableId> {
        let mut found: Vec<TableId> = vec![];
        let mut seen = HashSet::new();
        let mut add = |child: TableId| {
            if seen.insert(child) {
                found.push(child);
            }
        };
        match &self.bounds {
            Bounds::Ranges(ranges) => ranges.iter().for_each(|range| add(range.child)),
            Bounds::Values(all) => {
                // NULL is in the last of them.
                let null = self.value(0, None).ok();
                let mut values: Vec<(bool, &OwnedRow, TableId)> =
                    all.iter().map(|(value, child)| (Some(value) == null.as_ref(), value, *child)).collect();
                values.sort();
                values.into_iter().for_each(|(.., child)| add(child));
            }
            Bounds::Hashes(all) => all.iter().for_each(|(.., child)| add(*child)),
        }
        self.default.into_iter().for_each(add);
        found
    }

    /// Returns those of some partitions that may have rows whose first key part satisfies `comparison` with `value`, where texts are
    /// compared by their bytes.
    pub fn matching(&self, children: &[TableId], comparison: Comparison, value: &ArrayRef) -> Result<Vec<TableId>, SqlError> {
        if comparison == Comparison::Equal {
            return Ok(self.with_value(value)?.unwrap_or_else(|| children.to_vec()));
        }
        let has_same_order = self.rules(0).is_none() && can_be_part(self.types[0], PartitionStrategy::Range);
        let mut found = vec![];
        for child in children {
            if !has_same_order || self.may_have(*child, comparison, value)? {
                found.push(*child);
            }
        }
        Ok(found)
    }

    /// Whether a partition may have rows whose first key part satisfies `comparison` with `value`. True if the bounds cannot decide.
    pub(crate) fn may_have(&self, child: TableId, comparison: Comparison, value: &ArrayRef) -> Result<bool, SqlError> {
        if self.default == Some(child) || self.key.strategy == PartitionStrategy::Hash {
            return Ok(true);
        }
        let value = self.compared(0, value)?.row(0).owned();
        Ok(match &self.bounds {
            Bounds::Ranges(ranges) => self.range_places.get(&child).is_some_and(|place| {
                let range = &ranges[*place];
                let (Some(first), Some(last)) = (range.from.first(), range.to.first()) else { return true };
                let value = End::Value(value.clone());
                // The end itself has rows where more parts of the key follow.
                let ends_before = if range.to.len() > 1 { *last < value } else { *last <= value };
                match comparison {
                    Comparison::Less => *first < value,
                    Comparison::AtMost => *first <= value,
                    Comparison::Equal => *first <= value && !ends_before,
                    Comparison::AtLeast => !ends_before,
                    Comparison::Greater => *last > value,
                }
            }),
            Bounds::Values(_) => self.listed.get(&child).into_iter().flatten().any(|other| match comparison {
                Comparison::Less => *other < value,
                Comparison::AtMost => *other <= value,
                Comparison::Equal => *other == value,
                Comparison::AtLeast => *other >= value,
                Comparison::Greater => *other > value,
            }),
            Bounds::Hashes(_) => true,
        })
    }
}

fn rules_of(part: &IndexKey) -> Option<&Collation> {
    part.collation.as_ref().filter(|collation| collation.is_linguistic())
}

/// Returns the type of a column or expression in a key.
pub fn part_type(table: &TableDef, part: &KeyPart) -> SqlType {
    match part {
        KeyPart::Column(id) => table.column(*id).map_or(SqlType::Text, |column| column.ty),
        KeyPart::Expression { ty, .. } => *ty,
    }
}

/// Whether a type can be part of a partition key. Hash partitioning requires that Quire implements PostgreSQL's hash for the type.
pub fn can_be_part(ty: SqlType, strategy: PartitionStrategy) -> bool {
    match strategy {
        _ if ty == SqlType::Bpchar => true,
        PartitionStrategy::Hash => is_hashed(ty),
        // Enums and composites are kept in bytes that say nothing of their order.
        PartitionStrategy::Range if matches!(ty, SqlType::Enum(_) | SqlType::Composite(_)) => false,
        _ => !ty.has_own_order() && !matches!(ty, SqlType::Interval | SqlType::Array(_) | SqlType::Range(_) | SqlType::Multirange(_)),
    }
}

fn is_hashed(ty: SqlType) -> bool {
    matches!(
        ty,
        SqlType::Bool
            | SqlType::Int2
            | SqlType::Int4
            | SqlType::Int8
            | SqlType::Date
            | SqlType::Time
            | SqlType::Timestamp
            | SqlType::Timestamptz
            | SqlType::Text
            | SqlType::Varchar(_)
            | SqlType::Char(_)
            | SqlType::Uuid
            | SqlType::Bytea
    )
}

/// Builds a one-row array from a stored value, or a null for `None`.
pub fn array_of(ty: SqlType, datum: Option<&Datum>) -> Result<ArrayRef, SqlError> {
    let Some(datum) = datum else { return Ok(new_null_array(&ty.arrow(), 1)) };
    let column = ColumnDef { missing: Some(datum.clone()), ..ColumnDef::new(ColumnId(0), "", ty) };
    quire_segment::missing_values(&column, 1).map_err(|error| SqlError::internal(error.to_string()))
}

fn compare(ends: &[End], key: &[Row<'_>]) -> Ordering {
    for (end, value) in ends.iter().zip(key) {
        match end {
            End::Min => return Ordering::Less,
            End::Max => return Ordering::Greater,
            End::Value(end) => match end.row().cmp(value) {
                Ordering::Equal => {}
                unequal => return unequal,
            },
        }
    }
    Ordering::Equal
}

/// Searches sorted hash bounds once for each modulus. Each modulus divides the next, so there are few.
fn by_hash(mut all: &[(u32, u32, TableId)], hash: u64) -> Option<TableId> {
    while let Some(&(modulus, ..)) = all.first() {
        let (same, larger) = all.split_at(all.partition_point(|bound| bound.0 == modulus));
        if let Ok(place) = same.binary_search_by_key(&(hash % u64::from(modulus)), |bound| u64::from(bound.1)) {
            return Some(same[place].2);
        }
        all = larger;
    }
    None
}

/// Hashes a row's partition key as PostgreSQL's `compute_partition_hash_value` does, so that a dumped partition has the same rows in Quire.
fn hash_of(keys: &[ArrayRef], types: &[SqlType], row: usize) -> Result<u64, SqlError> {
    let mut hash = 0u64;
    for (part, ty) in keys.iter().zip(types).filter(|(part, _)| part.is_valid(row)) {
        let own = hash_value(part, *ty, row)?;
        hash ^= own.wrapping_add(0x49A0_F4DD_15E5_A8E3).wrapping_add(hash << 54).wrapping_add(hash >> 7);
    }
    Ok(hash)
}

fn hash_value(values: &ArrayRef, ty: SqlType, row: usize) -> Result<u64, SqlError> {
    let word = |value: i32| hash_bytes(&value.to_le_bytes(), HASH_SEED);
    // A value that fits an integer has the hash of that.
    let long = |value: i64| {
        let (low, high) = (value as u32, (value >> 32) as u32);
        hash_bytes(&(low ^ if value >= 0 { high } else { !high }).to_le_bytes(), HASH_SEED)
    };
    Ok(match values.data_type() {
        DataType::Boolean => word(i32::from(values.as_boolean().value(row))),
        DataType::Int16 => word(values.as_primitive::<Int16Type>().value(row).into()),
        DataType::Int32 => word(values.as_primitive::<Int32Type>().value(row)),
        DataType::Date32 => word(values.as_primitive::<Date32Type>().value(row) - DAYS_TO_2000),
        DataType::Int64 => long(values.as_primitive::<Int64Type>().value(row)),
        DataType::Time64(_) => long(values.as_primitive::<arrow::datatypes::Time64MicrosecondType>().value(row)),
        DataType::Timestamp(..) => {
            long(values.as_primitive::<TimestampMicrosecondType>().value(row) - i64::from(DAYS_TO_2000) * 86_400_000_000)
        }
        DataType::Utf8View if ty == SqlType::Uuid => {
            let digits: String = values.as_string_view().value(row).chars().filter(char::is_ascii_hexdigit).collect();
            let uuid = u128::from_str_radix(&digits, 16).map_err(|_| inconsistent())?;
            hash_bytes(&uuid.to_be_bytes(), HASH_SEED)
        }
        DataType::Utf8View => {
            let text = values.as_string_view().value(row);
            let text = if matches!(ty, SqlType::Char(_) | SqlType::Bpchar) { text.trim_end_matches(' ') } else { text };
            hash_bytes(text.as_bytes(), HASH_SEED)
        }
        DataType::BinaryView => hash_bytes(values.as_binary_view().value(row), HASH_SEED),
        DataType::FixedSizeBinary(_) => hash_bytes(values.as_fixed_size_binary().value(row), HASH_SEED),
        _ => return Err(inconsistent()),
    })
}

/// The days from 1970-01-01 to 2000-01-01, from which PostgreSQL counts days.
const DAYS_TO_2000: i32 = 10_957;

fn inconsistent() -> SqlError {
    SqlError::internal("a partition's bound is none of its table's")
}

fn arrow_error(error: arrow::error::ArrowError) -> SqlError {
    SqlError::internal(format!("cannot compare keys of partitions: {error}"))
}
