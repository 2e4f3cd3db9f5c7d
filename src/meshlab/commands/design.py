"""The `review`, `check`, `show` and `import` commands."""

from __future__ import annotations

import shlex
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any, Literal

import typer

from meshlab.base.errors import CheckFailed, InputError
from meshlab.base.messages.sanitize import format_count, join_truncated
from meshlab.base.units import UNITS, humanize_bytes, humanize_duration
from meshlab.commands.capacity import search
from meshlab.commands.options import Json, Sources, Spec, Verbose
from meshlab.commands.output import (
    ensure_writable,
    errors_as_options,
    format_spec,
    load_topology,
    print_json,
    print_notice,
    print_result,
    print_text,
    print_unwrapped,
    progress_bar,
    show_activity,
    write_figure,
    write_output,
    write_spec,
)
from meshlab.commands.screen import format_result, format_screen
from meshlab.commands.strict import Problems, Strict
from meshlab.views.terminal import SCREEN_LINES
from meshlab.views.text_table import text_table

if TYPE_CHECKING:
    from meshlab.importers.interface import Imported
    from meshlab.importers.partial_spec import UnclassifiedItem
    from meshlab.live.target import Target
    from meshlab.model import Topology
    from meshlab.provision.adopt import DiscoveredCluster


def review(
    spec: Spec,
    fail_on: Annotated[
        Literal["error", "warning", "never"],
        typer.Option(help="exit with 1 on a finding of at least this severity"),
    ] = "error",
    to: Annotated[
        list[str] | None,
        typer.Option(
            metavar="SOFTWARE=VERSION,…", help="check an upgrade, such as talos=1.14,kubernetes=1.37"
        ),
    ] = None,
    as_json: Json = False,
    verbose: Verbose = False,
) -> None:
    """Check a design for errors and risks. Example: `meshlab review cluster.yaml`

    With `--to`, list the steps of an upgrade in order and what each would break.
    """
    from meshlab.api.analysis.review import Review

    topology = load_topology(spec)
    with show_activity("reviewing"):
        result = Review(topology, ",".join(to or ()))
    more = ["all reasons and fixes"] if result.findings else []
    print_result(result.to_dict(), as_json, format_result(result, verbose=verbose, more=more))
    failing_severities = {"error": {"error"}, "warning": {"error", "warning"}, "never": set()}[fail_on]
    if any(finding.severity in failing_severities for finding in result.findings):
        raise typer.Exit(CheckFailed.exit_code)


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
    verbose: Verbose = False,
) -> None:
    """Show or convert the topology. Example: `meshlab show cluster.yaml --format png -o topology.png`"""
    ensure_writable(output)
    topology = load_topology(spec)
    if as_json and form not in ("table", "node-link", "png"):
        raise InputError.single("--json", f"cannot be combined with --format {form}", "use only one of them")
    if form == "png":
        if output is None:
            raise InputError.single("--format png", "requires an output file", "add `-o topology.png`")
        from meshlab.views.topology.plot import plot_topology

        with show_activity("drawing"):
            write_figure(output, plot_topology(topology), "png")
        print_result({"file": str(output)}, as_json, f"wrote {output}")
        return
    if form == "table" and not (as_json or output or sources or verbose):
        print_text(_format_overview(topology))
        return
    text = _export_topology(topology, form, as_json, sources)
    if output:
        write = write_spec if form == "yaml" else write_output
        write(output, text + "\n")
        print_notice(f"wrote {output}")
    elif form == "table" and not as_json:
        print_text(text)
    else:
        print_unwrapped(text)


def _count_components(topology: Topology) -> str:
    return (
        f"{format_count(len(topology.control_plane), 'control-plane node')}, "
        f"{format_count(len(topology.workers), 'worker')} and {format_count(len(topology.all_workloads), 'workload')}"
    )


def _format_overview(topology: Topology) -> str:
    """Describe the machines and what runs on them."""
    from meshlab.model.resolved_design import resolve

    rows = [
        [
            machine.name,
            machine.role,
            machine.site,
            machine.zone or "",
            machine.address or "",
            f"{machine.cores:g}" if machine.cores else "-",
            humanize_bytes(machine.memory) if machine.memory else "-",
            machine.instance_type or "",
        ]
        for machine in topology.machines
    ]
    notes = [f"Voters of {group.name}: {join_truncated(group.voters)}." for group in topology.raft_groups]
    if topology.all_workloads:
        notes.append(f"Workloads: {join_truncated(workload.name for workload in topology.all_workloads)}.")
    if gap_count := sum(len(component.gaps) for component in topology):
        notes.append(f"Assumed or unknown: {format_count(gap_count, 'value')}; see `gaps` in the spec.")
    return format_screen(
        [
            f"{topology.name} has {_count_components(topology)} in {format_count(len(topology.sites), 'site')}."
        ],
        ["machine", "role", "site", "zone", "address", "cores", "memory", "type"],
        rows,
        [*notes, *resolve(topology).coverage.notes],
        max_notes=SCREEN_LINES,  # they list the rest of the spec
        verbose=False,
        more="every component with its failure rate",
    )


