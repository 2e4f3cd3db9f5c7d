"""Where the requests to a chain come from: groups of users outside the cluster, or pods inside it."""

from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass, replace

from meshlab.base.messages.sanitize import join_truncated
from meshlab.base.units import humanize_duration
from meshlab.model import Distribution, Topology
from meshlab.model.components.settings import ASSUMED_USERS, UserGroup, add_assumed_users
from meshlab.model.platform.chain_service import ChainService
from meshlab.model.tables.loading import load_latency_table


@dataclass(frozen=True)
class Origin:
    """Callers that send a `share` of a chain's requests.

    Attributes
    ----------
    delays
        For users outside the cluster, the one-way delay to each site that has a replica.
    failover_s
        How long these users keep going to a site that has failed; None for the parameter ``users.site-failover``.
    nodes
        For callers inside the cluster, the machines on which they can run.
    is_assumed
        The callers' place is unknown. Each request is then assumed to start beside the replica that it goes to.
    """

    name: str
    share: float
    delays: tuple[tuple[str, Distribution], ...] = ()
    failover_s: float | None = None
    nodes: tuple[str, ...] = ()
    is_assumed: bool = False

    @property
    def is_outside(self) -> bool:
        return not self.nodes


def list_replica_machines(service: ChainService) -> list[str]:
    """Return the machine of each replica of a Service."""
    return [machine for member in service.workloads for machine in member.machines[: member.replicas]]


def list_origins(topology: Topology, service: ChainService) -> tuple[Origin, ...]:
    """Return the usual callers of a Service: the spec's `users`, or else assumed ones."""
    machines = list_replica_machines(service)
    sites = _list_sites(topology, machines)
    if not (topology.users or service.expose):
        return (Origin("pods", 1.0, nodes=tuple(machines), is_assumed=True),)
    groups = add_assumed_users(topology.users)
    total = sum(group.share for group in groups)
    return tuple(
        Origin(group.name, group.share / total, _complete_delays(group, sites), group.failover)
        for group in groups
    )


def add_callers(origins: Sequence[Origin], callers: Sequence[Origin], share: float) -> tuple[Origin, ...]:
    """Return `origins` and further `callers`, which together send `share` of the requests."""
    return (
        *(replace(origin, share=origin.share * (1 - share)) for origin in origins),
        *(replace(caller, share=caller.share * share) for caller in callers),
    )


def list_site_callers(topology: Topology, machines: Sequence[str]) -> list[Origin]:
    """Return one origin for each site, with the share that it has of `machines`. Pods can move to any of them."""
    counts = Counter(topology.machine(name).site for name in machines)
    origins = []
    for site in topology.sites:
        nodes = tuple(machine.name for machine in topology.machines_in(site.name))
        if nodes:
            share = counts[site.name] / max(len(machines), 1)
            origins.append(Origin(site.name, share, nodes=nodes))
    return origins


def _list_sites(topology: Topology, machines: Sequence[str]) -> list[str]:
    return list(dict.fromkeys(topology.machine(name).site for name in machines))


def _get_assumed_delay_s() -> float:
    return load_latency_table()["user-one-way"].mid


def _complete_delays(group: UserGroup, sites: Sequence[str]) -> tuple[tuple[str, Distribution], ...]:
    """Return a group's delay to each site. Without a stated one, a site is the furthest, so it attracts no user."""
    stated = dict(group.latency)
    furthest_s = max((delay.quantile(0.5) for delay in stated.values()), default=0.0)
    assumed = Distribution.constant(furthest_s + _get_assumed_delay_s())
    return tuple((site, stated.get(site, assumed)) for site in sites)


def describe_origins(topology: Topology, service: ChainService, failover_s: float) -> list[str]:
    """Return what is assumed about the callers of a Service. `failover_s` is the default time to leave a site."""
    if not (topology.users or service.expose):
        return [
            "A chain without `expose` is assumed to be called by pods beside each replica, over a network that never "
            "fails. To place its callers, add `users` to the spec, or pass `origin` to `latency`."
        ]
    notes = []
    sites = _list_sites(topology, list_replica_machines(service))
    delay = humanize_duration(_get_assumed_delay_s())
    for group in add_assumed_users(topology.users):
        if group.name == ASSUMED_USERS:
            who = f"The {group.share:.0%} of the users that are in no group" if topology.users else "Users"
            notes.append(
                f"{who} are assumed to be outside the cluster, {delay} from every site. To place them, set `users`."
            )
        elif missing := [site for site in sites if site not in dict(group.latency)]:
            notes.append(
                f"The users {group.name} have no `latency` to {join_truncated(missing)}. "
                f"It is assumed to be {delay} more than their longest."
            )
    if len(sites) > 1:
        notes.append(
            "Users go to the nearest site that passes a DNS health check, and to the next one when it is busy. "
            f"Unless their group sets `failover`, they leave a failed site after about {humanize_duration(failover_s)}."
        )
    return notes
