package access

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/monitor/outcome"
	"weir/proxy/proxytest"
)

func TestMain(m *testing.M) { proxytest.Main(m) }

// testViewer returns a viewer with secrets in its path and query.
func testViewer(protocol string) *proxy.Viewer {
	return &proxy.Viewer{Addr: netip.MustParseAddrPort("192.0.2.7:50000"), Protocol: protocol,
		Subject: `ann "a"`, Method: "GET",
		Path: "/vod/key=s3cr/é.ts", Query: "token=s3cr", Target: "/vod?token=s3cr"}
}

// logTo runs a Log that writes to file, until stop is called.
func logTo(t *testing.T, file, format string) (l *Log, stop func()) {
	t.Helper()
	l, err := New(Options{File: file, Format: format}, io.Discard, zap.NewNop())
	proxytest.Must(t, err)
	return l, proxytest.Background(t, l.Run)
}

func read(t *testing.T, file string) string {
	t.Helper()
	text, err := os.ReadFile(file)
	proxytest.Must(t, err)
	return string(text)
}

func TestJSON(t *testing.T) {
	file := filepath.Join(t.TempDir(), "access.log")
	l, stop := logTo(t, file, "json")
	logEachKind(t, l)
	stop()
	text := read(t, file)
	if strings.Contains(text, "s3cr") {
		t.Errorf("a secret was logged:\n%s", text)
	}
	var got []string
	for line := range strings.Lines(text) {
		var e struct {
			Time, Viewer, User, Protocol, Method, Path, Cache string
			Status, Bytes                                     int
			Duration                                          *float64 `json:"duration_s"`
		}
		if err := json.Unmarshal([]byte(line), &e); err != nil || e.Duration == nil || e.Time == "" ||
			e.Viewer != "192.0.2.7:50000" || e.User != `ann "a"` {
			t.Errorf("%v: %s", err, line)
		}
		short, _ := json.Marshal([]any{e.Protocol, e.Method, e.Path, e.Status, e.Bytes, e.Cache})
		got = append(got, string(short))
	}
	want := `["HTTP/1.1","GET","/vod/key=…/é.ts",206,5,"miss"]
["HTTP/1.1","GET","/vod/key=…/é.ts",200,3,"hit"]
["RTSP/1.0","PLAY","/vod/key=…/é.ts",200,1001,""]
["RTSP/1.0","GET","/no",403,0,""]`
	if strings.Join(got, "\n") != want {
		t.Errorf("lines are\n%s\nwant\n%s", strings.Join(got, "\n"), want)
	}
}

func TestCommonLogFormat(t *testing.T) {
	file := filepath.Join(t.TempDir(), "access.log")
	l, stop := logTo(t, file, "common")
	logEachKind(t, l)
	stop()
	form := regexp.MustCompile(
		`^192\.0\.2\.7 - ann%20%22a%22 \[\d\d/\w{3}/\d{4}:\d\d:\d\d:\d\d [+-]\d{4}\] ` +
			`"(GET|PLAY) /[^ "]+ (HTTP/1\.1|RTSP/1\.0)" \d{3} \d+\n$`)
	lines := 0
	for line := range strings.Lines(read(t, file)) {
		if lines++; !form.MatchString(line) || strings.Contains(line, "s3cr") {
			t.Errorf("not in the Common Log Format: %q", line)
		}
	}
	if lines != 4 {
		t.Errorf("%d lines, want 4", lines)
	}
}

// After the log file is moved, new lines go to a new file of the same name.
func TestRotation(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "access.log")
	l, stop := logTo(t, file, "json")
	logEachKind(t, l)
	proxytest.WaitFor(t, "the first lines", func() bool { return strings.Count(read(t, file), "\n") == 4 })
	proxytest.Must(t, os.Rename(file, file+".1"))
	proxytest.WaitFor(t, "a new file", func() bool { _, err := os.Stat(file); return err == nil })
	logEachKind(t, l)
	stop()
	if before, after := strings.Count(read(t, file+".1"), "\n"), strings.Count(read(t, file), "\n"); before != 4 ||
		after != 4 {
		t.Errorf("%d and %d lines, want 4 and 4", before, after)
	}
}

