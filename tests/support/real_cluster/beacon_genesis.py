"""The genesis of a private beacon chain that starts at the Capella fork.

The layout is that of the consensus specs (mainnet preset). The validators have the public "interop" test keys.
"""

from __future__ import annotations

import hashlib
import json
import struct
import uuid
from pathlib import Path

from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes

Point = tuple[int, int]

SLOT_S = 6
VALIDATORS = 32
_STAKE_GWEI = 32 * 10**9
_NEVER = 2**64 - 1
_PASSWORD = "public test keys"
_EMPTY_BODY_ROOT = bytes.fromhex("74b4bb048d39c75f175fbb2311062eb9867d79b712907f39544fcaf2d7e1b433")
# The group order, field and generator of the curve BLS12-381.
_ORDER = 0x73EDA753299D7D483339D80809A1D80553BDA402FFFE5BFEFFFFFFFF00000001
_PRIME = 0x1A0111EA397FE69A4B1BA7B6434BACD764774B84F38512BF6730D2A0F6B0F6241EABFFFEB153FFFFB9FEFFFFFFFFAAAB
_X = 0x17F1D3A73197D7942695638C4FA9AC0FC3688C4F9774B905A14E3A3F171BAC586C55E83FF97A1AEFFB3AF00ADB22C6BB
_Y = 0x08B3F481E3AAA0F1A09E30ED741D8AE4FCF5E095D5D00AF600DB18CB2C04B3EDD03CC744A2888AE40CAA232946C5E7E1
_CONFIG = """\
PRESET_BASE: mainnet
CONFIG_NAME: private
TERMINAL_TOTAL_DIFFICULTY: 0
MIN_GENESIS_ACTIVE_VALIDATOR_COUNT: 1
MIN_GENESIS_TIME: 0
GENESIS_DELAY: 0
GENESIS_FORK_VERSION: 0x10001337
ALTAIR_FORK_VERSION: 0x20001337
ALTAIR_FORK_EPOCH: 0
BELLATRIX_FORK_VERSION: 0x30001337
BELLATRIX_FORK_EPOCH: 0
CAPELLA_FORK_VERSION: 0x40001337
CAPELLA_FORK_EPOCH: 0
SECONDS_PER_SLOT: {slot_s}
SECONDS_PER_ETH1_BLOCK: {slot_s}
MIN_VALIDATOR_WITHDRAWABILITY_DELAY: 256
SHARD_COMMITTEE_PERIOD: 256
ETH1_FOLLOW_DISTANCE: 2048
INACTIVITY_SCORE_BIAS: 4
INACTIVITY_SCORE_RECOVERY_RATE: 16
EJECTION_BALANCE: 16000000000
MIN_PER_EPOCH_CHURN_LIMIT: 4
CHURN_LIMIT_QUOTIENT: 65536
PROPOSER_SCORE_BOOST: 40
DEPOSIT_CHAIN_ID: {chain_id}
DEPOSIT_NETWORK_ID: {chain_id}
DEPOSIT_CONTRACT_ADDRESS: 0x4242424242424242424242424242424242424242
"""


def _add_points(first: Point, second: Point) -> Point:
    (x1, y1), (x2, y2) = first, second
    rise, run = (3 * x1 * x1, 2 * y1) if first == second else (y2 - y1, x2 - x1)
    slope = rise * pow(run, -1, _PRIME)
    x = (slope * slope - x1 - x2) % _PRIME
    return x, (slope * (x1 - x) - y1) % _PRIME


def _derive_secret(index: int) -> int:
    return int.from_bytes(hashlib.sha256(index.to_bytes(32, "little")).digest(), "little") % _ORDER


def _derive_public_key(index: int) -> bytes:
    point = (_X, _Y)
    for bit in f"{_derive_secret(index):b}"[1:]:
        point = _add_points(point, point)
        if bit == "1":
            point = _add_points(point, (_X, _Y))
    flags = 0b101 if 2 * point[1] > _PRIME else 0b100
    return (flags << 381 | point[0]).to_bytes(48)


