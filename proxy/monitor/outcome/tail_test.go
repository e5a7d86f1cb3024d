package outcome

import (
	"bytes"
	"fmt"
	"net/netip"
	"testing"

	"weir/proxy"
	"weir/proxy/proxytest"
)

func countLines(b []byte) int { return bytes.Count(b, []byte("\n")) }

func TestTailStartsWithLatestFailures(t *testing.T) {
	r := newRecorder()
	for i := range 2 * keptFailures {
		r.Add(response(fmt.Sprintf("/live/%d.ts", i), 502))
	}
	for range 1000 {
		r.Add(refusal("/wp-admin", 2, proxy.NotFound, nil))
		serve(r, "/live/1.ts", 1)
	}
	f := func(filter Filter, want int) {
		t.Helper()
		latest, follower, err := r.Follow(filter)
		proxytest.Must(t, err)
		follower.Close()
		if got := countLines(latest); got != want {
			t.Errorf("%+v: %d lines, want %d", filter, got, want)
		}
	}
	f(Filter{}, keptFailures+keptRejections)
	f(Filter{Results: []Result{Failed, Limited}}, keptFailures)
	f(Filter{Path: "/live/199"}, 1)
	f(Filter{Path: "/live/99"}, 0)
	f(Filter{Client: netip.PrefixFrom(proxytest.Addr(2).Addr(), 32)}, keptRejections)
	f(Filter{Origin: "o"}, keptFailures)
	f(Filter{Origin: "o:8"}, 0)
}

func TestSlowFollowerLosesLines(t *testing.T) {
	r := newRecorder()
	_, slow, _ := r.Follow(Filter{})
	_, narrow, _ := r.Follow(Filter{Path: "/b"})
	const n = 20_000
	serve(r, "/a", n)
	serve(r, "/b", 1)
	lines := slow.Next(t.Context())
	report := fmt.Sprintf("{\"lost\":%d}\n", n+2-countLines(lines))
	if len(lines) > maxBacklog+usualLine || !bytes.HasSuffix(lines, []byte(report)) {
		t.Errorf("%d bytes end in %q, want %q", len(lines), lines[len(lines)-30:], report)
	}
	serve(r, "/a", 1)
	if a, b := slow.Next(t.Context()), narrow.Next(t.Context()); countLines(a) != 1 || countLines(b) != 1 {
		t.Errorf("then %q and %q, want one line each", a, b)
	}
	for i := 2; i <= maxFollowers; i++ {
		if _, _, err := r.Follow(Filter{}); (err != nil) != (i == maxFollowers) {
			t.Errorf("follower %d: %v", i+1, err)
		}
	}
}
