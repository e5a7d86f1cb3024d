package web

import (
	"context"
	"errors"
	"net/http"
	"strconv"
	"time"

	"weir/proxy"
	"weir/proxy/monitor/stream"
	"weir/splitter/internal/live"
)

// OpenFeed returns the feed that v requests, and starts it if necessary. If the route needs elementary streams, it also
// waits for an MPEG-TS feed to be demuxed.
func (s *Router) OpenFeed(ctx context.Context, v *proxy.Viewer) (*live.Feed, error) {
	open := s.cfg.Feeds.OpenFor
	if s.entry(v.Route).AwaitsStart && v.Method != http.MethodHead {
		open = s.cfg.Feeds.AwaitFor
	}
	f, err := open(ctx, v, KeyOf(v))
	if err != nil {
		return f, Explain(err, s.cfg.Feeds.IsSource(v.Route.Stream))
	}
	if s.entry(v.Route).Elementary {
		f.WaitElementary(ctx)
	}
	return f, nil
}

// Explain adds a hint for the viewer to the error of a feed that cannot be opened. The hints are fixed strings, because
// the error's own text may reveal the source's URL.
func Explain(err error, isSource bool) error {
	r := *proxy.Refused(err) // viewers share the original
	switch reason := live.ReasonOf(err); {
	case r.Detail != "":
		return err
	case isSource && errors.Is(err, live.ErrVOD):
		return &proxy.Refusal{Reason: proxy.NotLive, Err: err, Detail: live.SourceIsRecording}
	case r.Reason == proxy.OriginBad && reason == stream.NoMedia:
		r.Detail = reason.Description() + "; the server's log has the details"
	case reason != "" && (isSource || r.Reason == proxy.OriginRefused || r.Reason == proxy.OriginBad):
		r.Detail = reason.Description()
	default:
		return err
	}
	return &r
}

// WithFeed returns a Handler that opens the feed of the request and passes it to serve. A configured source that is
// off the air is refused, and not left to the next mode.
func (s *Router) WithFeed(serve func(http.ResponseWriter, *http.Request, *live.Feed)) Handler {
	return func(w http.ResponseWriter, r *http.Request) bool {
		v := proxy.ViewerFrom(r.Context())
		f, err := s.OpenFeed(r.Context(), v)
		switch {
		case err == nil:
			f.AddVerdictHeader(v, w.Header().Set)
			serve(w, r, f)
		case s.IsForNextMode(r, err) &&
			(proxy.Refused(err).Reason != proxy.NotFound || !s.cfg.Feeds.IsSource(v.Route.Stream)):
			return false
		default:
			s.Refuse(w, err)
		}
		return true
	}
}

// IsForNextMode reports whether the next mode should respond to a request for which OpenFeed returned err. It usually
// should not for a configured source, because its 404 would hide what is wrong with that source.
func (s *Router) IsForNextMode(r *http.Request, err error) bool {
	v := proxy.ViewerFrom(r.Context())
	return isUnknownStream(err) &&
		(!s.cfg.Feeds.IsSource(v.Route.Stream) || v.StreamOnly || s.files.hasFailed(fileKey(r)))
}

// isUnknownStream reports whether an error of OpenFeed says that the origins have no such live stream.
func isUnknownStream(err error) bool {
	switch proxy.Refused(err).Reason {
	case proxy.NotFound, proxy.NoOrigin, proxy.NotLive:
		return true
	}
	return errors.Is(err, live.ErrVOD) || errors.Is(err, proxy.ErrOnlyHTTPOrigin)
}

// Admit takes a viewer slot from admission control for r. If it gets none, it writes an error response, counts the
// refusal, and returns nil.
func (s *Router) Admit(w http.ResponseWriter, r *http.Request) proxy.Ticket {
	ticket, refused := proxy.AdmitHTTP(s.cfg.Gate, w, r)
	if refused != nil && refused.Reason != proxy.Redirected {
		s.cfg.Feeds.Metrics.CountRefused(refused.Reason)
	}
	return ticket
}

// redirectPage reports whether admission control has sent the request for a player page to another edge.
func (s *Router) redirectPage(w http.ResponseWriter, r *http.Request) bool {
	if !proxy.ViewerFrom(r.Context()).CanRedirect {
		return false
	}
	ticket := s.Admit(w, r) // a page takes no slot
	if ticket != nil {
		ticket.Close()
	}
	return ticket == nil
}

// Refuse writes the HTTP error response for err, and counts the refused request in the metrics.
func (s *Router) Refuse(w http.ResponseWriter, err error) {
	r := proxy.Refused(err)
	s.cfg.Feeds.Metrics.CountRefused(r.Reason)
	r.WriteHTTP(w)
}

// WriteBody writes a response that any web page may read, and returns the bytes of the body that were written. Caches
// may keep it for ttl. It sets no write deadline, and relies on that of the HTTP server.
func WriteBody(
	w http.ResponseWriter, r *http.Request, contentType string, ttl time.Duration, body ...[]byte,
) (sent int) {
	size := 0
	for _, b := range body {
		size += len(b)
	}
	h := w.Header()
	h.Set("Content-Type", contentType)
	h.Set("Content-Length", strconv.Itoa(size))
	h.Set("Access-Control-Allow-Origin", "*")
	h.Set("Cache-Control", CacheControl(ttl))
	if v := proxy.ViewerFrom(r.Context()); KeyOf(v).IsPrivate() && !v.Peer {
		h.Set("Cache-Control", "private, max-age="+strconv.Itoa(int(ttl/time.Second)))
	}
	if r.Method == http.MethodHead {
		return 0
	}
	for _, b := range body {
		n, err := w.Write(b)
		if sent += n; err != nil {
			break
		}
	}
	return sent
}

// CacheControl returns the Cache-Control header for a TTL. With 0, browsers revalidate each time, and shared caches
// once a second.
func CacheControl(ttl time.Duration) string {
	if ttl == 0 {
		return "max-age=0, s-maxage=1"
	}
	return "max-age=" + strconv.Itoa(int(ttl/time.Second))
}
