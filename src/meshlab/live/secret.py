"""A wrapper that masks a secret value in all output until it is explicitly revealed."""

import hmac
from collections.abc import Callable
from typing import Any, NoReturn

MASK = "********"


class SecretLeak(TypeError):
    """A secret was used in an operation that could expose it, such as iteration or concatenation."""


class Secret[T: str | bytes]:
    """A secret string or byte string that shows ``********`` wherever it is shown.

    ``repr``, ``str``, formatting, tracebacks and ``pickle`` all contain the mask instead of the value. ``json``
    raises an error unless ``default=Secret.mask`` is passed. Use :meth:`reveal` to get the value.

    Parameters
    ----------
    value
        The secret text or bytes, or another Secret to copy.
    name
        A short label, such as "Vault root token". It is displayed, so it must not be secret.

    Examples
    --------
    >>> token = Secret("s.abc123", name="root token")
    >>> token
    Secret(root token: ********)
    >>> f"the token is {token}"
    'the token is ********'
    >>> token.reveal()
    's.abc123'
    """

    __slots__ = ("__name", "__open")

    def __init__(self, value: T | Secret[T], *, name: str = "") -> None:
        if isinstance(value, Secret):
            name = name or value.name
            value = value.reveal()
        if not isinstance(value, (str, bytes)):
            raise TypeError(f"a Secret holds text or bytes, not {type(value).__name__}")
        self.__name = name
        # The closure hides the value from debuggers and object dumpers that walk slots.
        self.__open: Callable[[], T] = _wrap_in_closure(value)

    @property
    def name(self) -> str:
        """The non-secret label."""
        return self.__name

    def reveal(self) -> T:
        """Return the value. Call this as late as possible, where the value leaves the process."""
        return self.__open()

    def reveal_bytes(self) -> bytes:
        """Return the value as bytes, encoding text as UTF-8."""
        value: str | bytes = self.__open()
        return value.encode() if isinstance(value, str) else value

    def reveal_text(self) -> str:
        """Return the value as text, decoding bytes as UTF-8."""
        value: str | bytes = self.__open()
        return value.decode() if isinstance(value, bytes) else value

    @staticmethod
    def mask(value: object = None) -> str:
        """Return the mask, for use in ``json.dumps(…, default=Secret.mask)``."""
        if value is None or isinstance(value, Secret):
            return MASK
        raise TypeError(f"{type(value).__name__} is not JSON serializable")

    def __repr__(self) -> str:
        return f"Secret({self.__name}: {MASK})" if self.__name else f"Secret({MASK})"

    def __str__(self) -> str:
        return MASK

    def __format__(self, spec: str) -> str:
        return MASK

    def __bool__(self) -> bool:
        return bool(self.__open())

    def __eq__(self, other: object) -> bool:
        if not isinstance(other, Secret):
            return NotImplemented
        return hmac.compare_digest(self.reveal_bytes(), other.reveal_bytes())

    # A hash would let a secret be guessed from a dump of hashes, and makes it a dictionary key by accident.
    __hash__ = None  # type: ignore[assignment]

    def __iter__(self) -> NoReturn:
        raise SecretLeak(f"{self!r} cannot be iterated; call reveal() where the value leaves the process")

    def __add__(self, other: object) -> NoReturn:
        raise SecretLeak(f"{self!r} cannot be concatenated; call reveal() where the value leaves the process")

    __radd__ = __add__

    def __reduce__(self) -> tuple[Any, ...]:
        return (_unpickle_masked, (self.__name,))

    def __copy__(self) -> Secret[T]:
        return self

    def __deepcopy__(self, memo: dict[int, object]) -> Secret[T]:
        return self

    @classmethod
    def __get_pydantic_core_schema__(cls, source: object, handler: object) -> Any:
        """Let a pydantic model hold a Secret: plain values are wrapped, dumps and error texts show the mask."""
        from pydantic_core import core_schema

        return core_schema.no_info_plain_validator_function(
            lambda value: value if isinstance(value, Secret) else cls(value),
            serialization=core_schema.plain_serializer_function_ser_schema(lambda _: MASK),
        )

    def _ipython_display_(self) -> None:
        print(repr(self))


def _wrap_in_closure[T: str | bytes](value: T) -> Callable[[], T]:
    return lambda: value


def _unpickle_masked(name: str) -> Secret[str]:
    return Secret(MASK, name=name)
