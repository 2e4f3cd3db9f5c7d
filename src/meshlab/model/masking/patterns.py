"""Patterns that locate secrets in logs, configurations and manifests.

They cover:

- PEM private keys, including the base64 form in talosconfig, kubeconfig and machine configurations;
- tokens with a recognisable format (Vault, AWS, GitHub, age, JWT, bearer);
- password, token and secret fields, as in Talos (siderolabs/talos pkg/machinery/config/types, `Redact`);
- join tokens on kernel command lines, and passwords in URLs and pod environments;
- credentials in connection strings, image names, URLs and quoted commands;
- Solana key pairs, as a list of 64 bytes or in base58;
- unseal key shares and the data of Kubernetes Secrets.
"""

from __future__ import annotations

import base64
import binascii
import re
from collections.abc import Callable
from typing import NamedTuple

from meshlab.model.masking.commands import (
    ARGUMENT_SEPARATOR,
    ARGUMENT_VALUE,
    find_client_passwords,
    find_command_credentials,
)
from meshlab.model.masking.kubernetes import (
    BLOCK_SCALAR_HEADER,
    KUBERNETES_SECRET,
    NEEDS_MORE_INPUT,
    Span,
    find_secret_value_spans,
)
from meshlab.model.masking.urls import URL_KEY_PREFILTER, find_url_keys

__all__ = [
    "KUBERNETES_SECRET",
    "NEEDS_MORE_INPUT",
    "SECRET_LINE_PREFILTER",
    "SecretPattern",
    "Span",
    "find_secret_candidates",
]

Match = re.Match[bytes]


class SecretPattern(NamedTuple):
    """A rule that detects one type of secret.

    Parameters
    ----------
    label
        The type of secret, as listed in the incident manifest.
    keywords
        Lowercase prefixes. Every match starts with one of them, except that ``@`` follows the secret.
        Without keywords, a match starts where `prefilter` matches.
    prefilter
        A cheap lowercase regex for the text that follows the keyword on the same line.
    secret
        The full regex, matched at the keyword. Its ``secret`` group is masked. None for Kubernetes Secrets.
    confirm
        Returns False for a match that is a false positive.
    narrow
        Returns the parts of the ``secret`` group to mask, if not all of it is secret.
    """

    label: str
    keywords: tuple[bytes, ...]
    prefilter: bytes
    secret: re.Pattern[bytes] | None = None
    confirm: Callable[[Match], bool] = lambda match: True
    narrow: Callable[[Match], list[Span]] | None = None

    def find_spans(self, data: bytes, offset: int, has_more_input: bool) -> list[Span]:
        """Return the byte ranges to mask for the keyword at `offset`, or `NEEDS_MORE_INPUT`."""
        if self.secret is None:
            return find_secret_value_spans(data, offset, has_more_input=has_more_input)
        match = self.secret.match(data, offset)
        if match is None:
            return []
        if has_more_input and match.end() > len(data) - 8:  # The secret may continue in the next chunk.
            return NEEDS_MORE_INPUT
        if not match["secret"] or not self.confirm(match):
            return []
        if self.narrow is not None:
            return self.narrow(match)
        return (
            _find_yaml_scalar_spans(match, has_more_input)
            if _is_unquoted_yaml_entry(match)
            else [match.span("secret")]
        )


