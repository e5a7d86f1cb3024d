package hlssource

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"weir/proxy"
	"weir/proxy/format/rtp"
	"weir/proxy/format/sdp"
	"weir/splitter/internal/format/bmff"
	"weir/splitter/internal/format/manifest"
	"weir/splitter/internal/format/mpegts/tsrtp"
	"weir/splitter/internal/live"
	"weir/splitter/internal/media"
)

// A demuxingSource demuxes a live HLS stream into one RTP track per elementary stream. It is used for fragmented MP4,
// and where the audio has its own playlist. Each playlist is paced by its own goroutine, so that neither waits for the
// other.
type demuxingSource struct {
	*program
	all     []*rendition
	missing string // see live.SourceFeatures
	pacer   tsrtp.Pacer
	cancel  context.CancelFunc

	mu        sync.Mutex
	offset    time.Duration // the timestamp offset since the last discontinuity
	newestDTS time.Duration // the highest DTS delivered on any main track
}

var (
	_ live.Source = (*demuxingSource)(nil)
)

// A rendition is the media of one playlist.
type rendition struct {
	*playlistFollower
	reader     segmentDemuxer
	firstTrack int // index of its first track in the SDP
	first      *downloadedSegment
	failures   int            // consecutive damaged segments
	further    []*outputTrack // see segmentDemuxer.further; nil for one that is left out

	begun     bool
	offset    time.Duration // added to its timestamps
	endDTS    time.Duration // where the delivered media ends
	lateSince time.Time     // since when it has been behind the others; zero if it is not
}

// openRenditionSource returns a source for a variant, whose first segment has already been downloaded.
func openRenditionSource(
	ctx context.Context, v *loadedVariant, first *downloadedSegment, end context.CancelFunc,
) (*demuxingSource, error) {
	r := &demuxingSource{program: newProgram(v.main), cancel: end}
	main, err := r.add(v.main, first)
	if err != nil {
		return nil, err
	}
	if r.startPTS, err = readStartPTS(main.reader, first); err != nil {
		return nil, live.BadSourcef("the first segment cannot be read: %w", err)
	}
	if b, ok := main.reader.(*fmp4Reader); ok && b.movie.HasOthers {
		r.leftOut = append(r.leftOut, "of the tracks in the MP4 segments, only one video and one audio track are used")
	}
	hasMuxed := audioOf(main.reader) != nil
	mainAudio, extraAudio := v.groups.audio(hasMuxed)
	r.addExtras(v.main, slices.Concat(extraAudio, v.groups.subtitles()))
	finish := r.openAudio(ctx, first.date)
	if v.audio != nil && !hasMuxed {
		if err := r.addAudio(ctx, v.audio, v.main.durationFrom(v.main.next-1)+v.main.latest.Target); err != nil {
			r.missing = missingAudio(err)
		}
	}
	finish()
	if r.missing != "" { // an extra cannot be the main audio, since it pauses while it is not wanted
		r.extras = slices.DeleteFunc(r.extras, func(e *extra) bool { return e.labels.Kind == media.Audio })
	}
	video := media.Track{Captions: v.groups.captions()}
	if len(v.lower) > 0 && main.reader.tracks()[0].Kind == media.Video {
		video.BitRate = r.addVariants(v, audioOf(r.all[len(r.all)-1].reader))
	}
	audio := manifest.LabelsOf(&mainAudio)
	r.declare(&video, &audio)
	return r, r.describe()
}

// readStartPTS returns the first PTS of the reader's first track in a segment.
func readStartPTS(reader segmentDemuxer, s *downloadedSegment) (pts time.Duration, err error) {
	err = reader.read(s, func(x *media.Frame) error {
		if x.Track > 0 {
			return nil
		}
		pts = x.PTS
		return errStopReading
	})
	if errors.Is(err, errStopReading) {
		return pts, nil
	}
	return 0, cmp.Or(err, errEmpty)
}

// declare adds the tracks of the main playlists to the program.
func (ds *demuxingSource) declare(video, audioLabels *media.Track) {
	var all []media.Track
	for _, main := range ds.mainTracks() {
		t := main.Track
		if t.Kind == media.Audio {
			label(&t, audioLabels)
		} else {
			t.Captions, t.BitRate = video.Captions, cmp.Or(video.BitRate, t.BitRate)
		}
		all = append(all, t)
	}
	ds.addMain(all...)
	for _, s := range ds.all {
		s.addFurther(ds)
	}
}

// addFurther adds the further tracks that the reader has found. Packagers repeat sparse tracks in every playlist.
func (s *rendition) addFurther(ds *demuxingSource) {
	for _, t := range s.reader.further()[len(s.further):] {
		var out *outputTrack
		switch {
		case t.Codec.IsSparse() && s != ds.all[0]:
		case t.Codec == media.SCTE35:
			out = ds.markers
		default:
			out = ds.program.add(t)
			ds.report(out)
		}
		s.further = append(s.further, out)
	}
}

