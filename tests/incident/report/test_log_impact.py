"""Tests of the downtime that logs alone prove, and of simulating their top cause on a spec."""

from __future__ import annotations

import json
import re
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

import pytest

from meshlab.base.reporting.blocks import Statement
from meshlab.incident.cases import KnownCause, save_case
from meshlab.incident.catalogue.table import FAULTS
from meshlab.incident.detect.interface import IncidentFinding
from meshlab.incident.impact.assessment import assess_impact
from meshlab.incident.impact.service import Impact
from meshlab.incident.pipeline import PipelineResult, analyse_files
from meshlab.incident.rank.scenario import NoScenarioError, build_finding_scenario
from meshlab.incident.record import Incident
from meshlab.incident.report.blocks import COUNTERFACTUALS, REPLAY, make_anchor
from meshlab.incident.report.episode.facts import list_actions
from meshlab.incident.report.episode.replay import simulate_cause
from meshlab.incident.report.html import html
from meshlab.incident.report.timeline import build_timeline
from meshlab.incident.store.rows import EvidenceRow
from meshlab.incident.summary.causes import Cause, Ranking
from meshlab.model import State, Timeline, Topology
from meshlab.model.spec import reference
from meshlab.simulate.scenario.file import load_scenario
from support.log_reports import build_log_report, render_markdown
from support.summaries import make_summary

LogAnalyser = Callable[..., PipelineResult]


def make_etcd_line(time: str, msg: str, **fields: str) -> str:
    return json.dumps({"level": "warn", "ts": f"2026-05-02T{time}.000Z", "msg": msg, **fields}) + "\n"


def make_alarm_line(time: str, action: str = "raised") -> str:
    return make_etcd_line(time, f"alarm {action}", alarm="NOSPACE")


NOSPACE_LOG = make_alarm_line("03:00:00") + make_alarm_line("03:20:00", "disarmed")


@pytest.fixture
def analyse_log(tmp_path: Path) -> LogAnalyser:
    def analyse(log: str, topology: Topology | None = None) -> PipelineResult:
        (tmp_path / "etcd-master-1.log").write_text(log, encoding="utf-8")
        return analyse_files([tmp_path / "etcd-master-1.log"], tmp_path / "night", topology=topology)

    return analyse


def make_incident(
    *findings: IncidentFinding, rows: tuple[EvidenceRow, ...] = (), topology: Topology | None = None
) -> Incident:
    """Return a one-hour incident with a spec and these findings."""
    hour = Timeline("observed", 3600.0, epoch=0.0)
    about = {"asked": {"designed": True}, "gathered": True}
    return Incident("night", topology or reference(), hour, rows, about=about, findings=findings)


def make_finding(
    kind: str, component: str, start: float, end: float | None, state: State | None = State.DOWN
) -> IncidentFinding:
    """Return a finding whose start and end are known to within 1 s."""
    until = None if end is None else (end - 1, end + 1)
    return IncidentFinding(
        kind, component, f"{kind} of {component}", (start - 1, start + 1), until, state, ("a.log:1",)
    )


def get_impacts(incident: Incident) -> dict[str, Impact]:
    return {impact.service: impact for impact in assess_impact(incident).services}


def get_downtime(impact: Impact) -> tuple[int | None, bool]:
    """Return the downtime in whole seconds, and whether its end is missing."""
    assert impact.periods
    return impact.at_least_s and round(impact.at_least_s), impact.is_ongoing


def get_statements(result: PipelineResult) -> dict[str, tuple[str, ...]]:
    blocks = (
        block
        for section in build_log_report(result.incident, result.summary).sections
        for block in section.blocks
    )
    return {block.text: block.evidence for block in blocks if isinstance(block, Statement)}


def test_nospace_downtime_runs_from_alarm_to_disarm(analyse_log: LogAnalyser, cluster) -> None:
    by_service = get_impacts(analyse_log(NOSPACE_LOG, cluster).incident)
    assert get_downtime(by_service["etcd"]) == (1200, False) and "46 %" in by_service["etcd"].share
    assert all(period.is_write_only for period in by_service["etcd"].periods)
    assert by_service["etcd"].proof == ("etcd-master-1.log:1", "etcd-master-1.log:2")
    assert (
        get_downtime(by_service["kubernetes-api"]) == (1200, False)
        and by_service["kubernetes-api"].dependency == "etcd"
    )
    assert by_service["vault"] == Impact("vault") and by_service["vault"].to_dict()["away"] is None


def test_time_between_alarms_is_not_downtime(analyse_log: LogAnalyser) -> None:
    log = (
        make_alarm_line("03:00:00")
        + make_alarm_line("03:01:00", "disarmed")
        + make_alarm_line("04:00:00")
        + make_alarm_line("04:01:00", "disarmed")
    )
    assert 60.0 <= get_impacts(analyse_log(log).incident)["etcd"].at_least_s <= 120.0


