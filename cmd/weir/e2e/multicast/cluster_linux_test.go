//go:build e2e

package multicast

import (
	"testing"
	"time"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
)

// When two edges have viewers of the same multicast group or the same push target, only one of them sends. When it is
// killed, the other takes over and receivers continue.
func TestOneSenderPerGroup(t *testing.T) {
	t.Parallel() // mostly idle
	harness.NeedPlayer(t, "ffmpeg")
	l := harness.NewLAN(t, "origin", "edge1", "edge2", "first", "second", "tv")
	l.EnableMulticast()
	l.Hosts["origin"].StartOrigin()
	edges := []*harness.Host{l.Hosts["edge1"], l.Hosts["edge2"]}
	processes := map[*harness.Host]*proxytest.Process{}
	for _, e := range edges {
		processes[e] = e.StartEdge(edges[0], "-origin", "rtsp://"+l.Hosts["origin"].Addr, "-splitter.multicast",
			"239.20.0.0/16", "-push", "/live/clock=udp://239.30.1.1:5004")
	}
	for _, e := range edges {
		e.WaitForNodes("edge1:alive edge2:alive")
	}
	a, group := joinMulticast(l.Hosts["first"], edges[0], "/live/clock")
	if !a.receive() {
		t.Fatal("no packet received")
	}
	b, again := joinMulticast(l.Hosts["second"], edges[1], "/live/clock")
	if group != again {
		t.Errorf("two edges have groups %s and %s for a stream", group, again)
	}
	// If gossip is late, both edges send for a moment.
	proxytest.WaitFor(t, "one edge alone sending the group", func() bool { return b.countSenders(t) == 1 })
	tv := make(chan struct{}, 1)
	done := make(chan error, 1)
	go func() { done <- decodeWithFFmpeg(l.Hosts["tv"], "udp://239.30.1.1:5004", tv) }()
	defer func() { proxytest.Must(t, <-done) }()
	<-tv
	sender, left := edges[0], b
	if b.from == edges[1].Addr {
		sender, left = edges[1], a
	}
	left.countSenders(t) // drains the socket's backlog
	died := time.Now()
	processes[sender].Kill()
	last := *left
	for last.from == sender.Addr && left.from == last.from {
		last = *left
		if !left.receive() {
			t.Fatal("no other edge sends")
		}
	}
	lost, gap := int16(left.seq-last.seq), time.Duration(int32(left.timestamp-last.timestamp))*time.Second/90000
	t.Logf("the other edge took over after %v, %d packets and %v of media later",
		time.Since(died).Round(time.Millisecond), lost, gap)
	if left.ssrc != last.ssrc || lost <= 0 || lost > 2000 || gap <= 0 || gap > proxytest.Timeout {
		t.Errorf("discontinuity at the takeover: SSRC %08x, then %08x", last.ssrc, left.ssrc)
	}
}

// countSenders returns the number of source addresses that send to the group within 1.5 s.
func (v *multicastViewer) countSenders(t testing.TB) int {
	t.Helper()
	from := map[string]bool{}
	for began := time.Now(); time.Since(began) < 1500*time.Millisecond; {
		if !v.receive() {
			t.Fatal("no packet received")
		}
		if time.Since(began) > 500*time.Millisecond { // earlier packets may be backlog
			from[v.from] = true
		}
	}
	return len(from)
}
