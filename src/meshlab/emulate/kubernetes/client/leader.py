"""Lease-based leader election for the emulated controller manager and scheduler, modelled on client-go."""

import asyncio
import logging
import random
from collections.abc import Awaitable, Callable
from dataclasses import dataclass

from meshlab.emulate.kubernetes.client.client import KubeClient, KubeError
from meshlab.emulate.kubernetes.objects import meta
from meshlab.emulate.kubernetes.objects.resources import RESOURCES_BY_PATH
from meshlab.emulate.kubernetes.objects.status import Object

log = logging.getLogger(__name__)

LEASES = RESOURCES_BY_PATH[("coordination.k8s.io", "v1", "leases")]
_JITTER = 1.2
"""The largest random extra wait between attempts, as a multiple of `retry_s`."""


@dataclass(frozen=True)
class ElectionTimes:
    """The leader election defaults of kube-controller-manager and kube-scheduler."""

    lease_s: float = 15.0
    renew_deadline_s: float = 10.0
    retry_s: float = 2.0


class LeaderElector:
    """A candidate for a Lease in ``kube-system``.

    Parameters
    ----------
    lead
        Called each time this candidate acquires the lease, and cancelled when it loses the lease.
    """

    def __init__(
        self,
        client: KubeClient,
        name: str,
        identity: str,
        lead: Callable[[], Awaitable[None]],
        times: ElectionTimes | None = None,
    ) -> None:
        self.leading = False
        self._client = client
        self._name = name
        self._identity = identity
        self._lead = lead
        self._times = times or ElectionTimes()
        self._observed_record: tuple[str, str] | None = None
        """The last seen (holder, renew time). The lease expires relative to `_observed_at`, on the local clock."""
        self._observed_at = 0.0

    async def run(self) -> None:
        """Compete for the lease until cancelled."""
        while True:
            await self._acquire()
            log.info("%s became the leader of %s", self._identity, self._name)
            self.leading = True
            leader_task = asyncio.ensure_future(self._lead())
            try:
                await self._renew_until_lost()
            finally:
                self.leading = False
                leader_task.cancel()
                await asyncio.gather(leader_task, return_exceptions=True)
            log.info("%s lost the lease of %s", self._identity, self._name)

    async def _acquire(self) -> None:
        while True:
            if await self._try_acquire_or_renew():
                return
            await asyncio.sleep(self._times.retry_s * (1 + _JITTER * random.random()))

    async def _renew_until_lost(self) -> None:
        loop = asyncio.get_running_loop()
        renewed_at = loop.time()
        while loop.time() - renewed_at < self._times.renew_deadline_s:
            await asyncio.sleep(self._times.retry_s)
            remaining_s = self._times.renew_deadline_s - (loop.time() - renewed_at)
            try:
                async with asyncio.timeout(max(0.1, remaining_s)):
                    if await self._try_acquire_or_renew():
                        renewed_at = loop.time()
            except TimeoutError:
                return

    async def _try_acquire_or_renew(self) -> bool:
        try:
            return await self._acquire_or_renew()
        except KubeError as error:
            log.debug("%s: %s", self._name, error)
            return False

    async def _acquire_or_renew(self) -> bool:
        loop = asyncio.get_running_loop()
        timeout_s = self._times.renew_deadline_s / 2
        try:
            lease = await self._client.get(LEASES, "kube-system", self._name, timeout_s=timeout_s)
        except KubeError as error:
            if error.code != 404:
                raise
            await self._client.create(LEASES, self._build_lease(None), timeout_s=timeout_s)
            return True
        spec = lease.get("spec") or {}
        record = (spec.get("holderIdentity", ""), spec.get("renewTime", ""))
        if record != self._observed_record:
            self._observed_record, self._observed_at = record, loop.time()
        held_by_other = record[0] not in ("", self._identity)
        if held_by_other and loop.time() < self._observed_at + float(spec.get("leaseDurationSeconds", 15)):
            return False
        updated_lease = await self._client.update(LEASES, self._build_lease(lease), timeout_s=timeout_s)
        self._observed_record = (self._identity, updated_lease["spec"]["renewTime"])
        self._observed_at = loop.time()
        return True

    def _build_lease(self, lease: Object | None) -> Object:
        now = meta.now_micro()
        old_spec = (lease or {}).get("spec") or {}
        holder_changed = old_spec.get("holderIdentity") != self._identity
        spec = {
            "holderIdentity": self._identity,
            "leaseDurationSeconds": max(1, round(self._times.lease_s)),
            "acquireTime": now if holder_changed else old_spec.get("acquireTime", now),
            "renewTime": now,
            "leaseTransitions": old_spec.get("leaseTransitions", 0)
            + (1 if lease is not None and holder_changed else 0),
        }
        metadata: Object = {"name": self._name, "namespace": "kube-system"}
        if lease is not None:
            metadata["resourceVersion"] = lease["metadata"]["resourceVersion"]
        return {"apiVersion": LEASES.api_version, "kind": "Lease", "metadata": metadata, "spec": spec}
