package proxytest

import (
	"fmt"
	"iter"
	"runtime"
	"sync"
	"testing"
	"time"

	"weir/proxy"
	"weir/proxy/wire"
)

// Eventually fails the test unless a condition becomes true. It accepts both released call forms:
//
//	Eventually(t, what, cond)
//	Eventually(t, timeout, what, cond)
//
// Deprecated: Use [WaitFor].
func Eventually(t testing.TB, args ...any) {
	t.Helper()
	timeout := timeoutOf(t)
	if len(args) == 3 {
		switch d := args[0].(type) {
		case time.Duration:
			timeout, args = d, args[1:]
		case int: // an untyped constant
			timeout, args = time.Duration(d), args[1:]
		}
	}
	if len(args) == 2 {
		what, isString := args[0].(string)
		cond, isFunc := args[1].(func() bool)
		if isString && isFunc {
			waitWithin(t, timeout, what, cond)
			return
		}
	}
	t.Fatal("usage: Eventually(t, [timeout,] what, cond)")
}

// Patience is the former name of Timeout.
//
// Deprecated: Use [Timeout].
const Patience = Timeout

// Left is the former name of StatusNextHandler.
//
// Deprecated: Use [StatusNextHandler].
const Left = StatusNextHandler

// SDPFilm is the former name of SDPVideoAudio.
//
// Deprecated: Use [SDPVideoAudio].
const SDPFilm = SDPVideoAudio

// SDPRadio is the former name of SDPAudioOnly.
//
// Deprecated: Use [SDPAudioOnly].
const SDPRadio = SDPAudioOnly

// SDPSpeaker is the former name of SDPBackchannel.
//
// Deprecated: Use [SDPBackchannel].
const SDPSpeaker = SDPBackchannel

// Next is the former name of NextHandler.
//
// Deprecated: Use [NextHandler].
type Next = NextHandler

// Pipes is the former name of PipeListener.
//
// Deprecated: Use [PipeListener].
type Pipes = PipeListener

// NewPipes is the former name of NewPipeListener.
//
// Deprecated: Use [NewPipeListener].
func NewPipes() *PipeListener { return NewPipeListener() }

// Asks is the former name of NewViewer.
//
// Deprecated: Use [NewViewer].
func Asks(protocol, path string, n int) *proxy.Viewer { return NewViewer(protocol, path, n) }

// Saved is the former name of TextEncodings.
//
// Deprecated: Use [TextEncodings].
func Saved(text string) iter.Seq2[string, []byte] { return TextEncodings(text) }

// Unhurried is the former name of RetryWithLongerLimit.
//
// Deprecated: Use [RetryWithLongerLimit].
func Unhurried(t testing.TB, first time.Duration, try func(limit time.Duration) error) {
	t.Helper()
	RetryWithLongerLimit(t, first, try)
}

// Picture is the former name of SendFrame.
//
// Deprecated: Use [Camera.SendFrame].
func (c *Camera) Picture(key bool, packets int, now time.Time) { c.SendFrame(key, packets, now) }

// Hear is the former name of SendAudio.
//
// Deprecated: Use [Camera.SendAudio].
func (c *Camera) Hear(now time.Time) { c.SendAudio(now) }

// Answer is the former name of ReadResponse.
//
// Deprecated: Use [Player.ReadResponse].
func (p *Player) Answer() *wire.Response { return p.ReadResponse() }

// NextAnswer is the former name of TryReadResponse.
//
// Deprecated: Use [Player.TryReadResponse].
func (p *Player) NextAnswer() (*wire.Response, error) { return p.TryReadResponse() }

// Said is the former name of Output.
//
// Deprecated: Use [Process.Output].
func (p *Process) Said() string { return p.Output() }

// Over is the former name of HasExited.
//
// Deprecated: Use [Process.HasExited].
func (p *Process) Over() bool { return p.HasExited() }

// Ask is the former name of Request.
//
// Deprecated: Use [Player.Request].
func (p *Player) Ask(want int, method, url string, header ...string) *wire.Response {
	return p.Request(want, method, url, header...)
}

// Want is the former name of WantStatus.
//
// Deprecated: Use [Player.WantStatus].
func (p *Player) Want(code int) *wire.Response { return p.WantStatus(code) }

// SetUp is the former name of SaveSession.
//
// Deprecated: Use [Player.SaveSession].
func (p *Player) SetUp(res *wire.Response) *wire.Response { return p.SaveSession(res) }

// Tries runs test up to n times, until it passes. Each attempt has its own cleanup functions, and only the last
// attempt's failures count.
//
// Deprecated: Use [Retry], which does not retry assertions about Weir.
func Tries(t testing.TB, n int, test func(t testing.TB)) {
	t.Helper()
	for i := 1; ; i++ {
		one := &try{TB: t, last: i == n}
		done := make(chan struct{})
		go func() { // Fatal ends only this goroutine
			defer close(done)
			defer one.tidy()
			test(one)
		}()
		<-done
		if t.Skipped() { // Skip has ended only the attempt's goroutine
			t.SkipNow()
		}
		if !one.Failed() || one.last {
			return
		}
		t.Logf("try %d of %d has failed", i, n)
	}
}

// A try is an attempt of Tries. Its failures count only if it is the last one.
type try struct {
	testing.TB
	last bool

	mu       sync.Mutex
	failed   bool
	cleanups []func()
}

func (t *try) Cleanup(f func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.cleanups = append(t.cleanups, f)
}

func (t *try) tidy() {
	for {
		t.mu.Lock()
		n := len(t.cleanups)
		if n == 0 {
			t.mu.Unlock()
			return
		}
		f := t.cleanups[n-1]
		t.cleanups = t.cleanups[:n-1]
		t.mu.Unlock()
		f()
	}
}

func (t *try) Failed() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.failed
}

func (t *try) Fail() {
	t.mu.Lock()
	t.failed = true
	t.mu.Unlock()
	if t.last {
		t.TB.Fail()
	}
}

func (t *try) FailNow() {
	t.Fail()
	runtime.Goexit()
}

func (t *try) Error(args ...any) {
	t.TB.Helper()
	t.TB.Log(fmt.Sprint(args...))
	t.Fail()
}

func (t *try) Errorf(format string, args ...any) {
	t.TB.Helper()
	t.TB.Logf(format, args...)
	t.Fail()
}

func (t *try) Fatal(args ...any) {
	t.TB.Helper()
	t.Error(args...)
	runtime.Goexit()
}

func (t *try) Fatalf(format string, args ...any) {
	t.TB.Helper()
	t.Errorf(format, args...)
	runtime.Goexit()
}

// Output is the former name of TailBuffer.
//
// Deprecated: Use [TailBuffer].
type Output = TailBuffer

// Gate is the former name of FakeAdmitter.
//
// Deprecated: Use [FakeAdmitter].
type Gate = FakeAdmitter

// GateCount is the former name of AdmitterCalls.
//
// Deprecated: Use [AdmitterCalls].
type GateCount = AdmitterCalls

// Slow skips the test with -short.
//
// Deprecated: Use the build tag e2e.
func Slow(t testing.TB) {
	t.Helper()
	if testing.Short() {
		t.Skip("not with -short")
	}
}
