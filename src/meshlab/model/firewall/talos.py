"""Write firewall rules as the documents of the Talos ingress firewall, and read such documents as rules.

Source: Talos v1.13.9, ``controllers/network/nftables_chain_config.go``. The firewall never filters KubeSpan's and
SideroLink's interfaces. Since Talos 1.10 it also runs before destination NAT, and so covers host ports and NodePorts,
but only for packets to one of the machine's own addresses.
"""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from functools import reduce
from ipaddress import ip_network
from itertools import pairwise

from meshlab.model.components import FirewallRule, Machine
from meshlab.model.dependencies.firewalls import opens_port
from meshlab.model.firewall.rules import (
    LAST_PORT,
    find_firewalls,
    format_port_range,
    list_cluster_rules,
    list_intended_rules,
    list_source_limits,
)
from meshlab.model.network.ranges import intersect_networks, subtract_networks
from meshlab.model.spec.patch_merge import Document, apply_patch_document
from meshlab.model.topology import Topology

_DEFAULT_ACTION = "NetworkDefaultActionConfig"
_RULE = "NetworkRuleConfig"
KINDS = (_DEFAULT_ACTION, _RULE)


def generate_documents(topology: Topology, machine: Machine, patches: Iterable[Document]) -> list[Document]:
    """Return the firewall of a machine outside EC2, before its patches; nothing if a patch sets the default action.

    Without `firewalls`, only its chain's APIs and etcd's metrics are filtered. The default action is then
    ``accept``, with which a rule drops all other sources of its port.
    """
    if any(document.get("kind") == _DEFAULT_ACTION for document in patches):
        return []
    if not find_firewalls(topology, machine):
        limits = [
            replace(rule, sources=(*rule.sources, topology.networks.pods))
            for rule in list_source_limits(topology, machine)
        ]
        return _build_rule_documents([*list_cluster_rules(topology, machine), *limits])
    default_action = {"apiVersion": "v1alpha1", "kind": _DEFAULT_ACTION, "ingress": "block"}
    return [default_action, *_build_rule_documents(list_intended_rules(topology, machine))]


def _build_rule_documents(rules: Iterable[FirewallRule]) -> list[Document]:
    """Return one document for each protocol and port range, so that the order of the rules does not matter."""
    sources: dict[tuple[str, str], set[str]] = {}
    for rule in rules:
        cidrs = (str(ip_network(source, strict=False)) for source in rule.sources)
        sources.setdefault((rule.protocol, format_port_range(rule)), set()).update(cidrs)
    documents: list[Document] = []
    for (protocol, ports), subnets in sorted(sources.items()):
        if not subnets:
            continue
        port_or_range = int(ports) if ports.isdecimal() else ports
        documents.append(
            {
                "apiVersion": "v1alpha1",
                "kind": _RULE,
                "name": f"meshlab-{protocol}-{ports}",
                "portSelector": {"ports": [port_or_range], "protocol": protocol},
                "ingress": [{"subnet": subnet} for subnet in sorted(subnets)],
            }
        )
    return documents


def blocks_by_default(documents: Iterable[Document]) -> bool:
    """Return whether the default action of these validated documents is ``block``."""
    defaults = (document for document in documents if document.get("kind") == _DEFAULT_ACTION)
    return any(document.get("ingress") == "block" for document in _merge(defaults))


def read_allowed_traffic(documents: Iterable[Document]) -> list[FirewallRule] | None:
    """Return what a machine accepts with these validated documents, merged in order; None if it has no firewall."""
    merged = _merge(documents)
    rules = _read_merged_rules(merged)
    if blocks_by_default(merged):
        return rules
    return list(_invert_restrictions(rules)) if rules else None


def read_listed_rules(documents: Iterable[Document]) -> list[FirewallRule]:
    """Return the rules of the merged documents, regardless of the default action."""
    return _read_merged_rules(_merge(documents))


def _read_merged_rules(merged: Iterable[Document]) -> list[FirewallRule]:
    return [rule for document in merged if document["kind"] == _RULE for rule in _read_rules(document)]


def _merge(documents: Iterable[Document]) -> list[Document]:
    relevant = (document for document in documents if document.get("kind") in KINDS)
    return reduce(apply_patch_document, relevant, list[Document]())


def _read_rules(document: Document) -> Iterator[FirewallRule]:
    entries = document.get("ingress") or ()
    # An exception applies to all subnets of the document.
    sources = subtract_networks(
        (entry["subnet"] for entry in entries), (entry["except"] for entry in entries if entry.get("except"))
    )
    selector = document.get("portSelector") or {}
    protocol = selector.get("protocol", "")
    for ports in selector.get("ports") or ():
        first, _, last = str(ports).partition("-")
        yield FirewallRule(protocol, (int(first), int(last or first)), sources)


def _invert_restrictions(rules: Sequence[FirewallRule]) -> Iterator[FirewallRule]:
    """Yield what the default action ``accept`` allows: there, each rule drops all other sources of its ports."""
    # Cut the port numbers into ranges within which the same rules apply.
    starts = {1, LAST_PORT + 1}
    for rule in rules:
        first, last = rule.ports
        starts |= {first, last + 1}
    for first, end in pairwise(sorted(starts)):
        for protocol in ("tcp", "udp"):
            limits = [rule.sources for rule in rules if opens_port(rule, protocol, first)]
            yield FirewallRule(protocol, (first, end - 1), intersect_networks(limits))
