"""Patterns that locate secrets in logs, configurations and manifests.

They cover:

- PEM private keys, including the base64 form in talosconfig, kubeconfig and machine configurations;
- tokens with a recognisable format (AWS, JWT, bearer);
- password, token and secret fields, as in Talos (siderolabs/talos pkg/machinery/config/types, `Redact`);
- join tokens on kernel command lines, and passwords in URLs and pod environments;
- credentials in connection strings, image names, URLs and quoted commands;
- unseal key shares and the data of Kubernetes Secrets.

`chain_keys` has the patterns for wallets and chain nodes, `vault` for Vault, `programs` for other commands, and
`prose` for notes and chats. `proxies` covers headers. `names` and `shapes` have the general rules for generated values.
"""

import base64
import binascii
import re
from collections.abc import Callable
from typing import NamedTuple

from meshlab.base.masking.commands import (
    ARGUMENT_SEPARATOR,
    ARGUMENT_VALUE,
    find_client_passwords,
    find_command_credentials,
)
from meshlab.base.masking.kubernetes import (
    BLOCK_SCALAR_HEADER,
    KUBERNETES_SECRET,
    MAX_SECRET_BYTES,
    BoundExceeded,
    Span,
    find_secret_value_spans,
)
from meshlab.base.masking.urls import KEYED_HOSTS, URL_KEY_PREFILTER, find_url_keys
from meshlab.base.masking.vocabulary import (
    CREDENTIAL_NAME_PATTERN,
    KEY_PURPOSES,
    PASSWORD_NAMES,
    SECRET_KEY_NAME,
    SECRET_NAMES,
)

