//! One connection to one member.

use std::future::Future;
use std::io;
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use etcd_client::{Channel, Client, ConnectOptions};
use http::HeaderValue;
use hyper_util::rt::TokioIo;
use runbook_model::cluster::SilentCause;
use runbook_model::host::{HostName, MemberSpec};
use runbook_pki::CertificateInfo;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::Instant;
use tonic::transport::Endpoint;
use tower::util::{BoxCloneSyncService, ServiceExt as _};

use super::credentials::Credentials;
use super::endpoint::ClientEndpoint;
use super::error::{CallError, ConnectError, one_line};
use super::login::Login;
use super::route::Route;
use super::stream_record::{RecordingStream, StreamRecord, StreamRecorder};
use super::tls::{self, ServerCertificate};

/// HTTP/2 flow-control window. The default of 64 KiB allows only 3 MB/s at a round trip of 20 ms,
/// which is common over SSH.
const FLOW_WINDOW: u32 = 4 << 20;

/// For a stream that is held open, and hardly read. A member always fills the window.
pub(super) const NARROW_WINDOW: u32 = 64 << 10;

/// How often a call is repeated after a login. A learner may refuse the first token.
const LOGIN_ATTEMPTS: usize = 2;

/// A byte stream to a member.
pub trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}
impl<T: AsyncRead + AsyncWrite + Unpin + Send> Stream for T {}

/// A connection to one member. It never reconnects on its own, and never switches to another
/// member. Clones share it.
#[derive(Clone)]
pub struct MemberConnection {
    client: Client,
    /// Sends no token, and only asks a member that has a leader: others can't log anyone in.
    login_client: Client,
    /// For requests that aren't gRPC.
    pub(super) http: tonic::transport::Channel,
    host: HostName,
    endpoint: ClientEndpoint,
    certificate: Option<CertificateInfo>,
    /// The subjects of the CAs that the member has loaded for its clients.
    pub(super) loaded_cas: Vec<String>,
    recorder: StreamRecorder,
    credentials: Arc<Credentials>,
    deadline: Instant,
}

impl std::fmt::Debug for MemberConnection {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("MemberConnection").field("endpoint", &self.endpoint).finish_non_exhaustive()
    }
}

impl MemberConnection {
    /// Starts TLS (unless the member uses plain HTTP) and HTTP/2 on a stream.
    pub(crate) async fn establish(
        stream: Box<dyn Stream>,
        spec: &MemberSpec,
        endpoint: ClientEndpoint,
        credentials: &Arc<Credentials>,
        deadline: Instant,
    ) -> Result<Self, ConnectError> {
        Self::with_window(stream, spec, endpoint, credentials, deadline, FLOW_WINDOW).await
    }

    /// A second connection with [`NARROW_WINDOW`], on a stream that takes the same route.
    pub(super) async fn narrow(
        &self,
        stream: Box<dyn Stream>,
        spec: &MemberSpec,
        limit: Duration,
    ) -> Result<Self, ConnectError> {
        let endpoint = self.endpoint.clone();
        let deadline = Instant::now() + limit;
        Self::with_window(stream, spec, endpoint, &self.credentials, deadline, NARROW_WINDOW).await
    }

    async fn with_window(
        stream: Box<dyn Stream>,
        spec: &MemberSpec,
        endpoint: ClientEndpoint,
        credentials: &Arc<Credentials>,
        deadline: Instant,
        window: u32,
    ) -> Result<Self, ConnectError> {
        let started = Instant::now();
        let certificate = ServerCertificate::default();
        let securing = start_tls(stream, spec, &endpoint, credentials, &certificate);
        let stream = match tokio::time::timeout_at(deadline, securing).await {
            Ok(secured) => secured?,
            Err(_) => return Err(stalled_error(&endpoint, started)),
        };
        let (stream, recorder) = RecordingStream::new(stream);
        let connecting = async {
            let login = credentials.login.clone();
            let clients = http2_clients(stream, &endpoint, spec, login, window).await;
            let clients = clients.map_err(|error| root_cause(&error))?;
            // Without TLS, nothing has shown yet that ssh forwards. An HTTP/2 server answers our
            // first bytes.
            let is_unproven = matches!(endpoint.route, Route::Forwarded | Route::Kubectl)
                && credentials.tls.is_none();
            if is_unproven && !recorder.first_bytes().await {
                return Err("it was closed".to_owned());
            }
            Ok(clients)
        };
        let (client, login_client, http) = match tokio::time::timeout_at(deadline, connecting).await
        {
            Ok(Ok(clients)) => clients,
            Ok(Err(text)) => {
                return Err(explain_broken_connection(
                    recorder.record(),
                    &endpoint,
                    credentials,
                    &text,
                ));
            }
            Err(_) => return Err(stalled_error(&endpoint, started)),
        };
        Ok(Self {
            client,
            login_client,
            http,
            host: spec.host.clone(),
            certificate: tls::certificate_info(&certificate),
            loaded_cas: certificate.accepted_cas.get().cloned().unwrap_or_default(),
            recorder,
            credentials: Arc::clone(credentials),
            endpoint,
            deadline,
        })
    }