_KEY_SEPARATOR = rb"(?:\\*[\"'])?[ \t]*[:=]"
# Groups: `named` is the closing quote of a quoted key, `gap` the separator with its spaces, and `quote` the
# opening quote of the value.
_ASSIGNED_VALUE_PATTERN = (
    rb"(?P<named>\\*[\"'])?(?P<gap>[ \t]*[:=]>?[ \t]*)(?P<quote>\\*[\"'])?(?!\$[({]|\{\{)"
    rb"(?P<secret>(?(quote)(?:(?!(?<!\\)(?P=quote))[^\n])+|[^\s\"'&]*[^\s\"'&,;)}\]]))"
)
_PLACEHOLDER_PATTERN = re.compile(
    rb"(?i)(?:null|nil|none|true|false|unset|undefined|\(?redacted\)?|simple|[x*.]+|-+)$|<[^>]*>$|hmac-sha256:"
    rb"|\$[({]|\$[A-Z_]+$|\{\{|/(?:var|etc|run|usr|home|opt|tmp|mnt|secrets?|vault)/|file:"
)
_OBJECT_NAME_PATTERN = re.compile(
    rb"(?!.*[a-z0-9]{24})(?:[a-z0-9.-]{1,63}/)?[a-z][a-z0-9]*(?:[-.][a-z0-9]+)*$"
)
"""A Kubernetes object name. `secret="kube-system/vault-tls"` is a reference and needs no masking."""
_RANDOM_TOKEN_PATTERN = re.compile(rb"(?=[^\d]*\d)(?=[^A-Za-z]*[A-Za-z])[\w.~+/=:-]{12,}")
_USER = rb"[^\s:\"']{1,200}:(?!//)"
_DSN_HOST = rb"(?:(?:tcp[46]?|unix|cloudsql)?\(|/[a-z])"
_BARE_HOST = rb"(?:[a-uw-z0-9]|v[a-z])[a-z0-9.-]*(?:/|:[0-9]{2,5}\b)"
"""A host with a path or port. This excludes mail addresses, and Go modules such as ``client@v3.5.9/retry.go``."""
_LIST_NUMBER_PATTERN = re.compile(rb"(?<=[\s,\[])\d{1,3}(?![^\s,])")
_SIGNATURE_LABEL_PATTERN = re.compile(rb"(?i)(?<![a-z])(?:sig|signatures?|tx|txid|transaction)\W{1,8}$")
_FLAG_PREFIX_PATTERN = re.compile(rb"(?:^|[\s\"'\[])(?:-[\w.-]*)?(?<!-initial-cluster)$")
_YAML_KEY_PREFIX_PATTERN = re.compile(rb"[ \t-]*[\w.-]*$")


def _is_unquoted_yaml_entry(match: Match) -> bool:
    """Return whether the match is a YAML ``key: value`` line with an unquoted value."""
    if "gap" not in match.re.groupindex or match["quote"] or match["gap"][:1] != b":" or match["gap"] == b":":
        return False
    return _YAML_KEY_PREFIX_PATTERN.match(_get_line_prefix(match)) is not None


def _get_line_prefix(match: Match) -> bytes:
    """Return up to 200 bytes that precede the match on its line."""
    return match.string[max(0, match.start() - 200) : match.start()].rpartition(b"\n")[2]


def _find_yaml_scalar_spans(match: Match, has_more_input: bool) -> list[Span]:
    """Return the spans of an unquoted YAML value: the rest of the line, or each line of a block scalar."""
    data = match.string
    begin = match.start("secret")
    end = _find_line_end(data, begin)
    comment = data.find(b" #", begin, end)
    value_end = end if comment < 0 else comment
    if not BLOCK_SCALAR_HEADER.match(data[begin:value_end]):
        return (
            NEEDS_MORE_INPUT
            if has_more_input and end == len(data)
            else [(begin, begin + len(data[begin:value_end].rstrip()))]
        )
    key_line_start = data.rfind(b"\n", 0, match.start()) + 1
    key_indent = len(data[key_line_start:begin]) - len(data[key_line_start:begin].lstrip(b" -"))
    spans: list[Span] = []
    while end < len(data):
        line_start = end + 1
        end = _find_line_end(data, end + 1)
        text = data[line_start:end]
        if text.strip() and len(text) - len(text.lstrip(b" ")) <= key_indent:
            return spans
        if text.strip():
            spans.append((line_start, end))
    return NEEDS_MORE_INPUT if has_more_input else spans


def _find_line_end(data: bytes, offset: int) -> int:
    end = data.find(b"\n", offset)
    return end if end >= 0 else len(data)


