// Package replay turns a range of a time-shift window into one continuous stream or file: paced MPEG-TS, or a clip as
// MP4 or MPEG-TS.
//
//	Window ──► cursor ──► parts ──┬──► TS ──► viewer
//	                              └──► Clips ──► byte ranges
//
// A part is a recorded segment with its place in the output, from which gaps are removed. MPEG-TS comes from the
// transport rendition where there is one, and is otherwise multiplexed from the frames.
package replay

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"math"
	"slices"
	"time"

	"weir/proxy"
	"weir/splitter/internal/format/hls"
	"weir/splitter/internal/format/mp4"
	"weir/splitter/internal/media"
	"weir/splitter/internal/timeshift"
)

// A Request selects what to replay.
type Request struct {
	Stream   string
	Range    timeshift.Range
	Language string // see live.Language; "" for all audio
	Height   int    // selects the nearest rendition of a ladder; 0 for the first
	IsMP4    bool
	// IsExport selects all frames of the segments whose middle is in Range, however old they are, except those of a
	// fallback. Adjacent ranges then have each frame once.
	IsExport bool
	IsFinal  bool // the edge is stopping, so it takes only the media that it has now
}

// Window returns the window from which the request reads.
func (r *Request) Window(ctx context.Context, a *timeshift.Archive) (*timeshift.Window, error) {
	switch {
	case r.IsFinal:
		return a.LocalWindow(r.Stream)
	case r.IsExport:
		return a.StoredWindow(ctx, r.Stream)
	}
	return a.Window(ctx, r.Stream)
}

// isSettled reports whether all media of a time is in the window.
func (r *Request) isSettled(t time.Time) bool { return r.IsFinal || time.Since(t) >= settleDelay }

const (
	// lookAhead is how much of the index is read at once.
	lookAhead = 20 * time.Second
	// maxSkip is the longest hole in the best rendition that is skipped although another one has media there. That of
	// the transport rendition may be longer, since the others can lack its video.
	maxSkip, maxTransportSkip = time.Second / 2, 5 * time.Second
	// minGap is the shortest distance between two segments of a run that counts as a gap.
	minGap = 250 * time.Millisecond
	// maxGOP is how far from the requested time a keyframe is looked for.
	maxGOP = time.Minute
	// audioSlack is how far the samples of a segment may be outside its time.
	audioSlack = time.Second
	// settleDelay is how long after its time media may still be added to the window.
	settleDelay = 15 * time.Second
	// outageTimeout is how long an open range waits at the end of a recording for the source to return.
	outageTimeout = time.Minute
	pollInterval  = 200 * time.Millisecond
	// origin is the output time of the first segment. It leaves room for the PCR, which precedes the DTS.
	origin = 2 * time.Second
)

// ErrNotRecorded is the refusal of a range without media.
var ErrNotRecorded = &proxy.Refusal{Reason: proxy.NotFound, Detail: "nothing is recorded in the requested range"}

// A part is a segment with its place in the output. It is immutable.
type part struct {
	*timeshift.Segment
	rendition  string
	audio      []*timeshift.Segment // the shared audio of a ladder, which overlaps it
	audioFrom  time.Time            // where the previous part's share of that has ended
	audioTail  time.Duration        // how far its own share goes on where the video stops
	overlap    time.Duration        // of its video with the previous part, after a switch between renditions
	shift      time.Duration        // output time minus Unix time
	isFirst    bool
	isBreak    bool // it does not continue the previous part, or is the first
	hasChanged bool // the video's parameters have changed, in this part or an earlier one
}

func (p *part) isTransport() bool { return p.rendition == timeshift.TransportRendition }

func (p *part) isInLadder() bool { return !p.isTransport() && p.rendition != timeshift.MainRendition }

func (p *part) maxSkip() time.Duration {
	if p.isTransport() {
		return maxTransportSkip
	}
	return maxSkip
}

// mayCover reports whether the media of a segment may all be in a transport part, or before it. Their dates differ,
// since that is dated by its packets and not by its frames.
func (p *part) mayCover(s *timeshift.Segment) bool { return s.End().Sub(p.End()) < audioSlack }

