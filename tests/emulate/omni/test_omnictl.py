"""Run the real omnictl against the emulated Omni, and compare its results with those of meshlab's client."""

from __future__ import annotations

import asyncio
import re
from dataclasses import replace
from pathlib import Path

import pytest

from fakes.omni_site import OmniSite, start_omni_site, wait_for_cleanup, with_machine_class
from fakes.talos_site import call, until
from meshlab.emulate.omni.resource_types import RESOURCE_TYPES
from meshlab.live.omni import clusters, machine_labels, template
from meshlab.live.omni.client import OmniClient, OmniError
from meshlab.live.omni.resources import INSTALL_DISK
from meshlab.live.omni.signature import ServiceAccount
from meshlab.live.target import Target
from meshlab.model.spec import data_file, load
from meshlab.provision.bringup import plan_bringup
from meshlab.provision.systems.omni import rendering
from meshlab.provision.systems.omni.clusters import SyncOmniCluster
from support import needs
from support.clock import WAIT_TIMEOUT_S
from support.omni_templates import diff_template

OMNICTL = needs.find_program("omnictl")
pytestmark = [pytest.mark.vendor, pytest.mark.skipif(not OMNICTL, reason=needs.format_skip_reason("omnictl"))]


class Omnictl:
    """Runs omnictl as the emulated Omni's service account."""

    def __init__(self, env: OmniSite, home: Path) -> None:
        self.home = home
        self.file = home / "cluster.yaml"
        self.file.write_text(env.template)
        key = env.account.environment_value().reveal()
        self._environment = {
            "OMNI_ENDPOINT": env.omni.url,
            "OMNI_SERVICE_ACCOUNT_KEY": key,
            "HOME": str(home),
        }

    async def run(self, *arguments: str) -> str:
        """Run a command, assert that it succeeds and return its output."""
        process = await asyncio.create_subprocess_exec(
            str(OMNICTL), *arguments, env=self._environment, stdout=asyncio.subprocess.PIPE, stderr=-2
        )
        async with asyncio.timeout(WAIT_TIMEOUT_S):
            output, _ = await process.communicate()
        assert process.returncode == 0, f"omnictl {' '.join(arguments)}: {output.decode()}"
        return output.decode()

    async def template(self, verb: str, *extra: str) -> str:
        """Run a ``cluster template`` subcommand on the template file."""
        return await self.run("cluster", "template", verb, "-f", str(self.file), *extra)


def test_omnictl_creates_inspects_and_deletes_cluster(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with start_omni_site(tmp_path, 45) as env:
            omnictl = Omnictl(env, tmp_path)
            await omnictl.template("validate")
            assert "+++ Clusters.omni.sidero.dev(default/reference)" in await omnictl.template("diff")
            await omnictl.template("sync")
            assert await call(diff_template, env.client, env.template) == []
            assert "Ready (2/2)" in await omnictl.template("status", "--wait", f"{WAIT_TIMEOUT_S:.0f}s")
            exported = await omnictl.run("cluster", "template", "export", "-c", "reference")
            assert [resource.id for resource in template.read(exported)] == [
                resource.id for resource in template.read(env.template)
            ]
            for kind in sorted(set(RESOURCE_TYPES) - {INSTALL_DISK.name}):  # which 1.10 does not have
                await omnictl.run("get", kind.lower())
            assert "initial token" in await omnictl.run("jointoken", "list")
            await omnictl.run("talosconfig", str(tmp_path / "talosconfig"), "-c", "reference")
            assert env.account.identity in (tmp_path / "talosconfig").read_text()
            account_flags = ("--service-account", "--user", "someone")
            await omnictl.run(
                "kubeconfig", str(tmp_path / "kubeconfig"), "-c", "reference", "--force", *account_flags
            )
            assert "token: " in (tmp_path / "kubeconfig").read_text()
            assert "ConfigPatches.omni.sidero.dev" in await omnictl.run("audit-log")
            assert "talos-time" in await omnictl.run("machine-logs", env.worker.hardware.uuid)
            await omnictl.template("delete")
            await until(lambda: env.worker.stage == "maintenance" and env.worker.config is None, "it is free")

    asyncio.run(scenario())


def test_omnictl_diff_is_empty_after_meshlab_sync(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with start_omni_site(tmp_path, 46) as env:
            omnictl = Omnictl(env, tmp_path)
            changes = await call(diff_template, env.client, env.template)
            await call(clusters.sync, env.client, changes, wait_for_cleanup)
            assert await omnictl.template("diff") == ""

    asyncio.run(scenario())


@pytest.mark.parametrize("by", ["omnictl", "meshlab"])
def test_clients_agree_on_optional_template_features(by: str, tmp_path: Path) -> None:
    cluster = load(data_file("reference.yaml"))
    target = Target.for_loopback(tmp_path)
    options = {"backup_every": 5400.0, "extensions": ("siderolabs/nvme-cli",), "workers_at_once": 2}
    customized = with_machine_class(cluster).with_component(replace(cluster["omni"], **options))
    step = plan_bringup(customized, target, mode="omni", compare_live=False)["omni/cluster"]
    whole = SyncOmniCluster.from_step(step).template

    async def scenario() -> None:
        async with start_omni_site(tmp_path, 46) as env:
            machines = {machine.name: machine.hardware.uuid for machine in (env.master, env.worker)}
            template = replace(whole, nodes={name: whole.nodes[name] for name in machines})
            text = rendering.render_template(template, machines)
            extra = rendering.build_extra_resources(template, machines)
            omnictl = Omnictl(env, tmp_path)
            omnictl.file.write_text(text)
            await omnictl.template("validate")
            if by == "omnictl":
                (tmp_path / "classes.yaml").write_text(machine_labels.as_yaml(extra))
                await omnictl.run("apply", "-f", str(tmp_path / "classes.yaml"))
                await omnictl.template("sync")
            else:
                await call(
                    clusters.sync,
                    env.client,
                    await call(diff_template, env.client, text, extra),
                    wait_for_cleanup,
                )
            await until(lambda: env.worker.ready and env.master.ready, "both run")
            assert await omnictl.template("diff") == ""
            assert await call(diff_template, env.client, text, extra) == []

    asyncio.run(scenario())


def test_omnictl_creates_and_destroys_service_account(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with start_omni_site(tmp_path, 48) as env:
            omnictl = Omnictl(env, tmp_path)
            output = await omnictl.run("serviceaccount", "create", "ci")
            assert "meshlab" in await omnictl.run("serviceaccount", "list")
            (key,) = re.findall(r"OMNI_SERVICE_ACCOUNT_KEY=(\S+)", output)
            with OmniClient(env.omni.url, ServiceAccount.from_environment_value(key)) as as_ci:
                assert len(await call(as_ci.machines)) == 2
                await omnictl.run("serviceaccount", "destroy", "ci")
                with pytest.raises(OmniError) as refused:
                    await call(as_ci.machines)
            assert refused.value.code == "UNAUTHENTICATED"

    asyncio.run(scenario())


def test_omnictl_rotates_talos_ca(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with start_omni_site(tmp_path, 46) as env:
            await env.bring_up()
            before = env.worker.config.get_trusted_cas("machine")
            output = await Omnictl(env, tmp_path).run(
                "cluster", "secret", "rotate", "talos-ca", "--name", "reference"
            )
            assert "rotation for TALOS_CA is completed" in output
            assert before not in env.worker.config.get_trusted_cas("machine")

    asyncio.run(scenario())
