"""Plan rotating the Talos or Kubernetes CA without downtime.

There are three phases: trust the new CA ("accepted"), issue from it ("issuing"), and drop the old CA ("alone").
"""

from __future__ import annotations

import base64
from collections.abc import Mapping, Sequence
from dataclasses import replace
from functools import partial
from typing import Literal

from meshlab.live import yaml_text
from meshlab.live.secret import Secret
from meshlab.live.talos.pki import prints
from meshlab.live.talos.secrets_bundle import TURNS, Authority, SecretsBundle, Turn, turn_of
from meshlab.live.target import Target
from meshlab.model import Machine, State, Topology
from meshlab.provision.manifests import vault
from meshlab.provision.observed_state import Situation, of_each
from meshlab.provision.plan.draft import CannotPlan, Draft
from meshlab.provision.plan.durations import Takes
from meshlab.provision.plan.plan import Plan
from meshlab.provision.plan.step import Effect
from meshlab.provision.planner import planned
from meshlab.provision.state.connections import TALOS_SECRETS
from meshlab.provision.systems.context import Context
from meshlab.provision.systems.kubernetes.renewing import told_to_pods
from meshlab.provision.systems.kubernetes.steps import PODS
from meshlab.provision.systems.omni.rotating import last_request
from meshlab.provision.systems.outcome import StepFailed
from meshlab.provision.systems.secret_store.succession import PARTS, authorities_in
from meshlab.provision.systems.talos.calls import LOOK_S, talos_errors
from meshlab.provision.systems.vault.keys import INIT_REPLY, has_token
from meshlab.provision.systems.vault.steps import CALL, VOTERS, sign_in, unseal_again

Of = Literal["talos", "kubernetes"]
OF: Mapping[Of, Authority] = {"talos": "os", "kubernetes": "kubernetes"}

BOX = Takes(0.5, 0.3, 0.5)
FOLLOWS: Mapping[Of, Takes] = {"talos": Takes(3.0, 0.5, 0.5), "kubernetes": Takes(45.0, 0.5, 4.0)}
ROLLED = Takes(60.0, 0.5, 2.0)

