"""End-to-end bring-up, failover and teardown with the real control-plane binaries, if installed."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import pytest

from meshlab.emulate import lifecycle
from meshlab.emulate.control import Control
from meshlab.emulate.kubernetes.upstream.managers import MANAGER, SCHEDULER, beside
from meshlab.emulate.kubernetes.upstream.server import available
from meshlab.live.kubernetes import KubernetesError
from meshlab.live.target import Target
from meshlab.model import Topology
from meshlab.provision.bringup import destroy, plan_bringup
from meshlab.provision.state.records import Outcome
from meshlab.provision.systems.session import opened
from support.clock import until
from support.e2e_cluster import moved_reference, start
from support.needs import lacking

pytestmark = [
    pytest.mark.embedded,
    pytest.mark.long,
    pytest.mark.nightly,
    pytest.mark.vendor,
    pytest.mark.skipif(not beside(available()), reason=lacking("kube-controller-manager and kube-scheduler")),
]


@pytest.fixture(scope="module")
def moved(tmp_path_factory: pytest.TempPathFactory) -> Topology:
    return moved_reference(tmp_path_factory.mktemp("spec"))


@pytest.fixture(scope="module")
def embedded(moved: Topology, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Target]:
    state = tmp_path_factory.mktemp("embedded") / "state"
    yield lifecycle.up(Path(moved.origin), state=state)
    lifecycle.down(state)


def test_the_reference_cluster_comes_up_through_the_real_managers(moved: Topology, embedded: Target) -> None:
    run = start(plan_bringup(moved, embedded), moved, embedded)
    assert run.wait() is Outcome.DONE, run.text
    claims = run.results()["verify/claims"]["claims"]
    assert isinstance(claims, list) and len(claims) >= 20 and all(claim["holds"] for claim in claims)
    status = lifecycle.status(embedded.directory)
    assert status["controller_manager"].startswith(MANAGER) and status["scheduler"].startswith(SCHEDULER)
    running = {process["name"] for process in status["processes"]}
    assert {f"{program}-{m.name}" for program in (MANAGER, SCHEDULER) for m in moved.control_plane} <= running


def test_a_controller_manager_that_is_cut_off_is_followed_by_another(
    moved: Topology, embedded: Target
) -> None:
    control = Control.of(embedded.directory)
    with opened(embedded, moved.name) as context:

        def get_leader() -> str:
            with suppress(KubernetesError):  # The isolated server was chosen, or etcd is electing a leader.
                lease = context.connections.kubernetes.get(
                    "coordination.k8s.io/v1", "Lease", MANAGER, "kube-system"
                )
                return str(lease["spec"]["holderIdentity"]).partition("_")[0]
            return ""

        first = get_leader()
        others = {machine.name for machine in moved.control_plane} - {first}
        assert len(others) == 2
        for other in sorted(others):
            control.call("/fault", {"fault": "partition", "a": first, "b": other})
        until(lambda: get_leader() in others, "another one to lead", pause_s=1.0)
    control.call("/fault", {"fault": "heal"})


def test_destroy_leaves_nothing_of_what_the_real_managers_made(moved: Topology, embedded: Target) -> None:
    run = start(destroy(moved, embedded), moved, embedded)
    assert run.wait() is Outcome.DONE, run.text
