"""`Cluster`, the main class of the Python API, for modelling, simulating and provisioning a cluster.

This module adds the methods that use live systems, such as AWS, Talos and Kubernetes. A cluster is "bound" once
it has clients for them. The "embedded" cluster is a local emulation of those systems.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import TYPE_CHECKING, Any, Literal, Self, overload

from meshlab.api import arguments
from meshlab.api.analyses import Analyses
from meshlab.api.arguments import Names
from meshlab.base.keywords import accepts_keywords
from meshlab.model import InputError, Machine, MeshlabError, Topology
from meshlab.model.resolved_design import mark_started
from meshlab.views.progress_bar import NotebookProgressBar

if TYPE_CHECKING:
    from meshlab.api.incidents.drill import Drill
    from meshlab.api.incidents.incident import Incident
    from meshlab.api.live.binding import Binding, InitialClusterState
    from meshlab.api.live.cluster_status import ClusterStatus
    from meshlab.api.live.drift import DriftReport
    from meshlab.api.provisioning.doctor import DoctorReport
    from meshlab.api.provisioning.plans import ClusterPlan
    from meshlab.api.snapshots import Snapshot
    from meshlab.importers.partial_spec import UnclassifiedItem
    from meshlab.importers.snapshot import Snapshot as CapturedState
    from meshlab.live.target import Target
    from meshlab.provision.media import BootMedia
    from meshlab.provision.plan.builder import Mode

_TRIAGE_OPTIONS = (
    *("about", "alert", "baseline", "at", "since", "until"),
    *("timezone", "year", "aliases", "rules", "store", "seed"),
)


class NotBound(MeshlabError):
    """A method needs live systems, but the cluster is not bound to any."""


@dataclass(frozen=True, eq=False, repr=False)
class Cluster(Analyses):
    """A cluster design that can be edited, simulated and bound to live systems.

    Get one from `meshlab.load`. The bundled design ``"hardened"`` runs Solana, Ethereum and Tron nodes on Talos.
    A cluster is immutable: every edit returns a new one, with the same binding. Start with these methods, which
    docs/core.md shows in order:

    - Describe it with `update`, and see each chain's load, downtime and cost with `chains`.
    - Plan capacity with `size_workers`, `availability`, `fail`, `simulate` and `check`.
    - Bring it up with `bind`, `plan` and `status`.
    - To diagnose an incident, pass it to `meshlab.load_incident`.

    Examples
    --------
    >>> import meshlab
    >>> cluster = meshlab.load("hardened")
    >>> cluster.fail("worker-2").to_frame().loc["ethereum", "state"]
    'up'
    """

    binding: Binding | None = field(default=None, kw_only=True)
    """The live systems, after `bind`."""
    captured: CapturedState | None = field(default=None, kw_only=True)
    """The snapshot that is used instead of live systems, after `Snapshot.cluster`."""
    questions: tuple[UnclassifiedItem, ...] = field(default=(), kw_only=True)
    """Parts of an imported design that were not recognised. Classify them with ``import_design(element_kinds=...)``."""

    def bind(
        self,
        target: str | Path | Target | None = None,
        *,
        aws: Any = None,
        talos: Any = None,
        kubernetes: Any = None,
        vault: Any = None,
        omni: Any = None,
        state_dir: str | Path | None = None,
        state: str | dict[str, Any] | None = None,
    ) -> Self:
        """Return this cluster bound to live systems. Binding makes no call.

        Pass a target, or any subset of clients. Your client objects are the ones used. A system that you do not
        pass is never contacted, and its components have state ``unknown``.

        Parameters
        ----------
        target
            ``"embedded"``, a `Target` or a target file. Together with clients it supplies the state directory and the
            network paths, but not its AWS profile or credential files.
        aws
            A ``boto3.Session``. It is used in the spec's region, or in its own if the spec has none.
        talos
            The path of a talosconfig, or ``(path, context)``. One issued by Omni also needs `omni`.
        kubernetes
            The path of a kubeconfig, ``(path, context)`` or a ``kubernetes.client.ApiClient``.
        vault
            An ``hvac.Client``.
        omni
            A service account key, or ``(url, key)``. The URL defaults to the spec's orchestrator endpoint.
        state_dir
            Where plans keep their journal and encrypted secrets. Reads do not need it. With clients alone, the default
            is ``$MESHLAB_STATE/bound``.
        state
            ``"s3://bucket/prefix"``, to share that state with a team, or a mapping like ``state`` in a target file.
            The bucket is reached with `aws`, or else with boto3's default credentials.

        Raises
        ------
        MeshlabError
            Nothing was passed, an argument has the wrong type, or the ``live`` extra is not installed.

        Examples
        --------
        >>> import hvac, meshlab
        >>> live = meshlab.reference().bind(vault=hvac.Client("https://127.0.0.1:8200", token="example"))
        >>> isinstance(live, meshlab.Cluster)
        True
        """
        from meshlab.api.live.binding import bind

        clients = {"aws": aws, "talos": talos, "kubernetes": kubernetes, "vault": vault, "omni": omni}
        binding = bind(self._validated_topology, target, state_dir=state_dir, state=state, **clients)
        return replace(self, binding=binding, captured=None)

    def emulate(self, *, mode: Mode | None = None, state_dir: str | Path | None = None) -> Self:
        """Start an emulated cluster for this design, or reuse its running one, and return the bound cluster.

        It starts with an empty cloud account and unconfigured machines, and runs until `stop_emulator`.

        Parameters
        ----------
        mode
            ``"omni"`` or ``"direct"``. By default, Omni is used if the design has it.
        state_dir
            The emulator's directory; by default under ``$MESHLAB_STATE``.

        Raises
        ------
        MeshlabError
            Another embedded cluster uses the same addresses, or the ``emulate`` extra is not installed.

        Examples
        --------
        >>> import meshlab
        >>> live = meshlab.reference().emulate()  # doctest: +SKIP
        """
        from meshlab.api.embedded import start

        with NotebookProgressBar("Starting the embedded cluster") as bar:
            target = start(
                self._validated_topology,
                state_dir=state_dir,
                mode=mode,
                progress=lambda text: bar.update(0, 0, text),
            )
        return self.bind(target)

    def stop_emulator(self) -> None:
        """Stop this design's emulated cluster and delete all its data.

        Raises
        ------
        MeshlabError
            The cluster is bound to real systems.

        Examples
        --------
        >>> import meshlab
        >>> meshlab.reference().emulate().stop_emulator()  # doctest: +SKIP
        """
        from meshlab.api.embedded import stop

        stop(self.topology, self.binding.target if self.binding else None)

    def status(self, *, timeout: float = 15.0) -> ClusterStatus:
        """Read the state of each component: ``state``, ``source`` and ``detail``. Nothing is changed.

        A denied permission or an unreachable endpoint is reported in the result; the other systems still answer.
        The notes warn about etcd alarms, clock skew, nearly full volumes and expiring credentials.

        Parameters
        ----------
        timeout
            Seconds to wait for all systems together, and again for clocks, volumes and runs.

        Raises
        ------
        NotBound
            Call `bind` first.

        Examples
        --------
        >>> import meshlab
        >>> meshlab.reference().emulate().status().to_frame()  # doctest: +SKIP
        """
        from meshlab.api.live.cluster_status import ClusterStatus

        if self.captured is not None:
            return ClusterStatus(self._validated_topology, self.captured)
        return self._require_binding("status").status(self._validated_topology, timeout=timeout)

    def drift(self, *, timeout: float = 15.0, mode: Mode | None = None) -> DriftReport:
        """List the differences between the live systems and the design, and the skipped checks. Nothing is changed.

        Parameters
        ----------
        timeout
            Seconds to wait for all systems together. Comparing provisioned resources may take eight times as long.
        mode
            ``"omni"`` or ``"direct"``: what configures the machines. By default, as in the last run or the spec.

        Raises
        ------
        NotBound
            Call `bind` first.

        Examples
        --------
        >>> import meshlab
        >>> meshlab.reference().emulate().drift().to_frame()  # doctest: +SKIP
        """
        from meshlab.api.live.drift import detect_drift

        if self.captured is not None:
            return detect_drift(self._validated_topology, self.captured)
        return self._require_binding("drift").drift(self._validated_topology, timeout=timeout, mode=mode)

    @overload
    def snapshot(self, *, timeout: float = ...) -> Snapshot: ...

    @overload
    def snapshot(self, *, export: str, output: str | Path = ...) -> Path: ...

    def snapshot(
        self, *, timeout: float = 120.0, export: str | None = None, output: str | Path | None = None
    ) -> Snapshot | Path:
        """Read every bound system once. A denied or failed read is recorded in the snapshot's coverage.

        Parameters
        ----------
        timeout
            Seconds to wait for all systems together.
        export, output
            Instead, write the stored Vault snapshot of this name to a new file (default: ``vault.snap``) for
            Vault's own tools, and return its path.

        Raises
        ------
        NotBound
            Call `bind` first, or use `meshlab.connect`.

        Examples
        --------
        >>> import meshlab
        >>> meshlab.connect().snapshot().save("prod.zip")  # doctest: +SKIP
        """
        from meshlab.api.snapshots import Snapshot

        if export is not None:
            return self._require_binding("snapshot").export_snapshot(self.name, export, output)
        if output is not None:
            raise InputError.single("output", "applies only with export=", "call snapshot().save(path)")
        if self.captured is not None:
            return Snapshot._from_state(self.captured)
        with NotebookProgressBar("Reading the cluster") as bar:
            state = self._require_binding("snapshot").snapshot(
                self._validated_topology, timeout=timeout, progress=bar.update
            )
        return Snapshot._from_state(state)

    @accepts_keywords(_TRIAGE_OPTIONS)
    def triage(self, *, timeout: float = 120.0, **options: Any) -> Incident:
        """Diagnose what is failing now. Reads a snapshot, and then only the logs that can explain it.

        Parameters
        ----------
        timeout
            Seconds to wait for the snapshot, and again for the logs.
        **options
            As for `meshlab.load_incident`: `about` (a namespace or object), `baseline` (an earlier snapshot), `store`
            (a folder that keeps the evidence), `at`, `since`, `until`, `timezone`, `year`, `aliases`, `rules`, `seed`,
            `alert`. Also `prometheus`, as for `meshlab.connect`: the source of the last two hours of metrics.

        Raises
        ------
        NotBound
            Call `bind` first, or use `meshlab.connect`.
        LiveError
            No bound system responds.

        Examples
        --------
        >>> import meshlab
        >>> meshlab.connect().triage().causes()  # doctest: +SKIP
        """
        from meshlab.api.incidents.loading import load_incident

        topology = self._validated_topology
        prometheus = options.pop("prometheus", None)
        if self.captured is not None:
            return load_incident(self.captured, topology, **options)
        binding = self._require_binding("triage")
        with TemporaryDirectory(prefix="meshlab-") as scratch:
            with NotebookProgressBar("Reading the cluster") as bar:
                from meshlab.api.live.triage import save_evidence

                evidence = save_evidence(
                    topology,
                    binding,
                    Path(scratch) / topology.name,
                    timeout,
                    bar.update,
                    about=options.get("about"),
                    alert=options.get("alert"),
                    prometheus=prometheus,
                )
            return load_incident(evidence, topology, **options)

    def import_workloads(self, *files: str | Path, timeout: float = 60.0) -> Self:
        """Return the cluster with workloads from files or, without files, from the bound Kubernetes API.

        An application of the same name and namespace is replaced; nothing is removed. Machines gain their labels,
        taints and allocatable resources. The live cluster is only read, and no environment value is copied.

        Parameters
        ----------
        *files
            Manifests, rendered Helm or Kustomize output, kubectl output, or folders of them.
        timeout
            Seconds to wait for the Kubernetes API.

        Raises
        ------
        InputError
            A file is invalid or has to be rendered first.
        NotBound, LiveError
            No file was given, and the pods cannot be listed.

        Examples
        --------
        >>> import meshlab, pathlib, tempfile
        >>> with tempfile.TemporaryDirectory() as folder:
        ...     file = pathlib.Path(folder, "web.yaml")
        ...     _ = file.write_text("apiVersion: v1\\nkind: Pod\\nmetadata: {name: web, namespace: shop}")
        ...     meshlab.reference().import_workloads(file)["web"].namespace
        'shop'
        """
        if files:
            from meshlab.importers import import_design

            paths = (arguments.check_path("file", file) for file in files)
            return self._with_topology(import_design(*paths, base=self._validated_topology).topology)
        return self._with_topology(
            self._require_binding("import_workloads").workloads(self._validated_topology, timeout=timeout)
        )

    def machine(self, name: str) -> Machine:
        """Return a machine. On a bound cluster it has ``status()``: EC2 state, Talos stage and Node condition.

        Parameters
        ----------
        name
            Its name in the spec.

        Raises
        ------
        UnknownComponent
            There is no such machine.

        Examples
        --------
        >>> import meshlab
        >>> meshlab.reference().machine("master-1").zone
        'us-east-1a'
        """
        name = arguments.get_name(name)
        return self.binding.machine(self.topology, name) if self.binding else super().machine(name)

    def doctor(self, *, mode: Mode | None = None) -> DoctorReport:
        """Check accounts, machines, disks and images before a bring-up. Nothing is changed.

        Parameters
        ----------
        mode
            ``"omni"`` or ``"direct"``, as for `plan`.

        Raises
        ------
        NotBound
            Call `bind` first.
        CannotPlan
            The cluster was not created by meshlab, or was created in the other mode.

        Examples
        --------
        >>> import meshlab
        >>> meshlab.reference().emulate().doctor().ok  # doctest: +SKIP
        True
        """
        from meshlab.api.provisioning.doctor import run_doctor

        return run_doctor(self._validated_topology, self._require_binding("doctor").target, mode)

    def plan(
        self,
        *,
        only: Literal["workloads"] | None = None,
        mode: Mode | None = None,
        upgrade: Literal["talos", "kubernetes"] | None = None,
        installer_image: str | Mapping[str, str] | None = None,
        reboot: Names | None = None,
        drain: bool | None = None,
        retire: Names | None = None,
        wipe_ephemeral: str | None = None,
        recover: Literal["etcd", "vault"] | None = None,
        lost: Names | None = None,
        snapshot: str | Path | None = None,
        rekey: str | None = None,
        rotate_ca: Literal["talos", "kubernetes"] | None = None,
        rotate_jwt: bool | None = None,
        migrate_seal: bool | None = None,
        defragment: bool | None = None,
        repair_members: bool | None = None,
        sync_clocks: bool | None = None,
        adopt: bool | None = None,
        destroy: bool | None = None,
        leave_out: Names | None = None,
        aws_only: bool | None = None,
        resync: str | None = None,
    ) -> ClusterPlan:
        """Plan the steps that make the live systems match the design. Nothing changes until it is approved.

        On an unbound cluster the plan is a preview that cannot be applied. On a running cluster without
        meshlab state, the default plan only runs checks. Choose at most one operation; the default is a bring-up.

        Parameters
        ----------
        only
            ``"workloads"`` deploys only Vault and the chain nodes, to a running cluster. It needs only Kubernetes.
        mode
            ``"omni"`` or ``"direct"``: what configures the machines. An existing cluster keeps its mode.
        upgrade, installer_image
            A rolling upgrade to the version in the design, and the Talos installer: one image, or one per machine.
        reboot, drain
            Machines to reboot, one at a time. With ``drain=False``, their pods are not evicted first.
        retire, wipe_ephemeral
            Machines to remove; or one whose EPHEMERAL volume is erased.
        recover, lost, snapshot
            What to rebuild after quorum loss, the machines that are gone, and the snapshot to restore.
            Alone, ``snapshot="etcd"`` or ``"vault"`` takes one.
        rekey, rotate_ca, rotate_jwt, migrate_seal
            Replace Vault's unseal keys (``"3/5"``), a CA, Ethereum's JWT secret, or Vault's seal.
        defragment, repair_members, sync_clocks
            Defragment etcd, reconcile its members, or reboot machines whose clock is skewed.
        resync
            The chain replica whose data is erased and synced again, such as ``"tron@worker-6"``. With a client, as
            in ``"ethereum@worker-2:lighthouse"``, the other client keeps its data.
        adopt
            Take ownership of existing resources.
        destroy, leave_out, aws_only
            Delete what meshlab created, with its data; skip these unreachable machines, or everything outside AWS.

        Raises
        ------
        MeshlabError
            An option is invalid, or the operation is not possible in the cluster's current state.

        Examples
        --------
        >>> import meshlab
        >>> "aws/vpc" in meshlab.reference().plan().to_frame().index
        True
        """
        options = {name: value for name, value in locals().items() if name != "self" and value is not None}
        from meshlab.api.provisioning.plans import plan

        return plan(self._validated_topology, self.binding.target if self.binding else None, **options)

    def media(
        self, output: str | Path = "media", *, approve: str | None = None, overwrite: bool = False
    ) -> BootMedia:
        """Write the Image Factory schematic with which bare-metal machines join Omni. It contains the join token.

        Parameters
        ----------
        output
            The directory for ``schematic.yaml`` and ``kernel-arguments``.
        approve
            The phrase that approves creating a join token. Not needed while the cluster has a valid one.
        overwrite
            Replace files that you wrote or edited, and keep backups. Otherwise they are refused.

        Raises
        ------
        MeshlabError
            The cluster is not bound, Omni refuses, or an approval is needed; the message then has the phrase.

        Examples
        --------
        >>> import meshlab
        >>> meshlab.reference().emulate(mode="omni").media(approve="apply 1a2b3c4d")  # doctest: +SKIP
        """
        from meshlab.api.provisioning.media import write_boot_media

        target = self._require_binding("media").target
        return write_boot_media(self._validated_topology, target, output, approve, overwrite=overwrite)

    @accepts_keywords(("machine", "fault", "folder", "duration", "baseline"))
    def drill(self, **options: Any) -> Drill:
        """Return a panel that injects a fault into the emulated cluster and records the incident.

        Parameters
        ----------
        **options
            ``machine`` (by default a control-plane node), ``folder`` for the recording, ``duration="75s"`` of
            the recording (None for no recording), and ``baseline="10s"`` before the fault. ``fault`` is ``"fail"``
            (power loss, the default) or ``"restart"`` of the machine, or ``"partition"`` or ``"degrade"`` of the
            first link between two sites.

        Raises
        ------
        MeshlabError
            The cluster is not bound to an embedded cluster.

        Examples
        --------
        >>> import meshlab
        >>> meshlab.reference().emulate().drill()  # doctest: +SKIP
        """
        from meshlab.api.incidents.drill import drill

        return drill(self._validated_topology, self._require_binding("drill").target, **options)

    def _require_binding(self, method: str) -> Binding:
        if self.binding is None:
            raise NotBound(
                f"{method}() needs live systems: call it on cluster.bind(...) or cluster.emulate()"
            )
        return self.binding

    def _prepare_design(self) -> Topology:
        topology = self._validated_topology
        return self.binding.prepare_for_analysis(topology) if self.binding else topology

    def _prepare_observed(self) -> tuple[Topology, InitialClusterState | None]:
        """The live state says which workloads run, whatever their `starts`."""
        design = self._prepare_design()
        if self.captured is not None:
            from meshlab.api.live.initial_state import observe

            return mark_started(design), observe(design, self.captured)
        if self.binding:
            return mark_started(design), self.binding.observe(design)
        return design, None

    def _summarize(self) -> list[str]:
        return [*super()._summarize(), *([f"Bound to {self.binding.description}"] if self.binding else [])]

    def __getstate__(self) -> dict[str, Any]:
        """Leave the binding out of pickles and copies: its clients hold credentials."""
        return {**self.__dict__, "binding": None}
