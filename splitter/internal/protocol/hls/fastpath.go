package hls

import (
	"bytes"
	"context"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"weir/proxy"
	"weir/proxy/monitor/stream"
	"weir/splitter/internal/format/hls"
	"weir/splitter/internal/web"
)

// serveFast serves a known player's playlists and segments without net/http. The response may block until a part is
// ready. It returns nil for anything that needs the regular handler.
func (s *server) serveFast(p *proxy.FastRequest, route proxy.Route) *proxy.FastResponse {
	if p.Viewer.Recorded || s.needsHandler(p.Viewer, route) {
		return nil
	}
	n := s.Router.FeedKey(p.Viewer, route)
	if n.Query != "" {
		counted := *p
		counted.Viewer = web.StreamViewer(p.Viewer, route, n)
		p = &counted
	}
	f := s.Feeds.Active(s.Feeds.KeyFor(p.Viewer, n))
	if f == nil || !f.IsAccepted(p.Viewer) {
		return nil
	}
	out := s.outputs.Of(f)
	x := out.players.begin(p.Viewer)
	if x == nil {
		return nil
	}
	ticket, err := proxy.AdmitFast(s.Gate, p, true)
	if err != nil {
		out.players.done(x)
		return nil // the regular handler writes the refusal
	}
	r, _ := fastResponses.Get().(*fastResponse)
	if r == nil {
		r = &fastResponse{FastResponse: proxy.FastResponse{IsShared: true}}
		r.Wait, r.Done = r.wait, r.done
	}
	uriQuery := s.playerQuery(p.Viewer, f.StreamKey, route.Suffix)
	r.fastRequest = fastRequest{s, out, x, ticket, route.Suffix, p.Query, p.AcceptEncoding, uriQuery, p.Head}
	return &r.FastResponse
}

// needsHandler reports whether the response to v may depend on more than a proxy.FastRequest has.
func (c *Config) needsHandler(v *proxy.Viewer, route proxy.Route) bool {
	if v.Peer || v.StreamCheck != nil {
		return true
	}
	rule := c.Feeds.CredentialRule(route.Stream)
	return rule != nil && len(rule.Headers)+len(rule.Cookies) > 0
}

// A fastResponse is the response to a fastRequest. It is pooled with its header, since new memory is not in the CPU's
// caches.
type fastResponse struct {
	proxy.FastResponse
	fastRequest
}

// A fastRequest is an admitted request on the fast path.
type fastRequest struct {
	server *server
	out    *feedOutput
	player *player
	ticket proxy.Ticket

	name, query, acceptEncoding string
	uriQuery                    string // see playerQuery
	isHead                      bool
}

var fastResponses sync.Pool // of *fastResponse

// wait implements FastResponse.Wait.
func (r *fastResponse) wait(ctx context.Context) {
	a, err := r.find(ctx)
	if err != nil {
		r.ticket.Failed()
		encodeRefusal(&r.FastResponse, func(w http.ResponseWriter) { r.server.refuse(w, r.out.feed, err) })
	} else {
		e := r.out.gzip.encodeFor(a, r.name, r.acceptEncoding, r.uriQuery)
		r.Header, r.Body = appendHeader(r.Header, &e), e.Pieces
	}
	if err == nil && r.out.feed.IsOver() && isPlaylist(r.name) {
		r.Header = proxy.EncodedHeader(r.Header).Add(stream.EventOverHeader, []byte("1"))
	}
	if r.isHead {
		r.Body = nil
	}
}

// find returns the requested file.
func (r *fastResponse) find(ctx context.Context) (*hls.Response, error) {
	if a := r.out.recent.get(r.name); a != nil {
		return a, nil
	}
	a, err := r.out.respond(ctx, r.name, directives(r.query))
	if err != nil {
		return nil, err
	}
	return r.out.recent.share(r.name, a), nil
}

// done implements FastResponse.Done.
func (r *fastResponse) done(n int64) {
	r.player.meter.Sent(int(n))
	r.ticket.Sent(int(n))
	r.ticket.Close()
	r.out.players.done(r.player)
	r.Header, r.Body, r.Refusal, r.fastRequest = r.Header[:0], nil, nil, fastRequest{}
	fastResponses.Put(r)
}

// directives returns the parsed query if it has LL-HLS delivery directives, or nil.
func directives(query string) url.Values {
	if !strings.Contains(query, "_HLS_") {
		return nil
	}
	v, _ := url.ParseQuery(query) // malformed parameters are ignored, as by url.URL.Query
	return v
}

// appendHeader appends the HTTP/1.1 header that writeResponse would send.
func appendHeader(b []byte, a *encodedResponse) []byte {
	b = append(append(b, "HTTP/1.1 200 OK\r\nDate: "...), httpDate(time.Now())...)
	b = append(b, "\r\nContent-Type: "...)
	b = strconv.AppendInt(append(append(b, a.Type...), "\r\nContent-Length: "...), int64(a.Size()), 10)
	if a.varies {
		b = append(b, "\r\nVary: Accept-Encoding"...)
	}
	if a.gzipped {
		b = append(b, "\r\nContent-Encoding: gzip"...)
	}
	b = append(b, "\r\nAccess-Control-Allow-Origin: *\r\nCache-Control: "...)
	return append(append(b, web.CacheControl(a.Keeps)...), "\r\n\r\n"...)
}

// A formattedDate is a second as the value of a Date header.
type formattedDate struct {
	unix int64
	text string
}

var lastDate atomic.Pointer[formattedDate]

// httpDate formats a time, once per second.
func httpDate(now time.Time) string {
	d := lastDate.Load()
	if d == nil || d.unix != now.Unix() {
		d = &formattedDate{now.Unix(), now.UTC().Format(http.TimeFormat)}
		lastDate.Store(d)
	}
	return d.text
}

// encodeRefusal stores the HTTP/1.1 response that refuse writes in to.
func encodeRefusal(to *proxy.FastResponse, refuse func(http.ResponseWriter)) {
	rec := &responseRecorder{header: http.Header{}}
	refuse(rec)
	rec.header.Set("Content-Length", strconv.Itoa(rec.body.Len()))
	rec.header.Set("Date", httpDate(time.Now()))
	var b bytes.Buffer
	b.WriteString("HTTP/1.1 " + strconv.Itoa(rec.code) + " " + http.StatusText(rec.code) + "\r\n")
	rec.header.Write(&b) //nolint:errcheck // a bytes.Buffer never fails
	b.WriteString("\r\n")
	to.Header, to.Body, to.Refusal = b.Bytes(), net.Buffers{rec.body.Bytes()}, rec.refusal
}

// A responseRecorder is an http.ResponseWriter that buffers the response.
type responseRecorder struct {
	header  http.Header
	code    int
	body    bytes.Buffer
	refusal *proxy.Refusal
}

var _ proxy.RefusalRecorder = (*responseRecorder)(nil)

func (s *responseRecorder) RecordRefusal(r *proxy.Refusal) { s.refusal = r }
func (s *responseRecorder) Header() http.Header            { return s.header }
func (s *responseRecorder) WriteHeader(code int)           { s.code = code }
func (s *responseRecorder) Write(b []byte) (int, error)    { return s.body.Write(b) }
