"""Load a spec: parse the YAML, validate the schema, then run the semantic checks.

All problems are reported together, each with its file and line.
"""

from functools import cache
from pathlib import Path

from meshlab.base.errors import InputError, Problem
from meshlab.base.formats import check_format
from meshlab.base.parsing import YAML_LIMITS, parse_yaml, read_text, strip_positions
from meshlab.base.parsing.invisible import INVISIBLE_PATTERN, find_invisible_values, parse_or_name_invisible
from meshlab.model.assumptions.gaps import record_assumed_values
from meshlab.model.components import Tables, Versions
from meshlab.model.data_files import data_file
from meshlab.model.spec.bundled import spec_file
from meshlab.model.topology import Topology

__all__ = ["data_file", "load", "parse", "reference"]

_FREE_TEXT_KEYS = frozenset(
    {"source", "gaps", "reason", "label", "blocked", "inferred-from", "left-out", "patches", "profiles"}
    | vars(Tables()).keys()
)


def load(file: str | Path) -> Topology:
    """Load a spec from a file, or a bundled example by name (``reference``, ``starter`` or ``hardened``).

    Raises
    ------
    InputError
        The file is unreadable or is not a valid spec. The error lists all problems.
    """
    path = spec_file(file)
    return parse(read_text(path, YAML_LIMITS), str(file if path == Path(file) else path))


def load_stored(file: Path) -> Topology:
    """Load the copy of a spec that meshlab has stored with a run or an incident."""
    return with_earlier_defaults(load(file))


def with_earlier_defaults(topology: Topology) -> Topology:
    """Return a spec as releases up to 0.7.0 read it. They stored no version that equalled their default."""
    return topology.keep_versions(Versions(talos="v1.13.9", kubernetes="v1.36.3"))


def parse(text: str, file: str = "<spec>") -> Topology:
    """Parse the text of a spec. `file` is the name used in error messages."""
    return parse_or_name_invisible(lambda content: _parse(content, file), text, file)


def _parse(text: str, file: str) -> Topology:
    from meshlab.model.spec.build import topology_from_spec
    from meshlab.model.spec.inline_patch import capture_inline_patches
    from meshlab.model.spec.profile_file import read_profiles
    from meshlab.model.spec.schemas.chains import capture_arguments
    from meshlab.model.spec.stored_gaps import resolve_stored_gaps
    from meshlab.model.spec.validation.chain_checks import check_chain_services
    from meshlab.model.spec.validation.checks import run_spec_checks
    from meshlab.model.spec.validation.repair import SchemaRecovery
    from meshlab.model.spec.validation.source_map import YamlSourceMap

    root = parse_yaml(text, file)
    if not isinstance(root, dict):
        raise InputError.single(
            file, "a spec must be a YAML mapping", "start it with `meshlab: v1` and `name:`", line=1
        )
    source_map = YamlSourceMap(file, root)
    check_format("spec", root.get("meshlab"), file, source_map.locate(("meshlab",))[0])
    data = strip_positions(root)
    capture_inline_patches(data, text, file)
    capture_arguments(data, text, file)
    if isinstance(data.get("profiles"), str):
        data["profiles"] = read_profiles(Path(file).parent / Path(data["profiles"]).expanduser())
    recovery = SchemaRecovery(data, source_map)
    problems = list(recovery.problems)
    if INVISIBLE_PATTERN.search(text):
        problems += find_invisible_values(root, file, _FREE_TEXT_KEYS)
    if recovery.spec is not None:
        problems += run_spec_checks(recovery.spec, recovery.locate, recovery.placeholders, file)
    if recovery.spec is None and not problems:
        problems = [Problem(file, 1, 1, "not a valid spec", "see docs/reference/spec.md")]
    if problems or recovery.spec is None:
        raise InputError(problems)
    topology = topology_from_spec(recovery.spec, origin=file)
    if violations := list(check_chain_services(recovery.spec, topology)):
        raise InputError(
            Problem(file, *recovery.locate(item.path), item.message, item.hint) for item in violations
        )
    return record_assumed_values(resolve_stored_gaps(topology))


@cache
def reference() -> Topology:
    """Load the bundled reference cluster.

    It has Omni, KubeSpan, three EC2 control-plane nodes and three bare-metal workers.
    """
    return load(data_file("reference.yaml"))
