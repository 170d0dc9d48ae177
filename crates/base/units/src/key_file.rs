//! The file with the key of backups. `--key` and the secret of scheduled backups are read in the same way.
//!
//! It contains only the key, or lines such as `SKEP_BACKUP_KEY=…` and `AWS_ACCESS_KEY_ID=…` as a shell or an editor on Windows writes them.

mod migrations;

pub use migrations::former_file_key;

use crate::encoding::decode;

/// Min length of a key in characters, as in the crate `backup`.
const MIN_KEY: usize = 32;
const KEY: &str = "SKEP_BACKUP_KEY";

/// The content of a key file. Missing settings are empty. It has no `Debug`, so that it cannot reach a log.
#[derive(Clone, PartialEq, Eq, Default)]
pub struct KeyFile {
    /// Text from which the key of the backups is derived.
    pub key: String,
    /// The same for the backups of the stacks, with their secrets. Workers get only the first key.
    pub stacks_key: String,
    /// The target of the backups, if the file names it.
    pub target: String,
    /// URL of the object store.
    pub endpoint: String,
    /// Region of the object store.
    pub region: String,
    /// ID of the access key.
    pub id: String,
    /// The secret access key.
    pub secret: String,
    /// Token of temporary access keys.
    pub token: String,
    /// Path of a file with further certificate authorities for the object store.
    pub ca_bundle: String,
}

impl KeyFile {
    fn field(&mut self, name: &str) -> Option<&mut String> {
        Some(match name {
            KEY => &mut self.key,
            "SKEP_BACKUP_STACKS_KEY" => &mut self.stacks_key,
            "SKEP_BACKUP_TARGET" => &mut self.target,
            "AWS_ACCESS_KEY_ID" => &mut self.id,
            "AWS_SECRET_ACCESS_KEY" => &mut self.secret,
            "AWS_SESSION_TOKEN" => &mut self.token,
            "AWS_REGION" | "AWS_DEFAULT_REGION" => &mut self.region,
            "AWS_ENDPOINT_URL" | "AWS_ENDPOINT_URL_S3" => &mut self.endpoint,
            "AWS_CA_BUNDLE" => &mut self.ca_bundle,
            _ => return None,
        })
    }

    /// Reads a file.
    ///
    /// # Errors
    /// Returns a text that names the wrong line, but not its content.
    pub fn read(content: &[u8]) -> Result<Self, String> {
        let text = decode(&migrations::marked(content)).map_err(|e| e.to_string())?;
        // A file that was converted twice has a second byte order mark.
        let text = text.trim_start_matches('\u{feff}').replace("\r\n", "\n");
        let lines = text.split(['\n', '\r']).map(str::trim).enumerate();
        let lines: Vec<(usize, &str)> = lines.filter(|(_, line)| !line.is_empty() && !line.starts_with('#')).collect();
        let mut file = Self::default();
        if lines.iter().any(|(_, line)| looks_like_setting(line)) {
            for (number, line) in lines {
                let wrong = || format!("line {} is neither {KEY}=… nor a known setting of AWS", number + 1);
                let (name, value) = setting(line).ok_or_else(wrong)?;
                let field = file.field(name).ok_or_else(wrong)?;
                if !field.is_empty() && field != value && name == KEY {
                    return Err(format!("line {} has a second {KEY}: remove one of them", number + 1));
                }
                value.clone_into(field);
            }
        } else {
            // `openssl rand -base64 64` prints two lines.
            let key = lines.iter().map(|(_, line)| *line).collect::<Vec<_>>().join("\n");
            unquoted(&key).clone_into(&mut file.key);
        }
        match file.key.len() {
            0 => Err(format!("{KEY} is missing")),
            length @ 1..MIN_KEY => Err(format!("the key has only {length} characters: create one with 'openssl rand -hex 32'")),
            _ => Ok(file),
        }
    }
}

/// True for a line that names a setting, also in a wrong form. Such a line must not become a part of the key.
fn looks_like_setting(line: &str) -> bool {
    let line = line.to_ascii_uppercase();
    ["SKEP_BACKUP", "AWS_ACCESS", "AWS_SE", "AWS_REGION", "AWS_DEFAULT", "AWS_ENDPOINT"].iter().any(|name| line.contains(name))
}

