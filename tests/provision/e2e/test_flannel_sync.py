"""One run makes the flannel of a running cluster enforce NetworkPolicies."""

from __future__ import annotations

from dataclasses import replace

import pytest

from meshlab.emulate import lifecycle
from meshlab.model.spec import load
from meshlab.provision.bringup import plan_bringup
from meshlab.provision.run.user_steps import list_steps_after_run
from meshlab.provision.state.records import Outcome
from meshlab.provision.systems.session import open_context
from meshlab.provision.systems.talos.manifest_sync import FLANNEL_STEP, POLICIES_REASON
from support.addresses import network
from support.e2e_cluster import start

pytestmark = [pytest.mark.embedded, pytest.mark.long, pytest.mark.nightly]

SPEC = """
meshlab: v1
name: single
versions: {talos: TALOS, flannel-policies: false}
networks: {pods: PODS.0.0/16}
sites: [{name: rack, network: RACK.1.0/24}]
machines:
  - name: node-1
    role: control-plane
    site: rack
    address: RACK.1.11
    disks: [{name: sda, size: 480GB, medium: ssd, system: true}]
raft-groups: [{name: etcd, engine: etcd, voters: [node-1]}]
"""


def list_flannel_containers(spec, target):
    with open_context(target, spec.name) as context:
        (pod,) = context.connections.kubernetes.list("v1", "Pod", "kube-system", labels="k8s-app=flannel")
    return [container["name"] for container in pod["spec"]["containers"]]


@pytest.mark.parametrize(("mode", "talos"), [("direct", "v1.13.9"), ("omni", "v1.14.9")])
def test_a_running_cluster_enforces_policies_after_one_run(tmp_path, mode, talos):
    path = tmp_path / "cluster.yaml"
    path.write_text(SPEC.replace("TALOS", talos).replace("RACK", network(7)).replace("PODS", network(8)))
    earlier = load(path)
    spec = replace(earlier, versions=replace(earlier.versions, flannel_policies=None))
    try:
        target = lifecycle.up(path, state=tmp_path / "state", mode=mode)
        run = start(plan_bringup(earlier, target, mode), earlier, target)
        assert run.wait() is Outcome.DONE, run.text
        assert list_flannel_containers(spec, target) == ["kube-flannel"]

        plan = plan_bringup(spec, target)
        assert POLICIES_REASON in plan[FLANNEL_STEP].caution
        run = start(plan, spec, target)

        assert run.wait() is Outcome.DONE, run.text
        assert list_flannel_containers(spec, target) == ["kube-flannel", "kube-network-policies"]
        assert list_steps_after_run(run) == []
        assert plan_bringup(spec, target).empty
    finally:
        lifecycle.down(tmp_path / "state")
