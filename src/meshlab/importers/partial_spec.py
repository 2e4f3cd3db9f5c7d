"""Partial specs, which hold only the fields that a source document specifies.

Every importer returns a `PartialSpec`. `merge` combines several, and `defaults.complete` builds a topology. A
gap is a "field: reason" note that tells the user about an assumed or conflicting value.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from functools import cached_property
from itertools import accumulate
from typing import Any

from meshlab.base.parsing import YAML_LIMITS, make_limit_error
from meshlab.base.units import humanize_bytes
from meshlab.model.assumptions.observed import build_observed_markers, desired_labels, desired_taints
from meshlab.model.components import Component, Disk, DrawnEdge, Machine

_LIST_FIELDS = ("machines", "voters", "members", "targets", "other_addresses")
"""Fields whose items are combined across documents."""
_VALUES_PER_MACHINE = 100
"""The approximate number of YAML values per machine, used to derive a machine limit from the parser's limit.

A machine with its gaps takes a similar fraction of the file size limit.
"""


@dataclass(frozen=True)
class PartialComponent:
    """The specified fields of one component.

    `fields` maps field names of the component class to values in model units. `location` is its place in the
    source, such as "design.md:5". `gaps` describes the guessed values, each as "field: text"; they become the
    component's gaps.

    `ids` holds other identifiers of a machine, for matching across documents: ``{"uuid": …, "instance": "i-…",
    "hostname": …}``. `has_explicit_name` is false if the name was generated. `field_locations` has the source
    location of each field that came from another document.
    """

    kind: type[Component]
    name: str
    fields: Mapping[str, Any] = field(default_factory=dict)
    location: str = ""
    gaps: tuple[str, ...] = ()
    ids: Mapping[str, str] = field(default_factory=dict)
    has_explicit_name: bool = True
    field_locations: Mapping[str, str] = field(default_factory=dict)

    def locate(self, name: str) -> str:
        """Return the source location of a field."""
        return self.field_locations.get(name, self.location)

    def get(self, name: str, default: Any = None) -> Any:
        """Return a field's value, or the default if it is unspecified."""
        return self.fields.get(name, default)

    def with_gaps(self, *gaps: str) -> PartialComponent:
        return replace(self, gaps=(*self.gaps, *gaps))

    def without_fields(self, *names: str) -> PartialComponent:
        return replace(self, fields={key: value for key, value in self.fields.items() if key not in names})


@dataclass(frozen=True)
class UnclassifiedItem:
    """A diagram element whose kind could not be determined."""

    id: str
    label: str
    line: int


@dataclass(frozen=True)
class PartialSpec:
    """Everything that one or more documents specify.

    `versions`, `networks` and `settings` hold fields of `Versions`, `Networks` and `ControlPlane`;
    `field_locations` has the source location of each. `absent` lists explicitly disabled component types, such as the
    overlay when KubeSpan is off.

    `left_out` lists skipped items, and `questions` those that the user can classify. `gaps` holds
    cluster-wide gaps, and `name` is the cluster's name. `ranges` holds the subnets configured on the machines'
    interfaces.
    """

    components: tuple[PartialComponent, ...] = ()
    versions: Mapping[str, Any] = field(default_factory=dict)
    networks: Mapping[str, Any] = field(default_factory=dict)
    settings: Mapping[str, Any] = field(default_factory=dict)
    absent: frozenset[type[Component]] = frozenset()
    drawn: tuple[DrawnEdge, ...] = ()
    """The arrows of a source diagram."""
    left_out: tuple[str, ...] = ()
    questions: tuple[UnclassifiedItem, ...] = ()
    field_locations: Mapping[str, str] = field(default_factory=dict)
    gaps: tuple[str, ...] = ()
    name: str = ""
    ranges: tuple[str, ...] = ()
    classes: tuple[PartialComponent, ...] = ()
    """Machine fields that hold for every member of the group of the same name."""
    is_sketch: bool = False
    """Whether a source is a diagram or prose rather than a configuration."""
    machine_configs: bool = False
    """Whether a source has Talos machine configs, so that an omitted setting has its Talos default."""
    running: bool = False
    """Whether a source is a snapshot of a running cluster."""
    patches: tuple[str, ...] = ()
    """The Talos patches for all machines."""

    def find_all(self, kind: type[Component]) -> tuple[PartialComponent, ...]:
        """Return the components of one type, in document order."""
        return self._by_kind.get(kind, ())

    @cached_property
    def _by_kind(self) -> dict[type[Component], tuple[PartialComponent, ...]]:
        kinds = {component.kind for component in self.components}
        return {kind: tuple(part for part in self.components if part.kind is kind) for kind in kinds}

    def find_first(self, kind: type[Component]) -> PartialComponent | None:
        """Return the first component of a type, or None."""
        return next(iter(self.find_all(kind)), None)


