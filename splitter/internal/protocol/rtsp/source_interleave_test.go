package rtsp

import (
	"encoding/binary"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy/format/rtp"
	"weir/proxy/format/sdp"
	"weir/splitter/internal/live"
)

var audioThenVideo = []sdp.Media{
	{Type: "audio", Format: sdp.Format{ClockRate: 8000}}, {Type: "video", Format: sdp.Format{ClockRate: 90000}},
}

// A payloadSink records the payloads of its packets.
type payloadSink struct {
	live.Sink
	payloads []string
}

func (s *payloadSink) Packet(_ int, pkt []byte, _ time.Time) {
	s.payloads = append(s.payloads, string(pkt[rtp.HeaderLen:]))
}

// sendNamed sends packets with names such as v40, for video at 40 ms. The timestamps wrap around after 30 ms.
func sendNamed(t *testing.T, to live.Sink, names string) {
	pkt := make([]byte, rtp.HeaderLen, 32) // reused, as a reader's buffer is
	for name := range strings.FieldsSeq(names) {
		track, ms := strings.Index("av", name[:1]), 0
		if _, err := fmt.Sscan(name[1:], &ms); err != nil {
			t.Fatal(err)
		}
		binary.BigEndian.PutUint32(pkt[4:], uint32((ms-30)*audioThenVideo[track].ClockRate/1000))
		to.Packet(track, append(pkt, name...), time.Now())
	}
}

// A burst is interleaved whichever socket is read first, and later packets pass at once.
func TestInterleaverSortsBurst(t *testing.T) {
	const audio, video = " a0 a50 a100 a150", " v0 v0 v80 v40 v160 v120"
	for _, burst := range []string{audio + video, video + audio} {
		synctest.Test(t, func(t *testing.T) {
			sink := &payloadSink{}
			v := newInterleaver(sink, audioThenVideo)
			began := time.Now()
			time.AfterFunc(time.Second, func() { sendNamed(t, v, burst) })
			v.run(nil)
			if delay := time.Since(began) - time.Second; delay != interleaveDelay {
				t.Errorf("the burst was delayed by %v", delay)
			}
			sendNamed(t, v, "v240 a200")
			const want = "v0 v0 a0 a50 v80 v40 a100 a150 v160 v120 v240 a200"
			if got := strings.Join(sink.payloads, " "); got != want {
				t.Errorf("%s arrived as %s, want %s", burst, got, want)
			}
		})
	}
}

func TestInterleaverIsBounded(t *testing.T) {
	sink := &payloadSink{}
	v := newInterleaver(sink, audioThenVideo)
	const size = 1024
	for range maxInterleavedSize / size {
		v.Packet(0, make([]byte, size), time.Now())
	}
	if got := len(sink.payloads); got != maxInterleavedSize/size {
		t.Errorf("%d of %d packets have passed", got, maxInterleavedSize/size)
	}
}
