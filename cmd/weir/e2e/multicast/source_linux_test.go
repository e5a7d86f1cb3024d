//go:build e2e

package multicast

import (
	"context"
	"io"
	"net/http"
	"testing"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
)

// streamHTTP reads the first bytes of a progressive stream from host h, and keeps reading in the background until leave
// is called.
func streamHTTP(h *harness.Host, url string, some int64) (leave func()) {
	t := h.LAN.T
	t.Helper()
	ctx, leave := context.WithCancel(t.Context())
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	proxytest.Must(t, err)
	var res *http.Response
	proxytest.WaitFor(t, url+" to be a hit", func() bool { // the sender may have only just started
		res, err = (&http.Client{Transport: h.HTTP.Transport}).Do(req)
		proxytest.Must(t, err)
		if res.StatusCode != http.StatusOK {
			res.Body.Close()
		}
		return res.StatusCode == http.StatusOK
	})
	t.Cleanup(func() { res.Body.Close() })
	if _, err := io.CopyN(io.Discard, res.Body, some); err != nil {
		t.Fatalf("%s: %v", url, err)
	}
	go io.Copy(io.Discard, res.Body) //nolint:errcheck // ends with leave
	return leave
}

// Exactly one edge of a cluster joins a source-specific multicast group while any edge has a viewer, and leaves it
// afterwards.
func TestMulticastSourceIsJoinedOnce(t *testing.T) {
	t.Parallel() // mostly idle
	proxytest.Need(t, "ffmpeg", "ffmpeg")
	l := harness.NewLAN(t, "sender", "one", "two", "viewer")
	l.EnableMulticast()
	const group = "239.30.1.1"
	l.Hosts["sender"].StartEncoder("mpegts", "udp://"+group+":5004?pkt_size=1316")
	a, b, viewer := l.Hosts["one"], l.Hosts["two"], l.Hosts["viewer"]
	flags := []string{
		"-source", "/tv/one=udp://" + l.Hosts["sender"].Addr + "@" + group + ":5004", "-splitter.linger",
		"1s", "-udpxy", "239.30.0.0/16",
	}
	a.StartEdge(nil, flags...)
	b.StartEdge(a, flags...)
	b.WaitForNodes("one:alive two:alive")
	a.WaitForNodes("one:alive two:alive")
	if members := l.GroupMembers(group); members != "" {
		t.Errorf("%s joined the group without any viewer", members)
	}
	// If the owner cannot describe the source in time, the other edge bypasses it and both join.
	proxytest.WaitFor(t, "the sender sending", func() bool { return l.Hosts["sender"].SentBytes() > 100_000 })
	leave := []func(){
		streamHTTP(viewer, "http://"+a.Addr+":8080/tv/one.ts", 100_000),
		streamHTTP(viewer, "http://"+b.Addr+":8080/tv/one.ts", 100_000),
	}
	if members := l.GroupMembers(group); members != "one" && members != "two" {
		t.Errorf("%q have joined the group, want one edge", members)
	}
	for _, f := range leave {
		f()
	}
	proxytest.WaitFor(t, "the group is left", func() bool { return l.GroupMembers(group) == "" })

	// udpxy-style URLs name the group, which must be an allowed one.
	defer streamHTTP(viewer, "http://"+b.Addr+":8080/rtp/"+group+":5004", 100_000)()
	if members := l.GroupMembers(group); members != "one" && members != "two" {
		t.Errorf("%q joined the group in the viewer's URL, want one edge", members)
	}
	if code, _, err := viewer.Get("http://" + b.Addr + ":8080/udp/239.31.1.1:5004"); code < http.StatusBadRequest ||
		l.GroupMembers("239.31.1.1") != "" {
		t.Errorf("a group that is not allowed: %d, %v", code, err)
	}
}
