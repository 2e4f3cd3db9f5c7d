"""Read-only Talos API queries that operations share, and translation of Talos errors."""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Any, ClassVar
from urllib.parse import urlsplit

from meshlab.live.errors import NoRouteError
from meshlab.live.talos.errors import TalosError
from meshlab.live.talos.pki import expiry
from meshlab.live.talos.resources import KUBESPAN_PEER_STATUS
from meshlab.provision.plan.declaration import Declaration
from meshlab.provision.plan.outcome import Reaction, StepFailed, Unreachable
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.interface import Operation

if TYPE_CHECKING:
    from meshlab.live.talos.client import TalosClient

UNRESPONSIVE_CODES = ("UNAVAILABLE", "DEADLINE_EXCEEDED", "RESOURCE_EXHAUSTED")
"""gRPC codes of an unreachable or overloaded node."""
_NOSPACE_ALARM_CODE = 1
PROBE_TIMEOUT_S = 4.0
"""The timeout for probing one machine. A powered-off machine times out instead of returning an error."""


@dataclass(kw_only=True)
class MachineOperation(Operation):
    """An operation on the one machine whose Talos API is at `address`."""

    systems: ClassVar[tuple[str, ...]] = ("talos",)

    address: str

    def list_machines(self) -> tuple[str, ...]:
        """A plan stores only the machine's address. Its name is that in the step's effects, if there are any."""
        return self.step.affected_components

    def declare(self) -> Declaration:
        return replace(super().declare(), address=self.address)

    def connect(self, context: OperationContext, **options: Any) -> Any:
        """Return a client of the machine's Talos API, for a ``with`` statement."""
        return context.connections.talos(self.address, **options)


@contextmanager
def translate_talos_errors(action: str, *, mutating: bool = False) -> Iterator[None]:
    """Convert Talos errors to `StepFailed`. Set `mutating` for writes, whose outcome a lost response leaves unknown."""
    try:
        yield
    except NoRouteError as error:
        raise StepFailed(
            f"{action}: {error}", "unknown" if mutating else "retry", unresponsive=True
        ) from None
    except TalosError as error:
        reaction: Reaction = "stop"
        if error.outcome_unknown:
            reaction = "unknown" if mutating else "retry"
        elif error.code in ("FAILED_PRECONDITION", "RESOURCE_EXHAUSTED", "ABORTED"):
            reaction = "retry"
        unresponsive = error.code in UNRESPONSIVE_CODES
        message = f"no response from {error.node}" if unresponsive and not mutating else f"{action}: {error}"
        raise StepFailed(message, reaction, unresponsive=unresponsive) from None


@contextmanager
def probe_talos(
    context: OperationContext, address: str, action: str, **options: Any
) -> Iterator[TalosClient]:
    """Connect to a machine for reads that time out after `PROBE_TIMEOUT_S`, and translate their errors."""
    with (
        translate_talos_errors(action),
        context.connections.talos(address, timeout_s=PROBE_TIMEOUT_S, **options) as client,
    ):
        yield client


@contextmanager
def change_talos(
    context: OperationContext, address: str, action: str, **options: Any
) -> Iterator[TalosClient]:
    """Connect to a machine for writes, whose outcome a lost response leaves unknown."""
    with (
        translate_talos_errors(action, mutating=True),
        context.connections.talos(address, **options) as client,
    ):
        yield client


@dataclass(frozen=True)
class VersionReply:
    """The result of a Talos version request; truthy if it succeeded.

    ``refusal`` is the error of a reachable machine that rejects the credentials as expired or from another cluster.
    """

    version: str = ""
    refusal: str = ""

    def __bool__(self) -> bool:
        return bool(self.version)


def query_version(context: OperationContext, address: str, *, maintenance: bool) -> VersionReply:
    """Request a machine's Talos version, with the cluster's credentials or through the maintenance API."""
    try:
        with context.connections.talos(address, maintenance=maintenance, timeout_s=PROBE_TIMEOUT_S) as client:
            return VersionReply(client.talos_version())
    except NoRouteError as error:
        raise StepFailed(str(error), "retry", unresponsive=True) from None
    except TalosError as error:
        return VersionReply(refusal=error.message if error.certificate_rejected else "")


def explain_unreachable(
    context: OperationContext, address: str, authenticated: VersionReply, insecure: VersionReply
) -> Unreachable:
    """Explain why a machine answered neither the authenticated nor the insecure request.

    The credentials are blamed only if both were rejected. An unconfigured machine rejects just the first.
    """
    if not (authenticated.refusal and insecure.refusal):
        return Unreachable(f"no response from {address}")
    return Unreachable(
        f"{address} rejects the cluster's credentials ({authenticated.refusal}): {_explain_rejection(context)}"
    )


