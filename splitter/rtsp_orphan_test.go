package splitter_test

import (
	"fmt"
	"net"
	"testing"
	"time"

	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
	"weir/proxy/server/origintest"
)

// A UDP session without a connection or RTCP times out, and other viewers are unaffected.
// TestOrphanLivesWhileClientReports in proxy/protocol/rtsp covers a session that sends RTCP.
func TestOrphanedSessionTimesOut(t *testing.T) {
	t.Parallel()
	origin := edgetest.Origin(t, origintest.Options{})
	e := startEdge(t, edgeOptions(), newBalancer(t, origin.URL()))
	healthy := edgetest.Watch(t, e.url+clockPath, "udp")
	e.SetOrphanTimeout(300 * time.Millisecond)
	rtcp, _ := orphanSession(t, e)
	defer rtcp.Close()
	proxytest.WaitFor(t, "one viewer is left", func() bool { return len(e.feedStatus(clockPath).Viewers) == 1 })
	waitPackets(t, 0, 10, healthy)
}

// A UDP session that the client continues on a second connection lasts while that is open, even without RTCP, and times
// out once it closes.
func TestSessionContinuesOnAnotherConnection(t *testing.T) {
	t.Parallel()
	origin := edgetest.Origin(t, origintest.Options{})
	e := startEdge(t, edgeOptions(), newBalancer(t, origin.URL()))
	e.SetOrphanTimeout(proxytest.Timeout)
	rtcp, id := orphanSession(t, e)
	defer rtcp.Close()
	c := dialRaw(t, e)
	keepAlive := func() int { return c.roundTrip("GET_PARAMETER", e.url+clockPath, "Session: "+id).Code }
	proxytest.WaitFor(t, "the first connection is closed", func() bool { return keepAlive() == 200 })
	e.SetOrphanTimeout(100 * time.Millisecond) // applies from the next request
	if code := keepAlive(); code != 200 {
		t.Errorf("keepalive on the second connection: status %d", code)
	}
	c.Conn.Close()
	proxytest.WaitFor(t, "the session ends", func() bool { return len(e.feedStatus(clockPath).Viewers) == 0 })
}

// orphanSession starts to play over UDP, and closes the connection without TEARDOWN. It returns the client's RTCP
// socket and the session ID.
func orphanSession(t testing.TB, e *edge) (rtcp *net.UDPConn, id string) {
	t.Helper()
	var pair [2]*net.UDPConn
	for pair[1] == nil {
		var err error
		if pair[0], err = net.ListenUDP("udp4", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)}); err != nil {
			t.Fatal(err)
		}
		port := pair[0].LocalAddr().(*net.UDPAddr).Port
		if port%2 == 0 {
			pair[1], _ = net.ListenUDP("udp4", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1), Port: port + 1})
		}
		pair[0].Close() // RTP is not needed
	}
	port := pair[1].LocalAddr().(*net.UDPAddr).Port - 1
	p := proxytest.Dial(t, e.url+clockPath)
	defer p.Conn.Close()
	p.Play(fmt.Sprintf("RTP/AVP;unicast;client_port=%d-%d", port, port+1))
	return pair[1], p.Session
}

// A receiver report restarts the timeout of a session without a connection. The test shows that by shortening the
// timeout from an hour to a millisecond, so that only the session that reports ends.
func TestRTCPResetsOrphanTimeout(t *testing.T) {
	t.Parallel()
	origin := edgetest.Origin(t, origintest.Options{})
	e := startEdge(t, edgeOptions(), newBalancer(t, origin.URL()))
	e.SetOrphanTimeout(time.Hour)
	silent, id := orphanSession(t, e)
	defer silent.Close()
	reporting, _ := orphanSession(t, e)
	defer reporting.Close()
	proxytest.WaitFor(t, "both connections are closed", func() bool { return e.Orphans() == 2 })
	reporting.SetReadDeadline(time.Now().Add(proxytest.Timeout)) //nolint:errcheck // the read reports it
	_, to, err := reporting.ReadFromUDP(make([]byte, 2048))      // a sender report reveals the edge's RTCP port
	if err != nil {
		t.Fatal(err)
	}
	e.SetOrphanTimeout(time.Millisecond)
	proxytest.WaitFor(t, "the receiver report takes effect", func() bool {
		reporting.WriteToUDP([]byte{0x80, 201, 0, 1, 0, 0, 0, 1}, to) //nolint:errcheck // it is repeated
		return len(e.feedStatus(clockPath).Viewers) == 1
	})
	if code := dialRaw(t, e).roundTrip("GET_PARAMETER", e.url+clockPath, "Session: "+id).Code; code != 200 {
		t.Errorf("the silent session with a timeout of one hour: status %d, want 200", code)
	}
}
