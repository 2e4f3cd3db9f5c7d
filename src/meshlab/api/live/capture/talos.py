"""Read machines, their services, KubeSpan peers and etcd members through the Talos API."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from typing import Any

from meshlab.api.live.addresses import get_addresses
from meshlab.api.live.capture.parallel import ParallelReads, describe_failed_read, format_error
from meshlab.importers.snapshot import Health, Record, Snapshot, system_record
from meshlab.importers.snapshot.files.talos import service_record
from meshlab.model import LiveError, Machine
from meshlab.provision.state.connections import Connections

SOURCE = "Talos"


@dataclass(frozen=True)
class MachineReader:
    """Reads one machine. Its services and peers are read only after it has responded."""

    reads: ParallelReads
    connections: Connections
    machine: Machine

    def start(self) -> None:
        """Start the first read."""
        self.reads.start("TalosMachine", self.machine.name, self._read_machine_status)

    def _start(self, kind: str, read: Callable[[Any], Iterable[Record]]) -> None:
        def run() -> list[Record]:
            with self.connections.talos(self.machine.address) as client:
                return list(read(client))

        self.reads.start(kind, self.machine.name, run)

    def _build_record(self, kind: str, name: str, health: Health, **status: Any) -> Record:
        return system_record(kind, name, health, SOURCE, node=self.machine.name, **status)

    def _read_machine_status(self) -> Iterable[Record]:
        from meshlab.live.talos.errors import TalosError
        from meshlab.live.talos.resources import MACHINE_STATUS

        name = self.machine.name
        address = self.machine.address
        if address not in get_addresses(self.machine):
            raise LiveError(f"the spec does not state the address of {name}")
        identity = {"address": address, "role": self.machine.role}
        try:
            with self.connections.talos(address) as client:
                spec = client.get(MACHINE_STATUS, "machine").spec
                version = client.talos_version()
        except TalosError as error:
            if error.certificate_rejected or error.code not in ("UNAVAILABLE", "DEADLINE_EXCEEDED"):
                raise
            reason = format_error("talos", error)
            health = Health("unknown", "no response", reason)
            record = self._build_record("TalosMachine", name, health, no_response=reason, **identity)
            return Snapshot([record], [describe_failed_read("TalosMachine", name, error)])
        self._start("TalosService", self._read_services)
        self._start("KubeSpanPeer", self._read_peers)
        stage = _get_enum_name(spec, "stage")
        unmet_conditions = [condition.name for condition in spec.status.unmet_conditions]
        if stage == "running":
            state = "degraded" if unmet_conditions else "up"
        else:
            state = "unknown" if stage == "unknown" else "down"
        status = {"stage": stage, "version": version, "unmet": unmet_conditions, **identity}
        return [
            self._build_record(
                "TalosMachine", name, Health(state, stage, ", ".join(unmet_conditions)), **status
            )
        ]

    def _read_services(self, client: Any) -> Iterator[Record]:
        for name, service in client.service_list().items():
            if name == "etcd" and service.state == "Running":
                self._start("EtcdMember", self._read_etcd_status)
                self._start("EtcdMember", _read_etcd_members)
            check = service.health
            if check.unknown:
                result = "?"
            else:
                result = "OK" if check.healthy else "Fail"
            last_event = service.events.events[-1].msg if service.events.events else ""
            message = check.last_message if service.state == "Running" else last_event
            yield service_record(name, service.state, result, SOURCE, node=self.machine.name, message=message)

    def _read_peers(self, client: Any) -> Iterator[Record]:
        from meshlab.live.talos.resources import KUBESPAN_PEER_STATUS

        peers = [
            (peer.spec.label or peer.id, _get_enum_name(peer.spec, "state"))
            for peer in client.list(KUBESPAN_PEER_STATUS)
        ]
        # A replaced machine remains a peer, under the same name, until its discovery record expires.
        running = {self.machine.name, *(name for name, state in peers if state == "up")}
        for name, state in peers:
            if state == "up" or name not in running:
                yield self._build_record("KubeSpanPeer", name, Health(state, state))

    def _read_etcd_status(self, client: Any) -> Iterator[Record]:
        status = client.etcd_status()
        errors = [error.strip() for error in status.errors]
        stalled = bool(status.leader) and not status.is_learner and _is_stalled(client)
        if stalled:
            health = Health("down", "does not apply Raft entries", "; ".join(errors))
        elif status.leader:
            role = "learner" if status.is_learner else "voter"
            health = Health("degraded" if errors else "up", role, "; ".join(errors))
        else:
            health = Health("down", "no leader", "; ".join(errors))
        yield self._build_record(
            "EtcdMember",
            f"{status.member_id:x}",
            health,
            learner=status.is_learner,
            leader=f"{status.leader:x}" if status.leader else "",
            term=status.raft_term,
            errors=errors,
            stalled=stalled,
        )


def _is_stalled(client: Any) -> bool:
    """A member with a stalled disk still reports its status, but listing alarms goes through Raft."""
    from meshlab.live.talos.errors import TalosError

    try:
        client.etcd_alarms()
    except TalosError as error:
        if error.code in ("PERMISSION_DENIED", "UNAUTHENTICATED"):
            raise  # recorded as a denied read, not as a failed member
        return True
    return False


def _read_etcd_members(client: Any) -> Iterator[Record]:
    for member in client.etcd_member_list(query_local=True):
        yield system_record(
            "EtcdMember",
            f"{member.id:x}",
            Health("unknown", "did not report its status"),
            SOURCE,
            hostname=member.hostname,
            peer_urls=list(member.peer_urls),
            learner=member.is_learner,
            listed=True,
        )


def merge_etcd_members(records: Iterable[Record]) -> Iterator[Record]:
    """Combine each member's own status with its entry in the member lists. The input is named by member ID."""
    statuses: dict[str, dict[str, Any]] = {}
    nodes = {}
    # A member's own status has a node. It is applied last.
    for record in sorted(records, key=lambda record: (bool(record.node), record.name)):
        statuses.setdefault(record.name, {}).update(record.status)
        nodes[record.name] = record.node
    hostnames = [status.get("hostname") for status in statuses.values()]
    for member_id, status in statuses.items():
        health = Health(*(status.pop(field) for field in Health._fields))
        hostname = status.get("hostname")
        # A machine that was reset without leaving etcd has two members.
        name = hostname if hostname and hostnames.count(hostname) == 1 else member_id
        yield system_record("EtcdMember", name, health, SOURCE, node=nodes[member_id], id=member_id, **status)


def _get_enum_name(message: Any, name: str) -> str:
    """Return a Talos enum field without its two-word prefix: ``MACHINE_STAGE_RUNNING`` is ``running``."""
    value = message.DESCRIPTOR.fields_by_name[name].enum_type.values_by_number.get(getattr(message, name))
    return "unknown" if value is None else " ".join(value.name.lower().split("_")[2:])
