//! `login` and `logout`. The daemon verifies the credentials with the registry; the client stores them.

use std::io::{IsTerminal, Read};

use serde_json::json;

use crate::app::{App, Failure};
use crate::config::auth;
use crate::grammar::{Arity, Command, Matches};
use crate::options::read_text;
use crate::output::{note, print, warn};
use crate::terminal;

/// Maximum length of a password; tokens have some kilobytes.
const MAX_PASSWORD: u64 = 64 << 10;

const FLAGS: &str = "
    -p --password string Password or Personal Access Token (PAT)
    --password-stdin bool Take the Password or Personal Access Token (PAT) from stdin
    -u --username string Username";

/// `login`.
pub(super) const LOGIN: Command =
    Command::new("login", "[OPTIONS] [SERVER]", "Authenticate to a registry", Arity::AtMost(1), &[FLAGS], |a, m| {
        Box::pin(login(a, m))
    })
    .with_examples(&["login registry.example:5000", "login -u me --password-stdin registry.example < token"]);
/// `logout`.
pub(super) const LOGOUT: Command =
    Command::new("logout", "[SERVER]", "Log out from a registry", Arity::AtMost(1), &[], |a, m| Box::pin(logout(a, m)));

/// Returns the registry as it is named in stored credentials.
fn server(credentials_from_flags: &str) -> &str {
    match auth::host_of(credentials_from_flags) {
        "" | "docker.io" | "index.docker.io" | "registry-1.docker.io" => auth::DOCKER_HUB,
        host => host,
    }
}

/// Returns user name and password from flags and standard input; values that were not given are empty.
fn credentials_from_flags(matches: &Matches) -> Result<(String, String), Failure> {
    let user = matches.text_or_empty("username").trim().to_owned();
    if !matches.on("password-stdin") {
        if matches.given("password") {
            warn("WARNING! Using --password via the CLI is insecure. Use --password-stdin.");
        }
        return Ok((user, matches.text_or_empty("password").to_owned()));
    }
    if matches.given("password") {
        return Err(Failure::new("--password and --password-stdin are mutually exclusive"));
    }
    if user.is_empty() {
        return Err(Failure::new("Must provide --username with --password-stdin"));
    }
    let read = read_text(std::io::stdin().take(MAX_PASSWORD));
    let password = read.map_err(|e| Failure::new(format!("read the password from standard input: {e}")))?;
    let password = password.trim_end_matches(['\r', '\n']).to_owned();
    if password.is_empty() {
        return Err(Failure::new("password is empty"));
    }
    Ok((user, password))
}

/// Prompts for the values that were not given.
fn prompt_credentials(user: String, password: String, known: &str) -> Result<(String, String), Failure> {
    if !std::io::stdin().is_terminal() {
        return Err(Failure::new("Error: Cannot perform an interactive login from a non TTY device"));
    }
    let user = match user {
        user if !user.is_empty() => user,
        _ => {
            let question = if known.is_empty() { "Username: ".to_owned() } else { format!("Username ({known}): ") };
            let typed = terminal::prompt(&question)?;
            if typed.is_empty() { known.to_owned() } else { typed }
        }
    };
    if user.is_empty() {
        return Err(Failure::new("Error: Non-null Username Required"));
    }
    let password = if password.is_empty() { terminal::prompt_hidden("Password: ")? } else { password };
    if password.is_empty() {
        return Err(Failure::new("Error: Password Required"));
    }
    Ok((user, password))
}

async fn login(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let server = server(matches.arg(0));
    let (user, password) = credentials_from_flags(matches)?;
    let stored = auth::lookup(&app.config, server);
    let known = stored.as_ref().and_then(|s| s["username"].as_str()).unwrap_or_default().to_owned();
    if user.is_empty()
        && password.is_empty()
        && let Some(stored) = stored
    {
        print(&format!("Authenticating with existing credentials... [Username: {known}]\n"))?;
        match app.client().await?.call("POST", "/auth", Some(&stored)).await {
            Ok(done) => {
                print(&format!("\n{}\n", done["Status"].as_str().unwrap_or_default()))?;
                return Ok(0);
            }
            Err(e) => note(&format!("Login did not succeed, error: {}\n", Failure::from(e).message)),
        }
    }
    let (user, password) =
        if user.is_empty() || password.is_empty() { prompt_credentials(user, password, &known)? } else { (user, password) };
    let body = json!({"username": user, "password": password, "serveraddress": server});
    let done = app.client().await?.call("POST", "/auth", Some(&body)).await?;
    let token = done["IdentityToken"].as_str().filter(|t| !t.is_empty());
    if auth::store(&app.config, server, &user, token.unwrap_or(&password), token.is_some())? {
        warn(&format!(
            "\nWARNING! Your credentials are stored unencrypted in '{}'.\nConfigure a credential helper to remove this warning. \
             See\nhttps://docs.docker.com/go/credential-store/\n",
            app.config.dir.join("config.json").display()
        ));
    }
    print(&format!("{}\n", done["Status"].as_str().unwrap_or_default()))?;
    Ok(0)
}

async fn logout(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let server = server(matches.arg(0));
    print(&format!("Removing login credentials for {server}\n"))?;
    auth::erase(&app.config, server).map_err(|e| Failure::new(format!("could not erase credentials: {e}")))?;
    Ok(0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::tests::read;

    #[test]
    fn docker_hub_aliases_share_credentials() {
        assert_eq!(
            (server(""), server("docker.io"), server("https://index.docker.io/v1/")),
            (auth::DOCKER_HUB, auth::DOCKER_HUB, auth::DOCKER_HUB)
        );
        assert_eq!(server("https://reg.example:5000/v2/"), "reg.example:5000");
    }

    #[test]
    fn password_flags_are_mutually_exclusive() {
        let of = |line: &str| credentials_from_flags(&read(line)).map_err(|e| e.message);
        assert_eq!(of("login -u me -p x").unwrap(), ("me".to_owned(), "x".to_owned()));
        assert!(of("login -u me -p x --password-stdin").unwrap_err().contains("mutually exclusive"));
        assert!(of("login --password-stdin").unwrap_err().contains("Must provide --username"));
    }
}
