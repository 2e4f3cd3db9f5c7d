"""Select components by role instead of by name, so that one scenario fits many clusters.

A selector is ``$ROLE[.POSITION][.host|.zone|.site]``. Alternatives are joined by ``or``; the first match is used.
"""

import re
from collections.abc import Callable, Sequence
from typing import NamedTuple

from meshlab.base.errors import MeshlabError
from meshlab.base.messages.suggestions import suggest_names
from meshlab.model.components import (
    Component,
    Link,
    LoadBalancer,
    Machine,
    MachineGroup,
    RaftGroup,
    Service,
    Site,
    Workload,
)
from meshlab.model.network.internet import find_link_sites
from meshlab.model.profiles import CHAINS
from meshlab.model.topology import Topology


class InvalidSelector(MeshlabError):
    """A selector is malformed, whatever the cluster."""


class NoMatch(MeshlabError):
    """A valid selector matches nothing in this cluster. The message names the missing component."""


class _SelectorRole(NamedTuple):
    noun: str
    """The name of this role in error messages."""
    find: Callable[[Topology], Sequence[Component]]
    has_machines: bool = True
    """Whether a position or location may follow the role in a selector."""


def _list_remote_sites(topology: Topology) -> list[Component]:
    """Sites other than that of the first control-plane node, those with workers first."""
    home_sites = {machine.site for machine in topology.control_plane[:1]}
    sites = dict.fromkeys(machine.site for machine in (*topology.workers, *topology.control_plane))
    return [topology[site] for site in sites if site not in home_sites]


def _list_wan_links(topology: Topology) -> list[Link]:
    return [link for link in topology.links if len(find_link_sites(topology, link)) > 1]


def _list_replaceable_voters(topology: Topology) -> list[Machine]:
    """The etcd voters that an Auto Scaling group would replace. meshlab suspends that in the groups it provisions."""
    voters = {voter for group in topology.raft_groups if group.engine == "etcd" for voter in group.voters}
    members = {
        name
        for group in topology.get_components(MachineGroup)
        if group.technology == "autoscaling-group" and not group.provision
        for name in group.machines
    }
    return [machine for machine in topology.machines if machine.name in voters and machine.name in members]


def _make_raft_role(noun: str, engine: str) -> _SelectorRole:
    return _SelectorRole(
        noun, lambda topology: [group for group in topology.raft_groups if group.engine == engine]
    )


def _make_workload_role(role: str) -> _SelectorRole:
    return _SelectorRole(
        f"{role} workload",
        lambda topology: [workload for workload in topology.workloads if workload.role == role],
    )


def _make_optional_role(noun: str, get: Callable[[Topology], Component | None]) -> _SelectorRole:
    """Return the role of a component of which a cluster has at most one."""

    def find(topology: Topology) -> list[Component]:
        component = get(topology)
        return [component] if component else []

    return _SelectorRole(noun, find, has_machines=False)


ROLES = {
    "control-plane": _SelectorRole("control-plane node", lambda topology: topology.control_plane),
    "worker": _SelectorRole("worker", lambda topology: topology.workers),
    "node": _SelectorRole("node", lambda topology: (*topology.control_plane, *topology.workers)),
    "etcd": _make_raft_role("etcd group", "etcd"),
    "asg-voter": _SelectorRole("auto-scaled etcd voter", _list_replaceable_voters),
    "vault": _make_raft_role("Vault group", "hashicorp"),
    "api": _SelectorRole(
        "Kubernetes API service",
        lambda topology: [service for service in topology.services if service.role == "api"],
    ),
    **{role: _make_workload_role(role) for role in CHAINS},
    "remote-site": _SelectorRole("second site with machines", _list_remote_sites),
    "endpoint": _SelectorRole(
        "load balancer or virtual IP",
        lambda topology: topology.get_components(LoadBalancer),
        has_machines=False,
    ),
    "wan": _SelectorRole("link between sites", _list_wan_links, has_machines=False),
    "overlay": _make_optional_role("KubeSpan overlay", lambda topology: topology.overlay),
    "discovery": _make_optional_role("discovery service", lambda topology: topology.discovery),
    "orchestrator": _make_optional_role("orchestrator (Omni)", lambda topology: topology.orchestrator),
    "kms": _make_optional_role("KMS (`seal: awskms`)", lambda topology: topology.kms),
    "registry": _make_optional_role("image registry", lambda topology: topology.registry),
}
_SELECTOR_PATTERN = re.compile(
    r"\$([\w-]+)(?:\.(first|middle|last|all|[1-9][0-9]{0,5}))?(?:\.(host|zone|site))?"
)


