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

from meshlab.commands.bringup.asked import Asked
from meshlab.emulate import lifecycle
from meshlab.emulate.control import Control
from meshlab.live.target import Target
from meshlab.model import LiveError, MeshlabError, Topology
from meshlab.model.spec import dump, load
from meshlab.provision.bringup import Drift, drift
from meshlab.provision.guard.rule import Refused
from meshlab.provision.maintenance.reboot import rebooted
from meshlab.provision.observed_state import situation_of
from meshlab.provision.plan.draft import CannotPlan
from meshlab.provision.plan.plan import Plan
from meshlab.provision.run.attach import Attached
from meshlab.provision.state.records import Outcome
from meshlab.provision.systems.aws.calls import ours
from meshlab.provision.systems.aws.instances import living
from meshlab.provision.systems.context import Context
from meshlab.provision.systems.session import opened
from meshlab.provision.systems.vault.operations import active, health
from support.clock import until
from support.e2e_cluster import (
    MOMENTS,
    WHOLE_MATRIX,
    carried_through_kills,
    moved_reference,
    spare_the_waits,
    start,
)

pytestmark = [pytest.mark.embedded, pytest.mark.long, pytest.mark.nightly, pytest.mark.timeout(3600)]
PODS = ["vault-0", "vault-1", "vault-2"]
APPLY = Asked()
DIRECTLY = pytest.mark.parametrize("running", ["direct"], indirect=True, scope="module")
"""For faults that cannot be injected through Omni."""


@dataclass
class Day:
    """A running emulated cluster and its current spec."""

    spec: Topology
    target: Target
    runner: tuple[str, str] = ("", "")

    @contextmanager
    def by_hand(self) -> Iterator[Context]:
        with opened(self.target, self.spec.name) as context:
            yield context

    def fault(self, fault: str, component: str) -> None:
        Control.of(self.target.directory).call("/fault", {"fault": fault, "component": component})

    @contextmanager
    def weather(self) -> Iterator[None]:
        """Inject random API faults during the block, but only when the full crash matrix is selected."""
        control = Control.of(self.target.directory)
        test_name = os.environ["PYTEST_CURRENT_TEST"]
        control.call(
            "/fault", {"fault": "weather", "seed": crc32(test_name.encode()) if WHOLE_MATRIX else None}
        )
        try:
            yield
        finally:
            control.call("/fault", {"fault": "weather"})

    def end_instance(self, name: str) -> None:
        with self.by_hand() as context:
            ec2 = context.connections.aws.client("ec2")
            instance_id = living(context)[self.spec.machine(name).address]
            ec2.modify_instance_attribute(InstanceId=instance_id, DisableApiTermination={"Value": False})
            ec2.terminate_instances(InstanceIds=[instance_id])
            ec2.get_waiter("instance_terminated").wait(InstanceIds=[instance_id], WaiterConfig={"Delay": 1})

    def shows(self, step: str) -> None:
        until(
            lambda: step in [item.step for item in drift(self.spec, self.target).differences],
            f"a drift of {step}",
        )

    def do(self, asked: Asked = APPLY) -> Attached:
        """Run a request. API faults can hide a voter and make the guard refuse to start, so that is retried."""
        for _ in range(3 if WHOLE_MATRIX else 0):
            try:
                return self._carry(asked)
            except Refused as refused:
                print(f"given again after: {refused}")
        return self._carry(asked)

    def _carry(self, asked: Asked) -> Attached:
        """Wait until the request can be planned, then run it, resuming whenever the runner is killed."""
        refusals: list[MeshlabError] = []
        plans: list[Plan] = []
        make_plan = partial(asked.plan, self.spec, self.target)

        def try_plan() -> bool:
            try:
                plans.append(make_plan())
            except (CannotPlan, LiveError) as error:  # Raft takes a moment to notice lost members
                refusals[:] = [error]
            return bool(plans)

        try:
            with self.weather():
                until(try_plan, "a plan")
        except AssertionError:
            raise refusals[0] from None
        kill_markers = Path(tempfile.mkdtemp(dir=self.target.directory.parent))
        spared = spare_the_waits(plans[0], kill_markers)
        with self.weather(), pytest.MonkeyPatch.context() as patched:
            patched.setenv("MESHLAB_TEST_KILL_EACH", MOMENTS)
            patched.setenv("MESHLAB_TEST_KILL_MARK", str(kill_markers))
            run = carried_through_kills(
                plans[0], self.spec, self.target, self.runner, kill_markers, make_plan
            )
        kills = len(list(kill_markers.iterdir())) - spared
        print(f"{kills} kills in {run.plan.name} ({self.target.mode or 'direct'})")
        return run

    def whole(self) -> None:
        """Assert that there is no drift, and exactly one instance per control-plane node."""
        reports: list[Drift] = []
        with suppress(AssertionError):
            until(lambda: reports.append(drift(self.spec, self.target)) or not reports[-1], "no drift")
        assert not reports[-1], reports[-1]
        with self.by_hand() as context:
            instances = [item for item in ours(context, "instance") if item.state != "terminated"]
        assert len(instances) == len(self.spec.control_plane)


