"""Commands about the embedded cluster: up, status, down, and the faults one can inject."""

from __future__ import annotations

from contextlib import suppress
from contextvars import ContextVar
from enum import StrEnum
from pathlib import Path
from typing import Annotated, Any

import typer

from meshlab.commands.output import Json, answer, say, table
from meshlab.model.units import UnitError
from meshlab.model.units import parse as parse_units

app = typer.Typer(help="A whole cluster on this machine: real etcd, real OpenBao, faults on demand.")

Place = Annotated[str, typer.Argument(help="a machine, zone or site; omni, discovery; or a program")]
Other = Annotated[str, typer.Argument(help="a machine, zone or site")]
Master = Annotated[str, typer.Argument(help="a machine of the control plane")]
OfMachine = Annotated[
    str | None, typer.Option("--machine", help="only the process that a component has on this machine")
]
_WHICH = "name or state directory of the embedded cluster; needed only if several are running"
Which = Annotated[str | None, typer.Argument(metavar="[NAME]", help=_WHICH)]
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
        Path | None, typer.Argument(metavar="[SPEC]", help="default: the reference cluster")
    ] = None,
    cluster: Annotated[bool, typer.Option("--cluster", help="bring the cluster up in it as well")] = False,
    public: Annotated[
        bool,
        typer.Option("--public", help="reach EC2 machines at their public addresses only, as without a VPN"),
    ] = False,
    omni: Annotated[
        bool,
        typer.Option(
            "--omni", help="racked machines boot from Omni's media; clusters are brought up through it"
        ),
    ] = False,
    weather: Annotated[
        int | None,
        typer.Option(
            metavar="SEED", help="throttle, fail or leave unanswered some calls, drawn from this seed"
        ),
    ] = None,
    as_json: Json = False,
    cni: Annotated[
        bool,
        typer.Option(
            help="install a placeholder for a CNI other than flannel; else bring-up waits for yours"
        ),
    ] = True,
) -> None:
    """Starts an empty cloud, racked machines, Omni and discovery. Example: `meshlab emulate up`"""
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

        bring_up(path, target)
    said = f"the embedded world is up ({target.directory}); next: meshlab plan {path}"
    answer({"up": True, **status(target.directory)}, as_json, said)


@app.command()
def status(as_json: Json = False, which: Which = None) -> None:
    """Says what is up, and which faults are in force. Example: `meshlab emulate status`"""
    from meshlab.emulate.control import NotUp
    from meshlab.emulate.lifecycle import status as look
    from meshlab.emulate.running import emulators

    running = [] if which or _selected.get() else [one.directory for one in emulators()]
    found = []
    for directory in running or [_directory(which)]:
        with suppress(NotUp):
            found.append({**look(directory), "directory": str(directory)})
    if not found:
        answer({"up": False}, as_json, "nothing is up; start it with `meshlab emulate up`")
        return
    answer({"up": True, **found[0], "others": found[1:]}, as_json, "\n\n".join(map(_status_text, found)))


def _status_text(found: dict[str, Any]) -> str:
    rows = [[m["name"], m["address"], m["stage"], ", ".join(m["running"])] for m in found["machines"]]
    faults = [fault["text"] for fault in found["faults"]]
    text = table("machines", ["machine", "address", "stage", "running"], rows)
    servers = f"API servers: {found['api_server']}, on {', '.join(found['api_servers']) or 'no machine yet'}"
    managers = f"controller managers: {found['controller_manager']}; schedulers: {found['scheduler']}"
    programs = [_said(program) for program in found["programs"]]
    lines = [text, servers, managers, *programs, "faults: " + ("; ".join(faults) or "none")]
    return "\n".join([f"cluster {found['spec']}, state directory {found['directory']}", *lines])


def _said(program: dict[str, str]) -> str:
    text = f"{program['name']} {program['version']}, {program['why']} ({program['path']})"
    return f"{text}; careful: {program['concern']}" if program["concern"] else text


