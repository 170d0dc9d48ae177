//! Signs requests with AWS Signature Version 4 (see AWS's reference "Authenticating Requests"), and names the domains of regions. Pure.

use aws_lc_rs::{digest, hmac};

/// Access keys.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AccessKeys {
    /// ID of the key.
    pub id: String,
    /// The key itself.
    pub secret: skep_types::Secret,
    /// Session token of temporary keys.
    pub token: Option<skep_types::Secret>,
}

/// The parts of a request that are signed.
pub struct Signed<'a> {
    /// HTTP method.
    pub method: &'a str,
    /// Encoded path.
    pub path: &'a str,
    /// Canonical query string.
    pub query: &'a str,
    /// Headers, sorted by name in lower case.
    pub headers: &'a [(&'a str, &'a str)],
    /// SHA-256 of the body in hexadecimal.
    pub digest: &'a str,
    /// Region, such as `eu-west-1`.
    pub region: &'a str,
    /// Name of the AWS service, such as `s3`.
    pub service: &'a str,
    /// Time in the form `20150830T123600Z`.
    pub time: &'a str,
}

/// Returns a SHA-256 digest in hexadecimal.
pub fn sha256(bytes: &[u8]) -> String {
    hex::encode(digest::digest(&digest::SHA256, bytes).as_ref())
}

fn mac(key: &[u8], text: &str) -> hmac::Tag {
    hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), text.as_bytes())
}

/// Returns the value of the header `Authorization`.
pub fn authorization(keys: &AccessKeys, s: &Signed<'_>) -> String {
    let names = s.headers.iter().map(|(name, _)| *name).collect::<Vec<_>>().join(";");
    let headers: String = s.headers.iter().map(|(name, value)| format!("{name}:{}\n", value.trim())).collect();
    let request = format!("{}\n{}\n{}\n{headers}\n{names}\n{}", s.method, s.path, s.query, s.digest);
    let day = s.time.get(..8).unwrap_or(s.time);
    let scope = format!("{day}/{}/{}/aws4_request", s.region, s.service);
    let text = format!("AWS4-HMAC-SHA256\n{}\n{scope}\n{}", s.time, sha256(request.as_bytes()));
    let mut key = mac(format!("AWS4{}", &*keys.secret).as_bytes(), day);
    for part in [s.region, s.service, "aws4_request"] {
        key = mac(key.as_ref(), part);
    }
    let signature = hex::encode(mac(key.as_ref(), &text).as_ref());
    format!("AWS4-HMAC-SHA256 Credential={}/{scope}, SignedHeaders={names}, Signature={signature}", keys.id)
}

/// Returns the domain of a region's services. AWS has separate domains for China and for isolated regions.
pub fn domain(region: &str) -> &'static str {
    const SEPARATE: [(&str, &str); 5] = [
        ("cn-", "amazonaws.com.cn"),
        ("us-iso-", "c2s.ic.gov"),
        ("us-isob-", "sc2s.sgov.gov"),
        ("us-isof-", "csp.hci.ic.gov"),
        ("eu-isoe-", "cloud.adc-e.uk"),
    ];
    SEPARATE.iter().find(|(prefix, _)| region.starts_with(prefix)).map_or("amazonaws.com", |(_, domain)| domain)
}

/// True if a text can be the name of a region.
pub fn is_region(text: &str) -> bool {
    !text.is_empty() && text.chars().all(|c| c.is_ascii_alphanumeric() || c == '-')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn signature_matches_the_example_in_awss_documentation() {
        let keys = AccessKeys {
            id: "AKIDEXAMPLE".into(),
            secret: "wJalrXUtnFEMI/K7MDENG+bPxRfiCYEXAMPLEKEY".to_owned().into(),
            token: None,
        };
        let headers = [
            ("content-type", "application/x-www-form-urlencoded; charset=utf-8"),
            ("host", "iam.amazonaws.com"),
            ("x-amz-date", "20150830T123600Z"),
        ];
        let request = Signed {
            method: "GET",
            path: "/",
            query: "Action=ListUsers&Version=2010-05-08",
            headers: &headers,
            digest: &sha256(b""),
            region: "us-east-1",
            service: "iam",
            time: "20150830T123600Z",
        };
        assert_eq!(
            authorization(&keys, &request),
            "AWS4-HMAC-SHA256 Credential=AKIDEXAMPLE/20150830/us-east-1/iam/aws4_request, \
             SignedHeaders=content-type;host;x-amz-date, \
             Signature=5d672d79c15b13162d9279b0855cfba6789a8edb4c82c400e06b5924a6f2b5d7"
        );
    }

    #[test]
    fn signature_with_session_token_matches_a_python_implementation() {
        let secret = "wJalrXUtnFEMI/K7MDENG+bPxRfiCYEXAMPLEKEY".to_owned().into();
        let keys = AccessKeys { id: "AKIDEXAMPLE".into(), secret, token: Some("TOKEN".to_owned().into()) };
        let headers = [
            ("content-type", "application/x-amz-json-1.1"),
            ("host", "logs.eu-west-1.amazonaws.com"),
            ("x-amz-date", "20260101T000000Z"),
            ("x-amz-security-token", "TOKEN"),
            ("x-amz-target", "Logs_20140328.PutLogEvents"),
        ];
        let digest = &sha256(br#"{"logEvents":[]}"#);
        let (region, service, time) = ("eu-west-1", "logs", "20260101T000000Z");
        let call = Signed { method: "POST", path: "/", query: "", headers: &headers, digest, region, service, time };
        // Calculated with Python's `hmac` and `hashlib`.
        let expected = "5660f5d60b2a6609db8df3174432d35f0bfdc6613962eccd9fb5fdcaab20173a";
        assert!(authorization(&keys, &call).ends_with(&format!("Signature={expected}")));
    }
}
