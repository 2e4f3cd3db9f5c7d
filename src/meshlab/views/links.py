"""Relative links to generated files, for display in a notebook."""

import os
import re
from collections.abc import Iterable
from html import escape
from pathlib import Path
from urllib.parse import quote

from meshlab.base.environment.manual import REFERENCE_PATTERN, find_page


class Links:
    """Files to open: a list of links in a notebook, a path on each line elsewhere.

    Parameters
    ----------
    files
        Pairs of a path and a short description.
    """

    def __init__(self, files: Iterable[tuple[Path, str]]) -> None:
        self.files = tuple(files)

    def __repr__(self) -> str:
        return "\n".join(f"{path}: {description}" for path, description in self.files)

    def _repr_html_(self) -> str:
        items = "".join(
            f"<li>{render_link(path)}: {escape(description)}</li>" for path, description in self.files
        )
        return f'<ul class="meshlab-links">{items}</ul>'


def link_manual(markup: str) -> str:
    """Link the references to the manual. No attribute in `markup` may contain one."""

    def render_reference(match: re.Match[str]) -> str:
        path = find_page(match["page"])
        if path is None:
            return match[0]
        target = escape(path.as_posix() + match["anchor"])
        # Jupyter does not serve the installed package.
        return target if path.is_absolute() else f'<a href="{target}">{match[0]}</a>'

    return REFERENCE_PATTERN.sub(render_reference, markup)


def render_link(path: Path) -> str:
    """Return an HTML link relative to the kernel's working directory, which contains the notebook."""
    relative_path = Path(os.path.relpath(path)).as_posix()
    return f'<a href="{quote(relative_path)}" target="_blank" rel="noopener">{escape(relative_path)}</a>'
