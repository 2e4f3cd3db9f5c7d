"""Find the pages of the manual, which messages cite as ``docs/PAGE.md``.

The wheel contains the manual. `meshlab init` copies it into a project, because JupyterLab opens no file outside.
"""

import os
import re
from pathlib import Path

from meshlab.base.environment.package_data import bundled_path

REFERENCE_PATTERN = re.compile(
    r"(?<![\w/.-])(?P<page>docs/(?:[a-z-]+/)?[a-z0-9-]+\.md)(?P<anchor>#[a-z0-9-]+|)"
)
_FILE_LINK = re.compile(r"\]\(([\w./-]+\.\w+)[#)]")
_PACKAGE = Path(__file__).parents[2]


def read_manual() -> dict[str, bytes]:
    """Return each page, and each image or other file that a page links, by its path in a project."""
    folder = bundled_path("docs")
    if folder is None:
        return {}
    pages = sorted(folder.rglob("*.md"))
    targets = (page.parent / link for page in pages for link in _FILE_LINK.findall(page.read_text("utf-8")))
    linked = {Path(os.path.normpath(target)) for target in targets}
    files = [*pages, *sorted(linked.intersection(folder.rglob("*")))]
    return {file.relative_to(folder.parent).as_posix(): file.read_bytes() for file in files}


def find_page(page: str) -> Path | None:
    """Return the relative path of the copy in this folder or above, or else the absolute path in the wheel."""
    if bundled_path(page) is None:
        return None
    parents = (Path(*[".."] * depth) for depth in range(len(Path.cwd().parts)))
    candidates = (folder / page for folder in (*parents, _PACKAGE))
    return next(filter(os.path.isfile, candidates), None)


def resolve_references(text: str) -> str:
    """Replace each reference with a path that opens from the working directory."""
    return REFERENCE_PATTERN.sub(
        lambda match: f"{find_page(match['page']) or match['page']}{match['anchor']}", text
    )
