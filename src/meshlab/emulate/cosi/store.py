"""An in-memory store of typed, versioned resources, with watches that never drop a change.

It implements COSI (Common Operating System Interface), the resource model behind ``talosctl get`` and the Omni
API. Each emulated Talos machine and the emulated Omni has one.
"""

from __future__ import annotations

import asyncio
import re
from collections.abc import AsyncIterator, Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Any

from google.protobuf.json_format import MessageToDict

from meshlab.emulate.cosi.yaml import render_literal_block, render_spec_yaml
from meshlab.live import yaml_text
from meshlab.live._generated import cosi_meta_pb2, cosi_resource_pb2
from meshlab.live.talos.resources import MACHINE_CONFIG, MANIFEST, STATIC_POD, STATIC_POD_STATUS, ResourceType

pb: Any = cosi_resource_pb2
meta_pb: Any = cosi_meta_pb2

RESOURCE_DEFINITION = ResourceType(
    "ResourceDefinitions.meta.cosi.dev", "meta", "cosi_meta", "ResourceDefinitionSpec", aliases=("rd",)
)
NAMESPACE = ResourceType("Namespaces.meta.cosi.dev", "meta", "cosi_meta", "NamespaceSpec", aliases=("ns",))

YamlRenderer = Callable[[ResourceType, Any], str]


class ResourceConflictError(Exception):
    """A write conflicts with the stored state. ``code`` is the name of the gRPC status code."""

    def __init__(self, code: str, message: str) -> None:
        super().__init__(message)
        self.code = code


@dataclass(frozen=True)
class ResourceEvent:
    """A change to a resource: the event type name, the new resource and its previous version."""

    kind: str
    resource: Any
    old: Any = None


