package splitter

import (
	"context"
	"flag"
	"time"

	"weir/proxy/traffic/builtin"
	"weir/proxy/traffic/httprule"
	"weir/splitter/internal/live"
	"weir/splitter/internal/protocol"
)

// New builds a splitter as the result of Flags does. The protocols have their defaults, unless SetProtocolFlags has
// been called.
func New(o Options, env builtin.Env, library *VODLibrary) (*Splitter, error) {
	if o.protocols == nil {
		o.SetProtocolFlags()
	}
	return newSplitter(o, env, library)
}

// SetProtocolFlags parses the flags that the protocols declare.
func (o *Options) SetProtocolFlags(args ...string) {
	fs := flag.NewFlagSet("", flag.PanicOnError)
	o.protocols = new(protocol.Flags)
	o.protocols.Declare(fs)
	_ = fs.Parse(args) // it panics
}

// SetOrphanTimeout sets how long a UDP session outlives its connection. It applies to each session from its next
// request or RTCP packet.
func (s *Splitter) SetOrphanTimeout(d time.Duration) { s.servers.RTSP.Sessions.SetOrphanTimeout(d) }

// SetFileTimeout sets how long a live request waits for an HTTP origin's file. Call it before the first request.
func (s *Splitter) SetFileTimeout(d time.Duration) { s.env.Router.FileTimeout = d }

// SetPeerTimeout sets how long a peer may take to describe a stream. Call it before the first request.
func (s *Splitter) SetPeerTimeout(d time.Duration) { s.puller.PeerTimeout = d }

// SetJoinGrace sets how long a feed waits for the SETUP after a DESCRIBE. Call it before the first request.
func (s *Splitter) SetJoinGrace(d time.Duration) { s.env.Feeds.JoinGrace = d }

// SetDecoderTimeout sets how long the snapshot decoder may run. Call it before the first request.
func (s *Splitter) SetDecoderTimeout(d time.Duration) { s.env.Decoder.Patience = d }

// SetRuleSet sets the value of -rule.
func (s *Splitter) SetRuleSet(rules *httprule.Set) { s.env.Rules.Store(rules) }

// OpenFeed opens the feed with the given key.
func (s *Splitter) OpenFeed(ctx context.Context, path, query string) error {
	_, err := s.env.Feeds.Open(ctx, live.StreamKey{Path: path, Query: query})
	return err
}

// Orphans returns the number of RTSP sessions without a connection.
func (s *Splitter) Orphans() int { return s.servers.RTSP.Sessions.Orphans() }

// IsDemuxing reports whether the MPEG-TS feed at path is being demuxed.
func (s *Splitter) IsDemuxing(path string) bool {
	return s.env.Feeds.Active(live.StreamKey{Path: path}).IsDemuxing()
}

// SetDrainTimeout sets how long an ended feed waits for its RTSP viewers. Call it before the first request.
func (s *Splitter) SetDrainTimeout(d time.Duration) { s.servers.RTSP.DrainTimeout = d }

// SetHandoverTimeout sets how long a recording's origin connection is kept for the next mode. Call it before the first
// request.
func (s *Splitter) SetHandoverTimeout(d time.Duration) { s.env.Feeds.HandoverTimeout = d }

// UnsharedAlerts returns the messages of the alerts for streams that are hardly shared.
func (s *Splitter) UnsharedAlerts() (text string) {
	for _, a := range s.env.Feeds.UnsharedAlerts() {
		text += a.Message
	}
	return text
}
