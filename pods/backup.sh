#!/bin/sh
# The containers of a backup Job. It works in a folder that has work/, and tls/ or keys/.
#
#   sh backup.sh save-vault PROGRAM       saves work/snapshot with bao or vault, from $VAULT_ADDR
#   sh backup.sh upload URL REGION        encrypts work/snapshot, and uploads it to URL-TIME-scheduled
set -eu
umask 077

# The certificate of Vault's pods signs in. Its token can only read snapshots.
save_vault() {
  export VAULT_CACERT=tls/ca.crt VAULT_CLIENT_CERT=tls/tls.crt VAULT_CLIENT_KEY=tls/tls.key VAULT_CLIENT_TIMEOUT=600s
  VAULT_TOKEN=$(VAULT_TOKEN= "$1" write -field=token auth/keeper/login name=snapshots)
  export VAULT_TOKEN
  "$1" operator raft snapshot save work/snapshot
}

upload() {
  url=$1-$(date -u -r work/snapshot +%Y%m%dT%H%M%SZ)-scheduled
  gpg --homedir work --batch --no-autostart --compress-algo none --recipient-file keys/public-key.asc \
    --output work/encrypted --encrypt work/snapshot
  digest=$(sha256sum work/encrypted)
  # The key goes through the standard input, because arguments are visible on the node.
  status=$(printf 'user = "%s:%s"\n' "$(cat keys/key-id)" "$(cat keys/secret-key)" |
    curl --config - --silent --show-error --retry 3 --aws-sigv4 "aws:amz:$2:s3" \
      --header "x-amz-content-sha256: ${digest%% *}" --upload-file work/encrypted \
      --output work/reply --write-out '%{http_code}' "$url")
  # For a bucket in another region, S3 answers with a redirect, which is no error to curl.
  if [ "$status" != 200 ]; then
    echo "$url was not stored: HTTP $status $(sed -n 's|.*<Code>\(.*\)</Code>.*|\1|p' work/reply)" >&2
    exit 1
  fi
  echo "stored $url"
}

case $1 in
  save-vault) save_vault "$2" ;;
  upload) upload "$2" "$3" ;;
  *) exit 2 ;;
esac
