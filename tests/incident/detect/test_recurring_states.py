"""A state that recurs after a recovery is neither merged with its first occurrence nor hidden by it."""

from __future__ import annotations

from detector_harness import EMPTY_TOPOLOGY

from meshlab.incident.detect import mesh
from meshlab.incident.detect.chains import rejected_blocks
from meshlab.incident.detect.interface import Detector, Evidence
from meshlab.incident.detect.machines import instances
from meshlab.incident.detect.vault import seals
from meshlab.incident.store.rows import EvidenceRow

HOUR = 3600.0


def make_row(hour: int, actor: str, kind: str, **keys: object) -> EvidenceRow:
    return EvidenceRow(
        hour * HOUR, hour * HOUR, "log", "node-1", kind, kind, "log", hour, actor=actor, keys=keys
    )


def detect_periods(rule: Detector, *rows: EvidenceRow) -> list[tuple[int, int | None]]:
    """Return the start and end hour of each finding."""
    findings = rule(Evidence(rows, EMPTY_TOPOLOGY))
    return [
        (round(finding.start[0] / HOUR), finding.end and round(finding.end[0] / HOUR)) for finding in findings
    ]


def test_two_kubespan_outages() -> None:
    states = {1: "down", 2: "up", 9: "down"}
    rows = [
        make_row(at, "talos", "mesh", state=state, peer="node-2", handshake=at * HOUR - 300)
        for at, state in states.items()
    ]
    assert detect_periods(mesh.detect_down_tunnels, *rows) == [(1, 2), (9, None)]


def test_missed_fork_is_separate_from_next_rejection() -> None:
    first = [make_row(at, "geth", "bad-block", block=700, too_old="fork") for at in (1, 2)]
    first.append(make_row(3, "geth", "state", block=800))
    fork = [make_row(at, "geth", "bad-block", block=900, too_old="fork") for at in (8, 9)]
    assert detect_periods(rejected_blocks.detect_missed_upgrades, *first, *fork) == [(1, 3), (8, None)]
    other = [make_row(at, "geth", "bad-block", block=900) for at in (8, 9)]
    assert detect_periods(rejected_blocks.detect_missed_upgrades, *first, *other) == [(1, 3)]
    assert [start for start, _ in detect_periods(rejected_blocks.detect_rejected_blocks, *first, *other)] == [
        8
    ]


def test_only_same_ec2_check_starts_new_impairment() -> None:
    first, again = (make_row(at, "ec2", "unhealthy", check="SystemStatus") for at in (1, 9))
    assert detect_periods(instances.detect_impaired_instances, first, again) == [(1, 1), (9, None)]
    assert detect_periods(
        instances.detect_impaired_instances, first, make_row(9, "ec2", "unhealthy", check="InstanceStatus")
    ) == [(1, None)]


def test_vault_loses_its_data_after_initialization() -> None:
    new, lost = (make_row(at, "vault", "sealed", empty="not") for at in (1, 9))
    unsealed = make_row(2, "vault", "unsealed")
    assert not detect_periods(seals.detect_uninitialized_servers, new, unsealed)
    assert detect_periods(seals.detect_uninitialized_servers, new, unsealed, lost) == [(9, None)]
    assert not detect_periods(
        seals.detect_uninitialized_servers, new, unsealed, lost, make_row(10, "vault", "snapshot")
    )
