"""Shell commands that generate the content of each Secret, for a cluster that is run from an export."""

import shlex
from collections.abc import Sequence
from dataclasses import dataclass

VAULT_AUTHORITY_SECRET = "vault-ca"
_NEW_KEY = "-newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes"


@dataclass(frozen=True)
class SecretRecipe:
    """How to make a Secret with OpenSSL.

    Attributes
    ----------
    files
        The keys of the Secret.
    commands
        Lines of `sh` that write those files into the folder ``$work``.
    """

    namespace: str
    name: str
    files: tuple[str, ...]
    commands: tuple[str, ...]


def build_token_recipe(namespace: str, name: str, file: str) -> SecretRecipe:
    """Return a Secret with 32 random bytes in hexadecimal."""
    command = f'printf %s "$(openssl rand -hex 32)" > "$work/{file}"'
    return SecretRecipe(namespace, name, (file,), (command,))


def build_key_pair_recipe(namespace: str, name: str, file: str) -> SecretRecipe:
    """Return a Secret with an Ed25519 key pair as a JSON list of 64 bytes. Each half ends its DER encoding."""
    commands = (
        'openssl genpkey -algorithm ed25519 -out "$work/key.pem"',
        'openssl pkey -in "$work/key.pem" -outform DER | tail -c 32 > "$work/pair"',
        'openssl pkey -in "$work/key.pem" -pubout -outform DER | tail -c 32 >> "$work/pair"',
        f'echo "[$(od -An -v -tu1 "$work/pair" | xargs | tr " " ,)]" > "$work/{file}"',
    )
    return SecretRecipe(namespace, name, (file,), commands)


def build_certificate_recipes(
    namespace: str, name: str, names: Sequence[str], addresses: Sequence[str]
) -> list[SecretRecipe]:
    """Return the Secret of a CA, and that of a certificate from it which is valid for a year.

    No pod mounts the CA's Secret. It is kept so that a renewed certificate has the same CA.
    """
    create_authority = (
        "printf '%s\\n' '[req]' 'distinguished_name=req' > \"$work/ca.cnf\"",
        f'openssl req -x509 -config "$work/ca.cnf" {_NEW_KEY} -subj "/CN=vault CA" -days 3650 \\',
        "  -addext basicConstraints=critical,CA:TRUE -addext keyUsage=critical,keyCertSign \\",
        '  -addext subjectKeyIdentifier=hash -keyout "$work/ca.key" -out "$work/ca.crt"',
    )
    subjects = [f"DNS.{number}={host}" for number, host in enumerate(names)]
    subjects += [f"IP.{number}={address}" for number, address in enumerate(addresses)]
    issue_certificate = (
        f'read_secret {namespace} {VAULT_AUTHORITY_SECRET} ca.crt > "$work/ca.crt"',
        f'read_secret {namespace} {VAULT_AUTHORITY_SECRET} ca.key > "$work/ca.key"',
        "printf '%s\\n' keyUsage=critical,digitalSignature extendedKeyUsage=serverAuth,clientAuth \\",
        "  authorityKeyIdentifier=keyid subjectAltName=@names '[names]' \\",
        *(f"  {shlex.quote(subject)} \\" for subject in subjects),
        '  > "$work/extensions"',
        f'openssl req {_NEW_KEY} -subj /CN=vault -keyout "$work/tls.key" -out "$work/request"',
        'openssl x509 -req -in "$work/request" -CA "$work/ca.crt" -CAkey "$work/ca.key" -days 365 \\',
        '  -set_serial "0x$(openssl rand -hex 16)" -extfile "$work/extensions" -out "$work/tls.crt"',
    )
    return [
        SecretRecipe(namespace, VAULT_AUTHORITY_SECRET, ("ca.crt", "ca.key"), create_authority),
        SecretRecipe(namespace, name, ("ca.crt", "tls.crt", "tls.key"), issue_certificate),
    ]
