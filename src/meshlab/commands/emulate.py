"""The `emulate` command group: start, inspect and stop the emulated cluster, and inject faults into it.

For `inject`, the fault catalogue (docs/faults.md) gives a recipe for each fault: the subcommands to run, and their
"fidelity", which is how closely they match the real fault.
"""

import io
import json
from collections.abc import Callable
from contextlib import redirect_stdout, suppress
from contextvars import ContextVar
from enum import StrEnum
from pathlib import Path
from typing import Annotated, Any

import typer

from meshlab.base.errors import InputError
from meshlab.base.messages.sanitize import format_count
from meshlab.base.units import UnitError, parse_with_unit
from meshlab.commands.helptext import Group
from meshlab.commands.options import Json, Verbose
from meshlab.commands.output import print_notice, print_result
from meshlab.commands.screen import format_screen
from meshlab.views.terminal import SCREEN_LINES

app = typer.Typer(
    cls=Group,
    no_args_is_help=True,
    help="Run an emulated cluster locally, with real etcd and OpenBao, and inject faults.",
)

FaultTarget = Annotated[
    str, typer.Argument(metavar="NAME", help="a machine, zone or site; omni, discovery; or a program")
]
LinkEnd = Annotated[str, typer.Argument(help="a machine, zone or site")]
Machine = Annotated[str, typer.Argument(help="a machine")]
Process = Annotated[str, typer.Argument(metavar="NAME", help="a machine or, with --machine, a program")]
ControlPlaneNode = Annotated[str, typer.Argument(help="a control-plane node")]
OnMachine = Annotated[
    str | None, typer.Option("--machine", help="affect only the component's process on this machine")
]
StateTarget = Annotated[
    str, typer.Option("--target", help="the target file of the bring-up, if it used one, as for shared state")
]
_EMULATOR_HELP = "name or state directory of the emulated cluster; needed only if several are running"
EmulatorName = Annotated[str | None, typer.Argument(metavar="NAME", help=_EMULATOR_HELP)]
_selected_emulator: ContextVar[str | None] = ContextVar("selected", default=None)
"""The group's ``--name`` option, for its subcommands; None if it was not given."""


def inject(
    context: typer.Context,
    fault: Annotated[str, typer.Argument(metavar="FAULT", help="a fault id from docs/faults.md")],
    machine: Annotated[
        str | None, typer.Argument(help="a machine (default: the catalogue's example)")
    ] = None,
    as_json: Json = False,
) -> None:
    """Reproduce a catalogue fault's effect and log lines. Example: `meshlab emulate inject nic-hang worker-2`"""
    from meshlab.emulate.faults.recipes import recipe

    steps, fidelity = recipe(fault, machine)
    group: Any = context.parent
    results = []
    for name, *arguments in steps:
        command = group.command.commands[name]
        with redirect_stdout(io.StringIO()) as output:
            command.invoke(command.make_context(name, [*arguments, "--json"], parent=group))
        results.append({"command": " ".join((name, *arguments)), **json.loads(output.getvalue())})
    lines = [
        f"injected {fault} ({fidelity})",
        *(f"  {result.get('text', result['command'])}" for result in results),
    ]
    print_result({"fault": fault, "fidelity": fidelity, "steps": results}, as_json, "\n".join(lines))


@app.callback()
def _select_emulator(
    name: Annotated[str | None, typer.Option("--name", metavar="NAME", help=_EMULATOR_HELP)] = None,
) -> None:
    _selected_emulator.set(name)


def _find_state_directory(name: str | None = None) -> Path:
    from meshlab.emulate.running import select

    return select(name or _selected_emulator.get())


