//! Selects the certificate for a peer.

use std::sync::Arc;

use carillon_proto::peer::{ALPN, ALPN_OLD};
use rustls::{
    SignatureScheme,
    client::ResolvesClientCert,
    crypto::CryptoProvider,
    server::{ClientHello, ResolvesServerCert},
    sign::CertifiedKey,
};

#[allow(deprecated, reason = "ring has no post-quantum key exchange, but builds everywhere")]
pub(super) fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}

/// A node's certificate, and the one for nodes with older versions.
#[derive(Clone, Debug)]
pub(super) struct Identity {
    own: Arc<CertifiedKey>,
    /// `None` if such nodes are rejected.
    old: Option<Arc<CertifiedKey>>,
    /// The authority of `own`, if that of `old` is different.
    authority: Option<Vec<u8>>,
    /// The supported protocols, the newest first.
    pub(super) protocols: Vec<Vec<u8>>,
}

impl Identity {
    /// The same certificate for all peers.
    pub(super) fn of(own: CertifiedKey) -> Self {
        let (own, protocols) = (Arc::new(own), vec![ALPN.to_vec(), ALPN_OLD.to_vec()]);
        Self { old: Some(Arc::clone(&own)), own, authority: None, protocols }
    }

    /// One certificate for peers that know `authority`, as encoded in its certificate, and another one, or
    /// none, for older versions.
    pub(super) fn by_version(own: CertifiedKey, authority: Vec<u8>, old: Option<CertifiedKey>) -> Self {
        let protocols = std::iter::once(ALPN).chain(old.as_ref().map(|_| ALPN_OLD)).map(<[u8]>::to_vec);
        let protocols = protocols.collect();
        Self { own: Arc::new(own), old: old.map(Arc::new), authority: Some(authority), protocols }
    }

    /// The identity of a node with an older version.
    #[cfg(test)]
    pub(super) fn of_older_version(own: CertifiedKey) -> Self {
        Self { protocols: vec![ALPN_OLD.to_vec()], ..Self::of(own) }
    }
}

impl ResolvesServerCert for Identity {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let is_new = hello.alpn().is_some_and(|mut protocols| protocols.any(|protocol| protocol == ALPN));
        if is_new { Some(Arc::clone(&self.own)) } else { self.old.clone() }
    }
}

impl ResolvesClientCert for Identity {
    fn resolve(&self, authorities: &[&[u8]], _: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        let is_known = self.authority.as_deref().is_none_or(|own| authorities.contains(&own));
        if is_known { Some(Arc::clone(&self.own)) } else { self.old.clone() }
    }

    fn has_certs(&self) -> bool {
        true
    }
}
