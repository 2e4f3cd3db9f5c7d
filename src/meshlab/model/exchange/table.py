"""The notations that designs come in and go out in, and a design read from files in whichever they are."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from pathlib import Path

from meshlab.model.components import Machine
from meshlab.model.errors import InputError
from meshlab.model.exchange.drawn.importer import Drawn
from meshlab.model.exchange.files.cluster_api import ClusterApi
from meshlab.model.exchange.files.kubectl import Kubectl
from meshlab.model.exchange.files.omni_template import OmniTemplate
from meshlab.model.exchange.files.talconfig import Talconfig
from meshlab.model.exchange.files.talos_config import TalosConfig
from meshlab.model.exchange.files.terraform import Terraform
from meshlab.model.exchange.files.terraform_source import VALUES, TerraformSource, configuration_at
from meshlab.model.exchange.files.topf import Topf
from meshlab.model.exchange.graphml import to_graphml
from meshlab.model.exchange.interface import Exporter, Imported, Importer
from meshlab.model.exchange.looks import is_drawing, is_for_people, is_spec, looks_like
from meshlab.model.exchange.node_link import to_node_link
from meshlab.model.exchange.possible import possible
from meshlab.model.exchange.stated import Stated, few_enough, merge
from meshlab.model.exchange.to_mermaid import to_mermaid
from meshlab.model.reading import JSON, Limits, beyond, read_text
from meshlab.model.spec.write import dump

IMPORTERS: tuple[Importer, ...] = (
    OmniTemplate(),
    Talconfig(),
    Topf(),
    ClusterApi(),
    TalosConfig(),
    Terraform(),
    TerraformSource(),
    Kubectl(),
    Drawn(),
)
"""Asked in this order; the first that recognises a file reads it."""
EXPORTERS: dict[str, Exporter] = {
    "node-link": to_node_link,
    "mermaid": to_mermaid,
    "graphml": to_graphml,
    "yaml": dump,
}

DRAWING = Limits(size=2.0**18)
"""A design is drawn by hand: what is larger is something else."""


def import_design(
    *files: str | Path,
    said_as: Mapping[str, str] | None = None,
    beside: Sequence[Stated] = (),
    path: str | Path | None = None,
) -> Imported:
    """Gives the topology that design documents describe together, each in the notation that it is in.

    Parameters
    ----------
    files
        One or more; where two disagree the earlier one is taken, and a gap says so.
    said_as
        What parts of the documents are that do not tell it, by their names there: ``{"lb": "load-balancer"}``.
    beside
        What is stated elsewhere, by a running cluster for instance; where a file says another thing, this is taken.
    path
        The first file, for callers that pass it by keyword.

    Raises
    ------
    InputError
        A file cannot be read, is in no notation that is known, or nothing can be made of what it says.
    """
    if path is not None:
        files = (path, *files)
    read = _read(files, said_as or {})
    _of_one_cluster(read)
    for file, one in read.items():
        few_enough([len(one.of(Machine))], file)
    stated = merge([*beside, *read.values()])
    if not stated.of(Machine):
        passed = "; ".join(stated.left_out[:3])
        raise InputError.single(
            str(next(iter(files), "--live")),
            f"no machines found in the imported files{f' ({passed})' * bool(passed)}",
            "add a file that lists them, such as the output of `kubectl get nodes -o json`",
        )
    origin = ", ".join(str(file) for file in files)
    few_enough([len(stated.of(Machine))], origin or "--live")
    topology = possible(stated, stated.name or _name(Path(next(iter(files), "")).stem), origin)
    return Imported.of(topology, stated.questions)


def _of_one_cluster(read: Mapping[str, Stated]) -> None:
    """Refuses files that are of several clusters: each names its own, and has a control plane."""
    named = {
        one.name: file
        for file, one in read.items()
        if one.name and any(part.get("role") == "control-plane" for part in one.of(Machine))
    }
    if len(named) > 1:
        said = ", ".join(f"{name} ({Path(file).name})" for name, file in named.items())
        raise InputError.single(
            next(iter(read)), f"the files describe {len(named)} clusters: {said}", "import each separately"
        )


def notation_of(file: str | Path) -> str:
    """Gives the notation that a file is in, as a person would say it; nothing where it is in none that is known."""
    text = read_text(file, JSON)
    found = _importer(str(file), text)
    return "" if is_spec(text) or (isinstance(found, Drawn) and not is_drawing(text)) else found.name


def _importer(file: str, text: str) -> Importer:
    """The first that recognises a file; `Drawn` takes every text."""
    written = is_for_people(file, text)
    return next(
        one for one in IMPORTERS if (isinstance(one, Drawn) or not written) and one.recognises(file, text)
    )


def _read(files: Sequence[str | Path], said_as: Mapping[str, str]) -> dict[str, Stated]:
    """What each file states; those of a Terraform configuration do it together."""
    source = TerraformSource(tuple(str(file) for file in files if str(file).endswith(VALUES)))
    read: dict[str, Stated] = {}
    for file in map(str, files):
        if folder := configuration_at(file):
            if str(folder) not in read:
                read[str(folder)] = source.folder(folder)
        elif file not in source.values:
            read[file] = stated_in(read_text(file, JSON), file, said_as)
    return read


def stated_in(text: str, file: str, said_as: Mapping[str, str] | None = None) -> Stated:
    """Gives what a text states, in whichever notation it is; `file` is what messages call it.

    Raises
    ------
    InputError
        It is in no notation that is known, or nothing can be made of it.
    """
    found = _importer(file, text)
    if isinstance(found, Drawn):
        what, hint = looks_like(text)
        if what:
            known = f"known: {', '.join(importer.name for importer in IMPORTERS)}"
            message = f"the file looks like {what}, which cannot be imported"
            raise InputError.single(file, message, "; ".join(filter(None, (hint, known))), 1)
        if len(text) > DRAWING.raised().size:
            raise beyond(file, "is too large to import as a diagram", "size")
    return found.read(text, file, said_as or {})


def _name(stem: str) -> str:
    """A name for the cluster: the file's, unless that is a number or a digest."""
    words = re.sub(r"[^A-Za-z0-9]+", "-", stem).strip("-").lower()
    return words[:63] if re.fullmatch(r"[a-z][a-z-]*\d*", words) else "imported"
