"""Add the changes of a capture to its diagnosis, and select the likely trigger of each cause.

A trigger is a change to the failing object, or to something that it needs, shortly before the onset. This is a
coincidence in time and place, so it does not affect the ranking.
"""

import re
from collections.abc import Iterator, Sequence
from dataclasses import replace

from meshlab.base.errors import InputError
from meshlab.base.masking.text import mask_arguments
from meshlab.base.parsing import YAML_LIMITS, parse_yaml_documents, read_text
from meshlab.base.parsing.coercion import as_mapping, as_strings, dig
from meshlab.importers.snapshot import Record, Snapshot
from meshlab.importers.snapshot.changes.comparison import SnapshotComparison
from meshlab.importers.snapshot.changes.fields import RESTARTED_AT
from meshlab.importers.snapshot.changes.history import list_history
from meshlab.importers.snapshot.changes.interface import ObjectChange, format_object
from meshlab.importers.snapshot.changes.outcomes import Outcomes, get_creation
from meshlab.importers.snapshot.changes.rollouts import group_revisions
from meshlab.importers.snapshot.config_maps import CONFIG_MAP, list_config_map_uses
from meshlab.importers.snapshot.files.captures import MIXED_CAPTURES
from meshlab.importers.snapshot.health import unix_time
from meshlab.importers.snapshot.records import Key
from meshlab.importers.snapshot.services import ServiceResolver
from meshlab.incident.changes.baseline import merge_baseline
from meshlab.incident.collect.files.source import EvidenceFile
from meshlab.incident.detect.bursts import group_bursts
from meshlab.incident.detect.capture import iter_container_statuses
from meshlab.incident.detect.changes import detect_upgrades
from meshlab.incident.detect.interface import Evidence
from meshlab.incident.graph.focus import Focus
from meshlab.incident.graph.objects import ObjectIndex
from meshlab.incident.store.events import format_rfc3339
from meshlab.incident.summary.causes import Cause, Change
from meshlab.incident.summary.records import Summary

OWN_WINDOW_S, DEPENDENCY_WINDOW_S = 1800.0, 600.0
"""How long before the onset a change counts. These are estimates."""
CLOCK_SLACK_S = 15.0
"""A change can be recorded just after its first effect."""
QUIET_S, KNOWN_TEMPLATE_QUIET_S = 60.0, 15.0
"""Pods that were Ready without warnings for this long clear a change, or a restart or rollback. These are estimates."""
RELOAD_S = 120.0
"""The kubelet updates a mounted ConfigMap within this time. Later, only a new pod can load the change."""
_FIELDS_BY_FAULT = {
    "container-oom": r"resources\.|\.image$",
    "evicted-repeatedly": r"resources\.|\.image$|^volumes",
    "liveness-fails": r"(?:liveness|startup)Probe",
    "service-port": r"\.ports",
    "no-endpoints": r"^labels",
}
"""The fields that can cause a fault although the pods were Ready at first."""
MAX_OBJECTS = 20
SAME_BOOT_S = 180.0
"""The kernel, the journal and the kubelet report one boot within this time."""
_PROGRAMS = {
    "apiserver": "kube-apiserver",
    "controllermanager": "kube-controller-manager",
    "scheduler": "kube-scheduler",
}
_CONFIG_FILE_PATTERN = re.compile(rf"/({'|'.join(_PROGRAMS)})configs\.[\w.]*yaml$", re.IGNORECASE)


def add_changes(
    diagnosis: Summary,
    objects: ObjectIndex,
    evidence: Evidence,
    sources: Sequence[EvidenceFile],
    baseline: Snapshot | None,
    focus: Focus | None = None,
) -> Summary:
    """Return the diagnosis with its history, and with the trigger of each cause."""
    snapshot = objects.snapshot
    changes = list_history(snapshot, objects.capture.at)
    changes += [*_iter_machine_changes(evidence, changes), *_iter_extra_arguments(sources, evidence)]
    notes = [note for note in snapshot.source_notes if note.startswith(MIXED_CAPTURES)]
    if baseline is not None:
        if baseline.at and snapshot.at and baseline.at > snapshot.at:
            notes.append(f"{MIXED_CAPTURES} the baseline is the later one, and was not used. Swap them.")
            baseline = None
        else:
            comparison = SnapshotComparison(baseline, snapshot)
            changes = merge_baseline(changes, comparison)
            notes += comparison.notes
    changes.sort(key=lambda change: (-(change.at or 0.0), change.is_repair, change.key, change.text))
    selector = _TriggerSelector(objects, changes, baseline)
    alerted_at = unix_time(diagnosis.alert["at"]) if diagnosis.alert else None
    episodes = []
    for episode in diagnosis.episodes:
        causes = (replace(cause, trigger=selector.select(cause, alerted_at)) for cause in episode.causes)
        episodes.append(replace(episode, causes=tuple(causes)))
    history = list(map(_describe, changes))
    if focus is not None:
        labels = {format_object(record.key) for record in (*focus.records, *focus.servers)}
        labels |= {f"Node {name}" for name in focus.nodes}
        triggers = [cause.trigger for episode in episodes for cause in episode.causes]
        history = [change for change in history if change.object in labels or change in triggers]
    return replace(
        diagnosis,
        episodes=tuple(episodes),
        history=tuple(history),
        history_notes=tuple(notes),
        has_baseline=baseline is not None,
    )


