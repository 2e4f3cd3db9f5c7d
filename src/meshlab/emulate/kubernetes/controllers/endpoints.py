"""The emulated Kubernetes controller for Endpoints and EndpointSlices, which list the addresses of the pods
behind each Service.
"""

from meshlab.emulate.kubernetes.client.client import ignore_status
from meshlab.emulate.kubernetes.client.informer import InformerFactory
from meshlab.emulate.kubernetes.controllers.base import Controller, build_owner_reference
from meshlab.emulate.kubernetes.objects import meta, selectors
from meshlab.emulate.kubernetes.objects.status import Object


class EndpointsController(Controller):
    """Maintain an Endpoints object and one EndpointSlice for each Service with a selector."""

    name = "endpoint-controller"

    def __init__(self, informers: InformerFactory) -> None:
        super().__init__(informers)
        self._services = self.watch_resource("services")
        self._pods = self.watch_resource("pods")
        self._endpoints = self.watch_resource("endpoints")
        self._slices = self.watch_resource("endpointslices", "discovery.k8s.io")

    async def sync(self) -> None:
        for service in self._services.values():
            if service["spec"].get("selector") and service["spec"].get("type") != "ExternalName":
                await self.run_or_requeue(self._sync_service(service))
        for key, item in list(self._endpoints.items.items()):
            if key not in self._services.items and key != "default/kubernetes":
                await self.run_or_requeue(self._endpoints.delete(item))

    def _select_pods(self, service: Object) -> list[Object]:
        selector = {"matchLabels": service["spec"]["selector"]}
        pods = [
            pod
            for pod in self._pods.values()
            if meta.get_namespace(pod) == meta.get_namespace(service)
            and selectors.matches(selector, selectors.get_labels(pod))
            and pod.get("status", {}).get("podIP")
            and not meta.is_finished(pod)
        ]
        return sorted(pods, key=meta.get_name)

    async def _sync_service(self, service: Object) -> None:
        publish_unready = bool(service["spec"].get("publishNotReadyAddresses"))
        pods = self._select_pods(service)
        ready_pods = [
            pod for pod in pods if (meta.is_ready(pod) and not meta.is_terminating(pod)) or publish_unready
        ]
        unready_pods = [pod for pod in pods if pod not in ready_pods]
        await self._write_endpoints(service, ready_pods, unready_pods)
        await self._write_slice(service, pods, publish_unready)

    async def _write_endpoints(
        self, service: Object, ready_pods: list[Object], unready_pods: list[Object]
    ) -> None:
        subset: Object = {}
        if ready_pods:
            subset["addresses"] = [_build_address(pod) for pod in ready_pods]
        if unready_pods:
            subset["notReadyAddresses"] = [_build_address(pod) for pod in unready_pods]
        ports = []
        for port in service["spec"].get("ports") or ():
            entry = {
                "name": port.get("name"),
                "port": _resolve_target_port(port, ready_pods + unready_pods),
                "protocol": port["protocol"],
            }
            ports.append({key: value for key, value in entry.items() if value})
        if ports:
            subset["ports"] = ports
        subsets = [subset] if ready_pods or unready_pods else []
        existing = self._endpoints.get(meta.get_namespace(service), meta.get_name(service))
        metadata = {key: service["metadata"][key] for key in ("name", "namespace")}
        metadata["labels"] = selectors.get_labels(service)
        if existing is None:
            await self._endpoints.create({"metadata": metadata, "subsets": subsets})
        elif (existing.get("subsets") or []) != subsets:
            await self._endpoints.update(existing, metadata=existing["metadata"] | metadata, subsets=subsets)

    async def _write_slice(self, service: Object, pods: list[Object], publish_unready: bool) -> None:
        name = f"{meta.get_name(service)}-{service['metadata']['uid'][:5]}"
        endpoints = []
        for pod in pods:
            terminating = meta.is_terminating(pod)
            ready = meta.is_ready(pod)
            endpoints.append(
                {
                    "addresses": [pod["status"]["podIP"]],
                    "conditions": {
                        "ready": (ready and not terminating) or publish_unready,
                        "serving": ready,
                        "terminating": terminating,
                    },
                    "nodeName": pod["spec"].get("nodeName", ""),
                    "targetRef": _build_target_ref(pod),
                }
            )
        body: Object = {
            "metadata": {
                "name": name,
                "namespace": meta.get_namespace(service),
                "labels": {
                    "kubernetes.io/service-name": meta.get_name(service),
                    "endpointslice.kubernetes.io/managed-by": "endpointslice-controller.k8s.io",
                },
                "ownerReferences": [build_owner_reference(service)],
            },
            "addressType": "IPv4",
            "endpoints": endpoints,
            "ports": [
                {
                    "name": port.get("name", ""),
                    "port": _resolve_target_port(port, pods),
                    "protocol": port["protocol"],
                }
                for port in service["spec"].get("ports") or ()
            ],
        }
        existing = self._slices.get(meta.get_namespace(service), name)
        if existing is None:
            with ignore_status(409):
                await self._slices.create(body)
        elif (existing.get("endpoints") or []) != endpoints or existing.get("ports") != body["ports"]:
            await self._slices.update(existing, endpoints=endpoints, ports=body["ports"])


def _build_target_ref(pod: Object) -> Object:
    return {
        "kind": "Pod",
        "namespace": meta.get_namespace(pod),
        "name": meta.get_name(pod),
        "uid": pod["metadata"]["uid"],
    }


def _build_address(pod: Object) -> Object:
    address: Object = {"ip": pod["status"]["podIP"], "targetRef": _build_target_ref(pod)}
    if pod["spec"].get("nodeName"):
        address["nodeName"] = pod["spec"]["nodeName"]
    if pod["spec"].get("hostname"):
        address["hostname"] = pod["spec"]["hostname"]
    return address


def _resolve_target_port(port: Object, pods: list[Object]) -> int:
    target = port.get("targetPort", port["port"])
    if isinstance(target, int):
        return target
    for pod in pods:
        for container in pod["spec"]["containers"]:
            for container_port in container.get("ports") or ():
                if container_port.get("name") == target:
                    return int(container_port["containerPort"])
    return int(port["port"])
