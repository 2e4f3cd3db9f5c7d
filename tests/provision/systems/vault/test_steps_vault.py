"""Vault steps with fake pods: API throttling, the leader label and the choice of unseal keys."""

from __future__ import annotations

from collections.abc import Sequence
from types import SimpleNamespace

import pytest

from meshlab.live.kubernetes import KubernetesError
from meshlab.live.secret import Secret
from meshlab.live.target import Target
from meshlab.live.vault import VaultError
from meshlab.model import Topology
from meshlab.provision.bringup import plan_bringup
from meshlab.provision.manifests import vault as manifests
from meshlab.provision.systems.operations import operation_for
from meshlab.provision.systems.outcome import Unreachable
from meshlab.provision.systems.vault.operations import offer
from support.provision.operation_context import context
from support.vault_servers import program


@pytest.mark.parametrize("status", [429, 500, 503])
def test_a_pod_behind_a_throttled_api_is_not_called_sealed(
    cluster: Topology, target: Target, status: int
) -> None:
    def vault(pod: str) -> None:
        raise KubernetesError("too many requests, please try again later", status)

    ctx = context(target).within(
        connections=SimpleNamespace(vault=vault, kubernetes=SimpleNamespace(list=lambda *_: []))
    )
    unseal = operation_for(plan_bringup(cluster, target, looked=False)["vault/unseal-vault-1"])
    assert isinstance(unseal.probe(ctx), Unreachable)


@pytest.mark.parametrize("server", ["bao", pytest.param("vault", marks=pytest.mark.vendor)])
def test_the_service_of_the_active_pod_asks_for_a_label_that_its_server_knows(server: str) -> None:
    binary = program(server).read_bytes()

    def has_label(openbao: bool) -> bool:
        (label,) = (
            manifests.services(openbao=openbao)[-1]["spec"]["selector"].keys() - manifests.LABELS.keys()
        )
        return label.encode() in binary

    assert has_label(server == "bao") and not has_label(server != "bao")


class Pod:
    """A sealed pod that records submitted keys, and raises the error in `answers` for the last one, if any."""

    name = "vault-2"

    def __init__(self, asks_for: tuple[int, int], answers: dict[str, VaultError]) -> None:
        self.asks_for = lambda: asks_for
        self.answers = answers
        self.offered = list[str]()
        self.initialized = True

    def forget_keys(self) -> None: ...

    def unseal(self, keys: Sequence[Secret[str]]) -> bool:
        self.offered += [key.reveal() for key in keys]
        if error := self.answers.get(self.offered[-1]):
            raise error
        return True

    def health(self) -> SimpleNamespace:
        return SimpleNamespace(initialized=self.initialized, sealed=True)


def shares(*names: str) -> list[Secret[str]]:
    return [Secret(name) for name in names]


def test_a_pod_that_hears_nothing_from_its_leader_is_said_to_need_its_port() -> None:
    """With its cluster port in use, a joined pod accepts keys but keeps reporting a cipher error (OpenBao 2.7.2)."""
    error = VaultError("failed", "failed to create cipher: crypto/aes: invalid key size 0", "vault-2")
    pod = Pod((1, 1), {"a": error})
    for initialized, message in ((False, "port 8201"), (True, "invalid key size 0$")):
        pod.initialized = initialized
        with pytest.raises(VaultError, match=message):
            offer(pod, [shares("a")])  # type: ignore[arg-type]


def test_a_pod_is_offered_only_keys_that_it_may_ask_for() -> None:
    """A joining pod that receives outdated shares hangs until it is restarted (OpenBao 2.7.2)."""
    sets = [shares("a", "b", "c"), shares("d", "e", "f", "g"), shares("h", "i", "j")]
    early = Pod((0, 0), {})
    with pytest.raises(VaultError, match="no seal configuration"):
        offer(early, sets)  # type: ignore[arg-type]
    foreign = Pod((3, 5), {})
    with pytest.raises(VaultError, match="uses 5 key shares"):
        offer(foreign, sets)  # type: ignore[arg-type]
    assert not early.offered + foreign.offered

    outdated = Pod((2, 3), {"b": VaultError("invalid", "these are the keys of after it was away")})
    assert offer(outdated, sets)  # type: ignore[arg-type]
    assert outdated.offered == ["a", "b", "h", "i"]
