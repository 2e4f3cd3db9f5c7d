"""The `credentials`, `backup` and `restore` commands, which export and restore a cluster's secrets."""

from __future__ import annotations

import shlex
import sys
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from meshlab.base.errors import InputError
from meshlab.base.folders import add_files
from meshlab.commands.bringup import options
from meshlab.commands.options import Json, OutputFolder, Overwrite, Spec, TargetName
from meshlab.commands.output import load_topology, print_notice, print_result

if TYPE_CHECKING:
    from meshlab.live.secret import Secret
    from meshlab.live.target import Target
    from meshlab.model import Topology
    from meshlab.provision.state.secret_store import SecretStore

Approve = Annotated[
    str | None,
    typer.Option("--approve", metavar="PHRASE", help="confirmation phrase; prompted for if needed"),
]
PassphraseFile = Annotated[
    Path | None, typer.Option("--passphrase-file", help="read the passphrase from this file's first line")
]
_BACKUP_FILE = Path("strongbox.backup")


def credentials(
    spec: Spec,
    target: TargetName = "embedded",
    output: OutputFolder = Path("credentials"),
    shares: Annotated[
        bool, typer.Option("--shares", help="also write Vault's unseal keys and root token")
    ] = False,
    approve: Approve = None,
    as_json: Json = False,
    kubeconfig: options.Kubeconfig = None,
    context: options.KubeContext = None,
    overwrite: Overwrite = False,
) -> None:
    """Write the admin kubeconfig and talosconfig (mode 0600). Example: `meshlab credentials cluster.yaml`"""
    from meshlab.provision.state.connections import KUBECONFIG, TALOSCONFIG
    from meshlab.provision.systems.vault.keys import INIT_REPLY, PENDING_KEYS, export_previous_keys

    topology = load_topology(spec)
    live_target = options.select_target(topology, target, kubeconfig, context)
    store = open_secret_store(live_target, topology.name)
    if live_target.real:
        _require_confirmation(
            f"credentials {topology.name}", approve, "these files grant admin access to a real cluster"
        )
    file_contents = {}
    stored_kubeconfig = store.get(KUBECONFIG)
    talosconfig = store.get(TALOSCONFIG)
    init_reply = store.get(INIT_REPLY)
    if stored_kubeconfig is not None:
        file_contents["kubeconfig"] = _point_kubeconfig_at(
            stored_kubeconfig, live_target, topology.name, topology.control_plane[0].address
        )
    if talosconfig is not None:
        file_contents["talosconfig"] = _point_talosconfig_at(talosconfig, live_target)
    if shares and init_reply is None:
        raise InputError.single(
            "--shares", "Vault is not initialised, so it has no unseal keys", "see `meshlab status`"
        )
    if shares and init_reply is not None:
        file_contents["vault-shares.json"] = init_reply.reveal_text()
        pending_keys = store.get(PENDING_KEYS)
        if pending_keys is not None:  # a rekey is in progress, so either set of keys may be valid
            file_contents["vault-shares-to-come.json"] = pending_keys.reveal_text()
        for fingerprint, previous_keys in export_previous_keys(store).items():  # for older snapshots
            file_contents[f"vault-shares-{fingerprint}.json"] = previous_keys.reveal_text()
    if not file_contents:
        raise InputError.single(
            "credentials",
            f"cluster {topology.name} has no credentials yet",
            "bring it up: meshlab apply SPEC",
        )
    files = list(map(str, add_files(output, file_contents, overwrite=overwrite, private=True)))
    print_result({"files": files}, as_json, f"wrote {', '.join(files)}")


