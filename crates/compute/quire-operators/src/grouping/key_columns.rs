//! Columnar storage for the group keys of a hash table.

use std::sync::Arc;

use arrow::array::{
    Array, ArrayData, ArrayRef, AsArray, GenericByteViewArray, GenericByteViewBuilder, MAX_INLINE_VIEW_LEN, UInt32Array, make_array,
};
use arrow::buffer::{BooleanBuffer, Buffer, NullBuffer};
use arrow::compute::{cast, take};
use arrow::datatypes::{ArrowNativeType, BinaryViewType, ByteViewType, DataType, StringViewType};
use datafusion::common::Result;
use datafusion::common::utils::normalize_float_zero;

/// Whether a type has a fixed width and its values are equal exactly when their bits are. Floats have two zeros, so they do not qualify.
pub(super) fn is_fixed(data_type: &DataType) -> bool {
    use DataType::{Date32, Decimal64, Decimal128, Time64, Timestamp};
    data_type.is_integer() || matches!(data_type, Date32 | Time64(_) | Timestamp(..) | Decimal64(..) | Decimal128(..))
}

pub(super) fn is_key(data_type: &DataType) -> bool {
    stored_type(data_type).is_some()
}

/// Returns the type in which group keys of a type are stored, or `None` if it is unsupported.
pub(super) fn stored_type(data_type: &DataType) -> Option<DataType> {
    match data_type {
        DataType::Boolean => Some(DataType::Int8),
        DataType::Float32 | DataType::Float64 => Some(data_type.clone()),
        DataType::Utf8 | DataType::Utf8View => Some(DataType::Utf8View),
        DataType::LargeBinary | DataType::BinaryView | DataType::FixedSizeBinary(_) => Some(DataType::BinaryView),
        _ => is_fixed(data_type).then(|| data_type.clone()),
    }
}

/// Casts group keys to or from their stored type. A negative zero becomes zero, as in DataFusion's hashes.
pub(super) fn converted(keys: &ArrayRef, data_type: &DataType) -> Result<ArrayRef> {
    Ok(match data_type {
        DataType::Float32 | DataType::Float64 => normalize_float_zero(keys),
        _ if keys.data_type() == data_type => keys.clone(),
        DataType::FixedSizeBinary(_) => cast(&cast(keys, &DataType::LargeBinary)?, data_type)?,
        _ => cast(keys, data_type)?,
    })
}

/// Creates an empty key column for a stored type.
pub(super) fn of_type(data_type: &DataType) -> Box<dyn KeyColumn> {
    match (data_type, data_type.primitive_width()) {
        (DataType::Utf8View, _) => Box::new(Views::<StringViewType>::empty()),
        (DataType::BinaryView, _) => Box::new(Views::<BinaryViewType>::empty()),
        (_, Some(1)) => FixedWidthColumn::<i8>::boxed(data_type),
        (_, Some(2)) => FixedWidthColumn::<i16>::boxed(data_type),
        (_, Some(4)) => FixedWidthColumn::<i32>::boxed(data_type),
        (_, Some(8)) => FixedWidthColumn::<i64>::boxed(data_type),
        _ => FixedWidthColumn::<i128>::boxed(data_type),
    }
}

pub(super) trait KeyColumn: Send {
    /// Appends the keys at `rows`, each as a new group.
    fn append(&mut self, keys: &ArrayRef, rows: &[u32]);

    /// Appends to `unequal` those of `rows` whose key differs from their candidate group's. `groups` has an entry for each row of the
    /// batch.
    fn compare(&mut self, keys: &ArrayRef, rows: &[u32], groups: &[usize], unequal: &mut Vec<u32>);

    /// Lets the column keep its input's buffers alive instead of copying long keys, until its keys are taken.
    fn share_buffers(&mut self) {}

    /// Takes the keys of all groups.
    fn take(&mut self) -> Result<ArrayRef>;

    fn bytes(&self) -> usize;
}

struct FixedWidthColumn<T> {
    data_type: DataType,
    values: Vec<T>,
    /// The null flag of each group's key, up to the last NULL.
    is_null: Vec<bool>,
}

impl<T: ArrowNativeType> FixedWidthColumn<T> {
    fn boxed(data_type: &DataType) -> Box<dyn KeyColumn> {
        Box::new(FixedWidthColumn::<T> { data_type: data_type.clone(), values: vec![], is_null: vec![] })
    }
}

