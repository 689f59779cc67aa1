# shellcheck shell=bash
# The environment and the checks that .ci/run and .ci/full share. Source it from the
# root of the repository; do not run it.
. .ci/lib.sh

released=$(tail -n 1 internal/dev/compat/testdata/commits.txt)
staticcheck_version=v0.8.2
errcheck_version=v1.30.0
errcheck_exclude=$PWD/.ci/errcheck-exclude.txt
protoc_gen_go_grpc_version=v1.6.2

# With -trimpath, clones in different folders share Go's build cache. The tag adds the longer
# variants of tests to every go command: see docs/internals/testing.md.
export GOFLAGS='-trimpath -tags=slow'

# By default the race detector maps new shadow memory for each allocation over 64 KiB,
# which makes a test of 8 MiB fragments seven times slower. This makes it reuse the memory.
export GORACE=clear_shadow_mmap_threshold=1073741824

# On a disk, the tests spend half their time creating and removing files. They use
# /dev/shm instead if it has 8 GiB free and allows running programs.
shm_free_kib=$(df --output=avail -k /dev/shm 2>/dev/null | tail -n 1) || true
if [ "${shm_free_kib:-0}" -gt $((8 << 20)) ] && cp "$(type -P true)" "/dev/shm/wpd-ci-$$" && "/dev/shm/wpd-ci-$$"; then
  export TMPDIR=/dev/shm
fi
rm -f "/dev/shm/wpd-ci-$$"

scratch=$(mktemp -d)
finish() {
  local status=$? last=$step_title
  chmod -R u+w "$scratch"
  rm -rf "$scratch"
  [ -z "$last" ] || summary
  [ "$status" = 0 ] || [ -z "$last" ] || echo "FAILED: $last"
}
trap finish EXIT

# need COMMAND PACKAGE... installs the Debian packages if the command is missing.
need() {
  command -v "$1" >/dev/null && return
  apt-get update -qq
  apt-get install -y -qq --no-install-recommends "${@:2}" >/dev/null
}

# tests COMMAND... runs tests and repeats their failures at the end, because the nodes
# of one failing test can log a megabyte.
tests() {
  "$@" 2>&1 | tee "$scratch/tests" && return
  printf '\n== what failed\n'
  grep -E -A 20 -e '--- FAIL|DATA RACE|Error Trace:|^panic:|^fatal error:' "$scratch/tests" | cut -c 1-400 | grep -v 'level=' | tail -n 150
  return 1
}

# in_example COMMAND... runs a command in examples/pebblekv, which is a module of its own. In a workspace it shares
# the main module's compiled and analyzed packages. As a dependency, -trimpath would give those other cache keys.
in_example() (
  export GOWORK=$scratch/go.work
  [ -f "$GOWORK" ] || go work init "$PWD" "$PWD/examples/pebblekv"
  cd examples/pebblekv
  "$@"
)

check_source() {
  step gofmt
  local unformatted
  unformatted=$(git ls-files '*.go' | grep -v '\.pb\.go$' | xargs gofmt -l)
  if [ -n "$unformatted" ]; then echo "gofmt would change: $unformatted"; exit 1; fi

  step "go mod tidy"
  go mod tidy -diff
  go mod tidy -C .ci/apicheck -diff
  go mod tidy -C internal/cli/bench/peers -diff # it follows the main module's dependencies
  go mod tidy -C examples/pebblekv -diff        # and so does this one

  step "go vet"
  go vet ./...
  go vet -C .ci/apicheck ./...
  go vet -C internal/cli/bench/peers ./...
  in_example go vet .
  if grep -rn --include='*.go' 'synctest\.Test(' . | grep -v '^./testcluster/bubble/'; then
    echo "call bubble.Test instead of synctest.Test: package testcluster/bubble says why"
    exit 1
  fi

  step staticcheck
  tool "honnef.co/go/tools/cmd/staticcheck@$staticcheck_version"
  staticcheck -tags slow ./...
  (cd .ci/apicheck && staticcheck ./...)
  in_example staticcheck -tags slow .

  step errcheck
  check_errors -tags slow ./...
  in_example check_errors -tags slow .
}

# check_errors FLAG... PACKAGE... fails on an unchecked error. errcheck prints each line that has one, but
# knows no exceptions by line. So those with a reason, and the deferred Close of a test, are dropped here.
check_errors() {
  tool "github.com/kisielk/errcheck@$errcheck_version"
  local status=0
  errcheck -ignoregenerated -exclude "$errcheck_exclude" "$@" >"$scratch/errcheck" || status=$?
  [ "$status" -le 1 ] || exit "$status" # 1 means that it has found some
  if grep -vE -e '//nolint:errcheck // .' -e '_test\.go:[0-9:]+\s+defer [[:alnum:].]+\.Close\(' "$scratch/errcheck"; then
    echo "check these errors, or say why they do not matter: see .ci/errcheck-exclude.txt"
    exit 1
  fi
}

# protobuf_changed succeeds if a .proto file, a generated file or buf's configuration
# differs from the latest release, or if this clone lacks that commit.
protobuf_changed() {
  local files=('*.proto' '*.pb.go' rpc/proto)
  ! git diff --quiet "$released" -- "${files[@]}" 2>/dev/null || [ -n "$(git status --porcelain -- "${files[@]}")" ]
}

check_protobuf() {
  step "protobuf: buf lint, and the generated code is current"
  need npm nodejs npm
  tool_buf
  tool "google.golang.org/protobuf/cmd/protoc-gen-go@$(go list -m -f '{{.Version}}' google.golang.org/protobuf)"
  tool "google.golang.org/grpc/cmd/protoc-gen-go-grpc@$protoc_gen_go_grpc_version"
  (cd rpc/proto && buf lint && buf generate)
  git diff --exit-code -- rpc/wpdpb
  if [ -n "$(git status --porcelain -- rpc/wpdpb)" ]; then git status -- rpc/wpdpb; exit 1; fi

  # protoc generates this package, so only the line with the compiler's version may differ.
  (cd fsm/fsmpb && buf generate -o "$scratch/fsmpb" \
    --template '{"version":"v2","plugins":[{"local":"protoc-gen-go","out":".","opt":"paths=source_relative"}]}')
  diff -u -I '^//[[:space:]]*protoc ' fsm/fsmpb/fsm.pb.go "$scratch/fsmpb/fsm.pb.go"
}

check_compatibility() {
  step "compatibility with the released commits"
  need npm nodejs npm
  .ci/compat
}

check_build() {
  step "make build: one static binary"
  make build
  if ldd bin/wpd 2>/dev/null; then echo "bin/wpd is not static"; exit 1; fi
  local version
  version=$(bin/wpd version)
  echo "$version"
  if [ -d .git ]; then # Go does not stamp the commit in a git worktree
    case $version in *"$(git rev-parse HEAD)"*) ;; *) echo "bin/wpd does not name its commit"; exit 1 ;; esac
  fi
}
