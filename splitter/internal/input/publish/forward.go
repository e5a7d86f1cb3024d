package publish

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"net/url"
	"path"
	"strings"
	"sync"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/monitor/stream"
	"weir/proxy/policy/search"
	"weir/proxy/sys/moment"
	"weir/splitter/internal/format/flv"
	"weir/splitter/internal/live"
	"weir/splitter/internal/output/push"
)

const (
	// redialInterval is the shortest time between two attempts to forward a stream.
	redialInterval = 500 * time.Millisecond
	// refusedInterval replaces it while origins refuse a running broadcast, since each attempt calls their hooks.
	refusedInterval = 2 * time.Second
	// flushTimeout is how long an origin may take to accept the last frames of an encoder that has left.
	flushTimeout = time.Second
)

// Alias returns what logs and the API show in place of a path whose encoders are forwarded to an origin, since its name
// may be a key. It returns "" for other paths.
func (h *Hub) Alias(at string) string {
	switch r, ok := h.openRule(at); {
	case !ok || !r.IsForwarded:
		return ""
	case at == r.Prefix:
		return path.Join(path.Dir(at), "…")
	default:
		return path.Join(r.Prefix, "…")
	}
}

// A forwarder pushes the input of a publisher to an origin. Only it knows the name of the stream: the publisher's path
// is its alias, and it is offered to no selector.
type forwarder struct {
	hub      *Hub
	target   *push.OriginTarget
	push     *push.Push
	data     flv.DataRelay
	withdraw func()      // the announcement of encoderKey; may be nil
	accepted moment.Time // by the first origin

	mu        sync.Mutex
	interrupt context.CancelFunc // ends the current attempt; may be nil
}

// forwardedKey returns the stream that an origin gets from the encoder v.
func (h *Hub) forwardedKey(v *proxy.Viewer) live.StreamKey {
	c, query := h.Feeds.ConnectOf(v, v.Query)
	return live.StreamKey{Path: v.Path, Query: c.AddTo(query)}
}

// noteHost warns once if encoders use several host names, and origins get none of them.
func (h *Hub) noteHost(v *proxy.Viewer) {
	name := strings.ToLower(live.HostName(v))
	if name == "" || h.cfg.Origins.KeepsHost() {
		return
	}
	h.firstHost.CompareAndSwap(nil, &name)
	if first := *h.firstHost.Load(); first != name {
		h.hostWarning.Do(func() {
			h.cfg.Log.Warn("forwarded encoders use several host names, but origins get only their own; if they have "+
				"virtual hosts, set -origin.host preserve", zap.Strings("hosts", []string{first, name}))
		})
	}
}

func newForwarder(p *Publisher, v *proxy.Viewer) *forwarder {
	h := p.hub
	h.noteHost(v)
	target := &push.OriginTarget{
		Upstream: h.cfg.Upstream, Origins: h.cfg.Origins, Placements: h.placements, Connections: &h.connections,
		StreamKey: h.forwardedKey(v), IsTrusted: v.CanWrite, PauseTimeout: h.cfg.Timeout,
	}
	login := http.Request{Header: http.Header{"Authorization": {v.Authorization}}} // empty if it was for Weir
	if user, password, ok := login.BasicAuth(); ok {
		target.User = url.UserPassword(user, password)
	}
	w := &forwarder{hub: h, target: target, push: push.New(push.Config{Log: p.log}, p.path, target)}
	w.push.Log = p.log
	target.Connect = func(ctx context.Context, l *proxy.Link) (push.OriginSession, error) {
		return h.cfg.ConnectOrigin(ctx, l, &w.data)
	}
	return w
}

// encoderKey is the same for the connections of one encoder. It has the query, so that the name alone does not suffice
// to replace an encoder whose key only the origin can check. w may be nil.
func (w *forwarder) encoderKey() string {
	if w == nil {
		return ""
	}
	return "forwarded:" + w.target.Path + "?" + w.target.Query
}

// isAtOtherEdge reports whether the encoder is connected to another edge too.
func (w *forwarder) isAtOtherEdge() bool {
	return w.hub.directory != nil && len(w.hub.directory.Holders(w.encoderKey())) > 0
}

// open returns when an origin has accepted the stream. It first gives another edge the time to close a silent
// connection of the same encoder.
func (w *forwarder) open(ctx context.Context) error {
	if directory := w.hub.directory; directory != nil {
		w.withdraw = directory.Announce(w.encoderKey(), 0)
	}
	waiting, cancel := context.WithTimeout(ctx, replaceTimeout)
	defer cancel()
	w.hub.awaitAnnouncements(waiting)
	for w.isAtOtherEdge() && proxy.Sleep(waiting, pollInterval/2) {
	}
	if err := w.target.Open(ctx); err != nil {
		if r := *proxy.Refused(err); r.Reason == proxy.Full {
			r.Detail = "all origins are at their own limit, or at their option max"
			return &r
		}
		return err
	}
	w.accepted.Store(time.Now())
	return nil
}

func (w *forwarder) close() {
	w.target.Close()
	if w.withdraw != nil {
		w.withdraw()
	}
}

