#!/bin/sh
# Fetches the programs of cluster.sh into build/kube: 220 MB to download, and 900 MB on disk. It installs nothing on
# the system. Debian's packages are only unpacked, so that no service starts.
set -eu
need() { command -v "$1" >/dev/null || { echo "make test-kube needs $1: $2" >&2; exit 1; }; }
need micromamba "it fetches Kubernetes from conda-forge. Put it in PATH; see https://mamba.readthedocs.io"
need apt-get "containerd and its plugins come from Debian"
for program in gcc ip openssl unshare; do
	need $program "apt-get install gcc libc6-dev iproute2 openssl util-linux"
done
dir=$(realpath -m "$(dirname "$0")/../../build/kube")
rm -rf "$dir/debs" "$dir/debian"
mkdir -p "$dir/debs"

micromamba create --quiet --yes --prefix "$dir/conda" --override-channels --channel conda-forge \
	kubernetes-server=1.34.3 kubernetes-client=1.34.3 kubernetes-helm=4.2.0 etcd=3.4.16 coredns=1.8.4

# The plan names the packages, and those of their dependencies that the system lacks.
plan() { apt-get install -s --reinstall --no-install-recommends containerd crun containernetworking-plugins nftables; }
plan >/dev/null 2>&1 || apt-get update -q
cd "$dir/debs"
plan | awk '$1 == "Inst" { print $2 }' | xargs apt-get download -qq -o APT::Sandbox::User="$(id -un)"
for deb in *.deb; do dpkg -x "$deb" "$dir/debian"; done
cd "$dir"
rm -r debs

# The process that holds the namespaces of a pod. Kubernetes ships it only as an image.
gcc -static -x c -o pause - <<EOF
#include <signal.h>
#include <unistd.h>
int main(void) { signal(SIGTERM, _exit); for (;;) pause(); }
EOF
