//! Describes variables and exit codes for `runbook explain`. The manual's reference is generated
//! from that output, and `tests/cli/reference.rs` compares the names with the code that reads them.

use runbook_report::text::wrap;

/// Names, separated by commas, and what they mean. The meaning may end with `Default: ...`.
type Entry = (&'static str, &'static str);

const TOPICS: [(&str, &[Entry]); 7] = [
    ("inventory-variables", INVENTORY_VARIABLES),
    ("connection-variables", CONNECTION_VARIABLES),
    ("ansible-options", ANSIBLE_OPTIONS),
    ("ansible-templates", TEMPLATE_WORDS),
    ("fleet-options", FLEET_OPTIONS),
    ("environment-variables", ENVIRONMENT_VARIABLES),
    ("exit-codes", EXIT_CODES),
];

/// Explains all entries of a topic, or a single one by its name. None if the word is unknown.
pub fn explain(word: &str) -> Option<String> {
    let entries = TOPICS.iter().flat_map(|(topic, entries)| {
        let is_meant =
            move |(names, _): &&Entry| *topic == word || names.split(", ").any(|name| name == word);
        entries.iter().filter(is_meant)
    });
    let text: String = entries.map(|(names, meaning)| entry(names, meaning)).collect();
    (!text.is_empty()).then_some(text)
}

pub fn entry(heading: &str, meaning: &str) -> String {
    format!("{heading}\n{}\n", wrap(&format!("    {meaning}"), 80, "    "))
}

/// The end of `runbook explain` without a word.
pub fn overview() -> String {
    let topics = TOPICS.map(|(topic, _)| topic);
    format!(
        "It also has these lists:\n  {}\nIt explains the findings of `status` by name, and etcd's log, pasted or piped.\n",
        topics.join(", ")
    )
}

