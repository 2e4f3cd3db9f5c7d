"""The emulators on this host: where their state is, and which cluster each one emulates.

The first emulator of a state root lives in ``embedded``, further ones in ``embedded-2``, ``embedded-3`` and so on.
"""

import itertools
import json
import logging
import shlex
from dataclasses import dataclass
from pathlib import Path

from meshlab.base.messages.suggestions import suggest_names
from meshlab.base.version import __version__
from meshlab.live.target import NoTarget, Target, state_root
from meshlab.model import MeshlabError, Topology
from meshlab.model.spec import load

SUPERVISOR_FILE = "supervisor.json"
SUPERVISOR_MODULE = "meshlab.emulate.supervisor"
SPEC_FILE = "spec.yaml"
"""In a state directory: the spec as it was when the emulator started."""
MARKER_FILE = "made-by-meshlab-emulate-up"
"""In a state directory: marks it as created by ``up``, so that ``down`` may remove it."""
_LOG = logging.getLogger(__name__)


class EmulatorConflict(MeshlabError):
    """Another emulator or program holds the addresses or the state directory; the message names it."""


@dataclass(frozen=True)
class Emulator:
    """A running emulator. `topology` is None if its spec can no longer be read."""

    directory: Path
    topology: Topology | None

    @classmethod
    def from_pid(cls, pid: int) -> Emulator | None:
        """The emulator that a process supervises; None for any other process."""
        import psutil

        try:
            argv = psutil.Process(pid).cmdline()
            directory, spec = argv[argv.index(SUPERVISOR_MODULE) + 1 :][:2]
        except psutil.Error, ValueError:
            return None
        try:
            return cls(Path(directory), load(spec))
        except MeshlabError:
            return cls(Path(directory), None)

    @classmethod
    def from_directory(cls, directory: Path) -> Emulator | None:
        """The emulator that runs in a state directory, if any."""
        pid = supervisor_pid(directory)
        return None if pid is None else cls.from_pid(pid)

    @property
    def name(self) -> str:
        """The name of the emulated cluster."""
        return "(unknown)" if self.topology is None else self.topology.name

    @property
    def stop_command(self) -> str:
        """The command that stops it, whatever ``MESHLAB_STATE`` is."""
        return f"meshlab emulate down {shlex.quote(str(self.directory))}"

    def __str__(self) -> str:
        return f"embedded cluster {self.name} (state directory {self.directory})"

    def shares_addresses(self, topology: Topology) -> bool:
        """Whether it emulates a machine at one of the addresses of a cluster."""
        emulated_machines = () if self.topology is None else self.topology.machines
        return not {m.address for m in emulated_machines}.isdisjoint(m.address for m in topology.machines)

    def belongs_to(self, topology: Topology) -> bool:
        """Whether it was started for some revision of a cluster: the name and at least one address match."""
        return self.name == topology.name and self.shares_addresses(topology)

    def differences(self, topology: Topology) -> list[str]:
        """Why it does not emulate a cluster; empty if it does.

        Only the name, the machines' locations and the networks count. Versions, workloads and removed machines are
        changes that a plan applies to the running cluster.
        """
        emulated_topology = self.topology
        if emulated_topology is None or emulated_topology.name != topology.name:
            return [f"it emulates {self.name}, not {topology.name}"]
        differences = []
        emulated_machines = {machine.name: machine for machine in emulated_topology.machines}
        for machine in topology.machines:
            emulated_machine = emulated_machines.get(machine.name)
            if emulated_machine is None:
                differences.append(f"it has no machine {machine.name}")
            elif emulated_machine.address != machine.address:
                differences.append(
                    f"its {machine.name} has the address {emulated_machine.address}, not {machine.address}"
                )
            elif emulated_machine.place != machine.place:
                differences.append(f"its {machine.name} is in {emulated_machine.place}, not {machine.place}")
        for setting, actual, wanted in (
            ("pod network", emulated_topology.networks.pods, topology.networks.pods),
            ("service network", emulated_topology.networks.services, topology.networks.services),
            ("AWS region", emulated_topology.aws_region, topology.aws_region),
        ):
            if wanted and actual != wanted:
                differences.append(f"its {setting} is {actual or 'not set'}, not {wanted}")
        return differences


def default_directory() -> Path:
    """The state directory of the first emulator."""
    return state_root() / "embedded"


