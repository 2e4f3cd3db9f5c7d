"""Node losses and drains agree with the real controllers; `benchmarks/kube_controllers` runs more cases."""

from __future__ import annotations

from pathlib import Path
from statistics import median

import pytest

from support import needs


@pytest.mark.long
@pytest.mark.timeout(900)
def test_the_same_pods_move_wait_and_stay_stuck(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.syspath_prepend(Path(__file__).parents[2] / "benchmarks")
    from kube_controllers.cases import list_quick_cases
    from kube_controllers.comparison import PROGRAMS, compare
    from kube_scheduler.servers import find

    if missing := [program for program in PROGRAMS if not find(program)]:
        needs.skip("kube-controller-manager and kube-scheduler", f"not found: {', '.join(missing)}")

    comparisons = compare(list_quick_cases(), stagger_s=0.5, patience_s=120.0)

    fates = [pair for comparison in comparisons for pair in comparison.list_fates().values()]
    assert [(real.stopped, real.stuck) for real, _ in fates] == [
        (ours.stopped, ours.stuck) for _, ours in fates
    ]
    assert [real.waited for real, ours in fates if ours.waited] == [
        ours.waited for _, ours in fates if ours.waited
    ]
    assert all(any(getattr(real, name) for real, _ in fates) for name in ("moved", "waited", "stuck"))
    assert [len(c.real.drains) for c in comparisons] == [len(c.simulated.drains) for c in comparisons]
    # A busy machine only delays the real programs, so single events may be late but never early.
    times = [pair for comparison in comparisons for pair in comparison.iter_times()]
    assert [pair for pair in times if pair.real_s < pair.simulated_s - pair.tolerance_s] == []
    assert median((pair.real_s - pair.simulated_s) / pair.tolerance_s for pair in times) <= 1
