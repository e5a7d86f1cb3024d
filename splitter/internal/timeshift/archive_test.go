package timeshift

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"weir/proxy"
	"weir/proxy/monitor/event"
	"weir/proxy/proxytest"
	"weir/proxy/sys/osfile"
	"weir/splitter/internal/format/manifest"
)

func TestWindowSlides(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, began := t.TempDir(), time.Now()
		a := startArchive(t, time.Minute, Config{Dir: dir})
		w := a.writer("/tv")
		w.record(testSegment)
		first := a.list("/tv")[0]
		w.record(118 * time.Second)
		a.wantRanges("/tv", began, 60, 120)
		if d := a.play("/tv"); d < 70*time.Second || d > 82*time.Second {
			t.Errorf("%v are kept, want the window, the grace, and at most one file more", d)
		}
		if _, err := a.Read(t.Context(), first); proxytest.ReasonOf(err) != proxy.NotFound {
			t.Errorf("reading a deleted segment: %v", err)
		}
		r := Range{began.Add(89 * time.Second), began.Add(92 * time.Second)}
		if got, _ := a.mustWindow("/tv").Segments(t.Context(), MainRendition, r); len(got) != 2 {
			t.Errorf("%d segments overlap 89 s to 92 s, want 2", len(got))
		}

		w.close()
		time.Sleep(2 * time.Minute)
		if _, err := a.Window(t.Context(), "/tv"); proxytest.ReasonOf(err) != proxy.NotFound {
			t.Errorf("the window of a stream that has ended: %v", err)
		}
		if left, _ := os.ReadDir(dir); len(left) != 1 || a.Status().Used != 0 {
			t.Errorf("%v and %d bytes are left, want only the lock", left, a.Status().Used)
		}
	})
}

func TestWindowIsTheSameUntilItChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := startArchive(t, time.Hour, Config{Dir: t.TempDir()})
		w := a.writer("/tv")
		w.record(testSegment)
		before := a.mustWindow("/tv")
		time.Sleep(time.Second)
		if a.mustWindow("/tv") != before {
			t.Error("the window has changed without a segment")
		}
		w.record(testSegment)
		if old, _ := before.Segments(t.Context(), MainRendition, Range{}); len(old) != 1 || len(a.list("/tv")) != 2 {
			t.Error("the new segment must be in the new window only")
		}
	})
}

func TestSegmentsSurviveARestart(t *testing.T) {
	streams := []string{"/tv/one", "/TV-one", "/../..", "/новости", "/\xff%41", strings.Repeat("/x", 999)}
	synctest.Test(t, func(t *testing.T) {
		cfg := Config{Dir: t.TempDir()}
		a := startArchive(t, time.Hour, cfg)
		want := Segment{
			Format: &Format{Run: 3, HasID3: true}, Number: 9, Start: time.Unix(0, time.Now().UnixNano()),
			Duration: time.Second, IsGap: true, Spans: []manifest.Span{{Start: 1 << 50, Duration: 90000}},
			Splices: []manifest.Splice{{ID: 4, Section: []byte{0xfc}, IsIn: true, Out: &manifest.Splice{ID: 3}}},
		}
		for _, stream := range streams {
			proxytest.Must(t, a.writer(stream).append(&want, nil))
		}
		a.stop()
		a = startArchive(t, time.Hour, cfg)
		for _, stream := range streams {
			got := *a.list(stream)[0]
			got.file, got.extent = nil, extent{}
			if !reflect.DeepEqual(got, want) {
				t.Errorf("%.20q has %+v, want %+v", stream, got, want)
			}
		}
		if n := len(storedFiles(t, cfg.Dir)); n != len(streams) {
			t.Errorf("%d files for %d streams", n, len(streams))
		}
	})
}

