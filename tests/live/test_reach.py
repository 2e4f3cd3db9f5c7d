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

from meshlab.live.access.jump import AGAIN_S, PORTS, Jump
from meshlab.live.access.public import ABSENT_S, FRESH_S, Public
from meshlab.live.access.ways import Ways
from meshlab.live.errors import NoWay
from meshlab.live.target import NoTarget, ReachRule, Target
from meshlab.model import InputError
from meshlab.model.spec import reference
from meshlab.provision.bringup import plan_bringup
from meshlab.provision.plan.draft import CannotPlan, Draft
from meshlab.provision.plan.plan import Action
from meshlab.provision.systems.aws.reaching import insist_on_a_way
from support.addresses import dialled, network
from support.clock import PATIENCE_S, HandClock, until
from support.processes import running
from support.ssh_host import listens, ssh_host

EMBEDDED = {
    "name": "embedded",
    "real": False,
    "aws_endpoint": "http://127.0.0.1:5000",
    "dial_rules": [{"source": "10.0.0.0/8", "to": "127.0.0.0/8"}],
}


def written(folder: Path, **changes: Any) -> Path:
    file = folder / "target.json"
    file.write_text(json.dumps(EMBEDDED | changes))
    return file


def test_a_target_is_real_unless_it_says_otherwise(tmp_path: Path) -> None:
    assert not Target.load(written(tmp_path)).real
    assert Target.load(written(tmp_path, real=True)).real
    file = written(tmp_path)
    file.write_text(json.dumps({"name": "prod", "dial_rules": EMBEDDED["dial_rules"]}))
    assert Target.load(file).real


def test_a_fingerprint_is_one_and_belongs_to_an_address(tmp_path: Path) -> None:
    fingerprints = {"10.40.0.11": "A" * 43 + "="}
    assert Target.load(written(tmp_path, fingerprints=fingerprints)).fingerprints == fingerprints
    for wrong, message in (
        ({"worker-1": "A" * 43 + "="}, "'worker-1' is not an IP"),
        ({"10.40.0.11": "AA:BB"}, r"10\.40\.0\.11 .* SHA-256"),
        (["A"], "`fingerprints` must map"),
    ):
        with pytest.raises(InputError, match=message):
            Target.load(written(tmp_path, fingerprints=wrong))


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
def test_what_is_not_on_this_machine_is_never_called_embedded(change: dict[str, Any], tmp_path: Path) -> None:
    with pytest.raises(InputError, match="`real` is false"):
        Target.load(written(tmp_path, **change))


def test_the_embedded_cluster_never_leads_beyond_this_machine(tmp_path: Path) -> None:
    target = Target.for_loopback(tmp_path)
    assert target.dial("10.20.1.11") == "127.20.1.11"
    for remote in ("192.168.1.4", "omni.example"):
        with pytest.raises(NoTarget, match="outside the embedded"):
            target.dial(remote)


def test_each_network_is_reached_its_own_way(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Public, "_listed", lambda self: {"10.20.1.11": "203.0.113.5"})
    rules = (ReachRule("10.20.0.0/16", "public"), ReachRule("10.40.0.0/24", "private"))
    router = Ways(replace(Target.live(), reach=rules), "hybrid")
    assert router.dial("10.20.1.11") == "203.0.113.5"
    assert router.dial("10.20.2.11") == "10.20.2.11"  # no public address yet
    assert router.dial("10.40.0.11") == "10.40.0.11"
    router.close()
    with pytest.raises(NoWay, match="were closed"):
        router.dial("10.40.0.11")


