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
from meshlab.provision.plan.outcome import Unreachable
from meshlab.provision.systems.operations import create_operation
from meshlab.provision.systems.vault.operations import submit_unseal_keys
from support.provision.operation_context import make_context
from support.vault_servers import require_server_binary


@pytest.mark.parametrize("status", [429, 500, 503])
def test_throttled_api_means_unreachable_not_sealed(cluster: Topology, target: Target, status: int) -> None:
    def vault(pod: str) -> None:
        raise KubernetesError("too many requests, please try again later", status)

    ctx = make_context(target).with_changes(
        connections=SimpleNamespace(vault=vault, kubernetes=SimpleNamespace(list=lambda *_: []))
    )
    unseal = create_operation(plan_bringup(cluster, target, compare_live=False)["vault/unseal-vault-1"])
    assert isinstance(unseal.probe(ctx), Unreachable)


@pytest.mark.parametrize("server", ["bao", pytest.param("vault", marks=pytest.mark.vendor)])
def test_leader_label_exists_in_server_binary(server: str) -> None:
    binary = require_server_binary(server).read_bytes()

    def has_label(openbao: bool) -> bool:
        (label,) = (
            manifests.build_services(openbao=openbao)[-1]["spec"]["selector"].keys() - manifests.LABELS.keys()
        )
        return label.encode() in binary

    assert has_label(server == "bao") and not has_label(server != "bao")


class FakeSealedPod:
    """A sealed pod that records submitted keys, and raises the error in `answers` for the last one, if any."""

    name = "vault-2"

    def __init__(self, key_threshold: tuple[int, int], answers: dict[str, VaultError]) -> None:
        self.read_key_threshold = lambda: key_threshold
        self.answers = answers
        self.offered = list[str]()
        self.initialized = True

    def reset_unseal(self) -> None: ...

    def unseal(self, keys: Sequence[Secret[str]]) -> bool:
        self.offered += [key.reveal() for key in keys]
        if error := self.answers.get(self.offered[-1]):
            raise error
        return True

    def health(self) -> SimpleNamespace:
        return SimpleNamespace(initialized=self.initialized, sealed=True)


def make_shares(*names: str) -> list[Secret[str]]:
    return [Secret(name) for name in names]


def test_cipher_error_suggests_cluster_port() -> None:
    """With its cluster port in use, a joined pod accepts keys but keeps reporting a cipher error (OpenBao 2.7.2)."""
    error = VaultError("failed", "failed to create cipher: crypto/aes: invalid key size 0", "vault-2")
    pod = FakeSealedPod((1, 1), {"a": error})
    for initialized, message in ((False, "port 8201"), (True, "invalid key size 0$")):
        pod.initialized = initialized
        with pytest.raises(VaultError, match=message):
            submit_unseal_keys(pod, [make_shares("a")])  # type: ignore[arg-type]


def test_only_matching_key_sets_are_submitted() -> None:
    """A joining pod that receives outdated shares hangs until it is restarted (OpenBao 2.7.2)."""
    sets = [make_shares("a", "b", "c"), make_shares("d", "e", "f", "g"), make_shares("h", "i", "j")]
    early = FakeSealedPod((0, 0), {})
    with pytest.raises(VaultError, match="no seal configuration"):
        submit_unseal_keys(early, sets)  # type: ignore[arg-type]
    foreign = FakeSealedPod((3, 5), {})
    with pytest.raises(VaultError, match="uses 5 key shares"):
        submit_unseal_keys(foreign, sets)  # type: ignore[arg-type]
    assert not early.offered + foreign.offered

    outdated = FakeSealedPod((2, 3), {"b": VaultError("invalid", "these are the keys of after it was away")})
    assert submit_unseal_keys(outdated, sets)  # type: ignore[arg-type]
    assert outdated.offered == ["a", "b", "h", "i"]
