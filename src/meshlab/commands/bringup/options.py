"""The options that `plan`, `apply` and `destroy` share."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated, Literal

import typer

Approve = Annotated[
    str | None, typer.Option("--approve", help="the words that approve the plan, as `plan` prints them")
]
Yes = Annotated[bool, typer.Option("--yes", help="approve without typing; only on the embedded cluster")]
Override = Annotated[
    str | None,
    typer.Option(
        "--override", help="the words that overrule the guard's refusal of this plan, as it prints them"
    ),
]
Until = Annotated[
    str | None,
    typer.Option(
        "--until", metavar="STEP", help="run up to and including this step (an id from `plan`), then pause"
    ),
]
OneStep = Annotated[bool, typer.Option("--step", help="run the next step, then pause")]
PauseBeforeIrreversible = Annotated[
    bool,
    typer.Option(
        "--pause-before-irreversible",
        help="pause before a step that cannot be undone; repeat the command to confirm that step",
    ),
]
Reboot = Annotated[
    list[str] | None,
    typer.Option(
        "--reboot", help="instead of bring-up: reboot this machine; again for more, one after the other"
    ),
]
Upgrade = Annotated[
    Literal["talos", "kubernetes"] | None,
    typer.Option(
        "--upgrade",
        help="instead of bring-up: upgrade this to the version that the spec names, one machine after the other",
    ),
]
Retire = Annotated[
    list[str] | None,
    typer.Option(
        "--retire", help="instead of bring-up: take this machine out of the cluster; again for more"
    ),
]
Recover = Annotated[
    Literal["etcd", "vault"] | None,
    typer.Option("--recover", help="instead of bring-up: bring this back, after it lost its quorum for good"),
]
Lost = Annotated[
    list[str] | None,
    typer.Option(
        "--lost", help="with --retire or --recover: a machine that is gone for good; again for more"
    ),
]
Snapshot = Annotated[
    Path | None,
    typer.Option(
        "--snapshot",
        help="with --recover: a snapshot, in place of what is still there: a file, or a saved copy by its name",
    ),
]
Rekey = Annotated[
    str | None,
    typer.Option(
        "--rekey",
        help="instead of bring-up: new unseal shares for Vault; 3/5 for 5 of which any 3 are enough",
    ),
]
Reseal = Annotated[
    bool,
    typer.Option("--reseal", help="instead of bring-up: migrate Vault to the seal that the spec names"),
]
RotateCa = Annotated[
    Literal["talos", "kubernetes"] | None,
    typer.Option(
        "--rotate-ca",
        help="instead of bring-up: a new certificate authority for this, and an end for the present one",
    ),
]
RotateJwt = Annotated[
    bool,
    typer.Option(
        "--rotate-jwt", help="instead of bring-up: a new secret between the clients of each Ethereum node"
    ),
]
Save = Annotated[
    Literal["etcd", "vault"] | None,
    typer.Option("--save", help="instead of bring-up: keep a sealed copy of what this holds"),
]
Defragment = Annotated[
    bool,
    typer.Option(
        "--defragment",
        help="instead of bring-up: give back what etcd's databases do not use, and let a full etcd write again",
    ),
]
MendMembers = Annotated[
    bool,
    typer.Option(
        "--mend-members",
        help="instead of bring-up: take stale members out of etcd, and let masters without a vote join anew",
    ),
]
MendClocks = Annotated[
    bool,
    typer.Option("--mend-clocks", help="instead of bring-up: set the clocks that are off, each by a reboot"),
]
MakeRoom = Annotated[
    str | None,
    typer.Option(
        "--make-room", help="instead of bring-up: empty this machine's full system volume (images, logs)"
    ),
]
By = Annotated[
    Literal["direct", "omni"] | None,
    typer.Option(
        "--mode",
        help="who configures the machines: Omni, which they join, or meshlab directly (as it was begun, else as the "
        "spec has it)",
    ),
]
LeaveOut = Annotated[
    list[str] | None,
    typer.Option("--leave-out", help="a dead machine that the destroy does not wait for; again for more"),
]