def _export_topology(topology: Topology, output_format: str, as_json: bool, sources: bool) -> str:
    from meshlab.capacity.provenance import describe
    from meshlab.importers.table import EXPORTERS

    if as_json:
        return EXPORTERS["node-link"](topology)
    if output_format == "table":
        rows = [
            [
                component.name,
                component.kind,
                _format_reliability(component),
                describe(component.source, urls=True) if sources else "",
            ]
            for component in topology
        ]
        return text_table(topology.name, ["component", "kind", "failure rate, repair time", "source"], rows)
    if output_format not in EXPORTERS:
        raise InputError.single(
            "--format", f"unknown format {output_format!r}", f"available: table, png, {', '.join(EXPORTERS)}"
        )
    return EXPORTERS[output_format](topology)


def _format_reliability(component: Any) -> str:
    """Format failures per year and the mean repair time. The rate is per second."""
    reliability = component.reliability
    if reliability is None:
        return ""
    return f"{reliability.rate * UNITS['duration']['y']:.3g}/y, {humanize_duration(reliability.repair.mean)}"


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
            metavar="TALOSCONFIG",
            help="import a running cluster and store its credentials for maintenance",
        ),
    ] = None,
    target: Annotated[
        str,
        typer.Option(help="with --live: `live` or a target file (if missing, created from the talosconfig)"),
    ] = "live",
    box_options: Annotated[
        list[str] | None,
        typer.Option(
            "--as",
            metavar="BOX=KIND",
            help="classify a diagram box: worker, control-plane, load-balancer, nothing …",
        ),
    ] = None,
    interactive: Annotated[bool, typer.Option(help="prompt for unrecognised diagram boxes")] = False,
    as_json: Json = False,
    verbose: Verbose = False,
) -> None:
    """Build a spec from configs, diagrams or a live cluster. Example: `meshlab import design.md -o cluster.yaml`

    Assumed and unknown values are listed under `gaps` in the spec. To add workloads to a spec, pass it too:
    `meshlab import cluster.yaml apps.yaml -o full.yaml`.
    """
    from meshlab.importers import import_design
    from meshlab.model.spec.talos_options import (
        PRIVATE_FOLDER,
        UNSAVED_PATCH,
        save_private_patches,
        with_relative_patch_paths,
    )

    ensure_writable(output)
    if not designs and live is None:
        raise InputError.single("import", "no input given", "specify files or --live TALOSCONFIG")
    box_kinds = dict(_parse_box_kind(entry) for entry in box_options or ())
    live_cluster, live_target = _query_running_cluster(live, target) if live else (None, None)
    live_specs = live_cluster.partial_specs if live_cluster else ()
    with show_activity("importing"):
        imported = import_design(*designs or (), element_kinds=box_kinds, extra_specs=live_specs)
    if interactive and imported.questions:
        box_kinds |= {question.id: _prompt_for_box_kind(question) for question in imported.questions}
        imported = import_design(*designs or (), element_kinds=box_kinds, extra_specs=live_specs)
    if live_cluster and live_target:
        from meshlab.provision.adopt import store_credentials

        store_credentials(live_cluster, imported.topology, live_target)
    topology = with_relative_patch_paths(imported.topology, output.parent if output else Path())
    with show_activity("writing the spec"):
        if output:
            topology = save_private_patches(topology, output.parent)
        text = format_spec(topology, output, designs or ())
    notices = []
    if UNSAVED_PATCH in text:
        notices.append("patches that may contain secrets are not printed; pass -o FILE to save them")
    elif output and f"{PRIVATE_FOLDER}/" in text:
        notices.append(f"patches that may contain secrets are in {output.parent / PRIVATE_FOLDER}")
    if output:
        write_spec(output, text)
    gaps = [{"component": gap.component, "field": gap.field, "message": gap.text} for gap in imported.gaps]
    omitted_items = imported.topology.left_out
    if as_json:
        for notice in notices:
            print_notice(notice)
        path = str(output) if output else None
        print_json({"spec": text, "gaps": gaps, "left-out": omitted_items, "output": path})
        return
    if not output:
        print_unwrapped(text)
    if live_cluster and live_target:
        notices += [f"could not query: {entry}" for entry in live_cluster.read_errors]
        notices.append(
            f"credentials stored in {live_target.directory}; try `meshlab status {output or 'SPEC'} --target {target}`"
        )
    print_notice(_format_import(imported, output, notices, verbose))


