package httpclient

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"weir/proxy/policy/search"
	"weir/proxy/protocol/forward"
	"weir/proxy/sys/tcp"
)

// Errors for aborted requests. ErrStalled counts against the origin; ErrHedged only means that
// another origin was faster.
var (
	ErrStalled = errors.New("timed out waiting for data")
	ErrHedged  = errors.New("canceled because another origin responded first")
)

// Limits bound the wait for an origin's response headers, and the repeats of a request.
type Limits struct {
	Soft     time.Duration // time until the request is aborted with ErrStalled; 0 disables it
	OnExpiry func() bool   // if it is set, it decides after Soft whether to abort, with ErrHedged

	Hard time.Duration // time until the request is aborted regardless; 0 disables it
	// Extend, if it is set, is called once after Hard, and returns for how much longer to wait.
	Extend func() time.Duration
	// IsLast means that no other origin is at hand, so a body that pauses is waited for despite Soft.
	IsLast bool

	// Attempts pays for a repeat after a reused connection has failed. It may be nil.
	Attempts *search.Attempts
}

// Send sends req through t. It calls release once: when it fails, or when the response body is fully read, fails
// or is closed. That body is a *Body, unless the connection was upgraded.
func Send(t Transport, req *http.Request, w Limits, release func()) (*http.Response, error) {
	r := &inflightRequest{ctx: req.Context(), timeout: w, start: time.Now(), release: release}
	defer r.disarm()
	if req.Body != nil && w.Hard > 0 {
		r.arm()
		req.Body = &uploadBody{req.Body, r.hardTimer}
	}
	res, err := roundTrip(t, req, r.arm, w.Attempts)
	if err != nil {
		r.end()
		return nil, r.wrapErr(err)
	}
	res.Body = r.wrapBody(res.Body, res.ContentLength)
	return res, nil
}

// An inflightRequest tracks one request to one origin until its response body ends.
type inflightRequest struct {
	ctx       context.Context // the viewer's until arm, and then canceled by cancel
	timeout   Limits
	start     time.Time
	softTimer *time.Timer
	hardTimer *pausableHeaderTimer
	cancel    context.CancelFunc // set by arm; if it is nil, closing respBody aborts the request
	respBody  io.Closer          // nil until the response arrives
	release   func()
	afterEnd  func(waited time.Duration) // may be nil
	waited    atomic.Int64               // nanoseconds in reads, if afterEnd is set
	once      sync.Once
	timedOut  atomic.Bool
	blameless atomic.Bool // the timeout does not count against the origin

	isExtended atomic.Bool // timeout.Extend has been called
}

// arm is the request's armFunc.
func (r *inflightRequest) arm() context.Context {
	w := r.timeout
	if r.cancel != nil || w.Soft <= 0 && w.Hard <= 0 { // without a timeout, the request needs no cancelable context
		return r.ctx
	}
	r.ctx, r.cancel = context.WithCancel(r.ctx)
	elapsed := time.Since(r.start)
	if w.Soft > 0 {
		r.softTimer = time.AfterFunc(w.Soft-elapsed, r.onSoftTimeout)
	}
	if w.Hard > 0 {
		r.hardTimer = &pausableHeaderTimer{timeout: w.Hard}
		r.hardTimer.start(w.Hard-elapsed, r.onHardTimeout)
	}
	return r.ctx
}

// disarm stops the header timeouts.
func (r *inflightRequest) disarm() {
	if r.softTimer != nil {
		r.softTimer.Stop()
	}
	if r.hardTimer != nil {
		r.hardTimer.stop(true)
	}
}

func (r *inflightRequest) onSoftTimeout() {
	if r.timeout.OnExpiry == nil {
		r.TimeOut()
	} else if r.timeout.OnExpiry() {
		r.blameless.Store(true)
		r.TimeOut()
	}
}

func (r *inflightRequest) onHardTimeout() {
	var extra time.Duration
	if r.timeout.Extend != nil && !r.isExtended.Swap(true) {
		extra = r.timeout.Extend()
	}
	if extra <= 0 {
		r.TimeOut()
		return
	}
	r.hardTimer.extend(extra)
}

