//! `--statefulset`, which stands for an inventory of its pods.

use std::collections::BTreeMap;
use std::path::PathBuf;

use clap::Args;
use runbook_model::shell::quote;
use runbook_operations::cluster::stateful_set;
use runbook_operations::context::{Context, Failure};
use runbook_operations::inputs::request::{ClusterRequest, StatefulSetFlags};

const CONTEXT: &str = "ansible_kubectl_context";
const NAMESPACE: &str = "ansible_kubectl_namespace";

#[derive(Args, Clone, Debug)]
pub struct StatefulSetArgs {
    /// Work on the pods of this StatefulSet, with kubectl
    #[arg(long, value_name = "NAME", value_parser = object_name)]
    statefulset: Option<String>,
    /// Namespace of the StatefulSet
    #[arg(short, long, value_name = "NAME", requires = "statefulset", value_parser = object_name)]
    namespace: Option<String>,
    /// Context in the kubeconfig; without it, the current one
    #[arg(long, value_name = "NAME", requires = "statefulset", hide_short_help = true)]
    context: Option<String>,
    /// Kubeconfig for kubectl
    #[arg(long, value_name = "FILE", requires = "statefulset", hide_short_help = true)]
    kubeconfig: Option<PathBuf>,
    /// Container that runs etcd, if several could
    #[arg(long, value_name = "NAME", requires = "statefulset", hide_short_help = true)]
    container: Option<String>,
}

impl StatefulSetArgs {
    fn flags(&self, name: &str, namespace: &str) -> String {
        let all = [
            ("--statefulset", Some(name.to_owned())),
            ("-n", Some(namespace.to_owned())),
            ("--context", self.context.clone()),
            ("--kubeconfig", self.kubeconfig.as_ref().map(|path| path.display().to_string())),
            ("--container", self.container.clone()),
        ];
        let given: Vec<_> = all
            .into_iter()
            .filter_map(|(flag, value)| Some(format!("{flag} {}", quote(&value?))))
            .collect();
        given.join(" ")
    }

    pub const fn is_given(&self) -> bool {
        self.statefulset.is_some()
    }

    /// `base` with the StatefulSet's pods, if one was named.
    pub fn request(
        &self,
        base: ClusterRequest,
        context: &Context,
    ) -> Result<ClusterRequest, Failure> {
        Ok(Pods::find(self, &base, context)?.map(|pods| pods.request(&base)).unwrap_or(base))
    }
}

/// Accepts what Kubernetes calls a DNS subdomain.
pub fn object_name(name: &str) -> Result<String, &'static str> {
    let is_allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || "-.".contains(c);
    let is_label = |part: &str| !part.is_empty() && !part.starts_with('-') && !part.ends_with('-');
    if name.is_empty() || !name.chars().all(is_allowed) {
        Err("a name in Kubernetes has only lower-case letters, digits, `-` and `.`")
    } else if !name.split('.').all(is_label) {
        Err("a name in Kubernetes has a letter or a digit at each end, and on both sides of a `.`")
    } else if name.len() > 253 {
        Err("a name in Kubernetes has at most 253 characters")
    } else {
        Ok(name.to_owned())
    }
}

/// Pods, and the variables that reach them.
pub struct Pods {
    names: Vec<String>,
    pub variables: BTreeMap<&'static str, String>,
    /// The flags that name them in another command.
    flags: String,
}

impl Pods {
    /// None unless a StatefulSet was named. `base` has the command's other options.
    pub fn find(
        args: &StatefulSetArgs,
        base: &ClusterRequest,
        context: &Context,
    ) -> Result<Option<Self>, Failure> {
        let Some(name) = &args.statefulset else {
            return Ok(None);
        };
        // clap's `conflicts_with` would also refuse the variable's inventory.
        let usual = std::env::var("RUNBOOK_INVENTORY").ok();
        if base.inventory.inventory.iter().any(|one| Some(one) != usual.as_ref()) {
            return Err(Failure::usage(
                "`--statefulset` cannot be used with `--inventory`",
                "name the pods with only one of them",
            ));
        }
        let kubeconfig = args.kubeconfig.as_ref().map(std::path::absolute).transpose()?;
        let given = [
            ("ansible_connection", Some("kubectl".to_owned())),
            ("ansible_kubectl_container", args.container.clone()),
            ("ansible_kubectl_kubeconfig", kubeconfig.map(|path| path.display().to_string())),
            (CONTEXT, args.context.clone()),
            (NAMESPACE, args.namespace.clone()),
        ];
        let variables =
            given.into_iter().filter_map(|(name, value)| Some((name, value?))).collect();
        let mut pods = Self { names: vec![name.clone()], variables, flags: String::new() };
        // The command itself checks the other values of `-e`, such as `snapshot`.
        let mut request = pods.request(base);
        request.inventory.variables.has_parameters = true;
        let found = stateful_set::read(&request, context)?;
        pods.names = found.pods;
        pods.flags = args.flags(name, &found.namespace);
        pods.variables.insert(NAMESPACE, found.namespace);
        // Otherwise the inventory would mean another cluster after `kubectl config use-context`.
        pods.variables.extend(found.context.map(|name| (CONTEXT, name)));
        Ok(Some(pods))
    }

    pub fn request(&self, base: &ClusterRequest) -> ClusterRequest {
        let mut request = base.clone();
        request.inventory.inventory = vec![format!("{},", self.names.join(","))];
        let extra = serde_json::json!(self.variables).to_string();
        let options = &mut request.inventory.variables;
        options.extra.push(extra.clone());
        options.stateful_set = Some(StatefulSetFlags { flags: self.flags.clone(), extra });
        request
    }
}
