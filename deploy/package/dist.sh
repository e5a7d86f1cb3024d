#!/bin/sh
# Builds the release files in dist/: deploy/package/dist.sh VERSION
set -eu
version=$1 go=${GO:-go}
cd "$(dirname "$0")/../.."
rm -rf dist
mkdir dist

# build SYSTEM ARCH FILE
build() {
	echo "$3"
	CGO_ENABLED=0 GOOS=$1 GOARCH=$2 "$go" build -trimpath -ldflags "-s -w -X main.version=$version" -o "$3" ./cmd/weir
}
for arch in amd64 arm64; do
	build linux $arch "dist/weir-$version-linux-$arch"
	build darwin $arch "dist/weir-$version-macos-$arch"
done
build linux arm "dist/weir-$version-linux-arm7" # Go cross-compiles for ARMv7 by default
build windows amd64 "dist/weir-$version-windows-amd64.exe"

here=$(mktemp -d)
trap 'rm -r "$here"' EXIT
build "$("$go" env GOHOSTOS)" "$("$go" env GOHOSTARCH)" "$here/weir"
for arch in amd64 arm64 arm7; do
	deploy/package/build.sh dist "$version" $arch "dist/weir-$version-linux-$arch" "$here/weir" deb rpm
done
cd dist
sha256sum -- * >SHA256SUMS
