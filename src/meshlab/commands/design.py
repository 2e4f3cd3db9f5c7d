"""The `review`, `show`, `import` and `simulate` commands."""

from __future__ import annotations

from collections import Counter
from dataclasses import replace
from enum import StrEnum
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from meshlab.commands.output import (
    Json,
    Seed,
    Sources,
    Spec,
    answer,
    errors_as_options,
    hand_over,
    progress_bar,
    ready,
    say,
    span,
    table,
    topology_of,
    working,
    write,
    writing,
)
from meshlab.model.errors import CheckFailed, InputError

if TYPE_CHECKING:
    from meshlab.importers.partial_spec import Question
    from meshlab.live.target import Target
    from meshlab.model import Topology
    from meshlab.provision.adopt import Running
    from meshlab.review import Finding
    from meshlab.simulate.layers.objectives import ServiceOutlook


class FailOn(StrEnum):
    """The lowest severity of a finding that makes `review` exit with 1."""

    error = "error"
    warning = "warning"
    never = "never"


def review(
    spec: Spec,
    fail_on: Annotated[
        FailOn, typer.Option(help="exit with 1 on a finding of at least this severity")
    ] = FailOn.error,
    to: Annotated[
        str,
        typer.Option(
            metavar="SOFTWARE=VERSION,…", help="check an upgrade, such as talos=1.14,kubernetes=1.37"
        ),
    ] = "",
    as_json: Json = False,
) -> None:
    """Check a design for errors and risks. Example: `meshlab review cluster.yaml`

    With `--to`, list the steps of an upgrade in order and what each would break.
    """
    from meshlab.api.analysis.review import Review

    result = Review(topology_of(spec), to)
    findings = result.findings
    if rehearsal := result.upgrade_path:
        lines = [f"{i}. {step}" for i, step in enumerate(rehearsal.steps, 1)]
        for finding in rehearsal.findings:
            text = _told(finding, f" (step {finding.step})", finding.source)
            lines.append("\n" + text.rstrip("\n"))
        empty_message = "the spec already has these versions"
    else:
        lines = [_told(finding) for finding in findings]
        empty_message = "no findings"
    if counts := Counter(finding.severity for finding in findings):
        totals = (f"{n} {severity}{'s' * (n > 1 and severity != 'info')}" for severity, n in counts.items())
        lines.insert(0, ", ".join(totals) + "\n")
    answer(result.to_dict(), as_json, "\n".join([*(lines or [empty_message]), *result.coverage.notes]))
    failing_severities = {FailOn.error: {"error"}, FailOn.warning: {"error", "warning"}, FailOn.never: set()}[
        fail_on
    ]
    if any(finding.severity in failing_severities for finding in findings):
        raise typer.Exit(CheckFailed.exit_code)


def _told(finding: Finding, when: str = "", source: str = "") -> str:
    details = {"why": finding.why, "evidence": finding.evidence, "source": source, "fix": finding.fix}
    lines = [f"  {label}: {text}\n" for label, text in details.items() if text]
    return f"{finding.severity.upper():8} {finding.rule}{when}\n  {finding.message}\n{''.join(lines)}"


def show(
    spec: Spec,
    form: Annotated[
        str, typer.Option("--format", help="table, mermaid, graphml, node-link, yaml or png")
    ] = "table",
    output: Annotated[
        Path | None, typer.Option("--output", "-o", help="file to write; needed for png")
    ] = None,
    sources: Sources = False,
    as_json: Json = False,
) -> None:
    """Show or convert the topology. Example: `meshlab show cluster.yaml --format png -o topology.png`"""
    ready(output)
    topology = topology_of(spec)
    if as_json and form not in ("table", "node-link", "png"):
        raise InputError.single("--json", f"cannot be combined with --format {form}", "use only one of them")
    if form == "png":
        if output is None:
            raise InputError.single("--format png", "requires an output file", "add `-o topology.png`")
        from meshlab.views.topology.plot import plot_topology

        with writing(output):
            plot_topology(topology).savefig(output, dpi=150, format="png")
        answer({"file": str(output)}, as_json, f"wrote {output}")
        return
    text = _exported(topology, form, as_json, sources)
    if output:
        write(output, text + "\n")
        say(f"wrote {output}")
    elif form == "table" and not as_json:
        answer(None, False, text)
    else:
        hand_over(text)