const INVENTORY_VARIABLES: &[Entry] = &[
    ("etcd_name", "The member's name. Default: the host's name."),
    ("etcd_cluster", "The cluster's name. Default: the group's name."),
    (
        "etcd_learner",
        "`true` keeps the member a learner: it gets all data, but no vote. Default: `false`.",
    ),
    (
        "etcd_stage",
        "A number. In a fleet's plan, clusters with a lower one finish first. Default: after all clusters that have one.",
    ),
    (
        "etcd_failure_domain",
        "A name, or a list of names. In a fleet's plan, clusters that have one in common change one after another.",
    ),
    (
        "etcd_hooks",
        "A file with hooks, or a list of them: next to the inventory, or in RUNBOOK_PATH. Their steps surround every run that changes the cluster.",
    ),
    ("etcd_address", "Address in the advertised URLs. Default: `ansible_host`."),
    (
        "etcd_peer_address",
        "Address in the peer URL, if members use another network among themselves. Default: `etcd_address`.",
    ),
    (
        "etcd_nat_listen_address",
        "IP address to listen on behind NAT: the host's private address, or 0.0.0.0. Default: the advertised addresses.",
    ),
    (
        "etcd_cert_names",
        "More names and addresses for the members' server certificates, such as a load balancer's: a list, or separated by commas.",
    ),
    ("etcd_client_port", "Port for clients. Default: 2379."),
    ("etcd_peer_port", "Port for the other members. Default: 2380."),
    (
        "etcd_scheme",
        "Scheme of the client URLs; use `http` for local trials only. Default: `https`.",
    ),
    (
        "etcd_peer_scheme",
        "Scheme of the peer URLs; `member-update.etcdrb` changes it. Default: `etcd_scheme`.",
    ),
    ("etcd_data_dir", "Data directory. Default: `/var/lib/etcd`."),
    (
        "etcd_tools_image",
        "For a pod: an image with `sh`, GNU coreutils and util-linux, in which runs work on its PVC. Default: `docker.io/library/debian:12-slim`.",
    ),
    (
        "etcd_data_copy",
        "A copy of the data directory that `recover-majority.etcdrb` reads instead, without changing it. Pass it with `-e`, for one command.",
    ),
    (
        "etcd_wal_base",
        "A snapshot that `recover-majority.etcdrb` may use beside the backups, to replace the survivor's corrupt database before its WAL is applied. `repair` sets it to the snapshot that you name.",
    ),
    (
        "etcd_wal_dir",
        "Directory for the WAL, such as one on a faster disk. It can't be a mount point, and etcd must be allowed to write to the directory above. Default: in the data directory.",
    ),
    ("etcd_config", "Environment file that the unit reads. Default: `/etc/etcd/etcd.conf`."),
    (
        "etcd_pki_dir",
        "Directory of the certificates on the host. A new cluster with another `etcd_unit` gets `/etc/etcd/UNIT-pki`. Default: `/etc/etcd/pki`.",
    ),
    (
        "etcd_client_cert",
        "A client certificate on the host, which the control node uses if it has none in `pki_dir`. For pods, also `secret:NAME/KEY`.",
    ),
    ("etcd_client_key", "The key of `etcd_client_cert`, on the host."),
    ("etcd_username", "An etcd user with the role `root`, for clusters with authentication."),
    (
        "etcd_password_file",
        "File on the control node whose first line is the password of `etcd_username`. Default: ask on the terminal.",
    ),
    (
        "etcd_container",
        "The member's container of Docker or Podman, if the host has several. Default: found on the host.",
    ),
    ("etcd_unit", "systemd unit. Default: `etcd`."),
    (
        "etcd_user",
        "Owner of the data and the keys. Default: `etcd`; with `process`, the connection's user.",
    ),
    ("etcd_bin_dir", "Directory of etcd's binaries. Default: found on `PATH`, or in the unit."),
    (
        "etcd_install",
        "Where etcd comes from: `present` (it's installed already, or is copied from a member), `package` or `archive`. Default: `present`.",
    ),
    (
        "etcd_archive",
        "Release archive on the control node, a directory with several, or a pattern such as `/srv/etcd-v3.*`.",
    ),
    (
        "etcd_archive_sha256",
        "Checksum of a single archive. Default: from `SHA256SUMS` next to the archive.",
    ),
    (
        "etcd_version",
        "Version to install from a `package`, or among several archives. Members and hosts that join them keep the cluster's version. If you pass it with `-e`, a run that can't give them that version is refused.",
    ),
    (
        "etcd_service_manager",
        "`process` starts plain processes, for local trials. Default: `systemd`.",
    ),
    (
        "etcd_quota_bytes",
        "Database quota, in bytes or as `4GiB`. Default: as found, or etcd's own.",
    ),
    (
        "etcd_extra",
        "A mapping of more `ETCD_*` settings; `{}` removes them from runbook's own file. Default: as found.",
    ),
    (
        "pki_dir",
        "Directory of the CA and the certificates on the control node. Default: `pki/<cluster>` next to the inventory.",
    ),
    (
        "backup_store",
        "Where the cluster's backups are kept: a directory on the control node, or a bucket such as `s3://backups/etcd/prod`. If you set it, it must exist. Default: `backups/<cluster>` next to the inventory.",
    ),
    (
        "backup_conditional_writes",
        "`false` accepts a bucket whose server can't refuse to overwrite an object. Default: `true`.",
    ),
    (
        "backup_secrets",
        "Adds `pki_dir`, the API server's encryption configuration, and the token of k3s or RKE2 to each backup in the store. `true` needs `backup_recipients`, and fails a backup that lacks one of them. Default: on with `backup_recipients`, for what exists and can be read.",
    ),
    (
        "backup_kubernetes_keys",
        "Adds the CAs of etcd, Kubernetes and the front proxy, the service account keys, and the encryption configuration from the control plane's hosts to each backup in the store. `true` needs `backup_recipients`, and fails a backup that lacks one of them. Default: on with `backup_recipients`, for what exists and can be read.",
    ),
    (
        "backup_keep",
        "Which backups `runbook backups prune` keeps, such as `all 24h, daily 14d`. Default: all.",
    ),
    (
        "backup_recipients",
        "Public age or SSH keys that backups are encrypted for, separated by commas.",
    ),
    ("backup_identity", "File on the control node with a private key that decrypts backups."),
    ("backup_signing_key", "File on the control node with the private SSH key that signs backups."),
    (
        "backup_signers",
        "An `allowed_signers` file. With it, only backups that one of its keys signed are restored.",
    ),
    (
        "backup_passphrase_file",
        "File on the control node with the passphrase of a private key for backups. Default: ask on the terminal.",
    ),
];