_UNTIL_THE_END = (
    "From Omni's switch to the new CA until this run restarts them, pods cannot verify the API server or log in to"
    " Vault. Omni continues if the run is interrupted: repeat the command to resume."
)
_TITLES: Mapping[Turn, tuple[str, str]] = {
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
_ON_MACHINES: Mapping[Turn, str] = {
    "accepted": "Trust both the old and new CA on {machine}",
    "issuing": "Switch {machine} to certificates from the new CA",
    "alone": "Stop trusting the old CA on {machine}",
}


def plan_rotation(topology: Topology, target: Target, of: Of) -> Plan:
    """Plan replacing a CA, or return the unfinished plan for this.

    After an abandoned run, the new plan continues from the phase that the secret store has reached.

    Raises
    ------
    CannotPlan
        A machine is unreachable, or trusts a CA that is not in the secret store.
    """
    name = f"Rotate the {of.capitalize()} CA of {topology.name}"
    return planned(topology, target, name, partial(_write, of), same=lambda plan: rotated(plan) == of)


def _write(of: Of, draft: Draft, situation: Situation) -> None:
    topology = draft.topology
    target = draft.target
    context = situation.context
    manages_vault = INIT_REPLY in context.strongbox and has_token(target, context.strongbox)
    workload = draft.vault() if manages_vault and of == "kubernetes" else None
    pods = {pod: situation.vault_pod(pod)[0] for pod in vault.pods(workload.replicas)} if workload else {}
    if draft.mode == "omni":
        _through_omni(draft, of, context, pods)
        return
    if target.clients is not None and of in target.clients.systems:
        raise CannotPlan(
            f"the client passed as {of}= would lose access halfway through the rotation: bind without it, so that"
            " the credentials in the secret store are used"
        )
    if of == "kubernetes" and target.kubeconfig:
        raise CannotPlan(
            f"{target.kubeconfig} would stop working halfway through the CA rotation: remove `kubeconfig` from the"
            " target, and regenerate the file afterwards"
        )
    if TALOS_SECRETS not in context.strongbox:
        raise CannotPlan(f"{topology.name} has no CA to rotate yet: run `meshlab apply` first")
    bundle = context.connections.talos_secrets
    _insist(context, topology.machines, bundle, OF[of])
    current_phase = turn_of(bundle, OF[of])
    phases = TURNS if current_phase == "alone" else TURNS[TURNS.index(current_phase) :]
    last: Sequence[str] = ()
    for phase in phases:
        last = _turned(draft, of, phase, last)
        if of == "kubernetes":
            last = _told(draft, phase, last, pods)


def rotated(plan: Plan) -> Of | None:
    """Return the component whose CA a plan rotates; None for other plans."""
    for step in plan:
        if step.operation == "strongbox.authority":
            return next(
                component for component, ca_name in OF.items() if ca_name == step.settings["authority"]
            )
        if step.operation == "omni.authority":
            return next(component for component in OF if component == step.settings["of"])
    return None


def _through_omni(draft: Draft, of: Of, context: Context, pods: Mapping[str, str]) -> None:
    """Add a rotation by Omni. It does not pause between phases, so pods are updated only at the end."""
    name = of.capitalize()
    count = len(draft.topology.machines)
    try:
        request_settings = {"of": of, "after": last_request(context, "querying Omni", of)}
        old_fingerprints = sorted(told_to_pods(context, "querying Kubernetes")) if of == "kubernetes" else []
    except StepFailed as error:
        raise CannotPlan(f"cannot determine the current CA: {error}") from None
    requested = draft.add(
        f"omni/{of}-authority",
        "omni.authority",
        f"Rotate the {name} CA through Omni",
        "Credentials that connect through Omni stay valid; those that connect directly to nodes stop working.",
        CALL,
        settings=request_settings,
        natural_key=f"the {name} CA of {draft.topology.name} in Omni",
        caution=_UNTIL_THE_END if of == "kubernetes" else "",
    )
    per_node = FOLLOWS[of]
    done = draft.add(
        f"omni/{of}-rotated",
        "omni.rotated",
        f"Wait for Omni to rotate the CA on {count} nodes",
        "In three passes, each node trusts the new CA, gets new certificates and drops the old CA.",
        replace(per_node, median=3 * count * per_node.median, embedded=3 * count * per_node.embedded),
        requested,
        intent="check",
        settings=request_settings | {"machines": count},
    )
    if of == "kubernetes":
        published = draft.add(
            "kubernetes/authority-told",
            "kubernetes.authority-told",
            "Wait for kube-root-ca.crt to contain only the new CA",
            "Pods get the CA from kube-controller-manager, which Omni updates last.",
            ROLLED,
            done,
            intent="check",
            settings={"former": old_fingerprints},
        )
        vault_updated = _told(draft, "alone", [published], pods)
        _told(draft, "issuing", vault_updated, pods)


def _insist(context: Context, machines: Sequence[Machine], bundle: SecretsBundle, which: Authority) -> None:
    """Raise `CannotPlan` unless every machine is reachable and trusts only CAs from the secret store."""

    def read_config(machine: Machine) -> Secret[str]:
        with (
            talos_errors(f"querying {machine.name}"),
            context.connections.talos(machine.address, timeout_s=LOOK_S) as client,
        ):
            return client.machine_configuration()

    configs = dict(zip((machine.name for machine in machines), of_each(read_config, machines), strict=True))
    unreachable = [name for name, config in configs.items() if config is None]
    if unreachable:
        raise CannotPlan(
            f"{', '.join(unreachable)}: Talos API unreachable. A node that misses the CA rotation is locked out: first"
            " restore it (`meshlab apply`) or remove it (`--retire`, `--lost`)"
        )
    trusted = prints(bundle.trusted(which))
    with_unknown_ca = [
        name for name, config in configs.items() if config is not None and _known(config, which) - trusted
    ]
    if with_unknown_ca:
        raise CannotPlan(
            f"{', '.join(with_unknown_ca)}: found a CA that is not in the secret store. Let any other rotation"
            " (`talosctl rotate-ca`) finish, then import the current CAs with `meshlab import --live`"
        )


def _known(config: Secret[str], which: Authority) -> set[str]:
    """Return the fingerprints of the issuing and accepted CAs in a machine config."""
    documents = [document for document in yaml_text.load_all(config.reveal()) if document]
    main = next(document for document in documents if "machine" in document)
    issuing, _, accepted = authorities_in(main[PARTS[which]])
    return {
        fingerprint
        for text in (issuing, *accepted)
        for fingerprint in prints(base64.b64decode(text).decode())
    }


def _turned(draft: Draft, of: Of, turn: Turn, before: Sequence[str]) -> list[str]:
    """Add one phase: update the secret store, then one machine at a time."""
    title, reason = _TITLES[turn]
    last = draft.add(
        f"strongbox/{of}-{turn}",
        "strongbox.authority",
        title.format(name=of.capitalize()),
        reason,
        BOX,
        *before,
        settings={"authority": OF[of], "turn": turn},
        natural_key="secret store",
    )
    machines = [*draft.topology.control_plane, *draft.topology.workers]
    if turn == "alone":  # workers first: a kubelet may use a certificate from the old CA until it is updated
        machines = [*draft.topology.workers, *draft.topology.control_plane]
    reason = (
        "Changes the certificates that the node presents and trusts, without downtime."
        if of == "talos"
        else "Restarts the node's kubelet and any API server. Pods keep running; clients use another API server."
    )
    for machine in machines:
        last = draft.add(
            f"talos/{of}-{turn}-{machine.name}",
            "strongbox.followed",
            _ON_MACHINES[turn].format(machine=machine.name),
            reason,
            FOLLOWS[of],
            last,
            settings={
                "authority": OF[of],
                "address": machine.address,
                "node": machine.name,
                "master": machine.role == "control-plane",
            },
            natural_key=f"machine config of {machine.address}",
        )
    return [last]


def _told(draft: Draft, turn: Turn, last: Sequence[str], machines: Mapping[str, str]) -> list[str]:
    """Add a phase's steps for pods that use the Kubernetes API, which load its CA only at startup.

    `machines` maps each Vault pod to its machine. It is empty unless meshlab manages Vault.
    """
    last_steps = list(last)
    pods = list(machines)
    if pods and turn != "issuing":  # the issuing phase does not change the set of trusted CAs
        last_steps = [
            draft.add(
                f"vault/sign-in-{turn}",
                "vault.kubernetes-auth",
                "Update the Kubernetes CAs that Vault trusts",
                "Vault must trust the API server's certificate to validate pod logins.",
                CALL,
                *last_steps,
                settings=sign_in(pods),
            )
        ]
    if turn != "issuing":
        return last_steps
    last_steps = [
        draft.add(
            "kubernetes/system-pods",
            "kubernetes.system-pods",
            "Restart the kube-system pods",
            "CNI, kube-proxy and DNS pods load the CA only at startup. Restart your own pods that use the Kubernetes"
            " API with `kubectl rollout restart`.",
            ROLLED,
            *last_steps,
        )
    ]
    if pods:
        last_steps = [_voters(draft, pods, "before", last_steps)]
    for pod in pods:
        restarted = draft.add(
            f"vault/restart-{pod}",
            "vault.restart",
            f"Restart {pod}",
            "Vault loads the Kubernetes CA only at startup and needs it to label the active pod.",
            PODS,
            *last_steps,
            settings={"pods": [pod]},
            # With fewer than three pods an outage is unavoidable, so the quorum guard must not block it.
            effects=(Effect(machines[pod], during=State.SEALED),) if len(pods) > 2 else (),
            only="hashicorp",
        )
        unsealed = unseal_again(draft, [pod], "Vault is sealed after a restart.", restarted)
        last_steps = [_voters(draft, pods, f"after-{pod}", unsealed)]
    return last_steps


def _voters(draft: Draft, pods: list[str], when: str, needs: Sequence[str]) -> str:
    return draft.add(
        f"vault/voters-{when}",
        "vault.voters",
        f"Wait for {len(pods)} Vault voters",
        "A Vault pod is restarted only when all others are healthy voters.",
        VOTERS,
        *needs,
        settings={"pods": pods},
    )