// A full disk degrades the node's readiness.
func TestFullDisk(t *testing.T) {
	if _, err := os.Stat("/dev/full"); err != nil {
		t.Skip("no /dev/full")
	}
	l, err := New(Options{File: "/dev/full", Format: "json"}, io.Discard, zap.NewNop())
	proxytest.Must(t, err)
	logEachKind(t, l)
	l.flush()
	var degraded proxy.DegradedError
	if err := l.Ready(); !errors.As(err, &degraded) {
		t.Errorf("Ready() = %v, want that it is degraded", err)
	}
	proxytest.Must(t, l.file.Close())
}

// A fakeDisk accepts a limited number of bytes.
type fakeDisk struct {
	free int
	text bytes.Buffer
}

// Write implements io.Writer.
func (d *fakeDisk) Write(b []byte) (int, error) {
	n := min(len(b), d.free)
	d.free -= n
	d.text.Write(b[:n])
	if n < len(b) {
		return n, syscall.ENOSPC
	}
	return n, nil
}

// Unwritten lines are kept, complete and in order, until the disk has space. Beyond 8 MiB they are dropped and counted.
func TestLinesAreBufferedWhileDiskIsFull(t *testing.T) {
	d := &fakeDisk{free: 100}
	l, err := New(Options{File: "-", Format: "json"}, d, zap.NewNop())
	proxytest.Must(t, err)
	written := 0
	write := func() {
		written++
		l.Add(&outcome.Record{Viewer: &proxy.Viewer{Path: fmt.Sprint("/", written)}})
	}
	write()
	l.flush()
	write()
	l.flush()
	for l.lost < 10 {
		write()
	}
	d.free = 2 * maxBuffered
	l.flush()
	lines := 0
	for line := range strings.Lines(d.text.String()) {
		lines++
		if want := fmt.Sprintf(`"path":"/%d"`, lines); !json.Valid([]byte(line)) || !strings.Contains(line, want) {
			t.Fatalf("line %d is %q", lines, line)
		}
	}
	if lines != written-10 {
		t.Errorf("%d of %d lines were written, want all but the 10 dropped ones", lines, written)
	}
}

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(b []byte) (int, error) { return f(b) }

// Lines that arrive during a slow write that then fails count against the same limit.
func TestBufferIsBoundedDuringFailingWrites(t *testing.T) {
	var l *Log
	e := &outcome.Record{Viewer: &proxy.Viewer{Path: strings.Repeat("/x", 500)}}
	l, err := New(Options{File: "-"}, writerFunc(func([]byte) (int, error) {
		for lost := l.lost; l.lost == lost; {
			l.Add(e)
		}
		return 0, syscall.EIO
	}), zap.NewNop())
	proxytest.Must(t, err)
	l.Add(e)
	for range 3 {
		l.flush()
	}
	if len(l.buf) > maxBuffered+2<<10 {
		t.Errorf("%d bytes are buffered, want about %d", len(l.buf), maxBuffered)
	}
}

// BenchmarkHit measures what its record adds to a cache hit, which itself costs more than 15 µs.
func BenchmarkHit(b *testing.B) {
	l, err := New(Options{File: "-", Format: "json"}, io.Discard, zap.NewNop())
	proxytest.Must(b, err)
	v := proxytest.NewViewer("http", "/live/clock/segment-1234.ts", 1)
	res := cacheHit()
	for name, cfg := range map[string]outcome.Config{"log=off": {}, "log=on": {Log: l.Add}} {
		b.Run(name, func(b *testing.B) {
			recorder, rec := outcome.New(cfg), new(outcome.Record)
			b.ReportAllocs()
			for b.Loop() {
				*rec = outcome.NewRecord(v)
				rec.SetFastResponse(res)
				recorder.Add(rec)
				if len(l.buf) > flushThreshold {
					l.flush()
				}
			}
		})
	}
}

// BenchmarkSent measures what its record adds to a write of live packets, which itself costs at least 0.7 µs.
func BenchmarkSent(b *testing.B) {
	recording := outcome.New(outcome.Config{}).Gate(proxy.Open)
	for name, g := range map[string]proxy.Admitter{"record=off": proxy.Open, "record=on": recording} {
		b.Run(name, func(b *testing.B) {
			ticket, err := g.Admit(b.Context(), testViewer("rtsp"))
			proxytest.Must(b, err)
			for b.Loop() {
				ticket.Sent(1400)
			}
		})
	}
}
