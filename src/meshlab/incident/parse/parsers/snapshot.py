"""Turn the lines of a saved snapshot into the log records that the original objects would give.

A snapshot is the saved state of a cluster: a manifest, and one JSON line per `Record`. Incident analysis reads all
evidence as log records, so each line becomes at least one. `with_state` attaches the `Record` to it, which lets
`store.snapshot` rebuild the state later. docs/reference/snapshot.md describes the format.
"""

from collections.abc import Iterable, Iterator

from meshlab.base.parsing.coercion import as_number, as_string, as_strings
from meshlab.importers.snapshot import Detail, Record
from meshlab.importers.snapshot.kinds import SYSTEM_KINDS
from meshlab.importers.snapshot.storage import parse_variants
from meshlab.incident.parse.parsers.interface import Item, LogParser, LogRecord
from meshlab.incident.parse.parsers.kubernetes import events, objects
from meshlab.incident.parse.parsers.state import with_state
from meshlab.incident.parse.timestamps import ParsedTimestamp

_RECORD_KEYS = {"kind", "file", "line", "detail", "data"}


class SnapshotParser(LogParser):
    """The files that `meshlab snapshot` writes."""

    name = "snapshot"

    def parse_item(self, item: Item) -> Iterable[LogRecord] | None:
        """Return the log records of a manifest or a saved record; None for any other JSON object."""
        # The manifest. It also says which kinds of object were listed, but `store.snapshot` reads that.
        if str(item.get("format")).startswith("meshlab-snapshot-"):
            return [LogRecord(f"snapshot with {item.get('count')} records", None, "info", "meshlab")]
        if item.keys() - {"variants"} != _RECORD_KEYS or not isinstance(item["data"], dict):
            return None
        # Variants are numbers that stand for the masked values of a pod template, so that revisions can be compared.
        variants = parse_variants(item.get("variants"))
        record = Record(
            str(item["kind"]), item["data"], "", detail=Detail(item["detail"]), fingerprints=variants
        )
        if record.kind in SYSTEM_KINDS:
            return _convert_system_record(record)
        if record.kind == "Event":
            # A repeated Event can give two log records. Only one carries the state, so that it is stored once.
            first_event, *later_events = events.parse_event_object(record.data)
            return [with_state(first_event, record), *later_events]
        return objects.convert_to_log_records(record)


def _convert_system_record(record: Record) -> Iterator[LogRecord]:
    """Yield the health of something that is not a Kubernetes object, such as a Talos service or an etcd member."""
    health = record.health
    status = record.status
    parts = (f"{record.kind} {record.name} is {health.state}", health.reason, health.message)
    text = ": ".join(filter(None, parts))
    level = "warning" if health.state in ("down", "degraded") else "info"
    program = "etcd" if record.kind == "EtcdMember" else SYSTEM_KINDS[record.kind]
    kind = "sealed" if status.get("sealed") else "state"
    changed_at = health.since or as_number(status.get("updated"))
    timestamp = ParsedTimestamp(changed_at, resolution=1.0) if changed_at else None
    message = LogRecord(text, timestamp, level, program, record.node or record.name, kind)
    # A peer's state is that of the tunnel from the reporting node to the peer.
    if record.kind == "KubeSpanPeer" and health.state != "unknown":
        tunnel = {"pair": [record.node, record.name], "peer": record.name, "state": health.state}
        message = message._replace(kind="mesh", fields=tunnel)
    service = record.name if record.kind == "TalosService" else None
    yield with_state(message, record, service=service, stage=status.get("stage"), sealed=status.get("sealed"))

    # A member that is in etcd's member list also gives a membership record, which ties its ID to its name.
    if record.kind == "EtcdMember" and status.get("listed") and (member_id := as_string(status.get("id"))):
        learner = bool(status.get("learner"))
        peers = ",".join(as_strings(status.get("peer_urls")))
        fields = {"member": member_id, "name": record.name, "peers": peers, "learner": learner}
        text = f"etcd lists {record.name} ({member_id}) as a {'learner' if learner else 'voter'}"
        yield LogRecord(text, None, "info", "etcd", record.name, "membership", fields | {"status": "started"})
