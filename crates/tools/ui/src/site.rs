//! The settings and the state that all requests to a page share.

use std::borrow::Cow;
use std::sync::atomic::AtomicUsize;
use std::sync::{Arc, Mutex};

use hyper::StatusCode;
use maud::Markup;

use crate::collector::Collector;
use crate::guard::Guard;
use crate::notify::Deliveries;
use crate::operations::Operations;
use crate::people::Sessions;
use crate::plans::Plans;
use crate::responses::{Response, response};
use crate::{Access, Log, Roles};

pub(crate) struct Site {
    pub(crate) guard: Guard,
    pub(crate) access: Access,
    pub(crate) roles: Option<Roles>,
    /// What the login of the profile has read. All people share it, unless they log in to the cluster.
    pub(crate) shared: Arc<Collector>,
    /// Whether threads poll all the time, for metrics or webhooks.
    pub(crate) is_watching: bool,
    pub(crate) deliveries: Deliveries,
    pub(crate) sessions: Sessions,
    pub(crate) plans: Plans,
    pub(crate) operations: Arc<Operations>,
    /// Held while a plan becomes an operation, so that a second click always finds one of the two.
    pub(crate) applying: Mutex<()>,
    /// The number of passwords that are being checked.
    pub(crate) running_logins: AtomicUsize,
    /// The number of requests that are reading records.
    pub(crate) running_reads: AtomicUsize,
    /// Browsers send a cookie to all ports of a host, so this name has the port.
    pub(crate) cookie_name: String,
    pub(crate) allows_changes: bool,
    pub(crate) log: Log,
    /// Escapes the characters that would be invisible, or turn the text around them.
    pub(crate) visible: fn(&str) -> Cow<'_, str>,
}

impl Site {
    /// Turns a view into a response in which no character is hidden.
    pub(crate) fn html(&self, status: StatusCode, markup: Markup) -> Response {
        let html = markup.into_string();
        let body = (self.visible)(&html).into_owned();
        response(status, "text/html; charset=utf-8", body.into())
    }
}
