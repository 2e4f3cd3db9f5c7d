"""Parse Linux host logs (`reader`) and commands in pasted shell sessions (`shell`)."""

from meshlab.incident.parse.parsers.host.reader import HostLogParser as HostLogParser
