"""The `Cluster` methods that estimate latency."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, overload

from meshlab.api import arguments
from meshlab.api.arguments import Duration, Names
from meshlab.api.design import Design

if TYPE_CHECKING:
    from pathlib import Path

    from meshlab.api.analysis.latency import Latencies, Payload, ScenarioLatency
    from meshlab.model import Component
    from meshlab.simulate.scenario.scenario import Scenario


class LatencyMethods(Design):
    """Latency analyses; see `Cluster`."""

    @overload
    def latency(
        self,
        a: str | Component | None = ...,
        b: str | Component | None = ...,
        *,
        scenario: None = ...,
        request: str | None = ...,
        load: float | None = ...,
        origin: str | None = ...,
        payload: Payload | None = ...,
        timeout: Duration | None = ...,
        fail: Names = ...,
        leaders: Mapping[str, str] | None = ...,
        replicates: int = ...,
        samples: int | None = ...,
        seed: int = ...,
    ) -> Latencies: ...

    @overload
    def latency(
        self,
        a: str | Component | None = ...,
        b: str | Component | None = ...,
        *,
        scenario: Scenario | str | Path,
        request: str | None = ...,
        load: float | None = ...,
        origin: str | None = ...,
        payload: Payload | None = ...,
        timeout: Duration | None = ...,
        fail: Names = ...,
        leaders: Mapping[str, str] | None = ...,
        replicates: int = ...,
        samples: int | None = ...,
        seed: int = ...,
    ) -> ScenarioLatency: ...

    def latency(
        self,
        a: str | Component | None = None,
        b: str | Component | None = None,
        *,
        request: str | None = None,
        load: float | None = None,
        origin: str | None = None,
        payload: Payload | None = None,
        timeout: Duration | None = None,
        fail: Names = (),
        leaders: Mapping[str, str] | None = None,
        scenario: Scenario | str | Path | None = None,
        replicates: int = 10,
        samples: int | None = None,
        seed: int = 0,
    ) -> Latencies | ScenarioLatency:
        """Estimate the latency of a round trip or of requests, and the share that fails.

        A request fails if `fail` reports its service as unavailable, if it has no network path, if it is sent to
        a dead replica, or if it times out. A bound cluster starts from its observed state.

        Parameters
        ----------
        a, b
            The two ends of a round trip: machines, workloads, Raft groups or the Kubernetes API. If `a` reaches `b`
            through `needs`, the request follows that chain.
        request
            One request instead of all: a chain, a workload whose `needs` are followed, or ``api-read``,
            ``api-write``, ``etcd-put``, ``vault-read``, ``vault-write``, ``kubectl-omni``, ``kubelet-api`` or
            ``chain-rpc``.
        load
            Requests per second, of one kind at a time. By default a chain serves the peak rate of the spec, and
            everything else is idle.
        origin
            Who sends the request: a group of the spec's `users`, a site, a zone or a machine. By default all do.
        payload
            The size of each message (``"64KiB"``), or of the request and the response (``("1KB", "5MB")``). The
            default is about 4 kB, or one small packet between two machines.
        timeout
            The client's timeout. The default depends on the request, and is at most a minute.
        fail
            Components that are down, as for `fail`.
        leaders
            The leader of each Raft group, such as ``{"etcd": "cp-3"}``; in a scenario, the first one. By default it is
            the observed leader, or each voter in turn.
        scenario, replicates
            A scenario as for `simulate`, and its number of runs. The result then covers one request (by default
            ``api-write``) over time.
        samples, seed
            Number of Monte Carlo samples, and the random seed. The default is 20,000, and for a chain the 4,000 that
            every other result uses.

        Raises
        ------
        MeshlabError
            A name is unknown, an argument is invalid, or nothing in the cluster serves the request.

        Examples
        --------
        >>> import meshlab
        >>> cluster = meshlab.reference()
        >>> round(cluster.latency("worker-1", "master-1").to_frame()["p50_ms"].item())
        8
        >>> cluster.latency(request="api-read", fail=["master-1", "master-2"]).to_frame()["failed_fraction"].item()
        1.0
        """
        from meshlab.api.analysis.latency import Latencies, ScenarioLatency, build_query, resolve_leaders
        from meshlab.api.analysis.scenario_arguments import build_scenario

        design, observed = self._prepare_observed()
        endpoints = [design[arguments.get_name(end)].name for end in (a, b) if end is not None]
        query = build_query(
            design,
            endpoints,
            request,
            load=load,
            payload=payload,
            timeout=timeout,
            origin=origin,
            samples=samples,
            seed=seed,
        )
        if scenario is None:
            return Latencies(design, query, fail, observed=observed, leaders=leaders)
        simulated = build_scenario(design, scenario, leaders=resolve_leaders(design, leaders))
        return ScenarioLatency(design, simulated, query, replicates=replicates, fail=fail, observed=observed)
