"""Collect kernel logs, events, service logs, resources and etcd status from Talos machines."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack, suppress
from datetime import UTC, datetime
from functools import partial
from math import inf
from queue import Empty, SimpleQueue
from time import monotonic
from typing import TYPE_CHECKING, Any, TypeVar

from meshlab.incident.collect.collectors.formats import document, line, table
from meshlab.incident.collect.collectors.interface import Holder, Nothing, Piece, Sources
from meshlab.model.components import Machine
from meshlab.model.errors import MeshlabError

if TYPE_CHECKING:
    from meshlab.live.talos.client import TalosClient

T = TypeVar("T")
PATIENCE_S = 12.0
"""Long enough for a large log on a slow connection."""
EVENTS_S = (2.0, 10.0)
"""How long to read the event stream on the first attempt and on the retry."""
RESOURCES = (
    *("services", "machinestatuses", "members", "kubespanpeerstatuses", "kubespanendpoints"),
    *("nodeaddresses", "linkstatuses", "volumestatuses", "networkstatuses", "timestatuses"),
    *("adjtimestatuses", "diagnostics", "oomactions", "staticpodstatuses", "nodestatuses"),
)
"""Resources that describe machine status. None contains secrets."""
_MEMBERS = ("NODE", "ID", "HOSTNAME", "PEER URLS", "CLIENT URLS", "LEARNER")
_STATUS = (
    *("NODE", "MEMBER", "DB SIZE", "IN USE", "LEADER", "RAFT INDEX", "RAFT TERM", "RAFT APPLIED INDEX"),
    *("LEARNER", "PROTOCOL", "STORAGE", "ERRORS"),
)
"""Headings of ``talosctl etcd members`` and ``status`` (cmd/talosctl/cmd/talos/etcd.go)."""


def machines(sources: Sources) -> Iterable[Holder]:
    """Yield a source for each machine that is not known to be unresponsive."""
    if sources.talos is not None:
        for machine in sources.topology.machines:
            if machine.name not in sources.quiet:
                clients = Clients(sources.talos, machine.name)
                yield Holder(machine.name, partial(_pieces, clients, machine, sources), clients.close)


class Clients:
    """Clients for one machine, one per concurrent request. A client is reused only after a success."""

    def __init__(self, make: Callable[[str], TalosClient], machine: str) -> None:
        self._make = make
        self._machine = machine
        self._idle: SimpleQueue[TalosClient] = SimpleQueue()

    def ask(self, use: Callable[[TalosClient], Iterable[T]]) -> Iterator[T]:
        """Run a request on a pooled client and yield its results as they arrive."""
        try:
            client = self._idle.get_nowait()
        except Empty:
            client = self._make(self._machine).patient(PATIENCE_S)
        with ExitStack() as cleanup:
            cleanup.callback(client.close)
            yield from use(client)
            cleanup.pop_all()
        self._idle.put(client)

    def close(self) -> None:
        """Close the idle clients."""
        with suppress(Empty):
            while True:
                self._idle.get_nowait().close()


def folder_of(machine: Machine) -> str:
    """Return the machine's name, or its address if `files.layouts` would not recognize the name."""
    return machine.name if any(letter.isdigit() for letter in machine.name) else machine.address


def _pieces(clients: Clients, machine: Machine, sources: Sources) -> Iterator[Piece]:
    from meshlab.live.talos.errors import TalosError

    name = machine.name
    folder = folder_of(machine)

    def build_artifact(what: str, file: str, use: Callable[[TalosClient], Iterable[bytes]]) -> Piece:
        return Piece(what, file, partial(clients.ask, use))

    try:
        logs = _log_names(clients)
    except TalosError as error:
        # A machine that lost its configuration has a self-signed certificate, and reports its stage to anyone.
        if error.distrust and sources.maintenance:
            with suppress(MeshlabError), sources.maintenance(name) as client:
                status = list(_resources(client, name, "MachineStatuses.runtime.talos.dev", "runtime"))
                yield Piece(
                    f"the stage of {name}", f"{folder}/resources/MachineStatuses.yaml", lambda: status
                )
        raise
    yield build_artifact(
        f"the kernel log of {name}", f"{folder}/dmesg.log", lambda client: client.read_dmesg()
    )
    yield build_artifact(f"events of {name}", f"machined-{name}.json", _events)
    for log in logs:
        file = f"etcd-{name}.log" if log == "etcd" else f"{folder}/service-logs/{log}.log"
        yield build_artifact(f"{log}'s log on {name}", file, partial(_log, log=log))
    yield build_artifact(f"the clock of {name}", f"clocks/talos-{name}.txt", partial(_clock, name=name))
    if machine.role == "control-plane":
        for description, fetch in (("members", _members), ("status", _status), ("alarms", _alarms)):
            yield build_artifact(
                f"etcd's {description} by {name}", f"{description}/etcd-{name}.txt", partial(fetch, name=name)
            )
    for kind, namespace in clients.ask(_kinds):
        plural = kind.split(".")[0]
        fetch = partial(_resources, name=name, kind=kind, namespace=namespace)
        yield build_artifact(f"{plural} of {name}", f"{folder}/resources/{plural}.yaml", fetch)


