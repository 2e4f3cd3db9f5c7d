"""The command that looks whether a journal is as it was written, and goes on from a damaged one."""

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
    box = Strongbox(workspace.strongbox, workspace.strongbox_key)
    if action != "verify":
        done = mend(workspace, box.names())
        if workspace.strongbox.exists():
            with Journal(workspace.journal) as anew:
                seal_anew(anew, box)
        text = (
            f"kept {done.rows} intact entries; archived the damaged journal as {done.aside}; next: `meshlab"
            f" plan {spec}`"
        )
        answer({"rows": done.rows, "aside": str(done.aside)}, as_json, text)
        return
    try:
        with Journal(workspace.journal) as found:
            sealed = verify(found, box)
            rows = len(found.records())
    except JournalDamaged as error:
        raise CheckFailed(str(error)) from None
    text = f"journal is intact: {rows} entries" + (
        "" if sealed else "; a full rewrite would go undetected: the secret store has no checkpoint yet"
    )
    answer({"rows": rows, "sealed": sealed}, as_json, text)
