package splitter

import (
	"bytes"
	"context"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"weir/proxy"
	"weir/splitter/hls"
)

// hlsHit answers what a player of HLS or DASH asks for again and again, without net/http. It waits for what is about to come.
func (s *Splitter) hlsHit(p *proxy.FastRequest, route proxy.Route) (h *proxy.FastResponse) {
	if route.Kind != proxy.RouteSegmented || p.Viewer.Peer || p.Viewer.Recorded || p.Viewer.StreamCheck != nil {
		return nil
	}
	n := s.feedName(p.Viewer, route)
	f := s.activeFeed(n)
	if f == nil {
		return nil
	}
	if n.query != "" {
		counted := *p
		counted.Viewer = streamViewer(p.Viewer, route, n)
		p = &counted
	}
	x := f.hlsOutput.players.take(p.Viewer)
	if x == nil {
		return nil
	}
	ticket, err := proxy.AdmitFast(s.env.Gate, p, true)
	if err != nil {
		f.hlsOutput.players.done(x)
		return nil // they are told the usual way
	}
	head, query, suffix := p.Head, p.Query, route.Suffix
	h = &proxy.FastResponse{}
	h.Wait = func(ctx context.Context) {
		a, err := f.hlsOutput.ask(ctx, suffix, directives(query))
		if err != nil {
			ticket.Failed()
			h.Header, h.Body = s.refusalOf(err)
		} else {
			h.Header, h.Body = headOf(a), a.Pieces
		}
		if head {
			h.Body = nil
		}
	}
	h.Done = func(n int64) {
		x.bytes.Add(uint64(n))
		f.stream.sent.Add(uint64(n))
		ticket.Sent(int(n))
		ticket.Close()
		f.hlsOutput.players.done(x)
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
func headOf(a *hls.Response) []byte {
	b := append(make([]byte, 0, 200), "HTTP/1.1 200 OK\r\nContent-Type: "...)
	b = strconv.AppendInt(append(append(b, a.Type...), "\r\nContent-Length: "...), int64(a.Size()), 10)
	b = append(b, "\r\nAccess-Control-Allow-Origin: *\r\nCache-Control: "...)
	return append(append(b, cacheControl(a.Keeps)...), "\r\n\r\n"...)
}

// refusalOf is what refuseHLS says, as it goes over the wire.
func (s *Splitter) refusalOf(err error) (head []byte, body net.Buffers) {
	said := &sayer{header: http.Header{}}
	s.refuseHLS(said, err)
	said.header.Set("Content-Length", strconv.Itoa(said.body.Len()))
	var b bytes.Buffer
	b.WriteString("HTTP/1.1 " + strconv.Itoa(said.code) + " " + http.StatusText(said.code) + "\r\n")
	said.header.Write(&b) //nolint:errcheck // it has room
	b.WriteString("\r\n")
	return b.Bytes(), net.Buffers{said.body.Bytes()}
}

// A sayer is an http.ResponseWriter that keeps what is said.
type sayer struct {
	header http.Header
	code   int
	body   bytes.Buffer
}

func (s *sayer) Header() http.Header         { return s.header }
func (s *sayer) WriteHeader(code int)        { s.code = code }
func (s *sayer) Write(b []byte) (int, error) { return s.body.Write(b) }

// cacheControl tells caches how long they may have an answer; 0: they ask again, those of many viewers once a second.
func cacheControl(keeps time.Duration) string {
	if keeps == 0 {
		return "max-age=0, s-maxage=1"
	}
	return "max-age=" + strconv.Itoa(int(keeps/time.Second))
}
