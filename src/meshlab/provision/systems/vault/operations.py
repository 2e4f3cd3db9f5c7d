"""What bring-up does on Vault: init once, unseal each, wait for three voters."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from typing import TYPE_CHECKING

from meshlab.live import permission
from meshlab.live.secret import Secret
from meshlab.provision.manifests import vault as manifests
from meshlab.provision.state.journal import JournalError
from meshlab.provision.state.records import SETTLED, Kind, open_intent
from meshlab.provision.systems.context import Context
from meshlab.provision.systems.interface import Operation, Waiting
from meshlab.provision.systems.kubernetes.calls import kubernetes_errors, unanswered
from meshlab.provision.systems.kubernetes.failures import Pod, WaitsOnPods
from meshlab.provision.systems.kubernetes.objects import APPLYING, Apply
from meshlab.provision.systems.outcome import (
    Absent,
    Found,
    Probe,
    Reaction,
    Result,
    StepFailed,
    Unclear,
    Unreachable,
)
from meshlab.provision.systems.permissions import Right, into_pods, on_kubernetes, on_object, on_vault
from meshlab.provision.systems.talos.cluster_operations import patiently
from meshlab.provision.systems.vault import keys
from meshlab.provision.systems.vault.keys import INIT_REPLY

if TYPE_CHECKING:
    from meshlab.live.vault import Autopilot, Health, VaultClient

HALF_WAY = "a Vault seal migration is unfinished: complete it with `meshlab apply --migrate-seal`"
# Read back from the journals of earlier releases: do not reword.
_ANSWER_LOST = "the answer of an init was lost, and the keys with it: Vault begins anew"
_NOT_OURS = (
    "Vault was initialised outside meshlab, so its keys are not in the secret store; get them from whoever"
    " initialised it"
)


_STUCK = "a pod that received a wrong unseal key while joining hangs until it is restarted"
_DEAF = "check that Vault has a leader and that this pod can reach its port 8201"
_NO_LEADER = (
    "Check that Vault has a leader and that this pod can reach its port 8201;"
    " if quorum is lost for good, run `meshlab apply --recover vault`"
)


@contextmanager
def vault_errors(what: str) -> Iterator[None]:
    """Turns a Vault error into what the executor does about it."""
    from meshlab.live.kubernetes import KubernetesError
    from meshlab.live.vault import VaultError

    reactions: dict[str, Reaction] = {
        "unreachable": "retry",
        "sealed": "retry",
        "not-initialised": "retry",
        "failed": "retry",
        "unknown-outcome": "unknown",
    }
    try:
        yield
    except VaultError as error:
        silent = error.kind == "unreachable"
        raise StepFailed(f"{what}: {error}", reactions.get(error.kind, "stop"), silent=silent) from None
    except KubernetesError as error:
        raise StepFailed(f"{what}: {error}", "retry", silent=unanswered(error.status)) from None


def health(context: Context, pod: str) -> Health:
    """Gives a pod's health; a pod that does not answer is a StepFailed to retry."""

    def ask() -> Health:
        with vault_errors(f"checking {pod}"), context.connections.vault(pod) as client:
            return client.health()

    return context.shared(f"health of {pod}", ask)


@contextmanager
def active(context: Context, pods: list[str], token: Secret[str] | None = None) -> Iterator[VaultClient]:
    """Gives a client of the active pod, with this token or else the target's.

    Raises
    ------
    StepFailed
        None is active now, or the one that is could not be asked.
    """
    if token is None:
        token = keys.token(context.target, context.strongbox)
    unasked = False
    for pod in pods:
        try:
            found = health(context, pod).active
        except StepFailed as error:
            unasked = unasked or error.silent
            continue
        if found:
            with vault_errors(f"calling {pod}"), context.connections.vault(pod, token) as client:
                yield client
            return
    if unasked:
        raise StepFailed("no reachable Vault pod is active", "retry", silent=True)
    raise StepFailed("no Vault pod is active", "retry")


def asking(pods: Iterable[str]) -> set[Right]:
    """Gives the rights on Kubernetes without which no word reaches these pods."""
    return into_pods("portforward", manifests.NAMESPACE, pods)


