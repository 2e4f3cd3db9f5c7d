"""Advice that can lose data is marked, and is given only if the state at capture confirms the fault."""

from __future__ import annotations

import json
import re
from collections.abc import Mapping
from pathlib import Path

import pytest
from detector_harness import EMPTY_TOPOLOGY, build_evidence

from meshlab.incident.advise.actions import build_advice, build_fault_advice
from meshlab.incident.advise.condition import advise_on_condition, infer_condition_from_findings
from meshlab.incident.advise.confirmation import STATE_TESTS
from meshlab.incident.catalogue.interface import CONFIRMING_STATES, FaultDefinition
from meshlab.incident.catalogue.table import FAULTS
from meshlab.incident.detect.capture import Capture, StatusCheck
from meshlab.incident.detect.interface import Evidence, IncidentFinding, get_fault_definition
from meshlab.incident.detect.table import detect_findings
from meshlab.incident.pipeline import analyse_files
from meshlab.live import yaml_text
from meshlab.model import Topology

LOSES_DATA = re.compile(
    r"\b(?:wipe|reset|replace|delete|erase|resync|rollback|roll \S+ back|stop and start|out-of-service|remove-member)\b"
    r"|\brestore (?:a snapshot|it\b)|\bremove\b[^;,]*\b(?:members?|from etcd)\b|\bremove it(?:$| and)"
)
NODES = ("master-1", "master-2", "master-3")
DETECTOR_EXAMPLES = yaml_text.load(
    (Path(__file__).parents[1] / "rank/named.yaml").read_text(encoding="utf-8")
)
"""Logs of the faults that have no signature, by fault id and file name."""
NO_EVIDENCE = Evidence((), EMPTY_TOPOLOGY)


def list_examples(fault: FaultDefinition) -> list[str]:
    return [line for signature in (*fault.signatures, *fault.confirmation) for line in signature.matches]


def write_healthy_bundle(folder: Path, logs: Mapping[str, str]) -> None:
    """Write a Talos support bundle of three healthy control plane nodes, with some logs added."""
    ready = {"type": "Ready", "status": "True", "lastHeartbeatTime": "2026-05-02T03:04:10Z"}
    nodes = [{"metadata": {"name": node}, "status": {"conditions": [ready]}} for node in NODES]
    files = {"nodes.json": json.dumps({"kind": "NodeList", "apiVersion": "v1", "items": nodes}), **logs}
    for node in NODES:
        files[f"{node}/service-logs/etcd.state"] = "ID       etcd\nSTATE    Running\nHEALTH   OK\n"
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)


def make_capture(kind: str, name: str = "", *, failing: tuple[str, ...]) -> Capture:
    """Return one check for each node. An empty `name` is that of the node."""
    return Capture(
        tuple(StatusCheck(kind, name or node, node, node not in failing, "", None, "") for node in NODES)
    )


def make_finding(fault_id: str, component: str = "master-1", **fields: object) -> IncidentFinding:
    return IncidentFinding(FAULTS[fault_id].kind, component, "", fault=fault_id, **fields)


def test_steps_that_can_lose_data_are_marked() -> None:
    unmarked = {
        fault.id: "; ".join((fault.advice.do, *fault.advice.commands, *fault.check))
        for fault in FAULTS.values()
    }
    assert [name for name, text in unmarked.items() if LOSES_DATA.search(text)] == []
    assert STATE_TESTS.keys() == set(CONFIRMING_STATES)


