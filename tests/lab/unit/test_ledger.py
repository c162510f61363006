"""The ledger, in a small repository with the real conftest.py and scenarios that need no hosts."""

import os
import re
import shutil
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from fnmatch import fnmatchcase
from pathlib import Path

import ledger
import pytest
from ledger import Ledger, LedgerError, Row, UnknownCommit

COPIED = "tests/lab/conftest.py", "tests/lab/ledger.py", "tests/lab/pytest.ini", ".tools/release"
GATE = ledger.BUDGETS["gate"]


class Repository(Ledger):
    def write(self, name: str, text: str) -> Path:
        path = self.top / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
        path.chmod(0o755)
        return path

    def commit(self, version: str = "1.0.0") -> str:
        self.write("Cargo.toml", f'[workspace.package]\nversion = "{version}"\n')
        self.git("add", ".")
        assert self.git("-c", "user.name=a", "-c", "user.email=a@example.com", "commit", "--allow-empty", "-m", version)
        return self.resolve("HEAD")

    def build(self, commit: str) -> Path:
        return self.write("target/debug/runbook", f"#!/bin/sh\necho 'runbook 1.0.0 ({commit[:7]})'\n")

    def set_rows(self, *lines: str) -> None:
        self.path.write_text("\n".join(lines) + "\n")

    def set_scenarios(self, **commands: str) -> None:
        """Writes the program `p`. Its last line makes conftest.py collect it."""
        cases = "".join(f"{name}) {command};; " for name, command in commands.items())
        self.write("tests/lab/scenarios/p", f"#!/bin/sh\ncase $1 in --list) echo {' '.join(commands)};; {cases}esac\nexit\nimport scenario\n")

    def run(self, *words: str, **variables: str) -> subprocess.CompletedProcess[str]:
        # The tools are installed without bytecode, and compiling pytest takes longer than a test.
        env = {"PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}", "PYTHONPYCACHEPREFIX": str(self.top.parent / "bytecode")}
        return subprocess.run([sys.executable, *words], cwd=self.top / "tests/lab/scenarios", env=env | variables,
                              stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)

    def pytest(self, *words: str, **variables: str) -> subprocess.CompletedProcess[str]:
        return self.run("-m", "pytest", "--rootdir", ".", "-n0", *words, **variables)

    def passes(self) -> list[str | None]:
        return [row.commit for row in self.rows().values()]


