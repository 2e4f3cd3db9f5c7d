"""Core Vault operations: reach the active pod, unseal and restart pods, and wait for a leader and voters."""

from __future__ import annotations

import time
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, replace

from meshlab.live.kubernetes import KubernetesError
from meshlab.live.secret import Secret
from meshlab.live.vault import Autopilot, Health, VaultClient, VaultError, VaultForbidden
from meshlab.provision.manifests import vault as manifests
from meshlab.provision.plan.declaration import Declaration
from meshlab.provision.plan.destruction import Destroys
from meshlab.provision.plan.outcome import (
    Absent,
    Found,
    Probe,
    Reaction,
    Result,
    StepFailed,
    Unreachable,
)
from meshlab.provision.plan.traits import Trait
from meshlab.provision.state.records import COMPLETION_KINDS
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.exported import Export
from meshlab.provision.systems.interface import Operation, WaitOperation
from meshlab.provision.systems.kubernetes.calls import is_transient_status, translate_kubernetes_errors
from meshlab.provision.systems.kubernetes.pod_failures import Pod, PodWatchingOperation
from meshlab.provision.systems.permissions import (
    Permission,
    allow_kubernetes,
    allow_pod_streams,
    allow_vault,
)
from meshlab.provision.systems.vault import keys

UNFINISHED_MIGRATION_MESSAGE = (
    "a Vault seal migration is unfinished: complete it with `meshlab apply --migrate-seal`"
)
SYSTEMS_CALLED = ("kubernetes", "vault")
"""Individual Vault pods are reached through Kubernetes."""
AUTO_UNSEAL_WAIT_S = 15.0
"""Three of a server's attempts to unseal itself, which it repeats every 5 s."""
_STUCK_POD_HINT = "a pod that received a wrong unseal key while joining hangs until it is restarted"
_CONNECTIVITY_HINT = "check that Vault has a leader and that this pod can reach its port 8201"
_NO_LEADER_HINT = (
    "Check that Vault has a leader and that this pod can reach its port 8201;"
    " if quorum is lost for good, run `meshlab apply --recover vault`"
)


class RequestDenied(StepFailed):
    """Vault denied a request. `connect_to_active` turns this into `TokenRejected` if it chose the token."""


@contextmanager
def translate_vault_errors(activity: str) -> Iterator[None]:
    """Convert Vault and port-forward errors into a `StepFailed` with the appropriate reaction."""
    reactions: dict[str, Reaction] = {
        "unreachable": "retry",
        "sealed": "retry",
        "not-initialised": "retry",
        "failed": "retry",
        "unknown-outcome": "unknown",
    }
    try:
        yield
    except VaultForbidden as error:
        raise RequestDenied(f"{activity}: {error}") from None
    except VaultError as error:
        unreachable = error.kind == "unreachable"
        raise StepFailed(
            f"{activity}: {error}", reactions.get(error.kind, "stop"), unresponsive=unreachable
        ) from None
    except KubernetesError as error:
        raise StepFailed(
            f"{activity}: {error}", "retry", unresponsive=is_transient_status(error.status)
        ) from None


def fetch_health(context: OperationContext, pod: str) -> Health:
    """Return a pod's health. Raise a retryable `StepFailed` if it does not respond."""

    def fetch() -> Health:
        with translate_vault_errors(f"checking {pod}"), context.connections.vault(pod) as client:
            return client.health()

    return context.get_cached(f"health of {pod}", fetch)


@contextmanager
def connect_to_active(
    context: OperationContext, pods: list[str], token: Secret[str] | None = None
) -> Iterator[VaultClient]:
    """Yield a client for the active pod, using `token` or else the target's token.

    Raises
    ------
    StepFailed
        No reachable pod is active.
    TokenRejected
        Vault denies the target's token.
    """
    is_target_token = token is None
    if token is None:
        token = keys.get_token(context.target, context.secret_store)
    pod = _find_active_pod(context, pods)
    activity = f"calling {pod}"
    try:
        with translate_vault_errors(activity), context.connections.vault(pod, token) as client:
            yield client
    except RequestDenied as error:
        if not is_target_token:
            raise
        with translate_vault_errors(activity), context.connections.vault(pod, token) as client:
            advice = keys.describe_rejection(context.target, is_valid=client.has_valid_token())
        raise keys.TokenRejected(f"{error}: {advice}") from None


def _find_active_pod(context: OperationContext, pods: list[str]) -> str:
    any_unreachable = False
    for pod in pods:
        try:
            if fetch_health(context, pod).active:
                return pod
        except StepFailed as error:
            any_unreachable = any_unreachable or error.unresponsive
    if any_unreachable:
        raise StepFailed("no reachable Vault pod is active", "retry", unresponsive=True)
    raise StepFailed("no Vault pod is active", "retry")


