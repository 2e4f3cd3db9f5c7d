"""NetworkPolicies are enforced by default, and a running cluster is told which callers they cut off."""

from __future__ import annotations

from dataclasses import replace

import pytest

import meshlab
from meshlab.live.target import Target
from meshlab.model.components.settings import AcceptedRisk, Versions
from meshlab.provision.modelled.change import predict_change
from meshlab.provision.notices import format_approval_notices
from meshlab.provision.run.applied_spec import SpecEdits
from meshlab.provision.run.user_steps import list_user_steps
from meshlab.provision.systems.kubernetes.network_policies import check_enforcement, describe_new_policies
from meshlab.provision.systems.kubernetes.objects import list_manifests
from meshlab.provision.systems.verify import VERIFY_STEP_ID
from meshlab.provision.workloads import plan_workloads
from support.exports import read_objects, write_export


@pytest.mark.parametrize(
    ("versions", "is_enforced"),
    [
        (Versions(), True),
        (Versions(talos="v1.13.0"), True),
        (Versions(cni="calico"), True),
        (Versions(talos="v1.12.12"), False),
        (Versions(flannel_policies=False), False),
        (Versions(cni="other"), False),
    ],
)
def test_a_bring_up_without_enforcement_needs_an_accepted_risk(cluster, versions, is_enforced):
    topology = replace(cluster, versions=versions)
    assert [result.status for result in check_enforcement(topology)] == ([] if is_enforced else ["fail"])
    assert not list(
        check_enforcement(replace(topology, accepted_risks=(AcceptedRisk("pods-reach-all-pods", "lab"),)))
    )


@pytest.mark.parametrize(("stated", "is_probed"), [(None, False), (True, True)])
def test_only_workloads_probes_only_the_enforcement_that_the_spec_states(cluster, target, stated, is_probed):
    topology = replace(cluster, versions=replace(cluster.versions, flannel_policies=stated))
    plan = plan_workloads(topology, target, compare_live=False)
    assert "kubernetes/tron-network-policy" in {step.id for step in plan}
    assert plan[VERIFY_STEP_ID].read_operation().pod_network.enforces_policies == is_probed


def list_policies(topology, target):
    manifests = list_manifests(plan_workloads(topology, target, compare_live=False))
    policies = (item for item in manifests if item["kind"].endswith("NetworkPolicy"))
    return {item["kind"]: item["spec"] for item in policies if item["metadata"]["name"] == "tron"}


@pytest.fixture
def exposed():
    expose = {"sources": ["192.0.2.0/24"], "type": "LoadBalancer"}
    return meshlab.reference().update("tron", expose=expose).topology


def test_only_workloads_admits_the_sources_and_the_cluster_to_the_rpc_port(exposed, target):
    rules = list_policies(exposed, target)["NetworkPolicy"]["ingress"]
    (rule,) = (rule for rule in rules if {"protocol": "TCP", "port": 8090} in rule["ports"])
    nodes = {f"{node.address}/32" for node in exposed.machines}
    ranges = {peer["ipBlock"]["cidr"] for peer in rule["from"] if "ipBlock" in peer}
    assert ranges == {"192.0.2.0/24", exposed.networks.pods, *nodes}


def test_cilium_admits_the_api_servers_by_their_identity(exposed):
    topology = replace(exposed, versions=replace(exposed.versions, cni="cilium"))
    policies = list_policies(topology, Target.live())
    cilium = policies["CiliumNetworkPolicy"]
    assert cilium["endpointSelector"] == policies["NetworkPolicy"]["podSelector"]
    (rule,) = cilium["ingress"]
    assert rule["fromEntities"] == ["host", "remote-node", "kube-apiserver"]
    assert {"protocol": "TCP", "port": "8090"} in rule["toPorts"][0]["ports"]


@pytest.fixture(scope="module")
def before_and_after():
    design = meshlab.load("hardened")
    return [
        replace(design.topology, versions=replace(design.topology.versions, flannel_policies=value))
        for value in (False, None)
    ]


@pytest.mark.long
def test_a_running_cluster_gets_policies_without_a_restart_and_is_told(before_and_after):
    change = predict_change(*before_and_after)
    assert (change.problems, change.restarts, change.reboots) == ((), [], [])
    (plan,) = change.plans
    announcements = list(describe_new_policies(plan))
    assert [line.split()[3] for line in announcements] == ["vault/vault", "chains/ethereum", "chains/tron"]
    assert set(announcements) <= set(format_approval_notices(plan, before_and_after[1]))
    assert list_user_steps(plan, before_and_after[1], SpecEdits()) == []


@pytest.mark.long
def test_an_export_announces_the_policies_that_its_folder_lacked(before_and_after, tmp_path):
    announced = []
    for topology in before_and_after:
        warnings = write_export(topology, None, tmp_path).warnings
        announced.append(sum("NetworkPolicy" in line for line in warnings))
    assert announced == [0, 4]
    assert sum(item["kind"] == "NetworkPolicy" for item in read_objects(tmp_path)) == 3
