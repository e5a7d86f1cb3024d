package timeshift

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"testing"
	"time"

	"go.uber.org/zap"

	"weir/proxy/proxytest"
	"weir/splitter/internal/format/manifest"
	"weir/splitter/internal/media/loadcache"
)

// benchContent is a segment of 1 Mbit/s. Its zeros become holes in the files, so that a day fits on any disk.
var benchContent = make([]byte, 250_000)

// openUnsealed returns an archive that does not run, and therefore neither seals nor deletes files.
func openUnsealed(b *testing.B, dir string, window time.Duration) *Archive {
	keeps := func(string) time.Duration { return window }
	a, err := New(Config{Dir: dir, Budget: 1 << 50, Window: keeps, Log: zap.NewNop()})
	proxytest.Must(b, err)
	a.disk.write = func(f *os.File, data []byte) (int, error) {
		if len(data) < len(benchContent) {
			return f.Write(data)
		}
		_, err := f.Write(data[:len(data)-len(benchContent)])
		proxytest.Must(b, err)
		info, err := f.Stat()
		proxytest.Must(b, err)
		return len(data), f.Truncate(info.Size() + int64(len(benchContent)))
	}
	return a
}

func recordRange(b *testing.B, a *Archive, stream string, r Range, segment time.Duration) {
	p, err := a.newAppender(b.Context(), stream, MainRendition, r.Start)
	proxytest.Must(b, err)
	defer p.close()
	s := Segment{Format: &Format{Tracks: make([]Track, 2)}, Start: r.Start, Duration: segment}
	for ; s.Start.Before(r.End); s.Number, s.Start = s.Number+1, s.End() {
		s.Spans = []manifest.Span{{Start: s.Start.Unix() * 90000, Duration: 180000}, {Start: s.Start.Unix() * 48000}}
		proxytest.Must(b, p.append(&s, [][][]byte{{benchContent}}))
	}
}

// BenchmarkSeek finds and reads the segment at a random time. The segment is never in the archive's cache, and with
// "cold" neither is its index. Both windows use as many segments, so the page cache favors neither.
func BenchmarkSeek(b *testing.B) {
	for _, window := range []time.Duration{10 * time.Minute, 24 * time.Hour} {
		a, now := openUnsealed(b, b.TempDir(), window), time.Now()
		recordRange(b, a, "/tv", Range{now.Add(-window), now}, testSegment)
		a.sealFiles(b.Context())
		var times [300]time.Time
		for i := range times {
			times[i] = now.Add(-1 - rand.N(window))
		}
		seek := func(b *testing.B, at time.Time) {
			w, err := a.Window(b.Context(), "/tv")
			proxytest.Must(b, err)
			segments, err := w.Segments(b.Context(), MainRendition, Range{at, at.Add(1)})
			proxytest.Must(b, err)
			_, err = a.ReadOnce(b.Context(), segments[0])
			proxytest.Must(b, err)
		}
		for _, at := range times {
			seek(b, at)
		}
		for _, state := range []string{"cached", "cold"} {
			b.Run(fmt.Sprint(window, "/", state), func(b *testing.B) {
				for i := 0; b.Loop(); i++ {
					if state == "cold" {
						a.indexes = loadcache.New[*index](indexCacheSize, a.cfg.Log)
					}
					seek(b, times[i%len(times)])
				}
			})
		}
		proxytest.Must(b, a.lock.Close())
	}
}

// BenchmarkStart opens 100 streams of 24 h after a crash, which has left each with an unsealed file of 5 min. It also
// reports the memory that the archive then takes.
func BenchmarkStart(b *testing.B) {
	const streams, window = 100, 24 * time.Hour
	dir, now := b.TempDir(), time.Now()
	a, sealedAt := openUnsealed(b, dir, window), now.Add(-5*time.Minute)
	recordRange(b, a, "/model", Range{now.Add(-window), sealedAt}, 5*time.Minute) // their size does not matter
	a.sealFiles(b.Context())
	sealed := storedFiles(b, dir)
	for i := range streams {
		stream := fmt.Sprint("/", i)
		recordRange(b, a, stream, Range{sealedAt, now}, testSegment)
		for _, name := range sealed { // a start opens only the newest file of a stream
			proxytest.Must(b, os.Link(name, filepath.Join(a.dirOf(stream), filepath.Base(name))))
		}
	}
	proxytest.Must(b, os.RemoveAll(a.dirOf("/model")))
	for b.Loop() {
		proxytest.Must(b, a.lock.Close())
		a = openUnsealed(b, dir, window)
	}
	proxytest.Must(b, a.lock.Close())
	status := a.Status()
	if len(status.Streams) != streams || len(status.Streams[streams-1].Ranges) != 1 {
		b.Fatalf("the archive has %+v", status)
	}
	before := heapSize()
	runtime.KeepAlive(a)
	b.ReportMetric(float64(before-heapSize())/streams, "heap-bytes/stream")
}

func heapSize() int64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.GC() // empties the pools
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}
