"""Kubernetes manifests for a blockchain ("chain") node: Solana, Ethereum or Tron.

Each node is one replica on a dedicated worker, with its data on a local volume. Its "head" is its latest block.

The commands follow the vendors' guides. A test compares them with `data/programs.csv` and `data/images.csv`.
"""

from __future__ import annotations

from dataclasses import dataclass

from meshlab.provision.manifests.vault import STORAGE_CLASS, Manifest

NAMESPACE = "chains"
JWT_SECRET = "ethereum-jwt"
CONSENSUS_IMAGE = "sigp/lighthouse:v8.2.0"
"""The default of `consensus-image`. Changing it would restart the Ethereum nodes of existing clusters."""
MAX_HEAD_AGE_S = 120
"""A node whose latest block is older than this is out of sync.

The node's own sync status is unreliable, because an isolated node reports being synced.
"""
_STARTUP_TIMEOUT_S = 7 * 86400
"""A first start may download a snapshot for hours, and restarting it would not help."""


@dataclass(frozen=True)
class ChainContainer:
    """One container of a chain node.

    Parameters
    ----------
    port, startup_path
        The RPC port, and an HTTP path that responds once the program serves, even if it is not in sync.
    readiness_command
        A shell command that succeeds while the head is no older than `MAX_HEAD_AGE_S`. It checks the output of
        jq, because ``jq -e`` 1.6 succeeds on the empty input that a failed request leaves.
    peer_ports
        The protocol and number of each peer-to-peer port. These are also host ports.
    resource_fraction
        Its fraction of the workload's CPU and memory.
    image
        The default image of a consensus client. Empty for the container that runs the workload's `image`.
    pre_stop_command
        The preStop command.
    io_uring
        Whether it needs io_uring, which the runtime's default seccomp profile denies.
    """

    name: str
    args: tuple[str, ...]
    port: int
    startup_path: str
    readiness_command: str = ""
    command: tuple[str, ...] = ()
    peer_ports: tuple[tuple[str, int], ...] = ()
    resource_fraction: float = 1.0
    image: str = ""
    pre_stop_command: tuple[str, ...] = ()
    io_uring: bool = False

    def select_image(self, image: str, consensus_image: str) -> str:
        """Return this container's image, given those of the workload."""
        return (consensus_image or self.image) if self.image else image


@dataclass(frozen=True)
class ChainDeployment:
    """How a chain's node is run. `images` and `mode` are the supported image names and node mode."""

    images: tuple[str, ...]
    mode: str
    containers: tuple[ChainContainer, ...]
    grace_s: int
    """The default termination grace period, as the vendor recommends."""
    host_network: bool = False

    @property
    def port(self) -> int:
        """The node's RPC port."""
        return self.containers[0].port


def _repeat_option(option: str, *values: str) -> tuple[str, ...]:
    return tuple(word for value in values for word in (option, value))