def _describe(change: ObjectChange) -> Change:
    label = format_object(change.key)
    is_sentence = change.action == "upgrade" and not change.differences  # A logged one names its program.
    text = change.text if is_sentence else f"{label} {change.text}"
    differences = tuple(difference._asdict() for difference in change.differences)
    return Change(
        at=None if change.at is None else format_rfc3339(change.at),
        action=change.action,
        object=label,
        text=text,
        differences=differences,
        undo=change.undo,
        undo_note=change.undo_note,
        proof=(change.source,) if change.source else (),
    )


class _TriggerSelector:
    """Relates causes to `changes`, which are sorted from the latest to the undated."""

    def __init__(
        self, objects: ObjectIndex, changes: Sequence[ObjectChange], baseline: Snapshot | None
    ) -> None:
        self._objects = objects
        self._changes = [change for change in changes if _is_in_effect(change)]
        self._baseline = baseline
        self._outcomes = Outcomes(objects.snapshot, objects.capture.at)
        self._revisions = group_revisions(objects.snapshot)
        self._resolver = ServiceResolver(objects.snapshot)
        self._keys = {format_object(item.key): item.key for item in (*objects.snapshot, *(baseline or ()))}
        self._keys |= {format_object(change.key): change.key for change in changes}

    def select(self, cause: Cause, alerted_at: float | None) -> Change | None:
        """Return the latest change to the cause's own objects, or else to their dependencies."""
        own = {self._keys[label] for label in cause.objects[:MAX_OBJECTS] if label in self._keys}
        needed = {("Node", "", name) for name in cause.components}
        records = list(filter(None, (self._objects.find(*key) for key in own)))
        for record in records:
            own.update(self._iter_owners(record))
            needed.update(self._iter_dependencies(record))
        if all(record.kind == "PersistentVolumeClaim" for record in records):
            # An unbound claim or an absent Service has no impact until a change makes a pod use it.
            users = (self._keys[label] for label in cause.consequences[:MAX_OBJECTS] if label in self._keys)
            for user in filter(None, (self._objects.find(*key) for key in users)):
                needed.update(self._iter_owners(user))
        onset = unix_time(cause.at) or self._objects.capture.at
        # If the cause has no time of its own, the alert dates it.
        if alerted_at is not None and onset > self._objects.capture.at - 1:
            onset = min(onset, alerted_at)
        is_unscheduled = any(
            record.kind == "Pod" and not self._objects.get_node(record) for record in records
        )
        suspects = list(self._iter_suspects(cause, own | needed, onset))
        # A restart only loads what an edit of a ConfigMap has changed.
        suspects.sort(key=lambda change: _has_known_template(change) and self._follows_edit(change))
        for change in suspects:
            is_own = change.key in own and change.action != "cordon"
            if is_own and self._precedes(change, onset, OWN_WINDOW_S):
                return _describe(change)
        for change in suspects:
            is_related = is_unscheduled if change.action == "cordon" else change.key in needed
            if is_related and not change.is_repair and self._precedes(change, onset, DEPENDENCY_WINDOW_S):
                return _describe(change)
        return None

    def _follows_edit(self, restart: ObjectChange) -> bool:
        workload = self._objects.find(*restart.key)
        keys = _list_config_maps(workload) if workload else []
        return any(
            edit.key in keys and self._precedes(edit, restart.at or 0.0, QUIET_S) for edit in self._changes
        )

    def _iter_suspects(self, cause: Cause, keys: set[Key], onset: float) -> Iterator[ObjectChange]:
        """Yield the changes of some objects that were neither replaced nor cleared before the onset, and cordons."""
        replaced = set()
        for change in self._changes:
            if change.key not in keys and change.action != "cordon":
                continue
            if change.action == "rollout" and change.at is not None and change.at < onset:
                if change.key in replaced:
                    continue
                replaced.add(change.key)
            if not self._was_quiet_after(change, cause, onset) or _is_implicated(change, cause):
                yield change

    def _was_quiet_after(self, change: ObjectChange, cause: Cause, onset: float) -> bool:
        if change.key[0] == CONFIG_MAP and change.at is not None:
            return onset - change.at > RELOAD_S and not any(
                change.key in _list_config_maps(pod) and get_creation(pod) >= onset - QUIET_S
                for pod in self._objects.list_records("Pod", change.key[1])
            )
        if change.at is None or change.key not in self._revisions:
            return False
        revision = self._revisions[change.key][-1]
        if change.is_repair and revision.health.state != "degraded" and self._outcomes.is_serving(revision):
            return True
        quiet_s = self._outcomes.measure_quiet_period(revision, change.at, onset)
        # The clients of a Ready server take longer to notice that a restart has loaded a bad configuration.
        is_immediate = change.is_repair or not (cause.object or "").startswith("Service ")
        return quiet_s >= (
            KNOWN_TEMPLATE_QUIET_S if is_immediate and _has_known_template(change) else QUIET_S
        )

    def _precedes(self, change: ObjectChange, onset: float, window_s: float) -> bool:
        if change.at is None:  # With a baseline, every undated change was made after it.
            return self._baseline is not None and not onset < (self._baseline.at or 0.0)
        return -CLOCK_SLACK_S <= onset - change.at <= window_s

    def _iter_owners(self, record: Record) -> Iterator[Key]:
        """Yield the workloads and ConfigMaps of a pod or Service, even if only ReplicaSets or Jobs name them."""
        for target in self._objects.find_targets(record) if record.kind == "Service" else [record]:
            yield self._objects.get_workload(target).key
            yield from _list_config_maps(target)
            if target.owner and (owner := self._objects.find(*target.owner)):
                yield from owner.owners

    def _iter_dependencies(self, record: Record) -> Iterator[Key]:
        """Yield the node, and either the Services of a container that has run or the limits that can prevent that."""
        yield "Node", "", record.node
        statuses = list(iter_container_statuses(record))
        if not statuses:
            for kind in ("ResourceQuota", "LimitRange"):
                yield from (limit.key for limit in self._objects.list_records(kind, record.namespace))
        has_run = any(
            status.get("restartCount") or not dig(status, "state", "waiting") for status in statuses
        )
        if has_run or (record.kind != "Pod" and record.health.state == "up"):
            for reference in self._resolver.list_references(record.pod_spec, record.namespace):
                yield "Service", reference.address.namespace, reference.address.name
                if service := self._resolver.find_service(reference.address):
                    yield from self._iter_owners(service)


