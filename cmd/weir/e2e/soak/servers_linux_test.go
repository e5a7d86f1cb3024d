//go:build e2e

package soak

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"path"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"time"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/format/wire"
	"weir/proxy/proxytest"
)

// serverURLs are those of the servers to which edges connect.
type serverURLs struct {
	rtspOrigin, hlsOrigin string
	idleCamera            string // has no streams
	platform              string // takes pushes
	sources               map[*encoder]string
	origins               map[sourceKind][]string // of the kinds in use that are pulled from an -origin
}

func (b *testbed) startServers() {
	origin := httptest.NewServer(&hlsOrigin{bed: b, requests: map[string]int{}})
	b.t.Cleanup(origin.Close)
	b.servers = serverURLs{
		rtspOrigin: "rtsp://" + b.listen(b.serveRTSP), hlsOrigin: origin.URL,
		idleCamera: "rtsp://" + b.listen(b.serveRTSP), platform: "rtmp://" + b.listen(b.servePlatform),
		sources: map[*encoder]string{}, origins: map[sourceKind][]string{},
	}
	for _, s := range b.streams {
		for _, e := range s.encoders {
			switch name := fmt.Sprintf("/s%d-%d", s.id, e.index); {
			case s.members != nil:
			case e.kind == camera:
				b.servers.sources[e] = "rtsp://" + b.listen(b.serveRTSP) + name
			case e.isSource():
				extension := strings.TrimPrefix(string(e.kind), "http")
				b.servers.sources[e] = "http://" + b.listen(b.serveChannel) + name + "." + extension
			case e.isPulled() && b.servers.origins[e.kind] == nil:
				b.servers.origins[e.kind] = b.startOrigins(e.kind)
			}
		}
	}
}

// startOrigins returns the URLs of the origins for a kind of stream. One of two RTMP origins lacks each stream.
func (b *testbed) startOrigins(kind sourceKind) []string {
	switch kind {
	case rtmpOrigin:
		return []string{"rtmp://" + b.listen(b.serveRTMP), b.startNginx() + "/live"}
	case forwarded:
		return []string{b.startNginx(), b.startNginx()}
	}
	return []string{"http://" + b.listen(b.serveChannel)}
}

func (b *testbed) startNginx() (url string) {
	addr := proxytest.Host() + harness.RTMPPort
	proxytest.Start(b.t, harness.NginxRTMP(b.t, addr, 4096))
	proxytest.WaitFor(b.t, "nginx listens", func() bool { return harness.Connect(addr) == nil })
	return "rtmp://" + addr
}

// serveRTMP disconnects a client whose encoder is dead, as MediaMTX does.
func (b *testbed) serveRTMP(conn net.Conn) {
	c := newRTMPConn(conn)
	key, _ := c.accept() // a health check has none
	if e := b.encoderAt("/" + key); e != nil {
		e.serve(b.ctx, conn, e.muxFLV(c.appendChunks))
	}
}

// listen serves connections until the test ends, and returns the address.
func (b *testbed) listen(serve func(net.Conn)) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	proxytest.Must(b.t, err)
	var wg sync.WaitGroup
	b.t.Cleanup(wg.Wait)
	b.t.Cleanup(func() { l.Close() })
	wg.Go(func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			wg.Go(func() {
				defer conn.Close()
				defer context.AfterFunc(b.ctx, func() { conn.Close() })()
				serve(conn)
			})
		}
	})
	return l.Addr().String()
}

var encoderName = regexp.MustCompile(`/s(\d+)-?(\d?)`)

// encoderAt returns the encoder that a URL names, or nil if that is dead. It waits while the encoder hangs.
func (b *testbed) encoderAt(url string) *encoder {
	m := encoderName.FindStringSubmatch(url)
	if m == nil {
		return nil
	}
	e := b.streams[atoi(m[1])].encoders[atoi(m[2])]
	e.awaitThaw(b.ctx)
	if e.isDead.Load() {
		return nil
	}
	return e
}

// atoi returns 0 for a text that is no number.
func atoi(text string) int {
	n, _ := strconv.Atoi(text)
	return n
}

// serve sends the stream to an edge, and notes the session in the journal.
func (e *encoder) serve(ctx context.Context, conn net.Conn, mux muxFunc) {
	defer conn.Close()
	e.bed.log("pulled", e.stream.path, e.index, conn.RemoteAddr())
	err := e.send(ctx, conn, mux)
	e.bed.log("released", e.stream.path, e.index, conn.RemoteAddr(), err)
}

func (b *testbed) serveRTSP(conn net.Conn) {
	ctx, cancel := context.WithCancel(b.ctx)
	var sender sync.WaitGroup
	defer sender.Wait()
	defer cancel()
	in := wire.NewReader(bufio.NewReader(conn))
	for m, err := in.Next(); err == nil; m, err = in.Next() {
		req, ok := m.(*wire.Request)
		if !ok {
			continue
		}
		e := b.encoderAt(req.URL)
		conn.Write(rtspResponse(req, e).Append(nil)) //nolint:errcheck // the next read fails too
		if req.Method == "PLAY" && e != nil {
			sender.Go(func() { e.serve(ctx, conn, e.muxRTP()) })
		}
	}
}

