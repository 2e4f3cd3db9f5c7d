"""Plan steps for Vault, from its namespace to an unsealed and audited Raft cluster."""

from __future__ import annotations

from typing import Any

from meshlab.model import RaftGroup, State, Workload
from meshlab.provision.manifests import chains, policies, storage, vault
from meshlab.provision.manifests.keeper import AUDIT_FILE, Keeper
from meshlab.provision.plan.draft import CannotPlan, Draft
from meshlab.provision.plan.durations import Takes
from meshlab.provision.plan.step import Effect
from meshlab.provision.systems.kubernetes.steps import ANSWERS, APPLY, PODS, STORAGE, apply, fence, size
from meshlab.provision.systems.talos.settings import volume_name
from meshlab.provision.systems.talos.steps import volumes_ready
from meshlab.provision.systems.vault.seal import kms_support
from meshlab.review.versions.compatibility import image

INIT = Takes(3.0, 0.4, 2.0)
UNSEAL = Takes(5.0, 0.5, 3.0)
VOTERS = Takes(22.0, 0.2, 22.0)
SAVED = Takes(8.0, 0.4, 8.0)
CERTIFICATE = Takes(2.0, 0.5, 0.3)
CALL = Takes(0.3, 0.4, 0.1)
_POLICY = 'path "kv/data/chains/*" {\n  capabilities = ["read"]\n}\n'
_LOCKED_OUT = (
    "Set up an admin login first. From Vault 2.0 and OpenBao 2.5.3, key shares alone cannot generate a root token"
    " unless configured to (`enable_unauthenticated_access`, `disable_unauthed_generate_root_endpoints`)"
)
_LOCKS_MEMORY = ("vault", (2, 0, 1))
"""The only image whose binary has `cap_ipc_lock` set (hashicorp/vault issue 31919; reverted in 2.0.2)."""


def is_openbao(draft: Draft, workload: Workload) -> bool:
    """Return whether the pods run OpenBao, which is the default unless the image or `versions` names Vault.

    Raises
    ------
    CannotPlan
        `versions` names HashiCorp Vault, but the image is OpenBao.
    """
    name = image(workload.image)[0]
    product = draft.topology.versions.vault
    if "bao" in name and product != "openbao":
        raise CannotPlan(f"`versions.vault` is {product}, but {workload.image} is OpenBao: make them match")
    return "bao" in name or ("vault" not in name and product == "openbao")


def lacks_kms(workload: Workload) -> str:
    """Return why the workload's image cannot use the AWS KMS seal; empty if no problem is known."""
    support = kms_support(workload)
    return str(support) if support.status == "fail" else ""


def configured(draft: Draft, workload: Workload, *, leaves_kms: bool = False) -> vault.Manifest:
    """Return the ConfigMap with the server configuration."""
    group = _group(draft, workload)
    text = vault.configuration(
        workload.replicas,
        seal=workload.seal,
        openbao=is_openbao(draft, workload),
        audit_file=bool(workload.audit_storage),
        region=next((site.region for site in draft.topology.sites if site.region), ""),
        key=f"alias/{draft.topology.name}-vault",
        multiplier=multiplier(group) if group else vault.MULTIPLIER,
        leaves_kms=leaves_kms,
    )
    return vault.config_map(text, Keeper.of(workload))


def pod_set(draft: Draft, workload: Workload) -> vault.Manifest:
    """Return the StatefulSet of the Vault servers."""
    openbao = is_openbao(draft, workload)
    maintenance = Keeper.of(workload)
    return vault.stateful_set(workload.replicas, openbao=openbao, keeper=maintenance, **size(workload))


def _group(draft: Draft, workload: Workload) -> RaftGroup | None:
    return next((group for group in draft.topology.raft_groups if group.name == workload.group), None)


def unseal_again(draft: Draft, pods: list[str], why: str, *needs: str, after: str = "") -> list[str]:
    """Add a step for each pod that unseals it if needed, and return their ids."""
    return [
        draft.add(
            f"vault/unseal-{pod}{after}",
            "vault.unseal",
            f"Unseal {pod} if it is sealed",
            why,
            UNSEAL,
            *needs,
            settings={"pods": [pod]},
        )
        for pod in pods
    ]


