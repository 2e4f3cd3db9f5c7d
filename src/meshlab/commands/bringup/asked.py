"""The plan selected by the options of `plan`, `apply` and `destroy`; the Python API uses the same class."""

from meshlab.provision.request import Asked, Recovered

__all__ = ["Asked", "Recovered"]
