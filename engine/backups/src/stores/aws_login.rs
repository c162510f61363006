//! Credentials that a program prints: a profile's `credential_process`, or AWS' own command for
//! roles and single sign-on.

use std::process::{Command, Stdio};
use std::sync::{Arc, Mutex, PoisonError};

use async_trait::async_trait;
use jiff::{SignedDuration, Timestamp};
use object_store::CredentialProvider;
use object_store::aws::AwsCredential;
use serde::Deserialize;

use crate::bucket_settings::is_credential;

/// Credentials are renewed this long before they expire.
const MARGIN: SignedDuration = SignedDuration::from_mins(5);

/// <https://docs.aws.amazon.com/sdkref/latest/guide/feature-process-credentials.html>
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Printed {
    access_key_id: String,
    secret_access_key: String,
    session_token: Option<String>,
    expiration: Option<Timestamp>,
}

type Current = (Arc<AwsCredential>, Option<Timestamp>);

pub(crate) struct ProgramLogin {
    command: Vec<String>,
    current: Mutex<Current>,
}

impl std::fmt::Debug for ProgramLogin {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("ProgramLogin")
    }
}

impl ProgramLogin {
    /// Runs the command for the first time. The error says why it gave no credentials.
    pub(crate) fn start(command: Vec<String>) -> Result<Self, String> {
        let current = Mutex::new(run(&command)?);
        Ok(Self { command, current })
    }

    fn current(&self) -> std::sync::MutexGuard<'_, Current> {
        self.current.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[async_trait]
impl CredentialProvider for ProgramLogin {
    type Credential = AwsCredential;

    async fn get_credential(&self) -> object_store::Result<Arc<AwsCredential>> {
        let (credentials, expires) = self.current().clone();
        if expires.is_none_or(|at| at.duration_since(Timestamp::now()) > MARGIN) {
            return Ok(credentials);
        }
        let command = self.command.clone();
        let renewed = tokio::task::spawn_blocking(move || run(&command)).await;
        let renewed = renewed.map_err(|error| error.to_string()).and_then(|result| result);
        let renewed = renewed
            .map_err(|why| object_store::Error::Generic { store: "S3", source: why.into() })?;
        *self.current() = renewed.clone();
        Ok(renewed.0)
    }
}

/// The program may ask for a code on the terminal.
fn run(command: &[String]) -> Result<Current, String> {
    let (program, arguments) = command.split_first().ok_or("its command is empty")?;
    let output = Command::new(program).args(arguments).stdin(Stdio::inherit()).output();
    let output = output.map_err(|error| match error.kind() {
        std::io::ErrorKind::NotFound => {
            format!("that needs the program `{program}`, which isn't installed")
        }
        _ => format!("`{program}` can't be started: {error}"),
    })?;
    if !output.status.success() {
        let errors = String::from_utf8_lossy(&output.stderr);
        let last = errors.trim().lines().last().unwrap_or("it gave no reason");
        return Err(format!("`{program}` failed: {}", String::from_iter(last.chars().take(300))));
    }
    // The parser's error could quote a key.
    let printed: Printed = serde_json::from_slice(&output.stdout)
        .map_err(|_| format!("`{program}` didn't print credentials as JSON"))?;
    let token = printed.session_token.as_deref().unwrap_or_default();
    if !is_credential(&printed.access_key_id) || !is_credential(token) {
        return Err(format!("`{program}` printed credentials with a control character"));
    }
    let credentials = AwsCredential {
        key_id: printed.access_key_id,
        secret_key: printed.secret_access_key,
        token: printed.session_token,
    };
    Ok((Arc::new(credentials), printed.expiration))
}
