"""The chains' Services, who can reach them, and the addresses that are printed."""

from __future__ import annotations

import json
from dataclasses import replace
from ipaddress import ip_address, ip_network
from types import SimpleNamespace

import pytest

import meshlab
from fakes.chain_objects import deploy, list_objects, own, plan_chains
from meshlab.emulate.kubernetes.node.policies import PolicyEndpoint, is_connection_allowed
from meshlab.model import FirewallRule, InputError
from meshlab.model.firewall.rules import list_exposure_rules
from meshlab.model.firewall.talos import read_allowed_traffic
from meshlab.model.profiles import CHAINS
from meshlab.model.profiles.deployment import WORKLOAD_LABEL
from meshlab.provision.bringup import SYSTEMS, plan_bringup
from meshlab.provision.connectivity import describe_exposure, describe_firewalls
from meshlab.provision.maintenance.config_rollout import Rollout, add_rollout
from meshlab.provision.manifests.chains import NETWORK_LABEL
from meshlab.provision.plan.builder import CannotPlan, PlanBuilder
from meshlab.provision.plan.plan import Plan, sort_topologically
from meshlab.provision.systems import ingress
from meshlab.provision.systems.aws.firewall import build_ingress_rules
from meshlab.provision.systems.chains.addresses import describe_addresses, read_addresses
from meshlab.provision.systems.kubernetes.objects import diff_manifest
from meshlab.provision.systems.talos.config_drift import diff_patch
from meshlab.provision.systems.talos.firewall import build_firewall_documents
from meshlab.provision.workloads import plan_workloads

SOURCES, CLIENT, STRANGER = "192.0.2.0/24", "192.0.2.9", "198.51.100.7"
NODE_PORT = {"type": "NodePort", "sources": [SOURCES]}
LOAD_BALANCER = {"type": "LoadBalancer", "sources": [SOURCES]}


@pytest.fixture(scope="module")
def hardened():
    return meshlab.load("hardened").add_machine("worker-7", like="worker-5")


def add_second(cluster, **changes):
    """Return the topology with another Ethereum workload."""
    first = cluster.topology.workload("ethereum")
    second = replace(first, name="second", machines=("worker-7",), replicas=1, replica_names=(), **changes)
    return cluster.topology.with_component(second)


def index(objects, kind):
    return {item["metadata"]["name"]: item for item in objects if item["kind"] == kind}


def list_applied(plan):
    return [
        step.settings["manifest"] for step in plan if step.intent == "ensure" and "manifest" in step.settings
    ]


def list_deleted(plan):
    return {step.natural_key for step in plan if step.intent == "remove"}


def select(service, objects):
    selector = service["spec"]["selector"].items()
    return {
        name for name, pod in index(objects, "Pod").items() if selector <= pod["metadata"]["labels"].items()
    }


def as_release_0_4(objects):
    for item in objects:
        pod = item["spec"]["template"] if item["kind"] == "StatefulSet" else item
        for label in (WORKLOAD_LABEL, NETWORK_LABEL):
            pod["metadata"].get("labels", {}).pop(label, None)
    return objects


def list_open_ports(rules, source, candidates):
    return {
        port
        for port in candidates
        if rules is None
        or any(ip_address(source) in ip_network(cidr) for cidr in ingress.list_sources(rules, "tcp", port))
    }


def read_firewall(topology, target, machine):
    documents = build_firewall_documents(PlanBuilder(topology, target), topology.machine(machine))
    return read_allowed_traffic(documents)


def test_by_default_each_chain_has_one_service_inside_the_cluster(hardened):
    objects = as_release_0_4(list_objects(hardened.topology))
    services = index(list_applied(plan_chains(hardened.topology, own(objects))), "Service")
    assert services.keys() == CHAINS.keys()
    pods = index(list_objects(hardened.topology), "Pod")
    for role, service in services.items():
        assert service["spec"]["type"] == "ClusterIP"
        assert select(service, objects) == {f"{role}-0-0", f"{role}-1-0"}
        rpc, *others = service["spec"]["ports"]
        named = {
            port["name"]: port["containerPort"]
            for container in pods[f"{role}-0-0"]["spec"]["containers"]
            for port in container["ports"]
        }
        assert rpc["targetPort"] == CHAINS[role].deployment.port
        assert all(named[port["targetPort"]] == port["port"] for port in others)


