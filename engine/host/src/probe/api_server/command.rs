//! Finds an API server's etcd endpoints and files in its manifest or unit. Other flags aren't kept.

use std::collections::BTreeMap;

use runbook_etcd::{PodContainer, pod_containers};
use runbook_model::facts::EtcdServersError;
use runbook_model::kubernetes_keys::SNI_FLAG;
use runbook_model::snapshot::ENCRYPTION_FLAG;

use crate::names::normalize_path;

const FLAG: &str = "--etcd-servers";
const OVERRIDES_FLAG: &str = "--etcd-servers-overrides";
const CONTAINER: &str = "kube-apiserver";

/// Maximum size of a manifest in bytes. kubeadm's has about 5000.
pub(super) const MANIFEST_LIMIT: usize = 64 * 1024;

type Words = Result<Vec<String>, EtcdServersError>;

/// The API server in the manifest of a static pod. That is too long if it exceeds the limit by one
/// byte, because the host sends no more.
pub(super) fn manifest_container(bytes: &[u8]) -> Result<PodContainer, EtcdServersError> {
    if bytes.len() > MANIFEST_LIMIT {
        let limit = MANIFEST_LIMIT;
        return Err(EtcdServersError::TooLong { limit });
    }
    let not_yaml = |detail: &str| EtcdServersError::NotYaml {
        detail: crate::text::escape_line(detail.as_bytes()),
    };
    let text = std::str::from_utf8(bytes).map_err(|_| not_yaml("it is not UTF-8"))?;
    let containers = pod_containers(text).map_err(|reason| not_yaml(&reason))?;
    let found = containers.into_iter().find(is_api_server);
    found.ok_or(EtcdServersError::NoContainer)
}

/// The API server's container is identified by its name or its program.
fn is_api_server(container: &PodContainer) -> bool {
    let program = container.command.first();
    program.is_some_and(|program| container.name == CONTAINER || file_name(program) == CONTAINER)
}

fn file_name(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}

/// The command line in the output of `systemctl show -p LoadState -p ExecStart`.
pub(super) fn unit_command(shown: &str) -> Words {
    if values(shown, "LoadState").next().is_none_or(|s| s == "not-found") {
        return Err(EtcdServersError::Absent);
    }
    // `{ path=/usr/bin/x ; argv[]=/usr/bin/x --a=b ; ignore_errors=no ; ... }`
    let starts = values(shown, "ExecStart").filter_map(|line| line.split_once("argv[]="));
    let words = starts.flat_map(|(_, rest)| {
        let argv = rest.split(" ; ").next().unwrap_or(rest);
        argv.split_whitespace().map(|w| w.trim_matches(['"', '\'']).to_owned())
    });
    Ok(words.collect())
}

/// Each flag that names a certificate, a key or another such file, with its absolute path.
pub(super) fn parse_files(words: &[String]) -> Vec<(String, String)> {
    let mut found = Vec::new();
    for (at, word) in words.iter().enumerate() {
        let Some(flag) = word.strip_prefix("--") else {
            continue;
        };
        let next = words.get(at + 1).map_or("", String::as_str);
        let (flag, value) = flag.split_once('=').unwrap_or((flag, next));
        let paths = if flag == SNI_FLAG {
            // `CERTIFICATE,KEY`, and perhaps `:DOMAINS`.
            let (pair, _) = value.split_once(':').unwrap_or((value, ""));
            pair.split(',').collect()
        } else if flag.ends_with("file") || flag.starts_with("kubelet-") || flag == ENCRYPTION_FLAG
        {
            vec![value]
        } else {
            Vec::new()
        };
        let paths = paths.into_iter().filter_map(|path| normalize_path(path).ok());
        found.extend(paths.map(|path| (flag.to_owned(), path)));
    }
    found
}

fn values<'a>(shown: &'a str, key: &'a str) -> impl Iterator<Item = &'a str> {
    shown.lines().filter_map(move |line| line.strip_prefix(key)?.strip_prefix('='))
}

/// The values of all occurrences of a flag, in order.
fn flag_values<'a>(words: &'a [String], flag: &'a str) -> impl Iterator<Item = &'a str> {
    words.iter().enumerate().filter_map(move |(at, word)| match word.strip_prefix(flag)? {
        "" => words.get(at + 1).map(String::as_str),
        joined => joined.strip_prefix('='),
    })
}

fn split_endpoints(list: &str, separator: char) -> impl Iterator<Item = String> {
    let ends = list.split(separator).map(str::trim).filter(|end| !end.is_empty());
    ends.map(|end| crate::text::escape_line(end.as_bytes()))
}

/// Reads `RESOURCE#URL;URL,RESOURCE#URL`.
pub(super) fn parse_overrides(words: &[String]) -> BTreeMap<String, Vec<String>> {
    let all = flag_values(words, OVERRIDES_FLAG).flat_map(|value| value.split(','));
    let all = all.filter_map(|entry| entry.split_once('#')).map(|(resource, list)| {
        (crate::text::escape_line(resource.as_bytes()), split_endpoints(list, ';').collect())
    });
    all.collect()
}

