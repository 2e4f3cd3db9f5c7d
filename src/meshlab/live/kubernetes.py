"""A Kubernetes API client that fails over between API servers.

Objects are plain dictionaries in manifest form. Every request has a timeout, so an unresponsive server causes a
delay of seconds before the next endpoint is tried.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any
from urllib.parse import quote

from meshlab.base.errors import LiveError
from meshlab.base.messages.call_log import log_call
from meshlab.live.kubeconfig import Kubeconfig
from meshlab.live.kubernetes_transport import (
    KubernetesError,
    KubernetesTransport,
    Object,
    Objects,
    Timeouts,
    error_text,
)
from meshlab.live.secret import Secret

__all__ = [
    "KubernetesApi",
    "KubernetesError",
    "Timeouts",
    "connect",
    "is_ready",
]

PAGE_SIZE = 500
_APPLY_CONTENT_TYPE = "application/apply-patch+yaml"
_MERGE_CONTENT_TYPE = "application/strategic-merge-patch+json"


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
        query = {}
        if labels:
            query["labelSelector"] = labels
        if fields:
            query["fieldSelector"] = fields
        items: Objects = []
        for page in self.pages(self.path(api_version, kind, namespace), query):
            items += [{"apiVersion": api_version, "kind": kind, **i} for i in page["items"]]
        return items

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
    ) -> bool:
        """Delete an object and return whether it existed."""
        options: Object = {"propagationPolicy": "Background"}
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

    def merge(self, item: Mapping[str, Any], change: Mapping[str, Any], *, subresource: str = "") -> Object:
        """Apply a strategic merge patch to an object, or to a `subresource` such as ``status``."""
        metadata = item["metadata"]
        path = self.path(item["apiVersion"], item["kind"], metadata.get("namespace"), metadata["name"])
        if subresource:
            path += f"/{subresource}"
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

    # --- logs ---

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


def is_ready(item: Mapping[str, Any]) -> bool:
    """Whether an object's condition Ready is True (pods, nodes)."""
    conditions = (item.get("status") or {}).get("conditions") or ()
    return any(c["type"] == "Ready" and c["status"] == "True" for c in conditions)