def up(
    spec: Annotated[
        Path | None, typer.Argument(metavar="SPEC", help="spec file (default: the reference cluster)")
    ] = None,
    cluster: Annotated[bool, typer.Option("--cluster", help="also bring up the cluster")] = False,
    public: Annotated[
        bool,
        typer.Option("--public", help="reach EC2 machines at their public addresses only, as without a VPN"),
    ] = False,
    omni: Annotated[
        bool, typer.Option("--omni", help="boot bare metal from Omni media and provision through Omni")
    ] = False,
    api_fault_seed: Annotated[
        int | None,
        typer.Option("--api-faults", metavar="SEED", help="throttle, fail or drop random API calls"),
    ] = None,
    as_json: Json = False,
    cni: Annotated[
        bool, typer.Option(help="install a placeholder for a non-flannel CNI, or wait for you to install it")
    ] = True,
    verbose: Verbose = False,
) -> None:
    """Start emulated AWS, bare metal, Omni and discovery services. Example: `meshlab emulate up`"""
    from meshlab.emulate.lifecycle import status
    from meshlab.emulate.lifecycle import up as start
    from meshlab.model.spec import data_file, load

    if _selected_emulator.get():
        raise typer.BadParameter("`up` takes the cluster name from the spec", param_hint="--name")
    path = spec or data_file("reference.yaml")
    target = start(
        load(path),
        progress=print_notice,
        reach="public" if public else "private",
        mode="omni" if omni else "direct",
        api_fault_seed=api_fault_seed,
        install_cni=cni,
    )
    if cluster:
        from meshlab.commands.bringup.plans import bring_up

        bring_up(path, target, verbose)
    subject, command = ("emulated cluster", "status") if cluster else ("emulator", "plan")
    message = f"the {subject} is up ({target.directory}); next: meshlab {command} {spec or 'reference'}"
    print_result({"up": True, **status(target.directory)}, as_json, message)


def status(as_json: Json = False, which: EmulatorName = None, verbose: Verbose = False) -> None:
    """List the emulated machines and active faults. Example: `meshlab emulate status`"""
    from meshlab.emulate.control import EmulatorNotRunningError
    from meshlab.emulate.lifecycle import status as read_status
    from meshlab.emulate.running import list_emulators, warn_about_other_release

    running_directories = (
        [] if which or _selected_emulator.get() else [emulator.directory for emulator in list_emulators()]
    )
    reports = []
    for directory in running_directories or [_find_state_directory(which)]:
        warn_about_other_release(directory)
        with suppress(EmulatorNotRunningError):
            reports.append({**read_status(directory), "directory": str(directory)})
    if not reports:
        print_result({"up": False}, as_json, "no emulator is running; start one with `meshlab emulate up`")
        return
    print_result(
        {"up": True, **reports[0], "others": reports[1:]},
        as_json,
        "\n\n".join(_format_status(report, verbose) for report in reports),
    )


def _format_status(report: dict[str, Any], verbose: bool) -> str:
    rows = [
        [machine["name"], machine["address"], machine["stage"], ", ".join(machine["running"])]
        for machine in report["machines"]
    ]
    faults = [fault["text"] for fault in report["faults"]]
    active_faults = (
        f"{format_count(len(faults), 'injected fault')}: {'; '.join(faults)}"
        if faults
        else "no injected fault"
    )
    api_server_line = (
        f"API servers: {report['api_server']}, on {', '.join(report['api_servers']) or 'no machine yet'}"
    )
    components_line = (
        f"controller managers: {report['controller_manager']}; schedulers: {report['scheduler']}"
    )
    if vault := report.get("components", {}).get("Vault"):
        components_line += f"; Vault: {vault}"
    notes = [_format_program(program) for program in report["programs"] if verbose or program["concern"]]
    if verbose:
        notes += [api_server_line, components_line, f"state directory: {report['directory']}"]
    return format_screen(
        [f"The emulator of {report['spec']} is running, with {active_faults}."],
        ["machine", "address", "stage", "running"],
        rows,
        notes,
        verbose=verbose,
        closing=["Next: `meshlab emulate heal` removes the faults."] if faults else [],
        more="the programs and the state directory",
        max_notes=SCREEN_LINES,
    )


def _format_program(program: dict[str, str]) -> str:
    text = f"{program['name']} {program['version']}, {program['why']} ({program['path']})"
    return f"{text}; warning: {program['concern']}" if program["concern"] else text


def etcd(
    build: Annotated[
        bool, typer.Option("--build", help="first build and cache a current etcd; requires Go")
    ] = False,
    as_json: Json = False,
) -> None:
    """Show which etcd binary the emulator uses. Example: `meshlab emulate etcd --build`"""
    from meshlab.emulate.processes import binaries, etcd_build

    if build:
        print_notice(
            f"building etcd {etcd_build.version()} in {etcd_build.get_binary_path().parent}; this takes a few minutes"
        )
        etcd_build.build()
    binary = binaries.select_etcd().as_document()
    print_result(binary, as_json, _format_program(binary))


