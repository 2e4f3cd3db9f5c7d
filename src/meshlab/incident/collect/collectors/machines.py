"""What Talos machines hold: the kernel's log, events, the logs of all services, resources, and etcd's own view."""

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
"""Deadline of a call: a log may be long, and the way slow."""
EVENTS_S = (2.0, 10.0)
"""How long the stream of events is listened to, and how long where that was not enough."""
RESOURCES = (
    *("services", "machinestatuses", "members", "kubespanpeerstatuses", "kubespanendpoints"),
    *("nodeaddresses", "linkstatuses", "volumestatuses", "networkstatuses", "timestatuses"),
    *("adjtimestatuses", "diagnostics", "oomactions", "staticpodstatuses", "nodestatuses"),
)
"""Resources that tell how a machine stands; none holds a secret."""
_MEMBERS = ("NODE", "ID", "HOSTNAME", "PEER URLS", "CLIENT URLS", "LEARNER")
_STATUS = (
    *("NODE", "MEMBER", "DB SIZE", "IN USE", "LEADER", "RAFT INDEX", "RAFT TERM", "RAFT APPLIED INDEX"),
    *("LEARNER", "PROTOCOL", "STORAGE", "ERRORS"),
)
"""Headings of ``talosctl etcd members`` and ``status`` (cmd/talosctl/cmd/talos/etcd.go)."""


def machines(sources: Sources) -> Iterable[Holder]:
    """Gives every machine that is not known to be silent."""
    if sources.talos is not None:
        for machine in sources.topology.machines:
            if machine.name not in sources.quiet:
                clients = Clients(sources.talos, machine.name)
                yield Holder(machine.name, partial(_pieces, clients, machine, sources), clients.close)


class Clients:
    """Clients of one machine, one for each question at a time. Who answered well is asked the next one too."""

    def __init__(self, make: Callable[[str], TalosClient], machine: str) -> None:
        self._make = make
        self._machine = machine
        self._idle: SimpleQueue[TalosClient] = SimpleQueue()

    def ask(self, use: Callable[[TalosClient], Iterable[T]]) -> Iterator[T]:
        """Gives what a client gives, as it comes."""
        try:
            client = self._idle.get_nowait()
        except Empty:
            client = self._make(self._machine).patient(PATIENCE_S)
        with ExitStack() as opened:
            opened.callback(client.close)
            yield from use(client)
            opened.pop_all()
        self._idle.put(client)

    def close(self) -> None:
        """Ends the connections that are not in use."""
        with suppress(Empty):
            while True:
                self._idle.get_nowait().close()


def folder_of(machine: Machine) -> str:
    """Gives the folder for a machine's files: its name, where that looks like a machine's to whoever reads them."""
    return machine.name if any(letter.isdigit() for letter in machine.name) else machine.address


def _pieces(clients: Clients, machine: Machine, sources: Sources) -> Iterator[Piece]:
    from meshlab.live.talos.errors import TalosError

    name = machine.name
    folder = folder_of(machine)

    def piece(what: str, file: str, use: Callable[[TalosClient], Iterable[bytes]]) -> Piece:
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
    yield piece(f"the kernel log of {name}", f"{folder}/dmesg.log", lambda client: client.read_dmesg())
    yield piece(f"events of {name}", f"machined-{name}.json", _events)
    for log in logs:
        file = f"etcd-{name}.log" if log == "etcd" else f"{folder}/service-logs/{log}.log"
        yield piece(f"{log}'s log on {name}", file, partial(_log, log=log))
    yield piece(f"the clock of {name}", f"clocks/talos-{name}.txt", partial(_clock, name=name))
    if machine.role == "control-plane":
        for what, ask in (("members", _members), ("status", _status), ("alarms", _alarms)):
            yield piece(f"etcd's {what} by {name}", f"{what}/etcd-{name}.txt", partial(ask, name=name))
    for kind, namespace in clients.ask(_kinds):
        plural = kind.split(".")[0]
        ask = partial(_resources, name=name, kind=kind, namespace=namespace)
        yield piece(f"{plural} of {name}", f"{folder}/resources/{plural}.yaml", ask)


