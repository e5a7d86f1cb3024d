package load

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"flag"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
	"weir/proxy/server/origintest"
)

func TestLoadQuantiles(t *testing.T) {
	f := func(n int, want *quantiles) {
		t.Helper()
		var d []time.Duration
		for i := range n { // n, 1, n-1, 2 …
			d = append(d, time.Duration([]int{n - i/2, 1 + i/2}[i%2])*time.Millisecond)
		}
		if got := quantilesOf(d); fmt.Sprint(got) != fmt.Sprint(want) {
			t.Errorf("of 1 to %d ms: %v, want %v", n, got, want)
		}
	}
	f(0, nil)
	f(1, &quantiles{1, 1, 1})
	f(2, &quantiles{1, 2, 2})
	f(3, &quantiles{2, 3, 3})
	f(100, &quantiles{50, 99, 100})
	f(101, &quantiles{51, 100, 101})
	f(1000, &quantiles{500, 990, 1000})
}

func TestLoadReasons(t *testing.T) {
	r := errorCounts(nil)
	for i := range 3 * maxReasons {
		r = r.with(fmt.Sprint(i), 2)
	}
	r = r.with("0", 1)
	if len(r) != maxReasons+1 || r["0"] != 3 || r[otherReasons] != 4*maxReasons || r.total() != 6*maxReasons+1 {
		t.Errorf("%v", r)
	}
}

func TestLoadReasonOf(t *testing.T) {
	f := func(err error, want string) {
		t.Helper()
		u := parseOptions(t, "rtsp://joe:secret@h:8554/live?token=secret").url
		if got := errorReason(err, u); got != want {
			t.Errorf("reasonOf(%v) = %q, want %q", err, got, want)
		}
	}
	op := func(port int) error {
		at := &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: port}
		return fmt.Errorf("connection ended: %w", &net.OpError{
			Op: "read", Net: "tcp", Source: at, Addr: at, Err: os.ErrDeadlineExceeded,
		})
	}
	f(op(1000), "connection ended: read: i/o timeout")
	f(op(2000), "connection ended: read: i/o timeout")
	f(fmt.Errorf("x: %w", &net.OpError{Op: "read", Net: "tcp", Err: os.NewSyscallError("read", syscall.ECONNRESET)}),
		"x: read: connection reset by peer")
	f(errors.New("play rtsp://h:8554/live: DESCRIBE: 404"), "DESCRIBE: 404")
	f(fmt.Errorf("view: %w", &tls.CertificateVerificationError{Err: errors.New("old")}),
		"view: tls: failed to verify certificate: old (-insecure skips this check)")
	f(errors.New(strings.Repeat("é", maxReason)), strings.Repeat("é", maxReason/2))
	f(errors.New("x"+strings.Repeat("é", maxReason)), "x"+strings.Repeat("é", maxReason/2-1))
}

// parseOptions returns validated options for url and further flags.
func parseOptions(t testing.TB, url string, args ...string) *Options {
	t.Helper()
	fs := flag.NewFlagSet("load", flag.ContinueOnError)
	l := Flags(fs)
	proxytest.Must(t, fs.Parse(append(args, "-url", url)))
	proxytest.Must(t, l.Validate())
	return l
}

// A fakeClient receives 1000 bytes per millisecond between the times from and to.
type fakeClient struct {
	clientStats
	from, to time.Duration
	dies     time.Duration // when it disconnects; 0 means never

	mu   sync.Mutex
	came time.Time
}

func (s *fakeClient) watch(ctx context.Context) error {
	s.mu.Lock()
	s.came = time.Now()
	s.mu.Unlock()
	if s.dies == 0 {
		<-ctx.Done()
		return nil
	}
	if proxy.Sleep(ctx, s.dies) {
		return errors.New("cut")
	}
	return nil
}

func (s *fakeClient) progress() (opened bool, bytes uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.came.IsZero() {
		return false, 0
	}
	got := min(time.Since(s.came), s.to)
	return true, 1000 * uint64(max(got-s.from, 0)/time.Millisecond)
}

func (s *fakeClient) stats() clientStats { return s.clientStats }

