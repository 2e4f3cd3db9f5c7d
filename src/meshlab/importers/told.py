"""What a person reads of an import: what was found where, what was left out, and each thing assumed, once."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence

from meshlab.importers.defaults.filling import AS_THERE
from meshlab.importers.interface import Gap, Imported
from meshlab.model.scope import GAP_KEYS, scope_of

_FEW = 4


def told(imported: Imported) -> Iterator[str]:
    """Gives the lines: machines by place, what was left out, what was assumed of whom; the spec has it part by part."""
    topology = imported.topology
    for site in topology.sites:
        here = [machine for machine in topology.machines if machine.site == site.name]
        masters = [machine.name for machine in here if machine.role == "control-plane"]
        workers = [machine.name for machine in here if machine.role == "worker"]
        said = [
            f"{len(some)} {what}{'s' * (len(some) > 1)} ({_few(some)})"
            for what, some in (("control-plane node", masters), ("worker", workers))
            if some
        ]
        yield f"found in {site.name}: {', '.join(said) or 'no machine'}"
    if topology.applications:
        names = [one.name for one in topology.all_workloads]
        yield f"found {len(names)} workload{'s' * (len(names) > 1)}: {_few(names)}"
    scope = scope_of(topology)
    yield from (*scope.notes, *scope.not_ready_notes())
    yield from (f"left out: {one}" for one in topology.left_out)
    yield from _gaps(gap for gap in imported.gaps if gap.field not in GAP_KEYS)


def _gaps(gaps: Iterable[Gap]) -> Iterator[str]:
    """Gaps of one text in one line; last, in one line too, what is simply as in the reference cluster."""
    alike: dict[tuple[str, str], list[Gap]] = {}
    usual = set()
    for gap in gaps:
        why, _, assumed = gap.text.partition("; ")
        if assumed.startswith(AS_THERE):
            usual.add(gap.field)
        else:
            alike.setdefault((gap.field, why), []).append(gap)
    for (field, why), some in alike.items():
        one = all(gap.text == some[0].text for gap in some)
        text = some[0].text if one else f"{why}; see the spec for the assumed values"
        yield f"gap: {_few([gap.component for gap in some])}, {field}: {text}"
    if usual:
        yield f"gap: {', '.join(sorted(usual))}: where not specified, {AS_THERE}"


def _few(names: Sequence[str]) -> str:
    """Names as a person lists them, the first few of many."""
    if len(names) > _FEW:
        names = [*names[: _FEW - 1], f"{len(names) - _FEW + 1} more"]
    return " and ".join(filter(None, [", ".join(names[:-1]), *names[-1:]]))
