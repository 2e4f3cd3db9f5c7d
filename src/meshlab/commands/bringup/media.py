"""The `media` command: write the boot media settings with which bare-metal machines join Omni."""

from pathlib import Path

from meshlab.base.environment.extras import require_modules
from meshlab.commands.bringup import options
from meshlab.commands.bringup.plans import _execute_plan
from meshlab.commands.options import Json, OutputFolder, Overwrite, Spec, TargetName
from meshlab.commands.output import load_topology, print_result, resolve_target


def media(
    spec: Spec,
    target: TargetName = "embedded",
    output: OutputFolder = Path("media"),
    as_json: Json = False,
    approve: options.Approve = None,
    yes: options.Yes = False,
    overwrite: Overwrite = False,
) -> None:
    """Write the Image Factory schematic with which bare-metal machines join Omni.

    Example: `meshlab media cluster.yaml --target prod.json`

    The files contain the cluster's join token (file mode 0600). If it has no valid token, asks for approval to create
    one. Nothing is created on AWS.
    """
    from meshlab.provision.media import write_media

    require_modules("grpc")
    topology = load_topology(spec)
    live_target = resolve_target(target, topology)
    boot_media = write_media(
        topology,
        live_target,
        output,
        lambda plan: _execute_plan(plan, topology, live_target, approve, yes),
        overwrite=overwrite,
    )
    print_result(
        {"files": [str(path) for path in boot_media.files], "expires": boot_media.expires.isoformat()},
        as_json,
        str(boot_media),
    )
