"""Objects of Kubernetes as the API gives them: how they stand, and what they say of when that changed.

A list says nothing of when it was made, so how an object stands has no time; what its status remembers has one.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping
from typing import Any

from meshlab.incident.parse.parsers.classifier import NO_MEANING
from meshlab.incident.parse.parsers.interface import Item, LogRecord
from meshlab.incident.parse.parsers.kubernetes import events
from meshlab.incident.parse.parsers.kubernetes.fields import about, number, part, parts, when
from meshlab.incident.parse.parsers.kubernetes.messages import MESSAGES
from meshlab.incident.parse.parsers.state import with_state
from meshlab.incident.parse.timestamps import Stamp
from meshlab.model.parsing import plain
from meshlab.model.snapshot import Record, kubernetes_record
from meshlab.model.snapshot.files.descriptions import described_records
from meshlab.model.snapshot.files.objects import kind_by_shape
from meshlab.model.snapshot.kinds import KUBERNETES_KINDS

_GOOD = frozenset(
    ("Ready", "Available", "Healthy", "Initialized", "Established", "Progressing", "Synced", "Reconciled")
)
_GOOD_OF_PODS = frozenset(("PodScheduled", "ContainersReady", "PodReadyToStartContainers"))


_DAY = r"[A-Z][a-z]{2}, \d\d [A-Z][a-z]{2} \d{4} \d\d:\d\d:\d\d [+-]\d{4}"
_CONDITION = re.compile(
    rf"\s+(?P<type>[A-Z]\w+)\s+(?P<status>True|False|Unknown)\s+{_DAY}\s+(?P<lastTransitionTime>{_DAY})"
    r"\s+(?P<reason>[A-Z]\w+)\s+(?P<message>\S.*)"
)


def stated(item: Item) -> Iterable[LogRecord] | None:
    """Gives what an object says; None where it is no object of Kubernetes, or a list of them."""
    meta = part(item, "metadata")
    spec = part(item, "spec")
    status = part(item, "status")
    if not meta.get("name") or isinstance(item.get("items"), list):
        return None
    kind = str(item.get("kind") or "")
    if not kind and "containerStatuses" in status:
        kind = "Pod"
    elif not kind and "podCIDR" in spec:
        kind = "Node"
    elif not kind:
        kind = "Lease" if "holderIdentity" in spec else kind_by_shape(dict(item))
    if kind in KUBERNETES_KINDS:
        return messages(kubernetes_record(kind, plain(item), ""))
    return _any(kind, meta, status) if kind and item.get("apiVersion") else None


def described(text: str) -> Iterable[LogRecord]:
    """Return the log records of one object in the output of ``kubectl describe``, without its events."""
    if records := described_records(text, ""):
        return messages(records[0])
    name = text.partition("\n")[0].removeprefix("Name:").strip()
    return _any("Object", {"name": name}, {})


def messages(record: Record) -> Iterator[LogRecord]:
    """Yield the state of an object, which carries its record, then the timed events that its status retains."""
    meta = {**part(record.data, "metadata"), "name": record.name}
    spec = part(record.data, "spec")
    if record.kind == "Pod":
        found = _pod(record)
    elif record.kind == "Node":
        found = _node(record)
    elif record.kind == "Lease" and "holderIdentity" in spec:
        found = _lease(meta, spec)
    else:
        found = _any(record.kind, meta, record.status)
    yield with_state(next(found), record)
    yield from found


def pod_level(pod: Record) -> str:
    """Return the log level of a pod's state."""
    failed = pod.health.state == "down" or pod.status.get("phase") == "Failed"
    return "warning" if failed else "info"


def node_role(node: Record) -> str:
    """Return ``control-plane`` or ``worker``."""
    labels = (f"node-role.kubernetes.io/{role}" for role in ("control-plane", "controlplane", "master"))
    return "control-plane" if any(label in node.labels for label in labels) else "worker"


def watched(change: str, item: Item) -> Iterable[LogRecord] | None:
    """Gives what a watch says of an object: that it is there, that it changed, or that it is gone."""
    found = stated(item)
    if change != "DELETED" or found is None:
        return found
    kind = str(item.get("kind", ""))
    name = str(part(item, "metadata").get("name", ""))
    return (
        LogRecord(
            f"{kind.lower()} {name} was deleted", None, "notice", "kubectl", about(kind, name), "deleted"
        ),
    )


