#!/bin/sh
# Installs or updates a host as a systemd service: `sh install.sh NAME`, as root. It moves the files below from the current
# folder to their places. docs/running/cluster.md shows how to make them. `sh install.sh NAME --first` starts a new cluster.
set -eu

fail() {
    echo "install.sh: $1" >&2
    exit 1
}

is_first=false
if test "$#:${2-}" = 2:--first; then
    is_first=true
    set -- "$1"
fi
case "$#:${1-}" in
1:*[!A-Za-z0-9._-]* | 1: | [!1]*) fail 'give one name of letters, digits, dots, - and _, as in: sh install.sh tokyo [--first]' ;;
esac
for file in crdt-host crdt-host.service settings secret tokens.txt admin.token; do
    test -f "$file" || fail "$PWD lacks the file $file"
done

id crdt-host >/dev/null 2>&1 || useradd --system crdt-host
install -m 755 crdt-host /usr/local/bin/
install -m 644 crdt-host.service /etc/systemd/system/
install -m 700 -d /etc/crdt-host
install -m 600 secret tokens.txt admin.token /etc/crdt-host/
cat - settings <<END | tr -d '\r' >/etc/crdt-host/settings
CRDT_HOST_NAME=$1
CRDT_HOST_LISTEN=0.0.0.0:4433
CRDT_HOST_HTTP=127.0.0.1:8080
CRDT_HOST_SECRET_FILE=/etc/crdt-host/secret
CRDT_HOST_TOKENS=/etc/crdt-host/tokens.txt
CRDT_HOST_TOKEN_FILE=/etc/crdt-host/admin.token
END
if $is_first; then
    # Only this start may find no cluster. A later one with an empty disk must wait for its peers.
    printf '\nCRDT_HOST_MUST_JOIN=false\n' >>/etc/crdt-host/settings
    trap "sed -i '\$ d' /etc/crdt-host/settings" EXIT # removes that line
fi
chown -R crdt-host /etc/crdt-host
rm crdt-host crdt-host.service settings secret tokens.txt admin.token
systemctl enable crdt-host
systemctl restart crdt-host

set -a
# shellcheck source=/dev/null
. /etc/crdt-host/settings
for _ in $(seq 60); do
    /usr/local/bin/crdt-host status >/dev/null 2>&1 && break
    sleep 1
done
/usr/local/bin/crdt-host status || fail 'the host is not ready after a minute; journalctl -u crdt-host shows its log'
