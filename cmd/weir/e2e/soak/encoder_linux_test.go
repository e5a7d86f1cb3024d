//go:build e2e

package soak

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	srt "github.com/datarhei/gosrt"

	"weir/cmd/weir/internal/harness"
	"weir/proxy"
	"weir/proxy/format/wire"
)

type sourceKind string

const (
	rtmpEncoder sourceKind = "rtmp"
	rtspEncoder sourceKind = "rtsp"
	srtEncoder  sourceKind = "srt"
	camera      sourceKind = "cam"
	tsChannel   sourceKind = "httpts"
	flvChannel  sourceKind = "httpflv"
	cached      sourceKind = "cached"  // HLS at an origin, for the cache mode
	relayed     sourceKind = "relayed" // RTSP at an origin, for the pass-through mode
	rtmpOrigin  sourceKind = "origin"  // a stream of an RTMP origin
	forwarded   sourceKind = "forward" // an RTMP encoder that an edge forwards to nginx-rtmp
	endless     sourceKind = "endless" // HTTP-FLV at an origin
)

var folders = map[sourceKind]string{
	rtmpEncoder: "/live", rtspEncoder: "/live", srtEncoder: "/live",
	camera: "/cam", tsChannel: "/cam", flvChannel: "/cam", cached: "/cached", relayed: "/relayed",
	rtmpOrigin: "/origin", forwarded: "/live/forwarded", endless: "/endless",
}

// An encoder sends a stream in real time. It publishes, or is behind one of the testbed's servers.
type encoder struct {
	bed    *testbed
	stream *stream
	index  int // 1 for a backup
	kind   sourceKind
	home   *edge // where it publishes while that is up

	isDead, isHung   atomic.Bool
	process          atomic.Pointer[process] // to which it publishes now
	sessions, opened atomic.Int32
}

func (e *encoder) isPublisher() bool { return strings.HasPrefix(folders[e.kind], "/live") }
func (e *encoder) isSource() bool    { return folders[e.kind] == "/cam" }

// isPulled reports whether viewers get the stream from a pull, of a source or at an origin.
func (e *encoder) isPulled() bool {
	return e.isSource() || slices.Contains([]sourceKind{rtmpOrigin, forwarded, endless}, e.kind)
}

// awaitThaw waits while the encoder hangs, and reports whether it did.
func (e *encoder) awaitThaw(ctx context.Context) (hasHung bool) {
	for e.isHung.Load() && proxy.Sleep(ctx, pollInterval) {
		hasHung = true
	}
	return hasHung
}

// A muxFunc appends a frame, whose PTS counts from the start of the connection.
type muxFunc func(b []byte, f frame, pts time.Duration) []byte

// send writes frames until the encoder fails or ctx is done, and then returns nil. Sources start within a GOP,
// unless viewers may get their bytes unchanged.
func (e *encoder) send(ctx context.Context, w io.Writer, mux muxFunc) error {
	e.sessions.Add(1)
	defer e.sessions.Add(-1)
	first := label{n: int(e.bed.now()/period[video]) + 1}
	startsAtKey := e.isPublisher() || !e.isPulled() || e.kind == endless
	for startsAtKey && !first.isKey() {
		first.n++
	}
	latency := time.Duration((e.stream.id-e.stream.rendition)%4) * period[video] / 4 // spreads the load
	var b []byte
	for next := first; proxy.Sleep(ctx, next.captured()+latency-e.bed.now()); next.n++ {
		if e.isDead.Load() || e.awaitThaw(ctx) {
			break
		}
		b = b[:0]
		for _, f := range e.stream.burst(e.index, next.n) {
			if pts := f.captured() - first.captured(); pts >= 0 {
				b = mux(b, f, pts)
			}
		}
		if _, err := w.Write(b); err != nil {
			return err
		}
	}
	return nil
}

const (
	retryDelay       = time.Second // of publishers and viewers, as in OBS
	handshakeTimeout = 15 * time.Second
)

// keepPublishing reconnects whenever the connection ends, to the next edge if its own is down.
func (e *encoder) keepPublishing() {
	proxy.Sleep(e.bed.publishing, time.Duration(e.index)*2*gop) // or the stream might start with its backup
	for ctx := e.bed.publishing; ctx.Err() == nil; proxy.Sleep(ctx, retryDelay) {
		if e.isDead.Load() || e.isHung.Load() {
			continue
		}
		to := e.bed.upEdge(e.home.index)
		err := e.publish(ctx, to)
		f := finding{viewer: viewer{stream: e.stream, kind: publisher, edge: to}, what: disconnect}
		f.process, f.detail = e.process.Swap(nil), fmt.Sprint(err)
		if f.process == nil {
			f.what = refused
		}
		if err != nil && ctx.Err() == nil {
			e.bed.record(f)
		}
	}
}

