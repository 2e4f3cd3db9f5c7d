"""The `Cluster` methods that estimate latency."""

from __future__ import annotations

from typing import TYPE_CHECKING

from meshlab.api import arguments
from meshlab.api.arguments import Names
from meshlab.api.methods.base import AnalysedDesign

if TYPE_CHECKING:
    from meshlab.api.analysis.latency import Latencies
    from meshlab.model import Component


class LatencyMethods(AnalysedDesign):
    """Latency analyses; see `Cluster`."""

    def latency(
        self,
        a: str | Component | None = None,
        b: str | Component | None = None,
        *,
        request: str | None = None,
        load: float = 0.0,
        fail: Names = (),
        samples: int = 20_000,
        seed: int = 0,
    ) -> Latencies:
        """Estimate the round trip between two machines, or the latency of requests, in milliseconds.

        Parameters
        ----------
        a, b
            Two machines. Without them, requests are estimated.
        request
            One kind instead of all: ``api-read``, ``api-write``, ``etcd-put``, ``vault-read``, ``vault-write``,
            ``kubectl-omni``, ``kubelet-api`` or ``chain-rpc``.
        load
            Requests per second, of one kind at a time.
        fail
            Machines, groups, zones, sites, links or the orchestrator, taken to be down.
        samples, seed
            Number of Monte Carlo samples, and the random seed.

        Raises
        ------
        MeshlabError
            A name is unknown, or nothing in the cluster serves the request.

        Examples
        --------
        >>> import meshlab
        >>> round(meshlab.reference().latency("worker-1", "master-1").to_frame()["p50_ms"].item())
        8
        """
        from meshlab.api.analysis.latency import Latencies

        endpoints = [self[arguments.get_name(endpoint)].name for endpoint in (a, b) if endpoint is not None]
        return Latencies(self._validated_topology, endpoints, request, load, fail, samples=samples, seed=seed)
