# What the benchmarks that start one server at a time have in common. They source it after setting `name`, which begins
# their messages, PORT, ROUNDS and SERVERS.
#
#   MARTLET=…  another build of Martlet
#   DATA=…     where the data directories go (default: a temporary directory)

peers=${MARTLET_ETCD37:-$(cat .build/peers/etcd-3.5.path 2>/dev/null)} || { echo "$name: no etcd (make peers, or MARTLET_ETCD37)" >&2; exit 1; }
declare -A binary=([etcd]="$peers/etcd" [martlet]="${MARTLET:-.build/release/martlet}" [former]="${FORMER:-}")

scratch=$(mktemp -d "${DATA:-${TMPDIR:-/tmp}}/martlet-$name.XXXXXX")
pid=
stop() {
    [ -z "$pid" ] && return
    kill -TERM "$pid" 2>/dev/null || true
    wait "$pid" 2>/dev/null || true
    pid=
    rm -rf "$scratch/data"
}
trap 'stop; rm -rf "$scratch"' EXIT

# start SERVER: on an empty data directory; returns when it serves clients.
start() {
    local server=$1 client="http://127.0.0.1:$PORT" peer="http://127.0.0.1:$((PORT + 1))"
    "${binary[$server]}" --name m1 --data-dir "$scratch/data" --listen-client-urls "$client" \
        --advertise-client-urls "$client" --listen-peer-urls "$peer" --initial-advertise-peer-urls "$peer" \
        --initial-cluster "m1=$peer" >"$scratch/log" 2>&1 &
    pid=$!
    for _ in $(seq 200); do
        grep -q "ready to serve client requests" "$scratch/log" && return 0
        kill -0 "$pid" 2>/dev/null || break
        sleep 0.1
    done
    echo "$name: $server did not become ready:" >&2
    tail -5 "$scratch/log" >&2
    exit 1
}

ctl() { "$peers/etcdctl" --endpoints "127.0.0.1:$PORT" "$@"; }

# in_rounds COMMAND: runs it with each server, in the other order every second time.
in_rounds() {
    local round order server
    for round in $(seq "$ROUNDS"); do
        echo "round $round of $ROUNDS" >&2
        order=$SERVERS
        [ $((round % 2)) -eq 0 ] && order=$(tr ' ' '\n' <<<"$SERVERS" | tac | tr '\n' ' ')
        for server in $order; do "$1" "$server"; done
    done
}

# A gRPC frame around a protobuf message on standard input: a zero byte, the length in four bytes, the message.
frame() {
    local message="$scratch/message" n
    cat > "$message"
    n=$(stat -c %s "$message")
    # shellcheck disable=SC2059
    printf "$(printf '\\x00\\x%02x\\x%02x\\x%02x\\x%02x' $((n >> 24)) $((n >> 16 & 255)) $((n >> 8 & 255)) $((n & 255)))"
    cat "$message"
}

# load BODY PATH CONNECTIONS STREAMS OPTION…: posts the file for SECONDS_EACH seconds after one of warming up; prints
# requests per second and the mean latency in microseconds.
load() {
    local out="$scratch/h2load" body=$1 path=$2 connections=$3 streams=$4
    shift 4
    h2load -t1 -c "$connections" -m "$streams" --warm-up-time=1 -D "$SECONDS_EACH" -d "$scratch/$body" "$@" \
        "http://127.0.0.1:$PORT$path" >"$out" 2>&1
    if ! grep -q ' 0 failed, 0 errored, 0 timeout' "$out"; then
        echo "$name: h2load reports failures:" >&2
        grep -E '^(requests|status)' "$out" >&2
        exit 1
    fi
    awk '/^finished in/ { rate = $4 }
        /^time for request/ {
            mean = $6; unit = mean; sub(/^[0-9.]+/, "", unit); mean += 0
            if (unit == "ms") mean *= 1000; else if (unit == "s") mean *= 1000000
        }
        END { printf "%.0f %.0f\n", rate, mean }' "$out"
}
needs_h2load() {
    command -v h2load >/dev/null || { echo "$name: no h2load (Debian: nghttp2-client)" >&2; exit 1; }
}

# record SERVER FIGURE VALUE
record() { printf '%s\t%s\t%s\n' "$1" "$2" "$3" >> "$scratch/results"; }

# median SERVER FIGURE: over the rounds; - for none.
median() {
    awk -F '\t' -v s="$1" -v f="$2" '$1 == s && $2 == f { print $3 }' "$scratch/results" | sort -n |
        awk '{ v[NR] = $1 } END { if (NR) print (NR % 2) ? v[(NR + 1) / 2] : (v[NR / 2] + v[NR / 2 + 1]) / 2; else print "-" }'
}

# ratio A B: of two medians.
ratio() { awk -v a="$1" -v b="$2" 'BEGIN { print a == "-" || b == "-" || b == 0 ? "-" : sprintf("%.2f", a / b) }'; }

# describe COMMAND: the lines above a table.
describe() {
    echo "Machine: $(nproc) cores, $(sed -n 's/^model name[^:]*: //p' /proc/cpuinfo | head -1)," \
        "$(awk '/MemTotal/ { printf "%.0f GiB", $2 / 1048576 }' /proc/meminfo), Linux $(uname -r | cut -d- -f1)," \
        "data on $(df --output=fstype "$scratch" | tail -n 1); load generator on the same cores."
    echo "Command: \`$1\`; $(date -u +%Y-%m-%d)," \
        "$("${binary[etcd]}" --version | head -1), $(git describe --always --dirty 2>/dev/null || true)."
    echo
}
