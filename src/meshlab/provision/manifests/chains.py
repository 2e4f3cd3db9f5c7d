"""Kubernetes manifests for a blockchain ("chain") node, built from its profile.

Each node is one replica on a dedicated worker, with its data on a local volume. Its "head" is its latest block.
"""

from __future__ import annotations

from meshlab.model import profiles
from meshlab.model.profiles.deployment import ChainContainer
from meshlab.provision.manifests.vault import STORAGE_CLASS, Manifest

NAMESPACE = "chains"
_STARTUP_TIMEOUT_S = 7 * 86400
"""A first start may download a snapshot for hours, and restarting it would not help."""


CHAINS = {role: chain.deployment for role, chain in profiles.CHAINS.items()}


def build_namespace() -> Manifest:
    """Return the namespace. It is privileged because peers connect to host ports, which `baseline` forbids."""
    labels = {"pod-security.kubernetes.io/enforce": "privileged"}
    return {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": NAMESPACE, "labels": labels}}


def build_service(role: str) -> Manifest:
    port = CHAINS[role].port
    return {
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": _build_metadata(role),
        "spec": {
            "clusterIP": "None",
            "selector": build_labels(role),
            "ports": [{"name": "rpc", "port": port, "targetPort": port}],
        },
    }


def build_stateful_set(
    role: str,
    *,
    name: str,
    machine: str,
    image: str,
    storage: int,
    cores: float,
    memory: int,
    grace_s: int = 0,
    consensus_image: str = "",
    storage_class: str = "",
) -> Manifest:
    """Return a StatefulSet pinned to `machine`, with requests equal to limits.

    It has one replica, because two nodes with the same identity could be slashed.

    Parameters
    ----------
    storage, memory
        In MiB.
    grace_s
        The termination grace period; 0 selects the vendor's recommendation.
    consensus_image
        Replaces the consensus client's default image.
    storage_class
        An existing class for the data volume, instead of the local one.
    """
    chain = CHAINS[role]
    mounts: list[Manifest] = [{"name": "data", "mountPath": "/data"}]
    volumes: list[Manifest] = []
    if chain.secret:
        volume = chain.secret.volume
        mounts.append({"name": volume, "mountPath": f"/{volume}", "readOnly": True})
        volumes.append({"name": volume, "secret": {"secretName": chain.secret.name.format(node=name)}})
    if chain.log_directory:
        mounts.append({"name": "data", "mountPath": chain.log_directory, "subPath": "logs"})
    node_term = {
        "matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": [machine]}]
    }
    anti_affinity = [
        {"labelSelector": {"matchLabels": {"meshlab/kind": "chain"}}, "topologyKey": "kubernetes.io/hostname"}
    ]
    pod: Manifest = {
        "terminationGracePeriodSeconds": grace_s or chain.grace_s,
        "affinity": {
            "nodeAffinity": {
                "requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [node_term]}
            },
            "podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": anti_affinity},
        },
        "containers": [
            _build_container(
                container_spec, container_spec.select_image(image, consensus_image), cores, memory
            )
            | {"volumeMounts": mounts}
            for container_spec in chain.containers
        ],
        "volumes": volumes,
    }
    if chain.host_network:
        pod["hostNetwork"] = True
    claim = {
        "metadata": {"name": "data"},
        "spec": {
            "accessModes": ["ReadWriteOnce"],
            "storageClassName": storage_class or STORAGE_CLASS,
            "resources": {"requests": {"storage": f"{storage}Mi"}},
        },
    }
    return {
        "apiVersion": "apps/v1",
        "kind": "StatefulSet",
        "metadata": _build_metadata(role) | {"name": name},
        "spec": {
            "replicas": 1,
            "serviceName": role,
            "selector": {"matchLabels": build_labels(role)},
            "template": {"metadata": {"labels": build_labels(role)}, "spec": pod},
            "volumeClaimTemplates": [claim],
        },
    }


def _build_container(container_spec: ChainContainer, image: str, cores: float, memory: int) -> Manifest:
    """Return a container that is Ready while its head is recent. It has no liveness probe: a sync can take days."""
    memory_mib = int(memory * container_spec.resource_fraction)
    resources = {
        "cpu": f"{int(cores * container_spec.resource_fraction * 1000)}m",
        "memory": f"{memory_mib}Mi",
    }
    env: list[Manifest] = [{"name": "POD_IP", "valueFrom": {"fieldRef": {"fieldPath": "status.podIP"}}}]
    if container_spec.java_heap_fraction:
        heap = int(memory_mib * container_spec.java_heap_fraction)
        env.append({"name": "JAVA_OPTS", "value": f"-Xms{heap}m -Xmx{heap}m"})
    peers = [
        {
            # Kubernetes limits a port name to 15 characters.
            "name": f"peers-{protocol.lower()}-{port}"[:15],
            "containerPort": port,
            "hostPort": port,
            "protocol": protocol,
        }
        for protocol, port in container_spec.peer_ports
    ]
    container: Manifest = {
        "name": container_spec.name,
        "image": image,
        "args": list(container_spec.args),
        "env": env,
        "ports": [{"name": "rpc", "containerPort": container_spec.port, "protocol": "TCP"}, *peers],
        "resources": {"requests": resources, "limits": dict(resources)},
        "startupProbe": {
            "httpGet": {"path": container_spec.startup_path, "port": container_spec.port},
            "periodSeconds": 5,
            "timeoutSeconds": 5,
            "failureThreshold": _STARTUP_TIMEOUT_S // 5,
        },
    }
    if container_spec.command:
        container["command"] = list(container_spec.command)
    if container_spec.io_uring:
        container["securityContext"] = {"seccompProfile": {"type": "Unconfined"}}
    if container_spec.readiness_command:
        container["readinessProbe"] = {
            "exec": {"command": ["sh", "-c", container_spec.readiness_command]},
            "periodSeconds": 10,
            "timeoutSeconds": 10,
            "failureThreshold": 3,
        }
    if container_spec.pre_stop_command:
        container["lifecycle"] = {"preStop": {"exec": {"command": list(container_spec.pre_stop_command)}}}
    return container


def build_labels(role: str) -> dict[str, str]:
    """Return the labels that select a chain's pods."""
    return {"app.kubernetes.io/name": role, "meshlab/kind": "chain"}


def _build_metadata(role: str) -> Manifest:
    return {"name": role, "namespace": NAMESPACE, "labels": build_labels(role)}
