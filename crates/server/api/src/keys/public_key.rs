//! Reads the public key of an SSH client. Pure.

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, STANDARD_NO_PAD};
use sha2::{Digest, Sha256};

/// Algorithms of keys that work without a person. Certificates need another kind of line in `authorized_keys`.
const ALGORITHMS: [&str; 5] = ["ssh-ed25519", "ssh-rsa", "ecdsa-sha2-nistp256", "ecdsa-sha2-nistp384", "ecdsa-sha2-nistp521"];
/// Max bytes of a key: that of RSA with 16,384 bits, the largest one of OpenSSH.
const MAX_BYTES: usize = 2200;
/// Max characters of a comment, which histories repeat for each deploy.
const MAX_COMMENT: usize = 40;

#[derive(Debug)]
pub(super) struct PublicKey {
    /// Algorithm and base64.
    pub(super) text: String,
    pub(super) comment: String,
    digest: [u8; 32],
}

/// Splits the encoding of a key into its fields, each of which follows its length. `None` if it is cut off.
fn fields(mut bytes: &[u8]) -> Option<Vec<&[u8]>> {
    let mut all = Vec::new();
    while let Some((length, rest)) = bytes.split_first_chunk() {
        let (field, rest) = rest.split_at_checked(usize::try_from(u32::from_be_bytes(*length)).ok()?)?;
        all.push(field);
        bytes = rest;
    }
    bytes.is_empty().then_some(all)
}

impl PublicKey {
    pub(super) fn parse(file: &str) -> Result<Self, String> {
        if file.contains("PRIVATE KEY") {
            return Err("this is a private key: use the file that ends with .pub".to_owned());
        }
        let invalid = || "invalid public key: use a file from `ssh-keygen -t ed25519`, which ends with .pub".to_owned();
        let mut lines = file
            .trim_start_matches('\u{feff}')
            .lines()
            .map(str::trim)
            .filter(|line| !line.is_empty() && !line.starts_with('#'));
        let mut words = lines.next().ok_or_else(invalid)?.split_whitespace();
        let algorithm = words.next().filter(|word| ALGORITHMS.contains(word)).ok_or_else(invalid)?;
        let bytes = words.next().and_then(|word| STANDARD.decode(word).ok()).ok_or_else(invalid)?;
        let is_whole = fields(&bytes).is_some_and(|fields| fields.len() > 1 && fields[0] == algorithm.as_bytes());
        if !is_whole || bytes.len() > MAX_BYTES {
            return Err(invalid());
        }
        if lines.next().is_some() {
            return Err("the file has several keys: add one at a time".to_owned());
        }
        let comment = words.collect::<Vec<_>>().join(" ").chars().filter(|c| !c.is_control()).take(MAX_COMMENT).collect();
        Ok(Self { text: format!("{algorithm} {}", STANDARD.encode(&bytes)), comment, digest: Sha256::digest(&bytes).into() })
    }

    pub(super) fn id(&self) -> String {
        hex::encode(&self.digest[..6])
    }

    pub(super) fn fingerprint(&self) -> String {
        format!("SHA256:{}", STANDARD_NO_PAD.encode(self.digest))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEY: &str = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIOu9PXhsVr/i6TI6x6JinnwdS32PW2ynDoKn0gGy5PK3";

    #[test]
    fn key_is_read_as_editors_save_it() {
        let key = PublicKey::parse(&format!("\u{feff}# for CI\r\n\r\n  {KEY}\tci at  github \r\n")).expect("a key");
        assert_eq!([&key.text, &key.comment], [KEY, "ci at github"]);
        assert_eq!(key.fingerprint(), "SHA256:NcOuK4K40Ta6wqo9c/CiLVZgrK3Oq2C3j4fXeUXJEAE");
    }

    #[test]
    fn other_text_is_refused_with_its_cause() {
        for (text, cause) in [
            (String::new(), "invalid"),
            ("-----BEGIN OPENSSH PRIVATE KEY-----".to_owned(), "private key"),
            (format!("command=\"sh\" {KEY}"), "invalid"),
            (KEY[..KEY.len() - 4].to_owned(), "invalid"),
            (KEY.replace("ssh-ed25519", "ssh-rsa"), "invalid"),
            (format!("{KEY}\n{KEY}"), "several"),
        ] {
            assert!(PublicKey::parse(&text).is_err_and(|error| error.contains(cause)), "{text}");
        }
    }
}
