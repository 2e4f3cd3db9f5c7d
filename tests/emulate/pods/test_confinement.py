"""The emulator enforces the volume, permission and listen address restrictions of real containers."""

from __future__ import annotations

from typing import Any

import pytest

from meshlab.emulate.pods.confinement import insist_on_a_volume, insist_on_rights, served
from meshlab.provision.manifests import chains

DATA = [{"name": "data", "mountPath": "/data"}]


def geth(*args: str) -> dict[str, Any]:
    return {"image": "ethereum/client-go:v1", "args": list(args), "volumeMounts": DATA}


@pytest.mark.parametrize("role", chains.CHAINS)
def test_our_chain_nodes_keep_their_data_on_their_volume_and_serve_where_they_are_asked(role: str) -> None:
    chain = chains.CHAINS[role]
    sizes = {"storage": 1, "cores": 1.0, "memory": 1024}
    manifest = chains.stateful_set(role, name=role, machine="worker", image=chain.images[0], **sizes)  # type: ignore[arg-type]
    for program, container in zip(
        chain.programs, manifest["spec"]["template"]["spec"]["containers"], strict=True
    ):
        insist_on_a_volume(container)
        assert served(container, {"POD_IP": "10.244.0.7"}) == [program.port]


@pytest.mark.parametrize(
    ("args", "ports"),
    [
        ([], []),
        (["--http"], []),
        (["--http.addr=0.0.0.0"], []),
        (["--http", "--http.addr", "$(UNKNOWN)"], []),
        (["--http", "--http.addr", "0.0.0.0", "--http.port", "9545"], [9545]),
    ],
)
def test_a_node_is_reached_only_where_it_was_told_to_listen(args: list[str], ports: list[int]) -> None:
    assert served(geth(*args), {}) == ports


@pytest.mark.parametrize("args", [[], ["--datadir", "/database"]])
def test_data_beside_the_volume_are_refused(args: list[str]) -> None:
    with pytest.raises(ValueError, match="--datadir of geth is not on a volume"):
        insist_on_a_volume(geth(*args))


@pytest.mark.parametrize(
    ("volume", "fs_group_applies"),
    [
        ({"persistentVolumeClaim": {"claimName": "data"}}, True),
        ({"secret": {"secretName": "tls", "defaultMode": 0o440}}, True),
        ({"hostPath": {"path": "/var/mnt/data"}}, False),
    ],
)
def test_a_user_gets_at_what_is_roots_only_by_the_pods_group(
    volume: dict[str, Any], fs_group_applies: bool
) -> None:
    def is_denied(**context: int) -> bool:
        try:
            insist_on_rights(
                {"spec": {"securityContext": context, "volumes": [{"name": "data"} | volume]}}, geth()
            )
        except ValueError as error:
            return "permission denied" in str(error)
        return False

    assert (is_denied(), is_denied(runAsUser=100)) == (False, True)
    assert is_denied(runAsUser=100, fsGroup=1000) is not fs_group_applies


def test_not_as_root_needs_a_user() -> None:
    with pytest.raises(ValueError, match="image will run as root"):
        insist_on_rights({"spec": {"securityContext": {"runAsNonRoot": True}}}, geth())