@app.command()
def etcd(
    build: Annotated[
        bool, typer.Option("--build", help="build a current one from its Go module first, once; needs Go")
    ] = False,
    as_json: Json = False,
) -> None:
    """Says which etcd the embedded cluster runs, and why. Example: `meshlab emulate etcd --build`"""
    from meshlab.emulate.processes import binaries, etcd_build

    if build:
        say(f"building etcd {etcd_build.version()} with Go into {etcd_build.place().parent} (once; minutes)")
        etcd_build.build()
    chosen = binaries.etcd().as_document()
    answer(chosen, as_json, _said(chosen))


@app.command()
def down(as_json: Json = False, which: Which = None) -> None:
    """Ends it and removes everything of it, also after a crash. Example: `meshlab emulate down`"""
    from meshlab.emulate.lifecycle import down as end

    was_up = end(_directory(which))
    answer({"was_up": was_up}, as_json, "the embedded world is gone" if was_up else "nothing was up")


@app.command()
def kill(place: Place, machine: OfMachine = None, as_json: Json = False) -> None:
    """Takes the power away: silence, no goodbye. Example: `meshlab emulate kill master-1`

    With `--machine` only one process ends, again and again, on a machine that lives:
    `meshlab emulate kill etcd --machine master-1`. Without it, on all its machines: `meshlab emulate kill etcd`
    """
    _fault({"fault": "fail", "component": place, "machine": machine}, as_json)


@app.command()
def restart(
    what: Annotated[str, typer.Argument(help="a machine; with --machine a component")],
    machine: OfMachine = None,
    as_json: Json = False,
) -> None:
    """Reboots a machine. Example: `meshlab emulate restart master-1`

    With `--machine` one process ends once, and is started anew: `meshlab emulate restart vault --machine master-1`
    """
    _fault({"fault": "restart", "component": what, "machine": machine}, as_json)


@app.command("no-capacity")
def no_capacity(
    zone: Annotated[str, typer.Argument(help="an availability zone")], as_json: Json = False
) -> None:
    """Lets launches in a zone fail until it is healed. Example: `meshlab emulate no-capacity us-east-1b`"""
    _fault({"fault": "no-capacity", "component": zone}, as_json)


@app.command()
def weather(
    seed: Annotated[int | None, typer.Argument(help="what strikes is drawn from it; none: fair")] = None,
    as_json: Json = False,
) -> None:
    """Lets some calls to every system fail from now on, or none. Example: `meshlab emulate weather 7`"""
    _fault({"fault": "weather", "seed": seed}, as_json)


@app.command()
def skew(
    machine: Annotated[str, typer.Argument(help="a machine")],
    seconds: Annotated[
        float, typer.Option("--seconds", help="how far it is ahead; less than 0: behind")
    ] = 90.0,
    as_json: Json = False,
) -> None:
    """Lets a machine say that its clock is off, until it boots. Example: `meshlab emulate skew worker-2`"""
    _fault({"fault": "skew", "component": machine, "seconds": seconds}, as_json)


@app.command("lose-disk")
def lose_disk(machine: Annotated[str, typer.Argument(help="a machine")], as_json: Json = False) -> None:
    """Wipes the data of a machine's pods. Example: `meshlab emulate lose-disk worker-2`"""
    _fault({"fault": "lose-disk", "component": machine}, as_json)


@app.command("pull-disk")
def pull_disk(machine: Annotated[str, typer.Argument(help="a worker")], as_json: Json = False) -> None:
    """Takes a data disk away; healing puts an empty one in. Example: `meshlab emulate pull-disk worker-2`"""
    _fault({"fault": "pull-disk", "component": machine}, as_json)


@app.command()
def fill(group: Annotated[str, typer.Argument(help="a raft group of etcd")], as_json: Json = False) -> None:
    """Lets etcd refuse writes as at its quota, until it is healed or disarmed. Example: `meshlab emulate fill etcd`"""
    _fault({"fault": "fill", "component": group}, as_json)


@app.command()
def pause(
    what: Annotated[str, typer.Argument(help="a machine; with --machine a component")],
    machine: OfMachine = None,
    as_json: Json = False,
) -> None:
    """Lets a machine hang until it is healed. Example: `meshlab emulate pause master-1`

    With `--machine` only one process does: `meshlab emulate pause etcd --machine master-1`
    """
    _fault({"fault": "pause", "component": what, "machine": machine}, as_json)