    /// When the time ends that was allowed for connecting.
    pub(crate) const fn deadline(&self) -> Instant {
        self.deadline
    }

    /// The same connection, as if it had just been opened with this time limit.
    pub(super) fn with_limit(self, limit: Duration) -> Self {
        let deadline = Instant::now() + limit;
        Self { deadline, ..self }
    }

    pub(super) fn credentials(&self) -> &Credentials {
        &self.credentials
    }

    pub(super) const fn route(&self) -> Route {
        self.endpoint.route
    }

    /// Returns after `limit` if the member sends nothing until then, and otherwise never.
    pub(super) async fn stays_silent(&self, limit: Duration) {
        let before = self.recorder.record().received;
        tokio::time::sleep(limit).await;
        if self.recorder.record().received != before {
            std::future::pending::<()>().await;
        }
    }

    /// Returns once this many more bytes have arrived than before this call. They arrive whether or
    /// not anyone reads them, up to [`FLOW_WINDOW`] for each stream.
    pub(super) fn receives(&self, bytes: usize) -> impl Future<Output = ()> {
        let before = self.recorder.record().received;
        self.recorder.reaches(before.saturating_add(bytes))
    }

    /// The client for this member's API.
    pub fn client(&self) -> Client {
        self.client.clone()
    }

    /// The member's address and port in backticks, for messages.
    pub fn endpoint(&self) -> String {
        self.endpoint.to_string()
    }

    /// The certificate that the member presented; none over plain HTTP.
    pub fn certificate(&self) -> Option<&CertificateInfo> {
        self.certificate.as_ref()
    }

    /// Makes a call, and waits for the answer. If the member asks for a login, logs in and calls
    /// again. `name` is for messages.
    pub async fn call<T, F>(
        &self,
        name: &'static str,
        limit: Duration,
        call: impl Fn(Client) -> F,
    ) -> Result<T, CallError>
    where
        F: Future<Output = Result<T, etcd_client::Error>>,
    {
        let began = Instant::now();
        let with_login = async {
            let mut attempts_left = LOGIN_ATTEMPTS;
            loop {
                let token = self.token();
                let answer = call(self.client()).await;
                let answer = answer.map_err(|error| self.explain_error(error));
                let is_denied =
                    |error: &CallError| attempts_left > 0 && error.asks_for_login(token.is_some());
                if !answer.as_ref().is_err_and(is_denied) || !self.log_in(token).await? {
                    return answer;
                }
                attempts_left -= 1;
            }
        };
        // Boxed, because clients are large, and so is every future that awaits this one.
        let answer = tokio::time::timeout(limit, Box::pin(with_login)).await;
        let answer = answer.unwrap_or(Err(CallError::Timeout { call: name, limit }));

        // Requests and responses have keys' values, so the log gets neither.
        tracing::debug!(
            host = %self.host,
            call = name,
            ms = began.elapsed().as_millis(),
            error = answer.as_ref().err().map(ToString::to_string),
            "etcd"
        );
        answer
    }

    fn token(&self) -> Option<HeaderValue> {
        self.credentials.login.as_ref()?.token(&self.host)
    }

