"""Collect kernel logs, events, service logs, resources and etcd status from Talos machines."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack, suppress
from datetime import UTC, datetime
from functools import partial
from math import inf
from queue import Empty, SimpleQueue
from time import monotonic
from typing import TYPE_CHECKING, Any

from meshlab.base.errors import MeshlabError
from meshlab.incident.collect.collectors.formats import format_json_line, format_resource, format_table
from meshlab.incident.collect.collectors.interface import (
    Artifact,
    ArtifactNotFoundError,
    ArtifactSource,
    LiveSources,
)
from meshlab.model.components import Machine

if TYPE_CHECKING:
    from meshlab.live.talos.client import TalosClient

CALL_TIMEOUT_S = 12.0
"""Long enough for a large log on a slow connection."""
EVENT_TIMEOUTS_S = (2.0, 10.0)
"""How long to read the event stream on the first attempt and on the retry."""
RESOURCES = (
    *("services", "machinestatuses", "members", "kubespanpeerstatuses", "kubespanendpoints"),
    *("nodeaddresses", "linkstatuses", "volumestatuses", "networkstatuses", "timestatuses"),
    *("adjtimestatuses", "diagnostics", "oomactions", "staticpodstatuses", "nodestatuses"),
)
"""Resources that describe machine status. None contains secrets."""
_MEMBER_HEADINGS = ("NODE", "ID", "HOSTNAME", "PEER URLS", "CLIENT URLS", "LEARNER")
_STATUS_HEADINGS = (
    *("NODE", "MEMBER", "DB SIZE", "IN USE", "LEADER", "RAFT INDEX", "RAFT TERM", "RAFT APPLIED INDEX"),
    *("LEARNER", "PROTOCOL", "STORAGE", "ERRORS"),
)
"""Headings of ``talosctl etcd members`` and ``status`` (cmd/talosctl/cmd/talos/etcd.go)."""


def find_machine_sources(sources: LiveSources) -> Iterable[ArtifactSource]:
    """Yield a source for each machine that is not known to be unresponsive."""
    if sources.talos is not None:
        for machine in sources.topology.machines:
            if machine.name not in sources.unresponsive_machines:
                clients = TalosClientPool(sources.talos, machine.name)
                yield ArtifactSource(
                    machine.name, partial(_list_artifacts, clients, machine, sources), clients.close
                )


class TalosClientPool:
    """Clients for one machine, one per concurrent request. A client is reused only after a success."""

    def __init__(self, create_client: Callable[[str], TalosClient], machine: str) -> None:
        self._create_client = create_client
        self._machine = machine
        self._idle_clients: SimpleQueue[TalosClient] = SimpleQueue()

    def stream[T](self, request: Callable[[TalosClient], Iterable[T]]) -> Iterator[T]:
        """Run a request on a pooled client and yield its results as they arrive."""
        try:
            client = self._idle_clients.get_nowait()
        except Empty:
            client = self._create_client(self._machine).set_timeout(CALL_TIMEOUT_S)
        with ExitStack() as cleanup:
            cleanup.callback(client.close)
            yield from request(client)
            cleanup.pop_all()
        self._idle_clients.put(client)

    def close(self) -> None:
        """Close the idle clients."""
        with suppress(Empty):
            while True:
                self._idle_clients.get_nowait().close()


def get_machine_folder(machine: Machine) -> str:
    """Return the machine's name, or its address if `files.layouts` would not recognize the name."""
    return machine.name if any(letter.isdigit() for letter in machine.name) else machine.address


def _list_artifacts(clients: TalosClientPool, machine: Machine, sources: LiveSources) -> Iterator[Artifact]:
    from meshlab.live.talos.errors import TalosError

    name = machine.name
    folder = get_machine_folder(machine)

    def build(description: str, file: str, fetch: Callable[..., Iterable[bytes]], **options: str) -> Artifact:
        return Artifact(description, file, partial(clients.stream, partial(fetch, **options)))

    try:
        logs = _list_log_names(clients)
    except TalosError as error:
        # A machine that lost its configuration has a self-signed certificate, and reports its stage to anyone.
        if error.certificate_rejected and sources.maintenance:
            with suppress(MeshlabError), sources.maintenance(name) as client:
                status = list(_fetch_resources(client, name, "MachineStatuses.runtime.talos.dev", "runtime"))
                yield Artifact(
                    f"the stage of {name}", f"{folder}/resources/MachineStatuses.yaml", lambda: status
                )
        raise
    yield build(f"the kernel log of {name}", f"{folder}/dmesg.log", lambda client: client.read_dmesg())
    yield build(f"events of {name}", f"machined-{name}.json", _fetch_events)
    for log in logs:
        file = f"etcd-{name}.log" if log == "etcd" else f"{folder}/service-logs/{log}.log"
        yield build(f"{log}'s log on {name}", file, _fetch_log, log=log)
    yield build(f"the clock of {name}", f"clocks/talos-{name}.txt", _fetch_time, name=name)
    if machine.role == "control-plane":
        yield build(f"etcd's members by {name}", f"members/etcd-{name}.txt", _fetch_etcd_members, name=name)
        yield build(f"etcd's status by {name}", f"status/etcd-{name}.txt", _fetch_etcd_status, name=name)
        yield build(f"etcd's alarms by {name}", f"alarms/etcd-{name}.txt", _fetch_etcd_alarms, name=name)
    for kind, namespace in clients.stream(_list_resource_types):
        plural = kind.split(".")[0]
        file = f"{folder}/resources/{plural}.yaml"
        yield build(f"{plural} of {name}", file, _fetch_resources, name=name, kind=kind, namespace=namespace)


