//! Backups at `az://` and `gs://`, on the closest servers that can run here.

use std::io::{BufRead as _, BufReader};
use std::process::{Child, Command, Stdio};

use crate::local_cluster::LocalCluster;
use crate::s3::S3Server;

const BACKUP: [&str; 4] = ["exec", "backup.etcdrb", "-i", "1.inv"];
const AZURE_KEY: &str = "Y2FuYXJ5LWF6dXJl";

/// Puts Google's XML API in front of an S3 server, which would refuse Google's tokens and ignore its
/// conditions. Arguments: the server's port, and `translate` to send conditions as S3 does.
const GOOGLE_PROXY: &str = "
const proxy = http.createServer((request, response) => {
  const { authorization, ...headers } = request.headers;
  if (process.argv[2] === 'translate' && headers['x-goog-if-generation-match'] === '0') headers['if-none-match'] = '*';
  const to = { host: '127.0.0.1', port: process.argv[1], method: request.method, path: request.url, headers, agent: false };
  request.pipe(http.request(to, answer => answer.pipe(response.writeHead(answer.statusCode, answer.headers))));
}).listen(0, '127.0.0.1', () => console.log(`http://127.0.0.1:${proxy.address().port}`));
process.stdin.resume().on('end', () => process.exit());
";

/// Starts a server that prints its URL, and ends when `wait` closes its standard input.
fn serve(program: &str, arguments: &[&str]) -> (Child, String) {
    let mut server = Command::new(program)
        .args(arguments)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(server.stdout.take().unwrap()).lines();
    (server, lines.next().unwrap().unwrap())
}

/// Saves two backups, the second with more data, prunes the first, and restores the second.
fn round_trip(scheme: &str, environment: &[(&str, &str)], megabytes: usize) -> LocalCluster {
    let variables = format!("backup_store={scheme}://lab/etcd/prod\nbackup_keep=daily 1d\n");
    let cluster = LocalCluster::prepare(1, &variables);
    let run = |command: &str| {
        let words: Vec<_> = command.split(' ').chain(["-i", "1.inv"]).collect();
        let output = cluster.sandbox.runbook_with(environment, &words);
        output.assert_stderr(0, &[]);
        output.stdout
    };
    run("exec deploy --yes");
    run("exec backup");
    cluster.put_random_megabytes(megabytes);
    // Backups of the same second are kept or removed together.
    let first = jiff::Timestamp::now().as_second();
    while jiff::Timestamp::now().as_second() == first {
        cluster.etcdctl(&["put", "key", "waiting"]);
    }
    cluster.etcdctl(&["put", "key", "old"]);
    run("exec backup");
    cluster.etcdctl(&["put", "key", "new"]);
    assert!(run("backups prune").contains("1 kept, removed 1"));
    assert_eq!(run("backups verify --all").lines().count(), 1);
    run("exec restore --yes --override restore-over-live --reason test");
    assert_eq!(cluster.etcdctl(&["get", "key"]), "key\nold\n");

    cluster.write_inventory("missing.inv", &[1], &variables.replace("lab", "missing"));
    let missing = cluster.sandbox.runbook_with(environment, &["backups", "-i", "missing.inv"]);
    missing.assert_stderr(10, &["create the bucket"]);
    cluster
}

#[runbook_test::needs(
    server,
    full_run(
        same_rule_as = "uses_a_bucket_and_notices_refusals, a_bucket_prunes_only_what_is_old, a_failed_upload_leaves_no_backup"
    )
)]
#[test]
fn azure_with_azurite() {
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/lab/azure-server");
    let (mut server, endpoint) = serve(script, &["account", AZURE_KEY, "lab"]);
    let with_key = |key| {
        [
            ("AZURE_STORAGE_ENDPOINT", endpoint.as_str()),
            ("AZURE_STORAGE_ACCOUNT", "account"),
            ("AZURE_STORAGE_KEY", key),
        ]
    };
    // Large enough to be sent in parts.
    let cluster = round_trip("az", &with_key(AZURE_KEY), 6);

    let wrong = cluster.sandbox.runbook_with(&with_key("d3Jvbmch"), &BACKUP);
    wrong.assert_stderr(10, &["check the credentials (`AZURE_STORAGE_KEY`"]);
    assert!(!wrong.stderr.contains("d3Jvbmch"));
    let none = cluster.sandbox.runbook(&BACKUP);
    none.assert_stderr(10, &["there are no credentials", "set `AZURE_STORAGE_ACCOUNT`"]);
    server.wait().unwrap();
}

/// The client uses Google's XML API, which fake-gcs-server only has for reading. That API is
/// modeled on S3, except for conditional writes, and for logins, which aren't tested here.
#[runbook_test::needs(
    server,
    full_run(
        same_rule_as = "uses_a_bucket_and_notices_refusals, a_bucket_prunes_only_what_is_old, a_bucket_overwrites_no_backup"
    )
)]
#[test]
fn google_with_a_public_bucket_of_an_s3_server() {
    let server = S3Server::start(&["lab"]);
    let port = server.port.to_string();
    let (mut proxy, url) = serve("node", &["-e", GOOGLE_PROXY, &port, "translate"]);
    let policy = serde_json::json!({ "Version": "2012-10-17", "Statement": [{
        "Effect": "Allow", "Principal": "*", "Action": "s3:*",
        "Resource": ["arn:aws:s3:::lab", "arn:aws:s3:::lab/*"],
    }]});
    // Where versitygw keeps a bucket's policy.
    let script = "import os, sys; os.setxattr(sys.argv[1], 'user.policy', sys.argv[2].encode())";
    let opened = Command::new("python3")
        .args(["-c", script])
        .arg(server.bucket("lab"))
        .arg(policy.to_string())
        .output()
        .unwrap();
    assert!(opened.status.success(), "{opened:?}");
    let environment = [("GOOGLE_BASE_URL", url.as_str()), ("GOOGLE_BEARER_TOKEN", "unused")];
    let cluster = round_trip("gs", &environment, 0);

    let no_file = [environment[0], ("GOOGLE_APPLICATION_CREDENTIALS", "missing.json")];
    let refused = cluster.sandbox.runbook_with(&no_file, &BACKUP);
    refused.assert_stderr(10, &["cannot load the credentials", "`GOOGLE_`"]);
    proxy.wait().unwrap();

    let (mut proxy, url) = serve("node", &["-e", GOOGLE_PROXY, &port]);
    let without_conditions = [("GOOGLE_BASE_URL", url.as_str()), environment[1]];
    let refused = cluster.sandbox.runbook_with(&without_conditions, &BACKUP);
    refused.assert_stderr(2, &["ignores conditional writes (`x-goog-if-generation-match`)"]);
    proxy.wait().unwrap();
}
