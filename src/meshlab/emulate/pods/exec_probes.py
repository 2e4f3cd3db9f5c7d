"""Interpret the exec probes (command-based health checks) of emulated pods, without running any program from
the pod.

The interpreter supports ``sh -c`` scripts of pipelines joined by ``&&``, using ``curl``, ``geth attach
--exec``, ``grep``, a few ``jq`` filters and Reth's ``bash`` script, and meshlab's check of a chain's head at their
end. Anything else fails with an explanation, so the emulator never passes a probe that a real shell would fail.
"""

import json
import math
import operator
import re
import shlex
import time
from collections.abc import Mapping, Sequence
from urllib.parse import urlsplit

from meshlab.base.parsing.coercion import dig
from meshlab.emulate.pods.chain.interface import HttpSender
from meshlab.emulate.pods.chain.table import CLIENT_BY_PROGRAM
from meshlab.emulate.pods.command_validation import ImageContents, require_program

_HEAD_CHECK_PATTERN = re.compile(
    r'(?m)^(?P<command>.*) \| \{\n  read -r height age\n(?s:.*)"\$age" -lt (?P<limit>\d+)'
)
"""It finds the head's check in the readiness script of any release. What precedes it matters only under overload."""


class ProbeCommandError(Exception):
    """A probe command failed. The message is its error output."""


async def run_exec_probe(
    command: Sequence[str], send: HttpSender, image: ImageContents | None, variables: Mapping[str, str]
) -> str:
    """Return the command's error output, or an empty string on success.

    If `image` is None, every program is assumed to exist. `variables` is the container's environment.
    """
    command, max_head_age_s = _split_head_check(command)
    text = ""
    try:
        for pipeline in _parse_pipelines(command, image, variables):
            text = ""
            for words in pipeline:
                program = require_program(image, words[0]) if image is not None else words[0]
                text = await _run(program, words[1:], text, send)
    except (ProbeCommandError, ValueError, re.error) as error:  # syntax errors also fail the probe
        return str(error) if max_head_age_s is None else f"{_check_head('', max_head_age_s)}\n{error}"
    return "" if max_head_age_s is None else _check_head(text, max_head_age_s)


def _split_head_check(command: Sequence[str]) -> tuple[Sequence[str], int | None]:
    """Return a command without the check of a chain's head, and that check's limit; None if it has none."""
    if command and (match := _HEAD_CHECK_PATTERN.search(command[-1])):
        return [*command[:-1], match["command"]], int(match["limit"])
    return command, None


def _check_head(text: str, limit_s: int) -> str:
    """Return the output of a failed check of a chain's head. A test compares this with real shells."""
    match = re.fullmatch(r"(\S+) (-?\d+)", text.partition("\n")[0])
    if match is None:
        return "the client did not answer with a block"
    height, age_s = match[1], int(match[2])
    if height == "0":
        return "the head is the genesis block"
    return "" if age_s < limit_s else f"the head is {age_s} s old (block {height}); the limit is {limit_s} s"


def _parse_pipelines(
    command: Sequence[str], image: ImageContents | None, variables: Mapping[str, str]
) -> list[list[list[str]]]:
    """Split a command into pipelines, each a list of argument lists."""
    if len(command) == 3 and command[1] == "-c" and command[0] in ("sh", "bash", "/bin/sh", "/bin/bash"):
        if image is not None:
            require_program(image, command[0])
        text = re.sub(r"\$(\w+)|\$\{(\w+)\}", lambda m: variables.get(m[1] or m[2], ""), command[2])
        lexer = shlex.shlex(text, posix=True, punctuation_chars="|&;<>()")
        lexer.whitespace_split = True
        words = list(lexer)
    else:
        words = list(command)
    pipelines: list[list[list[str]]] = [[[]]]
    for word in words:
        if word == "&&":
            pipelines.append([[]])
        elif word == "|":
            pipelines[-1].append([])
        elif set(word) <= set("|&;<>()"):
            raise ProbeCommandError(f"the emulator does not support {word} in a probe")
        else:
            pipelines[-1][-1].append(word)
    if not all(program for pipeline in pipelines for program in pipeline):
        raise ProbeCommandError("syntax error: a command is empty")
    return pipelines


