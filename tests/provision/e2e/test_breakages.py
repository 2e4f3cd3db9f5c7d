"""Break an emulated cluster and repair it with each runbook and maintenance plan, directly and through Omni.

The runner is killed once per step, between the effect and its journal record. `make crash-matrix` kills it at
all five points around an effect, with random API faults; read-only steps are still killed once. After each test
the cluster must match its spec again, without manual action.
"""

from __future__ import annotations

import os
import tempfile
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import Any
from zlib import crc32

import pytest

from meshlab.emulate import lifecycle
from meshlab.emulate.control import SupervisorClient
from meshlab.live.target import Target
from meshlab.model import LiveError, MeshlabError, Topology
from meshlab.model.spec import dump, load
from meshlab.provision.bringup import Drift, detect_drift
from meshlab.provision.guard.rule import Refused
from meshlab.provision.maintenance.reboot import get_rebooted_machines
from meshlab.provision.observed_state import observe_cluster
from meshlab.provision.plan.builder import CannotPlan
from meshlab.provision.plan.plan import Plan
from meshlab.provision.request import PlanRequest
from meshlab.provision.run.attach import RunHandle
from meshlab.provision.state.records import Outcome
from meshlab.provision.systems.aws.calls import find_cluster_resources
from meshlab.provision.systems.aws.instances import find_live_instances
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.session import open_context
from meshlab.provision.systems.vault.operations import connect_to_active, fetch_health
from support.clock import until
from support.e2e_cluster import (
    CRASH_POINTS,
    FULL_CRASH_MATRIX,
    load_isolated_reference,
    run_through_crashes,
    skip_read_only_crashes,
    start,
    terminate_instance,
)

pytestmark = [pytest.mark.embedded, pytest.mark.long, pytest.mark.nightly, pytest.mark.timeout(3600)]
PODS = ["vault-0", "vault-1", "vault-2"]
APPLY = PlanRequest()
DIRECT_MODE_ONLY = pytest.mark.parametrize("running", ["direct"], indirect=True, scope="module")
"""For faults that cannot be injected through Omni."""


@dataclass
class ClusterHarness:
    """A running emulated cluster and its current spec."""

    spec: Topology
    target: Target
    runner: tuple[str, str] = ("", "")

    @contextmanager
    def open_context(self) -> Iterator[OperationContext]:
        with open_context(self.target, self.spec.name) as context:
            yield context

    def inject_fault(self, fault: str, component: str) -> None:
        SupervisorClient.load(self.target.directory).call("/fault", {"fault": fault, "component": component})

    @contextmanager
    def inject_api_faults(self) -> Iterator[None]:
        """Inject random API faults during the block, but only when the full crash matrix is selected."""
        control = SupervisorClient.load(self.target.directory)
        test_name = os.environ["PYTEST_CURRENT_TEST"]
        control.call(
            "/fault", {"fault": "weather", "seed": crc32(test_name.encode()) if FULL_CRASH_MATRIX else None}
        )
        try:
            yield
        finally:
            control.call("/fault", {"fault": "weather"})

    def wait_for_drift(self, step: str) -> None:
        until(
            lambda: step in [item.step for item in detect_drift(self.spec, self.target).differences],
            f"a drift of {step}",
        )

    def run(self, plan_request: PlanRequest = APPLY) -> RunHandle:
        """Run a request. API faults can hide a voter and make the guard refuse to start, so that is retried."""
        for _ in range(3 if FULL_CRASH_MATRIX else 0):
            try:
                return self._run_with_kills(plan_request)
            except Refused as refused:
                print(f"given again after: {refused}")
        return self._run_with_kills(plan_request)

    def _run_with_kills(self, plan_request: PlanRequest) -> RunHandle:
        """Wait until the request can be planned, then run it, resuming whenever the runner is killed."""
        refusals: list[MeshlabError] = []
        plans: list[Plan] = []
        make_plan = partial(plan_request.plan, self.spec, self.target)

        def try_plan() -> bool:
            try:
                plans.append(make_plan())
            except (CannotPlan, LiveError) as error:  # Raft takes a moment to notice lost members
                refusals[:] = [error]
            return bool(plans)

        try:
            with self.inject_api_faults():
                until(try_plan, "a plan")
        except AssertionError:
            raise refusals[0] from None
        kill_markers = Path(tempfile.mkdtemp(dir=self.target.directory.parent))
        spared = skip_read_only_crashes(plans[0], kill_markers)
        with self.inject_api_faults(), pytest.MonkeyPatch.context() as patched:
            patched.setenv("MESHLAB_TEST_KILL_EACH", CRASH_POINTS)
            patched.setenv("MESHLAB_TEST_KILL_MARK", str(kill_markers))
            run = run_through_crashes(plans[0], self.spec, self.target, self.runner, kill_markers, make_plan)
        kills = len(list(kill_markers.iterdir())) - spared
        print(f"{kills} kills in {run.plan.name} ({self.target.mode or 'direct'})")
        return run

    def assert_matches_spec(self) -> None:
        """Assert that there is no drift, and exactly one instance per control-plane node."""
        reports: list[Drift] = []
        with suppress(AssertionError):
            until(lambda: reports.append(detect_drift(self.spec, self.target)) or not reports[-1], "no drift")
        assert not reports[-1], reports[-1]
        with self.open_context() as context:
            instances = [
                item for item in find_cluster_resources(context, "instance") if item.state != "terminated"
            ]
        assert len(instances) == len(self.spec.control_plane)


