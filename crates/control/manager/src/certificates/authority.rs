//! The calls with which the leader reaches a certificate authority. The daemon implements them.

use std::net::IpAddr;

use async_trait::async_trait;
use skep_plan::certificates::{AuthorityError, RenewalAdvice};
use skep_types::Secret;
use skep_types::entry::ChallengeAnswer;
use skep_types::site::{Issuer, SiteOrder};

/// A host name does not lead to this swarm.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Misdirected {
    /// Addresses of the name in DNS. `None` if the name server does not answer.
    pub addresses: Option<Vec<IpAddr>>,
    /// The result instead of the expected answer.
    pub reason: String,
}

/// An order that the authority has accepted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PlacedOrder {
    /// Address of the order.
    pub url: String,
    /// Private key for the new certificate, in PEM format.
    pub key: Secret,
    /// Answers of the nodes to the authority. Empty if it trusts an earlier answer, or checks a DNS record.
    pub answers: Vec<ChallengeAnswer>,
    /// Value of the DNS record that the authority checks. Empty if it checks none.
    pub record: String,
}

/// Connection to a certificate authority, and to the host names as clients see them.
#[async_trait]
pub trait CertificateAuthority: Send + Sync + 'static {
    /// Checks that requests to a host name get an answer of this swarm.
    ///
    /// # Errors
    /// [`Misdirected`].
    async fn check(&self, name: &str, expected: &ChallengeAnswer) -> Result<(), Misdirected>;

    /// Creates an account, and accepts the terms of the authority. Returns the account with its private key.
    ///
    /// # Errors
    /// [`AuthorityError`].
    async fn create_account(&self, issuer: &Issuer) -> Result<Secret, AuthorityError>;

    /// Places an order for a host name. With `by_dns`, the authority checks a DNS record. `replaces` is the ID of the present certificate
    /// (RFC 9773, 5), with which a renewal is exempt from limits.
    ///
    /// # Errors
    /// [`AuthorityError`].
    async fn order(
        &self,
        issuer: &Issuer,
        name: &str,
        by_dns: bool,
        replaces: Option<&str>,
    ) -> Result<PlacedOrder, AuthorityError>;

    /// Returns an order for a host name that the authority has accepted, but whose address is not stored. Authorities that return such
    /// an order to a second call of [`Self::order`] need not find it.
    async fn open_order(&self, _issuer: &Issuer, _name: &str, _by_dns: bool) -> Option<PlacedOrder> {
        None
    }

    /// Creates the DNS record for a host name, and waits until the name servers have it. Can be repeated.
    ///
    /// # Errors
    /// [`AuthorityError::Unavailable`] if the hook does not accept it.
    async fn create_record(&self, issuer: &Issuer, name: &str, value: &str) -> Result<(), AuthorityError>;

    /// Removes the DNS record. Can be repeated.
    ///
    /// # Errors
    /// [`AuthorityError::Unavailable`] if the hook does not accept it.
    async fn remove_record(&self, issuer: &Issuer, name: &str, value: &str) -> Result<(), AuthorityError>;

    /// Asks the authority to request the answers.
    ///
    /// # Errors
    /// [`AuthorityError`].
    async fn answer(&self, issuer: &Issuer, order: &SiteOrder) -> Result<(), AuthorityError>;

    /// Returns the chain of certificates in PEM format. `None` if the authority needs more time.
    ///
    /// # Errors
    /// [`AuthorityError`].
    async fn finish(&self, issuer: &Issuer, name: &str, order: &SiteOrder) -> Result<Option<String>, AuthorityError>;

    /// Requests advice on the renewal of the certificate with this ID.
    ///
    /// # Errors
    /// [`AuthorityError`].
    async fn inquire(&self, issuer: &Issuer, certificate: &str) -> Result<RenewalAdvice, AuthorityError>;
}