def with_masters(spec: Topology, *names: str) -> Topology:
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
def running(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Day]:
    """A cluster on the previous Talos patch release, with an extra worker that hosts no workload."""
    folder = tmp_path_factory.mktemp(request.param)
    path = Path(moved_reference(folder).origin)
    text = path.read_text().replace("v1.13.9", "v1.13.8")
    last = load(path).machine("worker-3").address
    path.write_text(
        text.replace("\nlinks:", f"  - {{<<: *worker, name: worker-4, address: {last}1}}\n\nlinks:", 1)
    )
    spec = load(path)
    possible = folder / "possible.yaml"
    # The emulated cloud can boot only the machines in its spec.
    possible.write_text(dump(with_masters(spec, "master-4", "master-5")))
    cluster_harness = Day(spec, lifecycle.up(possible, state=folder / "state", mode=request.param))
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
def day(running: Day, fake_runner: tuple[str, str]) -> Day:
    running.runner = fake_runner
    return running


def sealed(day: Day, pod: str) -> bool:
    with day.by_hand() as context, suppress(LiveError):
        return health(context, pod).sealed
    return False


def test_a_master_that_lost_its_power_comes_back_sealed(day: Day) -> None:
    day.fault("fail", "master-2")
    day.fault("heal", "master-2")
    until(lambda: any(sealed(day, pod) for pod in PODS), "a sealed pod")
    day.do()
    day.whole()


def test_all_pods_of_vault_are_sealed_at_once(day: Day) -> None:
    with day.by_hand() as context:
        for pod in PODS:
            context.connections.kubernetes.delete("v1", "Pod", pod, "vault")
    until(lambda: all(sealed(day, pod) for pod in PODS), "all to be sealed")
    day.do()
    day.whole()


def test_a_peer_of_vault_loses_its_disk(day: Day) -> None:
    day.fault("lose-disk", "master-3")
    until(lambda: any(sealed(day, pod) for pod in PODS), "an empty pod")
    day.do()
    day.whole()


def test_a_chain_node_loses_its_disk(day: Day) -> None:
    day.fault("lose-disk", "worker-2")
    day.do()
    day.whole()


def test_a_master_is_stopped_at_the_console(day: Day) -> None:
    with day.by_hand() as context:
        ec2 = context.connections.aws.client("ec2")
        instance_ids = [living(context)[day.spec.machine("master-1").address]]
        ec2.stop_instances(InstanceIds=instance_ids)
        ec2.get_waiter("instance_stopped").wait(InstanceIds=instance_ids, WaiterConfig={"Delay": 1})
    day.do()
    day.whole()


def test_a_masters_instance_is_gone(day: Day) -> None:
    day.end_instance("master-3")
    day.do()
    day.whole()


