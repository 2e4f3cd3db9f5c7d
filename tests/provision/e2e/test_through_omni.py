"""The life cycle of an Omni-managed cluster: bring-up during an Omni outage, maintenance and destroy.

The tests share one cluster and run in order.
"""

from __future__ import annotations

import threading
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from urllib.parse import urlsplit

import psutil
import pytest

from meshlab.commands.bringup.credentials import credentials
from meshlab.emulate import lifecycle
from meshlab.emulate.control import Control
from meshlab.incident.advise.watched import document
from meshlab.incident.collect.observe.connections import connect as watching
from meshlab.incident.rank.joined import explained
from meshlab.incident.watch import watch
from meshlab.live.kubernetes import connect
from meshlab.live.omni import resources as types
from meshlab.live.omni.reach import management_call
from meshlab.live.secret import Secret
from meshlab.live.target import Target
from meshlab.model import LiveError, State, Topology
from meshlab.model.components import MachineGroup
from meshlab.model.spec import load
from meshlab.parameters import Parameters
from meshlab.provision.bringup import destroy, drift, plan_bringup
from meshlab.provision.maintenance.reboot import plan_reboot
from meshlab.provision.maintenance.upgrade import plan_upgrade
from meshlab.provision.plan.plan import Action
from meshlab.provision.run.attach import start_or_attach
from meshlab.provision.state.connections import JOIN_TOKEN, TALOS_SECRETS
from meshlab.provision.state.records import Kind, Outcome
from meshlab.provision.systems.aws.instances import living
from meshlab.provision.systems.omni.calls import is_at
from meshlab.provision.systems.omni.joining import _token_name
from meshlab.provision.systems.session import opened
from meshlab.provision.systems.vault.operations import health
from support import needs
from support.clock import until
from support.e2e_cluster import kill_runner_at, moved_reference, start
from support.vault_servers import IMAGES

pytestmark = [pytest.mark.embedded, pytest.mark.long]
AWAY_S = 6.0


@pytest.fixture(scope="module")
def moved(tmp_path_factory: pytest.TempPathFactory) -> Topology:
    """The reference cluster, with two workers listed by name and the third selected by a machine class."""
    machine_class = MachineGroup(name="archive", technology="machine-class", machines=("worker-3",))
    spec = Path(moved_reference(tmp_path_factory.mktemp("spec")).origin)
    if needs.vendor("vault"):
        spec.write_text(spec.read_text().replace(IMAGES["bao"], IMAGES["vault"]))
    return load(spec).with_component(machine_class)


@pytest.fixture(scope="module")
def managed(moved: Topology, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Target]:
    """An emulated cluster whose on-premises machines boot from Omni media. Uses vendor binaries if installed."""
    state = tmp_path_factory.mktemp("managed") / "state"
    with needs.on_path(*needs.IN_CI):
        target = lifecycle.up(Path(moved.origin), state=state, mode="omni")
    # Three real API servers take minutes to start while other tests run.
    yield replace(target, patience=replace(target.patience, machine_running=900.0, kubernetes_api=900.0))
    lifecycle.down(state)


def test_the_cluster_comes_up_although_runner_and_omni_go_away_in_the_middle(
    moved: Topology, managed: Target
) -> None:
    plan = plan_bringup(moved, managed)
    assert plan.mode == "omni" and not any(step.system == "strongbox" for step in plan)
    assert urlsplit(managed.omni_endpoint).port < 32_768, "the kernel may give it away while Omni is gone"
    kill_runner_at(start(plan, moved, managed), "omni/join-token")
    assert plan_bringup(moved, managed).hash == plan.hash
    kill_runner_at(start_or_attach(plan, moved, managed), "omni/cluster")
    run = start_or_attach(plan, moved, managed)
    control = Control.of(managed.directory)
    for progress in run.follow():
        if (progress.step, progress.kind) == ("omni/cluster", Kind.RESULT):
            control.call("/fault", {"fault": "fail", "component": "omni"})
            threading.Timer(AWAY_S, control.call, ("/fault", {"fault": "heal", "component": "omni"})).start()
    assert run.wait() is Outcome.DONE, run.text
    checks = run.results()["verify/claims"]["claims"]
    assert isinstance(checks, list) and len(checks) >= 20
    assert all(check["holds"] for check in checks)