def test_aws_is_not_asked_at_each_dial_for_a_machine_without_a_public_address(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    answers = [{"10.20.1.11": "203.0.113.5"}, {"10.20.1.11": "203.0.113.5", "10.20.2.11": "203.0.113.6"}]
    monkeypatch.setattr(Public, "_listed", lambda self: answers.pop(0))
    clock = HandClock()
    access = Public(ReachRule("10.20.0.0/16", "public"), Target.live(), "hybrid", clock.now)
    assert [access.address("10.20.2.11") for _ in range(3)] == ["10.20.2.11"] * 3
    clock.sleep(ABSENT_S + 1)
    assert access.address("10.20.1.11") == "203.0.113.5" and len(answers) == 1
    assert access.address("10.20.2.11") == "203.0.113.6"
    clock.sleep(FRESH_S - 1)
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
def test_nonsense_about_the_way_is_refused(rule: dict[str, str], tmp_path: Path) -> None:
    with pytest.raises(InputError, match="not a target file"):
        Target.load(written(tmp_path, reach=[rule]))


def test_a_plan_whose_machines_nobody_would_reach_is_refused() -> None:
    """Without this check, the run would create the instances and then time out after 15 minutes."""
    cluster = reference()
    plan = plan_bringup(cluster, Target.live(), looked=False)
    empty = replace(plan, actions={"aws/vpc": Action.CREATE})
    with pytest.raises(CannotPlan, match=r"3 machines on AWS .* unreachable"):
        insist_on_a_way(Draft(cluster, Target.live()), empty)
    for by in ("private", "public"):
        target = replace(Target.live(), reach=(ReachRule("10.20.0.0/16", by),))
        if by == "private":
            insist_on_a_way(Draft(cluster, target), empty)
            continue
        with pytest.raises(CannotPlan, match="add your public IP"):
            insist_on_a_way(Draft(cluster, target), empty)


# -- through an SSH host


@pytest.fixture
def bastion(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[str]:
    with ssh_host(tmp_path, monkeypatch) as host:
        yield host


@contextmanager
def answering(address: str) -> Iterator[None]:
    """Emulate a machine whose ports each respond with their port number."""

    def answer(door: socket.socket) -> None:
        while True:
            try:
                caller, _ = door.accept()
            except OSError:
                return
            with caller:
                caller.sendall(str(door.getsockname()[1]).encode())

    listeners = [socket.create_server((address, port)) for port in PORTS]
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
            thread.join(PATIENCE_S)


def test_a_machine_is_reached_through_an_ssh_host(bastion: str, tmp_path: Path) -> None:
    machine = f"{network(9)}.1.11"
    remote_address = f"{dialled(network(9))}.1.11"
    access = Jump(ReachRule("10.0.0.0/8", "jump", bastion), Target.for_loopback(tmp_path), "hybrid")
    with answering(remote_address), closing(access):
        local_address = access.address(machine)
        assert local_address != remote_address and access.address(machine) == local_address
        for port in PORTS:
            with socket.create_connection((local_address, port), PATIENCE_S) as caller:
                assert caller.makefile().read() == str(port)
    assert not listens(local_address, PORTS[0])


def test_a_killed_process_leaves_no_way_behind(bastion: str, tmp_path: Path) -> None:
    code = f"""
from pathlib import Path
from meshlab.live.access.jump import Jump
from meshlab.live.target import ReachRule, Target
target = Target.for_loopback(Path({str(tmp_path)!r}))
way = Jump(ReachRule("10.0.0.0/8", "jump", {bastion!r}), target, "hybrid")
print(way.address("{network(9)}.1.12"), flush=True)
input()
"""
    with running(code) as runner:
        assert runner.stdout
        local_address = runner.stdout.readline().strip()
        assert listens(local_address, PORTS[0])
        runner.kill()
        until(lambda: not listens(local_address, PORTS[0]), "the end of the way")


def test_an_ssh_host_that_does_not_let_us_in_is_told_in_its_words(bastion: str, tmp_path: Path) -> None:
    (tmp_path / "user.pub").write_text("")
    access = Jump(ReachRule("10.0.0.0/8", "jump", bastion), Target.for_loopback(tmp_path), "hybrid")
    with closing(access), pytest.raises(NoWay, match="Permission denied"):
        access.address(f"{network(9)}.1.11")


def ssh_that(does: str, folder: Path, monkeypatch: pytest.MonkeyPatch) -> Callable[[], list[str]]:
    """Put a fake `ssh` on PATH. Return a function that lists the PIDs of its invocations."""
    tries = folder / "tries"
    tries.touch()
    (folder / "ssh").write_text(f"#!/bin/sh\necho $$ >> {tries}\n{does}\n")
    (folder / "ssh").chmod(0o755)
    monkeypatch.setenv("PATH", f"{folder}:{os.environ['PATH']}")
    return lambda: tries.read_text().split()


def test_a_host_that_is_silent_is_waited_for_once_and_not_for_each_machine(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    read_pids = ssh_that("echo Connection timed out >&2; exit 255", tmp_path, monkeypatch)
    clock = HandClock()
    rule = ReachRule("10.0.0.0/8", "jump", "bastion")
    with closing(Jump(rule, Target.for_loopback(tmp_path), "hybrid", clock.now)) as access:
        for number in (11, 12, 13, 11):
            with pytest.raises(NoWay, match="jump host bastion: Connection timed out"):
                access.address(f"{network(9)}.1.{number}")
        assert len(read_pids()) == 1
        clock.sleep(AGAIN_S + 1)
        with pytest.raises(NoWay):
            access.address(f"{network(9)}.1.11")
        assert len(read_pids()) == 2


def test_who_closes_the_way_does_not_wait_for_a_silent_host(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The clock is frozen, so only `close` can end the wait."""
    read_pids = ssh_that("exec sleep 1000", tmp_path, monkeypatch)
    rule = ReachRule("10.0.0.0/8", "jump", "bastion")
    access = Jump(rule, Target.for_loopback(tmp_path), "hybrid", HandClock().now)
    with ThreadPoolExecutor(1) as pool, closing(access):
        future = pool.submit(access.address, f"{network(9)}.1.11")
        until(read_pids, "the first try")
        access.close()
        assert isinstance(future.exception(PATIENCE_S), NoWay)
    with pytest.raises(NoWay, match="was closed"):
        access.address(f"{network(9)}.1.12")
    assert len(read_pids()) == 1 and not psutil.pid_exists(int(read_pids()[0]))