def _explain_rejection(context: OperationContext) -> str:
    """Return the likely cause of rejected credentials, based on their expiry date."""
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


def read_etcd_state(context: OperationContext, address: str) -> str:
    """Return the state of a control-plane node's etcd service, such as ``Preparing`` or ``Running``.

    Raises
    ------
    StepFailed
        The machine does not answer.
    """
    with probe_talos(context, address, "checking etcd") as client:
        service = client.service_list().get("etcd")
        return "none" if service is None else str(service.state)


def list_etcd_members(
    context: OperationContext, address: str, *, require_response: bool = False
) -> list[Any]:
    """Return the members that one node's etcd lists; empty if it is not running or has no quorum.

    Raises
    ------
    StepFailed
        There is no route to the node, or it is unresponsive and `require_response` is set.
    """
    try:
        with context.connections.talos(address, timeout_s=PROBE_TIMEOUT_S) as client:
            return client.etcd_member_list(query_local=True)
    except NoRouteError as error:
        raise StepFailed(str(error), "retry", unresponsive=True) from None
    except TalosError as error:
        if require_response and error.code in UNRESPONSIVE_CODES:
            raise StepFailed(f"no response from etcd on {address}", "retry", unresponsive=True) from None
        return []


def has_nospace_alarm(context: OperationContext, address: str) -> bool:
    """Return whether a node's etcd is known to refuse writes because it is full."""
    with translate_talos_errors("reading etcd's alarms"):
        try:
            with context.connections.talos(address, timeout_s=PROBE_TIMEOUT_S) as client:
                return any(alarm.alarm == _NOSPACE_ALARM_CODE for alarm in client.etcd_alarms())
        except TalosError:
            return False


def get_peer_hosts(member: Any) -> frozenset[str]:
    """Return the hosts of an etcd member's peer URLs. IPv6 addresses have no brackets."""
    return frozenset(urlsplit(str(url)).hostname or "" for url in member.peer_urls)


def find_member(members: Sequence[Any], name: str | None, address: str) -> Any:
    """Return a node's etcd member, or None. Match by address and name, then by address, then by name.

    A member may advertise a different peer address, and has no name until it has started.
    """
    by_address = [member for member in members if address in get_peer_hosts(member)]
    by_name = [member for member in members if member.hostname == name]
    by_both = [member for member in by_address if member in by_name]
    return next(iter(by_both or by_address or by_name), None)


def format_member_id(member: Any) -> str:
    """Return a member's ID in hexadecimal, as etcd's tools print it."""
    return f"{member.id:016x}"


@dataclass(frozen=True)
class UnknownEtcdMember:
    """An etcd member that is not a control-plane node of the spec. If it never started, its name is its ID."""

    id: str
    name: str
    address: str
    learner: bool


@dataclass(frozen=True)
class EtcdMembership:
    """The etcd membership that the node at `source_address` reports. `members` and `voters` are addresses."""

    source_address: str
    members: tuple[str, ...]
    voters: tuple[str, ...]
    unknown_members: tuple[UnknownEtcdMember, ...]


def read_etcd_membership(
    context: OperationContext, control_plane: Mapping[str, str]
) -> EtcdMembership | None:
    """Read the membership from the first node that has quorum, if any. `control_plane` maps names to addresses."""
    for source_address in control_plane.values():
        if members := list_etcd_members(context, source_address):
            break
    else:
        return None
    by_address = {}
    for name, address in control_plane.items():
        member = find_member(members, name, address)
        if member is not None:
            by_address[address] = member
    unknown = tuple(
        UnknownEtcdMember(
            format_member_id(member),
            member.hostname or format_member_id(member),
            min(get_peer_hosts(member), default=""),
            member.is_learner,
        )
        for member in members
        if member not in by_address.values()
    )
    voters = tuple(address for address, member in by_address.items() if not member.is_learner)
    return EtcdMembership(source_address, tuple(by_address), voters, unknown)


def read_kubespan_status(context: OperationContext, address: str) -> tuple[int, float]:
    """Return the number of a machine's KubeSpan peers that are up, and the Unix time of the latest handshake."""
    with probe_talos(context, address, "checking KubeSpan") as client:
        peers = client.list(KUBESPAN_PEER_STATUS)
    connected_peers = [peer for peer in peers if str(peer.data.get("state", "")) == "up"]
    return len(connected_peers), max((_get_handshake_time(peer) for peer in connected_peers), default=0.0)


def _get_handshake_time(peer: Any) -> float:
    timestamp = getattr(peer.spec, "last_handshake_time", None)
    return float(timestamp.seconds) if timestamp is not None else 0.0