def _log_names(clients: Clients) -> list[str]:
    """Asks twice: all that a machine has hangs on this answer, and one that is busy is slow to take a connection."""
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
    """Gives the events that the machine still keeps. Its stream never ends: all has come when it has been quiet."""
    from google.protobuf.json_format import MessageToDict

    from meshlab.live.talos.errors import TalosError

    broken = None
    for seconds in EVENTS_S:
        found = []
        begun = monotonic()
        last = inf
        try:
            for event in client.events(tail=-1, timeout_s=seconds):
                found.append(event)
                last = monotonic() - begun
        except TalosError as error:
            if error.code != "DEADLINE_EXCEEDED" or (not found and seconds == EVENTS_S[-1]):
                broken = error
                break
        if last < seconds / 2:
            break
    for event in found:
        if event.payload is not None:  # the first is a greeting
            data = MessageToDict(event.payload, preserving_proto_field_name=True)
            yield line({"id": event.id, "actor_id": event.actor_id, "type": event.kind, "data": data})
    if broken is not None:
        raise broken


def _kinds(client: TalosClient) -> Iterator[tuple[str, str]]:
    """Gives the types that this machine's version has, with their namespaces."""
    for definition in client.list("ResourceDefinitions.meta.cosi.dev", "meta"):
        if definition.id.partition(".")[0] in RESOURCES:
            told = definition.data
            yield str(told["type"]), str(told["defaultNamespace"])


def _resources(client: TalosClient, name: str, kind: str, namespace: str) -> Iterator[bytes]:
    return (document(one, name) for one in client.list(kind, namespace))


def _clock(client: TalosClient, name: str) -> Iterator[bytes]:
    """Gives a machine's time beside that of its time server, as ``talosctl time`` does."""
    told = client.clock()
    row = (name, told.server, _instant(told.localtime), _instant(told.remotetime))
    yield table(("NODE", "NTP-SERVER", "NODE-TIME", "NTP-SERVER-TIME"), [row])


def _instant(stamp: Any) -> str:
    """Gives a protobuf's timestamp as Go prints it."""
    second = datetime.fromtimestamp(stamp.seconds, UTC)
    return f"{second:%Y-%m-%d %H:%M:%S}.{stamp.nanos:09d} +0000 UTC"


def _members(client: TalosClient, name: str) -> Iterator[bytes]:
    """Gives the members as this machine's own etcd knows them, which may be another list than that of the others."""
    rows = (
        (
            name,
            f"{one.id:016x}",
            one.hostname,
            ",".join(one.peer_urls),
            ",".join(one.client_urls),
            str(one.is_learner).lower(),
        )
        for one in client.etcd_member_list(query_local=True)
    )
    yield table(_MEMBERS, rows)


def _status(client: TalosClient, name: str) -> Iterator[bytes]:
    told = client.etcd_status()
    size = told.db_size
    used = told.db_size_in_use
    row = (
        name,
        f"{told.member_id:016x}",
        f"{size / 1e6:.1f} MB",
        f"{used / 1e6:.1f} MB ({used / size if size else 0:.2%})",
        f"{told.leader:016x}",
        told.raft_index,
        told.raft_term,
        told.raft_applied_index,
        str(told.is_learner).lower(),
        told.protocol_version,
        told.storage_version,
        ", ".join(told.errors),
    )
    yield table(_STATUS, [row])


def _alarms(client: TalosClient, name: str) -> Iterator[bytes]:
    alarms = {1: "NOSPACE", 2: "CORRUPT"}
    rows = ((name, f"{one.member_id:016x}", alarms.get(one.alarm, one.alarm)) for one in client.etcd_alarms())
    yield table(("NODE", "MEMBER", "ALARM"), rows)