impl<T: ArrowNativeType> KeyColumn for FixedWidthColumn<T> {
    fn append(&mut self, keys: &ArrayRef, rows: &[u32]) {
        let data = keys.to_data();
        if let Some(nulls) = data.nulls() {
            for (at, row) in rows.iter().enumerate() {
                if nulls.is_null(*row as usize) {
                    self.is_null.resize(self.values.len() + at, false);
                    self.is_null.push(true);
                }
            }
        }
        let values = data.buffer::<T>(0);
        self.values.extend(rows.iter().map(|row| values[*row as usize]));
    }

    fn compare(&mut self, keys: &ArrayRef, rows: &[u32], groups: &[usize], unequal: &mut Vec<u32>) {
        let data = keys.to_data();
        let (values, stored, nulls) = (data.buffer::<T>(0), self.values.as_slice(), data.nulls());
        let has_nulls = nulls.is_some() || !self.is_null.is_empty();
        for &row in rows {
            let group = groups[row as usize];
            let mut is_equal = values[row as usize] == stored[group];
            if has_nulls {
                let is_null = nulls.is_some_and(|nulls| nulls.is_null(row as usize));
                is_equal = (is_equal | is_null) & (is_null == (self.is_null.get(group) == Some(&true)));
            }
            if !is_equal {
                unequal.push(row);
            }
        }
    }

    fn take(&mut self) -> Result<ArrayRef> {
        let (values, is_null) = (std::mem::take(&mut self.values), std::mem::take(&mut self.is_null));
        let valid = || BooleanBuffer::collect_bool(values.len(), |group| is_null.get(group) != Some(&true));
        let data =
            ArrayData::builder(self.data_type.clone()).len(values.len()).nulls((!is_null.is_empty()).then(|| NullBuffer::new(valid())));
        Ok(make_array(data.add_buffer(Buffer::from_vec(values)).build()?))
    }

    fn bytes(&self) -> usize {
        self.values.capacity() * size_of::<T>() + self.is_null.capacity()
    }
}

/// A key column of strings or bytes. By default they are copied, so that groups do not keep their input's pages alive.
///
/// The batches from a join's build side, or from one dictionary, all point into the same buffers. A long key with the view that its group
/// was last seen with is then equal to the group's, and its bytes are not read.
struct Views<T: ByteViewType> {
    /// The view that each group's key had in the input, or [`NULL_VIEW`].
    seen: Vec<u128>,
    /// The buffers of the latest batch. They are held so that no other bytes can take their addresses.
    source: Vec<Buffer>,
    /// The first group whose view points into `source`. Only the [`head`] of an earlier group's view has a meaning.
    first_of_source: usize,
    has_long: bool,
    shares_buffers: bool,
    values: GenericByteViewBuilder<T>,
}

/// The value that stands for a NULL group key in place of an Arrow string view. No view of an empty string has these bits.
const NULL_VIEW: u128 = 1 << 127;
/// The number of long group keys that are brought into a core's first cache together, before they are compared.
const PRELOADED_VALUES: usize = 64;
/// The size of the blocks that collect long group keys which arrive a few at a time. Keys that arrive together and are this large, with
/// their views, get their own buffer. So the buffers stay few, and the unused rest of a block is smaller than the keys that follow it.
const BLOCK_BYTES: u32 = 8 << 10;

#[inline]
fn view_at(views: &[u128], nulls: Option<&NullBuffer>, row: usize) -> u128 {
    if nulls.is_some_and(|nulls| nulls.is_null(row)) { NULL_VIEW } else { views[row] }
}

#[inline]
fn is_long(view: u128) -> bool {
    view as u32 > MAX_INLINE_VIEW_LEN
}

/// Returns the comparable part of a string view: all of a short value, or the length and first four bytes of a long one.
#[inline]
fn head(view: u128) -> u128 {
    std::hint::select_unpredictable(is_long(view), u128::from(view as u64), view)
}

/// Copies long keys into a buffer of their own, unless the buffers that they point into take at most half as much memory, as those of a
/// dictionary do. A buffer counts as at least one block, so that the buffers stay few.
pub(super) fn compacted<T: ByteViewType>(keys: &GenericByteViewArray<T>) -> GenericByteViewArray<T> {
    let held: usize = keys.data_buffers().iter().map(|buffer| buffer.capacity().max(buffer.len()).max(BLOCK_BYTES as usize)).sum();
    if 2 * held <= keys.total_buffer_bytes_used() { keys.clone() } else { keys.gc() }
}

