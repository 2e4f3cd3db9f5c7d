"""A snapshot of the shop cluster, with records as the metrics API and common Helm charts produce them."""

from shop_cluster import TIMES, shop

from meshlab.importers.snapshot import Coverage, Snapshot, kubernetes_record


def service(name, port, target=None, app=None, port_name="http"):
    ports = [{"name": port_name, "port": port, "targetPort": target or port}]
    selector = {"selector": {"app.kubernetes.io/name": app}} if app else {}
    return {"metadata": {"name": name, "namespace": "monitoring"}, "spec": {"ports": ports, **selector}}


def snapshot(*services):
    """Each node uses 1.5 cores and 5 GiB, and each of six web pods 0.2 cores and 1 GiB."""
    objects = [("Service", manifest) for manifest in services]
    for machine in shop().machines:
        metadata = {"name": machine.name}
        addresses = [{"type": "InternalIP", "address": machine.address}]
        usage = {"cpu": "1500000000n", "memory": "5242880Ki"}
        objects.append(("Node", {"metadata": metadata, "status": {"addresses": addresses}}))
        objects.append(
            ("NodeMetrics", {"metadata": metadata, "timestamp": "2026-03-31T00:00:00Z", "usage": usage})
        )
    for number in range(6):
        metrics = {
            "metadata": {"name": f"web-5d8f7c9b6-x7k2{number}", "namespace": "default"},
            "timestamp": f"2026-03-31T00:00:0{number}Z",
            "containers": [
                {"name": name, "usage": {"cpu": "100000u", "memory": "512Mi"}} for name in ("app", "proxy")
            ],
        }
        objects.append(("PodMetrics", metrics))
    reads = [Coverage(kind, at=TIMES[-1]) for kind in ("Service", "Node", "NodeMetrics", "PodMetrics")]
    return Snapshot([kubernetes_record(kind, data, "Kubernetes") for kind, data in objects], reads)
