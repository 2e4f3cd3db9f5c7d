"""`Cluster.check` and `meshlab.compare` judge the chains by the table of losses, and by one tolerance."""

from __future__ import annotations

from typing import Any

import pytest

import meshlab

pytestmark = [pytest.mark.long, pytest.mark.filterwarnings("ignore::UserWarning")]

DAY = "2027-01-01"
OPTIONS: dict[str, Any] = {"horizon": "1mo", "on": DAY}
PAIR = (
    meshlab.load("hardened")
    .remove("tron", "worker-3", "worker-6")
    .update("ethereum", requests_per_second=500, max_requests_per_second=2000)
)


def check(cluster: meshlab.Cluster, base: meshlab.Cluster | None = None):
    return cluster.check(against=base, **OPTIONS).to_frame()


def add_replica(cluster: meshlab.Cluster, **fields: Any) -> meshlab.Cluster:
    machines = [*cluster["ethereum"].machines, "worker-7"]
    return cluster.add_machine("worker-7", like="worker-2", **fields).update("ethereum", machines=machines)


@pytest.mark.parametrize(
    "edit", [{"request_timeout": "5ms"}, {"requests_per_second": 4500}], ids=["timeout", "overload"]
)
def test_failed_requests_with_nothing_down_fail_with_any_base(edit: dict[str, Any]) -> None:
    failing = PAIR.update("ethereum", **edit)
    for base in (None, PAIR, failing):
        requests = check(failing, base).loc["requests"]
        assert not requests["passed"] and requests["after"].startswith("ethereum")


def test_a_chain_without_n_plus_one_fails_unless_the_base_has_that_flaw() -> None:
    tight = PAIR.update("ethereum", requests_per_second=1900)
    assert not check(tight).loc["N+1", "passed"]
    assert not check(tight, PAIR).loc["N+1", "passed"]
    unchanged = tight.check(against=tight, **OPTIONS)
    assert unchanged.passed and "ethereum" in unchanged.title
    assert not check(tight.update("ethereum", requests_per_second=2500), tight).loc["N+1", "passed"]


def test_a_change_keeps_the_level_that_a_chain_survives() -> None:
    sites = PAIR.add_site("dc-2", like="dc-1", network="10.43.0.0/24")
    spread, together = add_replica(sites, site="dc-2"), add_replica(sites)
    comparison = meshlab.compare({"spread": spread, "together": together}, samples=100, **OPTIONS)
    assert list(comparison.chains().xs("ethereum", level="chain")["survives"]) == ["site", "machine"]
    assert check(together).loc["N+1", "passed"]
    assert "dc-1" in check(together, spread).loc["N+1", "problems"]
    assert check(spread, sites)["passed"].all()


def test_a_further_replica_may_fill_its_disk_when_the_others_do() -> None:
    disks = [{"name": "sda", "size": "480GB", "system": True}, {"name": "nvme0n1", "size": "4.5TB"}]
    base = PAIR.update("worker-2", disks=disks)
    capacity = add_replica(base).check(against=base, horizon="10y", on=DAY).to_frame().loc["capacity"]
    assert capacity["after"].startswith("until") and capacity["passed"]


def test_the_rows_show_the_edited_chain_and_fail_together() -> None:
    result = PAIR.update("ethereum", machines=["worker-2"]).check(against=PAIR, **OPTIONS)
    rows = result.to_frame().loc[["downtime", "requests"]]
    assert not rows["passed"].any() and rows["after"].str.startswith("ethereum").all()
    assert "worker-2" in result.title


@pytest.mark.parametrize(("rate", "is_worse"), [("0.31/y", False), ("3/y", True)])
def test_check_and_compare_share_their_tolerance(rate: str, is_worse: bool) -> None:
    base = PAIR.update("ethereum", software_faults="0.3/y")
    edited = base.update("ethereum", software_faults=rate)
    downtime = check(edited, base).loc["downtime"]
    assert downtime["passed"] != is_worse
    assert ("5 %" in downtime["after"]) != is_worse
    shown = meshlab.compare({"base": base, "edited": edited}, samples=100, **OPTIONS)._display_frame()
    assert shown.loc["ethereum: downtime (min/year)", "edited"].startswith("▲") == is_worse


def test_the_downtime_of_a_design_is_that_of_its_worst_chain() -> None:
    minutes = PAIR.chains(on=DAY).to_frame()["downtime_min_per_year"].max()
    frame = meshlab.compare({"pair": PAIR}, samples=100, **OPTIONS).to_frame()
    assert frame.loc["pair", "downtime_min_per_year"] == pytest.approx(minutes)
    assert f"{minutes:,.0f} min" in check(PAIR).loc["downtime", "after"]


def test_a_design_with_n_plus_one_beats_a_cheaper_one_that_fails_as_few_requests() -> None:
    tight = PAIR.update("ethereum", requests_per_second=1700)
    comparison = meshlab.compare({"tight": tight, "spare": add_replica(tight)}, samples=100, **OPTIONS)
    assert comparison.title.startswith('"spare"')


def test_more_requests_are_not_reported_as_pods_that_do_not_fit() -> None:
    base = meshlab.load("hardened").update("tron", requests_per_second=3000, max_requests_per_second=4000)
    problems = base.update("tron", requests_per_second=3300).check(against=base).to_frame()["problems"]
    assert "max-load" in problems["N+1"] and "pods" not in problems["N+1"]


def test_the_load_of_a_comparison_changes_only_its_latencies() -> None:
    designs = {
        "busy": meshlab.load("hardened").update(
            "tron", requests_per_second=5000, max_requests_per_second=4000
        )
    }
    usual, flooded = (
        meshlab.compare(designs, load=load, samples=100).to_frame().iloc[0] for load in (0, 9000)
    )
    assert flooded["chain_p99_ms"] > usual["chain_p99_ms"]
    assert flooded["failed_request_fraction"] == usual["failed_request_fraction"]
