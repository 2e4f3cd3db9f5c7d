"""What a machine's configuration says of its Kubernetes node: put there, and taken away when it is no longer said.

Talos notes on the node which labels, annotations and taints are its own, and leaves those of others alone. Source:
siderolabs/talos v1.13.9, ``internal/app/machined/pkg/controllers/k8s/node_apply.go`` and ``node_*_spec.go``.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any, TypeVar

from meshlab.emulate.kubernetes.client.client import KubeClient, KubeError
from meshlab.emulate.kubernetes.objects.resources import BY_PATH
from meshlab.emulate.kubernetes.objects.status import Object
from meshlab.emulate.processes.tasks import end
from meshlab.live.talos.config_view import ConfigView

CONTROL_PLANE = "node-role.kubernetes.io/control-plane"
NODES = BY_PATH[("", "v1", "nodes")]
_CORDONED = "talos.dev/cordoned"
"""An annotation: Talos has cordoned the node, and takes that back. Anybody else's cordon stays."""
_OWNED = "talos.dev/owned-"
_LOOK_S = 5.0
"""How often the node is looked at; Talos watches it."""
_AGAIN_S = 0.5
_LONGEST_S = 30.0

T = TypeVar("T")


@dataclass(frozen=True)
class NodeSpec:
    """What a configuration says of a node; a taint is its value and its effect."""

    labels: Mapping[str, str]
    annotations: Mapping[str, str]
    taints: Mapping[str, tuple[str, str]]
    cordoned: bool = False

    @classmethod
    def of(cls, config: ConfigView, *, cordoned: bool = False) -> NodeSpec:
        """Reads it from a machine's configuration."""

        def texts(path: str) -> dict[str, str]:
            return {str(key): str(value) for key, value in (config.at(path) or {}).items()}

        labels = texts("machine.nodeLabels")
        taints = {}
        if config.is_control_plane:
            labels[CONTROL_PLANE] = ""
            if not config.at("cluster.allowSchedulingOnControlPlanes"):
                taints[CONTROL_PLANE] = ("", "NoSchedule")
        for key, text in texts("machine.nodeTaints").items():
            value, _, effect = text.rpartition(":")
            taints[key] = (value, effect)
        return cls(labels, texts("machine.nodeAnnotations"), taints, cordoned)


def applied(node: Object, spec: NodeSpec) -> Object:
    """Gives a node as Talos makes it of what it is and what the configuration says."""
    metadata = node["metadata"]
    before = node["spec"].get("taints") or []
    notes = metadata.get("annotations") or {}

    def owned(kind: str) -> set[str]:
        return set(json.loads(notes.get(_OWNED + kind) or "[]"))

    known = {taint["key"]: (taint.get("value", ""), taint["effect"]) for taint in before}
    labels, own_labels = _settled(metadata.get("labels") or {}, owned("labels"), spec.labels)
    annotations, own_annotations = _settled(notes, owned("annotations"), spec.annotations)
    taints, own_taints = _settled(known, owned("taints"), spec.taints)
    for kind, keys in (("labels", own_labels), ("annotations", own_annotations), ("taints", own_taints)):
        annotations.pop(_OWNED + kind, None)
        if keys:
            annotations[_OWNED + kind] = json.dumps(sorted(keys), separators=(",", ":"))
    ours = {key: _taint(key, *taints[key]) for key in sorted(own_taints)}
    listed = [ours.pop(taint["key"], taint) for taint in before if taint["key"] in taints]
    closed = bool(node["spec"].get("unschedulable"))
    if spec.cordoned and not closed:
        closed = True
        annotations[_CORDONED] = "true"
    elif closed and not spec.cordoned and annotations.pop(_CORDONED, None):
        closed = False
    return {
        **node,
        "metadata": _with(metadata, labels=labels, annotations=annotations),
        "spec": _with(node["spec"], taints=[*listed, *ours.values()], unschedulable=closed),
    }


def _settled(
    there: Mapping[str, T], owned: set[str], wanted: Mapping[str, T]
) -> tuple[dict[str, T], set[str]]:
    """Gives what is there afterwards, and what of it is ours: what somebody else set otherwise stays as it is."""
    ours = {key for key, value in wanted.items() if key in owned or there.get(key, value) == value}
    kept = {key: value for key, value in there.items() if key in wanted or key not in owned}
    return kept | {key: wanted[key] for key in ours}, ours


def _taint(key: str, value: str, effect: str) -> Object:
    return _with({"key": key, "effect": effect}, value=value)


def _with(there: Object, **parts: Any) -> Object:
    """An object with these parts; an empty one is left out, as the API does."""
    return {k: v for k, v in there.items() if k not in parts} | {k: v for k, v in parts.items() if v}


class NodeApply:
    """Keeps one node as its machine's configuration has it.

    Parameters
    ----------
    client
        An administrator's on control planes, the node's own on workers: those may not change their taints, and then
        nothing of the rest is changed either. :meth:`stop` closes it.
    report
        Told what keeps it from its work.
    """

    def __init__(self, client: KubeClient, name: str, spec: NodeSpec, report: Callable[[str], None]) -> None:
        self._client = client
        self._name = name
        self._spec = spec
        self._report = report
        self._changed = asyncio.Event()
        self._task: asyncio.Task[None] | None = None

    def start(self) -> None:
        """Begins; the node may not be there yet."""
        self._task = asyncio.create_task(self._run(), name=f"node settings of {self._name}")

    def describe(self, spec: NodeSpec) -> None:
        """Takes over what the configuration now says."""
        self._spec = spec
        self._changed.set()

    async def stop(self) -> None:
        """Ends it; the node stays as it is."""
        await end(self._task)
        await self._client.close()

    async def _run(self) -> None:
        failures = 0
        while True:
            self._changed.clear()
            try:
                node = await self._client.get(NODES, "", self._name, timeout_s=10.0)
                wanted = applied(node, self._spec)
                if wanted != node:
                    await self._client.update(NODES, wanted, timeout_s=10.0)
                failures = 0
                pause = _LOOK_S
            except KubeError as error:
                failures, pause = failures + 1, min(_AGAIN_S * 2**failures, _LONGEST_S)
                if error.code == 403:
                    self._report(f"k8s.NodeApplyController: {error}")
                elif error.code in (0, 404, 409):  # not there yet, or somebody else wrote meanwhile
                    pause = _AGAIN_S
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(pause):
                    await self._changed.wait()
