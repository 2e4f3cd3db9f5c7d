"""Log parsers from the entry point group ``meshlab.log_parsers``."""

from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress

from meshlab.base.environment.plugins import PLUGIN_ERRORS, Plugin, load_plugins, require_type
from meshlab.base.errors import MeshlabError
from meshlab.incident.parse.parsers.classifier import normalize_level
from meshlab.incident.parse.parsers.interface import Item, LogParser, LogRecord
from meshlab.incident.parse.parsers.table import READERS


class PluginError(ValueError):
    """A plug-in failed on one input. `TolerantReader` counts this, and the next parser is tried."""


def list_parsers() -> tuple[LogParser, ...]:
    """Return the plug-ins' parsers and then the built-in ones, some of which accept generic formats."""
    plugins = load_plugins("meshlab.log_parsers", _to_parser)
    return (*(_PluginParser(plugin, plugin.value) for plugin in plugins if plugin.value), *READERS)


def _to_parser(value: object) -> LogParser:
    parser = require_type(value, LogParser)
    if require_type(parser.name, str) in ("", *(reader.name for reader in READERS)):
        raise MeshlabError("a log parser needs a `name` that no built-in parser has")
    return parser


class _PluginParser(LogParser):
    """Checks a plug-in's records. It defers no parsing, so stored evidence opens without the plug-in."""

    def __init__(self, plugin: Plugin[LogParser], parser: LogParser) -> None:
        self.name = parser.name
        self._plugin = plugin
        self._parser = parser

    @contextmanager
    def _report_errors(self) -> Iterator[None]:
        try:
            yield
        except PLUGIN_ERRORS as error:
            self._plugin.report(error)
            raise PluginError from None

    def for_new_file(self) -> LogParser:
        with suppress(PluginError), self._report_errors():
            return _PluginParser(self._plugin, self._parser.for_new_file())
        return LogParser()

    def parse_line(self, text: str) -> LogRecord | None:
        with self._report_errors():
            record = self._parser.parse_line(text)
            return None if record is None else _validate(record)

    def parse_item(self, item: Item) -> list[LogRecord] | None:
        with self._report_errors():
            records = self._parser.parse_item(item)
            return None if records is None else [_validate(record) for record in records]

    def parse_row(self, cells: Mapping[str, str]) -> LogRecord | None:
        with self._report_errors():
            record = self._parser.parse_row(cells)
            return None if record is None else _validate(record)


def _validate(value: object) -> LogRecord:
    record = require_type(value, LogRecord)
    for text in (record.text, record.level, record.program, record.subject, record.kind):
        require_type(text, str)
    level = normalize_level(record.level)
    if level and level != normalize_level(level, default="info"):
        raise ValueError(
            f"unknown level {record.level[:40]!r}; use debug, info, notice, warning, error or critical"
        )
    return record._replace(level=level)
