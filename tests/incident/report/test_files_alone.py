"""Tests of the downtime that logs alone prove, and of simulating their top cause on a spec."""

from __future__ import annotations

import json
import re
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

import pytest

from meshlab.incident.cases import Truth, keep
from meshlab.incident.catalogue.table import FAULTS
from meshlab.incident.detect.capture import Capture
from meshlab.incident.detect.interface import Finding
from meshlab.incident.pipeline import Gathered, gather
from meshlab.incident.rank.scenario import NotPlayedError, staged
from meshlab.incident.record import Incident
from meshlab.incident.report.blocks import OTHERWISE, REPLAY
from meshlab.incident.report.counterfactuals import worthwhile
from meshlab.incident.report.from_logs.downtime import shorter
from meshlab.incident.report.from_logs.impact import Impact, impacts
from meshlab.incident.report.from_logs.page import log_report
from meshlab.incident.report.from_logs.simulated import simulated
from meshlab.incident.report.html import html
from meshlab.incident.report.markdown import markdown
from meshlab.incident.store.rows import Row
from meshlab.model import State, Timeline, Topology
from meshlab.model.spec import reference
from meshlab.reporting.blocks import Statement
from meshlab.simulate import load_scenario

Read = Callable[..., Gathered]


def etcd(time: str, msg: str, **more: str) -> str:
    return json.dumps({"level": "warn", "ts": f"2026-05-02T{time}.000Z", "msg": msg, **more}) + "\n"


def alarm(time: str, what: str = "raised") -> str:
    return etcd(time, f"alarm {what}", alarm="NOSPACE")


FULL = alarm("03:00:00") + alarm("03:20:00", "disarmed")


@pytest.fixture
def read(tmp_path: Path) -> Read:
    def analyse(log: str, topology: Topology | None = None) -> Gathered:
        (tmp_path / "etcd-master-1.log").write_text(log, encoding="utf-8")
        return gather([tmp_path / "etcd-master-1.log"], tmp_path / "night", topology=topology)

    return analyse


def made(*findings: Finding, rows: tuple[Row, ...] = (), topology: Topology | None = None) -> Incident:
    """Return a one-hour incident with a spec and these findings."""
    hour = Timeline("observed", 3600.0, epoch=0.0)
    about = {"asked": {"designed": True}}
    return Incident("night", topology or reference(), hour, rows, about=about, findings=findings)


def fact(kind: str, of: str, start: float, end: float | None, state: State | None = State.DOWN) -> Finding:
    """Return a finding whose start and end are known to within 1 s."""
    until = None if end is None else (end - 1, end + 1)
    return Finding(kind, of, f"{kind} of {of}", (start - 1, start + 1), until, state, ("a.log:1",))


def hit(incident: Incident) -> dict[str, Impact]:
    return {impact.service: impact for impact in impacts(incident)}


def measured(impact: Impact) -> tuple[int | None, bool]:
    """Return the downtime in whole seconds, and whether its end is missing."""
    assert impact.spells
    return impact.least and round(impact.least), impact.goes_on


def said(read: Gathered) -> dict[str, tuple[str, ...]]:
    blocks = (block for section in log_report(read.incident, read.known).sections for block in section.blocks)
    return {block.text: block.evidence for block in blocks if isinstance(block, Statement)}


def test_a_full_etcd_is_proven_from_alarm_to_disarming_and_silence_proves_nothing(
    read: Read, cluster
) -> None:
    by_service = hit(read(FULL, cluster).incident)
    assert measured(by_service["etcd"]) == (1200, False) and "46 %" in by_service["etcd"].share
    assert all(period.writes for period in by_service["etcd"].spells)
    assert by_service["etcd"].proof == ("etcd-master-1.log:1", "etcd-master-1.log:2")
    assert (
        measured(by_service["kubernetes-api"]) == (1200, False)
        and by_service["kubernetes-api"].through == "etcd"
    )
    assert by_service["vault"] == Impact("vault") and by_service["vault"].to_dict()["away"] is None


def test_the_time_between_two_alarms_is_no_outage(read: Read) -> None:
    log = (
        alarm("03:00:00") + alarm("03:01:00", "disarmed") + alarm("04:00:00") + alarm("04:01:00", "disarmed")
    )
    assert 60.0 <= hit(read(log).incident)["etcd"].least <= 120.0


def test_what_has_no_end_is_proven_until_its_last_line_and_not_until_the_files_end(read: Read) -> None:
    log = alarm("03:00:00") + alarm("03:05:00") + etcd("09:00:00", "something else")
    assert measured(hit(read(log).incident)["etcd"]) == (300, True)