# github.com/anza-xyz/agave docs/src/clusters/available.md and docs/src/operations/setup-an-rpc-node.md
_SOLANA = ChainContainer(
    "solana",
    (
        *_repeat_option("--identity", "/identity/identity.json"),
        *_repeat_option(
            "--entrypoint", *(f"entrypoint{n}.mainnet-beta.solana.com:8001" for n in ("", 2, 3, 4, 5))
        ),
        *_repeat_option(
            "--known-validator",  # all four are Anza's
            "7Np41oeYqPefeNQEHSv1UDhYrehxin3NStELsSKCT4K2",
            "GdnSyH3YtwcxFvQrVVJMm1JhTS4QVX7MFsX56uJLUfiZ",
            "DE1bawNcRJB9rVm3buyMVfr8mBEoyyu73NBovf2oXJsJ",
            "CakcnaRDHka2gXyfbEd2d3xsvkJkqsLw2akB3zsN1D2S",
        ),
        "--only-known-rpc",
        *_repeat_option("--expected-genesis-hash", "5eykt4UsFv8P8NJdTREpY1vzqKqZKvdpKuc147dw2N9d"),
        "--no-voting",
        *_repeat_option("--ledger", "/data"),
        *_repeat_option("--log", "-"),
        *_repeat_option("--rpc-port", "8899"),
        *_repeat_option("--rpc-bind-address", "$(POD_IP)"),  # --private-rpc alone would bind 127.0.0.1
        "--private-rpc",
        "--full-rpc-api",
        *_repeat_option("--dynamic-port-range", "8000-8030"),  # at least 26 ports since 4.1
        "--no-xdp",  # XDP, the default since 4.2, needs network capabilities on the host
        *_repeat_option("--wal-recovery-mode", "skip_any_corrupted_record"),
        "--limit-ledger-size",
    ),
    8899,
    "/health",
    # /health compares with what peers report, so an isolated node is "ok". Use its latest block's clock instead.
    "curl -sf -H 'Content-Type: application/json' -d '"
    '{"jsonrpc":"2.0","id":1,"method":"getAccountInfo","params":'
    '["SysvarC1ock11111111111111111111111111111111",{"encoding":"jsonParsed"}]}'
    "' http://$POD_IP:8899 | "
    f"jq -e '.result.value.data.parsed.info.unixTimestamp > now - {MAX_HEAD_AGE_S}' | grep -qx true",
    command=("agave-validator",),
    pre_stop_command=("agave-validator", "--ledger", "/data", "exit", "--force"),
    io_uring=True,
)
_GETH = ChainContainer(
    "ethereum",
    (
        *_repeat_option("--datadir", "/data/geth"),
        *_repeat_option("--authrpc.jwtsecret", "/jwt/jwt.hex"),
        "--http",
        *_repeat_option("--http.addr", "0.0.0.0"),
        "--http.vhosts=*",
    ),
    8545,
    "/",
    # eth.syncing is also false if no consensus client has ever connected.
    f"geth attach --exec 'Date.now() / 1000 - eth.getBlock(\"latest\").timestamp < {MAX_HEAD_AGE_S}'"
    " /data/geth/geth.ipc | grep -qx true",
    peer_ports=(("TCP", 30303), ("UDP", 30303)),
    resource_fraction=0.75,
)
# github.com/sigp/lighthouse book/src/run_a_node.md
_LIGHTHOUSE = ChainContainer(
    "consensus",
    (
        "beacon_node",
        *_repeat_option("--network", "mainnet"),
        *_repeat_option("--datadir", "/data/lighthouse"),
        *_repeat_option("--execution-endpoint", "http://127.0.0.1:8551"),
        *_repeat_option("--execution-jwt", "/jwt/jwt.hex"),
        *_repeat_option("--checkpoint-sync-url", "https://mainnet.checkpoint.sigp.io"),
        "--http",
        *_repeat_option("--http-address", "0.0.0.0"),
        "--disable-upnp",
    ),
    5052,
    "/eth/v1/node/version",
    command=("lighthouse",),
    peer_ports=(("TCP", 9000), ("UDP", 9000), ("UDP", 9001)),
    resource_fraction=0.25,
    image=CONSENSUS_IMAGE,
)
# github.com/tronprotocol/tron-docker single_node/README.md; uses the image's entrypoint and mainnet config
_TRON = ChainContainer(
    "tron",
    _repeat_option("-d", "/data"),
    8090,
    "/wallet/getnowblock",
    "curl -sf http://127.0.0.1:8090/wallet/getnowblock | "
    f"jq -e '.block_header.raw_data.timestamp / 1000 > now - {MAX_HEAD_AGE_S}' | grep -qx true",
    peer_ports=(("TCP", 18888), ("UDP", 18888)),
)
CHAINS = {
    # Solana uses the host network: it advertises the address and ports that it binds, and reads net.core.*.
    "solana": ChainDeployment(("agave", "jito-solana"), "rpc", (_SOLANA,), 300, host_network=True),
    "ethereum": ChainDeployment(("client-go", "geth"), "full", (_GETH, _LIGHTHOUSE), 300),
    "tron": ChainDeployment(("java-tron",), "full", (_TRON,), 120),
}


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


def get_identity_secret_name(name: str) -> str:
    """Return the name of the Secret with a Solana node's identity."""
    return f"{name}-identity"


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
        Replaces `CONSENSUS_IMAGE`.
    storage_class
        An existing class for the data volume, instead of the local one.
    """
    chain = CHAINS[role]
    secrets = {"solana": ("identity", get_identity_secret_name(name)), "ethereum": ("jwt", JWT_SECRET)}
    mounts: list[Manifest] = [{"name": "data", "mountPath": "/data"}]
    volumes: list[Manifest] = []
    if role in secrets:
        volume, secret = secrets[role]
        mounts.append({"name": volume, "mountPath": f"/{volume}", "readOnly": True})
        volumes.append({"name": volume, "secret": {"secretName": secret}})
    if role == "tron":
        mounts.append({"name": "data", "mountPath": "/java-tron/logs", "subPath": "logs"})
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
    if container_spec is _TRON:  # the vendor's ratio, 12 GB of 16; the rest is for off-heap memory
        heap = memory_mib * 3 // 4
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
