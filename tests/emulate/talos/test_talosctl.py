"""Run the real talosctl against emulated machines. Expected output is derived from the Talos source.

The machines run the same minor release as the installed talosctl.
"""

from __future__ import annotations

import asyncio
import contextlib
import re
from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path
from zipfile import ZipFile

import pytest

from fakes.talos_site import (
    COMMON_KUBERNETES_VERSION,
    FAST_TIMINGS,
    TalosTestSite,
    require_talosctl_minor,
    shared_bundle,
    start_talos_site,
    until,
    with_kubernetes,
)
from meshlab.emulate.network.addresses import loopback
from meshlab.emulate.talos.machine import Machine
from meshlab.live.talos.talosconfig import Talosconfig
from support.clock import WAIT_TIMEOUT_S
from support.needs import find_program, format_skip_reason

TALOSCTL = find_program("talosctl")
pytestmark = [pytest.mark.vendor, pytest.mark.skipif(TALOSCTL is None, reason=format_skip_reason("talosctl"))]

SLOW_TIMINGS = replace(FAST_TIMINGS, boot_s=6.0, shutdown_s=3.0)
"""talosctl polls about once a second and would miss shorter stages."""
MASTER = 11
WORKER = 21
FRESH = 22

CONTROL_PLANE_COMMANDS = (
    ("version", r"Tag: +{minor}\.\d+[\s\S]+NODE: +{node}\s+Tag: +{minor}\.9[\s\S]+RBAC"),
    ("services", r"{node} +etcd +Running +OK[\s\S]+{node} +trustd +Running +OK"),
    ("service etcd", r"STATE +Running\nHEALTH +OK\nEVENTS +\[Running\]"),
    ("get members", r"master-1 .*controlplane[\s\S]+worker-1 .*worker"),
    ("get etcdmembers", r"local"),
    ("etcd members", r"{node} +[0-9a-f]{{16}} +master-1 +https://{node}:2380 +https://{node}:2379 +false"),
    ("etcd status", r"{node} +(\w{{16}}) .* \1 .* false +3\.\d+\.\d+"),
    ("etcd alarm list", r"^$"),
    ("etcd alarm disarm", r"^$"),
    ("etcd defrag", r"^$"),
    ("etcd snapshot db.snapshot", r'saved to "db.snapshot" \(\d+ bytes\)\nsnapshot info: hash \w+, revision'),
    ("logs etcd --tail 1", r'{node}: {{"level":"'),
    ("netstat -l -p", r"tcp .*{node}:2379 +0\.0\.0\.0:\* +LISTEN +\d+/\S+"),
    ("kubeconfig kubeconfig", r"^$"),
    (
        "health --wait-timeout 60s",
        r"discovered nodes[\s\S]+waiting for all k8s nodes to report schedulable: OK",
    ),
    (
        "health --server=false --wait-timeout 120s",
        r"kube-proxy to report ready: OK[\s\S]+coredns to report ready: OK",
    ),
)
WORKER_COMMANDS = (
    ("service kubelet restart", r'Service "kubelet" restarted'),
    ("get hostname", r"worker-1"),
    ("get machinestatus", r"running +true"),
    ("get machineconfig", r"persistent[\s\S]+v1alpha1"),
    ("get machineconfig v1alpha1 -o yaml", r"spec: \|\n +version: v1alpha1\n"),
    ("get volumestatus", r"EPHEMERAL +1 +partition +ready"),
    ("get disks", r"nvme0n1"),
    ("get addresses", r"eth0"),
    ("get links", r"ether"),
    ("get resolvers", r"1\.1\.1\.1"),
    ("get timeservers", r"time\.cloudflare\.com"),
    ("logs kubelet --tail 1", r"{node}: .*kubelet"),
    ("dmesg --tail", r"{node}: kern: +info: \["),
    ("containers", r"system +apid .*RUNNING"),
    ("stats", r"system +kubelet +\d+\.\d+ +\d+"),
    ("processes", r"PID +STATE +THREADS[\s\S]+{node} +\d+"),
    ("mounts", r"/dev/nvme0n1p4 .* /var"),
    ("memory", r"{node} +8192"),
    ("list /", r"{node} +etc[\s\S]+{node} +var"),
    ("read /proc/sys/kernel/random/boot_id", r"^[0-9a-f-]{{36}}$"),
    ("time", r"time\.cloudflare\.com +20\d\d-"),
    ('patch machineconfig --dry-run -p {"machine":{"env":{"a":"b"}}}', r"with a reboot[\s\S]+\+ +a: b"),
    (
        'patch machineconfig -p {"machine":{"nodeLabels":{"a":"b"}}}',
        r"Applied configuration without a reboot",
    ),
    ("apply-config --file worker.yaml --dry-run", r"without a reboot[\s\S]+- +a: b"),
    ("apply-config --file worker.yaml --mode staged", r"Staged configuration"),
    ("reboot --timeout 120s", r"post check passed"),
    ("upgrade --image ghcr.io/siderolabs/installer:{minor}.10 --timeout 120s", "{upgraded}"),
    ("version", r"NODE: +{node}\s+Tag: +{minor}\.10"),
    ("rollback", r"^$"),
)
"""Pairs of command and output pattern. `{node}` is the machine's address, `{minor}` its Talos release (v1.13)."""
UPGRADE_OUTPUT = {(1, 12): "post check passed", (1, 13): r"node drained[\s\S]+uncordoned"}
"""Since 1.13 talosctl drains the node itself."""


