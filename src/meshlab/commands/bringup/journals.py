"""The `journal` command: verify the integrity of a run journal, or repair it."""

from __future__ import annotations

from typing import Annotated, Literal

import typer

from meshlab.commands.output import Json, Spec, TargetName, answer, target_of, topology_of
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
    from meshlab.provision.state.mend import mend
    from meshlab.provision.state.seal import seal_anew, verify
    from meshlab.provision.state.secret_store import Strongbox
    from meshlab.provision.state.workspace import Workspace

    topology = topology_of(spec)
    workspace = Workspace.locate(target_of(target, topology), topology.name)
    if not workspace.journal.exists():
        raise InputError.single(
            "journal", f"no run of {topology.name} is recorded for this target", "see `meshlab apply`"
        )
    store = Strongbox(workspace.strongbox, workspace.strongbox_key)
    if action != "verify":
        repair = mend(workspace, store.names())
        if workspace.strongbox.exists():
            with Journal(workspace.journal) as repaired_journal:
                seal_anew(repaired_journal, store)
        text = (
            f"kept {repair.rows} intact entries; archived the damaged journal as {repair.aside}; next: `meshlab"
            f" plan {spec}`"
        )
        answer({"rows": repair.rows, "aside": str(repair.aside)}, as_json, text)
        return
    try:
        with Journal(workspace.journal) as current_journal:
            sealed = verify(current_journal, store)
            rows = len(current_journal.records())
    except JournalDamaged as error:
        raise CheckFailed(str(error)) from None
    text = f"journal is intact: {rows} entries" + (
        "" if sealed else "; a full rewrite would go undetected: the secret store has no checkpoint yet"
    )
    answer({"rows": rows, "sealed": sealed}, as_json, text)