async def _run(program: str, words: Sequence[str], text: str, send: HttpSender) -> str:
    if program == "curl":
        return await _run_curl(words, send)
    if program == "bash" and len(words) == 3 and (match := _BASH_HEAD_PATTERN.match(words[1])):
        return await _run_bash_head(int(match[1]), words[2], send)
    client = CLIENT_BY_PROGRAM.get(program)
    if client and client.run_probe and (output := await client.run_probe(words, send)) is not None:
        return output
    if program == "grep":
        return _run_grep(words, text)
    if program == "jq" and len(words) == 2 and words[0] == "-e":
        return _run_jq(words[1], text)
    if (
        program == "jq"
        and len(words) == 2
        and words[0] == "-r"
        and (match := _JQ_HEAD_PATTERN.fullmatch(words[1]))
    ):
        return _format_head(match, text)
    raise ProbeCommandError(f"the emulator does not support {shlex.join([program, *words])[:100]} in a probe")


_BASH_HEAD_PATTERN = re.compile(r"exec 3<>/dev/tcp/127\.0\.0\.1/(\d+) .*let age=EPOCHSECONDS")


async def _run_bash_head(port: int, request: str, send: HttpSender) -> str:
    """Stand in for the script that requests a block and prints its height and age. A test runs it in a real bash."""
    status, text = await send(port, "POST", "/", request)
    if not status:
        raise ProbeCommandError("bash: connect: Connection refused")
    head = json.loads(text).get("result")
    return f"{int(head['number'], 16)} {int(time.time()) - int(head['timestamp'], 16)}" if head else ""


async def _run_curl(words: Sequence[str], send: HttpSender) -> str:
    body = ""
    url = ""
    remaining_args = list(words)
    while remaining_args:
        word = remaining_args.pop(0)
        if word in ("-d", "-H", "-m") and remaining_args:
            value = remaining_args.pop(0)
            body = value if word == "-d" else body
        elif re.fullmatch(r"-[sfS]+", word) is None:
            url = word
    address = urlsplit(url)
    path = address.path or "/"
    path += f"?{address.query}" if address.query else ""
    status, text = await send(address.port or 80, "POST" if body else "GET", path, body)
    if not status:
        raise ProbeCommandError(f"curl: (7) Failed to connect to {address.hostname} port {address.port}")
    if status >= 400 and any(re.fullmatch(r"-s?f\w*", word) for word in words):
        raise ProbeCommandError(f"curl: (22) The requested URL returned error: {status}")
    return text


def _run_grep(words: Sequence[str], text: str) -> str:
    *options, pattern = words
    letters = "".join(options).replace("-", "")
    match = re.fullmatch if "x" in letters else re.search
    expression = re.escape(pattern) if "F" in letters else pattern
    matching_lines = [line for line in text.splitlines() if match(expression, line)]
    if not matching_lines or not set(letters) <= set("qxFE"):
        raise ProbeCommandError(
            f"grep: no line with {pattern}" if not matching_lines else f"grep: unknown option in {letters}"
        )
    return "" if "q" in letters else "\n".join(matching_lines)


_JQ_COMPARISON_PATTERN = re.compile(r"(\.[\w.]+)(?: / (\d+))? (==|<|>) (?:(now)(?: - (\d+))?|(\S+))")


_JQ_HEAD_PATTERN = re.compile(
    r'\.(?P<path>[\w.]+) \| select\(\.\) \| "\\\(\.(?P<height>\w+)(?: // (?P<default>0))?\)'
    r' \\\(now - \(?\.(?P<time>\w+)(?: // 0\))?(?: / (?P<divisor>\d+))? \| floor\)"'
)


def _format_head(match: re.Match[str], text: str) -> str:
    """Evaluate the jq filter that prints a head's height and age."""
    head = dig(json.loads(text or "null"), *match["path"].split("."))
    if not isinstance(head, dict):
        return ""
    age_s = time.time() - head.get(match["time"], 0) / int(match["divisor"] or 1)
    return f"{head.get(match['height'], match['default'] or 'null')} {math.floor(age_s)}"


def _run_jq(expression: str, text: str) -> str:
    match = _JQ_COMPARISON_PATTERN.fullmatch(expression.strip())
    if match is None:
        raise ProbeCommandError(
            f"the emulator does not support the jq filter {expression[:100]!r} in a probe"
        )
    path, divisor, comparison, now, offset_s, literal = match.groups()
    try:
        value = dig(json.loads(text), *path.strip(".").split("."))
        expected = time.time() - int(offset_s or 0) if now else json.loads(literal)
        value = value / int(divisor) if divisor else value
        compare = {"==": operator.eq, "<": operator.lt, ">": operator.gt}[comparison]
        passed = compare(value, expected)
    except TypeError, ValueError:
        passed = False
    if not passed:
        raise ProbeCommandError(f"jq: {expression} is false")
    return "true"
