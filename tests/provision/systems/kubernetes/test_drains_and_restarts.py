"""A drain ends when the pods that it found are gone, and a restart when the new instance is ready."""

from __future__ import annotations

import time
from contextlib import nullcontext
from dataclasses import replace
from itertools import chain, repeat
from types import SimpleNamespace

import pytest

from fakes.ownership_checks import settle
from fakes.racks import start_bare_metal_site
from meshlab.live.talos.patch import apply_patches
from meshlab.live.talos.resources import NODENAME, SERVICE, STATIC_POD, STATIC_POD_STATUS
from meshlab.live.target import TargetTimeouts
from meshlab.provision.plan.outcome import Absent, Found
from meshlab.provision.plan.step import Step
from meshlab.provision.state.lease import Lease
from meshlab.provision.state.records import Outcome, RecordKind
from meshlab.provision.state.workspace import Workspace
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.operations import create_operation
from meshlab.provision.systems.session import open_context
from support.clock import until


def make_operation(name, **settings):
    return create_operation(
        Step(id=name, system="test", title=name, why="", operation=name, settings=settings)
    )


def test_drain_leaves_a_replacement_that_tolerates_the_cordon(target):
    evictions = []

    def list_pods(*_):
        owner = {"kind": "StatefulSet", "name": "operator", "controller": True}
        metadata = {"name": "operator-0", "uid": f"uid-{len(evictions)}", "ownerReferences": [owner]}
        return [
            {"items": [{"metadata": metadata, "spec": {"nodeName": "a"}, "status": {"phase": "Running"}}]}
        ]

    def evict(namespace, name):
        assert not evictions, "the replacement was evicted"
        evictions.append(name)

    node = {"metadata": {"name": "a"}, "spec": {}}
    api = SimpleNamespace(pages=list_pods, evict=evict, cordon=lambda _: None, find=lambda *_: node)
    target = replace(target, timeouts=TargetTimeouts(poll=0))
    context = OperationContext(target, "lab", None, SimpleNamespace(kubernetes=api))
    make_operation("kubernetes.drain", node="a").perform(context)
    assert evictions == ["operator-0"]


@pytest.mark.parametrize(("etcd_is_healthy", "is_defined"), [(True, True), (False, True), (True, False)])
def test_ready_api_server_counts_only_if_talos_could_update_it(etcd_is_healthy, is_defined):
    metadata = {"namespace": "kube-system", "name": "kube-apiserver"}
    status = {
        "conditions": [{"type": "Ready", "status": "True"}],
        "containerStatuses": [{"state": {"running": {"startedAt": "2026-01-01T00:00:00Z"}}}],
    }
    resources = {
        SERVICE: [SimpleNamespace(id="etcd", data={"healthy": etcd_is_healthy})],
        NODENAME: [SimpleNamespace(data={"nodename": "a"})],
        STATIC_POD: [SimpleNamespace(id="kube-apiserver", version="1", data={"metadata": metadata})]
        * is_defined,
        STATIC_POD_STATUS: [SimpleNamespace(id="kube-system/kube-apiserver-a", data=status)],
    }
    connections = SimpleNamespace(talos=lambda *_, **__: nullcontext(SimpleNamespace(list=resources.get)))
    probe = make_operation("talos.components", address="a", kubelet=False).check(
        SimpleNamespace(connections=connections)
    )
    assert isinstance(probe, Found) == (etcd_is_healthy and is_defined)


def test_wait_that_failed_in_an_earlier_run_is_not_satisfied_by_one_probe(target, monkeypatch):
    wait = make_operation("talos.components", address="a", kubelet=False)
    step = replace(wait.step, intent="check")
    answers = chain(
        [Found.with_details(containers=["crashing"]), Absent()],
        repeat(Found.with_details(containers=["stable"])),
    )
    monkeypatch.setattr(type(wait), "check", lambda *_: next(answers))
    monkeypatch.setattr("meshlab.provision.systems.kubernetes.restarts.iter_static_pods", lambda *_: ())
    with open_context(target, "lab") as context, Lease(Workspace.ensure(target, "lab")) as journal:
        journal.add("earlier", step.id, RecordKind.INTENT)
        assert settle(step, context.with_changes(journal=journal)).details == {"containers": ["stable"]}


@pytest.mark.long
def test_ready_instances_do_not_count_until_they_have_restarted(tmp_path):
    with start_bare_metal_site(tmp_path, "direct") as site, open_context(site.target, "lab") as context:
        master = site.boot("master-1")
        assert site.run(site.plan("talos/etcd-voters")) is Outcome.DONE, site.text
        wait = make_operation("talos.components", address=master.hardware.address, kubelet=True)
        containers = wait.perform(context).details["containers"]

        for patch in (
            "machine: {kubelet: {extraArgs: {v: '2'}}}",
            "cluster: {apiServer: {extraArgs: {v: '2'}}}",
        ):
            next_second = int(time.time()) + 1
            until(lambda moment=next_second: time.time() > moment, "the resolution of start times to pass")
            site.wait(master._restart_lock.acquire())  # The kubelet has not noticed the change yet.
            site.wait(configure(master, patch))
            assert master.ready and isinstance(wait.probe(context), Absent)
            site.wait(release(master._restart_lock))
            until(lambda: isinstance(wait.probe(context), Found), "the restart")
        assert len(containers) == 3 and set(containers).isdisjoint(
            wait.perform(context).details["containers"]
        )


async def configure(machine, patch):
    machine.configure(apply_patches(machine.config_text.reveal(), [patch]))


async def release(lock):
    lock.release()
