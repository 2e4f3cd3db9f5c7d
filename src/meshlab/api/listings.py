"""Tuples and dicts that display as tables, such as ``cluster.machines``. They compare equal to plain ones."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import asdict
from operator import attrgetter
from typing import TYPE_CHECKING, Any, SupportsIndex, overload

from meshlab.api.result import Columns, Table, build_frame, tabulate_items
from meshlab.base.units import UNITS
from meshlab.model import Component, Link, Machine, Workload
from meshlab.model.components import (
    Firewall,
    Host,
    LoadBalancer,
    MachineGroup,
    RaftGroup,
    Service,
    Site,
    Zone,
)

if TYPE_CHECKING:
    import pandas as pd

    from meshlab.simulate.scenario.scenario import Scenario


_GIB = 2**30


def _get_fields(column_type: type, *names: str) -> Columns:
    """Return a column for each of these attributes."""
    return {name: (column_type, attrgetter(name)) for name in names}


def _build_names_column(field: str) -> Columns:
    """Return a column that joins the names in an attribute."""
    return {field: (str, lambda item: ", ".join(getattr(item, field)))}


_SIZE_COLUMNS: Columns = {
    "cores": (float, lambda item: item.cores or None),
    "memory_gib": (float, lambda item: item.memory / _GIB or None),
}
_COLUMNS_BY_CLASS: dict[type[Component], Columns] = {
    Machine: {
        **_get_fields(str, "role", "site", "zone"),
        **_get_fields(str, "address", "instance_type"),
        **_SIZE_COLUMNS,
        "disk_gib": (float, lambda machine: sum(disk.size for disk in machine.disks) / _GIB or None),
    },
    Site: _get_fields(str, "place", "region", "network"),
    Zone: _get_fields(str, "site", "subnet"),
    Host: {**_SIZE_COLUMNS, "usd_per_month": (float, lambda host: host.monthly_cost)},
    Link: {
        **_get_fields(str, "a", "b"),
        "mean_latency_ms": (float, lambda link: 1000 * link.latency.mean),
        "bandwidth_gbps": (float, lambda link: link.bandwidth / 1e9 or None),
        **_get_fields(float, "loss"),
        **_get_fields(int, "mtu"),
    },
    RaftGroup: {**_get_fields(str, "engine"), **_build_names_column("voters"), **_get_fields(int, "quorum")},
    Service: {**_get_fields(str, "role"), **_build_names_column("members"), **_build_names_column("needs")},
    Workload: {
        **_get_fields(str, "namespace", "controller"),
        **_get_fields(int, "replicas"),
        **_SIZE_COLUMNS,
        "storage_gib": (float, lambda workload: sum(claim.size for claim in workload.claims) / _GIB),
        **_build_names_column("machines"),
    },
    LoadBalancer: {**_get_fields(str, "technology", "address"), **_build_names_column("targets")},
    MachineGroup: {**_get_fields(str, "technology"), **_build_names_column("machines")},
    Firewall: {**_build_names_column("machines"), "rules": (int, lambda firewall: len(firewall.rules))},
}
_MIXED_COLUMNS: Columns = {
    **_get_fields(str, "kind"),
    "fails_per_year": (float, lambda c: c.reliability and c.reliability.rate * UNITS["duration"]["y"]),
}


class _DisplayedAsTable:
    """Displays a collection as its `to_frame`."""

    def to_frame(self) -> pd.DataFrame:
        """Return one row per item."""
        raise NotImplementedError

    def _to_table(self) -> Table:
        frame = self.to_frame()
        return Table(f"{len(frame)} {'item' if len(frame) == 1 else 'items'}", frame)

    def __repr__(self) -> str:
        return repr(self._to_table())

    def _repr_html_(self) -> str:
        return self._to_table()._repr_html_()


class Records[T](_DisplayedAsTable, tuple[T, ...]):
    """Dataclasses with plain fields, the first of which is the index."""

    def to_frame(self) -> pd.DataFrame:
        """Return one row per item."""
        import pandas as pd

        frame = pd.DataFrame([asdict(item) for item in self])  # type: ignore[call-overload]
        return frame.set_index(frame.columns[0]) if self else frame

    @overload
    def __getitem__(self, index: SupportsIndex) -> T: ...

    @overload
    def __getitem__(self, index: slice) -> Records[T]: ...

    def __getitem__(self, index: SupportsIndex | slice) -> Any:
        items: Any = super().__getitem__(index)
        return type(self)(items) if isinstance(index, slice) else items


class Components[T](Records[T]):
    """Components of a cluster. The columns depend on their kind."""

    def to_frame(self) -> pd.DataFrame:
        """Return one row per component, indexed by name. A size that the spec does not give is NaN."""
        components: tuple[Any, ...] = self
        for cls, columns in _COLUMNS_BY_CLASS.items():
            if components and all(isinstance(component, cls) for component in components):
                return _tabulate(cls.kind, components, columns)
        return _tabulate("component", components, _MIXED_COLUMNS)


class Scenarios(_DisplayedAsTable, dict[str, "Scenario"]):
    """Scenarios by name."""

    def to_frame(self) -> pd.DataFrame:
        """Return one row per scenario, with its simulated time and its faults."""
        rows = ((name, item.horizon, "; ".join(map(str, item.faults))) for name, item in self.items())
        return build_frame(rows, {"scenario": str, "horizon_s": float, "faults": str})


def _tabulate(index: str, components: Iterable[Component], columns: Columns) -> pd.DataFrame:
    return tabulate_items(components, {index: (str, attrgetter("name")), **columns})
