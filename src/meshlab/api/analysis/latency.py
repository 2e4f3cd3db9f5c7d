"""The result of `Cluster.latency`: estimated round-trip time between machines, or latency of requests."""

from __future__ import annotations

import math
from collections.abc import Sequence
from typing import TYPE_CHECKING

from meshlab.api import arguments
from meshlab.api.arguments import Names
from meshlab.api.result import Result, build_frame, finish_plot, format_name_list
from meshlab.model import InputError, Topology, UnknownComponent, units
from meshlab.planning.assumptions import describe_assumed_fields
from meshlab.planning.latency import REQUESTS, request_latencies, round_trip

if TYPE_CHECKING:
    import pandas as pd
    from matplotlib.axes import Axes
    from matplotlib.figure import Figure

_REQUEST_PATH_KINDS = ("machine", "group", "zone", "site", "link", "orchestrator")


class Latencies(Result):
    """Latency quantiles of a round trip or of requests. Returned by `Cluster.latency`.

    `endpoints` holds the two machines of a round trip. If it is empty, `request` (None for every kind) is
    estimated at `load` requests per second. `relayed` lets peers forward traffic that has no direct path, which
    KubeSpan does not do.
    """

    def __init__(
        self,
        topology: Topology,
        endpoints: Sequence[str],
        request: str | None,
        load: float,
        fail: Names,
        *,
        samples: int,
        seed: int,
        relayed: bool = False,
    ) -> None:
        failed_names = arguments.resolve_names(topology, fail)
        load = arguments.check_number("load", load)
        samples, seed = arguments.check_sampling(samples, seed)
        if endpoints and (len(endpoints) != 2 or request or load):
            raise InputError.single("latency", "pass either two machines, or request= and load=")
        if request is not None and str(request) not in REQUESTS:
            raise UnknownComponent(str(request), REQUESTS, "request")
        if unsupported_names := [
            name for name in failed_names if topology[name].kind not in _REQUEST_PATH_KINDS
        ]:
            message = f"the latency model does not cover the failure of {format_name_list(unsupported_names)}"
            raise InputError.single(
                "fail",
                message,
                "use cluster.fail() or `meshlab simulate` to see which services stay available",
            )
        self._topology = topology
        self.requests = (
            (
                round_trip(
                    topology, endpoints[0], endpoints[1], without=failed_names, samples=samples, seed=seed
                ),
            )
            if endpoints
            else request_latencies(
                topology,
                request,
                load=load,
                without=failed_names,
                relayed=relayed,
                samples=samples,
                seed=seed,
            )
        )

    @property
    def title(self) -> str:
        if failing_requests := [
            latency.request for latency in self.requests if latency.failing or latency.saturated
        ]:
            return f"Some or all requests fail: {format_name_list(failing_requests)}"
        if not self.requests:
            return "The spec has no service whose requests are modelled"
        slowest = max(self.requests, key=lambda latency: latency.p99.value)
        prefix = "Slowest: " if len(self.requests) > 1 else ""
        return f"{prefix}{slowest.request}, {units.humanize_duration(slowest.p99.value)} at p99"

    @property
    def notes(self) -> Sequence[str]:
        saturation_notes = (
            f"{latency.request}: {latency.saturated} saturates at {latency.most:,.0f} requests per second."
            for latency in self.requests
            if latency.saturated
        )
        return (*saturation_notes, *describe_assumed_fields(self._topology, "Latency", "latency"))

    def to_frame(self) -> pd.DataFrame:
        """Return ``p50_ms``, ``p95_ms`` and ``p99_ms`` of the requests that succeed; infinite if none does."""
        rows = (
            (
                latency.request,
                *(1000 * quantile.value for quantile in (latency.p50, latency.p95, latency.p99)),
                *(
                    latency.failing,
                    latency.most if math.isfinite(latency.most) else math.nan,
                    latency.dominant,
                ),
            )
            for latency in self.requests
        )
        numeric_columns = dict.fromkeys(("p50_ms", "p95_ms", "p99_ms", "failed_fraction", "max_per_s"), float)
        return build_frame(rows, {"request": str, **numeric_columns, "slowest_hop": str})

    def hops(self) -> pd.DataFrame:
        """Return the mean time of each hop of each request, in milliseconds."""
        rows = (
            (latency.request, hop.name, hop.kind, 1000 * hop.mean)
            for latency in self.requests
            for hop in latency.shares
        )
        return build_frame(rows, {"request": str, "hop": str, "kind": str, "mean_ms": float}, 2)

    def plot(self, ax: Axes | None = None) -> Figure | Axes:
        """Draw where each request spends its time, on `ax` or on a new figure."""
        from meshlab.views.plots.plan_figures import plot_latency

        return finish_plot(plot_latency(self.requests, ax), ax)
