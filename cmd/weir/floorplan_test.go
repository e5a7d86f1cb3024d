package main

import (
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// layers lists the folders, lowest first. A package is in the longest folder that contains it, and never imports from
// a later one.
var layers = strings.Fields(`
	proxy/sys proxy/format proxy/config proxy/policy proxy
	proxy/monitor proxy/protocol proxy/traffic proxy/server
	splitter/internal/media splitter/internal/format splitter/internal/transport splitter/internal/page
	splitter/internal/live splitter/internal/output splitter/internal/input splitter/internal/vod
	splitter/internal/timeshift splitter/internal/web splitter/internal/protocol splitter
	cache passthrough admission
	cmd/weir/internal/cli cmd/weir/internal/node cmd/weir/internal/command cmd/weir deploy`)

// The folders that one of these patterns matches do not import each other.
var separate = []*regexp.Regexp{
	regexp.MustCompile(`^(proxy/server|splitter|cache|passthrough|admission)`),
	regexp.MustCompile(`^splitter/internal/protocol/\w+`),
}

// testSupport may import anything, and only tests may import it.
var testSupport = regexp.MustCompile(`^testing$|/(proxytest|splittertest|livetest|framestest|muxtest|harness|e2e)\b`)

func TestFloorPlan(t *testing.T) {
	t.Parallel()
	out, err := exec.Command("go", "list", "-f", `{{.ImportPath}} {{join .Imports " "}}`, "weir/...").Output()
	if n := strings.Count(string(out), "\n"); err != nil || n < 10 {
		t.Fatalf("go list printed %d packages: %v", n, err)
	}
	for line := range strings.Lines(string(out)) {
		paths := strings.Fields(line)
		for _, imported := range paths[1:] {
			if !mayImport(paths[0], imported) {
				t.Errorf("%s must not import %s", paths[0], imported)
			}
		}
	}
}

func mayImport(from, to string) bool {
	from = strings.TrimPrefix(from, "weir/")
	to, isOurs := strings.CutPrefix(to, "weir/")
	if isTest := testSupport.MatchString(from); isTest || testSupport.MatchString(to) {
		return isTest
	}
	crosses := func(p *regexp.Regexp) bool {
		a, b := p.FindString(from), p.FindString(to)
		return a != "" && b != "" && a != b
	}
	return !isOurs || layerOf(to) <= layerOf(from) && !slices.ContainsFunc(separate, crosses)
}

// layerOf returns the index of a package's layer, or -1.
func layerOf(pkg string) int {
	for pkg != "" && !slices.Contains(layers, pkg) {
		pkg = pkg[:max(strings.LastIndex(pkg, "/"), 0)]
	}
	return slices.Index(layers, pkg)
}