// The copy of a directory that is being written is what kill -9 leaves behind.
func TestRecoveryKeepsWholeSegments(t *testing.T) {
	for name, c := range map[string]struct {
		damage func(b []byte, last extent) []byte
		want   int
	}{
		"intact":         {func(b []byte, _ extent) []byte { return b }, 3},
		"torn content":   {func(b []byte, _ extent) []byte { return b[:len(b)-1] }, 2},
		"torn entry":     {func(b []byte, e extent) []byte { return b[:e.offset-3] }, 2},
		"zeros appended": {func(b []byte, _ extent) []byte { return append(b, make([]byte, 1<<16)...) }, 3},
		"lost page":      {func(b []byte, e extent) []byte { clear(b[e.offset-200:][:10]); return b }, 1},
		"torn header":    {func(b []byte, _ extent) []byte { return b[:20] }, 0},
		"only zeros":     {func(b []byte, _ extent) []byte { clear(b); return b }, 0},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				old, dir := startArchive(t, time.Hour, Config{Dir: t.TempDir()}), t.TempDir()
				old.writer("/tv").record(3 * testSegment)
				proxytest.Must(t, os.CopyFS(dir, os.DirFS(old.cfg.Dir)))
				last := old.list("/tv")[2].extent
				rewrite(t, storedFiles(t, dir)[0], func(b []byte) []byte { return c.damage(b, last) })

				a := startArchive(t, time.Hour, Config{Dir: dir})
				a.writer("/tv").record(testSegment)
				a.wantPlay("/tv", time.Duration(c.want+1)*testSegment)
				a.stop()
				a = startArchive(t, time.Hour, Config{Dir: dir})
				a.wantPlay("/tv", time.Duration(c.want+1)*testSegment)
				if got, charged := diskUse(dir), a.Status().Used; got > charged {
					t.Errorf("%d bytes are on disk, and %d charged", got, charged)
				}
			})
		})
	}
}

func rewrite(t *testing.T, name string, change func([]byte) []byte) {
	t.Helper()
	b, err := os.ReadFile(name)
	proxytest.Must(t, err)
	proxytest.Must(t, os.WriteFile(name, change(b), 0o600))
}

func TestDamageOfSealedFiles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := Config{Dir: t.TempDir()}
		a := startArchive(t, time.Minute, cfg)
		a.writer("/tv").record(30 * time.Second)
		a.stop()
		files := storedFiles(t, cfg.Dir)
		rewrite(t, files[0], func(b []byte) []byte { b[len(b)-10]++; return b }) // the index
		rewrite(t, files[2], func([]byte) []byte { return nil })
		a = startArchive(t, time.Minute, cfg)
		a.wantPlay("/tv", 20*time.Second)

		s := a.list("/tv")[5]
		rewrite(t, files[1], func(b []byte) []byte { b[s.extent.offset+9]++; return b })
		if _, err := a.ReadOnce(t.Context(), s); proxytest.ReasonOf(err) != proxy.NotFound {
			t.Errorf("reading a damaged segment: %v", err)
		}
		if got := a.Status().LastError; !strings.Contains(got, files[1]) {
			t.Errorf("the status has the error %q", got)
		}
	})
}

func TestUnreadableFileBecomesAGap(t *testing.T) {
	for name, c := range map[string]struct {
		damage func(b []byte) []byte
		isSeen bool // without a read
		want   []float64
	}{
		"empty":     {func([]byte) []byte { return nil }, true, []float64{0, 10, 20, 30}},
		"truncated": {func(b []byte) []byte { return b[:len(b)/2] }, true, []float64{0, 14, 20, 30}},
		"zeros":     {func(b []byte) []byte { clear(b); return b }, false, []float64{0, 10, 20, 30}},
		"lost pages": {
			func(b []byte) []byte { clear(b[len(b)/2 : len(b)*7/8]); return b }, false, []float64{0, 14, 20, 30},
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				a, began := startArchive(t, time.Minute, Config{Dir: t.TempDir()}), time.Now()
				a.writer("/tv").record(30 * time.Second)
				listed := a.list("/tv")
				rewrite(t, storedFiles(t, a.cfg.Dir)[1], c.damage)
				if !c.isSeen {
					if _, err := a.Read(t.Context(), listed[9]); proxytest.ReasonOf(err) != proxy.NotFound {
						t.Errorf("reading a damaged segment: %v", err)
					}
				}
				time.Sleep((checkRounds + 2) * tidyInterval)
				a.wantRanges("/tv", began, c.want...)
				a.wantPlay("/tv", time.Duration(c.want[1]+10)*time.Second)
				if alerts := a.Alerts(); len(alerts) != 1 || !strings.Contains(alerts[0].Error, "damaged") {
					t.Errorf("the alerts are %v", alerts)
				}
			})
		})
	}
}

func TestFileReturnsWhenItIsReadableAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, began := startArchive(t, 3*time.Minute, Config{Dir: t.TempDir()}), time.Now()
		a.writer("/tv").record(30 * time.Second)
		name, aside := storedFiles(t, a.cfg.Dir)[1], filepath.Join(t.TempDir(), "file")
		proxytest.Must(t, errors.Join(os.Rename(name, aside), os.Mkdir(name, 0o700))) // even root cannot read that
		a.wantPlay("/tv", 20*time.Second)
		a.wantRanges("/tv", began, 0, 10, 20, 30)
		proxytest.Must(t, errors.Join(os.Remove(name), os.Rename(aside, name)))
		time.Sleep(retryDelay + checkRounds*tidyInterval)
		a.wantPlay("/tv", 30*time.Second)
	})
}

func TestForeignFilesAreLeftAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		foreign := map[string]string{
			"notes.txt": "", "backup/main_1_1.wts1": "", directoryOf("/tv") + "/notes.txt": "",
			directoryOf("/tv") + "/main_1_1.wts2": "", directoryOf("/tv") + "/main_2_2.wts1": "WEIRTS2\nfuture",
		}
		for name, text := range foreign {
			proxytest.Must(t, os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o700))
			proxytest.Must(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
		}
		a := startArchive(t, time.Minute, Config{Dir: dir})
		w := a.writer("/tv")
		w.record(testSegment)
		w.close()
		time.Sleep(2 * time.Minute)
		for name := range foreign {
			_, err := os.Stat(filepath.Join(dir, name))
			proxytest.Must(t, err)
		}
		if got := a.Status().LastError; !strings.Contains(got, errVersion.Error()) {
			t.Errorf("the status has the error %q", got)
		}
	})
}

// watchBudget fails the test if any write leaves more than the budget on disk.
func watchBudget(t *testing.T) func(*Archive) {
	return func(a *Archive) {
		a.disk.write = func(f *os.File, b []byte) (int, error) {
			n, err := f.Write(b)
			if got := diskUse(a.cfg.Dir); got > a.cfg.Budget {
				t.Errorf("%d bytes are on disk, with a budget of %d", got, a.cfg.Budget)
			}
			return n, err
		}
	}
}

func TestBudgetShrinksWindowsInProportion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		windows := map[string]time.Duration{"/short": time.Hour, "/long": 3 * time.Hour}
		cfg := Config{Dir: t.TempDir(), Budget: 2 << 20, Window: func(s string) time.Duration { return windows[s] }}
		a := startArchive(t, 0, cfg, watchBudget(t))
		short, long := a.writer("/short"), a.writer("/long")
		short.size, long.size = 30_000, 30_000
		for range 60 {
			proxytest.Must(t, short.next())
			proxytest.Must(t, long.writeAt(time.Now().Add(-testSegment)))
		}
		if s, l := a.play("/short"), a.play("/long"); l < 2*s || l > 4*s || s+l < 100*time.Second {
			t.Errorf("the windows have %v and %v, want 1:3 and most of the budget", s, l)
		}
		a.stop()

		cfg.Budget /= 4
		startArchive(t, 0, cfg)
		synctest.Wait()
		if got := diskUse(cfg.Dir); got > cfg.Budget || got < cfg.Budget/2 {
			t.Errorf("%d bytes are on disk after lowering the budget to %d", got, cfg.Budget)
		}
	})
}

