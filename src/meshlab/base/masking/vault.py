"""Rules that mask the secrets in the requests and commands of Vault and OpenBao.

Names do not give these secrets away. Vault calls an unseal key share just ``key``, which is also what etcd, WireGuard
and Solana call public values. The user chooses the field names of a KV secret. So each rule relies on the form of a
value, or on the request or command around it.

Each rule is a `SecretPattern`, and its docstring shows text that it masks. The scanner looks for one of the
`keywords`, skips the line unless the cheap `prefilter` matches after it, and then masks the group ``secret`` of the
exact regex. Quotes may have backslashes before them, because a log often has JSON inside a JSON string.

`tables` has the rules for the tables that the CLI prints, and `documents` parses KV responses.
"""

import re
from collections.abc import Iterator

from meshlab.base.masking.commands import ARGUMENTS, Argument, list_arguments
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
"""A key share, in hexadecimal or base64. It has 33 bytes, or 32 if it is the only one."""
_SHARE_PATTERN = re.compile(_SHARE)
_SHARE_LIST = rb"(?P<secret>(?>[\s,\\\"'\[(-]{0,80}+%b)++)" % _SHARE
"""One share or several, with the punctuation of a JSON or YAML list before each."""
_SHARE_OPERATION = rb"unseal|rekey|generate-(?:root|recovery|operation)"
_SHARE_CONTEXT_PATTERN = re.compile(rb"(?i:%b)|[\"'](?:nonce|migrate|reset)\\*[\"']" % _SHARE_OPERATION)
"""An operation that takes a share, or another field of its request."""
_CONTEXT_BYTES = 200
_NOT_BASE58 = rb"(?-i:[0OIl+/])"
"""A character of base64 that no Solana address has."""
_ETCD_KEY_PREFIX = rb"L3JlZ2lzdHJ5"
"""``/registry`` in base64, with which etcd's keys start in its JSON."""
_PUBLIC_KEY_LABEL_PATTERN = re.compile(rb"(?i:pub(?:lic)?|peer|host)[ _.-]?$")
_PUBLIC_KEY_PATTERN = re.compile(rb"[1-9A-HJ-NP-Za-km-z]{44}|.{43}=|.{64}")
"""The forms that a share has in common with a Solana address, a WireGuard key and a hash."""
_NAME_PATTERN = re.compile(rb"[a-z\d/]{44}|(?:[A-Z/]?[a-z]{2,}+\d?)+|%b.*" % _ETCD_KEY_PREFIX)
"""A path, a name in camel case or an etcd key that has the length of a share."""

_KV_PATH_PATTERN = re.compile(
    rb"(?:^|/v1/)(?:(?:secret|kv|cubbyhole|[\w-]+/data)/(?!metadata|config)|sys/wrapping/wrap)"
)
"""An API path to which the values of a secret are written."""
_JSON_STRING_VALUE_PATTERN = re.compile(rb"\": *(?P<quote>\\*\")(?P<value>.*?)(?<!\\)(?P=quote)")
_SECRET_FLAGS = (b"decode", b"otp", b"id", b"mfa")
_PUBLIC_FLAGS = frozenset(
    b"address ca-cert field format i increment key-shares key-threshold method mode mount namespace nonce path"
    b" pgp-key pgp-keys target".split()
)
"""The other flags of the CLI that take a value, which is therefore no operand."""
_TOKEN_OR_SHARE_PATTERN = re.compile(rb"(?![A-Za-z][a-z.-]*$)[\w+/.-]{6,}=*")
"""Neither a word, as in the sentence "vault token renew failed", nor an assignment, which is a field of the log."""
_STDIN_COMMAND = (
    rb"(?:vault|bao) (?:login|unwrap|operator (?:unseal|rekey|generate-root)"
    rb"|(?:write|kv p(?:ut|atch))[^\n|;&]{1,200}?=(?:-|@/dev/stdin)(?![\w-]))"
)
"""A command that reads a key share, a token or the value of a field from standard input."""


def _is_share(match: Match) -> bool:
    """Return whether the value of a field that is merely named ``key`` is a key share."""
    value = _SHARE_PATTERN.findall(match["secret"])[0]
    if _PUBLIC_KEY_LABEL_PATTERN.search(get_line_prefix(match)) or _NAME_PATTERN.fullmatch(value):
        return False
    may_be_public = _PUBLIC_KEY_PATTERN.fullmatch(value)
    return not may_be_public or _has_share_context(match)