def sign_in(pods: list[str]) -> dict[str, Any]:
    """Return the step settings for the Kubernetes auth method and the chain nodes' role."""
    return {
        "pods": pods,
        "role": "chains",
        "policy": "chains",
        "namespaces": [chains.NAMESPACE],
        "host": "https://kubernetes.default.svc",
    }


def multiplier(group: RaftGroup) -> int:
    """Return the `performance_multiplier` that gives Vault the spec's Raft timeouts.

    Raises
    ------
    CannotPlan
        No value does. Vault multiplies 1 s, 1 s and 0.5 s by one integer of at most 10
        (Raft storage documentation).
    """
    factor = round(group.heartbeat)
    if 1 <= factor <= 10 and (group.heartbeat, group.election, group.lease) == (factor, factor, factor / 2):
        return factor
    raise CannotPlan(
        f"{group.name}: heartbeat {group.heartbeat:g} s, election {group.election:g} s and lease {group.lease:g} s"
        " are for simulation only: Vault requires N, N and N/2 s, with N from 1 to 10 (for example"
        " heartbeat 2 s, election 2 s, lease 1 s)"
    )


def _kept_volumes(draft: Draft, workload: Workload) -> list[str]:
    """Add the audit and snapshot volumes and their storage classes. Return the volumes' step ids."""
    added = []
    for name, size_mib in Keeper.of(workload).volumes.items():
        class_name = vault.class_of(name)
        prefix = f"{workload.role}-{name}"
        class_step = apply(
            draft,
            f"{prefix}-class",
            storage.storage_class(class_name),
            "A dedicated StorageClass keeps other PersistentVolumeClaims off these volumes.",
            ANSWERS,
        )
        added += [
            apply(
                draft,
                f"{prefix}-{machine}",
                storage.volume(
                    f"{prefix}-{machine}",
                    machine=machine,
                    path=f"/var/mnt/{prefix}",
                    storage=size_mib,
                    of=class_name,
                ),
                "Uses a separate volume so that filling it cannot affect Vault's Raft data or etcd.",
                class_step,
                *volumes_ready(draft, machine),
            )
            for machine in workload.machines
        ]
    return added


def _snapshots(draft: Draft, workload: Workload, audited: str) -> list[str]:
    """Add the steps for scheduled snapshots, if specified. Return the ids of those that need a Vault token."""
    if not workload.snapshot_storage:
        return []
    pods = vault.pods(workload.replicas)
    allowed = draft.add(
        "vault/may-save",
        "vault.may-save",
        "Allow Vault pods to take snapshots",
        "Vault pods log in with their TLS certificate, which works while Kubernetes is down, and can only"
        " read snapshots.",
        CALL,
        audited,
        settings={"pods": pods},
    )
    draft.add(
        "vault/saved",
        "vault.saved",
        "Wait for each Vault pod to take a snapshot",
        "Confirms that scheduled snapshots work. Overdue snapshots are later reported as drift.",
        SAVED,
        allowed,
        settings={"pods": pods, "every_s": round(workload.snapshot_every)},
    )
    return [allowed]


