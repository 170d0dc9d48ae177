//! Reads file modes.
//!
//! YAML reads `0440` as an octal number, but `440` as a decimal one, which would be the mode 0670. Most people who omit the zero
//! mean the octal number. `stack config`, however, prints modes as decimal numbers: 0440 becomes 288. A number without a leading
//! zero is therefore read in the way that gives a usual mode, and is an error if both ways or neither way do.

/// Largest mode, including the set-user-ID, set-group-ID and sticky bits.
pub(crate) const MAX: i64 = 0o7777;

/// Returns the mode for a number without a leading zero.
///
/// # Errors
/// Returns an error text if the mode is ambiguous or out of range.
pub(crate) fn from_decimal(number: i64) -> Result<i64, String> {
    let octal = i64::from_str_radix(&number.to_string(), 8).ok().filter(|octal| *octal != number);
    let Some(octal) = octal else {
        return if (0..=MAX).contains(&number) { Ok(number) } else { Err(INVALID.to_owned()) };
    };
    match (is_usual(octal), is_usual(number)) {
        (true, false) => Ok(octal),
        (false, true) => Ok(number),
        _ if !(0..=MAX).contains(&octal) => Err(INVALID.to_owned()),
        _ => Err(format!("ambiguous file mode {number}: write 0{number}, or 0{number:o} if it is a decimal number")),
    }
}

/// Error text for values that are not a mode.
pub(crate) const INVALID: &str = "invalid file mode (write 0440)";

/// Returns true for modes that people use: everyone who has any permission can read, and the owner has all permissions of the group,
/// which has all permissions of other users.
fn is_usual(mode: i64) -> bool {
    let [owner, group, other] = [mode >> 6 & 7, mode >> 3 & 7, mode & 7];
    let is_readable = |permissions: i64| permissions == 0 || permissions & 4 != 0;
    (0..=MAX).contains(&mode)
        && [owner, group, other].into_iter().all(is_readable)
        && owner & group == group
        && group & other == other
}

#[cfg(test)]
mod tests {
    use super::from_decimal;

    #[test]
    fn usual_modes_are_read_as_octal_or_decimal() {
        let modes = [
            0o400, 0o440, 0o444, 0o600, 0o640, 0o644, 0o660, 0o666, 0o700, 0o750, 0o755, 0o770, 0o777, 0o550, 0o555, 0o1777,
            0o1770,
        ];
        for mode in modes {
            let octal: i64 = format!("{mode:o}").parse().unwrap();
            assert_eq!(from_decimal(octal), Ok(mode), "octal {octal}");
            assert_eq!(from_decimal(mode), Ok(mode), "decimal {mode}");
        }
        assert_eq!((from_decimal(0), from_decimal(4)), (Ok(0), Ok(4)));
    }

    #[test]
    fn ambiguous_and_invalid_modes_are_errors() {
        let expected = "ambiguous file mode 500: write 0500, or 0764 if it is a decimal number";
        assert_eq!(from_decimal(500), Err(expected.to_owned()));
        for number in [100, 123, 99_999, -1, -400, i64::MAX] {
            assert!(from_decimal(number).is_err(), "{number}");
        }
    }
}
