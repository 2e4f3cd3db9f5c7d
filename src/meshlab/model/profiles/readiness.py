"""The readiness probe of a chain's pod, which passes while its client's head is recent.

The request for the head can wait behind the users' calls, until the kubelet ends the probe. That must not remove a
replica, or an overload would remove them all. So a probe of a Ready replica first notes the client's height, which
it reads outside that queue. If its request gets no answer, the next probe passes provided that the height has
changed. Probes of a busy replica thus fail and pass in turn, and never reach the failure threshold. A client
that hangs has no new height. One whose RPC server alone hangs does, so new heights keep a replica Ready for only
`MAX_SILENCE_S`. An answer always decides, and only an answer makes a replica Ready.

A file keeps the phase between probes, and the COUNT of probes since the last answer. It ends with the container.

- ``ready 0``: the last answer had a recent head.
- ``asking COUNT HEIGHT``: a request has been unanswered since the client had this height.
- ``busy COUNT HEIGHT``: the last probe passed, because the client had reached this height.
"""

from meshlab.model.profiles.deployment import PROBE_PERIOD_S

MAX_SILENCE_S = 300
"""A replica that was only overloaded for so long drains its queue outside the Service, and then returns."""
MAX_TOLERATED_PROBES = MAX_SILENCE_S // PROBE_PERIOD_S
STOPPING_FILE = "/tmp/meshlab-stopping"
"""The probe fails once this file exists."""
PHASE_FILE = "/tmp/meshlab-readiness"
_STOP_CHECK = f"""if [ -e {STOPPING_FILE} ]; then echo "the pod is stopping"; exit 1; fi
"""
_PROGRESS_CHECK = """phase= count= earlier=
if [ -s {file} ]; then
  read -r phase count earlier < {file}
  count=$((count + 1))
  current=$({command})
fi
case $phase in
  ready) echo "asking $count $current" > {file} ;;
  busy) echo "asking $count $earlier" > {file} ;;
  asking)
    if [ "$count" -le {max_count} ] && [ -n "$current" ] && [ "$current" != "$earlier" ]; then
      echo "busy $count $current" > {file}
      echo "the client is too busy to answer, but imports blocks"
      exit 0
    fi
    echo "asking $count $earlier" > {file} ;;
esac
"""
_HEAD_CHECK = """ | {{
  read -r height age
  case "$height:${{age#-}}" in
    *:indexing) echo "the client is still indexing transactions"; exit 1 ;;
    *: | *:*[!0-9]*) echo "the client did not answer with a block"; exit 1 ;;
  esac
  echo > {file}
  if [ "$height" = 0 ]; then echo "the head is the genesis block"; exit 1; fi
  echo "the head is $age s old (block $height); the limit is {limit} s"
  [ "$age" -lt {limit} ] || exit 1
  echo ready 0 > {file}
  exit 0
}}"""


def build_readiness_script(head_command: str, max_head_age_s: int, height_command: str = "") -> str:
    """Return a POSIX shell script that succeeds while the head is recent. Its output appears in the pod's Events."""
    progress_check = ""
    if height_command:
        progress_check = _PROGRESS_CHECK.format(
            file=PHASE_FILE, command=height_command, max_count=MAX_TOLERATED_PROBES
        )
    head_check = _HEAD_CHECK.format(file=PHASE_FILE, limit=max_head_age_s)
    return _STOP_CHECK + progress_check + head_command + head_check
