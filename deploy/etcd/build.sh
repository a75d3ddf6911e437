#!/bin/sh
# Builds the etcd that Pointsman ships, from the modules in go.mod and with the checksums in go.sum.
#
#   deploy/etcd/build.sh DIRECTORY [amd64|arm64]
#
# Writes the program `pointsman-etcd`, and `LICENSE-etcd` with the licences of everything in it.
set -eu
mkdir -p "${1:?name a directory for the result}"
out=$(cd "$1" && pwd)
cd "$(dirname "$0")"

# Any Go that knows this variable fetches and verifies the version that go.mod needs. Debian 12's does not.
has_go() {
    [ -n "$(go env GOTOOLCHAIN 2>/dev/null)" ]
}
fetched=${XDG_CACHE_HOME:-$HOME/.cache}/pointsman-tests/conda-go
has_go || PATH=$fetched/bin:$PATH
if ! has_go && command -v micromamba >/dev/null; then
    micromamba create -y -q -p "$fetched" --override-channels -c conda-forge go-nocgo
fi
has_go || {
    echo "etcd: the build needs Go 1.27 (https://go.dev/dl), or micromamba to fetch that" >&2
    exit 2
}

export CGO_ENABLED=0 GOOS=linux GOARCH="${2:-$(go env GOHOSTARCH)}" GOTOOLCHAIN=auto
program=go.etcd.io/etcd/server/v3
go build -mod=readonly -trimpath -buildvcs=false -ldflags='-s -w' -o "$out/pointsman-etcd" $program

modules=$(go list -mod=readonly -deps -f '{{with .Module}}{{.Path}}@{{.Version}} {{.Dir}}{{end}}' $program)
{
    echo "pointsman-etcd is etcd, built from these modules. Go's own library has the licence of golang.org/x/sys."
    echo "$modules" | LC_ALL=C sort -u | while read -r module directory; do
        printf '\n==== %s\n\n' "$module"
        # A module without a licence fails the build.
        cat "$directory"/LICEN[CS]E*
        for notice in "$directory"/NOTICE*; do
            [ ! -f "$notice" ] || cat "$notice"
        done
    done
} >"$out/LICENSE-etcd"
