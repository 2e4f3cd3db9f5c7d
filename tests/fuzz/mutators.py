"""Random mutations of a document's structure, text or bytes."""

from __future__ import annotations

import copy
import io
import json
import random
import re
import zipfile
from collections.abc import Callable
from functools import lru_cache
from typing import Any

import yaml

EDGE_CASE_VALUES: tuple[Any, ...] = (
    None, True, False, 0, -1, 1, 10**30, -(10**30), 1e308, 5e-324, "", " ", "-1", "0", "1e999", "nan", ".inf",
    "NaN", "-5ms", "0s", "1e300s", "1e300GiB", "-1GiB", "101%", "-2%", "99/0", "banana", "../../x",
    "/etc/passwd", "javascript:x", "10.0.0.0/33", "::/0", "256.1.1.1", "<b>", "[red]x[/x]", "[/]",
    "[link=http://x]y", "${HOME}", "{{7*7}}", "%s%n", "a\u202eb", "\u0000", "\ud7ff", "é" * 40, "x" * 5_000,
    "*", "&a", "<<", "!!int", "~", "yes", "0x1F", "0o17", "1_000", "2026-13-45", "12:30:45", [], {}, [[]],
    [None], {"": None}, {"a": {"b": {"c": {}}}}, [1, "a", None, {}], ["x"] * 300,
)  # fmt: skip
TOKENS = (
    "<", ">", "&", "&#0;", "&amp;", "]]>", "<!--", "<![CDATA[", "<!DOCTYPE a [<!ENTITY b 'c'>]>", "<?x?>",
    "</a>", "<a>", "{", "}", "[", "]", '"', "'", "`", "\\", "|", ":", "- ", "? ", "---\n", "...\n",
    "%YAML 9.9\n", "!!binary ", "&x ", "*x", "<<: *x\n", "#", "\t", "\r", "\n", "\x00", "\x1b[31m", "\u2028",
    "\ufeff", ",", ";", "end\n", "subgraph z\n", "-->", "-.->", "```", "```mermaid\n", "NaN", "1e999",
    "9" * 400, "\\ud800", "\\u0000", "null", "true", "-0",
)  # fmt: skip
ENCODINGS = ("utf-16", "utf-32", "latin-1", "utf-7", "utf-8-sig", "cp037")


def mutate(text: str, syntax: str, rng: random.Random) -> bytes:
    """Apply one to three mutations and encode the result. The output depends only on the arguments."""
    for _ in range(rng.choice((1, 1, 1, 2, 3))):
        text = _mutate_once(text, syntax, rng)
    return _encode(text, rng)


def wrap_in_zip(data: bytes) -> bytes:
    archive = io.BytesIO()
    with zipfile.ZipFile(archive, "w", zipfile.ZIP_DEFLATED) as files:
        files.writestr(zipfile.ZipInfo("coral/node.log"), data)
    return archive.getvalue()


def corrupt_bytes(data: bytes, count: int, rng: random.Random) -> bytes:
    """Overwrite `count` random bytes."""
    buffer = bytearray(data)
    for _ in range(count if data else 0):
        buffer[rng.randrange(len(buffer))] = rng.randrange(256)
    return bytes(buffer)


def _mutate_once(text: str, syntax: str, rng: random.Random) -> str:
    if rng.random() < 0.2:
        return _perturb_value(text, rng)
    mutators: list[Callable[[str, random.Random], str]] = [
        _delete_span,
        _insert_token,
        _duplicate_lines,
        _move_line,
        _nest,
        _replace_number,
        _replace_word,
    ]
    if syntax in ("yaml", "block", "json", "jsonl") and rng.random() < 0.6:
        return _mutate_structure(text, syntax, rng)
    return rng.choice(mutators)(text, rng)


def _mutate_structure(text: str, syntax: str, rng: random.Random) -> str:
    """Replace, delete, nest or duplicate one value in the parsed document."""
    try:
        first, _, rest = text.partition("\n") if syntax == "jsonl" else (text, "", "")
        tree = copy.deepcopy(_parse_tree(first, syntax))
    except Exception:
        return _insert_token(text, rng)
    slots = list(iter_slots(tree))
    if not slots:
        return _insert_token(text, rng)
    container, key = rng.choice(slots)
    mutation = rng.randrange(8)
    other, other_key = rng.choice(slots)
    if mutation <= 2:
        container[key] = copy.deepcopy(rng.choice(EDGE_CASE_VALUES))
    elif mutation == 3:
        container[key] = copy.deepcopy(other[other_key])
    elif mutation == 4:
        del container[key]
    elif mutation == 5:
        value = container[key]
        for _ in range(rng.choice((1, 3, 120, 200 if syntax in ("yaml", "block") else 2_000))):
            value = [value] if rng.random() < 0.5 else {"a": value}
        container[key] = value
    elif isinstance(container, list):
        container.extend(copy.deepcopy(container[key]) for _ in range(rng.choice((1, 2, 50))))
    else:
        container[rng.choice(("x" * 3_000, "", "name", "at", "<<", str(key) + "s", "é", "null"))] = container[
            key
        ]
    try:
        if syntax == "block":  # some importers detect a format by its line prefixes
            return str(yaml.safe_dump(tree, sort_keys=False, allow_unicode=True))
        indent = rng.choice((None, 1))
        # Without indentation first: the indenting encoder takes quadratic time to reject a tree that is too deep.
        serialized = json.dumps(tree, ensure_ascii=False)
        if indent:
            serialized = json.dumps(tree, indent=indent, ensure_ascii=False)
    except RecursionError, TypeError, ValueError:
        return _nest(text, rng)
    return serialized + (f"\n{rest}" if syntax == "jsonl" else "")


