"""Patterns for the passwords in the sentences of notes and chats.

Harmless text also mentions passwords, as in ``invalid password: access denied``. So the form of a value decides. The
less directly a sentence announces it, the more it must look like a password.
"""

import re
from itertools import islice

from meshlab.base.masking.kubernetes import Span
from meshlab.base.masking.patterns import Match, SecretPattern, get_line_prefix, is_placeholder
from meshlab.base.masking.shapes import is_irregular
from meshlab.base.masking.vocabulary import HEX_OR_UUID

_LINK = rb"[*_`]{0,2}(?: (?:for|of|on)(?: [\w.@-]+){1,3}?)?(?: ?[:=]| (?:is|was)\b|'s\b)"
"""Between a name and its value. Markdown may close the emphasis of the name."""
_VALUE = (
    rb"(?i:(?: now| still)?):?(?:[*_]{1,2}(?= ))?(?:(?:(?<=is)|(?<=is:))\r?\n)?[ \t]*+"
    rb"(?P<quote>`{1,3}+|\\*[\"'](?![\s,\]}:])|\xe2\x80[\x98\x9c])?"
    rb"(?P<secret>(?(quote)(?>(?!\xe2\x80[\x99\x9d])[^`\"'\\\n]){1,200}+|[^\s\"'`\\]{0,200}[^\s\"'`\\,;.)\]}]))"
)
"""The bytes are typographic quotes in UTF-8."""
_PASSWORD_PATTERN = re.compile(rb"(?=.*[A-Za-z])(?=.*(?:\d|[!#$%*+@^~].)|(?:[a-z]+-){3}).{6}")
"""Letters with a digit or a symbol, or four joined words."""
_TECHNICAL_TERM_PATTERN = re.compile(
    rb"(?i:(?:base|sha|scram-sha|utf|md|argon|pbkdf|x)-?\d)|\d[\d.]*[a-z\xc2\xb5]{1,3}$|\d+[-:.]\d|.*(?:[=(/]|:$)"
)
"""An algorithm, a quantity, a time, or the start of a wrapped error."""
_STATE_PATTERN = re.compile(
    rb"(?i:\w*(?:ed|ing|[ai]ble|ally|ntly|ctly)|(?:in|un)?(?:correct|valid|known|secure|safe|necessary|active)|longer"
    rb"|shorter|mandatory|optional|public|enough|already|blank|empty|wrong|stale|there|right|never|always|about|almost"
    rb"|under|inside|within|timeout|mismatch|error|failure|different|present|absent|broken|given|written|hidden"
    rb"|probably|likely|temporary|sensitive|shown)"
)
"""What a sentence says about a password, unlike the password itself."""
_TOPIC = rb"pw|pass(?:word|wd|phrase|code)s?|creds|credentials?|login"
_SENTENCE_END_PATTERN = re.compile(rb"\n|\\n|[.?] |\"[,:}]|[\w.-]=(?:[^\s\"]*[\d/])?")
_SENTENCE_BYTES = 100
_WORD_PATTERN = re.compile(
    rb"(?P<link>(?:\b(?:is|was|to|are|now|with|use|try)|[:/>]) ?[*_]{0,2} +)?(?:[\\`\"'(*]|\xe2\x80[\x98\x9c])*+"
    rb"(?P<user>[a-z][\w.@-]{0,40}[:/](?=[^\s/]))?(?P<value>(?:(?!&\w+=)[!#-&(-\[\]-_a-~]){0,80}[\w!#$%+@^~])"
)
"""A word of a sentence without its quotes, or the second part of ``user:password``."""
_OBJECT_NAME_PATTERN = re.compile(rb"[a-z\d]+(?:[-._@:][a-z\d]+)+|[0-9a-fx]{12,}|@.*|<.*|(?:[A-Z][a-z]+)+\d")
_REQUEST_TOPIC = rb"\b(?:%b|key|token|secret)\b" % _TOPIC
_REQUEST_VERB = (
    rb"\b(?:(?:send|give|dm|tell) (?:me|us)|(?:please|pls|you) (?:send|share)|(?:i|we) need|what(?:'s| is))"
    rb" [ \w'.-]*"
)
_QUESTION_END = rb"(?: [ \w.@',-]*)?\?(?:[\s\\\"']|$)"
_REPLY_BYTES = 8000
_MAX_REPLIES = 6
"""Slack repeats a text in its blocks, and a copied chat has the author on a line of its own."""
_SLACK_TEXT_PATTERN = re.compile(rb'"text": ?"((?>[^"\\\n]|\\.)*+)"')
_NOTE_TEXT_PATTERN = re.compile(rb"""\btext: ['"]?([^\r\n]{1,200}?)['"]?\}?\r?$""", re.MULTILINE)
"""The text of a note in YAML, as in an incident's statement."""
_LINE_PATTERN = re.compile(rb"\n\s*+([^\r\n]+)")
_REPLY_PATTERN = re.compile(
    rb"(?:.{0,100}?[:>\]*] )?(?i:it'?s |it is |try |use )?`*+(?P<word>[^\s`\"]{6,64})`* *"
)
"""A message of one word, after its time and author."""
_PLAIN_PASSWORD_PATTERN = re.compile(rb"(?!(?i:thanks|moment|second|please|cheers|nothing)\Z)[A-Za-z]+")
"""An ordinary word, other than a usual answer to a request."""
_FOREIGN_NOUNS = (
    "passwort",
    "kennwort",
    "wachtwoord",
    "lösenord",
    "mot de passe",
    "contraseña",
    "senha",
    "hasło",
    "heslo",
    "şifre",
    "kata sandi",
    "mật khẩu",
    "пароль",
    "Пароль",
    "密码",
    "密碼",
    "パスワード",
    "비밀번호",
)
"""The word for a password in other languages. Only ASCII letters match in either case."""
_FOREIGN_KEYWORDS = tuple(noun.encode() for noun in _FOREIGN_NOUNS)
_FOREIGN_LINK = r"[:=]|：|是|为|為|は|는| (?:ist|lautet|is|är|est|es|é|to|je|adalah|là|это|-|—) ".encode()
_FOREIGN_SENTENCE_PATTERN = re.compile(
    rb"(?i:%b)(?![a-z])(?P<secret>(?:(?![.?] |\\n|\"[,:}])[^\n]){1,%d})"
    % (b"|".join(_FOREIGN_KEYWORDS), _SENTENCE_BYTES)
)
_FOREIGN_WORD_PATTERN = re.compile(
    rb"(?P<link>(?:%b)[ *`'\"\\]*)?(?P<value>[A-Za-z\d][!#-&(-\[\]-_a-~]*(?<![.,;:)]))" % _FOREIGN_LINK
)


