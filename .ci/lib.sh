# shellcheck shell=bash
# Functions that the scripts in this directory share. Source it; do not run it.

wpd_cache=${XDG_CACHE_HOME:-$HOME/.cache}/wpd

step_title=
step_start=0
step_times=()

# step TITLE ends the current step, prints how long it took, and starts the next.
step() {
  end_step
  step_title=$*
  step_start=$SECONDS
  printf '\n== %s\n' "$step_title"
}

end_step() {
  [ -n "$step_title" ] || return 0
  printf -- '-- %ds\n' $((SECONDS - step_start))
  step_times+=("$(printf '%5ds  %s' $((SECONDS - step_start)) "$step_title")")
  step_title=
}

# summary ends the current step and prints the time of each step.
summary() {
  end_step
  printf '\n== time per step\n'
  printf '%s\n' "${step_times[@]}"
  printf '%5ds  in all\n' "$SECONDS"
}

# tool PACKAGE@VERSION puts a Go program on PATH, and installs it first if the cache
# lacks it. The Go version is part of the key, because a program that parses Go
# understands only the Go that built it.
tool() {
  local package=${1%@*} version=${1##*@}
  local name=${package##*/} dir
  dir=$wpd_cache/tools/$name@$version-$(go env GOVERSION)
  if [ ! -x "$dir/$name" ]; then
    echo "installing $1"
    GOBIN=$dir go install "$1"
  fi
  export PATH="$dir:$PATH"
}

# tool_buf puts the buf of the TypeScript library's lock file on PATH, which saves two minutes of compiling.
tool_buf() {
  install_node_modules clients/typescript
  export PATH=$node_modules/.bin:$PATH
}

# tool_prometheus puts promtool and prometheus on PATH. It unpacks Debian's package, because
# installing it would start a server.
tool_prometheus() {
  if command -v promtool >/dev/null && command -v prometheus >/dev/null; then return; fi
  local dir=$wpd_cache/tools/prometheus download
  if [ ! -e "$dir/unpacked" ]; then
    apt-get update -qq
    download=$(mktemp -d)
    mkdir -p "$dir"
    (cd "$download" && chmod 755 . && apt-get download -qq prometheus && dpkg -x prometheus_*.deb "$dir")
    rm -rf "$download"
    touch "$dir/unpacked"
  fi
  export PATH="$dir/usr/bin:$PATH"
}

# tool_ceph installs Debian's Ceph. Without a configuration, its packages start no server.
tool_ceph() {
  if command -v radosgw >/dev/null && command -v ceph-mon >/dev/null && command -v ceph-osd >/dev/null; then return; fi
  apt-get update -qq
  DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends radosgw ceph-mon ceph-osd >/dev/null
}

check_alerts() {
  step "the alerts and their tests"
  tool_prometheus
  promtool check rules deploy/prometheus/alerts.yaml
  promtool test rules deploy/prometheus/alerts_test.yaml
}

# tool_conda NAME ARGUMENT... puts an environment from conda-forge on PATH, and sets conda_env to its folder. If the cache
# lacks that name, it passes the arguments to "micromamba create".
tool_conda() {
  conda_env=$wpd_cache/tools/$1
  if [ ! -e "$conda_env/installed" ]; then
    if ! command -v micromamba >/dev/null; then
      echo "$1 comes from conda-forge: install micromamba, and run this again" >&2
      exit 1
    fi
    micromamba create -y -q -p "$conda_env" "${@:2}" >/dev/null
    touch "$conda_env/installed"
  fi
  export PATH=$conda_env/bin:$PATH
}

# tool_python puts a Python with the client library's dependencies and tools on PATH, and sets python_env to its folder.
tool_python() {
  local file=clients/python/environment.yml
  tool_conda "python-$(cksum <"$file" | cut -d ' ' -f 1)" -f "$file"
  # shellcheck disable=SC2034 # the callers use it
  python_env=$conda_env
}

# install_node_modules DIR puts the packages of an npm project's lock file into the cache, and sets node_modules to their folder.
install_node_modules() {
  local packages
  packages=$wpd_cache/node/$(cksum <"$1/package-lock.json" | cut -d ' ' -f 1)
  if [ ! -e "$packages/installed" ]; then
    mkdir -p "$packages"
    cp "$1/package.json" "$1/package-lock.json" "$packages"
    (cd "$packages" && npm ci --ignore-scripts --no-audit --no-fund >&2)
    touch "$packages/installed"
  fi
  node_modules=$packages/node_modules
}

# link_node_modules DIR gives a copy of an npm project the packages of its lock file, from the cache.
link_node_modules() {
  install_node_modules "$1"
  ln -s "$node_modules" "$1/node_modules"
}
