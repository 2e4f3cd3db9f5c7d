"""Plan rotating the Talos or Kubernetes CA without downtime.

There are three phases: trust the new CA ("accepted"), issue from it ("issuing"), and drop the old CA ("alone").
"""

import base64
from collections.abc import Mapping, Sequence
from dataclasses import replace
from functools import partial
from typing import Literal

from meshlab.live import yaml_text
from meshlab.live.secret import Secret
from meshlab.live.talos.config_view import ConfigView
from meshlab.live.talos.pki import compute_fingerprints
from meshlab.live.talos.secrets_bundle import (
    ROTATION_STAGES,
    RotatableCA,
    RotationStage,
    SecretsBundle,
    get_rotation_stage,
)
from meshlab.live.target import Target
from meshlab.model import Machine, State, Topology
from meshlab.provision.manifests import vault
from meshlab.provision.observed_state import ObservedState
from meshlab.provision.plan.builder import CannotPlan, PlanBuilder
from meshlab.provision.plan.durations import StepDuration
from meshlab.provision.plan.outcome import StepFailed
from meshlab.provision.plan.plan import Plan
from meshlab.provision.plan.step import Effect
from meshlab.provision.planner import build_plan
from meshlab.provision.state.connections import TALOS_SECRETS
from meshlab.provision.systems import backups
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.kubernetes.ca_rollout import (
    RestartSystemPods,
    WaitForOldCaRemoval,
    read_published_ca_fingerprints,
)
from meshlab.provision.systems.kubernetes.steps import POD_START_DURATION
from meshlab.provision.systems.omni.ca_rotation import (
    RequestCaRotation,
    WaitForCaRotation,
    read_last_request_version,
)
from meshlab.provision.systems.retries import query_each
from meshlab.provision.systems.secret_store.ca_rotation import (
    CONFIG_SECTION_BY_CA,
    AdvanceCaRotation,
    UpdateMachineCas,
    extract_cas,
)
from meshlab.provision.systems.secret_store.steps import SECRET_STORE_DURATION
from meshlab.provision.systems.talos.calls import probe_talos
from meshlab.provision.systems.vault.keys import INIT_REPLY, has_token
from meshlab.provision.systems.vault.operations import RestartVaultPod
from meshlab.provision.systems.vault.steps import (
    VAULT_CALL_DURATION,
    add_unseal_steps,
    add_vault_voters_wait,
    build_kubernetes_auth,
)

CaComponent = Literal["talos", "kubernetes"]
CA_BY_COMPONENT: Mapping[CaComponent, RotatableCA] = {"talos": "os", "kubernetes": "kubernetes"}

NODE_UPDATE_DURATIONS: Mapping[CaComponent, StepDuration] = {
    "talos": StepDuration(3.0, 0.5, 0.5),
    "kubernetes": StepDuration(45.0, 0.5, 4.0),
}
ROLLOUT_DURATION = StepDuration(60.0, 0.5, 2.0)

_OMNI_ROTATION_WARNING = (
    "From Omni's switch to the new CA until this run restarts them, pods cannot verify the API server or log in to"
    " Vault. Omni continues if the run is interrupted: repeat the command to resume."
)
# The title and explanation of each phase's first step.
_PHASE_DESCRIPTIONS: Mapping[RotationStage, tuple[str, str]] = {
    "accepted": (
        "Generate a new {name} CA alongside the current one",
        "The new CA is saved in the secret store before it is sent to any node.",
    ),
    "issuing": (
        "Start issuing certificates from the new {name} CA",
        "Every node now trusts the new CA. meshlab's own credentials are reissued from it.",
    ),
    "alone": (
        "Remove the old {name} CA",
        "No node uses the old CA now. All credentials that it issued, including exported ones, stop working.",
    ),
}
_NODE_STEP_TITLES: Mapping[RotationStage, str] = {
    "accepted": "Trust both the old and new CA on {machine}",
    "issuing": "Switch {machine} to certificates from the new CA",
    "alone": "Stop trusting the old CA on {machine}",
}


