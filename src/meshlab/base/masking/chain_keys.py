"""Patterns for the keys of chain nodes and wallets.

A private key of Ethereum or Tron, a node key and the Engine API's secret are 64 hexadecimal digits, and so are block
and transaction hashes. Such a value is masked only where its context shows a key. Mnemonics and Solana key pairs
have forms of their own.
"""

import re

from meshlab.base.masking.commands import ARGUMENT_SEPARATOR
from meshlab.base.masking.kubernetes import Span
from meshlab.base.masking.patterns import Match, SecretPattern, get_line_prefix
from meshlab.base.masking.vocabulary import CREDENTIAL_WORDS, HASH_WORDS

_HEX_KEY = rb"(?:0[xX])?(?!0{8})[0-9a-fA-F]{64,}+(?!\w)"
"""The ID of a Tron block starts with its number, padded with zeros."""
_HEX_KEY_PATTERN = re.compile(rb"(?:(?<!\w)|(?<=\\[nt]))" + _HEX_KEY)
_HEX_PREFILTER = rb"(?:0x)?[0-9a-f]{32}"
_HASH_WORD_PATTERN = re.compile(HASH_WORDS.encode(), re.IGNORECASE)
_HASH_LABEL_PATTERN = re.compile(rb"(?:%b|pub)\w*\W{1,6}$" % HASH_WORDS.encode(), re.IGNORECASE)
_PUBLIC_NAME_PATTERN = re.compile(
    rb"pub|hash|digest|checksum|fingerprint|"
    rb"(?:id|name|ref|file|path|dir|addr|address|root|tx|block|head|signature|container)s?$",
    re.IGNORECASE,
)
_KEY_WORD_PATTERN = re.compile(
    rb"%b|priv|witness|signer|wallet|ciphertext|(?<![a-z])[ps]k(?![a-z])" % CREDENTIAL_WORDS.encode(),
    re.IGNORECASE,
)
_BASE58_PATTERN = re.compile(rb"[1-9A-HJ-NP-Za-km-z]{43,}")
_NAME_START_PATTERN = re.compile(rb"(?:public )?[\w.-]{0,60}$", re.IGNORECASE)
_FILLER_WORDS = rb"(?i:is|was|as|to|hex|value|string|bytes|hexbytes|some|b)\b"
_KEY_GAP = rb"(?>[\s\"'`=:,(\[<>|*-]|\\+[nrt]?|\d{1,2}[.)]|%b){1,120}+" % _FILLER_WORDS
"""Punctuation and filler between a name and its value, as in ``key is: Some("`` or a numbered list."""

_PROSE_WORDS = (
    rb"(?:the|and|for|not|with|from|was|were|are|has|but|been|its|could|should|would|which|while|than|your|does"
    rb"|cannot|failed|after|every|each|some|may|yet|being|without|using|out|new|get|set)"
)
"""Common words that are not in the English word list of BIP 39."""
_WORD = rb"(?!%b\b)(?=[a-z]{0,7}[aeiouy])[a-z]{3,8}+(?![\w=])" % _PROSE_WORDS
_ANY_WORD = rb"[A-Za-z\x80-\xff]{3,40}+(?![\w=])"
_WORD_PATTERN = re.compile(rb"(?:(?<=\\[nt])|(?<!\\))[A-Za-z]{3,}")
_WORD_GAP = rb"(?>[\s,\"'|-]|\\+[nrt]?|\d{1,2}[.):]){1,60}+"

_MNEMONIC_PATTERN = re.compile(rb"\b%b(?:(?: |\r?\n +)%b){11,}" % (_WORD, _WORD))
_QUOTED_PATTERN = re.compile(rb"[\"']([^\"'\\]+)\\*[\"']")
_VARIABLE_NAME_PATTERN = re.compile(rb"[Nn]ame\\*\"?: *\\*\"?(?P<name>[A-Z][A-Z\d_]*)\\*\"?,?\s*\\*\"?$")