def is_selector(value: object) -> bool:
    """Return whether a value is a selector. Component names cannot start with ``$``."""
    return isinstance(value, str) and value.startswith("$")


def select(selector: str, topology: Topology) -> tuple[str, ...]:
    """Return the names that a selector matches: exactly one, unless its position is ``all``.

    Parameters
    ----------
    selector
        ``$ROLE`` is the first component with that role, in spec order. A position (``first``, ``middle``, ``last``,
        ``all`` or a number from 1) picks among the role's machines: the nodes with that role, or the machines of
        that group, workload or site. ``.host``, ``.zone`` and ``.site`` give the location of the picked machine.
    topology
        The cluster to select from.

    Raises
    ------
    InvalidSelector
        The syntax or the role is wrong.
    NoMatch
        The cluster has no such component.

    Examples
    --------
    >>> from meshlab.model.spec import reference
    >>> select("$etcd.last.zone", reference()), select("$worker.7 or $wan", reference())
    (('us-east-1c',), ('us-east-1--dc-1',))
    """
    alternatives = [_parse(part.strip()) for part in selector.split(" or ")]
    reasons = []
    for role, position, location in alternatives:
        try:
            return _match(role, position, location, topology)
        except NoMatch as error:
            reasons.append(str(error))
    raise NoMatch(" and ".join(dict.fromkeys(reasons)))


def _parse(selector: str) -> tuple[_SelectorRole, str, str]:
    """Return the role, position and location. A part that the selector omits is empty."""
    match = _SELECTOR_PATTERN.fullmatch(selector)
    if match is None:
        raise InvalidSelector(
            f"invalid selector {selector[:60]!r}; write $ROLE[.POSITION][.host|.zone|.site],"
            " where POSITION is first, middle, last, all or a number from 1"
        )
    name, position, location = match.groups("")
    if name not in ROLES:
        suggestions = suggest_names(name, ROLES)
        hint = f"did you mean ${suggestions[0]}?" if suggestions else f"the roles are {', '.join(ROLES)}"
        raise InvalidSelector(f"unknown role ${name[:60]}; {hint}")
    if (position or location) and not ROLES[name].has_machines:
        raise InvalidSelector(f"${name} has no machines to pick from; write ${name} alone")
    return ROLES[name], position, location


def _match(role: _SelectorRole, position: str, location: str, topology: Topology) -> tuple[str, ...]:
    components = role.find(topology)
    if not components:
        raise NoMatch(f"the cluster has no {role.noun}")
    if not position and not location:
        return (components[0].name,)
    machines = _list_machines(components, topology)
    count = len(machines)
    number_by_position = {"": 1, "all": 1, "first": 1, "middle": count // 2 + 1, "last": count}
    number = number_by_position[position] if position in number_by_position else int(position)
    if not 1 <= number <= count:
        if isinstance(components[0], Machine):
            owner, noun = "the cluster", role.noun
        else:
            owner, noun = components[0].name, "machine"
        raise NoMatch(f"{owner} has {count} {noun}{'' if count == 1 else 's'}, fewer than {max(number, 1)}")
    selected_machines = machines if position == "all" else [machines[number - 1]]
    for machine in selected_machines:
        if location == "host" and not machine.host:
            raise NoMatch(f"{machine.name} has no hypervisor host")
        if location == "zone" and not machine.zone:
            raise NoMatch(f"{machine.name} is not in an availability zone")
    attribute = location or "name"
    return tuple(dict.fromkeys(getattr(machine, attribute) for machine in selected_machines))


def _list_machines(components: Sequence[Component], topology: Topology) -> list[Machine]:
    """Return the machines of the first component, or the components themselves if they are machines."""
    match first := components[0]:
        case RaftGroup():
            names = first.voters
        case Service():
            names = first.members
        case Workload():
            names = first.machines[: first.replicas]
        case Site():
            return list(topology.machines_in(first.name))
        case _:
            names = tuple(component.name for component in components)
    return [member for name in names if isinstance(member := topology[name], Machine)]
