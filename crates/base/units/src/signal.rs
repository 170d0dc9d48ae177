//! Signals by name or number.

/// Names of the signals from 1, without the prefix `SIG`.
const NAMES: [&str; 31] = [
    "HUP", "INT", "QUIT", "ILL", "TRAP", "ABRT", "BUS", "FPE", "KILL", "USR1", "SEGV", "USR2", "PIPE", "ALRM", "TERM",
    "STKFLT", "CHLD", "CONT", "STOP", "TSTP", "TTIN", "TTOU", "URG", "XCPU", "XFSZ", "VTALRM", "PROF", "WINCH", "IO", "PWR",
    "SYS",
];
/// Numbers of the first and last real-time signal.
const REALTIME: (i32, i32) = (34, 64);

/// Reads a signal such as `TERM`, `SIGTERM`, `RTMIN+3` or `15`.
#[must_use]
pub fn parse(text: &str) -> Option<i32> {
    let valid = |number: &i32| (1..=REALTIME.1).contains(number);
    if let Ok(number) = text.parse() {
        return Some(number).filter(valid);
    }
    let upper = text.to_ascii_uppercase();
    let name = upper.strip_prefix("SIG").unwrap_or(&upper);
    if let Some(at) = NAMES.iter().position(|known| *known == name) {
        return i32::try_from(at + 1).ok();
    }
    let offset = |rest: &str, sign: char| {
        if rest.is_empty() { Some(0) } else { rest.strip_prefix(sign)?.parse::<u8>().ok().map(i32::from) }
    };
    let number = match (name.strip_prefix("RTMIN"), name.strip_prefix("RTMAX")) {
        (Some(rest), _) => REALTIME.0 + offset(rest, '+')?,
        (_, Some(rest)) => REALTIME.1 - offset(rest, '-')?,
        _ => return None,
    };
    Some(number).filter(valid)
}

#[cfg(test)]
mod tests {
    use super::parse;

    #[test]
    fn signals_have_names_and_numbers() {
        for (text, number) in
            [("TERM", 15), ("sigkill", 9), ("SIGSYS", 31), ("15", 15), ("RTMIN", 34), ("SIGRTMIN+3", 37), ("rtmax-1", 63)]
        {
            assert_eq!(parse(text), Some(number), "{text}");
        }
        for text in ["", "NOPE", "0", "65", "-1", "RTMIN+40", "RTMIN3", "RTMAX+1", "SIG"] {
            assert_eq!(parse(text), None, "{text}");
        }
    }
}
