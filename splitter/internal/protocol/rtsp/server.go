// Package rtsp pulls streams from RTSP servers, accepts publishers, and serves live feeds and VOD assets to RTSP
// clients over TCP, UDP and multicast. Package proxy/protocol/rtsp handles the requests and sessions of viewers; this
// package moves their media.
//
// Lock order: udpTarget.mu, connWriter.mu, liveSession.mu; and multicastGroup.mu, multicastAddrAllocator.mu. All come
// before the locks of packages live and flow. connWriter.mu and udpTarget.mu are held across non-blocking writes and
// the counting of their bytes, which keeps a viewer's packets in order. vodSession.controlMu comes before
// vodSession.mu. It serializes the requests of one session, and is the only lock that is held while waiting.
package rtsp

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/monitor/outcome"
	"weir/proxy/protocol/rtsp"
	"weir/proxy/sys/udp"
	"weir/splitter/internal/input/publish"
	"weir/splitter/internal/live"
	"weir/splitter/internal/output/election"
	"weir/splitter/internal/timeshift"
	"weir/splitter/internal/transport/multicast"
	"weir/splitter/internal/transport/netio"
	"weir/splitter/internal/vod"
)

// Config configures a Server.
type Config struct {
	Feeds      *live.Registry
	Publishers *publish.Hub
	VOD        *vod.Library       // may be nil
	Archive    *timeshift.Archive // may be nil
	Next       proxy.Handler      // gets the connections for other recordings, and for backchannels
	HasRelay   bool               // Next leads to the mode passthrough
	Gate       proxy.Admitter
	Recorder   *outcome.Recorder // may be nil
	Log        *zap.Logger
	Metrics    prometheus.Registerer

	Start            string        // a start mode of package flow
	WriteTimeout     time.Duration // how long a viewer may accept no data
	ReconnectTimeout time.Duration // how long a VOD viewer waits for a failed origin

	UDP       *netio.RTPSocketPair // nil disables unicast UDP
	Losses    *netio.UDPDropCounters
	Multicast *MulticastConfig // nil disables multicast
}

// MulticastConfig configures the groups of multicast viewers.
type MulticastConfig struct {
	Groups   multicast.GroupRange
	Reserved []netip.Addr // groups that are never assigned
	Socket   multicast.SocketConfig
	Elector  *election.SenderElector
}

// A Server serves RTSP viewers.
type Server struct {
	Sessions *rtsp.Server
	// DrainTimeout is how long an ended feed waits for its viewers. It may be changed before the first request.
	DrainTimeout time.Duration

	cfg         Config
	streams     live.OutputKind[*liveStream]
	metrics     receptionMetrics
	groups      *multicastAddrAllocator
	vodSessions vodSessionSet
	batches     sync.Pool // of *netio.DatagramBatch, for start bursts and VOD
	scratch     sync.Pool // of *[]byte, with room for maxCopyBytes bytes and one more packet
}

// NewServer returns a server, and registers its metrics and status.
func NewServer(cfg Config) *Server {
	s := &Server{
		Sessions: rtsp.New(), cfg: cfg, metrics: newReceptionMetrics(cfg.Metrics),
		groups: newGroupAllocator(cfg.Multicast),
	}
	s.DrainTimeout = byeTimeout
	s.streams.New = func(f *live.Feed) *liveStream {
		stream := &liveStream{Feed: f, s: s}
		stream.group.feed = stream
		return stream
	}
	s.batches.New = func() any { return netio.NewBatch(cfg.UDP) }
	s.scratch.New = func() any { return new(make([]byte, 0, maxCopyBytes+udp.MaxPayload)) }
	s.Sessions.User, s.Sessions.Gate, s.Sessions.Log = streamResolver{s}, cfg.Gate, cfg.Log
	s.Sessions.Recorder = cfg.Recorder
	s.Sessions.Refused, s.Sessions.Garbled = cfg.Feeds.Metrics.CountRefused, s.metrics.garbled.Inc
	if cfg.UDP != nil {
		s.Sessions.UDP = cfg.UDP.Pair
	}
	cfg.Feeds.AddStatusProvider(&s.vodSessions)
	promauto.With(cfg.Metrics).NewGaugeFunc(prometheus.GaugeOpts{
		Name: "weir_splitter_title_bytes", Help: "Bytes of VOD media held in memory for RTSP viewers.",
	}, func() float64 {
		if cfg.VOD == nil {
			return 0
		}
		return float64(cfg.VOD.PlayoutBytes())
	})
	return s
}

