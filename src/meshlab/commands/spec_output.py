"""Write a spec for ``--output`` without losing what the file held."""

from __future__ import annotations

import os
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

from meshlab.base.errors import InputError
from meshlab.base.folders import keep_backup, lock_folder
from meshlab.commands.output import print_notice, write_output

if TYPE_CHECKING:
    from meshlab.model.topology import Topology


def format_spec(topology: Topology, output: Path | None, sources: Iterable[Path]) -> str:
    """Return the text of a spec. If it replaces a spec among its `sources`, that one's layout and comments are kept."""
    from meshlab.base.parsing import YAML_LIMITS, read_text
    from meshlab.model.spec import dump, parse
    from meshlab.model.spec.rewrite import dump_like

    if output and os.path.realpath(output) in map(os.path.realpath, sources):
        with suppress(InputError):  # the source is not a spec
            text = read_text(output, YAML_LIMITS)
            parse(text, str(output))
            return dump_like(replace(topology, origin=str(output)), text, str(output), {}).text
    return dump(topology)


def write_spec(output: Path, text: str) -> None:
    """Write a spec. If the file has another text, keep a backup and say where."""

    with lock_folder(Path(os.path.realpath(output)).parent):
        backup = keep_backup(output, text.encode())
        write_output(output, text)
    if backup:
        print_notice(f"The previous {output} is in {backup}.")
