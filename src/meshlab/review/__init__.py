"""Design review: check a topology against rules and report findings with a reason, evidence and a fix.

Start with `table`, which lists and runs the rules. They are grouped by topic (`quorum`, `firewall`, ...), and
`interface` defines their types. `upgrade` reviews a planned version upgrade.
"""

import sys
from importlib import import_module
from types import ModuleType

from meshlab.review.interface import Finding
from meshlab.review.table import RULES, review

__all__ = ["RULES", "Finding", "review"]


class _CallablePackage(ModuleType):
    """Keeps ``meshlab.review(cluster)`` working: importing this package replaces that attribute of `meshlab`."""

    __call__ = staticmethod(review)
    __wrapped__ = staticmethod(review)

    def __reduce__(self) -> tuple[object, tuple[str]]:
        return import_module, (self.__name__,)


sys.modules[__name__].__class__ = _CallablePackage