// Run times out sessions and stalled viewers. When ctx is done, it sends RTCP BYE to the live viewers, which takes a
// second at most, and closes all connections.
func (s *Server) Run(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	serving, stop := context.WithCancel(context.WithoutCancel(ctx))
	defer stop()
	wg.Go(func() { s.Sessions.Run(serving) })
	s.closeStalled(ctx)
	sendByes(s.sessions())
}

// sessions returns the sessions of all feeds.
func (s *Server) sessions() (all []*liveSession) {
	for _, f := range s.cfg.Feeds.All() {
		all = append(all, sessionsOf(f)...)
	}
	return all
}

func sessionsOf(f *live.Feed) (all []*liveSession) {
	for _, v := range f.Viewers() {
		if s, ok := v.(*liveSession); ok {
			all = append(all, s)
		}
	}
	return all
}

// ServeRTSP implements the RTSP half of proxy.Handler.
func (s *Server) ServeRTSP(ctx context.Context, rc *proxy.RTSPConn) {
	if rc.Viewer.Publish {
		s.serveRecord(ctx, rc)
		return
	}
	if s.isForNextMode(ctx, rc) {
		s.cfg.Next.ServeRTSP(ctx, rc)
		return
	}
	out := newConnWriter(s, rc)
	c := s.Sessions.NewConn(rc, out)
	ended := make(chan struct{})
	stop := context.AfterFunc(ctx, func() {
		defer close(ended)
		defer proxy.Recover(s.cfg.Log, proxy.ScopeRTSP, out.fail)
		sendVODByes(playersOf[*vodSession](c))
		sendByes(playersOf[*liveSession](c))
		c.End("session expired or node stopping")
	})
	defer func() {
		if !stop() {
			<-ended
		}
	}()
	c.Serve(ctx)
	out.work.Wait()
}

// playersOf returns the players of type P among the sessions of a connection.
func playersOf[P rtsp.Player](c *rtsp.Conn) (all []P) {
	for _, s := range c.Sessions() {
		if p, ok := s.Player.(P); ok {
			all = append(all, p)
		}
	}
	return all
}

// isForNextMode reports whether the next mode should serve a connection. It should for a recording that is not in the
// VOD library, for a stream whose origin asks each viewer for a password, and for a backchannel or a replay (ONVIF
// Streaming §5.3 and §6). It also gets a request with a session ID that cannot be the splitter's, since the next mode
// may have created that session on another connection (RFC 2326 §1.1).
func (s *Server) isForNextMode(ctx context.Context, rc *proxy.RTSPConn) bool {
	req, v := rc.First, rc.Viewer
	switch require := req.Header.Get("Require"); {
	case strings.Contains(require, "backchannel") && s.cfg.HasRelay: // otherwise the option is ignored
		return true
	case strings.Contains(require, "onvif-replay") && !s.vodSessions.has(v.Path):
		return true
	case req.Header.Get("Session") != "":
		isOurs := func(f *live.Feed) bool { return f.Path == v.Path || f.Asset == v.Path }
		return !s.vodSessions.has(v.Path) && (v.Recorded || !slices.ContainsFunc(s.cfg.Feeds.All(), isOurs))
	case req.Method != "DESCRIBE" && req.Method != "SETUP" && !v.Recorded:
		return false
	}
	if asset, _ := s.openAsset(ctx, v); asset != nil || v.Recorded {
		return asset == nil
	}
	if _, isPast, _ := s.pastRequest(v); isPast {
		return false
	}
	v = live.WithHeader(v, req.Header)
	_, err := s.cfg.Feeds.OpenFor(ctx, v, s.cfg.Feeds.ViewerKey(v, v.Path, v.Query))
	if stored, ok := errors.AsType[*live.SourceIsVODError](err); ok {
		rc.SetDescribeResult(stored.Take())
	}
	return errors.Is(err, live.ErrVOD) || errors.Is(err, live.ErrViewerChallenged) && s.canRelayLogin(v)
}

// canRelayLogin reports whether the next modes can pass an origin's challenge to v, and v's response back.
func (s *Server) canRelayLogin(v *proxy.Viewer) bool {
	isLoggedInHere := v.Taken != nil && v.Taken.Authorization
	return s.cfg.HasRelay && !v.Peer && !isLoggedInHere
}
