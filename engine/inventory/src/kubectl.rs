//! How to reach a pod: the variables of Ansible's `kubernetes.core.kubectl` connection.

use runbook_model::pod::KubectlOptions;
use runbook_model::secret::SecretText;
use serde_json::Value;

use crate::problem::Location;
use crate::problem_kind::ProblemKind;
use crate::text::{nearest, printable};
use crate::value::Secrecy;
use crate::var_reader::VarReader;

/// The names of one setting. The first that is set counts.
type Names = &'static [&'static str];

const PREFIX: &str = "ansible_kubectl_";
pub(crate) const POD: &str = "ansible_kubectl_pod";
const CONTAINER: Names = &["ansible_kubectl_container"];
const EXTRA_ARGS: Names = &["ansible_kubectl_extra_args"];
const ENVIRONMENT: Names = &["ansible_kubectl_local_env_vars"];
const VERIFY: Names = &["ansible_kubectl_validate_certs", "ansible_kubectl_verify_ssl"];
/// Settings that become flags of kubectl.
#[rustfmt::skip]
const FLAGS: [(&str, Names); 7] = [
    ("kubeconfig", &["ansible_kubectl_config", "ansible_kubectl_kubeconfig"]),
    ("context", &["ansible_kubectl_context"]),
    ("namespace", &["ansible_kubectl_namespace"]),
    ("server", &["ansible_kubectl_server", "ansible_kubectl_host"]),
    ("client-certificate", &["ansible_kubectl_client_cert", "ansible_kubectl_cert_file"]),
    ("client-key", &["ansible_kubectl_client_key", "ansible_kubectl_key_file"]),
    ("certificate-authority", &["ansible_kubectl_ca_cert", "ansible_kubectl_ssl_ca_cert"]),
];
/// kubectl only takes these on its command line.
pub(crate) const LOGIN: Names = &[
    "ansible_kubectl_token",
    "ansible_kubectl_api_key",
    "ansible_kubectl_password",
    "ansible_kubectl_username",
    "ansible_kubectl_user",
];
const VISIBLE: &str = "other users of the control node could read it on kubectl's command line; put the login into a kubeconfig, and set `ansible_kubectl_kubeconfig`";

fn settings() -> impl Iterator<Item = Names> {
    let others: [Names; 6] = [&[POD], CONTAINER, EXTRA_ARGS, ENVIRONMENT, VERIFY, LOGIN];
    FLAGS.into_iter().map(|(_, names)| names).chain(others)
}

pub(crate) fn variables() -> impl Iterator<Item = &'static str> {
    settings().flatten().copied()
}

pub(crate) fn read(vars: &mut VarReader<'_>) -> KubectlOptions {
    report_unknown(vars);
    report_environment(vars);
    refuse(vars, LOGIN);
    report(vars, &["etcd_container"], "in a pod, `ansible_kubectl_container` names the container");
    let mut flags = Vec::new();
    for (flag, names) in FLAGS {
        if vars.find(names).is_some_and(|(_, var)| !var.value.is_string() && !var.value.is_number())
        {
            // A whole kubeconfig has keys, so the message doesn't quote it.
            report(vars, names, "it must be a name or a path");
        } else if let Some(found) = vars.text(names) {
            if found.var.secrecy == Secrecy::Vault {
                let name = found.name.to_owned();
                vars.report(ProblemKind::Revealed { name }, &found.var.origin.location);
            }
            flags.push(format!(
                "--{flag}={}",
                vars.inventory.context.process.expand_home(&found.text)
            ));
        }
    }
    flags.extend(
        vars.boolean(VERIFY).map(|verifies| format!("--insecure-skip-tls-verify={}", !verifies)),
    );
    let extra = vars.words(EXTRA_ARGS);
    let is_secret = vars.find(EXTRA_ARGS).is_some_and(|(_, var)| var.secrecy >= Secrecy::Password);
    match is_secret
        || extra.iter().any(|word| word.starts_with("--token") || word.starts_with("--password"))
    {
        true => refuse(vars, EXTRA_ARGS),
        false => flags.extend(extra),
    }
    KubectlOptions {
        flags,
        container: vars
            .word(CONTAINER, "as a container's name", |c| c.is_ascii_alphanumeric() || c == '-'),
        environment: environment(vars),
    }
}

fn refuse(vars: &mut VarReader<'_>, names: Names) {
    report(vars, names, VISIBLE);
}

/// Reports the variable if it is set. Its line isn't quoted, because it may hold a login.
fn report(vars: &mut VarReader<'_>, names: Names, reason: &'static str) {
    if let Some((name, var)) = vars.find(names) {
        let name = name.to_owned();
        let purpose = "for kubectl";
        let place = Location::without_text(var.origin.location.to_string());
        vars.report(ProblemKind::Unsafe { name, purpose, reason }, &place);
    }
}

fn environment(vars: &mut VarReader<'_>) -> Vec<(String, SecretText)> {
    let Some((_, var)) = vars.find(ENVIRONMENT) else {
        return Vec::new();
    };
    let entry = |(name, value): (&String, &Value)| {
        Some((name.clone(), SecretText::new(value.as_str()?.to_owned())))
    };
    let entries = var.value.as_object().and_then(|all| all.iter().map(entry).collect());
    entries.unwrap_or_else(|| {
        report(vars, ENVIRONMENT, "it must be a mapping of names to text");
        Vec::new()
    })
}

fn report_unknown(vars: &mut VarReader<'_>) {
    let all = vars.inventory.vars(vars.host);
    for (name, var) in all.iter() {
        if name.starts_with(PREFIX) && variables().all(|known| known != *name) {
            let kind = ProblemKind::UnknownVariable {
                name: printable(name),
                suggestion: nearest(name, variables()),
            };
            vars.report(kind, &var.origin.location);
        }
    }
}

/// Ansible falls back to variables such as `K8S_AUTH_CONTEXT`. To ignore one could lead to another
/// cluster.
fn report_environment(vars: &mut VarReader<'_>) {
    let inventory = vars.inventory;
    for (name, value) in &inventory.context.process.environment {
        let Some(setting) = name.strip_prefix("K8S_AUTH_").filter(|_| !value.is_empty()) else {
            continue;
        };
        let variable = format!("{PREFIX}{}", setting.to_ascii_lowercase());
        if settings().any(|names| names.contains(&variable.as_str()) && vars.find(names).is_none())
        {
            let kind = ProblemKind::Unsafe {
                name: name.clone(),
                purpose: "for kubectl",
                reason: "only the inventory's `ansible_kubectl_*` variables and the kubeconfig are read; move the setting there, and unset it",
            };
            vars.report(kind, &Location::without_text("the environment"));
        }
    }
}