def _list_log_names(clients: TalosClientPool) -> list[str]:
    """List the logs, retrying once: all artifacts depend on this call, and busy machines connect slowly."""
    from meshlab.live.talos.errors import TalosError

    try:
        return list(clients.stream(lambda client: client.log_names()))
    except TalosError as error:
        if error.code != "UNAVAILABLE":
            raise
    return list(clients.stream(lambda client: client.log_names()))


def _fetch_log(client: TalosClient, log: str) -> Iterator[bytes]:
    from meshlab.live.talos.errors import TalosError

    try:
        yield from client.read_log(log)
    except TalosError as error:
        # Talos 1.13.9 returns a plain error, which gRPC sends as UNKNOWN (runtime/logging/circular.go).
        if error.code == "NOT_FOUND" or (error.code == "UNKNOWN" and "was not registered" in error.message):
            raise ArtifactNotFoundError(error.message) from None
        raise


def _fetch_events(client: TalosClient) -> Iterator[bytes]:
    """Yield the machine's buffered events. The stream never ends, so a pause is treated as its end."""
    from google.protobuf.json_format import MessageToDict

    from meshlab.live.talos.errors import TalosError

    failure = None
    for timeout_s in EVENT_TIMEOUTS_S:
        events = []
        started_at = monotonic()
        last_event_s = inf
        try:
            for event in client.events(tail=-1, timeout_s=timeout_s):
                events.append(event)
                last_event_s = monotonic() - started_at
        except TalosError as error:
            if error.code != "DEADLINE_EXCEEDED" or (not events and timeout_s == EVENT_TIMEOUTS_S[-1]):
                failure = error
                break
        # The stream was idle for at least half of the timeout, so all buffered events have arrived.
        if last_event_s < timeout_s / 2:
            break
    for event in events:
        if event.payload is not None:  # the first is a greeting
            data = MessageToDict(event.payload, preserving_proto_field_name=True)
            yield format_json_line(
                {"id": event.id, "actor_id": event.actor_id, "type": event.kind, "data": data}
            )
    if failure is not None:
        raise failure


def _list_resource_types(client: TalosClient) -> Iterator[tuple[str, str]]:
    """Yield the type and namespace of each of `RESOURCES` that this Talos version supports."""
    for definition in client.list("ResourceDefinitions.meta.cosi.dev", "meta"):
        if definition.id.partition(".")[0] in RESOURCES:
            spec = definition.data
            yield str(spec["type"]), str(spec["defaultNamespace"])


def _fetch_resources(client: TalosClient, name: str, kind: str, namespace: str) -> Iterator[bytes]:
    return (format_resource(resource, name) for resource in client.list(kind, namespace))


def _fetch_time(client: TalosClient, name: str) -> Iterator[bytes]:
    """Yield the machine's time and its NTP server's time, as ``talosctl time`` does."""
    reply = client.clock()
    row = (name, reply.server, _format_go_time(reply.localtime), _format_go_time(reply.remotetime))
    yield format_table(("NODE", "NTP-SERVER", "NODE-TIME", "NTP-SERVER-TIME"), [row])


def _format_go_time(timestamp: Any) -> str:
    """Format a protobuf timestamp as Go prints it."""
    second = datetime.fromtimestamp(timestamp.seconds, UTC)
    return f"{second:%Y-%m-%d %H:%M:%S}.{timestamp.nanos:09d} +0000 UTC"


def _fetch_etcd_members(client: TalosClient, name: str) -> Iterator[bytes]:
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
    yield format_table(_MEMBER_HEADINGS, rows)


def _fetch_etcd_status(client: TalosClient, name: str) -> Iterator[bytes]:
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
    yield format_table(_STATUS_HEADINGS, [row])


def _fetch_etcd_alarms(client: TalosClient, name: str) -> Iterator[bytes]:
    alarm_names = {1: "NOSPACE", 2: "CORRUPT"}
    rows = (
        (name, f"{entry.member_id:016x}", alarm_names.get(entry.alarm, entry.alarm))
        for entry in client.etcd_alarms()
    )
    yield format_table(("NODE", "MEMBER", "ALARM"), rows)