pub(super) fn parse_endpoints(words: &[String]) -> Words {
    let lists: Vec<_> = flag_values(words, FLAG).collect();
    // A variable: `$(NAME)` in a manifest, `$NAME` or `${NAME}` in a unit.
    if lists.iter().any(|list| list.contains('$')) {
        return Err(EtcdServersError::Variables);
    }
    if !lists.is_empty() {
        return Ok(lists.into_iter().flat_map(|list| split_endpoints(list, ',')).collect());
    }
    let is_shell = |w: &String| matches!(file_name(w), "sh" | "bash" | "dash" | "ash");
    let is_in_script = |w: &String| !w.starts_with("--") && w.contains(FLAG);
    if words.first().is_some_and(is_shell) || words.iter().any(is_in_script) {
        Err(EtcdServersError::Shell)
    } else if words.iter().any(|w| w.starts_with('$')) {
        Err(EtcdServersError::Variables)
    } else {
        Err(EtcdServersError::NoFlag)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "tests")]

    use super::*;
    use proptest::prelude::*;

    fn parse_manifest(bytes: &[u8]) -> Words {
        parse_endpoints(&manifest_container(bytes)?.command)
    }

    fn parse_unit(shown: &str) -> Words {
        parse_endpoints(&unit_command(shown)?)
    }

    #[test]
    fn finds_the_endpoints_of_each_overridden_resource() {
        let line = "--etcd-servers=a:1 --etcd-servers-overrides /events#b:2;c:2,apps/x#d:3";
        let words: Vec<_> = line.split_whitespace().map(str::to_owned).collect();
        let found = parse_overrides(&words);
        assert_eq!(found["/events"], ["b:2", "c:2"]);
        assert_eq!(found["apps/x"], ["d:3"]);
        assert_eq!(parse_endpoints(&words).unwrap(), ["a:1"]);
    }

    #[test]
    fn finds_the_files_that_flags_name() {
        let line = "kube-apiserver --etcd-cafile=/pki/ca.crt --etcd-keyfile /pki/a.key --etcd-certfile=$CERT \
                    --etcd-prefix=/registry --kubelet-client-key=/pki/b.key --token-auth-file";
        let words: Vec<_> = line.split_whitespace().map(str::to_owned).collect();
        let found: Vec<_> = parse_files(&words).into_iter().map(|(_, path)| path).collect();
        assert_eq!(found, ["/pki/ca.crt", "/pki/a.key", "/pki/b.key"]);
    }

    #[test]
    fn finds_every_file_of_a_repeated_flag_on_the_host() {
        let text = "spec:
  containers:
  - command: [kube-apiserver, --service-account-key-file=/pki/old.pub, --service-account-key-file=/pki2/sa.pub,
      '--tls-sni-cert-key=/pki/a.crt,/pki/a.key:x.example,y.example', --encryption-provider-config=/pki/enc.yaml]
    volumeMounts: [{name: pki, mountPath: /pki}, {name: enc, mountPath: /pki/enc.yaml, subPath: keys}]
  volumes: [{name: pki, hostPath: {path: /etc/pki/}}, {name: enc, hostPath: {path: /srv}}]";
        let container = manifest_container(text.as_bytes()).unwrap();
        let files = parse_files(&container.command);
        let found: Vec<_> = files.iter().map(|(_, path)| container.host_path(path)).collect();
        assert_eq!(
            found,
            ["/etc/pki/old.pub", "/pki2/sa.pub", "/etc/pki/a.crt", "/etc/pki/a.key", "/srv/keys"]
        );
    }

    const ENDPOINTS: [&str; 3] =
        ["https://10.0.0.1:2379", "https://10.0.0.2:2379", "https://10.0.0.3:2379"];

    /// As written by `kubeadm init`, shortened.
    const KUBEADM: &str = "\
apiVersion: v1
kind: Pod
metadata:
  annotations:
    kubeadm.kubernetes.io/kube-apiserver.advertise-address.endpoint: 10.0.0.9:6443
  name: kube-apiserver
  namespace: kube-system
spec:
  containers:
  - command:
    - kube-apiserver
    - --advertise-address=10.0.0.9
    - --etcd-cafile=/etc/kubernetes/pki/etcd/ca.crt
    - --etcd-servers=https://10.0.0.1:2379,https://10.0.0.2:2379,https://10.0.0.3:2379
    - --secure-port=6443
    image: registry.k8s.io/kube-apiserver:v1.33.1
    livenessProbe: {httpGet: {path: /livez, port: 6443, scheme: HTTPS}}
    name: kube-apiserver
  hostNetwork: true
