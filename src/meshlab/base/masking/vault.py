"""Patterns for the requests, commands and tables of Vault and OpenBao.

Vault calls an unseal key share just ``key``, and a user chooses the field names of a KV secret. So these patterns
rely on the form of a value, or on the request or table around it. `documents` parses KV responses.
"""

import re
from collections.abc import Iterator

from meshlab.base.masking.commands import ARGUMENTS, list_arguments
from meshlab.base.masking.kubernetes import Span
from meshlab.base.masking.patterns import (
    ASSIGNED_VALUE,
    DOCUMENT,
    KEY_SEPARATOR,
    Match,
    SecretPattern,
    get_line_prefix,
    is_literal_value,
    is_placeholder,
)
from meshlab.base.masking.tables import SECRET_FIELD, TABLE_PATTERNS

_SHARE = rb"(?:[0-9a-f]{66}|[0-9a-f]{64}|[A-Za-z0-9+/]{43}[A-Za-z0-9+/=])(?![\w+/=.-])"
"""A share has 33 bytes, or 32 if it is the only one."""
_SHARE_PATTERN = re.compile(_SHARE)
_SHARES = rb"(?P<secret>(?>[\s,\\\"'\[(-]{0,80}+%b)++)" % _SHARE
_NOT_BASE58 = rb"(?-i:[0OIl+/])"
_PUBLIC_KEY_PATTERN = re.compile(rb"[1-9A-HJ-NP-Za-km-z]{44}|.{43}=|.{64}")
_NAME_PATTERN = re.compile(rb"[a-z\d/]{44}|(?:[A-Z/]?[a-z]{2,}+\d?)+|L3JlZ2lzdHJ5.*")
"""A path, a name in camel case, or an etcd key under /registry in base64."""
_SHARE_CONTEXT = rb"unseal|rekey|generate-(?:root|recovery|operation)"
_SHARE_CONTEXT_PATTERN = re.compile(_SHARE_CONTEXT, re.IGNORECASE)
_REQUEST_FIELD_PATTERN = re.compile(rb"[\"'](?:nonce|migrate|reset)\\*[\"']")

_STRING_VALUE_PATTERN = re.compile(rb"\": *(?P<quote>\\*\")(?P<value>.*?)(?<!\\)(?P=quote)")
_KV_PATH_PATTERN = re.compile(
    rb"(?:^|/v1/)(?:(?:secret|kv|cubbyhole|[\w-]+/data)/(?!metadata|config)|sys/wrapping/wrap)"
)
_FLAGS_WITH_VALUE = frozenset(
    b"address ca-cert field format i increment key-shares key-threshold method mode mount namespace nonce path"
    b" pgp-key pgp-keys target".split()
)
_STDIN_COMMAND = (
    rb"(?:vault|bao) (?:login|unwrap|operator (?:unseal|rekey|generate-root)"
    rb"|(?:write|kv p(?:ut|atch))[^\n|;&]{1,200}?=(?:-|@/dev/stdin)(?![\w-]))"
)
"""A command that reads a key share, a token or the value of a field from standard input."""


def _is_share(match: Match) -> bool:
    """Return whether the value of a mere ``key`` is a key share."""
    before = get_line_prefix(match)
    after = match.string[match.end() : match.end() + 200]
    if re.search(rb"(?i:pub(?:lic)?|peer|host)[ _.-]?$", before):
        return False
    value = _SHARE_PATTERN.findall(match["secret"])[0]
    if _NAME_PATTERN.fullmatch(value):
        return False
    if not _PUBLIC_KEY_PATTERN.fullmatch(value):
        return True
    # Other shares have the form of a public key or an address.
    context = match.string[max(0, match.start() - 200) : match.start()] + after
    is_only_field = before.strip(b" \\\"'")[-1:] in (b"{", b"") and after.lstrip(b" \r\n\\\"'")[:1] == b"}"
    return bool(
        is_only_field
        or match["number"]
        or _SHARE_CONTEXT_PATTERN.search(context)
        or _REQUEST_FIELD_PATTERN.search(context)
    )


def _find_shares(match: Match) -> list[Span]:
    return [share.span() for share in _SHARE_PATTERN.finditer(match.string, *match.span("secret"))]


