"""Summarize an import for the user: machines found, items skipped and values assumed (gaps)."""

from collections.abc import Iterable, Iterator, Sequence

from meshlab.base.messages.sanitize import join_names
from meshlab.importers.defaults.components import FROM_REFERENCE
from meshlab.importers.interface import Gap, Imported
from meshlab.model.assumptions.scope import GAP_KEYS
from meshlab.model.resolved_design import resolve

_MAX_LISTED_NAMES = 4


def summarize_import(imported: Imported) -> Iterator[str]:
    """Yield the summary lines. The spec has the details for each component."""
    topology = imported.topology
    for site in topology.sites:
        machines = [machine for machine in topology.machines if machine.site == site.name]
        control_planes = [machine.name for machine in machines if machine.role == "control-plane"]
        workers = [machine.name for machine in machines if machine.role == "worker"]
        counts = [
            f"{len(members)} {role}{'s' * (len(members) > 1)} ({_format_names(members)})"
            for role, members in (("control-plane node", control_planes), ("worker", workers))
            if members
        ]
        yield f"found in {site.name}: {', '.join(counts) or 'no machine'}"
    if topology.applications:
        names = [item.name for item in topology.all_workloads]
        yield f"found {len(names)} workload{'s' * (len(names) > 1)}: {_format_names(names)}"
    scope = resolve(topology).coverage
    yield from (*scope.notes, *scope.not_ready_notes())
    yield from (f"left out: {item}" for item in topology.left_out)
    yield from _summarize_gaps(gap for gap in imported.gaps if gap.field not in GAP_KEYS)


def _summarize_gaps(gaps: Iterable[Gap]) -> Iterator[str]:
    """Yield one line for each group of similar gaps, then one for all reference cluster defaults."""
    groups: dict[tuple[str, str], list[Gap]] = {}
    default_fields = set()
    for gap in gaps:
        reason, _, assumed = gap.text.partition("; ")
        if assumed.startswith(FROM_REFERENCE):
            default_fields.add(gap.field)
        else:
            groups.setdefault((gap.field, reason), []).append(gap)
    for (field, reason), group in groups.items():
        identical = all(gap.text == group[0].text for gap in group)
        text = group[0].text if identical else f"{reason}; see the spec for the assumed values"
        yield f"gap: {_format_names([gap.component for gap in group])}, {field}: {text}"
    if default_fields:
        yield f"gap: {', '.join(sorted(default_fields))}: where not specified, {FROM_REFERENCE}"


def _format_names(names: Sequence[str]) -> str:
    """Join names with commas and "and", truncating a long list."""
    if len(names) > _MAX_LISTED_NAMES:
        names = [*names[: _MAX_LISTED_NAMES - 1], f"{len(names) - _MAX_LISTED_NAMES + 1} more"]
    return join_names(names)
