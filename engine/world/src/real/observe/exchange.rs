//! Runs a short program on a host, and collects its frames.

use runbook_host::Frame;
use runbook_model::facts::HostError;
use runbook_model::host::HostName;

use crate::frame::{self, FrameReader};
use crate::real::apply::receipt::connection_error;
use crate::real::world::RealWorld;
use crate::transport::LinkError;

/// Bytes of one answer. Journals of several turns, each with large files in its plan, fit.
const ANSWER_LIMIT: usize = 256 << 20;

/// Compiles a program for the nonce of its frames.
type Compile<'a> = &'a (dyn Fn(&str) -> Result<String, HostError> + Sync);

impl RealWorld {
    /// Running the program twice must do no harm, because it's retried after a lost connection.
    pub(crate) async fn exchange(
        &self,
        host: &HostName,
        compile: Compile<'_>,
    ) -> Result<Vec<Frame>, HostError> {
        let link = self.state.link(host)?;
        let with_retry = link.with_retry(|| self.exchange_once(host, compile));
        link.within(self.state.settings.probe_timeout_s, Box::pin(with_retry)).await
    }

    async fn exchange_once(
        &self,
        host: &HostName,
        compile: Compile<'_>,
    ) -> Result<Vec<Frame>, HostError> {
        let link = self.state.link(host)?;
        let nonce = frame::nonce().map_err(|e| garbled(host, e))?;
        let program = compile(&nonce)?;
        let began = std::time::Instant::now();
        let mut channel = match link.run(&program).await {
            Ok(channel) => channel,
            Err(LinkError::NotSent(error)) => return Err(error),
            Err(LinkError::Lost(detail)) => return Err(garbled(host, detail)),
        };
        let mut reader = FrameReader::new(&mut channel.output, &nonce);
        let mut frames = Vec::new();
        let mut bytes = 0;
        while let Some(frame) = reader.next().await {
            if frame.tag() == "end" {
                drop(reader);
                link.release(channel);
                crate::debug_log::frames(host, began, &frames);
                return Ok(frames);
            }
            bytes += frame.payload.len() + size_of::<Frame>();
            if bytes > ANSWER_LIMIT {
                return Err(garbled(host, "its answer is too large"));
            }
            frames.push(frame);
        }
        let noise = reader.noise();
        drop(reader);
        Err(connection_error(&link, &mut channel, &noise).await)
    }
}

pub(crate) fn garbled(host: &HostName, detail: impl ToString) -> HostError {
    HostError::Garbled { host: host.clone(), detail: detail.to_string() }
}