class ResourceStore:
    """Resources by namespace, type and id. Used from one event loop; every change reaches every watcher in order."""

    def __init__(self, kinds: Mapping[str, ResourceType], *, yaml: YamlRenderer | None = None) -> None:
        self.kinds = dict(kinds) | {kind.name: kind for kind in (RESOURCE_DEFINITION, NAMESPACE)}
        self._yaml = yaml or _render_talos_yaml
        self._resources: dict[tuple[str, str], dict[str, Any]] = {}
        """Keyed by (namespace, type name), then by resource ID."""
        self._watchers: dict[int, tuple[str, str, asyncio.Queue[ResourceEvent]]] = {}
        self._next_watcher = 0
        for kind in list(self.kinds.values()):
            self.put(RESOURCE_DEFINITION, kind.name.lower(), build_definition(kind))
        for namespace in sorted({kind.namespace for kind in self.kinds.values()}):
            self.put(NAMESPACE, namespace, meta_pb.NamespaceSpec(description=namespace))

    @property
    def namespaces(self) -> set[str]:
        """All registered namespaces."""
        return set(self._resources.get(("meta", NAMESPACE.name), {}))

    def get(self, kind: ResourceType, id: str, namespace: str | None = None) -> Any | None:
        """Return the stored ``cosi.resource.Resource``, or None."""
        return self._resources.get((namespace or kind.namespace, kind.name), {}).get(id)

    def spec(self, kind: ResourceType, id: str, namespace: str | None = None) -> Any | None:
        """Return the typed spec of a resource, or None."""
        resource = self.get(kind, id, namespace)
        return kind.spec_class.FromString(resource.spec.proto_spec) if resource is not None else None

    def list(self, namespace: str, type_name: str) -> list[Any]:
        """Return all resources of a type in a namespace, sorted by ID."""
        return [resource for _, resource in sorted(self._resources.get((namespace, type_name), {}).items())]

    def specs(self, kind: ResourceType, namespace: str | None = None) -> dict[str, Any]:
        """Return the typed specs of all resources of a type, keyed by ID."""
        resources = self.list(namespace or kind.namespace, kind.name)
        return {item.metadata.id: kind.spec_class.FromString(item.spec.proto_spec) for item in resources}

    def put(
        self,
        kind: ResourceType,
        id: str,
        spec: Any,
        *,
        namespace: str | None = None,
        labels: Mapping[str, str] | None = None,
        annotations: Mapping[str, str] | None = None,
        owner: str = "",
    ) -> Any:
        """Create a resource, or update it if its spec, labels or annotations differ; `owner` is a controller."""
        target_namespace = namespace or kind.namespace
        old = self.get(kind, id, target_namespace)
        proto = spec.SerializeToString(deterministic=True)
        if old is not None:
            is_unchanged = old.spec.proto_spec == proto
            is_unchanged = is_unchanged and (labels is None or dict(old.metadata.labels) == dict(labels))
            is_unchanged = is_unchanged and (
                annotations is None or dict(old.metadata.annotations) == dict(annotations)
            )
            if is_unchanged:
                return old
        new = pb.Resource()
        metadata = new.metadata
        metadata.namespace, metadata.type, metadata.id = target_namespace, kind.name, id
        if old is not None:
            metadata.CopyFrom(old.metadata)
        metadata.version = str(int(old.metadata.version) + 1) if old is not None else "1"
        metadata.phase = metadata.phase or "running"
        metadata.updated.GetCurrentTime()
        if old is None:
            metadata.created.CopyFrom(metadata.updated)
            metadata.owner = owner
        for field, values in ((metadata.labels, labels), (metadata.annotations, annotations)):
            if values is not None:
                field.clear()
                field.update(values)
        new.spec.proto_spec = proto
        self._store(new, old)
        return new

    def ensure_yaml(self, resource: Any) -> Any:
        """Return the resource with its YAML spec filled in. The YAML is rendered on first use."""
        if not resource.spec.yaml_spec:
            kind = self.kinds[resource.metadata.type]
            resource.spec.yaml_spec = self._yaml(kind, kind.spec_class.FromString(resource.spec.proto_spec))
        return resource

    def _store(self, new: Any, old: Any | None) -> None:
        metadata = new.metadata
        self._resources.setdefault((metadata.namespace, metadata.type), {})[metadata.id] = new
        self._notify_watchers(ResourceEvent("CREATED" if old is None else "UPDATED", new, old))

    def teardown(self, kind: ResourceType, id: str, namespace: str | None = None) -> bool:
        """Move a resource to the ``tearingDown`` phase. Return True if it has no finalizers."""
        old = self.get(kind, id, namespace)
        if old is None:
            raise ResourceConflictError(
                "NOT_FOUND", f"resource {kind.name}({namespace or kind.namespace}/{id}) doesn't exist"
            )
        if old.metadata.phase != "tearingDown":
            new = pb.Resource()
            new.CopyFrom(old)
            new.metadata.phase = "tearingDown"
            new.metadata.version = str(int(old.metadata.version) + 1)
            self._store(new, old)
            old = new
        return not old.metadata.finalizers

    def add_finalizer(self, kind: ResourceType, id: str, finalizer: str) -> None:
        """Add a finalizer, which blocks destruction. Do nothing if the resource does not exist."""
        self._update_finalizers(kind, id, lambda finalizers: {*finalizers, finalizer})

    def remove_finalizer(self, kind: ResourceType, id: str, finalizer: str) -> None:
        self._update_finalizers(kind, id, lambda finalizers: finalizers - {finalizer})

    def _update_finalizers(self, kind: ResourceType, id: str, change: Callable[[set[str]], set[str]]) -> None:
        old = self.get(kind, id)
        if old is None:
            return
        finalizers = change(set(old.metadata.finalizers))
        if finalizers == set(old.metadata.finalizers):
            return
        new = pb.Resource()
        new.CopyFrom(old)
        new.metadata.version = str(int(old.metadata.version) + 1)
        new.metadata.finalizers[:] = sorted(finalizers)
        self._store(new, old)

    def remove(self, kind: ResourceType, id: str, namespace: str | None = None) -> bool:
        """Remove a resource. Return False if it did not exist."""
        target_namespace = namespace or kind.namespace
        old = self._resources.get((target_namespace, kind.name), {}).pop(id, None)
        if old is None:
            return False
        self._notify_watchers(ResourceEvent("DESTROYED", old))
        return True

    def replace(self, kind: ResourceType, specs: Mapping[str, Any]) -> None:
        """Replace all resources of a type with these specs, keyed by ID."""
        for id in set(self.specs(kind)) - set(specs):
            self.remove(kind, id)
        for id, spec in sorted(specs.items()):
            self.put(kind, id, spec)

    def _notify_watchers(self, change: ResourceEvent) -> None:
        metadata = change.resource.metadata
        for namespace, type_name, queue in self._watchers.values():
            if (namespace, type_name) == (metadata.namespace, metadata.type):
                queue.put_nowait(change)

    @contextmanager
    def watch(self, namespace: str, type_name: str) -> Iterator[asyncio.Queue[ResourceEvent]]:
        """Yield a queue of future changes to resources of a type."""
        watcher_id = self._next_watcher
        self._next_watcher += 1
        queue: asyncio.Queue[ResourceEvent] = asyncio.Queue()
        self._watchers[watcher_id] = (namespace, type_name, queue)
        try:
            yield queue
        finally:
            del self._watchers[watcher_id]


def _render_talos_yaml(kind: ResourceType, spec: Any) -> str:
    if kind.name == RESOURCE_DEFINITION.name:
        return render_definition_yaml(spec)
    if kind.name == MACHINE_CONFIG.name:
        return render_literal_block(spec.yaml_marshalled.decode())
    if kind.name == MANIFEST.name:
        return yaml_text.dump([MessageToDict(item.object) for item in spec.items])
    if kind.name == STATIC_POD.name:
        return yaml_text.dump(MessageToDict(spec.pod))
    if kind.name == STATIC_POD_STATUS.name:
        return yaml_text.dump(MessageToDict(spec.pod_status))
    uses_snake_case = kind.module == "talos_block" and kind.message in ("DiskSpec", "DiscoveredVolumeSpec")
    return render_spec_yaml(spec, keep_names=uses_snake_case)