def test_two_lines_of_one_moment_give_no_length(read: Read) -> None:
    log = alarm("03:00:00") + alarm("03:00:00").replace(".000Z", ".004Z")
    assert measured(hit(read(log).incident)["etcd"]) == (None, True)


def test_outages_at_one_time_count_once_and_what_clocks_leave_open_not_at_all() -> None:
    spans = ((100, 200), (110, 190), (500, 510))
    assert (
        hit(made(*(fact("election", "vault", *span, State.NO_LEADER) for span in spans)))["vault"].least
        == 106
    )
    brief = hit(made(fact("election", "vault", 100, 101, State.NO_LEADER)))["vault"]
    assert measured(brief) == (None, False)


def test_a_lower_bound_is_not_rounded_up() -> None:
    tron = hit(made(fact("bad-block", "tron", 0, 39_230)))["tron"]
    assert tron.text.endswith(" 10.8 h") and tron.share.endswith(" 1,500 %")


def test_one_master_that_is_off_proves_no_outage_and_two_do_while_both_are() -> None:
    first = fact("instance", "master-1", 100, 400)
    second = fact("instance", "master-2", 300, None)
    assert not hit(made(first))["etcd"].spells
    assert hit(made(first, second))["etcd"].least == 98
    assert not hit(made(first, fact("instance", "master-2", 500, None)))["etcd"].spells


def test_one_sealed_server_and_one_node_of_two_are_not_their_service(cluster) -> None:
    sealed = [fact("sealed", name, 100, None, State.SEALED) for name in ("master-1", "master-2")]
    assert not hit(made(sealed[0]))["vault"].spells and hit(made(*sealed))["vault"].goes_on
    two = cluster.with_component(replace(cluster["tron"], replicas=2, machines=("worker-2", "worker-3")))
    assert not hit(made(fact("bad-block", "tron", 0, 99), topology=two))["tron"].spells


def test_a_scenario_has_the_part_and_the_length_of_its_fact() -> None:
    slow = fact("slow-disk", "master-3", 100, 145)
    (fault,) = staged(made(slow), slow).scenario.faults
    assert (fault.kind, fault.targets, fault.lasts) == ("stall-disk", ("master-3",), 45.0)


def test_the_program_that_ends_is_the_one_that_lines_name_and_not_that_of_the_example() -> None:
    killed = fact("oom-kill", "master-3", 100, 100)
    line = Row(99, 101, "", "master-3", "oom-kill", "", "a.log", 1, keys={"process": "kube-apiserver"})
    (fault,) = staged(made(killed, rows=(line,)), killed).scenario.faults
    assert (fault.targets, fault.machine) == (("kubernetes-api",), "master-3")
    with pytest.raises(NotPlayedError, match="modelled"):
        staged(made(killed, rows=(replace(line, keys={"process": "vault-agent"}),)), killed)


@pytest.mark.parametrize(
    ("component", "expected"), [("worker-2", ("fail", "worker-2")), ("web-0", ("refuse-pods", ""))]
)
def test_a_missing_cni_plugin_is_simulated_for_a_node_or_for_pods(
    component: str, expected: tuple[str, str]
) -> None:
    missing = fact("network-plugin", component, 100, None)
    (fault,) = staged(made(missing), missing).scenario.faults
    assert (fault.kind, fault.machine) == expected


def test_the_simulation_starts_with_the_leader_before_the_fault_or_assumes_the_worst() -> None:
    slow = fact("slow-disk", "master-3", 100, 145)
    incident = made(slow)
    leaders = [[0, "etcd", "master-1"], [50, "etcd", "master-2"], [105, "etcd", "master-1"]]
    simulation = staged(replace(incident, about={**incident.about, "leaders": leaders}), slow)
    assert (simulation.scenario.initial, simulation.logged) == (
        {"etcd": "master-2", "vault": "master-3"},
        {"etcd"},
    )


def test_a_stalled_leader_has_a_counterfactual_that_is_not_an_action(read: Read, cluster: Topology) -> None:
    log = etcd("02:00:00", "starting member", **{"local-member-id": "1ad0c5b7a2d4c311"})
    log += etcd("02:00:05", "1ad0c5b7a2d4c311 became leader at term 2")
    result = read(log + etcd("03:00:40", "slow fdatasync", took="40s"), cluster)
    simulation = simulated(result.incident, result.known)
    assert simulation.to_dict()["leaders_assumed"] == ["vault"]
    (luck,) = (
        counterfactual
        for counterfactual in simulation.tried
        if counterfactual.chance and counterfactual.service == "etcd"
    )
    assert luck.was > luck.would == 0 and luck.change not in worthwhile(simulation.tried)


