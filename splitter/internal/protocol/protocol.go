// Package protocol is the one list of the splitter's protocols. Each is a package below this one, and they do not
// import each other. Adding a protocol means one new package, and one entry in protocols.
package protocol

import (
	"context"
	"net/http"
	"sync"
	"time"

	"weir/proxy"
	"weir/splitter/internal/election"
	"weir/splitter/internal/fetch"
	"weir/splitter/internal/live"
	"weir/splitter/internal/netio"
	"weir/splitter/internal/protocol/hls"
	"weir/splitter/internal/protocol/hlssource"
	"weir/splitter/internal/protocol/mjpeg"
	"weir/splitter/internal/protocol/progressive"
	"weir/splitter/internal/protocol/rtmp"
	"weir/splitter/internal/protocol/rtsp"
	"weir/splitter/internal/protocol/snapshot"
	"weir/splitter/internal/protocol/srt"
	"weir/splitter/internal/protocol/udp"
	"weir/splitter/internal/protocol/webrtc"
	"weir/splitter/internal/publish"
	"weir/splitter/internal/push"
	"weir/splitter/internal/vod"
	"weir/splitter/internal/web"
	"weir/splitter/still"
)

// A registration describes what one protocol package contributes. Every field is optional.
type registration struct {
	schemes   map[string]live.OpenSourceFunc // sources, by URL scheme
	formats   []fetch.StreamFormat           // sources at HTTP URLs, which are recognized by their content
	pushes    map[string]push.ParseFunc      // push targets, by URL scheme
	listeners []proxy.ListenerSpec           // ports of its own; serve adds their server to Servers.ByProtocol
	serve     func(*Dependencies, *Servers)  // registers routes, and adds what must run to the servers
}

// protocols lists all protocols. Formats and routes are matched in this order.
var protocols = []registration{
	{
		schemes: map[string]live.OpenSourceFunc{"rtsp": rtsp.Open, "rtsps": rtsp.Open},
		serve: func(e *Dependencies, s *Servers) {
			s.RTSP = rtsp.NewServer(rtsp.Config{
				Feeds: e.Feeds, VOD: e.VOD, Next: e.Next, Gate: e.Gate, Log: e.Log, Metrics: e.Metrics,
				Start: e.Start, WriteTimeout: e.WriteTimeout, ReconnectTimeout: e.ReconnectTimeout, UDP: e.UDP,
				Losses: e.Losses, Multicast: e.Multicast, Publishers: e.Publishers,
			})
			s.runners = append(s.runners, s.RTSP.Run)
		},
	},
	{
		formats: []fetch.StreamFormat{progressive.TSFormat, progressive.RadioFormat},
		serve: func(e *Dependencies, _ *Servers) {
			progressive.Register(progressive.Config{Feeds: e.Feeds, Router: e.Router, WriteTimeout: e.WriteTimeout})
		},
	},
	{
		serve: func(e *Dependencies, _ *Servers) {
			mjpeg.Register(mjpeg.Config{Router: e.Router, Lag: e.WriteTimeout})
		},
	},
	{
		formats: []fetch.StreamFormat{hlssource.Format},
		serve: func(e *Dependencies, _ *Servers) {
			hls.Register(hls.Config{
				Feeds: e.Feeds, Router: e.Router, Gate: e.Gate,
				Part: e.HLSPart, Window: e.HLSWindow, MaxBytes: e.HLSMemory, Linger: e.Linger,
			})
		},
	},
	{
		schemes: map[string]live.OpenSourceFunc{"udp": udp.OpenTS, "rtp": udp.OpenTS, "file": udp.OpenSDPFile},
		formats: []fetch.StreamFormat{udp.SDPFormat},
		serve: func(e *Dependencies, s *Servers) {
			s.runners = append(s.runners, udp.NewPushRunner(udp.PushConfig{
				Config: push.Config{Feeds: e.Feeds, Elector: e.Elector, Log: e.Log},
				Pushes: e.Pushes.UDP, Router: e.Router, Losses: e.Losses,
			}).Run)
		},
	},
	{
		schemes:   map[string]live.OpenSourceFunc{"rtmp": rtmp.Open, "rtmps": rtmp.Open},
		pushes:    map[string]push.ParseFunc{"rtmp": rtmp.ParsePush, "rtmps": rtmp.ParsePush},
		listeners: rtmp.Listeners,
		serve: func(e *Dependencies, s *Servers) {
			server := rtmp.NewServer(rtmp.Config{
				Feeds: e.Feeds, Publishers: e.Publishers, Gate: e.Gate, Log: e.Log, WriteTimeout: e.WriteTimeout,
			})
			s.ByProtocol["rtmp"] = proxy.ProtocolServer{ServeConn: server.ServeConn}
		},
	},
	{
		listeners: webrtc.Listeners,
		serve: func(e *Dependencies, s *Servers) {
			if e.WebRTC == nil {
				return
			}
			server := webrtc.NewServer(webrtc.Config{
				Options: *e.WebRTC, Feeds: e.Feeds, Publishers: e.Publishers, Router: e.Router, Gate: e.Gate,
				Drops: e.Losses, Log: e.Log, Metrics: e.Metrics, WriteTimeout: e.WriteTimeout,
			})
			s.ByProtocol[webrtc.Protocol] = proxy.ProtocolServer{
				ServeConn: server.ServeConn, ServePackets: server.ServePackets,
			}
		},
	},
	{
		pushes:    map[string]push.ParseFunc{"srt": srt.ParsePush},
		listeners: srt.Listeners,
		serve: func(e *Dependencies, s *Servers) {
			s.SRT = srt.NewConnections(e.Feeds)
			e.Metrics.MustRegister(s.SRT)
			for _, p := range e.Pushes.Servers {
				s.SRT.AddPush(p.Target)
			}
			server := srt.NewServer(srt.Config{
				Feeds: e.Feeds, Publishers: e.Publishers, Gate: e.Gate, Log: e.Log, WriteTimeout: e.WriteTimeout,
				Latency: e.SRTLatency, Passphrases: e.SRTPassphrases, Connections: s.SRT,
			})
			s.ByProtocol["srt"] = proxy.ProtocolServer{ServePackets: server.ServePackets}
			sources := srt.NewSources(e.Log, s.SRT)
			s.schemes["srt"], s.runners = sources.Open, append(s.runners, sources.Run)
		},
	},
	{
		serve: func(e *Dependencies, _ *Servers) {
			snapshot.Register(snapshot.Config{Feeds: e.Feeds, Router: e.Router, Admin: e.Admin, Decoder: e.Decoder})
		},
	},
}

