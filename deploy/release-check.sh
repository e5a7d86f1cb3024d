#!/bin/bash
# Runs the parts of make release-check, and prints one line for each. It needs root on Debian, micromamba and an idle
# machine. The logs go to build/release-check, and each result is appended with its commit to the file results there.
#
# Parts that are named always run. Without names, it resumes: it leaves out the parts whose last run has passed at HEAD,
# or with SINCE=COMMIT, at any commit from that one to HEAD. A run with uncommitted changes, or with RUN, SEEDS or SOAK,
# counts for no commit.
#
# The longest parts have steps, such as soak-2. Each step has its own result, and can be named like a part.
#
# A package's part runs all of its tests with -strict and at full size, except those that have a part of their own. A
# skipped test fails its part. Thus no test is left out.
set -u
cd "$(dirname "$0")/.."
export CI=true GORACE=atexit_sleep_ms=0
e2e=./cmd/weir/e2e logs=build/release-check
# A part prints this before the reason why it could check nothing. That neither fails it nor counts as a pass.
not_run='--- NOT RUN:'

# A part's function gets the step as its argument.
declare -A steps=(
	[abr]='camera encoder other'
	[batched]='encoders failover media'
	[browser]='figures long other'
	[fuzz]='formats splitter other'
	[race]='packages programs realtime'
	[soak]="${SEEDS:-1 2 3} upgrade"
)

# These tests have parts of their own.
abr='^TestLadder(OfFiles|Survives)?$'
differential='^TestDifferential$'
encoders='^Test(EnhancedRTMP|OBS|FFmpegWHIP)'
figures='^TestWebRTCFigures$'
long='^TestLongPlayback'
past='ThePast$'
prometheus='^TestPrometheusRules$'
releases='MixedCluster|ReadsOlder|FromRelease|ProgramsBuild'
webrtc='^TestClients'

# need PACKAGE... installs the Debian packages unless all are there. RUNLEVEL keeps their services from being started.
need() {
	[ "$(dpkg-query -W -f '${db:Status-Status}\n' "$@" 2>&1 | sort -u)" = installed ] && return
	apt-get update -q
	RUNLEVEL=1 DEBIAN_FRONTEND=noninteractive apt-get install -q -y --no-install-recommends "$@"
}

run() { go test -tags e2e -vet=off -count 1 -v -p 1 -timeout 2h "$@"; }

# strict PACKAGE FLAG... runs one test at a time, as wall-clock limits require.
strict() {
	local own="$abr|$differential|$encoders|$figures|$long|$past|$prometheus|$releases|$webrtc"
	run -parallel 1 -skip "$own|^Test(Helper|BaselineServer)Process$" "$e2e/$1" -args -strict -releases "${@:2}"
}

part_bench() { strict bench -arrivals 10m -seeks 1m; }
part_cache() { strict cache -kills 20; }
part_cluster() { strict cluster -partition 12s; }
part_failover() { strict failover -originkills 20; }
part_features() { strict features; }
part_media() { strict media; }
part_multicast() { strict multicast; }
part_node() { strict node -scrapes 1000; }

part_abr() {
	if [ "$1" = other ]; then
		run -parallel 4 -run "$abr" -skip '^TestLadder$' $e2e/browser -args -abr 2m
		run -run "$abr" $e2e/node -args -abr
	else
		run -parallel 4 -run "^TestLadder\$/./$1" $e2e/browser -args -abr 2m
	fi
}

# The demo's viewers must outlast a killed origin.
part_arm() {
	need qemu-user
	for pair in arm:arm arm64:aarch64; do
		GOARCH=${pair%:*} go build -o build/weir-emulated ./cmd/weir
		summary=$("qemu-${pair#*:}" build/weir-emulated demo -for 20s -kill 8s -json)
		echo "$summary"
		grep -Eq '"viewers_at_the_end": ?5' <<<"$summary"
	done
}

# Reads are usually batched only from the sixteenth input on, which few tests reach.
part_batched() { WEIR_SPLITTER_BATCH_FROM=1 "part_$1"; }

