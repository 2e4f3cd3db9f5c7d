"""Emulated machines pull only published images and do not resolve DNS names."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from fakes.talos_site import call, cluster, shared_bundle, until
from meshlab.emulate.image_catalog import WORD, discontinued, missing
from meshlab.emulate.omni.offered import offered
from meshlab.live.secret import Secret
from meshlab.live.talos.patch import patched

MIRRORED = "registry.example.net/installer:v1.13.9"


@pytest.mark.parametrize(
    ("image", "published"),
    [
        ("ghcr.io/siderolabs/installer:v1.12.11", True),
        ("ghcr.io/siderolabs/installer:v1.12.12", False),
        ("ghcr.io/siderolabs/installer:1.12.11", False),
        ("ghcr.io/siderolabs/kubelet:v1.36.3", True),
        ("registry.k8s.io/kube-apiserver:v1.36.15", False),
        ("registry.k8s.io/kube-apiserver:v1.13.9", False),
        (MIRRORED, False),
    ],
)
def test_only_what_is_known_to_be_published_can_be_pulled(image: str, published: bool) -> None:
    assert bool(missing(image)) is not published


def test_a_persons_word_publishes_an_image_and_omni_then_offers_its_release(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    assert "1.13.14" not in dict(offered())
    monkeypatch.setenv(WORD, f"{MIRRORED} ghcr.io/siderolabs/installer:v1.13.14")
    assert not missing(MIRRORED)
    assert "1.36.3" in dict(offered())["1.13.14"] and "1.13.13" not in dict(offered())


def test_an_image_that_its_vendor_has_given_up_is_known() -> None:
    assert discontinued("anzaxyz/agave:v4.2.2") and not discontinued("anzaxyz/agave:v3.1.4")


@pytest.mark.parametrize(
    ("patch", "reference", "stage"),
    [
        (f"machine: {{install: {{image: '{MIRRORED}'}}}}", MIRRORED, "installing"),
        ("machine: {kubelet: {image: 'ghcr.io/siderolabs/kubelet:v1.36.15'}}", "v1.36.15", "booting"),
    ],
)
def test_a_machine_does_not_get_past_an_image_that_is_not_there(
    tmp_path: Path, patch: str, reference: str, stage: str
) -> None:
    async def scenario() -> None:
        async with cluster(tmp_path, shared_bundle(), 141) as site:
            machine = site.machine("worker-1", 21)
            await machine.power_on()
            await until(lambda: machine.stage == "maintenance", "it waits")
            text = patched(site.config("worker-1", "worker").reveal(), [patch])
            await call(site.insecure(21).apply_configuration, Secret(text, name="changed"))
            await until(
                lambda: any(f"{reference}: not found" in line for line in machine.kernel.lines), "it says so"
            )
            assert machine.stage == stage

    asyncio.run(scenario())


def test_a_worker_without_discovery_finds_no_control_plane_by_a_name(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with cluster(tmp_path, shared_bundle(), 141) as site:
            (master,) = await site.control_planes(1)
            worker = await site.worker()
            assert site.site.known_to(worker) == [master]
            dns_endpoint = "cluster: {controlPlane: {endpoint: 'https://api.example.internal:6443'}}"
            worker.configure(patched(site.config("worker-1", "worker").reveal(), [dns_endpoint]))
            await until(lambda: site.site.finds_api(worker), "discovery tells it")
            site.site.discovery.stop()
            await worker.power_off()
            await worker.power_on()
            await until(lambda: worker.boots == 2 and worker.services.get("kubelet"), "it boots")
            assert not site.site.finds_api(worker)

    asyncio.run(scenario())
