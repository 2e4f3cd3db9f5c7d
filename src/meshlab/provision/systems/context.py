"""The context passed to every operation: target, secrets, connections and the results of earlier steps."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING, Any

from meshlab.base.single_flight import SingleFlightCache
from meshlab.base.units import humanize_duration
from meshlab.live.target import Target
from meshlab.model import Topology
from meshlab.provision.plan.key_recipient import KeyRecipient
from meshlab.provision.plan.outcome import (
    Absent,
    Found,
    MissingPrerequisiteError,
    Probe,
    Result,
    StepFailed,
)
from meshlab.provision.plan.step import Step
from meshlab.provision.state.journal import Journal
from meshlab.provision.state.ownership import Ownership
from meshlab.provision.state.secret_store import SecretStore

if TYPE_CHECKING:
    from meshlab.provision.state.connections import Connections

MAX_DELAY_S = 1800.0
"""How long a wait can be extended: the lifetime of a record in the discovery service."""
REPORT_INTERVAL_S = 30.0
"""A wait that has lasted this long reports at most once per interval, so that hours of it do not flood the journal."""


def _discard_progress(text: str) -> None:
    """Ignore a progress message."""


@dataclass(frozen=True)
class OperationContext:
    """Everything an operation needs at run time.

    Parameters
    ----------
    cluster
        The cluster name, with which all resources are tagged.
    secret_store
        The cluster's encrypted secret store.
    absent
        While a plan is compared with live state: the ids of the steps whose resource is known not to exist.
    token
        The client (idempotency) token of this attempt.
    report_progress
        Reports progress. Messages are written to the journal, so they must not contain secrets.
    query_cache
        While a plan is compared with live state: a cache of query results shared by its steps. Otherwise None.
    topology
        While a plan is compared with live state: the spec, at whose prices the changes are billed.
    explain_delay
        Called when a wait times out. If it names a cause that ends by itself, the timeout starts again.
    probe_model
        Set if the cluster is a model. It takes the place of each step's probe; see `meshlab.provision.modelled`.
    key_recipients, formattable_disks
        In a run: the machines on premises that its approval lets it install, and the data disks that it may format.
    """

    target: Target
    cluster: str
    secret_store: SecretStore
    connections: Connections
    journal: Journal | None = None
    results: Mapping[str, Result] = field(default_factory=dict)
    absent: frozenset[str] = frozenset()
    token: str = ""
    report_progress: Callable[[str], None] = _discard_progress
    stop: threading.Event = field(default_factory=threading.Event)
    """Set to stop the run, which ends any wait."""
    query_cache: SingleFlightCache | None = None
    topology: Topology | None = None
    explain_delay: Callable[[OperationContext], str] | None = None
    probe_model: Callable[[Step, OperationContext], Probe] | None = None
    key_recipients: tuple[KeyRecipient, ...] | None = None
    formattable_disks: Mapping[str, tuple[str, ...]] = field(default_factory=dict)

    @property
    def is_modelled(self) -> bool:
        """Whether `connections` answer from a model. Planning must then contact nothing by other means."""
        return self.probe_model is not None

    @property
    def ownership(self) -> Ownership:
        """The records of the resources that meshlab created or adopted with this journal and secret store."""
        return self.get_cached("ownership", lambda: Ownership(self.secret_store, self.journal))

    def get_cached[T](self, key: str, compute: Callable[[], T]) -> T:
        """Return `compute()`, cached under `key` while a plan is compared with live state."""
        return compute() if self.query_cache is None else self.query_cache.get_or_compute(key, compute)

    def require_result(self, step: str) -> Result:
        """Return the result of an earlier step, or raise `MissingPrerequisiteError` if it has none yet."""
        if step not in self.results:
            raise MissingPrerequisiteError(step)
        return self.results[step]

    def require_present(self, *steps: str) -> None:
        """Raise `MissingPrerequisiteError` if the resource of any of these steps is known to be absent.

        This saves a probe from waiting for a reply that cannot come.
        """
        for step in steps:
            if step in self.absent:
                raise MissingPrerequisiteError(step)

    def get_result(self, step: str) -> Result:
        """Return the result of an earlier step, or an empty one if it has none."""
        return self.results.get(step, Result())

    def find_resource_id(self, step: str) -> str | None:
        """Return the id of the resource that an earlier step has created or found."""
        return self.get_result(step).resource_id or None

    def with_changes(self, **changes: Any) -> OperationContext:
        """Return a copy with the given fields replaced."""
        return replace(self, **changes)

    def wait_until(self, check: Callable[[], Probe], deadline_s: float, description: str) -> Result:
        """Poll `check` until it returns `Found` without differences, reporting each change of status.

        Raises
        ------
        StepFailed
            The wait timed out (the message includes the last status), or the run was stopped.
        """
        deadline = time.monotonic() + deadline_s
        last_extension = deadline + MAX_DELAY_S
        last_reason = ""
        started_at = next_report_at = time.monotonic()
        while True:
            probe = check()
            if isinstance(probe, Found) and not probe.differs:
                return probe.result
            now = time.monotonic()
            if probe.reason and probe.reason != last_reason and now >= next_report_at:
                self.report_progress(probe.reason)
                last_reason = probe.reason
                if now - started_at >= REPORT_INTERVAL_S:
                    next_report_at = now + REPORT_INTERVAL_S
            if (
                deadline <= now < last_extension
                and self.explain_delay
                and (cause := self.explain_delay(self))
            ):
                self.report_progress(f"waiting longer: {cause}")
                deadline = time.monotonic() + deadline_s
            elif now >= deadline:
                hint = f". {probe.hint}" if isinstance(probe, Absent) and probe.hint else ""
                raise StepFailed(
                    f"{description}: timed out after {humanize_duration(deadline_s)};"
                    f" last status: {probe.reason or 'none'}{hint}"
                )
            if self.stop.wait(self.target.timeouts.poll):
                raise StepFailed(f"{description}: the run was stopped while waiting", "retry")
