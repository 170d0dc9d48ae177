//! Files with users and hashes of their passwords, as Apache's `htpasswd` writes them: `user:hash` in each line.

use std::collections::BTreeMap;

/// Permitted costs of bcrypt. The time doubles with each step; 14 takes about a second, in which no other user can sign in.
const COSTS: std::ops::RangeInclusive<u32> = 4..=14;
/// Max length of the salt of [`PasswordHash::Apr1`].
const MAX_SALT: usize = 8;
/// Advice for hashes that are not supported.
const ADVICE: &str = "create the line again with htpasswd -nB";

/// Hash of a password.
#[derive(Clone, PartialEq, Eq)]
pub enum PasswordHash {
    /// bcrypt, from `htpasswd -B`. The complete text, such as `$2y$05$…`.
    Bcrypt(String),
    /// Apache's variant of MD5, the default of `htpasswd`: the salt, and the hash in the alphabet of `crypt`.
    Apr1(String, String),
    /// SHA-1, from `htpasswd -s`: the hash in Base64.
    Sha1(String),
}

impl std::fmt::Debug for PasswordHash {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("PasswordHash(hidden)")
    }
}

/// Reads the users with the hashes of their passwords. Empty lines and those that begin with `#` are ignored.
///
/// # Errors
/// Returns a text that names the first invalid line, without its hash.
pub fn read(file: &[u8]) -> Result<BTreeMap<String, PasswordHash>, String> {
    let text = skep_units::encoding::decode(file).map_err(|e| e.to_string())?;
    let mut users = BTreeMap::new();
    for (line, number) in text.lines().map(str::trim).zip(1..) {
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let (user, hash) = line.split_once(':').ok_or_else(|| format!("line {number} has no colon after the user"))?;
        if user.is_empty() || user.contains(char::is_control) {
            return Err(format!("line {number} does not begin with the name of a user"));
        }
        let hash = read_hash(hash).map_err(|why| format!("user {user} (line {number}): {why}"))?;
        if users.insert(user.to_owned(), hash).is_some() {
            return Err(format!("user {user} is listed twice"));
        }
    }
    if users.is_empty() { Err("the file contains no user: create a line with htpasswd -nB USER".to_owned()) } else { Ok(users) }
}

fn read_hash(hash: &str) -> Result<PasswordHash, String> {
    let is_crypt = |text: &str, length| text.len() == length && text.bytes().all(is_crypt_digit);
    let damaged = |kind: &str| Err(format!("the {kind} hash is damaged: {ADVICE}"));
    let unsupported = |kind: &str| Err(format!("{kind} is not supported: {ADVICE}"));
    if let Some(digest) = hash.strip_prefix("{SHA}") {
        // 20 bytes in Base64.
        let digits = digest.strip_suffix('=').unwrap_or_default();
        let is_valid = digits.len() == 27 && digits.bytes().all(|b| b.is_ascii_alphanumeric() || matches!(b, b'+' | b'/'));
        return if is_valid { Ok(PasswordHash::Sha1(digest.to_owned())) } else { damaged("SHA-1") };
    }
    let parts: Vec<&str> = hash.split('$').collect();
    match parts[..] {
        ["", "2a" | "2b" | "2y", cost, rest] if is_crypt(rest, 53) => match cost.parse::<u32>() {
            Ok(value) if COSTS.contains(&value) && cost == format!("{value:02}") => Ok(PasswordHash::Bcrypt(hash.to_owned())),
            _ => Err(format!("the cost of bcrypt must be from {} to {}: {ADVICE}", COSTS.start(), COSTS.end())),
        },
        ["", "2a" | "2b" | "2y", ..] => damaged("bcrypt"),
        ["", "apr1", salt, digest] if salt.len() <= MAX_SALT && salt.is_ascii() && is_crypt(digest, 22) => {
            Ok(PasswordHash::Apr1(salt.to_owned(), digest.to_owned()))
        }
        ["", "apr1", ..] => damaged("MD5"),
        ["", "5", ..] => unsupported("SHA-256 of crypt"),
        ["", "6", ..] => unsupported("SHA-512 of crypt"),
        _ => unsupported("a password in plain text or with this kind of hash"),
    }
}

/// True for the 64 digits of `crypt`.
fn is_crypt_digit(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'/')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn users_are_read_with_the_kind_of_their_hash() {
        let digits = "./".repeat(26) + "a";
        let file = format!(
            "# admins\r\nanna:$2y$05${digits}\r\n\nbob:$apr1$x.$2QmBOSA7SR3k5cTo.bqYa1\nc d:{{SHA}}W6ph5Mm5Pz8GgiULbPgzG37mj9g=\n"
        );
        let users = read(file.as_bytes()).expect("valid");
        let expected = [
            ("anna", PasswordHash::Bcrypt(format!("$2y$05${digits}"))),
            ("bob", PasswordHash::Apr1("x.".to_owned(), "2QmBOSA7SR3k5cTo.bqYa1".to_owned())),
            ("c d", PasswordHash::Sha1("W6ph5Mm5Pz8GgiULbPgzG37mj9g=".to_owned())),
        ];
        assert_eq!(users, expected.map(|(user, hash)| (user.to_owned(), hash)).into());
        assert_eq!(format!("{:?}", users["anna"]), "PasswordHash(hidden)");
    }

    #[test]
    fn invalid_lines_are_rejected_without_their_hash() {
        let digits = "a".repeat(53);
        for (file, expected) in [
            ("".to_owned(), "the file contains no user"),
            ("anna".to_owned(), "line 1 has no colon"),
            ("\n:x".to_owned(), "line 2 does not begin with the name of a user"),
            (
                "anna:hidden".to_owned(),
                "user anna (line 1): a password in plain text or with this kind of hash is not supported",
            ),
            ("anna:$6$hidden$hidden".to_owned(), "SHA-512 of crypt is not supported: create the line again with htpasswd -nB"),
            ("anna:$2y$05$hidden".to_owned(), "the bcrypt hash is damaged"),
            (format!("anna:$2y$31${digits}"), "the cost of bcrypt must be from 4 to 14"),
            (format!("anna:$2y$+9${digits}"), "the cost of bcrypt must be from 4 to 14"),
            ("anna:$apr1$hidden".to_owned(), "the MD5 hash is damaged"),
            ("anna:{SHA}hidden".to_owned(), "the SHA-1 hash is damaged"),
            (format!("a:$2y$05${digits}\na:$2y$05${digits}"), "user a is listed twice"),
        ] {
            let error = read(file.as_bytes()).expect_err(expected);
            assert!(error.contains(expected) && !error.contains("hidden"), "{file}: {error}");
        }
        assert!(read(&[0xff]).is_err());
    }
}
