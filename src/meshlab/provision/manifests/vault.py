"""The Kubernetes objects of a three-pod Vault on raft (facts: live-bringup 2.3), as plain data without secrets."""

from __future__ import annotations

import copy
import json
from typing import Any

from meshlab.provision.manifests.keeper import AUDIT_FILE, Keeper

Manifest = dict[str, Any]

NAMESPACE = "vault"
SET = "vault"
HEADLESS = "vault-internal"
TLS_SECRET = "vault-tls"
RECOVERY = "vault-recovery"
STORAGE_CLASS = "local"
PORT = 8200
CLUSTER_PORT = 8201
"""Raft, and what standbys pass on to the active pod."""
MULTIPLIER = 5
"""`performance_multiplier` where nobody sets it: heartbeat and election time-out of 5 s, a lease of 2.5 s."""
GRACE_S = 30
MIGRATES = "meshlab/migrates-to"
"""An annotation of the pods that were started to take another seal: which."""
LABELS = {"app.kubernetes.io/name": "vault", "app.kubernetes.io/part-of": "meshlab"}


def pods(replicas: int) -> list[str]:
    """Gives the names of the pods, in order."""
    return [f"{SET}-{n}" for n in range(replicas)]


def host(pod: str) -> str:
    """Gives a pod's stable name in the cluster's DNS."""
    return f"{pod}.{HEADLESS}.{NAMESPACE}.svc.cluster.local"


def certificate_names(replicas: int) -> list[str]:
    """Gives the names that Vault's certificate must be good for (a wildcard covers the pods' short names)."""
    services = [SET, f"{SET}-active", HEADLESS]
    names = [
        name
        for s in services
        for name in (s, f"{s}.{NAMESPACE}", f"{s}.{NAMESPACE}.svc", f"{s}.{NAMESPACE}.svc.cluster.local")
    ]
    names += [f"*.{HEADLESS}", f"*.{HEADLESS}.{NAMESPACE}.svc.cluster.local"]
    names += [host(pod) for pod in pods(replicas)] + [f"{pod}.{HEADLESS}" for pod in pods(replicas)]
    return [*names, "localhost"]


def configuration(
    replicas: int,
    *,
    seal: str,
    openbao: bool,
    audit_file: bool = False,
    region: str = "",
    key: str = "",
    multiplier: int = MULTIPLIER,
    leaves_kms: bool = False,
) -> str:
    """Gives the server configuration in HCL; the pod's own name comes from its environment.

    Requests are audited on standard output, and with `audit_file` on a volume too.
    `multiplier` scales raft's time-outs. A server that `leaves_kms` for shares still has to know the key.
    """
    joins = "\n".join(
        f"""  retry_join {{
    leader_api_addr         = "https://{host(pod)}:{PORT}"
    leader_ca_cert_file     = "/vault/tls/ca.crt"
    leader_client_cert_file = "/vault/tls/tls.crt"
    leader_client_key_file  = "/vault/tls/tls.key"
    leader_tls_servername   = "{host(pod)}"
  }}"""
        for pod in pods(replicas)
    )
    pace = f"\n  performance_multiplier = {multiplier}" if multiplier != MULTIPLIER else ""
    # OpenBao locks no memory, and warns of the word; HashiCorp Vault does not start on raft without it.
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
  path = "/vault/data"{pace}
{joins}
}}

service_registration "kubernetes" {{}}
"""
    if openbao:
        # OpenBao refuses audit devices made over the API; Vault has no stanza for them.
        text += _audit("stdout", "stdout") + (_audit("file", AUDIT_FILE) if audit_file else "")
    if seal == "awskms" or leaves_kms:
        disabled = '  disabled   = "true"\n' if leaves_kms else ""
        text += f'\nseal "awskms" {{\n  region     = "{region}"\n  kms_key_id = "{key}"\n{disabled}}}\n'
    return text


def _audit(name: str, path: str) -> str:
    return f'\naudit "file" "{name}" {{\n  options {{\n    file_path = "{path}"\n  }}\n}}\n'


def namespace() -> Manifest:
    """Pod Security `baseline` is what Talos enforces anyway; said here, so that it does not depend on that."""
    labels = {
        "pod-security.kubernetes.io/enforce": "baseline",
        "pod-security.kubernetes.io/warn": "restricted",
    }
    return {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": NAMESPACE, "labels": labels}}


def accounts() -> list[Manifest]:
    """The service account, its right to review tokens, and to put its state on its own pods."""
    subject = {"kind": "ServiceAccount", "name": SET, "namespace": NAMESPACE}
    group = "rbac.authorization.k8s.io"
    return [
        {"apiVersion": "v1", "kind": "ServiceAccount", "metadata": _meta(SET)},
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
            "metadata": _meta("vault-registration"),
            "rules": [{"apiGroups": [""], "resources": ["pods"], "verbs": ["get", "update", "patch"]}],
        },
        {
            "apiVersion": f"{group}/v1",
            "kind": "RoleBinding",
            "metadata": _meta("vault-registration"),
            "roleRef": {"apiGroup": group, "kind": "Role", "name": "vault-registration"},
            "subjects": [subject],
        },
    ]


def storage(number: int = 1) -> Manifest:
    """Names the folder of each pod's volume in which Vault keeps its data."""
    return {
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "metadata": _meta("vault-storage"),
        "data": {"folder": f"vault-{number}"},
    }


