package multicast

import (
	"context"
	"io"
	"net/http"
	"testing"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
)

// watches has a host take some of an endless answer, and then go on with it until leave is called.
func watches(h *harness.Host, url string, some int64) (leave func()) {
	t := h.Lan.T
	t.Helper()
	ctx, leave := context.WithCancel(t.Context())
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	proxytest.Must(t, err)
	var res *http.Response
	proxytest.WaitFor(t, url+" is there", func() bool { // the sender may have just begun
		res, err = (&http.Client{Transport: h.Web.Transport}).Do(req)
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
	go io.Copy(io.Discard, res.Body) //nolint:errcheck // until it is left
	return leave
}

// TestGroupAsSource: a group is joined, for one sender, by one edge of a cluster while somebody watches on any, and left afterwards.
func TestGroupAsSource(t *testing.T) {
	t.Parallel() // it mostly waits
	proxytest.Need(t, "ffmpeg", "ffmpeg")
	l := harness.NewLAN(t, "sender", "one", "two", "viewer")
	l.Multicasts()
	const group = "239.30.1.1"
	l.Hosts["sender"].Sends("mpegts", "udp://"+group+":5004?pkt_size=1316")
	a, b, viewer := l.Hosts["one"], l.Hosts["two"], l.Hosts["viewer"]
	flags := []string{"-splitter.source", "/tv/one=udp://" + l.Hosts["sender"].Addr + "@" + group + ":5004", "-splitter.linger", "1s", "-splitter.groups", "239.30.0.0/16"}
	a.Edge(nil, flags...)
	b.Edge(a, flags...)
	b.Sees("one:alive two:alive")
	a.Sees("one:alive two:alive")
	if who := l.Members(group); who != "" {
		t.Errorf("%s joined the group though nobody watches", who)
	}
	// An edge that has nothing to tell of a source in time is passed by, and then both join.
	proxytest.WaitFor(t, "the sender sending", func() bool { return l.Hosts["sender"].Sent() > 100_000 })
	leave := []func(){watches(viewer, "http://"+a.Addr+":8080/tv/one.ts", 100_000), watches(viewer, "http://"+b.Addr+":8080/tv/one.ts", 100_000)}
	if who := l.Members(group); who != "one" && who != "two" {
		t.Errorf("%q have joined the group, want one edge", who)
	}
	for _, f := range leave {
		f()
	}
	proxytest.WaitFor(t, "the group is left", func() bool { return l.Members(group) == "" })

	// Players of udpxy's name the group, and get no other one than is allowed.
	defer watches(viewer, "http://"+b.Addr+":8080/rtp/"+group+":5004", 100_000)()
	if who := l.Members(group); who != "one" && who != "two" {
		t.Errorf("%q have joined the group that a viewer names, want one edge", who)
	}
	if code, _, err := viewer.Ask("http://" + b.Addr + ":8080/udp/239.31.1.1:5004"); code < http.StatusBadRequest || l.Members("239.31.1.1") != "" {
		t.Errorf("a group that is not allowed: %d, %v", code, err)
	}
}
