"""End-to-end runs that must stop: an invalid API server flag, and the wipe of a last copy."""

from __future__ import annotations

from dataclasses import replace

import pytest

from meshlab.emulate import lifecycle
from meshlab.model.spec import load
from meshlab.model.spec.inline_patch import InlinePatch
from meshlab.provision.bringup import plan_bringup
from meshlab.provision.maintenance.retire import plan_retirement
from meshlab.provision.run.attach import start_or_attach
from meshlab.provision.state.approval import approve, consume, format_approval_phrase
from meshlab.provision.state.records import Outcome
from meshlab.provision.systems.session import open_context
from support.addresses import network
from support.clock import until
from support.e2e_cluster import kill_runner_at, start

pytestmark = [pytest.mark.embedded, pytest.mark.long]

SPEC = """
meshlab: v1
name: lab
versions: {talos: v1.13.9, kubernetes: v1.36.3}
networks: {pods: PODS.0.0/16}
sites: [{name: dc, place: datacentre, network: NET.0.0/24}]
machines:
  - name: cp-1
    role: control-plane
    site: dc
    address: NET.0.11
    disks: &disks [{name: sda, size: 480GB, medium: ssd, system: true}]
  - {name: cp-2, role: control-plane, site: dc, address: NET.0.12, disks: *disks}
  - {name: cp-3, role: control-plane, site: dc, address: NET.0.13, disks: *disks}
  - {name: worker, role: worker, site: dc, address: NET.0.21, disks: *disks}
links: [{between: [dc, dc], latency: 0.1ms, bandwidth: 10Gbps}]
raft-groups: [{name: etcd, engine: etcd, voters: [cp-1, cp-2, cp-3]}]
"""


@pytest.fixture(params=[pytest.param("direct", marks=pytest.mark.nightly), "omni"])
def site(request, tmp_path):
    spec = tmp_path / "lab.yaml"
    spec.write_text(SPEC.replace("NET", network(7)).replace("PODS", network(8)))
    try:
        cluster, target = load(spec), lifecycle.up(spec, state=tmp_path / "state", mode=request.param)
        run = start(plan_bringup(cluster, target), cluster, target)
        assert run.wait() is Outcome.DONE, run.text
        yield cluster, target
    finally:
        lifecycle.down(tmp_path / "state")


def patch_control_plane(cluster, patch):
    for machine in cluster.control_plane:
        cluster = cluster.with_component(replace(machine, patches=(InlinePatch(patch),)))
    return cluster


def plan_change(cluster, target):
    """Plan until every machine has answered, which a busy host can prevent."""
    plans = []

    def is_complete():
        plans.append(plan_bringup(cluster, target))
        return not any(
            step.settings.get("unchecked") or step in plans[-1].unreachable_steps
            for step in plans[-1]
            if step.operation in ("talos.config", "omni.cluster", "omni.config")
        )

    until(is_complete, "an answer from every machine")
    return plans[-1]


def read_control_plane(cluster, target, read):
    with open_context(target, cluster.name) as context:
        for machine in cluster.control_plane:
            with context.connections.talos(machine.address) as client:
                yield read(client)


def check_invalid_flag_stops_at_the_first_node(cluster, target):
    broken = patch_control_plane(cluster, "cluster: {apiServer: {extraArgs: {feature-gates: Typo}}}")
    impatient = replace(target, timeouts=replace(target.timeouts, retries=5.0))
    for _ in range(2):  # Planning again must not move on to the second node.
        run = start(plan_change(broken, impatient), broken, impatient)
        assert run.wait() is Outcome.FAILED and "--feature-gates" in run.text, run.text
        files = (
            target.directory / "machines" / node.name / "STATE/config.yaml" for node in cluster.control_plane
        )
        configs = [file.read_text() for file in files]
        assert ["Typo" in config for config in configs] == [True, False, False], (run.plan.run, run.text)
    run = start(plan_change(cluster, target), cluster, target)
    assert run.wait() is Outcome.DONE, run.text


def check_boot_time_change_reboots_one_node(cluster, target):
    changed = patch_control_plane(cluster, "cluster: {etcd: {extraArgs: {snapshot-count: '5000'}}}")
    before = list(read_control_plane(cluster, target, lambda client: client.boot_id()))
    run = start(plan_change(changed, target), changed, target)
    assert run.wait() is Outcome.DONE, run.text
    after = read_control_plane(cluster, target, lambda client: client.boot_id())
    assert [boot_id not in before for boot_id in after] == [True, False, False]
    assert plan_bringup(changed, target).empty
    return changed


def check_reboot_by_omni_follows_a_drain(cluster, target):
    patch = InlinePatch("machine: {files: [{path: /var/a, op: create, content: hunter2}]}")
    changed = cluster.with_component(replace(cluster.machine("worker"), patches=(patch,)))
    plan = plan_change(changed, target)
    assert "kubernetes/drain-worker" in plan.ancestors("omni/worker-config")
    assert list(plan.edits) == ["omni/worker-config"] and "hunter2" not in str(plan.to_dict())
    kill_runner_at(start(plan, changed, target), "omni/worker-config")
    assert plan_bringup(changed, target).hash == plan.hash
    run = start_or_attach(plan, changed, target)
    assert run.wait() is Outcome.DONE, run.text
    assert "boot_id" not in run.results()["omni/worker-config"].to_stored(), "meshlab added a second reboot"


def check_data_written_after_planning_stops_the_wipe(cluster, target, state):
    plan = plan_retirement(cluster, target, ["worker"])
    assert not plan.losses
    file = next(state.rglob("worker/EPHEMERAL")) / "lib/longhorn/replicas/pvc-1/volume.img"
    file.parent.mkdir(parents=True)
    file.touch()
    (name,) = plan_retirement(cluster, target, ["worker"]).last_copies
    run = start(plan, cluster, target)
    assert run.wait() is Outcome.NEEDS_YOU and f"wipe {name}" in run.text and file.exists(), run.text
    with open_context(target, cluster.name) as context:
        approval = approve(plan, f"{format_approval_phrase(plan)} wipe {name}", context.journal)
        consume(approval, plan, context.journal, plan.run)
    run = start_or_attach(plan, cluster, target)
    assert run.wait() is Outcome.DONE and not file.exists(), run.text


def test_unsafe_changes_stop_before_they_do_harm(site, tmp_path):
    check_invalid_flag_stops_at_the_first_node(*site)
    changed, target = check_boot_time_change_reboots_one_node(*site), site[1]
    if target.mode == "omni":
        check_reboot_by_omni_follows_a_drain(changed, target)
    check_data_written_after_planning_stops_the_wipe(*site, tmp_path / "state")