// init returns the init segment of the first track. The transport rendition has none.
func (p *part) init() *mp4.InitSegment { return p.Format.Tracks[0].Init }

// outputTime converts a time of the part's run to the output's timeline.
func (p *part) outputTime(t time.Time) time.Duration { return unixTime(t) + p.shift }

// switchesWithin reports whether the part is from another rendition of a ladder than last, and starts before its end.
func (p *part) switchesWithin(last *part) bool {
	isSwitch := p.isInLadder() && last.isInLadder() && p.rendition != last.rendition
	return isSwitch && p.Start.Before(last.End())
}

// audioOverhang returns how far the part's audio reaches into a gap of the video that ends at the given time.
func (p *part) audioOverhang(until time.Time) (d time.Duration) {
	d = p.audioTail
	for i, span := range p.Spans[:min(len(p.Spans), len(p.Format.Tracks))] {
		if t := &p.Format.Tracks[i]; t.Kind == media.Audio && t.Init != nil {
			end := min(t.Init.Configs()[0].Time(span.Start+span.Duration), unixTime(until))
			d = max(d, end-unixTime(p.End()))
		}
	}
	return d
}

// A cursor lists the parts of a request.
type cursor struct {
	Request
	archive *timeshift.Archive
	last    *part     // nil before the first
	lostTo  time.Time // the end of the last segment that could not be read
}

// visitNext passes the next part to read. A part that has been deleted or damaged becomes a gap. Once playback has
// begun, it waits for an edge that does not respond.
func (c *cursor) visitNext(ctx context.Context, read func(*part) error) error {
	for began := time.Now(); ; {
		err := c.tryNext(ctx, read)
		if c.last == nil || !c.isTemporary(err, began) {
			return err
		}
		if !proxy.Sleep(ctx, pollInterval) {
			return ctx.Err()
		}
	}
}

// isTemporary reports whether to wait after an error. The window is empty or ends early from when the recording edge
// has left until its successor has a segment.
func (c *cursor) isTemporary(err error, since time.Time) bool {
	isEmpty := errors.Is(err, timeshift.ErrNothingRecorded) && c.archive.Keeps(c.Stream) > 0
	if isEmpty && c.Range.IsOpen() {
		return time.Since(since) < outageTimeout
	}
	return errors.Is(err, timeshift.ErrEdgeSilent)
}

func (c *cursor) tryNext(ctx context.Context, read func(*part) error) error {
	for {
		p, err := c.next(ctx)
		if err != nil {
			return err
		}
		err = read(p)
		if err == nil {
			c.last = p
			return nil
		}
		if proxy.Refused(err).Reason != proxy.NotFound {
			return err
		}
		c.lostTo = p.End()
	}
}

// next returns the next part, or io.EOF after the last one. It waits for one that is still being recorded.
func (c *cursor) next(ctx context.Context) (*part, error) {
	for {
		w, err := c.Window(ctx, c.archive)
		if err != nil {
			return nil, err
		}
		mayGrow := c.mayGrow(w) // before find, which withholds a part only while that holds
		p, err := c.find(ctx, w)
		switch {
		case err != nil:
			return nil, err
		case p != nil && c.isBeforeEnd(p.Start):
			return p, nil
		case p == nil && mayGrow:
			if !proxy.Sleep(ctx, pollInterval) {
				return nil, ctx.Err()
			}
		case c.last == nil:
			return nil, ErrNotRecorded
		case c.Range.IsOpen() && c.position().Sub(endOf(w)) > maxTransportSkip: // its recorder has left
			return nil, timeshift.ErrNothingRecorded
		default:
			return nil, io.EOF
		}
	}
}

// position returns the time from which the next part is wanted.
func (c *cursor) position() time.Time {
	if c.last == nil {
		return c.Range.Start
	}
	return c.last.End()
}

func (c *cursor) isBeforeEnd(t time.Time) bool { return c.Range.IsOpen() || t.Before(c.Range.End) }

func endOf(w *timeshift.Window) time.Time {
	ranges := w.Ranges()
	return ranges[len(ranges)-1].End
}

