"""The post-mortem of a chain incident is built from the states of its replicas."""

import json
import re
from dataclasses import replace
from datetime import UTC, datetime, timedelta

import pytest

import meshlab
from meshlab.incident.impact.assessment import assess_impact
from meshlab.incident.record import Incident
from meshlab.incident.report.document import build_report
from meshlab.incident.report.episode.facts import collect_facts
from meshlab.incident.report.episode.replay import NotSimulated, simulate_cause
from meshlab.incident.report.from_logs.replicas import list_outages
from meshlab.incident.summary.written import Written
from meshlab.views.plots.incident_overview import plot_overview
from meshlab.views.plots.lag import plot_lags

START = datetime(2026, 9, 14, 9, tzinfo=UTC)
FULL = "Low disk space. Gracefully shutting down Geth to prevent database corruption."
RESIZE = {
    "kind": "Event",
    "metadata": {"name": "resize", "namespace": "chains"},
    "involvedObject": {"kind": "PersistentVolumeClaim", "name": "data-ethereum-0-0", "namespace": "chains"},
    "type": "Normal",
    "reason": "FileSystemResizeSuccessful",
    "lastTimestamp": "2026-09-14T09:13:00Z",
}


def write_geth(down=0, up=0):
    """Return 30 minutes of log. Its disk is full between two blocks, and then it gains 10 blocks every 12 s."""
    lines = []
    for n in range(150):
        height = min(n, down + 11 * (n - up)) if n >= up else n
        age = f" age={12 * (n - height)}s" if n - height > 5 else ""
        if n <= down or n >= up:
            lines.append((12 * n, "INFO ", f"Imported new chain segment number={25_000_000 + height}{age}"))
        if up and n == down:
            lines += [(12 * n, "ERROR", FULL), (12 * n, "INFO ", "Got interrupt, shutting down...")]
    return "".join(
        f"{level}[{START + timedelta(seconds=s):%m-%d|%H:%M:%S}.000] {text}\n" for s, level, text in lines
    )


def load(folder, sibling):
    """Return an incident in which ethereum-0 is down from 09:04 to 09:14, and has caught up at 09:15."""
    files = {"ethereum-0-0.log": write_geth(20, 70), "events.json": json.dumps(RESIZE)}
    for name, text in (files | ({"ethereum-1-0.log": sibling} if sibling else {})).items():
        (folder / name).write_text(text)
    incident = meshlab.load_incident(sorted(folder.iterdir()), year=2026, cluster="hardened")
    return Incident.load(incident.save(folder / "saved")), incident._summary


@pytest.mark.parametrize(
    ("sibling", "downtime_s", "is_served"),
    [(write_geth(), 0, True), (write_geth(50, 90), 300, False), ("", 0, False)],
    ids=["other follows", "other fails too", "other has no log"],
)
def test_chain_is_unavailable_only_while_all_replicas_are_out(sibling, downtime_s, is_served, tmp_path):
    impacts = assess_impact(*load(tmp_path, sibling)).services
    (impact,) = (impact for impact in impacts if impact.service == "ethereum")
    assert (impact.outage_s, impact.text.startswith("followed")) == (
        pytest.approx(downtime_s, abs=12),
        is_served,
    )


def test_outage_has_one_duration_in_the_headline_the_finding_and_the_summary(tmp_path):
    incident, summary = load(tmp_path, write_geth())
    (outage,) = list_outages(summary)
    (finding,) = (one for one in incident.findings if "replica_state" in one.details)
    texts = (summary.headline, finding.text, outage.describe(summary))
    assert [re.search(r"for (\d[\w ]*?)(?:[,;.]| from|$)", text)[1] for text in texts] == ["11 min"] * 3


def test_report_has_the_outage_its_repair_and_a_prevention(tmp_path):
    incident, summary = load(tmp_path, write_geth())
    ((states, recovery),) = list_outages(summary)
    assert (states[0].replica, recovery.start - states[0].start) == (
        "ethereum-0-0",
        pytest.approx(660, abs=12),
    )
    facts = collect_facts(incident, summary, NotSimulated("not tested here"))
    timeline = build_report(facts).timeline
    rows = plot_overview(facts, timeline.response).axes[0].get_yticklabels()
    assert "ethereum-0-0" in [row.get_text() for row in rows]
    assert [entry.label for entry in timeline.entries if entry in timeline.chosen] == [
        "Cause",
        "Replica",
        "Later change",
        "Catch-up",
        "Replica",
    ]
    assert any(action.kind == "prevent" and "MeshlabDiskFilling" in action.text for action in facts.actions)
    peaks_min = [max(axes.lines[0].get_ydata()) for axes in plot_lags(facts.replicas).axes]
    assert peaks_min == pytest.approx([10, 0], abs=0.3)


def test_only_the_failed_replica_is_replayed(tmp_path):
    simulation = simulate_cause(*load(tmp_path, write_geth()))
    assert [fault.machine for fault in simulation.setup.scenario.faults] == ["worker-2"]
    assert simulation.prediction.services["ethereum"].p50 < 60


def test_written_impact_replaces_the_unknown_one(tmp_path):
    incident, summary = load(tmp_path, "")

    def is_called_unknown():
        facts = collect_facts(incident, summary, NotSimulated("not tested here"))
        return any("downtime unknown" in statement.text for statement in facts.impact)

    assert is_called_unknown()
    summary = replace(
        summary,
        episodes=(replace(summary.selected, written=Written(impact="No client noticed.")),),
        episode=0,
    )
    assert not is_called_unknown()
