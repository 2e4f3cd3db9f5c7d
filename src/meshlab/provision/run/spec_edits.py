"""Compare two specs, component by component and field by field, without showing secrets."""

import re
from collections import Counter
from collections.abc import Iterator, Mapping
from dataclasses import replace
from typing import Any

from meshlab.base.masking.text import mask_argument, mask_text
from meshlab.importers.snapshot.changes.fields import Fields, flatten
from meshlab.model import Topology
from meshlab.model.spec.inline_patch import InlinePatch
from meshlab.model.spec.writing.write import to_spec_dict
from meshlab.provision.plan.changes import Change, rank_field
from meshlab.provision.systems.kubernetes.list_entries import mask_urls, parse_options

CLUSTER = "cluster"
"""The component that has the spec's top-level values, such as `versions`."""
Components = dict[str, Fields]
"""A spec's fields by component, such as ``machine worker-1``. The values are not masked."""

_KINDS = {
    "workloads": "workload",
    "machines": "machine",
    "applications": "application",
    "hosts": "host",
    "sites": "site",
    "links": "link",
    "raft-groups": "Raft group",
    "services": "service",
    "load-balancers": "load balancer",
    "groups": "group",
    "firewalls": "firewall",
}
"""The sections that list components, with what each entry is called."""
_KEYS_WITHOUT_EFFECT = ("meshlab", "source", "gaps", "drawn", "inferred-from")
_DETAIL_PATTERN = re.compile(r"^(?:fails|repair|boot)\b|\]\.(?!size$)")
"""The fields that a new component's summary omits: failure statistics, and all of a list's entry but its size."""
_OPTION_FIELDS = ("args.", "consensus-args.")


def read_components(topology: Topology) -> Components:
    """Return the fields that a spec sets. Versions and replica counts are included even if they are defaults."""
    spec = to_spec_dict(replace(topology, candidates=()))
    versions = {"talos": topology.versions.talos, "kubernetes": topology.versions.kubernetes}
    spec["versions"] = versions | spec.get("versions", {})
    components = {}
    for section, kind in _KINDS.items():
        for entry in spec.pop(section, ()):
            name = entry.pop("name", "") or "--".join(entry.pop("between"))  # A link may have no name.
            if section == "workloads":
                entry.setdefault("replicas", topology.workload(name).replicas)
            components[f"{kind} {name}"] = flatten(_simplify(entry))
    return {CLUSTER: flatten(_simplify(spec)), **components}


def _simplify(value: Any) -> Any:
    """Drop provenance, and write each unnamed entry of a list as one line, so that an insertion shifts no other."""
    if isinstance(value, Mapping):
        return {
            key: item if key in ("labels", "args", "consensus-args") else _simplify(item)
            for key, item in value.items()
            if key not in _KEYS_WITHOUT_EFFECT
        }
    if not isinstance(value, (list, tuple)):
        return int(value) if isinstance(value, float) and value.is_integer() else value
    entries = list(map(_simplify, value))
    if all(isinstance(entry, Mapping) and "name" in entry for entry in entries):
        return entries
    return [_join_fields(flatten(entry)) if isinstance(entry, Mapping) else entry for entry in entries]


def compare_specs(before: Topology, after: Topology) -> list[Change]:
    """Return the edits that turn one spec into another.

    Examples
    --------
    >>> import meshlab
    >>> cluster = meshlab.load("hardened")
    >>> compare_specs(cluster.topology, cluster.update("tron", memory="48GiB").topology)
    [Change(component='workload tron', action='edit', field='memory', before='40GiB', after='48GiB')]
    """
    return compare_components(read_components(before), read_components(after))


def compare_components(before: Components, after: Components) -> list[Change]:
    """Return the masked differences. A component that is added or removed as a whole has no `field`."""
    changes = []
    for name in {**after, **before}:
        if name not in before:
            changes.append(Change(name, "add", after=_describe_component(after[name])))
        elif name not in after:
            changes.append(Change(name, "remove", before=_describe_component(before[name])))
        else:
            old, new = before[name], after[name]
            for field in sorted({**new, **old}, key=rank_field):
                if old.get(field) != new.get(field):
                    changes += _compare_field(name, field, old.get(field, ""), new.get(field, ""))
    return changes


def _compare_field(
    component: str, field: str, old: str | tuple[str, ...], new: str | tuple[str, ...]
) -> Iterator[Change]:
    """Yield the removed and added entries of a list, or else one edit. An unset value is empty."""
    are_lists = isinstance(old or (), tuple) and isinstance(new or (), tuple)
    if are_lists and Counter(old) != Counter(new):
        for entry in (Counter(old) - Counter(new)).elements():
            yield Change(component, "remove", field, before=_mask(field, entry))
        for entry in (Counter(new) - Counter(old)).elements():
            yield Change(component, "add", field, after=_mask(field, entry))
    else:
        yield Change(component, "edit", field, _mask(field, old), _mask(field, new))


def _describe_component(fields: Fields) -> str:
    """List the fields that identify a new component. Of a disk or volume, that is its size."""
    shown = (field for field in sorted(fields, key=rank_field) if not _DETAIL_PATTERN.search(field))
    return _join_fields({field: _mask(field, fields[field]) for field in shown})


def _join_fields(fields: Mapping[str, str | tuple[str, ...]]) -> str:
    return ", ".join(
        f"{field} {value if isinstance(value, str) else ' '.join(value)}" for field, value in fields.items()
    )


def _mask(field: str, value: str | tuple[str, ...]) -> str:
    """Return a value for display. A client's options and an archive's URL can grant access."""
    if isinstance(value, tuple):
        return " ".join(_mask(field, entry) for entry in value)
    if not value:
        return ""
    if field.startswith(_OPTION_FIELDS):
        [option] = parse_options([f"{field.partition('.')[2]}={value}"])
        return str(option.masked_value)
    if field.endswith("patches") and "\n" in value:  # The text of an inline patch ends with a newline.
        return str(InlinePatch(value))
    if field.endswith("checksum"):
        return value
    return mask_argument(mask_urls(value)) if "://" in value else mask_text(value)