def allow_port_forward(pods: Iterable[str]) -> set[Permission]:
    """Return the Kubernetes permissions needed to connect to these pods."""
    return allow_pod_streams("portforward", manifests.NAMESPACE, pods)


READ_AUTOPILOT_PERMISSIONS = frozenset(allow_vault("read", "sys/storage/raft/autopilot/state"))
READ_AUDIT_PERMISSIONS = frozenset(allow_vault("read sudo", "sys/audit"))


@dataclass(kw_only=True)
class VaultOperation(Operation):
    """An operation on some of Vault's pods."""

    systems = SYSTEMS_CALLED

    pods: list[str]

    def permissions(self) -> set[Permission]:
        return allow_port_forward(self.pods)


@dataclass(kw_only=True)
class WaitsOnVault(PodWatchingOperation, VaultOperation):
    """An operation whose waits stop early if one of its pods keeps failing."""

    namespace = manifests.NAMESPACE

    def watches(self, pod: Pod) -> bool:
        return pod["metadata"]["name"] in self.pods


@dataclass(kw_only=True)
class WaitForVaultListening(WaitsOnVault, WaitOperation):
    """Wait until every Vault pod responds, sealed or not."""

    name = "vault.listening"
    timeout_name = "pods_running"

    def check(self, context: OperationContext) -> Probe:
        context.require_present(*self.step.reads)
        codes = {pod: fetch_health(context, pod).code for pod in self.pods}
        return Found.with_details(codes=codes)


@dataclass(kw_only=True)
class UnsealVault(WaitsOnVault):
    """Unseal one pod with the stored key shares.

    With auto-unseal, wait first. A server that an operator sealed does not unseal itself, and needs the recovery keys.
    """

    name = "vault.unseal"
    traits = Trait.RUNS_WITHOUT_STATE
    repeatable = True
    destroys = Destroys.NOTHING

    def export(self, export: Export) -> None:
        """Add nothing: `InitializeVault` knows whether the pods unseal themselves."""

    def probe(self, context: OperationContext) -> Probe:
        context.require_present(*self.step.reads)
        try:
            status = fetch_health(context, self.pods[0])
        except StepFailed as error:
            return Unreachable(str(error)) if error.unresponsive else Absent(str(error))
        if status.initialized and not status.sealed:
            return Found.with_details(pod=self.pods[0])
        return (
            Absent("sealed")
            if status.initialized
            else Absent("the pod has not joined Raft yet", _NO_LEADER_HINT)
        )

    def perform(self, context: OperationContext) -> Result:
        pod = self.pods[0]
        share_sets = keys.list_unseal_shares(context.secret_store)
        auto_unseal_deadline = time.monotonic() + AUTO_UNSEAL_WAIT_S

        voters = _list_recorded_voters(context) if "vault/init" in self.step.needs else []

        def try_unseal() -> Probe:
            _refuse_lost_quorum(context, voters)
            try:
                with translate_vault_errors(self.step.title), context.connections.vault(pod) as client:
                    if share_sets:
                        submit_unseal_keys(client, share_sets)
                    elif time.monotonic() >= auto_unseal_deadline and client.health().initialized:
                        submit_unseal_keys(client, [keys.get_current_keys(context.secret_store).shares])
            except StepFailed as error:
                # A pod rejects keys until it has learned of the init from the leader, so retry.
                return Absent(str(error), "" if error.unresponsive else _NO_LEADER_HINT)
            return self.probe(context)

        return self.wait_until(context, try_unseal, context.target.timeouts.vault_voters)


def _list_recorded_voters(context: OperationContext) -> list[str]:
    """Return the pods that were voters when a run last checked; none during the first bring-up."""
    for row in reversed(context.ownership.current_rows):
        if row.step == "vault/voters" and row.kind in COMPLETION_KINDS:
            return list(row.data.get("voters", ()))
    return []


def _refuse_lost_quorum(context: OperationContext, voters: Sequence[str]) -> None:
    """Raise `StepFailed` if Vault has no leader, and too few of its voters have data to elect one."""
    try:
        reports = {pod: fetch_health(context, pod) for pod in voters}
    except StepFailed:  # An unreachable pod may have data.
        return
    empty = [pod for pod, report in reports.items() if not report.initialized]
    if empty and 2 * len(empty) >= len(voters) and not any(report.active for report in reports.values()):
        raise StepFailed(
            f"Vault cannot elect a leader, because the data of {', '.join(empty)} is lost: run `meshlab apply"
            " --recover vault`, then repeat this command",
            "needs-you",
        )


