"""A chain's `files` may hold paths and public values, but no secret."""

from __future__ import annotations

import random
from types import SimpleNamespace

import pytest

from fakes.leaks import LEAKS, fill
from meshlab.base.masking.settings import find_secret_lines
from meshlab.model.chains.files import require_deployable
from meshlab.model.chains.settings import UnsupportedChainSettings

FORMATS = {
    "a.toml": '[Node]\n{} = "{}"\n',
    "a.json": '{{\n  "{}": "{}"\n}}\n',
    "a.conf": "node {{\r\n  {} = {}\r\n}}\r\n",
    "a.yml": "node:\r  {}: {}\r  port: 1\r",
    "a.yaml": "node:\n  {}: {} # note\n",
}
PUBLIC = (
    ("JWTSecret", "/jwt/jwt.hex"),
    ("JWTSecret", "/jwtsecret"),
    ("jwt-secret", "jwt.hex"),
    ("jwt-secret", "geth/jwtsecret"),
    ("password", "../keys/pass"),
    ("private_key", "/data/Node1/identity"),
    ("TERMINAL_BLOCK_HASH", "0x<HEX>"),
    ("GENESIS_VALIDATORS_ROOT", "0x<HEX>"),
    ("CREATE2_SALT", "0x<HEX>"),
    ("privateGenesisHash", "0x<HEX>"),
    ("expected_genesis_hash", "<ADDRESS>"),
    ("public_key", "0x<HEX>"),
    ("feeToken", "0x<ID>12345678"),
    ("InfluxDBPassword", "test"),
)
SECRET = (
    ("JWTSecret", "0x<HEX>"),
    ("JWTSecret", "/<API>/<API>"),
    ("password", "/<PASS>"),
    ("password", "<PASS>/<PASS>"),
    ("root_token", "<HEX>"),
    ("BLOCK_SIGNER", "0x<HEX>"),
    ("secret_id", "<UUID>"),
    ("InfluxDBPassword", "<PASS>"),
    ("url", "https://user:<PASS>.key@db.example/a"),
)


def find_lines(template: str, file_name: str = "a.conf") -> list[int]:
    return find_secret_lines(fill(template, random.Random(template))[0], file_name)


@pytest.mark.parametrize("file_name", FORMATS)
def test_only_secrets_are_found(file_name: str) -> None:
    found = {entry: find_lines(FORMATS[file_name].format(*entry), file_name) for entry in PUBLIC + SECRET}
    assert found == {entry: [] for entry in PUBLIC} | {entry: [2] for entry in SECRET}


def test_every_leak_of_a_log_is_found_in_a_file() -> None:
    assert [template for template in LEAKS if not find_lines(template + "\n")] == []


def check_file(name: str, content: bytes) -> None:
    workload = SimpleNamespace(name="node", files=(name,))
    require_deployable(SimpleNamespace(workload=workload, files={name: content}))


@pytest.mark.parametrize("encoding", ["utf-8", "cp1252", "utf-16"])
def test_a_secret_is_found_in_any_encoding(encoding: str) -> None:
    with pytest.raises(UnsupportedChainSettings, match=r"these lines: 2$"):
        check_file("a.conf", "# Zürich\npassword = qidezoz7\n".encode(encoding))


def test_a_binary_file_holds_no_secret() -> None:
    rng = random.Random(1)
    check_file("genesis.ssz", b"".join(rng.randbytes(80) + bytes(25) for _ in range(5000)))


def test_the_file_name_distinguishes_a_hash_from_a_key() -> None:
    assert find_lines("0x<HEX>\n", "deposit_contract_block_hash.txt") == []
    assert find_lines("0x<HEX>\n", "jwt.hex") == [1]


def test_a_path_does_not_excuse_a_secret_on_its_line() -> None:
    assert find_lines('{"jwtSecret": "/jwt/jwt.hex", "password": "<PASS>"}') == [1]


def test_lines_after_a_secret_of_several_lines_keep_their_numbers() -> None:
    text = "-----BEGIN PRIVATE KEY-----\n<B64>\n<B64>\n-----END PRIVATE KEY-----\na = 1\ntoken=<API>\n"
    assert find_lines(text) == [2, 3, 6]