def test_open_outage_counts_until_its_last_line(analyse_log: LogAnalyser) -> None:
    log = (
        make_alarm_line("03:00:00")
        + make_alarm_line("03:05:00")
        + make_etcd_line("09:00:00", "something else")
    )
    assert get_downtime(get_impacts(analyse_log(log).incident)["etcd"]) == (300, True)


def test_simultaneous_lines_give_no_duration(analyse_log: LogAnalyser) -> None:
    log = make_alarm_line("03:00:00") + make_alarm_line("03:00:00").replace(".000Z", ".004Z")
    assert get_downtime(get_impacts(analyse_log(log).incident)["etcd"]) == (None, True)


def test_downtime_excludes_overlap_and_uncertainty() -> None:
    spans = ((100, 200), (110, 190), (500, 510))
    assert (
        get_impacts(
            make_incident(*(make_finding("election", "vault", *span, State.NO_LEADER) for span in spans))
        )["vault"].at_least_s
        == 106
    )
    brief = get_impacts(make_incident(make_finding("election", "vault", 100, 101, State.NO_LEADER)))["vault"]
    assert get_downtime(brief) == (None, False)


def test_a_lower_bound_is_not_rounded_up() -> None:
    tron = get_impacts(make_incident(make_finding("bad-block", "tron", 0, 39_230)))["tron"]
    assert tron.text.endswith(" 10 h 53 min") and tron.share.endswith(" 1,500 %")


def test_etcd_is_down_only_while_two_voters_are() -> None:
    first = make_finding("instance", "master-1", 100, 400)
    second = make_finding("instance", "master-2", 300, None)
    assert not get_impacts(make_incident(first))["etcd"].periods
    assert get_impacts(make_incident(first, second))["etcd"].at_least_s == 98
    assert not get_impacts(make_incident(first, make_finding("instance", "master-2", 500, None)))[
        "etcd"
    ].periods


def test_single_replica_failure_is_not_an_outage(cluster) -> None:
    sealed = [make_finding("sealed", name, 100, None, State.SEALED) for name in ("master-1", "master-2")]
    assert (
        not get_impacts(make_incident(sealed[0]))["vault"].periods
        and get_impacts(make_incident(*sealed))["vault"].is_ongoing
    )
    two = cluster.with_component(replace(cluster["tron"], replicas=2, machines=("worker-2", "worker-3")))
    assert not get_impacts(make_incident(make_finding("bad-block", "tron", 0, 99), topology=two))[
        "tron"
    ].periods


def test_scenario_uses_finding_target_and_duration() -> None:
    slow = make_finding("slow-disk", "master-3", 100, 145)
    (fault,) = build_finding_scenario(make_incident(slow), slow).scenario.faults
    assert (fault.kind, fault.targets, fault.lasts) == ("stall-disk", ("master-3",), 45.0)


def test_scenario_kills_the_logged_program() -> None:
    killed = make_finding("oom-kill", "master-3", 100, 100)
    line = EvidenceRow(
        99, 101, "", "master-3", "oom-kill", "", "a.log", 1, keys={"process": "kube-apiserver"}
    )
    (fault,) = build_finding_scenario(make_incident(killed, rows=(line,)), killed).scenario.faults
    assert (fault.targets, fault.machine) == (("kubernetes-api",), "master-3")
    with pytest.raises(NoScenarioError, match="modelled"):
        build_finding_scenario(
            make_incident(killed, rows=(replace(line, keys={"process": "vault-agent"}),)), killed
        )


@pytest.mark.parametrize(
    ("component", "expected"), [("worker-2", ("fail", "worker-2")), ("web-0", ("refuse-pods", ""))]
)
def test_a_missing_cni_plugin_is_simulated_for_a_node_or_for_pods(
    component: str, expected: tuple[str, str]
) -> None:
    missing = make_finding("network-plugin", component, 100, None)
    (fault,) = build_finding_scenario(make_incident(missing), missing).scenario.faults
    assert (fault.kind, fault.machine) == expected


def test_initial_leader_is_logged_or_worst_case() -> None:
    slow = make_finding("slow-disk", "master-3", 100, 145)
    incident = make_incident(slow)
    leaders = [[0, "etcd", "master-1"], [50, "etcd", "master-2"], [105, "etcd", "master-1"]]
    simulation = build_finding_scenario(replace(incident, about={**incident.about, "leaders": leaders}), slow)
    assert (simulation.scenario.initial, simulation.logged) == (
        {"etcd": "master-2", "vault": "master-3"},
        {"etcd"},
    )


