"""Kubernetes manifests for the replicas of a blockchain ("chain"), built from `meshlab.model.chains.replicas`."""

import hashlib
import shlex
from collections.abc import Sequence

from meshlab.model import profiles
from meshlab.model.chains.replicas import NAMESPACE, ChainReplica, ReplicaVolume
from meshlab.model.constraints import Container, parse_taint
from meshlab.model.hardware.volume_layout import DATA_VOLUME
from meshlab.model.profiles.deployment import (
    FILES_PATH,
    KIND_LABELS,
    PROBE_FAILURE_THRESHOLD,
    PROBE_PERIOD_S,
    ROLE_LABEL,
    SERVICE_LABEL,
    WORKLOAD_LABEL,
    ChainClient,
)
from meshlab.model.profiles.readiness import STOPPING_FILE, build_readiness_script
from meshlab.provision.manifests import chain_files, initial_data, probe
from meshlab.provision.manifests.affinity import HOSTNAME_LABEL, REQUIRED, build_node_selector
from meshlab.provision.manifests.logins import resolve_references
from meshlab.provision.manifests.vault import STORAGE_CLASS, Manifest

REPLICA_LABEL = "meshlab/replica"
NETWORK_ANNOTATION = "meshlab/network"
"""The network whose data a StatefulSet has. Releases before 0.5 deployed only mainnet, and did not set it."""
MODE_ANNOTATION = "meshlab/mode"
"""The mode of a StatefulSet's data, unless it is the chain's default. Releases before 0.6 did not set it."""
CLIENTS_ANNOTATION = "meshlab/clients"
"""The programs whose data a StatefulSet has, unless they are the chain's defaults."""
NETWORK_LABEL = "meshlab/network"
"""The label by which a Service tells the pods of one network from those of another."""
SETTINGS_ANNOTATION = "meshlab/settings"
_MIB = 2**20
_STARTUP_TIMEOUT_S = 7 * 86400
"""A first start may download a snapshot for hours, and restarting it would not help."""


CHAINS = {role: chain.deployment for role, chain in profiles.CHAINS.items()}


