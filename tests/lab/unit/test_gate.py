"""The budget of the crates' tests, and the reasons for which a test may stay outside the gate."""

from pathlib import Path

import pytest
from gate import reasons, times

SLOW = "runbook::cli restores::keeps_data::needs::server"
QUICK = "runbook-model::guards quorum::counts_voters"


def test_slow_tests_get_rows_and_the_others_share_one() -> None:
    recorded = times.from_rows(times.to_rows({SLOW: 41.6, QUICK: 1.4, "runbook::cli help::lists::needs::tools": 1.4}))
    assert recorded == {SLOW: 42, times.OTHERS: 3}


def test_the_budget_counts_new_tests_but_not_those_that_left() -> None:
    recorded = {SLOW: 42.0, "runbook::cli gone::needs::time": 500.0, times.OTHERS: 3.0}
    assert times.cost([SLOW, QUICK, "runbook::cli new::needs::time"], recorded) == 45 + times.USUAL_SECONDS


def test_a_new_test_that_exceeds_the_budget_fails_the_gate(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(times, "RECORDED", tmp_path / "times.txt")
    times.RECORDED.write_text(times.to_rows({SLOW: times.BUDGET}))
    times.check([SLOW, QUICK])
    with pytest.raises(SystemExit, match="budget"):
        times.check([SLOW, "runbook::cli new::needs::time"])
    with pytest.raises(SystemExit, match="expected"):
        times.check([])


def test_a_reason_must_name_tests_of_the_gate() -> None:
    in_gate = reasons.gate_names([SLOW, QUICK], "p::a gate 5 -\np::b release 5 - # not in the gate \n")
    source = """#[needs(full_run(same_rule_as = "keeps_data, counts_voters, p::a"))]
        #[needs(server, full_run(
            same_rule_as = "p::b, \\
                restores"
        ))]"""
    assert reasons.missing(source, in_gate) == [(2, "p::b"), (2, "restores")]