def _has_share_context(match: Match) -> bool:
    """Return whether a ``key`` is numbered, is the only field of its object, or is near an operation on shares."""
    before = match.string[max(0, match.start() - _CONTEXT_BYTES) : match.start()]
    after = match.string[match.end() : match.end() + _CONTEXT_BYTES]
    opens_object = get_line_prefix(match).strip(b" \\\"'")[-1:] in (b"{", b"")
    closes_object = after.lstrip(b" \r\n\\\"'").startswith(b"}")
    if match["number"] or (opens_object and closes_object):
        return True
    return _SHARE_CONTEXT_PATTERN.search(before + after) is not None


def _find_shares(match: Match) -> list[Span]:
    return [share.span() for share in _SHARE_PATTERN.finditer(match.string, *match.span("secret"))]


def _find_command_secrets(match: Match) -> list[Span]:
    """Return the key share, token or KV values among the arguments of the CLI."""
    spans = []
    operands = []
    for flag, argument in _iter_flag_values(match):
        if flag == b"accessor":  # The operand is then an accessor, which is no secret.
            return []
        if flag in _SECRET_FLAGS:
            spans.append((argument.start, argument.end))
        elif flag is None:
            operands.append(argument)
    if operands:
        spans += _find_operand_secrets(match["command"], operands)
    return [
        (start, end) for start, end in spans if start < end and not is_placeholder(match.string[start:end])
    ]


def _iter_flag_values(match: Match) -> Iterator[tuple[bytes | None, Argument]]:
    """Yield each value with the name of its flag, and each operand with None.

    ``-flag=value`` gives one item. ``-flag value`` gives two, of which the first has an empty value.
    """
    open_flag = b""  # the previous argument, if that was a flag without a value
    for argument in list_arguments(match):
        flag, value = b"", argument.text
        if value.startswith(b"-"):
            flag, _, value = value.lstrip(b"-").partition(b"=")
        if flag or open_flag in _SECRET_FLAGS or open_flag in _PUBLIC_FLAGS:
            yield flag or open_flag, Argument(value, argument.end - len(value), argument.end)
        else:
            yield None, argument
        open_flag = b"" if value else flag


def _find_operand_secrets(command: bytes, operands: list[Argument]) -> list[Span]:
    """Return the field values of a command that writes a secret, or else the token or share that comes first."""
    first, *others = operands
    if command.startswith(b"kv") or (command == b"write" and _KV_PATH_PATTERN.match(first.text)):
        return list(_iter_field_values(others))
    takes_secret = command != b"write" and not command.endswith(b"create")
    if takes_secret and _TOKEN_OR_SHARE_PATTERN.fullmatch(first.text):
        return [(first.start, first.end)]
    return []


def _iter_field_values(arguments: list[Argument]) -> Iterator[Span]:
    """Yield the value of each leading ``name=value``, except of ``name=@file``."""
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
        for value in _JSON_STRING_VALUE_PATTERN.finditer(match.string, start, end)
        if not is_placeholder(value["value"])
    ]


_LABELLED_SHARES = SecretPattern(
    "unseal key",
    keywords=(b"unseal", b"recovery", b"keys_", b"shard", b"share", b"hidden):"),
    prefilter=rb"(?:[\w -]*(?:[\\\"':=\[( ]+[a-z0-9+/]{20}|:\r?$))",
    secret=re.compile(
        rb"(?i:(?:unseal|recovery)[ _-]?(?:key|share)s?|unseal(?:ing)?(?: with)?|keys(?=_)|(?<=key.)shar[de]s?"
        rb"|hidden\))"  # the end of the CLI's prompt
        rb"(?:_\w{1,20}+| ?\d{1,3}\b)?"  # an encoding or a number
        rb"(?:%b| is| )%b" % (KEY_SEPARATOR, _SHARE_LIST)
    ),
    narrow=_find_shares,
)
"""``Unseal Key 1: SHARE``, or ``"keys_base64": ["SHARE", "SHARE"]``."""

