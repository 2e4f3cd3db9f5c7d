"""Build a valid topology from a partial spec, replacing invalid CIDR ranges and Raft settings with defaults.

Each replacement is recorded as a gap: a "field: reason" note about an assumed value.
"""

from collections.abc import Iterable
from dataclasses import replace

from meshlab.base.errors import InputError
from meshlab.importers.defaults import complete
from meshlab.importers.partial_spec import PartialComponent, PartialSpec
from meshlab.model.assumptions.gaps import record_assumed_values
from meshlab.model.components import RaftGroup
from meshlab.model.spec.validation.topology_checks import find_spec_violations
from meshlab.model.spec.validation.violation import SpecViolation
from meshlab.model.topology import Topology

_RAFT_SETTINGS = {"heartbeat", "election", "quota"}


def build_valid_topology(partial_spec: PartialSpec, name: str, origin: str) -> Topology:
    """Complete a partial spec. Invalid cluster-wide settings become gaps; other errors raise `InputError`."""
    topology = complete(partial_spec, name, origin)
    errors = find_spec_violations(topology)
    cleaned_spec = _drop_invalid_settings(partial_spec, errors)
    if cleaned_spec != partial_spec:
        topology = complete(cleaned_spec, name, origin)
        errors = find_spec_violations(topology)
    if errors:
        messages = "; ".join(error.message for error in errors[:5])
        raise InputError.single(
            topology.origin, f"the design is inconsistent: {messages}", "correct the source file"
        )
    return record_assumed_values(topology)


def _drop_invalid_settings(partial_spec: PartialSpec, errors: Iterable[SpecViolation]) -> PartialSpec:
    """Remove the rejected ranges and Raft settings, and record each reason as a gap."""
    networks = dict(partial_spec.networks)
    components = partial_spec.components
    gaps = list(partial_spec.gaps)
    for error in errors:
        match error.path:
            case ("networks", name, *_) if (key := str(name).replace("-", "_")) in networks:
                place = partial_spec.field_locations.get(key, "the design")
                value = networks.pop(key)
                gaps.append(
                    f"{key.replace('_', '-')}: {place} specifies {value}, which is invalid: {error.message}"
                )
            case ("raft-groups", *_):
                components = tuple(_drop_raft_settings(component, error) for component in components)
    return replace(partial_spec, networks=networks, components=components, gaps=tuple(gaps))


def _drop_raft_settings(component: PartialComponent, error: SpecViolation) -> PartialComponent:
    if component.kind is not RaftGroup or not _RAFT_SETTINGS & component.fields.keys():
        return component
    gap = f"election: {component.location}: {error.message}"
    return component.without_fields(*_RAFT_SETTINGS).with_gaps(gap)
