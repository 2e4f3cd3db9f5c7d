"""Create a `Cluster` from a spec, a running cluster, existing design files, or from scratch."""

from __future__ import annotations

import os
import re
import sys
from collections.abc import Mapping, Sequence
from functools import cache
from pathlib import Path
from typing import TYPE_CHECKING, Any

from meshlab.api import arguments, edits
from meshlab.api.cluster import Cluster
from meshlab.api.design import get_topology_fields
from meshlab.api.listings import Records
from meshlab.api.project.spec_file import find_spec, open_spec
from meshlab.base.keywords import accepts_spec_keys
from meshlab.capacity.inputs import with_spec_usage
from meshlab.capacity.usage.sample import build_sample_usage
from meshlab.model import InputError, Machine, Topology, spec
from meshlab.model.components import Overlay, Site, Zone
from meshlab.model.reference_date import today
from meshlab.model.spec.schemas.cluster import MachineSpec
from meshlab.views.progress_bar import NotebookProgressBar

if TYPE_CHECKING:
    from meshlab.importers.partial_spec import PartialSpec
    from meshlab.importers.snapshot import Snapshot


@arguments.explain_call_errors
def load(file: str | Path | Mapping[str, Any] | Topology | Snapshot | None = None) -> Cluster:
    """Load a cluster from a spec, with the prices and measurements that it names.

    Parameters
    ----------
    file
        A YAML spec file, the same content as a dict, a plain `Topology`, or a `Snapshot`. By default, the nearest
        ``cluster.yaml`` in the working directory or above it.

    Raises
    ------
    InputError
        The spec cannot be read or is invalid. The error lists every problem with its line.

    Examples
    --------
    >>> import meshlab
    >>> meshlab.load(meshlab.reference().to_dict()).name
    'hybrid'
    """
    if isinstance(file, Topology):
        return Cluster(**get_topology_fields(file))
    if isinstance(file, Mapping):
        return load(
            with_spec_usage(edits.validate_spec({"meshlab": "v1", **edits.to_yaml_value(file)}, "spec"))
        )
    if not isinstance(file, str | Path | None):
        from meshlab.importers.snapshot import Snapshot

        if isinstance(file, Snapshot):
            return _load_captured_cluster(file)
    file = find_spec() if file is None else file
    path = _expand_home(file)
    try:
        with NotebookProgressBar("Reading the spec"):
            return load(with_spec_usage(open_spec(path)))
    except InputError:
        from meshlab.importers.table import detect_format

        is_file = os.path.isfile(path)  # noqa: PTH113 - Path.is_file raises on an overlong name
        if is_file and (notation := detect_format(Path(path))):
            hint = f"use meshlab.import_design({str(file)!r})"
            raise InputError.single(file, f"this is {notation}, not a meshlab spec", hint, 1) from None
        raise


def _load_captured_cluster(snapshot: Snapshot) -> Cluster:
    from meshlab.api.live.usage import read_usage
    from meshlab.importers.from_snapshot import topology_of

    cluster = Cluster(**get_topology_fields(topology_of(snapshot)), captured=snapshot)
    return cluster.with_inputs(usage=read_usage(snapshot, None, prometheus=False))


@arguments.explain_call_errors
def connect(
    kubeconfig: Any = None,
    *,
    context: str | None = None,
    talos: Any = None,
    omni: Any = None,
    aws: Any = None,
    vault: Any = None,
    prometheus: Any = None,
    timeout: float = 120.0,
) -> Cluster:
    """Return a running cluster with its machines, workloads and usage, bound to the systems that you pass.

    It needs no spec and no state directory. Only reads are sent, and none of them for Secrets.

    Parameters
    ----------
    kubeconfig
        A path or a ``kubernetes.client.ApiClient``. Default: ``$KUBECONFIG`` or ``~/.kube/config``.
    context
        Default: the current context, whose name is printed.
    talos, omni, aws, vault
        Further systems, as for `Cluster.bind`.
    prometheus
        A URL, ``"namespace/service:port"``, a `Prometheus`, or False for no usage history. By default the cluster's
        own server is found and queried through the API server.
    timeout
        Seconds to wait for the Kubernetes API, after any login.

    Raises
    ------
    InputError
        The kubeconfig is missing or invalid.
    LiveError
        The Nodes cannot be listed. Other denied reads make the affected answers ``unknown``.

    Examples
    --------
    >>> import meshlab
    >>> meshlab.connect("~/.kube/config", context="prod").capacity()  # doctest: +SKIP
    """
    with NotebookProgressBar("Reading the cluster") as bar:
        from meshlab.api.live.discovery import bind_running_cluster, discover

        empty_topology, binding = bind_running_cluster(
            kubeconfig, context, talos=talos, omni=omni, aws=aws, vault=vault
        )
        if context is None and isinstance(kubeconfig, str | Path | None):
            print(f"Using {binding.description}", file=sys.stderr)
        discovered = discover(empty_topology, binding, prometheus, timeout, bar.update)
    return Cluster(**get_topology_fields(discovered.topology), binding=binding).with_inputs(
        usage=discovered.usage
    )


@cache
def reference() -> Cluster:
    """Return the bundled example: Omni, KubeSpan, three control-plane nodes on EC2 and three bare-metal workers.

    Examples
    --------
    >>> import meshlab
    >>> len(meshlab.reference().machines)
    6
    """
    return load(spec.reference())


