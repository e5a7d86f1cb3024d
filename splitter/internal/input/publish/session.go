package publish

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/monitor/event"
	"weir/proxy/monitor/stream"
	"weir/splitter/internal/live"
	"weir/splitter/internal/media/flow"
)

// A session is one call of Publisher.Run: one source, and the input that it fills.
type session struct {
	*Publisher
	id       publisherID
	source   live.Source
	features live.SourceFeatures // of source
	running  context.Context
	end      context.CancelCauseFunc

	sourceRun sync.Once                 // held while the source runs
	feed      atomic.Pointer[live.Feed] // the input; nil until it is open

	activity activity
	shownBy  atomic.Int32 // the selectors that show it
}

// ErrEnded is the error of a source whose encoder has ended the stream on purpose, which is no failure.
var ErrEnded = errors.New("the encoder has ended the stream")

// ByeReason is the reason in the RTCP BYE of an input that has ended with ErrEnded. The new process of an upgrade reads
// it, so it must not change.
const ByeReason = "event over"

// hasEnded reports whether the source has returned ErrEnded. s may be nil.
func (s *session) hasEnded() bool { return s != nil && errors.Is(context.Cause(s.running), ErrEnded) }

func (s *session) serve() error {
	defer s.sourceRun.Do(func() {}) // waits for the source, or keeps it from starting
	defer s.end(context.Canceled)
	f, err := s.hub.Feeds.Open(s.running, s.id.key(s.path))
	if err != nil {
		return err
	}
	defer f.Hold()()
	s.warnOfMismatch(f)
	if s.role == stream.Primary && s.hub.cfg.FailbackDelay > 0 && // without a proven backup, it need not prove itself
		!slices.ContainsFunc(s.hub.offers(s.path), func(o offer) bool { return o.isStable }) {
		s.isStable.Store(true)
	}
	s.feed.Store(f)
	s.report(event.PublisherConnected, nil)
	s.hold(f)
	err = context.Cause(s.running)
	s.report(event.PublisherDisconnected, err)
	return err
}

// hold offers the input to the selectors, and keeps the path's feed running, until the session ends. If the publisher
// has a forwarder, it runs that instead.
func (s *session) hold(input *live.Feed) {
	defer s.hub.wakeSelector(s.path)
	defer s.feed.Store(nil)
	defer startMonitor(s, input).close()
	if s.forwarder != nil {
		s.end(s.forwarder.run(s, input))
		return
	}
	keepOpen(s.running, s.hub.Feeds, live.StreamKey{Path: s.path}, func(shown *live.Feed, err error) {
		if err == nil {
			shown.WaitEnded(s.running)
		}
	})
}

// pull is the live.PullFunc of the input. It fails if a peer requests the input just after its end.
func (s *session) pull(ctx context.Context, f *live.Feed) error {
	err := notPublished()
	s.sourceRun.Do(func() {
		defer s.end(context.Canceled) // after a panic
		defer context.AfterFunc(ctx, func() { s.stop(ctx.Err()) })()
		to := &inputSink{Flow: f.Attach(s.source.Description()), feed: f, session: s}
		f.MarkUp(live.Origin{Name: originName(s.role)})
		s.end(s.source.Run(s.running, to))
		if s.hasEnded() {
			f.Flow.SetByeReason(ByeReason)
		}
		err = nil
	})
	return err
}

// originName returns the name of a publisher in the status and the events of its stream.
func originName(role stream.Role) string { return string(role) + " publisher" }

// An inputSink is the live.Sink of a publisher.
type inputSink struct {
	*flow.Flow
	feed    *live.Feed
	session *session
}

// IsIdle is false for a standby, since a failover would add whatever waits in its socket to the viewers' latency.
func (s *inputSink) IsIdle() bool { return s.session.shownBy.Load() > 0 && s.Flow.IsIdle() }

// Packet implements live.Sink.
func (s *inputSink) Packet(track int, pkt []byte, now time.Time) {
	s.Flow.Packet(track, pkt, now)
	if s.session.activity.observe(s.Arrivals()) != unchanged {
		s.session.hub.wakeSelector(s.session.path)
	}
}

