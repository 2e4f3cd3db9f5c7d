"""What commands of a pod's containers do here: a file copied, a mounted one read, a signal sent, Vault's status.

Nothing that a pod brings runs in a shell: the one script that is run is Vault's keeper, as meshlab has it. An init
container's script of another kind does nothing, and its log says so; another command in a container is not found.
"""

from __future__ import annotations

import re
import shlex
import signal
import subprocess
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from meshlab.emulate.pods.pod_spec import Spec, inside, local_path, mounts
from meshlab.model.spec import data_file

_COPY = re.compile(r"cp (?:-f )?(\S+) (\S+)( \|\| true)?")
_BESIDE = re.compile(r"sh (config/keeper\.sh) (?:bao|vault) 1 (\d+) (\d+) (\d+) & exec [^;&|]*")
_SIGNALS = {"-HUP": signal.SIGHUP, "-1": signal.SIGHUP, "-TERM": signal.SIGTERM, "-15": signal.SIGTERM}


def prepare(
    container: Spec,
    folders: Mapping[str, Path],
    variables: Mapping[str, str],
    localise: Callable[[str], str],
    log: Path,
) -> None:
    """Does what one init container does; `localise` turns names of pods in what is copied into addresses of here.

    Raises
    ------
    ValueError
        The copy failed, and the script does not bear that.
    """
    command = [str(word) for word in container.get("command", ())]
    script = (
        re.sub(r"\$(\w+)", lambda name: variables.get(name[1], ""), command[2]) if len(command) == 3 else ""
    )
    found = _COPY.fullmatch(script)
    if found is None or command[:2] != ["sh", "-c"]:
        log.write_text(f"the emulator does not support the command {script or ' '.join(command)}\n")
        return
    mounted = mounts(container, folders, variables)
    source = local_path(found[1], mounted)
    goal = local_path(found[2], mounted)
    if source and goal and source.is_file() and goal.parent.is_dir() and inside((source, goal), mounted):
        goal.write_text(localise(source.read_text()))
        return
    log.write_text(f"cp: can't copy '{found[1]}' to '{found[2]}': No such file or directory\n")
    if not found[3]:
        raise ValueError(f"init container {container['name']} exited with status 1")


def keeper_of(container: Spec, folder: Path, program: str, server: int) -> list[str] | None:
    """Gives the command line of the keeper that a container starts; None where it starts none, or another script."""
    command = [str(word) for word in container.get("command", ())]
    found = _BESIDE.fullmatch(command[2]) if len(command) == 3 and command[:2] == ["sh", "-c"] else None
    ours = data_file("vault-keeper.sh")
    if (
        found is None
        or not (folder / found[1]).is_file()
        or (folder / found[1]).read_bytes() != ours.read_bytes()
    ):
        return None
    return ["sh", str(ours), program, str(server), *found.groups()[1:]]


@dataclass(frozen=True)
class Ran:
    """How a command ended that was run in a container, and what it wrote."""

    status: int = 0
    output: bytes = b""
    errors: bytes = b""


def status(program: str, variables: Mapping[str, str]) -> Ran:
    """Runs ``bao status`` or ``vault status``, with the variables of its container."""
    try:
        done = subprocess.run(
            [program, "status"], env=variables, capture_output=True, timeout=60.0, check=False
        )
    except subprocess.TimeoutExpired:
        return Ran(1, errors=b"Error checking seal status: context deadline exceeded\n")
    return Ran(done.returncode, done.stdout, done.stderr)


def run(command: Sequence[str], mounted: list[tuple[str, Path]], send: Callable[[int], None]) -> Ran:
    """Does what a command would do; `send` sends a signal to the container's own process, which is number 1 there."""
    words = list(command)
    if words[:2] == ["sh", "-c"] and len(words) == 3:
        words = shlex.split(words[2])
    match words:
        case ["cat", path]:
            place = local_path(path, mounted)
            if place is None or not place.is_file() or not inside((place,), mounted):
                return Ran(1, errors=f"cat: can't open '{path}': No such file or directory\n".encode())
            return Ran(output=place.read_bytes())
        case ["kill", name, "1"] if name in _SIGNALS:
            send(_SIGNALS[name])
            return Ran()
    return Ran(127, errors=f"the emulator does not support the command {' '.join(command)}\n".encode())
