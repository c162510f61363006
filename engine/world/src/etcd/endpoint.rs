//! A member's client address, as error messages name it.

use std::fmt;

use runbook_model::cluster::SilentCause;
use runbook_model::host::MemberSpec;

use super::error::ConnectError;
use super::route::Route;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ClientEndpoint {
    /// `host:port`, as in a URL.
    pub(crate) authority: String,
    pub(crate) route: Route,
}

impl ClientEndpoint {
    pub(crate) fn new(spec: &MemberSpec, route: Route) -> Self {
        let url = spec.client_url();
        Self {
            authority: url.split_once("://").map_or_else(String::new, |(_, rest)| rest.to_owned()),
            route,
        }
    }

    /// The error for a connection that closed before any data arrived. ssh accepts connections
    /// before it knows whether it can forward them, so that says nothing about the member. On the
    /// other routes something is listening, but it rejects what we sent.
    pub(crate) fn explain_early_close(&self, cause: SilentCause, why: &str) -> ConnectError {
        if self.route == Route::Forwarded {
            ConnectError::new(SilentCause::NoRoute, format!("ssh doesn't forward to {self}"))
        } else if self.route == Route::Kubectl {
            // A forward also ends like this if etcd exits, and a pod's settings show its scheme.
            let why = format!("the connection to {self} through `kubectl port-forward` was closed");
            ConnectError::new(SilentCause::Error, why)
        } else {
            ConnectError::new(cause, format!("{self} closes the connection {why}"))
        }
    }
}

impl fmt::Display for ClientEndpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "`{}`", self.authority)
    }
}
