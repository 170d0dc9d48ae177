//! Tickets with which a node reads an image of another node. A manager signs them with the key of its certificate, so the other node needs
//! neither the tables of the swarm nor a connection to a manager.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rcgen::{KeyPair, SigningKey};
use rustls_pki_types::alg_id;
use skep_types::image::ImageTicket;
use skep_types::spec::Role;
use skep_types::{NodeId, Time};

use crate::cert::parse;
use crate::{PkiError, certificates, identity, verify_node};

/// Validity of a ticket. The clocks of two nodes may differ by almost as much.
const LIFETIME: Duration = Duration::from_secs(3600);
/// Start of the signed text. It keeps a signature from being valid for anything else.
const PURPOSE: &str = "skep image ticket 1";

fn to_time(at: SystemTime) -> Time {
    Time(0).after(at.duration_since(UNIX_EPOCH).unwrap_or_default())
}

/// Returns the text that a manager signs. An image is a digest, so it contains no line break.
fn content(node: NodeId, image: &str, until: Time) -> String {
    format!("{PURPOSE}\n{node}\n{image}\n{}", until.0)
}

/// Allows a node to read an image for an hour. `chain_pem` and `key_pem` are the certificate and the key of a manager.
///
/// # Errors
/// Returns [`PkiError::Parse`] if the key is invalid, or [`PkiError::Crypto`].
pub fn issue_ticket(
    (chain_pem, key_pem): (&str, &str),
    node: NodeId,
    image: &str,
    now: SystemTime,
) -> Result<ImageTicket, PkiError> {
    let key = KeyPair::from_pem(key_pem).map_err(|e| PkiError::Parse { what: "key", cause: e.to_string() })?;
    let until = to_time(now + LIFETIME);
    let signature = key.sign(content(node, image, until).as_bytes());
    let signature = signature.map_err(|e| PkiError::Crypto { op: "sign image ticket", cause: e.to_string() })?;
    Ok(ImageTicket { node, image: image.to_owned(), until, chain: chain_pem.to_owned(), signature: signature.into() })
}

/// Checks that a manager of the swarm with this root (PEM) allows `node` to read `image`.
///
/// # Errors
/// Returns [`PkiError::Ticket`] with the reason, or [`PkiError::Untrusted`] or [`PkiError::Parse`] for its certificate.
pub fn check_ticket(root_pem: &str, ticket: &ImageTicket, node: NodeId, image: &str, now: SystemTime) -> Result<(), PkiError> {
    let refuse = |why: String| Err(PkiError::Ticket(why));
    if ticket.node != node {
        return refuse(format!("the ticket is for node {}", ticket.node));
    }
    if ticket.image != image {
        return refuse(format!("the ticket is for image {}", ticket.image));
    }
    if ticket.until < to_time(now) {
        return refuse(format!("the ticket expired at {}", ticket.until.rfc3339()));
    }
    verify_node(root_pem, &ticket.chain, now)?;
    let signer = &certificates(&ticket.chain)?[0];
    if identity(signer)?.role != Role::Manager {
        return refuse("the ticket was not signed by a manager".to_owned());
    }
    let signer = parse(signer)?;
    let provider = skep_tls::provider();
    // All keys of nodes are of this type.
    let algorithm = provider.signature_verification_algorithms.all.iter().find(|algorithm| {
        algorithm.public_key_alg_id() == alg_id::ECDSA_P256 && algorithm.signature_alg_id() == alg_id::ECDSA_SHA256
    });
    let content = content(ticket.node, &ticket.image, ticket.until);
    let key = &signer.public_key().subject_public_key.data;
    match algorithm.map(|algorithm| algorithm.verify_signature(key, content.as_bytes(), &ticket.signature.0)) {
        Some(Ok(())) => Ok(()),
        _ => refuse("the ticket has a wrong signature".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use skep_types::ClusterId;

    use super::*;
    use crate::{Identity, RootCa, key_pair};

    const IMAGE: &str = "sha256:1";
    const NODE: NodeId = NodeId(7);

    /// Returns the certificate and the key of a node.
    fn member(root: &RootCa, role: Role, now: SystemTime) -> (String, String) {
        let (key, csr) = key_pair().unwrap();
        let who = Identity { node: NodeId(1), role, cluster: ClusterId(1) };
        (root.issue(&csr, &who, now, Duration::from_secs(90 * 24 * 3600)).unwrap(), key)
    }

    #[test]
    fn ticket_is_valid_for_one_node_and_image_and_for_an_hour() {
        let now = SystemTime::now();
        let root = RootCa::create(now).unwrap();
        let (chain, key) = member(&root, Role::Manager, now);
        let ticket = issue_ticket((&chain, &key), NODE, IMAGE, now).unwrap();
        let check = |ticket: &ImageTicket, node, image: &str, minutes: u64| {
            let at = now + Duration::from_secs(minutes * 60);
            check_ticket(root.cert_pem(), ticket, node, image, at).map_err(|e| e.to_string()).err().unwrap_or_default()
        };
        assert_eq!((check(&ticket, NODE, IMAGE, 0), check(&ticket, NODE, IMAGE, 59)), (String::new(), String::new()));
        for (node, image, minutes, why) in [
            (NodeId(8), IMAGE, 0, "the ticket is for node"),
            (NODE, "sha256:2", 0, "the ticket is for image sha256:1"),
            (NODE, IMAGE, 61, "the ticket expired at"),
        ] {
            let error = check(&ticket, node, image, minutes);
            assert!(error.contains(why), "{error}");
        }
        // Each field is signed.
        let changed = [
            (ImageTicket { node: NodeId(8), ..ticket.clone() }, NodeId(8), IMAGE, 0),
            (ImageTicket { image: "sha256:2".to_owned(), ..ticket.clone() }, NODE, "sha256:2", 0),
            (ImageTicket { until: ticket.until.after(LIFETIME), ..ticket.clone() }, NODE, IMAGE, 61),
            (ImageTicket { signature: vec![0; 70].into(), ..ticket }, NODE, IMAGE, 0),
        ];
        for (ticket, node, image, minutes) in changed {
            assert!(check(&ticket, node, image, minutes).contains("wrong signature"));
        }
    }

    #[test]
    fn only_managers_of_the_same_swarm_can_issue_tickets() {
        let now = SystemTime::now();
        let (root, other) = (RootCa::create(now).unwrap(), RootCa::create(now).unwrap());
        let check = |(chain, key): (String, String)| {
            let ticket = issue_ticket((&chain, &key), NODE, IMAGE, now).unwrap();
            check_ticket(root.cert_pem(), &ticket, NODE, IMAGE, now)
        };
        assert_eq!(check(member(&root, Role::Manager, now)), Ok(()));
        assert!(check(member(&root, Role::Worker, now)).is_err_and(|e| e.to_string().contains("not signed by a manager")));
        assert!(check(member(&other, Role::Manager, now)).is_err());
    }
}
