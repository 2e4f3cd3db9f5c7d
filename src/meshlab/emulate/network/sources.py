"""Identify the user and process behind a local TCP connection, for access control and traffic attribution."""

import errno
import functools
import os
import platform
import socket
import struct
import sys
from collections.abc import Iterable
from pathlib import Path
from typing import NamedTuple

Address = tuple[str, int]


class OwnerLookupUnavailable(Exception):
    """The operating system does not report who owns a connection."""


def find_client_uid(client: Address, server: Address) -> int | None:
    """Return the UID that owns the client socket, or None if it has been closed.

    Raises
    ------
    OwnerLookupUnavailable
        The operating system does not report it.
    """
    if platform.system() != "Linux":
        raise OwnerLookupUnavailable
    try:
        info = _find_client_socket(client, server)
    except OSError:
        raise OwnerLookupUnavailable from None
    # The kernel reports UID 0 for an orphaned socket, which must not be mistaken for root.
    return None if info is None or info.inode == 0 else info.user


@functools.cache
def can_identify_users() -> bool:
    """Return whether the operating system reports connection owners, by probing a test connection."""
    try:
        with (
            socket.create_server(("127.0.0.1", 0)) as server,
            socket.create_connection(server.getsockname()) as client,
        ):
            return find_client_uid(client.getsockname(), server.getsockname()) == os.geteuid()
    except OwnerLookupUnavailable, OSError:
        return False


def opened_by_this_user(client: Address, server: Address) -> bool:
    """Return whether the current user opened a connection. Always True on systems that cannot report this."""
    try:
        return find_client_uid(client, server) == os.geteuid()
    except OwnerLookupUnavailable:
        return not can_identify_users()


def find_client_pid(client: Address, server: Address, candidates: Iterable[int]) -> int | None:
    """Return the PID among ``candidates`` that owns the client socket, or None."""
    pids = list(candidates)
    if not pids:
        return None
    if platform.system() == "Linux":
        return _find_pid_by_inode(client, server, pids)
    return _find_pid_by_psutil(client, server, pids)


def _find_pid_by_inode(client: Address, server: Address, pids: list[int]) -> int | None:
    info = _find_client_socket(client, server)
    if info is None:
        return None
    expected = f"socket:[{info.inode}]"
    for pid in pids:
        try:
            with os.scandir(f"/proc/{pid}/fd") as entries:
                for entry in entries:
                    if _read_link(entry.path) == expected:
                        return pid
        except OSError:
            continue
    return None


def _read_link(path: str) -> str:
    try:
        return os.readlink(path)  # noqa: PTH115 (hot path)
    except OSError:
        return ""


class _SocketInfo(NamedTuple):
    """The owner and inode of a socket."""

    user: int
    inode: int


def _find_client_socket(client: Address, server: Address) -> _SocketInfo | None:
    """Look up the client socket with sock_diag, falling back to /proc/net/tcp."""
    try:
        return _query_sock_diag(client, server)
    except OSError, AttributeError, struct.error:
        return _scan_proc_net_tcp(client, server)


_SOCK_DIAG_BY_FAMILY = 20
_NLMSG_ERROR = 2
_NETLINK_SOCK_DIAG = 4
_ANY_STATE = 0xFFFFFFFF
_NO_COOKIE = 0xFFFFFFFF
_TCP_LISTEN = 10


def _query_sock_diag(client: Address, server: Address) -> _SocketInfo | None:
    """Look up a socket with sock_diag(7). Scanning /proc/net/tcp takes 10-60 ms with 3,000 sockets.

    The request is a netlink header followed by inet_diag_req_v2. The last two fields of the reply,
    inet_diag_msg, are the UID and inode.
    """
    if sys.platform != "linux":
        raise OwnerLookupUnavailable
    socket_id = struct.pack("!HH", client[1], server[1])
    socket_id += socket.inet_aton(client[0]).ljust(16, b"\0") + socket.inet_aton(server[0]).ljust(16, b"\0")
    body = struct.pack("=BBBBI", socket.AF_INET, socket.IPPROTO_TCP, 0, 0, _ANY_STATE)
    body += socket_id + struct.pack("=III", 0, _NO_COOKIE, _NO_COOKIE)
    # The netlink header has 16 bytes, with the message type at offset 4. Flag 1 is NLM_F_REQUEST.
    header = struct.pack("=IHHII", 16 + len(body), _SOCK_DIAG_BY_FAMILY, 1, 0, 0)
    with socket.socket(socket.AF_NETLINK, socket.SOCK_DGRAM, _NETLINK_SOCK_DIAG) as kernel:
        kernel.settimeout(1.0)
        kernel.send(header + body)
        reply = kernel.recv(4096)
    if struct.unpack_from("=H", reply, 4)[0] == _NLMSG_ERROR:
        if struct.unpack_from("=i", reply, 16)[0] == -errno.ENOENT:
            return None
        raise OSError("sock_diag refused")
    if reply[16 + 1] == _TCP_LISTEN:  # The kernel matched a listener at the client's former address.
        return None
    # inet_diag_msg follows the header. It has the TCP state at offset 1, and the UID and inode at 64.
    return _SocketInfo(*struct.unpack_from("=II", reply, 16 + 64))


def _scan_proc_net_tcp(client: Address, server: Address) -> _SocketInfo | None:
    """Look up a socket in /proc/net/tcp, which shows addresses as little-endian hex."""
    expected = f" {_format_proc_address(client)} {_format_proc_address(server)} "
    with Path("/proc/net/tcp").open(encoding="ascii") as table:
        for line in table:
            if expected in line:
                columns = line.split()
                return _SocketInfo(int(columns[7]), int(columns[9]))
    return None


def _format_proc_address(address: Address) -> str:
    packed = struct.unpack("=I", socket.inet_aton(address[0]))[0]
    return f"{packed:08X}:{address[1]:04X}"


def _find_pid_by_psutil(client: Address, server: Address, pids: list[int]) -> int | None:
    import psutil

    for pid in pids:
        try:
            for connection in psutil.Process(pid).net_connections(kind="tcp4"):
                if tuple(connection.laddr) == client and tuple(connection.raddr) == server:
                    return pid
        except psutil.Error:
            continue
    return None
