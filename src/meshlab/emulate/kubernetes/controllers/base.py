"""The base classes of the emulated Kubernetes controllers, and their event recorder."""

import asyncio
import copy
import logging
import math
from collections.abc import Awaitable

from meshlab.emulate.kubernetes.client.client import KubeClient, KubeError
from meshlab.emulate.kubernetes.client.informer import Informer, InformerFactory
from meshlab.emulate.kubernetes.objects import meta, selectors
from meshlab.emulate.kubernetes.objects.resources import RESOURCES_BY_PATH
from meshlab.emulate.kubernetes.objects.status import Object

log = logging.getLogger(__name__)

EVENTS = RESOURCES_BY_PATH[("", "v1", "events")]
_RETRY_S = 0.5


class Controller:
    """A control loop that runs :meth:`sync` when a watched resource changes, and at least every ``resync_s``."""

    name = "controller"
    resync_s = 30.0

    def __init__(self, informers: InformerFactory) -> None:
        self.client: KubeClient = informers.client
        self._informers = informers
        self._dirty = asyncio.Event()
        self._dirty.set()
        self._watched_informers: list[Informer] = []
        self._recorder = KubeEventRecorder(self.client, self.name)

    def watch_resource(self, plural: str, group: str = "") -> Informer:
        """Return the informer for a resource and reconcile whenever it changes."""
        informer = self._informers.get_informer(plural, group)
        informer.add_listener(lambda _: self.requeue())
        self._watched_informers.append(informer)
        return informer

    def requeue(self) -> None:
        """Request another reconcile pass."""
        self._dirty.set()

    async def sync(self) -> None:
        """Run one reconcile pass."""
        raise NotImplementedError

    async def run(self) -> None:
        """Reconcile until cancelled, retrying after API errors."""
        await self._wait_for_caches()
        while True:
            self._dirty.clear()
            try:
                await self.sync()
            except KubeError as error:
                log.debug("%s: %s", self.name, error)
                await asyncio.sleep(_RETRY_S)
                self._dirty.set()
            except ValueError, LookupError, TypeError, AttributeError, RuntimeError:
                # Log the bug, but keep the controller running.
                log.exception("%s failed to reconcile", self.name)
                await asyncio.sleep(10 * _RETRY_S)
                self._dirty.set()
            try:
                async with asyncio.timeout(self.resync_s):
                    await self._dirty.wait()
            except TimeoutError:
                continue

    async def _wait_for_caches(self) -> None:
        for informer in self._watched_informers:
            await informer.synced.wait()

    async def run_or_requeue(self, call: Awaitable[object]) -> None:
        """Await a call. On NotFound or Conflict, request another pass instead of raising."""
        try:
            await call
        except KubeError as error:
            if error.code not in (404, 409):
                raise
            self.requeue()


class WorkloadController(Controller):
    """A controller of the ``apps`` resource `plural`, whose objects own pods."""

    plural: str

    def __init__(self, informers: InformerFactory) -> None:
        super().__init__(informers)
        self._workloads = self.watch_resource(self.plural, "apps")
        self._pods = self.watch_resource("pods")

    async def sync(self) -> None:
        for workload in self._workloads.values():
            if not meta.is_terminating(workload):
                await self.run_or_requeue(self.sync_workload(workload))

    async def sync_workload(self, workload: Object, /) -> None:
        raise NotImplementedError

    def list_pods(self, owner: Object) -> list[Object]:
        """Return the unfinished pods of a workload."""
        return [pod for pod in self._pods.values() if is_owned_by(pod, owner) and not meta.is_finished(pod)]


def build_pod(owner: Object, labels: dict[str, str], **metadata: str) -> Object:
    """Build a pod from a workload's template, with further labels and metadata."""
    pod: Object = copy.deepcopy(owner["spec"]["template"])
    pod["metadata"] = {
        **pod.get("metadata", {}),
        **metadata,
        "namespace": meta.get_namespace(owner),
        "labels": {**selectors.get_labels(pod), **labels},
        "ownerReferences": [build_owner_reference(owner)],
    }
    return pod


def resolve_int_or_percent(value: int | str, total: int, *, round_up: bool = True) -> int:
    if isinstance(value, int):
        return value
    exact = int(value.rstrip("%")) * total / 100
    return math.ceil(exact) if round_up else math.floor(exact)


def build_owner_reference(owner: Object) -> Object:
    """Build an ownerReference that marks ``owner`` as the controller."""
    return {
        "apiVersion": owner["apiVersion"],
        "kind": owner["kind"],
        "name": owner["metadata"]["name"],
        "uid": owner["metadata"]["uid"],
        "controller": True,
        "blockOwnerDeletion": True,
    }


def is_owned_by(item: Object, owner: Object) -> bool:
    """Return whether ``owner`` is the controller of ``item``."""
    reference = meta.get_controller_ref(item)
    return reference is not None and reference["uid"] == owner["metadata"]["uid"]


class KubeEventRecorder:
    """A writer of Event objects. A repeated event increments the count of the existing one."""

    def __init__(self, client: KubeClient, component: str, host: str = "") -> None:
        self._client = client
        self._component = component
        self._host = host
        self._recorded_events: dict[tuple[str, ...], tuple[str, int]] = {}
        """The name and count of each Event, keyed by its object, reason and message."""

    async def record(self, subject: Object, event_type: str, reason: str, message: str) -> None:
        """Record an event about an object. API errors are logged and ignored."""
        metadata = subject["metadata"]
        namespace = metadata.get("namespace") or "default"
        key = (namespace, subject["kind"], metadata["name"], metadata.get("uid", ""), reason, message)
        now = meta.now()
        try:
            if key in self._recorded_events:
                name, count = self._recorded_events[key]
                body = {"count": count + 1, "lastTimestamp": now}
                await self._client.patch(EVENTS, namespace, name, body)
                self._recorded_events[key] = (name, count + 1)
                return
            name = f"{metadata['name']}.{meta.generate_suffix(16)}"
            await self._client.create(
                EVENTS, self._build_event(subject, namespace, name, event_type, reason, message, now)
            )
            if len(self._recorded_events) > 4096:
                self._recorded_events.clear()
            self._recorded_events[key] = (name, 1)
        except KubeError as error:
            self._recorded_events.pop(key, None)
            log.debug("event %s about %s: %s", reason, metadata["name"], error)

    def _build_event(
        self, subject: Object, namespace: str, name: str, event_type: str, reason: str, message: str, now: str
    ) -> Object:
        metadata = subject["metadata"]
        involved_object = {
            "apiVersion": subject["apiVersion"],
            "kind": subject["kind"],
            "name": metadata["name"],
            "uid": metadata.get("uid", ""),
            "resourceVersion": metadata.get("resourceVersion", ""),
        }
        if metadata.get("namespace"):
            involved_object["namespace"] = metadata["namespace"]
        source = {"component": self._component}
        if self._host:
            source["host"] = self._host
        return {
            "metadata": {"name": name, "namespace": namespace},
            "involvedObject": involved_object,
            "reason": reason,
            "message": message,
            "type": event_type,
            "source": source,
            "reportingComponent": self._component,
            "reportingInstance": self._host,
            "firstTimestamp": now,
            "lastTimestamp": now,
            "count": 1,
        }
