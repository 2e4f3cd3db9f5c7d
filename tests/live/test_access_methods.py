"""Target file validation and access methods, including tunnels through a local SSH server."""

from __future__ import annotations

import json
import os
import socket
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from dataclasses import replace
from pathlib import Path
from typing import Any

import psutil
import pytest

from meshlab.live.access.jump import FORWARDED_PORTS, RETRY_DELAY_S, JumpHostAccess
from meshlab.live.access.public import CACHE_TTL_S, NEGATIVE_CACHE_TTL_S, PublicAccess
from meshlab.live.access.router import AccessRouter
from meshlab.live.errors import NoRouteError
from meshlab.live.target import NoTarget, ReachRule, Target
from meshlab.model import InputError
from meshlab.model.spec import reference
from meshlab.provision.bringup import plan_bringup
from meshlab.provision.plan.builder import CannotPlan, PlanBuilder
from meshlab.provision.plan.plan import Action
from meshlab.provision.systems.aws.reachability import require_reachable_machines
from support.addresses import network, to_loopback_prefix
from support.clock import WAIT_TIMEOUT_S, ManualClock, until
from support.processes import spawn_python
from support.ssh_host import is_listening, start_ssh_host

EMBEDDED = {
    "name": "embedded",
    "real": False,
    "aws_endpoint": "http://127.0.0.1:5000",
    "dial_rules": [{"source": "10.0.0.0/8", "to": "127.0.0.0/8"}],
}


def write_target(folder: Path, **changes: Any) -> Path:
    file = folder / "target.json"
    file.write_text(json.dumps(EMBEDDED | changes))
    return file


def test_target_is_real_by_default(tmp_path: Path) -> None:
    assert not Target.load(write_target(tmp_path)).real
    assert Target.load(write_target(tmp_path, real=True)).real
    file = write_target(tmp_path)
    file.write_text(json.dumps({"name": "prod", "dial_rules": EMBEDDED["dial_rules"]}))
    assert Target.load(file).real


def test_fingerprints_are_validated(tmp_path: Path) -> None:
    fingerprints = {"10.40.0.11": "A" * 43 + "="}
    assert Target.load(write_target(tmp_path, fingerprints=fingerprints)).fingerprints == fingerprints
    for wrong, message in (
        ({"worker-1": "A" * 43 + "="}, "'worker-1' is not an IP"),
        ({"10.40.0.11": "AA:BB"}, r"10\.40\.0\.11 .* SHA-256"),
        (["A"], "`fingerprints` must map"),
    ):
        with pytest.raises(InputError, match=message):
            Target.load(write_target(tmp_path, fingerprints=wrong))


@pytest.mark.parametrize(
    "change",
    [
        {"dial_rules": [{"source": "10.0.0.0/8", "to": "10.0.0.0/8"}]},
        {"dial_rules": [{"source": "10.20.1.0/24", "to": "8.8.8.0/24"}]},
        {"aws_endpoint": ""},
        {"aws_endpoint": "https://ec2.example.com"},
        {"omni_endpoint": "https://you.omni.example.com"},
        {"reach": [{"source": "10.0.0.0/8", "by": "jump", "through": "ops@bastion.example.com:22"}]},
    ],
    ids=str,
)
def test_emulated_target_rejects_remote_hosts(change: dict[str, Any], tmp_path: Path) -> None:
    with pytest.raises(InputError, match="`real` is false"):
        Target.load(write_target(tmp_path, **change))


def test_emulated_target_dials_only_loopback(tmp_path: Path) -> None:
    target = Target.for_loopback(tmp_path)
    assert target.dial("10.20.1.11") == "127.20.1.11"
    for remote in ("192.168.1.4", "omni.example"):
        with pytest.raises(NoTarget, match="outside the embedded"):
            target.dial(remote)


