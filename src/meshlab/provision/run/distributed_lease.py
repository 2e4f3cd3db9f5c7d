"""A lease that lets only one computer at a time change a cluster. See `lease_backends` for its storage.

A workspace's lock excludes only local runners. This lease follows Kubernetes leader election (client-go v0.36,
tools/leaderelection): the holder keeps renewing it, and a contender takes over after seeing it unchanged for
the lease duration. Clocks are never compared. The lease also records the state's latest revision, and is
refused to a copy that is behind it.

A lease has the shape of a Kubernetes Lease object. Its holder is ``OPERATOR/ID``, which identifies a workspace: one
local copy of the cluster's state.
"""

import threading
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from datetime import UTC, datetime
from typing import Any, Literal, NamedTuple

from meshlab.base.units import humanize_duration
from meshlab.model import LiveError, MeshlabError
from meshlab.provision.run.lease_backends import PLAN_ANNOTATION, LeaseBackend, LeaseForbidden
from meshlab.provision.run.staleness import LocalCopy
from meshlab.provision.state.journal import Fenced, JournalError
from meshlab.provision.state.lease import Busy
from meshlab.provision.state.revision import make_identity
from meshlab.provision.state.secret_store import SecretStoreError
from meshlab.provision.state.workspace import Workspace

LEASE_S = 15.0
LeaseOwnership = Literal["ours", "another's", "unknown"]


class _Observation(NamedTuple):
    """The `resourceVersion` of another holder's lease, and the `clock` time when it was first seen."""

    version: Any
    seen_at: float


class _Instant(NamedTuple):
    """A time by `clock` and by the wall clock. Only the latter advances while the computer sleeps."""

    monotonic: float
    wall: float


def describe_lease(lease: dict[str, Any]) -> str:
    """Describe the lease's holder and plan, or return "" if it is free."""
    if not _get_holder(lease):
        return ""
    # The first 19 characters are the timestamp without fractional seconds.
    return f"{_describe_activity(lease)}; lease last renewed at {lease['spec']['renewTime'][:19]}Z"


def describe_other_holder(backends: Sequence[LeaseBackend], workspace: Workspace) -> str:
    """Describe the first lease that another workspace holds, or return "" if there is none."""
    for lease in _read_leases(backends):
        if get_other_holder(lease, workspace):
            return describe_lease(lease)
    return ""


def follow_lease(
    backends: Sequence[LeaseBackend],
    *,
    clock: Callable[[], float] = time.monotonic,
    pause: Callable[[float], object] = time.sleep,
) -> Iterator[str]:
    """Yield the holder's status on each change until the lease is released. Reads only.

    Raises
    ------
    LiveError
        The lease is no longer renewed or cannot be read, so the run's outcome is unknown.
    """
    last_status = ""
    last_renewal = None
    renewal_seen_at = clock()
    while True:
        leases = list(_read_leases(backends))
        active_lease = next(filter(_get_holder, leases), None)
        if active_lease is None and leases:
            if last_status:
                latest_lease = max(
                    leases, key=lambda lease: str((lease.get("spec") or {}).get("renewTime", ""))
                )
                yield f"no run is active; last status: {_get_plan_status(latest_lease) or 'none'}"
            return
        if active_lease is not None and active_lease["spec"]["renewTime"] != last_renewal:
            last_renewal = active_lease["spec"]["renewTime"]
            renewal_seen_at = clock()
            if _describe_activity(active_lease) != last_status:
                last_status = _describe_activity(active_lease)
                yield last_status
        elif clock() - renewal_seen_at > LEASE_S:
            problem = (
                "the meshlab runner has not renewed its lease"
                if leases
                else "the run's lease has been unreadable"
            )
            raise LiveError(
                f"{problem} for {humanize_duration(LEASE_S)}: the state of the run is unknown. Check whether the"
                " `meshlab apply` that started it is still running, and that the cluster is reachable"
            )
        pause(1.0)


