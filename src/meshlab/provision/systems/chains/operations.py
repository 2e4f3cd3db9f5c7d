"""Wait for a chain replica: until it answers RPC calls, or until it follows the head of its chain."""

import math
import time
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, replace

from meshlab.base.errors import LiveError
from meshlab.base.units import humanize_duration
from meshlab.live.chains import ChainHead, read_head
from meshlab.live.initial_data import ArchiveDownload, read_download
from meshlab.model.chains.replicas import NAMESPACE
from meshlab.provision.plan.declaration import Declaration
from meshlab.provision.plan.outcome import Absent, Found, Probe, Result, StepFailed
from meshlab.provision.plan.settings import setting
from meshlab.provision.systems.chains.deployed import read_chains
from meshlab.provision.systems.chains.head_watch import HeadWatch
from meshlab.provision.systems.chains.pods import POD_STATUS_PERMISSIONS, PROXY_PERMISSIONS, find_pod_problems
from meshlab.provision.systems.chains.running import READ_PERMISSIONS
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.interface import WaitOperation
from meshlab.provision.systems.kubernetes.calls import translate_kubernetes_errors
from meshlab.provision.systems.kubernetes.pod_failures import Pod, PodWatchingOperation
from meshlab.provision.systems.kubernetes.waits import get_pod_phase, list_pod_machines
from meshlab.provision.systems.permissions import Permission
from meshlab.provision.systems.results import ReadinessResult
from meshlab.provision.systems.retries import tolerate_transient_errors

_PROGRESS_INTERVAL_POLLS = 12
"""Each progress message is a journal row, so a wait of weeks reports only once a minute."""
_DOWNLOADING = Result(message="downloading")


