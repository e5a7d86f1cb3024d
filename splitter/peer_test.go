package splitter_test

import (
	"net"
	"net/url"
	"strings"
	"testing"
	"time"

	"weir/proxy"
	"weir/proxy/origintest"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
	"weir/proxy/rtspclient"
)

// A camera that dies behind another edge says nothing of that edge, which goes on to be
// asked for others.
func TestDeadSourceIsNotBlamedOnPeer(t *testing.T) {
	t.Parallel()
	origin := edgetest.Origin(t, origintest.Options{})
	o := edgeOptions()
	o.Wait = 500 * time.Millisecond
	a := startPeer(t, o, newBalancer(t, origin.URL()), proxy.Alone)
	waitPackets(t, 0, 1, edgetest.Watch(t, a.url+clockPath, "tcp")) // it has the feed, and tells of it at once
	v := &peerUpstream{Upstream: newBalancer(t, origin.URL()), addr: a.rtspAddr()}
	b := startPeer(t, o, v, remoteOwner{proxy.Alone})
	w := edgetest.Watch(t, b.url+clockPath, "tcp")
	waitPackets(t, 0, 20, w)
	origin.Die()
	proxytest.WaitFor(t, "the viewer's end", func() bool { return w.Err() != nil })
	if n := v.failures.Load(); n != 0 {
		t.Errorf("the edge was said to have failed %d times", n)
	}
}

// Two edges lose the one that both pull from: who is back at the origin serves the other one,
// which does not go there by itself. That it waits for news is TestForEdge's.
func TestEdgeServesPeersAfterFailover(t *testing.T) {
	t.Parallel()
	dies, origin := edgetest.Origin(t, origintest.Options{}), edgetest.Origin(t, origintest.Options{}) // the first plays an edge
	u, err := url.Parse(dies.URL())
	if err != nil {
		t.Fatal(err)
	}
	b := startPeer(t, edgeOptions(), &peerUpstream{Upstream: newBalancer(t, origin.URL()), addr: u.Host}, remoteOwner{proxy.Alone})
	waitPackets(t, 0, 20, edgetest.Watch(t, b.url+clockPath, "tcp"))
	dies.Die()
	proxytest.WaitFor(t, "a pull from the origin", func() bool { f := b.feedStatus(clockPath); return f.Pulls == 2 && f.State == "up" })
	proxytest.Dial(t, b.url+clockPath).Request(200, "DESCRIBE", "", "Weir-Peer", edgetest.PeerToken)
	if n := origin.Counts().Pulls; n != 1 {
		t.Errorf("%d pulls, want 1", n)
	}
}

// An edge that itself waits for another says so at once: that one may be the one that asks.
func TestPeerChainIsRefusedAtOnce(t *testing.T) {
	t.Parallel()
	silentServer, err := net.Listen("tcp", "127.0.0.1:0") // takes connections and never answers
	if err != nil {
		t.Fatal(err)
	}
	defer silentServer.Close()
	origin := edgetest.Origin(t, origintest.Options{})
	b := startPeer(t, edgeOptions(), &peerUpstream{Upstream: newBalancer(t, origin.URL()), addr: silentServer.Addr().String()}, remoteOwner{proxy.Alone})
	waiting := make(chan error, 1)
	go func() {
		w, err := edgetest.Open(rtspclient.Options{URL: b.url + clockPath})
		if err == nil {
			w.Leave()
		}
		waiting <- err
	}()
	c, err := silentServer.Accept() // b waits for a now
	if err != nil {
		t.Fatal(err)
	}
	asks, err := net.Dial("tcp", b.rtspAddr())
	if err != nil {
		t.Fatal(err)
	}
	defer asks.Close()
	asks.SetDeadline(time.Now().Add(proxytest.Timeout))                                                                           //nolint:errcheck // a read says it
	asks.Write([]byte("DESCRIBE " + b.url + clockPath + " RTSP/1.0\r\nCSeq: 1\r\nWeir-Peer: " + edgetest.PeerToken + "\r\n\r\n")) //nolint:errcheck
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
