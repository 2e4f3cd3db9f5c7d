"""A design as files for the tools that people have already."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated, Literal

import typer

from meshlab.commands.output import Json, Spec, answer, ready, topology_of, writing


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

    ready(output, folder=True)
    files = exported(topology_of(spec), Target.live(), mode)
    with writing(output):
        for name, text in files.items():
            (output / name).parent.mkdir(parents=True, exist_ok=True)
            (output / name).write_text(text, encoding="utf-8")
    written = [str(output / name) for name in files]
    left = (
        "not included: bootstrapping etcd, initialising and unsealing Vault, generating keys and certificates"
    )
    answer({"files": written}, as_json, f"wrote {', '.join(written)}; {left}")