def _looks_like_password(value: bytes) -> bool:
    return _PASSWORD_PATTERN.match(value) is not None and not _TECHNICAL_TERM_PATTERN.match(value)


def _find_passwords_in_sentence(topic: Match) -> list[Span]:
    """Return the words that look like a password in the sentence around its mention."""
    data = topic.string
    earliest = max(topic.start() - _SENTENCE_BYTES, 0)
    ends = _SENTENCE_END_PATTERN.finditer(data, earliest, topic.start())
    start = max((end.end() for end in ends), default=earliest)
    end = _SENTENCE_END_PATTERN.search(data, topic.end(), topic.end() + _SENTENCE_BYTES)
    spans = []
    for word in _WORD_PATTERN.finditer(data, start, topic.end() + 2 * _SENTENCE_BYTES):
        if word.start("value") >= (end.start() if end else topic.end() + _SENTENCE_BYTES):
            break
        value = word["value"]
        # The scanner reads a word with an escape again after decoding it.
        is_cut = 0 < earliest == word.start() or re.search(rb"\\\w|%[0-7]", word[0])
        if is_cut or is_placeholder(value) or _OBJECT_NAME_PATTERN.fullmatch(value) or len(value) > 40:
            continue
        follows_topic = word.start() == topic.end() + 1 and topic[0].lower().startswith(b"p")
        is_announced = (
            follows_topic
            or word["link"]
            or word["user"]
            or data.startswith((b" is the", b" as "), word.end())
        )
        is_random = 8 <= len(value) <= 24 and not (value.islower() or value.isupper()) and is_irregular(value)
        if _looks_like_password(value) and (is_announced or is_random):
            spans.append(word.span("value"))
    return spans


def _find_replies(topic: Match) -> list[Span]:
    """Return the messages that follow a request for a credential and consist only of one."""
    data, prefix = topic.string, get_line_prefix(topic)
    is_question = re.match(_QUESTION_END, data[topic.end() : topic.end() + _SENTENCE_BYTES])
    has_verb = re.search(rb"(?i)%b\Z" % _REQUEST_VERB, prefix)
    if not (is_question or has_verb):
        return []
    # Any word can answer a request for a password, but not a question about one, such as "was it rotated?".
    is_request = has_verb or (is_question and is_question[0].startswith((b"?", b" for ", b" of ")))
    accepts_any_word = is_request and topic[0].lower().startswith(b"p")
    if b'"text":' in prefix:
        pattern = _SLACK_TEXT_PATTERN
    elif re.search(rb"[-,{ ] text: ", prefix):
        pattern = _NOTE_TEXT_PATTERN
    else:
        pattern = _LINE_PATTERN
    spans = []
    for message in islice(pattern.finditer(data, topic.end(), topic.end() + _REPLY_BYTES), _MAX_REPLIES):
        reply = _REPLY_PATTERN.fullmatch(data, *message.span(1))
        if reply is None or is_placeholder(word := reply["word"]):
            continue
        is_password = _looks_like_password(word) and not _OBJECT_NAME_PATTERN.fullmatch(word)
        may_be_author = pattern is _LINE_PATTERN and reply[0] == word and word.istitle()
        if accepts_any_word and not may_be_author and not _STATE_PATTERN.fullmatch(word):
            is_password = is_password or _PLAIN_PASSWORD_PATTERN.fullmatch(word) is not None
        if is_password or re.fullmatch(HEX_OR_UUID, word):
            spans.append(reply.span("word"))
    return spans