_LIST_NUMBER_PATTERN = re.compile(rb"(?<![^\s,\[])\d{1,3}(?![^\s,\]])")
_SIGNATURE_LABEL_PATTERN = re.compile(
    rb"(?i:(?<![a-z])(?:sigs?|tx|txn|txid|confirm|result)|signatures?|transaction(?: ?id)?|hash)"
    rb"(?:\W{1,20}Some)?\W{1,20}$"
)
_SIGNATURE_LIST_PATTERN = re.compile(
    rb"(?i:(?<![a-z])(?:sig|tx|txn|txid)|signature|transaction)(?i:s?)[\\\"' :=(]*(?:Some\()?\Z"
)
_REVERSED_LIST_PATTERN = re.compile(
    rb"(?>%(gap)b,%(gap)b%(item)b| %(item)b)*+%(gap)b\["
    rb"|(?>[\"']? - *\n\r?(?:[\"']?%(item)b)?)++"
    % {b"gap": rb"(?>[nrt]\\|[\s\\\"'])*+", b"item": rb"[1-9A-HJ-NP-Za-km-z]{86,88}+"}
)
"""The start of a list in brackets or in YAML, read backwards from one of its base58 items."""
_MAX_LIST_BYTES = 1 << 15
"""Enough for the 256 signatures that ``getSignatureStatuses`` accepts."""


def get_whole_name(match: Match) -> bytes:
    """Return the whole name. The match starts at a keyword inside it."""
    start = _NAME_START_PATTERN.search(get_line_prefix(match)[-70:])
    return (start[0] if start else b"") + match["name"]


def _names_key(match: Match) -> bool:
    name = get_whole_name(match)
    if _BASE58_PATTERN.fullmatch(name):  # An address or signature can contain "jwt" by chance.
        return False
    return not _PUBLIC_NAME_PATTERN.search(name) and _KEY_WORD_PATTERN.search(name) is not None


def _names_no_hash(match: Match) -> bool:
    return not (_HASH_WORD_PATTERN.search(match["name"]) or _PUBLIC_NAME_PATTERN.search(match["name"]))


def _follows_variable_name(match: Match) -> bool:
    variable = _VARIABLE_NAME_PATTERN.search(match.string, max(0, match.start() - 200), match.start())
    return variable is not None and _names_no_hash(variable)


def _find_quoted(match: Match) -> list[Span]:
    return [string.span(1) for string in _QUOTED_PATTERN.finditer(match.string, *match.span("secret"))]


def _find_hex_keys(match: Match) -> list[Span]:
    """Return the keys in the ``secret`` group, except for values that are labelled as hashes."""
    return [
        key.span()
        for key in _HEX_KEY_PATTERN.finditer(match.string, *match.span("secret"))
        if not _HASH_LABEL_PATTERN.search(match.string, max(match.end("name"), key.start() - 40), key.start())
    ]


def _is_unlabelled_line(match: Match) -> bool:
    """Return whether a value on a line of its own is neither announced as a hash nor part of a long list."""
    before = match.string[max(0, match.start() - 1000) : match.start()]
    earlier_lines = _HEX_KEY_PATTERN.sub(b"", before).rstrip()
    is_long_list = len(before) - len(earlier_lines) > 900
    return not (is_long_list or _HASH_WORD_PATTERN.search(earlier_lines.rpartition(b"\n")[2]))


def _find_words(match: Match) -> list[Span]:
    """Return each word of a mnemonic, so that a list of words remains a list."""
    words = match["secret"]
    if not words.translate(None, b"abcdefghijklmnopqrstuvwxyz "):
        return [match.span("secret")]
    return [word.span() for word in _WORD_PATTERN.finditer(match.string, *match.span("secret"))]


def _find_unlabelled_mnemonics(match: Match) -> list[Span]:
    runs = _MNEMONIC_PATTERN.finditer(match.string, *match.span("secret"))
    return [run.span() for run in runs if len(set(run[0].split())) >= 10]


