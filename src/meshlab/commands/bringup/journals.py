"""The `meshlab journal` command, which shows, verifies or repairs a cluster's journal.

The journal records each step of every provisioning run. Its "seal" is a checkpoint in the secret store, which
reveals whether the journal was rewritten.
"""

from datetime import UTC, datetime
from pathlib import Path
from typing import Annotated, Literal

import typer

from meshlab.base.errors import CheckFailed, InputError
from meshlab.commands.options import Json, Spec, TargetName
from meshlab.commands.output import load_topology, print_result, resolve_target

MAX_LISTED_CHANGES = 8


def journal(
    action: Annotated[
        Literal["verify", "repair", "mend", "show"], typer.Argument(help="show, verify or repair")
    ],
    spec: Spec,
    target: TargetName = "embedded",
    as_json: Json = False,
) -> None:
    """Show, verify or repair the journal of a cluster's runs. Example: `meshlab journal verify cluster.yaml`

    `show` lists what each run changed, and who approved it.
    `verify` reports the first altered, missing or reordered entry. `repair` archives a damaged journal and keeps its
    intact entries; the next plan reads the remaining state from the live systems.
    """
    from meshlab.provision.state.journal import Journal, JournalDamaged
    from meshlab.provision.state.journal_repair import repair_journal
    from meshlab.provision.state.seal import reset_seal, verify
    from meshlab.provision.state.secret_store import SecretStore
    from meshlab.provision.state.workspace import Workspace

    topology = load_topology(spec)
    workspace = Workspace.locate(resolve_target(target, topology), topology.name)
    if not workspace.journal.exists():
        raise InputError.single(
            "journal", f"no run of {topology.name} is recorded for this target", "see `meshlab apply`"
        )
    store = SecretStore(workspace.secret_store, workspace.secret_store_key)
    if action == "show":
        _print_runs(workspace.directory, as_json)
        return
    if action != "verify":
        repair = repair_journal(workspace, store.names())
        if workspace.secret_store.exists():
            with Journal(workspace.journal) as repaired_journal:
                reset_seal(repaired_journal, store)
        text = (
            f"kept {repair.rows} intact entries; archived the damaged journal as {repair.archive}; next: `meshlab"
            f" plan {spec}`"
        )
        print_result({"rows": repair.rows, "aside": str(repair.archive)}, as_json, text)
        return
    try:
        with Journal(workspace.journal) as current_journal:
            has_checkpoint = verify(current_journal, store)
            entry_count = len(current_journal.records())
    except JournalDamaged as error:
        raise CheckFailed(str(error)) from None
    text = f"journal is intact: {entry_count} entries" + (
        ""
        if has_checkpoint
        else "; a full rewrite would go undetected: the secret store has no checkpoint yet"
    )
    print_result({"rows": entry_count, "sealed": has_checkpoint}, as_json, text)


def _print_runs(directory: Path, as_json: bool) -> None:
    from meshlab.provision.plan.plan import Plan
    from meshlab.provision.run.changes import list_changes
    from meshlab.provision.run.status import compute_step_states
    from meshlab.provision.state.workspace import Workspace

    workspace = Workspace(directory)
    runs = []
    lines = []
    with workspace.open_journal() as log:
        for run in log.runs():
            plan = Plan.load(workspace.run(run.run).plan)
            records = log.records(run.run)
            changes = list_changes(plan, compute_step_states(plan, records))
            approvals = [
                {
                    "purpose": purpose,
                    "by": person,
                    "time": f"{datetime.fromtimestamp(time, UTC):%Y-%m-%dT%H:%M:%SZ}",
                }
                for purpose, person, time in log.list_approvals(run.run)
            ]
            operators = [row.data["run_by"] for row in records if "run_by" in row.data]
            runs.append(
                {
                    "run": run.run,
                    "plan": plan.title,
                    "changes": changes,
                    "outcome": run.outcome.value,
                    "approvals": approvals,
                    "run_by": operators,
                }
            )
            lines.append(f"{plan.title}: {run.outcome} ({run.run})")
            lines += [f"  - {change}" for change in changes[:MAX_LISTED_CHANGES] or ["no changes"]]
            if omitted := changes[MAX_LISTED_CHANGES:]:
                lines.append(f"  - and {len(omitted)} more: --json lists them")
            lines += ["  {purpose}: approved by {by} at {time}".format_map(entry) for entry in approvals]
            lines += [f"  run by {', '.join(dict.fromkeys(operators))}"] if operators else []
    print_result({"runs": runs}, as_json, "\n".join(lines))
