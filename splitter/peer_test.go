package splitter_test

import (
	"net"
	"net/url"
	"strings"
	"testing"
	"time"

	"weir/proxy"
	"weir/proxy/protocol/rtspclient"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
	"weir/proxy/server/origintest"
)

// An edge that has failed over from a dead peer to the origin serves other edges from that pull.
// live.TestPeerRequestWaitsForFailover covers a request that arrives during the failover.
func TestEdgeServesPeersAfterFailover(t *testing.T) {
	t.Parallel()
	// the first stands in for a peer
	peer, origin := edgetest.Origin(t, origintest.Options{}), edgetest.Origin(t, origintest.Options{})
	u, err := url.Parse(peer.URL())
	if err != nil {
		t.Fatal(err)
	}
	b := startPeer(t, edgeOptions(), &peerUpstream{Upstream: newBalancer(t, origin.URL()), addr: u.Host},
		remoteOwner{proxy.Alone})
	waitPackets(t, 0, 20, edgetest.Watch(t, b.url+clockPath, "tcp"))
	peer.Die()
	proxytest.WaitFor(t, "a pull from the origin", func() bool {
		f := b.feedStatus(clockPath)
		return f.Pulls == 2 && f.State == "up"
	})
	proxytest.Dial(t, b.url+clockPath).Request(200, "DESCRIBE", "", "Weir-Peer", edgetest.PeerToken)
	if n := origin.Counts().Pulls; n != 1 {
		t.Errorf("%d pulls, want 1", n)
	}
}

// An edge that is waiting for a peer refuses other peers at once, since two edges could otherwise wait for each other.
func TestPeerChainIsRefusedAtOnce(t *testing.T) {
	t.Parallel()
	silentServer, err := net.Listen("tcp", "127.0.0.1:0") // accepts, but never responds
	if err != nil {
		t.Fatal(err)
	}
	defer silentServer.Close()
	origin := edgetest.Origin(t, origintest.Options{})
	b := startPeer(t, edgeOptions(), &peerUpstream{Upstream: newBalancer(t, origin.URL()),
		addr: silentServer.Addr().String()}, remoteOwner{proxy.Alone})
	waiting := make(chan error, 1)
	go func() {
		w, err := edgetest.Open(rtspclient.Options{URL: b.url + clockPath})
		if err == nil {
			w.Leave()
		}
		waiting <- err
	}()
	c, err := silentServer.Accept() // b is now waiting for its peer
	if err != nil {
		t.Fatal(err)
	}
	conn, err := net.Dial("tcp", b.rtspAddr())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(
		proxytest.Timeout)) //nolint:errcheck // the read reports it
	conn.Write([]byte("DESCRIBE " + b.url + clockPath + " RTSP/1.0\r\nCSeq: 1\r\nWeir-Peer: " + edgetest.PeerToken +
		"\r\n\r\n")) //nolint:errcheck
	got := make([]byte, 100)
	n, err := conn.Read(got)
	if !strings.HasPrefix(string(got[:n]), "RTSP/1.0 503 Peer Pulls From Peer\r\n") {
		t.Errorf("%q, %v", got[:n], err)
	}
	c.Close() // b falls back to the origin
	if err := <-waiting; err != nil {
		t.Error(err)
	}
}