def backup(
    spec: Spec,
    target: TargetName = "embedded",
    output: Annotated[Path, typer.Option("--output", "-o", help="file to write")] = _BACKUP_FILE,
    passphrase_file: PassphraseFile = None,
    as_json: Json = False,
    kubeconfig: options.Kubeconfig = None,
    context: options.KubeContext = None,
    snapshot: Annotated[
        str | None,
        typer.Option(metavar="NAME", help="instead, export this Vault snapshot for Vault's own tools"),
    ] = None,
) -> None:
    """Back up the cluster's secret store. Example: `meshlab backup cluster.yaml -o secrets.backup`

    The file is encrypted with a passphrase; keep it off this machine. For etcd or Vault data, use `apply --snapshot`.
    """
    from meshlab.provision.maintenance.snapshot_export import DEFAULT_FILE, export_vault_snapshot
    from meshlab.provision.state.backups import record_backup
    from meshlab.provision.state.secret_store import SecretStore

    if snapshot is not None and passphrase_file is not None:
        raise InputError.single(
            "--passphrase-file", "an exported snapshot is encrypted only by Vault", "remove this option"
        )
    topology = load_topology(spec)
    live_target = options.select_target(topology, target, kubeconfig, context)
    store = open_secret_store(live_target, topology.name)
    if snapshot is not None:
        file = DEFAULT_FILE if output == _BACKUP_FILE else output
        shares = export_vault_snapshot(live_target, topology.name, snapshot, file)
        print_result({"file": str(file)}, as_json, f"wrote {file}; {shares}")
        return
    if not store.names():
        raise InputError.single(
            "backup", f"the cluster {topology.name} has no secrets yet", "see `meshlab apply`"
        )
    if output.exists():
        raise InputError.single(output, "file already exists", "name a new file")
    copy = SecretStore(output, passphrase=_read_passphrase(passphrase_file, is_new=True))
    store.copy_to(copy)
    record_backup(store, copy)
    command = ["meshlab", "restore", str(spec), str(output)]
    command += [] if target == "embedded" else ["--target", target]
    command += ["--kubeconfig", str(kubeconfig)] if kubeconfig else []
    command += ["--context", context] if context else []
    print_result({"file": str(output)}, as_json, f"wrote {output}; restore it with `{shlex.join(command)}`")


def restore(
    spec: Spec,
    file: Annotated[Path | None, typer.Argument(help="a file written by `meshlab backup`")] = None,
    target: TargetName = "embedded",
    lost: Annotated[
        bool,
        typer.Option(
            "--lost",
            help="without a backup: create an empty secret store, giving up access to running machines",
        ),
    ] = False,
    passphrase_file: PassphraseFile = None,
    approve: Approve = None,
    as_json: Json = False,
    kubeconfig: options.Kubeconfig = None,
    context: options.KubeContext = None,
    accept_loss: Annotated[
        bool,
        typer.Option("--accept-loss", help="if the newest state is lost: continue from this older copy"),
    ] = False,
) -> None:
    """Restore a lost or older secret store from a backup. Example: `meshlab restore cluster.yaml secrets.backup`"""
    from meshlab.provision.run import handover
    from meshlab.provision.state.secret_store import SecretStore
    from meshlab.provision.state.workspace import Workspace

    if [file is not None, lost, accept_loss].count(True) != 1:
        raise InputError.single(
            "restore", "specify either a backup file, --lost or --accept-loss", "see `meshlab restore --help`"
        )
    topology = load_topology(spec)
    live_target = options.select_target(topology, target, kubeconfig, context)
    workspace = Workspace.ensure(live_target, topology.name)
    store = SecretStore(workspace.secret_store, workspace.secret_store_key)
    with handover.editing_state(live_target, topology.name):
        if file is not None:
            message = _restore_file(topology, live_target, store, file, passphrase_file)
        elif accept_loss:
            risk = (
                "keys that only the newer copy has are given up; after a rekey, no Vault pod can be unsealed"
            )
            _require_confirmation(f"accept loss {topology.name}", approve, risk)
            message = (
                f"this copy replaces {handover.accept_loss(topology, live_target)}. If Vault was rekeyed since this"
                " copy was made, export its secrets before any pod restarts. Next: `meshlab plan`"
            )
        elif workspace.secret_store.exists():
            raise InputError.single(
                workspace.secret_store,
                "the secret store already exists",
                "to replace it, move it elsewhere first",
            )
        else:
            _require_confirmation(
                f"lost {topology.name}",
                approve,
                "without the old keys, you cannot manage the running machines",
            )
            store.clear()
            message = (
                "created an empty secret store. Run `meshlab destroy` to delete the cloud resources, with"
                " --leave-out for each bare-metal machine; wipe those manually"
            )
    print_result({"strongbox": str(workspace.secret_store), "names": list(store.names())}, as_json, message)


def _restore_file(
    topology: Topology, target: Target, store: SecretStore, file: Path, passphrase_file: Path | None
) -> str:
    from meshlab.provision.run.staleness import iter_recorded_revisions
    from meshlab.provision.state.backups import record_backup, restore_over
    from meshlab.provision.state.secret_store import SecretStore
    from meshlab.provision.state.workspace import Workspace

    if not file.exists():
        raise InputError.single(file, "no such file", "specify a file written by `meshlab backup`")
    copy = SecretStore(file, passphrase=_read_passphrase(passphrase_file))
    workspace = Workspace.locate(target, topology.name)
    note = ""
    if workspace.secret_store.exists():
        recorded = list(filter(None, iter_recorded_revisions(topology, target)))
        note = f"; the old store is kept as {restore_over(workspace, copy, recorded)}"
    else:
        copy.copy_to(store)
    record_backup(store, copy)
    return f"restored {len(store.names())} secrets{note}"


