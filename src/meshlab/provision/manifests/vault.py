"""Kubernetes manifests for Vault with Raft storage. They contain no secrets."""

import copy
import hashlib
import json
from collections.abc import Iterable, Sequence
from typing import Any

from meshlab.model.profiles.deployment import MetricsEndpoint
from meshlab.provision.manifests import kms_plugin
from meshlab.provision.manifests.affinity import HOSTNAME_LABEL, REQUIRED, build_node_selector
from meshlab.provision.manifests.vault_maintenance import AUDIT_FILE, VaultMaintenance
from meshlab.review.vault import LIVENESS_QUERY

Manifest = dict[str, Any]

NAMESPACE = "vault"
STATEFUL_SET = "vault"
HEADLESS_SERVICE = "vault-internal"
TLS_SECRET = "vault-tls"
RECOVERY_CONFIG_MAP = "vault-recovery"
STORAGE_CLASS = "local"
PORT = 8200
CLUSTER_PORT = 8201
"""The port for Raft and for requests that standbys forward to the active pod."""
METRICS = MetricsEndpoint("vault", 8202, "/v1/sys/metrics")
"""A listener of its own, so that a NetworkPolicy can limit who reads metrics without a token."""
DEFAULT_MULTIPLIER = 5
"""Vault's default `performance_multiplier`: heartbeat and election timeouts of 5 s, and a lease of 2.5 s."""
GRACE_S = 30
MIGRATION_ANNOTATION = "meshlab/migrates-to"
"""The pod annotation that names the target seal during a seal migration."""
CONFIG_ANNOTATION = "meshlab/config-digest"
"""Changes the pod template with the configuration, which a server reads only when it starts."""
LABELS = {"app.kubernetes.io/name": "vault", "app.kubernetes.io/part-of": "meshlab"}
_METRICS_STANZAS = f"""
telemetry {{
  prometheus_retention_time = "5m"
  disable_hostname          = true
}}

listener "tcp" {{
  address       = "[::]:{METRICS.port}"
  tls_cert_file = "/vault/tls/tls.crt"
  tls_key_file  = "/vault/tls/tls.key"
  telemetry {{
    unauthenticated_metrics_access = true
  }}
}}
"""


def list_pod_names(replicas: int) -> list[str]:
    """Return the pod names in ordinal order."""
    return [f"{STATEFUL_SET}-{ordinal}" for ordinal in range(replicas)]


def get_pod_hostname(pod: str) -> str:
    """Return a pod's stable DNS name."""
    return f"{pod}.{HEADLESS_SERVICE}.{NAMESPACE}.svc.cluster.local"


def list_certificate_names(replicas: int) -> list[str]:
    """Return the DNS names that Vault's certificate must cover, including wildcards for the pods."""
    services = [STATEFUL_SET, f"{STATEFUL_SET}-active", HEADLESS_SERVICE]
    suffixes = ("", f".{NAMESPACE}", f".{NAMESPACE}.svc", f".{NAMESPACE}.svc.cluster.local")
    names = [service + suffix for service in services for suffix in suffixes]
    names += [f"*.{HEADLESS_SERVICE}", f"*.{HEADLESS_SERVICE}.{NAMESPACE}.svc.cluster.local"]
    names += [get_pod_hostname(pod) for pod in list_pod_names(replicas)] + [
        f"{pod}.{HEADLESS_SERVICE}" for pod in list_pod_names(replicas)
    ]
    return [*names, "localhost"]