// run forwards the input of s until that ends. Its error says why no origin takes the stream.
func (w *forwarder) run(s *session, input *live.Feed) error {
	var failingSince time.Time
	for isRunning := true; isRunning; isRunning = s.awaitDelivery() {
		began, sent := time.Now(), w.push.Bytes()
		err := w.send(s, input)
		if w.push.Bytes() > sent {
			failingSince = time.Time{}
		}
		if err != nil && w.isReplaced(s.running) {
			return errReplaced
		}
		if err != nil {
			failingSince = cmp.Or(failingSince, time.Now())
			if isFinal(err) || time.Since(failingSince) >= w.hub.cfg.ReconnectTimeout {
				return proxy.Refused(err)
			}
		}
		switch {
		case live.AnswerOf(err).Verdict == search.Refuses:
			proxy.Sleep(s.running, refusedInterval-time.Since(began))
		case w.target.Origin() == "":
			proxy.Sleep(s.running, redialInterval-time.Since(began))
		}
	}
	return nil
}

// isReplaced reports whether an origin has accepted the same encoder through another edge. MediaMTX then closes the
// older connection, and a redial would close the newer one.
func (w *forwarder) isReplaced(ctx context.Context) bool {
	return w.isAtOtherEdge() && proxy.Sleep(ctx, gossipDelay) && w.hub.placements.IsAtOtherEdge(w.target.Placement())
}

// isFinal reports whether another attempt would fail like one with err. If the name is in use, the origin may not have
// noticed yet that the previous connection is broken.
func isFinal(err error) bool {
	reason := proxy.Refused(err).Reason
	return reason == proxy.UnsupportedCodec || errors.Is(err, push.ErrRejected) && reason != proxy.AlreadyPublished
}

// send forwards the input on one connection.
func (w *forwarder) send(s *session, input *live.Feed) error {
	ctx, cancel := context.WithCancel(context.WithoutCancel(s.running))
	defer cancel()
	defer context.AfterFunc(s.running, func() { time.AfterFunc(flushTimeout, cancel) })()
	w.mu.Lock()
	w.interrupt = cancel
	w.mu.Unlock()
	return w.push.Attempt(ctx, input)
}

// check is called regularly. An origin takes one publisher per name, so a silent encoder must make room there for its
// next connection. That may have another query, or reach an edge outside the cluster.
func (w *forwarder) check(s *session, d delivery) {
	w.push.Measure()
	if w.data.TakeDropped() > 0 {
		w.push.Warn(errors.New("cue points or other data messages were dropped, because too many were waiting"))
	}
	if !s.isSilent() || d.Any.IsZero() {
		return
	}
	if w.isAtOtherEdge() {
		s.stop(errReplaced)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.interrupt != nil && time.Since(d.Any) > w.hub.cfg.Timeout {
		w.interrupt()
	}
}

// addStatus completes the status of the publisher.
func (w *forwarder) addStatus(p *stream.Publisher) {
	p.Origin, p.Push = w.target.Origin(), new(w.push.Status())
	if p.State == stream.PublisherStandby && p.Push.State == stream.PushSending {
		p.State = stream.PublisherActive
	}
}

// A Forwarded describes a forwarded publisher to the new process of an upgrade.
type Forwarded struct {
	stream.Publisher
	SecretPath string `json:"secret_path"` // see push.OriginTarget.Placement
}

// Forwarded returns the publishers that this process forwards. It goes on doing so after an upgrade, so that their
// origins notice nothing.
func (h *Hub) Forwarded() (all []Forwarded) {
	for _, s := range h.sessions() {
		if f := s.feed.Load(); f != nil && s.forwarder != nil {
			all = append(all, Forwarded{s.status(f), s.forwarder.target.Placement()})
		}
	}
	return all
}

// A placement is the origin of a stream; see push.Placements.
type placement struct{ path, origin string }

// An olderForwarding holds the encoders that an older process forwards. This process announces them in its place.
type olderForwarding struct {
	publishers []stream.Publisher
	withdraw   map[placement]func()
}

// SetForwardedBy replaces what is known of the result of Forwarded in an older process. It must not be called
// concurrently for one process.
func (h *Hub) SetForwardedBy(process string, all []Forwarded) {
	h.mu.Lock()
	before := h.forwardedBy[process].withdraw
	h.mu.Unlock()
	now := olderForwarding{withdraw: map[placement]func(){}}
	for _, f := range all {
		now.publishers = append(now.publishers, f.Publisher)
		switch at := (placement{f.SecretPath, f.Origin}); {
		case before[at] != nil:
			now.withdraw[at] = before[at]
		case at.origin != "" && now.withdraw[at] == nil:
			now.withdraw[at] = h.placements.Announce(at.path, at.origin)
		}
	}
	for at, withdraw := range before {
		if now.withdraw[at] == nil {
			withdraw()
		}
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.forwardedBy[process] = now
}

// OriginOf is push.Placements.Current.
func (h *Hub) OriginOf(k live.StreamKey) func(origin string) bool { return h.placements.Current(k) }