status: {}
";

    fn manifest(text: &str) -> Words {
        parse_manifest(text.as_bytes())
    }

    #[test]
    fn parses_manifests_in_block_and_flow_style() {
        assert_eq!(manifest(KUBEADM).unwrap(), ENDPOINTS);
        let flow = format!(
            "# x\nspec: {{containers: [{{name: other, command: [sh]}}, {{command: [/usr/local/bin/kube-apiserver, --etcd-servers, \"{},\"], \
             args: [\"--etcd-servers={}\"]}}]}}",
            ENDPOINTS[..2].join(", "),
            ENDPOINTS[2]
        );
        assert_eq!(manifest(&flow).unwrap(), ENDPOINTS);
        let json = r#"{"spec": {"containers": [{"name": "kube-apiserver", "args": ["--etcd-servers=https://[fd00::1]:2379"]}]}}"#;
        assert_eq!(manifest(json).unwrap(), ["https://[fd00::1]:2379"]);
        let local = KUBEADM.replace(&ENDPOINTS.join(","), "https://127.0.0.1:2379");
        assert_eq!(manifest(&local).unwrap(), ["https://127.0.0.1:2379"]);
    }

    #[test]
    fn explains_missing_endpoints_in_manifests() {
        use EtcdServersError::{NoContainer, NoFlag, NotYaml, Shell, TooLong, Variables};
        let container = |command: &str| {
            manifest(&format!(
                "spec: {{containers: [{{name: kube-apiserver, command: {command}}}]}}"
            ))
        };
        assert_eq!(container("[kube-apiserver, --etcd-servers-overrides=x]"), Err(NoFlag));
        assert_eq!(container("[kube-apiserver, --etcd-servers=$(ETCD)]"), Err(Variables));
        assert_eq!(
            container("[sh, -c, 'exec kube-apiserver --etcd-servers=https://10.0.0.1:2379']"),
            Err(Shell)
        );
        assert_eq!(container("[]"), Err(NoContainer));
        for other in [
            "",
            "spec: 3",
            "spec: {containers: {}}",
            "spec: {containers: [1, {name: kube-apiserver}]}",
        ] {
            assert_eq!(manifest(other), Err(NoContainer), "{other}");
        }
        let mut long = KUBEADM.to_owned();
        long.push_str(&"#".repeat(MANIFEST_LIMIT));
        assert!(matches!(manifest(&long), Err(TooLong { .. })));
        assert!(matches!(parse_manifest(b"\xff"), Err(NotYaml { .. })));
        assert!(matches!(manifest("spec: ["), Err(NotYaml { .. })));
        assert!(matches!(manifest("a: 1\n---\nb: 2\n"), Err(NotYaml { .. })));
        // The YAML reader limits nesting and aliases.
        assert!(matches!(manifest(&"[".repeat(60_000)), Err(NotYaml { .. })));
        let mut bomb = "a0: &a0 [x, x, x, x, x, x, x, x, x, x]\n".to_owned();
        for n in 1..12 {
            let below = format!("*a{}", n - 1);
            bomb.push_str(&format!("a{n}: &a{n} [{}]\n", vec![below; 10].join(", ")));
        }
        assert!(matches!(manifest(&bomb), Err(NotYaml { .. })));
    }

    #[test]
    fn parses_units() {
        let unit = |argv: &str| {
            parse_unit(&format!(
                "ExecStart={{ path=/usr/bin/kube-apiserver ; argv[]=/usr/bin/kube-apiserver {argv} ; ignore_errors=no ; start_time=[n/a] ; pid=0 }}\n\
                 LoadState=loaded\n"
            ))
        };
        let all = format!("--v=2 --etcd-servers={} --x=\"a b\"", ENDPOINTS.join(","));
        assert_eq!(unit(&all).unwrap(), ENDPOINTS);
        assert_eq!(unit("$KUBE_API_ARGS"), Err(EtcdServersError::Variables));
        assert_eq!(unit("--etcd-servers=${ETCD_SERVERS}"), Err(EtcdServersError::Variables));
        assert_eq!(unit("--v=2"), Err(EtcdServersError::NoFlag));
        assert_eq!(parse_unit("LoadState=not-found\n"), Err(EtcdServersError::Absent));
        assert_eq!(parse_unit(""), Err(EtcdServersError::Absent));
    }

    proptest! {
        #[test]
        fn accepts_any_text(text in "\\PC{0,200}", flag in "[-a-z=,:/.$\n\u{1b}\" ]{0,60}") {
            let _ = parse_manifest(text.as_bytes());
            let _ = parse_unit(&text);
            let inside = format!("spec:\n  containers:\n  - command: [kube-apiserver, {}]\n", serde_json::to_string(&format!("--etcd-servers={flag}")).unwrap());
            if let Ok(ends) = parse_manifest(inside.as_bytes()) {
                prop_assert!(ends.iter().all(|e| !e.chars().any(char::is_control)), "{ends:?}");
            }
        }
    }
}