def down(as_json: Json = False, which: EmulatorName = None) -> None:
    """Stop the emulator and delete all its data, even after a crash. Example: `meshlab emulate down`"""
    from meshlab.emulate.lifecycle import down as stop_emulator

    was_up = stop_emulator(_find_state_directory(which))
    print_result(
        {"was_up": was_up},
        as_json,
        "emulator stopped and its data deleted" if was_up else "no emulator was running",
    )


def kill(place: FaultTarget, machine: OnMachine = None, as_json: Json = False) -> None:
    """Power off a machine, zone or site abruptly, or crash a program. Example: `meshlab emulate kill master-1`

    A program keeps crashing until healed: everywhere (`kill etcd`) or on one machine (`kill etcd --machine
    master-1`).
    """
    _inject_fault({"fault": "fail", "component": place, "machine": machine}, as_json)


def restart(what: Process, machine: OnMachine = None, as_json: Json = False) -> None:
    """Reboot a machine, or restart one process. Example: `meshlab emulate restart master-1`"""
    _inject_fault({"fault": "restart", "component": what, "machine": machine}, as_json)


def api_faults(
    seed: Annotated[int | None, typer.Argument(help="random seed; omit it to turn the faults off")] = None,
    as_json: Json = False,
) -> None:
    """Make random API calls to all systems fail. Example: `meshlab emulate api-faults 7`"""
    _inject_fault({"fault": "weather", "seed": seed}, as_json)


def skew(
    machine: Machine,
    seconds: Annotated[float, typer.Option(help="clock offset; negative means behind")] = 90.0,
    as_json: Json = False,
) -> None:
    """Make a machine report clock skew until it reboots. Example: `meshlab emulate skew worker-2`"""
    _inject_fault({"fault": "skew", "component": machine, "seconds": seconds}, as_json)


def pause(what: Process, machine: OnMachine = None, as_json: Json = False) -> None:
    """Freeze a machine or one process until healed. Example: `meshlab emulate pause master-1`"""
    _inject_fault({"fault": "pause", "component": what, "machine": machine}, as_json)


def throttle(
    component: Annotated[str, typer.Argument(help="etcd, vault or a blockchain workload")],
    machine: Annotated[str, typer.Argument(help="the machine it runs on")],
    as_json: Json = False,
) -> None:
    """Limit a process to 2 ms of CPU per 100 ms. Example: `meshlab emulate throttle etcd master-1`"""
    _inject_fault({"fault": "throttle", "component": component, "machine": machine}, as_json)


class EtcdMemberFault(StrEnum):
    """The faults that `emulate member` can inject. The values are command-line arguments; `member` explains each."""

    REMOVE_MEMBER = "remove"
    LEARNER = "learner"
    CORRUPT_WAL = "spoil"
    LOSE_WRITES = "forget"
    EXPIRED_CERTIFICATE = "expire"
    NOT_YET_VALID_CERTIFICATE = "early"
    WRONG_ADDRESS_CERTIFICATE = "misname"
    UNTRUSTED_CERTIFICATE = "disown"
    WRONG_MEMBER_LIST = "misjoin"
    BOOTSTRAP = "bootstrap"
    WIPE = "wipe"
    UNSTARTED_VOTER = "ghost"


def member(
    fault: Annotated[
        EtcdMemberFault,
        typer.Argument(
            metavar="FAULT",
            help="`remove`: remove the running member; `learner`: keep it a learner; `spoil`: corrupt its WAL;"
            " `forget`: lose acknowledged writes; `expire`, `early`, `misname`, `disown`: give it a"
            " certificate that is expired, not yet valid, for another address, or from another CA; `misjoin`:"
            " join with a wrong member list; `bootstrap`: bootstrap a second cluster; `wipe`: erase"
            " EPHEMERAL, including etcd data; `ghost`: add a voter that never starts",
        ),
    ],
    machine: ControlPlaneNode,
    as_json: Json = False,
) -> None:
    """Break an etcd member until healed. Example: `meshlab emulate member remove master-2`"""
    _inject_fault({"fault": fault.value, "component": machine}, as_json)


def inject_log(
    word: Annotated[
        str, typer.Argument(metavar="FAULT", help="symptom to log: oom-kill, dns …; see docs/faults.md")
    ],
    machine: Machine,
    as_json: Json = False,
) -> None:
    """Log a fault's messages without causing it. Example: `meshlab emulate inject-log oom-kill master-2`"""
    _inject_fault({"fault": "say", "component": machine, "word": word}, as_json)


