//! Decides which parts of a text may be secret. Errors reach logs of pipelines, chat services and viewers of the web page.

use std::collections::BTreeMap;
use std::ops::Range;

use crate::spec::TaskSpec;

/// Replaces hidden values.
pub const HIDDEN: &str = "•••";
/// Ends a text that was cut, possibly within a secret.
const CUT: char = '…';
/// Shorter secrets would match parts of ordinary words.
const MIN_SECRET: usize = 4;
/// Shorter values with an ordinary name are ports, switches and names of hosts, which explain an error.
const MIN_VALUE: usize = 8;

/// True if the name of a variable, option or flag suggests that its value is secret.
#[must_use]
pub fn is_sensitive(name: &str) -> bool {
    const PARTS: [&str; 7] = ["pass", "pwd", "secret", "token", "credential", "key", "auth"];
    let name = name.to_ascii_lowercase();
    let last = name.rsplit(['_', '-', '.']).next().unwrap_or_default();
    !matches!(last, "file" | "path" | "dir") && (last == "pw" || PARTS.iter().any(|part| name.contains(part)))
}

/// Returns the program of a command line. Its arguments often contain passwords, and so do variables before it.
#[must_use]
pub fn program(line: &str) -> &str {
    let is_name = |word: &&str| word.chars().all(|c| c.is_ascii_alphanumeric() || "/._-+[".contains(c));
    line.split_whitespace().next().filter(is_name).unwrap_or(HIDDEN)
}

/// Returns what the value of a variable or option is shown as: [`HIDDEN`] under a sensitive name, else without the logins of URLs.
#[must_use]
pub fn shown_value(name: &str, value: &str) -> String {
    if is_sensitive(name) && !value.is_empty() { HIDDEN.to_owned() } else { without_credentials(value) }
}

/// Returns the `USER:PASSWORD` at the start of a text that follows `://`.
fn login(rest: &str) -> Option<&str> {
    let server = rest.split(|c: char| c.is_whitespace() || "/?#\"'".contains(c)).next()?;
    // The digest of an image also follows this sign.
    server.rsplit_once('@').filter(|(_, host)| !host.starts_with("sha256:")).map(|(login, _)| login)
}

/// Returns the passwords of the URLs in a value, also those with signs that a URL must escape.
pub fn url_passwords(text: &str) -> impl Iterator<Item = &str> {
    text.split("://").skip(1).filter_map(|rest| Some(rest.split_whitespace().next()?.rsplit_once('@')?.0.split_once(':')?.1))
}

/// Returns the positions of the secret values in the query of a URL. `rest` is the text that follows `://`.
fn tokens(rest: &str) -> Vec<Range<usize>> {
    let url = rest.split(|c: char| c.is_whitespace() || "#\"'".contains(c)).next().unwrap_or_default();
    let Some((path, query)) = url.split_once('?') else { return Vec::new() };
    let (mut found, mut end) = (Vec::new(), path.len());
    for parameter in query.split('&') {
        end += 1 + parameter.len();
        let Some((name, value)) = parameter.split_once('=').filter(|(_, value)| !value.is_empty()) else { continue };
        // The signature of a link to an object store is its password.
        if is_sensitive(name) || name == "sig" || name.to_ascii_lowercase().ends_with("signature") {
            found.push(end - value.len()..end);
        }
    }
    found
}

/// Replaces the user and the password of each URL in a text, as BuildKit does, and the tokens in its query.
#[must_use]
pub fn without_credentials(text: &str) -> String {
    let mut parts = text.split("://");
    let mut out = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        out.push_str("://");
        let mut shown_from = 0;
        for secret in login(part).map(|login| 0..login.len()).into_iter().chain(tokens(part)) {
            out.extend([&part[shown_from..secret.start], "xxxxx"]);
            shown_from = secret.end;
        }
        out.push_str(&part[shown_from..]);
    }
    out
}

/// The values that a container knows, and that texts about it must not contain.
#[derive(Default)]
pub struct Mask(Vec<String>);

impl std::fmt::Debug for Mask {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Mask(hidden)")
    }
}

