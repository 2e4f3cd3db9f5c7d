"""The `meshlab journal` command, which verifies or repairs a cluster's journal.

The journal records each step of every provisioning run. Its "seal" is a checkpoint in the secret store, which
reveals whether the journal was rewritten.
"""

from __future__ import annotations

from typing import Annotated, Literal

import typer

from meshlab.commands.output import Json, Spec, TargetName, load_topology, print_result, resolve_target
from meshlab.model.errors import CheckFailed, InputError


def journal(
    action: Annotated[Literal["verify", "repair", "mend"], typer.Argument(help="verify or repair")],
    spec: Spec,
    target: TargetName = "embedded",
    as_json: Json = False,
) -> None:
    """Verify or repair the journal of a cluster's runs. Example: `meshlab journal verify cluster.yaml`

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
