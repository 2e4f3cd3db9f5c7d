"""Imports a cluster template of Omni, as `omnictl cluster template sync` takes it.

Its documents, read in siderolabs/omni b1ea5df (2026-08-18, after v1.10.4), `client/pkg/template/internal/models`: one
Cluster, one ControlPlane, any number of Workers and Machines. Patches of the cluster come first, then those of the set,
then the machine's own. Who is in a class, a template does not say; `meshlab export` does, in a file beside it.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from itertools import product
from typing import Any

from meshlab.importers.configs.document import Document, documents
from meshlab.importers.configs.normalize import name_of, version_of
from meshlab.importers.configs.talos.documents import Config
from meshlab.importers.configs.talos.nodes import Node, stated
from meshlab.importers.configs.talos.patches import Patches
from meshlab.importers.partial_spec import Part, Stated
from meshlab.model.components import Discovery, MachineGroup, Orchestrator
from meshlab.model.errors import InputError
from meshlab.model.parsing import YAML, read_text
from meshlab.model.units import go_duration

_KIND = re.compile(r"^kind:\s*[\"']?(Cluster|ControlPlane|Workers|Machine)[\"']?\s*(?:#.*)?$", re.MULTILINE)
_API = re.compile(r"^apiVersion:", re.MULTILINE)

_PASSED_OVER = (r"\w+\.(kind|labels|annotations|name)",)
CLASSES = "omni-classes.yaml"
_MOST = 10_000
"""Machines of one class that are written out."""


class OmniTemplate:
    """A cluster template. It knows machines by their UUID, or only how many of a class there are."""

    name = "an Omni cluster template (YAML)"

    def recognises(self, file: str, text: str) -> bool:
        """By the kinds of its documents, which have no ``apiVersion``."""
        return any(_KIND.search(one) and not _API.search(one) for one in text.split("\n---"))

    def read(self, text: str, file: str, said_as: Mapping[str, str]) -> Stated:
        """Gives the cluster, its machines and what the patches say of them.

        Raises
        ------
        InputError
            It has no set of machines.
        """
        return _Template(documents(text, file), file).stated()


class _Template:
    def __init__(self, found: list[Document], file: str) -> None:
        self.file = file
        self.found = found
        self.patches = Patches(file)
        self.machines = {one.text("name").lower(): one for one in found if one.kind == "Machine"}
        self.parts: list[Part] = []

    def stated(self) -> Stated:
        shared = Config(whole=True)
        for one in self.found:
            if one.kind == "Cluster":
                shared = self._cluster(shared, one)
        sets = [one for one in self.found if one.kind in ("ControlPlane", "Workers")]
        nodes = [node for one in sets for node in self._set(shared, one)]
        if not nodes:
            hint = "add `machines` or `machineClass` to the `kind: ControlPlane` document"
            raise InputError.single(self.file, "no machines found in the template", hint, 1)
        for one in self.found:
            if one.kind or not one.has("spec"):  # machine classes have their own importer
                shared.left_out += one.left(_PASSED_OVER)
        if self.patches.missing:
            for config in (shared, *(node.config for node in nodes)):
                config.whole = False
        return stated(shared, nodes, self.parts)

    def _cluster(self, config: Config, document: Document) -> Config:
        config.name = document.text("name")
        for key in ("kubernetes", "talos"):
            if version := version_of(document.text(key, "version")):
                config.versions[key] = version
                config.place(document, key, **{key: version})
        encrypted = bool(document.flag("features", "diskEncryption"))
        where = document.at("features") if document.has("features") else document.at("name")
        interval = go_duration(document.text("features", "backupConfiguration", "interval"))
        wishes = {
            "backup_every": max(interval or 0.0, 0.0),
            "extensions": document.texts("systemExtensions"),
            "workers_at_once": self._workers_at_once(),
        }
        said = {"disk_encryption": encrypted} | {key: value for key, value in wishes.items() if value}
        self.parts.append(Part(Orchestrator, "omni", said, where))
        if document.flag("features", "useEmbeddedDiscoveryService"):
            self.parts.append(Part(Discovery, "discovery", {"within": "omni"}, where))
        return self._patched(config, document)

    def _workers_at_once(self) -> int:
        """How many go side by side, where every set of workers says the same; else 0."""
        sets = [one for one in self.found if one.kind == "Workers"]
        places = [(f"{word}Strategy", "rolling", "maxParallelism") for word in ("update", "upgrade")]
        if not all(one.has(*place) for one in sets for place in places):
            return 0
        numbers = [{one.text(*place) for place in places} for one in sets]
        for one, place in product(sets, places):
            one.text(place[0], "type")
        same = numbers[0] if numbers and all(one == numbers[0] for one in numbers) else set()
        return min((int(number) for number in same if number.isdecimal()), default=0)

    def _patched(self, config: Config, document: Document) -> Config:
        for i in range(document.count("patches")):
            keys = ("patches", i)
            if file := document.text(*keys, "file"):
                config = self.patches.of_file(config, file, document.at(*keys, "file"))
            elif document.has(*keys, "inline"):
                line = document.line(*keys, "inline")
                config = self.patches.written(config, document.value(*keys, "inline"), line)
            document.part(*keys)
        return config

    def _set(self, shared: Config, document: Document) -> list[Node]:
        """The machines of one set: those it names, or as many as it takes of a class."""
        role = "control-plane" if document.kind == "ControlPlane" else "worker"
        name = name_of(document.text("name")) or {"worker": "workers"}.get(role, role)
        config = self._patched(shared.copy(), document)
        config.role = role
        nodes = [
            self._machine(config, document.text("machines", i), f"{name}-{i + 1}", document.at("machines", i))
            for i in range(document.count("machines"))
        ]
        if document.has("machineClass"):
            nodes += self._of_class(config, document, name)
        return nodes

    def _machine(self, config: Config, uuid: str, makeshift: str, where: str) -> Node:
        own = self.machines.get(uuid.lower())
        if own:
            config = self._patched(config.copy(), own)
            if disk := own.text("install", "disk"):
                config.disk = disk, own.at("install", "disk")
            elif own.text("install", "diskSelector"):
                config.disk = "a disk matched by a selector", own.at("install", "diskSelector")
        why = f"the template identifies this machine only as {uuid}"
        return Node(config, where, makeshift=makeshift, unnamed=why, ids={"uuid": uuid})

    def _labelled(self, config: Config, group: str) -> list[Node]:
        """The machines that the file beside the template labels for a class, each with its patches."""
        path = self.patches.folder / CLASSES
        found = documents(read_text(path, YAML), CLASSES) if path.is_file() else []
        patches: dict[str, list[Document]] = {}
        for one in found:
            patches.setdefault(one.text("metadata", "labels", "omni.sidero.dev/machine"), []).append(one)
        disks = {one.text("metadata", "id"): one for one in found if one.text("spec", "disk")}
        nodes = []
        for one in found:
            uuid = one.text("metadata", "id")
            name = name_of(one.text("metadata", "labels", "meshlab/machine"))
            if uuid and name and one.text("metadata", "labels", "meshlab/class") == group:
                own = config.copy()
                for patch in patches.get(uuid, ()):
                    own = self.patches.text(
                        own, patch.text("spec", "data"), CLASSES, patch.line("spec", "data")
                    )
                if uuid in disks:  # a MachineInstallDiskConfig, from Omni 1.11
                    own.disk = disks[uuid].text("spec", "disk"), disks[uuid].at("spec", "disk")
                nodes.append(Node(own, one.at("metadata", "id"), makeshift=name, ids={"uuid": uuid}))
        return nodes

    def _of_class(self, config: Config, document: Document, name: str) -> list[Node]:
        group = document.text("machineClass", "name")
        size = document.text("machineClass", "size")
        where = document.at("machineClass")
        doubts: tuple[str, ...] = ()
        if known := self._labelled(config, group):
            own = {"technology": "machine-class", "machines": tuple(node.makeshift for node in known)}
            self.parts.append(Part(MachineGroup, name_of(group.removeprefix(f"{config.name}-")), own, where))
            return known
        count = int(size) if size.isdecimal() else 1
        if not size.isdecimal():
            doubts = (f"machines: the template uses all machines of class {group}; assuming one",)
        if count > _MOST:
            raise InputError.single(
                self.file,
                f"more than {_MOST} machines of one class cannot be imported",
                "",
                document.line("machineClass"),
            )
        why = f"the template requests {size or 'machines'} of class {group} without naming them"
        nodes = [Node(config, where, makeshift=f"{name}-{i + 1}", unnamed=why) for i in range(count)]
        said: dict[str, Any] = {
            "technology": "machine-class",
            "machines": tuple(node.makeshift for node in nodes),
        }
        if nodes:
            self.parts.append(Part(MachineGroup, name_of(group) or f"{name}-class", said, where, doubts))
        return nodes