part_browser() {
	case $1 in
	figures) run -run "$figures" $e2e/browser -args -strict -webrtc ;;
	long) run -parallel 1 -run "$long" $e2e/browser -args -strict -allplayers -play 1m ;;
	other) strict browser -allplayers ;;
	esac
}

# The recordings of five simulated days stay in memory, so that the test does not wait for a disk.
part_dates() { run -exec 'env TMPDIR=/dev/shm' -run '^TestDates$' ./splitter -args -dates-length 24h; }

part_differential() {
	make build/shaka-packager
	run -parallel 3 -run "$differential" $e2e/browser -args -allpairs -strict
}

# NEW_FFMPEG may name an ffmpeg with Enhanced RTMP and WHIP.
part_encoders() {
	need obs-studio obs-plugins xvfb xauth libgl1-mesa-dri
	local ffmpeg=${NEW_FFMPEG:-$PWD/build/ffmpeg/bin/ffmpeg}
	command -v "$ffmpeg" || micromamba create -y -p "$PWD/build/ffmpeg" -c conda-forge ffmpeg=9
	run -parallel 3 -run "$encoders" $e2e/media -args -encoders "$ffmpeg"
}

# Each target runs a number of executions, so that a slow machine tests as much as a fast one. They include its corpus,
# so it starts without a cached one. Minimizing a large input would use them up.
part_fuzz() {
	local cache=$PWD/build/fuzz
	local -A folders=(
		[formats]=splitter/internal/format
		[splitter]='--exclude-dir=format splitter'
		[other]=$(ls -d */ | grep -v splitter)
	)
	grep -rEo --include='*_test.go' '^func Fuzz\w+' ${folders[$1]} | while IFS=': ' read -r file _ name; do
		rm -rf "$cache"
		run -run '^$' -fuzz "^$name\$" -fuzztime 10000x -fuzzminimizetime 0 "./${file%/*}" \
			-args -test.fuzzcachedir "$cache"
	done
}

part_harm() { run -run NoHarm ./proxy/proxytest/searchtest -args -seeds 2000; }

part_install() { run ./deploy -args -install; }

# RUN=Fleet/roll selects tests.
part_kube() {
	make kube-deps
	go test -C deploy/image -v -run "${RUN:-}" .
	run -parallel 5 -exec "$PWD/deploy/kube/cluster.sh" -run "${RUN:-}" $e2e/kube -args -kube
}

part_large() {
	run -run FailoverMany ./passthrough -args -sessions 1000
	run ./splitter/internal/vod -args -exhaustive
}

part_manual() { run -parallel 4 -run '^TestCommandsOfManual$' ./cmd/weir -args -reference; }

part_past() { run -run "$past" $e2e/{browser,cluster} ./splitter/internal/timeshift/replay -args -past; }

# The tag selects the socket code of macOS and Windows. It removes what the tests in native are about: writes by fan-out
# workers, batched reads, TCP_INFO and the handover of UDP sockets.
part_portable() {
	local native='Worker|FanoutAllocations|SlowViewerGetsEverything|ByeOverTCP|BatchReader|LowBitRate|InheritedSocket'
	run -v=false -tags e2e,portable -run 'SRT|WHEP|WHIP|WebRTC' -skip "Upgrade|$encoders" $e2e/{media,browser,node}
	run -v=false -tags e2e,portable -skip "$native" ./proxy/sys/{tcp,udp} ./passthrough ./splitter \
		./splitter/internal/{transport/{netio,srtconn},protocol/{rtsp,srt,udp,webrtc}}
}

part_prometheus() { run -parallel 5 -run "$prometheus" $e2e/cluster -args -prometheus; }

# This repeats tier 2, so it is not verbose: the tests of other parts are skipped. The same tests run alone there.
part_race() {
	export CGO_ENABLED=1
	local realtime=$(deploy/tagged.sh tests realtime)
	go list -race -tags e2e -export -test -deps ./... >/dev/null
	run -v=false -race -run ProgramsBuild $e2e/node
	case $1 in
	packages) run -v=false -race -p 2 -parallel 3 -skip "$realtime" $(go list -tags e2e ./... | grep -v ^weir/cmd/) ;;
	programs) run -v=false -race -p 2 -parallel 3 -skip "$realtime" ./cmd/... ;;
	realtime) run -v=false -race -parallel 1 -run "$realtime" $(deploy/tagged.sh packages realtime) ;;
	esac
}

