"""Serialize a `Topology` to a spec that `load` reads back unchanged.

A spec is the YAML description of a cluster. `to_spec_dict` converts the dataclasses to plain data, and `dump` lays
that out as text. Three rules keep the round trip exact:

- A field is omitted only if the loader would restore its value. See `dump_fields` and `_has_other_default`.
- A quantity gets a unit only if it parses back to the same float. `dump_value` infers the dimension from the field's
  name, so a new field with a unit must be added there.
- A gap is a ``field: reason`` note that marks a value as assumed, typically by an importer. The value is repeated
  under ``assumed``. If the user edits the field, the two differ, and the loader drops the gap.
"""

from collections.abc import Mapping
from dataclasses import fields, is_dataclass, replace
from functools import lru_cache
from typing import Any

from meshlab.base.distribution import Distribution
from meshlab.base.units import UNITS, Dimension, parse_with_unit
from meshlab.model import components
from meshlab.model.assumptions.gaps import iter_gap_values
from meshlab.model.components.offers import Offer
from meshlab.model.components.settings import UsageFiles, UserGroup
from meshlab.model.platform.profiles import PlatformProfile, get_base_profile
from meshlab.model.spec.inline_patch import InlinePatch
from meshlab.model.spec.talos_options import without_private_patches
from meshlab.model.spec.writing.block_layout import NOT_READY_HINT, iter_block_lines
from meshlab.model.spec.writing.compact import compact_lines
from meshlab.model.topology import Topology, get_stated_components

_SECTIONS: dict[type[components.Component], str] = {
    components.Site: "sites",
    components.Host: "hosts",
    components.Machine: "machines",
    components.Link: "links",
    components.Overlay: "overlay",
    components.Discovery: "discovery",
    components.Orchestrator: "orchestrator",
    components.Kms: "kms",
    components.Registry: "registry",
    components.RaftGroup: "raft-groups",
    components.Service: "services",
    components.Workload: "workloads",
    components.Application: "applications",
    components.LoadBalancer: "load-balancers",
    components.MachineGroup: "groups",
    components.Firewall: "firewalls",
}
_SINGLETON_SECTIONS = {"overlay", "discovery", "orchestrator", "kms", "registry"}
_UNITS: dict[Dimension, tuple[str, ...]] = {
    "duration": ("d", "h", "m", "s"),
    "size": ("PB", "TiB", "TB", "GiB", "GB", "MiB", "MB", "B"),
    "rate": ("Gbps", "Mbps", "bps"),
    "frequency": ("/y", "/mo", "/w", "/d", "/h", "/s"),
}
"""The units to write, in order of preference; the last is the base unit."""
_DURATION_FIELDS = {
    "latency",
    "boot",
    "fsync",
    "repair",
    "heartbeat",
    "election",
    "lease",
    "dead_server_after",
    "grace_period",
    "snapshot_every",
    "backup_every",
    "every",
    "eviction_delay",
    "startup",
    "failover",
    "switchover",
    "delivery",
    "request_timeout",
    "max_latency",
    "health_check",
}
_SIZE_FIELDS = {
    "memory",
    "max_memory",
    "memory_limit",
    "reserved_memory",
    "size",
    "database_size",
    "endurance",
    "throughput",
    "quota",
    "included_traffic",
    "response_size",
}


def to_spec_dict(topology: Topology) -> dict[str, Any]:
    """Return the spec as plain data, with its sections in reading order."""
    data: dict[str, Any] = {"meshlab": "v1", "name": topology.name}
    sections = {
        "versions": topology.versions,
        "networks": topology.networks,
        "control-plane": topology.settings,
    }
    for key, section_values in sections.items():
        if settings := dump_fields(section_values):
            data[key] = settings
    data |= _dump_stated(topology, "installer_image", "extensions", "patches")
    for cls, section in _SECTIONS.items():
        entries = [_dump_component(topology, component) for component in get_stated_components(topology, cls)]
        if entries:
            data[section] = entries[0] if section in _SINGLETON_SECTIONS else entries
    data |= _dump_stated(topology, "monitoring", "backups", "drawn")
    if topology.users:
        data["users"] = [_dump_users(topology, group) for group in topology.users]
    data |= _dump_stated(topology, "demand")
    for key, table in vars(topology.tables).items():
        if table:  # Each is one file name, or a list of file names and rows.
            data[key] = table if isinstance(table, str) else [_dump_input(item) for item in table]
    if topology.profiles:
        data["profiles"] = [dump_profile(profile) for profile in topology.profiles]
    return data | _dump_stated(topology, "accepted_risks", "left_out")


