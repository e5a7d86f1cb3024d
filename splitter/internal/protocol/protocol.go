// Package protocol is the one list of the splitter's protocols. Each is a package below this one, and they do not
// import each other. Adding a protocol means one new package, and one entry in protocols.
package protocol

import (
	"context"
	"errors"
	"flag"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"weir/proxy"
	"weir/proxy/config/pathrule"
	"weir/proxy/traffic/builtin"
	"weir/proxy/traffic/httprule"
	"weir/splitter/internal/input/fetch"
	"weir/splitter/internal/input/publish"
	"weir/splitter/internal/live"
	"weir/splitter/internal/media/ffmpeg"
	"weir/splitter/internal/output/diagnose"
	"weir/splitter/internal/output/election"
	"weir/splitter/internal/output/push"
	"weir/splitter/internal/output/remux"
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
	"weir/splitter/internal/timeshift"
	"weir/splitter/internal/transport/multicast"
	"weir/splitter/internal/transport/netio"
	"weir/splitter/internal/vod"
	"weir/splitter/internal/web"
)

// A registration describes what one protocol package contributes. Every field is optional.
type registration struct {
	schemes   map[string]live.OpenSourceFunc // sources, by URL scheme
	formats   []fetch.StreamFormat           // sources at HTTP URLs, which are recognized by their content
	pushes    map[string]push.ParseFunc      // push targets, by URL scheme
	options   pathrule.Options               // of those pushes, for the help and YAML
	listeners []proxy.ListenerSpec           // ports of its own; serve adds their server to Servers.ByProtocol
	flags     func(*Flags) flagGroup         // selects its field of Flags
	urls      []playbackURL                  // what the API lists for each stream
	outputs   []diagnose.Format              // for the API, which says why one leaves out a track
	serve     func(*Dependencies, *Servers)  // registers routes, and adds what must run to the servers
}

// A flagGroup holds the values of one protocol's flags. Their names begin with that of its listener, or with
// "splitter.", which selects their section of the help.
type flagGroup interface {
	Declare(*flag.FlagSet)
	Validate() error
}

// Flags has a field for each protocol that has flags.
type Flags struct {
	HLS    hls.Flags
	SRT    srt.Flags
	WebRTC webrtc.Flags
}

