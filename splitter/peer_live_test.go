package splitter_test

import (
	"context"
	"errors"
	"net"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"weir/proxy"
	"weir/proxy/origintest"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
	"weir/proxy/rtspclient"
	"weir/splitter"
)

// via is an upstream that asks another edge, until that one has failed.
type via struct {
	proxy.Upstream
	to     string // host:port
	failed atomic.Int64
}

func (v *via) DialRTSP(ctx context.Context, w proxy.DialRequest) (*proxy.Link, error) {
	if w.Direct || w.Origin != "" || v.failed.Load() > 0 {
		return v.Upstream.DialRTSP(ctx, w)
	}
	c, err := (&net.Dialer{}).DialContext(ctx, "tcp", v.to)
	if err != nil {
		return nil, err
	}
	return &proxy.Link{Conn: c, URL: &url.URL{Scheme: "rtsp", Host: v.to, Path: w.Path}, Origin: "edge a", Mark: edgetest.PeerToken,
		Fail: v.fail}, nil
}

// fail counts what another edge did wrong. That it has too little of the machine, or that the
// one who asks it gives up, is none of that.
func (v *via) fail(err error) {
	if !errors.Is(err, context.DeadlineExceeded) && !errors.Is(err, context.Canceled) {
		v.failed.Add(1)
	}
}

// elsewhere is a cluster in which another edge owns everything.
type elsewhere struct{ proxy.Peers }

func (elsewhere) Owner(string) (string, bool) { return "a", false }

// newPeer runs an edge that others may ask.
func newPeer(t testing.TB, o splitter.Options, up proxy.Upstream, peers proxy.Peers) *edge {
	t.Helper()
	e := idleEdge(t, o, proxy.Env{Next: proxy.Refuse, Upstream: up, Gate: proxy.Open, Peers: peers})
	unhurried(e.Splitter, o)
	e.stopSplitter = proxytest.Background(t, e.Splitter.Run)
	f, stop := edgetest.PeerFront(t, e.Splitter)
	e.url, e.web, e.stopFront = "rtsp://"+f.RTSPAddr().String(), f.HTTPAddr().String(), stop
	return e
}

// host is where the edge is, as host:port.
func (e *edge) host() string { return strings.TrimPrefix(e.url, "rtsp://") }

// A camera that dies behind another edge says nothing of that edge, which goes on to be
// asked for others.
func TestDeadCameraBehindAnEdge(t *testing.T) {
	t.Parallel()
	proxytest.Tries(t, 3, deadCameraBehindAnEdge) // a feed has a second to say goodbye
}

func deadCameraBehindAnEdge(t testing.TB) {
	or := edgetest.Origin(t, origintest.Options{})
	o := edgeOptions()
	o.Wait = 500 * time.Millisecond
	a := newPeer(t, o, balancer(t, or.URL()), proxy.Alone)
	more(t, 0, 1, edgetest.Watch(t, a.url+clock, "tcp")) // it has the feed, and tells of it at once
	v := &via{Upstream: balancer(t, or.URL()), to: a.host()}
	b := newPeer(t, o, v, elsewhere{proxy.Alone})
	w := edgetest.Watch(t, b.url+clock, "tcp")
	more(t, 0, 20, w)
	or.Die()
	proxytest.WaitFor(t, "the viewer's end", func() bool { return w.Err() != nil })
	if n := v.failed.Load(); n != 0 {
		t.Errorf("the edge was said to have failed %d times", n)
	}
}

// Two edges lose the one that both pull from: who is back at the origin serves the other one,
// which does not go there by itself. That it waits for news is TestForEdge's.
func TestPeerThatHasLostItsSource(t *testing.T) {
	t.Parallel()
	dies, or := edgetest.Origin(t, origintest.Options{}), edgetest.Origin(t, origintest.Options{}) // the first plays an edge
	u, err := url.Parse(dies.URL())
	if err != nil {
		t.Fatal(err)
	}
	b := newPeer(t, edgeOptions(), &via{Upstream: balancer(t, or.URL()), to: u.Host}, elsewhere{proxy.Alone})
	more(t, 0, 20, edgetest.Watch(t, b.url+clock, "tcp"))
	dies.Die()
	proxytest.WaitFor(t, "a pull from the origin", func() bool { f := b.feed(clock); return f.Pulls == 2 && f.State == "up" })
	proxytest.Dial(t, b.url+clock).Request(200, "DESCRIBE", "", "Weir-Peer", edgetest.PeerToken)
	if n := or.Counts().Pulls; n != 1 {
		t.Errorf("%d pulls, want 1", n)
	}
}

// An edge that itself waits for another says so at once: that one may be the one that asks.
func TestPeerThatWaitsIsNotWaitedFor(t *testing.T) {
	t.Parallel()
	mute, err := net.Listen("tcp", "127.0.0.1:0") // takes connections and never answers
	if err != nil {
		t.Fatal(err)
	}
	defer mute.Close()
	or := edgetest.Origin(t, origintest.Options{})
	b := newPeer(t, edgeOptions(), &via{Upstream: balancer(t, or.URL()), to: mute.Addr().String()}, elsewhere{proxy.Alone})
	waiting := make(chan error, 1)
	go func() {
		w, err := edgetest.Open(rtspclient.Options{URL: b.url + clock})
		if err == nil {
			w.Leave()
		}
		waiting <- err
	}()
	c, err := mute.Accept() // b waits for a now
	if err != nil {
		t.Fatal(err)
	}
	asks, err := net.Dial("tcp", b.host())
	if err != nil {
		t.Fatal(err)
	}
	defer asks.Close()
	asks.SetDeadline(time.Now().Add(proxytest.Timeout))                                                                       //nolint:errcheck // a read says it
	asks.Write([]byte("DESCRIBE " + b.url + clock + " RTSP/1.0\r\nCSeq: 1\r\nWeir-Peer: " + edgetest.PeerToken + "\r\n\r\n")) //nolint:errcheck
	got := make([]byte, 100)
	n, err := asks.Read(got)
	if !strings.HasPrefix(string(got[:n]), "RTSP/1.0 503 Second Hand\r\n") {
		t.Errorf("%q, %v", got[:n], err)
	}
	c.Close() // then b asks the origin
	if err := <-waiting; err != nil {
		t.Error(err)
	}
}
