package diagnose

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/format/sdp"
	"weir/splitter/internal/live"
	"weir/splitter/internal/media"
)

// A TrackSelection lists the tracks of a feed that one output carries, and those that it omits. It explains to viewers
// and operators why the output lacks a track, or cannot start.
type TrackSelection struct {
	Feed    *live.Feed
	Output  string      // its name in messages
	Carried []sdp.Media // video first
	Omitted []sdp.Media
}

// Choose adds to Carried the track of a kind that media.Select chooses. If there is none, it adds the first track of
// that kind, if any, to Omitted. That includes a track that the source announces but does not deliver.
func (s *TrackSelection) Choose(sections []sdp.Media, kind media.Kind, supports func(*media.Track) bool) {
	tracks := media.Tracks(sections)
	isUsable := func(t *media.Track) bool { return supports(t) && !lacksAudioConfig(s.Feed, &sections[t.ID]) }
	isUndelivered := func(m sdp.Media) bool { return m.Type == string(kind) && m.Missing && m.Encoding != "unknown" }
	if t := media.Select(tracks, kind, isUsable); t != nil {
		s.Carried = append(s.Carried, sections[t.ID])
	} else if t := media.Select(tracks, kind, media.Any); t != nil {
		s.Omitted = append(s.Omitted, sections[t.ID])
	} else if i := slices.IndexFunc(sections, isUndelivered); i >= 0 {
		s.Omitted = append(s.Omitted, sections[i])
	}
}

// Warning says which tracks the output leaves out, or returns "".
func (s *TrackSelection) Warning() string {
	var all []string
	for i := range s.Omitted {
		all = append(all, describeOmission(&s.Omitted[i], s.Output))
	}
	return strings.Join(all, "; ")
}

// ReportOmitted shows the omitted tracks in the feed's status. It logs each track once, however many outputs omit it.
func (s *TrackSelection) ReportOmitted() {
	for i := range s.Omitted {
		if m := &s.Omitted[i]; MonitorOf(s.Feed).addOmission(m, s.Output) {
			s.Feed.Log.Warn("an output omits a track", zap.String("reason", describeOmission(m, s.Output)))
		}
	}
}

// Refusal returns why the output has nothing to send. If the cause is the media, the status and the log show it too.
func (s *TrackSelection) Refusal() *proxy.Refusal {
	if len(s.Carried) == 0 {
		return refusal(proxy.UnsupportedCodec, 0, cmp.Or(s.Warning(), "the stream has no track for "+s.Output))
	}
	if r := MonitorOf(s.Feed).reportProblem(&s.Carried[0]); r != nil {
		return r
	}
	return refusal(proxy.MediaNotReady, time.Second, "too little usable "+trackName(&s.Carried[0])+" has arrived")
}

// Problem says why a new viewer would have to wait now, or returns "". Unlike Refusal, it changes neither the log nor
// the feed's status.
func (s *TrackSelection) Problem() string {
	if len(s.Carried) > 0 {
		if r := diagnose(s.Feed, &s.Carried[0]); r != nil {
			return r.Detail
		}
	}
	return ""
}

// reportDelay is how long a viewer waits for its first media before the cause is logged and shown in the status. Most
// cameras send keyframes more often.
const reportDelay = 5 * time.Second

// Await waits for the output's first media by calling start, at most twice. If there is none within timeout, it returns
// the result of Refusal. start must block until there is media or its context is done, and return true if there is
// media.
func (s *TrackSelection) Await(ctx context.Context, timeout time.Duration, start func(context.Context) bool) error {
	defer s.Feed.Hold()()
	var refused error
	for _, d := range []time.Duration{reportDelay, timeout - reportDelay} {
		limited, cancel := context.WithTimeout(ctx, d)
		ok := start(limited)
		cancel()
		switch {
		case ok:
			return nil
		case ctx.Err() != nil:
			return &proxy.Refusal{Reason: proxy.MediaNotReady, Err: ctx.Err()}
		}
		refused = s.Refusal()
	}
	return refused
}

// AwaitStart is like Await, for the Start method of a packager, which returns nil if the packager closes or its context
// is done. It waits for live.PaceStart, and then for at most live.KeyframeTimeout.
func AwaitStart[T any](ctx context.Context, s *TrackSelection, start func(context.Context) *T) (first *T, err error) {
	live.PaceStart(ctx)
	err = s.Await(ctx, live.KeyframeTimeout, func(ctx context.Context) bool {
		first = start(ctx)
		return first != nil || ctx.Err() == nil
	})
	switch {
	case first != nil || err != nil:
		return first, err
	case s.Feed.IsOver():
		return nil, overRefusal()
	case s.Feed.State() == live.Ended:
		return nil, refusal(proxy.OriginDown, time.Second, "the stream has ended")
	}
	return nil, refusal(proxy.MediaNotReady, time.Second, "the tracks have changed, or the packager has failed")
}
