//! [`Admission`]: which other nodes this one talks to. `proto/peer.proto` specifies the handshake.
//!
//! A node reads and writes all keys, so it must prove as much as a client with all rights: by a certificate
//! of the cluster's authority, or by a secret. Both ends of a connection check the other, because whoever
//! takes the address of a member would otherwise be sent its writes.
//!
//! The caller proves itself first. So a stranger that connects gets nothing from which to guess the secret.

use crate::addresses::is_local;
use ring::hmac;
use ring::rand::{SecureRandom as _, SystemRandom};
use std::net::IpAddr;
use tonic::metadata::{MetadataMap, MetadataValue};

const CHALLENGE_HEADER: &str = "esker-challenge-bin";
const PROOF_HEADER: &str = "esker-proof-bin";

/// A node has two secrets while the secret changes. More proofs would be more guesses in one call.
const MOST_PROOFS: usize = 2;

const NO_CERTIFICATE: &str =
    "a node must show a certificate that the authority of the cluster (`tls-ca`) has signed";
const OTHER_SECRET: &str = "the two nodes have no secret in common: give all nodes the same `cluster-secret`, or \
                            the same `password` if that is not set";
const NO_SECRET: &str = "a node with `users` but no `password` talks only to nodes that prove themselves: give \
                         all nodes the same `cluster-secret`, or certificates";
const NOT_LOCAL: &str = "a node without a secret takes only nodes of its own machine: give all nodes the same \
                         `password` or `cluster-secret`, or certificates. In a trusted network, `protected-mode = no` takes any";

/// The random bytes with which one end of a connection makes the proofs fit only this connection.
pub(crate) type Challenge = [u8; 16];

/// Draws a challenge. `None` if the system gives no random bytes.
pub(crate) fn new_challenge() -> Option<Challenge> {
    let mut challenge = Challenge::default();
    SystemRandom::new().fill(&mut challenge).ok()?;
    Some(challenge)
}

/// The challenges of one connection.
pub(crate) struct Challenges<'a> {
    pub(crate) callee: &'a [u8],
    pub(crate) caller: &'a [u8],
}

impl Challenges<'_> {
    /// What the caller signs. It differs from what the callee signs, so nobody can return a proof to its
    /// author.
    fn of_caller(&self) -> Vec<u8> {
        [b"caller", self.callee, self.caller].concat()
    }

    fn of_callee(&self) -> Vec<u8> {
        [b"callee", self.callee, self.caller].concat()
    }
}

/// What a caller has shown by its connection alone.
pub(crate) struct Visitor<'a> {
    pub(crate) from: IpAddr,
    pub(crate) has_certificate: bool,
    /// This node's challenge for the connection.
    pub(crate) challenge: &'a Challenge,
}

/// What other nodes must prove. By default, those of this machine need no proof, and no others are taken.
#[derive(Debug, Default)]
pub(crate) struct Admission {
    /// The secrets, of which another node must know one.
    pub(crate) secrets: Vec<hmac::Key>,
    /// Whether the peer port takes only TLS. A certificate is then the only proof.
    pub(crate) needs_certificate: bool,
    /// Whether clients must log in. No node is then taken without a proof.
    pub(crate) has_users: bool,
    /// Whether the operator lets other machines in without a proof.
    pub(crate) is_unprotected: bool,
}

impl Admission {
    /// The key for the proofs of a secret.
    pub(crate) fn key_of(secret: &str) -> hmac::Key {
        hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes())
    }

    /// Returns the headers with which this node proves itself as the caller.
    pub(crate) fn introduce(&self, challenges: &Challenges<'_>) -> MetadataMap {
        let mut headers = MetadataMap::new();
        headers.insert_bin(CHALLENGE_HEADER, MetadataValue::from_bytes(challenges.caller));
        for secret in &self.secrets {
            add_proof(&mut headers, secret, &challenges.of_caller());
        }
        headers
    }

    /// Checks a caller by the headers of its request, and returns those of the response.
    ///
    /// # Errors
    /// Says why the caller is refused, and what the operator can do.
    pub(crate) fn admit(
        &self,
        visitor: &Visitor<'_>,
        request: &MetadataMap,
    ) -> Result<MetadataMap, &'static str> {
        if self.needs_certificate && !visitor.has_certificate {
            return Err(NO_CERTIFICATE);
        }
        let theirs =
            request.get_bin(CHALLENGE_HEADER).and_then(|value| value.to_bytes().ok()).unwrap_or_default();
        let challenges = Challenges { callee: visitor.challenge, caller: &theirs };
        let mut response = MetadataMap::new();
        if let Some(secret) = self.proven(request, &challenges.of_caller()) {
            add_proof(&mut response, secret, &challenges.of_callee());
        } else if !visitor.has_certificate {
            self.allows_no_proof()?;
            if !self.is_unprotected && !is_local(visitor.from) {
                return Err(NOT_LOCAL);
            }
        }
        Ok(response)
    }

    /// Checks the callee by the headers of its response.
    ///
    /// # Errors
    /// Says why this node sends it nothing.
    pub(crate) fn trust(
        &self,
        challenges: &Challenges<'_>,
        response: &MetadataMap,
    ) -> Result<(), &'static str> {
        // If only TLS is spoken, the handshake has checked the callee's certificate.
        if self.needs_certificate || self.proven(response, &challenges.of_callee()).is_some() {
            return Ok(());
        }
        self.allows_no_proof()
    }

    fn allows_no_proof(&self) -> Result<(), &'static str> {
        if !self.secrets.is_empty() {
            Err(OTHER_SECRET)
        } else if self.has_users {
            Err(NO_SECRET)
        } else {
            Ok(())
        }
    }

    /// The secret with which one of the proofs in `headers` has signed `message`.
    fn proven(&self, headers: &MetadataMap, message: &[u8]) -> Option<&hmac::Key> {
        let values = headers.get_all_bin(PROOF_HEADER).iter().take(MOST_PROOFS);
        let proofs: Vec<_> = values.filter_map(|value| value.to_bytes().ok()).collect();
        self.secrets
            .iter()
            .find(|secret| proofs.iter().any(|proof| hmac::verify(secret, message, proof).is_ok()))
    }
}

