"""Show meshlab the standard library of Windows. With this folder on PYTHONPATH, it also applies to child processes.

meshlab's modules get copies of `os`, `signal`, `socket`, `sys` and others without the names that Windows lacks, and
cannot import the POSIX-only modules. Other packages see Linux, because their Linux builds need it. This checks
meshlab's own code paths, not the behavior of Windows.
"""

import builtins
import sys
import types
import warnings

MISSING_MODULES = {"fcntl", "grp", "posix", "pty", "pwd", "resource", "syslog", "termios", "tty"}
MISSING_NAMES = {
    "os": """
        O_CLOEXEC O_DIRECTORY O_NOCTTY O_NOFOLLOW O_NONBLOCK O_PATH O_SYNC WNOHANG chown fchmod fchown fdatasync fork
        getegid geteuid getgid getloadavg getpgid getpgrp getuid killpg memfd_create mkfifo nice pidfd_open pread
        pwrite register_at_fork sched_getaffinity set_blocking setpgid setsid statvfs sysconf uname wait wait4
    """,
    "signal": """
        ITIMER_REAL SIG_BLOCK SIG_SETMASK SIGALRM SIGCHLD SIGCONT SIGHUP SIGKILL SIGPIPE SIGQUIT SIGSTOP SIGUSR1
        SIGUSR2 SIGWINCH alarm pause pthread_kill pthread_sigmask setitimer
    """,
    "socket": "AF_NETLINK AF_UNIX SO_PEERCRED SO_REUSEPORT TCP_USER_TIMEOUT",
    # On Windows, `select.select` accepts only sockets.
    "select": "epoll poll select",
    "time": "CLOCK_MONOTONIC clock_gettime tzset",
    "sys": "",
    "ctypes": "",
}


def load_library(name):
    """Windows has its C runtime under this name, and cannot load `None` or a Linux library."""
    if name != "ucrtbase":
        raise OSError(f"Could not find module {name!r}")
    return sys.modules["ctypes"].CDLL(None)


ADDED_NAMES = {
    "sys": {"platform": "win32"},
    "os": {"name": "nt", "O_BINARY": 0},
    "ctypes": {"CDLL": load_library},
}


class WindowsModule(types.ModuleType):
    def __getattr__(self, name):
        if name in MISSING_NAMES[self.__name__].split():
            raise AttributeError(f"module {self.__name__!r} has no attribute {name!r} on Windows")
        added = ADDED_NAMES.get(self.__name__, {})
        return added[name] if name in added else getattr(sys.modules[self.__name__], name)

    def __setattr__(self, name, value):
        setattr(sys.modules[self.__name__], name, value)


def import_as_on_windows(name, globals=None, locals=None, fromlist=(), level=0, original=builtins.__import__):
    module = original(name, globals, locals, fromlist, level)
    if level or not ((globals or {}).get("__package__") or "").startswith("meshlab"):
        return module
    if name in MISSING_MODULES:
        raise ModuleNotFoundError(f"No module named {name!r}", name=name)
    return WindowsModule(name) if name in MISSING_NAMES else module


builtins.__import__ = import_as_on_windows
# With PYTHONWARNDEFAULTENCODING, which the tests set: the default encoding of Windows is not UTF-8.
warnings.filterwarnings("error", category=EncodingWarning, module="meshlab")
