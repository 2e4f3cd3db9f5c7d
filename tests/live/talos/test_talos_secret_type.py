"""A Secret shows its mask wherever a value can be shown by accident."""

from __future__ import annotations

import copy
import dataclasses
import io
import json
import logging
import pickle
import traceback

import pytest

from meshlab.live.secret import MASK, Secret, SecretLeak

VALUE = "hvs.very-secret-value"


def test_string_formatting_is_masked() -> None:
    secret = Secret(VALUE, name="root token")
    shown = [
        repr(secret),
        str(secret),
        f"{secret}",
        f"{secret:>40}",
        f"{secret!r}",
    ]
    assert all(VALUE not in text and MASK in text for text in shown)


def test_container_repr_is_masked() -> None:
    @dataclasses.dataclass
    class Login:
        user: str
        token: Secret[str]

    login = Login("admin", Secret(VALUE))
    assert (
        VALUE not in repr(login)
        and VALUE not in repr([login])
        and VALUE not in repr(dataclasses.asdict(login))
    )


def test_pickle_omits_value() -> None:
    data = pickle.dumps({"token": Secret(VALUE, name="root token")})
    assert VALUE.encode() not in data
    assert pickle.loads(data)["token"].reveal() == MASK


def test_json_raises_or_masks() -> None:
    with pytest.raises(TypeError) as caught:
        json.dumps({"token": Secret(VALUE)})
    assert VALUE not in str(caught.value)
    assert json.loads(json.dumps({"token": Secret(VALUE)}, default=Secret.mask)) == {"token": MASK}


def test_traceback_locals_are_masked() -> None:
    secret = Secret(VALUE)
    try:
        raise ValueError(f"login failed with {secret}")
    except ValueError as error:
        text = "".join(traceback.TracebackException.from_exception(error, capture_locals=True).format())
    assert VALUE not in text


def test_logging_is_masked() -> None:
    stream = io.StringIO()
    handler = logging.StreamHandler(stream)
    logger = logging.getLogger("secret-test")
    logger.addHandler(handler)
    try:
        logger.error("token %s %r", Secret(VALUE), Secret(VALUE))
    finally:
        logger.removeHandler(handler)
    assert VALUE not in stream.getvalue() and MASK in stream.getvalue()


def test_concatenation_iteration_and_hash_raise() -> None:
    with pytest.raises(SecretLeak):
        Secret(VALUE) + "x"
    with pytest.raises(SecretLeak):
        list(Secret(VALUE))
    with pytest.raises(TypeError):
        hash(Secret(VALUE))


def test_copies_preserve_value() -> None:
    assert copy.deepcopy(Secret(VALUE)).reveal() == VALUE
    assert Secret(VALUE) == Secret(VALUE.encode())
    assert Secret(Secret(VALUE, name="x")).name == "x"
    assert not Secret("")


def test_a_pydantic_model_dumps_the_mask() -> None:
    from pydantic import BaseModel

    class Login(BaseModel):
        token: Secret[str]

    login = Login.model_validate({"token": VALUE})
    assert VALUE not in login.model_dump_json() and VALUE not in repr(login)
    assert login.token.reveal() == VALUE
