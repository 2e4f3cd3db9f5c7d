"""The forms that secrets have in logs, configurations and manifests: by which word each is found, and how far it goes.

Private keys (PEM, also in base64, as talosconfig, kubeconfig and machine configurations have them); tokens that show
by their own form (Vault, AWS, GitHub, age, JSON web tokens, bearer); the values of what is called a password, a token
or a secret, which is what Talos itself redacts (siderolabs/talos pkg/machinery/config/types, `Redact`); join tokens on
kernel command lines; passwords in addresses and in a pod's environment; shares of an unseal key; what a Kubernetes
Secret holds.
"""

from __future__ import annotations

import base64
import binascii
import re
from collections.abc import Callable
from typing import NamedTuple

from meshlab.model.masking.kubernetes import BLOCK, MORE, Span, secret_values

__all__ = ["LINES", "MORE", "Form", "Span", "places"]

Match = re.Match[bytes]


class Form(NamedTuple):
    """One form of secrets.

    Parameters
    ----------
    what
        What it is, as the incident's manifest says it.
    words
        How it begins, in small letters; one of them stands wherever there is one.
    then
        How it goes on in the same line, in small letters, as far as a quick look can tell.
    secret
        What is matched where the word begins: its group ``secret`` is masked.
    is_one
        Tells a secret from what only looks like one.
    """

    what: str
    words: tuple[bytes, ...]
    then: bytes
    secret: re.Pattern[bytes] | None = None
    is_one: Callable[[Match], bool] = lambda match: True

    def spans(self, data: bytes, at: int, more: bool) -> list[Span]:
        """Gives the bytes that are secret where one of the words stands; `MORE` where what has not come yet decides."""
        if self.secret is None:
            return secret_values(data, at, more=more)
        match = self.secret.match(data, at)
        if match is None:
            return []
        if more and match.end() > len(data) - 8:
            return MORE
        if not match["secret"] or not self.is_one(match):
            return []
        return _in_yaml(match, more) if _alone(match) else [match.span("secret")]


_SEPARATED = rb"(?:\\*[\"'])?[ \t]*[:=]"
_VALUE = (
    rb"(?P<named>\\*[\"'])?(?P<gap>[ \t]*[:=]>?[ \t]*)(?P<quote>\\*[\"'])?"
    rb"(?P<secret>(?(quote)(?:(?!(?<!\\)(?P=quote))[^\n])+|[^\s\"'&]*[^\s\"'&,;)}\]]))"
)
_NO_SECRET = re.compile(
    rb"(?i)(?:null|nil|none|true|false|unset|undefined|\(?redacted\)?|simple|[x*.]+|-+)$|<[^>]*>$|hmac-sha256:"
    rb"|\$[({]|\$[A-Z_]+$|\{\{|/(?:var|etc|run|usr|home|opt|tmp|mnt|secrets?|vault)/|file:"
)
_NAME_OF_OBJECT = re.compile(rb"(?!.*[a-z0-9]{24})(?:[a-z0-9.-]{1,63}/)?[a-z][a-z0-9]*(?:[-.][a-z0-9]+)*$")
"""What Kubernetes calls its objects: `secret="kube-system/vault-tls"` names one and holds nothing."""
_MADE_UP = re.compile(rb"(?=[^\d]*\d)(?=[^A-Za-z]*[A-Za-z])[\w.~+/=:-]{12,}")
_ALONE = re.compile(rb"[ \t-]*[\w.-]*$")


def _alone(match: Match) -> bool:
    """Tells whether this is a line of YAML: a name, a colon and a text without quotes."""
    if "gap" not in match.re.groupindex or match["quote"] or match["gap"][:1] != b":" or match["gap"] == b":":
        return False
    return _ALONE.match(_before(match)) is not None


def _before(match: Match) -> bytes:
    """Gives what stands in the line before a match."""
    data = match.string
    return data[max(data.rfind(b"\n", 0, match.start()) + 1, match.start() - 200) : match.start()]


