"""Plan steps for Vault, from its namespace to an unsealed and audited Raft cluster."""

from collections.abc import Iterable

from meshlab.model import RaftGroup, State, Workload
from meshlab.model.chains import replicas as chain_replicas
from meshlab.provision.manifests import kms_plugin, policies, storage, vault
from meshlab.provision.manifests.vault_maintenance import AUDIT_FILE, VaultMaintenance
from meshlab.provision.plan.builder import CannotPlan, PlanBuilder
from meshlab.provision.plan.durations import StepDuration
from meshlab.provision.plan.step import Effect
from meshlab.provision.systems.kubernetes.secrets import VaultTlsSecret
from meshlab.provision.systems.kubernetes.steps import (
    API_READY_STEP,
    APPLY_DURATION,
    POD_START_DURATION,
    STORAGE_CLASS_STEP,
    add_apply_step,
    add_network_policy_step,
    get_workload_settings,
)
from meshlab.provision.systems.kubernetes.waits import PodsRunning
from meshlab.provision.systems.talos.settings import get_volume_name
from meshlab.provision.systems.talos.steps import find_volume_wait_steps
from meshlab.provision.systems.vault.certificate import ReloadVaultCertificate
from meshlab.provision.systems.vault.configuration import (
    ConfigureAutopilot,
    EnableAudit,
    EnableKvEngine,
    KubernetesAuth,
    WriteVaultPolicy,
)
from meshlab.provision.systems.vault.initialization import InitializeVault, SetVaultDataDirectory
from meshlab.provision.systems.vault.operations import (
    UnsealVault,
    WaitForVaultListening,
    WaitForVaultVoters,
)
from meshlab.provision.systems.vault.scheduled_snapshots import AllowSnapshots, WaitForSnapshots
from meshlab.review.compatibility import parse_image
from meshlab.review.vault import find_auto_unseal_blocker

STATEFUL_SET_STEP = "kubernetes/vault-statefulset"
PODS_STEP = "kubernetes/vault-pods"
SNAPSHOT_ROLE_STEP = "vault/may-save"
_TLS_STEP = "kubernetes/vault-tls"
INIT_DURATION = StepDuration(3.0, 0.4, 2.0)
UNSEAL_DURATION = StepDuration(5.0, 0.5, 3.0)
VOTERS_DURATION = StepDuration(22.0, 0.2, 22.0)
FIRST_SNAPSHOT_DURATION = StepDuration(8.0, 0.4, 8.0)
CERTIFICATE_RELOAD_DURATION = StepDuration(2.0, 0.5, 0.3)
VAULT_CALL_DURATION = StepDuration(0.3, 0.4, 0.1)
_CHAINS_POLICY = 'path "kv/data/chains/*" {\n  capabilities = ["read"]\n}\n'
_IMAGE_NEEDING_IPC_LOCK = ("vault", (2, 0, 1))
"""The only image whose binary has `cap_ipc_lock` set (hashicorp/vault issue 31919; reverted in 2.0.2)."""


def is_openbao(builder: PlanBuilder, workload: Workload) -> bool:
    """Return whether the pods run OpenBao, which is the default unless the image or `versions` names Vault.

    Raises
    ------
    CannotPlan
        `versions` names HashiCorp Vault, but the image is OpenBao.
    """
    name = parse_image(workload.image)[0]
    product = builder.topology.versions.vault
    if "bao" in name and product != "openbao":
        raise CannotPlan(f"`versions.vault` is {product}, but {workload.image} is OpenBao: make them match")
    return "bao" in name or ("vault" not in name and product == "openbao")


def build_server_config_map(
    builder: PlanBuilder, workload: Workload, *, migrates_from_kms: bool = False
) -> vault.Manifest:
    """Return the ConfigMap with the server configuration."""
    group = _find_raft_group(builder, workload)
    text = vault.render_server_config(
        workload.replicas,
        seal=workload.seal,
        openbao=is_openbao(builder, workload),
        audit_file=bool(workload.audit_storage),
        region=next((site.region for site in builder.topology.sites if site.region), ""),
        key=f"alias/{builder.topology.name}-vault",
        multiplier=compute_performance_multiplier(group) if group else vault.DEFAULT_MULTIPLIER,
        migrates_from_kms=migrates_from_kms,
        plugin_image=kms_plugin.select_image(
            builder.topology.versions, workload, migrates_from_kms=migrates_from_kms
        ),
        serves_metrics=bool(builder.topology.monitoring),
    )
    return vault.build_config_map(text, VaultMaintenance.from_workload(workload))


