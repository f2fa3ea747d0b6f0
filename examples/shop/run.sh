#!/bin/sh
# ./run.sh           builds the shop and runs it until Ctrl-C, with a PostgreSQL and a broker that it deletes in the end
# ./run.sh services  the same with those of compose.yaml, or those that DATABASE_URL and QWERQ_BROKER name
# ./run.sh test      builds the shop and runs the tests of its services
set -eu
cd "$(dirname "$0")"
mode=${1:-all}
case $mode in all | services | test) ;; *) echo "usage: run.sh [services | test]" >&2; exit 2 ;; esac

echo "== building"
qwer-q gen --locked >/dev/null

# The client packages are in no registry yet. They come from a clone: by default, the one around this folder.
clients=.qwerq/source/sdk-templates
if [ ! -d $clients ]; then
    mkdir -p .qwerq/source
    ln -sf ../../../../sdk-templates .qwerq/source
fi

version=$(qwer-q --version | cut -d ' ' -f 2)
if ! grep -qs "\"version\": \"$version\"" web/node_modules/qwerq/package.json; then
    (cd $clients/typescript/runtime && { [ -d node_modules ] || npm ci --silent --ignore-scripts; } && node build_package.js)
    (cd web && npm ci --silent --ignore-scripts)
fi
(cd web && npm run --silent build)
(cd backend && go build -o build/backend .)
python=$PWD/mailer/.venv/bin/python
if ! (cd mailer && "$python" -c "import google.protobuf, httpx, pytest, qwerq; assert qwerq.__version__ == '$version'" 2>/dev/null); then
    python3 -m venv mailer/.venv
    (cd mailer && "$python" -m pip install --quiet --disable-pip-version-check --requirement requirements.txt)
fi

if [ "$mode" = test ]; then
    (cd web && npm test --silent)
    (cd backend && go vet . && go test .)
    (cd mailer && "$python" -m pytest --quiet)
    exit
fi

work=$(mktemp -d)
running=
stop() {
    # The newest first. After Ctrl-C some have ended already.
    for process in $running; do kill "$process" 2>/dev/null && wait "$process" 2>/dev/null || true; done
    rm -rf "$work"
}
trap stop EXIT
trap 'exit 0' INT TERM

# Starts a program in the background.
start() {
    "$@" &
    running="$! $running"
}

# Ends the shop if one of its programs has ended.
check() {
    for process in $running; do
        kill -0 "$process" 2>/dev/null || { tail -n 5 "$work"/*.log >&2; echo "a program of the shop has ended; see above" >&2; exit 1; }
    done
}

# serve NAME WORDS COMMAND...: starts a server that writes to NAME.log, and waits until that has the words.
serve() {
    log=$work/$1.log words=$2
    shift 2
    start "$@" >"$log" 2>&1
    until grep -q "$words" "$log"; do check; sleep 0.1; done
}

echo "== starting"
if [ "$mode" = all ]; then
    # Debian has these programs outside the PATH. PostgreSQL does not run as root.
    PATH=$PATH:$(printf '%s:' /usr/lib/postgresql/*/bin)/usr/bin
    as_user=
    if [ "$(id -u)" = 0 ]; then chown nobody "$work"; as_user="setpriv --reuid=nobody"; fi
    $as_user initdb --no-sync --auth=trust --username=shop --encoding=UTF8 --locale=C "$work/postgres" >/dev/null
    serve postgres 'ready to accept' $as_user postgres -D "$work/postgres" -k "$work" -h '' -p 5432
    export DATABASE_URL="postgres:///postgres?host=$work&port=5432&user=shop"
    { echo 'SET client_min_messages = warning;'; cat tables.sql; qwer-q outbox sql; } |
        psql --quiet --no-psqlrc --set ON_ERROR_STOP=1 "$DATABASE_URL"

    serve broker 'is ready' qwer-q serve --apply qwerq.toml --data-dir "$work/broker"
    QWERQ_BROKER=$(sed -n 's/.*is ready.*broker \([^,]*\),.*/\1/p' "$work/broker.log")
    export QWERQ_BROKER
    serve relay 'has started' env QWERQ_DATABASE_URL="$DATABASE_URL" QWERQ_METRICS_PORT=0 qwer-q outbox relay
    printf "export DATABASE_URL='%s'\nexport QWERQ_BROKER=%s\n" "$DATABASE_URL" "$QWERQ_BROKER"
fi
export DATABASE_URL="${DATABASE_URL:-postgres://shop:shop@localhost/shop}"

serve provider 'http' "$python" mailer/fake_provider.py
start env MAIL_URL="$(cat "$work/provider.log")" "$python" mailer/mailer.py
start backend/build/backend
start node web/build/server.js
while sleep 1; do check; done
