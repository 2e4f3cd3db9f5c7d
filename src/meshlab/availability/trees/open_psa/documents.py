"""Load an Open-PSA (fault tree XML) document and expand its includes, within one folder and the input size limits."""

from __future__ import annotations

import re
import time
from dataclasses import replace
from pathlib import Path
from urllib.parse import unquote

from meshlab.model.errors import InputError
from meshlab.model.parsing import XML_LIMITS, Element, parse_xml, read_bytes, suggest_path
from meshlab.model.parsing.limits import make_limit_error
from meshlab.model.units import humanize_duration

_MAX_INCLUDE_DEPTH = 50
_XPOINTER_PATTERN = re.compile(r"(?:xpointer\()?(?P<steps>(?:/[\w*-]+)+)\)?")


class ReadDeadline:
    """A time limit for reading files, measured from its creation."""

    def __init__(self, seconds: float = float("inf")) -> None:
        self._seconds = seconds
        self._end = time.monotonic() + seconds

    @property
    def remaining_s(self) -> float:
        """The time left, which is negative after the deadline."""
        return self._end - time.monotonic()

    def check(self, file: str) -> None:
        """Raise InputError if the deadline has passed."""
        if self.remaining_s < 0:
            raise InputError.single(
                file,
                f"the fault tree could not be read within {humanize_duration(self._seconds)}",
                "increase --timeout",
            )


def load_document(path: Path, deadline: ReadDeadline) -> Element:
    """Return a document's root element with its includes expanded.

    Supports ``<xi:include href="…"/>`` (W3C XInclude) and Open-PSA's ``<include file="…"/>``. Included files
    must be in or below the folder of `path`.

    Raises
    ------
    InputError
        A file is missing, is not XML, is outside the folder or includes itself, or the total exceeds the limits.
    """
    return _DocumentLoader(path, deadline).root


class _DocumentLoader:
    """Reads a document and its includes. Limits the total element count, since a file can be included many times."""

    def __init__(self, path: Path, deadline: ReadDeadline) -> None:
        self._folder = path.resolve().parent
        self._deadline = deadline
        self._limits = replace(
            XML_LIMITS, depth=XML_LIMITS.values
        ).with_env_overrides()  # no recursion, so deep nesting is safe
        self._element_count = 0
        self.root = self._read(path, ())

    def _read(self, path: Path, ancestors: tuple[Path, ...]) -> Element:
        file = str(path)
        self._deadline.check(file)
        data = read_bytes(path, XML_LIMITS)
        limits = replace(self._limits, time=min(self._limits.time, self._deadline.remaining_s))
        try:
            root = parse_xml(data, file, limits)
        except InputError:
            self._deadline.check(file)  # report a timeout if that caused the error
            raise
        if ancestors or b"include" in data:
            self._expand_includes(root, (*ancestors, path.resolve()))
        return root

    def _expand_includes(self, root: Element, ancestors: tuple[Path, ...]) -> None:
        stack = [root]
        while stack:
            element = stack.pop()
            self._element_count += 1
            if self._element_count > self._limits.values:
                raise make_limit_error(
                    element.file,
                    f"the XML has more than {self._limits.values} elements, counting included files",
                    "values",
                    element.line,
                )
            regular_children = [child for child in element.children if not _is_include(child)]
            stack.extend(regular_children)
            if len(regular_children) < len(element.children):
                expanded: list[Element] = []
                for child in element.children:
                    expanded.extend(
                        self._resolve_include(child, ancestors) if _is_include(child) else [child]
                    )
                element.children = expanded

    def _resolve_include(self, include: Element, ancestors: tuple[Path, ...]) -> list[Element]:
        """Return the elements that replace an include."""

        def make_error(message: str, hint: str) -> InputError:
            return InputError.single(include.file, message, hint, include.line)

        name = include.attributes.get("href") or include.attributes.get("file", "")
        path = Path(include.file).parent / unquote(name)
        if not name or "://" in name or include.attributes.get("parse", "xml") != "xml":
            raise make_error(f"unsupported include {name!r}", 'include an XML file: href="data.xml"')
        if not path.resolve().is_relative_to(self._folder):
            raise make_error(
                f"included file {name!r} is outside the main file's folder", "copy it into that folder"
            )
        if path.resolve() in ancestors:
            cycle = [parent.name for parent in ancestors[ancestors.index(path.resolve()) :]]
            raise make_error(f"a file includes itself: {' → '.join([*cycle, path.name])}", "remove the cycle")
        if len(ancestors) > _MAX_INCLUDE_DEPTH:
            raise make_error(
                f"includes are nested more than {_MAX_INCLUDE_DEPTH} deep", "merge some of the files"
            )
        fallback = [child for child in include.children if child.tag.endswith("fallback")]
        if not path.exists():
            if fallback:
                return fallback[0].children
            raise make_error(f"included file {name!r} does not exist", suggest_path(path))
        selected = [replace(include, children=[self._read(path, ancestors)])]
        pointer = include.attributes.get("xpointer", "/*")
        steps = _XPOINTER_PATTERN.fullmatch(pointer)
        if not steps:
            raise make_error(f"unsupported xpointer={pointer!r}", 'use xpointer="xpointer(/opsa-mef/*)"')
        for step in steps["steps"][1:].split("/"):
            selected = [child for parent in selected for child in parent.children if step in ("*", child.tag)]
        return selected


def _is_include(element: Element) -> bool:
    return element.tag == "include" or element.tag.endswith(":include")
