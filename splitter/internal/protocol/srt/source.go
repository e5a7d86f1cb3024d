package srt

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/config/source"
	"weir/proxy/format/rtp"
	"weir/splitter/internal/format/mpegts/tsrtp"
	"weir/splitter/internal/input/fetch"
	"weir/splitter/internal/live"
	"weir/splitter/internal/transport/srtconn"
)

// Sources opens srt:// sources, and holds the ports of those that listen.
type Sources struct {
	log         *zap.Logger
	connections *Connections
	running     sync.WaitGroup // the ports

	mu    sync.Mutex       // also guards the fields of each port
	ports map[string]*port // by address; nil after Run
}

// NewSources returns a Sources without ports.
func NewSources(log *zap.Logger, connections *Connections) *Sources {
	return &Sources{log: log, connections: connections, ports: map[string]*port{}}
}

// Run waits until ctx is done, and then closes the ports.
func (s *Sources) Run(ctx context.Context) {
	<-ctx.Done()
	s.mu.Lock()
	for _, p := range s.ports {
		p.close()
	}
	s.ports = nil
	s.mu.Unlock()
	s.running.Wait()
}

// Open implements live.OpenSourceFunc. o.Feed must be set.
func (s *Sources) Open(ctx context.Context, l *proxy.Link, o live.OpenSourceOptions) (live.Source, error) {
	u, err := source.ParseSRT(l.URL)
	if err != nil {
		return nil, err
	}
	var c *srtconn.Conn
	var release func()
	if u.Listens {
		c, release, err = s.awaitCaller(ctx, u, o.Feed.Path)
	} else if c, err = dial(ctx, u, receiverConfig(u.Latency, u.IsImmediate, o.Log)); err == nil {
		release = c.Close
	}
	if err != nil {
		return nil, classify(err)
	}
	unwatch := s.connections.watchSource(c, o.Feed)
	return openSource(ctx, c, sync.OnceFunc(func() { release(); unwatch() }))
}

// classify tells package pull what a rejection means.
func classify(err error) error {
	r, ok := errors.AsType[srtconn.Rejection](err)
	if !ok {
		return err
	}
	reason := proxy.OriginBad
	switch r {
	case srtconn.RejectBadSecret, srtconn.RejectUnsecure, srtconn.RejectStatus(http.StatusUnauthorized),
		srtconn.RejectStatus(http.StatusForbidden):
		reason = proxy.OriginRefused
	case srtconn.RejectStatus(http.StatusNotFound):
		reason = proxy.NotFound
	case srtconn.RejectOverload, srtconn.RejectStatus(http.StatusServiceUnavailable):
		reason = proxy.OriginDown
	}
	return &live.SourceError{Reason: reason, IsStreamOnly: true, Err: err}
}

// dial calls the listener at a URL, from a socket of its own. It prefers IPv4, which libsrt listens on by default.
func dial(ctx context.Context, u source.SRT, cfg srtconn.Config) (*srtconn.Conn, error) {
	host, service, _ := net.SplitHostPort(u.Addr) // ParseSRT has checked both
	port, _ := net.DefaultResolver.LookupPort(ctx, "udp", service)
	addrs, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	if err != nil {
		return nil, err
	}
	addr := addrs[max(0, slices.IndexFunc(addrs, func(a netip.Addr) bool { return a.Unmap().Is4() }))].Unmap()
	socket, err := net.ListenUDP("udp", nil)
	if err != nil {
		return nil, err
	}
	return srtconn.Dial(ctx, srtconn.NewSocket(socket, nil), srtconn.Call{
		Addr: netip.AddrPortFrom(addr, uint16(port)), StreamID: u.StreamID, Passphrase: u.Passphrase,
		KeySize: u.KeySize,
	}, cfg)
}

// headSize is how many bytes show whether a connection carries MPEG-TS.
const headSize = 12 * tsrtp.PacketSize

