//go:build e2e

package multicast

import (
	"net"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/format/rtp"
	"weir/proxy/format/wire"
	"weir/proxy/proxytest"
	"weir/proxy/server/origintest"
)

// A multicastViewer is an RTSP client that receives the video track by multicast.
type multicastViewer struct {
	*proxytest.Player
	media *net.UDPConn

	from      string // source address of the last packet
	ssrc      uint32 // of the last packet, as are seq and timestamp
	seq       uint16
	timestamp uint32
}

var transportPattern = regexp.MustCompile(
	`^RTP/AVP;multicast;destination=([0-9.]+);source=([0-9.]+);port=(\d+)-(\d+);ttl=1;ssrc=`)

// joinMulticast sets up the video track of path for multicast from host h, joins the group, and sends PLAY.
func joinMulticast(h *harness.Host, edge *harness.Host, path string) (v *multicastViewer, group string) {
	t := h.LAN.T
	t.Helper()
	conn, err := h.Dial(t.Context(), "tcp", edge.Addr+":8554")
	proxytest.Must(t, err)
	v = &multicastViewer{Player: proxytest.NewPlayer(t, conn, "rtsp://"+edge.Addr+":8554"+path)}
	res := v.SaveSession(v.request("SETUP", "/trackID=0", "Transport",
		"RTP/AVP;multicast;mode=RECORD, RTP/AVP/UDP;multicast, RTP/AVP/TCP;interleaved=0-1"))
	m := transportPattern.FindStringSubmatch(res.Header.Get("Transport"))
	if res.Code != 200 || m == nil || !strings.HasPrefix(m[2], "10.77.0.") {
		t.Fatalf("SETUP: %d, %q", res.Code, res.Header.Get("Transport"))
	}
	port, _ := strconv.Atoi(m[3])
	if next, _ := strconv.Atoi(m[4]); port%2 != 0 || next != port+1 || !strings.HasPrefix(m[1], "239.20.") {
		t.Errorf("group %s", m[0])
	}
	h.Run(func() {
		v.media, err = net.ListenMulticastUDP("udp4", nil, &net.UDPAddr{IP: net.ParseIP(m[1]), Port: port})
	})
	proxytest.Must(t, err)
	t.Cleanup(func() { v.media.Close() })
	if res := v.request("PLAY", ""); res.Code != 200 || !strings.Contains(res.Header.Get("RTP-Info"), "url=") {
		t.Fatalf("PLAY: %d, %q", res.Code, res.Header.Get("RTP-Info"))
	}
	return v, m[1]
}

// request sends a request with ffmpeg's User-Agent. ffmpeg reads only the multicast socket, so nothing may precede the
// response.
func (v *multicastViewer) request(method, track string, header ...string) *wire.Response {
	v.T.Helper()
	v.Send(method, track, append(header, "User-Agent", "Lavf")...)
	res := v.ReadResponse()
	if len(v.Frames)+len(v.Asked) > 0 {
		v.T.Fatalf("%s: %d interleaved frames and %d requests preceded the response", method,
			len(v.Frames), len(v.Asked))
	}
	return res
}

// receive waits for one RTP packet, and reports whether it arrived.
func (v *multicastViewer) receive() bool {
	b := make([]byte, 2000)
	v.media.SetReadDeadline(time.Now().Add(proxytest.Timeout)) //nolint:errcheck // the next read or write fails too
	n, from, err := v.media.ReadFromUDPAddrPort(b)
	if err != nil || !rtp.Valid(b[:n]) {
		return false
	}
	v.from, v.ssrc, v.seq, v.timestamp = from.Addr().Unmap().String(), rtp.SSRC(b), rtp.Seq(b), rtp.Timestamp(b)
	return true
}