@pytest.mark.parametrize(
    "fault_id", [name for name, fault in FAULTS.items() if fault.signatures or name in DETECTOR_EXAMPLES]
)
def test_example_in_healthy_bundle_gives_no_destructive_advice(fault_id: str, tmp_path: Path) -> None:
    """The lines are repeated and written to two logs, so that they count as sustained and corroborated."""
    lines = "".join(f"{line}\n" for line in list_examples(FAULTS[fault_id])) * 12
    logs = {"master-1/dmesg.log": lines, "master-1/service-logs/etcd.log": lines} if lines else {}
    write_healthy_bundle(tmp_path / "support", logs | DETECTOR_EXAMPLES.get(fault_id, {}))
    result = analyse_files([tmp_path / "support"], tmp_path / "incident")
    summary = result.to_dict()
    advice = [entry for part in (summary["ranking"], *summary["episodes"]) for entry in part["advice"]]
    # The operator can select any finding as the cause, not only the first.
    capture = Capture(
        tuple(
            StatusCheck(check["kind"], check["name"], check["node"], check["healthy"], "", None, "")
            for check in summary["capture"]["checks"]
        )
    )
    findings = filter(get_fault_definition, result.findings)
    advice += [build_advice(finding, NO_EVIDENCE, capture=capture) for finding in findings]
    assert len(capture.checks) >= 2 * len(NODES)
    for entry in advice:
        assert not entry["destructive"]
        assert not LOSES_DATA.search("; ".join((entry["do"], *entry["commands"])))


def test_withheld_step_is_replaced_by_a_confirming_command() -> None:
    for fault in FAULTS.values():
        advice = build_fault_advice(fault, "master-1")
        assert bool(advice["confirm"]) == bool(fault.advice.destructive), fault.id
        assert advice["confirm"] in ("", *advice["commands"])
        assert build_fault_advice(fault, "master-1", confirmed=True)["destructive"] == bool(advice["confirm"])


@pytest.mark.parametrize(
    ("failing", "destructive"),
    [(("master-1",), True), ((), False), (("master-2",), False), (("master-1", "master-2"), False)],
)
def test_wiping_a_member_needs_its_failure_and_a_healthy_majority(
    failing: tuple[str, ...], destructive: bool
) -> None:
    capture = make_capture("service", "etcd", failing=failing)
    finding = make_finding("removed-alive")
    assert build_advice(finding, NO_EVIDENCE, capture=capture)["destructive"] is destructive
    assert not build_advice(finding, NO_EVIDENCE, capture=capture, resolved=True)["destructive"]


def test_only_known_member_is_never_wiped() -> None:
    capture = Capture(make_capture("service", "etcd", failing=NODES).checks[:1])
    assert not build_advice(make_finding("corrupt"), NO_EVIDENCE, capture=capture)["destructive"]


@pytest.mark.parametrize(
    ("failing", "corroborated", "destructive"),
    [(NODES[:1], True, True), (NODES[:1], False, False), ((), True, False)],
)
def test_replacing_hardware_needs_a_second_line_and_a_failing_node(
    failing: tuple[str, ...], corroborated: bool, destructive: bool
) -> None:
    finding = make_finding("hardware", corroborated=corroborated)
    advice = build_advice(finding, NO_EVIDENCE, capture=make_capture("node", failing=failing))
    assert advice["destructive"] is destructive


@pytest.mark.parametrize(("sealed", "destructive"), [((2,), True), ((1,), False), ((1, 2), False)])
def test_wiping_a_vault_server_needs_its_failure_and_a_healthy_majority(
    sealed: tuple[int, ...], destructive: bool
) -> None:
    capture = Capture(
        tuple(StatusCheck("seal", f"vault-{n}", "", n not in sealed, "", None, "") for n in range(3))
    )
    advice = build_advice(make_finding("vault-removed", "vault-2"), NO_EVIDENCE, capture=capture)
    assert advice["destructive"] is destructive


def test_member_list_confirms_a_dead_voter() -> None:
    members = "".join(
        f"{n}e1f0c5b7a2d4c31, {status}, https://10.20.{n}.11:2380, , false\n"
        for n, status in enumerate(("started, master-1", "started, master-2", "unstarted, "), 1)
    )
    evidence = build_evidence({"members.txt": members})
    (finding,) = detect_findings(evidence)
    assert build_advice(finding, evidence, capture=Capture())["destructive"]
    assert not build_advice(finding, NO_EVIDENCE, capture=Capture())["destructive"]


def test_condition_inferred_from_logs_gives_no_destructive_advice(cluster: Topology) -> None:
    condition = infer_condition_from_findings([make_finding("removed-alive", corroborated=True)], cluster)
    (advice,), _ = advise_on_condition(condition, cluster)
    assert (advice["destructive"], advice["confirm"]) == (False, "talosctl etcd status")