def test_a_rule_of_the_firewall_is_taken_away(day: Day) -> None:
    with day.by_hand() as context:
        ec2, (group,) = context.connections.aws.client("ec2"), ours(context, "security-group")
        rules = ec2.describe_security_groups(GroupIds=[group.id])["SecurityGroups"][0]["IpPermissions"]
        overlay = [rule for rule in rules if rule.get("FromPort") == 4789]
        ec2.revoke_security_group_ingress(GroupId=group.id, IpPermissions=overlay)
    day.shows("aws/security-group")
    day.do()
    day.whole()


def test_a_chains_statefulset_is_scaled_down_and_another_deleted(day: Day) -> None:
    with day.by_hand() as context:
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
            item.text for item in drift(day.spec, day.target).differences if "solana-statefulset" in item.step
        ]
        assert "by kubectl at 20" in messages[0]
        context.connections.kubernetes.delete("apps/v1", "StatefulSet", "tron", "chains")
    day.shows("kubernetes/tron-statefulset")
    day.do()
    day.whole()


def test_a_node_is_deleted(day: Day) -> None:
    with day.by_hand() as context:
        context.connections.kubernetes.delete("v1", "Node", "worker-4")
    day.do(Asked(reboot=("worker-4",)))
    day.whole()


def test_a_masters_disk_is_nearly_full(day: Day) -> None:
    node = day.spec.machine("master-2")
    filler = day.target.directory / "machines/master-2/EPHEMERAL/filler"
    with filler.open("wb") as sparse_file:
        sparse_file.truncate(int(node.disks[0].size * 0.8))
    wipe_request = Asked(make_room="master-2")
    if day.target.mode == "omni":
        with pytest.raises(CannotPlan, match="--retire master-2"):
            wipe_request.plan(day.spec, day.target)
        filler.unlink()
        return
    day.do(wipe_request)
    assert not filler.exists()
    with pytest.raises(CannotPlan, match="fullest volume on master-2"):
        wipe_request.plan(day.spec, day.target)
    day.whole()


def test_two_clocks_are_off(day: Day) -> None:
    for name, seconds in (("master-1", 573.0), ("worker-4", -8000.0)):
        Control.of(day.target.directory).call(
            "/fault", {"fault": "skew", "component": name, "seconds": seconds}
        )
    assert rebooted(day.do(Asked(mend_clocks=True)).plan) == ["master-1", "worker-4"]
    with pytest.raises(CannotPlan, match="nothing to fix"):
        Asked(mend_clocks=True).plan(day.spec, day.target)
    day.whole()


def test_a_masters_disk_is_made_larger(day: Day) -> None:
    node = day.spec.machine("master-2")
    larger = replace(node.disks[0], size=2 * node.disks[0].size)
    day.spec = day.spec.with_component(replace(node, disks=(larger,)))
    day.do()
    day.whole()


def test_etcd_is_full(day: Day) -> None:
    day.fault("fill", "etcd")
    day.do(Asked(defragment=True))
    day.whole()


def test_what_vault_held_is_deleted(day: Day) -> None:
    def list_policies(change: Callable[[Any], object] = lambda _: None) -> Any:
        with day.by_hand() as context, active(context, PODS) as client:
            change(client)
            return client.policies()

    list_policies(lambda client: client.write_policy("kept", 'path "a" { capabilities = ["read"] }'))
    snapshot_name = day.do(Asked(save="vault")).results()["vault/save"]["copy"]
    assert "kept" not in list_policies(lambda client: client.answer("DELETE", "sys/policies/acl/kept"))
    day.do(Asked(recover="vault", snapshot=Path(str(snapshot_name))))
    assert "kept" in list_policies()
    day.whole()


def test_a_share_of_vault_was_seen(day: Day) -> None:
    day.do(Asked(rekey="2/4"))
    day.do(Asked(reboot=("master-1",)))  # proves that the new shares unseal Vault
    day.whole()


