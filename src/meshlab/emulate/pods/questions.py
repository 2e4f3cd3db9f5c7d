"""The commands of exec probes, asked for what they ask: no program of the pod runs here.

Understood are ``sh -c`` scripts of pipes joined by ``&&``, from ``curl``, ``geth attach --exec``, ``grep`` and
``jq -e`` with a comparison. All else fails, with the reason: a stand-in may be stricter than a shell, never kinder.
"""

from __future__ import annotations

import json
import re
import shlex
import time
from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import Any
from urllib.parse import urlsplit

from meshlab.emulate.pods.programs import Image, insist

Call = Callable[[int, str, str, str], Awaitable[tuple[int, str]]]
"""Sends (port of the pod, method, path, body) and gives (HTTP status, text); 0 where nothing answers."""


class Failed(Exception):
    """The command ended with an error; the text is what it said."""


async def ask(command: Sequence[str], call: Call, image: Image | None, variables: Mapping[str, str]) -> str:
    """Gives what a probe's command says when it fails; nothing where it succeeds.

    Parameters
    ----------
    image
        What the container's image has; None where that is not known: then every program is there.
    variables
        The container's environment.
    """
    try:
        for pipe in _pipes(command, image, variables):
            text = ""
            for words in pipe:
                program = insist(image, words[0]) if image is not None else words[0]
                text = await _run(program, words[1:], text, call)
    except (Failed, ValueError, re.error) as error:  # what a shell would refuse is an answer too
        return str(error)
    return ""


def _pipes(
    command: Sequence[str], image: Image | None, variables: Mapping[str, str]
) -> list[list[list[str]]]:
    """Gives the pipes of a command, one after the other, each with the words of its programs."""
    if len(command) == 3 and command[1] == "-c" and command[0] in ("sh", "bash", "/bin/sh", "/bin/bash"):
        if image is not None:
            insist(image, command[0])
        text = re.sub(r"\$(\w+)|\$\{(\w+)\}", lambda m: variables.get(m[1] or m[2], ""), command[2])
        lexer = shlex.shlex(text, posix=True, punctuation_chars="|&;<>()")
        lexer.whitespace_split = True
        words = list(lexer)
    else:
        words = list(command)
    pipes: list[list[list[str]]] = [[[]]]
    for word in words:
        if word == "&&":
            pipes.append([[]])
        elif word == "|":
            pipes[-1].append([])
        elif set(word) <= set("|&;<>()"):
            raise Failed(f"the emulator does not support {word} in a probe")
        else:
            pipes[-1][-1].append(word)
    if not all(program for pipe in pipes for program in pipe):
        raise Failed("syntax error: a command is empty")
    return pipes


async def _run(program: str, words: Sequence[str], text: str, call: Call) -> str:
    if program == "curl":
        return await _curl(words, call)
    if program == "geth" and tuple(words[:2]) == ("attach", "--exec") and len(words) in (3, 4):
        return await _geth(words[2], call)
    if program == "grep":
        return _grep(words, text)
    if program == "jq" and len(words) == 2 and words[0] == "-e":
        return _jq(words[1], text)
    raise Failed(f"the emulator does not support {shlex.join([program, *words])[:100]} in a probe")


async def _curl(words: Sequence[str], call: Call) -> str:
    body = ""
    url = ""
    rest = list(words)
    while rest:
        word = rest.pop(0)
        if word in ("-d", "-H", "-m") and rest:
            value = rest.pop(0)
            body = value if word == "-d" else body
        elif re.fullmatch(r"-[sfS]+", word) is None:
            url = word
    address = urlsplit(url)
    path = address.path or "/"
    path += f"?{address.query}" if address.query else ""
    status, text = await call(address.port or 80, "POST" if body else "GET", path, body)
    if not status:
        raise Failed(f"curl: (7) Failed to connect to {address.hostname} port {address.port}")
    if status >= 400 and any(re.fullmatch(r"-s?f\w*", word) for word in words):
        raise Failed(f"curl: (22) The requested URL returned error: {status}")
    return text


_HEAD_AGE = re.compile(r'Date\.now\(\) / 1000 - eth\.getBlock\("latest"\)\.timestamp < (\d+)')


async def _geth(script: str, call: Call) -> str:
    """Evaluates how old the latest block is, through the calls that geth's console makes for it."""
    match = _HEAD_AGE.fullmatch(script.strip())
    if match is None:
        raise Failed(f"the emulator does not support {script[:100]!r} in geth's console")
    request = {"jsonrpc": "2.0", "id": 1, "method": "eth_getBlockByNumber", "params": ["latest", False]}
    status, text = await call(8545, "POST", "/", json.dumps(request))
    if not status:
        raise Failed("Fatal: Unable to attach to remote geth: connection refused")
    block = _member(json.loads(text), ["result", "timestamp"])
    return "true" if block is not None and time.time() - int(block, 16) < int(match[1]) else "false"


def _grep(words: Sequence[str], text: str) -> str:
    *options, pattern = words
    letters = "".join(options).replace("-", "")
    match = re.fullmatch if "x" in letters else re.search
    expression = re.escape(pattern) if "F" in letters else pattern
    found = [line for line in text.splitlines() if match(expression, line)]
    if not found or not set(letters) <= set("qxFE"):
        raise Failed(f"grep: no line with {pattern}" if not found else f"grep: unknown option in {letters}")
    return "" if "q" in letters else "\n".join(found)


_COMPARED = re.compile(r"(\.[\w.]+)(?: / (\d+))? (==|<|>) (?:(now)(?: - (\d+))?|(\S+))")


def _jq(expression: str, text: str) -> str:
    match = _COMPARED.fullmatch(expression.strip())
    if match is None:
        raise Failed(f"the emulator does not support the jq filter {expression[:100]!r} in a probe")
    path, over, how, now, minus, literal = match.groups()
    try:
        value = _member(json.loads(text), path.strip(".").split("."))
        wanted = time.time() - int(minus or 0) if now else json.loads(literal)
        value = value / int(over) if over else value
        holds = {"==": lambda: value == wanted, "<": lambda: value < wanted, ">": lambda: value > wanted}[
            how
        ]()
    except (TypeError, ValueError):
        holds = False
    if not holds:
        raise Failed(f"jq: {expression} is false")
    return "true"


def _member(data: Any, path: Sequence[str]) -> Any:
    for name in path:
        data = data.get(name) if isinstance(data, dict) else None
    return data
