"""Compare two snapshots of a cluster, without what changes in normal operation.

A `Record` is one object, and its `detail` tells how much of it the source showed, from a table row up to full JSON.
A snapshot "covers" a kind if it lists every such object, so that an absent one does not exist. Secrets are masked, and
two masked values can be compared only within one snapshot.
"""

from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from meshlab.base.masking.text import MASK
from meshlab.base.messages.sanitize import join_truncated
from meshlab.base.parsing.coercion import as_mapping, as_mappings, as_string
from meshlab.importers.snapshot.addresses import BARE_NAME_KEY, list_recorded_addresses
from meshlab.importers.snapshot.changes.fields import (
    RESTARTED_AT,
    Difference,
    Fields,
    compare_fields,
    compare_templates,
    flatten,
)
from meshlab.importers.snapshot.changes.interface import format_object
from meshlab.importers.snapshot.changes.rollouts import group_revisions
from meshlab.importers.snapshot.config_maps import CONFIG_MAP
from meshlab.importers.snapshot.health import unix_time
from meshlab.importers.snapshot.kinds import SYSTEM_KINDS
from meshlab.importers.snapshot.records import Detail, Key, Record
from meshlab.importers.snapshot.revisions import get_pod_template
from meshlab.importers.snapshot.snapshot import Snapshot

OBJECT, STATE = "object", "state"
"""The fields for an object's existence and for its health."""
HIDDEN = "a masked value or annotation"
_ROUTINE_KINDS = ("Event", "Lease", "NodeMetrics", "PodMetrics", "ControllerRevision", "Endpoints")
_GENERATED_KINDS = ("Pod", "ReplicaSet", "Job")
_NODE_STATUS = ("nodeInfo", "allocatable", "addresses")
_SYSTEM_STATUS = ("version", "address", "role", "learner", "voter", "id", "instance_type")


class SnapshotComparison:
    """The `differences` of each object that changed, and `notes` on what could not be compared.

    Events, leases, metrics, counters, autoscaling and the replacement of healthy pods are left out.
    """

    def __init__(self, before: Snapshot, after: Snapshot) -> None:
        self.before = before
        self.after = after
        self._old_revisions = group_revisions(before)
        self._new_revisions = group_revisions(after)
        self._autoscaled = {
            (as_string(target.get("kind")), scaler.namespace, as_string(target.get("name")))
            for scaler in after.get_records("HorizontalPodAutoscaler")
            if (target := as_mapping(scaler.get("spec", "scaleTargetRef")))
        }
        self._unread_kinds: set[str] = set()
        self._partial_kinds: set[str] = set()
        self._masked: list[str] = []
        keys = sorted({record.key for record in (*before, *after) if record.kind not in _ROUTINE_KINDS})
        self.differences = {key: found for key in keys if (found := list(self._compare(key)))}
        self.notes = tuple(self._list_notes())

    def _compare(self, key: Key) -> Iterator[Difference]:
        old, new = self.before.find(*key), self.after.find(*key)
        record = new or old
        assert record is not None
        if _is_generated(record):
            # Such objects come and go, so only one that is down is reported.
            if new is None or new.kind == "ReplicaSet":
                return
            is_comparable = old is not None or self.before.covers(record.kind, record.namespace)
            if is_comparable and self.after.health(new).state == "down":
                yield from self._compare_states(old, new)
        elif old and new:
            if old.detail == new.detail:
                yield from self._compare_settings(old, new)
            if old.detail != Detail.FULL or new.detail != Detail.FULL:
                self._partial_kinds.add(record.kind)
            yield from self._compare_states(old, new)
        else:
            snapshot_without_it = self.after if old else self.before
            scope = f"{record.namespace}/{record.name}" if record.kind == CONFIG_MAP else record.namespace
            if snapshot_without_it.covers(record.kind, scope):
                yield Difference(OBJECT, "present" if old else "", "present" if new else "")
            else:
                self._unread_kinds.add(record.kind)

    def _compare_states(self, old: Record | None, new: Record) -> Iterator[Difference]:
        was = self.before.health(old).state if old else ""
        health = self.after.health(new)
        if was != health.state:
            reason = f" ({health.reason})" if health.reason and health.state != "up" else ""
            yield Difference(STATE, was, health.state + reason)

    def _compare_settings(self, old: Record, new: Record) -> Iterator[Difference]:
        for difference in compare_fields(_flatten_settings(old), _flatten_settings(new)):
            is_autoscaling = difference.field == "spec.replicas" and new.key in self._autoscaled
            scales_to_or_from_zero = "0" in (difference.before, difference.after)
            if not is_autoscaling or scales_to_or_from_zero:
                yield difference
        if get_pod_template(new.kind, new.data):
            yield from self._compare_templates(old, new)

    def _compare_templates(self, old: Record, new: Record) -> list[Difference]:
        differences, unknown = compare_templates(old, new, same_snapshot=False)
        # Older snapshots do not keep the time of a restart.
        differences = [
            difference
            for difference in differences
            if difference.field != RESTARTED_AT or (unix_time(difference.after) or 0) > (self.before.at or 0)
        ]
        old_revision = _find_latest_revision(self._old_revisions, new.key)
        new_revision = _find_latest_revision(self._new_revisions, new.key)
        if old_revision and new_revision and old_revision != new_revision:
            # The later snapshot can compare masked values if it still has the earlier revision.
            if retained := self.after.find(*old_revision):
                found, unknown = compare_templates(retained, new, same_snapshot=True)
                differences += [
                    item for item in found if item.before == item.after and item not in differences
                ]
            differences = differences or [Difference(HIDDEN, MASK, MASK)]
        elif (old_revision and new_revision) or _has_same_generation(old, new):  # The template is unchanged.
            unknown = []
        if unknown:
            self._masked.append(format_object(new.key))
        return differences

    def _list_notes(self) -> Iterator[str]:
        if self.before.at and self.after.at and self.before.at > self.after.at:
            yield "The first snapshot is the later one, so before and after are reversed."
        old_nodes = {node.name for node in self.before.get_records("Node")}
        new_nodes = {node.name for node in self.after.get_records("Node")}
        if old_nodes and new_nodes and old_nodes.isdisjoint(new_nodes):
            yield "The snapshots have no node in common, so they may be of different clusters."
        if self._masked:
            yield f"Masked values may differ, but cannot be compared, in {join_truncated(self._masked, 3)}."
        if self._unread_kinds:
            kinds = join_truncated(sorted(self._unread_kinds), 5)
            yield f"Added and removed objects are unknown where a snapshot has no complete list: {kinds}."
        if self._partial_kinds:
            kinds = join_truncated(sorted(self._partial_kinds), 5)
            yield f"Only some fields were compared, for lack of JSON or YAML: {kinds}."
        if self.before.get_records(CONFIG_MAP) and self.after.get_records(CONFIG_MAP):
            yield "Snapshots hold no Secrets or other credentials, so changes to those cannot be seen."
        else:
            yield "A snapshot holds no ConfigMaps or Secrets, so changes to those cannot be seen."