/// Of the names of one entry, the first that is set wins.
const CONNECTION_VARIABLES: &[Entry] = &[
    ("ansible_ssh_host, ansible_host, host", "The host's address. Default: the host's name."),
    ("ansible_ssh_port, ansible_port, port", "SSH port. Default: from ssh's configuration."),
    (
        "ansible_ssh_user, ansible_user, user",
        "User to log in as; `-u` overrides it. Default: from ssh's configuration.",
    ),
    (
        "ansible_connection, connection",
        "`ssh`, `local` for the control node, or `kubectl` for a pod. With `docker` or `podman`, `ansible_host` names a member's container on the control node. Default: `ssh`.",
    ),
    (
        "ansible_ssh_private_key_file, ansible_private_key_file, private_key_file",
        "File with the SSH key; `--private-key` overrides it. Default: from ssh's configuration.",
    ),
    (
        "ansible_ssh_private_key_passphrase, ansible_private_key_passphrase",
        "The key's passphrase. Default: ask on the terminal.",
    ),
    (
        "ansible_ssh_password, ansible_ssh_pass, ansible_password",
        "Password to log in with; `-k` overrides it.",
    ),
    (
        "ansible_ssh_args",
        "Options for ssh, such as `-J bastion`. Quotes work as in a shell, but nothing is expanded.",
    ),
    (
        "ansible_ssh_common_args, ssh_common_args",
        "More options for ssh; `--ssh-common-args` overrides it.",
    ),
    ("ansible_ssh_extra_args", "More options for ssh; `--ssh-extra-args` overrides it."),
    (
        "ansible_ssh_host_key_checking, ansible_host_key_checking",
        "With `false`, ssh accepts a host whose key isn't known. Default: `true`.",
    ),
    ("ansible_ssh_executable", "The program to run instead of ssh. Default: `ssh`."),
    ("ansible_ssh_pkcs11_provider", "Library for a smart card, whose PIN is the password."),
    (
        "ansible_ssh_timeout, ansible_timeout",
        "Seconds to wait for a connection; `-T` overrides it. Default: 10.",
    ),
    (
        "ansible_become, become",
        "Whether to run commands with sudo; `-b` turns it on. Default: `false`.",
    ),
    (
        "ansible_sudo_user, ansible_become_user, become_user",
        "User that sudo changes to; `--become-user` overrides it. Default: `root`.",
    ),
    (
        "ansible_become_method, become_method",
        "Only `sudo` is supported, which may be sudo-rs. Default: `sudo`.",
    ),
    ("ansible_sudo_exe, ansible_become_exe", "A program with sudo's options. Default: `sudo`."),
    ("ansible_sudo_flags, ansible_become_flags", "Options for sudo."),
    (
        "ansible_sudo_pass, ansible_become_pass, ansible_become_password",
        "Password for sudo; `-K` overrides it.",
    ),
    (
        "ansible_docker_host, ansible_docker_docker_host, ansible_docker_extra_args, ansible_podman_host, ansible_podman_extra_args",
        "Refused for a member, because they may choose another engine or container. Reach the engine's host with ssh.",
    ),
];

