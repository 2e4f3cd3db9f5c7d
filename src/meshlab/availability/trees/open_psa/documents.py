"""An Open-PSA document with its includes in their places: files of one folder, within the limits of all reading."""

from __future__ import annotations

import re
import time
from dataclasses import replace
from pathlib import Path
from urllib.parse import unquote

from meshlab.model.errors import InputError
from meshlab.model.parsing import XML, Element, near_file, parse_xml, read_bytes
from meshlab.model.parsing.limits import beyond
from meshlab.model.units import duration

_DEEPEST_INCLUDE = 50
_CHILD_STEPS = re.compile(r"(?:xpointer\()?(?P<steps>(?:/[\w*-]+)+)\)?")


class Deadline:
    """The moment by which files are to be read; made when the reading begins."""

    def __init__(self, seconds: float = float("inf")) -> None:
        self._seconds = seconds
        self._end = time.monotonic() + seconds

    @property
    def left(self) -> float:
        """Seconds until then; negative afterwards."""
        return self._end - time.monotonic()

    def check(self, file: str) -> None:
        """Raises InputError when it has passed."""
        if self.left < 0:
            raise InputError.single(
                file,
                f"the fault tree could not be read within {duration(self._seconds)}",
                "increase --timeout",
            )


def document(path: Path, deadline: Deadline) -> Element:
    """Gives a document's root element; in the place of an include stands what it includes.

    Read are ``<xi:include href="…"/>`` (W3C XInclude) and the format's own ``<include file="…"/>``. A file that is
    included lies in the folder of `path` or below it.

    Raises
    ------
    InputError
        A file is not there, not XML, outside of the folder, includes itself, or all of them are beyond the limits.
    """
    return _Including(path, deadline).root


class _Including:
    """Reads one document and what it includes; counts elements, for a file may be included many times over."""

    def __init__(self, path: Path, deadline: Deadline) -> None:
        self._folder = path.resolve().parent
        self._deadline = deadline
        self._limits = replace(XML, depth=XML.values).raised()  # nothing here goes down a level with a call
        self._elements = 0
        self.root = self._read(path, ())

    def _read(self, path: Path, within: tuple[Path, ...]) -> Element:
        file = str(path)
        self._deadline.check(file)
        data = read_bytes(path, XML)
        limits = replace(self._limits, time=min(self._limits.time, self._deadline.left))
        try:
            root = parse_xml(data, file, limits)
        except InputError:
            self._deadline.check(file)  # it may be that which ended the reading
            raise
        if within or b"include" in data:
            self._include(root, (*within, path.resolve()))
        return root

    def _include(self, root: Element, within: tuple[Path, ...]) -> None:
        stack = [root]
        while stack:
            element = stack.pop()
            self._elements += 1
            if self._elements > self._limits.values:
                raise beyond(
                    element.file,
                    f"the XML has more than {self._limits.values} elements, counting included files",
                    "values",
                    element.line,
                )
            own = [child for child in element.children if not _includes(child)]
            stack.extend(own)
            if len(own) < len(element.children):
                element.children = [
                    one
                    for child in element.children
                    for one in (self._included(child, within) if _includes(child) else [child])
                ]

    def _included(self, include: Element, within: tuple[Path, ...]) -> list[Element]:
        """What stands in the place of one include."""

        def refused(message: str, hint: str) -> InputError:
            return InputError.single(include.file, message, hint, include.line)

        name = include.attributes.get("href") or include.attributes.get("file", "")
        path = Path(include.file).parent / unquote(name)
        if not name or "://" in name or include.attributes.get("parse", "xml") != "xml":
            raise refused(f"unsupported include {name!r}", 'include an XML file: href="data.xml"')
        if not path.resolve().is_relative_to(self._folder):
            raise refused(
                f"included file {name!r} is outside the main file's folder", "copy it into that folder"
            )
        if path.resolve() in within:
            circle = [one.name for one in within[within.index(path.resolve()) :]]
            raise refused(f"a file includes itself: {' → '.join([*circle, path.name])}", "remove the cycle")
        if len(within) > _DEEPEST_INCLUDE:
            raise refused(f"includes are nested more than {_DEEPEST_INCLUDE} deep", "merge some of the files")
        fallback = [child for child in include.children if child.tag.endswith("fallback")]
        if not path.exists():
            if fallback:
                return fallback[0].children
            raise refused(f"included file {name!r} does not exist", near_file(path))
        found = [replace(include, children=[self._read(path, within)])]
        pointer = include.attributes.get("xpointer", "/*")
        steps = _CHILD_STEPS.fullmatch(pointer)
        if not steps:
            raise refused(f"unsupported xpointer={pointer!r}", 'use xpointer="xpointer(/opsa-mef/*)"')
        for step in steps["steps"][1:].split("/"):
            found = [child for one in found for child in one.children if step in ("*", child.tag)]
        return found


def _includes(element: Element) -> bool:
    return element.tag == "include" or element.tag.endswith(":include")
