"""Find the secrets in a configuration file.

Masking a harmless value in a log costs little, but refusing a file blocks a deployment. So a value that the
scanner marks is accepted here if it is a path, a public identifier or a published default.
"""

import re

from meshlab.base.masking.encodings import LogContent
from meshlab.base.masking.scanner import MARKED_RUN_PATTERN, Scanner
from meshlab.base.masking.vocabulary import CREDENTIAL_WORDS, HASH_WORDS

_ASSIGNMENT_PATTERN = re.compile(r"(?<![\w.-])([\w.-]++)[\"']?\s*[=:](?>[\s\"'\[,-]|0x[0-9a-f]{64})*+\Z")
"""The name of a value, or of the list of hashes that the value continues."""
_PATH_PATTERN = re.compile(
    r"(?:\.{1,2}|~|\$\w+|/[\w.-]+)(?:/[\w.-]+)+/?"
    r"|[\w./-]+\.(?:hex|json|txt|key|pem|jwt|toml|ya?ml|conf)"
    r"|(?:[\w.-]*/)+(?:jwt|jwt[-_]?secret|nodekey|keystore|secrets)/?|(?:jwt|secrets?|keys|keystore|config|data)/[\w./-]+"
)
_RANDOM_PART_PATTERN = re.compile(r"[0-9a-fA-F]{64}|^[A-Za-z\d/]*(?:[A-Z][a-z\d/]*+){4}$")
"""A key in hexadecimal, or base64 that happens to start with a slash."""
_HASH_PATTERN = re.compile(r"(?:0x)?[0-9a-fA-F]{64}|[1-9A-HJ-NP-Za-km-z]{43,44}")
_HASH_NAME_PATTERN = re.compile(rf"{HASH_WORDS}|code|salt|difficulty|target", re.IGNORECASE)
_PUBLIC_NAME_PATTERN = re.compile(r"(?i:sha256|storage_?keys?|withdrawal[-_]?credentials)$")
_SECRET_NAME_PATTERN = re.compile(rf"{CREDENTIAL_WORDS}|priv|signer|wallet|[ps]k\b", re.IGNORECASE)
_ADDRESS_PATTERN = re.compile(r"0x[0-9a-fA-F]{40}")
_TOKEN_CONTRACT_PATTERN = re.compile(r"(?i:(?:^|fee|gas|deposit|native|staking)[-_]?token)$")
_DEFAULTS = {("InfluxDBPassword", "test"), ("InfluxDBToken", "test")}
"""`geth dumpconfig` always writes them."""


def find_secret_lines(text: str, file_name: str) -> list[int]:
    """Return the numbers of the lines that hold a secret, starting at 1."""
    data = text.replace("\r\n", "\n").replace("\r", "\n").encode()
    content = LogContent(data)
    scanner = Scanner(content.text)
    scanner.scan(0, len(content.text))
    numbers: set[int] = set()
    number, position = 1, 0
    for run in MARKED_RUN_PATTERN.finditer(content.map_to_log(scanner.marks)):
        number += data.count(b"\n", position, run.start())
        position = run.start()
        value = data[position : run.end()].decode(errors="replace")
        before = data[max(0, position - 1000) : position].decode(errors="replace")
        if not _is_public(value.strip(), before, file_name):
            numbers.update(number + index for index, line in enumerate(value.split("\n")) if line.strip())
    return sorted(numbers)


def _is_public(value: str, before: str, file_name: str) -> bool:
    """Return whether a marked value is harmless. A value on a line of its own is named by its file."""
    line_prefix = before.rpartition("\n")[2]
    if re.search(r"://[^\s\"']*$", line_prefix):
        return False  # It is part of a URL.
    if _PATH_PATTERN.fullmatch(value):
        return len(value) < 256 and not _RANDOM_PART_PATTERN.search(value)
    if assignment := _ASSIGNMENT_PATTERN.search(before):
        name = assignment[1]
    elif not line_prefix:
        name = file_name
    else:
        return False
    if _HASH_PATTERN.fullmatch(value):
        if _PUBLIC_NAME_PATTERN.search(name):
            return True
        return bool(_HASH_NAME_PATTERN.search(name)) and not _SECRET_NAME_PATTERN.search(name)
    if _ADDRESS_PATTERN.fullmatch(value):
        return bool(_TOKEN_CONTRACT_PATTERN.search(name))
    return (name, value) in _DEFAULTS