// protocols lists all protocols. Formats and routes are matched in this order.
var protocols = []registration{
	{serve: servePeers},
	{
		schemes: map[string]live.OpenSourceFunc{"rtsp": rtsp.Open, "rtsps": rtsp.Open},
		urls:    []playbackURL{{key: "rtsp", scheme: "rtsp"}},
		outputs: []diagnose.Format{rtsp.Format},
		serve: func(e *Dependencies, s *Servers) {
			s.RTSP = rtsp.NewServer(rtsp.Config{
				Feeds: e.Feeds, VOD: e.VOD, Next: e.Next, Gate: e.Gate, Log: e.Log, Metrics: e.Metrics,
				Recorder: e.Recorder,
				Start:    e.Start, WriteTimeout: e.WriteTimeout, ReconnectTimeout: e.ReconnectTimeout, UDP: e.UDP,
				Losses: e.Losses, Multicast: e.Multicast, Publishers: e.Publishers, Archive: e.Timeshift,
				HasRelay: e.HasRelay,
			})
			s.runners = append(s.runners, s.RTSP.Run)
		},
	},
	{
		formats: []fetch.StreamFormat{progressive.TSFormat, progressive.RadioFormat},
		urls: []playbackURL{
			{key: "mp4", scheme: "http", suffix: "/live.mp4"},
			{key: "ts", scheme: "http", suffix: ".ts"},
			{key: "flv", scheme: "http", suffix: ".flv"},
			{key: "radio", scheme: "http", suffix: ".aac", track: "audio/AAC"},
			{key: "radio", scheme: "http", suffix: ".mp3", track: "audio/MPEG"},
		},
		outputs: []diagnose.Format{remux.MP4.Format, remux.FLV.Format, remux.TS.Format},
		serve: func(e *Dependencies, s *Servers) {
			progressive.Register(progressive.Config{
				Feeds: e.Feeds, Router: e.Router, Archive: e.Timeshift, WriteTimeout: e.WriteTimeout, Log: e.Log,
				Upstream: e.Upstream, Origins: e.Origins, Gate: e.Gate, Rules: e.Rules.Load,
			})
			s.runners = append(s.runners, func(ctx context.Context) { e.Timeshift.RecordTransport(ctx, e.Feeds) })
		},
	},
	{
		urls: []playbackURL{{key: "mjpeg", scheme: "http", suffix: "/live.mjpeg", track: "video/MJPEG"}},
		serve: func(e *Dependencies, _ *Servers) {
			mjpeg.Register(mjpeg.Config{Router: e.Router, Lag: e.WriteTimeout})
		},
	},
	{
		formats: []fetch.StreamFormat{hlssource.Format},
		flags:   func(f *Flags) flagGroup { return &f.HLS },
		urls: []playbackURL{
			{key: "player", scheme: "http", suffix: "/"},
			{key: "hls", scheme: "http", suffix: "/index.m3u8"},
			{key: "hls_ts", scheme: "http", suffix: "/ts.m3u8"},
			{key: "dash", scheme: "http", suffix: "/manifest.mpd"},
		},
		outputs: []diagnose.Format{remux.Program.Format},
		serve: func(e *Dependencies, s *Servers) {
			playheads := hls.InheritPlayheads(e.Neighbors.OldProcess, e.Log)
			s.States[hls.PlayheadsID] = func(w io.Writer) error { return playheads().Export(w) }
			s.runners = append(s.runners, hls.Register(hls.Config{
				Flags: s.flags.HLS, Feeds: e.Feeds, Router: e.Router, Gate: e.Gate, Log: e.Log, Timeshift: e.Timeshift,
				Playheads: playheads, Linger: e.Linger, OldProcess: e.Neighbors.OldProcess,
			}))
		},
	},
	{
		schemes: map[string]live.OpenSourceFunc{"udp": udp.OpenTS, "rtp": udp.OpenTS, "file": udp.OpenSDPFile},
		formats: []fetch.StreamFormat{udp.SDPFormat},
		pushes:  map[string]push.ParseFunc{"udp": udp.ParsePush, "rtp": udp.ParsePush},
		options: new(multicast.PushTarget).Options(),
		serve: func(e *Dependencies, s *Servers) {
			pushes := udp.Pushes{Manager: s.Pushes, Router: e.Router, Losses: e.Losses}
			pushes.Register()
			s.preparePush = append(s.preparePush, pushes.Prepare)
		},
	},
	{
		schemes:   map[string]live.OpenSourceFunc{"rtmp": rtmp.Open, "rtmps": rtmp.Open},
		formats:   []fetch.StreamFormat{rtmp.FLVFormat},
		pushes:    map[string]push.ParseFunc{"rtmp": rtmp.ParsePush, "rtmps": rtmp.ParsePush},
		options:   rtmp.PushOptions(),
		listeners: rtmp.Listeners,
		urls:      []playbackURL{{key: "rtmp", scheme: "rtmp"}},
		serve: func(e *Dependencies, s *Servers) {
			server := rtmp.NewServer(rtmp.Config{
				Feeds: e.Feeds, Publishers: e.Publishers, Gate: e.Gate, Log: e.Log, WriteTimeout: e.WriteTimeout,
				Recorder: e.Recorder,
			})
			s.ByProtocol["rtmp"] = proxy.ProtocolServer{ServeConn: server.ServeConn}
		},
	},
	{
		listeners: webrtc.Listeners,
		flags:     func(f *Flags) flagGroup { return &f.WebRTC },
		urls:      []playbackURL{{key: "whep", scheme: "http", suffix: "/whep", needs: webrtc.Protocol}},
		outputs:   []diagnose.Format{webrtc.Format},
		serve: func(e *Dependencies, s *Servers) {
			options, isEnabled := s.flags.WebRTC.Options(e.Log)
			if !isEnabled {
				return
			}
			server := webrtc.NewServer(webrtc.Config{
				Options: options, Feeds: e.Feeds, Publishers: e.Publishers, Router: e.Router, Gate: e.Gate,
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
		flags:     func(f *Flags) flagGroup { return &f.SRT },
		urls:      []playbackURL{{key: "srt", scheme: "srt", format: srt.PlaybackURL}},
		serve: func(e *Dependencies, s *Servers) {
			s.SRT = srt.NewConnections(e.Feeds)
			e.Metrics.MustRegister(s.SRT)
			s.preparePush = append(s.preparePush, s.SRT.AddPush)
			server := srt.NewServer(s.flags.SRT.Apply(srt.Config{
				Feeds: e.Feeds, Publishers: e.Publishers, Gate: e.Gate, Log: e.Log, WriteTimeout: e.WriteTimeout,
				Recorder:    e.Recorder,
				Connections: s.SRT,
			}))
			s.ByProtocol["srt"] = proxy.ProtocolServer{ServePackets: server.ServePackets}
			sources := srt.NewSources(e.Log, s.SRT)
			s.schemes["srt"], s.runners = sources.Open, append(s.runners, sources.Run)
		},
	},
	{
		serve: func(e *Dependencies, s *Servers) {
			cfg := snapshot.Config{
				Feeds: e.Feeds, Router: e.Router, Decoder: e.Decoder, VOD: e.VOD, Log: e.Log,
			}
			s.runners = append(s.runners, snapshot.Register(cfg))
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

// Declare declares the flags of all protocols, and sets f to their defaults.
func (f *Flags) Declare(fs *flag.FlagSet) {
	for _, p := range protocols {
		if p.flags != nil {
			p.flags(f).Declare(fs)
		}
	}
}

// Validate returns all invalid values in one error, each with the name of its flag.
func (f *Flags) Validate() (err error) {
	for _, p := range protocols {
		if p.flags != nil {
			err = errors.Join(err, p.flags(f).Validate())
		}
	}
	return err
}

// Dependencies is what the splitter offers its protocols. Each takes the parts that it needs into a Config of its own.
type Dependencies struct {
	builtin.Env
	Feeds      *live.Registry
	Publishers *publish.Hub
	Router     *web.Router
	VOD        *vod.Library       // may be nil
	Timeshift  *timeshift.Archive // nil without -timeshift.dir and a cluster
	Elector    *election.SenderElector
	Decoder    *ffmpeg.Decoder
	Converters *ffmpeg.Pool

	UDP       *netio.RTPSocketPair // may be nil
	Losses    *netio.UDPDropCounters
	Multicast *MulticastConfig // may be nil

	// These are copies of the splitter's options.
	Start                                  string
	WriteTimeout, ReconnectTimeout, Linger time.Duration

	HasRelay bool                         // a later mode relays RTSP sessions
	Rules    atomic.Pointer[httprule.Set] // the value of -rule
}

// MulticastConfig configures the groups of RTSP multicast viewers.
type MulticastConfig = rtsp.MulticastConfig

// Servers are the serving sides of all protocols.
type Servers struct {
	RTSP        *rtsp.Server                    // takes the RTSP connections of the front
	ByProtocol  map[string]proxy.ProtocolServer // take the clients of the other listeners
	SRT         *srt.Connections
	Pushes      *push.Manager
	States      map[string]func(io.Writer) error // by ID: write what a new process inherits, besides segments
	flags       *Flags
	preparePush []func(push.Target)            // each gives the targets of one protocol what they need to send
	schemes     map[string]live.OpenSourceFunc // sources that depend on a runner
	runners     []func(context.Context)
}

// NewServers sets up all protocols. It starts nothing. The flags must be valid.
func NewServers(e *Dependencies, flags *Flags) *Servers {
	s := &Servers{
		ByProtocol: map[string]proxy.ProtocolServer{}, flags: flags, schemes: map[string]live.OpenSourceFunc{},
		States: map[string]func(io.Writer) error{},
	}
	s.Pushes = newPushManager(e, s)
	s.runners = append(s.runners, s.Pushes.Run)
	var outputs diagnose.Formats
	for _, p := range protocols {
		if p.serve != nil {
			p.serve(e, s)
		}
		outputs = append(outputs, p.outputs...)
	}
	e.Feeds.ExplainOmissions(outputs.Omissions)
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
