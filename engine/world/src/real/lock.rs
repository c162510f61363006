//! The cluster's lock on a host.

use std::time::Duration;

use runbook_model::facts::{HostError, LockFacts};
use runbook_model::format::Format;
use runbook_model::host::HostName;
use tokio::time::timeout;

use super::receipt::connection_error;
use super::world::RealWorld;
use crate::frame::{self, Frame, FrameReader};
use crate::program::{self, ProgramContext};
use crate::quote::NulByte;
use crate::transport::LinkError;

impl RealWorld {
    pub(super) async fn take_lock(
        &self,
        host: &HostName,
        cluster: &str,
        lock: &LockFacts,
    ) -> Result<Result<(), LockFacts>, HostError> {
        let json = serde_json::to_string(lock).unwrap_or_default();
        let frame = self
            .run_lock_program(host, cluster, &lock.run, |context| {
                program::take_lock(context, &json)
            })
            .await?;
        match frame.tag() {
            "locked" => Ok(Ok(())),
            "fenced" => match program::parse_lock(&frame.text()) {
                Some(held) => Ok(Err(held)),
                None => Err(HostError::Garbled {
                    host: host.clone(),
                    detail: "its lock can't be read".to_owned(),
                }),
            },
            _ => Err(HostError::Garbled {
                host: host.clone(),
                detail: crate::text::escape_line(&frame.payload),
            }),
        }
    }

    pub(super) async fn release_lock(
        &self,
        host: &HostName,
        cluster: &str,
        run: &str,
    ) -> Result<(), HostError> {
        self.run_lock_program(host, cluster, run, program::release_lock)
            .await
            .map(|_| ())
    }

    /// Runs a program that answers with a single frame. Running it twice does no harm, so it's
    /// retried after a lost connection.
    async fn run_lock_program(
        &self,
        host: &HostName,
        cluster: &str,
        run: &str,
        compile: impl Fn(&ProgramContext<'_>) -> Result<String, NulByte>,
    ) -> Result<Frame, HostError> {
        let link = self.state.link(host)?;
        let limit_s = self.state.settings.probe_timeout_s;
        let garbled = |detail: String| HostError::Garbled {
            host: host.clone(),
            detail,
        };
        let attempt = async || {
            let nonce = frame::nonce().map_err(|e| garbled(e.to_string()))?;
            let context = ProgramContext {
                nonce: &nonce,
                state_root: self.state.settings.host_state_root.as_deref(),
                cluster,
                host: host.as_str(),
                run,
            };
            let program = compile(&context).map_err(|e| garbled(e.to_string()))?;
            let mut channel = match link.run(&program).await {
                Ok(channel) => channel,
                Err(LinkError::NotSent(error)) => return Err(error),
                Err(LinkError::Lost(detail)) => return Err(garbled(detail)),
            };
            let mut frames = FrameReader::new(&mut channel.output, &nonce);
            let answer = frames.next().await;
            let noise = frames.noise();
            drop(frames);
            match answer {
                Some(answer) => {
                    link.release(channel);
                    unless_newer(host, answer)
                }
                None => Err(connection_error(host, &mut channel, &noise).await),
            }
        };
        let with_retry = async {
            match attempt().await {
                Err(HostError::Garbled { .. }) => attempt().await,
                answer => answer,
            }
        };
        match timeout(Duration::from_secs(limit_s), with_retry).await {
            Ok(answer) => answer,
            Err(_) => Err(HostError::Timeout {
                host: host.clone(),
                limit_s,
            }),
        }
    }
}

fn unless_newer(host: &HostName, answer: Frame) -> Result<Frame, HostError> {
    let format = answer.number(0).filter(|_| answer.tag() == "newer");
    match Format::HOST_RECORDS.check(format.unwrap_or(1) as u64) {
        Ok(()) => Ok(answer),
        Err(newer) => Err(HostError::NewerRecords {
            host: host.clone(),
            detail: newer.to_string(),
        }),
    }
}