DOCUMENT = "document"
"""The label of a pattern that finds no secret itself, but a document that is worth parsing."""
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
        A cheap lowercase RE2 regex for the text that follows the keyword on the same line. The pattern is tried
        only in the lines where it matches.
    secret
        The full regex, matched at the keyword. Its ``secret`` group is masked. None for Kubernetes Secrets.
    confirm
        Returns False for a match that is a false positive.
    narrow
        Returns the parts of the ``secret`` group to mask, if not all of it is secret.
    trigger
        An RE2 regex that replaces the keywords before `prefilter`, if they often occur in harmless text.
    is_separate
        Whether `prefilter` needs an automaton of its own, because it counts the characters of a long word.
    """

    label: str
    keywords: tuple[bytes, ...]
    prefilter: bytes
    secret: re.Pattern[bytes] | None = None
    confirm: Callable[[Match], bool] = lambda match: True
    narrow: Callable[[Match], list[Span]] | None = None
    trigger: bytes = b""
    is_separate: bool = False

    def find_spans(self, data: bytes, offset: int) -> list[Span]:
        """Return the byte ranges to mask for the keyword at `offset`. Raises `BoundExceeded`."""
        if self.secret is None:
            return find_secret_value_spans(data, offset)
        match = self.secret.match(data, offset, offset + MAX_SECRET_BYTES)
        if match is None:
            return []
        if match.end() > offset + MAX_SECRET_BYTES - 8:
            raise BoundExceeded(match.start("secret"))
        if not match["secret"] or not self.confirm(match):
            return []
        if self.narrow is not None:
            return self.narrow(match)
        if go_value := _match_go_value(match):
            return [(go_value.start(), max(go_value.end(), match.end("secret")))]
        return _find_yaml_scalar_spans(match) if _is_unquoted_yaml_entry(match) else [match.span("secret")]


KEY_SEPARATOR = rb"(?:\\*[\"']|\])?[ \t]*[:=]"
# Groups: `named` is the closing quote of a quoted key, `gap` the separator with its spaces, and `quote` the
# opening quote of the value. The bracket is that of a form's field, as in `user[password]=`.
ASSIGNED_VALUE = (
    rb"(?:\](?==))?(?P<named>\\*[\"'])?(?P<gap>[ \t]*[:=]>?[ \t]*)"
    rb"(?:(?:Some\(|b)(?=\\*[\"']))?(?P<quote>\\*[\"'])?(?!\$[({]|\{\{)"
    rb"(?P<secret>(?(quote)(?:(?!(?<!\\)(?P=quote))[^\n])+|[^\s\"'&]*[^\s\"'&,;)}\]]))"
)
_PLACEHOLDER_PATTERN = re.compile(
    rb"(?i)(?:null|nil|none|true|false|unset|undefined|\(?redacted\)?|simple|[x*.]+|-+)\\*$|<[^>]*>$|hmac-sha256:"
    rb"|\$[({]|\$[A-Z_]+$|\{\{|/(?:var|etc|run|usr|home|opt|tmp|mnt|secrets?|vault)/|file:|@[\w./-]+\.(?:txt|json|pem)$"
)
_OBJECT_NAME_PATTERN = re.compile(
    rb"(?!.*[a-z0-9]{24})(?:[a-z0-9.-]{1,63}/)?[a-z][a-z0-9]*(?:[-.][a-z0-9]+)*$"
)
"""A Kubernetes object name. `secret="kube-system/vault-tls"` is a reference and needs no masking."""
_RANDOM_TOKEN_PATTERN = re.compile(rb"(?=[^\d]*\d)(?=[^A-Za-z]*[A-Za-z])[\w.~+/=:-]{12,}")
_NAME_SUFFIX = rb"(?:_?[0-9]{1,2}|_(?:PROD|PRODUCTION|STAGING|DEV|OLD|NEW|VALUE|B64|BASE64))"
_USER = rb"[^\s:\"']{1,200}:(?!//)"
_DSN_HOST = rb"(?:(?:tcp[46]?|unix|cloudsql)?\(|/[a-z])"
_BARE_HOST = rb"(?:[a-uw-z0-9]|v[a-z])[a-z0-9.-]*(?:/|:[0-9]{2,5}\b)"
"""A host with a path or port. This excludes mail addresses, and Go modules such as ``client@v3.5.9/retry.go``."""
_YAML_KEY_PREFIX_PATTERN = re.compile(rb"[ \t-]*+[\w.-]*$")
_YAML_ENTRY_PATTERN = re.compile(rb"\s*(?:[#-]|\S+:(?:\s|$))")
_GO_FIELD_PREFIX_PATTERN = re.compile(rb"(?:\{|map\[|\w:\S* )[\w.-]*\Z")
_GO_VALUE_PATTERN = re.compile(
    rb"(?!nil\b|0xc0|\[\]|[*<]|\d{1,3}\b)[^\n\"\\{}]{1,200}?(?= [\w.-]+:|[}\]]+(?![^\s\"\\,)]))"
)
"""Go's ``%+v`` does not quote a string, so it ends at the next field. A pointer or a small number is no secret."""
_SECRET_FLAG = rb"(?i:-[\w.-]{0,60}?(?:%b|(?<=-)pass))" % SECRET_NAMES.encode()
_DATA_KEY_PATTERN = re.compile(rb"(?<!meta)[dD]ata\b")
_BASE64_PATTERN = re.compile(rb"[A-Za-z0-9+/=]+")
_URL = rb"(?>[^\s\"'\\<>:=]++|\\u0026|:(?!//)|(?<!url)(?<!uri)(?<!path)=|=(?!/))++"
"""It stops where another URL or path starts, so that no text is read twice."""


def is_placeholder(value: bytes) -> bool:
    """Return whether a value is a variable, a file or a mask that stands for a secret."""
    return _PLACEHOLDER_PATTERN.match(value) is not None


def _is_unquoted_yaml_entry(match: Match) -> bool:
    """Return whether the match is a YAML ``key: value`` line with an unquoted value."""
    if "gap" not in match.re.groupindex or match["quote"] or match["gap"][:1] != b":" or match["gap"] == b":":
        return False
    return _YAML_KEY_PREFIX_PATTERN.match(get_line_prefix(match)) is not None


def _match_go_value(match: Match) -> Match | None:
    """Return the whole value if the match is a field of a struct or map, as in ``{User:a Password:b c}``."""
    if "gap" not in match.re.groupindex or match["gap"] != b":" or match["quote"] or match["named"]:
        return None
    value = _GO_VALUE_PATTERN.match(match.string, match.start("secret"))
    return value if value and _GO_FIELD_PREFIX_PATTERN.search(get_line_prefix(match)) else None