def test_it_runs_on_the_real_control_plane_and_vault(moved: Topology, managed: Target) -> None:
    programs = ("kube-apiserver", "kube-controller-manager", "kube-scheduler", "vault")
    paths = [Path(needs.required(name)).resolve() for name in programs]
    status = lifecycle.status(managed.directory)
    assert set(programs) <= {text.split()[0] for text in status["components"].values()}
    running = set()
    for process in status["processes"]:
        with suppress(psutil.NoSuchProcess):
            running.add(Path(psutil.Process(process["pid"]).exe()))
    assert running >= set(paths)


def test_the_join_token_is_worth_nothing_and_no_key_of_the_cluster_is_ours(
    moved: Topology, managed: Target
) -> None:
    with opened(managed, moved.name) as context:
        token = context.strongbox.need(JOIN_TOKEN).reveal_text()
        assert TALOS_SECRETS not in context.strongbox
        name = _token_name(moved.name, context.ownership.owner_id())
        with context.connections.omni() as omni:
            created = [item for item in omni.resources(types.JOIN_TOKEN) if item.spec.name == name]
    assert token in [item.id for item in created]
    assert all(item.spec.revoked for item in created), "also the one whose runner was killed"
    for path in managed.cluster_directory(moved.name).rglob("*"):
        if path.is_file():
            assert token.encode() not in path.read_bytes(), path


def test_the_cluster_is_watched_and_used_through_omni(
    moved: Topology, managed: Target, tmp_path: Path
) -> None:
    with (
        opened(managed, moved.name) as context,
        watching(moved, managed, context.strongbox, omni=management_call(managed)) as monitor,
    ):
        results = {(probe.kind, probe.component): probe.ask() for probe in monitor.probes()}
    assert len(results) == 6 + 6 + 3 + 2 + 3 + 3 + 1 + 3 + 3, (
        "machines, mesh, etcd, API and Nodes, Vault, chains, Omni, disks, large packets"
    )
    assert (results["width", "worker-1"], "nvme0n1" in results["disks", "worker-1"]["disks"]) == (
        {"large": True},
        True,
    )
    assert results["kubernetes-api", "kubernetes-api"] == {"endpoint": "omni"}
    credentials(Path(moved.origin), str(managed.directory / "target.json"), tmp_path)
    with connect(Secret((tmp_path / "kubeconfig").read_text(), name="kubeconfig")) as api:
        assert len(api.list("v1", "Node")) == 6


@pytest.mark.nightly
def test_a_machine_that_only_omni_does_not_reach_is_not_taken_for_lost(
    moved: Topology, managed: Target, tmp_path: Path
) -> None:
    control = Control.of(managed.directory)
    injected = []

    def inject_once(seconds: float, *_: object) -> None:
        if seconds > 5.0 and not injected:
            injected.append(control.call("/fault", {"fault": "unlink", "component": "worker-1"}))

    try:
        incident = watch(moved, managed, tmp_path, seconds=60.0, interval_s=1.0, progress=inject_once)
    finally:
        control.call("/fault", {"fault": "heal"})
    until(lambda: plan_bringup(moved, managed).empty, "Omni to reach the machine again", 120.0, pause_s=1.0)
    diagnosis = document(explained(incident, parameters=Parameters.embedded()), incident.timeline, moved)
    assert (diagnosis["causes"][0]["kind"], diagnosis["causes"][0]["components"]) == (
        "omni-link",
        ["worker-1"],
    )


@pytest.mark.nightly
def test_what_somebody_changes_in_omni_is_a_drift(moved: Topology, managed: Target) -> None:
    assert plan_bringup(moved, managed).empty
    with opened(managed, moved.name) as context, context.connections.omni() as omni:
        patch = next(item for item in omni.resources(types.CONFIG_PATCH) if "zone: dc-1" in item.spec.data)
        before = patch.spec.data
        patch.spec.data = before.replace("zone: dc-1", "zone: dc-2")
        omni.update(patch, patch.spec)
        report = drift(moved, managed)
        (difference,) = [item for item in report.differences if item.step == "omni/cluster"]
        assert difference.text.startswith(f"ConfigPatches {patch.id} ") and ": meshlab@" in difference.text
        assert "changed it at 20" in difference.text
        edits = plan_bringup(moved, managed).edits["omni/cluster"]
        assert [(edit.there, edit.wanted) for edit in edits] == [("dc-2", "dc-1")]
        current = omni.get(types.CONFIG_PATCH, patch.id)
        current.spec.data = before
        omni.update(current, current.spec)


