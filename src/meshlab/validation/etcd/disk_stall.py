"""Run a program whose fsync calls can be blocked on demand, to emulate a stalled disk without root.

    python disk_stall.py PROGRAM ARGUMENT...

This process intercepts fsync and fdatasync through seccomp user notification (Linux 5.5 or later). It resumes
them immediately, except between SIGUSR1 and SIGUSR2. Other system calls are unaffected.
"""

from __future__ import annotations

import array
import ctypes
import os
import platform
import select
import signal
import socket
import struct
import sys

SYSTEM_CALLS = {"x86_64": (0xC000003E, 317, 74, 75), "aarch64": (0xC00000B7, 277, 82, 83)}
"""By architecture: AUDIT_ARCH, and the system call numbers of seccomp, fsync and fdatasync."""
_ALLOW = 0x7FFF0000
_NOTIFY = 0x7FC00000
_RECEIVE = 0xC0502100
_SEND = 0xC0182101
_DIE_WITH_PARENT = 1
_NO_NEW_PRIVILEGES = 38
_SET_FILTER = 1
_NEW_LISTENER = 1 << 3
_CONTINUE = 1
_NOTICE_BYTES = 80
_LOAD = 0x20
_EQUAL = 0x15
_RETURN = 0x06


def possible() -> bool:
    """Return whether this kernel version and architecture support the filter."""
    if not sys.platform.startswith("linux") or platform.machine() not in SYSTEM_CALLS:
        return False
    numbers = platform.release().split("-")[0].split(".")[:2]
    return tuple(int(n) for n in numbers) >= (5, 5)


def command(program: list[str]) -> list[str]:
    """Return the command line that runs `program` under this wrapper."""
    return [sys.executable, __file__, *program]


def _filter() -> ctypes.Array[ctypes.c_char]:
    """Build the BPF program that intercepts fsync and fdatasync and allows everything else."""
    architecture, _, fsync, fdatasync = SYSTEM_CALLS[platform.machine()]
    steps = [
        (_LOAD, 0, 0, 4),  # seccomp_data.arch
        (_EQUAL, 0, 3, architecture),
        (_LOAD, 0, 0, 0),  # seccomp_data.nr
        (_EQUAL, 2, 0, fsync),
        (_EQUAL, 1, 0, fdatasync),
        (_RETURN, 0, 0, _ALLOW),
        (_RETURN, 0, 0, _NOTIFY),
    ]
    return ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *step) for step in steps))


def _listener() -> int:
    """Install the filter for this process and its children. Return the notification file descriptor."""
    libc = ctypes.CDLL(None, use_errno=True)
    code = _filter()
    program = struct.pack("HL", (len(code) - 1) // 8, ctypes.addressof(code))
    buffer = ctypes.create_string_buffer(program)
    libc.prctl(_NO_NEW_PRIVILEGES, 1, 0, 0, 0)
    number = SYSTEM_CALLS[platform.machine()][1]
    descriptor = int(libc.syscall(number, _SET_FILTER, _NEW_LISTENER, ctypes.byref(buffer)))
    if descriptor < 0:
        error = ctypes.get_errno()
        sys.exit(f"disk_stall: seccomp user notification is unavailable: {os.strerror(error)}")
    return descriptor


def _become(program: list[str], sender: socket.socket, parent: int) -> None:
    """Send the notification descriptor to the parent, then exec the program. It is killed if the parent dies."""
    ctypes.CDLL(None).prctl(_DIE_WITH_PARENT, int(signal.SIGKILL), 0, 0, 0)
    if os.getppid() != parent:
        os._exit(127)
    descriptor = _listener()
    sender.sendmsg([b"x"], [(socket.SOL_SOCKET, socket.SCM_RIGHTS, array.array("i", [descriptor]))])
    os.close(descriptor)
    sender.close()
    os.execv(program[0], program)


class _Disk:
    """Resumes intercepted calls, or blocks them while the disk is stalled."""

    def __init__(self, listener: int) -> None:
        self.listener = listener
        self.stalled = False
        self.held: list[int] = []
        self._libc = ctypes.CDLL(None, use_errno=True)

    def stall(self, *_: object) -> None:
        self.stalled = True

    def release(self, *_: object) -> None:
        self.stalled = False
        blocked, self.held = self.held, []
        for call in blocked:
            self._go_on(call)

    def take(self) -> None:
        """Receive one intercepted call. Its caller may already have exited."""
        notice = ctypes.create_string_buffer(_NOTICE_BYTES)
        if self._libc.ioctl(self.listener, ctypes.c_ulong(_RECEIVE), notice) != 0:
            return
        (call,) = struct.unpack_from("Q", notice)
        if self.stalled:
            self.held.append(call)
        else:
            self._go_on(call)

    def _go_on(self, call: int) -> None:
        response = ctypes.create_string_buffer(struct.pack("QqiI", call, 0, 0, _CONTINUE))
        self._libc.ioctl(self.listener, ctypes.c_ulong(_SEND), response)


def main() -> None:
    """Run the program given in the arguments and exit with its status."""
    receiver, sender = socket.socketpair()
    parent = os.getpid()
    child = os.fork()
    if child == 0:
        receiver.close()
        _become(sys.argv[1:], sender, parent)
    sender.close()
    _, ancillary_data, _, _ = receiver.recvmsg(1, socket.CMSG_SPACE(4))
    if not ancillary_data:
        sys.exit(os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]))
    disk = _Disk(struct.unpack("i", ancillary_data[0][2][:4])[0])
    signal.signal(signal.SIGUSR1, disk.stall)
    signal.signal(signal.SIGUSR2, disk.release)
    poll = select.poll()
    poll.register(disk.listener, select.POLLIN)
    while True:
        events = poll.poll()
        if any(event & select.POLLIN for _, event in events):
            disk.take()
        elif events:  # POLLHUP: the program has exited.
            break
    sys.exit(os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]))


if __name__ == "__main__":
    main()
