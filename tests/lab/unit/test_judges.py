"""A judge that finds nothing to check must not pass."""

import pytest
import scenario
from lifetimes.__main__ import report_checks
from lifetimes.launch import Outcome
from lifetimes.tally import Check


@pytest.fixture(autouse=True)
def forget_failures() -> None:
    scenario.failed.clear()


def test_a_scenario_without_checks_fails(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("sys.argv", ["program"])
    assert scenario.main({"busy": lambda: scenario.fact("it holds", True), "idle": lambda: None}, "") == 1
    assert scenario.failed == ["idle checked something"]


def test_a_pattern_has_to_match() -> None:
    assert scenario.matches(r"\d", "1 and 2") == ["1", "2"]
    with pytest.raises(LookupError):
        scenario.matches(r"\d", "none")


@pytest.mark.parametrize(("plan", "outages", "passes"), [
    ("Down   not at all", [], True),
    ("Down   not at all", [30], False),
    ("Outage not at all", [], False),
    ("Nothing to do: it is done", [], True),
])
def test_a_plan_has_to_say_what_is_down(plan: str, outages: list[float], passes: bool) -> None:
    scenario.check_down("run", plan, "", outages)
    assert (not scenario.failed) == passes


def test_lifetimes_that_never_judged_a_restore_fail() -> None:
    others = Outcome("", "", judged={check: 1 for check in Check if check != Check.NAMED_LOSS}, skipped={Check.NAMED_LOSS: 3})
    assert report_checks([others], are_required=False)
    assert not report_checks([others], are_required=True)
    assert report_checks([others, Outcome("", "", judged={Check.NAMED_LOSS: 1})], are_required=True)
