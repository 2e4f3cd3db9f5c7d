"""Stand-ins for omnictl, kubectl and sleep, which answer an export's `operate.sh` from one modelled cluster.

They print what omnictl 1.15.2 does; the real one is published only as a download. This Omni is as hasty as the real one
can be: each unlocked machine gets its new config at once. Time passes only in `sleep`, one tick for each call.
"""

from __future__ import annotations

import os
import re
import shlex
import signal
import subprocess
import uuid
from dataclasses import dataclass, field
from pathlib import Path

from meshlab.live import yaml_text
from meshlab.live.omni import resources as types
from meshlab.live.omni import template
from meshlab.model import Topology

CLIENT = """#!/bin/sh
printf '%s\\n' "${0##*/}" "$@" > "${0%/*}/request"
{ read -r status; while IFS= read -r line; do printf '%s\\n' "$line"; done; } < "${0%/*}/response"
exit "$status"
"""
STALE_TICKS, RECOVERY_TICKS = 1, 4
"""After a change, a machine's pods still look Ready for a moment. Then they are down, for longer than the machine."""


def get_uuid(name: str) -> str:
    return str(uuid.uuid5(uuid.NAMESPACE_DNS, name))


def fill_in_uuids(text: str, topology: Topology) -> str:
    for name in (machine.name for machine in topology.machines):
        text = re.sub(rf"^(- |name: |  id: ){name}$", rf"\g<1>{get_uuid(name)}", text, flags=re.MULTILINE)
    return text


def index_resources(text: str) -> dict[str, template.DesiredResource]:
    return {f"{item.kind.name}(default/{item.id})": item for item in template.read(text)}