// Listeners returns the listeners that the protocols declare.
func Listeners() (all []proxy.ListenerSpec) {
	for _, p := range protocols {
		all = append(all, p.listeners...)
	}
	return all
}

// Dependencies is what the splitter offers its protocols. Each takes the parts that it needs into a Config of its own.
type Dependencies struct {
	proxy.Env
	Feeds      *live.Registry
	Publishers *publish.Hub
	Router     *web.Router
	Admin      *http.ServeMux // below /splitter/ on the admin port
	VOD        *vod.Library   // may be nil
	Elector    *election.SenderElector
	Decoder    *still.Decoder

	UDP       *netio.RTPSocketPair // may be nil
	Losses    *netio.UDPDropCounters
	Multicast *MulticastConfig // may be nil
	Pushes    Pushes
	WebRTC    *webrtc.Options // nil disables its routes

	// These are copies of the splitter's options.
	Start                                  string
	WriteTimeout, ReconnectTimeout, Linger time.Duration
	HLSPart, HLSWindow                     time.Duration
	HLSMemory                              int64
	SRTLatency                             time.Duration
	SRTPassphrases                         srt.Passphrases
}

// MulticastConfig configures the groups of RTSP multicast viewers.
type MulticastConfig = rtsp.MulticastConfig

// Servers are the serving sides of all protocols.
type Servers struct {
	RTSP       *rtsp.Server                    // takes the RTSP connections of the front
	ByProtocol map[string]proxy.ProtocolServer // take the clients of the other listeners
	SRT        *srt.Connections
	pushes     *serverPushes
	schemes    map[string]live.OpenSourceFunc // sources that depend on a runner
	runners    []func(context.Context)
}

// NewServers sets up all protocols. It starts nothing.
func NewServers(e *Dependencies) *Servers {
	s := &Servers{ByProtocol: map[string]proxy.ProtocolServer{}, schemes: map[string]live.OpenSourceFunc{}}
	for _, p := range protocols {
		if p.serve != nil {
			p.serve(e, s)
		}
	}
	s.pushes = newServerPushes(e)
	s.runners = append(s.runners, s.pushes.run)
	return s
}

// Run returns when ctx is done and every protocol has disconnected its viewers. The feeds must run until then.
func (s *Servers) Run(ctx context.Context) {
	var wg sync.WaitGroup
	for _, run := range s.runners {
		wg.Go(func() { run(ctx) })
	}
	wg.Wait()
}
