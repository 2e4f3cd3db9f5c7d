"""End-to-end bring-up, failover and teardown with the real control-plane binaries, if installed."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import pytest

from meshlab.emulate import lifecycle
from meshlab.emulate.control import SupervisorClient
from meshlab.emulate.kubernetes.upstream.managers import MANAGER, SCHEDULER, find_manager_binaries
from meshlab.emulate.kubernetes.upstream.server import find_api_server_binary
from meshlab.live.kubernetes import KubernetesError
from meshlab.live.target import Target
from meshlab.model import Topology
from meshlab.provision.bringup import destroy, plan_bringup
from meshlab.provision.state.records import Outcome
from meshlab.provision.systems.session import open_context
from support.clock import until
from support.e2e_cluster import load_isolated_reference, start
from support.needs import format_skip_reason

pytestmark = [
    pytest.mark.embedded,
    pytest.mark.long,
    pytest.mark.nightly,
    pytest.mark.vendor,
    pytest.mark.skipif(
        not find_manager_binaries(find_api_server_binary()),
        reason=format_skip_reason("kube-controller-manager and kube-scheduler"),
    ),
]


@pytest.fixture(scope="module")
def relocated_topology(tmp_path_factory: pytest.TempPathFactory) -> Topology:
    return load_isolated_reference(tmp_path_factory.mktemp("spec"))


@pytest.fixture(scope="module")
def embedded(relocated_topology: Topology, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Target]:
    state = tmp_path_factory.mktemp("embedded") / "state"
    yield lifecycle.up(Path(relocated_topology.origin), state=state)
    lifecycle.down(state)


def test_reference_cluster_comes_up_with_real_managers(
    relocated_topology: Topology, embedded: Target
) -> None:
    run = start(plan_bringup(relocated_topology, embedded), relocated_topology, embedded)
    assert run.wait() is Outcome.DONE, run.text
    claims = run.results()["verify/claims"].to_stored()["claims"]
    assert isinstance(claims, list) and len(claims) >= 20 and all(claim["holds"] for claim in claims)
    status = lifecycle.status(embedded.directory)
    assert status["controller_manager"].startswith(MANAGER) and status["scheduler"].startswith(SCHEDULER)
    running = {process["name"] for process in status["processes"]}
    assert {
        f"{program}-{m.name}" for program in (MANAGER, SCHEDULER) for m in relocated_topology.control_plane
    } <= running


def test_partitioned_controller_manager_fails_over(relocated_topology: Topology, embedded: Target) -> None:
    control = SupervisorClient.load(embedded.directory)
    with open_context(embedded, relocated_topology.name) as context:

        def get_leader() -> str:
            with suppress(KubernetesError):  # The isolated server was chosen, or etcd is electing a leader.
                lease = context.connections.kubernetes.get(
                    "coordination.k8s.io/v1", "Lease", MANAGER, "kube-system"
                )
                return str(lease["spec"]["holderIdentity"]).partition("_")[0]
            return ""

        first = get_leader()
        others = {machine.name for machine in relocated_topology.control_plane} - {first}
        assert len(others) == 2
        for other in sorted(others):
            control.call("/fault", {"fault": "partition", "a": first, "b": other})
        until(lambda: get_leader() in others, "another one to lead", pause_s=1.0)
    control.call("/fault", {"fault": "heal"})


def test_destroy_succeeds_with_real_managers(relocated_topology: Topology, embedded: Target) -> None:
    run = start(destroy(relocated_topology, embedded), relocated_topology, embedded)
    assert run.wait() is Outcome.DONE, run.text
