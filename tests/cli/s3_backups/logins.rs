//! AWS profiles and proxies. The instance's role is never used in the place of a profile.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use super::strict_proxy::StrictProxy;
use crate::s3::{ACCESS_KEY, S3Server, SECRET_KEY};
use crate::support::{CommandOutput, INVENTORY, Sandbox};

fn sandbox(server: &S3Server) -> Sandbox {
    let sandbox = Sandbox::new();
    let inventory = format!("{INVENTORY}backup_store=s3://lab/etcd\n");
    sandbox.write("bucket.inv", inventory.as_bytes());
    server.write_config(&sandbox.path().join(".aws/config"));
    sandbox
}

fn list(sandbox: &Sandbox, environment: &[(&str, &str)]) -> CommandOutput {
    sandbox.runbook_with(environment, &["backups", "-i", "bucket.inv"])
}

#[runbook_test::needs(server, full_run)]
#[test]
fn a_profile_logs_in_or_is_refused_by_name() {
    let server = S3Server::start(&["lab"]);
    let sandbox = sandbox(&server);
    // Stands in for AWS' command, which would ask AWS.
    let aws = sandbox.path().join("bin/aws");
    let keys =
        format!(r#"{{"Version":1,"AccessKeyId":"{ACCESS_KEY}","SecretAccessKey":"{SECRET_KEY}"}}"#);
    let script = format!(
        "#!/bin/sh\ncase $* in\n'configure export-credentials --format process --profile role' | 'two words') echo '{keys}' ;;\nbroken) echo '{SECRET_KEY}' ;;\n*) echo 'Token has expired' >&2; exit 1 ;;\nesac\n"
    );
    sandbox.write("bin/aws", script.as_bytes());
    fs::set_permissions(&aws, fs::Permissions::from_mode(0o755)).unwrap();
    let config = "[profile role]\nrole_arn = arn:aws:iam::1:role/a\n[profile sso]\nsso_session = a\n[profile process]\ncredential_process = aws 'two words'\n[profile broken]\ncredential_process = aws broken\n";
    sandbox.write(".aws/config", config.as_bytes());
    let endpoint = format!("http://127.0.0.1:{}", server.port);
    let bin = aws.parent().unwrap().to_str().unwrap();
    let cases = [
        ("role", bin, ""),
        ("process", bin, ""),
        ("sso", bin, "`sso_session`, but `aws` failed: Token has expired"),
        ("broken", bin, "didn't print credentials as JSON"),
        ("role", "/nonexistent", "the program `aws`, which isn't installed"),
        ("rolle", bin, "no profile `rolle`"),
    ];
    for (profile, path, error) in cases {
        let listed = list(
            &sandbox,
            &[("AWS_PROFILE", profile), ("PATH", path), ("AWS_ENDPOINT_URL", &endpoint)],
        );
        listed.assert_stderr(if error.is_empty() { 0 } else { 10 }, &[error]);
        assert!(!listed.stderr.contains(SECRET_KEY), "{profile}");
    }
}

#[runbook_test::needs(server, full_run)]
#[test]
fn requests_go_through_the_proxy() {
    let server = S3Server::start(&["lab"]);
    let sandbox = sandbox(&server);
    let proxy = StrictProxy::before(&server);
    for variable in ["AWS_PROXY_URL", "HTTP_PROXY"] {
        list(&sandbox, &[(variable, &proxy.url)]).assert_stderr(0, &[]);
        assert!(!proxy.requests().is_empty(), "{variable}");
    }
    let direct = [("HTTP_PROXY", proxy.url.as_str()), ("NO_PROXY", "127.0.0.1")];
    list(&sandbox, &direct).assert_stderr(0, &[]);
    assert!(proxy.requests().is_empty());
}
