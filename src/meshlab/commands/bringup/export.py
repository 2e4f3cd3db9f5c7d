"""The `export` command: write a spec as files for Terraform, Omni, talosctl and kubectl."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated, Literal

import typer

from meshlab.commands.output import Json, Spec, answer, ready, say, topology_of, writing


def export(
    spec: Spec,
    mode: Annotated[
        Literal["direct", "omni"] | None,
        typer.Option(help="configure machines directly or through Omni (default: omni if in the spec)"),
    ] = None,
    output: Annotated[Path, typer.Option("--output", "-o", help="output directory")] = Path("export"),
    as_json: Json = False,
) -> None:
    """Export the spec for Terraform, Omni or talosctl, and kubectl. Example: `meshlab export cluster.yaml`

    Works offline; the files contain no secrets. `meshlab plan` recognises resources that Terraform creates from them.
    """
    from meshlab.live.target import Target
    from meshlab.provision.export.files import exported
    from meshlab.provision.systems.talos.sizes import size_notices

    ready(output, folder=True)
    topology = topology_of(spec)
    files = exported(topology, Target.live(), mode)
    for notice in size_notices(topology):
        say(f"warning: {notice}")
    with writing(output):
        for name, text in files.items():
            (output / name).parent.mkdir(parents=True, exist_ok=True)
            (output / name).write_text(text, encoding="utf-8")
    written = [str(output / name) for name in files]
    omissions = (
        "not included: bootstrapping etcd, initialising and unsealing Vault, generating keys and certificates"
    )
    answer({"files": written}, as_json, f"wrote {', '.join(written)}; {omissions}")
