package main

import (
	"os/exec"
	"slices"
	"strings"
	"testing"
)

// Groups of packages for floorPlan. Each is a list of patterns, relative to the module and separated by spaces.
// "a/..." matches a and every package below it, "a/*" only those below it.
const (
	system = " proxy/sys/tcp proxy/sys/udp proxy/sys/inherit proxy/cgroup proxy/sys/moment proxy/sys/textfile proxy/filelock " +
		"proxy/diskspace proxy/prefetch proxy/sys/poison proxy/sys/host proxy/durable proxy/localfile "
	formats = " proxy/format/wire proxy/format/sdp proxy/format/rtp proxy/format/playlist proxy/format/auth proxy/policy/login proxy/format/dtlssrtp proxy/config/pathrule " +
		"proxy/format/pathtoken " +
		"proxy/format/cachecontrol proxy/policy/search proxy/format/manifesturi proxy/sys/egress proxy/optional proxy/internal/simulated " +
		"proxy/sys/hashlru proxy/policy/verdict proxy/policy/renumber "
	state = " proxy/config/source proxy/config/m3u proxy/monitor/stream proxy/monitor/event proxy/monitor/alert proxy/format/problem proxy/monitor/webui " +
		"proxy/declaration proxy/monitor/outcome proxy/traffic/roster proxy/internal/readiness "
	contract  = " proxy " + state
	endpoints = " proxy/protocol/rtsp proxy/protocol/rtspclient proxy/viewer proxy/protocol/forward proxy/traffic/httprule proxy/protocol/s3 proxy/traffic/manifest " +
		"proxy/protocol/icecast proxy/traffic/uplink proxy/traffic/builtin "
	services  = " proxy/server/front proxy/server/admin proxy/server/cluster proxy/monitor/access proxy/server/origintest "
	modeTrees = " splitter/... cache/... passthrough/... admission/... "

	// The layers of the splitter.
	media = " splitter/internal/media/flow splitter/internal/media/frames splitter/chain splitter/internal/format/mp4 splitter/internal/format/mpegts splitter/internal/format/radio splitter/internal/format/hls " +
		"splitter/internal/format/hls/dash splitter/internal/transport/multicast splitter/still splitter/page splitter/internal/page " +
		"splitter/internal/format/* splitter/internal/media/loadcache splitter/internal/media/ffmpeg "
	core   = " splitter/internal/live splitter/internal/output/derive splitter/internal/output/segmentaudio "
	shared = " splitter/internal/web splitter/internal/input/fetch splitter/internal/output/remux splitter/internal/transport/netio " +
		"splitter/internal/output/election splitter/internal/output/push splitter/internal/input/publish splitter/internal/vod/... " +
		"splitter/internal/transport/srtconn splitter/internal/output/diagnose splitter/internal/output/ladder splitter/internal/timeshift/... "

	// base is what every service and mode may import.
	base = system + formats + contract + endpoints
	// testSupport may import anything, package testing included. Only tests may import it.
	testSupport = " splitter/internal/live/livetest proxy/proxytest/... cmd/weir/internal/harness cmd/weir/e2e/* "
)

// A layer is a set of packages and the packages of this module that they may import.
type layer struct{ packages, mayImport string }

