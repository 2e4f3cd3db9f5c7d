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
    is_finished: dict[str, bool] = {}
    sorted_names: list[str] = []
    for root in roots:
        if root in is_finished:
            continue
        is_finished[root] = False
        stack: list[tuple[str, Iterator[str]]] = [(root, iter(get_dependencies(root)))]
        while stack:
            name, remaining = stack[-1]
            for dependency in remaining:
                if dependency not in is_finished:
                    is_finished[dependency] = False
                    stack.append((dependency, iter(get_dependencies(dependency))))
                    break
                if not is_finished[dependency]:
                    names = [name for name, _ in stack]
                    raise DependencyCycleError([*names[names.index(dependency) :], dependency])
            else:
                stack.pop()
                is_finished[name] = True
                sorted_names.append(name)
    return sorted_names
