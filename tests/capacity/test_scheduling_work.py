"""A search for a date schedules the cluster many times, so each trial avoids work whose result is known."""

from dataclasses import replace
from unittest.mock import patch

from meshlab.capacity.forecast.trials import Trials
from meshlab.model import Machine, Site, Topology, Workload
from meshlab.model.constraints import TopologySpread
from meshlab.model.scheduling import place
from meshlab.model.scheduling.compiled import CompiledCluster
from meshlab.model.scheduling.scheduler import Scheduler
from support.forecasts import get_stated_sizes

GIB = 2**30
ZONE = "topology.kubernetes.io/zone"
NODES = ("a", "b", "c")


def build_cluster(*workloads: Workload) -> Topology:
    """Return a cluster with one node in each of three zones."""
    machines = [
        Machine(name=name, site="dc", role="worker", cores=16, memory=64 * GIB, labels=((ZONE, name),))
        for name in NODES
    ]
    return Topology(name="lab", components=(Site(name="dc"), *machines, *workloads))


def count_calls(owner: type, method: str):
    return patch.object(owner, method, autospec=True, side_effect=getattr(owner, method))


WEB = Workload(name="web", replicas=6, cores=1, memory=GIB, machines=NODES)


def test_a_trial_updates_nodes_pod_by_pod_only_for_the_pods_that_move():
    topology = build_cluster(
        replace(WEB, replicas=9), Workload(name="agent", controller="daemonset", cores=0.1)
    )
    trials = Trials(topology, CompiledCluster(topology), [["a"]])
    with count_calls(Scheduler, "_update_usage") as updates:
        assert not list(trials.iter_outcomes(get_stated_sizes(topology), [0]))
    assert updates.call_count == 3


def test_a_trial_schedules_nothing_if_the_lost_pods_have_nodes_to_spare():
    topology = build_cluster(replace(WEB, replicas=3))
    trials = Trials(topology, CompiledCluster(topology), [["a"], ["a", "b"]])
    for loss, expected_attempts in ((0, 0), (1, 2)):
        with count_calls(Scheduler, "schedule") as attempts:
            assert not list(trials.iter_outcomes(get_stated_sizes(topology), [loss]))
        assert attempts.call_count == expected_attempts


def test_a_trial_that_returns_to_a_size_reuses_the_cluster_and_its_placement():
    topology = build_cluster(WEB)
    trials = Trials(topology, CompiledCluster(topology), [["a"], ["b"]])
    today = get_stated_sizes(topology)
    later = today._replace(cores=2 * today.cores)
    with count_calls(CompiledCluster, "__init__") as builds, count_calls(Scheduler, "__init__") as placements:
        for sizes, loss in ((today, 0), (later, 0), (today, 1)):
            assert not list(trials.iter_outcomes(sizes, [loss]))
    assert (builds.call_count, placements.call_count) == (0, 2)


def test_a_pending_pod_is_not_tried_again_after_unrelated_pods_are_bound():
    spread = replace(WEB, name="spread", memory=2 * GIB, spread=(TopologySpread(ZONE),))
    start = place(build_cluster(WEB, spread))
    with count_calls(Scheduler, "schedule") as attempts:
        placement = start.after_loss(["a"])
    assert [(pods.workload, pods.pods) for pods in placement.pending] == [("spread", 2)]
    assert attempts.call_count == 3  # one for both pods of `spread`, and two for `web`