// floorPlan lists the layers of ARCHITECTURE.md. The first row that matches a package applies.
var floorPlan = []layer{
	{"proxy/format/wire", ""},
	{system + formats, system + formats},
	{"proxy", system + formats},
	{state, system + formats + contract},
	{"proxy/viewer", system + formats + contract + "proxy/protocol/rtspclient"},
	{"proxy/traffic/httprule proxy/traffic/manifest", system + formats + contract + "proxy/protocol/forward"},
	{"proxy/traffic/uplink", system + formats + contract + "proxy/traffic/manifest"},
	{"proxy/traffic/builtin", system + formats + contract + "proxy/traffic/uplink"},
	{endpoints, system + formats + contract},
	{"proxy/server/front/internal/h2", system}, // it knows no caches and no viewers
	{"proxy/server/front", base + "proxy/server/front/internal/h2"},
	{services, base},

	{"splitter/internal/media/codec", system + formats},
	{media, system + formats + contract + media}, // formats know no feeds and no viewers
	{core, base + media + core},
	{"splitter/internal/transport/netio splitter/internal/transport/srtconn", base + media},
	{"splitter/internal/vod/...", base + media + core + "splitter/internal/vod/*"},
	{"splitter/internal/output/push", base + core + "splitter/internal/output/election"},
	{"splitter/internal/input/publish", // a forwarded publisher is a push
		base + media + core + "splitter/internal/output/remux splitter/internal/output/push"},
	{"splitter/internal/output/ladder", base + media + core + "splitter/internal/output/remux"},
	{"splitter/internal/web",
		base + media + core + "splitter/internal/output/diagnose splitter/internal/output/ladder splitter/internal/timeshift"},
	{"splitter/internal/timeshift/...",
		base + media + core + "splitter/internal/timeshift/... splitter/internal/vod/*"},
	{shared, base + media + core + "splitter/internal/output/diagnose"},
	{"splitter/internal/protocol/*", base + media + core + shared}, // protocols do not import each other
	{"splitter/internal/protocol", base + media + core + shared + "splitter/internal/protocol/*"},
	{"splitter/internal/input/pull", base + media + core},
	{"splitter", base + media + core + shared + "splitter/internal/protocol/... splitter/internal/input/pull"},
	{"splitter/sources splitter/title splitter/film/... splitter/reel splitter/tape splitter/fmp4 splitter/station",
		base + "splitter/*"}, // deprecated forwarders
	{"cache/...", base + "cache/*"},
	{"passthrough/...", base + "passthrough/*"},
	{"admission/...", base + "admission/*"},

	{"cmd/weir/answer cmd/weir/internal/cli cmd/weir/internal/command/load/rtcclient", base},
	{"cmd/weir/internal/command/load", base + "cmd/weir/answer cmd/weir/internal/command/load/rtcclient"},
	{"cmd/weir/internal/node/service", base + services + "cmd/weir/internal/cli"},
	{"cmd/weir/weircmd", "proxy cmd/weir/internal/command/cmdline"},
	{"cmd/weir/...", base + services + modeTrees + "cmd/weir/*"},
	{"deploy/... proxy/proxytest/searchtest proxy/traffic/httprule/bench", ""}, // only tests
}

// TestFloorPlan checks the imports of every package against floorPlan.
func TestFloorPlan(t *testing.T) {
	t.Parallel()
	out, err := exec.Command("go", "list", "-f", `{{.ImportPath}} {{join .Imports " "}}`, "weir/...").Output()
	if err != nil {
		t.Fatal(err)
	}
	if n := strings.Count(string(out), "\n"); n < 10 {
		t.Errorf("go list printed only %d packages", n)
	}
	for line := range strings.Lines(string(out)) {
		fields := strings.Fields(line)
		pkg, imports := strings.TrimPrefix(fields[0], "weir/"), fields[1:]
		if matchesAny(testSupport, pkg) {
			continue
		}
		row := slices.IndexFunc(floorPlan, func(l layer) bool { return matchesAny(l.packages, pkg) })
		if row < 0 {
			t.Errorf("%s is in no layer of floorPlan", pkg)
			continue
		}
		for _, path := range imports {
			imported, isOurs := strings.CutPrefix(path, "weir/")
			switch {
			case path == "testing" || isOurs && matchesAny(testSupport, imported):
				t.Errorf("%s imports %s, which is for tests only", pkg, path)
			case isOurs && !matchesAny(floorPlan[row].mayImport, imported):
				t.Errorf("%s must not import %s", pkg, imported)
			}
		}
	}
}

// matchesAny reports whether one of the patterns matches pkg.
func matchesAny(patterns, pkg string) bool {
	return slices.ContainsFunc(strings.Fields(patterns), func(pattern string) bool {
		if root, ok := strings.CutSuffix(pattern, "/..."); ok {
			return pkg == root || strings.HasPrefix(pkg, root+"/")
		}
		if root, ok := strings.CutSuffix(pattern, "*"); ok {
			return strings.HasPrefix(pkg, root)
		}
		return pkg == pattern
	})
}
