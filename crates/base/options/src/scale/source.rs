//! Sources of a number for a whole service, such as the length of a queue or requests per second.

/// Where the leader reads the number.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Source {
    /// A server that returns plain text, or the JSON of a Prometheus query.
    Url(String),
    /// A command that runs through a shell in one of the tasks, like a health check.
    Command(String),
}

impl Source {
    /// Returns the URL or the command.
    #[must_use]
    pub fn text(&self) -> &str {
        let (Self::Url(text) | Self::Command(text)) = self;
        text
    }

    /// Parses the value of the label. Text with another scheme than `http` or `https` is not a valid command either.
    ///
    /// # Errors
    /// Returns what the value must be.
    pub fn parse(text: &str) -> Result<Self, String> {
        let scheme = text.split_once("://").map(|(scheme, rest)| (scheme.to_ascii_lowercase(), rest));
        match scheme {
            _ if text.is_empty() => Err("a URL, or a command that prints a number".to_owned()),
            Some((scheme, rest)) if matches!(scheme.as_str(), "http" | "https") => {
                check_address(rest)?;
                Ok(Self::Url(text.to_owned()))
            }
            Some((scheme, _)) if !scheme.is_empty() && scheme.bytes().all(|byte| byte.is_ascii_alphanumeric()) => {
                Err("a URL that begins with http:// or https://, or a command".to_owned())
            }
            _ => Ok(Self::Command(text.to_owned())),
        }
    }
}

/// Checks the host and port at the start of `rest`, which follows the scheme of a URL.
fn check_address(rest: &str) -> Result<(), String> {
    let address = rest.split(['/', '?', '#']).next().unwrap_or_default();
    if address.contains('@') {
        return Err("a URL without a user name, because every user of the swarm can read labels".to_owned());
    }
    // IPv6 addresses are enclosed in brackets.
    let after_host = address.rsplit_once(']').map_or(address, |(_, after)| after);
    let (host, port) = match after_host.rsplit_once(':') {
        Some((_, port)) => (&address[..address.len() - port.len() - 1], port),
        None => (address, "80"),
    };
    let is_valid = !host.is_empty() && !host.contains(char::is_whitespace) && port.parse().is_ok_and(|port: u16| port > 0);
    if is_valid { Ok(()) } else { Err("a URL such as http://127.0.0.1:9090/api/v1/query?query=…".to_owned()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_and_commands_are_distinguished() {
        for url in [
            "http://127.0.0.1:9090/api/v1/query?query=sum(up)@5",
            "HTTPS://metrics",
            "http://[fd00::1]:80/?a=b",
            "http://h?x=1",
        ] {
            assert_eq!(Source::parse(url), Ok(Source::Url(url.to_owned())), "{url}");
        }
        for command in ["redis-cli -h queue llen jobs", "curl -s http://queue/length", "cat /run/length"] {
            assert_eq!(Source::parse(command), Ok(Source::Command(command.to_owned())), "{command}");
        }
        for (invalid, expected) in [
            ("", "a URL, or a command"),
            ("ftp://host/file", "begins with http://"),
            ("http://", "a URL such as"),
            ("http://:80/", "a URL such as"),
            ("http://host:0/", "a URL such as"),
            ("http://host:port/", "a URL such as"),
            ("http://two words/", "a URL such as"),
            ("http://user:secret@host/", "without a user name"),
        ] {
            let error = Source::parse(invalid).expect_err(invalid);
            assert!(error.contains(expected), "{invalid}: {error}");
        }
    }
}
