"""Fake provisioning operations and crash injection for runner tests.

The operations act on a file-backed cloud that survives runner crashes, so tests can count every side effect.
"""

from __future__ import annotations

import fcntl
import json
import os
import signal
import struct
import time
from collections.abc import Callable
from pathlib import Path

from meshlab.live import permission
from meshlab.live.secret import Secret
from meshlab.live.talos import pki
from meshlab.live.talos.secrets_bundle import encode
from meshlab.live.target import Target, TargetTimeouts
from meshlab.model import Distribution, State
from meshlab.provision.plan.outcome import Absent, Found, Probe, Result, StepFailed
from meshlab.provision.plan.plan import Plan
from meshlab.provision.plan.step import Effect, Step
from meshlab.provision.state.connections import KUBECONFIG
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.interface import Operation
from meshlab.provision.systems.operations import OPERATIONS

CANARY = "canary-7f3a91-must-never-be-seen"
LAG_S = 0.4
_SHUTDOWN, _WITHOUT_FLUSH = 0x8004587D, 2
"""EXT4_IOC_SHUTDOWN and EXT4_GOING_FLAGS_NOLOGFLUSH of linux/ext4.h."""


class FakeCloud:
    """Named resources in an fsynced, append-only log that survives SIGKILL."""

    def __init__(self, path: Path) -> None:
        self.path = path
        path.mkdir(exist_ok=True)

    def create(self, name: str, token: str = "") -> str:
        """Create a resource and return its id. A repeated client token returns the original id."""
        permission.check_allowed()
        if token:
            for row in self.log():
                if row["token"] == token:
                    return str(row["id"])
        row = {
            "op": "create",
            "name": name,
            "token": token,
            "id": f"{name}-{len(self.log())}",
            "time": time.time(),
        }
        self._append(row)
        return str(row["id"])

    def delete(self, name: str) -> None:
        permission.check_allowed()
        self._append({"op": "delete", "name": name, "token": "", "id": "", "time": time.time()})

    def find(self, name: str, lag: float = 0.0) -> str | None:
        resource_id = None
        for row in self.log():
            if row["name"] == name and row["time"] + lag <= time.time():
                resource_id = str(row["id"]) if row["op"] == "create" else None
        return resource_id

    def count_creations(self, name: str) -> int:
        return sum(row["op"] == "create" and row["name"] == name for row in self.log())

    def log(self) -> list[dict[str, object]]:
        try:
            return [json.loads(line) for line in (self.path / "log").read_text().splitlines()]
        except FileNotFoundError:
            return []

    def _append(self, row: dict[str, object]) -> None:
        descriptor = os.open(self.path / "log", os.O_WRONLY | os.O_APPEND | os.O_CREAT)
        os.write(descriptor, (json.dumps(row) + "\n").encode())
        os.fsync(descriptor)
        os.close(descriptor)


class _FakeOperation(Operation):
    @property
    def cloud(self) -> FakeCloud:
        return FakeCloud(Path(self.step.settings["world"]))

    def probe(self, context: OperationContext) -> Probe:
        resource_id = self.cloud.find(self.step.id)
        return Found(Result(resource_id=resource_id)) if resource_id else Absent()

    def undo(self, context: OperationContext) -> Result:
        self.cloud.delete(self.step.id)
        return Result()


def register_operation(name: str) -> Callable[[type[Operation]], type[Operation]]:
    """Return a class decorator that registers an operation under `name`."""

    def register(cls: type[Operation]) -> type[Operation]:
        cls.name = name
        OPERATIONS[name] = cls
        return cls

    return register


@register_operation("fake.named")
class NamedOperation(_FakeOperation):
    """Creates a resource without a client token and finds it by name."""

    def perform(self, context: OperationContext) -> Result:
        resource_id = self.cloud.create(self.step.id)
        kill_inside(self.step.id)
        return Result(resource_id=resource_id)


@register_operation("fake.lagging")
class LaggingOperation(_FakeOperation):
    """Creates a resource that probes see only after `LAG_S`."""

    eventually_consistent = True

    def probe(self, context: OperationContext) -> Probe:
        resource_id = self.cloud.find(self.step.id, LAG_S)
        return Found(Result(resource_id=resource_id)) if resource_id else Absent("reads lag")

    def perform(self, context: OperationContext) -> Result:
        resource_id = self.cloud.create(self.step.id)
        kill_inside(self.step.id)
        return Result(resource_id=resource_id)