def get_line_prefix(match: Match) -> bytes:
    """Return up to 200 bytes that precede the match on its line."""
    return match.string[max(0, match.start() - 200) : match.start()].rpartition(b"\n")[2]


def _find_yaml_scalar_spans(match: Match) -> list[Span]:
    """Return the spans of an unquoted YAML value: each line of a block scalar, or of a plain scalar that is wrapped."""
    data = match.string
    begin = match.start("secret")
    end = _find_line_end(data, begin, begin)
    comment = data.find(b" #", begin, end)
    value = data[begin : end if comment < 0 else comment].rstrip()
    is_block = BLOCK_SCALAR_HEADER.match(value) is not None
    spans = [] if is_block else [(begin, begin + len(value))]
    prefix = get_line_prefix(match)
    key_indent = len(prefix) - len(prefix.lstrip(b" -"))
    while end < len(data):
        line_start = end + 1
        if data[line_start : line_start + key_indent + 1].strip(b" ")[:1] not in (b"", b"\r", b"\n"):
            break
        end = _find_line_end(data, line_start, begin)
        text = data[line_start:end]
        if not is_block and (not text.strip() or _YAML_ENTRY_PATTERN.match(text)):
            break
        if text.strip():
            spans.append((line_start, end))
    return spans


def _find_line_end(data: bytes, offset: int, value_start: int) -> int:
    limit = value_start + MAX_SECRET_BYTES
    end = data.find(b"\n", offset, limit)
    if end < 0 and limit < len(data):
        raise BoundExceeded(value_start)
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


def is_literal_value(match: Match) -> bool:
    """Return whether the match is an assigned value, and not a placeholder or the next word of a sentence."""
    value = match["secret"]
    if is_placeholder(value):
        return False
    if match["quote"] or _match_go_value(match):
        return True
    if match["named"]:
        return False  # An unquoted JSON value is a number, not a secret.
    if b"=" in match["gap"] and match["gap"][-1:] not in b" \t":
        return True
    line_suffix = match.string[match.end() : match.end() + 200].split(b"\n", 1)[0].strip()
    fills_line = _YAML_KEY_PREFIX_PATTERN.match(get_line_prefix(match)) is not None and line_suffix[:1] in (
        b"",
        b"#",
    )
    return fills_line or _RANDOM_TOKEN_PATTERN.match(value) is not None


def _is_aws_secret_name(value: bytes) -> bool:
    """Return whether a secret ID is a name in AWS Secrets Manager. In Vault, a secret ID is a credential."""
    return re.match(rb"arn:|[a-z-]*/[a-z]{2}|[a-z]+(?:-[a-z]+)+$", value) is not None


def _is_flag_value(match: Match) -> bool:
    """Return whether a flag's value is a secret. Flags such as ``--execution-jwt`` name a file instead."""
    if match[0].startswith(b"--secret-id") and _is_aws_secret_name(match["secret"]):
        return False
    is_file = match["secret"].startswith((b"/", b"./")) and b"." in match["secret"][-6:]
    return not (is_file or is_placeholder(match["secret"]) or b"cluster-token" in match[0])


def _is_passphrase(match: Match) -> bool:
    """Return whether the match is a password. Unquoted YAML passwords may contain spaces."""
    return is_literal_value(match) or (
        (_is_unquoted_yaml_entry(match) or match["gap"] == b" = ") and not is_placeholder(match["secret"])
    )


def _is_secret(match: Match) -> bool:
    previous_char = match.string[max(0, match.start() - 1) : match.start()]
    is_standalone_word = (
        match["key"] is None and not previous_char.isalnum() and previous_char not in (b"_", b"-")
    )
    return is_literal_value(match) and not (
        is_standalone_word and _OBJECT_NAME_PATTERN.match(match["secret"])
    )


def _is_credential_variable(match: Match) -> bool:
    name = match["name"].decode()
    is_credential = CREDENTIAL_NAME_PATTERN.search(name) is not None or "_key" in name.lower()
    return is_credential and not is_placeholder(match["secret"])


