package splitter_test

import (
	"bytes"
	"encoding/binary"
	"io"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy/proxytest"
	"weir/proxy/sdp"
	"weir/splitter/mpegts"
)

// All MPEG-TS viewers of a camera get the same bytes from one pull, each starting with a PAT, a PMT and a keyframe. An
// HTTP origin's file of the same name takes precedence.
func TestTSOverHTTP(t *testing.T) {
	t.Parallel()
	gate := &proxytest.FakeAdmitter{}
	e, url, origin := startHTTPEdge(t, edgeOptions(),
		&fileMode{content: map[string]string{"/vod/segment1.ts": "a segment"}}, gate)
	first, all := readStream(t, url+clockPath+".ts", 200*188)
	for range 10 {
		res, b := readStream(t, url+clockPath+".ts", 20*188)
		if got := res.Header.Get("Content-Type"); got != "video/mp2t" || len(res.TransferEncoding) > 0 ||
			res.ContentLength >= 0 {
			t.Fatalf("%s, %v, %d bytes", got, res.TransferEncoding, res.ContentLength)
		}
		if !bytes.HasPrefix(b, []byte{0x47, 0x40, 0}) || b[188] != 0x47 || b[2*188+5]&0x40 == 0 {
			t.Fatalf("the stream starts with % x, want a PAT, a PMT and a keyframe", b[:8])
		}
		for !bytes.Contains(all, b) {
			more := make([]byte, 200*188)
			_, err := io.ReadFull(first.Body, more)
			proxytest.Must(t, err)
			if all = append(all, more...); len(all) > 100_000*188 {
				t.Fatal("a viewer's bytes differ from the first viewer's")
			}
		}
	}
	if n := origin.Counts().Pulls; n != 1 {
		t.Errorf("%d pulls, want 1", n)
	}
	// bytes are counted after they are written
	proxytest.WaitFor(t, "the status has 11 viewers and their bytes", func() bool {
		st := e.feedStatus(clockPath)
		return st.Watching == 11 && st.Viewers[0].SentBytes >= 20*188
	})
	head, err := http.Head(url + clockPath + ".ts")
	proxytest.Must(t, err)
	defer head.Body.Close()
	if got := head.Header.Get("Content-Type"); head.StatusCode != http.StatusOK || got != "video/mp2t" {
		t.Errorf("HEAD: %s, %s", head.Status, got)
	}
	if res, b := readStream(t, url+"/vod/segment1.ts", 9); string(b) != "a segment" {
		t.Errorf("the origin's file: %s, %q", res.Status, b)
	}
	if res, _ := readStream(t, url+"/vod/none.ts", 0); res.StatusCode != http.StatusNotFound {
		t.Errorf("unknown path: %s, want 404", res.Status)
	}
}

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
