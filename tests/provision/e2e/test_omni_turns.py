"""`hardened` on the emulated Omni gets shared settings and upgrades one machine at a time, and its chains stay up.

The tests share one cluster and run in order. Each kills its runner in a worker's turn, and then resumes the run.
"""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager
from dataclasses import replace
from threading import Event

import pytest

import meshlab
from meshlab.emulate import lifecycle
from meshlab.live.omni import resources as types
from meshlab.provision.run.attach import start_or_attach
from meshlab.provision.state.records import Outcome
from meshlab.provision.systems.omni.upgrading import STAGE_RUNNING
from meshlab.provision.systems.session import open_context
from support.chain_edits import Lab, Watcher
from support.clock import until
from support.e2e_cluster import kill_runner_at, plan_completely, start, write_isolated_hardened
from support.exports import with_versions

pytestmark = [pytest.mark.embedded, pytest.mark.long, pytest.mark.nightly, pytest.mark.timeout(2400)]

ROLES = ("solana", "ethereum", "tron")
LATER_WORKERS = {f"worker-{number}" for number in range(3, 7)}
EARLIER = {"talos": "v1.14.7", "kubernetes": "v1.36.3"}


class Site:
    """The running cluster. `design` is the spec that it runs."""

    def __init__(self, design, target, omni, watchers):
        self.design, self.target, self.omni, self.watchers = design, target, omni, watchers
        self.names = {machine.id: machine.spec.network.hostname for machine in omni.machines()}

    def read(self, kind):
        return {self.names[item.id]: item for item in self.omni.resources(kind)}

    def read_config_hashes(self):
        statuses = self.read(types.CONFIG_STATUS)
        return {name: item.spec.cluster_machine_config_sha256 for name, item in statuses.items()}

    def list_locked(self):
        nodes = self.read(types.MACHINE_SET_NODE)
        return {name for name, node in nodes.items() if types.ANNOTATION_LOCKED in node.annotations}

    def _count_most_stopped(self, stop):
        most = 0
        while not stop.wait(0.2):
            statuses = self.read(types.CLUSTER_MACHINE_STATUS).values()
            most = max(most, sum(item.spec.stage != STAGE_RUNNING for item in statuses))
        return most

    @contextmanager
    def interrupt(self, design, step, **request):
        """Apply a design. The block runs while its runner is dead at `step`."""
        for watcher in self.watchers:
            until(lambda w=watcher: len(w.ready) == 2 and w.is_current(), watcher.role, pause_s=0.5)
            watcher.begin()
        live = design.bind(self.target)
        plan = plan_completely(live, **request).plan
        stop = Event()
        with ThreadPoolExecutor() as pool, ExitStack() as stack:
            stack.callback(stop.set)
            most_stopped = pool.submit(self._count_most_stopped, stop)
            kill_runner_at(start(plan, design.topology, self.target), step)
            yield
            run = start_or_attach(plan, design.topology, self.target)
            assert run.wait() is Outcome.DONE, run.text
        assert most_stopped.result() <= 1 and not self.list_locked()
        for watcher in self.watchers:
            assert watcher.error is None and not watcher.list_erased()
            assert all(services[watcher.role] for services in watcher.history), watcher.role
        assert plan_completely(live, **request).empty
        self.design = design


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    folder = tmp_path_factory.mktemp("turns")
    spec, state, kubeconfig = folder / "cluster.yaml", folder / "emulator", folder / "kubeconfig"
    with_versions(meshlab.load(write_isolated_hardened(folder / "hardened.yaml")), **EARLIER).save(spec)
    design = meshlab.load(spec)
    with ExitStack() as stack:
        target = lifecycle.up(spec, state=state, mode="omni")
        stack.callback(lifecycle.down, state)
        target = replace(target, timeouts=replace(target.timeouts, machine_running=900.0))
        plan = design.bind(target).plan()
        assert plan.apply(plan.approval, progress=False).state == "done"
        Lab(design.bind(target), target.directory).emulate("kubeconfig", "--output", kubeconfig)
        # Their API server restarts in master-1's turn. A worker that stopped meanwhile would be a second machine.
        watchers = [
            stack.enter_context(closing(Watcher(kubeconfig, target.directory, role, reconnects=True)))
            for role in ROLES
        ]
        context = stack.enter_context(open_context(target, design.name))
        yield Site(design, target, stack.enter_context(context.connections.omni()), watchers)


def test_shared_settings_reach_one_machine_at_a_time(site):
    spec = site.design.to_dict()
    spec["networks"]["time-servers"] = ["time.example.com"]
    spec["patches"] = [*spec.get("patches", ()), {"machine": {"env": {"GOGC": "90"}}}]  # It needs a reboot.
    before = site.read_config_hashes()
    with site.interrupt(meshlab.load(spec), "omni/worker-2-config"):
        unchanged = {name for name, digest in site.read_config_hashes().items() if digest == before[name]}
        assert unchanged - {"worker-2"} == LATER_WORKERS
    assert not site.read_config_hashes().items() & before.items()


def test_a_talos_upgrade_keeps_the_later_workers_locked(site):
    with site.interrupt(
        with_versions(site.design, talos="v1.14.9"), "omni/upgrade-worker-2", upgrade="talos"
    ):
        machines = site.read(types.MACHINE_STATUS)
        outdated = {name for name, item in machines.items() if item.spec.talos_version == EARLIER["talos"]}
        assert outdated - {"worker-2"} == site.list_locked() - {"worker-2"} == LATER_WORKERS


def test_a_kubernetes_upgrade_keeps_the_later_workers_locked(site):
    newer = with_versions(site.design, kubernetes="v1.36.4")
    with site.interrupt(newer, "omni/kubelet-worker-2", upgrade="kubernetes"):
        assert site.list_locked() - {"worker-2"} == LATER_WORKERS
