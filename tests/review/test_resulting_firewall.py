"""The review evaluates the firewall that results from all keys of a spec."""

from __future__ import annotations

import json
from dataclasses import replace

import pytest

import meshlab
from meshlab.model import Firewall, FirewallRule
from meshlab.model.components.workload import Exposure
from meshlab.model.firewall.rules import list_operator_rules
from meshlab.model.spec.inline_patch import InlinePatch
from meshlab.review.table import RULES

ANYWHERE, CLIENTS = "0.0.0.0/0", "10.50.0.0/24"
QUARTERS = tuple(f"{first}.0.0.0/2" for first in (0, 64, 128, 192))
ACCEPT = {"apiVersion": "v1alpha1", "kind": "NetworkDefaultActionConfig", "ingress": "accept"}
BLOCK = ACCEPT | {"ingress": "block"}
CHAIN = "chain-api-public"


@pytest.fixture(scope="module")
def hardened():
    return meshlab.load("hardened").topology


def edit(topology, name, **changes):
    return topology.with_component(replace(topology[name], **changes))


def open_ports(topology, ports, *sources, firewall="worker-firewall"):
    rules = (FirewallRule("tcp", ports, (source,)) for source in sources)
    return edit(topology, firewall, rules=(*topology[firewall].rules, *rules))


def patch(topology, *documents, machine="worker-1"):
    return edit(topology, machine, patches=tuple(InlinePatch(json.dumps(item)) for item in documents))


def allow(ports, source, name="own"):
    return {
        "apiVersion": "v1alpha1",
        "kind": "NetworkRuleConfig",
        "name": name,
        "portSelector": {"ports": [ports], "protocol": "tcp"},
        "ingress": [{"subnet": source}],
    }


def delete(name):
    return {"apiVersion": "v1alpha1", "kind": "NetworkRuleConfig", "name": name, "$patch": "delete"}


def find(topology, rule_id=CHAIN):
    [rule] = [rule for rule in RULES if rule.id == rule_id]
    return [finding.components for finding in rule.check(topology) if finding.severity != "info"]


@pytest.mark.parametrize("sources", [[ANYWHERE], QUARTERS, ["2000::/3"], [f"{n}.0.0.0/8" for n in range(99)]])
@pytest.mark.parametrize("ports", [(8000, 10000), (8900, 8900)])
def test_firewalls_open_the_apis_on_the_host_network(hardened, ports, sources):
    assert find(open_ports(hardened, ports, *sources)) == [
        ("solana", "worker-firewall", "worker-1", "worker-4")
    ]


def test_peer_ports_known_clients_and_unused_ports_are_not_flagged(hardened):
    assert not find(open_ports(hardened, (8000, 8898), ANYWHERE))
    assert not find(open_ports(hardened, (30000, 32767), ANYWHERE))
    assert not find(open_ports(hardened, (8000, 10000), "10.0.0.0/8", "198.51.100.0/24", "dc-1"))


def test_node_ports_are_public_through_either_key(hardened):
    exposed = edit(hardened, "tron", expose=Exposure("NodePort", (CLIENTS,)))
    assert not find(exposed)
    assert find(open_ports(exposed, (30031, 30031), ANYWHERE))[0][:2] == ("tron", "worker-firewall")
    assert find(edit(hardened, "tron", expose=Exposure("NodePort", QUARTERS))) == [("tron",)]


def test_the_sources_of_two_firewalls_add_up(hardened):
    first = open_ports(hardened, (1, 65535), "32.0.0.0/5")
    rules = (FirewallRule("tcp", (1, 65535), ("64.0.0.0/5",)),)
    both = first.with_component(Firewall(name="second", machines=("worker-1",), rules=rules))
    for rule_id in (CHAIN, "talos-api-public", "node-ports-public"):
        assert (len(find(first, rule_id)), len(find(both, rule_id))) == (0, 2)


@pytest.mark.parametrize(
    ("has_entry", "documents", "is_public"),
    [
        (True, [allow(8899, ANYWHERE)], True),
        (True, [allow(8899, ANYWHERE), allow(8899, CLIENTS)], False),
        (True, [allow(8899, ANYWHERE), delete("own")], False),
        (True, [allow("8000-10000", ANYWHERE, "meshlab-tcp-8000-8030")], True),
        (True, [ACCEPT], True),
        (True, [ACCEPT, allow(8899, CLIENTS)], True),
        (True, [ACCEPT, allow("8899-8900", CLIENTS)], False),
        (False, [], False),
        (False, [allow(8899, ANYWHERE)], False),  # The generated rule still drops other sources.
        (False, [delete("meshlab-tcp-8899")], True),
        (False, [ACCEPT], True),
        (False, [BLOCK, allow(8899, ANYWHERE)], True),
    ],
)
def test_patches_are_merged_into_the_generated_rules(hardened, has_entry, documents, is_public):
    topology = hardened if has_entry else edit(hardened, "worker-firewall", machines=("worker-2",))
    assert find(patch(topology, *documents)) == [("solana", "worker-1")] * is_public


@pytest.mark.parametrize(
    ("rule_id", "port"),
    [
        ("api-public", 6443),
        ("etcd-ports-public", 2380),
        ("talos-api-public", 50000),
        ("node-ports-public", 10250),
    ],
)
def test_a_patch_opens_a_port_of_the_node_unless_a_security_group_filters_it(hardened, rule_id, port):
    on_premises = edit(hardened, "worker-1", role="control-plane")
    for document in (allow(port, ANYWHERE), ACCEPT):
        assert find(patch(on_premises, document), rule_id) == [("worker-1",)]
        assert not find(patch(hardened, document, machine=hardened.control_plane[0].name), rule_id)
    assert not find(patch(on_premises, allow(port, CLIENTS)), rule_id)


def test_an_instance_gets_the_shared_security_group(hardened):
    group, node = "control-plane-firewall", hardened.control_plane[0]
    moved = edit(hardened, "worker-1", site=node.site, zone=node.zone)
    opened = open_ports(moved, (8000, 10000), ANYWHERE, firewall=group)
    assert not find(moved)
    assert find(opened) == [("solana", group, "worker-1")]
    assert not find(patch(opened, allow("8899-8900", CLIENTS)))
    without_group = edit(edit(moved, group, machines=()), "worker-firewall", machines=())
    assert find(without_group) == [("solana", "worker-1")]


@pytest.mark.parametrize(
    "document",
    [
        allow("any", ANYWHERE),
        allow(1, "${env:UNSET_RANGE}"),
        allow(1, "") | {"ingress": 5},
        allow(1, ANYWHERE) | {"portSelector": {"ports": [8899]}},
    ],
)
def test_an_unreadable_firewall_patch_does_not_pass(hardened, document):
    assert find(patch(hardened, document), "firewall-unknown") == [("worker-1",)]


def test_other_documents_need_no_variables(hardened):
    assert not find(patch(hardened, {"machine": {"token": "${env:UNSET_TOKEN}"}}), "firewall-unknown")


def test_operators_never_add_up_to_the_internet(hardened):
    operators = (*QUARTERS, "11.0.0.0/8", CLIENTS, "198.51.100.0/24")
    topology = replace(hardened, networks=replace(hardened.networks, operators=operators))
    assert list_operator_rules(topology, topology["worker-1"])[0].sources == operators[-2:]


@pytest.mark.long
def test_check_fails_until_the_rule_is_narrowed(hardened):
    for source, passes in ((ANYWHERE, False), ("dc-1", True)):
        changed = meshlab.load(open_ports(hardened, (8000, 10000), source))
        assert changed.check(against=meshlab.load(hardened)).passed is passes
