"""Who can connect to a port of a machine, once all keys of the spec are applied.

=============  ==========================================================================================
Machine        Its filters. A connection must pass each
=============  ==========================================================================================
Outside EC2    The Talos firewall: the generated documents, with the machine's patches merged into them
On EC2         The security group that all instances share, and a Talos firewall if patches define one
=============  ==========================================================================================

A NAT is not counted as a filter, because the spec does not say which ports it forwards.
"""

from dataclasses import dataclass
from functools import cached_property

from meshlab.base.errors import InputError
from meshlab.model.components import Firewall, FirewallRule, Machine
from meshlab.model.firewall import talos
from meshlab.model.firewall.rules import find_firewalls, list_exposure_rules, list_sources, resolve_rules
from meshlab.model.network.ranges import intersect_networks, is_internet
from meshlab.model.spec.patch_merge import Document
from meshlab.model.spec.patch_reading import Patch, read_patch
from meshlab.model.spec.talos_options import list_scopes
from meshlab.model.topology import Topology

Port = tuple[str, int]
"""A protocol and a port number."""


@dataclass(frozen=True)
class FirewallPatches:
    """The firewall documents in a machine's patches, and the rules that its Talos firewall lists with them.

    `problems` says why patches are left out. The machine's firewall is then not fully known.
    """

    labels: tuple[str, ...]
    documents: tuple[Document, ...]
    rules: tuple[FirewallRule, ...]
    problems: tuple[str, ...]


class EffectiveFirewalls:
    """The firewalls of a topology's machines. It reads each patch once, so do not keep it while files can change."""

    def __init__(self, topology: Topology) -> None:
        self._topology = topology
        regions = {site.name for site in topology.sites if site.place == "aws-region"}
        self._instances = {machine.name for machine in topology.machines if machine.site in regions}
        self._files: dict[tuple[str, int], Patch] = {}
        self._patches: dict[str, FirewallPatches] = {}
        self._filters: dict[tuple[str, bool], list[list[FirewallRule]]] = {}

    def list_entries(self, machine: Machine) -> list[Firewall]:
        """Return the entries of `firewalls` that list a machine, and on EC2 the one that all instances get."""
        entries = find_firewalls(self._topology, machine)
        if machine.name in self._instances and self._security_group and self._security_group not in entries:
            entries.append(self._security_group)
        return entries

    def is_public(self, machine: Machine, port: Port, *, patched: bool = True) -> bool:
        """Return whether a port is open to the internet, with or without the machine's patches."""
        key = (machine.name, patched)
        if key not in self._filters:
            self._filters[key] = self._build_filters(
                machine, self.get_patches(machine).documents if patched else ()
            )
        protocol, number = port
        sources_by_filter = [list_sources(rules, protocol, number) for rules in self._filters[key]]
        return is_internet(*intersect_networks(sources_by_filter))

    def is_opened_by_patches(self, machine: Machine, port: Port) -> bool:
        """Return whether a port is public because of the machine's patches."""
        patches = self.get_patches(machine)
        if not patches.documents or not self.is_public(machine, port):
            return False
        if not self.is_public(machine, port, patched=False):
            return True
        # Without `firewalls`, most ports are open anyway. Only a rule that names the port then counts.
        return not self.list_entries(machine) and bool(list_sources(patches.rules, *port))

    def blocks_by_default(self, machine: Machine) -> bool:
        """Return whether the Talos firewall of a machine drops what no rule allows."""
        return talos.blocks_by_default(self._add_generated(machine, self.get_patches(machine).documents))

    def get_patches(self, machine: Machine) -> FirewallPatches:
        if machine.name not in self._patches:
            self._patches[machine.name] = self._read_patches(machine)
        return self._patches[machine.name]

    @cached_property
    def _security_group(self) -> Firewall | None:
        entries = self._topology.get_components(Firewall)
        return next((entry for entry in entries if self._instances.intersection(entry.machines)), None)

    def _build_filters(self, machine: Machine, patches: tuple[Document, ...]) -> list[list[FirewallRule]]:
        topology = self._topology
        filters = []
        if machine.name in self._instances and (entries := self.list_entries(machine)):
            chains = [w for w in topology.workloads if self._instances.intersection(w.machines)]
            filters.append([*resolve_rules(topology, entries), *list_exposure_rules(topology, chains)])
        if (rules := talos.read_allowed_traffic(self._add_generated(machine, patches))) is not None:
            filters.append(rules)
        return filters

    def _add_generated(self, machine: Machine, patches: tuple[Document, ...]) -> list[Document]:
        if machine.name in self._instances:
            return list(patches)
        return [*talos.generate_documents(self._topology, machine, patches), *patches]

    def _read_patches(self, machine: Machine) -> FirewallPatches:
        topology = self._topology
        patches = []
        problems = []
        for scope in list_scopes(topology, machine):
            owner = "the cluster" if scope is topology else scope.name
            for number, entry in enumerate(scope.patches, 1):
                try:
                    if (owner, number) not in self._files:
                        self._files[owner, number] = read_patch(
                            entry, topology.origin, owner, number, talos.KINDS
                        )
                    patches.append(self._files[owner, number])
                except InputError as error:
                    problems.append(f"patch {number} of {owner} ({entry}): {error.problems[0].message}")
        labels = tuple(patch.label for patch in patches if patch.documents)
        documents = tuple(document for patch in patches for document in patch.documents)
        merged = self._add_generated(machine, documents) if documents else []
        try:
            rules = talos.read_listed_rules(merged)
            is_valid = all(rule.protocol in ("tcp", "udp", "icmp", "icmpv6") for rule in rules)
        except AttributeError, KeyError, TypeError, ValueError:  # Only a plan validates the documents.
            is_valid = False
        if not is_valid:
            problems.append(f"{', '.join(labels)}: a firewall document is invalid")
            return FirewallPatches(labels=(), documents=(), rules=(), problems=tuple(problems))
        return FirewallPatches(labels, documents, tuple(rules), tuple(problems))
