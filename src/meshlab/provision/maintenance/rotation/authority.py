"""The plan by which the certificate authority of Talos, or of Kubernetes, is followed by a new one, while all serve."""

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
    """Gives the plan that makes a new certificate authority and ends the present one, in three turns.

    Where such a rotation was begun and is not finished, its plan is given again; where its run was given up, a new plan
    goes on from the turn that was made last.

    Raises
    ------
    CannotPlan
        A machine is away, or has an authority that is not ours. Says what to do.
    """
    name = f"Rotate the {of.capitalize()} CA of {topology.name}"
    return planned(topology, target, name, partial(_write, of), same=lambda plan: rotated(plan) == of)


def _write(of: Of, draft: Draft, situation: Situation) -> None:
    topology = draft.topology
    target = draft.target
    context = situation.context
    ours = INIT_REPLY in context.strongbox and has_token(target, context.strongbox)
    workload = draft.vault() if ours and of == "kubernetes" else None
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
    present = turn_of(bundle, OF[of])
    turns = TURNS if present == "alone" else TURNS[TURNS.index(present) :]
    last: Sequence[str] = ()
    for turn in turns:
        last = _turned(draft, of, turn, last)
        if of == "kubernetes":
            last = _told(draft, turn, last, pods)


def rotated(plan: Plan) -> Of | None:
    """Gives whose authority a plan renews; None where it renews none."""
    for step in plan:
        if step.operation == "strongbox.authority":
            return next(of for of, which in OF.items() if which == step.settings["authority"])
        if step.operation == "omni.authority":
            return next(of for of in OF if of == step.settings["of"])
    return None


def _through_omni(draft: Draft, of: Of, context: Context, pods: Mapping[str, str]) -> None:
    """Adds the steps by which Omni makes all three turns; pods learn of it afterwards, for it waits for nobody."""
    name = of.capitalize()
    count = len(draft.topology.machines)
    try:
        asking = {"of": of, "after": last_request(context, "querying Omni", of)}
        former = sorted(told_to_pods(context, "querying Kubernetes")) if of == "kubernetes" else []
    except StepFailed as error:
        raise CannotPlan(f"cannot determine the current CA: {error}") from None
    asked = draft.add(
        f"omni/{of}-authority",
        "omni.authority",
        f"Rotate the {name} CA through Omni",
        "Credentials that connect through Omni stay valid; those that connect directly to nodes stop working.",
        CALL,
        settings=asking,
        natural_key=f"the {name} CA of {draft.topology.name} in Omni",
        caution=_UNTIL_THE_END if of == "kubernetes" else "",
    )
    each = FOLLOWS[of]
    done = draft.add(
        f"omni/{of}-rotated",
        "omni.rotated",
        f"Wait for Omni to rotate the CA on {count} nodes",
        "In three passes, each node trusts the new CA, gets new certificates and drops the old CA.",
        replace(each, median=3 * count * each.median, embedded=3 * count * each.embedded),
        asked,
        intent="check",
        settings=asking | {"machines": count},
    )
    if of == "kubernetes":
        told = draft.add(
            "kubernetes/authority-told",
            "kubernetes.authority-told",
            "Wait for kube-root-ca.crt to contain only the new CA",
            "Pods get the CA from kube-controller-manager, which Omni updates last.",
            ROLLED,
            done,
            intent="check",
            settings={"former": former},
        )
        _told(draft, "issuing", _told(draft, "alone", [told], pods), pods)


