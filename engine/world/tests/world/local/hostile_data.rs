//! Values and output of any size and content are data.

use super::*;

/// F38: output of any size needs limited memory and disk space. Both ends are kept, and the rest is
/// counted.
#[tokio::test]
async fn f38_limits_huge_output() {
    if ran_in_own_process("f38_limits_huge_output") {
        return;
    }
    let lab = Lab::local().locked("r1").await;
    let script = "echo first; head -c 500000000 /dev/zero | tr '\\0' x; echo; echo last; exit 9";
    let huge = Action::Shell {
        script: script.into(),
        env: vec![],
        creates: None,
        check: None,
        read_only: false,
        late: Default::default(),
    };
    // On a busy machine, this much output takes longer than the usual limit of the tests' orders.
    let patient = Order { timeout_ms: 600_000, ..order("r1", vec![huge]) };
    let before = peak_memory_kib();
    let outcomes = lab.apply(patient).await.unwrap();
    let (status, _, output) = failed(&outcomes[0]);
    assert_eq!(status, Some(9));
    assert!(
        output.starts_with("first\nxxx") && output.contains("xxx\nlast\n"),
        "{}…{}",
        &output[..20],
        &output[output.len() - 80..]
    );
    assert!(output.len() < 20_000 && output.contains("more bytes omitted"), "{}", output.len());
    assert!(peak_memory_kib() - before < 32 * 1024, "{} KiB", peak_memory_kib() - before);
    let kept: u64 =
        walk(&lab.path("state")).iter().filter_map(|p| p.metadata().ok()).map(|m| m.len()).sum();
    assert!(kept < 1 << 20, "{kept} bytes on the host");
}

/// Runs a test in a new process, unless this is that process. `cargo test` runs tests as threads,
/// so the memory of the others would count.
fn ran_in_own_process(test: &str) -> bool {
    const MARKER: &str = "RUNBOOK_TEST_OWN_PROCESS";
    if std::env::var_os(MARKER).is_some() {
        return false;
    }
    let mut command = std::process::Command::new(std::env::current_exe().unwrap());
    let output = command.arg(test).env(MARKER, "1").output().unwrap();
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(text.contains("ok. 1 passed"), "{output:?}");
    true
}

fn peak_memory_kib() -> i64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let line = status.lines().find(|l| l.starts_with("VmHWM")).unwrap();
    line.split_whitespace().nth(1).unwrap().parse().unwrap()
}

/// F39, F40: arbitrary bytes, escape sequences and forged frames.
#[tokio::test]
async fn f39_f40_escapes_hostile_output() {
    let lab = Lab::local().locked("r1").await;
    std::fs::write(lab.path("bytes"), (0..=255).collect::<Vec<u8>>()).unwrap();
    let script = format!(
        "printf '\\033]0;title\\007\\033[2J'; cat {}; printf '\\n%s end 0 0\\n\\n%s end\\n' 0123456789abcdef0123456789abcdef $N; exit 5",
        lab.path("bytes")
    );
    let shell = Action::Shell {
        script,
        env: vec![],
        creates: None,
        check: None,
        read_only: false,
        late: Default::default(),
    };
    let (outcomes, progress) = lab.apply_with_progress(order("r1", vec![shell])).await;
    let outcomes = outcomes.unwrap();
    let (status, _, output) = failed(&outcomes[0]);
    assert_eq!(status, Some(5));
    assert!(output.starts_with("\\x1b]0;title\\x07\\x1b[2J\\x00\\x01"), "{output}");
    assert!(output.contains("0123456789abcdef0123456789abcdef end 0 0\n"), "{output}");
    let lines = progress.iter().filter_map(|p| match p {
        Progress::Line(line) => Some(line.as_str()),
        _ => None,
    });
    assert!(
        [output].into_iter().chain(lines).all(|l| l.chars().all(|c| c == '\n' || !c.is_control()))
    );
}

/// F34: values are never interpreted by a shell.
#[tokio::test]
async fn f34_quotes_hostile_values() {
    let lab = Lab::local().locked("r1").await;
    let canary = lab.path("canary");
    for (step, hostile) in [
        format!("$(touch {canary})"),
        format!("'; touch {canary}; '"),
        format!("`touch {canary}`"),
        "-rf".into(),
        "a b*?".into(),
    ]
    .into_iter()
    .enumerate()
    {
        let dir = lab.path(&hostile.replace('/', "_"));
        let actions = vec![
            Action::Directory { path: dir.clone(), access: Access::default() },
            Action::WriteFile {
                path: format!("{dir}/{}", hostile.replace('/', "_")),
                content: hostile.as_str().into(),
                access: Access::default(),
            },
            Action::Shell {
                script: "[ \"$V\" = \"$(cat \"$F\")\" ]".into(),
                env: vec![
                    ("V".into(), hostile.clone()),
                    ("F".into(), format!("{dir}/{}", hostile.replace('/', "_"))),
                ],
                creates: None,
                check: None,
                read_only: true,
                late: Default::default(),
            },
        ];
        let outcomes = lab.apply(Order { step, ..order("r1", actions) }).await.unwrap();
        assert_eq!(outcomes, [done(true), done(true), done(false)], "{hostile}");
    }
    assert!(!std::path::Path::new(&canary).exists());
}

#[tokio::test]
async fn rejects_invalid_paths_before_sending() {
    let lab = Lab::local().locked("r1").await;
    for (step, bad) in ["a\0b", "../etc", "/tmp/../etc/x", "/a\nb"].into_iter().enumerate() {
        let write =
            Action::WriteFile { path: bad.into(), content: "".into(), access: Access::default() };
        let outcomes = lab
            .apply(Order { step: 100 + step, ..order("r1", vec![Action::DaemonReload, write]) })
            .await
            .unwrap();
        assert!(
            matches!(&outcomes[..], [Outcome::NotStarted, Outcome::Failed { .. }]),
            "{bad:?}: {outcomes:?}"
        );
    }
}
