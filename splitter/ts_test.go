package splitter_test

import (
	"encoding/binary"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy/format/sdp"
	"weir/proxy/proxytest"
	"weir/splitter/internal/format/mpegts"
)

// A timeline is an mpegts.Sink that tracks the newest timestamp of two tracks, and counts discontinuities.
type timeline struct {
	epochs int
	last   [2]uint32 // by track
	rates  [2]int
}

func (l *timeline) Begin(s *sdp.Session, _ []uint32) {
	l.epochs++
	l.rates = [2]int{s.Media[0].ClockRate, s.Media[1].ClockRate}
}

func (l *timeline) Packet(track int, pkt []byte) {
	l.last[track] = max(l.last[track], binary.BigEndian.Uint32(pkt[4:]))
}

// position returns the newest timestamp of a track as a duration.
func (l *timeline) position(track int) time.Duration {
	return time.Duration(l.last[track]) * time.Second / time.Duration(max(1, l.rates[track]))
}

// When the origin restarts, an MPEG-TS response continues without a discontinuity, and with audio and video in sync.
func TestTSContinuesAfterOriginRestart(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		camera := newPipeCamera(t)
		body, l := startPipeEdge(t, edgeOptions(), camera).get(t, "/cam.ts").Body, &timeline{}
		d, packet := mpegts.NewDemuxer(l), make([]byte, 188)
		read := func() {
			_, err := io.ReadFull(body, packet)
			proxytest.Must(t, err)
			proxytest.Must(t, d.Demux(packet))
		}
		for range 400 {
			read()
		}
		start, before := time.Now(), l.position(0)
		camera.restart()
		for l.position(0) < before+3*time.Second || l.position(1) < before+3*time.Second {
			read()
		}
		if n := camera.Dials(); n != 2 {
			t.Errorf("%d connections to the origin, want 2", n)
		}
		if l.epochs != 1 {
			t.Errorf("%d timestamp discontinuities, want none", l.epochs-1)
		}
		if took := time.Since(start); (l.position(0) - before - took).Abs() > time.Second {
			t.Errorf("%v of video arrived in %v", l.position(0)-before, took)
		}
		if skew := l.position(0) - l.position(1); skew.Abs() > time.Second {
			t.Errorf("video and audio are %v apart", skew)
		}
	})
}