def build_server_stateful_set(
    builder: PlanBuilder, workload: Workload, *, pinned: bool = False, migrates_from_kms: bool = False
) -> vault.Manifest:
    """Return the StatefulSet of the Vault servers."""
    openbao = is_openbao(builder, workload)
    maintenance = VaultMaintenance.from_workload(workload)
    plugin = kms_plugin.select_image(builder.topology.versions, workload, migrates_from_kms=migrates_from_kms)
    return vault.build_stateful_set(
        workload.replicas,
        openbao=openbao,
        maintenance=maintenance,
        config=build_server_config_map(builder, workload),
        storage_class=workload.storage_class,
        nodes=workload.machines if pinned else (),
        needs_kms_plugin=bool(plugin),
        serves_metrics=bool(builder.topology.monitoring),
        **get_workload_settings(workload),
    )


def _find_raft_group(builder: PlanBuilder, workload: Workload) -> RaftGroup | None:
    return next((group for group in builder.topology.raft_groups if group.name == workload.group), None)


def add_unseal_steps(
    builder: PlanBuilder, pods: list[str], reason: str, *prerequisites: str, id_suffix: str = ""
) -> list[str]:
    """Add a step for each pod that unseals it if needed, and return their ids."""
    return [
        builder.add(
            f"vault/unseal-{pod}{id_suffix}",
            UnsealVault(pods=[pod]),
            title=f"Unseal {pod} if it is sealed",
            why=reason,
            duration=UNSEAL_DURATION,
            needs=prerequisites,
        )
        for pod in pods
    ]


def build_kubernetes_auth(pods: list[str]) -> KubernetesAuth:
    """Return the operation that sets up the Kubernetes auth method and the chain nodes' role."""
    return KubernetesAuth(
        pods=pods,
        role="chains",
        policy="chains",
        namespaces=[chain_replicas.NAMESPACE],
        host="https://kubernetes.default.svc",
    )


def compute_performance_multiplier(group: RaftGroup) -> int:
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


def _add_maintenance_volumes(builder: PlanBuilder, workload: Workload) -> list[str]:
    """Add the audit and snapshot volumes and their storage classes. Return the volumes' step ids."""
    volume_steps = []
    for name, size_mib in VaultMaintenance.from_workload(workload).volumes.items():
        class_name = vault.get_storage_class_name(name)
        prefix = f"{workload.role}-{name}"
        class_step = add_apply_step(
            builder,
            f"{prefix}-class",
            storage.build_storage_class(class_name),
            "A dedicated StorageClass keeps other PersistentVolumeClaims off these volumes.",
            API_READY_STEP,
        )
        reason = "Uses a separate volume so that filling it cannot affect Vault's Raft data or etcd."
        for machine in workload.machines:
            volume = storage.build_local_volume(
                f"{prefix}-{machine}",
                machine=machine,
                path=storage.get_local_path(workload, prefix),
                storage_mib=size_mib,
                class_name=class_name,
            )
            prerequisites = [class_step, *find_volume_wait_steps(builder, machine)]
            volume_steps.append(
                add_apply_step(builder, f"{prefix}-{machine}", volume, reason, *prerequisites)
            )
    return volume_steps


def _add_snapshot_steps(builder: PlanBuilder, workload: Workload, audit_step: str) -> None:
    """Add the steps for scheduled snapshots, if specified."""
    if not (workload.snapshot_storage or builder.topology.backups):
        return
    pods = vault.list_pod_names(workload.replicas)
    permission_step = builder.add(
        SNAPSHOT_ROLE_STEP,
        AllowSnapshots(pods=pods),
        title="Allow Vault pods to take snapshots",
        why="Vault pods log in with their TLS certificate, which works while Kubernetes is down, and can only"
        " read snapshots.",
        duration=VAULT_CALL_DURATION,
        needs=[audit_step],
    )
    if not workload.snapshot_storage:
        return
    builder.add(
        "vault/saved",
        WaitForSnapshots(pods=pods, every_s=round(workload.snapshot_every)),
        title="Wait for each Vault pod to take a snapshot",
        why="Confirms that scheduled snapshots work. Overdue snapshots are later reported as drift.",
        duration=FIRST_SNAPSHOT_DURATION,
        needs=[permission_step],
        reads=(permission_step,),
    )


