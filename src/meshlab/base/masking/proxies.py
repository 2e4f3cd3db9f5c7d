"""Patterns for the secrets in HTTP headers, and in the configurations and logs of proxies.

The syntax shows that a value is a credential, so it may have any form.
"""

import re

from meshlab.base.masking.kubernetes import Span
from meshlab.base.masking.names import PUBLIC_NAME_PATTERN
from meshlab.base.masking.patterns import Match, SecretPattern, get_line_prefix, is_placeholder
from meshlab.base.masking.vocabulary import UUID

_HEADER_END = (
    rb"(?:authorization|(?:\b|x_(?:[a-z]+_)?)auth|cookie|(?:api|access|auth|secret|x|arg)[-_]?key"
    rb"|token|secret|password)"
)
_HEADER = rb"[\w-]{0,40}?" + _HEADER_END
_HEADER_PREFILTER = rb"[\w-]*" + _HEADER_END
"""It counts no characters, because that would multiply the states of the prefilters' automaton."""
_SCHEME = rb"(?:(?:bearer|basic|token|apikey)\\*[ \t]+)"
_HEADER_VALUE = (
    rb"(?P<quote>\\*[\"'`])?+%b?+(?![%%${<\[]|if\b|unless\b|-m\b)"
    rb"(?P<secret>(?(quote)[^\"'`\\\n]{1,2000}|(?:(?!&\w+=)[^\s\"'`\\;,})\]]){1,2000}))" % _SCHEME
)
"""A literal. nginx, HAProxy, Caddy and Envoy start a variable with one of the excluded characters."""
_DIRECTIVES = (
    (  # A proxy sets or tests a header, a parameter or a variable.
        (b"header", b"hdr", b"$", b"setenv"),
        rb"(?:_up|_down)?[ (\\\"'+]*" + _HEADER_PREFILTER,
        rb"(?:(?<=[-_])header|header_up|header_down|hdr|setenv) +[\"'+]?NAME[\"']? +"
        rb"|header +NAME +(?=\S+\r?(?:\n|\Z))"
        rb"|(?<=set )\$NAME +|\$NAME +!?[=~] +",
    ),
    (  # A header is written as in HTTP, as a list in JSON, or in one of Traefik's rules.
        (b"x-", b"authorization"),
        rb"(?:%b)?[\\\"'`]*[:,]" % _HEADER_PREFILTER,
        rb"\bx-NAME(?:\\*[\"'])?:[ \[]*|x-NAME`, *|authorization(?:\\*[\"'])?:[ \[]*(?=\W{0,3}%b)" % _SCHEME,
    ),
    (  # A command sends a header, whose value needs no scheme.
        (b"-h",),
        rb"(?:eader)?[ =\\\"']*(?:key|%b):" % _HEADER_PREFILTER,
        rb"-h(?:eader)?[ =]*\\*[\"']?(?:key|NAME): *",
    ),
    (  # Envoy and the Gateway API have a field for the name, and another for the value.
        (b"key", b"name", b"secret", b"password"),
        rb"[\\\"']*:(?: *[\\\"']*%b|\W*inline_|\r?$)" % _HEADER_PREFILTER,
        rb"(?:key|name)[\\\"']*: *[\\\"']*NAME[\\\"']*,?\s*(?:[\\\"']*string_?match[\\\"']*:[\s{]*)?[\\\"']*"
        rb"(?:value|exact(?:_?match)?|prefix(?!\W{1,8}/))[\\\"']*: *"
        rb"|(?:secret|password|(?<=private_)key)[\\\"']*:[\s{\\\"']*inline_(?:string|bytes)[\\\"']*: *(?![|>])",
    ),
    (
        (b"stats", b"send"),
        rb"\W+auth\W",
        rb"stats\s+auth\s+[\"']?[\w.@-]{1,80}:|send [\"']?AUTH\\* ",
    ),  # HAProxy
    (  # HAProxy's directives need no indentation.
        (b"cluster-secret", b"dynamic-cookie-key"),
        rb" ",
        rb"(?m:^)(?:cluster-secret|dynamic-cookie-key) +(?=\S+\r?(?:\n|\Z))",
    ),
)
"""The keywords, the prefilter and the text before a value that is secret, whatever its form."""
_VERDICTS = (b"missing", b"invalid", b"required", b"expired", b"not", b"no", b"is")
"""What an error says about a header."""
_MAP_KEY_PATTERN = re.compile(
    rb"(?<=[{;\n])[ \t]*+[\"']?+(?!default\b|include\b|hostnames\b|#)([^\"';\n]+?)[\"']?\s+\S+;"
)
_ACL_START_PATTERN = re.compile(rb"(?:\bacl\s+\S+|\{)\s+[\w.]*\Z")
_ACL_WORD_PATTERN = re.compile(
    rb"-[fmu](?: +\S+|\Z)|-[-inM](?!\S)|eq\b|([\"'])(?P<quoted>.*?)\1|(?P<plain>(?:\\ |[^\s\"'\\])+)"
)
"""An option of an HAProxy ACL, or one of the values that it accepts."""
_DIRECTIVE_ENDS = (b"key", b"secret", b"password", b"token", b"link_md5")
_DIRECTIVE_START_PATTERN = re.compile(rb"(?:\A|[{;])(?P<indent>[ \t]*)(?P<start>[a-z][\w.-]*[-_])\Z")
_FILE_OR_SWITCH_PATTERN = re.compile(rb"[./].*|.*\.(?:key|pem|crt|jwk|json|txt)|.{,5}")
_LITERAL_PATTERN = re.compile(rb"\$\{?\w+\}?|%\[[^\]]*\]|\{[^}]*\}|(?P<literal>[^\s$]{4,})")
"""A variable of nginx, HAProxy or Caddy, or the text between variables."""
_CAPTURED_KEY_PATTERN = re.compile(rb"(?<=[{| ])(?:%b|(?=\d*[a-fA-F])[0-9a-fA-F]{20,})(?=[|}])" % UUID)