def _find_foreign_passwords(sentence: Match) -> list[Span]:
    """Return the words after the noun that look like a password, or that follow the first "is" or colon.

    The words for states such as "expired" are unknown in other languages, so they are masked too.
    """
    spans = []
    is_announced = True
    for word in _FOREIGN_WORD_PATTERN.finditer(sentence.string, *sentence.span("secret")):
        value = word["value"]
        is_password = _looks_like_password(value) and not _OBJECT_NAME_PATTERN.fullmatch(value)
        if word["link"] and is_announced:
            is_password, is_announced = len(value) >= 5, False
        if is_password and not is_placeholder(value):
            spans.append(word.span("value"))
    return spans


def _is_password(match: Match) -> bool:
    value = match["secret"]
    if is_placeholder(value) or value.startswith(b"/"):
        return False
    is_assigned = match["link"].endswith((b":", b"="))
    name = match["name"].lower()
    if is_assigned and name == b"pw":
        return True
    if name in (b"secret", b"pin"):  # A Secret of Kubernetes has a name, which may be quoted.
        return not is_assigned and _looks_like_password(value) and not _OBJECT_NAME_PATTERN.fullmatch(value)
    is_direct = not re.search(rb" (?:for|of|on) ", match["link"])
    if match["quote"] and name != b"pass" and (is_direct or not is_assigned):
        return True
    ends_sentence = re.match(rb"[.!]? *(?:\r?\n|\\n|\"|\Z)", match.string[match.end() : match.end() + 8])
    if (
        name.startswith((b"passw", b"passp", b"pw"))
        and value.isalpha()
        and (ends_sentence or not is_assigned)
    ):
        return len(value) >= 5 and not _STATE_PATTERN.fullmatch(value)
    return _looks_like_password(value) and (is_direct or not _OBJECT_NAME_PATTERN.fullmatch(value))


PROSE_PATTERNS = (
    SecretPattern(
        "password",
        (b"pw", b"pass", b"secret", b"pin"),
        _LINK,
        re.compile(  # Tests print PASS.
            rb"(?<![\w./-])(?P<name>(?i:pwd?|pass(?:word|wd|phrase|code)|secret|pin)|[Pp]ass)(?P<link>%b)%b"
            % (_LINK, _VALUE)
        ),
        _is_password,
        trigger=rb"\b(?:pwd?|pass(?:word|wd|phrase|code)?|secret|pin)",
    ),
    SecretPattern(
        "password",
        (b"passphrase is",),
        rb"",
        re.compile(rb"(?i:passphrase is):? (?P<secret>[a-z]{3,}(?: [a-z]{3,}){2,23})"),
        lambda match: not any(map(_STATE_PATTERN.fullmatch, match["secret"].split()[:2])),
    ),
    SecretPattern(
        "password",
        (b"pw", b"pass", b"cred", b"login"),
        rb"[*_`]*(?:[:.,!?]?(?: |\r?$)|[.!?]?\\*\"[,}])",
        re.compile(rb"(?<![\w./-])(?P<secret>(?i:%b))(?![\w=-])" % _TOPIC),
        narrow=_find_passwords_in_sentence,
        trigger=rb"\b(?:%b)" % _TOPIC,
    ),
    SecretPattern(
        "password",
        (b"pw", b"pass", b"cred", b"login", b"key", b"token", b"secret"),
        rb"",
        re.compile(rb"(?P<secret>(?i:%b))" % _REQUEST_TOPIC),
        narrow=_find_replies,
        trigger=_REQUEST_VERB + _REQUEST_TOPIC + b"|" + _REQUEST_TOPIC + _QUESTION_END,
    ),
    SecretPattern(
        "password", _FOREIGN_KEYWORDS, rb"", _FOREIGN_SENTENCE_PATTERN, narrow=_find_foreign_passwords
    ),
)
