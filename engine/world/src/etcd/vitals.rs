//! Times a read through Raft, and reads the metrics on the client port. Neither writes anything.

use std::time::Duration;

use async_compression::tokio::bufread::GzipDecoder;
use etcd_client::{Client, GetOptions};
use http::header::{ACCEPT_ENCODING, CONTENT_ENCODING};
use http::{Request, Response};
use http_body_util::{BodyExt as _, Limited};
use hyper_util::rt::TokioIo;
use runbook_model::host::MemberSpec;
use runbook_model::vitals::{Metrics, RaftRead, Sample};
use tokio::io::AsyncReadExt as _;
use tokio::time::{Instant, timeout};
use tonic::body::Body;
use tower::ServiceExt as _;

use super::connection::MemberConnection;
use super::error::CallError;
use super::members::Members;
use super::route::Forward;

const LIMIT: Duration = Duration::from_secs(5);
/// Even `--metrics=extensive` gives less than a megabyte.
const MAX_METRICS_BYTES: usize = 8 << 20;
const NOT_SERVED: &str = "the client port doesn't serve them";
const BROKEN: &str = "the answer broke off, or is too large";

impl<F: Forward> Members<F> {
    pub async fn sample(&self, spec: &MemberSpec, read_limit_ms: u64) -> Sample {
        let connection = match self.credentials(spec) {
            Ok(credentials) => self
                .routes()
                .connection(spec, &credentials, LIMIT)
                .await
                .map_err(|error| error.detail),
            Err(error) => Err(error.to_string()),
        };
        let connection = match connection {
            Ok(connection) => connection,
            Err(why) => {
                return Sample {
                    read: RaftRead::NotChecked { why: why.clone() },
                    metrics: Err(why),
                };
            }
        };
        let (read, metrics) = tokio::join!(
            read(&connection, read_limit_ms),
            timeout(LIMIT, Box::pin(self.metrics(spec, &connection)))
        );
        Sample {
            read,
            metrics: metrics
                .unwrap_or_else(|_| Err(format!("no response within {} s", LIMIT.as_secs()))),
        }
    }

    async fn metrics(
        &self,
        spec: &MemberSpec,
        connection: &MemberConnection,
    ) -> Result<Metrics, String> {
        let response = self.get_metrics(spec, connection).await.ok_or(NOT_SERVED)?;
        if !response.status().is_success() {
            return Err(format!("{NOT_SERVED} (HTTP {})", response.status().as_u16()));
        }
        let encoding = response.headers().get(CONTENT_ENCODING);
        let is_gzip = encoding.is_some_and(|encoding| encoding == "gzip");
        let body = Limited::new(response.into_body(), MAX_METRICS_BYTES)
            .collect()
            .await
            .map_err(|_| BROKEN)?;
        let body = body.to_bytes();

        let mut text = Vec::new();
        if is_gzip {
            let mut unpacked = GzipDecoder::new(&body[..]).take(MAX_METRICS_BYTES as u64);
            unpacked.read_to_end(&mut text).await.map_err(|_| BROKEN)?;
            if unpacked.limit() == 0 {
                return Err(BROKEN.to_owned());
            }
        } else {
            text = body.into();
        }
        Ok(Metrics::parse(&String::from_utf8_lossy(&text)).ok_or(NOT_SERVED)?)
    }

    async fn get_metrics(
        &self,
        spec: &MemberSpec,
        connection: &MemberConnection,
    ) -> Option<Response<Body>> {
        // Uncompressed, they take several round trips on a new connection.
        let request = Request::get("/metrics").header(ACCEPT_ENCODING, "gzip");
        if connection.credentials().tls.is_some() {
            return connection.http.clone().oneshot(request.body(Body::empty()).ok()?).await.ok();
        }
        // Without TLS, etcd takes every HTTP/2 connection for gRPC.
        let stream = self.routes().stream(spec, connection.route()).await?;
        let (mut sender, transfer) =
            hyper::client::conn::http1::handshake(TokioIo::new(stream)).await.ok()?;
        // It ends with the response.
        tokio::spawn(transfer);
        let url = spec.client_url();
        let request = request.header("host", url.split_once("://")?.1).body(Body::empty()).ok()?;
        Some(sender.send_request(request).await.ok()?.map(Body::new))
    }
}

async fn read(connection: &MemberConnection, limit_ms: u64) -> RaftRead {
    let count = |mut client: Client| async move {
        client.get("health", Some(GetOptions::new().with_count_only())).await
    };
    let started = Instant::now();
    let answer = connection.call("get", Duration::from_millis(limit_ms), count).await;
    let ms = u64::try_from(started.elapsed().as_millis()).unwrap_or(u64::MAX);
    match answer {
        Ok(_) => RaftRead::Answered { ms },
        Err(CallError::Timeout { .. }) => RaftRead::TimedOut { ms: limit_ms },
        // The read has met an election, or etcd's own time limit.
        Err(error)
            if ["leader changed", "timed out"]
                .iter()
                .any(|text| error.to_string().contains(text)) =>
        {
            RaftRead::TimedOut { ms }
        }
        Err(error) if error.is_denied() => {
            RaftRead::NotChecked { why: "this user may not read the key `health`".to_owned() }
        }
        Err(error) => RaftRead::NotChecked { why: error.to_string() },
    }
}