def add_vault_voters_wait(
    builder: PlanBuilder, step_id: str, pods: list[str], why: str, needs: Iterable[str]
) -> str:
    """Add a wait until all of these Vault pods are healthy voters."""
    title = f"Wait for {len(pods)} Vault voters"
    return builder.add(step_id, WaitForVaultVoters(pods=pods), title, why, VOTERS_DURATION, needs=needs)


def add_vault_steps(builder: PlanBuilder, *, pinned: bool = False, first_directory: int = 1) -> None:
    """Add the steps that deploy, initialise, unseal and configure Vault, if the spec has one.

    Parameters
    ----------
    pinned
        Place the pods by node name, in a cluster whose role and zone labels meshlab did not set.
    first_directory
        The number of a new Vault's data directory.
    """
    workload = builder.find_vault()
    if workload is None:
        return
    _require_supported_server(builder, workload)
    stateful_set = build_server_stateful_set(builder, workload, pinned=pinned)
    object_steps = _add_namespaced_objects(builder, workload, first_directory)
    object_steps += _add_local_volumes(builder, workload)
    add_apply_step(
        builder,
        "vault-statefulset",
        stateful_set,
        "Runs each Vault pod on a separate node. Running pods are not restarted by this step.",
        *object_steps,
    )
    listening_step = _add_startup_steps(builder, workload)
    unseal_steps = _add_init_steps(builder, workload, listening_step)
    autopilot_step = _add_raft_steps(builder, workload, unseal_steps)
    _add_configuration_steps(builder, workload, autopilot_step)


def _require_supported_server(builder: PlanBuilder, workload: Workload) -> None:
    if len(set(workload.machines)) < len(workload.machines):
        raise CannotPlan(f"{workload.name}: each Vault pod needs its own node; list each machine once")
    if unsupported := sorted({*workload.audit_devices} - {"file"}):
        raise CannotPlan(
            f"{workload.name}: only `file` audit devices are supported, got {', '.join(unsupported)}"
        )
    if parse_image(workload.image) == _IMAGE_NEEDING_IPC_LOCK:
        raise CannotPlan(
            f"{workload.name}: {workload.image} requires the IPC_LOCK capability, which Pod Security `baseline`"
            " forbids: use 2.0.2 or later"
        )
    if "distroless" in workload.image.rpartition("/")[2]:
        raise CannotPlan(
            f"{workload.name}: {workload.image} has no shell, which the pods need: use the default image"
        )
    if workload.seal == "awskms" and (blocker := find_auto_unseal_blocker(builder.topology, workload)):
        raise CannotPlan(f"{workload.name}: {blocker}; set `seal: shamir`")