@pytest.mark.nightly
def test_a_master_whose_instance_is_gone_is_replaced(moved: Topology, managed: Target) -> None:
    address = moved.machine("master-3").address
    with opened(managed, moved.name) as context:
        aws = context.connections.aws.client("ec2")
        instance_ids = [living(context)[address]]
        aws.modify_instance_attribute(InstanceId=instance_ids[0], DisableApiTermination={"Value": False})
        aws.terminate_instances(InstanceIds=instance_ids)
        aws.get_waiter("instance_terminated").wait(InstanceIds=instance_ids, WaiterConfig={"Delay": 1})
    plan = plan_bringup(moved, managed)
    created = [step for step in plan if plan.actions[step.id] is Action.CREATE]
    assert "aws/master-3" in [step.id for step in created], "a new instance"
    assert not any(step.irreversible for step in created), "nothing is founded again"
    run = start(plan, moved, managed)
    assert run.wait() is Outcome.DONE, run.text
    with opened(managed, moved.name) as context, context.connections.omni() as omni:
        current = [item for item in omni.machines() if is_at(item, address)]
        assert [item.spec.connected for item in current] == [True], "the one that is gone is forgotten"
        tokens = [
            item.spec
            for item in omni.resources(types.JOIN_TOKEN)
            if item.spec.name.startswith(_token_name(moved.name, ""))
        ]
    assert tokens and all(item.revoked for item in tokens)


@pytest.mark.nightly
def test_a_master_is_rebooted_through_omni(moved: Topology, managed: Target) -> None:
    plan = plan_reboot(moved, managed, ["master-2"])
    assert plan.mode == "omni"
    run = start(plan, moved, managed)
    log = managed.directory / "supervisor.log"
    assert run.wait() is Outcome.DONE, f"{run.text}\n{log.read_text()[-5_000:]}"
    assert State.BOOTING in [interval.state for interval in run.timeline().of("master-2")]


def sealed_at_once(target: Target, cluster: str, over: threading.Event, most: list[int]) -> None:
    """Record the number of sealed Vault pods at each poll. Unreachable pods are not counted."""
    with opened(target, cluster) as context:
        while not over.wait(0.2):
            sealed = 0
            for pod in ("vault-0", "vault-1", "vault-2"):
                with suppress(LiveError):
                    sealed += health(context, pod).sealed
            most.append(sealed)


@pytest.mark.nightly
def test_omni_upgrades_talos_and_never_finds_a_second_vault_pod_sealed(
    moved: Topology, managed: Target
) -> None:
    """Vault's disruption budget blocks the next drain, even while the runner is dead."""
    newer = replace(moved, versions=replace(moved.versions, talos="v1.13.10"))
    plan = plan_upgrade(newer, managed, "talos")
    assert plan.mode == "omni"
    stop = threading.Event()
    sealed_counts = [0]
    watch = threading.Thread(target=sealed_at_once, args=(managed, moved.name, stop, sealed_counts))
    watch.start()
    try:
        kill_runner_at(start(plan, newer, managed), "vault/kept-unsealed")
        assert plan_upgrade(newer, managed, "talos").hash == plan.hash
        run = start_or_attach(plan, newer, managed)
        assert run.wait() is Outcome.DONE, run.text
    finally:
        stop.set()
        watch.join()
    assert max(sealed_counts) == 1, "each came back sealed, and was unsealed before the next one went"
    assert run.results()["vault/voters-after"]["voters"]
    timeline = run.timeline()
    downtime = run.results()["omni/talos-upgraded"]["away"]
    assert isinstance(downtime, dict)
    assert all(State.BOOTING in [interval.state for interval in timeline.of(name)] for name in downtime)
    assert plan_upgrade(newer, managed, "talos").empty


@pytest.mark.nightly
def test_omni_upgrades_kubernetes_program_after_program(moved: Topology, managed: Target) -> None:
    newer = replace(moved, versions=replace(moved.versions, talos="v1.13.10", kubernetes="v1.36.4"))
    run = start(plan_upgrade(newer, managed, "kubernetes"), newer, managed)
    assert run.wait() is Outcome.DONE, run.text
    assert plan_upgrade(newer, managed, "kubernetes").empty


def test_destroy_gives_the_cluster_up_and_leaves_nothing(moved: Topology, managed: Target) -> None:
    plan = destroy(moved, managed)
    assert plan.mode == "omni"
    run = start(plan, moved, managed)
    assert run.wait() is Outcome.DONE, run.text
    assert run.results()["verify/nothing-left"]["holds"] is True
    with opened(managed, moved.name) as context, context.connections.omni() as omni:
        assert omni.resources(types.CLUSTER) == []
        remaining = {machine.spec.network.hostname for machine in omni.machines()}
        assert len(remaining) == len(moved.workers), "racked machines stay joined, free for another cluster"
