//! Gathers values of a fixed width into a list for each group, by a counting sort that keeps their order.

use std::sync::Arc;

use arrow::array::{Array, ArrayData, ArrayRef, AsArray, ListArray, UInt32Array, make_array};
use arrow::buffer::{BooleanBuffer, Buffer, MutableBuffer, NullBuffer, OffsetBuffer};
use arrow::compute::take;
use arrow::datatypes::{DataType, Field};
use arrow::error::ArrowError;

/// The group of a row that belongs to none. It is beyond all groups, so the check of an index skips it.
const NO_GROUP: u32 = u32::MAX;

/// The values of all groups. They stay in the batches that they came in until they are taken.
pub struct Gatherer {
    value_type: DataType,
    width: usize,
    batches: Vec<Batch>,
    group_count: usize,
    bytes: usize,
}

struct Batch {
    values: ArrayData,
    /// The group of each row.
    groups: Vec<u32>,
    /// Where the values of each row start, if the rows are lists. Otherwise a row is one value.
    offsets: Option<OffsetBuffer<i32>>,
}

impl Gatherer {
    /// Returns `None` unless the values are primitive, and 2 to 16 bytes wide.
    pub fn of(value_type: &DataType) -> Option<Gatherer> {
        let width = value_type.primitive_width().filter(|width| matches!(width, 2 | 4 | 8 | 16))?;
        Some(Gatherer { value_type: value_type.clone(), width, batches: vec![], group_count: 0, bytes: 0 })
    }

    /// Adds each value to its group among `group_count`, except those whose rows are NULL in `skipped`.
    pub fn add_values(&mut self, values: &ArrayRef, groups: &[usize], skipped: Option<&NullBuffer>, group_count: usize) {
        self.add(Batch { values: values.to_data(), groups: narrowed(groups, skipped), offsets: None }, group_count);
    }

    /// Adds the items of each list to its group among `group_count`.
    pub fn add_lists(&mut self, lists: &ListArray, groups: &[usize], group_count: usize) {
        let groups = narrowed(groups, lists.nulls());
        self.add(Batch { values: lists.values().to_data(), groups, offsets: Some(lists.offsets().clone()) }, group_count);
    }

    fn add(&mut self, batch: Batch, group_count: usize) {
        assert!(group_count <= NO_GROUP as usize, "every group is below the one that stands for none");
        assert_eq!(batch.values.data_type().primitive_width(), Some(self.width), "all values have one width");
        self.group_count = self.group_count.max(group_count);
        if batch.groups.iter().any(|group| *group != NO_GROUP) {
            let row_bytes = if batch.offsets.is_some() { 8 } else { 4 };
            self.bytes += size_of::<Batch>() + self.width * batch.values.len() + row_bytes * batch.groups.len();
            self.batches.push(batch);
        }
    }

    /// Returns the memory that the values take until they are taken.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Takes the lists of the first `count` groups. The other groups are then numbered from zero.
    pub fn take_first(&mut self, count: usize) -> Result<ArrayRef, ArrowError> {
        let lists = self.take_all()?;
        let others = take(&lists, &UInt32Array::from_iter_values(count as u32..lists.len() as u32), None)?;
        self.add_lists(others.as_list::<i32>(), &Vec::from_iter(0..others.len()), others.len());
        take(&lists, &UInt32Array::from_iter_values(0..count as u32), None)
    }

    /// Takes the lists of all groups. A group without values has NULL.
    pub fn take_all(&mut self) -> Result<ArrayRef, ArrowError> {
        let batches = std::mem::take(&mut self.batches);
        self.bytes = 0;
        let starts = starts(&batches, std::mem::take(&mut self.group_count))?;
        let values = |batch: &Batch| batch.values.buffers()[0].slice(batch.values.offset() * self.width);
        let sorted = match self.width {
            2 => sorted_by_group::<2>(&batches, &starts, &values),
            4 => sorted_by_group::<4>(&batches, &starts, &values),
            8 => sorted_by_group::<8>(&batches, &starts, &values),
            _ => sorted_by_group::<16>(&batches, &starts, &values),
        };
        let nulls = batches.iter().any(|batch| batch.values.null_count() > 0).then(|| {
            let flags = sorted_by_group::<1>(&batches, &starts, &validity_bytes);
            NullBuffer::new(BooleanBuffer::collect_bool(flags.len(), |place| flags[place] != 0))
        });
        let items = ArrayData::builder(self.value_type.clone()).len(sorted.len() / self.width).add_buffer(sorted).nulls(nulls).build()?;
        let has_values = NullBuffer::new(BooleanBuffer::collect_bool(starts.len() - 1, |group| starts[group] < starts[group + 1]));
        let list_nulls = (has_values.null_count() > 0).then_some(has_values);
        let item = Arc::new(Field::new_list_field(self.value_type.clone(), true));
        Ok(Arc::new(ListArray::try_new(item, OffsetBuffer::new(starts.into()), make_array(items), list_nulls)?))
    }
}

