"""A Kubernetes API client that fails over between API servers.

Objects are plain dictionaries in manifest form. Every request has a timeout, so an unresponsive server causes a
delay of seconds before the next endpoint is tried.
"""

from __future__ import annotations

import json
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Any
from urllib.parse import quote, urlencode

from meshlab.live.kubeconfig import Kubeconfig
from meshlab.live.kubernetes_transport import (
    KubernetesError,
    KubernetesTransport,
    Object,
    Objects,
    Timeouts,
    error_text,
    parse_api_error,
)
from meshlab.live.secret import Secret
from meshlab.model.errors import LiveError
from meshlab.model.messages.call_log import log_call

if TYPE_CHECKING:
    from kubernetes.client import ApiClient

__all__ = [
    "KubernetesApi",
    "KubernetesError",
    "Timeouts",
    "connect",
    "event_time",
    "is_ready",
]

PAGE_SIZE = 500
_APPLY_CONTENT_TYPE = "application/apply-patch+yaml"
_MERGE_CONTENT_TYPE = "application/strategic-merge-patch+json"
_RETRYABLE_STATUSES = {429, 500, 502, 503, 504}
_MAX_WATCH_RETRIES = 5
"""The number of consecutive retryable errors that a watch tolerates."""


def connect(
    kubeconfig: Secret[str] | Secret[bytes],
    *,
    dial: Callable[[str], str] | None = None,
    timeouts: Timeouts | None = None,
    endpoints: Sequence[str] = (),
) -> KubernetesApi:
    """Create a client from the text of a kubeconfig, without sending a request.

    Parameters
    ----------
    kubeconfig
        Its text.
    dial
        Maps a server's host to the address that is really dialled; certificates are checked against the former.
    endpoints
        Base URLs of the API servers (``https://10.20.1.11:6443``); by default the one server that the
        kubeconfig names.

    Raises
    ------
    KubernetesError
        The kubeconfig cannot be used.
    """
    try:
        parsed = Kubeconfig.read(kubeconfig)
    except ValueError as error:
        raise KubernetesError(str(error)) from None
    return KubernetesApi(parsed, dial or (lambda host: host), timeouts or Timeouts(), endpoints)