def with_extra_control_plane(spec: Topology, *names: str) -> Topology:
    """Return the spec with its first three control-plane nodes plus these."""
    first = spec.control_plane[:3]
    removed = {node.name for node in spec.control_plane[3:]}
    spec = replace(spec, components=tuple(item for item in spec.components if item.name not in removed))
    for name in names:
        template = first[int(name[-1]) - 4]
        spec = spec.with_component(
            replace(template, name=name, address=f"{template.address}1", elastic_ip=False)
        )
    voters = (*(node.name for node in first), *names)
    for name, field in (("etcd", "voters"), ("control-plane-firewall", "machines")):
        spec = spec.with_component(replace(spec[name], **{field: voters}))
    return spec


@pytest.fixture(scope="module", params=["direct", "omni"])
def running(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[ClusterHarness]:
    """A cluster on the previous Talos patch release, with an extra worker that hosts no workload."""
    folder = tmp_path_factory.mktemp(request.param)
    path = Path(load_isolated_reference(folder).origin)
    text = path.read_text().replace("v1.13.9", "v1.13.8")
    last = load(path).machine("worker-3").address
    path.write_text(
        text.replace("\nlinks:", f"  - {{<<: *worker, name: worker-4, address: {last}1}}\n\nlinks:", 1)
    )
    spec = load(path)
    possible = folder / "possible.yaml"
    # The emulated cloud can boot only the machines in its spec.
    possible.write_text(dump(with_extra_control_plane(spec, "master-4", "master-5")))
    cluster_harness = ClusterHarness(spec, lifecycle.up(possible, state=folder / "state", mode=request.param))
    try:
        run = start(
            APPLY.plan(cluster_harness.spec, cluster_harness.target),
            cluster_harness.spec,
            cluster_harness.target,
        )
        assert run.wait() is Outcome.DONE, run.text
        yield cluster_harness
    finally:
        lifecycle.down(folder / "state")


@pytest.fixture
def harness(running: ClusterHarness, fake_runner: tuple[str, ...]) -> ClusterHarness:
    running.runner = fake_runner
    return running


def is_sealed(harness: ClusterHarness, pod: str) -> bool:
    with harness.open_context() as context, suppress(LiveError):
        return fetch_health(context, pod).sealed
    return False


def test_control_plane_power_loss(harness: ClusterHarness) -> None:
    harness.inject_fault("fail", "master-2")
    harness.inject_fault("heal", "master-2")
    until(lambda: any(is_sealed(harness, pod) for pod in PODS), "a sealed pod")
    harness.run()
    harness.assert_matches_spec()


def test_all_vault_pods_sealed(harness: ClusterHarness) -> None:
    with harness.open_context() as context:
        for pod in PODS:
            context.connections.kubernetes.delete("v1", "Pod", pod, "vault")
    until(lambda: all(is_sealed(harness, pod) for pod in PODS), "all to be sealed")
    harness.run()
    harness.assert_matches_spec()


def test_vault_peer_disk_loss(harness: ClusterHarness) -> None:
    harness.inject_fault("lose-disk", "master-3")
    until(lambda: any(is_sealed(harness, pod) for pod in PODS), "an empty pod")
    harness.run()
    harness.assert_matches_spec()


def test_chain_node_disk_loss(harness: ClusterHarness) -> None:
    harness.inject_fault("lose-disk", "worker-2")
    harness.run()
    harness.assert_matches_spec()


def test_control_plane_instance_stopped(harness: ClusterHarness) -> None:
    with harness.open_context() as context:
        ec2 = context.connections.aws.client("ec2")
        instance_ids = [find_live_instances(context)[harness.spec.machine("master-1").address]]
        ec2.stop_instances(InstanceIds=instance_ids)
        ec2.get_waiter("instance_stopped").wait(InstanceIds=instance_ids, WaiterConfig={"Delay": 1})
    harness.run()
    harness.assert_matches_spec()


def test_control_plane_instance_terminated(harness: ClusterHarness) -> None:
    terminate_instance(harness.spec, harness.target, "master-3")
    harness.run()
    harness.assert_matches_spec()


def test_security_group_rule_revoked(harness: ClusterHarness) -> None:
    with harness.open_context() as context:
        ec2, (group,) = (
            context.connections.aws.client("ec2"),
            find_cluster_resources(context, "security-group"),
        )
        rules = ec2.describe_security_groups(GroupIds=[group.id])["SecurityGroups"][0]["IpPermissions"]
        overlay = [rule for rule in rules if rule.get("FromPort") == 4789]
        ec2.revoke_security_group_ingress(GroupId=group.id, IpPermissions=overlay)
    harness.wait_for_drift("aws/security-group")
    harness.run()
    harness.assert_matches_spec()


def test_statefulsets_scaled_down_and_deleted(harness: ClusterHarness) -> None:
    with harness.open_context() as context:
        api = context.connections.kubernetes
        path = api.path("apps/v1", "StatefulSet", "chains", "solana")
        kind = "application/merge-patch+json"
        api.request(
            "PATCH",
            path,
            query={"fieldManager": "kubectl"},
            body={"spec": {"replicas": 0}},
            content_type=kind,
        )
        messages = [
            item.text
            for item in detect_drift(harness.spec, harness.target).differences
            if "solana-statefulset" in item.step
        ]
        assert "by kubectl at 20" in messages[0]
        context.connections.kubernetes.delete("apps/v1", "StatefulSet", "tron", "chains")
    harness.wait_for_drift("kubernetes/tron-statefulset")
    harness.run()
    harness.assert_matches_spec()


def test_node_object_deleted(harness: ClusterHarness) -> None:
    with harness.open_context() as context:
        context.connections.kubernetes.delete("v1", "Node", "worker-4")
    harness.run(PlanRequest(reboot=("worker-4",)))
    harness.assert_matches_spec()


def test_control_plane_disk_nearly_full(harness: ClusterHarness) -> None:
    node = harness.spec.machine("master-2")
    filler = harness.target.directory / "machines/master-2/EPHEMERAL/filler"
    with filler.open("wb") as sparse_file:
        sparse_file.truncate(int(node.disks[0].size * 0.8))
    wipe_request = PlanRequest(wipe_ephemeral="master-2")
    if harness.target.mode == "omni":
        with pytest.raises(CannotPlan, match="only Omni can wipe master-2"):
            wipe_request.plan(harness.spec, harness.target)
        filler.unlink()
        return
    harness.run(wipe_request)
    assert not filler.exists()
    with pytest.raises(CannotPlan, match="fullest volume on master-2"):
        wipe_request.plan(harness.spec, harness.target)
    harness.assert_matches_spec()


def test_clock_skew_on_two_nodes(harness: ClusterHarness) -> None:
    for name, seconds in (("master-1", 573.0), ("worker-4", -8000.0)):
        SupervisorClient.load(harness.target.directory).call(
            "/fault", {"fault": "skew", "component": name, "seconds": seconds}
        )
    assert get_rebooted_machines(harness.run(PlanRequest(sync_clocks=True)).plan) == ["master-1", "worker-4"]
    with pytest.raises(CannotPlan, match="nothing to fix"):
        PlanRequest(sync_clocks=True).plan(harness.spec, harness.target)
    harness.assert_matches_spec()


def test_control_plane_disk_resize(harness: ClusterHarness) -> None:
    # A later test replaces this node, whose new instance must have the larger disk.
    node = harness.spec.machine("master-2")
    larger = replace(node.disks[0], size=2 * node.disks[0].size)
    harness.spec = harness.spec.with_component(replace(node, disks=(larger,)))
    harness.run()
    harness.assert_matches_spec()


def test_etcd_is_full(harness: ClusterHarness) -> None:
    harness.inject_fault("fill", "etcd")
    harness.run(PlanRequest(defragment=True))
    harness.assert_matches_spec()


def test_vault_restore_after_deletion(harness: ClusterHarness) -> None:
    def list_policies(change: Callable[[Any], object] = lambda _: None) -> Any:
        with harness.open_context() as context, connect_to_active(context, PODS) as client:
            change(client)
            return client.policies()

    list_policies(lambda client: client.write_policy("kept", 'path "a" { capabilities = ["read"] }'))
    snapshot_name = harness.run(PlanRequest(save="vault")).results()["vault/save"].to_stored()["copy"]
    assert "kept" not in list_policies(
        lambda client: client.request_secret("DELETE", "sys/policies/acl/kept")
    )
    harness.run(PlanRequest(recover="vault", snapshot=Path(str(snapshot_name))))
    assert "kept" in list_policies()
    harness.assert_matches_spec()


def test_vault_rekey(harness: ClusterHarness) -> None:
    harness.run(PlanRequest(rekey="2/4"))
    harness.run(PlanRequest(reboot=("master-1",)))  # proves that the new shares unseal Vault
    harness.assert_matches_spec()


def test_ethereum_jwt_rotation(harness: ClusterHarness) -> None:
    def read_secret_and_pod_uid() -> tuple[object, object]:
        with harness.open_context() as context:
            get = partial(context.connections.kubernetes.get, "v1", namespace="chains")
            return get("Secret", "ethereum-jwt")["data"], get("Pod", "ethereum-0")["metadata"]["uid"]

    before = read_secret_and_pod_uid()
    harness.run(PlanRequest(rotate_jwt=True))
    assert all(then != now for then, now in zip(before, read_secret_and_pod_uid(), strict=True))
    harness.assert_matches_spec()


@DIRECT_MODE_ONLY
def test_worker_replaced(harness: ClusterHarness) -> None:
    with (
        harness.open_context() as context,
        context.connections.talos(harness.spec.machine("worker-3").address) as client,
    ):
        client.reset(graceful=False, reboot=True)
    harness.wait_for_drift("talos/worker-3-config")
    harness.run()
    harness.assert_matches_spec()


@DIRECT_MODE_ONLY
def test_running_node_removed_from_etcd(harness: ClusterHarness) -> None:
    with (
        harness.open_context() as context,
        context.connections.talos(harness.spec.machine("master-1").address) as client,
    ):
        (member,) = [
            item for item in client.etcd_member_list(query_local=True) if item.hostname == "master-2"
        ]
        client.etcd_remove_member(member.id)
    harness.wait_for_drift("talos/etcd-voters")
    harness.run(PlanRequest(repair_members=True))
    harness.assert_matches_spec()


def test_scale_to_five_and_back_with_one_lost(harness: ClusterHarness) -> None:
    harness.spec = with_extra_control_plane(harness.spec, "master-4", "master-5")
    harness.run()
    harness.assert_matches_spec()
    harness.run(PlanRequest(retire=("master-5",)))
    harness.spec = with_extra_control_plane(harness.spec, "master-4")
    terminate_instance(harness.spec, harness.target, "master-4")
    harness.run(PlanRequest(retire=("master-4",), lost=("master-4",)))
    harness.spec = with_extra_control_plane(harness.spec)
    harness.run()
    harness.assert_matches_spec()
    with observe_cluster(harness.spec, harness.target) as observed:
        assert observed.etcd is not None and (len(observed.etcd.voters), observed.etcd.unknown_members) == (
            3,
            (),
        )


def test_worker_retirement(harness: ClusterHarness) -> None:
    harness.run(PlanRequest(retire=("worker-4",)))
    harness.spec = replace(
        harness.spec, components=tuple(item for item in harness.spec.components if item.name != "worker-4")
    )
    harness.run()
    harness.assert_matches_spec()


@pytest.mark.parametrize("component", ["talos", "kubernetes"])
def test_ca_rotation(harness: ClusterHarness, component: Any) -> None:
    harness.run(PlanRequest(rotate_ca=component))
    harness.assert_matches_spec()


@pytest.mark.parametrize(("software", "version"), [("talos", "v1.13.9"), ("kubernetes", "v1.36.4")])
def test_upgrade(harness: ClusterHarness, software: Any, version: str) -> None:
    harness.spec = replace(harness.spec, versions=replace(harness.spec.versions, **{software: version}))
    harness.run(PlanRequest(upgrade=software))
    assert PlanRequest(upgrade=software).plan(harness.spec, harness.target).empty
    harness.run()
    harness.assert_matches_spec()


@pytest.mark.parametrize("source", ["survivor", "snapshot"])
def test_permanent_loss_of_two_control_plane_nodes(harness: ClusterHarness, source: str) -> None:
    lost = PlanRequest(recover="etcd", lost=("master-2", "master-3"))
    if source == "snapshot":
        (snapshot_name,) = [
            item.to_stored()["copy"]
            for item in harness.run(PlanRequest(save="etcd")).results().values()
            if "copy" in item.to_stored()
        ]
        lost = replace(lost, snapshot=Path(str(snapshot_name)))
    if harness.target.mode == "omni":
        with pytest.raises(CannotPlan, match="bootstrapSpec"):
            lost.plan(harness.spec, harness.target)
        return
    for name in lost.lost:
        terminate_instance(harness.spec, harness.target, name)
    harness.run(lost)
    replacement = start(APPLY.plan(harness.spec, harness.target), harness.spec, harness.target)
    assert replacement.wait() is Outcome.NEEDS_YOU, replacement.text
    harness.run(PlanRequest(recover="vault"))
    harness.run()
    harness.assert_matches_spec()


def test_destroy_leaves_nothing(harness: ClusterHarness) -> None:
    run = harness.run(PlanRequest(destroy=True))
    assert run.results()["verify/nothing-left"].to_stored()["holds"] is True
