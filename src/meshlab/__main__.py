"""The entry point. It handles Ctrl-C without a traceback, even while the CLI is still being imported."""

import gc
import os
import sys

from meshlab.base.gc_tuning import reduce_gc_frequency


class _PandasBlocker:
    """An import hook under which pandas appears not to be installed."""

    def find_spec(self, name: str, path: object = None, target: object = None) -> None:
        if name == "pandas":
            raise ModuleNotFoundError(name=name)


def _prepare_triage() -> None:
    """Skip three start-up costs: garbage collection, BLAS threads, and PyArrow's import of pandas."""
    gc.set_threshold(500_000)
    os.environ.setdefault("OPENBLAS_NUM_THREADS", "1")
    import pyarrow as pa

    # PyArrow looks for pandas during its first conversion, and after that only when asked for a DataFrame.
    blocker = _PandasBlocker()
    sys.meta_path.insert(0, blocker)
    try:
        pa.array([0]).to_numpy()
    finally:
        sys.meta_path.remove(blocker)


def main() -> None:
    """Run the command line."""
    reduce_gc_frequency()
    try:
        if sys.argv[1:2] == ["triage"]:
            _prepare_triage()
        from meshlab.commands.cli import main as run

        run()
    except KeyboardInterrupt:
        print("interrupted", file=sys.stderr)
        sys.exit(130)


if __name__ == "__main__":
    main()
