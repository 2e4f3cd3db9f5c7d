"""A load and a fault on Ethereum's replicas, in one description for meshlab, the SimPy reference and real HAProxy."""

from __future__ import annotations

import math
from collections.abc import Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import Literal, NamedTuple

import meshlab
from meshlab.simulate.parameters import Parameters
from support import simpy_requests
from support.chain_designs import EXPOSED, add_replica, build_pair
from support.simpy_requests import Change, Outage, Proxy, Replica, Request

VICTIM = "worker-2"
REMOVAL_S = {"kill": 2, "freeze": 30}
"""How long a replica stays in the Service after each fault."""
PARAMETERS = (
    Parameters.defaults()
    .with_value("service.exit-report", REMOVAL_S["kill"], "the trial")
    .with_value("service.readiness-probe", REMOVAL_S["freeze"], "the trial")
    .with_value("ethereum.warm-restart", 5, "the trial")
)
LAST_S = 20
RECOVERED_SHARE = 0.9
"""A trial has recovered if this share of the requests of its `LAST_S` seconds succeed."""


class Fault(NamedTuple):
    """`value` is the factor of a spike or of a slow replica, or the share of errors."""

    kind: Literal["kill", "freeze", "node loss", "spike", "slow", "errors"]
    at_s: float
    for_s: float
    value: float = 0.0

    def to_entry(self) -> dict:
        entries = {
            "kill": {"fail": "ethereum", "machine": VICTIM},
            "freeze": {"pause": "ethereum", "machine": VICTIM},
            "node loss": {"fail": VICTIM},
            "spike": {"load": "ethereum", "times": self.value},
            "slow": {"slow": "ethereum", "machine": VICTIM, "times": self.value},
            "errors": {"errors": "ethereum", "machine": VICTIM, "share": f"{self.value:.0%}"},
        }
        return {"at": f"{self.at_s}s", "for": f"{self.for_s}s", **entries[self.kind]}


class Verdict(NamedTuple):
    failed: float
    recovers: bool


@dataclass(frozen=True, kw_only=True)
class Trial:
    """`load` is a share of the limit of all replicas together."""

    workers: int
    median_s: float
    sigma: float
    timeout_s: float
    load: float
    horizon_s: float
    fault: Fault | None = None
    replicas: int = 2
    queueing: Literal["shared", "fifo"] = "shared"
    abandoned: Literal["dropped", "finished"] = "dropped"
    retries: int = 0
    connections: Literal["new", "pooled", "long-lived"] = "new"
    proxy: Proxy | None = None

    @property
    def limit(self) -> float:
        return self.workers / (self.median_s * math.exp(self.sigma**2 / 2))

    @property
    def rate(self) -> float:
        return self.load * self.replicas * self.limit

    @cached_property
    def design(self) -> meshlab.Cluster:
        cluster = build_pair()
        for _ in range(self.replicas - 2):
            cluster = add_replica(cluster)
        return cluster.update(
            "ethereum",
            requests_per_second=self.rate,
            max_requests_per_second=self.limit,
            service_time={"median": f"{self.median_s}s", "sigma": self.sigma},
            request_timeout=f"{self.timeout_s}s",
            queueing=self.queueing,
            abandoned_requests=self.abandoned,
            request_retries=self.retries,
            connections=self.connections,
            **({"proxy": _describe_proxy(self.proxy), "expose": EXPOSED} if self.proxy else {}),
        )

    @cached_property
    def simulation(self):
        scenario = {"horizon": f"{self.horizon_s}s", "faults": [self.fault.to_entry()]}
        return self.design.simulate(scenario, replicates=1, parameters=PARAMETERS)

    def predict(self) -> Verdict:
        """Return the model's verdict.

        `recovers` is false if 1 % of the requests fail even without the fault, which `evaluate` cannot tell from a
        recovery. So a trial has also recovered if it ends with the failed share that it began with.
        """
        row = self.simulation.to_frame().loc["ethereum"]
        shares = self.simulation.requests().query("service == 'ethereum'")["failed_fraction"]
        ends_as_it_began = math.isclose(shares.iloc[-1], shares.iloc[0])
        return Verdict(float(row["failed_requests_p50"]), bool(row["recovers"]) or ends_as_it_began)

    def find_outage(self) -> Outage | None:
        """Return when the replica is dead, and when a lost node is marked Unknown. Nothing else comes from meshlab."""
        if self.fault is None or self.fault.kind not in ("kill", "freeze", "node loss"):
            return None
        [timeline] = self.simulation.prediction.timelines
        down = [i for i in timeline.chain_layers.replicas["ethereum", VICTIM] if not i.state.serving]
        if self.fault.kind == "node loss":
            unknown = (e.time for e in timeline.events if (e.kind, e.component) == ("node", VICTIM))
            removed_s = next(unknown, math.inf)
        else:
            removed_s = down[0].start + REMOVAL_S[self.fault.kind]
        end_s = down[-1].end if down[-1].end < self.horizon_s else math.inf
        return Outage(0, down[0].start, removed_s, end_s, refuses=self.fault.kind == "kill")

    def run_simpy(self, seed: int) -> list[Request]:
        def draw_service_time(rng):
            return rng.lognormvariate(math.log(self.median_s), self.sigma)

        outage = self.find_outage()
        changes = []
        if self.fault and not outage:
            kind, at_s, for_s, value = self.fault
            is_spike = kind == "spike"
            changes = [
                Change("load" if is_spike else kind, at_s, at_s + for_s, value, None if is_spike else 0)
            ]
        return simpy_requests.run_requests(
            replicas=[Replica(self.workers, draw_service_time, self.queueing, self.abandoned)]
            * self.replicas,
            rate=self.rate,
            timeout_s=self.timeout_s,
            horizon_s=self.horizon_s,
            seed=seed,
            outages=[outage] if outage else [],
            changes=changes,
            retries=self.retries,
            connections=self.connections,
            proxy=self.proxy,
        )

    def evaluate(self, requests: Sequence[Request]) -> Verdict:
        last = [math.isfinite(r.seconds) for r in requests if r.start_s >= self.horizon_s - LAST_S]
        failed = sum(math.isinf(request.seconds) for request in requests)
        return Verdict(failed, sum(last) >= RECOVERED_SHARE * len(last))


def _describe_proxy(proxy: Proxy) -> dict:
    settings: dict = {"retries": proxy.retries, "health-check": f"{proxy.health_check_s}s"}
    if math.isfinite(proxy.max_in_flight):
        settings["max-in-flight"] = proxy.max_in_flight
    return settings