impl Mask {
    /// Collects the values of a task. `secrets` are the contents of its secrets, and `service` is the name of its service.
    #[must_use]
    pub fn of_task<'a>(service: &str, spec: &TaskSpec, secrets: impl IntoIterator<Item = &'a [u8]>) -> Self {
        let (container, mut mask) = (&spec.container, Self::default());
        mask.add_variables(&container.env);
        mask.add_command(&[container.command.join(" "), container.args.join(" ")].join(" "));
        if let Some(check) = &container.health {
            mask.add_command(&check.test.join(" "));
        }
        for hook in container.settings.iter().flat_map(|settings| settings.post_start.iter().chain(&settings.pre_stop)) {
            mask.add_variables(&hook.env);
            mask.add_command(&hook.cmd.join(" "));
        }
        mask.add_options(&spec.log_options);
        for mount in &container.mounts {
            mask.add_options(&mount.volume_options);
        }
        for content in secrets {
            mask.add_file(&String::from_utf8_lossy(content));
        }
        // Every list shows these names, and errors need them. Variables often repeat a part, such as the tag of the image.
        let volumes = container.mounts.iter().map(|mount| mount.source.as_str());
        let names: Vec<&str> = volumes.chain([service, container.image.as_str()]).collect();
        mask.0.retain(|value| !names.iter().any(|name| name.contains(value.as_str())));
        mask
    }

    /// Adds the values of variables in the form `NAME=VALUE`.
    pub fn add_variables(&mut self, variables: &[String]) {
        for (name, value) in variables.iter().filter_map(|variable| variable.split_once('=')) {
            self.add(is_sensitive(name), value);
        }
    }

    /// Adds the arguments of a command line that look like passwords. They may come from a variable that the container lacks.
    pub fn add_command(&mut self, line: &str) {
        let mut previous = "";
        for word in line.split_whitespace().map(|word| word.trim_matches(['"', '\''])) {
            self.add_setting(word);
            let is_flag = previous.starts_with('-') && !previous.contains('=');
            if is_flag && is_sensitive(previous) && !word.starts_with('-') {
                self.add(true, word);
            } else if matches!(previous, "-a" | "-p" | "-P") {
                // The flags of the clients of Redis, MongoDB and SQL Server. Other programs use them for ports.
                self.add(false, word);
            } else if let Some(password) = word.strip_prefix("-p") {
                // The flag of MySQL.
                self.add(false, password.trim_matches(['"', '\'']));
            }
            previous = word;
        }
    }

    /// Adds the options of a log driver or a volume. The option `o` is a list of further options.
    fn add_options(&mut self, options: &BTreeMap<String, String>) {
        for (name, value) in options {
            if is_sensitive(name) {
                self.add(true, value);
            }
            for setting in value.split(',') {
                self.add_setting(setting);
            }
        }
    }

    /// Adds the content of a secret: one password, a key, or settings as in INI, JSON and YAML.
    fn add_file(&mut self, text: &str) {
        self.add(!text.trim().contains('\n'), text);
        for line in text.lines() {
            self.add_setting(line);
            for field in line.split([',', '{', '}', '[', ']']) {
                let (name, value) = field.split_once(':').unwrap_or(("", field));
                let [name, value] = [name, value].map(|part| part.trim().trim_matches(['"', '\'']));
                self.add(is_sensitive(name), value);
            }
        }
    }

    /// Adds the value of `NAME=VALUE` if the name is sensitive, and the passwords of URLs.
    fn add_setting(&mut self, setting: &str) {
        match setting.split_once('=') {
            Some((name, value)) if is_sensitive(name.trim()) => self.add(true, value.trim().trim_matches(['"', '\''])),
            _ => self.add_logins(setting),
        }
    }

    /// Adds each line of a value, because errors quote single lines.
    fn add(&mut self, is_secret: bool, value: &str) {
        let counts = |line: &&str| {
            if is_secret { line.len() >= MIN_SECRET } else { line.len() >= MIN_VALUE && !line.starts_with('/') }
        };
        self.0.extend(value.lines().map(str::trim).filter(counts).map(str::to_owned));
        self.add_logins(value);
    }

    fn add_logins(&mut self, text: &str) {
        // A parser quotes the parts of a password with unescaped signs as the port or the host.
        let passwords = url_passwords(text).flat_map(|password| password.split(['/', '?', '#', '@', ':']).chain([password]));
        let tokens = text.split("://").skip(1).flat_map(|rest| tokens(rest).into_iter().map(move |token| &rest[token]));
        self.0.extend(passwords.chain(tokens).filter(|secret| secret.len() >= MIN_SECRET).map(str::to_owned));
    }

    /// Returns a text without the values, and without the logins of URLs.
    #[must_use]
    pub fn apply(&self, text: &str) -> String {
        let mut out = String::with_capacity(text.len());
        // Values can overlap, so each position is examined.
        let mut hidden_until = 0;
        let mut cuts = text.match_indices(CUT).map(|(at, _)| at).peekable();
        for (at, c) in text.char_indices() {
            let rest = &text[at..];
            cuts.next_if(|cut| *cut < at);
            let before_cut = cuts.peek().map_or("", |cut| &text[at..*cut]);
            let length = |value: &String| match rest.starts_with(value.as_str()) {
                true => value.len(),
                false if before_cut.len() >= MIN_SECRET && value.starts_with(before_cut) => before_cut.len(),
                false => 0,
            };
            let end = at + self.0.iter().map(length).max().unwrap_or(0);
            if at >= hidden_until {
                if end > at { out.push_str(HIDDEN) } else { out.push(c) }
            }
            hidden_until = hidden_until.max(end);
        }
        without_credentials(&out)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::HealthConfig;
    use crate::spec::Mount;

    fn words(text: &str) -> Vec<String> {
        text.split(' ').map(str::to_owned).collect()
    }

    fn mask() -> Mask {
        let mut spec = TaskSpec::default();
        let container = &mut spec.container;
        container.image = "shop:2026-12-21".to_owned();
        container.env = words(
            "DB_PW=can1 ANY=canary-02 URL=pg://me:can3@db/x?token=can13 RAW=pg://me:can14/can15@db PORT=8080 DATA=/var/lib/data TAG=2026-12-21 KEY_FILE=/run/secrets/key",
        );
        container.args = words("--requirepass can4 --token=can5 -p 6379 --save");
        container.health = Some(HealthConfig { test: words("CMD cli -a canary-06 -p'canary-07'"), ..HealthConfig::default() });
        let volume_options = [("o".to_owned(), "vers=3,password=can8".to_owned())].into();
        container.mounts = vec![Mount { volume_options, ..Mount::default() }];
        spec.log_options.insert("splunk-token".to_owned(), "can9".to_owned());
        let json = r#"{"db":{"password":"can16","user":"canary-17","port":8080}}"#;
        let files = ["can10\n", "[db]\npassword = \"can11\"\ncanary-12\n", json, "db:\n  token: 'can18'\n"];
        Mask::of_task("web", &spec, files.map(str::as_bytes))
    }

    #[test]
    fn each_kind_of_secret_is_hidden() {
        let secrets = "can1 canary-02 can3 can4 can5 canary-06 canary-07 can8 can9 can10 can11 canary-12 can13 can14 can15 can16 canary-17 can18";
        for secret in secrets.split(' ') {
            assert_eq!(mask().apply(&format!("denied: ä{secret}!")), "denied: ä•••!", "{secret}");
        }
        assert_eq!(mask().apply("cut at canar…: unhealthy"), "cut at •••…: unhealthy");
        assert_eq!(Mask(words("abcdef defghi")).apply("abcdefghi."), "•••.");
    }

    #[test]
    fn ports_paths_and_names_stay() {
        let text = "shop:2026-12-21 cannot bind 8080 or 6379, read /var/lib/data or /run/secrets/key with vers=3 and a password in [db]";
        assert_eq!(mask().apply(text), text);
    }

    #[test]
    fn only_the_program_of_a_command_is_shown() {
        let lines = ["/bin/redis-cli -a x", "PGPASSWORD=x psql", "http://h/?token=x", ""];
        assert_eq!(lines.map(program), ["/bin/redis-cli", HIDDEN, HIDDEN, HIDDEN]);
    }

    #[test]
    fn urls_lose_their_credentials() {
        for (text, expected) in [
            (
                "git clone https://token@a.test/x && curl http://u:p@ss@b.test",
                "git clone https://xxxxx@a.test/x && curl http://xxxxx@b.test",
            ),
            (
                "get http://a.test/x?v=1&token=ä&X-Amz-Signature=b failed",
                "get http://a.test/x?v=1&token=xxxxx&X-Amz-Signature=xxxxx failed",
            ),
            ("http://u:p@a.test?sig=a&key= b=c", "http://xxxxx@a.test?sig=xxxxx&key= b=c"),
            ("docker-image://app@sha256:1", "docker-image://app@sha256:1"),
            ("https://a.test/@scope/x me@a.test", "https://a.test/@scope/x me@a.test"),
        ] {
            assert_eq!(without_credentials(text), expected);
        }
    }
}