func TestOpenFilesStayWithinTheBudget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := startArchive(t, time.Hour, Config{Dir: t.TempDir(), Budget: 300_000}, watchBudget(t))
		for i := range 20 { // each keeps its file open
			w := a.writer(fmt.Sprint("/", i))
			w.size = 30_000
			w.record(testSegment)
		}
		w := a.writer("/large")
		w.size = 300_000
		if err := w.next(); !errors.Is(err, errBudget) {
			t.Errorf("appending more than the budget: %v", err)
		}
		a.wantPlay("/19", testSegment)
	})
}

func TestStreamWithoutARuleIsKeptForAWhile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := Config{Dir: t.TempDir()}
		a := startArchive(t, 24*time.Hour, cfg)
		a.writer("/tv").record(time.Minute)
		a.stop()
		a = startArchive(t, 0, cfg)
		time.Sleep(orphanTTL / 2)
		a.window.Store(int64(24 * time.Hour))
		a.wantPlay("/tv", time.Minute)
		a.window.Store(0)
		time.Sleep(orphanTTL + time.Minute)
		if left := storedFiles(t, cfg.Dir); len(left) > 0 {
			t.Errorf("%v are left", left)
		}
	})
}

func TestNothingExpiresAtOnceAfterAStartOrAClockStep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := startArchive(t, time.Minute, Config{Dir: t.TempDir()})
		proxytest.Must(t, a.writer("/tv").writeAt(time.Now().Add(-time.Hour)))
		time.Sleep(startupDelay / 2)
		a.noteClockStep(time.Hour)
		time.Sleep(clockStepDelay / 2)
		kept := len(storedFiles(t, a.cfg.Dir))
		time.Sleep(clockStepDelay)
		if left := len(storedFiles(t, a.cfg.Dir)); kept != 1 || left != 0 {
			t.Errorf("%d files at first and %d in the end, want 1 and 0", kept, left)
		}
	})
}

func (a *testArchive) wantGaps(want int) {
	a.t.Helper()
	events := a.cfg.Events.Recent()
	if len(events) != want || events[0].Type != event.TimeshiftGap || events[0].Error == "" {
		a.t.Errorf("the events are %+v, want %d gaps", events, want)
	}
}

func TestFullDiskMakesAGap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var isFull atomic.Bool
		began := time.Now()
		a := startArchive(t, time.Hour, Config{Dir: t.TempDir()}, func(a *Archive) {
			a.disk.write = func(f *os.File, b []byte) (int, error) {
				if isFull.Load() {
					n, _ := f.Write(b[:len(b)/2])
					return n, syscall.ENOSPC
				}
				return f.Write(b)
			}
		})
		w := a.writer("/tv")
		fill := func(d time.Duration) {
			isFull.Store(true)
			defer isFull.Store(false)
			for range d / testSegment {
				if w.next() == nil || !a.Status().Streams[0].IsFailing {
					t.Fatal("the failure is not reported")
				}
			}
		}
		w.record(10 * time.Second)
		fill(10 * time.Second)
		w.record(80 * time.Second)
		a.wantRanges("/tv", began, 0, 10, 20, 100)
		a.wantPlay("/tv", 90*time.Second)
		a.wantGaps(1)

		fill(40 * time.Second) // long enough to give up the oldest file
		w.record(20 * time.Second)
		a.wantRanges("/tv", began, 20, 100, 140, 160)
		a.wantGaps(2)
		if s := a.Status(); s.Streams[0].IsFailing || s.Used != s.Streams[0].Bytes {
			t.Errorf("the status is %+v", s)
		}
	})
}

func TestBudgetFollowsFreeSpace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size = 400 << 10
		a := startArchive(t, time.Hour, Config{Dir: t.TempDir()}, func(a *Archive) {
			a.disk.space = func(dir string) (int64, int64) { return size - diskUse(dir), size }
		})
		w := a.writer("/tv")
		w.size = 30 << 10
		w.record(40 * time.Second)
		s := a.Status().Streams[0]
		if used := diskUse(a.cfg.Dir); used > size || used < size/2 || len(s.Ranges) != 1 || s.Kept > 30*time.Second {
			t.Errorf("%d bytes are used, and the status is %+v", used, s)
		}
	})
}

