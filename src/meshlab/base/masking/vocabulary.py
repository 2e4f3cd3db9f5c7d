"""The names under which credentials appear, and the forms of public values. Each list of names includes the last.

A wrong guess costs most in a log, where the masked word may be the evidence. It costs least in a setting that
meshlab does not need to show.
"""

import re

KEY_PURPOSES = (
    "access",
    "account",
    "api",
    "auth",
    "encryption",
    "license",
    "master",
    "preshared",
    "priv",
    "private",
    "recovery",
    "secret",
    "signing",
    "unseal",
    "wallet",
    "witness",
)
"""The words that make a ``key`` a secret, unlike the key of a map or a taint."""
SECRET_KEY_NAME = rf"(?:{'|'.join(KEY_PURPOSES)})[-_.]?key"
PASSWORD_NAMES = (
    "passwd",
    "password",
    "passphrase",
    "_pass",
    "_pwd",
    ";pwd",
    "requirepass",
    "bindpass",
    "storepass",
    "keypass",
    "sshpass",
    "passcode",
    "rediscli_auth",
    "mnemonic",
)
"""The ends of names whose value may be ordinary words."""

SECRET_NAMES = (
    rf"{'|'.join(PASSWORD_NAMES)}|secret|token|jwt|masterauth|{SECRET_KEY_NAME}"
    r"|(?:seed|recovery)[-_]?phrase|keyhex|localwitness|_keys_(?:b64|hex)|secret[-_]?id|root[-_]token[-_]id"
)
"""The ends of names whose value is a secret, wherever they appear."""

CREDENTIAL_NAME_PATTERN = re.compile(
    rf"{SECRET_NAMES}|pass|pwd|credential|seed|keypair|keys?(?:_?[0-9]+)?$", re.IGNORECASE
)
"""Found in the name of a variable or setting whose value is a credential, and so is not a Service's address."""

CREDENTIAL_WORDS = (
    r"pass|pwd|(?<![a-z])pw(?![a-z])|secret|token|key|credential|auth(?!orization-|entication-)"
    r"|dsn|mnemonic|seed|phrase|jwt|localwitness|webhook|cookie|(?<![a-z])sig(?:nature)?(?![a-z])"
)
CREDENTIAL_WORD_PATTERN = re.compile(CREDENTIAL_WORDS, re.IGNORECASE)
"""Found in any name whose value may be a credential."""

HASH_WORDS = (
    r"hash|root|block|head|(?<![a-z])tx|transaction|receipt|topic|parent|genesis|checkpoint|latest|finalized"
    r"|digest|(?<![a-z])sha(?![a-z])|checksum|commit|fingerprint"
)
"""Found in the names of hashes. A 256-bit hash and a private key differ only in their context."""

UUID = rb"[0-9a-fA-F]{8}(?:-[0-9a-fA-F]{4}){3}-[0-9a-fA-F]{12}"
HEX_OR_UUID = rb"(?:[0-9a-f]{32,64}|%b)" % UUID
"""The forms that API keys share with hashes and IDs."""
BASE58_ADDRESS = rb"[1-9A-HJ-NP-Za-km-z]{43,44}"
PREFIXED_ADDRESS = rb"T[1-9A-HJ-NP-Za-km-z]{33}|0x[0-9a-fA-F]{40}"
"""An address of Tron or Ethereum. Unlike Solana's, its form is hardly ever that of a token."""
CHAIN_ADDRESS = BASE58_ADDRESS + b"|" + PREFIXED_ADDRESS
