package web

import (
	"bufio"
	"context"
	"io"
	"maps"
	"net"
	"net/http"
	"sync/atomic"
	"time"

	"weir/proxy"
)

// A nextAnswer is an answer of the next rung that counts only if there is something: else it is held back.
type nextAnswer struct {
	http.ResponseWriter
	header http.Header // until it counts
	state  atomic.Int32
	code   int
	body   []byte // of what is held back
	over   bool   // there was more of it
	known  bool   // the next rung has had it: its errors count, too

	// hasStream reports whether the splitter may serve a viewer that the next mode has refused for lack of a slot:
	// pages need none, and the viewer may hold one for the stream.
	hasStream func() bool
}

// States of a nextAnswer.
const (
	unknown int32 = iota
	counts
	absent
	late
)

// maxHeld is how much of an error page is held back.
const maxHeld = 64 << 10

// offer has the next rung answer, unless it is known to have nothing, or takes long and there is a feed. It
// reports whether that was the answer; if not, o has what it was.
func (s *Router) offer(w http.ResponseWriter, r *http.Request, route proxy.Route) (o *nextAnswer, answered bool) {
	key := r.Host + r.URL.EscapedPath()
	if s.nextFiles.lacks(key) {
		return nil, false
	}
	ctx, cancel := context.WithCancel(r.Context())
	o = &nextAnswer{ResponseWriter: w, header: w.Header().Clone(), known: s.nextFiles.present.Contains(key)}
	o.hasStream = func() bool { return route.Stream == "" || route.IsPage() || s.IsKnown(route.Stream) }
	if o.header == nil {
		o.header = http.Header{}
	}
	looked := make(chan struct{})
	timer := time.AfterFunc(s.FileTimeout, func() {
		defer close(looked)
		defer proxy.Recover(s.cfg.Log, proxy.ScopeHTTP, nil)
		if !o.known && o.state.Load() == unknown && s.isLive(ctx, r.URL.Path, route) && o.state.CompareAndSwap(unknown, late) {
			cancel()
		}
	})
	defer func() {
		if cancel(); !timer.Stop() {
			<-looked
		}
	}()
	o.ask(s.cfg.Next, r.WithContext(ctx))
	if o.state.Load() == counts {
		s.nextFiles.present.Add(key, struct{}{})
		return o, true
	}
	if r.Context().Err() == nil && o.code != http.StatusTooManyRequests {
		s.nextFiles.refused(key, o.code)
	}
	return o, false
}

// ask lets a panic pass, by which handlers break off, if it is about an answer that counts.
func (o *nextAnswer) ask(next http.Handler, r *http.Request) {
	defer func() {
		if o.state.Load() == counts {
			return
		}
		if p := recover(); p != nil && p != http.ErrAbortHandler { //nolint:errorlint // as net/http compares it
			panic(p)
		}
	}()
	next.ServeHTTP(o, r)
	o.WriteHeader(http.StatusOK)
}

// Unwrap is for http.ResponseController.
func (o *nextAnswer) Unwrap() http.ResponseWriter { return o.ResponseWriter }

// Header implements http.ResponseWriter.
func (o *nextAnswer) Header() http.Header {
	if o.state.Load() == counts {
		return o.ResponseWriter.Header()
	}
	return o.header
}

// WriteHeader implements http.ResponseWriter.
func (o *nextAnswer) WriteHeader(code int) {
	if code < http.StatusOK || o.code != 0 {
		return
	}
	o.code = code
	nothing := code == http.StatusNotFound || code == http.StatusGone || code == http.StatusForbidden || code >= http.StatusInternalServerError && !o.known
	if nothing || code == http.StatusTooManyRequests && !o.known && o.hasStream() {
		o.state.CompareAndSwap(unknown, absent)
	} else if o.state.CompareAndSwap(unknown, counts) {
		o.pass()
	}
}

func (o *nextAnswer) pass() {
	h := o.ResponseWriter.Header()
	clear(h)
	maps.Copy(h, o.header)
	o.ResponseWriter.WriteHeader(o.code)
}

// Write implements io.Writer.
func (o *nextAnswer) Write(b []byte) (int, error) {
	o.WriteHeader(http.StatusOK)
	if o.state.Load() == counts {
		return o.ResponseWriter.Write(b)
	}
	if o.over = o.over || len(o.body)+len(b) > maxHeld; !o.over {
		o.body = append(o.body, b...)
	}
	return len(b), nil
}

// ReadFrom implements io.ReaderFrom, so that files still go from disk to socket without a copy.
func (o *nextAnswer) ReadFrom(src io.Reader) (int64, error) {
	o.WriteHeader(http.StatusOK)
	if o.state.Load() == counts {
		return io.Copy(o.ResponseWriter, src)
	}
	return io.Copy(struct{ io.Writer }{o}, src)
}

// Hijack is for http.ResponseController: an upgrade counts.
func (o *nextAnswer) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	if !o.state.CompareAndSwap(unknown, counts) {
		return nil, nil, http.ErrNotSupported
	}
	o.code = http.StatusSwitchingProtocols
	return http.NewResponseController(o.ResponseWriter).Hijack()
}

// FlushError is for http.ResponseController.
func (o *nextAnswer) FlushError() error {
	o.WriteHeader(http.StatusOK)
	if o.state.Load() != counts {
		return nil
	}
	return http.NewResponseController(o.ResponseWriter).Flush()
}

// replay gives what was held back after all. It is false where there is no whole answer.
func (o *nextAnswer) replay() bool {
	if o == nil || o.state.Load() != absent || o.over {
		return false
	}
	o.pass()
	o.ResponseWriter.Write(o.body) //nolint:errcheck // the viewer has gone
	return true
}
