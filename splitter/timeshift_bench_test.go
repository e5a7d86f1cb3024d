package splitter_test

import (
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/proxytest"
	"weir/splitter"
	"weir/splitter/internal/format/manifest"
	"weir/splitter/internal/media"
	"weir/splitter/internal/timeshift"
	"weir/splitter/internal/vod/asset"
	"weir/splitter/splittertest"
)

const pastSeeks = 250 // of the 300 segments in ten minutes

// BenchmarkPastFirstByte compares the median time to the first byte of a segment at a random time, over HTTP, in
// windows of 24 h and of 10 min. Each iteration has new edges, and requests no segment twice, so nothing is cached.
func BenchmarkPastFirstByte(b *testing.B) {
	windows := []*recordedWindow{recordWindow(b, 24*time.Hour), recordWindow(b, 10*time.Minute)}
	for b.Loop() {
		var stops []func()
		for _, w := range windows {
			stops = append(stops, w.serve(b))
		}
		for i := range pastSeeks {
			for _, w := range windows {
				w.request(b, w.names[i])
			}
		}
		for _, stop := range stops {
			stop()
		}
	}
	b.ReportMetric(windows[0].medianMicroseconds(), "24h-µs")
	b.ReportMetric(windows[1].medianMicroseconds(), "10min-µs")
	b.ReportMetric(windows[0].medianMicroseconds()/windows[1].medianMicroseconds(), "24h/10min")
}

// A recordedWindow is the full window of the stream /tv.
type recordedWindow struct {
	length time.Duration
	dir    string
	names  []string // of random segments of 1 Mbit/s; the others have one byte, to spare the disk
	server *httptest.Server
	delays []time.Duration
}

func recordWindow(b *testing.B, length time.Duration) *recordedWindow {
	const segment = 2 * time.Second
	w := &recordedWindow{length: length, dir: b.TempDir()}
	a, err := timeshift.New(timeshift.Config{
		Dir: w.dir, Budget: 1 << 40, Window: func(string) time.Duration { return length }, Log: zap.NewNop(),
	})
	proxytest.Must(b, err)
	defer proxytest.Go(b, a.Run)()
	film, err := asset.Open(b.Context(), splittertest.MemoryFile(splittertest.FragmentedMP4(4)))
	proxytest.Must(b, err)
	tracks := []timeshift.Track{{Track: media.Track{Kind: media.Video}, Key: "v", Init: film.Head.Track(0)}}
	r := a.Record("/tv")
	defer r.Close()
	zero := time.Now().Add(30*time.Second - length).Truncate(time.Second) // the first does not expire meanwhile
	order := rand.Perm(int(length / segment))
	w.names = make([]string, pastSeeks)
	for n, turn := range order {
		start, content := time.Duration(n)*segment, []byte{0}
		if turn < pastSeeks {
			w.names[turn] = fmt.Sprintf("weir_past_main_v_s%d.m4s", zero.Add(start).UnixMilli())
			content = make([]byte, 250_000)
		}
		proxytest.Must(b, r.Write(b.Context(), &timeshift.Input{
			Rendition: timeshift.MainRendition, Format: timeshift.Format{Tracks: tracks}, Sequence: int64(n),
			Zero: zero, Start: start, Duration: segment, IsKey: true,
			Pack: func(time.Duration) timeshift.Packed {
				return timeshift.Packed{Spans: []manifest.Span{{Duration: 1}}, Content: [][][]byte{{content}}}
			},
		}))
	}
	return w
}

// serve starts an edge with the window.
func (w *recordedWindow) serve(b *testing.B) (stop func()) {
	o := splitter.Options{Linger: time.Second, ReconnectTimeout: time.Second, WriteTimeout: time.Minute,
		Timeout: time.Second}
	o.Transport, o.Start = "tcp", "burst"
	o.Timeshift, o.TimeshiftDir, o.TimeshiftDisk = "/="+w.length.String(), w.dir, 1<<40
	env := proxytest.Env(b)
	env.Gate = proxy.Open
	e := newUnstartedEdge(b, o, env)
	stopEdge := proxytest.Background(b, e.Run)
	w.server = httptest.NewServer(http.HandlerFunc(func(rw http.ResponseWriter, r *http.Request) {
		e.ServeHTTP(rw, r.WithContext(proxy.WithViewer(r.Context(), &proxy.Viewer{Path: r.URL.Path, Protocol: "http"})))
	}))
	return func() {
		w.server.Close()
		stopEdge()
	}
}

func (w *recordedWindow) request(b *testing.B, name string) {
	start := time.Now()
	res, err := w.server.Client().Get(w.server.URL + "/tv/" + name)
	proxytest.Must(b, err)
	defer res.Body.Close()
	w.delays = append(w.delays, time.Since(start))
	if n, _ := io.Copy(io.Discard, res.Body); n != 250_000 {
		b.Fatalf("%s: %s with %d bytes", name, res.Status, n)
	}
}

func (w *recordedWindow) medianMicroseconds() float64 {
	slices.Sort(w.delays)
	return float64(w.delays[len(w.delays)/2].Microseconds())
}