func TestFullDiskKeepsAnEndedBroadcast(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var free atomic.Int64
		free.Store(1 << 30)
		a := startArchive(t, time.Hour, Config{Dir: t.TempDir()}, func(a *Archive) {
			a.disk.space = func(string) (int64, int64) { return free.Load(), 1 << 30 }
		})
		began := time.Now()
		a.writer("/tv").record(10 * time.Second)
		free.Store(0)
		time.Sleep(time.Minute)
		a.wantRanges("/tv", began, 0, 10)
	})
}

func TestBudgetSparesMediaThatAwaitsItsExport(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := Config{Dir: t.TempDir(), Budget: 256 << 10}
		cfg.AwaitsExport = func(stream string, _ Range) bool { return stream == "/event" }
		a := startArchive(t, time.Hour, cfg)
		a.writer("/event").record(10 * time.Second)
		a.writer("/tv").record(5 * time.Minute)
		a.wantPlay("/event", 10*time.Second)
		a.stop()

		cfg.Budget = 1000
		a = startArchive(t, time.Hour, cfg)
		time.Sleep(lossNotice - tidyInterval)
		a.wantPlay("/event", 10*time.Second)
		if alerts := a.Alerts(); len(alerts) != 1 || alerts[0].Message != crowdedMessage {
			t.Errorf("the alerts are %v", alerts)
		}
		time.Sleep(2 * tidyInterval)
		if used := a.Status().Used; used > 0 {
			t.Errorf("%d bytes are used", used)
		}
	})
}

func TestListingFollowsDeletedFiles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, began := startArchive(t, time.Minute, Config{Dir: t.TempDir()}), time.Now()
		a.writer("/tv").record(26 * time.Second)
		before := a.Status().Used
		proxytest.Must(t, os.Remove(storedFiles(t, a.cfg.Dir)[1]))
		time.Sleep((checkRounds + 1) * tidyInterval)
		a.wantRanges("/tv", began, 0, 10, 20, 26)
		if s := a.Status(); s.Used >= before || s.Streams[0].Kept != time.Minute {
			t.Errorf("the status is %+v", s)
		}
	})
}

func TestHangingDiskBlocksOnlyItsRecorder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var hangs atomic.Bool
		resume := make(chan struct{})
		a := startArchive(t, time.Minute, Config{Dir: t.TempDir()}, func(a *Archive) {
			a.disk.write = func(f *os.File, b []byte) (int, error) {
				if hangs.Load() {
					<-resume
				}
				return f.Write(b)
			}
			a.disk.seal = func(f file) (file, error) { <-resume; return f.seal() }
		})
		w := a.writer("/tv")
		w.record(14 * time.Second) // sealing does not delay it
		hangs.Store(true)
		var wg sync.WaitGroup
		wg.Go(func() { w.record(testSegment) })
		time.Sleep(15 * time.Second)
		a.wantPlay("/tv", 14*time.Second)
		if !a.Status().Streams[0].IsFailing {
			t.Error("the status does not show the failure")
		}
		close(resume)
		wg.Wait()
		a.fail("/tv", errBehind, time.Second)
		a.wantGaps(1)
	})
}

func TestFilesExpireAlthoughTheyCannotBeSealed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := startArchive(t, time.Minute, Config{Dir: t.TempDir()}, func(a *Archive) {
			a.disk.seal = func(f file) (file, error) { return f, syscall.EIO }
		})
		a.writer("/tv").record(3 * time.Minute)
		if d := a.play("/tv"); d < time.Minute || d > 82*time.Second {
			t.Errorf("%v are kept", d)
		}
	})
}

