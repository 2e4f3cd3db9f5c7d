"""The `meshlab share` command, which moves a cluster's state to the bucket of a team."""

from dataclasses import replace
from pathlib import Path
from typing import Annotated

import typer

from meshlab.commands.bringup import options
from meshlab.commands.options import Json, Spec, TargetName
from meshlab.commands.output import load_topology, print_result, show_activity


def share(
    spec: Spec,
    target: TargetName = "embedded",
    source: Annotated[
        str | None,
        typer.Option(
            "--from", metavar="DIR", help="state directory, `live` or `bound`; default: the target's"
        ),
    ] = None,
    discard_local: Annotated[
        bool, typer.Option("--discard-local", help="if the two have diverged, continue from the bucket")
    ] = False,
    new_key: Annotated[
        bool, typer.Option("--new-key", help="replace the keys of the state and of future snapshots")
    ] = False,
    as_json: Json = False,
    kubeconfig: options.Kubeconfig = None,
    context: options.KubeContext = None,
) -> None:
    """Upload this computer's state to the target's bucket. Example: `meshlab share cluster.yaml --target team.json`

    Afterwards, every command with this target uses the bucket. A newer version in the bucket is never overwritten.
    """
    from meshlab.live.target import state_root
    from meshlab.provision.run.handover import share_state

    topology = load_topology(spec)
    live_target = options.select_target(topology, target, kubeconfig, context)
    if source is not None:
        directory = state_root() / source if source in ("live", "bound") else Path(source).expanduser()
        live_target = replace(live_target, directory=directory)
    folder = live_target.cluster_directory(topology.name)
    old_stores = set(folder.glob("strongbox-*.bin"))
    with show_activity("uploading the state"):
        revision = share_state(
            topology,
            live_target,
            discard_local=discard_local,
            new_key=new_key,
            from_other_target=source is not None,
        )
    url = live_target.state.url if live_target.state else ""
    text = f"{url or folder} now has {revision} of {topology.name}."
    if url:
        text += (
            " Other operators need the spec, the target file and their own credentials. The bucket also has the"
            " snapshots."
        )
    for path in set(folder.glob("strongbox-*.bin")) - old_stores:
        text += f"\nThe bucket's keys replaced this computer's, which are kept in {path}."
    if new_key and url:
        text += (
            "\nIt has a new data key: tell the other operators if the passphrase or the KMS key has changed."
        )
    if new_key:
        text += (
            "\nFuture snapshots have a new key. Run `meshlab apply` now, which gives it to the scheduled backups."
            "\nExported kubeconfigs, talosconfigs and Vault tokens stay valid. To revoke them, see"
            " docs/team.md#when-a-colleague-leaves."
        )
    print_result({"state": url, "revision": revision.serial}, as_json, text)
