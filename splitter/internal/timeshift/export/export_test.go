package export

import (
	"bytes"
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"

	"weir/proxy/monitor/event"
	"weir/proxy/proxytest"
	"weir/splitter/internal/format/manifest"
	"weir/splitter/internal/format/mpegts/tsrtp"
	"weir/splitter/internal/timeshift"
)

func TestMain(m *testing.M) { proxytest.Main(m) }

// An edge exports /live/show, whose segments are one TS packet with the second at which they start.
type edge struct {
	*Exporter
	running atomic.Pointer[Exporter] // the same, for the archive
	t       *testing.T
	began   time.Time
	dir     string
	onAir   rangeSet // if not nil, the rest is a fallback
	stop    func()
}

// simulate runs a test with an edge whose second 0 is the given time ago.
func simulate(t *testing.T, window, age time.Duration, test func(*testing.T, *edge)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		e, state := &edge{t: t, began: time.Now().Add(-age), dir: filepath.Join(t.TempDir(), "out")}, t.TempDir()
		a, err := timeshift.New(timeshift.Config{
			Dir: state, Budget: budget, Window: func(string) time.Duration { return window }, Log: zap.NewNop(),
			AwaitsExport: func(path string, r timeshift.Range) bool { return e.running.Load().IsPending(path, r) },
			IsFallback:   func(_, _ string, r timeshift.Range) bool { return e.onAir != nil && !e.onAir.overlaps(r) },
		})
		proxytest.Must(t, err)
		e.start(Config{
			Archive: a, StateDir: state, Log: zap.NewNop(), Events: event.NewLog(),
			DirOf: func(string) string { return e.dir }, IsRunning: func(string) bool { return false },
			CheckTracks: func(string) error { return nil },
		})
		proxytest.Go(t, a.Run)
		test(t, e)
	})
}

const (
	show   = "/live/show"
	budget = 256 << 10
)

func (e *edge) start(cfg Config) {
	e.Exporter = New(cfg)
	e.running.Store(e.Exporter)
	e.stop = proxytest.Go(e.t, e.Run)
	synctest.Wait()
}

// record writes segments of a length in seconds, each once it has ended.
func (e *edge) record(from, to, length int) {
	r := e.cfg.Archive.Record(show)
	defer r.Close()
	for at := from; at < to; at += length {
		packet := fmt.Appendf(nil, "\x47\x41\x00\x10%184d", at)
		in := &timeshift.Input{
			Rendition: timeshift.TransportRendition, Format: timeshift.Format{Tracks: []timeshift.Track{{Key: "ts"}}},
			Sequence: int64(1 + at/length), Zero: e.began, IsKey: true,
			Start: time.Duration(at) * time.Second, Duration: time.Duration(length) * time.Second,
			Pack: func(time.Duration) timeshift.Packed {
				return timeshift.Packed{Spans: []manifest.Span{{}}, Content: [][][]byte{{packet}}}
			},
		}
		time.Sleep(time.Until(e.began.Add(in.Start + in.Duration)))
		proxytest.Must(e.t, r.Write(e.t.Context(), in))
	}
}

// wantFiles waits for the end of a broadcast, and checks the segments of each file in the directory.
func (e *edge) wantFiles(want ...string) {
	e.t.Helper()
	time.Sleep(20 * time.Second)
	var got []string
	entries, _ := os.ReadDir(e.dir)
	for _, entry := range entries {
		ts, err := os.ReadFile(filepath.Join(e.dir, entry.Name()))
		proxytest.Must(e.t, err)
		var segments []string
		for p := range slices.Chunk(ts, tsrtp.PacketSize) {
			if !tsrtp.IsDiscontinuous(p) {
				segments = append(segments, string(bytes.TrimSpace(p[4:])))
			}
		}
		got = append(got, cmp.Or(strings.Join(segments, " "), "empty"))
	}
	if !slices.Equal(got, want) {
		e.t.Errorf("the files have %q, want %q; the status is %+v", got, want, e.Status(show))
	}
}

func (e *edge) wantError(text string) {
	e.t.Helper()
	if got := e.Status(show).Error; !strings.Contains(got, text) || text == "" && got != "" {
		e.t.Errorf("the error is %q, want %q", got, text)
	}
}

func TestShortGapDoesNotSplitBroadcast(t *testing.T) {
	simulate(t, time.Hour, 0, func(t *testing.T, e *edge) {
		e.record(0, 4, 2)
		e.record(12, 16, 2)
		e.record(28, 30, 2)
		e.wantFiles("0 2 12 14", "28")
		events, last := e.cfg.Events.Recent(), filepath.Join(e.dir, "live-show-20000101-000028Z.ts")
		isLast := func(x event.Event) bool { return x.File == last }
		if len(events) != 2 || !slices.ContainsFunc(events, isLast) || e.Status(show).LastFile != last {
			t.Errorf("the events are %+v, and the status is %+v", events, e.Status(show))
		}
	})
}

func TestLongBroadcastIsCutHourly(t *testing.T) {
	simulate(t, 24*time.Hour, 8400*time.Second, func(_ *testing.T, e *edge) {
		e.record(0, 8400, 700)
		e.wantFiles("0 700 1400 2100 2800", "3500 4200 4900 5600 6300", "7000 7700")
	})
}