SEEING_VOTERS = frozenset(on_vault("read", "sys/storage/raft/autopilot/state"))
SEEING_AUDIT = frozenset(on_vault("read sudo", "sys/audit"))


class OnVault(Operation):
    """Something done on the pods that its settings name."""

    def rights(self) -> set[Right]:
        return asking(self.settings["pods"])

    @property
    def pods(self) -> list[str]:
        return [str(pod) for pod in self.settings["pods"]]


class WaitsOnVault(WaitsOnPods, OnVault):
    """An operation that waits for every Vault pod in its settings."""

    namespace = manifests.NAMESPACE

    def watches(self, pod: Pod) -> bool:
        return pod["metadata"]["name"] in self.pods


class Listening(WaitsOnVault, Waiting):
    """Every Vault pod answers, sealed or not."""

    name = "vault.listening"
    patience = "pods_running"

    def look(self, context: Context) -> Probe:
        codes = {pod: health(context, pod).code for pod in self.pods}
        return Found({"codes": codes})


class Storage(Apply):
    """Names the folder of Vault's data; only an init that begins anew changes it, so another one is no difference."""

    name = "vault.storage"

    def probe(self, context: Context) -> Probe:
        found = super().probe(context)
        return Found(found.result) if isinstance(found, Found) else found


class Init(WaitsOnVault):
    """Initialises Vault once in the cluster's life.

    The keys exist only in one HTTP reply. So: refused where the journal, the strongbox or any pod says it happened;
    the strongbox is proved writable before the call; and the reply's bytes are in it before anybody reads them.

    Where a runner was killed while it waited for that reply, nobody has the keys, and so nobody has put anything into
    this Vault: it begins anew in another folder of its volumes. The first one stays where it is.
    """

    name = "vault.init"
    founds = "hashicorp"

    def rights(self) -> set[Right]:
        anew = on_kubernetes("delete", "pods", manifests.NAMESPACE, *self.pods)
        return super().rights() | anew | on_object(APPLYING, manifests.storage())

    def probe(self, context: Context) -> Probe:
        kept = INIT_REPLY in context.strongbox
        if not kept:
            context.insist(*self.step.reads)
        states, silent = self._states(context)
        if kept and any(states.values()):
            self._insist_on_its_seal(context, next(pod for pod, there in states.items() if there))
            return Found({"pods": self.pods})
        if any(states.values()):
            if self._lost(context):
                return Absent(_ANSWER_LOST)
            return Unclear(_NOT_OURS)
        if silent:
            return Unreachable(silent)
        if kept:
            return Unclear(
                "the secret store has Vault keys, but no pod is initialised: Vault's volumes were wiped or replaced."
                " Restore them, or destroy the cluster before initialising Vault again"
            )
        return Absent("no Vault pod is initialised")

    def _insist_on_its_seal(self, context: Context, pod: str) -> None:
        """Insists that Vault has the seal of the spec.

        A pod that starts with another one than its data has opens neither by itself nor by its keys, until somebody
        migrates it (OpenBao and Vault, "Seal migration"): told now, and not when the first pod starts anew.
        """
        if keys.SEAL_TO_COME in context.strongbox:
            raise StepFailed(f"{HALF_WAY}; nothing was changed", "needs-you")
        with vault_errors(f"checking {pod}"), context.connections.vault(pod) as client:
            there = client.seal().kind
        if there != (wanted := str(self.settings["seal"])):
            raise StepFailed(
                f"Vault uses the {there} seal, but the spec has `seal: {wanted}`, which would leave restarted pods"
                f" sealed. Nothing was changed: set `seal: {there}`, or run `meshlab apply --migrate-seal`",
                "needs-you",
            )

    def _states(self, context: Context) -> tuple[dict[str, bool], str]:
        """Gives which pods that answer are initialised, and why one did not answer."""
        states = {}
        silent = ""
        for pod in self.pods:
            try:
                states[pod] = health(context, pod).initialized
            except StepFailed as error:
                silent = str(error)
        return states, silent

    def _lost(self, context: Context, *, acting: bool = False) -> bool:
        """Whether this life's journal tells of an init that was begun, and nobody knows how it ended.

        When this step is `acting` that was found out before: the open intent is its own.
        """
        journal = context.journal
        if journal is None:
            return False
        life = journal.life()
        rows = [row for row in journal.records() if row.step == self.step.id and row.life == life]
        if any(row.kind in SETTLED for row in rows):
            return False
        found_out = any(row.kind is Kind.NEVER_HAPPENED and row.text == _ANSWER_LOST for row in rows)
        return found_out or (not acting and open_intent(rows) is not None)

    def _begin_anew(self, context: Context) -> None:
        """Gives Vault an empty folder: pods that start again use it."""
        api = context.connections.kubernetes
        with kubernetes_errors(self.step.title):
            there = api.read(manifests.storage()) or manifests.storage(0)
            number = int(str(there["data"]["folder"]).rpartition("-")[2]) + 1
            api.apply(manifests.storage(number))
            for pod in self.pods:
                api.delete("v1", "Pod", pod, manifests.NAMESPACE)

    def _when_all_answer(self, context: Context, *, empty: bool = False) -> bool:
        """Waits until each pod answers (and none is initialised any more), and says whether one is initialised."""

        def answers() -> Probe:
            states, silent = self._states(context)
            begun = any(states.values())
            if silent or (empty and begun):
                return Absent(silent or "Vault pods are restarting with an empty data directory")
            return Found({"initialised": begun})

        patience = context.target.patience.pods_running
        return bool(self.wait_until(context, answers, patience)["initialised"])

    def perform(self, context: Context) -> Result:
        context.strongbox.prove_writable()
        # An attempt before this one may have been cut off between its calls: pods may just be starting again.
        anew = self._lost(context, acting=True)
        if self._when_all_answer(context):
            if not anew:
                raise StepFailed(f"{self.step.title}: {_NOT_OURS}", "needs-you")
            self._begin_anew(context)
            self._when_all_answer(context, empty=True)

        def keep(reply: Secret[bytes]) -> None:
            with suppress(JournalError):  # a full disk is no reason to drop the keys; another runner is
                permission.insist()
            context.strongbox.put(INIT_REPLY, reply, replace=anew)

        shares = int(self.settings["shares"])
        threshold = int(self.settings["threshold"])
        auto = self.settings["seal"] != "shamir"
        with vault_errors(self.step.title), context.connections.vault(self.pods[0]) as client:
            client.initialize(keep, shares=shares, threshold=threshold, auto_unseal=auto)
        return {"pods": self.pods, "shares": shares, "threshold": threshold}

    def never_happened(self, context: Context) -> bool:
        # The probe said Absent: every pod answered that it is not initialised, and the strongbox holds no reply.
        return True


