"""The `meshlab pause` command, which pauses or resumes a provisioning run.

It sets a flag in the cluster's journal. The runner, the background process that executes the plan, checks that
flag between operations.
"""

import getpass
from contextlib import suppress
from typing import Annotated

import typer

from meshlab.base.errors import InputError
from meshlab.commands.bringup import options
from meshlab.commands.options import Json, Spec, TargetName
from meshlab.commands.output import load_topology, print_result, show_activity


def pause(
    spec: Spec,
    target: TargetName = "embedded",
    release: Annotated[bool, typer.Option("--resume", help="resume the paused run")] = False,
    end: Annotated[
        bool, typer.Option("--stop", help="also terminate the runner process, so that another plan can run")
    ] = False,
    as_json: Json = False,
    kubeconfig: options.Kubeconfig = None,
    context: options.KubeContext = None,
) -> None:
    """Pause the current run after its active steps finish. Example: `meshlab pause cluster.yaml`

    The pause survives restarts. If the runner process has exited, repeat `meshlab apply` (or `destroy`) to continue.
    A time-critical sequence, such as a Talos upgrade through Omni, finishes first; `--stop` interrupts it.
    """
    from meshlab.provision.run.attach import attach, list_open_runs
    from meshlab.provision.run.handover import take_over
    from meshlab.provision.state.journal import Journal
    from meshlab.provision.state.lease import is_runner_alive
    from meshlab.provision.state.workspace import Workspace

    if release and end:
        raise InputError.single("--stop", "cannot be combined with --resume", "use only one of them")
    topology = load_topology(spec)
    live_target = options.select_target(topology, target, kubeconfig, context)
    if not is_runner_alive(Workspace.locate(live_target, topology.name)):
        take_over(live_target, topology.name)
    open_run_ids = list_open_runs(live_target, topology.name)
    if not open_run_ids:
        raise InputError.single(
            "pause", f"{topology.name} has no unfinished run on {live_target.name}", "see `meshlab apply`"
        )
    workspace = Workspace.ensure(live_target, topology.name)
    with Journal(workspace.journal) as journal:
        journal.hold(not release, by=getpass.getuser())
    if end:
        with show_activity(f"stopping run {open_run_ids[-1]}"):
            attach(live_target, topology.name, open_run_ids[-1]).end()
    runner_alive = is_runner_alive(workspace)
    is_paused = False
    billing = None
    with suppress(InputError):  # pausing must work even if the stored plan is unreadable
        run_status = attach(live_target, topology.name, open_run_ids[-1]).read_status()
        is_paused, billing = run_status.paused, run_status.billing
    message = f"Run {open_run_ids[-1]} is {'resumed' if release else 'paused'}"
    if runner_alive and not release:
        message += ": active steps finish, and no new steps start"
    if release and runner_alive and is_paused:
        message += "; still paused at its stop point: `meshlab status` shows how to continue"
    if runner_alive and not release:
        message += "; to continue, add --resume"
    if not runner_alive:
        message += "; no runner process is active: to continue, repeat the command that started the run"
    document = {
        "run": open_run_ids[-1],
        "held": not release,
        "runner_alive": runner_alive,
        "billing": billing.to_dict() if billing else None,
    }
    print_result(document, as_json, "\n".join([message, *(billing.lines() if billing else ())]))