def _insist(context: Context, machines: Sequence[Machine], bundle: SecretsBundle, which: Authority) -> None:
    """Insists that every machine answers, and knows the authorities of the strongbox and no others."""

    def ask(machine: Machine) -> Secret[str]:
        with (
            talos_errors(f"querying {machine.name}"),
            context.connections.talos(machine.address, timeout_s=LOOK_S) as client,
        ):
            return client.machine_configuration()

    found = dict(zip((machine.name for machine in machines), of_each(ask, machines), strict=True))
    silent = [name for name, config in found.items() if config is None]
    if silent:
        raise CannotPlan(
            f"{', '.join(silent)}: Talos API unreachable. A node that misses the CA rotation is locked out: first"
            " restore it (`meshlab apply`) or remove it (`--retire`, `--lost`)"
        )
    ours = prints(bundle.trusted(which))
    strangers = [
        name for name, config in found.items() if config is not None and _known(config, which) - ours
    ]
    if strangers:
        raise CannotPlan(
            f"{', '.join(strangers)}: found a CA that is not in the secret store. Let any other rotation (`talosctl"
            " rotate-ca`) finish, then import the current CAs with `meshlab import --live`"
        )


def _known(config: Secret[str], which: Authority) -> set[str]:
    """Gives the prints of the authorities that a machine's configuration names."""
    documents = [document for document in yaml_text.load_all(config.reveal()) if document]
    main = next(document for document in documents if "machine" in document)
    issuing, _, accepted = authorities_in(main[PARTS[which]])
    return {one for text in (issuing, *accepted) for one in prints(base64.b64decode(text).decode())}


def _turned(draft: Draft, of: Of, turn: Turn, before: Sequence[str]) -> list[str]:
    """Adds one turn: in the strongbox, then on one machine after the other."""
    title, why = _TITLES[turn]
    last = draft.add(
        f"strongbox/{of}-{turn}",
        "strongbox.authority",
        title.format(name=of.capitalize()),
        why,
        BOX,
        *before,
        settings={"authority": OF[of], "turn": turn},
        natural_key="secret store",
    )
    machines = [*draft.topology.control_plane, *draft.topology.workers]
    if turn == "alone":  # a worker's kubelet may have a certificate of the former one until its own turn
        machines = [*draft.topology.workers, *draft.topology.control_plane]
    why = (
        "Changes the certificates that the node presents and trusts, without downtime."
        if of == "talos"
        else "Restarts the node's kubelet and any API server. Pods keep running; clients use another API server."
    )
    for machine in machines:
        last = draft.add(
            f"talos/{of}-{turn}-{machine.name}",
            "strongbox.followed",
            _ON_MACHINES[turn].format(machine=machine.name),
            why,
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
    """Adds what pods need that speak with the API: they know its authority from when they started.

    `machines` has those of Vault's pods, where that is ours.
    """
    ends = list(last)
    pods = list(machines)
    if pods and turn != "issuing":  # the same two count before and after that turn
        ends = [
            draft.add(
                f"vault/sign-in-{turn}",
                "vault.kubernetes-auth",
                "Update the Kubernetes CAs that Vault trusts",
                "Vault must trust the API server's certificate to validate pod logins.",
                CALL,
                *ends,
                settings=sign_in(pods),
            )
        ]
    if turn != "issuing":
        return ends
    ends = [
        draft.add(
            "kubernetes/system-pods",
            "kubernetes.system-pods",
            "Restart the kube-system pods",
            "CNI, kube-proxy and DNS pods load the CA only at startup. Restart your own pods that use the Kubernetes"
            " API with `kubectl rollout restart`.",
            ROLLED,
            *ends,
        )
    ]
    if pods:
        ends = [_voters(draft, pods, "before", ends)]
    for pod in pods:
        restarted = draft.add(
            f"vault/restart-{pod}",
            "vault.restart",
            f"Restart {pod}",
            "Vault loads the Kubernetes CA only at startup and needs it to label the active pod.",
            PODS,
            *ends,
            settings={"pods": [pod]},
            effects=(Effect(machines[pod], during=State.SEALED),)
            if len(pods) > 2
            else (),  # fewer pause anyway
            only="hashicorp",
        )
        opened_again = unseal_again(draft, [pod], "Vault is sealed after a restart.", restarted)
        ends = [_voters(draft, pods, f"after-{pod}", opened_again)]
    return ends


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
