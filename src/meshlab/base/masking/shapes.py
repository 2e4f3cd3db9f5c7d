"""Recognise generated words by their shape, whichever service issued them.

A "word" has letters, digits and the punctuation of tokens and paths. A "run" is a part of it without punctuation. In
a name, most neighbouring characters are a common pair of English letters or two digits. In a random run, about one
pair in five is. Such a run is "irregular", and a word with enough irregular runs is masked.

Evidence also has random values, such as hashes, addresses and IDs. They stay readable if they have a public form or
follow a public label. A secret that has one of those forms, such as a UUID, is found only by its name; see `names`.
"""

import base64
import re
import string
from collections.abc import Iterator
from functools import lru_cache

from meshlab.base.masking.kubernetes import Span
from meshlab.base.masking.patterns import Match, SecretPattern
from meshlab.base.masking.vocabulary import CHAIN_ADDRESS

_MIN_LENGTH = 16
"""Shorter random runs are common in the names of pods, devices and disks."""
_MAX_ABBREVIATION_LENGTH = 12
_MIN_COMMON_SHARE = 0.62
_SAMPLE_BYTES = 1 << 10
"""A longer run is rated by its start, and a longer word is not cached. One line can be a word of many megabytes."""
_WORD_CHARACTERS = (string.ascii_letters + string.digits + "_+/.~-").encode()
_WORD_CLASSES = bytes(ord("a" if byte in _WORD_CHARACTERS else " ") for byte in range(256))
_LONG_WORD_PATTERN = re.compile(b"a" * _MIN_LENGTH + b"a*")
"""A word in a text of `_WORD_CLASSES`. The literal prefix makes the search fast."""
_RUN_PATTERN = re.compile(rb"[A-Za-z0-9]+")
_NAME_PART_PATTERN = re.compile(rb"[a-z\d]{1,4}|[A-Z\d]{1,4}|[bcdfghjklmnpqrstvwxz2456789]+")
"""An abbreviation, or the suffix that Kubernetes generates for a name."""
_COMMON_PAIR_PATTERN = re.compile(
    rb"(?=\d\d|(?![a-z][A-Z])(?i:a[bcdfgiklmnprstuvwxy]|b[aeiloruy]|c[acehiklortu]|d[adeiorsu]|e[abcdefglmnpqrstvwxy]"
    rb"|f[aefiloru]|g[aehinrsu]|h[aeiot]|i[abcdefglmnoprstvz]|j[eo]|k[eisu]|l[adeilostuy]|m[abeimopsu]|n[acdefgiknostu]"
    rb"|o[abcdfgiklmnoprstuvw]|p[aeiloprstu]|qu|r[acdegiklmnorstuvy]|s[acehikopstuy]|t[acehilorstuy]|u[abcdeilmnprst]"
    rb"|v[aeio]|w[aehinos]|x[ptx]|y[nps]|ze)"
    rb"|(?<=[A-Za-z][a-z])[a-z][A-Z][a-z]{2}|(?<=[a-z]{4})[a-z]\d|\d[A-Za-z][a-z]{4}|(.)\1\1)"
)
"""These pairs are 95 % of those in technical English.

`xx` is a mask. The last alternatives are the ends of a word inside a name, and padding."""

