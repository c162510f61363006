//! Asks whether etcd itself is behind a peer URL. A proxy accepts connections even if its member is down.

use std::time::Duration;

use runbook_model::host::{MemberSpec, Scheme};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::time::timeout;

use super::members::Members;
use super::route::{Forward, Route};
use super::tls::{self, ServerCertificate};

const LIMIT: Duration = Duration::from_secs(3);
const MAX_ANSWER_BYTES: u64 = 4096;

impl<F: Forward> Members<F> {
    /// `spec` has the peer URL as its client URL, and a host from which to reach it.
    pub async fn answers_peers(&self, spec: &MemberSpec) -> bool {
        for route in [Route::Forwarded, Route::Piped, Route::Direct] {
            if let Ok(Some(true)) = timeout(LIMIT, Box::pin(self.answers_by(route, spec))).await {
                return true;
            }
        }
        false
    }

    async fn answers_by(&self, route: Route, spec: &MemberSpec) -> Option<bool> {
        let mut stream = self.routes().stream(spec, route).await?;
        if spec.scheme == Scheme::Https {
            // Only a member has a certificate of the cluster's CA.
            let credentials = self.credentials_for_outsider(spec).ok()?;
            let certificate = ServerCertificate::default();
            let secured =
                tls::handshake(stream, credentials.tls.as_ref()?, &spec.address, &certificate);
            return Some(secured.await.is_ok());
        }

        stream.write_all(b"GET /version HTTP/1.0\r\n\r\n").await.ok()?;
        // etcd keeps the connection open after the JSON object that it answers with.
        let mut answer = Vec::new();
        BufReader::new(stream.take(MAX_ANSWER_BYTES)).read_until(b'}', &mut answer).await.ok()?;
        Some(String::from_utf8_lossy(&answer).contains("\"etcdserver\""))
    }
}
