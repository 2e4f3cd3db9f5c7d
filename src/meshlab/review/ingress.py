"""Queries on firewall ingress rules: which ports are open, and to which sources."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from functools import partial

from meshlab.model.components import Firewall, FirewallRule, Machine
from meshlab.model.dependencies.firewalls import opens_port
from meshlab.model.firewall.effective import EffectiveFirewalls, Port
from meshlab.model.firewall.rules import find_firewalls, format_port_range, list_sources
from meshlab.model.network.ranges import select_internet
from meshlab.model.topology import Topology
from meshlab.review.edits import Edit
from meshlab.review.interface import Finding, Severity, join_names, report

TALOS_AWS_GUIDE = "The Talos guide for AWS"
_DEFAULT_ACTION_HINT = (
    "The patch removes the generated rules: delete it, or add a NetworkRuleConfig. If another device filters the"
    " ports, list this rule in `accepted-risks`."
)


def find_unprotected_control_plane(topology: Topology) -> tuple[str, ...]:
    """Return the names of the control-plane nodes that no firewall applies to."""
    return tuple(m.name for m in topology.control_plane if not find_firewalls(topology, m))


@dataclass(frozen=True)
class Opening:
    """A setting that opens ports to the internet.

    Attributes
    ----------
    subject
        The setting, as the subject of a sentence.
    ports
        Those of the requested protocols and ports that it opens.
    hint
        How to change it, unless it is an entry of `firewalls`.
    """

    subject: str
    components: tuple[str, ...]
    ports: tuple[Port, ...]
    evidence: str
    hint: str = ""
    may_be_filtered: bool = False
    public_sources: frozenset[str] = frozenset()
    """For an entry of `firewalls`, its sources that amount to the internet."""

    def restrict_to(self, *sources: str) -> Edit | None:
        """Return the edit that admits `sources` in place of the internet; None if the setting is a patch."""
        return partial(_restrict_ports, self, sources) if self.public_sources else None

    def report(
        self, severity: Severity, effect: str, why: str, fix: str, edit: Edit | None = None
    ) -> Finding:
        """Return the finding. If another device may filter the port, it is a warning, which a spec can accept."""
        return report(
            "warning" if self.may_be_filtered else severity,
            self.components,
            f"{self.subject} {effect} to the internet",
            why,
            self.evidence,
            fix=f"{fix} {self.hint}".strip(),
            edit=edit,
        )


def _restrict_ports(opening: Opening, sources: tuple[str, ...], topology: Topology) -> Topology:
    """Change the sources of an opening's ports. The other ports of a range keep theirs, in rules of their own."""
    firewall = next(item for item in topology.get_components(Firewall) if item.name == opening.subject)
    rules = []
    for rule in firewall.rules:
        opened = sorted({port for protocol, port in opening.ports if opens_port(rule, protocol, port)})
        if not opened or opening.public_sources.isdisjoint(rule.sources):
            rules.append(rule)
            continue
        private = (source for source in rule.sources if source not in opening.public_sources)
        allowed = tuple(dict.fromkeys((*private, *sources)))
        first, last = rule.ports
        for port in opened:
            if first < port:
                rules.append(replace(rule, ports=(first, port - 1)))
            if allowed:
                rules.append(replace(rule, ports=(port, port), sources=allowed))
            first = port + 1
        if first <= last:
            rules.append(replace(rule, ports=(first, last)))
    return topology.with_component(replace(firewall, rules=tuple(rules)))


def find_openings(topology: Topology, ports: Sequence[Port], listeners: Sequence[Machine]) -> list[Opening]:
    """Return the entries of `firewalls` that open any of the ports, and the patches that do so on the `listeners`."""
    firewalls = EffectiveFirewalls(topology)
    groups = [[firewall] for firewall in topology.get_components(Firewall)]
    groups += [firewalls.list_entries(machine) for machine in listeners]
    return [*find_stated_openings(groups, ports), *find_patched_openings(firewalls, listeners, ports)]


def find_stated_openings(groups: Sequence[Sequence[Firewall]], ports: Sequence[Port]) -> Iterator[Opening]:
    """Yield the entries of `firewalls` that open any of the ports. The sources within each group add up."""
    found: dict[Firewall, list[tuple[Port, FirewallRule]]] = {}
    public_sources: set[str] = set()
    for group in dict.fromkeys(map(tuple, groups)):
        for port in ports:
            rules = [
                (firewall, rule) for firewall in group for rule in firewall.rules if opens_port(rule, *port)
            ]
            public = select_internet(source for _, rule in rules for source in rule.sources)
            public_sources |= public
            for firewall, rule in rules:
                if public.intersection(rule.sources):
                    found.setdefault(firewall, []).append((port, rule))
    for firewall, matches in found.items():
        texts = (
            f"{rule.protocol} {format_port_range(rule)} from {join_names(rule.sources)}"
            for _, rule in matches
        )
        yield Opening(
            firewall.name,
            (firewall.name, *firewall.machines),
            tuple(port for port, _ in matches),
            f"firewalls {firewall.name}: " + "; ".join(dict.fromkeys(texts)),
            public_sources=frozenset(public_sources),
        )


def find_patched_openings(
    firewalls: EffectiveFirewalls, machines: Sequence[Machine], ports: Sequence[Port]
) -> Iterator[Opening]:
    """Yield the patches that open any of the ports. Machines with the same patches and result share an opening."""
    found: dict[tuple[tuple[str, ...], tuple[Port, ...], bool], list[str]] = {}
    for machine in machines:
        if opened := tuple(port for port in ports if firewalls.is_opened_by_patches(machine, port)):
            patches = firewalls.get_patches(machine)
            by_default = not any(list_sources(patches.rules, *port) for port in opened)
            found.setdefault((patches.labels, opened, by_default), []).append(machine.name)
    for (labels, opened, by_default), names in found.items():
        yield Opening(
            f"a patch of {join_names(names)}",
            tuple(names),
            opened,
            f"{join_names(labels)}: " + ", ".join(f"{protocol} {port}" for protocol, port in opened),
            _DEFAULT_ACTION_HINT if by_default else "Change the NetworkRuleConfig in the patch.",
            may_be_filtered=by_default,
        )
