"""The `emulate` command group: start, inspect and stop the emulated cluster, and inject faults into it."""

from __future__ import annotations

from contextlib import suppress
from contextvars import ContextVar
from enum import StrEnum
from pathlib import Path
from typing import Annotated, Any

import typer

from meshlab.commands.helptext import Group
from meshlab.commands.output import Json, Verbose, answer, say, table
from meshlab.model.errors import InputError
from meshlab.model.units import UnitError
from meshlab.model.units import parse as parse_units

app = typer.Typer(
    cls=Group,
    no_args_is_help=True,
    help="Run an emulated cluster locally, with real etcd and OpenBao, and inject faults.",
)

Place = Annotated[
    str, typer.Argument(metavar="NAME", help="a machine, zone or site; omni, discovery; or a program")
]
Other = Annotated[str, typer.Argument(help="a machine, zone or site")]
Machine = Annotated[str, typer.Argument(help="a machine")]
Process = Annotated[str, typer.Argument(metavar="NAME", help="a machine or, with --machine, a program")]
Master = Annotated[str, typer.Argument(help="a control-plane node")]
OfMachine = Annotated[
    str | None, typer.Option("--machine", help="affect only the component's process on this machine")
]
_WHICH = "name or state directory of the emulated cluster; needed only if several are running"
Which = Annotated[str | None, typer.Argument(metavar="NAME", help=_WHICH)]
_selected: ContextVar[str | None] = ContextVar("selected", default=None)


@app.callback()
def _select(name: Annotated[str | None, typer.Option("--name", metavar="NAME", help=_WHICH)] = None) -> None:
    _selected.set(name)


def _directory(which: str | None = None) -> Path:
    from meshlab.emulate.running import select

    return select(which or _selected.get())


