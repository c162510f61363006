//! `explain` with a whole log.

use std::io::Write as _;
use std::process::{Output, Stdio};

use crate::support::Sandbox;

const DENIED: &str =
    r#"{"level":"warn","msg":"failed to apply request","error":"auth: permission denied"}"#;
const FULL: &str =
    r#"{"level":"fatal","msg":"failed to save","error":"write 0.wal: no space left on device"}"#;

fn piped(args: &[&str], input: &[u8]) -> Output {
    let sandbox = Sandbox::new();
    let mut command = sandbox.command(".", &[], args);
    let mut child = command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    child.stdin.take().unwrap().write_all(input).unwrap();
    child.wait_with_output().unwrap()
}

fn headings(text: &str) -> Vec<&str> {
    let lines = text.lines();
    lines.filter(|line| !line.is_empty() && !line.starts_with(' ')).collect()
}

#[test]
fn a_piped_log_has_each_error_once_and_the_fatal_one_first() {
    let mut log = format!("{DENIED}\n{DENIED}\n").into_bytes();
    log.extend(b"\xff".repeat(3 << 20));
    log.extend(format!("\n{FULL}\npanic: \x1b[2Jthe moon is full").as_bytes());
    for args in [&["explain"][..], &["explain", "-"]] {
        let output = piped(args, &log);
        let text = String::from_utf8(output.stdout).unwrap();
        assert_eq!(
            headings(&text),
            [
                "no space left on device (fatal; line 4)",
                "a message that runbook doesn't know (fatal; line 5)",
                "auth: permission denied (2 lines, from line 1)",
                "5 lines: 3 explained, 2 not known (1 fatal)",
            ]
        );
        assert!(output.status.success() && !text.contains('\x1b'), "{text}");
    }
}

#[test]
fn a_pasted_log_is_read_even_without_its_line_breaks() {
    for separator in ["\n", " "] {
        let log = [DENIED, FULL].join(separator);
        let text = Sandbox::new().runbook(&["explain", &log]).stdout;
        assert_eq!(
            headings(&text)[..2],
            ["no space left on device (fatal; line 2)", "auth: permission denied (line 1)"]
        );
    }
}

#[test]
fn a_wrapped_line_is_still_one_line() {
    let line = "context deadline exceeded: x509: certificate signed by\n unknown authority";
    let text = Sandbox::new().runbook(&["explain", line]).stdout;
    assert_eq!(headings(&text), ["certificate signed by unknown authority"]);
}

#[test]
fn a_log_without_a_known_error_is_only_counted() {
    for output in [
        piped(&["explain", "-"], b"the moon is full\nspace exceeded\n"),
        piped(&["explain"], b"Jan 03 03:00:16 db1 etcd[7]: the moon is full\nspace exceeded\n"),
    ] {
        let said = String::from_utf8(output.stderr).unwrap();
        assert_eq!(output.status.code(), Some(10));
        assert!(output.stdout.is_empty() && said.contains("2 lines"), "{said}");
    }
}

#[cfg(target_os = "linux")]
#[test]
fn input_that_is_no_log_stays_unread() {
    use std::os::fd::OwnedFd;

    let sandbox = Sandbox::new();
    let overview = sandbox.runbook(&["explain"]).stdout;
    for text in [
        "db1 00:11:22:33:44:55\ndb2\n",
        "# connection refused\nrunbook explain 'no space left on device'\n",
    ] {
        sandbox.write("input", text.as_bytes());
        let file = std::fs::File::open(sandbox.path().join("input")).unwrap();
        let (pipe, pipe_writer) = rustix::pipe::pipe().unwrap();
        let (socket, socket_writer) = std::os::unix::net::UnixStream::pair().unwrap();
        for writer in [pipe_writer, socket_writer.into()] {
            std::fs::File::from(writer).write_all(text.as_bytes()).unwrap();
        }
        for input in [OwnedFd::from(file), pipe, socket.into()] {
            let mut command = sandbox.command(".", &[], &["explain"]);
            let output = command.stdin(input.try_clone().unwrap()).output().unwrap();
            assert!(output.status.success() && output.stderr.is_empty(), "{output:?}");
            assert_eq!(output.stdout, overview.as_bytes());
            assert_eq!(std::io::read_to_string(std::fs::File::from(input)).unwrap(), text);
        }
    }
}

#[test]
fn a_log_may_be_compressed_or_in_utf16() {
    let log = format!("{DENIED}\r\n").repeat(500) + FULL;
    let gzip = |bytes: &[u8]| {
        let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
        encoder.write_all(bytes).unwrap();
        encoder.finish().unwrap()
    };
    let marked = format!("\u{feff}{log}");
    let little: Vec<_> = marked.encode_utf16().flat_map(u16::to_le_bytes).collect();
    let big = marked.encode_utf16().flat_map(u16::to_be_bytes).collect();
    let expected = piped(&["explain", "-"], log.as_bytes());
    for input in [gzip(log.as_bytes()), gzip(&little), little, big, marked.into_bytes()] {
        assert_eq!(piped(&["explain"], &input), expected);
        assert_eq!(piped(&["explain", "-"], &input), expected);
    }
}