def _find_key_bytes(match: Match) -> list[Span]:
    """Return the numbers of a list if they are varied bytes. 64 random bytes have about 56 distinct values."""
    numbers = list(_LIST_NUMBER_PATTERN.finditer(match.string, *match.span("secret")))
    values = {int(number[0]) for number in numbers}
    is_key = len(values) >= len(numbers) * 3 // 8 and max(values, default=256) < 256
    return [number.span() for number in numbers] if is_key else []


def _get_preceding_byte(match: Match) -> bytes:
    start = match.start("secret")
    return match.string[max(0, start - 200) : start].rstrip()[-1:]


def _is_key_array(match: Match) -> bool:
    """Return whether the match is a whole array of key bytes."""
    return _get_preceding_byte(match) == b"[" and bool(_find_key_bytes(match))


def _is_in_signature_list(match: Match) -> bool:
    start = match.start("secret")
    items = _REVERSED_LIST_PATTERN.match(match.string[max(0, start - _MAX_LIST_BYTES) : start][::-1])
    if items is None:
        return False
    list_start = start - items.end()
    return _SIGNATURE_LIST_PATTERN.search(match.string, max(0, list_start - 40), list_start) is not None


def _is_base58_key(match: Match) -> bool:
    """A transaction's signature has the same form as a key pair, so only a label distinguishes them."""
    return not (
        match["secret"].islower()
        or _SIGNATURE_LABEL_PATTERN.search(get_line_prefix(match)[-40:])
        or _is_in_signature_list(match)
    )