/// `--help` has no room for these.
const FLEET_OPTIONS: &[Entry] = &[
    (
        "--fleet",
        "A pattern such as 'inventory/*', in quotes. Each file or directory that matches is the inventory of one cluster. Repeatable.",
    ),
    (
        "--fleet-groups",
        "A pattern such as 'etcd_*'. Each group of the inventory that matches is one cluster. Repeatable.",
    ),
    (
        "--cluster",
        "Only the clusters whose names match one of these patterns, separated by commas. Repeatable.",
    ),
    (
        "--parallel",
        "How many clusters are worked on at once. Default: 50 for looking, 10 for backups and changes, 5 for rehearsals.",
    ),
    (
        "--spread",
        "`exec` of a backup: each cluster starts at its own time within this duration. Default: 0s; `schedule` sets half of its interval, at most 30m.",
    ),
    (
        "--waves",
        "`plan`: the sizes of the waves in each stage, as numbers or percentages. The last size is repeated. Default: `1,10%,rest`.",
    ),
    (
        "--bake",
        "`plan`: how long the clusters of a wave must stay healthy, without alarms or restarts. Default: 0s.",
    ),
    (
        "--bake-check",
        "`plan`: a shell command that must succeed on the control node for each cluster, once its wave has baked. It gets RUNBOOK_CLUSTER, RUNBOOK_INVENTORY and RUNBOOK_GROUP, and has 10 minutes.",
    ),
    (
        "--skip",
        "`plan`, `exec`: leave out the clusters whose names match. Requires --reason. Repeatable.",
    ),
    ("--wave", "`exec` of a saved plan: only run the wave with this number."),
    (
        "--workers",
        "`exec` of a saved plan: the `--cluster` patterns of all workers, with commas. Refuses a plan with a cluster that matches none of them.",
    ),
    (
        "--no-wait",
        "`exec` of a saved plan: exit with 11 instead of waiting for a wave to bake, or for another process.",
    ),
];

const ANSIBLE_OPTIONS: &[Entry] = &[
    ("--vault-password-file", "File or program with a vault password."),
    ("--vault-id", "A vault password, as `LABEL@FILE` or `LABEL@prompt`."),
    (
        "--playbook-dir",
        "Directory whose `group_vars` and `host_vars` are read instead of the working directory's.",
    ),
    ("-k, --ask-pass", "Ask for the SSH password."),
    ("--connection-password-file", "File or program with the SSH password."),
    ("--key-file", "The same as `--private-key`."),
    ("--ssh-common-args, --ssh-extra-args", "Options for ssh, such as `-J bastion`."),
    ("-c, --connection", "`ssh`, or `local` to work on the control node."),
    ("--become-user", "User that sudo changes to."),
    ("--become-method", "Only `sudo` is supported."),
    ("--become-password-file", "File or program with the sudo password."),
    ("--syntax-check", "With `exec`, the same as `runbook check`."),
];

/// What the templates in an inventory can use, besides its variables.
const TEMPLATE_WORDS: &[Entry] = &[
    (
        "special variables",
        "`hostvars`, `groups`, `group_names`, `inventory_hostname`, `inventory_hostname_short`, `inventory_dir`, `inventory_file`, `playbook_dir`, `ansible_config_file` and `omit`.",
    ),
    (
        "lookups",
        "`env`, `file` and `vars`, with `lookup` or `query`, and the options `default`, `errors`, `wantlist`, `lstrip` and `rstrip`.",
    ),
    (
        "filters of Jinja",
        "`abs`, `batch`, `capitalize`, `count`, `default`, `dictsort`, `escape`, `first`, `float`, `format`, `groupby`, `indent`, `int`, `items`, `join`, `last`, `length`, `list`, `lower`, `map`, `max`, `min`, `reject`, `rejectattr`, `replace`, `reverse`, `round`, `select`, `selectattr`, `slice`, `sort`, `string`, `sum`, `title`, `tojson`, `trim`, `unique` and `upper`; the tests for types, numbers and comparisons.",
    ),
    (
        "filters of Ansible",
        "`b64decode`, `b64encode`, `basename`, `bool`, `checksum`, `combine`, `comment`, `dict2items`, `difference`, `dirname`, `expanduser`, `extract`, `flatten`, `from_json`, `from_yaml`, `hash`, `intersect`, `items2dict`, `mandatory`, `md5`, `path_join`, `product`, `quote`, `regex_escape`, `regex_findall`, `regex_replace`, `regex_search`, `sha1`, `split`, `ternary`, `to_json`, `to_nice_json`, `to_nice_yaml`, `to_yaml`, `union` and `zip`; the tests `contains`, `falsy`, `match`, `regex`, `search`, `truthy` and `version`.",
    ),
    (
        "methods",
        "Python's common ones for texts, lists and mappings, such as `split`, `rsplit`, `partition`, `zfill`, `format`, `index`, `append`, `get` and `update`; also `%` for formats.",
    ),
    ("statements", "`if`, `for`, `set`, `with`, `filter`, `macro`, `call` and `raw`."),
    (
        "host facts",
        "With `ansible_` before them, or in `ansible_facts`: `hostname`, `nodename`, `fqdn`, `domain`, `architecture`, `machine`, `kernel`, `distribution`, `distribution_version`, `distribution_major_version`, `os_family`, `default_ipv4`, `default_ipv6`, `all_ipv4_addresses`, `all_ipv6_addresses`, and the addresses of interfaces, as in `eth0.ipv4.address`.",
    ),
];