    /// Returns false if there is no user to log in as.
    async fn log_in(&self, refused: Option<HeaderValue>) -> Result<bool, CallError> {
        let Some(login) = &self.credentials.login else {
            return Ok(false);
        };
        let renewed = login.renew(&self.host, refused, &self.login_client);
        renewed.await.map_err(|error| CallError::Login {
            user: login.name().to_owned(),
            source: Box::new(self.explain_error(error)),
        })?;
        Ok(true)
    }

    /// Whether the member reports that it has no leader. That needs no login.
    pub(crate) async fn reports_no_leader(&self, limit: Duration) -> bool {
        let mut client = self.login_client.clone();
        match tokio::time::timeout(limit, client.status()).await {
            Ok(Err(error)) => self.explain_error(error).reports_no_leader(),
            Ok(Ok(_)) | Err(_) => false,
        }
    }

    /// Explains a failed call: with the member's own message, or with what the connection showed.
    pub(crate) fn explain_error(&self, error: etcd_client::Error) -> CallError {
        let text = match error {
            // A status with a source was created locally, from a broken connection.
            etcd_client::Error::GRpcStatus(status)
                if std::error::Error::source(&status).is_none() =>
            {
                return CallError::Refused {
                    code: format!("{:?}", status.code()),
                    message: one_line(status.message()),
                };
            }
            etcd_client::Error::GRpcStatus(status) => root_cause(&status),
            etcd_client::Error::TransportError(error) => root_cause(&error),
            other => other.to_string(),
        };
        explain_broken_connection(self.recorder.record(), &self.endpoint, &self.credentials, &text)
            .into()
    }
}

/// Explains a connection that broke with what its stream showed.
fn explain_broken_connection(
    record: StreamRecord,
    endpoint: &ClientEndpoint,
    credentials: &Credentials,
    text: &str,
) -> ConnectError {
    let closed_early = record.first_bytes.is_empty() && (record.closed || record.error.is_some());
    match &credentials.tls {
        Some(tls) if record.alert.is_some() || closed_early => {
            return tls::explain_rejection(record.alert, tls, endpoint, now());
        }
        // A TLS alert, or an HTTP/1 error page.
        None if record.first_bytes.starts_with(&[0x15, 3])
            || record.first_bytes.starts_with(b"HTTP/1") =>
        {
            return ConnectError::new(
                SilentCause::Scheme,
                format!("{endpoint} uses TLS, but the URL here says http"),
            );
        }
        None if closed_early => {
            return endpoint
                .explain_early_close(SilentCause::Scheme, "immediately: does it need https?");
        }
        _ => {}
    }
    // An HTTP/2 server's first frame is SETTINGS, which has type 4.
    if record.first_bytes.get(3).is_some_and(|kind| *kind != 4) {
        return ConnectError::new(
            SilentCause::Error,
            format!("{endpoint} answers, but not like etcd: is this the client port?"),
        );
    }
    let why = record.error.unwrap_or_else(|| text.to_owned());
    let through =
        if endpoint.route == Route::Kubectl { " through `kubectl port-forward`" } else { "" };
    ConnectError::new(
        SilentCause::Error,
        format!("the connection to {endpoint}{through} broke: {why}"),
    )
}

/// Opens a direct connection: no TLS, and nothing is sent.
pub(crate) async fn open_tcp(
    spec: &MemberSpec,
    address: &str,
    deadline: Instant,
) -> Result<Box<dyn Stream>, ConnectError> {
    let endpoint = ClientEndpoint::new(spec, Route::Direct);
    let started = Instant::now();
    let connecting = tokio::time::timeout_at(deadline, async {
        let stream = TcpStream::connect((address, spec.client_port)).await?;
        stream.set_nodelay(true)?;
        Ok(stream)
    });
    match connecting.await {
        Ok(Ok(stream)) => Ok(Box::new(stream)),
        Ok(Err(error)) => Err(explain_connect_error(&error, &endpoint)),
        Err(_) => Err(ConnectError::new(
            SilentCause::Timeout,
            format!(
                "no connection to {endpoint} within {}: the host is down or the network drops packets",
                format_elapsed(started)
            ),
        )),
    }
}

async fn start_tls(
    stream: Box<dyn Stream>,
    spec: &MemberSpec,
    endpoint: &ClientEndpoint,
    credentials: &Credentials,
    certificate: &ServerCertificate,
) -> Result<Box<dyn Stream>, ConnectError> {
    let Some(tls) = &credentials.tls else {
        return Ok(stream);
    };
    match tls::handshake(stream, tls, &spec.address, certificate).await {
        Ok(stream) => Ok(Box::new(stream)),
        Err(error) => Err(tls::explain_handshake_error(&error, tls, certificate, endpoint, now())),
    }
}

