"""A private home for each test process, and a pytest plugin that fails the run on writes outside it.

Writes of the test process are traced wherever they go. For subprocesses, the user's meshlab state, keys and client
configuration are compared before and after the run. Only file metadata is read.
"""

from __future__ import annotations

import os
import shutil
import sys
import tempfile
from collections.abc import Generator, Iterable, Iterator
from pathlib import Path
from typing import Any

import pytest

PRIVATE = {
    "HOME": ".",
    "MESHLAB_STATE": ".local/state/meshlab",
    "MESHLAB_KEYS": ".config/meshlab/keys",
    "XDG_CONFIG_HOME": ".config",
    "XDG_DATA_HOME": ".local/share",
    "XDG_STATE_HOME": ".local/state",
}
REMOVED_PREFIXES = (
    "AWS_",
    "BAO_",
    "VAULT_",
    "KUBECONFIG",
    "KUBERNETES_SERVICE_",
    "OMNICONFIG",
    "TALOSCONFIG",
    "IPYTHONDIR",
    "JUPYTER_CONFIG_DIR",
    "JUPYTER_DATA_DIR",
    "JUPYTER_RUNTIME_DIR",
    "MPLCONFIGDIR",
)
"""Variables that lead to the user's own systems and files, whatever the home is."""
CLIENT_FILES = (".kube/config", ".talos/config", ".aws/config", ".aws/credentials", ".vault-token")
TOOL_FOLDERS = {"__pycache__", ".hypothesis", ".pytest_cache", ".grimp_cache", ".import_linter_cache"}
TEST_CLUSTER_PREFIX = "meshlab-test-cluster-"
"""How the names of a test cluster's own folder and cgroups begin."""
WRITTEN_ARGUMENTS = {
    "open": (0,),
    "os.chmod": (0,),
    "os.link": (1,),
    "os.mkdir": (0,),
    "os.remove": (0,),
    "os.rename": (0, 1),
    "os.rmdir": (0,),
    "os.symlink": (1,),
    "os.truncate": (0,),
    "shutil.rmtree": (0,),
    "sqlite3.connect": (0,),
}
"""Python's audit events that can change a file, and the positions of the paths among their arguments."""

Signature = tuple[int, ...] | None


def read_signature(path: Path) -> Signature:
    """Return metadata that changes when a file is written; None if there is no such file."""
    try:
        status = path.lstat()
        if path.is_dir():
            return (status.st_mode,)
    except OSError:
        return None
    return (status.st_mode, status.st_ino, status.st_size, status.st_mtime_ns)


def find_shared_settings(home: Path) -> dict[str, Path]:
    """Return the variables that keep compile caches and build tools working in another home."""
    config = Path(os.environ.get("XDG_CONFIG_HOME") or home / ".config")
    files = {
        "GIT_CONFIG_GLOBAL": home / ".gitconfig",
        "GOENV": config / "go" / "env",
        "PIP_CONFIG_FILE": config / "pip" / "pip.conf",
    }
    caches = {"XDG_CACHE_HOME": home / ".cache", "GOPATH": home / "go"}
    return caches | {name: path for name, path in files.items() if read_signature(path)}


def find_user_folders(variable: str) -> set[Path]:
    """Return the default folder for a variable of `PRIVATE`, and the configured one."""
    default = Path.home() / PRIVATE[variable]
    return {default.resolve(), Path(os.environ.get(variable) or default).expanduser().resolve()}