def submit_unseal_keys(client: VaultClient, share_sets: Sequence[Sequence[Secret[str]]]) -> bool:
    """Try each set of shares on a sealed pod, and return whether it ends up unsealed.

    A joining pod cannot check a key itself. Given a wrong one, it holds its state lock while waiting for the
    leader, and ignores further unseal requests until restarted (OpenBao 2.7.2, `unsealWithRaft`). So nothing is
    sent before the pod has its seal configuration, and only sets with the matching number of shares are tried.
    No more than the threshold is sent, because an extra share could start another attempt.

    A hint is added to the misleading cipher error of a pod without data (vault issue 25360).
    """
    status = client.health()
    if status.initialized and not status.sealed:
        return True
    threshold, share_count = client.read_key_threshold()
    if not share_count:
        raise VaultError("not-initialised", f"{client.name} has no seal configuration from the leader yet")
    candidates = [shares for shares in share_sets if len(shares) == share_count]
    if not candidates:
        raise VaultError(
            "failed",
            f"{client.name} uses {share_count} key shares; no stored key set has that number,"
            " so meshlab cannot unseal it",
        )
    try:
        for number, shares in enumerate(candidates, 1):
            client.reset_unseal()
            try:
                return client.unseal(shares[:threshold])
            except VaultError as error:
                if error.kind != "invalid" or number == len(candidates):
                    raise
    except VaultError as error:
        if error.kind == "unknown-outcome":
            raise VaultError("unknown-outcome", f"{error}; {_STUCK_POD_HINT}") from None
        if error.kind != "failed" or client.health().initialized:
            raise
        raise VaultError(
            "failed", f"{error}; no data received from the leader: {_CONNECTIVITY_HINT}"
        ) from None
    return False


@dataclass(kw_only=True)
class RestartVaultPod(WaitsOnVault):
    """Restart one pod on the same volume. With Shamir keys it comes back sealed."""

    name = "vault.restart"
    repeatable = True
    destroys = Destroys.POD_SCRATCH

    def declare(self) -> Declaration:
        return replace(super().declare(), restarts=tuple(self.pods))

    def permissions(self) -> set[Permission]:
        return super().permissions() | allow_kubernetes(
            "get delete", "pods", manifests.NAMESPACE, self.pods[0]
        )

    def probe(self, context: OperationContext) -> Probe:
        return Absent()  # always restart, so that the pod rereads its startup files

    def perform(self, context: OperationContext) -> Result:
        pod = self.pods[0]
        api = context.connections.kubernetes

        def get_uid() -> str:
            with translate_kubernetes_errors(self.step.title):
                live_pod = api.find("v1", "Pod", pod, manifests.NAMESPACE)
            return str(live_pod["metadata"]["uid"]) if live_pod is not None else ""

        old_uid = get_uid()
        with translate_kubernetes_errors(self.step.title):
            api.delete("v1", "Pod", pod, manifests.NAMESPACE)

        def check_restarted() -> Probe:
            if get_uid() in ("", old_uid):
                return Absent(f"{pod} has not restarted yet")
            return Found.with_details(code=fetch_health(context, pod).code)

        return self.poll(context, check_restarted, context.target.timeouts.pods_running)


@dataclass(kw_only=True)
class WaitForVaultLeader(VaultOperation, WaitOperation):
    """Wait until one of the pods is active."""

    name = "vault.leads"
    timeout_name = "vault_voters"

    def check(self, context: OperationContext) -> Probe:
        with connect_to_active(context, self.pods):
            return Found()


@dataclass(kw_only=True)
class WaitForVaultVoters(WaitsOnVault, WaitOperation):
    """Wait until autopilot has made every pod a voter. Until then, losing the leader loses quorum permanently."""

    name = "vault.voters"
    timeout_name = "vault_voters"

    def permissions(self) -> set[Permission]:
        return super().permissions() | READ_AUTOPILOT_PERMISSIONS

    def select_token(self, context: OperationContext) -> Secret[str] | None:
        """Return the token to use; None for the target's."""
        return None

    def check(self, context: OperationContext) -> Probe:
        pods = self.pods
        state = fetch_autopilot_state(context, pods, self.select_token(context))
        non_voters = [server.node for server in state.servers if server.status not in ("leader", "voter")]
        if len(state.voters) < len(pods):
            return Absent(
                f"{len(state.voters)} of {len(pods)} Vault pods are voters"
                + (f"; waiting for {', '.join(non_voters)}" if non_voters else "")
            )
        if not state.healthy:
            return Absent("Vault autopilot is not reporting healthy yet")
        return Found.with_details(voters=list(state.voters), failure_tolerance=state.failure_tolerance)


def fetch_autopilot_state(
    context: OperationContext, pods: list[str], token: Secret[str] | None = None
) -> Autopilot:
    """Return the autopilot state from the active pod, using `token` or else the target's token."""
    with (
        connect_to_active(context, pods, token) as client,
        translate_vault_errors("reading Vault autopilot state"),
    ):
        return client.autopilot()