def _pod(pod: Record) -> Iterator[LogRecord]:
    meta = part(pod.data, "metadata")
    spec = part(pod.data, "spec")
    status = pod.status
    name = pod.name
    of = about("Pod", pod.name)
    containers = parts(status, "containerStatuses")
    ready = sum(one.get("ready") is True for one in containers)
    restarts = sum(number(one.get("restartCount")) or 0 for one in containers)
    phase = str(status.get("phase") or "Unknown")
    explained = pod.health.state != "unknown" and pod.health.reason not in (phase, "NotReady")
    reason = pod.health.reason if explained else ""
    place = f" on {spec['nodeName']}" if spec.get("nodeName") else ""
    fields = _known(
        meta,
        phase=phase,
        reason=reason,
        ready=ready,
        containers=len(containers),
        restarts=restarts,
        node=spec.get("nodeName"),
    )
    text = f"pod {name}{place}: {phase}{', ' + reason if reason else ''}, "
    text += f"{ready} of {len(containers)} ready, {restarts} restarts"
    if not pod.condition("Ready") and pod.health.message:
        text += f": {pod.health.message}"
    yield LogRecord(text, None, pod_level(pod), "kubectl", of, "state", fields)
    for one in (*parts(status, "initContainerStatuses"), *containers):
        for state in ("lastState", "state"):
            yield from _ended(
                name, of, str(one.get("name", "")), part(part(one, state), "terminated"), fields
            )
        running = part(part(one, "state"), "running")
        if running.get("startedAt"):
            yield LogRecord(
                f"pod {name}: container {one.get('name', '')} started",
                when(running["startedAt"]),
                "info",
                "kubelet",
                of,
                "started",
                fields,
            )
    yield from _conditions("Pod", name, status)
    grace = number(meta.get("deletionGracePeriodSeconds")) or 0
    if asked := when(meta.get("deletionTimestamp")):  # the API sets when the grace ends
        stamp = Stamp(asked.seconds - grace, asked.resolution)
        yield LogRecord(
            f"pod {name} was to be deleted within {grace} s",
            stamp,
            "notice",
            "kube-apiserver",
            of,
            "deleted",
            fields,
        )


def _ended(pod: str, of: str, container: str, end: Item, fields: Mapping[str, Any]) -> Iterator[LogRecord]:
    """Gives how a container ended, at the time at which it did."""
    if not end:
        return
    code = number(end.get("exitCode")) or 0
    reason = str(end.get("reason") or "")
    kind, level = ("stopped", "notice") if code == 0 else ("crash", "error")
    if reason == "OOMKilled":
        kind = "oom-kill"
        level = "critical"
    elif code == 137 or number(end.get("signal")) == 9:
        kind = "killed"
    text = f"pod {pod}: container {container} terminated: {reason or 'no reason'}, exit code {code}"
    text += f", {end['message']}" if end.get("message") else ""
    begun = when(end.get("startedAt"))
    ended = when(end.get("finishedAt"))
    ran = {"ran": ended.seconds - begun.seconds} if begun and ended else {}
    yield LogRecord(
        text,
        ended,
        level,
        "kubelet",
        of,
        kind,
        {**fields, "container": container, "code": code, "reason": reason, **ran},
    )