def test_access_method_is_selected_by_network(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(PublicAccess, "_fetch_public_ips", lambda self: {"10.20.1.11": "203.0.113.5"})
    rules = (ReachRule("10.20.0.0/16", "public"), ReachRule("10.40.0.0/24", "private"))
    router = AccessRouter(replace(Target.live(), reach=rules), "hybrid")
    assert router.dial("10.20.1.11") == "203.0.113.5"
    assert router.dial("10.20.2.11") == "10.20.2.11"  # no public address yet
    assert router.dial("10.40.0.11") == "10.40.0.11"
    router.close()
    with pytest.raises(NoRouteError, match="were closed"):
        router.dial("10.40.0.11")


def test_missing_public_address_is_cached(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    answers = [{"10.20.1.11": "203.0.113.5"}, {"10.20.1.11": "203.0.113.5", "10.20.2.11": "203.0.113.6"}]
    monkeypatch.setattr(PublicAccess, "_fetch_public_ips", lambda self: answers.pop(0))
    clock = ManualClock()
    access = PublicAccess(ReachRule("10.20.0.0/16", "public"), Target.live(), "hybrid", clock.now)
    assert [access.address("10.20.2.11") for _ in range(3)] == ["10.20.2.11"] * 3
    clock.sleep(NEGATIVE_CACHE_TTL_S + 1)
    assert access.address("10.20.1.11") == "203.0.113.5" and len(answers) == 1
    assert access.address("10.20.2.11") == "203.0.113.6"
    clock.sleep(CACHE_TTL_S - 1)
    assert access.address("10.20.2.11") == "203.0.113.6"


@pytest.mark.parametrize(
    "rule",
    [
        {"source": "10.0.0.0/8", "by": "pigeon"},
        {"source": "10.0.0.0/8", "by": "jump"},
        {"source": "10.0.0.0/8", "by": "public", "through": "a@b"},
        {"source": "10.0.0.0/8", "by": "jump", "through": "-oProxyCommand=date"},
        {"source": "ten", "by": "private"},
        {"by": "private"},
    ],
    ids=str,
)
def test_invalid_reach_rule_is_rejected(rule: dict[str, str], tmp_path: Path) -> None:
    with pytest.raises(InputError, match="not a target file"):
        Target.load(write_target(tmp_path, reach=[rule]))


def test_plan_with_unreachable_machines_is_rejected() -> None:
    """Without this check, the run would create the instances and then time out after 15 minutes."""
    cluster = reference()
    plan = plan_bringup(cluster, Target.live(), compare_live=False)
    empty = replace(plan, actions={"aws/vpc": Action.CREATE})
    with pytest.raises(CannotPlan, match=r"3 machines on AWS .* unreachable"):
        require_reachable_machines(PlanBuilder(cluster, Target.live()), empty)
    for by in ("private", "public"):
        target = replace(Target.live(), reach=(ReachRule("10.20.0.0/16", by),))
        if by == "private":
            require_reachable_machines(PlanBuilder(cluster, target), empty)
            continue
        with pytest.raises(CannotPlan, match="add your public IP"):
            require_reachable_machines(PlanBuilder(cluster, target), empty)


# -- through an SSH host


@pytest.fixture
def bastion(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[str]:
    with start_ssh_host(tmp_path, monkeypatch) as host:
        yield host


@contextmanager
def serve_port_numbers(address: str) -> Iterator[None]:
    """Emulate a machine whose ports each respond with their port number."""

    def answer(listener: socket.socket) -> None:
        while True:
            try:
                caller, _ = listener.accept()
            except OSError:
                return
            with caller:
                caller.sendall(str(listener.getsockname()[1]).encode())

    listeners = [socket.create_server((address, port)) for port in FORWARDED_PORTS]
    threads = [threading.Thread(target=answer, args=(listener,), daemon=True) for listener in listeners]
    for thread in threads:
        thread.start()
    try:
        yield
    finally:
        for listener in listeners:
            listener.shutdown(socket.SHUT_RDWR)
            listener.close()
        for thread in threads:
            thread.join(WAIT_TIMEOUT_S)


def test_jump_host_forwards_all_ports(bastion: str, tmp_path: Path) -> None:
    machine = f"{network(9)}.1.11"
    remote_address = f"{to_loopback_prefix(network(9))}.1.11"
    access = JumpHostAccess(ReachRule("10.0.0.0/8", "jump", bastion), Target.for_loopback(tmp_path), "hybrid")
    with serve_port_numbers(remote_address), closing(access):
        local_address = access.address(machine)
        assert local_address != remote_address and access.address(machine) == local_address
        for port in FORWARDED_PORTS:
            with socket.create_connection((local_address, port), WAIT_TIMEOUT_S) as caller:
                assert caller.makefile().read() == str(port)
    assert not is_listening(local_address, FORWARDED_PORTS[0])


def test_killed_runner_leaves_no_ssh_process(bastion: str, tmp_path: Path) -> None:
    code = f"""
from pathlib import Path
from meshlab.live.access.jump import JumpHostAccess
from meshlab.live.target import ReachRule, Target
target = Target.for_loopback(Path({str(tmp_path)!r}))
access = JumpHostAccess(ReachRule("10.0.0.0/8", "jump", {bastion!r}), target, "hybrid")
print(access.address("{network(9)}.1.12"), flush=True)
input()
"""
    with spawn_python(code) as runner:
        assert runner.stdout
        local_address = runner.stdout.readline().strip()
        assert is_listening(local_address, FORWARDED_PORTS[0])
        runner.kill()
        until(lambda: not is_listening(local_address, FORWARDED_PORTS[0]), "the tunnel to close")


def test_ssh_login_error_is_reported(bastion: str, tmp_path: Path) -> None:
    (tmp_path / "user.pub").write_text("")
    access = JumpHostAccess(ReachRule("10.0.0.0/8", "jump", bastion), Target.for_loopback(tmp_path), "hybrid")
    with closing(access), pytest.raises(NoRouteError, match="Permission denied"):
        access.address(f"{network(9)}.1.11")


def install_fake_ssh(script: str, folder: Path, monkeypatch: pytest.MonkeyPatch) -> Callable[[], list[str]]:
    """Put a fake `ssh` on PATH. Return a function that lists the PIDs of its invocations."""
    tries = folder / "tries"
    tries.touch()
    (folder / "ssh").write_text(f"#!/bin/sh\necho $$ >> {tries}\n{script}\n")
    (folder / "ssh").chmod(0o755)
    monkeypatch.setenv("PATH", f"{folder}:{os.environ['PATH']}")
    return lambda: tries.read_text().split()


def test_jump_host_failure_is_cached(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    read_pids = install_fake_ssh("echo Connection timed out >&2; exit 255", tmp_path, monkeypatch)
    clock = ManualClock()
    rule = ReachRule("10.0.0.0/8", "jump", "bastion")
    with closing(JumpHostAccess(rule, Target.for_loopback(tmp_path), "hybrid", clock.now)) as access:
        for number in (11, 12, 13, 11):
            with pytest.raises(NoRouteError, match="jump host bastion: Connection timed out"):
                access.address(f"{network(9)}.1.{number}")
        assert len(read_pids()) == 1
        clock.sleep(RETRY_DELAY_S + 1)
        with pytest.raises(NoRouteError):
            access.address(f"{network(9)}.1.11")
        assert len(read_pids()) == 2


def test_close_interrupts_pending_tunnel(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The clock is frozen, so only `close` can end the wait."""
    read_pids = install_fake_ssh("exec sleep 1000", tmp_path, monkeypatch)
    rule = ReachRule("10.0.0.0/8", "jump", "bastion")
    access = JumpHostAccess(rule, Target.for_loopback(tmp_path), "hybrid", ManualClock().now)
    with ThreadPoolExecutor(1) as pool, closing(access):
        future = pool.submit(access.address, f"{network(9)}.1.11")
        until(read_pids, "the first try")
        access.close()
        assert isinstance(future.exception(WAIT_TIMEOUT_S), NoRouteError)
    with pytest.raises(NoRouteError, match="was closed"):
        access.address(f"{network(9)}.1.12")
    assert len(read_pids()) == 1 and not psutil.pid_exists(int(read_pids()[0]))
