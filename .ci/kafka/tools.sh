# shellcheck shell=bash
# Installs the Python and JavaScript clients, and their linters. Source it in this directory; do not run it.
. ../lib.sh

python_packages=(python-confluent-kafka=2.14.0 kafka-python=2.3.0 lz4 python-snappy zstandard ruff=0.16.9 mypy=1.20.0)
python=$wpd_cache/tools/kafka-python-$(sha256sum <<<"${python_packages[*]}" | cut -c 1-16)
if [ ! -e "$python/installed" ]; then
  micromamba create -y -q -p "$python" -c conda-forge "${python_packages[@]}" >/dev/null
  touch "$python/installed"
fi

packages=$wpd_cache/node/$(sha256sum <package-lock.json | cut -c 1-16)
if [ ! -e "$packages/installed" ]; then
  mkdir -p "$packages"
  cp package.json package-lock.json "$packages"
  (cd "$packages" && npm ci --ignore-scripts --no-audit --no-fund && touch installed)
fi

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
export PATH=$work:$python/bin:$PATH NODE_PATH=$packages/node_modules
