//! AWS profiles and proxies. The instance's role is never used in the place of a profile.

use std::fs;
use std::io::{BufRead as _, BufReader};
use std::os::unix::fs::PermissionsExt as _;
use std::process::{Command, Stdio};

use super::fake_s3::FakeS3;
use super::strict_proxy::StrictProxy;
use crate::s3::{ACCESS_KEY, S3Server, SECRET_KEY};
use crate::support::{CommandOutput, INVENTORY, Sandbox};

/// Prints its URL, and then offers the certificate `server.crt` to each client.
const TLS_SERVER: &str = "
import contextlib, socket, ssl
context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
context.load_cert_chain('server.crt', 'server.key')
server = socket.create_server(('127.0.0.1', 0))
print(f'https://127.0.0.1:{server.getsockname()[1]}', flush=True)
while True:
    with contextlib.suppress(OSError):
        context.wrap_socket(server.accept()[0], server_side=True).close()
";

fn sandbox() -> Sandbox {
    let sandbox = Sandbox::new();
    let inventory = format!("{INVENTORY}backup_store=s3://lab/etcd\n");
    sandbox.write("bucket.inv", inventory.as_bytes());
    sandbox
}

fn list(sandbox: &Sandbox, environment: &[(&str, &str)]) -> CommandOutput {
    sandbox.runbook_with(environment, &["backups", "-i", "bucket.inv"])
}

fn check_profiles(port: u16) {
    let sandbox = sandbox();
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
    let endpoint = format!("http://127.0.0.1:{port}");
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

#[runbook_test::needs(server)]
#[test]
fn no_profile_shows_its_secret_key() {
    check_profiles(FakeS3::start().port);
}

#[runbook_test::needs(server, full_run(same_rule_as = "no_profile_shows_its_secret_key"))]
#[test]
fn a_profile_logs_in_or_is_refused_by_name() {
    let server = S3Server::start(&["lab"]);
    check_profiles(server.port);
}

#[runbook_test::needs(server)]
#[test]
fn refuses_a_server_with_an_unknown_certificate() {
    let sandbox = sandbox();
    let request =
        "req -x509 -newkey rsa:2048 -nodes -subj /CN=s3 -keyout server.key -out server.crt";
    let created = Command::new("openssl")
        .args(request.split(' '))
        .args(["-addext", "subjectAltName=IP:127.0.0.1"])
        .current_dir(sandbox.path())
        .output()
        .unwrap();
    assert!(created.status.success(), "{created:?}");
    let mut server = Command::new("python3")
        .args(["-c", TLS_SERVER])
        .current_dir(sandbox.path())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let url = BufReader::new(server.stdout.take().unwrap()).lines().next().unwrap().unwrap();

    let environment = [
        ("AWS_ENDPOINT_URL", url.as_str()),
        ("AWS_ACCESS_KEY_ID", ACCESS_KEY),
        ("AWS_SECRET_ACCESS_KEY", SECRET_KEY),
    ];
    let listed = list(&sandbox, &environment);
    server.kill().unwrap();
    server.wait().unwrap();
    listed.assert_stderr(10, &["set `AWS_CA_BUNDLE`"]);
}

#[runbook_test::needs(server, full_run(only_checks = "the variables for a proxy"))]
#[test]
fn requests_go_through_the_proxy() {
    let server = S3Server::start(&["lab"]);
    let sandbox = sandbox();
    server.write_config(&sandbox.path().join(".aws/config"));
    let proxy = StrictProxy::before(&server);
    for variable in ["AWS_PROXY_URL", "HTTP_PROXY"] {
        list(&sandbox, &[(variable, &proxy.url)]).assert_stderr(0, &[]);
        assert!(!proxy.requests().is_empty(), "{variable}");
    }
    let direct = [("HTTP_PROXY", proxy.url.as_str()), ("NO_PROXY", "127.0.0.1")];
    list(&sandbox, &direct).assert_stderr(0, &[]);
    assert!(proxy.requests().is_empty());
}
