"""What went wrong on the way to another program, in the words of Go's libraries: most of a cluster is made of them.

The words are those of net, net/http, crypto/tls and crypto/x509 in Go 1.11 to 1.24, of gRPC, and of the system.
"""

from __future__ import annotations

from meshlab.incident.parse.parsers.words import Words

_DIAL = r"dial \w+ (?P<peer>[^\s:]\S{0,100}): (?:connect: )?"

VALIDITY = (
    r"certificate has expired or is not yet valid"
    r"(?:: current time (?P<now>\S+) is (?P<way>before|after) (?P<limit>\d{4}-\d\d-\d\dT[\d:]+(?:Z|[+-]\d\d:\d\d)))?"
)
"""A certificate that is too old or too new: which, and by whose clock, is said since Go 1.15."""
_SAYS = r"[^\n]{0,200}?(?=\\?\"|\)|,? ServerName|$|\n)"
MISNAMED = (
    r"x509: (?P<misnamed>(?:certificate is (?:valid for|not valid for any names)|cannot validate certificate for"
    rf"|certificate relies on legacy Common Name){_SAYS})"
    r"|tls: (?P<misnamed_>\S+ does not match any of DNSNames \[[^\]]{0,200}\])"
)
"""A good certificate that is another's: it does not have the name or address that was asked for."""
UNTRUSTED = rf"x509: (?P<untrusted>certificate signed by unknown authority{_SAYS})"
"""A certificate whose authority is not known to who refuses it; the words behind it name who seems to have signed."""

FAILURES = Words(
    (
        (
            r"failed calling webhook \\?\"(?P<webhook>[^\"\\]{1,200}).{0,2000}?(?P<why>deadline exceeded"
            r"|connection refused|no endpoints available|i/o timeout|no such host|no route to host"
            r"|x509: [^\"\n]{0,200}|Client\.Timeout|EOF)",
            "webhook",
            "error",
        ),
        (r"failed calling webhook \\?\"(?P<webhook>[^\"\\]{1,200})", "webhook", "error"),
        (
            r"InsufficientFreeAddressesInSubnet|InsufficientCidrBlocks|no remaining CIDRs left",
            "pending",
            "error",
        ),
        # Why EC2 starts no instance: no machine is left, a quota is reached, or the key of its disks may not be used
        (
            r"(?P<launch>InsufficientInstanceCapacity|[Ii]nsufficient capacity|(?:Vcpu|Instance)LimitExceeded"
            r"|MaxSpotInstanceCountExceeded|Client\.(?:InternalError|InvalidKMSKey\.\w+|VolumeLimitExceeded)"
            r"|inaccessible AWS KMS key)",
            "pending",
            "error",
        ),
        # What the runtime was asked for before is still under way (containerd's CRI plugin, container_create.go)
        (r"failed to (?P<runtime>reserve) (?:container|sandbox) name", "unhealthy", "error"),
        (
            r"garbage collect required amount of images\. .{0,80}but (?P<freed>freed \d+ bytes)",
            "nospace",
            "error",
        ),
        (r"re-configuration failed due to (?P<few>not enough started members)", "membership", "error"),
        # An API server that does not know who asks (its authentication, and what it lets nobody do)
        (
            r"(?P<stranger>: Unauthorized$|User \\*\"system:anonymous\\*\" cannot"
            r"|asked for the client to provide credentials|must be logged in to the server)",
            "unhealthy",
            "error",
        ),
        # For an address of IPv6 the same words mean that the machine has none
        (
            r"dial (?:tcp|udp) [\d.]{7,15}:\d+: connect: (?P<ports>cannot assign requested address)",
            "overload",
            "error",
        ),
        (
            r"(?P<busy>server has received too many requests|Too many requests, please try again)",
            "overload",
            "",
        ),
        (r"(?P<files>too many open files)", "overload", "error"),
        (r"(?P<database>database space) exceeded", "nospace", "critical"),
        # The kernel also reports exhausted inotify watches and cgroups as ENOSPC.
        (r"(?:inotify|fsnotify|/sys/fs/cgroup).{0,500}no space left on device", "limit", "error"),
        (r"no space left on device|[Dd]isk quota exceeded", "nospace", "critical"),
        (r"read-only file system|input/output error", "io-error", "error"),
        (
            r"Too large resource version: (?P<wanted>\d+), current: (?P<newest>\d+)",
            "client-fault",
            "error",
        ),
        (r"etcdserver: (?P<mute>request timed out|unhealthy cluster)", "timeout", "error"),
        (VALIDITY, "certificate", "error"),
        (MISNAMED, "certificate", "error"),
        (UNTRUSTED, "certificate", "error"),
        (r"x509: (?P<reason>[^\n\"]{0,200})", "certificate", "error"),
        (r"bad certificate|certificate (?:has expired|required|is not valid)", "certificate", "error"),
        (
            r"lookup (?P<asked>[^\s:]{1,255})(?: on (?P<resolver>[^\s:]\S{0,60}))?:(?!\d)"
            r"(?: server (?P<servfail>misbehaving))?",
            "dns",
            "error",
        ),
        (r"read udp \S{1,100}->(?P<resolver>\S{1,60}:53): i/o timeout", "dns", "error"),
        (r"no such host|server misbehaving|Temporary failure in name resolution", "dns", "error"),
        (rf"{_DIAL}connection refused", "refused", ""),
        (r"connection refused|connection reset by peer|was refused - did you specify", "refused", ""),
        (
            rf"{_DIAL}(?:i/o timeout|operation was canceled|no route to host|network is unreachable)",
            "timeout",
            "",
        ),
        (
            r"i/o timeout|deadline exceeded|TLS handshake timeout|request timed out|Client\.Timeout exceeded",
            "timeout",
            "",
        ),
        (r"read tcp \S{1,60}->(?P<peer>\S{1,60}): read: connection timed out", "timeout", ""),
        (r"no route to host|network is unreachable|timed out waiting for the condition", "timeout", ""),
        (r"Timeout or abort while handling", "timeout", ""),
        (r"etcdserver: (?P<mute>no leader)|etcdserver: leader changed", "no-leader", ""),
        (r"Too Many Requests|too many requests|rate limit exceeded", "overload", ""),
    )
)
"""What an error means, whoever met it."""