def test_simulated_outage_starts_at_power_off() -> None:
    termination = make_finding("terminated-by-person", "master-1", 100, 160, None)
    outage = make_finding("instance", "master-1", 160, 460)
    simulation = build_finding_scenario(make_incident(termination, outage), termination)
    assert (simulation.zero + simulation.scenario.faults[0].at, simulation.scenario.faults[0].lasts) == (
        160,
        300,
    )


@pytest.mark.parametrize(
    ("finding", "reason"),
    [
        (make_finding("rule-of-a-user", "master-1", 100, 200), "has no scenario"),
        (make_finding("misjoined", "master-1", 100, 200), "has no scenario"),
        (make_finding("slow-disk", "cp-9", 100, 200), "--map cp-9="),
        (make_finding("slow-disk", "master-1", 100, 100), "same time"),
        (make_finding("slow-disk", "master-1", 3598, None), "2 s after"),
        (make_finding("slow-path", "us-east-1--dc-1", 100, 200), "latency"),
        (make_finding("peer-lost", "worker-1", 100, 200), "etcd does not run on worker-1"),
        (IncidentFinding("nospace", "etcd", "full"), "start time"),
    ],
)
def test_insufficient_evidence_is_not_simulated(finding: IncidentFinding, reason: str) -> None:
    with pytest.raises(NoScenarioError, match=reason):
        build_finding_scenario(make_incident(finding), finding)


@pytest.mark.parametrize("component", ["master-3", "tron", "etcd", "master-3--worker-2", "nobody"])
def test_scenarios_never_keep_example_targets(component: str) -> None:
    for fault_id in FAULTS:
        finding = make_finding(fault_id, component, 100, 200)
        try:
            faults = build_finding_scenario(make_incident(finding), finding).scenario.faults
        except NoScenarioError:
            continue
        targets = {
            name for fault in faults for name in (*fault.targets, fault.machine, *(fault.groups or [()])[0])
        }
        assert targets.isdisjoint({"master-1", "master-2", "worker-1"}), fault_id


def test_report_without_spec_suggests_spec_flag(analyse_log: LogAnalyser) -> None:
    statements = get_statements(analyse_log(NOSPACE_LOG))
    assert any("--spec SPEC" in text for text in statements)
    assert not {REPLAY, COUNTERFACTUALS} & {line for lines in statements.values() for line in lines}
    assert not any("tron" in text for text in statements)


def test_report_with_spec_includes_simulations(analyse_log, cluster) -> None:
    result = analyse_log(NOSPACE_LOG, cluster)
    page = build_log_report(result.incident, result.summary)
    (prevention,) = (action for action in page.actions if action.kind == "prevent")
    assert "80 %" in prevention.text and "saves 20 min" in prevention.why
    assert prevention.evidence == (COUNTERFACTUALS,)
    assert page.facts.comparison.check.reproduces is True
    assert f'<a id="{make_anchor(REPLAY)}">' in render_markdown(page)
    rendered = html(page, {})
    assert set(re.findall(r'href="#([^"]+)"', rendered)) <= set(re.findall(r'id="([^"]+)"', rendered))
    assert set(page.list_citations()) <= page.quotes.keys()


def test_action_names_price_and_saving() -> None:
    killed = make_finding("oom-kill", "tron", 100, 700)
    cause = Cause("tron was killed", killed.kind, 1.0, killed.fault or killed.kind, findings=(0,))
    summary = make_summary(ranking=Ranking((cause,)), findings=(killed,))
    incident = make_incident(killed)
    (action,) = list_actions(incident, summary, simulate_cause(incident, summary))
    assert "USD per month" in action.text and re.search(r"saves .* of tron", action.why)


def test_timeline_has_only_logged_steps(analyse_log: LogAnalyser) -> None:
    result = analyse_log(NOSPACE_LOG)
    milestones = build_timeline(build_log_report(result.incident, result.summary).facts).entries
    by_label = {milestone.label: milestone for milestone in milestones}
    assert by_label["Recovery"].evidence == ("etcd-master-1.log:2",)
    assert by_label["Recovery"].time - by_label["Cause"].time == pytest.approx(1200, abs=1)
    assert by_label.keys().isdisjoint({"Detection", "Later change"})


def test_case_has_scenario_only_with_spec(analyse_log: LogAnalyser, cluster, tmp_path: Path) -> None:
    analyse_log(NOSPACE_LOG)
    assert save_case(tmp_path / "night", [KnownCause("nospace")])[1] is None
    analyse_log(NOSPACE_LOG, cluster)
    (fault,) = load_scenario(save_case(tmp_path / "night", [KnownCause("nospace")])[1], cluster).faults
    assert (fault.kind, fault.targets, fault.lasts) == ("fill", ("etcd",), 1200.0)