part_releases() {
	run -run ProgramsBuild $e2e/node -args -releases
	run -parallel 3 -run "$releases" $e2e/{cluster,cache,node} -args -releases
}

# The journal and the edges' logs stay in the folder soak-STEP.
part_soak() {
	local flags=(-seed "$1")
	[ "$1" = upgrade ] && flags=(-old "$(awk 'END { print $2 }' deploy/releases.txt)")
	go build -tags poison -o build/weir-poison ./cmd/weir
	rm -rf "$logs/soak-$1"
	run -timeout 0 -run '^TestSoak$' $e2e/soak -args -length "${SOAK:-10m}" -binary "$PWD/build/weir-poison" \
		-dir "$PWD/$logs/soak-$1" "${flags[@]}"
}

# govulncheck exits with 3 for a finding. Without its database, it names the request that has failed.
part_vuln() {
	local report status=0
	GOBIN=$PWD/build go install golang.org/x/vuln/cmd/govulncheck@v1.10.0
	report=$(build/govulncheck ./... 2>&1) || status=$?
	echo "$report"
	if [ $status != 3 ] && grep -Eq 'fetching vulnerabilities|vuln\.go\.dev' <<<"$report"; then
		echo "$not_run the vulnerability database is out of reach"
		return 0
	fi
	return $status
}

part_webrtc() {
	need firefox-esr coturn gstreamer1.0-nice gir1.2-gst-plugins-bad-1.0
	go mod download -C $e2e/bench/testdata/wheppeer # the tests have no network
	run -exec "$PWD/$e2e/browser/testdata/isolated.sh" -run "$webrtc" $e2e/browser -args -clients
}

# steps_of PART... prints the names for which results are recorded.
steps_of() {
	local part
	for part; do
		if [ -v "steps[$part]" ]; then printf -- "$part-%s\n" ${steps[$part]}; else echo "$part"; fi
	done
}

parts=$(compgen -A function part_ | sed 's/^part_//')
known=$(steps_of $parts)
for part in $(steps_of "$@"); do
	grep -qxF -- "$part" <<<"$known" || { echo "unknown part \"$part\"; the parts are:" $known >&2; exit 2; }
done
since=$(git rev-parse --verify "${SINCE:-HEAD}^{commit}") || exit 2
mkdir -p $logs
touch $logs/results

# tested prints the commit for which a result counts, or a dash.
tested() {
	if [ -z "$(git status --porcelain)${RUN:-}${SEEDS:-}${SOAK:-}" ]; then git rev-parse --short HEAD; else echo -; fi
}

# has_passed PART prints the last result of the part if that still counts.
has_passed() {
	local line result commit
	line=$(awk -v part="$1" '$2 == part { last = $0 } END { print last }' $logs/results)
	read -r result _ commit _ <<<"$line"
	[ "$result" = ok ] && [ "$commit" != - ] && [ "$(tested)" != - ] || return
	git merge-base --is-ancestor "$since" "$commit" && git merge-base --is-ancestor "$commit" HEAD && echo "$line"
}

status=0
for part in $(steps_of ${@:-$parts}); do
	[ $# = 0 ] && has_passed "$part" && continue
	log=$logs/$part.log commit=$(tested) result=ok detail= SECONDS=0
	(set -e; "part_${part%-*}" "${part#*-}") >"$log" 2>&1 </dev/null
	if [ $? != 0 ] || grep -q -- '--- SKIP' "$log"; then
		result=FAIL status=1 detail="  $log $(grep -m 1 -Eo -- '(FAIL|SKIP): \S+' "$log")"
	elif grep -q -- "^$not_run" "$log"; then
		result=- detail="  not run:$(sed -n "s/^$not_run//p" "$log")"
	fi
	printf '%-5s %-12s %-8s %5d s%s\n' $result "$part" "$commit" $SECONDS "$detail" | tee -a $logs/results
done
exit $status
