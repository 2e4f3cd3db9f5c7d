"""Mask the secrets in a string, or more strictly in the arguments of a container."""

import re
from collections.abc import Iterable, Iterator
from functools import lru_cache

from meshlab.base.masking.commands import CREDENTIAL_NAME, SHORT_FLAGS
from meshlab.base.masking.encodings import LogContent
from meshlab.base.masking.scanner import MARKED_RUN_PATTERN, WITHHELD, Scanner
from meshlab.base.masking.vocabulary import SECRET_NAMES

MASK = "********"
WITHHELD_NOTICE = f"{MASK} (withheld: too long or too complex to mask)"

_CREDENTIAL_FLAG_REGEX = rf"(?:-{CREDENTIAL_NAME}|{SHORT_FLAGS})"
_SHELL_VALUE_REGEX = r"""(?:"[^"]*"|'[^']*'|\S+)"""
_CREDENTIAL_FLAG = re.compile(_CREDENTIAL_FLAG_REGEX, re.IGNORECASE)
_FLAG_ASSIGNMENT_PATTERN = re.compile(rf"{_CREDENTIAL_FLAG_REGEX}=", re.IGNORECASE)
_INLINE_CREDENTIAL = re.compile(
    rf"(?<![\w.-])({CREDENTIAL_NAME}(?:=|: +(?:(?:bearer|basic|token) +)?)"
    rf"|{_CREDENTIAL_FLAG_REGEX} +(?!-)|-p(?=[^\s=]+(?:\s|$))){_SHELL_VALUE_REGEX}",
    re.IGNORECASE,
)
_JSON_CREDENTIAL = re.compile(
    rf"""((?<!\\)(\\*["']){CREDENTIAL_NAME}\2 *: *\2)(?:(?!(?<!\\)\2).)+""", re.IGNORECASE
)
_SUSPECT_VALUE_PATTERN = re.compile(rf"://\S*[@?]|\n|(?:{SECRET_NAMES}|key)\S*\s*[=:]", re.IGNORECASE)
_URL_USERINFO_PATTERN = re.compile(r"(?<=://)[^\s/]+(?=@)")
_POSSIBLE_TOKEN_PATTERN = re.compile(r"[A-Za-z0-9+_]{20,}|[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}")


def mask_text(text: str, *, keep_lines: bool = False) -> str:
    """Return a text with `MASK` in place of each secret. With `keep_lines`, the other lines keep their numbers.

    Examples
    --------
    >>> mask_text("postgres://app:hunter2@db/shop")
    'postgres://app:********@db/shop'
    """
    data = text.encode(errors="replace")
    content = LogContent(data)
    scanner = Scanner(content.text)
    scanner.scan(0, len(content.text))
    if not scanner.counts:
        return data.decode()
    parts = []
    position = 0
    for run in MARKED_RUN_PATTERN.finditer(content.map_to_log(scanner.marks)):
        parts.append(data[position : run.start()].decode(errors="replace"))
        parts.append(WITHHELD_NOTICE if run[0].startswith(WITHHELD) else MASK)
        if keep_lines:
            parts.append("\n" * data.count(b"\n", *run.span()))
        position = run.end()
    return "".join(parts) + data[position:].decode(errors="replace")


def may_hold_secret(value: str) -> bool:
    """Return whether a plan must hide the value of a setting. This is stricter than `mask_text`."""
    return _SUSPECT_VALUE_PATTERN.search(value) is not None or mask_text(value) != value


def mask_arguments(arguments: Iterable[str], previous: str = "") -> Iterator[str]:
    """Mask each argument of a command that may be a credential. `previous` is the argument before the first."""
    for argument in arguments:
        is_value = _CREDENTIAL_FLAG.fullmatch(previous) and not argument.startswith("--")
        yield MASK if is_value else mask_argument(argument)
        previous = argument


@lru_cache(4096)
def mask_argument(argument: str) -> str:
    """Mask one argument, which may be a whole shell script. Replicas repeat their arguments, hence the cache."""
    if "\n" not in argument and (assignment := _FLAG_ASSIGNMENT_PATTERN.match(argument)):
        return assignment[0] + MASK
    # First, because the pattern for flags would mask only the first word of a mnemonic or key array.
    argument = mask_text(argument)
    argument = _JSON_CREDENTIAL.sub(rf"\1{MASK}", argument)
    argument = _INLINE_CREDENTIAL.sub(rf"\1{MASK}", argument)
    argument = _URL_USERINFO_PATTERN.sub(MASK, argument)
    return _POSSIBLE_TOKEN_PATTERN.sub(_mask_random_word, argument)


def _mask_random_word(word: re.Match[str]) -> str:
    """Mask a long word with digits, such as an API key in the path of an RPC URL."""
    return MASK if any(character.isdigit() for character in word[0]) else word[0]