def _add_namespaced_objects(builder: PlanBuilder, workload: Workload, first_directory: int) -> list[str]:
    """Add the namespace and the objects that the pods need. Return the steps that the pods must wait for."""
    namespace_step = add_apply_step(
        builder,
        "vault-namespace",
        vault.build_namespace(),
        "Sets the Pod Security level explicitly instead of relying on the cluster default.",
        API_READY_STEP,
    )
    rbac_steps = [
        add_apply_step(
            builder,
            f"vault-{manifest['kind'].lower()}-{manifest['metadata']['name']}",
            manifest,
            "Lets Vault review service account tokens and label its active pod.",
            namespace_step,
        )
        for manifest in vault.build_rbac()
    ]
    tls_step = _add_tls_step(builder, workload.replicas, namespace_step)
    config_step = add_apply_step(
        builder,
        "vault-config",
        build_server_config_map(builder, workload),
        "Configures Vault's Raft storage, TLS and the peers to join. Contains no secrets.",
        namespace_step,
    )
    directory_step = builder.add(
        "kubernetes/vault-storage",
        SetVaultDataDirectory(manifest=vault.build_data_directory_config(first_directory)),
        title="Set Vault's data directory",
        why="If initialisation is interrupted before the unseal keys are saved, meshlab can initialise the"
        " still empty Vault again in a new directory, without wiping a volume.",
        duration=APPLY_DURATION,
        needs=[namespace_step],
        natural_key=f"ConfigMap {vault.NAMESPACE}/vault-storage",
    )
    service_steps = [
        add_apply_step(
            builder,
            f"vault-service-{manifest['metadata']['name']}",
            manifest,
            "Gives Vault pods DNS names for their peers and routes clients only to pods that can serve.",
            namespace_step,
        )
        for manifest in vault.build_services(openbao=is_openbao(builder, workload))
    ]
    budget_step = add_apply_step(
        builder,
        "vault-budget",
        vault.build_disruption_budget(),
        "Limits node drains to evicting one Vault pod at a time.",
        namespace_step,
    )
    policy_steps = add_network_policy_step(
        builder,
        workload.name,
        policies.build_vault_policy(builder.topology.monitoring),
        "Allows Raft traffic only between Vault pods.",
        namespace_step,
    )
    return [tls_step, config_step, directory_step, budget_step, *policy_steps, *rbac_steps, *service_steps]


def _add_tls_step(builder: PlanBuilder, replicas: int, namespace_step: str) -> str:
    return builder.add(
        _TLS_STEP,
        VaultTlsSecret(
            secret_name=vault.TLS_SECRET,
            namespace=vault.NAMESPACE,
            dns_names=vault.list_certificate_names(replicas),
            addresses=["127.0.0.1"],
            stored_names=["vault authority", "vault certificate"],
        ),
        title="Create Vault's TLS certificate and Secret",
        why="All client and Raft traffic uses TLS, with a dedicated CA for Vault.",
        duration=APPLY_DURATION,
        needs=[namespace_step],
        natural_key=f"Secret {vault.NAMESPACE}/{vault.TLS_SECRET}",
    )


def _add_local_volumes(builder: PlanBuilder, workload: Workload) -> list[str]:
    if workload.storage_class:
        return []
    reason = "A local volume, which pins its Vault pod to this node."
    volume_steps = []
    for machine in workload.machines:
        volume = storage.build_local_volume(
            f"vault-{machine}",
            machine=machine,
            path=storage.get_local_path(workload, get_volume_name(workload)),
            storage_mib=get_workload_settings(workload)["storage"],
        )
        prerequisites = [STORAGE_CLASS_STEP, *find_volume_wait_steps(builder, machine)]
        volume_steps.append(
            add_apply_step(builder, f"vault-volume-{machine}", volume, reason, *prerequisites)
        )
    return [*volume_steps, *_add_maintenance_volumes(builder, workload)]


def _add_startup_steps(builder: PlanBuilder, workload: Workload) -> str:
    """Add the waits for the pods and their certificates. Return the step after which all pods respond."""
    pods = vault.list_pod_names(workload.replicas)
    pods_step = builder.add(
        PODS_STEP,
        PodsRunning(namespace=vault.NAMESPACE, pods=dict.fromkeys(pods, ""), anywhere=True),
        title="Wait for the Vault pods to start",
        why="Each Vault pod runs on its own node. The pods are not Ready until unsealed.",
        duration=POD_START_DURATION,
        needs=[STATEFUL_SET_STEP],
    )
    listening_step = builder.add(
        "vault/listening",
        WaitForVaultListening(pods=pods),
        title="Wait for each Vault pod to respond",
        why="Connects over TLS through a Kubernetes port-forward; no Vault port is exposed outside the cluster.",
        duration=POD_START_DURATION,
        needs=[pods_step],
        reads=(STATEFUL_SET_STEP,),
        effects=(Effect("vault", after=State.SEALED),),
    )
    previous_step = listening_step
    for pod in pods:
        previous_step = builder.add(
            f"vault/certificate-{pod}",
            ReloadVaultCertificate(pods=[pod]),
            title=f"Ensure {pod} serves the latest certificate",
            why="Vault reloads its certificate on SIGHUP, without downtime or sealing.",
            duration=CERTIFICATE_RELOAD_DURATION,
            needs=[_TLS_STEP, previous_step],
        )
    return listening_step


