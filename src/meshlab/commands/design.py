"""Commands about a design: review, show, import, simulate."""

from __future__ import annotations

import json
import sys
from dataclasses import replace
from enum import StrEnum
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from meshlab.commands.output import (
    Json,
    Sources,
    Spec,
    answer,
    hand_over,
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
    from meshlab.live.target import Target
    from meshlab.model import Topology
    from meshlab.model.exchange.stated import Question
    from meshlab.model.review import Finding
    from meshlab.provision.adopt import Running
    from meshlab.simulate.layers.objectives import ServiceOutlook


class FailOn(StrEnum):
    """What a finding must be for the review to end with exit code 1."""

    error = "error"
    warning = "warning"
    never = "never"


def review(
    spec: Spec,
    fail_on: Annotated[
        FailOn, typer.Option(help="end with exit code 1 where there is such a finding, or a graver one")
    ] = FailOn.error,
    to: Annotated[
        str,
        typer.Option(
            metavar="SOFTWARE=VERSION,…",
            help="rehearse an upgrade: what it would break, for example talos=1.14,kubernetes=1.37",
        ),
    ] = "",
    as_json: Json = False,
) -> None:
    """Says what an expert would say of a design. Example: `meshlab review data/reference.yaml`

    With `--to` it says what an upgrade would break, and in which order to go. Exit code 1 where it finds an error;
    `--fail-on` sets another bound.
    """
    from meshlab.model.review import review as review_design
    from meshlab.model.review.upgrade import rehearse

    findings: tuple[Finding, ...]
    if to:
        rehearsal = rehearse(topology_of(spec), to)
        findings = rehearsal.findings
        document = rehearsal.as_json()
        lines = [f"{i}. {step}" for i, step in enumerate(rehearsal.steps, 1)]
        lines += [f"\n{_told(f, f' (step {f.step})', f.source)}".rstrip("\n") for f in rehearsal.findings]
        nothing = "the design has these versions already"
    else:
        findings = review_design(topology_of(spec))
        document = {"findings": [f.as_json() for f in findings]}
        lines = [_told(f) for f in findings]
        nothing = "no findings"
    answer(document, as_json, "\n".join(lines) or nothing)
    grave = {FailOn.error: {"error"}, FailOn.warning: {"error", "warning"}, FailOn.never: set()}[fail_on]
    if any(f.severity in grave for f in findings):
        raise typer.Exit(CheckFailed.exit_code)


def _told(finding: Finding, when: str = "", source: str = "") -> str:
    """A finding as people read it."""
    said = {"why": finding.why, "evidence": finding.evidence, "source": source, "fix": finding.fix}
    lines = [f"  {what}: {text}\n" for what, text in said.items() if text]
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
    """Shows a topology. Example: `meshlab show data/reference.yaml --format png -o topology.png`"""
    ready(output)
    topology = topology_of(spec)
    if as_json and form not in ("table", "node-link", "png"):
        raise InputError.single(
            "--json", f"--format {form} is a document of its own", "leave one of the two out"
        )
    if form == "png":
        if output is None:
            raise InputError.single(
                "--format png", "a picture needs a file to go to", "add `-o topology.png`"
            )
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
    from meshlab.model.exchange import EXPORTERS

    if as_json:
        return EXPORTERS["node-link"](topology)
    if form == "table":
        rows = [[c.name, c.kind, _fails(c), c.source if sources else ""] for c in topology]
        return table(topology.name, ["component", "kind", "fails", "source"], rows)
    if form not in EXPORTERS:
        raise InputError.single(
            "--format", f"{form!r} is not a format", f"known: table, png, {', '.join(EXPORTERS)}"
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
            metavar="DESIGN…",
            help="drawings (Mermaid or PlantUML, in Markdown or alone), Omni and Cluster API templates, "
            "Talos configurations, talconfig.yaml, topf.yaml, "
            "Terraform configurations, plans or states, and kubectl's nodes, pods and volumes (both JSON)",
        ),
    ] = None,
    output: Annotated[Path | None, typer.Option("--output", "-o", help="the spec file to write")] = None,
    live: Annotated[
        Path | None,
        typer.Option(
            "--live",
            metavar="TALOSCONFIG",
            help="ask a running cluster, and keep its keys: day two is worked on it from here then",
        ),
    ] = None,
    target: Annotated[
        str,
        typer.Option(
            "--target",
            help="with --live: `live`, or a target file; a new one reaches machines as talosctl does",
        ),
    ] = "live",
    said: Annotated[
        list[str] | None,
        typer.Option(
            "--as", metavar="BOX=KIND", help="what a box is: worker, control-plane, load-balancer, nothing …"
        ),
    ] = None,
    interactive: Annotated[bool, typer.Option(help="ask what is not plain")] = False,
    as_json: Json = False,
) -> None:
    """Makes one spec of drawings and files, its gaps marked. Example: `meshlab import design.md -o cluster.yaml`"""
    from meshlab.model.exchange import import_design
    from meshlab.model.exchange.told import told
    from meshlab.model.spec import dump

    ready(output)
    if not designs and live is None:
        raise InputError.single("import", "nothing to import is named", "name files, or --live TALOSCONFIG")
    said_as = dict(_said_as(one) for one in said or ())
    found, where = _running(live, target) if live else (None, None)
    beside = found.stated if found else ()
    imported = import_design(*designs or (), said_as=said_as, beside=beside)
    if interactive and imported.questions:
        said_as |= {question.id: _asked(question) for question in imported.questions}
        imported = import_design(*designs or (), said_as=said_as, beside=beside)
    if found and where:
        from meshlab.provision.adopt import keep

        keep(found, imported.topology, where)
    text = dump(imported.topology)
    if output:
        write(output, text)
        say(f"wrote {output}")
    gaps = [{"component": g.component, "field": g.field, "message": g.text} for g in imported.gaps]
    left_out = imported.topology.left_out
    if as_json:
        document = {
            "spec": text,
            "gaps": gaps,
            "left-out": left_out,
            "output": str(output) if output else None,
        }
        print(json.dumps(document, indent=2))
        return
    if not output:
        hand_over(text)
    for line in told(imported):
        say(line)
    for one in found.silent if found else ():
        say(f"not asked: {one}")
    if found and where:
        say(
            f"its keys are kept in {where.directory}; try `meshlab status {output or 'SPEC'} --target {target}`"
        )


