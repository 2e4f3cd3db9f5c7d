"""Triage of a machine that was wiped, before and after its replacement."""

from __future__ import annotations

from pathlib import Path

import pytest

from meshlab.incident.pipeline import analyse_files

MEMBERS = """\
NODE     ID                 HOSTNAME   PEER URLS               CLIENT URLS             LEARNER
node-2   1111111111111111   node-1     https://10.1.0.1:2380   https://10.1.0.1:2379   false
node-2   2222222222222222   node-2     https://10.1.0.2:2380   https://10.1.0.2:2379   false
node-2   3333333333333333   node-3     https://10.1.0.3:2380   https://10.1.0.3:2379   false
"""
STATUS = """\
node: {machine}
metadata:
    namespace: runtime
    type: MachineStatuses.runtime.talos.dev
    id: machine
    updated: 2026-05-02T03:04:05Z
spec:
    stage: {stage}
    status:
        ready: true
"""


@pytest.mark.parametrize(
    ("machine", "stage", "expected"),
    [("node-1", "maintenance", [["node-1"]]), ("node-1", "booting", []), ("node-4", "maintenance", [])],
)
def test_only_voter_in_maintenance_is_diskless(
    tmp_path: Path, machine: str, stage: str, expected: list[list[str]]
) -> None:
    members = tmp_path / "members.txt"
    status = tmp_path / "status.yaml"
    members.write_text(MEMBERS)
    status.write_text(STATUS.format(machine=machine, stage=stage))
    causes = analyse_files([members, status], tmp_path / "incident").to_dict()["ranking"]["causes"]
    assert [cause["components"] for cause in causes if cause["fault"] == "diskless"] == expected


@pytest.mark.parametrize(("label", "down"), [("node-1", False), ("node-3", True)])
def test_old_key_of_replaced_machine_is_ignored(tmp_path: Path, label: str, down: bool) -> None:
    peers = tmp_path / "peers.yaml"
    peers.write_text(
        "---\n".join(
            f"node: {node}\nmetadata:\n    namespace: kubespan\n    type: KubeSpanPeerStatuses.kubespan.talos.dev\n"
            f"    id: {'A' * 43}=\n    updated: 2026-05-02T03:04:05Z\nspec:\n    state: down\n    label: {label}\n"
            for node in ("node-1", "node-2")
        )
    )
    causes = analyse_files([peers], tmp_path / "incident").to_dict()["ranking"]["causes"]
    assert any(cause["fault"] in ("mesh-down", "mesh-pair-down") for cause in causes) == down