func rtspResponse(req *wire.Request, e *encoder) *wire.Response {
	res := &wire.Response{Code: http.StatusOK, Header: wire.Header{{Name: "CSeq", Value: req.Header.Get("CSeq")}}}
	switch {
	case req.Method == "OPTIONS":
		res.Header.Add("Public", "OPTIONS, DESCRIBE, SETUP, PLAY, TEARDOWN")
	case e == nil:
		res.Code = http.StatusServiceUnavailable
	case req.Method == "DESCRIBE":
		res.Header.Add("Content-Type", "application/sdp")
		res.Header.Add("Content-Base", req.URL+"/")
		res.Body = []byte(e.stream.sdp())
	case req.Method == "SETUP":
		res.Header.Add("Transport", req.Header.Get("Transport"))
		fallthrough
	default:
		res.Header.Add("Session", "1;timeout=60")
	}
	res.Phrase = http.StatusText(res.Code)
	return res
}

const flvHeader = "FLV\x01\x05\x00\x00\x00\x09\x00\x00\x00\x00"

func (b *testbed) serveChannel(conn net.Conn) {
	req, err := http.ReadRequest(bufio.NewReader(conn))
	if err != nil {
		return
	}
	// A failed write would show a disconnect only after the next keyframe, so a check would seem to last over a GOP.
	ctx, cancel := context.WithCancel(b.ctx)
	var reader sync.WaitGroup
	defer reader.Wait()
	defer conn.Close()
	reader.Go(func() {
		defer cancel()
		io.Copy(io.Discard, conn) // any error is a disconnect
	})
	switch e := b.encoderAt(req.URL.Path); {
	case e == nil:
		fmt.Fprint(conn, "HTTP/1.0 503 Service Unavailable\r\n\r\n")
	case e.kind == tsChannel:
		fmt.Fprint(conn, "HTTP/1.0 200 OK\r\nContent-Type: video/mp2t\r\n\r\n")
		e.serve(ctx, conn, e.muxTS())
	default:
		fmt.Fprint(conn, "HTTP/1.0 200 OK\r\nContent-Type: video/x-flv\r\n\r\n"+flvHeader)
		e.serve(ctx, conn, e.muxFLV(appendFileTag))
	}
}

// servePlatform takes a push, and checks it like a viewer.
func (b *testbed) servePlatform(conn net.Conn) {
	c := newRTMPConn(conn)
	key, err := c.accept()
	if err != nil {
		return
	}
	s := b.streams[atoi(strings.TrimPrefix(key, "key"))]
	s.pushes.Add(1)
	defer s.pushes.Add(-1)
	b.watch(viewer{stream: s, kind: platform}, forever, func(s *session) error {
		context.AfterFunc(s.ctx, func() { conn.Close() })
		return s.readFLV(c.readTag)
	})
}

// An hlsOrigin serves live HLS with MPEG-TS segments, and expects one request for each from the whole cluster.
type hlsOrigin struct {
	bed *testbed

	mu       sync.Mutex
	requests map[string]int // by path
}

const originPlaylist = "live.m3u8"

func (o *hlsOrigin) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	e, name, complete := o.bed.encoderAt(r.URL.Path), path.Base(r.URL.Path), int(o.bed.now()/segment)
	switch {
	case e == nil: // a health check
	case name == originPlaylist:
		first := max(0, complete-7)
		w.Header().Set("Content-Type", "application/vnd.apple.mpegurl")
		fmt.Fprintf(w, "#EXTM3U\n#EXT-X-TARGETDURATION:%d\n#EXT-X-MEDIA-SEQUENCE:%d\n", segment/time.Second, first)
		for n := first; n < complete; n++ {
			fmt.Fprintf(w, "#EXTINF:%d,\n%d.ts\n", segment/time.Second, n)
		}
	default:
		if r.Header.Get("Range") != "bytes=0-0" { // otherwise it is the check of a viewer
			o.count(e.stream, r.URL.Path)
		}
		w.Header().Set("Content-Type", "video/mp2t")
		w.Header().Set("Cache-Control", "max-age=60")
		http.ServeContent(w, r, "", o.bed.began, bytes.NewReader(e.segment(atoi(strings.TrimSuffix(name, ".ts")))))
	}
}

func (o *hlsOrigin) count(s *stream, path string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.requests[path]++
	if n := o.requests[path]; n > 1 {
		o.bed.record(finding{viewer: viewer{stream: s, kind: server}, what: fills, count: n, detail: "for " + path})
	}
}

func (e *encoder) segment(number int) (b []byte) {
	mux, frames := e.muxTS(), int(segment/period[video])
	for n := range frames {
		for _, f := range e.stream.burst(e.index, number*frames+n) {
			b = mux(b, f, f.captured())
		}
	}
	return b
}