def starter() -> Cluster:
    """Return the cluster that ``meshlab init`` writes, with synthetic sample usage that ends today.

    It has three control-plane nodes on EC2 that run Vault, and two bare-metal workers with four applications.

    Examples
    --------
    >>> import meshlab
    >>> meshlab.starter().size_workers().status
    'ends'
    """
    return load(spec.data_file("starter.yaml")).with_inputs(usage=build_sample_usage(today()))


@arguments.explain_call_errors
def import_design(
    *files: str | Path,
    element_kinds: Mapping[str, str] | None = None,
    extra_specs: Sequence[PartialSpec] = (),
    path: str | Path | None = None,
) -> Cluster:
    """Build a cluster from existing definitions. Values that they leave open are assumed and listed in ``gaps``.

    Parameters
    ----------
    *files
        Omni templates, talconfig, Talos machine configs, Terraform, kubectl output, or documents with Mermaid
        or PlantUML diagrams. Where two disagree, the first one wins.
    element_kinds
        The kinds of diagram elements that are not recognised: ``{"lb": "load-balancer"}``.
    extra_specs
        Facts from another source, such as a running cluster. They take precedence over the files.
    path
        One more file, read first.

    Raises
    ------
    InputError
        A file cannot be read, has an unknown format, or names no machine.

    Examples
    --------
    >>> import meshlab, pathlib, tempfile
    >>> with tempfile.TemporaryDirectory() as folder:
    ...     file = pathlib.Path(folder, "talconfig.yaml")
    ...     _ = file.write_text("clusterName: lab\\nnodes:\\n- {hostname: a, ipAddress: 10.0.0.5, controlPlane: true}")
    ...     meshlab.import_design(file).name
    'lab'
    """
    from meshlab import importers
    from meshlab.importers.partial_spec import PartialSpec

    if not isinstance(extra_specs, list | tuple) or not all(isinstance(s, PartialSpec) for s in extra_specs):
        raise InputError.single("extra_specs", "must be a list of PartialSpec objects")
    files = files if path is None else (path, *files)
    if not files and not extra_specs:
        raise InputError.single("import_design", "pass at least one file")
    with NotebookProgressBar("Importing"):
        imported = importers.import_design(
            *map(_expand_home, files), element_kinds=element_kinds, extra_specs=extra_specs
        )
    return Cluster(**get_topology_fields(imported.topology), questions=Records(imported.questions))


@arguments.explain_call_errors
@accepts_spec_keys(MachineSpec, omit=("role", "address"))
def new_cluster(
    name: str, *, control_plane: int = 3, workers: int = 3, region: str = "", **fields: Any
) -> Cluster:
    """Build a cluster with etcd, the Kubernetes API and default failure rates.

    Machines are named ``control-plane-1`` and ``worker-1`` onwards. Assumed values are listed in ``gaps``.

    Parameters
    ----------
    name
        The cluster's name.
    control_plane, workers
        How many machines of each role: 1 to 9, and 0 to 200.
    region
        An AWS region, over three zones of which the control plane is spread. By default it is with the workers.
    **fields
        Spec keys for every machine, such as ``cores=8, memory="32GiB"``.

    Raises
    ------
    InputError
        A count or field is invalid.

    Examples
    --------
    >>> import meshlab
    >>> meshlab.new_cluster("lab", workers=2, cores=8, memory="32GiB").raft_group("etcd").quorum
    2
    """
    from meshlab.importers.defaults import complete
    from meshlab.importers.partial_spec import PartialComponent, PartialSpec

    if region and not re.fullmatch(r"[a-z]+(-[a-z]+)+-\d", region):
        raise InputError.single("region", f"{region!r} is not an AWS region", "for example eu-central-1")
    counts = {
        "control-plane": arguments.check_integer("control_plane", control_plane, 1, 9),
        "worker": arguments.check_integer("workers", workers, 0, 200),
    }
    machines = tuple(
        PartialComponent(
            Machine, f"{role}-{number}", fields={"role": role, **_choose_place(region, role, number)}
        )
        for role in counts
        for number in range(1, counts[role] + 1)
    )
    places = []
    if region:
        zones = dict.fromkeys(machine.fields["zone"] for machine in machines if "zone" in machine.fields)
        places.append(PartialComponent(Site, region, fields={"place": "aws-region", "region": region}))
        places += [PartialComponent(Zone, zone, fields={"site": region}) for zone in zones]
        places += [PartialComponent(Site, "dc-1", fields={"place": "datacentre"})] if workers else []
        places.append(PartialComponent(Overlay, "kubespan"))
    document = edits.to_spec(complete(PartialSpec(components=(*places, *machines)), name, ""))
    for machine in document["machines"]:
        edits.set_fields(machine, edits.to_yaml_value(fields))
    return load(edits.validate_spec(document, f"new_cluster({name!r})"))


def _choose_place(region: str, role: str, number: int) -> dict[str, Any]:
    if not region:
        return {}
    if role == "worker":
        return {"site": "dc-1"}
    return {"site": region, "zone": f"{region}{'abc'[(number - 1) % 3]}", "public_address": True}


def _expand_home(file: str | Path) -> str | Path:
    """Expand a leading ``~/``. Any other name is returned as given, so a string stays a string."""
    path = arguments.check_path("file", file)
    return file if path == Path(file) else path
