# Errors of net, net/http, crypto/tls and crypto/x509 in Go 1.11 to 1.24, of gRPC, and of system calls.
# Rows: [kind, level, pattern...]. The first match wins.

errors:
  - [webhook, error, 'failed calling webhook \\?\"(?P<webhook>[^\"\\]{1,200}).{0,2000}?(?P<why>deadline exceeded',
     '|connection refused|no endpoints available|i/o timeout|no such host|no route to host',
     '|x509: [^\"\n]{0,200}|Client\.Timeout|EOF)']
  - [webhook, error, 'failed calling webhook \\?\"(?P<webhook>[^\"\\]{1,200})']
  - [pending, error, 'InsufficientFreeAddressesInSubnet|InsufficientCidrBlocks|no remaining CIDRs left']
  # EC2 launch failures: no capacity, an exceeded quota, or an inaccessible volume encryption key
  - [pending, error, '(?P<launch>InsufficientInstanceCapacity|[Ii]nsufficient capacity|(?:Vcpu|Instance)LimitExceeded',
     '|MaxSpotInstanceCountExceeded|Client\.(?:InternalError|InvalidKMSKey\.\w+|VolumeLimitExceeded)',
     '|inaccessible AWS KMS key)']
  # An earlier request to the runtime is still in progress (containerd's CRI plugin, container_create.go)
  - [unhealthy, error, 'failed to (?P<runtime>reserve) (?:container|sandbox) name']
  - [nospace, error, 'garbage collect required amount of images\. .{0,80}but (?P<freed>freed \d+ bytes)']
  - [membership, error, 're-configuration failed due to (?P<few>not enough started members)']
  # The API server rejects the credentials or treats the client as anonymous
  - [unhealthy, error, '(?P<stranger>: Unauthorized$|User \\*\"system:anonymous\\*\" cannot',
     '|asked for the client to provide credentials|must be logged in to the server)']
  # For an IPv6 destination, this error only means that the machine has no IPv6 address
  - [overload, error, 'dial (?:tcp|udp) [\d.]{7,15}:\d+: connect: (?P<ports>cannot assign requested address)']
  - [overload, '', '(?P<busy>server has received too many requests|Too many requests, please try again)']
  - [overload, error, '(?P<files>too many open files)']
  - [nospace, critical, '(?P<database>database space) exceeded']
  # The kernel also reports exhausted inotify watches and cgroups as ENOSPC.
  - [limit, error, '(?:inotify|fsnotify|/sys/fs/cgroup).{0,500}no space left on device']
  - [nospace, critical, 'no space left on device|[Dd]isk quota exceeded']
  - [io-error, error, 'read-only file system|input/output error']
  - [client-fault, error, 'Too large resource version: (?P<wanted>\d+), current: (?P<newest>\d+)']
  - [timeout, error, 'etcdserver: (?P<mute>request timed out|unhealthy cluster)']
  - [certificate, error, '%{VALIDITY}']
  - [certificate, error, '%{MISNAMED}']
  - [certificate, error, '%{UNTRUSTED}']
  - [certificate, error, 'x509: (?P<reason>[^\n\"]{0,200})']
  - [certificate, error, 'bad certificate|certificate (?:has expired|required|is not valid)']
  - [dns, error, 'lookup (?!error:)(?P<asked>[^\s:]{1,255})(?: on (?P<resolver>[^\s:]\S{0,60}))?:(?!\d)',
     '(?: server (?P<servfail>misbehaving))?']
  - [dns, error, 'read udp \S{1,100}->(?P<resolver>\S{1,60}:53): i/o timeout']
  - [dns, error, 'no such host|server misbehaving|Temporary failure in name resolution']
  - [refused, '', '%{DIAL}connection refused']
  - [refused, '', 'connection refused|connection reset by peer|was refused - did you specify']
  - [timeout, '', '%{DIAL}(?:i/o timeout|operation was canceled|no route to host|network is unreachable)']
  - [timeout, '', 'i/o timeout|deadline exceeded|TLS handshake timeout|request timed out|Client\.Timeout exceeded']
  - [timeout, '', 'read tcp \S{1,60}->(?P<peer>\S{1,60}): read: connection timed out']
  - [timeout, '', 'no route to host|network is unreachable|timed out waiting for the condition']
  - [timeout, '', 'Timeout or abort while handling']
  - [no-leader, '', 'etcdserver: (?P<mute>no leader)|etcdserver: leader changed']
  - [overload, '', 'Too Many Requests|too many requests|rate limit exceeded']