def _list_config_maps(record: Record) -> list[Key]:
    return [(CONFIG_MAP, record.namespace, use.name) for use in list_config_map_uses(record.pod_spec)]


def _has_known_template(change: ObjectChange) -> bool:
    return change.is_repair or [difference.field for difference in change.differences] == [RESTARTED_AT]


def _is_implicated(change: ObjectChange, cause: Cause) -> bool:
    """Return whether a changed field can cause the fault, or the error names a changed variable or a new value."""
    if _has_known_template(change):
        return False
    pattern = _FIELDS_BY_FAULT.get(cause.fault)
    quoted = _split_words(" ".join(line.text for line in cause.supporting))
    for field, before, after in change.differences:
        words = (_split_words(after) - _split_words(before)) | set(re.findall(r"\.env\[(\w+)\]", field))
        if (pattern and re.search(pattern, field)) or not quoted.isdisjoint(words):
            return True
    return False


def _split_words(text: str) -> set[str]:
    return set(re.findall(r"\w[\w-]{3,}", text))


def _is_in_effect(change: ObjectChange) -> bool:
    """Return False for a cordon that was lifted, and for a scaling that started a workload."""
    if change.action == "cordon":
        return bool(change.undo)
    return not (change.action == "scaling" and change.is_repair)


def _iter_machine_changes(evidence: Evidence, known: Sequence[ObjectChange]) -> Iterator[ObjectChange]:
    """Yield the logged boots and version changes, except the reboots that are already `known`."""
    reboots = [(change.key[2], change.at or 0.0) for change in known if change.action == "reboot"]
    boots = (row for row in evidence.select("booted") if row.dated and row.component)
    for machine, (row, *_) in group_bursts(boots, lambda row: row.component, SAME_BOOT_S):
        if not any(name == machine and abs(at - row.time) <= SAME_BOOT_S for name, at in reboots):
            yield ObjectChange(("Node", "", machine), "reboot", row.time, "booted", row.evidence)
    for finding in detect_upgrades(evidence):
        key = ("Node", "", finding.details["machine"])
        yield ObjectChange(key, "upgrade", finding.start[1], finding.text, finding.proof[0])


def _iter_extra_arguments(sources: Sequence[EvidenceFile], evidence: Evidence) -> Iterator[ObjectChange]:
    """Yield when Talos last configured each static pod that has extra arguments. It keeps no earlier values."""
    for source in sources:
        match = _CONFIG_FILE_PATTERN.search(source.name)
        if not match or not (machine := source.origin.get("machine")):
            continue
        try:
            resources = parse_yaml_documents(read_text(source.path, YAML_LIMITS), source.name)
        except InputError:  # The parser has counted the lines of this file as unparsed.
            continue
        pod = f"{_PROGRAMS[match[1].lower()]}-{evidence.names.resolve(machine).component or machine}"
        for resource in resources:
            arguments = [
                f"--{name}={','.join(as_strings(dig(value, 'values') or value)) or value}"
                for name, value in as_mapping(dig(resource, "spec", "extraArgs")).items()
            ]
            if arguments:
                text = f"was configured with the extra arguments {' '.join(mask_arguments(arguments))}"
                at = unix_time(dig(resource, "metadata", "updated"))
                yield ObjectChange(("Pod", "kube-system", pod), "edit", at, text, f"{source.name}:1")
