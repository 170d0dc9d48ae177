//! Permission bits as in `COPY --chmod`.

use std::fmt;

use crate::fault::Fault;

/// New permissions of a file: octal bits, or changes as in `u+x,go-r`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Mode(Kind);

#[derive(Debug, Clone, PartialEq, Eq)]
enum Kind {
    Bits(u32),
    Changes(Vec<ModeChange>),
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct ModeChange {
    /// `u`, `g` and `o`, as the shift of their three bits.
    who: Vec<u32>,
    operator: char,
    /// `r`, `w`, `x`, `X`, `s`, `t`, or the source of a copy: `u`, `g`, `o`.
    permissions: String,
}

impl Mode {
    /// Parses a mode.
    ///
    /// # Errors
    /// The text is neither octal nor a list of changes.
    pub fn parse(text: &str) -> Result<Self, Fault> {
        let invalid = || {
            let rule = "it should be octal string and between 0 and 07777";
            Fault::new(format!("invalid chmod parameter: '{text}'. {rule}"))
        };
        if text.starts_with(|c: char| c.is_ascii_digit()) {
            let bits = u32::from_str_radix(text, 8).ok().filter(|bits| *bits <= 0o7777);
            return bits.map(|bits| Self(Kind::Bits(bits))).ok_or_else(invalid);
        }
        let mut changes = Vec::new();
        for part in text.split(',') {
            let end = part.find(['+', '-', '=']).ok_or_else(invalid)?;
            let (who, mut actions) = part.split_at(end);
            let who = match who {
                "" => vec![6, 3, 0],
                who => {
                    let shifts = who.chars().map(|c| match c {
                        'u' => Some(vec![6]),
                        'g' => Some(vec![3]),
                        'o' => Some(vec![0]),
                        'a' => Some(vec![6, 3, 0]),
                        _ => None,
                    });
                    shifts.collect::<Option<Vec<_>>>().ok_or_else(invalid)?.concat()
                }
            };
            while let Some(operator) = actions.chars().next() {
                let rest = &actions[1..];
                let end = rest.find(['+', '-', '=']).unwrap_or(rest.len());
                let (permissions, after) = rest.split_at(end);
                let copies = permissions.len() == 1 && "ugo".contains(permissions);
                if !copies && !permissions.chars().all(|c| "rwxXst".contains(c)) {
                    return Err(invalid());
                }
                changes.push(ModeChange { who: who.clone(), operator, permissions: permissions.to_owned() });
                actions = after;
            }
        }
        Ok(Self(Kind::Changes(changes)))
    }

    /// Returns the permissions of a file that has the permissions `bits`.
    #[must_use]
    pub fn apply(&self, bits: u32, is_directory: bool) -> u32 {
        let changes = match &self.0 {
            Kind::Bits(bits) => return *bits,
            Kind::Changes(changes) => changes,
        };
        changes.iter().fold(bits & 0o7777, |bits, change| {
            let mut selected = 0;
            for shift in &change.who {
                let special = match shift {
                    6 => 0o4000,
                    3 => 0o2000,
                    _ => 0,
                };
                for permission in change.permissions.chars() {
                    selected |= match permission {
                        'r' => 4 << shift,
                        'w' => 2 << shift,
                        'x' => 1 << shift,
                        'X' if is_directory || bits & 0o111 != 0 => 1 << shift,
                        's' => special,
                        't' => 0o1000,
                        'u' => ((bits >> 6) & 7) << shift,
                        'g' => ((bits >> 3) & 7) << shift,
                        'o' => (bits & 7) << shift,
                        _ => 0,
                    };
                }
            }
            match change.operator {
                '+' => bits | selected,
                '-' => bits & !selected,
                _ => change.who.iter().fold(bits, |bits, shift| bits & !(7 << shift)) | selected,
            }
        })
    }
}

/// Writes the mode so that [`Mode::parse`] reads it again.
impl fmt::Display for Mode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let changes = match &self.0 {
            Kind::Bits(bits) => return write!(f, "{bits:o}"),
            Kind::Changes(changes) => changes,
        };
        for (index, change) in changes.iter().enumerate() {
            let who = change.who.iter().map(|shift| match shift {
                6 => 'u',
                3 => 'g',
                _ => 'o',
            });
            let comma = if index == 0 { "" } else { "," };
            write!(f, "{comma}{}{}{}", who.collect::<String>(), change.operator, change.permissions)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn modes_are_octal_or_changes() {
        for (mode, before, after) in [
            ("755", 0o600, 0o755),
            ("04755", 0o600, 0o4755),
            ("u+x,go-r", 0o644, 0o700),
            ("+x", 0o644, 0o755),
            ("a=r", 0o777, 0o444),
            ("u=rwx,g=u-w,o=", 0o644, 0o750),
            ("g+s,+t", 0o755, 0o3755),
            ("go=u", 0o740, 0o777),
        ] {
            let parsed = Mode::parse(mode).expect(mode);
            assert_eq!(parsed.apply(before, false), after, "{mode}");
            assert_eq!(Mode::parse(&parsed.to_string()), Ok(parsed), "{mode}");
        }
        let search = Mode::parse("a+X").expect("valid");
        assert_eq!([(0o644, false), (0o644, true), (0o744, false)].map(|(b, d)| search.apply(b, d)), [0o644, 0o755, 0o755]);
    }

    #[test]
    fn invalid_modes_are_rejected() {
        for mode in ["", "X", "99", "10000", "u+q", "z+x", "u", "755x"] {
            assert!(Mode::parse(mode).expect_err(mode).message.contains("octal string"));
        }
    }
}