CHAIN_KEY_PATTERNS = (
    SecretPattern(
        "private key",  # a Solana key file
        (),
        rb"(?:\[|^)[ \t]*[0-9]{1,3},(?:(?: *[0-9]{1,3},){4}|\r?$)",
        re.compile(rb"\[?[ \t]*(?P<secret>\d{1,3}(?:,\s*\d{1,3}){63})\s*\]"),
        _is_key_array,
    ),
    SecretPattern(
        "private key",  # the same, as Go or Rust prints it, as a YAML list, and without its brackets
        (),
        rb"\[(?:[0-9]{1,3} ){5}|- [0-9]{1,3}\r?$|^ *[0-9]{1,3},\r?$",
        re.compile(
            rb"(?P<secret>\[\d{1,3}(?: \d{1,3}){63}(?=\])"
            rb"|- \d{1,3}(?>\r?\n *- \d{1,3}){63}(?!\S|\s+- \d)"
            rb"|(?<!,\n)(?<!,\r\n) *\d{1,3}(?>,\r?\n *\d{1,3}){63}(?!\d|,\s*\d))"
        ),
        narrow=_find_key_bytes,
    ),
    SecretPattern(
        "private key",  # 32 bytes after a key's name; a hash has the same form
        (b"secret", b"priv", b"seed", b"jwt", b"signingkey"),
        rb"\w*\W*(?:\w+\W*)?\[ *(?:[0-9]{1,3},|\r?$)",
        re.compile(rb"(?P<name>\w{1,40}+)[^\[\n]{0,30}\[\s*(?P<secret>\d{1,3}(?:,\s*\d{1,3}){31}),?\s*\]"),
        _names_key,
        _find_key_bytes,
    ),
    SecretPattern(
        "private key",  # a Solana key pair in base58
        (),
        rb"\b[1-9a-z]{86}",
        # The key may follow an escaped line break, but is not part of a path or of base64 text.
        re.compile(rb"(?:(?<=\\)[nt]|(?<![+/\\]))(?P<secret>[1-9A-HJ-NP-Za-km-z]{86,88})(?![\w+/=])"),
        _is_base58_key,
        is_separate=True,
    ),
    SecretPattern(
        "private key",  # after a name, alone or in a list such as java-tron's `localwitness`
        (
            b"key",
            b"secret",
            b"jwt",
            b"priv",
            b"witness",
            b"seed",
            b"signer",
            b"wallet",
            b"ciphertext",
            b"pk",
            b"sk",
        ),
        rb"[\w.-]*(?:(?:\W+\w+)?(?:\W+\w+)?\W+%b"
        rb"|[\\\"' ]*(?:[=:] *(?:\[(?:[^\]]*|.*(?:%b|[#/]).*)|[|>]-?|[\\\"']*)?|\\?),?\r?$)"
        % (_HEX_PREFILTER, _HEX_PREFILTER),
        re.compile(
            rb"(?P<name>[\w.-]{1,60}+)(?P<secret>[\\\"' ]*+[=:] *\[(?>[^\[\]]{1,200}+\w*+|\[[^\]\n]{0,80}\]){1,40}+"
            rb"(?>%b)*+|(?>%b)++)" % (_KEY_GAP + _HEX_KEY, _KEY_GAP + _HEX_KEY)
        ),
        _names_key,
        _find_hex_keys,
        trigger=rb"(?:^|[^b]|[^u]b)key|secret|jwt|priv|witness|seed|signer|wallet|ciphertext"
        rb"|(?:\b|_)(?:[a-z]*[0-9]+)?[ps]k(?:\b|[_0-9])",
    ),
    SecretPattern(
        "private key",  # later in a sentence that is clearly about one
        (b"private", b"secret", b"node", b"witness", b"jwt", b"localwitness"),
        rb"[ _-]?(?:key|secret|\W).*" + _HEX_PREFILTER,
        re.compile(
            rb"(?P<name>(?i:(?:private|secret|node|witness)[ _-]?key|jwt[ _.-]?(?:secret|hex|key)|localwitness))"
            rb"(?P<secret>[^\n]{1,80}?%b)" % _HEX_KEY
        ),
        narrow=_find_hex_keys,
    ),
    SecretPattern(
        "private key",  # java-tron's witness key, or an argument that `set -x` prints without its redirection
        (b"-p", b"echo", b"printf", b"<<<"),
        rb"\W*(?:\w\w?\W+)?(?:\w\W+)?%b|[\\\"',]*\r?$" % _HEX_PREFILTER,
        re.compile(
            rb"(?<![\w-])(?:-p|<<<|echo(?: -[ne]{1,2})?|printf(?: [\\\"']*%%s[\\n\"']*)?)"
            rb"(?:%b)?(?P<secret>%b)" % (_KEY_GAP, _HEX_KEY)
        ),
    ),
    SecretPattern(
        "secret",  # written to a file such as password.txt, or to a program that asks for a password
        (b"echo ", b"printf "),
        rb".*(?:[>|]|\\u003e)",
        re.compile(
            rb"\w+ (?:-[ne]{1,2} |[\\\"']*%%s[\\n\"']* )?[\\\"']*+(?!\$)(?P<secret>[^\n\"'\\>|;&]{1,500}?)[\\\"']* ?"
            rb"(?:(?:>|\| ?tee) ?[\\\"']*[\w./$-]{0,200}?(?i:%b)|\| ?[^\n|]{0,100}?(?:account|keygen|wallet|-stdin"
            rb"|chpasswd|sudo -S|vault (?:login|operator)))" % CREDENTIAL_WORDS.encode()
        ),
    ),
    SecretPattern(
        "private key",  # in a shell variable or flag of any name
        (),
        rb"(?:^ *|\+ |export )\w+[=:][ \\\"']*%b|--[\w.-]{1,80}(?:[= \\\"',]+%b|[\\\"',]*\r?$)"
        % (_HEX_PREFILTER, _HEX_PREFILTER),
        re.compile(
            rb"(?:\+ |export | *+(?=[A-Z][A-Z\d_]*[=:])|(?P<flag>--))(?P<name>[\w.-]{1,80}+)"
            rb"(?:[=:] *|(?(flag)%b|(?!)))[\\\"']*(?P<secret>(?:0x)?(?!0{8})[0-9a-fA-F]{64})(?!\w)"
            % ARGUMENT_SEPARATOR
        ),
        _names_no_hash,
    ),
    SecretPattern(
        "private key",  # in a pod's variable of any name
        (b"value",),
        rb"\\*\"?: *[\\\"']*" + _HEX_PREFILTER,
        re.compile(rb"(?i:value)\\*\"?: *[\\\"']*(?P<secret>%b)" % _HEX_KEY),
        _follows_variable_name,
    ),
    SecretPattern(
        "private key",  # the content of a file such as jwt.hex or nodekey, which need not end its line
        (),
        rb"^(?:0x)?[0-9a-f]{64}",
        re.compile(rb"(?P<secret>(?:0x)?(?!0{8})[0-9a-fA-F]{64})(?=[ \t\r]*(?:\n|\Z)|[a-z][\w-]*@)"),
        _is_unlabelled_line,
        is_separate=True,
    ),
    SecretPattern(
        "mnemonic",  # after a label, in any layout
        (b"mnemonic", b"phrase", b"seed"),
        rb"\w*(?:.*(?:[a-z]{3,}[ ,\\\"']+){3}|.*[:=\[|>]\W*$|\W*$|.* 1[.):])",
        re.compile(
            rb"\w{1,40}+[\s\S]{1,100}?(?:(?<![\w\\])|(?<=\\[nt]))(?P<secret>%b(?:%b%b){11,23})(?![\\\"']*:)"
            % (_WORD, _WORD_GAP, _WORD)
        ),
        narrow=_find_words,
    ),
    SecretPattern(
        "mnemonic",  # assigned without quotes: in any language, or cut off
        (b"mnemonic", b"phrase"),
        rb"\w*=",
        re.compile(rb"\w{1,40}=(?P<secret>%b(?: %b){2,23})" % (_ANY_WORD, _ANY_WORD)),
    ),
    SecretPattern(
        "mnemonic",  # anywhere: a sentence hardly has twelve words in a row that could be in the word list
        (),
        rb"\b(?:[a-z]{3,8} ){11}[a-z]{3}[a-z ]*",
        re.compile(rb"(?P<secret>[A-Za-z ]{47,}+(?:\r?\n +[a-z ]{3,200}+(?![^\r\n\"']))?)"),
        narrow=_find_unlabelled_mnemonics,
    ),
    SecretPattern(
        "mnemonic",  # anywhere, as a list
        (),
        rb"\b(?:[a-z]{3,8}[\\\"']*, ?[\\\"']*){11,23}[a-z]{3}",
        re.compile(rb"(?P<secret>%b(?:[\\\"']*+, ?[\\\"']*+%b){11,23})" % (_WORD, _WORD)),
        lambda match: len(set(_WORD_PATTERN.findall(match["secret"]))) >= 10,
        _find_words,
    ),
    SecretPattern(
        "password",  # geth's console and its `personal` API
        (b"unlockaccount", b"importrawkey", b"newaccount"),
        rb"\W",
        re.compile(
            rb"\w+(?:\(|\\*\", *\\*\"params\\*\": *\[) *(?:(?:\\*[\"']0x\w{40}\\*[\"']|[\w.\[\]]{1,40}), *)?"
            rb"(?P<secret>\\*[\"'][^\n)\]]{1,300})"
        ),
        narrow=_find_quoted,
    ),
    SecretPattern(
        "password",  # geth's --ethstats, Agave's metrics database, and java-tron's event database
        (b"ethstats", b",u=", b"dbconfig"),
        rb".*(?:@|,p=|\|)|[\\\"',]*\r?$",
        re.compile(
            rb"(?:(?i:ethstats)\w{0,10}[\s=\"'\\,:-]{1,40}[\w.-]{1,80}:(?!//)(?=[^\s@]{1,200}@)"
            rb"|,u=[\w.-]{1,80},p=|dbconfig[ =:\\\"]{1,9}[\w-]*\|[\w-]*\|)(?P<secret>[^\s\"'\\,@]+)"
        ),
    ),
)