const ENVIRONMENT_VARIABLES: &[Entry] = &[
    (
        "RUNBOOK_INVENTORY",
        "The inventory, if there is no `-i`. `resume`, `rollback`, `unlock` and `adopt` ignore it. Default: `/etc/runbook/inventory` if it exists, or else Ansible's inventory.",
    ),
    (
        "RUNBOOK_JOB",
        "The Job that runs the command, as `NAMESPACE/NAME`. `schedule --cron` sets it in a CronJob for kubeadm.",
    ),
    (
        "RUNBOOK_JOB_FILE",
        "The file that tells such a CronJob which cluster its node belongs to. `schedule --cron` writes it.",
    ),
    (
        "RUNBOOK_PATH",
        "Directories, separated by colons, in which a runbook's name is looked up before `./playbooks` and the shipped runbooks. Libraries and hooks are looked up there, too.",
    ),
    (
        "RUNBOOK_SEARCH_PATH",
        "The directories on the hosts to search for copies of the data, besides the one above the data directory; separated by colons. Default: `/`.",
    ),
    (
        "RUNBOOK_LOG",
        "A file to append a debug log to, for a bug report. Only its owner can read it.",
    ),
    (
        "RUNBOOK_STATE_DIR",
        "Where the control node keeps journals and locks. Default: `$XDG_STATE_HOME/runbook`.",
    ),
    ("XDG_STATE_HOME", "Base of the default for `RUNBOOK_STATE_DIR`. Default: `~/.local/state`."),
    (
        "XDG_CONFIG_HOME",
        "For users other than root, `runbook schedule` writes its units to `systemd/user` below it. Default: `~/.config`.",
    ),
    (
        "XDG_RUNTIME_DIR",
        "The sockets of open SSH connections are in `runbook` below it, or in `/tmp/runbook-UID-HASH` if that path is longer than 64 bytes. Default: `runbook-USER` in `TMPDIR` or `/tmp`.",
    ),
    ("TMPDIR", "Where snapshots are verified and unpacked. Default: `/var/tmp`."),
    ("NO_COLOR", "Any value turns colors off."),
    (
        "CLICOLOR_FORCE",
        "Any value but `0` turns colors on even without a terminal, unless `NO_COLOR` is set.",
    ),
    (
        "ETCDCTL_CACERT",
        "File with the CA that members' certificates are checked against. Default: `ca.crt` in `pki_dir`.",
    ),
    (
        "ETCDCTL_CERT",
        "File with the control node's client certificate. Default: `client.crt` in `pki_dir`.",
    ),
    (
        "ETCDCTL_KEY",
        "File with the key of the client certificate. Default: `client.key` in `pki_dir`.",
    ),
    ("ETCDCTL_USER", "The etcd user, as `NAME` or `NAME:PASSWORD`. Default: `etcd_username`."),
    ("ETCDCTL_PASSWORD", "The password of the etcd user. Default: from `etcd_password_file`."),
    (
        "DOCKER_HOST, DOCKER_CONTEXT, DOCKER_CONFIG",
        "Only read to refuse a local container if they choose an engine that runbook wouldn't reach.",
    ),
    (
        "POD_NAMESPACE",
        "In a Job without a kubeconfig, the namespace of pods that name none. Default: the Job's own.",
    ),
    (
        "AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, AWS_SESSION_TOKEN",
        "Credentials for S3. Default: from the profile, or the instance's role.",
    ),
    ("AWS_PROFILE, AWS_DEFAULT_PROFILE", "The profile in AWS' files. Default: `default`."),
    (
        "AWS_REQUEST_CHECKSUM_CALCULATION",
        "With `when_required`, uploads have no checksum, which Object Lock needs. Default: `request_checksum_calculation` in the profile.",
    ),
    (
        "AWS_PROXY_URL, GOOGLE_PROXY_URL, AZURE_PROXY_URL",
        "A proxy for that provider's buckets. Default: `HTTPS_PROXY` or `HTTP_PROXY`, except for `NO_PROXY`.",
    ),
    (
        "AWS_CONFIG_FILE, AWS_SHARED_CREDENTIALS_FILE",
        "AWS' files. Default: `~/.aws/config` and `~/.aws/credentials`.",
    ),
    ("AWS_REGION", "Region of the bucket. Default: from the profile."),
    (
        "AWS_ENDPOINT_URL",
        "URL of an S3 server other than AWS. Default: `endpoint_url` in the profile.",
    ),
    (
        "AWS_CA_BUNDLE",
        "File with the certificate of the S3 server's private CA. Default: `ca_bundle` in the profile.",
    ),
    ("AWS_EC2_METADATA_DISABLED", "With `true`, the instance's role is never used."),
    (
        "GOOGLE_APPLICATION_CREDENTIALS",
        "Key file for Google Cloud Storage. Default: gcloud's login, or the instance's service account.",
    ),
    ("AZURE_STORAGE_ACCOUNT", "Azure's storage account."),
    (
        "AZURE_STORAGE_KEY, AZURE_STORAGE_SAS_TOKEN",
        "Credentials for Azure. Default: the instance's managed identity.",
    ),
];