def test_an_instance_is_away_from_when_it_is_off_and_not_from_the_decision() -> None:
    termination = fact("terminated-by-person", "master-1", 100, 160, None)
    outage = fact("instance", "master-1", 160, 460)
    simulation = staged(made(termination, outage), termination)
    assert (simulation.zero + simulation.scenario.faults[0].at, simulation.scenario.faults[0].lasts) == (
        160,
        300,
    )


@pytest.mark.parametrize(
    ("finding", "reason"),
    [
        (fact("rule-of-a-user", "master-1", 100, 200), "has no scenario"),
        (fact("misjoined", "master-1", 100, 200), "has no scenario"),
        (fact("slow-disk", "cp-9", 100, 200), "--map cp-9="),
        (fact("slow-disk", "master-1", 100, 100), "same time"),
        (fact("slow-disk", "master-1", 3598, None), "2 s after"),
        (fact("slow-path", "us-east-1--dc-1", 100, 200), "latency"),
        (fact("peer-lost", "worker-1", 100, 200), "etcd does not run on worker-1"),
        (Finding("nospace", "etcd", "full"), "start time"),
    ],
)
def test_insufficient_evidence_is_not_simulated(finding: Finding, reason: str) -> None:
    with pytest.raises(NotPlayedError, match=reason):
        staged(made(finding), finding)


@pytest.mark.parametrize("component", ["master-3", "tron", "etcd", "master-3--worker-2", "nobody"])
def test_every_fault_is_played_or_refused_and_never_on_a_machine_of_the_example(component: str) -> None:
    for fault_id in FAULTS:
        finding = fact(fault_id, component, 100, 200)
        try:
            faults = staged(made(finding), finding).scenario.faults
        except NotPlayedError:
            continue
        targets = {
            name for fault in faults for name in (*fault.targets, fault.machine, *(fault.groups or [()])[0])
        }
        assert targets.isdisjoint({"master-1", "master-2", "worker-1"}), fault_id


def test_without_a_design_nothing_is_simulated_and_the_page_says_how_to_give_one(read: Read) -> None:
    statements = said(read(FULL))
    assert any("--spec SPEC" in text for text in statements)
    assert not {REPLAY, OTHERWISE} & {line for lines in statements.values() for line in lines}
    assert not any("tron" in text for text in statements)


def test_with_a_design_the_page_has_prediction_saving_and_action_each_with_its_simulation(
    read, cluster
) -> None:
    result = read(FULL, cluster)
    page = log_report(result.incident, result.known)
    blocks_by_title = {section.title: section.blocks for section in page.sections}
    assert blocks_by_title["Impact"][2].rows[0] == (
        "etcd",
        "20 min",
        "20 min",
        "rejected writes for at least 20 min",
    )
    (follow_up,) = blocks_by_title["Follow-up actions"]
    assert "80 %" in follow_up.rows[0][1] and "saves 20 min" in follow_up.rows[0][2]
    assert follow_up.evidence[0] == (OTHERWISE,)
    assert f"### {REPLAY}" in markdown(page)
    rendered = html(page, {})
    assert set(re.findall(r'href="#([^"]+)"', rendered)) <= set(re.findall(r'id="([^"]+)"', rendered))
    assert set(page.places()) <= page.quotes.keys()


def test_an_action_names_the_change_of_the_spec_and_what_it_saves() -> None:
    killed = fact("oom-kill", "tron", 100, 700)
    ranking = {"causes": [{"findings": [0], "probability": 0.9}]}
    summary = {
        "ranking": ranking,
        "findings": [killed.to_dict()],
        "episode": None,
        "episodes": [],
        "background": [],
    }
    summary["capture"] = Capture().to_dict()
    (action,) = shorter(simulated(made(killed), summary))[1].blocks[0].rows
    assert "'replicas: 2'" in action[1] and re.search(r"saves .* \(.* to .*\) of tron", action[2])


def test_how_it_went_cites_what_lines_tell_and_says_what_they_do_not(read: Read) -> None:
    statements = said(read(FULL))
    steps = {text.partition(":")[0]: (text, lines) for text, lines in statements.items()}
    assert "03:20:00" in steps["Recovery"][0] and steps["Recovery"][1] == ("etcd-master-1.log:2",)
    assert steps["Most likely trigger"][1] and not steps["Detection"][1]


def test_files_are_kept_as_a_scenario_where_a_design_was_given(read: Read, cluster, tmp_path: Path) -> None:
    read(FULL)
    assert keep(tmp_path / "night", [Truth("nospace")])[1] is None
    read(FULL, cluster)
    (fault,) = load_scenario(keep(tmp_path / "night", [Truth("nospace")])[1], cluster).faults
    assert (fault.kind, fault.targets, fault.lasts) == ("fill", ("etcd",), 1200.0)