def plan_rotation(topology: Topology, target: Target, component: CaComponent) -> Plan:
    """Plan replacing a CA, or return the unfinished plan for this.

    After an abandoned run, the new plan continues from the phase that the secret store has reached.

    Raises
    ------
    CannotPlan
        A machine is unreachable, or trusts a CA that is not in the secret store.
    """
    name = f"Rotate the {component.capitalize()} CA of {topology.name}"
    return build_plan(
        topology,
        target,
        name,
        partial(_add_steps, component),
        matches=lambda plan: get_rotated_component(plan) == component,
    )


def _add_steps(component: CaComponent, builder: PlanBuilder, observed: ObservedState) -> None:
    topology = builder.topology
    target = builder.target
    context = observed.context
    manages_vault = INIT_REPLY in context.secret_store and has_token(target, context.secret_store)
    workload = builder.find_vault()
    machine_by_pod = {}
    if workload and manages_vault and component == "kubernetes":
        for pod in vault.list_pod_names(workload.replicas):
            machine, _image = observed.read_vault_pod(pod)
            machine_by_pod[pod] = machine
    if builder.mode == "omni":
        _add_omni_rotation(builder, component, context, machine_by_pod)
        return
    if target.clients is not None and component in target.clients.systems:
        raise CannotPlan(
            f"the client passed as {component}= would lose access halfway through the rotation: bind without it,"
            " so that the credentials in the secret store are used"
        )
    if component == "kubernetes" and target.kubeconfig:
        raise CannotPlan(
            f"{target.kubeconfig} would stop working halfway through the CA rotation: remove `kubeconfig` from the"
            " target, and regenerate the file afterwards"
        )
    if TALOS_SECRETS not in context.secret_store:
        raise CannotPlan(f"{topology.name} has no CA to rotate yet: run `meshlab apply` first")
    bundle = context.connections.talos_secrets
    _require_known_cas(context, topology.machines, bundle, CA_BY_COMPONENT[component])
    current_phase = get_rotation_stage(bundle, CA_BY_COMPONENT[component])
    # "alone" is also the state between rotations, so all phases remain.
    phases = (
        ROTATION_STAGES
        if current_phase == "alone"
        else ROTATION_STAGES[ROTATION_STAGES.index(current_phase) :]
    )
    last_steps: Sequence[str] = ()
    for phase in phases:
        last_steps = _add_phase(builder, component, phase, last_steps)
        if component == "kubernetes":
            last_steps = _add_pod_updates(builder, phase, last_steps, machine_by_pod)
    if (
        component == "talos"
        and topology.backups
        and backups.format_secret_step("etcd") in builder.completed_steps
    ):
        backups.add_secret_step(builder, "etcd", *last_steps)  # Its talosconfig is from the old CA.


def get_rotated_component(plan: Plan) -> CaComponent | None:
    """Return the component whose CA a plan rotates; None for other plans."""
    for step in plan:
        if step.runs(AdvanceCaRotation):
            return "talos" if AdvanceCaRotation.from_step(step).ca_name == "os" else "kubernetes"
        if step.runs(RequestCaRotation):
            return "talos" if RequestCaRotation.from_step(step).component == "talos" else "kubernetes"
    return None


