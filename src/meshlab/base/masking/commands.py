"""Locate the credentials in a command line, whether it is plain text or a JSON or YAML list of arguments."""

import re
from typing import NamedTuple

from meshlab.base.masking.kubernetes import MAX_SECRET_BYTES, Span
from meshlab.base.masking.vocabulary import CREDENTIAL_WORDS

CREDENTIAL_NAME = rf"(?=[\w.-]{{0,80}}?(?:{CREDENTIAL_WORDS}))[\w.-]{{1,120}}"
SHORT_FLAGS = r"-[apuw]|--user"
"""The flags after which redis-cli, mysql, curl and ldapsearch take a password."""

ARGUMENT_SEPARATOR = rb"(?: +(?:\\\r?\n *)?|\\*[\"'],\s*\\*[\"']|\r?\n(?: *- | +)(?![\w ]{1,40}:\s))"
"""Between two arguments in a shell, in JSON, and in YAML or `kubectl describe`."""
ARGUMENT_VALUE = (
    rb"(?!-)(?P<quote>\\*[\"'](?![\s,\]}]))?"
    rb"(?P<secret>(?(quote)[^\"'\\\n]+|(?:(?<=[\"'])[^\"'\\\n]+|[^\s\"'\\]*[^\s\"'\\\])])))"
)
"""It excludes quotes and backslashes, so that masked JSON stays valid."""
ARGUMENTS = rb"(?P<secret>[\s\"'])"
"""Follows the name of a program in a pattern, and marks where `list_arguments` starts."""

_MAX_ARGUMENTS = 100
_WORD_PARTS = (
    rb"(?<![\w.]{3})'[^']{0,8000}+'",  # A quote after a word ends the string that holds the command.
    rb"(?<=[ ='])\"(?>[^\"\\\n]|\\.)*+\"",
    rb"\\\"[^\"\n]*+\"(?= )",  # the same, inside a JSON string
    rb"\$\([^()\n]*+\)",
    rb"[^\s\"'\\;|&<>]",
)
_SHELL_WORD_PATTERN = re.compile(rb"(?>[ \t]|\\{1,2}\r?\n|\r?\n *- )++((?>%b)++)" % b"|".join(_WORD_PARTS))
_LIST_ITEM_PATTERN = re.compile(rb"[\"']?,\s*(\"[^\"\n]*+\"|'[^'\n]*+')(?!:)")
_START = rb"(?<![\w.-])"
_ATTACHED_USER = rb"(?:-u|--user)=?(?=[\"']?[^\s:=]*:)"
_SHORT_FLAG = _ATTACHED_USER + rb"|(?:%b)%b|--user=|-p(?![\w.-]*=[^=\s\"'\\\]])" % (
    SHORT_FLAGS.encode(),
    ARGUMENT_SEPARATOR,
)
_NAME = rb"(?i:%b)" % CREDENTIAL_NAME.encode()
_NAMED_FLAG = rb"-%b%b|%b(?:=|: +(?i:(?:bearer|basic|token) +)?)" % (_NAME, ARGUMENT_SEPARATOR, _NAME)
_SHORT_FLAG_PATTERN = re.compile(rb"%b(?:%b)%b" % (_START, _SHORT_FLAG, ARGUMENT_VALUE))
_ANY_FLAG_PATTERN = re.compile(rb"%b(?:%b|%b)%b" % (_START, _NAMED_FLAG, _SHORT_FLAG, ARGUMENT_VALUE))
_QUOTED_LOGIN_PATTERN = re.compile(rb"(?:\\*[\"']:(?=[^\s\[{])|(?<=:)(?=\\*[\"']))" + ARGUMENT_VALUE)
"""The rest of a login whose parts are quoted separately, as in ``"user":'password'``."""


class Argument(NamedTuple):
    """An argument of a command, and its range in the text."""

    text: bytes
    start: int
    end: int


def list_arguments(command: re.Match[bytes]) -> list[Argument]:
    """Return each argument, without its outer quotes, up to the next command."""
    position = command.start("secret")
    limit = position + MAX_SECRET_BYTES
    pattern = _LIST_ITEM_PATTERN if command["secret"] in b"\"'" else _SHELL_WORD_PATTERN
    arguments: list[Argument] = []
    while len(arguments) < _MAX_ARGUMENTS and (word := pattern.match(command.string, position, limit)):
        position = word.end()
        start, end = word.span(1)
        if b'\\"' in (word[1][:2], word[1][-2:]):
            continue  # The scanner reads the command again without its escapes.
        start += word[1].startswith((b'"', b"'"))
        end -= word[1].endswith((b'"', b"'"))
        arguments.append(Argument(command.string[start:end], start, end))
    return arguments


def find_client_passwords(command: re.Match[bytes]) -> list[Span]:
    """Return the values of `SHORT_FLAGS` in the ``secret`` group, which follows the name of a known client."""
    return _find_values(_SHORT_FLAG_PATTERN, command)


def find_command_credentials(command: re.Match[bytes]) -> list[Span]:
    """Return every value that may be a credential in the ``secret`` group, which is known to be a command."""
    return _find_values(_ANY_FLAG_PATTERN, command)


def _find_values(pattern: re.Pattern[bytes], command: re.Match[bytes]) -> list[Span]:
    spans = []
    for match in pattern.finditer(command.string, *command.span("secret")):
        spans.append(match.span("secret"))
        if password := _QUOTED_LOGIN_PATTERN.match(command.string, match.end(), command.end("secret")):
            spans.append(password.span("secret"))
    return spans