@register_operation("fake.inside")
class DependentOperation(NamedOperation):
    """Can be probed only once the step it reads from has a result."""

    def probe(self, context: OperationContext) -> Probe:
        context.require_result(self.step.reads[0])
        return super().probe(context)


@register_operation("fake.token")
class TokenOperation(_FakeOperation):
    """Idempotent through its client token. Probes never find the resource."""

    repeatable = True

    def probe(self, context: OperationContext) -> Probe:
        return Absent()

    def perform(self, context: OperationContext) -> Result:
        resource_id = self.cloud.create(self.step.id, context.token)
        kill_inside(self.step.id)
        return Result(resource_id=resource_id)


@register_operation("fake.once")
class IrreversibleOperation(_FakeOperation):
    """Irreversible, but a probe shows whether it ran."""

    def perform(self, context: OperationContext) -> Result:
        resource_id = self.cloud.create(self.step.id)
        kill_inside(self.step.id)
        return Result(resource_id=resource_id)

    def absence_proves_no_effect(self, context: OperationContext) -> bool:
        return self.cloud.count_creations(self.step.id) == 0


@register_operation("fake.blind-once")
class UnobservableOperation(_FakeOperation):
    """Irreversible, and nothing shows whether it happened."""

    def probe(self, context: OperationContext) -> Probe:
        return Absent("nothing shows it")

    def perform(self, context: OperationContext) -> Result:
        resource_id = self.cloud.create(self.step.id)
        kill_inside(self.step.id)
        return Result(resource_id=resource_id)


@register_operation("fake.secret")
class SecretLeakingOperation(_FakeOperation):
    """Stores a secret, then fails once with that secret in the error message."""

    def perform(self, context: OperationContext) -> Result:
        context.secret_store.put("canary", Secret(CANARY), replace=True)
        marker = self.cloud.path / "failed-once"
        if not marker.exists():
            marker.touch()
            raise ValueError(f"cannot parse {CANARY}")
        return Result(resource_id=self.cloud.create(self.step.id))


@register_operation("fake.kept")
class SecretStoringOperation(NamedOperation):
    """Stores a secret, then creates a resource that depends on it."""

    def perform(self, context: OperationContext) -> Result:
        context.secret_store.put("kept", Secret(CANARY))
        return super().perform(context)


@register_operation("fake.caller")
class ConnectedOperation(_FakeOperation):
    """Runs with Talos and Kubernetes credentials in use, as real operations do."""

    def perform(self, context: OperationContext) -> Result:
        authority = context.connections.talos_secrets.kubernetes
        context.secret_store.put(KUBECONFIG, make_kubeconfig(authority), replace=True)
        context.connections.kubernetes.create_tls_context()
        with context.connections.talos("10.0.0.1"):
            resource_id = self.cloud.create(self.step.id)
            kill_inside(self.step.id)
        return Result(resource_id=resource_id)


@register_operation("fake.flaky")
class FlakyOperation(_FakeOperation):
    """Raises a retryable error once in its precondition check and twice in `perform`."""

    def find_unmet_preconditions(self, context: OperationContext) -> tuple[str, ...]:
        marker = self.cloud.path / "asked"
        if not marker.exists():
            marker.touch()
            raise StepFailed("the answer was lost", "retry")
        return ()

    def perform(self, context: OperationContext) -> Result:
        tries = self.cloud.path / "tries"
        count = int(tries.read_text()) + 1 if tries.exists() else 1
        tries.write_text(str(count))
        if count < 3:
            raise StepFailed(f"throttled ({count})", "retry")
        return Result(resource_id=self.cloud.create(self.step.id))


@register_operation("fake.claims")
class VerifyingOperation(_FakeOperation):
    """A verification that passes if the file ``holds`` exists."""

    def perform(self, context: OperationContext) -> Result:
        holds = (self.cloud.path / "holds").exists()
        return Result(passed=holds, message="all claims hold" if holds else "a claim does not hold")


