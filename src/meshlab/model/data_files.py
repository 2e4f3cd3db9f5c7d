"""Locate the data files and pod programs that ship with meshlab, in a wheel or in a checkout."""

import csv
from dataclasses import replace
from functools import cache
from pathlib import Path
from typing import Any, NamedTuple

from meshlab.base.distribution import Distribution
from meshlab.base.environment.package_data import bundled_path
from meshlab.base.errors import InputError
from meshlab.model.profiles import CHAINS


@cache
def data_file(name: str) -> Path:
    """Return the path of a bundled data file, such as ``reference.yaml`` or ``scenarios/lose-zone.yaml``."""
    path = bundled_path(f"data/{name}")
    if path is None:
        raise InputError.single(name, "no such bundled data file")
    return path


def find_pod_program(name: str) -> Path:
    """Return the path of a bundled program that runs in a pod, such as ``vault-keeper.sh``."""
    path = bundled_path(f"pods/{name}")
    if path is None:
        raise InputError.single(name, "no such bundled program")
    return path


@cache
def read_bundled_csv(name: str) -> str:
    """Return the text of a bundled table. The chains' rows replace its line ``# include chains/*/NAME``.

    Raises
    ------
    InputError
        The header of a chain's file differs from the table's.
    """
    text = data_file(name).read_text(encoding="utf-8-sig")
    header = text.partition("\n")[0]
    rows = []
    for path in filter(None, (bundled_path(f"data/chains/{role}/{name}") for role in CHAINS)):
        lines = path.read_text(encoding="utf-8-sig").splitlines()
        if lines[:1] != [header]:
            raise InputError.single(str(path), f"the header differs from data/{name}", f"start with {header}")
        rows += lines[1:]
    return text.replace(f"# include chains/*/{name}", "\n".join(rows))


class ChainParameter(NamedTuple):
    """The bundled `value` of a parameter, and the text of the upper end of its range."""

    value: Distribution
    high: str


@cache
def load_chain_parameters(role: str) -> dict[str, ChainParameter]:
    """Return a chain's rows of ``parameters.csv``, by names such as ``ethereum.resync``."""
    parameters = {}
    for row in csv.reader(read_bundled_csv("parameters.csv").splitlines()):
        if row and row[0].startswith(f"{role}."):
            name, distribution, _, _, high, source, *_ = row
            kind, *numbers = distribution.split()
            arguments: list[Any] = [kind, *map(float, numbers)]
            parameters[name] = ChainParameter(replace(Distribution(*arguments), source=source), high)
    return parameters