_SHARE_NAMED_KEY = SecretPattern(
    "unseal key",
    keywords=(b"key",),
    trigger=rb"(?:\b|_)key",
    prefilter=(
        rb"(?:s?[\\\"' ]*[:=][\\\"' ]*(?:[a-z0-9]{16,}%b|[a-z0-9]*%b[a-z0-9+/]{16})"  # a value that is no address
        rb"|[ _]?[0-9]+[:=]"  # a numbered key
        rb"|\\*[\"']: *\\*[\"'][a-z0-9+/=]{20,}[\\\"' ]*(?:\}|,?\r?$|,\W*(?:nonce|migrate|reset))"  # a request
        rb"|.*(?:%b))" % (_NOT_BASE58, _NOT_BASE58, _SHARE_OPERATION)
    ),
    secret=re.compile(rb"(?<![A-Za-z])(?i:keys?)(?P<number>[ _]?\d{1,3})?" + KEY_SEPARATOR + _SHARE_LIST),
    confirm=_is_share,
    narrow=_find_shares,
)
"""``{"key": "SHARE"}`` in a request to unseal, or ``Key 1: SHARE`` in the output of a rekey."""

_MISTYPED_SHARE_AFTER_OPERATION = SecretPattern(
    "unseal key",
    keywords=(b"unseal", b"rekey", b"generate-r", b"generate-o"),
    prefilter=rb".*\bkey" + KEY_SEPARATOR,
    secret=re.compile(
        rb"[^\n]{1,200}?\bkey%b[\\\"' ]*+"
        rb"(?![a-z\d]*/[a-z]{4,}/)"  # not a path
        rb"(?!(?>[A-Z]?[a-z]{2,}+)++\b)"  # not a name in camel case
        rb"(?P<secret>[A-Za-z\d+/]{16,200}+=*)(?![\w.-])" % KEY_SEPARATOR
    ),
)
"""``sys/unseal key=VALUE``, with a value of any length. A share with a typing error is still secret."""

_MISTYPED_SHARE_IN_BODY = SecretPattern(
    "unseal key",
    keywords=(b'"key',),
    prefilter=rb"\\*\": *\\*\"[a-z0-9+/=]{20,}\\*\" *(?:\}|,\W*(?:nonce|migrate|reset))",
    secret=re.compile(
        rb"(?<=\{)\"key\": *\"(?!%b)"
        rb"(?=[^\"]*\d)(?=[^\"]*[A-Z])"  # The value has a digit and a capital.
        rb"(?P<secret>[A-Za-z\d+/]{20,200}=*)\""
        rb" *(?:\}|, *\"(?:nonce|migrate|reset)\")" % _ETCD_KEY_PREFIX
    ),
)
"""``{"key": "VALUE", "nonce": …}``: the same, in the body of a request without its URL."""

_UUID_CREDENTIAL = SecretPattern(
    "secret",
    keywords=(b"secret", b"vault-token"),
    prefilter=rb"(?:[-_ ]?ids?)?(?:\W+|%3d)[0-9a-f]{8}-",
    secret=re.compile(
        rb"(?i:secret[-_ ]?ids?|vault-token)(?:%3D|[ \t\\\"':=\[]{1,80})"
        rb"(?P<secret>[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12})"
    ),
)
"""``secret ID UUID`` of an AppRole, or ``X-Vault-Token: UUID``, in a sentence, a list or a query."""

_SECRET_SETTING = SecretPattern(
    "secret",
    keywords=(b"otp", b"plaintext", b"vault-mfa", b"hsm_pin", b"vault_license", b"vault_mfa"),
    prefilter=KEY_SEPARATOR,
    secret=re.compile(rb"(?<![A-Za-z])[\w-]{3,13}(?!:/|:[A-Z_]+\b)" + ASSIGNED_VALUE),
    confirm=is_literal_value,
)
"""``otp=VALUE``, but not Kafka's ``PLAINTEXT://host`` or ``PLAINTEXT:SSL``."""

_COMMAND_ARGUMENTS = SecretPattern(
    "secret",
    keywords=(b"vault", b"bao"),
    prefilter=rb"[\\\"', ]+(?:operator|token|kv|unwrap|write|login)\b",
    secret=re.compile(
        rb"\w{3,5}[\"', ]{1,5}(?P<command>operator[\"', ]{1,5}(?:unseal|rekey|generate-root)|unwrap|write|login"
        rb"|token[\"', ]{1,5}(?:lookup|renew|revoke|create)|kv[\"', ]{1,5}(?:put|patch))" + ARGUMENTS
    ),
    narrow=_find_command_secrets,
)
"""``vault login TOKEN`` or ``vault kv put secret/db user=VALUE``, in a shell or as a list of arguments."""

