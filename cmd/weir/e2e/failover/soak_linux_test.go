//go:build e2e

package failover

import (
	"flag"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
)

// soakDuration is set by make soak.
var soakDuration = flag.Duration("soak", 0, "TestSoak: `duration` of the test; 0 skips it")

// Viewers of every kind play, download and record while origins fail, content is purged and the configuration changes,
// over and over. The edges must not leak memory, goroutines or file descriptors.
func TestSoak(t *testing.T) {
	if *soakDuration <= 0 {
		t.Skip("only with -soak")
	}
	harness.NeedPlayer(t, "ffmpeg")
	end := time.Now().Add(*soakDuration)
	list := filepath.Join(t.TempDir(), "deny")
	writeDenyList(t, list, 0)
	r := newTestbed(t, viewerMix{
		splitTCP: 6, splitUDP: 3, relayTCP: 3, relayUDP: 3, vod: 4, downloads: 6, hls: 4, from: 2, size: 1 << 20,
	},
		"-cache.memory", "64MiB", "-admission.deny", list)
	recordings := []*recording{r.record(r.split, "tcp", "mkv"), r.record(r.relay, "tcp", "mkv")}
	s := newSoakStats(r.split, r.relay)
	faults := []fault{crash, crash, freeze, crash, crash, linkDown}
	for n := 0; n < 3 || time.Now().Before(end); n++ {
		f := faults[n%len(faults)]
		with := f
		with.begin = func(r *testbed, i int) {
			f.begin(r, i)
			r.purge("/files/")
			writeDenyList(t, list, n)
		}
		s.addRound(r.injectFault(with, n%2))
	}
	s.check(t)
	for _, rec := range recordings {
		rec.check()
	}
}

// writeDenyList writes a deny list that differs for each n and matches no viewer.
func writeDenyList(t testing.TB, name string, n int) {
	t.Helper()
	proxytest.Must(t, os.WriteFile(name, fmt.Appendf(nil, "192.0.2.%d\n", n%256), 0o600))
}

// purge purges a prefix on the caching edge.
func (r *testbed) purge(prefix string) {
	r.T.Helper()
	if out, err := exec.Command("ip", "netns", "exec", r.split.Namespace, harness.Binary(r.T), "purge", "-prefix",
		prefix).CombinedOutput(); err != nil {
		r.T.Errorf("weir purge: %v: %s", err, out)
	}
}

// A resource is something that a process can leak, and the metric that measures it.
type resource struct {
	name      string
	metric    string
	unit      float64
	tolerance float64 // allowed growth, on top of 25%
}

var resources = []resource{
	{"heap, MiB", "go_memstats_heap_alloc_bytes", 1 << 20, 8},
	{"resident, MiB", "process_resident_memory_bytes", 1 << 20, 64}, // the cache may fill up
	{"goroutines", "go_goroutines", 1, 30},
	{"descriptors", "process_open_fds", 1, 30},
}

// soakStats holds the edges' resource usage after each round, and the viewers' errors.
type soakStats struct {
	edges   []*harness.Host
	samples map[string][]float64 // by edge and resource
	rounds  int
	errors  map[string][]string // by kind of viewer
}

func newSoakStats(edges ...*harness.Host) *soakStats {
	return &soakStats{edges: edges, samples: map[string][]float64{}, errors: map[string][]string{}}
}

// addRound records the viewers' errors of one round, and samples the edges' resources.
func (s *soakStats) addRound(impacts map[string]*viewerImpact) {
	s.rounds++
	for kind, f := range impacts {
		s.errors[kind] = append(s.errors[kind], f.problems...)
	}
	for _, e := range s.edges {
		e.Get("http://127.0.0.1:9090/debug/pprof/heap?gc=1") //nolint:errcheck // only forces a garbage collection
		_, text, err := e.Get("http://127.0.0.1:9090/metrics")
		if err != nil {
			s.errors[e.Name+" itself"] = append(s.errors[e.Name+" itself"], err.Error())
			continue
		}
		for _, h := range resources {
			key := e.Name + " " + h.name
			s.samples[key] = append(s.samples[key], metricValue(string(text), h.metric)/h.unit)
		}
	}
}

// metricValue returns the value of an unlabeled metric in text, or 0.
func metricValue(text, name string) (v float64) {
	for line := range strings.Lines(text) {
		if value, ok := strings.CutPrefix(line, name+" "); ok {
			fmt.Sscan(value, &v) //nolint:errcheck // always a plain number
		}
	}
	return v
}

// hasGrown compares the median of the last third of the samples with that of the first third.
func hasGrown(all []float64, room float64) (first, last float64, more bool) {
	third := max(1, len(all)/3)
	first, last = harness.Median(all[:third]), harness.Median(all[len(all)-third:])
	return first, last, last > first*1.25+room
}

// check prints a summary, and fails the test if a resource has grown or a viewer had an error.
func (s *soakStats) check(t testing.TB) {
	t.Helper()
	var b strings.Builder
	fmt.Fprintf(&b, "%d rounds\n  %-24s %10s %10s %10s\n", s.rounds, "", "first", "last", "most")
	for _, e := range s.edges {
		for _, h := range resources {
			all := s.samples[e.Name+" "+h.name]
			if len(all) == 0 {
				continue
			}
			first, last, more := hasGrown(all, h.tolerance)
			if more {
				t.Errorf("%s: %s from %.1f to %.1f", e.Name, h.name, first, last)
			}
			fmt.Fprintf(&b, "  %-24s %10.1f %10.1f %10.1f\n", e.Name+" "+h.name, first, last, slices.Max(all))
		}
	}
	for _, kind := range slices.Sorted(maps.Keys(s.errors)) {
		errs := s.errors[kind]
		fmt.Fprintf(&b, "  %-24s %10d\n", "errors, "+kind, len(errs))
		if len(errs) > 0 {
			t.Errorf("%s: %d errors, the first: %s", kind, len(errs), errs[0])
		}
	}
	fmt.Println(b.String()) // also when the test passes
}

func TestHasGrown(t *testing.T) {
	f := func(want bool, all ...float64) {
		t.Helper()
		if _, _, got := hasGrown(all, 30); got != want {
			t.Errorf("hasGrown(%v) = %v", all, got)
		}
	}
	f(false, 100)
	f(false, 100, 90, 120, 500, 130, 110)
	f(true, 100, 100, 130, 140, 160, 170)
	f(true, 10, 60)
}