def supervisor_pid(folder: Path) -> int | None:
    """The pid of the supervisor that runs in a state directory; None if none does."""
    import psutil

    try:
        record = json.loads((folder / SUPERVISOR_FILE).read_text())
        process = psutil.Process(int(record["pid"]))
        # The start time distinguishes the supervisor from a later process that reuses its pid.
        is_same_process = abs(process.create_time() - float(record["started"])) < 1.0
        return process.pid if is_same_process and process.status() != psutil.STATUS_ZOMBIE else None
    except OSError, ValueError, KeyError, psutil.Error:
        return None


def warn_about_other_release(directory: Path) -> None:
    """Log a warning if another release started the emulator in a state directory. It still runs that code."""
    try:
        version = json.loads((directory / SUPERVISOR_FILE).read_text()).get("version", "0.3.0 or earlier")
    except OSError, ValueError:
        return
    if version != __version__ and supervisor_pid(directory) is not None:
        _LOG.warning(
            "warning: meshlab %s started this emulator, so it may lack what %s needs. "
            "Stop it with `%s`, which deletes its state, and start it again",
            version,
            __version__,
            Emulator(directory, None).stop_command,
        )


def list_state_dirs() -> list[Path]:
    """The emulators' state directories in the state root, including those left by a crash."""
    candidates = [default_directory(), *sorted(state_root().glob("embedded-[0-9]*"))]
    return [directory for directory in candidates if _has_state(directory)]


def _has_state(directory: Path) -> bool:
    # The first release wrote no marker file.
    return (directory / MARKER_FILE).is_file() or (directory / SUPERVISOR_FILE).is_file()


def list_emulators() -> list[Emulator]:
    """The emulators that run in the state root."""
    return [emulator for directory in list_state_dirs() if (emulator := Emulator.from_directory(directory))]


def find(topology: Topology) -> Emulator | None:
    """The emulator in the state root that has a cluster's name and some of its addresses."""
    return next((emulator for emulator in list_emulators() if emulator.belongs_to(topology)), None)


def directory_for(topology: Topology) -> Path:
    """The state directory of a cluster's emulator, or else the first one in which nothing runs."""
    if emulator := find(topology):
        return emulator.directory
    numbered_directories = (state_root() / f"embedded-{number}" for number in itertools.count(2))
    return next(
        d for d in itertools.chain([default_directory()], numbered_directories) if supervisor_pid(d) is None
    )


def target_for(topology: Topology) -> Target:
    """Resolve the target name ``embedded`` to the emulator that has the cluster's machines.

    Raises
    ------
    NoTarget
        None is running, or only emulators of other clusters are.
    """
    emulators = list_emulators()
    for emulator in emulators:
        if emulator.shares_addresses(topology):
            warn_about_other_release(emulator.directory)
            return Target.embedded(emulator.directory)
    if emulators and all(emulator.topology is not None for emulator in emulators):
        raise NoTarget(
            f"no embedded cluster has the machines of {topology.name}: start one with `meshlab emulate up SPEC` "
            f"or `cluster.emulate()`. Running: {'; '.join(map(str, emulators))}"
        )
    return Target.embedded()


def select(name_or_path: str | None = None) -> Path:
    """The state directory that a cluster name or a path refers to; by default that of the only emulator.

    Raises
    ------
    MeshlabError
        Nothing matches, or several emulators do.
    """
    state_dirs = list_state_dirs()
    if name_or_path is None and len(state_dirs) < 2:
        return state_dirs[0] if state_dirs else default_directory()
    emulators = list_emulators()
    matches = [emulator for emulator in emulators if name_or_path in (None, emulator.name)]
    if len(matches) > 1:
        raise MeshlabError(
            "several embedded clusters are running; select one by its name or state directory with "
            "`meshlab emulate --name NAME COMMAND`:" + "".join(f"\n  - {emulator}" for emulator in matches)
        )
    if matches:
        return matches[0].directory
    if name_or_path is None:
        return state_dirs[0]
    if _has_state(Path(name_or_path)):
        return Path(name_or_path).absolute()
    names = [emulator.name for emulator in emulators]
    hint = "".join(f"; did you mean {name}?" for name in suggest_names(name_or_path, names))
    raise NoTarget(
        f"{name_or_path!r} is neither the name nor the state directory of an embedded cluster "
        f"(running: {', '.join(names) or 'none'}){hint}"
    )
