//! Refuses requests that another site makes a browser send. Pure: headers in, a reason out.

use std::net::IpAddr;
use std::str::FromStr;

use hyper::http::uri::Authority;
use hyper::{HeaderMap, Method, Uri};

/// The address under which a proxy offers the page.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Proxy {
    /// As browsers write it in `Origin`.
    origin: String,
    host: String,
}

impl Proxy {
    pub(crate) fn has_tls(&self) -> bool {
        self.origin.starts_with("https:")
    }
}

impl FromStr for Proxy {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        const EXPECTED: &str = "expected the address that people type, such as https://kafka.example.com";
        let uri: Uri = text.to_ascii_lowercase().parse().map_err(|_| EXPECTED)?;
        let (scheme, host) = uri.scheme_str().zip(uri.host()).ok_or(EXPECTED)?;
        let port = match (scheme, uri.port_u16()) {
            ("http", None | Some(80)) | ("https", None | Some(443)) => String::new(),
            ("http" | "https", Some(port)) => format!(":{port}"),
            _ => return Err(EXPECTED),
        };
        Ok(Self { origin: format!("{scheme}://{host}{port}"), host: host.to_owned() })
    }
}

impl std::fmt::Display for Proxy {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.origin)
    }
}

pub(crate) struct Guard {
    pub(crate) has_tls: bool,
    pub(crate) proxy: Option<Proxy>,
}

impl Guard {
    pub(crate) fn check(&self, method: &Method, headers: &HeaderMap) -> Result<(), &'static str> {
        let header = |name: &str| headers.get(name).map(|value| value.to_str().unwrap_or("?"));
        let host = header("host").filter(|host| self.is_own(host)).ok_or(
            "this page does not answer under that host name; use its IP address or localhost, or start it with --behind-proxy URL",
        )?;
        let own = format!("{}://{host}", if self.has_tls { "https" } else { "http" });
        let is_own = |origin: &str| {
            origin.eq_ignore_ascii_case(&own) || self.proxy.as_ref().is_some_and(|one| one.origin == origin)
        };
        let is_reading = matches!(*method, Method::GET | Method::HEAD);
        // A link on another site may lead here, because that site cannot read what it opens.
        let is_link = is_reading && header("sec-fetch-dest") == Some("document");
        if header("origin").is_some_and(|origin| !is_own(origin))
            || (header("sec-fetch-site").is_some_and(|site| !matches!(site, "same-origin" | "none"))
                && !is_link)
        {
            return Err("another site has sent this request; open the page itself");
        }
        if !is_reading && header("origin").is_none() {
            return Err("the request has no Origin header; send the address of the page in it");
        }
        Ok(())
    }

    /// A name that somebody else controls can be made to point here. With TLS, the browser then refuses the certificate.
    fn is_own(&self, host: &str) -> bool {
        let Ok(authority) = host.parse::<Authority>() else { return false };
        let name = authority.host().to_ascii_lowercase();
        let is_fixed = name == "localhost" || name.trim_matches(['[', ']']).parse::<IpAddr>().is_ok();
        !host.contains('@')
            && (is_fixed || self.has_tls || self.proxy.as_ref().is_some_and(|one| one.host == name))
    }
}