fn add_proof(headers: &mut MetadataMap, secret: &hmac::Key, message: &[u8]) {
    headers.append_bin(PROOF_HEADER, MetadataValue::from_bytes(hmac::sign(secret, message).as_ref()));
}

#[cfg(test)]
mod tests {
    use super::*;

    const HERE: &str = "::ffff:127.0.0.1";
    const ELSEWHERE: &str = "192.0.2.1";
    const CHALLENGES: Challenges<'static> = Challenges { callee: &[1; 16], caller: &[2; 16] };

    fn knowing(secrets: &[&str]) -> Admission {
        Admission {
            secrets: secrets.iter().map(|secret| Admission::key_of(secret)).collect(),
            ..Admission::default()
        }
    }

    fn visitor(from: &str, has_certificate: bool) -> Visitor<'static> {
        Visitor { from: from.parse().unwrap(), has_certificate, challenge: &[1; 16] }
    }

    fn meet(caller: &Admission, visitor: Visitor<'_>, callee: &Admission) -> Result<(), &'static str> {
        let response = callee.admit(&visitor, &caller.introduce(&CHALLENGES))?;
        caller.trust(&CHALLENGES, &response)
    }

    #[test]
    fn nodes_need_a_common_secret_if_either_has_one() {
        for (caller, callee, outcome) in [
            (&["a"][..], &["a"][..], Ok(())),
            (&["b", "a"], &["a"], Ok(())),
            (&["a"], &["b", "a"], Ok(())),
            (&["a"], &["b"], Err(OTHER_SECRET)),
            (&[], &["a"], Err(OTHER_SECRET)),
            (&["a"], &[], Err(OTHER_SECRET)),
            (&["x", "y", "a"], &["a"], Err(OTHER_SECRET)),
        ] {
            let callee = Admission { is_unprotected: true, ..knowing(callee) };
            for from in [HERE, ELSEWHERE] {
                assert_eq!(
                    meet(&knowing(caller), visitor(from, false), &callee),
                    outcome,
                    "{caller:?} {callee:?}"
                );
            }
        }
    }

    #[test]
    fn without_a_secret_only_this_machine_or_a_certificate_is_taken() {
        let open = Admission::default();
        assert_eq!(meet(&open, visitor(HERE, false), &open), Ok(()));
        assert_eq!(meet(&open, visitor(ELSEWHERE, false), &open), Err(NOT_LOCAL));
        assert_eq!(meet(&open, visitor(ELSEWHERE, true), &open), Ok(()));
        let unprotected = Admission { is_unprotected: true, ..Admission::default() };
        assert_eq!(meet(&open, visitor(ELSEWHERE, false), &unprotected), Ok(()));
        let with_users = Admission { has_users: true, ..unprotected };
        assert_eq!(meet(&open, visitor(HERE, false), &with_users), Err(NO_SECRET));
        assert_eq!(meet(&with_users, visitor(HERE, false), &open), Err(NO_SECRET));
        let secured = |secret| Admission { needs_certificate: true, has_users: true, ..knowing(&[secret]) };
        assert_eq!(meet(&secured("a"), visitor(ELSEWHERE, true), &secured("b")), Ok(()));
        assert_eq!(meet(&secured("a"), visitor(HERE, false), &secured("a")), Err(NO_CERTIFICATE));
    }

    #[test]
    fn a_proof_fits_only_its_connection_and_its_role() {
        let node = knowing(&["a"]);
        let request = node.introduce(&CHALLENGES);
        let later = Visitor { challenge: &[3; 16], ..visitor(HERE, false) };
        assert_eq!(node.admit(&later, &request).unwrap_err(), OTHER_SECRET);
        assert_eq!(node.trust(&CHALLENGES, &request), Err(OTHER_SECRET));
        let response = node.admit(&visitor(HERE, false), &request).unwrap();
        assert_eq!(node.trust(&Challenges { caller: &[3; 16], ..CHALLENGES }, &response), Err(OTHER_SECRET));
    }
}
