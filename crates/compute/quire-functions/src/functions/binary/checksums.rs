//! The checksums `crc32` and `crc32c`.

use arrow::array::ArrayRef;
use crc::{CRC_32_ISCSI, CRC_32_ISO_HDLC, Crc};
use datafusion::common::Result;
use datafusion::logical_expr::ScalarUDF;

use crate::functions::base::column_builders::int8s;
use crate::functions::base::native::Call;
use crate::functions::base::overloads::Kind::{Bytea, Int8};
use crate::functions::base::overloads::{Function, ResultType, each1, form};

static CRC_32: Crc<u32> = Crc::<u32>::new(&CRC_32_ISO_HDLC);
static CRC_32C: Crc<u32> = Crc::<u32>::new(&CRC_32_ISCSI);

pub(super) fn udfs() -> [ScalarUDF; 2] {
    [
        Function::udf("crc32", vec![form(&[Bytea], ResultType::Is(Int8), |call| checksums(call, &CRC_32))]),
        Function::udf("crc32c", vec![form(&[Bytea], ResultType::Is(Int8), |call| checksums(call, &CRC_32C))]),
    ]
}

fn checksums(call: &Call, algorithm: &Crc<u32>) -> Result<ArrayRef> {
    int8s(each1(call.bytes(0), |bytes| Ok(Some(i64::from(algorithm.checksum(bytes))))))
}