@pytest.mark.parametrize("has_firewall", [True, False])
@pytest.mark.parametrize("role", CHAINS)
def test_node_ports_admit_only_the_sources(hardened, target, role, has_firewall):
    topology = hardened.update(role, expose=NODE_PORT).topology
    topology = topology if has_firewall else topology.without("worker-firewall")
    service = index(list_objects(topology), "Service")[f"{role}-external"]["spec"]
    assert service["externalTrafficPolicy"] == "Local"
    keys = ("nodePort", "port") if CHAINS[role].deployment.host_network else ("nodePort",)
    ports = {port[key] for port in service["ports"] for key in keys}
    for machine in topology.workload(role).machines:
        rules = read_firewall(topology, target, machine)
        assert list_open_ports(rules, CLIENT, ports) == ports and not list_open_ports(rules, STRANGER, ports)


def test_solana_is_closed_without_a_firewall_in_the_spec(target):
    topology = meshlab.reference().topology
    rules = read_firewall(topology, target, topology.workload("solana").machines[0])
    assert list_open_ports(rules, STRANGER, {8899, 8001, 50000}) == {8001, 50000}
    assert list_open_ports(rules, "10.244.3.4", {8899}) == {8899}
    assert describe_firewalls(plan_bringup(topology, target, "direct", compare_live=False), topology) == []


def test_the_security_group_admits_only_the_sources(hardened, target):
    topology = hardened.update("tron", expose=NODE_PORT).topology
    topology = topology.with_component(replace(topology["tron"], machines=("master-1",), replica_names=()))
    rules = build_ingress_rules(PlanBuilder(topology, target))
    assert [rule.peers for rule in rules if rule.allows("tcp", 30030)] == [(SOURCES,)]
    with pytest.raises(CannotPlan, match=r"master-1 would admit 10\.0\.0\.0/8 to TCP 30030"):
        build_ingress_rules(PlanBuilder(open_node_ports(topology, "control-plane-firewall"), target))


def open_node_ports(topology, name):
    rules = (*topology[name].rules, FirewallRule("tcp", (30000, 32767), ("10.0.0.0/8",)))
    return topology.with_component(replace(topology[name], rules=rules))


def test_a_wider_talos_rule_is_refused_until_it_is_among_the_sources(hardened, target):
    def plan(sources):
        topology = hardened.update("tron", expose=NODE_PORT | {"sources": sources}).topology
        return plan_bringup(open_node_ports(topology, "worker-firewall"), target, "omni", compare_live=False)

    with pytest.raises(CannotPlan, match=r"worker-3 would admit 10\.0\.0\.0/8"):
        plan([SOURCES])
    assert plan([SOURCES, "10.0.0.0/8"])


@pytest.mark.parametrize("cni", ["flannel", "cilium"])
def test_the_policy_admits_the_sources_pods_and_api_servers(hardened, cni):
    topology = hardened.update("ethereum", expose=NODE_PORT).topology
    objects = list_objects(replace(topology, versions=replace(topology.versions, cni=cni)))
    pod = index(objects, "Pod")["ethereum-0-0"]
    pod["metadata"]["namespace"] = "chains"
    apis = {port["port"] for port in index(objects, "Service")["ethereum"]["spec"]["ports"]}

    def list_allowed(*source):
        policies = index(objects, "NetworkPolicy").values()
        ends = PolicyEndpoint(*source), PolicyEndpoint("10.244.2.2", pod)
        return {
            port for port in (*apis, 8551, 30303) if is_connection_allowed(policies, "Ingress", *ends, port)
        }

    assert list_allowed("10.244.1.5", {"metadata": {}}) == {*apis, 30303}
    assert list_allowed(CLIENT) == {8545, 8546, 30303}
    assert 8545 in list_allowed(topology.machine("master-1").address) & list_allowed("10.244.0.0")
    assert list_allowed(STRANGER) == {30303}


@pytest.mark.parametrize("expose", [NODE_PORT, LOAD_BALANCER], ids=lambda expose: expose["type"])
@pytest.mark.parametrize("on_request", [False, True])
def test_the_beacon_api_is_exposed_only_on_request(hardened, expose, on_request):
    topology = hardened.update("ethereum", expose=expose | {"beacon-api": on_request}).topology
    services = index(list_objects(topology), "Service")
    ports = services["ethereum-external"]["spec"]["ports"]
    assert [port["port"] for port in ports] == [8545, 8546, 5052][: 2 + on_request]
    rules = list_exposure_rules(topology, [topology["ethereum"]])
    assert [rule.ports[0] for rule in rules] == [port.get("nodePort", port["port"]) for port in ports]
    assert 5052 in [port["port"] for port in services["ethereum"]["spec"]["ports"]]


def test_only_ethereum_has_a_beacon_api(hardened):
    with pytest.raises(CannotPlan, match="no Beacon API"):
        plan_chains(hardened.update("tron", expose=NODE_PORT | {"beacon-api": True}).topology)


