"""Emulate init container and exec commands: ``cp``, ``cat``, ``rm``, ``find``, ``kill`` and ``vault status``.

Pod-supplied text never runs in a shell. The only script executed is meshlab's own ``vault-keeper.sh``. An
unsupported init script is logged and skipped. An unsupported exec command exits with status 127.
"""

import re
import shlex
import shutil
import signal
import subprocess
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from fnmatch import fnmatchcase
from pathlib import Path

from meshlab.emulate.pods.pod_spec import Spec, are_inside_volumes, resolve_host_path, resolve_mounts
from meshlab.live import initial_data
from meshlab.model.data_files import find_pod_program

_COPY_PATTERN = re.compile(r"cp (?:-f )?(\S+) (\S+)( \|\| true)?")
_MAINTENANCE_COMMAND_PATTERN = re.compile(
    r"sh (config/keeper\.sh) (?:bao|vault) 1 (\d+) (\d+) (\d+) & exec [^;&|]*"
)
_SIGNALS = {"-HUP": signal.SIGHUP, "-1": signal.SIGHUP, "-TERM": signal.SIGTERM, "-15": signal.SIGTERM}


def run_init_container(
    container: Spec,
    folders: Mapping[str, Path],
    variables: Mapping[str, str],
    rewrite_addresses: Callable[[str], str],
    log: Path,
) -> None:
    """Emulate an init container's copy command. `rewrite_addresses` replaces pod names in the file with
    loopback addresses.

    Raise `ValueError` if the copy fails and the script has no ``|| true``.
    """
    if container["name"] == initial_data.CONTAINER:
        log.write_text("the emulator downloads no archive; the emulated node syncs without it\n")
        return
    command = [str(word) for word in container.get("command", ())]
    script = (
        re.sub(r"\$(\w+)", lambda name: variables.get(name[1], ""), command[2]) if len(command) == 3 else ""
    )
    match = _COPY_PATTERN.fullmatch(script)
    if match is None or command[:2] != ["sh", "-c"]:
        log.write_text(f"the emulator does not support the command {script or ' '.join(command)}\n")
        return
    mounts = resolve_mounts(container, folders, variables)
    source = resolve_host_path(match[1], mounts)
    target = resolve_host_path(match[2], mounts)
    if (
        source
        and target
        and source.is_file()
        and target.parent.is_dir()
        and are_inside_volumes((source, target), mounts)
    ):
        target.write_text(rewrite_addresses(source.read_text()))
        return
    log.write_text(f"cp: can't copy '{match[1]}' to '{match[2]}': No such file or directory\n")
    # Group 3 is the "|| true" suffix.
    if not match[3]:
        raise ValueError(f"init container {container['name']} exited with status 1")


def run_find_delete(container: Spec, mounts: list[tuple[str, Path]]) -> bool:
    """Emulate a container that empties its volumes with ``find``. Return False for any other command."""
    match container.get("command"):
        case ["find", *words, "-exec", "rm", "-rf", "{}", "+"]:
            pass
        case _:
            return False
    match words:
        case [*paths, "-mindepth", "1", "-maxdepth", "1"]:
            pattern, is_negated = "*", False
        case [*paths, "-mindepth", "1", "-maxdepth", "1", "-name", pattern]:
            is_negated = False
        case [*paths, "-mindepth", "1", "-maxdepth", "1", "!", "-name", pattern]:
            is_negated = True
        case _:
            return False
    folders = dict(mounts)
    if not paths or not set(paths) <= folders.keys():
        return False
    for entry in (entry for path in paths for entry in folders[path].iterdir()):
        if fnmatchcase(entry.name, pattern) == is_negated:
            continue
        if entry.is_dir() and not entry.is_symlink():
            shutil.rmtree(entry)
        else:
            entry.unlink()
    return True


def build_maintenance_command(
    container: Spec, folder: Path, program: str, server_pid: int
) -> list[str] | None:
    """Return the command for Vault's maintenance script, or None unless the container starts an unmodified copy."""
    command = [str(word) for word in container.get("command", ())]
    match = (
        _MAINTENANCE_COMMAND_PATTERN.fullmatch(command[2])
        if len(command) == 3 and command[:2] == ["sh", "-c"]
        else None
    )
    bundled_script = find_pod_program("vault-keeper.sh")
    if (
        match is None
        or not (folder / match[1]).is_file()
        or (folder / match[1]).read_bytes() != bundled_script.read_bytes()
    ):
        return None
    return ["sh", str(bundled_script), program, str(server_pid), *match.groups()[1:]]


@dataclass(frozen=True)
class ExecResult:
    """The exit status, stdout and stderr of a command run in a container."""

    status: int = 0
    output: bytes = b""
    errors: bytes = b""


def run_vault_status(program: str, variables: Mapping[str, str]) -> ExecResult:
    """Run ``bao status`` or ``vault status`` with the container's environment."""
    try:
        result = subprocess.run(
            [program, "status"], env=variables, capture_output=True, timeout=60.0, check=False
        )
    except subprocess.TimeoutExpired:
        return ExecResult(1, errors=b"Error checking seal status: context deadline exceeded\n")
    return ExecResult(result.returncode, result.stdout, result.stderr)


def run(command: Sequence[str], mounts: list[tuple[str, Path]], send: Callable[[int], None]) -> ExecResult:
    """Emulate an exec command. `send` delivers a signal to the container's main process (PID 1)."""
    argv = list(command)
    if argv[:2] == ["sh", "-c"] and len(argv) == 3:
        argv = shlex.split(argv[2])
    match argv:
        case ["cat", path]:
            host_path = resolve_host_path(path, mounts)
            if host_path is None or not host_path.is_file() or not are_inside_volumes((host_path,), mounts):
                return ExecResult(1, errors=f"cat: can't open '{path}': No such file or directory\n".encode())
            return ExecResult(output=host_path.read_bytes())
        case ["rm", "-f", path]:
            host_path = resolve_host_path(path, mounts)
            if host_path is None or host_path.is_dir() or not are_inside_volumes((host_path,), mounts):
                return ExecResult(1, errors=f"rm: can't remove '{path}'\n".encode())
            host_path.unlink(missing_ok=True)
            return ExecResult()
        case ["kill", name, "1"] if name in _SIGNALS:
            send(_SIGNALS[name])
            return ExecResult()
    return ExecResult(127, errors=f"the emulator does not support the command {' '.join(command)}\n".encode())