// runFakes runs a load test in a synctest bubble until it ends or the time stop has passed.
func runFakes(t *testing.T, stop time.Duration, length string, seats ...*fakeClient) (rep *Report) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		r := New(parseOptions(t, "rtsp://h/x", "-viewers", fmt.Sprint(len(seats)), "-for", length, "-every", "100ms"))
		for i := range seats {
			r.clients[i] = seats[i]
		}
		ctx, cancel := context.WithTimeout(t.Context(), stop)
		defer cancel()
		rep = r.Run(ctx, NewBar(nil, r.Length))
	})
	return rep
}

// Rates cover the second half and only viewers that are alive. A viewer that was disconnected or received nothing
// counts as failed.
func TestLoadRun(t *testing.T) {
	const ever = time.Hour
	after := [numMilestones]time.Duration{time.Millisecond, 2 * time.Millisecond, 0}
	rep := runFakes(t, ever, "10s",
		&fakeClient{to: ever, clientStats: clientStats{milestones: after, packets: 10, lost: 1, reordered: 2}},
		&fakeClient{to: ever, clientStats: clientStats{milestones: after, packets: 10}},
		&fakeClient{to: 7 * time.Second},
		&fakeClient{to: 4 * time.Second}, // receives nothing in the second half
		&fakeClient{to: ever, dies: 8 * time.Second},
		&fakeClient{to: ever, dies: time.Second},
		&fakeClient{clientStats: clientStats{stalled: true, lost: 1000}},
	)
	want := &Report{Seconds: 10, Viewers: 7, Opened: 7, Alive: 3, Failed: 3, Stalled: 1,
		Reasons: errorCounts{"no data in the second half": 1, "cut": 2}, isSecondHalf: true, MbitMedian: 8,
		Bytes: rep.Bytes, MbitPerS: rep.MbitPerS,
		MbitMin: 3.52, // 2.2 s of 5 s, because it started 200 ms after the first
		rtspReport: &rtspReport{
			Packets: 20, Lost: 1, Reordered: 2, PlayMs: &quantiles{1, 1, 1}, PacketMs: &quantiles{2, 2, 2},
		}}
	wantSame(t, rep, want)
	if err := rep.Err(); err == nil || err.Error() != "3 of 7 viewers failed" {
		t.Errorf("verdict: %v", err)
	}
}

func wantSame(t testing.TB, got, want *Report) {
	t.Helper()
	var g, w bytes.Buffer
	proxytest.Must(t, got.Print(&g, true))
	proxytest.Must(t, want.Print(&w, true))
	if g.String() != w.String() || got.isSecondHalf != want.isSecondHalf {
		t.Errorf("got %swant %s", g.String(), w.String())
	}
}

// A test ends early when no viewer is left or when it is canceled. Viewers that have not started by then count as
// failed.
func TestLoadEndsEarly(t *testing.T) {
	f := func(stop time.Duration, seconds float64, alive, failed int, second bool, seats ...*fakeClient) {
		t.Helper()
		rep := runFakes(t, stop, "1h", seats...)
		if rep.Seconds != seconds || rep.Alive != alive || rep.Failed != failed || rep.isSecondHalf != second {
			t.Errorf("%+v, want %d alive, %d failed after %v s", rep, alive, failed, seconds)
		}
		if rep.Err() == nil != (failed == 0) {
			t.Errorf("verdict: %v with %d failed", rep.Err(), failed)
		}
	}
	well := &fakeClient{to: time.Hour}
	f(2*time.Hour, 2.1, 0, 2, false, &fakeClient{dies: 2 * time.Second}, &fakeClient{dies: 2 * time.Second})
	f(3*time.Second, 3, 1, 0, false, well)
	f(31*time.Minute, 31*60, 1, 0, true, well)
	f(50*time.Millisecond, 0.05, 1, 1, false, well, &fakeClient{})
}