func (e *encoder) publish(ctx context.Context, to *edge) error {
	ctx, cancel := context.WithCancel(ctx)
	var reader sync.WaitGroup
	defer reader.Wait()
	defer cancel()
	timeout := time.AfterFunc(handshakeTimeout, cancel)
	conn, mux, err := e.connect(ctx, to)
	timeout.Stop()
	if err != nil {
		return err
	}
	e.process.Store(to.current.Load())
	e.bed.log("publishes", e.stream.path, e.index, to, e.process.Load())
	reader.Go(func() {
		io.Copy(io.Discard, conn) //nolint:errcheck // the next write fails
		conn.Close()
	})
	return e.send(ctx, conn, mux)
}

func (e *encoder) connect(ctx context.Context, to *edge) (net.Conn, muxFunc, error) {
	query := "token=" + e.bed.publishToken
	if e.index > 0 {
		query += "&backup=1"
	}
	target := e.stream.path + "?" + query
	switch e.kind {
	case srtEncoder:
		conn, err := dialSRT(ctx, to, "publish:"+e.stream.path[1:]+":"+query)
		return conn, e.muxTS(), err
	case rtspEncoder:
		conn, err := dial(ctx, to.host+harness.RTSPPort)
		if err != nil {
			return nil, nil, err
		}
		return conn, e.muxRTP(), announce(conn, "rtsp://"+to.host+harness.RTSPPort+target, e.stream.sdp())
	}
	conn, err := dial(ctx, to.host+harness.RTMPPort)
	if err != nil {
		return nil, nil, err
	}
	c := newRTMPConn(conn)
	return conn, e.muxFLV(c.appendChunks), c.open("publish", target)
}

// dial returns a TCP connection that is closed when ctx is done.
func dial(ctx context.Context, addr string) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
	if err == nil {
		context.AfterFunc(ctx, func() { conn.Close() })
	}
	return conn, err
}

// dialSRT is dial for SRT.
func dialSRT(ctx context.Context, to *edge, streamID string) (net.Conn, error) {
	c := srt.DefaultConfig()
	c.StreamId, c.PayloadSize, c.PeerIdleTimeout = streamID, 7*tsPacketSize, srtTimeout
	if strings.HasPrefix(streamID, "read:") {
		// gosrt discards what arrives before Dial returns, and notices that only at the next frame.
		c.ReceiverLatency += period[video]
	}
	conn, err := srt.Dial("srt", to.host+srtPort, c)
	if err == nil {
		context.AfterFunc(ctx, func() { conn.Close() })
	}
	return conn, err
}

// announce starts an RTSP session that records over its connection.
func announce(conn net.Conn, url, sdp string) error {
	transport := func(channels string) wire.Header {
		return wire.Header{{Name: "Transport", Value: "RTP/AVP/TCP;unicast;mode=record;interleaved=" + channels}}
	}
	isSDP := wire.Header{{Name: "Content-Type", Value: "application/sdp"}}
	in, session := wire.NewReader(bufio.NewReader(conn)), ""
	for i, req := range []wire.Request{
		{Method: "ANNOUNCE", URL: url, Header: isSDP, Body: []byte(sdp)},
		{Method: "SETUP", URL: url + "/t0", Header: transport("0-1")},
		{Method: "SETUP", URL: url + "/t1", Header: transport("2-3")},
		{Method: "RECORD", URL: url},
	} {
		req.Header.Add("CSeq", strconv.Itoa(i+1))
		if session != "" {
			req.Header.Add("Session", session)
		}
		if _, err := conn.Write(req.Append(nil)); err != nil {
			return err
		}
		m, err := in.Next()
		res, ok := m.(*wire.Response)
		if !ok {
			return fmt.Errorf("%s: no response: %w", req.Method, err)
		}
		if res.Code != http.StatusOK {
			return fmt.Errorf("%s: %d %s", req.Method, res.Code, res.Body)
		}
		session, _ = wire.ParseSession(res.Header.Get("Session"))
	}
	return nil
}