def _exported(topology: Topology, form: str, as_json: bool, sources: bool) -> str:
    from meshlab.importers import EXPORTERS
    from meshlab.planning.provenance import describe

    if as_json:
        return EXPORTERS["node-link"](topology)
    if form == "table":
        rows = [
            [
                component.name,
                component.kind,
                _fails(component),
                describe(component.source, urls=True) if sources else "",
            ]
            for component in topology
        ]
        return table(topology.name, ["component", "kind", "failure rate, repair time", "source"], rows)
    if form not in EXPORTERS:
        raise InputError.single(
            "--format", f"unknown format {form!r}", f"available: table, png, {', '.join(EXPORTERS)}"
        )
    return EXPORTERS[form](topology)


def _fails(component: Any) -> str:
    from meshlab.model.units import duration

    reliability = component.reliability
    if reliability is None:
        return ""
    return f"{reliability.rate * 31557600:.3g}/y, {duration(reliability.repair.mean)}"


def import_(
    designs: Annotated[
        list[Path] | None,
        typer.Argument(
            metavar="FILE",
            help="snapshots, Talos support bundles, GitOps repositories,"
            " Kubernetes manifests or kubectl output (files or folders), Omni templates and machine classes,"
            " Cluster API templates, Talos machine configs, talconfig.yaml, topf.yaml, Terraform source, plans or"
            " state, CSV inventories, Mermaid or PlantUML diagrams (also in Markdown)",
        ),
    ] = None,
    output: Annotated[Path | None, typer.Option("--output", "-o", help="the spec file to write")] = None,
    live: Annotated[
        Path | None,
        typer.Option(
            "--live",
            metavar="TALOSCONFIG",
            help="import a running cluster and store its credentials for maintenance",
        ),
    ] = None,
    target: Annotated[
        str,
        typer.Option(
            "--target", help="with --live: `live` or a target file (if missing, created from the talosconfig)"
        ),
    ] = "live",
    said: Annotated[
        list[str] | None,
        typer.Option(
            "--as",
            metavar="BOX=KIND",
            help="classify a diagram box: worker, control-plane, load-balancer, nothing …",
        ),
    ] = None,
    interactive: Annotated[bool, typer.Option(help="prompt for unrecognised diagram boxes")] = False,
    as_json: Json = False,
) -> None:
    """Build a spec from configs, diagrams or a live cluster. Example: `meshlab import design.md -o cluster.yaml`

    Assumed and unknown values are listed under `gaps` in the spec. To add workloads to a spec, pass it too:
    `meshlab import cluster.yaml apps.yaml -o full.yaml`.
    """
    from meshlab.importers import import_design
    from meshlab.importers.told import told
    from meshlab.model.spec import dump

    ready(output)
    if not designs and live is None:
        raise InputError.single("import", "no input given", "specify files or --live TALOSCONFIG")
    box_kinds = dict(_said_as(entry) for entry in said or ())
    live_cluster, live_target = _running(live, target) if live else (None, None)
    live_specs = live_cluster.stated if live_cluster else ()
    imported = import_design(*designs or (), said_as=box_kinds, beside=live_specs)
    if interactive and imported.questions:
        box_kinds |= {question.id: _asked(question) for question in imported.questions}
        imported = import_design(*designs or (), said_as=box_kinds, beside=live_specs)
    if live_cluster and live_target:
        from meshlab.provision.adopt import keep

        keep(live_cluster, imported.topology, live_target)
    text = dump(imported.topology)
    if output:
        write(output, text)
        say(f"wrote {output}")
    gaps = [{"component": gap.component, "field": gap.field, "message": gap.text} for gap in imported.gaps]
    left_out = imported.topology.left_out
    if as_json:
        path = str(output) if output else None
        answer({"spec": text, "gaps": gaps, "left-out": left_out, "output": path}, True, "")
        return
    if not output:
        hand_over(text)
    for line in told(imported):
        say(line)
    for entry in live_cluster.silent if live_cluster else ():
        say(f"could not query: {entry}")
    if live_cluster and live_target:
        say(
            f"credentials stored in {live_target.directory}; try `meshlab status {output or 'SPEC'} --target {target}`"
        )