def check_machine_limit(counts: Iterable[int], file: str) -> None:
    """Raise `InputError` as soon as the counts exceed the number of machines that a loadable spec can hold."""
    max_machines = YAML_LIMITS.with_env_overrides().values // _VALUES_PER_MACHINE
    if any(total > max_machines for total in accumulate(counts)):
        raise make_limit_error(file, f"has more than {max_machines:,} machines", "values")


def merge(documents: Iterable[PartialSpec]) -> PartialSpec:
    """Combine several partial specs, merging duplicate components.

    Machines match by name, id or address. An unnamed machine, such as one of a machine class, matches a
    compatible named one. On a conflict the earlier document wins, and a gap cites both locations.
    """
    merged = PartialSpec()
    for document in documents:
        merged, document = _with_cni(merged, document), _with_cni(document, merged)
        pairs = match_machines(merged.find_all(Machine), document.find_all(Machine))
        old_renames, new_renames = _choose_names(pairs)
        previous = _rename_machines(_mark_inferred_sites(merged, pairs), old_renames)
        document = _rename_machines(
            _mark_inferred_sites(document, [(second, first) for first, second in pairs]), new_renames
        )
        merged = _combine(previous, document)
    present_kinds = {component.kind for component in merged.components}
    return replace(merged, absent=merged.absent - present_kinds)


def _combine(first: PartialSpec, second: PartialSpec) -> PartialSpec:
    """Combine two specs whose machines have the same names."""
    return PartialSpec(
        components=merge_duplicates((*first.components, *second.components)),
        versions={**second.versions, **first.versions},
        networks={**second.networks, **first.networks},
        settings={**second.settings, **first.settings},
        absent=first.absent | second.absent,
        drawn=tuple(dict.fromkeys((*first.drawn, *second.drawn))),
        left_out=tuple(dict.fromkeys((*first.left_out, *second.left_out))),
        questions=(*first.questions, *second.questions),
        field_locations={**second.field_locations, **first.field_locations},
        gaps=tuple(dict.fromkeys((*first.gaps, *second.gaps, *_find_cluster_conflicts(first, second)))),
        name=first.name or second.name,
        ranges=tuple(dict.fromkeys((*first.ranges, *second.ranges))),
        classes=(*first.classes, *second.classes),
        is_sketch=first.is_sketch or second.is_sketch,
        machine_configs=first.machine_configs or second.machine_configs,
        running=first.running or second.running,
        patches=first.patches or second.patches,
    )


def _with_cni(document: PartialSpec, other: PartialSpec) -> PartialSpec:
    """Talos' ``cni: none`` only means that Talos installs none, so another document may name the CNI."""
    cni = other.versions.get("cni")
    if document.versions.get("cni") in ("none", "other") and cni in ("cilium", "calico"):
        return replace(document, versions={**document.versions, "cni": cni})
    return document


def merge_duplicates(parts: Iterable[PartialComponent]) -> tuple[PartialComponent, ...]:
    """Merge components that have the same type and name."""
    merged: dict[tuple[type[Component], str], PartialComponent] = {}
    for component in parts:
        key = component.kind, component.name
        merged[key] = _merge_components(merged[key], component) if key in merged else component
    return tuple(merged.values())


def _mark_inferred_sites(
    document: PartialSpec, pairs: list[tuple[PartialComponent, PartialComponent]]
) -> PartialSpec:
    """Add a gap wherever an unnamed machine supplies the site of a named one."""
    site_sources = {
        machine.name
        for machine, other in pairs
        if machine.get("site")
        and other.has_explicit_name
        and not (machine.has_explicit_name or other.get("site") or machine.ids)
        if not machine.get("address") or machine.get("address") != other.get("address")
    }

    def add_gap(component: PartialComponent) -> PartialComponent:
        gap = f"site: {component.location} lists unnamed machines in this site; assuming this is one of them"
        return component.with_gaps(gap)

    parts = (add_gap(p) if p.kind is Machine and p.name in site_sources else p for p in document.components)
    return replace(document, components=tuple(parts)) if site_sources else document


def _choose_names(
    pairs: list[tuple[PartialComponent, PartialComponent]],
) -> tuple[dict[str, str], dict[str, str]]:
    """Return the machine renames for each document, preferring the first name that was not generated."""
    first_renames: dict[str, str] = {}
    second_renames: dict[str, str] = {}
    for first, second in pairs:
        if second.has_explicit_name and not first.has_explicit_name:
            first_renames[first.name] = second.name
        else:
            second_renames[second.name] = first.name
    return first_renames, second_renames