func TestLoadTable(t *testing.T) {
	f := func(r *Report, want string) {
		t.Helper()
		var b bytes.Buffer
		proxytest.Must(t, r.Print(&b, false))
		if b.String() != want {
			t.Errorf("got\n%swant\n%s", b.String(), want)
		}
	}
	f(&Report{Seconds: 30, Viewers: 200, Opened: 199, Alive: 190, Failed: 9, Stalled: 1, isSecondHalf: true,
		Bytes: 15e9, MbitPerS: 4000, MbitMin: 3.5, MbitMedian: 4,
		Reasons: errorCounts{"PLAY: 453 No\x1b[2J": 1, "SETUP: 503 Busy": 8},
		rtspReport: &rtspReport{
			Packets: 1e6, Lost: 3, Reordered: 2, PlayMs: &quantiles{1.25, 20, 30}, PacketMs: &quantiles{2, 21, 1031.5},
		}},
		`viewers          200 requested, 199 opened, 190 alive after 30.0 s, 9 failed, 1 stalled on purpose
                 8 × SETUP: 503 Busy
                 1 × "PLAY: 453 No\x1b[2J"
received         15000.0 MB; 4000.0 Mbit/s, per viewer 4.00 (median), 3.50 (min), in the second half
packets          1000000, 3 lost, 2 reordered
                 p50      p99       max
PLAY response    1.2 ms   20.0 ms   30.0 ms
first packet     2.0 ms   21.0 ms   1031.5 ms
first keyframe   -        -         -
`)
	f(&Report{Seconds: 1.04, Viewers: 1, Opened: 1, Alive: 1,
		httpReport: &httpReport{Requests: 7, Errors: 2, ErrorReasons: errorCounts{"segment: 404 Not Found": 2},
			Segments: 4, Missed: 1, Stalls: 2, StalledS: 3.25,
			RequestMs: &quantiles{1, 2, 3}, PlaylistMs: &quantiles{4, 5, 6}, ByteMs: &quantiles{7, 8, 9}}},
		`viewers          1 requested, 1 opened, 1 alive after 1.0 s, 0 failed
received         0.0 MB; 0.0 Mbit/s, per viewer 0.00 (median), 0.00 (min)
requests         7, 2 failed
                 2 × segment: 404 Not Found
segments         4, 1 missed, 2 late (3.2 s stalled)
                 p50      p99      max
request          1.0 ms   2.0 ms   3.0 ms
first playlist   4.0 ms   5.0 ms   6.0 ms
first byte       7.0 ms   8.0 ms   9.0 ms
first segment    -        -        -
`)
}

// When the origin dies, the viewers are reported as disconnected and the test ends.
func TestLoadReportsDisconnects(t *testing.T) {
	t.Parallel()
	origin := edgetest.Origin(t, origintest.Options{})
	r := New(parseOptions(t, origin.URL()+"/live/clock", "-viewers", "3", "-for", "10m"))
	done := make(chan *Report, 1)
	go func() { done <- r.Run(t.Context(), NewBar(nil, r.Length)) }()
	awaitMedia(t, r)
	origin.Die()
	rep := <-done
	if rep.Opened != 3 || rep.Alive != 0 || rep.Failed != 3 || len(rep.Reasons) == 0 || rep.Packets == 0 ||
		rep.KeyFrameMs == nil {
		t.Errorf("%+v", rep)
	}
	for reason := range rep.Reasons {
		if !strings.HasPrefix(reason, "connection ended") || strings.Contains(reason, "127.") {
			t.Errorf("reason %q, want a closed connection without a port number", reason)
		}
	}
}

// awaitMedia waits until every viewer has received a keyframe.
func awaitMedia(t testing.TB, r *Load) {
	t.Helper()
	proxytest.WaitFor(t, "a keyframe for every viewer", func() bool {
		return !slices.ContainsFunc(r.clients, func(s client) bool {
			return s.stats().milestones[milestonePlayable] == 0
		})
	})
}

// Canceling a test reports what was received so far, and is not a failure.
func TestLoadStops(t *testing.T) {
	t.Parallel()
	origin := edgetest.Origin(t, origintest.Options{})
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	r := New(parseOptions(t, origin.URL()+"/live/clock", "-viewers", "2", "-for", "10m"))
	done := make(chan *Report, 1)
	go func() { done <- r.Run(ctx, NewBar(nil, r.Length)) }()
	awaitMedia(t, r)
	stop()
	if rep := <-done; rep.Alive != 2 || rep.Err() != nil || rep.Lost != 0 || rep.Bytes == 0 {
		t.Errorf("%+v, want 2 alive", rep)
	}
}
