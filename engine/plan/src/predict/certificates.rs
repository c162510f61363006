//! Predicts which certificate files a run creates on this machine, and which certificates members
//! serve afterwards.

use runbook_model::action::Rotation;
use runbook_model::cluster::MemberProbe;
use runbook_model::host::HostName;
use runbook_pki::layout::Layout;

use super::Prediction;

impl Prediction {
    pub(super) fn rotate_ca(&mut self, dir: &str, to: Rotation) {
        let layout = Layout::new(dir);
        let mut created = vec![layout.ca().cert];
        match to {
            Rotation::Add => created.push(layout.next_key()),
            Rotation::Switch => created.push(layout.ca().key),
            Rotation::Drop => {}
        }
        let created = created.into_iter().map(|p| p.display().to_string());
        self.view.created_files.extend(created);
    }

    /// etcd serves a new certificate from the next connection on. If that isn't issued yet, its
    /// expiry is unknown.
    pub(super) fn serve_certificate(&mut self, host: &HostName, dest: &str, is_issued: bool) {
        let spec = self.view.specs.get(host);
        if spec.is_none_or(|s| dest != s.pki_file("server.crt")) {
            return;
        }
        if let Some(MemberProbe::Serving(status)) = self.view.cluster.members.get_mut(host) {
            status
                .certificate_serial
                .clone_from(&status.certificate_issued);
            if !is_issued {
                status.certificate_not_after = None;
            }
        }
    }
}
