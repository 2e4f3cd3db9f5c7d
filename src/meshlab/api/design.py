"""The part of `Cluster` that edits, exports and displays the design."""

from __future__ import annotations

import warnings
from collections.abc import Iterable, Mapping
from dataclasses import fields as dataclass_fields
from dataclasses import replace
from datetime import date
from functools import cached_property
from html import escape
from pathlib import Path
from typing import TYPE_CHECKING, Any, Self

from meshlab.api import arguments, edits
from meshlab.api.design_summary import summarize_design
from meshlab.api.listings import Components, Records
from meshlab.api.project.spec_file import (
    CompletedSave,
    PendingSave,
    prepare_save,
    record_renames,
    record_save,
)
from meshlab.api.result import finish_plot, raise_missing_attribute
from meshlab.base.keywords import accepts_spec_keys
from meshlab.base.messages.sanitize import shorten
from meshlab.model import Component, InputError, Topology, UnknownComponent
from meshlab.model.reference_date import resolve_date
from meshlab.model.spec.schemas import cluster as schema
from meshlab.model.spec.schemas.base import SpecModel
from meshlab.model.spec.schemas.component import ComponentSpec
from meshlab.model.spec.schemas.workloads import WorkloadSpec
from meshlab.model.spec.talos_options import without_private_patches
from meshlab.model.tables.loading import find_table_files

if TYPE_CHECKING:
    import networkx as nx
    import pandas as pd
    from matplotlib.axes import Axes
    from matplotlib.figure import Figure

    from meshlab.api.live.initial_state import InitialClusterState
    from meshlab.importers.interface import Gap

UPDATABLE_SECTIONS: tuple[type[SpecModel], ...] = (
    *ComponentSpec.__subclasses__(),
    WorkloadSpec,
    schema.VersionsSpec,
    schema.NetworksSpec,
    schema.ControlPlaneSpec,
    schema.Spec,
)
_ENGINE_MEMBERS = frozenset(
    {"admission_webhooks_of", "all_workloads", "aws_region", "binding", "captured", "dependencies_of"}
    | {"get_components", "graph", "inputs", "origin", "platform", "pods_needed", "tables"}
    | {"with_component", "without"}
)
"""Members that the analyses use and the guides do not teach. They work, but completion leaves them out."""
_RECORD_FIELDS = ("drawn", "demand", "accepted_risks")
"""The fields that display as tables, besides the components."""


def get_topology_fields(topology: Topology) -> dict[str, Any]:
    """Return the constructor arguments of a topology."""
    return {field.name: getattr(topology, field.name) for field in dataclass_fields(Topology) if field.init}


def _describe_design(topology: Topology) -> tuple[object, ...]:
    """Return the spec and the files that it uses, in a form that does not depend on where it is saved."""
    topology = topology.keep_versions(topology.versions)  # A saved copy states them.
    table_files = [[file.resolve() for file in find_table_files(topology, key)] for key in edits.TABLE_KEYS]
    return edits.relocate_files(topology, Path()) | {"usage": None}, table_files