def _add_omni_rotation(
    builder: PlanBuilder, component: CaComponent, context: OperationContext, pods: Mapping[str, str]
) -> None:
    """Add a rotation by Omni. It does not pause between phases, so pods are updated only at the end."""
    name = component.capitalize()
    count = len(builder.topology.machines)
    try:
        previous_request = read_last_request_version(context, "querying Omni", component)
        old_fingerprints = (
            sorted(read_published_ca_fingerprints(context, "querying Kubernetes"))
            if component == "kubernetes"
            else []
        )
    except StepFailed as error:
        raise CannotPlan(f"cannot determine the current CA: {error}") from None
    request_step = builder.add(
        f"omni/{component}-authority",
        RequestCaRotation(component=component, previous_request=previous_request),
        title=f"Rotate the {name} CA through Omni",
        why="Credentials that connect through Omni stay valid; those that connect directly to nodes stop working.",
        duration=VAULT_CALL_DURATION,
        natural_key=f"the {name} CA of {builder.topology.name} in Omni",
        caution=_OMNI_ROTATION_WARNING if component == "kubernetes" else "",
    )
    per_node = NODE_UPDATE_DURATIONS[component]
    completion_step = builder.add(
        f"omni/{component}-rotated",
        WaitForCaRotation(component=component, previous_request=previous_request, machine_count=count),
        title=f"Wait for Omni to rotate the CA on {count} nodes",
        why="In three passes, each node trusts the new CA, gets new certificates and drops the old CA.",
        # One pass over the nodes for each of the three phases. `embedded` is the time in the emulator.
        duration=replace(
            per_node, median=3 * count * per_node.median, embedded=3 * count * per_node.embedded
        ),
        needs=[request_step],
        intent="check",
    )
    if component == "kubernetes":
        publish_step = builder.add(
            "kubernetes/authority-told",
            WaitForOldCaRemoval(former_fingerprints=old_fingerprints),
            title="Wait for kube-root-ca.crt to contain only the new CA",
            why="Pods get the CA from kube-controller-manager, which Omni updates last.",
            duration=ROLLOUT_DURATION,
            needs=[completion_step],
            intent="check",
        )
        # The phase only selects the steps: "alone" updates Vault's trusted CAs, and "issuing" restarts pods.
        vault_updated = _add_pod_updates(builder, "alone", [publish_step], pods)
        _add_pod_updates(builder, "issuing", vault_updated, pods)


def _require_known_cas(
    context: OperationContext, machines: Sequence[Machine], bundle: SecretsBundle, ca_name: RotatableCA
) -> None:
    """Raise `CannotPlan` unless every machine is reachable and trusts only CAs from the secret store."""

    def read_config(machine: Machine) -> Secret[str]:
        with probe_talos(context, machine.address, f"querying {machine.name}") as client:
            return client.machine_configuration()

    configs = dict(
        zip((machine.name for machine in machines), query_each(read_config, machines), strict=True)
    )
    unreachable = [name for name, config in configs.items() if config is None]
    if unreachable:
        raise CannotPlan(
            f"{', '.join(unreachable)}: Talos API unreachable. A node that misses the CA rotation is locked out: first"
            " restore it (`meshlab apply`) or remove it (`--retire`, `--lost`)"
        )
    trusted = compute_fingerprints(bundle.get_trusted_cas(ca_name))
    with_unknown_ca = [
        name
        for name, config in configs.items()
        if config is not None and _extract_ca_fingerprints(config, ca_name) - trusted
    ]
    if with_unknown_ca:
        raise CannotPlan(
            f"{', '.join(with_unknown_ca)}: found a CA that is not in the secret store. Let any other rotation"
            " (`talosctl rotate-ca`) finish, then import the current CAs with `meshlab import --live`"
        )


def _extract_ca_fingerprints(config: Secret[str], ca_name: RotatableCA) -> set[str]:
    """Return the fingerprints of the issuing and accepted CAs in a machine config."""
    documents = [document for document in yaml_text.load_all(config.reveal()) if document]
    machine_document = ConfigView(documents).main
    cas = extract_cas(machine_document[CONFIG_SECTION_BY_CA[ca_name]])
    return {
        fingerprint
        for text in (cas.certificate, *cas.accepted)
        for fingerprint in compute_fingerprints(base64.b64decode(text).decode())
    }


