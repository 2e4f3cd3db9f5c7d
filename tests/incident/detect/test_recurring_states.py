"""A state that recurs after a recovery is neither merged with its first occurrence nor hidden by it."""

from __future__ import annotations

from found_in import NOTHING_DRAWN

from meshlab.incident.detect import mesh
from meshlab.incident.detect.chains import refusals
from meshlab.incident.detect.interface import Evidence, Rule
from meshlab.incident.detect.machines import instances
from meshlab.incident.detect.vault import seals
from meshlab.incident.store.rows import Row

HOUR = 3600.0


def row(hour: int, actor: str, kind: str, **keys: object) -> Row:
    return Row(hour * HOUR, hour * HOUR, "log", "node-1", kind, kind, "log", hour, actor=actor, keys=keys)


def hours(rule: Rule, *rows: Row) -> list[tuple[int, int | None]]:
    """Return the start and end hour of each finding."""
    findings = rule(Evidence(rows, NOTHING_DRAWN))
    return [
        (round(finding.start[0] / HOUR), finding.end and round(finding.end[0] / HOUR)) for finding in findings
    ]


def test_two_kubespan_outages() -> None:
    states = {1: "down", 2: "up", 9: "down"}
    rows = [
        row(at, "talos", "mesh", state=state, peer="node-2", handshake=at * HOUR - 300)
        for at, state in states.items()
    ]
    assert hours(mesh.pair_down, *rows) == [(1, 2), (9, None)]


def test_a_missed_fork_is_separate_from_the_next_rejected_block() -> None:
    first = [row(at, "geth", "bad-block", block=700, too_old="fork") for at in (1, 2)]
    first.append(row(3, "geth", "state", block=800))
    fork = [row(at, "geth", "bad-block", block=900, too_old="fork") for at in (8, 9)]
    assert hours(refusals.too_old, *first, *fork) == [(1, 3), (8, None)]
    other = [row(at, "geth", "bad-block", block=900) for at in (8, 9)]
    assert hours(refusals.too_old, *first, *other) == [(1, 3)]
    assert [start for start, _ in hours(refusals.same_block, *first, *other)] == [8]


def test_only_the_same_ec2_check_failing_again_is_a_new_impairment() -> None:
    first, again = (row(at, "ec2", "unhealthy", check="SystemStatus") for at in (1, 9))
    assert hours(instances.impaired, first, again) == [(1, 1), (9, None)]
    assert hours(instances.impaired, first, row(9, "ec2", "unhealthy", check="InstanceStatus")) == [(1, None)]


def test_vault_loses_its_data_after_initialization() -> None:
    new, lost = (row(at, "vault", "sealed", empty="not") for at in (1, 9))
    unsealed = row(2, "vault", "unsealed")
    assert not hours(seals.empty, new, unsealed)
    assert hours(seals.empty, new, unsealed, lost) == [(9, None)]
    assert not hours(seals.empty, new, unsealed, lost, row(10, "vault", "snapshot"))