def match_machines(
    known_machines: tuple[PartialComponent, ...], new_machines: tuple[PartialComponent, ...]
) -> list[tuple[PartialComponent, PartialComponent]]:
    """Pair the machines of two documents by name, id or address, then pair unnamed ones by compatibility."""
    machine_by_key: dict[tuple[str, str], PartialComponent] = {}
    for component in known_machines:
        for key in _identity_keys(component):
            machine_by_key.setdefault(key, component)
    pairs: list[tuple[PartialComponent, PartialComponent]] = []
    matched_names: set[str] = set()
    unmatched = list(new_machines)
    for kinds in ({"hostname", "uuid", "instance"}, {"address"}):
        for component in tuple(unmatched):
            keys = (key for key in _identity_keys(component) if key[0] in kinds and key in machine_by_key)
            if match := next(
                (machine_by_key[key] for key in keys if machine_by_key[key].name not in matched_names), None
            ):
                matched_names.add(match.name)
                unmatched.remove(component)
                pairs.append((match, component))
    unpaired_machines = [component for component in known_machines if component.name not in matched_names]
    unnamed_machines = [component for component in unpaired_machines if not component.has_explicit_name]
    for component in unmatched:
        candidates = (
            other
            for other in (unnamed_machines if component.has_explicit_name else unpaired_machines)
            if are_compatible(other, component)
        )
        if match := next(candidates, None):
            unpaired_machines.remove(match)
            if match in unnamed_machines:
                unnamed_machines.remove(match)
            pairs.append((match, component))
    return pairs


def _identity_keys(component: PartialComponent) -> Iterable[tuple[str, str]]:
    """Yield a machine's identifiers, most reliable first."""
    if component.has_explicit_name:
        yield "hostname", component.name.lower()
    yield from ((kind, name.lower()) for kind, name in component.ids.items())
    addresses = (component.get("address"), *component.get("other_addresses", ()))
    yield from (("address", address) for address in addresses if address)


def are_compatible(machine: PartialComponent, other: PartialComponent) -> bool:
    """Return whether two descriptions could refer to the same machine."""
    ids_conflict = any(
        other.ids.get(kind, name).lower() != name.lower() for kind, name in machine.ids.items()
    )
    guessed_fields = _guessed_fields(machine) | _guessed_fields(other)
    compared_fields = {"role", "zone", "instance_type", "address"} - guessed_fields
    return not ids_conflict and all(
        other.get(key, machine.get(key)) == machine.get(key, other.get(key)) for key in compared_fields
    )


def _rename_machines(document: PartialSpec, names: Mapping[str, str]) -> PartialSpec:
    if not names:
        return document
    return replace(
        document,
        components=tuple(_apply_renames(component, names) for component in document.components),
        drawn=tuple(
            replace(
                edge, source=names.get(edge.source, edge.source), target=names.get(edge.target, edge.target)
            )
            for edge in document.drawn
        ),
    )


def _apply_renames(component: PartialComponent, names: Mapping[str, str]) -> PartialComponent:
    values = {
        key: tuple(names.get(item, item) for item in value)
        if key in (*_LIST_FIELDS, "not_ready", "not_started") and not isinstance(value, bool)
        else value
        for key, value in component.fields.items()
    }
    name = names.get(component.name, component.name) if component.kind is Machine else component.name
    return replace(component, name=name, fields=values)


def _merge_components(first: PartialComponent, second: PartialComponent) -> PartialComponent:
    """Merge two descriptions of a component. The first wins unless its value is a guess."""
    values = {**second.fields, **first.fields}
    guessed_fields = _guessed_fields(first)
    certain_fields = second.fields.keys() - _guessed_fields(second)
    disagreements = []
    metadata = merge_node_metadata(first, second) if "observed" in values else {}
    values |= metadata
    for key in sorted((first.fields.keys() & second.fields.keys()) - metadata.keys()):
        first_value = first.fields[key]
        second_value = second.fields[key]
        if key == "machines" and "replicas" in values:  # one entry per pod
            values[key] = first_value if "replicas" in first.fields else second_value
        elif key == "labels":
            values[key] = tuple(sorted(dict((*second_value, *first_value)).items()))
        elif key == "memory" and (kernel_overhead := _kernel_memory(first, second)) is not None:
            values["reserved_memory"] += kernel_overhead
        elif key in _LIST_FIELDS:
            values[key] = tuple(dict.fromkeys((*first_value, *second_value)))
        elif key in guessed_fields and key in certain_fields:
            values[key] = second_value
        elif key == "address" and _is_secondary_address(first, second):
            continue
        elif first_value != second_value and key in certain_fields:
            disagreements.append(
                _describe_conflict(key, first_value, first.locate(key), second_value, second.locate(key))
            )
    if second.get("site", values.get("site")) != values.get("site") and "zone" not in first.fields:
        values.pop("zone", None)  # the zone belongs to the other site
    if values.get("address") in values.get("other_addresses", ()):
        values["other_addresses"] = tuple(a for a in values["other_addresses"] if a != values["address"])
    has_explicit_name = first.has_explicit_name or second.has_explicit_name
    unresolved = [*_unresolved_gaps(first, certain_fields), *_unresolved_gaps(second, first.fields.keys())]
    gaps = [gap for gap in unresolved if not (has_explicit_name and gap.startswith("name:"))] + disagreements
    places = {
        key: second.locate(key)
        for key in values
        if key not in first.fields or (key in guessed_fields and key in certain_fields)
    }
    return replace(
        first,
        fields=values,
        gaps=tuple(dict.fromkeys(gaps)),
        ids={**second.ids, **first.ids},
        has_explicit_name=has_explicit_name,
        field_locations={**first.field_locations, **places},
    )


