//! Rejects requests that a web page sends from an operator's browser without the operator's knowledge.
//!
//! The browser can reach loopback addresses and private networks. Any site that its user visits could
//! therefore operate the node (CSRF), or read from it through a domain that resolves to its address (DNS
//! rebinding). A token prevents both, because no page knows it. Without a token, the node checks headers that
//! browsers set and pages cannot change.

use axum::http::{
    HeaderMap, HeaderName, HeaderValue,
    header::{HOST, ORIGIN},
    uri::Authority,
};

/// The browser's statement about the page that sends a request
/// ([Fetch Metadata](https://www.w3.org/TR/fetch-metadata/)).
const SEC_FETCH_SITE: HeaderName = HeaderName::from_static("sec-fetch-site");

/// Why a request is rejected, if it is.
pub(super) fn objection(headers: &HeaderMap, has_token: bool, is_for_any_name: bool) -> Option<&'static str> {
    let values = |name: &HeaderName| headers.get_all(name).into_iter().map(HeaderValue::as_bytes);
    if !values(&SEC_FETCH_SITE).all(|site| matches!(site, b"none" | b"same-origin")) {
        return Some("rejected: the request comes from a page of another site");
    }
    let host = headers.get(HOST).map(HeaderValue::as_bytes);
    let is_own = |origin: &[u8]| host.is_some_and(|host| origin.strip_suffix(host).is_some_and(is_scheme));
    if !has_token && !values(&ORIGIN).all(is_own) {
        return Some("rejected: the request's Origin header names another site");
    }
    if !is_for_any_name && !values(&HOST).all(is_address) {
        return Some(
            "rejected: without --admin-token-file a node answers only under its \
             IP address and localhost, not under the name in the Host header",
        );
    }
    None
}

fn is_scheme(text: &[u8]) -> bool {
    matches!(text, b"http://" | b"https://")
}

/// Whether the host is an address or `localhost`, not a name that others could redirect here.
fn is_address(host: &[u8]) -> bool {
    let Ok(authority) = Authority::try_from(host) else { return false };
    let host = authority.host();
    let ip = host.trim_start_matches('[').trim_end_matches(']');
    host.eq_ignore_ascii_case("localhost") || ip.parse::<std::net::IpAddr>().is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_answered(headers: &[(HeaderName, &str)], has_token: bool) -> bool {
        let headers = headers.iter().map(|(name, value)| (name.clone(), value.parse().unwrap())).collect();
        objection(&headers, has_token, has_token).is_none()
    }

    #[test]
    fn only_ip_addresses_and_localhost_are_accepted_without_a_token() {
        for host in ["127.0.0.1:9379", "127.0.0.1", "[::1]:9379", "10.1.2.3:9379", "localhost", "LocalHost:1"]
        {
            assert!(is_answered(&[(HOST, host)], false), "{host}");
        }
        for host in
            ["evil.example", "evil.example:9379", "127.0.0.1.evil.example", "localhost.evil.example", ""]
        {
            assert!(!is_answered(&[(HOST, host)], false), "{host}");
            assert!(is_answered(&[(HOST, host)], true), "{host}, with a token");
        }
        assert!(is_answered(&[], false), "HTTP/1.0 needs no Host, and every browser sends one");
    }

    #[test]
    fn only_requests_of_the_nodes_own_page_are_accepted() {
        let host = (HOST, "127.0.0.1:9379");
        for (origin, is_own) in [
            ("http://127.0.0.1:9379", true),
            ("https://127.0.0.1:9379", true),
            ("http://127.0.0.1:3000", false),
            ("http://evil.example", false),
            ("http://evil.example/127.0.0.1:9379", false),
            ("null", false),
        ] {
            assert_eq!(is_answered(&[host.clone(), (ORIGIN, origin)], false), is_own, "{origin}");
        }
        for (site, is_own) in
            [("none", true), ("same-origin", true), ("same-site", false), ("cross-site", false)]
        {
            for has_token in [false, true] {
                assert_eq!(is_answered(&[host.clone(), (SEC_FETCH_SITE, site)], has_token), is_own, "{site}");
            }
        }
    }
}