def render_server_config(
    replicas: int,
    *,
    seal: str,
    openbao: bool,
    audit_file: bool = False,
    region: str = "",
    key: str = "",
    multiplier: int = DEFAULT_MULTIPLIER,
    migrates_from_kms: bool = False,
    plugin_image: str = "",
    serves_metrics: bool = False,
) -> str:
    """Return the server configuration in HCL. Each pod gets its own name from its environment.

    Requests are audited to standard output and, with `audit_file`, also to a volume. `multiplier` scales the
    Raft timeouts. Set `migrates_from_kms` when migrating from KMS to Shamir, which still needs the KMS key.
    `plugin_image` provides the KMS seal to a server that lacks it.
    """
    joins = "\n".join(
        f"""  retry_join {{
    leader_api_addr         = "https://{get_pod_hostname(pod)}:{PORT}"
    leader_ca_cert_file     = "/vault/tls/ca.crt"
    leader_client_cert_file = "/vault/tls/tls.crt"
    leader_client_key_file  = "/vault/tls/tls.key"
    leader_tls_servername   = "{get_pod_hostname(pod)}"
  }}"""
        for pod in list_pod_names(replicas)
    )
    multiplier_line = f"\n  performance_multiplier = {multiplier}" if multiplier != DEFAULT_MULTIPLIER else ""
    # OpenBao has no mlock and warns about this setting. HashiCorp Vault requires it with Raft storage.
    mlock = "" if openbao else "disable_mlock = true\n"
    text = f"""ui = false
{mlock}
listener "tcp" {{
  address            = "[::]:{PORT}"
  cluster_address    = "[::]:{CLUSTER_PORT}"
  tls_cert_file      = "/vault/tls/tls.crt"
  tls_key_file       = "/vault/tls/tls.key"
  tls_client_ca_file = "/vault/tls/ca.crt"
}}

storage "raft" {{
  path = "/vault/data"{multiplier_line}
{joins}
}}

service_registration "kubernetes" {{}}
"""
    if openbao:
        # OpenBao refuses audit devices made over the API; Vault has no stanza for them.
        text += _render_audit_stanza("stdout", "stdout") + (
            _render_audit_stanza("file", AUDIT_FILE) if audit_file else ""
        )
    if seal == "awskms" or migrates_from_kms:
        disabled = '  disabled   = "true"\n' if migrates_from_kms else ""
        text += f'\nseal "awskms" {{\n  region     = "{region}"\n  kms_key_id = "{key}"\n{disabled}}}\n'
    if plugin_image:
        text += kms_plugin.render_config(plugin_image)
    return text + (_METRICS_STANZAS if serves_metrics else "")


def find_seal(objects: Iterable[Manifest]) -> str:
    """Return the seal that the server's config among these objects has; empty if there is no config."""
    for item in objects:
        if item["kind"] == "ConfigMap" and (config := item.get("data", {}).get("vault.hcl")):
            return "awskms" if 'seal "awskms"' in config else "shamir"
    return ""


def _render_audit_stanza(name: str, path: str) -> str:
    return f'\naudit "file" "{name}" {{\n  options {{\n    file_path = "{path}"\n  }}\n}}\n'


