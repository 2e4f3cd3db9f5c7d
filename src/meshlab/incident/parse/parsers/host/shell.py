"""Recognize commands after a shell prompt in a pasted terminal session."""

import re

from meshlab.incident.parse.parsers.interface import LogRecord

_TOOLS = (
    r"(?:kubectl|talosctl|etcdctl|etcdutl|omnictl|helm|vault|bao|aws|docker|crictl|ctr|nerdctl|systemctl|journalctl"
    r"|dmesg|ping|curl|wg|nft|ip|ss|df|free|uptime|date|chronyc|ntpq|timedatectl|cat|tail|grep|sudo)"
)
# One alternative per prompt style. The last group of each holds the command.
_PROMPT_LINE = re.compile(
    r"(?P<user>[a-z_][\w.-]*)@(?P<host>[\w.-]+)(?::[^$#\n]{0,200}[$#]| \S{1,200} [%$#]) (?P<prompt>\S.*)"
    r"|\[(?P<admin>[a-z_][\w.-]*)@(?P<machine>[\w.-]+) [^\]\n]{0,200}\][$#] (?P<brackets>\S.*)"
    r"|(?:\$|❯|➜  \S+(?: git:\(\S+\))?(?: ✗)?|(?:ba)?sh-\d\.\d[$#]|[~/][\w./-]* [$#]|PS [A-Z]:[^>\n]*>) (?P<bare>\S.*)"
    rf"|[#%+>] (?P<root>{_TOOLS} \S.*)"
    r"|(?P<none>(?:kubectl|talosctl|etcdctl|omnictl) [a-z-]+(?: .*)?$)",
    re.S,
)
_MUTATING_VERBS = {
    "kubectl": r"apply|create|delete|scale|rollout (?:restart|undo)|patch|edit|replace|set|drain|(?:un)?cordon|taint"
    r"|label|annotate",
    "talosctl": r"apply-config|bootstrap|edit|patch|reboot|reset|restart|rollback|shutdown|upgrade(?:-k8s)?|wipe"
    r"|service \S+ (?:start|stop|restart)|etcd (?:remove-member|leave|forfeit-leadership|defrag|alarm disarm)",
    "omnictl": r"apply|delete|cluster template (?:sync|delete)",
    "helm": r"install|upgrade|rollback|uninstall|delete",
    "etcdctl": r"member (?:add|remove|promote|update)|put|del|compact(?:ion)?|defrag|move-leader|alarm disarm",
    "(?:vault|bao)": r"write|delete|(?:secrets|auth|audit) (?:enable|disable|tune)|policy write"
    r"|operator (?:init|seal|unseal|step-down|rekey|rotate|migrate|raft (?:join|remove-peer|snapshot restore))",
    "aws": r"[a-z\d-]+ (?:run|start|stop|reboot|terminate|create|delete|modify|update|put|set|attach|detach"
    r"|suspend|resume)-[a-z-]+",
    "(?:docker|podman|nerdctl)": r"(?:compose )?(?:run|up|down|start|stop|restart|kill|rm)",
    "systemctl": r"start|stop|restart|reload|enable|disable|kill|mask|daemon-reload|reboot|poweroff",
    "(?:apt|apt-get|yum|dnf)": r"install|upgrade|dist-upgrade|remove",
    "(?:terraform|tofu|pulumi)": r"apply|destroy|up",
    "sysctl": r"[\w.]+=\S+",
    "ip": r"(?:link|route|address|addr|rule) (?:set|add|del|delete|change|replace)",
    "nft": r"add|insert|delete|flush",
    "(?:reboot|shutdown|poweroff|kill|killall|pkill|ansible-playbook)": r"",
}
"""The subcommands of each tool that change state. All others count as read-only."""
_OPTIONS = r"(?:-\S+ (?:[^-\s]\S* )?)*"
_MUTATING_COMMAND = re.compile(
    rf"(?:sudo {_OPTIONS})?(?:"
    + "|".join(rf"{tool}\b ?{_OPTIONS}(?:{verbs})(?!\S)" for tool, verbs in _MUTATING_VERBS.items())
    + ")"
)


def parse_shell_command(text: str) -> LogRecord | None:
    """Parse the command after a prompt. Return None for other lines."""
    match = _PROMPT_LINE.match(text)
    if match is None or match.lastgroup is None:
        return None
    command = match[match.lastgroup]
    user = match["user"] or match["admin"] or ""
    fields: dict[str, object] = {"command": command, "changes": _MUTATING_COMMAND.match(command) is not None}
    if user:
        fields["actor"] = user
    host = match["host"] or match["machine"] or ""
    return LogRecord(
        f"{user or 'somebody'} typed: {command}", None, "notice", "shell", host, "command", fields
    )
