//! Tests of the certificates of log servers.

use std::sync::Arc;

use rustls::ServerConfig;
use rustls::pki_types::PrivateKeyDer;
use skep_http::tls::TlsSettings;
use tokio::io::AsyncReadExt;
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;

use crate::ContainerFacts;
use crate::wire::{ServerAddress, Wire};

#[tokio::test]
async fn server_certificate_is_verified() {
    let made = rcgen::generate_simple_self_signed(vec!["localhost".to_owned()]).expect("a certificate");
    let ca = std::env::temp_dir().join(format!("skep-tls-{}.pem", std::process::id()));
    std::fs::write(&ca, made.cert.pem()).expect("written");
    let key = PrivateKeyDer::try_from(made.signing_key.serialize_der()).expect("a key");
    let provider = skep_tls::provider();
    let config = ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions().expect("versions");
    let config = config.with_no_client_auth().with_single_cert(vec![made.cert.der().clone()], key).expect("a server");
    let acceptor = TlsAcceptor::from(Arc::new(config));
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("bound");
    let address = format!("localhost:{}", listener.local_addr().expect("address").port());
    let (heard, mut hear) = tokio::sync::mpsc::channel(4);
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            // The client rejects the certificate and disconnects.
            let Ok(mut stream) = acceptor.accept(stream).await else { continue };
            let mut bytes = vec![0; 100];
            let n = stream.read(&mut bytes).await.unwrap_or(0);
            let _ = heard.send(bytes[..n].to_vec()).await;
        }
    });
    let unknown = Wire::connect(&ServerAddress::Tls(address.clone(), TlsSettings::default()), &ContainerFacts::default())
        .await
        .expect_err("unknown certificate authority");
    assert!(unknown.to_string().contains("dial tcp localhost:"), "{unknown}");
    let known = TlsSettings { ca: Some(ca.clone()), ..TlsSettings::default() };
    let any = TlsSettings { skip_verify: true, ..TlsSettings::default() };
    for tls in [known, any] {
        let mut wire =
            Wire::connect(&ServerAddress::Tls(address.clone(), tls), &ContainerFacts::default()).await.expect("known");
        assert!(wire.send(&[b"hello".to_vec()]).await.1.is_ok());
        assert_eq!(hear.recv().await.expect("heard"), b"hello");
    }
    // The server sends no answer, but gets the request only if its certificate has the expected name.
    let url = skep_http::Url::read(&format!("https://{}", address.replace("localhost", "127.0.0.1"))).expect("a URL");
    for (name, is_accepted) in [(None, false), (Some("other.test"), false), (Some("localhost"), true)] {
        let tls = TlsSettings { ca: Some(ca.clone()), name: name.map(str::to_owned), ..TlsSettings::default() };
        let error = skep_http::HttpClient::new(url.clone(), tls).ask(hyper::Request::default()).await.expect_err("no answer");
        assert_eq!(!error.to_string().contains("invalid peer certificate"), is_accepted, "{name:?}: {error}");
    }
    assert!(hear.recv().await.expect("heard").starts_with(b"GET / HTTP/1.1"));
    std::fs::remove_file(&ca).expect("removed");
}
