//! Runbooks that are generated from the grammar get the same answer from `test`, `--offline` and a
//! real plan, and no message has a name that the checker has made up.

use crate::local_cluster::LocalCluster;
use crate::support::CommandOutput;

const BAD_INPUT: i32 = 10;

/// A size reaches each kind of place in it.
const CALLED: &str = r#"runbook called {
  about "A test."
  edition 1
  param size: bytes
  target members = group(etcd)
  let half = size / 2
  require half >= 0B
  require disk-free(members, half / 1000, "/")
  step "Use {size}" on members rolling 1 timeout 1m * (1 + half / 1TiB) when size >= 0B {
    shell "echo {half}" changes nothing
  }
}
"#;

const LIBRARY: &str = r#"edition 1
guard at-least(size: bytes) = size >= 0B
procedure show(size: bytes, hosts: target) {
  for m in hosts {
    step "Show {size} on {m.name}" on m { shell "echo {size} {m.quota}" changes nothing }
  }
}
"#;

/// The places of a size, each with the host that is in scope there.
const PLACES: [(&str, Option<&str>); 12] = [
    ("require SIZE >= 0B", None),
    ("require at-least(SIZE)", None),
    ("let size = SIZE\nconfirm \"{size}?\" when size >= 0B", None),
    ("run \"called.etcdrb\" with size = SIZE", None),
    ("run \"called.etcdrb\" with size = 1B when SIZE >= 0B", None),
    ("then run \"called.etcdrb\" with size = SIZE", None),
    ("for m in members { run \"called.etcdrb\" with size = SIZE }", Some("m")),
    ("for m in members { run \"maintain.etcdrb\" with reclaim = SIZE }", Some("m")),
    ("for m in members { show(SIZE, members) }", Some("m")),
    (
        "for m in members { step \"A\" on here { shell \"echo {SIZE}\" changes nothing } }",
        Some("m"),
    ),
    (
        "step \"A\" on members when SIZE >= 0B { shell \"echo {SIZE}\" changes nothing }",
        Some("member"),
    ),
    ("target some = members where SIZE >= 0B\nstep \"A\" on some { print \"a\" }", Some("member")),
];

/// Expands the rules for sizes, hosts and conditions. The same seed gives the same text.
struct Generator(u64);

impl Generator {
    fn below(&mut self, count: u64) -> u64 {
        self.0 =
            self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) % count
    }

    fn size(&mut self, host: Option<&str>, depth: u32) -> String {
        let field = ["quota", "db_size", "room"][self.below(3) as usize];
        match (self.below(if depth == 0 { 3 } else { 8 }), host) {
            (0 | 1, Some("member")) if field == "room" => field.to_owned(),
            (0 | 1, Some(host)) => format!("{host}.{field}"),
            (0..=2, _) => format!("first(members).{field}"),
            (3, _) => format!("({} + 1MiB)", self.size(host, depth - 1)),
            (4, _) => {
                format!("max({}, {})", self.hosts(depth - 1), self.size(Some("member"), depth - 1))
            }
            (5, _) => {
                format!("min({}, {})", self.hosts(depth - 1), self.size(Some("member"), depth - 1))
            }
            (6, _) => format!("count({}) * {}", self.hosts(depth - 1), self.size(host, depth - 1)),
            _ => format!("first({}).{field}", self.hosts(depth - 1)),
        }
    }

    /// There is always at least one.
    fn hosts(&mut self, depth: u32) -> String {
        match self.below(if depth == 0 { 3 } else { 6 }) {
            0 => "members".to_owned(),
            1 => "leader(members)".to_owned(),
            2 => "(members except gone(members))".to_owned(),
            3 => format!("(members where {} >= 0B)", self.size(Some("member"), depth - 1)),
            4 => format!("(members where host in {})", self.hosts(depth - 1)),
            _ => format!(
                "({} where member.role in [\"leader\", \"follower\"])",
                self.hosts(depth - 1)
            ),
        }
    }
}