def _running(talosconfig: Path, target: str) -> tuple[Running, Target]:
    """Asks the cluster that a talosconfig leads to."""
    from meshlab.live.secret import Secret
    from meshlab.live.talos.talosconfig import Talosconfig, TalosconfigError
    from meshlab.live.target import Target
    from meshlab.model.reading import read_text
    from meshlab.provision.adopt import running, through_its_endpoints

    try:
        config = Talosconfig.from_yaml(Secret(read_text(talosconfig), name="talosconfig"))
    except TalosconfigError as error:
        raise InputError.single(
            talosconfig, str(error), "name the file that `talosctl` uses (~/.talos/config)"
        ) from None
    path = Path(target)
    new = path.suffix == ".json" and not path.exists()
    where = through_its_endpoints(config, path) if new else Target.named(target)
    with working("asking the cluster"):
        found = running(config, where)
    if new:
        where.save(path)
        say(f"wrote {path}: machines are reached through {', '.join(config.endpoints)}")
    return found, where


def _said_as(text: str) -> tuple[str, str]:
    """What a user says that a box is: ``lb=load-balancer``."""
    from meshlab.model.exchange.drawn.kinds import AS

    box, _, kind = text.rpartition("=")
    if not box or kind not in AS:
        raise InputError.single("--as", f"{text!r} does not say what a box is", f"BOX={' or BOX='.join(AS)}")
    return box, kind


def _asked(question: Question) -> str:
    """Asks what a box is; an empty answer leaves it out."""
    from meshlab.model.exchange.drawn.kinds import AS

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
    replicates: Annotated[int, typer.Option(min=1, help="how many histories to simulate")] = 100,
    seed: Annotated[int, typer.Option(min=0, help="same seed, same bits")] = 0,
    workers: Annotated[int, typer.Option(min=1, help="processes; the answer is the same for any number")] = 1,
    scheduler: Annotated[
        str, typer.Option(help="replicates on a Dask cluster: its scheduler's address, tcp://HOST:8786")
    ] = "",
    measured: Annotated[
        Path | None,
        typer.Option("--parameters", help="what `calibrate` measured (.calibration.json), or a CSV"),
    ] = None,
    as_json: Json = False,
    horizon: Annotated[
        str | None, typer.Option(help="time to simulate instead of the scenario's horizon, for example 4h")
    ] = None,
) -> None:
    """Simulates a scenario. Example: `meshlab simulate reference --scenario lose-zone`"""
    from tqdm import tqdm

    from meshlab.parameters import Parameters
    from meshlab.parameters.measured import with_file
    from meshlab.simulate import load_scenario
    from meshlab.simulate import simulate as run

    topology = topology_of(spec)
    faults = load_scenario(scenario, topology)
    if horizon is not None:
        faults = replace(faults, horizon=span("--horizon", horizon, "for example 30m, 4h"))
    with tqdm(total=replicates, desc="replicates", file=sys.stderr, disable=not sys.stderr.isatty()) as bar:
        prediction = run(
            topology,
            faults,
            replicates=replicates,
            seed=seed,
            workers=workers,
            scheduler=scheduler,
            parameters=with_file(Parameters.defaults(), measured) if measured else None,
            progress=lambda done, _: bar.update(done - bar.n),
        )
    rows = [[name, *_outlook_cells(outlook)] for name, outlook in prediction.services.items()]
    title = f"{faults.name}: seconds down in {faults.horizon:g} s, {replicates} replicates, seed {seed}"
    columns = ["service", "mean", "p05", "p50", "p95", "availability", "degraded p50"]
    lines = [table(title, columns, rows)] if rows else []
    answer(prediction.to_dict() if as_json else None, as_json, "\n".join([*lines, *prediction.notes]))


def _outlook_cells(outlook: ServiceOutlook) -> list[str]:
    """Format one service's figures, as bounds where the horizon cut them off."""
    at_least = "≥" if outlook.truncated else ""
    return [
        *(f"{at_least}{seconds:.1f}" for seconds in (outlook.mean, outlook.p05, outlook.p50, outlook.p95)),
        f"{outlook.availability:.6f}",
        f"{'≥' if outlook.still_degraded else ''}{outlook.degraded_p50:.1f}",
    ]
