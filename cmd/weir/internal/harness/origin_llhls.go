package harness

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"testing"
	"time"

	"github.com/bluenviron/gohlslib/v2"
	"github.com/bluenviron/gohlslib/v2/pkg/codecs"
	"github.com/bluenviron/mediacommon/v2/pkg/codecs/h264"
	"github.com/bluenviron/mediacommon/v2/pkg/formats/mpegts"
	tscodecs "github.com/bluenviron/mediacommon/v2/pkg/formats/mpegts/codecs"

	"weir/proxy/proxytest"
)

const (
	LLHLSSegment = 2 * time.Second        // segment duration of LowLatencyOrigin
	LLHLSPart    = 500 * time.Millisecond // its part duration
)

// LowLatencyOrigin returns a video-only LL-HLS origin built on gohlslib, MediaMTX's muxer, which runs until the test
// ends. It returns once the first segment exists.
func LowLatencyOrigin(t testing.TB) http.Handler {
	t.Helper()
	frames, sps, pps := clipAccessUnits(t)
	track := &gohlslib.Track{Codec: &codecs.H264{SPS: sps, PPS: pps}, ClockRate: 90000}
	m := &gohlslib.Muxer{Tracks: []*gohlslib.Track{track}, Variant: gohlslib.MuxerVariantLowLatency,
		SegmentMinDuration: LLHLSSegment, PartMinDuration: LLHLSPart, OnEncodeError: func(err error) { t.Log(err) }}
	if err := m.Start(); err != nil {
		t.Fatal(err)
	}
	// The muxer runs until all clients have stopped, because closing it would leave blocked part requests hanging.
	proxytest.Background(t, func(ctx context.Context) error {
		defer m.Close()
		return writeFrames(ctx, m, track, frames)
	})
	// blocks until there is a segment
	m.Handle(httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, "/index.m3u8", nil))
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if *Direct {
			w.Header().Set("Access-Control-Allow-Origin", "*")
		}
		m.Handle(w, r)
	})
}

// writeFrames loops the access units into the muxer in real time.
func writeFrames(ctx context.Context, m *gohlslib.Muxer, track *gohlslib.Track, frames [][][]byte) error {
	const step = 40 * time.Millisecond
	start := time.Now()
	for n := 0; SleepUntil(ctx, start.Add(time.Duration(n)*step)); n++ {
		at := time.Duration(n) * step
		if err := m.WriteH264(track, start.Add(at), int64(at/time.Microsecond)*90/1000,
			frames[n%len(frames)]); err != nil {
			return fmt.Errorf("frame %d: %w", n, err)
		}
	}
	return nil
}

// clipAccessUnits returns the clip's H.264 access units and its last SPS and PPS.
func clipAccessUnits(t testing.TB) (frames [][][]byte, sps, pps []byte) {
	t.Helper()
	f, err := os.Open(ClipPath())
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	r := &mpegts.Reader{R: f}
	if err := r.Initialize(); err != nil {
		t.Fatal(err)
	}
	for _, track := range r.Tracks() {
		if _, ok := track.Codec.(*tscodecs.H264); !ok {
			continue
		}
		r.OnDataH264(track, func(_, _ int64, units [][]byte) error {
			frames = append(frames, units)
			for _, u := range units {
				switch h264.NALUType(u[0] & 0x1f) {
				case h264.NALUTypeSPS:
					sps = u
				case h264.NALUTypePPS:
					pps = u
				}
			}
			return nil
		})
	}
	for err == nil {
		err = r.Read()
	}
	if !errors.Is(err, io.EOF) || len(frames) != 200 {
		t.Fatalf("%v: %d frames, want 200", err, len(frames))
	}
	return frames, sps, pps
}