def seal(as_json: Json = False, target: StateTarget = "embedded") -> None:
    """Seal the active Vault pod; `meshlab apply` unseals it. Example: `meshlab emulate seal`"""
    from meshlab.commands.bringup.operator_faults import seal_vault

    pod = seal_vault(_find_state_directory(), target)
    print_result({"pod": pod}, as_json, f"{pod} is sealed")


def remove_peer(machine: ControlPlaneNode, as_json: Json = False, target: StateTarget = "embedded") -> None:
    """Remove a running Vault pod from its Raft cluster. Example: `meshlab emulate remove-peer master-2`"""
    from meshlab.commands.bringup.operator_faults import remove_vault_peer

    remove_vault_peer(machine, _find_state_directory(), target)
    _inject_fault({"fault": "remove-peer", "component": machine}, as_json)


def stop(machine: ControlPlaneNode, as_json: Json = False) -> None:
    """Stop an instance through the emulated EC2 API. Example: `meshlab emulate stop master-2`"""
    from meshlab.commands.bringup.operator_faults import stop_instance

    instance = stop_instance(machine, _find_state_directory())
    print_result(
        {"instance": instance}, as_json, f"stopping {instance}; `meshlab emulate heal {machine}` starts it"
    )


def partition(
    a: LinkEnd,
    b: LinkEnd,
    direction: Annotated[
        str, typer.Option(help="block `both` directions, or `forward` (A to B only)")
    ] = "both",
    as_json: Json = False,
) -> None:
    """Block traffic between A and B. Example: `meshlab emulate partition us-east-1 dc-1 --direction forward`"""
    _inject_fault({"fault": "partition", "a": a, "b": b, "direction": direction}, as_json)


def mtu_blackhole(a: LinkEnd, b: LinkEnd, as_json: Json = False) -> None:
    """Drop only large packets between A and B. Example: `meshlab emulate mtu-blackhole us-east-1 dc-1`"""
    _inject_fault({"fault": "narrow", "a": a, "b": b}, as_json)


def delay(
    a: LinkEnd,
    b: LinkEnd,
    latency: Annotated[str, typer.Argument(help="added one-way latency, such as 50ms")],
    loss: Annotated[str, typer.Option(help="packet loss, such as 2%")] = "0",
    as_json: Json = False,
) -> None:
    """Add latency and packet loss between A and B. Example: `meshlab emulate delay us-east-1 dc-1 50ms --loss 2%`"""
    try:
        latency_s, loss_fraction = (
            parse_with_unit(latency.lstrip("+"), "duration"),
            parse_with_unit(loss, "share"),
        )
    except UnitError as error:
        raise InputError.single("emulate delay", str(error)) from None
    _inject_fault({"fault": "degrade", "a": a, "b": b, "latency": latency_s, "loss": loss_fraction}, as_json)


def heal(
    place: Annotated[
        str | None, typer.Argument(metavar="NAME", help="the component to heal (default: all)")
    ] = None,
    as_json: Json = False,
) -> None:
    """Remove injected faults. Example: `meshlab emulate heal` or `meshlab emulate heal master-1`"""
    _inject_fault({"fault": "heal", "component": place}, as_json)


def _inject_fault(body: dict[str, Any], as_json: bool) -> None:
    """Send a fault to the emulator's supervisor process, and print its reply.

    Some fault ids differ from their commands: ``weather`` is `api-faults`, ``say`` is `inject-log`, and
    ``narrow`` is `mtu-blackhole`.
    """
    from meshlab.emulate.control import SupervisorClient
    from meshlab.emulate.running import warn_about_other_release

    directory = _find_state_directory()
    warn_about_other_release(directory)
    response = SupervisorClient.load(directory).call("/fault", body)
    print_result(response, as_json, response["text"])


