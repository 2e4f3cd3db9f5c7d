"""Scheduling decisions agree with a real kube-scheduler; `benchmarks/scheduling.py --agreement` runs more clusters."""

from __future__ import annotations

from pathlib import Path

import pytest

from support import needs


@pytest.mark.long
@pytest.mark.timeout(600)
def test_decisions_agree_before_and_after_a_node_loss(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.syspath_prepend(Path(__file__).parents[3] / "benchmarks")
    from kube_scheduler.agreement import compare
    from kube_scheduler.servers import PROGRAMS, find

    if missing := [program for program in PROGRAMS if not find(program)]:
        needs.skip("kube-controller-manager and kube-scheduler", f"not found: {', '.join(missing)}")

    result = compare(range(10))

    for measure in ("schedulable", "schedulable-after-loss", "chosen-node-feasible"):
        assert result.agreed[measure] == result.compared[measure] >= 10, result.differences
    assert 0 < result.exercised["not-schedulable"] < result.compared["schedulable"]
