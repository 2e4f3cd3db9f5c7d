"""A fixture for comparing the emulated API server with a real kube-apiserver."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from fakes.kubelab import KubeLab, wait_until_ready
from meshlab.emulate.kubernetes.upstream.server import ApiServerProcess, EtcdAccess
from meshlab.emulate.kubernetes.upstream.static_pod import StaticPod
from meshlab.emulate.processes.processes import ProcessTable


@pytest.fixture(scope="module")
def emulated_and_real(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[KubeLab, KubeLab]]:
    """Two labs without nodes: one with the emulated API server and one with the real server."""
    with (
        KubeLab(tmp_path_factory.mktemp("ours") / "c", nodes=()) as emulated,
        KubeLab(tmp_path_factory.mktemp("real") / "c", nodes=()) as real,
    ):
        processes = real.run(_create_process_table(real.folder))
        emulated.stop_managers()
        real.stop_managers()
        real.run(real.servers.pop().stop())
        pod = StaticPod(processes, "kube-apiserver", real.folder / "kube-apiserver")
        process = ApiServerProcess(EtcdAccess(real.etcd_url), real.authority.issue_serving_tls(), pod)
        real.run(process.start())
        try:
            real.run(wait_until_ready(process))
            real.servers.append(process)  # type: ignore[arg-type]
            (real.folder / "kubeconfig.json").write_text(json.dumps(real.kubeconfig()))
            for lab in (emulated, real):
                for name in ("default", "kube-public"):
                    lab.try_kubectl("create", "serviceaccount", "default", "-n", name)
            yield emulated, real
        finally:
            real.servers.clear()
            real.run(process.stop())


async def _create_process_table(folder: Path) -> ProcessTable:
    return ProcessTable(folder / "state")