def _add_init_steps(builder: PlanBuilder, workload: Workload, listening_step: str) -> list[str]:
    """Add the steps that initialise Vault and unseal each pod. Return the latter."""
    pods = vault.list_pod_names(workload.replicas)
    init_step = builder.add(
        "vault/init",
        InitializeVault(pods=pods, shares=5, threshold=3, seal=workload.seal or "shamir"),
        title="Initialise Vault",
        why="Runs only once. The response holds the only copy of the unseal keys and is saved directly to the secret"
        " store.",
        duration=INIT_DURATION,
        needs=[listening_step],
        reads=(STATEFUL_SET_STEP,),
        natural_key="sys/init of every pod; secret store",
        preconditions=(
            "no Vault pod is initialised",
            "no earlier init is recorded",
            "the secret store is writable",
        ),
        irreversible=True,
    )
    return [
        builder.add(
            f"vault/unseal-{pod}",
            UnsealVault(pods=[pod]),
            title=f"Unseal {pod}",
            why="With Shamir keys, Vault must be unsealed after every restart; with KMS it unseals itself.",
            duration=UNSEAL_DURATION,
            needs=[init_step],
            reads=(STATEFUL_SET_STEP,),
        )
        for pod in pods
    ]


def _add_raft_steps(builder: PlanBuilder, workload: Workload, unseal_steps: list[str]) -> str:
    """Add the steps that configure autopilot and wait for the voters. Return the first."""
    replicas = workload.replicas
    pods = vault.list_pod_names(replicas)
    group = _find_raft_group(builder, workload)
    dead_server_after_s = group.dead_server_after if group else 0.0
    autopilot_step = builder.add(
        "vault/autopilot",
        ConfigureAutopilot(pods=pods, min_quorum=replicas, dead_server_after_s=dead_server_after_s),
        title="Configure Vault autopilot",
        why="Disables automatic removal of dead Vault servers and sets the minimum number of voters."
        if not dead_server_after_s
        else "Removes dead Vault servers after the delay in the spec, keeping at least the set number of voters.",
        duration=VAULT_CALL_DURATION,
        needs=unseal_steps,
    )
    builder.add(
        "vault/voters",
        WaitForVaultVoters(pods=pods),
        title=f"Wait for {replicas} Vault voters",
        why="New Vault pods are non-voters for at least 10 s. Losing the leader in that time loses quorum permanently.",
        duration=VOTERS_DURATION,
        needs=[autopilot_step],
        effects=(Effect("vault", after=State.UP),),
    )
    return autopilot_step


def _add_configuration_steps(builder: PlanBuilder, workload: Workload, autopilot_step: str) -> None:
    """Add auditing, the secrets engine, logins and snapshots."""
    pods = vault.list_pod_names(workload.replicas)
    audit_step = builder.add(
        "vault/audit",
        EnableAudit(pods=pods, log_file=AUDIT_FILE if workload.audit_storage else ""),
        title="Enable Vault audit logging",
        why="Audit logging is enabled first so that the remaining Vault configuration is audited.",
        duration=VAULT_CALL_DURATION,
        needs=[autopilot_step],
    )
    policy_step = builder.add(
        "vault/policy",
        WriteVaultPolicy(pods=pods, policy_name="chains", rules=_CHAINS_POLICY),
        title="Write the Vault policy for chain nodes",
        why="Blockchain nodes may read only their own secrets in Vault.",
        duration=VAULT_CALL_DURATION,
        needs=[audit_step],
    )
    builder.add(
        "vault/kv",
        EnableKvEngine(pods=pods),
        title="Enable the KV secrets engine",
        why="KV version 2 keeps earlier versions of overwritten secrets.",
        duration=VAULT_CALL_DURATION,
        needs=[audit_step],
    )
    builder.add(
        "vault/kubernetes-auth",
        build_kubernetes_auth(pods),
        title="Enable Vault's Kubernetes auth method",
        why="Pods log in to Vault with their service account token.",
        duration=VAULT_CALL_DURATION,
        needs=[policy_step],
    )
    _add_snapshot_steps(builder, workload, audit_step)