def _find_latest_revision(revisions: Mapping[Key, Sequence[Record]], controller: Key) -> Key | None:
    return revisions[controller][-1].key if controller in revisions else None


def _has_same_generation(old: Record, new: Record) -> bool:
    for field in ("uid", "generation"):
        value = old.get("metadata", field)
        if not value or value != new.get("metadata", field):
            return False
    return True


def _is_generated(record: Record) -> bool:
    """Return whether a controller creates and deletes an object. A static pod is configuration."""
    if record.kind not in _GENERATED_KINDS:
        return False
    if not record.owner:
        return record.detail < Detail.DESCRIBED  # Such a source does not show owners.
    owner_kind, _, _ = record.owner
    return owner_kind != "Node"


def _flatten_settings(record: Record) -> Fields:
    """Return the fields of an object, without its pod template and most of its status."""
    if record.kind in SYSTEM_KINDS:
        return flatten({key: record.status.get(key) for key in _SYSTEM_STATUS})
    if record.kind == CONFIG_MAP:
        return _flatten_config_map(record)
    data: dict[str, Any] = {
        key: value for key, value in record.data.items() if key not in ("apiVersion", "metadata", "status")
    }
    spec = data["spec"] = dict(as_mapping(data.get("spec")))
    if get_pod_template(record.kind, record.data):
        spec.pop("template", None)
    if record.kind == "Node":
        data["status"] = {key: record.status.get(key) for key in _NODE_STATUS}
        # These taints repeat the node's conditions.
        spec["taints"] = [
            taint
            for taint in as_mappings(spec.get("taints"))
            if not as_string(taint.get("key")).startswith("node.kubernetes.io/")
        ]
    fields = flatten({**data, "labels": record.labels})
    return {
        field: value
        for field, value in fields.items()
        if not field.startswith("spec.jobTemplate.spec.template.") and "[kube-api-access-" not in field
    }


def _flatten_config_map(record: Record) -> Fields:
    """Return the digest, and the addresses that cannot be passwords."""
    addresses: dict[str, tuple[str, ...]] = {}
    for entry in as_mappings(record.get("addresses")):
        if entry.get("address") and not entry.get(BARE_NAME_KEY):
            field = f"data[{entry.get('name')}]"
            addresses[field] = (*addresses.get(field, ()), *list_recorded_addresses(entry))
    return {**addresses, "digest": as_string(record.get("digest"))}
