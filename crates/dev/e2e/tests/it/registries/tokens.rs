//! A token server like those of large registries. All clients may pull, and the user `me` may also push. A login yields a token
//! that replaces the password.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddrV4, TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::{SystemTime, UNIX_EPOCH};

use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair};
use base64::Engine;
use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD};
use serde_json::{Value, json};

/// Name of the server, which also names the registry.
pub(super) const NAME: &str = "skep-test";
/// Replaces the password after a login.
const IDENTITY: &str = "identity";

/// A running server. Its thread ends with the process.
pub(super) struct Tokens {
    /// Certificate that registries must trust.
    pub(super) certificate: PathBuf,
    /// URL for clients.
    pub(super) realm: String,
    /// Ways in which clients have logged in.
    pub(super) seen: Arc<Mutex<Vec<&'static str>>>,
}

struct Signer {
    key: EcdsaKeyPair,
    certificate: Vec<u8>,
}

impl Tokens {
    pub(super) fn start(dir: &Path, address: SocketAddrV4) -> Self {
        let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).expect("a key");
        let signed =
            rcgen::CertificateParams::new(vec![NAME.to_owned()]).expect("parameters").self_signed(&key).expect("signed");
        let certificate = dir.join("tokens.pem");
        std::fs::write(&certificate, signed.pem()).expect("written");
        let key = EcdsaKeyPair::from_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, &key.serialize_der()).expect("a key");
        let signer = Signer { key, certificate: signed.der().to_vec() };
        let listener = TcpListener::bind(address).expect("a free port");
        let seen = Arc::new(Mutex::new(Vec::new()));
        let log = Arc::clone(&seen);
        std::thread::spawn(move || {
            for client in listener.incoming().flatten() {
                // A client that disconnects must not affect the others.
                let _ = signer.answer(client, &log);
            }
        });
        Self { certificate, realm: format!("http://{address}/token"), seen }
    }
}

/// Returns the parameters of a query or form.
fn parameters(text: &str) -> BTreeMap<String, String> {
    let decode = |text: &str| {
        let mut parts = text.split('%');
        let mut out = parts.next().unwrap_or_default().replace('+', " ");
        for part in parts {
            let (code, rest) = part.split_at_checked(2).expect("an encoded byte");
            out.push(char::from(u8::from_str_radix(code, 16).expect("hexadecimal digits")));
            out.push_str(&rest.replace('+', " "));
        }
        out
    };
    let mut out = BTreeMap::new();
    for (key, value) in text.split('&').filter_map(|pair| pair.split_once('=')) {
        // Several scopes mean the same as one list of them.
        let known: &mut String = out.entry(decode(key)).or_default();
        *known = format!("{known} {}", decode(value)).trim().to_owned();
    }
    out
}

impl Signer {
    fn answer(&self, client: TcpStream, seen: &Mutex<Vec<&'static str>>) -> std::io::Result<()> {
        let mut reader = BufReader::new(client);
        let (mut first, mut is_user, mut length) = (String::new(), false, 0);
        reader.read_line(&mut first)?;
        loop {
            let mut line = String::new();
            reader.read_line(&mut line)?;
            let Some((name, value)) = line.trim().split_once(": ") else { break };
            match name.to_ascii_lowercase().as_str() {
                "authorization" => is_user = value == format!("Basic {}", BASE64_STANDARD.encode("me:sesame")),
                "content-length" => length = value.parse().unwrap_or_default(),
                _ => {}
            }
        }
        let mut form = vec![0; length];
        reader.read_exact(&mut form)?;
        let query = first.split(' ').nth(1).and_then(|path| path.split_once('?')).map_or("", |(_, query)| query);
        let given = if length > 0 { parameters(&String::from_utf8_lossy(&form)) } else { parameters(query) };
        let value = |key: &str| given.get(key).map_or("", String::as_str);
        let has_identity = value("refresh_token") == IDENTITY;
        let is_refused = !has_identity && !is_user && !value("account").is_empty();
        seen.lock().expect("no panic").push(match (has_identity, is_user) {
            (true, _) => "identity",
            (_, true) => "password",
            _ => "anonymous",
        });
        let (status, body) = if is_refused {
            ("401 Unauthorized", json!({"details": "incorrect username or password"}))
        } else {
            let token = self.token(value("scope"), has_identity || is_user);
            let identity = if value("offline_token") == "true" { IDENTITY } else { "" };
            ("200 OK", json!({"token": token, "access_token": token, "expires_in": 300, "refresh_token": identity}))
        };
        let body = body.to_string();
        let head = format!("HTTP/1.1 {status}\r\nContent-Length: {}\r\nConnection: close\r\n\r\n", body.len());
        reader.get_mut().write_all((head + &body).as_bytes())
    }

    /// Returns a signed token (JWT) for scopes such as `repository:app:pull,push`.
    fn token(&self, scopes: &str, is_user: bool) -> String {
        let access = |scope: &str| {
            let [kind, name, actions] = scope.splitn(3, ':').collect::<Vec<_>>().try_into().ok()?;
            let actions: Vec<&str> = actions.split(',').filter(|action| is_user || *action == "pull").collect();
            Some(json!({"type": kind, "name": name, "actions": actions}))
        };
        let access: Vec<Value> = scopes.split(' ').filter_map(access).collect();
        let now = SystemTime::now().duration_since(UNIX_EPOCH).expect("after 1970").as_secs();
        let claims = json!({
            "iss": NAME, "aud": NAME, "sub": "", "jti": "1", "iat": now, "nbf": now - 60, "exp": now + 300, "access": access,
        });
        let header = json!({"typ": "JWT", "alg": "ES256", "x5c": [BASE64_STANDARD.encode(&self.certificate)]});
        let text = [header, claims].map(|part| BASE64_URL_SAFE_NO_PAD.encode(part.to_string())).join(".");
        let signature = self.key.sign(&SystemRandom::new(), text.as_bytes()).expect("signed");
        format!("{text}.{}", BASE64_URL_SAFE_NO_PAD.encode(signature))
    }
}
