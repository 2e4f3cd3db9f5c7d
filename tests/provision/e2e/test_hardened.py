"""The life cycle of the hardened cluster in Omni mode: bring-up during an Omni outage, a chain upgrade and destroy.

The tests share one cluster and run in order.
"""

from __future__ import annotations

import threading
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from random import Random
from urllib.parse import urlsplit

import psutil
import pytest

import meshlab
from meshlab.commands.bringup.credentials import credentials
from meshlab.emulate import lifecycle
from meshlab.emulate.control import SupervisorClient
from meshlab.incident.collect.observe.connections import connect as watching
from meshlab.incident.collect.observe.probes import NoResponseError
from meshlab.live.kubernetes import connect
from meshlab.live.omni import resources as types
from meshlab.live.omni.accounts import create_omni_probe
from meshlab.live.secret import Secret
from meshlab.live.target import Target
from meshlab.model import Topology
from meshlab.model.spec import load
from meshlab.provision.bringup import destroy, plan_bringup
from meshlab.provision.run.attach import start_or_attach
from meshlab.provision.state.connections import JOIN_TOKEN, TALOS_SECRETS
from meshlab.provision.state.records import Outcome, RecordKind
from meshlab.provision.systems.omni.joining import _token_name
from meshlab.provision.systems.session import open_context
from support import needs
from support.addresses import network
from support.chain_edits import Lab, check_edit
from support.clock import retry_timeouts
from support.e2e_cluster import kill_runner_at, start, write_isolated_hardened

pytestmark = [pytest.mark.embedded, pytest.mark.long]
OMNI_OUTAGE_S = 6.0
SPARE = "worker-7"
OLD_TRON, NEW_TRON = (f"tronprotocol/java-tron:GreatVoyage-v{version}" for version in ("4.8.2.4", "4.8.3"))


@pytest.fixture(scope="module")
def topology(tmp_path_factory: pytest.TempPathFactory) -> Topology:
    """The hardened cluster with an earlier java-tron, and a spare worker."""
    spec = write_isolated_hardened(tmp_path_factory.mktemp("spec") / "cluster.yaml")
    text = spec.read_text()
    for old, new in {
        NEW_TRON: OLD_TRON,
        "\n\n# Latency": f"\n  - {{<<: *tron-worker, name: {SPARE}, address: {network(7)}.0.17}}\n\n# Latency",
        "worker-5, worker-6]": f"worker-5, worker-6, {SPARE}]",
    }.items():
        assert old in text
        text = text.replace(old, new)
    spec.write_text(text)
    return load(spec)


@pytest.fixture(scope="module")
def omni_target(topology: Topology, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Target]:
    """An emulated cluster whose on-premises machines boot from Omni media. Uses vendor binaries if installed."""
    state = tmp_path_factory.mktemp("managed") / "state"
    with needs.on_path(*needs.IN_CI):
        target = lifecycle.up(Path(topology.origin), state=state, mode="omni")
    # Three real API servers take minutes to start while other tests run.
    yield replace(target, timeouts=replace(target.timeouts, machine_running=900.0, kubernetes_api=900.0))
    lifecycle.down(state)


@pytest.fixture(scope="module")
def lab(topology: Topology, omni_target: Target) -> Iterator[Lab]:
    with Lab(meshlab.load(topology.origin).bind(omni_target), omni_target.directory).watching() as lab:
        yield lab


def test_bring_up_survives_runner_kills_and_omni_outage(topology: Topology, omni_target: Target) -> None:
    plan = plan_bringup(topology, omni_target)
    assert plan.mode == "omni" and not any(step.system == "strongbox" for step in plan)
    assert urlsplit(omni_target.omni_endpoint).port < 32_768, "the kernel may give it away while Omni is gone"
    kill_runner_at(start(plan, topology, omni_target), "omni/join-token")
    assert plan_bringup(topology, omni_target).hash == plan.hash
    kill_runner_at(start_or_attach(plan, topology, omni_target), "omni/cluster")
    run = start_or_attach(plan, topology, omni_target)
    control = SupervisorClient.load(omni_target.directory)
    for progress in run.follow():
        if (progress.step, progress.kind) == ("omni/cluster", RecordKind.RESULT):
            control.call("/fault", {"fault": "fail", "component": "omni"})
            threading.Timer(
                OMNI_OUTAGE_S, control.call, ("/fault", {"fault": "heal", "component": "omni"})
            ).start()
    assert run.wait() is Outcome.DONE, run.text
    checks = run.results()["verify/claims"].to_stored()["claims"]
    assert isinstance(checks, list) and len(checks) >= 20
    assert all(check["holds"] for check in checks)