def test_a_load_balancer_has_source_ranges_and_no_node_ports(hardened):
    topology = hardened.update("tron", expose=LOAD_BALANCER).topology
    spec = index(list_objects(topology), "Service")["tron-external"]["spec"]
    assert (spec["loadBalancerSourceRanges"], spec["allocateLoadBalancerNodePorts"]) == ([SOURCES], False)
    assert len(list(describe_exposure(topology, sets_firewalls=True))) == 1


def test_sources_that_kube_proxy_would_ignore_are_refused(hardened):
    with pytest.raises(CannotPlan, match="IPv4"):
        plan_chains(hardened.update("tron", expose=LOAD_BALANCER | {"sources": ["fd00::/64"]}).topology)


def test_only_workloads_refuses_sources_that_need_a_firewall(hardened, target):
    def plan(expose):
        return plan_workloads(hardened.update("tron", expose=expose).topology, target, compare_live=False)

    with pytest.raises(CannotPlan, match="TCP 30030"):
        plan(NODE_PORT)
    for expose in (LOAD_BALANCER, NODE_PORT | {"sources": ["0.0.0.0/0"]}):
        assert "kubernetes/tron-external-service" in [step.id for step in plan(expose)]


def test_exposure_changes_no_pod_and_is_deleted_again(hardened):
    exposed = hardened.update("tron", expose=NODE_PORT).topology
    assert index(list_objects(exposed), "StatefulSet") == index(
        list_objects(hardened.topology), "StatefulSet"
    )
    assert list_deleted(plan_chains(hardened.topology, deploy(exposed))) == {"Service chains/tron-external"}
    assert "Service chains/tron-external" in list_deleted(
        plan_chains(hardened.remove("tron").topology, deploy(exposed))
    )


def test_workloads_share_a_service_only_if_they_are_alike(hardened):
    def list_members(topology):
        objects = list_objects(topology)
        services = index(objects, "Service")
        return {name: select(services[name], objects) for name in services.keys() - {"solana", "tron"}}

    first, second = {"ethereum-0-0", "ethereum-1-0"}, {"second-0"}
    assert list_members(add_second(hardened)) == {"ethereum": first | second}
    exposed = add_second(hardened, expose=hardened.update("tron", expose=NODE_PORT).topology["tron"].expose)
    assert list_members(exposed) == {"ethereum": first, "second": second, "second-external": second}
    assert list_members(add_second(hardened, chain_network="sepolia")) == {
        "ethereum": first,
        "second": second,
    }
    plan = plan_chains(exposed, own(as_release_0_4(list_objects(hardened.topology))))
    assert {"chains/label-ethereum-0", "chains/label-ethereum-1"} <= plan.ancestors(
        "kubernetes/ethereum-service"
    )
    assert "Service chains/second" in list_deleted(plan_chains(hardened.topology, deploy(exposed)))


@pytest.mark.parametrize("name", ["ethereum", "second"])
def test_a_service_leaves_out_departing_replicas_of_another_network(hardened, name):
    second = add_second(hardened, chain_network="sepolia")["second"]
    after = hardened.topology.without("ethereum").with_component(replace(second, name=name))
    old, new = as_release_0_4(list_objects(hardened.topology)), list_objects(after)
    if name == "ethereum":
        old = list_objects(hardened.topology)
    services = index(list_applied(plan_chains(after, own(old))), "Service")
    # Mainnet's callers reach the test network only if the spec gives it their name.
    assert ("ethereum" in services) == (name == "ethereum")
    service = services[name]
    assert not select(service, old) and select(service, new) == {f"{name}-0"}
    pods = [item for item in new if item["kind"] != "Service"]
    settled = index(list_applied(plan_chains(after, own([*pods, service]))), "Service")[name]
    assert [edit.path for edit in diff_manifest(settled, service)] == (
        [f"spec.selector.{NETWORK_LABEL}"] if name == "ethereum" else []
    )


def test_mainnet_does_not_take_the_name_of_a_removed_test_network(hardened):
    with_both = add_second(hardened)
    with_both = with_both.with_component(replace(with_both["ethereum"], chain_network="sepolia"))
    after = with_both.without("ethereum")
    running = list_objects(with_both)
    settled = [item for item in running if not item["metadata"]["name"].startswith("ethereum")]
    for objects in (running, settled):
        services = index(list_applied(plan_chains(after, own(objects))), "Service")
        assert services.keys() == {"second", "solana", "tron"}


def test_a_deleted_main_name_is_created_again_beside_its_alias(hardened):
    after = add_second(hardened).without("ethereum")
    objects = list_objects(after)
    own_name = {**index(objects, "Service")["ethereum"]}
    own_name["metadata"] = {**own_name["metadata"], "name": "second"}
    alias = index(list_applied(plan_chains(after, own([*objects, own_name]))), "Service")["second"]
    others = [item for item in objects if (item["kind"], item["metadata"]["name"]) != ("Service", "ethereum")]
    assert "ethereum" in index(list_applied(plan_chains(after, own([*others, alias]))), "Service")


