#!/bin/sh
# tagged.sh tests|packages TAG prints a pattern for go test -run, or the packages, of the tests that have the comment
# //e2e:TAG on the line above them. The tags are:
#
#   realtime  ffmpeg or a player must keep up in real time, which it cannot beside a dozen other tests
#   batched   an encoder or failover test that runs again with reads batched from the first input on
set -eu
cd "$(dirname "$0")/.."
files=$(grep -rlx --include='*_test.go' "//e2e:$2" ./cmd)
case $1 in
tests) echo "^($(grep -hx -A 1 "//e2e:$2" $files | grep -oE 'Test\w+' | paste -sd '|' -))\$" ;;
packages) for file in $files; do dirname "$file"; done | sort -u ;;
*) exit 2 ;;
esac