def build_namespace() -> Manifest:
    """Return the namespace. It is privileged because peers connect to host ports, which `baseline` forbids."""
    labels = {"pod-security.kubernetes.io/enforce": "privileged"}
    return {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": NAMESPACE, "labels": labels}}


def build_service(role: str) -> Manifest:
    """Return the Service of a chain's Ready replicas.

    It has a cluster IP, because cached DNS records would send clients to a stopped replica. The API server keeps the
    address of an existing Service, so one that an earlier release made headless stays so.
    """
    port = CHAINS[role].port
    return {
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": _build_metadata(role),
        "spec": {
            "selector": build_labels(role),
            "ports": [{"name": "rpc", "port": port, "targetPort": port}],
        },
    }


def build_stateful_set(replica: ChainReplica, service_label: str = "") -> Manifest:
    """Return a replica's StatefulSet. It has one pod, because each replica has its own machine and identity."""
    chain = replica.deployment
    mounts: list[Manifest] = [{"name": "data", "mountPath": "/data"}]
    volumes: list[Manifest] = []
    if chain.secret:
        name = chain.secret.volume
        mounts.append({"name": name, "mountPath": f"/{name}", "readOnly": True})
        volumes.append({"name": name, "secret": {"secretName": chain.secret.name.format(node=replica.name)}})
    data, *extra_volumes = replica.volumes
    # Claim templates are immutable, so extra volumes have claims of their own.
    for volume in extra_volumes:
        mounts.append({"name": f"extra-{volume.name}", "mountPath": volume.mount_path})
        claim = {"claimName": replica.get_claim(volume)}
        volumes.append({"name": f"extra-{volume.name}", "persistentVolumeClaim": claim})
    if replica.files:
        mounts.append({"name": chain_files.VOLUME, "mountPath": FILES_PATH, "readOnly": True})
        volumes += chain_files.build_volumes(replica)
    download = initial_data.build_init_container(replica, initial_data.get_image(replica.versions))
    pod: Manifest = {
        "terminationGracePeriodSeconds": replica.grace_s,
        "securityContext": _build_pod_security(replica.user),
        "affinity": _build_affinity(replica.machine),
        "tolerations": list(map(_build_toleration, replica.tolerations)),
        "initContainers": [
            *chain_files.build_init_containers(replica),
            *filter(None, [download, _build_owner_container(replica, mounts)]),
        ],
        "containers": [
            resolve_references(_build_container(replica, client, container)) | {"volumeMounts": mounts}
            for client, container in zip(chain.containers, replica.containers, strict=True)
        ],
        "volumes": volumes,
    }
    if chain.host_network:
        pod["hostNetwork"] = True
    if not all(client.service_links for client in chain.containers):
        pod["enableServiceLinks"] = False
    pod_metadata = {
        "labels": _build_pod_labels(replica) | ({SERVICE_LABEL: service_label} if service_label else {}),
        "annotations": {SETTINGS_ANNOTATION: _digest_settings(replica)},
    }
    annotations = {NETWORK_ANNOTATION: replica.data.network_name}
    if replica.data.mode != chain.mode:
        annotations[MODE_ANNOTATION] = replica.data.mode
    if chain.programs != CHAINS[replica.role].programs:
        annotations[CLIENTS_ANNOTATION] = " ".join(chain.programs)
    return {
        "apiVersion": "apps/v1",
        "kind": "StatefulSet",
        "metadata": _build_metadata(replica.role) | {"name": replica.name, "annotations": annotations},
        "spec": {
            "replicas": 1,
            "serviceName": replica.role,
            "selector": {"matchLabels": build_labels(replica.role)},
            "template": {"metadata": pod_metadata, "spec": pod},
            "volumeClaimTemplates": [
                {"metadata": {"name": DATA_VOLUME}, "spec": _build_claim_spec(replica, data)}
            ],
        },
    }


def _digest_settings(replica: ChainReplica) -> str:
    """Return a digest that makes a change of a file replace the pod, because clients read them only at start."""
    digests = [(name, hashlib.sha256(content).hexdigest()) for name, content in sorted(replica.files.items())]
    return "sha256:" + hashlib.sha256(repr((digests, replica.arguments)).encode()).hexdigest()[:16]


def _build_pod_security(user: int) -> Manifest:
    """With `fsGroup`, the kubelet gives the user access to the files that root has left on a volume, once."""
    if not user:
        return {"runAsUser": 0}
    return {
        "runAsNonRoot": True,
        "runAsUser": user,
        "runAsGroup": user,
        "fsGroup": user,
        "fsGroupChangePolicy": "OnRootMismatch",
    }


def _build_owner_container(replica: ChainReplica, mounts: Sequence[Manifest]) -> Manifest | None:
    """Return a container that gives the user the files of an earlier one. `fsGroup` changes only their group."""
    if not (replica.user and replica.deployment.must_own_files):
        return None
    writable = [mount for mount in mounts if not mount.get("readOnly")]
    resources = {"cpu": "500m", "memory": "128Mi"}  # With limits equal to requests, the pod stays Guaranteed.
    return {
        "name": "owner",
        "image": probe.get_image(replica.versions),
        "command": ["chown", "-hR", str(replica.user), *(mount["mountPath"] for mount in writable)],
        "resources": {"requests": resources, "limits": dict(resources)},
        "securityContext": {
            "runAsNonRoot": False,
            "runAsUser": 0,
            "allowPrivilegeEscalation": False,
            "readOnlyRootFilesystem": True,
            "capabilities": {"drop": ["ALL"], "add": ["CHOWN", "DAC_READ_SEARCH"]},
        },
        "volumeMounts": writable,
    }


def build_claim(replica: ChainReplica, volume: ReplicaVolume) -> Manifest:
    """Return the PersistentVolumeClaim of one of a replica's volumes."""
    labels = build_labels(replica.role) | {REPLICA_LABEL: replica.name}
    return {
        "apiVersion": "v1",
        "kind": "PersistentVolumeClaim",
        "metadata": {"name": replica.get_claim(volume), "namespace": NAMESPACE, "labels": labels},
        "spec": _build_claim_spec(replica, volume),
    }


def build_erase_pod(
    name: str, machine: str, claims: Sequence[str], image: str, tests: Sequence[str] = ()
) -> Manifest:
    """Return a pod that deletes every file in these claims. `image` must contain BusyBox.

    `tests` are arguments of ``find`` that limit it to some entries at the top of each volume.

    Its label keeps the replica's own pod off the machine until it has finished. It bypasses the scheduler, so that it
    also runs on a cordoned node.
    """
    paths = [f"/volumes/{number}" for number in range(len(claims))]
    container = {
        "name": "erase",
        "image": image,
        # Debian's BusyBox has no `-delete`.
        "command": [
            "find",
            *paths,
            "-mindepth",
            "1",
            "-maxdepth",
            "1",
            *tests,
            "-exec",
            "rm",
            "-rf",
            "{}",
            "+",
        ],
        "securityContext": {"runAsUser": 0},
        "volumeMounts": [{"name": f"claim-{number}", "mountPath": path} for number, path in enumerate(paths)],
    }
    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": name, "namespace": NAMESPACE, "labels": dict(KIND_LABELS)},
        "spec": {
            "nodeName": machine,
            "restartPolicy": "OnFailure",
            "automountServiceAccountToken": False,
            "tolerations": [{"operator": "Exists"}],
            "containers": [container],
            "volumes": [
                {"name": f"claim-{number}", "persistentVolumeClaim": {"claimName": claim}}
                for number, claim in enumerate(claims)
            ],
        },
    }


