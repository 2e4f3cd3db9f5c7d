"""Read platform profiles from a YAML file of their own, so that several specs can share them."""

from pathlib import Path
from typing import Any

from meshlab.base.errors import InputError, Problem
from meshlab.base.parsing import YAML_LIMITS, parse_yaml, read_text, strip_positions
from meshlab.base.parsing.invisible import parse_or_name_invisible
from meshlab.model.spec.validation.repair import SchemaRecovery
from meshlab.model.spec.validation.source_map import YamlSourceMap
from meshlab.model.spec.validation.workload_checks import check_platform_profiles

_MINIMAL_SPEC = {
    "meshlab": "v1",
    "name": "profiles",
    "sites": [{"name": "site"}],
    "machines": [{"name": "machine", "role": "worker"}],
}
"""The rest of a spec, so that the profiles get the same checks and hints as in one."""


def read_profiles(path: Path) -> list[dict[str, Any]]:
    """Return the entries under the `profiles` key of a file.

    Raises
    ------
    InputError
        The file is unreadable or a profile is invalid. The error cites the lines of this file.
    """
    file = str(path)
    return parse_or_name_invisible(
        lambda text: _parse_profiles(text, file), read_text(path, YAML_LIMITS), file
    )


def _parse_profiles(text: str, file: str) -> list[dict[str, Any]]:
    root = parse_yaml(text, file)
    if not isinstance(root, dict) or list(root) != ["profiles"]:
        hint = "write `profiles:`, followed by a list"
        raise InputError.single(file, "expected a mapping with the single key `profiles`", hint, line=1)
    recovery = SchemaRecovery(_MINIMAL_SPEC | strip_positions(root), YamlSourceMap(file, root))
    problems = list(recovery.problems)
    if recovery.spec is not None and not problems:
        for violation in check_platform_profiles(recovery.spec):
            problems.append(
                Problem(file, *recovery.locate(violation.path), violation.message, violation.hint)
            )
    if problems:
        raise InputError(problems)
    return list(recovery.data["profiles"])
