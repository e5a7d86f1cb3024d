package webrtc

import (
	"context"
	"errors"
	"math"
	"slices"
	"strconv"
	"sync"
	"time"

	"weir/proxy/format/rtp"
	"weir/proxy/format/sdp"
	"weir/splitter/internal/live"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/flow"
	"weir/splitter/internal/output/derive"
	"weir/splitter/internal/output/diagnose"
)

var outputs = &live.OutputKind[*output]{
	NewFor: func(f *live.Feed, audio int) *output { return &output{feed: f, audioID: audio} },
}

// Format says which tracks WebRTC carries.
var Format = diagnose.Format{Name: "WebRTC", Derived: media.Opus, Carried: carried}

func carried(_ *live.Feed, tracks []media.Track) (all []media.Track) {
	for _, kind := range []media.Kind{media.Video, media.Audio} {
		if t := media.Select(tracks, kind, carries); t != nil {
			all = append(all, *t)
		}
	}
	return all
}

func carries(t *media.Track) bool {
	format := sdp.Format{Encoding: string(t.Codec), ClockRate: t.ClockRate, Channels: strconv.Itoa(max(1, t.Channels))}
	_, ok := codecOf(sdp.Media{Type: string(t.Kind), Format: format})
	return ok
}

// acquireFor acquires the stream with the audio that a query asks for. The warnings say why it has the default instead.
func acquireFor(f *live.Feed, query string) (s *stream, warnings []string) {
	audio, warning := Format.ChooseAudio(f, query)
	if warning != "" {
		warnings = []string{warning}
	}
	return outputs.For(f, audio).acquire(), warnings
}

// An output runs a feed's stream for as long as it has viewers.
type output struct {
	feed    *live.Feed
	audioID int // of the chosen track, or media.DefaultAudio

	mu      sync.Mutex
	current *stream // nil without viewers
}

// A stream adapts the tracks of a feed for WebRTC, once for all viewers.
type stream struct {
	*output
	flow         *flow.Flow
	viewers      *flow.ReceiverGroup
	video, audio *track                    // nil if the feed has none that WebRTC carries
	selections   []diagnose.TrackSelection // one for each kind

	ctx  context.Context // done when its viewers must leave
	stop context.CancelCauseFunc

	// These are guarded by output.mu.
	users        int
	reader       flow.Reader
	repacketizer repacketizer
	leave        func()
	releaseAudio func() // may be nil
}

// A track is one track of a stream.
type track struct {
	sdp.Media
	number  int // in the flow
	log     *packetLog
	derived *derive.Reader // supplies the track instead of the flow; may be nil
}

func (t *track) isDerived() bool { return t != nil && t.derived != nil }

var (
	errEnded         = errors.New("the stream has ended")
	errTracksChanged = errors.New("the tracks of the stream have changed")
)

// acquire returns the stream, which has adapted the GOP cache by then. The caller must release it.
func (o *output) acquire() *stream {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.current == nil {
		o.current = o.newStream()
	}
	o.current.users++
	return o.current
}

func (o *output) newStream() *stream {
	src, sections := o.feed.Elementary()
	s := &stream{output: o, flow: src, viewers: o.feed.NewGroup(), reader: src.NewHistoryReader()}
	s.ctx, s.stop = context.WithCancelCause(context.Background())
	s.video, s.audio = s.choose(sections, media.Video), s.choose(sections, media.Audio)
	if s.video != nil {
		s.repacketizer = repacketizer{
			codec: rtp.CodecOf(s.video.Encoding), sets: rtp.ParseParameterSets(s.video.Fmtp),
			emit: s.video.log.addVideo,
		}
	}
	if s.audio.isDerived() {
		stop := s.audio.derived.Wake(s)
		s.releaseAudio = func() { stop(); s.audio.derived.Close() }
	} else if s.audio != nil {
		s.releaseAudio = o.feed.UseTracks([]media.Track{media.TrackOf(&s.audio.Media, s.audio.number)})
	}
	s.leave = src.Join(s)
	for more := true; more; s.publish() {
		more = s.adapt()
	}
	return s
}

// choose returns the track of a kind that WebRTC carries, or else notes what is left out.
func (s *stream) choose(sections []sdp.Media, kind media.Kind) *track {
	tracks := media.WithAudio(media.Tracks(sections), s.audioID)
	if t := media.Select(tracks, kind, media.Any); t != nil && t.IsDerived {
		format := sdp.Format{Encoding: "opus", ClockRate: t.ClockRate, Channels: "2"}
		return &track{
			Media: sdp.Media{Type: string(kind), Format: format}, number: t.ID, log: newPacketLog(t.ClockRate),
			derived: derive.Open(s.feed, s.flow, t, derive.RealTime),
		}
	}
	carriesOf := func(all []sdp.Media) func(*media.Track) bool {
		return func(t *media.Track) bool { _, ok := codecOf(all[t.ID]); return ok }
	}
	selection, announced := diagnose.TrackSelection{Feed: s.feed, Output: "WebRTC"}, s.feed.ElementaryTracks()
	selection.Choose(announced, kind, carriesOf(announced))
	if slices.ContainsFunc(selection.Omitted, hasUnusualRate) {
		selection.Output += " with this sample rate or number of channels"
	}
	s.selections = append(s.selections, selection)
	t := media.Select(tracks, kind, carriesOf(sections))
	if t == nil {
		return nil
	}
	return &track{Media: sections[t.ID], number: t.ID, log: newPacketLog(sections[t.ID].ClockRate)}
}

