"""Generated firewall rules, and the comparison of firewall patches with what must connect."""

from __future__ import annotations

import json
from dataclasses import replace
from ipaddress import ip_address, ip_network

import pytest

from meshlab.live.target import ReachRule
from meshlab.model import EgressRule, Firewall, FirewallRule, InputError
from meshlab.model.spec import data_file, load
from meshlab.model.spec.inline_patch import InlinePatch
from meshlab.provision.bringup import plan_bringup
from meshlab.provision.connectivity import describe_firewalls, require_connectivity
from meshlab.provision.notices import format_approval_notices
from meshlab.provision.plan.builder import CannotPlan, PlanBuilder
from meshlab.provision.plan.plan import Action, Plan
from meshlab.provision.systems.aws.firewall import build_egress_rules, build_ingress_rules
from meshlab.provision.systems.aws.reachability import describe_lockout, require_reachable_machines
from support.provision.sent_configs import render_sent_documents

pytestmark = pytest.mark.long
ANYWHERE, OPERATORS, STRANGER = "0.0.0.0/0", "10.50.0.0/24", "198.51.100.7"
BLOCK = {"apiVersion": "v1alpha1", "kind": "NetworkDefaultActionConfig", "ingress": "block"}
PEER_PORTS = {
    "solana": [("tcp", 8000), ("udp", 8000), ("tcp", 8030), ("udp", 8030)],
    "ethereum": [("tcp", 30303), ("udp", 30303), ("tcp", 9000), ("udp", 9000), ("udp", 9001)],
    "tron": [("tcp", 18888), ("udp", 18888)],
}


def rule(protocol, ports, subnet, name="", without=""):
    return {
        "apiVersion": "v1alpha1",
        "kind": "NetworkRuleConfig",
        "name": name or f"{protocol}-{ports}",
        "portSelector": {"protocol": protocol, "ports": [ports]},
        "ingress": [{"subnet": subnet} | ({"except": without} if without else {})],
    }


KUBESPAN, TALOS_API = rule("udp", 51820, ANYWHERE), rule("tcp", 50000, OPERATORS)


@pytest.fixture(scope="module")
def starter():
    return load("starter")


def edit(topology, name, **changes):
    return topology.with_component(replace(topology[name], **changes))


def with_patches(topology, *documents):
    for worker in topology.workers:
        topology = edit(
            topology, worker.name, patches=tuple(InlinePatch(json.dumps(item)) for item in documents)
        )
    return topology


def with_chain(topology, role, machine="worker-1"):
    return topology.with_component(replace(load("reference")[role], machines=(machine,), storage=2.0**40))


def with_operators(topology, *cidrs):
    return replace(topology, networks=replace(topology.networks, operators=cidrs))


def preview(topology, target, mode="direct"):
    return plan_bringup(topology, target, mode, compare_live=False)


def accepts(documents, protocol, port, source):
    assert BLOCK in documents
    return any(
        int(str(ports).split("-")[0]) <= port <= int(str(ports).split("-")[-1])
        and ip_address(source) in ip_network(entry["subnet"])
        for document in documents
        if document.get("portSelector", {}).get("protocol") == protocol
        for ports in document["portSelector"]["ports"]
        for entry in document["ingress"]
    )


@pytest.mark.parametrize("mode", ["direct", "omni"])
@pytest.mark.parametrize("role", PEER_PORTS)
def test_rules_are_generated_for_operators_pods_and_peers(starter, target, mode, role):
    topology = with_operators(with_chain(starter, role), "192.0.2.0/28")
    plan = preview(topology, target, mode)
    sent = render_sent_documents(plan)
    for protocol, port in PEER_PORTS[role]:
        assert accepts(sent["worker-1"], protocol, port, STRANGER)
        assert not accepts(sent["worker-2"], protocol, port, STRANGER)
    assert accepts(sent["worker-1"], "tcp", 50000, "192.0.2.9")
    assert accepts(sent["worker-1"], "tcp", 9100, "10.244.3.4")
    assert not any(
        accepts(sent["worker-1"], "tcp", port, STRANGER) for port in (50000, 10250, 8899, 8545, 8090)
    )
    assert BLOCK not in sent["cp-1"]
    [notice] = [line for line in format_approval_notices(plan, topology) if line.startswith("forward")]
    assert "worker-1" in notice and all(str(port) in notice for _, port in PEER_PORTS[role])


