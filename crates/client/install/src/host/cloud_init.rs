//! `host cloud-init`: user data with which new machines join the swarm at their first boot.

use skep_cli::app::{App, Failure};
use skep_cli::grammar::Matches;
use skep_cli::output::print;

use super::add::join_token;
use super::program::ServerBinary;
use super::text;

/// Lifetime of the token in nanoseconds, unless the user chooses another one.
const LIFETIME: i64 = 3_600_000_000_000;
/// Steps of a new machine. Managers are tried in turn for about five minutes, because one may be restarting.
const TEMPLATE: &str = r#"#cloud-config
write_files:
- path: /etc/skep/join-token
  permissions: '0600'
  content: @TOKEN@
runcmd:
- |
  set -e
  new=/usr/local/bin/.skep-download
  mkdir -p /usr/local/bin
  curl -fsSL --retry 5 -o "$new" '@URL@'
  echo "@DIGEST@  $new" | sha256sum -c
  chmod 755 "$new"
  joined=
  for attempt in $(seq 60); do
    for manager in @MANAGERS@; do
      "$new" install --join "$manager" --token-file /etc/skep/join-token && joined=yes && break 2
    done
    sleep 5
  done
  rm -f "$new" /etc/skep/join-token
  [ -n "$joined" ]
"#;

/// Fills in the template.
fn user_data(token: &str, managers: &[&str], url: &str, digest: &str) -> String {
    let values = [("@TOKEN@", token), ("@URL@", url), ("@DIGEST@", digest), ("@MANAGERS@", &managers.join(" "))];
    values.iter().fold(TEMPLATE.to_owned(), |data, (name, value)| data.replace(name, value))
}

/// Checks the address of the binary, which becomes part of a script.
fn check_url(url: &str) -> Result<(), Failure> {
    let is_web = url.starts_with("https://") || url.starts_with("http://");
    if is_web && !url.contains(|c: char| c == '\'' || c.is_whitespace() || c.is_control()) {
        return Ok(());
    }
    Err(Failure::new("--url must be the http:// or https:// address from which new machines download this binary"))
}

pub(super) async fn cloud_init(app: &App, matches: &Matches) -> Result<u8, Failure> {
    check_url(matches.text_or_empty("url"))?;
    let role = matches.text("role").unwrap_or("worker");
    if !matches!(role, "worker" | "manager") {
        return Err(Failure::new("invalid --role: expected worker or manager"));
    }
    let lifetime = matches.duration("for").unwrap_or(LIFETIME);
    let uses = matches.uint("uses").unwrap_or(1);
    if lifetime <= 0 || uses == 0 {
        return Err(Failure::new("--for and --uses must be greater than zero"));
    }
    let nodes = app.client().await?.call("GET", "/nodes", None).await?;
    let managers = nodes.as_array().into_iter().flatten().map(|node| &node["ManagerStatus"]);
    let managers: Vec<&str> = managers.filter(|m| m["Reachability"] == "reachable").map(|m| text(&m["Addr"])).collect();
    let program = ServerBinary::required(matches).await?;
    let token = join_token(app, role, lifetime, uses).await?;
    print(&user_data(&token, &managers, matches.text_or_empty("url"), program.digest()))?;
    Ok(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn user_data_contains_all_values() {
        let data = user_data("SWMTKN-1-x", &["10.0.0.1:2377", "10.0.0.2:2377"], "https://example.com/skep", "abc");
        for line in [
            "  content: SWMTKN-1-x",
            "  curl -fsSL --retry 5 -o \"$new\" 'https://example.com/skep'",
            "  echo \"abc  $new\" | sha256sum -c",
            "    for manager in 10.0.0.1:2377 10.0.0.2:2377; do",
        ] {
            assert!(data.lines().any(|l| l == line), "{line} is missing in:\n{data}");
        }
        assert!(!data.contains('@'), "{data}");
    }

    #[test]
    fn only_web_addresses_are_accepted() {
        assert_eq!(check_url("https://example.com/skep?v=1"), Ok(()));
        for invalid in ["", "skep", "ftp://x", "https://x/'; reboot", "https://x/a b"] {
            assert!(check_url(invalid).is_err(), "{invalid}");
        }
    }
}