@app.command()
def throttle(
    component: Annotated[str, typer.Argument(help="etcd, vault or a chain's workload")],
    machine: Annotated[str, typer.Argument(help="where it runs")],
    as_json: Json = False,
) -> None:
    """Lets a process run for 2 ms of every 100. Example: `meshlab emulate throttle etcd master-1`"""
    _fault({"fault": "throttle", "component": component, "machine": machine}, as_json)


@app.command("stall-disk")
def stall_disk(machine: Master, as_json: Json = False) -> None:
    """Lets every sync of a master's etcd wait; needs strace. Example: `meshlab emulate stall-disk master-1`"""
    _fault({"fault": "stall-disk", "component": machine}, as_json)


@app.command("fill-disk")
def fill_disk(machine: Master, as_json: Json = False) -> None:
    """Lets a master's etcd find its disk full; needs strace. Example: `meshlab emulate fill-disk master-1`"""
    _fault({"fault": "fill-disk", "component": machine}, as_json)


class Harm(StrEnum):
    """What can be done to a member of etcd."""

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
            help="remove it while it runs; keep it a learner; spoil its log; let it forget what it acknowledged;"
            " let its certificate expire, or come too early; misname it for another address, or disown it by"
            " another authority; let it misjoin with a wrong list of members; bootstrap it a second time;"
            " wipe its machine's EPHEMERAL; have it add a ghost, a voter that never runs"
        ),
    ],
    machine: Master,
    as_json: Json = False,
) -> None:
    """Harms a member of etcd until it is healed. Example: `meshlab emulate member remove master-2`"""
    _fault({"fault": harm.value, "component": machine}, as_json)


@app.command("delete-node")
def delete_node(machine: Annotated[str, typer.Argument(help="a machine")], as_json: Json = False) -> None:
    """Deletes the Node object of a machine that lives. Example: `meshlab emulate delete-node worker-1`"""
    _fault({"fault": "delete-node", "component": machine}, as_json)


@app.command()
def unlink(machine: Annotated[str, typer.Argument(help="a machine")], as_json: Json = False) -> None:
    """Cuts the tunnel between a machine and Omni, and nothing else. Example: `meshlab emulate unlink worker-1`"""
    _fault({"fault": "unlink", "component": machine}, as_json)


@app.command()
def hide_metrics(machine: Annotated[str, typer.Argument(help="a master")], as_json: Json = False) -> None:
    """Closes the port of etcd's metrics (2381), and nothing else. Example: `meshlab emulate hide-metrics master-1`"""
    _fault({"fault": "hide-metrics", "component": machine}, as_json)


@app.command()
def cordon(machine: Annotated[str, typer.Argument(help="a machine")], as_json: Json = False) -> None:
    """Closes a node, and deletes pods that can run only there. Example: `meshlab emulate cordon worker-3`"""
    _fault({"fault": "cordon", "component": machine}, as_json)


@app.command()
def restrict(machine: Annotated[str, typer.Argument(help="a machine")], as_json: Json = False) -> None:
    """Lets Pod Security refuse a machine's pod, and deletes it. Example: `meshlab emulate restrict worker-1`"""
    _fault({"fault": "restrict", "component": machine}, as_json)


@app.command()
def halt(chain: Annotated[str, typer.Argument(help="a chain's workload")], as_json: Json = False) -> None:
    """Lets the network of a chain make no blocks. Example: `meshlab emulate halt solana`"""
    _fault({"fault": "halt", "component": chain}, as_json)


@app.command("say")
def say_of(
    word: Annotated[
        str, typer.Argument(help="a fault that no process here can have: oom-kill, dns, webhook, ...")
    ],
    machine: Annotated[str, typer.Argument(help="a machine")],
    as_json: Json = False,
) -> None:
    """Puts a fault into a machine's logs, and does nothing else. Example: `meshlab emulate say oom-kill master-2`"""
    _fault({"fault": "say", "component": machine, "word": word}, as_json)


@app.command()
def seal(as_json: Json = False) -> None:
    """Seals the active Vault, as an operator does; `meshlab apply` unseals it. Example: `meshlab emulate seal`"""
    from meshlab.commands.bringup.mishaps import seal_vault

    pod = seal_vault(_directory())
    answer({"pod": pod}, as_json, f"{pod} is sealed")