class KubernetesApi(KubernetesTransport):
    """The Kubernetes API of one cluster. A context manager: connections live until :meth:`close`."""

    readiness_error = ""
    """Why the last failed `ready` call got no usable response, such as a rejected certificate."""

    def authenticate(self) -> None:
        """Prepare the credential for a series of requests. This does nothing for a static kubeconfig."""

    # --- paths ---

    def _discover_resource(self, api_version: str, kind: str) -> Object:
        if api_version not in self._kinds:
            root = f"/apis/{api_version}" if "/" in api_version else f"/api/{api_version}"
            resources = self.request("GET", root)["resources"]
            self._kinds[api_version] = {r["kind"]: r for r in resources if "/" not in r["name"]}
        try:
            return self._kinds[api_version][kind]
        except KeyError:
            known_kinds = ", ".join(sorted(self._kinds[api_version]))
            message = f"the cluster has no kind {kind} in {api_version}; it has {known_kinds}"
            raise KubernetesError(message, 404, "NotFound") from None

    def path(self, api_version: str, kind: str, namespace: str | None = None, name: str | None = None) -> str:
        """The URL path of an object or a collection."""
        resource = self._discover_resource(api_version, kind)
        path = f"/apis/{api_version}" if "/" in api_version else f"/api/{api_version}"
        if namespace and resource["namespaced"]:
            path += f"/namespaces/{quote(namespace)}"
        path += f"/{resource['name']}"
        return path + f"/{quote(name)}" if name else path

    # --- objects ---

    def server_side_apply(
        self,
        manifest: Mapping[str, Any],
        *,
        field_manager: str = "meshlab",
        force: bool = True,
        dry_run: bool = False,
    ) -> Object:
        """Create or update an object with server-side apply. This is idempotent.

        Raises
        ------
        KubernetesError
            409 when another manager owns a field and ``force`` is off, 422 when the object is not valid, …
        """
        metadata = manifest["metadata"]
        namespace = metadata.get("namespace", "default")
        path = self.path(manifest["apiVersion"], manifest["kind"], namespace, metadata["name"])
        query = {"fieldManager": field_manager, "fieldValidation": "Strict"}
        if force:
            query["force"] = "true"
        if dry_run:
            query["dryRun"] = "All"
        return self.request("PATCH", path, query=query, body=dict(manifest), content_type=_APPLY_CONTENT_TYPE)

    def get(self, api_version: str, kind: str, name: str, namespace: str | None = None) -> Object:
        """Return an object.

        Raises
        ------
        KubernetesError
            404 when it does not exist.
        """
        with self._report_to_breaker():
            return self.request("GET", self.path(api_version, kind, namespace, name))

    def find(self, api_version: str, kind: str, name: str, namespace: str | None = None) -> Object | None:
        """Return an object, or None if it does not exist."""
        try:
            return self.get(api_version, kind, name, namespace)
        except KubernetesError as error:
            if error.code == 404:
                return None
            raise

    def list(
        self,
        api_version: str,
        kind: str,
        namespace: str | None = None,
        *,
        labels: str = "",
        fields: str = "",
    ) -> Objects:
        """List all objects of a kind, optionally in one namespace, following pagination.

        Parameters
        ----------
        labels, fields
            Selectors, such as ``app=vault`` and ``spec.nodeName=master-1``.
        """
        items, _ = self._list_with_version(api_version, kind, namespace, labels, fields)
        return items

    def _list_with_version(
        self, api_version: str, kind: str, namespace: str | None, labels: str, fields: str
    ) -> tuple[Objects, str]:
        query = {}
        if labels:
            query["labelSelector"] = labels
        if fields:
            query["fieldSelector"] = fields
        items: Objects = []
        for page in self.pages(self.path(api_version, kind, namespace), query):
            items += [{"apiVersion": api_version, "kind": kind, **i} for i in page["items"]]
        return items, str(page["metadata"]["resourceVersion"])

    def pages(self, path: str, selectors: Mapping[str, str] | None = None) -> Iterator[Object]:
        """Yield the pages of a collection, with up to `PAGE_SIZE` objects each.

        Raises
        ------
        KubernetesError
            A request failed, or its response is not a list.
        """
        query = {"limit": str(PAGE_SIZE), **(selectors or {})}
        while True:
            try:
                page = self.request("GET", path, query=query)
            except ValueError:  # for example the login page of a proxy
                page = {}
            if not isinstance(page, dict) or "items" not in page:
                raise KubernetesError(f"the response to {path} is not a Kubernetes list")
            yield page
            query["continue"] = page.get("metadata", {}).get("continue")
            if not query["continue"]:
                return

    def delete(
        self,
        api_version: str,
        kind: str,
        name: str,
        namespace: str | None = None,
        *,
        grace_s: int | None = None,
        propagation: str = "Background",
    ) -> bool:
        """Delete an object and return whether it existed."""
        options: Object = {"propagationPolicy": propagation}
        if grace_s is not None:
            options["gracePeriodSeconds"] = grace_s
        try:
            self.request("DELETE", self.path(api_version, kind, namespace, name), body=options)
        except KubernetesError as error:
            if error.code == 404:
                return False
            raise
        return True

    def evict(self, namespace: str, pod: str) -> None:
        """Evict a pod, respecting its PodDisruptionBudget.

        Raises
        ------
        KubernetesError
            429 while the budget does not allow it.
        """
        body = {
            "apiVersion": "policy/v1",
            "kind": "Eviction",
            "metadata": {"name": pod, "namespace": namespace},
        }
        self.request("POST", f"/api/v1/namespaces/{quote(namespace)}/pods/{quote(pod)}/eviction", body=body)

    def replace(self, item: Mapping[str, Any]) -> Object:
        """Update an object, or create it if it has no ``resourceVersion``.

        Raises
        ------
        KubernetesError
            409 if another client has modified or created it in the meantime.
        """
        metadata = item["metadata"]
        exists = "resourceVersion" in metadata
        path = self.path(
            item["apiVersion"], item["kind"], metadata.get("namespace"), metadata["name"] if exists else None
        )
        return self.request("PUT" if exists else "POST", path, body=dict(item))

    def merge(self, item: Mapping[str, Any], change: Mapping[str, Any]) -> Object:
        """Apply a strategic merge patch to an object."""
        metadata = item["metadata"]
        path = self.path(item["apiVersion"], item["kind"], metadata.get("namespace"), metadata["name"])
        return self.request("PATCH", path, body=dict(change), content_type=_MERGE_CONTENT_TYPE)

    def cordon(self, node: str, on: bool = True) -> None:
        """Cordon a node, or uncordon it if `on` is False."""
        self.merge(
            {"apiVersion": "v1", "kind": "Node", "metadata": {"name": node}},
            {"spec": {"unschedulable": on or None}},
        )

    def ready(self, host: str = "") -> bool:
        """Return whether ``/readyz`` succeeds on `host`, or by default on any reachable API server."""
        import urllib3

        try:
            if not host:
                return self.text("GET", "/readyz").startswith("ok")
            index = self._hosts.index(host)
            url, pool = self._resolve_url(index), self._servers[index][1]
            timeout = urllib3.Timeout(connect=self._timeouts.connect_s, read=self._timeouts.answer_s)
            with log_call("kubernetes", "GET", url + "/readyz") as call:
                response = pool.request(
                    "GET", url + "/readyz", headers=self._headers, timeout=timeout, retries=False
                )
                call.status = response.status
            if response.status != 200:
                raise KubernetesError(f"HTTP {response.status}", response.status)
            return True
        except ValueError:
            known_hosts = ", ".join(self._hosts)
            raise KubernetesError(
                f"{host} is not one of this cluster's API servers ({known_hosts})"
            ) from None
        except LiveError as error:
            # 500 is the normal response of a server that is not ready.
            self.readiness_error = "" if getattr(error, "status", 0) == 500 else str(error)[:300]
        except urllib3.exceptions.HTTPError as error:
            self.readiness_error = error_text(error)
        return False

    # --- by manifest ---

    def read(self, manifest: Mapping[str, Any]) -> Object | None:
        """Return the live object for a manifest, or None if it does not exist."""
        metadata = manifest["metadata"]
        return self.find(
            manifest["apiVersion"], manifest["kind"], metadata["name"], metadata.get("namespace", "default")
        )

    def apply(self, manifest: Mapping[str, Any]) -> Object:
        """Server-side apply as manager ``meshlab``, taking over fields from other managers."""
        return self.server_side_apply(manifest)

    def remove(self, manifest: Mapping[str, Any]) -> bool:
        """Delete the live object for a manifest and return whether it existed."""
        metadata = manifest["metadata"]
        return self.delete(
            manifest["apiVersion"], manifest["kind"], metadata["name"], metadata.get("namespace", "default")
        )

    # --- interoperability ---

    def official(self) -> ApiClient:
        """Return an official `ApiClient` for the current server, as in ``CoreV1Api(api.official()).list_node()``.

        It shares this object's connections, in-memory credentials and lifetime.
        """
        from kubernetes.client import ApiClient, Configuration

        pool = self._servers[self._current][1]
        client = ApiClient(Configuration(host=self.server))
        client.default_headers.update(self._headers)
        client.rest_client.pool_manager = pool
        return client

    # --- watches and waits ---

    def watch(
        self,
        api_version: str,
        kind: str,
        namespace: str | None = None,
        *,
        labels: str = "",
        fields: str = "",
        since: str = "",
        deadline_s: float | None = None,
    ) -> Iterator[tuple[str, Object]]:
        """Yield (ADDED, MODIFIED or DELETED, object) pairs, indefinitely or for `deadline_s` seconds.

        Without `since` (a resource version), existing objects are yielded first as ADDED. A dropped or stalled
        watch is resumed, on the next server if necessary. If the resource version has expired, the objects are
        listed again and each missed change is yielded once.

        Raises
        ------
        KubernetesError
            No server is reachable, or the request is rejected.
        """
        deadline = None if deadline_s is None else time.monotonic() + deadline_s
        version = since
        failures = 0
        objects_by_uid: dict[str, Object] = {}
        while deadline is None or time.monotonic() < deadline:
            try:
                if not version:
                    items, version = self._list_with_version(api_version, kind, namespace, labels, fields)
                    previous_objects, objects_by_uid = (
                        objects_by_uid,
                        {item["metadata"]["uid"]: item for item in items},
                    )
                    yield from _diff_objects(previous_objects, objects_by_uid)
                for event, item in self._stream(
                    api_version, kind, namespace, labels, fields, version, deadline
                ):
                    version = item["metadata"]["resourceVersion"]
                    failures = 0
                    if event == "BOOKMARK":
                        continue
                    objects_by_uid[item["metadata"]["uid"]] = item
                    if event == "DELETED":
                        del objects_by_uid[item["metadata"]["uid"]]
                    yield event, item
            except KubernetesError as error:
                # 410 Gone: the resource version has expired, so list again.
                if error.code == 410:
                    version = ""
                elif error.code not in _RETRYABLE_STATUSES or failures == _MAX_WATCH_RETRIES:
                    raise
                else:
                    failures += 1
                    time.sleep(0.25 * failures)

    def _stream(
        self,
        api_version: str,
        kind: str,
        namespace: str | None,
        labels: str,
        fields: str,
        version: str,
        deadline: float | None,
    ) -> Iterator[tuple[str, Object]]:
        import urllib3

        remaining_s = 300.0 if deadline is None else max(1.0, deadline - time.monotonic())
        query = {
            "watch": "1",
            "resourceVersion": version,
            "allowWatchBookmarks": "true",
            "timeoutSeconds": str(int(min(300.0, remaining_s)) or 1),
        }
        if labels:
            query["labelSelector"] = labels
        if fields:
            query["fieldSelector"] = fields
        path = self.path(api_version, kind, namespace) + "?" + urlencode(query)
        # The extra 2 s let the server end the watch before the read times out.
        status, response = self._open(
            "GET", path, None, "", min(self._timeouts.watch_silence_s, remaining_s + 2)
        )
        try:
            if status >= 400:
                raise parse_api_error(status, response.data.decode(errors="replace"))
            partial_line = b""
            for chunk in response.stream(65536):
                *lines, partial_line = (partial_line + chunk).split(b"\n")
                for line in lines:
                    if not line.strip():
                        continue
                    event = json.loads(line)
                    if event["type"] == "ERROR":
                        raise parse_api_error(
                            int(event["object"].get("code", 500)), json.dumps(event["object"])
                        )
                    yield event["type"], event["object"]
        except urllib3.exceptions.HTTPError:
            self.fail_over()
        finally:
            response.close()

    def wait_for(
        self,
        predicate: Callable[[Objects], bool],
        deadline_s: float,
        *,
        api_version: str,
        kind: str,
        namespace: str | None = None,
        name: str | None = None,
        labels: str = "",
        description: str = "",
        every_s: float = 0.25,
    ) -> Objects:
        """Poll the objects selected by name or labels until they satisfy `predicate`, and return them.

        Polling continues while the API servers are unreachable.

        Raises
        ------
        KubernetesError
            `deadline_s` seconds have passed (reason ``Timeout``), or the request is rejected.
        """
        deadline = time.monotonic() + deadline_s
        fields = f"metadata.name={name}" if name else ""
        last_status = ""
        while True:
            try:
                items = self.list(api_version, kind, namespace, labels=labels, fields=fields)
                last_status = f"{len(items)} {kind} found"
                if predicate(items):
                    return items
            except KubernetesError as error:
                # 0: no server responded. 404: the kind may not be served yet.
                if error.code not in _RETRYABLE_STATUSES | {0, 404}:
                    raise
                last_status = str(error)
            if time.monotonic() + every_s > deadline:
                condition_text = description or f"{kind} {name or labels or 'as wanted'}"
                raise KubernetesError(
                    f"timed out after {deadline_s:g} s waiting for {condition_text} ({last_status})",
                    0,
                    "Timeout",
                )
            time.sleep(every_s)

    # --- events and logs ---

    def events(self, namespace: str | None = None, *, about: str = "") -> Objects:
        """Events, oldest first; ``about`` is the name of the object they concern."""
        fields = f"involvedObject.name={about}" if about else ""
        return sorted(self.list("v1", "Event", namespace, fields=fields), key=event_time)

    def pod_logs(
        self,
        namespace: str,
        pod: str,
        *,
        container: str = "",
        tail: int | None = None,
        previous: bool = False,
    ) -> str:
        """Return a container's log."""
        query = {}
        if container:
            query["container"] = container
        if tail is not None:
            query["tailLines"] = str(tail)
        if previous:
            query["previous"] = "true"
        return self.text("GET", f"/api/v1/namespaces/{quote(namespace)}/pods/{quote(pod)}/log", query=query)


