# Reads the configs of the running machines. Fails if this export would give a user volume its first key, or take its key
# away: Talos could not open it at the next boot. In a config, the hostname precedes the volumes.
$1 == "hostname:" { host = $2 }
$1 == "kind:" { kind = $2; volume = "" }
$1 == "name:" && kind == "UserVolumeConfig" && volume == "" {
    volume = $2 " on " host
    has_key[volume] = 0
}
$1 == "encryption:" { has_key[volume] = 1 }
END {
    for (volume in gets_key) {
        if (volume in has_key && has_key[volume] != gets_key[volume]) {
            state = has_key[volume] ? "is encrypted" : "is not encrypted"
            print volume " " state ", and these files would change that. Export to the folder that it came from." > "/dev/stderr"
            failed = 1
        }
    }
    exit failed
}