/// HTTP/2 over an existing stream: a client that sends the login's token, and one for the login.
///
/// tonic is given an `http` URL because TLS is already done. The stream is handed out only once, so
/// a lost connection stays lost.
async fn http2_clients(
    stream: RecordingStream<Box<dyn Stream>>,
    endpoint: &ClientEndpoint,
    spec: &MemberSpec,
    login: Option<Arc<Login>>,
    window: u32,
) -> Result<(Client, Client, tonic::transport::Channel), etcd_client::Error> {
    let once = Mutex::new(Some(stream));
    let connector = tower::service_fn(move |_| {
        let stream = once.lock().unwrap_or_else(|e| e.into_inner()).take();
        async move {
            stream.map(TokioIo::new).ok_or_else(|| io::Error::from(io::ErrorKind::NotConnected))
        }
    });
    let channel = Endpoint::from_shared(format!("http://{}", endpoint.authority))?
        .initial_stream_window_size(window)
        .initial_connection_window_size(2 * window)
        .connect_with_connector(connector)
        .await?;
    let options = ConnectOptions::new().with_require_leader(true);
    let login_client = Client::from_channel(Channel::Tonic(channel.clone()), Some(options)).await?;
    let host = spec.host.clone();
    let http = channel.clone();
    let with_token = channel
        .map_request(move |mut request: http::Request<tonic::body::Body>| {
            if let Some(token) = login.as_ref().and_then(|login| login.token(&host)) {
                request.headers_mut().insert("token", token);
            }
            request
        })
        .map_err(tower::BoxError::from);
    let channel = Channel::Custom(BoxCloneSyncService::new(with_token));
    let client = Client::from_channel(channel, None).await?;
    Ok((client, login_client, http))
}

fn explain_connect_error(error: &io::Error, endpoint: &ClientEndpoint) -> ConnectError {
    use io::ErrorKind as Kind;
    match error.kind() {
        Kind::ConnectionRefused => {
            ConnectError::new(SilentCause::Refused, format!("{endpoint} refuses connections"))
        }
        Kind::HostUnreachable | Kind::NetworkUnreachable => ConnectError::new(
            SilentCause::HostUnreachable,
            format!("no route to {endpoint}: {error}"),
        ),
        Kind::TimedOut => {
            ConnectError::new(SilentCause::Timeout, format!("no connection to {endpoint}: {error}"))
        }
        _ => ConnectError::new(
            SilentCause::HostUnreachable,
            format!("no connection to {endpoint}: {error}"),
        ),
    }
}

fn stalled_error(endpoint: &ClientEndpoint, started: Instant) -> ConnectError {
    let elapsed = format_elapsed(started);
    let detail = match endpoint.route {
        // ssh accepts a connection before its host does.
        Route::Forwarded => format!("{endpoint} didn't respond through SSH within {elapsed}"),
        Route::Kubectl => {
            format!("{endpoint} didn't respond through `kubectl port-forward` within {elapsed}")
        }
        Route::Direct | Route::Piped => format!(
            "{endpoint} accepts connections but didn't respond within {elapsed}: the process is paused or hangs"
        ),
    };
    ConnectError::new(SilentCause::Timeout, detail)
}

/// Elapsed time to a tenth of a second, as `1.5 s`.
fn format_elapsed(started: Instant) -> String {
    let tenths = (started.elapsed().as_millis() + 50) / 100;
    if tenths.is_multiple_of(10) {
        format!("{} s", tenths / 10)
    } else {
        format!("{}.{} s", tenths / 10, tenths % 10)
    }
}

/// The root cause of an error, which is the informative one.
fn root_cause(error: &dyn std::error::Error) -> String {
    let mut inner = error;
    while let Some(source) = inner.source() {
        inner = source;
    }
    inner.to_string()
}

/// Seconds since the epoch.
pub(crate) fn now() -> i64 {
    SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .map_or(0, |d| i64::try_from(d.as_secs()).unwrap_or(i64::MAX))
}
