"""The `validate` command: compare the simulator with real processes."""

from __future__ import annotations

import json
import sys
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any, Literal

import typer

from meshlab.base.environment.extras import require_posix
from meshlab.commands import ctrl_c
from meshlab.commands.options import Json, Seed, Verbose
from meshlab.commands.output import ensure_writable, print_notice, print_result, show_activity, write_output
from meshlab.commands.screen import format_screen

if TYPE_CHECKING:
    from meshlab.validation.experiment import Experiment


def validate(
    system: Annotated[
        Literal["etcd", "vault", "mesh", "api"],
        typer.Argument(help="system to compare with its model: etcd, vault, mesh, api"),
    ],
    members: Annotated[int | None, typer.Option(help="number of Raft voters (default: 3)")] = None,
    link_delay: Annotated[str, typer.Option(help="one-way delay between members, such as 10ms")] = "0s",
    jitter: Annotated[str, typer.Option(help="maximum deviation from the link delay")] = "0s",
    heartbeat: Annotated[str, typer.Option(help="Raft heartbeat interval")] = "",
    election: Annotated[str, typer.Option(help="Raft election timeout")] = "",
    fault: Annotated[
        str,
        typer.Option(
            help="fault for etcd: kill, kill-follower, pause, partition, partition-one-way, disk-stall; "
            "vault: kill, "
            "kill-before-promotion, full-restart, seal-after-restart; mesh: partition, partition-one-way, restart; "
            "api: kill, kill-machine"
        ),
    ] = "",
    measure: Annotated[
        str, typer.Option(help="what to time in etcd: leadership, outage (of writes) or commit")
    ] = "",
    clients: Annotated[
        int | None, typer.Option(help="concurrent writers for --measure commit (default: 1)")
    ] = None,
    client_timeout: Annotated[str, typer.Option(help="request timeout (default: 1s; api: 10s)")] = "",
    poll: Annotated[str, typer.Option(help="time between leader checks (for mesh: probe packets)")] = "",
    server: Annotated[
        str,
        typer.Option(
            help="server for api: `kube-apiserver` (default if installed) or `stand-in` (emulator); "
            "vault: `vault` to use"
            " HashiCorp Vault instead of OpenBao"
        ),
    ] = "",
    cut: Annotated[str, typer.Option(help="duration of the mesh network partition (default: 200s)")] = "",
    repeats: Annotated[
        int, typer.Option(help="real faults to inject (with --measure commit: writes; for mesh: peer pairs)")
    ] = 20,
    seed: Seed = 1,
    simulations: Annotated[
        int, typer.Option(min=100, help="number of faults to simulate (writes with --measure commit)")
    ] = 4000,
    output: Annotated[
        Path | None, typer.Option("--output", "-o", help="directory for the JSON results")
    ] = None,
    as_json: Json = False,
    verbose: Verbose = False,
) -> None:
    """Compare the simulator with real local processes. Example: `meshlab validate etcd --repeats 20`"""
    require_posix("meshlab validate")
    from meshlab.validation.options import build_experiment
    from meshlab.validation.runner import measure_real_system, with_simulation
    from meshlab.validation.tables import COLUMNS, format_answer, format_notes, format_rows

    experiment = build_experiment(
        system,
        members=members,
        link_delay=link_delay,
        jitter=jitter,
        heartbeat=heartbeat,
        election=election,
        fault=fault,
        measure=measure,
        clients=clients,
        client_timeout=client_timeout,
        poll=poll,
        cut=cut,
        server=server,
        repeats=repeats,
        seed=seed,
    )
    ensure_writable(output, folder=True)
    print_notice(
        f"{experiment.slug}: benchmarking this host, then running {experiment.repeats} trials on real processes"
    )
    document = ctrl_c.run(measure_real_system(experiment, progress=sys.stderr.isatty()))
    if output is not None:  # save the measurements now, in case the simulation fails
        _save_results(document, experiment, output)
    with show_activity("simulating the same trials"):
        document = with_simulation(document, simulations)
    if output is not None:
        _save_results(document, experiment, output)
    text = format_screen(
        [format_answer(document)],
        COLUMNS,
        format_rows(document),
        format_notes(document),
        verbose=verbose,
        reserved_lines=1,
    )
    print_result(document, as_json, text)


def _save_results(document: dict[str, Any], experiment: Experiment, folder: Path) -> None:
    write_output(folder / f"{experiment.slug}.json", json.dumps(document) + "\n")