def _dump_stated(topology: Topology, *names: str) -> dict[str, Any]:
    """Return those of some top-level fields that are not empty."""
    values = {name: getattr(topology, name) for name in names}
    return {name.replace("_", "-"): dump_value(name, value) for name, value in values.items() if value}


def _dump_users(topology: Topology, group: UserGroup) -> dict[str, Any]:
    """Return a group of users, without its delays to sites that have been removed."""
    entry = dump_fields(replace(group, latency=()))
    if "share" in entry:
        entry["share"] = _format_share(group.share)
    delays = {site: _dump_distribution(delay) for site, delay in group.latency if site in topology}
    if delays:
        entry["latency"] = delays
    return entry


def _dump_input(item: Any) -> Any:
    """Return a file name, a row of a table, an offer or an entry of `usage`."""
    if isinstance(item, Offer):
        disks = [dump_value("size", size) for size in item.storage]
        return dump_fields(replace(item, storage=())) | {"storage": disks[0] if len(disks) == 1 else disks}
    if isinstance(item, UsageFiles):
        is_one_plain_file = item == UsageFiles(item.files[:1])
        return item.files[0] if is_one_plain_file else dump_fields(item)
    return item if isinstance(item, str) else dict(item)


def dump(topology: Topology, comments: Mapping[str, str] | None = None, *, compact: bool = False) -> str:
    """Return the spec as YAML that `parse` reads back to exactly the same values, also in a later release.

    Imported patches that may contain secrets are left out. Call `save_private_patches` first to keep them.

    Parameters
    ----------
    topology
        The cluster to write.
    comments
        Text to put above top-level keys, by key.
    compact
        Lay the spec out for hand editing: short values on one line, similar entries as YAML merges. Otherwise each
        value has its own line and each gap a comment at its field.

    Examples
    --------
    >>> from meshlab.model.spec import parse, reference
    >>> parse(dump(reference(), compact=True)).components == reference().components
    True
    """
    data = to_saved_document(topology.keep_versions(topology.versions))
    layout = compact_lines if compact else iter_block_lines
    return "".join(f"{line}\n" for line in layout(data, _with_hints(topology, comments or {})))


def to_saved_document(topology: Topology) -> dict[str, Any]:
    """Return the data that `dump` writes."""
    data = to_spec_dict(without_private_patches(topology))
    _add_assumed_values(topology, data)
    head = {key: data[key] for key in ("meshlab", "name", "versions") if key in data}
    return head | data


def _add_assumed_values(topology: Topology, data: dict[str, Any]) -> None:
    """Record the value of each gap, so that `parse` can tell which of them were edited in the file."""
    for cls, section in _SECTIONS.items():
        entries = data.get(section, [])
        entries = [entries] if isinstance(entries, dict) else entries
        pairs = list(zip(get_stated_components(topology, cls), entries, strict=False))
        pairs += [(topology[zone["name"]], zone) for entry in entries for zone in entry.get("zones", ())]
        for component, entry in pairs:
            if values := dump_assumed_values(topology, component):
                entry["assumed"] = values


def dump_assumed_values(topology: Topology, component: components.Component) -> dict[str, Any]:
    """Return the current values of a component's gaps, with units."""
    return {
        # Empty values are written as they are. An empty string can stand for an empty list.
        field: value and dump_value(field.replace("-", "_"), value)
        for field, value in iter_gap_values(topology, component)
    }


