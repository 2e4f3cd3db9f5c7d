"""Read-only Talos API queries that operations share, and translation of Talos errors."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any
from urllib.parse import urlsplit

from meshlab.live.errors import NoWay
from meshlab.provision.systems.context import Context
from meshlab.provision.systems.outcome import Reaction, StepFailed, Unreachable

SILENCE = ("UNAVAILABLE", "DEADLINE_EXCEEDED", "RESOURCE_EXHAUSTED")
"""gRPC codes of an unreachable or overloaded node."""
LOOK_S = 4.0
"""The timeout for probing one machine. A powered-off machine times out instead of returning an error."""


@contextmanager
def talos_errors(what: str, *, changing: bool = False) -> Iterator[None]:
    """Convert Talos errors to `StepFailed`. Set `changing` for writes, whose outcome a lost response leaves unknown."""
    from meshlab.live.talos.errors import TalosError

    try:
        yield
    except NoWay as error:
        raise StepFailed(f"{what}: {error}", "unknown" if changing else "retry", silent=True) from None
    except TalosError as error:
        reaction: Reaction = "stop"
        if error.outcome_unknown:
            reaction = "unknown" if changing else "retry"
        elif error.code in ("FAILED_PRECONDITION", "RESOURCE_EXHAUSTED", "ABORTED"):
            reaction = "retry"
        unresponsive = error.code in SILENCE
        message = f"no response from {error.node}" if unresponsive and not changing else f"{what}: {error}"
        raise StepFailed(message, reaction, silent=unresponsive) from None


@dataclass(frozen=True)
class Answer:
    """The result of a Talos version request; truthy if it succeeded.

    ``refusal`` is the error of a reachable machine that rejects the credentials as expired or from another cluster.
    """

    version: str = ""
    refusal: str = ""

    def __bool__(self) -> bool:
        return bool(self.version)


def answers(context: Context, address: str, *, maintenance: bool) -> Answer:
    """Request a machine's Talos version, with the cluster's credentials or through the maintenance API."""
    from meshlab.live.talos.errors import TalosError

    try:
        with context.connections.talos(address, maintenance=maintenance, timeout_s=LOOK_S) as client:
            return Answer(client.talos_version())
    except NoWay as error:
        raise StepFailed(str(error), "retry", silent=True) from None
    except TalosError as error:
        return Answer(refusal=error.message if error.distrust else "")


def not_heard(context: Context, address: str, known: Answer, fresh: Answer) -> Unreachable:
    """Explain why a machine answered neither the authenticated nor the insecure request.

    The credentials are blamed only if both were rejected. An unconfigured machine rejects just the first.
    """
    if not (known.refusal and fresh.refusal):
        return Unreachable(f"no response from {address}")
    return Unreachable(
        f"{address} rejects the cluster's credentials ({known.refusal}): {_why_refused(context)}"
    )


def _why_refused(context: Context) -> str:
    """Return the likely cause of rejected credentials, based on their expiry date."""
    from meshlab.live.talos.pki import expiry

    config = context.connections.talosconfig
    if config is None or not config.certificate:
        return "the machine belongs to another cluster"
    expires_at = expiry(config.certificate)
    if expires_at < datetime.now(UTC):
        return f"the credentials expired on {expires_at:%Y-%m-%d}; `meshlab apply` renews them without node access"
    return (
        f"the credentials are valid until {expires_at:%Y-%m-%d}, so the machine belongs to another cluster, or its"
        " clock or yours is wrong"
    )


def unconfigured(context: Context, settings: Mapping[str, Any]) -> list[str]:
    """Return the addresses of machines that are known to be unconfigured, and so need not be queried."""
    return [address for address, step in settings.get("configured_by", {}).items() if step in context.absent]


def etcd_state(context: Context, address: str) -> str:
    """Return the state of a control-plane node's etcd service, such as ``Preparing`` or ``Running``.

    Raises
    ------
    StepFailed
        The machine does not answer.
    """
    with talos_errors("checking etcd"), context.connections.talos(address, timeout_s=LOOK_S) as client:
        service = client.service_list().get("etcd")
        return "none" if service is None else str(service.state)


def etcd_members(context: Context, address: str, *, insist: bool = False) -> list[Any]:
    """Return the members that one node's etcd lists; empty if it is not running or has no quorum.

    Raises
    ------
    StepFailed
        There is no route to the node, or it is unresponsive and `require_response` is set.
    """
    from meshlab.live.talos.errors import TalosError

    try:
        with context.connections.talos(address, timeout_s=LOOK_S) as client:
            return client.etcd_member_list(query_local=True)
    except NoWay as error:
        raise StepFailed(str(error), "retry", silent=True) from None
    except TalosError as error:
        if insist and error.code in SILENCE:
            raise StepFailed(f"no response from etcd on {address}", "retry", silent=True) from None
        return []


def peer_hosts(member: Any) -> frozenset[str]:
    """Return the hosts of an etcd member's peer URLs. IPv6 addresses have no brackets."""
    return frozenset(urlsplit(str(url)).hostname or "" for url in member.peer_urls)


def member_of(listed: Sequence[Any], name: str | None, address: str) -> Any:
    """Return a node's etcd member, or None. Match by address and name, then by address, then by name.

    A member may advertise a different peer address, and has no name until it has started.
    """
    by_address = [member for member in listed if address in peer_hosts(member)]
    by_name = [member for member in listed if member.hostname == name]
    by_both = [member for member in by_address if member in by_name]
    return next(iter(by_both or by_address or by_name), None)


def id_of(member: Any) -> str:
    """Return a member's ID in hexadecimal, as etcd's tools print it."""
    return f"{member.id:016x}"


@dataclass(frozen=True)
class Stranger:
    """An etcd member that is not a control-plane node of the spec. If it never started, its name is its ID."""

    id: str
    name: str
    address: str
    learner: bool


@dataclass(frozen=True)
class Roll:
    """The etcd membership that the node at `source_address` reports. `members` and `voters` are addresses."""

    serving: str
    members: tuple[str, ...]
    voters: tuple[str, ...]
    strangers: tuple[Stranger, ...]


def roll(context: Context, masters: Mapping[str, str]) -> Roll | None:
    """Read the membership from the first node that has quorum, if any. `control_plane` maps names to addresses."""
    for source_address in masters.values():
        if members := etcd_members(context, source_address):
            break
    else:
        return None
    by_address = {}
    for name, address in masters.items():
        member = member_of(members, name, address)
        if member is not None:
            by_address[address] = member
    unknown = tuple(
        Stranger(
            id_of(member),
            member.hostname or id_of(member),
            min(peer_hosts(member), default=""),
            member.is_learner,
        )
        for member in members
        if member not in by_address.values()
    )
    voters = tuple(address for address, member in by_address.items() if not member.is_learner)
    return Roll(source_address, tuple(by_address), voters, unknown)


def peers_up(context: Context, address: str) -> tuple[int, float]:
    """Return the number of a machine's KubeSpan peers that are up, and the Unix time of the latest handshake."""
    from meshlab.live.talos.resources import KUBESPAN_PEER_STATUS

    with talos_errors("checking KubeSpan"), context.connections.talos(address, timeout_s=LOOK_S) as client:
        peers = client.list(KUBESPAN_PEER_STATUS)
    up = [peer for peer in peers if str(peer.data.get("state", "")) == "up"]
    return len(up), max((_handshake(peer) for peer in up), default=0.0)


def _handshake(peer: Any) -> float:
    timestamp = getattr(peer.spec, "last_handshake_time", None)
    return float(timestamp.seconds) if timestamp is not None else 0.0