class Unseal(WaitsOnVault):
    """Unseals one pod with the threshold of keys; with auto-unseal it only waits."""

    name = "vault.unseal"
    repeatable = True

    def probe(self, context: Context) -> Probe:
        try:
            now = health(context, self.pods[0])
        except StepFailed as error:
            return Unreachable(str(error)) if error.silent else Absent(str(error))
        if now.initialized and not now.sealed:
            return Found({"pod": self.pods[0]})
        return Absent("sealed") if now.initialized else Absent("the pod has not joined Raft yet", _NO_LEADER)

    def perform(self, context: Context) -> Result:
        pod = self.pods[0]
        shamir = keys.shares(context.strongbox)

        def unsealed() -> Probe:
            if shamir:
                try:
                    with vault_errors(self.step.title), context.connections.vault(pod) as client:
                        offer(client, shamir)
                except StepFailed as error:
                    # A pod that has not yet heard of the leader's init takes no keys; it is asked again.
                    return Absent(str(error), "" if error.silent else _NO_LEADER)
            return self.probe(context)

        return self.wait_until(context, unsealed, context.target.patience.vault_voters)


def offer(client: VaultClient, sets: Sequence[Sequence[Secret[str]]]) -> bool:
    """Submits unseal keys, set after set, to a pod that is sealed, and says whether it is unsealed then.

    A pod that joins a group knows its keys from the leader only, and takes a wrong one for good: it waits with its
    state locked until the leader agrees, and answers no other unseal before it is started anew (OpenBao 2.7.2,
    `unsealWithRaft`). So a pod is offered nothing before it knows what it asks for, then only sets of so many shares,
    and of each no share more than it takes: another could be the first of a next key.

    Explains what a pod without data says of a cipher (vault issue 25360).
    """
    from meshlab.live.vault import VaultError

    now = client.health()
    if now.initialized and not now.sealed:
        return True
    threshold, asked = client.asks_for()
    if not asked:
        raise VaultError("not-initialised", f"{client.name} has no seal configuration from the leader yet")
    fitting = [shares for shares in sets if len(shares) == asked]
    if not fitting:
        raise VaultError(
            "failed",
            f"{client.name} uses {asked} key shares; no stored key set has that number, so meshlab cannot unseal it",
        )
    try:
        for number, shares in enumerate(fitting, 1):
            client.forget_keys()
            try:
                return client.unseal(shares[:threshold])
            except VaultError as error:
                if error.kind != "invalid" or number == len(fitting):
                    raise
    except VaultError as error:
        if error.kind == "unknown-outcome":
            raise VaultError("unknown-outcome", f"{error}; {_STUCK}") from None
        if error.kind != "failed" or client.health().initialized:
            raise
        raise VaultError("failed", f"{error}; no data received from the leader: {_DEAF}") from None
    return False


