"""A deterministic API fault injector that tests control."""

from __future__ import annotations

from meshlab.emulate.network.api_faults import OF_SOME, Trouble, Weather


class Storm(Weather):
    """Injects ``trouble`` into the next applicable call, and the faults in ``always`` into every one."""

    trouble: Trouble | None = None
    always: frozenset[Trouble] = frozenset()
    fair = False

    def strikes(self, system: str) -> Trouble | None:
        if self.trouble in OF_SOME:
            return None
        trouble, self.trouble = self.trouble, None
        return trouble

    def befalls(self, system: str, trouble: Trouble) -> bool:
        if trouble is self.trouble:
            self.trouble = None
            return True
        return trouble in self.always