impl<T: ByteViewType> Views<T> {
    fn empty() -> Self {
        let values = GenericByteViewBuilder::new().with_fixed_block_size(BLOCK_BYTES);
        Views { seen: vec![], source: vec![], first_of_source: 0, has_long: false, shares_buffers: false, values }
    }

    /// Makes a batch's buffers the source. If they are other buffers than before, the views seen so far no longer identify a long key.
    fn follow(&mut self, buffers: &[Buffer]) {
        if buffers.len() != self.source.len() || !buffers.iter().zip(&self.source).all(|(new, old)| new.ptr_eq(old)) {
            (self.source, self.first_of_source) = (buffers.to_vec(), self.seen.len());
        }
    }
}

impl<T: ByteViewType> KeyColumn for Views<T> {
    fn append(&mut self, keys: &ArrayRef, rows: &[u32]) {
        let keys = keys.as_byte_view::<T>();
        let (views, nulls) = (&keys.views()[..], keys.nulls());
        self.follow(keys.data_buffers());
        let first = self.seen.len();
        self.seen.extend(rows.iter().map(|row| view_at(views, nulls, *row as usize)));
        self.has_long = self.has_long || self.seen[first..].iter().any(|view| is_long(*view));
        let bytes: usize = self.seen[first..].iter().map(|view| size_of::<u128>() + *view as u32 as usize).sum();
        if !self.has_long || bytes >= BLOCK_BYTES as usize {
            // Copying all keys at once moves a short one as its view. The builder would call `memcpy` for each.
            let taken = take(keys, &UInt32Array::from(rows.to_vec()), None).expect("the rows are of these keys");
            let taken = taken.as_byte_view::<T>();
            if self.shares_buffers && self.has_long {
                return self.values.append_array(taken);
            }
            return self.values.append_array(&compacted(taken));
        }
        for (&row, &view) in rows.iter().zip(&self.seen[first..]) {
            if view == NULL_VIEW { self.values.append_null() } else { self.values.append_value(keys.value(row as usize)) }
        }
    }

    fn compare(&mut self, keys: &ArrayRef, rows: &[u32], groups: &[usize], unequal: &mut Vec<u32>) {
        let keys = keys.as_byte_view::<T>();
        let (views, nulls) = (&keys.views()[..], keys.nulls());
        self.follow(keys.data_buffers());
        let (seen, first_of_source) = (self.seen.as_mut_slice(), self.first_of_source);
        // Neither a branch nor the address of a store depends on a group's view here, so the cache misses overlap.
        let unproven = BooleanBuffer::collect_bool(rows.len(), |at| {
            let row = rows[at] as usize;
            let view = view_at(views, nulls, row);
            let group = groups[row];
            (view != seen[group]) | (is_long(view) & (group < first_of_source))
        });
        let mut long = vec![];
        for at in unproven.set_indices() {
            let row = rows[at];
            // Short keys with equal heads have equal views, so they do not get here.
            let has_same_head = head(view_at(views, nulls, row as usize)) == head(seen[groups[row as usize]]);
            if has_same_head { long.push(row) } else { unequal.push(row) }
        }
        let mut stored: Vec<&[u8]> = vec![];
        for rows in long.chunks(PRELOADED_VALUES) {
            stored.clear();
            stored.extend(rows.iter().map(|row| self.values.get_value(groups[*row as usize])));
            // The cache misses of this loop overlap, whereas the comparisons would wait for them one by one.
            std::hint::black_box(stored.iter().fold(0, |bits, value| bits | value[0] | value[value.len() - 1]));
            for (&row, &value) in rows.iter().zip(&stored) {
                let group = groups[row as usize];
                if value != AsRef::<[u8]>::as_ref(keys.value(row as usize)) {
                    unequal.push(row);
                } else if group >= first_of_source {
                    seen[group] = views[row as usize];
                }
            }
        }
    }

    fn share_buffers(&mut self) {
        self.shares_buffers = true;
    }

    fn take(&mut self) -> Result<ArrayRef> {
        Ok(Arc::new(std::mem::replace(self, Self::empty()).values.finish()))
    }

    fn bytes(&self) -> usize {
        self.seen.capacity() * size_of::<u128>() + self.values.allocated_size()
    }
}
