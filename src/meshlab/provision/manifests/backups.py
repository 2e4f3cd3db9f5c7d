"""The CronJobs that back up etcd and Vault to the bucket of the spec's `backups`.

An init container saves a snapshot with the vendor's own program. `pods/backup.sh` then encrypts it to an OpenPGP
public key and uploads it, so nothing in the cluster can decrypt a backup.
"""

from collections.abc import Sequence

from meshlab.model import Topology
from meshlab.model.alerts import format_backup_job
from meshlab.model.data_files import find_pod_program
from meshlab.model.scheduling.nodes import CONTROL_PLANE
from meshlab.provision.manifests import vault
from meshlab.provision.manifests.affinity import REQUIRED, build_node_selector
from meshlab.provision.manifests.vault import Manifest

SECRET = "meshlab-backup"
ETCD_NAMESPACE = "kube-system"
"""Talos exempts it from Pod Security, which forbids the host's network elsewhere."""
UPLOAD_IMAGE = "buildpack-deps:trixie-curl"
"""Docker's official Debian image with curl and GnuPG."""
_TALOSCTL_REPOSITORY = "ghcr.io/siderolabs/talosctl"
_DEADLINE_S = 3000
"""Less than the shortest interval, so that a Job that hangs does not block the next one."""


def get_upload_image(topology: Topology) -> str:
    return dict(topology.versions.images).get("backup", UPLOAD_IMAGE)


def get_talosctl_image(topology: Topology) -> str:
    default = f"{_TALOSCTL_REPOSITORY}:v{topology.versions.talos.removeprefix('v')}"
    return dict(topology.versions.images).get("talosctl", default)


def build_etcd_job(topology: Topology) -> Manifest:
    """Return the CronJob that asks its own node for a snapshot. On the host's network, no firewall is in between."""
    save = {
        "image": get_talosctl_image(topology),
        "args": [
            "--talosconfig=/keys/talosconfig",
            "--endpoints=$(NODE_IP)",
            "--nodes=$(NODE_IP)",
            "etcd",
            "snapshot",
            "/work/snapshot",
        ],
        "env": [{"name": "NODE_IP", "valueFrom": {"fieldRef": {"fieldPath": "status.hostIP"}}}],
    }
    pod = {"hostNetwork": True, "nodeSelector": {CONTROL_PLANE: ""}}
    return _build_cron_job(topology, "etcd", ETCD_NAMESPACE, pod, _build_container("save", save, "keys"))


def build_vault_job(topology: Topology, image: str, program: str, nodes: Sequence[str]) -> Manifest:
    """Return the CronJob for Vault. It mounts Vault's private key, so it runs only on Vault's `nodes`."""
    address = f"https://{vault.STATEFUL_SET}-active.{vault.NAMESPACE}.svc:{vault.PORT}"
    save = {
        "image": image,
        "command": _build_command("save-vault", program),
        "env": [{"name": "VAULT_ADDR", "value": address}],
    }
    pod = {
        "affinity": {"nodeAffinity": {REQUIRED: build_node_selector(sorted(nodes))}},
        "volumes": [_build_secret_volume("tls", vault.TLS_SECRET)],
    }
    return _build_cron_job(topology, "vault", vault.NAMESPACE, pod, _build_container("save", save, "tls"))


def _build_cron_job(
    topology: Topology, subject: str, namespace: str, pod: Manifest, save: Manifest
) -> Manifest:
    store = topology.backups
    assert store is not None
    name = format_backup_job(subject)
    labels = {"app.kubernetes.io/name": name, "app.kubernetes.io/part-of": "meshlab"}
    upload = {
        "image": get_upload_image(topology),
        "command": _build_command("upload", store.format_folder_url(topology.name) + subject, store.region),
    }
    pod = pod | {
        "restartPolicy": "Never",
        "automountServiceAccountToken": False,
        "tolerations": [{"key": CONTROL_PLANE, "operator": "Exists", "effect": "NoSchedule"}],
        "securityContext": {
            "runAsNonRoot": True,
            "runAsUser": 100,
            "runAsGroup": 1000,
            "fsGroup": 1000,
            "seccompProfile": {"type": "RuntimeDefault"},
        },
        "initContainers": [save],
        "containers": [_build_container("upload", upload, "keys")],
        "volumes": [
            {"name": "work", "emptyDir": {}},
            _build_secret_volume("keys", SECRET),
            *pod.get("volumes", ()),
        ],
    }
    job = {
        "backoffLimit": 3,
        "activeDeadlineSeconds": _DEADLINE_S,
        "template": {"metadata": {"labels": dict(labels)}, "spec": pod},
    }
    hours = round(store.every / 3600)
    return {
        "apiVersion": "batch/v1",
        "kind": "CronJob",
        "metadata": {"name": name, "namespace": namespace, "labels": labels},
        "spec": {
            "schedule": "0 0 * * *" if hours == 24 else f"0 */{hours} * * *",
            "concurrencyPolicy": "Forbid",
            "successfulJobsHistoryLimit": 1,
            "failedJobsHistoryLimit": 1,
            "jobTemplate": {"spec": job},
        },
    }


def _build_command(*arguments: str) -> list[str]:
    return ["sh", "-c", find_pod_program("backup.sh").read_text(encoding="utf-8"), "backup.sh", *arguments]


def _build_container(name: str, fields: Manifest, secret_volume: str) -> Manifest:
    return {
        "name": name,
        **fields,
        "workingDir": "/",
        "resources": {"requests": {"cpu": "10m", "memory": "64Mi"}, "limits": {"memory": "512Mi"}},
        "volumeMounts": [{"name": volume, "mountPath": f"/{volume}"} for volume in ("work", secret_volume)],
        "securityContext": {
            "allowPrivilegeEscalation": False,
            "readOnlyRootFilesystem": True,
            "capabilities": {"drop": ["ALL"]},
        },
    }


def _build_secret_volume(name: str, secret: str) -> Manifest:
    return {"name": name, "secret": {"secretName": secret, "defaultMode": 0o440}}
