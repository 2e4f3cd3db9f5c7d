"""Other users of the host cannot access the emulator's ports, sockets or credentials."""

from __future__ import annotations

import asyncio
import contextlib
import os
import socket
import stat
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import psutil
import pytest

from meshlab.emulate import lifecycle
from meshlab.emulate.network import sources
from meshlab.emulate.network.sockets import Listener, create_listening_socket
from meshlab.emulate.network.sources import can_identify_users, find_client_uid, opened_by_this_user
from meshlab.emulate.network.unix_proxy import UnixSocketProxy
from meshlab.live.aws.errors import AwsError, ErrorKind
from meshlab.live.aws.session import AwsSession
from meshlab.live.target import Target
from meshlab.model import MeshlabError
from support.addresses import network, to_loopback_prefix
from support.another_user import NOBODY, connect_as_nobody, needs_root, run_as_nobody

RACKS = network(9)
SPEC = f"""
meshlab: v1
name: tiny
sites: [{{name: dc, network: {RACKS}.0.0/24}}]
machines:
  - {{name: rack-1, role: worker, site: dc, address: {RACKS}.0.11}}
"""


@pytest.fixture(scope="module")
def emulator_state_dir(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    folder = tmp_path_factory.mktemp("world")
    (folder / "tiny.yaml").write_text(SPEC)
    lifecycle.up(folder / "tiny.yaml", state=folder / "state")
    yield folder / "state"
    lifecycle.down(folder / "state")


def open_socket_pair() -> tuple[socket.socket, socket.socket, socket.socket]:
    server = socket.create_server(("127.0.0.1", 0))
    client = socket.create_connection(server.getsockname())
    return server, client, server.accept()[0]


def test_connection_owner_is_identified() -> None:
    server, client, accepted = open_socket_pair()
    with server, client, accepted:
        assert find_client_uid(client.getsockname(), server.getsockname()) == os.geteuid()
        assert can_identify_users()


def test_closed_socket_has_no_owner() -> None:
    """The kernel reports UID 0 for an orphaned socket. A client that closes early must not count as root."""
    server, client, accepted = open_socket_pair()
    with server, accepted:
        name = client.getsockname()
        client.close()
        assert find_client_uid(name, server.getsockname()) is None
        assert not opened_by_this_user(name, server.getsockname())


def test_sock_diag_matches_proc_net_tcp() -> None:
    server, client, accepted = open_socket_pair()
    with server, client, accepted:
        addresses: tuple[Any, Any] = client.getsockname(), server.getsockname()
        assert sources._query_sock_diag(*addresses) == sources._scan_proc_net_tcp(*addresses)


def test_failed_owner_lookup_rejects_caller(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    def fail_lookup(*addresses: Any) -> Any:
        raise OSError("no answer from the kernel")

    assert can_identify_users()
    server, client, accepted = open_socket_pair()
    with server, client, accepted:
        monkeypatch.setattr(sources, "_find_client_socket", fail_lookup)
        assert not opened_by_this_user(client.getsockname(), server.getsockname())


def test_unsupported_platform_accepts_all_users(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """This applies to macOS, where `emulate up` prints a warning."""
    monkeypatch.setattr(sources.platform, "system", lambda: "Darwin")
    can_identify_users.cache_clear()
    server, client, accepted = open_socket_pair()
    with server, client, accepted:
        can_identify = can_identify_users()
        served = opened_by_this_user(client.getsockname(), server.getsockname())
    can_identify_users.cache_clear()
    assert (can_identify, served) == (False, True)


@needs_root
def test_listener_resets_other_users() -> None:
    async def main() -> tuple[str, bytes, int]:
        served = 0

        async def serve(accepted: socket.socket, peer: tuple[str, int]) -> None:
            nonlocal served
            served += 1
            await asyncio.get_running_loop().sock_sendall(accepted, b"hello")

        listener = Listener("127.0.0.1", 0, serve)
        refused = await asyncio.to_thread(connect_as_nobody, "127.0.0.1", listener.port)
        reader, writer = await asyncio.open_connection("127.0.0.1", listener.port)
        response = await reader.read()
        writer.close()
        await writer.wait_closed()
        await listener.shut_down()
        return refused, response, served

    assert asyncio.run(main()) == ("ConnectionResetError", b"hello", 1)


@needs_root
def test_rejected_connections_do_not_block_backlog() -> None:
    server = create_listening_socket("127.0.0.1", 0)
    port = server.getsockname()[1]
    with server:
        code = f"them = [socket.create_connection(('127.0.0.1', {port})) for _ in range(3)]\nprint(len(them))"
        assert run_as_nobody(code).strip() == "3"
        with socket.create_connection(("127.0.0.1", port)) as client:
            accepted, peer = server.accept()
            with accepted:
                assert peer == client.getsockname()


def test_proxy_passes_identity_and_cleans_up() -> None:
    async def main() -> None:
        seen: list[object] = []

        async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            seen.append(proxy.get_identity(writer.get_extra_info("peername")))
            writer.write(await reader.read(4))
            writer.close()
            await writer.wait_closed()

        async def admit(reader: asyncio.StreamReader, writer: asyncio.StreamWriter, address: str) -> str:
            return f"the caller from {address}"

        proxy = UnixSocketProxy(admit=admit)
        folder = proxy.server.parent
        server = await asyncio.start_unix_server(serve, proxy.server)
        port = proxy.start("127.0.0.1", 0)
        reader, writer = await asyncio.open_connection("127.0.0.1", port)
        writer.write(b"ping")
        assert await reader.read() == b"ping"
        writer.close()
        await writer.wait_closed()
        assert seen == ["the caller from 127.0.0.1"]
        assert [path.name for path in folder.iterdir()] == ["server"]
        assert stat.S_IMODE(folder.stat().st_mode) == 0o700
        server.close()
        await server.wait_closed()
        await proxy.stop()
        assert not folder.exists()

    asyncio.run(main())


def test_rejected_caller_does_not_reach_server() -> None:
    async def main() -> None:
        async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            raise AssertionError("reached")

        async def admit(reader: asyncio.StreamReader, writer: asyncio.StreamWriter, address: str) -> None:
            return None

        proxy = UnixSocketProxy(admit=admit)
        server = await asyncio.start_unix_server(serve, proxy.server)
        reader, writer = await asyncio.open_connection("127.0.0.1", proxy.start("127.0.0.1", 0))
        with contextlib.suppress(ConnectionResetError):
            assert await reader.read() == b""
        writer.close()
        server.close()
        await server.wait_closed()
        await proxy.stop()

    asyncio.run(main())


def list_listen_addresses(pid: int) -> list[tuple[str, int]]:
    connections = psutil.Process(pid).net_connections("inet")
    return sorted({(c.laddr.ip, c.laddr.port) for c in connections if c.status == psutil.CONN_LISTEN})


@needs_root
def test_every_port_rejects_other_users(emulator_state_dir: Path) -> None:
    pid = lifecycle.supervisor_pid(emulator_state_dir)
    assert pid is not None
    addresses = list_listen_addresses(pid)
    assert (f"{to_loopback_prefix(RACKS)}.0.11", 50000) in addresses
    assert len(addresses) >= 4  # AWS, Omni, the control API, and the Talos API with its internal proxy
    outcomes = {address: connect_as_nobody(*address) for address in addresses}
    assert set(outcomes.values()) == {"ConnectionResetError"}, outcomes


def test_children_open_no_tcp_ports_before_bringup(emulator_state_dir: Path) -> None:
    """moto uses a Unix socket. etcd and the other servers start only during bring-up."""
    pid = lifecycle.supervisor_pid(emulator_state_dir)
    assert pid is not None
    children = psutil.Process(pid).children(recursive=True)
    assert children
    assert [list_listen_addresses(child.pid) for child in children] == [[]] * len(children)


@needs_root
def test_unix_sockets_reject_other_users(emulator_state_dir: Path) -> None:
    """A socket whose path would be too long is outside the state folder, so the processes name theirs."""
    pid = lifecycle.supervisor_pid(emulator_state_dir)
    assert pid is not None
    supervisor = psutil.Process(pid)
    processes = (supervisor, *supervisor.children(recursive=True))
    sockets = {item.laddr for process in processes for item in process.net_connections("unix") if item.laddr}
    assert "moto" in {Path(path).name for path in sockets}
    code = (
        "for path in sys.argv[1:]:\n"
        "    try:\n"
        "        socket.socket(socket.AF_UNIX).connect(path)\n"
        "        print('reached', path)\n"
        "    except OSError as error:\n"
        "        print(type(error).__name__)\n"
    )
    assert set(run_as_nobody(code, *sockets).split()) == {"PermissionError"}


@needs_root
def test_credential_files_are_private(emulator_state_dir: Path) -> None:
    for name in ("aws-access-key", "control.json", "omni-service-account"):
        path = emulator_state_dir / name
        assert stat.S_IMODE(path.stat().st_mode) == 0o600, name
        assert path.stat().st_uid == os.geteuid() != NOBODY


def test_owner_can_call_aws(emulator_state_dir: Path) -> None:
    session = AwsSession.for_target(Target.embedded(emulator_state_dir))
    assert session.identity().emulated
    session.close()


def test_target_without_access_key_is_denied(emulator_state_dir: Path, tmp_path: Path) -> None:
    """A copy of target.json alone does not grant access."""
    session = AwsSession.for_target(replace(Target.embedded(emulator_state_dir), directory=tmp_path))
    with pytest.raises(AwsError) as caught:
        session.call("ec2", "describe_vpcs")
    session.close()
    assert (caught.value.kind, caught.value.code) == (ErrorKind.DENIED, "AuthFailure")


@needs_root
def test_state_dir_of_another_user_is_rejected(tmp_path: Path) -> None:
    """In a shared location (MESHLAB_STATE=/tmp), another user could create the directory and its marker first."""
    trap = tmp_path / "state"
    trap.mkdir()
    (trap / lifecycle.MARKER_FILE).write_text("")
    os.chown(trap, NOBODY, NOBODY)
    with pytest.raises(MeshlabError, match="not created by"):
        lifecycle.down(trap)
    assert (trap / lifecycle.MARKER_FILE).exists()