def merge_node_metadata(first: PartialComponent, second: PartialComponent) -> dict[str, Any]:
    """Merge the labels and taints of one machine. A configured value takes precedence over an observed one."""
    labels = dict((*second.get("labels", ()), *first.get("labels", ())))
    taints = tuple(dict.fromkeys((*first.get("taints", ()), *second.get("taints", ()))))
    configured: set[str] = set()
    for component in (second, first):
        observed = component.get("observed", ())
        configured_labels = desired_labels(component.get("labels", ()), observed)
        labels.update(configured_labels)
        configured.update(
            build_observed_markers(configured_labels, desired_taints(component.get("taints", ()), observed))
        )
    merged = tuple(sorted(labels.items()))
    observed = tuple(marker for marker in build_observed_markers(merged, taints) if marker not in configured)
    return {"labels": merged, "taints": taints, "observed": observed}


def _kernel_memory(first: PartialComponent, second: PartialComponent) -> float | None:
    """Return how much of the first part's memory the kubelet does not see, or None if the two sizes conflict."""
    installed, node = (second, first) if "reserved_memory" in first.fields else (first, second)
    kernel_overhead: float = installed.get("memory") - node.get("memory")
    if "reserved_memory" not in node.fields or not 0 <= kernel_overhead < 0.1 * node.get("memory"):
        return None
    return kernel_overhead if installed is first else 0.0


def _guessed_fields(component: PartialComponent) -> set[str]:
    return {gap.partition(":")[0].replace("-", "_") for gap in component.gaps}


def _unresolved_gaps(component: PartialComponent, settled: Iterable[str]) -> list[str]:
    """Return the component's gaps for fields that are not in `settled`."""
    return [gap for gap in component.gaps if gap.partition(":")[0].replace("-", "_") not in set(settled)]


def _is_secondary_address(first: PartialComponent, second: PartialComponent) -> bool:
    """Return whether either description lists the other's address among its further ones."""
    pairs = ((first, second), (second, first))
    return any(one.get("address") in other.get("other_addresses", ()) for one, other in pairs)


def _find_cluster_conflicts(first: PartialSpec, second: PartialSpec) -> list[str]:
    """Describe the cluster-wide settings on which two documents disagree."""
    conflicts = []
    for section in ("versions", "networks", "settings"):
        first_values, second_values = getattr(first, section), getattr(second, section)
        for key in sorted(first_values.keys() & second_values.keys()):
            if first_values[key] != second_values[key]:
                here = first.field_locations.get(key, "one document")
                there = second.field_locations.get(key, "another")
                conflicts.append(_describe_conflict(key, first_values[key], here, second_values[key], there))
    for disabling_spec, other_spec in ((first, second), (second, first)):
        for kind in sorted(disabling_spec.absent, key=lambda kind: kind.kind):
            if component := other_spec.find_first(kind):
                location = disabling_spec.field_locations.get(kind.kind, "one document")
                conflicts.append(
                    f"{kind.kind}: disabled in {location} but present in {component.location or 'another'}; keeping it"
                )
    return conflicts


def _describe_conflict(key: str, first: Any, first_location: str, second: Any, second_location: str) -> str:
    name = key.replace("_", "-")
    return (
        f"{name}: {first_location} has {_format_value(key, first)}, "
        f"{second_location} has {_format_value(key, second)}; using the first"
    )


def _format_value(key: str, value: Any) -> str:
    if isinstance(value, tuple):
        return ", ".join(_format_value(key, item) for item in value) or "none"
    if isinstance(value, Disk):
        return f"{value.name} of {humanize_bytes(value.size)}"
    return humanize_bytes(value) if key in ("memory", "storage") else str(value)
