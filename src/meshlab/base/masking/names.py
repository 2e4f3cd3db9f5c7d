"""Mask a generated value because of the name before it, in any syntax: an assignment, a flag or a sentence.

`patterns` masks whatever is assigned to a few certain names. The rule here accepts many more names and separators, and
therefore requires a generated value.
"""

import re

from meshlab.base.masking.chain_keys import get_whole_name
from meshlab.base.masking.patterns import Match, SecretPattern, get_line_prefix
from meshlab.base.masking.shapes import is_generated_run, is_irregular
from meshlab.base.masking.vocabulary import CHAIN_ADDRESS, HEX_OR_UUID, KEY_PURPOSES, UUID

_KEYWORDS = (
    b"key",
    b"secret",
    b"jwt",
    b"priv",
    b"passw",
    b"token",
    b"cred",
    b"auth",
    b"session",
    b"client",
    b"access",
    b"api",
)
_CERTAIN_NAME_PATTERN = re.compile(
    rb"(?i:secret|priv|jwt|passw|credential|creds|mnemonic)|^(?:-[\w.-]*(?:key|token)|[A-Z_\d]*(?:_KEY|TOKEN))"
)
"""A name that makes any generated value a secret."""
_LIKELY_NAME_PATTERN = re.compile(
    rb"(?i)token|[\w.-]key|auth(?:orization)?$|session(?:.?cookie)?$|[-_](?:client|access|api).?id$"
)
"""A name that makes a value a secret unless it is an address on a chain or a WireGuard public key."""
PUBLIC_NAME_PATTERN = re.compile(
    rb"(?i)hash|digest|checksum|fingerprint|kms|cluster-token|(?:dedup|incident|group|cache|idempotency|host).?key"
    rb"|(?<!client.)(?<!access.)(?<!api.)ids?$|(?:name|ref|file|path|dir|addr|address|root|tx|block|head|signature|container)s?$"
)
_SELECTOR_NAME_PATTERN = re.compile(rb"(?i)(?:(?:in|ex)clude|index|filter|debug|program|mint).?key$")
"""Solana calls an address a key. These names select accounts, as ``--account-index-exclude-key`` does."""
_LAST_WORD_PATTERN = re.compile(
    rb"(?i)(?:secret|key|token|jwt|passw(?:or)?d|credentials?|creds|auth|hex|id|_\d)$"
)
"""Before a mere space, a name such as ``token-refresher`` is that of a program."""
_KEY_OWNER_PATTERN = re.compile(
    rb"(?i:%b|routing|integration|service|app|application|client|admin|genie|pagerduty|rpc|infura|alchemy) $"
    % "|".join(KEY_PURPOSES).encode()
)
"""In a sentence, these words before ``key`` make any generated value a credential."""
_LOOKUP_KEY_PATTERN = re.compile(
    rb"(?i)kms|cert|\b(?:cache|dedup\w*|duplicate|foreign|gpg|group|host|idempotency|incident|lock|map|missing|object"
    rb"|partition|pgp|primary|public|queue|row|storage|unique) $"
)
"""The text before a ``key`` that identifies something. Any other key with the form of an API key is masked."""
_SEPARATOR = rb"(?:[ \t\"'`*=:,>|?!~)\]]|\\+[\"' ])"
_FILLER = (
    rb"(?:(?:is|was|now|to|-m str|-i|bearer|basic|token)\b|- |(?:for|of|on|in) (?:the )?[\w.-]+(?: is|:))"
)
_NUMBER_PATTERN = re.compile(rb"(?:0x)?[0-9a-fA-F-]{16,}|[1-9A-HJ-NP-Za-km-z]{32,}")
_ADDRESS_PATTERN = re.compile(rb"%b|[A-Za-z\d+/]{43}=" % CHAIN_ADDRESS)


def _is_generated(value: bytes) -> bool:
    """Return whether most of a value is random. The name of an object has only a short random suffix."""
    if re.fullmatch(rb"[A-Za-z\d]*\d[A-Za-z]+\d[A-Za-z\d]*", value) and len(value) >= 14:
        return True
    # The name of an object has no underscore.
    if b"_" in value and len(value) >= 24 and is_irregular(value.translate(None, b"_-=")):
        return True
    runs = re.findall(rb"%b|[A-Za-z\d]+" % UUID, value)
    random_bytes = sum(len(run) for run in runs if _NUMBER_PATTERN.fullmatch(run) or is_generated_run(run))
    is_hexadecimal = re.fullmatch(rb"(?=.*[a-fA-F])[0-9a-fA-F]{8,}:[0-9a-fA-F]{8,}", value)
    return bool(is_hexadecimal) or random_bytes >= max(10, len(value) / 4)


def _is_key_in_sentence(match: Match) -> bool:
    """Return whether the bare word ``key`` announces a credential. As a field, it is the key of a map or a queue."""
    prefix, link = get_line_prefix(match), match["link"]
    is_announced = prefix.lower().endswith((b"the ", b"my ", b"new ")) and not link.isspace()
    if is_announced or _KEY_OWNER_PATTERN.search(prefix):
        return True
    is_sentence = link.startswith(b" ") or (link.startswith(b": ") and re.search(rb"\w \Z", prefix))
    has_key_form = re.fullmatch(HEX_OR_UUID, match["secret"])
    return bool(is_sentence and has_key_form) and not _LOOKUP_KEY_PATTERN.search(prefix)


def _is_credential(match: Match) -> bool:
    name, value = get_whole_name(match), match["secret"]
    # An address can contain a keyword by chance.
    if PUBLIC_NAME_PATTERN.search(name) or _ADDRESS_PATTERN.search(name) or not _is_generated(value):
        return False
    if match["link"].isspace() and not (name.startswith(b"-") or _LAST_WORD_PATTERN.search(name)):
        return False
    if b"pub" in name.lower() and b"-" not in value:
        return False
    if _SELECTOR_NAME_PATTERN.search(name) and re.fullmatch(CHAIN_ADDRESS, value):
        return False
    if _CERTAIN_NAME_PATTERN.search(name):
        return True
    is_likely = _is_key_in_sentence(match) if name.lower() == b"key" else _LIKELY_NAME_PATTERN.search(name)
    return bool(is_likely) and not _ADDRESS_PATTERN.fullmatch(value)


NAME_PATTERNS = (
    SecretPattern(
        "secret",
        _KEYWORDS,
        rb"[\w.-]*%b(?:%b|%b)*[\w+/.=:-]*(?:[a-z][0-9]|[0-9][a-z]|[0-9]{8}|(?-i:[a-z][A-Z]))"
        % (_SEPARATOR, _SEPARATOR, _FILLER),
        re.compile(
            rb"(?P<name>[\w.-]{1,60}+)(?P<link>(?>%b|(?i:%b)){1,30}+)" % (_SEPARATOR, _FILLER)
            + rb"(?!--|/[a-z]+/|(?<=[ ,])[A-Za-z_.-]{2,40}[=:][^=\s])"  # the next flag, a path, or the next field
            + rb"(?P<secret>(?>[\w+/=-]|[.:%](?=[\w-])){10,2000}+)(?!@\w)"
        ),
        _is_credential,
    ),
)