// end stops counting the request toward its origin's load. It may be called repeatedly.
func (r *inflightRequest) end() {
	r.once.Do(func() {
		if r.cancel != nil {
			r.cancel()
		}
		r.release()
		if r.afterEnd != nil {
			r.afterEnd(time.Duration(r.waited.Load()))
		}
	})
}

// TimeOut aborts the request because the origin has stalled.
func (r *inflightRequest) TimeOut() {
	r.timedOut.Store(true)
	if r.cancel != nil {
		r.cancel()
		return
	}
	r.respBody.Close() //nolint:errcheck // the response is abandoned
}

// wrapErr replaces err with ErrStalled or ErrHedged if TimeOut aborted the request.
func (r *inflightRequest) wrapErr(err error) error {
	switch {
	case r.timedOut.Load() && r.blameless.Load():
		return ErrHedged
	case r.timedOut.Load():
		return ErrStalled
	}
	return err
}

// wrapBody returns a response body that ends the request when it is finished or closed.
func (r *inflightRequest) wrapBody(body io.ReadCloser, length int64) io.ReadCloser {
	r.respBody = body
	if rw, ok := body.(io.ReadWriteCloser); ok {
		return &upgradedBody{rw, r}
	}
	return &Body{ReadCloser: body, inflightRequest: r, length: length}
}

// A Body is a response body that ends its request when it ends.
type Body struct {
	io.ReadCloser
	*inflightRequest
	length     int64  // from Content-Length, or -1
	afterClose func() // may be nil
	onBreak    func() // may be nil
}

// Read implements [io.Reader].
func (b *Body) Read(p []byte) (int, error) {
	began := b.beforeRead()
	n, err := b.ReadCloser.Read(p)
	return n, b.afterRead(began, err)
}

// IsBuffered is for [forward.IsBuffered].
func (b *Body) IsBuffered() bool { return forward.IsBuffered(b.ReadCloser) }

// ReadToPipe implements [tcp.PipeSource].
func (b *Body) ReadToPipe(p *tcp.Pipe) (int, error) {
	began := b.beforeRead()
	n, err := p.Fill(b.ReadCloser)
	return n, b.afterRead(began, err)
}

// Peek returns the next n bytes, or fewer at the end of the body, and leaves them unread. If timeout is not zero, a
// read that blocks for that long fails with ErrStalled.
func (b *Body) Peek(n int, timeout time.Duration) ([]byte, error) {
	p, ok := b.ReadCloser.(*prefixedBody)
	if !ok {
		p = &prefixedBody{ReadCloser: b.ReadCloser}
		b.ReadCloser = p
	}
	var err error
	for len(p.ahead) < n && !p.isWhole && err == nil {
		err = b.readAhead(p, n, timeout)
	}
	return slices.Clip(p.ahead[:min(n, len(p.ahead))]), err
}

// readAhead reads once into p, up to its nth byte. It takes more of a body that has arrived whole, since that cannot
// block.
func (b *Body) readAhead(p *prefixedBody, n int, timeout time.Duration) error {
	const minRoom, usualSize = 512, 4 << 10
	if len(p.ahead) == cap(p.ahead) {
		expected := int(min(b.length, int64(max(n, usualSize))))
		p.ahead = slices.Grow(p.ahead, max(expected-len(p.ahead), minRoom))
	}
	room := p.ahead[len(p.ahead):cap(p.ahead)]
	if !forward.IsBuffered(p.ReadCloser) {
		room = room[:min(len(room), n-len(p.ahead))]
		if timeout > 0 {
			defer time.AfterFunc(timeout, b.TimeOut).Stop()
		}
	}
	began := b.beforeRead()
	k, err := p.ReadCloser.Read(room)
	p.ahead = p.ahead[:len(p.ahead)+k]
	err = b.afterRead(began, err)
	if err == io.EOF {
		p.isWhole = true
		return nil
	}
	return err
}

// Replace sets the content of a body that Peek has read to its end.
func (b *Body) Replace(content []byte) {
	b.ReadCloser.Close() //nolint:errcheck // it has ended
	b.ReadCloser = bufferedBody{bytes.NewReader(content)}
}