def _encode(*fields: bytes | list[bytes]) -> bytes:
    """Return an SSZ container. A list is a field of variable size."""
    offset = sum(4 if isinstance(field, list) else len(field) for field in fields)
    fixed, variable = b"", b""
    for field in fields:
        if isinstance(field, list):
            fixed += struct.pack("<I", offset + len(variable))
            variable += b"".join(field)
        else:
            fixed += field
    return fixed + variable


def write_network(folder: Path, chain_id: int, block_hash: bytes, genesis_time: int) -> None:
    """Write config.yaml and genesis.ssz. `block_hash` is that of the execution layer's genesis."""
    keys = [_derive_public_key(index) for index in range(VALIDATORS)]
    validators = [
        key + bytes(32) + struct.pack("<Q?4Q", _STAKE_GWEI, False, 0, 0, _NEVER, _NEVER) for key in keys
    ]
    committee = b"".join(keys) * (512 // VALIDATORS) + keys[0]
    state = _encode(
        struct.pack("<Q", genesis_time),
        hashlib.sha256(b"".join(validators)).digest(),  # It only has to identify the chain.
        bytes(8),  # slot
        bytes.fromhex("30001337 40001337") + bytes(8),  # fork
        bytes(80) + _EMPTY_BODY_ROOT,  # latest block header
        bytes(2 * 8192 * 32),  # block and state roots
        [],  # historical roots
        bytes(40) + block_hash,  # eth1 data
        [],  # eth1 votes
        bytes(8),  # deposit index
        validators,
        [struct.pack("<Q", _STAKE_GWEI)] * VALIDATORS,
        block_hash * 65536,  # RANDAO mixes
        bytes(8192 * 8),  # slashings
        *[[bytes(VALIDATORS)]] * 2,  # participation
        bytes(1 + 3 * 40),  # justification and finality
        [bytes(8 * VALIDATORS)],  # inactivity scores
        committee * 2,
        [_encode(bytes(436), [], bytes(32), block_hash, bytes(64))],  # execution payload header
        bytes(16),  # next withdrawal
        [],  # historical summaries
    )
    (folder / "genesis.ssz").write_bytes(state)
    (folder / "config.yaml").write_text(_CONFIG.format(slot_s=SLOT_S, chain_id=chain_id))


def _build_keystore(index: int) -> dict:
    """Return a validator's keystore (EIP-2335). The keys are public, so one round of PBKDF2 is enough."""
    salt, nonce = bytes(32), bytes(15) + b"\x01"
    key = hashlib.pbkdf2_hmac("sha256", _PASSWORD.encode(), salt, 1)
    cipher = Cipher(algorithms.AES(key[:16]), modes.CTR(nonce))
    encrypted = cipher.encryptor().update(_derive_secret(index).to_bytes(32))
    derivation = {"dklen": 32, "c": 1, "prf": "hmac-sha256", "salt": salt.hex()}
    checksum = hashlib.sha256(key[16:] + encrypted).hexdigest()
    return {
        "version": 4,
        "uuid": str(uuid.UUID(int=index)),
        "pubkey": _derive_public_key(index).hex(),
        "crypto": {
            "kdf": {"function": "pbkdf2", "params": derivation, "message": ""},
            "checksum": {"function": "sha256", "params": {}, "message": checksum},
            "cipher": {"function": "aes-128-ctr", "params": {"iv": nonce.hex()}, "message": encrypted.hex()},
        },
    }


def write_keystores(folder: Path) -> None:
    """Write the validators' keys and passwords into the data folder of Lighthouse's validator client."""
    (folder / "secrets").mkdir(parents=True)
    for keystore in map(_build_keystore, range(VALIDATORS)):
        name = f"0x{keystore['pubkey']}"
        (folder / "validators" / name).mkdir(parents=True)
        (folder / "validators" / name / "voting-keystore.json").write_text(json.dumps(keystore))
        (folder / "secrets" / name).write_text(_PASSWORD)