def _diff_objects(
    previous_objects: Mapping[str, Object], current_objects: Mapping[str, Object]
) -> Iterator[tuple[str, Object]]:
    """Yield the watch events between two listings keyed by UID, deletions first."""
    for uid, item in previous_objects.items():
        if uid not in current_objects:
            yield "DELETED", item
    for uid, item in current_objects.items():
        if uid not in previous_objects:
            yield "ADDED", item
        elif item["metadata"]["resourceVersion"] != previous_objects[uid]["metadata"]["resourceVersion"]:
            yield "MODIFIED", item


def event_time(event: Mapping[str, Any]) -> str:
    """Return when an event last occurred, using its most reliable timestamp."""
    series = event.get("series") or {}
    for timestamp in (
        series.get("lastObservedTime"),
        event.get("lastTimestamp"),
        event.get("eventTime"),
        event.get("firstTimestamp"),
    ):
        if timestamp:
            return str(timestamp)
    return str(event.get("metadata", {}).get("creationTimestamp", ""))


def is_ready(item: Mapping[str, Any]) -> bool:
    """Whether an object's condition Ready is True (pods, nodes)."""
    conditions = (item.get("status") or {}).get("conditions") or ()
    return any(c["type"] == "Ready" and c["status"] == "True" for c in conditions)