def kubeconfig(
    output: Annotated[Path, typer.Option("--output", "-o", help="file to write, mode 0600")] = Path(
        "kubeconfig"
    ),
    machine: Annotated[
        str | None, typer.Option(help="use this node's API server (default: the first)")
    ] = None,
    as_json: Json = False,
    target: StateTarget = "embedded",
) -> None:
    """Write an admin kubeconfig for kubectl. Example: `meshlab emulate kubeconfig -o kubeconfig`"""
    from meshlab.commands.bringup.credentials import write_kubeconfig
    from meshlab.commands.bringup.operator_faults import select_emulated_target
    from meshlab.emulate.lifecycle import status as read_status

    directory = _find_state_directory()
    report = read_status(directory)
    servers = {m["name"]: m["address"] for m in report["machines"] if m["name"] in report["api_servers"]}
    name = machine or next(iter(servers), "")
    if name not in servers:
        server_names = ", ".join(servers) or "none"
        raise InputError.single(
            "emulate kubeconfig", f"no API server runs on {name or 'any machine'}", f"running: {server_names}"
        )
    write_kubeconfig(select_emulated_target(directory, target), report["spec"], output, servers[name])
    print_result(
        {"file": str(output), "machine": name},
        as_json,
        f"wrote {output}: kubectl --kubeconfig {output} get nodes",
    )


def halt(
    component: Annotated[str, typer.Argument(metavar="CHAIN", help="a blockchain workload")],
    as_json: Json = False,
) -> None:
    """Stop block production on a blockchain network. Example: `meshlab emulate halt solana`"""
    _inject_fault({"fault": "halt", "component": component}, as_json)


def _build_fault(fault: str, argument: Any, summary: str, example: str) -> Callable[..., None]:
    """Return the command of a fault whose only `argument` is a component."""

    def command(component: Annotated[str, argument], as_json: Json = False) -> None:
        _inject_fault({"fault": fault, "component": component}, as_json)

    command.__doc__ = f"{summary}. Example: `meshlab emulate {fault} {example}`"
    return command


_MACHINE = typer.Argument(metavar="MACHINE", help="a machine")
_WORKER = typer.Argument(metavar="MACHINE", help="a worker")
_NODE = typer.Argument(metavar="MACHINE", help="a control-plane node")
_ZONE = typer.Argument(metavar="ZONE", help="an availability zone")
_ETCD = typer.Argument(metavar="GROUP", help="name of the etcd cluster in the spec")

COMMANDS: dict[str, dict[str, Callable[..., None] | tuple[Any, str, str]]] = {
    "The emulator": {"up": up, "status": status, "down": down, "kubeconfig": kubeconfig, "etcd": etcd},
    "Main faults": {
        "kill": kill,
        "restart": restart,
        "partition": partition,
        "delay": delay,
        "inject": inject,
        "heal": heal,
    },
    "Faults of machines and nodes": {
        "stop": stop,
        "pause": pause,
        "throttle": throttle,
        "skew": skew,
        "lose-disk": (_MACHINE, "Erase the data of all pods on a machine", "worker-2"),
        "pull-disk": (_WORKER, "Remove a data disk and its data; `heal` adds an empty one", "worker-2"),
        "cordon": (_MACHINE, "Cordon a node and delete the pods pinned to it", "worker-3"),
        "restrict": (_MACHINE, "Delete a node's pod and make Pod Security reject the new one", "worker-1"),
        "delete-node": (_MACHINE, "Delete the Node object of a running machine", "worker-1"),
        "inject-log": inject_log,
    },
    "Faults of etcd and Vault": {
        "member": member,
        "fill": (_ETCD, "Raise etcd's NOSPACE alarm until healed or disarmed", "etcd"),
        "fill-disk": (_NODE, "Give etcd disk-full errors on a node; requires strace", "master-1"),
        "stall-disk": (_NODE, "Stall etcd's fsync calls on a node; requires strace", "master-1"),
        "hide-metrics": (_NODE, "Block only etcd's metrics port (2381)", "master-1"),
        "seal": seal,
        "remove-peer": remove_peer,
    },
    "Faults outside the cluster": {
        "halt": halt,
        "mtu-blackhole": mtu_blackhole,
        "unlink": (_MACHINE, "Cut only a machine's SideroLink tunnel to Omni", "worker-1"),
        "no-capacity": (_ZONE, "Make EC2 launches in a zone fail until healed", "us-east-1b"),
        "api-faults": api_faults,
    },
}
"""The subcommands by help section. A tuple has the last three arguments of `_build_fault`."""
for section, commands in COMMANDS.items():
    for name, entry in commands.items():
        command = _build_fault(name, *entry) if isinstance(entry, tuple) else entry
        app.command(name, rich_help_panel=section)(command)