@dataclass
class OmniCluster:
    """A cluster that runs the template `synced`, or no cluster if that is empty.

    Attributes
    ----------
    changes
        Each machine that got a new config, with the other machines that had not recovered from theirs.
    broken
        The machines whose pods do not return.
    """

    topology: Topology
    synced: str = ""
    locks: set[str] = field(default_factory=set)
    is_locked: bool = False
    broken: set[str] = field(default_factory=set)
    changes: list[tuple[str, set[str]]] = field(default_factory=list)
    tick: int = 0

    def __post_init__(self) -> None:
        machines = self.topology.machines if self.synced else ()
        self.roles = {item.name: item.role.replace("-", "") for item in machines}
        self.names = {get_uuid(name): name for name in self.roles}
        self.resources = index_resources(self.synced) if self.synced else {}
        self.configs = {name: self._build_config(name) for name in self.roles}
        self.changed_at: dict[str, int] = {}
        self.pods = {
            (f"vault-{number}" if item.role == "vault" else f"{item.role}-{number}-0"): (item.role, name)
            for item in self.topology.workloads
            for number, name in enumerate(item.machines)
        }

    def run(self, folder: Path, command: str, ticks: int = 150) -> subprocess.CompletedProcess[str]:
        """Run a shell command in an export's folder. It is interrupted after that many ticks."""
        programs = folder.parent / "programs"
        if not programs.exists():
            programs.mkdir()
            for name in ("omnictl", "kubectl", "sleep"):
                (programs / name).write_text(CLIENT)
                (programs / name).chmod(0o755)
            for name in ("request", "response"):
                os.mkfifo(programs / name)
        self.last_tick = self.tick + ticks
        script = f'({command}); status=$?; : > {shlex.quote(str(programs / "request"))}; exit "$status"'
        variables = {"PATH": f"{programs}:{os.environ['PATH']}", "SETTLE_S": "4"}
        options = {"stdout": subprocess.DEVNULL, "stderr": subprocess.PIPE, "text": True}
        process = subprocess.Popen(
            ["sh", "-c", script], cwd=folder, env=variables, process_group=0, **options
        )
        try:
            while request := (programs / "request").read_text().splitlines():
                answer = getattr(self, f"_{request[0]}")(folder, *request[1:])
                (programs / "response").write_text("1\n" if answer is None else f"0\n{answer}\n")
        except BaseException:
            os.killpg(process.pid, signal.SIGKILL)
            raise
        finally:
            _, stderr = process.communicate()
        return subprocess.CompletedProcess(command, process.returncode, "", stderr)

    def list_outdated(self) -> set[str]:
        return {name for name, config in self.configs.items() if config != self._build_config(name)}

    def _build_config(self, name: str) -> list[str]:
        machine_set = "control-planes" if self.roles[name] == "controlplane" else "workers"
        return [
            item.spec.data if item.kind is types.CONFIG_PATCH else item.spec.talos_version
            for _, item in sorted(self.resources.items())
            if item.kind in (types.CONFIG_PATCH, types.CLUSTER)
            and item.labels.get(types.LABEL_MACHINE, get_uuid(name)) == get_uuid(name)
            and item.labels.get(types.LABEL_MACHINE_SET, machine_set).endswith(machine_set)
        ]

    def _get_age(self, name: str) -> float:
        return self.tick - self.changed_at.get(name, float("-inf"))

    def _reconcile(self) -> None:
        for name in sorted(self.list_outdated() - self.locks):
            recovering = {other for other in self.roles if self._get_age(other) <= RECOVERY_TICKS}
            self.changes.append((name, recovering))
            self.configs[name], self.changed_at[name] = self._build_config(name), self.tick

    def _sleep(self, folder: Path, seconds: str) -> str | None:
        self.tick += 1
        return "" if self.tick < self.last_tick else None

    def _omnictl(self, folder: Path, *words: str) -> str | None:
        match words:
            case ["get", "clusters", *_]:
                return self.topology.name if self.synced else ""
            case ["get", "clustermachinestatuses", "-l", selector, *_]:
                return "\n".join(
                    get_uuid(name) for name, role in self.roles.items() if selector.endswith(role)
                )
            case ["get", "machinependingupdates", *_]:
                return "\n".join(map(get_uuid, self.list_outdated()))
            case ["get", "clustermachinestatus", machine, "-o", path] if "node-name" in path:
                return self.names[machine]
            case ["get", "clustermachinestatus", machine, *_]:
                return "7\nfalse\n" if self._get_age(self.names[machine]) == STALE_TICKS else "4\ntrue\n"
            case ["get", "machinesetnode", machine, "-o", "yaml"]:
                annotations = {types.ANNOTATION_LOCKED: ""} if self.names[machine] in self.locks else {}
                return yaml_text.dump({"metadata": {"annotations": annotations}})
            case ["cluster", "machine", "lock", machine]:
                assert self.roles[self.names[machine]] == "worker", "locking controlplanes is not allowed"
                self.locks.add(self.names[machine])
            case ["cluster", "machine", "unlock", machine]:
                self.locks.discard(self.names[machine])
                self._reconcile()
            case ["cluster", "template", "export", "--cluster", _]:
                return self.synced.replace("locked: true\n", "")
            case ["cluster", "template", "diff", "-f", file]:
                return self._diff(index_resources((folder / file).read_text()))
            case ["cluster", "template", "sync", "-f", file]:
                self._sync((folder / file).read_text())
            case ["cluster", "template", "status", *_] | ["apply", "-f", _]:
                pass
            case _:
                raise AssertionError(f"unexpected: omnictl {words}")
        return ""

    def _diff(self, desired: dict[str, template.DesiredResource]) -> str:
        lines = [f'-        {types.ANNOTATION_CLUSTER_LOCKED}: ""'] if self.is_locked else []
        for key in sorted(desired.keys() | self.resources.keys()):
            if desired.get(key) != self.resources.get(key):
                lines.append(f"--- {key if key in self.resources else '/dev/null'}")
                lines.append(f"+++ {key if key in desired else '/dev/null'}")
        return "\n".join(lines)

    def _sync(self, text: str) -> None:
        """Write the patches, and only then the locks. The members of a class keep theirs."""
        self.synced, self.resources = text, index_resources(text)
        self._reconcile()
        for item in self.resources.values():
            if item.kind is types.MACHINE_SET_NODE and item.id in self.names:
                self.locks.discard(self.names[item.id])
                if item.annotations.pop(types.ANNOTATION_LOCKED, None) is not None:
                    assert self.roles[self.names[item.id]] == "worker", "locked and used in controlplane"
                    self.locks.add(self.names[item.id])
        self._reconcile()

    def _get_readiness(self, pod: str) -> str:
        _, node = self.pods[pod]
        age = self._get_age(node)
        return str(age <= STALE_TICKS or (age > RECOVERY_TICKS and node not in self.broken))

    def _kubectl(self, folder: Path, verb: str, *words: str) -> str:
        assert verb == "get" and self.synced
        command = " ".join(words)
        if "kubeletVersion" in command:
            cluster = self.resources[f"{types.CLUSTER.name}(default/{self.topology.name})"]
            return f"v{cluster.spec.kubernetes_version}"
        if pod := re.search(r" pod/(\S+) .*Ready", command):
            return self._get_readiness(pod[1])
        role = re.search(r"name=(\w+)", command)
        if not role or "custom-columns" in command:
            return ""
        node = re.search(r"nodeName=(\S+)", command)
        pods = [
            name
            for name, (other, machine) in self.pods.items()
            if other == role[1] and (not node or machine == node[1])
        ]
        if "Ready" in command:
            return "\n".join(f"{name} {self._get_readiness(name)}" for name in pods)
        return " ".join(pods)
