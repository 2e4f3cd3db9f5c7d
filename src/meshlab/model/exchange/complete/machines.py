"""The machines of a design: as described, else like the reference cluster's of the same kind."""

from __future__ import annotations

from typing import Any

from meshlab.model.components import Machine, Workload
from meshlab.model.exchange.complete.filling import AS_THERE, NO_RATES, Missing, filled
from meshlab.model.exchange.complete.places import Places, Standing
from meshlab.model.exchange.stated import Part, Stated
from meshlab.model.instances import fitting, of_instance
from meshlab.model.topology import Topology
from meshlab.model.units import size

_CLOUD_PEER = "not specified; assuming true, so that peers behind NAT can reach UDP 51820"
_HOME_PEER = "not specified; assuming the machine is behind NAT"


def machines(stated: Stated, places: Places, like: Topology) -> list[Machine]:
    """Gives every machine with its place, its size and what it is assumed to be."""
    kinds = {site.name: site.place for site in places.sites}
    return [
        _machine(stated, part, places.machines[part.name], kinds[places.machines[part.name].site], like)
        for part in stated.of(Machine)
    ]


def _machine(stated: Stated, part: Part, standing: Standing, place: str, like: Topology) -> Machine:
    template = _like(stated, part, place, like)
    missing = [
        Missing("role", "worker", "not specified; assuming worker"),
        *(_of_cloud(part, place, template) if place != "datacentre" else [Missing("nat", None, _HOME_PEER)]),
        *_size(part, place, template),
        Missing("elastic_ip", False, ""),
        Missing("disks", None, f"the design gives no sizes; {AS_THERE}"),
        Missing("boot", None, f"not specified; {AS_THERE}"),
    ]
    known: dict[str, Any] = {"site": standing.site, "zone": standing.zone, "address": standing.address}
    if place != "datacentre":
        known["nat"] = part.get("nat", False)
    return filled(template, part, missing, (*standing.gaps, NO_RATES), **known)


def _like(stated: Stated, part: Part, place: str, like: Topology) -> Machine:
    """The machine of the reference cluster that is most like this one."""
    if place != "datacentre":
        return like.control_plane[0]
    runs = {w.get("role") for w in stated.of(Workload) if part.name in w.get("machines", ())}
    for workload in like.workloads:
        if workload.role in runs and workload.role != "vault":
            return like.machine(workload.machines[0])
    return like.workers[-1]


def _of_cloud(part: Part, place: str, template: Machine) -> list[Missing]:
    public = Missing("public_address", None, _CLOUD_PEER)
    if place == "cloud":
        return [Missing("instance_type", "", "not specified"), public]
    cores, memory = part.get("cores", 0), part.get("memory", 0.0)
    if not cores and not memory:
        return [
            Missing("instance_type", None, f"not specified; {template.instance_type}, {AS_THERE}"),
            public,
        ]
    chosen = fitting(cores, memory)
    why = f"not specified; assuming {chosen or 'none'}, based on the requested CPU and memory"
    return [Missing("instance_type", chosen, why), public]


def _size(part: Part, place: str, template: Machine) -> list[Missing]:
    """Cores and memory: those of the instance type that is named, else the template's."""
    named = of_instance(part.get("instance_type", "")) if place == "aws-region" else None
    if named:
        text = f"inferred from instance type {part.get('instance_type')}"
        return [Missing("cores", named[0], text), Missing("memory", named[1], text)]
    if "cores" not in part.said and "memory" not in part.said:
        both = Missing("cores", None, f"the design gives no cores or memory; {AS_THERE}")
        return [both]
    return [
        Missing("cores", None, f"not specified; {template.cores}, {AS_THERE}"),
        Missing("memory", None, f"not specified; {size(template.memory)}, {AS_THERE}"),
    ]
