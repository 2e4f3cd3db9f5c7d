"""Reading a spec: YAML, then its shape, then its sense; every problem at once, each with file and line."""

from __future__ import annotations

from functools import cache
from pathlib import Path

from meshlab.model.errors import InputError, Problem
from meshlab.model.formats import check_format
from meshlab.model.parsing import YAML, parse_yaml, plain, read_text
from meshlab.model.spec.bundled import data_file, spec_file
from meshlab.model.topology import Topology

__all__ = ["data_file", "load", "parse", "reference"]


def load(file: str | Path) -> Topology:
    """Load a spec from a file, or a bundled example by name (``reference`` or ``starter``).

    Raises
    ------
    InputError
        The file cannot be read, is not YAML, or is no sound spec; all its problems are in the error.
    """
    path = spec_file(file)
    return parse(read_text(path, YAML), str(file if path == Path(file) else path))


def parse(text: str, file: str = "<spec>") -> Topology:
    """Gives the Topology of a spec given as text; `file` is what problems are reported against."""
    from meshlab.model.spec.build import topology
    from meshlab.model.spec.checks import check
    from meshlab.model.spec.repair import Repair
    from meshlab.model.spec.source_map import Places

    root = parse_yaml(text, file)
    if not isinstance(root, dict):
        raise InputError.single(
            file, "a spec must be a YAML mapping", "start it with `meshlab: v1` and `name:`", line=1
        )
    places = Places(file, root)
    check_format("spec", root.get("meshlab"), file, places.of(("meshlab",))[0])
    shape = Repair(plain(root), places)
    problems = list(shape.problems)
    if shape.spec is not None:
        problems += check(shape.spec, shape.place, shape.doubt, file)
    if shape.spec is None and not problems:
        problems = [Problem(file, 1, 1, "not a valid spec", "see docs/reference/spec.md")]
    if problems or shape.spec is None:
        raise InputError(problems)
    return topology(shape.spec, origin=file)


@cache
def reference() -> Topology:
    """Gives the user's own cluster: Omni, KubeSpan, three masters on EC2, three bare-metal workers."""
    return load(data_file("reference.yaml"))
