"""Looks at machines over the Talos API, errors turned into reactions."""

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
"""gRPC codes that leave a question open: nobody answered, or had no time for it."""
LOOK_S = 4.0
"""Deadline of a look at one machine, in seconds; a machine without power is silent, not an error."""


@contextmanager
def talos_errors(what: str, *, changing: bool = False) -> Iterator[None]:
    """Turns a Talos error into what the executor does about it (facts: talos-omni-kubespan 1.8)."""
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
        silent = error.code in SILENCE
        said = f"no response from {error.node}" if silent and not changing else f"{what}: {error}"
        raise StepFailed(said, reaction, silent=silent) from None


@dataclass(frozen=True)
class Answer:
    """What a machine says when it is asked in one way; true where it answered.

    ``refusal`` is why it does not speak with us although it is there: credentials that have expired, or that are not of
    its cluster.
    """

    version: str = ""
    refusal: str = ""

    def __bool__(self) -> bool:
        return bool(self.version)


def answers(context: Context, address: str, *, maintenance: bool) -> Answer:
    """Asks a machine for its Talos version, with the cluster's credentials or as one in maintenance mode."""
    from meshlab.live.talos.errors import TalosError

    try:
        with context.connections.talos(address, maintenance=maintenance, timeout_s=LOOK_S) as client:
            return Answer(client.talos_version())
    except NoWay as error:
        raise StepFailed(str(error), "retry", silent=True) from None
    except TalosError as error:
        return Answer(refusal=error.message if error.distrust else "")


def not_heard(context: Context, address: str, known: Answer, fresh: Answer) -> Unreachable:
    """Says why a machine could not be asked, with credentials (`known`) or without (`fresh`).

    Only one that refuses both is there and not ours; one that refuses the first alone has no configuration yet.
    """
    if not (known.refusal and fresh.refusal):
        return Unreachable(f"no response from {address}")
    return Unreachable(
        f"{address} rejects the cluster's credentials ({known.refusal}): {_why_refused(context)}"
    )


def _why_refused(context: Context) -> str:
    """Says what that can be, by the day on which our credentials end."""
    from meshlab.live.talos.pki import expiry

    config = context.connections.talosconfig
    if config is None or not config.certificate:
        return "the machine belongs to another cluster"
    end = expiry(config.certificate)
    if end < datetime.now(UTC):
        return f"the credentials expired on {end:%Y-%m-%d}; `meshlab apply` renews them without node access"
    return (
        f"the credentials are valid until {end:%Y-%m-%d}, so the machine belongs to another cluster, or its clock or"
        " yours is wrong"
    )


def unconfigured(context: Context, settings: Mapping[str, Any]) -> list[str]:
    """Gives the addresses of the machines that are known to have no configuration; nobody needs to ask there."""
    return [address for address, step in settings.get("configured_by", {}).items() if step in context.absent]


def etcd_state(context: Context, address: str) -> str:
    """Gives the state of a control plane's etcd service (``Preparing``, ``Running``, …).

    Raises
    ------
    StepFailed
        The machine does not answer.
    """
    with talos_errors("checking etcd"), context.connections.talos(address, timeout_s=LOOK_S) as client:
        service = client.service_list().get("etcd")
        return "none" if service is None else str(service.state)


def etcd_members(context: Context, address: str, *, insist: bool = False) -> list[Any]:
    """Gives the etcd members that one control plane's own etcd lists; none where it does not run or has no quorum.

    Raises
    ------
    StepFailed
        Nobody answers at that address, and the caller insists on an answer.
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
    """Gives the addresses at which the others reach an etcd member, IPv6 ones without brackets."""
    return frozenset(urlsplit(str(url)).hostname or "" for url in member.peer_urls)


def member_of(listed: Sequence[Any], name: str | None, address: str) -> Any:
    """Gives a master's member: by address and name, else by one of them, for it may meet its peers at another address.

    A member has no name before it has started.
    """
    there = [one for one in listed if address in peer_hosts(one)]
    named = [one for one in listed if one.hostname == name]
    return next(iter([one for one in there if one in named] or there or named), None)


def id_of(member: Any) -> str:
    """Gives a member's id as etcd's programs write it."""
    return f"{member.id:016x}"


@dataclass(frozen=True)
class Stranger:
    """A member of etcd that is no master of the spec; one that never started has its id for a name."""

    id: str
    name: str
    address: str
    learner: bool


@dataclass(frozen=True)
class Roll:
    """Who is in an etcd with its quorum, as the master at `serving` lists them; masters by their addresses."""

    serving: str
    members: tuple[str, ...]
    voters: tuple[str, ...]
    strangers: tuple[Stranger, ...]


def roll(context: Context, masters: Mapping[str, str]) -> Roll | None:
    """Gives who is in etcd, by the names and addresses of the masters; None where none of them has a quorum."""
    for serving in masters.values():
        if listed := etcd_members(context, serving):
            break
    else:
        return None
    own = {at: one for name, at in masters.items() if (one := member_of(listed, name, at)) is not None}
    strangers = tuple(
        Stranger(id_of(one), one.hostname or id_of(one), min(peer_hosts(one), default=""), one.is_learner)
        for one in listed
        if one not in own.values()
    )
    return Roll(serving, tuple(own), tuple(at for at, one in own.items() if not one.is_learner), strangers)


def peers_up(context: Context, address: str) -> tuple[int, float]:
    """Gives how many KubeSpan peers of a machine are up, and the Unix time of the newest handshake."""
    from meshlab.live.talos.resources import KUBESPAN_PEER_STATUS

    with talos_errors("checking KubeSpan"), context.connections.talos(address, timeout_s=LOOK_S) as client:
        peers = client.list(KUBESPAN_PEER_STATUS)
    up = [peer for peer in peers if str(peer.data.get("state", "")) == "up"]
    return len(up), max((_handshake(peer) for peer in up), default=0.0)


def _handshake(peer: Any) -> float:
    stamp = getattr(peer.spec, "last_handshake_time", None)
    return float(stamp.seconds) if stamp is not None else 0.0
