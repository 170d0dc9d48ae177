//! Users of a site and the check of their passwords.

use std::collections::BTreeMap;
use std::sync::OnceLock;

use aws_lc_rs::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use aws_lc_rs::hmac;
use aws_lc_rs::rand::SystemRandom;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use md5::{Digest, Md5};
use skep_types::htpasswd::{self, PasswordHash};

/// Max length of a password in bytes, as in `htpasswd`. The time for [`apr1`] grows with it.
const MAX_PASSWORD: usize = 255;

/// The users of a file with their passwords.
#[derive(Debug)]
pub(crate) struct Passwords {
    /// Random, so that the codes below are useless outside of this process.
    key: hmac::Key,
    users: BTreeMap<String, User>,
}

#[derive(Debug)]
struct User {
    hash: PasswordHash,
    /// Code of the right password as soon as it has been used, because hashes are slow by design. The file never changes, so each
    /// user has only one.
    accepted: OnceLock<hmac::Tag>,
}

impl Passwords {
    /// Reads a file in the format of `htpasswd`.
    ///
    /// # Errors
    /// Returns a text that names the first invalid line.
    pub(crate) fn read(file: &[u8]) -> Result<Self, String> {
        let key = hmac::Key::generate(hmac::HMAC_SHA256, &SystemRandom::new());
        let users = htpasswd::read(file)?.into_iter();
        Ok(Self {
            key: key.map_err(|_| "the host has no random numbers".to_owned())?,
            users: users.map(|(name, hash)| (name, User { hash, accepted: OnceLock::new() })).collect(),
        })
    }

    /// True if the user has signed in with this password before. Anything else needs [`Self::verify`]: a quick answer to wrong
    /// passwords would help to guess them.
    pub(crate) fn is_known(&self, user: &str, password: &str) -> bool {
        let accepted = self.users.get(user).and_then(|user| user.accepted.get());
        accepted.is_some_and(|tag| hmac::verify(&self.key, password.as_bytes(), tag.as_ref()).is_ok())
    }

    /// Checks a password, which can take a second of processor time. Unknown users take as long as others.
    pub(crate) fn verify(&self, user: &str, password: &str) -> bool {
        let known = self.users.get(user);
        let Some(checked) = known.or_else(|| self.users.values().next()) else { return false };
        if password.len() > MAX_PASSWORD || !self.fits(&checked.hash, password) || known.is_none() {
            return false;
        }
        checked.accepted.get_or_init(|| hmac::sign(&self.key, password.as_bytes()));
        true
    }

    fn fits(&self, hash: &PasswordHash, password: &str) -> bool {
        match hash {
            // An error means that the hash is damaged.
            PasswordHash::Bcrypt(hash) => bcrypt::verify(password, hash).unwrap_or(false),
            PasswordHash::Apr1(salt, expected) => self.is_same(&apr1(password.as_bytes(), salt.as_bytes()), expected),
            PasswordHash::Sha1(expected) => {
                self.is_same(&STANDARD.encode(digest(&SHA1_FOR_LEGACY_USE_ONLY, password.as_bytes())), expected)
            }
        }
    }

    /// Compares two texts in a time that does not depend on their common start.
    fn is_same(&self, one: &str, other: &str) -> bool {
        hmac::verify(&self.key, one.as_bytes(), hmac::sign(&self.key, other.as_bytes()).as_ref()).is_ok()
    }
}

/// Calculates Apache's variant of the MD5 hash of `crypt`.
fn apr1(password: &[u8], salt: &[u8]) -> String {
    let hash = |parts: &[&[u8]]| -> [u8; 16] {
        let mut md5 = Md5::new();
        parts.iter().for_each(|part| md5.update(part));
        md5.finalize().into()
    };
    let inner = hash(&[password, salt, password]);
    let mut start = [password, b"$apr1$", salt].concat();
    start.extend(inner.iter().cycle().take(password.len()));
    let mut length = password.len();
    while length > 0 {
        start.push(if length % 2 == 1 { 0 } else { password[0] });
        length /= 2;
    }
    let mut last = hash(&[&start]);
    for round in 0..1000 {
        let (first, second) = if round % 2 == 1 { (password, &last[..]) } else { (&last[..], password) };
        let salt = if round % 3 == 0 { &[][..] } else { salt };
        let again = if round % 7 == 0 { &[][..] } else { password };
        last = hash(&[first, salt, again, second]);
    }
    let group = |a: usize, b: usize, c: usize| u32::from_be_bytes([0, last[a], last[b], last[c]]);
    let groups = [group(0, 6, 12), group(1, 7, 13), group(2, 8, 14), group(3, 9, 15), group(4, 10, 5), u32::from(last[11])];
    let digit =
        |bits: u32| char::from(b"./0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz"[(bits & 63) as usize]);
    let digits = groups.iter().flat_map(|group| (0..4).map(move |n| digit(group >> (6 * n))));
    // The last group has only 8 bits.
    digits.take(22).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Made with `crypt` of libxcrypt and with `openssl passwd -apr1`, independently of this code.
    const FILE: &str = "\
        anna:$2y$04$abcdefghijklmnopqrstuu2r9OfJnfCsdneAXAGHnS4UpFFP8WIrW\n\
        bob:$apr1$x.7Kq$Iv3/AWT3NNf.hjA.kLdN0.\n\
        carl:{SHA}5en6G6MezRroT3XKqkdPOmY/BfQ=\n\
        dora:$apr1$abcdefgh$54QCu7wYkTbMm6kDETLcX1\n";

    #[test]
    fn passwords_fit_the_hashes_of_htpasswd() {
        let users = Passwords::read(FILE.as_bytes()).unwrap();
        let long = "a much longer password with 40 characters";
        for (user, password) in [("anna", "secret"), ("bob", "secret"), ("carl", "secret"), ("dora", long)] {
            assert!(!users.is_known(user, password) && !users.verify(user, "Secret") && !users.verify(user, ""), "{user}");
            assert!(!users.is_known(user, "Secret"));
            assert!(users.verify(user, password) && users.is_known(user, password), "{user}");
            assert!(!users.is_known(user, "Secret") && !users.verify(user, "Secret"), "{user}");
        }
        assert!(!users.verify("eve", "secret") && !users.is_known("eve", "secret"));
        assert!(!users.verify("bob", &"x".repeat(70_000)));
    }
}
