"""Importing a running cluster that another tool created, and operating it with the imported credentials."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from datetime import timedelta
from pathlib import Path
from typing import Any

import pytest
from typer.testing import CliRunner

from fakes.talos_site import TalosTestSite, call, shared_bundle, start_talos_site, until, with_kubernetes
from meshlab.api.live.binding import bind
from meshlab.commands.cli import app
from meshlab.emulate.network.addresses import loopback
from meshlab.live import yaml_text
from meshlab.live.metrics import stream_etcd_metrics
from meshlab.live.secret import Secret
from meshlab.live.talos.config_layout.folding import REPLACED_FIELDS
from meshlab.live.talos.config_schema.documents import split_v1alpha1
from meshlab.live.talos.errors import TalosError
from meshlab.live.talos.secrets_bundle import SecretsBundle, SecretsBundleError
from meshlab.live.talos.talosconfig import Talosconfig
from meshlab.live.target import ReachRule, Target
from meshlab.model import InputError, Topology
from meshlab.model.spec import load
from meshlab.provision.adopt import discover_cluster, store_credentials
from meshlab.provision.bringup import destroy, plan_bringup
from meshlab.provision.maintenance.reboot import plan_reboot
from meshlab.provision.plan.builder import CannotPlan
from meshlab.provision.state.connections import TALOSCONFIG
from meshlab.provision.systems.session import open_context
from support import clock

SUBNET = 73


async def create_external_cluster(site: TalosTestSite) -> None:
    """Bring up one control-plane node and one worker without meshlab."""
    (master,) = await site.control_planes(1)
    await until(lambda: (s := master.services.get("apid")) and s.state == "Running", "apid")
    await call(site.client(11).bootstrap)
    await site.worker(labels={"topology.kubernetes.io/region": "cellar"})


def list_sized_components(config: Talosconfig, target: Target) -> set[str]:
    """Return the nodes and workloads for which Kubernetes reports CPU, once its API is up."""
    try:
        discovered = discover_cluster(config, target)
    except InputError, TalosError:
        return set()
    parts = (
        part
        for partial_spec in discovered.partial_specs
        for part in partial_spec.components
        if part.get("cores")
    )
    return {part.name for part in parts if part.get("controller") not in ("static", "daemonset")}


@pytest.mark.long
def test_imported_cluster_is_operated_but_not_recreated(tmp_path: Path, target: Target) -> None:
    async def run_scenario() -> None:
        async with (
            start_talos_site(tmp_path / "site", shared_bundle(), SUBNET) as site,
            with_kubernetes(site, {"master-1": site.address(11), "worker-1": site.address(21)}),
        ):
            await create_external_cluster(site)
            config = replace(site.talosconfig, endpoints=(site.address(11),))
            expected = {"master-1", "worker-1", "coredns"}
            await call(
                clock.until,
                lambda: list_sized_components(config, target) == expected,
                "both nodes, and their DNS",
            )
            await call(check_import, config, site)

    def check_import(config: Talosconfig, site: TalosTestSite) -> None:
        talosconfig_file, spec, target_file = (
            tmp_path / name for name in ("talosconfig", "cluster.yaml", "target.json")
        )
        talosconfig_file.write_text(config.to_yaml().reveal())
        rule = ReachRule("0.0.0.0/0", "endpoint", site.address(11))  # as talosctl reaches the worker
        replace(target, reach=(rule,)).save(target_file)
        argv = ["import", "--live", str(talosconfig_file), "--target", str(target_file), "-o", str(spec)]
        result = CliRunner().invoke(app, argv)
        assert result.exit_code == 0 and "credentials stored in" in result.stderr, result.output
        assert "PRIVATE KEY" not in spec.read_text()
        check_operations(load(spec), Target.load(target_file), site)
        check_renewal(load(spec), target_file, argv)
        discovered = discover_cluster(config, Target.load(target_file))
        other = replace(discovered, secrets=replace(discovered.secrets, cluster_id="another's"))
        with pytest.raises(InputError, match="already holds secrets"):
            store_credentials(other, load(spec), Target.load(target_file))

    def check_renewal(topology: Topology, target_file: Path, argv: list[str]) -> None:
        """Expiring credentials are renewed by a plan, or by repeating the import."""
        spec = argv[-1]
        short = Talosconfig.issue(shared_bundle(), "ours", lifetime=timedelta(days=20))
        with open_context(Target.load(target_file), topology.name) as context:
            context.secret_store.put(TALOSCONFIG, short.to_yaml(), replace=True)
        status = CliRunner().invoke(app, ["status", spec, "--target", str(target_file)])
        assert f"`meshlab apply {spec} --target {target_file}` renews them" in " ".join(status.output.split())
        assert [step.id for step in plan_bringup(topology, Target.load(target_file)).changes] == [
            "strongbox/talosconfig"
        ]
        assert CliRunner().invoke(app, argv).exit_code == 0
        status = CliRunner().invoke(app, ["status", spec, "--target", str(target_file)])
        assert status.exit_code == 0 and "renews" not in status.output, status.output

    def check_operations(topology: Topology, target: Target, site: TalosTestSite) -> None:
        assert {(machine.name, machine.role, machine.address) for machine in topology.machines} == {
            ("master-1", "control-plane", site.address(11)),
            ("worker-1", "worker", site.address(21)),
        }
        with open_context(target, topology.name) as context:
            assert context.connections.talos_secrets == shared_bundle()
            assert context.connections.kubernetes.ready()
            assert context.connections.is_api_ready(site.address(11))
            with context.connections.talos(site.address(21)) as client:
                assert "kubelet" in client.service_list()
        assert len(plan_reboot(topology, target, ["worker-1"]))
        clock.until(lambda: plan_bringup(topology, target).empty, "an empty plan")
        elsewhere = replace(target, directory=tmp_path / "no-state")
        checks = plan_bringup(topology, bind(topology, elsewhere, talos=tmp_path / "talosconfig").target)
        assert checks.actions == {"talos/etcd-voters": "unchanged"}
        with pytest.raises(CannotPlan, match="was imported"):
            destroy(topology, target)

    asyncio.run(run_scenario())


@pytest.mark.long
def test_a_cluster_created_with_talos_1_14_is_imported_and_measured(
    tmp_path: Path, target: Target, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def run_scenario() -> None:
        async with (
            start_talos_site(tmp_path / "site", shared_bundle(), SUBNET) as site,
            with_kubernetes(site, {"master-1": site.address(11), "worker-1": site.address(21)}),
        ):
            site.settings = replace(site.settings, talos_version="v1.14.1", kubernetes_version="v1.37.3")
            generate = site.config

            def generate_documents(*arguments: Any, **settings: Any) -> Secret[str]:
                documents = yaml_text.load_all(generate(*arguments, **settings).reveal())
                return Secret(yaml_text.dump_all(split_v1alpha1(documents, REPLACED_FIELDS)), name="config")

            monkeypatch.setattr(site, "config", generate_documents)
            await create_external_cluster(site)
            config = replace(site.talosconfig, endpoints=(site.address(11),))
            await call(clock.until, lambda: "worker-1" in list_sized_components(config, target), "the worker")
            assert (await call(discover_cluster, config, target)).secrets == shared_bundle()

            # Real etcd serves only gRPC on this port since 1.14. The spec may still name 1.13 during an upgrade.
            await site.site.exposure.withdraw("master-1", 2379)
            for version in ("v1.14.1", "v1.13.9"):
                chunks = stream_etcd_metrics(
                    site.address(11), shared_bundle().etcd, dial=loopback, talos_version=version
                )
                assert b"etcd_server_has_leader 1" in await call(b"".join, chunks)

    asyncio.run(run_scenario())


def test_unusable_import_sources_are_explained(target: Target) -> None:
    config = Talosconfig.issue(shared_bundle(), "theirs", endpoints=["10.191.73.99"])
    with pytest.raises(InputError, match="cannot connect"):
        discover_cluster(config, target)
    omni = Talosconfig("theirs", ("https://omni.example",), identity="ana", cluster="theirs")
    with pytest.raises(InputError, match="through Omni"):
        discover_cluster(omni, target)
    with pytest.raises(SecretsBundleError, match="is missing"):
        SecretsBundle.from_configuration(Secret("machine: {token: a.b}\ncluster: {id: a}", name="a worker's"))