class Talosctl:
    """Runs talosctl with an admin talosconfig for the test cluster."""

    def __init__(self, site: TalosTestSite, home: Path) -> None:
        self._site = site
        self._home = home
        self.minor = site.settings.talos_version.rpartition(".")[0]
        self._upgraded = UPGRADE_OUTPUT[require_talosctl_minor()]
        config = Talosconfig.issue(shared_bundle(), "test", endpoints=[loopback(site.address(MASTER))])
        (home / "talosconfig").write_text(config.to_yaml().reveal())

    async def __call__(self, host: int, command: str, expected: str = "", *, alone: bool = False) -> str:
        """Run a command, check its output and return it. ``alone`` bypasses the control-plane proxy."""
        node = self._site.address(host)
        target_flags = ("-n", node)
        if alone:
            target_flags = (
                ("-n", loopback(node))
                if "--insecure" in command
                else ("-n", loopback(node), "-e", loopback(node))
            )
        process = await asyncio.create_subprocess_exec(
            str(TALOSCTL),
            *command.replace("{minor}", self.minor).split(" "),
            *target_flags,
            env={"HOME": str(self._home), "TALOSCONFIG": str(self._home / "talosconfig")},
            cwd=self._home,
            stdout=asyncio.subprocess.PIPE,
            stderr=asyncio.subprocess.STDOUT,
        )
        try:
            async with asyncio.timeout(WAIT_TIMEOUT_S):
                output, _ = await process.communicate()
        finally:
            if process.returncode is None:
                process.kill()
        text = output.decode()
        assert process.returncode == 0, f"{command}: {text}"
        expected = expected.format(node=node, minor=re.escape(self.minor), upgraded=self._upgraded)
        assert re.search(expected, text.strip()), f"{command}: {text}"
        return text


