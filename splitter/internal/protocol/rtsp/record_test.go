package rtsp

import (
	"bufio"
	"context"
	"encoding/binary"
	"net"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
	"weir/proxy/format/wire"
	"weir/proxy/protocol/rtspclient"
	"weir/proxy/proxytest"
	"weir/splitter/internal/live/livetest"
)

// newRecording returns the connection of a publisher that has set up its video with the given transport.
func newRecording(t *testing.T, conn net.Conn, transport string) *recordConn {
	tracks, err := parseAnnouncement([]byte(gstreamerSDP))
	proxytest.Must(t, err)
	c := &recordConn{
		server: &Server{cfg: Config{WriteTimeout: time.Second}}, tracks: tracks, log: proxytest.Logger(t),
		conn: &proxy.RTSPConn{Conn: conn, Viewer: &proxy.Viewer{Addr: netip.MustParseAddrPort("127.0.0.1:1")}},
		in:   wire.NewReader(bufio.NewReader(conn)),
	}
	for _, method := range []string{"SETUP", "RECORD"} {
		_, err := c.handle(&wire.Request{Method: method, URL: "rtsp://e/x/stream=10", Header: wire.Header{
			{Name: "Transport", Value: transport}, {Name: "Session", Value: "null"}, // as from libstreaming
		}})
		proxytest.Must(t, err)
	}
	return c
}

func TestPublisherGetsReceiverReports(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		encoder, server := net.Pipe()
		c := newRecording(t, server, "RTP/AVP/TCP;interleaved=4-5")
		proxytest.Go(t, func(ctx context.Context) { c.Run(ctx, livetest.RTPValidatingSink{T: t}) }) //nolint:errcheck
		send := func(seq int) {
			pkt := livetest.RTPPacket(96, seq, []byte{0x41})
			_, err := encoder.Write(append([]byte{'$', 4, 0, byte(len(pkt))}, pkt...))
			proxytest.Must(t, err)
		}
		send(1)
		send(4)
		m, err := wire.NewReader(bufio.NewReader(encoder)).Next()
		proxytest.Must(t, err)
		f := m.(*wire.Frame)
		lost, highest := binary.BigEndian.Uint32(f.Payload[12:]), binary.BigEndian.Uint32(f.Payload[16:])
		if f.Channel != 5 || f.Payload[1] != 201 || lost != 2 || highest != 4 {
			t.Errorf("channel %d has % x", f.Channel, f.Payload)
		}
		<-time.After(10 * rtspclient.ReportInterval)
		send(5) // it is still connected, though it has not read
	})
}

func TestReceiverReportsFollowANAT(t *testing.T) {
	_, server := net.Pipe()
	c := newRecording(t, server, "RTP/AVP/TCP")
	track := c.tracks[0]
	proxytest.Must(t, track.listen(c.conn.Viewer.Addr.Addr()))
	defer c.receiveUDP(livetest.RTPValidatingSink{T: t})()
	encoder, err := net.Dial("udp", track.ports.RTCP.LocalAddr().String())
	proxytest.Must(t, err)
	defer encoder.Close()
	_, err = encoder.Write([]byte{0x80, 201, 0, 1, 0, 0, 0, 1})
	proxytest.Must(t, err)
	proxytest.WaitFor(t, "the RTCP has arrived", func() bool { return track.reportTo.Load() != nil })
	proxytest.Must(t, c.sendReports())
	proxytest.Must(t, encoder.SetReadDeadline(time.Now().Add(proxytest.Timeout)))
	b := make([]byte, 100)
	if n, err := encoder.Read(b); err != nil || b[1] != 201 {
		t.Errorf("got % x, %v", b[:n], err)
	}
}