@dataclass(kw_only=True)
class WaitForChainRpc(PodWatchingOperation, WaitOperation):
    """Wait until a chain node serves RPC on its assigned worker. It does not have to be in sync.

    The download of `initial-data` does not count towards any timeout.

    Attributes
    ----------
    pods
        The machine of each pod, by name. Without it, `role` and `machine` name a replica that may not be deployed.
    rollback
        For a change to a running chain, the advice that is added to the message of a failure.
    grace_s
        How long the pod that is replaced may take to stop.
    baseline_step
        The step that recorded whether the replica was Ready before a reboot.
    """

    name = "chains.serves"
    timeout_name = "chains_ready"
    """The name of the target's timeout that limits this wait."""
    namespace = NAMESPACE
    systems = ("kubernetes",)

    pods: dict[str, str] | None = None
    role: str = ""
    machine: str = ""
    rollback: str = ""
    grace_s: int | None = None
    baseline_step: str = setting(key="baseline", default="")

    def list_machines(self) -> tuple[str, ...]:
        return (self.machine,) if self.machine else list_pod_machines(self.pods or {})

    def declare(self) -> Declaration:
        return replace(super().declare(), rollback=self.rollback)

    def permissions(self) -> set[Permission]:
        return super().permissions() | POD_STATUS_PERMISSIONS | READ_PERMISSIONS

    def watches(self, pod: Pod) -> bool:
        if self.pods is not None:
            return pod["metadata"]["name"] in self.pods
        return bool(pod["spec"].get("nodeName") == self.machine)

    def _find_placement(self, context: OperationContext) -> dict[str, str]:
        if self.pods is not None:
            return dict(self.pods)
        replica = read_chains(context).find(self.role, self.machine)
        return {replica.pod_name: replica.machine} if replica and replica.is_started else {}

    def check(self, context: OperationContext) -> Probe:
        if not (placement := self._find_placement(context)):
            return Found(Result(message="not awaited: the machine runs no such replica yet"))
        baseline = context.get_result(self.baseline_step).read_as(ReadinessResult).baseline
        workloads = {f"StatefulSet/{NAMESPACE}/{pod.removesuffix('-0')}" for pod in placement}
        if baseline and workloads <= set(baseline["degraded"]):
            return Found(Result(message="not awaited: the chain node was not Ready before the reboot"))
        with translate_kubernetes_errors(self.step.title):
            problems = list(
                filter(None, find_pod_problems(context.connections.kubernetes, placement).values())
            )
        hint = (
            f"`kubectl -n {NAMESPACE} describe pods` shows why, such as a missing folder for a local volume"
            if any("Pending" in problem for problem in problems)
            else ""
        )
        return Absent("; ".join(problems), hint) if problems else Found.with_details(places=placement)

    def perform(self, context: OperationContext) -> Result:
        if not self.rollback:
            return self._wait_through_downloads(context)
        try:
            timeout_s = context.target.timeouts.pods_running + (self.grace_s or 0)
            self.wait_until(context, lambda: self._check_started(context), timeout_s)
            return self._wait_through_downloads(context)
        except StepFailed as error:
            if not context.stop.is_set():
                error.args = (f"{error}\n{self.rollback}",)
            raise

    def _check_started(self, context: OperationContext) -> Probe:
        """A Pending pod is not syncing, so it does not get the long timeout."""

        def check() -> Probe:
            replica = read_chains(context).find(self.role, self.machine)
            pod = replica.pod if replica else None
            if pod and get_pod_phase(pod) == "Running" and "deletionTimestamp" not in pod["metadata"]:
                return Found()
            return self.check(context)

        return tolerate_transient_errors(check)

    def _wait(self, context: OperationContext) -> Result:
        return super().perform(context)

    def wait_until(self, context: OperationContext, check: Callable[[], Probe], deadline_s: float) -> Result:
        """Wait for the state, but return `_DOWNLOADING` as soon as the pod downloads its initial data."""

        def check_or_find_download() -> Probe:
            probe = check()
            with suppress(LiveError):
                if not isinstance(probe, Found) and self._find_download(context):
                    return Found(_DOWNLOADING)
            return probe

        return super().wait_until(context, check_or_find_download, deadline_s)

    def _find_download(self, context: OperationContext) -> tuple[str, ArchiveDownload] | None:
        api = context.connections.kubernetes
        for pod in filter(self.watches, api.list("v1", "Pod", NAMESPACE)):
            if "deletionTimestamp" not in pod["metadata"] and (download := read_download(api, pod)):
                return pod["metadata"]["name"], download
        return None

    def _wait_through_downloads(self, context: OperationContext) -> Result:
        while (result := self._wait(context)) is _DOWNLOADING:
            self._follow_download(context)
        return result

    def _follow_download(self, context: OperationContext) -> None:
        """Wait for as long as the download makes progress."""
        last_state, progressed_at = None, time.monotonic()

        def sample() -> Probe:
            nonlocal last_state, progressed_at
            with translate_kubernetes_errors(self.step.title):
                if (found := self._find_download(context)) is None:
                    return Found()
            pod, download = found
            status = f"{pod}: {download.describe()}"
            if download.is_rejected:
                raise StepFailed(f"{self.step.title}: {status}", "needs-you")
            if download.downloaded_bytes and (download.downloaded_bytes, download.problem) != last_state:
                last_state, progressed_at = (download.downloaded_bytes, download.problem), time.monotonic()
            return Absent(status)

        def check_progress() -> Probe:
            return self._require_progress(context, tolerate_transient_errors(sample), progressed_at)

        super().wait_until(context, check_progress, math.inf)

    def _require_progress(self, context: OperationContext, probe: Probe, progressed_at: float) -> Probe:
        """Return the probe, unless it is not the last and the latest progress was too long ago."""
        limit_s = context.target.timeouts.chains_ready
        if not isinstance(probe, Found) and time.monotonic() - progressed_at > limit_s:
            idle = humanize_duration(limit_s)
            raise StepFailed(f"{self.step.title}: no progress for {idle}; last status: {probe.reason}")
        return probe


@dataclass(kw_only=True)
class WaitForChainHead(WaitForChainRpc):
    """Wait until a replica runs its current pod template, is Ready, and imports new blocks.

    Readiness alone is not enough: a client that restarts quickly is Ready on the head that it had before, even if it
    can no longer follow the chain. The wait has no limit while the replica makes progress.
    """

    name = "chains.at-head"

    settle_s: float
    """How long the replica must stay Ready."""

    def permissions(self) -> set[Permission]:
        return super().permissions() | PROXY_PERMISSIONS

    def _wait(self, context: OperationContext) -> Result:
        role, timeouts = self.role, context.target.timeouts
        watch = HeadWatch(role, self.settle_s, time.monotonic())
        status, report_at = Absent(), 0.0

        def sample() -> Probe:
            nonlocal status, report_at
            probe = self.check(context)
            replica = read_chains(context).find(role, self.machine)
            now = time.monotonic()
            if not isinstance(probe, Found) or replica is None:
                watch.record(ChainHead(), now, is_ready=False)
                return Absent(probe.reason)
            head = read_head(context.connections.kubernetes, role, replica.pod_name)
            if watch.record(head, now, is_ready=replica.is_settled):
                return Found(Result(message=watch.describe()))
            if now >= report_at:
                status = Absent(watch.describe())
                report_at = now + _PROGRESS_INTERVAL_POLLS * timeouts.poll
            return status

        def check_progress() -> Probe:
            return self._require_progress(context, tolerate_transient_errors(sample), watch.progressed_at)

        return self.wait_until(context, check_progress, math.inf)