// mayGrow reports whether the next part may yet be recorded.
func (c *cursor) mayGrow(w *timeshift.Window) bool {
	newest, now := endOf(w), time.Now()
	isRecording := now.Sub(newest) < outageTimeout && c.position().Sub(newest) < outageTimeout
	isComplete := !c.Range.IsOpen() && c.isSettled(c.Range.End)
	return isRecording && c.isBeforeEnd(c.position()) && !isComplete
}

// find returns the next part, or nil if the window does not have it.
func (c *cursor) find(ctx context.Context, w *timeshift.Window) (*part, error) {
	ranges := w.Ranges()
	if c.IsExport {
		ranges = w.Stored(c.Range)
	}
	for _, r := range ranges {
		from := c.position()
		if r.Start.Sub(from) > maxTransportSkip || c.last == nil && r.Start.After(from) {
			from = r.Start
		}
		for ; from.Before(r.End) && c.isBeforeEnd(from); from = from.Add(lookAhead) {
			p, err := c.choose(ctx, w, from)
			if err != nil {
				return nil, err
			}
			if p != nil {
				return c.place(ctx, w, p)
			}
		}
	}
	return nil, nil
}

// choose returns the next segment from a time on in the best rendition that has one, or nil.
func (c *cursor) choose(ctx context.Context, w *timeshift.Window, from time.Time) (*part, error) {
	var found []*part
	for _, name := range w.Renditions() {
		if name == hls.AudioMember || name == timeshift.TransportRendition && c.IsMP4 {
			continue
		}
		all, err := w.Segments(ctx, name, timeshift.Range{Start: from, End: from.Add(lookAhead)})
		if err != nil {
			return nil, err
		}
		if c.last != nil && c.last.isTransport() && name != c.last.rendition {
			all = slices.DeleteFunc(all, c.last.mayCover)
		}
		if s := c.firstDecodable(name, slices.DeleteFunc(all, c.isUnwanted)); s != nil {
			found = append(found, &part{Segment: s, rendition: name})
		} else if c.last != nil && name == c.last.rendition && !c.isSettled(c.position()) {
			return nil, nil // the others are only sooner
		}
	}
	if found == nil {
		return nil, nil
	}
	earliest := slices.MinFunc(found, func(a, b *part) int { return a.Start.Compare(b.Start) }).Start
	isLate := func(p *part) bool { return p.Start.Sub(earliest) > p.maxSkip() && p.Start.After(from) }
	found = slices.DeleteFunc(found, isLate)
	return slices.MinFunc(found, func(a, b *part) int { return cmp.Compare(c.rank(a), c.rank(b)) }), nil
}

// isUnwanted reports whether a segment has no new media for the request.
func (c *cursor) isUnwanted(s *timeshift.Segment) bool {
	middle := s.Start.Add(s.Duration / 2)
	isOutside := middle.Before(c.Range.Start) || !c.isBeforeEnd(middle)
	switch {
	case s.IsGap, middle.Before(c.lostTo), c.IsExport && (isOutside || s.Format.IsFallback):
		return true
	}
	return c.last != nil && !middle.After(c.last.End())
}

// firstDecodable returns the first of a rendition's segments that can follow the last part, or nil. Video with intra
// refresh has no keyframes, so it resumes anywhere after a gap.
func (c *cursor) firstDecodable(rendition string, all []*timeshift.Segment) *timeshift.Segment {
	isStart := c.last == nil && c.lostTo.IsZero() // see moveToKeyframe
	for _, s := range all {
		if isStart || s.IsKey || c.continues(rendition, s) {
			return s
		}
	}
	isSwitch := c.last != nil && c.last.rendition != rendition
	if len(all) == 0 || isSwitch {
		return nil
	}
	return all[0]
}

// continues reports whether a segment directly follows the last part. The transport rendition marks its own
// discontinuities, and has no other reason for a new run than a new recorder.
func (c *cursor) continues(rendition string, s *timeshift.Segment) bool {
	last := c.last
	if last == nil || last.rendition != rendition {
		return false
	}
	isSameRun := last.isTransport() || last.Format.Run == s.Format.Run && s.Number <= last.Number+1
	return isSameRun && s.Start.Sub(last.End()).Abs() < minGap
}

