//! Gives the variables that the inventory doesn't set the values that a member's pod has.

use crate::cluster::Member;
use crate::endpoint_url::EndpointUrl;
use crate::facts::EtcdProcess;
use crate::host::MemberSpec;
use crate::installation::differences::is_file_name;
use crate::view::View;

impl View {
    /// The member as its pod and the member list describe it.
    pub fn member_in_pod(&self, spec: &MemberSpec) -> MemberSpec {
        let mut member = spec.clone();
        let own = self.pod(&spec.host).map(|pod| &pod.etcd);
        // All pods of a StatefulSet come from one template.
        let other = || self.specs.keys().find_map(|host| Some(&self.pod(host)?.etcd));
        if let Some(etcd) = own.or_else(other) {
            use_listener(&mut member, etcd);
            use_certificates(&mut member, etcd);
        }
        let setting = |flag| own.and_then(|etcd| etcd.settings.get(flag));
        let listed = self.listed_pod(spec, setting("name").unwrap_or(&spec.name));
        let name = listed.map(|listed| listed.name.as_str()).or(setting("name"));
        set(&mut member, "etcd_name", name.filter(|name| is_file_name(name)));

        set(&mut member, "etcd_data_dir", directory(setting("data-dir")));
        set(&mut member, "etcd_wal_dir", directory(setting("wal-dir")));

        let advertised =
            setting("advertise-client-urls").into_iter().flat_map(|urls| urls.split(','));
        let advertised =
            advertised.chain(listed.into_iter().flat_map(|m| &m.client_urls).map(String::as_str));
        let url = advertised.filter_map(parse).find(|url| !url.is_wildcard());
        set(&mut member, "etcd_address", url.map(|url| url.host));

        let peer_url = listed.and_then(|listed| listed.peer_urls.first()).map(String::as_str);
        let peer_url =
            peer_url.or_else(|| setting("initial-advertise-peer-urls")?.split(',').next());
        if let Some(url) = peer_url.and_then(parse) {
            set(&mut member, "etcd_peer_scheme", url.scheme);
            set(&mut member, "etcd_peer_address", Some(url.host));
            set(&mut member, "etcd_peer_port", Some(url.port));
        }
        member
    }

    pub(crate) fn listed_pod(&self, spec: &MemberSpec, name: &str) -> Option<&Member> {
        let status = self.cluster.status(&spec.host);
        let own_list = status.and_then(|status| status.members.as_deref());
        let mut members = own_list.or(self.cluster.membership())?.iter();
        if let Some(status) = status {
            return members.find(|member| member.id == status.member_id);
        }
        // A pod that is missing has no settings, but its name is the first label of its DNS name.
        let dns_name = format!("://{}.", spec.host);
        let by_name = members.clone().find(|member| member.name == name);
        by_name.or_else(|| {
            members.find(|member| member.peer_urls.iter().any(|url| url.contains(&dns_name)))
        })
    }
}

fn directory(path: Option<&str>) -> Option<&str> {
    Some(path?.trim_end_matches('/')).filter(|path| path.starts_with('/'))
}

fn parse(url: &str) -> Option<EndpointUrl> {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "-._:".contains(c);
    EndpointUrl::parse(url.trim()).filter(|url| url.host.chars().all(is_plain))
}

fn set(member: &mut MemberSpec, variable: &str, value: Option<impl ToString>) {
    if let Some(value) = value.map(|value| value.to_string())
        && !member.is_declared(variable)
        && value != member.found_value(variable)
    {
        member.set_found(variable, value);
        member.origins.insert(variable, "the pod".to_owned());
    }
}

fn use_listener(member: &mut MemberSpec, etcd: &EtcdProcess) {
    let flags = ["listen-client-urls", "advertise-client-urls"].into_iter();
    let urls =
        flags.filter(|flag| etcd.shows(flag)).take(1).flat_map(|flag| etcd.settings.list(flag));
    // A forward ends at the pod's loopback address.
    let rank = |url: &EndpointUrl| {
        (!url.is_wildcard() && !url.is_loopback(), url.port != member.client_port)
    };
    if let Some(url) = urls.filter_map(parse).min_by_key(rank) {
        set(member, "etcd_scheme", url.scheme);
        set(member, "etcd_client_port", Some(url.port));
    }
}

fn use_certificates(member: &mut MemberSpec, etcd: &EtcdProcess) {
    let file = |flag| etcd.settings.get(flag).map(str::to_owned);
    // cert-manager puts the CA next to the certificate, even if etcd doesn't need it.
    let neighbor = || Some(format!("{}/ca.crt", file("cert-file")?.rsplit_once('/')?.0));
    let ca = file("trusted-ca-file").or_else(neighbor).or_else(|| file("peer-trusted-ca-file"));
    for (name, path) in
        [("ca.crt", ca), ("server.crt", file("cert-file")), ("peer.crt", file("peer-cert-file"))]
    {
        member.pki_files.extend(path.map(|path| (name.to_owned(), path)));
    }
}