def _is_acl(match: Match) -> bool:
    """Return whether a sample is compared with what follows. Directives such as ``capture`` have options there."""
    has_operator = match["secret"].lstrip().startswith((b"-", b"eq "))
    return has_operator or _ACL_START_PATTERN.search(get_line_prefix(match)) is not None


def _find_acl_values(acl: Match) -> list[Span]:
    spans = []
    for word in _ACL_WORD_PATTERN.finditer(acl.string, *acl.span("secret")):
        if word.lastgroup and not is_placeholder(word[word.lastgroup]):
            scheme = re.match(rb"(?i)%b?" % _SCHEME, word[word.lastgroup])
            assert scheme is not None
            spans.append((word.start(word.lastgroup) + scheme.end(), word.end(word.lastgroup)))
    return spans


def _is_secret_directive(match: Match) -> bool:
    """Return whether the match is a directive with one argument. Unlike a table's row, it is indented or has an end."""
    directive = _DIRECTIVE_START_PATTERN.search(get_line_prefix(match))
    if directive is None or not (directive["indent"] or match["end"]):
        return False
    name, value = directive["start"] + match["name"], match["secret"]
    is_public = b"pub" in name or PUBLIC_NAME_PATTERN.search(name)
    return not (is_public or _FILE_OR_SWITCH_PATTERN.fullmatch(value))


def _find_literals(match: Match) -> list[Span]:
    parts = _LITERAL_PATTERN.finditer(match.string, *match.span("secret"))
    return [part.span() for part in parts if part["literal"] and not is_placeholder(part[0])]


def _find_captured_keys(match: Match) -> list[Span]:
    return [key.span() for key in _CAPTURED_KEY_PATTERN.finditer(match.string, *match.span())]


PROXY_PATTERNS = (
    SecretPattern(
        "token",
        (b"cookie:", b"-token"),
        rb"(?: |\\*\"?: ?\[)",
        re.compile(  # Go prints the value of a header as a list.
            rb"(?i:cookie: (?=[\w.-]{1,80}=)|-token\\*\"?: ?\[\\*\"?)(?!hmac-)(?P<secret>(?>; |[^\s\"'\\\]])++)"
        ),
    ),
    *(
        SecretPattern(
            "token",
            keywords,
            prefilter,
            re.compile(b"(?:%b)%b" % (syntax.replace(b"NAME", _HEADER), _HEADER_VALUE), re.IGNORECASE),
            lambda match: not (is_placeholder(match["secret"]) or match["secret"].lower() in _VERDICTS),
        )
        for keywords, prefilter, syntax in _DIRECTIVES
    ),
    SecretPattern(
        "token",  # The keys of nginx's map are the accepted values of its variable.
        (b"map $",),
        _HEADER_PREFILTER,
        re.compile(rb"map \$%b +\$\w+ *\{(?P<secret>[^{}]{1,60000})" % _HEADER, re.IGNORECASE),
        narrow=lambda match: [
            key.span(1) for key in _MAP_KEY_PATTERN.finditer(match.string, *match.span("secret"))
        ],
    ),
    SecretPattern(
        "token",  # An ACL of HAProxy compares a header, a parameter or a cookie with a list of values.
        (b"hdr", b"url_param", b"urlp", b"cook", b"var("),
        rb"[\w(.]*" + _HEADER_PREFILTER,
        re.compile(
            rb"(?:(?:hdr|url_param|urlp|cook)(?:_(?:beg|end|sub|reg))?\(|var\(\w+\.)%b(?:,-?\d)?\)(?:,\w+(?:\([^()\s]*\))?)*+"
            rb"(?! +-m (?:found|len|int|bool)\b)"
            rb"(?P<secret>(?: ++(?![#}]|if |unless |\S{0,200}?\([\w.-]{1,60}[,)])"  # up to the next sample fetch
            rb"(?>\"[^\"\n]*\"|'[^'\n]*'|(?:\\ |[^\s\"'\\])++)){1,1000}+)" % _HEADER,
            re.IGNORECASE,
        ),
        confirm=_is_acl,
        narrow=_find_acl_values,
    ),
    SecretPattern(
        "secret",  # a directive that is named after its secret, such as `dynamic-cookie-key` or `secure_link_md5`
        _DIRECTIVE_ENDS,
        rb"[ \t]+(?:\\*[\"']|[^ \t]+[ \t]*(?:[;#]|\r?$))",
        re.compile(
            rb"(?P<name>\w{1,8}+)[ \t]++(?P<quote>[\"'])?(?P<secret>(?(quote)[^\"'\n]|[^\s\"'\\;]){1,2000}+)"
            rb"[\"']?[ \t]*+(?:(?P<end>;)|#|\r?\n|\Z)"
        ),
        confirm=_is_secret_directive,
        narrow=_find_literals,
        trigger=rb"[-_](?:%b)" % b"|".join(_DIRECTIVE_ENDS),
    ),
    SecretPattern(
        "token",  # HAProxy logs captured headers without their names, so a key cannot be told from a request's ID.
        (b" {",),
        rb"[^\"]*[0-9a-f]{8}[0-9a-f-]{4}",
        re.compile(rb"(?<=\d)(?P<secret>(?: \{[^{}\"\n]{0,4000}+\}){1,2})"),
        confirm=lambda match: re.search(rb" \d+/\d+\Z", get_line_prefix(match)[-24:]) is not None,
        narrow=_find_captured_keys,
        trigger=rb"/[0-9]+ \{",
    ),
)
