"""The `export` command: write a spec as files for OpenTofu, Omni or talosctl, and Flux, Argo CD or kubectl."""

from itertools import pairwise
from pathlib import Path
from typing import Annotated, Literal

import typer

from meshlab.base.messages.sanitize import join_names
from meshlab.commands.options import Json, OutputFolder, Overwrite, Spec
from meshlab.commands.output import load_topology, print_notice, print_result


def export(
    spec: Spec,
    mode: Annotated[
        Literal["direct", "omni"] | None,
        typer.Option(help="configure machines directly or through Omni (default: omni if in the spec)"),
    ] = None,
    output: OutputFolder = Path("export"),
    as_json: Json = False,
    against: Annotated[
        Path | None,
        typer.Option(
            metavar="BASE", help="the spec that the cluster runs (default: that of the earlier export)"
        ),
    ] = None,
    approve: Annotated[
        str, typer.Option(metavar="PHRASE", help="consent to erase data, as the refusal prints it")
    ] = "",
    config_layout: Annotated[
        str,
        typer.Option(
            metavar="VERSION",
            help="the Talos version whose config layout the cluster has in Omni (default: that of the first export)",
        ),
    ] = "",
    overwrite: Overwrite = False,
) -> None:
    """Export the spec for OpenTofu, Omni or talosctl, and GitOps. Example: `meshlab export cluster.yaml`

    Works offline; the files contain no secrets. `meshlab plan` recognises resources that Terraform creates from them.
    A later export to the same directory refuses what `meshlab check` refuses, and needs consent to erase data.
    """
    from meshlab.provision.export.files import README_FILE
    from meshlab.provision.export.folder import write_export
    from meshlab.provision.export.haproxy import HAPROXY_FILE, describe_proxy_gaps
    from meshlab.provision.systems.chains.fork_notices import describe_exported_forks, describe_open_releases
    from meshlab.provision.systems.monitoring import describe_monitoring_gaps
    from meshlab.provision.systems.talos.sizes import format_size_notices
    from meshlab.provision.unapplied import describe_missing_chain_inputs

    topology = load_topology(spec)
    written = write_export(
        topology,
        mode,
        output,
        base=load_topology(against) if against else None,
        wipes=[name for word, name in pairwise(approve.split()) if word == "wipe"],
        layout_version=config_layout,
        overwrite=overwrite,
    )
    notices = (
        *describe_open_releases(topology),
        *describe_exported_forks(topology),
        *format_size_notices(topology),
        *describe_missing_chain_inputs(topology),
        *describe_proxy_gaps(topology),
        *describe_monitoring_gaps(topology),
        *written.warnings,
    )
    for notice in notices:
        print_notice(f"warning: {notice}")
    removal = f", and removed {len(written.removed)} of the earlier export" if written.removed else ""
    message = (
        f"Wrote {len(written.files)} files to {output}{removal}. They contain no secrets.\n"
        f"{output / README_FILE} has the commands that go with them, and every difference from `meshlab apply`."
    )
    if HAPROXY_FILE in written.files:
        message += f"\nmeshlab does not deploy {output / HAPROXY_FILE}; docs/proxy.md says how to run it."
    if losses := [loss.label for loss in written.change.losses]:
        message += f"\nThe cluster loses {join_names(losses)} when it runs this export."
    document = {
        "files": [str(output / name) for name in written.files],
        "removed": [str(output / name) for name in written.removed],
        "erased": written.change.erased,
    }
    print_result(document, as_json, message)
