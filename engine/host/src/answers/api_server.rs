//! The etcd endpoints that an API server uses.

use runbook_model::facts::{EtcdServers, EtcdServersError};

use super::ProbeAnswers;
use crate::api_server;
use crate::frame::Frame;
use crate::probe::unit_of;

impl ProbeAnswers<'_> {
    pub(super) fn read_api_server(&mut self, frame: &Frame) {
        let Some(manifest) = &self.request.api_server else {
            return;
        };
        let (source, command) = match frame.tag() {
            "api-manifest" => (
                manifest.clone(),
                api_server::manifest_command(&frame.payload),
            ),
            "api-unreadable" => (manifest.clone(), Err(EtcdServersError::Unreadable)),
            _ => match api_server::unit_command(&frame.text()) {
                Err(EtcdServersError::Absent) => (manifest.clone(), Err(EtcdServersError::Absent)),
                command => {
                    let unit = unit_of(manifest).unwrap_or_default();
                    (format!("{unit}.service"), command)
                }
            },
        };
        self.facts.api_server = Some(EtcdServers {
            source,
            files: api_server::parse_files(command.as_deref().unwrap_or_default()),
            endpoints: command.and_then(|words| api_server::parse_endpoints(&words)),
        });
    }
}
