//! A job that reaches the pods of a StatefulSet through Kubernetes' API.

use std::collections::BTreeSet;

use runbook_inventory::mark_unsafe;
use runbook_model::advice::command::STATUS;
use runbook_model::host::MemberSpec;
use runbook_model::pod::PodFacts;
use runbook_operations::cluster::job_access::{JobVariables, try_credentials};
use runbook_operations::cluster::observe::observe_cluster;
use runbook_operations::cluster::stateful_set::backup_job;
use runbook_operations::context::{Context, Failure, exit};
use serde_json::{Value, json};

use super::pod::PodSpec;
use super::{Job, Manifests, Task};

const NOBODY: u32 = 65_534;

type Members<'a> = [(&'a MemberSpec, &'a PodFacts)];

pub(super) fn manifests(job: &Job<'_>, context: &Context) -> Result<Manifests, Failure> {
    if job.store.secrets.required().any() {
        return Err(Failure::input(
            "`backup_secrets` and `backup_kubernetes_keys` need files that a StatefulSet's CronJob lacks",
            "take such backups with --on-calendar".to_owned(),
        ));
    }

    let view = observe_cluster(&job.cluster, context)?;
    let mut members = Vec::new();
    let mut needs_password = false;
    for spec in view.specs.values() {
        needs_password |= job.needs_password(spec)?;
        if job.task == Task::Backup {
            check_certificate(spec)?;
        }
        let Some(pod) = view.pod(&spec.host) else {
            return Err(Failure::input(
                format!("`{}` isn't a pod that can be read", spec.host),
                format!("{STATUS} shows why"),
            ));
        };
        members.push((spec, pod));
    }

    let fitted = backup_job(&job.cluster, &job.name, |name| pod_spec(job, name), context)?;
    let mut warnings = fitted.warnings;
    let variables = fitted.variables.as_ref();
    warnings.extend(access_warning(job, variables, needs_password, context)?);

    let namespace = members.first().map(|(_, pod)| pod.namespace.clone());
    let namespace = namespace.unwrap_or_default();
    let mut variables = job.store.variables.clone();
    variables["ansible_connection"] = "kubectl".into();
    variables["ansible_kubectl_namespace"] = namespace.as_str().into();
    Ok(Manifests {
        permissions: permissions(&fitted.name, &members),
        files: job.store.files(&hosts(&members), &variables)?,
        name: fitted.name,
        namespace,
        pod: fitted.pod,
        warnings,
    })
}

/// `variables` is None if the job's Secret can't be read.
fn access_warning(
    job: &Job<'_>,
    variables: Option<&JobVariables>,
    needs_password: bool,
    context: &Context,
) -> Result<Option<String>, Failure> {
    let mut required: Vec<_> = job.store.secret_files.iter().map(|(key, _)| *key).collect();
    if needs_password {
        required.push("ETCDCTL_USER");
    }
    if let Some(variables) = variables
        && let Some(key) = required.iter().find(|key| !variables.contains_key(**key))
    {
        return Err(Failure::with_message(
            exit::REFUSED,
            format!("the job's Secret has no entry {key}, which the job needs"),
            "add it to the Secret, and try again".to_owned(),
        ));
    }

    match variables {
        _ if job.task == Task::Prune => Ok(None),
        Some(variables) => try_credentials(&job.cluster, variables, context),
        None if needs_password => Ok(None),
        None => try_credentials(&job.cluster, &JobVariables::new(), context),
    }
}

fn check_certificate(spec: &MemberSpec) -> Result<(), Failure> {
    if spec.client_cert.is_none()
        && std::path::Path::new(&spec.control_pki_dir).join("client.crt").exists()
    {
        return Err(Failure::input(
            "the CronJob can't use the control node's client certificate",
            "set `etcd_client_cert` and `etcd_client_key` to files that the pod has from a Secret"
                .to_owned(),
        ));
    }
    Ok(())
}

fn permissions(name: &str, members: &Members<'_>) -> Vec<Value> {
    let rbac = "rbac.authorization.k8s.io";
    vec![
        json!({"apiVersion": "v1", "kind": "ServiceAccount"}),
        json!({"apiVersion": format!("{rbac}/v1"), "kind": "Role", "rules": rules(members)}),
        json!({"apiVersion": format!("{rbac}/v1"), "kind": "RoleBinding",
            "roleRef": {"apiGroup": rbac, "kind": "Role", "name": name},
            "subjects": [{"kind": "ServiceAccount", "name": name}]}),
    ]
}

/// Each right is limited to the objects that a backup reads.
fn rules(members: &Members<'_>) -> Vec<Value> {
    let pods = || members.iter().map(|(_, pod)| pod);
    let names: BTreeSet<_> = pods().map(|pod| &pod.name).collect();
    let all = [
        ("pods", &["get"][..], names.clone()),
        ("pods/portforward", &["get", "create"], names),
        ("configmaps", &["get"], pods().flat_map(|pod| &pod.config_maps).collect()),
        ("secrets", &["get"], pods().flat_map(|pod| &pod.secrets).collect()),
    ];
    // A rule without names would be for all objects.
    let needed = all.into_iter().filter(|(.., names)| !names.is_empty());
    needed.map(|(resource, verbs, names)| {
        json!({"apiGroups": [""], "resources": [resource], "resourceNames": names, "verbs": verbs})
    }).collect()
}

fn hosts(members: &Members<'_>) -> Value {
    let mut hosts = json!({});
    for (spec, pod) in members {
        let own = &mut hosts[&pod.name];
        own["ansible_kubectl_container"] = json!(pod.container);
        for name in ["etcd_address", "etcd_client_port", "etcd_scheme"]
            .into_iter()
            .filter(|name| spec.is_declared(name))
        {
            own[name] = spec.found_value(name).into();
        }
        if let (Some(cert), Some(key)) = (&spec.client_cert, &spec.client_key) {
            own["etcd_client_cert"] = json!(cert);
            own["etcd_client_key"] = json!(key);
        }
    }
    mark_unsafe(&mut hosts);
    hosts
}

/// It passes Pod Security `restricted`.
fn pod_spec(job: &Job<'_>, name: &str) -> Value {
    PodSpec::new(job, name).finish(json!({
        "serviceAccountName": name,
        "securityContext": {"runAsNonRoot": true, "runAsUser": NOBODY, "fsGroup": NOBODY},
    }))
}
