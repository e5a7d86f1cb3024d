package progressive

import (
	"bytes"
	"context"
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"

	"weir/proxy/proxytest"
	"weir/splitter/internal/format/mpegts"
	"weir/splitter/internal/format/mpegts/tsrtp"
	"weir/splitter/internal/live"
	"weir/splitter/internal/live/livetest"
	"weir/splitter/internal/media/backlog"
)

// burstSkips maps a burst to the one that a viewer gets instead.
type burstSkips map[*mpegts.PacketBurst]*mpegts.PacketBurst

func (s burstSkips) Skip(b *mpegts.PacketBurst) *mpegts.PacketBurst {
	if to := s[b]; to != nil {
		return to
	}
	return b
}

// A markRecorder notes for each write whether its first TS packet has discontinuity_indicator.
type markRecorder struct {
	streamWriter
	marks []bool
}

func (r *markRecorder) write(_ context.Context, ts []byte) error {
	r.marks = append(r.marks, tsrtp.IsDiscontinuous(ts))
	return nil
}

// A writeRecorder notes the size of each write.
type writeRecorder struct {
	*httptest.ResponseRecorder
	sizes []int
}

func (r *writeRecorder) Write(b []byte) (int, error) {
	r.sizes = append(r.sizes, len(b))
	return r.ResponseRecorder.Write(b)
}

// With HTTP/2, each write waits for a turn of the downloads on its connection.
func TestWaitingChunksAreJoined(t *testing.T) {
	feeds := livetest.NewRegistry(t, live.RegistryConfig{}, livetest.NoBatch)
	f := func(sizes, want []int) {
		t.Helper()
		var bursts []*mpegts.PacketBurst
		var all []byte
		for i, size := range sizes {
			data := bytes.Repeat([]byte{byte(i)}, size)
			all = append(all, data...)
			bursts = append(bursts, &mpegts.PacketBurst{Link: backlog.NewLink[mpegts.PacketBurst](), Bytes: data})
			if i > 0 {
				bursts[i-1].Add(bursts[i])
			}
		}
		bursts[len(bursts)-1].End()
		w := &writeRecorder{ResponseRecorder: httptest.NewRecorder()}
		out := &httpWriter{w: w, rc: http.NewResponseController(w), usesNetHTTP: true}
		x := &httpViewer{meter: feeds.Counters("/tv").NewMeter(nil), out: out}
		proxytest.Must(t, x.streamTS(t.Context(), burstSkips{}, bursts[0]))
		if !slices.Equal(w.sizes, want) || !bytes.Equal(w.Body.Bytes(), all) {
			t.Errorf("chunks of %v: writes of %v, want %v with the same bytes", sizes, w.sizes, want)
		}
	}
	f([]int{100}, []int{100})
	f([]int{100, 200, 300}, []int{600})
	f([]int{100, 200, 0}, []int{300})
	f([]int{30000, 30000, 30000, 100}, []int{60000, 30100})
	f([]int{100, 2 * maxHeld, 100, 200}, []int{100, 2 * maxHeld, 300})
}

func TestSkipInTSIsMarked(t *testing.T) {
	var bursts []*mpegts.PacketBurst
	for i := range 5 {
		packet := []byte{tsrtp.SyncByte, 0x41, 0, 0x10 | byte(i), tsrtp.PacketSize - 1: 0}
		if bursts = append(bursts, &mpegts.PacketBurst{Link: backlog.NewLink[mpegts.PacketBurst](), Bytes: packet}); i > 0 {
			bursts[i-1].Add(bursts[i])
		}
	}
	bursts[4].End()
	out := &markRecorder{}
	feeds := livetest.NewRegistry(t, live.RegistryConfig{}, livetest.NoBatch)
	x := &httpViewer{meter: feeds.Counters("/tv").NewMeter(nil), out: out}
	proxytest.Must(t, x.streamTS(t.Context(), burstSkips{bursts[2]: bursts[3]}, bursts[0]))
	if want := []bool{false, false, true, false}; !slices.Equal(out.marks, want) {
		t.Errorf("discontinuities: %v, want %v", out.marks, want)
	}
}