@contextlib.asynccontextmanager
async def bootstrapped_cluster(
    folder: Path, subnet: int
) -> AsyncIterator[tuple[TalosTestSite, Machine, Talosctl]]:
    """Yield a one-node cluster bootstrapped by talosctl, with an API endpoint that talosctl can reach directly."""
    talos = "v{}.{}.9".format(*require_talosctl_minor())
    async with start_talos_site(folder, shared_bundle(), subnet, SLOW_TIMINGS) as site:
        hosts = {"master-1": MASTER, "worker-1": WORKER, "fresh": FRESH}
        async with with_kubernetes(site, {name: site.address(host) for name, host in hosts.items()}):
            endpoint = loopback(site.address(MASTER))
            site.settings = replace(
                site.settings,
                endpoint=f"https://{endpoint}:6443",
                api_cert_sans=(endpoint,),
                talos_version=talos,
                kubernetes_version=COMMON_KUBERNETES_VERSION,
            )
            (control_plane,) = await site.control_planes(1)
            await until(
                lambda: (
                    control_plane.etcd and (s := control_plane.services.get("apid")) and s.state == "Running"
                ),
                "apid",
            )
            talosctl = Talosctl(site, folder)
            await talosctl(MASTER, "bootstrap")
            await control_plane.wait_for("running", WAIT_TIMEOUT_S)
            yield site, control_plane, talosctl


def test_talosctl_inspects_cluster_and_manages_worker(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with bootstrapped_cluster(tmp_path, 55) as (site, _, talosctl):
            worker = await site.worker()
            for command, expected in CONTROL_PLANE_COMMANDS:
                await talosctl(MASTER, command, expected)
            (tmp_path / "worker.yaml").write_text(site.config("worker-1", "worker").reveal())
            for command, expected in WORKER_COMMANDS:
                await talosctl(WORKER, command, expected)
            await until(
                lambda: worker.talos_version == f"{talosctl.minor}.9" and worker.stage == "running",
                "rolled back",
            )
            await talosctl(WORKER, "support --output support.zip --num-workers 1")
            with ZipFile(tmp_path / "support.zip") as bundle:
                names = bundle.namelist()
            assert {f"{site.address(WORKER)}/dmesg.log", "kubernetesResources/nodes.yaml"} <= {*names}, names
            await talosctl(WORKER, "shutdown", "events check condition met")
            await until(lambda: worker.stage == "off", "it is off")

    asyncio.run(scenario())


def test_talosctl_configures_and_resets_machine(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with bootstrapped_cluster(tmp_path, 57) as (site, _, talosctl):
            fresh = site.machine("fresh", FRESH)
            await fresh.power_on()
            await fresh.wait_for("maintenance", WAIT_TIMEOUT_S)
            await talosctl(FRESH, "get disks --insecure", "nvme0n1", alone=True)
            (tmp_path / "fresh.yaml").write_text(site.config("fresh", "worker").reveal())
            await talosctl(FRESH, "apply-config --insecure --file fresh.yaml", alone=True)
            await fresh.wait_for("running", WAIT_TIMEOUT_S)
            wipe = "--system-labels-to-wipe STATE --system-labels-to-wipe EPHEMERAL"
            await talosctl(FRESH, f"reset {wipe} --reboot --timeout 120s", "post check passed", alone=True)
            await until(lambda: fresh.stage == "maintenance" and fresh.config is None, "it is wiped")

    asyncio.run(scenario())


def test_talosctl_recovers_etcd_from_snapshot(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with bootstrapped_cluster(tmp_path, 58) as (_, control_plane, talosctl):
            assert control_plane.etcd is not None
            await control_plane.etcd.client().put(b"/kept", b"yes")
            await talosctl(MASTER, "etcd snapshot db.snapshot", "snapshot info")
            wipe = "--system-labels-to-wipe EPHEMERAL --reboot --graceful=false"
            await talosctl(MASTER, f"reset {wipe} --timeout 120s", "post check passed", alone=True)
            await until(
                lambda: (s := control_plane.services.get("etcd")) and s.state == "Preparing", "etcd waits"
            )
            await talosctl(MASTER, "bootstrap --recover-from=db.snapshot", "recovering from snapshot")
            await control_plane.wait_for("running", WAIT_TIMEOUT_S)
            restored = await control_plane.etcd.client().range(b"/kept")
            assert [item.value for item in restored.kvs] == [b"yes"]

    asyncio.run(scenario())
