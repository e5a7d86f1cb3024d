package hlssource

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"weir/proxy"
	"weir/proxy/format/rtp"
	"weir/proxy/sys/moment"
	"weir/splitter/internal/format/mpegts/tsrtp"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/subtitle"
)

const (
	// maxExtraBytes is the largest segment of an extra rendition: twenty seconds at 1.6 Mbit/s.
	maxExtraBytes = 4 << 20
	// maxVariantBytes is the largest segment of an extra variant: ten seconds at 13 Mbit/s.
	maxVariantBytes = maxSegmentBytes / 2
	// demandInterval is how often an extra rendition checks whether it is wanted.
	demandInterval = 100 * time.Millisecond
	// maxRetryPause is the longest pause before an extra rendition that has failed is tried again.
	maxRetryPause = 10 * time.Second
	// maxLead is how far extra audio and video may run ahead of the main playlist.
	maxLead = 100 * time.Millisecond
	// maxVideoLateness is how far a variant may be behind. It lets one join at a keyframe that has already played.
	maxVideoLateness = 4 * time.Second
	// maxRecentCues is how many cues are remembered, to recognize those that several segments have.
	maxRecentCues = 64
)

// An extra is an audio or subtitle rendition beyond the default ones, or the video of another variant. It is downloaded
// only while it is wanted, and nothing waits for it.
type extra struct {
	*playlistFollower
	placer
	program   *program
	labels    media.Track   // see manifest.LabelsOf and videoOf
	name      string        // for warnings
	variant   int           // for video, its number among the lower variants
	out       *outputTrack  // nil until the format is known
	covered   moment.Time   // the date up to which segments have arrived
	joinedPTS time.Duration // where the main playlist was when the rendition became wanted

	reader   segmentDemuxer // of audio or video
	first    *downloadedSegment
	sentPTS  time.Duration // the highest
	needsKey bool          // the video has been interrupted
	recent   []media.Cue   // as they were sent
}

// open learns the format of an audio rendition from a segment near a date.
func (e *extra) open(ctx context.Context, date time.Time) error {
	ctx, cancel := context.WithTimeout(ctx, 2*minRequestTimeout)
	defer cancel()
	if err := e.load(ctx); err != nil {
		return err
	}
	first, err := e.firstSegment(ctx, e.sequenceAt(date))
	if err != nil {
		return err
	}
	reader, err := newSegmentDemuxer(first, media.Audio, 0, 0)
	if err != nil || audioOf(reader) == nil {
		e.release(first)
		return errUnusable
	}
	e.reader, e.first = reader, first
	return nil
}

var errUnusable = errors.New("its segments are damaged, or have an unsupported format")

// declare adds the rendition's track, if its format is known.
func (e *extra) declare() {
	t := media.SparseTrack(media.WebVTT, 0)
	switch {
	case e.labels.Kind == media.Video:
		t = e.labels
	case e.reader != nil:
		t = audioOf(e.reader).Track
	case e.labels.Kind == media.Audio:
		return
	}
	label(&t, &e.labels)
	e.out = e.program.add(t)
}

// run plays the rendition whenever it is wanted, until ctx is done.
func (e *extra) run(ctx context.Context) {
	defer proxy.Recover(e.client.Log, proxy.ScopeSource, e.warn)
	var failure error
	for wait := time.Duration(0); proxy.Sleep(ctx, wait); {
		s, err := e.await(ctx, func(*span) bool { return true })
		began, isWanted := time.Now(), e.program.isWanted(e)
		switch {
		case err != nil:
		case e.out == nil && (isWanted || !errors.Is(failure, errUnusable)): // viewers cannot want an unknown track
			failure = e.open(ctx, s.date)
			e.declare()
		case isWanted:
			failure = e.follow(ctx, &s)
		case e.out != nil:
			failure = nil
		}
		if failure == nil || time.Since(began) > 3*maxRetryPause {
			wait = demandInterval
		}
		if failure != nil && ctx.Err() == nil {
			e.warn(failure)
			wait = min(max(2*wait, retryInterval), maxRetryPause)
		}
	}
}

var errBehind = errors.New("its segments arrive too late, or not at all")

func (e *extra) warn(err error) {
	cause := "it cannot be downloaded" // errors of requests are not fixed texts
	if slices.Contains([]error{errUnusable, errUnrelated, errBehind}, err) {
		cause = err.Error()
	}
	e.program.warn(fmt.Sprintf("the HLS rendition %s is incomplete or missing: %s", e.name, cause))
}

// follow plays the rendition from a span on. It returns nil once that is no longer wanted.
func (e *extra) follow(ctx context.Context, from *span) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	e.covered.Store(from.date)
	e.needsKey = e.labels.Kind == media.Video
	e.joinedPTS = max(from.start+from.offset, time.Duration(e.dts.Load()))
	wg.Go(func() {
		defer stop()
		for proxy.Sleep(ctx, demandInterval) && e.program.isWanted(e) {
			if s, _ := e.get(); s.isWellAfter(e.covered.Load()) {
				e.warn(errBehind)
			}
		}
	})
	first, err := e.join(ctx, from.date)
	if err == nil {
		err = e.forEachSegment(ctx, first, func(s *downloadedSegment) error { return e.play(ctx, s) })
		e.limitMemory(e.maxBytes) // for the segments that were not played
	}
	if errors.Is(err, errEnded) {
		<-ctx.Done()
	}
	if ctx.Err() != nil {
		return nil
	}
	return err
}