def recovery(survivors: list[str]) -> Manifest:
    """Says to each of these pods that they alone are the raft group; it counts at their next start.

    Source: hashicorp/vault and openbao, "Lost quorum recovery" with ``peers.json``.
    """
    peers = [{"id": pod, "address": f"{host(pod)}:8201", "non_voter": False} for pod in survivors]
    return {
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "metadata": _meta(RECOVERY),
        "data": {f"{pod}.json": json.dumps(peers) for pod in survivors},
    }


def config_map(text: str, keeper: Keeper) -> Manifest:
    return {
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "metadata": _meta("vault-config"),
        "data": {"vault.hcl": text, **keeper.files},
    }


def services(*, openbao: bool) -> list[Manifest]:
    """The pods' names (also of those that are not ready: raft needs them), the clients' way, the active one."""
    active = "openbao-active" if openbao else "vault-active"  # what the server that leads writes on its pod
    ports = [{"name": "https", "port": PORT, "targetPort": PORT}]
    cluster = {"name": "cluster", "port": 8201, "targetPort": 8201}

    def service(name: str, **spec: Any) -> Manifest:
        return {
            "apiVersion": "v1",
            "kind": "Service",
            "metadata": _meta(name),
            "spec": {"selector": dict(LABELS), "ports": ports, **spec},
        }

    return [
        service(HEADLESS, clusterIP="None", publishNotReadyAddresses=True, ports=[*ports, cluster]),
        # The chart publishes pods that are not ready here too, and sends clients to sealed ones.
        service(SET, publishNotReadyAddresses=False),
        service(f"{SET}-active", selector={**LABELS, active: "true"}),
    ]


def disruption_budget() -> Manifest:
    return {
        "apiVersion": "policy/v1",
        "kind": "PodDisruptionBudget",
        "metadata": _meta(SET),
        "spec": {"maxUnavailable": 1, "selector": {"matchLabels": dict(LABELS)}},
    }


