//! Converts lists of numbers, as JSON, PostgreSQL and NumPy write them, to the texts of the types of the extension `vector`.

/// The text format of a vector type.
#[derive(Clone, Copy)]
pub(super) enum VectorFormat {
    /// `vector` and `halfvec`: `[1,0,2]`.
    Dense,
    /// `sparsevec`: `{1:1,3:2}/3`.
    Sparse,
}

impl VectorFormat {
    /// Returns the format of a vector type or of an array's vectors. The type's name may have a schema.
    pub(super) fn of(sql_type: &str) -> Option<VectorFormat> {
        match sql_type.rsplit('.').next()?.split(['(', '[']).next()?.trim().to_lowercase().as_str() {
            "vector" | "halfvec" => Some(VectorFormat::Dense),
            "sparsevec" => Some(VectorFormat::Sparse),
            _ => None,
        }
    }

    /// Converts a list such as `[1, 2]`, `{1,2}` or `[1. 2.]`, and keeps the digits of its numbers. Returns `None` for any other text,
    /// which the server then reads or rejects.
    pub(super) fn text(self, list: &str) -> Option<String> {
        let inner = list.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).or_else(|| list.strip_prefix('{')?.strip_suffix('}'))?;
        let numbers: Vec<&str> =
            if inner.contains(',') { inner.split(',').map(str::trim).collect() } else { inner.split_whitespace().collect() };
        let values: Vec<f64> = numbers.iter().map(|number| number.parse().ok()).collect::<Option<_>>()?;
        match self {
            _ if numbers.is_empty() => None,
            VectorFormat::Dense => Some(format!("[{}]", numbers.join(","))),
            VectorFormat::Sparse => {
                let present = (0..numbers.len()).filter(|at| values[*at] != 0.0);
                let elements: Vec<String> = present.map(|at| format!("{}:{}", at + 1, numbers[at])).collect();
                Some(format!("{{{}}}/{}", elements.join(","), numbers.len()))
            }
        }
    }
}