// join moves to the segment at a date. It returns the segment that open has downloaded if that is still of use, or else
// an empty one.
func (e *extra) join(ctx context.Context, date time.Time) (first *downloadedSegment, err error) {
	if !time.Now().Before(e.reloadAt) {
		if err := e.retry(ctx, 0, e.load); err != nil {
			return nil, err
		}
	}
	first, e.first = cmp.Or(e.first, &downloadedSegment{}), nil
	from := e.sequenceAt(date)
	e.next = first.next
	if e.next <= from || e.next > e.latest.Next() {
		e.next, first.data = from, nil
	}
	e.program.report(e.out)
	return first, nil
}

// play delivers a segment. It fails only if ctx is done.
func (e *extra) play(ctx context.Context, s *downloadedSegment) error {
	if !s.date.IsZero() {
		e.covered.Store(s.end())
	}
	var err error
	switch {
	case len(s.data) == 0:
	case e.labels.Kind == media.Text:
		err = e.playCues(ctx, s)
	default:
		err = e.playFrames(ctx, s)
	}
	switch {
	case err == nil, errors.Is(err, errPast), ctx.Err() != nil:
	case errors.Is(err, errUnrelated):
		e.warn(errUnrelated)
	default:
		e.warn(errUnusable)
	}
	return ctx.Err()
}

// trackIn returns the number of the extra's track in the reader. A variant gets that reader with its first segment.
func (e *extra) trackIn(s *downloadedSegment) (track int, err error) {
	if e.labels.Kind == media.Audio {
		return len(e.reader.tracks()) - 1, nil
	}
	if e.reader == nil {
		reader, err := newSegmentDemuxer(s, media.Video, 0, 0)
		if err != nil || reader.tracks()[0].Codec != e.labels.Codec {
			return 0, errUnusable
		}
		e.reader = reader
	}
	return 0, nil
}

func (e *extra) playFrames(ctx context.Context, s *downloadedSegment) error {
	track, err := e.trackIn(s)
	if err != nil {
		return err
	}
	offset, isPlaced := time.Duration(0), false
	sent, isVideo := e.sentPTS, e.labels.Kind == media.Video
	err = e.reader.read(s, func(x *media.Frame) (err error) {
		if x.Track != track {
			return nil
		}
		if !isPlaced {
			if offset, err = e.place(ctx, &s.listing, x.PTS, x.PTS+s.duration); err != nil {
				return err
			}
			isPlaced = true
		}
		x.DTS, x.PTS = x.DTS+offset, x.PTS+offset
		isRepeat := x.PTS <= sent && (e.needsKey || !isVideo) // running video may overlap, as that of the main playlist
		if !isRepeat && e.awaitFrame(ctx, x) {
			e.send(x)
		} else {
			e.needsKey = isVideo
		}
		return ctx.Err()
	})
	if err == nil && !isPlaced {
		return errEmpty
	}
	return err
}

func (e *extra) send(x *media.Frame) {
	e.reader.write(x, func(pkt []byte) {
		if e.needsKey {
			codec, payload := e.labels.Codec.RTP(), rtp.Payload(pkt)
			e.needsKey = !codec.IsKey(payload) && !codec.HasParameterSets(payload)
		}
		if !e.needsKey {
			e.sentPTS = max(e.sentPTS, x.PTS)
			e.out.forward(pkt, x.PTS)
		}
	})
}

// awaitFrame waits until a frame is due, and reports whether it is to be sent.
func (e *extra) awaitFrame(ctx context.Context, x *media.Frame) bool {
	for {
		ahead := x.DTS - time.Duration(e.dts.Load())
		switch {
		case ahead > maxDistance, x.PTS < e.program.startPTS, e.isLate(x.PTS, ahead):
			return false
		case ahead <= maxLead:
			return true
		case !proxy.Sleep(ctx, min(ahead-maxLead/2, maxLead)): // the main playlist may leap
			return false
		}
	}
}

// isLate reports whether media is too far behind the main playlist. It warns, unless the media is from before the join.
func (e *extra) isLate(pts, ahead time.Duration) bool {
	limit := maxAudioLateness
	if e.labels.Kind == media.Video {
		limit = maxVideoLateness
	}
	if ahead < -limit && pts > e.joinedPTS {
		e.warn(errBehind)
	}
	return ahead < -limit
}

// playCues sends the cues of a WebVTT segment, except those that an earlier one had (RFC 8216 §3.5).
func (e *extra) playCues(ctx context.Context, s *downloadedSegment) error {
	f, err := subtitle.Parse(bytes.Join([][]byte{s.init, s.data}, nil))
	if err != nil {
		return err
	}
	var origin time.Duration
	if f.Map != nil {
		origin = media.Time(f.Map.PTS, tsrtp.ClockRate) - f.Map.Local
	}
	for _, c := range f.Cues {
		offset, err := e.place(ctx, &s.listing, origin+c.Start, origin+c.End)
		switch {
		case err == nil:
			c.Start, c.End = c.Start+origin+offset, c.End+origin+offset
			e.sendOnce(c)
		case !errors.Is(err, errPast):
			f.Damage = err
		}
	}
	return f.Damage
}

func (e *extra) sendOnce(c media.Cue) {
	const tolerance = 20 * time.Millisecond // each segment has a map of its own, with its own rounding
	isSame := func(o media.Cue) bool { return o.Text == c.Text && (o.End-c.End).Abs() < tolerance }
	if c.End-c.Start < time.Millisecond || slices.ContainsFunc(e.recent, isSame) {
		return
	}
	if s, _ := e.get(); e.isLate(c.End, c.End-s.start-s.offset) {
		return
	}
	c.Text, c.Settings = strings.Clone(c.Text), strings.Clone(c.Settings) // not the whole segment
	e.recent = append(e.recent[max(0, len(e.recent)+1-maxRecentCues):], c)
	e.out.writeSparse(c.Data(), c.Start, c.End-c.Start)
}