@app.command()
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
    weather: Annotated[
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

    if _selected.get():
        raise typer.BadParameter("`up` takes the cluster name from the spec", param_hint="--name")
    path = spec or data_file("reference.yaml")
    target = start(
        load(path),
        progress=say,
        reach="public" if public else "private",
        mode="omni" if omni else "direct",
        weather=weather,
        install_cni=cni,
    )
    if cluster:
        from meshlab.commands.bringup.plans import bring_up

        bring_up(path, target, verbose)
    subject, command = ("emulated cluster", "status") if cluster else ("emulator", "plan")
    message = f"the {subject} is up ({target.directory}); next: meshlab {command} {spec or 'reference'}"
    answer({"up": True, **status(target.directory)}, as_json, message)


@app.command()
def status(as_json: Json = False, which: Which = None) -> None:
    """List the emulated machines and active faults. Example: `meshlab emulate status`"""
    from meshlab.emulate.control import NotUp
    from meshlab.emulate.lifecycle import status as read_status
    from meshlab.emulate.running import emulators

    running = [] if which or _selected.get() else [emulator.directory for emulator in emulators()]
    reports = []
    for directory in running or [_directory(which)]:
        with suppress(NotUp):
            reports.append({**read_status(directory), "directory": str(directory)})
    if not reports:
        answer({"up": False}, as_json, "no emulator is running; start one with `meshlab emulate up`")
        return
    answer(
        {"up": True, **reports[0], "others": reports[1:]}, as_json, "\n\n".join(map(_status_text, reports))
    )


def _status_text(found: dict[str, Any]) -> str:
    rows = [[m["name"], m["address"], m["stage"], ", ".join(m["running"])] for m in found["machines"]]
    faults = [fault["text"] for fault in found["faults"]]
    text = table("machines", ["machine", "address", "stage", "running"], rows)
    servers = f"API servers: {found['api_server']}, on {', '.join(found['api_servers']) or 'no machine yet'}"
    managers = f"controller managers: {found['controller_manager']}; schedulers: {found['scheduler']}"
    if vault := found.get("components", {}).get("Vault"):
        managers += f"; Vault: {vault}"
    programs = [_said(program) for program in found["programs"]]
    lines = [text, servers, managers, *programs, "faults: " + ("; ".join(faults) or "none")]
    return "\n".join([f"cluster {found['spec']}, state directory {found['directory']}", *lines])


def _said(program: dict[str, str]) -> str:
    text = f"{program['name']} {program['version']}, {program['why']} ({program['path']})"
    return f"{text}; warning: {program['concern']}" if program["concern"] else text


@app.command()
def etcd(
    build: Annotated[
        bool, typer.Option("--build", help="first build and cache a current etcd; requires Go")
    ] = False,
    as_json: Json = False,
) -> None:
    """Show which etcd binary the emulator uses. Example: `meshlab emulate etcd --build`"""
    from meshlab.emulate.processes import binaries, etcd_build

    if build:
        say(f"building etcd {etcd_build.version()} in {etcd_build.place().parent}; this takes a few minutes")
        etcd_build.build()
    binary = binaries.etcd().as_document()
    answer(binary, as_json, _said(binary))


@app.command()
def down(as_json: Json = False, which: Which = None) -> None:
    """Stop the emulator and delete all its data, even after a crash. Example: `meshlab emulate down`"""
    from meshlab.emulate.lifecycle import down as stop_emulator

    was_up = stop_emulator(_directory(which))
    answer(
        {"was_up": was_up},
        as_json,
        "emulator stopped and its data deleted" if was_up else "no emulator was running",
    )


@app.command()
def kill(place: Place, machine: OfMachine = None, as_json: Json = False) -> None:
    """Power off a machine, zone or site abruptly, or crash a program. Example: `meshlab emulate kill master-1`

    A program keeps crashing until healed: everywhere (`kill etcd`) or on one machine (`kill etcd --machine
    master-1`).
    """
    _fault({"fault": "fail", "component": place, "machine": machine}, as_json)


@app.command()
def restart(what: Process, machine: OfMachine = None, as_json: Json = False) -> None:
    """Reboot a machine, or restart one process. Example: `meshlab emulate restart master-1`"""
    _fault({"fault": "restart", "component": what, "machine": machine}, as_json)


@app.command("no-capacity")
def no_capacity(
    zone: Annotated[str, typer.Argument(help="an availability zone")], as_json: Json = False
) -> None:
    """Make EC2 launches in a zone fail until healed. Example: `meshlab emulate no-capacity us-east-1b`"""
    _fault({"fault": "no-capacity", "component": zone}, as_json)


@app.command("api-faults")
@app.command("weather", hidden=True)
def weather(
    seed: Annotated[int | None, typer.Argument(help="random seed; omit it to turn the faults off")] = None,
    as_json: Json = False,
) -> None:
    """Make random API calls to all systems fail. Example: `meshlab emulate api-faults 7`"""
    _fault({"fault": "weather", "seed": seed}, as_json)


@app.command()
def skew(
    machine: Machine,
    seconds: Annotated[float, typer.Option("--seconds", help="clock offset; negative means behind")] = 90.0,
    as_json: Json = False,
) -> None:
    """Make a machine report clock skew until it reboots. Example: `meshlab emulate skew worker-2`"""
    _fault({"fault": "skew", "component": machine, "seconds": seconds}, as_json)


@app.command("lose-disk")
def lose_disk(machine: Machine, as_json: Json = False) -> None:
    """Erase the data of all pods on a machine. Example: `meshlab emulate lose-disk worker-2`"""
    _fault({"fault": "lose-disk", "component": machine}, as_json)


@app.command("pull-disk")
def pull_disk(machine: Annotated[str, typer.Argument(help="a worker")], as_json: Json = False) -> None:
    """Remove a data disk and its data; `heal` adds an empty one. Example: `meshlab emulate pull-disk worker-2`"""
    _fault({"fault": "pull-disk", "component": machine}, as_json)


@app.command()
def fill(
    group: Annotated[str, typer.Argument(help="name of the etcd cluster in the spec")], as_json: Json = False
) -> None:
    """Raise etcd's NOSPACE alarm until healed or disarmed. Example: `meshlab emulate fill etcd`"""
    _fault({"fault": "fill", "component": group}, as_json)


@app.command()
def pause(what: Process, machine: OfMachine = None, as_json: Json = False) -> None:
    """Freeze a machine or one process until healed. Example: `meshlab emulate pause master-1`"""
    _fault({"fault": "pause", "component": what, "machine": machine}, as_json)


@app.command()
def throttle(
    component: Annotated[str, typer.Argument(help="etcd, vault or a blockchain workload")],
    machine: Annotated[str, typer.Argument(help="the machine it runs on")],
    as_json: Json = False,
) -> None:
    """Limit a process to 2 ms of CPU per 100 ms. Example: `meshlab emulate throttle etcd master-1`"""
    _fault({"fault": "throttle", "component": component, "machine": machine}, as_json)


@app.command("stall-disk")
def stall_disk(machine: Master, as_json: Json = False) -> None:
    """Stall etcd's fsync calls on a node; requires strace. Example: `meshlab emulate stall-disk master-1`"""
    _fault({"fault": "stall-disk", "component": machine}, as_json)


@app.command("fill-disk")
def fill_disk(machine: Master, as_json: Json = False) -> None:
    """Give etcd disk-full errors on a node; requires strace. Example: `meshlab emulate fill-disk master-1`"""
    _fault({"fault": "fill-disk", "component": machine}, as_json)


class Harm(StrEnum):
    """The faults that `emulate member` can inject."""

    REMOVE = "remove"
    LEARNER = "learner"
    SPOIL = "spoil"
    FORGET = "forget"
    EXPIRE = "expire"
    EARLY = "early"
    MISNAME = "misname"
    DISOWN = "disown"
    MISJOIN = "misjoin"
    BOOTSTRAP = "bootstrap"
    WIPE = "wipe"
    GHOST = "ghost"


@app.command()
def member(
    harm: Annotated[
        Harm,
        typer.Argument(
            metavar="FAULT",
            help="`remove`: remove the running member; `learner`: keep it a learner; `spoil`: corrupt its WAL;"
            " `forget`: lose acknowledged writes; `expire`, `early`, `misname`, `disown`: give it a"
            " certificate that is expired, not yet valid, for another address, or from another CA; `misjoin`:"
            " join with a wrong member list; `bootstrap`: bootstrap a second cluster; `wipe`: erase"
            " EPHEMERAL, including etcd data; `ghost`: add a voter that never starts",
        ),
    ],
    machine: Master,
    as_json: Json = False,
) -> None:
    """Break an etcd member until healed. Example: `meshlab emulate member remove master-2`"""
    _fault({"fault": harm.value, "component": machine}, as_json)


@app.command("delete-node")
def delete_node(machine: Machine, as_json: Json = False) -> None:
    """Delete the Node object of a running machine. Example: `meshlab emulate delete-node worker-1`"""
    _fault({"fault": "delete-node", "component": machine}, as_json)


@app.command()
def unlink(machine: Machine, as_json: Json = False) -> None:
    """Cut only a machine's SideroLink tunnel to Omni. Example: `meshlab emulate unlink worker-1`"""
    _fault({"fault": "unlink", "component": machine}, as_json)


@app.command()
def hide_metrics(machine: Master, as_json: Json = False) -> None:
    """Block only etcd's metrics port (2381). Example: `meshlab emulate hide-metrics master-1`"""
    _fault({"fault": "hide-metrics", "component": machine}, as_json)


@app.command()
def cordon(machine: Machine, as_json: Json = False) -> None:
    """Cordon a node and delete the pods pinned to it. Example: `meshlab emulate cordon worker-3`"""
    _fault({"fault": "cordon", "component": machine}, as_json)


@app.command()
def restrict(machine: Machine, as_json: Json = False) -> None:
    """Delete a node's pod and make Pod Security reject the new one. Example: `meshlab emulate restrict worker-1`"""
    _fault({"fault": "restrict", "component": machine}, as_json)


@app.command()
def halt(chain: Annotated[str, typer.Argument(help="a blockchain workload")], as_json: Json = False) -> None:
    """Stop block production on a blockchain network. Example: `meshlab emulate halt solana`"""
    _fault({"fault": "halt", "component": chain}, as_json)


@app.command("inject-log")
@app.command("say", hidden=True)
def say_of(
    word: Annotated[
        str, typer.Argument(metavar="FAULT", help="symptom to log: oom-kill, dns …; see docs/faults.md")
    ],
    machine: Machine,
    as_json: Json = False,
) -> None:
    """Log a fault's messages without causing it. Example: `meshlab emulate inject-log oom-kill master-2`"""
    _fault({"fault": "say", "component": machine, "word": word}, as_json)


@app.command()
def seal(as_json: Json = False) -> None:
    """Seal the active Vault pod; `meshlab apply` unseals it. Example: `meshlab emulate seal`"""
    from meshlab.commands.bringup.mishaps import seal_vault

    pod = seal_vault(_directory())
    answer({"pod": pod}, as_json, f"{pod} is sealed")


@app.command("remove-peer")
def remove_peer(machine: Master, as_json: Json = False) -> None:
    """Remove a running Vault pod from its Raft cluster. Example: `meshlab emulate remove-peer master-2`"""
    from meshlab.commands.bringup.mishaps import remove_vault_peer

    remove_vault_peer(machine, _directory())
    _fault({"fault": "remove-peer", "component": machine}, as_json)


@app.command()
def stop(machine: Master, as_json: Json = False) -> None:
    """Stop an instance through the emulated EC2 API. Example: `meshlab emulate stop master-2`"""
    from meshlab.commands.bringup.mishaps import stop_instance

    instance = stop_instance(machine, _directory())
    answer(
        {"instance": instance}, as_json, f"stopping {instance}; `meshlab emulate heal {machine}` starts it"
    )


@app.command()
def partition(
    a: Other,
    b: Other,
    direction: Annotated[
        str, typer.Option("--direction", help="block `both` directions, or `forward` (A to B only)")
    ] = "both",
    as_json: Json = False,
) -> None:
    """Block traffic between A and B. Example: `meshlab emulate partition us-east-1 dc-1 --direction forward`"""
    _fault({"fault": "partition", "a": a, "b": b, "direction": direction}, as_json)


@app.command("mtu-blackhole")
@app.command("narrow", hidden=True)
def narrow(a: Other, b: Other, as_json: Json = False) -> None:
    """Drop only large packets between A and B. Example: `meshlab emulate mtu-blackhole us-east-1 dc-1`"""
    _fault({"fault": "narrow", "a": a, "b": b}, as_json)


@app.command()
def delay(
    a: Other,
    b: Other,
    latency: Annotated[str, typer.Argument(help="added one-way latency, such as 50ms")],
    loss: Annotated[str, typer.Option("--loss", help="packet loss, such as 2%")] = "0",
    as_json: Json = False,
) -> None:
    """Add latency and packet loss between A and B. Example: `meshlab emulate delay us-east-1 dc-1 50ms --loss 2%`"""
    try:
        latency_s, loss_fraction = parse_units(latency.lstrip("+"), "duration"), parse_units(loss, "share")
    except UnitError as error:
        raise InputError.single("emulate delay", str(error)) from None
    _fault({"fault": "degrade", "a": a, "b": b, "latency": latency_s, "loss": loss_fraction}, as_json)


@app.command()
def heal(
    place: Annotated[
        str | None, typer.Argument(metavar="NAME", help="the component to heal (default: all)")
    ] = None,
    as_json: Json = False,
) -> None:
    """Remove injected faults. Example: `meshlab emulate heal` or `meshlab emulate heal master-1`"""
    _fault({"fault": "heal", "component": place}, as_json)


def _fault(body: dict[str, Any], as_json: bool) -> None:
    from meshlab.emulate.control import Control

    response = Control.of(_directory()).call("/fault", body)
    answer(response, as_json, response["text"])


@app.command()
def kubeconfig(
    output: Annotated[Path, typer.Option("--output", "-o", help="file to write, mode 0600")] = Path(
        "kubeconfig"
    ),
    machine: Annotated[
        str | None, typer.Option("--machine", help="use this node's API server (default: the first)")
    ] = None,
    as_json: Json = False,
) -> None:
    """Write an admin kubeconfig for kubectl. Example: `meshlab emulate kubeconfig -o kubeconfig`"""
    from meshlab.commands.bringup.credentials import write_kubeconfig
    from meshlab.emulate.lifecycle import status as read_status
    from meshlab.live.target import Target

    directory = _directory()
    report = read_status(directory)
    servers = {m["name"]: m["address"] for m in report["machines"] if m["name"] in report["api_servers"]}
    name = machine or next(iter(servers), "")
    if name not in servers:
        running = ", ".join(servers) or "none"
        raise InputError.single(
            "emulate kubeconfig", f"no API server runs on {name or 'any machine'}", f"running: {running}"
        )
    write_kubeconfig(Target.embedded(directory), report["spec"], output, servers[name])
    answer(
        {"file": str(output), "machine": name},
        as_json,
        f"wrote {output}: kubectl --kubeconfig {output} get nodes",
    )