// receiverConfig returns the configuration of one connection that receives.
func receiverConfig(latency time.Duration, isImmediate bool, log *zap.Logger) srtconn.Config {
	return srtconn.Config{Latency: latency, IsImmediate: isImmediate, Unwrap: new(rtpStripper).strip, Log: log}
}

var errNotTS = errors.New("bytes that are not MPEG-TS packets were discarded")

// openSource waits until MPEG-TS arrives on c, but not until it is due. release is called when that fails, or when the
// source is closed.
func openSource(ctx context.Context, c *srtconn.Conn, release func()) (live.Source, error) {
	head := make([]byte, headSize)
	if _, err := io.ReadFull(&peeker{ctx: ctx, conn: c}, head); err != nil {
		release()
		if problem := c.Stats().Problem; problem != nil {
			err = fmt.Errorf("%w: %w", problem, err)
		}
		return nil, fmt.Errorf("connected, but no MPEG-TS received: %w", err)
	}
	if _, ok := tsrtp.Find(head); !ok {
		c.Close()
		release()
		return nil, live.BadSourcef("the stream is not MPEG-TS: it starts with % x", head[:8])
	}
	reading, cancel := context.WithCancel(context.Background())
	return &connSource{conn: c, TSSource: fetch.TSSource{
		Packetizer: tsrtp.NewPacketizer(true), Reader: reader{reading, c},
		Name: "the stream", Interrupt: cancel, Release: release, OnSyncLoss: func() { c.Warn(errNotTS) },
	}}, nil
}

// A connSource is the live.Source of a connection.
type connSource struct {
	fetch.TSSource
	conn *srtconn.Conn
}

// Features implements live.Source.
func (s *connSource) Features() live.SourceFeatures {
	return live.SourceFeatures{Buffering: s, TS: s}
}

// Peek implements tsrtp.TSSource. It does not wait for the latency, which may be longer than ctx allows.
func (s *connSource) Peek(ctx context.Context, show func([]byte) bool) error {
	early := fetch.TSSource{Reader: &peeker{ctx: ctx, conn: s.conn}, Name: s.Name, Interrupt: func() {}}
	return early.Peek(ctx, show)
}

// IsBuffering implements live.BufferingSource.
func (s *connSource) IsBuffering() bool { return s.conn.IsBuffering() }

// LastArrival implements live.BufferingSource.
func (s *connSource) LastArrival() time.Time { return s.conn.Stats().LastArrival }

// A reader reads a connection until ctx is done.
type reader struct {
	ctx  context.Context
	conn *srtconn.Conn
}

func (r reader) Read(b []byte) (int, error) { return r.conn.Receive(r.ctx, b) }

// A peeker reads what has arrived on a connection without consuming it, until ctx is done.
type peeker struct {
	ctx    context.Context
	conn   *srtconn.Conn
	offset int
}

func (p *peeker) Read(b []byte) (int, error) {
	n, err := p.conn.Peek(p.ctx, b, p.offset)
	p.offset += n
	return n, err
}

// An rtpStripper removes the headers from a stream of MPEG-TS in RTP (RFC 2250), which gateways forward as it is. The
// first payloads decide for the whole connection, because a plain stream that is cut within its packets may look like
// RTP by chance.
type rtpStripper struct{ isPlain, isRTP bool }

// strip implements srtconn.Config.Unwrap.
func (s *rtpStripper) strip(payload []byte) []byte {
	if !s.isPlain && !s.isRTP {
		s.isPlain, s.isRTP = startsWithTS(payload), startsWithTS(rtp.Payload(payload))
	}
	if s.isRTP && startsWithTS(rtp.Payload(payload)) {
		return rtp.Payload(payload)
	}
	return payload // if it is not MPEG-TS, the source discards it with a warning
}

func startsWithTS(b []byte) bool { return len(b) >= tsrtp.PacketSize && b[0] == tsrtp.SyncByte }