def _build_claim_spec(replica: ChainReplica, volume: ReplicaVolume) -> Manifest:
    return {
        "accessModes": ["ReadWriteOnce"],
        "storageClassName": replica.workload.storage_class or STORAGE_CLASS,
        "resources": {"requests": {"storage": f"{int(volume.size / _MIB)}Mi"}},
    }


def _build_affinity(machine: str) -> Manifest:
    """Pin a pod to a machine that runs no other pod with `KIND_LABELS`."""
    pod_term = {"labelSelector": {"matchLabels": dict(KIND_LABELS)}, "topologyKey": HOSTNAME_LABEL}
    return {
        "nodeAffinity": {REQUIRED: build_node_selector([machine])},
        "podAntiAffinity": {REQUIRED: [pod_term]},
    }


def _build_toleration(text: str) -> Manifest:
    """Convert a toleration from the spec's ``key[=value][:effect]``."""
    key, value, effect = parse_taint(text)
    toleration = {"operator": "Exists"} if value is None else {"operator": "Equal", "value": value}
    return ({} if key == "*" else {"key": key}) | toleration | ({"effect": effect} if effect else {})


def _build_container(replica: ChainReplica, container_spec: ChainClient, sizes: Container) -> Manifest:
    """Return a container that is Ready while its head is recent. It has no liveness probe: a sync can take days."""
    memory_mib = int(sizes.memory / _MIB)
    env: list[Manifest] = [
        {"name": name, "valueFrom": {"fieldRef": {"fieldPath": path}}}
        for name, path in (("POD_IP", "status.podIP"), ("HOST_IP", "status.hostIP"))
    ]
    if container_spec.size_java_heap:
        initial_mib, maximum_mib = container_spec.size_java_heap(memory_mib)
        options = (f"-Xms{initial_mib}m", f"-Xmx{maximum_mib}m", *container_spec.java_options)
        env.append({"name": "JAVA_OPTS", "value": " ".join(options)})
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
    own_ports = {container_spec.port, *(api.port for api in container_spec.api_ports)}
    if not container_spec.is_consensus:
        own_ports.update(entry.port for entry in replica.workload.extra_ports)
    apis = [
        {"name": api.name, "containerPort": api.port, "protocol": "TCP"}
        for api in replica.endpoints
        if api.port in own_ports
    ]
    if replica.monitoring and (metrics := container_spec.metrics):
        apis.append({"name": metrics.port_name, "containerPort": metrics.port, "protocol": "TCP"})
    container: Manifest = {
        "name": container_spec.name,
        "image": container_spec.select_image(replica.workload.image, replica.workload.consensus_image),
        "args": list(replica.arguments[container_spec.name]),
        "env": env,
        "ports": [*apis, *peers],
        "resources": {
            "requests": _format_resources(sizes.cores, sizes.memory),
            "limits": _format_resources(sizes.cpu_limit, sizes.memory_limit),
        },
        "startupProbe": {
            **_build_startup_check(container_spec),
            "periodSeconds": 5,
            "timeoutSeconds": 5,
            "failureThreshold": _STARTUP_TIMEOUT_S // 5,
        },
    }
    if container_spec.command:
        container["command"] = list(container_spec.command)
    if container_spec.working_directory:
        container["workingDir"] = container_spec.working_directory
    if replica.user:
        container["securityContext"] = dict(chain_files.UNPRIVILEGED)
    if container_spec.io_uring:
        container.setdefault("securityContext", {})["seccompProfile"] = {"type": "Unconfined"}
    if container_spec.head_command:
        script = build_readiness_script(
            container_spec.head_command, replica.max_head_age_s, container_spec.height_command
        )
        container["readinessProbe"] = {
            "exec": {"command": ["sh", "-c", script]},
            "periodSeconds": PROBE_PERIOD_S,
            "timeoutSeconds": PROBE_PERIOD_S,
            "failureThreshold": PROBE_FAILURE_THRESHOLD,
        }
    container["lifecycle"] = {"preStop": _build_stop_hook(replica, container_spec)}
    return container


