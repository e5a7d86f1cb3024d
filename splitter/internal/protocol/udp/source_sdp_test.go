package udp

import (
	"context"
	"encoding/binary"
	"fmt"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
	"weir/proxy/format/rtp"
	"weir/proxy/format/sdp"
	"weir/proxy/proxytest"
	"weir/proxy/sys/udp"
	"weir/splitter/internal/live"
	"weir/splitter/internal/live/livetest"
)

// An eventSink sends a description of each packet and sender report.
type eventSink chan string

func (n eventSink) Packet(track int, pkt []byte, _ time.Time) {
	n <- fmt.Sprintf("track %d: %s", track, pkt[rtp.HeaderLen:])
}
func (n eventSink) Report(track int, ntp uint64, ts uint32) {
	n <- fmt.Sprintf("track %d: %d is %d", track, ts, ntp>>32)
}
func (n eventSink) Lost(int) {}

func (eventSink) Title(string) {}

// A source receives each track of an SDP file on its own ports. The file may have a BOM, trailing spaces and a range
// with an end.
func TestSDPFileSource(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), proxytest.Timeout)
	defer cancel()
	var ports [2]int
	for i := range ports {
		p, err := udp.Listen(net.UDPAddr{}) // on all addresses, like the source
		proxytest.Must(t, err)
		ports[i] = p.Port()
		defer p.Close()
		p.Close() // frees the ports for the source
	}
	text := fmt.Sprintf("v=0\no=- 0 0 IN IP4 127.0.0.1\ns=TV\nc=IN IP4 127.0.0.1\na=range:npt=0-60\n"+
		"m=video %d RTP/AVP 96\na=rtpmap:96 H264/90000\nm=audio %d RTP/AVP 8\n", ports[0], ports[1])
	file := filepath.Join(t.TempDir(), "tv one.sdp")
	proxytest.Must(t, os.WriteFile(file, []byte("\uFEFF"+strings.ReplaceAll(text, "\n", " \r\n")), 0o600))
	send := func(track, offset int, b []byte) {
		c, err := net.Dial("udp4", fmt.Sprint("127.0.0.1:", ports[track]+offset))
		proxytest.Must(t, err)
		defer c.Close()
		c.Write(b) //nolint:errcheck // the source may not be listening yet
	}
	report := rtp.SenderReport{SSRC: 0x01020304}.Append(nil, "encoder")
	binary.BigEndian.PutUint64(report[8:], 5<<32)
	binary.BigEndian.PutUint32(report[16:], 7)
	opened := make(chan live.Source, 1)
	go func() {
		s, err := OpenSDPFile(ctx, &proxy.Link{URL: &url.URL{Scheme: "file", Path: file}}, live.OpenSourceOptions{})
		if err != nil {
			t.Error(err)
		}
		opened <- s
	}()
	var s live.Source
	frame := livetest.RTPPacket(96, 1, []byte("video"))
	proxytest.WaitFor(t, "the source is open", func() bool {
		for track, b := range [][]byte{frame, livetest.RTPPacket(8, 1, []byte("audio"))} {
			send(track, 0, b)
			send(track, 1, report)
		}
		select {
		case s = <-opened:
			return true
		case <-time.After(5 * time.Millisecond):
			return false
		}
	})
	if s == nil {
		return
	}
	if s.Description().IsVOD() || len(s.Description().Media) != 2 {
		t.Errorf("SDP: %+v", s.Description())
	}
	to, done := make(eventSink, 1000), make(chan error, 1)
	go func() { done <- s.Run(ctx, to) }()
	await := func(want ...string) { // in any order
		for len(want) > 0 {
			select {
			case got := <-to:
				want = slices.DeleteFunc(want, func(w string) bool { return w == got })
			case <-ctx.Done():
				t.Fatalf("missing events: %q", want)
			}
		}
	}
	await("track 0: 7 is 5", "track 1: 7 is 5") // the reports that arrived before Run
	proxytest.WaitFor(t, "a video packet arrives", func() bool {
		send(0, 0, frame)
		select {
		case got := <-to:
			return got == "track 0: video"
		case <-time.After(5 * time.Millisecond):
			return false
		}
	})
	send(1, 0, livetest.RTPPacket(8, 2, []byte("more audio")))
	await("track 1: more audio")
	report[19] = 8
	proxytest.WaitFor(t, "a second sender report arrives", func() bool {
		send(0, 1, livetest.RTPPacket(96, 2, []byte("of another stream")))
		send(0, 1, report)
		select {
		case got := <-to:
			if strings.Contains(got, "of another stream") {
				t.Error("a packet on the RTCP port was taken for media")
				return true
			}
			return got == "track 0: 8 is 5"
		case <-time.After(5 * time.Millisecond):
			return false
		}
	})
	cancel()
	<-done
	s.Close()
}

// 0 is a valid SSRC.
func TestSSRCZero(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		desc, err := sdp.Parse([]byte("v=0\ns=-\nm=video 5004 RTP/AVP 96\na=rtpmap:96 H264/90000\n"))
		proxytest.Must(t, err)
		s := newSDPSource(desc)
		s.tracks = append(s.tracks, &trackReceiver{s: s})
		s.tracks[0].onPacket((&rtpGenerator{}).packet(-1, 0, "video"), time.Now())
		ctx, stop := context.WithTimeout(t.Context(), time.Minute)
		defer stop()
		proxytest.Must(t, s.waitForMedia(ctx))
	})
}
