package splitter_test

import (
	"fmt"
	"net"
	"testing"
	"time"

	"weir/proxy/origintest"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
)

// A session over UDP is not sent to for long when its viewer has gone without a word, which
// harms nobody else. That it outlives its connection as long as he reports is
// TestOrphansWhoReport's, in made-up time.
func TestOrphanedSessionTimesOut(t *testing.T) {
	t.Parallel()
	origin := edgetest.Origin(t, origintest.Options{})
	e := startEdge(t, edgeOptions(), newBalancer(t, origin.URL()))
	stays := edgetest.Watch(t, e.url+clockPath, "udp")
	e.SetOrphanTimeout(300 * time.Millisecond)
	rtcp, _ := orphanSession(t, e)
	defer rtcp.Close()
	proxytest.WaitFor(t, "one viewer", func() bool { return len(e.feedStatus(clockPath).Viewers) == 1 })
	waitPackets(t, 0, 10, stays)
}

// A session over UDP whose viewer goes on over another connection lasts as long as that
// is open, though he reports nothing, and not for long when that has gone, too.
func TestSessionContinuesOnAnotherConnection(t *testing.T) {
	t.Parallel()
	origin := edgetest.Origin(t, origintest.Options{})
	e := startEdge(t, edgeOptions(), newBalancer(t, origin.URL()))
	e.SetOrphanTimeout(proxytest.Timeout)
	rtcp, id := orphanSession(t, e)
	defer rtcp.Close()
	c := dialRaw(t, e)
	keepAlive := func() int { return c.roundTrip("GET_PARAMETER", e.url+clockPath, "Session: "+id).Code }
	proxytest.WaitFor(t, "its first connection has gone", func() bool { return keepAlive() == 200 })
	e.SetOrphanTimeout(100 * time.Millisecond) // from here on, and known to the edge by the next request
	if code := keepAlive(); code != 200 {
		t.Errorf("a session that an open connection carries on: answered %d", code)
	}
	c.Conn.Close()
	proxytest.WaitFor(t, "no viewer", func() bool { return len(e.feedStatus(clockPath).Viewers) == 0 })
}

// orphan begins to play over UDP and goes, without TEARDOWN. It returns the
// viewer's socket for RTCP, and the session.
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
		pair[0].Close() // what comes there is of no interest
	}
	port := pair[1].LocalAddr().(*net.UDPAddr).Port - 1
	p := proxytest.Dial(t, e.url+clockPath)
	defer p.Conn.Close()
	p.Play(fmt.Sprintf("RTP/AVP;unicast;client_port=%d-%d", port, port+1))
	return pair[1], p.Session
}

// A report over UDP gives a viewer whose connection has gone the grace anew: here next to nothing
// instead of an hour. That it lives on by it is TestOrphansWhoReport's.
func TestRTCPResetsOrphanTimeout(t *testing.T) {
	t.Parallel()
	origin := edgetest.Origin(t, origintest.Options{})
	e := startEdge(t, edgeOptions(), newBalancer(t, origin.URL()))
	e.SetOrphanTimeout(time.Hour)
	silent, id := orphanSession(t, e)
	defer silent.Close()
	reporting, _ := orphanSession(t, e)
	defer reporting.Close()
	proxytest.WaitFor(t, "both connections have gone", func() bool { return e.Orphans() == 2 })
	reporting.SetReadDeadline(time.Now().Add(proxytest.Timeout)) //nolint:errcheck // the read says it
	_, to, err := reporting.ReadFromUDP(make([]byte, 2048))      // a sender report shows the edge's port
	if err != nil {
		t.Fatal(err)
	}
	e.SetOrphanTimeout(time.Millisecond)
	proxytest.WaitFor(t, "a report is heard", func() bool {
		reporting.WriteToUDP([]byte{0x80, 201, 0, 1, 0, 0, 0, 1}, to) //nolint:errcheck // the next one may do
		return len(e.feedStatus(clockPath).Viewers) == 1
	})
	if code := dialRaw(t, e).roundTrip("GET_PARAMETER", e.url+clockPath, "Session: "+id).Code; code != 200 {
		t.Errorf("the silent one, who has an hour, is answered %d", code)
	}
}