@app.command("remove-peer")
def remove_peer(machine: Master, as_json: Json = False) -> None:
    """Takes a Vault that runs out of its raft group. Example: `meshlab emulate remove-peer master-2`"""
    from meshlab.commands.bringup.mishaps import remove_vault_peer

    remove_vault_peer(machine, _directory())
    _fault({"fault": "remove-peer", "component": machine}, as_json)


@app.command()
def stop(machine: Master, as_json: Json = False) -> None:
    """Stops an instance by the API of AWS, as a person does. Example: `meshlab emulate stop master-2`"""
    from meshlab.commands.bringup.mishaps import stop_instance

    instance = stop_instance(machine, _directory())
    answer({"instance": instance}, as_json, f"{instance} stops; `meshlab emulate heal {machine}` starts it")


@app.command()
def partition(
    a: Other,
    b: Other,
    direction: Annotated[
        str, typer.Option("--direction", help="both, or forward: from A to B only")
    ] = "both",
    as_json: Json = False,
) -> None:
    """Cuts the way between two places. Example: `meshlab emulate partition us-east-1 dc-1 --direction forward`"""
    _fault({"fault": "partition", "a": a, "b": b, "direction": direction}, as_json)


@app.command()
def narrow(a: Other, b: Other, as_json: Json = False) -> None:
    """Lets the way between two places lose large packets only. Example: `meshlab emulate narrow us-east-1 dc-1`"""
    _fault({"fault": "narrow", "a": a, "b": b}, as_json)


@app.command()
def delay(
    a: Other,
    b: Other,
    latency: Annotated[str, typer.Argument(help="more of it, one way: 50ms")],
    loss: Annotated[str, typer.Option("--loss", help="for example 2%")] = "0",
    as_json: Json = False,
) -> None:
    """Makes the way between two places slower. Example: `meshlab emulate delay us-east-1 dc-1 50ms --loss 2%`"""
    try:
        extra, share = parse_units(latency.lstrip("+"), "duration"), parse_units(loss, "share")
    except UnitError as error:
        from meshlab.model.errors import InputError

        raise InputError.single("emulate delay", str(error)) from None
    _fault({"fault": "degrade", "a": a, "b": b, "latency": extra, "loss": share}, as_json)


@app.command()
def heal(
    place: Annotated[str | None, typer.Argument(help="what to heal; everything where left out")] = None,
    as_json: Json = False,
) -> None:
    """Takes faults away again. Example: `meshlab emulate heal` or `meshlab emulate heal master-1`"""
    _fault({"fault": "heal", "component": place}, as_json)


def _fault(body: dict[str, Any], as_json: bool) -> None:
    from meshlab.emulate.control import Control

    done = Control.of(_directory()).call("/fault", body)
    answer(done, as_json, done["text"])


@app.command()
def kubeconfig(
    output: Annotated[Path, typer.Option("--output", "-o", help="file to write, mode 0600")] = Path(
        "kubeconfig"
    ),
    machine: Annotated[
        str | None, typer.Option("--machine", help="whose API server; default: the first master")
    ] = None,
    as_json: Json = False,
) -> None:
    """Writes an admin kubeconfig for kubectl. Example: `meshlab emulate kubeconfig -o kubeconfig`"""
    from meshlab.commands.bringup.credentials import write_kubeconfig
    from meshlab.emulate.lifecycle import status as look
    from meshlab.live.target import Target

    directory = _directory()
    found = look(directory)
    servers = {m["name"]: m["address"] for m in found["machines"] if m["name"] in found["api_servers"]}
    name = machine or next(iter(servers), "")
    if name not in servers:
        from meshlab.model.errors import InputError

        up = ", ".join(servers) or "none"
        raise InputError.single(
            "emulate kubeconfig", f"no API server runs on {name or 'any machine'}", f"running: {up}"
        )
    write_kubeconfig(Target.embedded(directory), found["spec"], output, servers[name])
    answer(
        {"file": str(output), "machine": name},
        as_json,
        f"wrote {output}: kubectl --kubeconfig {output} get nodes",
    )