def build_namespace() -> Manifest:
    """Return the namespace. It sets Pod Security `baseline` explicitly instead of relying on the Talos default."""
    labels = {
        "pod-security.kubernetes.io/enforce": "baseline",
        "pod-security.kubernetes.io/warn": "restricted",
    }
    return {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": NAMESPACE, "labels": labels}}


def build_rbac() -> list[Manifest]:
    """Return the service account, and the RBAC objects that let Vault review tokens and label its pods."""
    subject = {"kind": "ServiceAccount", "name": STATEFUL_SET, "namespace": NAMESPACE}
    group = "rbac.authorization.k8s.io"
    return [
        {"apiVersion": "v1", "kind": "ServiceAccount", "metadata": _build_metadata(STATEFUL_SET)},
        {
            "apiVersion": f"{group}/v1",
            "kind": "ClusterRoleBinding",
            "metadata": {"name": "vault-token-review", "labels": LABELS},
            "roleRef": {"apiGroup": group, "kind": "ClusterRole", "name": "system:auth-delegator"},
            "subjects": [subject],
        },
        {
            "apiVersion": f"{group}/v1",
            "kind": "Role",
            "metadata": _build_metadata("vault-registration"),
            "rules": [{"apiGroups": [""], "resources": ["pods"], "verbs": ["get", "update", "patch"]}],
        },
        {
            "apiVersion": f"{group}/v1",
            "kind": "RoleBinding",
            "metadata": _build_metadata("vault-registration"),
            "roleRef": {"apiGroup": group, "kind": "Role", "name": "vault-registration"},
            "subjects": [subject],
        },
    ]


def build_data_directory_config(number: int = 1) -> Manifest:
    """Return the ConfigMap that names Vault's data directory within each pod's volume."""
    return {
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "metadata": _build_metadata("vault-storage"),
        "data": {"folder": f"vault-{number}"},
    }


def build_recovery_config(survivors: list[str]) -> Manifest:
    """Return the ConfigMap that makes `survivors` the only Raft members at their next start.

    Source: hashicorp/vault and openbao, "Lost quorum recovery" with ``peers.json``.
    """
    peers = [{"id": pod, "address": f"{get_pod_hostname(pod)}:8201", "non_voter": False} for pod in survivors]
    return {
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "metadata": _build_metadata(RECOVERY_CONFIG_MAP),
        "data": {f"{pod}.json": json.dumps(peers) for pod in survivors},
    }


def build_config_map(text: str, maintenance: VaultMaintenance) -> Manifest:
    return {
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "metadata": _build_metadata("vault-config"),
        "data": {"vault.hcl": text, **maintenance.files},
    }


def build_services(*, openbao: bool) -> list[Manifest]:
    """Return the headless Service (which includes unready pods, for Raft), the client Service and the leader's."""
    leader_label = "openbao-active" if openbao else "vault-active"  # set by the active server
    ports = [{"name": "https", "port": PORT, "targetPort": PORT}]
    cluster = {"name": "cluster", "port": 8201, "targetPort": 8201}

    def build_service(name: str, **spec: Any) -> Manifest:
        return {
            "apiVersion": "v1",
            "kind": "Service",
            "metadata": _build_metadata(name),
            "spec": {"selector": dict(LABELS), "ports": ports, **spec},
        }

    return [
        build_service(
            HEADLESS_SERVICE, clusterIP="None", publishNotReadyAddresses=True, ports=[*ports, cluster]
        ),
        # The Helm chart publishes unready pods here too, which sends clients to sealed pods.
        build_service(STATEFUL_SET, publishNotReadyAddresses=False),
        build_service(f"{STATEFUL_SET}-active", selector={**LABELS, leader_label: "true"}),
    ]


def build_disruption_budget() -> Manifest:
    return {
        "apiVersion": "policy/v1",
        "kind": "PodDisruptionBudget",
        "metadata": _build_metadata(STATEFUL_SET),
        "spec": {"maxUnavailable": 1, "selector": {"matchLabels": dict(LABELS)}},
    }


def build_stateful_set(
    replicas: int,
    *,
    image: str,
    openbao: bool,
    storage: int,
    cores: float,
    memory: int,
    grace_s: int = GRACE_S,
    maintenance: VaultMaintenance = VaultMaintenance(),
    config: Manifest | None = None,
    storage_class: str = "",
    nodes: Sequence[str] = (),
    needs_kms_plugin: bool = False,
    serves_metrics: bool = False,
) -> Manifest:
    """Return the StatefulSet: one pod per machine, updated only on deletion, and Ready only when it can serve.

    Parameters
    ----------
    maintenance
        The optional audit and snapshot volumes, and the script that maintains them.
    storage, memory
        In MiB, per pod.
    config
        The ConfigMap of the servers.
    storage_class
        An existing class for all volumes, instead of the local ones.
    nodes
        The nodes to run on. By default the pods spread over the zones of the control-plane nodes.
    """
    command = "bao" if openbao else "vault"
    ports = [{"name": "https", "containerPort": PORT}, {"name": "cluster", "containerPort": CLUSTER_PORT}]
    if serves_metrics:
        ports.append({"name": METRICS.port_name, "containerPort": METRICS.port})
    container = {
        "name": "vault",
        "image": image,
        "command": maintenance.wrap_command([command, "server", "-config=/vault/config/vault.hcl"]),
        **({"workingDir": "/vault"} if maintenance.volumes else {}),
        "ports": ports,
        "env": _build_environment(),
        "resources": {
            "requests": {"cpu": f"{int(cores * 1000)}m", "memory": f"{memory}Mi"},
            "limits": {"memory": f"{memory}Mi"},
        },
        "volumeMounts": [
            {"name": "data", "mountPath": "/vault/data", "subPathExpr": "$(VAULT_FOLDER)"},
            {"name": "config", "mountPath": "/vault/config"},
            {"name": "tls", "mountPath": "/vault/tls"},
            {"name": "tmp", "mountPath": "/tmp"},
            *({"name": name, "mountPath": f"/vault/{name}"} for name in maintenance.volumes),
        ],
        "readinessProbe": _build_health_probe(
            "standbyok=true&perfstandbyok=true", periodSeconds=2, failureThreshold=2
        ),
        "livenessProbe": _build_health_probe(LIVENESS_QUERY, initialDelaySeconds=60, periodSeconds=10),
        "lifecycle": {"preStop": {"exec": {"command": ["sh", "-c", "sleep 5"]}}},
        "securityContext": {
            "allowPrivilegeEscalation": False,
            "readOnlyRootFilesystem": True,
            "capabilities": {"drop": ["ALL"]},
        },
    }
    # Vault rebuilds its Raft membership from peers.json and deletes it. The source exists only during a recovery.
    recovery_container = {
        "name": "recovery",
        "image": image,
        "command": ["sh", "-c", "cp /vault/recovery/$HOSTNAME.json /vault/data/raft/peers.json || true"],
        "env": container["env"],
        "resources": container["resources"],
        "volumeMounts": [
            {"name": "data", "mountPath": "/vault/data", "subPathExpr": "$(VAULT_FOLDER)"},
            {"name": "recovery", "mountPath": "/vault/recovery"},
        ],
        "securityContext": container["securityContext"],
    }
    plugin_containers = [kms_plugin.build_init_container(container)] if needs_kms_plugin else []
    pod = {
        "serviceAccountName": STATEFUL_SET,
        "terminationGracePeriodSeconds": grace_s,
        **_build_placement(nodes),
        "tolerations": [
            {"key": "node-role.kubernetes.io/control-plane", "operator": "Exists", "effect": "NoSchedule"}
        ],
        "securityContext": {
            "runAsNonRoot": True,
            "runAsUser": 100,
            "runAsGroup": 1000,
            "fsGroup": 1000,
            "seccompProfile": {"type": "RuntimeDefault"},
        },
        "initContainers": [recovery_container, *plugin_containers],
        "containers": [container],
        "volumes": [
            {"name": "config", "configMap": {"name": "vault-config"}},
            {"name": "tls", "secret": {"secretName": TLS_SECRET, "defaultMode": 0o440}},
            {"name": "recovery", "configMap": {"name": RECOVERY_CONFIG_MAP, "optional": True}},
            {"name": "tmp", "emptyDir": {}},
        ],
    }
    return {
        "apiVersion": "apps/v1",
        "kind": "StatefulSet",
        "metadata": _build_metadata(STATEFUL_SET),
        "spec": {
            "replicas": replicas,
            "serviceName": HEADLESS_SERVICE,
            "podManagementPolicy": "Parallel",
            "updateStrategy": {"type": "OnDelete"},
            "selector": {"matchLabels": dict(LABELS)},
            "template": {"metadata": _build_pod_metadata(config), "spec": pod},
            "volumeClaimTemplates": [
                _build_claim_template(name, size, storage_class)
                for name, size in {"data": storage, **maintenance.volumes}.items()
            ],
        },
    }


def _build_pod_metadata(config: Manifest | None) -> Manifest:
    metadata = {"labels": dict(LABELS)}
    if config is not None:
        digest = hashlib.sha256(json.dumps(config["data"], sort_keys=True).encode()).hexdigest()
        metadata["annotations"] = {CONFIG_ANNOTATION: f"sha256:{digest[:16]}"}
    return metadata


def _build_placement(nodes: Sequence[str]) -> Manifest:
    one_per_node = {"labelSelector": {"matchLabels": dict(LABELS)}, "topologyKey": HOSTNAME_LABEL}
    affinity: Manifest = {"podAntiAffinity": {REQUIRED: [one_per_node]}}
    if nodes:
        affinity["nodeAffinity"] = {REQUIRED: build_node_selector(sorted(nodes))}
        return {"affinity": affinity}
    spread = {
        "maxSkew": 1,
        "topologyKey": "topology.kubernetes.io/zone",
        "whenUnsatisfiable": "DoNotSchedule",
        "labelSelector": {"matchLabels": dict(LABELS)},
    }
    return {
        "affinity": affinity,
        "topologySpreadConstraints": [spread],
        "nodeSelector": {"node-role.kubernetes.io/control-plane": ""},
    }


def get_storage_class_name(volume: str) -> str:
    """Return a volume's storage class. Each kind has its own, or a claim could bind the wrong volume."""
    return STORAGE_CLASS if volume == "data" else f"{STORAGE_CLASS}-vault-{volume}"


def _build_claim_template(volume: str, size_mib: int, storage_class: str) -> Manifest:
    spec = {
        "accessModes": ["ReadWriteOnce"],
        "storageClassName": storage_class or get_storage_class_name(volume),
        "resources": {"requests": {"storage": f"{size_mib}Mi"}},
    }
    return {"metadata": {"name": volume}, "spec": spec}


def adapt_for_seal_migration(original: Manifest, seal: str) -> Manifest:
    """Return a copy of the StatefulSet with the migration annotation and with liveness checks postponed.

    A migrated OpenBao standby fails `sys/health` until a migrated pod becomes the leader.
    """
    stateful_set = copy.deepcopy(original)
    template = stateful_set["spec"]["template"]
    template["metadata"]["annotations"] = {MIGRATION_ANNOTATION: seal}
    # Delay the probe instead of omitting it: server-side apply keeps fields that another manager also owns.
    template["spec"]["containers"][0]["livenessProbe"]["initialDelaySeconds"] = 30 * 86400
    return stateful_set


def _build_environment() -> list[Manifest]:
    def field(name: str, path: str) -> Manifest:
        return {"name": name, "valueFrom": {"fieldRef": {"fieldPath": path}}}

    return [
        field("POD_IP", "status.podIP"),
        field("HOSTNAME", "metadata.name"),
        field("VAULT_K8S_POD_NAME", "metadata.name"),
        field("VAULT_K8S_NAMESPACE", "metadata.namespace"),
        field("VAULT_RAFT_NODE_ID", "metadata.name"),
        field("BAO_RAFT_NODE_ID", "metadata.name"),
        {
            "name": "VAULT_FOLDER",
            "valueFrom": {"configMapKeyRef": {"name": "vault-storage", "key": "folder"}},
        },
        {
            "name": "VAULT_API_ADDR",
            "value": f"https://$(HOSTNAME).{HEADLESS_SERVICE}.{NAMESPACE}.svc.cluster.local:{PORT}",
        },
        {
            "name": "VAULT_CLUSTER_ADDR",
            "value": f"https://$(HOSTNAME).{HEADLESS_SERVICE}.{NAMESPACE}.svc.cluster.local:8201",
        },
        {"name": "VAULT_CACERT", "value": "/vault/tls/ca.crt"},  # for `kubectl exec vault-0 -- bao status`
        {"name": "SKIP_SETCAP", "value": "true"},
        {"name": "SKIP_CHOWN", "value": "true"},
    ]


def _build_health_probe(query: str, **timing: int) -> Manifest:
    get = {"path": f"/v1/sys/health?{query}", "port": PORT, "scheme": "HTTPS"}
    return {"httpGet": get, "timeoutSeconds": 3, **timing}


def _build_metadata(name: str) -> Manifest:
    return {"name": name, "namespace": NAMESPACE, "labels": dict(LABELS)}