func TestRecordingResumesAfterItsDirectoryIsDeleted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := startArchive(t, time.Hour, Config{Dir: t.TempDir()})
		w := a.writer("/tv")
		w.record(4 * time.Second)
		synctest.Wait() // the check for missing files is due now, and must not see the deletion before the writer
		proxytest.Must(t, os.RemoveAll(a.cfg.Dir))
		if w.next() == nil {
			t.Error("a deleted file has taken a segment")
		}
		w.record(6 * time.Second)
		a.wantPlay("/tv", 6*time.Second)
	})
}

func TestUpgradeHandsTheDirectoryOver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := Config{Dir: t.TempDir(), Window: func(string) time.Duration { return time.Hour }}
		old := startArchive(t, 0, cfg)
		if _, err := New(cfg); !errors.Is(err, osfile.ErrInUse) {
			t.Errorf("opening a directory that is in use: %v", err)
		}
		w, stuck := old.writer("/tv"), old.writer("/stuck")
		w.record(10 * time.Second)
		cfg.IsSuccessor = true
		next := startArchive(t, 0, cfg)
		old.Yield()
		yieldedAt := time.Now()
		if _, err := old.newAppender(t.Context(), "/new", MainRendition, time.Now()); !errors.Is(err, errNotOwner) {
			t.Errorf("a new appender after Yield: %v", err)
		}
		w.record(4 * time.Second)
		w.close()
		next.wantPlay("/tv", 14*time.Second)

		w = next.writer("/tv")
		if d := time.Since(yieldedAt); d < yieldTimeout || d > yieldTimeout+time.Second {
			t.Errorf("the new process has the directory after %v", d)
		}
		if err := stuck.next(); !errors.Is(err, errNotOwner) {
			t.Errorf("appending after the directory was released: %v", err)
		}
		w.record(6 * time.Second)
		next.wantPlay("/tv", 20*time.Second)
		old.wantPlay("/tv", 20*time.Second)
	})
}

func TestViewersShareOneRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		metrics := prometheus.NewPedanticRegistry()
		a := startArchive(t, time.Minute, Config{Dir: t.TempDir(), Metrics: metrics})
		a.writer("/tv").record(30 * time.Second)
		var wg sync.WaitGroup
		for range 150 {
			wg.Go(func() { a.wantPlay("/tv", 30*time.Second) })
		}
		wg.Wait()
		families, err := metrics.Gather()
		proxytest.Must(t, err)
		got := map[string]float64{}
		for _, f := range families {
			m := f.GetMetric()[0]
			name := strings.TrimPrefix(f.GetName(), "weir_timeshift_")
			got[name] = m.GetCounter().GetValue() + m.GetGauge().GetValue()
		}
		read, written := got["read_bytes_total"], got["written_bytes_total"]
		if read != 15*1008 || written != read || got["recorded_seconds"] != 30 {
			t.Errorf("the metrics are %v, want 15 segments of 1008 bytes written and read", got)
		}
	})
}

func TestNilArchiveKeepsNothing(t *testing.T) {
	var a *Archive
	a.Yield()
	_, err := a.Window(t.Context(), "/tv")
	if proxytest.ReasonOf(err) != proxy.NotFound || a.Keeps("/tv") != 0 || a.Status().Streams != nil {
		t.Errorf("a nil archive has a window: %v", err)
	}
}

func TestLateDirectory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mount := filepath.Join(t.TempDir(), "nas")
		proxytest.Must(t, os.WriteFile(mount, nil, 0o600)) // stops root, too
		a := startArchive(t, time.Hour, Config{Dir: filepath.Join(mount, "past")})
		time.Sleep(time.Minute)
		if alerts := a.Alerts(); len(alerts) != 1 {
			t.Errorf("alerts without the directory: %+v", alerts)
		}
		proxytest.Must(t, os.Remove(mount))
		a.writer("/tv").record(3 * testSegment)
		a.wantPlay("/tv", 3*testSegment)
		if alerts := a.Alerts(); alerts != nil {
			t.Errorf("alerts with the directory: %+v", alerts)
		}
	})
}