def _decodes_to_private_key(match: Match) -> bool:
    value = match["secret"]
    try:
        return b"PRIVATE KEY" in base64.b64decode(value[: len(value) // 4 * 4])
    except binascii.Error:
        return True


def _is_random_token(match: Match) -> bool:
    """Return whether the value looks generated, unlike the words in `bearer token authentication`."""
    return _RANDOM_TOKEN_PATTERN.match(match["secret"]) is not None


def _is_literal_value(match: Match) -> bool:
    """Return whether the match is an assigned value, and not a placeholder or the next word of a sentence."""
    value = match["secret"]
    if _PLACEHOLDER_PATTERN.match(value):
        return False
    if match["quote"]:
        return True
    if match["named"]:
        return False  # An unquoted JSON value is a number, not a secret.
    if b"=" in match["gap"] and match["gap"][-1:] not in b" \t":
        return True
    line_suffix = match.string[match.end() : match.end() + 200].split(b"\n", 1)[0].strip()
    fills_line = _YAML_KEY_PREFIX_PATTERN.match(_get_line_prefix(match)) is not None and line_suffix[:1] in (
        b"",
        b"#",
    )
    return fills_line or _RANDOM_TOKEN_PATTERN.match(value) is not None


def _is_flag_value(match: Match) -> bool:
    """Return whether the keyword ends a flag such as ``--db-password``, and not the name of an object."""
    return bool(_FLAG_PREFIX_PATTERN.search(_get_line_prefix(match)))


def _is_passphrase(match: Match) -> bool:
    """Return whether the match is a password. Unquoted YAML passwords may contain spaces."""
    return _is_literal_value(match) or (
        _is_unquoted_yaml_entry(match) and not _PLACEHOLDER_PATTERN.match(match["secret"])
    )


def _is_secret(match: Match) -> bool:
    previous_char = match.string[max(0, match.start() - 1) : match.start()]
    is_standalone_word = (
        match["key"] is None and not previous_char.isalnum() and previous_char not in (b"_", b"-")
    )
    return _is_literal_value(match) and not (
        is_standalone_word and _OBJECT_NAME_PATTERN.match(match["secret"])
    )


def _find_key_bytes(match: Match) -> list[Span]:
    """Return the numbers of a list if they are varied bytes. 64 random bytes have about 56 distinct values."""
    numbers = list(_LIST_NUMBER_PATTERN.finditer(match.string, *match.span("secret")))
    values = {int(number[0]) for number in numbers}
    return [number.span() for number in numbers] if len(values) >= 24 and max(values) < 256 else []


def _is_key_array(match: Match) -> bool:
    """Return whether the match is a whole array of key bytes."""
    start = match.start("secret")
    return match.string[max(0, start - 200) : start].rstrip().endswith(b"[") and bool(_find_key_bytes(match))


def _is_base58_key(match: Match) -> bool:
    """A transaction's signature has the same form as a key pair, so only a label tells them apart."""
    return not match["secret"].islower() and not _SIGNATURE_LABEL_PATTERN.search(_get_line_prefix(match))


SECRET_PATTERNS = (
    SecretPattern(
        "private key",
        (),
        rb"(?:\[|^)[ \t]*[0-9]{1,3},(?:(?: ?[0-9]{1,3},){4}|\r?$)",
        re.compile(rb"\[?[ \t]*(?P<secret>\d{1,3}(?:,\s*\d{1,3}){63})\s*\]"),
        _is_key_array,
    ),
    SecretPattern(
        "private key",  # as Go prints it, as a YAML list, and as indented JSON in a container's log
        (),
        rb"(?:\[(?:[0-9]{1,3} ){5}|- [0-9]{1,3}\r?$|f +[0-9]{1,3},\r?$)",
        re.compile(
            rb"(?P<secret>\[\d{1,3}(?: \d{1,3}){63}(?=\])"
            rb"|- \d{1,3}(?>\r?\n *- \d{1,3}){63}(?!\S|\s+- \d)"
            rb"|F +\d{1,3}(?>,\r?\n\S{20,40} std(?:out|err) F +\d{1,3}){63}(?!\S))"
        ),
        narrow=_find_key_bytes,
    ),
    SecretPattern(
        "password",  # in a pod's environment, with the value before the name
        (b'"value',),
        rb"\\*\": *\\*\"[^\"]*\", *\\*\"name",
        re.compile(
            rb"\"value\\*\": *\\*\"(?P<secret>[^\"\n]*[^\"\\\n])\\*\", *\\*\"name\\*\": *\\*\""
            rb"[\w.-]{0,80}(?i:passw|passphrase|secret|token|_key)"
        ),
    ),
    SecretPattern(
        "private key",
        (),
        rb"\b[1-9a-z]{86}",
        # The key may follow an escaped line break, but is not part of a path or of base64 text.
        re.compile(rb"(?:(?<=\\)[nt]|(?<![+/\\]))(?P<secret>[1-9A-HJ-NP-Za-km-z]{86,88})(?![\w+/=])"),
        _is_base58_key,
    ),
    SecretPattern(
        "password",
        (b'"pw', b"_pw"),
        rb"d?" + _KEY_SEPARATOR,
        re.compile(rb"(?:\"pwd?|(?i:_pw))" + _ASSIGNED_VALUE_PATTERN),
        _is_literal_value,
    ),
    SecretPattern(
        "unseal key",
        (b"operator unseal ",),
        rb"[^\s-]",
        re.compile(rb"(?i:operator unseal) (?P<secret>[^\s-]\S*)"),
    ),
    SecretPattern(
        "password",
        (
            b"-password",
            b"-passwd",
            b"-pass",
            b"-requirepass",
            b"-masterauth",
            b"-token",
            b"-secret-key",
            b"-api-key",
        ),
        rb"(?: |\\*\",|\r?$)",
        re.compile(rb"-[\w-]{1,80}+" + ARGUMENT_SEPARATOR + ARGUMENT_VALUE),
        _is_flag_value,
    ),
    SecretPattern(
        "password",
        (
            b"mysql",
            b"mariadb",
            b"mongo",
            b"redis-cli",
            b"valkey-cli",
            b"curl",
            b"sshpass",
            b"etcdctl",
            b"ldap",
        ),
        rb"(?:.*[ \"]-(?:[apu]|-user)|.* -w |[a-z]*(?:\",)?\r?$)",
        re.compile(
            rb"[\w-]{1,20}+(?P<secret>(?:[ \\\"][^\n]{0,500})?(?:\r?\n +(?:- |\"(?!\w+\":))[^\n]{0,500}){0,20})"
        ),
        # etcdctl and curl take an output format after -w.
        lambda match: not (match[0].startswith((b"etcdctl", b"curl")) and b"-u" not in match[0]),
        find_client_passwords,
    ),
    SecretPattern(
        "password",  # The kubelet quotes the command of a failed hook or probe.
        (b"hook (", b"command ", b"command=", b"cmd="),
        rb"\\*[\[\"']",
        re.compile(
            rb"\w+[ =]\(?(?=\\*[\[\"'])(?P<secret>(?<=hook \()[\s\S]{1,8000}?(?=\]\) for )"
            rb"|(?:(?!' exited with|\" timed out|[\]\"] \w+=)[^\n]){1,8000})"
        ),
        narrow=find_command_credentials,
    ),
    SecretPattern(
        "private key",
        (b"-----begin ",),
        rb"[a-z0-9 ]*private key",
        re.compile(
            rb"-----BEGIN [A-Z0-9 ]*PRIVATE KEY[A-Z ]*-----"
            rb"(?P<secret>(?>(?!-----)[\s\S]){1,60000}+(?=-----END)"
            rb"|(?>(?:\s|\\[nr])*[A-Za-z0-9+/=]{40,})*+(?:(?:\s|\\[nr])*[A-Za-z0-9+/=]*\Z)?)"  # truncated key
        ),
    ),
    SecretPattern(
        "private key",
        (b"ls0tls1crudjti",),  # -----BEGIN in base64
        rb"",
        re.compile(rb"(?P<secret>LS0tLS1CRUdJTi[A-Za-z0-9+/=]+)"),
        _decodes_to_private_key,
    ),
    SecretPattern(
        "AWS key",
        (b"akia", b"asia"),
        rb"[a-z0-9]{16}",
        re.compile(
            rb"(?<![A-Za-z0-9+/])A[KS]IA(?P<secret>[A-Z0-9]{16}(?:[,\s\"']{1,3}[A-Za-z0-9/+]{40}(?![A-Za-z0-9/+=]))?)\b"
        ),
    ),
    SecretPattern(
        "token",
        (b"hvs.", b"hvb.", b"hvr.", b"ghp_", b"gho_", b"ghs_", b"github_pat_", b"age-secret-key-"),
        rb"[a-z0-9_-]{20}",
        re.compile(rb"(?:hv[sbr]\.|gh[pos]_|github_pat_|AGE-SECRET-KEY-)(?P<secret>[A-Za-z0-9_-]{20,})"),
    ),
    SecretPattern(
        "token",
        (b"eyj",),
        rb"[a-z0-9_-]+\.eyj[a-z0-9_-]+\.",
        re.compile(rb"(?P<secret>eyJ(?>(?!eyJ)[A-Za-z0-9_-])++\.eyJ[A-Za-z0-9_-]+\.[A-Za-z0-9_-]*)"),
    ),
    SecretPattern(
        "token",
        (b"bearer ", b"basic "),
        rb" *[a-z0-9_.~+/=-]{12}",
        re.compile(rb"(?i:bearer|basic) +(?P<secret>[A-Za-z0-9_.~+/=-]{12,})"),
        _is_random_token,
    ),
    SecretPattern(
        "password",
        (b"://",),
        rb"[^ \t/:@\"']*:[^ \t@\"']+@",
        re.compile(
            rb"://[^\s/:@\"'\[]*:(?!\d+[/,?])(?P<secret>[^\s@\"']{1,2000}(?:@[^\s/@\"',]+){0,5})@(?!sha256:)"
        ),
    ),
    SecretPattern(
        "token",
        (b"://",),
        rb"[\w.%+=-]+@",
        re.compile(rb"(?:(?<=http)|(?<=https)|(?<=wss)|(?<=nats))://(?P<secret>[\w.%+=-]+)@"),
    ),
    SecretPattern(
        "token",
        (b"://",),
        URL_KEY_PREFILTER,
        re.compile(rb"://(?P<secret>(?:[^\s\"'\\<>]|\\u0026){1,2000})"),
        narrow=find_url_keys,
    ),
    SecretPattern(
        "password",  # user:password@tcp(host)/db
        (b"@",),
        _DSN_HOST,
        re.compile(_USER + rb"(?P<secret>[^\s\"']{1,400}?)@" + _DSN_HOST),
    ),
    SecretPattern(
        "password",  # user:password@registry/image
        (b"@",),
        _BARE_HOST,
        re.compile(_USER + rb"(?P<secret>[^\s\"'/]{1,400})@(?!sha\d+:)" + _BARE_HOST),
    ),
    SecretPattern(
        "password",
        (b"passwd", b"password", b"passphrase", b"_pass", b"_pwd", b";pwd", b"requirepass"),
        _KEY_SEPARATOR,
        re.compile(
            rb"(?i:passwd|password|passphrase|(?<!proxy)_pass|[_;]pwd|requirepass)" + _ASSIGNED_VALUE_PATTERN
        ),
        _is_passphrase,
    ),
    SecretPattern(
        "secret",
        (b"secret",),
        rb"(?:[-_]?key)?" + _KEY_SEPARATOR,
        re.compile(rb"(?i:secret)(?P<key>(?i:[-_]?key))?" + _ASSIGNED_VALUE_PATTERN),
        _is_secret,
    ),
    SecretPattern(
        "secret",
        (b"api", b"access", b"account", b"auth", b"encryption", b"preshared", b"private"),
        rb"[-_]?key" + _KEY_SEPARATOR,
        re.compile(
            rb"(?i:api|access|account|auth|encryption|preshared|private)(?i:[-_]?key)"
            + _ASSIGNED_VALUE_PATTERN
        ),
        _is_literal_value,
    ),
    SecretPattern(
        "token",
        (b"token",),
        _KEY_SEPARATOR,
        re.compile(rb"(?<!initial-cluster-)(?i:token)" + _ASSIGNED_VALUE_PATTERN),
        _is_literal_value,
    ),
    SecretPattern(
        "password",
        (b"auth",),
        _KEY_SEPARATOR,
        re.compile(rb"\b(?i:auth)(?=[^\d\n]{0,500}+\d)" + _ASSIGNED_VALUE_PATTERN),
        _is_random_token,
    ),  # registry auth
    SecretPattern(
        "password",  # in a pod's environment
        (b"name:", b'name"', b'name\\"'),
        rb":? *\\*\"?[a-z0-9_.-]*(?:passw|passphrase|secret|token|_key)",
        re.compile(
            rb"(?i:name)\\*\"?: *\\*\"?[\w.-]*(?i:passw|passphrase|secret|token|_key)\w*\\*\"?,?\s*\\*\"?value"
            + _ASSIGNED_VALUE_PATTERN
        ),
        lambda match: not _PLACEHOLDER_PATTERN.match(match["secret"]),
    ),
    SecretPattern(
        "unseal key",
        (b"unseal key ", b"recovery key "),
        rb"[0-9]+:",
        re.compile(rb"(?i:unseal|recovery) (?i:key) [0-9]+:\s*(?P<secret>[A-Za-z0-9+/=]{20,})"),
    ),
    SecretPattern(
        "unseal key",
        (b"keys_b64", b"keys_hex", b"keys_base64", b'keys"'),
        rb"\\*\"?[ \t]*:[ \t]*\[(?:[ \t\r\n]*$|\\*\"[a-z0-9+/=]{44})",
        re.compile(
            rb"keys\w{0,20}\\*\": *\[(?P<secret>(?:[\s,]*\\*\"(?:[0-9a-f]{64,66}|[A-Za-z0-9+/=]{44})\\*\")+)"
        ),
        lambda match: bool(match["secret"].strip(b'x", \t\r\n')),  # not yet masked in a parsed document
    ),
    SecretPattern(KUBERNETES_SECRET, (b'"data', b'"stringdata'), rb"\\*\"[ \t]*:[ \t]*\{"),
    SecretPattern(KUBERNETES_SECRET, (b'"kind',), rb"\\*\"[ \t]*:[ \t]*\\*\"secret\\*\""),
    SecretPattern(KUBERNETES_SECRET, (b"data:",), rb"[ \t\r\n]*$"),
    SecretPattern(KUBERNETES_SECRET, (b"kind:",), rb"[ \t]*[\"']?secret[\"']?[ \t\r\n]*(?:#|$)"),
)
SECRET_LINE_PREFILTER = b"|".join(
    re.escape(keyword) + pattern.prefilter
    for pattern in SECRET_PATTERNS
    for keyword in pattern.keywords or (b"",)
)
"""An RE2-compatible regex for lines that may contain a secret. Match it case-insensitively."""
_INDEXED_KEYWORDS = tuple(
    (keyword, index) for index, pattern in enumerate(SECRET_PATTERNS) for keyword in pattern.keywords
)
_INDEXED_PREFILTERS = tuple(
    (re.compile(pattern.prefilter, re.MULTILINE), index)
    for index, pattern in enumerate(SECRET_PATTERNS)
    if not pattern.keywords
)


def find_secret_candidates(text: bytes) -> list[tuple[int, SecretPattern]]:
    """Return the offset and pattern of every keyword in a lowercase text, ordered by offset."""
    hits = [(match.start(), index) for regex, index in _INDEXED_PREFILTERS for match in regex.finditer(text)]
    for keyword, index in _INDEXED_KEYWORDS:
        offset = text.find(keyword)
        while offset >= 0:
            hits.append((_find_word_start(text, offset) if keyword == b"@" else offset, index))
            offset = text.find(keyword, offset + 1)
    return [(offset, SECRET_PATTERNS[index]) for offset, index in sorted(set(hits))]


def _find_word_start(text: bytes, offset: int) -> int:
    earliest = max(offset - 600, 0)
    return max(earliest, *(text.rfind(delimiter, earliest, offset) + 1 for delimiter in b" \t\n\"'"))
