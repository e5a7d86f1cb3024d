package udp

import (
	"bytes"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"weir/proxy"
	"weir/proxy/format/rtp"
	"weir/proxy/format/sdp"
	"weir/proxy/proxytest"
	"weir/splitter/internal/format/mpegts/tsrtp"
	"weir/splitter/internal/live"
	"weir/splitter/internal/live/livetest"
)

// FuzzDatagrams sends a damaged transport stream in datagrams of any size, raw or in RTP.
func FuzzDatagrams(f *testing.F) {
	clip := livetest.Clip(f)[:150*tsrtp.PacketSize]
	f.Add(uint16(1296), byte(0), false, []byte{0, 3, 21, 1})
	f.Add(uint16(100), byte(1), true, []byte{0, 1, 255, 9})
	f.Fuzz(func(t *testing.T, size uint16, program byte, overRTP bool, edits []byte) {
		d, seq := &tsSource{Packetizer: tsrtp.NewPacketizer(true), inRTP: overRTP, payloadType: 33}, 0
		d.SelectProgram(int(program % 3))
		for b := range slices.Chunk(livetest.Damage(clip, edits), 20+int(size)%2000) {
			if seq++; overRTP {
				b = livetest.RTPPacket(33, seq^int(program>>6), b)
			}
			d.receive(b, time.Now(), livetest.RTPValidatingSink{T: t})
		}
	})
}

// FuzzSession sends any datagrams to the tracks of any SDP file.
func FuzzSession(f *testing.F) {
	report := rtp.SenderReport{SSRC: 0x01020304, Time: time.Unix(1, 0)}.Append(nil, "encoder")
	f.Add("v=0\ns=-\nc=IN IP4 127.0.0.1\nm=video 5004 RTP/AVP 96\na=rtpmap:96 H264/90000\n"+
		"m=audio 5006 RTP/AVP 97\na=rtpmap:97 MPEG4-GENERIC/48000/2\na=fmtp:97 "+
		"sizelength=13;indexlength=3;config=1190\n",
		bytes.Join([][]byte{livetest.RTPPacket(96, 1, []byte{0x65, 1}), report, livetest.RTPPacket(97, 9, []byte{1})},
			[]byte("||")))
	f.Fuzz(func(t *testing.T, text string, datagrams []byte) {
		desc, err := sdp.ParseFile([]byte(text))
		if err != nil {
			return
		}
		s, now, to := newSDPSource(desc), time.Now(), live.Sink(livetest.RTPValidatingSink{T: t})
		for i := range desc.Media {
			s.tracks = append(s.tracks, &trackReceiver{s: s, track: i})
		}
		for n, b := range bytes.Split(datagrams, []byte("||")) {
			if now = now.Add(time.Second); n == 2 {
				s.clocks.begin(now)
				s.to.Store(&to)
			}
			for _, e := range s.tracks {
				if ssrc, ntp, ts, ok := rtp.ParseSenderReport(b); ok {
					e.onReport(senderReport{ssrc, ntp, ts, rtp.CNAME(b) != ""})
				} else {
					e.onPacket(b, now)
				}
			}
		}
	})
}

func TestPanicEndsSDPSource(t *testing.T) {
	panics := proxytest.WatchPanics(t, proxy.ScopeSource)
	at := freeAddr(t)
	desc, err := sdp.ParseFile(fmt.Appendf(nil, "v=0\ns=-\nc=IN IP4 %s\nm=audio %d RTP/AVP 8\na=rtcp:%[2]d\n",
		at.Addr(), at.Port()))
	proxytest.Must(t, err)
	s := newSDPSource(desc)
	s.log = panics.Log
	s.to.Store(new(live.Sink(livetest.PanickingSink{})))
	proxytest.Must(t, s.listen(0, ""))
	sender, err := net.Dial("udp4", at.String())
	proxytest.Must(t, err)
	defer sender.Close()
	_, err = sender.Write(livetest.RTPPacket(8, 1, []byte("audio")))
	proxytest.Must(t, err)
	if err := s.Run(t.Context(), livetest.PanickingSink{}); !strings.Contains(err.Error(), "injected") {
		t.Errorf("Run = %v, want the panic", err)
	}
	panics.Expect("PanickingSink")
}