// AfterClose makes the first Close call f.
func (b *Body) AfterClose(f func()) { b.afterClose = sync.OnceFunc(f) }

// OnBreak makes a read call f if the origin cuts the body off, or stalls.
func (b *Body) OnBreak(f func()) { b.onBreak = f }

// AfterEnd makes the end of the body call f with the time that reads have waited for the origin. It must be called
// before the first read.
func (b *Body) AfterEnd(f func(waited time.Duration)) { b.afterEnd = f }

// A bufferedBody is a response body in memory.
type bufferedBody struct{ content *bytes.Reader }

// Read returns io.EOF together with the last bytes, which saves a flush.
func (b bufferedBody) Read(p []byte) (int, error) {
	n, err := b.content.Read(p)
	if b.content.Len() == 0 {
		err = io.EOF
	}
	return n, err
}

func (bufferedBody) Close() error     { return nil }
func (bufferedBody) IsBuffered() bool { return true }

// A prefixedBody is a response body that first replays bytes that were read ahead.
type prefixedBody struct {
	io.ReadCloser
	ahead   []byte
	isWhole bool // ahead reaches the end of the body
}

func (b *prefixedBody) Read(p []byte) (int, error) {
	if len(b.ahead) == 0 && b.isWhole {
		return 0, io.EOF
	}
	if len(b.ahead) == 0 {
		b.ahead = nil
		return b.ReadCloser.Read(p)
	}
	n := copy(p, b.ahead)
	b.ahead = b.ahead[n:]
	return n, nil
}

func (b *Body) beforeRead() (began time.Time) {
	if b.afterEnd != nil {
		began = time.Now()
	}
	return began
}

func (b *Body) afterRead(began time.Time, err error) error {
	if b.afterEnd != nil {
		b.waited.Add(int64(time.Since(began)))
	}
	if err == nil || err == errors.ErrUnsupported {
		return err
	}
	hasBroken := errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, syscall.ECONNRESET) || b.timedOut.Load()
	if hasBroken && b.onBreak != nil {
		b.onBreak()
		b.onBreak = nil
	}
	b.end()
	return b.wrapErr(err)
}

// Close implements [io.Closer].
func (b *Body) Close() error {
	defer b.end()
	if b.afterClose != nil {
		defer b.afterClose()
	}
	return b.ReadCloser.Close()
}

// An upgradedBody is the body of a 101 response: a bidirectional stream that supports half-close.
type upgradedBody struct {
	io.ReadWriteCloser
	*inflightRequest
}

func (b *upgradedBody) Close() error {
	defer b.end()
	return b.ReadWriteCloser.Close()
}

// CloseWrite lets a proxy forward a half-close.
func (b *upgradedBody) CloseWrite() error { return tcp.CloseWrite(b.ReadWriteCloser) }

// IsTimeout reports whether a request was aborted because the origin did not respond in time.
func IsTimeout(err error) bool { return errors.Is(err, ErrStalled) || errors.Is(err, ErrHedged) }

// A pausableHeaderTimer aborts a request whose response headers are overdue. It pauses while an upload waits for the
// client, and restarts after each chunk of the upload.
type pausableHeaderTimer struct {
	mu      sync.Mutex
	timeout time.Duration
	timer   *time.Timer // nil once stopped for good
}

func (t *pausableHeaderTimer) start(left time.Duration, onExpiry func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.timer = time.AfterFunc(left, onExpiry)
}

// extend restarts an expired timer.
func (t *pausableHeaderTimer) extend(extra time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.timeout += extra
	if t.timer != nil {
		t.timer.Reset(extra)
	}
}

func (t *pausableHeaderTimer) stop(over bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.timer != nil {
		t.timer.Stop()
	}
	if over {
		t.timer = nil
	}
}

func (t *pausableHeaderTimer) restart() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.timer != nil {
		t.timer.Reset(t.timeout)
	}
}

// An uploadBody is a request body that pauses the header timer while it waits for the client.
type uploadBody struct {
	io.ReadCloser
	timer *pausableHeaderTimer
}

func (b *uploadBody) Read(p []byte) (int, error) {
	b.timer.stop(false)
	defer b.timer.restart()
	return b.ReadCloser.Read(p)
}