@pytest.mark.parametrize(
    ("source", "inside", "outside"),
    [
        ("cloud", "10.21.9.9", "10.41.0.12"),
        ("us-east-1a", "10.21.1.9", "10.21.2.11"),
        ("cp-firewall", "10.21.2.11", "10.21.2.12"),
        ("worker-2", "10.41.0.12", "10.41.0.13"),
    ],
)
def test_named_sources_become_addresses(starter, target, source, inside, outside):
    rules = (*starter["worker-firewall"].rules, FirewallRule("tcp", (80, 80), (source,)))
    sent = render_sent_documents(preview(edit(starter, "worker-firewall", rules=rules), target))["worker-1"]
    assert accepts(sent, "tcp", 80, inside) and not accepts(sent, "tcp", 80, outside)


def test_patches_with_a_default_action_are_kept_and_compared(starter, target):
    topology = with_patches(starter, BLOCK, KUBESPAN, TALOS_API)
    plan = preview(topology, target)
    sent = render_sent_documents(plan)["worker-1"]
    assert [item for item in sent if item.get("kind", "").startswith("Network")] == [
        BLOCK,
        KUBESPAN,
        TALOS_API,
    ]
    pods, operators = describe_firewalls(plan, topology)
    assert topology.networks.pods in pods and OPERATORS in operators
    assert describe_firewalls(Plan.from_dict(json.loads(json.dumps(plan.to_dict()))), topology) == []


def test_a_patch_replaces_only_the_firewall_of_its_own_machine(starter, target):
    topology = edit(with_patches(starter, BLOCK | {"ingress": "accept"}), "worker-2", patches=())
    sent = render_sent_documents(preview(topology, target))
    assert BLOCK in sent["worker-2"] and BLOCK not in sent["worker-1"]


def test_a_rule_patch_adds_to_the_generated_rules(starter, target):
    sent = render_sent_documents(preview(with_patches(starter, rule("tcp", 443, ANYWHERE)), target))[
        "worker-1"
    ]
    assert accepts(sent, "tcp", 443, STRANGER) and accepts(sent, "tcp", 50000, "10.50.0.1")


def test_unenforced_rules_are_reported(starter, target):
    assert describe_firewalls(preview(starter, target, "omni"), starter) == []
    for topology in (
        with_patches(starter, BLOCK | {"ingress": "accept"}),
        edit(starter, "worker-firewall", egress=(EgressRule("udp", (1, 65535), (ANYWHERE,)),)),
    ):
        [notice] = describe_firewalls(preview(topology, target, "omni"), topology)
        assert "worker-firewall" in notice


@pytest.mark.parametrize("mode", ["direct", "omni"])
@pytest.mark.parametrize("role", PEER_PORTS)
def test_patches_that_block_peers_are_refused(starter, target, mode, role):
    topology = with_patches(with_chain(starter, role), BLOCK, KUBESPAN, TALOS_API)
    with pytest.raises(CannotPlan, match=f"worker-1 block TCP {PEER_PORTS[role][0][1]}"):
        preview(topology, target, mode)


def test_a_peer_range_must_be_open_in_full(starter, target):
    topology = with_chain(starter, "solana")
    patches = [BLOCK, KUBESPAN, TALOS_API, rule("tcp", "8000-9000", ANYWHERE, without="10.0.0.0/8")]
    patches += [rule("udp", "8000-8009", ANYWHERE), rule("udp", "8011-8030", ANYWHERE)]
    with pytest.raises(CannotPlan, match="block UDP 8000-8030"):
        preview(with_patches(topology, *patches), target)
    assert preview(with_patches(topology, *patches, rule("udp", 8010, ANYWHERE)), target)


LOCKOUTS = {
    "no rule": [BLOCK],
    "other range": [BLOCK, rule("tcp", 50000, "10.60.0.0/24")],
    "other protocol": [BLOCK, rule("udp", 50000, OPERATORS)],
    "exception": [BLOCK, rule("tcp", 50000, "10.0.0.0/8", without="10.50.0.128/25")],
    "generated rule replaced": [rule("tcp", 50000, "10.60.0.0/24", "meshlab-tcp-50000")],
    "accept by default": [
        BLOCK | {"ingress": "accept"},
        TALOS_API,
        rule("tcp", "50000-50001", "10.41.0.0/24"),
    ],
}


@pytest.mark.parametrize("case", LOCKOUTS)
def test_a_lockout_is_refused_unless_meshlab_has_another_path(starter, target, case):
    topology = with_patches(starter, KUBESPAN, *LOCKOUTS[case])
    with pytest.raises(CannotPlan, match=r"TCP 50000 .* lock meshlab out"):
        preview(topology, target)
    assert "TCP 50000" in describe_firewalls(preview(topology, target, "omni"), topology)[0]
    assert preview(topology, replace(target, reach=(ReachRule("10.41.0.0/24", "endpoint", "10.21.1.11"),)))