def _running(talosconfig: Path, target: str) -> tuple[Running, Target]:
    """Query the cluster in a talosconfig. Create the target file if it does not exist yet."""
    from meshlab.live.secret import Secret
    from meshlab.live.talos.talosconfig import Talosconfig, TalosconfigError
    from meshlab.live.target import Target
    from meshlab.model.parsing import read_text
    from meshlab.provision.adopt import running, through_its_endpoints

    try:
        config = Talosconfig.from_yaml(Secret(read_text(talosconfig), name="talosconfig"))
    except TalosconfigError as error:
        raise InputError.single(
            talosconfig, str(error), "name the file that `talosctl` uses (~/.talos/config)"
        ) from None
    path = Path(target)
    is_new_file = path.suffix == ".json" and not path.exists()
    live_target = through_its_endpoints(config, path) if is_new_file else Target.named(target)
    with working("querying the cluster"):
        live_cluster = running(config, live_target)
    if is_new_file:
        live_target.save(path)
        say(f"wrote {path}: machines are reached through {', '.join(config.endpoints)}")
    return live_cluster, live_target


def _said_as(text: str) -> tuple[str, str]:
    """Parse a value of ``--as``, such as ``lb=load-balancer``."""
    from meshlab.importers.diagrams.kinds import AS

    box, _, kind = text.rpartition("=")
    if not box or kind not in AS:
        raise InputError.single("--as", f"expected BOX=KIND, got {text!r}", f"BOX={' or BOX='.join(AS)}")
    return box, kind


def _asked(question: Question) -> str:
    """Ask the user to classify a diagram box. An empty answer omits the box."""
    from meshlab.importers.diagrams.kinds import AS

    label = question.label.split("\n")[0]
    while True:
        answer = typer.prompt(f"line {question.line}: what is {label!r}?", default="nothing", err=True)
        if answer in AS:
            return str(answer)
        say(f"one of: {', '.join(AS)}")


def simulate(
    spec: Spec,
    scenario: Annotated[
        Path, typer.Option("--scenario", help="a scenario file, or a bundled name such as lose-master")
    ],
    replicates: Annotated[int, typer.Option(min=1, help="number of simulation runs")] = 100,
    seed: Seed = 0,
    workers: Annotated[int, typer.Option(min=1, help="number of processes; does not affect the result")] = 1,
    scheduler: Annotated[str, typer.Option(help="run on this Dask scheduler: tcp://HOST:8786")] = "",
    measured: Annotated[
        Path | None,
        typer.Option("--parameters", help="parameters from `calibrate` (.calibration.json) or a CSV"),
    ] = None,
    as_json: Json = False,
    horizon: Annotated[
        str | None, typer.Option(help="time to simulate instead of the scenario's horizon, for example 4h")
    ] = None,
) -> None:
    """Simulate a failure and report downtime. Example: `meshlab simulate reference --scenario lose-zone`"""
    from meshlab.api.analysis.failures import Simulation, scenario_of
    from meshlab.model.scope import PARTIAL_RESULT
    from meshlab.views.shortlist import most_affected, omitted, simulated_harm

    topology = topology_of(spec)
    faults = scenario_of(topology, scenario)
    if horizon is not None:
        faults = replace(faults, horizon=span("--horizon", horizon, "for example 30m, 4h"))
    with errors_as_options(), progress_bar("replicates") as progress:
        result = Simulation(
            topology,
            faults,
            observed=None,
            replicates=replicates,
            seed=seed,
            parameters=measured,
            workers=workers,
            scheduler=scheduler,
            progress=lambda done, _: progress(done, replicates, ""),
        )
    prediction = result.prediction
    shown = most_affected(topology, simulated_harm(prediction))
    rows = [[name, *_outlook_cells(prediction.services[name])] for name in shown]
    title = f"{faults.name}: seconds down in {faults.horizon:g} s, {replicates} replicates, seed {seed}"
    columns = ["service", "mean", "p05", "p50", "p95", "availability", "degraded p50"]
    lines = [table(title, columns, rows)] if rows else []
    if result.coverage.missing:
        lines.insert(0, PARTIAL_RESULT)
    lines += omitted(len(prediction.services) - len(shown), "--json")
    answer(result.to_dict() if as_json else None, as_json, "\n".join([*lines, *prediction.notes]))


def _outlook_cells(outlook: ServiceOutlook) -> list[str]:
    """Format one service's figures, as bounds where the horizon cut them off."""
    at_least = "≥" if outlook.truncated else ""
    return [
        *(f"{at_least}{seconds:.1f}" for seconds in (outlook.mean, outlook.p05, outlook.p50, outlook.p95)),
        f"{outlook.availability:.6f}",
        f"{'≥' if outlook.still_degraded else ''}{outlook.degraded_p50:.1f}",
    ]