@register_operation("fake.slow")
class BlockingOperation(_FakeOperation):
    """Blocks until the file ``gate`` exists."""

    def perform(self, context: OperationContext) -> Result:
        gate = self.cloud.path / "gate"
        context.wait_until(
            lambda: Found() if gate.exists() else Absent("the gate is shut"), 600.0, "the gate"
        )
        return Result(resource_id=self.cloud.create(self.step.id))


def make_kubeconfig(authority: pki.CertificateAndKey) -> Secret[str]:
    """Return an admin kubeconfig like those that Talos issues."""
    admin = pki.issue(
        authority,
        usage="client",
        organizations=["system:masters"],
        common_name="admin",
        lifetime=pki.ADMIN_LIFETIME,
    )
    cluster = {"server": "https://10.0.0.1:6443", "certificate-authority-data": encode(authority.certificate)}
    user = {"client-certificate-data": encode(admin.certificate), "client-key-data": encode(admin.key)}
    config = {
        "contexts": [{"name": "it", "context": {"cluster": "it", "user": "admin"}}],
        "clusters": [{"name": "it", "cluster": cluster}],
        "users": [{"name": "admin", "user": user}],
    }
    return Secret(json.dumps(config), name="kubeconfig")


def kill_inside(step: str) -> None:
    """Crash, if requested, after the server has committed but before its reply is read."""
    crash_at_boundary("inside-effect", step)


def lose_power(folder: Path) -> None:
    """Simulate power loss by shutting down the folder's ext4 file system without flushing."""
    descriptor = os.open(folder, os.O_RDONLY)
    try:
        fcntl.ioctl(descriptor, _SHUTDOWN, struct.pack("I", _WITHOUT_FLUSH))
    finally:
        os.close(descriptor)


def get_crash_marker(marks: Path, boundary: str, step: str) -> Path:
    """Return the file that records a crash at this boundary and step."""
    return marks / f"{boundary} {step.replace('/', ' ')}"


def crash_at_boundary(name: str, step: str) -> None:
    """Kill or stop this process, once, if the environment names this boundary."""
    crash_point = os.environ.get("MESHLAB_TEST_KILL")
    marker = os.environ.get("MESHLAB_TEST_KILL_MARK")
    if marker and name in os.environ.get("MESHLAB_TEST_KILL_EACH", "").split():  # once for each step
        crash_point = f"{name}:{step}"
        marker = str(get_crash_marker(Path(marker), name, step))
    if crash_point == f"{name}:{step}" and marker and not Path(marker).exists():
        Path(marker).touch()
        if disk := os.environ.get("MESHLAB_TEST_POWER"):
            lose_power(Path(disk))
        # Directed at this thread, which could run on after a SIGSTOP to the whole process.
        signal.raise_signal(int(os.environ.get("MESHLAB_TEST_SIGNAL", "9")))


def make_step(world: Path, name: str, kind: str, *needs: str, **overrides: object) -> Step:
    defaults: dict[str, object] = {
        "id": name,
        "system": "aws",
        "title": f"Make {name}",
        "why": "A test wants it.",
        "operation": f"fake.{kind}",
        "settings": {"world": str(world)},
        "natural_key": f"name {name}",
        "needs": needs,
        "duration": Distribution.constant(1.0),
        "irreversible": kind in ("once", "blind-once"),
    }
    return Step(**{**defaults, **overrides})  # type: ignore[arg-type]


def make_plan(*steps: Step, **overrides: object) -> Plan:
    defaults: dict[str, object] = {
        "name": "a test",
        "purpose": "bring-up",
        "cluster": "hybrid",
        "target": "embedded",
        "mode": "direct",
        "steps": steps,
    }
    return Plan(**{**defaults, **overrides})  # type: ignore[arg-type]


def make_small_plan(world: Path) -> Plan:
    """Return a four-step plan whose middle steps run in parallel."""
    return make_plan(
        make_step(world, "vpc", "named", effects=(Effect("us-east-1", after=State.UP),)),
        make_step(world, "gateway", "lagging", "vpc"),
        make_step(world, "instance", "token", "vpc"),
        make_step(world, "bootstrap", "once", "gateway", "instance"),
    )


def make_fast_target(directory: Path) -> Target:
    timeouts = TargetTimeouts(poll=0.05, read_lag=1.5 * LAG_S, retries=60.0)
    return Target.for_loopback(directory, timeouts=timeouts, aws_endpoint="http://127.0.0.1:1")