_PUBLIC_RUNS = (
    rb"(?:0[xX]|[a-z]{1,8})?[0-9a-f]+|(?:0[xX])?[0-9a-fA-F]+",  # hashes, and the names of cgroups and interfaces
    CHAIN_ADDRESS,
    rb"[1-9A-HJ-NP-Za-km-z]{86,88}",  # `chain_keys` tells a Solana signature from a key pair.
    rb"(?:16Uiu2|12D3Koo|Qm)[1-9A-HJ-NP-Za-km-z]{44,47}",  # libp2p's peer IDs
    rb"0[0-9A-HJKMNP-TV-Z]{25}",  # ULIDs, as of Prometheus's blocks
    rb"A(?:ROA|IDA|IPA|NPA)[A-Z2-7]{17}",  # IAM's unique IDs
)
_PUBLIC_RUN_PATTERN = re.compile(b"|".join(_PUBLIC_RUNS))
_HASH_PATTERN = re.compile(
    rb"0x[0-9a-f]++|[0-9a-f-]++|[1-9A-HJ-NP-Za-km-z]{43,44}+(?:[1-9A-HJ-NP-Za-km-z]{42,44})?"
)
_PUBLIC_WORD_PATTERN = re.compile(
    rb"(?:[\w./-]+\.dev/)?(?:[A-Za-z\d]{43,44}\.?|[A-Za-z\d+/]{43}=)|AAAA[BCE][\w+/]+=*"
)
"""The ID of a Talos node, a WireGuard public key and an SSH public key."""
_PUBLIC_LABEL_PATTERN = re.compile(
    rb"(?:(?i:hash|digest|checksum|fingerprint|sha\d+|etag|signature|pub(?:lic)?[-_ ]?key|serial(?:[-_ ]?number)?|wwid"
    rb"|(?<![a-z])(?:u{0,2}id|enr|enrtree|h1|apiserver|nvme|scsi|ata))|[a-z]U?I[Dd])s?[-\s\\\"':=/(\[]{1,8}\Z"
)
_HEX_TOKEN_PREFIXES = (
    rb"[A-Za-z]{2,8}?",
    rb"(?:[A-Za-z][A-Za-z\d]{0,9}_){1,3}",  # The name of an object or image has no underscore,
    rb"[A-Z_]{2,12}-",  # no capital,
    rb"(?:[a-z][a-z\d]{0,9}-){1,2}(?=[0-9a-fA-F]{48})",  # and no hash that is longer than Git's.
    rb"[\w.]{2,8}-(?=[0-9a-f]{24}-[0-9a-f]{24})",
)
_HEX_TOKEN_PATTERN = re.compile(
    rb"(?!0[xX]|[0-9a-fA-F]+\b|(?i:pod|sha(?![a-z])|md5|csi|cri|docker|container|machine|node|block|tx|hash|trace))(?:%b)"
    rb"(?=[a-fA-F]*\d)(?P<secret>[0-9a-fA-F]{24,}+(?:[_-]\w{16,}+|-[\dA-Z])?)(?<=[\w-]{32})(?![\w/-]|\.\w)"
    % b"|".join(_HEX_TOKEN_PREFIXES)
)
"""A short prefix and hexadecimal digits."""
_TOKEN_PART_PATTERN = re.compile(rb"[\w+=~-]*")
_ASSIGNED_NAME_PATTERN = re.compile(rb"(?<![\w=%\\-])[\w=-]++(?<==)\Z")
_TOKEN_CHARACTERS = _WORD_CHARACTERS.translate(None, b"/.")
_ESCAPE_PATTERN = re.compile(rb"%[0-7][0-9a-fA-F]|\\(?:/|u00|x[0-7])")
_MAX_PEM_BYTES = 1 << 13


def is_irregular(run: bytes) -> bool:
    """Return whether letters and digits look random.

    Examples
    --------
    >>> is_irregular(b"AWSEBSCSIDriverPolicy"), is_irregular(b"qZ7vKx2mWj9R")
    (False, True)
    """
    run = run[:_SAMPLE_BYTES]
    if len(run) >= 20 and len(re.findall(rb"\d+", run)) >= 3:
        return True
    return len(_COMMON_PAIR_PATTERN.findall(run)) < _MIN_COMMON_SHARE * (len(run) - 1)


def is_generated_run(run: bytes) -> bool:
    """Return whether letters and digits look random, and have no public form."""
    is_name_part = len(run) < _MIN_LENGTH and _NAME_PART_PATTERN.fullmatch(run)
    return not (is_name_part or _PUBLIC_RUN_PATTERN.fullmatch(run)) and is_irregular(run)


def _weigh(run: bytes) -> float:
    """A short run in one case can also be an abbreviation, or the name of a device."""
    may_be_name = len(run) <= _MAX_ABBREVIATION_LENGTH and (run.islower() or run.isupper())
    return len(run) * (2 / 3 if may_be_name else 1)


def _find_generated_part(word: bytes) -> Span | None:
    """Return the range from the first to the last irregular run of a word, if they are long enough together."""
    return (_classify_word if len(word) > _SAMPLE_BYTES else _classify_short_word)(word)


