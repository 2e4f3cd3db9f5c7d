"""The `credentials`, `backup` and `restore` commands, which export and restore a cluster's secrets."""

from __future__ import annotations

import sys
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from meshlab.commands.output import Json, Spec, TargetName, answer, say, target_of, topology_of
from meshlab.live.target import Target
from meshlab.model.errors import InputError

if TYPE_CHECKING:
    from meshlab.live.secret import Secret
    from meshlab.provision.state.secret_store import Strongbox

Approve = Annotated[
    str | None,
    typer.Option("--approve", metavar="PHRASE", help="confirmation phrase; prompted for if needed"),
]
PassphraseFile = Annotated[
    Path | None, typer.Option("--passphrase-file", help="read the passphrase from this file's first line")
]
SHORTEST = 12
"""A backup may have to withstand years of offline guessing."""


def credentials(
    spec: Spec,
    target: TargetName = "embedded",
    output: Annotated[Path, typer.Option("--output", "-o", help="output directory")] = Path("credentials"),
    shares: Annotated[
        bool, typer.Option("--shares", help="also write Vault's unseal keys and root token")
    ] = False,
    approve: Approve = None,
    as_json: Json = False,
) -> None:
    """Write the admin kubeconfig and talosconfig (mode 0600). Example: `meshlab credentials cluster.yaml`"""
    from meshlab.live import private_file
    from meshlab.provision.state.connections import KUBECONFIG, TALOSCONFIG
    from meshlab.provision.systems.vault.keys import INIT_REPLY, TO_COME

    topology = topology_of(spec)
    live_target = target_of(target, topology)
    store = _box(live_target, topology.name)
    if live_target.real:
        _insist(f"credentials {topology.name}", approve, "these files grant admin access to a real cluster")
    texts = {}
    kubeconfig = store.get(KUBECONFIG)
    talosconfig = store.get(TALOSCONFIG)
    init_reply = store.get(INIT_REPLY)
    if kubeconfig is not None:
        texts["kubeconfig"] = _addressed(
            kubeconfig, live_target, topology.name, topology.control_plane[0].address
        )
    if talosconfig is not None:
        texts["talosconfig"] = talosconfig.reveal_text()
    if shares and init_reply is None:
        raise InputError.single(
            "--shares", "Vault is not initialised, so it has no unseal keys", "see `meshlab status`"
        )
    if shares and init_reply is not None:
        texts["vault-shares.json"] = init_reply.reveal_text()
        pending_keys = store.get(TO_COME)
        if pending_keys is not None:  # a rekey is in progress, so either set of keys may be valid
            texts["vault-shares-to-come.json"] = pending_keys.reveal_text()
    if not texts:
        raise InputError.single(
            "credentials",
            f"cluster {topology.name} has no credentials yet",
            "bring it up: meshlab apply SPEC",
        )
    output.mkdir(mode=0o700, parents=True, exist_ok=True)
    for name, text in texts.items():
        private_file.write(output / name, text)
    files = [str(output / name) for name in texts]
    answer({"files": files}, as_json, f"wrote {', '.join(files)}")


def backup(
    spec: Spec,
    target: TargetName = "embedded",
    output: Annotated[Path, typer.Option("--output", "-o", help="file to write")] = Path("strongbox.backup"),
    passphrase_file: PassphraseFile = None,
    as_json: Json = False,
) -> None:
    """Back up the cluster's secret store. Example: `meshlab backup cluster.yaml -o secrets.backup`

    The file is encrypted with a passphrase; keep it off this machine. For etcd or Vault data, use `apply --snapshot`.
    """
    from meshlab.provision.state.secret_store import Strongbox

    topology = topology_of(spec)
    store = _box(target_of(target, topology), topology.name)
    if not store.names():
        raise InputError.single(
            "backup", f"the cluster {topology.name} has no secrets yet", "see `meshlab apply`"
        )
    if output.exists():
        raise InputError.single(output, "file already exists", "name a new file")
    store.fill(Strongbox(output, passphrase=_passphrase(passphrase_file, again=True)))
    answer(
        {"file": str(output)}, as_json, f"wrote {output}; restore it with `meshlab restore {spec} {output}`"
    )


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
) -> None:
    """Restore a lost secret store from a backup. Example: `meshlab restore cluster.yaml secrets.backup`"""
    from meshlab.provision.state.secret_store import Strongbox
    from meshlab.provision.state.workspace import Workspace

    if (file is None) != lost:
        raise InputError.single(
            "restore", "specify either a backup file or --lost", "see `meshlab restore --help`"
        )
    topology = topology_of(spec)
    workspace = Workspace.of(target_of(target, topology), topology.name)
    if workspace.strongbox.exists():
        raise InputError.single(
            workspace.strongbox, "the secret store already exists", "to replace it, move it elsewhere first"
        )
    store = Strongbox(workspace.strongbox, workspace.strongbox_key)
    if file is None:
        _insist(
            f"lost {topology.name}", approve, "without the old keys, you cannot manage the running machines"
        )
        store.empty()
        message = (
            "created an empty secret store. Run `meshlab destroy` to delete the cloud resources, with"
            " --leave-out for each bare-metal machine; wipe those manually"
        )
    else:
        if not file.exists():
            raise InputError.single(file, "no such file", "specify a file written by `meshlab backup`")
        Strongbox(file, passphrase=_passphrase(passphrase_file)).fill(store)
        message = f"restored {len(store.names())} secrets"
    answer({"strongbox": str(workspace.strongbox), "names": list(store.names())}, as_json, message)


