"""The command-line options that `meshlab plan`, `apply` and `destroy` share, as Typer annotations.

STATE and EPHEMERAL are the Talos partitions for a machine's configuration and for its runtime data.
"""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any, Literal

import typer

from meshlab.base.errors import InputError
from meshlab.commands.output import print_notice, resolve_target

if TYPE_CHECKING:
    from meshlab.live.target import Target
    from meshlab.model import Topology


def _maintenance_option(flag: str, text: str, metavar: str | None = None) -> Any:
    return typer.Option(flag, help=text, metavar=metavar, rich_help_panel="Maintenance (instead of bring-up)")


Approve = Annotated[str | None, typer.Option(metavar="PHRASE", help="confirmation phrase printed by `plan`")]
Yes = Annotated[bool, typer.Option("--yes", help="skip the confirmation (emulated clusters only)")]
Override = Annotated[
    str | None,
    typer.Option(
        metavar="PHRASE", help="phrase from `plan` that overrides failed safety checks; risks quorum loss"
    ),
]
SkipCheck = Annotated[
    list[str] | None,
    typer.Option(
        metavar="ID",
        help="only warn if this `doctor` check fails; `lease` runs without the lease (repeatable)",
    ),
]
Until = Annotated[
    str | None, typer.Option(metavar="STEP", help="pause after this step (an id from `plan --verbose`)")
]
OneStep = Annotated[bool, typer.Option("--step", help="run the next step, then pause")]
PauseBeforeIrreversible = Annotated[
    bool,
    typer.Option(
        "--pause-before-irreversible",
        help="pause before a step that cannot be undone; repeat the command to confirm that step",
    ),
]
Machines = list[str] | None
Software = Literal["talos", "kubernetes"] | None
Store = Literal["etcd", "vault"] | None
Reboot = Annotated[
    Machines, _maintenance_option("--reboot", "reboot machines one at a time (repeatable)", "MACHINE")
]
Drain = Annotated[
    bool | None,
    _maintenance_option(
        "--drain/--no-drain", "evict the pods before each reboot (default: if Kubernetes is bound)"
    ),
]
Upgrade = Annotated[Software, _maintenance_option("--upgrade", "rolling upgrade to the version in the spec")]
Retire = Annotated[
    Machines,
    _maintenance_option(
        "--retire", "remove a machine: terminate it, or wipe its STATE and EPHEMERAL (repeatable)", "MACHINE"
    ),
]
Recover = Annotated[
    Store,
    _maintenance_option(
        "--recover",
        "rebuild after permanent quorum loss from surviving data or --snapshot FILE; later writes are lost."
        " For etcd, this wipes EPHEMERAL on the control-plane nodes",
    ),
]
Lost = Annotated[
    Machines,
    _maintenance_option(
        "--lost", "with --retire or --recover etcd: a permanently lost machine (repeatable)", "MACHINE"
    ),
]
Snapshot = Annotated[
    Path | None,
    _maintenance_option(
        "--snapshot",
        "take an encrypted snapshot of etcd or vault. With --recover: the snapshot (file or stored name)"
        " that replaces all current data",
        "etcd|vault|FILE",
    ),
]
Rekey = Annotated[
    str | None,
    _maintenance_option(
        "--rekey", "replace Vault's unseal keys, invalidating the old; 3/5 means any 3 of 5", "K/N"
    ),
]
MigrateSeal = Annotated[
    bool, _maintenance_option("--migrate-seal", "migrate Vault to the seal type in the spec")
]
RotateCa = Annotated[
    Software,
    _maintenance_option("--rotate-ca", "rotate this CA; credentials issued by the old CA stop working"),
]
RotateJwt = Annotated[
    bool,
    _maintenance_option(
        "--rotate-jwt", "replace the Engine API JWT secret of the Ethereum clients and restart them"
    ),
]
Resync = Annotated[
    str | None,
    _maintenance_option(
        "--resync",
        "erase the data of this chain replica, WORKLOAD@MACHINE, and sync it again; with :CLIENT, only its data",
    ),
]
Defragment = Annotated[
    bool, _maintenance_option("--defragment", "defragment etcd and clear its NOSPACE alarm")
]
RepairMembers = Annotated[
    bool,
    _maintenance_option(
        "--repair-members",
        "remove stale etcd members; rejoin non-voting control-plane nodes, wiping their EPHEMERAL and etcd data",
    ),
]
SyncClocks = Annotated[
    bool, _maintenance_option("--sync-clocks", "reboot each machine whose clock is skewed")
]
WipeEphemeral = Annotated[
    str | None,
    _maintenance_option(
        "--wipe-ephemeral", "wipe EPHEMERAL (images, logs and the node's etcd data) and reboot", "MACHINE"
    ),
]
ProvisioningMode = Annotated[
    Literal["direct", "omni"] | None,
    typer.Option(
        help="configure machines directly or through Omni (default: as last run, or as in the spec)"
    ),
]
LeaveOut = Annotated[
    Machines,
    typer.Option(
        metavar="MACHINE", help="when destroying, skip this dead machine; it is not wiped (repeatable)"
    ),
]
InstallerImage = Annotated[
    list[str] | None,
    _maintenance_option(
        "--installer-image",
        "with --upgrade talos: install this image, even if its extensions differ (repeatable)",
        "[MACHINE=]IMAGE",
    ),
]
Adopt = Annotated[
    bool,
    _maintenance_option("--adopt", "take ownership of the spec's resources that this state did not create"),
]
AwsOnly = Annotated[
    bool,
    typer.Option(
        "--aws-only", help="when destroying, delete only the AWS resources; needs no Omni or machine"
    ),
]
Only = Annotated[
    Literal["workloads"] | None, typer.Option(help="only Vault and the chain nodes, on a running cluster")
]
Kubeconfig = Annotated[
    Path | None, typer.Option(metavar="FILE", help="use this running cluster instead of a target")
]
KubeContext = Annotated[
    str | None, typer.Option(metavar="NAME", help="context in --kubeconfig, or in kubectl's default files")
]
PlanTarget = Annotated[
    str | None,
    typer.Option(
        "--target",
        help="`embedded` (the emulator), `live` or a target file; default: a running emulator, or else a preview",
    ),
]
Offline = Annotated[
    bool, typer.Option("--offline", help="unseal or recover while the shared state's bucket is unreachable")
]


def select_target(
    topology: Topology, name: str, kubeconfig: Path | None, context: str | None, offline: bool = False
) -> Target:
    """Return the target for ``--target``, ``--kubeconfig``, ``--context`` and ``--offline``. Makes no call."""
    if kubeconfig is None and context is None:
        target = resolve_target(name, topology, download=False)
    elif name == "embedded":  # the default of --target
        from meshlab.commands.snapshot import bind_context

        target = bind_context(kubeconfig, context)[1].target
    else:
        from meshlab.api.live.binding import bind

        target = resolve_target(name, topology, download=False)
        if target.state is None:
            raise InputError.single(
                "--target", "cannot be combined with --kubeconfig or --context, unless it has a `state`"
            )
        binding = bind(topology, target, kubernetes=(kubeconfig, context or None))
        print_notice(f"Using {binding.description}")
        target = binding.target
    if not offline:
        return target
    if target.state is None:
        raise InputError.single(
            "--offline", "applies only to a target with shared state", "remove this option"
        )
    return replace(target, state=replace(target.state, offline=True))
