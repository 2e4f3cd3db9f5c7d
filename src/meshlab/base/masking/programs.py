"""Patterns for the passwords that common programs take as an option, an operand or part of a statement.

An option such as ``-p`` is a port or a flag in most programs, so each row names its own.
"""

import re
from functools import partial

from meshlab.base.masking.commands import ARGUMENTS, list_arguments
from meshlab.base.masking.kubernetes import Span
from meshlab.base.masking.patterns import Match, SecretPattern, is_placeholder

_PASSWORD_OPTIONS = {
    b"login": b"-p",  # of docker, podman, helm registry, oras, oc and az
    b"cqlsh rabbitmqadmin useradd usermod 7z 7za unrar": b"-p",
    b"ipmitool sqlcmd mosquitto_pub mosquitto_sub zip unzip": b"-P",
    b"ssh-keygen": b"-N -P",
    b"consul nomad": b"-encrypt",
    b"openssl": b"-k -K",
    b"skopeo podman buildah crictl": b"--creds --src-creds --dest-creds",
    b"smbclient curl": b"-U --proxy-user",
    b"snmpget snmpwalk": b"-c -A -X",
}
"""Programs, and the options whose value holds a password."""

_WORD = rb"[^\s-]\S{0,200}"
_PASSWORD_PREFIXES = (
    (b"htpasswd ", rb"-\w*(?:n\w*b|b\w*n)\w* (?:\d+ )?%b " % _WORD),
    (b"htpasswd ", rb"(?:-\w+ ){0,3}-[a-mA-Z]*b[a-mA-Z]* (?:-\w+ |\d+ ){0,3}%b %b " % (_WORD, _WORD)),
    (b"rabbitmqctl ", rb"(?:add_user|change_password|authenticate_user) %b " % _WORD),
    (b"user add ", rb"[\w.-]{1,80}:"),  # etcdctl
    (b":5432:", rb"(?:[a-z*][\w-]{0,62}:){2}(?=\S{1,200}\r?$)"),  # .pgpass
    (b"mc alias set ", rb"%b %b %b " % (_WORD, _WORD, _WORD)),
    (b"configure set ", rb"[\w.]{0,80}(?:secret_access_key|session_token) "),
    (b"openssl passwd ", rb"(?>-salt \S+ |-\w+ ){0,4}+"),
    (b" pass:", rb""),  # OpenSSL's -passin and -passout
    (b"requirepass ", rb"(?=\S{1,200}\r?$)"),
    (b"masterauth ", rb"(?=\S{1,200}\r?$)"),
    (b"redis-cli ", rb"(?:\S{1,200} ){0,6}?auth (?:default )?"),
    (b"insecure-password ", rb" *"),  # HAProxy
    (b"identified ", rb"(?:with \w+ )?by (?=['\"])"),
    (b" password ", rb"(?=')"),  # SQL
    (b"machine ", rb"%b\s+login %b\s+password " % (_WORD, _WORD)),  # .netrc
)
"""A keyword, and a regex for the text between it and a password."""
_PASSWORD = rb"(?P<quote>[\"'])?(?P<secret>(?(quote)[^\"'\n]{1,500}(?=(?P=quote))|[^\s\"'\\|<>-][^\s\"'\\]*))"


def _find_option_values(options: list[bytes], match: Match) -> list[Span]:
    """Return the values of `options`, written as ``-p value``, ``-p=value`` or ``-pvalue``."""
    spans = []
    previous = b""
    for text, _, end in list_arguments(match):
        name, _, value = text.partition(b"=")
        if previous in options and not text.startswith(b"--"):
            value = text
        elif name not in options:
            # Options such as Vault's -path and OpenSSL's -keyout merely start with the same letter.
            is_attached = text[:2] in options and not re.match(rb"-(?:path|pass(?:word)?\b|key|kdf)", name)
            value = text[2:] if is_attached else b""
        if value and not is_placeholder(value):
            spans.append((end - len(value), end))
        previous = text
    return spans


PROGRAM_PATTERNS = (
    *(
        SecretPattern(
            "password",
            tuple(programs.split()),
            rb"(?:[\\\"' ].*(?:%b|\\\r?$)|[\\\"',]*\r?$)" % b"|".join(options.split()),
            re.compile(rb"(?<![\w.-])(?:%b)" % b"|".join(programs.split()) + ARGUMENTS),
            narrow=partial(_find_option_values, options.split()),
            trigger=rb"\b(?:%b)" % b"|".join(programs.split()),
        )
        for programs, options in _PASSWORD_OPTIONS.items()
    ),
    *(
        SecretPattern(
            "password",
            (keyword,),
            rb"",
            re.compile(keyword + between + _PASSWORD, re.IGNORECASE | re.MULTILINE),
            lambda match: not is_placeholder(match["secret"]),
        )
        for keyword, between in _PASSWORD_PREFIXES
    ),
)
