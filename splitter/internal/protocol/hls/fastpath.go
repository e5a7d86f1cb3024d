package hls

import (
	"bytes"
	"context"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"weir/proxy"
	"weir/splitter/hls"
	"weir/splitter/internal/web"
)

// hlsHit answers what a player of HLS or DASH asks for again and again, without net/http. It waits for what is about to come.
func (s *server) serveFast(p *proxy.FastRequest, route proxy.Route) (h *proxy.FastResponse) {
	if p.Viewer.Peer || p.Viewer.Recorded || p.Viewer.StreamCheck != nil {
		return nil
	}
	n := s.Router.FeedKey(p.Viewer, route)
	f := s.Feeds.Active(n)
	if f == nil {
		return nil
	}
	if n.Query != "" {
		counted := *p
		counted.Viewer = web.StreamViewer(p.Viewer, route, n)
		p = &counted
	}
	out := s.outputs.Of(f)
	x := out.players.begin(p.Viewer)
	if x == nil {
		return nil
	}
	ticket, err := proxy.AdmitFast(s.Gate, p, true)
	if err != nil {
		out.players.done(x)
		return nil // they are told the usual way
	}
	head, query, suffix := p.Head, p.Query, route.Suffix
	h = &proxy.FastResponse{}
	h.Wait = func(ctx context.Context) {
		a, err := out.respond(ctx, suffix, directives(query))
		if err != nil {
			ticket.Failed()
			h.Header, h.Body = s.encodeRefusal(err)
		} else {
			h.Header, h.Body = encodeHeader(a), a.Pieces
		}
		if head {
			h.Body = nil
		}
	}
	h.Done = func(n int64) {
		x.meter.Sent(int(n))
		ticket.Sent(int(n))
		ticket.Close()
		out.players.done(x)
	}
	return h
}

// directives are what a query says about how to answer, if anything.
func directives(query string) url.Values {
	if !strings.Contains(query, "_HLS_") {
		return nil
	}
	v, _ := url.ParseQuery(query) // as http.Request does
	return v
}

// headOf is what writeAnswer says, as it goes over the wire.
func encodeHeader(a *hls.Response) []byte {
	b := append(make([]byte, 0, 200), "HTTP/1.1 200 OK\r\nContent-Type: "...)
	b = strconv.AppendInt(append(append(b, a.Type...), "\r\nContent-Length: "...), int64(a.Size()), 10)
	b = append(b, "\r\nAccess-Control-Allow-Origin: *\r\nCache-Control: "...)
	return append(append(b, web.CacheControl(a.Keeps)...), "\r\n\r\n"...)
}

// refusalOf is what refuseHLS says, as it goes over the wire.
func (s *server) encodeRefusal(err error) (head []byte, body net.Buffers) {
	rec := &responseRecorder{header: http.Header{}}
	s.refuse(rec, err)
	rec.header.Set("Content-Length", strconv.Itoa(rec.body.Len()))
	var b bytes.Buffer
	b.WriteString("HTTP/1.1 " + strconv.Itoa(rec.code) + " " + http.StatusText(rec.code) + "\r\n")
	rec.header.Write(&b) //nolint:errcheck // it has room
	b.WriteString("\r\n")
	return b.Bytes(), net.Buffers{rec.body.Bytes()}
}

// A sayer is an http.ResponseWriter that keeps what is said.
type responseRecorder struct {
	header http.Header
	code   int
	body   bytes.Buffer
}

func (s *responseRecorder) Header() http.Header         { return s.header }
func (s *responseRecorder) WriteHeader(code int)        { s.code = code }
func (s *responseRecorder) Write(b []byte) (int, error) { return s.body.Write(b) }