def _read_leases(backends: Sequence[LeaseBackend]) -> Iterator[dict[str, Any]]:
    for backend in backends:
        with suppress(MeshlabError):
            yield backend.read()


def _get_plan_status(lease: dict[str, Any]) -> str:
    return str(lease["metadata"].get("annotations", {}).get(PLAN_ANNOTATION, ""))


def _describe_activity(lease: dict[str, Any]) -> str:
    operator, _, _ = _get_holder(lease).rpartition("/")
    return f"{operator} is running a plan on this cluster: {_get_plan_status(lease)}"


def _get_holder(lease: dict[str, Any]) -> str:
    return str((lease.get("spec") or {}).get("holderIdentity") or "")


def get_other_holder(lease: dict[str, Any], workspace: Workspace) -> str:
    """Return the operator who holds the lease from another workspace, or ""."""
    holder = _get_holder(lease)
    if holder == make_identity(workspace):
        return ""
    operator, _, _ = holder.rpartition("/")
    return operator or holder


class DistributedLease:
    """This workspace's exclusive permission to change a cluster during a `with` block.

    Parameters
    ----------
    describe_progress
        Returns the status text that other operators see.
    get_copy
        Returns the revision to compare with the lease's, and to record in it.
    required
        Whether an unreachable backend stops every request of the run. For the cluster's own leases,
        `lease_requirement` decides for each step instead, because a bring-up or a recovery has to work without them.
    """

    def __init__(
        self,
        backend: LeaseBackend,
        workspace: Workspace,
        describe_progress: Callable[[], str],
        *,
        lease_s: float = LEASE_S,
        clock: Callable[[], float] = time.monotonic,
        get_copy: Callable[[], LocalCopy] = LocalCopy,
        required: bool = False,
    ) -> None:
        self._get_copy = get_copy
        self._required = required
        self.backend = backend
        self._describe_progress = describe_progress
        self._lease_s = lease_s
        self._clock = clock
        self._identity = make_identity(workspace)
        self._last_observed = _Observation(version=None, seen_at=0.0)
        self.acquired = False
        """Whether this object has ever held the lease."""
        self._renewed_at = _Instant(0.0, 0.0)
        """When the last successful write began."""
        self.error: MeshlabError | None = None
        """The backend's last failure."""
        self._lag = ""
        """Why this copy of the state is behind the lease's revision."""
        self._lock = threading.Lock()
        self._wake_event = threading.Event()
        self._stop_event = threading.Event()
        self._renewal_thread: threading.Thread | None = None
        self.other_holder = ""
        """A description of the other active holder, or "" if there is none."""

    def __enter__(self) -> DistributedLease:
        """Acquire the lease. If it has a holder, wait until that holder renews it or it expires.

        Raises
        ------
        Busy
            Another run is active, access to the lease is denied, or this copy of the state is behind.
        JournalError
            A required lease is unreachable.
        """
        while self.try_acquire_or_renew() == "another's":
            if self._lag:
                raise Busy(self._lag)
            if self.other_holder:
                raise Busy(
                    f"{self.other_holder}. Only they can pause or stop it."
                    " Follow its progress with `meshlab status --follow`"
                )
            self._stop_event.wait(self._lease_s / 10)
        if isinstance(self.error, LeaseForbidden):
            raise Busy(f"cannot check whether another run is active on this cluster: {self.error}")
        if self._required and not self.acquired:
            raise JournalError(str(self.error))
        self._renewal_thread = threading.Thread(target=self._renew, name="turn", daemon=True)
        self._renewal_thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._stop_event.set()
        self._wake_event.set()
        if self._renewal_thread is not None:
            self._renewal_thread.join()
        lease = self._read()
        if lease is None or self._get_copy().describe_lag(self._get_copy().get_recorded(lease)):
            return
        # A lease that became reachable only at the end of the run must still get the revision.
        if _get_holder(lease) == self._identity or (self._get_copy().annotations and not _get_holder(lease)):
            self._write(lease, holder="")

    @property
    def is_configured(self) -> bool:
        """False for the Lease of a cluster that has no kubeconfig."""
        return self.acquired or not isinstance(self.error, SecretStoreError)

    @property
    def is_unreachable(self) -> bool:
        """Whether the backend is configured, and has never granted the lease."""
        return self.is_configured and not self.acquired

    def is_held(self) -> bool:
        """Return whether the lease is ours. It is renewed first, unless that has happened recently."""
        is_fresh = self.acquired and self._get_age_s() <= self._lease_s / 2
        return is_fresh or self.try_acquire_or_renew() == "ours"

    def renew_soon(self) -> None:
        """Record a new revision without waiting for the next renewal."""
        self._wake_event.set()

    def ensure_held(self) -> None:
        """Raise `Fenced` after a takeover, or `JournalError` if a required lease may expire and cannot be renewed."""
        while self._required and not self.other_holder and self._get_age_s() > self._lease_s / 2:
            if self.try_acquire_or_renew() == "unknown":
                raise self.error if isinstance(self.error, JournalError) else JournalError(str(self.error))
        if self._lag:
            raise Fenced(self._lag)
        if self.other_holder:
            raise Fenced(f"{self.other_holder}: this runner is stopping")

    def _get_age_s(self) -> float:
        return max(self._clock() - self._renewed_at.monotonic, time.time() - self._renewed_at.wall)

    def try_acquire_or_renew(self) -> LeaseOwnership:
        """Write the lease if it is ours, free or expired, and return who holds it."""
        with self._lock:
            started_at = _Instant(self._clock(), time.time())
            ownership = self._try_acquire_or_renew()
            if ownership == "ours":
                self.acquired = True
                self._renewed_at = started_at
            return ownership

    def _try_acquire_or_renew(self) -> LeaseOwnership:
        lease = self._read()
        if lease is None:
            return "unknown"
        if _get_holder(lease) not in ("", self._identity):
            version = lease["metadata"]["resourceVersion"]
            if version != self._last_observed.version:
                if self.acquired or self._last_observed.version:  # The other holder took over or renewed.
                    self.other_holder = describe_lease(lease)
                self._last_observed = _Observation(version, self._clock())
                return "another's"
            if self._clock() - self._last_observed.seen_at < self._lease_s:
                return "another's"
        if self._required and self.acquired and _get_holder(lease) != self._identity:
            self.other_holder = "another run has taken over this cluster"
            return "another's"
        copy = self._get_copy()
        self._lag = copy.describe_lag(copy.get_recorded(lease))
        return "another's" if self._lag else self._write(lease, self._identity)

    def _read(self) -> dict[str, Any] | None:
        """Return the lease, or None if it cannot be read."""
        try:
            return self.backend.read()
        except MeshlabError as error:
            self.error = error
            return None

    def _write(self, lease: dict[str, Any], holder: str) -> LeaseOwnership:
        """Write the lease unless it has changed since it was read."""
        now = datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%S.%fZ")
        previous = lease.get("spec") or {}
        holder_changed = previous.get("holderIdentity") != holder
        spec = {
            "holderIdentity": holder,
            "leaseDurationSeconds": int(self._lease_s) or 1,
            "acquireTime": now if holder_changed else previous.get("acquireTime", now),
            "renewTime": now,
            "leaseTransitions": int(previous.get("leaseTransitions", 0)) + holder_changed,
        }
        annotations = {
            **lease["metadata"].get("annotations", {}),
            **self._get_copy().annotations,
            PLAN_ANNOTATION: self._describe_progress(),
        }
        metadata = lease["metadata"] | {"annotations": annotations}
        try:
            written = self.backend.write({**lease, "metadata": metadata, "spec": spec})
        except MeshlabError as error:
            self.error = error
            return "unknown"
        return "ours" if written else "another's"

    def _renew(self) -> None:
        while not (self.other_holder or self._lag):
            self._wake_event.wait(self._lease_s / 3)
            self._wake_event.clear()
            if self._stop_event.is_set():
                return
            self.try_acquire_or_renew()