def vault_steps(draft: Draft) -> None:
    """Add the steps that deploy, initialise, unseal and configure Vault, if the spec has one."""
    workload = draft.vault()
    if workload is None:
        return
    if len(set(workload.machines)) < len(workload.machines):
        raise CannotPlan(f"{workload.name}: each Vault pod needs its own node; list each machine once")
    if other := sorted({*workload.audit_devices} - {"file"}):
        raise CannotPlan(f"{workload.name}: only `file` audit devices are supported, got {', '.join(other)}")
    if image(workload.image) == _LOCKS_MEMORY:
        raise CannotPlan(
            f"{workload.name}: {workload.image} requires the IPC_LOCK capability, which Pod Security `baseline`"
            " forbids: use 2.0.2 or later"
        )
    if "distroless" in workload.image.rpartition("/")[2]:
        raise CannotPlan(
            f"{workload.name}: {workload.image} has no shell, which the pods need: use the default image"
        )
    if workload.seal == "awskms" and (problem := lacks_kms(workload)):
        raise CannotPlan(f"{workload.name}: {problem}")
    replicas = workload.replicas
    pods = vault.pods(replicas)
    sizes = size(workload)
    namespace_step = apply(
        draft,
        "vault-namespace",
        vault.namespace(),
        "Sets the Pod Security level explicitly instead of relying on the cluster default.",
        ANSWERS,
    )
    accounts = [
        apply(
            draft,
            f"vault-{manifest['kind'].lower()}-{manifest['metadata']['name']}",
            manifest,
            "Lets Vault review service account tokens and label its active pod.",
            namespace_step,
        )
        for manifest in vault.accounts()
    ]
    tls = draft.add(
        "kubernetes/vault-tls",
        "kubernetes.vault-tls",
        "Create Vault's TLS certificate and Secret",
        "All client and Raft traffic uses TLS, with a dedicated CA for Vault.",
        APPLY,
        namespace_step,
        settings={
            "name": vault.TLS_SECRET,
            "namespace": vault.NAMESPACE,
            "names": vault.certificate_names(replicas),
            "addresses": ["127.0.0.1"],
            "kept": ["vault authority", "vault certificate"],
        },
        natural_key=f"Secret {vault.NAMESPACE}/{vault.TLS_SECRET}",
    )
    group = _group(draft, workload)
    dead_server_after_s = group.dead_server_after if group else 0.0
    config = apply(
        draft,
        "vault-config",
        configured(draft, workload),
        "Configures Vault's Raft storage, TLS and the peers to join. Contains no secrets.",
        namespace_step,
    )
    folder = draft.add(
        "kubernetes/vault-storage",
        "vault.storage",
        "Set Vault's data directory",
        "If initialisation is interrupted before the unseal keys are saved, meshlab can initialise the"
        " still empty Vault again in a new directory, without wiping a volume.",
        APPLY,
        namespace_step,
        settings={"manifest": vault.storage()},
        natural_key=f"ConfigMap {vault.NAMESPACE}/vault-storage",
    )
    services = [
        apply(
            draft,
            f"vault-service-{manifest['metadata']['name']}",
            manifest,
            "Gives Vault pods DNS names for their peers and routes clients only to pods that can serve.",
            namespace_step,
        )
        for manifest in vault.services(openbao=is_openbao(draft, workload))
    ]
    budget = apply(
        draft,
        "vault-budget",
        vault.disruption_budget(),
        "Limits node drains to evicting one Vault pod at a time.",
        namespace_step,
    )
    volumes = [
        apply(
            draft,
            f"vault-volume-{machine}",
            storage.volume(
                f"vault-{machine}",
                machine=machine,
                path=f"/var/mnt/{volume_name(workload)}",
                storage=sizes["storage"],
            ),
            "A local volume, which pins its Vault pod to this control-plane node.",
            STORAGE,
            *volumes_ready(draft, machine),
        )
        for machine in workload.machines
    ]
    applied = apply(
        draft,
        "vault-statefulset",
        pod_set(draft, workload),
        "Runs each Vault pod on a separate node and zone. Updates are rolled out manually, standbys first.",
        tls,
        config,
        folder,
        budget,
        *fence(
            draft,
            workload.name,
            policies.of_vault(),
            "Allows Raft traffic only between Vault pods.",
            namespace_step,
        ),
        *accounts,
        *services,
        *volumes,
        *_kept_volumes(draft, workload),
    )
    placed = draft.add(
        "kubernetes/vault-pods",
        "kubernetes.pods",
        "Wait for the Vault pods to start",
        "One Vault pod runs on each control-plane node. The pods are not Ready until unsealed.",
        PODS,
        applied,
        settings={"namespace": vault.NAMESPACE, "pods": dict.fromkeys(pods, ""), "anywhere": True},
    )
    listening = draft.add(
        "vault/listening",
        "vault.listening",
        "Wait for each Vault pod to respond",
        "Connects over TLS through a Kubernetes port-forward; no Vault port is exposed outside the cluster.",
        PODS,
        placed,
        settings={"pods": pods},
        effects=(Effect("vault", after=State.SEALED),),
    )
    previous = listening
    for pod in pods:
        previous = draft.add(
            f"vault/certificate-{pod}",
            "vault.certificate",
            f"Ensure {pod} serves the latest certificate",
            "Vault reloads its certificate on SIGHUP, without downtime or sealing.",
            CERTIFICATE,
            tls,
            previous,
            settings={"pods": [pod]},
        )
    init = draft.add(
        "vault/init",
        "vault.init",
        "Initialise Vault",
        "Runs only once. The response holds the only copy of the unseal keys and is saved directly to the secret"
        " store.",
        INIT,
        listening,
        reads=(applied,),
        settings={"pods": pods, "shares": 5, "threshold": 3, "seal": workload.seal or "shamir"},
        natural_key="sys/init of every pod; secret store",
        preconditions=(
            "no Vault pod is initialised",
            "no earlier init is recorded",
            "the secret store is writable",
        ),
        irreversible=True,
    )
    unsealed = [
        draft.add(
            f"vault/unseal-{pod}",
            "vault.unseal",
            f"Unseal {pod}",
            "With Shamir keys, Vault must be unsealed after every restart; with KMS it unseals itself.",
            UNSEAL,
            init,
            settings={"pods": [pod]},
        )
        for pod in pods
    ]
    autopilot = draft.add(
        "vault/autopilot",
        "vault.autopilot",
        "Configure Vault autopilot",
        "Disables automatic removal of dead Vault servers and sets the minimum number of voters."
        if not dead_server_after_s
        else "Removes dead Vault servers after the delay in the spec, keeping at least the set number of voters.",
        CALL,
        *unsealed,
        settings={
            "pods": pods,
            "min_quorum": replicas,
            **({"dead_server_after": dead_server_after_s} if dead_server_after_s else {}),
        },
    )
    voters = draft.add(
        "vault/voters",
        "vault.voters",
        f"Wait for {replicas} Vault voters",
        "New Vault pods are non-voters for at least 10 s. Losing the leader in that time loses quorum permanently.",
        VOTERS,
        autopilot,
        settings={"pods": pods},
        effects=(Effect("vault", after=State.UP),),
    )
    audit = draft.add(
        "vault/audit",
        "vault.audit",
        "Enable Vault audit logging",
        "Audit logging is enabled first so that the remaining Vault configuration is audited.",
        CALL,
        autopilot,
        settings={"pods": pods, **({"file": AUDIT_FILE} if workload.audit_storage else {})},
    )
    common = {"pods": pods}
    policy = draft.add(
        "vault/policy",
        "vault.policy",
        "Write the Vault policy for chain nodes",
        "Blockchain nodes may read only their own secrets in Vault.",
        CALL,
        audit,
        settings=common | {"name": "chains", "policy": _POLICY},
    )
    engine = draft.add(
        "vault/kv",
        "vault.kv",
        "Enable the KV secrets engine",
        "KV version 2 keeps earlier versions of overwritten secrets.",
        CALL,
        audit,
        settings=common,
    )
    auth = draft.add(
        "vault/kubernetes-auth",
        "vault.kubernetes-auth",
        "Enable Vault's Kubernetes auth method",
        "Pods log in to Vault with their service account token.",
        CALL,
        policy,
        settings=sign_in(pods),
    )
    snapshot_steps = _snapshots(draft, workload, audit)
    if draft.revoke_root:
        draft.add(
            "vault/revoke-root",
            "vault.revoke-root",
            "Revoke Vault's root token",
            "Permanently invalidates the root token, which has unlimited access to Vault.",
            CALL,
            voters,
            engine,
            auth,
            *snapshot_steps,
            settings=common,
            caution=_LOCKED_OUT,
        )
