//! Addresses of Git repositories: `https://example.org/a.git#branch:directory`, or with a query, `…/a.git?tag=v1&subdir=docs`.

use skep_dockerfile::is_git;

use crate::order::BuildFailure;

/// A part of a Git repository.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GitAddress {
    /// Address for `git`, without a fragment or query.
    pub url: String,
    /// Branch, tag or commit. Empty means the default branch.
    pub reference: String,
    /// Directory in the repository. Empty means its root.
    pub directory: String,
    /// First digits of the expected commit; empty for any.
    pub checksum: String,
    /// Keeps the folder `.git`.
    pub keep_git: bool,
    /// Also downloads submodules.
    pub submodules: bool,
    /// Files get the time of the commit instead of that of the download.
    pub commit_times: bool,
    /// Downloads the commit `checksum` and ignores the reference, which may have moved.
    pub by_commit: bool,
    /// Keys of the SSH server that the client trusts, in the format of `known_hosts`. If empty, the first key is accepted.
    pub known_hosts: String,
    /// Name of the client's SSH agent.
    pub agent: String,
}

impl Default for GitAddress {
    fn default() -> Self {
        Self {
            url: String::new(),
            reference: String::new(),
            directory: String::new(),
            checksum: String::new(),
            keep_git: false,
            submodules: true,
            commit_times: false,
            by_commit: false,
            known_hosts: String::new(),
            agent: "default".to_owned(),
        }
    }
}

/// Sets a value that the address may contain twice, if both are equal.
fn set(name: &str, old: &mut String, new: String) -> Result<(), BuildFailure> {
    if !old.is_empty() && *old != new {
        return Err(BuildFailure::invalid(format!("{name} conflicts: {old:?} vs {new:?}")));
    }
    *old = new;
    Ok(())
}

impl GitAddress {
    /// Parses an address. Returns `None` if it is not that of a repository.
    ///
    /// # Errors
    /// The query has an unknown key or an invalid value.
    pub fn parse(text: &str) -> Result<Option<Self>, BuildFailure> {
        // Docker's old short form.
        let is_short = text.starts_with("github.com/");
        if !is_short && !is_git(text) {
            return Ok(None);
        }
        let (url, fragment) = text.split_once('#').unwrap_or((text, ""));
        let (reference, directory) = fragment.split_once(':').unwrap_or((fragment, ""));
        let (url, query) = url.split_once('?').unwrap_or((url, ""));
        let url = url.strip_prefix("git+").unwrap_or(url);
        let url = if is_short { format!("https://{url}") } else { url.to_owned() };
        let mut out = Self { url, reference: reference.to_owned(), directory: directory.to_owned(), ..Self::default() };
        out.read(query)?;
        // Such names would be options of `git`.
        if out.reference.starts_with('-') || out.url.starts_with('-') {
            return Err(BuildFailure::invalid(format!("invalid address of a Git repository: {text}")));
        }
        Ok(Some(out))
    }

    /// Reads the query. Its keys are those of BuildKit.
    fn read(&mut self, query: &str) -> Result<(), BuildFailure> {
        let mut tag = String::new();
        let mut branch = String::new();
        let mut seen = Vec::new();
        for part in query.split('&').filter(|part| !part.is_empty()) {
            let (key, value) = part.split_once('=').unwrap_or((part, ""));
            let (key, value) = (decode(key), decode(value));
            if seen.contains(&key) {
                return Err(BuildFailure::invalid(format!("query {key:?} has multiple values")));
            }
            let is_switch = matches!(key.as_str(), "keep-git-dir" | "submodules" | "fetch-by-commit");
            if value.is_empty() && !is_switch {
                return Err(BuildFailure::invalid(format!("query {key:?} has no value")));
            }
            let invalid = || BuildFailure::invalid(format!("invalid {key} value: {value:?}"));
            let switch = || if value.is_empty() { Ok(true) } else { truth(&value).ok_or_else(invalid) };
            match key.as_str() {
                "ref" => set("ref", &mut self.reference, value.clone())?,
                "subdir" => set("subdir", &mut self.directory, value.clone())?,
                "tag" => tag.clone_from(&value),
                "branch" => branch.clone_from(&value),
                "checksum" | "commit" => self.checksum.clone_from(&value),
                "keep-git-dir" => self.keep_git = switch()?,
                "submodules" => self.submodules = switch()?,
                "fetch-by-commit" => self.by_commit = switch()?,
                "mtime" if matches!(value.as_str(), "checkout" | "commit") => self.commit_times = value == "commit",
                "mtime" => return Err(invalid()),
                _ => return Err(BuildFailure::invalid(format!("unexpected query {key:?}"))),
            }
            seen.push(key);
        }
        if !tag.is_empty() && !branch.is_empty() {
            return Err(BuildFailure::invalid("branch conflicts with tag"));
        }
        for (prefix, name) in [("refs/tags/", tag), ("refs/heads/", branch)] {
            if !name.is_empty() {
                let full = if name.starts_with(prefix) { name } else { format!("{prefix}{name}") };
                set("ref", &mut self.reference, full)?;
            }
        }
        Ok(())
    }

