//! Checks of flag values, with the error texts of Docker's client.

use super::flags::FlagKind;

/// Returns the error text for an invalid flag value. `flag` is the name in error texts, such as `-t, --timeout`.
#[must_use]
pub fn invalid_argument(flag: &str, value: &str, cause: &str) -> String {
    format!("invalid argument {value:?} for \"{flag}\" flag: {cause}")
}

/// Checks that a value has the type of its flag.
///
/// # Errors
/// Returns the cause for [`invalid_argument`].
pub fn check(kind: FlagKind, value: &str) -> Result<(), String> {
    match kind {
        FlagKind::Text => Ok(()),
        FlagKind::Bool => boolean(value).map(|_| ()),
        FlagKind::Int => number(value, "Int", value.parse::<i64>().map(|_| ())),
        FlagKind::Uint => number(value, "Uint", value.parse::<u64>().map(|_| ())),
        FlagKind::Float => {
            value.parse::<f64>().map(|_| ()).map_err(|_| format!("strconv.ParseFloat: parsing {value:?}: invalid syntax"))
        }
        FlagKind::Duration => skep_units::duration::parse(value).map(|_| ()),
        FlagKind::Bytes => skep_units::size::parse(value).map(|_| ()),
        FlagKind::Cpus => skep_units::parse_cpus(value).map(|_| ()),
    }
}

fn number(value: &str, what: &str, parsed: Result<(), std::num::ParseIntError>) -> Result<(), String> {
    use std::num::IntErrorKind::{NegOverflow, PosOverflow};
    parsed.map_err(|e| {
        let why = if matches!(e.kind(), PosOverflow | NegOverflow) { "value out of range" } else { "invalid syntax" };
        format!("strconv.Parse{what}: parsing {value:?}: {why}")
    })
}

/// Parses a boolean as Go's `strconv.ParseBool` does.
///
/// # Errors
/// Returns Go's error text if the value is not a boolean.
pub fn boolean(value: &str) -> Result<bool, String> {
    match value {
        "1" | "t" | "T" | "true" | "TRUE" | "True" => Ok(true),
        "0" | "f" | "F" | "false" | "FALSE" | "False" => Ok(false),
        other => Err(format!("strconv.ParseBool: parsing {other:?}: invalid syntax")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_numbers_return_go_error_texts() {
        assert_eq!(check(FlagKind::Uint, "x"), Err("strconv.ParseUint: parsing \"x\": invalid syntax".to_owned()));
        assert_eq!(check(FlagKind::Uint, "-1"), Err("strconv.ParseUint: parsing \"-1\": invalid syntax".to_owned()));
        assert_eq!(
            check(FlagKind::Int, "99999999999999999999"),
            Err("strconv.ParseInt: parsing \"99999999999999999999\": value out of range".to_owned())
        );
    }
}