/// Splits a line into its name and its value.
fn setting(line: &str) -> Option<(&str, &str)> {
    let (name, value) = line.split_once('=')?;
    let name = name.strip_prefix("export").filter(|rest| rest.starts_with([' ', '\t'])).unwrap_or(name);
    let value = value.trim();
    let is_comment = |rest: &str| rest.starts_with([' ', '\t']) && rest.trim_start().starts_with('#');
    let quote = value.chars().next().filter(|first| matches!(first, '"' | '\''));
    let is_end = |at: &usize| is_comment(&value[*at..]) && quote.is_none_or(|quote| *at > 1 && value[..*at].ends_with(quote));
    let end = value.char_indices().map(|(at, _)| at).find(is_end).unwrap_or(value.len());
    Some((name.trim(), unquoted(&value[..end])))
}

fn unquoted(text: &str) -> &str {
    ['"', '\''].into_iter().find_map(|quote| text.strip_prefix(quote)?.strip_suffix(quote)).unwrap_or(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "0123456789abcdef0123456789abcdef";

    fn key(content: impl AsRef<[u8]>) -> Result<String, String> {
        KeyFile::read(content.as_ref()).map(|file| file.key)
    }

    #[test]
    fn key_is_the_same_however_the_file_was_saved() {
        for text in [
            format!("{TEXT}\n"),
            format!("\u{feff}{TEXT}\r\n"),
            format!("\"{TEXT}\""),
            format!("# comment\n\nSKEP_BACKUP_KEY='{TEXT}'\n"),
            format!("\u{feff}export SKEP_BACKUP_KEY=\"{TEXT}\" # of the shop\r\nexport AWS_REGION=eu-1\r\n"),
            format!("AWS_REGION=eu-1\rSKEP_BACKUP_KEY = {TEXT}\t# of the shop\r"),
        ] {
            assert_eq!(key(&text).as_deref(), Ok(TEXT), "{text:?}");
            let wide: Vec<u8> = format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect();
            assert_eq!(key(wide).as_deref(), Ok(TEXT), "{text:?}");
        }
        // Text in base64 can have several lines, and end with the sign that separates names from values.
        assert_eq!(key(format!("{TEXT}\r\nab==\r\n")), Ok(format!("{TEXT}\nab==")));
        assert_eq!(key(format!("SKEP_BACKUP_KEY='{TEXT} # 1'")), Ok(format!("{TEXT} # 1")));
    }

    #[test]
    fn settings_of_the_object_store_are_read() {
        let all = format!("SKEP_BACKUP_KEY={TEXT}\nAWS_ACCESS_KEY_ID = id\nAWS_SECRET_ACCESS_KEY=a=b#c\nAWS_REGION=eu-1\n");
        let file = KeyFile::read(all.as_bytes()).unwrap_or_default();
        assert_eq!((&*file.id, &*file.secret, &*file.region), ("id", "a=b#c", "eu-1"));
    }

    #[test]
    fn mistakes_are_named_without_the_content() {
        for (text, expected) in [
            (String::new(), "SKEP_BACKUP_KEY is missing"),
            ("AWS_REGION=x".to_owned(), "SKEP_BACKUP_KEY is missing"),
            ("short".to_owned(), "the key has only 5 characters"),
            ("AWS_REGION=x\nhidden=1".to_owned(), "line 2 is neither"),
            (format!("SKEP_BACKUP_KEY: hidden{TEXT}"), "line 1 is neither"),
            (format!("SKEP_BACKUP_KEY={TEXT}\nSKEP_BACKUP_KEY=hidden{TEXT}"), "line 2 has a second"),
        ] {
            let error = key(&text).expect_err(&text);
            assert!(error.starts_with(expected) && !error.contains("hidden"), "{error}");
        }
        assert!(key([0xff]).is_err());
    }

    #[test]
    fn stored_key_in_utf16_needs_no_byte_order_mark() {
        for unit in [u16::to_le_bytes, u16::to_be_bytes] {
            assert_eq!(key(Vec::from_iter(TEXT.encode_utf16().flat_map(unit))).as_deref(), Ok(TEXT));
        }
    }

    #[test]
    fn keys_of_version_0_1_are_remembered() {
        let former = |text: &str| KeyFile::read(text.as_bytes()).unwrap_or_default().former_keys(text.as_bytes());
        assert_eq!(former(&format!("{TEXT}\n")), [""; 0]);
        for text in [format!("'{TEXT}'"), format!("\u{feff}{TEXT}"), format!("SKEP_BACKUP_KEY={TEXT}\nAWS_REGION=x")] {
            assert_eq!(former(&format!("{text}\n")), [text]);
        }
        let line = format!("SKEP_BACKUP_KEY={TEXT} # shop");
        assert_eq!(former(&line), [format!("{TEXT} # shop"), line]);
    }
}