// rank is lowest for the best rendition.
func (c *cursor) rank(p *part) int {
	switch {
	case p.isTransport() && c.Height == 0:
		return -1
	case p.isTransport():
		return math.MaxInt
	case c.Height == 0:
		return 0
	}
	height := p.init().Height
	return max(height-c.Height, c.Height-height)
}

// place completes a part. It returns nil if its audio is still being recorded.
func (c *cursor) place(ctx context.Context, w *timeshift.Window, p *part) (_ *part, err error) {
	p.isFirst, p.isBreak = c.last == nil, !c.continues(p.rendition, p.Segment)
	mayGoBack := c.lostTo.IsZero() && !c.IsExport
	if p.isFirst && !p.IsKey && mayGoBack {
		if err := c.moveToKeyframe(ctx, w, p); err != nil {
			return nil, err
		}
	}
	if c.IsMP4 && !p.isFirst {
		p.hasChanged = c.last.hasChanged || !bytes.Equal(p.init().Bytes, c.last.init().Bytes)
	}
	p.audioFrom = p.Start
	switch {
	case p.isFirst:
		p.shift = origin - p.outputTime(p.Start)
		if lead := p.Start.Sub(c.Range.Start); c.IsExport && lead > 0 && lead < audioSlack {
			p.audioFrom = c.Range.Start // after a move, the file of the previous edge lacks this audio
		}
	case p.switchesWithin(c.last):
		p.shift, p.audioFrom = c.last.shift, c.last.End().Add(c.last.audioTail)
		p.overlap = c.last.End().Sub(p.Start)
	case p.isBreak:
		p.shift = c.last.outputTime(c.last.End()) + c.last.audioOverhang(p.Start) - p.outputTime(p.Start)
	default:
		p.shift, p.audioFrom = c.last.shift, c.last.End()
	}
	if !p.isInLadder() || !slices.Contains(w.Renditions(), hls.AudioMember) {
		return p, nil
	}
	r := timeshift.Range{Start: p.Start.Add(-audioSlack), End: p.End().Add(audioSlack)}
	p.audio, err = w.Segments(ctx, hls.AudioMember, r)
	isComplete := len(p.audio) > 0 && !p.audio[len(p.audio)-1].End().Before(r.End)
	if err != nil || !isComplete && c.mayGetAudio(ctx, w, r.End) {
		return nil, err
	}
	if len(p.audio) > 0 && !isComplete {
		return p, p.addAudioTail(ctx, w)
	}
	return p, nil
}

// mayGetAudio reports whether a ladder's audio before a time may yet be recorded. Later audio proves a gap.
func (c *cursor) mayGetAudio(ctx context.Context, w *timeshift.Window, before time.Time) bool {
	if c.isSettled(before) || !c.mayGrow(w) {
		return false
	}
	later, err := w.Segments(ctx, hls.AudioMember, timeshift.Range{Start: before, End: before.Add(settleDelay)})
	return err != nil || len(later) == 0
}

// addAudioTail gives the part the rest of a ladder's audio, unless more video follows.
func (p *part) addAudioTail(ctx context.Context, w *timeshift.Window) error {
	near, err := w.Segments(ctx, p.rendition, timeshift.Range{Start: p.Start, End: p.End().Add(audioSlack)})
	if !slices.ContainsFunc(near, func(s *timeshift.Segment) bool { return s.Start.After(p.Start) }) {
		p.audioTail = max(p.audio[len(p.audio)-1].End().Sub(p.End()), 0)
	}
	return err
}

// moveToKeyframe replaces the part's segment with the last one before it that starts with a keyframe, or else with the
// next such one, if there is any. A recording that another edge has begun may start within a GOP.
func (c *cursor) moveToKeyframe(ctx context.Context, w *timeshift.Window, p *part) error {
	start := p.Start
	near, err := w.Segments(ctx, p.rendition, timeshift.Range{Start: start.Add(-maxGOP), End: start.Add(maxGOP)})
	for _, s := range near {
		isBetter := s.Start.Before(start) || !p.IsKey && c.isBeforeEnd(s.Start)
		if s.IsKey && !s.IsGap && isBetter {
			p.Segment = s
		}
	}
	return err
}