func missingAudio(why error) string {
	return fmt.Sprintf("the audio rendition: %v", why)
}

var errEmpty = errors.New("it has no samples")

// audioRetryTimeout is how long a missing audio rendition is retried, while a viewer waits for the video.
const audioRetryTimeout = 2 * time.Second

// addAudio adds a separate audio playlist to the source. To line up with the video, it starts at a segment about the
// duration left before the end of that playlist.
func (ds *demuxingSource) addAudio(ctx context.Context, audio *playlistFollower, left time.Duration) (err error) {
	var first *downloadedSegment
	err = audio.retry(ctx, audioRetryTimeout, func(ctx context.Context) error {
		err := audio.load(ctx)
		if err == nil {
			first, err = audio.firstSegment(ctx, audio.sequenceBefore(left))
		}
		return err
	})
	if err == nil {
		_, err = ds.add(audio, first)
	}
	audio.isOptional = true
	return err
}

// add adds a playlist whose first segment has been downloaded.
func (ds *demuxingSource) add(l *playlistFollower, first *downloadedSegment) (*rendition, error) {
	kind := media.Video
	if len(ds.all) > 0 {
		kind = media.Audio
	}
	s := &rendition{playlistFollower: l, first: first, firstTrack: len(ds.mainTracks())}
	var err error
	if s.reader, err = newSegmentDemuxer(first, kind, s.firstTrack, ds.startPTS); err != nil {
		return nil, err
	}
	ds.all = append(ds.all, s)
	return s, nil
}

// mainTracks returns the main tracks of all playlists, with which the SDP starts.
func (ds *demuxingSource) mainTracks() (all []*bmff.Track) {
	for _, s := range ds.all {
		all = append(all, s.reader.tracks()...)
	}
	return all
}

// Features implements live.Source.
func (ds *demuxingSource) Features() live.SourceFeatures {
	return live.SourceFeatures{Resumable: ds, Missing: ds.Missing, LastProgress: ds.LastProgress}
}

// Description implements live.Source.
func (ds *demuxingSource) Description() *sdp.Session { return ds.desc }

// Missing is for live.SourceFeatures.
func (ds *demuxingSource) Missing() string { return ds.missing }

// Follow implements live.ResumableSource.
func (ds *demuxingSource) Follow(before live.ResumableSource) {
	b, ok := before.(*demuxingSource)
	for i, s := range ds.all {
		var previous *playlistFollower
		if ok && i < len(b.all) {
			previous = b.all[i].playlistFollower
		}
		s.resume(s.first, previous)
	}
}

// Run implements live.Source. It starts with sender reports that put all tracks on one clock.
func (ds *demuxingSource) Run(ctx context.Context, to live.Sink) error {
	getting, stop := context.WithCancel(ctx)
	defer stop()
	ds.pacer.MaxWait = ds.maxGap()
	ds.startDate = time.Now()
	ds.dts.Store(int64(ds.startPTS))
	for _, t := range media.Tracks(ds.desc.Media) {
		if !t.Codec.IsSparse() {
			to.Report(t.ID, rtp.NTP(ds.startDate), uint32(rtp.Ticks(ds.startPTS, t.ClockRate)))
		}
	}
	defer ds.start(ctx, to)()
	ended := make(chan error, len(ds.all))
	for _, s := range ds.all {
		go func() {
			defer proxy.Recover(s.client.Log, proxy.ScopeSource, func(cause error) { ended <- cause })
			ended <- s.run(getting, ds, to)
		}()
	}
	var why error
	for range ds.all {
		err := <-ended
		if why == nil || errors.Is(why, context.Canceled) {
			why = err
		}
		if !errors.Is(err, errEnded) { // after EXT-X-ENDLIST, the others play to their own end
			stop()
		}
	}
	return cmp.Or(ctx.Err(), why)
}

// Close implements live.Source.
func (ds *demuxingSource) Close() { ds.cancel() }

func (s *rendition) run(ctx context.Context, r *demuxingSource, to live.Sink) error {
	first := s.first
	s.first = nil
	return s.forEachSegment(ctx, first, func(next *downloadedSegment) error { return s.play(ctx, r, next, to) })
}

// errTooLate means that a segment is skipped because the other renditions have already played past it.
var errTooLate = errors.New("the segment is too late")