def _log_names(clients: Clients) -> list[str]:
    """List the logs, retrying once: all artifacts depend on this call, and busy machines connect slowly."""
    from meshlab.live.talos.errors import TalosError

    try:
        return list(clients.ask(lambda client: client.log_names()))
    except TalosError as error:
        if error.code != "UNAVAILABLE":
            raise
    return list(clients.ask(lambda client: client.log_names()))


def _log(client: TalosClient, log: str) -> Iterator[bytes]:
    from meshlab.live.talos.errors import TalosError

    try:
        yield from client.read_log(log)
    except TalosError as error:
        # Talos 1.13.9 returns a plain error, which gRPC sends as UNKNOWN (runtime/logging/circular.go).
        if error.code == "NOT_FOUND" or (error.code == "UNKNOWN" and "was not registered" in error.message):
            raise Nothing(error.message) from None
        raise


def _events(client: TalosClient) -> Iterator[bytes]:
    """Yield the machine's buffered events. The stream never ends, so a pause is treated as its end."""
    from google.protobuf.json_format import MessageToDict

    from meshlab.live.talos.errors import TalosError

    failure = None
    for timeout_s in EVENTS_S:
        events = []
        started_at = monotonic()
        last_event_s = inf
        try:
            for event in client.events(tail=-1, timeout_s=timeout_s):
                events.append(event)
                last_event_s = monotonic() - started_at
        except TalosError as error:
            if error.code != "DEADLINE_EXCEEDED" or (not events and timeout_s == EVENTS_S[-1]):
                failure = error
                break
        if last_event_s < timeout_s / 2:
            break
    for event in events:
        if event.payload is not None:  # the first is a greeting
            data = MessageToDict(event.payload, preserving_proto_field_name=True)
            yield line({"id": event.id, "actor_id": event.actor_id, "type": event.kind, "data": data})
    if failure is not None:
        raise failure


def _kinds(client: TalosClient) -> Iterator[tuple[str, str]]:
    """Yield the type and namespace of each of `RESOURCES` that this Talos version supports."""
    for definition in client.list("ResourceDefinitions.meta.cosi.dev", "meta"):
        if definition.id.partition(".")[0] in RESOURCES:
            spec = definition.data
            yield str(spec["type"]), str(spec["defaultNamespace"])


def _resources(client: TalosClient, name: str, kind: str, namespace: str) -> Iterator[bytes]:
    return (document(resource, name) for resource in client.list(kind, namespace))


def _clock(client: TalosClient, name: str) -> Iterator[bytes]:
    """Yield the machine's time and its NTP server's time, as ``talosctl time`` does."""
    reply = client.clock()
    row = (name, reply.server, _instant(reply.localtime), _instant(reply.remotetime))
    yield table(("NODE", "NTP-SERVER", "NODE-TIME", "NTP-SERVER-TIME"), [row])


def _instant(stamp: Any) -> str:
    """Format a protobuf timestamp as Go prints it."""
    second = datetime.fromtimestamp(stamp.seconds, UTC)
    return f"{second:%Y-%m-%d %H:%M:%S}.{stamp.nanos:09d} +0000 UTC"


def _members(client: TalosClient, name: str) -> Iterator[bytes]:
    """Yield this machine's local etcd member list, which may differ from that of its peers."""
    rows = (
        (
            name,
            f"{member.id:016x}",
            member.hostname,
            ",".join(member.peer_urls),
            ",".join(member.client_urls),
            str(member.is_learner).lower(),
        )
        for member in client.etcd_member_list(query_local=True)
    )
    yield table(_MEMBERS, rows)


def _status(client: TalosClient, name: str) -> Iterator[bytes]:
    status = client.etcd_status()
    size = status.db_size
    used = status.db_size_in_use
    row = (
        name,
        f"{status.member_id:016x}",
        f"{size / 1e6:.1f} MB",
        f"{used / 1e6:.1f} MB ({used / size if size else 0:.2%})",
        f"{status.leader:016x}",
        status.raft_index,
        status.raft_term,
        status.raft_applied_index,
        str(status.is_learner).lower(),
        status.protocol_version,
        status.storage_version,
        ", ".join(status.errors),
    )
    yield table(_STATUS, [row])


def _alarms(client: TalosClient, name: str) -> Iterator[bytes]:
    alarm_names = {1: "NOSPACE", 2: "CORRUPT"}
    rows = (
        (name, f"{entry.member_id:016x}", alarm_names.get(entry.alarm, entry.alarm))
        for entry in client.etcd_alarms()
    )
    yield table(("NODE", "MEMBER", "ALARM"), rows)