_PIPED_SECRET = SecretPattern(
    "secret",
    keywords=(b"echo ", b"printf "),
    prefilter=rb".*(?:\||\\\r?$)",
    secret=re.compile(
        rb"\w+ ++(?>-[ne]{1,2} |[\\\"']*%%s[\\n\"']* )?+"  # echo -n, or printf and its format
        rb"[\\\"']*+(?!\$)(?P<secret>[^\n\"'\\|]{1,500}?)"  # a literal, not a variable
        rb"(?>\\n|[\s\\\"']){0,80}+\|(?!\|)"  # the pipe
        rb"[\s\\]{0,80}+[^\n;&]{0,200}?%b"
        % _STDIN_COMMAND  # other programs, such as kubectl exec, and the CLI
    ),
)
"""``echo TOKEN | vault login -``."""

_REDIRECTED_SECRET = SecretPattern(
    "secret",
    keywords=(b"vault ", b"bao "),
    prefilter=rb".*<<",
    secret=re.compile(
        _STDIN_COMMAND + rb"[^\n|;&<]{0,200}+"  # its other arguments
        rb"<<(?:< *|-? ?[\"']?\w+[\"']?\r?\n[ \t]*)"  # <<<, or <<EOF and a new line
        rb"(?P<quote>\\*[\"'])?(?!\$)(?P<secret>(?(quote)[^\n\"'\\]|[^\s\"'\\;|&])+)"
    ),
)
"""``vault login - <<< TOKEN``, or the first line of a here-document."""

_PRINTED_FIELD = SecretPattern(
    "secret",
    keywords=(b"vault ", b"bao "),
    prefilter=rb".*-(?:field|generate-otp)",
    secret=re.compile(
        rb"\w+ (?:kv get [^\n]{0,200}?-field"  # any field of a KV secret
        rb"|[^\n]{0,200}?-(?:field[= ]%b\b|generate-otp))"  # or a secret field of another command
        rb"[^\n|>)]{0,200}+\n"  # The output is not piped, redirected or captured.
        rb"(?P<secret>\S+)(?=\r?\n|\Z|[$#] )" % SECRET_FIELD  # A prompt may follow on the same line.
    ),
)
"""The line after ``vault kv get -field=user secret/db``."""

_CURL_REQUEST = SecretPattern(
    "secret",
    keywords=(b"curl ",),
    prefilter=rb".*(?:/v1/|\\\r?$)",
    secret=re.compile(rb"curl" + ARGUMENTS),
    narrow=_find_request_secrets,
)
"""``curl -d '{"data": {"user": "VALUE"}}' https://vault/v1/secret/data/db``."""

_KV_RESPONSE = SecretPattern(
    DOCUMENT,
    keywords=(b"lease_id", b'"data'),
    prefilter=rb"[\\\"]*: *(?:\\*\"\\*\"|\{ *(?:\\*\"data|\r?$))",
    secret=re.compile(
        rb"(?P<secret>lease_id\"?: *\\?\"\\?\""  # A KV secret has an empty lease.
        rb"|\"data\": *\{\s*\"data\": *\{"  # Version 2 nests its data,
        rb"(?!\"[^\"]{1,200}\":\"hmac-))"  # which the audit log has already hashed.
    ),
)
"""What ``vault kv get -format=json`` prints. The match only tells `documents` what to parse."""

VAULT_PATTERNS = (
    _LABELLED_SHARES,
    _SHARE_NAMED_KEY,
    _MISTYPED_SHARE_AFTER_OPERATION,
    _MISTYPED_SHARE_IN_BODY,
    _UUID_CREDENTIAL,
    _SECRET_SETTING,
    _COMMAND_ARGUMENTS,
    _PIPED_SECRET,
    _REDIRECTED_SECRET,
    _PRINTED_FIELD,
    _CURL_REQUEST,
    *TABLE_PATTERNS,
    _KV_RESPONSE,
)