def _add_phase(
    builder: PlanBuilder, component: CaComponent, phase: RotationStage, prerequisites: Sequence[str]
) -> list[str]:
    """Add one phase: update the secret store, then one machine at a time."""
    title, reason = _PHASE_DESCRIPTIONS[phase]
    last_step = builder.add(
        f"strongbox/{component}-{phase}",
        AdvanceCaRotation(ca_name=CA_BY_COMPONENT[component], stage=phase),
        title=title.format(name=component.capitalize()),
        why=reason,
        duration=SECRET_STORE_DURATION,
        needs=prerequisites,
        natural_key="secret store",
    )
    machines = [*builder.topology.control_plane, *builder.topology.workers]
    if phase == "alone":  # workers first: a kubelet may use a certificate from the old CA until it is updated
        machines = [*builder.topology.workers, *builder.topology.control_plane]
    reason = (
        "Changes the certificates that the node presents and trusts, without downtime."
        if component == "talos"
        else "Restarts the node's kubelet and any API server. Pods keep running; clients use another API server."
    )
    for machine in machines:
        last_step = builder.add(
            f"talos/{component}-{phase}-{machine.name}",
            UpdateMachineCas(
                ca_name=CA_BY_COMPONENT[component],
                address=machine.address,
                machine=machine.name,
                is_control_plane=machine.role == "control-plane",
            ),
            title=_NODE_STEP_TITLES[phase].format(machine=machine.name),
            why=reason,
            duration=NODE_UPDATE_DURATIONS[component],
            needs=[last_step],
            natural_key=f"machine config of {machine.address}",
        )
    return [last_step]


def _add_pod_updates(
    builder: PlanBuilder,
    phase: RotationStage,
    prerequisites: Sequence[str],
    machine_by_pod: Mapping[str, str],
) -> list[str]:
    """Add a phase's steps for pods that use the Kubernetes API, which load its CA only at startup.

    `machine_by_pod` maps each Vault pod to its machine. It is empty unless meshlab manages Vault.
    """
    last_steps = list(prerequisites)
    pods = list(machine_by_pod)
    if pods and phase != "issuing":  # the issuing phase does not change the set of trusted CAs
        last_steps = [
            builder.add(
                f"vault/sign-in-{phase}",
                build_kubernetes_auth(pods),
                title="Update the Kubernetes CAs that Vault trusts",
                why="Vault must trust the API server's certificate to validate pod logins.",
                duration=VAULT_CALL_DURATION,
                needs=last_steps,
            )
        ]
    if phase != "issuing":
        return last_steps
    last_steps = [
        builder.add(
            "kubernetes/system-pods",
            RestartSystemPods(),
            title="Restart the kube-system pods",
            why="CNI, kube-proxy and DNS pods load the CA only at startup."
            " Restart your own pods that use the Kubernetes API with `kubectl rollout restart`.",
            duration=ROLLOUT_DURATION,
            needs=last_steps,
        )
    ]
    if pods:
        last_steps = [_add_vault_voters_wait(builder, pods, "before", last_steps)]
    for pod in pods:
        restart_step = builder.add(
            f"vault/restart-{pod}",
            RestartVaultPod(pods=[pod]),
            title=f"Restart {pod}",
            why="Vault loads the Kubernetes CA only at startup and needs it to label the active pod.",
            duration=POD_START_DURATION,
            needs=last_steps,
            # With fewer than three pods an outage is unavoidable, so the quorum guard must not block it.
            effects=(Effect(machine_by_pod[pod], during=State.SEALED),) if len(pods) > 2 else (),
            only="hashicorp",
        )
        unseal_steps = add_unseal_steps(builder, [pod], "Vault is sealed after a restart.", restart_step)
        last_steps = [_add_vault_voters_wait(builder, pods, f"after-{pod}", unseal_steps)]
    return last_steps


def _add_vault_voters_wait(
    builder: PlanBuilder, pods: list[str], suffix: str, prerequisites: Sequence[str]
) -> str:
    return add_vault_voters_wait(
        builder,
        f"vault/voters-{suffix}",
        pods,
        "A Vault pod is restarted only when all others are healthy voters.",
        prerequisites,
    )
