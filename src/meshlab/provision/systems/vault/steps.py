"""Vault's part of the plans: from its namespace to voters that are unsealed and audited."""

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
"""The one image whose program has `cap_ipc_lock` set on its file (hashicorp/vault issue 31919; 2.0.2 takes it back)."""


def is_openbao(draft: Draft, workload: Workload) -> bool:
    """Whether Vault's pods are OpenBao's, which they are unless their image or `versions` names HashiCorp's.

    Raises
    ------
    CannotPlan
        `versions` does, and the image is one of OpenBao.
    """
    name = image(workload.image)[0]
    said = draft.topology.versions.vault
    if "bao" in name and said != "openbao":
        raise CannotPlan(f"`versions.vault` is {said}, but {workload.image} is OpenBao: make them match")
    return "bao" in name or ("vault" not in name and said == "openbao")


def lacks_kms(workload: Workload) -> str:
    """Says why the workload's image cannot have the seal of AWS KMS; nothing where it can."""
    support = kms_support(workload)
    return str(support) if support.status == "fail" else ""


def configured(draft: Draft, workload: Workload, *, leaves_kms: bool = False) -> vault.Manifest:
    """Gives the servers' configuration, as the ConfigMap that their pods mount."""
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
    """Gives the StatefulSet of the servers."""
    openbao = is_openbao(draft, workload)
    keeper = Keeper.of(workload)
    return vault.stateful_set(workload.replicas, openbao=openbao, keeper=keeper, **size(workload))


def _group(draft: Draft, workload: Workload) -> RaftGroup | None:
    return next((one for one in draft.topology.raft_groups if one.name == workload.group), None)


def unseal_again(draft: Draft, pods: list[str], why: str, *needs: str, after: str = "") -> list[str]:
    """Adds a step for each pod that unseals it where it is sealed, and gives them; `after` ends their names."""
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
    """Gives what pods may do that sign in at Vault, and who says that they are themselves."""
    return {
        "pods": pods,
        "role": "chains",
        "policy": "chains",
        "namespaces": [chains.NAMESPACE],
        "host": "https://kubernetes.default.svc",
    }


def multiplier(group: RaftGroup) -> int:
    """Gives the `performance_multiplier` by which Vault has the raft times of the spec.

    Raises
    ------
    CannotPlan
        No Vault has such times: it multiplies 1 s, 1 s and 0.5 s by one whole number, 10 at most
        (documentation of their raft storage).
    """
    times = round(group.heartbeat)
    if 1 <= times <= 10 and (group.heartbeat, group.election, group.lease) == (times, times, times / 2):
        return times
    raise CannotPlan(
        f"{group.name}: heartbeat {group.heartbeat:g} s, election {group.election:g} s and lease {group.lease:g} s"
        " are for simulation only: Vault requires N, N and N/2 s, with N from 1 to 10 (for example"
        " heartbeat 2 s, election 2 s, lease 1 s)"
    )


def _kept_volumes(draft: Draft, workload: Workload) -> list[str]:
    """Adds the volumes for the audit log and for snapshots, with their classes; gives the volumes' steps."""
    added = []
    for name, mib in Keeper.of(workload).volumes.items():
        of = vault.class_of(name)
        called = f"{workload.role}-{name}"
        sort = apply(
            draft,
            f"{called}-class",
            storage.storage_class(of),
            "A dedicated StorageClass keeps other PersistentVolumeClaims off these volumes.",
            ANSWERS,
        )
        added += [
            apply(
                draft,
                f"{called}-{machine}",
                storage.volume(
                    f"{called}-{machine}", machine=machine, path=f"/var/mnt/{called}", storage=mib, of=of
                ),
                "Uses a separate volume so that filling it cannot affect Vault's Raft data or etcd.",
                sort,
                *volumes_ready(draft, machine),
            )
            for machine in workload.machines
        ]
    return added


def _snapshots(draft: Draft, workload: Workload, audited: str) -> list[str]:
    """Adds the steps by which the pods save snapshots, if the spec wants any; gives the one that takes the token."""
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
    """Adds the steps from Ready nodes to a Vault that votes and is audited; nothing where there is none."""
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
    space = apply(
        draft,
        "vault-namespace",
        vault.namespace(),
        "Sets the Pod Security level explicitly instead of relying on the cluster default.",
        ANSWERS,
    )
    accounts = [
        apply(
            draft,
            f"vault-{m['kind'].lower()}-{m['metadata']['name']}",
            m,
            "Lets Vault review service account tokens and label its active pod.",
            space,
        )
        for m in vault.accounts()
    ]
    tls = draft.add(
        "kubernetes/vault-tls",
        "kubernetes.vault-tls",
        "Create Vault's TLS certificate and Secret",
        "All client and Raft traffic uses TLS, with a dedicated CA for Vault.",
        APPLY,
        space,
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
    removed_after = group.dead_server_after if group else 0.0
    config = apply(
        draft,
        "vault-config",
        configured(draft, workload),
        "Configures Vault's Raft storage, TLS and the peers to join. Contains no secrets.",
        space,
    )
    folder = draft.add(
        "kubernetes/vault-storage",
        "vault.storage",
        "Set Vault's data directory",
        "If initialisation is interrupted before the unseal keys are saved, meshlab can initialise the"
        " still empty Vault again in a new directory, without wiping a volume.",
        APPLY,
        space,
        settings={"manifest": vault.storage()},
        natural_key=f"ConfigMap {vault.NAMESPACE}/vault-storage",
    )
    services = [
        apply(
            draft,
            f"vault-service-{m['metadata']['name']}",
            m,
            "Gives Vault pods DNS names for their peers and routes clients only to pods that can serve.",
            space,
        )
        for m in vault.services(openbao=is_openbao(draft, workload))
    ]
    budget = apply(
        draft,
        "vault-budget",
        vault.disruption_budget(),
        "Limits node drains to evicting one Vault pod at a time.",
        space,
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
            draft, workload.name, policies.of_vault(), "Allows Raft traffic only between Vault pods.", space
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
    before = listening
    for pod in pods:
        before = draft.add(
            f"vault/certificate-{pod}",
            "vault.certificate",
            f"Ensure {pod} serves the latest certificate",
            "Vault reloads its certificate on SIGHUP, without downtime or sealing.",
            CERTIFICATE,
            tls,
            before,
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
    settled = draft.add(
        "vault/autopilot",
        "vault.autopilot",
        "Configure Vault autopilot",
        "Disables automatic removal of dead Vault servers and sets the minimum number of voters."
        if not removed_after
        else "Removes dead Vault servers after the delay in the spec, keeping at least the set number of voters.",
        CALL,
        *unsealed,
        settings={
            "pods": pods,
            "min_quorum": replicas,
            **({"dead_server_after": removed_after} if removed_after else {}),
        },
    )
    voters = draft.add(
        "vault/voters",
        "vault.voters",
        f"Wait for {replicas} Vault voters",
        "New Vault pods are non-voters for at least 10 s. Losing the leader in that time loses quorum permanently.",
        VOTERS,
        settled,
        settings={"pods": pods},
        effects=(Effect("vault", after=State.UP),),
    )
    audit = draft.add(
        "vault/audit",
        "vault.audit",
        "Enable Vault audit logging",
        "Audit logging is enabled first so that the remaining Vault configuration is audited.",
        CALL,
        settled,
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
    saving = _snapshots(draft, workload, audit)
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
            *saving,
            settings=common,
            caution=_LOCKED_OUT,
        )