def _format_import(imported: Imported, output: Path | None, notices: list[str], verbose: bool) -> str:
    from meshlab.importers.summary import summarize_import

    answer = f"Imported {_count_components(imported.topology)}" + (
        f", and wrote {output}." if output else "."
    )
    step = f"run `meshlab review {output}`" if output else "save the spec with -o cluster.yaml"
    if imported.gaps:
        answer += f" Assumed or unknown: {format_count(len(imported.gaps), 'value')} (`gaps` in the spec)."
        step = f"correct the gaps, then {step}" if output else step
    notes = list(summarize_import(imported))
    return format_screen(
        [answer, ""],
        notes=notes,
        closing=[*notices, f"Next: {step}."],
        verbose=verbose,
        max_notes=SCREEN_LINES,
    )


def _query_running_cluster(talosconfig: Path, target: str) -> tuple[DiscoveredCluster, Target]:
    """Query the cluster in a talosconfig. Create the target file if it does not exist yet."""
    from meshlab.base.parsing import read_text
    from meshlab.live.secret import Secret
    from meshlab.live.talos.talosconfig import Talosconfig, TalosconfigError
    from meshlab.live.target import Target
    from meshlab.provision.adopt import create_endpoint_target, discover_cluster

    try:
        config = Talosconfig.from_yaml(Secret(read_text(talosconfig), name="talosconfig"))
    except TalosconfigError as error:
        raise InputError.single(
            talosconfig, str(error), "name the file that `talosctl` uses (~/.talos/config)"
        ) from None
    path = Path(target)
    is_new_file = path.suffix == ".json" and not path.exists()
    live_target = create_endpoint_target(config, path) if is_new_file else Target.named(target)
    with show_activity("querying the cluster"):
        live_cluster = discover_cluster(config, live_target)
    if is_new_file:
        live_target.save(path)
        print_notice(f"wrote {path}: machines are reached through {', '.join(config.endpoints)}")
    return live_cluster, live_target


def _parse_box_kind(text: str) -> tuple[str, str]:
    """Parse a value of ``--as``, such as ``lb=load-balancer``."""
    from meshlab.importers.diagrams.kinds import ASSIGNABLE_KINDS

    box, _, kind = text.rpartition("=")
    if not box or kind not in ASSIGNABLE_KINDS:
        raise InputError.single(
            "--as", f"expected BOX=KIND, got {text!r}", f"BOX={' or BOX='.join(ASSIGNABLE_KINDS)}"
        )
    return box, kind


def _prompt_for_box_kind(question: UnclassifiedItem) -> str:
    """Ask the user to classify a diagram box. An empty answer omits the box."""
    from meshlab.importers.diagrams.kinds import ASSIGNABLE_KINDS

    label = question.label.split("\n")[0]
    while True:
        answer = typer.prompt(f"line {question.line}: what is {label!r}?", default="nothing", err=True)
        if answer in ASSIGNABLE_KINDS:
            return str(answer)
        print_notice(f"one of: {', '.join(ASSIGNABLE_KINDS)}")


def check(
    spec: Spec,
    against: Annotated[Path | None, typer.Option(metavar="BASE", help="the spec before the change")] = None,
    budget: search.Budget = None,
    horizon: search.ForecastPeriod = "24mo",
    on: search.ReferenceDate = None,
    as_json: Json = False,
    verbose: Verbose = False,
    strict: Strict = False,
) -> None:
    """Check a change to a spec for regressions. Example: `meshlab check cluster.yaml --against main.yaml`

    Prints a Markdown comment on review findings, quorum, N+1 and other capacity, downtime, cost and the plan.
    Exits with 1 on a regression, on a change that cannot be applied, or on a question that cannot be checked.
    Exits with 2 if a spec is invalid, or if `plan` refuses the spec although the change is not the reason.
    """
    from meshlab.api.analysis.check import DesignCheck
    from meshlab.model.reference_date import today

    horizon_s = search.parse_horizon(horizon)
    with errors_as_options(), progress_bar("checking") as progress:
        topology = load_topology(spec)
        base = None if against is None else _load_base(against, spec)
        result = DesignCheck(topology, base, budget, horizon=horizon_s, day=on or today(), progress=progress)
    if as_json:
        print_json(result.to_dict())
    else:
        print_unwrapped(result.to_markdown(verbose))
    failed = result._list_failed_questions()
    # A regression keeps its code. Otherwise a spec that cannot be planned has the code that `plan` gives it.
    refused = ["the spec cannot be planned"] if failed == ["plan"] and result._is_unplannable else []
    Problems(refused, failed, unchecked=result._list_unknown_answers()).exit_if_any(strict=strict)


def _load_base(base: Path, spec: Path) -> Topology:
    """Load the base. A missing one without a suffix was probably meant as a Git revision."""
    try:
        return load_topology(base)
    except InputError:
        if base.suffix or base.exists():
            raise
        # The spec alone would refer to today's patches and files, and so hide their edits.
        command = f"git worktree add --detach ../base {shlex.quote(str(base))}"
        hint = f"for a Git revision, make a copy with `{command}`, and pass the {spec.name} in that copy"
        raise InputError.single(base, "no such file or bundled spec", hint) from None