// The edge sends one copy of a stream to its multicast group for any number of RTSP viewers, only to members, and only
// while there is a viewer. ffmpeg and GStreamer play it.
func TestMulticast(t *testing.T) {
	t.Parallel() // mostly idle
	l := harness.NewLAN(t, "origin", "edge", "first", "second", "other")
	l.EnableMulticast()
	edge, first, second := l.Hosts["edge"], l.Hosts["first"], l.Hosts["second"]
	origin := l.Hosts["origin"].StartOrigin()
	edge.StartEdge(nil, "-origin", "rtsp://"+l.Hosts["origin"].Addr, "-splitter.multicast", "239.20.0.0/16")
	proxytest.WaitFor(t, "the edge is up", func() bool { return edge.NodeStates() != "" })

	v, group := joinMulticast(first, edge, "/live/clock")
	all := []*multicastViewer{v}
	copies := func() float64 { // ratio of bytes sent to bytes received
		inBytes := 0
		received := func(more int) bool {
			feeds := edge.Status().Splitter.Feeds
			if len(feeds) != 1 || feeds[0].InBytes <= inBytes+more {
				return false
			}
			inBytes = feeds[0].InBytes
			return true
		}
		proxytest.WaitFor(t, "the first input bytes", func() bool { return received(0) })
		before, left := inBytes, edge.SentBytes()
		proxytest.WaitFor(t, "more input bytes", func() bool { return received(200_000) })
		return float64(edge.SentBytes()-left) / float64(inBytes-before)
	}
	if !v.receive() {
		t.Error("no packet received")
	}
	one := copies()
	for range 25 {
		for _, h := range []*harness.Host{first, second} {
			v, again := joinMulticast(h, edge, "/live/clock")
			if again != group {
				t.Errorf("the stream has groups %s and %s", group, again)
			}
			all = append(all, v)
		}
	}
	if many := copies(); one < 0.3 || one > 3 || many < 0.3 || many > 3 {
		t.Errorf("%.2f copies leave the edge for one viewer, and %.2f for %d", one, many, len(all))
	}
	proxytest.WaitFor(t, "the group goes to its members", func() bool {
		return l.GroupMembers(group) == "edge first second"
	})
	if res := v.request("PAUSE", ""); res.Code != 405 || strings.Contains(res.Header.Get("Allow"), "PAUSE") {
		t.Errorf("PAUSE: %d, Allow %q", res.Code, res.Header.Get("Allow"))
	}
	for _, v := range all {
		if !v.receive() {
			t.Error("a viewer received no packet")
		}
		if res := v.request("TEARDOWN", ""); res.Code != 200 {
			t.Errorf("TEARDOWN: %d", res.Code)
		}
	}
	proxytest.WaitFor(t, "the edge to stop sending", func() bool {
		before := edge.SentBytes()
		<-time.After(time.Second)
		return edge.SentBytes()-before < 10_000 // a sixth of the stream's rate
	})
	playMulticast(t, l, origin, "rtsp://"+edge.Addr+":8554/live/clock")
}

// playMulticast plays url with ffmpeg and GStreamer on two hosts, through a 3 s outage of the origin.
func playMulticast(t testing.TB, l *harness.LAN, source *origintest.Origin, url string) {
	t.Helper()
	harness.NeedPlayer(t, "ffmpeg")
	harness.NeedGStreamer(t)
	origin, edge, first, second := l.Hosts["origin"], l.Hosts["edge"], l.Hosts["first"], l.Hosts["second"]
	idle := edge.SentBytes()
	started, done := make(chan struct{}, 1), make(chan error, 1)
	go func() { done <- decodeWithFFmpeg(first, url, started, "-rtsp_transport", "udp_multicast") }()
	// Only a group's first member starts at a keyframe, and ffmpeg's frames are counted.
	proxytest.WaitFor(t, "ffmpeg to join", func() bool { return edge.SentBytes()-idle > 10_000 })
	gst := second.Start(harness.Python, harness.Script("gstplayer.py"), strings.Replace(url, "rtsp:", "rtspu:", 1),
		"play=6")
	<-started
	source.Die()
	<-time.After(3 * time.Second)
	origin.Run(func() { proxytest.Must(t, source.Revive()) })
	proxytest.Must(t, <-done)
	if err := gst.Wait(); err != nil || *harness.Strict && !strings.Contains(gst.Output(), `"lost": 0`) {
		t.Fatalf("GStreamer: %v, %s", err, gst.Output())
	}
}
