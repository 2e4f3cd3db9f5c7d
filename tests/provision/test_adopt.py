"""A cluster that others made is asked for its design, and day two is worked on it with its own keys."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from datetime import timedelta
from pathlib import Path

import pytest
from typer.testing import CliRunner

from fakes.talos_site import Cluster, call, cluster, shared_bundle, until, with_kubernetes
from meshlab.api.live.binding import bind
from meshlab.cli import app
from meshlab.live.secret import Secret
from meshlab.live.talos.errors import TalosError
from meshlab.live.talos.secrets_bundle import SecretsBundle, SecretsBundleError
from meshlab.live.talos.talosconfig import Talosconfig
from meshlab.live.target import ReachRule, Target
from meshlab.model import InputError, Topology
from meshlab.model.spec import load
from meshlab.provision.adopt import keep, running
from meshlab.provision.bringup import destroy, plan_bringup
from meshlab.provision.maintenance.reboot import plan_reboot
from meshlab.provision.plan.draft import CannotPlan
from meshlab.provision.state.connections import TALOSCONFIG
from meshlab.provision.systems.session import opened
from support import clock

SUBNET = 73


async def made(site: Cluster) -> None:
    """One master and a worker, as somebody else brought them up."""
    (master,) = await site.control_planes(1)
    await until(lambda: (s := master.services.get("apid")) and s.state == "Running", "apid")
    await call(site.client(11).bootstrap)
    await site.worker(labels={"topology.kubernetes.io/region": "cellar"})


def sized(config: Talosconfig, target: Target) -> set[str]:
    """What the cluster's own API knows the size of, once there is one: nodes, and what runs on them."""
    try:
        found = running(config, target)
    except (InputError, TalosError):
        return set()
    parts = (part for one in found.stated for part in one.parts if part.get("cores"))
    return {part.name for part in parts if part.get("controller") not in ("static", "daemonset")}


@pytest.mark.long
def test_a_running_cluster_is_imported_and_worked_on_but_not_made_anew(
    tmp_path: Path, target: Target
) -> None:
    async def story() -> None:
        async with (
            cluster(tmp_path / "site", shared_bundle(), SUBNET) as site,
            with_kubernetes(site, {"master-1": site.address(11), "worker-1": site.address(21)}),
        ):
            await made(site)
            config = replace(site.talosconfig, endpoints=(site.address(11),))
            settled = {"master-1", "worker-1", "coredns"}
            await call(clock.until, lambda: sized(config, target) == settled, "both nodes, and their DNS")
            await call(imported, config, site)

    def imported(config: Talosconfig, site: Cluster) -> None:
        theirs, spec, where = (tmp_path / name for name in ("talosconfig", "cluster.yaml", "target.json"))
        theirs.write_text(config.to_yaml().reveal())
        way = ReachRule("0.0.0.0/0", "endpoint", site.address(11))  # as talosctl reaches the worker
        replace(target, reach=(way,)).save(where)
        words = ["import", "--live", str(theirs), "--target", str(where), "-o", str(spec)]
        done = CliRunner().invoke(app, words)
        assert done.exit_code == 0 and "credentials stored in" in done.stderr, done.output
        assert "PRIVATE KEY" not in spec.read_text()
        worked_on(load(spec), Target.load(where), site)
        renewed(load(spec), where, words)
        found = running(config, Target.load(where))
        other = replace(found, secrets=replace(found.secrets, cluster_id="another's"))
        with pytest.raises(InputError, match="already holds secrets"):
            keep(other, load(spec), Target.load(where))

    def renewed(topology: Topology, where: Path, words: list[str]) -> None:
        """Access ends one day: a plan renews it, and so does the same import."""
        spec = words[-1]
        short = Talosconfig.issue(shared_bundle(), "ours", lifetime=timedelta(days=20))
        with opened(Target.load(where), topology.name) as context:
            context.strongbox.put(TALOSCONFIG, short.to_yaml(), replace=True)
        said = CliRunner().invoke(app, ["status", spec, "--target", str(where)])
        assert f"`meshlab apply {spec} --target {where}` renews them" in " ".join(said.output.split())
        assert [step.id for step in plan_bringup(topology, Target.load(where)).changes] == [
            "strongbox/talosconfig"
        ]
        assert CliRunner().invoke(app, words).exit_code == 0
        said = CliRunner().invoke(app, ["status", spec, "--target", str(where)])
        assert said.exit_code == 0 and "renews" not in said.output, said.output

    def worked_on(topology: Topology, target: Target, site: Cluster) -> None:
        assert {(m.name, m.role, m.address) for m in topology.machines} == {
            ("master-1", "control-plane", site.address(11)),
            ("worker-1", "worker", site.address(21)),
        }
        with opened(target, topology.name) as context:
            assert context.connections.talos_secrets == shared_bundle()
            assert context.connections.kubernetes.ready()
            assert context.connections.api_ready(site.address(11))
            with context.connections.talos(site.address(21)) as client:
                assert "kubelet" in client.service_list()
        assert len(plan_reboot(topology, target, ["worker-1"]))
        clock.until(lambda: plan_bringup(topology, target).empty, "an empty plan")
        elsewhere = replace(target, directory=tmp_path / "no-state")
        checks = plan_bringup(topology, bind(topology, elsewhere, talos=tmp_path / "talosconfig").target)
        assert checks.actions == {"talos/etcd-voters": "unchanged"}
        with pytest.raises(CannotPlan, match="was imported"):
            destroy(topology, target)

    asyncio.run(story())


def test_who_cannot_tell_enough_is_named(target: Target) -> None:
    config = Talosconfig.issue(shared_bundle(), "theirs", endpoints=["10.191.73.99"])
    with pytest.raises(InputError, match="cannot connect"):
        running(config, target)
    omni = Talosconfig("theirs", ("https://omni.example",), identity="ana", cluster="theirs")
    with pytest.raises(InputError, match="through Omni"):
        running(omni, target)
    with pytest.raises(SecretsBundleError, match="is missing"):
        SecretsBundle.from_configuration(Secret("machine: {token: a.b}\ncluster: {id: a}", name="a worker's"))
