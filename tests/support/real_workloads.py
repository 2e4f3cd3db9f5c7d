"""Specs for the real test cluster, and access to the Vault that meshlab deploys there."""

from __future__ import annotations

import uuid
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

from meshlab.live import yaml_text
from meshlab.model import LiveError
from meshlab.provision.manifests import vault
from meshlab.provision.systems.session import open_context
from meshlab.provision.systems.vault.operations import connect_to_active
from support.backup_jobs import NO_BACKUPS
from support.clock import until
from support.real_cluster.cluster import RealCluster
from support.real_cluster.images import with_programs

IMAGES = {"vault": "hashicorp/vault:2.0.2", "bao": "openbao/openbao:2.7.2"}
"""By program. Plans refuse the tag 2.0.1 for a file capability that these images do not have."""
NAMESPACES = ("vault", "chains")


def write_spec(cluster: RealCluster, path: Path, **sections: Any) -> Path:
    """Write a spec with the cluster's nodes and further sections."""
    machines = [
        {
            "name": name,
            "role": "control-plane" if name == "cp-1" else "worker",
            "site": "lab",
            "address": node.address,
        }
        for name, node in cluster.nodes.items()
    ]
    site = {"name": "lab", "network": f"{machines[0]['address'].rpartition('.')[0]}.0/24"}
    version = cluster.get("nodes")[0]["status"]["nodeInfo"]["kubeletVersion"]
    spec = {
        "meshlab": "v1",
        "name": "trial",
        "versions": {"kubernetes": version},
        "sites": [site],
        "machines": machines,
        "accepted-risks": [
            NO_BACKUPS,
            {"rule": "pods-reach-all-pods", "reason": "The cluster is disposable."},
        ],
    }
    path.write_text(yaml_text.dump(spec | sections))
    return path


def write_vault_spec(cluster: RealCluster, path: Path, program: str) -> Path:
    """Write a spec with a Vault on new local folders, and load its image."""
    cluster.load_image(with_programs(program), IMAGES[program])
    folder = f"/var/local/{uuid.uuid4().hex}"
    for node in cluster.nodes.values():
        node.run("mkdir", "-p", f"{folder}/vault")
    workload = {
        "name": "vault-server",
        "role": "vault",
        "group": "vault",
        "replicas": 3,
        "machines": list(cluster.nodes),
        "image": IMAGES[program],
        "memory": "512MiB",
        "cores": 0.1,
        "storage": "1GiB",
        "storage-path": folder,
    }
    group = {"name": "vault", "engine": "hashicorp", "voters": list(cluster.nodes)}
    return write_spec(cluster, path, **{"workloads": [workload], "raft-groups": [group]})


@contextmanager
def removing_workloads(cluster: RealCluster) -> Iterator[None]:
    """Delete the workloads afterwards, even if meshlab cannot."""
    try:
        yield
    finally:
        # If a namespace still has a pod, its controller looks again only after half of the pod's grace period.
        for namespace in NAMESPACES:
            cluster.kubectl("delete", f"--namespace={namespace}", "--all", "statefulsets,cronjobs,jobs")
            cluster.kubectl("delete", f"--namespace={namespace}", "--all", "--now", "pods")
        cluster.kubectl("delete", "--ignore-not-found", "namespace", *NAMESPACES)
        volumes = [f"pv/vault-{name}" for name in cluster.nodes]
        cluster.kubectl(
            "delete", "--ignore-not-found", "sc/local", "clusterrolebinding/vault-token-review", *volumes
        )
        cluster.kubectl("delete", "--ignore-not-found", "--namespace=kube-system", "lease/meshlab")


def apply(live: Any, **options: Any) -> Any:
    """Plan the workloads, approve the plan and return its finished run."""
    plan = live.plan(only="workloads", **options)
    run = plan.apply(plan.approval)
    assert run.state == "done"
    return run


def call_active(live: Any, request: Callable[[Any], Any], without: str = "") -> Any:
    """Repeat a request until the active server answers it. The pod `without` is not contacted."""
    pods = [pod for pod in vault.list_pod_names(3) if pod != without]
    answers = []

    def attempt() -> bool:
        with (
            suppress(LiveError),
            open_context(live.binding.target, live.name) as context,
            connect_to_active(context, pods) as client,
        ):
            answers.append(request(client))
        return bool(answers)

    until(attempt, "an answer from the active server", pause_s=1)
    return answers[0]