def stateful_set(
    replicas: int,
    *,
    image: str,
    openbao: bool,
    storage: int,
    cores: float,
    memory: int,
    grace_s: int = GRACE_S,
    keeper: Keeper = Keeper(),
) -> Manifest:
    """Three pods that never share a machine, roll only by hand, and are ready only when they can serve.

    Parameters
    ----------
    storage, memory
        In MiB, per pod.
    """
    command = "bao" if openbao else "vault"
    container = {
        "name": "vault",
        "image": image,
        "command": keeper.beside([command, "server", "-config=/vault/config/vault.hcl"]),
        **({"workingDir": "/vault"} if keeper.volumes else {}),
        "ports": [
            {"name": "https", "containerPort": PORT},
            {"name": "cluster", "containerPort": CLUSTER_PORT},
        ],
        "env": _environment(),
        "resources": {
            "requests": {"cpu": f"{int(cores * 1000)}m", "memory": f"{memory}Mi"},
            "limits": {"memory": f"{memory}Mi"},
        },
        "volumeMounts": [
            {"name": "data", "mountPath": "/vault/data", "subPathExpr": "$(VAULT_FOLDER)"},
            {"name": "config", "mountPath": "/vault/config"},
            {"name": "tls", "mountPath": "/vault/tls"},
            {"name": "tmp", "mountPath": "/tmp"},
            *({"name": name, "mountPath": f"/vault/{name}"} for name in keeper.volumes),
        ],
        "readinessProbe": _probe("standbyok=true&perfstandbyok=true", periodSeconds=2, failureThreshold=2),
        # Sealed and not initialised are alive: people must come, a restart would only seal it again.
        "livenessProbe": _probe(
            "standbyok=true&perfstandbyok=true&sealedcode=204&uninitcode=204",
            initialDelaySeconds=60,
            periodSeconds=10,
        ),
        "lifecycle": {"preStop": {"exec": {"command": ["sh", "-c", "sleep 5"]}}},
        "securityContext": {
            "allowPrivilegeEscalation": False,
            "readOnlyRootFilesystem": True,
            "capabilities": {"drop": ["ALL"]},
        },
    }
    # Vault forms its raft group anew of whom this file names, and deletes it; without a recovery there is none.
    told = {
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
    anti = [{"labelSelector": {"matchLabels": dict(LABELS)}, "topologyKey": "kubernetes.io/hostname"}]
    spread = {
        "maxSkew": 1,
        "topologyKey": "topology.kubernetes.io/zone",
        "whenUnsatisfiable": "DoNotSchedule",
        "labelSelector": {"matchLabels": dict(LABELS)},
    }
    pod = {
        "serviceAccountName": SET,
        "terminationGracePeriodSeconds": grace_s,
        "affinity": {"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": anti}},
        "topologySpreadConstraints": [spread],
        "nodeSelector": {"node-role.kubernetes.io/control-plane": ""},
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
        "initContainers": [told],
        "containers": [container],
        "volumes": [
            {"name": "config", "configMap": {"name": "vault-config"}},
            {"name": "tls", "secret": {"secretName": TLS_SECRET, "defaultMode": 0o440}},
            {"name": "recovery", "configMap": {"name": RECOVERY, "optional": True}},
            {"name": "tmp", "emptyDir": {}},
        ],
    }
    return {
        "apiVersion": "apps/v1",
        "kind": "StatefulSet",
        "metadata": _meta(SET),
        "spec": {
            "replicas": replicas,
            "serviceName": HEADLESS,
            "podManagementPolicy": "Parallel",
            "updateStrategy": {"type": "OnDelete"},
            "selector": {"matchLabels": dict(LABELS)},
            "template": {"metadata": {"labels": dict(LABELS)}, "spec": pod},
            "volumeClaimTemplates": [_claim(*one) for one in {"data": storage, **keeper.volumes}.items()],
        },
    }


def class_of(volume: str) -> str:
    """Gives the storage class of one of a pod's volumes; in one class, any claim could take any volume."""
    return STORAGE_CLASS if volume == "data" else f"{STORAGE_CLASS}-vault-{volume}"


def _claim(volume: str, size: int) -> Manifest:
    spec = {
        "accessModes": ["ReadWriteOnce"],
        "storageClassName": class_of(volume),
        "resources": {"requests": {"storage": f"{size}Mi"}},
    }
    return {"metadata": {"name": volume}, "spec": spec}


def migrating(usual: Manifest, seal: str) -> Manifest:
    """Gives the StatefulSet for the time in which Vault gets another seal: its pods say so, and nobody ends them.

    A standby of OpenBao that has migrated answers `sys/health` with an error until one of its kind leads.
    """
    changed = copy.deepcopy(usual)
    template = changed["spec"]["template"]
    template["metadata"]["annotations"] = {MIGRATES: seal}
    # Put off, not left out: an apply does not take away what somebody else has set too.
    template["spec"]["containers"][0]["livenessProbe"]["initialDelaySeconds"] = 30 * 86400
    return changed


def _environment() -> list[Manifest]:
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
            "value": f"https://$(HOSTNAME).{HEADLESS}.{NAMESPACE}.svc.cluster.local:{PORT}",
        },
        {
            "name": "VAULT_CLUSTER_ADDR",
            "value": f"https://$(HOSTNAME).{HEADLESS}.{NAMESPACE}.svc.cluster.local:8201",
        },
        {"name": "VAULT_CACERT", "value": "/vault/tls/ca.crt"},  # for `kubectl exec vault-0 -- bao status`
        {"name": "SKIP_SETCAP", "value": "true"},
        {"name": "SKIP_CHOWN", "value": "true"},
    ]


def _probe(query: str, **timing: int) -> Manifest:
    get = {"path": f"/v1/sys/health?{query}", "port": PORT, "scheme": "HTTPS"}
    return {"httpGet": get, "timeoutSeconds": 3, **timing}


def _meta(name: str) -> Manifest:
    return {"name": name, "namespace": NAMESPACE, "labels": dict(LABELS)}