def _build_stop_hook(replica: ChainReplica, client: ChainClient) -> Manifest:
    """Return the preStop hook, which keeps a client serving until no request is sent to its pod.

    The kubelet's own sleep needs no program in the image. A shell is used only where the client needs one anyway.
    """
    # A consensus client stops first, so that it sends no block to an execution client that is stopping.
    later_clients = replica.deployment.containers[replica.deployment.containers.index(client) + 1 :]
    delay_s = min(replica.stop_delay_s + len(later_clients), replica.grace_s)
    commands = [f"sleep {delay_s}"]
    if replica.proxy and client.head_command:
        # A node port still leads to a terminating pod while that is Ready, so a proxy would notice nothing.
        commands.insert(0, f"echo > {STOPPING_FILE}")
    if client.pre_stop_command:
        commands.append(f"exec {shlex.join(client.pre_stop_command)}")
    if len(commands) == 1:
        return {"sleep": {"seconds": delay_s}}
    return {"exec": {"command": ["sh", "-c", "; ".join(commands)]}}


def _build_startup_check(client: ChainClient) -> Manifest:
    if client.startup_path:
        return {"httpGet": {"path": client.startup_path, "port": client.port}}
    return {"tcpSocket": {"port": client.port}}


def _format_resources(cores: float, memory: float) -> dict[str, str]:
    return {"cpu": f"{round(cores * 1000)}m", "memory": f"{int(memory / _MIB)}Mi"}


def build_labels(role: str) -> dict[str, str]:
    """Return the labels that select a chain's pods."""
    return {ROLE_LABEL: role, **KIND_LABELS}


def _build_pod_labels(replica: ChainReplica) -> dict[str, str]:
    own_labels = {WORKLOAD_LABEL: replica.workload.name, NETWORK_LABEL: replica.data.network_label}
    return build_labels(replica.role) | own_labels


def _build_metadata(role: str) -> Manifest:
    return {"name": role, "namespace": NAMESPACE, "labels": build_labels(role)}