def _in_yaml(match: Match, more: bool) -> list[Span]:
    """Gives all of a text without quotes: it goes on to the end of its line, or in the deeper lines after a bar."""
    data = match.string
    begin = match.start("secret")
    end = _line_end(data, begin)
    comment = data.find(b" #", begin, end)
    last = end if comment < 0 else comment
    if not BLOCK.match(data[begin:last]):
        return MORE if more and end == len(data) else [(begin, begin + len(data[begin:last].rstrip()))]
    line = data.rfind(b"\n", 0, match.start()) + 1
    width = len(data[line:begin]) - len(data[line:begin].lstrip(b" -"))
    found: list[Span] = []
    while end < len(data):
        first = end + 1
        end = _line_end(data, end + 1)
        text = data[first:end]
        if text.strip() and len(text) - len(text.lstrip(b" ")) <= width:
            return found
        if text.strip():
            found.append((first, end))
    return MORE if more else found


def _line_end(data: bytes, at: int) -> int:
    end = data.find(b"\n", at)
    return end if end >= 0 else len(data)


def _holds_a_key(match: Match) -> bool:
    value = match["secret"]
    try:
        return b"PRIVATE KEY" in base64.b64decode(value[: len(value) // 4 * 4])
    except binascii.Error:
        return True


def _made_up(match: Match) -> bool:
    """Tells a token from a word: `bearer token authentication` holds none."""
    return _MADE_UP.match(match["secret"]) is not None


def _is_value(match: Match) -> bool:
    """Tells the value of a name from what stands in its place, and from the next word of a sentence."""
    value = match["secret"]
    if _NO_SECRET.match(value):
        return False
    if match["quote"]:
        return True
    if match["named"]:
        return False  # JSON puts a secret in quotes: this is a number
    if b"=" in match["gap"] and match["gap"][-1:] not in b" \t":
        return True
    after = match.string[match.end() : match.end() + 200].split(b"\n", 1)[0].strip()
    alone = _ALONE.match(_before(match)) is not None and after[:1] in (b"", b"#")
    return alone or _MADE_UP.match(value) is not None


def _is_phrase(match: Match) -> bool:
    """Tells a password, which may have blanks, from what only stands in its place."""
    return _is_value(match) or (_alone(match) and not _NO_SECRET.match(match["secret"]))


def _is_secret(match: Match) -> bool:
    before = match.string[max(0, match.start() - 1) : match.start()]
    bare = match["key"] is None and not before.isalnum() and before not in (b"_", b"-")
    return _is_value(match) and not (bare and _NAME_OF_OBJECT.match(match["secret"]))


FORMS = (
    Form(
        "unseal key",
        (b"operator unseal ",),
        rb"[^\s-]",
        re.compile(rb"(?i:operator unseal) (?P<secret>[^\s-]\S*)"),
    ),
    Form(
        "password",
        (b"--password ", b"--token ", b"-password ", b"--secret-key "),
        rb"[^\s-]",
        re.compile(rb"--?[\w-]+ (?P<secret>[^\s-]\S*)"),
    ),
    Form(
        "private key",
        (b"-----begin ",),
        rb"[a-z0-9 ]*private key",
        re.compile(
            rb"-----BEGIN [A-Z0-9 ]*PRIVATE KEY[A-Z ]*-----"
            rb"(?P<secret>(?>(?!-----)[\s\S]){1,60000}+(?=-----END)"
            rb"|(?>(?:\s|\\[nr])*[A-Za-z0-9+/=]{40,})*+(?:(?:\s|\\[nr])*[A-Za-z0-9+/=]*\Z)?)"  # one that is cut
        ),
    ),
    Form(
        "private key",
        (b"ls0tls1crudjti",),  # -----BEGIN in base64
        rb"",
        re.compile(rb"(?P<secret>LS0tLS1CRUdJTi[A-Za-z0-9+/=]+)"),
        _holds_a_key,
    ),
    Form(
        "AWS key",
        (b"akia", b"asia"),
        rb"[a-z0-9]{16}",
        re.compile(
            rb"(?<![A-Za-z0-9+/])A[KS]IA(?P<secret>[A-Z0-9]{16}(?:[,\s\"']{1,3}[A-Za-z0-9/+]{40}(?![A-Za-z0-9/+=]))?)\b"
        ),
    ),
    Form(
        "token",
        (b"hvs.", b"hvb.", b"hvr.", b"ghp_", b"gho_", b"ghs_", b"github_pat_", b"age-secret-key-"),
        rb"[a-z0-9_-]{20}",
        re.compile(rb"(?:hv[sbr]\.|gh[pos]_|github_pat_|AGE-SECRET-KEY-)(?P<secret>[A-Za-z0-9_-]{20,})"),
    ),
    Form(
        "token",
        (b"eyj",),
        rb"[a-z0-9_-]+\.eyj[a-z0-9_-]+\.",
        re.compile(rb"(?P<secret>eyJ[A-Za-z0-9_-]+\.eyJ[A-Za-z0-9_-]+\.[A-Za-z0-9_-]*)"),
    ),
    Form(
        "token",
        (b"bearer ", b"basic "),
        rb" *[a-z0-9_.~+/=-]{12}",
        re.compile(rb"(?i:bearer|basic) +(?P<secret>[A-Za-z0-9_.~+/=-]{12,})"),
        _made_up,
    ),
    Form(
        "password",
        (b"://",),
        rb"[^ \t/:@\"']*:[^ \t/@\"']+@",
        re.compile(rb"://[^\s/:@\"']*:(?P<secret>[^\s/@\"']+)@"),
    ),
    Form(
        "password",
        (b"passwd", b"password", b"passphrase"),
        _SEPARATED,
        re.compile(rb"(?i:passwd|password|passphrase)" + _VALUE),
        _is_phrase,
    ),
    Form(
        "secret",
        (b"secret",),
        rb"(?:[-_]?key)?" + _SEPARATED,
        re.compile(rb"(?i:secret)(?P<key>(?i:[-_]?key))?" + _VALUE),
        _is_secret,
    ),
    Form(
        "secret",
        (b"api", b"access", b"account", b"encryption", b"preshared", b"private"),
        rb"[-_]?key" + _SEPARATED,
        re.compile(rb"(?i:api|access|account|encryption|preshared|private)(?i:[-_]?key)" + _VALUE),
        _is_value,
    ),
    Form(
        "token",
        (b"token",),
        _SEPARATED,
        re.compile(rb"(?<!initial-cluster-)(?i:token)" + _VALUE),
        _is_value,
    ),
    Form("password", (b"auth",), _SEPARATED, re.compile(rb"\b(?i:auth)" + _VALUE), _made_up),  # of a registry
    Form(
        "password",  # in a pod's environment
        (b"name:", b'name"', b'name\\"'),
        rb":? *\\*\"?[a-z0-9_.-]*(?:passw|passphrase|secret|token|_key)",
        re.compile(
            rb"(?i:name)\\*\"?: *\\*\"?[\w.-]*(?i:passw|passphrase|secret|token|_key)\w*\\*\"?,?\s*\\*\"?value"
            + _VALUE
        ),
        lambda match: not _NO_SECRET.match(match["secret"]),
    ),
    Form(
        "unseal key",
        (b"unseal key ", b"recovery key "),
        rb"[0-9]+:",
        re.compile(rb"(?i:unseal|recovery) (?i:key) [0-9]+:\s*(?P<secret>[A-Za-z0-9+/=]{20,})"),
    ),
    Form(
        "unseal key",
        (b"keys_b64", b"keys_hex", b"keys_base64", b'keys"'),
        rb"\\*\"?[ \t]*:[ \t]*\[(?:[ \t\r\n]*$|\\*\"[a-z0-9+/=]{44})",
        re.compile(
            rb"keys\w*\\*\": *\[(?P<secret>(?:[\s,]*\\*\"(?:[0-9a-f]{64,66}|[A-Za-z0-9+/=]{44})\\*\")+)"
        ),
    ),
    Form("Kubernetes Secret", (b'"data', b'"stringdata'), rb"\\*\"[ \t]*:[ \t]*\{"),
    Form("Kubernetes Secret", (b'"kind',), rb"\\*\"[ \t]*:[ \t]*\\*\"secret\\*\""),
    Form("Kubernetes Secret", (b"data:",), rb"[ \t\r\n]*$"),
    Form("Kubernetes Secret", (b"kind:",), rb"[ \t]*[\"']?secret[\"']?[ \t\r\n]*$"),
)
LINES = b"|".join(re.escape(word) + form.then for form in FORMS for word in form.words)
"""The lines that may hold a secret, in a syntax that RE2 has too, without regard to capitals."""
_WORDS = tuple((word, number) for number, form in enumerate(FORMS) for word in form.words)


def places(text: bytes) -> list[tuple[int, Form]]:
    """Gives where in a text of small letters a secret may begin, and of which form."""
    found = []
    for word, number in _WORDS:
        at = text.find(word)
        while at >= 0:
            found.append((at, number))
            at = text.find(word, at + 1)
    return [(at, FORMS[number]) for at, number in sorted(found)]
