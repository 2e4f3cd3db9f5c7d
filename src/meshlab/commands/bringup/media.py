"""What racked machines boot with, so that they join Omni."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated

import typer

from meshlab.commands.output import Json, Spec, TargetName, answer, target_of, topology_of, working
from meshlab.model.errors import InputError


def media(
    spec: Spec,
    target: TargetName = "embedded",
    output: Annotated[Path, typer.Option("--output", "-o", help="output directory")] = Path("media"),
    as_json: Json = False,
) -> None:
    """Write the boot settings with which bare-metal machines join Omni.

    Example: `meshlab media cluster.yaml --target prod.json`

    The kernel arguments and the Image Factory schematic contain the current run's join token (file mode 0600).
    """
    from meshlab.live import private_file, yaml_text
    from meshlab.live.secret import Secret
    from meshlab.provision.cluster.connections import JOIN_TOKEN
    from meshlab.provision.systems.omni.joining import valid_tokens
    from meshlab.provision.systems.session import opened

    topology = topology_of(spec)
    where = target_of(target, topology)
    with working(f"querying Omni on {where.name}"), opened(where, topology.name) as context:
        kept = context.strongbox.get(JOIN_TOKEN)
        with context.connections.omni() as omni:
            if kept is None or kept.reveal_text() not in valid_tokens(omni, topology.name):
                raise InputError.single(
                    "media",
                    f"cluster {topology.name} has no valid Omni join token",
                    f"start a bring-up to create one: meshlab apply {spec} --mode omni",
                )
            arguments = omni.join_arguments(Secret(kept.reveal_text(), name=JOIN_TOKEN)).reveal()
    extensions = list(topology.orchestrator.extensions) if topology.orchestrator else []
    more = {"systemExtensions": {"officialExtensions": extensions}} if extensions else {}
    schematic = {"customization": {"extraKernelArgs": arguments.split(), **more}}
    output.mkdir(mode=0o700, parents=True, exist_ok=True)
    files = {"kernel-arguments": arguments + "\n", "schematic.yaml": yaml_text.dump(schematic)}
    for name, text in files.items():
        private_file.write(output / name, text)
    written = [str(output / name) for name in files]
    said = (
        f"wrote {', '.join(written)}: boot each bare-metal machine from a Talos {topology.versions.talos}"
        " image with these arguments; the token expires after two days, or once all machines have joined"
    )
    answer({"files": written}, as_json, said)
