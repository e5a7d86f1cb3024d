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

// soakFor is what make soak sets.
var soakDuration = flag.Duration("soak", 0, "TestSoak: for `how long` viewers watch while all kinds of things happen; 0 skips it")

// TestSoak: viewers of all kinds watch, load and record while origins die, content is purged and
// configuration changes, again and again. It costs the edges nothing that they do not give back.
func TestSoak(t *testing.T) {
	if *soakDuration <= 0 {
		t.Skip("only with -soak")
	}
	harness.NeedPlayer(t, "ffmpeg")
	end := time.Now().Add(*soakDuration)
	list := filepath.Join(t.TempDir(), "deny")
	writeDenyList(t, list, 0)
	r := newTestbed(t, viewerMix{splitTCP: 6, splitUDP: 3, relayTCP: 3, relayUDP: 3, vod: 4, downloads: 6, hls: 4, from: 2, size: 1 << 20},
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

// denies writes a list of addresses that may not come in: another one each time, and nobody's.
func writeDenyList(t testing.TB, name string, n int) {
	t.Helper()
	proxytest.Must(t, os.WriteFile(name, fmt.Appendf(nil, "192.0.2.%d\n", n%256), 0o600))
}

// purge has the caching edge forget what is below a prefix.
func (r *testbed) purge(prefix string) {
	r.T.Helper()
	if out, err := exec.Command("ip", "netns", "exec", r.split.Namespace, harness.Binary(r.T), "purge", "-prefix", prefix).CombinedOutput(); err != nil {
		r.T.Errorf("weir purge: %v: %s", err, out)
	}
}

// A holding is something that a process may take and not give back.
type resource struct {
	name      string
	metric    string
	unit      float64
	tolerance float64 // by how much it may differ from time to time, besides a quarter
}

var resources = []resource{
	{"heap, MiB", "go_memstats_heap_alloc_bytes", 1 << 20, 8},
	{"resident, MiB", "process_resident_memory_bytes", 1 << 20, 64}, // the cache may fill up
	{"goroutines", "go_goroutines", 1, 30},
	{"descriptors", "process_open_fds", 1, 30},
}

// A soaking is what edges hold after each round, and what their viewers complained of.
type soakStats struct {
	edges   []*harness.Host
	samples map[string][]float64 // by edge and holding
	rounds  int
	errors  map[string][]string // by kind of viewer
}

func newSoakStats(edges ...*harness.Host) *soakStats {
	return &soakStats{edges: edges, samples: map[string][]float64{}, errors: map[string][]string{}}
}

// note adds a round, in which viewers noticed that.
func (s *soakStats) addRound(impacts map[string]*viewerImpact) {
	s.rounds++
	for kind, f := range impacts {
		s.errors[kind] = append(s.errors[kind], f.problems...)
	}
	for _, e := range s.edges {
		e.Get("http://127.0.0.1:9090/debug/pprof/heap?gc=1") //nolint:errcheck // it collects garbage, and is asked for what is left next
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

// metricOf is the value of a metric without labels, 0 if there is none.
func metricValue(text, name string) (v float64) {
	for line := range strings.Lines(text) {
		if value, ok := strings.CutPrefix(line, name+" "); ok {
			fmt.Sscan(value, &v) //nolint:errcheck // it is a number
		}
	}
	return v
}

// grown reports whether there is more at the end: the median of the last third of the rounds
// counts, against that of the first.
func hasGrown(all []float64, room float64) (first, last float64, more bool) {
	third := max(1, len(all)/3)
	first, last = harness.Median(all[:third]), harness.Median(all[len(all)-third:])
	return first, last, last > first*1.25+room
}

// judge prints a table, and fails the test if anything in it has grown.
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
	fmt.Println(b.String()) // also where nothing is wrong
}

func TestHasGrown(t *testing.T) {
	f := func(want bool, all ...float64) {
		t.Helper()
		if _, _, got := hasGrown(all, 30); got != want {
			t.Errorf("%v has grown: %v", all, got)
		}
	}
	f(false, 100)
	f(false, 100, 90, 120, 500, 130, 110)
	f(true, 100, 100, 130, 140, 160, 170)
	f(true, 10, 60)
}