func (s *stream) release() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.users--; s.users == 0 {
		s.end(context.Canceled)
	}
}

// end stops the stream and disconnects its viewers. s may be nil. output.mu must be held.
func (s *stream) end(cause error) {
	if s != nil && s.current == s {
		s.current = nil
		s.leave()
		if s.releaseAudio != nil {
			s.releaseAudio()
		}
		s.reader.Stop()
		s.stop(cause)
	}
}

func (o *output) endCurrent(cause error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.current.end(cause)
}

// Close implements live.Output.
func (o *output) Close(context.Context) { o.endCurrent(errEnded) }

// Reset implements live.ResettableOutput.
func (o *output) Reset() { o.endCurrent(errTracksChanged) }

// Abort implements flow.AbortableReceiver.
func (o *output) Abort(cause error) { o.endCurrent(cause) }

// Flush implements flow.Receiver.
func (s *stream) Flush(flow.DatagramBatch) (more bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.current != s {
		return false
	}
	s.reader.CatchUp()
	wasUsable := !s.repacketizer.isUnusable
	if more = s.adapt(); wasUsable && s.repacketizer.isUnusable {
		s.end(errTracksChanged) // the next answer says why
		return false
	}
	if s.publish() { // not for a part of a frame, or for a track that is left out
		s.viewers.Publish()
	}
	return more
}

// publish shows the new packets of the logs to the viewers, and reports whether there are any.
func (s *stream) publish() (hasNew bool) {
	for _, t := range []*track{s.video, s.audio} {
		if t != nil && t.log.end() > t.log.published.Load().end() {
			t.log.publish()
			hasNew = true
		}
	}
	return hasNew
}

// adapt moves packets from the flow to the logs, and reports whether any are left.
func (s *stream) adapt() (more bool) {
	if s.audio.isDerived() {
		for f := range s.audio.derived.Frames(math.MaxInt64) {
			s.audio.log.add(f.Data, uint32(rtp.Ticks(f.PTS, s.audio.ClockRate)), false)
		}
	}
	size := 0
	for size < live.WorkQuantum && s.reader.Ready() {
		pkt, channel, _ := s.reader.Next()
		if pkt == nil {
			break
		}
		switch size += len(pkt); {
		case s.video != nil && int(channel) == 2*s.video.number:
			s.repacketizer.push(pkt)
		case s.audio != nil && int(channel) == 2*s.audio.number:
			s.audio.log.addAudio(pkt)
		}
	}
	return size >= live.WorkQuantum
}

// clockOf returns a media time and its RTP timestamp in a track, given the sender reports of the flow's visible tracks.
// The timestamps of derived audio are its PTS.
func (s *stream) clockOf(t *track, reports [][]byte) (at time.Time, timestamp uint32, ok bool) {
	for i, report := range reports {
		_, ntp, timestamp, ok := rtp.ParseSenderReport(report)
		switch at := rtp.FromNTP(ntp); {
		case ok && t.isDerived():
			return at, uint32(rtp.Ticks(at.Sub(s.flow.DateOf(0)), t.ClockRate)), true
		case ok && i == t.number:
			return at, timestamp, true
		}
	}
	return at, 0, false
}

// minFramesSeen is how many frames show whether a stream uses the B-frames that its SPS allows.
const minFramesSeen = 10

// describe returns the tracks that a new viewer can get, and says what it will miss. If report is set, the feed's
// status and the log show omitted tracks too.
func (s *stream) describe(report bool) (tracks []*track, warnings []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	selections := slices.Clip(s.selections)
	switch r := &s.repacketizer; {
	case s.video == nil:
	case r.isUnusable:
		selections = append(selections, diagnose.TrackSelection{
			Feed: s.feed, Output: "WebRTC because it has referenced B-frames", Omitted: []sdp.Media{s.video.Media},
		})
	case r.hasBFrames:
		warnings = append(warnings, "WebRTC leaves out the B-frames of the video, which lowers its frame rate")
	case r.frames < minFramesSeen && r.declaresBFrames():
		warnings = append(warnings, "the video may have B-frames, which WebRTC cannot carry")
	}
	if s.video != nil && !s.repacketizer.isUnusable {
		tracks = append(tracks, s.video)
	}
	if s.audio != nil {
		tracks = append(tracks, s.audio)
	}
	for _, selection := range selections {
		if report {
			selection.ReportOmitted()
		}
		if text := selection.Warning(); text != "" {
			warnings = append(warnings, text)
		}
	}
	return tracks, warnings
}
