//! Programs without an image: `host:`, `dir:/PATH` and `archive:URL@sha256:…` in the place of an image reference.
//!
//! None of these texts is a valid reference, so images such as `host:1.0` keep their meaning.

mod permission;

use std::fmt;

pub use self::permission::{HostPrograms, covers, is_root};
use crate::path;
use crate::reference::{Reference, valid_digest};

/// Spellings for clients that accept only valid references. No registry can have a name below `.invalid`.
const HOST_ALIAS: &str = "skep.invalid/host";
const DIR_ALIAS: &str = "skep.invalid/dir/";
/// Repository under which a host keeps the archives that it has downloaded.
pub const ARCHIVES: &str = "skep.invalid/archive";
/// Max length of a text in bytes: that of a path in Linux.
const MAX_LENGTH: usize = 4096;

/// The root file system of a program that has no image.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Program {
    /// The host's own root.
    Host,
    /// A directory of the host, below a writable layer.
    Dir(String),
    /// A tar archive on a web server.
    Archive {
        /// Address, with HTTP or HTTPS.
        url: String,
        /// Digest of the file, `sha256:…`.
        digest: String,
    },
}

impl Program {
    /// Parses the text in the place of an image. Returns `None` for an ordinary image, valid or not.
    ///
    /// # Errors
    /// The text is meant as a program, but is malformed.
    pub fn parse(image: &str) -> Result<Option<Self>, String> {
        // Clients add the default tag.
        let alias = image.strip_suffix(":latest").unwrap_or(image);
        let parsed = match (image.split_once(':'), alias.strip_prefix(DIR_ALIAS)) {
            _ if image == "host:" || alias == HOST_ALIAS => Ok(Self::Host),
            (_, Some(path)) => Self::dir(&format!("/{path}")),
            (Some(("host" | "dir" | "archive", _)), _) if Reference::parse(image).is_ok() => return Ok(None),
            (Some(("host", rest)), _) if rest.starts_with('/') => Err("the program is the command, as in host: /opt/app/run"),
            (Some(("dir", path)), _) => Self::dir(path),
            (Some(("archive", rest)), _) => Self::archive(rest),
            _ => return Ok(None),
        };
        if image.len() > MAX_LENGTH || image.contains(char::is_control) {
            return Err(format!("invalid reference format: use at most {MAX_LENGTH} bytes, and no control characters"));
        }
        parsed.map(Some).map_err(|why| format!("invalid reference format {image:?}: {why}"))
    }

    /// Returns the program, if the text is a valid one.
    #[must_use]
    pub fn of(image: &str) -> Option<Self> {
        Self::parse(image).ok().flatten()
    }

    fn dir(text: &str) -> Result<Self, &'static str> {
        if !is_plain(text) {
            return Err("use an absolute path without .., as in dir:/srv/app");
        }
        // Lists of images read the rest as a digest.
        if text.contains('@') {
            return Err("a directory has no digest, and its path must not contain @");
        }
        match path::clean(text).as_str() {
            "/" => Err("use host: for the root of the host"),
            path => Ok(Self::Dir(path.to_owned())),
        }
    }

    fn archive(text: &str) -> Result<Self, &'static str> {
        let parts = text.rsplit_once('@').filter(|(_, digest)| valid_digest(digest));
        let (url, digest) = parts.ok_or("append @sha256: and the checksum that sha256sum prints for the archive")?;
        let rest = url.strip_prefix("https://").or_else(|| url.strip_prefix("http://")).unwrap_or_default();
        let server = rest.split('/').next().unwrap_or_default();
        if server.is_empty() || url.contains(' ') {
            return Err("use an http or https URL, as in archive:https://example.com/app.tgz@sha256:…");
        }
        if server.contains('@') {
            return Err("the URL must not contain a login, which lists and events would show");
        }
        Ok(Self::Archive { url: url.to_owned(), digest: digest.to_owned() })
    }
}

impl fmt::Display for Program {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Host => f.write_str("host:"),
            Self::Dir(path) => write!(f, "dir:{path}"),
            Self::Archive { url, digest } => write!(f, "archive:{url}@{digest}"),
        }
    }
}

/// True for an absolute path without `..`, whose meaning would depend on symlinks.
fn is_plain(path: &str) -> bool {
    path.starts_with('/') && !path.split('/').any(|part| part == "..")
}

/// True if the text is meant as a program, so that no registry knows it. It may be malformed.
#[must_use]
pub fn is_program(image: &str) -> bool {
    Program::parse(image) != Ok(None)
}

/// True for all spellings of `host:`.
#[must_use]
pub fn is_host(image: &str) -> bool {
    Program::of(image) == Some(Program::Host)
}

/// True if a container of this image sees files of its host.
#[must_use]
pub fn reaches_host(image: &str) -> bool {
    matches!(Program::of(image), Some(Program::Host | Program::Dir(_)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pinned(text: &str) -> String {
        format!("{text}@sha256:{}", "a".repeat(64))
    }

    #[test]
    fn spellings_have_one_meaning() {
        let archive = pinned("archive:https://a.test:8443/@b/App.tgz?v=1");
        for (text, shown) in [
            ("host:", "host:"),
            ("skep.invalid/host:latest", "host:"),
            ("dir:/srv//My app/./", "dir:/srv/My app"),
            ("skep.invalid/dir/srv/app:latest", "dir:/srv/app"),
            (&archive, &archive),
        ] {
            assert_eq!(Program::of(text).expect(text).to_string(), shown);
            assert_eq!(reaches_host(text), text != archive);
        }
    }

    #[test]
    fn images_with_similar_names_stay_images() {
        for text in
            ["host", "host:1.0", "host:latest", "dir:latest", "host:5000/app", "dir:5000/a:1", &pinned("archive:v1"), "a b"]
        {
            assert_eq!(Program::parse(text), Ok(None), "{text}");
        }
    }

    #[test]
    fn malformed_programs_name_the_right_form() {
        for (text, hint) in [
            ("host:/bin/sh", "is the command"),
            ("dir:./app", "absolute path"),
            ("dir:/srv/../etc", "without .."),
            ("dir://.", "use host:"),
            ("dir:/a\n", "control characters"),
            (&pinned("skep.invalid/dir/etc"), "no digest"),
            ("archive:https://a.test/b", "append @sha256:"),
            (&pinned("archive:file:///b"), "http or https"),
            (&pinned("archive:https://me:word@a.test/b"), "a login"),
        ] {
            assert!(Program::parse(text).expect_err(text).contains(hint) && is_program(text), "{text}");
        }
    }
}