def _classify_word(word: bytes) -> Span | None:
    if token := _HEX_TOKEN_PATTERN.match(word):
        return token.span("secret")
    runs = [run for run in _RUN_PATTERN.finditer(word) if is_generated_run(run[0])]
    weight = sum(_weigh(run[0]) for run in runs)
    if weight < _MIN_LENGTH / 2:
        return None
    # Punctuation cuts a token into runs, and some of them look regular by chance.
    start, end = runs[0].start(), runs[-1].end()
    token = _TOKEN_PART_PATTERN.match(word, start)
    assert token is not None
    rest = b"".join(run for run in _RUN_PATTERN.findall(token[0]) if len(run) < 8 or is_generated_run(run))
    is_mixed_token = (
        len(rest) >= _MIN_LENGTH and not (rest.islower() or rest.isupper()) and is_irregular(rest)
    )
    return (start, end) if weight >= _MIN_LENGTH or is_mixed_token else None


_classify_short_word = lru_cache(1 << 14)(_classify_word)


def iter_generated_words(text: bytes) -> Iterator[int]:
    """Yield the offset of each word that may be a secret. This takes the place of a prefilter."""
    for word in _LONG_WORD_PATTERN.finditer(text.translate(_WORD_CLASSES)):
        start, end = word.span()
        # Hashes and addresses are all different, so they would empty the cache.
        if not _HASH_PATTERN.fullmatch(text, start, end) and _find_generated_part(text[start:end]):
            yield start


def _is_public_base64(match: Match) -> bool:
    """Return whether a word is a line of a certificate, an etcd key, or text that the scanner reads after decoding."""
    before = match.string[max(0, match.start() - _MAX_PEM_BYTES) : match.start()]
    _, header, block = before.rpartition(b"-----BEGIN ")
    if header and re.match(rb"CERTIFICATE|[A-Z ]*PUBLIC KEY", block) and b"-----END" not in block:
        return True
    word = match["secret"]
    if not re.fullmatch(rb"[A-Za-z\d+/]+", word):
        return False
    decoded = base64.b64decode(word[: len(word) // 4 * 4])
    return re.fullmatch(rb"/[ -~]+\0?|[ -~\t\r\n]{60,}", decoded) is not None


def _find_secret(match: Match) -> list[Span]:
    data, (start, end) = match.string, match.span("secret")
    # An escape would distort the word, and the scanner reads the decoded text too.
    if _ESCAPE_PATTERN.match(data, max(start - 1, 0)) or _ESCAPE_PATTERN.match(data, end):
        return []
    part = _find_generated_part(match["secret"])
    if part is None or _PUBLIC_WORD_PATTERN.fullmatch(data, start, end + data.startswith(b"=", end)):
        return []
    for label_end in (start, start + part[0]):
        if _PUBLIC_LABEL_PATTERN.search(data, max(label_end - 24, 0), label_end):
            return []
    if _is_public_base64(match):
        return []
    tail = _TOKEN_PART_PATTERN.match(data, start + part[1])
    assert tail is not None
    start += len(match["secret"][: part[0]].rstrip(_TOKEN_CHARACTERS))
    # An equals sign follows a name, or is inside a token.
    head = _ASSIGNED_NAME_PATTERN.search(data, max(start - 80, 0), start)
    if head and any(len(run) > 6 and is_generated_run(run) for run in _RUN_PATTERN.findall(head[0])):
        start = head.start()
    return [(start, tail.end())]


_TOKEN_PREFIX = (
    rb"hv[sbr]\.|xox[a-z]-|xapp-|gh[opsur]_|github_pat_|gl(?:pat|ptt|dt|rt|ft|ffct|cbt|imt|soat)-|gl(?:sa|c)_|dckr_pat_"
    rb"|[rs]k_(?:live|test|prod)_|api-token-0x|FLWSECK_|pul-|GR1348941|sgp_|pscale_(?:tkn|pw|oauth)_"
)
PREFIXED_TOKEN = SecretPattern(
    "token",
    (),
    rb"\b(?:%b)[\w+/-]{10}" % _TOKEN_PREFIX,
    re.compile(rb"\b(?:%b)(?P<secret>[\w+/-]{10,}=*)" % _TOKEN_PREFIX),
)
"""The commonest tokens, and those that can look like a name, do not rely on their shape."""
GENERATED_WORD = SecretPattern(
    "generated value",
    (),
    rb"[\w+/.~-]{%d,}" % _MIN_LENGTH,
    re.compile(rb"(?:(?<=\\)(?:[nrt]|u(?!00)[0-9a-f]{4}))?(?P<secret>[\w+/.~-]++)"),
    narrow=_find_secret,
)