def test_vendor_binaries_are_running(topology: Topology, omni_target: Target) -> None:
    programs = ("kube-apiserver", "kube-controller-manager", "kube-scheduler", "vault")
    paths = [Path(needs.require_program(name)).resolve() for name in programs]
    status = lifecycle.status(omni_target.directory)
    assert set(programs) <= {text.split()[0] for text in status["components"].values()}
    running = set()
    for process in status["processes"]:
        with suppress(psutil.NoSuchProcess):
            running.add(Path(psutil.Process(process["pid"]).exe()))
    assert running >= set(paths)


def test_join_token_is_revoked_and_no_ca_key_is_stored(topology: Topology, omni_target: Target) -> None:
    with open_context(omni_target, topology.name) as context:
        token = context.secret_store.require(JOIN_TOKEN).reveal_text()
        assert TALOS_SECRETS not in context.secret_store
        name = _token_name(topology.name, context.ownership.owner_id())
        with context.connections.omni() as omni:
            created = [item for item in omni.resources(types.JOIN_TOKEN) if item.spec.name == name]
    assert token in [item.id for item in created]
    assert all(item.spec.revoked for item in created), "also the one whose runner was killed"
    for path in omni_target.cluster_directory(topology.name).rglob("*"):
        if path.is_file():
            assert token.encode() not in path.read_bytes(), path


def wait_for_response(probe):
    """Repeat a probe that times out, as a watch does."""

    def ask():
        try:
            return probe.ask()
        except NoResponseError as error:
            return error

    return retry_timeouts(ask, lambda result: isinstance(result, NoResponseError))


def test_monitoring_and_kubeconfig_work_through_omni(
    topology: Topology, omni_target: Target, tmp_path: Path
) -> None:
    with (
        open_context(omni_target, topology.name) as context,
        watching(topology, omni_target, context.secret_store, omni=create_omni_probe(omni_target)) as monitor,
    ):
        results = {
            (probe.kind, probe.component): wait_for_response(probe) for probe in monitor.build_probes()
        }
    probed = {kind: {name for other, name in results if other == kind} for kind, _ in results}
    assert probed["mesh"] == {machine.name for machine in topology.machines}
    assert probed["etcd"] == probed["vault"] == {machine.name for machine in topology.control_plane}
    assert probed["disks"] == probed["width"] | {SPARE} == {machine.name for machine in topology.workers}
    assert (len(probed["chain"]), probed["management"]) == (6, {"management"})
    assert (results["width", "worker-1"], "nvme0n1" in results["disks", "worker-1"]["disks"]) == (
        {"large": True},
        True,
    )
    assert results["kubernetes-api", "kubernetes-api"] == {"endpoint": "omni"}
    credentials(Path(topology.origin), str(omni_target.directory / "target.json"), tmp_path)
    with connect(Secret((tmp_path / "kubeconfig").read_text(), name="kubeconfig")) as api:
        assert len(api.list("v1", "Node")) == len(topology.machines)


def test_an_upgrade_with_a_move_keeps_a_replica_ready(lab: Lab) -> None:
    move = {"machines": ["worker-3", SPARE], "replica_names": {"worker-3": "tron-0"}}
    check_edit(lab, lab.live.update("tron", image=NEW_TRON, **move), Random(0), kills=True)
    assert all(services["tron"] for services in lab.watcher.history)
    assert [pod.spec.containers[0].image for pod in lab.watcher.list_pods().values()] == [NEW_TRON] * 2


def test_destroy_leaves_nothing(topology: Topology, omni_target: Target) -> None:
    plan = destroy(topology, omni_target)
    assert plan.mode == "omni"
    run = start(plan, topology, omni_target)
    assert run.wait() is Outcome.DONE, run.text
    assert run.results()["verify/nothing-left"].to_stored()["holds"] is True
    with open_context(omni_target, topology.name) as context, context.connections.omni() as omni:
        assert omni.resources(types.CLUSTER) == []
        remaining = {machine.spec.network.hostname for machine in omni.machines()}
        assert len(remaining) == len(topology.workers), (
            "racked machines stay joined, free for another cluster"
        )
