package admission

import (
	"net/http"
	"strconv"
	"strings"
	"time"

	"golang.org/x/time/rate"

	"weir/proxy"
	"weir/proxy/format/playlist"
)

const (
	// A paced download writes one chunk per paceInterval. minChunk and maxChunk bound the size of a chunk in bytes.
	minChunk, maxChunk = 4 << 10, 64 << 10
	// paceInterval is the time between the writes of a paced download. A download that falls behind, because of a late
	// timer or a slow client, may catch up by at most this much. Catching up more would allow a second burst, and less
	// would not sustain the rate.
	paceInterval = time.Second / 20
)

// pacerFor returns a pacer for a response, or nil unless it is a download of more than burst bytes. Live streams have
// no Content-Length, and segments are recognized by name.
func pacerFor(k playlist.Kind, code int, h http.Header, r proxy.BitRate, burst proxy.Bytes) *downloadPacer {
	length, err := strconv.ParseInt(h.Get("Content-Length"), 10, 64)
	switch {
	case code != http.StatusOK && code != http.StatusPartialContent:
	case err != nil || length <= int64(burst):
	case isStandalone(k) || k == playlist.Unknown && isMedia(h.Get("Content-Type")):
		return newDownloadPacer(r, burst, length)
	}
	return nil
}

// isMedia reports whether a Content-Type is audio, video or application/octet-stream.
func isMedia(contentType string) bool {
	t, _, _ := strings.Cut(contentType, ";")
	t = strings.ToLower(strings.TrimSpace(t))
	return strings.HasPrefix(t, "video/") || strings.HasPrefix(t, "audio/") || t == "application/octet-stream"
}

// A downloadPacer limits the rate of one download after an initial burst. It is not safe for concurrent use.
type downloadPacer struct {
	burst, length int64 // remaining bytes
	chunk         int64
	limiter       *rate.Limiter // one token per byte
}

func newDownloadPacer(r proxy.BitRate, burst proxy.Bytes, length int64) *downloadPacer {
	perSecond := float64(r) / 8
	perInterval := int64(perSecond * paceInterval.Seconds())
	chunk := min(max(perInterval, minChunk), maxChunk)
	return &downloadPacer{
		int64(burst), length, chunk, rate.NewLimiter(rate.Limit(perSecond), int(max(perInterval, chunk))),
	}
}

// take returns how many of n bytes may be written, and after what delay. Bytes beyond Content-Length are not delayed,
// so that net/http rejects them immediately.
func (p *downloadPacer) take(n int64) (int64, time.Duration) {
	if p.length == 0 {
		return n, 0
	}
	n = min(n, p.length)
	if p.burst > 0 {
		n = min(n, p.burst)
		p.burst -= n
		p.length -= n
		return n, 0
	}
	n = min(n, p.chunk)
	p.length -= n
	return n, p.limiter.ReserveN(time.Now(), int(n)).Delay()
}

// waitForChunk waits until some of n bytes may be written, and returns how many. It fails if the client disconnects.
// The write deadline is suspended meanwhile, because the delay is not the client's fault, and because an HTTP/2
// deadline ends the stream even between writes.
func (w *responseWriter) waitForChunk(n int64) (int64, error) {
	n, wait := w.pacer.take(n)
	if wait <= 0 {
		return n, nil
	}
	_ = w.rc.Flush() // or small chunks would collect in a buffer; the next write reports an error
	began := time.Now()
	w.setDeadline(time.Time{})
	ctx := w.req.Context()
	proxy.Sleep(ctx, wait)
	if !w.deadline.IsZero() {
		w.deadline = w.deadline.Add(time.Since(began))
	}
	w.setDeadline(w.deadline)
	return n, ctx.Err()
}

func (w *responseWriter) setDeadline(t time.Time) {
	if !w.deadline.IsZero() {
		// In-process requests do not support deadlines, and need none.
		_ = w.rc.SetWriteDeadline(t)
	}
}