const EXIT_CODES: &[Entry] = &[
    (
        "0",
        "Done. All requested work was done, every `ensure` is true, and the cluster is no worse off than the plan said. `status`: the cluster has quorum, no alarm blocks writes, and no finding doubts the data.",
    ),
    (
        "1",
        "An error of runbook itself or of the control node, such as a journal that can't be created.",
    ),
    (
        "2",
        "A step or the check at the end failed. Finished work stays: use `resume` or `rollback`. `test`: a test failed.",
    ),
    (
        "3",
        "Refused by a guard, and nothing was changed. A dry run also exits with it if a guard is certain to stop the run later. Also a run that has finished, but leaves `then run` lines to you, or that pauses until clients have a new CA. `status`: no quorum, an alarm blocks writes, or the data is in doubt. `simulate`: guards refuse every starting point. `capacity`: no quota is large enough. `resume`, `rollback`: there is nothing to resume or to undo.",
    ),
    (
        "4",
        "A host is unreachable. Finished work stays, and nothing was started on that host. `status`: quorum is unknown.",
    ),
    (
        "5",
        "Rolled back: everything that can be undone was undone. A successful `rollback` ends with this code, too.",
    ),
    ("6", "The outcome on a host is unknown. The lock stays, and `resume` asks the hosts."),
    ("7", "Locked by another run, so nothing was started; or the run lost its lock, and stopped."),
    (
        "8",
        "A saved plan is stale, expired, used or of another digest, or the inventory of a stopped run has changed. Nothing was changed.",
    ),
    ("9", "Stuck: an undo failed. The lock stays, and someone has to look."),
    (
        "10",
        "Bad input: a runbook, inventory, parameter, snapshot or backup. Nothing was changed. `keys`, `backups get`, `snapshot salvage`: the result may be incomplete. `simulate`: a rule was broken. `fmt --check`: a file isn't formatted.",
    ),
    (
        "11",
        "A fleet's rollout has to wait: a wave is baking, or another process has to finish a cluster first. Run the same command again later.",
    ),
    ("20", "`plan --detailed-exitcode`: something would change. `plan diff`: the plans differ."),
    ("64", "The command line is wrong, or a question needs a terminal. Nothing was done."),
    ("130", "Interrupted. Running work was finished: use `resume` or `rollback`."),
];