@lru_cache(maxsize=64)
def _parse_tree(text: str, syntax: str) -> Any:
    if syntax not in ("yaml", "block"):
        return json.loads(text)
    from ruamel.yaml import YAML

    yaml = YAML(typ="safe", pure=True)
    yaml.composer.warn_double_anchors = False  # a mutation can repeat an anchor
    return yaml.load(text)


def iter_slots(tree: Any) -> Any:
    """Yield the container and key of every nested value."""
    pending = [tree]
    while pending:
        node = pending.pop()
        if not isinstance(node, (dict, list)):
            continue
        keys = node if isinstance(node, dict) else range(len(node))
        for key in keys:
            yield node, key
            if isinstance(node[key], (dict, list)):
                pending.append(node[key])


def _delete_span(text: str, rng: random.Random) -> str:
    start = rng.randrange(len(text) + 1)
    return text[:start] + text[min(len(text), start + rng.choice((1, 5, 50, 10**9))) :]


def _insert_token(text: str, rng: random.Random) -> str:
    at = rng.randrange(len(text) + 1)
    return text[:at] + rng.choice(TOKENS) * rng.choice((1, 1, 1, 2, 400, 5_000)) + text[at:]


def _duplicate_lines(text: str, rng: random.Random) -> str:
    lines = text.split("\n")
    at = rng.randrange(len(lines))
    count = rng.randrange(1, 6)
    return "\n".join(
        lines[: at + count] + lines[at : at + count] * rng.choice((1, 1, 30)) + lines[at + count :]
    )


def _move_line(text: str, rng: random.Random) -> str:
    lines = text.split("\n")
    lines.insert(rng.randrange(len(lines)), lines.pop(rng.randrange(len(lines))))
    return "\n".join(lines)


def _nest(text: str, rng: random.Random) -> str:
    depth = rng.choice((5, 90, 300, 5_000))
    opening, closing = rng.choice(
        (("[", "]"), ("{a: ", "}"), ('{"a":', "}"), ("<not>", "</not>"), ("subgraph a\n", "end\n"))
    )
    at = rng.randrange(len(text) + 1)
    end = rng.randrange(at, len(text) + 1)
    return text[:at] + opening * depth + text[at:end] + closing * rng.choice((depth, 0)) + text[end:]


def _replace_number(text: str, rng: random.Random) -> str:
    matches = list(re.finditer(r"-?\d+(?:\.\d+)?", text))
    if not matches:
        return _insert_token(text, rng)
    match = rng.choice(matches)
    value = rng.choice(
        (
            "-1",
            "0",
            "1e400",
            "-0.0",
            "99999999999999999999",
            "1.5",
            "00",
            "1e-400",
            "NaN",
            "0x7f",
            "9" * 5_000,
        )
    )
    return text[: match.start()] + value + text[match.end() :]


def _perturb_value(text: str, rng: random.Random) -> str:
    """Rescale a number or swap a word, which often leaves the document valid."""
    matches = list(re.finditer(r"(?<![\w.])\d+(?:\.\d+)?", text))
    if not matches:
        return _replace_word(text, rng)
    match = rng.choice(matches)
    value = float(match[0])
    replacement = rng.choice(
        (f"{value * 10:.12g}", f"{value + 1:.12g}", f"{value / 2:.12g}", f"{value * 1e6:.12g}", match[0] * 2)
    )
    return text[: match.start()] + replacement + text[match.end() :]


def _replace_word(text: str, rng: random.Random) -> str:
    matches = list(re.finditer(r"[A-Za-z][\w-]+", text))
    if len(matches) < 2:
        return _insert_token(text, rng)
    match = rng.choice(matches)
    other = rng.choice(matches)
    return (
        text[: match.start()]
        + rng.choice((other[0], other[0], "x" * 5_000, "[/b]", "%n"))
        + text[match.end() :]
    )


def _encode(text: str, rng: random.Random) -> bytes:
    chance = rng.random()
    if chance < 0.03:
        return text.encode(rng.choice(ENCODINGS), errors="replace")
    data = text.encode("utf-8", errors="surrogatepass")
    return corrupt_bytes(data, rng.choice((1, 3, 30)), rng) if chance < 0.15 else data