def _with_hints(topology: Topology, comments: Mapping[str, str]) -> dict[str, str]:
    """Explain the keys that an import from a running cluster adds."""
    hints = []
    if topology.not_ready:
        hints.append(NOT_READY_HINT)
    if any(machine.observed for machine in topology.machines):
        hints.append(
            "`observed` lists values that were read from the Node. Plans apply one only if you delete its entry."
        )
    if not hints:
        return dict(comments)
    return {**comments, "machines": "\n".join((comments.get("machines", ""), *hints)).strip()}


def _dump_component(topology: Topology, component: components.Component) -> dict[str, Any]:
    """Return a component's entry. The cases are those in which the spec's shape differs from the dataclass."""
    entry = dump_fields(component)
    match component:
        case components.Site():
            # Zones and uplinks are components of their own, but the spec nests them in their site.
            for key, cls in (("zones", components.Zone), ("uplinks", components.Uplink)):
                for part in map(dump_fields, get_stated_components(topology, cls)):
                    if part.pop("site") == component.name:
                        entry.setdefault(key, []).append(part)
        case components.Machine() if component.zone:
            entry.pop("site")  # The zone implies it.
        case components.Workload():
            # Removing a component can leave these references without a target.
            nodes = ("", *component.machines)  # "" stands for a pod that has no node.
            for key, known in (("optional-needs", topology), ("not-ready", nodes), ("not-started", nodes)):
                if key in entry:
                    entry[key] = [name for name in entry[key] if name in known]
        case components.Link():
            a, b, name = entry.pop("a"), entry.pop("b"), entry.pop("name")
            name_field = {} if name == f"{a}--{b}" else {"name": name}
            entry = {**name_field, "between": [a, b], **entry}
    return entry


def dump_profile(profile: PlatformProfile) -> dict[str, Any]:
    """Return the keys in which a profile differs from the bundled one with its name, or from the defaults."""
    base = vars(get_base_profile(profile.name))
    return {
        key.replace("_", "-"): dump_value(key, value)
        for key, value in vars(profile).items()
        if key == "name" or value != base[key]
    }


def dump_fields(value: Any) -> dict[str, Any]:
    """Return a dataclass's non-default fields, with the name first and reliability and provenance last."""
    data: dict[str, Any] = {}
    trailing: dict[str, Any] = {}
    for field in fields(value):
        if field.name in ("assumed", "stated_defaults"):  # These only decide what else is written.
            continue
        field_value = getattr(value, field.name)
        if field.name == "reliability":
            trailing.update(dump_reliability(field_value))
            continue
        if field_value is None or (
            field_value == field.default and not _has_other_default(value, field.name)
        ):
            continue
        # A named component's `source` and `gaps` are remarks, so they come last.
        target = trailing if field.name in ("source", "gaps") and "name" in data else data
        key = field.name.replace("_", "-")
        if isinstance(value, components.LoadBalancer) and field.name == "ports":
            target[key] = list(field_value)  # Elsewhere, `ports` is a range.
        else:
            target[key] = dump_value(field.name, field_value)
    return data | trailing


def _has_other_default(value: Any, name: str) -> bool:
    """Return whether the loader's default for a field can differ from the dataclass's, so that it must be written.

    The loader takes an omitted volume type from the storage driver, if there is one. It takes omitted Raft timers from
    the group's engine, whereas the dataclass has etcd's. A running cluster keeps a version that is omitted.
    """
    if isinstance(value, components.Versions):
        return name in value.stated_defaults
    if name in ("volume", "type"):
        return bool(getattr(value, "storage_driver", "") or getattr(value, "driver", ""))
    return (
        isinstance(value, components.RaftGroup)
        and value.engine != "etcd"
        and name in ("heartbeat", "election", "lease")
    )


