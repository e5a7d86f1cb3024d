package forward

import (
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"weir/proxy"
)

// IsIcecastSource reports whether req is from an Icecast encoder, whose media follows the header without a length or
// chunks. By RFC 9112 §6.3 such a request has no body, so a PUT counts only if it announces one.
//
// If the origin accepts it, an upstream returns a response body that is also an [io.Writer] to the origin.
func IsIcecastSource(req *http.Request) bool {
	if req.Method != http.MethodPut && req.Method != "SOURCE" {
		return false
	}
	h := req.Header
	hasFraming := req.ProtoMajor != 1 || req.ContentLength != 0 || h["Content-Length"] != nil
	if hasFraming || upgradeOf(h) != "" {
		return false
	}
	contentType := strings.ToLower(h.Get("Content-Type"))
	isMedia := slices.ContainsFunc(icecastTypes, func(prefix string) bool {
		return strings.HasPrefix(contentType, prefix)
	})
	return req.Method == "SOURCE" || isMedia || h["Expect"] != nil
}

var icecastTypes = []string{"audio/", "video/", "application/ogg", "application/x-ogg", "application/octet-stream"}

// relayIcecastSource sends the origin's acceptance of req to the encoder, and then its media to the origin. It returns
// when either closes its connection, or no media has passed for the write timeout.
func (h *Handler) relayIcecastSource(w *deadlineWriter, req *http.Request, res *http.Response, origin io.Writer) {
	if req.Header["Expect"] != nil {
		w.ResponseWriter.WriteHeader(http.StatusContinue) // net/http sends it only for a request with a body
	}
	addHeaders(w.Header(), res.Header)
	w.Header().Del("Content-Length")
	w.Header().Set("Transfer-Encoding", "identity") // net/http then neither chunks nor sends this field
	w.WriteHeader(res.StatusCode)
	w.FlushError() //nolint:errcheck // the first read reports it
	encoder, _, err := w.Hijack()
	if err != nil {
		h.logFailure(req, err)
		panic(http.ErrAbortHandler)
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	defer encoder.Close()
	wg.Go(func() {
		defer proxy.Recover(h.log, proxy.ScopeHTTP, nil)
		defer res.Body.Close()
		stall := time.AfterFunc(h.writeTimeout, func() { res.Body.Close() })
		defer stall.Stop()
		io.Copy(progressWriter{origin, stall, h.writeTimeout}, encoder) //nolint:errcheck // any end is the stream's
	})
	io.Copy(encoder, res.Body) //nolint:errcheck // likewise
}

// A progressWriter restarts a timer after each write.
type progressWriter struct {
	io.Writer
	timer   *time.Timer
	timeout time.Duration
}

func (w progressWriter) Write(b []byte) (int, error) {
	defer w.timer.Reset(w.timeout)
	return w.Writer.Write(b)
}
