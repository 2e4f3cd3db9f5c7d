"""A real control plane accepts the patches of `rightsize`, and places every pod on the nodes that remain."""

from pathlib import Path

import pytest

from support import needs


@pytest.mark.long
@pytest.mark.timeout(1800)
@pytest.mark.parametrize("clusters", [1, pytest.param(20, marks=pytest.mark.nightly)])
def test_the_advised_clusters_run_every_pod(clusters, monkeypatch):
    monkeypatch.syspath_prepend(Path(__file__).parents[2] / "benchmarks")
    from kube_scheduler.servers import PROGRAMS, find
    from rightsizing.trial import run_trials

    if missing := [program for program in (*PROGRAMS, "kube-controller-manager") if not find(program)]:
        needs.skip("kube-controller-manager and kube-scheduler", f"not found: {', '.join(missing)}")

    outcome = run_trials(range(clusters))

    assert outcome.failures == []
    assert outcome.counts["smaller_clusters_placed"] == clusters
    assert outcome.counts["patches"] >= 0.6 * outcome.counts["workloads"]
    assert outcome.counts["withheld"] > 0
