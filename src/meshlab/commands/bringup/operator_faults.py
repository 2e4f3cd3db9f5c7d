"""Reproduce operator mistakes on the emulated cluster, through its APIs and with its stored credentials.

`state_dir` is the emulator's directory. `Target.embedded` gives its endpoints.
`target_name` is the ``--target`` with which the cluster was brought up, whose state has the credentials.
"""

from collections.abc import Callable
from contextlib import closing, suppress
from pathlib import Path

from meshlab.commands.bringup.credentials import open_secret_store
from meshlab.emulate.lifecycle import status
from meshlab.live.aws import compute
from meshlab.live.aws.session import AwsSession
from meshlab.live.target import Target
from meshlab.live.vault import VaultClient, VaultError
from meshlab.model import InputError, MeshlabError
from meshlab.provision.manifests import vault
from meshlab.provision.state.connections import Connections
from meshlab.provision.systems.vault.keys import INIT_REPLY, get_token


def select_emulated_target(state_dir: Path, target_name: str) -> Target:
    """Return the named target, or raise `InputError` if it does not point to this emulator."""
    emulator = Target.embedded(state_dir)
    target = emulator if target_name == "embedded" else Target.named(target_name)
    if target.real or target.aws_endpoint != emulator.aws_endpoint:
        hint = f"start from a copy of {emulator.directory / 'target.json'}"
        raise InputError.single("--target", f"{target_name} does not point to this emulator", hint)
    return target


def seal_vault(state_dir: Path, target_name: str = "embedded") -> str:
    """Seal the active Vault pod and return its name. Standby pods cannot be sealed."""
    return _run_on_active_vault(lambda client: client.write("sys/seal", {}), state_dir, target_name)


def remove_vault_peer(machine: str, state_dir: Path, target_name: str = "embedded") -> None:
    """Remove a machine's Vault pod from the Raft cluster, as autopilot does."""
    running_processes = next(
        (entry["running"] for entry in status(state_dir)["machines"] if entry["name"] == machine), ()
    )
    pod = next(
        (
            pod
            for pod in _list_vault_pods(state_dir)
            if f"pod-{vault.NAMESPACE}-{pod}-vault" in running_processes
        ),
        None,
    )
    if pod is None:
        raise InputError.single("emulate remove-peer", f"no Vault pod is running on {machine[:60]}")
    _run_on_active_vault(lambda client: client.remove_peer(pod), state_dir, target_name)


def _list_vault_pods(state_dir: Path) -> list[str]:
    keys = (key.partition("/") for key in status(state_dir)["pods"])
    return [name for namespace, _, name in keys if namespace == vault.NAMESPACE]


def _run_on_active_vault(action: Callable[[VaultClient], None], state_dir: Path, target_name: str) -> str:
    """Call `action` with an administrator's client of the active Vault pod, and return the pod's name."""
    cluster_name = status(state_dir)["spec"]
    target = select_emulated_target(state_dir, target_name)
    store = open_secret_store(target, cluster_name)
    if INIT_REPLY not in store:
        hint = "run `meshlab apply` first, or pass the --target with which you ran it"
        raise InputError.single("--target", f"{target_name} has no Vault keys for {cluster_name}", hint)
    token = get_token(target, store)
    with closing(Connections(target, cluster_name, store)) as connections:
        for pod in _list_vault_pods(state_dir):
            with suppress(VaultError), connections.vault(pod, token) as client:
                if client.health().active:
                    action(client)
                    return pod
    raise MeshlabError("no active Vault pod found")


def stop_instance(machine: str, state_dir: Path) -> str:
    """Stop a machine's EC2 instance and return its id."""
    instances = {
        entry["name"]: str(entry["instance"]) for entry in status(state_dir)["machines"] if entry["instance"]
    }
    if machine not in instances:
        hint = f"EC2 machines: {', '.join(instances) or 'none'}"
        raise InputError.single("emulate stop", f"{machine[:60]} is not an EC2 instance", hint)
    with closing(AwsSession.for_target(Target.embedded(state_dir))) as aws:
        compute.stop(aws, instances[machine])
    return instances[machine]