func (s *inputSink) Report(track int, ntp uint64, ts uint32) { s.SenderReport(track, ntp, ts) }
func (s *inputSink) Lost(n int)                              { s.feed.CountLost(n) }
func (s *inputSink) Title(title string)                      { s.SetTitle(title) }

// warnOfMismatch logs if the viewers of the path could not continue with the input f, so that the operator learns of it
// before a failover.
func (s *session) warnOfMismatch(f *live.Feed) {
	if shown := s.hub.Feeds.Active(live.StreamKey{Path: s.path}); shown != nil {
		if err := s.hub.checkTracks(shown, f); err != nil {
			s.log.Warn("a switch to this publisher will disconnect the viewers; give all encoders of a path the "+
				"same codecs, sample rate and channels", zap.Error(err))
		}
	}
}

// report logs, counts and publishes that the publisher has come or gone.
func (s *session) report(what event.Type, cause error) {
	e := event.Event{Type: what, Path: s.path, Origin: originName(s.role), Address: s.client.Address}
	connected := s.hub.metrics.publishers.WithLabelValues(s.client.Protocol, string(s.role))
	if what == event.PublisherConnected {
		connected.Inc()
		s.hub.metrics.sessions.WithLabelValues(s.client.Protocol).Inc()
		s.log.Info("publisher connected", zap.String("user", s.client.User))
	} else {
		connected.Dec()
		e.Error = fmt.Sprintf("%.300v", cause)
		s.log.Info("publisher disconnected", zap.String("cause", e.Error))
	}
	s.hub.Feeds.States.Events.Publish(e)
}

func (s *session) offer() offer {
	return offer{id: s.id, role: s.role, isStable: s.isStable.Load(), local: s}
}

// delivery returns the state of the publisher. A pause in which its transport repairs a loss is no stall.
func (s *session) delivery(now time.Time) delivery {
	d := s.activity.load()
	hasJustStalled := !d.isDelivering(now) && now.Sub(d.stallsAt) < minStall
	if hasJustStalled && s.features.IsBuffering() {
		return s.activity.postponeStall(now.Add(pollInterval))
	}
	return d
}

func (s *session) isDelivering() bool {
	now := time.Now()
	return s.delivery(now).isDelivering(now)
}

// awaitDelivery waits until media of any track arrives, and reports false if the session ends first.
func (s *session) awaitDelivery() bool {
	for time.Since(s.activity.load().Any) > minStall && proxy.Sleep(s.running, pollInterval) {
	}
	return s.running.Err() == nil
}

// isSilent reports whether another connection may replace this one. An encoder that reconnects need not wait until the
// transport has played out what it holds of its old connection.
func (s *session) isSilent() bool {
	if b := s.features.Buffering; b != nil && time.Since(b.LastArrival()) > minStall {
		return true
	}
	return !s.isDelivering() && !s.features.IsBuffering()
}

func (s *session) status(f *live.Feed) stream.Publisher {
	stats := f.Stats()
	p := stream.Publisher{
		ID: s.id.String(), Path: s.path, Role: s.role, Client: s.client, State: stream.PublisherStandby, Since: s.since,
		Bitrate: stats.BitrateIn, Bytes: f.Flow.BytesReceived(), LostPackets: stats.LostPackets,
		KeyframeInterval: live.Seconds(s.activity.load().keyframeInterval), Reception: stats.Reception,
	}
	shown := s.hub.Feeds.Active(live.StreamKey{Path: s.path})
	if shown != nil && shown.IsOpen() && s.shownBy.Load() > 0 {
		p.Tracks = shown.TrackInfo() // the input stores no frames to probe
	} else {
		p.Tracks = f.TrackInfo()
	}
	p.Tracks = p.Adjust(p.Tracks)
	switch {
	case !s.isDelivering():
		p.State = stream.PublisherSilent
	case s.shownBy.Load() > 0:
		p.State = stream.PublisherActive
	}
	if s.forwarder != nil {
		s.forwarder.addStatus(&p)
	}
	return p
}
