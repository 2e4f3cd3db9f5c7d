"""What a workload runs: which client, in which version and mode; read in its image, stated, or assumed."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass

from meshlab.model import Topology, Workload
from meshlab.planning.tables import Client, Key, Row, clients

_TAG = re.compile(r"v?(\d+(?:\.\d+)*)")
EVERY_WORKLOAD = "*"
_SCALING = ("cores-growth", "memory-growth", "replicas-growth")


@dataclass(frozen=True)
class Program:
    """One program of a workload: the part that it plays (``ethereum/consensus``), client, version and mode.

    ``client`` is empty where the image does not tell, ``version`` where its tag does not. ``assumed`` is whether the
    mode is the usual one because the design does not say it.
    """

    part: str
    client: str = ""
    version: tuple[int, ...] = ()
    mode: str = ""
    assumed: bool = False

    def told(self) -> str:
        """Gives it in words: ``geth 1.17.2, full (assumed)``."""
        version = ".".join(str(number) for number in self.version)
        client = f"{self.client} {version}".strip() or f"any {self.part.rpartition('/')[2]} client"
        mode = f", {self.mode}{' (assumed)' if self.assumed else ''}" if self.mode else ""
        return client + mode


@dataclass(frozen=True)
class Kind:
    """Whose rows of a table are a workload's: those of its own name where there are any, else its role's."""

    name: str
    role: str = ""
    programs: tuple[Program, ...] = ()
    user_rows_only: bool = False
    excluded_parts: tuple[str, ...] = ()

    def rows(self, table: Mapping[Key, Row], quantity: str) -> tuple[tuple[Key, Row], ...]:
        """Gives the rows that add up to a quantity, one for each part; none where the table knows none.

        A part has the row that says most of its client, its mode and its version. A row of the whole role is given
        beside those of its parts.
        """
        by_part: dict[str, list[Key]] = {}
        names = (self.name, self.role or self.name)
        for key, row in table.items():
            if key.quantity != quantity or not key.workload.startswith(names):
                continue
            if (row.origin or not self.user_rows_only) and key.workload not in self.excluded_parts:
                by_part.setdefault(key.workload, []).append(key)
        own = self.programs if self.name == self.role else ()
        for name, programs in ((self.name, own), (self.role, self.programs)):
            mine = {
                part: keys for part, keys in by_part.items() if name and f"{part}/".startswith(f"{name}/")
            }
            found = [_best(part, keys, programs) for part, keys in mine.items()]
            if any(found):
                return tuple((key, table[key]) for key in found if key)
        default = Key(EVERY_WORKLOAD, quantity)
        return ((default, table[default]),) if quantity in _SCALING and default in table else ()


def _best(part: str, keys: Iterable[Key], programs: Sequence[Program]) -> Key | None:
    program = next((p for p in programs if _same(p.part, part)), None)
    if program is None and programs:
        return None  # another workload runs this part
    program = program or Program(part)
    fitting = [key for key in keys if _applies(key, program)]
    return max(fitting, key=lambda key: (bool(key.client), bool(key.mode), _numbers(key.since)), default=None)


def _same(one: str, other: str) -> bool:
    return one == other or one.startswith(f"{other}/") or other.startswith(f"{one}/")


def _applies(key: Key, program: Program) -> bool:
    old = program.version and _numbers(key.since) > program.version
    return key.client in ("", program.client) and key.mode in ("", program.mode) and not old


def _numbers(text: str) -> tuple[int, ...]:
    return tuple(int(number) for number in text.split(".")) if text else ()


def kind_of(workload: Workload, topology: Topology) -> Kind:
    """Gives what a workload runs, as its image and its mode say, or as is usual.

    A node of Ethereum is two programs. Where another workload of the design runs one of them, this one does not.
    """
    if not workload.role:
        # An application that shares its name with bundled rows does not necessarily run that software.
        bundled = {"etcd", "talos", *(client.part.split("/")[0] for client in clients())}
        return Kind(workload.name, user_rows_only=workload.name in bundled)
    known = [client for client in clients() if client.part.split("/")[0] == workload.role]
    mine = _client(workload.image, known)
    others = [w for w in topology.workloads if w.role == workload.role and w.name != workload.name]
    elsewhere = {found.part for w in others if (found := _client(w.image, known))}
    programs = []
    for part in dict.fromkeys(client.part for client in known):
        here = mine if mine and mine.part == part else None
        if here is None and mine and part in elsewhere:
            continue
        usual = next(client.mode for client in known if client.part == part)
        programs.append(
            Program(
                part,
                here.name if here else "",
                version_of(workload.image) if here else (),
                (workload.mode or usual) if usual else "",
                bool(usual and not workload.mode),
            )
        )
    rotated = (f"{workload.role}/audit",) if workload.audit_storage else ()
    return Kind(workload.name, workload.role, tuple(programs), excluded_parts=rotated)


def _client(image: str, known: Iterable[Client]) -> Client | None:
    """Gives the client whose name stands in the path of an image: ``ghcr.io/paradigmxyz/reth:v2.1.0`` is Reth."""
    words = _path(image)
    found = [
        (len(name), client)
        for client in known
        for name in client.images
        if any(word == name or word.startswith(f"{name}-") for word in words)
    ]
    return max(found, key=lambda pair: pair[0])[1] if found else None


def _path(image: str) -> list[str]:
    """The parts of an image's name, without its registry, tag and digest."""
    name = image.split("@")[0]
    head, _, last = name.rpartition("/")
    words = [*head.split("/"), last.split(":")[0]]
    registry = len(words) > 1 and any(sign in words[0] for sign in ".:")
    return [word.lower() for word in words[registry:] if word]


def version_of(image: str) -> tuple[int, ...]:
    """Gives the numbers of an image's tag (``reth:v2.1.0``); none where there are none."""
    tag = image.split("@")[0].rpartition("/")[2].partition(":")[2]
    found = _TAG.match(tag) or re.search(r"-v(\d+(?:\.\d+)+)", tag)
    return _numbers(found[1]) if found else ()