def _may_have_data(match: Match) -> bool:
    """Return False for a kind in a JSON line that has no Secret's data. Controllers log many of them."""
    before = get_line_prefix(match)
    after, is_whole, _ = match.string[match.end() : match.end() + 500].partition(b"\n")
    line = before + after
    is_json_line = is_whole and len(before) < 200 and 0 < line.count(b"{") == line.count(b"}")
    return not (is_json_line and b"{" in before) or _DATA_KEY_PATTERN.search(line) is not None


def _is_request_path(match: Match) -> bool:
    """Return whether a ``path`` is that of a request, and not of a file."""
    before = match.string[max(0, match.start() - 300) : match.start()]
    is_field = re.match(rb"path(?:name)?(?![ _])", match[0]) is not None
    return not is_field or re.search(rb"\b(?:port|hostname)\W{0,3}:", before) is not None


SECRET_PATTERNS = (
    SecretPattern(
        DOCUMENT,
        (b"kind",),
        rb"[\"']?\s*:\s*(?:$|[&!]|[\"']?secret(?:list)?\b)",
        re.compile(rb"(?P<secret>kind)[\"']?\s*+:\s*+(?:[&!]\S{1,64} +)?[\"']?Secret(?:List)?\b"),
        _may_have_data,
    ),
    SecretPattern(
        DOCUMENT,  # a value that does not directly follow its key
        (b"password", b"secret", b"token", b"mnemonic", b"_keys_", b"key", b"localwitness"),
        rb"(?:s|b64|hex)?\\*[\"']?:\s*(?:$|[\[{*&!])",
        re.compile(
            rb"(?P<secret>(?i:passwords?|mnemonics?|localwitness)[\"']?:\s*+(?:[\[{]|- )"
            rb"|(?i:passwords?|secret|token|mnemonic|key)[\"']?:[\s{]++(?:[\w\"']{1,40}:[^\n,]{0,200}+[\s,]++){0,3}"
            rb"[\"']?value[\"']?:"
            rb"|_keys_(?:b64|hex)[\"']?:|(?:(?<=(?i:private)_)|(?<=private)|(?<=unseal_))(?i:keys)[\"']?:"
            rb"|(?i:passwords?|secret|token|mnemonic|key)[\"']?: +(?:\*\w|[&!]\S{1,64} ))"
        ),
        trigger=rb"password|secret|token|mnemonic|_keys_|key\b|(?:private|unseal)_?key|localwitness",
    ),
    SecretPattern(
        "password",  # in a pod's environment, with the value before the name
        (b'"value',),
        rb"\\*\": *\\*\"[^\"]*\", *\\*\"name",
        re.compile(
            rb"\"value\\*\": *\\*\"(?P<secret>[^\"\n]*[^\"\\\n])\\*\", *\\*\"name\\*\": *\\*\""
            rb"(?P<name>[\w.-]{1,120})"
        ),
        _is_credential_variable,
    ),
    SecretPattern(
        "password",
        (b'"pw', b"_pw"),
        rb"d?" + KEY_SEPARATOR,
        re.compile(rb"(?:\"pwd?|(?i:_pw))" + ASSIGNED_VALUE),
        is_literal_value,
    ),
    SecretPattern(
        "unseal key",
        (b"operator unseal ",),
        rb"",
        re.compile(rb"(?i:operator unseal)(?: -\S{1,200}){0,9} (?!https?:)" + ARGUMENT_VALUE),
    ),
    SecretPattern(
        "token",
        (b"vault login ", b"bao login "),
        rb"",
        re.compile(
            rb"\w+ login(?: -[^\s\"]{1,200}(?:(?<==)\"[^\s\"]*\")?){0,9} (?!\w+=|failed|error|succe)"
            + ARGUMENT_VALUE
        ),
    ),
    SecretPattern(
        "password",
        (),
        rb"\B-[\w.-]{0,60}(?:%b|pass)(?: |\\*[\"'],|\r?$)" % SECRET_NAMES.encode(),
        re.compile(_SECRET_FLAG + ARGUMENT_SEPARATOR + ARGUMENT_VALUE),
        _is_flag_value,
    ),
    SecretPattern(
        "password",  # `set -x` and a list of arguments quote the whole assignment, so its value may have spaces.
        (b"export '", b'"--'),
        rb"[\w.-]+=[^\"']* ",
        re.compile(rb"(?:export '|\"--)(?P<name>[\w.-]{1,80})=(?P<secret>[^\"'\\\n]{1,2000})(?=\\*[\"'])"),
        _is_credential_variable,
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
        "private key",  # `wg show dump` prints it before the public key, and a preshared key after a peer's.
        (),
        rb"[a-z0-9+/]*=\s+[a-z0-9+/]+=\s+[0-9(\[]",
        re.compile(rb"(?:%b\s+(?!%b\s+\d+\s))?(?P<secret>%b)" % ((rb"[A-Za-z\d+/]{43}=",) * 3)),
    ),
    SecretPattern(
        "password",  # a hash of crypt, htpasswd or LDAP, which is enough to guess a password. Compose doubles each $.
        (b"$", b"{sha", b"{ssha", b"{plain"),
        rb"(?:[156y]|2[abxy]|apr1|argon2\w*|scrypt|pbkdf2[\w-]*)\\?\$|\d*\}",
        re.compile(
            rb"(?:\$(?:[156y]|2[abxy]|apr1|argon2\w{1,2}|scrypt|pbkdf2[\w-]{0,8})\\?\$|\{(?:S?SHA\d{0,3}|PLAIN)\})"
            rb"(?P<secret>(?:[\w./+=$]|,(?=[tp]=)|\\(?=\$)){6,})"
        ),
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
        "token",  # of Vault before 1.10, and of OpenBao
        (b"s.", b"b."),
        rb"[a-z0-9]{24}",
        re.compile(rb"(?<![\w./-])[sb]\.(?P<secret>[A-Za-z0-9]{24}[\w-]*)"),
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
        re.compile(rb"://(?P<secret>%b)" % _URL),
        narrow=find_url_keys,
    ),
    SecretPattern(
        "token",  # HTTP clients, access logs and the rules of a proxy have the path apart from the host.
        (b"url", b"uri", b"path", b"get ", b"post ", b"rewrite", b"location", b"prefix"),
        rb"(?:name|_beg)?[\\\"':=(` ]*(?:\S*[*^]\S* )?" + URL_KEY_PREFILTER,
        re.compile(
            rb"(?:(?:ur[il]|path(?:name|_beg)?|rewrite|location|[Pp]refix)(?: \S{0,20}[*^]\S{0,20})?[\\\"':=(` ]{1,10}"
            rb"|GET |POST )(?P<secret>/%b)" % _URL
        ),
        _is_request_path,
        find_url_keys,
    ),
    SecretPattern(
        "token",  # at a known host, in a URL without a scheme
        (),
        KEYED_HOSTS,
        re.compile(rb"(?P<secret>%b)" % _URL),
        narrow=find_url_keys,
    ),
    SecretPattern(
        "token",  # the path of an RPC provider, in a URL without a scheme
        (b"/v2/", b"/v3/"),
        rb"[\w-]{24}",
        re.compile(rb"/v\d/(?!0x)(?=[\w-]{0,80}\d)(?=[\w-]{0,80}\w{20})(?P<secret>[\w-]{24,80})(?![\w./-])"),
    ),
    SecretPattern(
        "token",  # reqwest prints the query apart from the path.
        (b"query: some(",),
        rb"",
        re.compile(rb"query: Some\(\s*\\*\"(?P<secret>[^\"\\\n]{1,2000})"),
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
        tuple(name.encode() for name in PASSWORD_NAMES),
        KEY_SEPARATOR,
        re.compile(rb"(?<!proxy)(?i:%b)" % "|".join(PASSWORD_NAMES).encode() + ASSIGNED_VALUE),
        _is_passphrase,
    ),
    SecretPattern(
        "secret",
        (b"secret",),
        rb"(?:[-_]?key)?" + KEY_SEPARATOR,
        re.compile(rb"(?i:secret)(?P<key>(?i:[-_]?key))?" + ASSIGNED_VALUE),
        _is_secret,
    ),
    SecretPattern(
        "password",  # in a variable whose name ends with a number, a stage or an encoding
        (b"password", b"secret", b"token"),
        rb"%b=" % _NAME_SUFFIX,
        re.compile(rb"(?:PASSWORD|SECRET|TOKEN(?=_))%b(?==)" % _NAME_SUFFIX + ASSIGNED_VALUE),
        is_literal_value,
    ),
    SecretPattern(
        "secret",  # of Vault's AppRole and development server
        (b"secret", b"root_token", b"root-token"),
        rb"[-_ ]?id(?:_[0-9]+)?" + KEY_SEPARATOR,
        re.compile(rb"(?i:(?:secret|root.token)[-_ ]?id(?:_\d+)?)" + ASSIGNED_VALUE),
        lambda match: is_literal_value(match) and not _is_aws_secret_name(match["secret"]),
    ),
    SecretPattern(
        "secret",  # an XML element
        (b"password>", b"secret>", b"token>", b"accesskey>"),
        rb"[^<]+</",
        re.compile(rb"\w+>(?![$\s])(?P<secret>[^<>\n\"]{1,4000})</"),
    ),
    SecretPattern(
        "secret",
        tuple(purpose.encode() for purpose in KEY_PURPOSES),
        rb"[-_.]?key" + KEY_SEPARATOR,
        re.compile(rb"(?i:%b)" % SECRET_KEY_NAME.encode() + ASSIGNED_VALUE),
        is_literal_value,
    ),
    SecretPattern(
        "token",
        (b"token", b"infura_project_id"),
        KEY_SEPARATOR,
        re.compile(rb"(?<!initial-cluster-)(?i:token|infura_project_id)" + ASSIGNED_VALUE),
        is_literal_value,
    ),
    SecretPattern(
        "password",
        (b"auth",),
        rb"(?:orization)?" + KEY_SEPARATOR,
        re.compile(rb"\b(?i:auth(?:orization)?)(?=[^\d\n]{0,500}+\d)" + ASSIGNED_VALUE),
        _is_random_token,
    ),  # registry auth
    SecretPattern(
        "password",  # in a pod's environment
        (b"name:", b'name"', b'name\\"'),
        rb":? *\\*\"?[\w.-]*(?:%b|pass|pwd|credential|seed|key)" % SECRET_NAMES.encode(),
        re.compile(
            rb"(?i:name)\\*\"?: *\\*\"?(?P<name>[\w.-]{1,120}+)\\*\"?,?\s*\\*\"?(?i:value)" + ASSIGNED_VALUE
        ),
        _is_credential_variable,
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
        rb"\\*\"?[ \t]*:[ \t]*\[(?:[ \t\r\n]*$| *\\*\"[a-z0-9+/=]{44})",
        re.compile(
            rb"keys\w{0,20}\\*\": *\[(?P<secret>(?:[\s,]*\\*\"(?:[0-9a-f]{64,66}|[A-Za-z0-9+/=]{44})\\*\")+)"
        ),
        narrow=lambda match: [
            key.span() for key in _BASE64_PATTERN.finditer(match.string, *match.span("secret"))
        ],
    ),
    SecretPattern(
        KUBERNETES_SECRET,
        (b"--from-literal",),
        rb"",
        re.compile(rb"--from-literal[= ]\\*[\"']?[\w.-]{1,253}=" + ARGUMENT_VALUE),
        lambda match: b"configmap" not in get_line_prefix(match),
    ),
    SecretPattern(KUBERNETES_SECRET, (b'"data', b'"stringdata'), rb"\\*\"[ \t]*:[ \t]*\{"),
    SecretPattern(
        KUBERNETES_SECRET, (b'"kind',), rb"\\*\"[ \t]*:[ \t]*\\*\"secret\\*\"(?:.*data|(?:.*[^}\s])?\s*$)"
    ),
    SecretPattern(KUBERNETES_SECRET, (b"data:",), rb"[ \t\r]*(?:$|[#{])"),
    SecretPattern(KUBERNETES_SECRET, (b"kind:",), rb"[ \t]*[\"']?secret[\"']?[ \t\r\n]*(?:#|$)"),
)
