"""Run a program whose fsync calls can be blocked on demand, to emulate a stalled disk without root.

    python disk_stall.py PROGRAM ARGUMENT...

This process intercepts fsync and fdatasync through seccomp user notification (Linux 5.5 or later). It resumes
them immediately, except between SIGUSR1 and SIGUSR2. Other system calls are unaffected.
"""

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
_SECCOMP_RET_ALLOW = 0x7FFF0000
_SECCOMP_RET_USER_NOTIF = 0x7FC00000
_SECCOMP_IOCTL_NOTIF_RECV = 0xC0502100
_SECCOMP_IOCTL_NOTIF_SEND = 0xC0182101
_PR_SET_PDEATHSIG = 1
_PR_SET_NO_NEW_PRIVS = 38
_SECCOMP_SET_MODE_FILTER = 1
_SECCOMP_FILTER_FLAG_NEW_LISTENER = 1 << 3
_SECCOMP_USER_NOTIF_FLAG_CONTINUE = 1
_NOTIFICATION_BYTES = 80
_BPF_LOAD = 0x20
_BPF_JUMP_IF_EQUAL = 0x15
_BPF_RETURN = 0x06


def is_supported() -> bool:
    """Return whether this kernel version and architecture support the filter."""
    if not sys.platform.startswith("linux") or platform.machine() not in SYSTEM_CALLS:
        return False
    numbers = platform.release().split("-")[0].split(".")[:2]
    return tuple(int(n) for n in numbers) >= (5, 5)


def build_command(program: list[str]) -> list[str]:
    """Return the command line that runs `program` under this wrapper."""
    return [sys.executable, __file__, *program]


def _build_filter() -> ctypes.Array[ctypes.c_char]:
    """Build the BPF program that intercepts fsync and fdatasync and allows everything else."""
    architecture, _, fsync, fdatasync = SYSTEM_CALLS[platform.machine()]
    # Each instruction is (opcode, instructions to skip if true, to skip if false, operand).
    instructions = [
        (_BPF_LOAD, 0, 0, 4),  # seccomp_data.arch
        (_BPF_JUMP_IF_EQUAL, 0, 3, architecture),
        (_BPF_LOAD, 0, 0, 0),  # seccomp_data.nr
        (_BPF_JUMP_IF_EQUAL, 2, 0, fsync),
        (_BPF_JUMP_IF_EQUAL, 1, 0, fdatasync),
        (_BPF_RETURN, 0, 0, _SECCOMP_RET_ALLOW),
        (_BPF_RETURN, 0, 0, _SECCOMP_RET_USER_NOTIF),
    ]
    return ctypes.create_string_buffer(
        b"".join(struct.pack("HBBI", *instruction) for instruction in instructions)
    )


def _install_filter() -> int:
    """Install the filter for this process and its children. Return the notification file descriptor."""
    libc = ctypes.CDLL(None, use_errno=True)
    code = _build_filter()
    # struct sock_fprog: the number of 8-byte instructions (the buffer ends with a NUL), and their address.
    program = struct.pack("HL", (len(code) - 1) // 8, ctypes.addressof(code))
    buffer = ctypes.create_string_buffer(program)
    libc.prctl(_PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0)
    seccomp_syscall = SYSTEM_CALLS[platform.machine()][1]
    descriptor = int(
        libc.syscall(
            seccomp_syscall, _SECCOMP_SET_MODE_FILTER, _SECCOMP_FILTER_FLAG_NEW_LISTENER, ctypes.byref(buffer)
        )
    )
    if descriptor < 0:
        error = ctypes.get_errno()
        sys.exit(f"disk_stall: seccomp user notification is unavailable: {os.strerror(error)}")
    return descriptor


def _exec_child(program: list[str], sender: socket.socket, parent: int) -> None:
    """Send the notification descriptor to the parent, then exec the program. It is killed if the parent dies."""
    ctypes.CDLL(None).prctl(_PR_SET_PDEATHSIG, int(signal.SIGKILL), 0, 0, 0)
    if os.getppid() != parent:
        os._exit(127)
    descriptor = _install_filter()
    sender.sendmsg([b"x"], [(socket.SOL_SOCKET, socket.SCM_RIGHTS, array.array("i", [descriptor]))])
    os.close(descriptor)
    sender.close()
    os.execv(program[0], program)


class _FsyncGate:
    """Resumes intercepted calls, or blocks them while the disk is stalled."""

    def __init__(self, listener: int) -> None:
        self.listener = listener
        self.stalled = False
        self.blocked_calls: list[int] = []
        self._libc = ctypes.CDLL(None, use_errno=True)

    def stall(self, *_: object) -> None:
        self.stalled = True

    def release(self, *_: object) -> None:
        self.stalled = False
        blocked, self.blocked_calls = self.blocked_calls, []
        for call_id in blocked:
            self._resume(call_id)

    def handle_notification(self) -> None:
        """Receive one intercepted call. Its caller may already have exited."""
        notification = ctypes.create_string_buffer(_NOTIFICATION_BYTES)
        if self._libc.ioctl(self.listener, ctypes.c_ulong(_SECCOMP_IOCTL_NOTIF_RECV), notification) != 0:
            return
        (call_id,) = struct.unpack_from("Q", notification)
        if self.stalled:
            self.blocked_calls.append(call_id)
        else:
            self._resume(call_id)

    def _resume(self, call_id: int) -> None:
        response = ctypes.create_string_buffer(
            struct.pack("QqiI", call_id, 0, 0, _SECCOMP_USER_NOTIF_FLAG_CONTINUE)
        )
        self._libc.ioctl(self.listener, ctypes.c_ulong(_SECCOMP_IOCTL_NOTIF_SEND), response)


def main() -> None:
    """Run the program given in the arguments and exit with its status."""
    receiver, sender = socket.socketpair()
    parent = os.getpid()
    child = os.fork()
    if child == 0:
        receiver.close()
        _exec_child(sys.argv[1:], sender, parent)
    sender.close()
    _, ancillary_data, _, _ = receiver.recvmsg(1, socket.CMSG_SPACE(4))
    if not ancillary_data:
        sys.exit(os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]))
    disk = _FsyncGate(struct.unpack("i", ancillary_data[0][2][:4])[0])
    signal.signal(signal.SIGUSR1, disk.stall)
    signal.signal(signal.SIGUSR2, disk.release)
    poll = select.poll()
    poll.register(disk.listener, select.POLLIN)
    while True:
        events = poll.poll()
        if any(event & select.POLLIN for _, event in events):
            disk.handle_notification()
        elif events:  # POLLHUP: the program has exited.
            break
    sys.exit(os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]))


if __name__ == "__main__":
    main()