def _node(node: Record) -> Iterator[LogRecord]:
    meta = part(node.data, "metadata")
    spec = part(node.data, "spec")
    status = node.status
    name = node.name
    state = node.condition("Ready")
    ready = str(state.get("status") or "Unknown")
    cordoned = spec.get("unschedulable") is True
    heard = when(state.get("lastHeartbeatTime"))
    info = part(status, "nodeInfo")
    taints = [f"{one.get('key')}:{one.get('effect')}" for one in parts(spec, "taints")]
    fields = _known(
        meta,
        ready=ready,
        cordoned=cordoned,
        taints=taints,
        version=info.get("kubeletVersion"),
        boot=info.get("bootID"),
        heard=heard and heard.seconds,
    )
    stands = {"True": "ready", "False": "not ready"}.get(ready, "status unknown")
    text = (
        f"node {name}: {stands}{', cordoned' if cordoned else ''}{', ' + ', '.join(taints) if taints else ''}"
    )
    addresses = (one.get("address") for one in parts(status, "addresses") if one.get("type") == "InternalIP")
    inventory = _known(
        meta,
        seen=heard and heard.seconds,
        address=next(addresses, None),
        role=node_role(node) if node.labels else None,
    )
    level = "info" if node.health.state == "up" else "error"
    yield LogRecord(text, None, level, "kubectl", name, "state", fields | inventory)
    if made := when(meta.get("creationTimestamp")):
        yield LogRecord(
            f"node {name} was registered", made, "notice", "kube-apiserver", name, "change", fields
        )
    yield from _conditions("Node", name, status)


def _lease(meta: Item, spec: Item) -> Iterator[LogRecord]:
    name = str(meta["name"])
    holder = str(spec["holderIdentity"] or "nobody")
    of = name if meta.get("namespace") == "kube-node-lease" else about("Lease", name)
    fields = _known(
        meta,
        holder=holder,
        transitions=number(spec.get("leaseTransitions")),
        seconds=spec.get("leaseDurationSeconds"),
    )
    renewed = when(spec.get("renewTime"))
    taken = when(spec.get("acquireTime"))
    yield LogRecord(
        f"lease {name} was last renewed, by {holder}", renewed, "info", "kubectl", of, "state", fields
    )
    if taken:
        yield LogRecord(
            f"lease {name} was taken by {holder}", taken, "notice", "kubectl", of, "lease", fields
        )


def _any(kind: str, meta: Item, status: Item) -> Iterator[LogRecord]:
    name = str(meta["name"])
    counts = {
        key: value for key, value in status.items() if isinstance(value, int) and not isinstance(value, bool)
    }
    phase = status.get("phase")
    told = [str(phase)] * bool(phase) + [
        f"{key} {value}" for key, value in counts.items() if key != "observedGeneration"
    ]
    text = f"{kind.lower()} {name}: {', '.join(told) or 'exists'}"
    yield LogRecord(
        text, None, "info", "kubectl", about(kind, name), "state", _known(meta, **{**counts, "phase": phase})
    )
    yield from _conditions(kind, name, status)


def _conditions(kind: str, name: str, status: Item) -> Iterator[LogRecord]:
    """Gives when an object became ready or not, and since when it has what it should not have."""
    for one in parts(status, "conditions"):
        what = str(one.get("type"))
        state = str(one.get("status"))
        stamp = when(one.get("lastTransitionTime"))
        as_it_should = (what in _GOOD) == (state == "True") and state != "Unknown"
        if stamp is None or what in _GOOD_OF_PODS or (as_it_should and what != "Ready"):
            continue
        reason = str(one.get("reason") or "")
        message = str(one.get("message") or "")
        well = what in _GOOD and state == "True"
        said = events.told(reason, message or reason, kind, name, stamp, warning=not well)
        named = MESSAGES.of(message) if what == "Ready" and not well else NO_MEANING
        sort = "healthy" if well else named.kind or ("overload" if "Pressure" in what else "unhealthy")
        fields = {**said.fields, **named.fields, "condition": what, "state": state}
        whose = f"{kind.lower()} {name}".strip()
        text = f"{whose}: {what} became {state}: {message or reason}".rstrip(": ")
        yield said._replace(
            text=text, kind=sort, level="notice" if well else "error", fields=fields, program="kubectl"
        )


def condition(text: str) -> LogRecord | None:
    """Gives a condition of a node as its description has it, where the node's name was not copied."""
    match = _CONDITION.match(text)
    if match is None:
        return None
    told = next(_conditions("Node", "", {"conditions": [match.groupdict()]}), None)
    return told or LogRecord(" ".join(text.split()), None, "info", "kubectl")


def _known(meta: Item, /, **fields: Any) -> dict[str, Any]:
    named = {"namespace": meta.get("namespace"), "uid": meta.get("uid"), **fields}
    return {key: value for key, value in named.items() if value not in (None, "", [])}