class Design(Topology):
    """A topology with validated edits. Every edit returns a new object; see `Cluster`."""

    def __init_subclass__(cls, **options: Any) -> None:
        super().__init_subclass__(**options)
        arguments.explain_method_call_errors(cls)

    def __post_init__(self) -> None:
        object.__setattr__(self, "components", Components(self.components))
        for name in _RECORD_FIELDS:
            object.__setattr__(self, name, Records(getattr(self, name)))
        super().__post_init__()

    def _collect[C: Component](self, components: Iterable[C]) -> tuple[C, ...]:
        return Components(components)

    @cached_property
    def topology(self) -> Topology:
        """The same design as a plain `Topology`, without any live binding."""
        plain_tuples = {
            name: tuple(getattr(self, name)) for name in ("components", "candidates", *_RECORD_FIELDS)
        }
        fields: dict[str, Any] = get_topology_fields(self) | plain_tuples
        return Topology(**fields)

    @cached_property
    def _validated_topology(self) -> Topology:
        """The topology after validation, which `with_component` and `dataclasses.replace` bypass."""
        edits.validate_spec(edits.to_spec(self.topology), self.name)
        return self.topology

    @property
    def gaps(self) -> tuple[Gap, ...]:
        """The values that were assumed rather than specified, each with its component and field."""
        from meshlab.importers.interface import Imported

        return Records(Imported.from_topology(self).gaps)

    def _with_topology(self, topology: Topology) -> Self:
        """Return a copy with another design, keeping the binding and the tables from `with_inputs`."""
        fields: dict[str, Any] = get_topology_fields(topology) | {"inputs": self.inputs}
        return replace(self, **fields)

    def _prepare_design(self) -> Topology:
        """Return the design to analyse. A bound cluster adds its running workloads."""
        return self._validated_topology

    def _prepare_observed(self) -> tuple[Topology, InitialClusterState | None]:
        """Return the design to analyse, and the live state to start from if there is one."""
        return self._prepare_design(), None

    @accepts_spec_keys(schema.MachineSpec)
    def add_machine(self, name: str, *, like: str | Component | None = None, **fields: Any) -> Self:
        """Return the cluster with one more machine.

        It joins the groups, firewalls and load balancers of its peers. A control-plane node also joins etcd and
        serves the Kubernetes API. Workloads, including Vault, do not move; use `update` for that.

        Parameters
        ----------
        name
            Name of the new machine.
        like
            A machine to copy, including its failure rate. It is converted for a site of another provider.
        **fields
            Spec keys, with units and with underscores for dashes: ``role``, ``site``, ``zone``, ``cores``,
            ``memory="128GiB"``, ``instance_type``, ``disks``, ``fails="0.1/y"``. ``address`` defaults to the
            next free one; for a physical machine it is then listed in `gaps` until you set it. With ``offer``
            and ``site``, it gets the size and the price of that offer.

        Raises
        ------
        InputError
            The result is not a valid spec, or the subnet is full.
        UnknownComponent
            `like` does not exist.

        Examples
        --------
        >>> import meshlab
        >>> bigger = meshlab.reference().add_machine("worker-4", like="worker-3", memory="128GiB")
        >>> bigger.machine("worker-4").address
        '10.40.0.14'
        """
        template = self.topology.machine(arguments.get_name(like)) if like else None
        return self._with_topology(edits.add_machine(self.topology, name, template, fields))

    @accepts_spec_keys(schema.SiteSpec)
    def add_site(
        self,
        name: str,
        *,
        like: str | Component | None = None,
        latency: arguments.Duration | None = None,
        **fields: Any,
    ) -> Self:
        """Return the cluster with one more site. Machines need its links: see `like`, `latency` and `add_link`.

        Parameters
        ----------
        name
            Name of the new site.
        like
            A site without zones to copy: its rent, failure rates, uplinks and links, but not its machines, network or
            firewall rules. The link between the two is a copy of its first link to another site.
        latency
            The median delay to each other site, one way. If it is omitted, the copied delays count as assumed.
            Without `like`, the links' failure rates are assumed.
        **fields
            Spec keys: ``place`` (``"datacentre"``, ``"hosted"``, ``"aws-region"`` or ``"cloud"``), ``provider``,
            ``included_traffic="20TB"``, ``candidate=True`` (see `candidates`), ``region``, ``network``
            (CIDR), ``zones`` (names or dicts), ``fails="0.3/y"``, ``repair="2h"``, ``monthly_cost=400`` (rent),
            ``uplinks=["1Gbps", "1Gbps"]`` (bandwidths or dicts).

        Raises
        ------
        InputError
            The result is not a valid spec.

        Examples
        --------
        >>> import meshlab
        >>> len(meshlab.reference().add_site("dc-2", network="10.41.0.0/24").sites)
        3
        """
        if like:
            return self._with_topology(
                edits.copy_site(self.topology, name, arguments.get_name(like), fields, latency)
            )
        return self._with_topology(edits.add_site(self.topology, name, fields, latency))

    @accepts_spec_keys(schema.LinkSpec, omit=("between",))
    def add_link(self, a: str | Component, b: str | Component, **fields: Any) -> Self:
        """Return the cluster with one more network link, named ``"a--b"`` by default.

        Parameters
        ----------
        a, b
            The sites, zones or machines that it connects.
        **fields
            Spec keys: ``latency="4ms"`` (one way, required), ``bandwidth="1Gbps"``, ``loss="0.1%"``, ``mtu``,
            ``routed``, ``fails="3/y"``, ``repair="30m"``, ``name``.

        Raises
        ------
        InputError
            The two are already linked, or the result is not a valid spec.

        Examples
        --------
        >>> import meshlab
        >>> cluster = meshlab.reference().add_site("dc-2").add_link("dc-1", "dc-2", latency="12ms")
        >>> cluster.links[-1].name
        'dc-1--dc-2'
        """
        return self._with_topology(edits.add_link(self.topology, edits.to_yaml_value([a, b]), fields))

    @accepts_spec_keys(WorkloadSpec)
    def add_workload(
        self, name: str, *, machines: arguments.Names = (), like: str | Component | None = None, **fields: Any
    ) -> Self:
        """Return the cluster with one more workload.

        Parameters
        ----------
        name
            Name of the new workload.
        machines
            Where it runs, one replica on each. By default its pods are placed as kube-scheduler would.
        like
            A workload to copy.
        **fields
            Spec keys: ``role`` (``"vault"``, ``"solana"``, ``"ethereum"`` or ``"tron"``), ``cores``,
            ``memory="48GiB"``, ``storage="2TiB"``, ``chain_network="hoodi"``, ``extra_volumes``, ``image``,
            ``replicas``, ``node_selector``, ``needs``. Without a role it is an
            application, which every analysis covers but `plan` does not deploy. With ``starts="12mo"`` or a date,
            capacity plans count it from then. Otherwise, a chain on `machines` gets the image and sizes that it omits
            from the bundled tables; see `gaps`.

        Raises
        ------
        InputError
            The result is not a valid spec.
        UnknownComponent
            A machine or `like` does not exist.

        Examples
        --------
        >>> import meshlab
        >>> cluster = meshlab.reference().add_workload("sepolia", like="ethereum", machines="worker-1")
        >>> "sepolia" in cluster.service_names
        True
        """
        hosts = arguments.resolve_names(self, machines)
        call = f"add_workload({name!r})"
        template = self[arguments.get_name(like)] if like else None
        if template and template.kind not in ("workload", "application"):
            raise InputError.single(call, f"like={template.name!r} is a {template.kind}, not a workload")
        section = (
            "workloads" if "role" in fields or (template and template.kind == "workload") else "applications"
        )
        placement = {"machines": hosts, "replicas": len(hosts)} if hosts else {"machines": None}
        entry = {"name": name, **placement, "unscheduled": None, "group": None, **fields}
        return self._with_topology(
            edits.add(self.topology, section, entry, template.name if template else None, call)
        )

    def add_demand(
        self, *, at: date | arguments.Duration, scale: float, workloads: arguments.Names = ()
    ) -> Self:
        """Return the cluster with an expected change in demand, which capacity plans count from its date.

        Parameters
        ----------
        at
            A date, or a duration from today such as ``"12mo"``.
        scale
            The factor by which demand changes.
        workloads
            The workloads that it affects; by default all Deployments and StatefulSets.

        Raises
        ------
        InputError
            The date or the factor is invalid.
        UnknownComponent
            A workload does not exist.

        Examples
        --------
        >>> import meshlab
        >>> meshlab.starter().add_demand(at="2030-06-01", scale=2).to_dict()["demand"][0]["at"]
        '2030-06-01'
        """
        step = {
            "at": resolve_date(at, "at"),
            "scale": scale,
            "workloads": arguments.resolve_names(self, workloads),
        }
        return self._with_topology(edits.add(self.topology, "demand", step, None, "add_demand()"))

    def with_profiles(self, profiles: str | Path | Iterable[Mapping[str, Any]]) -> Self:
        """Return the cluster with your own profiles of platform software. They replace yours of the same name.

        Parameters
        ----------
        profiles
            A YAML file that has a list under ``profiles``, or such a list. A profile with the name of a bundled one
            changes only the keys that it states.

        Raises
        ------
        InputError
            The file is unreadable, or a profile is invalid.

        Examples
        --------
        >>> import meshlab
        >>> cluster = meshlab.reference().add_workload("db", replicas=3, image="acme/db:2")
        >>> cluster = cluster.with_profiles([{"name": "acme", "images": ["acme/db"], "quorum": "majority"}])
        >>> cluster.pods_needed(cluster.workload("db"))
        2
        """
        return self._with_topology(edits.add_profiles(self.topology, profiles))

    @accepts_spec_keys(*UPDATABLE_SECTIONS)
    def update(self, component: str | Component, /, **fields: Any) -> Self:
        """Return the cluster with fields of one component changed.

        Parameters
        ----------
        component
            Any component, the cluster's own name, or ``"versions"``, ``"networks"`` or ``"settings"``.
        **fields
            Spec keys with units; None resets one. ``name`` renames it everywhere in the spec, and warns of rows in
            other tables that keep the old name. ``instance_type`` also sets cores and memory. A workload's
            ``machines`` also set its replicas and Raft voters. A machine's
            ``role`` also changes its etcd, service, group and load balancer memberships. A ``site`` or ``zone``
            of another provider converts it, for example from an EC2 instance to a server; see `gaps` afterwards.
            A site's ``region`` renames it and its zones, and its ``network`` moves its addresses. A single value for
            ``latency``, ``boot`` or, without ``fails``, ``repair`` is the new median; the spread is kept.

        Raises
        ------
        InputError
            The result is not a valid spec.
        UnknownComponent
            The component does not exist.

        Examples
        --------
        >>> import meshlab
        >>> meshlab.reference().update("master-1", name="cp-1").raft_group("etcd").voters
        ('cp-1', 'master-2', 'master-3')
        """
        name = arguments.get_name(component)
        edited = self._with_topology(edits.update(self.topology, name, fields))
        if fields.keys() & {"name", "region"}:
            from meshlab.api.project.input_files import describe_stranded_rows

            edited = replace(edited, inputs=record_renames(self, edited))
            if message := describe_stranded_rows(self, edited):
                warnings.warn(message, UserWarning, stacklevel=3)  # past `accepts_spec_keys`
        if edited.tables.usage != self.tables.usage:
            from meshlab.capacity.inputs import with_spec_usage
            from meshlab.capacity.usage.batches import without_usage

            return with_spec_usage(without_usage(edited))
        if self.inputs.batches and name in self and fields.get("name"):
            from meshlab.capacity.usage.batches import follow_rename

            return replace(edited, inputs=follow_rename(edited.inputs, name, str(fields["name"])))
        return edited

    def remove(self, *components: arguments.Names) -> Self:
        """Return a design without these components. Raft groups shrink; to model an outage, use `fail`.

        Parameters
        ----------
        *components
            What to remove. A site or zone takes its machines and links with it.

        Raises
        ------
        InputError
            A workload that was not named would lose its last machine, or the result is not a valid spec.
        UnknownComponent
            A component does not exist.

        Examples
        --------
        >>> import meshlab
        >>> len(meshlab.reference().remove("worker-3", "tron").workers)
        2
        """
        return self._with_topology(edits.remove(self.topology, arguments.resolve_names(self, *components)))

    def save(self, file: str | Path | None = None) -> Path:
        """Write the spec with its inputs, and return its path. `meshlab.load` then gives the same answers.

        The spec names the files from `with_inputs`. Other inputs, such as DataFrames, are written to ``inputs/``.
        The layout of the loaded file is kept, and so are your comments, except those inside a removed entry.

        Parameters
        ----------
        file
            Where to write; by default the file that the cluster was loaded from. Any other file is replaced, and
            its content is kept in ``NAME.bak`` unless this cluster saved it.

        Raises
        ------
        InputError
            The cluster's own file has changed since the cluster was loaded or saved, even through another edit of
            the same cluster. Or the file cannot be written, or the design is not valid.

        Examples
        --------
        >>> import meshlab, tempfile
        >>> with tempfile.TemporaryDirectory() as folder:
        ...     meshlab.load(meshlab.reference().save(f"{folder}/cluster.yaml")).name
        'hybrid'
        """
        path = None if file is None else arguments.check_path("file", file)
        pending = prepare_save(self.topology, path)
        self._write(pending)
        return pending.path

    def _write(self, pending: PendingSave) -> CompletedSave:
        """Save, and remember it in this object alone: edits that were made from it earlier do not contain the save."""
        completed = pending.write()
        # The design stays frozen: the record is no part of its equality or its hash.
        inputs = record_save(self.inputs, completed.file)
        object.__setattr__(self, "inputs", inputs)
        object.__setattr__(self.topology, "inputs", inputs)
        return completed

    def to_dict(self) -> dict[str, Any]:
        """Return the spec as plain data, which `meshlab.load` accepts. File names start from the working directory.

        Imported patches that may contain secrets are left out. Use `save` to keep them.

        Examples
        --------
        >>> import meshlab
        >>> meshlab.reference().to_dict()["machines"][0]["memory"]
        '16GiB'
        """
        return edits.relocate_files(without_private_patches(self.topology), Path())

    def to_frame(self) -> pd.DataFrame:
        """Return one row per machine. A size that the spec does not give is NaN.

        Examples
        --------
        >>> import meshlab
        >>> float(meshlab.reference().to_frame()["memory_gib"].sum())
        752.0
        """
        return Components(self._validated_topology.machines).to_frame()

    def to_networkx(self, view: str = "network") -> nx.Graph[str]:
        """Return the cluster as a new networkx graph. Every view can be written as GraphML.

        Parameters
        ----------
        view
            ``"network"``: machines as nodes, with an edge where two reach each other directly. Edges have
            ``latency_ms`` (median, one way, including WireGuard; also ``weight``), ``bandwidth`` (what that pair gets
            alone, in bit/s; NaN if unknown), ``loss`` (0 to 1), ``link`` and ``tunnel``. KubeSpan does not relay, so
            it never uses a path of several edges.

            ``"physical"``: machines, zones and sites, with each link once, so that a cut names its links. An unknown
            ``bandwidth`` is absent. A site's ``internet`` attribute names the node beyond its uplinks.

            In both, compute flows and cuts between two nodes with ``capacity``, the default of networkx. ``bandwidth``
            would count a shared link several times. The ``capacity`` of one edge alone is not its rate.
            ``graph.graph["note"]`` names the sites whose flows are approximate.

            ``"dependencies"``: directed, from a workload or service to what it needs. Each edge has its ``source``.
            A failure does not spread over an edge that is ``optional``. Vault's clients need its group and its pods.

            ``"components"``: all components and their typed relations.

        Raises
        ------
        UnknownComponent
            There is no such view.
        InputError
            The network view is requested for more than 1,000 machines.

        Examples
        --------
        >>> import meshlab
        >>> round(meshlab.reference().to_networkx().edges["worker-1", "master-1"]["latency_ms"], 1)
        4.1
        """
        from meshlab.api.graph import VIEWS

        if not isinstance(view, str) or view not in VIEWS:
            raise UnknownComponent(str(view), VIEWS, "view")
        return VIEWS[view](self._validated_topology)

    def plot(
        self, ax: Axes | None = None, *, color: Mapping[str, Any] | pd.Series | None = None
    ) -> Figure | Axes:
        """Draw the diagram.

        Parameters
        ----------
        ax
            Axes to draw on and return. By default a new figure is returned.
        color
            A value for each component to colour. Numbers get a colour bar, and other values a legend of
            categories. The name of a Series is the legend's title.

        Raises
        ------
        UnknownComponent
            A key of `color` is not in the cluster.
        InputError
            `color` does not have one value per component.

        Examples
        --------
        >>> import meshlab
        >>> figure = meshlab.reference().plot()
        >>> figure = meshlab.reference().plot(color={"worker-1": 0.9, "worker-2": 0.4})
        """
        from meshlab.views.topology.plot import plot_topology

        topology = self._validated_topology
        colouring = None
        if color is not None:
            from meshlab.api.colours import parse_colouring

            colouring = parse_colouring(topology, color)
        return finish_plot(plot_topology(topology, ax=ax, colouring=colouring), ax, self._summarize()[0])

    def _summarize(self) -> list[str]:
        return summarize_design(self)

    def __repr__(self) -> str:
        return "\n".join(shorten(line, 350) for line in self._summarize())

    def _repr_html_(self) -> str:
        from meshlab.views.images import NotebookFigure
        from meshlab.views.topology.plot import plot_topology

        lines = self._summarize()
        figure = NotebookFigure(plot_topology(self._validated_topology), lines[0])
        return f"{figure._repr_mimebundle_()['text/html']}<p>{'<br>'.join(map(escape, lines))}</p>"

    def __dir__(self) -> list[str]:
        return [name for name in super().__dir__() if name not in _ENGINE_MEMBERS]

    def _ipython_key_completions_(self) -> list[str]:
        return [component.name for component in self]

    def __eq__(self, other: object) -> bool:
        """Compare the designs. The file name, the binding, usage and the data of `with_inputs` do not count."""
        if not isinstance(other, Topology):
            return NotImplemented
        if get_topology_fields(self) == get_topology_fields(other):
            return True
        try:
            return hash(self) == hash(other) and _describe_design(self) == _describe_design(other)
        except InputError:  # `with_component` accepted a value that no spec can hold
            return False

    __hash__ = Topology.__hash__

    # Hidden from type checkers, which would otherwise accept any attribute name.
    if not TYPE_CHECKING:

        def __getattr__(self, name: str) -> Any:
            return raise_missing_attribute(self, name)


arguments.explain_method_call_errors(Design, Topology)
