//! Predicts which certificate files a run creates on this machine, and which certificates members
//! serve afterwards.

use runbook_model::action::{Action, Rotation};
use runbook_model::cluster::MemberProbe;
use runbook_model::host::HostName;
use runbook_pki::layout::Layout;
use runbook_pki::store::CLIENT;

use super::Prediction;
use crate::verbs::secrets;

impl Prediction {
    pub(super) fn issue_certificates(&mut self, dir: &str, makes: &[String]) {
        self.view.created_files.extend(makes.iter().cloned());
        let client = Layout::new(dir).client().cert.display().to_string();
        if makes.contains(&client) {
            self.view.client_name.get_or_insert_with(|| CLIENT.to_owned());
        }
    }

    pub(super) fn restore_secrets(&mut self, source: &str, dir: &str, files: &[String]) {
        let view = &mut self.view;
        let paths = files.iter().map(|name| Layout::new(dir).file(name));
        view.created_files.extend(paths.map(|path| path.display().to_string()));
        view.has_restored_certificates |= files.iter().any(|name| secrets::is_of_etcd(name));
        if let Some(saved) = view.snapshots.get(source).and_then(secrets::saved)
            && files.iter().any(|name| name == "client.key")
        {
            view.client_name.clone_from(&saved.client_name);
            view.client_not_after = saved.client_not_after;
            view.unusable_certificates = None;
        }
    }

    pub(super) fn rotate_ca(&mut self, action: &Action) {
        let Action::RotateCa { dir, to, from, members, .. } = action else {
            return;
        };
        self.view.given_ca.clone_from(from);
        let layout = Layout::new(dir);
        let mut created = vec![layout.ca().cert];
        match to {
            Rotation::Add => created.push(layout.next_key()),
            Rotation::Switch => created.push(layout.ca().key),
            Rotation::Drop => {}
        }
        if from.is_some() && *to == Rotation::Switch {
            let pairs = members
                .iter()
                .flat_map(|member| [layout.server(&member.name), layout.peer(&member.name)]);
            created.extend(pairs.flat_map(|pair| [pair.cert, pair.key]));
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
            status.certificate_serial.clone_from(&status.certificate_issued);
            status.missing_names.clear();
            if !is_issued {
                status.certificate_not_after = None;
            }
        }
    }
}
