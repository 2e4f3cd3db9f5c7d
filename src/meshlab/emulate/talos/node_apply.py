"""Reconcile a Node's labels, annotations, taints and cordon with the machine configuration.

Talos records the keys that it owns in Node annotations and does not touch any others. Source: siderolabs/talos
v1.13.9, ``internal/app/machined/pkg/controllers/k8s/node_apply.go`` and ``node_*_spec.go``.
"""

import asyncio
import contextlib
import json
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any

from meshlab.emulate.kubernetes.client.client import KubeClient, KubeError
from meshlab.emulate.kubernetes.objects.resources import RESOURCES_BY_PATH
from meshlab.emulate.kubernetes.objects.status import Object
from meshlab.emulate.processes.tasks import cancel_and_wait
from meshlab.live.talos.config_view import ConfigView

CONTROL_PLANE_ROLE_KEY = "node-role.kubernetes.io/control-plane"
NODES = RESOURCES_BY_PATH[("", "v1", "nodes")]
_CORDONED_ANNOTATION = "talos.dev/cordoned"
"""Marks a cordon set by Talos. Talos never lifts any other cordon."""
_OWNED_ANNOTATION_PREFIX = "talos.dev/owned-"
_POLL_INTERVAL_S = 5.0
"""The emulator polls the Node, whereas Talos watches it."""
_RETRY_DELAY_S = 0.5
_MAX_BACKOFF_S = 30.0


@dataclass(frozen=True)
class NodeSpec:
    """The desired Node settings. `taints` maps each key to (value, effect)."""

    labels: Mapping[str, str]
    annotations: Mapping[str, str]
    taints: Mapping[str, tuple[str, str]]
    cordoned: bool = False

    @classmethod
    def from_config(cls, config: ConfigView, *, cordoned: bool = False) -> NodeSpec:

        def read_string_map(path: str) -> dict[str, str]:
            return {str(key): str(value) for key, value in (config.get_value(path) or {}).items()}

        labels = read_string_map("machine.nodeLabels")
        taints = {}
        if config.is_control_plane:
            labels[CONTROL_PLANE_ROLE_KEY] = ""
            if not config.get_value("cluster.allowSchedulingOnControlPlanes"):
                taints[CONTROL_PLANE_ROLE_KEY] = ("", "NoSchedule")
        for key, text in read_string_map("machine.nodeTaints").items():
            value, _, effect = text.rpartition(":")
            taints[key] = (value, effect)
        return cls(labels, read_string_map("machine.nodeAnnotations"), taints, cordoned)


def apply_node_spec(node: Object, spec: NodeSpec) -> Object:
    """Return a copy of the Node with the spec applied."""
    metadata = node["metadata"]
    taint_list = node["spec"].get("taints") or []
    current_annotations = metadata.get("annotations") or {}

    def read_owned_keys(kind: str) -> set[str]:
        return set(json.loads(current_annotations.get(_OWNED_ANNOTATION_PREFIX + kind) or "[]"))

    current_taints = {taint["key"]: (taint.get("value", ""), taint["effect"]) for taint in taint_list}
    labels, owned_labels = _merge_owned(metadata.get("labels") or {}, read_owned_keys("labels"), spec.labels)
    annotations, owned_annotations = _merge_owned(
        current_annotations, read_owned_keys("annotations"), spec.annotations
    )
    taints, owned_taints = _merge_owned(current_taints, read_owned_keys("taints"), spec.taints)
    for kind, keys in (
        ("labels", owned_labels),
        ("annotations", owned_annotations),
        ("taints", owned_taints),
    ):
        annotations.pop(_OWNED_ANNOTATION_PREFIX + kind, None)
        if keys:
            annotations[_OWNED_ANNOTATION_PREFIX + kind] = json.dumps(sorted(keys), separators=(",", ":"))
    managed_taints = {key: _build_taint(key, *taints[key]) for key in sorted(owned_taints)}
    retained_taints = [
        managed_taints.pop(taint["key"], taint) for taint in taint_list if taint["key"] in taints
    ]
    unschedulable = bool(node["spec"].get("unschedulable"))
    if spec.cordoned and not unschedulable:
        unschedulable = True
        annotations[_CORDONED_ANNOTATION] = "true"
    elif unschedulable and not spec.cordoned and annotations.pop(_CORDONED_ANNOTATION, None):
        unschedulable = False
    return {
        **node,
        "metadata": _replace_fields(metadata, labels=labels, annotations=annotations),
        "spec": _replace_fields(
            node["spec"], taints=[*retained_taints, *managed_taints.values()], unschedulable=unschedulable
        ),
    }


def _merge_owned[T](
    current: Mapping[str, T], owned_keys: set[str], desired: Mapping[str, T]
) -> tuple[dict[str, T], set[str]]:
    """Return the merged entries and the keys that Talos now owns. Conflicting values set by others are preserved."""
    new_owned_keys = {
        key for key, value in desired.items() if key in owned_keys or current.get(key, value) == value
    }
    retained_entries = {
        key: value for key, value in current.items() if key in desired or key not in owned_keys
    }
    return retained_entries | {key: desired[key] for key in new_owned_keys}, new_owned_keys


def _build_taint(key: str, value: str, effect: str) -> Object:
    return _replace_fields({"key": key, "effect": effect}, value=value)


def _replace_fields(original: Object, **fields: Any) -> Object:
    """Return a copy with these fields replaced. Like the API server, omit empty ones."""
    return {k: v for k, v in original.items() if k not in fields} | {k: v for k, v in fields.items() if v}


class NodeApplyController:
    """Keeps one Node in sync with its machine configuration.

    Parameters
    ----------
    client
        An admin client on control-plane nodes, the kubelet's client on workers. A worker may not change its taints,
        so such an update fails entirely. :meth:`stop` closes the client.
    report
        Called with an error message when a request is forbidden.
    """

    def __init__(self, client: KubeClient, name: str, spec: NodeSpec, report: Callable[[str], None]) -> None:
        self._client = client
        self._name = name
        self._spec = spec
        self._report = report
        self._changed = asyncio.Event()
        self._task: asyncio.Task[None] | None = None

    def start(self) -> None:
        """Start reconciling. The Node need not exist yet."""
        self._task = asyncio.create_task(self._run(), name=f"node settings of {self._name}")

    def set_spec(self, spec: NodeSpec) -> None:
        """Replace the desired settings and reconcile immediately."""
        self._spec = spec
        self._changed.set()

    async def stop(self) -> None:
        """Stop reconciling and leave the Node unchanged."""
        await cancel_and_wait(self._task)
        await self._client.close()

    async def _run(self) -> None:
        failures = 0
        while True:
            self._changed.clear()
            try:
                node = await self._client.get(NODES, "", self._name, timeout_s=10.0)
                desired_node = apply_node_spec(node, self._spec)
                if desired_node != node:
                    await self._client.update(NODES, desired_node, timeout_s=10.0)
                failures = 0
                delay_s = _POLL_INTERVAL_S
            except KubeError as error:
                failures, delay_s = failures + 1, min(_RETRY_DELAY_S * 2**failures, _MAX_BACKOFF_S)
                if error.code == 403:
                    self._report(f"k8s.NodeApplyController: {error}")
                elif error.code in (0, 404, 409):  # not available yet, or a write conflict
                    delay_s = _RETRY_DELAY_S
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(delay_s):
                    await self._changed.wait()
