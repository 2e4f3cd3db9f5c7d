"""Topological sort. It is iterative because some fault trees are deeper than the recursion limit."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator


class DependencyCycleError(Exception):
    """A dependency cycle. `names` lists it, starting and finishing with the same name."""

    def __init__(self, names: list[str]) -> None:
        self.names = names
        super().__init__(" → ".join(names))


def sort_topologically(roots: Iterable[str], get_dependencies: Callable[[str], Iterable[str]]) -> list[str]:
    """Return `roots` and their transitive dependencies, each once and with dependencies first.

    Raises
    ------
    DependencyCycleError
        A name depends on itself.
    """
    done: dict[str, bool] = {}
    ordered: list[str] = []
    for start in roots:
        if start in done:
            continue
        done[start] = False
        stack: list[tuple[str, Iterator[str]]] = [(start, iter(get_dependencies(start)))]
        while stack:
            name, remaining = stack[-1]
            for dependency in remaining:
                if dependency not in done:
                    done[dependency] = False
                    stack.append((dependency, iter(get_dependencies(dependency))))
                    break
                if not done[dependency]:
                    names = [name for name, _ in stack]
                    raise DependencyCycleError([*names[names.index(dependency) :], dependency])
            else:
                stack.pop()
                done[name] = True
                ordered.append(name)
    return ordered