def write_kubeconfig(target: Target, cluster: str, path: Path, machine: str) -> None:
    """Write an emulated cluster's admin kubeconfig (mode 0600), pointing at the API server at address `machine`.

    Raises
    ------
    InputError
        The target is real (use `credentials`, which asks for confirmation), the cluster has no kubeconfig yet,
        or the path is a directory.
    """
    from meshlab.live import private_file
    from meshlab.provision.state.connections import KUBECONFIG

    if target.real:
        raise InputError.single(
            "kubeconfig", "works only on an emulated cluster", "see `meshlab credentials`"
        )
    kubeconfig = open_secret_store(target, cluster).get(KUBECONFIG)
    if kubeconfig is None:
        raise InputError.single(
            "kubeconfig",
            f"cluster {cluster} has no kubeconfig yet",
            "run `meshlab apply` first, or pass the --target with which you ran it",
        )
    private_file.write(path, _point_kubeconfig_at(kubeconfig, target, cluster, machine))


def open_secret_store(target: Target, cluster: str) -> SecretStore:
    """Return a cluster's secret store, after downloading the shared state if the target has one."""
    from meshlab.provision.run.handover import download_state, try_download_state
    from meshlab.provision.state.secret_store import SecretStore
    from meshlab.provision.state.workspace import Workspace

    workspace = Workspace.locate(target, cluster)
    if target.state is None or not workspace.sync_record.exists():
        download_state(target, cluster)  # Only a copy of this target's state can stand in for the bucket.
    elif problem := try_download_state(target, cluster):
        print_notice(f"warning: the local copy may be outdated: {problem}")
    return SecretStore.for_workspace(workspace)


def _point_talosconfig_at(talosconfig: Secret[bytes], target: Target) -> str:
    """Return the talosconfig. An emulator's gets loopback endpoints, so that talosctl contacts no real host."""
    from meshlab.live import yaml_text

    if target.real:
        return talosconfig.reveal_text()
    document = yaml_text.load(talosconfig.reveal_text())
    for context in document["contexts"].values():
        context["endpoints"] = [
            endpoint if "://" in endpoint else target.dial(endpoint)  # a URL is Omni's
            for endpoint in context["endpoints"]
        ]
    return yaml_text.dump(document)


def _point_kubeconfig_at(kubeconfig: Secret[bytes], target: Target, cluster: str, machine: str) -> str:
    """Return the kubeconfig with its server set to the address at which this host reaches the IP address `machine`.

    Behind an SSH bastion, that is the machine's own address: the user has to add `proxy-url` or a tunnel. A
    kubeconfig from Omni is returned unchanged, because it connects through Omni.
    """
    from meshlab.live import yaml_text
    from meshlab.live.access.router import AccessRouter

    document = yaml_text.load(kubeconfig.reveal_text())
    if any("token" in entry["user"] for entry in document.get("users", ())):  # only Omni issues tokens
        return kubeconfig.reveal_text()
    address = target.dial(machine)
    uses_public_address = target.get_reach_rule(machine).by == "public"
    if uses_public_address:
        router = AccessRouter(target, cluster)
        try:
            address = router.dial(machine)
        finally:
            router.close()
    for entry in document["clusters"]:
        entry["cluster"]["server"] = f"https://{address}:6443"
        if uses_public_address:  # the certificate lists the machine's own address, not the public one
            entry["cluster"]["tls-server-name"] = machine
    return yaml_text.dump(document)


def _require_confirmation(phrase: str, entered_phrase: str | None, reason: str) -> None:
    """Raise `InputError` unless the user passed `phrase` or types it at the prompt."""
    if entered_phrase is None and sys.stdin.isatty():
        print_notice(f"{reason}; to confirm, type: {phrase}")
        entered_phrase = input("> ")
    if " ".join((entered_phrase or "").split()) != phrase:
        raise InputError.single("--approve", reason, f'confirm with --approve "{phrase}"')


def _read_passphrase(file: Path | None, *, is_new: bool = False) -> Secret[str]:
    from getpass import getpass

    from meshlab.base.parsing import read_text
    from meshlab.live.secret import Secret
    from meshlab.provision.state.secret_store import check_new_passphrase

    if file is not None:
        passphrase = read_text(file).partition("\n")[0]
    elif sys.stdin.isatty():
        passphrase = getpass("passphrase: ")
        if is_new and getpass("repeat passphrase: ") != passphrase:
            raise InputError.single("passphrase", "the passphrases do not match", "try again")
    else:
        raise InputError.single("passphrase", "cannot prompt without a terminal", "use --passphrase-file")
    secret = Secret(passphrase, name="passphrase")
    if is_new:
        check_new_passphrase(secret)
    return secret
