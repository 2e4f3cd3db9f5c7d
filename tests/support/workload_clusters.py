"""Small clusters with ordinary workloads, for the tests of failover and drains."""

from __future__ import annotations

from dataclasses import replace

from meshlab.model import Distribution, Reliability, Topology
from meshlab.model.components import Application, Component, Host, Link, Machine, RaftGroup, Service, Site

GIB = 2**30
YEAR_S = 31_557_600
REPAIR_S = 7200.0
YEARLY = Reliability(1 / YEAR_S, Distribution.constant(REPAIR_S))
VOTERS = ("cp0", "cp1", "cp2")


def make_app(name: str, machines: str, gib: float = 1, **fields) -> Application:
    """Return a workload with one pod on each of the space-separated machines."""
    homes = tuple(machines.split())
    return Application(name=name, machines=homes, replicas=len(homes), memory=gib * GIB, **fields)


def make_rack(*more: Component, workers: int = 3, hosts: dict[str, str] | None = None) -> Topology:
    """Return cp0 to cp2 and workers w0, w1, ... with 16 GiB each. Machines and hosts fail once a year for two hours."""
    roles = dict.fromkeys(VOTERS, "control-plane") | {f"w{i}": "worker" for i in range(workers)}
    host_of = {machine: host for host, machines in (hosts or {}).items() for machine in machines.split()}
    sized = Machine(name="", role="worker", site="a", cores=8, memory=16 * GIB, reliability=YEARLY)
    components = (
        Site(name="a"),
        Link(name="a--a", a="a", b="a", latency=Distribution.constant(0.0002)),
        *(Host(name=name, reliability=YEARLY) for name in hosts or ()),
        *(
            replace(sized, name=name, role=role, host=host_of.get(name, ""), address=f"10.0.0.{i}")
            for i, (name, role) in enumerate(roles.items(), 10)
        ),
        RaftGroup(name="etcd", engine="etcd", voters=VOTERS),
        Service(name="api", role="api", members=VOTERS),
        Service(name="scheduler", role="controller", members=VOTERS),
    )
    return Topology("rack", (*components, *more))
