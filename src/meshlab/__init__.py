"""Plan, bring up and diagnose a Talos Kubernetes cluster that runs Solana, Ethereum and Tron nodes.

Get a `Cluster` from `load`; ``help(meshlab.Cluster)`` names the methods to learn first. Start a post-mortem with
`load_incident`. Every result has ``to_frame()``. Names are imported on first use.

Examples
--------
>>> import meshlab
>>> cluster = meshlab.load("hardened")
>>> cluster.fail("worker-2").to_frame().loc["ethereum", "state"]
'up'
"""

from __future__ import annotations

from importlib import import_module
from typing import TYPE_CHECKING, Any

from meshlab.base.version import __version__

if TYPE_CHECKING:
    from meshlab.api.accuracy import accuracy
    from meshlab.api.cluster import Cluster, NotBound
    from meshlab.api.comparison import compare
    from meshlab.api.differences import diff
    from meshlab.api.incidents.incident import Incident
    from meshlab.api.incidents.loading import load_incident
    from meshlab.api.loading import connect, import_design, load, new_cluster, reference, starter
    from meshlab.api.result import Result
    from meshlab.api.saving import to_csv
    from meshlab.api.snapshots import Snapshot, load_snapshot
    from meshlab.live.target import Target
    from meshlab.model import InputError, LiveError, MeshlabError, State, Timeline, Topology, UnknownComponent
    from meshlab.prometheus.client import Prometheus
    from meshlab.review import review
    from meshlab.simulate.parameters import Parameters
    from meshlab.simulate.run.prediction import Prediction
    from meshlab.simulate.scenario.file import load_scenario
    from meshlab.simulate.scenario.scenario import Fault, Scenario

_EXPORTS = {
    "api.accuracy": ("accuracy",),
    "api.cluster": ("Cluster", "NotBound"),
    "api.comparison": ("compare",),
    "api.differences": ("diff",),
    "api.incidents.incident": ("Incident",),
    "api.incidents.loading": ("load_incident",),
    "api.loading": ("connect", "import_design", "load", "new_cluster", "reference", "starter"),
    "api.result": ("Result",),
    "api.saving": ("to_csv",),
    "api.snapshots": ("Snapshot", "load_snapshot"),
    "live.target": ("Target",),
    "model": ("InputError", "LiveError", "MeshlabError", "State", "Timeline", "Topology", "UnknownComponent"),
    "review": ("review",),
    "prometheus.client": ("Prometheus",),
    "simulate.parameters": ("Parameters",),
    "simulate.run.prediction": ("Prediction",),
    "simulate.scenario.file": ("load_scenario",),
    "simulate.scenario.scenario": ("Fault", "Scenario"),
}
_HOME = {name: f"meshlab.{module}" for module, names in _EXPORTS.items() for name in names}
_METHODS = (
    "availability",
    "bind",
    "capacity",
    "check",
    "cost",
    "emulate",
    "explore",
    "fail",
    "latency",
    "plan",
    "simulate",
)

__all__ = [
    "Cluster",
    "Fault",
    "Incident",
    "InputError",
    "LiveError",
    "MeshlabError",
    "NotBound",
    "Parameters",
    "Prediction",
    "Prometheus",
    "Result",
    "Scenario",
    "Snapshot",
    "State",
    "Target",
    "Timeline",
    "Topology",
    "UnknownComponent",
    "__version__",
    "accuracy",
    "compare",
    "connect",
    "diff",
    "import_design",
    "load",
    "load_incident",
    "load_scenario",
    "load_snapshot",
    "new_cluster",
    "reference",
    "review",
    "starter",
    "to_csv",
]


def __getattr__(name: str) -> Any:
    if name in _HOME:
        return getattr(import_module(_HOME[name]), name)
    from meshlab.base.messages.guesses import suggest_by_meaning

    near = [
        f"cluster.{answer}()" if answer in _METHODS else answer
        for answer in suggest_by_meaning(name, (*_HOME, *_METHODS))
    ]
    hint = f"; did you mean {near[0]!r}?" if near else ""
    raise AttributeError(f"module 'meshlab' has no attribute {name!r}{hint}")


def __dir__() -> list[str]:
    return sorted(__all__)
