"""Write firewall rules as the documents of the Talos ingress firewall, and read such documents as rules.

Source: Talos v1.13.9, ``controllers/network/nftables_chain_config.go``. The firewall never filters KubeSpan's and
SideroLink's interfaces. Since Talos 1.10 it also runs before destination NAT, and so covers host ports and NodePorts,
but only for packets to one of the machine's own addresses.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from functools import reduce
from ipaddress import ip_network
from itertools import pairwise

from meshlab.live.talos.config_layout.key_paths import read_path
from meshlab.live.talos.patch import Document, apply_patch_document
from meshlab.model import FirewallRule, Machine, Topology
from meshlab.model.components.settings import ETCD_METRICS_PORT
from meshlab.model.dependencies.firewalls import opens_port
from meshlab.model.network.reachability import API_PORT
from meshlab.provision.plan.builder import PlanBuilder
from meshlab.provision.systems import ingress
from meshlab.provision.systems.talos.patches.resolution import list_patch_documents
from meshlab.review.ingress import find_firewalls, format_port_range

_DEFAULT_ACTION = "NetworkDefaultActionConfig"
_RULE = "NetworkRuleConfig"
_KUBELET_PORT = 10250
_LAST_PORT = 65535


def build_firewall_documents(builder: PlanBuilder, machine: Machine) -> list[Document]:
    """Return a machine's firewall; nothing on EC2, or if a patch sets the default action.

    Without `firewalls`, only its chain's APIs and etcd's metrics are filtered. The default action is then
    ``accept``, with which a rule drops all other sources of its port.
    """
    topology = builder.topology
    if machine in builder.cloud_machines or any(
        document.get("kind") == _DEFAULT_ACTION for document in list_patch_documents(builder, machine)
    ):
        return []
    if not find_firewalls(topology, machine):
        limits = [
            replace(rule, sources=(*rule.sources, topology.networks.pods))
            for rule in ingress.list_source_limits(topology, machine)
        ]
        return _build_rule_documents([*_list_cluster_rules(topology, machine), *limits])
    default_action = {"apiVersion": "v1alpha1", "kind": _DEFAULT_ACTION, "ingress": "block"}
    return [default_action, *_build_rule_documents(list_intended_rules(topology, machine))]


def list_intended_rules(topology: Topology, machine: Machine) -> list[FirewallRule]:
    """Return the rules of a machine's `firewalls`, and those for its operators, chain nodes and pods."""
    return [
        *ingress.list_stated_rules(topology, machine),
        *ingress.list_operator_rules(topology, machine),
        *ingress.list_peer_rules(ingress.list_chain_nodes(topology, machine)),
        *_list_pod_rules(topology, machine),
        *([] if topology.overlay else _list_cluster_rules(topology, machine)),
        *ingress.list_exposure_rules(topology, ingress.list_chain_nodes(topology, machine)),
    ]


def _list_pod_rules(topology: Topology, machine: Machine) -> list[FirewallRule]:
    """Return the rules that give pods the same TCP ports on their own node as on the others."""
    if topology.overlay:
        ranges = [(1, _LAST_PORT)]
    else:  # Other nodes see the address of the pod's node.
        ports = (_KUBELET_PORT, API_PORT) if machine.role == "control-plane" else (_KUBELET_PORT,)
        ranges = [(port, port) for port in ports] + [
            rule.ports
            for rule in ingress.list_stated_rules(topology, machine)
            if rule.protocol == "tcp" and not ingress.subtract_networks([machine.address], rule.sources)
        ]
    return [FirewallRule("tcp", span, (topology.networks.pods,), "pods on the same node") for span in ranges]


def _list_cluster_rules(topology: Topology, machine: Machine) -> list[FirewallRule]:
    """Return the rules that let the cluster query chain nodes and etcd's metrics. KubeSpan is not filtered."""
    nodes = () if topology.overlay else filter(None, (node.address for node in topology.machines))
    sources = (topology.networks.pods, *nodes)
    ports = dict.fromkeys(ingress.list_host_api_ports(topology, machine), "chain RPC")
    if topology.monitoring and machine.role == "control-plane":
        ports[ETCD_METRICS_PORT] = "etcd metrics"
    return [FirewallRule("tcp", (port, port), sources, reason) for port, reason in ports.items()]


def _build_rule_documents(rules: Iterable[FirewallRule]) -> list[Document]:
    """Return one document for each protocol and port range, so that the order of the rules does not matter."""
    sources: dict[tuple[str, str], set[str]] = {}
    for rule in rules:
        cidrs = (str(ip_network(source, strict=False)) for source in rule.sources)
        sources.setdefault((rule.protocol, format_port_range(rule)), set()).update(cidrs)
    return [
        {
            "apiVersion": "v1alpha1",
            "kind": _RULE,
            "name": f"meshlab-{protocol}-{ports}",
            "portSelector": {"ports": [int(ports) if ports.isdecimal() else ports], "protocol": protocol},
            "ingress": [{"subnet": subnet} for subnet in sorted(subnets)],
        }
        for (protocol, ports), subnets in sorted(sources.items())
        if subnets
    ]


def read_allowed_traffic(documents: Iterable[Document]) -> list[FirewallRule] | None:
    """Return what a machine accepts with these validated documents, merged in order; None if it has no firewall."""
    relevant = (document for document in documents if document.get("kind") in (_DEFAULT_ACTION, _RULE))
    merged = reduce(apply_patch_document, relevant, list[Document]())
    rules = [rule for document in merged if document["kind"] == _RULE for rule in _read_rules(document)]
    if any(document.get("ingress") == "block" for document in merged):
        return rules
    return list(_invert_restrictions(rules)) if rules else None


def _read_rules(document: Document) -> Iterator[FirewallRule]:
    entries = document.get("ingress") or ()
    # An exception applies to all subnets of the document.
    sources = ingress.subtract_networks(
        (entry["subnet"] for entry in entries), (entry["except"] for entry in entries if entry.get("except"))
    )
    protocol = read_path(document, "portSelector.protocol")
    for ports in read_path(document, "portSelector.ports") or ():
        first, _, last = str(ports).partition("-")
        yield FirewallRule(protocol, (int(first), int(last or first)), sources)


def _invert_restrictions(rules: Sequence[FirewallRule]) -> Iterator[FirewallRule]:
    """Yield what the default action ``accept`` allows: there, each rule drops all other sources of its ports."""
    everyone = (ingress.ANYWHERE, "::/0")
    starts = {1, _LAST_PORT + 1}.union(*((rule.ports[0], rule.ports[1] + 1) for rule in rules))
    for first, end in pairwise(sorted(starts)):
        for protocol in ("tcp", "udp"):
            dropped = [
                cidr
                for rule in rules
                if opens_port(rule, protocol, first)
                for cidr in ingress.subtract_networks(everyone, rule.sources)
            ]
            yield FirewallRule(protocol, (first, end - 1), ingress.subtract_networks(everyone, dropped))