// play delivers a segment, or as much of it as can be read.
func (s *rendition) play(ctx context.Context, r *demuxingSource, next *downloadedSegment, to live.Sink) error {
	if len(next.data) == 0 {
		return nil
	}
	isPlaced, hasBegun := false, s != r.all[0]
	var early []media.Frame // of further tracks, from before the offset is known
	err := s.reader.read(next, func(x *media.Frame) error {
		switch isFurther := x.Track >= len(s.reader.tracks()); {
		case isFurther && isPlaced:
			s.emitFurther(r, x)
			return nil
		case isFurther:
			early = append(early, media.Frame{Track: x.Track, PTS: x.PTS, Data: slices.Clone(x.Data)})
			return nil
		case !isPlaced:
			s.align(r, x.DTS)
		}
		if !hasBegun && x.Track == 0 {
			r.begin(next, x.PTS, s.offset)
			hasBegun = true
		}
		if !isPlaced && s.lateness(r, x.DTS+s.offset) > next.duration {
			return errTooLate
		}
		for i := range early {
			s.emitFurther(r, &early[i])
		}
		isPlaced, early = true, nil
		x.DTS, x.PTS = x.DTS+s.offset, x.PTS+s.offset
		s.endDTS = max(s.endDTS, x.DTS+x.Duration)
		if x.PTS >= r.startPTS {
			s.emit(ctx, r, x, to)
		}
		return ctx.Err()
	})
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case err == nil || errors.Is(err, errTooLate):
		s.failures = 0
		return nil
	case errors.Is(err, errTracksChanged):
		return err
	}
	if s.failures++; s.failures < holdBack {
		return nil
	}
	return err
}

// emitFurther delivers a sample of a further track. The main samples around it have done the pacing.
func (s *rendition) emitFurther(r *demuxingSource, x *media.Frame) {
	s.addFurther(r)
	out, pts := s.further[x.Track-len(s.reader.tracks())], x.PTS+s.offset
	if out != nil && pts >= r.startPTS {
		s.reader.write(x, func(pkt []byte) { out.forward(pkt, pts) })
	}
}

// maxAudioLateness is how late audio may be before it is dropped. Video is never dropped, since later frames refer to
// it.
const maxAudioLateness = time.Second

// emit delivers a sample when it is due.
func (s *rendition) emit(ctx context.Context, r *demuxingSource, x *media.Frame, to live.Sink) {
	by := s.lateness(r, x.DTS)
	if by > maxAudioLateness && s.reader.tracks()[x.Track].Kind == media.Audio {
		return
	}
	if by == 0 {
		r.pacer.WaitUntil(ctx, tsrtp.Ticks(x.DTS))
	}
	if ctx.Err() == nil {
		now := time.Now()
		s.reader.write(x, func(pkt []byte) { to.Packet(s.firstTrack+x.Track, pkt, now) })
		r.mu.Lock()
		r.newestDTS = max(r.newestDTS, x.DTS)
		r.dts.Store(int64(r.newestDTS))
		r.mu.Unlock()
	}
}

// catchUpTimeout is how long a rendition may lag before the others wait for it. One that was only interrupted has
// caught up by then.
const catchUpTimeout = 5 * time.Second

// lateness returns how far a sample lags behind the other renditions. It returns 0 if the lag is negligible, or has
// lasted longer than catchUpTimeout.
func (s *rendition) lateness(r *demuxingSource, at time.Duration) time.Duration {
	now := time.Now()
	r.mu.Lock()
	by := r.newestDTS - at
	r.mu.Unlock()
	if by = min(by, r.pacer.Lateness(tsrtp.Ticks(at), now)); by <= tsrtp.MaxLateness {
		s.lateSince = time.Time{}
		return 0
	}
	if s.lateSince.IsZero() {
		s.lateSince = now
	}
	if now.Sub(s.lateSince) > catchUpTimeout {
		return 0
	}
	return by
}

// errTracksChanged ends a source whose codecs have changed, since players would have to restart.
var errTracksChanged = errors.New("the playlist's tracks have changed")

// sameTracks returns errTracksChanged unless players can continue from one set of tracks to the other. Video parameter
// sets may change.
func sameTracks(before, now []*bmff.Track) error {
	if !slices.EqualFunc(before, now, func(a, b *bmff.Track) bool { return b.CanFollow(&a.Track) }) {
		return errTracksChanged
	}
	return nil
}

// maxGap returns the longest gap in a playlist's timestamps that is not a discontinuity. With a separate audio
// rendition, the audio continues through a gap in the video, so closing that gap would break A/V sync.
func (ds *demuxingSource) maxGap() time.Duration {
	if len(ds.all) == 1 {
		return tsrtp.MaxGap
	}
	return time.Minute
}

// maxOverlap is how far a segment may start before the end of the previous one.
const maxOverlap = time.Second

// align chooses the timestamp offset for a segment that starts at the given DTS. At a discontinuity, the first
// rendition to reach it sets the offset for all, which keeps audio and video in sync.
func (s *rendition) align(r *demuxingSource, start time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	follows := func(shift time.Duration) bool {
		at := start + shift
		return at > s.endDTS-maxOverlap && at < max(s.endDTS, r.newestDTS)+r.maxGap()
	}
	if !s.begun || follows(s.offset) {
		s.begun = true
		return
	}
	if !follows(r.offset) {
		r.offset = s.endDTS - start
	}
	s.offset = r.offset
}