def write_kubeconfig(target: Target, cluster: str, path: Path, machine: str) -> None:
    """Write an emulated cluster's admin kubeconfig (mode 0600), pointing at one machine's API server.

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
    kubeconfig = _box(target, cluster).get(KUBECONFIG)
    if kubeconfig is None:
        raise InputError.single(
            "kubeconfig", f"cluster {cluster} has no kubeconfig yet", "bring it up: meshlab apply SPEC"
        )
    private_file.write(path, _addressed(kubeconfig, target, cluster, machine))


def _box(target: Target, cluster: str) -> Strongbox:
    from meshlab.provision.state.secret_store import Strongbox
    from meshlab.provision.state.workspace import Workspace

    return Strongbox.of(Workspace.locate(target, cluster))


def _addressed(kubeconfig: Secret[bytes], target: Target, cluster: str, machine: str) -> str:
    """Return the kubeconfig with its server set to the address at which this host reaches `machine`.

    Behind an SSH bastion, that is the machine's own address: the user has to add `proxy-url` or a tunnel. A
    kubeconfig from Omni is returned unchanged, because it connects through Omni.
    """
    from meshlab.live import yaml_text
    from meshlab.live.access.ways import Ways

    document = yaml_text.load(kubeconfig.reveal_text())
    if any("token" in entry["user"] for entry in document.get("users", ())):  # only Omni issues tokens
        return kubeconfig.reveal_text()
    address = target.dial(machine)
    public = target.way_to(machine).by == "public"
    if public:
        routes = Ways(target, cluster)
        try:
            address = routes.dial(machine)
        finally:
            routes.close()
    for entry in document["clusters"]:
        entry["cluster"]["server"] = f"https://{address}:6443"
        if public:  # the certificate lists the machine's own address, not the public one
            entry["cluster"]["tls-server-name"] = machine
    return yaml_text.dump(document)


def _insist(wanted: str, typed: str | None, because: str) -> None:
    """Raise `InputError` unless the user passed `phrase` or types it at the prompt."""
    if typed is None and sys.stdin.isatty():
        say(f"{because}; to confirm, type: {wanted}")
        typed = input("> ")
    if " ".join((typed or "").split()) != wanted:
        raise InputError.single("--approve", because, f'confirm with --approve "{wanted}"')


def _passphrase(file: Path | None, *, again: bool = False) -> Secret[str]:
    from getpass import getpass

    from meshlab.live.secret import Secret
    from meshlab.model.parsing import read_text

    if file is not None:
        passphrase = read_text(file).partition("\n")[0]
    elif sys.stdin.isatty():
        passphrase = getpass("passphrase: ")
        if again and getpass("repeat passphrase: ") != passphrase:
            raise InputError.single("passphrase", "the passphrases do not match", "try again")
    else:
        raise InputError.single("passphrase", "cannot prompt without a terminal", "use --passphrase-file")
    if again and len(passphrase) < SHORTEST:
        raise InputError.single(
            "passphrase", f"must have at least {SHORTEST} characters", "use several words"
        )
    return Secret(passphrase, name="passphrase")
