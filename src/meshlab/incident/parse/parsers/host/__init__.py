"""What a machine itself says: its journal, syslog, kernel, service manager and clock, and what was typed on it."""

from meshlab.incident.parse.parsers.host.reader import Host as Host