def test_ethereums_secret_was_seen(day: Day) -> None:
    def read_secret_and_pod_uid() -> tuple[object, object]:
        with day.by_hand() as context:
            get = partial(context.connections.kubernetes.get, "v1", namespace="chains")
            return get("Secret", "ethereum-jwt")["data"], get("Pod", "ethereum-0")["metadata"]["uid"]

    before = read_secret_and_pod_uid()
    day.do(Asked(rotate_jwt=True))
    assert all(then != now for then, now in zip(before, read_secret_and_pod_uid(), strict=True))
    day.whole()


@DIRECTLY
def test_a_worker_is_another_machine_now(day: Day) -> None:
    with day.by_hand() as context, context.connections.talos(day.spec.machine("worker-3").address) as client:
        client.reset(graceful=False, reboot=True)
    day.shows("talos/worker-3-config")
    day.do()
    day.whole()


@DIRECTLY
def test_a_master_is_removed_from_etcd_while_it_runs(day: Day) -> None:
    with day.by_hand() as context, context.connections.talos(day.spec.machine("master-1").address) as client:
        (member,) = [
            item for item in client.etcd_member_list(query_local=True) if item.hostname == "master-2"
        ]
        client.etcd_remove_member(member.id)
    day.shows("talos/etcd-voters")
    day.do(Asked(mend_members=True))
    day.whole()


def test_three_masters_become_five_and_three_again_although_one_is_lost(day: Day) -> None:
    day.spec = with_masters(day.spec, "master-4", "master-5")
    day.do()
    day.whole()
    day.do(Asked(retire=("master-5",)))
    day.spec = with_masters(day.spec, "master-4")
    day.end_instance("master-4")
    day.do(Asked(retire=("master-4",), lost=("master-4",)))
    day.spec = with_masters(day.spec)
    day.do()
    day.whole()
    with situation_of(day.spec, day.target) as observed:
        assert observed.etcd is not None and (len(observed.etcd.voters), observed.etcd.strangers) == (3, ())


def test_a_worker_leaves(day: Day) -> None:
    day.do(Asked(retire=("worker-4",)))
    day.spec = replace(
        day.spec, components=tuple(item for item in day.spec.components if item.name != "worker-4")
    )
    day.do()
    day.whole()


@pytest.mark.parametrize("component", ["talos", "kubernetes"])
def test_credentials_got_into_wrong_hands(day: Day, component: Any) -> None:
    day.do(Asked(rotate_ca=component))
    day.whole()


@pytest.mark.parametrize(("software", "version"), [("talos", "v1.13.9"), ("kubernetes", "v1.36.4")])
def test_an_upgrade(day: Day, software: Any, version: str) -> None:
    day.spec = replace(day.spec, versions=replace(day.spec.versions, **{software: version}))
    day.do(Asked(upgrade=software))
    assert Asked(upgrade=software).plan(day.spec, day.target).empty
    day.do()
    day.whole()


@pytest.mark.parametrize("source", ["survivor", "snapshot"])
def test_two_masters_are_gone_for_good(day: Day, source: str) -> None:
    lost = Asked(recover="etcd", lost=("master-2", "master-3"))
    if source == "snapshot":
        (snapshot_name,) = [
            item["copy"] for item in day.do(Asked(save="etcd")).results().values() if "copy" in item
        ]
        lost = replace(lost, snapshot=Path(str(snapshot_name)))
    if day.target.mode == "omni":
        with pytest.raises(CannotPlan, match="bootstrapSpec"):
            lost.plan(day.spec, day.target)
        return
    for name in lost.lost:
        day.end_instance(name)
    day.do(lost)
    waiting = start(APPLY.plan(day.spec, day.target), day.spec, day.target)

    def has_two_empty_pods() -> bool:
        with situation_of(day.spec, day.target) as observed:
            return sorted(observed.vault(PODS).values()) == ["empty", "empty", "has data"]

    until(has_two_empty_pods, "new masters")
    waiting.end()
    day.do(Asked(recover="vault"))
    day.do()
    day.whole()


def test_destroy_leaves_nothing(day: Day) -> None:
    run = day.do(Asked(destroy=True))
    assert run.results()["verify/nothing-left"]["holds"] is True