class Restart(WaitsOnVault):
    """Starts one pod anew, on the same volume; it comes back sealed where people have the keys."""

    name = "vault.restart"
    repeatable = True

    def rights(self) -> set[Right]:
        return super().rights() | on_kubernetes("get delete", "pods", manifests.NAMESPACE, self.pods[0])

    def probe(self, context: Context) -> Probe:
        return Absent()  # it is for what the pod reads as it starts

    def perform(self, context: Context) -> Result:
        pod = self.pods[0]
        api = context.connections.kubernetes

        def uid() -> str:
            with kubernetes_errors(self.step.title):
                there = api.find("v1", "Pod", pod, manifests.NAMESPACE)
            return str(there["metadata"]["uid"]) if there is not None else ""

        before = uid()
        with kubernetes_errors(self.step.title):
            api.delete("v1", "Pod", pod, manifests.NAMESPACE)

        def back() -> Probe:
            if uid() in ("", before):
                return Absent(f"{pod} has not restarted yet")
            return Found({"code": health(context, pod).code})

        return self.wait_until(context, lambda: patiently(back), context.target.patience.pods_running)


class Leads(OnVault, Waiting):
    """One of the pods leads: Vault answers."""

    name = "vault.leads"
    patience = "vault_voters"

    def look(self, context: Context) -> Probe:
        with active(context, self.pods):
            return Found()


class Voters(WaitsOnVault, Waiting):
    """Autopilot has promoted every pod to a voter: before that, losing the leader loses the quorum for good."""

    name = "vault.voters"
    patience = "vault_voters"

    def rights(self) -> set[Right]:
        return super().rights() | SEEING_VOTERS

    def look(self, context: Context) -> Probe:
        pods = self.pods
        state = autopilot(context, pods)
        waiting = [server.node for server in state.servers if server.status not in ("leader", "voter")]
        if len(state.voters) < len(pods):
            return Absent(
                f"{len(state.voters)} of {len(pods)} Vault pods are voters"
                + (f"; waiting for {', '.join(waiting)}" if waiting else "")
            )
        if not state.healthy:
            return Absent("Vault autopilot is not reporting healthy yet")
        return Found({"voters": list(state.voters), "failure_tolerance": state.failure_tolerance})


def autopilot(context: Context, pods: list[str]) -> Autopilot:
    """Gives autopilot's view, asked of the active pod."""
    with active(context, pods) as client, vault_errors("reading Vault autopilot state"):
        return client.autopilot()


OPERATIONS = (Storage, Listening, Init, Unseal, Restart, Leads, Voters)
