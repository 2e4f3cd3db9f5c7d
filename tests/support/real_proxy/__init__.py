"""Run trials on real HAProxy, with the exported configuration unchanged. `driver.py` lists the files of a run."""

from __future__ import annotations

import json
import re
import subprocess
import sys
from collections.abc import Mapping
from contextlib import ExitStack
from pathlib import Path

from meshlab.provision.export.haproxy import HAPROXY_FILE, export_haproxy_files
from support import needs
from support.cpu_cgroup import create_cpu_cgroup
from support.real_cluster.sandbox import explain_missing_support
from support.real_proxy import driver
from support.request_trials import Trial
from support.simpy_requests import Request

_ISOLATE = ("unshare", "--map-root-user", "--net", "--pid", "--fork", "--kill-child")


def find_haproxy() -> str:
    return needs.find_program("haproxy") or needs.skip("HAProxy")


def run_trials(trials: Mapping[Path, Trial]) -> None:
    """Run all trials at once, each in its folder. A trial needs a proxy, and a kill or a spike."""
    if not all(map(needs.find_program, ("unshare", "ip"))):
        needs.skip("unshare and ip")
    if subprocess.run([*_ISOLATE, "true"], check=False).returncode:
        needs.skip("a network namespace")
    with ExitStack() as stack:
        prefix = [] if explain_missing_support() else create_cpu_cgroup(stack, "proxy", cores=0.8)
        processes = []
        for folder, trial in trials.items():
            run = json.dumps(_prepare(folder, trial))
            command = [*prefix, *_ISOLATE, sys.executable, "-IS", driver.__file__, run]
            process = subprocess.Popen(command, cwd=folder, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
            processes.append(stack.enter_context(process))
            stack.callback(process.kill)
        assert all(process.stdout.readline() for process in processes)
        for process in processes:
            process.stdin.close()
        assert not any(process.wait() for process in processes)


def read_requests(folder: Path) -> list[Request]:
    rows = list(map(json.loads, (folder / "requests.jsonl").read_text(encoding="utf-8").splitlines()))
    return [Request(row["start_s"], row["seconds"]) for row in rows]


def _prepare(folder: Path, trial: Trial) -> driver.Run:
    configuration = export_haproxy_files(trial.design.topology)[HAPROXY_FILE]
    folder.mkdir(parents=True, exist_ok=True)
    (folder / HAPROXY_FILE).write_text(configuration, encoding="utf-8")
    behaviour = [trial.workers, trial.median_s, trial.sigma, trial.queueing, trial.abandoned]
    # The backend of the health checks lists every server again.
    addresses = dict.fromkeys(re.findall(r"^ +server \S+ ([\d.]+):(\d+)", configuration, re.MULTILINE))
    fault, outage = trial.fault, trial.find_outage()
    return driver.Run(
        haproxy=find_haproxy(),
        servers=[[host, int(port), *behaviour] for host, port in addresses],
        rate=trial.rate,
        timeout_s=trial.timeout_s,
        retries=trial.retries,
        horizon_s=trial.horizon_s,
        fault=fault.kind,
        start_s=fault.at_s,
        end_s=outage.end_s if outage else fault.at_s + fault.for_s,
        factor=1 if outage else fault.value,
    )
