"""Parse a rendered capacity plan into its links, anchors and unlinked text."""

from __future__ import annotations

import re
from dataclasses import dataclass, field
from html.parser import HTMLParser

VOID_TAGS = {"meta", "img", "br", "path", "line", "circle", "rect"}


@dataclass
class ReportLink:
    target: str
    text: str
    number: bool


@dataclass
class ReportPageParser(HTMLParser):
    """Collects a page's ids, links and external resources, and the unlinked text of its sections."""

    ids: list[str] = field(default_factory=list)
    links: list[ReportLink] = field(default_factory=list)
    unlinked_text: list[str] = field(default_factory=list)
    resource_urls: list[str] = field(default_factory=list)
    links_by_ancestor: dict[str, list[str]] = field(default_factory=dict)
    _open: list[tuple[str, dict[str, str]]] = field(default_factory=list)

    def __post_init__(self) -> None:
        super().__init__()

    def handle_starttag(self, tag: str, attributes: list[tuple[str, str | None]]) -> None:
        attrs = {name: value or "" for name, value in attributes}
        if "id" in attrs:
            self.ids.append(attrs["id"])
            self.links_by_ancestor[attrs["id"]] = []
        self.resource_urls += [attrs[name] for name in ("src", "srcset", "action", "data") if name in attrs]
        if tag == "link":
            self.resource_urls.append(attrs.get("href", "link"))
        if tag == "a":
            self.links.append(ReportLink(attrs.get("href", ""), "", attrs.get("class") == "n"))
            for _, outer in self._open:
                if "id" in outer:
                    self.links_by_ancestor[outer["id"]].append(attrs.get("href", ""))
        if tag not in VOID_TAGS:
            self._open.append((tag, attrs))

    def handle_endtag(self, tag: str) -> None:
        while self._open and self._open.pop()[0] != tag:
            pass

    def handle_data(self, text: str) -> None:
        tags = [tag for tag, _ in self._open]
        if "a" in tags:
            self.links[-1].text += text
        elif "section" in tags and not self._is_inside("sources-and-methods"):
            self.unlinked_text.append(text)

    def _is_inside(self, name: str) -> bool:
        return any(attrs.get("id") == name for _, attrs in self._open)


def find_numbers(text: str) -> list[str]:
    """Return the first digit of each number, ignoring names, addresses (10.0.0.0/8) and settings (a = 1, b.c: 1)."""
    text = re.sub(r"[Nn]\+1|\d+(\.\d+){3}(/\d+)?(:\d+)?|=\s?[\w.,]+|[a-z]\.[a-z-]+: \w+", "", text)
    return re.findall(r"(?<![\w.\-/])\d", text)


def parse_page(html: str) -> ReportPageParser:
    page = ReportPageParser()
    page.feed(html)
    return page


def find_markdown_numbers(text: str) -> list[tuple[str, str]]:
    """Return the (text, anchor) of each linked number before the sources section of a Markdown plan."""
    body = text.split("## Sources and methods")[0]
    matches = re.findall(r"\[((?:[^\[\]\\]|\\.)*)\]\(#(basis\d+)\)", body)
    return [(re.sub(r"\\(.)", r"\1", label), anchor) for label, anchor in matches]
