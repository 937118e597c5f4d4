#!/bin/sh
# Installs or updates a host as a systemd service: `sh install.sh NAME`, as root. It moves the files below from the current
# folder to their places. docs/running/cluster.md shows how to make them. `sh install.sh NAME --first` starts the first
# host of a new cluster, without peers.
set -eu

fail() {
    echo "install.sh: $1" >&2
    exit 1
}

# Reads settings by the rules of systemd's EnvironmentFile, and prints them so that a shell reads the same values.
# For example, a shell would run the second word of `CRDT_HOST_YJS=pages/, notes/` as a command.
quoted_settings() {
    tr -d '\r' <settings | LC_ALL=C awk -v apostrophe="'" '
        function report(text) { print "install.sh: line " first " of settings " text | "cat >&2" }

        # Returns the value that starts in `rest`. Quotes and a final backslash continue it on the next line.
        function read_value(    value, quote, is_bare, blanks, c) {
            while (rest != "" || quote != "") {
                if (rest == "") {
                    if ((getline rest) <= 0) { report("has no closing quote"); exit 1 }
                    value = value "\n"
                    continue
                }
                c = take()
                if (c == "\\" && quote != apostrophe) {
                    if (quote == "") is_bare = 1
                    value = value blanks
                    blanks = ""
                    if (rest == "") { getline rest; continue }
                    c = take()
                    value = value (quote == "" || index(SPECIAL, c) ? "" : "\\") c
                } else if (quote != "") {
                    if (c == quote) quote = ""; else value = value c
                } else if (c == " " || c == "\t") {
                    if (is_bare) blanks = blanks c
                } else if (!is_bare && (c == "\"" || c == apostrophe)) {
                    quote = c
                } else {
                    value = value blanks c
                    blanks = ""
                    is_bare = 1
                }
            }
            return value
        }

        function take(    c) { c = substr(rest, 1, 1); rest = substr(rest, 2); return c }

        function quoted(value,    text, c) {
            if (value !~ /[^A-Za-z0-9_.,:\/@=+-]/) return value
            for (rest = value; rest != ""; text = text (index(SPECIAL, c) ? "\\" : "") c) c = take()
            return "\"" text "\""
        }

        BEGIN { SPECIAL = "\"\\`$" } # within double quotes
        NR == 1 { sub(/^\357\273\277/, "") } # a byte order mark
        { first = NR; sub(/^[ \t]+/, "") }
        /^$/ { print; next }
        # Before version 254, systemd continues a comment after a backslash.
        /^[#;]/ { sub(/^;/, "#"); sub(/\\+$/, ""); print; next }
        !/^[A-Za-z_][A-Za-z0-9_]*[ \t]*=/ { report("has no effect, because it is not NAME=VALUE"); next }
        {
            name = $0
            sub(/[ \t]*=.*/, "", name)
            rest = substr($0, index($0, "=") + 1)
            print name "=" quoted(read_value())
        }'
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
settings=$(quoted_settings) || fail 'nothing was installed'

id crdt-host >/dev/null 2>&1 || useradd --system crdt-host
install -m 755 crdt-host /usr/local/bin/
install -m 644 crdt-host.service /etc/systemd/system/
install -m 700 -d /etc/crdt-host
install -m 600 secret tokens.txt admin.token /etc/crdt-host/
cat <<END >/etc/crdt-host/settings
CRDT_HOST_NAME=$1
CRDT_HOST_LISTEN=0.0.0.0:4433
CRDT_HOST_HTTP=127.0.0.1:8080
CRDT_HOST_SECRET_FILE=/etc/crdt-host/secret
CRDT_HOST_TOKENS=/etc/crdt-host/tokens.txt
CRDT_HOST_TOKEN_FILE=/etc/crdt-host/admin.token
$settings
END
if $is_first; then
    # Only this start may find no cluster. A later one with an empty disk must wait for its peers.
    printf '%s\n' CRDT_HOST_PEER= CRDT_HOST_MUST_JOIN=false >>/etc/crdt-host/settings
    trap "sed -i '\$ d' /etc/crdt-host/settings; sed -i '\$ d' /etc/crdt-host/settings" EXIT # removes these two lines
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