@pytest.mark.parametrize("operators", [(), (ANYWHERE,), ("fd00:50::/48",)])
def test_direct_mode_needs_the_operators_addresses(starter, target, operators):
    hint = rf"networks\.operators.*{''.join(operators)}"
    topology = with_operators(starter, *operators)
    with pytest.raises(CannotPlan, match=hint):
        preview(topology, target)

    only_ec2 = topology.without("worker-firewall")
    plan = preview(only_ec2, target)
    assert any("TCP 6443 and 50000" in notice for notice in format_approval_notices(plan, only_ec2))
    vpn = replace(target, real=True, reach=(ReachRule("10.21.0.0/16", "private"),))
    with pytest.raises(CannotPlan, match=hint):
        require_reachable_machines(
            PlanBuilder(only_ec2, vpn), replace(plan, actions={"aws/vpc": Action.CREATE})
        )
    admitted = with_operators(starter, *operators, OPERATORS)
    assert not describe_lockout(preview(admitted, target), admitted)


def test_this_host_must_be_admitted_if_it_is_in_the_same_site(starter, target):
    def check(topology):
        steps = list(preview(topology, target))
        require_connectivity(PlanBuilder(topology, replace(target, real=True), steps), compare_live=True)

    local = edit(starter, "on-prem", network="127.0.0.0/24")
    local = edit(edit(local, "worker-1", address="127.0.0.11"), "worker-2", address="127.0.0.12")
    with pytest.raises(CannotPlan, match=r"from 127\.0\.0\.1,"):
        check(local)
    check(with_operators(local, "127.0.0.1/32"))


def test_rules_that_separate_nodes_are_refused(starter, target):
    for topology in (with_patches(starter, BLOCK, TALOS_API), edit(starter, "worker-firewall", rules=())):
        with pytest.raises(CannotPlan, match=r"UDP 51820\) between worker-1 and worker-2"):
            preview(topology, target, "omni")


def test_without_kubespan_the_ports_between_nodes_must_be_open(target):
    rack = load(data_file("examples/colocation.yaml"))
    rules = [FirewallRule("tcp", (2379, 50001), ("nodes",)), FirewallRule("udp", (4789, 8472), ("nodes",))]
    nodes = Firewall(
        name="nodes", machines=tuple(machine.name for machine in rack.machines), rules=tuple(rules)
    )
    rack = with_operators(rack.with_component(nodes), OPERATORS)
    sent = render_sent_documents(preview(rack, target))[rack.control_plane[0].name]
    pod = str(ip_network(rack.networks.pods)[9])
    assert accepts(sent, "tcp", 6443, "10.50.0.1") and accepts(sent, "tcp", 9100, pod)
    with pytest.raises(CannotPlan, match="block etcd"):
        preview(edit(rack, "nodes", rules=(rules[1],)), target)


def test_the_shared_security_group_exposes_no_port_that_an_instance_closes(starter, target):
    shared = starter["cp-firewall"]
    own = replace(shared, name="own", machines=("cp-3",))
    topology = edit(starter.with_component(own), "cp-firewall", machines=("cp-1", "cp-2"))
    assert build_ingress_rules(PlanBuilder(topology, target))
    rules = (*shared.rules, FirewallRule("tcp", (443, 443), (ANYWHERE,)))
    with pytest.raises(CannotPlan, match="cp-3 would have TCP 443 open"):
        build_ingress_rules(PlanBuilder(edit(topology, "cp-firewall", rules=rules), target))


def test_the_security_group_admits_operators_and_peers(starter, target):
    topology = with_chain(starter, "tron", "cp-1")
    rules = build_ingress_rules(PlanBuilder(topology, target))
    opened = [(item.protocol, item.first_port, peer) for item in rules for peer in item.peers]
    assert len(opened) == len(set(opened))
    assert {("tcp", 50000, OPERATORS), ("tcp", 6443, OPERATORS), ("udp", 18888, ANYWHERE)} <= set(opened)
    egress = (EgressRule("tcp", (443, 443), (ANYWHERE,)), EgressRule("udp", (1, 65535), (ANYWHERE,)))
    with pytest.raises(CannotPlan, match="outbound tcp 18888"):
        build_egress_rules(PlanBuilder(edit(topology, "cp-firewall", egress=egress), target))


@pytest.mark.parametrize(
    "change",
    [
        *(
            {"ingress": value}
            for value in (OPERATORS, [OPERATORS], [{}], [None], [{"subnet": 5}], [{"subnet": "10.0.0.1"}])
        ),
        {"ingress": [{"subnet": OPERATORS, "except": "lab"}]},
        *({"portSelector": {"protocol": "tcp", "ports": ports}} for ports in (50000, ["a-b"])),
    ],
    ids=str,
)
def test_a_malformed_rule_is_an_input_error(starter, target, change):
    with pytest.raises(InputError):
        preview(with_patches(starter, TALOS_API | change), target)