def _find_command_secrets(match: Match) -> list[Span]:
    """Return the key share, token or KV values among the arguments of the CLI."""
    command = match["command"]
    spans, operands = [], []
    previous_flag = b""
    for text, start, end in list_arguments(match):
        flag, _, value = text.lstrip(b"-").partition(b"=") if text.startswith(b"-") else (b"", b"", text)
        name = flag or previous_flag
        if name == b"accessor":
            return []
        if name in (b"decode", b"otp", b"id", b"mfa"):
            spans.append((end - len(value), end))
        elif not flag and name not in _FLAGS_WITH_VALUE:
            operands.append((text, start, end))
        previous_flag = b"" if value else flag
    if command.startswith((b"kv", b"write")):
        if operands and (command != b"write" or _KV_PATH_PATTERN.match(operands[0][0])):
            spans += _find_field_values(operands[1:])
    elif operands and not command.endswith(b"create"):
        text, start, end = operands[0]
        # A word continues a sentence such as "vault token renew failed". An assignment is a field of the log.
        if re.fullmatch(rb"(?![A-Za-z][a-z.-]*$)[\w+/.-]{6,}=*", text):
            spans.append((start, end))
    return [
        (start, end) for start, end in spans if start < end and not is_placeholder(match.string[start:end])
    ]


def _find_field_values(arguments: list[tuple[bytes, int, int]]) -> Iterator[Span]:
    """Yield the value of each leading ``name=value``, unless it is read from a file."""
    for text, start, end in arguments:
        field = re.match(rb"[^=]+=[\"']?", text)
        if field is None:
            return
        if not text.startswith(b"@", field.end()):
            yield start + field.end(), end


def _find_request_secrets(match: Match) -> list[Span]:
    """Return the strings in the body of a `curl` command that writes a KV secret or submits a key share."""
    arguments = list_arguments(match)
    if not any(_KV_PATH_PATTERN.search(text) or b"/v1/sys/unseal" in text for text, _, _ in arguments):
        return []
    return [
        value.span("value")
        for _, start, end in arguments
        for value in _STRING_VALUE_PATTERN.finditer(match.string, start, end)
        if not is_placeholder(value["value"])
    ]