def build_definition(kind: ResourceType) -> Any:
    """Build a type's COSI resource definition, including all of its aliases."""
    plural = kind.plural
    singular = re.sub(r"ies$", "y", plural) if plural.endswith("ies") else plural.removesuffix("s")
    if plural.endswith(("uses", "sses", "ches")):
        singular = plural.removesuffix("es")
    initials = "".join(letter for letter in plural if letter.isupper()).lower()
    name_segments = kind.name.lower().split(".")
    dotted_aliases = [".".join(name_segments[:count]) for count in range(2, len(name_segments))]
    derived_aliases = [
        plural.lower(),
        singular.lower(),
        *dotted_aliases,
        *([initials, initials + "s"] if len(initials) > 1 else []),
    ]
    return meta_pb.ResourceDefinitionSpec(
        resource_type=kind.name,
        display_type=singular,
        default_namespace=kind.namespace,
        aliases=kind.aliases,
        all_aliases=list(dict.fromkeys([*kind.aliases, *derived_aliases])),
        print_columns=[{"name": name, "json_path": path} for name, path in kind.columns],
        sensitivity=1 if kind.sensitive else 0,
    )


def render_definition_yaml(spec: Any) -> str:
    return yaml_text.dump(
        {
            "type": spec.resource_type,
            "displayType": spec.display_type,
            "aliases": list(spec.aliases),
            "allAliases": list(spec.all_aliases),
            "printColumns": [
                {"name": column.name, "jsonPath": column.json_path} for column in spec.print_columns
            ],
            "defaultNamespace": spec.default_namespace,
            "sensitivity": "sensitive" if spec.sensitivity else "",
        }
    )


def matches(resource: Any, options: Any) -> bool:
    """Return whether a resource matches the ID pattern and at least one label query, where these are set."""
    pattern = options.id_query.regexp if options.HasField("id_query") else ""
    if pattern and not re.search(pattern, resource.metadata.id):
        return False
    queries = options.label_query
    return not queries or any(
        all(_matches_term(resource.metadata.labels, term) for term in query.terms) for query in queries
    )


def _matches_term(labels: Mapping[str, str], term: Any) -> bool:
    operation = pb.LabelTerm.Operation.Name(term.op)
    value = labels.get(term.key) if term.key in labels else None
    operands = list(term.value)
    first_operand = operands[0] if operands else ""
    if operation in ("EXISTS", "NOT_EXISTS"):
        result = (value is not None) == (operation == "EXISTS")
    elif value is None:
        result = False
    elif operation in ("EQUAL", "IN"):
        result = value in operands
    elif operation in ("LT", "LTE"):
        result = value < first_operand or (operation == "LTE" and value == first_operand)
    else:
        try:
            left, right = float(value), float(first_operand)
        except ValueError:
            return False
        result = left < right or (operation == "LTE_NUMERIC" and left == right)
    return bool(result != term.invert)


async def watch_events(store: ResourceStore, request: Any) -> AsyncIterator[Any]:
    """Stream a watch: an empty reply, existing resources if requested, then changes until the client disconnects."""
    options = request.options
    watched_id = request.id if request.HasField("id") else None
    with store.watch(request.namespace, request.type) as queue:
        yield pb.WatchResponse()
        resources = store.list(request.namespace, request.type)
        if watched_id is not None:
            watched_resource = next(
                (resource for resource in resources if resource.metadata.id == watched_id), None
            )
            destroyed_reply = _build_reply("DESTROYED", _build_tombstone(request, watched_id))
            yield (
                _build_reply("CREATED", store.ensure_yaml(watched_resource))
                if watched_resource is not None
                else destroyed_reply
            )
        elif options.bootstrap_contents:
            for resource in resources:
                if matches(resource, options):
                    yield _build_reply("CREATED", store.ensure_yaml(resource))
            if request.api_version >= 1:
                yield _build_reply("BOOTSTRAPPED", _build_tombstone(request, ""))
        while True:
            change = await queue.get()
            if watched_id not in (None, change.resource.metadata.id):
                continue
            store.ensure_yaml(change.resource)
            if change.old is not None:
                store.ensure_yaml(change.old)
            reply = _filter_event(change, options)
            if reply is not None:
                yield reply


def _filter_event(change: ResourceEvent, options: Any) -> Any | None:
    """Apply a watch's queries to a change. Entering or leaving the selection appears as CREATED or DESTROYED."""
    matches_now = matches(change.resource, options)
    matched_before = change.old is not None and matches(change.old, options)
    if change.kind == "UPDATED" and matches_now != matched_before:
        return _build_reply("CREATED" if matches_now else "DESTROYED", change.resource)
    return _build_reply(change.kind, change.resource, change.old) if matches_now else None


def _build_reply(kind: str, resource: Any, old: Any = None) -> Any:
    event = pb.Event(resource=resource, event_type=pb.EventType.Value(kind))
    if old is not None:
        event.old.CopyFrom(old)
    return pb.WatchResponse(event=[event])


def _build_tombstone(request: Any, id: str) -> Any:
    metadata = {
        "namespace": request.namespace,
        "type": request.type,
        "id": id,
        "version": "undefined",
        "phase": "running",
    }
    return pb.Resource(metadata=metadata, spec={})