fn narrowed(groups: &[usize], skipped: Option<&NullBuffer>) -> Vec<u32> {
    match skipped {
        Some(skipped) => groups.iter().zip(skipped.iter()).map(|(group, is_kept)| if is_kept { *group as u32 } else { NO_GROUP }).collect(),
        None => groups.iter().map(|group| *group as u32).collect(),
    }
}

/// Returns a byte for each value of a batch, which is 0 for NULL.
fn validity_bytes(batch: &Batch) -> Buffer {
    Buffer::from_vec(match batch.values.nulls() {
        Some(nulls) => nulls.iter().map(u8::from).collect(),
        None => vec![1_u8; batch.values.len()],
    })
}

/// Returns where the values of each group start once they are sorted, and the end of the last group.
fn starts(batches: &[Batch], group_count: usize) -> Result<Vec<i32>, ArrowError> {
    let mut counts = vec![0_usize; group_count];
    for batch in batches {
        for (row, group) in batch.groups.iter().enumerate() {
            if let Some(count) = counts.get_mut(*group as usize) {
                *count += batch.offsets.as_ref().map_or(1, |offsets| (offsets[row + 1] - offsets[row]) as usize);
            }
        }
    }
    let mut starts = Vec::with_capacity(group_count + 1);
    let mut end = 0;
    starts.push(0);
    for count in counts {
        end += count;
        starts.push(i32::try_from(end).map_err(|_| ArrowError::OffsetOverflowError(end))?);
    }
    Ok(starts)
}

/// Sorts by group what `values_of` returns for the batches: `WIDTH` bytes for each value.
fn sorted_by_group<const WIDTH: usize>(batches: &[Batch], starts: &[i32], values_of: &dyn Fn(&Batch) -> Buffer) -> Buffer {
    let group_count = starts.len() - 1;
    let mut next = starts[..group_count].to_vec();
    let mut buffer = MutableBuffer::from_len_zeroed(WIDTH * starts[group_count] as usize);
    let sorted = buffer.as_slice_mut().as_chunks_mut::<WIDTH>().0;
    for batch in batches {
        let values = values_of(batch);
        let values = values.as_slice().as_chunks::<WIDTH>().0;
        let Some(offsets) = &batch.offsets else {
            for (group, value) in batch.groups.iter().zip(values) {
                if let Some(place) = next.get_mut(*group as usize) {
                    sorted[*place as usize] = *value;
                    *place += 1;
                }
            }
            continue;
        };
        for (row, group) in batch.groups.iter().enumerate() {
            if let Some(place) = next.get_mut(*group as usize) {
                let items = &values[offsets[row] as usize..offsets[row + 1] as usize];
                sorted[*place as usize..][..items.len()].copy_from_slice(items);
                *place += items.len() as i32;
            }
        }
    }
    buffer.into()
}

#[cfg(test)]
mod tests {
    use arrow::array::{BooleanArray, Int32Array};
    use arrow::compute::{cast, filter};

    use super::*;

    #[test]
    fn merged_lists_have_the_values_of_their_groups_in_order() -> Result<(), ArrowError> {
        const ROWS: usize = 200;
        const GROUPS: usize = 7;
        let numbers: Int32Array = (0..ROWS as i32).map(|row| (row < 50 || row % 5 != 0).then_some(row * 37 % 101 - 50)).collect();
        let groups: Vec<usize> = (0..ROWS).map(|row| row * row % GROUPS).collect();
        let kept = NullBuffer::new(BooleanBuffer::collect_bool(ROWS, |row| !row.is_multiple_of(3)));
        for ty in [DataType::Int16, DataType::Date32, DataType::Float64, DataType::Decimal128(9, 2)] {
            let values = cast(&numbers, &ty)?;
            let mut partial = Gatherer::of(&ty).expect("the width is fixed");
            let mut merged = Gatherer::of(&ty).expect("the width is fixed");
            for from in (0..ROWS).step_by(25) {
                partial.add_values(&values.slice(from, 25), &groups[from..from + 25], Some(&kept.slice(from, 25)), GROUPS);
                if from % 50 == 25 {
                    merged.add_lists(partial.take_all()?.as_list::<i32>(), &Vec::from_iter(0..GROUPS), GROUPS);
                    assert_eq!(partial.bytes(), 0);
                }
            }
            for group in 0..GROUPS {
                let own: BooleanArray = (0..ROWS).map(|row| Some(groups[row] == group && kept.is_valid(row))).collect();
                let expected = filter(&values, &own)?;
                let list = merged.take_first(1)?;
                assert_eq!(list.is_null(0), expected.is_empty(), "{ty} {group}");
                assert_eq!(list.as_list::<i32>().value(0).to_data(), expected.to_data(), "{ty} {group}");
            }
        }
        Ok(())
    }
}
