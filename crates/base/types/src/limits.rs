//! Minimum CPU and memory values that a client can set, with Docker's error texts (`validateResources` in swarmkit).

/// Minimum CPU value in nano-CPUs: 0.001 of a core.
const MIN_CPU: i64 = 1_000_000;
/// Minimum memory value in bytes: 4 MiB.
const MIN_MEMORY: i64 = 4 << 20;

/// Formats a number like Go's `%g`: values below 0.0001 get an exponent of at least two digits.
fn general(x: f64) -> String {
    let text = format!("{x:e}");
    match text.split_once("e-") {
        Some((digits, exponent)) if exponent.parse::<u32>().is_ok_and(|e| e > 4) => format!("{digits}e-{exponent:0>2}"),
        _ => x.to_string(),
    }
}

/// Checks a CPU value in nano-CPUs. 0 means no limit.
///
/// # Errors
/// Returns Docker's error text for values below 0.001 of a core.
pub fn nano_cpus(given: i64) -> Result<u64, String> {
    if given != 0 && given < MIN_CPU {
        return Err(format!("invalid cpu value {}: Must be at least 0.001", general(given as f64 / 1e9)));
    }
    Ok(given.unsigned_abs())
}

/// Checks a memory size in bytes. 0 means no limit.
///
/// # Errors
/// Returns Docker's error text for values below 4 MiB.
pub fn memory(given: i64) -> Result<u64, String> {
    if given != 0 && given < MIN_MEMORY {
        return Err(format!("invalid memory value {given}: Must be at least 4MiB"));
    }
    Ok(given.unsigned_abs())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn error_texts_match_docker() {
        for (given, shown) in [(-1, "-1e-09"), (500_000, "0.0005"), (99_999, "9.9999e-05"), (-2_000_000_000, "-2")] {
            assert_eq!(nano_cpus(given), Err(format!("invalid cpu value {shown}: Must be at least 0.001")));
        }
        assert_eq!((nano_cpus(0), nano_cpus(1_000_000)), (Ok(0), Ok(1_000_000)));
        assert_eq!(memory(4_194_303), Err("invalid memory value 4194303: Must be at least 4MiB".to_owned()));
        assert_eq!((memory(0), memory(4 << 20)), (Ok(0), Ok(4 << 20)));
    }
}