def dump_reliability(reliability: components.Reliability | None) -> dict[str, Any]:
    if reliability is None:
        return {}
    data: dict[str, Any] = {"fails": _format_frequency(reliability.rate)}
    if (reliability.low, reliability.high) not in ((reliability.rate, reliability.rate), (0.0, 0.0)):
        data["fails-between"] = [_format_frequency(reliability.low), _format_frequency(reliability.high)]
    data["repair"] = _dump_distribution(reliability.repair)
    return data


def _format_frequency(per_second: float) -> str:
    return _format_quantity(per_second, "frequency")


@lru_cache(maxsize=1024)
def _format_quantity(value: float, dimension: Dimension) -> str:
    """Return a quantity in a readable unit from which it is parsed back without rounding.

    The fewest digits win, and then the preferred unit. Exponents, ``0.5GB`` and ``1.5h`` do not count as readable.
    """
    units = ("ms", "us", "s") if dimension == "duration" and 0 < value < 1 else _UNITS[dimension]
    for digits in (6, 15, 17):  # 17 significant digits represent any float exactly.
        for unit in units:
            factor = UNITS[dimension][unit]
            text = f"{value / factor:.{digits}g}"
            number = float(text)
            is_unit_too_large = factor > 1 and (
                number < 1 or (dimension == "duration" and not number.is_integer())
            )
            if number * factor == value and not is_unit_too_large and "e" not in text:
                return f"{text}{unit}"
    return f"{float(value)!r}{units[-1]}"


def _format_share(share: float) -> str | float:
    """Return a percentage if it is parsed back without rounding."""
    text = f"{share * 100:.6g}%"
    return text if parse_with_unit(text, "share") == share else share


def _dump_distribution(distribution: Distribution) -> Any:
    forms = {
        "uniform": {"low": distribution.a, "high": distribution.b},
        "lognormal": {"median": distribution.a, "sigma": distribution.b},
        "exponential": {"mean": distribution.a},
        "triangular": {"low": distribution.a, "mode": distribution.b, "high": distribution.c},
        "gamma": {"mean": distribution.a, "shape": distribution.b},
    }
    if distribution.kind == "constant":
        return _format_quantity(distribution.a, "duration")
    data: dict[str, Any] = {}
    for key, value in forms[distribution.kind].items():
        data[key] = value if key in ("sigma", "shape") else _format_quantity(value, "duration")
    if distribution.source:
        data["source"] = distribution.source
    return data


def dump_value(name: str, value: Any) -> Any:
    """Return a field's value in the spec's notation. The field's `name` selects the unit or shape."""
    if isinstance(value, Distribution):
        return _dump_distribution(value)
    if name in _DURATION_FIELDS:
        return _format_quantity(value, "duration")
    if name in _SIZE_FIELDS or name.endswith("storage"):
        return _format_quantity(value, "size")
    if name in ("bandwidth", "network_rate"):
        return _format_quantity(value, "rate")
    if name in ("planned_restarts", "software_faults", "bad_changes") or name.endswith("outages"):
        return _format_frequency(value)
    if name in ("max_load", "daily_low"):
        return _format_share(value)
    if name == "ports":
        first, last = value
        return first if first == last else f"{first}-{last}"
    if name == "patches":
        return [patch.text if isinstance(patch, InlinePatch) else patch for patch in value]
    # `versions.images` has pairs, whereas the `images` of a profile are patterns.
    is_image_mapping = name == "images" and any(isinstance(item, tuple) for item in value)
    if is_image_mapping or name in ("labels", "inferred_from", "replica_names", "renamed"):
        return dict(value)
    if name == "extended_resources":
        return {key: int(amount) if amount == int(amount) else amount for key, amount in value}
    if name in ("args", "consensus_args"):
        return {option: list(item) if isinstance(item, tuple) else item for option, item in value}
    if is_dataclass(value):
        return dump_fields(value)
    if name in ("affinity", "anti_affinity", "spread"):
        # A term with only a topology key is written as that key.
        return [term if len(term) > 1 else term["topology"] for term in map(dump_fields, value)]
    if isinstance(value, tuple):
        return [dump_fields(item) if is_dataclass(item) else item for item in value]
    return value
