"""Read the workloads of a bound cluster. Only list requests are made, and never for Secrets or ConfigMaps."""

from __future__ import annotations

from dataclasses import replace
from functools import partial
from typing import Any

from meshlab.api.live.survey import Reads, with_timeout
from meshlab.live.clients import not_bound
from meshlab.live.target import Target
from meshlab.model import LiveError, Topology
from meshlab.model.exchange.extend import extended
from meshlab.model.exchange.files.kubectl import stated_objects
from meshlab.model.exchange.files.kubernetes.objects import BUILT_IN, KubeObject
from meshlab.provision.adopt import list_served
from meshlab.provision.cluster.connections import Connections


def with_live_workloads(topology: Topology, target: Target, timeout_s: float) -> Topology:
    """Return the topology with the running workloads. Kinds that cannot be listed are named in `left_out`.

    Raises
    ------
    LiveError
        Kubernetes is not bound, or its pods cannot be listed.
    """
    target = with_timeout(target, timeout_s)
    reads = Reads(timeout_s)
    with Connections.read_only(target, topology.name) as connections:
        if "kubernetes" not in connections.systems:
            raise LiveError(not_bound("kubernetes"))

        def pods() -> list[dict[str, Any]]:
            found = list_served(connections.kubernetes, "Pod")
            for kind in BUILT_IN.keys() - {"Pod"}:
                reads.start(("kubernetes", kind), partial(list_served, connections.kubernetes, kind))
            return found

        reads.start(("kubernetes", "Pod"), pods)
        answers, errors = reads.finish()
    if reason := errors.get(("kubernetes", "Pod")):
        raise LiveError(f"cannot list pods in all namespaces: {reason}")
    stated = stated_objects(
        [
            KubeObject(kind, item, "Kubernetes")
            for kind in BUILT_IN
            for item in answers.get(("kubernetes", kind), ())
        ]
    )
    unread = (f"Kubernetes: cannot list {key[1]} objects: {reason}" for key, reason in errors.items())
    gaps = (f"workloads: cannot list {', '.join(key[1] for key in errors)} objects",) if errors else ()
    return extended(topology, replace(stated, left_out=(*stated.left_out, *unread), doubts=gaps))
