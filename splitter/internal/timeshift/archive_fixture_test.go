package timeshift

import (
	"bytes"
	"io/fs"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"weir/proxy/monitor/event"
	"weir/proxy/proxytest"
	"weir/splitter/internal/format/manifest"
)

const testSegment = 2 * time.Second

// A testArchive is a running Archive whose streams all have the same window.
type testArchive struct {
	*Archive
	t      testing.TB
	window atomic.Int64
	stop   func()
}

// startArchive runs an archive. The budget is 1 GiB unless cfg has one. Each of prepare is called before it runs.
func startArchive(t testing.TB, window time.Duration, cfg Config, prepare ...func(*Archive)) *testArchive {
	t.Helper()
	a := &testArchive{t: t}
	a.window.Store(int64(window))
	if cfg.Window == nil {
		cfg.Window = func(string) time.Duration { return time.Duration(a.window.Load()) }
	}
	if cfg.Budget == 0 {
		cfg.Budget = 1 << 30
	}
	cfg.Log, cfg.Events = proxytest.Logger(t), event.NewLog()
	var err error
	a.Archive, err = New(cfg)
	proxytest.Must(t, err)
	for _, f := range prepare {
		f(a.Archive)
	}
	a.stop = proxytest.Go(t, a.Run)
	return a
}

// A testWriter appends segments whose number and content follow from their time.
type testWriter struct {
	*appender
	t      testing.TB
	format *Format
	size   int
}

func (a *testArchive) writer(stream string) *testWriter {
	a.t.Helper()
	p, err := a.newAppender(a.t.Context(), stream, MainRendition, time.Now())
	proxytest.Must(a.t, err)
	return &testWriter{p, a.t, &Format{Run: 7, Tracks: []Track{{Key: "video"}, {Key: "audio"}}}, 1000}
}

// writeAt appends the segment that starts at a time.
func (w *testWriter) writeAt(start time.Time) error {
	n := start.UnixNano() / int64(testSegment)
	s := &Segment{
		Format: w.format, Number: n, Start: start, Duration: testSegment, IsKey: true,
		Spans: []manifest.Span{{Start: n * 180000, Duration: 180000}, {}},
	}
	video := bytes.Repeat([]byte{byte(n) | 1}, w.size)
	return w.append(s, [][][]byte{{video[:1], video[1:]}, nil})
}

// next waits for the end of a segment, and appends it.
func (w *testWriter) next() error {
	time.Sleep(testSegment)
	return w.writeAt(time.Now().Add(-testSegment))
}

func (w *testWriter) record(d time.Duration) {
	w.t.Helper()
	for range d / testSegment {
		proxytest.Must(w.t, w.next())
	}
}

func (a *testArchive) mustWindow(stream string) *Window {
	a.t.Helper()
	w, err := a.Window(a.t.Context(), stream)
	proxytest.Must(a.t, err)
	return w
}

func (a *testArchive) list(stream string) []*Segment {
	a.t.Helper()
	segments, err := a.mustWindow(stream).Segments(a.t.Context(), MainRendition, Range{})
	proxytest.Must(a.t, err)
	return segments
}

// play reads and checks every listed segment of a stream, and returns their duration.
func (a *testArchive) play(stream string) (total time.Duration) {
	a.t.Helper()
	var end time.Time
	for _, s := range a.list(stream) {
		c, err := a.Read(a.t.Context(), s)
		proxytest.Must(a.t, err)
		isIntact := len(c) == 2 && len(c[0]) > 0 && bytes.Count(c[0], []byte{byte(s.Number) | 1}) == len(c[0])
		if !isIntact || s.Start.Before(end) || s.Spans[0].Start != s.Number*180000 {
			a.t.Fatalf("segment %+v is damaged, or overlaps the previous one", s)
		}
		end, total = s.End(), total+s.Duration
	}
	return total
}

func (a *testArchive) wantPlay(stream string, want time.Duration) {
	a.t.Helper()
	if got := a.play(stream); got != want {
		a.t.Errorf("%s plays for %v, want %v", stream, got, want)
	}
}

// wantRanges compares the ranges of a stream with starts and ends in seconds since began.
func (a *testArchive) wantRanges(stream string, began time.Time, want ...float64) {
	a.t.Helper()
	var got []float64
	for _, r := range a.mustWindow(stream).Ranges() {
		got = append(got, r.Start.Sub(began).Seconds(), r.End.Sub(began).Seconds())
	}
	if !slices.Equal(got, want) {
		a.t.Errorf("the ranges are %v, want %v", got, want)
	}
}

func storedFiles(t testing.TB, dir string) []string {
	t.Helper()
	names, err := filepath.Glob(filepath.Join(dir, "*", "*"+extension+formatVersion))
	proxytest.Must(t, err)
	return names
}

// diskUse returns the size of the files below dir, in blocks of 4 KiB.
func diskUse(dir string) (total int64) {
	filepath.Walk(dir, func(_ string, info fs.FileInfo, err error) error { //nolint:errcheck // files may vanish
		if err == nil && !info.IsDir() {
			total += (info.Size() + 4095) &^ 4095
		}
		return nil
	})
	return total
}
