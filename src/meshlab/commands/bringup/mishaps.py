"""What people do to a cluster by mistake, done to the embedded one as they do it: by its APIs, with its credentials."""

from __future__ import annotations

from contextlib import closing, suppress

from meshlab.emulate.lifecycle import status
from meshlab.live.aws import compute
from meshlab.live.aws.session import AwsSession
from meshlab.live.target import Target
from meshlab.live.vault import InitKeys, VaultError
from meshlab.model import InputError, MeshlabError
from meshlab.provision.cluster.connections import Connections
from meshlab.provision.cluster.strongbox import Strongbox
from meshlab.provision.cluster.workspace import Workspace
from meshlab.provision.manifests import vault
from meshlab.provision.systems.vault.keys import INIT_REPLY


def seal_vault() -> str:
    """Seals the pod that is active, which is the only one that lets itself be sealed; gives its name."""
    found, target = status(), Target.embedded()
    box = Strongbox.of(Workspace.of(target, found["spec"]))
    token = InitKeys.parse(box.need(INIT_REPLY)).root_token
    pods = (key.partition("/") for key in found["pods"])
    with closing(Connections(target, found["spec"], box)) as live:
        for pod in (name for namespace, _, name in pods if namespace == vault.NAMESPACE):
            with suppress(VaultError), live.vault(pod, token) as client:
                if client.health().active:
                    client.write("sys/seal", {})
                    return str(pod)
    raise MeshlabError("no pod of Vault is active")


def stop_instance(machine: str) -> str:
    """Stops the instance of a machine; gives its id."""
    instances = {one["name"]: str(one["instance"]) for one in status()["machines"] if one["instance"]}
    if machine not in instances:
        hint = f"these have one: {', '.join(instances) or 'none'}"
        raise InputError.single("emulate stop", f"{machine[:60]} has no instance", hint)
    with closing(AwsSession.to(Target.embedded())) as aws:
        compute.stop(aws, instances[machine])
    return instances[machine]