    /// Returns the address by which source policies name the repository. It does not depend on the protocol.
    pub(crate) fn identifier(&self) -> String {
        let place = match self.url.split_once("://") {
            Some((_, rest)) => rest.to_owned(),
            None => self.url.replacen(':', "/", 1),
        };
        let (server, path) = place.split_once('/').unwrap_or((&place, ""));
        let server = server.rsplit_once('@').map_or(server, |(_, server)| server);
        let directory = if self.directory.is_empty() { String::new() } else { format!(":{}", self.directory) };
        let part = format!("{}{directory}", self.reference);
        let hash = if part.is_empty() { "" } else { "#" };
        format!("git://{server}/{path}{hash}{part}")
    }

    /// True if `git` connects with SSH.
    pub(crate) fn is_ssh(&self) -> bool {
        self.url.starts_with("ssh://") || !self.url.contains("://")
    }

    /// Returns the scheme and server of an HTTP address, such as `https://example.org/`, and the name of the server.
    pub(crate) fn server(&self) -> Option<(String, &str)> {
        let (scheme, rest) = self.url.split_once("://").filter(|(scheme, _)| matches!(*scheme, "http" | "https"))?;
        let host = rest.split('/').next().unwrap_or_default();
        let host = host.rsplit_once('@').map_or(host, |(_, host)| host);
        Some((format!("{scheme}://{host}/"), host))
    }
}

/// Reads a truth value like Go.
pub(crate) fn truth(text: &str) -> Option<bool> {
    match text {
        "1" | "t" | "T" | "true" | "TRUE" | "True" => Some(true),
        "0" | "f" | "F" | "false" | "FALSE" | "False" => Some(false),
        _ => None,
    }
}

/// Decodes `%20` and the like.
pub(crate) fn decode(text: &str) -> String {
    let mut out = Vec::new();
    let mut rest = text.as_bytes();
    while let Some((first, after)) = rest.split_first() {
        let code =
            after.get(..2).and_then(|hex| std::str::from_utf8(hex).ok()).and_then(|hex| u8::from_str_radix(hex, 16).ok());
        match (first, code) {
            (b'%', Some(byte)) => {
                out.push(byte);
                rest = &after[2..];
            }
            _ => {
                out.push(*first);
                rest = after;
            }
        }
    }
    String::from_utf8_lossy(&out).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Option<GitAddress> {
        GitAddress::parse(text).expect(text)
    }

    fn parts(text: &str) -> Option<String> {
        parse(text).map(|a| [a.url, a.reference, a.directory].join(" "))
    }

    #[test]
    fn addresses_of_repositories_are_recognised() {
        assert_eq!(parts("https://a.org/b.git#main:sub/dir").as_deref(), Some("https://a.org/b.git main sub/dir"));
        assert_eq!(parts("git@a.org:b#v1").as_deref(), Some("git@a.org:b v1 "));
        assert_eq!(parts("github.com/a/b").as_deref(), Some("https://github.com/a/b  "));
        assert_eq!(parts("git+https://a.org/~b/c").as_deref(), Some("https://a.org/~b/c  "));
        assert_eq!(parts("https://a.org/b.tar.gz"), None);
        assert_eq!(parts("https://a.org/x?file=b.git/c"), None);
    }

    #[test]
    fn queries_select_a_version_and_a_part() {
        assert_eq!(parts("https://a.org/b.git?tag=v1&subdir=x%2Fy").as_deref(), Some("https://a.org/b.git refs/tags/v1 x/y"));
        assert_eq!(parts("git://a.org/b?branch=main").as_deref(), Some("git://a.org/b refs/heads/main "));
        assert_eq!(parts("git@a.org:b?ref=v1#v1").as_deref(), Some("git@a.org:b v1 "));
        let all = parse("https://a.org/b.git?keep-git-dir&submodules=0&mtime=commit&commit=12&fetch-by-commit=1")
            .expect("a repository");
        assert!(all.keep_git && !all.submodules && all.commit_times && all.by_commit && all.checksum == "12");
        for (query, why) in [
            ("x=1", "unexpected query \"x\""),
            ("tag", "query \"tag\" has no value"),
            ("tag=a&branch=b", "branch conflicts with tag"),
            ("ref=a&ref=b", "query \"ref\" has multiple values"),
            ("submodules=x", "invalid submodules value: \"x\""),
            ("tag=a&ref=b", "ref conflicts: \"b\" vs \"refs/tags/a\""),
            ("ref=--upload-pack=x", "invalid address"),
        ] {
            let error = GitAddress::parse(&format!("https://a.org/b.git?{query}")).expect_err(query);
            assert!(error.message.contains(why), "{error}");
        }
    }

    #[test]
    fn policies_name_repositories_without_their_protocol() {
        for (text, identifier) in [
            ("https://me@a.org/b.git#v1:docs", "git://a.org/b.git#v1:docs"),
            ("git@a.org:b/c.git", "git://a.org/b/c.git"),
            ("ssh://git@a.org/b#v1", "git://a.org/b#v1"),
        ] {
            assert_eq!(parse(text).map(|address| address.identifier()).as_deref(), Some(identifier));
        }
    }

    #[test]
    fn credentials_belong_to_a_server() {
        let server = |text: &str| parse(text).and_then(|a| a.server().map(|(scope, host)| format!("{scope} {host}")));
        assert_eq!(server("https://me@a.org:8443/b.git").as_deref(), Some("https://a.org:8443/ a.org:8443"));
        assert_eq!(server("git@a.org:b"), None);
        assert!(parse("git@a.org:b").is_some_and(|a| a.is_ssh()) && parse("git://a.org/b").is_some_and(|a| !a.is_ssh()));
    }
}