def test_node_ports_do_not_move(hardened):
    """Users have these in their applications and firewalls."""
    for role in CHAINS:
        hardened = hardened.update(role, expose=NODE_PORT)
    services = index(list_objects(hardened.update("ethereum", args={"--ws": False}).topology), "Service")
    ports = {
        role: {port["port"]: port["nodePort"] for port in services[f"{role}-external"]["spec"]["ports"]}
        for role in CHAINS
    }
    assert ports == {
        "solana": {8899: 30010, 8900: 30011},
        "ethereum": {8545: 30020},
        "tron": {8090: 30030, 50051: 30031, 8091: 30032},
    }


@pytest.mark.parametrize("mode", ["direct", "omni"])
def test_a_chain_is_exposed_after_its_firewalls_have_changed(hardened, target, mode):
    topology = hardened.update("tron", expose=NODE_PORT).topology
    builder = PlanBuilder(topology, target, mode=mode)
    for system in SYSTEMS:
        system.bring_up(builder)
    rule = "apiVersion: v1alpha1\nkind: NetworkRuleConfig\nname: meshlab-tcp-30030\n"
    edits = dict.fromkeys(topology["tron"].machines, diff_patch(rule, ""))
    observed = SimpleNamespace(context=SimpleNamespace(ownership=SimpleNamespace(current_rows=())))
    add_rollout(builder, observed, Rollout(edits, healthy=True))
    plan = Plan("", "bring-up", "", "live", mode, sort_topologically(tuple(builder.steps)))
    turns = [step for step in plan if "may_reboot" in step.settings]
    assert [step.settings["may_reboot"] for step in turns] == [False, False]
    # A satisfied step completes early, so only a direct dependency holds the Service back.
    assert set(plan["kubernetes/tron-external-service"].needs) & set(plan.descendants(turns[-1].id)) - {
        "kubernetes/tron-service",
        "kubernetes/tron-network-policy",
        "kubernetes/chains-namespace",
    }


def test_two_workloads_need_different_node_ports(hardened):
    exposed = hardened.update("ethereum", expose=NODE_PORT)
    other = replace(exposed.topology["ethereum"].expose, sources=("10.50.0.0/24",))
    with pytest.raises(CannotPlan, match="node port 30020"):
        plan_chains(add_second(exposed, expose=other))
    services = index(list_objects(add_second(exposed, expose=replace(other, node_port=30060))), "Service")
    ports = [services[f"{name}-external"]["spec"]["ports"][0]["nodePort"] for name in ("ethereum", "second")]
    assert ports == [30020, 30060]


@pytest.mark.parametrize(
    "expose",
    [NODE_PORT | {"node-port": 8545}, NODE_PORT | {"node-port": True}, LOAD_BALANCER | {"node-port": 30060}],
)
def test_an_unusable_node_port_is_an_input_error(hardened, expose):
    with pytest.raises(InputError, match="node-port"):
        hardened.update("tron", expose=expose)


def test_addresses_are_read_from_the_live_objects(hardened):
    topology = hardened.update("tron", expose=NODE_PORT).update("solana", expose=LOAD_BALANCER).topology
    objects = [*list_objects(topology), *list_applied(plan_chains(topology))]
    for pod in index(objects, "Pod").values():
        pod["status"]["hostIP"] = hardened.topology.machine(pod["spec"]["nodeName"]).address
    api = SimpleNamespace(list=lambda version, kind, namespace: list(index(objects, kind).values()))

    def read_urls():
        return {address["service"]: address["urls"]["rpc"] for address in read_addresses(api)}

    assert read_urls() == {
        "ethereum": ["http://ethereum.chains.svc:8545"],
        "solana": ["http://solana.chains.svc:8899"],
        "solana-external": [],
        "tron": ["http://tron.chains.svc:8090"],
        "tron-external": ["http://10.42.0.13:30030", "http://10.42.0.16:30030"],
    }
    *_, pending, _, exposed = describe_addresses(json.loads(json.dumps(read_addresses(api), sort_keys=True)))
    assert "http://" not in pending and SOURCES in exposed and "http://10.42.0.16:30030" in exposed
    index(objects, "Service")["solana-external"]["status"] = {
        "loadBalancer": {"ingress": [{"ip": "fd00::5"}]}
    }
    assert read_urls()["solana-external"] == ["http://[fd00::5]:8899"]


def test_a_plan_refuses_two_chains_on_one_machine():
    """The pods' anti-affinity would leave the second one Pending."""
    cluster = meshlab.load("hardened").update("tron", machines=["worker-1", "worker-6"])
    with pytest.raises(CannotPlan, match="solana and tron both list worker-1"):
        cluster.plan()