/// `m#1`, `m'`, `file@0:12`, and the functions in parentheses.
fn has_internal_name(output: &CommandOutput) -> bool {
    let text = format!("{}{}", output.stdout, output.stderr);
    ["m#", "m'", "@0:", "(planned)", "(current host)", "`(members)`"]
        .iter()
        .any(|name| text.contains(name))
}

#[runbook_test::needs(server)]
#[test]
fn what_passes_the_simulation_also_plans() {
    let cluster = LocalCluster::new(1, 1);
    let sandbox = &cluster.sandbox;
    sandbox.write("called.etcdrb", CALLED.as_bytes());
    sandbox.write("lib.etcdrb", LIBRARY.as_bytes());

    let mut generator = Generator(1);
    let mut faults = Vec::new();
    let mut planned = 0;
    for depth in [0, 1, 2] {
        for (place, host) in PLACES {
            let mut size = generator.size(host, depth);
            // A loop's value must be used.
            if host == Some("m") && !size.starts_with("m.") {
                size = format!("m.quota + {size}");
            }
            let lines = place.replace("SIZE", &size);
            let runbook = format!(
                "import \"lib.etcdrb\"\nrunbook own {{\nabout \"A test.\"\nedition 1\nparam room: bytes = 1MiB\n\
                 target members = group(etcd)\nrequire at-least(room) and reachable(members)\n{lines}\n{}}}\n\
                 test \"t\" {{\ngiven cluster of 1\nexpect bad input\n}}\n",
                if lines.starts_with("then") {
                    ""
                } else {
                    "step \"Z\" on members { print \"z\" }\n"
                }
            );
            sandbox.write("own.etcdrb", runbook.as_bytes());

            let check = sandbox.runbook(&["check", "own.etcdrb"]);
            let test = sandbox.runbook(&["test", "own.etcdrb"]);
            let offline = sandbox.runbook(&["plan", "own.etcdrb", "-i", "1.inv", "--offline"]);
            let real = sandbox.runbook(&["plan", "own.etcdrb", "-i", "1.inv"]);

            let refusals = [test.code == 0, offline.code == BAD_INPUT, real.code == BAD_INPUT];
            let agree = check.code == 0 && refusals.iter().all(|refusal| *refusal == refusals[0]);
            if !agree || [&check, &test, &offline, &real].into_iter().any(has_internal_name) {
                faults.push(format!(
                    "{lines}\n{refusals:?}\n{}{}{}",
                    check.stderr, offline.stderr, real.stderr
                ));
            }
            planned += usize::from(real.code == 0);
        }
    }
    assert!(faults.is_empty(), "{}", faults.join("\n\n"));
    assert!(planned >= 2 * PLACES.len(), "only {planned} runbooks got a plan");
}

#[runbook_test::needs(server)]
#[test]
fn every_stage_says_that_a_step_fetches_a_backup_too_late() {
    let cluster = LocalCluster::prepare(1, "");
    let runbook = r#"runbook own {
          about "A test."
          edition 1
          step "Fetch" on here { shell "./fetch" creates "fetched.db" }
          run "restore.etcdrb" with snapshot = "fetched.db"
        }
        test "t" {
          given cluster of 1
          expect bad input
        }"#;
    cluster.sandbox.write("own.etcdrb", runbook.as_bytes());
    let run = |words: &[&str]| cluster.sandbox.runbook(words);

    run(&["check", "own.etcdrb"]).assert_stderr(0, &["`then run`"]);
    run(&["test", "own.etcdrb"]).assert_stderr(0, &[]);
    for more in [&["--offline"][..], &[]] {
        let words = [&["plan", "own.etcdrb", "-i", "1.inv"], more].concat();
        run(&words).assert_stderr(BAD_INPUT, &["only creates it during the run"]);
    }
}