VAULT_PATTERNS = (
    SecretPattern(
        "unseal key",  # after a name that shows it, alone or in a list
        (b"unseal", b"recovery", b"keys_", b"shard", b"share", b"hidden):"),
        rb"(?:[\w -]*(?:[\\\"':=\[( ]+[a-z0-9+/]{20}|:\r?$))",
        re.compile(
            rb"(?i:(?:unseal|recovery)[ _-]?(?:key|share)s?|unseal(?:ing)?(?: with)?|keys(?=_)|(?<=key.)shar[de]s?"
            rb"|hidden\))(?:_\w{1,20}+| ?\d{1,3}\b)?(?:%b| is| )%b" % (KEY_SEPARATOR, _SHARES)
        ),
        narrow=_find_shares,
    ),
    SecretPattern(
        "unseal key",  # in a request to unseal, rekey or generate a root token, and in the output of a rekey
        (b"key",),
        rb"(?:s?[\\\"' ]*[:=][\\\"' ]*(?:[a-z0-9]{16,}%b|[a-z0-9]*%b[a-z0-9+/]{16})"
        rb"|[ _]?[0-9]+[:=]|\\*[\"']: *\\*[\"'][a-z0-9+/=]{20,}[\\\"' ]*(?:\}|,?\r?$|,\W*(?:nonce|migrate|reset))"
        rb"|.*(?:%b))" % (_NOT_BASE58, _NOT_BASE58, _SHARE_CONTEXT),
        re.compile(rb"(?<![A-Za-z])(?i:keys?)(?P<number>[ _]?\d{1,3})?" + KEY_SEPARATOR + _SHARES),
        _is_share,
        _find_shares,
        trigger=rb"(?:\b|_)key",
    ),
    SecretPattern(
        "unseal key",  # of any form, since a share with a typing error is still secret
        (b"unseal", b"rekey", b"generate-r", b"generate-o"),
        rb".*\bkey" + KEY_SEPARATOR,
        re.compile(
            rb"[^\n]{1,200}?\bkey%b[\\\"' ]*+(?![a-z\d]*/[a-z]{4,}/)(?!(?>[A-Z]?[a-z]{2,}+)++\b)"
            rb"(?P<secret>[A-Za-z\d+/]{16,200}+=*)(?![\w.-])" % KEY_SEPARATOR
        ),
    ),
    SecretPattern(
        "unseal key",  # the same, in a request body without its URL
        (b'"key',),
        rb"\\*\": *\\*\"[a-z0-9+/=]{20,}\\*\" *(?:\}|,\W*(?:nonce|migrate|reset))",
        re.compile(
            rb"(?<=\{)\"key\": *\"(?!L3JlZ2lzdHJ5)(?=[^\"]*\d)(?=[^\"]*[A-Z])(?P<secret>[A-Za-z\d+/]{20,200}=*)\""
            rb" *(?:\}|, *\"(?:nonce|migrate|reset)\")"
        ),
    ),
    SecretPattern(
        "secret",  # in a sentence, a list or a query
        (b"secret", b"vault-token"),
        rb"(?:[-_ ]?ids?)?(?:\W+|%3d)[0-9a-f]{8}-",
        re.compile(
            rb"(?i:secret[-_ ]?ids?|vault-token)(?:%3D|[ \t\\\"':=\[]{1,80})"
            rb"(?P<secret>[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12})"
        ),
    ),
    SecretPattern(
        "secret",
        (b"otp", b"plaintext", b"vault-mfa", b"hsm_pin", b"vault_license", b"vault_mfa"),
        KEY_SEPARATOR,
        re.compile(
            rb"(?<![A-Za-z])[\w-]{3,13}(?!:/|:[A-Z_]+\b)" + ASSIGNED_VALUE
        ),  # Kafka has PLAINTEXT:SSL.
        is_literal_value,
    ),
    SecretPattern(
        "secret",
        (b"vault", b"bao"),
        rb"[\\\"', ]+(?:operator|token|kv|unwrap|write|login)\b",
        re.compile(
            rb"\w{3,5}[\"', ]{1,5}(?P<command>operator[\"', ]{1,5}(?:unseal|rekey|generate-root)|unwrap|write|login"
            rb"|token[\"', ]{1,5}(?:lookup|renew|revoke|create)|kv[\"', ]{1,5}(?:put|patch))" + ARGUMENTS
        ),
        narrow=_find_command_secrets,
    ),
    SecretPattern(
        "secret",  # piped to the CLI, possibly through other programs
        (b"echo ", b"printf "),
        rb".*(?:\||\\\r?$)",
        re.compile(
            rb"\w+ ++(?>-[ne]{1,2} |[\\\"']*%%s[\\n\"']* )?+[\\\"']*+(?!\$)(?P<secret>[^\n\"'\\|]{1,500}?)"
            rb"(?>\\n|[\s\\\"']){0,80}+\|(?!\|)[\s\\]{0,80}+[^\n;&]{0,200}?%b" % _STDIN_COMMAND
        ),
    ),
    SecretPattern(
        "secret",  # in a here-string, or on the first line of a here-document
        (b"vault ", b"bao "),
        rb".*<<",
        re.compile(
            _STDIN_COMMAND + rb"[^\n|;&<]{0,200}+<<(?:< *|-? ?[\"']?\w+[\"']?\r?\n[ \t]*)"
            rb"(?P<quote>\\*[\"'])?(?!\$)(?P<secret>(?(quote)[^\n\"'\\]|[^\s\"'\\;|&])+)"
        ),
    ),
    SecretPattern(
        "secret",  # a single field, on the line after the command that prints it
        (b"vault ", b"bao "),
        rb".*-(?:field|generate-otp)",
        re.compile(
            rb"\w+ (?:kv get [^\n]{0,200}?-field|[^\n]{0,200}?-(?:field[= ]%b\b|generate-otp))[^\n|>)]{0,200}+\n"
            rb"(?P<secret>\S+)(?=\r?\n|\Z|[$#] )" % SECRET_FIELD  # A prompt may follow on the same line.
        ),
    ),
    SecretPattern(
        "secret",
        (b"curl ",),
        rb".*(?:/v1/|\\\r?$)",
        re.compile(rb"curl" + ARGUMENTS),
        narrow=_find_request_secrets,
    ),
    *TABLE_PATTERNS,
    SecretPattern(
        DOCUMENT,
        (b"lease_id", b'"data'),
        rb"[\\\"]*: *(?:\\*\"\\*\"|\{ *(?:\\*\"data|\r?$))",
        re.compile(
            rb"(?P<secret>lease_id\"?: *\\?\"\\?\"|\"data\": *\{\s*\"data\": *\{(?!\"[^\"]{1,200}\":\"hmac-))"
        ),
    ),
)