@pytest.fixture
def repo(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Repository:
    # In a hook of git, these would lead to the real repository.
    for name in [name for name in os.environ if name.startswith("GIT_")]:
        monkeypatch.delenv(name)
    monkeypatch.delenv("CARGO_TARGET_DIR", raising=False)
    monkeypatch.setenv("GIT_CONFIG_GLOBAL", os.devnull)
    repository = Repository(tmp_path)
    for name in COPIED:
        shutil.copy(ledger.TOP / name, repository.write(name, ""))
    repository.set_scenarios(a="true")
    repository.git("init")
    return repository


def test_the_real_ledger_fits_its_budgets() -> None:
    ledger.check_budgets(Ledger().committed_rows())


def test_each_promise_has_its_scenario_in_the_gate() -> None:
    def section(file: str, heading: str) -> str:
        return (ledger.TOP / file).read_text().split(f"# {heading}\n")[1].split("\n#")[0]

    promises = re.findall(r"^(\d+)\. ", section("docs/concepts/safety.md", "Promises"), re.MULTILINE)
    table = re.findall(r"^\| (\d.*) \| (.*) \|$", section("tests/lab/README.md", "The promises"), re.MULTILINE)
    assert promises
    assert sorted(number for named, _ in table for number in re.findall(r"\d+", named)) == sorted(promises)

    rows = Ledger().rows().values()
    for named, cell in table:
        tests = re.findall(r"`([^`]+)`", cell)
        assert tests, named
        for test in tests:
            if test.endswith(".rs"):
                assert "full_run" not in (ledger.TOP / test).read_text(), named
            else:
                assert {row.tier for row in rows if fnmatchcase(row.name, test)} == {"gate"}, f"{test}, for promise {named}"


@pytest.mark.parametrize(("text", "error"), [
    ("p::a weekly - -", ":1: expected"),
    ("p::a soak 5", ":1: expected"),
    ("p::a soak 5 HEAD", ":1: expected"),
    ("p::a soak - -\np::a gate 5 -", ":2: p::a already has a row"),
    ("p::a gate - -", "no time for p::a"),
    (f"p::a gate {GATE} -\np::b gate 1 -", f"`gate` .* takes {GATE + 1} s"),
    ("p::a release 21600 -\np::b release - -", "`release` .* takes 21700 s"),
])
def test_a_bad_ledger_is_refused(text: str, error: str) -> None:
    with pytest.raises(LedgerError, match=error):
        ledger.check_budgets(ledger.parse(text))


@pytest.mark.parametrize(("old", "took", "retime", "new", "is_noted"), [
    ("gate 20", 10, False, 20, False),
    ("gate 20", 30, False, 20, False),
    ("gate 20", 10, True, 10, False),
    ("gate 20", GATE, True, GATE, False),
    ("gate 20", GATE + 1, True, GATE + 1, True),
    ("release 20", 10, False, 10, False),
    ("release 20", 30, False, 20, False),
    ("release 20", 5000, False, 20, True),
    ("release -", 500, False, 500, False),
    ("release -", 21601, False, 21601, True),
    ("soak -", 21601, False, 21601, False),
])
def test_a_pass_records_the_time_that_its_tier_counts(repo: Repository, old: str, took: int, retime: bool, new: int | None, is_noted: bool) -> None:
    repo.set_rows("# heading", f"p::a {old} - # why")
    assert bool(repo.record_pass("p::a", "abcdef12", took, retime)) == is_noted
    assert repo.path.read_text() == f"# heading\n{Row('p::a', old.split()[0], new, 'abcdef12', '# why')}\n"


def test_concurrent_passes_are_all_kept(repo: Repository) -> None:
    repo.set_rows(*(f"p::{number} soak - -" for number in range(30)))
    with ThreadPoolExecutor(6) as pool:
        list(pool.map(lambda name: repo.record_pass(name, "abcdef12", 1), repo.rows()))
    assert set(repo.passes()) == {"abcdef12"}


def test_an_older_binary_does_not_change_a_row(repo: Repository) -> None:
    old = repo.commit()
    new = repo.commit()
    repo.set_rows(f"p::a soak 9 {new}")
    repo.record_pass("p::a", old, 1)
    repo.record_failure("p::a", old)
    assert repo.rows()["p::a"] == Row("p::a", "soak", 9, new)


def test_a_binary_needs_a_commit_that_describes_it(repo: Repository) -> None:
    old = repo.commit()
    head = repo.commit()
    repo.write("engine/new.rs", "")
    assert repo.binary_commit(repo.build(old)) == old
    for commit, reason in (head, "uncommitted"), ("0000000", "isn't a commit"), ("unknown", "prints no commit"):
        with pytest.raises(UnknownCommit, match=reason):
            repo.binary_commit(repo.build(commit))
    with pytest.raises(UnknownCommit, match="can't be run"):
        repo.binary_commit(repo.top / "missing")


def test_recorded_times_do_not_move_scenarios_between_shares(repo: Repository) -> None:
    repo.set_rows("p::a soak 3000 -", "p::b soak 2000 -", "p::c soak - -")
    repo.record_pass("p::a", repo.commit(), 1)
    rows = repo.committed_rows()
    assert ledger.split([*rows, "p::new"], rows, ledger.share_count(rows)) == [["p::a"], ["p::b", "p::c", "p::new"]]


def test_a_release_needs_passes_on_its_version(repo: Repository) -> None:
    repo.write("tests/setup/install.sh", "#!/bin/sh\necho building >&2\nexit 1\n")
    previous = repo.commit("0.9.0")
    current = repo.commit()
    abandoned = repo.commit()
    repo.git("reset", "--hard", current)
    enough = f"p::current release 1 {current}", "p::soak soak - -"
    repo.set_rows(*enough, "p::never gate 1 -", f"p::old release 1 {previous}", f"p::branch release 1 {abandoned}", "p::unknown release 1 0000000")
    release = str(repo.top / ".tools/release")

    refused = repo.run(release)
    assert refused.returncode == 1
    assert [word for word in refused.stdout.split() if "::" in word] == ["p::never", "p::old", "p::branch", "p::unknown"]
    assert "building" not in refused.stdout
    assert "building" in repo.run(release, "--untested").stdout
    repo.set_rows(*enough)
    assert "building" in repo.run(release).stdout


@pytest.mark.parametrize(("names", "error"), [([], "needs a row"), (["p::a", "p::b"], "remove p::b"), (["p::a", "q::a"], "remove q::a")])
def test_rows_and_scenarios_must_match(repo: Repository, names: list[str], error: str) -> None:
    repo.set_rows(*(f"{name} soak - -" for name in names))
    result = repo.pytest()
    assert result.returncode != 0
    assert error in result.stdout


def test_workers_record_the_commit_of_the_binary(repo: Repository) -> None:
    built = repo.commit()
    repo.commit()
    repo.build(built)
    repo.set_scenarios(a="true", b="false", c="true")
    repo.set_rows("p::a gate 5 -", f"p::b gate 5 {built}", "p::c soak - -")
    assert repo.pytest("-n2", "-m", "gate").returncode == 1
    assert repo.passes() == [built, None, None]


def test_a_killed_run_keeps_its_passes(repo: Repository) -> None:
    older = repo.commit("0.8.0")
    old = repo.commit("0.9.0")
    head = repo.commit()
    repo.build(head)
    repo.set_scenarios(a="kill -9 $PPID", b="true", c="true", d="true")
    repo.set_rows(f"p::a gate 1 {old}", f"p::b release 5 {older}", "p::c release - -", "p::d soak - -")
    assert repo.pytest("--due", "--oldest", "1h").returncode == -9
    assert repo.passes() == [old, head, head, None]


def test_no_scenario_starts_after_the_time_is_over(repo: Repository) -> None:
    repo.build(repo.commit())
    repo.set_scenarios(a="sleep 1", b="false")
    repo.set_rows("p::a soak - -", "p::b soak - -")
    assert repo.pytest("-n1", "--oldest", "1s").returncode == 0


def test_a_doubtful_pass_is_not_recorded(repo: Repository) -> None:
    old = repo.commit()
    head = repo.commit()
    binary = repo.build(old)
    repo.set_scenarios(a=f"sed -i s/{old[:7]}/{head[:7]}/ {binary}")
    repo.set_rows("p::a soak - -")
    assert "runbook changed while p::a ran" in repo.pytest().stdout
    assert "UPDATE is set" in repo.pytest(UPDATE="1").stdout
    repo.build("0000000")
    assert "0000000 isn't a commit" in repo.pytest().stdout
    assert repo.rows()["p::a"] == Row("p::a", "soak")
