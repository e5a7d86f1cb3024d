package splitter

import (
	"context"
	"flag"
	"slices"

	"weir/proxy"
	"weir/proxy/monitor/stream"
	"weir/splitter/internal/input/publish"
	"weir/splitter/internal/live"
	"weir/splitter/internal/protocol"
)

// newHub returns the hub of the node's publishers. o must be valid.
func newHub(o Options, env *protocol.Dependencies, pull live.PullFunc) *publish.Hub {
	rules, _ := publish.ParseRules(o.Publish)
	for i, r := range rules {
		if env.VOD != nil && r.Fallback != "" {
			rules[i].Fallback = env.VOD.LoopOf(r.Fallback)
		}
	}
	var isAsset func(string) bool
	if env.VOD != nil {
		isAsset = env.VOD.HasRTSPPath
	}
	return publish.NewHub(publish.Config{
		Rules: rules, IsAsset: isAsset, Pull: pull, Open: protocol.Open, Gate: env.Gate, Upstream: env.Upstream,
		Neighbors: env.Neighbors, Log: env.Log, Metrics: env.Metrics, ConnectOrigin: protocol.ConnectOrigin,
		Timeout: o.Timeout, ReconnectTimeout: o.ReconnectTimeout, FailbackDelay: o.Failback, Strict: o.Strict,
		Recorder: env.Recorder, Origins: env.Origins,
	})
}

// ForwardsPublishers reports whether a value of -publish in fs has #origin.
func ForwardsPublishers(fs *flag.FlagSet) bool {
	rules, _ := publish.ParseRules(fs.Lookup("publish").Value.String())
	return slices.ContainsFunc(rules, func(r publish.Rule) bool { return r.IsForwarded })
}

// Publishers returns the encoders that publish to this node, sorted by path.
func (s *Splitter) Publishers() []stream.Publisher { return s.env.Publishers.Publishers(false) }

// OwnPublishers is like Publishers, without those of InheritPublisher and those that are forwarded.
func (s *Splitter) OwnPublishers() []stream.Publisher { return s.env.Publishers.Publishers(true) }

// InheritPublisher takes over a publisher of an older process, which link leads to. It may be called before Run. The
// caller must call run, which returns when the publisher has ended or ctx is done.
func (s *Splitter) InheritPublisher(ctx context.Context, p stream.Publisher, link *proxy.Link) (run func(), err error) {
	return s.env.Publishers.Inherit(ctx, p, link)
}

// A ForwardedPublisher is an encoder that is forwarded to an origin. It contains the stream key.
type ForwardedPublisher = publish.Forwarded

// ForwardedPublishers returns the encoders that this process forwards.
func (s *Splitter) ForwardedPublishers() []ForwardedPublisher { return s.env.Publishers.Forwarded() }

// SetForwardedBy lists the encoders that the named older process forwards, and remembers their origins.
func (s *Splitter) SetForwardedBy(process string, all []ForwardedPublisher) {
	s.env.Publishers.SetForwardedBy(process, all)
}

// AcceptsPublishers reports whether an encoder may publish path.
func (s *Splitter) AcceptsPublishers(path string) bool { return s.env.Router.AcceptsPublishers(path) }

// DisconnectPublisher ends the publisher with the given ID, and reports whether there is one.
func (s *Splitter) DisconnectPublisher(id string) bool { return s.env.Publishers.Disconnect(id) }