class Isolation:
    """The plugin. Creating it switches this process, and all that it starts, to a new home.

    `shared_files` are in a writable folder, but have fixed names, on which parallel tests would race.
    """

    def __init__(self, checkout: Path, shared_files: Iterable[str] = ()) -> None:
        home = Path.home().resolve()
        temporary = Path(tempfile.gettempdir()).resolve()
        states = find_user_folders("MESHLAB_STATE")
        self._watched = {*states, *find_user_folders("MESHLAB_KEYS"), temporary / "meshlab-test-keys"}
        self._watched.update(home / name for name in CLIENT_FILES)
        self._watched.update(Path(name).resolve() for name in shared_files)
        # An emulator that the user has started writes all the time.
        self._emulators = {
            folder for state in states for pattern in ("embedded*", "demo") for folder in state.glob(pattern)
        }
        self._before = self._scan()
        self._traced: dict[Path, Signature] = {}
        self._violations: list[Path] = []

        self.home = Path(tempfile.mkdtemp(prefix="test-home-"))
        self._switch_home(home)

        # The innermost folder decides: the checkout may be inside the temporary folder, for example.
        rewriting = any("REWRITE" in name for name in os.environ)
        self._writable = {"/": False, str(home): False, os.path.realpath(checkout): rewriting}
        caches = filter(None, map(os.environ.get, ("XDG_CACHE_HOME", "NUMBA_CACHE_DIR")))
        for folder in (temporary, "/tmp", "/var/tmp", "/dev", "/proc", "/run", checkout / "build", *caches):
            self._writable[os.path.realpath(folder)] = True
        self._writable.update(dict.fromkeys(map(str, self._watched), False))

    def _switch_home(self, previous: Path) -> None:
        for name, path in find_shared_settings(previous).items():
            os.environ[name] = os.environ.get(name) or str(path)
        for name in list(os.environ):
            if name.startswith(REMOVED_PREFIXES):
                del os.environ[name]
        # Without credentials, the AWS SDKs would ask the host's instance metadata service.
        os.environ["AWS_EC2_METADATA_DISABLED"] = "true"
        for name, relative in PRIVATE.items():
            os.environ[name] = str(self.home / relative)

    def _watched_paths(self) -> Iterator[Path]:
        for root in self._watched:
            yield root
            for folder, folders, files in os.walk(root):
                yield from (Path(folder, name) for name in (*folders, *files))
                folders[:] = [name for name in folders if Path(folder, name) not in self._emulators]

    def _scan(self) -> dict[Path, Signature]:
        return {path: read_signature(path) for path in self._watched_paths()}

    def _trace(self, name: object) -> None:
        """Remember the state of a path outside the writable folders before it is changed."""
        if not isinstance(name, (str, bytes, os.PathLike)):
            return
        # Strings instead of pathlib, which is several times slower: this runs for every write of every test.
        try:
            folder, file = os.path.split(os.fsdecode(name).rstrip("/"))
            path = f"{os.path.realpath(folder).rstrip('/')}/{file}"
        except OSError, ValueError:  # the call itself reports an invalid path
            return
        if "\0" in file or TOOL_FOLDERS.intersection(path.split("/")) or f"/{TEST_CLUSTER_PREFIX}" in path:
            return
        innermost = path
        while innermost not in self._writable:
            innermost = innermost.rpartition("/")[0] or "/"
        if not self._writable[innermost]:
            self._traced.setdefault(Path(path), read_signature(Path(path)))

    def pytest_sessionstart(self, session: pytest.Session) -> None:
        if basetemp := session.config.option.basetemp:
            self._writable[os.path.realpath(basetemp)] = True

        def audit(event: str, arguments: tuple[Any, ...]) -> None:
            if event not in WRITTEN_ARGUMENTS:
                return
            if event == "open" and not arguments[2] & (os.O_WRONLY | os.O_RDWR | os.O_CREAT):
                return
            for position in WRITTEN_ARGUMENTS[event]:
                self._trace(arguments[position])

        sys.addaudithook(audit)

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_teardown(self) -> Generator[None]:
        yield
        traced, self._traced = self._traced, {}
        changed = sorted(str(path) for path, before in list(traced.items()) if read_signature(path) != before)
        if changed:
            pytest.fail(f"wrote outside the test folders (use tmp_path): {', '.join(changed)}", pytrace=False)

    def pytest_sessionfinish(self, session: pytest.Session) -> None:
        before = self._before
        after = self._scan()
        self._violations = sorted(path for path in {*before, *after} if before.get(path) != after.get(path))
        if self._violations and session.exitstatus == pytest.ExitCode.OK:
            session.exitstatus = pytest.ExitCode.TESTS_FAILED

    def pytest_terminal_summary(self, terminalreporter: pytest.TerminalReporter) -> None:
        if self._violations:
            terminalreporter.section("FAILED: files outside the test folders changed", red=True)
            for path in self._violations[:20]:
                terminalreporter.write_line(str(path))
            terminalreporter.write_line("Unless you changed them during the run, a test did.")

    def pytest_unconfigure(self) -> None:
        shutil.rmtree(self.home, ignore_errors=True)
