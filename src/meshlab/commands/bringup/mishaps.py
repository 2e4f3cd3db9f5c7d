"""What people do to a cluster by mistake, done to the embedded one as they do it: by its APIs, with its credentials."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import closing, suppress
from pathlib import Path

from meshlab.emulate.lifecycle import status
from meshlab.emulate.running import select
from meshlab.live.aws import compute
from meshlab.live.aws.session import AwsSession
from meshlab.live.target import Target
from meshlab.live.vault import InitKeys, VaultClient, VaultError
from meshlab.model import InputError, MeshlabError
from meshlab.provision.manifests import vault
from meshlab.provision.state.connections import Connections
from meshlab.provision.state.secret_store import Strongbox
from meshlab.provision.state.workspace import Workspace
from meshlab.provision.systems.vault.keys import INIT_REPLY


def seal_vault(state: Path | None = None) -> str:
    """Seals the pod that is active, which is the only one that lets itself be sealed; gives its name."""
    return _by_the_active(lambda client: client.write("sys/seal", {}), state)


def remove_vault_peer(machine: str, state: Path | None = None) -> None:
    """Takes the Vault of a machine out of its raft group, as autopilot does."""
    running = next((one["running"] for one in status(state)["machines"] if one["name"] == machine), ())
    pod = next((pod for pod in _pods(state) if f"pod-{vault.NAMESPACE}-{pod}-vault" in running), None)
    if pod is None:
        raise InputError.single("emulate remove-peer", f"no Vault pod is running on {machine[:60]}")
    _by_the_active(lambda client: client.remove_peer(pod), state)


def _pods(state: Path | None) -> list[str]:
    keys = (key.partition("/") for key in status(state)["pods"])
    return [name for namespace, _, name in keys if namespace == vault.NAMESPACE]


def _by_the_active(do: Callable[[VaultClient], None], state: Path | None) -> str:
    """Does something as root in the pod of Vault that is active; gives its name."""
    spec = status(state)["spec"]
    target = Target.embedded(state or select())
    box = Strongbox.of(Workspace.locate(target, spec))
    token = InitKeys.parse(box.need(INIT_REPLY)).root_token
    with closing(Connections(target, spec, box)) as live:
        for pod in _pods(state):
            with suppress(VaultError), live.vault(pod, token) as client:
                if client.health().active:
                    do(client)
                    return pod
    raise MeshlabError("no active Vault pod found")


def stop_instance(machine: str, state: Path | None = None) -> str:
    """Stops the instance of a machine; gives its id."""
    instances = {one["name"]: str(one["instance"]) for one in status(state)["machines"] if one["instance"]}
    if machine not in instances:
        hint = f"EC2 machines: {', '.join(instances) or 'none'}"
        raise InputError.single("emulate stop", f"{machine[:60]} is not an EC2 instance", hint)
    with closing(AwsSession.to(Target.embedded(state or select()))) as aws:
        compute.stop(aws, instances[machine])
    return instances[machine]