func TestShortWindowLosesNothing(t *testing.T) {
	simulate(t, 26*time.Second, 0, func(_ *testing.T, e *edge) {
		e.record(0, 44, 4)
		e.wantFiles("0 4 8", "12 16 20", "24 28 32", "36 40")
		e.wantError("")
	})
}

func TestRestartNeitherLosesNorRepeats(t *testing.T) {
	simulate(t, time.Hour, 0, func(t *testing.T, e *edge) {
		e.record(0, 8, 4)
		e.stop()
		e.start(e.cfg)
		e.wantError("interrupted")
		e.wantFiles("0 4")
		e.stop()
		e.start(e.cfg)
		proxytest.Must(t, os.Remove(e.Status(show).LastFile))
		e.wantFiles()
		e.wantError("")
	})
}

func TestCrashWhilePublishing(t *testing.T) {
	for name, step := range map[string]func(from, to string) error{
		"staged": func(_, _ string) error { return nil }, "linked": os.Link, "renamed": os.Rename,
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, time.Hour, 0, func(t *testing.T, e *edge) {
				e.record(0, 8, 4)
				e.stop()
				f := &stagedFile{e.dir + "/temp", e.dir + "/name.ts", e.cfg.Archive.Status().Streams[0].Stored}
				e.ledger.Streams[key(show)].Staged = f
				proxytest.Must(t, cmp.Or(os.Mkdir(e.dir, 0o700), os.WriteFile(f.Temp, nil, 0o600), e.save()))
				proxytest.Must(t, step(f.Temp, f.Name))
				e.start(e.cfg)
				e.wantFiles("empty")
				e.wantError("")
			})
		})
	}
}

func TestFailureIsMadeUpWithoutOverwriting(t *testing.T) {
	simulate(t, time.Hour, 0, func(t *testing.T, e *edge) {
		proxytest.Must(t, os.WriteFile(e.dir, nil, 0o600))
		e.record(0, 4, 2)
		e.wantFiles()
		e.wantError("not a directory")
		synctest.Wait()
		taken := filepath.Join(e.dir, "live-show-20000101-000000Z.ts")
		proxytest.Must(t, cmp.Or(os.Remove(e.dir), os.Mkdir(e.dir, 0o700), os.WriteFile(taken, nil, 0o600)))
		e.wantFiles("0 2", "empty")
		e.wantError("")
	})
}

func TestMediaOutlastsItsWindowUntilItIsExported(t *testing.T) {
	simulate(t, 20*time.Second, 0, func(t *testing.T, e *edge) {
		e.record(0, 8, 4)
		e.stop()
		time.Sleep(time.Hour)
		e.start(e.cfg)
		e.wantFiles("0 4")
		e.wantError("")
		if used := e.cfg.Archive.Status().Used; used > 0 {
			t.Errorf("%d bytes have not expired after their export", used)
		}
	})
}

func TestStopWritesWhatIsPending(t *testing.T) {
	simulate(t, time.Hour, time.Minute, func(t *testing.T, e *edge) {
		e.record(0, 4, 2)
		e.record(56, 60, 2)
		began := time.Now()
		e.Finish(time.Minute)
		if d := time.Since(began); d > 0 {
			t.Errorf("the stop has waited for %v", d)
		}
		e.wantFiles("0 2", "56 58")
		e.start(e.cfg)
		e.wantFiles("0 2", "56 58")
		e.wantError("")
	})
}

func TestAlertPrecedesALoss(t *testing.T) {
	simulate(t, 20*time.Second, 0, func(t *testing.T, e *edge) {
		proxytest.Must(t, os.WriteFile(e.dir, nil, 0o600))
		at := 0
		for ; e.cfg.Archive.Alerts() == nil && at < 1000; at += 10 {
			e.record(at, at+10, 10)
		}
		if stored := e.cfg.Archive.Status().Streams[0].Stored; !stored[0].Start.Equal(e.began) || at == 1000 {
			t.Fatalf("after %d s, %v is stored, and the alerts are %v", at, stored, e.cfg.Archive.Alerts())
		}
		e.record(at, 2*at, 10)
		synctest.Wait()
		proxytest.Must(t, os.Remove(e.dir))
		time.Sleep(time.Minute)
		e.wantError("deleted from the window")
		if alerts := e.cfg.Archive.Alerts(); alerts != nil {
			t.Errorf("after the export, the alerts are %v", alerts)
		}
	})
}

func TestLedgerThatCannotBeSavedIsReported(t *testing.T) {
	simulate(t, time.Hour, 0, func(t *testing.T, e *edge) {
		proxytest.Must(t, os.Mkdir(filepath.Join(e.cfg.StateDir, ledgerName+tempSuffix), 0o700))
		e.record(0, 10, 2)
		e.wantError(ledgerName)
	})
}

func TestFallbackIsAGap(t *testing.T) {
	simulate(t, time.Hour, 0, func(t *testing.T, e *edge) {
		for _, from := range []time.Duration{30, 38, 70} {
			start := e.began.Add(from * time.Second)
			e.onAir = append(e.onAir, timeshift.Range{Start: start, End: start.Add(4 * time.Second)})
		}
		e.record(0, 100, 2)
		if last := e.Status(show).LastFile; !strings.HasSuffix(last, "000110Z.ts") {
			t.Errorf("while the fallback plays, the last file is %q", last)
		}
		e.wantFiles("30 32 38 40", "70 72")
		if s := e.Status(show); !s.PendingSince.IsZero() || s.Error != "" {
			t.Errorf("the status is %+v", s)
		}
	})
}
